//! API methods that manage access: the mode, tokens, invitations, the cluster key and the audit log.

use std::time::Duration;

use reqwest::Method;

use crate::events::subscribe;
use crate::feed::Feed;
use crate::http::Call;
use crate::wire::{
    self, AccessMode, AccessStatus, AuditPage, AuditQuery, CreateInvitation, CreateToken, Identity,
    InvitationCreated, KeyRotation, Page, SetAccess, StatusWithAccess, TokenCreated, TokenInfo, TokensQuery,
    paths,
};
use crate::{Client, Error, EventStream};

/// How long a node may wait for the other members before it answers.
const MEMBERS_WAIT: Duration = Duration::from_secs(15);
/// How long a node may take for all steps of a key rotation.
const ROTATION_WAIT: Duration = Duration::from_secs(120);

/// API methods that manage access. See [`Client::access`]. Those that administer the cluster
/// need the role `admin` or a node's local key in every mode.
#[derive(Clone, Debug)]
pub struct Access {
    pub(crate) client: Client,
}

impl Client {
    /// Returns the API methods that manage access.
    #[must_use]
    pub fn access(&self) -> Access {
        Access { client: self.clone() }
    }

    /// Like [`Client::status`], but includes the access mode.
    ///
    /// # Errors
    /// Returns an [`Error`] if the call fails.
    pub async fn status_with_access(&self) -> Result<StatusWithAccess, Error> {
        self.call(Call::get(paths::STATUS)).await
    }
}

impl Access {
    /// Reads the access mode, and what each member reports about its key, links and callers.
    ///
    /// # Errors
    /// Returns an [`Error`] if the call fails.
    pub async fn status(&self) -> Result<AccessStatus, Error> {
        self.client.call(Call::get(paths::ACCESS).server_wait(MEMBERS_WAIT)).await
    }

    /// Changes the access mode. See [`Access::set`].
    ///
    /// # Errors
    /// Returns an [`Error`] if the call fails.
    pub async fn set_mode(&self, mode: AccessMode) -> Result<AccessStatus, Error> {
        self.set(&SetAccess::new(mode)).await
    }

    /// Changes the access mode and the audit level. The answer shows which members have applied the change.
    ///
    /// # Errors
    /// Returns an [`Error`] if the call fails. Switching access on fails with a conflict if a member does not
    /// answer, has no cluster key, or has a link without TLS.
    pub async fn set(&self, request: &SetAccess) -> Result<AccessStatus, Error> {
        self.client
            .call(Call::mutation(Method::PUT, paths::ACCESS).json(request)?.server_wait(MEMBERS_WAIT))
            .await
    }

    /// Creates a token. If an answer is lost, the retry creates another token. The first one then stays in
    /// the list, but cannot be used because its secret is stored nowhere.
    ///
    /// # Errors
    /// Returns an [`Error`] if the call fails.
    pub async fn create_token(&self, request: &CreateToken) -> Result<TokenCreated, Error> {
        self.client.call(Call::post(paths::ACCESS_TOKENS, request)?.server_wait(MEMBERS_WAIT)).await
    }

    /// Lists all valid tokens, ordered by id.
    ///
    /// # Errors
    /// Returns an [`Error`] if the call fails.
    pub async fn tokens(&self) -> Result<Vec<TokenInfo>, Error> {
        let (mut tokens, mut query) = (Vec::new(), TokensQuery::default());
        query.limit = Some(500);
        loop {
            let page: Page<TokenInfo> =
                self.client.call(Call::get(paths::ACCESS_TOKENS).query(&query)).await?;
            tokens.extend(page.items);
            query.cursor = page.next_cursor;
            if query.cursor.is_none() {
                return Ok(tokens);
            }
        }
    }

    /// Describes a valid token.
    ///
    /// # Errors
    /// Returns an [`Error`] if the call fails.
    pub async fn token(&self, id: &str) -> Result<TokenInfo, Error> {
        self.client.call(Call::get(paths::fill(paths::ACCESS_TOKEN, id))).await
    }

    /// Revokes a token, and ends its sessions and streams.
    ///
    /// # Errors
    /// Returns an [`Error`] if the call fails.
    pub async fn revoke_token(&self, id: &str) -> Result<(), Error> {
        self.client.call_unit(Call::mutation(Method::DELETE, paths::fill(paths::ACCESS_TOKEN, id))).await
    }

    /// Describes the credential of this client. Without one, the caller is anonymous until access is on.
    ///
    /// # Errors
    /// Returns an [`Error`] if the call fails, or if the credential is not valid.
    pub async fn me(&self) -> Result<Identity, Error> {
        self.client.call(Call::get(paths::ACCESS_ME)).await
    }

    /// Reads the certificate of the cluster's authority, as PEM text.
    ///
    /// # Errors
    /// Returns an [`Error`] if the call fails. The error code is `NOT_FOUND` if the node has no cluster key.
    pub async fn ca(&self) -> Result<String, Error> {
        self.client.call_text(Call::get(paths::ACCESS_CA)).await
    }

    /// Creates an invitation with which one node can join within 15 minutes.
    ///
    /// # Errors
    /// Returns an [`Error`] if the call fails.
    pub async fn invite(&self) -> Result<InvitationCreated, Error> {
        self.invite_with(&CreateInvitation::default()).await
    }

    /// Like [`Access::invite`], with options.
    ///
    /// # Errors
    /// Returns an [`Error`] if the call fails.
    pub async fn invite_with(&self, request: &CreateInvitation) -> Result<InvitationCreated, Error> {
        self.client.call(Call::post(paths::ACCESS_INVITES, request)?.server_wait(MEMBERS_WAIT)).await
    }

    /// Replaces the cluster key on all members, or continues an interrupted rotation.
    ///
    /// # Errors
    /// Returns an [`Error`] if the call fails.
    pub async fn rotate_key(&self) -> Result<KeyRotation, Error> {
        let call = Call::mutation(Method::POST, paths::ACCESS_KEY_ROTATE);
        self.client.call(call.server_wait(ROTATION_WAIT).once()).await
    }

    /// Reads a page of the audit log.
    ///
    /// # Errors
    /// Returns an [`Error`] if the call fails.
    pub async fn audit(&self, query: &AuditQuery) -> Result<AuditPage, Error> {
        self.client.call(Call::get(paths::ACCESS_LOG).query(query)).await
    }

    /// Opens a stream of the audit log. It ignores the `limit` and `sort` of the query.
    ///
    /// # Errors
    /// Returns an [`Error`] if the call fails.
    pub async fn audit_stream(&self, query: &AuditQuery) -> Result<EventStream, Error> {
        let mut filter = query.clone();
        (filter.since, filter.limit, filter.sort) = (None, None, None);
        let target = format!("{}{}", paths::ACCESS_LOG_STREAM, wire::write_query(&filter));
        let client = self.client.clone();
        let (since, feed) = match query.since {
            Some(seq) => (seq, Feed::new(client, target)),
            None if query.from.is_some() => (0, Feed::new(client, target)),
            None => (self.client.events().last_seq().await?, Feed::pinned(client, target)),
        };
        Ok(subscribe(feed, Some(since)))
    }
}
