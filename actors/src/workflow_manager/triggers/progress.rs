//! Tracks how far the triggers have read the event log, and decides when to record that position in the
//! state.

use std::{collections::BTreeMap, time::Duration};

use orc_domain::{EventCursor, Recorded, SkippedStartCause, SkippedStarts, Text, WorkflowName};
use tokio::time::Instant;

/// Once an event has started a run or woken a step, the read position is recorded within this time. After a
/// leader change, all events past the recorded position are handled again.
const RECORD_AFTER: Duration = Duration::from_millis(200);
/// How soon the position is recorded if no event has started a run or woken a step.
const RECORD_IDLE_AFTER: Duration = Duration::from_secs(5);
/// The position is recorded immediately once it is this many events ahead of the last recorded position.
const AHEAD_MAX: u64 = 10_000;

pub(super) struct Progress {
    /// The position recorded in the state.
    recorded: EventCursor,
    /// The last event that was read.
    at: EventCursor,
    /// The end of the most recent log entry whose events have all been read. Progress is recorded only at the
    /// end of a log entry.
    entry_end: EventCursor,
    /// When reading first moved past the recorded position.
    ahead_since: Option<Instant>,
    /// When `record_soon` was first called since progress was last recorded.
    urgent_since: Option<Instant>,
    skipped: BTreeMap<(WorkflowName, Text, SkippedStartCause), SkippedStarts>,
}

impl Progress {
    /// Starts at a position that is the end of a log entry.
    pub(super) fn at_entry_end(recorded: EventCursor, at: EventCursor) -> Progress {
        Progress {
            recorded,
            at,
            entry_end: at,
            ahead_since: None,
            urgent_since: None,
            skipped: BTreeMap::new(),
        }
    }

    /// Starts at a position that may be in the middle of a log entry.
    pub(super) fn inside_entry(recorded: EventCursor, at: EventCursor) -> Progress {
        Progress { entry_end: recorded, ..Progress::at_entry_end(recorded, at) }
    }

    pub(super) fn at(&self) -> EventCursor {
        self.at
    }

    /// Moves the position to an event that has just been read.
    pub(super) fn advance(&mut self, event: &Recorded) {
        if event.rev > self.at.rev {
            self.mark_entry_end();
        }
        self.at = EventCursor { seq: event.seq, rev: event.rev };
    }

    /// Marks the last event as the end of its log entry.
    pub(super) fn mark_entry_end(&mut self) {
        self.entry_end = self.at;
        if self.entry_end > self.recorded {
            self.ahead_since.get_or_insert_with(Instant::now);
        }
    }

    pub(super) fn jump_to(&mut self, at: EventCursor) {
        self.at = at;
        self.mark_entry_end();
    }

    /// Requests that progress be recorded within `RECORD_AFTER`.
    pub(super) fn record_soon(&mut self) {
        self.urgent_since.get_or_insert_with(Instant::now);
    }

    /// Adds a report of skipped runs. Reports with the same trigger and cause are merged.
    pub(super) fn skip(&mut self, skipped: Option<SkippedStarts>) {
        let Some(skipped) = skipped else { return };
        let key = (skipped.workflow.clone(), skipped.trigger.clone(), skipped.cause);
        let count = self.skipped.get(&key).map_or(0, |known| known.count);
        let count = count.saturating_add(skipped.count);
        self.skipped.insert(key, SkippedStarts { count, ..skipped });
    }

    /// Returns the time at which progress must be recorded. `idle` means that there are no triggers or
    /// waiting steps. Progress is then recorded only if `record_soon` was called.
    pub(super) fn due(&self, idle: bool) -> Option<Instant> {
        if self.entry_end <= self.recorded {
            return None;
        }
        let ahead_since = self.ahead_since.filter(|_| !idle).map(|since| {
            if self.entry_end.seq - self.recorded.seq >= AHEAD_MAX {
                since
            } else {
                since + RECORD_IDLE_AFTER
            }
        });
        let urgent_since = self.urgent_since.map(|since| since + RECORD_AFTER);
        urgent_since.into_iter().chain(ahead_since).min()
    }

    /// Returns the position and the reports that have not been recorded yet, and marks them as recorded.
    pub(super) fn take_unrecorded(&mut self) -> Option<(EventCursor, Vec<SkippedStarts>)> {
        if self.entry_end <= self.recorded {
            return None;
        }
        (self.recorded, self.ahead_since, self.urgent_since) = (self.entry_end, None, None);
        let mut skipped: Vec<SkippedStarts> = std::mem::take(&mut self.skipped).into_values().collect();
        if skipped.len() > SkippedStarts::MAX {
            tracing::warn!(
                left_out = skipped.len() - SkippedStarts::MAX,
                "too many reports of runs that were not started"
            );
            skipped.truncate(SkippedStarts::MAX);
        }
        Some((self.entry_end, skipped))
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use orc_domain::{Event, RunId, Timestamp};
    use uuid::Uuid;

    fn event(seq: u64, rev: u64) -> Recorded {
        Recorded { seq, rev, at: Timestamp(0), event: Event::RunStarted { run: RunId(Uuid::nil()) } }
    }

    fn position(seq: u64, rev: u64) -> EventCursor {
        EventCursor { seq, rev }
    }

    #[test]
    fn only_the_end_of_a_log_entry_is_recorded() {
        let mut progress = Progress::at_entry_end(position(2, 1), position(2, 1));
        progress.advance(&event(3, 5));
        progress.record_soon();
        assert_eq!(
            (progress.due(false), progress.take_unrecorded()),
            (None, None),
            "the log entry may have more events"
        );
        progress.advance(&event(4, 5));
        assert_eq!(
            (progress.due(false), progress.take_unrecorded()),
            (None, None),
            "the log entry is still incomplete"
        );
        progress.advance(&event(5, 6));
        assert_eq!(progress.take_unrecorded(), Some((position(4, 5), vec![])));
        progress.mark_entry_end();
        assert_eq!(progress.take_unrecorded(), Some((position(5, 6), vec![])));
        assert_eq!(progress.take_unrecorded(), None);
    }

    #[test]
    fn progress_is_not_recorded_without_triggers() {
        let mut progress = Progress::at_entry_end(position(0, 0), position(0, 0));
        progress.advance(&event(1, 1));
        progress.mark_entry_end();
        assert_eq!(progress.due(true), None);
        let later = progress.due(false).expect("the next report is due in some seconds");
        progress.record_soon();
        assert!(progress.due(true).is_some_and(|soon| soon < later));
    }
}
