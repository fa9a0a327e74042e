//! Puts the proposals of this node's callers, and those that other nodes forward, into the queue.

use bytes::Bytes;
use orc_domain::{Outcome, Proposal, Rejection, Unavailable};
use tokio::sync::oneshot;

use super::core::{Core, LeaderRoute};
use crate::{
    batcher::{JobResult, Origin, split},
    codec::{PROPOSAL_BYTES_MAX, encode_proposal},
    transport::{BoxFuture, message::split_proposals},
};

/// Queues one proposal before it returns. The returned future waits for the outcome.
pub(super) fn propose(core: &Core, proposal: &Proposal) -> BoxFuture<Result<Outcome, Unavailable>> {
    let answer = queue(core, vec![encode_proposal(proposal)]);
    Box::pin(async { answered(answer).await?.pop().ok_or(Unavailable::Unknown) })
}

/// Like [`propose`], for proposals that should share a log entry if they fit into one.
pub(super) fn submit(core: &Core, proposals: &[Proposal]) -> BoxFuture<Vec<Result<Outcome, Unavailable>>> {
    let jobs = split(proposals.iter().map(encode_proposal).collect(), &core.batcher.limits);
    let jobs = jobs.into_iter().filter(|job| !job.is_empty());
    let queued: Vec<_> = jobs.map(|job| (job.len(), queue(core, job))).collect();
    Box::pin(async move {
        let mut outcomes = Vec::new();
        for (count, answer) in queued {
            match answered(answer).await {
                Ok(done) => outcomes.extend(done.into_iter().map(Ok)),
                Err(why) => outcomes.extend(std::iter::repeat_n(Err(why), count)),
            }
        }
        outcomes
    })
}

/// Serves a forwarded job on the leader. The job is queued before this function returns, so jobs from the
/// same node stay in order.
pub(super) fn serve(core: &Core, joined: Bytes) -> BoxFuture<JobResult> {
    let Some(job) = split_proposals(joined) else { return Box::pin(async { Err(Unavailable::Unknown) }) };
    if core.is_stopping() || core.leader_route() != LeaderRoute::Here {
        return Box::pin(async { Err(Unavailable::NoLeader) });
    }
    Box::pin(answered(core.batcher.push(job, Origin::Peer)))
}

fn queue(core: &Core, job: Vec<Bytes>) -> oneshot::Receiver<JobResult> {
    let bytes = job.iter().map(Bytes::len).max().unwrap_or(0);
    if bytes <= PROPOSAL_BYTES_MAX {
        return core.batcher.push(job, Origin::Local);
    }
    // Reject the proposal instead of returning `Unavailable`, which callers would retry forever.
    let why =
        format!("this change is too large: it has {bytes} bytes, and the limit is {PROPOSAL_BYTES_MAX}");
    let rev = core.reader.applied().borrow().map_or(0, |id| id.index);
    let (reply, answer) = oneshot::channel();
    let _ = reply.send(Ok(vec![Outcome { rev, replayed: false, result: Err(Rejection::Invalid(why)) }]));
    answer
}

async fn answered(answer: oneshot::Receiver<JobResult>) -> JobResult {
    answer.await.unwrap_or(Err(Unavailable::Unknown))
}
