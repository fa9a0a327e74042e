//! Makes sure that a commit that checkpoints build on outlasts one node. See decision 077.

use std::{collections::BTreeMap, sync::Arc, time::Duration};

use futures::{
    FutureExt, StreamExt,
    future::{BoxFuture, join_all},
    stream::FuturesUnordered,
};
use orc_domain::{GitOrigin, NodeId};
use orc_raft::error::ReadError;
use orc_services::{peers::PeerRequest, repositories::KeepRequest};

use super::{
    kept_commits,
    repository_copies::{Commits, NodeCopies, WAIT_MAX, commits_of},
};

const HOLDERS_MIN: usize = 2;
/// A node has this long to answer after its wait for a fetch.
const ANSWER_WITHIN: Duration = Duration::from_secs(1);
/// Clients give up on a removal after 5 s, and artifacts may have taken three of them.
const REMOVAL_WAIT: Duration = Duration::from_millis(500);

/// Whether enough nodes keep the commits of a run.
pub(super) async fn confirm(copies: &Arc<NodeCopies>, git: &GitOrigin) -> bool {
    let request = KeepRequest { repo_id: git.repo_id, commits: commits_of(git), wait: WAIT_MAX };
    if request.commits.is_empty() {
        return false;
    }
    let mut answers = ask_members(copies, &request);
    let mut missing = answers.len().clamp(1, HOLDERS_MIN);
    while missing > 0
        && let Some((_, kept)) = answers.next().await
    {
        missing -= usize::from(kept.as_ref() == Some(&request.commits));
    }
    missing == 0
}

/// Returns a needed commit that `leaving` may keep, and that no other member has or can get at once.
pub(super) async fn stranded(copies: &Arc<NodeCopies>, leaving: NodeId) -> Result<Option<String>, ReadError> {
    if !copies.cluster.members().contains(&leaving) {
        return Ok(None);
    }
    let wanted = kept_commits::wanted(copies.clone()).await?;
    let checks = wanted.into_iter().map(|(repo_id, commits)| async move {
        let request = KeepRequest { repo_id, commits, wait: REMOVAL_WAIT };
        let mut answers: BTreeMap<_, _> = ask_members(copies, &request).collect().await;
        let at_risk = answers.remove(&leaving).flatten().unwrap_or(request.commits);
        at_risk.into_iter().find(|sha| !answers.values().flatten().any(|kept| kept.contains(sha)))
    });
    Ok(join_all(checks).await.into_iter().flatten().next())
}

/// The answer of a silent or older node is `None`.
fn ask_members(
    copies: &Arc<NodeCopies>,
    request: &KeepRequest,
) -> FuturesUnordered<BoxFuture<'static, (NodeId, Option<Commits>)>> {
    let ask = |node| {
        let (copies, request) = (copies.clone(), request.clone());
        async move {
            if node == copies.cluster.node() {
                return (node, copies.keep_requested(request).await);
            }
            let timeout = request.wait + ANSWER_WITHIN;
            let answer = copies.cluster.ask(node, &PeerRequest::KeepCommits(request), timeout).await;
            (node, answer.ok().and_then(|bytes| serde_json::from_slice(&bytes).ok()))
        }
        .boxed()
    };
    copies.cluster.members().into_iter().map(ask).collect()
}
