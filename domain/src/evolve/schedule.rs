//! Applies events about schedules to the state.

use alloc::vec::Vec;

use crate::{
    model::{
        ids::{Labels, RunId, Text, Timestamp},
        names::ScheduleId,
        schedule::{DueReason, Missed, Schedule, ScheduleSpec, SkipCause, Started},
        workflow::StartedBy,
    },
    state::State,
};

/// Creates or updates a schedule. The next occurrence is preserved if the cron expression and time zone are
/// unchanged.
pub(super) fn set(state: &mut State, spec: &ScheduleSpec) {
    let now = state.meta.now;
    let fresh = Schedule {
        spec: spec.clone(),
        paused: false,
        version: 1,
        created_at: now,
        after: now,
        next: None,
        running: Vec::new(),
        waiting: Vec::new(),
        last: None,
        started: 0,
        skipped: 0,
        missed: 0,
        titles: Vec::new(),
        labels: Vec::new(),
        lost_until: Timestamp(0),
    };
    let schedule = match state.schedules.get(&spec.id) {
        None => fresh,
        Some(known) => {
            let stays = known.spec.has_instants_of(spec);
            let (after, next) = if stays { (known.after, known.next) } else { (now, None) };
            Schedule { spec: spec.clone(), version: known.version + 1, after, next, ..known.clone() }
        }
    };
    state.put_schedule(schedule);
}

pub(super) fn paused(state: &mut State, id: &ScheduleId, paused: bool) {
    let now = state.meta.now;
    state.change_schedule(id, |schedule| {
        schedule.paused = paused;
        schedule.version += 1;
        schedule.skipped += schedule.waiting.len() as u64;
        schedule.waiting.clear();
        (schedule.after, schedule.next) = (schedule.after.max(now), None);
    });
}

pub(super) fn planned(state: &mut State, id: &ScheduleId, instant: Timestamp, missed: Option<&Missed>) {
    let now = state.meta.now;
    state.change_schedule(id, |schedule| {
        schedule.next = Some(instant);
        schedule.lost_until = schedule.lost_until.min(now);
        if let Some(missed) = missed {
            schedule.missed += missed.count;
            schedule.after = missed.last;
        }
    });
}

pub(super) fn titled(state: &mut State, id: &ScheduleId, instant: Timestamp, title: &Text) {
    state.change_schedule(id, |schedule| {
        schedule.titles.retain(|(instant, _)| schedule.waiting.contains(instant));
        schedule.titles.push((instant, title.clone()));
    });
}

pub(super) fn labelled(state: &mut State, id: &ScheduleId, instant: Timestamp, labels: &Labels) {
    state.change_schedule(id, |schedule| {
        schedule.labels.retain(|(instant, _)| schedule.waiting.contains(instant));
        schedule.labels.push((instant, labels.clone()));
    });
}

pub(super) fn title_outdated(state: &mut State, id: &ScheduleId) {
    state.change_schedule(id, |schedule| {
        schedule.titles.retain(|(instant, _)| schedule.waiting.contains(instant));
        schedule.labels.retain(|(instant, _)| schedule.waiting.contains(instant));
        schedule.next = None;
    });
}

pub(super) fn restored(state: &mut State, id: &ScheduleId) {
    state.change_schedule(id, |schedule| (schedule.next, schedule.lost_until) = (None, Timestamp(u64::MAX)));
}

/// Marks an occurrence as done.
fn leave(schedule: &mut Schedule, instant: Timestamp, turn: DueReason) {
    match turn {
        DueReason::Due => (schedule.after, schedule.next) = (instant, None),
        DueReason::Waited => schedule.waiting.retain(|waiting| *waiting != instant),
        DueReason::Manual => {}
    }
}

pub(super) fn fired(state: &mut State, id: &ScheduleId, instant: Timestamp, turn: DueReason, run: RunId) {
    let at = state.meta.now;
    state.change_schedule(id, |schedule| {
        leave(schedule, instant, turn);
        schedule.running.push(run);
        schedule.started += 1;
        schedule.last = Some(Started { run, instant, at });
    });
}

pub(super) fn skipped(
    state: &mut State,
    id: &ScheduleId,
    instant: Timestamp,
    turn: DueReason,
    cause: SkipCause,
) {
    state.change_schedule(id, |schedule| {
        leave(schedule, instant, turn);
        match cause {
            SkipCause::Late => schedule.missed += 1,
            SkipCause::Overlap
            | SkipCause::WorkflowPaused
            | SkipCause::QueueFull
            | SkipCause::RunLimit
            | SkipCause::GroupBusy
            | SkipCause::Restored => {
                schedule.skipped += 1;
            }
        }
    });
}

pub(super) fn queued(state: &mut State, id: &ScheduleId, instant: Timestamp) {
    state.change_schedule(id, |schedule| {
        leave(schedule, instant, DueReason::Due);
        schedule.waiting.push(instant);
    });
}

/// Removes a run that has ended from its schedule's list of live runs.
pub(super) fn run_ended(state: &mut State, run: RunId) {
    let by = state.runs.get(&run).map(|run| run.origin.by.clone());
    if let Some(StartedBy::Schedule(id)) = by {
        state.change_schedule(&id, |schedule| schedule.running.retain(|running| *running != run));
    }
}
