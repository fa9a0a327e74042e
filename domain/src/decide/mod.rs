//! Turns a command into events, or rejects it. The code in this folder only reads the state. The `evolve`
//! module then applies the events.

pub(crate) mod absence;
pub mod access;
pub mod approval;
pub mod artifact;
pub mod assign;
pub mod begin;
pub mod block;
mod budget;
pub mod caller;
mod checkpoint;
pub mod child;
pub(crate) mod claim;
mod commit;
pub mod component;
pub mod dead;
pub mod debounce;
mod delivery;
mod environment;
pub mod following;
pub mod gates;
pub mod groups;
pub mod handler;
pub mod health;
pub(crate) mod hiding;
pub mod hold;
pub mod idle;
pub(crate) mod job;
pub mod join;
mod join_items;
mod journal;
pub mod key;
pub mod legacy;
pub(crate) mod lineage;
mod log_bundle;
pub(crate) mod lost_work;
pub(crate) mod mailbox;
pub mod manual;
mod masks;
pub mod message;
pub mod needs;
pub(crate) mod no_verdict;
pub mod partial;
mod question;
pub mod queue;
mod repository;
mod reservation;
mod rivals;
pub mod run;
pub mod schedule;
pub mod scheduling;
mod share;
mod sign_in;
pub mod signal;
pub mod stalled;
pub mod step;
pub mod stop;
pub mod task;
pub mod truncate;
mod trust;
pub mod vars;
pub mod work_item;
mod workflow;
pub mod workspace;

use alloc::{format, vec, vec::Vec};

use crate::{
    command::{
        Command,
        rejection::Rejection,
        request::{DeleteEnded, Expect},
    },
    event::Event,
    model::{attempt::FailureReport, key::KeyWrite},
    react::FollowUp,
    state::{State, indexes::Due},
};

pub(crate) use crate::decide::message::deliver;
pub(crate) use crate::decide::run::live_duplicate;
pub(crate) use crate::decide::task::TIMEOUT_CODES;
pub(crate) use crate::decide::task::deterministic_random;

type Decided = Result<Vec<Event>, Rejection>;

/// Returns the events that a command causes, or the reason for rejecting it.
#[expect(clippy::too_many_lines, reason = "a table: one entry for each command")]
pub(crate) fn decide(state: &State, command: &Command) -> Decided {
    match command {
        Command::CreateRun(create) => run::create(state, create),
        Command::CancelRun { run, reason } => run::cancel(state, *run, reason),
        Command::PauseRun { run } => run::pause(state, *run),
        Command::ResumeRun { run } => run::resume(state, *run),
        Command::TerminateRun { run, reason } => run::terminate(state, *run, reason),
        Command::SignalRun { run, name, data } => signal::signal(state, *run, name, data),
        Command::DecideApproval { run, step, approved, by, comment, output } => {
            let verdict =
                signal::Verdict { approved: *approved, by, comment: comment.as_ref(), output, digest: None };
            signal::decide_approval(state, *run, *step, &verdict)
        }
        Command::DecideShown(decision) => signal::decide_shown(state, decision),
        Command::AskQuestion(ask) => question::ask(state, ask),
        Command::Journal(command) => journal::decide(state, command),
        Command::ReportClaims { pool, reports } => claim::report(state, pool, reports),
        Command::FinishMessage { run, step, reply } => signal::finish_message(state, *run, *step, reply),
        Command::DeliverEvent { run, step, seq, event } => {
            following::deliver_event(state, *run, *step, *seq, event)
        }
        Command::FollowEvents { upto, skipped } => following::follow(state, *upto, skipped),
        Command::CreateTasks { tasks } => task::create(state, tasks),
        Command::CancelTask { task, reason } => task::cancel(state, *task, reason),
        Command::EndAttempt(end) => task::end_attempt(state, end),
        Command::CompleteTask { task, token, output } => {
            Ok(task::complete(state, task::current(state, *task, *token)?, output))
        }
        Command::FailTask { task, token, failure, retryable, retry_after }
        | Command::FailTaskWithOutput { task, token, failure, retryable, retry_after, .. } => {
            let output = if let Command::FailTaskWithOutput { output, .. } = command {
                Some(output.clone())
            } else {
                None
            };
            let (failure, is_retryable, retry_after) = (failure.clone(), *retryable, *retry_after);
            let report = FailureReport { failure, is_retryable, retry_after, output, no_verdict: None };
            Ok(task::fail(state, task::current(state, *task, *token)?, report))
        }
        Command::ExtendAttempt { task, token, time_left } => {
            Ok(absence::extend(state, task::current(state, *task, *token)?, *time_left))
        }
        Command::EndOutage { length } => {
            let ended = crate::AttemptEvent::OutageEnded { length: *length };
            Ok(Vec::from_iter(state.limits_of_runs().next().map(|_| ended.into())))
        }
        Command::ReleaseRun { run } => absence::release(state, *run),
        Command::OpenSession(open) => component::open_session(state, open),
        Command::RegisterComponent(info) => component::register(state, info),
        Command::ConnectComponent { component, session, node, held } => {
            component::connect(state, component, *session, *node, held)
        }
        Command::ReconnectComponent { component, session, node, held } => {
            component::reconnect(state, component, *session, *node, held)
        }
        Command::EndSession { component, session, end } => {
            Ok(component::end_session(state, component, *session, *end))
        }
        Command::StartFromBackup { .. } => Ok([
            environment::hold_all(state),
            delivery::begin_status_checks(state),
            schedule::mark_restored(state),
            lost_work::pause_all(state),
            component::end_all_sessions(state),
        ]
        .concat()),
        Command::EndNodeSessions { node, except } => Ok(component::end_node_sessions(state, *node, except)),
        Command::RenewGrace => Ok(component::renew_grace(state)),
        Command::DrainComponent { component, within } => component::drain(state, component, *within),
        Command::DeregisterComponent { component } => component::deregister(state, component),
        Command::RecordEvaluation { run, point, evaluation } => {
            scheduling::record_evaluation(state, *run, *point, evaluation)
        }
        Command::PlayStep { run, step } => manual::play(state, *run, *step),
        Command::SetVars { run, vars } => vars::set_by_caller(state, *run, vars, None),
        Command::SetVarsWithReaders { run, vars, readers } => {
            vars::set_by_caller(state, *run, vars, Some(readers))
        }
        Command::CompleteTaskWithVars { task, token, output, vars } => {
            Ok(vars::complete_task(state, task::current(state, *task, *token)?, output, vars))
        }
        Command::AdvanceTime => Ok(Vec::new()),
        Command::SetState { key, value, expect } => {
            key::set(state, KeyWrite::new(key.clone(), value.clone(), *expect))
        }
        Command::Transact(transaction) => key::transact(state, transaction),
        Command::CreateSnapshot(new) => key::create_snapshot(state, new, crate::SnapshotMaker::Command),
        Command::RestoreSnapshot(restore) => key::restore_snapshot(state, restore),
        Command::DeleteSnapshot { snapshot } => key::delete_snapshot(state, *snapshot),
        Command::Message(command) => message::decide(state, command),
        Command::PostEvent { kind, data } => Ok(vec![Event::Posted(kind.clone(), data.clone())]),
        Command::Access(command) => access::decide(state, command, None),
        Command::By(_) => Err(Rejection::Invalid("a command has at most one caller".into())),
        Command::Artifact(command) => artifact::decide(state, command),
        Command::Repository(command) => repository::decide(state, command),
        Command::Report(report) => Ok(health::report(state, report)),
        Command::Budget(command) => budget::decide(state, command),
        Command::RaiseRules { to } if *to > state.rules() => Ok(vec![Event::RulesRaised(*to)]),
        Command::RaiseRules { .. } => Ok(Vec::new()),
        Command::Configure(config) => match config.validate() {
            Ok(()) => Ok(vec![Event::Configured(config.clone())]),
            Err(error) => Err(Rejection::BadConfig(error)),
        },
        Command::DeleteEnded(delete) => delete_ended(state, delete),
        Command::ExpireHeartbeat { task, token } => task::expire_heartbeat(state, *task, *token),
        Command::SetTaskPriority { task, priority } => queue::set_priority(state, *task, *priority),
        Command::PauseAction { action } => queue::pause(state, action),
        Command::ResumeAction { action } => Ok(queue::resume(state, action)),
        Command::LimitAction { action, rate } => scheduling::limit_action(state, action, *rate),
        Command::DropDeadTasks { which } => dead::drop_dead(state, which),
        Command::ReportStuck { found } => Ok(queue::report_stuck(state, found)),
        Command::ApplyWorkflow(apply) => workflow::apply(state, apply),
        Command::ApplyLabelledWorkflow { apply, labels } => workflow::apply_with_labels(state, apply, labels),
        Command::DeleteWorkflow { name, expect } => workflow::delete(state, name, *expect),
        Command::PauseWorkflow { name } => workflow::pause(state, name),
        Command::ResumeWorkflow { name } => workflow::resume(state, name),
        Command::RetireVersions { name, version } => workflow::retire(state, name, *version),
        Command::SetSchedule { spec, expect } => schedule::set(state, spec, *expect),
        Command::DeleteSchedule { schedule } => schedule::delete(state, schedule),
        Command::PauseSchedule { schedule } => schedule::pause(state, schedule),
        Command::ResumeSchedule { schedule } => schedule::resume(state, schedule),
        Command::DebounceRun(request) => debounce::hold(state, request),
        Command::Delivery(command) => delivery::decide(state, command, None),
        Command::PlanTitledSchedule(plan) => schedule::plan_titled(state, plan),
        Command::TriggerLabelledSchedule { schedule, run, labels } => {
            schedule::trigger_labelled(state, schedule, *run, labels)
        }
        Command::TriggerTitledSchedule { schedule, run, title } => {
            schedule::trigger_titled(state, schedule, *run, title)
        }
        Command::TriggerSchedule { schedule, run } => schedule::trigger(state, schedule, *run),
        Command::PlanSchedule { schedule, version, after, instant, missed } => {
            let plan = schedule::Plan { instant: *instant, missed: missed.as_ref() };
            schedule::plan(state, schedule, *version, *after, &plan)
        }
    }
}

/// Returns the events that a follow-up causes, if any. Unlike a command, a follow-up cannot be rejected.
pub(crate) fn follow(state: &State, follow_up: &FollowUp) -> Vec<Event> {
    match follow_up {
        FollowUp::StartSteps(run) => step::start_all(state, *run),
        FollowUp::Finish(run) => step::finish_if_due(state, *run),
        FollowUp::AfterStep(run, step) => step::after(state, *run, *step),
        FollowUp::CancelMembers(run, step) => join::cancel_members(state, *run, *step),
        FollowUp::ResolveDeadlock(run) => groups::deadlock::resolve(state, *run),
        FollowUp::Drain(worker) => vec![Event::ComponentDraining(worker.clone(), None)],
        FollowUp::WindDown(run) => step::wind_down(state, *run),
        FollowUp::FeedItems(run, step) => child::feed(state, *run, *step),
        FollowUp::FeedAll(run) => child::feed_all(state, *run),
        FollowUp::AfterChild { parent, outcome, gated } => child::after(state, parent, outcome, *gated),
        FollowUp::PauseChildren(run, pause) => child::pause_all(state, *run, *pause),
        FollowUp::PauseRepeat(run) => lost_work::pause(state, *run),
        FollowUp::NextHandler(run) => handler::next(state, *run),
        FollowUp::DeliverSignals(run) => legacy::deliver_signal(state, *run),
        FollowUp::PassSignal { from, successor, signal } => mailbox::arrive(state, *from, successor, signal),
        FollowUp::AfterTask { task, completed } => {
            let mut events = task::after(state, *task, *completed);
            events.extend(journal::after_task(state, *task));
            events
        }
        FollowUp::AfterQuestion(run, step, number) => {
            Vec::from_iter(journal::after_question(state, *run, *step, *number))
        }
        FollowUp::LoseAttempts { component, held, cause } => {
            absence::lose_all(state, component, held, *cause)
        }
        FollowUp::KeepAttempts { component, held } => absence::after_connect(state, component, held),
        FollowUp::TrimDead => [dead::trim(state), message::trim(state)].concat(),
        FollowUp::ReturnMessages(component) => message::return_messages(state, component),
        FollowUp::ReportRun(run, failure) => health::run_failed(*run, failure),
        FollowUp::ReleaseSchedules => schedule::release(state),
        FollowUp::ContinueRun(run) => idle::continue_run(state, *run),
        FollowUp::ContinueChildren(run) => idle::continue_children(state, *run),
    }
}

/// Handles the earliest expired deadline. Returns `None` if no deadline has expired.
pub(crate) fn due(state: &State) -> Option<Vec<Event>> {
    Some(match state.indexes.first_due(state.meta.now)? {
        Due::Run(run) => vec![absence::postpone_run(state, run, None).unwrap_or(Event::RunTimedOut { run })],
        Due::Step(run, step) => match absence::postpone_run(state, run, Some(step))
            .or_else(|| mailbox::postpone_wait(state, run, step))
        {
            Some(postponed) => vec![postponed],
            None => step::due(state, run, step),
        },
        Due::Task(task) => task::due(state, task),
        Due::Component(component) => component::due(state, &component),
        Due::Scheduler(row) => scheduling::due(state, &row),
        Due::Workspace(key) => workspace::expire(state, *key),
        Due::Key(key) => key::expire(state, &key),
        Due::Account(key) => vec![crate::BudgetEvent::Expired { key }.into()],
        Due::Message(place) => message::due(state, &place),
        Due::Debounce(id) => debounce::due(state, &id),
        Due::Schedule(schedule) => schedule::due(state, &schedule),
    })
}

fn delete_ended(state: &State, delete: &DeleteEnded) -> Decided {
    let DeleteEnded { runs, foreach_items, tasks } = delete;
    if delete.rows() > DeleteEnded::MAX {
        return Err(Rejection::Invalid(format!("at most {} are deleted at once", DeleteEnded::MAX)));
    }
    let of_fans = foreach_items.iter().map(|(run, ..)| run);
    if let Some(run) = runs.iter().chain(of_fans).find_map(|run| state.runs.get(run)) {
        return Err(Rejection::RunNotEnded { run: run.id, status: run.status });
    }
    if let Some(task) = tasks.iter().find_map(|task| state.tasks.get(task)) {
        return Err(Rejection::TaskNotEnded { task: task.id, status: task.status });
    }
    let mut events = Vec::new();
    if !runs.is_empty() || !foreach_items.is_empty() {
        events.push(Event::RunsDeleted { runs: runs.clone(), foreach_items: foreach_items.clone() });
    }
    if !tasks.is_empty() {
        events.push(Event::TasksDeleted(tasks.clone()));
    }
    Ok(events)
}

/// Whether the current version, if there is one, meets the condition.
fn holds(expect: Expect, version: Option<u64>) -> bool {
    match expect {
        Expect::Any => true,
        Expect::Absent => version.is_none(),
        Expect::Present => version.is_some(),
        Expect::Version(expected) => version == Some(expected),
    }
}
