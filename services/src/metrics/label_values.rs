//! Limits how many distinct values a user-defined label, such as the action name, can have. Each value
//! creates time series that are never removed.

use std::{collections::BTreeSet, sync::Arc};

use parking_lot::Mutex;

/// The label value that replaces new values once a label has `VALUES_MAX` distinct values.
const OTHER: &str = "other";
/// The maximum number of distinct values per label. A histogram has about 15 time series for each value.
const VALUES_MAX: usize = 100;

/// The values of one label that have their own time series. Clones share the same set.
#[derive(Clone, Default)]
pub(super) struct LabelValues(Arc<Mutex<BTreeSet<Box<str>>>>);

impl LabelValues {
    /// Returns `value` if it is among the first [`VALUES_MAX`] distinct values, and `other` otherwise.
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
    fn the_first_hundred_values_get_their_own_series() {
        let values = LabelValues::default();
        for number in 0..100 {
            let value = format!("w{number}");
            assert_eq!(values.label(&value), value);
        }
        assert_eq!((values.label("late"), values.label("w99")), ("other", "w99"));
    }
}
