//! Collects the transcript of an attempt, shortens its events for the log, and stores it as an artifact.

use std::collections::VecDeque;
use std::sync::{Arc, Mutex, MutexGuard, PoisonError};
use std::time::{SystemTime, UNIX_EPOCH};

use orc_client::wire::{LogStream, Millis, Timestamp};
use orc_client::{TaskCtx, Upload};
use orc_internal::{
    redaction::End,
    transcript::{self, Entry, Event},
};
use tokio::time::Instant;

use crate::cut;
use crate::masks::Masks;
use crate::redaction::Redaction;
use crate::store_outage::in_spare_time;

const TEXT_BYTES_MAX: usize = 64 * 1024;
/// A long transcript keeps its beginning and its end.
const HEAD_BYTES_MAX: usize = transcript::BYTES_MAX / 4;
const TAIL_BYTES_MAX: usize = transcript::BYTES_MAX / 2;

/// Clones share the events.
#[derive(Clone)]
pub(super) struct Transcript {
    ctx: TaskCtx,
    pub(super) redaction: Redaction,
    lines: Arc<Mutex<Lines>>,
}

#[derive(Default)]
struct Lines {
    head: String,
    tail: VecDeque<String>,
    tail_bytes: usize,
    dropped_count: u64,
    is_stored: bool,
    has_new_result: bool,
    active_at: Option<Instant>,
}

impl Transcript {
    pub(super) fn new(ctx: &TaskCtx, credentials: &[(String, String)]) -> Self {
        Self {
            ctx: ctx.clone(),
            redaction: Redaction::with_credentials(ctx, credentials).with_masks(Some(Masks::in_memory(ctx))),
            lines: Arc::default(),
        }
    }

    /// Adds an event, and logs it.
    pub(super) fn record(&self, event: Event) {
        self.ctx.log(self.add(None, event));
    }

    /// Adds an event, and returns its text for the log. `parent` is the call that has started a subagent.
    pub(super) fn add(&self, parent: Option<&str>, mut event: Event) -> String {
        if let Event::ToolCall { input, .. } = &mut event {
            // Only texts are searched below, and a masked value may be a number.
            let given = input.take();
            if self.redaction.masks().and_then(Masks::refusal).is_none() {
                *input = self.redaction.data_without_masks(given);
            }
        }
        event.map_texts(&|text| cut::head(&self.redaction.line(&text, End::Complete), TEXT_BYTES_MAX));
        let (text, is_result) = (for_log(&event), matches!(event, Event::ToolResult { .. }));
        let mut entry = Entry::new(now(), event);
        entry.parent = parent.map(str::to_owned);
        let mut lines = self.lines();
        lines.push(entry.to_line());
        lines.has_new_result |= is_result;
        if parent.is_some() { format!("  | {}", text.replace('\n', "\n  | ")) } else { text }
    }

    /// Notes that the agent is not idle.
    pub(super) fn touch(&self) {
        self.lines().active_at = Some(Instant::now());
    }

    pub(super) fn active_at(&self) -> Instant {
        self.lines().active_at.unwrap_or_else(Instant::now)
    }

    /// Whether a tool call has ended since the last call of this method.
    pub(super) fn take_new_result(&self) -> bool {
        std::mem::take(&mut self.lines().has_new_result)
    }

    /// Replaces the attempt's artifact. A failure is only logged, because it must not discard paid work.
    pub(super) async fn store(&self) {
        let ctx = &self.ctx;
        let Some(client) = ctx.client().filter(|_| ctx.run_id().is_some() && !ctx.is_lost()) else { return };
        let Some(text) = self.lines().take_unstored() else { return };
        let name = format!("{}{}.{}", transcript::NAME_PREFIX, ctx.attempt(), ctx.token());
        let (upload, store) = (Upload::artifact(ctx.task_id(), ctx.token(), &name), client.artifacts());
        let open = || futures::stream::iter([Ok(transcript::archive(&name, &text).into())]);
        if let Err(error) = ctx.alive_while(in_spare_time(ctx, Box::pin(store.upload(&upload, open)))).await {
            self.lines().is_stored = false;
            ctx.log_to(
                &LogStream::System,
                format!("Warning: the transcript was not stored: {}", error.message),
            );
        }
    }

    fn lines(&self) -> MutexGuard<'_, Lines> {
        self.lines.lock().unwrap_or_else(PoisonError::into_inner)
    }
}

impl Lines {
    fn push(&mut self, line: String) {
        (self.is_stored, self.active_at) = (false, Some(Instant::now()));
        if self.tail.is_empty() && self.head.len() + line.len() <= HEAD_BYTES_MAX {
            return self.head.push_str(&line);
        }
        self.tail_bytes += line.len();
        self.tail.push_back(line);
        while self.tail_bytes > TAIL_BYTES_MAX
            && let Some(dropped) = self.tail.pop_front()
        {
            self.tail_bytes -= dropped.len();
            self.dropped_count += 1;
        }
    }

    fn take_unstored(&mut self) -> Option<String> {
        if std::mem::replace(&mut self.is_stored, true) {
            return None;
        }
        let mut all = self.head.clone();
        if self.dropped_count > 0 {
            let text = format!(
                "{} events are left out here, because the transcript is too long",
                self.dropped_count
            );
            all += &Entry::new(now(), Event::Notice { text }).to_line();
        }
        all.extend(self.tail.iter().map(String::as_str));
        Some(all)
    }
}

fn for_log(event: &Event) -> String {
    let text = event.to_string();
    let (lines_max, bytes_max) = match event {
        Event::ToolCall { .. } => (20, 2048),
        Event::ToolResult { .. } => (5, 512),
        // The script has logged its output itself.
        Event::Check { .. } => return text.lines().next().unwrap_or_default().to_owned(),
        _ => return text,
    };
    let end = text.match_indices('\n').nth(lines_max - 1).map_or(bytes_max, |(at, _)| at.min(bytes_max));
    cut::head(&text, end)
}

fn now() -> Timestamp {
    Timestamp(Millis::from(SystemTime::now().duration_since(UNIX_EPOCH).unwrap_or_default()).0)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_long_transcript_loses_its_middle_and_is_an_ordinary_archive() {
        let mut lines = Lines::default();
        for number in 0..10 {
            lines.push(format!("{number}{}\n", "x".repeat(1_000_000)));
        }
        let archive = transcript::archive("a", &lines.take_unstored().unwrap());
        let mut archive = tar::Archive::new(archive.as_slice());
        let text = std::io::read_to_string(archive.entries().unwrap().next().unwrap().unwrap()).unwrap();
        assert_eq!(String::from_iter(text.lines().map(|line| &line[..1])), "01{6789");
        assert!(text.contains("4 events are left out"));
    }
}
