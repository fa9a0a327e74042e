//! Sends proposals to the leader, either by queuing them locally or by forwarding them to another node. A
//! failed proposal is retried for a short time, but only if it definitely had no effect.

use std::sync::Arc;

use bytes::Bytes;
use orc_domain::{Outcome, Proposal, Rejection, Unavailable};
use tokio::{
    sync::oneshot,
    time::{Instant, timeout_at},
};

use super::core::{Core, LeaderRoute};
use crate::{
    batcher::{JobResult, split},
    codec::{PROPOSAL_BYTES_MAX, encode_proposal},
    transport::{
        Answer, BoxFuture, CallError,
        message::{Request, Response, join_proposals, split_proposals},
    },
};

/// The result of trying to send a job.
enum Sent {
    Here(oneshot::Receiver<JobResult>),
    There(Answer),
    Failed(Unavailable),
    /// The job is a single proposal that is too large for a log entry.
    TooLarge {
        bytes: usize,
    },
}

/// Submits the proposals in order. They are already queued when this function returns. The returned future
/// waits for the outcomes.
pub(super) fn submit(
    core: Arc<Core>,
    proposals: Vec<Proposal>,
) -> BoxFuture<Vec<Result<Outcome, Unavailable>>> {
    if proposals.is_empty() {
        return Box::pin(async { Vec::new() });
    }
    let until = Instant::now() + core.batch.deadline;
    let encoded: Vec<Bytes> = proposals.iter().map(encode_proposal).collect();
    let count = encoded.len();
    let jobs = split(encoded, &core.batch).into_iter();
    let sent: Vec<(Vec<Bytes>, Sent)> = jobs.map(|job| (job.clone(), send(&core, job))).collect();
    Box::pin(async move {
        let mut outcomes = Vec::with_capacity(count);
        for (job, sent) in sent {
            let size = job.len();
            match conclude(&core, job, sent, until).await {
                Ok(done) => outcomes.extend(done.into_iter().map(Ok)),
                Err(why) => outcomes.extend(std::iter::repeat_n(Err(why), size)),
            }
        }
        outcomes
    })
}

fn send(core: &Core, job: Vec<Bytes>) -> Sent {
    if let [proposal] = job.as_slice()
        && proposal.len() > PROPOSAL_BYTES_MAX
    {
        return Sent::TooLarge { bytes: proposal.len() };
    }
    if core.is_stopping() {
        return Sent::Failed(Unavailable::ShuttingDown);
    }
    match core.leader_route() {
        LeaderRoute::Here => Sent::Here(core.batcher.submit(job)),
        LeaderRoute::Nowhere => Sent::Failed(Unavailable::NoLeader),
        LeaderRoute::To(leader) => match core.peers.send(leader, &Request::Propose(join_proposals(&job))) {
            Ok(answer) => Sent::There(answer),
            Err(error) => Sent::Failed(unavailable(core, &error)),
        },
    }
}

async fn conclude(core: &Core, job: Vec<Bytes>, mut sent: Sent, until: Instant) -> JobResult {
    let leader_deadline = core.leader_deadline().min(until);
    loop {
        match answer(core, sent, until).await {
            Err(Unavailable::NoLeader) if Instant::now() < leader_deadline => {
                core.pause().await;
                sent = send(core, job.clone());
            }
            Ok(outcomes) if outcomes.len() != job.len() => return Err(Unavailable::Unknown),
            result => return result,
        }
    }
}

async fn answer(core: &Core, sent: Sent, until: Instant) -> JobResult {
    match sent {
        Sent::Failed(why) => Err(why),
        // Reject the proposal instead of returning `Unavailable`, which callers would retry forever.
        Sent::TooLarge { bytes } => {
            let why = format!(
                "this change is too large: it has {bytes} bytes, and the limit is {PROPOSAL_BYTES_MAX}"
            );
            let rev = core.reader.applied().borrow().map_or(0, |id| id.index);
            Ok(vec![Outcome { rev, replayed: false, result: Err(Rejection::Invalid(why)) }])
        }
        Sent::Here(result) => match timeout_at(until, result).await {
            Ok(Ok(result)) => result,
            Ok(Err(_)) | Err(_) => Err(Unavailable::Unknown),
        },
        Sent::There(answer) => match answer.within(until.saturating_duration_since(Instant::now())).await {
            Ok(Response::Propose(result)) => result,
            Ok(_) => Err(Unavailable::Unknown),
            Err(error) => Err(unavailable(core, &error)),
        },
    }
}

fn unavailable(core: &Core, error: &CallError) -> Unavailable {
    match error {
        CallError::Busy { .. } => Unavailable::Overloaded { retry_after: core.timings.heartbeat },
        error if error.is_certainly_not_sent() => Unavailable::NoLeader,
        _ => Unavailable::Unknown,
    }
}

/// Serves a forwarded job on the leader. The job is queued before this function returns, so jobs from the
/// same node stay in order.
pub(super) fn serve(core: &Core, joined: Bytes) -> BoxFuture<JobResult> {
    let Some(job) = split_proposals(joined) else { return Box::pin(async { Err(Unavailable::Unknown) }) };
    // A leader that is stopping replies that it is not the leader, so that the other nodes look for its
    // successor.
    if core.is_stopping() || core.leader_route() != LeaderRoute::Here {
        return Box::pin(async { Err(Unavailable::NoLeader) });
    }
    let result = core.batcher.submit(job);
    Box::pin(async move { result.await.unwrap_or(Err(Unavailable::Unknown)) })
}
