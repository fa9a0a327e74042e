//! Access control: identifies callers, checks what they may do, and records what they did.

mod authenticate;
pub(crate) mod authorize;
mod caller;
pub mod credentials;
#[cfg(any(test, feature = "fuzzing"))]
pub mod fuzzing;
pub(crate) mod identity;
pub(crate) mod invitations;
mod isolation;
pub(crate) mod lifetime;
mod limits;
pub mod members;
pub(crate) mod mode;
mod notes;
mod ownership;
mod patterns;
pub mod redeem;
mod refusals;
mod rejections;
pub(crate) mod rotation;
pub(crate) mod session;
pub(crate) mod task;
pub(crate) mod tokens;

pub use caller::{Caller, Principal, TaskGrant};
pub use orc_api::routes::{Need, Scope};
pub use refusals::supervise;
