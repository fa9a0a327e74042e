//! Reads the host's own CI: its workflows, their runs, the check runs of GitHub, and the checks that a branch requires.

use orc_internal::git_host::{CommitStatus, HostError, SentState, WorkflowRun};
use reqwest::StatusCode;
use serde::Deserialize;
use serde_json::Value;

use super::{
    answers::{Malformed, field, read},
    first_line, github,
    pages::LIST_MAX,
    rest::{Need, Repository, by_host},
    reviews::{Listed, description, is_skip, state_of},
};
use crate::git_hosts::{
    commit::Service,
    host::{Failure, items},
};

const PULL_REQUEST_EVENTS: [&str; 5] = [
    "pull_request_sync",
    "pull_request_label",
    "pull_request_assign",
    "pull_request_milestone",
    "pull_request_review_request",
];

#[derive(Deserialize)]
struct RunAnswer {
    /// Gitea has `ci.yml@refs/heads/main`, and GitHub the path of the file.
    path: String,
    event: String,
    status: Option<String>,
    conclusion: Option<String>,
    check_suite_id: Option<u64>,
    head_branch: Option<String>,
    html_url: String,
}

impl Repository<'_> {
    pub(super) async fn workflow_runs(&self, sha: &str) -> Result<Option<Vec<WorkflowRun>>, HostError> {
        let Some(listed) = self.listed_runs(sha).await? else {
            return if self.service == Service::Gitea { self.runs_in_statuses(sha).await } else { Ok(None) };
        };
        let own = listed.iter().filter(|run| run["head_sha"] == sha);
        let mut runs: Vec<WorkflowRun> =
            self.well_formed(own.filter_map(|run| workflow_run(run).transpose()).collect())?;
        for run in &mut runs {
            run.url = self.link(run.url.as_deref());
        }
        Ok(Some(runs))
    }

    pub(super) async fn listed_runs(&self, sha: &str) -> Result<Option<Vec<Value>>, HostError> {
        let listed = self.list_of_actions("runs", &[("head_sha", sha)], "workflow_runs").await?;
        // Forgejo has this call too, but its runs name no path.
        Ok(listed.filter(|runs| runs.iter().all(|run| run["path"].is_string())))
    }

    pub(super) async fn active_workflows(&self) -> Result<Vec<String>, HostError> {
        let listed = self.list_of_actions("workflows", &[], "workflows").await?.unwrap_or_default();
        if listed.is_empty() || self.are_actions_off().await? {
            return Ok(Vec::new());
        }
        let active = listed.iter().filter(|workflow| workflow["state"] == "active");
        self.well_formed(active.map(|workflow| field(workflow, "path")).collect())
    }

    /// An administrator still gets the list of workflows then. Only an administrator of GitHub can find it out.
    async fn are_actions_off(&self) -> Result<bool, HostError> {
        if self.service == Service::Gitea {
            return Ok(self.describe().await?["has_actions"] == false);
        }
        match self.get(&["actions", "permissions"], &[]).await {
            Err(Failure::Denied { status: StatusCode::FORBIDDEN | StatusCode::NOT_FOUND, .. }) => Ok(false),
            answer => Ok(answer.map_err(|failure| self.explain(Need::Code, failure))?["enabled"] == false),
        }
    }

    pub(super) async fn required_checks(&self, branch: &str) -> Result<Vec<String>, HostError> {
        let names = match self.service {
            Service::GitHub => github::queue::required(self, branch).await,
            Service::Gitea => {
                self.get(&["branches", branch], &[]).await.map(|about| required_by_gitea(&about))
            }
            Service::GitLab => Ok(Vec::new()),
        };
        names.map_err(|failure| self.explain(Need::Code, failure))
    }

    pub(super) async fn hides_checks(&self, sha: &str) -> Result<bool, HostError> {
        if self.service != Service::GitHub {
            return Ok(false);
        }
        Ok(self.check_runs(sha).await.map_err(|failure| self.explain(Need::Code, failure))?.is_none())
    }

    /// `None` if the token lacks the permission, which no fine-grained token can have.
    pub(super) async fn check_runs(&self, sha: &str) -> Result<Option<Vec<Listed>>, Failure> {
        match self.counted_list(&["commits", sha, "check-runs"], &[], "check_runs").await {
            Err(Failure::Denied { status: StatusCode::FORBIDDEN, .. }) => Ok(None),
            listed => Ok(Some(listed?.iter().map(check_run).collect::<Result<_, _>>()?)),
        }
    }

    /// `None` if Actions are turned off, unknown to the host, or hidden from the token.
    pub(super) async fn list_of_actions(
        &self,
        list: &str,
        query: &[(&str, &str)],
        name: &str,
    ) -> Result<Option<Vec<Value>>, HostError> {
        if self.service == Service::GitLab {
            return Ok(None);
        }
        match self.counted_list(&["actions", list], query, name).await {
            Err(Failure::Denied { status: StatusCode::FORBIDDEN | StatusCode::NOT_FOUND, .. }) => Ok(None),
            listed => listed.map(Some).map_err(|failure| self.explain(Need::Code, failure)),
        }
    }

    /// Reads all pages of a list that is the field `name` of each answer. A cut list could lack a red check.
    pub(super) async fn counted_list(
        &self,
        path: &[&str],
        query: &[(&str, &str)],
        name: &str,
    ) -> Result<Vec<Value>, Failure> {
        let mut all = Vec::new();
        for number in 1..=LIST_MAX {
            let number = number.to_string();
            let paging = [(by_host!(self.service, PAGE_SIZE), "100"), ("page", &number)];
            let answer = self.get(path, &[query, &paging].concat()).await?;
            let (page, total) = (items(&answer[name]), field::<usize>(&answer, "total_count")?);
            all.extend_from_slice(page);
            if all.len() >= total {
                return Ok(all);
            }
            if total > LIST_MAX {
                break;
            }
            if page.is_empty() {
                return Err(Failure::Outage(format!("the list of {name} has changed between its pages")));
            }
        }
        Err(Failure::Refused(format!("there are more than {LIST_MAX} {name}")))
    }
}

/// The number of a run of Gitea Actions, from a link to it or to one of its jobs.
pub(super) fn run_in_link(link: &str) -> Option<u64> {
    link.rsplit_once("/actions/runs/")?.1.split('/').next()?.parse().ok()
}

/// `None` for a run that has no suite, and so no jobs.
fn workflow_run(answer: &Value) -> Result<Option<WorkflowRun>, Malformed> {
    let RunAnswer { path, event, status, conclusion, check_suite_id, head_branch, html_url } = read(answer)?;
    let word = conclusion.filter(|_| status.as_deref() != Some("in_progress")).unwrap_or_default();
    let path = path.split('@').next().unwrap_or_default();
    Ok(check_suite_id.or_else(|| run_in_link(&html_url)).map(|suite| WorkflowRun {
        suite,
        file: first_line(WorkflowRun::file_at(path)),
        event: event_in_file(&event),
        branch: head_branch,
        state: state_of(&word),
        is_skipped: is_skip(&word),
        has_failed_to_start: word == "startup_failure",
        url: Some(html_url),
    }))
}

/// Gitea has a name for each kind of change of a pull request.
pub(super) fn event_in_file(event: &str) -> String {
    if PULL_REQUEST_EVENTS.contains(&event) { "pull_request" } else { event }.to_owned()
}

fn check_run(answer: &Value) -> Result<Listed, Malformed> {
    // The conclusion is null until the run has ended.
    let (name, word): (String, Option<String>) = (field(answer, "name")?, field(answer, "conclusion")?);
    let suite: Option<u64> = field(answer, "check_suite.id")?;
    let state = word.as_deref().map_or(SentState::Pending, state_of);
    let id = field(answer, "id")?;
    let status = CommitStatus {
        is_skipped: word.as_deref().is_some_and(is_skip),
        suite,
        job: Some(id),
        description: description(state, &[&answer["output"]["title"], &answer["output"]["summary"]]),
        url: answer["html_url"].as_str().filter(|url| url.starts_with("http")).map(str::to_owned),
        ..CommitStatus::new(first_line(&name), state)
    };
    Ok((id, suite.map(|id| id.to_string()), status))
}

/// Gitea enforces a pattern with other signs than `*` by itself.
fn required_by_gitea(branch: &Value) -> Vec<String> {
    let patterns = items(&branch["status_check_contexts"]).iter().filter_map(Value::as_str);
    let plain = patterns.filter(|pattern| !pattern.contains(['?', '[', '{', '\\']));
    plain.filter(|_| branch["enable_status_check"] == true).map(str::to_owned).collect()
}

#[cfg(test)]
mod tests {
    use serde_json::json;

    use super::*;

    #[test]
    fn both_hosts_name_the_file_and_the_event_of_a_run_alike() {
        for (path, event, suite, link) in [
            (".github/workflows/ci.yml", "pull_request", json!(5), "/a/b/actions/runs/99"),
            ("ci.yml@refs/pull/1/head", "pull_request_sync", json!(null), "/a/b/actions/runs/5"),
        ] {
            let answer = json!({"path": path, "event": event, "check_suite_id": suite, "html_url": link});
            let run = workflow_run(&answer).unwrap().unwrap();
            assert_eq!(
                (run.suite, &*run.file, &*run.event, run.state),
                (5, "ci.yml", "pull_request", SentState::Pending)
            );
        }
    }
}
