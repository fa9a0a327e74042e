//! The replicated state: tables that track their changes for the disk, and indexes that are rebuilt from the
//! tables.

pub mod access;
pub mod answers;
mod artifact;
pub mod backlog;
mod blob;
pub mod checkpoint;
mod claims;
mod environments;
mod eviction;
mod groups;
pub mod held;
pub(crate) mod identity;
pub mod indexes;
mod job;
pub mod listed;
pub mod scheduling;
pub(crate) mod seal;
mod shares;
pub mod table;
pub(crate) mod waiting_handlers;

use alloc::{
    collections::{BTreeMap, BTreeSet},
    sync::Arc,
    vec::Vec,
};
use serde::{Deserialize, Serialize};

use crate::{
    Outcome,
    command::{Idempotency, answer::Answer},
    event::Recorded,
    model::{
        access::{AccessSettings, AccessToken, StoredSecret, TokenId},
        artifact::{Artifact, ArtifactHold, ArtifactId},
        cache::{CacheKey, CachedOutput},
        child::{ForEachItems, ForEachItemsKey},
        component::Component,
        config::ClusterConfig,
        debounce::{DebounceId, DebouncedRun},
        definition::Definition,
        following::{EventCursor, Following},
        ids::{
            ActionName, ComponentId, DefinitionId, RunId, StateKey, StepIx, TaskId, Text, Timestamp, Token,
        },
        key::{KeyRecord, VersionRecord},
        message::{DeadMessage, MessageId, MessagePlace, QueuedMessage},
        names::{ScheduleId, WorkflowName},
        run::Run,
        schedule::Schedule,
        scheduling::SchedulerRow,
        snapshot::{SavedKey, SavedPlace, Snapshot, SnapshotId},
        task::{DeadTask, Task},
        workflow::{RunLabels, Workflow, WorkflowVersion},
        workspace::{Workspace, WorkspaceKey},
    },
    state::{
        answers::Answers,
        backlog::ActionBacklog,
        indexes::{Counts, Indexes},
        table::Table,
    },
};

/// Everything that the nodes of the cluster agree on.
#[derive(Debug, Clone, Default)]
pub struct State {
    pub meta: Meta,
    /// The live runs. Runs that have ended are in the archive.
    pub runs: Table<RunId, Run>,
    /// Live tasks. When a task ends, it is deleted if it belongs to a step, and archived otherwise.
    pub tasks: Table<TaskId, Task>,
    pub components: Table<ComponentId, Component>,
    /// Named snapshots of the state keys, by number.
    pub snapshots: Table<u64, Snapshot>,
    /// Old records of state keys, saved for snapshots. A record is saved only if its key changes after the
    /// snapshot was created.
    pub saved: Table<SavedPlace, SavedKey>,
    /// Durable messages in the queues of their components.
    pub messages: Table<MessagePlace, QueuedMessage>,
    /// Durable messages on the dead-letter list.
    pub dead_messages: Table<MessageId, DeadMessage>,
    /// State keys with their current values.
    pub keys: Table<StateKey, KeyRecord>,
    /// The versions of state keys. These rows exist only in the archive.
    pub versions: Table<(StateKey, u64), VersionRecord>,
    /// The definitions in use by live runs or by the latest version of a workflow. A limited number of unused
    /// definitions is kept too.
    pub definitions: Table<DefinitionId, Definition>,
    /// The items of running `foreach` steps. They move to the archive when their step ends.
    pub foreach_items: Table<ForEachItemsKey, ForEachItems>,
    /// The entries of the journals of tasks. These rows exist only in the archive.
    pub journal_entries: Table<crate::EntryKey, crate::JournalEntry>,
    pub journal_users: Table<TaskId, crate::JournalUsers>,
    pub workflows: Table<WorkflowName, Workflow>,
    /// The versions of workflows. These rows exist only in the archive.
    pub workflow_versions: Table<(WorkflowName, u64), WorkflowVersion>,
    /// The labels that each workflow attaches to its runs.
    pub run_labels: Table<WorkflowName, RunLabels>,
    /// The runs that triggers with `debounce` hold back.
    pub debounced: Table<DebounceId, DebouncedRun>,
    /// The last deliveries of each hook and repository.
    pub deliveries: Table<Text, crate::DeliveryLog>,
    /// By the name of the repository.
    pub intakes: Table<Text, crate::Intake>,
    /// By the names of the repository and the ref.
    pub heads: Table<Text, crate::Head>,
    pub statuses: Table<Text, crate::CommitStatus>,
    /// By [`WorkKey::text`](crate::WorkKey::text).
    pub work_items: Table<Text, crate::WorkItem>,
    pub schedules: Table<ScheduleId, Schedule>,
    /// The workspaces of live runs, and of ended runs until they expire.
    pub workspaces: Table<WorkspaceKey, Workspace>,
    /// The state of rate limits, fairness keys and absent disks.
    pub scheduler: Table<Text, SchedulerRow>,
    /// The artifacts and the caches of files.
    pub artifacts: Table<ArtifactId, Artifact>,
    /// For each live or archived run, the runs whose artifacts it keeps.
    pub artifact_holds: Table<RunId, ArtifactHold>,
    /// Has one row, or none if the access mode was never changed.
    pub access_settings: Table<u64, AccessSettings>,
    /// Tokens, browser sessions and invitations.
    pub tokens: Table<TokenId, AccessToken>,
    pub grantees: Table<Text, crate::Grantee>,
    pub secrets: Table<Text, StoredSecret>,
    pub sealed_settings: Table<Text, crate::SealedSetting>,
    pub repositories: Table<Text, crate::Repository>,
    pub environments: Table<Text, crate::Environment>,
    /// Cached outputs of steps.
    pub outputs: Table<CacheKey, CachedOutput>,
    /// The accounts of budgets.
    pub accounts: Table<StateKey, crate::Account>,
    /// The costs of live and archived tasks and steps.
    pub costs: Table<TaskId, crate::Cost>,
    /// The cost of each live or archived run that has one, with its child runs.
    pub run_costs: Table<RunId, crate::MicroUsd>,
    /// The live or archived runs whose cost includes a guess.
    pub guesses: Table<RunId, crate::Guess>,
    /// Events and answers that the store has not taken yet.
    pub journal: Journal,
    /// The dead-letter list: standalone tasks that failed permanently.
    pub dead: Table<TaskId, DeadTask>,
    pub(crate) answers: Answers,
    pub(crate) indexes: Indexes,
}

/// Settings and counters, which are stored together as one row.
#[derive(Debug, Clone, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct Meta {
    /// The version number of the active rules. See [`Rules`](crate::Rules).
    pub version: u32,
    /// The clock of the state machine, which is the highest timestamp of any applied entry.
    pub now: Timestamp,
    /// Log index of the last entry.
    pub rev: u64,
    /// The sequence number of the last event.
    pub seq: u64,
    /// The last fencing token that was issued.
    pub token: Token,
    pub config: Arc<ClusterConfig>,
    /// The paused actions. Their tasks are not assigned to workers.
    pub paused_actions: Arc<BTreeSet<ActionName>>,
    /// The stuck runs and tasks in the leader's latest report.
    pub stuck: Arc<BTreeSet<Text>>,
    /// The number of tasks that were evicted because the dead-letter list was full.
    pub dead_overflowed: u64,
    /// The leader's progress in matching events against triggers and waiting steps.
    pub followed: EventCursor,
    /// Number of the last durable message.
    pub messages_sent: u64,
    /// Number of the last named snapshot.
    pub snapshots_made: u64,
    /// The highest version among the state keys that were deleted and then evicted. New keys start above this
    /// version, so a recreated key never repeats a version number.
    pub version_forgotten: u64,
}

/// Buffers new events and answers, in order, until the store collects them.
#[derive(Debug, Clone, Default)]
pub struct Journal {
    pub events: Vec<Arc<Recorded>>,
    /// The answers to commands that have an idempotency key.
    pub answers: Vec<AnswerRecord>,
}

/// An answer, stored under its idempotency key.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct AnswerRecord {
    pub idempotency: Idempotency,
    /// Log index of the entry.
    pub rev: u64,
    pub at: Timestamp,
    pub answer: Answer,
}

impl State {
    /// Restores an answer from disk. Answers must be restored in log order. The disk may still hold answers
    /// that had been evicted from memory. To drop them again, this method first runs the eviction with the
    /// timestamp of `record`.
    pub fn restore_answer(&mut self, record: AnswerRecord) {
        self.answers.expire(record.at);
        self.answers.insert(&record);
    }

    /// The outcome of an earlier, identical call, if its answer is still stored.
    pub fn earlier_outcome(&self, idempotency: &Idempotency) -> Option<Outcome> {
        let known = self.answers.get(&idempotency.key).filter(|known| known.idempotency == *idempotency)?;
        Some(Outcome { rev: known.rev, replayed: true, result: Ok(known.answer) })
    }

    /// Rebuilds the indexes; must be called after all rows were restored.
    pub fn restore_indexes(&mut self) {
        self.indexes = Indexes::of(self);
    }

    /// Returns the lowest log index whose answers must be kept. Older answers have expired and may be deleted
    /// from the disk.
    pub fn answers_rev_min(&self) -> u64 {
        self.answers.oldest_rev().unwrap_or(self.meta.rev)
    }

    pub fn oldest_answer_at(&self) -> Option<Timestamp> {
        self.answers.oldest_at()
    }

    pub fn config(&self) -> &Arc<ClusterConfig> {
        &self.meta.config
    }

    /// When the next deadline passes.
    pub fn next_due(&self) -> Option<Timestamp> {
        self.indexes.next_due()
    }

    pub fn counts(&self) -> Counts {
        self.indexes.counts(self)
    }

    /// Tasks with a running attempt, by component.
    pub fn running(&self) -> &BTreeMap<ComponentId, BTreeSet<TaskId>> {
        self.indexes.running()
    }

    pub fn snapshot(&self, id: SnapshotId) -> Option<&Snapshot> {
        self.snapshots.iter().map(|(_, snapshot)| snapshot).find(|snapshot| snapshot.id == id)
    }

    /// Returns up to `count` steps that are waiting for an approval. The list is sorted by run and position,
    /// and begins at `from`.
    pub fn approvals(&self, from: (RunId, StepIx), count: usize) -> Vec<(RunId, StepIx)> {
        self.indexes.approvals(from).take(count).collect()
    }

    /// Returns the leader's event cursor, and the steps that are waiting for an event.
    pub fn following(&self) -> Following {
        let awaited = self.indexes.event_waits().collect();
        let last = EventCursor { seq: self.meta.seq, rev: self.meta.rev };
        Following { followed: self.meta.followed, last, awaited }
    }

    /// The top-level runs that count towards `maxConcurrentWorkflows`, oldest first.
    pub fn executing_runs(&self) -> impl Iterator<Item = RunId> + '_ {
        self.indexes.executing_runs()
    }

    /// Returns the workload of each action that is paused, has live tasks, or has free slots.
    pub fn backlog(&self) -> BTreeMap<ActionName, ActionBacklog> {
        self.indexes.backlog(self)
    }

    /// The live runs that a commit has caused, at any depth, sorted by id.
    pub fn runs_with_commit(&self) -> impl Iterator<Item = &Run> {
        self.indexes.subsets.with_commit.iter().filter_map(move |id| self.runs.get(id))
    }

    /// The steps of [`State::runs_with_commit`] that are waiting for an approval.
    pub fn approvals_with_commit(&self) -> impl Iterator<Item = (RunId, StepIx)> + '_ {
        let of_run = move |id: RunId| self.indexes.approvals((id, 0)).take_while(move |(run, _)| *run == id);
        self.indexes.subsets.with_commit.iter().copied().flat_map(of_run)
    }

    /// Number of rows, events and answers that are not yet written to disk.
    pub fn waiting(&self) -> usize {
        self.runs.waiting()
            + self.tasks.waiting()
            + self.components.waiting()
            + self.keys.waiting()
            + self.versions.waiting()
            + self.definitions.waiting()
            + self.foreach_items.waiting()
            + self.journal_entries.waiting()
            + self.journal_users.waiting()
            + self.dead.waiting()
            + self.workflows.waiting()
            + self.workflow_versions.waiting()
            + self.run_labels.waiting()
            + self.workspaces.waiting()
            + self.scheduler.waiting()
            + self.debounced.waiting()
            + self.deliveries.waiting()
            + self.intakes.waiting()
            + self.heads.waiting()
            + self.work_items.waiting()
            + self.statuses.waiting()
            + self.schedules.waiting()
            + self.outputs.waiting()
            + self.accounts.waiting()
            + self.costs.waiting()
            + self.run_costs.waiting()
            + self.guesses.waiting()
            + self.artifacts.waiting()
            + self.artifact_holds.waiting()
            + self.snapshots.waiting()
            + self.saved.waiting()
            + self.access_settings.waiting()
            + self.tokens.waiting()
            + self.grantees.waiting()
            + self.secrets.waiting()
            + self.sealed_settings.waiting()
            + self.repositories.waiting()
            + self.environments.waiting()
            + self.messages.waiting()
            + self.dead_messages.waiting()
            + self.journal.events.len()
            + self.journal.answers.len()
    }
}
