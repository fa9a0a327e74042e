//! The ways in which a host merges, and its rules for them.

use serde::Deserialize;

use super::{HostKind, Proposal};

#[derive(Debug, Clone, Copy)]
pub struct Merge<'a> {
    pub proposal: &'a Proposal,
    pub commit: &'a str,
    pub parent: &'a str,
    pub method: MergeMethod,
}

#[derive(Debug, Clone, Copy, Default, PartialEq, Eq, Deserialize)]
#[serde(rename_all = "camelCase")]
pub enum MergeMethod {
    #[default]
    FastForward,
    Merge,
    Squash,
    /// The host replays the commits, and leaves out merges together with their edits.
    Rebase,
}

/// A field is `None` if the token cannot find it out.
#[derive(Debug, Clone, Copy, Default, PartialEq, Eq)]
pub struct MergeRules {
    /// Gitea has a button for it. On the other hosts, it is a push.
    pub allows_fast_forward: Option<bool>,
    pub allows_merge: Option<bool>,
    pub allows_squash: Option<bool>,
    pub allows_rebase: Option<bool>,
    /// Whether a pull request must contain the head of its target, or must pass the host's queue.
    pub requires_up_to_date: Option<bool>,
}

impl MergeMethod {
    /// In the order of preference.
    pub const ALL: [MergeMethod; 4] =
        [MergeMethod::FastForward, MergeMethod::Merge, MergeMethod::Squash, MergeMethod::Rebase];

    /// As in a workflow file.
    #[must_use]
    pub fn name(self) -> &'static str {
        match self {
            MergeMethod::FastForward => "fastForward",
            MergeMethod::Merge => "merge",
            MergeMethod::Squash => "squash",
            MergeMethod::Rebase => "rebase",
        }
    }
}

impl MergeRules {
    #[must_use]
    pub fn allows(self, method: MergeMethod) -> Option<bool> {
        match method {
            MergeMethod::FastForward => self.allows_fast_forward,
            MergeMethod::Merge => self.allows_merge,
            MergeMethod::Squash => self.allows_squash,
            MergeMethod::Rebase => self.allows_rebase,
        }
    }

    /// The methods to try. A push passes by the host's button, so it must write a history that the button could write
    /// too. `is_merge` tells whether the head is a merge commit whose first parent is the target's tip.
    #[must_use]
    pub fn methods(self, host: HostKind, is_merge: bool) -> Vec<MergeMethod> {
        let fits_button = host == HostKind::Gitea
            || self.allows_merge == Some(true) && (is_merge || self.allows_rebase == Some(true));
        let fits = |method: &MergeMethod| {
            self.allows(*method) != Some(false) && (*method != MergeMethod::FastForward || fits_button)
        };
        MergeMethod::ALL.into_iter().filter(fits).collect()
    }
}

/// A rule of the host that stops or delays the landing of an agent's commit.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
pub enum Hindrance {
    /// The commits of agents have no signature.
    Signatures,
    /// The token's account may not merge into the branch.
    MergeForbidden,
    /// A rule for all branches also prevents the pushes to those of agents.
    AgentBranches,
    /// Commits must fit a pattern for their message or their author.
    CommitPatterns,
    /// A commit must have been deployed by the host's own CI.
    Deployments,
    /// The queue's merge of the target ends an approval on the host.
    StaleApprovals,
}

/// Each text is the host's reason.
#[derive(Debug, Clone, PartialEq, Eq)]
pub enum MergeResult {
    Merged,
    /// A required status or review is missing.
    Pending(String),
    /// The host's rules forbid this method, but may allow another one.
    MethodRefused(String),
    /// Any other refusal. A host also refuses while it examines a new commit.
    Refused(String),
}
