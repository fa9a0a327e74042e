//! A memory budget, in bytes, for all connections of a node. Before allocating memory, a connection reserves
//! a share of the budget. Dropping the share releases the reservation.

use std::{
    sync::{
        Arc,
        atomic::{AtomicI64, Ordering},
    },
    time::Duration,
};

use bytes::Bytes;
use orc_domain::Unavailable;

use crate::http::problem::Refusal;

/// The `Retry-After` of calls refused for lack of memory.
const RETRY_AFTER: Duration = Duration::from_secs(1);
/// The maximum number of bytes charged to the budget for one answer. This cap lets clients read a run that is
/// larger than the whole budget. The budget has room for at most three answers of this size.
pub const ANSWER_SHARE_MAX: usize = 16 << 20;
/// Shares of at least this size have a higher growth limit, so that large webhook bodies can fit. A share can
/// reach this size only while much of the budget is free.
const LARGE_SHARE: usize = 8 << 20;

/// A memory budget, which tracks the number of free bytes.
#[derive(Debug)]
pub struct Budget {
    free: AtomicI64,
}

impl Budget {
    pub fn new(bytes: usize) -> Arc<Budget> {
        Arc::new(Budget { free: AtomicI64::new(signed(bytes)) })
    }

    /// Takes a share of this size. Returns `None` if the share would be more than half of the free bytes.
    /// This way, large requests always leave room for small ones.
    pub fn take(self: &Arc<Self>, bytes: usize) -> Option<Share> {
        let mut share = self.nothing();
        share.grow(bytes).then_some(share)
    }

    /// Takes an additional share for a caller that already holds `held` bytes. The caller's total is limited
    /// to a quarter of the free bytes, so even many slow clients cannot exhaust the budget.
    pub fn take_more(self: &Arc<Self>, bytes: usize, held: usize) -> Option<Share> {
        if held > 0 && signed(held + bytes) > self.free() / 4 {
            return None;
        }
        self.take(bytes)
    }

    /// An empty share.
    pub fn nothing(self: &Arc<Self>) -> Share {
        Share { budget: self.clone(), bytes: 0 }
    }

    /// The number of free bytes. It is negative if more data arrived than was reserved.
    fn free(&self) -> i64 {
        self.free.load(Ordering::Relaxed)
    }
}

fn signed(bytes: usize) -> i64 {
    i64::try_from(bytes).unwrap_or(i64::MAX)
}

/// Bytes taken from a budget, returned on drop.
#[derive(Debug)]
pub struct Share {
    budget: Arc<Budget>,
    bytes: usize,
}

impl Share {
    pub fn bytes(&self) -> usize {
        self.bytes
    }

    /// Grows the share to the given size, or returns false if the budget has no room. A non-empty share may
    /// grow to at most a quarter of the free bytes. After reaching `LARGE_SHARE`, it may grow until it is as
    /// large as the remaining free space.
    #[must_use]
    pub fn grow(&mut self, bytes: usize) -> bool {
        let more = bytes.saturating_sub(self.bytes);
        let fits = |free: i64| {
            let most = if self.bytes >= LARGE_SHARE { free - signed(more) } else { free / 4 };
            more == 0 || signed(more) <= free / 2 && (self.bytes == 0 || signed(bytes) <= most)
        };
        let less = |free: i64| fits(free).then(|| free - signed(more));
        let taken = self.budget.free.try_update(Ordering::Relaxed, Ordering::Relaxed, less).is_ok();
        if taken {
            self.bytes += more;
        }
        taken
    }

    /// Sets the share to this size even if that exceeds the budget. This is for memory that is already
    /// allocated.
    pub fn force_size(&mut self, bytes: usize) {
        let more = bytes.saturating_sub(self.bytes);
        self.budget.free.fetch_sub(signed(more), Ordering::Relaxed);
        self.bytes += more;
        self.shrink(bytes);
    }

    /// Reduces the share to at most this size, and returns the rest to the budget.
    pub fn shrink(&mut self, bytes: usize) {
        let back = self.bytes.saturating_sub(bytes);
        self.bytes -= back;
        self.budget.free.fetch_add(signed(back), Ordering::Relaxed);
    }

    /// Attaches the share to `bytes`. The share returns to the budget when the last reference to `bytes` is
    /// dropped.
    pub fn with(self, bytes: Bytes) -> Bytes {
        Bytes::from_owner(Held { bytes, _share: self })
    }
}

impl Drop for Share {
    fn drop(&mut self) {
        self.shrink(0);
    }
}

struct Held {
    bytes: Bytes,
    _share: Share,
}

impl AsRef<[u8]> for Held {
    fn as_ref(&self) -> &[u8] {
        &self.bytes
    }
}

/// Builds the refusal that is sent when the budget has no room for a call.
pub fn refusal() -> Refusal {
    Refusal::from(Unavailable::Overloaded { retry_after: RETRY_AFTER }).hint(
        "the memory of this node for requests and answers is used up: send less at once, or ask another node",
    )
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn released_memory_can_be_taken_again() {
        let budget = Budget::new(1000);
        let first = budget.take(500).expect("half of the budget is free");
        assert!(budget.take(251).is_none(), "more than half of the rest");
        let mut second = budget.take(50).expect("this much is left");
        assert!(second.grow(100) && !second.grow(101), "more than a quarter of the rest");
        second.shrink(50);
        assert_eq!((budget.free(), second.bytes()), (450, 50));
        second.force_size(800);
        assert!(budget.free() == -300 && budget.take(1).is_none() && budget.take(0).is_some());
        second.force_size(50);
        let bytes = first.with(Bytes::from_static(b"abc"));
        let part = bytes.slice(1..);
        drop(bytes);
        assert_eq!((budget.free(), &part[..]), (450, &b"bc"[..]), "a slice keeps its bytes in the budget");
        drop((part, second));
        assert_eq!(budget.free(), 1000);
    }

    #[test]
    fn many_large_shares_leave_room_for_a_new_holder() {
        let budget = Budget::new(1 << 20);
        let mut shares: Vec<(usize, Vec<Share>)> = (0..1_000).map(|_| (0, Vec::new())).collect();
        for _ in 0..1_000 {
            for (held, of_one) in &mut shares {
                if let Some(share) = budget.take_more(256, *held) {
                    *held += share.bytes();
                    of_one.push(share);
                }
            }
        }
        assert!(budget.take_more(1 << 10, 0).is_some(), "{} are left", budget.free());
        assert!(shares.iter().all(|(held, _)| *held > 0), "each holder has a share");
    }
}
