//! Derives the runs of Gitea Actions from the statuses of a commit, because Gitea lists them only for an owner of the
//! repository. A job has a status named `WORKFLOW / JOB (EVENT)`, whose link has the run's number.
//!
//! Gitea writes no status that has the state of the last one with its name. A later run may thus lack some of its jobs,
//! so all runs of a workflow and event count as one.

use std::{
    cmp::Reverse,
    collections::{BTreeMap, BTreeSet, btree_map::Entry},
};

use orc_internal::git_host::{CommitStatus, HostError, SentState, WorkflowRun};
use serde_json::Value;

use super::{
    first_line,
    merge_rules::unless_hidden,
    rest::{Need, Repository},
    reviews::Listed,
    workflows::event_in_file,
};
use crate::git_hosts::host::items;

/// How many pages of the newest jobs are searched for a run whose name tells no file.
const TASK_PAGES_MAX: usize = 10;

impl Repository<'_> {
    /// `None` if the host does not list its workflows either.
    pub(super) async fn runs_in_statuses(&self, sha: &str) -> Result<Option<Vec<WorkflowRun>>, HostError> {
        let Some(workflows) = self.list_of_actions("workflows", &[], "workflows").await? else {
            return Ok(None);
        };
        let listed =
            self.listed_statuses(sha, None).await.map_err(|failure| self.explain(Need::Code, failure))?;
        let jobs = last_results(listed);
        let (mut files, mut groups) =
            (BTreeMap::new(), BTreeMap::<(String, String), Vec<&CommitStatus>>::new());
        for (name, job) in &jobs {
            if let Entry::Vacant(entry) = files.entry(job.suite) {
                entry.insert(self.file_of_job(&workflows, job).await?);
            }
            let event =
                name.strip_suffix(')').and_then(|name| name.rsplit_once('(')).map_or("", |(_, event)| event);
            groups.entry((files[&job.suite].clone(), event_in_file(event))).or_default().push(job);
        }
        let mut runs = Vec::new();
        for ((file, event), jobs) in groups {
            let Some(newest) = jobs.iter().max_by_key(|job| job.suite) else { continue };
            let has = |state: &SentState| jobs.iter().any(|job| job.state == *state);
            runs.push(WorkflowRun {
                suite: newest.suite.unwrap_or_default(),
                file: first_line(&file),
                event,
                branch: None,
                state: [SentState::Pending, SentState::Red, SentState::Cancelled]
                    .into_iter()
                    .find(has)
                    .unwrap_or(SentState::Green),
                is_skipped: jobs.iter().all(|job| job.is_skipped),
                has_failed_to_start: false,
                url: self.link(newest.url.as_deref()),
            });
        }
        Ok(Some(runs))
    }

    async fn file_of_job(&self, workflows: &[Value], job: &CommitStatus) -> Result<String, HostError> {
        let file = match (file_by_name(workflows, &job.name), job.suite) {
            (None, Some(number)) => self.file_of_run(number).await?,
            (file, _) => file,
        };
        Ok(file.unwrap_or_else(|| job.name.split(" / ").next().unwrap_or_default().to_owned()))
    }

    /// `None` until a runner has taken one of the run's jobs.
    async fn file_of_run(&self, number: u64) -> Result<Option<String>, HostError> {
        for page in 1..=TASK_PAGES_MAX {
            let page = page.to_string();
            let answer =
                unless_hidden(self.get(&["actions", "tasks"], &[("limit", "50"), ("page", &page)]).await);
            let answer = answer.map_err(|failure| self.explain(Need::Code, failure))?;
            let tasks = items(&answer["workflow_runs"]);
            if let Some(task) = tasks.iter().find(|task| task["run_number"] == number) {
                return Ok(task["workflow_id"].as_str().map(str::to_owned));
            }
            if tasks.is_empty() {
                break;
            }
        }
        Ok(None)
    }
}

/// The last status of each job, by its name. A run that has skipped the job replaces no other.
fn last_results(mut listed: Vec<Listed>) -> BTreeMap<String, CommitStatus> {
    listed.retain(|(.., status)| status.suite.is_some());
    listed.sort_by_key(|(id, ..)| Reverse(*id));
    let (mut seen, mut jobs) = (BTreeSet::new(), BTreeMap::<String, CommitStatus>::new());
    for (.., status) in listed {
        let is_wanted = jobs.get(&status.name).is_none_or(|later| later.is_skipped && !status.is_skipped);
        if seen.insert((status.suite, status.name.clone())) && is_wanted {
            jobs.insert(status.name.clone(), status);
        }
    }
    jobs
}

/// `None` unless exactly one workflow fits the name of the status.
fn file_by_name(workflows: &[Value], status: &str) -> Option<String> {
    let fits = |workflow: &&Value| {
        workflow["name"].as_str().is_some_and(|name| status.starts_with(&format!("{name} / ")))
    };
    let mut fitting = workflows.iter().filter(fits);
    let only = fitting.next().filter(|_| fitting.next().is_none())?;
    Some(WorkflowRun::file_at(only["path"].as_str()?).to_owned())
}

#[cfg(test)]
mod tests {
    use SentState::{Green, Pending, Red};

    use super::*;

    #[test]
    fn a_later_run_hides_no_job_that_it_lacks_or_skips() {
        let written = [
            (1, "lint", Pending, false),
            (1, "test", Pending, false),
            (1, "lint", Green, false),
            (2, "lint", Green, false),
            (1, "test", Red, false),
            (3, "test", Pending, false),
            (3, "test", Green, true),
        ];
        let listed = (0..).zip(written).map(|(id, (suite, name, state, is_skipped))| {
            (id, None, CommitStatus { suite: Some(suite), is_skipped, ..CommitStatus::new(name, state) })
        });
        let found = last_results(listed.collect()).into_values().map(|job| (job.suite, job.state));
        assert_eq!(Vec::from_iter(found), [(Some(2), Green), (Some(1), Red)]);
    }
}
