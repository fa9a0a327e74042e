//! Finds the runs that may share results with a run, because retries, reruns or manual steps connect them.

use std::{collections::BTreeSet, sync::Arc};

use orc_domain::{Listed, Repeat, Run, RunId};
use orc_raft::store::{Group, Order, Query};

use crate::{http::problem::Refusal, replica::Cluster};

/// How far the search goes back along the earlier runs.
const EARLIER_MAX: usize = 100;
const PAGE_RUNS: usize = 100;
const PAGES_MAX: usize = 20;

/// Returns the other runs that descend from the same first run as `run`, oldest first. An ended run has no
/// link to later runs, so this searches the runs of its workflow.
///
/// # Errors
/// Fails if the state cannot be read.
pub async fn of(cluster: &Cluster, run: &Run) -> Result<Vec<Arc<Run>>, Refusal> {
    let (mut known, mut next) = (BTreeSet::from([run.id]), repeated(run));
    while let Some(id) = next.filter(|_| known.len() < EARLIER_MAX) {
        known.insert(id);
        next = cluster.find_run(id).await?.and_then(|run| repeated(&run));
    }
    let mut query = Query {
        order: Order::Oldest,
        counted: vec![Group::of(&run.counted_by())],
        from: known.first().copied(),
        filter: Arc::new(|run: &Run| repeated(run).is_some()),
        is_plain: false,
        ..Query::new(PAGE_RUNS)
    };
    let mut found = Vec::new();
    for _ in 0..PAGES_MAX {
        let (page, _) = cluster.list_runs(query.clone()).await?;
        for other in page.rows {
            if repeated(&other).is_some_and(|earlier| known.contains(&earlier)) && known.insert(other.id) {
                found.push(other);
            }
        }
        let Some(next) = page.next else { break };
        query.after = Some(next);
    }
    Ok(found)
}

fn repeated(run: &Run) -> Option<RunId> {
    run.earlier.filter(|earlier| earlier.how != Repeat::Detached).map(|earlier| earlier.run)
}
