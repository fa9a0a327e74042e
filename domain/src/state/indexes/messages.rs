//! Tracks which durable messages are waiting or in flight, and which message to deliver next.

use alloc::collections::{BTreeMap, BTreeSet};

use crate::model::{
    component::Component,
    ids::ComponentId,
    message::{MessageId, MessagePlace, QueuedMessage},
};

#[derive(Debug, Clone, Default, PartialEq, Eq)]
pub(crate) struct Messages {
    places: BTreeMap<MessageId, MessagePlace>,
    queues: BTreeMap<ComponentId, Queue>,
    /// Components that can receive their next message now.
    ready: BTreeSet<ComponentId>,
}

#[derive(Debug, Clone, Default, PartialEq, Eq)]
struct Queue {
    waiting: BTreeSet<u64>,
    in_flight: BTreeSet<u64>,
    /// The messages that are waiting for a redelivery delay to expire. They also block all later messages.
    delayed: BTreeSet<u64>,
    /// The messages that have failed before. While such a message is in flight, all later messages are held
    /// back. If the message fails again, no other delivery is affected.
    suspect: BTreeSet<u64>,
}

impl Queue {
    fn next(&self) -> Option<u64> {
        let first = self.waiting.first().filter(|first| !self.delayed.contains(first))?;
        let window = match self.suspect.first() {
            Some(suspect) if self.in_flight.contains(suspect) => 0,
            Some(_) | None => QueuedMessage::WINDOW,
        };
        (self.in_flight.len() < window).then_some(*first)
    }
}

impl Messages {
    pub fn add(&mut self, message: &QueuedMessage, component: Option<&Component>) {
        self.places.insert(message.id, message.place());
        let queue = self.queues.entry(message.component.clone()).or_default();
        match message.delivery {
            Some(_) => queue.in_flight.insert(message.number),
            None => queue.waiting.insert(message.number),
        };
        if message.retry_at.is_some() {
            queue.delayed.insert(message.number);
        }
        if message.failure.is_some() {
            queue.suspect.insert(message.number);
        }
        self.check(&message.component, component);
    }

    pub fn remove(&mut self, message: &QueuedMessage, component: Option<&Component>) {
        self.places.remove(&message.id);
        if let Some(queue) = self.queues.get_mut(&message.component) {
            queue.waiting.remove(&message.number);
            queue.in_flight.remove(&message.number);
            queue.delayed.remove(&message.number);
            queue.suspect.remove(&message.number);
            if queue.waiting.is_empty() && queue.in_flight.is_empty() {
                self.queues.remove(&message.component);
            }
        }
        self.check(&message.component, component);
    }

    /// Recomputes whether a component can receive its next message.
    pub fn check(&mut self, id: &ComponentId, component: Option<&Component>) {
        let connected = component.is_some_and(|row| row.live_session().is_some() && !row.draining);
        if connected && self.queues.get(id).is_some_and(|queue| queue.next().is_some()) {
            self.ready.insert(id.clone());
        } else {
            self.ready.remove(id);
        }
    }

    /// The next component to receive a message, and the number of that message.
    pub(crate) fn next(&self) -> Option<(&ComponentId, u64)> {
        let component = self.ready.first()?;
        Some((component, self.queues.get(component)?.next()?))
    }

    pub(crate) fn place_of(&self, id: MessageId) -> Option<&MessagePlace> {
        self.places.get(&id)
    }

    /// Number of messages in the queue of a component, including delivered ones.
    pub(crate) fn depth(&self, component: &ComponentId) -> usize {
        self.queues.get(component).map_or(0, |queue| queue.waiting.len() + queue.in_flight.len())
    }

    /// Whether the component has an unacknowledged message.
    pub(crate) fn has_in_flight(&self, component: &ComponentId) -> bool {
        self.queues.get(component).is_some_and(|queue| !queue.in_flight.is_empty())
    }

    /// Unacknowledged messages of a component, in order.
    pub(crate) fn in_flight<'a>(&'a self, component: &ComponentId) -> impl Iterator<Item = u64> + use<'a> {
        self.queues.get(component).into_iter().flat_map(|queue| queue.in_flight.iter().copied())
    }

    /// All messages in the queue of a component, in order.
    pub(crate) fn all<'a>(&'a self, component: &ComponentId) -> impl Iterator<Item = u64> + use<'a> {
        let queue = self.queues.get(component).into_iter();
        queue.flat_map(|queue| queue.in_flight.iter().chain(&queue.waiting).copied())
    }

    /// Components that have unacknowledged messages.
    pub(crate) fn recipients_in_flight(&self) -> impl Iterator<Item = &ComponentId> {
        self.queues.iter().filter(|(_, queue)| !queue.in_flight.is_empty()).map(|(id, _)| id)
    }
}
