//! A worker's reply when `orc repo check` asks it to try its key for the model.

use serde::{Deserialize, Serialize};

/// The texts quote neither the key nor the provider's answer.
#[derive(Debug, Serialize, Deserialize)]
#[serde(rename_all = "camelCase")]
pub enum KeyVerdict {
    Accepted,
    /// A sandboxed agent would fail, for this reason.
    Unusable(String),
    /// The reason why the provider's answer says nothing about the key.
    Unknown(String),
}
