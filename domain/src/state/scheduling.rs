//! Reads of the scheduling state: workspaces, action limits, and the reasons why queued tasks wait.

use alloc::{collections::BTreeMap, vec::Vec};
use core::{fmt, ops::Bound, time::Duration};

use crate::{
    model::{
        ids::{ActionName, ComponentId, RunId, Text, Timestamp},
        run::Run,
        scheduling::{RateLimit, RateWindow, SchedulerRow},
        share::{Resource, Share},
        task::{Task, WakeUp},
        workspace::{Workspace, WorkspaceKey, WorkspaceStatus},
    },
    state::State,
};

impl State {
    /// The workspaces that the run of a workflow, a `foreach` item or a call holds.
    pub fn workspaces_of(&self, run: RunId) -> Vec<(Workspace, WorkspaceStatus)> {
        self.workspace_rows(run).map(|workspace| self.with_status(workspace)).collect()
    }

    pub(crate) fn workspace_rows(&self, run: RunId) -> impl Iterator<Item = &Workspace> {
        let from = self.workspaces.range(WorkspaceKey { run, owner: 0, name: Text::default() }..);
        from.take_while(move |(key, _)| key.run == run).map(|(_, workspace)| -> &Workspace { workspace })
    }

    /// Lists the workspaces whose folders are still needed, sorted by disk and id. `after` is a disk and an id.
    pub fn workspace_folders(
        &self,
        disk: Option<&str>,
        after: Option<(Text, Text)>,
        count: usize,
    ) -> Vec<(Workspace, WorkspaceStatus)> {
        let after = after.unwrap_or_else(|| (disk.unwrap_or_default().into(), Text::default()));
        let folders = self.indexes.scheduler.folders.range((Bound::Excluded(after), Bound::Unbounded));
        let wanted = folders.take_while(|((on, _), _)| disk.is_none_or(|disk| **on == *disk)).take(count);
        wanted.filter_map(|(_, key)| Some(self.with_status(self.workspaces.get(key)?))).collect()
    }

    fn with_status(&self, workspace: &Workspace) -> (Workspace, WorkspaceStatus) {
        let status = match &workspace.disk {
            _ if workspace.is_lost => WorkspaceStatus::Lost,
            None => WorkspaceStatus::Unbound,
            Some(disk) if self.indexes.scheduler.disks.workers.contains_key(disk) => WorkspaceStatus::Ready,
            Some(_) => WorkspaceStatus::Away,
        };
        (workspace.clone(), status)
    }

    /// The run and its ancestors, up to the run of its workflow.
    pub(crate) fn runs_within_workflow<'a>(&'a self, run: &'a Run) -> impl Iterator<Item = &'a Run> {
        core::iter::successors(Some(run), |run| {
            self.runs.get(&run.parent.as_ref().filter(|_| run.block != 0)?.run)
        })
    }

    /// The nearest run of a workflow or `foreach` item, beginning with `run` itself.
    pub(crate) fn workspace_holder<'a>(&'a self, run: &'a Run) -> &'a Run {
        let is_item = |run: &Run| run.parent.as_ref().is_some_and(|of| of.role.is_item_or_call());
        self.runs_within_workflow(run).find(|run| run.block == 0 || is_item(run)).unwrap_or(run)
    }

    pub(crate) fn version_gaps(&self) -> &[crate::VersionGap] {
        match self.scheduler.get(&SchedulerRow::VersionGaps(Vec::new()).key()) {
            Some(SchedulerRow::VersionGaps(gaps)) => gaps,
            _ => &[],
        }
    }

    /// The retries of a run that were created with [`checked_runs`](crate::CreateRun::checked_runs), oldest first.
    pub fn retries_of(&self, run: RunId) -> &[RunId] {
        match self.scheduler.get(&SchedulerRow::Retries(run, Vec::new()).key()) {
            Some(SchedulerRow::Retries(_, retries)) => retries,
            _ => &[],
        }
    }

    pub fn action_limits(&self) -> &BTreeMap<ActionName, RateLimit> {
        &self.indexes.scheduler.action_limits
    }

    pub(crate) fn rate_window(&self, key: &str, per: Duration) -> Option<&RateWindow> {
        let SchedulerRow::Window(window) = self.scheduler.get(&RateWindow::row_key(key, per))? else {
            return None;
        };
        Some(window)
    }

    /// Whether the limits need a new window although the number of windows is at its maximum.
    pub(crate) fn lacks_windows_for(&self, limits: &[RateLimit]) -> bool {
        self.indexes.scheduler.lanes.starts.len() >= RateWindow::COUNT_MAX as usize
            && limits.iter().any(|limit| self.rate_window(&limit.key, limit.per).is_none())
    }

    /// Copies the facts that explain why queued tasks do not start.
    pub fn obstacles(&self) -> Obstacles {
        let scheduler = &self.indexes.scheduler;
        let limits = scheduler.lanes.limits().chain(self.action_limits().values());
        let reached = limits.filter(|limit| scheduler.lanes.is_reached(limit)).filter_map(|limit| {
            Some((limit.clone(), self.rate_window(&limit.key, limit.per)?.opens_at(limit.limit)?))
        });
        let is_draining = |id| self.components.get(id).is_some_and(|component| component.draining);
        let draining = scheduler.disks.workers.iter().filter(|(_, workers)| workers.iter().all(is_draining));
        let draining = draining.filter_map(|(disk, workers)| Some((disk.clone(), workers.first()?.clone())));
        Obstacles {
            reached: reached.collect(),
            action_limits: self.action_limits().clone(),
            absences: scheduler.disks.absences.clone(),
            draining: draining.collect(),
            shortages: self.shortages(),
            claims: self
                .unused_claims()
                .map(|(worker, claim)| (worker.id.clone(), Obstacle::of_claim(worker, claim)))
                .collect(),
        }
    }
}

/// The limits and disks that hold work back at one moment.
#[derive(Debug, Clone, Default)]
pub struct Obstacles {
    reached: BTreeMap<RateLimit, Timestamp>,
    action_limits: BTreeMap<ActionName, RateLimit>,
    absences: BTreeMap<Text, Timestamp>,
    draining: BTreeMap<Text, ComponentId>,
    shortages: BTreeMap<(Share, Resource), u64>,
    claims: BTreeMap<ComponentId, Obstacle>,
}

/// Why a queued task does not start, even if workers have free slots.
#[derive(Debug, Clone, PartialEq, Eq)]
pub enum Obstacle {
    /// The limit allows the next start at `until`.
    RateLimit {
        limit: RateLimit,
        until: Timestamp,
    },
    ActionLimit {
        limit: RateLimit,
        until: Timestamp,
    },
    /// The workspace is lost unless its worker returns before `until`.
    WorkspaceAway {
        name: Text,
        worker: ComponentId,
        until: Timestamp,
    },
    WorkspaceDraining {
        name: Text,
        worker: ComponentId,
    },
    /// `report` says why the worker has not connected, if the pool knows.
    WorkerStarting {
        pool: ComponentId,
        worker: ComponentId,
        report: Text,
    },
}

impl Obstacles {
    pub fn of(&self, task: &Task) -> Option<Obstacle> {
        if task.wake_up() != Some(WakeUp::Queue) {
            return None;
        }
        let reached = |limit: &RateLimit| Some((*self.reached.get(limit)?, limit.clone()));
        let own = task.rate_limits().iter().filter_map(reached).max();
        let of_action = self.action_limits.get(&task.action).and_then(reached);
        self.of_workspace(task)
            .or(own.map(|(until, limit)| Obstacle::RateLimit { limit, until }))
            .or(of_action.map(|(until, limit)| Obstacle::ActionLimit { limit, until }))
            .or_else(|| self.claims.get(task.claim.as_ref()?).cloned())
    }

    /// The limit, if the share has reached it.
    pub fn reached_by(&self, share: &Share, resource: Resource) -> Option<u64> {
        self.shortages.get(&(share.clone(), resource)).copied()
    }

    fn of_workspace(&self, task: &Task) -> Option<Obstacle> {
        let (workspace, disk) = (task.workspace()?, task.disk()?);
        let name = workspace.key.name.clone();
        Some(match self.absences.get(disk) {
            Some(until) => Obstacle::WorkspaceAway { name, worker: workspace.worker.clone()?, until: *until },
            None => Obstacle::WorkspaceDraining { name, worker: self.draining.get(disk)?.clone() },
        })
    }
}

impl Obstacle {
    fn of_claim(worker: &crate::Component, claim: &crate::Claim) -> Obstacle {
        let report = claim.report.as_ref().map(|report| report.message.clone()).unwrap_or_default();
        Obstacle::WorkerStarting { pool: claim.pool.clone(), worker: worker.id.clone(), report }
    }

    pub fn until(&self) -> Option<Timestamp> {
        match self {
            Obstacle::RateLimit { until, .. }
            | Obstacle::ActionLimit { until, .. }
            | Obstacle::WorkspaceAway { until, .. } => Some(*until),
            Obstacle::WorkspaceDraining { .. } | Obstacle::WorkerStarting { .. } => None,
        }
    }
}

/// A phrase that follows "waiting for".
impl fmt::Display for Obstacle {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            Obstacle::RateLimit { limit: RateLimit { key, limit, per }, .. } => {
                write!(f, "the rate limit `{key}` ({limit} per {per:?})")
            }
            Obstacle::ActionLimit { limit: RateLimit { limit, per, .. }, .. } => {
                write!(f, "the rate limit of its action ({limit} per {per:?})")
            }
            Obstacle::WorkspaceAway { name, worker, .. } => {
                write!(f, "the worker {worker}, which has the workspace `{name}` and is not connected")
            }
            Obstacle::WorkspaceDraining { name, worker } => {
                write!(f, "the worker {worker}, which has the workspace `{name}` and is draining")
            }
            Obstacle::WorkerStarting { pool, worker, report } => {
                let colon = if report.is_empty() { "" } else { ": " };
                write!(f, "the worker {worker}, which the pool {pool} is starting{colon}{report}")
            }
        }
    }
}
