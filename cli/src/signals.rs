//! The signals that stop a node, a worker or a command gracefully.

use std::{
    future::poll_fn,
    sync::{
        Once,
        atomic::{AtomicBool, Ordering},
        mpsc,
    },
    task::Poll,
    thread,
    time::Duration,
};

use futures::{Stream, StreamExt};
use signal_hook::{
    consts::{SIGHUP, SIGINT, SIGQUIT, SIGTERM},
    iterator::Signals,
    low_level::emulate_default_handler,
};
use tokio::signal::unix::{Signal, SignalKind, signal};

use crate::{Failure, Global};

/// A full pipe on stderr must not keep a signal from ending the process.
const ADVICE_TIME_MAX: Duration = Duration::from_secs(1);

/// Whether the command handles SIGINT and SIGTERM itself.
static IS_HANDLED: AtomicBool = AtomicBool::new(false);

/// Says how to repeat an unanswered write before SIGINT or SIGTERM ends the process. This needs a thread,
/// because a command may block on stdin. The signal itself ends the process, so a shell also ends its loop.
pub(crate) fn advise_on_signal(global: &Global) {
    static STARTED: Once = Once::new();
    let (writes, format) = (global.writes.clone(), global.output);
    STARTED.call_once(|| {
        let Ok(mut signals) = Signals::new(not_ignored([SIGINT, SIGTERM])) else { return };
        thread::spawn(move || {
            let unhandled = signals.forever().find(|_| !IS_HANDLED.load(Ordering::SeqCst));
            let Some(signal) = unhandled else { return };
            let (done, printed) = mpsc::sync_channel(1);
            thread::spawn(move || {
                Failure::Interrupted.after_write(writes.outcome()).print(format);
                done.send(())
            });
            printed.recv_timeout(ADVICE_TIME_MAX).ok();
            end_by(signal);
        });
    });
}

fn end_by(signal: i32) -> ! {
    // The first process of a container cannot end itself by a signal.
    if std::process::id() != 1 {
        emulate_default_handler(signal).ok();
    }
    std::process::exit(128 + signal)
}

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
    interrupted_or(not_ignored([SIGHUP, SIGQUIT]).map(SignalKind::from_raw).collect()).await;
}

async fn interrupted_or(others: Vec<SignalKind>) {
    let kinds = others.into_iter().chain([SignalKind::interrupt(), SignalKind::terminate()]);
    // If a handler cannot be installed, the signal's default action still ends the process.
    let mut signals: Vec<Signal> = kinds.filter_map(|kind| signal(kind).ok()).collect();
    IS_HANDLED.store(!signals.is_empty(), Ordering::SeqCst);
    poll_fn(|context| match signals.iter_mut().any(|signal| signal.poll_recv(context).is_ready()) {
        true => Poll::Ready(()),
        false => Poll::Pending,
    })
    .await;
}

fn not_ignored(signals: [i32; 2]) -> impl Iterator<Item = i32> {
    signals
        .into_iter()
        .filter(|signal| orc_executors::signal_mask_has("self", "SigIgn", *signal) == Some(false))
}
