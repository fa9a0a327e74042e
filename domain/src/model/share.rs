//! A share: the work of one repository, or that of its forks. Shares take turns, and each has limits. See
//! decision 105.

use alloc::format;
use core::{fmt, time::Duration};
use serde::{Deserialize, Serialize};

use crate::{ActionName, Origin, Text, Trust, stored::layout};

#[derive(Debug, Clone, PartialEq, Eq, PartialOrd, Ord, Serialize, Deserialize)]
pub struct Share {
    pub repo: Text,
    pub is_of_forks: bool,
}

impl Share {
    /// The forks of a repository together get half of each of its limits.
    pub(crate) fn part_of(&self, limit: u64) -> u64 {
        (if self.is_of_forks { limit / 2 } else { limit }).max(1)
    }
}

impl fmt::Display for Share {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "{}{}", if self.is_of_forks { "the forks of " } else { "" }, self.repo)
    }
}

/// The name under which the fairness keys of an action take turns. Each share has its own rotation.
pub(crate) fn rotation_name(action: &ActionName, share: Option<&Share>) -> Text {
    let Some(Share { repo, is_of_forks }) = share else { return action.clone() };
    format!("{repo}{}:{action}", if *is_of_forks { " (forks)" } else { "" }).into()
}

impl Origin {
    /// A trusted stored workflow belongs to the cluster. Requests for approval have a limit of their own, so that
    /// strangers cannot keep an approved commit from starting.
    pub fn share(&self) -> Option<Share> {
        let git =
            self.git.as_ref().filter(|git| self.trusted_workflow().is_none() && !git.is_approval_run)?;
        Some(Share { repo: git.repo.clone(), is_of_forks: git.is_fork() && !git.tests_agent_commit })
    }

    /// The default limits of a share do not hold back such a run.
    pub(crate) fn has_trusted_commit(&self) -> bool {
        self.git.as_ref().is_some_and(|git| git.trust == Trust::Trusted)
    }
}

/// The limits that an operator has set for a repository. `None` selects the default.
#[derive(Debug, Clone, Copy, Default, PartialEq, Eq)]
pub struct RepositoryLimits {
    pub running_tasks: Option<u32>,
    pub active_runs: Option<u32>,
    pub live_runs: Option<u32>,
    pub definition_mib: Option<u32>,
    pub fork_timeout: Option<Duration>,
}

layout! {
    RepositoryLimits;
    fixed: running_tasks active_runs live_runs definition_mib [fork_timeout];
}

impl RepositoryLimits {
    /// The longest time limit that the file of a fork can give a run or an attempt.
    pub fn fork_timeout_max(&self) -> Duration {
        self.fork_timeout.unwrap_or(Duration::from_hours(6))
    }
}

/// The resources that are limited for each share.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
pub enum Resource {
    /// Includes the slots that jobs keep between their steps.
    RunningTasks,
    /// The top-level runs that hold a run slot.
    ActiveRuns,
    /// Includes child runs.
    LiveRuns,
    /// The distinct definitions of the live runs.
    DefinitionBytes,
}

impl Resource {
    pub const ALL: [Resource; 4] =
        [Resource::RunningTasks, Resource::ActiveRuns, Resource::LiveRuns, Resource::DefinitionBytes];

    /// The name of the limit in the API.
    pub fn setting(self) -> &'static str {
        match self {
            Resource::RunningTasks => "maxRunningTasks",
            Resource::ActiveRuns => "maxActiveRuns",
            Resource::LiveRuns => "maxLiveRuns",
            Resource::DefinitionBytes => "maxDefinitionMib",
        }
    }

    /// Says that a share has reached this limit, and how to raise it.
    pub fn shortage(self, share: &Share, max: u64) -> Text {
        let (unit, flag) = match self {
            Resource::RunningTasks => ("running tasks", "--max-running-tasks"),
            Resource::ActiveRuns => ("active runs", "--max-active-runs"),
            Resource::LiveRuns => ("live runs", "--max-live-runs"),
            Resource::DefinitionBytes => ("bytes of definitions", "--max-definition-mib"),
        };
        let repo = &share.repo;
        format!("the limit of {unit} for {share} is reached ({max}); `orc repo set {repo} {flag}` changes it")
            .into()
    }
}

#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct Load {
    pub used: u64,
    pub max: u64,
}

impl Load {
    pub fn is_full(self) -> bool {
        self.used >= self.max
    }
}

/// The numbers of the events with which a share last got a worker's slot and a run slot.
#[derive(Debug, Clone, Copy, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct LastTurns {
    pub task: u64,
    pub run: u64,
}
