//! `orc cluster backup --files`: saves the state, and then every file that this state lists. If the cluster deletes
//! such a file meanwhile, the command saves a newer state, for which only the newest files remain to be fetched.

use std::{
    cell::{Cell, RefCell},
    collections::{BTreeMap, BTreeSet},
    io,
    path::{Path, PathBuf},
};

use futures::{StreamExt, TryStreamExt, stream};
use indicatif::HumanBytes;
use orc_client::{Cluster, Error, wire::codes};
use orc_domain::{Artifact, ArtifactId, ArtifactKind};
use orc_workflow::text::is_dash;
use serde::Serialize;
use tokio::{fs, io::AsyncWriteExt};

use super::{
    backup::{self, BackupArgs, blocking, folder_failure, is_disk_full},
    backup_series::{COPIES, MANIFEST, Name, STATE, Series, remove_all_but},
};
use crate::{
    BackupSummary, Failure, Global, NodeProcess, Out, args::values::counted, interrupted, output::note,
};

const ROUNDS_MAX: usize = 3;
const FILES_IN_FLIGHT: usize = 4;
const DOWNLOADS_PER_FILE_MAX: usize = 2;
/// After this many failures in a row the cluster is probably down, and each further download would wait for it.
const FAILURES_MAX: usize = 12;

/// The file `manifest.json`, and the JSON output of the command.
#[derive(Serialize)]
#[serde(rename_all = "camelCase")]
struct Manifest {
    complete: bool,
    #[serde(flatten)]
    summary: BackupSummary,
    files: usize,
    file_bytes: u64,
    files_in_s3: usize,
    /// The cluster has these files, or had them when the backup began.
    missing: Vec<Omission>,
    /// The saved state already lists these files as lost.
    lost: Vec<Omission>,
}

#[derive(Serialize)]
struct Omission {
    id: String,
    what: String,
    reason: String,
}

#[derive(Serialize)]
struct Output<'a> {
    folder: &'a Path,
    deleted: &'a [PathBuf],
    #[serde(flatten)]
    manifest: &'a Manifest,
}

/// Why a backup lacks a file.
enum Lack {
    /// The cluster has deleted it since the state was saved.
    Deleted,
    Lost,
    Failed(String),
}

pub(super) async fn run(
    global: &Global,
    out: &Out,
    cluster: &Cluster,
    node: &'static dyn NodeProcess,
    args: &BackupArgs,
) -> Result<(), Failure> {
    if is_dash(&args.file) || args.file.is_file() {
        return Err(Failure::Usage(format!(
            "--files writes into a folder, and {} is none",
            args.file.display()
        )));
    }
    let series = Series::open(&args.file)?;
    let keep = args.keep.map(|keep| keep as usize);
    // A lower --keep makes room for this backup. A stale state may be older than the backups that would go.
    let mut deleted = match keep.filter(|_| !args.stale) {
        Some(keep) => series.prune_surplus(&cluster.status().await?.cluster_id, keep)?,
        None => Vec::new(),
    };
    let make = async {
        let (folder, earlier) = (series.begin()?, series.earlier_copies()?);
        let saver =
            Saver { cluster, node, folder, earlier, saved: RefCell::default(), failures: Cell::new(0) };
        let manifest = saver.save(global, out, args.stale).await?;
        let name = Name::new(&manifest.summary, manifest.complete);
        let json = serde_json::to_vec_pretty(&manifest).map_err(Failure::serialization)?;
        Ok::<_, Failure>((series.finish(&name, &json)?, name, manifest))
    };
    let made = tokio::select! {
        made = make => made,
        () = interrupted() => {
            note("interrupted: the next backup reuses the files that have arrived");
            return Err(Failure::Interrupted);
        }
    };
    let (folder, name, manifest) = match made {
        Err(failure) if is_disk_full(&failure) => {
            series.discard_unfinished()?;
            let advice = "lower --keep, enlarge the volume, or delete the backups of earlier clusters";
            return Err(failure.advise(advice.to_owned()));
        }
        made => made?,
    };
    if let Some(keep) = keep {
        deleted.extend(series.prune(&name, keep)?);
    }
    report(out, &Output { folder: &folder, deleted: &deleted, manifest: &manifest })
}

fn report(out: &Out, output: &Output<'_>) -> Result<(), Failure> {
    let (manifest, folder) = (output.manifest, output.folder.display());
    let files = |count: usize| counted(count, "file", "files");
    out.item(output, &folder.to_string(), || {
        let BackupSummary { rev, cluster_id, .. } = &manifest.summary;
        format!(
            "{folder}: rev {rev} of cluster {cluster_id} · {} · {}",
            files(manifest.files),
            HumanBytes(manifest.file_bytes)
        )
    })?;
    for path in output.deleted {
        out.hint(&format!("deleted {}", path.display()));
    }
    if manifest.files_in_s3 > 0 {
        note(&format!(
            "warning: the backup lacks {} in S3: back up the bucket too",
            files(manifest.files_in_s3)
        ));
    }
    if !manifest.lost.is_empty() {
        note(&format!(
            "warning: the cluster had already lost {}: see {MANIFEST}",
            files(manifest.lost.len())
        ));
    }
    let Some(Omission { what, reason, .. }) = manifest.missing.first() else { return Ok(()) };
    let count = files(manifest.missing.len());
    let failure =
        Failure::Unexpected(format!("the backup is incomplete: it lacks {count}, such as {what}: {reason}"));
    Err(failure.advise(format!("{folder}/{MANIFEST} lists them; check `orc doctor`, and repeat the backup")))
}

/// Fills the folder of one backup.
struct Saver<'a> {
    cluster: &'a Cluster,
    node: &'static dyn NodeProcess,
    folder: PathBuf,
    earlier: Vec<PathBuf>,
    /// The blobs whose copies are verified and durable.
    saved: RefCell<BTreeSet<ArtifactId>>,
    /// The number of downloads that have failed in a row.
    failures: Cell<usize>,
}

impl Saver<'_> {
    async fn save(&self, global: &Global, out: &Out, is_stale: bool) -> Result<Manifest, Failure> {
        let (node, mut round) = (self.node, 1);
        loop {
            let (state, scratch) = (self.folder.join(STATE), self.folder.join("scratch"));
            let summary = backup::write(global, out, self.cluster, node, &state, is_stale).await?;
            let rows = blocking(move || node.list_backup_files(&state, &scratch)).await??;
            let blobs: BTreeMap<ArtifactId, &Artifact> =
                rows.iter().map(|file| (file.blob(), file)).collect();
            let (on_disks, in_s3): (Vec<&Artifact>, Vec<&Artifact>) =
                blobs.values().partition(|file| file.nodes().is_some());
            let saves = stream::iter(&on_disks)
                .map(async |file| Ok::<_, Failure>(self.save_file(file).await?.map(|lack| (*file, lack))));
            let lacks: Vec<_> = saves.buffer_unordered(FILES_IN_FLIGHT).try_collect().await?;
            let lacks: Vec<(&Artifact, Lack)> = lacks.into_iter().flatten().collect();
            // A newer state could list a file as lost that failed just now, and so hide that failure.
            let has = |is_wanted: fn(&Lack) -> bool| lacks.iter().any(|(_, lack)| is_wanted(lack));
            if round < ROUNDS_MAX
                && has(|lack| matches!(lack, Lack::Deleted))
                && !has(|lack| matches!(lack, Lack::Failed(_)))
            {
                round += 1;
                continue;
            }
            let mut saved = self.saved.take();
            saved.retain(|blob| blobs.contains_key(blob));
            remove_all_but(&self.folder.join(COPIES), |name| {
                name.parse().is_ok_and(|blob| saved.contains(&blob))
            })?;
            let (lost, missing): (Vec<_>, Vec<_>) =
                lacks.into_iter().partition(|(_, lack)| matches!(lack, Lack::Lost));
            return Ok(Manifest {
                complete: missing.is_empty(),
                summary,
                files: saved.len(),
                file_bytes: saved.iter().map(|blob| blobs[blob].blob_bytes()).sum(),
                files_in_s3: in_s3.len(),
                missing: missing.into_iter().map(omission).collect(),
                lost: lost.into_iter().map(omission).collect(),
            });
        }
    }

    /// Fails only if the folder cannot be written.
    async fn save_file(&self, file: &Artifact) -> Result<Option<Lack>, Failure> {
        let (blob, path) = (file.blob(), self.folder.join(COPIES).join(file.blob().to_string()));
        let is_saved = self.saved.borrow().contains(&blob);
        let lack = if is_saved || self.reuse(file, &path).await? {
            None
        } else if file.is_lost() {
            Some(Lack::Lost)
        } else {
            self.fetch(file, &path).await?
        };
        self.saved.borrow_mut().extend(lack.is_none().then_some(blob));
        Ok(lack)
    }

    /// Takes the copy of an interrupted command, or that of an earlier backup.
    async fn reuse(&self, file: &Artifact, path: &Path) -> Result<bool, Failure> {
        if self.verify(file, path).await?.is_ok() {
            return Ok(true);
        }
        remove(path).await?;
        for source in self.earlier.iter().map(|folder| folder.join(file.blob().to_string())) {
            if link_or_copy(&source, path).await? {
                let Err(error) = self.verify(file, path).await? else { return Ok(true) };
                note(&format!("warning: {} of an earlier backup is damaged: {error}", source.display()));
                remove(path).await?;
                if !file.is_lost() {
                    break;
                }
            }
        }
        Ok(false)
    }

    async fn fetch(&self, file: &Artifact, path: &Path) -> Result<Option<Lack>, Failure> {
        let mut reason = format!("it was skipped after {FAILURES_MAX} failed downloads in a row");
        for _ in (0..DOWNLOADS_PER_FILE_MAX).take_while(|_| self.failures.get() < FAILURES_MAX) {
            reason = match self.download(file, path).await? {
                Ok(()) => match self.verify(file, path).await? {
                    Ok(()) => {
                        self.failures.set(0);
                        return Ok(None);
                    }
                    Err(error) => error.to_string(),
                },
                Err(error) if error.code() == codes::NOT_FOUND => return Ok(Some(Lack::Deleted)),
                Err(error) if error.code() == codes::ARTIFACT_LOST => {
                    return Ok(Some(Lack::Failed(error.to_string())));
                }
                Err(error) => {
                    self.failures.update(|count| count + 1);
                    error.to_string()
                }
            };
        }
        Ok(Some(Lack::Failed(reason)))
    }

    /// The outer error concerns the folder, and the inner one the cluster.
    async fn download(&self, file: &Artifact, path: &Path) -> Result<Result<(), Error>, Failure> {
        let mut download = match self.cluster.backup_file(&file.blob().to_string()).await {
            Ok(download) => download,
            Err(error) => return Ok(Err(error)),
        };
        // The path may be a link into an earlier backup, which must not be overwritten.
        remove(path).await?;
        let failed = |error| folder_failure(path, &error);
        let mut to =
            fs::File::options().write(true).create_new(true).mode(0o600).open(path).await.map_err(failed)?;
        loop {
            match download.next_piece().await {
                Ok(Some(piece)) => to.write_all(&piece).await.map_err(failed)?,
                Ok(None) => return to.flush().await.map(Ok).map_err(failed),
                Err(error) => return Ok(Err(error)),
            }
        }
    }

    async fn verify(&self, file: &Artifact, path: &Path) -> Result<io::Result<()>, Failure> {
        let (node, file, path) = (self.node, file.clone(), path.to_owned());
        blocking(move || node.verify_copy(&path, &file)).await
    }
}

/// Some file systems have no hard links. Returns `false` if the source is missing or unreadable.
async fn link_or_copy(source: &Path, path: &Path) -> Result<bool, Failure> {
    if fs::hard_link(source, path).await.is_ok() {
        return Ok(true);
    }
    let Err(error) = fs::copy(source, path).await else {
        return Ok(true);
    };
    remove(path).await?;
    let failure = folder_failure(path, &error);
    if is_disk_full(&failure) { Err(failure) } else { Ok(false) }
}

async fn remove(path: &Path) -> Result<(), Failure> {
    match fs::remove_file(path).await {
        Err(error) if error.kind() != io::ErrorKind::NotFound => Err(Failure::file(path, &error)),
        Ok(()) | Err(_) => Ok(()),
    }
}

fn omission((file, lack): (&Artifact, Lack)) -> Omission {
    let (name, run) = (&file.upload.name, file.run);
    let what = match file.upload.kind {
        ArtifactKind::Artifact => format!("the artifact `{name}` of {run}"),
        ArtifactKind::Cache => format!("the cache `{name}`"),
        ArtifactKind::Logs => "a bundle of logs".to_owned(),
        ArtifactKind::Checkpoint => format!("a checkpoint of {run}"),
    };
    let reason = match lack {
        Lack::Deleted => {
            "the cluster deleted it during the backup, or its nodes are older than this command".to_owned()
        }
        Lack::Lost => "no node has a copy".to_owned(),
        Lack::Failed(reason) => reason,
    };
    Omission { id: file.blob().to_string(), what, reason }
}
