//! Decides which peer connections are acceptable, and counts the open ones.

use std::{collections::BTreeMap, sync::Arc};

use orc_runtime::tls::{ClusterKey, PeerKeys, Trust};
use parking_lot::Mutex;
use serde::{Deserialize, Serialize};
use tokio::sync::watch;

/// The keys of a connection with mutual TLS, or `None` for a plain connection.
pub(super) type Keys = Option<PeerKeys>;

/// The TLS settings of a node. Clones share them. The default has no key, and allows plain connections.
#[derive(Clone, Default)]
pub struct Security {
    trust: Option<Trust>,
    requires_tls: watch::Sender<bool>,
    open: Arc<Mutex<BTreeMap<(Direction, Keys), usize>>>,
}

#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
pub(super) enum Direction {
    Incoming,
    Outgoing,
}

/// The open peer connections of a node, in both directions.
#[derive(Debug, Clone, Copy, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct LinkCounts {
    pub tls: usize,
    pub plain: usize,
    /// The outgoing TLS connections that must still be reopened with the current key.
    pub outdated: usize,
}

impl Security {
    pub fn new(trust: Option<Trust>) -> Security {
        Security { trust, ..Security::default() }
    }

    pub fn trust(&self) -> Option<&Trust> {
        self.trust.as_ref()
    }

    pub fn is_rotating(&self) -> bool {
        self.trust().is_some_and(|trust| !trust.key().state().is_stable())
    }

    pub fn requires_tls(&self) -> bool {
        *self.requires_tls.borrow()
    }

    /// While TLS is required, plain connections are refused and closed.
    pub fn require_tls(&self, is_required: bool) {
        self.requires_tls.send_replace(is_required);
    }

    pub fn links(&self) -> LinkCounts {
        let (key, mut counts) = (self.trust().map(Trust::key), LinkCounts::default());
        for (&(direction, keys), count) in &*self.open.lock() {
            let Some((keys, key)) = keys.zip(key.as_ref()) else {
                counts.plain += count;
                continue;
            };
            counts.tls += count;
            if direction == Direction::Outgoing && !is_current(key, keys) {
                counts.outdated += count;
            }
        }
        counts
    }

    /// Counts a connection until the result is dropped.
    pub(super) fn count(&self, direction: Direction, keys: Keys) -> Counted<'_> {
        *self.open.lock().entry((direction, keys)).or_default() += 1;
        Counted { security: self, kind: (direction, keys) }
    }

    /// Completes when a connection may carry no further requests.
    pub(super) async fn revoked(&self, keys: Keys) {
        // This value holds both senders, so the waits cannot fail.
        match keys.zip(self.trust()) {
            Some((keys, trust)) => drop(trust.changes().wait_for(|key| !key.trusts(keys.remote)).await),
            None => drop(self.requires_tls.subscribe().wait_for(|is_required| *is_required).await),
        }
    }

    /// Completes when a connection does not use the current key on both sides.
    pub(super) async fn outdated(&self, keys: Keys) {
        let Some(trust) = self.trust() else { return std::future::pending().await };
        drop(trust.changes().wait_for(|key| keys.is_none_or(|keys| !is_current(key, keys))).await);
    }
}

fn is_current(key: &ClusterKey, keys: PeerKeys) -> bool {
    keys.local == key.id() && keys.remote == key.id()
}

pub(super) struct Counted<'a> {
    security: &'a Security,
    kind: (Direction, Keys),
}

impl Drop for Counted<'_> {
    fn drop(&mut self) {
        self.security.open.lock().retain(|kind, count| {
            *count -= usize::from(*kind == self.kind);
            *count > 0
        });
    }
}
