//! Starts the jobs of the services and the node.

use std::{path::Path, sync::Arc, time::Duration};

use orc_actors::CoordinatorHandle;
use orc_runtime::jobs::Jobs;
use orc_services::{
    Proposer, Services, artifacts,
    events::waiters,
    health::{DiskSpace, integrations::watch_bridges},
    replica::replacement,
    repositories::intake,
    secrets, task_logs,
};
use tokio::sync::watch;

use super::{Certificates, backups};

/// Starts the jobs that must run before the first request.
pub(super) fn start_before_http(jobs: &Jobs, services: &Services, certificates: Option<Arc<Certificates>>) {
    jobs.spawn("secrets", services.secrets.clone(), secrets::follow);
    jobs.spawn("artifacts", services.artifacts.clone(), artifacts::run);
    jobs.spawn("waits", services.clone(), |services| {
        waiters::follow(services.waiters, services.cluster.events())
    });
    jobs.spawn("leaderMetrics", services.clone(), |services| {
        services.metrics.clone().follow_leadership(services.cluster.replica().leadership())
    });
    jobs.spawn("eventMetrics", services.clone(), |services| {
        services.metrics.clone().follow_events(services.cluster.clone(), services.cluster.events())
    });
    if let Some(certificates) = certificates {
        let metrics = services.metrics.clone();
        jobs.spawn("certificates", certificates, move |certificates| certificates.run(metrics.clone()));
    }
}

pub(super) fn start_after_actors(
    jobs: &Jobs,
    services: &Services,
    proposer: &Proposer,
    coordinator: &CoordinatorHandle,
    data_dir: &Path,
    room: watch::Receiver<DiskSpace>,
) {
    let folder = backups::folder(data_dir);
    let access = (services.access.clone(), proposer.clone(), data_dir.to_owned());
    jobs.spawn("access", access, |(access, proposer, data_dir)| access.run(proposer, data_dir));
    jobs.spawn("bridges", (services.clone(), coordinator.clone()), |(services, coordinator)| {
        watch_bridges(services.cluster, coordinator, services.metrics.integrations.clone())
    });
    jobs.spawn("logBundles", services.logs.clone(), task_logs::run);
    jobs.spawn("repositories", (services.repositories.clone(), proposer.clone()), |(service, proposer)| {
        intake::run(service, proposer)
    });
    jobs.spawn("backups", services.cluster.clone(), move |cluster| {
        backups::run(cluster, folder.clone(), room.clone())
    });
}

pub(super) fn start_replacement(
    jobs: &Jobs,
    services: &Services,
    proposer: &Proposer,
    after: Option<Duration>,
) {
    let Some(after) = after else { return };
    jobs.spawn("replacement", (services.clone(), proposer.clone()), move |(services, proposer)| {
        replacement::run(services, proposer, after)
    });
}
