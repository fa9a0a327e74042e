//! `GET /workspaces`: the folders that workers must keep.

use std::sync::Arc;

use orc_api::{WorkspacePage, WorkspaceView, WorkspacesQuery, codes};
use orc_domain::{Text, Workspace, WorkspaceStatus};

use crate::{
    Gateway,
    access::Need,
    http::{
        call::Call,
        paging,
        problem::Refusal,
        reply::{Answered, Reply},
    },
    render,
};

/// The read is never stale, because workers delete the folders that the answer omits.
pub async fn list(gateway: Arc<Gateway>, call: Call) -> Answered {
    let query: WorkspacesQuery = call.query()?;
    // A worker also cleans up after the dead workers of its machine, so the disk may belong to no component.
    if query.disk.is_none() && !call.caller.has(Need::Read) {
        let refusal = Refusal::new(codes::FORBIDDEN, "a worker may list only the workspaces of one disk");
        gateway.deny(&call.caller, refusal.hint("add ?disk=ID, or use a token with the role `viewer`"))?;
    }
    let limit = paging::limit(query.limit)?;
    let after = query.cursor.as_deref().map(position).transpose()?;
    gateway.cluster.read_barrier().await?;
    let rows = gateway.cluster.workspace_folders(query.disk, after, limit).await?;
    let last = rows.last().filter(|_| rows.len() == limit);
    let mut page = WorkspacePage::default();
    page.cluster_id = gateway.cluster.replica().cluster().to_string();
    page.items = rows.iter().map(|(workspace, status)| view(workspace, *status)).collect();
    page.next_cursor = last.and_then(|(last, _)| Some(format!("{}.{}", last.id, last.disk.as_ref()?)));
    let run = query.check_run.map(|id| gateway.cluster.run(&id.parse().ok()?));
    page.is_run_live = run.map(|run| run.is_some_and(|run| run.ended_at.is_none()));
    Ok(Reply::json(&page))
}

/// Returns the disk and the id in a cursor.
fn position(cursor: &str) -> Result<(Text, Text), Refusal> {
    let position = cursor.split_once('.').map(|(id, disk)| (disk.into(), id.into()));
    position.ok_or_else(|| Refusal::bad_request("in the query: `cursor` is not the `nextCursor` of a page"))
}

pub fn view(workspace: &Workspace, status: WorkspaceStatus) -> WorkspaceView {
    let mut view = WorkspaceView::default();
    view.id = workspace.id.to_string();
    view.name = workspace.key.name.to_string();
    view.run_id = workspace.key.run.to_string();
    view.status = status.name().into();
    view.disk = workspace.disk.as_ref().map(ToString::to_string);
    view.worker = workspace.worker.as_ref().map(ToString::to_string);
    view.expires_at = workspace.expires_at.map(render::time);
    view
}
