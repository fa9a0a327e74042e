//! The environments to which a repository deploys. See decision 067.

use alloc::{boxed::Box, format, vec::Vec};
use serde::{Deserialize, Serialize};

use crate::{
    Age, DeploymentOrder, GitEvent, GitOrigin, GroupScope, Rules, Run, RunId, RunStatus, StepIx, StepStatus,
    Text, Timestamp, Trust, ref_pattern::selects, stored::layout,
};

#[derive(Debug, Clone, Default, PartialEq, Eq)]
pub struct Environment {
    pub name: Text,
    pub protection: Protection,
    /// The last deployment that completed.
    pub deployed: Option<Deployment>,
    /// The last deployment that started. Even a failed one may have changed the target.
    pub latest: Option<Deployment>,
    /// The commits that forced deployments have replaced since the last ordinary one, oldest first. Only a person
    /// deploys them, or their ancestors, again.
    pub rolled_back: Vec<Text>,
    /// After a restore, the target may have a newer commit than `latest`. Each deployment then needs an approval.
    pub is_held: bool,
    /// The name of the token whose workers execute the deployments, and nothing else.
    pub workers: Option<Text>,
    /// The `aud` of the identity tokens. Without it, deployments get none.
    pub audience: Option<Text>,
    /// `latest` and `rolled_back` as they were before the running deployment. `None` once that has acted.
    pub replaced: Option<Box<(Option<Deployment>, Vec<Text>)>>,
    /// The paths of the host's own workflows that must have passed on a commit before it is deployed.
    pub after: Vec<Text>,
}

layout! {
    Environment;
    fixed: name protection [deployed] latest;
    4 since V6: rolled_back;
    5 since V6: is_held;
    6 since V6: workers;
    7 since V6: audience;
    8 since V7: replaced;
    9 since V7: after;
}

impl Environment {
    pub(crate) fn has_running_deployment(&self) -> bool {
        self.latest.as_ref().is_some_and(|latest| latest.status == DeploymentStatus::Running)
    }

    /// The limit for each repository.
    pub const COUNT_MAX: u32 = 100;
    pub const NAME_RULE: &'static str = "the name of an environment has 1 to 64 letters, digits, `-` and `_`";

    pub fn is_name(text: &str) -> bool {
        let is_legal = |byte: u8| byte.is_ascii_alphanumeric() || b"-_".contains(&byte);
        (1..=64).contains(&text.len()) && text.bytes().all(is_legal)
    }

    /// Whether the target has only what the runs of this file and ref have deployed in their order. Otherwise, the
    /// changes since the last of these runs say nothing about the target.
    pub fn follows(&self, git: &GitOrigin) -> bool {
        self.rolled_back.is_empty()
            && self.latest.as_ref().is_none_or(|latest| {
                latest.reference == git.reference()
                    && latest.path == git.path
                    && latest.event != GitEvent::Manual
            })
    }

    /// No repository has a colon in its name.
    pub(crate) fn key(repo: &str, name: &str) -> Text {
        format!("{repo}:{name}").into()
    }
}

/// `branches` and `tags` hold [patterns](crate::ref_pattern). If both are empty, the trusted commits may deploy.
#[derive(Debug, Clone, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct Protection {
    pub branches: Vec<Text>,
    pub tags: Vec<Text>,
    /// One of these users must approve each deployment. An empty list asks for no approval.
    pub approvers: Vec<Text>,
}

impl Protection {
    pub fn allows(&self, rules: Rules, git: &GitOrigin) -> bool {
        match (&git.tag, &git.branch) {
            _ if git.pr.is_some() || git.is_fork() => false,
            _ if self.branches.is_empty() && self.tags.is_empty() => git.trust == Trust::Trusted,
            (Some(tag), _) => selects(rules, &self.tags, tag),
            (None, Some(branch)) => selects(rules, &self.branches, branch),
            (None, None) => false,
        }
    }
}

/// `None` keeps a list, so that a change of the branches cannot remove the approvers.
#[derive(Debug, Clone, Default, PartialEq, Eq)]
pub struct ProtectionChange {
    pub branches: Option<Vec<Text>>,
    pub tags: Option<Vec<Text>>,
    pub approvers: Option<Vec<Text>>,
    /// An empty text clears [`Environment::workers`].
    pub workers: Option<Text>,
    /// An empty text clears [`Environment::audience`].
    pub audience: Option<Text>,
    pub after: Option<Vec<Text>>,
}

layout! {
    ProtectionChange;
    fixed: branches tags [approvers];
    4 since V6: workers;
    5 since V6: audience;
    6 since V7: after;
}

/// Where the commit of a deployment stands in the history of its repository.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Serialize, Deserialize)]
pub enum Lineage {
    /// Its ref is deleted, or no longer contains it.
    Withdrawn,
    /// It is among [`Environment::rolled_back`] or their ancestors.
    RolledBack,
    /// It is an ancestor of the environment's latest commit.
    Behind,
    /// It descends from that commit.
    Ahead,
    /// The history gives no order, so the newer run wins.
    Unordered,
    /// It lacks that commit, which another ref has deployed, and it is not evidently newer. Requires [`Rules::V7`].
    Diverged,
    /// A workflow of [`Environment::after`] has failed on it. Requires [`Rules::V7`], like the next two.
    Red,
    /// Such a workflow was skipped or cancelled, or has not begun in time.
    Untested,
    /// Such a workflow looks green, but another job of the same name may hide the result of one of its jobs.
    Ambiguous,
}

/// One execution of a step with `environment`.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct Deployment {
    /// The top-level run.
    pub run: RunId,
    pub sha: Text,
    /// See [`GitOrigin::reference`].
    pub reference: Text,
    /// The workflow file.
    pub path: Text,
    pub event: GitEvent,
    /// The greatest age among this and all earlier deployments.
    pub age: Age,
    pub status: DeploymentStatus,
    /// When the deployment got its status.
    pub at: Timestamp,
}

/// The value is stored, so add new variants only at the end.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Serialize, Deserialize)]
pub enum DeploymentStatus {
    Running,
    Completed,
    /// A false condition ended the deployment early.
    Gated,
    /// Includes cancellations and timeouts.
    Failed,
    RolledBack,
}

impl DeploymentStatus {
    /// The name that users see.
    pub fn name(self) -> &'static str {
        match self {
            DeploymentStatus::Running => "running",
            DeploymentStatus::Completed => "completed",
            DeploymentStatus::Gated => "gated",
            DeploymentStatus::Failed => "failed",
            DeploymentStatus::RolledBack => "rolledBack",
        }
    }
}

impl Run {
    /// The environment whose checks this child run has passed. Its descendants work in that environment too.
    pub fn environment(&self) -> Option<&Text> {
        self.wanted_environment().filter(|_| self.started_at.is_some())
    }

    /// The environment that this child run holds or waits for.
    pub(crate) fn wanted_environment(&self) -> Option<&Text> {
        let is_deployment = self.membership.as_ref()?.scope == GroupScope::Environment;
        self.group.as_ref().filter(|_| is_deployment).map(|group| &group.name)
    }

    pub(crate) fn is_forced_deployment(&self) -> bool {
        self.wanted_environment().is_some()
            && self.origin.git.as_ref().is_some_and(|git| git.order == DeploymentOrder::Forced)
    }

    /// The step that carries the request, if the run needs an approval before it may start.
    pub fn held_step(&self) -> Option<StepIx> {
        if self.status != RunStatus::Queued || self.origin.git.is_none() {
            return None;
        }
        (0..).zip(&self.steps).find(|(_, step)| step.status == StepStatus::Waiting).map(|(place, _)| place)
    }
}
