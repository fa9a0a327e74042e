//! Proposes one log entry to openraft, and sends the outcomes to the callers.

use std::{
    sync::{Arc, atomic::Ordering},
    time::Duration,
};

use openraft::raft::ClientWriteResult;
use orc_domain::{Outcome, Unavailable};
use tokio::{
    sync::{
        OwnedSemaphorePermit,
        oneshot::{self, error::TryRecvError},
    },
    time::timeout,
};

use super::{JobResult, Load};
use crate::types::{Batch, Raft, TypeConfig};

/// While this guard exists, a log entry counts as in flight.
pub(super) struct InFlight {
    _slot: OwnedSemaphorePermit,
    load: Arc<Load>,
}

impl InFlight {
    pub(super) fn new(slot: OwnedSemaphorePermit, load: Arc<Load>) -> InFlight {
        load.records.fetch_add(1, Ordering::Relaxed);
        InFlight { _slot: slot, load }
    }
}

impl Drop for InFlight {
    fn drop(&mut self) {
        self.load.records.fetch_sub(1, Ordering::Relaxed);
    }
}

/// A caller that waits for the outcomes of `count` proposals.
pub(super) struct Caller {
    pub count: usize,
    pub reply: oneshot::Sender<JobResult>,
}

type Applied = oneshot::Receiver<ClientWriteResult<TypeConfig>>;

/// The status of a log entry right after openraft has processed the proposal.
pub(super) enum Verdict {
    Refused,
    Appended(Applied),
    /// The log entry was already applied by the time its status was checked.
    Applied(Vec<Outcome>),
}

impl Verdict {
    /// Determines the status of a proposed entry, or returns `None` if the status is unknown. An error from
    /// openraft is ambiguous if this node's vote has changed. The entry may have been rejected, or appended
    /// and then truncated.
    fn of(mut applied: Applied, has_voted: bool) -> Option<Verdict> {
        match applied.try_recv() {
            Ok(Ok(response)) => Some(Verdict::Applied(response.data.0)),
            Ok(Err(_)) => (!has_voted).then_some(Verdict::Refused),
            Err(TryRecvError::Empty) => Some(Verdict::Appended(applied)),
            Err(TryRecvError::Closed) => None,
        }
    }
}

/// Proposes a log entry to openraft. Once the entry is in the log, it may be applied even if openraft returns
/// an error. Even if a new leader truncates an entry on this node, the entry may survive on another node and
/// be committed there.
pub(super) async fn propose(raft: &Raft, batch: Batch) -> oneshot::Receiver<Verdict> {
    let (sender, verdict) = oneshot::channel();
    let vote = raft.server_metrics().borrow().vote;
    let Ok(applied) = raft.client_write_ff(batch).await else {
        let _ = sender.send(Verdict::Refused);
        return verdict;
    };
    raft.external_request(move |state| {
        if let Some(seen) = Verdict::of(applied, *state.vote_ref() != vote) {
            let _ = sender.send(seen);
        }
    });
    verdict
}

pub(super) async fn answer(
    callers: Vec<Caller>,
    verdict: oneshot::Receiver<Verdict>,
    deadline: Duration,
    record: InFlight,
) {
    let result = timeout(deadline, async {
        match verdict.await {
            Ok(Verdict::Refused) => Err(Unavailable::NoLeader),
            Ok(Verdict::Applied(outcomes)) => Ok(outcomes),
            Ok(Verdict::Appended(applied)) => match applied.await {
                Ok(Ok(response)) => Ok(response.data.0),
                Ok(Err(_)) | Err(_) => Err(Unavailable::Unknown),
            },
            Err(_) => Err(Unavailable::Unknown),
        }
    });
    let result = result.await.unwrap_or(Err(Unavailable::Unknown));
    drop(record);
    answer_all(callers, result);
}

pub(super) fn answer_all(callers: Vec<Caller>, result: JobResult) {
    let count: usize = callers.iter().map(|caller| caller.count).sum();
    match result {
        Ok(outcomes) => {
            assert_eq!(outcomes.len(), count, "the store gives one outcome for each proposal");
            let mut outcomes = outcomes.into_iter();
            for Caller { count, reply } in callers {
                let _ = reply.send(Ok(outcomes.by_ref().take(count).collect()));
            }
        }
        Err(why) => {
            for Caller { reply, .. } in callers {
                let _ = reply.send(Err(why.clone()));
            }
        }
    }
}

#[cfg(test)]
mod tests {
    use openraft::{error::ForwardToLeader, raft::ClientWriteResponse};
    use tokio::sync::Semaphore;

    use super::*;
    use crate::types::{BatchOutcome, LeaderId, LogId};

    #[tokio::test]
    async fn an_entry_that_is_applied_at_once_is_answered() {
        let load = Arc::new(Load::default());
        let slot = Arc::new(Semaphore::new(1)).acquire_owned().await.expect("the semaphore is open");
        let (sender, verdict) = oneshot::channel();
        let (core, applied) = oneshot::channel();
        let log_id = LogId::new(LeaderId::new(1, 1), 7);
        let answered = ClientWriteResponse { log_id, data: BatchOutcome(Vec::new()), membership: None };
        assert!(
            core.send(Ok(answered)).is_ok()
                && sender.send(Verdict::of(applied, false).expect("it runs")).is_ok()
        );
        let (reply, received) = oneshot::channel();
        let callers = vec![Caller { count: 0, reply }];
        answer(callers, verdict, Duration::from_secs(10), InFlight::new(slot, load)).await;
        assert_eq!(received.await, Ok(Ok(Vec::new())));
    }

    #[test]
    fn the_outcome_of_a_rejection_after_another_vote_is_unknown() {
        let verdict = |has_voted| {
            let (core, applied) = oneshot::channel();
            assert!(core.send(Err(ForwardToLeader::empty().into())).is_ok());
            Verdict::of(applied, has_voted)
        };
        assert!(matches!(verdict(false), Some(Verdict::Refused)));
        assert!(verdict(true).is_none());
    }
}
