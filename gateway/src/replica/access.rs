//! Reads the access mode, tokens, stored secrets and the audit from this node's replica.

use std::sync::Arc;

use orc_domain::{AccessMode, AccessRows, AccessToken, StoredSecret, TokenId};
use orc_raft::{
    error::ReadError,
    store::{AuditPage, AuditQuery},
};
use tokio::sync::watch;

use crate::replica::cluster::Cluster;

impl Cluster {
    /// The mode after the last log entry that this node has applied. See [`Cluster::access_is_known`].
    pub fn access_mode(&self) -> AccessMode {
        self.reader().access().settings.mode
    }

    /// False until this node has applied a log entry, and while it loads a snapshot.
    pub fn access_is_known(&self) -> bool {
        self.reader().access_is_known()
    }

    /// Looks up a token, session or invitation, which may have ended.
    pub fn token(&self, id: &TokenId) -> Option<Arc<AccessToken>> {
        self.reader().access().tokens.get(id).cloned()
    }

    pub fn secret(&self, name: &str) -> Option<Arc<StoredSecret>> {
        self.reader().access().secrets.get(name).cloned()
    }

    pub fn access(&self) -> Arc<AccessRows> {
        self.reader().access().clone()
    }

    /// Fires when access rows or secrets change, and after a snapshot was loaded. An expiry changes no row.
    pub fn watch_access(&self) -> watch::Receiver<Arc<AccessRows>> {
        self.reader().watch_access()
    }

    pub async fn audit(&self, query: AuditQuery) -> Result<AuditPage, ReadError> {
        self.reader().audit(query).await
    }
}
