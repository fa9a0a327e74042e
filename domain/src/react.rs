//! Reactions to events: follow-ups within the state machine, and effects for the actors. A follow-up is
//! always processed against the latest state and is never rejected.

use alloc::{boxed::Box, vec, vec::Vec};

use crate::{
    CreateRun, Interruption, JobEvent, JournalChange, JournalEvent, QuestionChange, RuleChange,
    SchedulingEvent, SessionEnd, Signal, SignalEvent, Task,
    decide::groups::{OUTDATED, order::waiting_foreach},
    decide::job::slots::has_its_job,
    decide::lineage::DEPLOYMENT_OUTDATED,
    decide::mailbox::successor,
    effect::Effect,
    event::Event,
    model::{
        child::Parent,
        component::HeldAttempt,
        control::FlowEvent,
        ids::{ComponentId, Json, RunId, StepIx, TaskId},
        message::MessageEvent,
        run::{Conclusion, Failure, RunStatus},
        schedule::{DueReason, ScheduleEvent},
        step::{EvalPoint, Skip, StepOutcome},
    },
    state::State,
};

/// A decision that must be made in response to an event.
#[derive(Debug)]
pub(crate) enum FollowUp {
    /// Start every ready step of a run.
    StartSteps(RunId),
    /// A step ended: start or skip the steps that depend on it. After the last step, end the run.
    AfterStep(RunId, StepIx),
    /// End a run that has waited for a seal, or for the calls of a function.
    Finish(RunId),
    /// End or cancel every open step of a run.
    WindDown(RunId),
    /// A task ended: release or fail the tasks that depend on it.
    AfterTask { task: TaskId, completed: bool },
    /// A question was answered or has expired: end the wait of a function for it.
    AfterQuestion(RunId, StepIx, u32),
    /// Start further items of a `foreach` or the next round of a block, or end the step.
    FeedItems(RunId, StepIx),
    /// Start further items of every `foreach` of a run.
    FeedAll(RunId),
    /// A child run ended; `gated` means that a condition in it was false.
    AfterChild { parent: Box<Parent>, outcome: StepOutcome, gated: bool },
    /// Pause the children of a run, or resume them.
    PauseChildren(RunId, bool),
    /// Start the next handler of a run, or end the run.
    NextHandler(RunId),
    /// Before version 7: deliver a run's buffered signals to the steps that are waiting for them.
    DeliverSignals(RunId),
    /// Give a signal to the run of a key. `successor` starts that run if there is none.
    PassSignal { from: RunId, successor: Box<CreateRun>, signal: Signal },
    /// Mark the component's attempts as lost, except for the attempts in `held`.
    LoseAttempts { component: ComponentId, held: Vec<HeldAttempt>, cause: Interruption },
    /// Give a component that has connected time to report the attempts in `held`.
    KeepAttempts { component: ComponentId, held: Vec<HeldAttempt> },
    /// Shorten dead-letter lists that exceed their limits.
    TrimDead,
    /// Return the messages of a lost session to their queue. If the component was removed, the messages
    /// become dead letters.
    ReturnMessages(ComponentId),
    /// Report the failure of a top-level run.
    ReportRun(RunId, Failure),
    /// Start the scheduled runs that were waiting for an earlier run to end.
    ReleaseSchedules,
    /// Continue a suspended run after an event has woken it.
    ContinueRun(RunId),
    /// Continue the waiting children of a run.
    ContinueChildren(RunId),
    /// A group with a `join` ended: cancel its remaining members.
    CancelMembers(RunId, StepIx),
    /// A run has entered the queue of a concurrency group.
    ResolveDeadlock(RunId),
    /// A worker for one job has received that job.
    Drain(ComponentId),
    /// Pause a run if a step would repeat the work of a lost cluster.
    PauseRepeat(RunId),
}

/// Returns the follow-ups of an event that has already been applied to `state`.
#[expect(clippy::too_many_lines, reason = "a table: one entry for each event that has follow-ups")]
pub(crate) fn react(state: &State, event: &Event) -> Vec<FollowUp> {
    match event {
        Event::RunCreated(create) if create.membership.is_some() => {
            vec![FollowUp::ResolveDeadlock(create.id)]
        }
        Event::StepStarted { run, step, .. } => next_item(state, run, *step).into_iter().collect(),
        Event::TaskAssigned { component, .. } if has_its_job(state, component) => {
            vec![FollowUp::Drain(component.clone())]
        }
        Event::RunStarted { run } => vec![FollowUp::StartSteps(*run)],
        Event::RunResumed { run } => vec![
            FollowUp::PauseChildren(*run, false),
            FollowUp::StartSteps(*run),
            FollowUp::FeedAll(*run),
            FollowUp::NextHandler(*run),
        ],
        Event::RunContinued { run } => vec![
            FollowUp::ContinueChildren(*run),
            FollowUp::StartSteps(*run),
            FollowUp::FeedAll(*run),
            FollowUp::NextHandler(*run),
        ],
        Event::Scheduling(SchedulingEvent::Job(event)) => match &**event {
            JobEvent::SealBegun(workspace) | JobEvent::SealEnded { workspace, .. } => {
                vec![FollowUp::ContinueRun(workspace.run), FollowUp::Finish(workspace.run)]
            }
            JobEvent::Restarted { restart, .. } => (restart.steps.iter())
                .flat_map(|(run, _)| [FollowUp::ContinueRun(*run), FollowUp::StartSteps(*run)])
                .collect(),
            _ => Vec::new(),
        },
        Event::Question(event) => match event.change {
            QuestionChange::Answered { number, .. } | QuestionChange::Expired { number } => {
                vec![FollowUp::AfterQuestion(event.run, event.step, number)]
            }
            _ => Vec::new(),
        },
        Event::Journal(event) => match **event {
            JournalEvent::Changed { task: TaskId::Step(run, _), change: JournalChange::WaitEnded { .. } } => {
                vec![FollowUp::Finish(run)]
            }
            _ => Vec::new(),
        },
        Event::RunPaused { run } => vec![FollowUp::PauseChildren(*run, true)],
        Event::RunEnded { parent: Some(parent), status, conclusion, outputs, failure, .. } => {
            let outcome = outcome_of(*status, outputs, failure.as_ref());
            vec![FollowUp::AfterChild {
                parent: parent.clone(),
                outcome,
                gated: *conclusion == Conclusion::Gated,
            }]
        }
        Event::ForEachStarted { run, step, .. }
        | Event::ItemEnded { run, step, .. }
        | Event::StepStopping { run, step, .. } => vec![FollowUp::FeedItems(*run, *step)],
        Event::RunConcluding { run, .. }
        | Event::HandlerEnded { run, .. }
        | Event::HandlersDropped { run } => {
            vec![FollowUp::NextHandler(*run)]
        }
        Event::RunSignalled { run, .. }
        | Event::SignalAwaited { run, .. }
        | Event::SignalTaken { run, .. }
            if !state.has(RuleChange::SignalsAreKept) =>
        {
            vec![FollowUp::DeliverSignals(*run)]
        }
        Event::Signal(event) => match &**event {
            SignalEvent::PassedOn { run: from, signal } => Vec::from_iter(state.runs.get(from).map(|run| {
                FollowUp::PassSignal { from: *from, successor: successor(state, run), signal: signal.clone() }
            })),
            _ => Vec::new(),
        },
        Event::RunCancelRequested { run, .. } | Event::RunTimedOut { run } => {
            vec![FollowUp::WindDown(*run), FollowUp::ContinueChildren(*run)]
        }
        Event::Flow { run, event } => match **event {
            FlowEvent::RoundDue { step } => vec![FollowUp::FeedItems(*run, step)],
            FlowEvent::Stopped(_) => vec![FollowUp::WindDown(*run), FollowUp::ContinueChildren(*run)],
            FlowEvent::Offered { .. } | FlowEvent::Played { .. } => vec![FollowUp::StartSteps(*run)],
            FlowEvent::Joined { step } => vec![FollowUp::CancelMembers(*run, step)],
            FlowEvent::StepEnding { step, .. } => {
                vec![FollowUp::AfterTask { task: TaskId::Step(*run, step), completed: false }]
            }
            _ => Vec::new(),
        },
        Event::StepEnded { run, step, outcome } => {
            let completed = matches!(outcome, StepOutcome::Completed(_));
            let after = [
                FollowUp::AfterTask { task: TaskId::Step(*run, *step), completed },
                FollowUp::AfterStep(*run, *step),
            ];
            after.into_iter().chain(next_item(state, run, *step)).collect()
        }
        Event::TaskEnded { task, outcome } => {
            vec![FollowUp::AfterTask { task: *task, completed: matches!(outcome, StepOutcome::Completed(_)) }]
        }
        Event::ComponentConnected { component, held, .. } => vec![
            lose_attempts(component, held.clone(), Interruption::WorkerLost),
            FollowUp::KeepAttempts { component: component.clone(), held: held.clone() },
            FollowUp::ReturnMessages(component.clone()),
        ],
        Event::SessionEnded { component, end: SessionEnd::Closed, .. }
            if state.has(RuleChange::AbsentWorkersAreAwaited) =>
        {
            vec![lose_attempts(component, Vec::new(), Interruption::WorkerLeft)]
        }
        Event::ComponentDisconnected(component) => {
            let absent = state.attempts_on(component).filter(|task| task.absence.is_some());
            vec![
                lose_attempts(
                    component,
                    absent.filter_map(Task::held_attempt).collect(),
                    Interruption::WorkerLost,
                ),
                FollowUp::ReturnMessages(component.clone()),
            ]
        }
        Event::ComponentDeregistered(component) => vec![
            lose_attempts(component, Vec::new(), Interruption::WorkerLeft),
            FollowUp::ReturnMessages(component.clone()),
        ],
        // The new settings may unblock steps. Handle the runs in separate follow-ups, so that each run sees
        // the state keys written by the runs before it.
        Event::Configured(_) => {
            let runs = || state.indexes.subsets.awake.iter().filter_map(|id| state.runs.share(id));
            let woken = runs().filter(|run| run.status == RunStatus::Woken);
            let go_on = woken.map(|run| FollowUp::ContinueRun(run.id));
            let start =
                runs().filter(|run| run.status != RunStatus::Waiting).map(|run| FollowUp::StartSteps(run.id));
            [FollowUp::TrimDead].into_iter().chain(go_on).chain(start).collect()
        }
        Event::TaskDeadLettered { .. } | Event::Message(MessageEvent::DeadLettered { .. }) => {
            vec![FollowUp::TrimDead]
        }
        Event::RunEnded {
            run,
            parent: None,
            status: RunStatus::Failed | RunStatus::TimedOut,
            failure: Some(failure),
            ..
        } => {
            vec![FollowUp::ReleaseSchedules, FollowUp::ReportRun(*run, failure.clone())]
        }
        Event::RunEnded { .. }
        | Event::Schedule(ScheduleEvent::Fired { turn: DueReason::Waited, .. })
        | Event::Schedule(ScheduleEvent::Skipped { turn: DueReason::Waited, .. }) => {
            vec![FollowUp::ReleaseSchedules]
        }
        Event::StepReturned { run, step, .. } => {
            vec![FollowUp::AfterTask { task: TaskId::Step(*run, *step), completed: true }]
        }
        _ => Vec::new(),
    }
}

fn lose_attempts(component: &ComponentId, held: Vec<HeldAttempt>, cause: Interruption) -> FollowUp {
    FollowUp::LoseAttempts { component: component.clone(), held, cause }
}

/// Precedes the event's other follow-ups.
pub(crate) fn check_repeat(state: &State, event: &Event) -> Option<FollowUp> {
    let (Event::StepStarted { run, .. } | Event::RunStarted { run } | Event::RunContinued { run }) = event
    else {
        return None;
    };
    state.runs.get(run)?.lost_work.map(|_| FollowUp::PauseRepeat(*run))
}

/// Starts the next item of a `foreach` whose items enter a concurrency group one by one.
fn next_item(state: &State, run: &RunId, step: StepIx) -> Option<FollowUp> {
    let (parent, place) = (step == 0).then(|| waiting_foreach(state, run))??;
    Some(FollowUp::FeedItems(parent, place))
}

/// Converts the result of a child run into a step outcome for its parent.
fn outcome_of(status: RunStatus, outputs: &Json, failure: Option<&Failure>) -> StepOutcome {
    let failure = || failure.cloned().unwrap_or_else(|| Failure::new("WORKFLOW_FAILED", "the run failed"));
    match status {
        RunStatus::Completed => StepOutcome::Completed(outputs.clone()),
        RunStatus::Cancelled if &*failure().code == OUTDATED => {
            StepOutcome::Skipped { why: Skip::Outdated, reason: failure().message }
        }
        RunStatus::Cancelled if &*failure().code == DEPLOYMENT_OUTDATED => StepOutcome::Failed(failure()),
        RunStatus::Cancelled => StepOutcome::Cancelled(failure().message),
        RunStatus::TimedOut => StepOutcome::TimedOut(failure()),
        RunStatus::Failed
        | RunStatus::Queued
        | RunStatus::Running
        | RunStatus::Paused
        | RunStatus::Waiting
        | RunStatus::Woken
        | RunStatus::Cancelling => StepOutcome::Failed(failure()),
    }
}

/// Returns the effect of an event that has not yet been applied to `state`.
pub(crate) fn effects_of(state: &State, event: &Event) -> Option<Effect> {
    match event {
        Event::EvaluationAwaited { run, point } => Some(Effect::Evaluate { run: *run, point: *point }),
        Event::StepReturned { run, step, .. } => {
            Some(Effect::Evaluate { run: *run, point: EvalPoint::StepOutputs(*step) })
        }
        Event::Flow { run, event } => match **event {
            FlowEvent::StepEnding { step, .. } => {
                Some(Effect::Evaluate { run: *run, point: EvalPoint::StepOutputs(step) })
            }
            _ => None,
        },
        Event::MessageAwaited { run, step, .. } => Some(Effect::SendMessage { run: *run, step: *step }),
        Event::TaskAssigned { task, component, token, .. } => {
            Some(Effect::DeliverTask { component: component.clone(), task: *task, token: *token })
        }
        Event::Scheduling(SchedulingEvent::Job(event)) => match &**event {
            JobEvent::SealAssigned { task, component, token, .. } => {
                Some(Effect::DeliverTask { component: component.clone(), task: *task, token: *token })
            }
            JobEvent::SealEnded { task, failure: Some(reason), .. } => cancel_attempt(state, task, reason),
            _ => None,
        },
        Event::TaskCancelRequested { task, reason, .. } => cancel_attempt(state, task, reason),
        Event::Journal(event)
            if let JournalEvent::Changed { task, change: JournalChange::HeldBack } = &**event =>
        {
            cancel_attempt(state, task, &"the run is paused after a restore".into())
        }
        Event::AttemptStopping { task, overdue } => cancel_attempt(state, task, &overdue.failure.message),
        Event::AttemptFailed { task, failure, .. }
            if crate::decide::TIMEOUT_CODES.contains(&&*failure.code)
                && state.tasks.get(task).is_some_and(|task| task.overdue.is_none()) =>
        {
            cancel_attempt(state, task, &failure.message)
        }
        Event::ComponentConnected { component, session, .. } => {
            let old = state.components.get(component)?.live_session()?;
            (old.id != session.id)
                .then(|| Effect::CloseSession { component: component.clone(), session: old.id })
        }
        Event::ComponentDeregistered(component) => {
            let old = state.components.get(component)?.live_session()?;
            Some(Effect::CloseSession { component: component.clone(), session: old.id })
        }
        Event::Message(MessageEvent::Delivered { place: (component, _), .. }) => {
            Some(Effect::DeliverMessages { component: component.clone() })
        }
        Event::Schedule(ScheduleEvent::Set(spec)) => {
            let known = state.schedules.get(&spec.id);
            let plans = known.is_none_or(|known| {
                !known.paused && (known.next.is_none() || !known.spec.has_instants_of(spec))
            });
            plans.then(|| Effect::PlanSchedule { schedule: spec.id.clone() })
        }
        Event::Schedule(ScheduleEvent::Resumed { schedule })
        | Event::Schedule(ScheduleEvent::TitleOutdated { schedule })
        | Event::Schedule(ScheduleEvent::Restored { schedule })
        | Event::Schedule(ScheduleEvent::Fired { schedule, turn: DueReason::Due, .. })
        | Event::Schedule(ScheduleEvent::Skipped { schedule, turn: DueReason::Due, .. })
        | Event::Schedule(ScheduleEvent::Queued { schedule, .. }) => {
            Some(Effect::PlanSchedule { schedule: schedule.clone() })
        }
        _ => None,
    }
}

fn cancel_attempt(state: &State, task: &TaskId, reason: &crate::model::ids::Text) -> Option<Effect> {
    let assignment = state.tasks.get(task)?.assignment.as_ref()?;
    Some(Effect::CancelAttempt {
        component: assignment.component.clone(),
        task: *task,
        token: assignment.token,
        reason: reason.clone(),
    })
}
