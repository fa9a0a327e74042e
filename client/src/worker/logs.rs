//! A bounded buffer for log lines, which are sent to a node in batches. When the buffer is full, a logging
//! call either waits for space or drops the attempt's oldest lines. A notice in the log reports how many
//! lines were dropped.

use std::collections::{BTreeMap, VecDeque};
use std::sync::Arc;
use std::time::{Duration, SystemTime};

use parking_lot::Mutex;
use tokio::sync::Notify;
use tokio::time::{Instant, sleep_until};

use crate::wire::session::{ComponentMessage, Log, Logged, TaskOrder, encode_frame};
use crate::wire::{LOG_LINE_BYTES_MAX, LogStream, cut_log_line, dropped_log_lines, log_line_end};

/// How long lines are buffered before a batch is sent.
const BATCH_TIME: Duration = Duration::from_millis(50);
/// Buffered lines are sent immediately once they reach this many bytes. This is also the approximate size of
/// one `log` message to the node.
const BATCH_BYTES: usize = 64 * 1024;
/// The capacity of a worker's log buffer in bytes, including lines that are being sent to a node.
const BYTES_MAX: usize = 1024 * 1024;
/// Callers that can wait fill only this much, which leaves room for the lines of callers that cannot.
const WAITING_BYTES_MAX: usize = BYTES_MAX / 4 * 3;
/// The capacity for attempts with at most one batch of lines, so that a flood of another attempt drops none of them.
const QUIET_BYTES_MAX: usize = 2 * BYTES_MAX;
/// The overhead of each buffered line in bytes. It counts towards the buffer's capacity.
const LINE_OVERHEAD: usize = 64;
/// How long an attempt waits for buffer space if no node is accepting log lines. Waiting longer would not
/// help: after a disconnection of this length, the cluster treats the attempt as lost.
const BACKPRESSURE_TIMEOUT: Duration = Duration::from_secs(10);

/// A worker's buffer of unsent log lines. Cloning is cheap.
#[derive(Clone, Debug, Default)]
pub(super) struct Logs(Arc<Shared>);

#[derive(Debug, Default)]
struct Shared {
    waiting: Mutex<Buffer>,
    changed: Notify,
    /// Wakes callers that are waiting for buffer space.
    room: Notify,
}

#[derive(Debug, Default)]
struct Buffer {
    /// The buffered lines of each attempt, keyed by the attempt's unique fencing token.
    attempts: BTreeMap<u64, Attempt>,
    /// The total size of the buffered lines, in bytes.
    bytes: usize,
    /// The total size of the lines that are being sent to a node, in bytes.
    taken: usize,
    /// The time at which the first line of the current batch was added.
    since: Option<Instant>,
    /// The time at which the buffer became full. This field is cleared whenever lines have been sent to a
    /// node.
    full_since: Option<Instant>,
}

#[derive(Debug)]
struct Attempt {
    task_id: String,
    lines: VecDeque<Logged>,
    /// The number of lines dropped since the previous batch.
    dropped: u64,
    /// The number of this attempt's lines that are being sent to a node.
    taken: u64,
    /// The size of the lines that were added since the last successful write.
    added_bytes: usize,
}

impl Logs {
    /// Splits `text` into lines and buffers them.
    pub(super) fn add(&self, order: &TaskOrder, stream: &LogStream, text: &str) {
        self.add_to(&mut self.0.waiting.lock(), order, stream, text);
    }

    /// Buffers `text` as soon as there is space, or after [`BACKPRESSURE_TIMEOUT`] has expired. If the future
    /// is dropped, the text is not added.
    pub(super) async fn add_when_room(&self, order: &TaskOrder, stream: &LogStream, text: &str) {
        loop {
            let (room, until) = {
                let mut waiting = self.0.waiting.lock();
                match waiting.room_deadline(text) {
                    Some(until) if until > Instant::now() => (self.0.room.notified(), until),
                    Some(_) | None => return self.add_to(&mut waiting, order, stream, text),
                }
            };
            tokio::select! { () = room => {}, () = sleep_until(until) => {} }
        }
    }

    fn add_to(&self, waiting: &mut Buffer, order: &TaskOrder, stream: &LogStream, text: &str) {
        let at = now_ms();
        let before = waiting.is_urgent();
        for line in lines(text) {
            let mut text = line.strip_suffix('\r').unwrap_or(line).to_owned();
            let end = log_line_end(&text);
            cut_log_line(&mut text);
            for text in [text].into_iter().chain(end) {
                waiting.add(order, Logged { stream: stream.clone(), at, text });
            }
        }
        if waiting.since.is_none() || waiting.is_urgent() != before {
            waiting.since = waiting.since.or_else(|| Some(Instant::now()));
            self.0.changed.notify_one();
        }
    }

    /// Waits until it is time to send the buffered lines. This method is cancel safe.
    pub(super) async fn due(&self) {
        loop {
            let at = match &*self.0.waiting.lock() {
                waiting if waiting.is_due() => return,
                waiting => waiting.since.map(|since| since + BATCH_TIME),
            };
            match at {
                Some(at) => {
                    tokio::select! { () = sleep_until(at) => {}, () = self.0.changed.notified() => {} }
                }
                None => self.0.changed.notified().await,
            }
        }
    }

    /// Whether lines should be sent now.
    pub(super) fn is_due(&self) -> bool {
        self.0.waiting.lock().is_due()
    }

    /// Removes all buffered lines and returns them as messages for the node.
    pub(super) fn take(&self) -> Vec<Arc<str>> {
        let mut waiting = self.0.waiting.lock();
        waiting.taken += std::mem::take(&mut waiting.bytes);
        waiting.since = None;
        let messages = waiting.attempts.iter_mut().flat_map(|(token, attempt)| attempt.messages(*token));
        messages.map(|message| encode_frame([&ComponentMessage::Log(message)]).into()).collect()
    }

    /// Records that the lines returned by [`Self::take`] were written to the connection.
    pub(super) fn written(&self) {
        let mut waiting = self.0.waiting.lock();
        if waiting.taken == 0 {
            return;
        }
        waiting.taken = 0;
        waiting.full_since = None;
        waiting.attempts.retain(|_, attempt| {
            (attempt.taken, attempt.added_bytes) = (0, 0);
            !attempt.lines.is_empty() || attempt.dropped > 0
        });
        self.0.room.notify_waiters();
    }

    /// Records that the lines returned by [`Self::take`] were lost because the connection broke.
    pub(super) fn lost(&self) {
        let mut waiting = self.0.waiting.lock();
        waiting.taken = 0;
        for attempt in waiting.attempts.values_mut() {
            attempt.dropped += std::mem::take(&mut attempt.taken);
        }
        if waiting.attempts.values().any(|attempt| attempt.dropped > 0) {
            waiting.since = waiting.since.or_else(|| Some(Instant::now()));
        }
        self.0.room.notify_waiters();
    }

    /// Returns the buffered lines of an attempt.
    pub(super) fn waiting(&self, token: u64) -> Vec<Logged> {
        let waiting = self.0.waiting.lock();
        waiting
            .attempts
            .get(&token)
            .map(|attempt| attempt.lines.iter().cloned().collect())
            .unwrap_or_default()
    }
}

impl Buffer {
    fn add(&mut self, order: &TaskOrder, line: Logged) {
        let attempt = self.attempts.entry(order.token).or_insert_with(|| Attempt {
            task_id: order.task_id.clone(),
            lines: VecDeque::new(),
            dropped: 0,
            taken: 0,
            added_bytes: 0,
        });
        attempt.added_bytes = attempt.added_bytes.saturating_add(cost(&line));
        let capacity = if attempt.added_bytes <= BATCH_BYTES { QUIET_BYTES_MAX } else { BYTES_MAX };
        while self.bytes + self.taken + cost(&line) > capacity {
            attempt.dropped += 1;
            match attempt.lines.pop_front() {
                Some(oldest) => self.bytes -= cost(&oldest),
                None => return,
            }
        }
        self.bytes += cost(&line);
        attempt.lines.push_back(line);
    }

    /// Returns the time at which the caller should stop waiting for buffer space, or `None` if `text` fits
    /// now.
    fn room_deadline(&mut self, text: &str) -> Option<Instant> {
        let used = self.bytes + self.taken;
        let most = LOG_LINE_BYTES_MAX + '…'.len_utf8();
        let of_end = |line: &str| log_line_end(line).map_or(0, |end| end.len() + LINE_OVERHEAD);
        let cost: usize = lines(text).map(|line| line.len().min(most) + LINE_OVERHEAD + of_end(line)).sum();
        // Text that exceeds the buffer's capacity would never fit, so an empty buffer accepts text of any
        // size.
        if used == 0 || used + cost <= WAITING_BYTES_MAX {
            return None;
        }
        Some(*self.full_since.get_or_insert_with(Instant::now) + BACKPRESSURE_TIMEOUT)
    }

    fn is_urgent(&self) -> bool {
        self.bytes >= BATCH_BYTES
    }

    fn is_due(&self) -> bool {
        self.since.is_some_and(|since| self.is_urgent() || since.elapsed() >= BATCH_TIME)
    }
}

impl Attempt {
    /// Moves all lines of the attempt into `log` messages for the node. If any lines were dropped, the first
    /// line is a notice that says how many.
    fn messages(&mut self, token: u64) -> Vec<Log> {
        let dropped = std::mem::take(&mut self.dropped);
        if dropped > 0 {
            let at = self.lines.front().map_or_else(now_ms, |line| line.at);
            let text = dropped_log_lines(dropped, "the connection to the node could not take them");
            self.lines.push_front(Logged { stream: LogStream::System, at, text });
        }
        self.taken += self.lines.len() as u64;
        let (mut messages, mut bytes) = (Vec::<Log>::new(), BATCH_BYTES);
        for line in self.lines.drain(..) {
            if bytes >= BATCH_BYTES {
                bytes = 0;
                messages.push(Log { task_id: self.task_id.clone(), token, lines: Vec::new() });
            }
            bytes += cost(&line);
            messages.last_mut().expect("a message was pushed above").lines.push(line);
        }
        messages
    }
}

fn lines(text: &str) -> impl Iterator<Item = &str> {
    text.strip_suffix('\n').unwrap_or(text).split('\n')
}

fn now_ms() -> u64 {
    let now = SystemTime::now().duration_since(SystemTime::UNIX_EPOCH).unwrap_or_default();
    u64::try_from(now.as_millis()).unwrap_or(u64::MAX)
}

fn cost(line: &Logged) -> usize {
    line.text.len() + LINE_OVERHEAD
}

#[cfg(test)]
mod tests {
    use super::*;

    fn order(token: u64) -> TaskOrder {
        let order = format!(r#"{{"taskId":"t{token}","token":{token},"action":"a"}}"#);
        serde_json::from_str(&order).expect("an order")
    }

    fn add(logs: &Logs, token: u64, text: &str) {
        logs.add(&order(token), &LogStream::Stdout, text);
    }

    /// Empties the log buffer and returns the text of each line.
    fn texts(logs: &Logs) -> Vec<String> {
        let messages = logs.take();
        let lines = messages.iter().flat_map(|message| match ComponentMessage::from_line(message) {
            Ok(ComponentMessage::Log(log)) => log.lines,
            other => panic!("no log: {other:?}"),
        });
        lines.map(|line| line.text).collect()
    }

    #[tokio::test(start_paused = true)]
    async fn lines_are_sent_in_batches_without_long_delays() {
        let logs = Logs::default();
        add(&logs, 1, "one\r\ntwo\n");
        add(&logs, 1, "");
        assert!(!logs.is_due());
        let begun = Instant::now();
        logs.due().await;
        assert_eq!(begun.elapsed(), BATCH_TIME);
        assert_eq!(texts(&logs), ["one", "two", ""]);
        assert!(!logs.is_due());
        for _ in 0..8 {
            add(&logs, 1, &"x".repeat(BATCH_BYTES / 8));
        }
        let begun = Instant::now();
        logs.due().await;
        assert_eq!(begun.elapsed(), Duration::ZERO, "a full batch is sent without delay");
    }

    #[tokio::test(start_paused = true)]
    async fn lines_beyond_the_limit_are_dropped_and_counted() {
        let logs = Logs::default();
        let line = "x".repeat(1024 - LINE_OVERHEAD);
        add(&logs, 2, "another attempt keeps its lines");
        for number in 0..1100 {
            add(&logs, 1, &format!("{number:04}{}", &line[4..]));
        }
        let taken = logs.take();
        assert!(taken.iter().map(|message| message.len()).sum::<usize>() < 2 * BYTES_MAX);
        assert!(taken.iter().all(|message| message.len() < 2 * BATCH_BYTES), "a message stays small");
        add(&logs, 1, &line);
        assert_eq!(logs.waiting(1), []);
        logs.written();
        add(&logs, 1, "room again");
        let again = texts(&logs);
        assert!(again[0].starts_with("1 line was dropped here"), "{again:?}");
        assert_eq!(again[1], "room again");
        let lines: Vec<Log> = taken
            .iter()
            .map(|message| match ComponentMessage::from_line(message) {
                Ok(ComponentMessage::Log(log)) => log,
                other => panic!("no log: {other:?}"),
            })
            .collect();
        let first = &lines[0].lines;
        assert!(first[0].text.starts_with("77 lines were dropped here"), "{}", first[0].text);
        assert!(first[1].text.starts_with("0077"), "the oldest lines are dropped first");
        assert_eq!(lines.last().map(|log| log.task_id.as_str()), Some("t2"));
    }

    #[tokio::test(start_paused = true)]
    async fn a_flood_drops_no_line_of_a_quiet_attempt() {
        let logs = Logs::default();
        add(&logs, 1, &"noise\n".repeat(BYTES_MAX / LINE_OVERHEAD));
        logs.take();
        add(&logs, 2, "first\nsecond");
        assert_eq!(texts(&logs), ["first", "second"]);
    }

    #[tokio::test(start_paused = true)]
    async fn a_notice_drops_no_line_of_a_writer_that_waits() {
        use futures::FutureExt;
        let (logs, order, line) = (Logs::default(), order(1), "x".repeat(1024 - LINE_OVERHEAD));
        let fits = |_: &usize| logs.add_when_room(&order, &LogStream::Stdout, &line).now_or_never().is_some();
        let count = (0..2_000).take_while(fits).count();
        add(&logs, 1, "a warning");
        assert_eq!(logs.waiting(1).len(), count + 1);
    }

    #[tokio::test(start_paused = true)]
    async fn lines_lost_with_a_connection_are_counted() {
        let logs = Logs::default();
        add(&logs, 1, "a\nb");
        assert_eq!(texts(&logs), ["a", "b"]);
        logs.lost();
        logs.due().await;
        assert!(texts(&logs)[0].starts_with("2 lines were dropped here"));
        logs.written();
        assert!(!logs.is_due() && logs.take().is_empty());
    }
    #[tokio::test(start_paused = true)]
    async fn a_writer_that_waits_for_the_queue_loses_no_line() {
        let logs = Logs::default();
        let line = "x".repeat(1024 - LINE_OVERHEAD);
        let writer = {
            let logs = logs.clone();
            tokio::spawn(async move {
                for number in 0..5000 {
                    logs.add_when_room(&order(1), &LogStream::Stdout, &format!("{number:04}{}", &line[4..]))
                        .await;
                }
            })
        };
        let mut all = Vec::new();
        while all.len() < 5000 {
            logs.due().await;
            all.extend(texts(&logs));
            // Simulate a connection that is slow but still makes progress.
            tokio::time::sleep(BACKPRESSURE_TIMEOUT / 2).await;
            logs.written();
        }
        writer.await.expect("the writer ends without a panic");
        let in_order =
            all.iter().enumerate().all(|(number, line)| line.starts_with(&format!("{number:04}x")));
        assert!(in_order && all.len() == 5000, "{} lines", all.len());
    }

    #[tokio::test(start_paused = true)]
    async fn a_writer_waits_at_most_ten_seconds_for_a_lost_connection() {
        let logs = Logs::default();
        let begun = Instant::now();
        for _ in 0..3000 {
            logs.add_when_room(&order(1), &LogStream::Stdout, &"x".repeat(1024)).await;
        }
        assert_eq!(begun.elapsed(), BACKPRESSURE_TIMEOUT);
        assert!(texts(&logs)[0].contains("lines were dropped here"));
        logs.written();
        add(&logs, 1, &"x\n".repeat(BYTES_MAX / (LINE_OVERHEAD + 1)));
        let begun = Instant::now();
        logs.add_when_room(&order(1), &LogStream::Stdout, &"x".repeat(1024)).await;
        assert_eq!(begun.elapsed(), BACKPRESSURE_TIMEOUT, "the next batch waits again");
    }

    #[tokio::test]
    async fn a_long_line_keeps_its_end() {
        let (logs, head) = (Logs::default(), "x".repeat(LOG_LINE_BYTES_MAX));
        add(&logs, 1, &format!("{head}ERROR"));
        assert_eq!(texts(&logs), [format!("{head}…"), format!("…{}ERROR", &head[..2043])]);
    }
}
