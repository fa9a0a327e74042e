//! Commands, and the log entries that carry them.

pub mod access;
pub mod answer;
mod nesting;
pub mod rejection;
pub mod request;

use alloc::{boxed::Box, collections::BTreeSet, vec::Vec};
use core::time::Duration;
use serde::{Deserialize, Serialize};

use crate::{
    command::request::{
        ApplyWorkflow, CreateRun, DeadSelection, DeleteEnded, Expect, NewTask, RegisterComponent,
    },
    model::{
        component::{HeldAttempt, SessionEnd},
        config::ClusterConfig,
        debounce::DebounceRun,
        evaluation::Evaluation,
        following::{EventCursor, SkippedStarts},
        health::HealthEvent,
        ids::{
            ActionName, ComponentId, IdempotencyKey, Json, Labels, NodeId, Priority, RunId, SessionId,
            StateKey, StepIx, TaskId, Text, Timestamp, Token,
        },
        key::Transaction,
        message::MessageCommand,
        names::{ScheduleId, WorkflowName},
        run::Failure,
        schedule::{Missed, ScheduleSpec, TitledPlan},
        snapshot::{NewSnapshot, RestoreSnapshot, SnapshotId},
        step::EvalPoint,
    },
    rules::Rules,
};

/// A committed command. Applying it gives the same result on every node.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Entry {
    /// The log index. Commands that were batched into one log entry have the same index.
    pub rev: u64,
    /// The time on the leader's clock when the leader created the log entry.
    pub proposed_at: Timestamp,
    pub proposal: Proposal,
}

/// A command that is proposed for the log but not yet committed.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct Proposal {
    pub command: Command,
    pub idempotency: Option<Idempotency>,
}

impl From<Command> for Proposal {
    fn from(command: Command) -> Self {
        Proposal { command, idempotency: None }
    }
}

/// Identifies a call, so that a repeated call gets the same answer as the first call.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Serialize, Deserialize)]
pub struct Idempotency {
    /// Hash of the key and its scope.
    pub key: IdempotencyKey,
    /// Hash of the request. Reusing the key for a different request is rejected.
    pub request: u64,
}

/// A request to change the state, which may be rejected. Commands are stored in the log, so add new variants
/// only at the end.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub enum Command {
    /// Starts a run.
    CreateRun(Box<CreateRun>),
    /// Cancels a run. Its running attempts get a grace period to finish.
    CancelRun {
        run: RunId,
        reason: Text,
    },
    /// Pauses a run, so that it starts no new attempts.
    PauseRun {
        run: RunId,
    },
    ResumeRun {
        run: RunId,
    },
    /// Creates several tasks atomically. A task may depend on tasks that precede it in the list.
    CreateTasks {
        tasks: Vec<NewTask>,
    },
    /// Cancels a standalone task.
    CancelTask {
        task: TaskId,
        reason: Text,
    },
    /// A worker reports the result of an attempt.
    CompleteTask {
        task: TaskId,
        token: Token,
        output: Json,
    },
    /// A worker reports that an attempt failed.
    FailTask {
        task: TaskId,
        token: Token,
        failure: Failure,
        /// Whether the worker considers another attempt useful.
        retryable: bool,
        /// The delay that the worker requests before the next attempt.
        retry_after: Option<Duration>,
    },
    /// Registers a component, or changes its registration.
    RegisterComponent(Box<RegisterComponent>),
    /// Opens a session of a component. A newer session replaces the old one.
    ConnectComponent {
        component: ComponentId,
        session: SessionId,
        node: NodeId,
        /// The attempts that the component is still executing. Any other attempts assigned to the component
        /// count as lost.
        held: Vec<HeldAttempt>,
    },
    EndSession {
        component: ComponentId,
        /// The session to end. The command is ignored if the component already has a newer session.
        session: SessionId,
        end: SessionEnd,
    },
    /// Marks the sessions of a node as lost, because the node has left or restarted.
    EndNodeSessions {
        node: NodeId,
        /// The sessions that are still open on the node.
        except: Vec<SessionId>,
    },
    /// Stops assigning new tasks to a component.
    DrainComponent {
        component: ComponentId,
        /// Attempts that are still running after this duration are marked as lost.
        within: Option<Duration>,
    },
    /// Removes a component. Its attempts are lost.
    DeregisterComponent {
        component: ComponentId,
    },
    /// Records the result of expressions that the leader has evaluated.
    RecordEvaluation {
        run: RunId,
        point: EvalPoint,
        evaluation: Evaluation,
    },
    /// Handles deadlines that have passed.
    AdvanceTime,
    /// Writes a state key, or deletes it if there is no value.
    SetState {
        key: StateKey,
        value: Option<Json>,
        expect: Expect,
    },
    /// Replaces the cluster's limits and defaults.
    Configure(Box<ClusterConfig>),
    /// Ends a run and its children immediately, without grace period or handlers.
    TerminateRun {
        run: RunId,
        reason: Text,
    },
    /// Sends a signal to a run. The run buffers the signal until a step consumes it.
    SignalRun {
        run: RunId,
        name: Text,
        /// JSON that becomes the output of the waiting step.
        data: Json,
    },
    /// Approves or rejects the request of an approval step.
    DecideApproval {
        run: RunId,
        step: StepIx,
        approved: bool,
        by: Text,
        comment: Option<Text>,
        /// JSON that becomes the output of the step.
        output: Json,
    },
    /// Records the reply to a message that a step sent, or the reason why no reply arrived.
    FinishMessage {
        run: RunId,
        step: StepIx,
        reply: Result<Json, Failure>,
    },
    /// Fails an attempt that missed its heartbeat deadline. The node that holds the component's session
    /// proposes this command.
    ExpireHeartbeat {
        task: TaskId,
        token: Token,
    },
    /// Changes the priority of a task that is not running.
    SetTaskPriority {
        task: TaskId,
        priority: Priority,
    },
    /// Stops assigning the tasks of an action. Running attempts continue.
    PauseAction {
        action: ActionName,
    },
    ResumeAction {
        action: ActionName,
    },
    /// Removes tasks from the dead-letter list permanently.
    DropDeadTasks {
        which: DeadSelection,
    },
    /// Records the stuck runs and tasks that the leader has found.
    ReportStuck {
        /// A description of each stuck run or task. The set is empty if nothing is stuck any more.
        found: BTreeSet<Text>,
    },
    /// Stores a workflow under its name, or a new version of it.
    ApplyWorkflow(Box<ApplyWorkflow>),
    /// Deletes a workflow with its versions and schedules. Its runs continue.
    DeleteWorkflow {
        name: WorkflowName,
        /// A precondition on the workflow's version.
        expect: Expect,
    },
    /// Pauses a workflow. While paused, it cannot be started by name through the API, a schedule or a hook.
    PauseWorkflow {
        name: WorkflowName,
    },
    ResumeWorkflow {
        name: WorkflowName,
    },
    /// Creates or changes a schedule.
    SetSchedule {
        spec: Box<ScheduleSpec>,
        expect: Expect,
    },
    /// Deletes a schedule. Its runs continue.
    DeleteSchedule {
        schedule: ScheduleId,
    },
    /// Pauses a schedule, so that it stops starting runs.
    PauseSchedule {
        schedule: ScheduleId,
    },
    /// Resumes a schedule. Occurrences that were due during the pause are skipped.
    ResumeSchedule {
        schedule: ScheduleId,
    },
    /// Starts a run of a schedule immediately, ignoring the overlap policy.
    TriggerSchedule {
        schedule: ScheduleId,
        /// Generated by the gateway.
        run: RunId,
    },
    /// Records the next occurrence of a schedule, which the leader has computed.
    PlanSchedule {
        schedule: ScheduleId,
        /// Version of the schedule that the plan was computed for.
        version: u64,
        /// The starting point of the leader's search for the next occurrence.
        after: Timestamp,
        /// The earliest occurrence that can still start a run.
        instant: Timestamp,
        /// The occurrences between `after` and `instant`. They are too old to start a run.
        missed: Option<Missed>,
    },
    /// Deletes runs and tasks that have ended. The command is rejected if it lists a run or task that is
    /// still live.
    DeleteEnded(DeleteEnded),
    /// Delivers an event to a step that is waiting for it.
    DeliverEvent {
        run: RunId,
        step: StepIx,
        /// The sequence number of the event.
        seq: u64,
        /// The event as JSON, or the error from evaluating the step's filter.
        event: Result<Json, Failure>,
    },
    /// Advances the leader's event cursor. All events up to `upto` have been matched against triggers and
    /// waiting steps.
    FollowEvents {
        upto: EventCursor,
        /// The events that matched a trigger but did not start a run.
        skipped: Vec<SkippedStarts>,
    },
    /// Writes several state keys atomically.
    Transact(Box<Transaction>),
    /// Creates a named snapshot of the state keys.
    CreateSnapshot(Box<NewSnapshot>),
    /// Restores state keys from a snapshot atomically.
    RestoreSnapshot(Box<RestoreSnapshot>),
    DeleteSnapshot {
        snapshot: SnapshotId,
    },
    Message(MessageCommand),
    /// Records a custom event of a client.
    PostEvent {
        kind: Text,
        data: Json,
    },
    /// Records a health check, or an error that a node observed outside the state machine.
    Report(Box<HealthEvent>),
    /// The first command of a cluster that was restored from a backup. It closes all sessions of the old
    /// cluster.
    StartFromBackup {
        /// The lowest fencing token that the new cluster may issue.
        token_min: Token,
    },
    /// Restores a session that the cluster marked as lost although the component was still connected. The
    /// command is ignored if the component has opened a newer session.
    ReconnectComponent {
        component: ComponentId,
        session: SessionId,
        node: NodeId,
        /// The attempts that the component is still executing. Any other attempts assigned to the component
        /// count as lost.
        held: Vec<HeldAttempt>,
    },
    /// Switches to a newer version of the rules. It is proposed only after every node has confirmed that it
    /// supports the version.
    RaiseRules {
        to: Rules,
    },
    /// Like [`Command::FailTask`], but includes the output of the failed attempt. Requires [`Rules::V1`] or
    /// later.
    FailTaskWithOutput {
        task: TaskId,
        token: Token,
        failure: Failure,
        /// Whether the worker considers another attempt useful.
        retryable: bool,
        /// The delay that the worker requests before the next attempt.
        retry_after: Option<Duration>,
        /// If this attempt is the last one, its output becomes the output of the step.
        output: Json,
    },
    /// Like [`Command::ApplyWorkflow`], but also stores the labels for the workflow's runs.
    ApplyLabelledWorkflow {
        apply: Box<ApplyWorkflow>,
        labels: Labels,
    },
    /// Starts a manual step that is offered. Requires [`Rules::V3`] or later.
    PlayStep {
        run: RunId,
        step: StepIx,
    },
    /// Sets declared variables of a run. Requires [`Rules::V3`] or later.
    SetVars {
        run: RunId,
        vars: Vec<(Text, Json)>,
    },
    /// Like [`Command::CompleteTask`], but also sets variables of the task's run. If the variables are
    /// invalid, the task fails. Requires [`Rules::V3`] or later.
    CompleteTaskWithVars {
        task: TaskId,
        token: Token,
        output: Json,
        vars: Vec<(Text, Json)>,
    },
    /// Holds back the run of a trigger with `debounce`. Requires [`Rules::V3`].
    DebounceRun(Box<DebounceRun>),
    /// Like [`Command::PlanSchedule`], but also stores the title of the run. Requires [`Rules::V3`].
    PlanTitledSchedule(Box<TitledPlan>),
    /// Like [`Command::TriggerSchedule`], but gives the run a title. Requires [`Rules::V3`].
    TriggerTitledSchedule {
        schedule: ScheduleId,
        run: RunId,
        title: Text,
    },
    /// Sets how many attempts of an action may start in any period, or removes that limit. Requires
    /// [`Rules::V3`] or later.
    LimitAction {
        action: ActionName,
        rate: Option<(u32, Duration)>,
    },
    Artifact(crate::model::artifact::ArtifactCommand),
    Access(Box<access::AccessCommand>),
    /// Built by [`Command::by`].
    By(Box<access::CommandBy>),
}
