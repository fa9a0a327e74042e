//! Decides whether this node is *isolated*: it has had no leader for longer than an election takes, or it
//! [cannot call its leader](super::forwarding). Its callers should then move to another node. See decision 113.

use std::{sync::Arc, time::Duration};

use tokio::time::{Instant, sleep_until};

use super::{Timings, core::Core};

/// One election timeout to detect a failure, one to vote, and one to vote again after a split vote. The quorum gate
/// stays closed for four, so its probations cannot hide an isolation.
fn limit(timings: &Timings) -> Duration {
    3 * timings.election_max
}

/// Keeps [`Core::isolated`] current until Raft stops.
pub(super) async fn track(core: Arc<Core>) {
    let (mut leadership, mut blocked, mut due) = (core.leadership.clone(), core.blocked.subscribe(), None);
    loop {
        let (has_leader, now) = (leadership.borrow_and_update().leader.is_some(), Instant::now());
        due = (!has_leader).then(|| due.unwrap_or(now + limit(&core.timings)));
        let is_isolated = *blocked.borrow_and_update() || due.is_some_and(|due| due <= now);
        core.isolated.send_if_modified(|known| std::mem::replace(known, is_isolated) != is_isolated);
        tokio::select! {
            changed = leadership.changed() => if changed.is_err() { return },
            _ = blocked.changed() => {}
            () = sleep_until(due.unwrap_or(now)), if due.is_some() && !is_isolated => {}
        }
    }
}
