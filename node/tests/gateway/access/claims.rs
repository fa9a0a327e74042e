//! Tests that the credential of a claim admits one worker for one job.

use std::collections::BTreeMap;

use orc_api::abilities::{
    Ability, CONTAINER, DISK, JOB, MASKS, SCRIPT, SEAL, SERVICE_CONTAINERS, SERVICES, SETUP,
};
use reqwest::Method;
use serde_json::{Value, json};

use super::{support::Secured, workers::start_run};
use crate::node::{NodeClient, until};

/// Connects the component `pool`, and returns its client.
async fn connect_pool(cluster: &Secured) -> NodeClient {
    let pool = cluster.http(0, &cluster.token("bridge", &["worker"]).await);
    pool.call(Method::PUT, "/components/pool", &registration("orc.pool", "true")).await.ok(200);
    pool.post("/components/pool/poll", r#"{"wait":0}"#).await.ok(200);
    pool
}

fn registration(label: &str, value: &str) -> String {
    let abilities = [SETUP, DISK, SCRIPT, MASKS, JOB, SEAL, CONTAINER, SERVICES, SERVICE_CONTAINERS];
    let mut labels = BTreeMap::from(abilities.map(Ability::pair));
    labels.insert(label.to_owned(), value.to_owned());
    json!({ "capabilities": ["run"], "slots": 4, "labels": labels }).to_string()
}

async fn claims(pool: &NodeClient, count: usize) -> Vec<Value> {
    until(|| async {
        let answer = pool.post("/components/pool/claims", r#"{"wait":200}"#).await.ok(200);
        answer["items"].as_array().filter(|items| items.len() == count).cloned()
    })
    .await
}

fn text(value: &Value) -> &str {
    value.as_str().unwrap_or_else(|| panic!("{value} is no text"))
}

#[tokio::test]
async fn the_credential_of_a_claim_takes_no_other_job_and_ends_with_its_claim() {
    let cluster = Secured::start(1).await;
    let (admin, pool) = (cluster.admin(0), connect_pool(&cluster).await);
    for _ in 0..2 {
        start_run(&admin, json!({ "name": "W", "steps": [{ "run": "true" }] })).await;
    }
    let all = claims(&pool, 2).await;
    let (own, other) = (text(&all[0]["id"]), text(&all[1]["id"]));
    let worker = cluster.http(0, text(&all[0]["job"]["credential"]));

    for (id, claim) in [(other, other), (other, own), ("new", own), ("new", other), ("pool", own)] {
        let answer =
            worker.call(Method::PUT, &format!("/components/{id}"), &registration("orc.claim", claim)).await;
        assert_eq!(answer.status, 403, "{id} with the claim {claim}: {}", answer.text);
    }
    let as_pool =
        worker.call(Method::PUT, &format!("/components/{own}"), &registration("orc.pool", "true")).await;
    assert_eq!(as_pool.ok(200)["labels"].get("orc.pool"), None);
    for path in ["pool/claims".to_owned(), "pool/poll".to_owned(), format!("{other}/poll")] {
        worker.post(&format!("/components/{path}"), "{}").await.problem(403, "FORBIDDEN");
    }
    worker.read(&format!("/components/{other}/claim")).await.problem(403, "FORBIDDEN");
    worker.read("/runs").await.problem(403, "FORBIDDEN");
    let stranger = cluster.http(0, &cluster.token("other", &["worker"]).await);
    stranger.post("/components/pool/claims", "{}").await.problem(403, "FORBIDDEN");
    let (path, body) = (format!("/components/{own}"), registration("orc.claim", own));
    stranger.call(Method::PUT, &path, &body).await.problem(403, "FORBIDDEN");

    worker.call(Method::PUT, &path, &body).await.ok(200);
    let tasks = worker.post(&format!("{path}/poll"), r#"{"max":4}"#).await.ok(200)["tasks"].clone();
    assert_eq!(tasks.as_array().map(Vec::len), Some(1), "{tasks}");
    assert_eq!(tasks[0]["taskId"], all[0]["job"]["taskId"]);
    assert_eq!(worker.read(&format!("{path}/claim")).await.ok(200)["hasWorker"], true);

    let second = cluster.http(0, text(&all[1]["job"]["credential"]));
    second.read(&format!("/components/{other}/claim")).await.ok(200);
    let ended = json!({ "reports": { other: { "state": "ended" } } });
    pool.post("/components/pool/claims", &ended.to_string()).await.ok(200);
    let late =
        second.call(Method::PUT, &format!("/components/{other}"), &registration("orc.claim", other)).await;
    assert_eq!(late.status, 401, "{}", late.text);
}

#[tokio::test]
async fn a_claim_has_the_images_of_the_items_that_share_its_workspace() {
    let cluster = Secured::start(1).await;
    let (admin, pool) = (cluster.admin(0), connect_pool(&cluster).await);
    let step =
        json!({ "id": "test", "matrix": { "n": [24, 26] }, "run": "true", "image": "node:${{ matrix.n }}" });
    let mut shared = step.clone();
    shared["workspace"] = "default".into();
    start_run(&admin, json!({ "name": "Shared", "workspace": true, "steps": [shared] })).await;
    claims(&pool, 1).await;
    start_run(&admin, json!({ "name": "Separate", "steps": [step] })).await;
    let count = |claim: &Value| claim["job"]["containers"].as_array().map_or(0, Vec::len);
    assert_eq!(Vec::from_iter(claims(&pool, 3).await.iter().map(count)), [2, 1, 1]);
}

#[tokio::test]
async fn a_claim_names_the_containers_of_all_steps_of_its_job() {
    let cluster = Secured::start(1).await;
    let (admin, pool) = (cluster.admin(0), connect_pool(&cluster).await);
    let stored = admin.call(Method::PUT, "/secrets/PASSWORD", r#"{"value":"a long password"}"#).await;
    assert!(stored.status < 300, "{}", stored.text);
    let services = json!({
        "db": { "image": "postgres", "env": { "PASSWORD": "${{ secrets.PASSWORD }}" } },
        "late": { "image": "${{ steps.first.outputs.image }}" },
    });
    let steps = json!([
        { "id": "first", "run": "true", "image": "node:${{ inputs.node }}" },
        { "id": "plain", "run": "true" },
        { "id": "test", "run": "true", "image": "rust", "services": services },
        { "id": "skipped", "if": "inputs.node == '24'", "run": "true", "image": "old" },
    ]);
    let inputs = json!({ "node": { "type": "string", "default": "26" } });
    let file =
        json!({ "name": "W", "workspace": true, "secrets": ["PASSWORD"], "inputs": inputs, "steps": steps });
    start_run(&admin, file).await;

    let claim = claims(&pool, 1).await.remove(0);
    let job = &claim["job"];
    let images: Vec<_> = job["containers"].as_array().unwrap().iter().map(|one| &one["image"]).collect();
    assert_eq!(images, ["node:26", "rust"], "{job}");
    assert_eq!(job["hasPlainScript"], true);
    assert_eq!(job["services"]["db"]["env"]["PASSWORD"], "a long password", "{job}");
    assert!(text(&job["omittedServices"]["late"]).contains("not known when the job begins"), "{job}");

    // The cluster stores a report, so it must not keep the output of a service as it is.
    let fault = json!({ "kind": "exited", "message": "wrong: a long password" });
    let report = json!({ "reports": { text(&claim["id"]): { "state": "live", "faults": { "db": fault } } } });
    pool.post("/components/pool/claims", &report.to_string()).await.ok(200);
    let shown = admin.read(&format!("/components/{}/claim", text(&claim["id"]))).await;
    assert!(shown.text.contains("wrong: ***") && !shown.text.contains("password"), "{}", shown.text);
}
