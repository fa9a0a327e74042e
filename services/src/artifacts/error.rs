//! The errors of the store.

use std::io;

use orc_domain::{ArtifactId, ArtifactRejection, NodeId, Rejection, RunId, Text, Unavailable};
use orc_raft::{error::ReadError, membership::MembershipError};
use serde::{Deserialize, Serialize};

#[derive(Debug, thiserror::Error)]
pub enum ArtifactError {
    #[error(transparent)]
    Unavailable(#[from] Unavailable),
    #[error(transparent)]
    Read(#[from] ReadError),
    #[error(transparent)]
    Rejected(#[from] Rejection),
    #[error(transparent)]
    Membership(#[from] MembershipError),
    /// A command may have taken effect despite the error.
    #[error(transparent)]
    MaybeExecuted(Box<ArtifactError>),
    #[error("this node is transferring too many files")]
    Busy,
    #[error("the file cannot be stored: {reasons}")]
    Unwritable { reasons: String, is_full: bool },
    #[error("{0} cannot be read now: {1}")]
    Unreadable(ArtifactId, String),
    #[error("{0} is lost: {1}")]
    Lost(ArtifactId, String),
    #[error("a request to the object store failed: {0}")]
    Bucket(String),
    #[error("{0} is in an object store, but this node has none")]
    NoBucket(ArtifactId),
    #[error("the body took too long to arrive")]
    SlowContent,
    #[error("the body broke off: {0}")]
    BrokenContent(io::Error),
    #[error("the zstd stream cannot be used: {0}")]
    Encoding(io::Error),
    #[error("the body has the SHA-256 hash {found}, not {expected}")]
    WrongHash { found: String, expected: String },
    #[error("{0} was removed while it received the file")]
    HolderRemoved(NodeId),
    #[error("this attempt has stored the file as {0}, which is lost")]
    UploadLost(ArtifactId),
    #[error("the artifacts and caches of {0} are moving to other nodes: {1} left")]
    StillMoving(NodeId, usize),
    #[error("removing {leaving} would lose {} `{name}` of {run}: {reason}", counted(*.count))]
    LastCopies { leaving: NodeId, count: usize, name: Text, run: RunId, reason: String },
}

impl ArtifactError {
    pub(super) fn maybe_executed(self) -> Self {
        ArtifactError::MaybeExecuted(Box::new(self))
    }

    pub(super) fn is_loss(&self) -> bool {
        matches!(self, ArtifactError::Lost(..))
    }

    /// Whether the same proposal may succeed soon.
    pub(super) fn is_transient(&self) -> bool {
        match self {
            ArtifactError::Unavailable(why) => *why != Unavailable::ShuttingDown,
            ArtifactError::MaybeExecuted(error) => error.is_transient(),
            _ => false,
        }
    }
}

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
    pub(super) fn is_full(&self) -> bool {
        matches!(self, CopyError::OverLimit(_) | CopyError::DiskLow)
    }

    pub(super) fn is_loss(&self) -> bool {
        matches!(self, CopyError::Missing | CopyError::Damaged)
    }
}

pub(super) fn unwritable(errors: &[(NodeId, CopyError)]) -> ArtifactError {
    let is_full = errors.iter().all(|(_, error)| error.is_full());
    ArtifactError::Unwritable { reasons: reasons(errors), is_full }
}

pub(super) fn unreadable(id: ArtifactId, errors: &[(NodeId, CopyError)]) -> ArtifactError {
    if errors.is_empty() {
        return lost(id, "no node has a copy");
    }
    if errors.iter().all(|(_, error)| error.is_loss()) {
        return lost(id, &reasons(errors));
    }
    ArtifactError::Unreadable(id, reasons(errors))
}

pub(super) fn lost(id: ArtifactId, reason: &str) -> ArtifactError {
    ArtifactError::Lost(id, reason.to_owned())
}

fn counted(count: usize) -> String {
    if count == 1 { "1 artifact,".to_owned() } else { format!("{count} artifacts, such as") }
}

pub(super) fn reasons(errors: &[(NodeId, CopyError)]) -> String {
    errors.iter().map(|(node, error)| format!("{node} {error}")).collect::<Vec<_>>().join(", and ")
}

impl From<object_store::Error> for ArtifactError {
    fn from(error: object_store::Error) -> Self {
        let mut cause: &dyn std::error::Error = &error;
        while let Some(source) = cause.source() {
            cause = source;
        }
        ArtifactError::Bucket(without_body(&cause.to_string()))
    }
}

/// Keeps only the status and the error code of the store's answer, whose body can quote a key or a session token.
fn without_body(cause: &str) -> String {
    let head = cause.split('<').next().unwrap_or_default().split(": ").take(2).collect::<Vec<_>>().join(": ");
    let head = head.trim_start_matches("Server returned non-2xx status code: ");
    s3_code(cause).map_or_else(|| head.to_owned(), |code| format!("{head} ({code})"))
}

/// Finds a code such as `NoSuchKey`. The library offers the store's answer only as text.
pub(super) fn s3_code(text: &str) -> Option<&str> {
    let (code, _) = text.split_once("<Code>")?.1.split_once("</Code>")?;
    (code.len() <= 64 && code.bytes().all(|byte| byte.is_ascii_alphanumeric())).then_some(code)
}

impl From<ArtifactRejection> for ArtifactError {
    fn from(rejection: ArtifactRejection) -> Self {
        ArtifactError::Rejected(rejection.into())
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn an_error_of_the_object_store_quotes_no_credential() {
        for (body, expected) in [
            ("<Error><Code>InvalidToken</Code><Token>secret</Token></Error>", "403 Forbidden (InvalidToken)"),
            ("bad token secret", "403 Forbidden"),
        ] {
            let cause = format!("Server returned non-2xx status code: 403 Forbidden: {body}");
            assert_eq!(without_body(&cause), expected);
        }
    }
}
