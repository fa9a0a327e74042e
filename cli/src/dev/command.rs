//! The command line of `orc dev`: converts its flags to the options of a local cluster.

use std::path::PathBuf;

use clap::Args;
use orc_executors::Isolation;

use super::{Access, DevError, DevOptions, Means};
use crate::{Failure, Global, args::values, stop_requested, worker::network::NetworkArgs};

/// Starts a cluster on this machine, in the foreground: one process per node, and a worker with the built-in
/// actions.
#[derive(Debug, Args)]
#[command(
    after_help = "Examples:\n  orc dev\n  orc dev --nodes 3 --workdir .\n  orc dev --nodes 3 --ephemeral --port 8420"
)]
pub struct DevArgs {
    /// Number of nodes [default: 1, or the number in the existing data]
    #[arg(long, value_parser = clap::value_parser!(u16).range(1..=9))]
    nodes: Option<u16>,
    /// HTTP port of the first node; each node's peer port is its HTTP port plus 100
    #[arg(long, default_value_t = 7420, value_parser = clap::value_parser!(u16).range(1..=65_000))]
    port: u16,
    /// Deletes all data when the cluster stops
    #[arg(long, conflicts_with = "data_dir")]
    ephemeral: bool,
    /// Folder for the nodes' data [default: ~/.local/share/orc/dev]
    #[arg(long, value_name = "DIR", env = "ORC_DEV_DATA_DIR")]
    data_dir: Option<PathBuf>,
    /// Maximum number of concurrent tasks of the built-in worker
    #[arg(long, default_value_t = 4, value_name = "N")]
    worker_slots: u32,
    /// Working directory of scripts and agents, such as . [default: a new folder for each]
    #[arg(long, value_name = "FOLDER")]
    workdir: Option<PathBuf>,
    /// Variable for scripts and agents; without a value, this shell's. Scripts get those for proxies and
    /// certificates anyway
    #[arg(long, value_name = "NAME[=VALUE]", conflicts_with = "no_worker")]
    env: Vec<String>,
    /// Lets the built-in worker run steps that have an image
    #[arg(long, conflicts_with = "no_worker")]
    containers: bool,
    /// Program that runs containers [default: docker, or else podman]
    #[arg(long, value_name = "PROGRAM", requires = "containers")]
    container_engine: Option<String>,
    #[command(flatten)]
    network: NetworkArgs,
    /// Does not start the built-in worker
    #[arg(long)]
    no_worker: bool,
    /// Delay before a crashed node is restarted; make it longer than an election to see a failover
    #[arg(long, value_name = "DURATION", value_parser = values::duration, default_value = "2s")]
    restart_delay: std::time::Duration,
    /// Whether calls need a token [default: open, or the mode of the existing data]
    #[arg(long, value_enum, value_name = "MODE")]
    access: Option<Access>,
    /// Preset of settings: development, production or testing
    #[arg(long)]
    preset: Option<String>,
    /// Host names that requests may use, besides the nodes' addresses and localhost
    #[arg(long, value_name = "NAME", value_delimiter = ',')]
    hosts: Vec<String>,
    /// Additional web origins that may call the nodes, such as http://localhost:5173
    #[arg(long, value_name = "ORIGIN", value_delimiter = ',')]
    browser_origins: Vec<String>,
    /// Sets any setting of the configuration file
    #[arg(long, value_name = "KEY=VALUE")]
    set: Vec<String>,
}

pub(crate) async fn run(global: &Global, args: DevArgs) -> Result<(), Failure> {
    crate::worker::supervise_if_first_process().await?;
    let mut server_flags = Vec::new();
    if let Some(preset) = args.preset {
        server_flags.extend(["--preset".to_owned(), preset]);
    }
    for (flag, list) in [("--hosts", args.hosts), ("--browser-origins", args.browser_origins)] {
        if !list.is_empty() {
            server_flags.extend([flag.to_owned(), list.join(",")]);
        }
    }
    for pair in args.set {
        server_flags.extend(["--set".to_owned(), pair]);
    }
    let data_dir = (!args.ephemeral).then(|| args.data_dir.unwrap_or_else(super::default_data_dir));
    let options = DevOptions {
        nodes: args.nodes.or_else(|| super::plan::stored_node_count(data_dir.as_deref()?)).unwrap_or(1),
        port: args.port,
        data_dir,
        workdir: args.workdir,
        worker_slots: if args.no_worker { 0 } else { args.worker_slots },
        server_flags,
        restart_delay: args.restart_delay,
        verbose: global.verbose > 0,
        access: args.access,
    };
    let engine = match args.containers {
        true => Some(crate::worker::connect_engine(args.container_engine.as_deref()).await?),
        false => None,
    };
    let env = crate::worker::variables(&args.env)?;
    let isolation = Isolation { engine, network: args.network.network(&env)?, ..Isolation::default() };
    super::run(options, Means { isolation, env }, stop_requested()).await.map_err(|error| match error {
        DevError::Plan(message) => Failure::Usage(message),
        DevError::Folder { .. } | DevError::Access(_) | DevError::Program(_) | DevError::Node { .. } => {
            Failure::Unexpected(error.to_string())
        }
    })
}
