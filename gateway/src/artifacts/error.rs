//! The HTTP problems that the errors of the artifact store become.

use std::time::Duration;

use orc_api::codes;
use orc_domain::ArtifactRejection;
use orc_services::artifacts::ArtifactError;

use crate::http::problem::Refusal;

impl From<ArtifactError> for Refusal {
    fn from(error: ArtifactError) -> Self {
        let detail = error.to_string();
        match error {
            ArtifactError::Unavailable(error) => error.into(),
            ArtifactError::Read(error) => error.into(),
            ArtifactError::Rejected(error) => error.into(),
            ArtifactError::Membership(error) => error.into(),
            ArtifactError::MaybeExecuted(error) => Refusal::from(*error).maybe_executed(),
            ArtifactError::Busy => Refusal::new(codes::OVERLOADED, detail)
                .hint("ask another node, or try again later")
                .retry_after(Duration::from_secs(1)),
            ArtifactError::Unwritable { is_full: true, .. } => {
                Refusal::new(codes::INSUFFICIENT_STORAGE, detail)
                    .elsewhere()
                    .hint("delete runs, set artifacts.age, free the disks, or raise artifacts.bytes-per-node")
            }
            ArtifactError::Unwritable { .. } => unavailable(detail)
                .hint("a cluster of several nodes needs two of them for a file: see `orc cluster status`"),
            ArtifactError::Unreadable(..) => unavailable(detail).hint("start a node that has a copy"),
            ArtifactError::Lost(..) => Refusal::new(codes::ARTIFACT_LOST, detail)
                .hint("make the file again: orc runs retry RUN, or orc runs rerun RUN --from-step STEP"),
            ArtifactError::Bucket(_) => unavailable(detail)
                .hint("check the store, artifacts.store, artifacts.endpoint and the node's keys"),
            ArtifactError::NoBucket(_) => unavailable(detail).hint("give all nodes the same artifacts.store"),
            ArtifactError::SlowContent => Refusal::bad_request(detail).status(408).elsewhere(),
            ArtifactError::BrokenContent(_) => Refusal::bad_request(detail),
            ArtifactError::Encoding(_) => {
                Refusal::new(codes::VALIDATION_FAILED, detail).hint("use `zstd -3`")
            }
            ArtifactError::WrongHash { .. } => {
                Refusal::new(codes::VALIDATION_FAILED, detail).hint("send the file again")
            }
            ArtifactError::HolderRemoved(_) => unavailable(detail).hint("upload it again"),
            // Only another attempt helps, so the worker must not wait for the store.
            ArtifactError::UploadLost(_) => {
                Refusal::new(codes::ARTIFACT_LOST, detail).status(503).elsewhere().hint("run the step again")
            }
            ArtifactError::StillMoving(..) => unfinished_removal(detail),
            ArtifactError::LastCopies { .. } => Refusal::new(codes::INVALID_TRANSITION, detail).hint(
                "start the nodes that are down, or add a node with room; `?force=true` accepts the loss",
            ),
        }
    }
}

/// Makes the client repeat its removal of a node.
pub(crate) fn unfinished_removal(detail: String) -> Refusal {
    unavailable(detail)
        .hint("the node is still a member: repeat the removal until it succeeds")
        .retry_after(Duration::from_secs(1))
}

fn unavailable(detail: String) -> Refusal {
    Refusal::new(codes::STORE_UNAVAILABLE, detail).elsewhere()
}

impl From<ArtifactRejection> for Refusal {
    fn from(rejection: ArtifactRejection) -> Self {
        let large = codes::PAYLOAD_TOO_LARGE;
        let (code, hint) = match rejection {
            ArtifactRejection::Superseded(_) => {
                return unavailable(rejection.to_string()).hint("upload it again");
            }
            ArtifactRejection::OldRules => (codes::INVALID_TRANSITION, "run `orc cluster upgrade`"),
            ArtifactRejection::LinkRefused => (codes::VALIDATION_FAILED, "find it, and begin a new chain"),
            ArtifactRejection::NoStep => (codes::VALIDATION_FAILED, "make the task a step of a workflow"),
            ArtifactRejection::CacheUnknown(_) => (codes::NOT_FOUND, "`orc cache list` shows the caches"),
            ArtifactRejection::FileTooLarge(_) => (large, "store less, or raise artifacts.bytes-per-file"),
            ArtifactRejection::RunTooLarge(_) => (large, "store less, or raise artifacts.bytes-per-run"),
            ArtifactRejection::CacheTooLarge(_) | ArtifactRejection::CachesProtected => {
                (large, "store less, or raise artifacts.cache-bytes")
            }
            ArtifactRejection::SessionInUse(_) => {
                (codes::INVALID_TRANSITION, "order the steps with `needs`, or give each its own `session`")
            }
            ArtifactRejection::TooManyInRun => (large, "put several files into one artifact"),
            ArtifactRejection::TooMany => {
                (codes::INSUFFICIENT_STORAGE, "delete runs, or shorten their retention")
            }
        };
        Refusal::new(code, rejection.to_string()).hint(hint)
    }
}
