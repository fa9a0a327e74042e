//! Manages event subscriptions on every node. Each event is checked once against all subscriptions. If a
//! subscriber reads too slowly, its subscription ends and reports the position to resume from. No event is
//! skipped silently. On the leader, two jobs delete ended work and make snapshots of the state keys.

pub(crate) mod retention;
pub(crate) mod snapshots;
mod subscription;

use std::{sync::Arc, time::Duration};

use actix::prelude::*;
use orc_domain::Recorded;

pub use subscription::{Cut, Filter, Subscription};

use crate::{
    Options,
    following::{Followed, following},
    gauges::{Gauges, count},
    interfaces::{Events, ReplicatedState},
    supervision::{ActorRef, NoAnswer, Ping, Stop},
};
use orc_workflow::pattern::Pattern;
use subscription::Subscriber;

/// How long to wait for the actor to create a subscription.
const SUBSCRIBE_WITHIN: Duration = Duration::from_secs(5);

#[derive(Debug, Clone, PartialEq, Eq, thiserror::Error)]
pub enum SubscribeError {
    #[error("this node has {limit} subscriptions, which is its limit")]
    TooMany { limit: usize },
    /// The actor did not answer. The caller can try again.
    #[error(transparent)]
    NoAnswer(#[from] NoAnswer),
}

/// Creates subscriptions. Cheap to clone.
#[derive(Clone)]
pub struct StateManagerHandle {
    actor: ActorRef<StateManager>,
}

impl StateManagerHandle {
    pub(crate) fn new(actor: ActorRef<StateManager>) -> Self {
        StateManagerHandle { actor }
    }

    /// Subscribes to the `state.changed` events of matching keys. To avoid a gap, subscribe before reading
    /// past events from the archive. Some events may then arrive twice, so skip the duplicates.
    pub async fn watch(&self, pattern: Pattern) -> Result<Subscription, SubscribeError> {
        self.subscribe(Filter::keys(pattern)).await
    }

    /// Subscribes to matching events from now on.
    pub async fn subscribe(&self, filter: Filter) -> Result<Subscription, SubscribeError> {
        self.actor.send(Subscribe(filter), SUBSCRIBE_WITHIN).await?
    }
}

#[derive(Message)]
#[rtype(result = "Result<Subscription, SubscribeError>")]
struct Subscribe(Filter);

/// Sends events to subscribers.
pub struct StateManager {
    state: Arc<dyn ReplicatedState>,
    options: Options,
    gauges: Arc<Gauges>,
    subscribers: Vec<Subscriber>,
    /// The stream of events. It exists only while there are subscribers, so events do not wake the actor in vain.
    stream: Option<SpawnHandle>,
    /// The sequence number of the last event in the stream, or 0.
    seen: u64,
}

impl StateManager {
    pub(crate) fn new(state: Arc<dyn ReplicatedState>, options: &Options, gauges: Arc<Gauges>) -> Self {
        StateManager {
            state,
            options: options.clone(),
            gauges,
            subscribers: Vec::new(),
            stream: None,
            seen: 0,
        }
    }

    fn deliver(&mut self, event: &Arc<Recorded>) {
        if event.seq <= self.seen {
            return;
        }
        if event.seq != self.seen + 1 && self.seen != 0 {
            self.cut_all("events were missed");
        }
        self.seen = event.seq;
        let gauges = &self.gauges;
        self.subscribers.retain(|subscriber| {
            let keeps_up = subscriber.deliver(event);
            if !keeps_up && subscriber.is_open() {
                count(&gauges.subscriptions_cut);
                tracing::warn!(
                    resume_after = event.seq - 1,
                    "a subscriber reads too slowly: ending its subscription"
                );
            }
            keeps_up
        });
    }

    fn cut_all(&mut self, why: &str) {
        tracing::warn!(subscriptions = self.subscribers.len(), why, "ending all subscriptions");
        for _ in self.subscribers.drain(..) {
            count(&self.gauges.subscriptions_cut);
        }
    }
}

impl Actor for StateManager {
    type Context = Context<Self>;
}

impl StreamHandler<Followed<Events>> for StateManager {
    fn handle(&mut self, received: Followed<Events>, ctx: &mut Self::Context) {
        match received {
            Followed::Next(events) => events.iter().for_each(|event| self.deliver(event)),
            // End the subscriptions now. The gap would also be detected when the next event arrives, but that
            // could take a long time.
            Followed::Missed => self.cut_all("events were missed"),
        }
        self.subscribers.retain(Subscriber::is_open);
        if let Some(stream) = self.stream.take_if(|_| self.subscribers.is_empty()) {
            ctx.cancel_future(stream);
        }
    }

    fn finished(&mut self, _: &mut Self::Context) {
        // The stream ends when the node shuts down. The orchestrator will stop this actor.
    }
}

impl Handler<Subscribe> for StateManager {
    type Result = Result<Subscription, SubscribeError>;

    fn handle(&mut self, Subscribe(filter): Subscribe, ctx: &mut Self::Context) -> Self::Result {
        self.subscribers.retain(Subscriber::is_open);
        let limit = self.options.subscriptions_max;
        if self.subscribers.len() >= limit {
            return Err(SubscribeError::TooMany { limit });
        }
        if self.stream.is_none() {
            self.seen = 0;
            self.stream = Some(ctx.add_stream(following(self.state.events())));
        }
        let (subscriber, subscription) =
            subscription::pair(filter, self.seen, self.options.subscriber_events_max);
        self.subscribers.push(subscriber);
        Ok(subscription)
    }
}

impl Handler<Ping> for StateManager {
    type Result = ();

    fn handle(&mut self, _: Ping, _: &mut Self::Context) {}
}

impl Handler<Stop> for StateManager {
    type Result = ();

    fn handle(&mut self, _: Stop, ctx: &mut Self::Context) {
        ctx.stop();
    }
}
