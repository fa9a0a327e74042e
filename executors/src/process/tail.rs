//! Keeps the last bytes of a program's output stream. The whole stream is read, so the program never blocks
//! on a full pipe.

use std::collections::VecDeque;
use std::time::Duration;

use orc_internal::failure_cause::Cause;
use orc_internal::redaction::{CUT_MARK, Cuts, End};
use tokio::io::AsyncRead;
use tokio::sync::watch;
use tokio::task::JoinHandle;
use tokio::time::{Instant, sleep};

use super::lines::Lines;
use super::order::Turn;
use super::readable::readable;
use super::streams::Exit;
use crate::cut;
use crate::redaction::{Redaction, in_outputs};

/// Limits how much output is still read after the program has exited. This number of chunks empties the pipe.
const LATE_CHUNKS_MAX: u32 = 128;
/// A relayed stream pauses while the other one waits for the log.
const RELAY_GRACE: Duration = Duration::from_mins(10);

/// The last bytes of a stream.
#[derive(Clone, Debug, Default)]
pub(crate) struct Tail {
    /// The last `max` bytes, and a margin before them in which a secret may begin.
    bytes: VecDeque<u8>,
    max: usize,
    redaction: Redaction,
    pub(super) exit: Exit,
    /// Empty unless the stream was logged, and its program has failed.
    pub(super) cause: Box<Cause>,
}

impl Tail {
    pub(super) fn new(max: usize, redaction: Redaction) -> Self {
        Self { bytes: VecDeque::new(), max, redaction, exit: Exit::Success, cause: Box::default() }
    }

    /// Everything that was kept, as text. Invalid UTF-8 is replaced.
    pub(crate) fn text(&self) -> String {
        self.last(usize::MAX)
    }

    /// Whether the stream was longer than the part that [`Tail::last`] returns for `count`.
    pub(crate) fn is_longer_than(&self, count: usize) -> bool {
        self.bytes.len() > count.min(self.max)
    }

    /// Returns up to `count` bytes from the end of the stream, as text without secrets.
    pub(crate) fn last(&self, count: usize) -> String {
        let text = self.untrimmed(count);
        if !self.is_longer_than(count) {
            return self.redaction.output(&text, self.exit.end());
        }
        let redactor = self.redaction.redactor();
        let with_margin = self.end(count.min(self.max) + redactor.margin_bytes());
        let start = with_margin.len() - text.trim_start_matches(char::REPLACEMENT_CHARACTER).len();
        cut::from_boundary(&self.redaction.output(redactor.tail(&with_margin, start), self.exit.end()))
            .to_owned()
    }

    /// Like [`Tail::last`], for an error or a log. It marks the cuts for the node.
    pub(crate) fn quote(&self, count: usize) -> String {
        let mark = |is_cut: bool| if is_cut { CUT_MARK } else { "" };
        let is_unfinished = self.exit == Exit::Killed && self.bytes.back().is_some_and(|last| *last != b'\n');
        format!("{}{}{}", mark(self.is_longer_than(count)), self.last(count), mark(is_unfinished))
    }

    /// Like [`Tail::quote`], but the text reads like the log.
    pub(super) fn readable_quote(&self, count: usize) -> String {
        let quote = self.quote(count);
        let text = readable(&quote);
        // A decoded escape can complete a secret.
        if text == quote { text } else { self.redaction.output(&text, End::Complete) }
    }

    /// The lines of the stream's failed tests, which read like the log.
    pub(super) fn excerpt(&self, count: usize) -> String {
        self.redaction.output(&readable(&self.cause.excerpt(count)), End::Complete)
    }

    /// Like [`Tail::last`], but the text may begin anywhere, and may contain secrets.
    pub(crate) fn untrimmed(&self, count: usize) -> String {
        self.end(count.min(self.max))
    }

    /// The log line that names the secrets that [`Tail::text`] hides, if there are any.
    pub(super) fn notice(&self, place: &str) -> Option<String> {
        let cuts = Cuts { start: false, end: self.exit.end() };
        let text = self.end(self.max);
        let text = self.redaction.without_commands(&text);
        Some(self.redaction.redactor().redact_excerpt(&text, cuts, &in_outputs)?.notice(place))
    }

    /// The whole stream, unless its beginning was dropped. It may contain secrets.
    pub(crate) fn bytes(&self) -> Option<Vec<u8>> {
        (!self.is_longer_than(usize::MAX)).then(|| self.bytes.iter().copied().collect())
    }

    fn end(&self, count: usize) -> String {
        let (front, back) = self.bytes.as_slices();
        String::from_utf8_lossy(&[front, back].concat()[self.bytes.len().saturating_sub(count)..])
            .into_owned()
    }

    pub(super) fn push(&mut self, chunk: &[u8]) {
        self.bytes.extend(chunk);
        let excess = self.bytes.len().saturating_sub(self.max + self.redaction.redactor().margin_bytes());
        self.bytes.drain(..excess);
    }
}

/// Reads a program's output stream in a background task.
pub(super) struct Reader {
    ending: watch::Sender<Option<Ending>>,
    is_relayed: bool,
    /// At the end of the stream, it also returns the log. That holds an unfinished last line until the exit status
    /// is known.
    task: JoinHandle<(Tail, Option<Lines>)>,
}

/// The limits of a reader whose program has exited.
#[derive(Clone, Copy)]
struct Ending {
    began: Instant,
    grace: Duration,
    chunks_max: u32,
}

impl Reader {
    /// Fills `tail`, and sends every line to `log` if there is one.
    pub(super) fn start(
        mut stream: impl AsyncRead + Send + Unpin + 'static,
        mut tail: Tail,
        mut log: Option<Lines>,
        turn: Turn,
    ) -> Self {
        let (ending, mut limits) = watch::channel(None::<Ending>);
        let task = tokio::spawn(async move {
            let (mut chunk, mut late_chunks) = (Vec::new(), 0_u32);
            loop {
                // The read comes first, so a task that has had no processor time does not mistake that for silence.
                let count = tokio::select! {
                    biased;
                    count = turn.read(&mut stream, &mut chunk) => count,
                    () = grace_after_exit(&mut limits) => return (tail, None),
                };
                if count == 0 {
                    return (tail, log);
                }
                tail.push(&chunk[..count]);
                if let Some(log) = &mut log {
                    log.hide_masks_in(&chunk[..count]);
                    turn.wait().await;
                    log.push(&chunk[..count]).await;
                }
                turn.pass();
                if let Some(Ending { began, grace, chunks_max }) = *limits.borrow() {
                    late_chunks = late_chunks.saturating_add(1);
                    if late_chunks > chunks_max && began.elapsed() > grace {
                        return (tail, None);
                    }
                }
            }
        });
        Self { ending, is_relayed: false, task }
    }

    /// For a stream that holds more than a pipe, and that no descendant process can keep open.
    pub(super) fn without_limit(mut self) -> Self {
        self.is_relayed = true;
        self
    }

    /// Waits for the end of the stream and returns its tail. The wait continues while lines are being logged.
    /// The method gives up if no data arrives for `grace`, because a surviving descendant process may be
    /// keeping the stream open.
    pub(super) async fn finish(mut self, grace: Duration, exit: Exit) -> Tail {
        let (grace, chunks_max) =
            if self.is_relayed { (RELAY_GRACE, u32::MAX) } else { (grace, LATE_CHUNKS_MAX) };
        self.ending.send_replace(Some(Ending { began: Instant::now(), grace, chunks_max }));
        let (mut tail, log) = (&mut self.task).await.unwrap_or_default();
        if let Some(log) = log {
            *tail.cause = log.end(exit).await;
        }
        Tail { exit, ..tail }
    }
}

async fn grace_after_exit(limits: &mut watch::Receiver<Option<Ending>>) {
    let ending = limits.wait_for(Option::is_some).await.ok().and_then(|ending| *ending);
    sleep(ending.map_or(Duration::ZERO, |ending| ending.grace)).await;
}

impl Drop for Reader {
    fn drop(&mut self) {
        self.task.abort();
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[tokio::test]
    #[expect(clippy::disallowed_methods, reason = "the stall is the subject of the test")]
    async fn a_stalled_reader_loses_no_output() {
        let stalled =
            tokio::runtime::Builder::new_multi_thread().worker_threads(1).enable_time().build().unwrap();
        stalled.spawn(async { std::thread::sleep(Duration::from_millis(200)) });
        let reader = {
            let _entered = stalled.enter();
            Reader::start(&b"last line"[..], Tail { max: 20, ..Tail::default() }, None, Turn::alone())
        };
        let tail = reader.finish(Duration::from_millis(1), Exit::Success).await;
        stalled.shutdown_background();
        assert_eq!(tail.text(), "last line");
    }

    #[test]
    fn the_end_is_kept() {
        let mut tail = Tail { max: 5, ..Tail::default() };
        tail.push(b"hello");
        assert!(!tail.is_longer_than(usize::MAX));
        tail.push("é".as_bytes());
        assert_eq!((tail.text().as_str(), tail.is_longer_than(usize::MAX)), ("lloé", true));
        assert_eq!(tail.last(1), "");
        let mut tail = Tail { max: 20, ..Tail::default() };
        tail.push(b"the secret\nnext\nlast");
        assert_eq!(tail.last(15), "next\nlast", "half a line may hold half a secret");
        assert_eq!(tail.text(), "the secret\nnext\nlast");
    }
}
