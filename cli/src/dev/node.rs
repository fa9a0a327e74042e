//! Supervises one node process: starts it, restarts it when it dies, and stops it by closing its stdin.

use std::{
    io::SeekFrom,
    os::unix::process::ExitStatusExt,
    path::PathBuf,
    process::{ExitStatus, Stdio},
    time::{Duration, Instant},
};

use tokio::{
    io::{AsyncReadExt, AsyncSeekExt},
    process::{Child, ChildStdin, Command},
    sync::watch,
};

use super::{DevError, banner, plan::NodePlan};

/// The longest delay between restarts of a node that keeps failing.
const RESTART_MAX: Duration = Duration::from_secs(15);
/// A start is considered successful once the node has run for this long.
const STARTED_AFTER: Duration = Duration::from_secs(5);
/// The supervisor gives up after this many failed starts in a row.
const FAILED_STARTS_MAX: u32 = 5;
/// How long a node may take to stop before it is killed.
const GRACE: Duration = Duration::from_secs(15);
/// The exit code of a node whose data is damaged or belongs to another node. Restarting such a node does not
/// help.
const EXIT_DATA: i32 = 74;
/// The exit code of a node that was removed from the cluster. The other nodes continue without it.
const EXIT_REMOVED: i32 = 77;
const EXIT_USAGE: i32 = 2;

pub(crate) struct SupervisedNode {
    pub(crate) program: PathBuf,
    pub(crate) plan: NodePlan,
    pub(crate) flags: Vec<String>,
    /// Sends the log to stderr instead of the log file.
    pub(crate) to_stderr: bool,
    /// Delay before the node is restarted after it was killed.
    pub(crate) restart_delay: Duration,
}

impl SupervisedNode {
    /// Keeps the node running until a stop is requested. Returns an error if the node cannot run.
    pub(super) async fn keep_running(self, mut stopped: watch::Receiver<bool>) -> Result<(), DevError> {
        let mut failed_starts = 0;
        loop {
            let begun = Instant::now();
            let mut child = self.start()?;
            // `Child::wait` closes the child's stdin, and a node stops when its stdin is closed. Take the
            // handle out of `child` to keep stdin open.
            let stdin = child.stdin.take();
            banner::node_started(&self.plan, child.id().unwrap_or_default());
            let ended = tokio::select! {
                ended = child.wait() => ended.map_err(DevError::Program)?,
                () = stop_requested(&mut stopped) => return self.end(child, stdin).await,
            };
            if ended.code() == Some(EXIT_REMOVED) {
                banner::node_excluded(&self.plan);
                return Ok(());
            }
            let killed = ended.signal().is_some();
            failed_starts = if killed || begun.elapsed() > STARTED_AFTER { 0 } else { failed_starts + 1 };
            let is_permanent = matches!(ended.code(), Some(EXIT_DATA | EXIT_USAGE));
            if is_permanent || failed_starts >= FAILED_STARTS_MAX {
                return Err(DevError::Node {
                    number: self.plan.number,
                    reason: self.exit_reason(ended).await,
                });
            }
            let pause = self.pause(failed_starts);
            banner::node_ended(&self.plan, ended, pause);
            tokio::select! {
                () = tokio::time::sleep(pause) => {}
                () = stop_requested(&mut stopped) => return Ok(()),
            }
        }
    }

    /// Returns the delay before the next restart. The delay has the configured value at first, and grows with
    /// each consecutive failure to start.
    fn pause(&self, failed_starts: u32) -> Duration {
        let longest = RESTART_MAX.max(self.restart_delay);
        self.restart_delay.saturating_mul(1 << failed_starts.min(4)).min(longest)
    }

    /// Starts the node in its own process group, so that Ctrl-C reaches only the supervisor. The supervisor
    /// can then shut the nodes down gracefully.
    pub(crate) fn start(&self) -> Result<Child, DevError> {
        let path = self.plan.log_file.clone();
        let log = std::fs::File::options().create(true).append(true).open(&path);
        let log = log.map_err(|source| DevError::Folder { path, source })?;
        Command::new(&self.program)
            .args(&self.flags)
            .stdin(Stdio::piped())
            .stdout(Stdio::null())
            .stderr(if self.to_stderr { Stdio::inherit() } else { Stdio::from(log) })
            .process_group(0)
            .kill_on_drop(true)
            .spawn()
            .map_err(DevError::Program)
    }

    /// Stops the node by closing its stdin. If the supervisor is killed, the pipe closes too, so the node
    /// still stops.
    async fn end(&self, mut child: Child, stdin: Option<ChildStdin>) -> Result<(), DevError> {
        drop(stdin);
        if tokio::time::timeout(GRACE, child.wait()).await.is_err() {
            tracing::warn!(node = self.plan.number, "the node does not end, it is killed");
            // An error means that the process exited just before it could be killed.
            child.kill().await.ok();
        }
        Ok(())
    }

    /// Describes why the node exited, using its exit status and last log lines.
    async fn exit_reason(&self, ended: ExitStatus) -> String {
        let tail = tail(&self.plan.log_file).await.unwrap_or_default();
        format!("{ended}; the end of {}:\n{tail}", self.plan.log_file.display())
    }
}

/// Returns when a stop is requested or the channel is closed.
pub(super) async fn stop_requested(stopped: &mut watch::Receiver<bool>) {
    stopped.wait_for(|stop| *stop).await.ok();
}

/// Returns up to 12 lines from the end of a file.
pub(crate) async fn tail(path: &PathBuf) -> std::io::Result<String> {
    const BYTES: u64 = 2_000;
    let mut file = tokio::fs::File::open(path).await?;
    let length = file.metadata().await?.len();
    file.seek(SeekFrom::Start(length.saturating_sub(BYTES))).await?;
    let mut bytes = Vec::new();
    file.read_to_end(&mut bytes).await?;
    let text = String::from_utf8_lossy(&bytes);
    let lines: Vec<&str> = text.lines().collect();
    Ok(lines[lines.len().saturating_sub(12)..].join("\n"))
}
