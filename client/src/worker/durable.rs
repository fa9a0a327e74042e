//! Handles and acknowledges a worker's durable messages, one at a time in delivery order.

use std::collections::{BTreeMap, BTreeSet, VecDeque};

use tokio::sync::mpsc;

use super::handler::TaskError;
use super::messages::MessageHandlers;
use crate::wire::session::{Ack, ComponentMessage, DurableOrder, Nack, Settled};

/// The worker remembers up to this many message ids to avoid handling a message twice. An id is kept until
/// the cluster confirms the message's acknowledgement.
const HANDLED_IDS_MAX: usize = 1_024;

/// A message whose handler has finished.
struct Handled {
    /// The number of the session in which the message was delivered.
    session: u64,
    order: DurableOrder,
    result: Result<(), TaskError>,
}

/// The durable messages of a worker.
pub(super) struct Durable {
    handlers: MessageHandlers,
    waiting: VecDeque<DurableOrder>,
    /// Whether a message is being handled.
    busy: bool,
    /// The highest `DurableOrder::round` in which a message was not acknowledged. The worker skips the
    /// remaining messages of that round and of earlier rounds, because the cluster will redeliver them.
    failed_round: Option<u64>,
    /// The ids of handled messages whose acknowledgement is not confirmed. If such a message is delivered
    /// again, it is acknowledged without running the handler.
    done: BTreeSet<String>,
    /// Maps the delivery token of each acknowledged message to its `DurableOrder::round`. If the cluster
    /// rejects an acknowledgement as stale, the worker skips the rest of that round.
    rounds: BTreeMap<u64, u64>,
    /// The number of the current session. The worker does not acknowledge messages that were delivered in an
    /// earlier session.
    session: u64,
    handled: (mpsc::Sender<Handled>, mpsc::Receiver<Handled>),
}

impl Durable {
    pub(super) fn new(handlers: MessageHandlers) -> Self {
        Self {
            handlers,
            waiting: VecDeque::new(),
            busy: false,
            failed_round: None,
            done: BTreeSet::new(),
            rounds: BTreeMap::new(),
            session: 0,
            handled: mpsc::channel(1),
        }
    }

    /// Discards the queued messages when a new session starts. The cluster will deliver them again.
    pub(super) fn begin_session(&mut self) {
        self.session += 1;
        self.waiting.clear();
        self.rounds.clear();
        self.failed_round = None;
    }

    /// Whether any message is queued or being handled.
    pub(super) fn is_busy(&self) -> bool {
        self.busy || !self.waiting.is_empty()
    }

    /// Queues a message for handling. Returns acknowledgements for any redelivered messages that were already
    /// handled.
    pub(super) fn receive(&mut self, order: DurableOrder) -> Vec<ComponentMessage> {
        if self.failed_round.is_some_and(|failed_round| order.round <= failed_round) {
            return Vec::new();
        }
        // Drop queued deliveries from earlier rounds. They are no longer valid, and the new round redelivers
        // the same messages.
        self.waiting.retain(|waiting| waiting.round >= order.round);
        self.waiting.push_back(order);
        self.start_next()
    }

    /// Handles the cluster's answer to an acknowledgement.
    pub(super) fn settle(&mut self, settled: &Settled) {
        let round = self.rounds.remove(&settled.token);
        if !settled.stale {
            self.done.remove(&settled.message_id);
        } else if let Some(round) = round {
            self.skip(round);
        }
    }

    /// Waits until the current message has been handled. Returns the protocol messages to send to the node.
    /// This method is cancel safe.
    pub(super) async fn next(&mut self) -> Vec<ComponentMessage> {
        let handled = self.handled.1.recv().await.expect("the worker itself keeps a sender");
        self.busy = false;
        let Handled { session, order, result } = handled;
        if result.is_ok() {
            self.done.insert(order.message_id.clone());
            if self.done.len() > HANDLED_IDS_MAX {
                self.done.pop_first(); // the smallest id is the oldest
            }
        }
        let mut acks = Vec::new();
        if session == self.session {
            acks.push(self.answer(&order, result));
        }
        acks.extend(self.start_next());
        acks
    }

    fn answer(&mut self, order: &DurableOrder, result: Result<(), TaskError>) -> ComponentMessage {
        self.rounds.insert(order.token, order.round);
        let (message_id, token) = (order.message_id.clone(), order.token);
        match result {
            Ok(()) => Ack { message_id, token }.into(),
            Err(error) => {
                self.skip(order.round);
                let retry_after = error.retry_after.map(crate::wait::millis);
                Nack { message_id, token, error: error.into_body(), retry_after }.into()
            }
        }
    }

    fn skip(&mut self, round: u64) {
        self.failed_round = self.failed_round.max(Some(round));
        self.waiting.retain(|order| self.failed_round.is_none_or(|failed_round| order.round > failed_round));
    }

    /// Starts handling the next message unless a handler is still running. A duplicate of a handled message
    /// is acknowledged immediately. If the duplicate waited for the running handler, its delivery could
    /// expire.
    fn start_next(&mut self) -> Vec<ComponentMessage> {
        let mut acks = Vec::new();
        while let Some(order) =
            self.waiting.pop_front_if(|order| !self.busy || self.done.contains(&order.message_id))
        {
            match self.done.contains(&order.message_id) {
                true => acks.push(self.answer(&order, Ok(()))),
                false => self.begin(order),
            }
        }
        acks
    }

    fn begin(&mut self, order: DurableOrder) {
        self.busy = true;
        let work = self.handlers.work(&order.message_type, order.payload.clone());
        let (session, handled) = (self.session, self.handled.0.clone());
        tokio::spawn(async move {
            let result = work.await.map(|_| ());
            // Sending fails only if the worker has been dropped.
            handled.send(Handled { session, order, result }).await.ok();
        });
    }
}

#[cfg(test)]
mod tests {
    use std::time::Duration;

    use super::*;

    /// Creates a delivery with a two-digit token. The first digit is the round, and the second is the message
    /// number.
    fn order(token: u64) -> DurableOrder {
        let (round, number) = (token / 10, token % 10);
        let (message_id, message_type) = (format!("m{number}"), "ping".to_owned());
        DurableOrder {
            message_id,
            message_type,
            payload: crate::wire::raw_null(),
            number,
            token,
            round,
            delivery: 1,
        }
    }

    fn acknowledged(messages: Vec<ComponentMessage>) -> Vec<u64> {
        let token = |message| match message {
            ComponentMessage::Ack(ack) => ack.token,
            other => panic!("expected an ack, not {other:?}"),
        };
        messages.into_iter().map(token).collect()
    }

    #[tokio::test]
    async fn a_slow_handler_acknowledges_the_newest_delivery() {
        let mut durable = Durable::new(MessageHandlers::new());
        for token in [11, 12, 21, 22] {
            assert!(durable.receive(order(token)).is_empty());
        }
        assert_eq!(acknowledged(durable.next().await), [11, 21]);
        assert_eq!(acknowledged(durable.next().await), [22]);
        assert!(!durable.is_busy());
    }

    #[tokio::test]
    async fn a_handled_message_is_acknowledged_while_the_next_handler_runs() {
        let mut durable = Durable::new(MessageHandlers::new());
        durable.receive(order(11));
        durable.receive(order(12));
        assert_eq!(acknowledged(durable.next().await), [11]);
        assert_eq!(acknowledged(durable.receive(order(21))), [21]);
        assert!(durable.receive(order(22)).is_empty());
        assert_eq!(acknowledged(durable.next().await), [12, 22]);
    }

    #[test]
    fn a_nack_carries_the_delay_of_the_handler() {
        let error = TaskError::new("LATER", "not now").retry_after(Duration::from_secs(7));
        let nack = Durable::new(MessageHandlers::new()).answer(&order(11), Err(error));
        assert!(matches!(nack, ComponentMessage::Nack(Nack { retry_after: Some(7000), .. })), "{nack:?}");
    }
}
