//! Replaces a cluster of one node with one that is restored from an earlier backup.

use std::{collections::BTreeSet, fs, path::Path, time::Duration};

use anyhow::{Result, anyhow};
use fastrand::Rng;
use futures::future::try_join_all;
use http_body_util::BodyExt;
use hyper::Method;
use orc_runtime::tls::{ClusterKey, KEY_FILE};
use tokio::time::sleep;
use turmoil::Sim;

use super::{World, record::Restore, team::Team};
use crate::{
    harness::Harness,
    http::{ApiRequest, Http},
    nodes, power,
    system::elapsed,
};

const FILE: &str = "cluster.backup";
/// Only the request to repeat a costly file has these words.
const REPETITION: &str = "may have done this work before";

pub(super) async fn restore(world: &World, rng: &mut Rng) -> Result<()> {
    let mut http = Http::default();
    let answer = http.send(&Harness::http(1), ApiRequest::new(Method::GET, "/cluster/backup")).await;
    fs::write(FILE, answer.map_err(|failed| anyhow!("no backup: {failed:?}"))?.collect().await?.to_bytes())?;
    let backed_up_at = elapsed();
    sleep(Duration::from_secs(rng.u64(5..40))).await;
    world.harness.is_restore_due.set(true);
    // The workers may still receive what the old cluster has sent.
    sleep(Duration::from_millis(100)).await;
    let restore = Restore { backed_up_at, at: elapsed(), released_at: Duration::MAX };
    world.records.borrow_mut().iter_mut().for_each(|record| record.restored = Some(restore));
    Ok(())
}

/// Runs between two steps of the simulation.
pub fn restore_disk(sim: &mut Sim<'_>) -> Result<()> {
    let host = nodes::host(1);
    sim.crash(&*host);
    let disk = power::disk(&host)?;
    fs::remove_dir_all(&disk)?;
    let key = ClusterKey::read(Path::new(KEY_FILE))?;
    orc_raft::backup::restore_with_key(Path::new(FILE), &disk, 1, Some(&key))?;
    sim.bounce(host);
    Ok(())
}

pub(super) async fn release(world: &World, teams: &mut [Team]) -> Result<()> {
    if world.is_restored() {
        for restore in world.records.borrow_mut().iter_mut().filter_map(|record| record.restored.as_mut()) {
            restore.released_at = elapsed();
        }
        try_join_all(teams.iter_mut().map(Team::release)).await?;
    }
    Ok(())
}

pub(super) fn count_cases(world: &World) {
    let records = world.records.borrow();
    let approvals = records.iter().flat_map(|record| &record.approvals);
    let held: BTreeSet<_> =
        approvals.filter(|one| one.request.contains(REPETITION)).map(|one| &one.run).collect();
    let cases = [(usize::from(world.is_restored()), "restore"), (held.len(), "held repetitions")];
    world.harness.cases.borrow_mut().extend(cases);
}
