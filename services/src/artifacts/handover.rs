//! Moves the files of a node to the other members before that node is removed. See decision 049.

use std::{
    collections::BTreeMap,
    sync::{
        Arc,
        atomic::{AtomicBool, AtomicUsize, Ordering},
    },
    time::Duration,
};

use bytes::Bytes;
use futures::{StreamExt, future::join_all, stream};
use orc_domain::{Artifact, ArtifactId, NodeId, Rules, Unavailable};
use orc_raft::membership::MembershipError;
use parking_lot::Mutex;
use tokio::{
    sync::watch,
    time::{Instant, timeout},
};

use super::{
    ArtifactError, ArtifactStore,
    copies::{COPIES, candidates, removed_holders},
    error::{CopyError, reasons},
    peer::{self, Operation},
    upkeep::stored_files,
};

/// How long a request waits for the files. Detecting a frozen node takes 2 s, and clients give up after 5 s.
const ANSWER_WITHIN: Duration = Duration::from_secs(3);
/// After this time without a request, a removal verifies the remaining copies anew.
const FORGET_AFTER: Duration = Duration::from_secs(3_600);
const FILES_IN_FLIGHT: usize = 4;
/// After this many failures in a row, a node is asked only for files that no other node takes.
const FAILURES_MAX: u32 = 3;

/// The removals that were requested at this node, each with the time of its latest request.
#[derive(Default)]
pub(super) struct Handovers(Mutex<BTreeMap<NodeId, (Arc<Handover>, Instant)>>);

#[derive(Default)]
struct Handover {
    is_running: watch::Sender<bool>,
    files_left: AtomicUsize,
    /// The other members at the start of the latest pass. Its outcomes hold only while none of them leaves.
    staying: Mutex<Vec<NodeId>>,
    /// Failed files are tried again only after a request has seen the end of their pass.
    is_reported: AtomicBool,
    /// For each blob, the node that has verified its copy, or the reason why no node has.
    outcomes: Mutex<BTreeMap<ArtifactId, Result<NodeId, String>>>,
}

/// Succeeds once the removal of `leaving` loses no artifact. The files keep moving after the call has ended.
///
/// Returns the members that the leader must still have at the removal, unless it is too old to check that.
pub async fn prepare_removal(
    store: &Arc<ArtifactStore>,
    leaving: NodeId,
) -> Result<Option<Vec<NodeId>>, ArtifactError> {
    store.cluster.read_barrier().await?;
    if store.cluster.rules() < Rules::V3 {
        return Ok(None);
    }
    let staying = secure_files(store, leaving).await?;
    let leader = store.cluster.replica().leadership().borrow().leader;
    match leader {
        Some(leader) if peer::is_older_release(store, leader).await => Ok(None),
        Some(_) | None => Ok(Some(staying)),
    }
}

/// Returns the members among which each artifact of `leaving` has a copy.
async fn secure_files(store: &Arc<ArtifactStore>, leaving: NodeId) -> Result<Vec<NodeId>, ArtifactError> {
    // The members are read first, because a node that leaves later may pass its files to `leaving`.
    let mut staying = store.cluster.members();
    staying.retain(|node| *node != leaving);
    let files = files_on(store, leaving).await?;
    if files.is_empty() {
        return Ok(staying);
    }
    let handover = store.handovers.of(leaving);
    let staying = handover.start(store, leaving, staying, files);
    let mut is_running = handover.is_running.subscribe();
    if timeout(ANSWER_WITHIN, is_running.wait_for(|is_running| !is_running)).await.is_err() {
        return Err(ArtifactError::StillMoving(leaving, handover.files_left.load(Ordering::Relaxed)));
    }
    let files = files_on(store, leaving).await?;
    handover.is_reported.store(true, Ordering::Relaxed);
    if let Some(node) = staying.iter().find(|node| !store.cluster.replica().is_member(**node)) {
        return Err(MembershipError::Left { node: node.0 }.into());
    }
    let artifacts = files.iter().filter(|file| file.is_of_run());
    let mut stranded = artifacts.filter_map(|file| Some((file, handover.obstacle(store, leaving, file)?)));
    let Some((file, reason)) = stranded.next() else { return Ok(staying) };
    let (count, name) = (1 + stranded.count(), file.upload.name.clone());
    Err(ArtifactError::LastCopies { leaving, count, name, run: file.run, reason })
}

async fn files_on(store: &ArtifactStore, leaving: NodeId) -> Result<Vec<Arc<Artifact>>, ArtifactError> {
    store.cluster.read_barrier().await?;
    let replica = store.cluster.replica();
    // The leader refuses these removals with a better reason.
    if !replica.is_member(leaving) || replica.members() == [leaving] {
        return Ok(Vec::new());
    }
    // A removed node runs for a few more seconds, and must not count its own copies.
    if !replica.is_member(replica.node()) {
        return Err(Unavailable::ShuttingDown.into());
    }
    let mut files = stored_files(store).await?;
    files.retain(|file| file.nodes().is_some_and(|nodes| nodes.contains(&leaving)));
    Ok(files)
}

impl Handovers {
    fn of(&self, leaving: NodeId) -> Arc<Handover> {
        let mut all = self.0.lock();
        all.retain(|_, (handover, asked)| *handover.is_running.borrow() || asked.elapsed() < FORGET_AFTER);
        let handover = all.remove(&leaving).map(|(handover, _)| handover).unwrap_or_default();
        all.insert(leaving, (handover.clone(), Instant::now()));
        handover
    }
}

impl Handover {
    /// Starts a pass unless one is running. Returns the members that the pass relies on.
    fn start(
        self: &Arc<Self>,
        store: &Arc<ArtifactStore>,
        leaving: NodeId,
        others: Vec<NodeId>,
        mut files: Vec<Arc<Artifact>>,
    ) -> Vec<NodeId> {
        let mut staying = self.staying.lock();
        if !self.is_running.send_replace(true) {
            if self.is_reported.swap(false, Ordering::Relaxed) {
                self.outcomes.lock().retain(|_, outcome| outcome.is_ok());
            }
            *staying = others;
            files.retain(|file| self.is_pending(store, file));
            files.sort_by_key(|file| file.blob());
            files.dedup_by_key(|file| file.blob());
            self.files_left.store(files.len(), Ordering::Relaxed);
            tokio::spawn(self.clone().run(store.clone(), leaving, files));
        }
        staying.clone()
    }

    async fn run(self: Arc<Self>, store: Arc<ArtifactStore>, leaving: NodeId, files: Vec<Arc<Artifact>>) {
        let ids = files.iter().map(|file| file.blob()).collect();
        tokio::select! {
            () = self.move_files(&store, leaving, ids) => { self.is_running.send_replace(false); }
            () = store.draining() => {}
        }
    }

    async fn move_files(&self, store: &ArtifactStore, leaving: NodeId, ids: Vec<ArtifactId>) {
        let Some(&any) = ids.first() else { return };
        let mut up = answering_members(store, any).await;
        // A dead node has nothing to give, and its removal is urgent. The leader replaces its copies later.
        if !up.contains(&leaving) {
            return;
        }
        up.retain(|node| self.staying.lock().contains(node));
        tracing::info!(node = %leaving, files = ids.len(), "moving the artifacts of a node before its removal");
        let mover = &Mover { store, up, failures: Mutex::default() };
        let moved = stream::iter(ids).for_each_concurrent(FILES_IN_FLIGHT, |id| async move {
            let outcome = mover.secure(id).await;
            self.outcomes.lock().insert(id, outcome);
            self.files_left.fetch_sub(1, Ordering::Relaxed);
        });
        moved.await;
    }

    fn is_pending(&self, store: &ArtifactStore, file: &Artifact) -> bool {
        match self.outcomes.lock().get(&file.blob()) {
            Some(Ok(node)) => !holders(store, file).contains(node),
            Some(Err(_)) => false,
            None => true,
        }
    }

    /// Says why the removal would lose a file. A file that was uploaded during the handover has no outcome,
    /// and relies on its second copy.
    fn obstacle(&self, store: &ArtifactStore, leaving: NodeId, file: &Artifact) -> Option<String> {
        match self.outcomes.lock().get(&file.blob()) {
            Some(Err(reason)) => Some(reason.clone()),
            Some(Ok(_)) | None => {
                (holders(store, file) == [leaving]).then(|| "no other member has a copy".to_owned())
            }
        }
    }
}

/// The members that a row lists.
fn holders(store: &ArtifactStore, file: &Artifact) -> Vec<NodeId> {
    let listed = file.nodes().unwrap_or_default().iter().copied();
    listed.filter(|node| store.cluster.replica().is_member(*node)).collect()
}

async fn answering_members(store: &ArtifactStore, any: ArtifactId) -> Vec<NodeId> {
    let probes = store.cluster.members().into_iter().map(|node| async move {
        let answer = peer::ask(store, node, any, Operation::Check, Bytes::new()).await;
        (answer != Err(CopyError::Unreachable)).then_some(node)
    });
    join_all(probes).await.into_iter().flatten().collect()
}

/// One pass over the files of a leaving node.
struct Mover<'a> {
    store: &'a ArtifactStore,
    /// The staying members that answer.
    up: Vec<NodeId>,
    /// The number of consecutive failures of each node.
    failures: Mutex<BTreeMap<NodeId, u32>>,
}

impl Mover<'_> {
    /// Makes a staying node fetch or verify a copy, and returns that node.
    async fn secure(&self, id: ArtifactId) -> Result<NodeId, String> {
        let Ok(Some(file)) = self.store.cluster.file_of_blob(id).await else {
            return Err("this node cannot look it up".to_owned());
        };
        let stays = |node: &NodeId| self.up.contains(node);
        let kept: Vec<NodeId> = holders(self.store, &file).into_iter().filter(stays).collect();
        let mut targets: Vec<NodeId> = candidates(self.store, id).into_iter().filter(stays).collect();
        // A new copy comes first if the file needs one. Otherwise, a holder verifies its copy.
        targets.sort_by_cached_key(|node| {
            (self.is_failing(*node), kept.contains(node) == (kept.len() < COPIES))
        });
        let mut errors = Vec::new();
        for node in targets {
            // The leaving node stays in the row, so that the next pass finds the file if `node` leaves first.
            let replaced = removed_holders(self.store, &file);
            let Err(error) = peer::repair(self.store, node, id, replaced).await else {
                self.failures.lock().remove(&node);
                return Ok(node);
            };
            *self.failures.lock().entry(node).or_default() += 1;
            errors.push((node, error));
        }
        Err(if errors.is_empty() { "no other member answers".to_owned() } else { reasons(&errors) })
    }

    fn is_failing(&self, node: NodeId) -> bool {
        self.failures.lock().get(&node).is_some_and(|count| *count >= FAILURES_MAX)
    }
}
