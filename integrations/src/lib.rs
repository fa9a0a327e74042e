//! Connects a cluster to other systems. Each public module serves one system, and knows the cluster only
//! through the types of its API.

mod backoff;
mod credential;
mod error;
mod http;

pub use error::Error;
