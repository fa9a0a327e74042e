//! Decisions about named workflows: applying, pausing and deleting them, and checking whether they may start
//! runs.

use alloc::{boxed::Box, format, string::ToString, vec, vec::Vec};

use crate::{
    command::{
        rejection::{Limited, Rejection},
        request::{ApplyWorkflow, Expect},
    },
    decide::{Decided, debounce, holds, schedule},
    event::Event,
    model::{
        debounce::DebouncedRun,
        ids::{Json, Labels},
        names::{ScheduleId, WorkflowName},
        run::Group,
        schedule::{ScheduleEvent, ScheduleSpec},
        workflow::{Workflow, WorkflowEvent},
    },
    state::State,
};

/// Stores a workflow. A new version is created only if the content differs from the latest version.
pub(super) fn apply(state: &State, apply: &ApplyWorkflow) -> Decided {
    let known = state.workflows.get(&apply.name);
    expected(state, &apply.name, apply.expect)?;
    let definition = &apply.definition;
    super::run::check_rules(state, definition)?;
    if known.is_some_and(|known| known.definition == definition.id) {
        return Ok(Vec::new());
    }
    if definition.steps.is_empty() {
        return Err(Rejection::Invalid("a workflow needs at least one step".to_string()));
    }
    if known.is_none() && state.workflows.len() >= Workflow::COUNT_MAX as usize {
        return Err(Rejection::LimitExceeded { what: Limited::Workflows, limit: Workflow::COUNT_MAX });
    }
    let version = known.map_or(0, |known| known.version) + 1;
    if version > u64::from(Workflow::VERSIONS_MAX) {
        let (what, limit) = (Limited::WorkflowVersions, Workflow::VERSIONS_MAX);
        return Err(Rejection::LimitExceeded { what, limit });
    }
    let mut events = Vec::new();
    if !state.definitions.contains(&definition.id) {
        events.push(Event::DefinitionAdded(definition.clone()));
    }
    events.push(Event::Workflow(WorkflowEvent::Applied {
        name: apply.name.clone(),
        version,
        definition: definition.id,
    }));
    let own = state.schedules.iter().filter(|(_, schedule)| schedule.spec.workflow == apply.name);
    events.extend(schedule::outdate_titles(state, own.map(|(_, schedule)| schedule), definition));
    events.extend(schedules_of_file(state, apply)?);
    events.extend(others(state, &apply.others));
    Ok(events)
}

/// Applies a workflow and stores its run labels, so that scheduled runs can use them.
pub(super) fn apply_with_labels(state: &State, wanted: &ApplyWorkflow, labels: &Labels) -> Decided {
    let mut events = apply(state, wanted)?;
    let known = state.run_labels.get(&wanted.name).map(|known| &known.0);
    if known.unwrap_or(&Labels::new()) != labels {
        let (name, labels) = (wanted.name.clone(), labels.clone());
        events.push(Event::Workflow(WorkflowEvent::Labelled { name, labels }));
    }
    Ok(events)
}

/// Creates, changes and deletes schedules until they match the workflow's file.
fn schedules_of_file(state: &State, apply: &ApplyWorkflow) -> Decided {
    let mut events = Vec::new();
    let kept = |id: &ScheduleId| apply.schedules.iter().any(|spec| spec.id == *id);
    for (id, schedule) in state.schedules.iter() {
        if schedule.spec.of_file && schedule.spec.workflow == apply.name && !kept(id) {
            events.push(Event::Schedule(ScheduleEvent::Deleted { schedule: id.clone() }));
        }
    }
    let mut count = state.schedules.len() - events.len();
    for spec in &apply.schedules {
        schedule::check(spec)?;
        let known = state.schedules.get(&spec.id);
        if known.is_some_and(|known| !known.spec.of_file || known.spec.workflow != apply.name) {
            let version = known.map_or(0, |known| known.version);
            return Err(Rejection::ScheduleConflict { schedule: spec.id.clone(), version });
        }
        count += usize::from(known.is_none());
        if known.is_none_or(|known| known.spec != *spec) {
            events.push(Event::Schedule(ScheduleEvent::Set(Box::new(spec.clone()))));
        }
    }
    schedule::within_limit(count)?;
    Ok(events)
}

/// Updates the schedules that were created outside the workflow file. Each schedule keeps its explicit inputs
/// and gets the input defaults of the new workflow version.
fn others<'a>(
    state: &'a State,
    others: &'a [(ScheduleId, Json, Option<Group>)],
) -> impl Iterator<Item = Event> + use<'a> {
    others.iter().filter_map(|(id, inputs, group)| {
        let spec = &state.schedules.get(id).filter(|schedule| !schedule.spec.of_file)?.spec;
        let changed = ScheduleSpec { inputs: inputs.clone(), group: group.clone(), ..spec.clone() };
        (changed != *spec).then(|| Event::Schedule(ScheduleEvent::Set(Box::new(changed))))
    })
}

pub(super) fn delete(state: &State, name: &WorkflowName, expect: Expect) -> Decided {
    known(state, name)?;
    expected(state, name, expect)?;
    let of_it = state.schedules.iter().filter(|(_, schedule)| schedule.spec.workflow == *name);
    let mut events: Vec<Event> =
        of_it.map(|(id, _)| Event::Schedule(ScheduleEvent::Deleted { schedule: id.clone() })).collect();
    let held = state.debounced.range(DebouncedRun::ids_of(name));
    events.extend(held.map(|(_, held)| debounce::ended(held, None)));
    events.push(Event::Workflow(WorkflowEvent::Deleted { name: name.clone() }));
    Ok(events)
}

pub(super) fn pause(state: &State, name: &WorkflowName) -> Decided {
    let paused = known(state, name)?.paused;
    Ok(if paused { Vec::new() } else { vec![Event::Workflow(WorkflowEvent::Paused { name: name.clone() })] })
}

pub(super) fn resume(state: &State, name: &WorkflowName) -> Decided {
    let paused = known(state, name)?.paused;
    Ok(if paused { vec![Event::Workflow(WorkflowEvent::Resumed { name: name.clone() })] } else { Vec::new() })
}

pub(super) fn retire(state: &State, name: &WorkflowName, version: u64) -> Decided {
    let Workflow { version: latest, retired_through, .. } = *known(state, name)?;
    if version >= latest {
        return Err(Rejection::Invalid(format!(
            "only versions before {name}@{latest} can be retired: apply a newer one, or pause the workflow"
        )));
    }
    let retired = Event::Workflow(WorkflowEvent::Retired { name: name.clone(), version });
    Ok(Vec::from_iter((version > retired_through).then_some(retired)))
}

/// Rejects paused workflows, and unknown or retired versions.
pub(super) fn may_start(state: &State, name: &WorkflowName, version: u64) -> Result<(), Rejection> {
    let workflow = known(state, name)?;
    if workflow.paused {
        return Err(Rejection::WorkflowPaused { name: name.clone() });
    }
    if version == 0 || version > workflow.version {
        return Err(Rejection::WorkflowUnknown { name: name.clone() });
    }
    check_not_retired(state, name, version)
}

pub(super) fn check_not_retired(state: &State, name: &WorkflowName, version: u64) -> Result<(), Rejection> {
    if state.workflows.get(name).is_some_and(|workflow| version <= workflow.retired_through) {
        return Err(Rejection::VersionRetired { name: name.clone(), version });
    }
    Ok(())
}

pub(super) fn known<'a>(state: &'a State, name: &WorkflowName) -> Result<&'a Workflow, Rejection> {
    state.workflows.get(name).ok_or_else(|| Rejection::WorkflowUnknown { name: name.clone() })
}

fn expected(state: &State, name: &WorkflowName, expect: Expect) -> Result<(), Rejection> {
    let version = state.workflows.get(name).map(|workflow| workflow.version);
    if holds(expect, version) {
        return Ok(());
    }
    Err(Rejection::WorkflowConflict { name: name.clone(), version: version.unwrap_or(0) })
}
