//! A cache with a limit in bytes. It drops its oldest entries first.

use std::{
    borrow::Borrow,
    collections::{HashMap, VecDeque},
    hash::Hash,
};

/// The maximum number of entries, however small they are.
const ENTRIES_MAX: usize = 1_024;

pub struct BoundedCache<K, V, const BYTES_MAX: usize> {
    values: HashMap<K, V>,
    /// Each key with the size of its entry, the oldest first.
    by_age: VecDeque<(K, usize)>,
    bytes: usize,
}

impl<K, V, const BYTES_MAX: usize> Default for BoundedCache<K, V, BYTES_MAX> {
    fn default() -> Self {
        BoundedCache { values: HashMap::new(), by_age: VecDeque::new(), bytes: 0 }
    }
}

impl<K: Clone + Eq + Hash, V: Clone, const BYTES_MAX: usize> BoundedCache<K, V, BYTES_MAX> {
    pub fn get<Q: Eq + Hash + ?Sized>(&self, key: &Q) -> Option<V>
    where
        K: Borrow<Q>,
    {
        self.values.get(key).cloned()
    }

    /// Does nothing if the key is known, or if the entry alone exceeds the limit.
    pub fn insert(&mut self, key: K, value: V, bytes: usize) {
        if bytes > BYTES_MAX || self.values.contains_key(&key) {
            return;
        }
        self.values.insert(key.clone(), value);
        self.by_age.push_back((key, bytes));
        self.bytes += bytes;
        while (self.bytes > BYTES_MAX || self.by_age.len() > ENTRIES_MAX)
            && let Some((oldest, bytes)) = self.by_age.pop_front()
        {
            self.values.remove(&oldest);
            self.bytes -= bytes;
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_oldest_entries_make_room() {
        let mut cache = BoundedCache::<char, char, 10>::default();
        for (key, bytes, kept) in
            [('a', 4, "a"), ('b', 6, "ab"), ('b', 6, "ab"), ('c', 1, "bc"), ('d', 11, "bc"), ('e', 10, "e")]
        {
            cache.insert(key, key, bytes);
            assert_eq!(('a'..='e').filter_map(|key| cache.get(&key)).collect::<String>(), kept);
        }
    }
}
