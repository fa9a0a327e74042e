//! The parts of access control that outlast a call or involve other nodes.

pub mod credentials;
mod isolation;
pub mod members;
pub mod redeem;
mod refused;

use std::sync::Arc;

use crate::{Proposer, replica::Cluster};
pub use refused::Group;

/// Tracks the calls that this node has refused, and whether its copy of the tokens is current.
pub struct AccessMonitor {
    cluster: Cluster,
    refusals: refused::RefusalLog,
    pub isolation: isolation::Isolation,
}

impl AccessMonitor {
    pub fn new(cluster: Cluster) -> AccessMonitor {
        AccessMonitor { cluster, refusals: Default::default(), isolation: Default::default() }
    }

    pub async fn run(self: Arc<Self>, proposer: Proposer) {
        let catch_up = || async { self.cluster.read_barrier().await.is_ok() };
        tokio::select! {
            biased;
            () = self.report_refused(&proposer) => {}
            () = self.reset_observed() => {}
            () = self.isolation.follow(self.cluster.replica().leadership(), catch_up) => {}
        }
    }
}
