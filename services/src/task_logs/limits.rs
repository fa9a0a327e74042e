//! The settings for logs, and the limits that they give to one log.

use std::time::Duration;

pub(super) const PLAIN_OWNER_BYTES: u64 = 10 << 20;
const OWNER_BYTES: u64 = 128 << 20;
const STEP_BYTES: u64 = 64 << 20;
/// A reader unpacks a whole block, so a block has about the lines of one page.
pub(super) const BLOCK_BYTES: u64 = 512 << 10;
/// Lines count as if they compressed no better than this. That bounds the time to search a log.
pub(super) const RATIO_MAX: u64 = 8;

/// Limits for the logs stored on a node.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct LogLimits {
    /// The maximum size of the lines of one attempt, if the user has set it.
    pub step_bytes: Option<u64>,
    /// The maximum size of the log of one run or task, if the user has set it.
    pub owner_bytes: Option<u64>,
    /// The maximum total size of all logs. The least recently written logs are deleted first.
    pub total_bytes: u64,
    /// How long a log is kept after its last line.
    pub age_max: Duration,
}

impl Default for LogLimits {
    fn default() -> Self {
        let age_max = Duration::from_secs(7 * 24 * 3600);
        LogLimits { step_bytes: None, owner_bytes: None, total_bytes: 1 << 30, age_max }
    }
}

#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(super) enum LogKind {
    /// The rules still allow a return to a release that reads no compressed logs.
    Plain,
    Compressed,
    /// Compressed, with a lower default limit.
    Fork,
}

/// The limits of one log.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(super) struct Quota {
    /// At most `owner_bytes`.
    pub(super) step_bytes: u64,
    pub(super) owner_bytes: u64,
    pub(super) is_compressed: bool,
}

impl LogLimits {
    pub(super) fn quota(&self, kind: LogKind) -> Quota {
        // One run must not displace the logs of all others from a small store.
        let share = (self.total_bytes / 8).min(OWNER_BYTES);
        let default = match kind {
            LogKind::Plain => PLAIN_OWNER_BYTES,
            LogKind::Compressed => share,
            LogKind::Fork => share / 4,
        };
        let owner_bytes = self.owner_bytes.unwrap_or(default.max(PLAIN_OWNER_BYTES));
        let step_bytes = self.step_bytes.or(self.owner_bytes).unwrap_or(STEP_BYTES).min(owner_bytes);
        Quota { step_bytes, owner_bytes, is_compressed: kind != LogKind::Plain }
    }
}

impl Quota {
    /// The size at which the newest lines are compressed.
    pub(super) fn block_bytes(self) -> u64 {
        BLOCK_BYTES.min(self.step_bytes / 8)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_setting_of_the_user_wins_over_each_default() {
        let default = LogLimits::default();
        for (limits, expected_mib) in [
            (default, [(10, 10), (64, 128), (32, 32)]),
            (LogLimits { owner_bytes: Some(256 << 20), ..default }, [(256, 256); 3]),
            (LogLimits { step_bytes: Some(20 << 20), ..default }, [(10, 10), (20, 128), (20, 32)]),
            (LogLimits { total_bytes: 160 << 20, ..default }, [(10, 10), (20, 20), (10, 10)]),
        ] {
            let quotas = [LogKind::Plain, LogKind::Compressed, LogKind::Fork].map(|kind| limits.quota(kind));
            assert_eq!(quotas.map(|quota| (quota.step_bytes >> 20, quota.owner_bytes >> 20)), expected_mib);
        }
    }
}
