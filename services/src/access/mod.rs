//! The parts of access control that outlast a call or involve other nodes.

pub mod credentials;
mod isolation;
pub mod members;
pub mod redeem;
mod refused;
mod repositories;
mod roles;
mod run_filter;
mod token_use;

use std::{path::PathBuf, sync::Arc};

use crate::{Proposer, replica::Cluster};
pub use refused::Group;
pub use repositories::RepositoryRights;
pub use roles::covers;

/// Tracks the calls that this node has refused, the use of tokens, and whether its copy of the tokens is current.
pub struct AccessMonitor {
    cluster: Cluster,
    refusals: refused::RefusalLog,
    pub isolation: isolation::Isolation,
    pub token_use: token_use::TokenUse,
}

impl AccessMonitor {
    pub fn new(cluster: Cluster) -> AccessMonitor {
        let token_use = token_use::TokenUse::new(cluster.clone());
        AccessMonitor { cluster, token_use, refusals: Default::default(), isolation: Default::default() }
    }

    pub async fn run(self: Arc<Self>, proposer: Proposer, data_dir: PathBuf) {
        let catch_up = || async { self.cluster.read_barrier().await.is_ok() };
        tokio::select! {
            biased;
            () = self.report_refused(&proposer) => {}
            () = self.reset_observed() => {}
            () = self.token_use.run(data_dir) => {}
            () = self.isolation.follow(self.cluster.replica().leadership(), catch_up) => {}
        }
    }
}
