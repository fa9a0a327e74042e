//! Holds a queued run while it waits for an approval, and releases it.

use alloc::sync::Arc;

use crate::{RuleChange, Run, RunId, RunStatus, State, StepIx, StepStatus, Text, decide::hold::DURATION_MAX};

/// Follows the request of any approval.
pub(super) fn requested(state: &mut State, id: RunId, place: StepIx) {
    let Some(run) = state.runs.get(&id).filter(|run| run.status == RunStatus::Queued) else { return };
    let (top, now) = (state.top_level(run), state.meta.now);
    // The next commit's run must get past this one, or it could never replace the request.
    if top.id != id && state.holds_default_queue(top) {
        state.change_run(top.id, Run::leave_group);
    }
    state.change_run(id, |run| run.awaits_lineage = false);
    state.change_step(id, place, |step| {
        (step.status, step.started_at, step.wakes_at) =
            (StepStatus::Waiting, Some(now), Some(now + DURATION_MAX));
    });
}

/// Follows the answer to any approval. After a rejection, the next event ends the run.
pub(super) fn decided(state: &mut State, id: RunId, approved: bool, by: &Text) {
    let Some(place) = state.runs.get(&id).and_then(Run::held_step) else { return };
    let approver = (approved && state.has(RuleChange::DeploymentsKeepApprover)).then(|| by.clone());
    state.change_run(id, |run| {
        run.approved_by = approver.filter(|_| run.wanted_environment().is_some());
        run.lost_work.take_if(|_| approved);
        let step = &mut run.steps[usize::from(place)];
        (step.status, step.started_at, step.wakes_at, step.work) = (StepStatus::Pending, None, None, None);
        // A retry copies the origin, and so needs no second approval of the commit.
        if let Some(git) = run.origin.git.as_mut().filter(|git| approved && git.needs_approval) {
            Arc::make_mut(git).needs_approval = false;
        }
    });
}
