//! The routes of identity tokens: `/identity`, and the open documents under `/.well-known`.

use std::sync::Arc;

use orc_api::{EnableIssuer, RotateSigningKey, codes};
use orc_domain::{AccessCommand, Feature};
use orc_services::identity::{self, IssuerError};

use crate::{
    Gateway,
    http::{
        call::Call,
        problem::Refusal,
        reply::{Answered, Reply},
    },
};

/// `GET /identity`
pub async fn get(gateway: Arc<Gateway>, call: Call) -> Answered {
    gateway.await_consistency(&call).await?;
    Ok(Reply::json(&identity::view(&gateway.cluster)))
}

/// `PUT /identity`
pub async fn enable(gateway: Arc<Gateway>, call: Call) -> Answered {
    let body: EnableIssuer = call.json()?;
    gateway.require_rules(Feature::IDENTITY_TOKENS).await?;
    let command = identity::enable(&gateway.cluster, &gateway.shared_cipher().await?, &body.issuer).await?;
    change(&gateway, &call, command).await
}

/// `POST /identity/rotate`
pub async fn rotate(gateway: Arc<Gateway>, call: Call) -> Answered {
    let body: RotateSigningKey = call.json_or_default()?;
    let command = identity::rotate(&gateway.cluster, &gateway.shared_cipher().await?, body.now).await?;
    change(&gateway, &call, command).await
}

/// `DELETE /identity`
pub async fn disable(gateway: Arc<Gateway>, call: Call) -> Answered {
    gateway.cluster.read_barrier().await?;
    let accepted = gateway.command(&call, identity::disable(&gateway.cluster).into()).await?;
    Ok(Reply::nothing().rev(accepted.rev).replayed(accepted.replayed))
}

/// `GET /.well-known/openid-configuration`
pub async fn discovery(gateway: Arc<Gateway>, _: Call) -> Answered {
    let disabled = || Refusal::not_found(IssuerError::Disabled.to_string());
    Ok(Reply::json(&identity::discovery(&gateway.cluster).await?.ok_or_else(disabled)?))
}

/// `GET /.well-known/jwks.json`
pub async fn keys(gateway: Arc<Gateway>, _: Call) -> Answered {
    Ok(Reply::json(&identity::public_keys(&gateway.cluster).await?))
}

async fn change(gateway: &Gateway, call: &Call, command: AccessCommand) -> Answered {
    let accepted = gateway.command(call, command.into()).await?;
    gateway.cluster.wait_applied(accepted.rev).await?;
    Ok(Reply::json(&identity::view(&gateway.cluster)).rev(accepted.rev).replayed(accepted.replayed))
}

impl From<IssuerError> for Refusal {
    fn from(error: IssuerError) -> Refusal {
        match error {
            IssuerError::InvalidUrl => Refusal::invalid("/issuer", error.to_string()),
            IssuerError::KeysUnknown => Refusal::new(codes::NOT_READY, error.to_string()),
            _ => Refusal::new(codes::INVALID_TRANSITION, error.to_string()),
        }
    }
}
