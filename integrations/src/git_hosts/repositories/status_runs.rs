//! Derives the runs of Gitea Actions from the statuses of a commit, because Gitea lists them only for an owner of the
//! repository. A job has a status named `WORKFLOW / JOB (EVENT)`, whose link has the run's number.
//!
//! Gitea writes no status that has the state of the last one with its name. A later run may thus lack some of its jobs,
//! so all runs of a workflow and event count as one. Some seconds after any job has ended, Gitea also writes the statuses
//! of all jobs of that run again. So the last status of a name may be that of an older run.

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
type Files = BTreeMap<u64, Option<String>>;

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
        let (all, mut files) = (last_in_each_run(listed), Files::new());
        for job in &all {
            let Some(number) = job.suite else { continue };
            if let Entry::Vacant(entry) = files.entry(number) {
                entry.insert(match file_by_name(&workflows, &job.name) {
                    None => self.file_of_run(number).await?,
                    file => file,
                });
            }
        }
        let jobs = last_results(&all, &files);
        let mut groups = BTreeMap::<(String, String), Vec<&CommitStatus>>::new();
        for job in &jobs {
            groups.entry(file_and_event(job, &files)).or_default().push(job);
        }
        let mut runs = Vec::new();
        for ((file, event), jobs) in groups {
            let Some(newest) = jobs.iter().max_by_key(|job| job.suite) else { continue };
            let has = |state: &SentState| jobs.iter().any(|job| job.state == *state);
            let run = WorkflowRun {
                suite: newest.suite.unwrap_or_default(),
                file,
                event,
                branch: None,
                state: [SentState::Pending, SentState::Red, SentState::Cancelled]
                    .into_iter()
                    .find(has)
                    .unwrap_or(SentState::Green),
                is_skipped: jobs.iter().all(|job| job.is_skipped),
                has_failed_to_start: false,
                url: self.link(newest.url.as_deref()),
            };
            runs.extend(replaced_runs(&run, &all, &files));
            runs.push(run);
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

/// Takes the `newest` status of each name among the `listed` ones. A job of Gitea Actions gets its result instead, and
/// also the status of another run that has skipped it.
pub(super) fn by_order_of_runs(newest: Vec<CommitStatus>, listed: Vec<Listed>) -> Vec<CommitStatus> {
    let jobs = last_in_each_run(listed);
    let (results, mut all) = (last_results(&jobs, &Files::new()), Vec::new());
    for last in newest {
        let Some(result) = results.iter().find(|job| last.suite.is_some() && job.name == last.name) else {
            all.push(last);
            continue;
        };
        // The job may have been skipped in its own run too. The state of that run tells.
        if !(last.is_skipped && result.state == SentState::Pending) {
            all.push(result.clone());
        }
        let skips = jobs.iter().filter(|job| job.is_skipped && !result.is_skipped && job.name == last.name);
        all.extend(skips.max_by_key(|job| job.suite).cloned());
    }
    all
}

/// The last status of each job in each run, newest first.
fn last_in_each_run(mut listed: Vec<Listed>) -> Vec<CommitStatus> {
    listed.sort_by_key(|(id, ..)| Reverse(*id));
    let mut seen = BTreeSet::new();
    let statuses = listed.into_iter().map(|(.., status)| status);
    statuses.filter(|job| job.suite.is_some() && seen.insert((job.suite, job.name.clone()))).collect()
}

/// The result of each job among `all`, which begin with the newest status. A run that has skipped the job replaces no
/// other, and neither does the run of another file with the same name.
fn last_results(all: &[CommitStatus], files: &Files) -> Vec<CommitStatus> {
    let mut jobs = Vec::<CommitStatus>::new();
    for status in all {
        let is_same = |later: &CommitStatus| {
            let both = file_of(later, files).zip(file_of(status, files));
            later.name == status.name && both.is_none_or(|(one, other)| one == other)
        };
        let place = jobs.iter().position(is_same);
        match place {
            None => jobs.push(status.clone()),
            Some(place) if outranks(status, &jobs[place]) => jobs[place] = status.clone(),
            Some(_) => {}
        }
    }
    jobs.sort_by(|one, other| one.name.cmp(&other.name));
    jobs
}

/// A pending job may have ended with the state of the `later` status, and so without a status of its own.
fn outranks(earlier: &CommitStatus, later: &CommitStatus) -> bool {
    if earlier.is_skipped == later.is_skipped {
        earlier.suite > later.suite && earlier.state != SentState::Pending
    } else {
        later.is_skipped
    }
}

/// The runs that a green one replaces, if one of them has not passed. That one is red, and may have skipped a job
/// for its `needs`.
fn replaced_runs(run: &WorkflowRun, all: &[CommitStatus], files: &Files) -> Vec<WorkflowRun> {
    let (own, mut states) = ((run.file.clone(), run.event.clone()), BTreeMap::new());
    for job in all.iter().filter(|job| job.suite < Some(run.suite) && file_and_event(job, files) == own) {
        let state = states.entry(job.suite.unwrap_or_default()).or_insert(SentState::Green);
        if matches!(job.state, SentState::Red | SentState::Cancelled) {
            *state = SentState::Red;
        }
    }
    if run.state != SentState::Green || states.values().all(|state| *state == SentState::Green) {
        return Vec::new();
    }
    states.into_iter().map(|(suite, state)| WorkflowRun { suite, state, url: None, ..run.clone() }).collect()
}

/// The name of the workflow stands for an unknown file.
fn file_and_event(job: &CommitStatus, files: &Files) -> (String, String) {
    let name = &job.name;
    let file = file_of(job, files).unwrap_or_else(|| name.split(" / ").next().unwrap_or_default());
    let event = name.strip_suffix(')').and_then(|name| name.rsplit_once('(')).map_or("", |(_, event)| event);
    (first_line(file), event_in_file(event))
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
        let results = last_results(&last_in_each_run(listed.collect()), &Files::new());
        let found = results.into_iter().map(|job| (job.suite, job.state));
        assert_eq!(Vec::from_iter(found), [(Some(2), Green), (Some(1), Red)]);
    }

    #[test]
    fn a_late_status_of_an_older_run_hides_no_newer_result() {
        let job = |suite, state| CommitStatus { suite: Some(suite), ..CommitStatus::new("test", state) };
        let skip = |suite| CommitStatus { is_skipped: true, ..job(suite, Green) };
        for (written, expected) in [
            ([job(2, Green), job(1, Red)], vec![job(2, Green)]),
            ([job(2, Red), job(1, Green)], vec![job(2, Red)]),
            ([job(2, Pending), job(1, Green)], vec![job(1, Green)]),
            ([skip(2), job(1, Red)], vec![job(1, Red), skip(2)]),
            ([job(1, Green), skip(2)], vec![job(1, Green), skip(2)]),
            ([job(1, Pending), skip(2)], vec![skip(2)]),
            ([skip(2), skip(1)], vec![skip(2)]),
            ([job(1, Red), CommitStatus::new("test", Green)], vec![CommitStatus::new("test", Green)]),
        ] {
            let listed: Vec<Listed> = (0..).zip(&written).map(|(id, job)| (id, None, job.clone())).collect();
            assert_eq!(by_order_of_runs(written[1..].to_vec(), listed), expected, "{written:?}");
        }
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
