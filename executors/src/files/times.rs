//! Keeps modification times outside an archive, so that equal files give equal archives. See decision 109.

use std::io;
use std::sync::{Arc, Mutex, MutexGuard, PoisonError};
use std::time::Duration;

use rustix::fs::Stat;

use super::{ENTRIES_MAX, invalid};

/// Eight bytes of seconds and four of nanoseconds, both big-endian.
const TIME_BYTES: usize = 12;

/// One time for each entry of an archive, in their order. Clones share the list.
#[derive(Clone, Default)]
pub(crate) struct FileTimes(Arc<Mutex<Vec<u8>>>);

impl FileTimes {
    pub(crate) const BYTES_MAX: u64 = ENTRIES_MAX * TIME_BYTES as u64;

    pub(crate) fn new(list: Vec<u8>) -> Self {
        Self(Arc::new(Mutex::new(list)))
    }

    pub(crate) fn list(&self) -> MutexGuard<'_, Vec<u8>> {
        self.0.lock().unwrap_or_else(PoisonError::into_inner)
    }

    /// The time since 1970 of the entry at `index`.
    pub(super) fn get(&self, index: usize) -> io::Result<Duration> {
        let time = self.list().as_chunks::<TIME_BYTES>().0.get(index).copied();
        let [seconds @ .., a, b, c, d] =
            time.ok_or_else(|| invalid("the list of file times is too short"))?;
        let fraction = Duration::from_nanos(u32::from_be_bytes([a, b, c, d]).into());
        Ok(Duration::from_secs(u64::from_be_bytes(seconds)).saturating_add(fraction))
    }
}

/// Leaves a time of zero in `stat`.
pub(super) fn move_time(stat: &mut Stat, list: &mut Vec<u8>) {
    list.extend(u64::try_from(stat.st_mtime).unwrap_or(0).to_be_bytes());
    list.extend(u32::try_from(stat.st_mtime_nsec).unwrap_or(0).to_be_bytes());
    (stat.st_mtime, stat.st_mtime_nsec) = (0, 0);
}
