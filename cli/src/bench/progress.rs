//! Shows the progress of a benchmark on stderr, provided that stderr is a terminal.

use std::{
    future::Future,
    io::IsTerminal,
    pin::pin,
    time::{Duration, Instant},
};

use indicatif::{ProgressBar, ProgressDrawTarget, ProgressStyle};
use tokio::time::interval;

/// The progress bar is redrawn infrequently, because it competes with the nodes for CPU time.
const REDRAW: Duration = Duration::from_millis(250);

pub(super) struct Progress {
    bar: Option<ProgressBar>,
}

impl Progress {
    /// Creates a progress bar if `wanted` is true and stderr is a terminal.
    pub(super) fn new(wanted: bool) -> Progress {
        let bar = (wanted && std::io::stderr().is_terminal()).then(|| {
            let bar = ProgressBar::with_draw_target(None, ProgressDrawTarget::stderr_with_hz(10));
            // If the template were invalid, the bar would keep its default style.
            if let Ok(style) = ProgressStyle::with_template("[{bar:30}] {elapsed}  {msg}") {
                bar.set_style(style.progress_chars("#>-"));
            }
            bar
        });
        Progress { bar }
    }

    /// Shows the name of the next stage.
    pub(super) fn stage(&self, what: &str) {
        if let Some(bar) = &self.bar {
            bar.set_message(what.to_owned());
            bar.set_position(0);
            bar.tick();
        }
    }

    /// Awaits `work` while advancing the progress bar. `length` is the expected duration of the work.
    pub(super) async fn during<T>(&self, length: Duration, work: impl Future<Output = T>) -> T {
        let Some(bar) = &self.bar else { return work.await };
        let begun = Instant::now();
        let (mut work, mut redraw) = (pin!(work), interval(REDRAW));
        bar.set_length(millis(length));
        loop {
            tokio::select! {
                done = work.as_mut() => return done,
                _ = redraw.tick() => bar.set_position(millis(begun.elapsed()).min(millis(length))),
            }
        }
    }

    pub(super) fn finish(&self) {
        if let Some(bar) = &self.bar {
            bar.finish_and_clear();
        }
    }
}

impl Drop for Progress {
    fn drop(&mut self) {
        self.finish();
    }
}

fn millis(duration: Duration) -> u64 {
    u64::try_from(duration.as_millis()).unwrap_or(u64::MAX)
}
