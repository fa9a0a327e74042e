//! People who sign in through a provider, and the roles that an admin grants them. All of this requires
//! [`Rules::V6`](crate::Rules::V6). Add new variants only at the end. See decision 106.

use alloc::{boxed::Box, vec::Vec};
use core::time::Duration;
use serde::{Deserialize, Serialize};

use crate::{
    AccessCommand, AccessRejection, AccessRole, Command, Rejection, RepositoryRoles, RepositorySelector,
    Text, Timestamp, TokenHash, TokenId,
};

/// The sign-in from which a session, a token or a code has its rights.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct SignIn {
    pub at: Timestamp,
    /// The groups whose grants were applied.
    pub groups: Vec<Text>,
}

impl SignIn {
    /// The name of the [`SealedSetting`](crate::SealedSetting) that describes the provider.
    pub const SETTING: &str = "sign-in";
    pub const LIFETIME: Duration = Duration::from_secs(12 * 3_600);
}

/// A user who has signed in, or a user or group with grants. Its key is `user:LOGIN` or `group:NAME`.
#[derive(Debug, Clone, Default, PartialEq, Eq)]
pub struct Grantee {
    /// The provider at which the name and the account have their meaning.
    pub provider: Text,
    /// The provider's id of the account that first signed in under this name.
    pub account: Option<Text>,
    /// The roles for the whole cluster.
    pub roles: Vec<AccessRole>,
    pub repositories: Vec<RepositoryRoles>,
}

crate::stored::layout! {
    Grantee;
    fixed: provider [account] roles repositories;
}

impl Grantee {
    pub const USER: &str = "user:";
    pub const GROUP: &str = "group:";

    pub fn has_grants(&self) -> bool {
        !(self.roles.is_empty() && self.repositories.is_empty())
    }

    pub(crate) fn grant(&mut self, roles: &[AccessRole], patterns: &[Text]) {
        if patterns.is_empty() {
            self.roles = roles.to_vec();
        }
        for selector in patterns.iter().cloned().map(RepositorySelector::Pattern) {
            match self.repositories.iter_mut().find(|entry| entry.selector == selector) {
                Some(entry) => entry.roles = roles.to_vec(),
                None => self.repositories.push(RepositoryRoles { selector, roles: roles.to_vec() }),
            }
        }
    }
}

#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub enum SignInCommand {
    /// Opens a browser session.
    Admit(Box<NewSignIn>),
    /// Stores a code with which `orc login` gets the rights of the caller's session.
    AddCode {
        id: TokenId,
        hash: TokenHash,
    },
    /// Exchanges a code for a token, once. The proposing node has compared the code's hash.
    UseCode {
        code: TokenId,
        id: TokenId,
        hash: TokenHash,
    },
    Grant(Box<NewGrant>),
    RevokeGrants {
        name: Text,
    },
    /// Forgets the account and the grants of a user, so that another account can have the name.
    Release {
        name: Text,
    },
    /// Also deletes all users and grants.
    RemoveProvider,
}

impl From<SignInCommand> for Command {
    fn from(command: SignInCommand) -> Command {
        AccessCommand::SignIn(command).into()
    }
}

/// Sets the roles for each pattern of repositories, or without patterns for the cluster.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct NewGrant {
    pub provider: Text,
    pub name: Text,
    /// Binds the name of a user before their first sign-in.
    pub account: Option<Text>,
    pub roles: Vec<AccessRole>,
    pub patterns: Vec<Text>,
}

/// A person as the provider has described them, with the credential of their new session.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct NewSignIn {
    pub id: TokenId,
    pub hash: TokenHash,
    pub provider: Text,
    pub account: Text,
    /// Such as `user:ann`.
    pub name: Text,
    /// Such as `group:web`.
    pub groups: Vec<Text>,
    pub repositories: Vec<RepositoryRoles>,
    /// The browser's earlier session, which loses its cookie.
    pub replaces: Option<TokenId>,
}

#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub enum SignInFact {
    Bound { provider: Text, name: Text, account: Text },
    Granted { provider: Text, name: Text, roles: Vec<AccessRole>, patterns: Vec<Text> },
    GrantsRevoked { name: Text },
    Released { name: Text },
    ProviderRemoved,
}

impl SignInFact {
    /// What was done, and to which subject.
    pub(crate) fn describe(&self) -> (&'static str, &str) {
        match self {
            SignInFact::Bound { name, .. } => ("user.bind", name),
            SignInFact::Granted { name, .. } => ("grant.set", name),
            SignInFact::GrantsRevoked { name } => ("grant.revoke", name),
            SignInFact::Released { name } => ("user.release", name),
            SignInFact::ProviderRemoved => ("signIn.remove", "cluster"),
        }
    }
}

#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize, thiserror::Error)]
pub enum SignInRejection {
    #[error("this cluster has no provider for sign-in")]
    NoProvider,
    #[error("the users and grants of this cluster belong to {0}")]
    OtherProvider(Text),
    #[error("the name {0} belongs to another account, which had this login earlier")]
    NameTaken(Text),
    #[error("{name} has no grant, and is no member of a connected repository (account {account})")]
    NoRights { name: Text, account: Text },
    #[error("this needs a sign-in of the last {minutes} minutes")]
    Stale { minutes: u64 },
    #[error("the code is mistyped, has expired, was used already, or belongs to another `orc login`")]
    CodeEnded,
    #[error("there is no such user or group")]
    GranteeUnknown,
}

impl From<SignInRejection> for Rejection {
    fn from(rejection: SignInRejection) -> Rejection {
        AccessRejection::SignIn(rejection).into()
    }
}
