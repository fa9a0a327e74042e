//! The periodic check of this node's sessions. The check ends silent and drained sessions, and repairs
//! differences between this node's sessions and the replicated state. On the leader, it also ends the
//! sessions of nodes that have stopped responding.

use std::{
    collections::{BTreeMap, BTreeSet},
    sync::{Arc, atomic::Ordering},
    time::Duration,
};

use orc_domain::{
    ClusterConfig, Command, Component, ComponentId, ErrorContext, HealthEvent, HeldAttempt, NodeId,
    RuleChange, SessionEnd, SessionId, State, TaskId, Token,
};

use super::{
    heartbeats::lost_after,
    order::{Goodbye, Order},
    registry::SessionRegistry,
    session::{Kind, Session},
};

/// During a shutdown, another node counts as unreachable if it has not responded for this long.
const UNREACHABLE_AFTER: Duration = Duration::from_secs(1);

impl SessionRegistry {
    pub(super) fn check_sessions(self: &Arc<Self>, rows: &[Arc<Component>]) {
        let config = self.state.config();
        let sessions = self.sessions.lock().all();
        let awake_for = self.state.awake_for();
        for session in &sessions {
            if !self.end_if_silent(session, awake_for, &config) {
                self.reconcile(session);
                self.deliver_durable(session);
                self.expire_heartbeats(session, awake_for);
            }
        }
        self.end_orphans(&sessions, rows);
        self.report_timeouts();
        self.poll_sessions.remove_ended_polls();
    }

    /// Proposes one event for each component that has had request timeouts since the last check. The event
    /// contains the number of timeouts.
    fn report_timeouts(&self) {
        for (component, count) in std::mem::take(&mut *self.timeouts.lock()) {
            let message = format!("component {component} did not reply in time").into();
            let concerned = ErrorContext { component: Some(component), ..ErrorContext::default() };
            let report = HealthEvent::Raised { code: "COMPONENT_TIMEOUT".into(), message, concerned, count };
            let proposer = self.proposer.clone();
            self.options.runtime.spawn(async move {
                if let Err(error) = proposer.propose(Command::Report(Box::new(report))).await {
                    tracing::debug!(%error, "a timeout of a component was not reported to the cluster");
                }
            });
        }
    }

    /// If the component has been silent for too long, ends its session and returns true.
    fn end_if_silent(
        self: &Arc<Self>,
        session: &Arc<Session>,
        awake_for: Duration,
        config: &ClusterConfig,
    ) -> bool {
        let limit = match session.kind {
            // If heartbeats are disabled, a streaming session ends only when its connection closes.
            Kind::Stream if !config.switches.heartbeats => return false,
            // The grace of a timed-out attempt could end before a broken connection is noticed. Its result may be in time.
            Kind::Stream
                if session.has_cancelled(|task| {
                    self.state.task(task).is_some_and(|task| task.overdue.is_some())
                }) =>
            {
                config.heartbeat_interval.min(session.stream_silence_max)
            }
            Kind::Stream => lost_after(config).min(session.stream_silence_max),
            Kind::Poll => config.component_timeout,
        };
        let silent_for = session.silent_for(awake_for);
        if silent_for <= limit {
            return false;
        }
        tracing::warn!(component = %session.component, ?silent_for, "a component stopped responding");
        self.end(session, SessionEnd::Lost);
        true
    }

    /// Expires attempts whose heartbeat is overdue. The attempts of a lost session are not checked. Their
    /// heartbeat timeout restarts when the component reconnects.
    fn expire_heartbeats(self: &Arc<Self>, session: &Session, awake_for: Duration) {
        let limit =
            |task: &TaskId| self.state.task(task).filter(|task| task.overdue.is_none())?.heartbeat_timeout;
        for HeldAttempt { task, token } in session.silent_attempts(awake_for, limit) {
            let silence = session.silent_for(awake_for);
            let may_be_cut_off =
                session.kind == Kind::Stream && limit(&task).is_some_and(|limit| silence > limit / 2);
            let (proposer, state, component) =
                (self.proposer.clone(), self.state.clone(), session.component.clone());
            self.options.runtime.spawn(async move {
                // Exclusive work is stopped only if its connection works, because nothing can replace it anyway.
                let is_exclusive = move |state: &State| {
                    state.has(RuleChange::AbsentWorkersAreAwaited)
                        && state.tasks.get(&task).is_some_and(|task| state.is_exclusive(task))
                };
                if may_be_cut_off && state.archive().inspect(is_exclusive).await.unwrap_or(true) {
                    return;
                }
                tracing::warn!(%task, token = token.0, %component, "an attempt stopped responding");
                // The result can be ignored. A rejection means that the attempt has already ended. If the
                // proposal is lost, a later check proposes it again.
                let _ = proposer.propose(Command::ExpireHeartbeat { task, token }).await;
            });
        }
    }

    /// Ends orphaned sessions. A session is orphaned if the replicated state lists it on this node, but it
    /// does not exist here. This happens when a connection closes before its session is committed. A session
    /// is ended only if two consecutive checks find it missing.
    fn end_orphans(self: &Arc<Self>, held: &[Arc<Session>], rows: &[Arc<Component>]) {
        let here = self.state.node();
        let held: BTreeSet<SessionId> = held.iter().map(|session| session.id).collect();
        let is_orphan = |live: &&orc_domain::Session| live.node == here && !held.contains(&live.id);
        let orphans = rows.iter().filter_map(|row| Some((row.live_session().filter(is_orphan)?.id, row)));
        let seen: BTreeMap<SessionId, ComponentId> = orphans.map(|(id, row)| (id, row.id.clone())).collect();
        let before = std::mem::replace(&mut *self.orphans.lock(), seen.keys().copied().collect());
        for (session, component) in seen.into_iter().filter(|(session, _)| before.contains(session)) {
            tracing::warn!(%component, "ending a session without a connection");
            let (proposer, end) = (self.proposer.clone(), SessionEnd::Lost);
            self.options.runtime.spawn(async move {
                // If the proposal fails or is rejected, the next check tries again.
                let _ = proposer.propose(Command::EndSession { component, session, end }).await;
            });
        }
    }

    /// Closes or reconnects a session if the replicated state requires it. This node's copy of the state may
    /// lag, so a new session is left alone until it appears in that copy.
    fn reconcile(self: &Arc<Self>, session: &Arc<Session>) {
        let row = self.state.component(&session.component);
        let known = row.as_ref().and_then(|row| row.session.as_ref());
        let is_here = known.is_some_and(|known| known.id == session.id && known.lost_until.is_none());
        if is_here {
            self.confirm(session);
        } else if session.is_confirmed() {
            session.claim_delivered();
        }
        let is_current = |task: &TaskId, token| self.is_current(task, token);
        session.forget_ended(self.state.is_publishing(), is_current);
        match (&row, known) {
            (None, _) if session.is_confirmed() => self.dismiss(session, Goodbye::Deregistered),
            (Some(_), Some(other)) if session.is_confirmed() && other.id != session.id => {
                self.dismiss_replaced(session);
            }
            (Some(_), _) if session.is_confirmed() && !is_here => self.reconnect(session),
            // Only streaming sessions are closed after a drain. A polling component would reconnect with its
            // next poll, which would cancel the drain.
            (Some(row), _)
                if session.kind == Kind::Stream
                    && is_here
                    && row.draining
                    && session.current_attempts(is_current).is_empty()
                    && !self.has_durable(&session.component, session.id)
                    && !session.has_pending_request() =>
            {
                self.close_if_drained(session);
            }
            (None | Some(_), _) => {}
        }
    }

    /// Whether a durable message is assigned to this session.
    pub(super) fn has_durable(&self, component: &ComponentId, session: SessionId) -> bool {
        let first = self.state.messages(component, 1);
        let delivery = first.first().and_then(|message| message.delivery.as_ref());
        delivery.is_some_and(|delivery| delivery.session == session)
    }

    /// Closes the session of a drained component, unless it still has a task or a job to finish.
    fn close_if_drained(self: &Arc<Self>, session: &Arc<Session>) {
        if session.busy.swap(true, Ordering::AcqRel) {
            return;
        }
        let (registry, session) = (self.clone(), session.clone());
        self.options.runtime.spawn(async move {
            let id = session.component.clone();
            let is_busy = registry.state.archive().inspect(move |state| {
                state.own_attempts(&id).next().is_some()
                    || state.components.get(&id).is_some_and(|row| state.has_unfinished_job(row))
            });
            if is_busy.await.unwrap_or(true) {
                session.busy.store(false, Ordering::Release);
                return;
            }
            // If the session's queue is full, the goodbye is dropped and the component only sees its
            // connection close.
            let _ = session.offer(Order::Bye(Goodbye::Drained));
            registry.end(&session, SessionEnd::Closed);
        });
    }

    /// Waits until this node, as the leader, loses contact with a majority of voters.
    pub(crate) async fn majority_lost(&self) {
        while !self.state.lacks_majority(UNREACHABLE_AFTER) {
            tokio::time::sleep(UNREACHABLE_AFTER / 10).await;
        }
    }

    pub(super) fn is_current(&self, task: &TaskId, token: Token) -> bool {
        self.state.task(task).is_some_and(|task| task.is_current(token))
    }

    /// Ends the sessions on nodes that have stopped responding or have left the cluster. The leader calls
    /// this method in every check.
    pub(super) fn end_sessions_of_silent_nodes(self: &Arc<Self>, rows: &[Arc<Component>]) {
        let silent = self.state.silent_nodes(self.state.config().disconnect_grace);
        let members = self.state.members();
        let is_gone =
            |node: &NodeId| *node != self.state.node() && (silent.contains(node) || !members.contains(node));
        let nodes = rows.iter().filter_map(|row| Some(row.live_session()?.node)).filter(is_gone);
        for node in nodes.collect::<BTreeSet<NodeId>>() {
            if !self.ending_nodes.lock().insert(node) {
                continue; // the command has already been proposed
            }
            tracing::warn!(%node, "a node stopped responding or was removed: its sessions are lost");
            let registry = self.clone();
            self.options.runtime.spawn(async move {
                if !registry.is_closing() {
                    let command = Command::EndNodeSessions { node, except: Vec::new() };
                    registry.proposer.decide_as_leader(command).await;
                }
                registry.ending_nodes.lock().remove(&node);
            });
        }
    }

    /// Ends the sessions that this node had before its restart. Components can connect only after the old
    /// sessions have ended.
    pub(super) async fn end_previous_sessions(self: Arc<Self>) {
        if *self.ready.borrow() {
            return;
        }
        let command = Command::EndNodeSessions { node: self.state.node(), except: Vec::new() };
        if self.proposer.decide(command, || !self.is_closing()).await.is_some() {
            self.ready.send_replace(true);
        }
    }

    /// Sends a goodbye to all sessions. Components keep their attempts if they connect to another node within
    /// the grace period.
    pub(crate) async fn close(self: &Arc<Self>) {
        self.closing.store(true, Ordering::Release);
        let sessions = self.sessions.lock().all();
        for session in &sessions {
            self.dismiss(session, Goodbye::Shutdown);
        }
        if !sessions.is_empty() {
            let command = Command::EndNodeSessions { node: self.state.node(), except: Vec::new() };
            if let Err(error) = self.proposer.propose(command).await {
                tracing::warn!(%error, "sessions could not be ended: the leader will do so");
            }
        }
    }
}
