//! Decisions that newer rules have replaced, oldest first. Old logs replay through them, and a cluster uses
//! them until it is upgraded, so their results must never change.

use alloc::{format, vec, vec::Vec};

use crate::{
    Conclusion, DueReason, Event, Failure, FailureReport, ForEachProgress, Json, Limited, NoVerdict,
    Rejection, RuleChange, Rules, Run, RunId, Schedule, ScheduleEvent, Signal, Skip, State, Step, StepDef,
    StepIx, StepKind, StepOutcome, StepStatus, TASK_PARKED, Task, Text, Timestamp, Unfit, WORKSPACE_LOST,
    Wait,
    decide::{
        Decided,
        begin::StepContext,
        child::OUTPUT_BYTES_MAX,
        handler, mailbox,
        needs::{Needs, was_false},
        run, schedule,
        step::{self, RUN_FAILED},
    },
    stored::inferred::MERGE_ACTIONS,
};

/// Version 0 checks only the direct dependencies of a step.
pub(super) fn needs(context: StepContext<'_>) -> Needs {
    let steps = context.definition.block(context.run.block);
    let mut verdict = Needs::Met;
    for need in &context.step().needs {
        let (before, needed) = (&steps[usize::from(*need)], &context.run.steps[usize::from(*need)]);
        let name = || format!("step `{}`", before.id);
        match needed.status {
            StepStatus::Pending | StepStatus::Evaluating | StepStatus::Running | StepStatus::Waiting => {
                return Needs::Open;
            }
            StepStatus::Completed => {
                let is_condition = matches!(before.kind, StepKind::Condition { .. });
                if needed.is_false() && is_condition && before.goto_target() != Some(context.place) {
                    verdict = worse(verdict, Needs::Gated(was_false(before)));
                }
            }
            StepStatus::Skipped => {
                let reason = || Text::from(format!("{} was skipped", name()));
                match needed.skip {
                    Some(Skip::Chosen) => {}
                    Some(Skip::Gated) if is_goto_target(context, steps) => {}
                    Some(Skip::Gated) => verdict = worse(verdict, Needs::Gated(reason())),
                    Some(Skip::Failure | Skip::Manual | Skip::Outdated | Skip::Local) | None => {
                        verdict = worse(verdict, Needs::Failed(reason()))
                    }
                }
            }
            StepStatus::Failed | StepStatus::TimedOut if before.continue_on_error => {}
            StepStatus::Failed | StepStatus::Cancelled | StepStatus::TimedOut => {
                verdict =
                    worse(verdict, Needs::Failed(format!("{} {}", name(), needed.status.name()).into()));
            }
        }
    }
    verdict
}

fn worse(one: Needs, other: Needs) -> Needs {
    match (&one, &other) {
        (Needs::Failed(_), _) | (Needs::Gated(_), Needs::Gated(_)) => one,
        (Needs::Open | Needs::Met | Needs::Gated(_) | Needs::Unplayed(_), _) => other,
    }
}

fn is_goto_target(context: StepContext<'_>, steps: &[StepDef]) -> bool {
    steps.iter().zip(&context.run.steps).any(|(def, step)| {
        def.goto_target() == Some(context.place) && step.status == StepStatus::Completed && step.is_false()
    })
}

/// After a failure, version 0 skips an ordinary step without waiting for its dependencies.
pub(super) fn start_or_skip(context: StepContext<'_>) -> Vec<Event> {
    let step = context.step();
    let pending = context.run.steps[usize::from(context.place)].status == StepStatus::Pending;
    let group = matches!(step.kind, StepKind::Parallel { .. });
    if pending && !step.runs_after_failure() && !group && matches!(context.needs(), Needs::Open) {
        let reason = Text::from(RUN_FAILED);
        return vec![context.ended(StepOutcome::Skipped { why: Skip::Failure, reason })];
    }
    step::start(context)
}

/// Version 0 fails a run whose last group has too much output, and does not report the errors of handlers.
pub(super) fn end_run(run: &Run, steps: &[StepDef], conclusion: Conclusion) -> Event {
    let ended = |outputs| handler::end_event(run, conclusion, outputs, None);
    if !matches!(conclusion, Conclusion::Success | Conclusion::Gated) {
        return ended(Json::null());
    }
    let with_output = |(step, def): (&Step, &StepDef)| {
        let StepKind::Parallel { children } = &def.kind else { return step.output.clone().map(ended) };
        let outputs = handler::as_object(steps, children, &handler::outputs_of(run, children));
        // The closing brace does not count.
        if outputs.as_str().len() <= OUTPUT_BYTES_MAX + 1 {
            return Some(ended(outputs));
        }
        let message = format!("the outputs of its last steps are more than {OUTPUT_BYTES_MAX} bytes");
        let failure = Failure::new("RESULT_TOO_LARGE", message);
        Some(handler::end_event(run, Conclusion::Failure, Json::null(), Some(failure)))
    };
    let completed = run.steps.iter().zip(steps).filter(|(step, _)| step.status == StepStatus::Completed);
    completed.rev().find_map(with_output).unwrap_or_else(|| ended(Json::null()))
}

/// Version 0 does not truncate the output of a completed item.
pub(super) fn item_outcome(progress: &ForEachProgress, outcome: StepOutcome) -> StepOutcome {
    let is_full = progress.bytes > OUTPUT_BYTES_MAX as u64;
    if is_full { step::too_large("items", OUTPUT_BYTES_MAX) } else { outcome }
}

/// Version 0 starts the next run of a schedule without waiting for the cleanup of the cancelled runs.
pub(super) fn replace(state: &State, schedule: &Schedule, instant: Timestamp) -> Vec<Event> {
    let next = schedule::start_or_skip(state, schedule, instant, DueReason::Due);
    if next.iter().any(|event| matches!(event, Event::Schedule(ScheduleEvent::Skipped { .. }))) {
        return next;
    }
    // Starting the new run may already cancel some older runs through their concurrency group. Do not
    // cancel those runs twice.
    let is_over = |run: &&RunId| next.iter().any(|event| is_end(event, **run));
    let reason = Text::from(format!("the next run of schedule {} is due", schedule.spec.id));
    let is_replaceable = |run: &&RunId| state.runs.get(run).is_some_and(|run| run.is_replaceable());
    let others = schedule.running.iter().filter(is_replaceable).filter(|run| !is_over(run));
    let ends = others.flat_map(|run| run::cancel(state, *run, &reason).unwrap_or_default());
    let mut events: Vec<Event> = ends.collect();
    events.extend(next);
    events
}

fn is_end(event: &Event, of: RunId) -> bool {
    matches!(event, Event::RunEnded { run, .. } | Event::RunCancelRequested { run, .. } if *run == of)
}

/// Up to version 2, a cancellation also cancels the running handler and skips the pending ones.
pub(super) fn skip_handlers(state: &State, run: &Run, reason: &Text) -> Option<Vec<Event>> {
    (state.rules() <= Rules::V2).then(|| {
        let mut events = vec![Event::HandlersDropped { run: run.id }];
        for child in state.indexes.children(&run.id) {
            events.extend(run::cancel(state, child, reason).unwrap_or_default());
        }
        events
    })
}

pub(super) fn approval_timeout(state: &State) -> Option<&'static str> {
    (state.rules() <= Rules::V2).then_some("nobody decided in time")
}

pub(super) fn reject_scheduling(state: &State) -> Result<(), Rejection> {
    let message = "rate limits and fairness need newer rules: run `orc cluster upgrade`";
    if state.rules() <= Rules::V2 { Err(Rejection::Invalid(message.into())) } else { Ok(()) }
}

pub(super) fn reject_access(state: &State) -> Result<(), Rejection> {
    let message = "this cluster has not enabled tokens and stored secrets: run `orc cluster upgrade`";
    if state.rules() <= Rules::V3 { Err(Rejection::Invalid(message.into())) } else { Ok(()) }
}

/// Before version 5, the last run to arrive in a group cancels the other members, regardless of their age.
pub(super) fn replace_members(state: &State, limit: u32, members: &[&Run], callers: &[&Run]) -> Vec<Event> {
    let reason = Text::from("a newer run of its concurrency group was started");
    let surplus = (members.len() + 1).saturating_sub(limit as usize);
    let ended = members.iter().filter(|member| callers.iter().all(|caller| caller.id != member.id));
    ended
        .take(surplus)
        .flat_map(|member| run::cancel(state, member.id, &reason).unwrap_or_default())
        .collect()
}

/// The worker's disk was full during the attempt.
const DISK_FULL: &str = "DISK_FULL";

/// The cause that workers of release 0.3.0 and older report as an error code. They mark the first two codes as permanent,
/// and these apply only to a task that has asked a question or has a workspace.
pub(super) fn no_verdict(state: &State, task: &Task, report: &FailureReport) -> Option<NoVerdict> {
    Some(match &*report.failure.code {
        TASK_PARKED => NoVerdict::Wait(Wait::Answer),
        WORKSPACE_LOST => NoVerdict::Unfit(Unfit::FolderLost),
        _ if !report.is_retryable && state.has(RuleChange::NoVerdictIsTyped) => return None,
        DISK_FULL => NoVerdict::Unfit(Unfit::Halfway),
        "WORKER_UNFIT" => NoVerdict::Unfit(Unfit::BeforeStart),
        "MODEL_BUSY" => NoVerdict::Wait(Wait::Time),
        "MERGE_REFUSED" if report.retry_after.is_some() && MERGE_ACTIONS.contains(&&*task.action) => {
            NoVerdict::Wait(Wait::Wake)
        }
        _ => return None,
    })
}

/// Before version 7, the codes in the history say how often a task has met a full disk.
pub(super) fn full_disks(state: &State, task: &Task, latest: &Failure) -> Option<u32> {
    let failures = task.history.iter().filter_map(|attempt| attempt.failure.as_ref()).chain([latest]);
    let count = failures.map(|failure| u32::from(&*failure.code == DISK_FULL)).sum();
    (!state.has(RuleChange::NoVerdictIsTyped)).then_some(count)
}

/// Before version 7, a task does not store why it pauses.
pub(crate) fn is_paused_merge(task: &Task) -> bool {
    MERGE_ACTIONS.contains(&&*task.action)
        && task.history.last().is_none_or(|attempt| attempt.ended_at < task.queued_at)
}

pub(super) fn receive_signal(state: &State, run: &Run, signal: Signal) -> Decided {
    let is_awaited = || state.rules() >= Rules::V1 && awaiting(state, run, &signal.name).is_some();
    if run.signals.len() >= mailbox::WAITING_MAX as usize && !is_awaited() {
        return Err(Rejection::LimitExceeded { what: Limited::Signals, limit: mailbox::WAITING_MAX });
    }
    Ok(vec![mailbox::received(run.id, signal)])
}

/// Before version 7, each waiting step takes its signal at once, even if it loses a join.
pub(super) fn deliver_signal(state: &State, id: RunId) -> Vec<Event> {
    let mut owner = state.runs.get(&id);
    while let Some(run) = owner {
        let found =
            run.signals.iter().find_map(|(name, data)| Some((name, data, awaiting(state, run, name)?)));
        if let Some((name, data, (waits, step))) = found {
            let taken = Event::SignalTaken { run: run.id, name: name.clone() };
            return [vec![taken], step::complete(state, waits, step, data.clone())].concat();
        }
        let parent = run.parent.as_ref().filter(|_| run.block > 0);
        owner = parent.and_then(|parent| state.runs.get(&parent.run));
    }
    Vec::new()
}

fn awaiting<'a>(state: &'a State, run: &'a Run, name: &Text) -> Option<(&'a Run, StepIx)> {
    mailbox::first_waiting(state, run, &|wanted| wanted == name, &|_| true)
}
