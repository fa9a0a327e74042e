//! Builds pages by merging in-memory rows with archived rows, newest first.

use std::{cmp::Ordering, ops::Bound, sync::Arc};

use orc_domain::{DeadTask, KeyRecord, StateKey, TaskId};

use super::{
    disk::StateDisk,
    keys::{RowKey, Rows},
    view::{Shards, Span},
};
use crate::{codec::Stored, error::ReadError};

/// The number of rows that are read from each source at a time.
const CHUNK: usize = 128;
/// The maximum number of rows that are examined for one page.
const SCAN_MAX: usize = 20_000;

/// A page of rows, newest first.
#[derive(Debug, Clone)]
pub struct Page<K, V> {
    pub rows: Vec<Arc<V>>,
    /// The cursor for the next page, or `None` on the last page.
    pub next: Option<K>,
}

/// Returns at most `limit` rows of a key range that pass the filter, in descending key order.
pub(super) fn page<K: RowKey, V: Stored + Clone>(
    view: &Shards<K, V>,
    disk: &StateDisk,
    rows: Rows,
    span: Span<K>,
    limit: usize,
    filter: &dyn Fn(&V) -> bool,
) -> Result<Page<K, V>, ReadError> {
    let mut page = Page { rows: Vec::new(), next: None };
    let mut rest = span;
    let mut seen = 0;
    loop {
        // Read memory before the disk, so that a row is not missed if it is archived between the two reads.
        let live = view.last(&rest, CHUNK);
        let archived = disk.archived_last::<K, V>(rows, &rest, CHUNK)?;
        let chunk = merge(live, archived);
        let whole = chunk.is_whole;
        for (key, row) in chunk.rows {
            seen += 1;
            if filter(&row) {
                page.rows.push(row);
            }
            if page.rows.len() >= limit || seen >= SCAN_MAX {
                page.next = Some(key);
                return Ok(page);
            }
            rest.upper = Some(key);
        }
        if whole {
            return Ok(page);
        }
    }
}

/// Returns at most `limit` state keys that begin with `prefix` and pass the filter. The list is sorted and
/// starts after the key `after`.
pub(super) fn keys(
    view: &Shards<StateKey, KeyRecord>,
    prefix: &str,
    after: Option<&StateKey>,
    limit: usize,
    filter: &dyn Fn(&KeyRecord) -> bool,
) -> Vec<Arc<KeyRecord>> {
    let mut found = Vec::new();
    // A prefix such as `a.` is not a valid key. Start at `a` instead, which sorts before all matching keys.
    let start: Option<StateKey> = prefix.trim_end_matches('.').parse().ok();
    if start.is_none() && !prefix.is_empty() {
        return found;
    }
    let mut last = after.filter(|after| Some(*after) >= start.as_ref()).cloned();
    while found.len() < limit {
        let first = start.as_ref().map_or(Bound::Unbounded, Bound::Included);
        let chunk = view.first(last.as_ref().map_or(first, Bound::Excluded), CHUNK);
        if chunk.is_empty() {
            break;
        }
        for (key, row) in chunk {
            let beyond = !key.as_str().starts_with(prefix) && key.as_str() > prefix;
            if beyond || found.len() == limit {
                return found;
            }
            if key.as_str().starts_with(prefix) && filter(&row) {
                found.push(row);
            }
            last = Some(key);
        }
    }
    found
}

/// Returns at most `limit` dead-letter tasks that pass the filter, newest first. Only ids lower than `before`
/// are included.
pub(super) fn dead(
    view: &Shards<TaskId, DeadTask>,
    before: Option<TaskId>,
    limit: usize,
    filter: impl Fn(&DeadTask) -> bool,
) -> Vec<Arc<DeadTask>> {
    let mut found = Vec::new();
    let mut rest = Span { lower: None, upper: before };
    loop {
        let chunk = view.last(&rest, CHUNK);
        let Some((last, _)) = chunk.last() else { return found };
        rest.upper = Some(*last);
        found.extend(chunk.into_iter().map(|(_, row)| row).filter(|row| filter(row)));
        if found.len() >= limit {
            found.truncate(limit);
            return found;
        }
    }
}

struct Chunk<K, V> {
    rows: Vec<(K, Arc<V>)>,
    /// Whether this is the last chunk.
    is_whole: bool,
}

/// Merges two lists in descending key order. If a list has `CHUNK` rows, its source may have more rows, so
/// the result stops at the last key of that list.
fn merge<K: RowKey, V>(live: Vec<(K, Arc<V>)>, archived: Vec<(K, V)>) -> Chunk<K, V> {
    let end_of_live = (live.len() == CHUNK).then(|| live.last().map(|(key, _)| key.clone())).flatten();
    let end_of_archived =
        (archived.len() == CHUNK).then(|| archived.last().map(|(key, _)| key.clone())).flatten();
    let end = end_of_live.max(end_of_archived);
    let mut rows = Vec::with_capacity(live.len() + archived.len());
    let mut live = live.into_iter().peekable();
    let mut archived = archived.into_iter().map(|(key, row)| (key, Arc::new(row))).peekable();
    loop {
        let order = match (live.peek(), archived.peek()) {
            (Some((one, _)), Some((other, _))) => one.cmp(other),
            (Some(_), None) => Ordering::Greater,
            (None, Some(_)) => Ordering::Less,
            (None, None) => break,
        };
        let row = match order {
            Ordering::Greater => live.next(),
            Ordering::Less => archived.next(),
            // A key is in both lists if its row is being archived or the key was reused. The row in memory is
            // the newer one.
            Ordering::Equal => {
                archived.next();
                live.next()
            }
        };
        rows.extend(row);
    }
    let is_whole = end.is_none();
    if let Some(end) = end {
        rows.retain(|(key, _)| *key >= end);
    }
    Chunk { rows, is_whole }
}

#[cfg(test)]
mod tests {
    use super::*;
    use orc_domain::RunId;
    use uuid::Uuid;

    fn id(number: u128) -> RunId {
        RunId(Uuid::from_u128(number))
    }

    fn merged(live: &[u128], archived: &[u128]) -> (Vec<u128>, bool) {
        let live = live.iter().map(|number| (id(*number), Arc::new("live"))).collect();
        let archived = archived.iter().map(|number| (id(*number), "archived")).collect();
        let chunk = merge(live, archived);
        (chunk.rows.iter().map(|(id, _)| id.0.as_u128()).collect(), chunk.is_whole)
    }

    #[test]
    fn live_and_archived_rows_are_merged() {
        assert_eq!(merged(&[9, 5, 1], &[8, 5, 0]), (vec![9, 8, 5, 1, 0], true));
        assert_eq!(merged(&[], &[]), (vec![], true));
    }

    #[test]
    fn a_merged_chunk_ends_where_a_full_list_ends() {
        let full: Vec<u128> = (1_000..1_000 + CHUNK as u128).rev().collect();
        let (rows, whole) = merged(&full, &[2_000, 500]);
        assert_eq!((rows.len(), rows[0], whole), (CHUNK + 1, 2_000, false));
    }
}
