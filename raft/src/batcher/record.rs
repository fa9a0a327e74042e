//! Proposes one log entry to openraft, and waits for the outcomes of its proposals.

use openraft::raft::ClientWriteResult;
use orc_domain::{Outcome, Unavailable};
use tokio::sync::oneshot::{self, error::TryRecvError};

use super::JobResult;
use crate::types::{Batch, Raft, TypeConfig};

type Applied = oneshot::Receiver<ClientWriteResult<TypeConfig>>;

/// The status of a log entry right after openraft has processed the proposal.
pub(crate) enum Verdict {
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
pub(crate) async fn propose(raft: &Raft, batch: Batch) -> oneshot::Receiver<Verdict> {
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

/// Waits until the proposed entry is applied. `NoLeader` means that the entry is certainly not in the log.
pub(crate) async fn outcomes(verdict: oneshot::Receiver<Verdict>) -> JobResult {
    match verdict.await {
        Ok(Verdict::Refused) => Err(Unavailable::NoLeader),
        Ok(Verdict::Applied(outcomes)) => Ok(outcomes),
        Ok(Verdict::Appended(applied)) => match applied.await {
            Ok(Ok(response)) => Ok(response.data.0),
            Ok(Err(_)) | Err(_) => Err(Unavailable::Unknown),
        },
        Err(_) => Err(Unavailable::Unknown),
    }
}

#[cfg(test)]
mod tests {
    use openraft::{error::ForwardToLeader, raft::ClientWriteResponse};

    use super::*;
    use crate::types::{BatchOutcome, LeaderId, LogId};

    #[tokio::test]
    async fn an_entry_that_is_applied_at_once_is_answered() {
        let (sender, verdict) = oneshot::channel();
        let (core, applied) = oneshot::channel();
        let log_id = LogId::new(LeaderId::new(1, 1), 7);
        let answered = ClientWriteResponse { log_id, data: BatchOutcome(Vec::new()), membership: None };
        assert!(
            core.send(Ok(answered)).is_ok()
                && sender.send(Verdict::of(applied, false).expect("it runs")).is_ok()
        );
        assert_eq!(outcomes(verdict).await, Ok(Vec::new()));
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
