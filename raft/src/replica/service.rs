//! Serves the requests of other nodes. Proposals and application requests are queued in the order of their
//! arrival.

use std::{
    collections::BTreeMap,
    io,
    sync::{
        Arc,
        atomic::{AtomicBool, Ordering},
    },
    time::Duration,
};

use bytes::Bytes;
use orc_domain::{NodeId, Unavailable};
use orc_runtime::simulation;
use parking_lot::RwLock;
use tokio::{sync::Mutex, time::sleep};
use uuid::Uuid;

use super::{
    AskHandler, BulkHandler, InvitationHandler,
    core::{Core, LeaderRoute},
    forwarding, handover, keys, status, submit, survey,
};
use crate::{
    codec::{Corrupt, Why},
    error::{Chain, SnapshotError},
    membership::{Change, MembershipError},
    network::{is_consistent, last_id},
    promises::Promise,
    reads::SharedRead,
    store::{checksums::Checksums, verify_snapshot_content},
    transport::{
        BoxFuture, Class, Hello, Redeem, Redeemed, Refusal, Service,
        message::{Joiner, Request, Response},
        snapshot::{Accepted, Chunk, Offer, Receiving},
    },
    types::{AppendRequest, SnapshotMeta, Vote},
};

const FORWARD_TIMEOUT: Duration = Duration::from_secs(12);

pub(super) struct NodeService {
    pub core: Arc<Core>,
    /// Confirms this node's leadership for linearizable reads on other nodes.
    pub proofs: SharedRead,
    pub ask: RwLock<Option<AskHandler>>,
    pub bulk: RwLock<Option<BulkHandler>>,
    pub invitations: RwLock<Option<InvitationHandler>>,
    pub receiving: Mutex<Option<Receiving>>,
    /// Whether the last offered snapshot did not fit on the disk.
    lacked_room: AtomicBool,
}

impl NodeService {
    pub(super) fn new(core: Arc<Core>, proofs: SharedRead) -> Arc<NodeService> {
        Arc::new(NodeService {
            core,
            proofs,
            ask: RwLock::default(),
            bulk: RwLock::default(),
            invitations: RwLock::default(),
            receiving: Mutex::default(),
            lacked_room: AtomicBool::new(false),
        })
    }

    pub(super) fn handle_ask(&self, from: NodeId, request: Bytes) -> Option<BoxFuture<Vec<u8>>> {
        let handler = self.ask.read().clone()?;
        Some(handler(from, request.into()))
    }
}

/// Implements the transport's [`Service`].
pub(super) struct PeerService(pub Arc<NodeService>);

impl Service for PeerService {
    fn admit(&self, hello: &Hello) -> Result<(), Refusal> {
        match self.0.core.members.get(hello.node) {
            Some(known) if hello.cluster.is_some() && known.incarnation != hello.incarnation => {
                Err(Refusal::WrongIncarnation)
            }
            Some(_) | None => Ok(()),
        }
    }

    fn redeem(&self, request: Redeem) -> BoxFuture<Redeemed> {
        Box::pin(keys::redeem(self.0.core.clone(), self.0.invitations.read().clone(), request))
    }

    fn serve(&self, from: &Hello, request: Request) -> BoxFuture<Response> {
        if let Some(response) = self.0.core.clock.answer(&request) {
            return Box::pin(async { response });
        }
        let service = self.0.clone();
        let (hello, from) = (*from, from.node);
        if let Request::Append(rpc) = &request {
            // A leader commits only entries that are on its own disk.
            service.core.promises.record(hello.incarnation, Promise::new(rpc.vote, rpc.leader_commit));
        }
        match request {
            Request::Survey { address } => Box::pin(async move {
                Response::Survey(Box::new(survey::answer(&service.core, &hello, address).await))
            }),
            Request::Propose(joined) => {
                let result = submit::serve(&service.core, joined);
                Box::pin(async { Response::Propose(result.await) })
            }
            Request::Ask(request) if request == forwarding::IS_BLOCKED => {
                Box::pin(forwarding::answer(service.core.clone()))
            }
            Request::Ask(request) => match service.handle_ask(NodeId(from), request) {
                Some(answer) => Box::pin(async { Response::Ask(answer.await.into()) }),
                None => Box::pin(async { Response::Unable("nobody answers requests here".into()) }),
            },
            Request::Bulk(request) => match service.bulk.read().as_ref().map(|handler| handler(request)) {
                Some(answer) => Box::pin(async { Response::Bulk(answer.await) }),
                None => Box::pin(async { Response::Unable("this node is starting".into()) }),
            },
            request => Box::pin(async move {
                service.work(from, request).await.unwrap_or_else(|error| Response::Unable(error.to_string()))
            }),
        }
    }
}

impl NodeService {
    async fn work(&self, from: u64, request: Request) -> io::Result<Response> {
        let raft = &self.core.raft;
        let is_consensus =
            matches!(request.class(), Class::Raft | Class::Snapshot) || matches!(request, Request::Elect);
        if is_consensus && !self.core.participates() {
            return Err(io::Error::other("this node is starting or leaving"));
        }
        Ok(match request {
            Request::Append(rpc) => self.append(rpc).await?,
            Request::Vote(rpc) => {
                let asked = rpc.vote.leader_id;
                let response = raft.vote(rpc).await.map_err(io::Error::other)?;
                if response.vote_granted {
                    simulation::vote_given(self.core.node.0, asked.term, asked.node_id);
                }
                Response::Vote(response)
            }
            Request::PreVote(pre_vote) => Response::PreVote(self.core.elections.would_vote(&pre_vote).await),
            Request::Elect => {
                if self.core.leader_route() == LeaderRoute::To(from) {
                    raft.trigger().elect().await.map_err(io::Error::other)?;
                }
                Response::Done
            }
            Request::PostponeElection => {
                self.core.elections.postpone();
                Response::Done
            }
            Request::ReadIndex => Response::ReadIndex(match self.core.leader_route() {
                LeaderRoute::Here if !self.core.is_stopping() => self.proofs.get().await,
                LeaderRoute::Here | LeaderRoute::To(_) | LeaderRoute::Nowhere => Err(Unavailable::NoLeader),
            }),
            Request::Time => match self.core.clock.known() {
                Some(time) => Response::Time(time),
                None => Response::Guess(self.core.clock.guess()),
            },
            Request::Key(request) => Response::Key(keys::serve(&self.core, request).await),
            Request::Status => Response::Status(Box::new(status::own(&self.core).await)),
            Request::Cluster { node } => {
                let cluster = self.core.peers.local().cluster.ok_or(io::ErrorKind::NotConnected)?;
                // A founder answers before its first membership exists.
                let known = node == self.core.node.0 || self.core.members.was_ever_member(node).await;
                Response::Cluster { cluster, known }
            }
            Request::Join(joiner) => Response::Changed(self.admit_joiner(from, joiner).await),
            Request::Change(change) => Response::Changed(self.core.change_members(change).await),
            Request::Transfer { to } => Response::Transferred(handover::transfer(&self.core, to).await),
            Request::SnapshotBegin(offer) => {
                Response::Snapshot(self.begin_snapshot(*offer, Checksums::new()).await?.vote)
            }
            Request::SnapshotResume(offer, checksums) => self.resume_snapshot(*offer, checksums).await?,
            Request::SnapshotChunk(chunk) => Response::Snapshot(self.take_chunk(&chunk).await?),
            Request::SnapshotEnd { transfer } => Response::Snapshot(self.end_snapshot(transfer).await?),
            Request::Propose(_) | Request::Ask(_) | Request::Bulk(_) | Request::Survey { .. } => {
                unreachable!("`serve` handles these")
            }
        })
    }

    async fn append(&self, rpc: AppendRequest) -> io::Result<Response> {
        if !is_consistent(&rpc) {
            return Err(io::Error::other("the entries are not from the sender's log"));
        }
        let last = last_id(&rpc);
        let response = self.core.raft.append_entries(rpc).await.map_err(io::Error::other)?;
        if response.is_success()
            && let Some(last) = last
        {
            // Wait for the disk before acknowledging. If this node was recently the leader, its log
            // may contain entries that are not synced yet.
            self.core.log.synced(last.index).await;
            orc_runtime::fail_point("append.answered");
        } else if response.is_conflict() {
            self.core.lacked_entry.store(true, Ordering::Relaxed);
        }
        Ok(Response::Append(response))
    }

    async fn end_snapshot(&self, transfer: Uuid) -> io::Result<Vote> {
        // The lock is held to the end, so that a repeated offer waits for the installation.
        let mut receiving = self.receiving.lock().await;
        let complete =
            |receiving: &mut Receiving| receiving.transfer() == transfer && receiving.is_complete();
        let (vote, mut snapshot) = receiving.take_if(complete).ok_or(io::ErrorKind::NotFound)?.finish();
        let folder = snapshot.snapshot.path.clone();
        let installed = match verified(&folder, &snapshot.meta).await {
            // `install_full_snapshot` fails only if openraft has stopped. The installation may still be using
            // the snapshot's folder, so return without deleting it. The next startup deletes it.
            Ok(()) => {
                snapshot.snapshot.is_verified = true;
                Ok(self.core.raft.install_full_snapshot(vote, snapshot).await.map_err(io::Error::other)?)
            }
            Err(error) => Err(error),
        };
        // Installing a snapshot deletes this folder. If it is still here, the snapshot was rejected or
        // not needed.
        let leftover = folder.clone();
        if let Ok(Ok(())) = orc_runtime::blocking(move || std::fs::remove_dir_all(leftover)).await {
            tracing::info!(folder = %folder.display(), "a received snapshot was not needed");
        }
        Ok(installed?.vote)
    }

    /// Handles a request to join the cluster. The leader admits the new node directly. Other nodes forward
    /// the request to the leader, unless the request has already been forwarded.
    async fn admit_joiner(&self, from: u64, joiner: Joiner) -> Result<(), MembershipError> {
        // A node that joined now would serve an open cluster if the founder crashed.
        if self.core.is_founding() {
            return Err(MembershipError::Busy);
        }
        // The leader may have finished a rotation while this node still accepts the old key.
        if self.core.peers.security().is_rotating() && self.core.members.get(joiner.node).is_none() {
            return Err(MembershipError::Rotating);
        }
        match self.core.leader_route() {
            LeaderRoute::To(leader) if from == joiner.node && leader != joiner.node => {
                let request = Request::Join(joiner);
                match self.core.peers.call(leader, &request, FORWARD_TIMEOUT).await {
                    Ok(Response::Changed(result)) => result,
                    Ok(_) | Err(_) => Err(MembershipError::Unknown),
                }
            }
            LeaderRoute::Here | LeaderRoute::To(_) | LeaderRoute::Nowhere => {
                self.core.change_members(Change::Add(joiner)).await
            }
        }
    }

    async fn vote(&self) -> io::Result<Vote> {
        Ok(self.core.raft.server_metrics().borrow().vote)
    }

    /// Begins a transfer, unless this node's own snapshot covers the offer. openraft repeats an unconfirmed offer
    /// after each change of the membership.
    async fn resume_snapshot(&self, offer: Offer, checksums: Checksums) -> io::Result<Response> {
        let receiving = self.receiving.lock().await;
        let own = self.core.raft.get_snapshot().await.map_err(io::Error::other)?;
        drop(receiving);
        let is_covered = own.is_some_and(|own| own.meta.last_log_id >= offer.meta.last_log_id);
        // The sender counts the answer as a confirmation of its leadership.
        if is_covered && self.vote().await? == offer.vote {
            tracing::info!(snapshot = %offer.meta.snapshot_id, "an offered snapshot is already installed");
            return Ok(Response::Done);
        }
        self.begin_snapshot(offer, checksums).await.map(Response::SnapshotResume)
    }

    async fn begin_snapshot(&self, offer: Offer, checksums: Checksums) -> io::Result<Accepted> {
        let vote = self.vote().await?;
        if vote > offer.vote {
            return Ok(Accepted { vote, received: BTreeMap::new() });
        }
        let mut receiving = self.receiving.lock().await;
        let begun = self.prepare_transfer(offer, checksums, receiving.as_ref()).await;
        if let Some(interrupted) = receiving.take() {
            interrupted.discard().await;
        }
        Ok(Accepted { vote, received: receiving.insert(begun?).received().clone() })
    }

    async fn prepare_transfer(
        &self,
        offer: Offer,
        checksums: Checksums,
        interrupted: Option<&Receiving>,
    ) -> io::Result<Receiving> {
        let reused_bytes: u64 = interrupted.map_or(0, |old| old.reusable(&offer, &checksums).values().sum());
        // Each file of the interrupted transfer is either reused or deleted.
        self.check_room(&offer, interrupted.map_or(0, |old| old.received().values().sum()))?;
        let folder = self.core.raft.begin_receiving_snapshot().await.map_err(io::Error::other)?;
        let files = offer.files.len();
        tracing::info!(snapshot = %offer.meta.snapshot_id, files, reused_bytes, "a snapshot arrives");
        let mut receiving = Receiving::begin(offer, checksums, *folder).await?;
        if let Some(interrupted) = interrupted {
            receiving.resume(interrupted).await;
        }
        Ok(receiving)
    }

    /// Installing the snapshot needs no extra disk space for its table files, because they are hard-linked.
    fn check_room(&self, offer: &Offer, held_bytes: u64) -> io::Result<()> {
        let needed = offer.files.values().copied().fold(0, u64::saturating_add);
        let too_little =
            (self.core.disk_room)().map(|room| room.saturating_add(held_bytes)).filter(|room| *room < needed);
        let is_logged = self.lacked_room.swap(too_little.is_some(), Ordering::Relaxed);
        let Some(room) = too_little else { return Ok(()) };
        let why = format!("the snapshot has {needed} bytes, and the disk has room for {room}");
        if !is_logged {
            tracing::error!(why, "this node cannot catch up until its disk has more room");
        }
        Err(io::Error::new(io::ErrorKind::StorageFull, why))
    }

    /// Deletes the files of any transfer that has been idle for too long. Never returns.
    pub(super) async fn discard_abandoned(self: Arc<Self>) {
        let after = self.core.timings.transfer_idle_max;
        loop {
            sleep(after / 10).await;
            let abandoned = self.receiving.lock().await.take_if(|receiving| receiving.idle_for() >= after);
            if let Some(abandoned) = abandoned {
                tracing::info!("the sender of a snapshot has stopped: deleting the received part");
                abandoned.discard().await;
            }
        }
    }

    async fn take_chunk(&self, chunk: &Chunk) -> io::Result<Vote> {
        let mut receiving = self.receiving.lock().await;
        let current = receiving.as_mut().filter(|receiving| receiving.transfer() == chunk.transfer);
        current.ok_or(io::ErrorKind::NotFound)?.take(chunk).await?;
        self.vote().await
    }
}

/// Verifies a received snapshot before openraft gets it. A damaged snapshot is the sender's fault, but would
/// make openraft stop this node.
async fn verified(folder: &std::path::Path, meta: &SnapshotMeta) -> io::Result<()> {
    let (path, meta) = (folder.to_owned(), meta.clone());
    let check = move || match verify_snapshot_content(&path) {
        Ok(manifest) if manifest.meta() == meta => Ok(()),
        Ok(_) => Err(io::Error::other("the snapshot is another one than was offered")),
        // The snapshot is intact, but this program is too old. The installation stops the node and says so.
        Err(SnapshotError::Corrupt(Corrupt { why: Why::Rules(_), .. })) => Ok(()),
        Err(error) => Err(io::Error::other(Chain(&error).to_string())),
    };
    let verdict = orc_runtime::blocking(check).await.map_err(io::Error::other)?;
    if let Err(error) = &verdict {
        tracing::error!(%error, folder = %folder.display(), "a received snapshot is damaged");
    }
    verdict
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::replica::{
        Mode, Replica, ReplicaOptions,
        tests::{crash, options, until},
    };

    #[tokio::test(flavor = "multi_thread")]
    async fn the_files_of_an_abandoned_transfer_are_deleted_even_after_a_panic() {
        for (idle_max, kept) in [(Duration::from_secs(3_600), 1), (Duration::from_millis(100), 0)] {
            let folder = tempfile::tempdir().unwrap();
            let mut options = options(1, folder.path(), Mode::Bootstrap);
            options.timings.transfer_idle_max = idle_max;
            let replica = Replica::start(options).await.unwrap();
            crash(folder.path(), "snapshotCleanup").await;
            let (vote, files) = (Vote::new_committed(1_000, 2), [("table".to_owned(), 10)].into());
            let offer = Offer { transfer: Uuid::new_v4(), vote, meta: SnapshotMeta::default(), files };
            replica.inner.service.begin_snapshot(offer, Checksums::new()).await.unwrap();
            let snapshots = folder.path().join("group-0/snapshots");
            until(async || (snapshots.read_dir().unwrap().count() == kept).then_some(())).await;
        }
    }

    #[tokio::test(flavor = "multi_thread")]
    async fn only_an_installed_snapshot_from_the_current_leader_is_skipped() {
        let folder = tempfile::tempdir().unwrap();
        let replica = Replica::start(options(1, folder.path(), Mode::Bootstrap)).await.unwrap();
        let (service, raft) = (&replica.inner.service, &replica.inner.core.raft);
        raft.wait(None).applied_index_at_least(Some(1), "the node leads").await.unwrap();
        replica.trigger_snapshot().await;
        let own = until(async || raft.metrics().borrow().snapshot).await;
        let newer = crate::types::LogId::new(own.leader_id, own.index + 1_000);
        let current = service.vote().await.unwrap();
        for (vote, last, is_skipped) in [
            (current, own, true),
            (current, newer, false),
            (Vote::new_committed(0, 0), own, false),
            (Vote::new_committed(1_000, 2), own, false),
        ] {
            let meta = SnapshotMeta { last_log_id: Some(last), ..SnapshotMeta::default() };
            let offer = Offer { transfer: Uuid::new_v4(), vote, meta, files: BTreeMap::new() };
            let answer = service.resume_snapshot(offer, Checksums::new()).await.unwrap();
            assert_eq!(matches!(answer, Response::Done), is_skipped, "{last} from {vote}");
        }
    }

    #[tokio::test(flavor = "multi_thread")]
    async fn a_snapshot_being_installed_at_shutdown_is_not_deleted() {
        let folder = tempfile::tempdir().unwrap();
        let mut options = ReplicaOptions::new(NodeId(1), folder.path().to_owned(), Mode::Bootstrap);
        options.peer_listen.set_port(0);
        let replica = Replica::start(options).await.unwrap();
        let (service, raft) = (&replica.inner.service, &replica.inner.core.raft);
        raft.wait(None).applied_index_at_least(Some(1), "the node leads").await.unwrap();
        replica.trigger_snapshot().await;
        raft.wait(None).metrics(|now| now.snapshot.is_some(), "a snapshot exists").await.unwrap();
        let made = raft.get_snapshot().await.unwrap().unwrap();

        let read = |file: std::fs::DirEntry| (file.file_name(), std::fs::read(file.path()).unwrap());
        let files = made.snapshot.path.read_dir().unwrap().map(|file| read(file.unwrap()));
        let files: Vec<(String, Vec<u8>)> =
            files.map(|(name, bytes)| (name.into_string().unwrap(), bytes)).collect();
        let transfer = Uuid::new_v4();
        let sizes = files.iter().map(|(name, bytes)| (name.clone(), bytes.len() as u64)).collect();
        let offer = Offer { transfer, vote: service.vote().await.unwrap(), meta: made.meta, files: sizes };
        service.work(2, Request::SnapshotBegin(Box::new(offer))).await.unwrap();
        for (name, bytes) in files {
            let chunk = Chunk { transfer, name, offset: 0, bytes: bytes.into() };
            service.work(2, Request::SnapshotChunk(chunk)).await.unwrap();
        }
        raft.shutdown().await.unwrap();
        assert!(service.work(2, Request::SnapshotEnd { transfer }).await.is_err());
        let left = made.snapshot.path.parent().unwrap().read_dir().unwrap();
        let arrived = |name: &str| name.starts_with("incoming-");
        let names: Vec<String> =
            left.map(|folder| folder.unwrap().file_name().into_string().unwrap()).collect();
        assert!(
            names.iter().any(|name| arrived(name)),
            "a snapshot that may still be installed is kept: {names:?}"
        );
    }
}
