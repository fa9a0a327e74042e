//! The deliveries of hooks, and how far the leader has followed each repository. They require
//! [`Rules::V5`](crate::Rules::V5). See decision 069.

use alloc::{
    boxed::Box,
    collections::{BTreeMap, BTreeSet},
    format,
    vec::Vec,
};
use core::time::Duration;
use serde::{Deserialize, Serialize};

use crate::{
    Checks, Command, CreateRun, Failure, GitOrigin, Json, Lineage, Mark, Overlap, Repository,
    RepositoryRejection, RunId, RunNumbers, State, Text, Timestamp, WorkflowName, stored::layout,
};

#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub enum DeliverySource {
    Repository(Text),
    /// A workflow, and the id of its hook.
    Hook(WorkflowName, Text),
}

impl DeliverySource {
    /// The key of the source's [`DeliveryLog`].
    pub(crate) fn key(&self) -> Text {
        match self {
            DeliverySource::Repository(name) => format!("repo:{name}").into(),
            DeliverySource::Hook(workflow, hook) => format!("hook:{workflow}/{hook}").into(),
        }
    }
}

/// A delivery as users see it.
#[derive(Debug, Clone, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct Delivery {
    /// The sender's id, or a generated one.
    pub id: Text,
    /// Filled in by the rules.
    pub received_at: Timestamp,
    pub via: DeliveryVia,
    pub event: Option<Text>,
    /// A full name, such as `refs/heads/main` or `refs/pull/7/head`.
    pub reference: Option<Text>,
    pub sha: Option<Text>,
    pub result: DeliveryResult,
    /// Why the delivery, or one of the workflow files, started no run.
    pub reason: Option<Text>,
    pub runs: Vec<RunId>,
}

#[derive(Debug, Clone, Copy, Default, PartialEq, Eq, Serialize, Deserialize)]
pub enum DeliveryVia {
    #[default]
    Hook,
    /// The leader found the change by asking the host.
    Poll,
    Manual,
    Schedule,
}

impl DeliveryVia {
    /// The name that users see.
    pub fn name(self) -> &'static str {
        match self {
            DeliveryVia::Hook => "hook",
            DeliveryVia::Poll => "poll",
            DeliveryVia::Manual => "manual",
            DeliveryVia::Schedule => "schedule",
        }
    }
}

#[derive(Debug, Clone, Copy, Default, PartialEq, Eq, Serialize, Deserialize)]
pub enum DeliveryResult {
    #[default]
    Pending,
    Started,
    Ignored,
    Failed,
    Debounced,
    /// The delivery signalled or cancelled a live run.
    Forwarded,
}

impl DeliveryResult {
    /// The name that users see.
    pub fn name(self) -> &'static str {
        match self {
            DeliveryResult::Pending => "pending",
            DeliveryResult::Started => "started",
            DeliveryResult::Ignored => "ignored",
            DeliveryResult::Failed => "failed",
            DeliveryResult::Debounced => "debounced",
            DeliveryResult::Forwarded => "forwarded",
        }
    }
}

/// The last handled deliveries of one source, oldest first.
#[derive(Debug, Clone, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct DeliveryLog(pub Vec<Delivery>);

impl DeliveryLog {
    pub const LENGTH_MAX: usize = 50;
}

/// The leader's progress with one repository.
#[derive(Debug, Clone, Default, PartialEq, Eq)]
pub struct Intake {
    /// Oldest first.
    pub pending: Vec<PendingDelivery>,
    /// Version 6 of the rules moves these to [`State::heads`]. Read both through [`State::head`].
    pub heads: BTreeMap<Text, Head>,
    /// Whether the heads include the refs that existed when the repository was added.
    pub has_baseline: bool,
    pub schedules: Vec<FileSchedule>,
    /// The commit from which the schedules were read.
    pub schedules_sha: Option<Text>,
    /// The number of the repository's rows in [`State::heads`].
    pub head_count: usize,
    /// After a restore, the host may show pending statuses of runs that the cluster does not know. For a plain
    /// repository, the time of the restore is not stored yet.
    pub may_have_lost_runs: bool,
    /// A pause lasts until the default branch no longer has the schedule.
    pub paused_schedules: BTreeSet<FileScheduleKey>,
    pub run_numbers: RunNumbers,
}

layout! {
    Intake;
    fixed: pending heads [has_baseline] schedules schedules_sha;
    4 since V6: head_count;
    5 since V6: may_have_lost_runs;
    6 since V6: paused_schedules;
    7 since V7: run_numbers;
}

impl Intake {
    pub const PENDING_MAX: u32 = 1_000;
    pub const HEADS_MAX: usize = 50_000;

    pub fn schedule(&self, key: &FileScheduleKey) -> Option<&FileSchedule> {
        self.schedules.iter().find(|schedule| schedule.key == *key)
    }

    /// The schedules that are due. An occurrence waits while the one before it is pending.
    pub fn due_schedules(&self, now: Timestamp) -> impl Iterator<Item = &FileSchedule> {
        self.schedules.iter().filter(move |schedule| {
            schedule.next.due_at <= now
                && !self.paused_schedules.contains(&schedule.key)
                && self.pending.iter().all(|pending| pending.change.schedule() != Some(&schedule.key))
        })
    }
}

/// The last known commit of a branch, tag or open pull request. Issues, failures and commands that have started a run
/// have a head, too.
#[derive(Debug, Clone, Default, PartialEq, Eq)]
pub struct Head {
    pub sha: Text,
    /// False for a commit of the baseline, whose delivery may still arrive.
    pub is_handled: bool,
    /// The branch that a pull request targets. Its triggers and changed files depend on it. For an issue, the
    /// host's id of the last event that added a label and was handled. For commands, the id and time of the last one.
    pub base: Option<Text>,
    /// Only branches and pull requests have them.
    pub checks: Checks,
}

layout! {
    Head;
    fixed: sha is_handled [base];
    4 since V6: checks;
}

impl Head {
    /// No repository has a space in its name.
    pub(crate) fn key(repo: &str, reference: &str) -> Text {
        format!("{repo} {reference}").into()
    }
}

#[derive(Debug, Clone, PartialEq, Eq)]
pub struct PendingDelivery {
    pub delivery: Delivery,
    pub change: RefChange,
    /// The default branch that the delivery names, if it differs from the stored one.
    pub default_branch: Option<Text>,
    /// The user who asked for a manual run. Filled in by the rules.
    pub user: Option<Text>,
    /// The only file that a manual run starts, whatever its triggers are.
    pub file: Option<Text>,
    /// The workflow files that have a run.
    pub started: Vec<Text>,
    /// The inputs of a manual run, as a JSON object.
    pub inputs: Option<Json>,
    /// A manual run names its commit, which need not be the newest one of its ref.
    pub is_pinned: bool,
    /// The checks so far, for [`Head::checks`]. Filled in by the rules.
    pub checks: Checks,
}

layout! {
    PendingDelivery;
    fixed: delivery change [default_branch] user file started;
    4 since V6: inputs;
    5 since V6: is_pinned;
    6 since V6: checks;
}

impl PendingDelivery {
    /// Whether the commit counts as handled afterwards.
    pub fn covers_all_files(&self) -> bool {
        self.file.is_none()
            && !self.is_pinned
            && !matches!(
                self.change,
                RefChange::Due { .. }
                    | RefChange::Issue(_)
                    | RefChange::Failed(_)
                    | RefChange::FailedOnHost
                    | RefChange::Unreviewed(_)
                    | RefChange::Commented(_)
            )
    }

    pub fn new(delivery: Delivery, change: RefChange) -> PendingDelivery {
        PendingDelivery {
            delivery,
            change,
            default_branch: None,
            user: None,
            file: None,
            started: Vec::new(),
            inputs: None,
            is_pinned: false,
            checks: Checks::default(),
        }
    }
}

/// The change that a delivery reports for its ref.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub enum RefChange {
    Pushed {
        before: Option<Text>,
        /// The author and the message, if the delivery has them.
        commit: Option<(Text, Text)>,
    },
    /// A pull request was opened, or has a new head.
    Proposed {
        sender: Option<Text>,
    },
    /// The ref was deleted, or the pull request was closed.
    Removed,
    /// A user asks for the runs of the ref's current commit.
    Requested,
    Due {
        schedule: FileScheduleKey,
        occurrence: Occurrence,
        next: Occurrence,
    },
    /// The issue with this number, or its [`WorkItem`](crate::WorkItem), has changed.
    Issue(u64),
    /// This run of the default branch has failed.
    Failed(RunId),
    /// This approval run has started, for a pull request with this target. Only the rules create it.
    Approved {
        run: RunId,
        base: Option<Text>,
    },
    /// The delivery's commit of the pull request with this number needs its reviews.
    Unreviewed(u64),
    /// The pull request with this number may have a new command.
    Commented(u64),
    /// The host's own workflow that the delivery's ref names has failed on the default branch. Requires
    /// [`Rules::V7`](crate::Rules::V7).
    FailedOnHost,
}

impl RefChange {
    pub fn schedule(&self) -> Option<&FileScheduleKey> {
        if let RefChange::Due { schedule, .. } = self { Some(schedule) } else { None }
    }
}

/// A `cron` trigger of a file on the default branch.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct FileSchedule {
    pub key: FileScheduleKey,
    pub cron: Text,
    pub timezone: Text,
    pub overlap: Overlap,
    pub catch_up: Duration,
    pub jitter: Duration,
    pub next: Occurrence,
    pub last_run: Option<RunId>,
}

#[derive(Debug, Clone, PartialEq, Eq, PartialOrd, Ord, Serialize, Deserialize)]
pub struct FileScheduleKey {
    pub path: Text,
    pub trigger: Text,
}

impl FileScheduleKey {
    /// The name that users see, such as `acme/shop/.orc/ci.yaml:cron-1`. No other schedule has a slash in its name.
    pub fn name(&self, repo: &str) -> Text {
        format!("{repo}/{}:{}", self.path, self.trigger).into()
    }

    /// The key of this schedule after a commit. An id such as `cron-2` is a place in a list, which another trigger may
    /// take, so such a schedule is recognized by its times.
    pub(crate) fn successor(&self, old: &[FileSchedule], new: &[FileSchedule]) -> Option<FileScheduleKey> {
        let in_place = new.iter().find(|schedule| schedule.key == *self);
        let is_place = self.trigger.strip_prefix("cron-").is_some_and(|place| place.parse::<u32>().is_ok());
        let Some(own) = old.iter().find(|schedule| is_place && schedule.key == *self && !schedule.is_in(new))
        else {
            return in_place.map(|schedule| schedule.key.clone());
        };
        let moved = new.iter().find(|schedule| schedule.has_times_of(own) && !schedule.is_in(old));
        let is_edited = |schedule: &&FileSchedule| {
            !old.iter().any(|other| other.has_times_of(schedule) && !other.is_in(new))
        };
        moved.or(in_place.filter(is_edited)).map(|schedule| schedule.key.clone())
    }
}

impl FileSchedule {
    fn has_times_of(&self, other: &FileSchedule) -> bool {
        self.key.path == other.key.path && self.cron == other.cron && self.timezone == other.timezone
    }

    fn is_in(&self, list: &[FileSchedule]) -> bool {
        list.iter().any(|other| other.key == self.key && other.has_times_of(self))
    }
}

impl State {
    /// Finds a schedule by its [name](FileScheduleKey::name).
    pub fn file_schedule(&self, name: &str) -> Result<(Text, &Intake, &FileSchedule), RepositoryRejection> {
        // The name of a repository and the path both have slashes.
        let prefixes = name.match_indices('/').map(|(end, _)| &name[..end]);
        let found = prefixes.take_while(|repo| Repository::is_name(repo)).find_map(|repo| {
            let repo = Text::from(repo);
            let intake = self.intakes.get(&repo)?;
            let schedule = intake.schedules.iter().find(|schedule| *schedule.key.name(&repo) == *name)?;
            Some((repo, intake, schedule))
        });
        found.ok_or_else(|| RepositoryRejection::ScheduleUnknown(name.into()))
    }
}

#[derive(Debug, Clone, Copy, PartialEq, Eq, Serialize, Deserialize)]
pub struct Occurrence {
    pub instant: Timestamp,
    /// The instant plus its jitter.
    pub due_at: Timestamp,
}

#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub enum DeliveryCommand {
    /// Stores a delivery that needs no further work.
    Record { source: DeliverySource, delivery: Delivery },
    /// `repo_id` keeps a late command away from a repository that was added again.
    Intake { repo: Text, repo_id: u64, command: IntakeCommand },
    /// Nothing is left to send for a [`CommitStatus`](crate::CommitStatus), unless it has changed since `seq`.
    CloseStatus { key: Text, seq: u64 },
}

impl From<DeliveryCommand> for Command {
    fn from(command: DeliveryCommand) -> Command {
        Command::Delivery(Box::new(command))
    }
}

/// A repetition of any of these commands changes nothing.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub enum IntakeCommand {
    Receive(Box<PendingDelivery>),
    /// Starts the run of one file. With `failure`, the run fails at once.
    Start {
        delivery: Text,
        create: Box<CreateRun>,
        failure: Option<Failure>,
    },
    Finish {
        delivery: Text,
        is_failed: bool,
        reason: Option<Text>,
        head: HeadChange,
    },
    AddBaseline {
        heads: Vec<(Text, Head)>,
        is_complete: bool,
    },
    SetSchedules {
        sha: Option<Text>,
        schedules: Vec<FileSchedule>,
    },
    /// Opens the status of a file that gets no run.
    Mark {
        git: Box<GitOrigin>,
        mark: Mark,
    },
    /// Starts or ends a deployment that [awaits its lineage](crate::Run::awaits_lineage).
    ReportLineage {
        run: RunId,
        lineage: Lineage,
    },
    /// Lets the next commit pass a run that [blocks its queue](State::blocks_queue).
    LeaveQueue {
        run: RunId,
    },
    /// Clears [`Intake::may_have_lost_runs`].
    EndStatusCheck,
    /// Ends the pause of each of these tasks that [awaits a wake](crate::Task::awaits_wake).
    WakeMerges {
        tasks: Vec<crate::TaskId>,
    },
    Work(Box<crate::WorkCommand>),
}

#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub enum HeadChange {
    Keep,
    Set { sha: Text, base: Option<Text> },
    Remove,
}

#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub enum DeliveryEvent {
    Received { repo: Text, pending: Box<PendingDelivery> },
    RunStarted { repo: Text, delivery: Text, path: Text, sha: Text, run: RunId },
    Handled { source: DeliverySource, delivery: Delivery, head: HeadChange },
    BaselineAdded { repo: Text, heads: Vec<(Text, Head)>, is_complete: bool },
    SchedulesSet { repo: Text, sha: Option<Text>, schedules: Vec<FileSchedule> },
    StatusClosed { key: Text, repo: Text, sha: Text, path: Text },
    StatusMarked { git: Box<GitOrigin>, mark: Mark },
    LineageAwaited { repo: Text, run: RunId },
    QueueLeft { repo: Text, run: RunId },
    StatusCheckBegan { repo: Text },
    StatusCheckEnded { repo: Text },
    SchedulePaused { repo: Text, schedule: FileScheduleKey },
    ScheduleResumed { repo: Text, schedule: FileScheduleKey, next: Occurrence },
    // A deployment that has started gets a further answer. With `withdrawal`, it ends before its first script.
    LineageRenewed { repo: Text, run: RunId, withdrawal: Option<crate::Failure> },
    WorkChanged { key: crate::WorkKey, change: crate::WorkChange },
}

impl DeliveryEvent {
    pub(crate) fn bytes(&self) -> usize {
        match self {
            DeliveryEvent::BaselineAdded { heads, .. } => heads.len() * 128,
            DeliveryEvent::SchedulesSet { schedules, .. } => schedules.len() * 256,
            DeliveryEvent::WorkChanged { change, .. } => match change {
                crate::WorkChange::Ticket(ticket) => {
                    1_024
                        + ticket.blockers.len() * 128
                        + ticket.advice.iter().map(|advice| advice.body.len()).sum::<usize>()
                }
                crate::WorkChange::Plan(plan) => plan.requirement.len() + plan.tasks.len() * 256,
                _ => 1_024,
            },
            DeliveryEvent::Received { .. }
            | DeliveryEvent::RunStarted { .. }
            | DeliveryEvent::StatusClosed { .. }
            | DeliveryEvent::StatusMarked { .. }
            | DeliveryEvent::LineageAwaited { .. }
            | DeliveryEvent::LineageRenewed { .. }
            | DeliveryEvent::QueueLeft { .. }
            | DeliveryEvent::StatusCheckBegan { .. }
            | DeliveryEvent::StatusCheckEnded { .. }
            | DeliveryEvent::SchedulePaused { .. }
            | DeliveryEvent::ScheduleResumed { .. }
            | DeliveryEvent::Handled { .. } => 512,
        }
    }
}

impl State {
    /// `reference` is a full name, such as `refs/heads/main`.
    pub fn head(&self, repo: &Text, reference: &str) -> Option<&Head> {
        self.heads.get(&Head::key(repo, reference)).or_else(|| self.intakes.get(repo)?.heads.get(reference))
    }

    /// The heads of a repository whose names begin with `prefix`.
    pub fn heads_of<'s>(
        &'s self,
        repo: &Text,
        prefix: &'s str,
    ) -> impl Iterator<Item = (&'s str, &'s Head)> + use<'s> {
        let (first, skipped) = (Head::key(repo, prefix), repo.len() + 1);
        let rows = self.heads.range(first.clone()..).take_while(move |(key, _)| key.starts_with(&*first));
        let unmoved = self.intakes.get(repo).into_iter().flat_map(|intake| &intake.heads);
        rows.map(move |(key, head)| (&key[skipped..], head)).chain(
            unmoved.map(|(name, head)| (&**name, head)).filter(move |(name, _)| name.starts_with(prefix)),
        )
    }

    /// The pending deliveries of a source and then the handled ones, each newest first.
    pub fn deliveries_of<'s>(
        &'s self,
        source: &DeliverySource,
    ) -> impl Iterator<Item = &'s Delivery> + use<'s> {
        let intake = match source {
            DeliverySource::Repository(name) => self.intakes.get(name),
            DeliverySource::Hook(..) => None,
        };
        let pending = intake.into_iter().flat_map(|intake| &intake.pending).map(|pending| &pending.delivery);
        self.deliveries.get(&source.key()).into_iter().flat_map(|log| &log.0).chain(pending).rev()
    }
}
