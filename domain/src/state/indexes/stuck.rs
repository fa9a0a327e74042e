//! Finds stuck runs and tasks, which can never make progress. Any finding indicates a bug in the rules.

use alloc::{format, string::String, vec::Vec};

use crate::{
    model::{
        ids::{RunId, StepIx, TaskId},
        run::{Run, RunStatus},
        step::{Step, StepStatus, Work},
        task::Task,
    },
    state::State,
};

/// Returns a description of each stuck run or task.
pub(crate) fn stuck(state: &State) -> Vec<String> {
    let mut found = Vec::new();
    for (id, run) in state.runs.iter() {
        let moves =
            |status| matches!(status, StepStatus::Evaluating | StepStatus::Running | StepStatus::Waiting);
        let handled = run.handling.as_ref().is_some_and(|handling| handling.current.is_some());
        let waits = is_queued_or_paused(run) || run.finishing || handled;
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
    for (id, task) in state.tasks.iter() {
        if task.waits_for.iter().any(|dependency| !state.tasks.contains(dependency)) {
            found.push(format!("task {id} waits for a task that is gone"));
        }
        if task.step().is_some_and(|(run, _)| !state.runs.contains(&run)) {
            found.push(format!("task {id} belongs to a run that is gone"));
        }
    }
    found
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
