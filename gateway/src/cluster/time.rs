//! `/cluster/time`: lets a test skip the long waits of a workflow.
//!
//! The time moves from one deadline to the next, and only while nothing is at work. So timers fire in their order, a
//! timer that follows a task starts at the right time, and no running attempt times out through a jump.

use std::{
    sync::{
        Arc,
        atomic::{AtomicU64, Ordering},
    },
    time::Duration,
};

use orc_api::{AdvanceTime, ClusterTime, codes};
use orc_domain::{Command, Effect, State, Task, TaskStatus, Timestamp, outstanding};
use tokio::time::{Instant, sleep};

use crate::{
    Gateway,
    http::{
        call::Call,
        problem::Refusal,
        reply::{Answered, Reply},
    },
    render,
};

/// How long one call works before it reports its progress.
const CALL_TIME: Duration = Duration::from_secs(2);
const LOOK_PAUSE: Duration = Duration::from_millis(5);

/// The clock of a node whose time a test may move.
#[derive(Default)]
pub struct MovableClock {
    /// One call moves the time at a time.
    turn: tokio::sync::Mutex<()>,
    skipped_ms: AtomicU64,
}

/// `GET`
pub async fn get(gateway: Arc<Gateway>, _: Call) -> Answered {
    Ok(Reply::json(&ClusterTime::new(render::time(gateway.cluster.now()), None)))
}

/// `PUT`
pub async fn advance(gateway: Arc<Gateway>, call: Call) -> Answered {
    let body: AdvanceTime = call.json()?;
    let Some(clock) = gateway.movable_clock.as_ref().filter(|_| gateway.cluster.members().len() == 1) else {
        let detail = "the time of this cluster cannot be moved, because it would never go back";
        return Err(Refusal::new(codes::INVALID_TRANSITION, detail)
            .hint("test with one node of `orc dev --ephemeral`"));
    };
    let (target, end, _turn) = (Timestamp(body.time.0), Instant::now() + CALL_TIME, clock.turn.lock().await);
    let waits_for = loop {
        let rest = gateway.rest().await?;
        let now = gateway.cluster.now();
        match rest {
            Rest::Until(due) if now >= target && due.is_none_or(|due| due > now) => break None,
            Rest::Until(_) if Instant::now() >= end => break Some("further timers".to_owned()),
            Rest::Until(due) => {
                let next = due.map_or(target, |due| due.min(target));
                clock.skipped_ms.fetch_add(next.0.saturating_sub(now.0), Ordering::AcqRel);
                gateway.cluster.replica().skip_time_to(next);
                let outcome = gateway.propose_as(&call.caller, None, Command::AdvanceTime).await?;
                gateway.cluster.wait_applied(outcome.rev).await?;
            }
            Rest::Busy(work) if Instant::now() >= end => break Some(work),
            Rest::Busy(_) => {}
        }
    };
    Ok(Reply::json(&ClusterTime::new(render::time(gateway.cluster.now()), waits_for)))
}

enum Rest {
    /// Nothing happens before the next deadline.
    Until(Option<Timestamp>),
    Busy(String),
}

impl Gateway {
    /// How much time this node has skipped since its start.
    pub(crate) fn skipped_ms(&self) -> u64 {
        self.movable_clock.as_ref().map_or(0, |clock| clock.skipped_ms.load(Ordering::Acquire))
    }

    async fn rest(&self) -> Result<Rest, Refusal> {
        let seq = self.cluster.last_seq();
        sleep(LOOK_PAUSE).await;
        let has_followed = self.actors()?.followed_seq.load(Ordering::Acquire) >= seq;
        let look = move |state: &State| match outstanding(state).next() {
            Some(Effect::DeliverTask { task, .. } | Effect::CancelAttempt { task, .. }) => {
                Rest::Busy(format!("the task {task}, which is running"))
            }
            Some(Effect::SendMessage { .. } | Effect::DeliverMessages { .. }) => {
                Rest::Busy("the answer to a message".to_owned())
            }
            None if let Some(task) = task_without_worker(state) => {
                Rest::Busy(format!("a worker that offers `{}`, for the task {}", task.action, task.id))
            }
            None if has_followed && state.meta.seq == seq => Rest::Until(state.next_due()),
            _ => Rest::Busy("the work of the leader".to_owned()),
        };
        Ok(self.cluster.reader().inspect(look).await?)
    }
}

/// The worker of such a task may be about to connect.
fn task_without_worker(state: &State) -> Option<&Task> {
    let has_worker = |task: &Task| {
        let mut connected = state.components.iter().filter(|(_, worker)| worker.live_session().is_some());
        connected.any(|(_, worker)| worker.capabilities.contains(&task.action) && worker.accepts(task))
    };
    state.tasks.all_whole().find(|task| task.status == TaskStatus::Queued && !task.held && !has_worker(task))
}
