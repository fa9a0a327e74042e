//! Builds the content of a bundle, from new lines or from small bundles.

use std::{collections::BTreeMap, io, ops::Range, sync::Arc};

use orc_domain::{Artifact, LogPiece, NodeId, State, Timestamp};
use uuid::Uuid;

use super::{
    LogStore,
    chunk::is_frame,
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
            let mut offset = 0;
            for file in &mut log.files {
                offset = file.stored.max(offset);
                while offset < file.end() && self.bytes.len() < BUNDLE_BYTES {
                    // Reading unpacks a block, so a damaged one never replaces its stored copy.
                    let chunk = spans.next(offset, false).await?;
                    offset = chunk.as_ref().map_or(file.end(), |chunk| chunk.end);
                    if let Some(chunk) = chunk {
                        self.add(log.owner.id(), chunk.start..chunk.end, &chunk.frame.unwrap_or(chunk.bytes));
                    }
                }
                file.stored = offset;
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
            packed.add(owner, start..end, &bytes);
        }
        Ok(packed)
    }

    /// A piece has plain lines or one block.
    fn add(&mut self, owner: Uuid, Range { start, end }: Range<u64>, content: &[u8]) {
        let (position, bytes) = (self.bytes.len() as u64, content.len() as u64);
        let can_grow =
            |last: &LogPiece| last.bytes < PIECE_BYTES && !is_frame(&self.bytes[last.position as usize..]);
        match self.pieces.last_mut() {
            Some(last)
                if (last.owner, last.end) == (owner, start) && can_grow(last) && !is_frame(content) =>
            {
                (last.end, last.bytes) = (end, last.bytes + bytes);
            }
            _ => self.pieces.push(LogPiece { owner, start, end, position, bytes }),
        }
        self.bytes.extend_from_slice(content);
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
