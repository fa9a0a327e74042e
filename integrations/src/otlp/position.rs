//! Tracks how far the exporter has read the event log, and saves that position for the next leader.

use std::time::Duration;

use orc_client::wire::trace::POSITION_KEY;
use tokio::time::Instant;

use crate::source::Source;

/// After a change of leader, the runs of about this period are exported again.
const SAVE_EVERY: Duration = Duration::from_secs(5);
/// Saving is an event itself, so events that end no run cause a save only when there are this many.
const UNSAVED_EVENTS_MAX: u64 = 10_000;

pub(super) struct Position {
    seq: u64,
    saved_seq: u64,
    needs_saving: bool,
    save_after: Instant,
}

impl Position {
    /// A cluster without a saved position starts at its newest event, so old runs are not exported.
    pub(super) fn load(source: &impl Source) -> Self {
        let last_seq = source.last_seq();
        let saved = source.key(POSITION_KEY).and_then(|entry| entry.value.get().parse::<u64>().ok());
        let seq = saved.unwrap_or(u64::MAX).min(last_seq);
        Position { seq, saved_seq: seq, needs_saving: saved != Some(seq), save_after: Instant::now() }
    }

    pub(super) fn seq(&self) -> u64 {
        self.seq
    }

    pub(super) fn advance(&mut self, seq: u64, passes_runs: bool) {
        self.seq = seq;
        self.needs_saving |= passes_runs || seq.saturating_sub(self.saved_seq) >= UNSAVED_EVENTS_MAX;
    }

    /// A save that fails is repeated later. Until then, a new leader would export more runs again.
    pub(super) async fn save_if_due(&mut self, source: &impl Source) {
        if !self.needs_saving || Instant::now() < self.save_after {
            return;
        }
        if source.set_key(POSITION_KEY, self.seq.to_string()).await {
            (self.saved_seq, self.needs_saving) = (self.seq, false);
        }
        self.save_after = Instant::now() + SAVE_EVERY;
    }
}
