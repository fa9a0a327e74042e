//! The temporary cluster of a benchmark. This module starts, kills, restarts and measures the node processes.
//! The nodes are started in the same way as in `orc dev`.

use std::{
    path::{Path, PathBuf},
    time::{Duration, Instant},
};

use orc_client::{Client, ClientBuilder};
use tokio::process::{Child, Command};

use super::{BenchError, Options};
use crate::dev::{
    DevOptions, NodePlan, Plan, SupervisedNode,
    access::{self, Access, Credentials},
    formed,
};
use orc_runtime::proc_bytes;

/// Interval at which the processes are checked.
const POLL_INTERVAL: Duration = Duration::from_millis(50);
/// The first write to a new cluster is repeated until it succeeds. This is the timeout of each attempt. It is
/// short so that the client's retry delay does not inflate the measured startup time.
const FIRST_WRITE: Duration = Duration::from_millis(200);
/// The first port of the range that benchmarks use. Each benchmark picks a block of ports by its process id,
/// so that concurrent benchmarks do not collide.
const PORT_BASE: u16 = 10_240;
/// A block includes the peer ports, which lie 100 above the HTTP ports.
const PORTS_PER_BLOCK: u16 = 200;
const PORT_BLOCKS: u32 = 90;

/// Startup times, measured from the start of the first node.
#[derive(Debug, Clone, Copy, Default)]
pub(super) struct StartupTimes {
    /// The time until the first write was acknowledged. At that point, the cluster may still have only one
    /// member.
    pub(super) first_write: Duration,
    /// The time until all nodes were running and had become voters.
    pub(super) formed: Duration,
}

pub(super) struct TemporaryCluster {
    nodes: Vec<Node>,
    begun: Instant,
    plan: Plan,
    is_secured: bool,
    /// Present once a secured cluster is ready.
    credentials: Option<Credentials>,
}

struct Node {
    start: SupervisedNode,
    process: Option<Child>,
}

impl TemporaryCluster {
    /// Starts all nodes without waiting for them.
    pub(super) fn launch(options: &Options, folder: &Path) -> Result<TemporaryCluster, BenchError> {
        let block = u16::try_from(std::process::id() % PORT_BLOCKS).expect("a remainder below 90");
        let dev = DevOptions {
            nodes: options.nodes,
            port: PORT_BASE + block * PORTS_PER_BLOCK,
            data_dir: Some(folder.to_owned()),
            workdir: None,
            worker_slots: 0,
            server_flags: options.server_flags.clone(),
            restart_delay: Duration::ZERO,
            verbose: false,
            access: options.access,
        };
        let plan = Plan::make(&dev)?;
        let is_secured = options.access == Some(Access::On);
        if is_secured {
            access::distribute_key(&plan)?;
        }
        let program = std::env::current_exe().map_err(BenchError::io("finding this program"))?;
        let begun = Instant::now();
        let mut nodes = Vec::new();
        for node_plan in &plan.nodes {
            let start = SupervisedNode {
                program: program.clone(),
                plan: node_plan.clone(),
                flags: plan.flags(node_plan, &dev),
                to_stderr: false,
                restart_delay: dev.restart_delay,
            };
            let process = Some(start.start()?);
            nodes.push(Node { start, process });
        }
        Ok(TemporaryCluster { nodes, begun, plan, is_secured, credentials: None })
    }

    pub(super) fn urls(&self) -> Vec<String> {
        self.plan.urls(self.is_secured)
    }

    /// Returns a builder with the token and the authority, but without addresses.
    pub(super) fn credentials(&self) -> ClientBuilder {
        self.credentials.as_ref().map_or_else(|| Client::builder().without_token(), Credentials::admin)
    }

    /// Replaces the user's credentials in the environment of a worker process.
    pub(super) fn authorize(&self, worker: &mut Command) {
        worker
            .env_remove("ORC_TOKEN")
            .env_remove("ORC_TOKEN_FILE")
            .env("ORC_CONTEXT", orc_client::contexts::NONE);
        if let Some(credentials) = &self.credentials {
            worker.env("ORC_TOKEN_FILE", &credentials.worker_token).env("ORC_CA", &credentials.ca);
        }
    }

    /// Waits until every node is up.
    pub(super) async fn ready(&mut self) -> Result<StartupTimes, BenchError> {
        if self.is_secured && self.credentials.is_none() {
            self.credentials = tokio::select! {
                credentials = access::prepare(&self.plan, Some(Access::On)) => credentials?,
                ended = Self::any_exited(&mut self.nodes) => return Err(ended),
            };
        }
        let (urls, begun) = (self.urls(), self.begun);
        let count = urls.len();
        let client = self.credentials().nodes(urls).timeout(FIRST_WRITE).build()?;
        let all = async {
            while client.state().set("bench.first", 1).await.is_err() {
                tokio::time::sleep(Duration::from_millis(2)).await;
            }
            let first_write = begun.elapsed();
            match formed(&client, count).await {
                Some(_) => Ok(StartupTimes { first_write, formed: begun.elapsed() }),
                None => Err(BenchError::Missing("the nodes did not find each other".to_owned())),
            }
        };
        tokio::select! {
            ready = all => ready,
            ended = Self::any_exited(&mut self.nodes) => Err(ended),
        }
    }

    /// Waits until any node exits.
    async fn any_exited(nodes: &mut [Node]) -> BenchError {
        loop {
            for node in &mut *nodes {
                if let Some(Ok(Some(ended))) = node.process.as_mut().map(Child::try_wait) {
                    return BenchError::Missing(format!("node-{} ended: {ended}", node.start.plan.number));
                }
            }
            tokio::time::sleep(POLL_INTERVAL).await;
        }
    }

    /// Kills the leader with SIGKILL and returns the time of the kill.
    pub(super) async fn kill_leader(&mut self, client: &Client) -> Result<Instant, BenchError> {
        let status = client.cluster().status().await?;
        let number =
            status.leader.as_deref().and_then(|leader| leader.strip_prefix("node-")?.parse::<u16>().ok());
        let node = self.nodes.iter_mut().find(|node| Some(node.start.plan.number) == number);
        let process = node.and_then(|node| node.process.as_mut());
        let process = process.ok_or_else(|| BenchError::Missing("there is no leader to kill".to_owned()))?;
        let killed = Instant::now();
        process.start_kill().map_err(BenchError::io("killing the leader"))?;
        process.wait().await.map_err(BenchError::io("waiting for the leader's end"))?;
        Ok(killed)
    }

    /// Restarts killed nodes and waits until every node is up.
    pub(super) async fn restart_killed_nodes(&mut self) -> Result<(), BenchError> {
        for node in &mut self.nodes {
            let ended = node.process.as_mut().is_none_or(|process| process.id().is_none());
            if ended {
                node.process = Some(node.start.start()?);
            }
        }
        self.ready().await.map(|_| ())
    }

    /// The process ids of the running nodes.
    pub(super) fn pids(&self) -> Vec<u32> {
        self.nodes.iter().filter_map(|node| node.process.as_ref()?.id()).collect()
    }

    /// Resident memory of each running node in MiB.
    pub(super) fn memory(&self) -> Vec<f64> {
        self.pids()
            .into_iter()
            .filter_map(|pid| resident_mib(&std::fs::read_to_string(format!("/proc/{pid}/status")).ok()?))
            .collect()
    }

    /// The path of each node's log.
    pub(super) fn logs(&self) -> Vec<PathBuf> {
        let log = |node_plan: &NodePlan| node_plan.log_file.clone();
        self.nodes.iter().map(|node| log(&node.start.plan)).collect()
    }

    /// Kills all nodes. Their data is not needed any more.
    pub(super) async fn end(&mut self) {
        for node in &mut self.nodes {
            if let Some(process) = &mut node.process {
                // An error means that the process has exited already.
                process.kill().await.ok();
            }
        }
    }
}

/// Parses the resident memory in `/proc/PID/status`, in MiB with one decimal.
fn resident_mib(status: &str) -> Option<f64> {
    let kib = u32::try_from(proc_bytes(status, "VmRSS:")? >> 10).ok()?;
    Some((f64::from(kib) / 102.4).round() / 10.0)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn resident_memory_is_parsed_from_proc_status() {
        assert_eq!(resident_mib("Name:\torc\nVmRSS:\t    20992 kB\nThreads:\t9\n"), Some(20.5));
        assert_eq!(resident_mib("Name:\torc\n"), None);
    }
}
