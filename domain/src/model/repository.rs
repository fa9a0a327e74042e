//! Connected git repositories, with their commands and events. They require [`Rules::V5`].
//! Add new variants only at the end.

use alloc::{boxed::Box, vec::Vec};
use core::time::Duration;
use serde::{Deserialize, Serialize};

use crate::{
    Command, Expect, GitOrigin, Labels, Rules, Sealed, Text, Timestamp, Trust, ref_pattern, stored::layout,
};

#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct Repository {
    /// Such as `acme/shop`.
    pub name: Text,
    /// Differs from the id of every earlier repository, so that their runs get no rights by a reused name.
    pub id: u64,
    pub settings: RepositorySettings,
    /// The host's token, the hook's secret and the URL for notifications.
    pub credentials: Sealed,
    /// Counts the changes from 1. A rewrap does not count.
    pub version: u64,
    pub created_at: Timestamp,
    pub updated_at: Timestamp,
}

impl Repository {
    pub const COUNT_MAX: u32 = 10_000;

    /// Whether the text has at most 200 bytes, in parts of letters, digits and `._-` between slashes.
    pub fn is_name(text: &str) -> bool {
        let is_legal = |byte: u8| byte.is_ascii_alphanumeric() || b"._-".contains(&byte);
        let is_part = |part: &str| !matches!(part, "" | "." | "..") && part.bytes().all(is_legal);
        text.len() <= 200 && text.split('/').all(is_part)
    }
}

#[derive(Debug, Clone, Default, PartialEq, Eq)]
pub struct RepositorySettings {
    pub host: HostKind,
    /// The address that a browser opens.
    pub url: Text,
    pub clone_url: Text,
    /// Empty for [`HostKind::Git`].
    pub api_url: Text,
    /// The repository's name on its host.
    pub path: Text,
    pub default_branch: Text,
    /// The host's id of the hook.
    pub hook_id: Option<Text>,
    pub hook_url: Option<Text>,
    /// The address at which the host reaches the cluster, if it is not the public URL.
    pub hook_base: Option<Text>,
    pub poll: Option<Duration>,
    /// Whether the credentials include a URL for notifications.
    pub notifies: bool,
    /// The [patterns](ref_pattern) of the tags that are trusted like the default branch.
    pub trusted_tags: Vec<Text>,
    pub grants: Grants,
    /// The host's id of the repository. Unlike the path, it never passes to another repository.
    pub id_on_host: Option<u64>,
    /// Whether a caller without a token may see the verdict of the default branch.
    pub has_public_badge: bool,
    /// Whether a caller without a token may read the runs of the repository's files, and their logs.
    pub has_public_runs: bool,
    pub limits: crate::RepositoryLimits,
    /// The repository that gets the branches of agents, so that the host's CI gives them no secrets.
    pub agent_fork: Option<AgentFork>,
    /// Whether an operator has accepted that the host's CI gives its secrets to the commits of agents.
    pub shares_secrets_with_agents: bool,
    /// The team whose issues replace those of the host.
    pub linear: Option<LinearTeam>,
}

#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct LinearTeam {
    /// Such as `ENG`.
    pub key: Text,
    pub api_url: Text,
    /// Linear's id of the hook.
    pub hook_id: Option<Text>,
    /// Earlier labels start nothing.
    pub connected_at: Timestamp,
}

#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct AgentFork {
    pub id_on_host: u64,
    /// The fork's name when it was set.
    pub path: Text,
}

layout! {
    RepositorySettings;
    fixed: host url clone_url api_url path default_branch [hook_id] hook_url hook_base poll notifies trusted_tags
        grants;
    4 since V6: id_on_host;
    5 since V6: has_public_badge;
    6 since V6: has_public_runs;
    7 since V6: limits;
    8 since V7: agent_fork;
    9 since V7: shares_secrets_with_agents;
    10 since V7: linear;
}

impl RepositorySettings {
    /// The issue with this number in the present tracker.
    pub fn issue(&self, number: u64) -> crate::IssueId {
        crate::IssueId { team: self.linear.as_ref().map(|team| team.key.clone()), number }
    }

    /// The name of that issue's [`Head`](crate::Head) and deliveries.
    pub fn issue_reference(&self, number: u64) -> Text {
        match &self.linear {
            Some(team) => alloc::format!("issues/{}-{number}", team.key).into(),
            None => alloc::format!("issues/{number}").into(),
        }
    }

    /// The level of a commit. A pull request is never trusted, whatever the name of its branch.
    pub fn trust_of(&self, rules: Rules, git: &GitOrigin, is_fork: bool) -> Trust {
        let is_trusted = match (git.pr, &git.tag) {
            (Some(_), _) => false,
            (None, Some(tag)) => ref_pattern::selects(rules, &self.trusted_tags, tag),
            (None, None) => git.branch.as_ref() == Some(&self.default_branch),
        };
        match (is_fork, is_trusted) {
            (true, _) => Trust::Fork,
            (false, true) => Trust::Trusted,
            (false, false) => Trust::Branch,
        }
    }
}

#[derive(Debug, Clone, Copy, Default, PartialEq, Eq, Serialize, Deserialize)]
pub enum HostKind {
    /// A plain git URL, which can only be polled.
    #[default]
    Git,
    /// Gitea or Forgejo.
    Gitea,
    GitHub,
    GitLab,
}

impl HostKind {
    pub const ALL: [HostKind; 4] = [HostKind::Git, HostKind::Gitea, HostKind::GitHub, HostKind::GitLab];

    /// The name that users see.
    pub fn name(self) -> &'static str {
        match self {
            HostKind::Git => "git",
            HostKind::Gitea => "gitea",
            HostKind::GitHub => "github",
            HostKind::GitLab => "gitlab",
        }
    }

    pub fn named(name: &str) -> Option<HostKind> {
        HostKind::ALL.into_iter().find(|kind| kind.name() == name)
    }
}

/// What the files of a repository may use besides scripts. The lists hold [patterns](crate::pattern::Pattern),
/// except for `submodules`.
#[derive(Debug, Clone, Default, PartialEq, Eq)]
pub struct Grants {
    /// The labels that a worker must have.
    pub workers: Labels,
    pub state: Vec<Text>,
    pub events: Vec<Text>,
    pub workflows: Vec<Text>,
    /// `http` and `agent` are actions, too.
    pub actions: Vec<Text>,
    pub messages: bool,
    /// Paths on the repository's host, such as `acme/*`, that a checkout may read with the repository's token.
    pub submodules: Vec<Text>,
}

layout! {
    Grants;
    fixed: workers state events workflows actions [messages];
    4 since V6: submodules;
}

impl Grants {
    /// Whether `actions` has this very name. A wildcard does not count.
    pub fn names_action(&self, action: &str) -> bool {
        self.actions.iter().any(|granted| **granted == *action)
    }
}

#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub enum RepositoryCommand {
    /// Adds or changes a repository. Without `credentials`, it keeps the stored ones.
    Put { name: Text, settings: Box<RepositorySettings>, credentials: Option<Sealed>, expect: Expect },
    /// Deletes a repository with its secrets and caches, and cancels its runs.
    Remove { name: Text },
    /// Replaces the credentials by the same ones under another key, unless they have changed.
    Rewrap { name: Text, old: Sealed, new: Sealed },
    /// Creates or changes an environment of the repository `name`.
    SetEnvironment { name: Text, environment: Text, change: crate::ProtectionChange },
    /// Deletes an environment with its secrets.
    RemoveEnvironment { name: Text, environment: Text },
    /// Ends the hold that a restore has put on an environment.
    ReleaseEnvironment { name: Text, environment: Text },
    /// Pauses the schedule with this [name](crate::FileScheduleKey::name), and drops its waiting occurrence.
    PauseSchedule { schedule: Text },
    /// Continues a paused schedule at `next`, which was computed from `cron` and `timezone`.
    ResumeSchedule { schedule: Text, cron: Text, timezone: Text, next: crate::Occurrence },
}

impl From<RepositoryCommand> for Command {
    fn from(command: RepositoryCommand) -> Command {
        Command::Repository(Box::new(command))
    }
}

/// Events carry no credentials, because they outlast the repository and the rotation of the key.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub enum RepositoryEvent {
    Put { name: Text, settings: Box<RepositorySettings> },
    Removed { name: Text },
    EnvironmentSet { name: Text, environment: Text, protection: crate::Protection },
    EnvironmentRemoved { name: Text, environment: Text },
    EnvironmentHeld { name: Text, environment: Text },
    EnvironmentReleased { name: Text, environment: Text },
    EnvironmentWorkersSet { name: Text, environment: Text, workers: Option<Text> },
    EnvironmentAudienceSet { name: Text, environment: Text, audience: Option<Text> },
    EnvironmentWorkflowsSet { name: Text, environment: Text, after: Vec<Text> },
}

#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize, thiserror::Error)]
pub enum RepositoryRejection {
    #[error("the repository {0} is not connected")]
    Unknown(Text),
    #[error("the repository {0} is connected already")]
    Exists(Text),
    #[error("another call has changed the repository {0}")]
    Changed(Text),
    /// The table of trust forbids the command. The text says why.
    #[error("{0}")]
    Untrusted(Text),
    #[error("the repository has no environment `{0}`")]
    EnvironmentUnknown(Text),
    #[error("no default branch has the schedule {0}")]
    ScheduleUnknown(Text),
    /// The repository has no room for a further run. The text names the limit.
    #[error("{0}")]
    AtLimit(Text),
}
