//! Access control: identifies callers, checks what they may do, and records what they did.

mod authenticate;
pub(crate) mod authorize;
mod caller;
#[cfg(any(test, feature = "fuzzing"))]
pub mod fuzzing;
pub(crate) mod grants;
pub(crate) mod identity;
pub(crate) mod invitations;
mod key_holder;
pub(crate) mod lifetime;
mod limits;
pub(crate) mod mode;
mod notes;
mod ownership;
mod patterns;
mod refusals;
mod rejections;
mod repositories;
pub(crate) mod rotation;
pub(crate) mod session;
pub(crate) mod sign_in;
pub(crate) mod task;
pub(crate) mod tokens;

pub use caller::{Caller, Principal, TaskGrant};
pub use orc_api::routes::{Need, Scope};
