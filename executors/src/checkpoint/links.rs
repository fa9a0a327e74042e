//! Stores a folder or a conversation as the next link of its chain, and reads it back.
//!
//! The stream of a folder is a base or its changes, after two sections: a [`Preface`], and the outdated paths of the
//! commit. A seal then has the other parts of its job. Links make a repeated byte free to send. Bases make an unchanged file free to read.

use std::fs::File;
use std::io::{self, BufReader, Seek};
use std::path::Path;
use std::sync::Arc;
use std::time::SystemTime;

use orc_client::wire::{ArtifactRef, Checkpoint};
use orc_client::{TaskCtx, TaskError, Upload};
use serde::{Deserialize, Serialize};

use super::archive::{self, Selected, read_section, remove, write_section};
use super::attributes::Collector;
use super::caches::CachedFiles;
use super::chain::{Chain, Link};
use super::commit::{Omitted, Origin, Repeated};
use super::delta::Decoder;
use super::job::{self, JobHead, ListedJob, StoredJob};
use super::{Area, StoredFolder, download, find, read_steadily, send, upload};
use crate::files::{Found, Listing, until_dropped};
use crate::setup::files_failed;

#[derive(Serialize, Deserialize)]
struct Preface {
    /// The position of the link with the base, unless this stream is a base.
    base: Option<usize>,
    origin: Option<Origin>,
    #[serde(default, skip_serializing_if = "Option::is_none")]
    job: Option<JobHead>,
}

/// About the length of the headers and the padding of one entry in a tar archive.
const ENTRY_BYTES: u64 = 2048;
const DOWNLOADS_MAX: usize = 4;

/// Stores the next link of the chain that `select` picks. Returns false if the cluster offers no chains.
pub(super) async fn store(
    ctx: &TaskCtx,
    name: &str,
    notes: &Path,
    select: fn(Checkpoint) -> Vec<ArtifactRef>,
    pack: impl Fn(&Chain, &dyn Fn() -> bool) -> io::Result<Link> + Clone + Send + 'static,
) -> Result<bool, TaskError> {
    let (session, mut is_first_try) = ((!name.starts_with('/')).then_some(name), true);
    loop {
        let found = find(ctx, session).await?;
        let Some(chain_seq) = found.chain_seq else { return Ok(false) };
        let (folder, stored, pack) = (notes.to_owned(), select(found), pack.clone());
        let packed = read_steadily(move |is_cancelled| {
            let chain = Chain::open(&folder, &stored)?;
            Ok((pack(&chain, is_cancelled)?, chain))
        });
        let (link, chain) = packed.await?;
        let upload =
            Upload::checkpoint(ctx.task_id(), ctx.token(), name).in_chain(chain_seq, chain.next_position());
        match send(ctx, upload, link.encoded.file.path()).await {
            // A new chain builds on no link that may have changed, and has no waste that counts toward a limit.
            Err(error) if !error.retryable && is_first_try => remove(notes).map_err(files_failed)?,
            sent => {
                // Without its note, the next link replaces this one.
                chain.append(&sent?, &link).ok();
                return Ok(true);
            }
        }
        is_first_try = false;
    }
}

pub(super) fn pack_folder(
    folder: &StoredFolder,
    chain: &Chain,
    is_cancelled: &dyn Fn() -> bool,
) -> io::Result<Link> {
    let (began, mut cached) = (SystemTime::now(), CachedFiles::read(&folder.private));
    let is_sealed = folder.private.join(job::MARK).exists();
    let mut collector = is_sealed.then(|| Collector::new(folder)).transpose()?;
    let mut observe = |found: &Found<'_>| collector.as_mut().map_or(Ok(()), |collector| collector.add(found));
    let (mut listing, omitted) = Omitted::list(folder, &mut cached, &mut observe, is_cancelled)?;
    if is_sealed {
        listing.make_exact();
    }
    let job =
        collector.map(|collector| ListedJob::of(folder, &listing, collector, cached, began, is_cancelled));
    let (job, own_bytes) = (job.transpose()?, listing.bytes());
    let (origin, outdated) = omitted.map(|omitted| (omitted.origin, omitted.outdated)).unzip();
    let (base, base_list) = chain.base()?.unzip();
    let packed_bytes =
        |listing: &Listing| listing.bytes().saturating_add(listing.entries.len() as u64 * ENTRY_BYTES);
    let folder_bytes = packed_bytes(&listing);
    let selected = Selected::new(folder, listing, base_list.as_deref(), true)?;
    let unchanged_bytes = folder_bytes - packed_bytes(&selected.listing);
    let preface = Preface {
        base: base.filter(|_| selected.base_list.is_none()),
        origin,
        job: job.as_ref().map(|job| job.head.clone()),
    };
    let mut output = chain.encoder()?;
    write_section(&mut output, &serde_json::to_vec(&preface)?)?;
    write_section(&mut output, &outdated.unwrap_or_default())?;
    job.iter().try_for_each(|job| job.write(folder, own_bytes, &mut output, is_cancelled))?;
    selected.write(folder, &mut output, is_cancelled)?;
    let encoded = output.finish()?;
    Ok(Link { content_bytes: unchanged_bytes + encoded.stream_bytes, encoded, base_list: selected.base_list })
}

/// The last state of a folder in a chain.
pub(super) struct LinkedFolder {
    pub(super) omitted: Option<Omitted>,
    pub(super) job: Option<StoredJob>,
    base: BufReader<Decoder>,
    changes: Option<BufReader<Decoder>>,
}

impl LinkedFolder {
    pub(super) fn open(links: &Arc<[File]>) -> io::Result<Self> {
        let open = |position| -> io::Result<(Option<usize>, Self)> {
            let mut stream = Decoder::open(links, position)?;
            let preface: Preface = serde_json::from_slice(&read_section(&mut stream)?)?;
            let outdated = read_section(&mut stream)?;
            let omitted = preface.origin.map(|origin| Omitted { origin, outdated });
            let job = preface.job.map(|head| StoredJob::read(head, &mut stream)).transpose()?;
            Ok((preface.base, Self { omitted, job, base: stream, changes: None }))
        };
        let (position, last) = open(links.len().saturating_sub(1))?;
        let Some(position) = position else { return Ok(last) };
        let Self { job, mut base, .. } = open(position)?.1;
        job.iter().try_for_each(|job| job.skip_areas(&mut base))?;
        Ok(Self { base, changes: Some(last.base), ..last })
    }

    /// Replaces the content of the folder. `checkout` must have the omitted files. `held` lasts until the last write.
    pub(super) async fn unpack(
        self,
        folder: &StoredFolder,
        checkout: Option<Repeated>,
        held: impl Send + 'static,
    ) -> io::Result<()> {
        self.unpack_job(folder, checkout, None, held).await.map(drop)
    }

    /// With the `archives` of its caches, this also restores the other parts of a job.
    pub(super) async fn unpack_job<H: Send + 'static>(
        self,
        folder: &StoredFolder,
        checkout: Option<Repeated>,
        archives: Option<Vec<File>>,
        held: H,
    ) -> io::Result<H> {
        let (target, Self { omitted, job, mut base, mut changes }) = (folder.clone(), self);
        let unpacked = until_dropped(move |_| {
            let (commit, mut files, last) =
                (omitted.zip(checkout), None, changes.as_mut().unwrap_or(&mut base));
            match (&job, &archives) {
                (Some(job), Some(archives)) => job.unpack_areas(&target, archives, last)?,
                (Some(job), None) => job.skip_areas(last)?,
                (None, _) => {}
            }
            let whole_job = job.as_ref().zip(archives.as_ref());
            let fill = || -> io::Result<()> {
                if let Some((job, archives)) = whole_job {
                    job.put_back_caches(Area::Work, &target, archives)?;
                }
                files = commit
                    .as_ref()
                    .map(|(omitted, checkout)| omitted.put_back(checkout, &target))
                    .transpose()?;
                Ok(())
            };
            let finish = || whole_job.map_or(Ok(()), |(job, _)| job.restore_details(&target));
            archive::unpack(&target, base, changes, fill, finish)?;
            Ok((commit.map(|(omitted, _)| omitted).zip(files), held))
        });
        let (restored, held) = unpacked.await?;
        if let Some((omitted, files)) = restored {
            omitted.stamp(&folder.private, files).await?;
        }
        Ok(held)
    }
}

/// `notes` is a folder that lasts as long as the attempt. Returns whether the upload was a link.
pub(crate) async fn upload_conversation(
    ctx: &TaskCtx,
    name: &str,
    file: &Path,
    notes: &Path,
) -> Result<bool, TaskError> {
    let path = file.to_owned();
    let stored = store(
        ctx,
        name,
        notes,
        |found| found.conversation_chain,
        move |chain, _| {
            let mut output = chain.encoder()?;
            io::copy(&mut File::open(&path)?, &mut output)?;
            output.finish().map(|encoded| Link {
                content_bytes: encoded.stream_bytes,
                encoded,
                base_list: None,
            })
        },
    );
    if stored.await? { Ok(true) } else { upload(ctx, name, file).await.map(|()| false) }
}

/// Returns the content of `last`, which may be the end of a `chain`, as a file on the disk of `folder`.
pub(crate) async fn download_conversation(
    ctx: &TaskCtx,
    last: &ArtifactRef,
    chain: &[ArtifactRef],
    folder: &Path,
) -> Result<File, TaskError> {
    if chain.is_empty() {
        return download(ctx, last, folder).await;
    }
    let links = download_all(ctx, chain, folder).await?;
    let mut file = tempfile::tempfile_in(folder).map_err(files_failed)?;
    let decoded = until_dropped(move |_| {
        io::copy(&mut Decoder::open(&links, links.len() - 1)?, &mut file)?;
        file.rewind().map(|()| file)
    });
    decoded.await.map_err(files_failed)
}

pub(super) async fn download_all(
    ctx: &TaskCtx,
    chain: &[ArtifactRef],
    folder: &Path,
) -> Result<Arc<[File]>, TaskError> {
    let mut links = Vec::new();
    for batch in chain.chunks(DOWNLOADS_MAX) {
        let downloads: Vec<_> = batch.iter().map(|link| download(ctx, link, folder)).collect();
        links.extend(futures::future::try_join_all(downloads).await?);
    }
    Ok(links.into())
}
