//! `/access/tokens`: creates, lists and revokes tokens.

use std::{collections::BTreeMap, ops::Bound, sync::Arc, time::Duration};

use orc_api::{CreateToken, TokenCreated, TokenInfo, TokenTtl, TokensQuery, codes, credential::Kind, paths};
use orc_domain::{
    AccessCommand, AccessRole, AccessToken, Command, Feature, NewToken, Outcome, RepositoryRoles,
    RepositorySelector, Text, Timestamp, TokenHash, TokenId, TokenKind, TokenLimits,
};
use orc_services::{access::credentials::generate, render::token::view};
use orc_workflow::pattern::Pattern;
use warp::http::header::CACHE_CONTROL;

use crate::{
    Gateway,
    access::Principal,
    http::{
        call::Call,
        paging,
        problem::Refusal,
        reply::{Answered, Reply},
    },
    render,
};

const TTL_DEFAULT: Duration = Duration::from_hours(90 * 24);
pub(super) const TTL_MIN: Duration = Duration::from_secs(1);
const TTL_MAX: Duration = Duration::from_hours(3_650 * 24);

/// `POST /access/tokens`: a holder of the cluster key gets the same token each time that it repeats the call.
pub async fn create(gateway: Arc<Gateway>, call: Call) -> Answered {
    let request: CreateToken = call.json()?;
    let roles = roles(&request)?;
    let ttl = ttl(request.ttl, &roles)?;
    let has_own_limits = request.repos.is_empty() || roles == [AccessRole::Worker];
    let limits = limits(&request, if has_own_limits { &roles[..] } else { &[] })?;
    let (roles, repositories) = place_roles(roles, &request.repos);
    let generated = generate(Kind::Token, "");
    let id = generated.id.parse().expect("a generated id is valid");
    let mut new = NewToken {
        id,
        name: request.name.into(),
        hash: TokenHash(generated.hash),
        roles,
        limits,
        ttl,
        repositories,
    };
    // An invalid request must not raise the rules.
    new.check()?;
    if !new.repositories.is_empty() {
        gateway.require_rules(Feature::REPOSITORY_TOKENS).await?;
    }
    let mut created = TokenCreated::default();
    created.rules_raised = gateway.enable_access_rules().await?;
    let mut text = generated.text;
    if matches!(call.caller.principal(), Principal::KeyHolder { .. }) {
        gateway.cluster.read_barrier().await?;
        if let Some((row, text)) = gateway.earlier_token(&new) {
            return Ok(show_secret(&gateway, created, &row, text).replayed(true));
        }
        text = gateway.derive_token(&mut new).unwrap_or(text);
    }
    let (row, rev) = gateway.add_credential(&call, id, AccessCommand::AddToken(new)).await?;
    Ok(show_secret(&gateway, created, &row, text).rev(rev))
}

fn show_secret(gateway: &Gateway, mut created: TokenCreated, row: &AccessToken, text: String) -> Reply {
    (created.token, created.info) = (text, view(&gateway.cluster, row));
    let location = paths::fill(paths::ACCESS_TOKEN, row.id.as_str());
    Reply::json(&created).created(&location).header(CACHE_CONTROL, "no-store")
}

/// `GET /access/tokens`
pub async fn list(gateway: Arc<Gateway>, call: Call) -> Answered {
    let query: TokensQuery = call.query()?;
    let limit = paging::limit(query.limit)?;
    let start = paging::cursor::<TokenId>(query.cursor.as_deref())?.map_or(Bound::Unbounded, Bound::Excluded);
    gateway.await_consistency(&call).await?;
    let uses = gateway.access.token_use.collect().await;
    let (all, now) = (gateway.cluster.access(), gateway.cluster.now());
    let mut selected = (all.tokens.range((start, Bound::Unbounded)).map(|(_, row)| row)).filter(|row| {
        is_valid_token(row, now) && query.name.as_deref().is_none_or(|name| *name == *row.name)
    });
    let rows: Vec<_> = selected.by_ref().take(limit).collect();
    let next = selected.next().and(rows.last()).map(|row| row.id);
    Ok(Reply::json(&paging::page(&rows, next, |row| view_with_use(&gateway, row, &uses))))
}

/// `GET /access/tokens/{id}`
pub async fn get(gateway: Arc<Gateway>, call: Call) -> Answered {
    gateway.await_consistency(&call).await?;
    let row = find(&gateway, &call)?;
    if !is_valid_token(&row, gateway.cluster.now()) {
        return Err(unknown());
    }
    Ok(Reply::json(&view_with_use(&gateway, &row, &gateway.access.token_use.collect().await)))
}

/// `DELETE /access/tokens/{id}`: also accepts the id of a session or an invitation.
pub async fn revoke(gateway: Arc<Gateway>, call: Call) -> Answered {
    gateway.cluster.read_barrier().await?;
    // If the row exists, the cluster's rules know the command.
    let id = find(&gateway, &call)?.id;
    gateway.change_access(&call, AccessCommand::Revoke(id).into()).await
}

impl Gateway {
    /// Answers without a body, once this node has applied the command.
    pub(crate) async fn change_access(&self, call: &Call, command: Command) -> Answered {
        let accepted = self.command(call, command).await?;
        self.cluster.wait_applied(accepted.rev).await?;
        Ok(Reply::nothing().rev(accepted.rev).replayed(accepted.replayed))
    }

    /// Stores a new credential, and returns its row and log index. The call's idempotency key is ignored: a
    /// replay would confirm the first attempt's credential, whose secret is gone.
    pub(super) async fn add_credential(
        &self,
        call: &Call,
        id: TokenId,
        command: impl Into<Command>,
    ) -> Result<(Arc<AccessToken>, u64), Refusal> {
        let outcome = self.propose_as(&call.caller, None, command.into()).await?;
        self.added_credential(call, id, outcome).await
    }

    pub(super) async fn added_credential(
        &self,
        call: &Call,
        id: TokenId,
        outcome: Outcome,
    ) -> Result<(Arc<AccessToken>, u64), Refusal> {
        let rev = self.accepted(call, outcome).await?.rev;
        self.cluster.wait_applied(rev).await?;
        let missing = || Refusal::new(codes::INTERNAL, "the new credential is not in this node's state");
        Ok((self.cluster.token(&id).ok_or_else(missing)?, rev))
    }
}

fn roles(request: &CreateToken) -> Result<Vec<AccessRole>, Refusal> {
    let roles: Option<Vec<_>> = request.roles.iter().map(|role| AccessRole::named(role.as_str())).collect();
    roles.filter(|roles| !roles.is_empty()).ok_or_else(|| {
        let known = AccessRole::ALL.map(AccessRole::name).join(", ");
        Refusal::invalid("/roles", format!("a token needs one or more of these roles: {known}"))
    })
}

/// Gives the roles either for the cluster or within repositories.
fn place_roles(mut roles: Vec<AccessRole>, repos: &[String]) -> (Vec<AccessRole>, Vec<RepositoryRoles>) {
    if repos.is_empty() {
        return (roles, Vec::new());
    }
    roles.sort_unstable();
    roles.dedup();
    let selectors = repos.iter().map(|pattern| RepositorySelector::Pattern(pattern.as_str().into()));
    (Vec::new(), selectors.map(|selector| RepositoryRoles { selector, roles: roles.clone() }).collect())
}

/// Refuses limits that would make one of the roles useless, or that would not limit anything.
fn limits(request: &CreateToken, roles: &[AccessRole]) -> Result<TokenLimits, Refusal> {
    use AccessRole::{Admin, Metrics, Starter, Worker};
    let CreateToken { workflows, keys, actions, .. } = request;
    let is_worker = roles.iter().all(|role| *role == Worker);
    if is_worker && workflows.iter().any(|pattern| pattern.contains(',')) {
        let refusal = Refusal::invalid("/workflows", "a text with a comma is not a pattern of workflows");
        return Err(refusal.hint("give each pattern as an item of the list"));
    }
    if let Some(role) = roles.iter().find(|role| matches!(role, Admin | Metrics | Worker))
        && !((is_worker || workflows.is_empty()) && keys.is_empty())
    {
        let detail = format!("the role `{}` cannot be limited in this way", role.name());
        let hint = "use the role starter, developer, approver or viewer; `worker` alone can have workflows";
        return Err(Refusal::invalid("/roles", detail).hint(hint));
    }
    if roles.contains(&Starter) && workflows.is_empty() {
        let refusal = Refusal::invalid("/workflows", "the role `starter` needs a list of workflows");
        return Err(refusal.hint("add --workflows 'deploy-*', or '**' for all stored workflows"));
    }
    if !actions.is_empty() && (!roles.contains(&Worker) || roles.contains(&Admin)) {
        let detail =
            "`actions` limits what a worker offers, so the token needs the role `worker` and not `admin`";
        return Err(Refusal::invalid("/actions", detail));
    }
    Ok(TokenLimits {
        workflows: patterns("workflows", workflows)?,
        keys: patterns("keys", keys)?,
        actions: patterns("actions", actions)?,
    })
}

fn patterns(field: &str, texts: &[String]) -> Result<Vec<Text>, Refusal> {
    let check = |(index, text): (usize, &String)| match text.parse::<Pattern>() {
        Ok(_) => Ok(text.as_str().into()),
        Err(error) => Err(Refusal::invalid(format!("/{field}/{index}"), error.to_string())),
    };
    texts.iter().enumerate().map(check).collect()
}

fn ttl(asked: Option<TokenTtl>, roles: &[AccessRole]) -> Result<Option<Duration>, Refusal> {
    let is_unattended = roles.iter().all(|role| matches!(role, AccessRole::Worker | AccessRole::Metrics));
    match asked {
        None => Ok((!is_unattended).then_some(TTL_DEFAULT)),
        Some(TokenTtl::Never) => Ok(None),
        Some(TokenTtl::After(time)) if (TTL_MIN..=TTL_MAX).contains(&Duration::from(time)) => {
            Ok(Some(time.into()))
        }
        Some(_) => Err(Refusal::invalid("/ttl", "`ttl` must be between 1s and 3650d, or `never`")),
    }
}

fn find(gateway: &Gateway, call: &Call) -> Result<Arc<AccessToken>, Refusal> {
    call.param("id")?.parse().ok().and_then(|id| gateway.cluster.token(&id)).ok_or_else(unknown)
}

/// The message does not quote the id, because a caller may have sent a whole token in its place.
fn unknown() -> Refusal {
    Refusal::not_found("no valid token has this id").hint("`orc token list` shows the ids")
}

pub(super) fn is_valid_token(row: &AccessToken, now: Timestamp) -> bool {
    row.kind == TokenKind::Token && row.is_valid(now)
}

fn view_with_use(gateway: &Gateway, row: &AccessToken, uses: &BTreeMap<String, Timestamp>) -> TokenInfo {
    let mut info = view(&gateway.cluster, row);
    info.last_used_at = uses.get(&info.id).copied().map(render::time);
    info
}
