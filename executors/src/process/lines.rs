//! Splits a running program's output into lines for the attempt's log.

use std::sync::Arc;

use orc_client::TaskCtx;
use orc_client::wire::{LOG_LINE_BYTES_MAX, LogStream};

/// Lines are truncated to this many bytes before they are passed to a [`LineFormatter`].
const FORMATTER_INPUT_BYTES_MAX: usize = 1024 * 1024;

/// Converts a machine-readable line to human-readable text. `None` leaves the line out of the log.
pub(crate) type LineFormatter = Arc<dyn Fn(&str) -> Option<String> + Send + Sync>;

/// How the standard output of a program is logged.
pub(crate) enum OutputLog {
    Nothing,
    Lines,
    Formatted(LineFormatter),
}

/// Collects one line and logs it when it is complete.
pub(super) struct Lines {
    ctx: TaskCtx,
    stream: LogStream,
    formatter: Option<LineFormatter>,
    line: Vec<u8>,
}

impl Lines {
    pub(super) fn new(ctx: TaskCtx, stream: LogStream) -> Self {
        Self { ctx, stream, formatter: None, line: Vec::new() }
    }

    /// Creates the logger for a program's standard output. Returns `None` if that output is not logged.
    pub(super) fn of_output(ctx: TaskCtx, log: &OutputLog) -> Option<Self> {
        let lines = Self::new(ctx, LogStream::Stdout);
        match log {
            OutputLog::Nothing => None,
            OutputLog::Lines => Some(lines),
            OutputLog::Formatted(formatter) => Some(Self { formatter: Some(Arc::clone(formatter)), ..lines }),
        }
    }

    /// Appends `chunk` and logs every complete line. Waits while the log buffer is full.
    pub(super) async fn push(&mut self, chunk: &[u8]) {
        for (index, piece) in chunk.split(|&byte| byte == b'\n').enumerate() {
            if index > 0 {
                self.log().await;
            }
            // Keep one byte more than the maximum length of a log line, so that the logger marks the line as
            // truncated.
            let max = self.formatter.as_ref().map_or(LOG_LINE_BYTES_MAX + 1, |_| FORMATTER_INPUT_BYTES_MAX);
            let room = max.saturating_sub(self.line.len());
            self.line.extend(&piece[..piece.len().min(room)]);
        }
    }

    /// Logs the last line if the stream ended without a line break.
    pub(super) async fn end(mut self) {
        if !self.line.is_empty() {
            self.log().await;
        }
    }

    async fn log(&mut self) {
        let line = String::from_utf8_lossy(&self.line);
        let text = match &self.formatter {
            Some(formatter) => formatter(&line).map(Into::into),
            None => Some(line),
        };
        if let Some(text) = text {
            self.ctx.log_in_turn(&self.stream, text).await;
        }
        self.line.clear();
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::tests::context;

    #[tokio::test]
    async fn lines_are_logged_as_they_end() {
        let (ctx, _stop) = context();
        let mut lines = Lines::new(ctx.clone(), LogStream::Stderr);
        lines.push(b"on").await;
        assert_eq!(ctx.logged(), []);
        lines.push(b"e\r\n\ntw\xffo\nlo").await;
        lines.push(&vec![b'x'; 2 * LOG_LINE_BYTES_MAX]).await;
        lines.push(b"\nend").await;
        lines.end().await;
        let logged = ctx.logged();
        assert!(logged.iter().all(|line| line.stream == LogStream::Stderr));
        let texts: Vec<&str> = logged.iter().map(|line| line.text.as_str()).collect();
        assert_eq!((&texts[..3], texts[4]), (&["one", "", "tw\u{fffd}o"][..], "end"));
        assert!(texts[3].starts_with("lox") && texts[3].ends_with("x…"), "a long line is cut");
        assert_eq!(texts[3].len(), LOG_LINE_BYTES_MAX + '…'.len_utf8());
    }
}
