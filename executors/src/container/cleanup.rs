//! Removes the containers and the network of an attempt. A shell does this work as soon as its pipe from the
//! worker closes. The same code therefore runs after a normal end, a dropped future and a killed worker.

use std::path::Path;
use std::process::Stdio;
use std::time::Duration;

use tokio::io::{AsyncReadExt, AsyncWriteExt};
use tokio::process::{Child, Command};
use tokio::time::timeout;

use super::ContainerEngine;

/// How long an attempt waits for its cleanup. After that, the cleanup continues in the background.
const DONE_WITHIN: Duration = Duration::from_secs(300);

/// Dropping this value starts the cleanup in the background, which then also removes the attempt's folder.
/// The default value removes nothing.
#[derive(Default)]
pub(super) struct Cleanup(Option<Child>);

impl Cleanup {
    pub(super) fn start(
        engine: &ContainerEngine,
        attempt: &str,
        folder: Option<&Path>,
    ) -> std::io::Result<Self> {
        let mut command = Command::new("/bin/sh");
        command.env("SCRIPT", include_str!("cleanup.sh"));
        command.args(["-c", "eval \"$SCRIPT\"", "orc-container-watchdog", &engine.program, attempt]);
        // Without this option, podman gives each container ten seconds to stop.
        command.arg(if engine.is_podman { "--time=0" } else { "" }).args(folder);
        command.stdin(Stdio::piped()).stdout(Stdio::piped()).stderr(Stdio::null());
        // In its own process group, the shell survives a signal to the worker's group.
        command.process_group(0).spawn().map(Some).map(Self)
    }

    /// Names the client process that is creating or starting something. The cleanup waits for it.
    pub(super) async fn set_client(&mut self, pid: Option<u32>) {
        self.send(&pid.map(|pid| pid.to_string()).unwrap_or_default()).await;
    }

    /// Cleans up, and keeps the attempt's folder unless the future is dropped. Returns whether everything was
    /// removed.
    pub(super) async fn run(mut self) -> bool {
        let done = async {
            self.send("remove").await;
            self.0.as_mut()?.stdout.take().expect("stdout is piped").read_u8().await.ok()?;
            self.send("keep").await;
            self.0.as_mut()?.wait().await.ok()
        };
        matches!(timeout(DONE_WITHIN, done).await, Ok(Some(status)) if status.success())
    }

    async fn send(&mut self, line: &str) {
        if let Some(pipe) = self.0.as_mut().and_then(|shell| shell.stdin.as_mut()) {
            pipe.write_all(format!("{line}\n").as_bytes()).await.ok();
        }
    }
}
