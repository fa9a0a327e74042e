//! The signals that stop a node, a worker or a command gracefully.

use std::{future::poll_fn, task::Poll};

use futures::{Stream, StreamExt};
use tokio::signal::unix::{Signal, SignalKind, signal};

use crate::Failure;

/// Returns on SIGINT (Ctrl-C) or SIGTERM.
pub async fn interrupted() {
    interrupted_or(Vec::new()).await;
}

/// Shows each item of a stream until the stream ends or the user interrupts.
pub(crate) async fn show_each<T>(
    mut stream: impl Stream<Item = T> + Unpin,
    mut show: impl FnMut(T) -> Result<(), Failure>,
) -> Result<(), Failure> {
    let mut stop = std::pin::pin!(interrupted());
    loop {
        let item = tokio::select! {
            item = stream.next() => item,
            () = &mut stop => return Err(Failure::Interrupted),
        };
        let Some(item) = item else { return Ok(()) };
        show(item)?;
    }
}

/// Waits for a signal that stops a node or a worker: SIGINT, SIGTERM, SIGHUP or SIGQUIT. If the process
/// already ignores SIGHUP or SIGQUIT, as under `nohup`, that signal stays ignored. If the set of ignored
/// signals cannot be read, only SIGINT and SIGTERM are handled.
pub async fn stop_requested() {
    let ignored = ignored_signals().unwrap_or(u64::MAX);
    let is_wanted = |kind: &SignalKind| ignored & (1 << (kind.as_raw_value() - 1)) == 0;
    let optional = [SignalKind::hangup(), SignalKind::quit()].into_iter().filter(is_wanted);
    interrupted_or(optional.collect()).await;
}

async fn interrupted_or(others: Vec<SignalKind>) {
    let kinds = others.into_iter().chain([SignalKind::interrupt(), SignalKind::terminate()]);
    // If a handler cannot be installed, the signal's default action still ends the process.
    let mut signals: Vec<Signal> = kinds.filter_map(|kind| signal(kind).ok()).collect();
    poll_fn(|context| match signals.iter_mut().any(|signal| signal.poll_recv(context).is_ready()) {
        true => Poll::Ready(()),
        false => Poll::Pending,
    })
    .await;
}

/// Returns the mask of signals that this process ignores. The lowest bit stands for signal 1.
fn ignored_signals() -> Option<u64> {
    let status = std::fs::read_to_string("/proc/self/status").ok()?;
    let mask = status.lines().find_map(|line| line.strip_prefix("SigIgn:"))?;
    u64::from_str_radix(mask.trim(), 16).ok()
}
