//! Decides which entries of an earlier run count in its retry. A retry repeats the failure that has ended the function,
//! but no failure that the function has handled with further recorded work.

use std::collections::HashMap;

use crate::wire::journal::{EntryKind, EntryState, JournalEntry};

/// For each branch, the two calls below which an `earlier` entry has the highest `begunAfter`, highest first. Two are
/// enough to find the highest one outside any given fork.
#[derive(Default)]
pub(super) struct EarlierWork(HashMap<String, [Latest; 2]>);

#[derive(Default)]
struct Latest {
    segment: String,
    begun_after: u32,
}

impl EarlierWork {
    pub(super) fn add(&mut self, entry: &JournalEntry) {
        if !entry.earlier || entry.kind == EntryKind::Race {
            return;
        }
        for (branch, segment) in levels(&entry.key) {
            let latest = self.0.entry(branch.to_owned()).or_default();
            let place = usize::from(latest[0].segment != segment);
            if entry.begun_after > latest[place].begun_after {
                latest[place] = Latest { segment: segment.to_owned(), begun_after: entry.begun_after };
            }
            if latest[1].begun_after > latest[0].begun_after {
                latest.swap(0, 1);
            }
        }
    }

    /// Whether the call with this last entry is done again.
    pub(super) fn repeats(&self, last: &JournalEntry) -> bool {
        last.earlier
            && match last.state {
                EntryState::Waiting => true,
                EntryState::Failed | EntryState::Cancelled => !self.has_dependent(last),
                _ => false,
            }
    }

    fn has_dependent(&self, failure: &JournalEntry) -> bool {
        levels(&failure.key).any(|(branch, segment)| {
            let mut latest = self.0.get(branch).into_iter().flatten();
            latest.any(|call| call.segment != segment && call.begun_after >= failure.number)
        })
    }
}

/// The prefix of each branch on the path of a key, with the fork or call that follows it.
fn levels(key: &str) -> impl Iterator<Item = (&str, &str)> {
    let with_prefix = key.split('/').scan(0, |start, segment| {
        let prefix = &key[..*start];
        *start += segment.len() + 1;
        Some((prefix, segment))
    });
    with_prefix.step_by(2)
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
