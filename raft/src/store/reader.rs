//! Gives the rest of the node read access to rows, lists and events. Reads are local and may be stale. To
//! read the latest state, wait for a read barrier first.

use std::{ops::Bound, sync::Arc};

use orc_domain::{
    Account, ClusterConfig, Component, ComponentId, Cost, DeadMessage, DeadTask, Definition, DefinitionId,
    EntryKey, EventPage, ForEachItems, ForEachItemsKey, Guess, JournalEntry, KeyRecord, Listed, MessageId,
    MicroUsd, QueuedMessage, Recorded, RetentionCursor, RetentionLimits, Rules, Run, RunId, Schedule,
    ScheduleId, Snapshot, SnapshotId, StateKey, Task, TaskId, VersionRecord, Workflow, WorkflowName,
    WorkflowVersion,
};

use super::{
    Core,
    disk::StateDisk,
    events::{self, EventsError},
    keys::{self, RowKey, Rows},
    lists::{self, Page},
    retention,
    search::{self, Found, Query, Sources},
    snapshot::Snapshots,
    view::{Ledger, Shards, Span, View},
};
use crate::{
    codec::{self, Stored},
    error::{Fatal, ReadError},
};

/// Read access to the state. Clones are cheap.
#[derive(Clone)]
pub struct StateReader {
    pub(super) core: Arc<Core>,
    pub(super) snapshots: Arc<Snapshots>,
}

/// Selects the in-memory table that a search reads.
type SelectTable<K, V> = fn(&View) -> (&Shards<K, V>, &Ledger<K>);

/// These methods read only from memory, and never wait for the disk.
impl StateReader {
    /// Returns a run if it is live, or has ended but is still in memory.
    pub fn run(&self, id: &RunId) -> Option<Arc<Run>> {
        self.view().runs.get(id)
    }

    /// Returns a task if it is live, or has ended but is still in memory.
    pub fn task(&self, id: &TaskId) -> Option<Arc<Task>> {
        self.view().tasks.get(id)
    }

    pub fn component(&self, id: &ComponentId) -> Option<Arc<Component>> {
        self.view().components.get(id)
    }

    /// Every registered component, ordered by id.
    pub fn components(&self) -> Vec<Arc<Component>> {
        let all = self.view().components.first(Bound::Unbounded, usize::MAX);
        all.into_iter().map(|(_, row)| row).collect()
    }

    /// A definition that is in use.
    pub fn definition(&self, id: &DefinitionId) -> Option<Arc<Definition>> {
        self.view().definitions.get(id)
    }

    /// Returns the record of a state key. If the key was deleted, the record has no value.
    pub fn key(&self, key: &StateKey) -> Option<Arc<KeyRecord>> {
        self.view().keys.get(key)
    }

    /// Returns at most `limit` state keys that begin with `prefix` and pass the filter. The list is sorted
    /// and starts after the key `after`. Deleted keys are included, without a value.
    pub fn keys(
        &self,
        prefix: &str,
        after: Option<&StateKey>,
        limit: usize,
        filter: impl Fn(&KeyRecord) -> bool,
    ) -> Vec<Arc<KeyRecord>> {
        lists::keys(&self.view().keys, prefix, after, limit, &filter)
    }

    pub fn account(&self, key: &StateKey) -> Option<Arc<Account>> {
        self.view().accounts.get(key)
    }

    /// Returns at most `limit` accounts below `before` that pass the filter, highest key first.
    pub fn accounts(
        &self,
        before: Option<StateKey>,
        limit: usize,
        filter: impl Fn(&Account) -> bool,
    ) -> Vec<(StateKey, Arc<Account>)> {
        let range = (Bound::Unbounded, before.map_or(Bound::Unbounded, Bound::Excluded));
        self.view().accounts.search(&range, false, limit, &filter)
    }

    /// The cost of a live or archived task or step.
    pub fn cost(&self, id: &TaskId) -> Option<Arc<Cost>> {
        self.view().costs.get(id)
    }

    pub fn run_cost(&self, id: &RunId) -> Option<MicroUsd> {
        self.view().run_costs.get(id).as_deref().copied()
    }

    /// `None` unless the cost of the run includes a guess.
    pub fn guess(&self, id: &RunId) -> Option<Arc<Guess>> {
        self.view().guesses.get(id)
    }

    /// The entry of a task on the dead-letter list.
    pub fn dead(&self, id: &TaskId) -> Option<Arc<DeadTask>> {
        self.view().dead.get(id)
    }

    /// Returns at most `limit` dead-letter tasks that pass the filter, newest first. Only ids lower than
    /// `before` are included.
    pub fn list_dead(
        &self,
        before: Option<TaskId>,
        limit: usize,
        filter: impl Fn(&DeadTask) -> bool,
    ) -> Vec<Arc<DeadTask>> {
        lists::dead(&self.view().dead, before, limit, filter)
    }

    pub fn workflow(&self, name: &WorkflowName) -> Option<Arc<Workflow>> {
        self.view().workflows.get(name)
    }

    /// Returns at most `limit` workflows in name order, starting after the given name.
    pub fn workflows(&self, after: Option<&WorkflowName>, limit: usize) -> Vec<Arc<Workflow>> {
        let from = after.map_or(Bound::Unbounded, Bound::Excluded);
        self.view().workflows.first(from, limit).into_iter().map(|(_, row)| row).collect()
    }

    pub fn schedule(&self, id: &ScheduleId) -> Option<Arc<Schedule>> {
        self.view().schedules.get(id)
    }

    /// Returns at most `limit` schedules in id order, starting after the given id.
    pub fn schedules(
        &self,
        workflow: Option<&str>,
        after: Option<ScheduleId>,
        limit: usize,
    ) -> Vec<Arc<Schedule>> {
        let range = (after.map_or(Bound::Unbounded, Bound::Excluded), Bound::Unbounded);
        let wanted = |row: &Schedule| workflow.is_none_or(|name| row.spec.workflow.as_str() == name);
        self.view().schedules.search(&range, true, limit, &wanted).into_iter().map(|(_, row)| row).collect()
    }

    /// A named snapshot of the state keys.
    pub fn snapshot(&self, id: SnapshotId) -> Option<Arc<Snapshot>> {
        self.snapshots().into_iter().find(|snapshot| snapshot.id == id)
    }

    /// Every named snapshot of the state keys, oldest first.
    pub fn snapshots(&self) -> Vec<Arc<Snapshot>> {
        let all = self.view().snapshots.first(Bound::Unbounded, usize::MAX);
        all.into_iter().map(|(_, row)| row).collect()
    }

    /// Returns at most `limit` durable messages from the queue of a component, starting at number `from`.
    pub fn messages(&self, component: &ComponentId, from: u64, limit: usize) -> Vec<Arc<QueuedMessage>> {
        let lower = Bound::Included((component.clone(), from));
        let upper = Bound::Included((component.clone(), u64::MAX));
        let rows = self.view().messages.search(&(lower, upper), true, limit, &|_| true);
        rows.into_iter().map(|(_, row)| row).collect()
    }

    /// A durable message that is still in a queue.
    pub fn message(&self, id: MessageId) -> Option<Arc<QueuedMessage>> {
        let all = (Bound::Unbounded, Bound::Unbounded);
        let found = self.view().messages.search(&all, true, 1, &|message: &QueuedMessage| message.id == id);
        found.into_iter().next().map(|(_, row)| row)
    }

    /// A durable message on the dead-letter list.
    pub fn dead_message(&self, id: MessageId) -> Option<Arc<DeadMessage>> {
        self.view().dead_messages.get(&id)
    }

    /// Returns at most `limit` dead-letter messages that pass the filter, newest first. Only ids lower than
    /// `before` are included.
    pub fn dead_messages(
        &self,
        before: Option<MessageId>,
        limit: usize,
        filter: impl Fn(&DeadMessage) -> bool,
    ) -> Vec<Arc<DeadMessage>> {
        let upper = before.map_or(Bound::Unbounded, Bound::Excluded);
        let rows = self.view().dead_messages.search(&(Bound::Unbounded, upper), false, limit, &filter);
        rows.into_iter().map(|(_, row)| row).collect()
    }

    pub fn config(&self) -> Arc<ClusterConfig> {
        self.core.published.config.read().clone()
    }

    pub fn rules(&self) -> Rules {
        *self.core.published.rules.read()
    }

    fn view(&self) -> &View {
        &self.core.published.view
    }
}

/// These methods may have to read the disk, which they do on a separate thread.
impl StateReader {
    /// A live or ended run.
    pub async fn find_run(&self, id: RunId) -> Result<Option<Arc<Run>>, ReadError> {
        if self.run(&id).is_none() && self.view().run_ledger.is_gone(&id) {
            return Ok(None);
        }
        self.find(|view| &view.runs, keys::RUNS, id).await
    }

    /// Returns the ids of the runs that pass the filter, in one call to the reading threads.
    pub async fn filter_runs(
        &self,
        ids: Vec<RunId>,
        filter: fn(&Run) -> bool,
    ) -> Result<Vec<RunId>, ReadError> {
        let read = move |core: &Core, disk: &StateDisk| {
            let (view, mut passed, mut archived) = (&core.published.view, Vec::new(), Vec::new());
            for id in ids.iter().filter(|id| !view.run_ledger.is_gone(id)) {
                match view.runs.get(id) {
                    Some(run) => passed.extend(filter(&run).then_some(*id)),
                    None => archived.push(id),
                }
            }
            for (&id, bytes) in archived.iter().zip(disk.archived_bytes(keys::RUNS, &archived)) {
                if let Some(bytes) = bytes?
                    && filter(&codec::decode::<Run>(&bytes)?)
                {
                    passed.push(*id);
                }
            }
            Ok(passed)
        };
        self.read_memory_and_disk(read).await
    }

    /// Reads entries of a journal until they have `bytes_max`. Returns `None` if one of them has been deleted.
    pub async fn find_journal_entries(
        &self,
        wanted: Vec<EntryKey>,
        bytes_max: usize,
    ) -> Result<Option<Vec<Arc<JournalEntry>>>, ReadError> {
        let recent = wanted.iter().map(|key| self.view().journal_entries.get(key));
        if let Some(mut entries) = recent.collect::<Option<Vec<_>>>() {
            let mut bytes = 0;
            entries.retain(|entry| {
                bytes += entry.bytes();
                bytes - entry.bytes() < bytes_max
            });
            return Ok(Some(entries));
        }
        let read = move |core: &Core, disk: &StateDisk| {
            let (mut entries, mut bytes) = (Vec::new(), 0);
            for key in &wanted {
                let found = match core.published.view.journal_entries.get(key) {
                    None => disk.archived::<_, JournalEntry>(keys::JOURNAL_ENTRIES, key)?.map(Arc::new),
                    recent => recent,
                };
                let Some(entry) = found else { return Ok(None) };
                bytes += entry.bytes();
                entries.push(entry);
                if bytes >= bytes_max {
                    break;
                }
            }
            Ok(Some(entries))
        };
        self.read_memory_and_disk(read).await
    }

    /// A live or ended task.
    pub async fn find_task(&self, id: TaskId) -> Result<Option<Arc<Task>>, ReadError> {
        if self.task(&id).is_none() && self.view().task_ledger.is_gone(&id) {
            return Ok(None);
        }
        self.find(|view| &view.tasks, keys::TASKS, id).await
    }

    /// A definition, whether in use or not.
    pub async fn find_definition(&self, id: DefinitionId) -> Result<Option<Arc<Definition>>, ReadError> {
        self.find(|view| &view.definitions, keys::DEFINITIONS, id).await
    }

    pub async fn find_workflow_version(
        &self,
        name: WorkflowName,
        version: u64,
    ) -> Result<Option<Arc<WorkflowVersion>>, ReadError> {
        match self.workflow(&name) {
            Some(workflow) if (1..=workflow.version).contains(&version) => {
                self.find(|view| &view.workflow_versions, keys::WORKFLOW_VERSIONS, (name, version)).await
            }
            Some(_) | None => Ok(None),
        }
    }

    /// Lists the versions of a workflow that are lower than `before`, newest first.
    pub async fn list_workflow_versions(
        &self,
        name: WorkflowName,
        before: Option<u64>,
        limit: usize,
    ) -> Result<Page<(WorkflowName, u64), WorkflowVersion>, ReadError> {
        let span = Span { lower: Some((name.clone(), 0)), upper: Some((name, before.unwrap_or(u64::MAX))) };
        let all = |_: &WorkflowVersion| true;
        self.list(|view| &view.workflow_versions, keys::WORKFLOW_VERSIONS, span, limit, all).await
    }

    /// Finds a chunk of a `foreach` step's items, whether the step is live or has ended.
    pub async fn find_foreach_items(
        &self,
        key: ForEachItemsKey,
    ) -> Result<Option<Arc<ForEachItems>>, ReadError> {
        self.find(|view| &view.foreach_items, keys::FOREACH_ITEMS, key).await
    }

    /// Finds a version of a state key. Returns `None` if the version is no longer stored.
    pub async fn find_version(
        &self,
        key: StateKey,
        version: u64,
    ) -> Result<Option<Arc<VersionRecord>>, ReadError> {
        match self.key(&key) {
            Some(record) if record.version_min <= version => {
                self.find(|view| &view.versions, keys::VERSIONS, (key, version)).await
            }
            Some(_) | None => Ok(None),
        }
    }

    /// Returns a page of live and ended runs, along with the total number of matches if known.
    pub async fn list_runs(
        &self,
        query: Query<RunId, Run>,
    ) -> Result<(Found<RunId, Run>, Option<u64>), ReadError> {
        self.search(|view| (&view.runs, &view.run_ledger), keys::RUNS, query).await
    }

    /// Returns the first matching run. Empty pages can precede it, because the work for one page is limited.
    pub async fn first_run(&self, mut query: Query<RunId, Run>) -> Result<Option<Arc<Run>>, ReadError> {
        loop {
            let (Found { rows, next }, _) = self.list_runs(query.clone()).await?;
            if !rows.is_empty() || next.is_none() {
                return Ok(rows.into_iter().next());
            }
            query.after = next;
        }
    }

    /// Returns a page of live and ended tasks, along with the total number of matches if known.
    pub async fn list_tasks(
        &self,
        query: Query<TaskId, Task>,
    ) -> Result<(Found<TaskId, Task>, Option<u64>), ReadError> {
        self.search(|view| (&view.tasks, &view.task_ledger), keys::TASKS, query).await
    }

    /// Returns expired archived runs, ordered by end time and starting at the cursor. After deleting them,
    /// call [`StateReader::flush`] before the next search.
    pub async fn overdue_runs(
        &self,
        kept: RetentionLimits,
        reached: RetentionCursor<RunId>,
        limit: usize,
    ) -> Result<(Vec<RunId>, RetentionCursor<RunId>), ReadError> {
        self.overdue::<RunId, Run>(keys::RUNS, kept, reached, limit).await
    }

    /// Like [`StateReader::overdue_runs`], for tasks.
    pub async fn overdue_tasks(
        &self,
        kept: RetentionLimits,
        reached: RetentionCursor<TaskId>,
        limit: usize,
    ) -> Result<(Vec<TaskId>, RetentionCursor<TaskId>), ReadError> {
        self.overdue::<TaskId, Task>(keys::TASKS, kept, reached, limit).await
    }

    async fn overdue<K: RowKey, V: Stored + Listed>(
        &self,
        rows: Rows,
        kept: RetentionLimits,
        mut reached: RetentionCursor<K>,
        limit: usize,
    ) -> Result<(Vec<K>, RetentionCursor<K>), ReadError> {
        let overdue = move |_: &Core, disk: &StateDisk| {
            let found = retention::overdue::<K, V>(disk, rows, kept, &mut reached, limit)?;
            Ok((found, reached))
        };
        self.blocking(overdue).await
    }

    /// Lists the stored versions of a state key that are lower than `before`, newest first.
    pub async fn list_versions(
        &self,
        key: StateKey,
        before: Option<u64>,
        limit: usize,
    ) -> Result<Page<(StateKey, u64), VersionRecord>, ReadError> {
        let Some(record) = self.key(&key) else { return Ok(Page { rows: Vec::new(), next: None }) };
        let span = Span {
            lower: Some((key.clone(), record.version_min)),
            upper: Some((key, before.unwrap_or(u64::MAX))),
        };
        self.list(|view| &view.versions, keys::VERSIONS, span, limit, |_: &VersionRecord| true).await
    }

    /// Returns at most `limit` events that pass the filter, oldest first. The page starts after event number
    /// `after`.
    pub async fn events_since(
        &self,
        after: u64,
        limit: usize,
        filter: impl Fn(&Recorded) -> bool + Send + 'static,
    ) -> Result<EventPage, EventsError> {
        self.events_within(after, limit, usize::MAX, filter).await
    }

    /// Like [`StateReader::events_since`], but `bytes_max` also limits the approximate size of the events.
    /// The first event is included even if it exceeds the size limit.
    pub async fn events_within(
        &self,
        after: u64,
        limit: usize,
        bytes_max: usize,
        filter: impl Fn(&Recorded) -> bool + Send + 'static,
    ) -> Result<EventPage, EventsError> {
        let read = move |core: &Core, disk: &StateDisk| match events::page(
            &core.published,
            disk,
            after,
            limit,
            bytes_max,
            &filter,
        ) {
            Err(EventsError::Read(error)) => Err(error),
            answer => Ok(answer),
        };
        self.read_memory_and_disk(read).await?
    }

    async fn find<K: RowKey, V: Stored + Clone + Send + Sync + 'static>(
        &self,
        shards: fn(&View) -> &Shards<K, V>,
        rows: Rows,
        key: K,
    ) -> Result<Option<Arc<V>>, ReadError> {
        if let Some(row) = shards(self.view()).get(&key) {
            return Ok(Some(row));
        }
        let found = self.blocking(move |_, disk| disk.archived::<K, V>(rows, &key)).await?;
        Ok(found.map(Arc::new))
    }

    async fn list<K: RowKey, V: Stored + Clone + Send + Sync + 'static>(
        &self,
        shards: fn(&View) -> &Shards<K, V>,
        rows: Rows,
        span: Span<K>,
        limit: usize,
        filter: impl Fn(&V) -> bool + Send + 'static,
    ) -> Result<Page<K, V>, ReadError> {
        let read = move |core: &Core, disk: &StateDisk| {
            lists::page(shards(&core.published.view), disk, rows, span.clone(), limit, &filter)
        };
        self.read_memory_and_disk(read).await
    }

    async fn search<K: RowKey, V: Stored + Listed + Clone + Send + Sync + 'static>(
        &self,
        select: SelectTable<K, V>,
        rows: Rows,
        query: Query<K, V>,
    ) -> Result<(Found<K, V>, Option<u64>), ReadError> {
        let read = move |core: &Core, disk: &StateDisk| {
            let (shards, ledger) = select(&core.published.view);
            let sources = Sources { shards, ledger, disk, rows };
            let found = search::search(&sources, &query)?;
            let _still = core.published.moving.read();
            Ok((found, search::count(&sources, &query)?))
        };
        self.read_memory_and_disk(read).await
    }
}

/// These methods read from disk on a shared thread pool. Long operations get a dedicated thread instead.
impl StateReader {
    /// Calls `read` on a small shared thread pool. `read` must not block on anything except the disk.
    pub(super) async fn blocking<T: Send + 'static>(
        &self,
        read: impl FnOnce(&Core, &StateDisk) -> Result<T, ReadError> + Send + 'static,
    ) -> Result<T, ReadError> {
        let found = orc_runtime::reading(self.bind_to_disk(read)).await;
        self.checked(found.map_err(|_| ReadError::Stopped)?)
    }

    /// Calls `read` on a dedicated thread, so `read` may wait for the consumer of the rows.
    pub(super) async fn read_on_own_thread<T: Send + 'static>(
        &self,
        read: impl FnOnce(&Core, &StateDisk) -> Result<T, ReadError> + Send + 'static,
    ) -> Result<T, ReadError> {
        let found = orc_runtime::blocking(self.bind_to_disk(read)).await;
        self.checked(found.map_err(|_| ReadError::Stopped)?)
    }

    fn bind_to_disk<T, R: FnOnce(&Core, &StateDisk) -> Result<T, ReadError>>(
        &self,
        read: R,
    ) -> impl FnOnce() -> Result<T, ReadError> + use<T, R> {
        let core = self.core.clone();
        move || {
            let disk = core.disk.read().clone();
            read(&core, &disk)
        }
    }

    /// Stops the node if the read failed or found damage. The caller then gets [`ReadError::Stopped`].
    fn checked<T>(&self, read: Result<T, ReadError>) -> Result<T, ReadError> {
        read.map_err(|error| {
            if let Some(fatal) = Fatal::of(error) {
                (self.core.fatal)(&fatal);
            }
            ReadError::Stopped
        })
    }

    /// Runs a read that combines rows from memory and from the disk. If a snapshot replaces the database
    /// during the read, the read is repeated. It could otherwise miss rows that moved from memory to the new
    /// database.
    async fn read_memory_and_disk<T: Send + 'static>(
        &self,
        read: impl Fn(&Core, &StateDisk) -> Result<T, ReadError> + Send + 'static,
    ) -> Result<T, ReadError> {
        let read_settled = move |core: &Core, _: &StateDisk| {
            loop {
                let disk = core.disk.read().clone();
                let found = read(core, &disk);
                // The loop terminates, because each repetition requires another snapshot to have been
                // installed.
                if Arc::ptr_eq(&disk, &core.disk.read()) {
                    return found;
                }
            }
        };
        self.blocking(read_settled).await
    }
}

#[cfg(test)]
mod tests {
    use super::super::{OpenOptions, open};
    use super::*;

    #[tokio::test]
    async fn a_read_is_repeated_when_a_snapshot_replaces_the_database() {
        let folders = [(); 2].map(|()| tempfile::tempdir().unwrap());
        let opened = open(folders[0].path(), OpenOptions::new(1)).unwrap();
        let snapshot = Arc::new(StateDisk::open(folders[1].path()).unwrap());
        let path = snapshot.path.clone();
        let read = move |core: &Core, disk: &StateDisk| {
            *core.disk.write() = snapshot.clone();
            Ok(disk.path.clone())
        };
        assert_eq!(opened.reader.read_memory_and_disk(read).await.unwrap(), path);
    }
}
