//! Stores a folder or a conversation as the next link of its chain, and reads it back.
//!
//! The stream of a folder is a base or its changes, after two sections: a [`Preface`], and the outdated paths of the
//! commit. Links make a repeated byte free to send. Bases make an unchanged file free to read.

use std::fs::File;
use std::io::{self, BufReader, Seek};
use std::path::Path;
use std::sync::Arc;

use orc_client::wire::ArtifactRef;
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

/// The chain that the cluster has, and the name for its next link.
pub(super) struct NextLink<'a> {
    pub(super) name: &'a str,
    pub(super) notes: &'a Path,
    pub(super) stored: Vec<ArtifactRef>,
    pub(super) chain_seq: u64,
}

/// About the length of the headers and the padding of one entry in a tar archive.
const ENTRY_BYTES: u64 = 2048;

impl NextLink<'_> {
    pub(super) async fn store(
        self,
        ctx: &TaskCtx,
        pack: impl Fn(&Chain, &dyn Fn() -> bool) -> io::Result<Link> + Send + 'static,
    ) -> Result<(), TaskError> {
        let (notes, stored) = (self.notes.to_owned(), self.stored);
        let packed = read_steadily(move |is_cancelled| {
            let chain = Chain::open(&notes, &stored)?;
            Ok((pack(&chain, is_cancelled)?, chain))
        });
        let (link, chain) = packed.await?;
        let upload = Upload::checkpoint(ctx.task_id(), ctx.token(), self.name);
        let sent =
            send(ctx, upload.in_chain(self.chain_seq, chain.next_position()), link.encoded.file.path()).await;
        if sent.as_ref().is_err_and(|error| !error.retryable) {
            // A new chain has no waste, and may fit the limit that this one exceeds.
            remove(self.notes).ok();
        }
        // Without its note, the next link replaces this one.
        chain.append(&sent?, &link).ok();
        Ok(())
    }
}

pub(super) fn pack_folder(
    folder: &StoredFolder,
    chain: &Chain,
    is_cancelled: &dyn Fn() -> bool,
) -> io::Result<Link> {
    let mut listing = archive::list(folder, is_cancelled)?;
    let omitted = Omitted::take(&folder.private, &mut listing);
    let (origin, outdated) = omitted.map(|omitted| (omitted.origin, omitted.outdated)).unzip();
    let (base, base_list) = chain.base().unzip();
    let packed_bytes =
        |listing: &Listing| listing.bytes().saturating_add(listing.entries.len() as u64 * ENTRY_BYTES);
    let folder_bytes = packed_bytes(&listing);
    let selected = Selected::new(folder, listing, base_list, true)?;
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

/// `notes` is a folder that lasts as long as the attempt.
pub(crate) async fn upload_conversation(
    ctx: &TaskCtx,
    name: &str,
    file: &Path,
    notes: &Path,
) -> Result<(), TaskError> {
    let found = find(ctx, Some(name).filter(|name| !name.starts_with('/'))).await?;
    let Some(chain_seq) = found.chain_seq else { return upload(ctx, name, file).await };
    let (next, file) =
        (NextLink { name, notes, stored: found.conversation_chain, chain_seq }, file.to_owned());
    let stored = next.store(ctx, move |chain, _| {
        let mut output = chain.encoder()?;
        io::copy(&mut File::open(&file)?, &mut output)?;
        output.finish().map(|encoded| Link { content_bytes: encoded.stream_bytes, encoded, base_list: None })
    });
    stored.await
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
    for link in chain {
        links.push(download(ctx, link, folder).await?);
    }
    Ok(links.into())
}
