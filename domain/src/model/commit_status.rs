//! The statuses that the leader has to send to the hosts of repositories. See decision 068.

use alloc::{format, sync::Arc, vec::Vec};
use serde::{Deserialize, Serialize};

use crate::{RunId, State, Text, Timestamp, Trust, stored::layout};

/// The runs behind one status of a commit.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct CommitStatus {
    pub repo: Text,
    pub sha: Text,
    /// The workflow file.
    pub path: Text,
    pub is_of_pull_request: bool,
    /// The newest run of each ref that has the commit, oldest first.
    pub runs: Vec<StatusRun>,
    /// The position in the events at which the last run was added.
    pub seq: u64,
    pub changed_at: Timestamp,
    /// The status of a file without a run. Such a row has no `runs`.
    pub mark: Option<StatusMark>,
}

layout! {
    CommitStatus;
    fixed: repo sha path [is_of_pull_request] runs seq changed_at;
    4 since V6: mark;
}

#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct StatusMark {
    pub mark: Mark,
    /// The branch or tag of a push.
    pub reference: Option<Text>,
    pub pr: Option<u64>,
}

/// Why a file has no run for a commit. The value is stored, so add new variants only at the end.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Serialize, Deserialize)]
pub enum Mark {
    Skipped,
    AwaitingApproval,
    /// The target branch of the pull request has the file, but its head does not.
    MissingFile,
    /// Ends [`Mark::AwaitingApproval`].
    SkippedAfterApproval,
}

#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct StatusRun {
    pub run: RunId,
    pub branch: Option<Text>,
    pub tag: Option<Text>,
    pub pr: Option<u64>,
    pub trust: Trust,
    pub is_reported: bool,
}

impl CommitStatus {
    /// Keys begin with one of these, so a search for open statuses passes no others.
    pub(crate) const OPEN: &str = "open ";
    pub(crate) const REPORTED: &str = "reported ";

    pub(crate) fn key(&self, stage: &str) -> Text {
        let kind = match &self.mark {
            Some(StatusMark { pr: Some(number), .. }) => format!("#{number}"),
            Some(StatusMark { reference, .. }) => format!("@{}", reference.as_deref().unwrap_or_default()),
            None => format!("{}", u8::from(self.is_of_pull_request)),
        };
        format!("{stage}{} {} {kind} {}", self.repo, self.sha, self.path).into()
    }
}

impl State {
    /// The statuses whose final state the host has not accepted yet, with their keys.
    pub fn open_statuses(&self) -> Vec<(Text, Arc<CommitStatus>)> {
        let open = self.statuses_below(CommitStatus::OPEN.into());
        open.filter_map(|(key, _)| Some((key.clone(), self.statuses.share(key)?))).collect()
    }

    pub(crate) fn statuses_below(&self, prefix: Text) -> impl Iterator<Item = (&Text, &CommitStatus)> {
        self.statuses.range(prefix.clone()..).take_while(move |(key, _)| key.starts_with(&*prefix))
    }
}
