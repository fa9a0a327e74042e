//! The gateway's interface to the replica. It reads the replicated state and the archive, and sends requests
//! to other nodes.

use std::{collections::BTreeMap, sync::Arc, time::Duration};

use orc_domain::{
    ActionBacklog, ActionName, CHUNK_ITEMS, ClusterConfig, Component, ComponentId, DeadMessage, DeadTask,
    Definition, DefinitionId, DeleteEnded, Following, ForEachItems, ForEachItemsKey, Idempotency, KeyRecord,
    MessageId, NodeId, Outcome, QueuedMessage, Recorded, Role, Rules, Run, RunId, Schedule, ScheduleId,
    Snapshot, State, StateKey, StepIx, Task, TaskId, Timestamp, Unavailable, VersionRecord, Work, Workflow,
    WorkflowName, WorkflowVersion,
};
use orc_raft::{
    error::ReadError,
    replica::{Leadership, Replica},
    store::{EventPage, Events, EventsError, Found, KeyDifference, Keys, PromptApply, Query, StateReader},
    types::LogId,
};
use tokio::sync::{broadcast, watch};

use crate::replica::census::CensusCache;

/// How long a caller may wait for a log index to be applied on this node.
const APPLY_TIMEOUT: Duration = Duration::from_secs(5);
/// The maximum number of versions of a state key in one answer.
const VERSIONS_MAX: usize = 10_000;

/// A handle to this node's replica. It is cheap to clone.
#[derive(Clone)]
pub struct Cluster {
    replica: Replica,
    leadership: watch::Receiver<Leadership>,
    applied: watch::Receiver<Option<LogId>>,
    pub(super) census_cache: Arc<CensusCache>,
}

impl Cluster {
    pub fn new(replica: Replica) -> Cluster {
        let (leadership, applied) = (replica.leadership(), replica.reader().applied());
        Cluster { replica, leadership, applied, census_cache: Arc::default() }
    }

    pub fn replica(&self) -> &Replica {
        &self.replica
    }

    pub fn node(&self) -> NodeId {
        self.replica.node()
    }

    /// The leader and term known to this node.
    pub fn leadership(&self) -> Leadership {
        *self.leadership.borrow()
    }

    /// The last log index applied on this node.
    pub fn applied(&self) -> u64 {
        self.applied.borrow().map_or(0, |id| id.index)
    }

    /// A log index that is at least as recent as every row read so far. [`Cluster::applied`] does not
    /// guarantee this, because it advances only after the changed rows have become visible.
    pub fn newest(&self) -> u64 {
        self.reader().newest()
    }

    /// The log index of the newest snapshot on this node.
    pub async fn snapshot_index(&self) -> Option<u64> {
        self.replica.node_status().await.snapshot
    }

    /// The current time on the clock that a leader uses to timestamp log entries.
    pub fn now(&self) -> Timestamp {
        self.replica.now()
    }

    /// Waits until this node's state includes every write acknowledged before the call.
    pub async fn read_barrier(&self) -> Result<(), Unavailable> {
        self.replica.read_barrier().await.map(|_| ())
    }

    /// Waits until this node has applied `rev`.
    pub async fn wait_applied(&self, rev: u64) -> Result<(), Unavailable> {
        if self.applied() >= rev {
            return Ok(());
        }
        self.replica.wait_applied(rev, APPLY_TIMEOUT).await
    }

    /// A busy follower applies log entries in groups. It applies each entry at once while this guard exists.
    pub fn apply_promptly(&self) -> PromptApply {
        self.reader().apply_promptly()
    }

    /// The outcome of an earlier, identical call with this idempotency key.
    pub async fn earlier_outcome(&self, idempotency: Idempotency) -> Result<Option<Outcome>, ReadError> {
        self.reader().inspect(move |state| state.earlier_outcome(&idempotency)).await
    }

    /// The nodes of the cluster, including this one.
    pub fn members(&self) -> Vec<NodeId> {
        self.replica.members()
    }

    /// Sends a request directly to another node, bypassing the Raft log.
    pub async fn ask(
        &self,
        node: NodeId,
        request: Vec<u8>,
        timeout: Duration,
    ) -> Result<Vec<u8>, Unavailable> {
        self.replica.ask(node, request, timeout).await
    }

    pub(super) fn reader(&self) -> &StateReader {
        self.replica.reader()
    }

    /// The version of the rules that the cluster has agreed on.
    pub fn rules(&self) -> Rules {
        self.reader().rules()
    }

    pub fn config(&self) -> Arc<ClusterConfig> {
        self.reader().config()
    }
}

impl Cluster {
    /// The number of waiting and running tasks for each action.
    pub async fn backlog(&self) -> Result<BTreeMap<ActionName, ActionBacklog>, ReadError> {
        self.reader().inspect(State::backlog).await
    }

    pub fn dead(&self, id: &TaskId) -> Option<Arc<DeadTask>> {
        self.reader().dead(id)
    }

    /// Rows of the dead-letter list, newest task first.
    pub fn list_dead(
        &self,
        filter: impl Fn(&DeadTask) -> bool,
        before: Option<TaskId>,
        limit: usize,
    ) -> Vec<Arc<DeadTask>> {
        self.reader().list_dead(before, limit, filter)
    }

    /// Returns the oldest tasks of the dead-letter list and the total number of matches. `action` is an
    /// optional filter.
    pub async fn oldest_dead(
        &self,
        action: Option<ActionName>,
        limit: usize,
    ) -> Result<(Vec<TaskId>, usize), ReadError> {
        let select = move |state: &State| {
            let is_selected = |dead: &DeadTask| action.as_ref().is_none_or(|action| dead.action == *action);
            let all = || state.dead.iter().filter(|(_, dead)| is_selected(dead)).map(|(task, _)| *task);
            (all().take(limit).collect(), all().count())
        };
        self.reader().inspect(select).await
    }
}

impl Cluster {
    /// A live run, or one that has just ended.
    pub fn run(&self, id: &RunId) -> Option<Arc<Run>> {
        self.reader().run(id)
    }

    /// A live task, or one that has just ended.
    pub fn task(&self, id: &TaskId) -> Option<Arc<Task>> {
        self.reader().task(id)
    }

    /// A definition that is in use.
    pub fn definition(&self, id: &DefinitionId) -> Option<Arc<Definition>> {
        self.reader().definition(id)
    }

    pub fn component(&self, id: &ComponentId) -> Option<Arc<Component>> {
        self.reader().component(id)
    }

    /// All registered components, sorted by name.
    pub fn components(&self) -> Vec<Arc<Component>> {
        self.reader().components()
    }

    /// Looks up a state key. A deleted key has a row without a value.
    pub fn key(&self, key: &StateKey) -> Option<Arc<KeyRecord>> {
        self.reader().key(key)
    }

    /// Lists the state keys in order, beginning after `after`.
    pub fn keys(
        &self,
        prefix: &str,
        after: Option<&StateKey>,
        limit: usize,
        filter: impl Fn(&KeyRecord) -> bool,
    ) -> Vec<Arc<KeyRecord>> {
        self.reader().keys(prefix, after, limit, filter)
    }

    pub fn workflow(&self, name: &WorkflowName) -> Option<Arc<Workflow>> {
        self.reader().workflow(name)
    }

    /// Lists workflows in name order, beginning after `after`.
    pub fn workflows(&self, after: Option<&WorkflowName>, limit: usize) -> Vec<Arc<Workflow>> {
        self.reader().workflows(after, limit)
    }

    pub async fn find_workflow_version(
        &self,
        name: WorkflowName,
        version: u64,
    ) -> Result<Option<Arc<WorkflowVersion>>, ReadError> {
        self.reader().find_workflow_version(name, version).await
    }

    /// Versions of a workflow older than `before`, newest first.
    pub async fn workflow_versions(
        &self,
        name: WorkflowName,
        before: Option<u64>,
        limit: usize,
    ) -> Result<Vec<Arc<WorkflowVersion>>, ReadError> {
        Ok(self.reader().list_workflow_versions(name, before, limit).await?.rows)
    }

    pub fn schedule(&self, id: &ScheduleId) -> Option<Arc<Schedule>> {
        self.reader().schedule(id)
    }

    /// Lists schedules in id order, beginning after `after`.
    pub fn schedules(&self, after: Option<&ScheduleId>, limit: usize) -> Vec<Arc<Schedule>> {
        self.reader().schedules(after, limit)
    }

    /// A run, live or archived.
    pub async fn find_run(&self, id: RunId) -> Result<Option<Arc<Run>>, ReadError> {
        self.reader().find_run(id).await
    }

    /// A task, live or archived.
    pub async fn find_task(&self, id: TaskId) -> Result<Option<Arc<Task>>, ReadError> {
        self.reader().find_task(id).await
    }

    /// A definition, in use or archived.
    pub async fn find_definition(&self, id: DefinitionId) -> Result<Option<Arc<Definition>>, ReadError> {
        self.reader().find_definition(id).await
    }

    /// Looks up a live or archived row of `foreach` items.
    pub async fn find_foreach_items(
        &self,
        key: ForEachItemsKey,
    ) -> Result<Option<Arc<ForEachItems>>, ReadError> {
        self.reader().find_foreach_items(key).await
    }

    /// Lists the steps that are waiting for an approval, sorted by run and starting at `from`.
    pub async fn approvals(
        &self,
        from: (RunId, StepIx),
        count: usize,
    ) -> Result<Vec<(RunId, StepIx)>, ReadError> {
        self.reader().inspect(move |state| state.approvals(from, count)).await
    }

    /// The active runs of the concurrency group that this run belongs to.
    pub async fn holders(&self, run: RunId) -> Result<Vec<RunId>, ReadError> {
        self.reader().inspect(move |state| state.holders(&run)).await
    }

    /// Stored versions of a state key, newest first.
    pub async fn versions(&self, key: StateKey) -> Result<Vec<Arc<VersionRecord>>, ReadError> {
        Ok(self.reader().list_versions(key, None, VERSIONS_MAX).await?.rows)
    }

    pub async fn version(
        &self,
        key: StateKey,
        version: u64,
    ) -> Result<Option<Arc<VersionRecord>>, ReadError> {
        self.reader().find_version(key, version).await
    }

    /// A page of runs, with their total number if it is known.
    pub async fn list_runs(
        &self,
        query: Query<RunId, Run>,
    ) -> Result<(Found<RunId, Run>, Option<u64>), ReadError> {
        self.reader().list_runs(query).await
    }

    /// A page of tasks, with their total number if it is known.
    pub async fn list_tasks(
        &self,
        query: Query<TaskId, Task>,
    ) -> Result<(Found<TaskId, Task>, Option<u64>), ReadError> {
        self.reader().list_tasks(query).await
    }
}

impl Cluster {
    /// Subscribes to new events. Each message holds the events of whole log entries.
    pub fn events(&self) -> broadcast::Receiver<Events> {
        self.reader().events()
    }

    /// Returns the events that pass the filter and have a sequence number above `after`.
    pub async fn events_since(
        &self,
        after: u64,
        limit: usize,
        filter: impl Fn(&Recorded) -> bool + Send + 'static,
    ) -> Result<EventPage, EventsError> {
        self.reader().events_since(after, limit, filter).await
    }

    /// Like [`Cluster::events_since`], but `bytes_max` also limits the approximate size of the events.
    /// The first event is returned even if it is too large.
    pub async fn events_within(
        &self,
        after: u64,
        limit: usize,
        bytes_max: usize,
        filter: impl Fn(&Recorded) -> bool + Send + 'static,
    ) -> Result<EventPage, EventsError> {
        self.reader().events_within(after, limit, bytes_max, filter).await
    }

    /// Returns how far the triggers have processed the event log, and which steps are waiting for an event.
    pub async fn following(&self) -> Result<Following, ReadError> {
        self.reader().inspect(State::following).await
    }

    pub fn last_seq(&self) -> u64 {
        self.reader().last_seq()
    }

    /// The sequence number of the oldest stored event.
    pub fn first_seq(&self) -> u64 {
        self.reader().first_seq()
    }
}

impl Cluster {
    /// All named snapshots, oldest first.
    pub fn snapshots(&self) -> Vec<Arc<Snapshot>> {
        self.reader().snapshots()
    }

    /// Returns up to `limit` keys that have a value. The keys come from the snapshot `number`, or from the
    /// current state if `number` is `None`.
    pub async fn keys_at(
        &self,
        number: Option<u64>,
        wanted: Keys,
        limit: usize,
    ) -> Result<Vec<Arc<KeyRecord>>, ReadError> {
        self.reader().keys_at(number, wanted, limit).await
    }

    /// Returns up to `limit` keys that differ between two snapshots. If the second number is `None`, the
    /// first snapshot is compared with the current state.
    pub async fn key_differences(
        &self,
        from: u64,
        to: Option<u64>,
        wanted: Keys,
        limit: usize,
    ) -> Result<Vec<KeyDifference>, ReadError> {
        self.reader().key_differences(from, to, wanted, limit).await
    }

    /// Calls `with` for every key that has a value, in order, until `with` returns false. A final call with
    /// `None` marks the end.
    pub async fn each_key(
        &self,
        number: Option<u64>,
        wanted: Keys,
        with: impl FnMut(Option<KeyRecord>) -> bool + Send + 'static,
    ) -> Result<(), ReadError> {
        self.reader().each_key(number, wanted, with).await
    }

    /// A durable message in a queue.
    pub fn message(&self, id: MessageId) -> Option<Arc<QueuedMessage>> {
        self.reader().message(id)
    }

    /// Returns up to `limit` durable messages from a component's queue, in order, starting at number `from`.
    pub fn messages(&self, component: &ComponentId, from: u64, limit: usize) -> Vec<Arc<QueuedMessage>> {
        self.reader().messages(component, from, limit)
    }

    /// A durable message in the dead-letter list.
    pub fn dead_message(&self, id: MessageId) -> Option<Arc<DeadMessage>> {
        self.reader().dead_message(id)
    }

    /// Returns up to `limit` dead letters that are older than `before`, newest first.
    pub fn dead_messages(
        &self,
        before: Option<MessageId>,
        limit: usize,
        filter: impl Fn(&DeadMessage) -> bool,
    ) -> Vec<Arc<DeadMessage>> {
        self.reader().dead_messages(before, limit, filter)
    }
}

/// A retry can reuse a `foreach` step whose items are stored with an earlier run. The search for these items
/// goes back at most this many runs.
const ORIGINS_MAX: usize = 100;

enum RowToDelete {
    Run(RunId),
    ForEach(ForEachItemsKey),
}

impl Cluster {
    /// Returns the child runs of a run with their roles, oldest first. If the run reuses steps from an
    /// earlier run, the children of those steps are included.
    pub async fn children_of(&self, run: &Run) -> Result<BTreeMap<RunId, Role>, ReadError> {
        let handlers = run.handling.iter().flat_map(|handling| &handling.started);
        let mut children: BTreeMap<RunId, Role> =
            handlers.map(|(job, child)| (*child, Role::Handler(*job))).collect();
        for (step, state) in (0..).zip(&run.steps) {
            for (child, role) in state.block_progress().iter().flat_map(|block| block.children(step)) {
                children.entry(child).or_insert(role);
            }
            if let Some(Work::Child(child)) = state.work.as_deref() {
                children.insert(*child, Role::Step(step));
            }
        }
        for key in item_row_keys(run) {
            let (_, step, number) = key;
            let Some(chunk) = self.find_foreach_items(key).await? else { continue };
            let items = (u32::from(number) * CHUNK_ITEMS..).zip(&chunk.items);
            let started = items.filter_map(|(index, item)| Some((index, item.run?)));
            children.extend(started.map(|(index, child)| (child, Role::Item { step, index })));
        }
        Ok(children)
    }

    /// Finds where the items of a `foreach` step are stored. Returns the owning run and the number of items.
    /// If a retry or rerun reused the step, the items are stored with an earlier run.
    pub async fn run_with_items(
        &self,
        run: &Run,
        step_index: StepIx,
    ) -> Result<Option<(RunId, u32)>, ReadError> {
        let mut earlier_one: Option<Arc<Run>> = None;
        for _ in 0..ORIGINS_MAX {
            let at = earlier_one.as_deref().unwrap_or(run);
            let work = at.steps.get(usize::from(step_index)).and_then(|step| step.work.as_deref());
            let Some(Work::ForEach(foreach_progress)) = work else { return Ok(None) };
            if foreach_progress.total == 0 || self.chunk(at.id, step_index, 0).await?.is_some() {
                return Ok(Some((at.id, foreach_progress.total)));
            }
            let Some(earlier) = at.earlier else { return Ok(None) };
            let Some(earlier) = self.find_run(earlier.run).await? else { return Ok(None) };
            earlier_one = Some(earlier);
        }
        Ok(None)
    }

    /// Reads one row of the items of a `foreach` step.
    pub async fn chunk(
        &self,
        run: RunId,
        step_index: StepIx,
        number: u32,
    ) -> Result<Option<Arc<ForEachItems>>, ReadError> {
        let Ok(number) = u16::try_from(number) else { return Ok(None) };
        self.find_foreach_items((run, step_index, number)).await
    }

    /// Builds the commands that delete ended runs, along with their child runs and items. The commands must
    /// be proposed in order. They delete children before parents, so an interrupted deletion can be repeated.
    pub async fn deletion(&self, runs: &[RunId]) -> Result<Vec<DeleteEnded>, ReadError> {
        let (mut to_delete, mut open) = (Vec::new(), runs.to_vec());
        while let Some(id) = open.pop() {
            to_delete.push(RowToDelete::Run(id));
            // The cluster will refuse to delete a live run, so do not delete that run's children and items
            // either.
            let Some(run) = self.find_run(id).await?.filter(|run| run.status.is_terminal()) else { continue };
            to_delete.extend(item_row_keys(&run).map(RowToDelete::ForEach));
            for child in self.children_of(&run).await?.into_keys() {
                let own = |child: &Run| child.parent.as_ref().is_some_and(|parent| parent.run == id);
                if self.find_run(child).await?.is_some_and(|child| own(&child)) {
                    open.push(child);
                }
            }
        }
        to_delete.reverse();
        let mut commands = Vec::new();
        for rows in to_delete.chunks(DeleteEnded::MAX) {
            let mut command = DeleteEnded::default();
            for row in rows {
                match row {
                    RowToDelete::Run(run) => command.runs.push(*run),
                    RowToDelete::ForEach(foreach_progress) => command.foreach_items.push(*foreach_progress),
                }
            }
            commands.push(command);
        }
        Ok(commands)
    }
}

/// The keys of all rows that store `foreach` items of this run.
fn item_row_keys(run: &Run) -> impl Iterator<Item = ForEachItemsKey> {
    (0..).zip(&run.steps).flat_map(move |(step, state)| {
        let total = if let Some(Work::ForEach(foreach_progress)) = state.work.as_deref() {
            foreach_progress.total
        } else {
            0
        };
        let rows = u16::try_from(total.div_ceil(CHUNK_ITEMS)).unwrap_or(u16::MAX);
        (0..rows).map(move |number| (run.id, step, number))
    })
}
