//! The one way for a node to propose commands. The proposer limits the number of unanswered proposals and the
//! time that each may take, and lets a shutdown wait for them.

use std::{
    sync::{
        Arc,
        atomic::{AtomicBool, AtomicUsize, Ordering},
    },
    time::Duration,
};

use orc_domain::{Command, Outcome, Proposal, Unavailable};

use crate::{Options, interfaces::ReplicatedState};

/// How long a caller is advised to wait before retrying after an `Overloaded` error.
const RETRY_AFTER: Duration = Duration::from_millis(50);
/// The longest pause between retries in `ProposerHandle::decide`.
const PAUSE_MAX: Duration = Duration::from_secs(2);

/// Proposes commands. Cheap to clone.
#[derive(Clone)]
pub struct ProposerHandle {
    shared: Arc<Shared>,
}

struct Shared {
    state: Arc<dyn ReplicatedState>,
    closing: AtomicBool,
    unanswered: AtomicUsize,
    unanswered_max: usize,
    deadline: Duration,
}

/// A guard that counts one proposal as unanswered until the guard is dropped.
struct Unanswered<'a>(&'a AtomicUsize);

impl Drop for Unanswered<'_> {
    fn drop(&mut self) {
        self.0.fetch_sub(1, Ordering::AcqRel);
    }
}

impl ProposerHandle {
    pub(crate) fn new(state: Arc<dyn ReplicatedState>, options: &Options) -> Self {
        let shared = Shared {
            state,
            closing: AtomicBool::new(false),
            unanswered: AtomicUsize::new(0),
            unanswered_max: options.proposals_waiting_max,
            deadline: options.proposal_deadline,
        };
        ProposerHandle { shared: Arc::new(shared) }
    }

    /// Proposes one command and waits for its outcome. Commands reach the log in the order in which their
    /// futures are first polled, as long as the leader stays the same.
    pub async fn propose(&self, proposal: impl Into<Proposal>) -> Result<Outcome, Unavailable> {
        let shared = &*self.shared;
        if shared.closing.load(Ordering::Acquire) {
            return Err(Unavailable::ShuttingDown);
        }
        let ahead = shared.unanswered.fetch_add(1, Ordering::AcqRel);
        let _counted = Unanswered(&shared.unanswered);
        if ahead >= shared.unanswered_max {
            return Err(Unavailable::Overloaded { retry_after: RETRY_AFTER });
        }
        let outcome = shared.state.propose(proposal.into());
        tokio::time::timeout(shared.deadline, outcome).await.unwrap_or(Err(Unavailable::Unknown))
    }

    /// Proposes a command repeatedly until the cluster accepts or rejects it. Returns `None` if
    /// `should_retry` returns false first, or if the node shuts down. Use this method only if the state
    /// rejects or ignores duplicates of the command.
    pub async fn decide(
        &self,
        proposal: impl Into<Proposal>,
        should_retry: impl Fn() -> bool,
    ) -> Option<Outcome> {
        let proposal = proposal.into();
        let mut pause = Duration::from_millis(20);
        while should_retry() {
            match self.propose(proposal.clone()).await {
                Ok(outcome) => return Some(outcome),
                Err(Unavailable::ShuttingDown) => return None,
                Err(Unavailable::Overloaded { retry_after }) => tokio::time::sleep(retry_after).await,
                Err(Unavailable::NoLeader | Unavailable::Unknown) => tokio::time::sleep(pause).await,
            }
            pause = (pause * 2).min(PAUSE_MAX);
        }
        None
    }

    /// Like [`ProposerHandle::decide`], but returns `None` as soon as this node stops leading. A former leader
    /// may get no answer before the deadline, and that wait must not delay its work after a re-election.
    pub(crate) async fn decide_as_leader(&self, command: Command) -> Option<Outcome> {
        let mut leadership = self.shared.state.leadership();
        let is_leader = leadership.borrow_and_update().is_leader;
        tokio::select! {
            biased;
            _ = leadership.changed() => None,
            outcome = self.decide(command, || is_leader) => outcome,
        }
    }

    /// The number of callers that wait for an answer.
    pub fn unanswered(&self) -> usize {
        self.shared.unanswered.load(Ordering::Acquire)
    }

    /// Rejects new proposals and waits until the pending ones are answered.
    pub(crate) async fn close(&self, within: Duration) {
        self.shared.closing.store(true, Ordering::Release);
        let answered = async {
            while self.unanswered() > 0 {
                tokio::time::sleep(Duration::from_millis(5)).await;
            }
        };
        if tokio::time::timeout(within, answered).await.is_err() {
            tracing::warn!(unanswered = self.unanswered(), "proposals were given up at shutdown");
        }
    }
}
