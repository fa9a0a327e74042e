//! Applies events to [claims](crate::Claim), and takes their tasks out of the queues and back.

use alloc::{boxed::Box, format, vec, vec::Vec};

use super::{
    reservation,
    scheduling::{refuse, take_turn},
    share,
};
use crate::{
    Claim, ClaimEvent, ClaimId, Component, ComponentId, Failure, Labels, RuleChange, State, TaskId,
    TaskStatus, Workspace, decide::claim::INHERITED_LABELS, model::claim::POOL_LABEL,
};

pub(super) fn is_pool(state: &State, labels: &Labels) -> bool {
    labels.get(POOL_LABEL).is_some_and(|value| &**value == "true") && state.has(RuleChange::PoolsClaimJobs)
}

pub(super) fn changed(state: &mut State, event: &ClaimEvent) {
    let now = state.meta.now;
    match event {
        ClaimEvent::Created { id, pool, task } => created(state, *id, pool, *task),
        ClaimEvent::Joined { claim, task } => {
            // A step that starts again has the id of its earlier task.
            change(state, claim, |claim| claim.tasks.extend((!claim.tasks.contains(task)).then_some(*task)));
            leave_queue(state, *task, claim);
        }
        ClaimEvent::Reported { claim, report } => state.change_component(claim, |worker| {
            worker.idle_since = worker.idle_since.map(|_| now);
            worker.claim.iter_mut().for_each(|claim| claim.report = Some(report.clone()));
        }),
        ClaimEvent::StartFailed { task, retry_at, .. } => state.change_task(task, |task| {
            (task.claim, task.withdrawn_count) = (None, task.withdrawn_count + 1);
            if *retry_at > now {
                (task.status, task.retry_at) = (TaskStatus::Retrying, Some(*retry_at));
            }
        }),
    }
}

fn created(state: &mut State, id: ClaimId, pool: &ComponentId, task: TaskId) {
    let (Some(first), Some(of_pool), now) =
        (state.tasks.get(&task), state.components.get(pool), state.meta.now)
    else {
        return;
    };
    let (component, mut labels) = (id.component(), of_pool.labels.clone());
    labels.retain(|name, _| INHERITED_LABELS.contains(&&**name));
    let claim = Claim {
        id,
        holder: format!("claim:{component}").into(),
        pool: pool.clone(),
        share: first.share.clone(),
        workspace: first.workspace().map(|used| used.key.clone()),
        tasks: vec![task],
        has_worker: false,
        report: None,
    };
    state.put_component(Component {
        id: component.clone(),
        name: component.as_str().into(),
        kind: "claim".into(),
        version: "".into(),
        capabilities: Vec::new(),
        slots: 0,
        registered_at: now,
        draining: false,
        drain_until: None,
        session: None,
        ttl: Some(Workspace::absence_max(state.config())),
        idle_since: Some(now),
        rounds: 0,
        has_drain_expired: false,
        repository_limit: reservation::repository_limit(state, &labels),
        is_reserved: reservation::is_reserved(state, &labels),
        labels,
        process: None,
        last_session: None,
        is_pool: false,
        claim: Some(Box::new(claim)),
    });
    leave_queue(state, task, &component);
}

fn leave_queue(state: &mut State, id: TaskId, claim: &ComponentId) {
    let Some(task) = state.tasks.share(&id) else { return };
    take_turn(state, &task);
    share::task_assigned(state, &task);
    state.change_task(&id, |task| task.claim = Some(claim.clone()));
}

/// Frees the tasks of a claim that is used or ends. The workspace then keeps a job on its worker.
pub(super) fn release_tasks(state: &mut State, id: &ComponentId) {
    let Some(worker) = state.components.get(id).filter(|worker| worker.claim.is_some()) else { return };
    for task in Vec::from_iter(state.claimed_tasks(worker).map(|task| task.id)) {
        state.change_task(&task, |task| task.claim = None);
    }
    change(state, id, |claim| claim.tasks.clear());
}

/// The workspace of a claim that ends keeps the reason for its later steps.
pub(super) fn keep_last_report(state: &mut State, id: &ComponentId) {
    let Some(worker) = state.components.get(id) else { return };
    let Some((row, report)) = state.open_workspace_on(worker).zip(worker.last_report()) else { return };
    let (key, report) = (row.key.clone(), report.clone());
    state.change_workspace(&key, |row| row.last_report = Some(report));
}

/// Fails a task that the claim of its job can never take, for example because an expression gave it a label.
pub(super) fn refuse_if_unfit(state: &mut State, id: &TaskId) {
    let Some(task) = state.tasks.get(id) else { return };
    let worker = task.workspace().and_then(|used| state.components.get(used.worker.as_ref()?));
    let Some(worker) = worker.filter(|worker| worker.claim.is_some()) else { return };
    let mut labels = task.labels.clone().into_iter();
    let lack = match labels.find(|label| !worker.satisfies(&[label.clone()].into())) {
        _ if !worker.capabilities.contains(&task.action) => format!("the action `{}`", task.action),
        Some((name, value)) => format!("the label {name}={value}"),
        None => return,
    };
    let message = format!(
        "a pool has started the worker of this job, which lacks {lack}. Give the job's first step the same \
         `labels`, or this step a `workspace` of its own"
    );
    refuse(state, id, Failure::new("NOT_IN_POD", message));
}

fn change(state: &mut State, id: &ComponentId, change: impl FnOnce(&mut Claim)) {
    state.change_component(id, |worker| _ = worker.claim.as_deref_mut().map(change));
}
