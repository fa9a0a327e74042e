//! Verifies and stores a delivery of a connected repository. The leader starts its runs afterwards.

use orc_api::{HookNotStarted, codes};
use orc_services::repositories::RepositoryError;
use warp::http::StatusCode;

use super::{ignored, signature::SignedRequest, unix_seconds};
use crate::{
    Gateway,
    http::{
        call::Call,
        problem::Refusal,
        reply::{Answered, Reply},
    },
};

pub(super) async fn receive(gateway: &Gateway, call: &Call, name: &str) -> Answered {
    let repository = gateway.cluster.repository(name).filter(|row| row.settings.hook_id.is_some());
    let repository = repository
        .ok_or_else(|| Refusal::not_found(format!("there is no hook for the repository {name}")))?;
    let unusable = |error: RepositoryError| Refusal::new(codes::SECRET_MISSING, error.to_string());
    let secret = gateway.repositories.credentials(&repository).map_err(unusable)?.hook_secret;
    SignedRequest { headers: &call.headers, body: &call.body }.verify(&secret, unix_seconds()).map_err(
        |error| {
            Refusal::new(codes::UNAUTHENTICATED, error.to_string())
                .hint(format!("`orc repo repair {name}` creates the hook again"))
        },
    )?;
    gateway.has_room()?;
    let header = |name: &str| Some(call.headers.get(name)?.to_str().ok()?.to_owned());
    let (command, reason) =
        gateway.repositories.plan_delivery(&repository, &header, &call.body).map_err(unusable)?;
    let Some(command) = command else { return Ok(ignored(&reason.unwrap_or_default()).reply) };
    let accepted = gateway.accepted(call, gateway.propose(None, command).await?).await?;
    if let Some(reason) = reason {
        return Ok(ignored(&reason).reply);
    }
    let mut answer = HookNotStarted::default();
    answer.reason = Some(format!("the delivery is stored: `orc repo deliveries {name}` shows its runs"));
    Ok(Reply::json(&answer).status(StatusCode::ACCEPTED).rev(accepted.rev))
}
