//! The other CI system of a repository with landings. It leaves no trace on a commit until it has its result.

use std::time::Duration;

use orc_internal::git_host::{CommitStatus, SentState, WorkflowRun};

use super::project::is_tidy;
use crate::{
    repositories::{git::Id, repository::Repository},
    system::elapsed,
};

pub const WORKFLOW: &str = ".github/workflows/lint.yml";
const DELAYS: [Duration; 3] = [Duration::ZERO, Duration::from_secs(10), Duration::from_secs(40)];

impl Repository {
    /// In the other histories, an outside system sets the status.
    pub fn has_workflows(&self) -> bool {
        self.history % 4 < 2
    }

    pub fn lint_statuses(&self, commit: Id) -> Vec<CommitStatus> {
        let job = |run: WorkflowRun| CommitStatus {
            suite: self.has_workflows().then_some(run.suite),
            is_skipped: run.is_skipped,
            ..CommitStatus::new("lint", run.state)
        };
        self.lint_runs(commit).into_iter().map(job).collect()
    }

    /// On a host with workflows, two newer runs have a job of the same name. One passes, and one is skipped.
    pub fn lint_runs(&self, commit: Id) -> Vec<WorkflowRun> {
        if self.linted_at(commit).is_none_or(|at| at > elapsed()) {
            return Vec::new();
        }
        let state = if is_tidy(&self.commits.0[commit].files) { SentState::Green } else { SentState::Red };
        let all = [
            ("lint.yml", "pull_request", state, false),
            ("lint.yml", "pull_request_review", SentState::Green, true),
            ("docs.yml", "pull_request", SentState::Green, false),
        ];
        let runs =
            (commit as u64 * 3..).zip(all).map(|(suite, (file, event, state, is_skipped))| WorkflowRun {
                suite,
                file: file.into(),
                event: event.into(),
                branch: None,
                state,
                is_skipped,
                has_failed_to_start: false,
                url: None,
            });
        runs.take(if self.has_workflows() { all.len() } else { 1 }).collect()
    }

    /// `None` if the commit was never the head of a pull request.
    pub(super) fn linted_at(&self, commit: Id) -> Option<Duration> {
        let (place, number) = self.states.iter().enumerate().find_map(|(place, state)| {
            Some((place, *state.pulls.iter().find(|(_, pull)| pull.head == commit)?.0))
        })?;
        // Only an earlier head can tell a landing that an outside system exists.
        let is_known = self.has_workflows()
            || self.named_issue(number).is_some() && self.states[place - 1].pulls.contains_key(&number);
        Some(self.states[place].since + if is_known { DELAYS[commit % DELAYS.len()] } else { Duration::ZERO })
    }
}
