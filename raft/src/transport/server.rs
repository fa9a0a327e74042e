//! Accepts a limited number of peer connections and checks their handshakes. Requests are passed to the
//! service in order of arrival, and each response is sent as soon as it is ready.

use std::{collections::BTreeSet, future::Future, io, net::SocketAddr, pin::Pin, sync::Arc};

use bytes::{Bytes, BytesMut};
use orc_runtime::{
    jobs::Jobs,
    net::{TcpListener, TcpStream},
};
use parking_lot::Mutex;
use tokio::{
    sync::{OwnedSemaphorePermit, Semaphore, mpsc},
    task::{JoinHandle, JoinSet},
};

use super::{
    Class, FRAME_MAX, Hello, InvitationError, Local, Redeem, Redeemed, Refusal, Security,
    frame::{Frame, Kind, flush, gather},
    hello::{listen, reply},
    invitation,
    message::{Request, Response, decode, encode},
    security::Direction,
    socket::{self, Accepted, Connection, Reader, Writer},
};

/// The maximum number of open connections. Each peer needs five, plus a few while it reconnects.
const CONNECTIONS_MAX: usize = 256;
/// The maximum number of concurrent requests per connection. At the limit, reading pauses until a response is
/// written.
const IN_FLIGHT_MAX: usize = 1024;
const COALESCE: usize = 64;
/// The maximum number of distinct refusals that are logged. Each is logged only once.
const LOGGED_REFUSALS_MAX: usize = 64;

pub type BoxFuture<T> = Pin<Box<dyn Future<Output = T> + Send>>;

/// Serves the requests of other nodes. Tests have their own implementations.
pub trait Service: Send + Sync + 'static {
    /// Whether the membership allows this caller.
    fn admit(&self, hello: &Hello) -> Result<(), Refusal>;
    /// Called for each request in order of arrival. Slow work must be done in the returned future.
    fn serve(&self, from: &Hello, request: Request) -> BoxFuture<Response>;
    /// Answers a caller that has no certificate.
    fn redeem(&self, _request: Redeem) -> BoxFuture<Redeemed> {
        Box::pin(async { Err(InvitationError::Unavailable) })
    }
}

/// Serves a [`Service`] on a port. Dropping the server closes every connection.
pub struct Server {
    task: JoinHandle<()>,
}

impl Server {
    /// Starts accepting connections on a bound socket. A panic closes the connections, but not the socket.
    pub fn start(
        listener: TcpListener,
        local: Local,
        security: Security,
        service: Arc<dyn Service>,
        jobs: &Jobs,
    ) -> Server {
        let server = Arc::new(PeerServer { local, security, service, logged_refusals: Mutex::default() });
        Server {
            task: tokio::spawn(jobs.supervise(
                "peerListener",
                (Arc::new(listener), server),
                |(listener, server)| accept(listener, server),
            )),
        }
    }

    /// Returns when the port is free.
    pub async fn stop(mut self) {
        self.task.abort();
        let _ = (&mut self.task).await;
    }
}

impl Drop for Server {
    fn drop(&mut self) {
        self.task.abort();
    }
}

struct PeerServer {
    local: Local,
    security: Security,
    service: Arc<dyn Service>,
    logged_refusals: Mutex<BTreeSet<(u64, Refusal)>>,
}

async fn accept(listener: Arc<TcpListener>, server: Arc<PeerServer>) {
    let permits = Arc::new(Semaphore::new(CONNECTIONS_MAX));
    let mut connections = JoinSet::new();
    loop {
        tokio::select! {
            accepted = listener.accept() => match accepted {
                Ok((stream, address)) => {
                    let permit = permits.clone().try_acquire_owned().ok();
                    connections.spawn(take(stream, address, server.clone(), permit));
                }
                Err(error) => {
                    tracing::warn!(%error, "a peer connection could not be taken");
                    tokio::time::sleep(std::time::Duration::from_millis(50)).await;
                }
            },
            Some(_) = connections.join_next() => {}
        }
    }
}

async fn take(
    stream: TcpStream,
    address: SocketAddr,
    server: Arc<PeerServer>,
    permit: Option<OwnedSemaphorePermit>,
) {
    if permit.is_none() {
        tracing::debug!(%address, "too many peer connections");
        return;
    }
    if let Err(error) = serve_connection(stream, &server).await {
        tracing::debug!(%address, %error, "peer connection ended");
    }
}

async fn serve_connection(stream: TcpStream, server: &PeerServer) -> io::Result<()> {
    let Connection { mut reader, mut writer, keys } = match socket::accept(stream, &server.security).await? {
        Accepted::Peer(connection) => connection,
        Accepted::Invitee(stream) => return invitation::serve(stream, &*server.service).await,
    };
    let greeting = listen(&mut reader).await?;
    let verdict = greeting.and_then(|hello| {
        let lacks_tls = keys.is_none() && (server.security.requires_tls() || hello.class == Class::Key);
        let checked = match hello.check(server.local) {
            // A node of another cluster cannot have the key, but it must learn of its mistake.
            Err(Refusal::ForeignCluster) if hello.cluster.is_some() => Err(Refusal::ForeignCluster),
            _ if lacks_tls => Err(Refusal::TlsRequired),
            checked => checked,
        };
        checked.and_then(|()| server.service.admit(&hello)).inspect_err(|refusal| {
            let mut logged_refusals = server.logged_refusals.lock();
            if logged_refusals.len() < LOGGED_REFUSALS_MAX && logged_refusals.insert((hello.node, *refusal)) {
                tracing::warn!(peer = hello.node, class = ?hello.class, ?refusal, "peer refused");
            }
        })?;
        Ok(hello)
    });
    reply(&mut writer, verdict.map(|_| ())).await?;
    let Ok(hello) = verdict else { return Ok(()) };
    let (answers, outgoing) = mpsc::channel(IN_FLIGHT_MAX);
    let _counted = server.security.count(Direction::Incoming, keys);
    let reading = async {
        tokio::select! {
            biased;
            () = server.security.revoked(keys) => Ok(()),
            end = read_requests(reader, &hello, server, answers) => end,
        }
    };
    // A revoked connection closes as soon as the requests that it delivered earlier are answered.
    tokio::select! {
        Err(error) = reading => Err(error),
        end = write_answers(writer, outgoing) => end,
    }
}

async fn read_requests(
    mut reader: Reader,
    hello: &Hello,
    server: &PeerServer,
    answers: mpsc::Sender<Frame>,
) -> io::Result<()> {
    loop {
        let frame = Frame::read(&mut reader).await?;
        let permit = answers.clone().reserve_owned().await.map_err(|_| io::ErrorKind::BrokenPipe)?;
        let id = frame.id;
        match frame.kind {
            Kind::Ping => {
                permit.send(Frame { kind: Kind::Pong, id, body: Bytes::new() });
            }
            Kind::Request => {
                let request: Option<Request> = decode(&frame.body);
                let Some(request) = request.filter(|request| request.class() == hello.class) else {
                    return Err(io::Error::new(io::ErrorKind::InvalidData, "a request that cannot be read"));
                };
                let (peer, work) = (hello.node, server.service.serve(hello, request));
                tokio::spawn(async move {
                    let mut body = encode(&work.await);
                    if body.len() > FRAME_MAX {
                        // An oversized frame would make the peer close the connection, which would fail all
                        // other requests on it.
                        let why = format!("an answer of {} bytes is too long", body.len());
                        tracing::warn!(peer, why);
                        body = encode(&Response::Unable(why));
                    }
                    permit.send(Frame { kind: Kind::Response, id, body });
                });
            }
            Kind::Response | Kind::Pong => {
                return Err(io::Error::new(io::ErrorKind::InvalidData, "an answer without a request"));
            }
        }
    }
}

async fn write_answers(mut writer: Writer, mut answers: mpsc::Receiver<Frame>) -> io::Result<()> {
    let mut batch = Vec::with_capacity(COALESCE);
    let (mut buffer, mut busy) = (BytesMut::new(), false);
    while gather(&mut answers, &mut batch, COALESCE, &mut busy).await > 0 {
        for frame in batch.drain(..) {
            frame.put(&mut buffer);
        }
        flush(&mut writer, &mut buffer).await?;
    }
    Ok(())
}
