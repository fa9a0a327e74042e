//! Reads the verdicts of other systems and of people: the statuses of a commit, and the reviews of a pull request.

use std::collections::BTreeMap;

use orc_internal::git_host::{CommitStatus, HostError, Review, ReviewVerdict, SentState};
use reqwest::{StatusCode, Url};
use serde::Deserialize;
use serde_json::Value;

use super::{
    answers::{Malformed, field, read},
    first_line,
    pages::LIST_MAX,
    rest::{Need, Repository, by_host},
    status_runs::by_order_of_runs,
    tasks::completed,
    unavailable,
    workflows::run_in_link,
};
use crate::git_hosts::{
    commit::{Commit, Service},
    gitlab::{REQUEST_REFS, merged_sha},
    host::Failure,
};

const DESCRIPTION_CHARS_MAX: usize = 2_000;
const LINK_BYTES_MAX: usize = 2_000;

/// A status with its id, and with its ref on GitLab or its suite on GitHub.
pub(super) type Listed = (u64, Option<String>, CommitStatus);

#[derive(Deserialize)]
struct ReviewAnswer {
    state: String,
    body: Option<String>,
    commit_id: Option<String>,
    official: Option<bool>,
    dismissed: Option<bool>,
}

impl Repository<'_> {
    pub(super) async fn commit_statuses(
        &self,
        sha: &str,
        pull_request: Option<u64>,
    ) -> Result<Vec<CommitStatus>, HostError> {
        let explain = |failure: Failure| match failure {
            // A host announces a commit before all its servers have it.
            Failure::Denied { status: StatusCode::NOT_FOUND, .. } => {
                unavailable(format!("{} does not show the statuses of {sha:.12} yet", self.service))
            }
            failure => self.explain(Need::Code, failure),
        };
        let listed = self.listed_statuses(sha, pull_request).await.map_err(explain)?;
        // An older task shows in the state of its run.
        let tasks = self.tasks_of(sha, &listed, 0).await.map_err(explain)?;
        let listed = completed(listed, &tasks);
        let mut all = by_order_of_runs(newest(listed.clone()), listed);
        for status in &mut all {
            status.url = self.link(status.url.as_deref());
        }
        if self.service == Service::GitHub {
            all.extend(newest(self.check_runs(sha).await.map_err(explain)?.unwrap_or_default()));
        }
        Ok(all)
    }

    pub(super) async fn reviews(&self, number: u64) -> Result<Vec<Review>, HostError> {
        let url =
            self.url(&[self.requests_path(), &number.to_string(), by_host!(self.service, REVIEWS)], &[]);
        let listed =
            self.whole_list(url).await.map_err(|failure| self.explain(Need::PullRequests, failure))?;
        let reviews: Result<Vec<Review>, Malformed> =
            listed.iter().filter_map(|answer| review(self.service, answer).transpose()).collect();
        self.well_formed(reviews)
    }

    /// Gitea's own links have no origin. Any writer can set the link of a status, also to a script.
    pub(super) fn link(&self, link: Option<&str>) -> Option<String> {
        let url =
            Url::parse(&self.remote.clone_url).ok()?.join(link.filter(|link| !link.is_empty())?).ok()?;
        (matches!(url.scheme(), "http" | "https") && url.as_str().len() <= LINK_BYTES_MAX).then(|| url.into())
    }

    pub(super) async fn listed_statuses(
        &self,
        sha: &str,
        pull_request: Option<u64>,
    ) -> Result<Vec<Listed>, Failure> {
        let mut commits = vec![sha.to_owned()];
        if let (Service::GitLab, Some(number)) = (self.service, pull_request) {
            let reference = Some(format!("{REQUEST_REFS}{number}/head"));
            let head = Commit { repository: self.remote.path.clone(), sha: sha.to_owned(), reference };
            commits.extend(merged_sha(&self.account, &head).await?);
        }
        let mut all = Vec::new();
        for commit in &commits {
            let url = by_host!(self.service, statuses_url(self, commit));
            for answer in self.whole_list(url).await? {
                all.push(status(self.service, &answer)?);
            }
        }
        Ok(all)
    }

    /// A cut list could lack the item that prevents a merge.
    pub(super) async fn whole_list(&self, url: Url) -> Result<Vec<Value>, Failure> {
        let mut all = Vec::new();
        if self.visit(url, LIST_MAX, |item| all.push(item.clone())).await? {
            Ok(all)
        } else {
            Err(Failure::Refused(format!(
                "there are more than {LIST_MAX} statuses, reviews or line comments"
            )))
        }
    }
}

fn status(service: Service, answer: &Value) -> Result<Listed, Malformed> {
    let [name_field, state_field] = by_host!(service, STATUS_FIELDS);
    let (name, word): (String, String) = (field(answer, name_field)?, field(answer, state_field)?);
    // An optional job of GitLab decides nothing, and may never be started.
    let is_optional = answer["allow_failure"] == true;
    // A link with an origin is another system's, such as GitHub Actions for a mirror.
    let link =
        answer["target_url"].as_str().filter(|link| service == Service::Gitea && link.starts_with('/'));
    let suite = link.and_then(run_in_link);
    let state = match word.as_str() {
        _ if is_optional => SentState::Green,
        // `orc` sends this word for a run without a verdict, and Jenkins for a failed build.
        "error" if !name.starts_with("orc/") => SentState::Red,
        // Gitea Actions has no other state for this.
        "failure" if suite.is_some() && answer["description"] == "Has been cancelled" => SentState::Cancelled,
        word => state_of(word),
    };
    let is_skipped = is_skip(&word) || (is_optional && word != "success");
    let reference = answer["ref"].as_str().map(str::to_owned);
    let id = field(answer, "id")?;
    let status = CommitStatus {
        is_skipped,
        suite,
        // On GitLab, jobs and the statuses of other systems share their ids.
        job: (service == Service::GitLab).then_some(id),
        description: description(state, &[&answer["description"]]),
        url: answer["target_url"].as_str().map(str::to_owned),
        ..CommitStatus::new(first_line(&name), state)
    };
    Ok((id, reference, status))
}

pub(super) fn description(state: SentState, parts: &[&Value]) -> String {
    let texts = parts
        .iter()
        .filter_map(|part| part.as_str())
        .filter(|text| state == SentState::Red && !text.is_empty());
    texts.collect::<Vec<_>>().join("\n").chars().take(DESCRIPTION_CHARS_MAX).collect()
}

pub(super) fn is_skip(word: &str) -> bool {
    matches!(word, "skipped" | "neutral")
}

/// An unknown word is never green.
pub(super) fn state_of(word: &str) -> SentState {
    match word {
        "success" | "skipped" | "neutral" | "warning" => SentState::Green,
        "failure" | "failed" | "timed_out" | "startup_failure" => SentState::Red,
        "error" | "canceled" | "cancelled" | "action_required" | "stale" => SentState::Cancelled,
        _ => SentState::Pending,
    }
}

/// Later statuses have greater ids. Another system's status replaces only one of the same ref or suite.
fn newest(mut all: Vec<Listed>) -> Vec<CommitStatus> {
    all.sort_by_key(|(id, _, _)| *id);
    let mut by_name = BTreeMap::new();
    for (_, reference, status) in all {
        let reference = reference.filter(|_| !status.name.starts_with("orc/"));
        by_name.insert((status.name.clone(), reference), status);
    }
    by_name.into_values().collect()
}

/// `None` for a draft, and for the request of a review.
fn review(service: Service, answer: &Value) -> Result<Option<Review>, Malformed> {
    let ReviewAnswer { state, body, commit_id, official, dismissed } = read(answer)?;
    let verdict = match state.to_ascii_lowercase().as_str() {
        _ if dismissed == Some(true) => ReviewVerdict::Dismissed,
        "dismissed" => ReviewVerdict::Dismissed,
        "approved" => ReviewVerdict::Approved,
        "request_changes" | "changes_requested" | "requested_changes" => ReviewVerdict::ChangesRequested,
        "comment" | "commented" | "reviewed" => ReviewVerdict::Commented,
        _ => return Ok(None),
    };
    let author: Option<String> = field(&answer["user"], by_host!(service, LOGIN_FIELD))?;
    Ok(Some(Review {
        author: author.unwrap_or_default(),
        verdict,
        commit: commit_id.filter(|id| !id.is_empty()),
        body: body.unwrap_or_default(),
        is_official: official == Some(true),
    }))
}

#[cfg(test)]
mod tests {
    use serde_json::json;

    use super::*;

    #[test]
    fn the_newest_status_of_a_name_counts() {
        let listed = [
            json!({"id": 3, "name": "test", "status": "success"}),
            json!({"id": 1, "name": "test", "status": "failed"}),
            json!({"id": 2, "name": "lint", "status": "failed", "allow_failure": true}),
            json!({"id": 4, "name": "build", "status": "waiting_for_resource"}),
        ];
        let all = newest(listed.iter().map(|answer| status(Service::GitLab, answer).unwrap()).collect());
        let states: Vec<_> = all.iter().map(|status| (status.name.as_str(), status.state)).collect();
        assert_eq!(
            states,
            [("build", SentState::Pending), ("lint", SentState::Green), ("test", SentState::Green)]
        );
    }

    #[test]
    fn a_green_status_of_another_ref_hides_no_red_one_of_another_system() {
        let listed = [
            json!({"id": 1, "name": "test", "ref": "a", "status": "failed"}),
            json!({"id": 2, "name": "test", "ref": "b", "status": "success"}),
            json!({"id": 3, "name": "orc/ci.yaml (pull request)", "ref": "a", "status": "failed"}),
            json!({"id": 4, "name": "orc/ci.yaml (pull request)", "ref": "b", "status": "success"}),
        ];
        let all = newest(listed.iter().map(|answer| status(Service::GitLab, answer).unwrap()).collect());
        let states: Vec<_> = all.iter().map(|status| status.state).collect();
        assert_eq!(states, [SentState::Green, SentState::Red, SentState::Green]);
    }

    #[test]
    fn an_error_is_a_failure_unless_orc_has_sent_it() {
        for (name, state) in [("jenkins", SentState::Red), ("orc/ci.yaml (push)", SentState::Cancelled)] {
            let answer = json!({"id": 1, "context": name, "state": "error"});
            assert_eq!(status(Service::GitHub, &answer).unwrap().2.state, state);
        }
    }

    #[test]
    fn each_host_has_its_own_words_for_a_review() {
        let veto = Some(ReviewVerdict::ChangesRequested);
        for (service, state, dismissed, expected) in [
            (Service::Gitea, "REQUEST_CHANGES", false, veto),
            (Service::Gitea, "REQUEST_CHANGES", true, Some(ReviewVerdict::Dismissed)),
            (Service::Gitea, "REQUEST_REVIEW", false, None),
            (Service::GitHub, "CHANGES_REQUESTED", false, veto),
            (Service::GitHub, "PENDING", false, None),
            (Service::GitLab, "requested_changes", false, veto),
            (Service::GitLab, "unreviewed", false, None),
        ] {
            let answer = json!({"state": state, "dismissed": dismissed, "user": null});
            assert_eq!(review(service, &answer).unwrap().map(|review| review.verdict), expected, "{state}");
        }
    }
}
