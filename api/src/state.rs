//! Request and answer types for state keys and their versions.

use std::collections::BTreeMap;

use serde::{Deserialize, Deserializer, Serialize};

use super::{Millis, Raw, Timestamp};

/// The body of `PUT /state/keys/{key}`. With the header `If-Match: "n"`, the key must be at version `n`. With
/// `If-None-Match: *`, the key must not exist.
#[derive(Clone, Debug, Serialize, Deserialize)]
#[cfg_attr(test, derive(schemars::JsonSchema))]
#[serde(deny_unknown_fields)]
pub struct SetState {
    /// The new value, which can be any JSON value including `null`.
    pub value: Raw,
    /// How long the key lives before it is deleted automatically. By default, the key does not expire.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub ttl: Option<Millis>,
}

/// A key with its value, as returned by `GET` and `PUT /state/keys/{key}` and by the list of keys.
#[derive(Clone, Debug, Serialize, Deserialize)]
#[cfg_attr(test, derive(schemars::JsonSchema))]
#[serde(rename_all = "camelCase")]
pub struct StateEntry {
    /// The name of the key, with dots between its parts.
    pub key: String,
    /// The value of the key.
    pub value: Raw,
    /// The version of the value. Each write of the key increments the version.
    pub version: u64,
    /// The log index of the last write.
    #[serde(default)]
    pub rev: u64,
    /// The time at which the key is deleted automatically. Absent if the key does not expire.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub expires_at: Option<Timestamp>,
}

/// The answer to `DELETE /state/keys/{key}`.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[cfg_attr(test, derive(schemars::JsonSchema))]
pub struct StateDeleted {
    /// The name of the key.
    pub key: String,
    /// The key's new version. A deletion creates a version, just as a write does.
    pub version: u64,
    /// The log index of the deletion.
    #[serde(default)]
    pub rev: u64,
}

/// A stored version of a key.
#[derive(Clone, Debug, Serialize, Deserialize)]
#[cfg_attr(test, derive(schemars::JsonSchema))]
#[serde(rename_all = "camelCase")]
pub struct StateVersion {
    /// The number of the version, starting at 1.
    pub version: u64,
    /// The value, which may be `null`. Absent if this version is a deletion.
    #[serde(default, deserialize_with = "present", skip_serializing_if = "Option::is_none")]
    pub value: Option<Raw>,
    /// The log index of the write.
    #[serde(default)]
    pub rev: u64,
    /// The time of the write.
    pub at: Timestamp,
    /// The version or snapshot from which the value was restored. Present only if a restore created this
    /// version.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub restored_from: Option<String>,
}

/// The stored versions of a key, newest first, as returned by `GET /state/keys/{key}/versions`.
#[derive(Clone, Debug, Serialize, Deserialize)]
#[cfg_attr(test, derive(schemars::JsonSchema))]
pub struct StateVersions {
    /// The versions.
    pub items: Vec<StateVersion>,
}

/// The data of a `state.changed` event.
#[derive(Clone, Debug, Serialize, Deserialize)]
#[cfg_attr(test, derive(schemars::JsonSchema))]
#[serde(rename_all = "camelCase")]
pub struct StateChanged {
    /// The name of the key.
    pub key: String,
    /// The value before the change. It may be `null`. Absent if the key had no value.
    #[serde(default, deserialize_with = "present", skip_serializing_if = "Option::is_none")]
    pub old_value: Option<Raw>,
    /// The value after the change. It may be `null`. Absent after a deletion.
    #[serde(default, deserialize_with = "present", skip_serializing_if = "Option::is_none")]
    pub new_value: Option<Raw>,
    /// The version of the key after the change.
    pub version: u64,
    /// The time at which the key is deleted automatically. Absent if the key does not expire.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub expires_at: Option<String>,
    /// Whether the key was deleted because its TTL expired.
    #[serde(default, skip_serializing_if = "std::ops::Not::not")]
    pub expired: bool,
}

/// The body of `POST /state/txn`. The transaction is atomic: either all operations are applied at the same
/// log index, or none is applied.
#[derive(Clone, Debug, Default, Serialize, Deserialize)]
#[cfg_attr(test, derive(schemars::JsonSchema))]
#[serde(deny_unknown_fields)]
pub struct StateTransaction {
    /// The preconditions of the transaction. If any condition is false, nothing is written.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub compare: Vec<StateCondition>,
    /// The writes to apply. Each key may occur at most once.
    #[cfg_attr(test, schemars(length(min = 1, max = 1000)))]
    pub ops: Vec<StateOperation>,
}

/// A condition on a key: its version, or whether it has a value.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[cfg_attr(test, derive(schemars::JsonSchema))]
#[serde(deny_unknown_fields)]
pub struct StateCondition {
    /// The name of the key.
    #[cfg_attr(test, schemars(with = "crate::openapi::StateKey"))]
    pub key: String,
    /// The version that the key must have.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub version: Option<u64>,
    /// `true` if the key must have a value, `false` if it must have none.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub exists: Option<bool>,
}

/// One write of a transaction.
#[derive(Clone, Debug, Serialize, Deserialize)]
#[cfg_attr(test, derive(schemars::JsonSchema))]
#[serde(deny_unknown_fields)]
pub struct StateOperation {
    /// The kind of write.
    pub op: StateOp,
    /// The name of the key.
    #[cfg_attr(test, schemars(with = "crate::openapi::StateKey"))]
    pub key: String,
    /// The new value, which can be any JSON value including `null`. Only `set` uses this field.
    #[serde(default, deserialize_with = "present", skip_serializing_if = "Option::is_none")]
    pub value: Option<Raw>,
    /// The time after which the key is deleted automatically. Only `set` uses this field.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub ttl: Option<Millis>,
}

/// The kind of write in a transaction.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[cfg_attr(test, derive(schemars::JsonSchema))]
#[serde(rename_all = "lowercase")]
pub enum StateOp {
    /// Writes a value.
    Set,
    /// Deletes the key.
    Delete,
}

/// The answer to `POST /state/txn`.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[cfg_attr(test, derive(schemars::JsonSchema))]
pub struct StateWritten {
    /// The new version of each key.
    pub versions: BTreeMap<String, u64>,
    /// The log index of the transaction.
    #[serde(default)]
    pub rev: u64,
}

/// The query parameters of `GET /state/keys/{key}/diff`.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[cfg_attr(test, derive(schemars::JsonSchema))]
#[serde(deny_unknown_fields)]
pub struct VersionsDiffQuery {
    /// The version on the left side of the comparison.
    pub from: u64,
    /// The version on the right side of the comparison.
    pub to: u64,
}

/// The difference between the values of two versions of a key.
#[derive(Clone, Debug, Serialize, Deserialize)]
#[cfg_attr(test, derive(schemars::JsonSchema))]
pub struct StateDiff {
    /// The name of the key.
    pub key: String,
    /// The version on the left side of the comparison.
    pub from: u64,
    /// The version on the right side of the comparison.
    pub to: u64,
    /// Whether both versions have the same value.
    pub same: bool,
    /// A unified diff of the values, written as indented JSON.
    pub diff: String,
}

/// Deserializes a present field as `Some`, even if its value is `null`. By default, serde treats `null` like
/// an absent field.
fn present<'de, D: Deserializer<'de>>(deserializer: D) -> Result<Option<Raw>, D::Error> {
    Raw::deserialize(deserializer).map(Some)
}
