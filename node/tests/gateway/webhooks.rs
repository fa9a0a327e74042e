//! Tests of webhooks. A signed call starts exactly one run per delivery.

use hmac::{Hmac, KeyInit, Mac};
use reqwest::Method;
use serde_json::json;
use sha2::Sha256;

use crate::node::{Answer, NodeClient, server, shared, start};

pub fn signature(secret: &str, body: &str) -> String {
    let mut mac = Hmac::<Sha256>::new_from_slice(secret.as_bytes()).expect("HMAC accepts any key");
    mac.update(body.as_bytes());
    let digits: String = mac.finalize().into_bytes().iter().map(|byte| format!("{byte:02x}")).collect();
    format!("sha256={digits}")
}

async fn call(node: &NodeClient, hook: &str, body: &str, headers: &[(&str, &str)]) -> Answer {
    let signed = signature("s3cret", body);
    let mut all = vec![("x-hub-signature-256", signed.as_str()), ("x-github-event", "pull_request")];
    all.retain(|(name, _)| !headers.iter().any(|(given, _)| given == name));
    all.extend(headers);
    node.call_with(Method::POST, &format!("/hooks/{hook}"), body, &all).await
}

async fn store_workflow(node: &NodeClient, name: &str, secret: &str) {
    store_filtered_workflow(node, name, secret, "trigger.body.action in ['opened']").await;
}

async fn store_filtered_workflow(node: &NodeClient, name: &str, secret: &str, filter: &str) {
    let document = json!({"name": name, "steps": [
        {"name": "Check", "type": "condition", "onFalse": "fail",
         "condition": "trigger.body.number == 7 && trigger.event == 'pull_request' && trigger.type == 'webhook'"}],
        "triggers": {"webhook": [{"id": "github", "secret": secret, "filter": filter}]}});
    node.post("/workflows", &document.to_string()).await.ok(201);
}

const OPENED: &str = r#"{"action":"opened","number":7}"#;

#[tokio::test]
async fn a_signed_call_starts_a_run_once() {
    let node = shared().await;
    store_workflow(&node, "Hooked", "TEST_HOOK").await;
    let shown = node.read("/workflows/hooked").await.ok(200);
    assert_eq!(shown["hooks"], json!(["/api/v1/hooks/hooked/github"]));
    let delivery = [("x-github-delivery", "delivery-1")];
    let first = call(&node, "hooked/github", OPENED, &delivery).await;
    let run = first.ok(201)["runId"].as_str().expect("an id").to_owned();
    let again = call(&node, "hooked/github", OPENED, &delivery).await;
    assert_eq!((&again.ok(201)["runId"], again.header("idempotent-replayed")), (&json!(run), "true"));
    let ended = node.read(&format!("/runs/{run}/wait?timeout=20000")).await.ok(200);
    assert_eq!(
        (&ended["conclusion"], &ended["startedBy"]),
        (&json!("success"), &json!("webhook")),
        "{ended}"
    );
    let trigger = &ended["trigger"];
    assert_eq!(
        (&trigger["deliveryId"], &trigger["headers"]["x-github-event"]),
        (&json!("delivery-1"), &json!("pull_request"))
    );
    assert_eq!(
        trigger["headers"]["x-hub-signature-256"],
        serde_json::Value::Null,
        "the run does not contain the signature"
    );
    let other = call(&node, "hooked/github", OPENED, &[("x-github-delivery", "delivery-2")]).await;
    assert_ne!(other.ok(201)["runId"], json!(run));
    store_filtered_workflow(&node, "Hooked", "TEST_HOOK", "false").await;
    let late = call(&node, "hooked/github", OPENED, &delivery).await;
    assert_eq!(late.ok(201)["runId"], json!(run), "a repeated delivery returns the first run");
    let new = call(&node, "hooked/github", OPENED, &[("x-github-delivery", "delivery-3")]).await;
    assert_eq!(new.ok(200), json!({"started": false}));
}

#[tokio::test]
async fn a_hook_lists_its_last_signed_deliveries_with_their_reasons() {
    let node = shared().await;
    store_workflow(&node, "Listed hook", "TEST_HOOK").await;
    let send = async |id: &str, body: &str| {
        call(&node, "listed-hook/github", body, &[("x-github-delivery", id)]).await
    };
    for _ in 0..50 {
        send("filtered", r#"{"action":"closed"}"#).await.ok(200);
    }
    let run = send("opened", OPENED).await.ok(201)["runId"].clone();
    send("opened", OPENED).await.ok(201);
    node.post("/workflows/listed-hook/pause", "").await.ok(200);
    send("late", OPENED).await.problem(409, "INVALID_TRANSITION");
    let wrong = signature("another secret", OPENED);
    let unsigned =
        call(&node, "listed-hook/github", OPENED, &[("x-hub-signature-256", wrong.as_str())]).await;
    unsigned.problem(401, "UNAUTHENTICATED");

    let page = node.read("/hooks/listed-hook/github/deliveries").await.ok(200);
    let items = page["items"].as_array().expect("a list");
    assert_eq!((items.len(), &items[2]["runs"]), (50, &json!([run])));
    let expected = [
        ("late", "failed", "paused"),
        ("opened", "ignored", "repeats"),
        ("opened", "started", ""),
        ("filtered", "ignored", "the filter is false"),
    ];
    for (item, (id, result, reason)) in items.iter().zip(expected) {
        assert_eq!((&item["id"], &item["result"]), (&json!(id), &json!(result)));
        assert!(item["reason"].as_str().unwrap_or_default().contains(reason), "{item}");
    }
    let hook = node.read("/hooks?workflow=listed-hook").await.ok(200)["items"][0].clone();
    assert!(
        hook["url"].as_str().is_some_and(|url| url.ends_with("/api/v1/hooks/listed-hook/github")),
        "{hook}"
    );
    assert_eq!(hook["lastDelivery"], items[0]);
}

#[tokio::test]
async fn a_webhook_run_can_be_started_manually() {
    let node = shared().await;
    let document = json!({"name": "By hand", "concurrency": {"group": "pr-${{ trigger.body.number }}"}, "steps": [
        {"id": "pr", "condition": "has(trigger.body) && trigger.body.number == 7", "onFalse": {"goto": "none"}},
        {"id": "none", "condition": "trigger.type == 'manual' && trigger.body.number != 8"}],
        "outputs": {"number": "trigger.body.number", "first": "steps.pr.outputs.result"}});
    node.post("/workflows", &document.to_string()).await.ok(201);
    let start = async |trigger: &str| {
        node.post("/runs?wait=20000", &format!(r#"{{"workflow":"by-hand"{trigger}}}"#)).await
    };
    let without = start("").await.ok(201);
    assert_eq!(without["outputs"], json!({"number": null, "first": false}), "{without}");
    let with = start(r#","trigger":{"body":{"number":7},"chain":["by-hand"]}"#).await.ok(201);
    assert_eq!(with["outputs"], json!({"number": 7, "first": true}), "{with}");
    assert_eq!(with["trigger"], json!({"type": "manual", "body": {"number": 7}}));
    start(r#","trigger":[7]"#).await.problem(422, "VALIDATION_FAILED");
}

#[tokio::test]
async fn a_call_with_a_wrong_signature_starts_nothing() {
    let node = shared().await;
    store_workflow(&node, "Guarded", "TEST_HOOK").await;
    for signed in [
        signature("other", OPENED),
        signature("s3cret", "{}"),
        signature("s3cret", OPENED).replace("sha256=", "sha1="),
        "sha256=00".to_owned(),
        "sha256=zz".to_owned(),
    ] {
        let answer = call(&node, "guarded/github", OPENED, &[("x-hub-signature-256", signed.as_str())]).await;
        answer.problem(401, "UNAUTHENTICATED");
    }
    node.post("/hooks/guarded/github", OPENED).await.problem(401, "UNAUTHENTICATED");
    let runs = node.read("/runs?workflow=guarded").await.ok(200);
    assert_eq!(runs["items"], json!([]));
}

#[tokio::test]
async fn a_webhook_applies_its_filter_and_an_unknown_webhook_is_reported() {
    let node = shared().await;
    store_workflow(&node, "Filtered", "TEST_HOOK").await;
    let closed = call(&node, "filtered/github", r#"{"action":"closed"}"#, &[]).await;
    assert_eq!(closed.ok(200), json!({"started": false}));
    let unfit = call(&node, "filtered/github", r#"{"zen":"ping"}"#, &[]).await;
    assert!(unfit.ok(200)["reason"].as_str().is_some_and(|text| text.contains("action")));
    call(&node, "filtered/github", "not json", &[]).await.problem(400, "BAD_REQUEST");
    call(&node, "filtered/gitlab", OPENED, &[]).await.problem(404, "NOT_FOUND");
    call(&node, "nobody/github", OPENED, &[]).await.problem(404, "NOT_FOUND");
    store_workflow(&node, "Secretless", "NOBODY_SET_THIS").await;
    let missing = call(&node, "secretless/github", OPENED, &[]).await.problem(503, "SECRET_MISSING");
    assert!(missing["hint"].as_str().is_some_and(|hint| hint.contains("ORC_SECRET_NOBODY_SET_THIS")));
    node.post("/workflows/filtered/pause", "").await.ok(200);
    call(&node, "filtered/github", OPENED, &[]).await.problem(409, "INVALID_TRANSITION");
}

/// Calls a webhook with only these headers.
async fn bare(node: &NodeClient, hook: &str, body: &str, headers: &[(&str, &str)]) -> Answer {
    let mut request = node.request(Method::POST, &format!("/api/v1/hooks/{hook}")).body(body.to_owned());
    for (name, value) in headers {
        request = request.header(*name, *value);
    }
    Answer::of(request.send().await.expect("an answer")).await
}

#[tokio::test]
async fn a_form_with_a_payload_is_read_as_github_sends_it() {
    let node = shared().await;
    store_workflow(&node, "Form Hook", "TEST_HOOK").await;
    let form =
        "payload=%7B%22action%22%3A%22opened%22%2C+%22number%22%3A7%2C%22title%22%3A%22a%2Bb%26c%22%7D";
    let kind = ("content-type", "application/x-www-form-urlencoded");
    let signed = signature("s3cret", form);
    let headers = [kind, ("x-hub-signature-256", signed.as_str()), ("x-github-event", "pull_request")];
    let run = bare(&node, "form-hook/github", form, &headers).await.ok(201)["runId"].clone();
    let ended =
        node.read(&format!("/runs/{}/wait?timeout=20000", run.as_str().expect("an id"))).await.ok(200);
    assert_eq!(ended["conclusion"], "success", "{ended}");
    assert_eq!(ended["trigger"]["body"], json!({"action": "opened", "number": 7, "title": "a+b&c"}));
    let of_the_json = signature("s3cret", OPENED);
    let headers = [kind, ("x-hub-signature-256", of_the_json.as_str())];
    bare(&node, "form-hook/github", form, &headers).await.problem(401, "UNAUTHENTICATED");
    let signed = signature("s3cret", "other=1");
    let headers = [kind, ("x-hub-signature-256", signed.as_str())];
    let refused = bare(&node, "form-hook/github", "other=1", &headers).await.problem(400, "BAD_REQUEST");
    assert!(refused["detail"].as_str().is_some_and(|detail| detail.contains("`payload`")), "{refused}");
}

#[tokio::test]
async fn a_gitlab_token_is_accepted_instead_of_a_signature() {
    let node = shared().await;
    store_filtered_workflow(&node, "Gitlab Hook", "TEST_HOOK", "trigger.event == 'Push Hook'").await;
    let call = |token: &'static str| {
        let headers = [("x-gitlab-token", token), ("x-gitlab-event", "Push Hook")];
        let node = node.clone();
        async move { bare(&node, "gitlab-hook/github", r#"{"ref":"main"}"#, &headers).await }
    };
    let run = call("s3cret").await.ok(201)["runId"].clone();
    let view = node.read(&format!("/runs/{}", run.as_str().expect("an id"))).await.ok(200);
    assert_eq!(
        (&view["trigger"]["event"], &view["trigger"]["body"]["ref"]),
        (&json!("Push Hook"), &json!("main"))
    );
    assert_eq!(view["trigger"]["headers"]["x-gitlab-token"], serde_json::Value::Null);
    for wrong in ["s3cre", "s3crets", "", "S3CRET"] {
        call(wrong).await.problem(401, "UNAUTHENTICATED");
    }
    let headers = [("x-gitlab-token", "s3cret"), ("x-hub-signature-256", "sha256=00")];
    bare(&node, "gitlab-hook/github", "{}", &headers).await.problem(401, "UNAUTHENTICATED");
}

#[tokio::test]
async fn a_missing_body_is_treated_as_empty() {
    let node = shared().await;
    store_filtered_workflow(&node, "Bodiless", "TEST_HOOK", "!has(trigger.body.action)").await;
    let signed = signature("s3cret", "");
    let run = bare(&node, "bodiless/github", "", &[("x-hub-signature-256", signed.as_str())]).await.ok(201);
    let view = node.read(&format!("/runs/{}", run["runId"].as_str().expect("an id"))).await.ok(200);
    assert_eq!(view["trigger"]["body"], json!({}));
}

async fn run_of(node: &NodeClient, answer: &Answer) -> serde_json::Value {
    node.read(&format!("/runs/{}", answer.ok(201)["runId"].as_str().expect("an id"))).await.ok(200)
}

#[tokio::test]
async fn a_ping_from_github_starts_no_run() {
    let node = shared().await;
    store_filtered_workflow(&node, "Pinged", "TEST_HOOK", "true").await;
    let answer = call(&node, "pinged/github", "{}", &[("x-github-event", "ping")]).await;
    assert_eq!(answer.ok(200)["started"], false);
}

#[tokio::test]
async fn a_filter_can_ask_for_pings() {
    let node = shared().await;
    store_filtered_workflow(&node, "Greeted", "TEST_HOOK", "trigger.event == 'ping'").await;
    call(&node, "greeted/github", "{}", &[("x-github-event", "ping")]).await.ok(201);
}

#[tokio::test]
async fn stripe_and_linear_start_one_run_for_all_attempts_of_a_delivery() {
    let node = shared().await;
    store_filtered_workflow(&node, "Services", "TEST_HOOK", "trigger.event in ['invoice.paid', 'Issue']")
        .await;
    let now = std::time::UNIX_EPOCH.elapsed().expect("a time after 1970").as_secs();
    let hex = |text: &str| signature("s3cret", text).replace("sha256=", "");
    let stripe = async |at: u64| {
        let body = json!({"id": "evt_1", "type": "invoice.paid", "pending_webhooks": at % 2}).to_string();
        let signed = format!("t={at},v1={}", hex(&format!("{at}.{body}")));
        bare(&node, "services/github", &body, &[("stripe-signature", &signed)]).await
    };
    let linear = async |at: u64| {
        let body = json!({"webhookTimestamp": at * 1000}).to_string();
        let signed = hex(&body);
        let headers = [("linear-signature", &*signed), ("linear-delivery", "1"), ("linear-event", "Issue")];
        bare(&node, "services/github", &body, &headers).await
    };
    assert_eq!(stripe(now).await.ok(201), stripe(now + 1).await.ok(201));
    let started = linear(now).await.ok(200);
    assert!(started["started"] == true && started["runId"].is_string(), "{started}");
    assert_eq!(linear(now + 1).await.ok(200), started);
    stripe(now - 600).await.problem(401, "UNAUTHENTICATED");
}

#[tokio::test]
async fn a_declined_delivery_is_no_failure_for_gitlab_and_linear() {
    let node = shared().await;
    let document = json!({"name": "Declining", "concurrency": {"limit": 1, "onConflict": "reject"},
        "triggers": {"webhook": [{"id": "in", "secret": "TEST_HOOK"}]},
        "steps": [{"id": "hold", "wait": {"signal": "never"}}]});
    node.post("/workflows", &document.to_string()).await.ok(201);
    let signed = signature("s3cret", "{}").replace("sha256=", "");
    let linear = [("linear-signature", signed.as_str()), ("linear-event", "Issue")];
    let gitlab = [("x-gitlab-token", "s3cret"), ("x-gitlab-event", "Push Hook")];
    let check = async |code: &str| {
        let of_script = bare(&node, "declining/in", "{}", &gitlab[..1]).await.problem(409, code);
        for headers in [gitlab, linear] {
            let answer = bare(&node, "declining/in", "{}", &headers).await.ok(200);
            assert_eq!(answer, json!({"started": false, "reason": of_script["detail"]}));
        }
    };
    bare(&node, "declining/in", "{}", &gitlab).await.ok(201);
    check("CONCURRENCY_CONFLICT").await;
    node.post("/workflows/declining/pause", "").await.ok(200);
    check("INVALID_TRANSITION").await;
}

#[tokio::test]
async fn a_delivery_is_recognized_after_its_idempotency_key_has_expired() {
    let delivery = [("x-github-delivery", "three-days-old")];
    let node = shared().await;
    store_workflow(&node, "Late", "TEST_HOOK").await;
    let first = run_of(&node, &call(&node, "late/github", OPENED, &delivery).await).await;
    // Simulate an expired idempotency key with a second cluster, which has the ended run but not the key.
    let mut command = server(1, None);
    command.args(["--bootstrap", "--preset", "testing"]).env("ORC_SECRET_TEST_HOOK", "s3cret");
    let later = start(command).await;
    let node = later.client();
    store_workflow(&node, "Late", "TEST_HOOK").await;
    let copy = json!({"workflow": "late", "labels": first["labels"]});
    let copy = node.post("/runs?wait=20000", &copy.to_string()).await;
    let again = call(&node, "late/github", OPENED, &delivery).await;
    assert_eq!((&again.ok(201)["runId"], again.header("idempotent-replayed")), (&copy.ok(201)["id"], "true"));
}

#[tokio::test]
async fn a_large_delivery_starts_a_run_without_its_largest_fields() {
    let node = shared().await;
    store_workflow(&node, "Large Hook", "TEST_HOOK").await;
    store_filtered_workflow(&node, "Counting Hook", "TEST_HOOK", "size(trigger.body.commits) > 0").await;
    let files = vec!["x".repeat(1000); 1100];
    let body =
        json!({"action": "opened", "commits": files, "head": {"id": "abc", "added": files}}).to_string();
    let run = run_of(&node, &call(&node, "large-hook/github", &body, &[]).await).await;
    assert_eq!(run["trigger"]["body"], json!({"action": "opened", "head": {"id": "abc"}}));
    assert_eq!(run["trigger"]["omitted"], json!(["commits", "head.added"]));
    call(&node, "counting-hook/github", &body, &[]).await.problem(422, "VALIDATION_FAILED");
    call(&node, "large-hook/github", &json!(files).to_string(), &[]).await.problem(413, "PAYLOAD_TOO_LARGE");
}

#[tokio::test]
async fn long_integers_in_triggers_and_inputs_keep_their_digits() {
    let node = shared().await;
    store_filtered_workflow(&node, "Long Id", "TEST_HOOK", "true").await;
    let (body, expected) = (r#"{"id":12345678901234567890123}"#, json!({"id": "12345678901234567890123"}));
    let run = run_of(&node, &call(&node, "long-id/github", body, &[]).await).await;
    assert_eq!(run["trigger"]["body"], expected);
    let manual = format!(r#"{{"workflow":"long-id","inputs":{body},"trigger":{{"body":{body}}}}}"#);
    let run = run_of(&node, &node.post("/runs", &manual).await).await;
    assert_eq!((&run["inputs"], &run["trigger"]["body"]), (&expected, &expected));
}
