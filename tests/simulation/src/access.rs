//! Access control: the first tokens of a secured cluster, and writes that no node may accept (P19).

use std::{fs, rc::Rc, time::Duration};

use anyhow::{Context, Result, bail, ensure};
use fastrand::Rng;
use hyper::Method;
use serde_json::json;
use tokio::time::sleep;

use crate::{
    harness::{Harness, Phase},
    http::{ADMIN_TOKEN, ApiRequest, Http},
    nodes, power,
};

const LOGIN_TRIES_MAX: u32 = 100;

/// Sets the administrator's token, and returns that of the workers. An open cluster has neither.
pub async fn log_in(harness: &Harness) -> Result<Option<String>> {
    if !harness.is_secured.get() {
        return Ok(None);
    }
    let admin = first_token("admin").await?;
    ADMIN_TOKEN.get_or_init(|| admin);
    first_token("worker").await.map(Some)
}

/// Creates a token with the local key of the first node, as soon as that node is ready.
async fn first_token(role: &str) -> Result<String> {
    let mut last = None;
    for _ in 0..LOGIN_TRIES_MAX {
        sleep(Duration::from_millis(100)).await;
        let Ok(file) = fs::read_to_string(power::disk(&nodes::host(1))?.join("local.key")) else { continue };
        let key =
            file.lines().find_map(|line| line.strip_prefix("token = ")).map(|key| key.trim_matches('"'));
        match Http::default().require(&Harness::http(1), new_token(role).token(key)).await {
            Ok(created) => {
                return Ok(created["token"].as_str().context("the answer has no token")?.to_owned());
            }
            Err(error) => last = Some(error),
        }
    }
    bail!("the first node creates no token: {last:?}")
}

fn new_token<'a>(role: &str) -> ApiRequest<'a> {
    ApiRequest::new(Method::POST, "/access/tokens").json(json!({"name": role, "roles": [role]}))
}

/// Creates, uses and revokes tokens until the faults are over.
pub async fn revoke_tokens(harness: Rc<Harness>, mut rng: Rng) -> Result<()> {
    while harness.is_secured.get() && harness.phase() <= Phase::Recovery {
        ensure!(!writes(&harness, None, &mut rng).await, "P19: a write without a token was accepted");
        let role = if rng.u32(..4) == 0 { "viewer" } else { "developer" };
        let created =
            harness.ask(new_token(role), &mut rng).await.map(|reply| reply.body).unwrap_or_default();
        // A fault may begin meanwhile, so that a node knows the token and misses its revocation.
        sleep(Duration::from_millis(rng.u64(200..1500))).await;
        let (Some(id), token @ Some(_)) = (created["id"].as_str(), created["token"].as_str()) else {
            continue;
        };
        ensure!(!writes(&harness, token, &mut rng).await || role != "viewer", "P19: the viewer {id} wrote");
        let path = format!("/access/tokens/{id}");
        let revoked = harness.ask(ApiRequest::new(Method::DELETE, &path), &mut rng).await;
        if revoked.is_some_and(|reply| reply.status.is_success()) {
            ensure!(!writes(&harness, token, &mut rng).await, "P19: {id} wrote after its revocation");
        }
    }
    Ok(())
}

async fn writes(harness: &Harness, token: Option<&str>, rng: &mut Rng) -> bool {
    let request = ApiRequest::new(Method::POST, "/events").token(token).json(json!({"type": "probe.sent"}));
    harness.ask(request, rng).await.is_some_and(|reply| reply.status.is_success())
}
