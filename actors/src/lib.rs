//! The actors of a node. They carry out the effects of the replicated state, such as deliveries, timers and
//! evaluations. They access the state only through traits such as [`ReplicatedState`], so they do not depend
//! on Raft, storage or HTTP.

mod component_coordinator;
mod following;
mod gauges;
mod interfaces;
mod options;
mod orchestrator;
mod proposer;
mod send_queue;
mod state_manager;
mod step_messages;
mod supervision;
mod task_scheduler;
mod workflow_manager;

pub use component_coordinator::{
    Cancel, ComponentCoordinator, Connect, ConnectError, CoordinatorHandle, Delivery, Goodbye, Heartbeats,
    Message, MessageError, MessageId, Order, Outgoing, Polled, RemoteError, Reply, SessionHandle,
    SessionLink,
};
pub use gauges::Totals;
pub use interfaces::{
    Archive, Compacted, Effects, EventFilter, EventRenderer, Events, Inspection, Leadership, Peers, Read,
    ReplicatedState, TriggerSource, UpkeepSource,
};
pub use options::{Options, ReplyListener};
pub use orchestrator::{
    ActorHealth, Handles, HealthHandle, HealthReport, NodeStatus, Orchestrator, StartError,
    SystemOrchestrator,
};
pub use proposer::ProposerHandle;
pub use state_manager::{Cut, Filter, StateManager, StateManagerHandle, SubscribeError, Subscription};
pub use supervision::{NoAnswer, while_leader};
pub use task_scheduler::TaskScheduler;
pub use workflow_manager::{WorkflowManager, plan};
