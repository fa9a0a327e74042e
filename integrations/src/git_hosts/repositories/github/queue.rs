//! GitHub's merge queue, which only GraphQL can reach.

use orc_internal::git_host::{QueueRequest, QueueState};
use serde_json::json;

use super::{
    super::{answers::at, first_line, rest::Repository},
    graphql,
};
use crate::git_hosts::host::Failure;

const READ: &str = "query($owner: String!, $name: String!, $number: Int!) { repository(owner: $owner, name: $name) \
    { pullRequest(number: $number) { id isMergeQueueEnabled isInMergeQueue } } }";
const ENTER: &str = "mutation($id: ID!, $head: GitObjectID!) \
    { enqueuePullRequest(input: { pullRequestId: $id, expectedHeadOid: $head }) { clientMutationId } }";
const LEAVE: &str = "mutation($id: ID!) { dequeuePullRequest(input: { id: $id }) { clientMutationId } }";

pub(in crate::git_hosts::repositories) async fn ask(
    repository: &Repository<'_>,
    number: u64,
    request: QueueRequest<'_>,
) -> Result<QueueState, Failure> {
    let (owner, name) = repository.remote.path.split_once('/').unwrap_or_default();
    let answer = graphql(repository, READ, json!({"owner": owner, "name": name, "number": number})).await?;
    if answer["errors"][0]["type"] == "RATE_LIMITED" {
        return Err(Failure::Outage("the rate limit of GraphQL is reached".to_owned()));
    }
    // An older Enterprise Server has neither queues nor these fields.
    let pull = at(&answer, "data.repository.pullRequest");
    if pull["isMergeQueueEnabled"] != true {
        return Ok(QueueState::Absent);
    }
    let is_inside = pull["isInMergeQueue"] == true;
    let (mutation, variables, result) = match request {
        QueueRequest::Enter(head) if !is_inside => {
            (ENTER, json!({"id": pull["id"], "head": head}), QueueState::Inside)
        }
        QueueRequest::Leave if is_inside => (LEAVE, json!({"id": pull["id"]}), QueueState::Outside),
        _ if is_inside => return Ok(QueueState::Inside),
        _ => return Ok(QueueState::Outside),
    };
    let changed = graphql(repository, mutation, variables).await?;
    Ok(match changed["errors"][0]["message"].as_str() {
        Some(message) => QueueState::Refused(format!("GitHub answered `{}`", first_line(message))),
        None => result,
    })
}
