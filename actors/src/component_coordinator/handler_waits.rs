//! The leader's memory of the handlers that wait for other work. Libraries repeat their reports, so a new leader learns
//! them within one `tasks.deadlockDetectionInterval`, and a wait that has ended is forgotten in that time.

use std::{collections::BTreeMap, time::Duration};

use orc_domain::{HandlerWait, TaskId};
use tokio::time::Instant;

use super::{CoordinatorHandle, peer::Request, registry::SessionRegistry};

const FORWARD_TIMEOUT: Duration = Duration::from_secs(1);
/// A short interval must still leave time for the next report to arrive.
const KEPT_MIN: Duration = Duration::from_secs(2);

pub(super) type HandlerWaits = BTreeMap<TaskId, (HandlerWait, Instant)>;

impl CoordinatorHandle {
    /// Passes a report to the leader, and returns the time until the next one. A report may get lost.
    pub async fn report_wait(&self, wait: HandlerWait) -> Duration {
        let registry = &self.registry;
        let leader = registry.state.leadership().borrow().leader;
        match leader {
            Some(leader) if leader == registry.state.node() => registry.keep_wait(wait),
            Some(leader) => drop(registry.ask(leader, &Request::HandlerWaits(wait), FORWARD_TIMEOUT).await),
            None => {}
        }
        registry.wait_kept_for() / 3
    }

    /// The waits that are still being reported.
    pub(crate) fn handler_waits(&self) -> Vec<HandlerWait> {
        let (kept_for, mut waits) = (self.registry.wait_kept_for(), self.registry.handler_waits.lock());
        waits.retain(|_, (_, reported_at)| reported_at.elapsed() < kept_for);
        waits.values().map(|(wait, _)| *wait).collect()
    }
}

impl SessionRegistry {
    pub(super) fn keep_wait(&self, wait: HandlerWait) {
        self.handler_waits.lock().insert(wait.task, (wait, Instant::now()));
    }

    fn wait_kept_for(&self) -> Duration {
        self.state.config().deadlock_interval.max(KEPT_MIN)
    }
}
