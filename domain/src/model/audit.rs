//! The events of the audit: who did what to which subject. They are stored, so add new variants only at the end.

use alloc::{
    boxed::Box,
    string::{String, ToString},
    vec::Vec,
};
use core::fmt;
use serde::{Deserialize, Serialize};

use crate::{AccessSettings, AccessToken, Caller, Event, NodeId, Operation, RunId, Text, TokenId, TokenKind};

#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct AccessEvent {
    /// `None` if a node acted by itself, or if a call had no credential.
    pub by: Option<Author>,
    pub fact: AccessFact,
}

/// A caller whose credential was valid when its command was applied.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct Author {
    /// The name of the token, `local`, or `task:` and the id of a task.
    pub name: Text,
    pub caller: Caller,
    pub request_id: Option<Text>,
}

impl Author {
    /// The name to which the caller's idempotency keys belong.
    pub(crate) fn key_owner(&self) -> &str {
        if matches!(self.caller, Caller::Attempt(..)) { crate::Idempotency::TASKS } else { &self.name }
    }
}

#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub enum AccessFact {
    ModeSet(AccessSettings),
    /// A token, session or invitation was created.
    Added(Box<AccessToken>),
    Revoked {
        id: TokenId,
        kind: TokenKind,
        name: Text,
    },
    Joined {
        invite: TokenId,
        node: NodeId,
    },
    SecretSet {
        name: Text,
        workflows: Vec<Text>,
    },
    SecretRewrapped {
        name: Text,
    },
    SecretDeleted {
        name: Text,
    },
    /// A command was accepted. This is the last event of that command.
    Did(Operation, Subject),
    Noted(Note),
    Refused(Refusals),
    /// Like `Did`, with the names of the changed variables, step or reserved keys.
    Changed(Operation, Subject, Vec<Text>),
    /// Like `Did`, with the digest of the request that a person has decided.
    Decided(Operation, Subject, Text),
    SignIn(crate::SignInFact),
}

/// Announces an action that is no command of the log, such as a backup.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct Note {
    /// A noun and a verb, such as `node.remove`.
    pub what: Text,
    pub subject: Text,
}

impl Note {
    /// The first record of a restored cluster. Its subject is the id of that cluster.
    pub const RESTORE: &str = "cluster.restore";
    /// The decision of an account on a repository's host. Its subject begins with `host:` and the login.
    pub const ON_HOST: &str = "approval.onHost";
}

/// The calls that one node has refused since its last report.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct Refusals {
    pub node: NodeId,
    pub count: u64,
    /// The rules keep the first ten.
    pub examples: Vec<RefusedCalls>,
}

#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct RefusedCalls {
    pub reason: Text,
    pub name: Option<Text>,
    pub address: Text,
    pub route: Text,
    pub count: u64,
}

#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub enum Subject {
    Cluster,
    Run(RunId),
    Named(Text),
}

impl fmt::Display for Subject {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            Subject::Cluster => f.write_str("cluster"),
            Subject::Run(run) => run.fmt(f),
            Subject::Named(name) => f.write_str(name),
        }
    }
}

/// A part of the audit log with its own retention limit. A caller who floods one series cannot displace the
/// records of callers with more rights.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum AuditSeries {
    /// Everyday work and refused calls.
    Routine,
    /// Changes of workflows, schedules and reserved keys, edited reruns, and decisions of approvers.
    Workflows,
    /// Changes of access, secrets and the cluster.
    Administration,
}

impl AccessFact {
    /// What was done, as a noun and a verb.
    pub fn what(&self) -> &str {
        match self {
            AccessFact::ModeSet(_) => "access.set",
            AccessFact::Added(token) => match token.kind {
                TokenKind::Token => "token.create",
                TokenKind::Session => "session.create",
                TokenKind::Invite => "invite.create",
                TokenKind::LoginCode => "code.create",
            },
            AccessFact::Revoked { kind: TokenKind::Token, .. } => "token.revoke",
            AccessFact::Revoked { kind: TokenKind::Session, .. } => "session.revoke",
            AccessFact::Revoked { kind: TokenKind::Invite, .. } => "invite.revoke",
            AccessFact::Revoked { kind: TokenKind::LoginCode, .. } => "code.end",
            AccessFact::SignIn(fact) => fact.describe().0,
            AccessFact::Joined { .. } => "invite.use",
            AccessFact::SecretSet { .. } => "secret.set",
            AccessFact::SecretRewrapped { .. } => "secret.rewrap",
            AccessFact::SecretDeleted { .. } => "secret.delete",
            AccessFact::Did(operation, _)
            | AccessFact::Changed(operation, ..)
            | AccessFact::Decided(operation, ..) => operation.name(),
            AccessFact::Noted(note) => &note.what,
            AccessFact::Refused(_) => "access.refused",
        }
    }

    /// The id or name of the thing that was affected.
    pub fn subject(&self) -> String {
        match self {
            AccessFact::ModeSet(settings) => settings.mode.name().into(),
            AccessFact::Added(token) => token.id.to_string(),
            AccessFact::Revoked { id, .. } | AccessFact::Joined { invite: id, .. } => id.to_string(),
            AccessFact::SecretSet { name, .. }
            | AccessFact::SecretRewrapped { name }
            | AccessFact::SecretDeleted { name } => name.to_string(),
            AccessFact::Did(_, subject)
            | AccessFact::Changed(_, subject, _)
            | AccessFact::Decided(_, subject, _) => subject.to_string(),
            AccessFact::Noted(note) => note.subject.to_string(),
            AccessFact::SignIn(fact) => fact.describe().1.into(),
            AccessFact::Refused(refusals) => refusals.node.to_string(),
        }
    }

    /// The series of the audit log that keeps this fact.
    pub fn series(&self) -> AuditSeries {
        use Operation::{
            ApplyWorkflow, Approve, Configure, DeleteSchedule, DeleteSnapshot, DeleteWorkflow, RaiseRules,
            Reject, RestoreSnapshot, RetireVersions, SetSchedule,
        };
        match self {
            AccessFact::Did(ApplyWorkflow | DeleteWorkflow | SetSchedule | DeleteSchedule, _)
            | AccessFact::Did(Approve | Reject | RetireVersions | Operation::RaiseBudget, _) => {
                AuditSeries::Workflows
            }
            AccessFact::Did(RestoreSnapshot | DeleteSnapshot | Configure | RaiseRules, _)
            | AccessFact::Did(Operation::SetEnvironment | Operation::RemoveEnvironment, _)
            | AccessFact::Changed(Operation::SetEnvironment | Operation::RemoveEnvironment, ..)
            | AccessFact::Did(Operation::SetRepository | Operation::RemoveRepository, _) => {
                AuditSeries::Administration
            }
            AccessFact::Changed(Operation::SetVars | Operation::ActForRun, ..) => AuditSeries::Routine,
            AccessFact::Changed(..) | AccessFact::Decided(..) => AuditSeries::Workflows,
            AccessFact::Noted(note) if &*note.what == Note::ON_HOST => AuditSeries::Workflows,
            AccessFact::Did(..) | AccessFact::Refused(_) => AuditSeries::Routine,
            AccessFact::Added(token) if token.kind == TokenKind::Session => AuditSeries::Routine,
            AccessFact::Revoked { kind: TokenKind::Session, .. } => AuditSeries::Routine,
            // Any member of a repository can cause these records.
            AccessFact::Added(token) if token.sign_in.is_some() => AuditSeries::Routine,
            AccessFact::Revoked { name, .. } if name.starts_with(crate::Grantee::USER) => {
                AuditSeries::Routine
            }
            AccessFact::SignIn(crate::SignInFact::Bound { .. }) => AuditSeries::Workflows,
            AccessFact::Added(_)
            | AccessFact::Revoked { .. }
            | AccessFact::ModeSet(_)
            | AccessFact::SignIn(_)
            | AccessFact::Joined { .. }
            | AccessFact::SecretSet { .. }
            | AccessFact::SecretRewrapped { .. }
            | AccessFact::SecretDeleted { .. }
            | AccessFact::Noted(_) => AuditSeries::Administration,
        }
    }

    pub fn by(self, by: Option<Author>) -> Event {
        Event::Access(Box::new(AccessEvent { by, fact: self }))
    }
}

impl Event {
    /// If this event precedes the writes or the custom event of a restricted task, returns the task's run and
    /// the number of these events.
    pub fn acting_run(&self) -> Option<(RunId, usize)> {
        let AccessFact::Changed(Operation::ActForRun, Subject::Run(run), names) = &self.access()?.fact else {
            return None;
        };
        Some((*run, names.len()))
    }

    /// Returns the audit record if this event is one. Only admins may see these events.
    pub fn access(&self) -> Option<&AccessEvent> {
        if let Event::Access(event) = self { Some(event) } else { None }
    }
}
