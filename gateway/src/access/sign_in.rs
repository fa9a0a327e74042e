//! `/access/sign-in`: the provider, the two halves of a sign-in, and the codes of `orc login`.

use std::{sync::Arc, time::Duration};

use orc_api::{
    CreateLoginCode, FinishSignIn, LoginCode, SignInFinished, SignInOffer, SignInStarted, StartSignIn,
    TokenCreated, codes, paths,
};
use orc_domain::{AccessToken, Feature, SignIn, SignInCommand, TokenKind};
use orc_services::{
    render::{self, token},
    sign_in::{Issue, SignInError, TICKET_LIFETIME},
};
use warp::http::header::{CACHE_CONTROL, SET_COOKIE};

use super::{
    refusals::Reason,
    session::{SESSION, TICKET, cookie, cookies, with_cookie},
};
use crate::{
    Gateway,
    http::{
        call::Call,
        problem::Refusal,
        reply::{Answered, Reply},
    },
};

/// `GET /access/sign-in`
pub async fn get(gateway: Arc<Gateway>, call: Call) -> Answered {
    gateway.await_consistency(&call).await?;
    let mut offer = SignInOffer::default();
    offer.provider = gateway.sign_ins.offer()?;
    offer.dashboard_url = gateway.links.dashboard();
    offer.redirect_url = gateway.links.to(paths::UI_SIGN_IN_CALLBACK);
    Ok(Reply::json(&offer))
}

/// `PUT /access/sign-in`
pub async fn put(gateway: Arc<Gateway>, call: Call) -> Answered {
    // The errors of the JSON parser quote parts of the body.
    let request = call.json().map_err(|refusal| {
        Refusal::new(refusal.code(), "the body does not describe a provider")
            .hint("send `url`, `clientId` and `clientSecret` as application/json")
    })?;
    gateway.require_rules(Feature::SIGN_IN).await?;
    let provider = gateway.sign_ins.locate(request).await?;
    let command = gateway.sign_ins.store(&gateway.shared_cipher().await?, &provider);
    let outcome = gateway.propose_as(&call.caller, gateway.keyed_idempotency(&call)?, command).await?;
    let accepted = gateway.accepted(&call, outcome).await?;
    Ok(Reply::json(&provider.public).rev(accepted.rev).replayed(accepted.replayed))
}

/// `DELETE /access/sign-in`
pub async fn delete(gateway: Arc<Gateway>, call: Call) -> Answered {
    gateway.change_access(&call, SignInCommand::RemoveProvider.into()).await
}

/// `POST /access/sign-in/start`
pub async fn start(gateway: Arc<Gateway>, call: Call) -> Answered {
    gateway.check_transport(&call.caller)?;
    let request: StartSignIn = call.json_or_default()?;
    let redirect_url = gateway.links.to(paths::UI_SIGN_IN_CALLBACK);
    let (url, ticket) = gateway.sign_ins.start(redirect_url, request.return_to).await?;
    let mut started = SignInStarted::default();
    started.url = url;
    Ok(with_cookie(Reply::json(&started), &cookie(&gateway, &call, TICKET, &ticket, TICKET_LIFETIME)))
}

/// `POST /access/sign-in/finish`
pub async fn finish(gateway: Arc<Gateway>, call: Call) -> Answered {
    gateway.check_transport(&call.caller)?;
    let request: FinishSignIn = call.json()?;
    let ticket = cookies(&call.headers, call.caller.remote, TICKET).next().unwrap_or_default();
    let earlier = call.caller.token().filter(|row| row.kind == TokenKind::Session).map(|row| row.id);
    let admitted = gateway.sign_ins.finish(ticket, &request.query, earlier).await;
    let (session, return_to) = admitted.map_err(|error| refuse(&gateway, &call, error))?;
    let (row, rev) = store(&gateway, &call, &session).await?;
    let mut finished = SignInFinished::default();
    (finished.name, finished.return_to) = (row.name.to_string(), return_to);
    let reply =
        Reply::json(&finished).header(SET_COOKIE, &cookie(&gateway, &call, TICKET, "", Duration::ZERO));
    Ok(with_cookie(reply.rev(rev), &cookie(&gateway, &call, SESSION, &session.text, SignIn::LIFETIME)))
}

/// `POST /access/sign-in/codes`
pub async fn create_code(gateway: Arc<Gateway>, call: Call) -> Answered {
    let request: CreateLoginCode = call.json()?;
    let Issue { id, text, command } = gateway.sign_ins.create_code(&request.challenge).await?;
    let (row, rev) = gateway.add_credential(&call, id, command).await?;
    let mut created = LoginCode::default();
    (created.code, created.expires_at) = (text, row.expires_at.map(render::time).unwrap_or_default());
    Ok(Reply::json(&created).header(CACHE_CONTROL, "no-store").rev(rev))
}

/// `POST /access/sign-in/tokens`
pub async fn redeem_code(gateway: Arc<Gateway>, call: Call) -> Answered {
    gateway.check_transport(&call.caller)?;
    let issue =
        gateway.sign_ins.redeem_code(&call.json()?).await.map_err(|error| refuse(&gateway, &call, error))?;
    let (row, rev) = store(&gateway, &call, &issue).await?;
    let mut created = TokenCreated::default();
    (created.token, created.info) = (issue.text, token::view(&gateway.cluster, &row));
    Ok(Reply::json(&created).header(CACHE_CONTROL, "no-store").rev(rev))
}

/// The node proposes the command itself, because an earlier credential of the caller has no part in it.
async fn store(gateway: &Gateway, call: &Call, issue: &Issue) -> Result<(Arc<AccessToken>, u64), Refusal> {
    let outcome = gateway.propose(None, issue.command.clone()).await?;
    gateway.added_credential(call, issue.id, outcome).await
}

fn refuse(gateway: &Gateway, call: &Call, error: SignInError) -> Refusal {
    let refusal = Refusal::from(error);
    if refusal.code() == codes::SIGN_IN_REFUSED {
        gateway.count_refused(&call.caller, &Reason::Forbidden);
    }
    refusal
}
