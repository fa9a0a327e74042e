//! Health and status of a node's actors. Each actor must answer a ping within a deadline.

use std::{
    sync::Arc,
    time::{Duration, Instant},
};

use actix::prelude::*;

use super::SystemOrchestrator;
use crate::{
    component_coordinator::{CoordinatorHandle, Heartbeats},
    gauges::{Gauges, Totals},
    interfaces::{Leadership, ReplicatedState},
    proposer::ProposerHandle,
    supervision::{ActorRef, NoAnswer},
};

#[derive(Debug, Clone, Default, PartialEq, Eq)]
pub struct HealthReport {
    pub actors: Vec<ActorHealth>,
    /// How long each actor was given to answer.
    pub deadline: Duration,
    pub heartbeats: Heartbeats,
}

impl HealthReport {
    /// Whether every actor answered in time.
    pub fn is_healthy(&self) -> bool {
        self.actors.iter().all(|actor| actor.answered_after.is_some())
    }
}

#[derive(Debug, Clone, PartialEq, Eq)]
pub struct ActorHealth {
    pub name: &'static str,
    /// The actor's response time, or `None` if the actor missed the deadline.
    pub answered_after: Option<Duration>,
    pub restarts: u64,
}

#[derive(Debug, Clone, PartialEq, Eq)]
pub struct NodeStatus {
    /// The time since the actors were started.
    pub uptime: Duration,
    /// This node's view of the cluster's leadership.
    pub leadership: Leadership,
    /// The number of unanswered proposals.
    pub proposals_unanswered: usize,
    /// Sessions on this node.
    pub sessions: usize,
    /// The number of unanswered messages.
    pub messages_waiting: usize,
    pub totals: Totals,
}

pub(super) struct Sources {
    pub(super) state: Arc<dyn ReplicatedState>,
    pub(super) proposer: ProposerHandle,
    pub(super) coordinator: CoordinatorHandle,
    pub(super) gauges: Arc<Gauges>,
}

/// Reports the health of the actors. Cheap to clone.
#[derive(Clone)]
pub struct HealthHandle {
    actor: ActorRef<SystemOrchestrator>,
    sources: Arc<Sources>,
    started: Instant,
}

impl HealthHandle {
    pub(super) fn new(actor: ActorRef<SystemOrchestrator>, sources: Sources) -> Self {
        HealthHandle { actor, sources: Arc::new(sources), started: Instant::now() }
    }

    /// Pings every actor, and checks that proposals still reach the log. An error means that the actors' thread
    /// is stuck.
    pub async fn check(&self) -> Result<HealthReport, NoAnswer> {
        let mut report = self.actor.send(Check, Duration::from_secs(10)).await?;
        let answered_after = self.sources.state.accepts_proposals().then_some(Duration::ZERO);
        report.actors.push(ActorHealth { name: "Proposer", answered_after, restarts: 0 });
        Ok(HealthReport { heartbeats: self.sources.coordinator.heartbeats(), ..report })
    }

    pub fn status(&self) -> NodeStatus {
        let Sources { state, proposer, coordinator, gauges } = &*self.sources;
        NodeStatus {
            uptime: self.started.elapsed(),
            leadership: *state.leadership().borrow(),
            proposals_unanswered: proposer.unanswered(),
            sessions: coordinator.sessions(),
            messages_waiting: coordinator.messages_waiting(),
            totals: gauges.totals(),
        }
    }
}

#[derive(Message)]
#[rtype(result = "HealthReport")]
pub(super) struct Check;

impl Handler<Check> for SystemOrchestrator {
    type Result = ResponseFuture<HealthReport>;

    fn handle(&mut self, _: Check, _: &mut Self::Context) -> Self::Result {
        Box::pin(self.check())
    }
}

impl SystemOrchestrator {
    pub(super) fn check(&self) -> impl Future<Output = HealthReport> + use<> {
        let deadline = self.options.health_check_deadline;
        let supervised = self.supervised.borrow();
        let asked: Vec<_> =
            supervised.iter().map(|member| (member.name, member.restarts, member.ping())).collect();
        drop(supervised);
        async move {
            let answers = asked.into_iter().map(|(name, restarts, ping)| async move {
                let asked_at = Instant::now();
                let is_alive = match ping {
                    Some(ping) => tokio::time::timeout(deadline, ping).await.unwrap_or(false),
                    None => false,
                };
                ActorHealth { name, answered_after: is_alive.then(|| asked_at.elapsed()), restarts }
            });
            let actors = futures::future::join_all(answers).await;
            HealthReport { actors, deadline, heartbeats: Heartbeats::default() }
        }
    }
}
