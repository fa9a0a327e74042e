//! Error codes. They are stable, so programs can match on them. The `type` field of a [`super::Problem`]
//! links to the page that explains the code.

macro_rules! codes {
    ($($name:ident $status:literal)+) => {
        $(#[doc = concat!("Sent with HTTP status ", $status, ".")] pub const $name: &str = stringify!($name);)+

        /// All error codes that have an HTTP status.
        pub const ALL: &[&str] = &[$(stringify!($name)),+];

        /// Returns the HTTP status for a code, or `None` if the code is not in [`ALL`].
        #[must_use]
        pub fn status(code: &str) -> Option<u16> {
            match code {
                $(stringify!($name) => Some($status),)+
                _ => None,
            }
        }
    };
}

codes! {
    BAD_REQUEST 400
    UNAUTHENTICATED 401
    FORBIDDEN 403
    TLS_REQUIRED 403
    SIGN_IN_REFUSED 403
    SIGN_IN_STALE 403
    NOT_FOUND 404
    METHOD_NOT_ALLOWED 405
    INVALID_TRANSITION 409
    SIGN_IN_PROVIDER 409
    IDEMPOTENCY_IN_PROGRESS 409
    STALE_ATTEMPT 409
    DIGEST_MISMATCH 409
    CONCURRENCY_CONFLICT 409
    JOURNAL_FULL 409
    CURSOR_EXPIRED 410
    JOURNAL_LOST 410
    EVENTS_COMPACTED 410
    ARTIFACT_LOST 410
    STATE_VERSION_CONFLICT 412
    VERSION_CONFLICT 412
    PAYLOAD_TOO_LARGE 413
    UNSUPPORTED_MEDIA_TYPE 415
    VALIDATION_FAILED 422
    IDEMPOTENCY_KEY_REUSED 422
    PRECONDITION_REQUIRED 428
    QUEUE_FULL 429
    LIMIT_EXCEEDED 429
    INTERNAL 500
    NO_LEADER 503
    NOT_READY 503
    OVERLOADED 503
    OUTCOME_UNKNOWN 503
    SHUTTING_DOWN 503
    SECRET_MISSING 503
    STORE_UNAVAILABLE 503
    COMPONENT_TIMEOUT 504
    INSUFFICIENT_STORAGE 507
}

/// Error code of a run that failed.
pub const WORKFLOW_FAILED: &str = "WORKFLOW_FAILED";
/// Error code of a task whose attempts all failed.
pub const TASK_FAILED: &str = "TASK_FAILED";
/// Error code of a task that failed because one of its dependencies did not complete.
pub const DEPENDENCY_FAILED: &str = "DEPENDENCY_FAILED";
/// Reported by a component when a node has cancelled the attempt.
pub const CANCELLED: &str = "CANCELLED";
/// Reported by a component when an attempt has exceeded its deadline.
pub const TASK_TIMEOUT: &str = "TASK_TIMEOUT";
/// Reported by a component to give up its slot until the questions of the task are answered.
pub const TASK_PARKED: &str = "TASK_PARKED";
/// Reported by a component when a handler has panicked.
pub const HANDLER_PANIC: &str = "HANDLER_PANIC";
/// Reported by a component that has no handler for a task's action.
pub const ACTION_UNKNOWN: &str = "ACTION_UNKNOWN";
/// Reported by a component when a payload does not have the shape that the handler expects.
pub const INVALID_PAYLOAD: &str = "INVALID_PAYLOAD";
/// Reported by a component when a handler's output cannot be written as JSON, is too long, or has the wrong
/// shape.
pub const INVALID_OUTPUT: &str = "INVALID_OUTPUT";
/// Reported by a component that has no handler for a message's type.
pub const NO_HANDLER: &str = "NO_HANDLER";
/// Reported by a component that is already handling too many messages.
pub const BUSY: &str = "BUSY";
