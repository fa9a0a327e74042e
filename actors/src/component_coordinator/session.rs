//! The session of a component connected to this node. A session stores the queued orders, the delivered
//! attempts, and the time of the last heartbeat. No method blocks. A full queue means that the component
//! reads too slowly, and the caller then ends the session.

use std::{
    collections::BTreeMap,
    sync::{
        Arc,
        atomic::{AtomicBool, AtomicUsize, Ordering},
    },
    time::{Duration, Instant},
};

use orc_domain::{ComponentId, HeldAttempt, QueuedMessage, SessionId, TaskId, Text, Token};
use parking_lot::Mutex;
use tokio::sync::mpsc;

use super::order::{Cancel, Order};

#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(super) enum Kind {
    /// The node pushes orders immediately, and the component sends heartbeats.
    Stream,
    /// The component fetches its orders; each poll counts as a heartbeat.
    Poll,
}

#[derive(Debug, Clone, Copy)]
struct Delivered {
    token: Token,
    cancelled: bool,
    /// True until a poll fetches the attempt. The attempt's heartbeat timeout starts only then.
    awaits_poll: bool,
    /// The time of the attempt's delivery or of its latest heartbeat.
    last_heartbeat: Instant,
    /// Set when a check finds that the attempt has ended.
    has_ended: bool,
    /// Set if the attempt ended while this node missed effects. Its cancellation may have been among them.
    needs_cancel: bool,
}

impl Delivered {
    fn new(token: Token) -> Delivered {
        Delivered {
            token,
            cancelled: false,
            awaits_poll: false,
            last_heartbeat: Instant::now(),
            has_ended: false,
            needs_cancel: false,
        }
    }
}

#[derive(Debug)]
pub(super) struct Session {
    pub(super) id: SessionId,
    pub(super) component: ComponentId,
    pub(super) kind: Kind,
    /// The limit from `componentTimeout` when the session began, because the component keeps the pace of its welcome.
    pub(super) stream_silence_max: Duration,
    /// The name of the component's process, if it gave one.
    pub(super) process: Option<Text>,
    orders: Mutex<Option<mpsc::Sender<Order>>>,
    delivered: Mutex<BTreeMap<TaskId, Delivered>>,
    /// The attempts that the component claimed to be executing when it connected. They stay in this list
    /// until they have been checked against the state.
    pub(super) claimed: Mutex<Vec<HeldAttempt>>,
    /// The token of the last durable message that was sent.
    durable: Mutex<Token>,
    last_heartbeat: Mutex<Instant>,
    /// The number of unanswered messages.
    pub(super) messages_waiting: AtomicUsize,
    /// Whether this session has appeared in the local copy of the replicated state.
    pub(super) confirmed: AtomicBool,
    /// Set while a background task reconnects the session or checks whether it is drained.
    pub(super) busy: AtomicBool,
}

#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(super) enum QueueOrderError {
    Full,
    Ended,
}

impl Session {
    pub(super) fn new(
        id: SessionId,
        component: ComponentId,
        kind: Kind,
        orders_max: usize,
    ) -> (Session, mpsc::Receiver<Order>) {
        let (sender, receiver) = mpsc::channel(orders_max.max(2));
        let session = Session {
            id,
            component,
            kind,
            stream_silence_max: Duration::MAX,
            process: None,
            orders: Mutex::new(Some(sender)),
            delivered: Mutex::default(),
            claimed: Mutex::default(),
            durable: Mutex::default(),
            last_heartbeat: Mutex::new(Instant::now()),
            messages_waiting: AtomicUsize::new(0),
            confirmed: AtomicBool::new(false),
            busy: AtomicBool::new(false),
        };
        (session, receiver)
    }

    /// Queues an order. Messages use at most half of the queue; the rest is reserved for tasks and
    /// cancellations.
    pub(super) fn offer(&self, order: Order) -> Result<(), QueueOrderError> {
        let can_wait = matches!(order, Order::Message(_) | Order::Durable(_));
        self.queue(order, can_wait)
    }

    fn queue(&self, order: Order, can_wait: bool) -> Result<(), QueueOrderError> {
        let orders = self.orders.lock();
        let Some(orders) = orders.as_ref() else { return Err(QueueOrderError::Ended) };
        if can_wait && orders.capacity() <= orders.max_capacity() / 2 {
            return Err(QueueOrderError::Full);
        }
        orders.try_send(order).map_err(|error| match error {
            mpsc::error::TrySendError::Full(_) => QueueOrderError::Full,
            mpsc::error::TrySendError::Closed(_) => QueueOrderError::Ended,
        })
    }

    /// Queues this session's unsent durable messages in order. If the session's queue has no room, the
    /// remaining messages wait in the replicated state until the next call.
    pub(super) fn offer_durable(&self, queue: Vec<Arc<QueuedMessage>>) -> usize {
        let mut last = self.durable.lock();
        let mut given = 0;
        for message in queue {
            let Some(delivery) = message.delivery.as_ref() else { break };
            let token = delivery.token;
            if delivery.session != self.id || token <= *last {
                continue;
            }
            if self.offer(Order::Durable(message)).is_err() {
                break;
            }
            *last = token;
            given += 1;
        }
        given
    }

    /// Closes the queue for new orders. Queued orders can still be read. Returns false if the queue was
    /// already closed.
    pub(super) fn end(&self) -> bool {
        self.orders.lock().take().is_some()
    }

    pub(super) fn has_ended(&self) -> bool {
        self.orders.lock().is_none()
    }

    pub(super) fn record_heartbeat(&self) {
        *self.last_heartbeat.lock() = Instant::now();
    }

    /// The time since the last heartbeat. The result is at most `awake_for`, so that a component does not
    /// appear silent just because this node was suspended.
    pub(super) fn silent_for(&self, awake_for: Duration) -> Duration {
        self.last_heartbeat.lock().elapsed().min(awake_for)
    }

    /// Records a heartbeat for an attempt and for its component.
    pub(super) fn record_attempt_heartbeat(&self, attempt: &HeldAttempt) {
        self.record_heartbeat();
        if let Some(known) = self.delivered.lock().get_mut(&attempt.task)
            && known.token == attempt.token
        {
            known.awaits_poll = false;
            known.last_heartbeat = Instant::now();
        }
    }

    /// Returns the attempts whose heartbeat timeout has passed, and restarts their timeout. If this node was
    /// suspended, only the time since it woke up counts towards the timeout.
    pub(super) fn silent_attempts(
        &self,
        awake_for: Duration,
        limit: impl Fn(&TaskId) -> Option<Duration>,
    ) -> Vec<HeldAttempt> {
        let mut silent = Vec::new();
        for (task, known) in
            self.delivered.lock().iter_mut().filter(|(_, known)| !known.awaits_poll && !known.has_ended)
        {
            if limit(task).is_some_and(|limit| known.last_heartbeat.elapsed().min(awake_for) > limit) {
                known.last_heartbeat = Instant::now();
                silent.push(HeldAttempt { task: *task, token: known.token });
            }
        }
        silent
    }

    /// Records a delivery. Returns false if the attempt was already delivered.
    pub(super) fn record_delivery(&self, task: TaskId, token: Token) -> bool {
        let fresh = Delivered { awaits_poll: self.kind == Kind::Poll, ..Delivered::new(token) };
        let known = self.delivered.lock().insert(task, fresh);
        match known {
            Some(known) if known.token == token => {
                self.delivered.lock().insert(task, known);
                false
            }
            Some(_) | None => true,
        }
    }

    /// Records a cancellation. Returns false if the attempt was already cancelled.
    pub(super) fn record_cancel(&self, task: TaskId, token: Token) -> bool {
        let fresh = Delivered { cancelled: true, ..Delivered::new(token) };
        let known = self.delivered.lock().insert(task, fresh);
        !known.is_some_and(|known| known.token == token && known.cancelled)
    }

    /// Whether a cancelled attempt meets the condition.
    pub(super) fn has_cancelled(&self, is_wanted: impl Fn(&TaskId) -> bool) -> bool {
        self.delivered.lock().iter().any(|(task, known)| known.cancelled && is_wanted(task))
    }

    /// The delivered attempts that have not ended.
    pub(super) fn current_attempts(&self, is_current: impl Fn(&TaskId, Token) -> bool) -> Vec<HeldAttempt> {
        let delivered = self.delivered.lock();
        let attempts = delivered.iter().map(|(task, known)| HeldAttempt { task: *task, token: known.token });
        attempts.filter(|attempt| is_current(&attempt.task, attempt.token)).collect()
    }

    /// Marks the ended attempts, so that [`Session::forget_ended`] cancels them. The state does not say
    /// whether the component has ended them itself.
    pub(super) fn record_missed_effects(&self, is_current: impl Fn(&TaskId, Token) -> bool) {
        for (task, known) in &mut *self.delivered.lock() {
            known.needs_cancel = !known.cancelled && !is_current(task, known.token);
        }
    }

    /// Stops tracking ended attempts. Rows are published before the notice of missed effects, so an attempt
    /// stays until two consecutive checks find it ended in a completely published state.
    pub(super) fn forget_ended(&self, is_publishing: bool, is_current: impl Fn(&TaskId, Token) -> bool) {
        self.delivered.lock().retain(|task, known| {
            if known.needs_cancel {
                let cancel =
                    Cancel { task: *task, token: known.token, reason: "the attempt has ended".into() };
                return self.queue(Order::Cancel(cancel), true).is_err();
            }
            let had_ended = known.has_ended;
            known.has_ended = !is_publishing && !is_current(task, known.token);
            !(had_ended && known.has_ended)
        });
    }

    /// Adds all delivered attempts to `claimed`, so that they are checked against the state again.
    pub(super) fn claim_delivered(&self) {
        let mut claimed = self.claimed.lock();
        for (task, known) in &mut *self.delivered.lock() {
            // That check cancels the attempt, with the reason for a lost session.
            known.needs_cancel = false;
            let attempt = HeldAttempt { task: *task, token: known.token };
            if !claimed.contains(&attempt) {
                claimed.push(attempt);
            }
        }
    }

    pub(super) fn has_pending_request(&self) -> bool {
        self.messages_waiting.load(Ordering::Acquire) > 0
    }

    pub(super) fn is_confirmed(&self) -> bool {
        self.confirmed.load(Ordering::Acquire)
    }
}

/// The sessions of this node, indexed by identifier and by component.
#[derive(Debug, Default)]
pub(super) struct SessionTable {
    by_id: BTreeMap<SessionId, Arc<Session>>,
    by_component: BTreeMap<ComponentId, Vec<SessionId>>,
}

impl SessionTable {
    pub(super) fn insert(&mut self, session: Arc<Session>) {
        self.by_component.entry(session.component.clone()).or_default().push(session.id);
        self.by_id.insert(session.id, session);
    }

    pub(super) fn remove(&mut self, id: SessionId) -> Option<Arc<Session>> {
        let session = self.by_id.remove(&id)?;
        if let Some(ids) = self.by_component.get_mut(&session.component) {
            ids.retain(|other| *other != id);
            if ids.is_empty() {
                self.by_component.remove(&session.component);
            }
        }
        Some(session)
    }

    pub(super) fn get(&self, id: SessionId) -> Option<Arc<Session>> {
        self.by_id.get(&id).cloned()
    }

    pub(super) fn has(&self, component: &ComponentId) -> bool {
        self.by_component.contains_key(component)
    }

    pub(super) fn all(&self) -> Vec<Arc<Session>> {
        self.by_id.values().cloned().collect()
    }

    pub(super) fn len(&self) -> usize {
        self.by_id.len()
    }
}

#[cfg(test)]
mod tests {
    use uuid::Uuid;

    use super::*;

    #[test]
    fn the_heartbeat_timeout_starts_when_a_poll_returns_the_attempt() {
        let (session, _orders) = Session::new(SessionId(Uuid::nil()), "ann".parse().unwrap(), Kind::Poll, 2);
        let attempt = HeldAttempt { task: TaskId::Single(Uuid::nil()), token: Token(1) };
        let overdue = || {
            session
                .delivered
                .lock()
                .values_mut()
                .for_each(|known| known.last_heartbeat -= Duration::from_secs(2));
            session.silent_attempts(Duration::MAX, |_| Some(Duration::from_secs(1)))
        };
        session.record_delivery(attempt.task, attempt.token);
        assert_eq!(overdue(), []);
        session.record_attempt_heartbeat(&attempt);
        assert_eq!(overdue(), [attempt]);
    }

    #[test]
    fn ended_attempts_are_cancelled_even_if_checks_precede_the_notice_of_missed_effects() {
        let (session, mut orders) =
            Session::new(SessionId(Uuid::nil()), "ann".parse().unwrap(), Kind::Stream, 2);
        let [old, first, second] = [1, 2, 3].map(|number| TaskId::Single(Uuid::from_u128(number)));
        let mut check = |is_publishing| {
            session.forget_ended(is_publishing, |_, _| false);
            let Ok(Order::Cancel(cancel)) = orders.try_recv() else { return None };
            assert!(orders.is_empty(), "half of the queue stays free for tasks");
            Some(cancel.task)
        };
        session.record_delivery(old, Token(1));
        assert_eq!([false; 2].map(&mut check), [None; 2]);
        session.record_delivery(first, Token(2));
        session.record_delivery(second, Token(3));
        assert_eq!([false, true, true, false].map(&mut check), [None; 4]);
        session.record_missed_effects(|_, _| false);
        assert_eq!([false; 3].map(&mut check), [Some(first), Some(second), None]);
    }
}
