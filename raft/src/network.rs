//! Implements openraft's network interface by sending appends, votes and snapshots over the transport.
//! Appends and snapshots are held back while the quorum gate is closed.

use std::{future::Future, time::Duration};

use openraft::{
    OptionalSend,
    error::{
        Fatal, NetworkError, PayloadTooLarge, RPCError, RaftError, ReplicationClosed, StreamingError,
        Unreachable,
    },
    network::{Backoff, RPCOption, RaftNetwork, RaftNetworkFactory},
    raft::{AppendEntriesResponse, SnapshotResponse, VoteRequest, VoteResponse},
};

use orc_runtime::blocking;
use parking_lot::Mutex;
use tokio::time::sleep;

use crate::{
    error::{self, FatalHandler},
    gate::Gate,
    log::LogStore,
    store::snapshot_damage,
    transport::{
        BoxFuture, CallError, Peers,
        message::{Request, Response},
        snapshot::{self, SendError},
    },
    types::{AppendRequest, LogId, Member, Snapshot, TypeConfig, Vote},
};

const BACK_OFF: Duration = Duration::from_millis(100);
/// How long to wait for a response, even if the connection is alive.
const RESPONSE_TIMEOUT: Duration = Duration::from_secs(30);

type CallFailed = RPCError<u64, Member, RaftError<u64>>;
type Appended = Result<AppendEntriesResponse<u64>, CallFailed>;

pub struct Network {
    peers: Peers,
    gate: Gate,
    log: LogStore,
    fatal: FatalHandler,
}

impl Network {
    /// `fatal` is called if this node's own snapshot is damaged.
    pub fn new(peers: Peers, gate: Gate, log: LogStore, fatal: FatalHandler) -> Network {
        Network { peers, gate, log, fatal }
    }
}

impl RaftNetworkFactory<TypeConfig> for Network {
    type Network = Route;

    async fn new_client(&mut self, target: u64, node: &Member) -> Route {
        self.peers.set_address(target, &node.peer_addr);
        Route {
            node: target,
            peers: self.peers.clone(),
            gate: self.gate.clone(),
            log: self.log.clone(),
            fatal: self.fatal.clone(),
            sent: None,
        }
    }
}

/// openraft's connection to one node.
pub struct Route {
    node: u64,
    peers: Peers,
    gate: Gate,
    log: LogStore,
    fatal: FatalHandler,
    sent: Option<Sent>,
}

/// An append whose response is pending. openraft times out an append after one heartbeat interval and then
/// retries it. Instead of sending the entries again, the retry waits for the original response, because a
/// slow append would never finish if it were sent again each time.
struct Sent {
    vote: Vote,
    after: Option<LogId>,
    last: LogId,
    /// The mutex is never locked. It only makes [`Route`] `Sync`.
    answer: Mutex<BoxFuture<Appended>>,
}

#[derive(Debug, thiserror::Error)]
#[error("not sent: no majority has answered for too long")]
struct QuorumGateClosed;

#[derive(Debug, thiserror::Error)]
#[error("the other node cannot do this: {0}")]
struct Unable(String);

/// The index of a follower's last entry once it has accepted the request.
pub fn last_index(rpc: &AppendRequest) -> u64 {
    let last = rpc.entries.last().map(|entry| entry.log_id).or(rpc.prev_log_id);
    last.map_or(0, |id| id.index)
}

impl Route {
    async fn ask(&self, request: &Request, time_limit: Duration) -> Result<Response, CallFailed> {
        receive(self.peers.call(self.node, request, time_limit)).await
    }

    /// Stops this node if its own snapshot is damaged, because no other node could ever install it.
    async fn check_own(&self, snapshot: &Snapshot) {
        let folder = snapshot.snapshot.path.clone();
        if let Ok(Some(damage)) = blocking(move || snapshot_damage(&folder)).await {
            (self.fatal)(&error::Fatal::Snapshot(damage));
        }
    }
}

/// Sends the request immediately. The returned future waits for the answer.
fn send(node: u64, peers: &Peers, log: &LogStore, rpc: AppendRequest) -> BoxFuture<Appended> {
    let (records, last_index) = (rpc.entries.len() as u64, last_index(&rpc));
    let (sent, log) = (peers.send(node, &Request::Append(rpc)), log.clone());
    Box::pin(async move {
        let answer = match sent {
            Err(CallError::TooLong { .. }) if records > 1 => {
                return Err(PayloadTooLarge::new_entries_hint(records / 2).into());
            }
            Err(error) => return Err(Unreachable::new(&error).into()),
            Ok(answer) => answer,
        };
        let Response::Append(response) = receive(answer.within(RESPONSE_TIMEOUT)).await? else {
            return Err(garbled(node));
        };
        // The follower's disk may be faster than the leader's. An entry counts towards the quorum only once
        // the leader has synced it too.
        if response.is_success() {
            log.synced(last_index).await;
        }
        Ok(response)
    })
}

async fn receive(answer: impl Future<Output = Result<Response, CallError>>) -> Result<Response, CallFailed> {
    match answer.await {
        Ok(Response::Unable(why)) => Err(Unreachable::new(&Unable(why)).into()),
        Ok(response) => Ok(response),
        Err(error) if error.is_certainly_not_sent() => Err(Unreachable::new(&error).into()),
        Err(error) => Err(NetworkError::new(&error).into()),
    }
}

fn garbled(node: u64) -> CallFailed {
    NetworkError::new(&CallError::Garbled { node }).into()
}

impl RaftNetwork<TypeConfig> for Route {
    /// openraft drops this future after one heartbeat interval, and sends no heartbeats while entries are
    /// pending. This function therefore sends its own heartbeats while it waits.
    async fn append_entries(&mut self, rpc: AppendRequest, option: RPCOption) -> Appended {
        if self.gate.is_closed() {
            return Err(Unreachable::new(&QuorumGateClosed).into());
        }
        let (vote, after, leader_commit) = (rpc.vote, rpc.prev_log_id, rpc.leader_commit);
        let send = |rpc| send(self.node, &self.peers, &self.log, rpc);
        // Always send a heartbeat as a new request. Linearizable reads use heartbeats to prove that this node
        // is still the leader, and the response to an earlier append cannot prove that.
        let Some(last) = rpc.entries.last().map(|entry| entry.log_id) else {
            return send(rpc).await;
        };
        let sent = match self.sent.take_if(|sent| (sent.vote, sent.after) == (vote, after)) {
            Some(sent) => sent,
            None => Sent { vote, after, last, answer: Mutex::new(send(rpc)) },
        };
        let sent = self.sent.insert(sent);
        let heartbeat = async {
            sleep(option.hard_ttl() / 2).await;
            let beat = AppendRequest { vote, prev_log_id: after, entries: Vec::new(), leader_commit };
            let response = send(beat).await?;
            if response.is_success() {
                // Hold back the heartbeat's response until the pending entries are on the leader's own disk.
                // Otherwise heartbeats would keep confirming a leader whose disk hangs.
                self.log.synced(last.index).await;
            }
            Appended::Ok(response)
        };
        let (response, reached) = tokio::select! {
            biased; // the entries were sent first, so their rejection comes before an accepted heartbeat
            response = sent.answer.get_mut() => {
                let reached = sent.last;
                self.sent = None;
                (response?, Some(reached))
            }
            response = heartbeat, if after.is_some() => (response?, after),
        };
        match response {
            AppendEntriesResponse::Success if reached < Some(last) => {
                Ok(AppendEntriesResponse::PartialSuccess(reached))
            }
            AppendEntriesResponse::Success => Ok(response),
            no => {
                self.sent = None; // the pending response would refer to an outdated log
                Ok(no)
            }
        }
    }

    async fn vote(
        &mut self,
        rpc: VoteRequest<u64>,
        option: RPCOption,
    ) -> Result<VoteResponse<u64>, CallFailed> {
        match self.ask(&Request::Vote(rpc), option.hard_ttl()).await? {
            Response::Vote(response) => Ok(response),
            _ => Err(garbled(self.node)),
        }
    }

    async fn full_snapshot(
        &mut self,
        vote: Vote,
        snapshot: Snapshot,
        cancel: impl Future<Output = ReplicationClosed> + OptionalSend + 'static,
        _option: RPCOption,
    ) -> Result<SnapshotResponse<u64>, StreamingError<TypeConfig, Fatal<u64>>> {
        if self.gate.is_closed() {
            return Err(Unreachable::new(&QuorumGateClosed).into());
        }
        tokio::select! {
            closed = cancel => Err(closed.into()),
            sent = snapshot::send(&self.peers, self.node, vote, &snapshot) => match sent {
                Ok(vote) => Ok(SnapshotResponse::new(vote)),
                Err(error) => {
                    if matches!(error, SendError::Read(_) | SendError::Unable(_)) {
                        self.check_own(&snapshot).await;
                    }
                    Err(Unreachable::new(&error).into())
                }
            },
        }
    }

    fn backoff(&self) -> Backoff {
        Backoff::new(std::iter::repeat(BACK_OFF))
    }
}

#[cfg(test)]
mod tests {
    use std::sync::{
        Arc,
        atomic::{AtomicUsize, Ordering},
    };

    use openraft::storage::RaftLogStorageExt;
    use tokio::{net::TcpListener, sync::Semaphore};
    use uuid::Uuid;

    use super::*;
    use crate::{
        store::{OpenOptions, open},
        transport::{Hello, Local, Refusal, Server, Service},
        types::{LeaderId, LogEntry, Payload},
    };

    /// A follower that answers heartbeats immediately, but waits for a permit before it acknowledges entries.
    struct Slow {
        taken: AtomicUsize,
        answers: Arc<Semaphore>,
    }

    impl Service for Slow {
        fn admit(&self, _hello: &Hello) -> Result<(), Refusal> {
            Ok(())
        }

        fn serve(&self, _from: &Hello, request: Request) -> BoxFuture<Response> {
            let has_records = matches!(request, Request::Append(rpc) if !rpc.entries.is_empty());
            self.taken.fetch_add(usize::from(has_records), Ordering::Relaxed);
            let answers = self.answers.clone();
            Box::pin(async move {
                if has_records {
                    answers.acquire().await.unwrap().forget();
                }
                Response::Append(AppendEntriesResponse::Success)
            })
        }
    }

    #[tokio::test]
    async fn entries_with_a_pending_answer_are_not_sent_again() {
        let folder = tempfile::tempdir().unwrap();
        let mut opened = open(folder.path(), OpenOptions::new(1)).unwrap();
        let id = |index| LogId::new(LeaderId::new(1, 1), index);
        let entries: Vec<LogEntry> =
            (0..4).map(|index| LogEntry { log_id: id(index), payload: Payload::Blank }).collect();
        opened.log.blocking_append(entries.clone()).await.unwrap();
        let local = |node| Local { node, incarnation: Uuid::nil(), cluster: Some(Uuid::nil()) };
        let listener = TcpListener::bind("127.0.0.1:0").await.unwrap();
        let member = Member { peer_addr: listener.local_addr().unwrap().to_string(), ..Member::default() };
        let slow = Arc::new(Slow { taken: AtomicUsize::new(0), answers: Arc::new(Semaphore::new(0)) });
        let _server = Server::start(listener, local(2), slow.clone());
        let fatal: FatalHandler = Arc::new(|fatal| panic!("{fatal}"));
        let mut network = Network::new(Peers::new(local(1)), Gate::new(), opened.log.clone(), fatal);
        let mut route = network.new_client(2, &member).await;

        let mut append = async |end: usize| {
            let (vote, prev_log_id) = (Vote::new_committed(1, 1), Some(id(0)));
            let entries = entries[1..end].to_vec();
            let rpc = AppendRequest { vote, prev_log_id, entries, leader_commit: None };
            route.append_entries(rpc, RPCOption::new(Duration::from_millis(100))).await.unwrap()
        };
        for end in [2, 2, 4] {
            assert_eq!(
                append(end).await,
                AppendEntriesResponse::PartialSuccess(Some(id(0))),
                "a pending answer counts as a partial success"
            );
        }
        slow.answers.add_permits(2);
        assert_eq!(append(4).await, AppendEntriesResponse::PartialSuccess(Some(id(1))));
        assert_eq!(slow.taken.load(Ordering::Relaxed), 1);
        assert_eq!(append(4).await, AppendEntriesResponse::Success);
    }
}
