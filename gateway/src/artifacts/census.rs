//! Reports how many files lack a copy.

use std::sync::Arc;

use crate::{
    Gateway,
    http::{
        call::Call,
        reply::{Answered, Reply},
    },
};

/// `GET /cluster/artifacts`: works even if there is no leader.
pub async fn get(gateway: Arc<Gateway>, _: Call) -> Answered {
    Ok(Reply::json(&gateway.artifacts.census().await?))
}
