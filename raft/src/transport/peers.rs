//! Manages the connections to the other nodes, and tracks when each node last responded. The address of a
//! node must be set before a request is sent to it.

use std::{
    collections::{BTreeMap, BTreeSet},
    sync::{
        Arc,
        atomic::{AtomicU64, Ordering},
    },
    time::Duration,
};

use bytes::Bytes;
use orc_runtime::jobs::Jobs;
use parking_lot::{Mutex, RwLock};
use tokio::{
    sync::oneshot,
    time::{Instant, timeout},
};

use super::{
    CallError, Class, FRAME_MAX, Hello, Local, Security,
    frame::{Frame, Kind, flush},
    link::{Link, Outgoing, Target},
    message::{Request, Response, decode, encode},
    socket::{Connection, open},
};

/// Raft requests above this size use a separate connection, so that heartbeats and votes can overtake them.
const SHORT_MAX: usize = 32 << 10;
/// Connecting has its own short timeout, so that requests to an unreachable address fail quickly.
const CONNECT_TIMEOUT: Duration = Duration::from_secs(2);

/// The connections to all other nodes. Clones share them.
#[derive(Clone)]
pub struct Peers {
    inner: Arc<Inner>,
}

struct Inner {
    local: Local,
    security: Security,
    epoch: Instant,
    peers: RwLock<BTreeMap<u64, Arc<Peer>>>,
    transfers: tokio::sync::RwLock<()>,
    jobs: Jobs,
}

struct Peer {
    target: Arc<Target>,
    /// The address that is recorded in the membership. While the node is redirected, `target` holds a
    /// different address.
    recorded: Mutex<String>,
    /// The connections, keyed by class and by whether they carry large requests.
    links: Mutex<BTreeMap<(Class, bool), Link>>,
}

impl Peer {
    /// Returns whether the address has changed.
    fn move_to(&self, address: &str) -> bool {
        let has_moved = *self.target.address.read() != address;
        if has_moved {
            address.clone_into(&mut self.target.address.write());
            self.links.lock().clear();
        }
        has_moved
    }
}

/// A request that was sent, and whose answer is pending.
pub struct Answer {
    node: u64,
    body: oneshot::Receiver<Result<Bytes, CallError>>,
}

impl Answer {
    pub async fn within(self, time_limit: Duration) -> Result<Response, CallError> {
        let lost = CallError::Lost { node: self.node };
        let body = timeout(time_limit, self.body).await.map_err(|_| lost.clone())?.map_err(|_| lost)??;
        decode(&body).ok_or(CallError::Garbled { node: self.node })
    }
}

impl Peers {
    /// Creates an empty set of peers.
    pub fn new(local: Local, security: Security) -> Peers {
        Peers::with_jobs(local, security, Jobs::default())
    }

    /// Like [`Peers::new`], but `jobs` reports the panics of the links.
    pub fn with_jobs(local: Local, security: Security, jobs: Jobs) -> Peers {
        let (peers, transfers) = Default::default();
        Peers { inner: Arc::new(Inner { local, security, epoch: Instant::now(), peers, transfers, jobs }) }
    }

    /// Each outgoing snapshot transfer holds a read guard on this lock until the snapshot is installed.
    pub fn transfers(&self) -> &tokio::sync::RwLock<()> {
        &self.inner.transfers
    }

    pub fn security(&self) -> &Security {
        &self.inner.security
    }

    pub fn local(&self) -> Local {
        self.inner.local
    }

    /// Sets the address that the membership records for a node. Connections to an old address are dropped.
    pub fn set_address(&self, node: u64, address: &str) {
        let known = self.inner.peers.read().get(&node).cloned();
        let Some(peer) = known else {
            let target = Target {
                node,
                address: RwLock::new(address.to_owned()),
                last_received: AtomicU64::new(0),
                epoch: self.inner.epoch,
                security: self.inner.security.clone(),
            };
            let peer = Peer {
                target: Arc::new(target),
                recorded: Mutex::new(address.to_owned()),
                links: Mutex::default(),
            };
            self.inner.peers.write().entry(node).or_insert_with(|| Arc::new(peer));
            return;
        };
        let mut recorded = peer.recorded.lock();
        if *recorded != address {
            address.clone_into(&mut recorded);
            peer.move_to(address);
        }
    }

    /// Uses this address for a node until the membership records a new one. Returns whether the address has
    /// changed.
    pub fn redirect(&self, node: u64, address: &str) -> bool {
        self.inner.peers.read().get(&node).is_some_and(|peer| peer.move_to(address))
    }

    pub fn has_redirects(&self) -> bool {
        self.inner.peers.read().values().any(|peer| *peer.recorded.lock() != *peer.target.address.read())
    }

    /// The address to which requests for a node are sent.
    pub fn address(&self, node: u64) -> Option<String> {
        Some(self.inner.peers.read().get(&node)?.target.address.read().clone())
    }

    /// Forgets all nodes except these.
    pub fn retain(&self, nodes: &BTreeSet<u64>) {
        self.inner.peers.write().retain(|node, _| nodes.contains(node));
    }

    /// Queues a request immediately, preserving the order of the calls. Use [`Answer::within`] to wait for
    /// the response.
    pub fn send(&self, node: u64, request: &Request) -> Result<Answer, CallError> {
        let body = encode(request);
        if body.len() > FRAME_MAX {
            return Err(CallError::TooLong { bytes: body.len() });
        }
        self.queue(node, request.class(), Kind::Request, body)
    }

    pub async fn call(
        &self,
        node: u64,
        request: &Request,
        time_limit: Duration,
    ) -> Result<Response, CallError> {
        self.send(node, request)?.within(time_limit).await
    }

    /// Sends one request over a temporary connection, to any node that listens at the address.
    pub async fn ask_once(
        &self,
        address: &str,
        request: &Request,
        time_limit: Duration,
    ) -> Result<Response, CallError> {
        self.call_once(address, None, request, time_limit).await
    }

    /// Like [`Peers::ask_once`]. If `to` is given, any other node refuses the connection.
    pub async fn call_once(
        &self,
        address: &str,
        to: Option<u64>,
        request: &Request,
        time_limit: Duration,
    ) -> Result<Response, CallError> {
        let node = to.unwrap_or_default();
        let unreachable =
            |error: std::io::Error| CallError::Unreachable { node, reason: format!("{address}: {error}") };
        let dialogue = async {
            let hello = Hello::new(self.local(), request.class(), to);
            let opened =
                open(address, &hello, self.security(), CONNECT_TIMEOUT).await.map_err(unreachable)?;
            let Connection { mut reader, mut writer, .. } =
                opened.map_err(|refusal| CallError::Refused { node, refusal })?;
            let mut buffer = bytes::BytesMut::new();
            Frame { kind: Kind::Request, id: 1, body: encode(request) }.put(&mut buffer);
            flush(&mut writer, &mut buffer).await.map_err(|_| CallError::Lost { node })?;
            let frame = Frame::read(&mut reader).await.map_err(|_| CallError::Lost { node })?;
            decode(&frame.body).ok_or(CallError::Garbled { node })
        };
        timeout(time_limit, dialogue).await.map_err(|_| CallError::Lost { node })?
    }

    /// Whether a node answers a ping. It may do so even if its Raft core is stuck.
    pub async fn ping(&self, node: u64, time_limit: Duration) -> bool {
        let Ok(answer) = self.queue(node, Class::Raft, Kind::Ping, Bytes::new()) else { return false };
        matches!(timeout(time_limit, answer.body).await, Ok(Ok(Ok(_))))
    }

    /// Whether connecting to a node fails within the time limit, as it does once the node's process has ended.
    pub async fn is_unreachable(&self, node: u64, time_limit: Duration) -> bool {
        let Ok(answer) = self.queue(node, Class::Raft, Kind::Ping, Bytes::new()) else { return false };
        matches!(timeout(time_limit, answer.body).await, Ok(Ok(Err(CallError::Unreachable { .. }))))
    }

    /// How long ago a node last sent anything; `None` if it never did.
    pub fn silent_for(&self, node: u64) -> Option<Duration> {
        let last_received = self.inner.peers.read().get(&node)?.target.last_received.load(Ordering::Relaxed);
        (last_received > 0)
            .then(|| self.inner.epoch.elapsed().saturating_sub(Duration::from_millis(last_received)))
    }

    fn queue(&self, node: u64, class: Class, kind: Kind, body: Bytes) -> Result<Answer, CallError> {
        let peer = self.inner.peers.read().get(&node).cloned();
        let Some(peer) = peer else {
            return Err(CallError::Unreachable { node, reason: "its address is not known".into() });
        };
        let (reply, answer) = oneshot::channel();
        let is_long = class == Class::Raft && body.len() > SHORT_MAX;
        let mut links = peer.links.lock();
        let link = links
            .entry((class, is_long))
            .or_insert_with(|| Link::start(peer.target.clone(), class, self.inner.local, &self.inner.jobs));
        if !link.send(Outgoing { kind, body, reply }) {
            return Err(CallError::Busy { node });
        }
        Ok(Answer { node, body: answer })
    }
}
