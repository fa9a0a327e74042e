//! The commit that a run belongs to, and how far the cluster trusts it. See decision 066.

use alloc::format;
use serde::{Deserialize, Serialize};

use crate::{IssueId, WorkKey, WorkSubject, model::ids::Text, stored::layout};

/// Facts from the repository's host. No request and no workflow file can set them.
#[derive(Debug, Clone, Default, PartialEq, Eq)]
pub struct GitOrigin {
    pub repo: Text,
    /// See [`Repository::id`](crate::Repository::id).
    pub repo_id: u64,
    /// The workflow file, from the root of the repository.
    pub path: Text,
    pub event: GitEvent,
    pub sha: Text,
    /// `None` for tags and pull requests.
    pub branch: Option<Text>,
    pub tag: Option<Text>,
    pub pr: Option<u64>,
    /// The branch that a pull request targets.
    pub base: Option<Text>,
    pub author: Text,
    pub message: Text,
    pub trust: Trust,
    /// The run is not approved yet. Usually its commit is a fork's, whose sender may not write to the repository.
    pub needs_approval: bool,
    /// The run only asks for that approval. The leader then reads the commit's files. See decision 092.
    pub is_approval_run: bool,
    pub order: DeploymentOrder,
    /// The commit of the target branch when the run of a pull request started.
    pub target: Option<Text>,
    /// The commit is the merge that the host's queue has prepared for the pull request.
    pub is_of_merge_queue: bool,
    /// The run tests an agent's commit, or reviews a commit of the repository itself. Its file comes from another
    /// branch, and all its scripts need a sandbox.
    pub tests_agent_commit: bool,
    /// A run that was lost in a restore may have done this work. Such a run begins with `needs_approval`.
    pub may_repeat_work: bool,
    /// The file's checkout asks for submodules.
    pub has_submodules: bool,
    /// It does so, and the repository had a grant for them when this run, or one that it repeats, was created.
    /// Only such a run can use the grant, and only such runs share its caches. Never set for a fork.
    pub has_granted_submodules: bool,
    /// The run has a list in `git.changed`, so it may deploy only a part of its commit.
    pub lists_changes: bool,
    /// Counts up for the file. Retries and reruns keep it. Filled in by the rules.
    pub run_number: Option<u64>,
    /// The team in Linear whose issue has started the run.
    pub team: Option<Text>,
}

layout! {
    GitOrigin;
    fixed: repo repo_id path event sha [branch] tag pr base author message trust needs_approval;
    4 since V6: is_approval_run;
    5 since V6: order;
    6 since V6: target;
    7 since V6: is_of_merge_queue;
    8 since V6: tests_agent_commit;
    9 since V6: may_repeat_work;
    10 since V6: has_submodules;
    11 since V6: has_granted_submodules;
    12 since V7: lists_changes;
    13 since V7: run_number;
    14 since V7: team;
}

impl GitOrigin {
    /// The beginning of the branches that `repo.pull_request` pushes. No person has reviewed their code.
    pub const AGENT_BRANCHES: &'static str = "orc-agent/";

    /// The beginning of the branches that GitHub's merge queue pushes.
    pub const QUEUE_BRANCHES: &'static str = "gh-readonly-queue/";

    /// The signal that tells an approval run that the commit's files have started.
    pub const FILES_STARTED: &'static str = "started";

    pub fn is_fork(&self) -> bool {
        self.trust == Trust::Fork
    }

    /// The value of `git.fork`. The run of a review has the trust of a fork for every pull request.
    pub fn is_shown_as_fork(&self) -> bool {
        self.is_fork() && !(self.event.is_review() && self.tests_agent_commit)
    }

    /// After a removal, the name of the commit's repository may belong to another one.
    pub fn is_of(&self, repository: &crate::Repository) -> bool {
        repository.id == self.repo_id
    }

    /// The identity of the file, such as `acme/shop/.orc/ci.yaml`. No stored workflow has such a name.
    pub fn workflow_name(&self) -> Text {
        format!("{}/{}", self.repo, self.path).into()
    }

    /// The full name of the pull request, tag or branch, or else the commit.
    pub fn reference(&self) -> Text {
        match (self.pr, &self.tag, &self.branch) {
            (Some(number), ..) => format!("refs/pull/{number}/head").into(),
            (None, Some(tag), _) => format!("refs/tags/{tag}").into(),
            (None, None, Some(branch)) => format!("refs/heads/{branch}").into(),
            (None, None, None) => self.sha.clone(),
        }
    }

    /// The only ref whose caches and groups the run may change. `None` for a trusted run.
    pub fn confined_to(&self) -> Option<Text> {
        (self.trust < Trust::Trusted).then(|| self.reference())
    }
}

impl crate::StatusRun {
    /// See [`GitOrigin::reference`].
    pub fn reference(&self) -> Text {
        GitOrigin { branch: self.branch.clone(), tag: self.tag.clone(), pr: self.pr, ..GitOrigin::default() }
            .reference()
    }
}

/// The value is stored, so add new variants only at the end.
#[derive(Debug, Clone, Copy, Default, PartialEq, Eq, PartialOrd, Ord, Serialize, Deserialize)]
pub enum GitEvent {
    #[default]
    Push,
    PullRequest,
    Schedule,
    Manual,
    /// The issue with this number got a label.
    Issue(u64),
    /// Another file has failed on the default branch.
    Failure,
    /// A pull request has a new commit, which a file of the default branch reviews.
    Review,
    /// A writer's comment on a pull request has the command of a file of the default branch.
    Comment,
}

impl GitEvent {
    /// The name that users see.
    pub fn name(self) -> &'static str {
        match self {
            GitEvent::Push => "push",
            GitEvent::PullRequest => "pull_request",
            GitEvent::Schedule => "schedule",
            GitEvent::Manual => "manual",
            GitEvent::Issue(_) => "issue",
            GitEvent::Failure => "failure",
            GitEvent::Review => "review",
            GitEvent::Comment => "comment",
        }
    }

    /// Whether a file of the default branch runs on the head of a pull request. See decision 103.
    pub fn is_review(self) -> bool {
        matches!(self, GitEvent::Review | GitEvent::Comment)
    }

    /// Whether the run has the event and the inputs that its commit gives it.
    pub fn is_change(self) -> bool {
        matches!(self, GitEvent::Push | GitEvent::PullRequest)
    }

    /// Whether the result of the run is the status of its commit. From version 6 of the rules on, a manual run has none.
    pub fn judges_commit(self) -> bool {
        matches!(self, GitEvent::Push | GitEvent::PullRequest | GitEvent::Manual)
    }
}

/// What decides whether a run may deploy. See decision 093.
#[derive(Debug, Clone, Copy, Default, PartialEq, Eq, Serialize, Deserialize)]
pub enum DeploymentOrder {
    /// No newer run has deployed another commit.
    #[default]
    ByAge,
    /// The leader compares the commit with its ref and with the deployed commit.
    ByHistory,
    /// A person has asked for this commit with `--force`.
    Forced,
}

/// The columns of the table of trust, least trusted first.
#[derive(Debug, Clone, Copy, Default, PartialEq, Eq, PartialOrd, Ord, Serialize, Deserialize)]
pub enum Trust {
    #[default]
    Fork,
    /// Other branches and tags, and pull requests from the repository itself.
    Branch,
    /// The default branch and the trusted tags.
    Trusted,
}

impl Trust {
    /// The name that users see.
    pub fn name(self) -> &'static str {
        match self {
            Trust::Fork => "fork",
            Trust::Branch => "branch",
            Trust::Trusted => "trusted",
        }
    }
}

impl WorkKey {
    pub fn of(git: &GitOrigin) -> WorkKey {
        let subject = match (git.event, git.pr) {
            (GitEvent::Issue(number), _) => WorkSubject::Issue(IssueId { team: git.team.clone(), number }),
            (_, Some(number)) => WorkSubject::PullRequest(number),
            (_, None) => WorkSubject::Commit(git.sha.clone()),
        };
        WorkKey { repo: git.repo.clone(), subject, file: git.path.clone() }
    }
}
