//! Downloads and uploads the archives of an attempt, and logs their progress.

use std::io;
use std::pin::pin;
use std::sync::Arc;
use std::sync::atomic::{AtomicU64, Ordering};
use std::time::{Duration, Instant};

use orc_client::wire::{Artifact, ArtifactRef};
use orc_client::{TaskError, Upload};
use tokio::time::timeout;

use super::cache::{CachePart, is_provisional, unpack_failed};
use super::cache_notes::Agreement;
use super::{Prepared, files_failed, stopped, transfer_failed, turn_to_unpack};
use crate::files::{self, Content, FileTimes, Obtained, Packing, Selection, Source, UnpackError, Unpacked};

/// The time between two log lines about a long transfer.
const PROGRESS_INTERVAL: Duration = Duration::from_secs(5);
/// Without a description in this time, an artifact is downloaded in its plain form.
const DESCRIPTION_WITHIN: Duration = Duration::from_secs(5);

/// Where an archive is unpacked.
#[derive(Clone, Copy)]
pub(super) enum Destination<'a> {
    /// This folder inside the working directory.
    Files(&'a str),
    /// The folder of a cache, with the file that the node has found for it.
    Cache(&'a CachePart, &'a Artifact, Option<&'a FileTimes>),
}

impl Prepared<'_> {
    /// A step continues after a failed download of its cache, so a cache is verified before it is unpacked.
    pub(super) async fn download(
        &self,
        name: &str,
        file: &ArtifactRef,
        destination: Destination<'_>,
    ) -> Result<Unpacked, TaskError> {
        let shared = match destination {
            Destination::Cache(part, ..) => self.shared_folder_of(part),
            Destination::Files(_) => self.dir.root.as_path(),
        };
        let (began, progress) = (Instant::now(), AtomicU64::new(0));
        let described = match destination {
            Destination::Files(_) => self.unless_cancelled(self.describe(file)).await?,
            Destination::Cache(_, found, _) => Some(found.clone()),
        };
        let is_cache = matches!(destination, Destination::Cache(..));
        let work = Box::pin(async {
            let (content, obtained) =
                self.unless_cancelled(self.content(file, described.as_ref(), is_cache, &progress)).await??;
            if obtained == Obtained::Repaired {
                self.log(format!("Warning: this worker's copy of {name} was damaged, and has been replaced"));
            }
            let _turn = self.unless_cancelled(turn_to_unpack(shared)).await?;
            let (target, cache) = match destination {
                Destination::Files(path) => (self.open(path, true).map_err(files_failed)?, None),
                Destination::Cache(part, found, times) => {
                    let target = self.open_base(part.base, true).map_err(files_failed)?;
                    let cache = self.restoring(part, found, &target, times.cloned());
                    (target, Some(cache))
                }
            };
            let alone = cache.as_ref().filter(|cache| cache.is_absent).and_then(|cache| cache.before);
            match files::receive(content, target, cache, &progress, self.ctx.cancelled()).await {
                Ok(unpacked) => {
                    if let (Destination::Cache(part, found, times), Some(before)) = (destination, alone)
                        && !is_provisional(&found.name)
                    {
                        let selection = self.select(part.base, &part.patterns);
                        self.note_cache(part, selection, file.clone(), times, Agreement::Restored(before))
                            .await;
                    }
                    Ok((unpacked, obtained))
                }
                Err(_) if self.ctx.is_cancelled() => Err(stopped()),
                Err(UnpackError::Download(error)) => Err(transfer_failed(error)),
                Err(UnpackError::Files(error)) => Err(unpack_failed(error)),
            }
        });
        let total = described.as_ref().and_then(|file| file.stored_bytes).unwrap_or(file.bytes);
        let (unpacked, obtained) =
            self.with_progress(&format!("Downloading {name}"), total, &progress, work).await?;
        let note = if obtained == Obtained::Kept { ", from this worker's copy" } else { "" };
        self.log(format!("Downloaded {name}: {}{note}", summary(unpacked.entries, began)));
        Ok(unpacked)
    }

    /// Returns `None` unless the node confirms the reference and the right to read it. The download then reports why.
    async fn describe(&self, file: &ArtifactRef) -> Option<Artifact> {
        let store = self.ctx.client()?.artifacts();
        let described = timeout(DESCRIPTION_WITHIN, store.get(&file.id)).await.ok()?.ok()?;
        let is_lost = described.nodes.as_ref().is_some_and(Vec::is_empty);
        (described.reference() == *file && !is_lost).then_some(described)
    }

    async fn content(
        &self,
        file: &ArtifactRef,
        described: Option<&Artifact>,
        is_cache: bool,
        progress: &AtomicU64,
    ) -> Result<(Content, Obtained), TaskError> {
        let store = self.client()?.artifacts();
        let compressed = || store.download_compressed(described?);
        let download = || compressed().unwrap_or_else(|| store.download(file));
        let copy = match self.dir.copies.as_ref().zip(described) {
            Some((copies, file)) => files::open_copy(copies, file, is_cache, download(), progress)
                .await
                .map_err(transfer_failed)?,
            None => None,
        };
        let (source, obtained) = match copy {
            Some((copy, obtained)) => (Source::Verified(copy), obtained),
            None => (Source::Download(Box::new(download())), Obtained::Downloaded),
        };
        let floor = self.checked_out_at.filter(|_| !is_cache);
        Ok((
            Content { source, is_compressed: compressed().is_some(), bytes_max: file.bytes, floor },
            obtained,
        ))
    }

    /// Returns `None` if no file matches the paths. The argument of `upload` says whether the archive has hard links.
    pub(super) async fn upload(
        &self,
        name: &str,
        is_cache: bool,
        upload: impl FnOnce(bool) -> Upload,
        selection: io::Result<Selection>,
    ) -> Result<Option<ArtifactRef>, TaskError> {
        let began = Instant::now();
        let (selection, survey) =
            files::measure(selection.map_err(files_failed)?).await.map_err(files_failed)?;
        for warning in survey.warnings(name) {
            self.log(format!("Warning: {warning}"));
        }
        if !survey.has_files {
            return Ok(None);
        }
        let (store, upload) =
            (self.client()?.artifacts(), upload(survey.has_hard_links).at_least(survey.bytes));
        let progress = Arc::new(AtomicU64::new(0));
        let selection = selection.keeping_hard_links(survey.has_hard_links);
        let mut packing = Packing::new(selection, self.dir.copies.clone(), progress.clone());
        let work = Box::pin(store.upload_compressed(&upload, |is_compressed| packing.start(is_compressed)));
        let stored = self.with_progress(&format!("Uploading {name}"), survey.bytes, &progress, work).await;
        let stored = stored.map_err(transfer_failed)?;
        packing.keep_as(&stored, is_cache);
        self.log(format!("Uploaded {name}: {}", summary(survey.entries, began)));
        Ok(Some(stored.reference()))
    }

    async fn with_progress<T>(
        &self,
        title: &str,
        total: u64,
        done: &AtomicU64,
        work: impl Future<Output = T>,
    ) -> T {
        self.log(format!("{title} ({})", size(total)));
        let mut work = pin!(work);
        loop {
            match timeout(PROGRESS_INTERVAL, &mut work).await {
                Ok(result) => return result,
                // No bytes arrive while the worker unpacks its own copy, or waits for another step's download.
                Err(_) if done.load(Ordering::Relaxed) == 0 => self.log(format!("{title}: in progress")),
                Err(_) => self.log(format!("{title}: {} so far", size(done.load(Ordering::Relaxed)))),
            }
        }
    }
}

fn summary(entries: u64, began: Instant) -> String {
    let unit = if entries == 1 { "entry" } else { "entries" };
    format!("{entries} {unit} in {:.2} s", began.elapsed().as_secs_f64())
}

fn size(bytes: u64) -> String {
    match bytes {
        0..1024 => format!("{bytes} B"),
        1024..1_048_576 => format!("{:.1} KiB", bytes as f64 / 1024.0),
        _ => format!("{:.1} MiB", bytes as f64 / 1_048_576.0),
    }
}
