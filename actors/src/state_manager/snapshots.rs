//! Periodic snapshots of the state keys. The leader creates them at the configured interval, and the state
//! machine deletes the oldest snapshots.

use std::{sync::Arc, time::Duration};

use crate::{ProposerHandle, UpkeepSource};
use orc_domain::{Command, Json, NewSnapshot, SnapshotId, Timestamp};
use tokio::time::sleep;
use uuid::Uuid;

/// How often to check whether a snapshot is due.
const INTERVAL: Duration = Duration::from_secs(1);

/// Makes a snapshot whenever the last one is older than the interval.
pub async fn run(state: Arc<dyn UpkeepSource>, proposer: ProposerHandle) {
    let mut enabled_since: Option<Timestamp> = None;
    loop {
        sleep(INTERVAL).await;
        let interval = state.config().snapshot_interval;
        if interval.is_zero() {
            enabled_since = None;
            continue;
        }
        let since = *enabled_since.get_or_insert_with(|| state.now());
        let last = state.snapshots().iter().filter(|one| one.automatic).map(|one| one.at).max();
        if state.now().since(last.unwrap_or(since)) < interval {
            continue;
        }
        let metadata = Json::from("{\"description\":\"made on the interval state.snapshotInterval\"}");
        let id = SnapshotId(Uuid::now_v7());
        let new = NewSnapshot { id, name: None, metadata, automatic: true };
        match proposer.propose(Command::CreateSnapshot(Box::new(new))).await {
            Ok(outcome) => {
                if let Err(rejection) = outcome.result {
                    tracing::warn!(%rejection, "the scheduled snapshot was rejected");
                    sleep(interval.min(Duration::from_secs(60))).await;
                }
            }
            Err(error) => tracing::debug!(%error, "no snapshot is made yet"),
        }
    }
}
