//! Artifacts and caches: the files that steps leave for later steps and later runs.

use serde::{Deserialize, Serialize};

use crate::{AddedQuery, Timestamp};

/// Refers to a stored file. A step's output has one reference for each of its artifacts.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[cfg_attr(test, derive(schemars::JsonSchema))]
#[non_exhaustive]
pub struct ArtifactRef {
    /// The id of the file, such as `art_…`.
    pub id: String,
    /// The SHA-256 hash of the content, as 64 hexadecimal digits.
    pub sha256: String,
    /// The length of the content.
    pub bytes: u64,
}

impl ArtifactRef {
    /// Creates a reference from its parts.
    pub fn new(id: impl Into<String>, sha256: impl Into<String>, bytes: u64) -> Self {
        Self { id: id.into(), sha256: sha256.into(), bytes }
    }
}

/// A stored file, which is either an artifact of a step or a cache of a workflow.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[cfg_attr(test, derive(schemars::JsonSchema))]
#[serde(rename_all = "camelCase")]
#[non_exhaustive]
pub struct Artifact {
    /// The id of the file, such as `art_…`.
    pub id: String,
    /// The name of the artifact, or the key of the cache.
    pub name: String,
    /// The SHA-256 hash of the content, as 64 hexadecimal digits.
    pub sha256: String,
    /// The length of the content.
    pub bytes: u64,
    /// The workflow of the step that stored the file.
    pub workflow: String,
    /// The top-level run that stored the file.
    pub run_id: String,
    /// The path of the step that stored the file, such as `build` or `matrix[2].build`.
    pub step: String,
    /// When the file was stored.
    pub created_at: Timestamp,
    /// The nodes that have a copy. Absent if the file is in an object store, and empty if it is lost.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub nodes: Option<Vec<u64>>,
    /// The `cache.scope` of the run that stored the cache. Absent for a shared cache.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub scope: Option<String>,
    /// Whether the cache belongs to runs of files, and not to the stored workflow of that name.
    #[serde(default, skip_serializing_if = "std::ops::Not::not")]
    pub inline: bool,
    /// The length of the zstd stream in the store. Absent if the file is stored without compression.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub stored_bytes: Option<u64>,
    /// The SHA-256 hash of that stream.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub stored_sha256: Option<String>,
    /// Whether the content was deleted because of its age.
    #[serde(default, skip_serializing_if = "std::ops::Not::not")]
    pub expired: bool,
}

impl Artifact {
    /// Describes a file. The remaining fields are empty.
    pub fn new(file: ArtifactRef, name: impl Into<String>, created_at: Timestamp) -> Self {
        let (ArtifactRef { id, sha256, bytes }, [workflow, run_id, step]) = (file, <[String; 3]>::default());
        Self {
            id,
            name: name.into(),
            sha256,
            bytes,
            workflow,
            run_id,
            step,
            created_at,
            nodes: None,
            scope: None,
            inline: false,
            stored_bytes: None,
            stored_sha256: None,
            expired: false,
        }
    }

    /// Returns the reference to this file.
    #[must_use]
    pub fn reference(&self) -> ArtifactRef {
        ArtifactRef::new(&self.id, &self.sha256, self.bytes)
    }
}

/// The number of stored files and of their missing copies, as one node sees them.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[cfg_attr(test, derive(schemars::JsonSchema))]
#[non_exhaustive]
pub struct ArtifactCounts {
    /// All artifacts and caches.
    pub files: u64,
    /// The files that are not lost, but have too few copies on nodes that are up.
    pub degraded: u64,
    /// The artifacts that have no copy left. Lost caches do not count, because steps fill them again.
    pub lost: u64,
    /// The nodes whose copies take at least 80 % of `artifacts.bytes-per-node`.
    #[serde(default, rename = "nearlyFull", skip_serializing_if = "Vec::is_empty")]
    pub nearly_full: Vec<u64>,
}

/// The query of an upload.
#[derive(Clone, Debug, Default, Serialize, Deserialize)]
#[cfg_attr(test, derive(schemars::JsonSchema))]
#[serde(rename_all = "camelCase", deny_unknown_fields)]
#[non_exhaustive]
pub struct UploadQuery {
    /// The fencing token of the running attempt.
    pub token: u64,
    /// The name of the artifact, or the key of the cache.
    #[cfg_attr(test, schemars(length(min = 1, max = 512), pattern(r"^[^\x00-\x1f\x7f-\x9f]+$")))]
    pub name: String,
    /// A lower bound for the length. It lets the node refuse a large file before the file is sent.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub bytes: Option<u64>,
    /// Only for a checkpoint: makes the file a link of the chain that was found with this `chainSeq`.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub chain_seq: Option<u64>,
    /// With `chainSeq`: how many links stay before the new one. The default is 0.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub position: Option<u8>,
    /// If set, the node refuses content that has another hash.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub sha256: Option<String>,
    /// Set if the body is compressed. `bytes` and `sha256` still describe the plain content.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub encoding: Option<FileEncoding>,
}

/// The query of a download.
#[derive(Clone, Debug, Default, Serialize, Deserialize)]
#[cfg_attr(test, derive(schemars::JsonSchema))]
#[serde(deny_unknown_fields)]
#[non_exhaustive]
pub struct DownloadQuery {
    /// Asks for the compressed stream of a file that has `storedBytes`. Ranges and the `ETag` then refer to it.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub encoding: Option<FileEncoding>,
}

impl AddedQuery for DownloadQuery {
    const NAMES: &[&str] = &["encoding"];
}

/// The compression of a file during a transfer.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[cfg_attr(test, derive(schemars::JsonSchema))]
#[serde(rename_all = "camelCase")]
#[non_exhaustive]
pub enum FileEncoding {
    /// One or more zstd frames with a window of at most 2 MiB.
    Zstd,
}

impl FileEncoding {
    /// The binary logarithm of the largest window. Level 3 of zstd uses this window.
    pub const WINDOW_LOG_MAX: u32 = 21;
    /// A new frame should begin after this many plain bytes, because a range is read from the start of its frame.
    pub const FRAME_BYTES: u64 = 32 << 20;
}

/// Asks for the cache that a task should restore.
#[derive(Clone, Debug, Default, Serialize, Deserialize)]
#[cfg_attr(test, derive(schemars::JsonSchema))]
#[serde(rename_all = "camelCase", deny_unknown_fields)]
#[non_exhaustive]
pub struct FindCache {
    /// The exact key.
    pub key: String,
    /// Prefixes to try in order if no cache has the exact key. The newest match is chosen.
    #[serde(default)]
    #[cfg_attr(test, schemars(length(max = 32)))]
    pub restore_keys: Vec<String>,
}

/// The query of the lists of artifacts and caches.
#[derive(Clone, Debug, Default, Serialize, Deserialize)]
#[cfg_attr(test, derive(schemars::JsonSchema))]
#[serde(rename_all = "camelCase", deny_unknown_fields)]
#[non_exhaustive]
pub struct ArtifactsQuery {
    /// Lists only the files of this workflow.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub workflow: Option<String>,
    /// The maximum number of items on the page.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    #[cfg_attr(test, schemars(range(min = 1, max = 500)))]
    pub limit: Option<u32>,
    /// The `nextCursor` of the previous page.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub cursor: Option<String>,
}
