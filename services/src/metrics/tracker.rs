//! Tracks active runs and tasks to measure how long they take and whether they recover from failed attempts.
//! Only a limited number are tracked. Further runs are still counted, but their duration is not measured.

use std::{collections::BTreeMap, sync::Arc};

use orc_domain::{
    ActionName, BlockIx, ComponentId, CreateRun, Definition, DefinitionId, Parent, Role, Run, RunId, StepDef,
    StepIx, StepKind, StepOutcome, Task, TaskId, Timestamp,
};

use crate::{metrics::counters::EventCounters, replica::Cluster};

/// The maximum number of tracked runs. The same limit applies to standalone tasks. Beyond the limit, runs and
/// tasks are counted but not timed.
const TRACKED_MAX: usize = 50_000;

/// Access to the stored state, for runs and tasks that started before tracking began.
pub(super) trait Rows {
    fn definition(&self, id: &DefinitionId) -> Option<Arc<Definition>>;
    fn run(&self, id: &RunId) -> Option<Arc<Run>>;
    fn task(&self, id: &TaskId) -> Option<Arc<Task>>;
}

impl Rows for Cluster {
    fn definition(&self, id: &DefinitionId) -> Option<Arc<Definition>> {
        self.reader().definition(id)
    }

    fn run(&self, id: &RunId) -> Option<Arc<Run>> {
        self.reader().run(id)
    }

    fn task(&self, id: &TaskId) -> Option<Arc<Task>> {
        self.reader().task(id)
    }
}

#[derive(Default)]
pub(super) struct Tracker {
    runs: BTreeMap<RunId, TrackedRun>,
    /// Tasks without a run. The tasks of steps are stored with their run.
    tasks: BTreeMap<TaskId, TrackedTask>,
}

/// An active run.
pub(super) struct TrackedRun {
    definition: Option<Arc<Definition>>,
    block: BlockIx,
    /// Whether the run is counted in the metrics. `foreach` items and handlers are excluded, because they are
    /// parts of another run.
    pub(super) counts: bool,
    pub(super) started: Option<Timestamp>,
    steps: Vec<TrackedStep>,
}

struct TrackedStep {
    step_index: StepIx,
    started: Timestamp,
    task: Option<TrackedTask>,
}

/// An active task.
pub(super) struct TrackedTask {
    action: ActionName,
    queued: Timestamp,
    /// The component and the start of the running attempt.
    assigned: Option<(ComponentId, Timestamp)>,
    failed: bool,
}

impl TrackedRun {
    fn of(row: &Run, rows: &impl Rows) -> TrackedRun {
        let task =
            |step_index| rows.task(&TaskId::Step(row.id, step_index)).map(|task| TrackedTask::of(&task));
        let steps = (0..).zip(&row.steps).filter(|(_, step)| !step.status.is_terminal());
        let seen = steps.filter_map(|(step_index, step)| {
            Some(TrackedStep { step_index, started: step.started_at?, task: task(step_index) })
        });
        TrackedRun {
            definition: rows.definition(&row.definition),
            block: row.block,
            counts: counts(row.parent.as_deref()),
            started: row.started_at,
            steps: seen.collect(),
        }
    }

    pub(super) fn workflow(&self) -> Option<&str> {
        self.definition.as_ref().map(|definition| &*definition.name)
    }

    fn definition_of(&self, step_index: StepIx) -> Option<&StepDef> {
        self.definition.as_ref()?.block(self.block).get(usize::from(step_index))
    }

    fn step(&mut self, step_index: StepIx) -> Option<&mut TrackedStep> {
        self.steps.iter_mut().find(|step| step.step_index == step_index)
    }
}

fn action_of(kind: &StepKind) -> Option<ActionName> {
    if let StepKind::Task { action, .. } = kind { Some(action.clone()) } else { None }
}

fn counts(parent: Option<&Parent>) -> bool {
    parent.is_none_or(|parent| match parent.role {
        Role::Step(_) => true,
        Role::Item { .. } | Role::Round { .. } | Role::Call { .. } | Role::Handler(_) => false,
    })
}

impl TrackedTask {
    fn queued(action: ActionName, at: Timestamp) -> TrackedTask {
        TrackedTask { action, queued: at, assigned: None, failed: false }
    }

    fn of(row: &Task) -> TrackedTask {
        TrackedTask {
            action: row.action.clone(),
            queued: row.queued_at,
            assigned: row.assignment.as_ref().map(|running| (running.component.clone(), running.assigned_at)),
            failed: row.failures + row.lost > 0,
        }
    }

    pub(super) fn queue(&mut self, at: Timestamp) {
        self.queued = at;
    }

    pub(super) fn assign(&mut self, component: &ComponentId, at: Timestamp, event_counters: &EventCounters) {
        event_counters.assigned(&self.action, at.since(self.queued));
        event_counters.activity.lock().attempt_started(at, at.since(self.queued));
        self.assigned = Some((component.clone(), at));
    }

    pub(super) fn attempt_failed(&mut self, at: Timestamp, event_counters: &EventCounters) {
        self.attempt_ended(End::Failed, at, event_counters);
        self.failed = true;
        self.queued = at;
    }

    /// A wait for an answer or a rebuild does not count as time in the queue.
    pub(super) fn waits_again(&mut self, leaves_worker: bool, at: Timestamp, event_counters: &EventCounters) {
        if leaves_worker {
            self.attempt_ended(End::Abandoned, at, event_counters);
        }
        self.queued = at;
    }

    fn attempt_ended(&mut self, how: End, at: Timestamp, event_counters: &EventCounters) {
        let Some((component, assigned)) = self.assigned.take() else { return };
        event_counters.attempt_ended(&self.action, at.since(assigned));
        if how != End::Abandoned {
            event_counters.activity.lock().attempt_ended(component, how == End::Succeeded);
        }
    }

    /// Counts an ended task that either recovered from a failed attempt or failed for good. Cancelled tasks
    /// count as neither.
    fn ended(mut self, how: End, at: Timestamp, event_counters: &EventCounters) {
        self.attempt_ended(how, at, event_counters);
        match how {
            End::Succeeded if self.failed => event_counters.recovery(true),
            End::Failed if self.failed => event_counters.recovery(false),
            End::Succeeded | End::Failed | End::Abandoned => {}
        }
    }
}

#[derive(Clone, Copy, PartialEq, Eq)]
enum End {
    Succeeded,
    Failed,
    Abandoned,
}

impl From<&StepOutcome> for End {
    fn from(outcome: &StepOutcome) -> End {
        match outcome {
            StepOutcome::Completed(_) => End::Succeeded,
            StepOutcome::Failed(_) | StepOutcome::TimedOut(_) => End::Failed,
            StepOutcome::Skipped { .. } | StepOutcome::Cancelled(_) => End::Abandoned,
        }
    }
}

impl Tracker {
    pub(super) fn forget(&mut self) {
        self.runs.clear();
        self.tasks.clear();
    }

    pub(super) fn created(&mut self, create: &CreateRun, rows: &impl Rows, event_counters: &EventCounters) {
        if self.runs.len() < TRACKED_MAX {
            let seen = TrackedRun {
                definition: rows.definition(&create.definition),
                block: create.block,
                counts: counts(create.parent.as_deref()),
                started: None,
                steps: Vec::new(),
            };
            if let Some(workflow) = seen.workflow().filter(|_| seen.counts) {
                event_counters.run_created(workflow);
            }
            self.runs.insert(create.id, seen);
        }
    }

    /// An active run, loaded from the state if it is not tracked yet.
    pub(super) fn run(&mut self, id: RunId, rows: &impl Rows) -> Option<&mut TrackedRun> {
        if !self.runs.contains_key(&id) {
            let row = rows.run(&id).filter(|row| !row.status.is_terminal())?;
            if self.runs.len() >= TRACKED_MAX {
                return None;
            }
            self.runs.insert(id, TrackedRun::of(&row, rows));
        }
        self.runs.get_mut(&id)
    }

    /// Suspended runs may fill only half of the tracker. The others are loaded again when they continue.
    pub(super) fn suspended(&mut self, id: &RunId) {
        if self.runs.len() > TRACKED_MAX / 2 {
            self.runs.remove(id);
        }
    }

    /// Removes and returns a run that has ended. It is loaded from the state if it was not tracked.
    pub(super) fn take_run(&mut self, id: RunId, rows: &impl Rows) -> Option<TrackedRun> {
        self.runs.remove(&id).or_else(|| Some(TrackedRun::of(&*rows.run(&id)?, rows)))
    }

    /// Records that a step is no longer pending. If `work` is true, the step has started to execute, so its
    /// task (if it has one) is tracked as queued.
    pub(super) fn step_began(
        &mut self,
        run: RunId,
        step_index: StepIx,
        at: Timestamp,
        work: bool,
        rows: &impl Rows,
    ) {
        let Some(run) = self.run(run, rows) else { return };
        let action = run.definition_of(step_index).and_then(|def| action_of(&def.kind)).filter(|_| work);
        let task = action.map(|action| TrackedTask::queued(action, at));
        match run.step(step_index) {
            Some(step) => step.task = step.task.take().or(task),
            None => run.steps.push(TrackedStep { step_index, started: at, task }),
        }
    }

    /// Records that the task of a step has returned its result.
    pub(super) fn step_returned(
        &mut self,
        run: RunId,
        step_index: StepIx,
        at: Timestamp,
        event_counters: &EventCounters,
    ) {
        let step = self.runs.get_mut(&run).and_then(|run| run.step(step_index));
        if let Some(task) = step.and_then(|step| step.task.take()) {
            task.ended(End::Succeeded, at, event_counters);
        }
    }

    pub(super) fn step_ended(
        &mut self,
        run: RunId,
        step_index: StepIx,
        outcome: &StepOutcome,
        at: Timestamp,
        event_counters: &EventCounters,
    ) {
        let Some(run) = self.runs.get_mut(&run) else { return };
        let Some(found) = run.steps.iter().position(|step| step.step_index == step_index) else { return };
        let step = run.steps.swap_remove(found);
        if let Some(task) = step.task {
            task.ended(outcome.into(), at, event_counters);
        }
        if let (false, Some(def)) =
            (matches!(outcome, StepOutcome::Skipped { .. }), run.definition_of(step_index))
        {
            event_counters.step_ended(def.kind.name(), at.since(step.started));
        }
    }

    pub(super) fn task_created(&mut self, task: &Task) {
        if self.tasks.len() < TRACKED_MAX {
            self.tasks.insert(task.id, TrackedTask::of(task));
        }
    }

    /// An active task, loaded from the state if it is not tracked yet.
    pub(super) fn task(&mut self, id: TaskId, rows: &impl Rows) -> Option<&mut TrackedTask> {
        if let Some((run, step_index)) = id.step() {
            return self.run(run, rows)?.step(step_index)?.task.as_mut();
        }
        if !self.tasks.contains_key(&id) {
            let row = rows.task(&id).filter(|row| !row.status.is_terminal())?;
            if self.tasks.len() >= TRACKED_MAX {
                return None;
            }
            self.tasks.insert(id, TrackedTask::of(&row));
        }
        self.tasks.get_mut(&id)
    }

    pub(super) fn task_ended(
        &mut self,
        id: &TaskId,
        outcome: &StepOutcome,
        at: Timestamp,
        event_counters: &EventCounters,
    ) {
        if let Some(task) = self.tasks.remove(id) {
            task.ended(outcome.into(), at, event_counters);
        }
    }

    #[cfg(test)]
    pub(super) fn tracked_count(&self) -> usize {
        self.runs.len() + self.tasks.len()
    }
}
