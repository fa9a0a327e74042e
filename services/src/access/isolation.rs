//! Stops accepting tokens on a node that has lost its leader, because such a node misses revocations.

use std::{
    sync::atomic::{AtomicBool, Ordering},
    time::Duration,
};

use orc_raft::replica::Leadership;
use tokio::{
    sync::watch,
    time::{sleep, timeout},
};

/// How long a node without a leader trusts its copy of the tokens.
const GRACE: Duration = Duration::from_secs(60);
const RETRY_DELAY: Duration = Duration::from_millis(100);

#[derive(Default)]
pub struct Isolation(AtomicBool);

impl Isolation {
    pub fn is_isolated(&self) -> bool {
        self.0.load(Ordering::Relaxed)
    }

    /// Follows the leadership until Raft stops. `catch_up` returns whether this node has the leader's state.
    pub async fn follow<F: Future<Output = bool>>(
        &self,
        mut leadership: watch::Receiver<Leadership>,
        catch_up: impl Fn() -> F,
    ) {
        loop {
            // This comes first, because the job may restart while the node is isolated.
            while self.0.load(Ordering::Relaxed) && !catch_up().await {
                sleep(RETRY_DELAY).await;
            }
            self.0.store(false, Ordering::Relaxed);
            if leadership.wait_for(|now| now.leader.is_none()).await.is_err() {
                return;
            }
            let has_leader = timeout(GRACE, leadership.wait_for(|now| now.leader.is_some()))
                .await
                .is_ok_and(|found| found.is_ok());
            self.0.store(!has_leader, Ordering::Relaxed);
        }
    }
}

#[cfg(test)]
mod tests {
    use orc_domain::NodeId;

    use super::*;

    #[tokio::test(start_paused = true)]
    async fn an_isolation_ends_even_if_the_job_has_restarted() {
        let isolation = Isolation(AtomicBool::new(true));
        let (_sender, leadership) =
            watch::channel(Leadership { leader: Some(NodeId(1)), ..Leadership::default() });
        for is_current in [false, true] {
            let job = isolation.follow(leadership.clone(), || std::future::ready(is_current));
            assert!(timeout(GRACE, job).await.is_err());
            assert_eq!(isolation.0.load(Ordering::Relaxed), !is_current);
        }
    }

    #[tokio::test(start_paused = true)]
    async fn tokens_are_refused_from_a_minute_without_a_leader_until_the_node_has_caught_up() {
        let (isolation, is_current) = (Isolation::default(), AtomicBool::new(false));
        let (sender, leadership) = watch::channel(Leadership::default());
        let history = async {
            for (has_leader, caught_up, seconds, is_isolated) in [
                (false, false, 59, false),
                (true, true, 100, false),
                (false, false, 59, false),
                (false, false, 2, true),
                (true, false, 1, true),
                (true, true, 1, false),
            ] {
                sender.send_modify(|now| now.leader = has_leader.then_some(NodeId(1)));
                is_current.store(caught_up, Ordering::Relaxed);
                sleep(Duration::from_secs(seconds)).await;
                assert_eq!(isolation.0.load(Ordering::Relaxed), is_isolated);
            }
        };
        let catch_up = || async { is_current.load(Ordering::Relaxed) };
        tokio::select! {
            () = history => {}
            () = isolation.follow(leadership, catch_up) => panic!("ended"),
        }
    }
}
