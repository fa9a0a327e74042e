//! The flags of `orc worker` that choose where scripts and agents may run.

use std::path::PathBuf;

use clap::Args;
use orc_client::contexts::Contexts;
use orc_executors::{Isolation, NoSandbox, Sandbox, Workdir};

use super::{CONTAINER, connect_engine};
use crate::Failure;

#[derive(Debug, Args)]
pub(super) struct IsolationArgs {
    /// Program that runs containers for --allow container [default: docker, or else podman]
    #[arg(long, env = "ORC_WORKER_CONTAINER_ENGINE", value_name = "PROGRAM")]
    container_engine: Option<String>,
    /// Lets containers use this machine's GPUs if their image has `gpus`
    #[arg(long)]
    container_gpus: bool,
    /// Also runs the pull requests of forks, in confined containers or sandboxes
    #[arg(long, env = "ORC_WORKER_ALLOW_FORKS", value_parser = clap::builder::FalseyValueParser::new())]
    pub(super) allow_forks: bool,
    /// Runs only scripts and agents that have a `sandbox` or an `image`
    #[arg(long, env = "ORC_WORKER_REQUIRE_SANDBOX", value_parser = clap::builder::FalseyValueParser::new())]
    require_sandbox: bool,
    /// Gives each workspace an empty home folder, also for steps without a `sandbox` or an `image`
    #[arg(long, env = "ORC_WORKER_JOB_HOMES", value_parser = clap::builder::FalseyValueParser::new())]
    pub(super) job_homes: bool,
    /// Folder that steps in a sandbox may read, such as a tool chain
    #[arg(long, env = "ORC_WORKER_SANDBOX_READ", value_delimiter = ',', value_name = "DIR")]
    sandbox_read: Vec<PathBuf>,
    /// Maximum number of processes and threads in one sandbox [default: 4096, or half of the worker's limit]
    #[arg(long, env = "ORC_WORKER_SANDBOX_PROCESSES", value_name = "COUNT", value_parser = clap::value_parser!(u64).range(16..=4_000_000))]
    sandbox_processes: Option<u64>,
    /// Memory limit of one sandbox, in MiB [default: three quarters of the worker's memory]
    #[arg(long, env = "ORC_WORKER_SANDBOX_MEMORY_MIB", value_name = "MIB", value_parser = clap::value_parser!(u32).range(16..))]
    sandbox_memory_mib: Option<u32>,
}

impl IsolationArgs {
    /// Tries the container engine and the sandbox. Fails if a flag needs one that does not work.
    pub(super) async fn probe(&self, actions: &[&str], workdir: &Workdir) -> Result<Isolation, Failure> {
        let mut isolation = Isolation { is_required_of_all: self.require_sandbox, ..Isolation::default() };
        if actions.contains(&CONTAINER) {
            let engine = connect_engine(self.container_engine.as_deref()).await?;
            isolation.engine = Some(engine.with_gpus(self.container_gpus));
            isolation.is_required_of_scripts = !actions.contains(&"run");
        } else if self.allow_forks && !actions.contains(&"run") {
            let message = "forks run only in containers or sandboxes: add --allow container or --allow run";
            return Err(Failure::Usage(message.to_owned()));
        }
        if actions.contains(&"run") || actions.contains(&"agent") {
            let is_needed = !self.sandbox_read.is_empty()
                || (isolation.engine.is_none() && (self.require_sandbox || self.allow_forks));
            let memory_bytes = self.sandbox_memory_mib.map(|mib| u64::from(mib) << 20);
            isolation.sandbox = match probe_sandbox(&self.sandbox_read, workdir).await {
                Err(error) if is_needed => {
                    return Err(Failure::Usage(format!("this worker cannot start a sandbox: {error}")));
                }
                probed => {
                    or_logged(probed).map(|sandbox| sandbox.with_limits(self.sandbox_processes, memory_bytes))
                }
            };
        }
        Ok(isolation)
    }
}

/// Tries a sandbox that sees neither the worker's token nor the folders of other runs.
pub(crate) async fn probe_sandbox(readable: &[PathBuf], workdir: &Workdir) -> Result<Sandbox, NoSandbox> {
    let named = ["ORC_TOKEN_FILE", "CREDENTIALS_DIRECTORY"].into_iter().filter_map(std::env::var_os);
    let tokens = named.map(PathBuf::from).chain(Contexts::path()).chain([PathBuf::from("/etc/orc")]);
    let private: Vec<PathBuf> = tokens.chain(workdir.folders_of_runs()).collect();
    Sandbox::probe(readable, &private).await
}

/// A machine without bubblewrap needs no warning, because most workflows have no sandbox.
pub(crate) fn or_logged(probed: Result<Sandbox, NoSandbox>) -> Option<Sandbox> {
    match &probed {
        Ok(_) => {}
        Err(error @ NoSandbox::Missing) => tracing::info!(%error, "this worker gets no steps with a sandbox"),
        Err(error) => tracing::warn!(%error, "this worker gets no steps with a sandbox"),
    }
    probed.ok()
}
