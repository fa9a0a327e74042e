//! Iterates over sorted database keys. Key ranges can be combined by union and intersection.

use std::ops::Bound;

use rocksdb::{DB, DBRawIteratorWithThreadMode, ReadOptions, Snapshot};

use super::view::Range;

/// The maximum number of keys that one walk examines.
pub const STEPS_MAX: usize = 50_000;

/// An ascending or descending iterator over a range of keys with a common prefix. It returns the keys without
/// the prefix.
pub struct Branch<'a> {
    keys: DBRawIteratorWithThreadMode<'a, DB>,
    prefix: Vec<u8>,
    forward: bool,
}

impl<'a> Branch<'a> {
    /// Creates an iterator that is positioned at its first key.
    pub fn new(
        snapshot: &'a Snapshot<'_>,
        prefix: Vec<u8>,
        bounds: Range<Vec<u8>>,
        forward: bool,
    ) -> Branch<'a> {
        let with = |key: &[u8]| [&prefix, key].concat();
        // Appending a zero byte to a key gives the next possible key.
        let after = |key: &[u8]| [&prefix, key, &[0]].concat();
        let mut end = prefix.clone();
        *end.last_mut().expect("a prefix is never empty") += 1; // this status or letter is never 255
        let lower = match &bounds.0 {
            Bound::Included(key) => with(key),
            Bound::Excluded(key) => after(key),
            Bound::Unbounded => prefix.clone(),
        };
        let upper = match &bounds.1 {
            Bound::Included(key) => after(key),
            Bound::Excluded(key) => with(key),
            Bound::Unbounded => end,
        };
        let mut options = ReadOptions::default();
        let lower = lower.min(upper.clone());
        options.set_iterate_range(lower..upper);
        let mut keys = snapshot.raw_iterator_opt(options);
        if forward {
            keys.seek_to_first();
        } else {
            keys.seek_to_last();
        }
        Branch { keys, prefix, forward }
    }

    /// The current key; `None` at the end.
    fn current(&self) -> Option<&[u8]> {
        self.keys.key().map(|key| &key[self.prefix.len()..])
    }

    fn advance(&mut self) {
        if self.forward {
            self.keys.next();
        } else {
            self.keys.prev();
        }
    }

    /// Moves to a key or, if it does not exist, to the next one.
    fn seek(&mut self, key: &[u8]) {
        let whole = [&self.prefix, key].concat();
        if self.forward {
            self.keys.seek(whole);
        } else {
            self.keys.seek_for_prev(whole);
        }
    }
}

/// Whether `one` comes before `other` in the direction of the walk.
fn is_before(forward: bool, one: &[u8], other: &[u8]) -> bool {
    if forward { one < other } else { one > other }
}

/// The union of several branches.
struct Merged<'a>(Vec<Branch<'a>>);

impl Merged<'_> {
    fn current(&self, forward: bool) -> Option<&[u8]> {
        let keys = self.0.iter().filter_map(Branch::current);
        if forward { keys.min() } else { keys.max() }
    }

    /// Moves past a key, and returns its value.
    fn take(&mut self, key: &[u8]) -> Vec<u8> {
        let mut value = Vec::new();
        for branch in self.0.iter_mut().filter(|branch| branch.current() == Some(key)) {
            value = branch.keys.value().unwrap_or_default().to_vec();
            branch.advance();
        }
        value
    }

    fn seek(&mut self, forward: bool, key: &[u8]) {
        let is_behind =
            |branch: &Branch<'_>| branch.current().is_some_and(|current| is_before(forward, current, key));
        for branch in self.0.iter_mut().filter(|branch| is_behind(branch)) {
            branch.seek(key);
        }
    }
}

/// A key without its prefix, and its value.
pub type Entry = (Vec<u8>, Vec<u8>);

/// Iterates over the intersection of several parts. Each part is a union of key ranges.
pub struct Walk<'a> {
    parts: Vec<Merged<'a>>,
    forward: bool,
    steps: usize,
    stopped_at: Option<Vec<u8>>,
}

impl<'a> Walk<'a> {
    /// A key belongs to a part if any branch of that part contains it.
    pub fn new(parts: Vec<Vec<Branch<'a>>>, forward: bool) -> Walk<'a> {
        Walk { parts: parts.into_iter().map(Merged).collect(), forward, steps: 0, stopped_at: None }
    }

    /// Returns the next key that all parts contain, with its value from the first part. Returns `None` at the
    /// end, or when the step limit is reached.
    pub fn next(&mut self) -> Result<Option<Entry>, rocksdb::Error> {
        let forward = self.forward;
        let Some(mut wanted) = self.parts.first().and_then(|part| part.current(forward)).map(<[u8]>::to_vec)
        else {
            return self.end();
        };
        let mut agreed = 0;
        for place in (0..self.parts.len()).cycle() {
            let part = &mut self.parts[place];
            part.seek(forward, &wanted);
            let Some(found) = part.current(forward) else { return self.end() };
            if found == wanted {
                agreed += 1;
            } else {
                let not_in_all = std::mem::replace(&mut wanted, found.to_vec());
                agreed = 1;
                self.steps += 1;
                if self.is_exhausted() {
                    self.stopped_at = Some(not_in_all);
                    return Ok(None);
                }
            }
            if agreed == self.parts.len() {
                break;
            }
        }
        self.steps += 1;
        let value = self.parts[0].take(&wanted);
        Ok(Some((wanted, value)))
    }

    /// Whether the walk has reached its limit of steps.
    pub fn is_exhausted(&self) -> bool {
        self.steps >= STEPS_MAX
    }

    /// The last key that was examined, if the walk stopped at its step limit.
    pub fn stopped_at(&self) -> Option<&[u8]> {
        self.stopped_at.as_deref()
    }

    /// Checks why an iterator stopped, because a RocksDB error looks like the end of the keys.
    fn end(&self) -> Result<Option<Entry>, rocksdb::Error> {
        let branches = self.parts.iter().flat_map(|part| &part.0);
        branches.filter(|branch| !branch.keys.valid()).try_for_each(|branch| branch.keys.status())?;
        Ok(None)
    }
}
