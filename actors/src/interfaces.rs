//! The traits through which actors access the replicated state and other nodes. The `node` crate implements
//! these traits using `raft`. Tests implement them using a plain in-memory state.

use std::{collections::BTreeSet, sync::Arc, time::Duration};

use futures::future::BoxFuture;
use orc_domain::{
    ClusterConfig, Component, ComponentId, ContinuedBlock, Definition, DefinitionId, Effect, Evaluation,
    Failure, Json, KeyRecord, NodeId, Outcome, Proposal, QueuedMessage, Recorded, Rules, Run, RunId,
    Schedule, ScheduleId, ScheduleSpec, StateKey, StepIx, Task, TaskId, Text, Timestamp, Unavailable,
};
use orc_workflow::expression::WorkflowCall;
use tokio::sync::{broadcast, watch};

/// The effects of one or more log entries, in order.
pub type Effects = Arc<[Effect]>;
/// The events of one or more log entries, in order.
pub type Events = Arc<[Arc<Recorded>]>;

/// This node's view of the cluster's leadership.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Default)]
pub struct Leadership {
    pub leader: Option<NodeId>,
    pub term: u64,
    /// This node is the leader, and has applied everything that was committed before its term.
    pub is_leader: bool,
}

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
    fn new_stuck_report(&self) -> BoxFuture<'static, Option<BTreeSet<Text>>>;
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
    /// Resolves the child run of a `workflow` step, and checks the run's inputs against the workflow's
    /// declarations.
    fn child(&self, call: WorkflowCall) -> BoxFuture<'static, Result<Evaluation, Failure>>;
    /// Finds the work that a block reuses from the run that `run` retries. `inputs` are those of a template.
    fn continued_block(
        &self,
        run: RunId,
        step: StepIx,
        inputs: Option<Json>,
    ) -> BoxFuture<'static, Option<ContinuedBlock>>;
    fn schedule(&self, id: &ScheduleId) -> Option<Arc<Schedule>>;
    /// The title for the run of an occurrence, and the definition that gives it. Requires [`Rules::V3`].
    fn scheduled_title(
        &self,
        spec: ScheduleSpec,
        instant: Timestamp,
    ) -> BoxFuture<'static, Option<(DefinitionId, Text)>>;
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
