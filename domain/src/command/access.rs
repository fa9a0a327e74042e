//! Commands that change access rows, and the wrapper that names the caller of a command. All of them require
//! [`Rules::V4`](crate::Rules::V4). They are stored, so add new variants only at the end.

use alloc::{boxed::Box, vec::Vec};
use core::time::Duration;
use serde::{Deserialize, Serialize};

use crate::{
    AccessMode, AccessRole, Command, ComponentId, NodeId, Note, Refusals, RepositoryRoles, RunId, Sealed,
    TaskId, Text, Token, TokenHash, TokenId, TokenLimits,
};

/// A credential that a gateway has verified.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Serialize, Deserialize)]
pub enum Caller {
    /// A token or a browser session.
    Token(TokenId),
    /// A running task, with the fencing token of its attempt.
    Attempt(TaskId, Token),
    /// The local key of a node.
    Local(NodeId),
    /// The worker of a claim.
    Claim(crate::ClaimId),
}

/// A command with its caller. The gateway checks roles and limits, because they never change. The rules check
/// that the credential has not ended.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct CommandBy {
    pub caller: Caller,
    pub request_id: Option<Text>,
    #[serde(deserialize_with = "super::nesting::plain_command")]
    pub(crate) command: Command,
}

impl Command {
    /// Names the caller of this command, and replaces any earlier caller.
    pub fn by(self, caller: Caller, request_id: Option<Text>) -> Command {
        let command = if let Command::By(by) = self { by.command } else { self };
        Command::By(Box::new(CommandBy { caller, request_id, command }))
    }

    /// The command without its caller.
    pub fn inner(&self) -> &Command {
        if let Command::By(by) = self { &by.command } else { self }
    }
}

#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub enum AccessCommand {
    /// `None` keeps the current value of `audit_all`.
    SetMode {
        mode: AccessMode,
        audit_all: Option<bool>,
    },
    /// Answers with [`Answer::Token`](crate::Answer::Token), as do `AddSession` and `AddInvite`.
    AddToken(NewToken),
    /// Opens a session for the caller's token. The session ends no later than that token.
    AddSession {
        id: TokenId,
        hash: TokenHash,
        ttl: Duration,
    },
    AddInvite {
        id: TokenId,
        hash: TokenHash,
        ttl: Duration,
    },
    /// Ends a token with its sessions and invitations, or a single session or invitation.
    Revoke(TokenId),
    /// Succeeds once for each invitation. The proposing node has compared the hash.
    UseInvite {
        id: TokenId,
        node: NodeId,
    },
    /// Answers with [`Answer::Version`](crate::Answer::Version).
    SetSecret {
        name: Text,
        sealed: Sealed,
        workflows: Vec<Text>,
    },
    /// Replaces the ciphertext, unless it differs from `old` by now.
    RewrapSecret {
        name: Text,
        old: Sealed,
        new: Sealed,
    },
    DeleteSecret {
        name: Text,
    },
    Note(Note),
    Refused(Refusals),
    /// Like `SetSecret`, for a repository. `name` is a [`SecretScope::key`](crate::SecretScope::key).
    SetScopedSecret {
        name: Text,
        sealed: Sealed,
        scope: crate::SecretScope,
    },
    /// Sets or deletes a [`SealedSetting`](crate::SealedSetting), unless it differs from `old` by now.
    SetSealedSetting {
        name: Text,
        old: Option<Sealed>,
        new: Option<Sealed>,
        /// The audit record, because the rules cannot see the change.
        note: Note,
    },
    /// Like `RewrapSecret`.
    RewrapSealedSetting {
        name: Text,
        old: Sealed,
        new: Sealed,
    },
    SignIn(crate::SignInCommand),
}

impl From<AccessCommand> for Command {
    fn from(command: AccessCommand) -> Command {
        Command::Access(Box::new(command))
    }
}

#[derive(Debug, Clone, PartialEq, Eq)]
pub struct NewToken {
    pub id: TokenId,
    pub name: Text,
    pub hash: TokenHash,
    pub roles: Vec<AccessRole>,
    pub limits: TokenLimits,
    /// Without it, the token does not expire.
    pub ttl: Option<Duration>,
    /// Takes the place of `roles` and `limits`.
    pub repositories: Vec<RepositoryRoles>,
}

crate::stored::layout! {
    NewToken;
    fixed: id name hash roles limits [ttl];
    4 since V6: repositories;
}

#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize, thiserror::Error)]
pub enum AccessRejection {
    /// The token has expired or was revoked, or the task's attempt has ended.
    #[error("the credential of this call has ended")]
    CallerEnded,
    #[error("component {component} belongs to {owner}")]
    NotOwner { component: ComponentId, owner: Text },
    #[error("the credential belongs to {name}, so it cannot decide under another name")]
    OtherName { name: Text },
    #[error("{name} started this run, and the approval has `selfApproval: false`")]
    SelfApproval { name: Text },
    #[error("there is no token {0}")]
    TokenUnknown(TokenId),
    #[error("the invitation is unknown, has expired or was used already")]
    InviteEnded,
    #[error("there is no secret {0}")]
    SecretUnknown(Text),
    #[error("secret {0} has changed in the meantime")]
    SecretChanged(Text),
    #[error("an approval of run {0} covers one of these variables, so it can no longer be set")]
    BoundByApproval(RunId),
    #[error(transparent)]
    SignIn(crate::SignInRejection),
}
