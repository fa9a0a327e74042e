//! Fake nodes for the client's tests. Each test specifies how the node answers.

pub mod http;
pub mod session;

use std::time::Duration;

/// Awaits `work`, and fails the test if `work` takes longer than 20 s.
pub async fn with_timeout<T>(what: &str, work: impl Future<Output = T>) -> T {
    match tokio::time::timeout(Duration::from_secs(20), work).await {
        Ok(value) => value,
        Err(_) => panic!("timed out waiting for {what}"),
    }
}
