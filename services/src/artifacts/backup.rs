//! The copies in a backup. They have the format of the copies on a node's disk, so a restore only verifies them.

use std::{
    fs::File,
    io::{self, Read},
    path::Path,
    sync::Arc,
};

use bytes::Bytes;
use futures::{
    StreamExt, TryStreamExt,
    stream::{self, BoxStream},
};
use orc_domain::{Artifact, ArtifactId, State};

use super::{
    ArtifactError, ArtifactStore,
    copies::{Reader, WINDOW},
    disk::{self, BLOCK, CHECKSUM},
    hash::Sha256,
    verify::has_hash,
};

/// A copy that is being read from the nodes that have it.
pub struct StoredCopy {
    pub bytes: u64,
    /// The stream ends early at a shutdown.
    pub blocks: BoxStream<'static, Result<Bytes, ArtifactError>>,
}

impl ArtifactStore {
    /// Returns `None` if the cluster has no such blob on its disks.
    pub async fn read_copy(self: &Arc<Self>, blob: ArtifactId) -> Result<Option<StoredCopy>, ArtifactError> {
        // A row that is about to be collected counts too, because a backup of the state has it.
        let find = move |state: &State| {
            let file = state.files_of_blob(blob).find(|file| file.nodes().is_some() && !file.is_expired)?;
            state.artifacts.share(&file.id())
        };
        let mut file = self.cluster.inspect(find).await?;
        if file.is_none() {
            self.cluster.read_barrier().await?;
            file = self.cluster.inspect(find).await?;
        }
        let Some(file) = file else { return Ok(None) };
        let turn = self.turn(1).await?;
        let (reader, store) = (Arc::new(Reader::new(self, &file)), self.clone());
        let reads = stream::iter(0..block_count(&file)).map(move |index| {
            let (reader, store) = (reader.clone(), store.clone());
            async move { reader.block(&store, index).await }
        });
        let mut blocks = reads.buffered(WINDOW).boxed().fuse();
        // The caller learns the reason only if the first block fails before the answer begins.
        let first = blocks.try_next().await?;
        let blocks =
            stream::iter(first.map(Ok)).chain(blocks).take_until(self.draining()).inspect(move |_| {
                let _held = &turn;
            });
        Ok(Some(StoredCopy { bytes: copy_bytes(&file), blocks: blocks.boxed() }))
    }
}

/// Checks the length, the checksums and the hash of a copy, and makes it durable. This call blocks.
pub fn verify_copy(path: &Path, file: &Artifact) -> io::Result<()> {
    let damaged = |what: &str| io::Error::new(io::ErrorKind::InvalidData, format!("it has {what}"));
    let mut copy = File::open(path)?;
    if copy.metadata()?.len() != copy_bytes(file) {
        return Err(damaged("the wrong length"));
    }
    let (mut hash, mut block) = (Sha256::default(), Vec::new());
    for index in 0..block_count(file) {
        let length = disk::block_length(file.blob_bytes(), index);
        block.resize(length + CHECKSUM, 0);
        copy.read_exact(&mut block)?;
        disk::verify(index, &block).map_err(|_| damaged("a damaged block"))?;
        hash.update(&block[..length]);
    }
    if has_hash(file, hash) { copy.sync_all() } else { Err(damaged("the wrong hash")) }
}

fn block_count(file: &Artifact) -> u64 {
    file.blob_bytes().div_ceil(BLOCK as u64)
}

fn copy_bytes(file: &Artifact) -> u64 {
    file.blob_bytes() + block_count(file) * CHECKSUM as u64
}
