//! Compares a history with the log. Every answer contains its rev, which locates the operation in the log. No
//! search is needed, so the check is as fast as sorting. Acknowledged effects must be in the log exactly
//! once, at the rev given in the answer (P1, P4). Rejected operations must have no effect (P3). Revs must
//! respect real-time order, and each read must return a state that is consistent with that order (P2). Unlike
//! `linear`, this check trusts the revs in answers.

mod effects;
mod order;
mod reads;
mod starts;

use anyhow::Result;

use crate::{history::History, keys::Keys, log::Log, verdict::Findings};

pub use effects::{
    DOUBLED_WRITE, LOST_WRITE, MISPLACED_WRITE, REJECTED_APPEARS, UNREQUESTED_WRITE, WRONG_COMPARE,
};
pub use order::{GOES_BACK, OUT_OF_ORDER};
pub use reads::{FUTURE_READ, STALE_READ, WRONG_READ};
pub use starts::{ANSWERS_DIFFER, DOUBLED_START, LOST_START, REJECTED_START};

/// Checks a history against the log.
///
/// # Errors
/// Fails if the data of an event cannot be parsed.
pub fn check(history: &History, log: &Log, keys: &Keys, findings: &mut Findings) -> Result<()> {
    effects::check(history, log, keys, findings);
    starts::check(history, log, findings)?;
    order::check(history, log, keys, findings);
    Ok(())
}

#[cfg(test)]
mod tests;
