//! Finds out whether the text of an issue was edited after it got a label.

use orc_client::wire::Timestamp;
use orc_internal::git_host::{HostError, Issue};
use serde_json::{Value, json};

use super::{
    issues::{created_at, text_at},
    rest::{Need, Repository},
};
use crate::git_hosts::{commit::Service, host::Failure};

/// GitHub and GitLab store the time of a label and that of its issue separately.
const SAME_CHANGE_MS: u64 = 3_000;
const GITHUB_QUERY: &str = "query($url: URI!) { resource(url: $url) { ... on Issue { lastEditedAt \
    timelineItems(last: 1, itemTypes: RENAMED_TITLE_EVENT) { nodes { ... on RenamedTitleEvent { createdAt } } } } } }";
/// GitLab tells the kind of its own notes only in their text.
const GITLAB_NOTES: [&str; 2] = ["changed the description", "changed title"];

impl Repository<'_> {
    pub(super) async fn is_edited(&self, issue: &Issue, since: Timestamp) -> Result<bool, HostError> {
        // The history may be incomplete, so it excuses only a change close to the label.
        if issue.changed_at.0 > since.0 + SAME_CHANGE_MS {
            return Ok(true);
        }
        let edits = match self.service {
            Service::Gitea => Ok(None),
            Service::GitHub => self.github_edits(issue).await,
            Service::GitLab => self.gitlab_edits(issue).await.map(Some),
        };
        match edits {
            Ok(Some(times)) => Ok(times.iter().any(|at| *at >= since)),
            // Without a history, every change counts.
            Ok(None) | Err(Failure::Denied { .. }) => Ok(issue.changed_at > since),
            Err(failure) => Err(self.explain(Need::Issues, failure)),
        }
    }

    /// Only GraphQL has the time of an edit. `None` if the query fails.
    async fn github_edits(&self, issue: &Issue) -> Result<Option<Vec<Timestamp>>, Failure> {
        let mut url = self.account.api.url_of(["graphql"]);
        let path = url.path().replace("/v3/graphql", "/graphql");
        url.set_path(&path);
        let query = json!({"query": GITHUB_QUERY, "variables": {"url": issue.url}});
        let answer = self.account.post(url, &query).await?;
        let found = &answer["data"]["resource"];
        let renames = &found["timelineItems"]["nodes"];
        let times = [&found["lastEditedAt"], &renames[0]["createdAt"]];
        let times = times.into_iter().filter_map(|at| at.as_str()?.parse::<Timestamp>().ok());
        Ok((renames.is_array() && answer["errors"].is_null()).then(|| times.collect()))
    }

    async fn gitlab_edits(&self, issue: &Issue) -> Result<Vec<Timestamp>, Failure> {
        let url = self.url(&["issues", &issue.number.to_string(), "notes"], &[("sort", "desc")]);
        Ok(self.list(url, read_edit).await?.into_iter().flatten().collect())
    }
}

fn read_edit(note: &Value) -> Option<Timestamp> {
    let body = text_at(note, &["/body"]);
    let is_edit = note["system"] == true && GITLAB_NOTES.into_iter().any(|words| body.contains(words));
    is_edit.then(|| created_at(note))
}
