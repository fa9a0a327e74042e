//! Decisions about components: registration, sessions, draining and removal.

use alloc::{boxed::Box, format, vec, vec::Vec};
use core::time::Duration;

use crate::{
    AttemptEvent, OpenSession, Task, Workspace,
    command::{rejection::Rejection, request::RegisterComponent},
    decide::{Decided, absence, assign, caller, claim, health, task},
    event::Event,
    model::{
        access::USER_LABEL,
        component::{Component, DISK_LABEL, HeldAttempt, Session, SessionEnd},
        ids::{ComponentId, NodeId, SessionId},
        job::UNFIT_LABEL,
    },
    rules::RuleChange,
    state::State,
};

pub(super) fn register(state: &State, info: &RegisterComponent) -> Decided {
    caller::check_owner(state, &info.id, info.labels.get(USER_LABEL))?;
    let info = &*claim::registration(state, info)?;
    let knows_jobs = state.has(RuleChange::WorkersFinishJobs);
    let slots = if knows_jobs && info.labels.contains_key(UNFIT_LABEL) { 0 } else { info.slots };
    let same = |known: &Component| {
        known.name == info.name
            && known.kind == info.kind
            && known.version == info.version
            && known.capabilities == info.capabilities
            && known.labels == info.labels
            && known.slots == slots
            && known.ttl == info.ttl
    };
    if state.components.get(&info.id).is_some_and(same) {
        return Ok(Vec::new());
    }
    let moved = state
        .components
        .get(&info.id)
        .filter(|known| known.labels.get(DISK_LABEL) != info.labels.get(DISK_LABEL));
    let mut events = moved.map_or_else(Vec::new, |known| absence::before_replacement(state, known, &[]));
    events.push(Event::ComponentRegistered(Box::new(RegisterComponent { slots, ..info.clone() })));
    Ok(events)
}

fn known<'a>(state: &'a State, id: &ComponentId) -> Result<&'a Component, Rejection> {
    state.components.get(id).ok_or_else(|| Rejection::ComponentUnknown { component: id.clone() })
}

pub(super) fn connect(
    state: &State,
    id: &ComponentId,
    session: SessionId,
    node: NodeId,
    held: &[HeldAttempt],
) -> Decided {
    let (component, held) = (id.clone(), held.to_vec());
    open_session(state, &OpenSession { component, session, node, held, process: None, resumes: None })
}

pub(super) fn open_session(state: &State, open: &OpenSession) -> Decided {
    let (id, component) = (&open.component, known(state, &open.component)?);
    if component.live_session().is_some_and(|live| live.id == open.session) {
        return Ok(Vec::new());
    }
    claim::check_session(component, open)?;
    let latest = component.latest_session();
    let is_same_process = (open.process.is_some() && open.process == component.process)
        || (open.resumes.is_some() && open.resumes == latest);
    let (mut events, mut held) = (Vec::new(), open.held.clone());
    // The process would name an attempt that it had received. The node sends the others again, with the same tokens.
    let is_own = |task: &Task| {
        task.former_process()
            .map_or(is_same_process, |former| former.name.is_some() && former.name == open.process)
    };
    for missed in state.attempts_on(id).filter(|task| is_own(task) && !task.is_among(&open.held)) {
        events
            .push(AttemptEvent::Resent { task: missed.id, deadline: assign::deadline(state, missed) }.into());
        held.extend(missed.held_attempt());
    }
    if !component.labels.contains_key(DISK_LABEL) {
        events.extend(absence::before_replacement(state, component, &held));
    }
    let is_back =
        is_same_process || latest == Some(open.session) || (open.process.is_none() && !held.is_empty());
    if state.has(RuleChange::AbsentWorkersAreAwaited)
        && !is_back
        && (component.draining || open.process != component.process)
    {
        events.push(
            AttemptEvent::ProcessStarted { component: id.clone(), process: open.process.clone() }.into(),
        );
    }
    let session =
        Session { id: open.session, node: open.node, connected_at: state.meta.now, lost_until: None };
    events.push(Event::ComponentConnected { component: id.clone(), session, held });
    Ok(events)
}

pub(super) fn reconnect(
    state: &State,
    id: &ComponentId,
    session: SessionId,
    node: NodeId,
    held: &[HeldAttempt],
) -> Decided {
    let component = known(state, id)?;
    if component.session.as_ref().is_some_and(|current| current.id != session) {
        return Ok(Vec::new());
    }
    let mut events = connect(state, id, session, node, held)?;
    if component.draining && component.session.is_none() && !state.has(RuleChange::AbsentWorkersAreAwaited) {
        // The session was wrongly considered lost, and the same process is still connected. A new connection
        // normally ends the draining, so mark the component as draining again.
        events.push(Event::ComponentDraining(id.clone(), component.drain_until));
    }
    Ok(events)
}

pub(super) fn end_session(
    state: &State,
    id: &ComponentId,
    session: SessionId,
    end: SessionEnd,
) -> Vec<Event> {
    let Some(component) = state.components.get(id) else { return Vec::new() };
    let Some(current) = component.session.as_ref().filter(|current| current.id == session) else {
        return Vec::new();
    };
    match end {
        SessionEnd::Lost if current.lost_until.is_some() => Vec::new(),
        SessionEnd::Lost => vec![lost(state, component, current)],
        SessionEnd::Closed => vec![
            Event::SessionEnded { component: id.clone(), session, end, until: None },
            Event::ComponentDisconnected(id.clone()),
        ],
    }
}

pub(super) fn end_node_sessions(state: &State, node: NodeId, except: &[SessionId]) -> Vec<Event> {
    let sessions =
        state.components.iter().filter_map(|(_, component)| Some((component, component.live_session()?)));
    let gone = sessions.filter(|(_, session)| session.node == node && !except.contains(&session.id));
    gone.map(|(component, session)| lost(state, component, session)).collect()
}

pub(super) fn renew_grace(state: &State) -> Vec<Event> {
    let renewed = state.components.iter().filter_map(|(_, component)| {
        let session = component.session.as_ref().filter(|session| session.lost_until.is_some())?;
        Some(lost(state, component, session))
    });
    let stopping = state.components.iter().flat_map(|(id, _)| task::renew_grace(state, id));
    let until = state.meta.now + state.config().disconnect_grace;
    let is_pressing =
        state.has(RuleChange::OutagesExpireNothing) && state.next_due().is_some_and(|at| at < until);
    renewed.chain(stopping).chain(is_pressing.then(|| AttemptEvent::LimitsRenewed { until }.into())).collect()
}

/// Closes all sessions immediately, including lost sessions that are still in their grace period.
pub(super) fn end_all_sessions(state: &State) -> Vec<Event> {
    let sessions =
        state.components.iter().filter_map(|(_, component)| Some((component, component.session.as_ref()?)));
    let ended = sessions.flat_map(|(component, session)| {
        let (component, session) = (component.id.clone(), session.id);
        [
            Event::SessionEnded {
                component: component.clone(),
                session,
                end: SessionEnd::Closed,
                until: None,
            },
            Event::ComponentDisconnected(component),
        ]
    });
    absence::lose_absent(state).into_iter().chain(ended).collect()
}

fn lost(state: &State, component: &Component, session: &Session) -> Event {
    Event::SessionEnded {
        component: component.id.clone(),
        session: session.id,
        end: SessionEnd::Lost,
        until: Some(state.meta.now + state.config().disconnect_grace),
    }
}

pub(super) fn drain(state: &State, id: &ComponentId, within: Option<Duration>) -> Decided {
    let component = known(state, id)?;
    let until = within.map(|within| state.meta.now + within);
    if component.draining && (until.is_none() || component.drain_until == until) {
        return Ok(Vec::new());
    }
    Ok(vec![Event::ComponentDraining(id.clone(), until)])
}

/// Handles an expired deadline of a component.
pub(super) fn due(state: &State, id: &ComponentId) -> Vec<Event> {
    let component = state.components.get(id).expect("a component in the index exists");
    if component.drain_until.is_some_and(|until| until <= state.meta.now) {
        let attempts = task::drain_timed_out(state, id);
        return [vec![Event::DrainTimedOut(id.clone())], attempts].concat();
    }
    if component.forgotten_at().is_some_and(|at| at <= state.meta.now) {
        // Only a person may release absent attempts by removing their worker.
        let until = state.meta.now + Workspace::absence_max(state.config());
        return vec![match state.indexes.absent_on.contains_key(id) {
            true => AttemptEvent::WorkerAwaited { component: id.clone(), until }.into(),
            false => Event::ComponentDeregistered(id.clone()),
        }];
    }
    let absent = absence::after_grace(state, component);
    [absent, vec![Event::ComponentDisconnected(id.clone())], health::component_not_reconnected(state, id)]
        .concat()
}

/// A removal declares that the component's attempts have ended. The script of a connected worker would go on beside the
/// cleanup of its run, and beside the next holder of its group.
pub(super) fn deregister(state: &State, id: &ComponentId) -> Decided {
    let is_connected = known(state, id)?.live_session().is_some();
    if is_connected
        && state.has(RuleChange::AbsentWorkersAreAwaited)
        && let Some(task) =
            state.own_attempts(id).find(|task| task.absence.is_none() && state.is_exclusive(task))
        && let Some((run, _)) = task.id.step()
    {
        return Err(Rejection::Invalid(format!(
            "{id} is connected, and executes a step with effects of {run}: let it finish with `orc component drain \
             {id}`, or stop it with `orc runs cancel {run}`"
        )));
    }
    Ok(vec![Event::ComponentDeregistered(id.clone())])
}
