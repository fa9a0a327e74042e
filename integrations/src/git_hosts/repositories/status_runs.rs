//! Derives the runs of Gitea Actions from the statuses of a commit, because Gitea lists them only for an owner of the
//! repository. A job has a status named `WORKFLOW / JOB (EVENT)`, whose link has the run's number.
//!
//! Gitea writes no status that has the state of the last one with its name. A later run may thus lack some of its jobs,
//! so all runs of a workflow and event count as one. Some seconds after any job has ended, Gitea also writes the statuses
//! of all jobs of that run again. So the last status of a name may be that of an older run.

use std::{
    cmp::Reverse,
    collections::{BTreeMap, BTreeSet},
};

use orc_internal::git_host::{CommitStatus, HostError, SentState, WorkflowRun};
use serde_json::Value;

use super::{
    first_line,
    rest::{Need, Repository},
    reviews::Listed,
    tasks::{JOB_MS_MAX, completed, overtaken},
    workflows::event_in_file,
};

/// The file of each run by its number, if it is known.
type Files = BTreeMap<u64, Option<String>>;

impl Repository<'_> {
    /// `None` if the host does not list its workflows either.
    pub(super) async fn runs_in_statuses(&self, sha: &str) -> Result<Option<Vec<WorkflowRun>>, HostError> {
        let Some(workflows) = self.list_of_actions("workflows", &[], "workflows").await? else {
            return Ok(None);
        };
        let explain = |failure| self.explain(Need::Code, failure);
        let listed = self.listed_statuses(sha, None).await.map_err(explain)?;
        let lacks_file = listed
            .iter()
            .any(|(.., job)| job.suite.is_some() && file_by_name(&workflows, &job.name).is_none());
        // Otherwise, only a task that still runs can change the result.
        let span_ms = if lacks_file || !overtaken(&listed).is_empty() { u64::MAX } else { JOB_MS_MAX };
        let tasks = self.tasks_of(sha, &listed, span_ms).await.map_err(explain)?;
        let (all, mut files) = (last_in_each_run(completed(listed, &tasks)), Files::new());
        for job in &all {
            let Some(number) = job.suite else { continue };
            let of_task = || tasks.iter().find(|task| task.run == number).map(|task| task.file.clone());
            files.entry(number).or_insert_with(|| file_by_name(&workflows, &job.name).or_else(of_task));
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

/// A pending job whose task is unknown may have ended with the state of the `later` status, and so without its own.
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
}
