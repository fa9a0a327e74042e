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
use orc_api::codes;
use orc_domain::{Artifact, ArtifactId, NodeId, Unavailable};
use parking_lot::Mutex;
use tokio::{
    sync::watch,
    time::{Instant, timeout},
};

use super::{
    copies::{COPIES, candidates, removed_holders},
    error::{CopyError, reasons},
    peer::{self, Operation},
    upkeep::stored_files,
};
use crate::{Gateway, http::problem::Refusal};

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
    /// Failed files are tried again only after a request has seen the end of their pass.
    is_reported: AtomicBool,
    /// For each file, the node that has verified its copy, or the reason why no node has.
    outcomes: Mutex<BTreeMap<ArtifactId, Result<NodeId, String>>>,
}

/// Succeeds once the removal of `leaving` loses no artifact. The files keep moving after the call has ended.
pub(crate) async fn prepare_removal(gateway: &Arc<Gateway>, leaving: NodeId) -> Result<(), Refusal> {
    let mut files = files_on(gateway, leaving).await?;
    if files.is_empty() {
        return Ok(());
    }
    let handover = gateway.artifacts.handovers.of(leaving);
    if !handover.is_running.send_replace(true) {
        if handover.is_reported.swap(false, Ordering::Relaxed) {
            handover.outcomes.lock().retain(|_, outcome| outcome.is_ok());
        }
        files.retain(|file| handover.is_pending(gateway, file));
        handover.files_left.store(files.len(), Ordering::Relaxed);
        tokio::spawn(handover.clone().run(gateway.clone(), leaving, files));
    }
    let mut is_running = handover.is_running.subscribe();
    if timeout(ANSWER_WITHIN, is_running.wait_for(|is_running| !is_running)).await.is_err() {
        return Err(still_moving(leaving, handover.files_left.load(Ordering::Relaxed)));
    }
    let files = files_on(gateway, leaving).await?;
    handover.is_reported.store(true, Ordering::Relaxed);
    let artifacts = files.iter().filter(|file| !file.is_cache());
    let mut stranded = artifacts.filter_map(|file| Some((file, handover.obstacle(gateway, leaving, file)?)));
    match stranded.next() {
        Some((file, reason)) => Err(last_copies(leaving, 1 + stranded.count(), file, &reason)),
        None => Ok(()),
    }
}

async fn files_on(gateway: &Gateway, leaving: NodeId) -> Result<Vec<Arc<Artifact>>, Refusal> {
    gateway.cluster.read_barrier().await?;
    let replica = gateway.cluster.replica();
    // The leader refuses these removals with a better reason.
    if !replica.is_member(leaving) || replica.members() == [leaving] {
        return Ok(Vec::new());
    }
    // A removed node runs for a few more seconds, and must not count its own copies.
    if !replica.is_member(replica.node()) {
        return Err(Unavailable::ShuttingDown.into());
    }
    let mut files = stored_files(gateway).await?;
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
    async fn run(self: Arc<Self>, gateway: Arc<Gateway>, leaving: NodeId, files: Vec<Arc<Artifact>>) {
        let ids = files.iter().map(|file| file.id()).collect();
        tokio::select! {
            () = self.move_files(&gateway, leaving, ids) => { self.is_running.send_replace(false); }
            () = gateway.draining() => {}
        }
    }

    async fn move_files(&self, gateway: &Gateway, leaving: NodeId, ids: Vec<ArtifactId>) {
        let Some(&any) = ids.first() else { return };
        let up = answering_members(gateway, any).await;
        // A dead node has nothing to give, and its removal is urgent. The leader replaces its copies later.
        if !up.contains(&leaving) {
            return;
        }
        tracing::info!(node = %leaving, files = ids.len(), "moving the artifacts of a node before its removal");
        let mover = &Mover { gateway, leaving, up, failures: Mutex::default() };
        let moved = stream::iter(ids).for_each_concurrent(FILES_IN_FLIGHT, |id| async move {
            let outcome = mover.secure(id).await;
            self.outcomes.lock().insert(id, outcome);
            self.files_left.fetch_sub(1, Ordering::Relaxed);
        });
        moved.await;
    }

    fn is_pending(&self, gateway: &Gateway, file: &Artifact) -> bool {
        match self.outcomes.lock().get(&file.id()) {
            Some(Ok(node)) => !holders(gateway, file).contains(node),
            Some(Err(_)) => false,
            None => true,
        }
    }

    /// Says why the removal would lose a file. A file that was uploaded during the handover has no outcome,
    /// and relies on its second copy.
    fn obstacle(&self, gateway: &Gateway, leaving: NodeId, file: &Artifact) -> Option<String> {
        match self.outcomes.lock().get(&file.id()) {
            Some(Err(reason)) => Some(reason.clone()),
            Some(Ok(_)) | None => {
                (holders(gateway, file) == [leaving]).then(|| "no other member has a copy".to_owned())
            }
        }
    }
}

/// The members that a row lists.
fn holders(gateway: &Gateway, file: &Artifact) -> Vec<NodeId> {
    let listed = file.nodes().unwrap_or_default().iter().copied();
    listed.filter(|node| gateway.cluster.replica().is_member(*node)).collect()
}

async fn answering_members(gateway: &Gateway, any: ArtifactId) -> Vec<NodeId> {
    let probes = gateway.cluster.members().into_iter().map(|node| async move {
        let answer = peer::ask(gateway, node, any, Operation::Check, Bytes::new()).await;
        (answer != Err(CopyError::Unreachable)).then_some(node)
    });
    join_all(probes).await.into_iter().flatten().collect()
}

/// One pass over the files of a leaving node.
struct Mover<'a> {
    gateway: &'a Gateway,
    leaving: NodeId,
    up: Vec<NodeId>,
    /// The number of consecutive failures of each node.
    failures: Mutex<BTreeMap<NodeId, u32>>,
}

impl Mover<'_> {
    /// Makes a staying node fetch or verify a copy, and returns that node.
    async fn secure(&self, id: ArtifactId) -> Result<NodeId, String> {
        let Ok(Some(file)) = self.gateway.cluster.artifact(id).await else {
            return Err("this node cannot look it up".to_owned());
        };
        let stays = |node: &NodeId| *node != self.leaving && self.up.contains(node);
        let kept: Vec<NodeId> = holders(self.gateway, &file).into_iter().filter(stays).collect();
        let mut targets: Vec<NodeId> = candidates(self.gateway, id).into_iter().filter(stays).collect();
        // A new copy comes first if the file needs one. Otherwise, a holder verifies its copy.
        targets.sort_by_cached_key(|node| {
            (self.is_failing(*node), kept.contains(node) == (kept.len() < COPIES))
        });
        let mut errors = Vec::new();
        for node in targets {
            let mut replaced = removed_holders(self.gateway, &file);
            // The removal may still be refused, so the leaving node keeps a copy that the file needs.
            if kept.len() + usize::from(!kept.contains(&node)) >= COPIES {
                replaced.push(self.leaving);
            }
            let Err(error) = peer::repair(self.gateway, node, id, replaced).await else {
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

fn still_moving(leaving: NodeId, files_left: usize) -> Refusal {
    let detail =
        format!("the artifacts and caches of {leaving} are moving to other nodes: {files_left} left");
    Refusal::new(codes::STORE_UNAVAILABLE, detail)
        .hint("the node is still a member: repeat the removal until it succeeds")
        .retry_after(Duration::from_secs(1))
}

fn last_copies(leaving: NodeId, count: usize, example: &Artifact, reason: &str) -> Refusal {
    let which = if count == 1 { "1 artifact,".to_owned() } else { format!("{count} artifacts, such as") };
    let (name, run) = (&example.upload.name, example.run);
    let detail = format!("removing {leaving} would lose {which} `{name}` of {run}: {reason}");
    Refusal::new(codes::INVALID_TRANSITION, detail)
        .hint("start the nodes that are down, or add a node with room; `?force=true` accepts the loss")
}
