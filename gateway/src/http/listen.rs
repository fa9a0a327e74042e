//! The accept loop: limits connections, times out slow clients, and passes requests to the warp filter. It
//! replaces warp's own server, which has neither limits nor timeouts.

use std::{
    collections::HashMap,
    net::{IpAddr, SocketAddr},
    sync::Arc,
    time::Duration,
};

use hyper::{server::conn::http1, service::service_fn};
use hyper_util::{
    rt::{TokioIo, TokioTimer},
    service::TowerToHyperService,
};
use orc_runtime::net::{TcpListener, TcpStream};
use parking_lot::Mutex;
use tokio::{
    io::AsyncWriteExt,
    sync::{OwnedSemaphorePermit, Semaphore},
};
use tracing::{debug, warn};
use warp::http::{HeaderValue, Request, header};

use crate::{
    Gateway,
    http::{filter::everything, write_timeout::WriteTimeout},
};

/// The maximum number of unsent bytes that the kernel buffers for a connection. The kernel's default is up to
/// 4 MiB.
const UNSENT_MAX: u32 = 256 << 10;

#[derive(Debug, Clone, Copy)]
pub struct ConnectionLimits {
    /// The maximum number of open connections.
    pub total_max: usize,
    /// The maximum number of open connections from one address. If it is `None`, only `total_max` applies.
    pub per_peer_max: Option<usize>,
    /// The time limit for receiving a request's headers. On a reused connection, the idle time since the
    /// previous request counts towards this limit.
    pub header_timeout: Duration,
    /// How long a client may stall while an answer is being written.
    pub write_timeout: Duration,
}

impl Default for ConnectionLimits {
    fn default() -> Self {
        let (header_timeout, write_timeout) = (Duration::from_secs(5), Duration::from_secs(30));
        ConnectionLimits { total_max: 1024, per_peer_max: None, header_timeout, write_timeout }
    }
}

/// Counts a connection against the limits until the last reference to the slot is dropped.
pub struct Slot {
    _permit: OwnedSemaphorePermit,
    peer: IpAddr,
    peers: Arc<Mutex<HashMap<IpAddr, usize>>>,
}

impl Drop for Slot {
    fn drop(&mut self) {
        let mut peers = self.peers.lock();
        if let Some(count) = peers.get_mut(&self.peer) {
            *count -= 1;
            if *count == 0 {
                peers.remove(&self.peer);
            }
        }
    }
}

struct Slots {
    limits: ConnectionLimits,
    total: Arc<Semaphore>,
    peers: Arc<Mutex<HashMap<IpAddr, usize>>>,
}

impl Slots {
    fn new(limits: ConnectionLimits) -> Slots {
        Slots { limits, total: Arc::new(Semaphore::new(limits.total_max)), peers: Arc::default() }
    }

    /// Waits until all connections have ended.
    async fn all_released(&self) {
        let all = u32::try_from(self.limits.total_max).unwrap_or(u32::MAX);
        // Acquiring cannot fail, because the semaphore is never closed.
        let _ = self.total.acquire_many(all).await;
    }

    fn take(&self, peer: IpAddr) -> Option<Arc<Slot>> {
        let permit = self.total.clone().try_acquire_owned().ok()?;
        let mut peers = self.peers.lock();
        let count = peers.entry(peer).or_default();
        *count += 1;
        let fits = self.limits.per_peer_max.is_none_or(|most| *count <= most);
        drop(peers);
        let slot = Arc::new(Slot { _permit: permit, peer, peers: self.peers.clone() });
        fits.then_some(slot)
    }
}

/// Accepts connections until the gateway closes, then waits until the open connections have ended. That wait
/// is unbounded, so the caller must apply a timeout.
pub async fn serve(socket: TcpListener, gateway: Arc<Gateway>, limits: ConnectionLimits) {
    let slots = Slots::new(limits);
    let service = warp::service(everything(gateway.clone()));
    let mut closing = std::pin::pin!(gateway.closed());
    loop {
        let accepted = tokio::select! {
            accepted = socket.accept() => accepted,
            () = &mut closing => break,
        };
        let (stream, peer) = match accepted {
            Ok(accepted) => accepted,
            Err(error) => {
                // The process has most likely run out of file descriptors. Pause to give other connections
                // time to close.
                warn!(%error, "a connection cannot be accepted");
                tokio::time::sleep(Duration::from_millis(100)).await;
                continue;
            }
        };
        let Some(slot) = slots.take(peer.ip()) else {
            debug!(%peer, "too many connections");
            tokio::spawn(refuse_connection(stream));
            continue;
        };
        let service = TowerToHyperService::new(service.clone());
        let closed = gateway.closed();
        tokio::spawn(async move {
            let _ = stream.set_nodelay(true);
            let handler = service_fn(move |mut request| {
                follow_target(&mut request);
                request.extensions_mut().insert(slot.clone());
                hyper::service::Service::call(&service, request)
            });
            let connection = http1::Builder::new()
                .timer(TokioTimer::new())
                .header_read_timeout(limits.header_timeout)
                .max_buf_size(64 * 1024)
                .max_headers(64)
                .serve_connection(TokioIo::new(WriteTimeout::new(stream, limits.write_timeout)), handler)
                .with_upgrades();
            let mut connection = std::pin::pin!(connection);
            let served = tokio::select! {
                served = connection.as_mut() => served,
                () = closed => {
                    connection.as_mut().graceful_shutdown();
                    connection.await
                }
            };
            if let Err(error) = served {
                debug!(%peer, %error, "a connection broke");
            }
        });
    }
    drop(socket);
    slots.all_released().await;
}

/// If the request target is an absolute URL, its host replaces the `Host` header (RFC 9112, section 3.2.2).
fn follow_target<B>(request: &mut Request<B>) {
    let named = request.uri().authority().and_then(|host| HeaderValue::from_str(host.as_str()).ok());
    if let Some(host) = named {
        request.headers_mut().insert(header::HOST, host);
    }
}

/// The response sent when a new connection would exceed the limits.
const TOO_MANY_CONNECTIONS: &str = concat!(
    "HTTP/1.1 503 Service Unavailable\r\ncontent-type: application/problem+json\r\nretry-after: 1\r\n",
    "connection: close\r\ncontent-length: 156\r\n\r\n",
    "{\"type\":\"/docs/problems/overloaded\",\"title\":\"Overloaded\",\"status\":503,\"code\":\"OVERLOADED\",",
    "\"detail\":\"too many connections\",\"retryable\":true,\"executed\":false}"
);

async fn refuse_connection(mut stream: TcpStream) {
    let answer = async {
        stream.write_all(TOO_MANY_CONNECTIONS.as_bytes()).await?;
        stream.shutdown().await
    };
    let _ = tokio::time::timeout(Duration::from_secs(1), answer).await;
}

/// Binds the HTTP address.
pub async fn bind(address: SocketAddr) -> std::io::Result<TcpListener> {
    orc_runtime::net::listen(address, UNSENT_MAX).await
}

#[cfg(test)]
mod tests {
    use super::*;

    fn slots(total_max: usize, per_peer_max: Option<usize>) -> Slots {
        let limits = ConnectionLimits { total_max, per_peer_max, ..ConnectionLimits::default() };
        Slots::new(limits)
    }

    #[test]
    fn connection_slots_are_limited_and_released() {
        let (one, other) = (IpAddr::from([10, 0, 0, 1]), IpAddr::from([10, 0, 0, 2]));
        let slots = slots(2, Some(1));
        let first = slots.take(one).expect("a slot is free");
        assert!(slots.take(one).is_none(), "one address has used its share");
        let second = slots.take(other).expect("a slot is free for another address");
        assert!(slots.take(other).is_none(), "all slots are used");
        drop((first, second));
        assert!(slots.take(one).is_some() && slots.peers.lock().is_empty());
    }

    #[test]
    fn a_refused_connection_gets_a_valid_answer() {
        let (head, body) = TOO_MANY_CONNECTIONS.split_once("\r\n\r\n").expect("head and body");
        assert!(head.contains(&format!("content-length: {}", body.len())), "{}", body.len());
        assert!(serde_json::from_str::<orc_api::Problem>(body).is_ok());
    }

    #[tokio::test]
    async fn the_kernel_buffers_little_data_for_a_stalled_client() {
        let listener = bind(([127, 0, 0, 1], 0).into()).await.expect("a free port");
        let client =
            TcpStream::connect(listener.local_addr().expect("an address")).await.expect("it listens");
        let (mut stream, _) = listener.accept().await.expect("a connection");
        let piece = [0; 64 << 10];
        let mut taken = 0;
        while let Ok(Ok(count)) = tokio::time::timeout(Duration::from_millis(500), stream.write(&piece)).await
        {
            taken += count;
            assert!(taken < 2 << 20, "{taken} bytes");
        }
        drop(client);
    }
}
