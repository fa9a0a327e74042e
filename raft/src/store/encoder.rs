//! Encodes the changes of the state as one database write. Also maintains the state hash, which is used to
//! compare replicas. The hash excludes events, the audit and the answers to idempotent requests, because each
//! node groups and trims them independently.

use std::{collections::HashMap, sync::Arc, time::Duration};

use orc_domain::{
    AccessSettings, AccessToken, AnswerRecord, Artifact, ArtifactHold, ArtifactId, CacheKey, CachedOutput,
    Change, CommitStatus, Component, ComponentId, DeadMessage, DeadTask, DebounceId, DebouncedRun,
    Definition, DefinitionId, DeliveryLog, ForEachItems, ForEachItemsKey, Intake, KeyRecord, MessageId,
    MessagePlace, Meta, QueuedMessage, Recorded, Repository, Run, RunId, RunLabels, SavedKey, SavedPlace,
    Schedule, ScheduleId, SchedulerRow, Snapshot, State, StateKey, StoredSecret, Task, TaskId, Text,
    Timestamp, TokenId, VersionRecord, Workflow, WorkflowName, WorkflowVersion, Workspace, WorkspaceKey,
};
use rocksdb::WriteBatch;

use super::{
    apply::AppliedPosition,
    audit::AuditWriter,
    disk::StateDisk,
    hash::row_hash,
    index::{self, CountChanges, Indexed},
    keys::{self, RowKey, Rows},
    open::EventRetention,
    rocks::first_within,
};
use crate::{
    codec::{self, AnswerRow, EventRow, Gone, Position, Stored},
    error::ReadError,
};

/// The maximum number of events or answers in one row.
const ROW_MAX: usize = 512;
/// Old events and answers are deleted in batches of this size, so that deletions are rare. For answers, the
/// size is measured in log indexes.
const TRIM_STEP: u64 = 16_384;
/// How often to check for expired events.
const AGE_STEP: Duration = Duration::from_secs(60);
const RESERVED_BYTES_MAX: usize = 16 << 20;

/// The changes since the last write. They always cover whole log entries.
pub struct Changes {
    pub runs: Vec<Change<RunId, Run>>,
    pub tasks: Vec<Change<TaskId, Task>>,
    pub components: Vec<Change<ComponentId, Component>>,
    pub keys: Vec<Change<StateKey, KeyRecord>>,
    pub versions: Vec<Change<(StateKey, u64), VersionRecord>>,
    pub definitions: Vec<Change<DefinitionId, Definition>>,
    pub foreach_items: Vec<Change<ForEachItemsKey, ForEachItems>>,
    pub dead: Vec<Change<TaskId, DeadTask>>,
    pub workflows: Vec<Change<WorkflowName, Workflow>>,
    pub workflow_versions: Vec<Change<(WorkflowName, u64), WorkflowVersion>>,
    pub schedules: Vec<Change<ScheduleId, Schedule>>,
    pub outputs: Vec<Change<CacheKey, CachedOutput>>,
    pub snapshots: Vec<Change<u64, Snapshot>>,
    pub saved: Vec<Change<SavedPlace, SavedKey>>,
    pub messages: Vec<Change<MessagePlace, QueuedMessage>>,
    pub dead_messages: Vec<Change<MessageId, DeadMessage>>,
    pub workspaces: Vec<Change<WorkspaceKey, Workspace>>,
    pub scheduler: Vec<Change<Text, SchedulerRow>>,
    pub artifacts: Vec<Change<ArtifactId, Artifact>>,
    pub artifact_holds: Vec<Change<RunId, ArtifactHold>>,
    pub run_labels: Vec<Change<WorkflowName, RunLabels>>,
    pub debounced: Vec<Change<DebounceId, DebouncedRun>>,
    pub deliveries: Vec<Change<Text, DeliveryLog>>,
    pub intakes: Vec<Change<Text, Intake>>,
    pub accounts: Vec<Change<StateKey, orc_domain::Account>>,
    pub costs: Vec<Change<TaskId, orc_domain::Cost>>,
    pub run_costs: Vec<Change<RunId, orc_domain::MicroUsd>>,
    pub guesses: Vec<Change<RunId, orc_domain::Guess>>,
    pub journal_entries: Vec<Change<orc_domain::EntryKey, orc_domain::JournalEntry>>,
    pub journal_users: Vec<Change<TaskId, orc_domain::JournalUsers>>,
    pub heads: Vec<Change<Text, orc_domain::Head>>,
    pub work_items: Vec<Change<Text, orc_domain::WorkItem>>,
    pub statuses: Vec<Change<Text, CommitStatus>>,
    pub access_settings: Vec<Change<u64, AccessSettings>>,
    pub tokens: Vec<Change<TokenId, AccessToken>>,
    pub secrets: Vec<Change<Text, StoredSecret>>,
    pub sealed_settings: Vec<Change<Text, orc_domain::SealedSetting>>,
    pub repositories: Vec<Change<Text, Repository>>,
    pub environments: Vec<Change<Text, orc_domain::Environment>>,
    pub grantees: Vec<Change<Text, orc_domain::Grantee>>,
    pub events: Vec<Arc<Recorded>>,
    pub answers: Vec<AnswerRecord>,
    pub meta: Meta,
    pub answers_rev_min: u64,
    pub applied_position: AppliedPosition,
}

impl Changes {
    /// Takes the pending changes out of the state.
    pub fn take(state: &mut State, applied_position: AppliedPosition) -> Changes {
        Changes {
            runs: state.runs.drain(),
            tasks: state.tasks.drain(),
            components: state.components.drain(),
            keys: state.keys.drain(),
            versions: state.versions.drain(),
            definitions: state.definitions.drain(),
            foreach_items: state.foreach_items.drain(),
            dead: state.dead.drain(),
            workflows: state.workflows.drain(),
            workflow_versions: state.workflow_versions.drain(),
            schedules: state.schedules.drain(),
            outputs: state.outputs.drain(),
            snapshots: state.snapshots.drain(),
            saved: state.saved.drain(),
            messages: state.messages.drain(),
            dead_messages: state.dead_messages.drain(),
            run_labels: state.run_labels.drain(),
            artifact_holds: state.artifact_holds.drain(),
            artifacts: state.artifacts.drain(),
            workspaces: state.workspaces.drain(),
            scheduler: state.scheduler.drain(),
            debounced: state.debounced.drain(),
            deliveries: state.deliveries.drain(),
            intakes: state.intakes.drain(),
            accounts: state.accounts.drain(),
            costs: state.costs.drain(),
            run_costs: state.run_costs.drain(),
            guesses: state.guesses.drain(),
            journal_entries: state.journal_entries.drain(),
            journal_users: state.journal_users.drain(),
            heads: state.heads.drain(),
            work_items: state.work_items.drain(),
            statuses: state.statuses.drain(),
            access_settings: state.access_settings.drain(),
            tokens: state.tokens.drain(),
            secrets: state.secrets.drain(),
            sealed_settings: state.sealed_settings.drain(),
            repositories: state.repositories.drain(),
            environments: state.environments.drain(),
            grantees: state.grantees.drain(),
            events: std::mem::take(&mut state.journal.events),
            answers: std::mem::take(&mut state.journal.answers),
            meta: state.meta.clone(),
            answers_rev_min: state.answers_rev_min(),
            applied_position,
        }
    }
}

pub struct Encoder {
    position: Position,
    gone: Gone,
    /// The hash of every live row on the disk, by its full key.
    hashes: HashMap<Vec<u8>, u64>,
    /// The sequence number of the first stored event.
    events_first: u64,
    answers_first: u64,
    /// The cluster time of the last check for expired events.
    events_aged: Timestamp,
    /// The adjustments that the current batch makes to the index's row counts.
    counts: CountChanges,
    audit: AuditWriter,
    deleted_bytes: u64,
    /// The size of the last batch. The next one reserves twice as much, because growing copies the batch.
    batch_bytes: usize,
    key: Vec<u8>,
    value: Vec<u8>,
}

impl Encoder {
    /// Creates an encoder for a database at `position`. `gone` lists the removed nodes, and `hashes` holds
    /// the hashes of the live rows.
    pub fn new(position: Position, gone: Gone, hashes: HashMap<Vec<u8>, u64>, events_first: u64) -> Encoder {
        Encoder {
            position,
            gone,
            hashes,
            events_first,
            answers_first: 0,
            events_aged: Timestamp(0),
            counts: CountChanges::new(),
            audit: AuditWriter::default(),
            deleted_bytes: 0,
            batch_bytes: 0,
            key: Vec::new(),
            value: Vec::new(),
        }
    }

    /// The log position that the database has after all encoded batches are written.
    pub fn position(&self) -> &Position {
        &self.position
    }

    /// Returns [`Encoder::position`] in the form that the apply thread uses.
    pub fn applied_position(&self) -> AppliedPosition {
        let (applied, membership) = (self.position.applied(), self.position.membership());
        AppliedPosition { applied, membership, gone: self.gone.clone() }
    }

    /// Frees the hashes of the rows. The encoder must be replaced before the next write.
    pub fn release(&mut self) {
        self.hashes = HashMap::new();
    }

    /// The sequence number of the first retained event.
    pub fn events_first(&self) -> u64 {
        self.events_first
    }

    /// The size of the archived rows that were deleted since the last call.
    pub fn take_deleted_bytes(&mut self) -> u64 {
        std::mem::take(&mut self.deleted_bytes)
    }

    /// Builds one write batch that brings the database up to date.
    pub fn encode(
        &mut self,
        disk: &StateDisk,
        changes: &Changes,
        event_retention: EventRetention,
    ) -> Result<WriteBatch, ReadError> {
        let mut batch = WriteBatch::with_capacity_bytes(RESERVED_BYTES_MAX.min(2 * self.batch_bytes));
        self.table(disk, &mut batch, keys::RUNS, &changes.runs)?;
        self.table(disk, &mut batch, keys::TASKS, &changes.tasks)?;
        self.table(disk, &mut batch, keys::COMPONENTS, &changes.components)?;
        self.table(disk, &mut batch, keys::KEYS, &changes.keys)?;
        self.table(disk, &mut batch, keys::VERSIONS, &changes.versions)?;
        self.table(disk, &mut batch, keys::DEFINITIONS, &changes.definitions)?;
        index::write_counts(&disk.db, &mut batch, std::mem::take(&mut self.counts))?;
        self.table(disk, &mut batch, keys::FOREACH_ITEMS, &changes.foreach_items)?;
        self.table(disk, &mut batch, keys::DEAD, &changes.dead)?;
        self.table(disk, &mut batch, keys::WORKFLOWS, &changes.workflows)?;
        self.table(disk, &mut batch, keys::WORKFLOW_VERSIONS, &changes.workflow_versions)?;
        self.table(disk, &mut batch, keys::SCHEDULES, &changes.schedules)?;
        self.table(disk, &mut batch, keys::OUTPUTS, &changes.outputs)?;
        self.table(disk, &mut batch, keys::SNAPSHOTS, &changes.snapshots)?;
        self.table(disk, &mut batch, keys::SAVED, &changes.saved)?;
        self.table(disk, &mut batch, keys::MESSAGES, &changes.messages)?;
        self.table(disk, &mut batch, keys::DEAD_MESSAGES, &changes.dead_messages)?;
        self.table(disk, &mut batch, keys::RUN_LABELS, &changes.run_labels)?;
        self.table(disk, &mut batch, keys::ARTIFACT_HOLDS, &changes.artifact_holds)?;
        self.table(disk, &mut batch, keys::ARTIFACTS, &changes.artifacts)?;
        self.table(disk, &mut batch, keys::WORKSPACES, &changes.workspaces)?;
        self.table(disk, &mut batch, keys::SCHEDULER, &changes.scheduler)?;
        self.table(disk, &mut batch, keys::ACCESS_SETTINGS, &changes.access_settings)?;
        self.table(disk, &mut batch, keys::TOKENS, &changes.tokens)?;
        self.table(disk, &mut batch, keys::SECRETS, &changes.secrets)?;
        self.table(disk, &mut batch, keys::SEALED_SETTINGS, &changes.sealed_settings)?;
        self.table(disk, &mut batch, keys::REPOSITORIES, &changes.repositories)?;
        self.table(disk, &mut batch, keys::ENVIRONMENTS, &changes.environments)?;
        self.table(disk, &mut batch, keys::GRANTEES, &changes.grantees)?;
        self.table(disk, &mut batch, keys::DEBOUNCED, &changes.debounced)?;
        self.table(disk, &mut batch, keys::DELIVERIES, &changes.deliveries)?;
        self.table(disk, &mut batch, keys::INTAKES, &changes.intakes)?;
        self.table(disk, &mut batch, keys::ACCOUNTS, &changes.accounts)?;
        self.table(disk, &mut batch, keys::COSTS, &changes.costs)?;
        self.table(disk, &mut batch, keys::RUN_COSTS, &changes.run_costs)?;
        self.table(disk, &mut batch, keys::GUESSES, &changes.guesses)?;
        self.table(disk, &mut batch, keys::JOURNAL_ENTRIES, &changes.journal_entries)?;
        self.table(disk, &mut batch, keys::JOURNAL_USERS, &changes.journal_users)?;
        self.table(disk, &mut batch, keys::HEADS, &changes.heads)?;
        self.table(disk, &mut batch, keys::WORK_ITEMS, &changes.work_items)?;
        self.table(disk, &mut batch, keys::STATUSES, &changes.statuses)?;
        self.key.clear();
        self.key.extend_from_slice(&keys::META);
        self.put_live(&mut batch, &changes.meta);
        self.journal(&mut batch, changes);
        self.audit.write(disk, &mut batch, &changes.events, &changes.meta)?;
        self.trim_events(disk, &mut batch, changes, event_retention)?;
        self.trim_answers(&mut batch, changes.answers_rev_min);
        let AppliedPosition { applied, membership, gone } = &changes.applied_position;
        self.position.advance(*applied, membership);
        codec::encode_into(&self.position, &mut self.value);
        batch.put(keys::POSITION, &self.value);
        if *gone != self.gone {
            codec::encode_into(gone, &mut self.value);
            batch.put(keys::GONE, &self.value);
            self.gone.clone_from(gone);
        }
        self.batch_bytes = batch.size_in_bytes();
        Ok(batch)
    }

    fn table<K: RowKey, V: Stored + Indexed>(
        &mut self,
        disk: &StateDisk,
        batch: &mut WriteBatch,
        rows: Rows,
        changes: &[Change<K, V>],
    ) -> Result<(), ReadError> {
        // Archived definitions are not hashed, because they can differ between nodes. A briefly unused definition
        // is archived only on nodes that happen to flush during that time.
        let is_hashed = rows.archive != keys::DEFINITIONS.archive;
        if is_hashed {
            self.remove_archived(disk, batch, rows, changes)?;
        }
        let mut live = Vec::new();
        for change in changes {
            match change {
                Change::Put(key, row) => live.push((key, row)),
                Change::Delete(key) => self.delete_live(batch, rows, key),
                Change::Archive { key, row, was_stored: _ } => {
                    self.delete_live(batch, rows, key);
                    self.set_key(rows.archive, key);
                    codec::encode_into(&**row, &mut self.value);
                    if is_hashed {
                        self.count(row_hash(&self.key, &self.value));
                    }
                    batch.put(&self.key, &self.value);
                    if let (Some(index), Some(entries)) = (rows.index, row.entries()) {
                        entries.put(batch, &mut self.counts, index, key);
                    }
                }
                Change::Forget(key) => {
                    self.set_key(rows.archive, key);
                    batch.delete(&self.key);
                }
            }
        }
        // One batch may both archive a row and reuse its key. Live rows are written last, so that the new row
        // remains. The memtable inserts sorted keys faster.
        live.sort_unstable_by_key(|(key, _)| *key);
        for (key, row) in live {
            self.set_key(rows.live, key);
            self.put_live(batch, &**row);
        }
        Ok(())
    }

    fn set_key<K: RowKey>(&mut self, prefix: u8, key: &K) {
        self.key.clear();
        self.key.push(prefix);
        key.write(&mut self.key);
    }

    fn put_live<V: Stored>(&mut self, batch: &mut WriteBatch, row: &V) {
        codec::encode_into(row, &mut self.value);
        let hash = row_hash(&self.key, &self.value);
        let before = match self.hashes.get_mut(&self.key) {
            Some(slot) => std::mem::replace(slot, hash),
            None => {
                self.hashes.insert(self.key.clone(), hash);
                0
            }
        };
        self.uncount(before);
        self.count(hash);
        batch.put(&self.key, &self.value);
    }

    /// Does nothing if the disk has no such row.
    fn delete_live<K: RowKey>(&mut self, batch: &mut WriteBatch, rows: Rows, key: &K) {
        self.set_key(rows.live, key);
        if let Some(before) = self.hashes.remove(&self.key) {
            self.uncount(before);
            batch.delete(&self.key);
        }
    }

    /// Removes the hashes and the index entries of the archived rows that `changes` replace or delete. Their old
    /// values are not in memory, so they are read from disk.
    fn remove_archived<K: RowKey, V: Stored + Indexed>(
        &mut self,
        disk: &StateDisk,
        batch: &mut WriteBatch,
        rows: Rows,
        changes: &[Change<K, V>],
    ) -> Result<(), ReadError> {
        let affected = changes.iter().filter_map(|change| match change {
            Change::Archive { key, .. } | Change::Forget(key) => Some(key),
            Change::Put(..) | Change::Delete(_) => None,
        });
        let affected: Vec<&K> = affected.collect();
        let mut wanted: Vec<_> =
            affected.iter().map(|key| keys::row_key(rows.archive, *key)).zip(0..).collect();
        wanted.sort_unstable();
        for ((full_key, place), before) in wanted.iter().zip(disk.outgoing_bytes(&wanted)) {
            let Some(before) = before? else { continue };
            self.uncount(row_hash(full_key, &before));
            self.deleted_bytes += before.len() as u64;
            if let Some(index) = rows.index
                && let Some(entries) = codec::decode::<V>(&before)?.entries()
            {
                entries.delete(batch, &mut self.counts, index, affected[*place]);
            }
        }
        Ok(())
    }

    fn count(&mut self, hash: u64) {
        self.position.hash = self.position.hash.wrapping_add(hash);
    }

    fn uncount(&mut self, hash: u64) {
        self.position.hash = self.position.hash.wrapping_sub(hash);
    }

    fn journal(&mut self, batch: &mut WriteBatch, changes: &Changes) {
        for events in changes.events.chunks(ROW_MAX) {
            codec::encode_into(&EventRow(events.to_vec()), &mut self.value);
            batch.put(keys::events_key(events[0].seq), &self.value);
        }
        for (part, answers) in (0..).zip(changes.answers.chunks(ROW_MAX)) {
            let last_rev = answers[answers.len() - 1].rev;
            codec::encode_into(&AnswerRow(answers.to_vec()), &mut self.value);
            batch.put(keys::answers_key(last_rev, part), &self.value);
        }
    }

    /// Deletes the events that exceed the retention limits. A row holds several events and is deleted as a
    /// whole, so slightly more events than necessary may be deleted.
    fn trim_events(
        &mut self,
        disk: &StateDisk,
        batch: &mut WriteBatch,
        Changes { meta, events, .. }: &Changes,
        EventRetention { count, age, bytes }: EventRetention,
    ) -> Result<(), ReadError> {
        let mut first = self.events_first;
        let wanted = (meta.seq + 1).saturating_sub(count);
        if wanted >= first + TRIM_STEP.min(count.max(1)) {
            // If this batch alone exceeds the limit, the first row to keep is not on the disk yet.
            let in_batch = events.chunks(ROW_MAX).map(|row| row[0].seq).find(|seq| *seq >= wanted);
            first = disk.events_first(wanted)?.or(in_batch).unwrap_or(first);
        }
        let kept = first..meta.seq + 1;
        if disk.event_bytes(kept.clone()) > bytes {
            // Deleting an eighth more keeps deletions rare.
            let wanted = first_within(kept, bytes - bytes / 8, |seqs| disk.event_bytes(seqs));
            first = disk.events_first(wanted)?.or(events.first().map(|event| event.seq)).unwrap_or(first);
        }
        let oldest = meta.now.0.saturating_sub(u64::try_from(age.as_millis()).unwrap_or(u64::MAX));
        if meta.now.since(self.events_aged) >= AGE_STEP.min(age) {
            self.events_aged = meta.now;
            first = disk.events_younger(first, Timestamp(oldest))?;
        }
        if first > self.events_first {
            batch.delete_range(keys::events_key(self.events_first), keys::events_key(first));
            self.events_first = first;
        }
        Ok(())
    }

    fn trim_answers(&mut self, batch: &mut WriteBatch, rev_min: u64) {
        if rev_min >= self.answers_first + TRIM_STEP {
            batch.delete_range(keys::answers_key(self.answers_first, 0), keys::answers_key(rev_min, 0));
            self.answers_first = rev_min;
        }
    }
}
