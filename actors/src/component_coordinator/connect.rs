//! Connects and disconnects components. Also restores a session if the cluster ended it while its connection
//! was still open.

use std::{
    sync::{Arc, Weak, atomic::Ordering},
    time::Duration,
};

use orc_domain::{
    Answer, Command, ComponentId, HeldAttempt, OpenSession, Outcome, Rejection, Rules, SessionEnd, SessionId,
    Text, Unavailable,
};
use tokio::{sync::mpsc, time::timeout};
use uuid::Uuid;

use super::{
    messages::{MessageError, Reply},
    order::{Goodbye, MessageId, Order},
    registry::SessionRegistry,
    session::{Kind, Session},
};

/// How long to wait for this node to become ready for connections. The same timeout applies to each command
/// that changes a session.
const DECIDED_WITHIN: Duration = Duration::from_secs(10);
/// The timeout of a whole connect request. A component retries after 5 s, and this timeout must be shorter.
/// Otherwise the original request could finish late and replace the session that the retry created.
const CONNECT_WITHIN: Duration = Duration::from_secs(4);

#[derive(Debug, Clone, PartialEq, Eq, thiserror::Error)]
pub enum ConnectError {
    #[error(transparent)]
    Rejected(#[from] Rejection),
    /// The component can try again, at this node or another.
    #[error(transparent)]
    Unavailable(#[from] Unavailable),
}

/// A component's request for a session.
pub struct Connect {
    pub component: ComponentId,
    /// The command that registers the component. It may name its caller.
    pub register: Command,
    /// The attempts that the component still works on.
    pub held: Vec<HeldAttempt>,
    /// The previous session of the same process. If it is still the component's latest session, the attempts
    /// that are missing from `held` never arrived. They are then delivered again instead of being lost.
    pub resumes: Option<SessionId>,
    /// The name of the process. Unlike `resumes`, it stays valid if the answer to a connect request is lost.
    pub process: Option<Text>,
    /// A session with more queued orders is disconnected.
    pub orders_max: usize,
}

/// The session of a connected component. Dropping the handle marks the session as lost. The component can
/// then reconnect within the grace period.
pub struct SessionHandle {
    link: SessionLink,
    orders: mpsc::Receiver<Order>,
}

/// The half of a session that handles input from the component, such as heartbeats and replies. Cheap to
/// clone.
#[derive(Clone)]
pub struct SessionLink {
    /// A weak reference avoids a cycle, because the registry owns the sessions of polling components.
    registry: Weak<SessionRegistry>,
    session: Arc<Session>,
}

impl SessionLink {
    pub fn id(&self) -> SessionId {
        self.session.id
    }

    pub fn component(&self) -> &ComponentId {
        &self.session.component
    }

    /// Records a heartbeat. Call this method for every message from the component.
    pub fn heartbeat(&self) {
        self.session.record_heartbeat();
    }

    /// Records a heartbeat for an attempt and for its component.
    pub fn attempt_heartbeat(&self, attempt: &HeldAttempt) {
        self.session.record_attempt_heartbeat(attempt);
    }

    /// Delivers the component's reply to a message.
    pub fn reply(&self, message: MessageId, reply: Reply) -> Result<(), MessageError> {
        self.session.record_heartbeat();
        let gone = || MessageError::MessageUnknown { message: message.to_string() };
        self.registry.upgrade().ok_or_else(gone)?.reply_here(message, Some(self.session.id), reply)
    }

    /// Stops assigning tasks to the component. The component receives [`Goodbye::Drained`] when its last
    /// attempt has ended.
    pub async fn drain(&self) -> Result<Outcome, Unavailable> {
        let component = self.session.component.clone();
        let registry = self.registry.upgrade().ok_or(Unavailable::ShuttingDown)?;
        registry.proposer.propose(Command::DrainComponent { component, within: None }).await
    }

    pub fn disconnect(&self, end: SessionEnd) {
        if let Some(registry) = self.registry.upgrade() {
            registry.end(&self.session, end);
        }
    }

    pub(super) fn has_ended(&self) -> bool {
        self.session.has_ended()
    }
}

impl SessionHandle {
    /// Returns the next order, or `None` if the session has ended. A session can end without an
    /// [`Order::Bye`], for example if its queue overflows. Cancel safe.
    pub async fn next(&mut self) -> Option<Order> {
        self.orders.recv().await
    }

    /// Returns the next queued order without waiting, so that the caller can send several orders in one
    /// frame.
    pub fn try_next(&mut self) -> Option<Order> {
        self.orders.try_recv().ok()
    }

    pub(super) fn record_delivery(&self, attempt: &HeldAttempt) {
        self.link.session.record_delivery(attempt.task, attempt.token);
    }

    /// Returns the input half of the session, for use by the Tokio task that reads from the component.
    pub fn link(&self) -> SessionLink {
        self.link.clone()
    }
}

impl Drop for SessionHandle {
    fn drop(&mut self) {
        self.link.disconnect(SessionEnd::Lost);
    }
}

impl SessionRegistry {
    pub(super) async fn connect(self: &Arc<Self>, request: Connect) -> Result<SessionHandle, ConnectError> {
        let Connect { component, register, mut held, resumes, process, orders_max } = request;
        let connected = async {
            // A request that gets its turn has enough time left to finish.
            let Ok(Ok(_turn)) = timeout(CONNECT_WITHIN / 2, self.connecting.acquire()).await else {
                return Err(Unavailable::Overloaded { retry_after: Duration::from_secs(1) }.into());
            };
            let handle = self.open(component.clone(), Kind::Stream, process.clone(), orders_max).await?;
            if let Some(previous) = resumes
                && self.is_replaced(&component, previous, process.as_ref()).await?
                && !self.may_return(&component, &held).await?
            {
                self.dismiss(&handle.link.session, Goodbye::Superseded);
                return Ok(handle);
            }
            held.iter().for_each(|attempt| handle.record_delivery(attempt));
            handle.link.session.claimed.lock().clone_from(&held);
            self.decided(register).await?;
            if self.state.rules() >= Rules::V7 {
                let (session, node) = (handle.link.id(), self.state.node());
                let open = OpenSession { component, session, node, held, process, resumes };
                return self.commit_session(handle, Command::OpenSession(Box::new(open))).await;
            }
            if let Some(previous) = resumes {
                let assigned = self.take_over(&component, previous).await?;
                let missed: Vec<_> = assigned.into_iter().filter(|attempt| !held.contains(attempt)).collect();
                held.extend(missed);
                let is_idle = held.is_empty() && !self.has_durable(&component, previous);
                if is_idle && self.is_draining(&component, previous) {
                    return self.finish_drain(handle, previous).await;
                }
            }
            self.connect_session(handle, held).await
        };
        timeout(CONNECT_WITHIN, connected).await.map_err(|_| Unavailable::Unknown)?
    }

    /// Whether another process has taken the id since this one had the session `previous`, and is still connected.
    async fn is_replaced(
        &self,
        component: &ComponentId,
        previous: SessionId,
        process: Option<&Text>,
    ) -> Result<bool, ConnectError> {
        let has_other = || {
            let row = self.state.component(component).filter(|row| row.live_session().is_some());
            row.is_some_and(|row| {
                row.process.as_ref().zip(process).is_some_and(|(current, own)| current != own)
            })
        };
        if !has_other() {
            return Ok(false);
        }
        // This node's copy may lag. The command changes nothing unless `previous` is still the component's session.
        let end =
            Command::EndSession { component: component.clone(), session: previous, end: SessionEnd::Lost };
        self.state.wait_applied(self.decided(end).await?).await?;
        Ok(has_other())
    }

    /// A replaced process returns only with an attempt that the cluster waits for. It must try again while its
    /// replacement is at work, because that one will be told to exit.
    async fn may_return(&self, component: &ComponentId, held: &[HeldAttempt]) -> Result<bool, Unavailable> {
        let is_former = |attempt: &HeldAttempt| {
            self.state.task(&attempt.task).is_some_and(|task| task.former_process().is_some())
        };
        let assigned = self.assigned_to(component).await?;
        if !assigned.iter().any(|attempt| held.contains(attempt) && is_former(attempt)) {
            return Ok(false);
        }
        match assigned.iter().all(is_former) {
            true => Ok(true),
            false => Err(Unavailable::Overloaded { retry_after: Duration::from_secs(5) }),
        }
    }

    /// Ends the session `previous` and returns its attempts, unless the component has had another session since.
    /// The session must end first, because it could otherwise receive further attempts.
    async fn take_over(
        &self,
        component: &ComponentId,
        previous: SessionId,
    ) -> Result<Vec<HeldAttempt>, ConnectError> {
        let end =
            Command::EndSession { component: component.clone(), session: previous, end: SessionEnd::Lost };
        let rev = self.decided(end).await?;
        self.state.wait_applied(rev).await?;
        let latest = self.state.component(component).and_then(|row| Some(row.session.as_ref()?.id));
        if latest != Some(previous) {
            return Ok(Vec::new());
        }
        Ok(self.assigned_to(component).await?)
    }

    fn is_draining(&self, component: &ComponentId, session: SessionId) -> bool {
        let row = self.state.component(component);
        row.is_some_and(|row| row.draining && row.session.as_ref().is_some_and(|latest| latest.id == session))
    }

    /// Says goodbye to a drained component that has moved here. A new session would cancel its drain.
    async fn finish_drain(
        &self,
        handle: SessionHandle,
        previous: SessionId,
    ) -> Result<SessionHandle, ConnectError> {
        let component = handle.link.component().clone();
        self.decided(Command::EndSession { component, session: previous, end: SessionEnd::Closed }).await?;
        self.dismiss(&handle.link.session, Goodbye::Drained);
        Ok(handle)
    }

    /// The attempts that this node's state assigns to a component.
    pub(super) async fn assigned_to(&self, component: &ComponentId) -> Result<Vec<HeldAttempt>, Unavailable> {
        let component = component.clone();
        let assigned = self.state.archive().inspect(move |state| {
            state.attempts_on(&component).filter_map(orc_domain::Task::held_attempt).collect::<Vec<_>>()
        });
        assigned.await.map_err(|_| Unavailable::ShuttingDown)
    }

    /// Creates a local session for a registered component. The local session must exist before it is added to
    /// the replicated state, because effects may refer to it immediately.
    pub(super) async fn open(
        self: &Arc<Self>,
        component: ComponentId,
        kind: Kind,
        process: Option<Text>,
        orders_max: usize,
    ) -> Result<SessionHandle, ConnectError> {
        let mut ready = self.ready.subscribe();
        let is_ready = timeout(DECIDED_WITHIN, ready.wait_for(|ready| *ready)).await;
        if self.is_closing() {
            return Err(Unavailable::ShuttingDown.into());
        }
        if !is_ready.is_ok_and(|ready| ready.is_ok()) {
            return Err(Unavailable::NoLeader.into());
        }
        let (mut session, orders) = Session::new(SessionId(Uuid::new_v4()), component, kind, orders_max);
        session.stream_silence_max = self.state.config().stream_silence_max();
        session.process = process;
        let session = Arc::new(session);
        let mut sessions = self.sessions.lock();
        if sessions.len() >= self.options.sessions_max {
            return Err(Unavailable::Overloaded { retry_after: Duration::from_secs(1) }.into());
        }
        sessions.insert(session.clone());
        drop(sessions);
        Ok(SessionHandle { link: SessionLink { registry: Arc::downgrade(self), session }, orders })
    }

    pub(super) async fn connect_session(
        self: &Arc<Self>,
        handle: SessionHandle,
        held: Vec<HeldAttempt>,
    ) -> Result<SessionHandle, ConnectError> {
        let (component, session, node) =
            (handle.link.component().clone(), handle.link.id(), self.state.node());
        self.commit_session(handle, Command::ConnectComponent { component, session, node, held }).await
    }

    async fn commit_session(
        self: &Arc<Self>,
        handle: SessionHandle,
        command: Command,
    ) -> Result<SessionHandle, ConnectError> {
        let session = &handle.link.session;
        let applied = self.state.wait_applied(self.decided(command).await?);
        tracing::info!(component = %session.component, session = %session.id.0, "component connected");
        let registry = self.clone();
        self.options.runtime.spawn(async move {
            // A follower receives the answer before it applies the entry. If it lags for longer, the periodic
            // check confirms the session and requests the scan.
            if applied.await.is_ok() {
                registry.scan_requested.notify_one();
            }
        });
        Ok(handle)
    }

    /// Proposes a command until the cluster accepts it, and returns the index of its log entry.
    pub(super) async fn decided(&self, command: Command) -> Result<u64, ConnectError> {
        let decided = self.proposer.decide(command, || !self.is_closing());
        let outcome = timeout(DECIDED_WITHIN, decided).await.map_err(|_| Unavailable::Unknown)?;
        let Outcome { rev, result, .. } = outcome.ok_or(Unavailable::ShuttingDown)?;
        result?;
        Ok(rev)
    }

    /// Restores a session whose connection is still open. The cluster ended the session because this node was
    /// silent for too long.
    pub(super) fn reconnect(self: &Arc<Self>, session: &Arc<Session>) {
        if session.busy.swap(true, Ordering::AcqRel) {
            return;
        }
        tracing::warn!(component = %session.component, "the cluster ended a live session: connecting it again");
        let held = session.current_attempts(|task, token| self.is_current(task, token));
        let (component, node) = (session.component.clone(), self.state.node());
        let command = Command::ReconnectComponent { component, session: session.id, node, held };
        let (registry, session) = (self.clone(), session.clone());
        self.options.runtime.spawn(async move {
            let outcome = registry.proposer.decide(command, || !session.has_ended()).await;
            match outcome.map(|outcome| (outcome.rev, outcome.result)) {
                Some((_, Err(_))) => registry.dismiss(&session, Goodbye::Deregistered),
                Some((rev, Ok(Answer::Session { session: current, .. }))) if current != session.id => {
                    // If this node lags for longer, a later check closes the session.
                    if registry.state.wait_applied(rev).await.is_err() {
                        session.busy.store(false, Ordering::Release);
                        return;
                    }
                    registry.dismiss_replaced(&session);
                }
                Some(_) | None => {}
            }
            session.confirmed.store(false, Ordering::Release);
            session.busy.store(false, Ordering::Release);
            registry.scan_requested.notify_one();
        });
    }
}
