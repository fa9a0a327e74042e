//! Stores a folder in the cluster, and rebuilds it on any worker. See decision 077.

mod archive;
mod attributes;
mod caches;
mod chain;
mod commit;
mod delta;
pub(crate) mod effects;
mod git_index;
mod hard_links;
mod job;
mod links;
pub(crate) mod seal;
#[cfg(test)]
pub(crate) mod tests;

use std::fs::File;
use std::io::{self, BufReader, Read, Seek};
use std::path::{Path, PathBuf};
use std::time::{Duration, Instant, SystemTime};

use futures::FutureExt;
use orc_client::wire::setup::WorkspaceOrder;
use orc_client::wire::{ArtifactRef, Checkpoint, LogStream, codes};
use orc_client::{Artifacts, TaskCtx, TaskError, Upload};
use tempfile::NamedTempFile;

use self::archive::{BASE_LIST, Packed, remove};
pub(crate) use self::archive::{check_size, read_optional, read_section, write_section, write_whole};
pub(crate) use self::caches::CacheOrigin;
pub(crate) use self::commit::Origin;
pub(crate) use self::git_index::follow_moves;
#[cfg(any(test, feature = "fuzzing"))]
pub(crate) use self::git_index::fuzz_index;
pub(crate) use self::job::{Area, MARK as SEALED_MARK};
use self::links::LinkedFolder;
pub(crate) use self::links::{download_conversation, upload_conversation};
use crate::files::{decompressed, file_pieces, until_dropped};
use crate::setup::{files_failed, transfer_failed, turn_to_unpack};
use crate::store_outage::{Work, in_spare_time, out_of_time, time_for_uploads, wait_out};
use crate::workspaces::copies::Copies;
use crate::{Workspace, Workspaces};

/// The private file with a random name for the folder and its copies. Only a folder with checkpoints has it.
const IDENTITY: &str = "identity";
/// The private folder with the notes about the links of a folder.
const NOTES: &str = "checkpoint-links";
const WORKSPACE_LOST: &str = "WORKSPACE_LOST";
/// How often a folder is read if it changes meanwhile.
const READS_MAX: usize = 3;

#[derive(Clone, Copy, Debug)]
pub(crate) struct Settings {
    /// The shortest time between two checkpoints of a working agent.
    pub(crate) interval: Duration,
    /// The limit for the files of a folder, and for those of an agent's home.
    pub(crate) bytes_max: u64,
}

impl Default for Settings {
    fn default() -> Self {
        Self { interval: Duration::from_secs(30), bytes_max: 1 << 30 }
    }
}

/// A workspace, or the temporary folder of an agent.
#[derive(Clone)]
pub(crate) struct StoredFolder {
    pub(crate) root: PathBuf,
    /// The worker's own files about the folder.
    pub(crate) private: PathBuf,
    pub(crate) bytes_max: u64,
}

impl StoredFolder {
    fn of(workspace: &Workspace) -> Self {
        let (root, private) = (workspace.path().to_owned(), workspace.private.clone());
        Self { root, private, bytes_max: workspace.checkpoint_bytes_max }
    }

    pub(crate) async fn identity(&self) -> io::Result<String> {
        let (_turn, path) = (turn_to_unpack(&self.private).await, self.private.join(IDENTITY));
        if !path.try_exists()? {
            write_whole(&path, crate::random_name().as_bytes())?;
        }
        std::fs::read_to_string(path)
    }

    /// When the folder got its identity. Each restored copy has another time.
    pub(crate) fn identified_at(&self) -> io::Result<SystemTime> {
        std::fs::metadata(self.private.join(IDENTITY))?.modified()
    }

    /// Stores the folder. If it cannot be packed, the result is a warning, and only a job keeps its older state.
    /// `is_final` says that the attempt will write no more.
    pub(crate) async fn save(&self, ctx: &TaskCtx, is_final: bool) -> Result<Option<String>, TaskError> {
        let _turn = turn_to_unpack(&self.private).await;
        match Box::pin(self.upload_state(ctx, is_final)).await {
            Err(error) if !error.retryable => {
                remove(&self.private.join(BASE_LIST)).map_err(files_failed)?;
                let note = NamedTempFile::new_in(&self.private).map_err(files_failed)?;
                std::fs::write(note.path(), &error.message).map_err(files_failed)?;
                upload(ctx, "/unsaved", note.path()).await?;
                Ok(Some(format!("the folder cannot move to another worker, because {}", error.message)))
            }
            saved => saved.map(|()| None),
        }
    }

    async fn upload_state(&self, ctx: &TaskCtx, is_final: bool) -> Result<(), TaskError> {
        self.check_tools(ctx).await?;
        caches::forget_missing(ctx, &self.private).await?;
        let name = if is_final { "/final" } else { "/changes" };
        let (notes, folder) = (self.private.join(NOTES), self.clone());
        let linked = links::store(
            ctx,
            name,
            &notes,
            |found| found.folder_chain,
            move |chain, is_cancelled| {
                remove(&folder.private.join(BASE_LIST))?;
                links::pack_folder(&folder, chain, is_cancelled)
            },
        );
        if linked.await? {
            return Ok(());
        }
        let mut packed = self.pack(true).await?;
        if let Some(list) = packed.base_list.take() {
            // After an interrupted upload, it is unknown which base the cluster has.
            remove(&self.private.join(BASE_LIST)).map_err(files_failed)?;
            upload(ctx, "/base", packed.file.path()).await?;
            write_whole(&self.private.join(BASE_LIST), &list).map_err(files_failed)?;
            if !is_final {
                return Ok(());
            }
            packed = self.pack(false).await?;
        }
        upload(ctx, name, packed.file.path()).await
    }

    /// Fails if a workspace would lose packages on another worker. A seal holds them, and without a workspace no later
    /// step needs them.
    async fn check_tools(&self, ctx: &TaskCtx) -> Result<(), TaskError> {
        let order = ctx.setup().and_then(|setup| setup.workspace.as_ref());
        let Some(order) = order.filter(|order| !order.sealed) else { return Ok(()) };
        let (folder, is_repeated) = (self.clone(), order.recorded);
        let checked = until_dropped(move |is_cancelled| {
            // A job repeats the scripts before its first checkpoint, which has made the identity.
            let since = match is_repeated {
                true => folder.identified_at()?,
                false => SystemTime::UNIX_EPOCH,
            };
            crate::toolchains::check_unchanged(&folder, since, is_cancelled)
        });
        checked.await.map_err(files_failed)
    }

    async fn pack(&self, may_rebase: bool) -> Result<Packed, TaskError> {
        let folder = self.clone();
        read_steadily(move |is_cancelled| archive::pack(&folder, may_rebase, is_cancelled)).await
    }

    /// Replaces the content of the folder. `held` lasts until the last write, even if the future is dropped.
    pub(crate) async fn restore(
        &self,
        ctx: &TaskCtx,
        found: &Checkpoint,
        copies: Option<Copies>,
        held: impl Send + 'static,
    ) -> Result<(), TaskError> {
        let missing = || TaskError::permanent(codes::ARTIFACT_LOST, "the folder has no current checkpoint");
        let (began, base) = (Instant::now(), found.base.as_ref().ok_or_else(missing)?);
        if found.folder_chain.is_empty() {
            let base = BufReader::new(download(ctx, base, &self.private).await?);
            let changes = match &found.changes {
                Some(changes) => Some(BufReader::new(download(ctx, changes, &self.private).await?)),
                None => None,
            };
            let folder = self.clone();
            let unpacked = until_dropped(move |_| {
                let _held = held;
                archive::unpack(&folder, base, changes, || Ok(()), || Ok(()))
            });
            unpacked.await.map_err(files_failed)?;
        } else {
            let links = links::download_all(ctx, &found.folder_chain, &self.private).await?;
            let linked = until_dropped(move |_| LinkedFolder::open(&links)).await.map_err(files_failed)?;
            let checkout = match &linked.omitted {
                Some(omitted) => Some(omitted.origin.repeat(ctx, &self.private, copies).boxed().await?),
                None => None,
            };
            linked.unpack(self, checkout, held).await.map_err(files_failed)?;
        }
        let seconds = began.elapsed().as_secs_f64();
        ctx.log_to(&LogStream::System, format!("Restored the folder from its checkpoint in {seconds:.2} s"));
        Ok(())
    }
}

/// Packs on another thread, and begins again if the files change meanwhile.
async fn read_steadily<T: Send + 'static>(
    pack: impl Fn(&dyn Fn() -> bool) -> io::Result<T> + Send + 'static,
) -> Result<T, TaskError> {
    let packed = until_dropped(move |is_cancelled| {
        for _ in 1..READS_MAX {
            match pack(is_cancelled) {
                Err(error) if matches!(error.kind(), io::ErrorKind::Other | io::ErrorKind::NotFound) => {}
                packed => return packed,
            }
        }
        pack(is_cancelled)
    });
    packed.await.map_err(files_failed)
}

/// Enters a workspace that has a checkpoint, and rebuilds it if this worker lacks its files.
pub(crate) async fn enter(
    ctx: &TaskCtx,
    workspaces: &Workspaces,
    order: &WorkspaceOrder,
) -> Result<Workspace, TaskError> {
    let turn = turn_to_unpack(Path::new(&order.id)).await;
    let workspace = match workspaces.enter_when_free(ctx, order, None).await {
        Err(error) if error.code == WORKSPACE_LOST => {
            let mut order = order.clone();
            order.create = true;
            let workspace = workspaces.enter_when_free(ctx, &order, None).await?;
            remove(&workspace.private.join(IDENTITY)).map_err(files_failed)?;
            workspace
        }
        entered => entered?,
    };
    if workspace.private.join(IDENTITY).try_exists().map_err(files_failed)? {
        return Ok(workspace);
    }
    let restored = if order.sealed {
        seal::restore(ctx, workspaces, order, workspace, turn).await
    } else {
        let (folder, found) = (StoredFolder::of(&workspace), find(ctx, None).await?);
        folder.restore(ctx, &found, workspaces.copies(), turn).await.map(|()| workspace)
    };
    match restored {
        Err(error) if error.code == codes::ARTIFACT_LOST => {
            let message =
                format!("the workspace is not on this worker, and cannot be restored: {}", error.message);
            Err(TaskError::permanent(WORKSPACE_LOST, message))
        }
        Err(error) if order.sealed && !crate::faults::is_of_worker(ctx, &error) => {
            let advice = "A retry needs the same seal, and `orc runs rerun` does not";
            let message = format!("its worker cannot restore it: {}. {advice}", error.message);
            Err(TaskError::new(WORKSPACE_LOST, message))
        }
        restored => restored,
    }
}

pub(crate) fn is_sealed(ctx: &TaskCtx) -> bool {
    ctx.setup().and_then(|setup| setup.workspace.as_ref()).is_some_and(|order| order.sealed)
}

/// Whether the attempt belongs to a job that can start again after a loss. Its agents need checkpoints.
pub(crate) fn is_recorded(ctx: &TaskCtx) -> bool {
    ctx.setup().and_then(|setup| setup.workspace.as_ref()).is_some_and(|order| order.recorded)
}

/// Updates the checkpoint of a workspace at the end of a step. A failure only keeps the workspace from moving.
pub(crate) async fn after_step(ctx: &TaskCtx, workspace: Option<&Workspace>) {
    if is_recorded(ctx) && ctx.action() != "agent" {
        return;
    }
    let stored = workspace.filter(|workspace| workspace.private.join(IDENTITY).exists());
    let Some(folder) = stored.map(StoredFolder::of) else { return };
    let saving = tokio::time::timeout(time_for_uploads(ctx), Box::pin(folder.save(ctx, true)));
    let saved = tokio::select! {
        biased;
        () = ctx.cancelled() => return,
        saved = ctx.alive_while(saving) => saved.unwrap_or_else(|_| Err(out_of_time())),
    };
    let failed =
        |error: TaskError| Some(format!("the workspace's checkpoint was not stored: {}", error.message));
    if let Some(warning) = saved.unwrap_or_else(failed) {
        ctx.log_to(&LogStream::System, format!("Warning: {warning}"));
    }
}

pub(crate) async fn find(ctx: &TaskCtx, session: Option<&str>) -> Result<Checkpoint, TaskError> {
    Box::pin(store(ctx)?.find_checkpoint(ctx.task_id(), ctx.token(), session)).await.map_err(transfer_failed)
}

pub(crate) async fn upload(ctx: &TaskCtx, name: &str, file: &Path) -> Result<(), TaskError> {
    send(ctx, Upload::checkpoint(ctx.task_id(), ctx.token(), name), file).await.map(drop)
}

/// Returns the id of the stored file.
async fn send(ctx: &TaskCtx, upload: Upload, file: &Path) -> Result<String, TaskError> {
    let (store, upload) = (store(ctx)?, upload.at_least(file.metadata().map_err(files_failed)?.len()));
    let sent = store.upload_compressed(&upload, |is_compressed| file_pieces(file, is_compressed));
    Ok(in_spare_time(ctx, Box::pin(sent)).await?.id)
}

/// Returns the verified content, in a file without a name on the disk of `folder`.
async fn download(ctx: &TaskCtx, file: &ArtifactRef, folder: &Path) -> Result<File, TaskError> {
    wait_out(ctx, Work::Pending, || download_once(ctx, file, folder)).await
}

async fn download_once(ctx: &TaskCtx, file: &ArtifactRef, folder: &Path) -> Result<File, TaskError> {
    let mut spooled = tokio::fs::File::from_std(tempfile::tempfile_in(folder).map_err(files_failed)?);
    let store = store(ctx)?;
    let described = Box::pin(store.get(&file.id)).await.ok();
    let compressed = described.and_then(|described| store.download_compressed(&described));
    let (is_compressed, bytes) = (compressed.is_some(), file.bytes);
    let mut download = compressed.unwrap_or_else(|| store.download(file));
    Box::pin(download.write_to(&mut spooled)).await.map_err(transfer_failed)?;
    let mut spooled = spooled.into_std().await;
    spooled.rewind().map_err(files_failed)?;
    if !is_compressed {
        return Ok(spooled);
    }
    let mut plain = tempfile::tempfile_in(folder).map_err(files_failed)?;
    let decoded = until_dropped(move |_| {
        io::copy(&mut decompressed(spooled)?.take(bytes), &mut plain)?;
        plain.rewind().map(|()| plain)
    });
    decoded.await.map_err(files_failed)
}

pub(crate) fn store(ctx: &TaskCtx) -> Result<Artifacts, TaskError> {
    let client =
        ctx.client().ok_or_else(|| TaskError::permanent("FILES_FAILED", "the attempt has no cluster"))?;
    Ok(client.artifacts())
}
