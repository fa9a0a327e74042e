//! Merges several logs by the time of their lines. The order within each log is preserved.

use std::collections::VecDeque;

#[derive(Debug)]
pub struct Source<T> {
    pub lines: VecDeque<T>,
    /// The source has more lines than `lines` contains.
    pub more: bool,
}

/// Returns the first `limit` lines of all sources, and whether there are more. Merging stops early when a
/// partially fetched source has no fetched lines left. That source's next line could be older than the lines
/// left in the other sources.
pub fn merge<T>(mut sources: Vec<Source<T>>, limit: usize, at: impl Fn(&T) -> u64) -> (Vec<T>, bool) {
    let mut merged = Vec::new();
    while merged.len() < limit {
        if sources.iter().any(|source| source.more && source.lines.is_empty()) {
            return (merged, true);
        }
        let heads = sources.iter_mut().filter(|source| !source.lines.is_empty());
        let next = heads.min_by_key(|source| source.lines.front().map(&at));
        match next.and_then(|source| source.lines.pop_front()) {
            Some(line) => merged.push(line),
            None => return (merged, false),
        }
    }
    (merged, sources.iter().any(|source| source.more || !source.lines.is_empty()))
}

#[cfg(test)]
mod tests {
    use super::*;

    fn check(sources: &[(&[u64], bool)], limit: usize, expected: (&[u64], bool)) {
        let sources = sources
            .iter()
            .map(|(lines, more)| Source { lines: lines.iter().copied().collect(), more: *more });
        let (lines, more) = merge(sources.collect(), limit, |at| *at);
        assert_eq!((lines.as_slice(), more), expected);
    }

    #[test]
    fn lines_are_in_the_order_of_their_times() {
        check(&[(&[1, 4], false), (&[2, 3], false), (&[], false)], 9, (&[1, 2, 3, 4], false));
        check(&[(&[1, 4], false), (&[2, 3], false)], 3, (&[1, 2, 3], true));
        check(&[(&[5, 1], false), (&[2], false)], 9, (&[2, 5, 1], false));
        check(&[], 9, (&[], false));
    }

    #[test]
    fn merging_stops_where_a_source_is_incomplete() {
        check(&[(&[1, 2], true), (&[3, 4], false)], 9, (&[1, 2], true));
        check(&[(&[1, 2], true), (&[3, 4], false)], 2, (&[1, 2], true));
    }
}
