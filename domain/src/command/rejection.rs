//! The reasons why a command can be rejected. Every node rejects a command for the same reason. A rejected
//! command changes nothing except the state's clock.

use serde::{Deserialize, Serialize};

use crate::model::{
    config::ConfigError,
    ids::{ComponentId, DefinitionId, RunId, StateKey, StepIx, TaskId, Text, Token},
    message::MessageId,
    names::{ScheduleId, WorkflowName},
    run::RunStatus,
    snapshot::SnapshotId,
    task::TaskStatus,
};

#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize, thiserror::Error)]
pub enum Rejection {
    /// The id is unknown, or the run has ended and is in the archive.
    #[error("run {run} is not live")]
    RunNotLive { run: RunId },
    /// The id is unknown, or the task has ended and is in the archive.
    #[error("task {task} is not live")]
    TaskNotLive { task: TaskId },
    #[error("run {run} exists already")]
    RunExists { run: RunId },
    #[error("task {task} exists already")]
    TaskExists { task: TaskId },
    /// The definition is not in the state. The caller must include the full definition in the command.
    #[error("the definition is not in the state")]
    DefinitionUnknown { definition: DefinitionId },
    /// The run's status does not allow the requested transition.
    #[error("run {run} is {}, it cannot be {wish}", status.name())]
    RunTransition { run: RunId, status: RunStatus, wish: RequestedTransition },
    /// The task's status does not allow a cancellation.
    #[error("task {task} is {}, it cannot be cancelled", status.name())]
    TaskTransition { task: TaskId, status: TaskStatus },
    /// The task belongs to a step, so it can only be cancelled by cancelling the step's run.
    #[error("task {task} belongs to a run: cancel the run instead")]
    TaskOfRun { task: TaskId },
    /// The fencing token does not match the token of the running attempt.
    #[error("attempt {} of task {task} is not the running one", token.0)]
    StaleAttempt { task: TaskId, token: Token },
    #[error("the task depends on {task}, which is not known")]
    DependencyUnknown { task: TaskId },
    #[error("component {component} is not registered")]
    ComponentUnknown { component: ComponentId },
    /// The state key is not at the version that the caller expects.
    #[error("{key} is at version {version}")]
    StateVersionConflict {
        key: StateKey,
        /// Current version, or 0 if the key is unknown.
        version: u64,
        /// Whether the key has a value now.
        present: bool,
    },
    /// The key has no value to delete.
    #[error("{key} has no value")]
    StateKeyAbsent { key: StateKey },
    /// The cluster has reached one of its limits, such as the maximum number of live runs.
    #[error("the cluster holds {limit} {what}, which is its limit")]
    LimitExceeded { what: Limited, limit: u32 },
    #[error("this idempotency key was used for another request")]
    IdempotencyKeyReused,
    #[error("{0}")]
    BadConfig(ConfigError),
    /// The run is not waiting for this evaluation, for example because a previous leader already recorded it.
    #[error("run {run} does not await this evaluation")]
    EvaluationNotAwaited { run: RunId },
    #[error("step {step} of run {run} awaits no approval")]
    ApprovalNotAwaited { run: RunId, step: StepIx },
    /// The caller is not among the step's `approvers`.
    #[error("{by} may not decide this approval")]
    NotAnApprover { by: Text },
    #[error("step {step} of run {run} awaits no reply")]
    ReplyNotAwaited { run: RunId, step: StepIx },
    /// The concurrency group is full, and its workflow rejects further runs.
    #[error("{limit} runs of the concurrency group `{group}` are active, which is its limit")]
    GroupBusy {
        group: Text,
        limit: u32,
        /// One of the runs that occupy the concurrency group.
        run: RunId,
    },
    /// The command is invalid. The text says why.
    #[error("{0}")]
    Invalid(alloc::string::String),
    #[error("run {run} is {}: only a run that has ended can be deleted", status.name())]
    RunNotEnded { run: RunId, status: RunStatus },
    #[error("task {task} is {}: only a task that has ended can be deleted", status.name())]
    TaskNotEnded { task: TaskId, status: TaskStatus },
    #[error("task {task} is {}, its priority matters only while it waits", status.name())]
    TaskStarted { task: TaskId, status: TaskStatus },
    #[error("task {task} is not on the dead-letter list")]
    TaskNotDead { task: TaskId },
    /// The name is unknown, or the workflow has no such version.
    #[error("there is no workflow {name}")]
    WorkflowUnknown { name: WorkflowName },
    #[error("workflow {name} is paused, it starts no runs")]
    WorkflowPaused { name: WorkflowName },
    /// The workflow is not at the version that the caller expects.
    #[error("workflow {name} is at version {version}")]
    WorkflowConflict {
        name: WorkflowName,
        /// The current version, or 0 if the workflow does not exist.
        version: u64,
    },
    #[error("there is no schedule {schedule}")]
    ScheduleUnknown { schedule: ScheduleId },
    /// The schedule is not at the version that the caller expects.
    #[error("schedule {schedule} is at version {version}")]
    ScheduleConflict {
        schedule: ScheduleId,
        /// The current version, or 0 if the schedule does not exist.
        version: u64,
    },
    /// The schedule is defined in a workflow file and can only be changed there.
    #[error("schedule {schedule} comes with the file of workflow {workflow}")]
    ScheduleOfFile { schedule: ScheduleId, workflow: WorkflowName },
    /// The computed occurrence is outdated: the schedule has changed, or a previous leader already recorded
    /// its next occurrence.
    #[error("schedule {schedule} does not await this plan")]
    PlanNotAwaited { schedule: ScheduleId },
    #[error("there is no snapshot {snapshot}")]
    SnapshotUnknown { snapshot: SnapshotId },
    #[error("snapshot {snapshot} has the name `{name}` already")]
    SnapshotNameTaken {
        name: Text,
        /// The existing snapshot with this name.
        snapshot: SnapshotId,
    },
    /// The message has already been acknowledged, or was never sent.
    #[error("message {message} is in no queue")]
    MessageUnknown { message: MessageId },
    /// The token does not belong to the current delivery.
    #[error("delivery {} of message {message} is not the present one", token.0)]
    StaleDelivery { message: MessageId, token: Token },
    #[error("message {message} exists already")]
    MessageExists { message: MessageId },
    #[error("message {message} is not on the dead-letter list")]
    MessageNotDead { message: MessageId },
    #[error("{limit} messages wait for component {component}, which is the limit")]
    QueueFull {
        component: ComponentId,
        /// The value of `components.maxQueueSize`.
        limit: u32,
    },
    /// The cluster's configuration disables this feature.
    #[error("{setting} is off")]
    SwitchedOff {
        /// Name of the setting in the API.
        setting: Text,
    },
    /// The step is not waiting for an event, or the event happened before the step began to wait.
    #[error("step {step} of run {run} does not await this event")]
    EventNotAwaited { run: RunId, step: StepIx },
    /// A step read state keys whose values are too large for the step's output.
    #[error("the state keys that the step reads have more than {limit} bytes together")]
    ReadsTooLong {
        /// In bytes.
        limit: u64,
    },
    #[error(transparent)]
    Artifact(crate::model::artifact::ArtifactRejection),
    #[error(transparent)]
    Access(#[from] crate::AccessRejection),
    /// A repeated run would replace the work of `run`.
    #[error("the newer run {run} has entered the concurrency group `{group}`, and this run would replace it")]
    Outdated { group: Text, run: RunId },
    #[error("version {version} of workflow {name} is retired, so it starts no runs")]
    VersionRetired { name: WorkflowName, version: u64 },
    #[error(transparent)]
    Repository(#[from] crate::RepositoryRejection),
    #[error("this approval has a subject, so it can be granted only with the digest that was shown")]
    DigestMissing,
    #[error("the digest is not that of the waiting request, so the decision was made on something else")]
    DigestMismatch,
    #[error(
        "the journal has no room for `{key}`: it may have 100,000 entries and 64 MiB. Use `restart`, or smaller results"
    )]
    JournalFull { key: Text },
    #[error("no claim admits this worker as {component}: a claim has one process, and ends with its job")]
    ClaimClosed { component: ComponentId },
    #[error("run {run} is another retry of this work, and this retry could repeat its effects")]
    OtherRetry { run: RunId },
}

/// The status change that the caller requested for a run.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Serialize, Deserialize)]
pub enum RequestedTransition {
    Paused,
    Resumed,
    Cancelled,
}

impl core::fmt::Display for RequestedTransition {
    fn fmt(&self, f: &mut core::fmt::Formatter<'_>) -> core::fmt::Result {
        f.write_str(match self {
            RequestedTransition::Paused => "paused",
            RequestedTransition::Resumed => "resumed",
            RequestedTransition::Cancelled => "cancelled",
        })
    }
}

/// The resource that a limit applies to.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Serialize, Deserialize)]
pub enum Limited {
    Runs,
    Tasks,
    /// The unconsumed signals of one run.
    Signals,
    PausedActions,
    Workflows,
    WorkflowVersions,
    Schedules,
    Snapshots,
    DebouncedRuns,
    ActionLimits,
    RateKeys,
    Tokens,
    Sessions,
    Invites,
    Secrets,
    Repositories,
    Deliveries,
    Environments,
    UnapprovedRuns,
    Questions,
    OpenQuestions,
}

impl core::fmt::Display for Limited {
    fn fmt(&self, f: &mut core::fmt::Formatter<'_>) -> core::fmt::Result {
        f.write_str(match self {
            Limited::Runs => "live runs",
            Limited::Tasks => "live tasks",
            Limited::PausedActions => "paused actions",
            Limited::ActionLimits => "actions with a rate limit",
            Limited::RateKeys => "keys of rate limits",
            Limited::Signals => "untaken signals of a run",
            Limited::Questions => "questions of a step",
            Limited::OpenQuestions => "unanswered questions of a step",
            Limited::Workflows => "workflows",
            Limited::WorkflowVersions => "versions of this workflow",
            Limited::DebouncedRuns => "runs that `debounce` holds back",
            Limited::Schedules => "schedules",
            Limited::Deliveries => "pending deliveries of this repository",
            Limited::Snapshots => "named snapshots",
            Limited::Tokens => "tokens",
            Limited::Sessions => "browser sessions",
            Limited::Invites => "invitations",
            Limited::Secrets => "secrets",
            Limited::Repositories => "repositories",
            Limited::Environments => "environments in a repository",
            Limited::UnapprovedRuns => "unapproved runs of a repository's forks",
        })
    }
}
