//! `POST` and `DELETE /access/session`: exchanges a token for a cookie. Scripts cannot read the cookie, and
//! browsers send it with event streams and WebSockets, which cannot have an `Authorization` header.

use std::{sync::Arc, time::Duration};

use orc_api::{codes, credential::Kind};
use orc_domain::{AccessCommand, TokenHash, TokenKind};
use orc_services::access::credentials;
use warp::http::{HeaderMap, header};

use crate::{
    Gateway,
    access::{Principal, refusals::Reason},
    http::{
        call::Call,
        guard::FETCH_SITE,
        problem::Refusal,
        remote::Remote,
        reply::{Answered, Reply},
    },
};

const LIFETIME: Duration = Duration::from_secs(12 * 3_600);
/// The prefix keeps other hosts of the same domain from setting this cookie.
const SECURE_COOKIE: &str = "__Host-orc";
/// The cookie for plain HTTP on the node's own machine, where some browsers drop secure cookies.
const LOCAL_COOKIE: &str = "orc";
/// The ends of the names of the cookies for a session, and for a sign-in that has begun.
pub(super) const SESSION: &str = "";
pub(super) const TICKET: &str = "-sign-in";

/// `POST /access/session`
pub async fn sign_in(gateway: Arc<Gateway>, call: Call) -> Answered {
    if call.caller.token().is_none_or(|token| token.kind != TokenKind::Token) {
        let refusal = Refusal::new(codes::FORBIDDEN, "only a token can open a browser session");
        return Err(
            refusal.hint("create one with `orc token create`, and send it as `Authorization: Bearer`")
        );
    }
    let session = credentials::generate(Kind::Session, "");
    let id = session.id.parse().expect("a generated id is valid");
    let command = AccessCommand::AddSession { id, hash: TokenHash(session.hash), ttl: LIFETIME };
    let rev = apply(&gateway, &call, command).await?;
    let row = gateway.cluster.token(&id).ok_or_else(|| Reason::Unknown.refusal(&call.caller))?;
    let cookie = cookie(&gateway, &call, SESSION, &session.text, LIFETIME);
    let mut caller = call.caller;
    caller.principal = Principal::Token(row);
    Ok(with_cookie(Reply::json(&gateway.identity(&caller)).rev(rev), &cookie))
}

/// `DELETE /access/session`: a caller without a session or a sign-in only loses its cookie.
pub async fn sign_out(gateway: Arc<Gateway>, call: Call) -> Answered {
    if let Some(session) =
        call.caller.token().filter(|row| row.kind == TokenKind::Session || row.sign_in.is_some())
    {
        apply(&gateway, &call, AccessCommand::Revoke(session.id)).await?;
    }
    Ok(with_cookie(Reply::nothing(), &cookie(&gateway, &call, SESSION, "", Duration::ZERO)))
}

/// Ignores an idempotency key, because a replay could not return the first cookie.
async fn apply(gateway: &Gateway, call: &Call, command: AccessCommand) -> Result<u64, Refusal> {
    let outcome = gateway.propose_as(&call.caller, None, command.into()).await?;
    let rev = gateway.accepted(call, outcome).await?.rev;
    gateway.cluster.wait_applied(rev).await?;
    Ok(rev)
}

pub(super) fn cookie(
    gateway: &Gateway,
    call: &Call,
    suffix: &str,
    value: &str,
    lifetime: Duration,
) -> String {
    let (name, seconds) = (cookie_name(call.caller.remote), lifetime.as_secs());
    let is_cross_site = call.headers.get(FETCH_SITE).is_some_and(|site| site == "cross-site");
    let reach = if is_cross_site && gateway.is_from_member(&call.headers, call.caller.remote) {
        // Nodes with bare IP addresses are different sites. Browsers send a partitioned cookie only from the
        // site at which the user signed in.
        "SameSite=None; Secure; Partitioned"
    } else if name == SECURE_COOKIE {
        "SameSite=Strict; Secure"
    } else {
        "SameSite=Strict"
    };
    format!("{name}{suffix}={value}; Path=/; Max-Age={seconds}; HttpOnly; {reach}")
}

pub(super) fn with_cookie(reply: Reply, cookie: &str) -> Reply {
    reply.header(header::SET_COOKIE, cookie).header(header::CACHE_CONTROL, "no-store")
}

fn cookie_name(remote: Remote) -> &'static str {
    if remote.is_local && !remote.is_tls { LOCAL_COOKIE } else { SECURE_COOKIE }
}

/// The values of a request's cookies of one kind.
pub(super) fn cookies<'a>(
    headers: &'a HeaderMap,
    remote: Remote,
    suffix: &str,
) -> impl Iterator<Item = &'a str> {
    let pairs = headers
        .get_all(header::COOKIE)
        .into_iter()
        .flat_map(|line| line.as_bytes().split(|byte| *byte == b';'));
    pairs.filter_map(move |pair| {
        let rest = std::str::from_utf8(pair).ok()?.trim().strip_prefix(cookie_name(remote))?;
        rest.strip_prefix(suffix)?.strip_prefix('=')
    })
}
