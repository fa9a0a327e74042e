//! `/access/grants` and `/access/users`: the roles and names of people who sign in.

use std::sync::Arc;

use orc_api::GrantsQuery;
use orc_domain::SignInCommand;
use orc_services::sign_in::grantee_name;

use crate::{
    Gateway,
    http::{
        call::Call,
        paging,
        reply::{Answered, Reply},
    },
};

/// `GET /access/grants`
pub async fn list(gateway: Arc<Gateway>, call: Call) -> Answered {
    let query: GrantsQuery = call.query()?;
    gateway.await_consistency(&call).await?;
    Ok(Reply::json(&gateway.sign_ins.grantees(query.cursor, paging::limit(query.limit)?).await?))
}

/// `POST /access/grants/{name}`
pub async fn add(gateway: Arc<Gateway>, call: Call) -> Answered {
    let name = grantee_name(&call.param("name")?);
    let command = gateway.sign_ins.grant(name.clone(), call.json()?).await?;
    let accepted = gateway.command(&call, command).await?;
    gateway.cluster.wait_applied(accepted.rev).await?;
    Ok(Reply::json(&gateway.sign_ins.grantee(name).await?).rev(accepted.rev).replayed(accepted.replayed))
}

/// `DELETE /access/grants/{name}`
pub async fn revoke(gateway: Arc<Gateway>, call: Call) -> Answered {
    let name = grantee_name(&call.param("name")?);
    gateway.change_access(&call, SignInCommand::RevokeGrants { name }.into()).await
}

/// `DELETE /access/users/{name}`
pub async fn release(gateway: Arc<Gateway>, call: Call) -> Answered {
    let name = grantee_name(&call.param("name")?);
    gateway.change_access(&call, SignInCommand::Release { name }.into()).await
}
