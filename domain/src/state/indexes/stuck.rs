//! Finds stuck runs and tasks, which can never make progress. Any finding indicates a bug in the rules.

use alloc::{collections::BTreeSet, format, string::String, vec::Vec};
use core::ops::Bound;

use crate::{
    HandlerWait,
    model::{
        ids::{RunId, StepIx, TaskId, Text},
        run::{Run, RunStatus},
        step::{Step, StepStatus, Work},
        task::Task,
    },
    state::State,
};

/// The maximum number of stuck runs and tasks in one report.
const STUCK_MAX: usize = 1_000;
/// The number of runs or tasks that are examined while writes wait.
const PAGE: usize = 128;

/// A search that examines one page of rows at a time. The state may change between two pages.
#[derive(Debug)]
pub struct StuckSearch {
    next: Next,
    found: Vec<String>,
}

#[derive(Debug, Clone, Copy)]
enum Next {
    Runs(Bound<RunId>),
    Tasks(Bound<TaskId>),
    Done,
}

impl Default for StuckSearch {
    fn default() -> Self {
        StuckSearch { next: Next::Runs(Bound::Unbounded), found: Vec::new() }
    }
}

impl StuckSearch {
    /// Examines all pages at once.
    pub fn complete(state: &State) -> StuckSearch {
        let mut search = StuckSearch::default();
        while !search.is_done() {
            search = search.advance(state);
        }
        search
    }

    pub fn is_done(&self) -> bool {
        matches!(self.next, Next::Done) || self.found.len() >= STUCK_MAX
    }

    /// A page that is not full ends its table, so a stream of new rows does not prolong the search.
    pub fn advance(mut self, state: &State) -> StuckSearch {
        self.next = match self.next {
            Next::Runs(from) => {
                let page: Vec<&RunId> =
                    state.indexes.subsets.awake.range((from, Bound::Unbounded)).take(PAGE).collect();
                for run in page.iter().filter_map(|id| state.runs.share(id)) {
                    check_run(state, &run, &mut self.found);
                }
                page.get(PAGE - 1)
                    .map_or(Next::Tasks(Bound::Unbounded), |last| Next::Runs(Bound::Excluded(**last)))
            }
            Next::Tasks(from) => {
                let page: Vec<_> = state.tasks.share_from(from).take(PAGE).collect();
                for task in &page {
                    check_task(state, task, &mut self.found);
                }
                page.get(PAGE - 1).map_or(Next::Done, |last| Next::Tasks(Bound::Excluded(last.id)))
            }
            Next::Done => Next::Done,
        };
        self
    }

    /// Builds the next [`Command::ReportStuck`](crate::Command::ReportStuck) report, or returns `None` if the
    /// findings are unchanged.
    pub fn new_report(self, state: &State, waits: &[HandlerWait]) -> Option<BTreeSet<Text>> {
        let all = state.held_by_waiting_handlers(waits).into_iter().chain(self.found);
        let found: BTreeSet<Text> = all.take(STUCK_MAX).map(Text::from).collect();
        (found != *state.meta.stuck).then_some(found)
    }
}

impl State {
    /// Describes the runs and tasks that can never make progress. The list should always be empty.
    pub fn stuck(&self) -> Vec<String> {
        StuckSearch::complete(self).found
    }
}

fn check_run(state: &State, run: &Run, found: &mut Vec<String>) {
    let id = run.id;
    let moves = |status| matches!(status, StepStatus::Evaluating | StepStatus::Running | StepStatus::Waiting);
    let handled = run.handling.as_ref().is_some_and(|handling| handling.current.is_some());
    let is_sealing = state.workspace_rows(id).any(|row| state.seal_in(&row.key).is_some());
    let waits = is_queued_or_paused(run)
        || run.finishing
        || handled
        || is_sealing
        || run.steps.iter().any(Step::has_live_calls);
    if !waits && !run.steps.iter().any(|step| moves(step.status)) {
        found.push(format!("run {id} is {} and none of its steps moves", run.status.name()));
    }
    if let Some(parent) = run.parent.as_ref().filter(|parent| !state.runs.contains(&parent.run)) {
        found.push(format!("run {id} is a child of {}, which is gone", parent.run));
    }
    for (place, step) in (0..).zip(&run.steps).filter(|(_, step)| step.status == StepStatus::Running) {
        found.extend(find_missing_work(state, run, place, step));
    }
}

fn check_task(state: &State, task: &Task, found: &mut Vec<String>) {
    let id = task.id;
    if task.waits_for.iter().any(|dependency| !state.tasks.contains(dependency)) {
        found.push(format!("task {id} waits for a task that is gone"));
    }
    if task.step().is_some_and(|(run, _)| !state.runs.contains(&run)) {
        found.push(format!("task {id} belongs to a run that is gone"));
    }
}

fn is_queued_or_paused(run: &Run) -> bool {
    matches!(run.status, RunStatus::Queued | RunStatus::Paused | RunStatus::Woken)
}

/// Reports a running step whose task, child or items are missing.
fn find_missing_work(state: &State, run: &Run, place: StepIx, step: &Step) -> Option<String> {
    let id = run.id;
    match step.work.as_deref() {
        None if !state.tasks.contains(&TaskId::Step(id, place)) => {
            Some(format!("step {place} of run {id} is running without a task"))
        }
        Some(Work::Child(child)) if !state.runs.contains(child) => {
            Some(format!("step {place} of run {id} waits for the run {child}, which is gone"))
        }
        Some(Work::ForEach(progress)) if progress.running == 0 && !is_queued_or_paused(run) => {
            Some(format!("step {place} of run {id} has no item at work"))
        }
        Some(Work::Block(block)) if block.current.is_some_and(|child| !state.runs.contains(&child)) => {
            Some(format!("step {place} of run {id} waits for a round that is gone"))
        }
        Some(Work::Block(block))
            if block.current.is_none() && block.next_at.is_none() && !is_queued_or_paused(run) =>
        {
            Some(format!("step {place} of run {id} does not start its next round"))
        }
        None
        | Some(
            Work::Child(_)
            | Work::ForEach(_)
            | Work::Block(_)
            | Work::Message(_)
            | Work::Signal(_)
            | Work::Approval(_)
            | Work::Event(_),
        ) => None,
    }
}

impl Task {
    fn step(&self) -> Option<(RunId, StepIx)> {
        self.id.step()
    }
}
