//! Finds archived rows whose retention has expired.

use std::ops::Bound;

use orc_domain::{Listed, RetentionCursor, RetentionLimits};

use super::{
    disk::StateDisk,
    index,
    keys::{RowKey, Rows},
    search::{end_of, ended_statuses},
    walk::{Branch, Walk},
};
use crate::{codec::Stored, error::ReadError};

/// Returns the keys of expired rows, ordered by end time.
pub(super) fn overdue<K: RowKey, V: Stored + Listed>(
    disk: &StateDisk,
    rows: Rows,
    kept: RetentionLimits,
    reached: &mut RetentionCursor<K>,
    limit: usize,
) -> Result<Vec<K>, ReadError> {
    let index = rows.index.expect("only tables with an index have ends");
    let too_many = index::count_total(&disk.db, index)?.saturating_sub(kept.max);
    let snapshot = disk.db.snapshot();
    let walk = |prefixes: Vec<Vec<u8>>, after: &Option<Vec<u8>>| {
        let from = after.clone().map_or(Bound::Unbounded, Bound::Excluded);
        let branch = |prefix| Branch::new(&snapshot, prefix, (from.clone(), Bound::Unbounded), true);
        Walk::new(vec![prefixes.into_iter().map(branch).collect()], true)
    };
    let ends = ended_statuses::<V>().map(|status| index::end_prefix(index, status)).collect();
    let mut found: Vec<K> = Vec::new();
    let mut by_end = walk(ends, &reached.ends);
    while found.len() < limit
        && let Some((place, value)) = by_end.next()?
    {
        let (ended_at, key) = end_of::<K, V>(&place)?;
        let is_too_many = (found.len() as u64) < too_many;
        if ended_at >= kept.ended_since && !is_too_many {
            break;
        }
        if is_too_many || !index::has_own_retention(&value) {
            found.push(key);
        }
        reached.ends = Some(place);
    }
    let mut by_expiry = walk(vec![index::expiry_prefix(index)], &reached.expiries);
    while found.len() < limit
        && let Some((place, _)) = by_expiry.next()?
    {
        let (expires_at, key) = end_of::<K, V>(&place)?;
        if expires_at > kept.now {
            break;
        }
        found.push(key);
        reached.expiries = Some(place);
    }
    Ok(found)
}
