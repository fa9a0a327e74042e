//! Request and answer types for named snapshots of the state keys.

use serde::{Deserialize, Serialize};

use super::{Raw, Timestamp};

/// The body of `POST /state/snapshots`.
#[derive(Clone, Debug, Default, Serialize, Deserialize)]
#[cfg_attr(test, derive(schemars::JsonSchema))]
#[serde(deny_unknown_fields)]
pub struct CreateSnapshot {
    /// An optional, unique name for the snapshot, 1 to 128 bytes long.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    #[cfg_attr(test, schemars(length(min = 1, max = 128)))]
    pub name: Option<String>,
    /// A JSON object of at most 16 KiB, such as `{"description": "…"}`.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    #[cfg_attr(test, schemars(with = "Option<crate::openapi::Object>"))]
    pub metadata: Option<Raw>,
    /// A shorthand for `metadata.description`.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub description: Option<String>,
}

/// A snapshot of all state keys.
#[derive(Clone, Debug, Serialize, Deserialize)]
#[cfg_attr(test, derive(schemars::JsonSchema))]
#[serde(rename_all = "camelCase")]
pub struct SnapshotView {
    /// The id of the snapshot.
    pub id: String,
    /// The name of the snapshot, if any.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub name: Option<String>,
    /// The JSON object that was given when the snapshot was created.
    pub metadata: Raw,
    /// Whether the cluster created the snapshot automatically. The `state.snapshotInterval` setting
    /// determines how often this happens. The cluster deletes older automatic snapshots.
    #[serde(default)]
    pub automatic: bool,
    /// The number of keys that had a value when the snapshot was created.
    pub keys: u64,
    /// The log index of the state that the snapshot contains.
    pub rev: u64,
    /// The time at which the snapshot was made.
    pub created_at: Timestamp,
    /// Warnings from creating the snapshot, for example that the snapshot limit is nearly reached.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub warnings: Vec<String>,
}

/// The body of `POST /state/snapshots/{id}/restore`.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[cfg_attr(test, derive(schemars::JsonSchema))]
#[serde(deny_unknown_fields, rename_all = "camelCase")]
pub struct RestoreSnapshot {
    /// Restores only keys that begin with this text. Defaults to all keys.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub prefix: Option<String>,
    /// Whether to keep keys that have no value in the snapshot. By default, the restore deletes such keys.
    #[serde(default, skip_serializing_if = "std::ops::Not::not")]
    pub keep_new: bool,
    /// If `true`, the node only reports what would change and does not restore anything.
    #[serde(default, skip_serializing_if = "std::ops::Not::not")]
    pub dry_run: bool,
}

/// The result of a restore, or of its dry run.
#[derive(Clone, Debug, Serialize, Deserialize)]
#[cfg_attr(test, derive(schemars::JsonSchema))]
#[serde(rename_all = "camelCase")]
pub struct SnapshotRestored {
    /// The id of the snapshot.
    pub snapshot_id: String,
    /// Whether this was a dry run, which changes nothing.
    #[serde(default)]
    pub dry_run: bool,
    /// The number of keys that were changed, or that would be changed if this is a dry run.
    pub keys: u64,
    /// The log index of the restore. Absent for a dry run.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub rev: Option<u64>,
    /// A preview of the first changes that the restore would make. The list is empty unless this is a dry
    /// run.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub changes: Vec<KeyDifference>,
}

/// A key that differs between two snapshots, or between a snapshot and the current state.
#[derive(Clone, Debug, Serialize, Deserialize)]
#[cfg_attr(test, derive(schemars::JsonSchema))]
pub struct KeyDifference {
    /// The name of the key.
    pub key: String,
    /// The kind of difference: `added`, `removed` or `changed`.
    pub change: String,
    /// The older version and value. Absent if the key was added.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub before: Option<KeyAt>,
    /// The newer version and value. Absent if the key was removed.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub after: Option<KeyAt>,
}

/// A version of a key with its value.
#[derive(Clone, Debug, Serialize, Deserialize)]
#[cfg_attr(test, derive(schemars::JsonSchema))]
pub struct KeyAt {
    /// The number of the version.
    pub version: u64,
    /// The value of the key in this version.
    pub value: Raw,
}

/// The query for listing the keys of a snapshot or for comparing snapshots.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[cfg_attr(test, derive(schemars::JsonSchema))]
#[serde(deny_unknown_fields)]
pub struct SnapshotQuery {
    /// The newer snapshot to compare with. Defaults to the current state.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub to: Option<String>,
    /// Selects the keys that begin with this text.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub prefix: Option<String>,
    /// The number of items per page, from 1 to 500. Defaults to 50.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    #[cfg_attr(test, schemars(range(min = 1, max = 500)))]
    pub limit: Option<u32>,
    /// The `nextCursor` of the previous page. Absent for the first page.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub cursor: Option<String>,
}

/// The query parameters of `GET /state/export`.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[cfg_attr(test, derive(schemars::JsonSchema))]
#[serde(deny_unknown_fields)]
pub struct ExportQuery {
    /// Selects the keys that begin with this text.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub prefix: Option<String>,
    /// The id or name of the snapshot to export. By default, the current state is exported.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub snapshot: Option<String>,
}
