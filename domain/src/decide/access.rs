//! Decisions about the access mode, tokens, sessions, invitations and stored secrets.

use alloc::{boxed::Box, format, vec, vec::Vec};
use core::time::Duration;

use crate::{
    AccessCommand, AccessFact, AccessRejection, AccessRole, AccessSettings, AccessToken, Author, Caller,
    Event, LOCAL_NAME, Limited, NewToken, Note, Operation, Refusals, RefusedCalls, Rejection, Repository,
    RepositoryRoles, RepositorySelector, Rules, RunId, Sealed, State, StateKey, Subject, Text, TokenHash,
    TokenId, TokenKind, TokenLimits,
    command::description::{reserved_keys, shortened},
    decide::{Decided, legacy},
};

/// The maximum number of valid rows of each [`TokenKind`].
const TOKENS_MAX: u32 = 10_000;
/// A further session of a token ends its oldest one.
const SESSIONS_PER_TOKEN_MAX: usize = 32;
const NAME_BYTES_MAX: usize = 64;
pub(super) const PATTERNS_MAX: usize = 32;
const PATTERN_BYTES_MAX: usize = 512;
pub(super) const REPOSITORIES_PER_TOKEN_MAX: usize = 1_000;
const SECRETS_MAX: u32 = 1_000;
const SEALED_BYTES_MAX: usize = 160 * 1024;
const SEALED_TOTAL_MIB_MAX: usize = 1;
/// The room of one repository, for callers that are operators only there.
const REPOSITORY_SECRETS_MAX: usize = 100;
const REPOSITORY_SEALED_KIB_MAX: usize = 192;
const EXAMPLES_MAX: usize = 10;

pub(super) fn decide(state: &State, command: &AccessCommand, by: Option<&Author>) -> Decided {
    legacy::reject_access(state)?;
    let facts = match command {
        AccessCommand::SetMode { mode, audit_all } => {
            let old = state.access();
            let new = AccessSettings { mode: *mode, audit_all: audit_all.unwrap_or(old.audit_all) };
            Vec::from_iter((new != old).then_some(AccessFact::ModeSet(new)))
        }
        AccessCommand::AddToken(new) => vec![add_token(state, new, by)?],
        AccessCommand::AddSession { id, hash, ttl } => {
            add_session(state, invitation(state, *id, *hash, Some(*ttl), by), by)?
        }
        AccessCommand::AddInvite { id, hash, ttl } => {
            vec![add(state, invitation(state, *id, *hash, Some(*ttl), by))?]
        }
        AccessCommand::Revoke(id) => revoke(state, *id)?,
        AccessCommand::UseInvite { id, node } => {
            let invite = state.valid_token(id).filter(|row| row.kind == TokenKind::Invite);
            vec![AccessFact::Joined { invite: invite.ok_or(AccessRejection::InviteEnded)?.id, node: *node }]
        }
        AccessCommand::SetSecret { name, sealed, workflows } => {
            check_patterns(workflows)?;
            check_room(state, name, sealed)?;
            vec![AccessFact::SecretSet { name: name.clone(), workflows: workflows.clone() }]
        }
        AccessCommand::SetScopedSecret { name, sealed, scope } => {
            super::repository::known(state, &scope.repo)?;
            // The audit shows who may use the secret.
            let users = match &scope.environment {
                Some(wanted) if state.environment(&scope.repo, wanted).is_none() => {
                    return Err(crate::RepositoryRejection::EnvironmentUnknown(wanted.clone()).into());
                }
                Some(_) => "(its environment)",
                None if scope.for_branches => "(all branches)",
                None => "(trusted runs)",
            };
            check_room(state, name, sealed)?;
            if by.is_some_and(|by| operates_only_repositories(state, by)) {
                check_repository_room(state, &scope.repo, name, sealed)?;
            }
            vec![AccessFact::SecretSet { name: name.clone(), workflows: vec![users.into()] }]
        }
        AccessCommand::RewrapSecret { name, old, .. } => {
            if sealed_of(state, name)? != old {
                return Err(AccessRejection::SecretChanged(name.clone()).into());
            }
            vec![AccessFact::SecretRewrapped { name: name.clone() }]
        }
        AccessCommand::DeleteSecret { name } => {
            sealed_of(state, name)?;
            vec![AccessFact::SecretDeleted { name: name.clone() }]
        }
        AccessCommand::SetSealedSetting { name, old, new, note } => {
            check_setting(state, name, old.as_ref(), new.as_ref())?;
            vec![noted(note)]
        }
        AccessCommand::RewrapSealedSetting { name, old, new } => {
            check_setting(state, name, Some(old), Some(new))?;
            vec![AccessFact::SecretRewrapped { name: name.clone() }]
        }
        AccessCommand::Note(note) => vec![noted(note)],
        AccessCommand::Refused(refusals) => vec![refused(refusals)],
        AccessCommand::SignIn(command) => return super::sign_in::decide(state, command, by),
    };
    Ok(facts.into_iter().map(|fact| fact.by(by.cloned())).collect())
}

/// Builds a row without any rights. Tokens and sessions start from it, too.
pub(super) fn invitation(
    state: &State,
    id: TokenId,
    hash: TokenHash,
    ttl: Option<Duration>,
    by: Option<&Author>,
) -> AccessToken {
    let creator = match by.map(|by| by.caller) {
        Some(Caller::Token(id)) => state.tokens.get(&id),
        Some(Caller::Attempt(..) | Caller::Local(_) | Caller::Claim(_)) | None => None,
    };
    AccessToken {
        id,
        kind: TokenKind::Invite,
        name: "invitation".into(),
        hash,
        roles: Vec::new(),
        limits: TokenLimits::default(),
        parent: creator.map(|creator| creator.parent.unwrap_or(creator.id)),
        created_at: state.meta.now,
        created_by: by.map(|by| by.name.clone()),
        expires_at: ttl.map(|ttl| state.meta.now + ttl),
        revoked_at: None,
        repositories: Vec::new(),
        sign_in: None,
    }
}

fn add_token(state: &State, new: &NewToken, by: Option<&Author>) -> Result<AccessFact, Rejection> {
    new.check()?;
    let NewToken { id, name, hash, mut roles, limits, ttl, repositories } = new.clone();
    roles.sort_unstable();
    roles.dedup();
    let blank = invitation(state, id, hash, ttl, by);
    add(
        state,
        AccessToken { kind: TokenKind::Token, name, roles, limits, repositories, parent: None, ..blank },
    )
}

impl NewToken {
    /// Checks the name, patterns and roles.
    pub fn check(&self) -> Result<(), Rejection> {
        let NewToken { name, roles, limits, .. } = self;
        check_name(name)?;
        for patterns in [&limits.workflows, &limits.keys, &limits.actions] {
            check_patterns(patterns)?;
        }
        if !self.repositories.is_empty() {
            return self.check_repositories();
        }
        if roles.is_empty() {
            return Err(Rejection::Invalid("a token needs at least one role".into()));
        }
        Ok(())
    }

    fn check_repositories(&self) -> Result<(), Rejection> {
        let is_worker = self.repositories.iter().all(|entry| {
            entry.roles == [AccessRole::Worker] && matches!(entry.selector, RepositorySelector::Pattern(_))
        });
        let actions = if is_worker { self.limits.actions.clone() } else { Vec::new() };
        if !self.roles.is_empty() || self.limits != (TokenLimits { actions, ..TokenLimits::default() }) {
            let message = "a token for repositories cannot be limited to workflows, keys or actions, and has no other roles: create two tokens";
            return Err(Rejection::Invalid(message.into()));
        }
        let patterns =
            self.repositories.iter().filter(|entry| matches!(entry.selector, RepositorySelector::Pattern(_)));
        if patterns.count() > PATTERNS_MAX || self.repositories.len() > REPOSITORIES_PER_TOKEN_MAX {
            return Err(Rejection::Invalid(format!(
                "a token cannot be limited to more than {PATTERNS_MAX} patterns or {REPOSITORIES_PER_TOKEN_MAX} repositories"
            )));
        }
        self.repositories.iter().try_for_each(|entry| check_repository_roles(entry, is_worker))
    }
}

pub(super) fn check_repository_roles(entry: &RepositoryRoles, is_worker: bool) -> Result<(), Rejection> {
    use AccessRole::{Approver, Developer, Operator, Viewer, Worker};
    if let RepositorySelector::Pattern(pattern) = &entry.selector
        && !Repository::is_name(&pattern.replace('*', "x"))
    {
        return Err(Rejection::Invalid(format!(
            "`{pattern:.80}` is not a pattern of repositories: write a name such as web/shop or web/*"
        )));
    }
    if entry.roles.is_empty() {
        return Err(Rejection::Invalid("a token needs at least one role".into()));
    }
    let unfit = entry.roles.iter().find(|role| !matches!(role, Viewer | Developer | Approver | Operator));
    let Some(role) = unfit.filter(|_| !is_worker) else { return Ok(()) };
    let advice = match role {
        Worker => " together with other roles: create two tokens",
        _ => ": use viewer, developer, approver, operator or worker",
    };
    Err(Rejection::Invalid(format!("the role `{}` cannot be limited to repositories{advice}", role.name())))
}

/// A name has no `,`, which separates starters, and no `:`, which marks the name of a task or a user.
fn check_name(name: &str) -> Result<(), Rejection> {
    if name == LOCAL_NAME {
        return Err(Rejection::Invalid(format!(
            "the name `{LOCAL_NAME}` stands for a node's local key: choose another one"
        )));
    }
    let is_legal = |byte: u8| byte.is_ascii_alphanumeric() || b"._-@/+".contains(&byte);
    if name.len() <= NAME_BYTES_MAX && name.starts_with(char::is_alphanumeric) && name.bytes().all(is_legal) {
        return Ok(());
    }
    Err(Rejection::Invalid(format!(
        "a token's name has at most {NAME_BYTES_MAX} letters, digits and `._-@/+`, and begins with a letter or digit"
    )))
}

fn check_patterns(patterns: &[Text]) -> Result<(), Rejection> {
    if patterns.len() <= PATTERNS_MAX && patterns.iter().all(|pattern| pattern.len() <= PATTERN_BYTES_MAX) {
        return Ok(());
    }
    Err(Rejection::Invalid(format!(
        "a list has at most {PATTERNS_MAX} patterns of at most {PATTERN_BYTES_MAX} bytes"
    )))
}

fn add_session(state: &State, blank: AccessToken, by: Option<&Author>) -> Result<Vec<AccessFact>, Rejection> {
    // If a session could open another one, a stolen cookie would last as long as the token.
    let parent = blank.parent.filter(|id| by.is_some_and(|by| by.caller == Caller::Token(*id)));
    let Some(token) = parent.and_then(|id| state.valid_token(&id)).filter(|row| row.sign_in.is_none()) else {
        return Err(Rejection::Invalid(
            "only a token opens a session: create one with `orc token create`".into(),
        ));
    };
    let sessions =
        || state.valid_tokens().filter(|row| row.kind == TokenKind::Session && row.parent == parent);
    let oldest =
        sessions().min_by_key(|row| row.created_at).filter(|_| sessions().count() >= SESSIONS_PER_TOKEN_MAX);
    let AccessToken { name, roles, limits, repositories, expires_at, .. } = token.clone();
    let expires_at = expires_at.into_iter().chain(blank.expires_at).min();
    let added = add(
        state,
        AccessToken { kind: TokenKind::Session, name, roles, limits, repositories, expires_at, ..blank },
    )?;
    Ok(oldest.map(revoked).into_iter().chain([added]).collect())
}

pub(super) fn add(state: &State, row: AccessToken) -> Result<AccessFact, Rejection> {
    if state.tokens.contains(&row.id) {
        return Err(Rejection::Invalid(format!("the id {} is taken: try again", row.id)));
    }
    // Sign-ins have their own count, so that they cannot keep an admin from creating a token.
    let class = |row: &AccessToken| (row.kind, row.sign_in.is_some());
    if state.valid_tokens().filter(|known| class(known) == class(&row)).count() >= TOKENS_MAX as usize {
        let what = match row.kind {
            TokenKind::Token => Limited::Tokens,
            TokenKind::Session | TokenKind::LoginCode => Limited::Sessions,
            TokenKind::Invite => Limited::Invites,
        };
        return Err(Rejection::LimitExceeded { what, limit: TOKENS_MAX });
    }
    Ok(AccessFact::Added(Box::new(row)))
}

fn revoke(state: &State, id: TokenId) -> Result<Vec<AccessFact>, Rejection> {
    state.tokens.get(&id).ok_or(AccessRejection::TokenUnknown(id))?;
    let dependents = state.valid_tokens().filter(|row| row.parent == Some(id));
    Ok(state.valid_token(&id).into_iter().chain(dependents).map(revoked).collect())
}

pub(super) fn revoked(row: &AccessToken) -> AccessFact {
    AccessFact::Revoked { id: row.id, kind: row.kind, name: row.name.clone() }
}

fn sealed_of<'a>(state: &'a State, name: &Text) -> Result<&'a Sealed, AccessRejection> {
    state
        .secrets
        .get(name)
        .map(|secret| &secret.sealed)
        .ok_or_else(|| AccessRejection::SecretUnknown(name.clone()))
}

fn check_room(state: &State, name: &Text, sealed: &Sealed) -> Result<(), Rejection> {
    let others =
        || state.secrets.iter().filter(|(known, _)| *known != name).map(|(_, row)| row.sealed.bytes.len());
    if others().count() >= SECRETS_MAX as usize {
        return Err(Rejection::LimitExceeded { what: Limited::Secrets, limit: SECRETS_MAX });
    }
    if sealed.bytes.len() > SEALED_BYTES_MAX {
        return Err(Rejection::Invalid(format!("an encrypted secret has at most {SEALED_BYTES_MAX} bytes")));
    }
    if others().sum::<usize>() + sealed.bytes.len() > SEALED_TOTAL_MIB_MAX << 20 {
        let message =
            format!("all secrets together have at most {SEALED_TOTAL_MIB_MAX} MiB: delete unused ones");
        return Err(Rejection::Invalid(message));
    }
    Ok(())
}

fn operates_only_repositories(state: &State, by: &Author) -> bool {
    let Caller::Token(id) = &by.caller else { return false };
    state.tokens.get(id).is_some_and(|token| {
        !token.repositories.is_empty()
            && !token.roles.iter().any(|role| matches!(role, AccessRole::Operator | AccessRole::Admin))
    })
}

fn check_repository_room(state: &State, repo: &Text, name: &Text, sealed: &Sealed) -> Result<(), Rejection> {
    let (mut count, mut bytes) = (1, sealed.bytes.len());
    for (known, row) in state.secrets.iter() {
        if known != name && row.scope.as_ref().is_some_and(|scope| scope.repo == *repo) {
            count += 1;
            bytes += row.sealed.bytes.len();
        }
    }
    if count > REPOSITORY_SECRETS_MAX || bytes > REPOSITORY_SEALED_KIB_MAX << 10 {
        return Err(Rejection::Invalid(format!(
            "a repository has room for {REPOSITORY_SECRETS_MAX} secrets with {REPOSITORY_SEALED_KIB_MAX} KiB: delete unused ones, or ask an operator of the cluster to store this one"
        )));
    }
    Ok(())
}

/// The program has a fixed set of names, which limits the number of rows.
fn check_setting(
    state: &State,
    name: &Text,
    old: Option<&Sealed>,
    new: Option<&Sealed>,
) -> Result<(), Rejection> {
    if state.sealed_settings.get(name).map(|row| &row.sealed) != old {
        return Err(AccessRejection::SecretChanged(name.clone()).into());
    }
    if new.is_some_and(|new| new.bytes.len() > SEALED_BYTES_MAX) {
        return Err(Rejection::Invalid(format!("an encrypted setting has at most {SEALED_BYTES_MAX} bytes")));
    }
    Ok(())
}

fn noted(note: &Note) -> AccessFact {
    AccessFact::Noted(Note { what: shortened(&note.what), subject: shortened(&note.subject) })
}

fn refused(refusals: &Refusals) -> AccessFact {
    let examples = refusals.examples.iter().take(EXAMPLES_MAX).map(|calls| RefusedCalls {
        reason: shortened(&calls.reason),
        name: calls.name.as_deref().map(shortened),
        address: shortened(&calls.address),
        route: shortened(&calls.route),
        count: calls.count,
    });
    AccessFact::Refused(Refusals { examples: examples.collect(), ..*refusals })
}

/// The audit record of a `state` step that changes reserved keys.
pub(super) fn step_wrote<'a>(
    state: &State,
    run: RunId,
    keys: impl Iterator<Item = &'a StateKey>,
) -> Option<Event> {
    let names = reserved_keys(keys);
    (state.rules() >= Rules::V5 && !names.is_empty())
        .then(|| AccessFact::Changed(Operation::Transact, Subject::Run(run), names).by(None))
}
