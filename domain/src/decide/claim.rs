//! Decisions about [claims](crate::Claim): their creation, their worker, and the reports of their pool.

use alloc::{borrow::Cow, collections::BTreeMap, format, string::String, vec, vec::Vec};
use core::time::Duration;

use super::{Decided, absence, task};
use crate::{
    ClaimEvent, ClaimId, ClaimReport, ClaimState, Component, ComponentId, Event, Failure, OpenSession,
    RegisterComponent, Rejection, RuleChange, State, StepOutcome, Task, USER_LABEL,
    model::{
        claim::{CLAIM_LABEL, POOL_LABEL},
        component::{DISK_LABEL, REPOSITORIES_LABEL, WORKFLOWS_LABEL},
        job::{EXIT_LABEL, ONE_JOB},
    },
};

/// The labels that limit a worker. A claim has those of its pool.
pub(crate) const INHERITED_LABELS: [&str; 3] = [USER_LABEL, WORKFLOWS_LABEL, REPOSITORIES_LABEL];
/// How many workers may end before they have begun a task. The pause before the next one grows by a second.
const FAILED_STARTS_MAX: u32 = 10;

/// The event that replaces the assignment of a task to `worker`, if the task has to wait for the worker of a claim.
pub(super) fn instead_of_assignment(state: &State, task: &Task, worker: &Component) -> Option<Event> {
    if task.claim.is_some() {
        return None;
    }
    let unbound = task.workspace().filter(|used| used.worker.is_none());
    let shared = unbound.and_then(|used| {
        state.unused_claims().find(|(_, claim)| claim.workspace.as_ref() == Some(&used.key))
    });
    if let Some((claim, _)) = shared {
        return Some(ClaimEvent::Joined { claim: claim.id.clone(), task: task.id }.into());
    }
    worker
        .is_pool
        .then(|| ClaimEvent::Created { id: new_id(state), pool: worker.id.clone(), task: task.id }.into())
}

fn new_id(state: &State) -> ClaimId {
    let mut ids = (state.meta.now.0.wrapping_mul(1_000) + state.meta.seq % 1_000..).map(ClaimId);
    ids.find(|id| !state.components.contains(&id.component())).expect("the components are finite")
}

/// Gives the worker of a claim the labels that keep it to its job and to the limits of its pool.
pub(super) fn registration<'a>(
    state: &State,
    info: &'a RegisterComponent,
) -> Result<Cow<'a, RegisterComponent>, Rejection> {
    let Some(known) = state.components.get(&info.id).filter(|known| known.claim.is_some()) else {
        return match info.labels.contains_key(CLAIM_LABEL) && state.has(RuleChange::PoolsClaimJobs) {
            true => Err(Rejection::ClaimClosed { component: info.id.clone() }),
            false => Ok(Cow::Borrowed(info)),
        };
    };
    let mut labels = info.labels.clone();
    labels.retain(|name, _| !INHERITED_LABELS.contains(&&**name) && &**name != POOL_LABEL);
    labels.extend(known.labels.clone().into_iter().filter(|(name, _)| INHERITED_LABELS.contains(&&**name)));
    let own = [(CLAIM_LABEL, info.id.as_str()), (DISK_LABEL, info.id.as_str()), (EXIT_LABEL, ONE_JOB)];
    labels.extend(own.map(|(name, value)| (name.into(), value.into())));
    Ok(Cow::Owned(RegisterComponent { labels, ttl: known.ttl, ..info.clone() }))
}

/// A claim admits one process.
pub(super) fn check_session(worker: &Component, open: &OpenSession) -> Result<(), Rejection> {
    let is_same = (open.process.is_some() && open.process == worker.process)
        || worker.latest_session() == Some(open.session);
    match worker.claim.as_ref().is_some_and(|claim| claim.has_worker) && !is_same {
        true => Err(Rejection::ClaimClosed { component: worker.id.clone() }),
        false => Ok(()),
    }
}

/// Ignores the reports about claims that have ended or belong to another pool. Ends the needless claims.
pub(super) fn report(
    state: &State,
    pool: &ComponentId,
    reports: &BTreeMap<ComponentId, ClaimReport>,
) -> Decided {
    let mut events = Vec::new();
    for (worker, _) in state.claims_of(pool) {
        let claim = worker.id.clone();
        match reports.get(&claim).filter(|report| state.is_claim_report_due(worker, report)) {
            _ if state.is_claim_needless(worker) => events.push(Event::ComponentDeregistered(claim)),
            Some(report) if !state.ends_claim(worker, report) => {
                events.push(ClaimEvent::Reported { claim, report: report.clone() }.into());
            }
            Some(report) => {
                if state.open_workspace_on(worker).is_some() {
                    events.push(ClaimEvent::Reported { claim: claim.clone(), report: report.clone() }.into());
                }
                events.extend(
                    state.claimed_tasks(worker).flat_map(|task| not_begun(state, worker, task, report)),
                );
                events.extend(absence::lose_with_reason(state, &claim, &report.message));
                events.push(Event::ComponentDeregistered(claim));
            }
            None => {}
        }
    }
    Ok(events)
}

/// Follows the words that the task's worker went away. It is empty unless a pool has reported something.
pub(super) fn aside(state: &State, task: &Task) -> String {
    let row = state.workspace_of(task);
    let worker = task.assignment.as_ref().map(|own| &own.component).or_else(|| row?.worker.as_ref());
    let report = match worker.and_then(|id| state.components.get(id)) {
        Some(worker) => worker.last_report(),
        None => row.and_then(|row| row.last_report.as_ref()),
    };
    report.map(|report| format!(" (the pool's last report: {report})")).unwrap_or_default()
}

/// Handles a task whose worker has ended before it began that task.
fn not_begun(state: &State, worker: &Component, task: &Task, report: &ClaimReport) -> Vec<Event> {
    let fail = |code, message: Cow<'_, str>| {
        task::gave_up(state, task, StepOutcome::Failed(Failure::new(code, &*message)))
    };
    if report.state == ClaimState::Refused {
        return fail("POOL_REFUSED", Cow::Borrowed(&report.message));
    }
    let has_worker = worker.claim.as_ref().is_some_and(|claim| claim.has_worker);
    // A pause or a rate limit has held the task back, and its worker has left for lack of work.
    if has_worker && worker.capabilities.contains(&task.action) && worker.accepts(task) {
        return Vec::new();
    }
    let reason = if has_worker { "it lacked a label that its pool offers" } else { &report.message };
    if task.withdrawn_count + 1 >= FAILED_STARTS_MAX {
        let message = format!(
            "no verdict: {FAILED_STARTS_MAX} workers of the pool have ended before they began this step. The last \
             one: {reason}. Repair the pool, and use `orc runs retry`"
        );
        return fail("POOL_UNFIT", message.into());
    }
    let retry_at = state.meta.now + Duration::from_secs(task.withdrawn_count.into());
    let claim = worker.id.clone();
    vec![ClaimEvent::StartFailed { claim, task: task.id, reason: reason.into(), retry_at }.into()]
}
