//! The checks of a commit as one list: the statuses of all systems, and the runs of the host's own workflows.
//! See decision 116.

use std::sync::Arc;

use futures::future::try_join_all;
use orc_internal::git_host::{
    CommitStatus, Diff, GitHosts, HostError, PullRequest, Remote, SentState, WorkflowRun,
};
use orc_workflow::definition::repository::HostTriggers;

use crate::repositories::intake::files::off_thread;

const PULL_REQUEST: &str = "pull_request";
const PUSH: &str = "push";
const UNLISTED_EVENTS: [&str; 3] = [PULL_REQUEST, "pull_request_target", "dynamic"];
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
        let run_of = |status: &CommitStatus| listed.iter().find(|run| status.suite == Some(run.suite));
        let is_ignored = |status: &CommitStatus| {
            is_among(ignored, &status.name) || run_of(status).is_some_and(|run| is_among(ignored, &run.file))
        };
        let newest: Vec<WorkflowRun> =
            listed.iter().filter(|run| counts(run, listed, &all)).cloned().collect();
        let unfiltered = all.clone();
        all.retain(|status| match run_of(status) {
            Some(run) => newest.contains(run),
            // Without its workflow, only a job without a verdict is known to be replaced.
            None => {
                let replaces = |other: &CommitStatus| other.name == status.name && other.suite > status.suite;
                status.state != SentState::Cancelled
                    || status.suite.is_none()
                    || !unfiltered.iter().any(replaces)
            }
        });
        for WorkflowRun { suite, file, state, is_skipped, .. } in &newest {
            // An ignored job explains a failure, unless it may have kept another job from running.
            let has_skip =
                all.iter().any(|job| job.suite == Some(*suite) && job.is_skipped && !is_ignored(job));
            let may_be_ignored = *state == SentState::Green || (*state != SentState::Pending && !has_skip);
            let shows_state = |job: &CommitStatus| {
                (job.suite, job.state) == (Some(*suite), *state) && (may_be_ignored || !is_ignored(job))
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
        request: &PullRequest,
    ) -> Result<Vec<HostWorkflow>, HostError> {
        if self.runs.is_none() {
            return Ok(Vec::new());
        }
        let file_of = |path: &str| path.rsplit('/').next().unwrap_or_default().to_owned();
        let mut paths = hosts.active_workflows(remote).await?;
        // GitHub also lists workflows without a file, below `dynamic/`.
        paths.retain(|path| path.starts_with('.') && self.run(&file_of(path), PULL_REQUEST).is_none());
        if paths.is_empty() {
            return Ok(Vec::new());
        }
        let diff = Diff::PullRequest { number: request.number, sha: &request.sha };
        let subject = Arc::new((request.clone(), hosts.changed_paths(remote, diff).await?));
        let mut absent = Vec::new();
        for paths in paths.chunks(REQUESTS_MAX) {
            let requests: Vec<_> = paths.iter().map(|path| hosts.file(remote, tip, path)).collect();
            for (path, bytes) in paths.iter().zip(try_join_all(requests).await?) {
                let (Some(bytes), subject) = (bytes, Arc::clone(&subject)) else { continue };
                let read = move || {
                    HostTriggers::read(&bytes, &subject.0.branch, &subject.0.base, subject.1.as_deref())
                };
                let triggers = off_thread(read).await?;
                absent.push(HostWorkflow { file: file_of(path), triggers });
            }
        }
        Ok(absent)
    }

    /// Whether this commit still needs a run of a workflow. `earlier` has the checks of earlier heads.
    pub(super) fn awaits(&self, HostWorkflow { file, triggers }: &HostWorkflow, earlier: &[&Checks]) -> bool {
        let has_run =
            |event| earlier.iter().filter_map(|checks| checks.run(file, event)).any(|run| !run.is_skipped);
        let recurs = |event: &&'static str| has_run(*event) && self.run(file, event).is_none();
        self.run(file, PULL_REQUEST).is_none()
            && (triggers.is_certain || triggers.recurring.iter().any(recurs))
    }

    /// The workflows that have tested the commit `reviewed` but not this one, and whose triggers are unknown: those
    /// of an organization, of the host itself, or of the pull request.
    pub(super) fn unlisted_since<'a>(
        &'a self,
        reviewed: &'a Checks,
        absent: &'a [HostWorkflow],
    ) -> impl Iterator<Item = &'a str> {
        let runs = reviewed
            .runs
            .iter()
            .flatten()
            .filter(|run| !run.is_skipped && UNLISTED_EVENTS.contains(&&*run.event));
        let known = || {
            absent
                .iter()
                .map(|workflow| &workflow.file)
                .chain(self.runs.iter().flatten().map(|run| &run.file))
        };
        runs.map(|run| run.file.as_str()).filter(move |file| known().all(|other| other != file))
    }

    fn run(&self, file: &str, event: &str) -> Option<&WorkflowRun> {
        self.runs.iter().flatten().find(|run| run.file == file && run.event == event)
    }
}

/// Whether a run says something about its commit that no other run replaces.
fn counts(run: &WorkflowRun, all: &[WorkflowRun], jobs: &[CommitStatus]) -> bool {
    let replaces = |other: &WorkflowRun| match other.event == run.event {
        // A run for a label or an edit is often skipped.
        true => (!other.is_skipped, other.suite) > (!run.is_skipped, run.suite),
        // A concurrency group often lets the run of the pull request cancel that of its push.
        false => {
            (&*run.event, run.state, &*other.event) == (PUSH, SentState::Cancelled, PULL_REQUEST)
                && !other.is_skipped
        }
    };
    // GitHub reports an invalid file on each push, whatever its triggers are.
    let is_invalid = (&*run.event, run.state) == (PUSH, SentState::Red)
        && jobs.iter().all(|job| job.suite != Some(run.suite));
    !is_invalid && !all.iter().any(|other| other.file == run.file && replaces(other))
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
    fn a_run_without_tests_neither_hides_nor_causes_an_obstacle() {
        let skipped = WorkflowRun { is_skipped: true, ..run(2, "ci.yml", PULL_REQUEST, Green) };
        assert_eq!(
            obstacles(&[run(1, "ci.yml", PULL_REQUEST, Red), skipped], &[(1, "build", Red)], ""),
            "build Red"
        );
        let both = [run(1, "ci.yml", PUSH, Cancelled), run(2, "ci.yml", PULL_REQUEST, Green)];
        assert_eq!(obstacles(&both, &[(1, "build", Cancelled), (2, "build", Green)], ""), "");
        assert_eq!(obstacles(&[], &[(1, "build", Cancelled), (2, "build", Green)], ""), "");
        assert_eq!(obstacles(&[run(1, "invalid.yml", PUSH, Red)], &[], ""), "");
    }

    #[test]
    fn an_ignored_job_does_not_waive_one_that_it_has_kept_from_running() {
        let job = |name, state, is_skipped| CommitStatus {
            suite: Some(1),
            is_skipped,
            ..CommitStatus::new(name, state)
        };
        let runs = Some(vec![run(1, "ci.yml", PULL_REQUEST, Red)]);
        let checks =
            Checks::of(vec![job("lint", Red, false), job("test", Green, true)], runs, &["lint".to_owned()]);
        assert!(checks.statuses.iter().any(|status| (&*status.name, status.state) == ("ci.yml", Red)));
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
