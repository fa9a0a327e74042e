//! A blob is the stored form of a file: a copy on a disk, or an object. It has the id of the upload that wrote it.
//! Files with equal content share one blob. See decision 108.

use alloc::vec::Vec;
use serde::{Deserialize, Serialize};

use crate::{ArtifactContent, ArtifactId, ArtifactLimits, CacheScope, Text, stored::layout};

/// The blob of a compressed file. Any other file is its own blob.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct Compressed {
    pub blob: ArtifactId,
    pub stream: ZstdStream,
    pub owner: BlobOwner,
}

impl Compressed {
    /// The maximum number of files that share a blob. Each move of the blob rewrites their rows.
    pub(crate) const FILES_MAX: usize = 1_000;
}

/// The content of a blob before any encryption, as a node has measured it.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct ZstdStream {
    pub sha256: [u8; 32],
    pub bytes: u64,
    /// Later positions at which a reader can begin, in ascending order.
    pub frames: Vec<FrameStart>,
}

/// The offsets of a frame in the plain content and in the stream.
#[derive(Debug, Clone, Copy, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct FrameStart {
    pub plain: u64,
    pub stored: u64,
}

/// Only files of one owner share a blob, so an upload reveals nothing about the files of other owners.
#[derive(Debug, Clone, Default, PartialEq, Eq, PartialOrd, Ord, Serialize, Deserialize)]
pub struct BlobOwner {
    /// `None` for the workflow files of a repository, which all have one owner.
    pub workflow: Option<Text>,
    pub scope: CacheScope,
}

/// Records that the compressed bytes of an upload are durable. If an equal blob is intact, the file uses that one.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct FinishCompressed {
    pub id: ArtifactId,
    pub content: ArtifactContent,
    pub stream: ZstdStream,
    pub limits: ArtifactLimits,
    /// An equal blob whose copies the node has verified.
    pub verified: Option<ArtifactId>,
    /// The last event before the node looked for that blob. The blob of any later file is known to be intact.
    pub searched_seq: u64,
}

layout! {
    FinishCompressed;
    fixed: id content stream limits [verified] searched_seq;
}
