//! `--watch`: keeps the output of a command up to date. On a terminal, the output is redrawn in place.
//! Otherwise, each change prints a new line.

use std::{future::Future, io::IsTerminal, io::Write, time::Duration};

use clap::Args;

use super::{note, terminal};
use crate::{Failure, Global, Out, connect::with_timeout, interrupted};

const POLL_INTERVAL: Duration = Duration::from_secs(1);

#[derive(Debug, Clone, Copy, Default, Args)]
pub struct WatchArg {
    /// Keeps updating the output
    #[arg(short, long)]
    watch: bool,
}

impl WatchArg {
    pub(crate) fn is_on(self) -> bool {
        self.watch
    }
}

/// The state of a watched object at one moment, in each output format.
pub(crate) struct Frame {
    /// The complete text, for a terminal.
    pub(crate) full: String,
    /// A summary in one line.
    pub(crate) line: String,
    /// The state as JSON, for machine-readable output.
    pub(crate) json: serde_json::Value,
}

/// Calls `show` once. With `--watch`, calls it repeatedly until Ctrl-C. `--timeout` applies in both cases.
pub(crate) async fn show_or_watch(
    global: &Global,
    out: &Out,
    watched: WatchArg,
    show: impl AsyncFn(&Out) -> Result<(), Failure>,
) -> Result<(), Failure> {
    if !watched.watch {
        return with_timeout(global, show(out)).await;
    }
    let screen = Screen::new(out);
    let view = if screen.is_some() { out.buffered() } else { out.changes() };
    with_timeout(
        global,
        poll_loop(screen, async || {
            show(&view).await?;
            Ok(view.take_buffered_lines().join("\n"))
        }),
    )
    .await
}

/// Shows frames until Ctrl-C.
pub(crate) async fn watch<F, Work>(out: &Out, mut next: F) -> Result<(), Failure>
where
    F: FnMut() -> Work,
    Work: Future<Output = Result<Frame, Failure>>,
{
    let (screen, mut shown) = (Screen::new(out), None);
    let is_drawn = screen.is_some();
    poll_loop(screen, async || {
        let frame = next().await?;
        if is_drawn {
            return Ok(frame.full);
        }
        if shown.as_ref() != Some(&frame.line) {
            if out.is_structured() {
                out.json_line(&frame.json)?
            } else {
                out.line(&frame.line)?
            }
            shown = Some(frame.line);
        }
        Ok(String::new())
    })
    .await
}

/// Calls `poll` repeatedly and draws each result on `screen`, if one is given. Once a poll has succeeded, the
/// loop tolerates transient errors, because the cluster may recover.
async fn poll_loop(
    mut screen: Option<Screen>,
    mut poll: impl AsyncFnMut() -> Result<String, Failure>,
) -> Result<(), Failure> {
    let (mut is_first, mut stop) = (true, std::pin::pin!(interrupted()));
    loop {
        let polled = tokio::select! {
            polled = poll() => polled,
            () = &mut stop => return Err(Failure::Interrupted),
        };
        match polled {
            Ok(text) => {
                if let Some(screen) = &mut screen {
                    screen.draw(&text)?;
                }
                is_first = false;
            }
            Err(failure) if is_first || !is_transient(&failure) => return Err(failure),
            Err(failure) => {
                if let Some(screen) = &mut screen {
                    screen.lines = 0;
                }
                note(&format!("waiting for the cluster: {failure}"));
            }
        }
        tokio::select! {
            () = tokio::time::sleep(POLL_INTERVAL) => {}
            () = &mut stop => return Err(Failure::Interrupted),
        }
    }
}

fn is_transient(failure: &Failure) -> bool {
    matches!(failure, Failure::Call(error) if error.is_retryable())
}

/// The area at the bottom of the terminal that is redrawn on each update.
struct Screen {
    /// The number of lines in the previous update.
    lines: usize,
}

impl Screen {
    /// Returns `None` if stdout is not a terminal or the format is machine-readable.
    fn new(out: &Out) -> Option<Screen> {
        (std::io::stdout().is_terminal() && !out.is_structured()).then_some(Screen { lines: 0 })
    }

    fn draw(&mut self, text: &str) -> Result<(), Failure> {
        let height = console::Term::stdout().size_checked().map(|(rows, _)| usize::from(rows));
        let text = fit_height(text, height);
        // Write directly to stdout, because `anstream` strips cursor movements when colors are off.
        let mut stdout = std::io::stdout().lock();
        if self.lines > 0 {
            write!(stdout, "\u{1b}[{}A\u{1b}[J", self.lines).map_err(|_| Failure::StdoutClosed)?;
        }
        drop(stdout);
        self.lines = text.lines().count();
        terminal::print_line(std::io::stdout().lock(), &text).map_err(|_| Failure::StdoutClosed)
    }
}

/// Limits the output to the height of the terminal, because lines that have scrolled away cannot be redrawn.
fn fit_height(text: &str, height: Option<usize>) -> String {
    let (lines, room) =
        (text.lines().count(), height.map_or(usize::MAX, |rows| rows.saturating_sub(1).max(2)));
    if lines <= room {
        return text.to_owned();
    }
    let visible: Vec<&str> = text.lines().take(room - 1).collect();
    format!("{}\n… {} more lines", visible.join("\n"), lines - visible.len())
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn watch_output_fits_the_height_of_the_terminal() {
        assert_eq!(fit_height("a\nb\nc", Some(4)), "a\nb\nc");
        assert_eq!(fit_height("a\nb\nc\nd", Some(4)), "a\nb\n… 2 more lines");
        assert_eq!(fit_height("a\nb\nc", None), "a\nb\nc");
    }
}
