//! Queues the messages that workflow steps send. Each recipient has its own queue, so an unresponsive
//! component does not delay messages to other components.

use std::collections::{BTreeMap, VecDeque};

/// The maximum number of unanswered messages to one recipient.
const IN_FLIGHT_EACH_MAX: usize = 1_000;
/// The threshold for unanswered messages across all recipients. At or above this number, each recipient gets
/// only one message at a time.
const IN_FLIGHT_MAX: usize = 4_000;

/// The name of a component, or `None` for broadcasts.
pub(crate) type Recipient = Option<String>;

pub(crate) struct SendQueue<T> {
    waiting: BTreeMap<Recipient, VecDeque<T>>,
    in_flight: BTreeMap<Recipient, usize>,
    in_flight_total: usize,
}

impl<T> SendQueue<T> {
    pub(crate) fn new() -> Self {
        SendQueue { waiting: BTreeMap::new(), in_flight: BTreeMap::new(), in_flight_total: 0 }
    }

    pub(crate) fn push(&mut self, recipient: Recipient, message: T) {
        self.waiting.entry(recipient).or_default().push_back(message);
    }

    /// Removes and returns the next message that may be sent. The message is in flight until [`Self::finish`]
    /// is called.
    pub(crate) fn pop(&mut self) -> Option<(Recipient, T)> {
        let each_max = if self.in_flight_total < IN_FLIGHT_MAX { IN_FLIGHT_EACH_MAX } else { 1 };
        let has_room =
            |recipient: &Recipient| self.in_flight.get(recipient).is_none_or(|count| *count < each_max);
        let (recipient, queue) = self.waiting.iter_mut().find(|(recipient, _)| has_room(recipient))?;
        let (recipient, message) = (recipient.clone(), queue.pop_front().expect("empty queues are removed"));
        if queue.is_empty() {
            self.waiting.remove(&recipient);
        }
        *self.in_flight.entry(recipient.clone()).or_default() += 1;
        self.in_flight_total += 1;
        Some((recipient, message))
    }

    pub(crate) fn finish(&mut self, recipient: &Recipient) {
        let count = self.in_flight.get_mut(recipient).expect("the message is in flight");
        *count -= 1;
        if *count == 0 {
            self.in_flight.remove(recipient);
        }
        self.in_flight_total -= 1;
    }

    /// Removes the waiting messages for which `keep` returns false.
    pub(crate) fn retain(&mut self, mut keep: impl FnMut(&T) -> bool) {
        self.waiting.retain(|_, queue| {
            queue.retain(&mut keep);
            !queue.is_empty()
        });
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn silent_components_do_not_delay_messages_to_others() {
        let mut queue = SendQueue::new();
        let mut offer = |name: &str| {
            (0..1_500).for_each(|number| queue.push(Some(name.into()), number));
            std::iter::from_fn(|| queue.pop()).count()
        };
        assert_eq!(["a", "b", "c", "d", "e"].map(&mut offer), [1_000, 1_000, 1_000, 1_000, 1]);
        queue.finish(&Some("e".into()));
        assert_eq!([queue.pop(), queue.pop()], [Some((Some("e".into()), 1)), None]);
    }
}
