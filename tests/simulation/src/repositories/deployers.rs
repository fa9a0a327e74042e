//! Some repositories deploy on reserved workers, with identity tokens. The checks take the place of a cloud.

use std::{
    rc::Rc,
    time::{Duration, SystemTime, UNIX_EPOCH},
};

use anyhow::{Context, Result, anyhow, ensure};
use aws_lc_rs::signature::{RSA_PKCS1_2048_8192_SHA256, RsaPublicKeyComponents};
use base64::{Engine, engine::general_purpose::URL_SAFE_NO_PAD};
use fastrand::Rng;
use hyper::Method;
use orc_api::{IssuerView, JsonWebKey, JsonWebKeySet, paths};
use serde_json::{Value, json};
use tokio::time::sleep;

use super::{World, files::File, git::sha, laws::Laws, record::Execution, repository::Repository, scripts};
use crate::{
    harness::{Harness, SLEEP},
    http::ApiRequest,
    session::SessionWorker,
    system::elapsed,
};

pub const AUDIENCE: &str = "cloud";
const ISSUER: &str = "https://id.example.test";
/// By the number of the history. Each name is that of a worker and of its token.
const WORKERS: [&str; 5] = ["deploy-0", "deploy-1", "deploy-2", "deploy-3", "deploy-4"];
const ROTATIONS: usize = 3;

/// Calm histories have none, because they are replayed on a real host.
pub fn worker_of(repository: &Repository) -> Option<&'static str> {
    WORKERS.get(repository.history).copied().filter(|_| !repository.is_calm)
}

/// Returns the tokens of the workers, which must exist before an environment names them.
pub async fn prepare(harness: &Harness, rng: &mut Rng) -> Result<Vec<String>> {
    enable_identity(harness, rng).await?;
    let mut tokens = Vec::new();
    for name in WORKERS {
        let request =
            ApiRequest::new(Method::POST, "/access/tokens").json(json!({"name": name, "roles": ["worker"]}));
        tokens.push(serde_json::from_value(harness.require(request, rng).await?.body["token"].take())?);
    }
    Ok(tokens)
}

/// A second call must keep the keys, unless the cluster was restored.
pub async fn enable_identity(harness: &Harness, rng: &mut Rng) -> Result<()> {
    let request = ApiRequest::new(Method::PUT, "/identity").json(json!({"issuer": ISSUER}));
    // A try whose answer was lost can overtake the next one, which is then refused.
    harness.call(request, rng).await?;
    let view = harness.require(ApiRequest::new(Method::GET, "/identity"), rng).await?.body;
    ensure!(view["enabled"] == true, "identity tokens are not enabled: {view}");
    Ok(())
}

pub(super) fn start(world: &Rc<World>, tokens: Vec<String>, rng: &mut Rng) {
    for (name, token) in WORKERS.into_iter().zip(tokens) {
        let scripts = scripts::of_worker(world, Some(name));
        SessionWorker::start(&world.harness, name, Some(token), Some(scripts), rng.fork());
    }
}

/// Returns the ids of the keys that a node has confirmed. No simulation lasts until a key is withdrawn.
pub async fn rotate_keys(harness: &Harness, mut rng: Rng) -> Result<Vec<String>> {
    let mut ids = Vec::new();
    for _ in 0..ROTATIONS {
        sleep(Duration::from_secs(rng.u64(1..30))).await;
        let request =
            ApiRequest::new(Method::POST, "/identity/rotate").json(json!({"now": rng.u32(..3) > 0}));
        if let Some(reply) = harness.ask(request, &mut rng).await.filter(|reply| reply.status.is_success()) {
            ids.extend(serde_json::from_value::<IssuerView>(reply.body)?.keys.into_iter().map(|key| key.id));
        }
    }
    Ok(ids)
}

pub(super) async fn check(world: &World, confirmed: &[String], rng: &mut Rng) -> Result<()> {
    let reply =
        world.harness.require(ApiRequest::new(Method::GET, paths::ISSUER_KEYS).token(None), rng).await?;
    let keys = serde_json::from_value::<JsonWebKeySet>(reply.body)?.keys;
    for id in confirmed {
        let is_published = keys.iter().any(|key| key.kid == *id);
        ensure!(is_published != world.is_restored(), "the key {id} was lost, or has outlasted a restore");
    }
    world
        .check(|laws| laws.record.executions.iter().try_for_each(|one| check_execution(&laws, one, &keys)))?;
    let records = world.records.borrow();
    let mut all = records.iter().flat_map(|record| &record.executions);
    ensure!(all.any(|one| one.identity_token.is_some()), "no deployment got an identity token");
    check_times(&world.harness, records.iter().flat_map(|record| &record.executions), &keys)
}

/// After a sleep, the cluster time is behind the wall clock that a verifier shares with the node.
fn check_times<'a>(
    harness: &Harness,
    all: impl Iterator<Item = &'a Execution>,
    keys: &[JsonWebKey],
) -> Result<()> {
    let Some(slept_at) = harness.slept_at.get() else { return Ok(()) };
    let (start, mut count) = (SystemTime::now().duration_since(UNIX_EPOCH)? - elapsed(), 0);
    // A token that was on its way during the sleep has rightly expired.
    for Execution { at, run, identity_token, .. } in
        all.filter(|one| one.at > slept_at + Duration::from_secs(1))
    {
        let Some(token) = identity_token else { continue };
        let (claims, now) = (verify(token, keys)?, Some((start + *at + SLEEP).as_secs()));
        let is_valid = (claims["nbf"].as_u64()..claims["exp"].as_u64()).contains(&now);
        ensure!(is_valid, "the identity token of {run} is not valid at {now:?}: {claims}");
        count += 1;
    }
    harness.cases.borrow_mut().push((count, "identity tokens after a sleep"));
    Ok(())
}

fn check_execution(laws: &Laws<'_>, execution: &Execution, keys: &[JsonWebKey]) -> Result<()> {
    let Execution { at, file, commit, reference, run, reserved_worker, .. } = execution;
    let (history, due) = (laws.repository.history, worker_of(laws.repository).filter(|_| execution.deploys));
    ensure!(
        *reserved_worker == due,
        "law 11: a script of {run} ran on {reserved_worker:?} instead of {due:?}"
    );
    ensure!(
        execution.identity_token.is_some() == due.is_some(),
        "law 11: {run} wrongly has or lacks an identity"
    );
    let Some(token) = &execution.identity_token else { return Ok(()) };
    let verified = verify(token, keys);
    if laws.record.restored.is_some_and(|restore| *at <= restore.at) {
        ensure!(verified.is_err(), "the identity token of {run} has outlasted a restore");
        return Ok(());
    }
    let claims =
        verified.map_err(|why| anyhow!("the identity token of {run} at {at:?} is invalid: {why}"))?;
    let environment = if *file == File::Ci { "staging" } else { "production" };
    let (subject, sha) =
        (format!("repo:h{history}@{history}:environment:{environment}"), sha(history, *commit));
    for (name, value) in [
        ("iss", ISSUER),
        ("aud", AUDIENCE),
        ("sub", &subject),
        ("ref", reference),
        ("sha", &sha),
        ("file", file.path()),
    ] {
        ensure!(
            claims[name] == value,
            "law 11: the identity token of {run} lacks the {name} {value}: {claims}"
        );
    }
    Ok(())
}

/// Returns the claims.
fn verify(token: &str, keys: &[JsonWebKey]) -> Result<Value> {
    let decode = |text: &str| URL_SAFE_NO_PAD.decode(text);
    let (signed, signature) = token.rsplit_once('.').context("it has no signature")?;
    let (header, claims) = signed.split_once('.').context("it has no claims")?;
    let header: Value = serde_json::from_slice(&decode(header)?)?;
    let key = keys.iter().find(|key| header["kid"] == key.kid).context("its key is not published")?;
    let public = RsaPublicKeyComponents { n: decode(&key.n)?, e: decode(&key.e)? };
    let checked = public.verify(&RSA_PKCS1_2048_8192_SHA256, signed.as_bytes(), &decode(signature)?);
    ensure!(checked.is_ok(), "its signature is wrong");
    Ok(serde_json::from_slice(&decode(claims)?)?)
}
