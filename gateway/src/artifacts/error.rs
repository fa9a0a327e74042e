//! The errors of the store, and the HTTP problems that they become.

use std::io;

use orc_api::codes;
use orc_domain::{ArtifactId, ArtifactRejection, NodeId};
use serde::{Deserialize, Serialize};

use crate::http::problem::Refusal;

/// Why a node cannot read or write a copy. Nodes send this value to each other.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize, thiserror::Error)]
pub(super) enum CopyError {
    #[error("does not have the file")]
    Missing,
    #[error("has a damaged copy")]
    Damaged,
    #[error("would exceed its limit of {0} bytes (artifacts.bytes-per-node)")]
    OverLimit(u64),
    #[error("has too little free disk space")]
    DiskLow,
    #[error("does not answer")]
    Unreachable,
    #[error("failed: {0}")]
    Failed(String),
}

impl From<io::Error> for CopyError {
    fn from(error: io::Error) -> Self {
        match error.kind() {
            io::ErrorKind::NotFound => CopyError::Missing,
            io::ErrorKind::UnexpectedEof => CopyError::Damaged,
            io::ErrorKind::StorageFull | io::ErrorKind::QuotaExceeded => CopyError::DiskLow,
            _ => CopyError::Failed(error.to_string()),
        }
    }
}

impl CopyError {
    pub(super) fn is_loss(&self) -> bool {
        matches!(self, CopyError::Missing | CopyError::Damaged)
    }
}

pub(super) fn unwritable(errors: &[(NodeId, CopyError)]) -> Refusal {
    let detail = format!("the file cannot be stored: {}", reasons(errors));
    if errors.iter().all(|(_, error)| matches!(error, CopyError::OverLimit(_) | CopyError::DiskLow)) {
        return Refusal::new(codes::INSUFFICIENT_STORAGE, detail)
            .elsewhere()
            .hint("delete runs or caches, make room on the disks, or raise artifacts.bytes-per-node");
    }
    unavailable(detail)
        .hint("a cluster of several nodes needs two of them for a file: see `orc cluster status`")
}

pub(super) fn unreadable(id: ArtifactId, errors: &[(NodeId, CopyError)]) -> Refusal {
    if errors.is_empty() {
        return lost(id, "no node has a copy");
    }
    if errors.iter().all(|(_, error)| error.is_loss()) {
        return lost(id, &reasons(errors));
    }
    unavailable(format!("{id} cannot be read now: {}", reasons(errors))).hint("start a node that has a copy")
}

pub(super) fn lost(id: ArtifactId, reason: &str) -> Refusal {
    Refusal::new(codes::ARTIFACT_LOST, format!("{id} is lost: {reason}"))
        .hint("make the file again: orc runs retry RUN, or orc runs rerun RUN --from-step STEP")
}

pub(super) fn unavailable(detail: String) -> Refusal {
    Refusal::new(codes::STORE_UNAVAILABLE, detail).elsewhere()
}

pub(super) fn reasons(errors: &[(NodeId, CopyError)]) -> String {
    errors.iter().map(|(node, error)| format!("{node} {error}")).collect::<Vec<_>>().join(", and ")
}

impl From<object_store::Error> for Refusal {
    fn from(error: object_store::Error) -> Self {
        // The full text can quote the store's answer, which may contain the id of the access key.
        tracing::warn!(%error, "a request to the object store failed");
        let reason = match error {
            object_store::Error::PermissionDenied { .. } | object_store::Error::Unauthenticated { .. } => {
                "denies access"
            }
            object_store::Error::NotFound { .. } => "does not have the bucket",
            _ => "failed or cannot be reached",
        };
        unavailable(format!("the object store {reason}"))
            .hint("read the node's log; check artifacts.store, artifacts.endpoint and the AWS_ variables")
    }
}

impl From<ArtifactRejection> for Refusal {
    fn from(rejection: ArtifactRejection) -> Self {
        let large = codes::PAYLOAD_TOO_LARGE;
        let (code, hint) = match rejection {
            ArtifactRejection::Superseded(_) => {
                return unavailable(rejection.to_string()).hint("upload it again");
            }
            ArtifactRejection::OldRules => (codes::INVALID_TRANSITION, "run `orc cluster upgrade`"),
            ArtifactRejection::NoStep => (codes::VALIDATION_FAILED, "make the task a step of a workflow"),
            ArtifactRejection::CacheUnknown(_) => (codes::NOT_FOUND, "`orc cache list` shows the caches"),
            ArtifactRejection::FileTooLarge(_) => (large, "store less, or raise artifacts.bytes-per-file"),
            ArtifactRejection::RunTooLarge(_) => (large, "store less, or raise artifacts.bytes-per-run"),
            ArtifactRejection::CacheTooLarge(_) => (large, "store less, or raise artifacts.cache-bytes"),
            ArtifactRejection::TooManyInRun => (large, "put several files into one artifact"),
            ArtifactRejection::TooMany => {
                (codes::INSUFFICIENT_STORAGE, "delete runs, or shorten their retention")
            }
        };
        Refusal::new(code, rejection.to_string()).hint(hint)
    }
}
