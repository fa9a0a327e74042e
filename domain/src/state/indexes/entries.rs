//! Index entries of a run: its deadlines, what it waits for, and its position in the queue.

use alloc::vec::Vec;
use core::time::Duration;

use crate::{
    model::{
        following::EventWait,
        ids::{RunId, StepIx, Text, Timestamp},
        run::Run,
        step::{Step, StepStatus, Work},
    },
    rules::Rules,
    state::{
        Meta,
        indexes::{Due, admission::Candidate, idle::IdleEntry, place},
    },
};

/// The settings that index entries depend on.
#[derive(Debug, Clone, Copy)]
pub(crate) struct IndexSettings {
    pub head_start: Duration,
    pub rules: Rules,
}

impl IndexSettings {
    pub(crate) fn of(meta: &Meta) -> IndexSettings {
        IndexSettings { head_start: meta.config.head_start, rules: meta.rules() }
    }
}

/// The index entries of a run. Its definition, parent and children are indexed separately.
#[derive(Debug, Clone, PartialEq, Eq)]
pub(crate) struct RunEntries {
    pub candidate: Candidate,
    pub due: Vec<(Timestamp, Due)>,
    pub approvals: Vec<(RunId, StepIx)>,
    pub event_waits: Vec<((RunId, StepIx), EventWait)>,
    pub idle: IdleEntry,
    /// The workflow name and `dedupe` key. Set only while this run prevents new runs with the same key from
    /// starting.
    pub dedupe: Option<(Text, Text)>,
}

impl RunEntries {
    pub(crate) fn of(run: &Run, settings: IndexSettings) -> RunEntries {
        let IndexSettings { head_start, rules } = settings;
        // Once a run is being cancelled or is cleaning up, a new run with the same `dedupe` key may start.
        let has_key = run.is_replaceable() && !run.mailbox.as_ref().is_some_and(|own| own.has_passed_key);
        let value = run.dedupe.as_ref().filter(|_| rules == Rules::V0 || has_key);
        RunEntries {
            candidate: Candidate::of(run, place(run.created_at, run.priority, head_start), rules),
            idle: IdleEntry::of(run, rules),
            dedupe: value.map(|value| (run.origin.concurrency_name(&run.workflow, rules), value.clone())),
            due: run_due(run).collect(),
            approvals: steps(run)
                .filter(|(_, step)| awaits_approval(step) || step.open_questions().next().is_some())
                .map(|(at, _)| (run.id, at))
                .collect(),
            event_waits: steps(run)
                .filter_map(|(at, step)| Some(((run.id, at), awaited_event(step)?.clone())))
                .collect(),
        }
    }
}

pub fn steps(run: &Run) -> impl Iterator<Item = (StepIx, &Step)> {
    (0..).zip(&run.steps)
}

pub fn awaits_approval(step: &Step) -> bool {
    step.status == StepStatus::Waiting && matches!(step.work.as_deref(), Some(Work::Approval(_)))
}

fn awaited_event(step: &Step) -> Option<&EventWait> {
    let Work::Event(wait) = step.work.as_deref()? else { return None };
    (step.status == StepStatus::Waiting).then_some(wait)
}

fn run_due(run: &Run) -> impl Iterator<Item = (Timestamp, Due)> + '_ {
    let limited = !run.is_winding_down() && run.handling.is_none();
    let deadline = run.running_deadline().filter(|_| limited).map(|at| (at, Due::Run(run.id)));
    let waiting = |step: &&Step| matches!(step.status, StepStatus::Waiting | StepStatus::Running);
    let timed = steps(run).filter_map(move |(place, step)| {
        let at = Some(step).filter(waiting).and_then(|step| step.wakes_at);
        at.map(|at| (at, Due::Step(run.id, place)))
    });
    deadline.into_iter().chain(timed)
}
