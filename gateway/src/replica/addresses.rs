//! Finds the addresses at which clients reach the members. The replica reports them only with the status of
//! the cluster, which contacts every node, so they are cached.

use std::{sync::Arc, time::Duration};

use orc_domain::NodeId;
use tokio::{sync::Mutex, time::Instant};

use super::Cluster;

/// A member that moves to another address is noticed within this time.
const AGE_MAX: Duration = Duration::from_secs(60);

pub(super) type AddressCache = Mutex<Option<Addresses>>;

pub(super) struct Addresses {
    members: Vec<NodeId>,
    http: Arc<[String]>,
    read_at: Instant,
}

impl Cluster {
    /// The `host:port` of each member, including this node.
    pub(crate) async fn http_addresses(&self) -> Arc<[String]> {
        let (mut cache, members) = (self.address_cache.lock().await, self.members());
        let is_current = |known: &&Addresses| known.members == members && known.read_at.elapsed() < AGE_MAX;
        if let Some(known) = cache.as_ref().filter(is_current) {
            return known.http.clone();
        }
        let http = self.replica().status().await.nodes.into_iter().map(|node| node.http_addr).collect();
        cache.insert(Addresses { members, http, read_at: Instant::now() }).http.clone()
    }
}
