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

/// The file of each run by its number, if it is known.
pub(super) type Files = BTreeMap<u64, Option<String>>;

impl Repository<'_> {
    /// `None` if the host does not list its workflows either.
    pub(super) async fn runs_in_statuses(&self, sha: &str) -> Result<Option<Vec<WorkflowRun>>, HostError> {
        let Some(workflows) = self.list_of_actions("workflows", &[], "workflows").await? else {
            return Ok(None);
        };
        let mut listed =
            self.listed_statuses(sha, None).await.map_err(|failure| self.explain(Need::Code, failure))?;
        for job in overtaken(&listed) {
            let task = self.newest_task(job.suite.unwrap_or_default(), Some(&job.name)).await?;
            if task["status"] == "skipped" {
                listed.retain(|(.., other)| other.suite != job.suite || other.name != job.name);
            }
        }
        let mut files = Files::new();
        for (.., job) in &listed {
            let Some(number) = job.suite else { continue };
            if let Entry::Vacant(entry) = files.entry(number) {
                entry.insert(match file_by_name(&workflows, &job.name) {
                    None => self.file_of_run(number).await?,
                    file => file,
                });
            }
        }
        let jobs = last_results(listed, &files);
        let mut groups = BTreeMap::<(String, String), Vec<&CommitStatus>>::new();
        for job in &jobs {
            let name = &job.name;
            let file = file_of(job, &files).unwrap_or_else(|| name.split(" / ").next().unwrap_or_default());
            let event =
                name.strip_suffix(')').and_then(|name| name.rsplit_once('(')).map_or("", |(_, event)| event);
            groups.entry((file.to_owned(), event_in_file(event))).or_default().push(job);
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

    /// `None` until a runner has taken one of the run's jobs.
    async fn file_of_run(&self, number: u64) -> Result<Option<String>, HostError> {
        Ok(self.newest_task(number, None).await?["workflow_id"].as_str().map(str::to_owned))
    }

    /// The last attempt of any job of the run `number`, or of the job with this `status`. Null if there is none.
    async fn newest_task(&self, number: u64, status: Option<&str>) -> Result<Value, HostError> {
        for page in 1..=TASK_PAGES_MAX {
            let page = page.to_string();
            let answer =
                unless_hidden(self.get(&["actions", "tasks"], &[("limit", "50"), ("page", &page)]).await);
            let answer = answer.map_err(|failure| self.explain(Need::Code, failure))?;
            let tasks = items(&answer["workflow_runs"]);
            if let Some(task) =
                tasks.iter().find(|task| task["run_number"] == number && is_task_of(task, status))
            {
                return Ok(task.clone());
            }
            if tasks.is_empty() {
                break;
            }
        }
        Ok(Value::Null)
    }
}

fn is_task_of(task: &Value, status: Option<&str>) -> bool {
    let Some(status) = status else { return true };
    let without_event = status.rsplit_once(" (").map_or(status, |(start, _)| start);
    task["name"].as_str().is_some_and(|name| without_event.ends_with(&format!("/ {name}")))
}

/// The pending jobs that another run has skipped meanwhile. If their own run skips them too, Gitea writes no status.
fn overtaken(listed: &[Listed]) -> Vec<CommitStatus> {
    let mut found = Vec::new();
    for (id, _, job) in
        listed.iter().filter(|(.., job)| job.state == SentState::Pending && job.suite.is_some())
    {
        let later: Vec<&Listed> =
            listed.iter().filter(|(other_id, _, other)| other_id > id && other.name == job.name).collect();
        if later.iter().any(|(.., other)| other.is_skipped)
            && later.iter().all(|(.., other)| other.suite != job.suite)
        {
            found.push(job.clone());
        }
    }
    found
}

/// The last status of each job. A run that has skipped the job replaces no other, and neither does the run of another
/// file with the same name.
pub(super) fn last_results(mut listed: Vec<Listed>, files: &Files) -> Vec<CommitStatus> {
    listed.retain(|(.., status)| status.suite.is_some());
    listed.sort_by_key(|(id, ..)| Reverse(*id));
    let (mut seen, mut jobs) = (BTreeSet::new(), Vec::<CommitStatus>::new());
    for (.., status) in listed {
        if !seen.insert((status.suite, status.name.clone())) {
            continue;
        }
        let is_same = |later: &CommitStatus| {
            let both = file_of(later, files).zip(file_of(&status, files));
            later.name == status.name && both.is_none_or(|(one, other)| one == other)
        };
        let place = jobs.iter().position(is_same);
        match place {
            None => jobs.push(status),
            Some(place) if jobs[place].is_skipped && !status.is_skipped => jobs[place] = status,
            Some(_) => {}
        }
    }
    jobs.sort_by(|one, other| one.name.cmp(&other.name));
    jobs
}

fn file_of<'a>(job: &CommitStatus, files: &'a Files) -> Option<&'a str> {
    files.get(&job.suite?)?.as_deref()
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
        let found =
            last_results(listed.collect(), &Files::new()).into_iter().map(|job| (job.suite, job.state));
        assert_eq!(Vec::from_iter(found), [(Some(2), Green), (Some(1), Red)]);
    }

    #[test]
    fn a_pending_job_is_looked_up_if_another_run_has_skipped_it() {
        for (suite, is_skipped, count) in [(2, true, 1), (2, false, 0), (1, true, 0)] {
            let first = CommitStatus { suite: Some(1), ..CommitStatus::new("test", Pending) };
            let second = CommitStatus { suite: Some(suite), is_skipped, ..CommitStatus::new("test", Green) };
            assert_eq!(
                overtaken(&[(1, None, first), (2, None, second)]).len(),
                count,
                "{suite} {is_skipped}"
            );
        }
        let task = serde_json::json!({"name": "test"});
        assert!(
            is_task_of(&task, Some("CI / test (push)")) && !is_task_of(&task, Some("CI / test (a) (push)"))
        );
    }
}
