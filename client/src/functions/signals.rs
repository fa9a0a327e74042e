//! Finds a signal that changed code would lose, because its wait has moved to another key.
//!
//! Unchanged code has reached all recorded calls of a branch when that branch begins a new wait or ends. So a recorded
//! wait that is still unreached then proves a change, whatever the timing of other branches.

use std::collections::{BTreeMap, BTreeSet, HashMap};

use super::engine::Exit;
use crate::wire::journal::{EntryKind, EntryState, JournalEntry, NewEntry};

#[derive(Default)]
pub(super) struct Signals {
    /// The keys of the unreached waits that have taken a signal or still can, by the signal's name.
    unreached: HashMap<String, BTreeSet<String>>,
    /// The key of this execution's last new wait for each name that has unreached waits.
    new_waits: BTreeMap<String, String>,
    /// The prefixes of the branches that may still reach their waits, and whether each belongs to a race.
    branches: HashMap<String, bool>,
    /// From the first call on, a new entry is this execution's own, or ends a wait.
    has_begun: bool,
}

impl Signals {
    pub(super) fn add(&mut self, entry: &JournalEntry) {
        if entry.kind != EntryKind::Signal {
            return;
        }
        let is_open = entry.state == EntryState::Waiting && !entry.earlier;
        if !is_open && entry.state != EntryState::Completed {
            self.forget(&entry.key);
        } else if !self.has_begun {
            self.unreached.entry(name_of(&entry.key).to_owned()).or_default().insert(entry.key.clone());
        }
    }

    pub(super) fn reach(&mut self, key: &str) {
        self.has_begun = true;
        self.forget(key);
    }

    pub(super) fn forget(&mut self, key: &str) {
        if let Some(keys) = self.unreached.get_mut(name_of(key)) {
            keys.remove(key);
        }
    }

    /// Must be called for all branches of a fork before the first one begins.
    pub(super) fn expect_branch(&mut self, prefix: String, is_racing: bool) {
        self.branches.insert(prefix, is_racing);
    }

    /// Must be called before a new wait of any kind is written.
    pub(super) fn begin_wait(&mut self, prefix: &str, wait: &NewEntry) -> Option<Exit> {
        let name = name_of(&wait.key);
        if wait.kind == EntryKind::Signal
            && let Some(keys) = self.unreached.get(name).filter(|keys| !keys.is_empty())
        {
            let may_be_reached = |old: &str| {
                sibling_of(old, &wait.key).is_some_and(|branch| self.branches.contains_key(branch))
            };
            if let Some(old) = keys.iter().find(|old| !may_be_reached(old)) {
                return Some(moved(old, &wait.key));
            }
            self.new_waits.insert(name.to_owned(), wait.key.clone());
        }
        // The race may end before this wait does.
        if self.branches.get(prefix) == Some(&true) { self.end_branch(prefix) } else { None }
    }

    pub(super) fn end_branch(&mut self, prefix: &str) -> Option<Exit> {
        self.branches.remove(prefix);
        self.new_waits.iter().find_map(|(name, new)| {
            let old = self.unreached[name].iter().find(|old| old.starts_with(prefix))?;
            Some(moved(old, new))
        })
    }
}

fn name_of(key: &str) -> &str {
    let segment = key.rsplit_once('/').map_or(key, |(_, segment)| segment);
    segment.split_once(['#', '[']).map_or(segment, |(name, _)| name)
}

/// The prefix of the branch with `old`, if the two keys are in different branches of one fork.
fn sibling_of<'a>(old: &'a str, new: &str) -> Option<&'a str> {
    let index = old.split('/').zip(new.split('/')).position(|(one, other)| one != other)?;
    let (end, _) = old.match_indices('/').nth(index)?;
    (index % 2 == 1).then(|| &old[..=end])
}

fn moved(old: &str, new: &str) -> Exit {
    let message = format!(
        "{old} is no longer reached, so the new wait {new} would miss its signal: \
         deploy code that keeps the old wait, and resume the run"
    );
    Exit::Diverged { key: old.to_owned(), message }
}
