//! The limits and intervals of one node's actors. Settings of the cluster are in the replicated state.

use std::{sync::Arc, time::Duration};

use orc_domain::ComponentId;
use tokio::runtime::Handle;

#[derive(Debug, Clone)]
pub struct Options {
    /// The multi-threaded runtime for all work except the actors' message handlers.
    pub runtime: Handle,
    /// The maximum number of unanswered proposals. Further proposals fail with `Overloaded`. The leader's queue
    /// is larger, so it still has room for the proposals of other nodes.
    pub proposals_waiting_max: usize,
    /// A proposal that is not answered within this time fails with `Unknown`.
    pub proposal_deadline: Duration,
    /// The maximum number of sessions on this node.
    pub sessions_max: usize,
    /// The maximum number of queued orders for one polling component.
    pub poll_orders_max: usize,
    /// The maximum number of queued events for one subscriber. An overflow ends the subscription. The queue
    /// must therefore be big enough for all events of a large log entry. Subscribers share the events in
    /// memory.
    pub subscriber_events_max: usize,
    /// The maximum number of subscriptions on this node.
    pub subscriptions_max: usize,
    /// How long an actor may take to answer a health check.
    pub health_check_deadline: Duration,
    /// The interval between checks for dead actors.
    pub watchdog_interval: Duration,
    /// The interval between checks of this node's sessions.
    pub session_check_interval: Duration,
    /// The time limit for a graceful shutdown.
    pub shutdown_deadline: Duration,
    pub replied: ReplyListener,
}

type Listen = dyn Fn(&ComponentId, Duration) + Send + Sync;

/// A callback that is called with the response time whenever a component on this node replies to a message.
/// The callback runs in the Tokio task that waited for the reply.
#[derive(Clone)]
pub struct ReplyListener(Arc<Listen>);

impl ReplyListener {
    /// `listen` must return quickly.
    pub fn new(listen: impl Fn(&ComponentId, Duration) + Send + Sync + 'static) -> Self {
        ReplyListener(Arc::new(listen))
    }

    pub(crate) fn notify(&self, component: &ComponentId, took: Duration) {
        (self.0)(component, took);
    }
}

impl Default for ReplyListener {
    fn default() -> Self {
        ReplyListener::new(|_, _| ())
    }
}

impl std::fmt::Debug for ReplyListener {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        f.write_str("ReplyListener")
    }
}

impl Options {
    pub fn new(runtime: Handle) -> Self {
        Options {
            runtime,
            proposals_waiting_max: 6_144,
            proposal_deadline: Duration::from_secs(10),
            sessions_max: 10_000,
            poll_orders_max: 1024,
            // In a simulation, only short bursts of events can overflow this queue.
            subscriber_events_max: orc_runtime::bound(8_192, 2),
            subscriptions_max: 10_000,
            health_check_deadline: Duration::from_secs(1),
            watchdog_interval: Duration::from_millis(100),
            session_check_interval: Duration::from_millis(500),
            shutdown_deadline: Duration::from_secs(10),
            replied: ReplyListener::default(),
        }
    }
}
