//! The registry of this node's sessions, shared by the coordinator's actor and its callers.
//! The registry outlives the actor, so connections survive a restart of the actor.

use std::{
    collections::{BTreeMap, BTreeSet, HashMap},
    sync::{
        Arc,
        atomic::{AtomicBool, Ordering},
    },
};

use orc_domain::{
    Command, Component, ComponentId, Effect, HeldAttempt, NodeId, QueuedMessage, SessionEnd, SessionId,
    TaskId, Text, Token,
};
use parking_lot::Mutex;
use tokio::sync::{Notify, Semaphore, watch};

use super::{
    handler_waits::HandlerWaits,
    messages::Pending,
    order::{Cancel, Delivery, Goodbye, Order},
    poll::PollSessions,
    session::{QueueOrderError, Session, SessionTable},
};
use crate::{
    Options,
    gauges::{Gauges, count},
    interfaces::{Peers, ReplicatedState},
    proposer::ProposerHandle,
};

/// The maximum number of sessions that are being opened. Each needs up to three commands in turn, so thousands
/// at once could all time out before the first is complete.
const CONNECTING_MAX: usize = 256;

pub(crate) struct SessionRegistry {
    pub(super) state: Arc<dyn ReplicatedState>,
    pub(super) peers: Arc<dyn Peers>,
    pub(super) proposer: ProposerHandle,
    pub(super) options: Options,
    pub(super) gauges: Arc<Gauges>,
    pub(super) sessions: Mutex<SessionTable>,
    pub(super) connecting: Semaphore,
    pub(super) pending: Mutex<HashMap<uuid::Uuid, Pending>>,
    pub(super) poll_sessions: PollSessions,
    /// Whether the sessions from before this node's restart have ended in the replicated state.
    pub(super) ready: watch::Sender<bool>,
    /// Requests a scan for outstanding effects.
    pub(super) scan_requested: Notify,
    pub(super) closing: AtomicBool,
    /// Sessions that the last check found in the state but not on this node.
    pub(super) orphans: Mutex<BTreeSet<SessionId>>,
    /// For each component, the number of request timeouts that have not been recorded in the log yet.
    pub(super) timeouts: Mutex<BTreeMap<ComponentId, u32>>,
    /// The nodes whose sessions the leader is currently ending.
    pub(super) ending_nodes: Mutex<BTreeSet<NodeId>>,
    pub(super) handler_waits: Mutex<HandlerWaits>,
}

impl SessionRegistry {
    pub(crate) fn new(
        state: Arc<dyn ReplicatedState>,
        peers: Arc<dyn Peers>,
        proposer: ProposerHandle,
        options: &Options,
        gauges: Arc<Gauges>,
    ) -> Self {
        SessionRegistry {
            state,
            peers,
            proposer,
            options: options.clone(),
            gauges,
            sessions: Mutex::default(),
            connecting: Semaphore::new(CONNECTING_MAX),
            pending: Mutex::default(),
            poll_sessions: PollSessions::default(),
            ready: watch::Sender::new(false),
            scan_requested: Notify::new(),
            closing: AtomicBool::new(false),
            orphans: Mutex::default(),
            timeouts: Mutex::default(),
            ending_nodes: Mutex::default(),
            handler_waits: Mutex::default(),
        }
    }

    pub(super) fn is_closing(&self) -> bool {
        self.closing.load(Ordering::Acquire)
    }

    /// Derives missed effects again. The scan finds no cancellation for an attempt that has ended since, so
    /// the sessions supply those.
    pub(super) fn recover_effects(&self) {
        let sessions = self.sessions.lock().all();
        for session in sessions.iter().filter(|session| session.is_confirmed()) {
            session.record_missed_effects(|task, token| self.is_current(task, token));
        }
        self.scan_requested.notify_one();
    }

    /// Returns the component's session if its live session is on this node.
    pub(super) fn session_of(&self, component: &ComponentId) -> Option<Arc<Session>> {
        if !self.sessions.lock().has(component) {
            return None;
        }
        let row = self.state.component(component)?;
        let live = row.live_session().filter(|live| live.node == self.state.node())?;
        let session = self.sessions.lock().get(live.id)?;
        self.confirm(&session);
        Some(session)
    }

    /// Records that a session has appeared in this node's copy of the state. Also cancels any attempts that
    /// the component still executes but that are no longer assigned to it. This check cannot be done earlier,
    /// because a lagging copy of the state could make a valid attempt look outdated.
    pub(super) fn confirm(&self, session: &Session) {
        if !session.confirmed.swap(true, Ordering::AcqRel) {
            // Earlier scans could not deliver the attempts that the session has taken over.
            self.scan_requested.notify_one();
        }
        session.claimed.lock().retain(|&HeldAttempt { task, token }| {
            let reason = "the attempt is no longer assigned to this component".into();
            // If the queue is full, the attempt stays in the list until the next check.
            !self.is_current(&task, token)
                && session.offer(Order::Cancel(Cancel { task, token, reason })).is_err()
        });
    }

    /// Carries out an effect, if its component is connected to this node.
    pub(super) fn carry_out(self: &Arc<Self>, effect: &Effect) {
        match effect {
            Effect::DeliverTask { component, task, token } => self.deliver(component, *task, *token),
            Effect::CancelAttempt { component, task, token, reason } => {
                self.cancel(component, *task, *token, reason)
            }
            Effect::CloseSession { session, .. } => {
                let known = self.sessions.lock().get(*session);
                if let Some(session) = known {
                    self.dismiss_replaced(&session);
                }
            }
            Effect::DeliverMessages { component } => {
                if let Some(session) = self.session_of(component) {
                    self.deliver_durable(&session);
                }
            }
            Effect::Evaluate { .. } | Effect::SendMessage { .. } | Effect::PlanSchedule { .. } => {}
        }
    }

    /// Delivers the durable messages that are assigned to a session.
    pub(super) fn deliver_durable(&self, session: &Session) {
        let queue = self.state.messages(&session.component, QueuedMessage::WINDOW);
        for _ in 0..session.offer_durable(queue) {
            count(&self.gauges.deliveries);
        }
    }

    fn deliver(self: &Arc<Self>, component: &ComponentId, id: TaskId, token: Token) {
        let Some(session) = self.session_of(component) else { return };
        let Some(task) = self.state.task(&id) else { return };
        if task.is_current(token)
            && !task.is_stopping()
            && task.former_process().is_none()
            && session.record_delivery(id, token)
        {
            tracing::debug!(task = %id, token = token.0, %component, "delivered");
            self.send_order(&session, Order::Task(Delivery { task, token }));
        }
    }

    fn cancel(self: &Arc<Self>, component: &ComponentId, task: TaskId, token: Token, reason: &Text) {
        let Some(session) = self.session_of(component) else { return };
        // A process that does not have the attempt would report it as cancelled.
        let is_elsewhere = self.state.task(&task).is_some_and(|task| task.former_process().is_some());
        if !is_elsewhere && session.record_cancel(task, token) {
            tracing::debug!(%task, token = token.0, %component, "cancel delivered");
            self.send_order(&session, Order::Cancel(Cancel { task, token, reason: reason.clone() }));
        }
    }

    /// Sends an order. If the session's queue is full, the session is ended.
    fn send_order(self: &Arc<Self>, session: &Arc<Session>, order: Order) {
        match session.offer(order) {
            Ok(()) => count(&self.gauges.deliveries),
            Err(QueueOrderError::Ended) => {}
            Err(QueueOrderError::Full) => {
                count(&self.gauges.sessions_cut);
                tracing::warn!(component = %session.component, "a component reads too slowly: ending its session");
                self.end(session, SessionEnd::Lost);
            }
        }
    }

    /// Closes a session locally without proposing a command. The caller ensures that the session also ends in
    /// the replicated state.
    pub(super) fn dismiss(&self, session: &Arc<Session>, why: Goodbye) {
        tracing::info!(component = %session.component, why = why.name(), "session dismissed");
        // If the session's queue is full, the goodbye is dropped and the component only sees its connection
        // close.
        let _ = session.offer(Order::Bye(why));
        self.forget(session);
    }

    /// Closes a session that is no longer its component's. A connect request that its process gave up long ago can
    /// arrive late, and replace the session of that same process. The process must then connect again, and not exit.
    pub(super) fn dismiss_replaced(&self, session: &Arc<Session>) {
        let is_own = |row: &Component| {
            row.process.is_some()
                && row.process == session.process
                && row.latest_session() != Some(session.id)
        };
        let why = match self.state.component(&session.component) {
            None => Goodbye::Deregistered,
            Some(row) if is_own(&row) => Goodbye::Shutdown,
            Some(_) => Goodbye::Superseded,
        };
        self.dismiss(session, why);
    }

    /// Removes a session. Returns false if the session was already removed.
    fn forget(&self, session: &Arc<Session>) -> bool {
        let was_there = self.sessions.lock().remove(session.id).is_some();
        session.end();
        if session.has_pending_request() {
            self.pending.lock().retain(|_, pending| pending.session != session.id);
        }
        was_there
    }

    /// Ends a session on this node and in the replicated state. If the proposal times out, the periodic check
    /// finds the orphaned session and tries again.
    pub(super) fn end(self: &Arc<Self>, session: &Arc<Session>, end: SessionEnd) {
        if !self.forget(session) {
            return;
        }
        tracing::info!(component = %session.component, ?end, "session ended");
        let (registry, component, session) = (self.clone(), session.component.clone(), session.id);
        self.options.runtime.spawn(async move {
            let command = Command::EndSession { component, session, end };
            // The command is retried only for a limited time. Otherwise these background tasks would pile up
            // while the cluster has no quorum.
            registry.decided(command).await
        });
    }
}
