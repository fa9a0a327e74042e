//! The progress of the follower: up to which event it has read, what the state has recorded, and when to
//! record more.

use std::{collections::BTreeMap, time::Duration};

use orc_domain::{Followed, Recorded, SkippedStartCause, SkippedStarts, Text, WorkflowName};
use tokio::time::Instant;

/// Delay before progress is recorded after an event had a consequence: a run or a step that received it. A
/// new leader repeats the events of this time.
const RECORD_AFTER: Duration = Duration::from_millis(200);
/// The same delay if no event had a consequence.
const RECORD_IDLE_AFTER: Duration = Duration::from_secs(5);
/// Events after which progress is recorded without delay.
const AHEAD_MAX: u64 = 10_000;

pub(super) struct Progress {
    /// The position recorded in the state.
    recorded: Followed,
    /// The last event that was read.
    at: Followed,
    /// The last event that was read and ends a log entry. Only such positions are recorded.
    entry_end: Followed,
    /// When progress was first made that is not recorded.
    ahead_since: Option<Instant>,
    /// When the first consequence occurred that is not recorded.
    urgent_since: Option<Instant>,
    skipped: BTreeMap<(WorkflowName, Text, SkippedStartCause), SkippedStarts>,
}

impl Progress {
    /// A position at the end of a log entry.
    pub(super) fn at_entry_end(recorded: Followed, at: Followed) -> Progress {
        Progress {
            recorded,
            at,
            entry_end: at,
            ahead_since: None,
            urgent_since: None,
            skipped: BTreeMap::new(),
        }
    }

    /// A position that may be within a log entry.
    pub(super) fn inside_entry(recorded: Followed, at: Followed) -> Progress {
        Progress { entry_end: recorded, ..Progress::at_entry_end(recorded, at) }
    }

    pub(super) fn at(&self) -> Followed {
        self.at
    }

    /// Records that an event was read.
    pub(super) fn advance(&mut self, event: &Recorded) {
        if event.rev > self.at.rev {
            self.mark_entry_end();
        }
        self.at = Followed { seq: event.seq, rev: event.rev };
    }

    /// Marks the last event as the end of its log entry.
    pub(super) fn mark_entry_end(&mut self) {
        self.entry_end = self.at;
        if self.entry_end > self.recorded {
            self.ahead_since.get_or_insert_with(Instant::now);
        }
    }

    /// Continues at another position.
    pub(super) fn jump_to(&mut self, at: Followed) {
        self.at = at;
        self.mark_entry_end();
    }

    /// Requires that progress is recorded soon.
    pub(super) fn record_soon(&mut self) {
        self.urgent_since.get_or_insert_with(Instant::now);
    }

    /// Adds a report of events that started no runs; reports with the same cause are merged.
    pub(super) fn skip(&mut self, skipped: Option<SkippedStarts>) {
        let Some(skipped) = skipped else { return };
        let key = (skipped.workflow.clone(), skipped.trigger.clone(), skipped.cause);
        let count = self.skipped.get(&key).map_or(0, |known| known.count);
        let count = count.saturating_add(skipped.count);
        self.skipped.insert(key, SkippedStarts { count, ..skipped });
    }

    /// When progress must be recorded. While `idle`, without triggers and waiting steps, only consequences
    /// require it.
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

    /// The position and reports to record, which then count as recorded.
    pub(super) fn take_unrecorded(&mut self) -> Option<(Followed, Vec<SkippedStarts>)> {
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

    fn position(seq: u64, rev: u64) -> Followed {
        Followed { seq, rev }
    }

    #[test]
    fn only_the_end_of_a_log_entry_is_recorded() {
        let mut progress = Progress::at_entry_end(position(2, 1), position(2, 1));
        progress.advance(&event(3, 5));
        progress.record_soon();
        assert_eq!((progress.due(false), progress.take_unrecorded()), (None, None), "the record may go on");
        progress.advance(&event(4, 5));
        assert_eq!((progress.due(false), progress.take_unrecorded()), (None, None), "it does");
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
