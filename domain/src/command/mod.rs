//! Commands, and the log entry that carries one.

pub mod answer;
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
        evaluation::Evaluation,
        following::{Followed, SkippedStarts},
        health::TroubleEvent,
        ids::{
            ActionName, ComponentId, IdempotencyKey, Json, Labels, NodeId, Priority, RunId, SessionId,
            StateKey, StepIx, TaskId, Text, Timestamp, Token,
        },
        key::Transaction,
        message::MessageCommand,
        names::{ScheduleId, WorkflowName},
        run::Failure,
        schedule::{Missed, ScheduleSpec},
        snapshot::{NewSnapshot, RestoreSnapshot, SnapshotId},
        step::EvalPoint,
    },
    rules::Rules,
};

/// A committed command. Every node decides it with the same result.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Entry {
    /// Log index; the commands of one log record share it.
    pub rev: u64,
    /// The leader's clock when it packed the record.
    pub proposed_at: Timestamp,
    pub proposal: Proposal,
}

/// A command on its way to the log.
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

/// A repeated call with the same key gets the first call's answer.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Serialize, Deserialize)]
pub struct Idempotency {
    /// Hash of the key and its scope.
    pub key: IdempotencyKey,
    /// Hash of the request. The same key with another request is rejected.
    pub request: u64,
}

/// A request to change the state, which the rules may reject. Stored in the log: variants are only ever added
/// at the end.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub enum Command {
    /// Starts a run.
    CreateRun(Box<CreateRun>),
    /// Cancels a run; its running attempts get the grace time to finish.
    CancelRun {
        run: RunId,
        reason: Text,
    },
    /// Pauses a run: no new attempts start.
    PauseRun {
        run: RunId,
    },
    ResumeRun {
        run: RunId,
    },
    /// Creates all tasks or none. A task may depend on earlier ones of the list.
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
        /// Delay before the next attempt that the worker asks for.
        retry_after: Option<Duration>,
    },
    /// Registers a component, or changes its registration.
    RegisterComponent(Box<RegisterComponent>),
    /// Opens a session of a component; a newer session replaces the old one.
    ConnectComponent {
        component: ComponentId,
        session: SessionId,
        node: NodeId,
        /// Attempts that the component still works on; its other attempts are lost.
        held: Vec<HeldAttempt>,
    },
    /// Ends a session.
    EndSession {
        component: ComponentId,
        /// Ignored if the component has a newer session.
        session: SessionId,
        end: SessionEnd,
    },
    /// Marks the sessions of a node as lost, because the node has left or restarted.
    EndNodeSessions {
        node: NodeId,
        /// Sessions that the node still has.
        except: Vec<SessionId>,
    },
    /// Assigns no new tasks to a component.
    DrainComponent {
        component: ComponentId,
        /// Attempts that have not ended after this time are lost.
        within: Option<Duration>,
    },
    /// Removes a component; its attempts are lost.
    DeregisterComponent {
        component: ComponentId,
    },
    /// The leader reports the result of expressions.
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
    /// Ends a run and its children immediately, without grace time or handlers.
    TerminateRun {
        run: RunId,
        reason: Text,
    },
    /// Sends a signal to a run, which keeps it until a step takes it.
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
    /// The leader reports the reply to a message that a step sent, or why there is none.
    FinishMessage {
        run: RunId,
        step: StepIx,
        reply: Result<Json, Failure>,
    },
    /// An attempt sent no heartbeat in time. The node that holds the component's session reports this.
    ExpireHeartbeat {
        task: TaskId,
        token: Token,
    },
    /// Changes the priority of a task that is not running.
    SetTaskPriority {
        task: TaskId,
        priority: Priority,
    },
    /// Assigns no more tasks of an action; running attempts continue.
    PauseAction {
        action: ActionName,
    },
    ResumeAction {
        action: ActionName,
    },
    /// Removes tasks from the dead-letter list for good.
    DropDeadTasks {
        which: DeadSelection,
    },
    /// The leader reports work that nothing can wake.
    ReportStuck {
        /// One sentence for each finding; empty if there is none any more.
        found: BTreeSet<Text>,
    },
    /// Stores a workflow under its name, or a new version of it.
    ApplyWorkflow(Box<ApplyWorkflow>),
    /// Deletes a workflow with its versions and schedules; its runs continue.
    DeleteWorkflow {
        name: WorkflowName,
        /// Condition on its version.
        expect: Expect,
    },
    /// Pauses a workflow: calls by name, schedules and hooks start no new runs.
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
    /// Deletes a schedule; its runs continue.
    DeleteSchedule {
        schedule: ScheduleId,
    },
    /// Pauses a schedule: it starts no runs.
    PauseSchedule {
        schedule: ScheduleId,
    },
    /// Resumes a schedule; instants during the pause start no runs.
    ResumeSchedule {
        schedule: ScheduleId,
    },
    /// Starts a run of a schedule now, whatever its overlap policy.
    TriggerSchedule {
        schedule: ScheduleId,
        /// Generated by the gateway.
        run: RunId,
    },
    /// The leader reports the next instant of a schedule.
    PlanSchedule {
        schedule: ScheduleId,
        /// Version of the schedule that the plan was computed for.
        version: u64,
        /// The instant that the plan was computed from.
        after: Timestamp,
        /// The next instant that can still start a run.
        instant: Timestamp,
        /// Instants between `after` and `instant` that are too late to start a run.
        missed: Option<Missed>,
    },
    /// Deletes ended runs and tasks; rejected if any of them has not ended.
    DeleteEnded(DeleteEnded),
    /// Delivers an event to a step that waits for one.
    GiveEvent {
        run: RunId,
        step: StepIx,
        /// Number of the event.
        seq: u64,
        /// The event as JSON, or why the step's filter cannot be evaluated.
        event: Result<Json, Failure>,
    },
    /// The leader reports that it has processed all events up to this one for triggers and waiting steps.
    FollowEvents {
        upto: Followed,
        /// Events that started no run, although a trigger matched.
        skipped: Vec<SkippedStarts>,
    },
    /// Writes several state keys, all or none.
    Transact(Box<Transaction>),
    /// Creates a named snapshot of the state keys.
    CreateSnapshot(Box<NewSnapshot>),
    /// Restores state keys from a snapshot, in this log entry.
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
    /// A node reports an error outside the log, or a health check.
    Report(Box<TroubleEvent>),
    /// The first command of a cluster that was restored from a backup. It closes all sessions of the old
    /// cluster.
    StartFromBackup {
        /// The new cluster issues no token below this one.
        token_min: Token,
    },
    /// A node still has a session that the cluster had given up, and connects it again. Ignored if the
    /// component has opened a newer session.
    ReconnectComponent {
        component: ComponentId,
        session: SessionId,
        node: NodeId,
        /// Attempts that the component still works on; its other attempts are lost.
        held: Vec<HeldAttempt>,
    },
    /// Switches to a newer version of the rules, after every member has confirmed that it knows them.
    RaiseRules {
        to: Rules,
    },
    /// Like [`Command::FailTask`], with the output that the failed attempt still produced. Written from
    /// [`Rules::V1`] on.
    FailTaskWithOutput {
        task: TaskId,
        token: Token,
        failure: Failure,
        /// Whether the worker considers another attempt useful.
        retryable: bool,
        /// Delay before the next attempt that the worker asks for.
        retry_after: Option<Duration>,
        /// JSON. The output of the last attempt becomes the output of its step.
        output: Json,
    },
    /// Like [`Command::ApplyWorkflow`], with the labels that the workflow gives its runs.
    KeepWorkflow {
        apply: Box<ApplyWorkflow>,
        labels: Labels,
    },
}
