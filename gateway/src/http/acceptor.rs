//! Accepts connections, and retries while the process has no free file descriptors. Such a shortage is logged
//! once when it begins and once when it ends.

use std::{net::SocketAddr, time::Duration};

use orc_runtime::net::{TcpListener, TcpStream};
use tokio::time::{Instant, sleep, timeout_at};
use tracing::warn;

/// The pause after a failure, in which other connections can close.
const RETRY_DELAY: Duration = Duration::from_millis(100);
/// A shortage has ended after this long without a failure. One success proves little, because every closed
/// connection allows one.
const RECOVERY: Duration = Duration::from_secs(3);

#[derive(Default)]
pub struct Acceptor {
    /// The time of the latest failure, while a shortage lasts.
    failed_at: Option<Instant>,
}

impl Acceptor {
    /// Waits for the next connection. Dropping the future loses no connection.
    pub async fn next(&mut self, socket: &TcpListener) -> (TcpStream, SocketAddr) {
        loop {
            if self.failed_at.take_if(|at| at.elapsed() >= RECOVERY).is_some() {
                // This line has the level of the failure, so that every log with one of them has both.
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
