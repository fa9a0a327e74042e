//! Makes the stored files agree with the replicated state: deletes unwanted rows and files, and replaces
//! missing copies. Each job examines one page per round, and starts over after the last page.

use std::{collections::BTreeSet, ops::Bound, sync::Arc, time::Duration};

use futures::{StreamExt, TryStreamExt, stream};
use orc_domain::{Artifact, ArtifactCommand, ArtifactId, NodeId, State, Timestamp};
use tokio::time::{Instant, sleep};
use tracing::{debug, info, warn};

use super::{
    ArtifactError, ArtifactStore,
    census::count_forever,
    copies::{COPIES, Reader, Space, WINDOW, Writer, candidates, removed_holders},
    disk::{self, BLOCK},
    error::lost,
    hash::Sha256,
    peer,
    verify::{has_hash, verify, verify_forever},
};

pub(super) const INTERVAL: Duration = Duration::from_secs(1);
const PAGE: usize = 2_000;
/// How often the leader lists the object store, to find objects that no running node knows.
const LIST_INTERVAL: Duration = Duration::from_secs(600);
/// The pause after a failed repair, which is likely to fail for the next file too.
const FAILURE_PAUSE: Duration = Duration::from_millis(100);

/// The id after which a job continues.
#[derive(Default)]
pub(super) struct Cursor(Option<ArtifactId>);

impl Cursor {
    fn start(&self) -> Bound<ArtifactId> {
        self.0.map_or(Bound::Unbounded, Bound::Excluded)
    }

    fn advance(&mut self, page: &[ArtifactId]) {
        self.0 = page.get(PAGE - 1).copied();
    }

    /// Returns the next page of rows, and says for each whether the file is wanted.
    async fn rows(&mut self, store: &ArtifactStore) -> Result<Vec<(Arc<Artifact>, bool)>, ArtifactError> {
        let range = (self.start(), Bound::Unbounded);
        let rows: Vec<(Arc<Artifact>, bool)> = store
            .cluster
            .inspect(move |state| {
                let page = state.artifacts.range(range).take(PAGE);
                page.filter_map(|(id, file)| Some((state.artifacts.share(id)?, state.wants_artifact(file))))
                    .collect()
            })
            .await?;
        self.0 = rows.get(PAGE - 1).map(|(file, _)| file.id());
        Ok(rows)
    }

    /// Returns the wanted files of the next page whose upload has finished.
    pub(super) async fn stored_files(
        &mut self,
        store: &ArtifactStore,
    ) -> Result<Vec<Arc<Artifact>>, ArtifactError> {
        let rows = self.rows(store).await?.into_iter();
        Ok(rows
            .filter_map(|(file, is_wanted)| {
                (is_wanted && file.content.is_some() && !file.is_expired).then_some(file)
            })
            .collect())
    }

    pub(super) fn is_at_start(&self) -> bool {
        self.0.is_none()
    }
}

/// All wanted files whose upload has finished. They are read in pages, so that writes continue meanwhile.
pub(super) async fn stored_files(store: &ArtifactStore) -> Result<Vec<Arc<Artifact>>, ArtifactError> {
    let (mut cursor, mut files) = (Cursor::default(), Vec::new());
    loop {
        files.extend(cursor.stored_files(store).await?);
        if cursor.is_at_start() {
            return Ok(files);
        }
    }
}

/// Serves the requests of other nodes from now on, and returns the future that does the upkeep.
pub fn run(store: Arc<ArtifactStore>) -> impl Future<Output = ()> + Send {
    peer::listen(&store);
    async move {
        tokio::join!(
            clean_forever(&store),
            clean_bucket_forever(&store),
            check_bucket_forever(&store),
            repair_forever(&store),
            count_forever(&store),
            verify_forever(&store)
        );
    }
}

async fn clean_forever(store: &ArtifactStore) {
    let (mut rows, mut copies) = (Cursor::default(), Cursor::default());
    loop {
        sleep(INTERVAL).await;
        if store.cluster.leadership().is_leader {
            postpone(collect(store, &mut rows).await);
        }
        postpone(clean_disk(store, &mut copies).await);
    }
}

async fn collect(store: &ArtifactStore, cursor: &mut Cursor) -> Result<(), ArtifactError> {
    let rows = cursor.rows(store).await?;
    let ids: Vec<ArtifactId> = rows.iter().filter(|(_, wanted)| !wanted).map(|(file, _)| file.id()).collect();
    if !ids.is_empty() {
        store.propose(ArtifactCommand::Collect(ids)).await?;
    }
    let Some(age) = store.settings.age_max.filter(|_| store.compresses()) else { return Ok(()) };
    let before = Timestamp(store.cluster.now().0.saturating_sub(age.as_millis() as u64));
    let select = move |state: &State| {
        let expired = rows.iter().filter(|(file, wanted)| *wanted && state.artifact_expires(file, before));
        Vec::from_iter(expired.map(|(file, _)| file.id()))
    };
    let ids = store.cluster.inspect(select).await?;
    if ids.is_empty() { Ok(()) } else { store.propose(ArtifactCommand::Expire { ids, before }).await }
}

pub(super) async fn clean_whole_disk(store: &ArtifactStore) -> Result<(), ArtifactError> {
    let mut cursor = Cursor::default();
    loop {
        clean_disk(store, &mut cursor).await?;
        if cursor.is_at_start() {
            return Ok(());
        }
    }
}

async fn clean_disk(store: &ArtifactStore, cursor: &mut Cursor) -> Result<(), ArtifactError> {
    let mut ids = store.disk.copies(cursor.start(), PAGE);
    cursor.advance(&ids);
    for (id, is_idle) in store.disk.parts() {
        // An upload that compresses well writes few blocks. Its row ends with its attempt.
        let is_upload = move |state: &State| {
            state.artifacts.get(&id).is_some_and(|file| file.content.is_none() && file.logs.is_none())
        };
        let is_abandoned = is_idle && !store.cluster.inspect(is_upload).await?;
        if !is_abandoned || peer::on_disk(store, move |disk| disk.discard(id)).await.is_err() {
            ids.push(id);
        }
    }
    remove_garbage(store, ids).await
}

pub(super) async fn remove_garbage(store: &ArtifactStore, ids: Vec<ArtifactId>) -> Result<(), ArtifactError> {
    for id in garbage(store, ids).await? {
        remove_copy(store, id).await;
    }
    Ok(())
}

async fn clean_bucket_forever(store: &ArtifactStore) {
    let Some(bucket) = &store.bucket else { return };
    let (cluster, mut cursor, mut list_at) =
        (store.cluster.replica().cluster(), Cursor::default(), Instant::now());
    loop {
        sleep(INTERVAL).await;
        if store.cluster.leadership().is_leader && Instant::now() >= list_at {
            list_at = Instant::now() + LIST_INTERVAL;
            if let Err(error) = bucket.list(cluster).await {
                warn!(%error, "unused objects stay, because the bucket cannot be listed");
            }
        }
        let range = (cursor.start(), Bound::Unbounded);
        let ids: Vec<ArtifactId> = bucket.known.lock().range(range).take(PAGE).copied().collect();
        cursor.advance(&ids);
        for id in postpone(garbage(store, ids).await) {
            postpone(bucket.remove(cluster, id).await);
        }
    }
}

async fn check_bucket_forever(store: &ArtifactStore) {
    let Some(bucket) = &store.bucket else { return };
    let health = store.metrics.integrations.track("s3");
    bucket.check_forever(store.cluster.replica().cluster(), store.cluster.node(), health).await;
}

/// Selects the existing blobs that have no row. A row is committed before its blob is created. After a read
/// barrier, a missing row therefore means that the row was deleted, and not that this node is lagging.
async fn garbage(store: &ArtifactStore, ids: Vec<ArtifactId>) -> Result<Vec<ArtifactId>, ArtifactError> {
    let suspects = without_row(store, ids).await?;
    if !suspects.is_empty() {
        store.cluster.read_barrier().await?;
    }
    without_row(store, suspects).await
}

async fn without_row(store: &ArtifactStore, ids: Vec<ArtifactId>) -> Result<Vec<ArtifactId>, ArtifactError> {
    if ids.is_empty() {
        return Ok(ids);
    }
    let select =
        move |state: &State| ids.into_iter().filter(|id| state.files_of_blob(*id).next().is_none()).collect();
    Ok(store.cluster.inspect(select).await?)
}

async fn remove_copy(store: &ArtifactStore, id: ArtifactId) {
    if let Err(error) = peer::on_disk(store, move |disk| disk.remove(id)).await {
        warn!(%id, %error, "a copy of an artifact cannot be removed");
    }
}

async fn repair_forever(store: &ArtifactStore) {
    let mut cursor = Cursor::default();
    loop {
        sleep(INTERVAL).await;
        let rows = postpone(cursor.rows(store).await);
        let mut reachable = reachable_nodes(store);
        let mut blobs = BTreeSet::new();
        for (file, is_wanted) in rows {
            let is_due = is_wanted && !file.is_expired && blobs.insert(file.blob());
            let Some(nodes) = file.nodes().filter(|_| is_due) else { continue };
            let Some(checked) = check_own_copy(store, file.blob(), nodes).await else {
                let present = nodes.iter().filter(|node| reachable.contains(node)).count();
                if present < COPIES.min(reachable.len()) && store.cluster.leadership().is_leader {
                    add_copy(store, &file, nodes, &reachable).await;
                    reachable = reachable_nodes(store);
                } else if (COPIES..nodes.len()).contains(&present) && store.cluster.leadership().is_leader {
                    unlist_removed(store, &file).await;
                }
                continue;
            };
            if checked.as_ref().is_err_and(|error| !error.is_loss()) {
                sleep(FAILURE_PAUSE).await;
            }
            postpone(checked);
        }
    }
}

pub(super) fn reachable_nodes(store: &ArtifactStore) -> Vec<NodeId> {
    let silent = store.cluster.replica().silent_nodes(store.settings.repair_after);
    store.cluster.members().into_iter().filter(|node| !silent.contains(node)).collect()
}

/// Returns `None` if this node's disk already agrees with the row.
async fn check_own_copy(
    store: &ArtifactStore,
    id: ArtifactId,
    nodes: &[NodeId],
) -> Option<Result<(), ArtifactError>> {
    let disk = &store.disk;
    match nodes.contains(&store.cluster.node()) {
        true if !disk.is_intact(id) => Some(fetch(store, id, Vec::new()).await),
        false if disk.has(id) => Some(drop_or_adopt(store, id).await),
        true | false => None,
    }
}

/// Handles a copy that its row does not list. The copy is dropped only if enough other nodes confirm theirs.
async fn drop_or_adopt(store: &ArtifactStore, id: ArtifactId) -> Result<(), ArtifactError> {
    let repairing = store.repairing.lock().await;
    store.cluster.read_barrier().await?;
    let Some(file) = store.cluster.file_of_blob(id).await? else { return Ok(()) };
    let Some(nodes) = file.nodes().filter(|nodes| !nodes.contains(&store.cluster.node())) else {
        return Ok(());
    };
    let mut absent = Vec::new();
    for &node in nodes {
        if !peer::confirms_copy(store, node, id).await {
            absent.push(node);
        }
    }
    if nodes.len() - absent.len() >= COPIES {
        remove_copy(store, id).await;
        return Ok(());
    }
    drop(repairing);
    fetch(store, id, absent).await
}

/// On the leader, asks one more node to fetch the file.
async fn add_copy(store: &ArtifactStore, file: &Artifact, nodes: &[NodeId], reachable: &[NodeId]) {
    let id = file.blob();
    let absent: Vec<NodeId> = nodes.iter().copied().filter(|node| !reachable.contains(node)).collect();
    if absent.len() == nodes.len() {
        // A silent member may return with its copy, but a removed member cannot.
        unlist_removed(store, file).await;
        return;
    }
    for node in candidates(store, id) {
        if reachable.contains(&node) && !nodes.contains(&node) {
            match peer::repair(store, node, id, absent.clone()).await {
                Ok(()) => return,
                Err(error) => debug!(%id, %node, %error, "a node cannot take a copy of an artifact"),
            }
        }
    }
    sleep(FAILURE_PAUSE).await;
}

async fn unlist_removed(store: &ArtifactStore, file: &Artifact) {
    let remove = removed_holders(store, file);
    if !remove.is_empty() {
        postpone(store.propose(ArtifactCommand::Move { id: file.blob(), add: None, remove }).await);
    }
}

/// Gives this node a verified copy, and records it in place of the copies of the `absent` nodes.
pub(super) async fn fetch(
    store: &ArtifactStore,
    id: ArtifactId,
    absent: Vec<NodeId>,
) -> Result<(), ArtifactError> {
    let _repairing = store.repairing.lock().await;
    store.cluster.read_barrier().await?;
    let Some(file) = store.cluster.file_of_blob(id).await? else { return Ok(()) };
    if verify(store, id, None).await.is_err() {
        restore(store, &file).await?;
    }
    store.propose(ArtifactCommand::Move { id, add: Some(store.cluster.node()), remove: absent }).await
}

/// Replaces this node's missing or damaged copy.
async fn restore(store: &ArtifactStore, file: &Artifact) -> Result<(), ArtifactError> {
    let (id, me) = (file.blob(), store.cluster.node());
    if let Err(error) = copy(store, file).await {
        let is_lost = error.is_loss();
        if is_lost {
            warn!(%id, reason = %error, "an artifact cannot be repaired");
            if let Err(error) = peer::on_disk(store, move |disk| disk.set_aside(id)).await {
                warn!(%id, %error, "a damaged copy of an artifact cannot be renamed");
            }
        }
        // Once the row no longer lists this node, the leader looks for another node.
        if !store.disk.has(id) && file.nodes().is_some_and(|nodes| nodes.contains(&me)) {
            let remove = [vec![me], removed_holders(store, file)].concat();
            store.propose(ArtifactCommand::Move { id, add: None, remove }).await?;
        }
        return Err(error);
    }
    info!(%id, bytes = file.blob_bytes(), "a copy of an artifact was restored");
    store.metrics.artifacts.repairs.inc();
    Ok(())
}

async fn copy(store: &ArtifactStore, file: &Artifact) -> Result<(), ArtifactError> {
    let (id, bytes) = (file.blob(), file.blob_bytes());
    let (reader, mut hash) = (Reader::new(store, file), Sha256::default());
    let writer = Writer::create(store, id, &[store.cluster.node()], Space::Reserved(bytes)).await?;
    let blocks = stream::iter(0..bytes.div_ceil(BLOCK as u64))
        .map(|index| reader.block(store, index))
        .buffered(WINDOW)
        .inspect_ok(|block| hash.update(disk::content(block)))
        .boxed();
    let written = writer.write(blocks).await.and_then(|()| {
        if has_hash(file, hash) { Ok(bytes) } else { Err(lost(id, "its content has the wrong hash")) }
    });
    writer.end(written).await
}

/// Logs the failure of work that a later round repeats.
fn postpone<T: Default>(result: Result<T, ArtifactError>) -> T {
    result
        .inspect_err(|error| debug!(reason = %error, "the upkeep of artifacts is postponed"))
        .unwrap_or_default()
}
