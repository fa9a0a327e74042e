//! Connects a cluster to other systems. Each public module serves one system, and knows the cluster only
//! through the types of its API.

pub mod brokers;
pub mod chat;
mod error;
#[cfg(any(test, feature = "fuzzing"))]
pub mod fuzzing;
pub mod git_hosts;
mod http;
pub mod kubernetes;
pub mod linear;
mod markdown;
pub mod mcp;
pub mod otlp;
pub mod postgres;
mod presence;
pub mod sign_in;
pub mod source;
mod tls;

pub use error::Error;
