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
use tokio::{
    runtime::Handle,
    signal::unix::{Signal, SignalKind, signal},
};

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

/// Completes on SIGINT (Ctrl-C) or SIGTERM. Inside a runtime, signals count from the call on. A command calls
/// this before it prints the first line of a wait, because a script may send the signal when it reads that line.
pub fn interrupted() -> impl Future<Output = ()> {
    interrupted_or(Vec::new())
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
pub fn stop_requested() -> impl Future<Output = ()> {
    interrupted_or(not_ignored([SIGHUP, SIGQUIT]).map(SignalKind::from_raw).collect())
}

fn interrupted_or(others: Vec<SignalKind>) -> impl Future<Output = ()> {
    // The first poll is too late: `select!` may skip this future while another branch is ready.
    let installed = Handle::try_current().is_ok().then(|| install_handlers(&others));
    async move {
        let mut signals = installed.unwrap_or_else(|| install_handlers(&others));
        poll_fn(|context| match signals.iter_mut().any(|signal| signal.poll_recv(context).is_ready()) {
            true => Poll::Ready(()),
            false => Poll::Pending,
        })
        .await;
    }
}

fn install_handlers(others: &[SignalKind]) -> Vec<Signal> {
    let kinds = others.iter().copied().chain([SignalKind::interrupt(), SignalKind::terminate()]);
    // If a handler cannot be installed, the signal's default action still ends the process.
    let signals: Vec<Signal> = kinds.filter_map(|kind| signal(kind).ok()).collect();
    IS_HANDLED.store(!signals.is_empty(), Ordering::SeqCst);
    signals
}

fn not_ignored(signals: [i32; 2]) -> impl Iterator<Item = i32> {
    signals
        .into_iter()
        .filter(|signal| orc_executors::signal_mask_has("self", "SigIgn", *signal) == Some(false))
}

#[cfg(test)]
mod tests {
    use futures::{FutureExt, future::join};
    use signal_hook::low_level::raise;
    use tokio::{runtime::Runtime, time::timeout};

    use super::*;

    const WAIT_MAX: Duration = Duration::from_secs(10);

    /// The cases share one test, because a signal reaches the whole process.
    #[test]
    fn an_early_signal_neither_kills_the_command_nor_gets_lost() {
        let mut created_outside = Box::pin(interrupted());
        Runtime::new().unwrap().block_on(async {
            let unpolled = join(interrupted(), stop_requested());
            raise(SIGTERM).unwrap();
            timeout(WAIT_MAX, unpolled).await.expect("a signal before the first poll counts");

            assert_eq!(created_outside.as_mut().now_or_never(), None);
            raise(SIGTERM).unwrap();
            timeout(WAIT_MAX, created_outside).await.expect("outside a runtime, the first poll installs");
        });
    }
}
