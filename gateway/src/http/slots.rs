//! Counts open connections, in total and by client address. When a limit is reached, a new connection evicts
//! the one that has been idle longest. A request normally locks only the state of its own connection. The
//! shared list of idle connections can therefore be outdated, and is corrected during eviction.

use std::{
    collections::{BTreeMap, BTreeSet},
    net::IpAddr,
    sync::{
        Arc,
        atomic::{AtomicBool, Ordering},
    },
    time::Duration,
};

use parking_lot::Mutex;
use tokio::{
    sync::{Notify, watch},
    time::Instant,
};

use crate::http::remote::Remote;

/// The minimum idle time before a connection can be evicted. On a recently used connection, the next request
/// is probably in transit. After an eviction, the client could not tell whether that request was executed.
const IDLE_MIN: Duration = Duration::from_secs(1);

pub struct Slots {
    total_max: usize,
    per_client_max: usize,
    table: Mutex<Table>,
    /// Each slot holds a receiver of this channel, so the channel closes when all slots are released.
    in_use: watch::Sender<()>,
}

impl Slots {
    pub fn new(total_max: usize, per_client_max: usize) -> Arc<Slots> {
        Arc::new(Slots { total_max, per_client_max, table: Mutex::default(), in_use: watch::Sender::new(()) })
    }

    /// Takes a slot for a new connection. `client` is `None` if the peer is a trusted proxy.
    pub fn take(self: &Arc<Self>, client: Option<IpAddr>) -> Option<Arc<Slot>> {
        let mut table = self.table.lock();
        if table.count(client) >= self.per_client_max {
            table.evict(client)?;
        } else if table.open.len() >= self.total_max {
            table.evict(None)?;
        }
        table.last_id += 1;
        let (id, shared) = (table.last_id, Arc::<Shared>::default());
        table.insert(id, Entry { client, idle_since: None, shared: shared.clone() });
        Some(Arc::new(Slot {
            id,
            of_proxy: client.is_none(),
            over_limit: AtomicBool::new(false),
            forwarded_for: Mutex::default(),
            remote: Mutex::default(),
            shared,
            slots: self.clone(),
            _in_use: self.in_use.subscribe(),
        }))
    }

    /// Waits until all connections have ended.
    pub async fn all_released(&self) {
        self.in_use.closed().await;
    }
}

/// Counts a connection against the limits until the last reference to the slot is dropped.
pub struct Slot {
    id: u64,
    of_proxy: bool,
    over_limit: AtomicBool,
    forwarded_for: Mutex<Option<IpAddr>>,
    remote: Mutex<Remote>,
    shared: Arc<Shared>,
    slots: Arc<Slots>,
    _in_use: watch::Receiver<()>,
}

impl Slot {
    /// The client of the current request.
    pub fn remote(&self) -> Remote {
        *self.remote.lock()
    }

    pub fn set_remote(&self, remote: Remote) {
        *self.remote.lock() = remote;
    }

    /// Whether the current request exceeds a connection limit. If so, the request is refused unless it is a
    /// health check.
    pub fn is_over_limit(&self) -> bool {
        self.over_limit.load(Ordering::Relaxed)
    }

    /// Whether more than half of the connections are in use that the node, or this client, may have.
    pub fn is_crowded(&self) -> bool {
        let table = self.slots.table.lock();
        let client = table.open.get(&self.id).and_then(|entry| entry.client);
        table.open.len() > self.slots.total_max / 2 || table.count(client) > self.slots.per_client_max / 2
    }

    pub fn mark_over_limit(&self) {
        self.over_limit.store(true, Ordering::Relaxed);
    }

    pub fn is_of_proxy(&self) -> bool {
        self.of_proxy
    }

    /// Counts this proxy connection against the limit of the client that sent the current request.
    pub fn forward_for(&self, client: Option<IpAddr>) {
        let mut table = self.slots.table.lock();
        let mut counted = self.forwarded_for.lock();
        table.decrement(*counted);
        let fits = table.count(client) < self.slots.per_client_max;
        *counted = client.filter(|_| fits);
        table.increment(*counted);
        self.over_limit.store(!fits, Ordering::Relaxed);
    }

    /// Marks the connection as idle, which allows it to be evicted.
    pub fn set_idle(&self, since: Instant) {
        if self.of_proxy {
            self.slots.table.lock().decrement(self.forwarded_for.lock().take());
        }
        let mut state = self.shared.state.lock();
        state.idle_since = Some(since);
        if state.listed_since.is_none_or(|listed| listed > since) {
            drop(state);
            self.slots.table.lock().relist(self.id, &mut self.shared.state.lock());
        }
    }

    /// Protects the connection from eviction. Returns false if it has been evicted already.
    pub fn set_busy(&self) -> bool {
        let mut state = self.shared.state.lock();
        state.idle_since = None;
        !state.is_evicted
    }

    /// Completes when the connection must close, because its slot went to a new connection.
    pub async fn evicted(&self) {
        self.shared.evicted.notified().await;
    }
}

impl Drop for Slot {
    fn drop(&mut self) {
        let mut table = self.slots.table.lock();
        table.decrement(*self.forwarded_for.get_mut());
        table.remove(self.id);
    }
}

/// The data shared between a slot and the table. Lock order: first the table, then `state`.
#[derive(Default)]
struct Shared {
    state: Mutex<State>,
    evicted: Notify,
}

#[derive(Default)]
struct State {
    idle_since: Option<Instant>,
    /// The table's copy of `idle_since`. It is outdated if the connection has been used in the meantime.
    listed_since: Option<Instant>,
    is_evicted: bool,
}

#[derive(Default)]
struct Table {
    last_id: u64,
    open: BTreeMap<u64, Entry>,
    counts: BTreeMap<IpAddr, usize>,
    /// The idle connections of each client, oldest first. The key `None` lists the idle connections of all
    /// clients.
    idle: BTreeSet<(Option<IpAddr>, Option<Instant>, u64)>,
}

struct Entry {
    client: Option<IpAddr>,
    idle_since: Option<Instant>,
    shared: Arc<Shared>,
}

impl Table {
    fn count(&self, client: Option<IpAddr>) -> usize {
        client.and_then(|client| self.counts.get(&client).copied()).unwrap_or(0)
    }

    /// Evicts the client's longest-idle connection. If `client` is `None`, all connections are considered.
    /// Returns `None` if no connection can be evicted.
    fn evict(&mut self, client: Option<IpAddr>) -> Option<()> {
        loop {
            let &(found, since, id) = self.idle.range((client, None, 0)..).next()?;
            if found != client || since?.elapsed() < IDLE_MIN {
                return None;
            }
            let shared = self.open.get(&id)?.shared.clone();
            let mut state = shared.state.lock();
            if state.idle_since == since {
                state.is_evicted = true;
                self.remove(id);
                shared.evicted.notify_one();
                return Some(());
            }
            self.relist(id, &mut state);
        }
    }

    /// Updates a connection's entry in the idle list to match its current state.
    fn relist(&mut self, id: u64, state: &mut State) {
        let Some(entry) = self.remove(id) else { return };
        state.listed_since = state.idle_since;
        self.insert(id, Entry { idle_since: state.idle_since, ..entry });
    }

    fn increment(&mut self, client: Option<IpAddr>) {
        if let Some(client) = client {
            *self.counts.entry(client).or_default() += 1;
        }
    }

    fn decrement(&mut self, client: Option<IpAddr>) {
        let Some(client) = client else { return };
        match self.counts.get_mut(&client) {
            Some(count) if *count > 1 => *count -= 1,
            _ => {
                self.counts.remove(&client);
            }
        }
    }

    fn insert(&mut self, id: u64, entry: Entry) {
        self.increment(entry.client);
        if entry.idle_since.is_some() {
            self.idle.extend([(None, entry.idle_since, id), (entry.client, entry.idle_since, id)]);
        }
        self.open.insert(id, entry);
    }

    fn remove(&mut self, id: u64) -> Option<Entry> {
        let entry = self.open.remove(&id)?;
        self.decrement(entry.client);
        if entry.idle_since.is_some() {
            self.idle.remove(&(None, entry.idle_since, id));
            self.idle.remove(&(entry.client, entry.idle_since, id));
        }
        Some(entry)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn client(number: u8) -> Option<IpAddr> {
        Some(IpAddr::from([10, 0, 0, number]))
    }

    #[test]
    fn connection_slots_are_limited_and_released() {
        let slots = Slots::new(2, 1);
        let first = slots.take(client(1)).expect("a slot is free");
        assert!(slots.take(client(1)).is_none(), "one address has used its share");
        let second = slots.take(client(2)).expect("a slot is free for another address");
        assert!(slots.take(client(3)).is_none(), "all slots are used");
        first.set_idle(Instant::now());
        drop((first, second));
        assert!(slots.take(client(1)).is_some());
        let table = slots.table.lock();
        assert!(table.open.is_empty() && table.counts.is_empty() && table.idle.is_empty());
    }

    #[test]
    fn a_node_is_crowded_above_half_of_either_limit() {
        let slots = Slots::new(8, 4);
        let take = |number| slots.take(client(number)).expect("a slot is free");
        let (first, _second) = (take(1), take(1));
        assert!(!first.is_crowded());
        let (_third, other) = (take(1), take(2));
        assert!(first.is_crowded() && !other.is_crowded(), "one client has three of its four connections");
        let _fifth = take(3);
        assert!(other.is_crowded());
    }

    #[test]
    fn the_oldest_idle_connection_makes_room() {
        let slots = Slots::new(4, 1);
        let open = [1, 2, 3, 4].map(|number| slots.take(client(number)).expect("a slot is free"));
        let now = Instant::now();
        open[1].set_idle(now + 600 * IDLE_MIN);
        assert!(slots.take(client(5)).is_none(), "a connection that was just used stays");
        for (slot, age) in open[1..].iter().zip([2, 3, 4]) {
            slot.set_idle(now - age * IDLE_MIN);
        }
        assert!(slots.take(client(1)).is_none(), "a client at its own limit evicts no other client");
        let _new = [2, 5].map(|number| slots.take(client(number)).expect("an idle connection makes room"));
        assert_eq!(open.each_ref().map(|slot| slot.set_busy()), [true, false, true, false]);
        assert!(slots.take(client(6)).is_none(), "all connections are busy");
    }

    #[test]
    fn requests_leave_the_table_alone_but_count_for_evictions() {
        let (slots, now) = (Slots::new(2, 2), Instant::now());
        let [used, unused] = [5, 4].map(|age| {
            let slot = slots.take(client(1)).expect("a slot is free");
            slot.set_idle(now - age * IDLE_MIN);
            slot
        });
        let listed = slots.table.lock().idle.clone();
        assert!(used.set_busy());
        used.set_idle(now - 3 * IDLE_MIN);
        assert_eq!(slots.table.lock().idle, listed);
        let _new = slots.take(client(1)).expect("an idle connection makes room");
        assert!(used.set_busy() && !unused.set_busy());
        assert!(slots.take(client(1)).is_none());
        used.set_idle(now - 2 * IDLE_MIN);
        assert!(slots.take(client(1)).is_some(), "the connection is listed again");
    }
}
