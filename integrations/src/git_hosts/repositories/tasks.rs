//! Completes the statuses of Gitea Actions from its *tasks*, which are the jobs that a runner has taken. Each reader of
//! a repository can list them.
//!
//! Gitea 1.25 writes no status that has the state of the last one with its name, and it writes a status only after its
//! job has ended. Suppose that two runs begin at once. The job of the first is pending, and then passes. The job of the
//! second has no status until a moment after it has failed, but its task shows that it runs, and how it has ended.

use std::collections::{BTreeMap, BTreeSet};

use orc_client::wire::Timestamp;
use orc_internal::git_host::{CommitStatus, SentState};
use serde_json::Value;

use super::{
    merge_rules::unless_hidden,
    rest::Repository,
    reviews::{Listed, is_skip, state_of},
    workflows::run_in_link,
};
use crate::git_hosts::host::{Failure, items};

/// By default, Gitea ends a job after this time.
pub(super) const JOB_MS_MAX: u64 = 3 * 3_600_000;
const PAGES_MAX: usize = 10;
const PAGE_LENGTH: usize = 50;

pub(super) struct Task {
    /// The number in the links of its run.
    pub(super) run: u64,
    pub(super) file: String,
    name: String,
    event: String,
    sha: String,
    status: String,
    started_ms: u64,
}

impl Repository<'_> {
    /// The last attempt of each job of the commit that has the `listed` statuses. The list has the tasks of all commits,
    /// newest first, so the search ends with the page that goes back by `span_ms`.
    pub(super) async fn tasks_of(
        &self,
        sha: &str,
        listed: &[Listed],
        span_ms: u64,
    ) -> Result<Vec<Task>, Failure> {
        let runs: BTreeSet<u64> = listed.iter().filter_map(|(.., job)| job.suite).collect();
        let Some(&first_run) = runs.first() else { return Ok(Vec::new()) };
        let mut all = Vec::<Task>::new();
        for number in 1..=PAGES_MAX {
            let (page, total) = match self.page_of_tasks(PAGE_LENGTH, number).await {
                Err(failure) if is_internal(&failure) => match self.readable_tasks(number).await? {
                    Some(found) => found,
                    None if all.is_empty() => return Err(failure),
                    None => break,
                },
                page => page?,
            };
            let is_before_commit = page.iter().all(|task| task.run < first_run);
            all.extend(page);
            let is_whole = total <= (number * PAGE_LENGTH) as u64;
            let ends = all.first().zip(all.last());
            let read_ms = ends.map_or(0, |(new, old)| new.started_ms.saturating_sub(old.started_ms));
            if is_before_commit || is_whole || read_ms >= span_ms {
                break;
            }
        }
        let mut seen = BTreeSet::new();
        all.retain(|task| {
            // A task for the target of a pull request names the target's commit.
            let is_own = runs.contains(&task.run) || (task.sha == sha && task.event != "pull_request_target");
            is_own && seen.insert((task.run, task.name.clone()))
        });
        Ok(all)
    }

    /// The tasks of a page, and the number of tasks on all pages.
    async fn page_of_tasks(&self, length: usize, number: usize) -> Result<(Vec<Task>, u64), Failure> {
        let (length, number) = (length.to_string(), number.to_string());
        let answer = self.get(&["actions", "tasks"], &[("limit", &length), ("page", &number)]).await;
        let answer = unless_hidden(answer)?;
        let tasks = items(&answer["workflow_runs"]).iter().filter_map(task).collect();
        Ok((tasks, answer["total_count"].as_u64().unwrap_or_default()))
    }

    /// Gitea 1.25 fails for good on a page with a task that a deleted account has started, so this reads the tasks of
    /// the page one by one. `None` if Gitea fails on each.
    async fn readable_tasks(&self, number: usize) -> Result<Option<(Vec<Task>, u64)>, Failure> {
        let (mut tasks, mut total) = (Vec::new(), None);
        for place in (number - 1) * PAGE_LENGTH + 1..=number * PAGE_LENGTH {
            match self.page_of_tasks(1, place).await {
                Err(failure) if is_internal(&failure) => continue,
                answer => {
                    let (one, count) = answer?;
                    tasks.extend(one);
                    total = Some(count);
                }
            }
            if total <= Some(place as u64) {
                break;
            }
        }
        Ok(total.map(|total| (tasks, total)))
    }
}

fn is_internal(failure: &Failure) -> bool {
    matches!(failure, Failure::Outage(cause) if cause.starts_with("500 "))
}

fn task(answer: &Value) -> Option<Task> {
    let text = |name: &str| answer[name].as_str().map(str::to_owned);
    Some(Task {
        run: run_in_link(&text("url")?)?,
        file: text("workflow_id")?,
        name: text("name")?,
        event: text("event")?,
        sha: text("head_sha")?,
        status: text("status")?,
        started_ms: text("created_at")?.parse::<Timestamp>().ok()?.0,
    })
}

/// The `listed` statuses as if each job had written its own, and its newest run had done so last.
pub(super) fn completed(mut listed: Vec<Listed>, tasks: &[Task]) -> Vec<Listed> {
    for (job, skip) in overtaken(&listed) {
        if skip.is_skipped && is_skipped_too(&job, &skip, tasks) {
            listed.retain(|(.., other)| other.suite != job.suite || other.name != job.name);
        }
    }
    listed.sort_by_key(|(id, ..)| *id);
    let mut by_name = BTreeMap::<String, Vec<CommitStatus>>::new();
    for (.., status) in &listed {
        by_name.entry(status.name.clone()).or_default().push(status.clone());
    }
    let id = listed.last().map_or(0, |(id, ..)| id.saturating_add(1));
    let missing = by_name.values().filter_map(|written| missing_status(written, tasks));
    listed.extend(missing.map(|status| (id, None, status)));
    listed
}

/// The jobs that are pending by their own last status, each with a later status of another run.
pub(super) fn overtaken(listed: &[Listed]) -> Vec<(CommitStatus, CommitStatus)> {
    let mut found = Vec::new();
    for (id, _, job) in
        listed.iter().filter(|(.., job)| job.state == SentState::Pending && job.suite.is_some())
    {
        let later: Vec<&Listed> =
            listed.iter().filter(|(other_id, _, other)| other_id > id && other.name == job.name).collect();
        if later.iter().all(|(.., other)| other.suite != job.suite) {
            found.extend(later.iter().map(|(.., other)| (job.clone(), other.clone())));
        }
    }
    found
}

/// A job that is skipped for its `needs` gets no task. The same obstacles then skip it in any run.
fn is_skipped_too(job: &CommitStatus, skip: &CommitStatus, tasks: &[Task]) -> bool {
    if let Some(task) = task_of(job, tasks) {
        return is_skip(&task.status);
    }
    let others = obstacles(skip, tasks);
    task_of(skip, tasks).is_none() && !others.is_empty() && others.is_subset(&obstacles(job, tasks))
}

fn task_of<'a>(job: &CommitStatus, tasks: &'a [Task]) -> Option<&'a Task> {
    let fitting = tasks.iter().filter(|task| job.suite == Some(task.run) && is_task_of(task, &job.name));
    fitting.max_by_key(|task| task.name.len())
}

/// The files and names of the jobs in the run of `job` that have ended without a pass.
fn obstacles<'a>(job: &CommitStatus, tasks: &'a [Task]) -> BTreeSet<(&'a str, &'a str)> {
    let own = tasks.iter().filter(|task| job.suite == Some(task.run));
    own.filter(|task| matches!(task.status.as_str(), "skipped" | "failure" | "cancelled"))
        .map(|task| (task.file.as_str(), task.name.as_str()))
        .collect()
}

/// The status of a job in the newest run that has not skipped it, if that may not be the last of the `written` ones.
fn missing_status(written: &[CommitStatus], tasks: &[Task]) -> Option<CommitStatus> {
    let last = written.last()?;
    let task = newest_task(last, tasks)?;
    let is_newer = |job: &CommitStatus| job.suite > Some(task.run) && task_of(job, tasks).is_none();
    if let Some(place) = written.iter().rposition(is_newer).filter(|place| !written[*place].is_skipped) {
        // No job passes without a task. It could have been skipped or cancelled behind a status with that state.
        let hides_no_end = |job: &CommitStatus| {
            !job.is_skipped && matches!(job.state, SentState::Green | SentState::Pending)
        };
        let waits = written[place].state == SentState::Pending && written[place..].iter().all(hides_no_end);
        return waits.then(|| written[place].clone());
    }
    let (suite, state) = (Some(task.run), state_of(&task.status));
    if last.suite == suite {
        return None;
    }
    let known = written.iter().rfind(|job| job.suite == suite).unwrap_or(last);
    if known.suite == suite && known.state != SentState::Pending && state != SentState::Pending {
        return Some(known.clone());
    }
    let (old, new) = (format!("/actions/runs/{}/", known.suite?), format!("/actions/runs/{}/", task.run));
    let url = known.url.as_ref().map(|url| url.replace(&old, &new));
    Some(CommitStatus { suite, url, ..CommitStatus::new(last.name.clone(), state) })
}

/// Of the same job, workflow and event, in the newest run that has executed it.
fn newest_task<'a>(job: &CommitStatus, tasks: &'a [Task]) -> Option<&'a Task> {
    let own = tasks.iter().find(|task| job.suite == Some(task.run))?;
    let fitting: Vec<&Task> = tasks
        .iter()
        .filter(|task| task.file == own.file && task.event == own.event && is_task_of(task, &job.name))
        .collect();
    // The status of a job `unit / test` fits a job `test` too.
    let length = fitting.iter().map(|task| task.name.len()).max()?;
    let executed = fitting.into_iter().filter(|task| task.name.len() == length && !is_skip(&task.status));
    executed.max_by_key(|task| task.run)
}

fn is_task_of(task: &Task, status: &str) -> bool {
    let without_event = status.rsplit_once(" (").map_or(status, |(start, _)| start);
    without_event.ends_with(&format!("/ {}", task.name))
}

#[cfg(test)]
mod tests {
    use super::*;

    /// Takes statuses of the job `test` such as `1:pending`, and tasks such as `1:test:running`. Returns the last status.
    fn last_status(statuses: &str, tasks: &str) -> String {
        let listed = (0..).zip(statuses.split(' ')).map(|(id, text)| {
            let (run, word) = text.split_once(':').unwrap();
            let job = CommitStatus::new("CI / test (push)", state_of(word));
            (id, None, CommitStatus { suite: run.parse().ok(), is_skipped: is_skip(word), ..job })
        });
        let of_text = |text: &str| {
            let parts: Vec<&str> = text.split(':').collect();
            let answer = serde_json::json!({
                "url": format!("/a/b/actions/runs/{}", parts[0]), "name": parts[1], "status": parts[2],
                "workflow_id": parts.get(3).copied().unwrap_or("ci.yml"), "event": "push", "head_sha": "a",
                "created_at": "2027-01-01T01:00:00+01:00",
            });
            task(&answer).unwrap()
        };
        let tasks: Vec<Task> = tasks.split(' ').map(of_text).collect();
        let all = completed(listed.collect(), &tasks);
        let (.., last) = all.last().unwrap();
        format!("{} {:?}, {} in all", last.suite.unwrap(), last.state, all.len())
    }

    #[test]
    fn the_newest_run_of_a_job_counts_without_a_status() {
        for (statuses, tasks, expected) in [
            ("1:success", "1:test:success 2:test:running", "2 Pending, 2 in all"),
            ("1:success", "1:test:success 2:test:failure", "2 Red, 2 in all"),
            ("1:success", "1:test:success 2:test:skipped", "1 Green, 1 in all"),
            ("1:failure", "1:test:failure 2:test:success:docs.yml", "1 Red, 1 in all"),
            ("1:failure", "1:test:failure 2:lint:success", "1 Red, 1 in all"),
            ("2:pending 1:success", "1:test:success", "2 Pending, 3 in all"),
            ("2:pending 1:success", "1:test:success 2:test:success", "2 Green, 3 in all"),
            ("2:pending 1:success", "1:test:success 2:test:success:docs.yml", "1 Green, 2 in all"),
            ("2:pending 1:failure", "1:test:failure", "1 Red, 2 in all"),
            ("1:pending", "1:test:failure", "1 Pending, 1 in all"),
        ] {
            assert_eq!(last_status(statuses, tasks), expected, "{statuses} | {tasks}");
        }
    }

    #[test]
    fn a_job_that_two_runs_skip_is_not_pending_for_ever() {
        for (tasks, expected) in [
            ("1:test:skipped 2:test:skipped", "2 Green, 1 in all"),
            ("1:build:skipped 2:build:skipped", "2 Green, 1 in all"),
            ("1:build:success 2:build:skipped", "2 Green, 2 in all"),
            ("1:build:running 2:build:skipped", "2 Green, 2 in all"),
            ("1:test:running 2:test:skipped", "1 Pending, 3 in all"),
        ] {
            assert_eq!(last_status("1:pending 2:skipped", tasks), expected, "{tasks}");
        }
    }
}
