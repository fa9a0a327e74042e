//! Stores the seal of a job, and restores it at the job's old path. See decision 115.

use std::pin::pin;
use std::time::{Duration, Instant};

use futures::FutureExt;
use orc_client::wire::setup::WorkspaceOrder;
use orc_client::wire::{self, LogStream, Raw, codes};
use orc_client::{TaskCtx, TaskError};

use super::chain::Chain;
use super::links::{LinkedFolder, download_all};
use super::{Area, NOTES, StoredFolder, WORKSPACE_LOST, download, find};
use crate::files::until_dropped;
use crate::setup::{files_failed, turn_to_unpack, unless_cancelled};
use crate::{Workdir, Workspace, Workspaces};

/// How often the cluster learns that the clock of a step stands still.
const CLOCK_REPORT_INTERVAL: Duration = Duration::from_secs(2);

/// The work of an attempt that belongs to no step.
pub(crate) async fn store(ctx: &TaskCtx, workdir: &Workdir) -> Result<Raw, TaskError> {
    let began = Instant::now();
    let stored = async {
        let missing = || TaskError::permanent(WORKSPACE_LOST, "the attempt has no workspace");
        let workspace = workdir.await_workspace(ctx).await?.ok_or_else(missing)?;
        let folder = StoredFolder::of(&workspace);
        folder.identity().await.map_err(files_failed)?;
        let _turn = turn_to_unpack(&folder.private).await;
        unless_cancelled(ctx, folder.upload_state(ctx, false)).await?
    };
    let stored = stored.await;
    match &stored {
        Ok(()) => log(ctx, format!("Sealed the job in {:.2} s", began.elapsed().as_secs_f64())),
        Err(_) if ctx.is_cancelled() => {}
        Err(error) => {
            log(ctx, format!("Warning: the job has no seal, and so needs this worker: {}", error.message))
        }
    }
    stored.map(|()| wire::raw(&()).expect("null is valid JSON"))
}

/// Fills a new workspace. That does not count towards the step's `timeout`. `held` lasts until the last write.
pub(super) async fn restore(
    ctx: &TaskCtx,
    workspaces: &Workspaces,
    order: &WorkspaceOrder,
    empty: Workspace,
    held: impl Send + 'static,
) -> Result<Workspace, TaskError> {
    let mut restoring = pin!(ctx.without_clock(fill(ctx, workspaces, order, empty, held).boxed()));
    let report = async {
        loop {
            tokio::time::sleep(CLOCK_REPORT_INTERVAL).await;
            ctx.reach_cluster().await;
        }
    };
    tokio::select! {
        restored = &mut restoring => restored,
        () = report => unreachable!("the reports do not end"),
    }
}

async fn fill(
    ctx: &TaskCtx,
    workspaces: &Workspaces,
    order: &WorkspaceOrder,
    empty: Workspace,
    held: impl Send + 'static,
) -> Result<Workspace, TaskError> {
    let (began, found, private) = (Instant::now(), find(ctx, None).await?, empty.private.clone());
    if found.base.is_none() || found.folder_chain.is_empty() {
        return Err(TaskError::permanent(codes::ARTIFACT_LOST, "the cluster has lost a part of its seal"));
    }
    let links = download_all(ctx, &found.folder_chain, &private).await?;
    let files = links.clone();
    let linked = until_dropped(move |_| LinkedFolder::open(&files)).await.map_err(files_failed)?;
    let mut archives = Vec::new();
    for cache in linked.job.iter().flat_map(|job| &job.caches) {
        archives.push(download(ctx, &cache.origin.file, &private).await.map_err(cache_lost)?);
    }
    let head = linked.job.as_ref().map(|job| job.head.clone());
    let seen = head.as_ref().filter(|head| head.temp.is_some()).map(|head| head.root.clone());
    drop(empty);
    workspaces.claim_path(&order.id, seen.as_deref()).map_err(files_failed)?;
    let mut order = order.clone();
    order.create = true;
    let workspace = workspaces.enter_when_free(ctx, &order, None).await?;
    let folder = StoredFolder::of(&workspace);
    for super::job::UnchangedTool(area, name, exact) in linked.job.iter().flat_map(|job| &job.head.tools) {
        let Some(copies) = area.path(&folder) else { continue };
        crate::toolchains::reinstall(ctx, workspaces, &copies, name, exact, *area == Area::ConfinedTools)
            .boxed()
            .await?;
    }
    let checkout = match &linked.omitted {
        Some(omitted) => Some(omitted.origin.repeat(ctx, &private, workspaces.copies()).boxed().await?),
        None => None,
    };
    let held = linked.unpack_job(&folder, checkout, Some(archives), held).await.map_err(files_failed)?;
    // Without notes, the next link would replace the earlier seals.
    let adopt = move |_: &dyn Fn() -> bool| {
        let _held = held;
        Chain::adopt(&private.join(NOTES), &found.folder_chain, &links)
    };
    until_dropped(adopt).await.ok();
    log(ctx, format!("Restored the folder from its seal in {:.2} s", began.elapsed().as_secs_f64()));
    for warning in head.map(|head| head.warnings(&folder)).unwrap_or_default() {
        log(ctx, format!("Warning: {warning}"));
    }
    Ok(workspace)
}

fn cache_lost(error: TaskError) -> TaskError {
    if error.retryable {
        return error;
    }
    TaskError::permanent(
        codes::ARTIFACT_LOST,
        format!("a cache on which its seal builds is gone: {}", error.message),
    )
}

fn log(ctx: &TaskCtx, line: String) {
    ctx.log_to(&LogStream::System, line);
}
