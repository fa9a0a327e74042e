//! Starts the job that sends the statuses of commits. It describes each run from the report that the API shows.

use std::sync::Arc;

use orc_gateway::Gateway;
use orc_runtime::jobs::Jobs;
use orc_services::{
    Proposer,
    repositories::{Render, Reporter},
};

pub(super) fn start(jobs: &Jobs, gateway: &Arc<Gateway>, proposer: &Proposer) {
    let (service, gateway) = (gateway.repositories.clone(), gateway.clone());
    if service.hosts().is_ok() {
        let render: Render = Arc::new(move |run| {
            let gateway = gateway.clone();
            Box::pin(async move { gateway.report(&run).await.ok() })
        });
        jobs.spawn("commitStatuses", Reporter { service, proposer: proposer.clone(), render }, Reporter::run);
    }
}
