//! The services of a node: everything that the gateway calls and that is not about HTTP. The node constructs
//! them and starts their jobs.

pub mod access;
pub mod artifacts;
pub mod budgets;
pub mod events;
pub mod health;
pub mod identity;
pub mod manual;
pub mod metrics;
pub mod notifications;
pub mod peers;
mod proposer;
pub mod render;
pub mod repetition;
pub mod replica;
pub mod repositories;
pub mod secrets;
pub mod settings;
pub mod sign_in;
pub mod task_logs;

use std::sync::Arc;

pub use proposer::{CommandError, Proposer};

/// The services of one node. A clone is cheap.
#[derive(Clone)]
pub struct Services {
    pub cluster: replica::Cluster,
    pub catalog: Arc<replica::Catalog>,
    pub metrics: Arc<metrics::Metrics>,
    pub logs: Arc<task_logs::TaskLogs>,
    pub artifacts: Arc<artifacts::ArtifactStore>,
    pub secrets: Arc<secrets::SecretStore>,
    pub repositories: Arc<repositories::Repositories>,
    pub access: Arc<access::AccessMonitor>,
    pub sign_ins: Arc<sign_in::SignIns>,
    pub waiters: events::waiters::Waiters,
}
