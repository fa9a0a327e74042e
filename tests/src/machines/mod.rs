//! Simulated machines for nodes: each has a network namespace on a common bridge and its own disk. Links can
//! be cut, and the power can fail. The machines disappear when this process exits. The process must first
//! call [`enter`].

pub mod clock;
pub mod corruption;
mod disk;
pub mod groups;
pub mod network;
pub mod syncs;

use std::{
    path::Path,
    process::{Command, ExitStatus, Stdio},
};

use anyhow::{Context, Result, bail};
use tokio::signal::unix::{SignalKind, signal};

use crate::process::send;

pub use disk::{Disk, FileSystem};
pub use network::Network;

const INSIDE: &str = "ORC_MACHINES";

/// Restarts this program in new network, mount and process namespaces. This function returns only in the
/// restarted program. The namespaces and their contents disappear when the program ends, even if it crashes.
/// The outer process forwards SIGTERM and exits with the same code. Needs root.
///
/// # Errors
/// Fails if the namespaces cannot be created.
pub fn enter() -> Result<()> {
    if std::env::var_os(INSIDE).is_some() {
        return Ok(());
    }
    let runtime = tokio::runtime::Builder::new_current_thread().enable_all().build()?;
    let status = runtime
        .block_on(outside())
        .context("machines need `unshare` and `setpriv` of util-linux, as root")?;
    std::process::exit(status.code().unwrap_or(1));
}

/// Starts a copy of this program inside the new namespaces, and waits for the copy to exit.
async fn outside() -> Result<ExitStatus> {
    let own = std::env::current_exe().context("finding the running program")?;
    // If this process dies, the child is killed, and the new namespaces disappear with the child.
    let mut command = tokio::process::Command::new("setpriv");
    command.args(["--pdeathsig", "KILL", "--"]);
    command.args(["unshare", "--net", "--mount", "--pid", "--fork", "--kill-child", "--mount-proc", "--"]);
    let mut inner = command.arg(own).args(std::env::args_os().skip(1)).env(INSIDE, "1").spawn()?;
    let (mut term, mut int) = (signal(SignalKind::terminate())?, signal(SignalKind::interrupt())?);
    loop {
        tokio::select! {
            ended = inner.wait() => return Ok(ended?),
            _ = term.recv() => signal_first_process(inner.id(), "TERM")?,
            // SIGINT needs no forwarding, because the terminal also sends it to the program inside the
            // namespaces.
            _ = int.recv() => {}
        }
    }
}

/// Sends a signal to the first process in the namespaces. That process is the child of `parent`.
fn signal_first_process(parent: Option<u32>, signal: &str) -> Result<()> {
    let Some(parent) = parent else { return Ok(()) };
    let children = std::fs::read_to_string(format!("/proc/{parent}/task/{parent}/children"))?;
    children.split_whitespace().filter_map(|pid| pid.parse().ok()).try_for_each(|pid| send(pid, signal))
}

/// Waits for SIGTERM or Ctrl-C. The first process in a process namespace ignores these signals unless it
/// handles them.
///
/// # Errors
/// Fails if the handlers cannot be installed.
pub async fn termination_requested() -> Result<()> {
    let (mut term, mut int) = (signal(SignalKind::terminate())?, signal(SignalKind::interrupt())?);
    tokio::select! {
        _ = term.recv() => {}
        _ = int.recv() => {}
    }
    Ok(())
}

/// Machines with the numbers 1 to `count`.
pub struct Machines {
    pub network: Network,
    disks: Vec<Disk>,
}

impl Machines {
    /// Creates the machines. Their disks have `mebibytes` MiB each and alternate between the two file
    /// systems.
    pub fn new(folder: &Path, count: u64, file_systems: [FileSystem; 2], mebibytes: u64) -> Result<Self> {
        let network = Network::new(count)?;
        let disk = |(id, file_system)| Disk::new(folder, &format!("disk-{id}"), file_system, mebibytes);
        let disks = (1..=count).zip(file_systems.into_iter().cycle()).map(disk);
        Ok(Machines { network, disks: disks.collect::<Result<_>>()? })
    }

    pub fn count(&self) -> u64 {
        self.disks.len() as u64
    }

    pub fn disk(&self, id: u64) -> Result<&Disk> {
        self.disks.get(id as usize - 1).with_context(|| format!("no machine {id}"))
    }
}

/// Copies a folder with its hard links and permissions. The folder `to` must not exist.
pub fn copy_folder(from: &Path, to: &Path) -> Result<()> {
    finish(Command::new("cp").arg("--archive").args([from, to])).map(drop)
}

/// Runs a program to completion and returns its output.
pub(crate) fn run(program: &str, arguments: &[&str]) -> Result<String> {
    finish(Command::new(program).args(arguments))
}

fn finish(command: &mut Command) -> Result<String> {
    let output = command.stdin(Stdio::null()).output().with_context(|| format!("starting {command:?}"))?;
    if !output.status.success() {
        bail!("{command:?} ended with {}: {}", output.status, String::from_utf8_lossy(&output.stderr).trim());
    }
    Ok(String::from_utf8_lossy(&output.stdout).into_owned())
}
