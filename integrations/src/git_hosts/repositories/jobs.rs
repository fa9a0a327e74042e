//! Reads the log and the annotations of a failed job of the host's own CI.

use orc_internal::git_host::{CommitStatus, FailedJob, HostError, Transfer};
use reqwest::{Client, Method, StatusCode};
use serde_json::Value;

use super::{
    checkout::{Content, download},
    first_line,
    merge_rules::unless_hidden,
    rest::{Need, Repository},
    workflows::run_in_link,
};
use crate::git_hosts::{
    commit::Service,
    host::{Failure, items},
};

const ANNOTATIONS_MAX: usize = 20;
const FAULTS_OF_GITLAB: [&str; 4] =
    ["runner_system_failure", "stuck_or_timeout_failure", "scheduler_failure", "ci_quota_exceeded"];

impl Repository<'_> {
    pub(super) async fn failed_job(
        &self,
        http: &Client,
        sha: &str,
        check: &CommitStatus,
    ) -> Result<FailedJob, HostError> {
        let explain = |failure| self.explain(Need::Code, failure);
        let id = match self.service {
            Service::Gitea => self.job_of_gitea(sha, check).await?,
            Service::GitHub | Service::GitLab => check.job,
        };
        let Some(id) = id.map(|id| id.to_string()) else { return Ok(FailedJob::default()) };
        let (mut job, mut path) = (FailedJob::default(), vec!["actions", "jobs", &id, "logs"]);
        match self.service {
            Service::GitHub => {
                let notes = unless_hidden(self.get(&["check-runs", &id, "annotations"], &[]).await)
                    .map_err(explain)?;
                job.annotations = items(&notes).iter().filter_map(annotation).take(ANNOTATIONS_MAX).collect();
                // The check of another app is no job.
                let about = unless_hidden(self.get(&path[..3], &[]).await).map_err(explain)?;
                let steps = about["steps"].as_array().filter(|_| about["conclusion"] != "timed_out");
                job.has_lost_runner =
                    steps.is_some_and(|steps| steps.iter().all(|step| step["conclusion"] != "failure"));
            }
            Service::GitLab => {
                path = vec!["jobs", &id, "trace"];
                let about = unless_hidden(self.get(&path[..2], &[]).await).map_err(explain)?;
                job.has_lost_runner =
                    FAULTS_OF_GITLAB.iter().any(|reason| about["failure_reason"] == *reason);
            }
            Service::Gitea => {}
        }
        job.log = self.log_at(http, &path).await?;
        Ok(job)
    }

    /// A status of Gitea names the number of its run and the place of its job, but the API takes ids.
    async fn job_of_gitea(&self, sha: &str, check: &CommitStatus) -> Result<Option<u64>, HostError> {
        let (Some(number), Some(link)) = (check.suite, check.url.as_deref()) else { return Ok(None) };
        let runs = self.listed_runs(sha).await?.unwrap_or_default();
        let own = runs.iter().find(|run| run["html_url"].as_str().and_then(run_in_link) == Some(number));
        // Only an owner gets the list. The number may be the id too, which the link of the job then confirms.
        let id = own.and_then(|run| run["id"].as_u64()).unwrap_or(number).to_string();
        let jobs = unless_hidden(self.counted_list(&["actions", "runs", &id, "jobs"], &[], "jobs").await);
        let place = |link: &str| link.rsplit_once("/actions/runs/").map(|(_, place)| place.to_owned());
        let is_wanted =
            |job: &&Value| job["head_sha"] == sha && job["html_url"].as_str().and_then(place) == place(link);
        Ok(jobs
            .map_err(|failure| self.explain(Need::Code, failure))?
            .iter()
            .find(is_wanted)
            .and_then(|job| job["id"].as_u64()))
    }

    /// GitHub and GitLab redirect to a store, which must not get the token.
    async fn log_at(&self, http: &Client, path: &[&str]) -> Result<Option<Box<dyn Transfer>>, HostError> {
        let response = download(http, self.account.request(Method::GET, self.url(path, &[]))).await?;
        match response.status() {
            StatusCode::OK => Ok(Some(Box::new(Content::Http(response)))),
            // Gitea answers 500 for a job without output.
            StatusCode::INTERNAL_SERVER_ERROR if self.service == Service::Gitea => Ok(None),
            status if status.is_server_error() || status == StatusCode::TOO_MANY_REQUESTS => {
                Err(self.explain(Need::Code, Failure::Outage(status.to_string())))
            }
            _ => Ok(None),
        }
    }
}

fn annotation(note: &Value) -> Option<String> {
    let message = first_line(note["message"].as_str().filter(|_| note["annotation_level"] == "failure")?);
    // GitHub attaches a note about the whole job to this folder.
    Some(match note["path"].as_str().filter(|path| *path != ".github") {
        Some(path) => format!("{}:{}: {message}", first_line(path), note["start_line"]),
        None => message,
    })
}
