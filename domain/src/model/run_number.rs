//! Numbers the runs of each file of a repository. Builds use the number in versions, so it must never repeat.

use alloc::collections::BTreeMap;
use serde::{Deserialize, Serialize};

use crate::Text;

const FILES_MAX: usize = 1_000;
/// A restored cluster does not know the runs since its backup, and skips this many numbers.
const RESTORE_GAP: u64 = 1_000_000;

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

    pub(crate) fn skip_lost(&mut self) {
        self.by_file.values_mut().chain([&mut self.of_others]).for_each(|last| *last += RESTORE_GAP);
    }
}
