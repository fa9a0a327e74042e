//! Commands, the table that describes them, and the log entries that carry them.

pub mod access;
pub mod answer;
pub mod description;
mod nesting;
pub mod rejection;
pub mod request;

use alloc::{boxed::Box, collections::BTreeSet, vec::Vec};
use core::time::Duration;
use serde::{Deserialize, Serialize};

use crate::{
    command::access::AccessCommand,
    command::description::{Description, Feature, unaudited},
    command::request::{
        ApplyWorkflow, CreateRun, DeadSelection, DeleteEnded, Expect, NewTask, RegisterComponent,
    },
    model::{
        artifact::ArtifactCommand,
        component::{HeldAttempt, SessionEnd},
        config::ClusterConfig,
        debounce::DebounceRun,
        delivery::{DeliveryCommand, IntakeCommand},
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
        repository::RepositoryCommand,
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

impl Idempotency {
    /// The owner of the keys of all tasks. A retried run has new tasks, which must find the earlier answers.
    pub const TASKS: &str = "task:";

    /// Makes the key specific to a name. Keys are hashes already, so a caller cannot aim at another name's key.
    pub fn owned_by(self, name: &str) -> Idempotency {
        let salt = name.bytes().fold(1, |hash, byte| crate::model::child::mix(hash ^ u64::from(byte)));
        let key = u128::from_be_bytes(self.key.0) ^ u128::from(salt);
        Idempotency { key: IdempotencyKey(key.to_be_bytes()), ..self }
    }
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
    /// Like [`Command::FailTask`], but includes the output of the failed attempt.
    FailTaskWithOutput {
        task: TaskId,
        token: Token,
        failure: Failure,
        /// Whether the worker considers another attempt useful.
        retryable: bool,
        /// The delay that the worker requests before the next attempt.
        retry_after: Option<Duration>,
        /// Becomes the output of the step, unless a later attempt has one.
        output: Json,
    },
    /// Like [`Command::ApplyWorkflow`], but also stores the labels for the workflow's runs.
    ApplyLabelledWorkflow {
        apply: Box<ApplyWorkflow>,
        labels: Labels,
    },
    /// Starts a manual step that is offered.
    PlayStep {
        run: RunId,
        step: StepIx,
    },
    /// Sets declared variables of a run.
    SetVars {
        run: RunId,
        vars: Vec<(Text, Json)>,
    },
    /// Like [`Command::CompleteTask`], but also sets variables of the task's run. If the variables are
    /// invalid, the task fails.
    CompleteTaskWithVars {
        task: TaskId,
        token: Token,
        output: Json,
        vars: Vec<(Text, Json)>,
    },
    /// Holds back the run of a trigger with `debounce`.
    DebounceRun(Box<DebounceRun>),
    /// Like [`Command::PlanSchedule`], but also stores the title of the run.
    PlanTitledSchedule(Box<TitledPlan>),
    /// Like [`Command::TriggerSchedule`], but gives the run a title.
    TriggerTitledSchedule {
        schedule: ScheduleId,
        run: RunId,
        title: Text,
    },
    /// Sets how many attempts of an action may start in any period, or removes that limit.
    LimitAction {
        action: ActionName,
        rate: Option<(u32, Duration)>,
    },
    Artifact(ArtifactCommand),
    Access(Box<AccessCommand>),
    /// Built by [`Command::by`].
    By(Box<access::CommandBy>),
    /// Gives disconnected components and stopping steps their full grace again. A new leader proposes this
    /// command before it advances the time, because no component could reconnect or report without a leader.
    RenewGrace,
    /// Like [`Command::TriggerSchedule`], but gives the run its computed labels.
    TriggerLabelledSchedule {
        schedule: ScheduleId,
        run: RunId,
        labels: Labels,
    },
    /// Keeps this version of a workflow and all older ones from starting runs.
    RetireVersions {
        name: WorkflowName,
        version: u64,
    },
    /// Like [`Command::SetVars`], with the top-level steps whose expressions may read the variables.
    SetVarsWithReaders {
        run: RunId,
        vars: Vec<(Text, Json)>,
        readers: Vec<StepIx>,
    },
    Repository(Box<RepositoryCommand>),
    Delivery(Box<DeliveryCommand>),
    /// A running task asks a person. Asking again with the same key adds no question.
    AskQuestion(Box<crate::AskQuestion>),
    /// Like [`Command::DecideApproval`], with the digest of the request. It also answers questions.
    DecideShown(Box<crate::ShownDecision>),
    Budget(Box<crate::BudgetCommand>),
    /// A worker reports how an attempt has ended. Older rules have a command for each kind of result.
    EndAttempt(Box<crate::AttemptEnd>),
    /// Like [`Command::ConnectComponent`], but a returning process also keeps the attempts that it has not received.
    OpenSession(Box<crate::OpenSession>),
    /// Gives up the absent attempts inside a run, and with them its groups and environments.
    ReleaseRun {
        run: RunId,
    },
    /// The time that an attempt has left by its worker's clock.
    ExtendAttempt {
        task: TaskId,
        token: Token,
        time_left: Duration,
    },
    /// A new leader says how long the cluster had none.
    EndOutage {
        length: Duration,
    },
    Journal(Box<crate::JournalCommand>),
    /// A pool reports the state of the workers of its claims.
    ReportClaims {
        pool: ComponentId,
        reports: alloc::collections::BTreeMap<ComponentId, crate::ClaimReport>,
    },
}

const SCHEDULING: Feature = Feature { rules_min: Rules::V3, name: "a rate limit or fairness key" };

impl Command {
    /// The command's subject, its operation in the audit, and the version of the rules that it needs.
    #[expect(clippy::too_many_lines, reason = "a table: one entry for each command")]
    pub fn describe(&self) -> Description<'_> {
        match self {
            Command::CreateRun(create) => {
                let operation =
                    if create.earlier.is_some() { Operation::RepeatRun } else { Operation::StartRun };
                operation.on_run(create.id).starting(create)
            }
            Command::CancelRun { run, .. } => Operation::CancelRun.on_run(*run),
            Command::PauseRun { run, .. } => Operation::PauseRun.on_run(*run),
            Command::ResumeRun { run, .. } => Operation::ResumeRun.on_run(*run),
            Command::TerminateRun { run, .. } => Operation::TerminateRun.on_run(*run),
            Command::SignalRun { run, .. } => Operation::SignalRun.on_run(*run),
            Command::ReleaseRun { run } => {
                Operation::ReleaseRun.on_run(*run).since(Rules::V7, "releasing a run")
            }
            Command::EndAttempt(_) | Command::ExtendAttempt { .. } => {
                unaudited().since(Rules::V7, "this report")
            }
            Command::EndOutage { .. } => unaudited().since(Rules::V7, "the end of an outage"),
            Command::Journal(_) => unaudited().since(Rules::V7, "a durable function"),
            Command::ReportClaims { .. } => unaudited().since(Rules::V7, "a pool"),
            Command::OpenSession(_) => unaudited().since(Rules::V7, "this session"),
            Command::PlayStep { run, .. } => {
                Operation::PlayStep.on_run(*run).since(Rules::V3, "a manual step")
            }
            Command::SetVars { run, .. } => Operation::SetVars.on_run(*run).since(Rules::V3, "a variable"),
            Command::SetVarsWithReaders { run, .. } => {
                Operation::SetVars.on_run(*run).since(Rules::V5, "a variable")
            }
            Command::DecideApproval { run, approved: true, .. } => Operation::Approve.on_run(*run),
            Command::DecideApproval { run, .. } => Operation::Reject.on_run(*run),
            Command::DecideShown(decision) => {
                let operation = if decision.approved { Operation::Approve } else { Operation::Reject };
                operation.on_run(decision.run).since(Rules::V5, "a decision with a digest")
            }
            Command::AskQuestion(_) => unaudited().since(Rules::V5, "a question"),
            // Children are deleted before their parent, so the requested run is the last one.
            Command::DeleteEnded(delete) => {
                delete.runs.last().map_or_else(unaudited, |run| Operation::DeleteRun.on_run(*run))
            }
            Command::CreateTasks { tasks } => {
                let requeued = tasks.iter().filter_map(|task| task.requeued_from.as_ref());
                let described = match tasks.first() {
                    Some(first) if first.requeued_from.is_some() => Operation::RequeueTask.on_all(requeued),
                    Some(_) => Operation::CreateTask.on_all(tasks.iter().map(|task| &task.id)).frequent(),
                    None => unaudited(),
                };
                tasks.iter().fold(described, |described, task| {
                    described
                        .using(task.scheduling.is_some().then_some(SCHEDULING))
                        .since(task.fields_rules_min(), "this task")
                })
            }
            Command::SetState { key, value: None, .. } => Operation::DeleteState.on(key).frequent(),
            Command::SetState { key, .. } => Operation::SetState.on(key).frequent(),
            Command::Transact(transaction) => {
                Operation::Transact.on_all(transaction.writes.iter().map(|write| &write.key)).frequent()
            }
            Command::Message(MessageCommand::Send(messages)) => {
                Operation::SendMessage.on_all(messages.iter().map(|message| &message.component)).frequent()
            }
            Command::Message(MessageCommand::Requeue(which)) => {
                Operation::RequeueMessage.on_dead_messages(which)
            }
            Command::Message(MessageCommand::Drop(which)) => Operation::DropMessage.on_dead_messages(which),
            Command::DropDeadTasks { which } => Operation::DropTask.on_dead_tasks(which),
            Command::CancelTask { task, .. } => Operation::CancelTask.on(task),
            Command::SetTaskPriority { task, .. } => Operation::SetTaskPriority.on(task),
            Command::PauseAction { action, .. } => Operation::PauseAction.on(action),
            Command::ResumeAction { action, .. } => Operation::ResumeAction.on(action),
            Command::LimitAction { action, .. } => Operation::LimitAction.on(action).using(Some(SCHEDULING)),
            Command::DrainComponent { component, .. } => Operation::DrainComponent.on(component),
            Command::DeregisterComponent { component, .. } => Operation::DeregisterComponent.on(component),
            Command::DeleteWorkflow { name, .. } => Operation::DeleteWorkflow.on(name),
            Command::PauseWorkflow { name, .. } => Operation::PauseWorkflow.on(name),
            Command::ResumeWorkflow { name, .. } => Operation::ResumeWorkflow.on(name),
            Command::RetireVersions { name, .. } => {
                Operation::RetireVersions.on(name).since(Rules::V5, "retiring a version")
            }
            Command::DeleteSchedule { schedule, .. } => Operation::DeleteSchedule.on(schedule),
            Command::PauseSchedule { schedule, .. } => Operation::PauseSchedule.on(schedule),
            Command::ResumeSchedule { schedule, .. } => Operation::ResumeSchedule.on(schedule),
            Command::PostEvent { kind, .. } => Operation::PostEvent.on(kind),
            Command::DeleteSnapshot { snapshot, .. } => Operation::DeleteSnapshot.on(snapshot),
            Command::CreateSnapshot(new) => Operation::CreateSnapshot.on(&new.id),
            Command::RestoreSnapshot(restore) => Operation::RestoreSnapshot.on(&restore.snapshot),
            Command::RegisterComponent(info) => Operation::RegisterComponent.on(&info.id),
            Command::ApplyWorkflow(apply) => apply.describe(),
            Command::ApplyLabelledWorkflow { apply, .. } => apply.describe().since(Rules::V1, "a label"),
            Command::SetSchedule { spec, .. } => Operation::SetSchedule.on(&spec.id),
            Command::TriggerSchedule { schedule, .. } => Operation::TriggerSchedule.on(schedule),
            Command::TriggerLabelledSchedule { schedule, .. } => {
                Operation::TriggerSchedule.on(schedule).since(Rules::V5, "a computed label")
            }
            Command::TriggerTitledSchedule { schedule, .. } => {
                Operation::TriggerSchedule.on(schedule).since(Rules::V3, "a title")
            }
            Command::Artifact(ArtifactCommand::DeleteCache(id)) => {
                Operation::DeleteCache.on(id).since(Rules::V3, "a cache")
            }
            Command::Repository(command) => command.describe().using(Some(Feature::REPOSITORIES)),
            Command::Delivery(command) => command.describe().since(Rules::V5, "a stored delivery"),
            Command::Configure(_) => Operation::Configure.on_cluster(),
            Command::Budget(command) => match &**command {
                crate::BudgetCommand::Raise { key, .. } => {
                    Operation::RaiseBudget.on(key).since(Rules::V5, "raising a budget")
                }
                crate::BudgetCommand::SpendGuess { .. } => unaudited().since(Rules::V6, "a guessed cost"),
                _ => unaudited().since(Rules::V5, "a recorded cost"),
            },
            Command::RaiseRules { .. } => Operation::RaiseRules.on_cluster(),
            Command::By(by) => by.command.describe().since(Rules::V4, "access control"),
            // These commands write audit events of their own.
            Command::Access(command) => match **command {
                AccessCommand::SetSecret { .. } => unaudited().using(Some(Feature::STORING_SECRETS)),
                AccessCommand::SetScopedSecret { .. } => unaudited().using(Some(Feature::REPOSITORIES)),
                AccessCommand::SetSealedSetting { .. } | AccessCommand::RewrapSealedSetting { .. } => {
                    unaudited().since(Rules::V6, "this setting")
                }
                AccessCommand::AddToken(ref new) if !new.repositories.is_empty() => {
                    unaudited().using(Some(Feature::REPOSITORY_TOKENS))
                }
                AccessCommand::AddToken(ref new) if new.roles.contains(&crate::AccessRole::Starter) => {
                    unaudited().since(Rules::V5, "the role `starter`")
                }
                AccessCommand::AddToken(ref new)
                    if new.roles.contains(&crate::AccessRole::Worker) && !new.limits.workflows.is_empty() =>
                {
                    unaudited().since(Rules::V5, "limiting a worker to workflows")
                }
                AccessCommand::DeleteSecret { .. } => unaudited().since(Rules::V4, "deleting a secret"),
                AccessCommand::SignIn(_) => unaudited().using(Some(Feature::SIGN_IN)),
                _ => unaudited().since(Rules::V4, "access control"),
            },
            Command::Artifact(ArtifactCommand::Logs(_)) => unaudited().since(Rules::V5, "a stored log"),
            Command::Artifact(ArtifactCommand::Checkpoint(command)) if command.begins_link() => {
                unaudited().since(Rules::V6, "a chain of checkpoints")
            }
            Command::Artifact(ArtifactCommand::Checkpoint(_)) => unaudited().since(Rules::V5, "a checkpoint"),
            Command::Artifact(ArtifactCommand::MarkFound(_)) => unaudited().since(Rules::V5, "a found file"),
            Command::Artifact(
                ArtifactCommand::FinishCompressed(_)
                | ArtifactCommand::UseCache(_)
                | ArtifactCommand::MakeRoom { .. }
                | ArtifactCommand::Expire { .. },
            ) => unaudited().since(Rules::V6, "the compressed store"),
            Command::Artifact(_) => unaudited().since(Rules::V3, "an artifact or cache"),
            Command::FailTaskWithOutput { .. } => unaudited().since(Rules::V1, "the output of a failure"),
            Command::CompleteTaskWithVars { .. } => unaudited().since(Rules::V3, "a variable"),
            Command::DebounceRun(held) => unaudited().since(Rules::V3, "`debounce`").starting(&held.create),
            Command::RenewGrace => unaudited().since(Rules::V5, "a renewed grace"),
            Command::PlanTitledSchedule(plan) => {
                unaudited().since(plan.fields_rules_min().max(Rules::V3), "a title")
            }
            Command::RecordEvaluation { evaluation, .. } => {
                unaudited().since(evaluation.rules_min(), "this step")
            }
            Command::Message(MessageCommand::Acknowledge { .. } | MessageCommand::Return { .. })
            | Command::CompleteTask { .. }
            | Command::FailTask { .. }
            | Command::ConnectComponent { .. }
            | Command::ReconnectComponent { .. }
            | Command::EndSession { .. }
            | Command::EndNodeSessions { .. }
            | Command::FinishMessage { .. }
            | Command::ExpireHeartbeat { .. }
            | Command::ReportStuck { .. }
            | Command::PlanSchedule { .. }
            | Command::DeliverEvent { .. }
            | Command::FollowEvents { .. }
            | Command::StartFromBackup { .. }
            | Command::AdvanceTime
            | Command::Report(_) => unaudited(),
        }
    }
}

impl ApplyWorkflow {
    fn describe(&self) -> Description<'_> {
        Operation::ApplyWorkflow.on(&self.name).using(Some(Feature::of_workflow(&self.definition)))
    }
}

impl RepositoryCommand {
    fn describe(&self) -> Description<'_> {
        match self {
            RepositoryCommand::Put { name, settings, .. } => Operation::SetRepository
                .on(name)
                .using(settings.has_public_badge.then_some(Feature::PUBLIC_BADGE))
                .using(settings.has_public_runs.then_some(Feature::PUBLIC_RUNS))
                .using(
                    (settings.limits != crate::RepositoryLimits::default())
                        .then_some(Feature::REPOSITORY_LIMITS),
                )
                .using(
                    (settings.agent_fork.is_some() || settings.shares_secrets_with_agents)
                        .then_some(Feature::AGENT_SECRETS),
                )
                .using(settings.linear.is_some().then_some(Feature::TRACKER))
                .since(settings.fields_rules_min(), "the id of a repository")
                .since(settings.grants.fields_rules_min(), Feature::SUBMODULE_GRANTS.name),
            RepositoryCommand::Remove { name } => Operation::RemoveRepository.on(name),
            RepositoryCommand::SetEnvironment { name, change, .. } => Operation::SetEnvironment
                .on(name)
                .since(change.fields_rules_min(), "this setting of an environment"),
            RepositoryCommand::RemoveEnvironment { name, .. } => Operation::RemoveEnvironment.on(name),
            RepositoryCommand::ReleaseEnvironment { name, .. } => {
                Operation::SetEnvironment.on(name).since(Rules::V6, "the release of an environment")
            }
            RepositoryCommand::PauseSchedule { schedule } => {
                Operation::PauseSchedule.on(schedule).since(Rules::V6, "pausing a repository's schedule")
            }
            RepositoryCommand::ResumeSchedule { schedule, .. } => {
                Operation::ResumeSchedule.on(schedule).since(Rules::V6, "resuming a repository's schedule")
            }
            RepositoryCommand::Rewrap { .. } => unaudited(),
        }
    }
}

impl DeliveryCommand {
    fn describe(&self) -> Description<'_> {
        use crate::{Lineage, RefChange};
        match self {
            DeliveryCommand::Intake {
                command:
                    IntakeCommand::ReportLineage {
                        lineage: Lineage::Diverged | Lineage::Red | Lineage::Untested | Lineage::Ambiguous,
                        ..
                    },
                ..
            } => unaudited().since(Rules::V7, "this lineage"),
            DeliveryCommand::Intake { command: IntakeCommand::Receive(pending), .. }
                if pending.change == RefChange::FailedOnHost =>
            {
                unaudited().since(Rules::V7, "the failure of a workflow of the host")
            }
            DeliveryCommand::Intake { command: IntakeCommand::Work(_), .. } => {
                unaudited().since(Rules::V7, "the work on an issue")
            }
            // Only a manual run has a caller.
            DeliveryCommand::Intake { repo, command: IntakeCommand::Receive(pending), .. } => {
                Operation::RunRepository
                    .on(repo)
                    .since(pending.fields_rules_min(), "a run with inputs or a commit")
            }
            DeliveryCommand::Intake { command: IntakeCommand::Start { create, .. }, .. } => {
                let rules_min = create.origin.git.as_ref().map_or(Rules::V0, |git| git.fields_rules_min());
                unaudited().since(rules_min, "this run")
            }
            DeliveryCommand::Intake {
                command:
                    IntakeCommand::Mark { .. }
                    | IntakeCommand::ReportLineage { .. }
                    | IntakeCommand::LeaveQueue { .. }
                    | IntakeCommand::EndStatusCheck
                    | IntakeCommand::WakeMerges { .. },
                ..
            } => unaudited().since(Rules::V6, "this call"),
            DeliveryCommand::Intake { .. }
            | DeliveryCommand::Record { .. }
            | DeliveryCommand::CloseStatus { .. } => unaudited(),
        }
    }
}

macro_rules! operations {
    ($($variant:ident => $name:literal,)+) => {
        /// The kind of an accepted command in the audit. It is stored, so add new variants only at the end.
        #[derive(Debug, Clone, Copy, PartialEq, Eq, Serialize, Deserialize)]
        pub enum Operation {
            $($variant,)+
        }

        impl Operation {
            /// The name that users see.
            pub fn name(self) -> &'static str {
                match self {
                    $(Operation::$variant => $name,)+
                }
            }
        }
    };
}

operations! {
    StartRun => "run.start",
    RepeatRun => "run.repeat",
    CancelRun => "run.cancel",
    PauseRun => "run.pause",
    ResumeRun => "run.resume",
    TerminateRun => "run.terminate",
    SignalRun => "run.signal",
    PlayStep => "run.play",
    SetVars => "run.setVars",
    DeleteRun => "run.delete",
    Approve => "approval.approve",
    Reject => "approval.reject",
    CreateTask => "task.create",
    CancelTask => "task.cancel",
    SetTaskPriority => "task.setPriority",
    RequeueTask => "task.requeue",
    DropTask => "task.drop",
    PauseAction => "action.pause",
    ResumeAction => "action.resume",
    LimitAction => "action.limit",
    RegisterComponent => "component.register",
    DrainComponent => "component.drain",
    DeregisterComponent => "component.deregister",
    ApplyWorkflow => "workflow.apply",
    DeleteWorkflow => "workflow.delete",
    PauseWorkflow => "workflow.pause",
    ResumeWorkflow => "workflow.resume",
    SetSchedule => "schedule.set",
    DeleteSchedule => "schedule.delete",
    PauseSchedule => "schedule.pause",
    ResumeSchedule => "schedule.resume",
    TriggerSchedule => "schedule.trigger",
    SetState => "state.set",
    DeleteState => "state.delete",
    Transact => "state.transact",
    CreateSnapshot => "snapshot.create",
    RestoreSnapshot => "snapshot.restore",
    DeleteSnapshot => "snapshot.delete",
    SendMessage => "message.send",
    RequeueMessage => "message.requeue",
    DropMessage => "message.drop",
    PostEvent => "event.post",
    DeleteCache => "cache.delete",
    Configure => "cluster.configure",
    RaiseRules => "cluster.upgrade",
    RetireVersions => "workflow.retire",
    SetRepository => "repository.set",
    RemoveRepository => "repository.remove",
    RunRepository => "repository.run",
    SetEnvironment => "environment.set",
    RemoveEnvironment => "environment.remove",
    ActForRun => "run.act",
    RaiseBudget => "budget.raise",
    ReleaseRun => "run.release",
}
