//! `/access/invites`: creates the invitations that new nodes exchange for the cluster key.

use std::{sync::Arc, time::Duration};

use orc_api::{CreateInvitation, InvitationCreated, codes, credential::Kind};
use orc_domain::{AccessCommand, TokenHash};
use orc_runtime::tls::Trust;
use orc_services::access::credentials::generate;
use warp::http::{StatusCode, header::CACHE_CONTROL};

use super::tokens::TTL_MIN;
use crate::{
    Gateway,
    http::{
        call::Call,
        problem::Refusal,
        reply::{Answered, Reply},
    },
    render,
};

const TTL_DEFAULT: Duration = Duration::from_mins(15);
const TTL_MAX: Duration = Duration::from_hours(24);

/// `POST /access/invites`
pub async fn create(gateway: Arc<Gateway>, call: Call) -> Answered {
    let ttl = call.json_or_default::<CreateInvitation>()?.ttl.map_or(TTL_DEFAULT, Duration::from);
    if !(TTL_MIN..=TTL_MAX).contains(&ttl) {
        return Err(Refusal::invalid("/ttl", "`ttl` must be between 1s and 1d"));
    }
    let Some(key) = gateway.cluster.replica().trust().map(Trust::key) else {
        let refusal = Refusal::new(codes::INVALID_TRANSITION, "this node has no cluster key to pass on");
        return Err(refusal.hint("a cluster without a key needs no invitation: use `orc cluster add`"));
    };
    if !key.state().is_stable() {
        let refusal = Refusal::new(codes::INVALID_TRANSITION, "the cluster key is being rotated");
        return Err(refusal.hint("finish the rotation first: `orc cluster key rotate`"));
    }
    let rules_raised = gateway.enable_access_rules().await?;
    let generated = generate(Kind::Invitation, &key.pin());
    let (id, hash) = (generated.id.parse().expect("a generated id is valid"), TokenHash(generated.hash));
    let (row, rev) = gateway.add_credential(&call, id, AccessCommand::AddInvite { id, hash, ttl }).await?;
    let mut created = InvitationCreated::new(generated.text, render::time(row.created_at + ttl));
    created.rules_raised = rules_raised;
    Ok(Reply::json(&created).status(StatusCode::CREATED).header(CACHE_CONTROL, "no-store").rev(rev))
}
