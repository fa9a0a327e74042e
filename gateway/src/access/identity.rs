//! `/access/me` and `/access/ca.pem`: the identities of the caller and of the cluster.

use std::sync::Arc;

use orc_api::{CallerKind, Identity, TokenRole};
use orc_domain::TokenKind;
use orc_runtime::tls::Trust;
use orc_services::render::token::{self, PERMISSIONS};

use super::{Caller, Principal, mode::KEY_HINT};
use crate::{
    Gateway,
    http::{
        call::Call,
        problem::Refusal,
        reply::{Answered, Reply},
    },
};

/// `GET /access/me`
pub async fn me(gateway: Arc<Gateway>, call: Call) -> Answered {
    Ok(Reply::json(&gateway.identity(&call.caller)))
}

impl Gateway {
    pub(super) fn identity(&self, caller: &Caller) -> Identity {
        let mut identity = Identity::default();
        identity.mode = self.cluster.access_mode().name().into();
        identity.info.name = caller.name().map(String::from).unwrap_or_default();
        let permitted = PERMISSIONS.into_iter().filter(|(need, _)| self.permits(caller, *need));
        identity.permissions = permitted.map(|(_, permission)| permission).collect();
        match caller.principal() {
            Principal::Anonymous => {}
            Principal::Token(row) => {
                identity.kind =
                    if row.kind == TokenKind::Session { CallerKind::Session } else { CallerKind::Token };
                identity.info = token::view(&self.cluster, row);
                identity.repo_permissions = token::repository_permissions(&self.cluster, row);
            }
            Principal::Task(_) => identity.kind = CallerKind::Task,
            Principal::Claim(..) => {
                (identity.kind, identity.info.roles) = (CallerKind::Token, vec![TokenRole::Worker])
            }
            Principal::Local | Principal::KeyHolder { .. } => {
                (identity.kind, identity.info.roles) = (CallerKind::Local, vec![TokenRole::Admin])
            }
        }
        identity
    }
}

/// `GET /access/ca.pem`
pub async fn authority(gateway: Arc<Gateway>, _: Call) -> Answered {
    let key = gateway
        .cluster
        .replica()
        .trust()
        .map(Trust::key)
        .ok_or_else(|| Refusal::not_found("this node has no cluster key").hint(KEY_HINT))?;
    Ok(Reply::bytes("application/x-pem-file", key.authority_pem().to_owned().into()))
}
