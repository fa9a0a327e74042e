//! Reads of pools and their claims.

use alloc::collections::BTreeSet;

use crate::{
    BlockIx, Claim, ClaimReport, ClaimState, Component, ComponentId, Share, State, StepIx, Task, Workspace,
};

impl State {
    /// The components that are the claims of a pool.
    pub fn claims_of(&self, pool: &ComponentId) -> impl Iterator<Item = (&Component, &Claim)> + use<'_> {
        self.claims_among(self.indexes.scheduler.claims.of_pool.get(pool).into_iter().flatten())
    }

    pub(crate) fn unused_claims(&self) -> impl Iterator<Item = (&Component, &Claim)> {
        self.claims_among(self.indexes.scheduler.claims.unused.iter())
    }

    fn claims_among<'a>(
        &'a self,
        ids: impl Iterator<Item = &'a ComponentId>,
    ) -> impl Iterator<Item = (&'a Component, &'a Claim)> {
        ids.filter_map(|id| self.components.get(id))
            .filter_map(|worker| Some((worker, worker.claim.as_deref()?)))
    }

    pub(crate) fn unused_claim_count(&self, share: &Share) -> u64 {
        self.indexes.scheduler.claims.unused_by_share.get(share).map_or(0, |ids| ids.len() as u64)
    }

    /// The tasks that wait for the worker of a claim.
    pub fn claimed_tasks<'a>(&'a self, worker: &'a Component) -> impl Iterator<Item = &'a Task> {
        let tasks = worker.claim.iter().flat_map(|claim| &claim.tasks).filter_map(|id| self.tasks.get(id));
        tasks.filter(|task| task.claim.as_ref() == Some(&worker.id))
    }

    /// The places of the steps that share the task's workspace, its own included.
    pub fn steps_of_job(&self, task: &Task) -> BTreeSet<(BlockIx, StepIx)> {
        let run = task.id.step().and_then(|(run, _)| self.runs.get(&run));
        let definition = run.and_then(|run| self.definitions.get(&run.definition));
        let Some((definition, workspace)) = definition.zip(self.workspace_of(task)) else {
            return BTreeSet::new();
        };
        let confined = run.and_then(|run| run.origin.git.as_ref()).map(|_| task);
        let steps = crate::evolve::steps_in(self, definition, workspace, confined);
        let steps = BTreeSet::from_iter(steps.into_iter().map(core::ptr::from_ref));
        let blocks = (0..).zip([&definition.steps].into_iter().chain(&definition.blocks));
        let all =
            blocks.flat_map(|(block, steps)| (0..).zip(steps).map(move |(place, step)| (block, place, step)));
        all.filter(|(.., step)| steps.contains(&core::ptr::from_ref(*step)))
            .map(|(block, place, _)| (block, place))
            .collect()
    }

    /// The workspace on the disk of a claim, unless its run has ended.
    pub(crate) fn open_workspace_on(&self, worker: &Component) -> Option<&Workspace> {
        let row: &Workspace = self.workspaces.get(worker.claim.as_ref()?.workspace.as_ref()?)?;
        (row.worker.as_ref() == Some(&worker.id) && row.expires_at.is_none()).then_some(row)
    }

    /// Whether all tasks of an unused claim have ended, for example after a cancel.
    pub fn is_claim_needless(&self, worker: &Component) -> bool {
        worker.claim.as_ref().is_some_and(|claim| claim.is_unused())
            && self.claimed_tasks(worker).next().is_none()
    }

    /// Whether the report would change the state. An equal one only renews a claim that is about to expire.
    pub fn is_claim_report_due(&self, worker: &Component, report: &ClaimReport) -> bool {
        let renewal = worker.idle_since.map(|since| since + Workspace::absence_max(self.config()) / 3);
        let is_new = worker.claim.as_ref().is_some_and(|claim| claim.report.as_ref() != Some(report));
        match report.state {
            ClaimState::Live => is_new || renewal.is_some_and(|at| at <= self.meta.now),
            _ => worker.live_session().is_none() && (is_new || self.ends_claim(worker, report)),
        }
    }

    pub(crate) fn ends_claim(&self, worker: &Component, report: &ClaimReport) -> bool {
        match report.state {
            ClaimState::Live => false,
            ClaimState::Ended | ClaimState::Refused => true,
            ClaimState::Vanished => !self.attempts_on(&worker.id).any(|task| self.is_exclusive(task)),
        }
    }
}
