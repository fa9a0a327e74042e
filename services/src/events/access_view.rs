//! The public names and data of the audit's events. They never show the hash of a credential.

use orc_domain::{
    AccessEvent, AccessFact, AccessToken, Author, Caller, RefusedCalls, SignInFact, Text, TokenKind,
};
use serde_json::{Value, json};

use crate::{
    events::view::EventContent,
    render::{data::Data, time},
};

pub(super) fn kind(event: &AccessEvent) -> &'static str {
    match &event.fact {
        AccessFact::ModeSet(_) => "access.modeSet",
        AccessFact::Added(token) if token.kind == TokenKind::Invite => "access.invited",
        AccessFact::Added(_) => "access.tokenAdded",
        AccessFact::Revoked { .. } => "access.revoked",
        AccessFact::Joined { .. } => "access.joined",
        AccessFact::Refused(_) => "access.refused",
        AccessFact::SecretSet { .. }
        | AccessFact::SecretRewrapped { .. }
        | AccessFact::SecretDeleted { .. }
        | AccessFact::Did(..)
        | AccessFact::Changed(..)
        | AccessFact::Decided(..)
        | AccessFact::SignIn(_)
        | AccessFact::Noted(_) => "access.did",
    }
}

pub(super) fn describe(event: &AccessEvent) -> EventContent {
    let data = event.by.as_ref().map(author).unwrap_or_default().text("what", event.fact.what());
    let data = match &event.fact {
        AccessFact::ModeSet(settings) => {
            data.text("mode", settings.mode.name()).with("auditAll", settings.audit_all)
        }
        AccessFact::Added(token) => with_token(data, token),
        AccessFact::Revoked { name, .. } => data.text("tokenName", name),
        AccessFact::Joined { node, .. } => data.text("node", node),
        AccessFact::SecretSet { workflows, .. } => data.maybe("workflows", patterns(workflows)),
        AccessFact::Changed(.., names) => data.maybe("changed", patterns(names)),
        AccessFact::Decided(.., digest) => data.text("digest", digest),
        AccessFact::SignIn(SignInFact::Bound { account, .. }) => data.text("account", account),
        AccessFact::SignIn(SignInFact::Granted { roles, patterns: repos, .. }) => data
            .with("roles", roles.iter().map(|role| role.name()).collect::<Value>())
            .maybe("repos", patterns(repos)),
        AccessFact::Refused(refusals) => data
            .with("count", refusals.count)
            .with("examples", refusals.examples.iter().map(example).collect::<Value>()),
        AccessFact::SecretRewrapped { .. }
        | AccessFact::SecretDeleted { .. }
        | AccessFact::Did(..)
        | AccessFact::SignIn(_)
        | AccessFact::Noted(_) => data,
    };
    EventContent(event.fact.subject(), data)
}

fn author(by: &Author) -> Data {
    let data = Data::default().text("name", &by.name).maybe("requestId", by.request_id.as_deref());
    match by.caller {
        Caller::Token(id) => data.text("token", id),
        Caller::Attempt(task, _) => data.text("taskId", task),
        Caller::Local(node) => data.text("node", node),
        Caller::Claim(id) => data.text("componentId", id.component()),
    }
}

fn with_token(data: Data, token: &AccessToken) -> Data {
    data.text("tokenName", &token.name)
        .with("roles", token.roles_anywhere().map(|role| role.name()).collect::<Value>())
        .maybe("workflows", patterns(&token.limits.workflows))
        .maybe("keys", patterns(&token.limits.keys))
        .maybe("actions", patterns(&token.limits.actions))
        .maybe("repos", patterns(&token.repository_patterns()))
        .maybe("groups", token.sign_in.as_ref().and_then(|sign_in| patterns(&sign_in.groups)))
        .maybe("parent", token.parent.map(|id| id.to_string()))
        .maybe("expiresAt", token.expires_at.map(|at| time(at).to_string()))
}

fn patterns(patterns: &[Text]) -> Option<Value> {
    (!patterns.is_empty()).then(|| patterns.iter().map(|pattern| &**pattern).collect())
}

fn example(calls: &RefusedCalls) -> Value {
    let RefusedCalls { reason, name, address, route, count } = calls;
    json!({ "reason": reason, "name": name, "address": address, "route": route, "count": count })
}
