//! Transfers the files of a snapshot in chunks. Each chunk is acknowledged before the next is sent. The store
//! checks the files against their manifest before it installs them.

use std::{
    collections::BTreeMap,
    fs::{File, OpenOptions},
    io::{self, Read as _, Write as _},
    path::Path,
    sync::Arc,
    time::Duration,
};

use bytes::Bytes;
use orc_runtime::blocking;
use serde::{Deserialize, Serialize};
use tokio::time::Instant;
use uuid::Uuid;

use super::{
    CallError, Peers,
    message::{Request, Response},
};
use crate::types::{Snapshot, SnapshotFolder, SnapshotMeta, Vote};

const CHUNK: usize = 1 << 20;
const CHUNK_TIMEOUT: Duration = Duration::from_secs(15);
/// If no chunk arrives for this long, the receiver assumes that the sender has given up.
pub const ABANDONED_AFTER: Duration = CHUNK_TIMEOUT.saturating_mul(2);
/// How long to wait for the receiver to install a snapshot. Installing is slow, because the receiver verifies
/// all files and opens a database. A dead receiver is detected earlier, by the pings of the connection.
const INSTALL_TIMEOUT: Duration = Duration::from_secs(600);

/// Announces a snapshot.
#[derive(Debug, Clone, Serialize, Deserialize)]
pub struct Offer {
    pub transfer: Uuid,
    /// The vote that made the sender the leader.
    pub vote: Vote,
    pub meta: SnapshotMeta,
    /// File names with their lengths in bytes.
    pub files: BTreeMap<String, u64>,
}

#[derive(Debug, Clone, Serialize, Deserialize)]
pub struct Chunk {
    pub transfer: Uuid,
    pub name: String,
    pub offset: u64,
    pub bytes: Bytes,
}

#[derive(Debug, thiserror::Error)]
pub enum SendError {
    #[error("the snapshot cannot be read")]
    Read(#[from] io::Error),
    #[error(transparent)]
    Call(#[from] CallError),
    #[error("the receiver cannot take it: {0}")]
    Unable(String),
    #[error("the receiver declines the offer: {0}")]
    Declined(String),
}

/// Returns the receiver's vote, which is higher than `vote` if the receiver follows another leader.
pub async fn send(peers: &Peers, node: u64, vote: Vote, snapshot: &Snapshot) -> Result<Vote, SendError> {
    let _sending = peers.transfers().read().await;
    // Open all files first, because they may be deleted as soon as a newer snapshot exists.
    let folder = snapshot.snapshot.path.clone();
    let files = blocking(move || open_all(&folder)).await.map_err(io::Error::other)??;
    let sizes = files.iter().map(|(name, (_, size))| (name.clone(), *size)).collect();
    let transfer = Uuid::new_v4();
    let offer = Offer { transfer, vote, meta: snapshot.meta.clone(), files: sizes };
    let theirs = match ask(peers, node, &Request::SnapshotBegin(Box::new(offer)), CHUNK_TIMEOUT).await {
        Err(SendError::Unable(why)) => return Err(SendError::Declined(why)),
        answer => answer?,
    };
    if theirs > vote {
        return Ok(theirs);
    }
    for (name, (file, size)) in files {
        let file = Arc::new(file);
        let mut offset = 0;
        while offset < size {
            let file = file.clone();
            let bytes = blocking(move || part(&file)).await.map_err(io::Error::other)??;
            let length = bytes.len() as u64;
            let chunk = Chunk { transfer, name: name.clone(), offset, bytes };
            ask(peers, node, &Request::SnapshotChunk(chunk), CHUNK_TIMEOUT).await?;
            offset += length;
        }
    }
    ask(peers, node, &Request::SnapshotEnd { transfer }, INSTALL_TIMEOUT).await
}

async fn ask(peers: &Peers, node: u64, request: &Request, time_limit: Duration) -> Result<Vote, SendError> {
    match peers.call(node, request, time_limit).await? {
        Response::Snapshot(vote) => Ok(vote),
        Response::Unable(why) => Err(SendError::Unable(why)),
        _ => Err(CallError::Garbled { node }.into()),
    }
}

fn open_all(folder: &Path) -> io::Result<BTreeMap<String, (File, u64)>> {
    let mut files = BTreeMap::new();
    for entry in folder.read_dir()? {
        let entry = entry?;
        let metadata = entry.metadata()?;
        if metadata.is_file() {
            let name = entry.file_name().into_string().map_err(|_| io::ErrorKind::InvalidData)?;
            files.insert(name, (File::open(entry.path())?, metadata.len()));
        }
    }
    Ok(files)
}

/// Reads the next chunk of a file. Fails if the file has no more data.
fn part(file: &File) -> io::Result<Bytes> {
    let mut bytes = Vec::with_capacity(CHUNK);
    match file.take(CHUNK as u64).read_to_end(&mut bytes)? {
        0 => Err(io::ErrorKind::UnexpectedEof.into()),
        _ => Ok(bytes.into()),
    }
}

/// A snapshot that is being received into a folder of its own.
pub struct Receiving {
    offer: Offer,
    folder: SnapshotFolder,
    received: BTreeMap<String, u64>,
    last_received: Instant,
}

impl Receiving {
    /// Creates the files of the offer in an empty folder.
    pub async fn begin(offer: Offer, folder: SnapshotFolder) -> io::Result<Receiving> {
        let mut received = BTreeMap::new();
        for name in offer.files.keys() {
            let plain = !name.is_empty() && name != "." && name != ".." && !name.contains(['/', '\\', '\0']);
            if !plain {
                return Err(io::Error::new(io::ErrorKind::InvalidData, "an invalid file name"));
            }
            let path = folder.path.join(name);
            blocking(move || File::create(path)).await.map_err(io::Error::other)??;
            received.insert(name.clone(), 0);
        }
        Ok(Receiving { offer, folder, received, last_received: Instant::now() })
    }

    pub fn transfer(&self) -> Uuid {
        self.offer.transfer
    }

    /// Deletes the received files. If that fails, they are deleted at the next startup.
    pub async fn discard(self) {
        let _ = blocking(move || std::fs::remove_dir_all(self.folder.path)).await;
    }

    pub fn idle_for(&self) -> Duration {
        self.last_received.elapsed()
    }

    pub fn is_complete(&self) -> bool {
        self.received == self.offer.files
    }

    /// Appends the next chunk.
    pub async fn take(&mut self, chunk: &Chunk) -> io::Result<()> {
        let misplaced =
            || io::Error::new(io::ErrorKind::InvalidData, "a chunk that does not continue the last one");
        let offset = self.received.get_mut(&chunk.name).ok_or_else(misplaced)?;
        let end = *offset + chunk.bytes.len() as u64;
        if chunk.offset != *offset || end > self.offer.files[&chunk.name] {
            return Err(misplaced());
        }
        let (path, bytes) = (self.folder.path.join(&chunk.name), chunk.bytes.clone());
        let append = move || OpenOptions::new().append(true).open(path)?.write_all(&bytes);
        blocking(append).await.map_err(io::Error::other)??;
        *offset = end;
        self.last_received = Instant::now();
        Ok(())
    }

    /// Returns the complete snapshot. The store verifies and syncs the files during installation.
    pub fn finish(self) -> (Vote, Snapshot) {
        let Offer { vote, meta, .. } = self.offer;
        (vote, Snapshot { meta, snapshot: Box::new(self.folder) })
    }
}
