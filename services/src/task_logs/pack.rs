//! Builds the content of a bundle, from new lines or from small bundles.

use std::{collections::BTreeMap, io, sync::Arc};

use orc_domain::{Artifact, LogPiece, NodeId, State, Timestamp};
use uuid::Uuid;

use super::{
    LogStore,
    chunk::Chunk,
    index::Unstored,
    spans::{Places, Spans},
};
use crate::artifacts::ArtifactStore;

const BUNDLE_BYTES: usize = 4 << 20;
const LOGS_PER_BUNDLE: usize = 4_096;
/// A piece is read as a whole, so it stops growing at this size.
const PIECE_BYTES: u64 = 128 << 10;
/// This many small bundles of a similar size are merged into one.
const MERGED_COUNT: usize = 8;
const SMALL_BYTES: u64 = 1 << 20;
const SMALL_PIECES: usize = 1_024;

#[derive(Default)]
pub(super) struct Packed {
    pub(super) bytes: Vec<u8>,
    pub(super) pieces: Vec<LogPiece>,
}

impl Packed {
    /// Packs lines that are not stored yet. Returns how far each log was packed, and whether all lines fit.
    pub(super) async fn add_new_lines(&mut self, store: &LogStore) -> io::Result<(Vec<Unstored>, bool)> {
        let mut logs = store.index.lock().unstored(LOGS_PER_BUNDLE);
        for log in &mut logs {
            let mut spans = Spans::of(Places { local: Some(store), stored: None }, log.owner).await?;
            while log.start < log.end && self.bytes.len() < BUNDLE_BYTES {
                let chunk = spans.next(log.start, false).await?;
                log.start = chunk.as_ref().map_or(log.end, |chunk| chunk.end);
                if let Some(chunk) = chunk {
                    self.add(log.owner.id(), chunk);
                }
            }
        }
        let is_complete = logs.len() < LOGS_PER_BUNDLE && self.bytes.len() < BUNDLE_BYTES;
        Ok((logs, is_complete))
    }

    pub(super) async fn of_bundles(
        store: &Arc<ArtifactStore>,
        files: &[Arc<Artifact>],
    ) -> io::Result<Packed> {
        let mut pieces = Vec::new();
        for file in files {
            let content = store.read_logs(file, 0..file.bytes()).await.map_err(io::Error::other)?;
            let (content, bundle) = content.zip(file.logs.as_ref()).ok_or(io::ErrorKind::NotFound)?;
            for piece in &bundle.pieces {
                let bytes = content.get(piece.position as usize..(piece.position + piece.bytes) as usize);
                pieces.push((*piece, bytes.ok_or(io::ErrorKind::UnexpectedEof)?.to_vec()));
            }
        }
        pieces.sort_unstable_by_key(|(piece, _)| *piece);
        let mut packed = Packed::default();
        for (LogPiece { owner, start, end, .. }, bytes) in pieces {
            packed.add(owner, Chunk { start, end, bytes });
        }
        Ok(packed)
    }

    fn add(&mut self, owner: Uuid, chunk: Chunk) {
        let (position, bytes) = (self.bytes.len() as u64, chunk.bytes.len() as u64);
        match self.pieces.last_mut() {
            Some(last) if (last.owner, last.end) == (owner, chunk.start) && last.bytes < PIECE_BYTES => {
                (last.end, last.bytes) = (chunk.end, last.bytes + bytes);
            }
            _ => self.pieces.push(LogPiece { owner, start: chunk.start, end: chunk.end, position, bytes }),
        }
        self.bytes.extend(chunk.bytes);
    }
}

/// Chooses bundles of a node to merge, or one that consists mostly of replaced lines. Bundles from before
/// `since` stay apart, because a bundle expires with its newest line.
pub(super) fn to_merge(state: &State, node: NodeId, since: Timestamp) -> Vec<Arc<Artifact>> {
    let mut by_size: BTreeMap<u32, Vec<Arc<Artifact>>> = BTreeMap::new();
    for (file, bundle) in state.log_bundles() {
        if bundle.source.node != node || file.content.is_none() || file.is_lost() {
            continue;
        }
        let used: u64 = bundle.pieces.iter().map(|piece| piece.bytes).sum();
        if file.bytes() > SMALL_BYTES.max(2 * used) {
            return Vec::from_iter(state.artifacts.share(&file.id()));
        }
        if bundle.since >= since && used < SMALL_BYTES && bundle.pieces.len() < SMALL_PIECES {
            let similar = by_size.entry(used.max(1).ilog(MERGED_COUNT as u64)).or_default();
            similar.extend(state.artifacts.share(&file.id()));
            if similar.len() == MERGED_COUNT {
                return std::mem::take(similar);
            }
        }
    }
    Vec::new()
}
