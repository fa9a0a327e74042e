//! Finds the position of a read in the log. The position is the earliest state that matches the answer. That
//! state must include all operations that ended before the call, and must not be newer than the rev of the
//! answer. A node reads the data first and the rev second. The rev can therefore be newer than the data, but
//! never older.

use crate::{
    history::{Answer, Op},
    keys::{Change, Keys},
    verdict::{Harm, Rule},
};

/// A read returned a value that had been replaced before the call.
pub const STALE_READ: Rule = Rule::new(2, "stale read").harms(Harm::Stale);
/// A read returned a value that did not exist yet at the reported rev.
pub const FUTURE_READ: Rule = Rule::new(2, "read of a later value");
/// A read returned a value that the key never had.
pub const WRONG_READ: Rule = Rule::new(2, "read of a value that the key never had");

/// The reason why a read fits nowhere in the log.
pub(super) struct Misplaced<'a> {
    pub(super) rule: Rule,
    pub(super) what: String,
    /// The expected state and the state that was returned.
    pub(super) changes: Vec<&'a Change>,
}

/// Returns the rev of the state that a read returned. `oldest` is the lowest rev that real-time order allows.
pub(super) fn place<'a>(op: &Op, keys: &'a Keys, oldest: u64) -> Result<u64, Misplaced<'a>> {
    let (Some(answer), Some(key)) = (op.ok(), op.call.key()) else { return Ok(oldest) };
    let changes = keys.of(key);
    let current = keys.at(key, oldest);
    if matches_state(answer, current) {
        return Ok(oldest);
    }
    let later = &changes[changes.partition_point(|change| change.rev <= oldest)..];
    let until_then = later.iter().take_while(|change| change.rev <= answer.rev);
    if let Some(change) = { until_then }.find(|change| matches_state(answer, Some(change))) {
        return Ok(change.rev);
    }
    let returned = changes.iter().rfind(|change| matches_state(answer, Some(change)));
    let rule = match returned {
        Some(change) if change.rev > answer.rev => FUTURE_READ,
        None if !matches_state(answer, None) => WRONG_READ,
        Some(_) | None => STALE_READ,
    };
    let value = current.and_then(|change| change.value.as_ref());
    let value = value.map_or_else(|| "absent".to_owned(), ToString::to_string);
    let what = format!("{key} was {value} at rev {oldest}, which had been answered before");
    Err(Misplaced { rule, what, changes: current.into_iter().chain(returned).collect() })
}

/// Whether an answer matches the state of the key after `change`. `None` means the state before the first
/// change.
fn matches_state(answer: &Answer, change: Option<&Change>) -> bool {
    let value = change.and_then(|change| change.value.as_ref());
    let version = change.filter(|change| change.value.is_some()).map(|change| change.version);
    answer.value.as_ref() == value && answer.version.is_none_or(|reported| Some(reported) == version)
}
