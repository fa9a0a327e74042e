//! The environment of a benchmark: nodes, one client per node, workers, cluster limits and a folder.
//! Everything is cleaned up afterwards.

use std::{path::Path, sync::Arc, time::Duration};

use orc_client::{Client, ClientBuilder};
use serde_json::{Map, Value};
use tempfile::TempDir;
use tokio::process::Child;

use super::{
    BenchError, Options, Workload,
    cluster::{StartupTimes, TemporaryCluster},
    workers,
};
use crate::dev::tail;

/// The limits on active runs and tasks. They are high enough for every workload.
const LIMITS: [(&str, u64); 2] = [("maxConcurrentWorkflows", 10_000), ("maxConcurrentTasks", 20_000)];
/// How long to wait for an existing cluster to respond.
const STATUS_TIMEOUT: Duration = Duration::from_secs(5);
/// The time limit for restoring the settings of an existing cluster.
const CLEANUP_TIMEOUT: Duration = Duration::from_secs(5);

pub(super) struct Environment {
    urls: Vec<String>,
    credentials: ClientBuilder,
    /// Empty until the cluster is ready.
    clients: Arc<[Client]>,
    temporary: Option<TemporaryCluster>,
    workers: Vec<Child>,
    /// Components to deregister afterwards.
    component_ids: Vec<String>,
    /// The cluster's limits before the benchmark raised them.
    limits: Map<String, Value>,
    folder: TempDir,
}

impl Environment {
    /// Creates the folder. If a temporary cluster is needed, its nodes are started but may
    /// not be ready yet.
    pub(super) fn new(options: &Options) -> Result<Environment, BenchError> {
        let name = format!("orc-bench-{}", std::process::id());
        let path = std::env::temp_dir().join(&name);
        std::fs::remove_dir_all(&path).ok(); // left behind by a killed process with the same id
        let folder = tempfile::Builder::new().prefix(&name).rand_bytes(0).tempdir();
        let folder = folder.map_err(BenchError::io(path.display().to_string()))?;
        let temporary = match options.addresses.is_empty() {
            true => Some(TemporaryCluster::launch(options, folder.path())?),
            false => None,
        };
        let urls = temporary.as_ref().map_or_else(|| options.addresses.clone(), TemporaryCluster::urls);
        Ok(Environment {
            urls,
            credentials: options.credentials.clone(),
            clients: Arc::default(),
            temporary,
            workers: Vec::new(),
            component_ids: Vec::new(),
            limits: Map::new(),
            folder,
        })
    }

    /// Waits for the nodes and raises the cluster's limits on active runs and tasks. Returns the startup
    /// times of the temporary cluster.
    pub(super) async fn prepare(&mut self, options: &Options) -> Result<StartupTimes, BenchError> {
        let started = match &mut self.temporary {
            Some(temporary) => {
                let started = temporary.ready().await?;
                self.credentials = temporary.credentials();
                started
            }
            None => {
                // Fail early if the cluster is unreachable.
                self.client_from(0).timeout(STATUS_TIMEOUT).build()?.cluster().status().await?;
                StartupTimes::default()
            }
        };
        let client = |index| {
            let builder = self.client_from(index);
            if options.retries { builder } else { builder.without_retries() }.build()
        };
        self.clients = (0..self.urls.len()).map(client).collect::<Result<_, _>>()?;
        if !matches!(
            options.work,
            Workload::Runs { .. }
                | Workload::Functions
                | Workload::Tasks { .. }
                | Workload::Waiting { .. }
                | Workload::Fleet
        ) {
            return Ok(started);
        }
        let config = self.clients[0].cluster().config().await?;
        let mut lifted = Map::new();
        for (name, wanted) in LIMITS {
            if let Some(value) = config.get(name).filter(|value| value.as_u64() < Some(wanted)) {
                self.limits.insert(name.to_owned(), value.clone());
                lifted.insert(name.to_owned(), wanted.into());
            }
        }
        if !lifted.is_empty() {
            self.clients[0].cluster().set_config(&lifted).await?;
        }
        Ok(started)
    }

    /// Starts the worker processes that the workload needs, and waits until they are connected.
    pub(super) async fn start_workers(&mut self, options: &Options) -> Result<(), BenchError> {
        match (options.work, options.rate) {
            (Workload::Runs { .. } | Workload::Waiting { .. }, _) | (Workload::Tasks { .. }, None) => {}
            (Workload::Tasks { .. }, Some(_))
            | (
                Workload::State(_)
                | Workload::Writes { .. }
                | Workload::Functions
                | Workload::Fleet
                | Workload::Messages
                | Workload::Crash { .. }
                | Workload::Fairness { .. },
                _,
            ) => {
                return Ok(());
            }
        }
        if options.workers == 0 {
            return workers::require_echo_worker(&self.clients[0]).await;
        }
        let mut ids = Vec::new();
        for (id, process) in workers::start(&self.urls, options, self.folder.path(), self.temporary.as_ref())?
        {
            self.component_ids.push(id.clone());
            self.workers.push(process);
            ids.push(id);
        }
        workers::connected(&self.clients[0], &ids).await
    }

    /// Returns one client per node. Each client prefers a different node.
    pub(super) fn clients(&self) -> Arc<[Client]> {
        self.clients.clone()
    }

    /// Returns the builder of a client that prefers the node at `index`.
    pub(super) fn client_from(&self, index: usize) -> ClientBuilder {
        self.credentials.clone().nodes(rotated(&self.urls, index))
    }

    /// Returns an id for a component, and records the id so that the cleanup deregisters the component.
    pub(super) fn component_id(&mut self, name: &str) -> String {
        let id = format!("bench-{}-{name}", std::process::id());
        if !self.component_ids.contains(&id) {
            self.component_ids.push(id.clone());
        }
        id
    }

    /// Returns the temporary cluster. Fails if the benchmark uses an existing cluster.
    pub(super) fn temporary(&mut self) -> Result<&mut TemporaryCluster, BenchError> {
        let missing =
            || BenchError::Missing("only the leader of a temporary cluster may be killed".to_owned());
        self.temporary.as_mut().ok_or_else(missing)
    }

    /// Whether the benchmark uses a temporary cluster.
    pub(super) fn is_temporary(&self) -> bool {
        self.temporary.is_some()
    }

    /// The resident memory of each node in the temporary cluster.
    pub(super) fn memory(&self) -> Vec<f64> {
        self.temporary.as_ref().map(TemporaryCluster::memory).unwrap_or_default()
    }

    /// Restarts any nodes that were killed in the temporary cluster.
    pub(super) async fn restart_killed_nodes(&mut self) -> Result<(), BenchError> {
        match &mut self.temporary {
            Some(temporary) => temporary.restart_killed_nodes().await,
            None => Ok(()),
        }
    }

    /// Attaches the last log lines of each child process to an error.
    pub(super) async fn with_logs(&self, error: BenchError) -> BenchError {
        let mut paths = self.temporary.as_ref().map(TemporaryCluster::logs).unwrap_or_default();
        paths.extend(self.component_ids.iter().map(|id| self.folder.path().join(format!("{id}.log"))));
        let mut logs = String::new();
        for path in paths {
            // Skip missing files, because components inside the benchmark process have no log file.
            if let Ok(text) = tail(&path).await {
                logs.push_str(&format!("--- the end of {}\n{text}\n", name(&path)));
            }
        }
        if logs.is_empty() { error } else { BenchError::WithLogs { error: Box::new(error), logs } }
    }

    /// Stops everything that was started, and restores the settings of an existing cluster.
    pub(super) async fn clean_up(mut self) {
        for worker in &mut self.workers {
            // An error means that the process has exited already.
            worker.kill().await.ok();
        }
        if let Some(temporary) = &mut self.temporary {
            return temporary.end().await;
        }
        let cleared = tokio::time::timeout(CLEANUP_TIMEOUT, self.restore_cluster()).await;
        if !matches!(cleared, Ok(Ok(()))) {
            tracing::warn!(limits = ?self.limits, components = ?self.component_ids, "the cluster could not be restored");
        }
    }

    async fn restore_cluster(&self) -> Result<(), orc_client::Error> {
        let Some(client) = self.clients.first() else { return Ok(()) };
        if !self.limits.is_empty() {
            client.cluster().set_config(&self.limits).await?;
        }
        for id in &self.component_ids {
            // Ignore errors, because a component that never connected cannot be deregistered.
            client.components().deregister(id).await.ok();
        }
        Ok(())
    }
}

/// Rotates the addresses so that the address at `index` comes first. A client prefers its first address.
pub(super) fn rotated(urls: &[String], index: usize) -> Vec<String> {
    let mut urls = urls.to_vec();
    let count = urls.len();
    urls.rotate_left(index % count.max(1));
    urls
}

fn name(path: &Path) -> String {
    path.file_name().unwrap_or_default().to_string_lossy().into_owned()
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn each_client_prefers_another_node() {
        let urls = ["a", "b", "c"].map(str::to_owned);
        assert_eq!(rotated(&urls, 1), ["b", "c", "a"]);
        assert_eq!(rotated(&urls, 5), ["c", "a", "b"]);
        assert_eq!(rotated(&[], 5), [""; 0]);
    }
}
