//! `orc dev`: a local cluster of several node processes under one supervisor, with a built-in worker.

pub(crate) mod access;
mod banner;
pub(crate) mod command;
mod node;
mod plan;

use std::{future::Future, path::PathBuf, time::Duration};

use orc_client::{
    Client, Worker,
    wire::{ClusterStatus, NodeRole},
};
use orc_executors::{Isolation, Workdir, Workspaces};
use tokio::{sync::watch, task::JoinSet};

use crate::worker::isolation;
use access::{Access, Credentials};
pub(crate) use node::{SupervisedNode, tail};
pub use plan::default_data_dir;
pub(crate) use plan::{NodePlan, Plan};

/// How long to wait for the nodes to form a cluster. After this time, the banner is shown anyway.
const FORMATION_TIMEOUT: Duration = Duration::from_secs(30);

#[derive(Debug, Clone)]
pub struct DevOptions {
    pub nodes: u16,
    /// HTTP port of the first node.
    pub port: u16,
    /// The folder for the nodes' data. With `None`, a temporary folder is used.
    pub data_dir: Option<PathBuf>,
    /// Working directory of scripts. `None` uses a new folder for each script.
    pub workdir: Option<PathBuf>,
    /// The built-in worker's slot count. If it is 0, no worker is started.
    pub worker_slots: u32,
    /// Additional flags for `orc server`.
    pub server_flags: Vec<String>,
    /// The delay before a crashed node is restarted.
    pub restart_delay: Duration,
    /// Whether the nodes write their logs to stderr.
    pub verbose: bool,
    /// With `None`, a new cluster is open, and an existing one keeps its mode.
    pub access: Option<Access>,
}

#[derive(Debug, thiserror::Error)]
pub enum DevError {
    /// A folder cannot be created, read or written.
    #[error("{}: {source}", .path.display())]
    Folder {
        path: PathBuf,
        #[source]
        source: std::io::Error,
    },
    /// There are too few free ports, or the options do not match the existing data.
    #[error("{0}")]
    Plan(String),
    #[error("access to the cluster cannot be set up: {0}")]
    Access(#[from] orc_client::Error),
    /// The `orc` executable cannot be found or started.
    #[error("this program cannot be started again: {0}")]
    Program(#[source] std::io::Error),
    #[error("node-{number} does not start: {reason}")]
    Node {
        number: u16,
        /// The exit status and the end of the node's log.
        reason: String,
    },
}

/// What the built-in worker gives its scripts and agents.
pub(crate) struct Means {
    isolation: Isolation,
    env: Vec<(String, String)>,
}

/// Runs the cluster until `shutdown` completes or a node fails permanently.
pub(crate) async fn run(
    options: DevOptions,
    means: Means,
    shutdown: impl Future<Output = ()>,
) -> Result<(), DevError> {
    let plan = Plan::make(&options)?;
    access::distribute_key(&plan)?;
    let program = std::env::current_exe().map_err(DevError::Program)?;
    let ((stop, stopped), (drain, draining)) = (watch::channel(false), watch::channel(false));
    let mut nodes = JoinSet::new();
    for node_plan in &plan.nodes {
        let node = SupervisedNode {
            program: program.clone(),
            plan: node_plan.clone(),
            flags: plan.flags(node_plan, &options),
            to_stderr: options.verbose,
            restart_delay: options.restart_delay,
        };
        nodes.spawn(node.keep_running(stopped.clone()));
    }
    let mut worker = JoinSet::new();
    let announce = async {
        let credentials = access::prepare(&plan, options.access).await?;
        let (client, worker_client) = clients(&plan, credentials.as_ref())?;
        worker.spawn(work(worker_client, options.clone(), plan.folder.join("workspaces"), means, draining));
        let status = formed(&client, plan.nodes.len()).await;
        // Data from an older release may still use an older version of the cluster's rules. Upgrading the
        // rules is safe, because all nodes run the same executable.
        if status.as_ref().is_some_and(|status| status.rules < status.rules_known)
            && let Err(error) = client.cluster().upgrade().await
        {
            tracing::warn!(%error, "the cluster goes on with older rules");
        }
        banner::show(&plan, &options, status.as_ref(), credentials.as_ref());
        std::future::pending().await
    };
    let ended = tokio::select! {
        () = shutdown => Ok(()),
        failed = first_failure(&mut nodes) => failed,
        failed = announce => failed,
    };
    // Stop the worker first, while the nodes can still receive task results.
    drain.send(true).ok();
    tokio::time::timeout(Duration::from_secs(3), worker.join_next()).await.ok();
    // Sending fails only if all node supervisors have already ended.
    stop.send(true).ok();
    while nodes.join_next().await.is_some() {}
    plan.clean_up();
    ended
}

/// Returns the clients of the supervisor and of the built-in worker. A token in the environment is meant for
/// another cluster.
fn clients(plan: &Plan, credentials: Option<&Credentials>) -> Result<(Client, Client), DevError> {
    let builder = credentials.map_or_else(|| Client::builder().without_token(), Credentials::admin);
    let builder = builder.nodes(plan.urls(credentials.is_some())).timeout(Duration::from_secs(5));
    let admin = builder.clone().build()?;
    let worker = match credentials {
        Some(credentials) => builder.token_file(&credentials.worker_token).build()?,
        None => admin.clone(),
    };
    Ok((admin, worker))
}

/// Waits until a node fails permanently. Crashes are ignored as long as the node can be restarted.
async fn first_failure(nodes: &mut JoinSet<Result<(), DevError>>) -> Result<(), DevError> {
    while let Some(ended) = nodes.join_next().await {
        if let Ok(Err(error)) = ended {
            return Err(error);
        }
    }
    std::future::pending().await
}

/// Waits until there is a leader and every node is up.
pub(crate) async fn formed(client: &Client, nodes: usize) -> Option<ClusterStatus> {
    let wait = async {
        loop {
            if let Ok(status) = client.cluster().status().await {
                let up = status
                    .nodes
                    .iter()
                    .filter(|node| !matches!(node.role, NodeRole::Down | NodeRole::Learner))
                    .count();
                if status.leader.is_some() && up >= nodes {
                    return status;
                }
            }
            tokio::time::sleep(Duration::from_millis(100)).await;
        }
    };
    tokio::time::timeout(FORMATION_TIMEOUT, wait).await.ok()
}

/// Runs the built-in worker until the cluster stops.
async fn work(
    client: Client,
    options: DevOptions,
    workspaces: PathBuf,
    means: Means,
    mut stopped: watch::Receiver<bool>,
) {
    if options.worker_slots == 0 {
        return;
    }
    let mut workdir = match options.workdir.map(std::path::absolute).transpose() {
        Ok(folder) => folder.map(|folder| Workdir::at(folder.to_string_lossy())).unwrap_or_default(),
        Err(error) => return tracing::error!(%error, "the worker has no folder"),
    };
    match Workspaces::open(&workspaces, Some("dev-worker"), client.clone()).await {
        Ok(workspaces) => workdir = workdir.with_workspaces(workspaces),
        Err(error) => tracing::warn!(%error, "the built-in worker gets no steps with a workspace"),
    }
    // A project that installs in the user's shell should install in its first run.
    let network = orc_executors::machine_network::variables();
    let certificates = orc_executors::machine_network::files(&network);
    let sandbox = isolation::or_logged(isolation::probe_sandbox(&certificates, &workdir).await);
    let workdir = workdir.with_env(means.env).with_machine_env(network);
    let workdir = workdir.with_isolation(Isolation { sandbox, ..means.isolation });
    let worker = Worker::new(client).id("dev-worker").name("built-in worker").slots(options.worker_slots);
    let worker = worker.drain_timeout(Duration::from_secs(2));
    let worker = match orc_executors::builtin_in(worker, &orc_executors::BUILTIN, &workdir) {
        Ok(worker) => worker,
        Err(error) => return tracing::error!(%error, "there is no built-in worker"),
    };
    if let Err(error) = worker.run(node::stop_requested(&mut stopped)).await {
        tracing::warn!(%error, "the built-in worker ended; restart `orc dev` to get a new one");
    }
}
