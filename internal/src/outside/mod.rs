//! The behaviour that all clients of outside systems share, in nodes and in bridges: credentials that rotate,
//! time limits, and the record of failures. See decision 085.

mod backoff;
mod credential;
mod health;
mod times;

pub use backoff::Backoff;
pub use credential::{Credential, CredentialError};
pub use health::{Health, Registry};
pub use times::{Times, times};

/// The label that marks a component as a bridge. Its value names the outside system.
pub const BRIDGE_LABEL: &str = "orc.bridge";
/// The label that holds a bridge's last error, while its failure lasts.
pub const ERROR_LABEL: &str = "orc.bridge.error";
