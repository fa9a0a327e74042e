//! The work of agents on issues: when it may start, how people steer it, and what it has cost. See decision 120.
//!
//! The state has a [`WorkItem`] for each issue and file. The leader brings its ticket up to date whenever the issue, one
//! of its blockers or its run changes. It reads the tracker (`intake::steering`), applies the pure rules of [`steering`],
//! and stores the result. A delivery only names the issue, so a lost, late or repeated one has the same result.
//!
//! # From a label to a run
//!
//! 1. A writer's label, `/orc retry` or the approval of a plan puts a *request* into the ticket.
//! 2. A *hold* says why the request waits. The leader derives it anew with each read.
//! 3. A request without a hold gets a delivery, which reads all facts again and starts the run.
//! 4. The rules clear the request in the command that creates the run, so no request starts two runs.
//!
//! # Invariants
//!
//! - A run starts from a commit that contains the merges of all blockers, apart from those that a writer has waived.
//! - An agent gets only a text that a writer has vouched for. The label that a plan sets vouches for nothing.
//! - A comment counts as heard in the write that stores its effect. Its reply and a cancel come first, and can be repeated.
//! - A step pays for a further round, or merges, only after the leader has heard all commands (`actions::work`).
//!
//! The tracker may answer from a server that lags, and may date two changes with the same second.

pub(super) mod confidential;
pub(super) mod issue_facts;
pub(super) mod orders;
pub(super) mod plan_text;
pub(super) mod standing;
pub(super) mod steering;
mod views;

use orc_api::repo_actions::{LAND, PLAN};
use orc_domain::{HostKind, IssueId, RepositorySettings, State, Text, WorkItem, WorkKey, WorkOutcome};
use orc_raft::error::ReadError;

use crate::replica::Cluster;
pub use views::{WorkFilter, counted, figures, list};
pub(crate) use views::{count_waiting, main_model, totals_by};

pub(super) async fn item(cluster: &Cluster, key: WorkKey) -> Result<Option<WorkItem>, ReadError> {
    cluster.inspect(move |state: &State| state.work_item(&key).cloned()).await
}

/// The row of the requirement whose plan has this task.
pub(super) async fn parent_of(cluster: &Cluster, task: &WorkItem) -> Result<Option<WorkItem>, ReadError> {
    let Some(link) = &task.link else { return Ok(None) };
    item(cluster, link.parent.clone()).await
}

pub(super) async fn items_of_issue(
    cluster: &Cluster,
    repo: Text,
    id: IssueId,
) -> Result<Vec<WorkItem>, ReadError> {
    cluster.inspect(move |state: &State| state.work_items_of_issue(&repo, &id).cloned().collect()).await
}

/// The commits that the landed rows of an issue have put on their target.
pub(super) fn landed_commits(items: &[WorkItem]) -> Vec<Text> {
    let landed = items.iter().filter(|item| item.outcome() == Some(WorkOutcome::Landed));
    landed.flat_map(WorkItem::commits).cloned().collect()
}

/// These grants are the operator's consent to comments on issues, and to the commands in them.
pub(super) fn takes_commands(settings: &RepositorySettings) -> bool {
    settings.grants.names_action(LAND) || settings.grants.names_action(PLAN)
}

pub(super) fn pull_url(settings: &RepositorySettings, number: u64) -> String {
    let folder = match settings.host {
        HostKind::Gitea | HostKind::Git => "pulls",
        HostKind::GitHub => "pull",
        HostKind::GitLab => "-/merge_requests",
    };
    format!("{}/{folder}/{number}", settings.url)
}

/// A link that works in the git host's comments and in Linear's.
pub(super) fn pull_link(settings: &RepositorySettings, number: u64) -> String {
    format!("[#{number}]({})", pull_url(settings, number))
}
