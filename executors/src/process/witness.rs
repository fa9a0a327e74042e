//! Tells a SIGTERM to the worker, which drains it, from one to all its processes, as `systemctl kill` sends it.
//! After the second kind, an exit status says nothing about a step. An idle child is the witness of such a signal.

use std::io;
use std::os::unix::process::ExitStatusExt;
use std::process::Stdio;
use std::time::Duration;

use tokio::process::{Child, Command};
use tokio::signal::unix::{Signal, SignalKind, signal};
use tokio::sync::Mutex;
use tokio::time::timeout;

const SIGTERM: i32 = SignalKind::terminate().as_raw_value();
/// How much later than its child the worker may get the signal.
const DELAY_MAX: Duration = Duration::from_secs(1);

static WITNESS: Mutex<Option<Witness>> = Mutex::const_new(None);

struct Witness {
    shell: Child,
    own_signal: Signal,
}

/// Makes this process exit without further results if SIGTERM reaches both it and its children. The cluster then
/// treats its attempts as lost. SIGTERM alone no longer ends the process, so the caller must handle it.
pub async fn exit_if_terminated_with_children() {
    *WITNESS.lock().await = Witness::start().ok();
}

/// Returns only if the result of a program that has just ended is its own.
pub(crate) async fn confirm_result() {
    let mut current = WITNESS.lock().await;
    let Some(witness) = current.as_mut() else { return };
    if !witness.is_terminated() {
        return;
    }
    if timeout(DELAY_MAX, witness.own_signal.recv()).await.is_ok() {
        tracing::warn!(
            "SIGTERM has reached the steps too, so they are given up: to drain, signal only the worker"
        );
        // The watchdogs clean up.
        std::process::exit(0);
    }
    // A script may have hit the witness with `pkill`.
    *current = Witness::start().ok();
}

impl Witness {
    fn start() -> io::Result<Self> {
        let mut command = Command::new("/bin/sh");
        command.env_clear().args(["-c", "read _", "orc-witness"]).process_group(0);
        let shell = command.stdin(Stdio::piped()).stdout(Stdio::null()).stderr(Stdio::null()).spawn()?;
        Ok(Self { shell, own_signal: signal(SignalKind::terminate())? })
    }

    /// On a busy machine, the signal may still be pending.
    fn is_terminated(&mut self) -> bool {
        self.shell.id().and_then(|pid| signal_mask_has(&pid.to_string(), "ShdPnd", SIGTERM)) == Some(true)
            || matches!(self.shell.try_wait(), Ok(Some(status)) if status.signal() == Some(SIGTERM))
    }
}

/// Whether a mask in the status of a process, such as `SigIgn`, has the signal. Returns `None` without `/proc`.
pub fn signal_mask_has(process: &str, mask: &str, signal: i32) -> Option<bool> {
    let status = std::fs::read_to_string(format!("/proc/{process}/status")).ok()?;
    let digits = status.lines().find_map(|line| line.strip_prefix(mask)?.strip_prefix(':'))?;
    Some(u64::from_str_radix(digits.trim(), 16).ok()? & (1 << (signal - 1)) != 0)
}
