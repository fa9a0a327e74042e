//! Cleans up after an attempt if its worker is killed. The watchdog is a shell that reads from a pipe held
//! open by the worker. When the worker dies, the pipe closes and the cleanup starts.
//!
//! `PR_SET_PDEATHSIG` would reach only the program itself, and none of its descendants. The worker's own
//! binary cannot act as the watchdog, because this crate may be linked into any program.

use std::path::Path;
use std::process::Stdio;

use tokio::io::AsyncWriteExt;
use tokio::process::{Child, ChildStdin, Command};

use super::groups::current_record;
use super::tree::MARKER;

/// Dropping this value ends the watchdog without a cleanup. The order of the fields ensures that the shell is
/// killed before its pipe closes.
#[derive(Default)]
pub(super) struct Watchdog {
    _shell: Option<Child>,
    pipe: Option<ChildStdin>,
}

impl Watchdog {
    /// On a machine without a shell, this logs a warning and the attempt runs unwatched.
    pub(super) fn start(folder: &Path) -> Self {
        let mut command = Command::new("/bin/sh");
        // Passing the script in a variable keeps the output of `ps` readable.
        command.env_clear().env("SCRIPT", include_str!("watchdog.sh"));
        command.envs(std::env::var_os("PATH").map(|path| ("PATH", path)));
        command.args(["-c", "eval \"$SCRIPT\"", "orc-watchdog"]).arg(folder).args(current_record());
        command.stdin(Stdio::piped()).stdout(Stdio::null()).stderr(Stdio::null());
        // In its own process group, the shell survives a signal to the worker's group.
        let shell = command.process_group(0).kill_on_drop(true).spawn();
        if let Err(error) = &shell {
            tracing::warn!(%error, "/bin/sh did not start: this attempt will continue if the worker is killed");
        }
        let mut shell = shell.ok();
        Self { pipe: shell.as_mut().and_then(|shell| shell.stdin.take()), _shell: shell }
    }

    /// Sets the marker and the process group of the attempt's processes. Clear the group once it is empty,
    /// because its id can be reused.
    pub(super) async fn watch(&mut self, marker: &str, group: Option<u32>) {
        let Some(pipe) = &mut self.pipe else { return };
        let group = group.map(|group| group.to_string()).unwrap_or_default();
        let line = format!("{MARKER}={marker} {group}\n");
        pipe.write_all(line.as_bytes()).await.ok();
    }
}
