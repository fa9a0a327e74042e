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

    pub fn lint_status(&self, commit: Id) -> Option<CommitStatus> {
        self.linted_at(commit).filter(|at| *at <= elapsed())?;
        let state = if is_tidy(&self.commits.0[commit].files) { SentState::Green } else { SentState::Red };
        Some(CommitStatus {
            suite: self.has_workflows().then_some(commit as u64),
            ..CommitStatus::new("lint", state)
        })
    }

    pub fn lint_run(&self, commit: Id) -> Option<WorkflowRun> {
        let CommitStatus { state, suite, .. } = self.lint_status(commit)?;
        let (file, event) = ("lint.yml".to_owned(), "pull_request".to_owned());
        Some(WorkflowRun { suite: suite?, file, event, state, is_skipped: false })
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
