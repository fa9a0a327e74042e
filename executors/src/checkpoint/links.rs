//! Stores a folder or a conversation as the next link of its chain, and reads it back.
//!
//! The stream of a folder is a base or its changes, after two sections: a [`Preface`], and the outdated paths of the
//! commit. Links make a repeated byte free to send. Bases make an unchanged file free to read.

use std::fs::File;
use std::io::{self, BufReader, Seek};
use std::path::Path;
use std::sync::Arc;

use orc_client::wire::{ArtifactRef, Checkpoint};
use orc_client::{TaskCtx, TaskError, Upload};
use serde::{Deserialize, Serialize};

use super::archive::{self, Selected, read_section, remove, write_section};
use super::chain::{Chain, Link};
use super::commit::{Omitted, Origin, Repeated};
use super::delta::Decoder;
use super::{StoredFolder, download, find, read_steadily, send, upload};
use crate::files::{Listing, until_dropped};
use crate::setup::files_failed;

#[derive(Serialize, Deserialize)]
struct Preface {
    /// The position of the link with the base, unless this stream is a base.
    base: Option<usize>,
    origin: Option<Origin>,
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
    let (listing, omitted) = Omitted::list(folder, is_cancelled)?;
    let (origin, outdated) = omitted.map(|omitted| (omitted.origin, omitted.outdated)).unzip();
    let (base, base_list) = chain.base()?.unzip();
    let packed_bytes =
        |listing: &Listing| listing.bytes().saturating_add(listing.entries.len() as u64 * ENTRY_BYTES);
    let folder_bytes = packed_bytes(&listing);
    let selected = Selected::new(folder, listing, base_list.as_deref(), true)?;
    let unchanged_bytes = folder_bytes - packed_bytes(&selected.listing);
    let preface = Preface { base: base.filter(|_| selected.base_list.is_none()), origin };
    let mut output = chain.encoder()?;
    write_section(&mut output, &serde_json::to_vec(&preface)?)?;
    write_section(&mut output, &outdated.unwrap_or_default())?;
    selected.write(folder, &mut output, is_cancelled)?;
    let encoded = output.finish()?;
    Ok(Link { content_bytes: unchanged_bytes + encoded.stream_bytes, encoded, base_list: selected.base_list })
}

/// The last state of a folder in a chain.
pub(super) struct LinkedFolder {
    pub(super) omitted: Option<Omitted>,
    base: BufReader<Decoder>,
    changes: Option<BufReader<Decoder>>,
}

impl LinkedFolder {
    pub(super) fn open(links: &Arc<[File]>) -> io::Result<Self> {
        let open = |position| -> io::Result<(Preface, Vec<u8>, BufReader<Decoder>)> {
            let mut stream = Decoder::open(links, position)?;
            Ok((serde_json::from_slice(&read_section(&mut stream)?)?, read_section(&mut stream)?, stream))
        };
        let (preface, outdated, last) = open(links.len().saturating_sub(1))?;
        let omitted = preface.origin.map(|origin| Omitted { origin, outdated });
        Ok(match preface.base {
            Some(position) => Self { omitted, base: open(position)?.2, changes: Some(last) },
            None => Self { omitted, base: last, changes: None },
        })
    }

    /// Replaces the content of the folder. `checkout` must have the omitted files. `held` lasts until the last write.
    pub(super) async fn unpack(
        self,
        folder: &StoredFolder,
        checkout: Option<Repeated>,
        held: impl Send + 'static,
    ) -> io::Result<()> {
        let target = folder.clone();
        let unpacked = until_dropped(move |_| {
            let (commit, mut files) = (self.omitted.zip(checkout), None);
            archive::unpack(&target, self.base, self.changes, || {
                files = commit
                    .as_ref()
                    .map(|(omitted, checkout)| omitted.put_back(checkout, &target))
                    .transpose()?;
                Ok(())
            })?;
            Ok((commit.map(|(omitted, _)| omitted).zip(files), held))
        });
        let (restored, _held) = unpacked.await?;
        if let Some((omitted, files)) = restored {
            omitted.stamp(&folder.private, files).await?;
        }
        Ok(())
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
