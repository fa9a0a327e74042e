//! The traits through which actors access the replicated state and other nodes. The `node` crate implements
//! these traits using `raft`. Tests implement them using a plain in-memory state.

use std::{collections::BTreeSet, sync::Arc, time::Duration};

use futures::future::BoxFuture;
pub use orc_domain::Leadership;
use orc_domain::{
    ChildStart, ClusterConfig, Command, Component, ComponentId, Definition, DefinitionId, Effect, Event,
    EventPage, Failure, ForEachItems, HandlerWait, KeyRecord, Labels, NodeId, Outcome, Proposal,
    QueuedMessage, Recorded, RetentionCursor, RetentionLimits, Rules, Run, RunId, Schedule, ScheduleId,
    ScheduleSpec, Snapshot, State, StateKey, StepIx, Task, TaskId, Text, Timestamp, Unavailable, Unreadable,
    Workflow, WorkflowName, WorkflowVersion,
};
use orc_workflow::{definition::Definitions, expression::WorkflowCall};
use serde_json::Value;
use tokio::sync::{broadcast, oneshot, watch};

/// The effects of one or more log entries, in order.
pub type Effects = Arc<[Effect]>;
/// The events of one or more log entries, in order.
pub type Events = Arc<[Arc<Recorded>]>;

/// A read that may wait for the disk or the state machine.
pub type Read<'a, T> = BoxFuture<'a, Result<T, Unreadable>>;
pub type Inspection = Box<dyn FnOnce(&State) + Send>;
pub type EventFilter = Box<dyn Fn(&Recorded) -> bool + Send>;
/// Converts an event to the JSON that the API shows.
pub type EventRenderer = Box<dyn Fn(&Recorded) -> Value + Send + Sync>;

/// One node's view of the replicated state, as used by its actors. Reads are local. All methods complete
/// immediately, except those that return a future, such as `propose`.
pub trait ReplicatedState: Send + Sync + 'static {
    fn node(&self) -> NodeId;
    /// Queues a proposal for the log before it returns. Only [`ProposerHandle`](crate::ProposerHandle) calls
    /// this method.
    fn propose(&self, proposal: Proposal) -> BoxFuture<'static, Result<Outcome, Unavailable>>;
    /// Whether queued proposals are still being sent to the log.
    fn accepts_proposals(&self) -> bool;
    /// Waits until this node has applied the log entry at `rev`.
    fn wait_applied(&self, rev: u64) -> BoxFuture<'static, Result<(), Unavailable>>;
    /// Subscribes to new effects. A receiver that falls behind misses effects, and must recover them with
    /// [`ReplicatedState::outstanding`].
    fn effects(&self) -> broadcast::Receiver<Effects>;
    /// Subscribes to new events.
    fn events(&self) -> broadcast::Receiver<Events>;
    fn leadership(&self) -> watch::Receiver<Leadership>;
    /// The earliest deadline in the state.
    fn next_due(&self) -> watch::Receiver<Option<Timestamp>>;
    /// All effects that are still to be carried out.
    fn outstanding(&self) -> BoxFuture<'static, Vec<Effect>>;
    /// Describes each stuck run or task. Returns `None` if nothing has changed since the last report.
    fn new_stuck_report(&self, waits: Vec<HandlerWait>) -> BoxFuture<'static, Option<BTreeSet<Text>>>;
    /// Returns `None` if the run has ended.
    fn run(&self, id: &RunId) -> Option<Arc<Run>>;
    /// Returns `None` if the task has ended.
    fn task(&self, id: &TaskId) -> Option<Arc<Task>>;
    fn component(&self, id: &ComponentId) -> Option<Arc<Component>>;
    fn components(&self) -> Vec<Arc<Component>>;
    /// The first `limit` durable messages in the queue of a component.
    fn messages(&self, component: &ComponentId, limit: usize) -> Vec<Arc<QueuedMessage>>;
    /// Returns `None` if the definition is no longer in use.
    fn definition(&self, id: &DefinitionId) -> Option<Arc<Definition>>;
    /// Returns the record of a state key. If the key was deleted, the record has no value.
    fn key(&self, key: &StateKey) -> Option<Arc<KeyRecord>>;
    fn repository(&self, name: &str) -> Option<Arc<orc_domain::Repository>>;
    /// Resolves the child run of a `workflow` step, and checks the run's inputs against the workflow's
    /// declarations.
    fn child<'a>(&'a self, call: &'a WorkflowCall) -> BoxFuture<'a, Result<ChildStart, Failure>>;
    fn archive(&self) -> &dyn Archive;
    fn schedule(&self, id: &ScheduleId) -> Option<Arc<Schedule>>;
    /// The computed labels for the run of an occurrence, as far as the rules can store them, and their definition.
    fn scheduled_labels(
        &self,
        spec: ScheduleSpec,
        instant: Timestamp,
    ) -> BoxFuture<'static, Option<(DefinitionId, Labels)>>;
    fn config(&self) -> Arc<ClusterConfig>;
    /// The version of the state machine's rules that the cluster has agreed on. It determines which commands
    /// may be proposed.
    fn rules(&self) -> Rules;
    /// On the leader, returns the voters and learners that have not answered for at least the given duration.
    fn silent_nodes(&self, longer_than: Duration) -> Vec<NodeId>;
    /// Whether this node is the leader but has not heard from a majority of voters for the duration `within`.
    fn lacks_majority(&self, within: Duration) -> bool;
    /// How long this node has been running without interruption. Suspending the machine, for example, resets
    /// this duration. It is the upper bound when measuring how long a component has been silent.
    fn awake_for(&self) -> Duration;
    /// Whether new rows are becoming visible whose effects have not been sent. For a snapshot, this can take
    /// seconds.
    fn is_publishing(&self) -> bool;
    /// The cluster members known to this node, including the node itself.
    fn members(&self) -> Vec<NodeId>;
    /// The current time according to the leader's clock.
    fn now(&self) -> Timestamp;
    /// The link to a run in the dashboard. It can differ between nodes.
    fn run_url(&self, run: RunId) -> String;
}

/// Finds rows whether they are live or archived.
pub trait Archive: Send + Sync + 'static {
    fn find_run(&self, id: RunId) -> Read<'_, Option<Arc<Run>>>;
    fn find_definition(&self, id: DefinitionId) -> Read<'_, Option<Arc<Definition>>>;
    /// The run that stores the items of a `foreach` step, which may be an earlier run, and their number.
    fn run_with_items<'a>(&'a self, run: &'a Run, step: StepIx) -> Read<'a, Option<(RunId, u32)>>;
    /// One row of the items of a `foreach` step.
    fn chunk(&self, run: RunId, step: StepIx, number: u32) -> Read<'_, Option<Arc<ForEachItems>>>;
    /// Calls a function between two log entries.
    fn with_state(&self, inspection: Inspection) -> Read<'_, ()>;
}

impl dyn Archive {
    pub(crate) async fn inspect<T: Send + 'static>(
        &self,
        read: impl FnOnce(&State) -> T + Send + 'static,
    ) -> Result<T, Unreadable> {
        let (answer, answered) = oneshot::channel();
        self.with_state(Box::new(move |state| drop(answer.send(read(state))))).await?;
        answered.await.map_err(|_| Unreadable::Stopped)
    }
}

/// The events before `first_seq` have been deleted.
pub struct Compacted {
    pub first_seq: u64,
}

/// The stored events and workflows, as the triggers read them.
pub trait TriggerSource: ReplicatedState {
    fn first_seq(&self) -> u64;
    fn last_seq(&self) -> u64;
    /// The number of the last restore's event, if it follows `after`.
    fn restore_seq(&self, after: u64) -> Read<'_, Option<u64>>;
    /// The matching events after number `after`. The first event may exceed `bytes_max`.
    fn events_within(
        &self,
        after: u64,
        limit: usize,
        bytes_max: usize,
        filter: EventFilter,
    ) -> Read<'_, Result<EventPage, Compacted>>;
    /// The public type of an event. `None` for changes of the keys in which nodes record traces and spending:
    /// a run that such a change starts would cause the next change, without end.
    fn event_type<'e>(&self, event: &'e Event) -> Option<&'e str>;
    /// Loads the names that the JSON of these events contains.
    fn renderer<'a>(&'a self, events: &'a [Arc<Recorded>]) -> BoxFuture<'a, EventRenderer>;
    fn workflows(&self) -> Vec<Arc<Workflow>>;
    /// The versions older than `before`, newest first.
    fn workflow_versions(
        &self,
        name: WorkflowName,
        before: Option<u64>,
        limit: usize,
    ) -> Read<'_, Vec<Arc<WorkflowVersion>>>;
    /// The node's cache of compiled workflows.
    fn definitions(&self) -> &Definitions;
    /// Describes a secret that the workflow declares and that no node has.
    fn missing_secret<'a>(
        &'a self,
        name: &'a WorkflowName,
        definition: &'a Definition,
    ) -> BoxFuture<'a, Option<String>>;
}

/// The reads for retention and for snapshots of the state keys.
pub trait UpkeepSource: ReplicatedState {
    /// Waits until the applied changes are in the database.
    fn flush(&self) -> Read<'_, ()>;
    fn overdue_runs(
        &self,
        kept: RetentionLimits,
        from: RetentionCursor<RunId>,
        limit: usize,
    ) -> Read<'_, (Vec<RunId>, RetentionCursor<RunId>)>;
    fn overdue_tasks(
        &self,
        kept: RetentionLimits,
        from: RetentionCursor<TaskId>,
        limit: usize,
    ) -> Read<'_, (Vec<TaskId>, RetentionCursor<TaskId>)>;
    fn is_dead_letter(&self, task: &TaskId) -> bool;
    /// The commands that delete ended runs with their children and items, in order.
    fn deletion<'a>(&'a self, runs: &'a [RunId]) -> Read<'a, Vec<Command>>;
    fn snapshots(&self) -> Vec<Arc<Snapshot>>;
}

/// Sends requests to other nodes without going through consensus. An example is a message for a component
/// that is connected to another node.
pub trait Peers: Send + Sync + 'static {
    /// Sends a request to a node and waits at most `timeout` for the answer.
    fn ask(
        &self,
        node: NodeId,
        request: Vec<u8>,
        timeout: Duration,
    ) -> BoxFuture<'static, Result<Vec<u8>, Unavailable>>;
}
