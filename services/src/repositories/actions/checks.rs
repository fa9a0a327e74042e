//! The checks of a commit as one list: the statuses of all systems, and the runs of the host's own workflows.
//! See decision 116.

use futures::future::try_join_all;
use orc_internal::git_host::{CommitStatus, GitHosts, HostError, Remote, SentState, WorkflowRun};
use orc_workflow::definition::repository::HostTriggers;

use crate::repositories::intake::files::off_thread;

const PULL_REQUEST: &str = "pull_request";
const PUSH: &str = "push";
const REQUESTS_MAX: usize = 4;

#[derive(Default)]
pub(super) struct Checks {
    /// A workflow has an entry of its own if its jobs do not show its state, as between two jobs.
    pub(super) statuses: Vec<CommitStatus>,
    /// The newest run of each workflow and event. `None` if the host shows none.
    runs: Option<Vec<WorkflowRun>>,
    /// Whether an ignored check is not green.
    pub(super) has_waiver: bool,
}

/// An active workflow of the host, as the target has it.
pub(super) struct HostWorkflow {
    pub(super) file: String,
    pub(super) triggers: HostTriggers,
}

impl Checks {
    /// `ignored` has patterns for the names of checks and for the files of workflows.
    pub(super) async fn read(
        (hosts, remote): (&dyn GitHosts, &Remote),
        sha: &str,
        pull_request: Option<u64>,
        ignored: &[String],
    ) -> Result<Checks, HostError> {
        // In this order, a run that has ended has all its jobs.
        let runs = hosts.workflow_runs(remote, sha).await?;
        Ok(Checks::of(hosts.commit_statuses(remote, sha, pull_request).await?, runs, ignored))
    }

    pub(super) fn of(
        mut all: Vec<CommitStatus>,
        runs: Option<Vec<WorkflowRun>>,
        ignored: &[String],
    ) -> Checks {
        let listed = runs.as_deref().unwrap_or_default();
        let is_newest = |run: &WorkflowRun| {
            listed.iter().all(|other| {
                (&other.file, &other.event) != (&run.file, &run.event) || other.suite <= run.suite
            })
        };
        let run_of = |status: &CommitStatus| listed.iter().find(|run| status.suite == Some(run.suite));
        let is_ignored = |status: &CommitStatus| {
            is_among(ignored, &status.name) || run_of(status).is_some_and(|run| is_among(ignored, &run.file))
        };
        all.retain(|status| run_of(status).is_none_or(is_newest));
        let newest: Vec<WorkflowRun> = listed.iter().filter(|run| is_newest(run)).cloned().collect();
        for WorkflowRun { suite, file, state, is_skipped, .. } in &newest {
            // An ignored job explains a failure, but more jobs may follow one that is pending.
            let shows_state = |job: &CommitStatus| {
                (job.suite, job.state) == (Some(*suite), *state)
                    && (*state != SentState::Pending || !is_ignored(job))
            };
            if !all.iter().any(shows_state) {
                all.push(CommitStatus {
                    name: file.clone(),
                    state: *state,
                    is_skipped: *is_skipped,
                    suite: Some(*suite),
                });
            }
        }
        let (waived, statuses): (Vec<_>, Vec<_>) = all.into_iter().partition(is_ignored);
        let has_waiver = waived.iter().any(|status| status.state != SentState::Green);
        Checks { statuses, runs: runs.is_some().then_some(newest), has_waiver }
    }

    pub(super) fn has(&self, pattern: &str) -> bool {
        let files = self.runs.iter().flatten().map(|run| &run.file);
        self.statuses.iter().map(|status| &status.name).chain(files).any(|name| matches(pattern, name))
    }

    pub(super) fn has_pass(&self) -> bool {
        self.statuses.iter().any(|status| status.state == SentState::Green && !status.is_skipped)
    }

    /// The checks of other systems that were not skipped. The jobs of a workflow count through that workflow.
    pub(super) fn foreign_names(&self) -> impl Iterator<Item = &str> {
        let is_job =
            |status: &CommitStatus| self.runs.iter().flatten().any(|run| status.suite == Some(run.suite));
        let own = self.statuses.iter().filter(move |status| !status.is_skipped && !is_job(status));
        own.map(|status| status.name.as_str()).filter(|name| !name.starts_with("orc/"))
    }

    /// The workflows that have no run for the pull request on this commit. Empty if the host shows no runs.
    pub(super) async fn read_absent(
        &self,
        (hosts, remote): (&dyn GitHosts, &Remote),
        tip: &str,
        (branch, target): (&str, &str),
    ) -> Result<Vec<HostWorkflow>, HostError> {
        if self.runs.is_none() {
            return Ok(Vec::new());
        }
        let file_of = |path: &str| path.rsplit('/').next().unwrap_or_default().to_owned();
        let mut paths = hosts.active_workflows(remote).await?;
        // GitHub also lists workflows without a file, below `dynamic/`.
        paths.retain(|path| path.starts_with('.') && self.run(&file_of(path), PULL_REQUEST).is_none());
        let mut absent = Vec::new();
        for paths in paths.chunks(REQUESTS_MAX) {
            let requests: Vec<_> = paths.iter().map(|path| hosts.file(remote, tip, path)).collect();
            for (path, bytes) in paths.iter().zip(try_join_all(requests).await?) {
                let (Some(bytes), branch, target) = (bytes, branch.to_owned(), target.to_owned()) else {
                    continue;
                };
                let triggers = off_thread(move || HostTriggers::read(&bytes, &branch, &target)).await?;
                absent.push(HostWorkflow { file: file_of(path), triggers });
            }
        }
        Ok(absent)
    }

    /// Whether this commit still needs a run of a workflow. `earlier` has the checks of earlier heads.
    pub(super) fn awaits(&self, HostWorkflow { file, triggers }: &HostWorkflow, earlier: &[&Checks]) -> bool {
        let has_run =
            |event| earlier.iter().filter_map(|checks| checks.run(file, event)).any(|run| !run.is_skipped);
        self.run(file, PULL_REQUEST).is_none()
            && (triggers.is_certain
                || (triggers.repeats_for_pull_request && has_run(PULL_REQUEST))
                || (triggers.repeats_for_push && has_run(PUSH) && self.run(file, PUSH).is_none()))
    }

    fn run(&self, file: &str, event: &str) -> Option<&WorkflowRun> {
        self.runs.iter().flatten().find(|run| run.file == file && run.event == event)
    }
}

pub(super) fn is_among(patterns: &[String], name: &str) -> bool {
    patterns.iter().any(|pattern| matches(pattern, name))
}

/// `*` stands for any text.
fn matches(pattern: &str, name: &str) -> bool {
    let Some((first, rest)) = pattern.split_once('*') else { return pattern == name };
    let (middle, last) = rest.rsplit_once('*').unwrap_or(("", rest));
    let inner = name.strip_prefix(first).and_then(|rest| rest.strip_suffix(last));
    inner
        .and_then(|inner| middle.split('*').try_fold(inner, |rest, part| Some(rest.split_once(part)?.1)))
        .is_some()
}

#[cfg(test)]
pub(super) mod tests {
    use SentState::{Cancelled, Green, Pending, Red};

    use super::*;

    pub(in super::super) fn run(suite: u64, file: &str, event: &str, state: SentState) -> WorkflowRun {
        WorkflowRun { suite, file: file.into(), event: event.into(), state, is_skipped: false }
    }

    /// The checks that are not green.
    fn obstacles(runs: &[WorkflowRun], jobs: &[(u64, &str, SentState)], ignored: &str) -> String {
        let job = |(suite, name, state): &(u64, &str, SentState)| CommitStatus {
            suite: Some(*suite),
            ..CommitStatus::new(*name, *state)
        };
        let checks = Checks::of(jobs.iter().map(job).collect(), Some(runs.to_vec()), &[ignored.to_owned()]);
        let found = checks.statuses.iter().filter(|status| status.state != Green);
        found.map(|status| format!("{} {:?}", status.name, status.state)).collect::<Vec<_>>().join(", ")
    }

    #[test]
    fn only_a_newer_run_of_the_same_workflow_and_event_replaces_a_result() {
        let jobs = [(1, "build", Red), (2, "build", Green)];
        for (file, event, expected) in [
            ("ci.yml", PULL_REQUEST, ""),
            ("docs.yml", PULL_REQUEST, "build Red"),
            ("ci.yml", PUSH, "build Red"),
        ] {
            let runs = [run(1, "ci.yml", PULL_REQUEST, Red), run(2, file, event, Green)];
            assert_eq!(obstacles(&runs, &jobs, ""), expected, "{file} {event}");
        }
    }

    #[test]
    fn a_workflow_counts_where_its_jobs_do_not_show_its_state() {
        for (state, job, ignored, expected) in [
            (Pending, Some(Green), "", "ci.yml Pending"),
            (Pending, Some(Pending), "", "build Pending"),
            (Red, None, "", "ci.yml Red"),
            (Cancelled, None, "", "ci.yml Cancelled"),
            (Red, Some(Red), "b*", ""),
            (Pending, Some(Pending), "build", "ci.yml Pending"),
            (Pending, Some(Red), "ci.yml", ""),
        ] {
            let jobs = Vec::from_iter(job.map(|state| (1, "build", state)));
            assert_eq!(obstacles(&[run(1, "ci.yml", PULL_REQUEST, state)], &jobs, ignored), expected);
        }
    }

    #[test]
    fn a_star_stands_for_any_text() {
        for (pattern, expected) in [
            ("a/b (c)", true),
            ("a", false),
            ("*", true),
            ("a/*", true),
            ("*b*)", true),
            ("*c*b*", false),
            ("a/b*b (c)", false),
        ] {
            assert_eq!(matches(pattern, "a/b (c)"), expected, "{pattern}");
        }
    }
}
