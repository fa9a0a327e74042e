//! Acts as the init process of a container. PID 1 inherits the processes that scripts leave behind, and must
//! reap them. If the worker reaped arbitrary children, it could lose the exit statuses of its own scripts.
//! The worker therefore runs as a child of PID 1.

use std::{env, io, process};

use rustix::process::{Pid, Signal, WaitOptions, kill_process, wait};
use tokio::signal::unix::{SignalKind, signal};

/// If this process is PID 1, runs the same command line in a child and exits with the child's status.
/// Otherwise, returns immediately. Call this function first, because any earlier code runs again in the
/// child.
///
/// # Errors
/// If the child process cannot be started or awaited.
pub async fn supervise_if_first_process() -> io::Result<()> {
    if process::id() == 1 {
        process::exit(supervise().await?);
    }
    Ok(())
}

async fn supervise() -> io::Result<i32> {
    let mut exited = signal(SignalKind::child())?;
    let mut terminate = signal(SignalKind::terminate())?;
    let mut interrupt = signal(SignalKind::interrupt())?;
    let mut hangup = signal(SignalKind::hangup())?;
    let mut quit = signal(SignalKind::quit())?;
    let child = process::Command::new(env::current_exe()?).args(env::args_os().skip(1)).spawn()?;
    let child = Pid::from_child(&child);
    loop {
        while let Some((pid, status)) = wait(WaitOptions::NOHANG)? {
            if pid == child {
                let killed = 128 + status.terminating_signal().unwrap_or_default();
                return Ok(status.exit_status().unwrap_or(killed));
            }
        }
        let received = tokio::select! {
            _ = exited.recv() => continue,
            _ = terminate.recv() => Signal::TERM,
            _ = interrupt.recv() => Signal::INT,
            _ = hangup.recv() => Signal::HUP,
            _ = quit.recv() => Signal::QUIT,
        };
        kill_process(child, received)?;
    }
}
