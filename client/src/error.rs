//! The error type that the client's API methods return.

use std::time::Duration;

use crate::wire::{ErrorBody, Problem};

/// The reason why a call returned no result.
#[derive(Debug, thiserror::Error)]
#[non_exhaustive]
pub enum Error {
    /// A node refused the request, or could not execute it.
    #[error("{0}")]
    Problem(Box<Problem>),
    /// No node answered before the deadline of the call.
    #[error("no node answered in {attempts} attempts{}", crate::untrusted::reason(.last))]
    Unreachable {
        /// How many times the client tried to send the call.
        attempts: u32,
        /// `Some(false)` if the call had no effect, or `None` if the outcome is unknown.
        executed: Option<bool>,
        /// The failure of the last attempt, or of an earlier one in which a certificate was rejected.
        #[source]
        last: TransportError,
    },
    /// The call did not succeed before its deadline, although nodes were reachable.
    #[error("no result within {timeout:?} in {attempts} attempts")]
    DeadlineExceeded {
        /// The time limit of the call.
        timeout: Duration,
        /// How many times the client tried to send the call.
        attempts: u32,
        /// `Some(false)` if the call had no effect, or `None` if the outcome is unknown.
        executed: Option<bool>,
        /// The failure of the last attempt. `None` if the deadline passed while the client was only waiting.
        #[source]
        last: Option<Box<Error>>,
    },
    /// The caller asked for the output of a run or task that did not complete successfully.
    #[error("{id} is {status}{}", .error.as_ref().map(|error| format!(": {} ({})", error.message, error.code)).unwrap_or_default())]
    NotCompleted {
        /// The id of the run or task.
        id: String,
        /// The status of the run or task.
        status: String,
        /// The reason why the run or task failed.
        error: Option<ErrorBody>,
    },
    /// A component replied to a message with an error.
    #[error("component {component} answered {}: {}", .error.code, .error.message)]
    Component {
        /// The id of the component.
        component: String,
        /// The error in the reply.
        error: ErrorBody,
    },
    /// Events were deleted before they could be read. The stream continues with the event whose sequence
    /// number is `first_seq`.
    #[error("events before {first_seq} are no longer kept")]
    EventsReset {
        /// The sequence number at which the stream resumes.
        first_seq: u64,
    },
    /// The answer of a node has an unexpected shape.
    #[error("an answer could not be read")]
    Decode(#[source] serde_json::Error),
    /// The arguments or settings of the call are not valid, so nothing was sent.
    #[error("{0}")]
    Usage(String),
}

/// The reason why an attempt to send a call received no answer.
#[derive(Debug, thiserror::Error)]
#[non_exhaustive]
pub enum TransportError {
    /// The connection to the node failed, so the node did not receive the call.
    #[error("{node} cannot be reached: {reason}")]
    Unreachable {
        /// The address of the node.
        node: String,
        /// The reason for the failure.
        reason: String,
    },
    /// The connection broke before the answer arrived. The node may have executed the call.
    #[error("the connection to {node} broke before the answer came")]
    Lost {
        /// The address of the node.
        node: String,
    },
    /// The node did not answer in time. It may have executed the call.
    #[error("{node} did not answer within {timeout:?}")]
    Silent {
        /// The address of the node.
        node: String,
        /// The time limit of the attempt.
        timeout: Duration,
    },
    /// The node's certificate was rejected, so the call was not sent.
    #[error("{node} is not trusted: {reason}")]
    Untrusted {
        /// The address of the node.
        node: String,
        /// The reason for the rejection.
        reason: String,
    },
    /// An HTTP request failed.
    #[error(transparent)]
    Http(#[from] reqwest::Error),
}

impl TransportError {
    /// `Some(false)` if the attempt had no effect, or `None` if the outcome is unknown.
    #[must_use]
    pub fn executed(&self) -> Option<bool> {
        match self {
            Self::Unreachable { .. } | Self::Untrusted { .. } => Some(false),
            Self::Lost { .. } | Self::Silent { .. } => None,
            Self::Http(error) => (error.is_connect() || error.is_builder()).then_some(false),
        }
    }

    /// Whether a plain HTTP request failed because no server is listening at the address.
    pub(crate) fn is_refused(&self) -> bool {
        matches!(self, Self::Http(error) if crate::http::is_refused(error))
    }

    /// Whether the request is malformed and cannot be sent to any node.
    pub(crate) fn is_usage(&self) -> bool {
        matches!(self, Self::Http(error) if error.is_builder())
    }
}

impl Error {
    /// Returns a stable code that programs can match on. This is either the code that the node sent or a
    /// client-side code such as `UNREACHABLE`.
    #[must_use]
    pub fn code(&self) -> &str {
        match self {
            Self::Problem(problem) => &problem.code,
            Self::Unreachable { .. } => "UNREACHABLE",
            Self::DeadlineExceeded { last: Some(last), .. } => last.code(),
            Self::DeadlineExceeded { last: None, .. } => "DEADLINE_EXCEEDED",
            Self::NotCompleted { error: Some(error), .. } => &error.code,
            Self::NotCompleted { error: None, .. } => "NOT_COMPLETED",
            Self::Component { error, .. } => &error.code,
            Self::EventsReset { .. } => "EVENTS_COMPACTED",
            Self::Decode(_) => "DECODE",
            Self::Usage(_) => "USAGE",
        }
    }

    /// Whether the same call, with the same idempotency key, may succeed later.
    #[must_use]
    pub fn is_retryable(&self) -> bool {
        match self {
            Self::Problem(problem) => is_retryable(problem),
            Self::Unreachable { .. } | Self::DeadlineExceeded { .. } => true,
            Self::Component { error, .. } => error.retryable.unwrap_or(false),
            Self::NotCompleted { .. } | Self::EventsReset { .. } | Self::Decode(_) | Self::Usage(_) => false,
        }
    }

    /// `Some(false)` if the call had no effect, or `None` if the outcome is unknown.
    #[must_use]
    pub fn executed(&self) -> Option<bool> {
        match self {
            Self::Problem(problem) => problem.executed,
            Self::Unreachable { executed, .. } | Self::DeadlineExceeded { executed, .. } => *executed,
            Self::Usage(_) => Some(false),
            Self::NotCompleted { .. }
            | Self::Component { .. }
            | Self::EventsReset { .. }
            | Self::Decode(_) => None,
        }
    }

    /// Returns the [`Problem`] that a node sent, if any.
    #[must_use]
    pub fn problem(&self) -> Option<&Problem> {
        match self {
            Self::Problem(problem) => Some(problem),
            Self::DeadlineExceeded { last: Some(last), .. } => last.problem(),
            _ => None,
        }
    }

    pub(crate) fn not_serializable(what: &str, error: &serde_json::Error) -> Self {
        Self::Usage(format!("{what} has no JSON form: {error}"))
    }
}

/// Whether the same request may succeed later. Errors caused by overload or by a missing leader are
/// temporary. `COMPONENT_TIMEOUT` is not temporary, because the caller's own time limit for the reply has
/// already expired.
pub(crate) fn is_retryable(problem: &Problem) -> bool {
    let is_transient =
        matches!(problem.status, 429 | 502..=504) && problem.code != crate::wire::codes::COMPONENT_TIMEOUT;
    is_transient || (problem.retryable && !matches!(problem.status, 401 | 403))
}
