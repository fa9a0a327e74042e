//! Reads the access mode, tokens and stored secrets from this node's replica.

use std::sync::Arc;

use orc_api::TokenInfo;
use orc_domain::{
    AccessMode, AccessRows, AccessToken, Repository, StoredSecret, Timestamp, TokenId, TokenKind,
};

use crate::replica::cluster::Cluster;

impl Cluster {
    /// The mode after the last log entry that this node has applied. See `access_is_known`.
    pub fn access_mode(&self) -> AccessMode {
        self.reader().access().settings.mode
    }

    /// Looks up a token, session or invitation, which may have ended.
    pub fn token(&self, id: &TokenId) -> Option<Arc<AccessToken>> {
        self.reader().access().tokens.get(id).cloned()
    }

    /// The expiry of a valid token, if it is near enough for a warning.
    pub fn near_expiry(&self, row: &AccessToken) -> Option<Timestamp> {
        let end = row.expires_at.filter(|_| row.kind == TokenKind::Token && row.sign_in.is_none())?;
        let now = self.now();
        (row.is_valid(now) && end.since(now) <= TokenInfo::EXPIRY_NOTICE).then_some(end)
    }

    pub fn secret(&self, name: &str) -> Option<Arc<StoredSecret>> {
        self.reader().access().secrets.get(name).cloned()
    }

    pub fn repository(&self, name: &str) -> Option<Arc<Repository>> {
        self.reader().access().repositories.get(name).cloned()
    }

    pub fn has_public_runs(&self) -> bool {
        self.access().repositories.values().any(|row| row.settings.has_public_runs)
    }

    pub fn access(&self) -> Arc<AccessRows> {
        self.reader().access().clone()
    }
}
