//! Manages the sessions of components connected to this node. It delivers tasks, cancellations and requests,
//! and receives heartbeats and replies. The sessions are stored in `registry`, so they survive a restart of
//! the actor.

mod check;
mod connect;
mod handler_waits;
mod heartbeats;
mod inbox;
mod messages;
mod order;
mod peer;
mod poll;
mod registry;
mod session;

use std::{
    collections::{BTreeMap, BTreeSet},
    sync::{Arc, atomic::Ordering},
    time::{Duration, Instant},
};

use actix::prelude::*;
use orc_domain::{
    Command, ComponentId, HeldAttempt, Json, Outcome, RegisterComponent, SessionEnd, SessionId, Unavailable,
};
use tokio::task::JoinSet;

pub use connect::{Connect, ConnectError, SessionHandle, SessionLink};
pub use heartbeats::Heartbeats;
pub use messages::{MessageError, Outgoing, RemoteError, Reply};
pub use order::{Cancel, Delivery, Goodbye, Message, MessageId, Order};
pub use poll::Polled;
pub(crate) use registry::SessionRegistry;

use crate::{
    following::{Followed, following},
    interfaces::Effects,
    supervision::{LeadershipChanged, Ping, Stop, every},
};
use inbox::Inbox;

/// Connects components and sends them messages. Cheap to clone.
#[derive(Clone)]
pub struct CoordinatorHandle {
    registry: Arc<SessionRegistry>,
}

impl CoordinatorHandle {
    pub(crate) fn new(registry: Arc<SessionRegistry>) -> Self {
        CoordinatorHandle { registry }
    }

    /// Registers and connects a component. When this returns, the session is in the replicated state. `held`
    /// lists the attempts that the component still works on. The component's other attempts count as lost. A
    /// session with more than `orders_max` queued orders is disconnected.
    pub async fn connect(
        &self,
        info: RegisterComponent,
        held: Vec<HeldAttempt>,
        orders_max: usize,
    ) -> Result<SessionHandle, ConnectError> {
        let (component, register) = (info.id.clone(), Command::RegisterComponent(Box::new(info)));
        self.connect_with(Connect { component, register, held, resumes: None, process: None, orders_max })
            .await
    }

    /// Like [`CoordinatorHandle::connect`], with all options.
    pub async fn connect_with(&self, request: Connect) -> Result<SessionHandle, ConnectError> {
        self.registry.connect(request).await
    }

    /// Returns the queued orders of a polling component, with at most `max` tasks. If the queue is empty,
    /// waits up to `wait` for an order. The component must be registered.
    ///
    /// The first poll creates a session. The session ends if the component does not poll again within
    /// `componentTimeout`. After a node failure, an attempt can be delivered again with the same token.
    pub async fn poll(
        &self,
        component: &ComponentId,
        max: usize,
        wait: Duration,
    ) -> Result<Polled, ConnectError> {
        self.registry.poll(component, max, wait).await
    }

    /// Records a heartbeat of a polling component. Returns false if the component is not connected.
    pub async fn heartbeat(&self, component: &ComponentId) -> bool {
        self.registry.record_heartbeat(component, None).await
    }

    /// Records a heartbeat for an attempt of a polling component. Returns false if the component is not
    /// connected.
    pub async fn attempt_heartbeat(&self, component: &ComponentId, attempt: HeldAttempt) -> bool {
        self.registry.record_heartbeat(component, Some(attempt)).await
    }

    /// Ends a session, if it is on this node.
    pub fn disconnect(&self, session: SessionId, end: SessionEnd) {
        let known = self.registry.sessions.lock().get(session);
        if let Some(session) = known {
            self.registry.end(&session, end);
        }
    }

    /// Stops assigning tasks to a component. The component receives [`Goodbye::Drained`] when its last
    /// attempt has ended.
    pub async fn drain(&self, component: &ComponentId) -> Result<Outcome, Unavailable> {
        self.registry.drain(component).await
    }

    /// Sends a message to a component connected to any node, and waits for its reply.
    pub async fn send(&self, component: &ComponentId, message: Outgoing) -> Result<Json, MessageError> {
        self.registry.send(component, message).await
    }

    /// Sends a message to all connected components and returns the reply or error of each component.
    pub async fn broadcast(&self, message: Outgoing) -> BTreeMap<ComponentId, Result<Json, MessageError>> {
        self.registry.broadcast(message).await
    }

    /// Accepts a reply that arrived by HTTP, at any node. Replies on a session use [`SessionLink::reply`].
    pub async fn reply(&self, message: MessageId, reply: Reply) -> Result<(), MessageError> {
        self.registry.reply(message, reply).await
    }

    /// Answers a request that another node sent with [`Peers::ask`](crate::Peers::ask).
    pub async fn handle_ask(&self, request: &[u8]) -> Vec<u8> {
        self.registry.answer(request).await
    }

    /// The number of sessions on this node.
    pub fn sessions(&self) -> usize {
        self.registry.sessions.lock().len()
    }

    /// The number of unanswered messages to components connected to this node.
    pub fn messages_waiting(&self) -> usize {
        self.registry.pending.lock().len()
    }

    /// The number of unanswered messages for each component connected to this node.
    pub fn message_queues(&self) -> Vec<(ComponentId, usize)> {
        let sessions = self.registry.sessions.lock().all();
        let waiting = |session: &Arc<session::Session>| session.messages_waiting.load(Ordering::Acquire);
        sessions.iter().map(|session| (session.component.clone(), waiting(session))).collect()
    }

    /// The time since the last heartbeat of each component that is connected to this node.
    pub fn silences(&self) -> BTreeMap<ComponentId, std::time::Duration> {
        let (sessions, awake_for) = (self.registry.sessions.lock().all(), self.registry.state.awake_for());
        sessions.iter().map(|session| (session.component.clone(), session.silent_for(awake_for))).collect()
    }

    /// The components that have a streaming session at this node, and did not name their process.
    pub fn unnamed_processes(&self) -> BTreeSet<ComponentId> {
        let sessions = self.registry.sessions.lock().all();
        let unnamed =
            sessions.iter().filter(|own| own.kind == session::Kind::Stream && own.process.is_none());
        unnamed.map(|session| session.component.clone()).collect()
    }

    pub fn heartbeats(&self) -> Heartbeats {
        self.registry.heartbeats()
    }
}

/// The pause after a scan of the state, as a multiple of the scan's duration. Scans must be rare, because
/// each one reads all live data. All callers that request a scan during the pause share the next scan. Even a
/// thousand concurrent connects therefore need only a few scans.
const SCAN_PAUSE_FACTOR: u32 = 20;
const SCAN_PAUSE_MIN: Duration = Duration::from_millis(20);
const SCAN_PAUSE_MAX: Duration = Duration::from_secs(2);
/// A check reads every component, so one check is skipped for each so many of them.
const COMPONENTS_PER_SKIP: usize = 1_000;
const SKIPS_MAX: usize = 3;

/// Delivers orders to the components connected to this node and checks their sessions.
pub struct ComponentCoordinator {
    registry: Arc<SessionRegistry>,
    inbox: Arc<Inbox>,
    /// Runs [`Inbox::take_short_lists`] until the actor ends.
    shortcut: JoinSet<()>,
    is_leader: bool,
    checks_to_skip: usize,
}

impl ComponentCoordinator {
    pub(crate) fn new(registry: Arc<SessionRegistry>) -> Self {
        let inbox = Arc::new(Inbox::new(registry.clone()));
        ComponentCoordinator {
            registry,
            inbox,
            shortcut: JoinSet::new(),
            is_leader: false,
            checks_to_skip: 0,
        }
    }

    /// Scans the state for outstanding effects whenever a scan is requested. The longer a scan takes, the
    /// longer the actor pauses afterwards.
    fn scan_on_request(&mut self, ctx: &mut Context<Self>) {
        let registry = self.registry.clone();
        let scanned = async move {
            registry.scan_requested.notified().await;
            let began = Instant::now();
            (registry.state.outstanding().await, began.elapsed())
        };
        ctx.spawn(scanned.into_actor(self).map(|(effects, took), coordinator, ctx| {
            let _exclusive = coordinator.inbox.catch_up();
            let registry = &coordinator.registry;
            effects.iter().for_each(|effect| registry.carry_out(effect));
            ctx.run_later(
                (took * SCAN_PAUSE_FACTOR).clamp(SCAN_PAUSE_MIN, SCAN_PAUSE_MAX),
                Self::scan_on_request,
            );
        }));
    }

    fn check(&mut self, _: &mut Context<Self>) {
        if self.checks_to_skip > 0 {
            self.checks_to_skip -= 1;
            return;
        }
        let _exclusive = self.inbox.catch_up();
        let components = self.registry.state.components();
        self.checks_to_skip = SKIPS_MAX.min(components.len() / COMPONENTS_PER_SKIP);
        self.registry.check_sessions(&components);
        if self.is_leader {
            self.registry.end_sessions_of_silent_nodes(&components);
        }
    }
}

impl Actor for ComponentCoordinator {
    type Context = Context<Self>;

    fn started(&mut self, ctx: &mut Self::Context) {
        ctx.add_stream(following(self.registry.state.effects()));
        drop(self.inbox.catch_up());
        self.registry.recover_effects();
        let shortcut = self.inbox.clone().take_short_lists(self.registry.state.effects());
        self.shortcut.spawn_on(shortcut, &self.registry.options.runtime);
        self.scan_on_request(ctx);
        ctx.spawn(self.registry.clone().end_previous_sessions().into_actor(self));
        every(ctx, self.registry.options.session_check_interval, Self::check);
    }
}

impl StreamHandler<Followed<Effects>> for ComponentCoordinator {
    fn handle(&mut self, _: Followed<Effects>, _: &mut Self::Context) {
        drop(self.inbox.catch_up());
    }

    fn finished(&mut self, _: &mut Self::Context) {
        // The stream ends when the node shuts down. The orchestrator will stop this actor.
    }
}

impl Handler<LeadershipChanged> for ComponentCoordinator {
    type Result = ();

    fn handle(&mut self, LeadershipChanged(leadership): LeadershipChanged, _: &mut Self::Context) {
        self.is_leader = leadership.is_leader;
    }
}

impl Handler<Ping> for ComponentCoordinator {
    type Result = ();

    fn handle(&mut self, _: Ping, _: &mut Self::Context) {}
}

impl Handler<Stop> for ComponentCoordinator {
    type Result = ();

    fn handle(&mut self, _: Stop, ctx: &mut Self::Context) {
        ctx.stop();
    }
}
