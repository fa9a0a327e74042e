//! Checkpoints: the files from which a task continues a conversation and rebuilds its folder.

use serde::{Deserialize, Serialize};

use crate::ArtifactRef;

/// Asks for the checkpoint of a running attempt.
#[derive(Clone, Debug, Default, Serialize, Deserialize)]
#[cfg_attr(test, derive(schemars::JsonSchema))]
#[serde(deny_unknown_fields)]
#[non_exhaustive]
pub struct FindCheckpoint {
    /// The fencing token of the running attempt.
    pub token: u64,
    /// The step's `session`. Without it, only the step's own conversation is found.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub session: Option<String>,
}

/// The files from which a task continues. Only the workers of the run's running tasks can download them.
#[derive(Clone, Debug, Default, Serialize, Deserialize)]
#[cfg_attr(test, derive(schemars::JsonSchema))]
#[serde(rename_all = "camelCase")]
#[non_exhaustive]
pub struct Checkpoint {
    /// The last state of the conversation.
    pub conversation: Option<ArtifactRef>,
    /// Whether the conversation stopped within this step, in this run or in one that this run retries.
    pub interrupted: bool,
    /// The whole folder at an earlier time. Null if the folder cannot be rebuilt.
    pub base: Option<ArtifactRef>,
    /// The later changes to the folder.
    pub changes: Option<ArtifactRef>,
    /// The links of the conversation, if it is stored as a chain. They are complete unless `conversation` is null.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub conversation_chain: Vec<ArtifactRef>,
    /// The links of the folder, if it is stored as a chain. They are complete unless `base` is null.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub folder_chain: Vec<ArtifactRef>,
    /// The upload of the next link needs this number. Absent if the rules or other workers are too old for chains.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub chain_seq: Option<u64>,
}
