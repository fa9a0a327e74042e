//! Schedules. An occurrence (`instant` in the code) is a time that matches the cron expression. The state
//! machine has no calendar, so the leader computes the next occurrence and records it with a command.

use alloc::{boxed::Box, vec::Vec};
use core::time::Duration;
use serde::{Deserialize, Serialize};

use crate::{
    decide::deterministic_random,
    model::{
        ids::{DefinitionId, Json, Labels, RunId, Text, Timestamp},
        names::{ScheduleId, WorkflowName},
        run::Group,
    },
    stored::layout,
};

/// The settings of a schedule.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct ScheduleSpec {
    pub id: ScheduleId,
    /// The schedule always runs the latest version of this workflow.
    pub workflow: WorkflowName,
    /// True if the schedule is defined in the workflow file and can only be changed there.
    pub of_file: bool,
    /// Five fields: minute, hour, day of month, month, day of week.
    pub cron: Text,
    /// The time zone of the cron expression, such as `Europe/Berlin`.
    pub timezone: Text,
    pub overlap: Overlap,
    /// How late an occurrence may be and still start a run.
    pub catch_up: Duration,
    /// The maximum pseudo-random delay of a run. A given occurrence always gets the same delay.
    pub jitter: Duration,
    /// A JSON object with the inputs for each run, exactly as the user supplied them.
    pub given: Json,
    /// The user's inputs with the workflow's defaults filled in.
    pub inputs: Json,
    /// The concurrency group that the workflow defines for the schedule's runs.
    pub group: Option<Group>,
}

impl ScheduleSpec {
    /// Maximum number of schedules in a cluster.
    pub const COUNT_MAX: u32 = 10_000;
    /// Lower bound of `catch_up`.
    pub const CATCH_UP_MIN: Duration = Duration::from_secs(10);

    /// Whether both schedules have the same occurrences.
    pub fn has_instants_of(&self, other: &ScheduleSpec) -> bool {
        self.cron == other.cron && self.timezone == other.timezone
    }

    /// Returns the start time of an occurrence, including its jitter. Every node computes the same time.
    pub fn fires_at(&self, instant: Timestamp) -> Timestamp {
        let millis = u64::try_from(self.jitter.as_millis()).unwrap_or(u64::MAX);
        let late = deterministic_random(seed(&self.id, instant), 0) % millis.saturating_add(1);
        instant + Duration::from_millis(late)
    }

    /// Whether it is too late to start the run of an occurrence.
    pub fn is_missed(&self, instant: Timestamp, now: Timestamp) -> bool {
        self.fires_at(instant) + self.catch_up < now
    }
}

/// Hash of a schedule's id and an occurrence (FNV-1a).
pub(crate) fn seed(id: &ScheduleId, instant: Timestamp) -> u128 {
    let bytes = id.as_str().bytes().chain(instant.0.to_be_bytes());
    bytes.fold(0x6c62_272e_07bb_0142_62b8_2175_6295_c58d, |hash, byte| {
        (hash ^ u128::from(byte)).wrapping_mul(0x0000_0000_0100_0000_0000_0000_0000_013b)
    })
}

/// The policy for an occurrence that is due while an earlier run of the schedule is still live.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Serialize, Deserialize)]
pub enum Overlap {
    /// The occurrence is skipped.
    Skip,
    /// The new run starts after the earlier runs have ended.
    Queue,
    /// The new run starts immediately.
    Allow,
    /// The earlier runs are cancelled, and the new run replaces them.
    CancelRunning,
}

impl Overlap {
    /// Every policy with the name that users see.
    pub const ALL: [(Overlap, &'static str); 4] = [
        (Overlap::Skip, "skip"),
        (Overlap::Queue, "queue"),
        (Overlap::Allow, "allow"),
        (Overlap::CancelRunning, "cancelRunning"),
    ];

    /// The name that users see.
    pub fn name(self) -> &'static str {
        Self::ALL[self as usize].1
    }
}

#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Schedule {
    pub spec: ScheduleSpec,
    pub paused: bool,
    /// Increases with every change of the schedule, including a pause.
    pub version: u64,
    pub created_at: Timestamp,
    /// All occurrences up to this time have been handled.
    pub after: Timestamp,
    /// The next occurrence, or `None` until the leader has computed it.
    pub next: Option<Timestamp>,
    /// The schedule's runs that have not ended.
    pub running: Vec<RunId>,
    /// The queued occurrences, oldest first. They are waiting for the schedule's live runs to end.
    pub waiting: Vec<Timestamp>,
    /// The most recently started run.
    pub last: Option<Started>,
    /// The number of runs that the schedule has started.
    pub started: u64,
    /// The number of skipped occurrences. This excludes the occurrences counted in `missed`.
    pub skipped: u64,
    /// The number of occurrences that were too late to start a run.
    pub missed: u64,
    /// The titles for the runs of the next occurrence and of the queued ones.
    pub titles: Vec<(Timestamp, Text)>,
    /// The other computed labels of these runs.
    pub labels: Vec<(Timestamp, Labels)>,
    /// A lost cluster may have started the occurrences that were due before this time. A restore does not know the
    /// time, so it sets the maximum, and the first plan of the new cluster lowers it.
    pub lost_until: Timestamp,
}

layout! {
    Schedule;
    fixed: spec paused version created_at after next running waiting [last] started skipped missed;
    v3: titles;
    4 since V5: labels;
    5 since V6: lost_until;
}

/// The next occurrence of a schedule, together with the title of its run. The other fields are those of
/// [`Command::PlanSchedule`](crate::Command::PlanSchedule).
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct TitledPlan {
    pub schedule: ScheduleId,
    pub version: u64,
    pub after: Timestamp,
    pub instant: Timestamp,
    pub missed: Option<Missed>,
    /// The definition from which the title was computed.
    pub definition: DefinitionId,
    pub title: Text,
    /// The other computed labels of the run. If there are any, `title` may be empty.
    pub labels: Labels,
}

layout! {
    TitledPlan;
    fixed: schedule version after instant [missed] definition title;
    4 since V5: labels;
}

impl Schedule {
    /// Maximum number of waiting occurrences.
    pub const WAITING_MAX: usize = 100;

    /// Whether the leader must compute the next occurrence.
    pub fn awaits_plan(&self) -> bool {
        self.next.is_none() && !self.paused
    }

    /// When the next occurrence is due.
    pub fn due_at(&self) -> Option<Timestamp> {
        self.next.filter(|_| !self.paused).map(|instant| self.spec.fires_at(instant))
    }

    pub(crate) fn may_repeat(&self, instant: Timestamp) -> bool {
        self.spec.fires_at(instant) < self.lost_until
    }

    /// Whether a waiting occurrence can start its run now.
    pub fn is_ready(&self) -> bool {
        self.running.is_empty() && !self.waiting.is_empty()
    }
}

/// A run that a schedule started.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct Started {
    pub run: RunId,
    pub instant: Timestamp,
    pub at: Timestamp,
}

/// Occurrences that are too late to start a run.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct Missed {
    pub count: u64,
    pub last: Timestamp,
}

/// The reason for handling an occurrence now.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Serialize, Deserialize)]
pub enum DueReason {
    /// The scheduled time has come.
    Due,
    /// The occurrence was queued behind a run that has now ended.
    Waited,
    /// A user triggered the schedule.
    Manual,
}

/// Why an occurrence was skipped.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Serialize, Deserialize)]
pub enum SkipCause {
    /// An earlier run of the schedule is live.
    Overlap,
    /// The occurrence was overdue by more than the schedule's `catch_up` period.
    Late,
    WorkflowPaused,
    /// Too many occurrences are already queued.
    QueueFull,
    /// The cluster has reached its limit of live runs.
    RunLimit,
    /// The concurrency group is full and rejects new runs.
    GroupBusy,
    /// The occurrence precedes a restore, and its work must not be done twice.
    Restored,
}

impl SkipCause {
    /// The name that users see.
    pub fn name(self) -> &'static str {
        match self {
            SkipCause::Overlap => "overlap",
            SkipCause::Late => "late",
            SkipCause::WorkflowPaused => "workflowPaused",
            SkipCause::QueueFull => "queueFull",
            SkipCause::RunLimit => "runLimit",
            SkipCause::GroupBusy => "groupBusy",
            SkipCause::Restored => "restored",
        }
    }
}

#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub enum ScheduleEvent {
    /// A schedule was created or changed.
    Set(Box<ScheduleSpec>),
    Deleted {
        schedule: ScheduleId,
    },
    /// A schedule was paused, and its queued occurrences were skipped.
    Paused {
        schedule: ScheduleId,
    },
    /// A schedule was resumed. It continues with its next future occurrence.
    Resumed {
        schedule: ScheduleId,
    },
    /// The leader computed the next occurrence.
    Planned {
        schedule: ScheduleId,
        instant: Timestamp,
        /// Earlier occurrences that are too late to start a run.
        missed: Option<Missed>,
    },
    /// A schedule started a run.
    Fired {
        schedule: ScheduleId,
        instant: Timestamp,
        turn: DueReason,
        run: RunId,
    },
    /// An occurrence was skipped.
    Skipped {
        schedule: ScheduleId,
        instant: Timestamp,
        turn: DueReason,
        cause: SkipCause,
    },
    /// An occurrence was queued to wait for the schedule's earlier runs to end.
    Queued {
        schedule: ScheduleId,
        instant: Timestamp,
    },
    /// The leader computed the title for the run of the next occurrence.
    Titled {
        schedule: ScheduleId,
        instant: Timestamp,
        title: Text,
    },
    /// The workflow or the inputs have changed, so the leader plans the next occurrence again.
    TitleOutdated {
        schedule: ScheduleId,
    },
    /// The leader computed labels for the run of the next occurrence.
    Labelled {
        schedule: ScheduleId,
        instant: Timestamp,
        labels: Labels,
    },
    /// The cluster was restored, so past occurrences may have run already.
    Restored {
        schedule: ScheduleId,
    },
}
