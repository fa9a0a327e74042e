//! The rows of access control: the mode, tokens, browser sessions, invitations and stored secrets. The rules
//! never see the text of a credential or the value of a secret. Add new variants only at the end.

use alloc::{collections::BTreeMap, sync::Arc, vec::Vec};
use core::{fmt, str::FromStr};
use serde::{Deserialize, Serialize};

use crate::{
    Repository,
    model::ids::{BadId, Text, Timestamp},
    pattern::glob_matches,
};

/// Names the user who started a run or owns a component.
pub const USER_LABEL: &str = "orc.user";
/// Lists the further users who count as starters of a run, separated by commas. They started a run that this
/// run repeats or descends from, played one of its manual steps, or set one of its variables.
pub const STARTERS_LABEL: &str = "orc.starters";
/// The name of a caller with a node's local key. No token can have this name.
pub const LOCAL_NAME: &str = "local";

#[derive(Debug, Clone, Copy, Default, PartialEq, Eq, Serialize, Deserialize)]
pub enum AccessMode {
    /// Every call is accepted.
    #[default]
    Open,
    /// Every call is accepted, and nodes count those that `On` would refuse.
    Observe,
    On,
}

impl AccessMode {
    pub const ALL: [AccessMode; 3] = [AccessMode::Open, AccessMode::Observe, AccessMode::On];

    /// The name that users see.
    pub fn name(self) -> &'static str {
        match self {
            AccessMode::Open => "open",
            AccessMode::Observe => "observe",
            AccessMode::On => "on",
        }
    }

    pub fn named(name: &str) -> Option<AccessMode> {
        AccessMode::ALL.into_iter().find(|mode| mode.name() == name)
    }
}

#[derive(Debug, Clone, Copy, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct AccessSettings {
    pub mode: AccessMode,
    /// Whether the audit also records state writes, new tasks and messages.
    pub audit_all: bool,
}

#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Serialize, Deserialize)]
pub enum AccessRole {
    Viewer,
    Developer,
    Operator,
    Approver,
    Worker,
    Metrics,
    Admin,
    Starter,
}

impl AccessRole {
    pub const ALL: [AccessRole; 8] = [
        Self::Viewer,
        Self::Developer,
        Self::Operator,
        Self::Approver,
        Self::Worker,
        Self::Metrics,
        Self::Admin,
        Self::Starter,
    ];

    /// The name that users see.
    pub fn name(self) -> &'static str {
        match self {
            AccessRole::Viewer => "viewer",
            AccessRole::Developer => "developer",
            AccessRole::Operator => "operator",
            AccessRole::Approver => "approver",
            AccessRole::Worker => "worker",
            AccessRole::Metrics => "metrics",
            AccessRole::Admin => "admin",
            AccessRole::Starter => "starter",
        }
    }

    pub fn named(name: &str) -> Option<AccessRole> {
        AccessRole::ALL.into_iter().find(|role| role.name() == name)
    }
}

/// The public part of a token, session or invitation: 10 characters of base 62.
#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Hash, Serialize, Deserialize)]
pub struct TokenId(pub [u8; 10]);

impl TokenId {
    pub fn as_str(&self) -> &str {
        core::str::from_utf8(&self.0).unwrap_or_default()
    }
}

impl FromStr for TokenId {
    type Err = BadId;
    fn from_str(text: &str) -> Result<Self, BadId> {
        match <[u8; 10]>::try_from(text.as_bytes()) {
            Ok(id) if id.iter().all(u8::is_ascii_alphanumeric) => Ok(TokenId(id)),
            // The text may be a whole token, so the error quotes only its public start.
            _ => Err(BadId {
                text: text.chars().take(15).collect(),
                expected: "a token id (10 letters and digits)",
            }),
        }
    }
}

impl fmt::Display for TokenId {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str(self.as_str())
    }
}

impl fmt::Debug for TokenId {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str(self.as_str())
    }
}

/// The SHA-256 of a credential's whole text.
#[derive(Clone, Copy, PartialEq, Eq, Serialize, Deserialize)]
pub struct TokenHash(pub [u8; 32]);

impl fmt::Debug for TokenHash {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str("TokenHash(..)")
    }
}

#[derive(Debug, Clone, Copy, PartialEq, Eq, Serialize, Deserialize)]
pub enum TokenKind {
    Token,
    /// A browser session. It has the name, roles and limits of its token.
    Session,
    /// An invitation of a node. It has no roles and cannot be a caller.
    Invite,
    /// A code that `orc login` exchanges for a token. Like an invitation, it cannot be a caller.
    LoginCode,
}

/// The patterns that restrict a token. An empty list sets no limit of its kind.
#[derive(Debug, Clone, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct TokenLimits {
    pub workflows: Vec<Text>,
    pub keys: Vec<Text>,
    pub actions: Vec<Text>,
}

/// Roles that apply only within some repositories.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct RepositoryRoles {
    pub selector: RepositorySelector,
    pub roles: Vec<AccessRole>,
}

#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub enum RepositorySelector {
    /// A name in which `*` matches any text. It includes repositories that are connected later.
    Pattern(Text),
    /// A [`Repository::id`], which does not pass to another repository with the same name.
    Id(u64),
}

impl RepositorySelector {
    fn selects(&self, repository: &Repository) -> bool {
        match self {
            RepositorySelector::Pattern(pattern) => glob_matches(pattern, &repository.name),
            RepositorySelector::Id(id) => *id == repository.id,
        }
    }
}

impl fmt::Display for RepositorySelector {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            RepositorySelector::Pattern(pattern) => f.write_str(pattern),
            RepositorySelector::Id(id) => write!(f, "#{id}"),
        }
    }
}

/// A token, session or invitation. Only `revoked_at` ever changes.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct AccessToken {
    pub id: TokenId,
    pub kind: TokenKind,
    pub name: Text,
    pub hash: TokenHash,
    pub roles: Vec<AccessRole>,
    pub limits: TokenLimits,
    /// The token that created this session or invitation. Revoking it revokes this row, too.
    pub parent: Option<TokenId>,
    pub created_at: Timestamp,
    pub created_by: Option<Text>,
    pub expires_at: Option<Timestamp>,
    /// Using an invitation revokes it.
    pub revoked_at: Option<Timestamp>,
    /// These roles are not among `roles`, so code that overlooks the list refuses the caller.
    pub repositories: Vec<RepositoryRoles>,
    pub sign_in: Option<crate::SignIn>,
}

crate::stored::layout! {
    AccessToken;
    fixed: id kind name hash roles limits [parent] created_at created_by expires_at revoked_at;
    4 since V6: repositories;
    5 since V6: sign_in;
}

impl AccessToken {
    /// The roles that `repositories` gives within this repository.
    pub fn roles_in(&self, repository: &Repository) -> impl Iterator<Item = AccessRole> {
        let entries = self.repositories.iter().filter(move |entry| entry.selector.selects(repository));
        entries.flat_map(|entry| entry.roles.iter().copied())
    }

    /// The roles that the token has in the cluster or in at least one repository.
    pub fn roles_anywhere(&self) -> impl Iterator<Item = AccessRole> {
        AccessRole::ALL.into_iter().filter(move |role| {
            self.roles.contains(role) || self.repositories.iter().any(|entry| entry.roles.contains(role))
        })
    }

    /// The selectors of `repositories`, as users see them.
    pub fn repository_patterns(&self) -> Vec<Text> {
        self.repositories.iter().map(|entry| alloc::format!("{}", entry.selector).into()).collect()
    }

    /// The value of [`Component::workflow_limit`](crate::Component::workflow_limit) for this token's workers.
    pub fn worker_limit(&self) -> Option<Text> {
        let is_limited = self.roles == [AccessRole::Worker] && !self.limits.workflows.is_empty();
        is_limited.then(|| self.limits.workflows.join(",").into())
    }

    /// Such a token has no other role. The rules apply its limit when they assign tasks.
    pub fn is_repository_worker(&self) -> bool {
        self.repositories.first().is_some_and(|entry| entry.roles == [AccessRole::Worker])
    }

    /// The value of [`Component::repository_limit`](crate::Component::repository_limit) for this token's workers.
    pub fn repository_limit(&self) -> Option<Text> {
        self.is_repository_worker().then(|| self.repository_patterns().join(",").into())
    }

    pub fn is_valid(&self, now: Timestamp) -> bool {
        self.revoked_at.is_none() && self.expires_at.is_none_or(|end| now < end)
    }
}

/// An encrypted value, which the rules never interpret.
#[derive(Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct Sealed {
    /// Identifies the key that decrypts the bytes.
    pub key_id: Text,
    pub bytes: Vec<u8>,
}

impl fmt::Debug for Sealed {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("Sealed").field("key_id", &self.key_id).finish_non_exhaustive()
    }
}

#[derive(Debug, Clone, PartialEq, Eq)]
pub struct StoredSecret {
    /// With a scope, this is [`SecretScope::key`].
    pub name: Text,
    pub sealed: Sealed,
    /// Patterns of the stored workflows that may use the secret. An empty list allows every workflow.
    pub workflows: Vec<Text>,
    /// Counts the values from 1. It starts again after a deletion, and a rewrap does not change it.
    pub version: u64,
    pub created_at: Timestamp,
    pub updated_at: Timestamp,
    pub updated_by: Option<Text>,
    pub scope: Option<SecretScope>,
}

crate::stored::layout! {
    StoredSecret;
    fixed: name sealed workflows version created_at updated_at [updated_by];
    4 since V5: scope;
}

/// Limits a secret to the runs of one repository.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct SecretScope {
    pub repo: Text,
    pub environment: Option<Text>,
    /// Whether runs at the level [`Trust::Branch`](crate::Trust::Branch) get the secret, too.
    pub for_branches: bool,
}

impl SecretScope {
    /// The name of the row, such as `acme/shop:production:TOKEN`. No part contains a colon.
    pub fn key(repo: &str, environment: Option<&str>, name: &str) -> Text {
        Vec::from_iter([repo].into_iter().chain(environment).chain([name])).join(":").into()
    }
}

/// A confidential setting that only nodes read, such as a signing key. No workflow can name it.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct SealedSetting {
    pub sealed: Sealed,
    /// The cluster was restored since the value was set, so the value may have been withdrawn.
    pub is_from_backup: bool,
}

crate::stored::layout! {
    SealedSetting;
    fixed: sealed [is_from_backup];
}

/// A consistent copy of all access rows, for readers outside the state machine.
#[derive(Debug, Clone, Default, PartialEq, Eq)]
pub struct AccessRows {
    pub settings: AccessSettings,
    /// Includes rows that have ended recently. See [`AccessToken::is_valid`].
    pub tokens: BTreeMap<TokenId, Arc<AccessToken>>,
    pub secrets: BTreeMap<Text, Arc<StoredSecret>>,
    pub sealed_settings: BTreeMap<Text, Arc<SealedSetting>>,
    pub repositories: BTreeMap<Text, Arc<Repository>>,
}

/// The patterns of a workflow's `permissions`, which extend the rights of its running tasks.
#[derive(Debug, Clone, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct Permissions {
    pub state: Vec<Text>,
    pub events: Vec<Text>,
    pub start: Vec<Text>,
}
