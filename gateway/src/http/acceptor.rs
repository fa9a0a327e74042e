//! Accepts connections, and retries while the process has no free file descriptors. Such a shortage is logged
//! once when it begins and once when it ends.

use std::{net::SocketAddr, time::Duration};

use orc_runtime::net::{TcpListener, TcpStream};
use tokio::time::{Instant, sleep, timeout_at};
use tracing::warn;

/// The delay before retrying a failed `accept`. It gives other connections time to close.
const RETRY_DELAY: Duration = Duration::from_millis(100);
/// A shortage of file descriptors is considered over after this long without a failure. One successful
/// `accept` is not enough, because each closed connection briefly frees a descriptor.
const RECOVERY: Duration = Duration::from_secs(3);

#[derive(Default)]
pub struct Acceptor {
    /// When `accept` last failed. `None` unless there is a shortage of file descriptors.
    failed_at: Option<Instant>,
}

impl Acceptor {
    /// Waits for the next connection. Cancellation safe: no connection is lost if the future is dropped.
    pub async fn next(&mut self, socket: &TcpListener) -> (TcpStream, SocketAddr) {
        loop {
            if self.failed_at.take_if(|at| at.elapsed() >= RECOVERY).is_some() {
                // Log the recovery at the same level as the failure, so that a log filter shows both or
                // neither.
                warn!("HTTP connections are accepted again");
            }
            let accepted = match self.failed_at {
                Some(at) => timeout_at(at + RECOVERY, socket.accept()).await.ok(),
                None => Some(socket.accept().await),
            };
            match accepted {
                Some(Ok(connection)) => return connection,
                Some(Err(error)) => {
                    if self.failed_at.replace(Instant::now()).is_none() {
                        warn!(%error, "HTTP connections cannot be accepted: check the limit of open files");
                    }
                    sleep(RETRY_DELAY).await;
                }
                None => {}
            }
        }
    }
}
