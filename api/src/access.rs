//! Request and answer types for `/access`: the access mode, tokens, invitations, the audit log and the
//! cluster key. To build one of these types, start from `new` or `default` and set its fields.

use std::{collections::BTreeMap, fmt, time::Duration};

use serde::{Deserialize, Serialize};

use super::{IntegrationStatus, Millis, SystemStatus, Timestamp};

open_enum! {
    /// Whether the cluster requires credentials.
    #[derive(Default)]
    #[non_exhaustive]
    AccessMode {
        /// Only the administration of access requires a credential.
        #[default]
        Open => "open",
        /// Like `open`, but nodes count the calls that `on` would refuse.
        Observe => "observe",
        /// Calls require a credential with a suitable role.
        On => "on",
    }
}

open_enum! {
    /// Which accepted calls the audit log records.
    #[derive(Default)]
    #[non_exhaustive]
    AuditLevel {
        /// All changes except state writes, tasks and messages.
        #[default]
        Standard => "standard",
        /// State writes, tasks and messages as well.
        All => "all",
    }
}

open_enum! {
    /// A set of calls that a token may make.
    #[non_exhaustive]
    TokenRole {
        /// Reads.
        Viewer => "viewer",
        /// Reads, stores workflows, starts runs and writes state.
        Developer => "developer",
        /// Has the rights of a developer, maintains the cluster and reads metrics.
        Operator => "operator",
        /// Reads and decides approvals.
        Approver => "approver",
        /// Executes tasks.
        Worker => "worker",
        /// Reads `/metrics`.
        Metrics => "metrics",
        /// Makes every call.
        Admin => "admin",
        /// Reads, and starts the latest versions of the token's workflows.
        Starter => "starter",
    }
}

open_enum! {
    /// A group of calls. Each route needs one permission.
    #[non_exhaustive]
    Permission {
        /// Reads runs, workflows, tasks, state and the cluster.
        Read => "read",
        /// Starts and controls runs and tasks, stores workflows and writes state.
        Write => "write",
        /// Decides approvals.
        Approve => "approve",
        /// Executes tasks.
        Work => "work",
        /// Maintains the cluster, starts batches and deletes runs.
        Operate => "operate",
        /// Reads `/metrics`.
        Metrics => "metrics",
        /// Manages tokens and the access mode, and reads the audit log.
        Admin => "admin",
    }
}

open_enum! {
    /// The kind of credential with which a call was made.
    #[derive(Default)]
    #[non_exhaustive]
    CallerKind {
        /// No credential.
        #[default]
        Anonymous => "anonymous",
        /// A token.
        Token => "token",
        /// A browser session.
        Session => "session",
        /// The credential of a running task.
        Task => "task",
        /// The local key of a node.
        Local => "local",
    }
}

/// The answer to `GET /access` and `PUT /access`.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[cfg_attr(test, derive(schemars::JsonSchema))]
#[serde(rename_all = "camelCase", default)]
#[non_exhaustive]
pub struct AccessStatus {
    /// The access mode.
    pub mode: AccessMode,
    /// Which accepted calls the audit log records.
    pub audit: AuditLevel,
    /// The number of valid tokens.
    pub tokens: u64,
    /// All members of the cluster.
    pub nodes: Vec<NodeAccess>,
    /// In the mode `observe`: the calls that the mode `on` would have refused.
    pub would_refuse: Vec<ObservedCalls>,
    /// The new version of the rules, if this call raised it.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub rules_raised: Option<u32>,
}

/// What one member reports about its key and its links.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[cfg_attr(test, derive(schemars::JsonSchema))]
#[serde(rename_all = "camelCase", default)]
#[non_exhaustive]
pub struct NodeAccess {
    /// The node, such as `node-1`.
    pub id: String,
    /// Whether the node answered.
    pub reachable: bool,
    /// The mode that the node applies. Absent if it did not answer or runs a program without access control.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub mode: Option<AccessMode>,
    /// The fingerprint of the node's cluster key. Absent if it has none.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub key: Option<String>,
    /// The number of its links to other nodes that use TLS.
    pub tls_links: u64,
    /// The number of its links to other nodes that do not use TLS.
    pub plain_links: u64,
}

/// Calls of one caller to one route that the mode `on` would have refused.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[cfg_attr(test, derive(schemars::JsonSchema))]
#[serde(rename_all = "camelCase", default)]
#[non_exhaustive]
pub struct ObservedCalls {
    /// The node that received the calls.
    pub node: String,
    /// Why the calls would have been refused.
    pub reason: String,
    /// The name of the caller's token. Absent if the caller sent no valid credential.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub name: Option<String>,
    /// The caller's IP address.
    pub address: String,
    /// The method and the route, such as `GET /api/v1/runs/{id}`.
    pub route: String,
    /// The number of calls.
    pub count: u64,
    /// The time of the latest call.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub last_at: Option<Timestamp>,
}

/// The body of `PUT /access`.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[cfg_attr(test, derive(schemars::JsonSchema))]
#[serde(deny_unknown_fields)]
#[non_exhaustive]
pub struct SetAccess {
    /// The new mode.
    pub mode: AccessMode,
    /// The new audit level. By default, the level does not change.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub audit: Option<AuditLevel>,
}

impl SetAccess {
    /// A request that changes only the mode.
    #[must_use]
    pub fn new(mode: AccessMode) -> Self {
        Self { mode, audit: None }
    }
}

/// The answer to `GET /status`, including the access mode.
#[derive(Clone, Debug, Serialize, Deserialize)]
#[cfg_attr(test, derive(schemars::JsonSchema))]
#[non_exhaustive]
#[cfg_attr(test, schemars(rename = "Status"))]
pub struct StatusWithAccess {
    /// The status of the system.
    #[serde(flatten)]
    pub status: SystemStatus,
    /// The access mode. Absent if the node runs a program without access control.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub access: Option<AccessMode>,
    /// The integrations of all nodes that answer, and the bridges. Absent if there are none.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub integrations: Vec<IntegrationStatus>,
}

impl StatusWithAccess {
    /// Combines a status with the access mode.
    #[must_use]
    pub fn new(status: SystemStatus, access: AccessMode) -> Self {
        Self { status, access: Some(access), integrations: Vec::new() }
    }
}

/// How long a token is valid. In JSON, this is a duration such as `"30d"`, or `"never"`.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
#[non_exhaustive]
pub enum TokenTtl {
    /// The token expires after this time.
    After(Millis),
    /// The token never expires.
    Never,
}

impl Serialize for TokenTtl {
    fn serialize<S: serde::Serializer>(&self, serializer: S) -> Result<S::Ok, S::Error> {
        match self {
            Self::After(time) => time.serialize(serializer),
            Self::Never => serializer.serialize_str("never"),
        }
    }
}

impl<'de> Deserialize<'de> for TokenTtl {
    fn deserialize<D: serde::Deserializer<'de>>(deserializer: D) -> Result<Self, D::Error> {
        match serde_json::Value::deserialize(deserializer)? {
            value if value == "never" => Ok(Self::Never),
            value => Millis::deserialize(value).map(Self::After).map_err(serde::de::Error::custom),
        }
    }
}

/// The body of `POST /access/tokens`.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[cfg_attr(test, derive(schemars::JsonSchema))]
#[serde(deny_unknown_fields)]
#[non_exhaustive]
pub struct CreateToken {
    /// The name that approvals and the audit log show. Several tokens may have the same name.
    #[cfg_attr(test, schemars(with = "crate::openapi::TokenName"))]
    pub name: String,
    /// At least one role.
    #[cfg_attr(test, schemars(length(min = 1)))]
    pub roles: Vec<TokenRole>,
    /// The default is 90 days, or no expiry if the token has only the roles `worker` and `metrics`.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub ttl: Option<TokenTtl>,
    /// Limits the token to the workflows that match these patterns.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    #[cfg_attr(test, schemars(with = "Vec<crate::openapi::Glob>"))]
    pub workflows: Vec<String>,
    /// Limits the token to the state keys that match these patterns.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    #[cfg_attr(test, schemars(with = "Vec<crate::openapi::Glob>"))]
    pub keys: Vec<String>,
    /// Limits a worker to the actions that match these patterns.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    #[cfg_attr(test, schemars(with = "Vec<crate::openapi::Glob>"))]
    pub actions: Vec<String>,
    /// Gives the roles only within the repositories that match these patterns. `*` matches any text. Excludes the
    /// other limits, except for the `actions` of a worker.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub repos: Vec<String>,
}

impl CreateToken {
    /// A request for a token without limits and with the default expiry.
    pub fn new(name: impl Into<String>, roles: impl IntoIterator<Item = TokenRole>) -> Self {
        let (name, roles) = (name.into(), roles.into_iter().collect());
        Self {
            name,
            roles,
            ttl: None,
            workflows: Vec::new(),
            keys: Vec::new(),
            actions: Vec::new(),
            repos: Vec::new(),
        }
    }
}

/// A token, without its secret.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[cfg_attr(test, derive(schemars::JsonSchema))]
#[serde(rename_all = "camelCase", default)]
#[non_exhaustive]
pub struct TokenInfo {
    /// The ten characters after `orct_`. They are not secret.
    #[serde(skip_serializing_if = "String::is_empty")]
    pub id: String,
    /// The name that approvals and the audit log show.
    pub name: String,
    /// The roles of the token.
    pub roles: Vec<TokenRole>,
    /// The patterns of the workflows to which the token is limited.
    #[serde(skip_serializing_if = "Vec::is_empty")]
    pub workflows: Vec<String>,
    /// The patterns of the state keys to which the token is limited.
    #[serde(skip_serializing_if = "Vec::is_empty")]
    pub keys: Vec<String>,
    /// The patterns of the actions that a worker may offer.
    #[serde(skip_serializing_if = "Vec::is_empty")]
    pub actions: Vec<String>,
    /// The patterns of the repositories to which the token is limited.
    #[serde(skip_serializing_if = "Vec::is_empty")]
    pub repos: Vec<String>,
    /// The time at which the token was created.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub created_at: Option<Timestamp>,
    /// The name of the caller that created the token.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub created_by: Option<String>,
    /// The time at which the token expires. Absent if it never does.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub expires_at: Option<Timestamp>,
    /// The latest known use of the token. An open connection counts as a use. Only `/access/tokens` reports it.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub last_used_at: Option<Timestamp>,
    /// The time of the sign-in at a provider from which the rights come. Absent for other tokens.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub signed_in_at: Option<Timestamp>,
}

impl TokenInfo {
    /// How long before a token's expiry the warnings begin.
    pub const EXPIRY_NOTICE: Duration = Duration::from_hours(7 * 24);
}

/// The answer to `POST /access/tokens`. No other answer contains the token's secret.
#[derive(Clone, Default, Serialize, Deserialize)]
#[cfg_attr(test, derive(schemars::JsonSchema))]
#[serde(rename_all = "camelCase")]
#[non_exhaustive]
pub struct TokenCreated {
    /// The text to send as `Authorization: Bearer`.
    pub token: String,
    /// The description of the token.
    #[serde(flatten)]
    pub info: TokenInfo,
    /// The new version of the rules, if this call raised it.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub rules_raised: Option<u32>,
}

impl fmt::Debug for TokenCreated {
    fn fmt(&self, formatter: &mut fmt::Formatter<'_>) -> fmt::Result {
        formatter.debug_struct("TokenCreated").field("info", &self.info).finish_non_exhaustive()
    }
}

/// The query of `GET /access/tokens`.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[cfg_attr(test, derive(schemars::JsonSchema))]
#[serde(deny_unknown_fields, default)]
#[non_exhaustive]
pub struct TokensQuery {
    /// Selects the tokens with this name.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub name: Option<String>,
    /// The maximum number of tokens on the page.
    #[serde(skip_serializing_if = "Option::is_none")]
    #[cfg_attr(test, schemars(range(min = 1, max = 500)))]
    pub limit: Option<u32>,
    /// The `nextCursor` of the previous page.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub cursor: Option<String>,
}

/// The answer to `GET /access/me` and `POST /access/session`.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[cfg_attr(test, derive(schemars::JsonSchema))]
#[non_exhaustive]
pub struct Identity {
    /// The kind of the caller's credential.
    pub kind: CallerKind,
    /// The caller's name and rights. Only tokens and sessions have an id.
    #[serde(flatten)]
    pub info: TokenInfo,
    /// The access mode of the cluster.
    pub mode: AccessMode,
    /// The groups of calls that the caller may make in this mode. The limits of a token still apply.
    #[serde(default)]
    pub permissions: Vec<Permission>,
    /// What the caller may do within each repository or pattern, beyond any roles for the cluster.
    #[serde(rename = "repoPermissions", default, skip_serializing_if = "BTreeMap::is_empty")]
    pub repo_permissions: BTreeMap<String, Vec<Permission>>,
}

/// The body of `POST /access/invites`. It may be left out.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[cfg_attr(test, derive(schemars::JsonSchema))]
#[serde(deny_unknown_fields, default)]
#[non_exhaustive]
pub struct CreateInvitation {
    /// How long the invitation is valid. The default is 15 minutes, and the maximum is one day.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub ttl: Option<Millis>,
}

/// The answer to `POST /access/invites`.
#[derive(Clone, Serialize, Deserialize)]
#[cfg_attr(test, derive(schemars::JsonSchema))]
#[serde(rename_all = "camelCase")]
#[non_exhaustive]
pub struct InvitationCreated {
    /// The value for `orc server --invite`. One node can exchange it for the cluster key.
    pub invitation: String,
    /// The time at which the invitation expires.
    pub expires_at: Timestamp,
    /// The new version of the rules, if this call raised it.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub rules_raised: Option<u32>,
}

impl InvitationCreated {
    /// The answer of a call that did not raise the rules.
    #[must_use]
    pub fn new(invitation: String, expires_at: Timestamp) -> Self {
        Self { invitation, expires_at, rules_raised: None }
    }
}

impl fmt::Debug for InvitationCreated {
    fn fmt(&self, formatter: &mut fmt::Formatter<'_>) -> fmt::Result {
        formatter
            .debug_struct("InvitationCreated")
            .field("expires_at", &self.expires_at)
            .finish_non_exhaustive()
    }
}

/// The answer to `POST /access/key/rotate`.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[cfg_attr(test, derive(schemars::JsonSchema))]
#[serde(rename_all = "camelCase", default)]
#[non_exhaustive]
pub struct KeyRotation {
    /// The id of the key that signs.
    pub key: String,
    /// The fingerprint of the signing key's certificate.
    pub fingerprint: String,
    /// The number of members.
    pub nodes: usize,
    /// The number of stored secrets that this call encrypted with the new key.
    pub secrets: usize,
    /// Whether the rotation is complete.
    pub rotated: bool,
    /// What the operator should do next, in one sentence.
    pub next: String,
    /// The new version of the rules, if this call raised it.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub rules_raised: Option<u32>,
}

/// A record of the audit log. It has the form of an event whose type starts with `access.`.
pub type AuditRecord = super::Event;

/// The answer to `GET /access/log`.
pub type AuditPage = super::EventPage;

/// The query of `GET /access/log` and `GET /access/log/stream`.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[cfg_attr(test, derive(schemars::JsonSchema))]
#[serde(deny_unknown_fields, default)]
#[non_exhaustive]
pub struct AuditQuery {
    /// Selects the records after this sequence number. By default, a stream has only new records.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub since: Option<u64>,
    /// The id of the cluster that `since` comes from. Another cluster, such as a restored one, refuses the call.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub cluster: Option<String>,
    /// Selects the records of the caller with this name.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub name: Option<String>,
    /// Selects actions by patterns such as `token.*`, separated by commas.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub what: Option<String>,
    /// Selects the records about this id or name.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub subject: Option<String>,
    /// Selects the records at or after this time.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub from: Option<Timestamp>,
    /// Selects the records before this time.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub until: Option<Timestamp>,
    /// Selects the records before this sequence number.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub before: Option<u64>,
    /// The maximum number of records on the page.
    #[serde(skip_serializing_if = "Option::is_none")]
    #[cfg_attr(test, schemars(range(min = 1, max = 500)))]
    pub limit: Option<u32>,
    /// `seq` (the default) lists the oldest records first, and `-seq` the newest.
    #[serde(skip_serializing_if = "Option::is_none")]
    #[cfg_attr(test, schemars(extend("enum" = ["seq", "-seq"])))]
    pub sort: Option<String>,
}
