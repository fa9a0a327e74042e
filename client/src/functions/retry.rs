//! Decides which entries of an earlier run count in its retry. A retry repeats the failure that has ended the function,
//! but no failure that the function has handled with further recorded work, and no step that has had its effects.

use std::collections::{HashMap, HashSet};

use super::RESULT_TOO_LARGE;
use super::keys::{forks_above, levels};
use crate::wire::codes;
use crate::wire::journal::{EntryKind, EntryState, JournalEntry};

#[derive(Default)]
pub(super) struct EarlierWork {
    /// For each branch, its `earlier` entries.
    latest: HashMap<String, LatestCalls>,
    /// For each fork, the branches with a failed call.
    failed: HashMap<String, HashSet<String>>,
    /// For each fork, the branches with a cancelled call.
    cancelled: HashMap<String, HashSet<String>>,
    /// For each fork, the branches that have taken a signal.
    signalled: HashMap<String, HashSet<String>>,
    /// The numbers of the races that a cancel has decided.
    cancelled_races: HashSet<u32>,
    /// The keys of the steps with effects.
    started: HashSet<String>,
}

/// The two calls of a branch in or below which an entry has the highest `begunAfter`, highest first. Two are enough to
/// find the highest one outside any given fork.
#[derive(Default)]
pub(super) struct LatestCalls([Latest; 2]);

#[derive(Default)]
struct Latest {
    segment: String,
    begun_after: u32,
}

impl EarlierWork {
    pub(super) fn add(&mut self, entry: &JournalEntry) {
        let branches = match (&entry.kind, &entry.state) {
            _ if !entry.earlier => return,
            (EntryKind::Race, _) => return self.add_race(entry),
            (_, EntryState::Failed) => Some(&mut self.failed),
            (_, EntryState::Cancelled) => Some(&mut self.cancelled),
            (EntryKind::Signal, EntryState::Completed) => Some(&mut self.signalled),
            _ => None,
        };
        if let Some(branches) = branches {
            for (fork, position) in forks_above(&entry.key) {
                branches.entry(fork.to_owned()).or_default().insert(position.to_owned());
            }
        }
        if entry.state == EntryState::Started {
            self.started.insert(entry.key.clone());
        }
        for (branch, segment) in levels(&entry.key) {
            self.latest.entry(branch.to_owned()).or_default().add(segment, entry.begun_after);
        }
    }

    /// Whether a retry may take the winner of a recorded race further than it got before.
    pub(super) fn may_continue(&self, race: &JournalEntry) -> bool {
        let winner = race.value.as_ref().map_or("", |position| position.get());
        let mut stopped =
            [&self.failed, &self.cancelled].into_iter().filter_map(|forks| forks.get(&race.key));
        race.earlier && stopped.any(|branches| branches.contains(winner))
    }

    fn add_race(&mut self, race: &JournalEntry) {
        let winner = race.value.as_ref().map_or("", |position| position.get());
        // A signal that a loser has returned to the run would arrive twice.
        if self.cancelled.get(&race.key).is_some_and(|branches| branches.contains(winner))
            && self.signalled.get(&race.key).into_iter().flatten().all(|position| position == winner)
        {
            self.cancelled_races.insert(race.number);
        }
    }

    /// Whether the call with this last entry is done again.
    pub(super) fn repeats(&self, last: &JournalEntry) -> bool {
        last.earlier
            && last.error.as_ref().is_none_or(|error| !self.has_lost_result(&last.key, &error.code))
            && match last.state {
                EntryState::Waiting => true,
                EntryState::Failed | EntryState::Cancelled => !self.has_dependent(last),
                _ => self.cancelled_races.contains(&last.number) && !self.has_dependent(last),
            }
    }

    /// Whether a step has had its effects, and has failed only because its result could not be recorded.
    pub(super) fn has_lost_result(&self, key: &str, code: &str) -> bool {
        self.started.contains(key) && matches!(code, codes::INVALID_OUTPUT | RESULT_TOO_LARGE)
    }

    fn has_dependent(&self, failure: &JournalEntry) -> bool {
        levels(&failure.key).any(|(branch, segment)| {
            self.latest.get(branch).is_some_and(|latest| latest.beside(segment) >= failure.number)
        })
    }
}

impl LatestCalls {
    pub(super) fn add(&mut self, segment: &str, begun_after: u32) {
        let place = usize::from(self.0[0].segment != segment);
        if begun_after > self.0[place].begun_after {
            self.0[place] = Latest { segment: segment.to_owned(), begun_after };
        }
        if self.0[1].begun_after > self.0[0].begun_after {
            self.0.swap(0, 1);
        }
    }

    /// The highest `begunAfter` outside this call.
    pub(super) fn beside(&self, segment: &str) -> u32 {
        self.0[usize::from(self.0[0].segment == segment)].begun_after
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::wire::Timestamp;

    fn earlier(key: &str, state: EntryState, begun_after: u32) -> JournalEntry {
        let kind = if key.starts_with("race") { EntryKind::Race } else { EntryKind::Step };
        let mut entry = JournalEntry::new(5, key, kind, state, Timestamp(0));
        (entry.earlier, entry.begun_after) = (true, begun_after);
        entry
    }

    #[test]
    fn a_failure_is_repeated_unless_later_work_may_have_seen_it() {
        let table: [(&[(&str, u32)], bool); 8] = [
            (&[], true),
            (&[("f#0/1/b#0", 4)], true),
            (&[("f#0/1/b#0", 5)], false),
            (&[("f#0/2/b#0", 9), ("f#0/[k]/b#0", 9)], true),
            (&[("b#0", 5)], false),
            (&[("g#0/1/b#0", 5), ("f#0/2/b#0", 8), ("f#0/2/b#1", 9)], false),
            (&[("f#0/2/b#0", 9), ("b#0", 2), ("c#0", 6)], false),
            (&[("race#0", 9)], true),
        ];
        for (others, is_repeated) in table {
            let (mut work, failure) = (EarlierWork::default(), earlier("f#0/1/a#0", EntryState::Failed, 3));
            work.add(&failure);
            for (key, begun_after) in others {
                work.add(&earlier(key, EntryState::Completed, *begun_after));
            }
            assert_eq!(work.repeats(&failure), is_repeated, "{others:?}");
        }
    }
}
