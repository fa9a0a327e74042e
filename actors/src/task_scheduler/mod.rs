//! The timer of the cluster, which runs on the leader. It proposes `AdvanceTime` when the earliest deadline
//! in the state is due, and runs the schedule planner. It also reports work that cannot continue.

mod planner;

use std::{sync::Arc, time::Duration};

use actix::prelude::*;
use orc_domain::{Command, ComponentStatus, Effect, HandlerWait, Rules, Timestamp};
use tokio::{sync::watch, time::Instant};

use self::planner::Planner;
use crate::{
    CoordinatorHandle,
    gauges::{Gauges, count},
    interfaces::ReplicatedState,
    proposer::ProposerHandle,
    supervision::{LeadershipChanged, Ping, Stop},
};

/// The timer wakes at least this often, because the cluster's clock may jump ahead.
const SLEEP_MAX: Duration = Duration::from_secs(1);
/// A longer pause of the timer counts as an outage.
const STALL_MIN: Duration = Duration::from_secs(3);
/// All workers reconnect at once after an election. The new leader therefore renews their grace once more for
/// every so many sessions, each time after half of the grace.
const SESSIONS_PER_RENEWAL: usize = 500;
const RENEWALS_MAX: usize = 24;

pub struct TaskScheduler {
    clock: Clock,
    coordinator: CoordinatorHandle,
    is_leader: watch::Sender<bool>,
}

#[derive(Clone)]
struct Clock {
    state: Arc<dyn ReplicatedState>,
    proposer: ProposerHandle,
    gauges: Arc<Gauges>,
}

impl TaskScheduler {
    pub(crate) fn new(
        state: Arc<dyn ReplicatedState>,
        proposer: ProposerHandle,
        coordinator: CoordinatorHandle,
        gauges: Arc<Gauges>,
    ) -> Self {
        let clock = Clock { state, proposer, gauges };
        TaskScheduler { clock, coordinator, is_leader: watch::Sender::new(false) }
    }

    /// Schedules the next search for stuck runs and tasks. Only the leader searches, at the configured
    /// interval. A shorter interval applies without waiting for the end of the old one.
    fn sweep_later(&mut self, ctx: &mut Context<Self>, waited: Duration) {
        let left = self.clock.state.config().deadlock_interval.saturating_sub(waited);
        if left.is_zero() {
            let waits = self.coordinator.handler_waits();
            if *self.is_leader.borrow() {
                ctx.spawn(self.clock.clone().sweep(waits).into_actor(self));
            }
            return self.sweep_later(ctx, Duration::ZERO);
        }
        let pause = left.min(SLEEP_MAX);
        ctx.run_later(pause, move |scheduler, ctx| scheduler.sweep_later(ctx, waited + pause));
    }
}

impl Clock {
    async fn run(self, mut is_leader: watch::Receiver<bool>) {
        let mut due = self.state.next_due();
        let (mut leadership, mut is_new) = (self.state.leadership(), true);
        let (mut renewals_left, mut renewed_at) = (0, Instant::now());
        let mut looped_at = Instant::now();
        // After a restart, the latest entry is the last sign of a leader.
        let mut leaderless_since = self.state.archive().inspect(|state| state.meta.now).await.ok();
        loop {
            if !*is_leader.borrow_and_update() {
                is_new = true;
                match leadership.borrow_and_update().leader {
                    None => leaderless_since = leaderless_since.or(Some(self.state.now())),
                    Some(leader) if leader != self.state.node() => leaderless_since = None,
                    Some(_) => {}
                }
                tokio::select! {
                    changed = is_leader.changed() => if changed.is_err() { return },
                    changed = leadership.changed() => if changed.is_err() { return },
                }
                looped_at = Instant::now();
                continue;
            }
            // A leader that was frozen, or could commit nothing, has heard no worker either.
            let pause = std::mem::replace(&mut looped_at, Instant::now()).elapsed();
            is_new |= leadership.borrow_and_update().has_changed() || pause > STALL_MIN;
            let outage = leaderless_since.take().map_or(pause, |since| self.state.now().since(since));
            self.end_outage(outage).await;
            if is_new {
                let sessions = self.state.components().iter().filter(|row| row.session.is_some()).count();
                renewals_left = 1 + RENEWALS_MAX.min(sessions / SESSIONS_PER_RENEWAL);
            }
            let now = self.state.now();
            if is_new
                || (renewals_left > 0 && renewed_at.elapsed() >= self.state.config().disconnect_grace / 2)
            {
                let begun = Instant::now();
                if self.renew_grace().await {
                    (is_new, renewals_left, renewed_at) = (false, renewals_left - 1, begun);
                }
                continue;
            }
            let next = *due.borrow_and_update();
            if next.is_some_and(|at| at <= now) {
                self.advance(&mut due).await;
                continue;
            }
            let sleep = next.map_or(SLEEP_MAX, |at| at.since(now).min(SLEEP_MAX));
            tokio::select! {
                changed = due.changed() => if changed.is_err() { return },
                changed = is_leader.changed() => if changed.is_err() { return },
                () = tokio::time::sleep(sleep) => {}
            }
        }
    }

    /// Gives runs and blocks their time back, unless the outage was as short as an election.
    async fn end_outage(&self, length: Duration) {
        let is_long = length > self.state.config().disconnect_grace.max(STALL_MIN);
        if is_long && self.state.rules() >= Rules::V7 && self.state.next_due().borrow().is_some() {
            self.proposer.decide_as_leader(Command::EndOutage { length }).await;
        }
    }

    /// Time without a leader must not end a grace period or a time limit. Returns false after a failure.
    async fn renew_grace(&self) -> bool {
        if self.state.rules() < Rules::V5 {
            return true;
        }
        let stops = |effect: &Effect| matches!(effect, Effect::CancelAttempt { .. });
        let has_lost = self.state.components().iter().any(|row| row.status() == ComponentStatus::Lost);
        let end = self.state.now() + self.state.config().disconnect_grace;
        let is_pressing =
            self.state.rules() >= Rules::V7 && self.state.next_due().borrow().is_some_and(|at| at < end);
        if !has_lost && !is_pressing && !self.state.outstanding().await.iter().any(stops) {
            return true;
        }
        if self.proposer.decide_as_leader(Command::RenewGrace).await.is_some() {
            return true;
        }
        tokio::time::sleep(Duration::from_millis(100)).await;
        false
    }

    /// Reports stuck runs and tasks, unless nothing has changed since the last report.
    async fn sweep(self, waits: Vec<HandlerWait>) {
        let Some(found) = self.state.new_stuck_report(waits).await else { return };
        for work in &found {
            count(&self.gauges.stuck);
            tracing::error!(%work, "deadlock detected: nothing can continue this work");
        }
        if let Err(error) = self.proposer.propose(Command::ReportStuck { found }).await {
            tracing::warn!(%error, "a deadlock could not be reported: the next sweep tries again");
        }
    }

    /// Proposes `AdvanceTime`, then waits until the state reports a new deadline. The wait prevents a busy
    /// loop.
    async fn advance(&self, due: &mut watch::Receiver<Option<Timestamp>>) {
        count(&self.gauges.alarms);
        let pause = match self.proposer.decide_as_leader(Command::AdvanceTime).await {
            Some(_) => Duration::from_millis(20),
            None => Duration::from_millis(100),
        };
        // The wait needs a timeout, because the deadline may never change if `AdvanceTime` was not committed.
        let _ = tokio::time::timeout(pause, due.changed()).await;
    }
}

impl Actor for TaskScheduler {
    type Context = Context<Self>;

    fn started(&mut self, ctx: &mut Self::Context) {
        ctx.spawn(self.clock.clone().run(self.is_leader.subscribe()).into_actor(self));
        self.sweep_later(ctx, Duration::ZERO);
        let planner = Planner { state: self.clock.state.clone(), proposer: self.clock.proposer.clone() };
        ctx.spawn(planner.run(self.is_leader.subscribe()).into_actor(self));
    }
}

impl Handler<LeadershipChanged> for TaskScheduler {
    type Result = ();

    fn handle(&mut self, LeadershipChanged(leadership): LeadershipChanged, _: &mut Self::Context) {
        self.is_leader.send_replace(leadership.is_leader);
    }
}

impl Handler<Ping> for TaskScheduler {
    type Result = ();

    fn handle(&mut self, _: Ping, _: &mut Self::Context) {}
}

impl Handler<Stop> for TaskScheduler {
    type Result = ();

    fn handle(&mut self, _: Stop, ctx: &mut Self::Context) {
        ctx.stop();
    }
}
