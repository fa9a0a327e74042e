//! Submits the actors' proposals to consensus. Every proposal from an actor takes this path. The proposer
//! limits the number of concurrent calls and batches queued proposals.

use std::{
    sync::{
        Arc,
        atomic::{AtomicBool, AtomicUsize, Ordering},
    },
    task::Poll,
    time::Duration,
};

use actix::prelude::*;
use orc_domain::{Outcome, Proposal, Unavailable};
use tokio::sync::{Mutex, Semaphore, mpsc, oneshot};

use crate::{
    Options,
    interfaces::ReplicatedState,
    supervision::{Ping, Stop},
};

/// The maximum number of proposals in one call of `submit`.
const BATCH_MAX: usize = 256;
/// How long a caller is advised to wait before retrying after an `Overloaded` error.
const RETRY_AFTER: Duration = Duration::from_millis(50);
/// The longest pause between retries in `ProposerHandle::decide`.
const PAUSE_MAX: Duration = Duration::from_secs(2);

type Answer = Result<Outcome, Unavailable>;

/// A queued proposal and the channel for its answer.
struct Waiting {
    proposal: Proposal,
    answer: oneshot::Sender<Answer>,
}

/// Proposes commands. Cheap to clone.
#[derive(Clone)]
pub struct ProposerHandle {
    shared: Arc<Shared>,
}

struct Shared {
    queue: mpsc::Sender<Waiting>,
    closing: AtomicBool,
    unanswered: AtomicUsize,
    deadline: Duration,
}

/// A guard that counts one proposal as unanswered until the guard is dropped.
struct Unanswered<'a>(&'a AtomicUsize);

impl<'a> Unanswered<'a> {
    fn new(count: &'a AtomicUsize) -> Self {
        count.fetch_add(1, Ordering::AcqRel);
        Unanswered(count)
    }
}

impl Drop for Unanswered<'_> {
    fn drop(&mut self) {
        self.0.fetch_sub(1, Ordering::AcqRel);
    }
}

impl ProposerHandle {
    /// Proposes one command and waits for its outcome. Two commands reach the log in call order if the caller
    /// awaits the first before proposing the second. The order is also kept if both are in the proposer's
    /// queue at the same time.
    pub async fn propose(&self, proposal: impl Into<Proposal>) -> Result<Outcome, Unavailable> {
        if self.shared.closing.load(Ordering::Acquire) {
            return Err(Unavailable::ShuttingDown);
        }
        let _counted = Unanswered::new(&self.shared.unanswered);
        let (answer, answered) = oneshot::channel();
        let waiting = Waiting { proposal: proposal.into(), answer };
        self.shared.queue.try_send(waiting).map_err(|error| match error {
            mpsc::error::TrySendError::Full(_) => Unavailable::Overloaded { retry_after: RETRY_AFTER },
            mpsc::error::TrySendError::Closed(_) => Unavailable::ShuttingDown,
        })?;
        match tokio::time::timeout(self.shared.deadline, answered).await {
            Ok(Ok(answer)) => answer,
            // The submitting task has ended, or the deadline has passed.
            Ok(Err(_)) | Err(_) => Err(Unavailable::Unknown),
        }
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

/// The data that survives a restart of the [`Proposer`]. The queue is part of this data, so a restart loses
/// no queued proposal.
#[derive(Clone)]
pub(crate) struct ProposerParts {
    queue: Arc<Mutex<mpsc::Receiver<Waiting>>>,
    permits: Arc<Semaphore>,
    state: Arc<dyn ReplicatedState>,
    options: Options,
}

pub(crate) fn proposer(
    state: Arc<dyn ReplicatedState>,
    options: &Options,
) -> (ProposerHandle, ProposerParts) {
    let (sender, queue) = mpsc::channel(options.proposals_waiting_max);
    let shared = Shared {
        queue: sender,
        closing: AtomicBool::new(false),
        unanswered: AtomicUsize::new(0),
        deadline: options.proposal_deadline,
    };
    let parts = ProposerParts {
        queue: Arc::new(Mutex::new(queue)),
        permits: Arc::new(Semaphore::new(options.submits_in_flight_max)),
        state,
        options: options.clone(),
    };
    (ProposerHandle { shared: Arc::new(shared) }, parts)
}

/// Supervises the task that submits proposals. Proposals bypass the actor's mailbox to avoid an extra hop.
pub struct Proposer {
    parts: ProposerParts,
}

impl Proposer {
    pub(crate) fn new(parts: ProposerParts) -> Self {
        Proposer { parts }
    }

    fn keep_submitting(&mut self, ctx: &mut Context<Self>) {
        let task = AbortOnDrop(self.parts.options.runtime.spawn(submit_queued(self.parts.clone())));
        let ended = async move {
            let mut task = task;
            (&mut task.0).await
        };
        ctx.spawn(ended.into_actor(self).map(|ended, proposer, ctx| {
            tracing::error!(panicked = ended.is_err(), "the submitting task ended: restarting it");
            proposer.keep_submitting(ctx);
        }));
    }
}

struct AbortOnDrop(tokio::task::JoinHandle<()>);

impl Drop for AbortOnDrop {
    fn drop(&mut self) {
        self.0.abort();
    }
}

async fn submit_queued(parts: ProposerParts) {
    let mut queue = parts.queue.lock().await;
    let mut batch = Vec::with_capacity(BATCH_MAX);
    let mut busy = false;
    loop {
        let permit = parts.permits.clone().acquire_owned().await.expect("the semaphore is never closed");
        if queue.recv_many(&mut batch, BATCH_MAX).await == 0 {
            return;
        }
        if busy {
            // Yield first, so that other callers can add their proposals to this batch.
            tokio::task::yield_now().await;
        }
        while batch.len() < BATCH_MAX
            && let Ok(next) = queue.try_recv()
        {
            batch.push(next);
        }
        busy = batch.len() > 1;
        // Skip proposals whose callers have stopped waiting.
        let waiting = batch.drain(..).filter(|waiting| !waiting.answer.is_closed());
        let (proposals, callers): (Vec<_>, Vec<_>) =
            waiting.map(|waiting| (waiting.proposal, waiting.answer)).unzip();
        if proposals.is_empty() {
            continue;
        }
        let mut call = parts.state.submit(proposals);
        // Poll the future once here, so that the batches are submitted in order.
        match futures::poll!(&mut call) {
            Poll::Ready(answers) => send_answers(callers, answers),
            Poll::Pending => {
                let deadline = parts.options.proposal_deadline;
                parts.options.runtime.spawn(async move {
                    if let Ok(answers) = tokio::time::timeout(deadline, call).await {
                        send_answers(callers, answers);
                    }
                    drop(permit);
                });
            }
        }
    }
}

fn send_answers(callers: Vec<oneshot::Sender<Answer>>, answers: Vec<Answer>) {
    debug_assert_eq!(callers.len(), answers.len(), "one answer per proposal");
    for (caller, answer) in callers.into_iter().zip(answers) {
        // Sending fails if the caller has stopped waiting, which is harmless.
        let _ = caller.send(answer);
    }
}

impl Actor for Proposer {
    type Context = Context<Self>;

    fn started(&mut self, ctx: &mut Self::Context) {
        self.keep_submitting(ctx);
    }
}

impl Handler<Ping> for Proposer {
    type Result = ();

    fn handle(&mut self, _: Ping, _: &mut Self::Context) {}
}

impl Handler<Stop> for Proposer {
    type Result = ();

    fn handle(&mut self, _: Stop, ctx: &mut Self::Context) {
        ctx.stop();
    }
}
