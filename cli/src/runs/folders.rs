//! Says where the files of a run are. The cluster knows only the worker, so the path is searched on this machine.

use std::path::PathBuf;

use orc_client::{
    Client,
    wire::{RunReport, WorkspaceView},
};
use orc_executors::Workspaces;

/// How many enclosing runs are searched for the workspace of a failed step.
const DEPTH_MAX: usize = 8;

pub(super) fn line(workspace: &WorkspaceView) -> String {
    let place = match (&workspace.worker, workspace.status.as_str(), workspace.expires_at) {
        (Some(worker), "lost", _) => format!("was lost on {worker}"),
        (None, "lost", _) => "was lost".to_owned(),
        (Some(worker), "away", _) => format!("is on {worker}, which is not connected"),
        (Some(worker), _, Some(until)) => {
            format!("is on {worker} until {until}, in {}", folder(&workspace.id))
        }
        (Some(worker), _, None) => format!("is on {worker}, in {}", folder(&workspace.id)),
        (None, ..) => "has no worker yet".to_owned(),
    };
    format!("workspace {} {place}", workspace.name)
}

fn folder(id: &str) -> String {
    let variable = |name: &str| std::env::var_os(name).filter(|path| !path.is_empty()).map(PathBuf::from);
    let of_dev = variable("ORC_DEV_DATA_DIR").unwrap_or_else(crate::dev::default_data_dir).join("workspaces");
    let bases = [Some(of_dev), variable("ORC_WORKER_WORKSPACES"), crate::worker::default_workspaces()];
    match bases.into_iter().flatten().find_map(|base| Workspaces::find(&base, id)) {
        Some(path) => path.display().to_string(),
        None => format!("*/{id} of that worker's folder for workspaces"),
    }
}

/// Describes the workspaces of the innermost run around the failed step that has any.
pub(super) async fn of_failed_step(client: &Client, report: &RunReport) -> Option<String> {
    let failed = report.failed_step.as_ref()?;
    let mut id = failed.run_id.clone();
    for _ in 0..DEPTH_MAX {
        let holder = client.runs().report(&id).await.ok()?;
        let workspaces = holder.pipeline.iter().flat_map(|pipeline| &pipeline.workspaces);
        let lines: Vec<String> = workspaces.map(line).collect();
        if !lines.is_empty() {
            return Some(format!("\nFiles of {}:\n  {}", failed.path, lines.join("\n  ")));
        }
        id = holder.run.parent?.run_id;
    }
    None
}
