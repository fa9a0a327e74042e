//! Changes rows and keeps their index entries up to date.

use alloc::boxed::Box;

use crate::{
    model::{
        cache::{CacheKey, CachedOutput},
        component::Component,
        ids::{ComponentId, DefinitionId, RunId, StepIx, TaskId},
        names::{ScheduleId, WorkflowName},
        run::Run,
        schedule::Schedule,
        step::{Step, Work},
        task::{DeadTask, Task},
        workflow::Workflow,
    },
    state::{
        State,
        indexes::{InSubsets, IndexSettings, RunEntries},
    },
};

impl State {
    pub(super) fn add_run(&mut self, run: Run) {
        self.indexes.add_run(&run, IndexSettings::of(&self.meta));
        self.indexes.shares.set_run(&run, &self.definitions, true);
        self.runs.insert(run.id, run);
    }

    pub(super) fn change_run(&mut self, id: RunId, change: impl FnOnce(&mut Run)) {
        let settings = IndexSettings::of(&self.meta);
        self.runs.update(&id, |run| {
            let (before, was_in) = (RunEntries::of(run, settings), InSubsets::of(run));
            change(run);
            self.indexes.move_run(&before, RunEntries::of(run, settings));
            self.indexes.subsets.move_run(id, was_in, InSubsets::of(run));
        });
    }

    pub(super) fn change_step(&mut self, run: RunId, place: StepIx, change: impl FnOnce(&mut Step)) {
        self.change_run(run, |run| change(&mut run.steps[usize::from(place)]));
    }

    pub(super) fn set_work(&mut self, run: RunId, place: StepIx, work: Work) {
        self.change_step(run, place, |step| step.work = Some(Box::new(work)));
    }

    /// Moves an ended run to the archive. Its definition may also be evicted from memory.
    pub(super) fn archive_run(&mut self, id: RunId) {
        if let Some(run) = self.runs.get(&id) {
            let definition = run.definition;
            self.indexes.remove_run(run, IndexSettings::of(&self.meta));
            self.indexes.shares.set_run(run, &self.definitions, false);
            self.runs.archive(&id);
            self.archive_if_unused(&definition);
        }
    }

    /// Evicts an unused definition from memory if too many unused definitions are cached.
    fn archive_if_unused(&mut self, definition: &DefinitionId) {
        let unused = self.definitions.len() - self.indexes.definitions_used();
        if unused > UNUSED_DEFINITIONS_MAX && !self.indexes.is_used(definition) {
            self.definitions.archive(definition);
        }
    }

    pub(super) fn put_workflow(&mut self, workflow: Workflow) {
        let before = self.workflows.get(&workflow.name).map(|known| known.definition);
        self.indexes.use_definition(workflow.definition);
        self.workflows.insert(workflow.name.clone(), workflow);
        if let Some(definition) = before {
            self.indexes.leave_definition(&definition);
            self.archive_if_unused(&definition);
        }
    }

    /// Deletes a workflow and all of its versions. The definitions of those versions remain readable.
    pub(super) fn drop_workflow(&mut self, name: &WorkflowName) {
        if let Some(workflow) = self.workflows.get(name) {
            let (definition, last) = (workflow.definition, workflow.version);
            self.indexes.leave_definition(&definition);
            self.workflows.remove(name);
            self.run_labels.remove(name);
            for version in 1..=last {
                self.workflow_versions.forget_archived((name.clone(), version));
            }
            self.archive_if_unused(&definition);
        }
    }

    pub(super) fn put_schedule(&mut self, schedule: Schedule) {
        self.drop_schedule(&schedule.spec.id.clone());
        self.indexes.add_schedule(&schedule);
        self.schedules.insert(schedule.spec.id.clone(), schedule);
    }

    pub(super) fn change_schedule(&mut self, id: &ScheduleId, change: impl FnOnce(&mut Schedule)) {
        if let Some(schedule) = self.schedules.get(id) {
            self.indexes.remove_schedule(schedule);
            self.schedules.update(id, change);
            self.indexes.add_schedule(self.schedules.get(id).expect("the row was found above"));
        }
    }

    pub(super) fn drop_schedule(&mut self, id: &ScheduleId) {
        if let Some(schedule) = self.schedules.get(id) {
            self.indexes.remove_schedule(schedule);
            self.schedules.remove(id);
        }
    }

    pub(super) fn add_task(&mut self, task: Task) {
        self.indexes.add_task(&task, None);
        self.tasks.insert(task.id, task);
    }

    pub(super) fn change_task(&mut self, id: &TaskId, change: impl FnOnce(&mut Task)) {
        self.tasks.update(id, |task| {
            self.indexes.remove_task(task, runner(&self.components, task));
            change(task);
            self.indexes.add_task(task, runner(&self.components, task));
        });
    }

    /// Moves an ended standalone task to the archive.
    pub(super) fn end_task(&mut self, id: &TaskId, change: impl FnOnce(&mut Task)) {
        self.tasks.update(id, |task| {
            self.indexes.remove_task(task, runner(&self.components, task));
            change(task);
        });
        self.tasks.archive(id);
    }

    /// Deletes the task of a step permanently. The step keeps the result.
    pub(super) fn drop_task(&mut self, id: &TaskId) {
        if let Some(task) = self.tasks.get(id) {
            self.indexes.remove_task(task, runner(&self.components, task));
            self.tasks.remove(id);
        }
    }

    pub(super) fn put_dead(&mut self, dead: DeadTask) {
        self.drop_dead(&dead.task);
        self.indexes.add_dead(&dead);
        self.dead.insert(dead.task, dead);
    }

    /// Stores an output in the cache. If the cache is full, the oldest outputs are evicted.
    pub(super) fn cache_output(&mut self, key: CacheKey, cached: CachedOutput) {
        self.drop_output(&key);
        self.indexes.outputs.add(key, &cached);
        self.outputs.insert(key, cached);
        while let Some(oldest) = self.indexes.outputs.output_to_evict(self.meta.now) {
            self.drop_output(&oldest);
        }
    }

    fn drop_output(&mut self, key: &CacheKey) {
        if let Some(cached) = self.outputs.get(key) {
            self.indexes.outputs.remove(*key, cached);
            self.outputs.remove(key);
        }
    }

    pub(super) fn drop_dead(&mut self, id: &TaskId) {
        if let Some(dead) = self.dead.get(id) {
            self.indexes.remove_dead(dead);
            self.dead.remove(id);
        }
    }

    pub(super) fn put_component(&mut self, component: Component) {
        self.drop_component(&component.id.clone());
        self.indexes.add_component(&component);
        self.indexes.set_claim(&component, Some(&self.components), true);
        self.components.insert(component.id.clone(), component);
    }

    pub(super) fn change_component(&mut self, id: &ComponentId, change: impl FnOnce(&mut Component)) {
        if let Some(component) = self.components.get(id) {
            self.indexes.remove_component(component);
            self.components.update(id, change);
            self.indexes.add_component(self.components.get(id).expect("the row was found above"));
        }
    }

    pub(super) fn drop_component(&mut self, id: &ComponentId) {
        if let Some(component) = self.components.get(id) {
            self.indexes.set_claim(component, Some(&self.components), false);
            self.indexes.remove_component(component);
            self.components.remove(id);
        }
    }
}

/// How many unused definitions stay in memory. Callers do not have to resend a definition that is still in
/// memory.
const UNUSED_DEFINITIONS_MAX: usize = 1_000;

fn runner<'a>(
    components: &'a crate::state::table::Table<ComponentId, Component>,
    task: &Task,
) -> Option<&'a Component> {
    components.get(&task.assignment.as_ref()?.component)
}
