//! The interface between a simulation and its nodes. Nodes report their votes and applied log entries, and
//! the simulation decides how long disk writes take. Outside a simulation, these functions do nothing.

#[cfg(feature = "simulation")]
mod hooks {
    use std::{
        cell::{Cell, RefCell},
        collections::BTreeMap,
        time::Duration,
    };

    use tokio::runtime::{Handle, Id};

    type DiskDelay = Box<dyn Fn(Id) -> Duration>;

    thread_local! {
        static VOTES: RefCell<BTreeMap<u64, (u64, u64)>> = const { RefCell::new(BTreeMap::new()) };
        static GIVEN: RefCell<Vec<u64>> = const { RefCell::new(Vec::new()) };
        static RECORDS: RefCell<BTreeMap<u64, (u64, u64)>> = const { RefCell::new(BTreeMap::new()) };
        static TOKEN_MAX: Cell<u64> = const { Cell::new(0) };
        static BROKEN: RefCell<Option<String>> = const { RefCell::new(None) };
        static DISK: RefCell<Option<DiskDelay>> = const { RefCell::new(None) };
    }

    /// Reports that a node has granted its vote in this term.
    pub fn vote_given(node: u64, term: u64, candidate: u64) {
        VOTES.with_borrow_mut(|votes| votes.insert(node, (term, candidate)));
        GIVEN.with_borrow_mut(|given| given.push(node));
    }

    /// Reports the vote that a node found on its disk at startup.
    ///
    /// # Panics
    /// If the node has lost a vote that it had granted.
    pub fn vote_found(node: u64, found: Option<(u64, u64)>) {
        let given = VOTES.with_borrow(|votes| votes.get(&node).copied());
        assert!(found >= given, "P1: node-{node} granted the vote {given:?} and found {found:?} on its disk");
    }

    /// The nodes that have granted a vote since the last call.
    pub fn votes_given() -> Vec<u64> {
        GIVEN.take()
    }

    /// Reports that a node has applied the log entry at `index`. `leader` is the term and node id of the
    /// leader that proposed the entry, and `token` is the latest fencing token after it.
    pub fn applied(index: u64, leader: (u64, u64), token: u64) {
        TOKEN_MAX.set(TOKEN_MAX.get().max(token));
        let first = RECORDS.with_borrow_mut(|records| *records.entry(index).or_insert(leader));
        if first != leader {
            BROKEN.set(Some(format!(
                "P5: at {index} one node applied a record of {first:?}, one of {leader:?}"
            )));
        }
    }

    /// Reports that a worker has received the attempt with this fencing token.
    pub fn attempt_received(token: u64) {
        if token > TOKEN_MAX.get() {
            BROKEN.set(Some(format!(
                "a worker received the token {token} before its assignment was committed"
            )));
        }
    }

    /// Returns the latest safety violation that was detected since the previous call.
    pub fn broken() -> Option<String> {
        BROKEN.take()
    }

    /// Sets the function that decides how long a disk write takes. That function receives the id of the
    /// node's Tokio runtime.
    pub fn slow_disks(delay: impl Fn(Id) -> Duration + 'static) {
        DISK.set(Some(Box::new(delay)));
    }

    /// Waits for the simulated duration of a disk write.
    pub async fn disk_write() {
        let id = Handle::current().id();
        let delay = DISK.with_borrow(|disk| disk.as_ref().map_or(Duration::ZERO, |delay| delay(id)));
        if !delay.is_zero() {
            tokio::time::sleep(delay).await;
        }
    }
}

#[cfg(not(feature = "simulation"))]
mod hooks {
    /// Reports that a node has granted its vote in this term.
    pub fn vote_given(_node: u64, _term: u64, _candidate: u64) {}

    /// Reports the vote that a node found on its disk at startup.
    pub fn vote_found(_node: u64, _found: Option<(u64, u64)>) {}

    /// Reports that a node has applied the log entry at `index`.
    pub fn applied(_index: u64, _leader: (u64, u64), _token: u64) {}

    /// Waits for the simulated duration of a disk write.
    pub async fn disk_write() {}
}

pub use hooks::*;
