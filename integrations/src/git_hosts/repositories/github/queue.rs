//! GitHub's merge queue, which only GraphQL can reach, and the statuses that it waits for.

use orc_internal::git_host::{QueueRequest, QueueState};
use serde_json::{Value, json};

use super::{
    super::{answers::at, first_line, rest::Repository},
    graphql,
};
use crate::git_hosts::host::{Failure, items};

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
    if let Some(cause) = failure_in(&answer) {
        return Err(Failure::Outage(format!("the merge queue cannot be read: {cause}")));
    }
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

/// GraphQL fails with the status 200. An older Enterprise Server has neither queues nor their fields.
fn failure_in(answer: &Value) -> Option<String> {
    let error =
        items(&answer["errors"]).iter().find(|error| error["extensions"]["code"] != "undefinedField")?;
    Some(first_line(error["message"].as_str().unwrap_or_default()))
}

/// A branch can require statuses in its protection and in rulesets.
pub(in crate::git_hosts::repositories) async fn required(
    repository: &Repository<'_>,
    branch: &str,
) -> Result<Vec<String>, Failure> {
    let about = repository.get(&["branches", branch], &[]).await?;
    let rules = repository.rulesets(branch).await?;
    Ok(required_names(&about, &rules))
}

fn required_names(branch: &Value, rules: &[Value]) -> Vec<String> {
    let mut names: Vec<&Value> = Vec::new();
    let protected = at(branch, "protection.required_status_checks");
    if protected["enforcement_level"] != "off" {
        names.extend(items(&protected["contexts"]));
    }
    for rule in rules {
        names.extend(
            items(at(rule, "parameters.required_status_checks")).iter().map(|check| &check["context"]),
        );
    }
    names.into_iter().filter_map(Value::as_str).map(str::to_owned).collect()
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn only_an_unknown_field_means_that_the_host_has_no_queue() {
        for (error, expected) in [
            (json!({"extensions": {"code": "undefinedField"}, "message": "No field"}), None),
            (json!({"type": "RATE_LIMITED", "message": "Too many"}), Some("Too many")),
            (json!({"message": "Something went wrong"}), Some("Something went wrong")),
        ] {
            assert_eq!(failure_in(&json!({"errors": [error]})).as_deref(), expected);
        }
        assert_eq!(failure_in(&json!({"data": {}})), None);
    }

    #[test]
    fn statuses_are_required_by_an_enforced_protection_and_by_rulesets() {
        let rules = [
            json!({"type": "merge_queue"}),
            json!({"type": "required_status_checks", "parameters": {"required_status_checks": [{"context": "b"}]}}),
        ];
        for (level, expected) in [("everyone", vec!["a", "b"]), ("off", vec!["b"])] {
            let checks = json!({"enforcement_level": level, "contexts": ["a"]});
            assert_eq!(
                required_names(&json!({"protection": {"required_status_checks": checks}}), &rules),
                expected
            );
        }
    }
}
