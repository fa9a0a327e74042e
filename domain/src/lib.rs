//! The replicated state machine of the orchestrator. Its rules govern all changes to runs, tasks, components
//! and state keys. All nodes must compute the same state, so this crate uses no clock, randomness, IO, JSON
//! parser or floats.
//!
//! A run or task is *live* until it ends. A top-level run needs a *run slot* to execute, and the cluster has
//! `maxConcurrentWorkflows` such slots. A run that is only waiting is *suspended* and releases its slot.

#![no_std]
extern crate alloc;

mod apply;
mod command;
mod decide;
mod effect;
mod event;
mod evolve;
mod model;
mod react;
mod replica;
mod rules;
mod state;
mod stored;
#[cfg(test)]
mod tests;

pub mod pattern;
pub mod ref_pattern;

pub use crate::apply::{Applied, apply};
pub use crate::command::access::{AccessCommand, AccessRejection, Caller, CommandBy, NewToken};
pub use crate::command::answer::{Answer, Outcome, Unavailable};
pub use crate::command::description::{Description, Feature};
pub use crate::command::rejection::{Limited, Rejection, RequestedTransition};
pub use crate::command::request::{
    ApplyWorkflow, CreateRun, DeadSelection, DeleteEnded, Dependency, Expect, NewTask, RegisterComponent,
};
pub use crate::command::{Command, Entry, Idempotency, Operation, Proposal};
pub use crate::decide::groups::OUTDATED;
pub use crate::decide::truncate::shorten_printed;
pub use crate::effect::{Effect, outstanding};
pub use crate::event::{Event, Recorded};
pub use crate::model::access::{
    AccessMode, AccessRole, AccessRows, AccessSettings, AccessToken, LOCAL_NAME, Permissions,
    RepositoryRoles, RepositorySelector, STARTERS_LABEL, Sealed, SealedSetting, SecretScope, StoredSecret,
    TokenHash, TokenId, TokenKind, TokenLimits, USER_LABEL,
};
pub use crate::model::action::ActionFacts;
pub use crate::model::approval::{ApprovalBinding, ShownDecision};
pub use crate::model::artifact::{
    Artifact, ArtifactCommand, ArtifactContent, ArtifactDeletion, ArtifactEvent, ArtifactHold, ArtifactId,
    ArtifactKind, ArtifactLimits, ArtifactPlace, ArtifactRejection, ArtifactUpload, CacheUse,
};
pub use crate::model::attempt::{
    Absence, AttemptEnd, AttemptEvent, AttemptResult, FailureReport, FormerProcess, Interruption,
    Interruptions, NoVerdict, OpenSession, Reassign, Unfit, Wait,
};
pub use crate::model::audit::{
    AccessEvent, AccessFact, AuditSeries, Author, Note, Refusals, RefusedCalls, Subject,
};
pub use crate::model::blob::{BlobOwner, Compressed, FinishCompressed, FrameStart, ZstdStream};
pub use crate::model::budget::{
    Account, Balance, BudgetCommand, BudgetEvent, BudgetScope, BudgetTerms, CarriedBalance, Cost, Guess,
    Meter, MicroUsd,
};
pub use crate::model::cache::{CACHE_SCOPE_LABEL, CacheEvent, CacheKey, CacheScope, CachedOutput};
pub use crate::model::check::{Check, Checks};
pub use crate::model::checkpoint::{
    Checkpoint, CheckpointCommand, CheckpointLink, CheckpointOwner, CheckpointPart, CheckpointSubject,
    WorkspaceCheckpoint,
};
pub use crate::model::child::{
    CHUNK_ITEMS, Earlier, ForEachItem, ForEachItems, ForEachItemsKey, ForEachProgress, Handling, Item, Job,
    Parent, Repeat, ReusedItems, Role,
};
pub use crate::model::claim::{Claim, ClaimEvent, ClaimId, ClaimReport, ClaimState, ContainerFault};
pub use crate::model::commit_status::{CommitStatus, Mark, StatusMark, StatusRun};
pub use crate::model::component::{Component, ComponentStatus, HeldAttempt, Session, SessionEnd, TaskSource};
pub use crate::model::component::{FORKS_LABEL, provider_label};
pub use crate::model::config::{ClusterConfig, ConfigError, Switches};
pub use crate::model::control::{FlowEvent, Manual, RunFlow, Stopped};
pub use crate::model::debounce::{DebounceId, DebounceRun, DebouncedRun};
pub use crate::model::definition::{
    Cache, Concurrency, Definition, Handlers, OnConflict, OnFalse, OnTimeout, Retry, StepDef, StepKind,
};
pub use crate::model::definition::{StepOptions, WorkflowOptions};
pub use crate::model::delivery::{
    Delivery, DeliveryCommand, DeliveryEvent, DeliveryLog, DeliveryResult, DeliverySource, DeliveryVia,
    FileSchedule, FileScheduleKey, Head, HeadChange, Intake, IntakeCommand, Occurrence, PendingDelivery,
    RefChange,
};
pub use crate::model::environment::{
    Deployment, DeploymentStatus, Environment, Lineage, Protection, ProtectionChange,
};
pub use crate::model::evaluation::{ChildStart, ContinuedChild, Evaluation};
pub use crate::model::flow::{Block, Join, Loop, Stop, StopAs, TemplateUse, join_of};
pub use crate::model::following::{
    AwaitedEvent, EventCursor, EventInbox, EventWait, Following, SkippedStartCause, SkippedStarts,
};
pub use crate::model::git::{DeploymentOrder, GitEvent, GitOrigin, Trust};
pub use crate::model::group::{Age, GroupScope, HeldGroup, Membership, NewestHolder};
pub use crate::model::health::{ErrorContext, HealthEvent, HealthReport};
pub use crate::model::highlights::{FailedStep, Highlights};
pub use crate::model::ids::{
    ActionName, BadId, BlockIx, ComponentId, DefinitionId, IdempotencyKey, Json, Labels, NodeId, Priority,
    RunId, SessionId, StateKey, StepIx, TaskId, Text, Timestamp, Token,
};
pub use crate::model::job::{JobEvent, JobRecord, JobStep, JobTurn, StepFiles, TaskJob};
pub use crate::model::journal::{
    Awaited, Calls, EntryKey, EntryKind, EntryName, EntryState, JournalChange, JournalCommand, JournalEntry,
    JournalEvent, JournalSpan, JournalUsers, NewEntry, OpenWait, Stopping, TaskJournal, WriteJournal,
};
pub use crate::model::key::{
    ChangeOrigin, KeyChange, KeyRecord, KeyWrite, Transaction, VersionGap, VersionRecord,
};
pub use crate::model::log_bundle::{
    LogBundle, LogCommand, LogExpiry, LogPiece, LogSource, LogsChanged, StoreLogs,
};
pub use crate::model::mailbox::{Mailbox, Signal, SignalEvent};
pub use crate::model::message::{
    DeadMessage, DeadMessages, MessageCommand, MessageDelivery, MessageEvent, MessageId, MessagePlace,
    NewMessage, QueuedMessage,
};
pub use crate::model::names::{ScheduleId, WorkflowName};
pub use crate::model::question::{
    AskQuestion, OpenQuestion, Question, QuestionChange, QuestionEvent, QuestionStatus, Questions,
    TASK_PARKED,
};
pub use crate::model::repository::{
    AgentFork, Grants, HostKind, LinearTeam, Repository, RepositoryCommand, RepositoryEvent,
    RepositoryRejection, RepositorySettings,
};
pub use crate::model::reservation::WorkerTokens;
pub use crate::model::rights::{NOT_GRANTED, Rights};
pub use crate::model::round::{BlockProgress, BlockStart, ContinuedBlock, Round, RunExtension};
pub use crate::model::run::{Conclusion, Failure, Group, LostWork, Run, RunStatus};
pub use crate::model::run_number::RunNumbers;
pub use crate::model::schedule::{
    DueReason, Missed, Overlap, Schedule, ScheduleEvent, ScheduleSpec, SkipCause, Started, TitledPlan,
};
pub use crate::model::scheduling::{
    BadScheduling, Fairness, Placement, RateLimit, RateWindow, Rotation, SchedulerRow, Scheduling,
    SchedulingEvent, TurnKey, WorkspaceUse,
};
pub use crate::model::seal::{FilesAt, Losses, Restart, Reuse, Seals, StepWork};
pub use crate::model::share::{LastTurns, Load, RepositoryLimits, Resource, Share};
pub use crate::model::sign_in::{
    Grantee, NewGrant, NewSignIn, SignIn, SignInCommand, SignInFact, SignInRejection,
};
pub use crate::model::snapshot::{
    NewSnapshot, RestoreSnapshot, SavedKey, SavedPlace, Snapshot, SnapshotEvent, SnapshotId, SnapshotMaker,
};
pub use crate::model::step::{Decision, EvalPoint, Skip, Step, StepCache, StepOutcome, StepStatus, Work};
pub use crate::model::task::{
    Assignment, Attempt, CancelRequest, DeadTask, Overdue, Task, TaskStatus, WakeUp,
};
pub use crate::model::work_item::{
    Advice, Blocker, BlockerState, IssueId, Plan, PlanApproval, PlanFeedback, PlanLink, PlanTask, RoundCause,
    RoundNote, StepNote, Tally, TaskChange, Ticket, TicketLabel, Vouch, WaitsOn, WorkChange, WorkCommand,
    WorkHold, WorkItem, WorkKey, WorkOutcome, WorkPull, WorkRequest, WorkRound, WorkRun, WorkStage,
    WorkSubject, WorkWait,
};
pub use crate::model::workflow::{
    Origin, RunLabels, StartedBy, TITLE_LABEL, Workflow, WorkflowEvent, WorkflowRef, WorkflowVersion,
};
pub use crate::model::workspace::{TaskWorkspace, WORKSPACE_LOST, Workspace, WorkspaceKey, WorkspaceStatus};
pub use crate::replica::{EventPage, Leadership, RetentionCursor, RetentionLimits, Unreadable};
pub use crate::rules::{RuleChange, Rules};
pub use crate::state::backlog::{ActionBacklog, Demand};
pub use crate::state::checkpoint::Continuation;
pub use crate::state::held::{Held, Packed, PackedSummary, Packer};
pub use crate::state::identity::{DeploymentIdentity, NoIdentity};
pub use crate::state::indexes::{Counts, StuckSearch};
pub use crate::state::listed::{Facet, Listed};
pub use crate::state::scheduling::{Obstacle, Obstacles};
pub use crate::state::table::{Change, Row, Table};
pub use crate::state::waiting_handlers::{AwaitedWork, HandlerWait};
pub use crate::state::{AnswerRecord, Journal, Meta, State};
