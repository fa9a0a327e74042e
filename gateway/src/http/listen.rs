//! The accept loop: limits connections, times out slow clients, and passes requests to the warp filter. It
//! replaces warp's own server, which has neither limits nor timeouts.

use std::{convert::Infallible, net::SocketAddr, pin::pin, sync::Arc, time::Duration};

use futures::TryFutureExt;
use http_body_util::BodyExt;
use hyper::{
    body::Incoming,
    server::conn::http1,
    service::{Service, service_fn},
};
use hyper_util::{rt::TokioIo, service::TowerToHyperService};
use orc_runtime::{
    jobs::Jobs,
    net::{TcpListener, TcpStream},
    tls::{Stream, starts_with_tls},
};
use tokio::{
    io::AsyncWriteExt,
    sync::{OwnedSemaphorePermit, Semaphore},
    time::timeout,
};
use tracing::debug;
use warp::{
    http::{HeaderName, HeaderValue, Request, StatusCode, header},
    reply::Response,
};

pub use crate::http::{encryption::Encryption, slots::Slot};
use crate::{
    Gateway,
    http::{
        acceptor::Acceptor,
        activity::{Activity, Observed},
        filter::everything,
        remote::Remote,
        slots::Slots,
        write_timeout::WriteTimeout,
    },
    settings::{Network, forwarded_client},
};

/// The maximum number of unsent bytes that the kernel buffers for a connection. The kernel's default is up to
/// 4 MiB.
const UNSENT_MAX: u32 = 256 << 10;
/// The number of spare connections allowed beyond the connection limits. Each may send one request, so that
/// health checks still get through. Otherwise, a load balancer would remove a busy but healthy node.
const SPARE_MAX: usize = 32;
/// How long a spare connection may take to send its first byte. The same timeout then applies to its headers.
const SPARE_TIMEOUT: Duration = Duration::from_secs(1);

#[derive(Debug, Clone)]
pub struct ConnectionSettings {
    /// The maximum number of open connections.
    pub total_max: usize,
    /// The maximum number of open connections from one address.
    pub per_peer_max: usize,
    /// The time limit for receiving a request's headers. It starts when the connection opens or, on a reused
    /// connection, with the first byte of the request.
    pub header_timeout: Duration,
    /// How long a connection stays open between two requests.
    pub idle_timeout: Duration,
    /// How long a client may stall while an answer is being written.
    pub write_timeout: Duration,
    /// For these peers, `per_peer_max` applies to the address in `X-Forwarded-For`.
    pub trusted_proxies: Vec<Network>,
    pub encryption: Encryption,
}

/// Accepts connections until the gateway closes, then waits until the open connections have ended. That wait
/// is unbounded, so the caller must apply a timeout.
pub async fn run(socket: TcpListener, gateway: Arc<Gateway>, settings: ConnectionSettings, jobs: Jobs) {
    let slots = Slots::new(settings.total_max, settings.per_peer_max);
    let listener =
        Listener { socket: Arc::new(socket), gateway, settings: Arc::new(settings), slots: slots.clone() };
    jobs.supervise("http", listener, accept).await;
    slots.all_released().await;
}

/// The parts that survive a restart of the accept loop. The socket closes when the job ends.
#[derive(Clone)]
struct Listener {
    socket: Arc<TcpListener>,
    gateway: Arc<Gateway>,
    settings: Arc<ConnectionSettings>,
    slots: Arc<Slots>,
}

async fn accept(listener: Listener) {
    let Listener { socket, gateway, settings, slots } = listener;
    let spare = Slots::new(SPARE_MAX, SPARE_MAX / 2);
    let refusals = Arc::new(Semaphore::new(SPARE_MAX));
    let service = TowerToHyperService::new(warp::service(everything(gateway.clone())));
    let mut acceptor = Acceptor::default();
    let mut closing = pin!(gateway.closed());
    loop {
        let (stream, peer) = tokio::select! {
            accepted = acceptor.next(&socket) => accepted,
            () = &mut closing => break,
        };
        let address = peer.ip().to_canonical();
        let is_proxy = settings.trusted_proxies.iter().any(|network| network.contains(address));
        let slot = slots.take((!is_proxy).then_some(address)).or_else(|| {
            debug!(%peer, "too many connections");
            spare.take(Some(address)).inspect(|slot| slot.mark_over_limit())
        });
        let Some(slot) = slot else {
            if !settings.encryption.is_offered() {
                tokio::spawn(refuse_connection(stream));
            } else if let Ok(permit) = refusals.clone().try_acquire_owned() {
                tokio::spawn(refuse_unless_tls(stream, permit));
            }
            continue;
        };
        let connection = Connection { stream, peer, slot, settings: settings.clone() };
        tokio::spawn(connection.serve(service.clone(), gateway.closed()));
    }
}

struct Connection {
    stream: TcpStream,
    peer: SocketAddr,
    slot: Arc<Slot>,
    settings: Arc<ConnectionSettings>,
}

impl Connection {
    /// Answers requests. Once `closed` completes, the connection ends after its current answer.
    async fn serve<S>(self, service: S, closed: impl Future<Output = ()>)
    where
        S: Service<Request<Incoming>, Response = Response, Error = Infallible>,
    {
        let Connection { mut stream, peer, slot, settings } = self;
        let is_spare = slot.is_over_limit();
        if is_spare && is_silent(&mut stream).await {
            return refuse_connection(stream).await;
        }
        let header_timeout = if is_spare { SPARE_TIMEOUT } else { settings.header_timeout };
        let idle_timeout = settings.idle_timeout;
        let keep_alive = HeaderValue::try_from(format!("timeout={}", idle_timeout.as_secs()));
        let keep_alive = keep_alive.ok().filter(|_| !is_spare);
        let activity = Activity::new(slot.clone());
        let mut closed = pin!(closed);
        let opened = tokio::select! {
            biased;
            opened = open(stream, peer, &settings, header_timeout) => opened,
            () = &mut closed => None,
        };
        let Some((stream, remote)) = opened else { return };
        slot.set_remote(remote);
        let stream = TokioIo::new(Observed { stream, activity: activity.clone() });
        let requests = activity.clone();
        let handler = service_fn(move |mut request: Request<Incoming>| {
            let (pending, keep_alive) = (requests.begin_answer(), keep_alive.clone());
            if slot.is_of_proxy() {
                let client = forwarded_client(request.headers(), &settings.trusted_proxies);
                slot.forward_for(client);
                slot.set_remote(remote.forwarded_for(client));
            }
            follow_target(&mut request);
            request.extensions_mut().insert(slot.clone());
            service.call(request).map_ok(move |mut response: Response| {
                if response.status() == StatusCode::SWITCHING_PROTOCOLS {
                    pending.upgrade();
                } else if let Some(value) = keep_alive
                    && !response.headers().contains_key(header::CONNECTION)
                {
                    response.headers_mut().insert(HeaderName::from_static("keep-alive"), value);
                }
                // This closure owns `pending`, so the connection stays busy until hyper has consumed the
                // whole body.
                let keep_pending = move |error: warp::Error| {
                    let _held = &pending;
                    error
                };
                response.map(|body| BodyExt::map_err(body, keep_pending))
            })
        });
        let connection = http1::Builder::new()
            .header_read_timeout(None)
            .keep_alive(!is_spare)
            .max_buf_size(64 * 1024)
            .max_headers(64)
            .serve_connection(stream, handler)
            .with_upgrades();
        let served = async move {
            let mut connection = pin!(connection);
            tokio::select! {
                served = connection.as_mut() => served,
                () = closed => {
                    connection.as_mut().graceful_shutdown();
                    connection.await
                }
            }
        };
        match activity.supervise(served, header_timeout, idle_timeout).await {
            Some(Ok(())) => {}
            Some(Err(error)) => debug!(%peer, %error, "a connection broke"),
            None => debug!(%peer, "a connection without a complete request was closed"),
        }
    }
}

/// Completes the TLS handshake, if the client begins one.
async fn open(
    stream: TcpStream,
    peer: SocketAddr,
    settings: &ConnectionSettings,
    within: Duration,
) -> Option<(Stream<WriteTimeout<TcpStream>>, Remote)> {
    let own = if peer.ip().is_loopback() { None } else { stream.local_addr().ok().map(|own| own.ip()) };
    let negotiated = timeout(within, settings.encryption.negotiate(stream, settings.write_timeout)).await;
    let stream = negotiated
        .unwrap_or_else(|elapsed| Err(elapsed.into()))
        .inspect_err(|error| debug!(%peer, %error, "a connection ended before its first request"))
        .ok()?;
    let remote = Remote::new(peer.ip(), own, stream.is_tls(), matches!(settings.encryption, Encryption::Off));
    Some((stream, remote))
}

async fn is_silent(stream: &mut TcpStream) -> bool {
    timeout(SPARE_TIMEOUT, stream.peek(&mut [0])).await.is_err()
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
    let _ = timeout(Duration::from_secs(1), answer).await;
}

/// A TLS client could not read the refusal without a handshake, so its connection is only closed.
async fn refuse_unless_tls(mut stream: TcpStream, _permit: OwnedSemaphorePermit) {
    if !matches!(timeout(SPARE_TIMEOUT, starts_with_tls(&mut stream)).await, Ok(Ok(true))) {
        refuse_connection(stream).await;
    }
}

/// Binds the HTTP address.
pub async fn bind(address: SocketAddr) -> std::io::Result<TcpListener> {
    orc_runtime::net::listen(address, UNSENT_MAX).await
}

#[cfg(test)]
mod tests {
    use super::*;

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
        while let Ok(Ok(count)) = timeout(Duration::from_millis(500), stream.write(&piece)).await {
            taken += count;
            assert!(taken < 2 << 20, "{taken} bytes");
        }
        drop(client);
    }
}
