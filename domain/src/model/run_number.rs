//! Numbers the runs of each file of a repository. Builds use the number in versions, so it must never repeat.

use alloc::collections::BTreeMap;
use serde::{Deserialize, Serialize};

use crate::{Text, Timestamp};

const FILES_MAX: usize = 1_000;
/// A restored cluster does not know the runs since its backup, and skips at least this many numbers.
const RESTORE_GAP: u64 = 1_000_000;
/// The start of 2026. The seconds since then fit into 31 bits, as version codes must, for 68 years.
const EPOCH: Timestamp = Timestamp(1_767_225_600_000);

#[derive(Debug, Clone, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct RunNumbers {
    /// The last number of each path.
    by_file: BTreeMap<Text, u64>,
    /// The last number of all other files. Those beyond the limit share it.
    of_others: u64,
}

impl RunNumbers {
    /// The label that shows the number.
    pub(crate) const LABEL: &str = "number";

    pub(crate) fn next(&self, path: &Text) -> u64 {
        self.by_file.get(path).unwrap_or(&self.of_others) + 1
    }

    pub(crate) fn take(&mut self, path: &Text) {
        let number = self.next(path);
        if self.by_file.len() < FILES_MAX || self.by_file.contains_key(path) {
            self.by_file.insert(path.clone(), number);
        } else {
            self.of_others = number;
        }
    }

    /// The clock keeps a second restore of the same backup from repeating the numbers of the first.
    pub(crate) fn skip_lost(&mut self, now: Timestamp) {
        for last in self.by_file.values_mut().chain([&mut self.of_others]) {
            *last = (*last).max(now.since(EPOCH).as_secs()) + RESTORE_GAP;
        }
    }
}

#[cfg(test)]
mod tests {
    use core::time::Duration;

    use super::*;

    #[test]
    fn a_later_restore_of_the_same_backup_skips_further() {
        let after = |hours| {
            let mut numbers = RunNumbers::default();
            numbers.skip_lost(EPOCH + Duration::from_hours(hours));
            numbers.next(&"ci".into())
        };
        assert_eq!(after(9_001) - after(9_000), 3_600);
    }
}
