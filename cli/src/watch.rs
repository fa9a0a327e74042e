//! `--watch`: keeps the output of a command up to date. On a terminal, the output is redrawn in place.
//! Otherwise, each change prints a new line.

use std::{future::Future, io::IsTerminal, io::Write, time::Duration};

use clap::Args;

use super::{Failure, Global, Out, connect::in_time, connect::interrupted, output::note};

const PAUSE: Duration = Duration::from_secs(1);

#[derive(Debug, Clone, Copy, Default, Args)]
pub struct WatchArg {
    /// Keeps updating the output
    #[arg(short, long)]
    watch: bool,
}

/// The state of a watched object at one moment, in each output format.
pub(super) struct Frame {
    /// The complete text, for a terminal.
    pub(super) full: String,
    /// A summary in one line.
    pub(super) line: String,
    /// The state as JSON, for machine-readable output.
    pub(super) json: serde_json::Value,
}

/// Calls `show` once. With `--watch`, calls it repeatedly until Ctrl-C. `--timeout` applies in both cases.
pub(super) async fn shown(
    global: &Global,
    out: &Out,
    watched: WatchArg,
    show: impl AsyncFn(&Out) -> Result<(), Failure>,
) -> Result<(), Failure> {
    if !watched.watch {
        return in_time(global, show(out)).await;
    }
    let screen = Screen::new(out);
    let view = if screen.is_some() { out.picture() } else { out.changes() };
    in_time(
        global,
        again(screen, async || {
            show(&view).await?;
            Ok(view.take_buffered_lines().join("\n"))
        }),
    )
    .await
}

/// Shows frames until Ctrl-C.
pub(super) async fn watch<F, Work>(out: &Out, mut next: F) -> Result<(), Failure>
where
    F: FnMut() -> Work,
    Work: Future<Output = Result<Frame, Failure>>,
{
    let (screen, mut shown) = (Screen::new(out), None);
    let is_drawn = screen.is_some();
    again(screen, async || {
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

/// Calls `poll` repeatedly and draws each result if there is a screen. After the first result, transient
/// errors do not end the loop, because the cluster may recover.
async fn again(
    mut screen: Option<Screen>,
    mut look: impl AsyncFnMut() -> Result<String, Failure>,
) -> Result<(), Failure> {
    let (mut is_first, mut stop) = (true, std::pin::pin!(interrupted()));
    loop {
        let looked = tokio::select! {
            looked = look() => looked,
            () = &mut stop => return Err(Failure::Interrupted),
        };
        match looked {
            Ok(picture) => {
                if let Some(screen) = &mut screen {
                    screen.draw(&picture)?;
                }
                is_first = false;
            }
            Err(failure) if is_first || !passes(&failure) => return Err(failure),
            Err(failure) => {
                if let Some(screen) = &mut screen {
                    screen.lines = 0;
                }
                note(&format!("waiting for the cluster: {failure}"));
            }
        }
        tokio::select! {
            () = tokio::time::sleep(PAUSE) => {}
            () = &mut stop => return Err(Failure::Interrupted),
        }
    }
}

fn passes(failure: &Failure) -> bool {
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

    fn draw(&mut self, picture: &str) -> Result<(), Failure> {
        let height = console::Term::stdout().size_checked().map(|(rows, _)| usize::from(rows));
        let picture = within(picture, height);
        // Write directly to stdout, because `anstream` strips cursor movements when colors are off.
        let mut stdout = std::io::stdout().lock();
        if self.lines > 0 {
            write!(stdout, "\u{1b}[{}A\u{1b}[J", self.lines).map_err(|_| Failure::ReaderGone)?;
        }
        drop(stdout);
        self.lines = picture.lines().count();
        writeln!(anstream::stdout().lock(), "{picture}").map_err(|_| Failure::ReaderGone)
    }
}

/// Limits the output to the height of the terminal, because lines that have scrolled away cannot be redrawn.
fn within(picture: &str, height: Option<usize>) -> String {
    let (lines, room) =
        (picture.lines().count(), height.map_or(usize::MAX, |rows| rows.saturating_sub(1).max(2)));
    if lines <= room {
        return picture.to_owned();
    }
    let kept: Vec<&str> = picture.lines().take(room - 1).collect();
    format!("{}\n… {} more lines", kept.join("\n"), lines - kept.len())
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn watch_output_fits_the_height_of_the_terminal() {
        assert_eq!(within("a\nb\nc", Some(4)), "a\nb\nc");
        assert_eq!(within("a\nb\nc\nd", Some(4)), "a\nb\n… 2 more lines");
        assert_eq!(within("a\nb\nc", None), "a\nb\nc");
    }
}
