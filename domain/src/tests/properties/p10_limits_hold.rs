//! P10: all concurrency limits hold after every event. This covers executing runs, running attempts, worker
//! slots, concurrency groups and `foreach` items.
//!
//! Since `Rules::V1`, suspended and paused runs hold no run slot. If such a run is stopped, it executes its
//! cleanup even if all slots are taken. No other run starts while `maxConcurrentWorkflows` is exceeded.

use alloc::collections::{BTreeMap, BTreeSet};

use crate::tests::properties::*;

#[derive(Default)]
struct LimitsHold {
    whole: BTreeSet<RunId>,
    /// Runs that have started.
    active: BTreeSet<RunId>,
    /// The active runs that hold a run slot.
    at_work: BTreeSet<RunId>,
    /// Name of the workflow, name of the group, and its limit.
    groups: BTreeMap<RunId, ((Text, Text), u32)>,
    attempts: BTreeMap<TaskId, ComponentId>,
    /// These attempts do not count towards `maxConcurrentTasks`. They can exceed it when their worker returns.
    absent: BTreeSet<TaskId>,
    /// These attempts belong to a replaced process, and not to the slots of its component.
    replaced: BTreeSet<TaskId>,
    slots: BTreeMap<ComponentId, u32>,
    items: BTreeMap<RunId, (RunId, StepIx)>,
    parallel: BTreeMap<(RunId, StepIx), u32>,
}

impl LimitsHold {
    fn note(&mut self, event: &Event, state: &State) {
        match event {
            Event::RunCreated(create) => self.created(create, state),
            Event::RunStarted { run } => {
                self.active.insert(*run);
                self.at_work.insert(*run);
            }
            Event::RunWaits { run } => drop(self.at_work.remove(run)),
            Event::RunPaused { run } if state.rules() >= Rules::V1 => drop(self.at_work.remove(run)),
            Event::RunContinued { run }
            | Event::RunCancelRequested { run, .. }
            | Event::RunTimedOut { run } => drop(self.at_work.insert(*run)),
            Event::RunEnded { run, .. } => {
                self.active.remove(run);
                self.at_work.remove(run);
                self.items.remove(run);
            }
            Event::TaskAssigned { task, component, .. } => {
                self.attempts.insert(*task, component.clone());
                self.absent.remove(task);
                self.replaced.remove(task);
            }
            Event::Attempt(event) => match **event {
                AttemptEvent::Absent { task, ref absence } => {
                    self.absent.insert(task);
                    self.replaced.extend(absence.former.as_ref().map(|_| task));
                }
                AttemptEvent::Returned { task, .. } => drop(self.absent.remove(&task)),
                _ => {}
            },
            Event::AttemptFailed { task, .. } | Event::TaskEnded { task, .. } => {
                self.attempts.remove(task);
            }
            Event::StepEnded { run, step, .. } | Event::StepReturned { run, step, .. } => {
                self.attempts.remove(&TaskId::Step(*run, *step));
            }
            Event::Flow { run, event } => {
                if let FlowEvent::StepEnding { step, .. } = **event {
                    self.attempts.remove(&TaskId::Step(*run, step));
                }
            }
            Event::ComponentRegistered(info) => {
                self.slots.insert(info.id.clone(), info.slots);
            }
            _ => {}
        }
    }

    fn created(&mut self, create: &CreateRun, state: &State) {
        self.active.remove(&create.id);
        self.at_work.remove(&create.id);
        match create.parent.as_ref().map(|parent| (parent.run, parent.role)) {
            None => {
                self.whole.insert(create.id);
            }
            Some((parent, Role::Item { step, .. })) => {
                self.items.insert(create.id, (parent, step));
                if let Some(run) = state.runs.get(&parent)
                    && let Some(definition) = state.definitions.get(&run.definition)
                    && let StepKind::ForEach { parallel_max, .. } =
                        definition.block(run.block)[usize::from(step)].kind
                {
                    self.parallel.insert((parent, step), parallel_max);
                }
            }
            Some((_, Role::Step(_) | Role::Handler(_) | Role::Round { .. } | Role::Call { .. })) => {}
        }
        // A history may reuse the id of a deleted run, so forget the concurrency group of that earlier run.
        self.groups.remove(&create.id);
        if let Some(group) = &create.group {
            let kept = create.origin.workflow.as_ref().filter(|_| state.rules() >= Rules::V1);
            let workflow = kept.map_or("test", |kept| kept.name.as_str());
            self.groups.insert(create.id, ((workflow.into(), group.name.clone()), group.limit));
        }
    }

    fn check(&self, event: &Event, state: &State) -> Result<(), String> {
        let config = state.config();
        let at_work = self.at_work.intersection(&self.whole).count();
        let begins = match event {
            Event::RunStarted { run } | Event::RunContinued { run } => self.whole.contains(run),
            _ => state.rules() == Rules::V0,
        };
        if begins && at_work > config.runs_active_max as usize {
            return Err(format!("{at_work} runs are at work"));
        }
        let at_work = self.attempts.keys().filter(|task| !self.absent.contains(task)).count();
        if matches!(event, Event::TaskAssigned { .. }) && at_work > config.tasks_running_max as usize {
            return Err(format!("{at_work} attempts run"));
        }
        for (component, slots) in &self.slots {
            let running = self
                .attempts
                .iter()
                .filter(|(task, on)| *on == component && !self.replaced.contains(task))
                .count();
            if running > *slots as usize {
                return Err(format!("{running} attempts on {slots} slots of {component}"));
            }
        }
        for (group, limit) in self.groups.values() {
            let of_group = |run: &&RunId| self.groups.get(run).is_some_and(|(name, _)| name == group);
            let limits = self.active.iter().filter(of_group).map(|run| self.groups[run].1);
            let (count, widest) =
                limits.fold((0, 0), |(count, widest), limit| (count + 1, limit.max(widest)));
            if count > widest.max(*limit) {
                return Err(format!("{count} runs of group {group:?}"));
            }
        }
        for (step, limit) in &self.parallel {
            let running = self.items.values().filter(|of| *of == step).count();
            if running > *limit as usize {
                return Err(format!("{running} items of {step:?} at once"));
            }
        }
        Ok(())
    }
}

impl Property for LimitsHold {
    fn watch(&mut self, happened: &AppliedCommand<'_>) -> Result<(), String> {
        for recorded in happened.events {
            self.note(&recorded.event, happened.state);
            self.check(&recorded.event, happened.state)?;
        }
        Ok(())
    }
}

#[test]
fn limits_hold_after_every_event() {
    holds::<LimitsHold>();
}

#[test]
fn an_excess_attempt_is_detected() {
    let broken = breaks::<LimitsHold>(|state, _| {
        let busy = state.components.iter().find(|(id, component)| {
            component.live_session().is_some()
                && state.indexes.running_on(id).len() >= component.slots as usize
        });
        let queued = state.tasks.iter().find(|(_, task)| task.status == TaskStatus::Queued && !task.held);
        let (Some((component, _)), Some((task, _))) = (busy, queued) else { return Vec::new() };
        if state.indexes.tasks_running() >= state.config().tasks_running_max {
            return Vec::new(); // the violation would then name that limit
        }
        let token = Token(state.meta.token.0 + 1);
        let deadline = state.meta.now + Duration::from_secs(1);
        vec![Event::TaskAssigned { task: *task, component: component.clone(), token, deadline }]
    });
    assert!(broken.contains("slots"), "{broken}");
}
