//! An issue of GitLab may become confidential after its work has begun. That work must not be published.

use orc_domain::{Run, WorkItem};
use orc_internal::{
    git_host::{GitHosts, HostKind, Remote},
    json_text,
};
use serde_json::Value;

use crate::{replica::Cluster, repositories::RepositoryError};

/// Whether the run's file has accepted a confidential issue.
pub(in crate::repositories) fn is_accepted_by(run: &Run) -> bool {
    let trigger =
        run.origin.trigger.as_ref().and_then(|text| json_text::parse_stored::<Value>(text.as_str()).ok());
    trigger.is_some_and(|trigger| trigger["issue"]["confidential"] == true)
}

/// The number of a task's requirement, if that has become confidential. The task's agent gets its text.
pub(in crate::repositories) async fn hidden_requirement(
    cluster: &Cluster,
    hosts: &dyn GitHosts,
    remote: &Remote,
    task: &WorkItem,
) -> Result<Option<u64>, RepositoryError> {
    let may_be_hidden = remote.kind == HostKind::GitLab && remote.linear.is_none();
    let Some(id) = task.link.as_ref().and_then(|link| link.parent.issue()).filter(|_| may_be_hidden) else {
        return Ok(None);
    };
    if !hosts.issue(remote, id.number).await?.is_some_and(|issue| issue.confidential) {
        return Ok(None);
    }
    let last = super::parent_of(cluster, task).await?.and_then(|parent| parent.run).map(|run| run.id);
    let is_accepted = match last {
        Some(last) => cluster.find_run(last).await?.is_some_and(|run| is_accepted_by(&run)),
        None => false,
    };
    Ok((!is_accepted).then_some(id.number))
}
