//! The transport between nodes, which sends the messages of [`message`] in frames over one TCP port. Each
//! class of traffic has its own connection, and large appends use an additional one. Heartbeats are therefore
//! not delayed by snapshots, large appends or bursts of forwarded requests.

mod error;
#[doc(hidden)]
pub mod frame;
mod hello;
mod invitation;
mod link;
pub mod message;
mod peers;
mod security;
mod server;
pub mod snapshot;
mod socket;

pub use error::{CallError, Refusal};
pub use hello::{Class, Hello, Local};
pub use invitation::{InvitationError, Redeem, Redeemed, redeem_at};
pub use peers::{Answer, Peers};
pub use security::{LinkCounts, Security};
pub use server::{BoxFuture, Server, Service};

/// The maximum size of a frame body, in bytes. If a peer sends a larger body, its connection is closed.
pub const FRAME_MAX: usize = 8 << 20;
/// The id of the only Raft group.
pub const GROUP: u32 = 0;

#[cfg(test)]
mod tests;
