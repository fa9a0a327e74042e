//! Decisions about schedules. Each occurrence is handled once and never early. The leader computes the next
//! occurrence, and its result is accepted only if the schedule has not changed in the meantime.

use alloc::{boxed::Box, collections::BTreeSet, format, string::ToString, vec, vec::Vec};
use uuid::{Builder, Uuid};

use crate::{
    command::{
        rejection::{Limited, Rejection},
        request::{CreateRun, Expect},
    },
    decide::{Decided, groups, holds, legacy, run, workflow},
    event::Event,
    model::{
        definition::{Definition, StepKind},
        ids::{Json, Labels, RunId, Text, Timestamp},
        names::{ScheduleId, WorkflowName},
        run::LostWork,
        schedule::{
            DueReason, Missed, Overlap, Schedule, ScheduleEvent, ScheduleSpec, SkipCause, TitledPlan, seed,
        },
        workflow::{Origin, StartedBy, TITLE_LABEL, WorkflowRef},
    },
    rules::{RuleChange, Rules},
    state::State,
};

pub(super) fn set(state: &State, spec: &ScheduleSpec, expect: Expect) -> Decided {
    let known = state.schedules.get(&spec.id);
    let version = known.map(|known| known.version);
    if !holds(expect, version) {
        return Err(Rejection::ScheduleConflict { schedule: spec.id.clone(), version: version.unwrap_or(0) });
    }
    let workflow = workflow::known(state, &spec.workflow)?;
    if let Some(known) = known {
        not_of_file(known)?;
    }
    if spec.of_file {
        return Err(Rejection::Invalid("only a workflow's file brings schedules of a file".to_string()));
    }
    check(spec)?;
    within_limit(state.schedules.len() + usize::from(known.is_none()))?;
    if known.is_some_and(|known| known.spec == *spec) {
        return Ok(Vec::new());
    }
    let mut events = vec![Event::Schedule(ScheduleEvent::Set(Box::new(spec.clone())))];
    if let Some(definition) = state.definitions.get(&workflow.definition) {
        events.extend(outdate_titles(state, known.into_iter(), definition));
    }
    Ok(events)
}

/// Makes the leader plan these schedules again, if their runs have had a title or get one from `definition`.
pub(super) fn outdate_titles<'s>(
    state: &State,
    schedules: impl Iterator<Item = &'s Schedule>,
    definition: &Definition,
) -> Vec<Event> {
    if state.rules() < Rules::V3 {
        return Vec::new();
    }
    let has_title = definition.has_title();
    schedules
        .filter(|schedule| has_title || !schedule.titles.is_empty() || !schedule.labels.is_empty())
        .map(|schedule| Event::Schedule(ScheduleEvent::TitleOutdated { schedule: schedule.spec.id.clone() }))
        .collect()
}

/// Rejects settings that cannot work.
pub(super) fn check(spec: &ScheduleSpec) -> Result<(), Rejection> {
    if spec.catch_up < ScheduleSpec::CATCH_UP_MIN {
        return Err(Rejection::Invalid(format!(
            "catchUp must be at least {} s: an instant is never given its turn on time to the millisecond",
            ScheduleSpec::CATCH_UP_MIN.as_secs()
        )));
    }
    Ok(())
}

pub(super) fn within_limit(count: usize) -> Result<(), Rejection> {
    let limit = ScheduleSpec::COUNT_MAX;
    if count > limit as usize {
        return Err(Rejection::LimitExceeded { what: Limited::Schedules, limit });
    }
    Ok(())
}

pub(super) fn delete(state: &State, id: &ScheduleId) -> Decided {
    not_of_file(known(state, id)?)?;
    Ok(vec![Event::Schedule(ScheduleEvent::Deleted { schedule: id.clone() })])
}

pub(super) fn pause(state: &State, id: &ScheduleId) -> Decided {
    let paused = known(state, id)?.paused;
    Ok(if paused {
        Vec::new()
    } else {
        vec![Event::Schedule(ScheduleEvent::Paused { schedule: id.clone() })]
    })
}

pub(super) fn resume(state: &State, id: &ScheduleId) -> Decided {
    let paused = known(state, id)?.paused;
    Ok(if paused {
        vec![Event::Schedule(ScheduleEvent::Resumed { schedule: id.clone() })]
    } else {
        Vec::new()
    })
}

pub(super) fn trigger(state: &State, id: &ScheduleId, run: RunId) -> Decided {
    let schedule = known(state, id)?;
    let workflow = workflow::known(state, &schedule.spec.workflow)?;
    workflow::may_start(state, &workflow.name, workflow.version)?;
    if state.runs.contains(&run) {
        return Err(Rejection::RunExists { run });
    }
    let limit = state.config().runs_live_max;
    if state.runs.len() >= limit as usize {
        return Err(Rejection::LimitExceeded { what: Limited::Runs, limit });
    }
    start(state, schedule, state.meta.now, DueReason::Manual, run)
}

pub(super) fn trigger_titled(state: &State, id: &ScheduleId, run: RunId, title: &Text) -> Decided {
    trigger_labelled(state, id, run, &Labels::from([(TITLE_LABEL.into(), title.clone())]))
}

pub(super) fn trigger_labelled(state: &State, id: &ScheduleId, run: RunId, labels: &Labels) -> Decided {
    let mut events = trigger(state, id, run)?;
    if let Some(Event::RunCreated(create)) = events.last_mut() {
        create.labels.extend(labels.clone());
        state.drop_claimed_users(&mut create.labels);
    }
    Ok(events)
}

/// Follows a restore.
pub(super) fn mark_restored(state: &State) -> Vec<Event> {
    if !state.has(RuleChange::RestoresSkipCostlySchedules) {
        return Vec::new();
    }
    let active = state.schedules.iter().filter(|(_, row)| !row.paused);
    active
        .map(|(_, row)| Event::Schedule(ScheduleEvent::Restored { schedule: row.spec.id.clone() }))
        .collect()
}

fn may_repeat_costly_work(state: &State, schedule: &Schedule, instant: Timestamp) -> bool {
    schedule.may_repeat(instant) && may_be_costly(state, &schedule.spec.workflow)
}

/// Follows the calls of a workflow. Only latest versions are sure to be in memory, so a pinned call counts as costly.
fn may_be_costly(state: &State, first: &WorkflowName) -> bool {
    let (mut unread, mut seen) = (vec![first.clone()], BTreeSet::new());
    while let Some(next) = unread.pop() {
        let latest = state.workflows.get(&next).and_then(|row| state.definitions.get(&row.definition));
        let Some(definition) = latest else { continue };
        if definition.is_costly() {
            return true;
        }
        for step in definition.all_steps() {
            let StepKind::Workflow { name, version, .. } = &step.kind else { continue };
            let (Ok(called), None) = (name.parse::<WorkflowName>(), version) else { return true };
            if seen.insert(called.clone()) {
                unread.push(called);
            }
        }
    }
    false
}

/// The next occurrence, as the leader computed it.
pub(super) struct Plan<'a> {
    pub(super) instant: Timestamp,
    /// Earlier occurrences that are too late to start a run.
    pub(super) missed: Option<&'a Missed>,
}

/// Records the next occurrence, unless the schedule has changed since the leader computed it.
pub(super) fn plan(
    state: &State,
    id: &ScheduleId,
    version: u64,
    after: Timestamp,
    plan: &Plan<'_>,
) -> Decided {
    let schedule = known(state, id)?;
    if !schedule.awaits_plan() || schedule.version != version || schedule.after != after {
        return Err(Rejection::PlanNotAwaited { schedule: id.clone() });
    }
    let missed = |missed: &Missed| {
        let between = after < missed.last && missed.last < plan.instant;
        between && missed.count > 0 && schedule.spec.is_missed(missed.last, state.meta.now)
    };
    if plan.instant <= after || !plan.missed.is_none_or(missed) {
        return Err(Rejection::Invalid(format!("this is no plan for schedule {id}")));
    }
    let (schedule, missed) = (id.clone(), plan.missed.cloned());
    Ok(vec![Event::Schedule(ScheduleEvent::Planned { schedule, instant: plan.instant, missed })])
}

/// Records the next occurrence and its title, unless the schedule or its workflow has changed.
pub(super) fn plan_titled(state: &State, titled: &TitledPlan) -> Decided {
    let (schedule, instant) = (titled.schedule.clone(), titled.instant);
    if workflow::known(state, &known(state, &schedule)?.spec.workflow)?.definition != titled.definition {
        return Err(Rejection::PlanNotAwaited { schedule });
    }
    let next = Plan { instant, missed: titled.missed.as_ref() };
    let mut events = plan(state, &schedule, titled.version, titled.after, &next)?;
    if !titled.labels.is_empty() {
        let (schedule, labels) = (schedule.clone(), titled.labels.clone());
        events.push(Event::Schedule(ScheduleEvent::Labelled { schedule, instant, labels }));
    }
    if !titled.title.is_empty() {
        events.push(Event::Schedule(ScheduleEvent::Titled {
            schedule,
            instant,
            title: titled.title.clone(),
        }));
    }
    Ok(events)
}

/// Handles the occurrence of a schedule that is now due.
pub(super) fn due(state: &State, id: &ScheduleId) -> Vec<Event> {
    let schedule = state.schedules.get(id).expect("a schedule that is due exists");
    let instant = schedule.next.expect("a schedule is due at its next instant");
    if schedule.spec.is_missed(instant, state.meta.now) {
        return skip(schedule, instant, DueReason::Due, SkipCause::Late);
    }
    if may_repeat_costly_work(state, schedule, instant) {
        return skip(schedule, instant, DueReason::Due, SkipCause::Restored);
    }
    let overlaps = !schedule.running.is_empty() || !schedule.waiting.is_empty();
    match schedule.spec.overlap {
        Overlap::Skip if overlaps => skip(schedule, instant, DueReason::Due, SkipCause::Overlap),
        Overlap::Queue if overlaps && schedule.waiting.len() >= Schedule::WAITING_MAX => {
            skip(schedule, instant, DueReason::Due, SkipCause::QueueFull)
        }
        Overlap::Queue if overlaps => {
            vec![Event::Schedule(ScheduleEvent::Queued { schedule: id.clone(), instant })]
        }
        Overlap::CancelRunning if state.rules() == Rules::V0 => legacy::replace(state, schedule, instant),
        Overlap::CancelRunning if overlaps => replace(state, schedule, instant),
        Overlap::Skip | Overlap::Queue | Overlap::CancelRunning | Overlap::Allow => {
            start_or_skip(state, schedule, instant, DueReason::Due)
        }
    }
}

/// Cancels the live runs of a schedule. The new occurrence is queued until those runs have finished their
/// cleanup. Occurrences that were already queued are skipped.
fn replace(state: &State, schedule: &Schedule, instant: Timestamp) -> Vec<Event> {
    if is_workflow_paused(state, schedule) {
        return skip(schedule, instant, DueReason::Due, SkipCause::WorkflowPaused);
    }
    let id = &schedule.spec.id;
    let reason = Text::from(format!("the next run of schedule {id} is due"));
    let is_replaceable =
        |run: &&RunId| state.runs.get(run).is_some_and(|run| run.is_replaceable() && !run.is_uninterruptible);
    let older = schedule.waiting.iter();
    let mut events: Vec<Event> =
        older.flat_map(|older| skip(schedule, *older, DueReason::Waited, SkipCause::Overlap)).collect();
    // Queue the occurrence before cancelling the runs. Queued occurrences are started when a run ends, and a
    // cancelled run may end immediately.
    events.push(Event::Schedule(ScheduleEvent::Queued { schedule: id.clone(), instant }));
    let running = schedule.running.iter().filter(is_replaceable);
    events.extend(running.flat_map(|run| run::cancel(state, *run, &reason).unwrap_or_default()));
    events
}

/// Finds a schedule without live runs, and handles that schedule's oldest queued occurrence.
pub(super) fn release(state: &State) -> Vec<Event> {
    let Some(id) = state.indexes.first_ready_schedule() else { return Vec::new() };
    let schedule = state.schedules.get(id).expect("the index contains only existing rows");
    let instant = schedule.waiting[0];
    if may_repeat_costly_work(state, schedule, instant) {
        return skip(schedule, instant, DueReason::Waited, SkipCause::Restored);
    }
    start_or_skip(state, schedule, instant, DueReason::Waited)
}

/// Starts the run of an occurrence, or skips the occurrence.
pub(super) fn start_or_skip(
    state: &State,
    schedule: &Schedule,
    instant: Timestamp,
    turn: DueReason,
) -> Vec<Event> {
    if is_workflow_paused(state, schedule) {
        return skip(schedule, instant, turn, SkipCause::WorkflowPaused);
    }
    if state.runs.len() >= state.config().runs_live_max as usize {
        return skip(schedule, instant, turn, SkipCause::RunLimit);
    }
    let started = start(state, schedule, instant, turn, run_id(state, schedule, instant));
    started.unwrap_or_else(|_| skip(schedule, instant, turn, SkipCause::GroupBusy))
}

fn is_workflow_paused(state: &State, schedule: &Schedule) -> bool {
    state.workflows.get(&schedule.spec.workflow).is_none_or(|workflow| workflow.paused)
}

fn skip(schedule: &Schedule, instant: Timestamp, turn: DueReason, cause: SkipCause) -> Vec<Event> {
    vec![Event::Schedule(ScheduleEvent::Skipped { schedule: schedule.spec.id.clone(), instant, turn, cause })]
}

/// Starts a run, unless a full concurrency group rejects the run.
fn start(state: &State, schedule: &Schedule, instant: Timestamp, turn: DueReason, run: RunId) -> Decided {
    let id = &schedule.spec.id;
    let workflow =
        state.workflows.get(&schedule.spec.workflow).expect("a schedule is deleted with its workflow");
    // Schedule names need no JSON escaping. Times are numbers, as in the `run` variable of expressions.
    let by_hand = turn == DueReason::Manual;
    let trigger =
        format!(r#"{{"type":"cron","schedule":"{id}","scheduledAt":{},"manual":{by_hand}}}"#, instant.0);
    let origin = Origin {
        by: StartedBy::Schedule(id.clone()),
        workflow: Some(WorkflowRef { name: workflow.name.clone(), version: workflow.version }),
        trigger: Some(Json::from(trigger)),
        edited_step: None,
        git: None,
    };
    let (inputs, group) = (schedule.spec.inputs.clone(), schedule.spec.group.clone());
    let definition = state
        .definitions
        .get(&workflow.definition)
        .expect("a stored workflow's latest definition is in memory");
    let priority = definition.priority;
    let mut labels = state.run_labels.get(&workflow.name).map(|labels| labels.0.clone()).unwrap_or_default();
    if let Some((_, computed)) = schedule.labels.iter().find(|(planned, _)| *planned == instant) {
        labels.extend(computed.clone());
    }
    state.drop_claimed_users(&mut labels);
    if let Some((_, title)) = schedule.titles.iter().find(|(planned, _)| *planned == instant) {
        labels.insert(TITLE_LABEL.into(), title.clone());
    }
    let mut create =
        CreateRun { inputs, labels, priority, origin, group, ..CreateRun::new(run, workflow.definition) };
    create.lost_work = (!by_hand && schedule.may_repeat(instant)).then_some(LostWork::CaughtUp);
    let mut events = groups::enter(state, &mut create, None)?;
    events.push(Event::Schedule(ScheduleEvent::Fired { schedule: id.clone(), instant, turn, run }));
    events.push(Event::RunCreated(Box::new(create)));
    Ok(events)
}

/// Derives a unique id from the schedule and the occurrence. The id begins with the current time, like ids
/// from the gateway, so runs are listed in chronological order.
fn run_id(state: &State, schedule: &Schedule, instant: Timestamp) -> RunId {
    let bits = seed(&schedule.spec.id, instant).to_be_bytes();
    let rest = core::array::from_fn(|place| bits[place + 6] ^ bits[place % 6]);
    let id: Uuid = Builder::from_unix_timestamp_millis(state.meta.now.0, &rest).into_uuid();
    RunId(id)
}

fn known<'a>(state: &'a State, id: &ScheduleId) -> Result<&'a Schedule, Rejection> {
    state.schedules.get(id).ok_or_else(|| Rejection::ScheduleUnknown { schedule: id.clone() })
}

fn not_of_file(schedule: &Schedule) -> Result<(), Rejection> {
    let spec = &schedule.spec;
    if spec.of_file {
        return Err(Rejection::ScheduleOfFile { schedule: spec.id.clone(), workflow: spec.workflow.clone() });
    }
    Ok(())
}
