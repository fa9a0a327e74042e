//! Reads and writes the links between an issue and its blockers, and finds the merge that has closed an issue.

use orc_client::wire::Timestamp;
use orc_internal::git_host::{BlockingIssue, HostError};
use reqwest::{Method, StatusCode};
use serde_json::{Value, json};

use super::{
    answers::{Malformed, field, has},
    gitea, github,
    pages::LIST_MAX,
    rest::{Need, Repository},
};
use crate::git_hosts::{
    commit::{Service, is_sha},
    host::{Failure, items, optional},
};

/// Gitea shortens longer pages, and sends no header about a further one.
const GITEA_PAGE: usize = 30;
/// Gitea records the mention in a commit, and then the closing that it causes.
const SAME_PUSH_MS: u64 = 2_000;
const CLOSER_QUERY: &str = "query($owner: String!, $name: String!, $issue: Int!) { repository(owner: $owner, name: $name) { \
    issue(number: $issue) { timelineItems(last: 1, itemTypes: CLOSED_EVENT) { nodes { ... on ClosedEvent { closer { \
    ... on Commit { oid } ... on PullRequest { mergeCommit { oid } } } } } } } } }";

impl Repository<'_> {
    pub(super) async fn blockers(&self, number: u64) -> Result<Vec<BlockingIssue>, HostError> {
        let listed =
            self.listed_blockers(number).await.map_err(|failure| self.explain(Need::Issues, failure))?;
        // A malformed blocker must not count as none.
        self.well_formed(listed.iter().flatten().map(|other| self.read_blocker(other)).collect())
    }

    /// `None` if the host or the repository has no dependencies.
    async fn listed_blockers(&self, number: u64) -> Result<Option<Vec<Value>>, Failure> {
        let number = number.to_string();
        match self.service {
            Service::GitHub => {
                let url = self.url(&["issues", &number, "dependencies", "blocked_by"], &[]);
                optional(self.list(url, Value::clone).await)
            }
            Service::GitLab => {
                let links = optional(self.get(&["issues", &number, "links"], &[]).await)?;
                let blocks = |link: &&Value| link["link_type"] == "is_blocked_by";
                Ok(links.map(|links| items(&links).iter().filter(blocks).cloned().collect()))
            }
            Service::Gitea => {
                let (mut all, limit) = (Vec::new(), GITEA_PAGE.to_string());
                for page in 1..=LIST_MAX / GITEA_PAGE {
                    let page = page.to_string();
                    let query = [("limit", limit.as_str()), ("page", page.as_str())];
                    let answer = self.get(&["issues", &number, "dependencies"], &query).await;
                    let Some(listed) = optional(answer)? else { return Ok(None) };
                    all.extend_from_slice(items(&listed));
                    if items(&listed).len() < GITEA_PAGE {
                        break;
                    }
                }
                Ok(Some(all))
            }
        }
    }

    fn read_blocker(&self, other: &Value) -> Result<BlockingIssue, Malformed> {
        let (number, home): (u64, String) = match self.service {
            // Gitea hides the repository of an issue that the token cannot read.
            Service::Gitea => (
                field(other, "number")?,
                field::<Option<String>>(other, "repository.full_name")?.unwrap_or_default(),
            ),
            Service::GitHub => {
                let url: String = field(other, "repository_url")?;
                (field(other, "number")?, url.split_once("/repos/").unwrap_or_default().1.to_owned())
            }
            Service::GitLab => {
                let name: String = field(other, "references.full")?;
                (field(other, "iid")?, name.rsplit_once('#').unwrap_or_default().0.to_owned())
            }
        };
        let is_own = home.eq_ignore_ascii_case(&self.remote.path);
        Ok(BlockingIssue {
            name: format!("{}#{number}", if is_own { "" } else { &home }),
            number: is_own.then_some(number),
            is_open: field::<String>(other, "state")? != "closed",
            is_pull_request: has(other, "pull_request"),
        })
    }

    pub(super) async fn set_blocker(
        &self,
        number: u64,
        blocker: u64,
        is_set: bool,
    ) -> Result<bool, HostError> {
        // Only the paid editions of GitLab have such links.
        if self.service == Service::GitLab {
            return Ok(false);
        }
        self.write_link(number, blocker, is_set).await.map_err(|failure| self.explain(Need::Issues, failure))
    }

    /// Gitea answers 500 for a link that exists, and for the reverse of one, so the links are read first.
    async fn write_link(&self, number: u64, blocker: u64, is_set: bool) -> Result<bool, Failure> {
        let has_link = |listed: &[Value], to: u64| {
            listed.iter().any(|other| self.read_blocker(other).is_ok_and(|other| other.number == Some(to)))
        };
        let Some(listed) = self.listed_blockers(number).await? else { return Ok(false) };
        if has_link(&listed, blocker) == is_set {
            return Ok(true);
        }
        if is_set && has_link(&self.listed_blockers(blocker).await?.unwrap_or_default(), number) {
            return Ok(false);
        }
        let (own, method) = (number.to_string(), if is_set { Method::POST } else { Method::DELETE });
        let request = if self.service == Service::Gitea {
            let (owner, repo) = self.remote.path.split_once('/').unwrap_or_default();
            let request = self.account.request(method, self.url(&["issues", &own, "dependencies"], &[]));
            request.json(&json!({"owner": owner, "repo": repo, "index": blocker}))
        } else {
            let id: u64 = field(&self.get(&["issues", &blocker.to_string()], &[]).await?, "id")?;
            let text = id.to_string();
            let path = ["issues", &own, "dependencies", "blocked_by", &text];
            match is_set {
                true => {
                    self.account.request(method, self.url(&path[..4], &[])).json(&json!({"issue_id": id}))
                }
                false => self.account.request(method, self.url(&path, &[])),
            }
        };
        match self.account.api.send(&self.account.budget, request).await {
            Err(Failure::Refused(_) | Failure::Denied { status: StatusCode::NOT_FOUND, .. }) => Ok(false),
            sent => sent.map(|_| true),
        }
    }

    pub(super) async fn closing_commits(&self, number: u64) -> Result<Vec<String>, HostError> {
        let found =
            optional(self.closers(number).await).map_err(|failure| self.explain(Need::Issues, failure))?;
        let ids = found.iter().flatten().filter_map(Value::as_str).filter(|id| is_sha(id));
        Ok(ids.map(str::to_ascii_lowercase).collect())
    }

    async fn closers(&self, number: u64) -> Result<Vec<Value>, Failure> {
        let own = number.to_string();
        match self.service {
            Service::GitHub => {
                let (owner, name) = self.remote.path.split_once('/').unwrap_or_default();
                let variables = json!({"owner": owner, "name": name, "issue": number});
                let answer = github::graphql(self, CLOSER_QUERY, variables).await?;
                let closer = &answer["data"]["repository"]["issue"]["timelineItems"]["nodes"][0]["closer"];
                Ok(vec![closer["oid"].clone(), closer["mergeCommit"]["oid"].clone()])
            }
            Service::GitLab => {
                let requests = self.get(&["issues", &own, "closed_by"], &[]).await?;
                let merged = items(&requests).iter().filter(|request| request["state"] == "merged");
                let commit = |request: &Value| {
                    let ids =
                        ["merge_commit_sha", "squash_commit_sha", "sha"].map(|name| request[name].clone());
                    ids.into_iter().find(Value::is_string)
                };
                Ok(merged.filter_map(commit).collect())
            }
            Service::Gitea => {
                let events = gitea::events(self, &own).await?;
                let mut commits = Vec::from_iter(commit_before_closing(&events).cloned());
                for pull in events.iter().filter_map(|event| self.closing_pull(event)) {
                    commits
                        .push(self.get(&["pulls", &pull.to_string()], &[]).await?["merge_commit_sha"].take());
                }
                Ok(commits)
            }
        }
    }

    fn closing_pull(&self, event: &Value) -> Option<u64> {
        let pull = &event["ref_issue"];
        let is_own = pull["repository"]["full_name"].as_str()?.eq_ignore_ascii_case(&self.remote.path);
        let closes = event["ref_action"] == "closes" && pull["pull_request"]["merged"] == true;
        pull["number"].as_u64().filter(|_| is_own && closes)
    }
}

fn commit_before_closing(events: &[Value]) -> Option<&Value> {
    let place = events.iter().rposition(|event| event["type"] == "close")?;
    let (mention, closing) = (&events[place.checked_sub(1)?], &events[place]);
    let [from, until] = [mention, closing].map(|event| field::<Timestamp>(event, "created_at").ok());
    (mention["type"] == "commit_ref" && until?.0 <= from?.0 + SAME_PUSH_MS)
        .then(|| &mention["ref_commit_sha"])
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_commit_that_only_mentions_an_issue_has_not_closed_it() {
        let event = |kind: &str, second: u64| json!({"type": kind, "ref_commit_sha": "abc", "created_at": format!("1970-01-01T00:00:0{second}Z")});
        for (events, closes) in [
            (vec![event("commit_ref", 1), event("close", 2)], true),
            (vec![event("commit_ref", 1), event("close", 9)], false),
            (vec![event("commit_ref", 1), event("comment", 1), event("close", 1)], false),
            (vec![event("close", 1), event("commit_ref", 1)], false),
        ] {
            assert_eq!(commit_before_closing(&events).is_some(), closes, "{events:?}");
        }
    }
}
