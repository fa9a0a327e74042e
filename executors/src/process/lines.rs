//! Splits a running program's output into lines for the attempt's log, and hides secrets in them.

use std::borrow::Cow;
use std::sync::Arc;
use std::time::Duration;

use orc_client::TaskCtx;
use orc_client::wire::{LOG_LINE_BYTES_MAX, LogStream, cut_log_line};
use orc_internal::failure_cause::{Cause, CauseReader};
use orc_internal::redaction::{CUT_MARK, End};
use tokio::sync::mpsc;
use tokio::time::Instant;

use super::streams::Exit;
use super::tail::Tail;
use crate::masks::{self, NotMasked};
use crate::redaction::Redaction;

/// Lines are truncated to about this many bytes before they are passed to a [`LineFormatter`].
const FORMATTER_INPUT_BYTES_MAX: usize = 1024 * 1024;
/// How much of the end of a cut line is logged on a line of its own.
const END_BYTES: usize = 2048;
/// How often the state of a progress bar is logged while it runs.
const PROGRESS_INTERVAL: Duration = Duration::from_secs(30);

/// Converts a machine-readable line to human-readable text. `None` leaves the line out of the log.
pub(crate) type LineFormatter = Arc<dyn Fn(&str) -> Option<String> + Send + Sync>;

/// How the standard output of a program is logged.
#[derive(Default)]
pub(crate) enum OutputLog {
    #[default]
    Nothing,
    Lines,
    Formatted(LineFormatter),
    /// The lines go to a dialogue instead of the log. The program waits while the channel is full.
    Sent(mpsc::Sender<String>),
}

/// Collects one line and logs it when it is complete.
pub(super) struct Lines {
    ctx: TaskCtx,
    stream: LogStream,
    formatter: Option<LineFormatter>,
    dialogue: Option<mpsc::Sender<String>>,
    redaction: Redaction,
    line: Vec<u8>,
    /// Whether the end of `line` was dropped.
    is_cut: bool,
    /// The end of a line that is too long for the log.
    tail: Option<Tail>,
    /// Whether a carriage return has ended the last line, so that a line feed adds no empty one.
    is_after_return: bool,
    /// Whether `line` has ended with a carriage return and is not logged yet. Further text replaces it.
    is_held: bool,
    /// When the first line was held since a line was logged.
    held_since: Option<Instant>,
    /// Reads each logged line, so it gets no secret that the worker knows.
    cause: CauseReader,
}

impl Lines {
    pub(super) fn new(ctx: TaskCtx, stream: LogStream, redaction: Redaction) -> Self {
        Self {
            ctx,
            stream,
            formatter: None,
            dialogue: None,
            redaction,
            line: Vec::new(),
            is_cut: false,
            tail: None,
            is_after_return: false,
            is_held: false,
            held_since: None,
            cause: CauseReader::default(),
        }
    }

    /// Creates the logger for a program's standard output. Returns `None` if that output is not logged.
    pub(super) fn of_output(ctx: TaskCtx, log: &OutputLog, redaction: Redaction) -> Option<Self> {
        let lines = Self::new(ctx, LogStream::Stdout, redaction);
        match log {
            OutputLog::Nothing => None,
            OutputLog::Lines => Some(lines),
            OutputLog::Formatted(formatter) => Some(Self { formatter: Some(Arc::clone(formatter)), ..lines }),
            OutputLog::Sent(sender) => Some(Self { dialogue: Some(sender.clone()), ..lines }),
        }
    }

    /// Hides the masks that `chunk` completes, before [`Lines::push`] stores them and reports their mistakes.
    pub(super) fn hide_masks_in(&self, chunk: &[u8]) {
        let Some(masks) = self.redaction.masks() else { return };
        let start: &[u8] = if self.is_held || self.is_cut { &[] } else { &self.line };
        masks.hide_in_lines(&[start, chunk].concat(), self.mask_reader());
    }

    /// A protocol may quote the command, so only a line of its own counts there.
    fn mask_reader(&self) -> fn(&str) -> Option<&str> {
        if self.is_parsed() { masks::value_in } else { masks::value_at_end }
    }

    /// Appends `chunk` and logs every complete line. Waits while the log buffer is full.
    pub(super) async fn push(&mut self, chunk: &[u8]) {
        for piece in chunk.split_inclusive(|byte| matches!(byte, b'\n' | b'\r')) {
            let [text @ .., last @ (b'\n' | b'\r')] = piece else { return self.append(piece) };
            self.append(text);
            if *last == b'\r' && self.may_be_replaced() {
                self.is_held = true;
                continue;
            }
            if !self.line.is_empty() || (*last == b'\n' && !self.is_after_return) {
                self.log(Exit::Success).await;
                self.is_after_return = true;
            }
            self.is_after_return &= *last == b'\r';
        }
    }

    /// Whether a line that ends with a carriage return can wait, because it may be a state of a progress bar.
    fn may_be_replaced(&mut self) -> bool {
        !self.is_parsed()
            && !self.line.is_empty()
            && masks::value_at_end(&masks::text_of(&self.line)).is_none()
            && self.held_since.get_or_insert_with(Instant::now).elapsed() < PROGRESS_INTERVAL
    }

    fn is_parsed(&self) -> bool {
        self.formatter.is_some() || self.dialogue.is_some()
    }

    fn append(&mut self, piece: &[u8]) {
        if super::readable::replaces_line(piece) && std::mem::take(&mut self.is_held) {
            self.clear();
        }
        let max = if self.is_parsed() { FORMATTER_INPUT_BYTES_MAX } else { LOG_LINE_BYTES_MAX };
        if self.tail.is_none() && self.line.len() + piece.len() > max {
            self.tail.insert(Tail::new(END_BYTES, self.redaction.clone())).push(&self.line);
        }
        if let Some(tail) = &mut self.tail {
            tail.push(piece);
        }
        let room = (max + self.redaction.redactor().margin_bytes()).saturating_sub(self.line.len());
        self.is_cut |= piece.len() > room;
        self.line.extend(&piece[..piece.len().min(room)]);
    }

    fn clear(&mut self) {
        self.line.clear();
        (self.tail, self.is_cut) = (None, false);
    }

    /// Logs the last line if the stream ended without a line break. Returns the cause of a failure.
    pub(super) async fn end(mut self, exit: Exit) -> Cause {
        if !self.line.is_empty() {
            let exit = if self.is_held { Exit::Success } else { exit };
            self.log(exit).await;
        }
        if exit == Exit::Success { Cause::default() } else { self.cause.finish() }
    }

    /// Adds the mask in the line, if there is one. Returns whether the line has nothing else.
    fn add_mask(&self) -> bool {
        let line = masks::text_of(&self.line);
        let value = self.mask_reader()(&line);
        let Some((masks, value)) = self.redaction.masks().zip(value) else { return false };
        let added = if self.is_cut { Err(NotMasked::Long) } else { masks.add(value) };
        if let Err(why) = added {
            masks.refuse(&why);
            self.ctx.log_to(&LogStream::System, format!("The rest of the output is not logged: {why}"));
        }
        masks::value_in(&line).is_some()
    }

    /// Whether the line may have a value whose mask was refused.
    fn is_refused(&self) -> bool {
        self.redaction.masks().is_some_and(|masks| masks.refusal().is_some())
    }

    async fn log(&mut self, exit: Exit) {
        (self.is_held, self.held_since) = (false, None);
        // The messages of a protocol must arrive after a refusal too.
        if self.add_mask() || (self.is_refused() && !self.is_parsed()) {
            return self.clear();
        }
        let mut raw = masks::text_of(&self.line);
        // With `set -x`, a shell prints the command before the worker knows its value.
        if let Some(end) =
            masks::command_end(&raw).filter(|_| self.redaction.masks().is_some() && !self.is_parsed())
        {
            raw.to_mut().replace_range(end.., "***");
            (self.tail, self.is_cut) = (None, false);
        }
        // Redaction shortens a cut line, which can bring the end of the margin into the log.
        let end = if std::mem::take(&mut self.is_cut) { End::Cut } else { exit.end() };
        let mut line = self.redaction.line(&raw, end);
        if end == End::Cut || exit == Exit::Killed {
            line.to_mut().push_str(CUT_MARK);
        }
        let tail = self.tail.take().filter(|_| end == End::Cut || line.len() > LOG_LINE_BYTES_MAX);
        if let Some(dialogue) = &self.dialogue {
            dialogue.send(line.into_owned()).await.ok();
            return self.line.clear();
        }
        let text: Option<Cow<'_, str>> = match &self.formatter {
            Some(formatter) => formatter(&line).map(Into::into),
            None => Some(line),
        };
        if let Some(mut text) = text {
            if tail.is_some() {
                // The library would otherwise log the end of the margin as the end of the line.
                cut_log_line(text.to_mut());
            }
            if self.formatter.is_none() {
                self.cause.push_line(&text);
            }
            self.ctx.log_in_turn(&self.stream, text).await;
        }
        if let Some(mut tail) = tail.filter(|_| !self.is_refused()) {
            tail.exit = exit;
            let end = self.redaction.line(&tail.quote(END_BYTES), exit.end()).into_owned();
            self.ctx.log_in_turn(&self.stream, self.redaction.without_masks(end)).await;
        }
        self.line.clear();
    }
}

/// The lines that a dialogue receives if a program's output arrives in chunks of this size.
#[cfg(any(test, feature = "fuzzing"))]
pub(crate) async fn dialogue_lines(ctx: &TaskCtx, output: &[u8], chunk_bytes: usize) -> Vec<String> {
    let (sender, mut receiver) = mpsc::channel(output.len() + 1);
    let redaction = Redaction { keeps_json: true, ..Redaction::default() };
    let mut lines = Lines { dialogue: Some(sender), ..Lines::new(ctx.clone(), LogStream::Stdout, redaction) };
    for chunk in output.chunks(chunk_bytes) {
        lines.push(chunk).await;
    }
    lines.end(Exit::Success).await;
    std::iter::from_fn(|| receiver.try_recv().ok()).collect()
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::masks::Masks;
    use crate::tests::context;

    fn texts(ctx: &TaskCtx) -> Vec<String> {
        ctx.logged().into_iter().map(|line| line.text).collect()
    }

    #[tokio::test]
    async fn lines_are_logged_as_they_end() {
        let (ctx, _stop) = context();
        let mut lines = Lines::new(ctx.clone(), LogStream::Stderr, Redaction::default());
        lines.push(b"on").await;
        assert_eq!(ctx.logged(), []);
        lines.push(b"e\r\n\ntw\xffo\nlo").await;
        lines.push(&vec![b'x'; 2 * LOG_LINE_BYTES_MAX]).await;
        lines.push(b" ERROR\nend").await;
        lines.end(Exit::Success).await;
        let logged = ctx.logged();
        assert!(logged.iter().all(|line| line.stream == LogStream::Stderr));
        let texts: Vec<&str> = logged.iter().map(|line| line.text.as_str()).collect();
        assert_eq!((&texts[..3], texts[5]), (&["one", "", "tw\u{fffd}o"][..], "end"));
        assert!(texts[3].starts_with("lox") && texts[3].ends_with("x…"), "a long line is cut");
        assert!(texts[4].starts_with("…x") && texts[4].ends_with("x ERROR"), "its end is kept");
        assert_eq!(texts[3].len(), LOG_LINE_BYTES_MAX + '…'.len_utf8());
    }

    #[tokio::test]
    async fn a_progress_bar_leaves_its_last_state_and_reveals_no_secret() {
        for size in [1, 2, 100] {
            let (ctx, _stop) = context();
            let key = [("KEY".to_owned(), "first-half\rsecond-half".to_owned())];
            let mut lines =
                Lines::new(ctx.clone(), LogStream::Stdout, Redaction::with_credentials(&ctx, &key));
            for chunk in b"\r1/2\r2/2 ERROR\r\r\n\r\nfirst-half\rsecond-half\r".chunks(size) {
                lines.push(chunk).await;
            }
            lines.end(Exit::Killed).await;
            assert_eq!(texts(&ctx), ["2/2 ERROR", "", "***"]);
        }
    }

    #[tokio::test(start_paused = true)]
    async fn a_slow_progress_bar_is_logged_while_it_runs() {
        let (ctx, _stop) = context();
        let mut lines = Lines::new(ctx.clone(), LogStream::Stdout, Redaction::default());
        for state in 0..6 {
            lines.push(format!("{state}\r").as_bytes()).await;
            tokio::time::advance(PROGRESS_INTERVAL / 3).await;
        }
        lines.push(b"\n").await;
        assert_eq!(texts(&ctx), ["3", "5"]);
    }

    #[tokio::test]
    async fn a_colour_after_a_carriage_return_does_not_erase_its_line() {
        let (ctx, _stop) = context();
        let mut lines = Lines::new(ctx.clone(), LogStream::Stdout, Redaction::default());
        lines.push(b"+added\r\x1b[m\n1\r\x1b[0;1m2\n").await;
        assert_eq!(texts(&ctx), ["+added\x1b[m", "\x1b[0;1m2"]);
    }

    #[tokio::test]
    async fn a_mask_after_an_unfinished_line_counts_but_source_code_does_not() {
        let (ctx, _stop) = context();
        let redaction = Redaction::default().with_masks(Some(Masks::default()));
        let mut lines = Lines::new(ctx.clone(), LogStream::Stdout, redaction);
        lines.push(b"Login...::add-mask::t0ken\necho ::add-mask::$NAME\nt0ken $NAME\n").await;
        assert_eq!(texts(&ctx), ["Login...::add-mask::***", "echo ::add-mask::***", "*** $NAME"]);
    }

    #[tokio::test]
    async fn a_masked_value_is_hidden_from_its_command_on() {
        for size in [1, 100] {
            let (ctx, _stop) = context();
            let redaction = Redaction::default().with_masks(Some(Masks::default()));
            let mut lines = Lines::new(ctx.clone(), LogStream::Stderr, redaction);
            let printed =
                b"+ echo '::add-mask::t0ken'\n::add-mask::t0ken\r\n ::add-mask:: other\ra t0ken other\n";
            for chunk in printed.chunks(size) {
                lines.push(chunk).await;
            }
            assert_eq!(texts(&ctx), ["+ echo '::add-mask::***", "a *** ***"]);
        }
    }
}
