//! Decisions about people who sign in: their names, their rights, and the codes of `orc login`.

use alloc::{collections::BTreeSet, format, vec::Vec};
use core::time::Duration;

use crate::{
    AccessFact, AccessRole, AccessToken, Author, Caller, Grantee, NewGrant, NewSignIn, Rejection,
    RepositoryRoles, SignIn, SignInCommand, SignInFact, SignInRejection, State, Text, TokenHash, TokenId,
    TokenKind,
    decide::{
        Decided,
        access::{
            PATTERNS_MAX, REPOSITORIES_PER_TOKEN_MAX, add, check_repository_roles, invitation, revoked,
        },
    },
};

const APPROVAL_AGE_MAX: Duration = Duration::from_secs(3_600);
/// Leaves the token of `orc login` most of the time in which it can approve.
const LOGIN_AGE_MAX: Duration = Duration::from_secs(600);
const CODE_LIFETIME: Duration = Duration::from_secs(60);
/// A further session or token of a user ends their oldest one.
const ROWS_PER_USER_MAX: usize = 32;
/// The maximum number of repositories in all valid sign-ins together.
const MEMBERSHIPS_MAX: usize = 1_000_000;
const GRANTEES_MAX: usize = 50_000;
const NAME_BYTES_MAX: usize = 128;
const ACCOUNT_BYTES_MAX: usize = 255;

type Facts = Result<Vec<AccessFact>, Rejection>;

pub(super) fn decide(state: &State, command: &SignInCommand, by: Option<&Author>) -> Decided {
    if !state.sealed_settings.contains(&SignIn::SETTING.into()) {
        return Err(SignInRejection::NoProvider.into());
    }
    let known = |name: &Text| state.grantees.get(name).ok_or(SignInRejection::GranteeUnknown);
    let facts = match command {
        SignInCommand::Admit(new) => admit(state, new)?,
        SignInCommand::AddCode { id, hash } => add_code(state, *id, *hash, by)?,
        SignInCommand::UseCode { code, id, hash } => use_code(state, *code, *id, *hash)?,
        SignInCommand::Grant(new) => grant(state, new)?,
        SignInCommand::RevokeGrants { name } => {
            known(name)?;
            change(state, name, SignInFact::GrantsRevoked { name: name.clone() })
        }
        SignInCommand::Release { name } => {
            known(name)?;
            change(state, name, SignInFact::Released { name: name.clone() })
        }
        SignInCommand::RemoveProvider => {
            let mut facts = end_rows(state, |row| row.sign_in.is_some());
            facts.push(AccessFact::SignIn(SignInFact::ProviderRemoved));
            facts
        }
    };
    // A person who signs in has no credential yet, so the audit names the new one.
    let by = match (by, facts.last()) {
        (None, Some(AccessFact::Added(row))) => {
            Some(Author { name: row.name.clone(), caller: Caller::Token(row.id), request_id: None })
        }
        _ => by.cloned(),
    };
    Ok(facts.into_iter().map(|fact| fact.by(by.clone())).collect())
}

/// The provider may have withdrawn a person's rights since their sign-in.
pub(super) fn check_recent(state: &State, by: &Author) -> Result<(), SignInRejection> {
    match row_of(state, by).and_then(|row| row.sign_in.as_ref()) {
        Some(sign_in) if state.meta.now.since(sign_in.at) > APPROVAL_AGE_MAX => Err(stale(APPROVAL_AGE_MAX)),
        _ => Ok(()),
    }
}

impl State {
    /// Drops the groups without grants, and tries the sign-in. A stranger thus causes no log entry.
    pub fn prepare_sign_in(&self, mut new: NewSignIn) -> Result<NewSignIn, Rejection> {
        new.groups.retain(|group| self.grantees.contains(group));
        admit(self, &new).map(|_| new)
    }

    /// At another provider, the same names and ids belong to other people.
    pub fn check_provider(&self, provider: &str) -> Result<(), SignInRejection> {
        match self.grantees.iter().next() {
            Some((_, row)) if *row.provider != *provider => {
                Err(SignInRejection::OtherProvider(row.provider.clone()))
            }
            _ => Ok(()),
        }
    }
}

fn admit(state: &State, new: &NewSignIn) -> Facts {
    let NewSignIn { provider, account, .. } = new;
    state.check_provider(provider)?;
    let bound = bound_name(state, &new.name, account)?;
    let name = bound.unwrap_or(&new.name);
    check_grantee(state, name)?;
    let mut groups = new.groups.clone();
    groups.retain(|group| state.grantees.contains(group));
    let grants: Vec<&Grantee> =
        groups.iter().chain([name]).filter_map(|key| state.grantees.get(key)).collect();
    let roles = sorted(grants.iter().flat_map(|grant| &grant.roles));
    let entries = grants.iter().flat_map(|grant| &grant.repositories).chain(&new.repositories);
    let adds_rights = |entry: &&RepositoryRoles| entry.roles.iter().any(|role| !includes(&roles, *role));
    let repositories: Vec<RepositoryRoles> = entries.filter(adds_rights).cloned().collect();
    if roles.is_empty() && repositories.is_empty() {
        return Err(SignInRejection::NoRights { name: name.clone(), account: account.clone() }.into());
    }
    if repositories.len() > REPOSITORIES_PER_TOKEN_MAX {
        return Err(Rejection::Invalid(format!(
            "{name} has roles in more than {REPOSITORIES_PER_TOKEN_MAX} repositories: ask an admin to grant these roles for the whole cluster"
        )));
    }
    let row = AccessToken {
        kind: TokenKind::Session,
        name: name.clone(),
        roles,
        repositories,
        sign_in: Some(SignIn { at: state.meta.now, groups }),
        ..invitation(state, new.id, new.hash, Some(SignIn::LIFETIME), None)
    };
    let binding =
        SignInFact::Bound { provider: provider.clone(), name: name.clone(), account: account.clone() };
    let mut facts = Vec::from_iter(bound.is_none().then_some(AccessFact::SignIn(binding)));
    facts.extend(add_row(state, row, new.replaces)?);
    Ok(facts)
}

/// An account keeps its first name. With a second one, a person could approve their own run.
fn bound_name<'a>(
    state: &'a State,
    name: &'a Text,
    account: &Text,
) -> Result<Option<&'a Text>, SignInRejection> {
    match state.grantees.get(name).and_then(|row| row.account.as_ref()) {
        Some(owner) if owner == account => Ok(Some(name)),
        Some(_) => Err(SignInRejection::NameTaken(name.clone())),
        None => Ok(state
            .grantees
            .iter()
            .find(|(_, row)| row.account.as_ref() == Some(account))
            .map(|(name, _)| name)),
    }
}

/// Whether the roles allow all that `wanted` does.
fn includes(roles: &[AccessRole], wanted: AccessRole) -> bool {
    use AccessRole::{Admin, Developer, Operator, Viewer};
    roles.iter().any(|role| {
        *role == wanted || matches!((role, wanted), (Admin, _) | (_, Viewer) | (Operator, Developer))
    })
}

fn add_row(state: &State, row: AccessToken, replaces: Option<TokenId>) -> Facts {
    let others =
        || state.valid_tokens().filter(|other| other.sign_in.is_some() && Some(other.id) != replaces);
    if others().map(|other| other.repositories.len()).sum::<usize>() + row.repositories.len()
        > MEMBERSHIPS_MAX
    {
        return Err(Rejection::Invalid(format!(
            "all sign-ins together have at most {MEMBERSHIPS_MAX} repositories: sign out elsewhere, or try again later"
        )));
    }
    let own = || others().filter(|other| other.name == row.name && other.kind != TokenKind::LoginCode);
    let oldest = own().min_by_key(|other| other.created_at).filter(|_| own().count() >= ROWS_PER_USER_MAX);
    let ended = [replaces, oldest.map(|oldest| oldest.id)];
    let mut facts = end_rows(state, |other| ended.contains(&Some(other.id)));
    facts.push(add(state, row)?);
    Ok(facts)
}

/// A session has one code at a time.
fn add_code(state: &State, id: TokenId, hash: TokenHash, by: Option<&Author>) -> Facts {
    let is_recent = |sign_in: &SignIn| state.meta.now.since(sign_in.at) <= LOGIN_AGE_MAX;
    let session = by
        .and_then(|by| row_of(state, by))
        .filter(|row| row.kind == TokenKind::Session && row.sign_in.as_ref().is_some_and(is_recent))
        .ok_or(stale(LOGIN_AGE_MAX))?;
    let code = AccessToken {
        kind: TokenKind::LoginCode,
        name: session.name.clone(),
        sign_in: session.sign_in.clone(),
        ..invitation(state, id, hash, Some(CODE_LIFETIME), by)
    };
    let mut facts = end_rows(state, |row| row.kind == code.kind && row.parent == code.parent);
    facts.push(add(state, code)?);
    Ok(facts)
}

/// The token expires with the session, but outlasts a sign-out in the browser.
fn use_code(state: &State, code: TokenId, id: TokenId, hash: TokenHash) -> Facts {
    let row = state.valid_token(&code).filter(|row| row.kind == TokenKind::LoginCode);
    let session = row.and_then(|row| state.valid_token(&row.parent?)).ok_or(SignInRejection::CodeEnded)?;
    let token =
        AccessToken { id, hash, kind: TokenKind::Token, created_at: state.meta.now, ..session.clone() };
    add_row(state, token, Some(code))
}

fn grant(state: &State, request: &NewGrant) -> Facts {
    use AccessRole::{Admin, Approver, Developer, Operator, Viewer};
    let NewGrant { provider, name, roles, patterns, .. } = request;
    state.check_provider(provider)?;
    check_grantee(state, name)?;
    if roles.is_empty()
        || !roles.iter().all(|role| matches!(role, Viewer | Developer | Approver | Operator | Admin))
    {
        return Err(Rejection::Invalid(
            "a grant has the roles viewer, developer, approver, operator or admin".into(),
        ));
    }
    let too_many = || {
        Rejection::Invalid(format!(
            "a grant has at most {PATTERNS_MAX} patterns, with the earlier ones of its name"
        ))
    };
    if patterns.len() > PATTERNS_MAX {
        return Err(too_many());
    }
    let (old, roles) = (state.grantees.get(name), sorted(roles.iter()));
    let mut new = old.cloned().unwrap_or_default();
    new.grant(&roles, patterns);
    new.repositories.iter().try_for_each(|entry| check_repository_roles(entry, false))?;
    if new.repositories.len() > PATTERNS_MAX {
        return Err(too_many());
    }
    let fact = SignInFact::Granted {
        provider: provider.clone(),
        name: name.clone(),
        roles,
        patterns: patterns.to_vec(),
    };
    let mut facts = if old == Some(&new) { Vec::new() } else { change(state, name, fact) };
    facts.extend(bind_early(state, request)?.map(AccessFact::SignIn));
    Ok(facts)
}

fn bind_early(state: &State, request: &NewGrant) -> Result<Option<SignInFact>, Rejection> {
    let NewGrant { provider, name, account: Some(account), .. } = request.clone() else { return Ok(None) };
    if !name.starts_with(Grantee::USER)
        || !(1..=ACCOUNT_BYTES_MAX).contains(&account.len())
        || account.contains(char::is_control)
    {
        return Err(Rejection::Invalid(format!(
            "a grant has an account only for a user, in one line of 1 to {ACCOUNT_BYTES_MAX} bytes"
        )));
    }
    match bound_name(state, &request.name, &account) {
        Ok(None) => Ok(Some(SignInFact::Bound { provider, name, account })),
        Ok(Some(bound)) if *bound == name => Ok(None),
        Ok(Some(bound)) => {
            Err(Rejection::Invalid(format!("a grant cannot rename this account: use its name {bound}")))
        }
        Err(_) => Err(Rejection::Invalid(format!(
            "a grant cannot take {name} from another account: run `orc access release` first"
        ))),
    }
}

/// A login has no `,`, which separates starters, and no letters that merely look like those of another login.
fn check_grantee(state: &State, name: &Text) -> Result<(), Rejection> {
    let is_legal =
        |byte: u8| byte.is_ascii_lowercase() || byte.is_ascii_digit() || b"._-@+'#".contains(&byte);
    let is_user = name
        .strip_prefix(Grantee::USER)
        .is_some_and(|login| !login.is_empty() && login.bytes().all(is_legal));
    let is_group = name
        .strip_prefix(Grantee::GROUP)
        .is_some_and(|group| !group.is_empty() && !group.contains(char::is_control));
    if !(is_user || is_group) || name.len() > NAME_BYTES_MAX {
        return Err(Rejection::Invalid(format!(
            "a name is user:LOGIN or group:NAME in at most {NAME_BYTES_MAX} bytes, and a login has only ASCII letters, digits and `._-@+'#`"
        )));
    }
    if state.grantees.len() >= GRANTEES_MAX && !state.grantees.contains(name) {
        return Err(Rejection::Invalid(format!(
            "a cluster has at most {GRANTEES_MAX} users and groups: remove former users with `orc access release`"
        )));
    }
    Ok(())
}

/// The rights of a row never change, so a change ends the rows that have their rights from this name.
fn change(state: &State, name: &Text, fact: SignInFact) -> Vec<AccessFact> {
    let mut facts = end_rows(state, |row| {
        row.sign_in.as_ref().is_some_and(|sign_in| row.name == *name || sign_in.groups.contains(name))
    });
    facts.push(AccessFact::SignIn(fact));
    facts
}

/// Revokes rows together with their codes and invitations.
fn end_rows(state: &State, ends: impl Fn(&AccessToken) -> bool) -> Vec<AccessFact> {
    let parent_ends = |row: &AccessToken| row.parent.and_then(|id| state.tokens.get(&id)).is_some_and(&ends);
    state.valid_tokens().filter(|row| ends(row) || parent_ends(row)).map(revoked).collect()
}

fn row_of<'a>(state: &'a State, by: &Author) -> Option<&'a AccessToken> {
    if let Caller::Token(id) = by.caller { state.valid_token(&id) } else { None }
}

fn stale(age_max: Duration) -> SignInRejection {
    SignInRejection::Stale { minutes: age_max.as_secs() / 60 }
}

fn sorted<'a>(roles: impl Iterator<Item = &'a AccessRole>) -> Vec<AccessRole> {
    BTreeSet::from_iter(roles.copied()).into_iter().collect()
}
