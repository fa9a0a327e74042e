//! Finds the calls that a function makes again in a retry of its run. The libraries decide that by the rules of
//! `docs/reference/journal.md`, and the gateway must know it beforehand to refuse a retry that would repeat effects.

use std::collections::{BTreeMap, BTreeSet};

use orc_domain::{Awaited, EntryKind, EntryState, JournalEntry, RunId, Step};

use crate::{Gateway, http::problem::Refusal};

impl Gateway {
    /// Returns the earlier child runs of those calls.
    pub(super) async fn repeated_calls(&self, step: &Step) -> Result<BTreeSet<RunId>, Refusal> {
        let Some(journal) = &step.journal else { return Ok(BTreeSet::new()) };
        let (mut entries, mut after) = (Vec::new(), 0);
        // A function cannot go on without its entries, and then repeats nothing.
        while let Some(page) = self.journal_entries(journal, after).await?
            && let Some(((_, last), _)) = page.last()
        {
            after = *last;
            entries.extend(page.iter().map(|((_, number), entry)| (*number, JournalEntry::clone(entry))));
        }
        Ok(repeated(&entries))
    }
}

fn repeated(entries: &[(u32, JournalEntry)]) -> BTreeSet<RunId> {
    let (mut calls, mut last, mut winners) = (BTreeMap::new(), BTreeMap::new(), BTreeMap::new());
    for (place, (_, entry)) in entries.iter().enumerate() {
        let key = &*entry.name.key;
        last.insert(key, place);
        match (&entry.state, entry.name.kind) {
            (EntryState::Waiting(Awaited::Call { run, .. }), _) => _ = calls.insert(key, *run),
            (EntryState::Completed(winner), EntryKind::Race) => _ = winners.insert(key, winner.as_str()),
            _ => {}
        }
    }
    let has_lost_race = |key: &str| {
        key.match_indices('/').any(|(end, _)| {
            winners.get(&key[..end]).is_some_and(|winner| key[end + 1..].split('/').next() != Some(winner))
        })
    };
    let is_repeated = |key: &str| match &entries[last[key]..] {
        [
            (number, JournalEntry { state: EntryState::Failed(_) | EntryState::Cancelled(_), .. }),
            later @ ..,
        ] => !later.iter().any(|(_, entry)| depends_on(entry, *number, key)),
        [(_, JournalEntry { state: EntryState::Waiting(_), .. }), ..] => true,
        _ => false,
    };
    calls.into_iter().filter(|(key, _)| is_repeated(key) && !has_lost_race(key)).map(|(_, run)| run).collect()
}

/// Whether the function has written `entry` after it had seen the failure with this number and key.
fn depends_on(entry: &JournalEntry, number: u32, key: &str) -> bool {
    // Every second segment of a key is the position of a branch.
    let is_in_other_branch = || {
        let mut segments = key.split('/').zip(entry.name.key.split('/'));
        segments.position(|(own, other)| own != other).is_some_and(|place| place % 2 == 1)
    };
    entry.name.kind != EntryKind::Race && entry.name.begun_after >= number && !is_in_other_branch()
}
