//! The job that copies this node's new log lines to the artifact store, and deletes expired bundles.

use std::{
    io,
    sync::{Arc, atomic::Ordering},
    time::Duration,
};

use orc_domain::{
    ArtifactId, LogBundle, LogCommand, LogExpiry, LogSource, Rules, State, StoreLogs, Timestamp,
};
use tokio::time::{Instant, sleep, timeout};
use uuid::Uuid;

use super::{
    TaskLogs,
    index::{StoredPieces, now_ms},
    pack::{Packed, to_merge},
};

/// The lines of this period share one bundle.
const INTERVAL: Duration = Duration::from_secs(2);
const EXPIRY_INTERVAL: Duration = Duration::from_secs(10);
/// Together with `INTERVAL`, this is less than [`LogBundle::OPEN_FOR`].
const UPLOAD_TIMEOUT: Duration = Duration::from_secs(12);

pub async fn run(logs: Arc<TaskLogs>) {
    let mut grown = logs.local.grown.clone();
    while logs.cluster.rules() < Rules::V5 {
        // Callers wait for this job as soon as the rules are raised.
        tokio::select! {
            () = sleep(INTERVAL) => {}
            Ok(()) = grown.changed() => {}
            () = logs.hurry.notified() => {}
        }
    }
    let source = LogSource { node: logs.cluster.node(), disk: logs.local.disk };
    let shipper = Shipper { logs: &logs, source, is_failing: false };
    tokio::join!(shipper.run(), expire_forever(&logs));
}

struct Shipper<'a> {
    logs: &'a TaskLogs,
    source: LogSource,
    is_failing: bool,
}

impl Shipper<'_> {
    async fn run(mut self) {
        let (logs, mut grown) = (self.logs, self.logs.local.grown.clone());
        let mut is_resumed = !logs.local.has_unstored();
        loop {
            grown.mark_unchanged();
            if !self.is_failing && !logs.local.has_unstored() && !self.expects_lines().await {
                logs.is_idle.send_replace(true);
                logs.settled.send_replace(Instant::now());
                tokio::select! { Ok(()) = grown.changed() => {}, () = logs.hurry.notified() => {} }
                continue;
            }
            let shipped = async {
                if !is_resumed {
                    self.resume().await?;
                    is_resumed = true;
                }
                self.ship_until_idle().await
            };
            let failure = shipped.await.err();
            if let Some(error) = &failure {
                if !self.is_failing {
                    tracing::info!(%error, "logs of tasks stay on this node until they can be stored");
                }
                logs.is_idle.send_replace(false);
                logs.settled.send_replace(Instant::now());
                self.pause().await;
            }
            self.is_failing = failure.is_some();
        }
    }

    /// Finds out which of the local lines were stored before a restart.
    async fn resume(&self) -> io::Result<()> {
        let (cluster, node) = (&self.logs.cluster, self.source.node);
        cluster.read_barrier().await.map_err(io::Error::other)?;
        let stored = cluster.inspect(move |state| {
            let (mut pieces, mut expired) = (StoredPieces::new(), 0);
            for (file, bundle) in state.log_bundles() {
                if file.id() == LogBundle::EXPIRED {
                    expired = bundle.until.0;
                }
                if bundle.source.node == node {
                    pieces.extend(bundle.pieces.iter().map(|piece| (piece.owner, piece.end, piece.bytes)));
                }
            }
            (pieces, expired)
        });
        let (pieces, expired) = stored.await.map_err(io::Error::other)?;
        self.logs.local.index.lock().resume(&pieces, expired);
        Ok(())
    }

    /// Keeps a bundle open for as long as lines arrive.
    async fn ship_until_idle(&self) -> io::Result<()> {
        let (logs, mut id) = (self.logs, ArtifactId(Uuid::now_v7()));
        let oldest = logs.local.index.lock().oldest_unstored();
        let since = Timestamp(oldest.unwrap_or(u64::MAX)).min(logs.cluster.now());
        propose(logs, LogCommand::Open { id, source: self.source, since }).await?;
        // A handover waits for the first round, and its notification has already ended the idle wait.
        let mut is_complete = oldest.is_some() || !logs.is_leaving();
        loop {
            logs.is_idle.send_replace(false);
            if is_complete {
                self.pause().await;
            }
            let (begun, now, mut packed) = (Instant::now(), logs.cluster.now(), Packed::default());
            let is_flushed = logs.local.flush().await;
            let (reached, all_fit) = packed.add_new_lines(&logs.local).await?;
            is_complete = all_fit;
            let has_lines = !packed.pieces.is_empty();
            if has_lines {
                id = self.store(id, packed, Vec::new(), (is_flushed && all_fit).then_some(now)).await?;
            }
            logs.local.index.lock().mark_stored(&reached);
            if has_lines && !logs.is_leaving() {
                id = self.merge(id).await?;
            } else if !self.expects_lines().await {
                // A line that arrives after the check below must find the flag set.
                logs.is_idle.send_replace(true);
                if !logs.local.has_unstored() {
                    return propose(logs, LogCommand::Close(id)).await;
                }
            }
            if is_complete {
                logs.settled.send_replace(begun);
            }
        }
    }

    async fn pause(&self) {
        tokio::select! { () = sleep(INTERVAL) => {}, () = self.logs.hurry.notified() => {} }
    }

    /// A removed node cannot open a bundle, so it leaves one open for the last lines of its workers.
    async fn expects_lines(&self) -> bool {
        let is_busy = |state: &State| state.running().iter().any(|(_, tasks)| !tasks.is_empty());
        self.logs.is_leaving()
            && self.logs.sessions.load(Ordering::Relaxed) > 0
            && self.logs.cluster.inspect(is_busy).await.unwrap_or(true)
    }

    /// Returns the id of the next open bundle.
    async fn store(
        &self,
        id: ArtifactId,
        packed: Packed,
        merged: Vec<ArtifactId>,
        complete_until: Option<Timestamp>,
    ) -> io::Result<ArtifactId> {
        let (Packed { bytes, pieces }, next) = (packed, ArtifactId(Uuid::now_v7()));
        let content = timeout(UPLOAD_TIMEOUT, self.logs.artifacts.write_logs(id, bytes.into())).await?;
        let content = content.map_err(io::Error::other)?;
        let stored = StoreLogs { id, content, pieces, merged, next, complete_until };
        propose(self.logs, LogCommand::Store(stored)).await?;
        Ok(next)
    }

    async fn merge(&self, id: ArtifactId) -> io::Result<ArtifactId> {
        let (logs, node) = (self.logs, self.source.node);
        let since = ago(logs, logs.local.limits.age_max / 8);
        let files = logs.cluster.inspect(move |state| to_merge(state, node, since)).await;
        let files = files.map_err(io::Error::other)?;
        if files.is_empty() {
            return Ok(id);
        }
        let packed = timeout(UPLOAD_TIMEOUT, Packed::of_bundles(&logs.artifacts, &files)).await??;
        let merged = files.iter().map(|file| file.id()).collect();
        self.store(id, packed, merged, None).await
    }
}

async fn expire_forever(logs: &TaskLogs) {
    let (limits, mut reported) = (logs.local.limits, None);
    loop {
        sleep(EXPIRY_INTERVAL).await;
        let deleted = logs.local.index.lock().deleted_unstored;
        let unstored_until = deleted.filter(|_| deleted != reported).map(Timestamp);
        let expiry =
            LogExpiry { before: ago(logs, limits.age_max), bytes_max: limits.total_bytes, unstored_until };
        let has_expired = move |state: &State| !state.expired_log_bundles(expiry).is_empty();
        let is_leader = logs.cluster.leadership().is_leader;
        let is_due = unstored_until.is_some()
            || (is_leader && logs.cluster.inspect(has_expired).await.unwrap_or(false));
        if is_due && propose(logs, LogCommand::Expire(expiry)).await.is_ok() {
            reported = deleted;
        }
    }
}

/// The earlier of two clocks counts, so that a clock that jumps ahead expires nothing.
fn ago(logs: &TaskLogs, age: Duration) -> Timestamp {
    let age = u64::try_from(age.as_millis()).unwrap_or(u64::MAX);
    Timestamp(now_ms().min(logs.cluster.now().0).saturating_sub(age))
}

async fn propose(logs: &TaskLogs, command: LogCommand) -> io::Result<()> {
    logs.artifacts.propose(orc_domain::ArtifactCommand::Logs(command.into())).await.map_err(io::Error::other)
}
