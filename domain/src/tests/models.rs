//! Reference models for random histories. A snapshot is modelled as a full copy of the keys, and a message
//! queue as a list.

use alloc::collections::{BTreeMap, BTreeSet};

use crate::tests::*;

/// The current values of all existing keys.
type Values = BTreeMap<StateKey, Json>;

/// The expected state, derived from the events alone.
#[derive(Default)]
pub(super) struct Models {
    values: Values,
    snapshots: BTreeMap<SnapshotId, Values>,
    /// The messages that are still in each queue, in order and with their delivery tokens. Excludes
    /// acknowledged messages and dead letters.
    queues: BTreeMap<ComponentId, Vec<(MessageId, Option<Token>)>>,
    /// `sent` holds every message that was sent. `done` holds the acknowledged messages.
    sent: BTreeSet<MessageId>,
    done: BTreeSet<MessageId>,
}

fn values(state: &State) -> Values {
    let with_value = state.keys.iter().filter_map(|(key, record)| Some((key.clone(), record.value.clone()?)));
    with_value.collect()
}

impl Models {
    /// Adds new events to the models, and compares the models with the state after these events.
    pub(super) fn watch(&mut self, events: &[Arc<Recorded>], state: &State) {
        for (place, recorded) in events.iter().enumerate() {
            match &recorded.event {
                Event::StateChanged(change) => {
                    assert_eq!(change.old, self.values.get(&change.key).cloned(), "of {}", change.key);
                    match &change.value {
                        Some(value) => self.values.insert(change.key.clone(), value.clone()),
                        None => self.values.remove(&change.key),
                    };
                }
                Event::Snapshot(event) => self.snapshot(event, &events[place + 1..], recorded.at),
                Event::Message(event) => self.message(event),
                _ => {}
            }
        }
        if !events.is_empty() {
            assert_eq!(values(state), self.values);
            self.check_queues(state);
        }
    }

    fn snapshot(&mut self, event: &SnapshotEvent, changes: &[Arc<Recorded>], now: Timestamp) {
        match event {
            SnapshotEvent::Created(snapshot) => {
                assert_eq!(snapshot.keys, self.values.len() as u64);
                self.snapshots.insert(snapshot.id, self.values.clone());
            }
            SnapshotEvent::Deleted { snapshot, .. } => {
                self.snapshots.remove(snapshot).expect("the snapshot exists");
            }
            SnapshotEvent::Restored { restore, keys } => {
                let mut after = self.values.clone();
                let mut changed = 0;
                for change in changes {
                    let Event::StateChanged(change) = &change.event else { break };
                    changed += 1;
                    match &change.value {
                        Some(value) => after.insert(change.key.clone(), value.clone()),
                        None => after.remove(&change.key),
                    };
                }
                assert_eq!(changed, *keys);
                self.check_restored(restore, &after, now);
            }
        }
    }

    /// Checks the state keys after a restore. Keys that match `restore.prefix` must have the snapshot's
    /// values, and all other keys must be unchanged. Values that expired before the restore may be missing.
    fn check_restored(&self, restore: &RestoreSnapshot, after: &Values, _: Timestamp) {
        let then = &self.snapshots[&restore.snapshot];
        let wanted =
            |key: &StateKey| restore.prefix.as_ref().is_none_or(|prefix| key.as_str().starts_with(&**prefix));
        let keys: BTreeSet<&StateKey> = then.keys().chain(after.keys()).chain(self.values.keys()).collect();
        for key in keys {
            let (now, was, had) = (after.get(key), then.get(key), self.values.get(key));
            let fits = match (wanted(key), was) {
                (false, _) => now == had,
                (true, None) => now.is_none() || restore.keep_new && now == had,
                // The key may be absent, because its value in the snapshot may have expired.
                (true, Some(_)) => now == was || now.is_none() || restore.keep_new && now == had,
            };
            assert!(fits, "{key}: {now:?} after the restore of {was:?} over {had:?}");
        }
    }

    fn message(&mut self, event: &MessageEvent) {
        let queue = |queues: &mut BTreeMap<ComponentId, Vec<_>>, place: &MessagePlace| {
            core::mem::take(queues.entry(place.0.clone()).or_default())
        };
        match event {
            MessageEvent::Queued(message) => {
                self.sent.insert(message.id);
                self.queues.entry(message.component.clone()).or_default().push((message.id, None));
            }
            MessageEvent::Delivered { place, message, delivery } => {
                let mut queue = queue(&mut self.queues, place);
                let first = queue.iter_mut().find(|(_, token)| token.is_none()).expect("something waits");
                assert_eq!(first.0, *message, "messages are delivered in the order they were sent");
                first.1 = Some(delivery.token);
                self.queues.insert(place.0.clone(), queue);
            }
            MessageEvent::Returned { place, message, .. } => {
                let mut queue = queue(&mut self.queues, place);
                let one =
                    queue.iter_mut().find(|(id, _)| id == message).expect("the message is in the queue");
                assert!(one.1.take().is_some(), "the message was delivered");
                self.queues.insert(place.0.clone(), queue);
            }
            MessageEvent::Acknowledged { place, message }
            | MessageEvent::DeadLettered { place, message, .. } => {
                let mut queue = queue(&mut self.queues, place);
                let at = queue.iter().position(|(id, _)| id == message).expect("the message is in the queue");
                queue.remove(at);
                self.queues.insert(place.0.clone(), queue);
                if matches!(event, MessageEvent::Acknowledged { .. }) {
                    assert!(self.done.insert(*message), "{message} was acknowledged twice");
                }
            }
            MessageEvent::Ready { .. } | MessageEvent::Requeued(_) => {}
            MessageEvent::Dropped { messages, .. } => {
                messages
                    .iter()
                    .for_each(|message| assert!(self.sent.remove(message), "the message was sent"));
            }
        }
    }

    /// Checks that every sent message is acknowledged, queued or dead-lettered. In each queue, delivered
    /// messages must come before waiting messages.
    fn check_queues(&self, state: &State) {
        let queued: BTreeSet<MessageId> = self.queues.values().flatten().map(|(id, _)| *id).collect();
        let dead: BTreeSet<MessageId> = state.dead_messages.iter().map(|(id, _)| *id).collect();
        let live: BTreeSet<MessageId> = state.messages.iter().map(|(_, message)| message.id).collect();
        assert_eq!(queued, live);
        let all: BTreeSet<MessageId> = queued.union(&dead).chain(&self.done).copied().collect();
        assert_eq!(all, self.sent, "no message is lost");
        for (component, queue) in &self.queues {
            assert!(queue.is_sorted_by_key(|(_, token)| token.is_none()), "of {component}: {queue:?}");
            let with = queue.iter().filter(|(_, token)| token.is_some()).count();
            assert!(with <= QueuedMessage::WINDOW);
            let connected = state
                .components
                .get(component)
                .is_some_and(|row| row.live_session().is_some() && !row.draining);
            let next = state.messages.iter().map(|(_, message)| message);
            let next = next.filter(|message| message.component == *component).find(|m| m.delivery.is_none());
            let pauses = next.is_some_and(|message| message.retry_at.is_some());
            let alone = state.messages.iter().map(|(_, message)| message).any(|message| {
                message.component == *component && message.delivery.is_some() && message.failure.is_some()
            });
            let waits = next.is_some() && connected && !pauses && !alone && with < QueuedMessage::WINDOW;
            assert!(!waits, "a message waits for {component} without a reason");
        }
    }
}
