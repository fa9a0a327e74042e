//! Linearizable reads (ReadIndex). Concurrent callers share one check that this node is still the leader. A
//! caller never joins a check that is already in progress.

use std::{future::Future, sync::Arc, time::Duration};

use orc_domain::Unavailable;
use tokio::{
    sync::{
        Semaphore,
        mpsc::{self, error::TrySendError},
        oneshot,
    },
    time::timeout,
};

use crate::{gate::Gate, types::Raft};

/// The maximum number of concurrent leadership checks. Further callers wait and share the next check.
const IN_FLIGHT_MAX: usize = 2;
const WAITING_MAX: usize = 8_192;
/// The timeout of a leadership check, which normally takes one round trip.
const LEADERSHIP_PROOF_TIMEOUT: Duration = Duration::from_secs(2);
const RETRY_AFTER: Duration = Duration::from_millis(250);

/// The log index that must be applied before a read, or the reason why reads are unavailable.
pub type ReadIndex = Result<u64, Unavailable>;

/// Lets concurrent callers share one request for a read index. Clones share the queue.
#[derive(Clone)]
pub struct SharedRead {
    queue: mpsc::Sender<oneshot::Sender<ReadIndex>>,
}

impl SharedRead {
    /// Returns the handle, and the future that runs `work` once for all callers that are waiting.
    pub fn new<W, F>(work: W) -> (SharedRead, impl Future<Output = ()> + Send)
    where
        W: Fn() -> F + Send + 'static,
        F: Future<Output = ReadIndex> + Send + 'static,
    {
        let (queue, callers) = mpsc::channel(WAITING_MAX);
        (SharedRead { queue }, gather(callers, work))
    }

    /// Returns a read index from a request that starts after this call.
    pub async fn get(&self) -> ReadIndex {
        let (reply, result) = oneshot::channel();
        match self.queue.try_send(reply) {
            Ok(()) => {}
            Err(TrySendError::Full(_)) => {
                return Err(Unavailable::Overloaded { retry_after: RETRY_AFTER });
            }
            Err(TrySendError::Closed(_)) => return Err(Unavailable::ShuttingDown),
        }
        result.await.unwrap_or(Err(Unavailable::ShuttingDown))
    }
}

async fn gather<W, F>(mut callers: mpsc::Receiver<oneshot::Sender<ReadIndex>>, work: W)
where
    W: Fn() -> F + Send + 'static,
    F: Future<Output = ReadIndex> + Send + 'static,
{
    let permits = Arc::new(Semaphore::new(IN_FLIGHT_MAX));
    while let Some(first) = callers.recv().await {
        let Ok(permit) = permits.clone().acquire_owned().await else { return };
        let mut gathered = vec![first];
        while let Ok(caller) = callers.try_recv() {
            gathered.push(caller);
        }
        let result = work();
        tokio::spawn(async move {
            let result = result.await;
            drop(permit);
            for caller in gathered {
                let _ = caller.send(result.clone());
            }
        });
    }
}

/// Confirms that this node is still the leader. Returns the log index that must be applied before a read.
pub async fn prove_leadership(raft: &Raft, gate: &Gate) -> ReadIndex {
    if gate.is_closed() {
        return Err(Unavailable::NoLeader);
    }
    match timeout(LEADERSHIP_PROOF_TIMEOUT, raft.get_read_log_id()).await {
        Ok(Ok((read, _applied))) => Ok(read.map_or(0, |id| id.index)),
        Ok(Err(error)) => {
            tracing::debug!(%error, "no proof of leadership");
            Err(Unavailable::NoLeader)
        }
        // Raft does not respond, for example because the disk hangs.
        Err(_) => Err(Unavailable::NoLeader),
    }
}
