//! What a sender remembers about the last status that a host accepted. A bridge stores it in its journal.

use serde::{Deserialize, Serialize};
use sha2::{Digest, Sha256};

use super::{Phase, Status};

#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct Shown {
    pub phase: Phase,
    pub digest: String,
    /// The id of a check. It is not stored, because a bridge may crash just after it completed the check.
    #[serde(skip)]
    pub check: Option<u64>,
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub pipeline: Option<Pipeline>,
}

/// The pipeline of GitLab that has a status as one of its jobs.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct Pipeline {
    /// `None` leaves the choice to GitLab.
    pub id: Option<u64>,
    pub sha: String,
    #[serde(rename = "ref")]
    pub reference: Option<String>,
}

impl Shown {
    /// The digest omits the link, which can differ between nodes.
    #[must_use]
    pub fn new(status: &Status, details: &str) -> Shown {
        let digest = digest(&[&status.run_id, &status.description, details]);
        Shown { phase: status.phase, digest, check: None, pipeline: None }
    }
}

#[must_use]
pub fn digest(parts: &[&str]) -> String {
    hex::encode(&Sha256::digest(parts.join("\0"))[..16])
}
