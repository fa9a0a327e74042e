//! Starts the jobs that work on the gateway and the replicated state.

use std::{path::Path, sync::Arc};

use orc_actors::ProposerHandle;
use orc_gateway::{Gateway, access, artifacts, follow_events, follow_triggers, health::DiskSpace, secrets};
use orc_runtime::jobs::Jobs;
use tokio::sync::watch;

use super::{Certificates, backups, retention, snapshots};

/// Starts the jobs that must run before the first request.
pub(super) fn start_before_http(
    jobs: &Jobs,
    gateway: &Arc<Gateway>,
    certificates: Option<Arc<Certificates>>,
) {
    jobs.spawn("access", gateway.clone(), access::supervise);
    jobs.spawn("secrets", gateway.clone(), secrets::follow);
    jobs.spawn("artifacts", gateway.clone(), artifacts::run);
    jobs.spawn("waits", gateway.clone(), |gateway| follow_events(gateway.clone(), gateway.cluster.events()));
    jobs.spawn("leaderMetrics", gateway.clone(), |gateway| {
        gateway.metrics.clone().follow_leadership(gateway.cluster.replica().leadership())
    });
    jobs.spawn("eventMetrics", gateway.clone(), |gateway| {
        gateway.metrics.clone().follow_events(gateway.cluster.clone(), gateway.cluster.events())
    });
    if let Some(certificates) = certificates {
        let metrics = gateway.metrics.clone();
        jobs.spawn("certificates", certificates, move |certificates| certificates.run(metrics.clone()));
    }
}

pub(super) fn start_after_actors(
    jobs: &Jobs,
    gateway: &Arc<Gateway>,
    proposer: &ProposerHandle,
    data_dir: &Path,
    room: watch::Receiver<DiskSpace>,
) {
    let (context, folder) = ((gateway.cluster.clone(), proposer.clone()), backups::folder(data_dir));
    jobs.spawn("retention", context.clone(), |(cluster, proposer)| retention::enforce(cluster, proposer));
    jobs.spawn("backups", gateway.cluster.clone(), move |cluster| {
        backups::run(cluster, folder.clone(), room.clone())
    });
    jobs.spawn("stateSnapshots", context, |(cluster, proposer)| snapshots::run(cluster, proposer));
    jobs.spawn("triggers", gateway.clone(), follow_triggers);
}
