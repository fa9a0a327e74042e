//! Applies events to the state. This is the only code that changes rows. It cannot fail and makes no
//! decisions. All changes go through the `change_*` functions, which keep the indexes consistent.
//!
//! As an exception, a few commands write without an event. See `write_without_event` in `apply.rs`.

pub(crate) mod access;
mod approval;
mod artifact;
mod attempt;
mod block_clock;
mod budget;
mod check;
mod checkpoint;
mod child;
mod claim;
mod commit_status;
mod debounce;
mod delivery;
mod environment;
mod flow;
pub(crate) mod following;
mod groups;
mod highlights;
mod hold;
mod idle;
mod job;
mod journal;
pub(crate) mod key;
mod legacy;
pub(crate) mod lost_work;
mod mailbox;
mod message;
mod question;
pub(crate) mod repository;
mod reservation;
mod retries;
mod rows;
mod run;
mod schedule;
mod scheduling;
mod share;
mod sign_in;
mod task;
mod trust;
mod work_item;
mod workflow;
mod workspace;

pub(crate) use workspace::steps_in;

use alloc::{boxed::Box, sync::Arc};

use crate::{
    event::Event,
    model::{
        component::{Component, Session},
        following::EventWait,
        schedule::ScheduleEvent,
        step::Work,
        task::DeadTask,
        workflow::WorkflowEvent,
    },
    rules::Rules,
    state::{State, indexes::Indexes},
};

/// Applies one event to the state.
#[expect(clippy::too_many_lines, reason = "a table: one entry for each event")]
pub(crate) fn evolve(state: &mut State, event: &Event) {
    scheduling::before(state, event);
    mailbox::before(state, event);
    match event {
        Event::DefinitionAdded(definition) => state.definitions.insert(definition.id, (**definition).clone()),
        Event::RunCreated(create) => {
            run::created(state, create);
            following::open_inbox(state, create);
            mailbox::run_created(state, create);
            journal::run_created(state, create);
            retries::run_created(state, create);
        }
        Event::RunStarted { run } => {
            run::started(state, *run);
            delivery::run_started(state, *run);
        }
        Event::RunPaused { run } if state.rules() == Rules::V0 => legacy::paused(state, *run, true),
        Event::RunPaused { run } => idle::paused(state, *run),
        Event::RunResumed { run } if state.rules() == Rules::V0 => legacy::paused(state, *run, false),
        Event::RunResumed { run } => idle::resumed(state, *run),
        Event::RunWaits { run } => idle::waits(state, *run),
        Event::RunContinued { run } => idle::continued(state, *run),
        Event::RunCancelRequested { run, reason } => run::cancel_requested(state, *run, reason),
        Event::RunTimedOut { run } => run::timed_out(state, *run),
        Event::EvaluationAwaited { run, point } => run::evaluation_awaited(state, *run, *point),
        Event::RunEnded { .. } => run::ended(state, event),
        Event::StepHeld { run, step } => run::step_held(state, *run, *step),
        Event::StepDecided { run, step, decision } => {
            state.change_run(*run, |run| run.steps[*step as usize].decision = Some(decision.clone()));
        }
        Event::StepStarted { run, step, config } => {
            environment::step_works(state, *run, *step);
            run::step_started(state, *run, *step, config.as_ref());
        }
        Event::StepEnded { run, step, outcome } => {
            environment::step_ended(state, *run, *step, outcome);
            approval::step_ended(state, *run, *step, outcome);
            run::step_ended(state, *run, *step, outcome);
        }
        Event::TaskCreated(task) => state.add_task((**task).clone()),
        Event::DependencyCompleted { task, dependency } => {
            task::dependency_completed(state, task, dependency)
        }
        Event::TaskRequeued { task } => task::requeued(state, task),
        Event::TaskAssigned { task, component, token, deadline } => {
            if let Some((run, _)) = task.step() {
                environment::acted(state, run);
            }
            task::assigned(state, task, component, *token, *deadline);
        }
        Event::AttemptFailed { task, failure, lost, retry_at, .. } => {
            task::attempt_failed(state, task, failure, *lost, *retry_at);
        }
        Event::TaskCancelRequested { task, reason, deadline } => {
            task::cancel_requested(state, task, reason, *deadline)
        }
        Event::AttemptStopping { task, overdue } => {
            state.change_task(task, |task| (task.overdue, task.due_min) = (Some(overdue.clone()), None));
        }
        Event::TaskEnded { task, outcome } => task::ended(state, task, outcome),
        Event::ComponentRegistered(_)
        | Event::ComponentConnected { .. }
        | Event::SessionEnded { .. }
        | Event::ComponentDisconnected { .. }
        | Event::ComponentDraining(..)
        | Event::DrainTimedOut(_)
        | Event::ComponentDeregistered { .. } => component_changed(state, event),
        Event::StateChanged(change) => key::changed(state, change),
        Event::Snapshot(event) => key::snapshot_changed(state, event),
        Event::Message(event) => message::changed(state, event),
        Event::Health(_) => {} // only for subscribers
        Event::RulesRaised(rules) => {
            state.meta.version = rules.number();
            state.restore_indexes(); // index entries depend on the rules
            idle::begin(state);
        }
        Event::ForEachStarted { run, step, items } => child::foreach_started(state, *run, *step, items),
        Event::ItemEnded { run, step, index, outcome } => {
            child::item_ended(state, *run, *step, *index, outcome);
        }
        Event::ItemsCollected { run, step, output } | Event::FailedAttemptOutput { run, step, output } => {
            state.change_step(*run, *step, |step| step.output = Some(output.clone()));
        }
        Event::StepStopping { run, step, outcome } => state.change_step(*run, *step, |step| {
            step.stopping = Some(Box::new(outcome.clone()));
            step.wakes_at = None;
        }),
        Event::StepReturned { run, step, output } => run::step_returned(state, *run, *step, output),
        Event::TimeAwaited { run, step, until } => {
            state.change_step(*run, *step, |step| step.wakes_at = Some(*until));
        }
        Event::SignalAwaited { run, step, name } => state.set_work(*run, *step, Work::Signal(name.clone())),
        Event::EventAwaited { run, step, kind } => {
            let since = state.meta.seq + 1; // the number of this event
            state.set_work(*run, *step, Work::Event(EventWait { kind: kind.clone(), since }));
        }
        Event::ApprovalAwaited { run, step, request } => {
            state.set_work(*run, *step, Work::Approval(request.clone()));
            approval::requested(state, *run, *step);
            hold::requested(state, *run, *step);
        }
        Event::MessageAwaited { run, step, request } => {
            state.set_work(*run, *step, Work::Message(request.clone()));
        }
        Event::Signal(event) => mailbox::changed(state, event),
        Event::RunSignalled { run, name, data } if state.has(crate::RuleChange::SignalsAreKept) => {
            mailbox::add(state, *run, crate::Signal::new(name.clone(), data.clone(), false));
        }
        Event::RunSignalled { run, name, data } => {
            state.change_run(*run, |run| run.signals.push((name.clone(), data.clone())));
        }
        Event::SignalTaken { run, name } => state.change_run(*run, |run| {
            if let Some(place) = run.signals.iter().position(|(kept, _)| kept == name) {
                run.signals.remove(place);
            }
        }),
        Event::RunReturned { run, outputs } => run::returned(state, *run, outputs),
        Event::RunConcluding { run, conclusion, jobs } => child::concluding(state, *run, *conclusion, jobs),
        Event::HandlerEnded { run, job, outcome } => child::handler_ended(state, *run, *job, outcome),
        Event::Flow { run, event } => flow::changed(state, *run, event),
        Event::HandlersDropped { run } => legacy::handlers_dropped(state, *run),
        Event::ApprovalDecided { run, approved, by, .. } => hold::decided(state, *run, *approved, by),
        Event::Question(event) => question::changed(state, event),
        Event::Journal(event) => journal::changed(state, event),
        // These events change no rows.
        Event::Emitted { .. } | Event::Posted(..) | Event::Workflow(WorkflowEvent::StartsSkipped(_)) => {}
        Event::Configured(config) => {
            let could_start = state.config().switches.parallel_steps;
            let head_start = state.config().head_start;
            state.meta.config = Arc::new((**config).clone());
            if config.head_start != head_start {
                state.indexes = Indexes::of(state); // positions in queues depend on the head start
            }
            if config.switches.parallel_steps && !could_start {
                idle::wake_all(state);
            }
        }
        Event::RunsDeleted { runs, foreach_items } => {
            runs.iter().for_each(|run| state.runs.forget_archived(*run));
            runs.iter().for_each(|run| budget::run_deleted(state, *run));
            runs.iter().for_each(|run| retries::run_deleted(state, *run));
            runs.iter().for_each(|run| artifact::release(state, run));
            foreach_items
                .iter()
                .for_each(|foreach_progress| state.foreach_items.forget_archived(*foreach_progress));
        }
        Event::TasksDeleted(tasks) => tasks.iter().for_each(|task| {
            state.drop_dead(task);
            state.tasks.forget_archived(*task);
            budget::task_deleted(state, *task);
        }),
        Event::TaskDeadLettered { task, action } => {
            let dead = DeadTask { task: *task, action: action.clone(), at: state.meta.now };
            state.put_dead(dead);
        }
        Event::DeadTaskRequeued { task, .. } => state.drop_dead(task),
        Event::DeadTasksDropped { tasks, overflow } => {
            tasks.iter().for_each(|task| state.drop_dead(task));
            state.meta.dead_overflowed += if *overflow { tasks.len() as u64 } else { 0 };
        }
        Event::TaskPriorityChanged { task, priority } => {
            state.change_task(task, |task| task.priority = *priority);
        }
        Event::ActionPaused(action) => {
            Arc::make_mut(&mut state.meta.paused_actions).insert(action.clone());
        }
        Event::ActionResumed(action) => {
            Arc::make_mut(&mut state.meta.paused_actions).remove(action);
        }
        Event::DeadlockDetected(work) => {
            Arc::make_mut(&mut state.meta.stuck).insert(work.clone());
        }
        Event::DeadlockResolved(work) => {
            Arc::make_mut(&mut state.meta.stuck).remove(work);
        }
        Event::Workflow(WorkflowEvent::Applied { name, version, definition }) => {
            workflow::applied(state, name, *version, *definition)
        }
        Event::Workflow(WorkflowEvent::Labelled { name, labels }) => workflow::labelled(state, name, labels),
        Event::Workflow(WorkflowEvent::Deleted { name }) => {
            delivery::workflow_deleted(state, name);
            state.drop_workflow(name);
        }
        Event::Workflow(WorkflowEvent::Paused { name }) => workflow::paused(state, name, true),
        Event::Workflow(WorkflowEvent::Retired { name, version }) => workflow::retired(state, name, *version),
        Event::Workflow(WorkflowEvent::Resumed { name }) => workflow::paused(state, name, false),
        Event::Workflow(WorkflowEvent::Debounced(held)) => debounce::held(state, held),
        Event::Workflow(WorkflowEvent::DebounceEnded { id, .. }) => debounce::ended(state, id),
        Event::EventTaken { owner, seq, run, step } => following::taken(state, *owner, *seq, *run, *step),
        Event::Schedule(ScheduleEvent::Titled { schedule, instant, title }) => {
            schedule::titled(state, schedule, *instant, title)
        }
        Event::Schedule(ScheduleEvent::Labelled { schedule, instant, labels }) => {
            schedule::labelled(state, schedule, *instant, labels)
        }
        Event::Schedule(ScheduleEvent::TitleOutdated { schedule }) => {
            schedule::title_outdated(state, schedule)
        }
        Event::Schedule(ScheduleEvent::Restored { schedule }) => schedule::restored(state, schedule),
        Event::Scheduling(event) => scheduling::changed(state, event),
        Event::Repository(event) => repository::changed(state, event),
        Event::Access(event) => access::changed(state, event),
        Event::Artifact(event) => artifact::changed(state, event),
        Event::Delivery(event) => delivery::changed(state, event),
        Event::Cache(event) => run::cache_changed(state, event),
        Event::Attempt(event) => attempt::changed(state, event),
        Event::Budget(event) => budget::changed(state, event),
        Event::Schedule(ScheduleEvent::Set(spec)) => schedule::set(state, spec),
        Event::Schedule(ScheduleEvent::Deleted { schedule }) => state.drop_schedule(schedule),
        Event::Schedule(ScheduleEvent::Paused { schedule }) => schedule::paused(state, schedule, true),
        Event::Schedule(ScheduleEvent::Resumed { schedule }) => schedule::paused(state, schedule, false),
        Event::Schedule(ScheduleEvent::Planned { schedule, instant, missed }) => {
            schedule::planned(state, schedule, *instant, missed.as_ref());
        }
        Event::Schedule(ScheduleEvent::Fired { schedule, instant, turn, run }) => {
            schedule::fired(state, schedule, *instant, *turn, *run);
        }
        Event::Schedule(ScheduleEvent::Skipped { schedule, instant, turn, cause }) => {
            schedule::skipped(state, schedule, *instant, *turn, *cause);
        }
        Event::Schedule(ScheduleEvent::Queued { schedule, instant }) => {
            schedule::queued(state, schedule, *instant)
        }
    }
    scheduling::after(state, event);
    block_clock::after(state, event);
    if let Event::RunCreated(create) = event {
        artifact::run_created(state, create);
        commit_status::run_created(state, create);
        check::run_created(state, create);
        work_item::run_created(state, create);
    }
    if let Some(run) = event.wakes_run() {
        idle::wake_with_ancestors(state, run);
    }
}

fn component_changed(state: &mut State, event: &Event) {
    let (now, names_processes) = (state.meta.now, state.has(crate::RuleChange::AbsentWorkersAreAwaited));
    match event {
        Event::ComponentRegistered(info) => {
            let known = state.components.get(&info.id);
            let component = Component {
                id: info.id.clone(),
                name: info.name.clone(),
                kind: info.kind.clone(),
                version: info.version.clone(),
                capabilities: info.capabilities.clone(),
                labels: info.labels.clone(),
                slots: info.slots,
                registered_at: known.map_or(now, |known| known.registered_at),
                draining: known.is_some_and(|known| known.draining),
                drain_until: known.and_then(|known| known.drain_until),
                has_drain_expired: known.is_some_and(|known| known.has_drain_expired),
                repository_limit: reservation::repository_limit(state, &info.labels),
                is_reserved: reservation::is_reserved(state, &info.labels),
                session: known.and_then(|known| known.session.clone()),
                ttl: info.ttl,
                idle_since: known.map_or(Some(now), |known| known.idle_since),
                rounds: known.map_or(0, |known| known.rounds),
                process: known.and_then(|known| known.process.clone()),
                last_session: known.and_then(|known| known.last_session),
                is_pool: claim::is_pool(state, &info.labels),
                claim: known.and_then(|known| known.claim.clone()),
            };
            state.put_component(component);
        }
        Event::ComponentConnected { component, session, held } => {
            state.change_component(component, |component| {
                // A new process ends the draining. Newer rules record that as an event of its own.
                let is_back = |before: &Session| before.id == session.id || !held.is_empty();
                if !names_processes && !component.session.as_ref().is_some_and(is_back) {
                    component.end_drain();
                }
                (component.session, component.last_session) = (Some(session.clone()), None);
                component.idle_since = None;
                component.claim.iter_mut().for_each(|claim| claim.has_worker = true);
            })
        }
        Event::SessionEnded { component, until: Some(until), .. } => {
            state.change_component(component, |component| {
                component.session =
                    component.session.take().map(|session| Session { lost_until: Some(*until), ..session });
            })
        }
        Event::ComponentDisconnected(component) => {
            state.change_component(component, |component| {
                let lost =
                    component.session.take().filter(|last| names_processes && last.lost_until.is_some());
                component.last_session = lost.map(|last| last.id);
                component.idle_since = Some(now);
            });
        }
        Event::ComponentDraining(component, until) => state.change_component(component, |component| {
            component.draining = true;
            component.drain_until = *until;
        }),
        Event::DrainTimedOut(component) => {
            let has_expired = state.has(crate::RuleChange::WorkersFinishJobs);
            state.change_component(component, |row| {
                (row.drain_until, row.has_drain_expired) = (None, has_expired)
            });
        }
        Event::ComponentDeregistered(component) => state.drop_component(component),
        _ => {} // `ComponentDisconnected` follows and ends the session
    }
}
