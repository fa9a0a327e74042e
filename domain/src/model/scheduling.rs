//! Settings that decide where and when a task runs: workspaces, rate limits and fairness.
//! The scheduler's rows and events are here too. See decision 028.

use alloc::{boxed::Box, format, vec::Vec};
use core::time::Duration;
use serde::{Deserialize, Serialize};

use crate::model::{
    component::{ANY_DISK, DISK_LABEL},
    group::NewestHolder,
    ids::{ActionName, BlockIx, ComponentId, Labels, Priority, RunId, TaskId, Text, Timestamp},
    run::Failure,
    share::{LastTurns, Share, rotation_name},
    task::Task,
    workspace::{TaskWorkspace, WorkspaceKey},
};

/// The scheduling settings of a task step. In a definition, label values and keys are templates (`${{ }}`).
#[derive(Debug, Clone, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct Scheduling {
    /// Labels that the worker must have, in addition to the step's fixed labels.
    pub labels: Labels,
    /// All of these limits apply.
    pub rate_limits: Vec<RateLimit>,
    pub fairness: Option<Fairness>,
}

/// At most `limit` attempts with this key start within any period of length `per`.
#[derive(Debug, Clone, PartialEq, Eq, PartialOrd, Ord, Serialize, Deserialize)]
pub struct RateLimit {
    /// Shared by all workflows and tasks of the cluster.
    pub key: Text,
    pub limit: u32,
    pub per: Duration,
}

/// The keys of an action's waiting tasks take turns, in proportion to their weights.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct Fairness {
    pub key: Text,
    /// 1 to 1,000.
    pub weight: u32,
}

/// The workspace that a step uses.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct WorkspaceUse {
    /// The workspace belongs to the nearest enclosing run of this block. 0 is the workflow.
    pub owner: BlockIx,
    /// Unique within the owner.
    pub name: Text,
    /// How long the folder remains after its owner has ended. `None` selects the default.
    pub keep: Option<Duration>,
}

impl WorkspaceUse {
    pub const KEEP_MAX: Duration = Duration::from_hours(30 * 24);
}

impl Fairness {
    pub const WEIGHT_MAX: u32 = 1_000;

    /// The distance between two turns of a key with this weight.
    pub(crate) fn stride(weight: u32) -> u64 {
        720_720 / u64::from(weight.clamp(1, Fairness::WEIGHT_MAX))
    }
}

impl RateLimit {
    pub const LIMIT_MAX: u32 = 1_000_000;
    pub const PER_MAX: Duration = Duration::from_hours(31 * 24);
    /// The keys of action limits begin with this text. Tasks cannot use such keys.
    const ACTION_PREFIX: &str = "orc.action:";

    /// The limit that an operator sets for all tasks of an action.
    pub(crate) fn of_action(action: &str, limit: u32, per: Duration) -> RateLimit {
        RateLimit { key: format!("{}{action}", RateLimit::ACTION_PREFIX).into(), limit, per }
    }

    /// Checks the numbers of a limit.
    pub fn check(limit: u32, per: Duration) -> Result<(), BadScheduling> {
        if !(1..=RateLimit::LIMIT_MAX).contains(&limit) {
            return Err(BadScheduling::Limit);
        }
        if !(Duration::from_millis(1)..=RateLimit::PER_MAX).contains(&per) {
            return Err(BadScheduling::Period);
        }
        Ok(())
    }
}

/// A scheduling setting is out of its range.
#[derive(Debug, Clone, Copy, PartialEq, Eq, thiserror::Error)]
pub enum BadScheduling {
    #[error("a task has at most {} rate limits", Scheduling::RATE_LIMITS_MAX)]
    TooManyLimits,
    #[error("the `limit` of a rate limit must be 1 to {}", RateLimit::LIMIT_MAX)]
    Limit,
    #[error("the `per` of a rate limit must be 1 millisecond to 31 days")]
    Period,
    #[error("the `key` of a rate limit must have 1 to 512 bytes, and must not begin with `orc.action:`")]
    RateKey,
    #[error("the `key` of `fairness` must have at most {} bytes", Scheduling::KEY_BYTES_MAX)]
    FairnessKey,
    #[error("the `weight` of `fairness` must be 1 to {}", Fairness::WEIGHT_MAX)]
    Weight,
    #[error("the name and the value of a label must have at most {} bytes", Scheduling::KEY_BYTES_MAX)]
    Label,
}

impl Scheduling {
    pub const RATE_LIMITS_MAX: usize = 8;
    pub const KEY_BYTES_MAX: usize = 512;

    /// Checks evaluated settings.
    pub fn check(&self) -> Result<(), BadScheduling> {
        let is_long = |text: &Text| text.len() > Scheduling::KEY_BYTES_MAX;
        if self.rate_limits.len() > Scheduling::RATE_LIMITS_MAX {
            return Err(BadScheduling::TooManyLimits);
        }
        for RateLimit { key, limit, per } in &self.rate_limits {
            RateLimit::check(*limit, *per)?;
            if key.is_empty() || is_long(key) || key.starts_with(RateLimit::ACTION_PREFIX) {
                return Err(BadScheduling::RateKey);
            }
        }
        if self.labels.iter().any(|(name, value)| is_long(name) || is_long(value)) {
            return Err(BadScheduling::Label);
        }
        match &self.fairness {
            Some(Fairness { key, .. }) if is_long(key) => Err(BadScheduling::FairnessKey),
            Some(Fairness { weight: 1..=Fairness::WEIGHT_MAX, .. }) | None => Ok(()),
            Some(_) => Err(BadScheduling::Weight),
        }
    }

    /// Whether the settings of a definition are valid as they stand, without an evaluation.
    pub(crate) fn is_fixed(&self) -> bool {
        let keys = self.rate_limits.iter().map(|limit| &limit.key);
        let mut texts = keys.chain(self.labels.values()).chain(self.fairness.iter().map(|fair| &fair.key));
        !texts.any(|text| text.contains("${{")) && self.check().is_ok()
    }
}

/// The scheduling data of one task.
#[derive(Debug, Clone, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct Placement {
    /// At most one limit for each key and period.
    pub rate_limits: Vec<RateLimit>,
    /// The key is never empty.
    pub fairness: Option<Fairness>,
    pub workspace: Option<TaskWorkspace>,
    pub has_setup: bool,
    /// Why the task cannot be placed. Its step fails within the log entry that started it.
    pub refusal: Option<Failure>,
}

impl Task {
    pub fn rate_limits(&self) -> &[RateLimit] {
        self.placement.as_ref().map_or(&[], |placement| &placement.rate_limits)
    }

    pub fn fairness(&self) -> Option<&Fairness> {
        self.placement.as_ref()?.fairness.as_ref()
    }

    pub fn workspace(&self) -> Option<&TaskWorkspace> {
        self.placement.as_ref()?.workspace.as_ref()
    }

    /// Whether the payload has an `orc.setup` field for the worker.
    pub fn has_setup(&self) -> bool {
        self.placement.as_ref().is_some_and(|placement| placement.has_setup)
    }

    /// Whether a rate limit or a fairness key decides when the task starts.
    pub fn is_paced(&self) -> bool {
        !self.rate_limits().is_empty() || self.fairness().is_some()
    }

    pub(crate) fn refusal(&self) -> Option<&Failure> {
        self.placement.as_ref()?.refusal.as_ref()
    }

    pub(crate) fn placement_mut(&mut self) -> &mut Placement {
        self.placement.get_or_insert_default()
    }

    /// Applies evaluated settings. They cannot move a task away from the disk of its workspace.
    pub(crate) fn schedule(&mut self, scheduling: &Scheduling) {
        let disk = self.disk().map(|disk| (Text::from(DISK_LABEL), disk.clone()));
        self.labels.extend(scheduling.labels.clone().into_iter().chain(disk));
        let mut limits = scheduling.rate_limits.clone();
        limits.sort_by_key(|limit| (limit.key.clone(), limit.per, limit.limit));
        limits.dedup_by_key(|limit| (limit.key.clone(), limit.per));
        let placement = self.placement_mut();
        placement.rate_limits = limits;
        placement.fairness = scheduling.fairness.clone().filter(|fairness| !fairness.key.is_empty());
    }

    /// The disk of the task's workspace, once the workspace is bound.
    pub(crate) fn disk(&self) -> Option<&Text> {
        self.workspace()?.worker.as_ref().and(self.labels.get(DISK_LABEL))
    }

    /// The labels that the task would demand after its workspace had left its disk.
    pub(crate) fn labels_elsewhere(&self) -> Labels {
        let mut labels = self.labels.clone();
        labels.extend(self.disk().map(|_| (DISK_LABEL.into(), ANY_DISK.into())));
        labels
    }

    pub(crate) fn turn_key(&self) -> Option<TurnKey> {
        self.fairness().map(|fairness| (self.rotation_name(), self.priority, fairness.key.clone()))
    }

    pub(crate) fn rotation_name(&self) -> Text {
        rotation_name(&self.action, self.share.as_deref())
    }
}

/// A fairness key among the tasks of one action, share and priority.
pub type TurnKey = (ActionName, Priority, Text);

/// One fact that the scheduler remembers between assignments. Add new variants only at the end.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub enum SchedulerRow {
    Window(RateWindow),
    ActionLimit(ActionName, RateLimit),
    /// The next turn of a key. The lowest turn goes first. The row exists while the key has queued tasks.
    Turn(TurnKey, u64),
    /// Exists while any key of this action and priority has a turn.
    Rotation(ActionName, Priority, Rotation),
    /// Tasks wait for this disk, and its worker is not connected. They fail at the given time.
    Absence(Text, Timestamp),
    Newest(NewestHolder),
    /// Exists until the repository is removed.
    LastTurns(Share, LastTurns),
    /// The workers of the tokens with this name take only deployments. The row outlasts its environment.
    ReservedToken(Text),
    /// One for each restore from a backup, in ascending order.
    VersionGaps(Vec<crate::VersionGap>),
    /// The retries of a run, oldest first. Exists until that run is deleted.
    Retries(RunId, Vec<RunId>),
}

impl SchedulerRow {
    /// The key of the row in its table.
    pub(crate) fn key(&self) -> Text {
        match self {
            SchedulerRow::Window(window) => RateWindow::row_key(&window.rate.key, window.rate.per),
            SchedulerRow::ActionLimit(action, _) => format!("a{action}").into(),
            SchedulerRow::Turn((action, priority, key), _) => {
                format!("t{}{}:{action}{key}", priority.level(), action.len()).into()
            }
            SchedulerRow::Rotation(action, priority, _) => format!("r{}{action}", priority.level()).into(),
            SchedulerRow::Absence(disk, _) => format!("d{disk}").into(),
            SchedulerRow::Newest(holder) => NewestHolder::row_key(&holder.workflow, &holder.group),
            SchedulerRow::ReservedToken(name) => format!("e{name}").into(),
            SchedulerRow::VersionGaps(_) => "v".into(),
            SchedulerRow::Retries(run, _) => format!("p{run}").into(),
            SchedulerRow::LastTurns(share, _) => {
                format!("s{}{}", u8::from(share.is_of_forks), share.repo).into()
            }
        }
    }

    pub(crate) fn due_at(&self) -> Option<Timestamp> {
        match self {
            SchedulerRow::Window(window) => window.due_at(),
            SchedulerRow::Absence(_, until) => Some(*until),
            SchedulerRow::ActionLimit(..)
            | SchedulerRow::Turn(..)
            | SchedulerRow::Rotation(..)
            | SchedulerRow::LastTurns(..)
            | SchedulerRow::ReservedToken(_)
            | SchedulerRow::VersionGaps(_)
            | SchedulerRow::Retries(..)
            | SchedulerRow::Newest(_) => None,
        }
    }
}

/// How far the keys of one action and priority have taken turns.
#[derive(Debug, Clone, Copy, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct Rotation {
    /// The highest turn that was served.
    pub served: u64,
    /// The next turn of the tasks without a key.
    pub unkeyed: u64,
}

/// The recent starts of one key and period.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct RateWindow {
    /// Its `limit` is the lowest limit of any task that has used this window.
    pub rate: RateLimit,
    /// For each slice of the period: when its last start leaves the window, and its number of starts.
    pub slices: Vec<(Timestamp, u32)>,
}

impl RateWindow {
    /// Beyond this number of windows, tasks with a new key are refused.
    pub(crate) const COUNT_MAX: u32 = 100_000;
    /// Slices bound the size of a window. A start counts for at most one slice too long.
    pub(crate) const SLICES: u128 = 64;

    pub(crate) fn row_key(key: &str, per: Duration) -> Text {
        format!("w{}:{key}", per.as_nanos()).into()
    }

    pub(crate) fn starts(&self) -> u32 {
        self.slices.iter().map(|(_, count)| count).sum()
    }

    pub(crate) fn expire(&mut self, now: Timestamp) {
        self.slices.retain(|(until, _)| *until > now);
    }

    pub(crate) fn record(&mut self, now: Timestamp) {
        self.expire(now);
        let length = self.rate.per.as_millis().div_ceil(RateWindow::SLICES).max(1);
        let slice = |time: Timestamp| u128::from(time.0) / length;
        let until = now + self.rate.per;
        match self.slices.last_mut() {
            Some(last) if slice(last.0) == slice(until) => *last = (until, last.1 + 1),
            Some(_) | None => self.slices.push((until, 1)),
        }
    }

    /// When the window has room for a task with this limit, or `None` if it has room now.
    pub(crate) fn opens_at(&self, limit: u32) -> Option<Timestamp> {
        let mut starts = 0;
        self.slices.iter().rev().find_map(|(until, count)| {
            starts += count;
            (starts >= limit).then_some(*until)
        })
    }

    /// A window with room holds no task back, so it needs only the timer that removes it.
    fn due_at(&self) -> Option<Timestamp> {
        let is_full = self.starts() >= self.rate.limit;
        let slice = if is_full { self.slices.first() } else { self.slices.last() };
        slice.map(|(until, _)| *until)
    }
}

/// Requires [`Rules::V3`](crate::Rules::V3). Add new variants only at the end.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub enum SchedulingEvent {
    /// The task of a step received its evaluated settings.
    TaskScheduled {
        task: TaskId,
        scheduling: Box<Scheduling>,
    },
    /// The limit of an action was set or removed.
    ActionLimited {
        action: ActionName,
        limit: Option<RateLimit>,
    },
    /// Earlier starts have left a window.
    WindowMoved {
        key: Text,
        per: Duration,
    },
    WorkspaceBound {
        workspace: Box<WorkspaceKey>,
        disk: Text,
        worker: ComponentId,
    },
    WorkspaceLost(WorkspaceKey),
    /// The workspace expired, or a block's retry replaces it after a loss.
    WorkspaceRemoved(WorkspaceKey),
    /// The workspace left a disk that is gone. The worker of its next task rebuilds it from its checkpoint.
    WorkspaceMoved(WorkspaceKey),
    Job(Box<crate::JobEvent>),
    Claim(Box<crate::ClaimEvent>),
}

impl SchedulingEvent {
    pub(crate) fn run(&self) -> Option<RunId> {
        match self {
            SchedulingEvent::TaskScheduled { task, .. } => task.step().map(|(run, _)| run),
            SchedulingEvent::Claim(event) => event.task()?.step().map(|(run, _)| run),
            SchedulingEvent::WorkspaceBound { workspace, .. } => Some(workspace.run),
            SchedulingEvent::WorkspaceLost(workspace) | SchedulingEvent::WorkspaceMoved(workspace) => {
                Some(workspace.run)
            }
            SchedulingEvent::Job(event) => event.run(),
            // A workspace usually expires after the last event of its run.
            SchedulingEvent::WorkspaceRemoved(_)
            | SchedulingEvent::ActionLimited { .. }
            | SchedulingEvent::WindowMoved { .. } => None,
        }
    }
}
