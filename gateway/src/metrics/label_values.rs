//! Limits the values of a label that users can choose, such as action names, because each value creates time
//! series that are never removed.

use std::{collections::BTreeSet, sync::Arc};

use parking_lot::Mutex;

/// The label of all values beyond the limit.
const OTHER: &str = "other";
/// Distinct values per label. A histogram has about 15 time series for each.
const VALUES_MAX: usize = 100;

/// The values of one label that have their own time series. Clones share them.
#[derive(Clone, Default)]
pub(super) struct LabelValues(Arc<Mutex<BTreeSet<Box<str>>>>);

impl LabelValues {
    /// Returns the word if it is one of the first [`WORDS_MAX`], and `other` if not.
    pub(super) fn label<'w>(&self, value: &'w str) -> &'w str {
        let mut known = self.0.lock();
        if known.contains(value) {
            return value;
        }
        if known.len() >= VALUES_MAX {
            return OTHER;
        }
        known.insert(value.into());
        value
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_first_hundred_words_have_series_of_their_own() {
        let values = LabelValues::default();
        for number in 0..100 {
            let value = format!("w{number}");
            assert_eq!(values.label(&value), value);
        }
        assert_eq!((values.label("late"), values.label("w99")), ("other", "w99"));
    }
}
