//! The results that CI systems have given a commit, and the host's own CI.

use super::{SentState, Transfer};

/// A private repository on GitHub has settings for these.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct ForkRules {
    pub starts_workflows: bool,
    pub gives_secrets: bool,
}

impl ForkRules {
    pub const USUAL: ForkRules = ForkRules { starts_workflows: true, gives_secrets: false };
}

/// The details of a job of the host's own CI. They are text from the tested code.
#[derive(Default)]
pub struct FailedJob {
    /// Each has a file and a line, if the host names them.
    pub annotations: Vec<String>,
    /// `None` if the host has none, or hides it from the token.
    pub log: Option<Box<dyn Transfer>>,
    /// The job has failed although none of its steps has, or it has never got a runner.
    pub has_lost_runner: bool,
}

/// The result of one check of a commit, which may come from another CI system.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct CommitStatus {
    pub name: String,
    pub state: SentState,
    /// Whether a green check has tested nothing.
    pub is_skipped: bool,
    /// The [`WorkflowRun::suite`] of a job. The checks of another app of GitHub have a suite too.
    pub suite: Option<u64>,
    /// The host's id, if the check may be a job of its own CI. Gitea names none.
    pub job: Option<u64>,
    /// The description or the summary of a red check.
    pub description: String,
    /// An HTTP address for people.
    pub url: Option<String>,
}

impl CommitStatus {
    #[must_use]
    pub fn new(name: impl Into<String>, state: SentState) -> CommitStatus {
        let (name, description) = (name.into(), String::new());
        CommitStatus { name, state, is_skipped: false, suite: None, job: None, description, url: None }
    }
}

/// A run of a workflow of GitHub Actions or Gitea Actions.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct WorkflowRun {
    /// Groups its jobs. Later runs have greater numbers.
    pub suite: u64,
    /// The path below the folder of workflows, such as `ci.yml`.
    pub file: String,
    /// As in the file, such as `pull_request`.
    pub event: String,
    /// The branch or tag of a push, if the host names it.
    pub branch: Option<String>,
    pub state: SentState,
    pub is_skipped: bool,
    /// The host has refused the run before its first job, for example because it does not allow one of its actions.
    pub has_failed_to_start: bool,
    pub url: Option<String>,
}

impl WorkflowRun {
    /// The [`file`](WorkflowRun::file) of the workflow at `path`. Gitea also runs the files of subfolders.
    #[must_use]
    pub fn file_at(path: &str) -> &str {
        path.split_once("/workflows/").map_or(path, |(_, file)| file)
    }

    /// The branch of a fork may have the same name, but it starts no push in this repository.
    #[must_use]
    pub fn is_push_to(&self, branch: &str) -> bool {
        self.event == "push" && self.branch.as_deref().is_none_or(|own| own == branch)
    }
}
