//! Finds the pull requests that may have a new command, and the order of a command and a push. A commit's own date
//! proves nothing, so each host is asked for its record of the push.

use orc_client::wire::Timestamp;
use orc_internal::{
    git_host::{Comment, HostError, PullRequest},
    json_text,
};
use reqwest::StatusCode;
use serde_json::Value;

use super::{
    answers::{field, has},
    gitea,
    pages::Polled,
    rest::{Need, Repository},
};
use crate::git_hosts::{
    commit::Service,
    host::{Failure, items},
};

impl Repository<'_> {
    pub(super) async fn changed_requests(
        &self,
        since: Timestamp,
        polled: &Polled<u64>,
    ) -> Result<Vec<u64>, HostError> {
        let since = format!("{:.19}Z", since.to_string());
        let since = since.as_str();
        let url = match self.service {
            Service::Gitea => {
                self.url(&["issues"], &[("state", "open"), ("since", since), ("type", "pulls")])
            }
            Service::GitHub => {
                self.url(&["issues"], &[("state", "open"), ("since", since), ("sort", "updated")])
            }
            Service::GitLab => {
                let query = [("state", "opened"), ("updated_after", since), ("order_by", "updated_at")];
                self.url(&["merge_requests"], &query)
            }
        };
        let number_of = |item: &Value| match self.service {
            Service::GitLab => item["iid"].as_u64(),
            Service::Gitea | Service::GitHub => item["number"].as_u64().filter(|_| has(item, "pull_request")),
        };
        self.poll(url, polled, number_of).await.map_err(|failure| self.explain(Need::Issues, failure))
    }

    pub(super) async fn is_pushed_before(
        &self,
        request: &PullRequest,
        comment: &Comment,
    ) -> Result<bool, HostError> {
        match self.read_order(request, comment).await {
            // The token may be unable to see a fork.
            Err(Failure::Denied { status: StatusCode::FORBIDDEN | StatusCode::NOT_FOUND, .. }) => Ok(false),
            answer => answer.map_err(|failure| self.explain(Need::PullRequests, failure)),
        }
    }

    async fn read_order(&self, request: &PullRequest, comment: &Comment) -> Result<bool, Failure> {
        let (number, sha) = (request.number.to_string(), request.sha.as_str());
        let pushed_at = match self.service {
            Service::Gitea => {
                let events = gitea::events(self, &number).await?;
                return Ok(id_of_push(&events, sha).is_some_and(|id| id < comment.id));
            }
            Service::GitHub => {
                let answer = self.get(&["pulls", &number], &[]).await?;
                let Some(source) = answer["head"]["repo"]["full_name"].as_str() else { return Ok(false) };
                let branch = format!("refs/heads/{}", request.branch);
                let url = self.account.url(source, &["activity"], &[("ref", branch.as_str())]);
                time_of_push(&self.account.get(url).await?, sha, ["after", "timestamp"])
            }
            Service::GitLab => {
                let versions = self.get(&["merge_requests", &number, "versions"], &[]).await?;
                time_of_push(&versions, sha, ["head_commit_sha", "created_at"])
            }
        };
        Ok(pushed_at.is_some_and(|at| at < comment.at))
    }
}

/// Gitea numbers pushes and comments together, and may record a head twice. `None` while the last push is that of
/// another commit.
fn id_of_push(events: &[Value], sha: &str) -> Option<u64> {
    let ends_with_head = |event: &&Value| {
        let push = json_text::parse(event["body"].as_str().unwrap_or_default()).unwrap_or_default();
        items(&push["commit_ids"]).last().is_some_and(|commit| *commit == sha)
    };
    let pushes = events.iter().rev().filter(|event| event["type"] == "pull_push");
    pushes.take_while(ends_with_head).filter_map(|event| event["id"].as_u64()).min()
}

/// The list begins with the newest entry. GitLab repeats the head when the target changes.
fn time_of_push(list: &Value, sha: &str, [commit, time]: [&str; 2]) -> Option<Timestamp> {
    field(items(list).iter().take_while(|entry| entry[commit] == sha).last()?, time).ok()
}

#[cfg(test)]
mod tests {
    use serde_json::json;

    use super::*;

    #[test]
    fn only_the_last_push_dates_the_head() {
        let push = |id: u64, is_forced: bool, commits: &[&str]| {
            let body = json!({"is_force_push": is_forced, "commit_ids": commits}).to_string();
            json!({"id": id, "type": "pull_push", "body": body})
        };
        let events =
            [push(1, false, &["a", "b"]), Value::Null, push(3, true, &["b", "c"]), push(4, false, &["c"])];
        assert_eq!(["b", "c", "d"].map(|sha| id_of_push(&events, sha)), [None, Some(3), None]);
        assert_eq!(id_of_push(&events[..2], "b"), Some(1));

        let entry =
            |sha: &str, second: u64| json!({"sha": sha, "at": format!("1970-01-01T00:00:0{second}Z")});
        let list = json!([entry("a", 4), entry("a", 3), entry("b", 2), entry("a", 1)]);
        assert_eq!(
            ["a", "b"].map(|sha| time_of_push(&list, sha, ["sha", "at"])),
            [Some(Timestamp(3_000)), None]
        );
    }
}
