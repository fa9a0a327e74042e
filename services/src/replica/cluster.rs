//! The handle to the replica. It reads the replicated state and the archive, and sends requests
//! to other nodes.

use std::{collections::BTreeMap, ops::Deref, sync::Arc, time::Duration};

use super::journals;
use orc_domain::{
    ActionBacklog, ActionName, CHUNK_ITEMS, Command, DeadTask, DeleteEnded, ForEachItems, ForEachItemsKey,
    Idempotency, NodeId, Note, Outcome, Recorded, Role, Run, RunId, State, StateKey, StepIx, TaskId,
    Timestamp, Unavailable, VersionRecord, Work, WorkflowName, WorkflowVersion,
};
use orc_raft::{
    error::ReadError,
    replica::{Leadership, Replica},
    store::{AuditQuery, StateReader},
    types::LogId,
};
use tokio::sync::watch;

use crate::{
    peers::PeerRequest,
    replica::{census::CensusCache, run_warnings::WarningCache},
};

/// How long a caller may wait for a log index to be applied on this node.
const APPLY_TIMEOUT: Duration = Duration::from_secs(5);
/// The maximum number of versions of a state key in one answer.
const VERSIONS_MAX: usize = 10_000;

/// A handle to this node's replica. It is cheap to clone, and dereferences to the reader of the state.
#[derive(Clone)]
pub struct Cluster {
    replica: Replica,
    leadership: watch::Receiver<Leadership>,
    applied: watch::Receiver<Option<LogId>>,
    pub(super) census_cache: Arc<CensusCache>,
    pub(super) warning_cache: Arc<WarningCache>,
}

impl Deref for Cluster {
    type Target = StateReader;

    fn deref(&self) -> &StateReader {
        self.reader()
    }
}

impl Cluster {
    pub fn new(replica: Replica) -> Cluster {
        let (leadership, applied) = (replica.leadership(), replica.reader().applied());
        Cluster { replica, leadership, applied, census_cache: Arc::default(), warning_cache: Arc::default() }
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

    /// The audit's record of the last restore from a backup.
    pub async fn last_restore(&self, after_seq: u64) -> Result<Option<Arc<Recorded>>, ReadError> {
        let filter = Box::new(|record: &Recorded| {
            record.event.access().is_some_and(|event| event.fact.what() == Note::RESTORE)
        });
        let search = AuditQuery { seqs: after_seq + 1..u64::MAX, newest_first: true, limit: 1, filter };
        Ok(self.audit(search).await?.records.into_iter().next())
    }

    /// Waits until this node has an event after `seq`, or stops.
    pub async fn await_event_after(&self, seq: u64) {
        // The events of a log entry are published before the entry counts as applied.
        let mut applied = self.reader().applied();
        while self.last_seq() <= seq && applied.changed().await.is_ok() {}
    }

    /// The outcome of an earlier, identical call with one of these idempotency keys.
    pub async fn earlier_outcome(&self, keys: [Idempotency; 2]) -> Result<Option<Outcome>, ReadError> {
        self.reader().inspect(move |state| keys.iter().find_map(|key| state.earlier_outcome(key))).await
    }

    /// The nodes of the cluster, including this one.
    pub fn members(&self) -> Vec<NodeId> {
        self.replica.members()
    }

    /// Sends a request directly to another node, bypassing the Raft log.
    pub async fn ask(
        &self,
        node: NodeId,
        request: &PeerRequest,
        timeout: Duration,
    ) -> Result<Vec<u8>, Unavailable> {
        let request = serde_json::to_vec(request).expect("a request has only string keys");
        self.replica.ask(node, request, timeout).await
    }

    pub fn reader(&self) -> &StateReader {
        self.replica.reader()
    }

    /// The number of waiting and running tasks for each action.
    pub async fn backlog(&self) -> Result<BTreeMap<ActionName, ActionBacklog>, ReadError> {
        self.reader().inspect(State::backlog).await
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

    /// Versions of a workflow older than `before`, newest first.
    pub async fn workflow_versions(
        &self,
        name: WorkflowName,
        before: Option<u64>,
        limit: usize,
    ) -> Result<Vec<Arc<WorkflowVersion>>, ReadError> {
        Ok(self.reader().list_workflow_versions(name, before, limit).await?.rows)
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
        let mut children = children_in_row(run);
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

    /// Builds the commands that delete ended runs, along with their child runs, items and journals. The commands must
    /// be proposed in order. They delete children before parents, so an interrupted deletion can be repeated.
    pub async fn deletion(&self, runs: &[RunId]) -> Result<Vec<Command>, ReadError> {
        let mut open = self.filter_runs(runs.to_vec(), has_children_or_items).await?;
        let plain = runs.iter().rev().filter(|run| !open.contains(run));
        let mut to_delete: Vec<_> = plain.copied().map(RowToDelete::Run).collect();
        let mut spans = Vec::new();
        while let Some(id) = open.pop() {
            to_delete.push(RowToDelete::Run(id));
            // The cluster will refuse to delete a live run, so do not delete that run's children and items
            // either.
            let Some(run) = self.find_run(id).await?.filter(|run| run.status.is_terminal()) else { continue };
            spans.extend(journals::spans_of(&run));
            for key in item_row_keys(&run) {
                let row = self.find_foreach_items(key).await?;
                let continued = row.iter().flat_map(|row| &row.items).flat_map(|item| item.journals());
                spans.extend(continued.flat_map(|journal| &journal.spans).map(|span| (id, *span)));
                to_delete.push(RowToDelete::ForEach(key));
            }
            let abandoned = run.steps.iter().flat_map(|step| &step.abandoned).copied();
            // A `foreach` that was skipped after a restart of its job has left one row of items.
            let skipped =
                (0..).zip(&run.steps).filter(|(_, step)| !step.abandoned.is_empty() && step.work.is_none());
            to_delete.extend(skipped.map(|(step, _)| RowToDelete::ForEach((id, step, 0))));
            for child in self.children_of(&run).await?.into_keys().chain(abandoned) {
                let own = |child: &Run| child.parent.as_ref().is_some_and(|parent| parent.run == id);
                if self.find_run(child).await?.is_some_and(|child| own(&child)) {
                    open.push(child);
                }
            }
        }
        to_delete.reverse();
        let mut commands = journals::releases(spans);
        for rows in to_delete.chunks(DeleteEnded::MAX) {
            let mut command = DeleteEnded::default();
            for row in rows {
                match row {
                    RowToDelete::Run(run) => command.runs.push(*run),
                    RowToDelete::ForEach(foreach_progress) => command.foreach_items.push(*foreach_progress),
                }
            }
            commands.push(Command::DeleteEnded(command));
        }
        Ok(commands)
    }
}

/// The children that the row of a run names. Those of `foreach` steps are in rows of their own.
fn children_in_row(run: &Run) -> BTreeMap<RunId, Role> {
    let handlers = run.handling.iter().flat_map(|handling| &handling.started);
    let mut children: BTreeMap<RunId, Role> =
        handlers.map(|(job, child)| (*child, Role::Handler(*job))).collect();
    for (step, state) in (0..).zip(&run.steps) {
        for (child, role) in state.block_progress().iter().flat_map(|block| block.children(step)) {
            children.entry(child).or_insert(role);
        }
        children.extend(state.journal.iter().flat_map(|journal| journal.children(step)));
        if let Some(Work::Child(child)) = state.work.as_deref() {
            children.insert(*child, Role::Step(step));
        }
    }
    children
}

fn has_children_or_items(run: &Run) -> bool {
    !children_in_row(run).is_empty()
        || item_row_keys(run).next().is_some()
        || run.steps.iter().any(|step| !step.abandoned.is_empty() || step.journals().next().is_some())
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
