//! Applies the events about interrupted and absent attempts, and renews time limits after an outage.

use alloc::{boxed::Box, vec::Vec};

use crate::{
    AttemptEvent, Event, JobEvent, SchedulerRow, SchedulingEvent, State, Timestamp, Work, Workspace,
    decide::no_verdict::UNFIT_CODE,
    evolve::{flow, key, scheduling::set_row},
    state::indexes::Due,
};

pub(super) fn changed(state: &mut State, event: &AttemptEvent) {
    match event {
        AttemptEvent::Interrupted { task, cause } => {
            let refused = state.tasks.get(task).filter(|_| *cause == UNFIT_CODE);
            let worker = refused.and_then(|task| state.components.get(&task.assignment.as_ref()?.component));
            let refuser = worker.and_then(|worker| Some(worker.session.as_ref()?.id));
            state.change_task(task, |task| {
                let all = task.interruptions.get_or_insert_default();
                match all.counts.binary_search_by_key(cause, |(own, _)| *own) {
                    Ok(place) => all.counts[place].1 += 1,
                    Err(place) => all.counts.insert(place, (*cause, 1)),
                }
                all.latest = Some(*cause);
                all.refusers.extend(refuser);
            });
        }
        AttemptEvent::Absent { task, absence } => state.change_task(task, |task| {
            // Time that the attempt has got for its work must not delay its move to another worker.
            if !absence.is_exclusive {
                task.due_min = task.due_min.min(absence.due_at());
            }
            task.absence = Some(Box::new(absence.clone()));
        }),
        AttemptEvent::Returned { task, until } | AttemptEvent::Postponed { task, until } => {
            state.change_task(task, |task| (task.absence, task.due_min) = (None, Some(*until)));
        }
        AttemptEvent::Resent { task, deadline } => state.change_task(task, |task| {
            task.overdue = None;
            task.assignment.iter_mut().for_each(|assignment| assignment.deadline = *deadline);
        }),
        AttemptEvent::ProcessStarted { component, process } => state.change_component(component, |row| {
            row.end_drain();
            row.process.clone_from(process);
        }),
        AttemptEvent::WorkerAwaited { component, until } => {
            state.change_component(component, |row| row.idle_since = Some(*until));
        }
        AttemptEvent::LimitsRenewed { until } => {
            Vec::from_iter(state.indexes.due_before(*until).cloned())
                .into_iter()
                .for_each(|due| postpone(state, due, *until));
        }
        AttemptEvent::OutageEnded { length } => {
            for (at, due) in Vec::from_iter(state.limits_of_runs()) {
                postpone(state, due, at + *length);
            }
        }
        AttemptEvent::Extended { task, until } => state.change_task(task, |task| {
            (task.absence, task.overdue, task.due_min) = (None, None, Some(*until));
        }),
        AttemptEvent::RunPostponed { run, step, until } => {
            postpone(state, step.map_or(Due::Run(*run), |step| Due::Step(*run, step)), *until);
        }
    }
}

/// Postpones a deadline that a worker or a client could have met with a connection. Delays and schedules keep their times.
fn postpone(state: &mut State, due: Due, until: Timestamp) {
    match due {
        Due::Run(run) => state.change_run(run, |run| run.deadline = Some(until)),
        Due::Task(task) => state.change_task(&task, |task| task.due_min = Some(until)),
        Due::Key(name) => key::renew(state, &name, until),
        Due::Step(run, place) => {
            match state.runs.get(&run).and_then(|run| run.steps[usize::from(place)].work.as_deref()) {
                Some(Work::Block(_)) => flow::change_block(state, run, place, |block| {
                    block.deadline = block.deadline.map(|deadline| deadline.max(until));
                }),
                Some(
                    Work::Signal(_) | Work::Event(_) | Work::Message(_) | Work::Child(_) | Work::ForEach(_),
                ) => {
                    state.change_step(run, place, |step| step.wakes_at = Some(until));
                }
                None => super::journal::postpone_signals(state, run, place, until),
                Some(Work::Approval(_)) => {}
            }
        }
        Due::Component(_)
        | Due::Schedule(_)
        | Due::Message(_)
        | Due::Debounce(_)
        | Due::Scheduler(_)
        | Due::Workspace(_)
        | Due::Account(_) => {}
    }
}

/// The wait for the disk of an absent attempt began with the absence, and does not begin again when the attempt is lost.
pub(super) fn date_back_absence_of_disk(state: &mut State, event: &Event) {
    let id = match event {
        Event::AttemptFailed { task, .. } => task,
        Event::Scheduling(SchedulingEvent::Job(event)) => match &**event {
            JobEvent::AttemptWithdrawn { task, .. } => task,
            _ => return,
        },
        _ => return,
    };
    let absent =
        state.tasks.get(id).and_then(|task| Some((task.disk()?.clone(), task.absence.as_ref()?.since)));
    if let Some((disk, since)) = absent {
        let until = since + Workspace::absence_max(state.config());
        set_row(state, SchedulerRow::Absence(disk, until), true);
    }
}
