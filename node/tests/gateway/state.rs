//! Tests the transactions, versions, expiry and snapshots of state keys.

use reqwest::Method;
use serde_json::{Value, json};

use crate::node::{NodeClient, shared, until};

async fn set(node: &NodeClient, key: &str, value: Value) {
    node.put(&format!("/state/keys/{key}"), &json!({ "value": value }).to_string()).await.ok(200);
}

async fn value(node: &NodeClient, key: &str) -> Option<Value> {
    let read = node.read(&format!("/state/keys/{key}")).await;
    (read.status == 200).then(|| read.ok(200)["value"].clone())
}

#[tokio::test]
async fn a_transaction_is_atomic() {
    let node = shared().await;
    set(&node, "txn.a", json!(1)).await;
    let body = |version: u64| {
        json!({
            "compare": [{"key": "txn.a", "version": version}, {"key": "txn.none", "exists": false}],
            "ops": [{"op": "set", "key": "txn.b", "value": {"x": 1}}, {"op": "delete", "key": "txn.a"}],
        })
        .to_string()
    };
    node.post("/state/txn", &body(7)).await.problem(412, "STATE_VERSION_CONFLICT");
    assert_eq!((value(&node, "txn.a").await, value(&node, "txn.b").await), (Some(json!(1)), None));
    let written = node.post("/state/txn", &body(1)).await.ok(200);
    assert_eq!(written["versions"], json!({"txn.a": 2, "txn.b": 1}));
    assert_eq!((value(&node, "txn.a").await, value(&node, "txn.b").await), (None, Some(json!({"x": 1}))));
    for (ops, pointer) in [
        (json!([{"op": "set", "key": "txn.b"}]), "/ops/0/value"),
        (json!([{"op": "delete", "key": "txn.b", "value": 1}]), "/ops/0"),
        (json!([{"op": "delete", "key": "a..b"}]), "/ops/0/key"),
    ] {
        let refused = node.post("/state/txn", &json!({ "ops": ops }).to_string()).await;
        assert_eq!(refused.problem(422, "VALIDATION_FAILED")["errors"][0]["pointer"], pointer);
    }
    node.post("/state/txn", r#"{"ops": []}"#).await.problem(422, "VALIDATION_FAILED");
}

#[tokio::test]
async fn a_key_expires_and_an_earlier_version_can_be_restored() {
    let node = shared().await;
    let made = node.put("/state/keys/ttl.key", r#"{"value": 1, "ttl": "300ms"}"#).await.ok(200);
    assert!(made["expiresAt"].is_string(), "{made}");
    until(|| async { value(&node, "ttl.key").await.is_none().then_some(()) }).await;
    let back = node.post("/state/keys/ttl.key/versions/1/restore", "").await.ok(200);
    assert_eq!((&back["value"], &back["version"]), (&json!(1), &json!(3)), "version 2 is the deletion");
    let versions = node.read("/state/keys/ttl.key/versions").await.ok(200);
    assert_eq!(versions["items"][0]["restoredFrom"], "1");
    node.post("/state/keys/ttl.key/versions/2/restore", "").await.problem(422, "VALIDATION_FAILED");
    node.post("/state/keys/ttl.key/versions/9/restore", "").await.problem(404, "NOT_FOUND");
    set(&node, "ttl.key", json!({"a": 1, "b": [2]})).await;
    let diff = node.read("/state/keys/ttl.key/diff?from=3&to=4").await.ok(200);
    assert!(diff["diff"].as_str().is_some_and(|diff| diff.contains("-1\n+{")), "{diff}");
}

#[tokio::test]
async fn a_snapshot_is_compared_and_restored_whole_or_in_part() {
    let node = shared().await;
    set(&node, "snap.a", json!("old")).await;
    set(&node, "snap.b", json!("old")).await;
    let body = r#"{"name": "before-update", "metadata": {"description": "Before major update"}}"#;
    let made = node.post("/state/snapshots", body).await;
    let snapshot = made.ok(201);
    let id = snapshot["id"].as_str().expect("an id").to_owned();
    assert_eq!(made.header("location"), format!("/api/v1/state/snapshots/{id}"));
    node.post("/state/snapshots", body).await.problem(409, "INVALID_TRANSITION");
    set(&node, "snap.a", json!("new")).await;
    set(&node, "snap.c", json!("made since")).await;
    node.call(Method::DELETE, "/state/keys/snap.b", "").await.ok(200);

    let diff = node.read("/state/snapshots/before-update/diff?prefix=snap.").await.ok(200);
    let changes: Vec<(&Value, &Value)> =
        diff["items"].as_array().expect("a list").iter().map(|one| (&one["key"], &one["change"])).collect();
    let expected = [("snap.a", "changed"), ("snap.b", "removed"), ("snap.c", "added")];
    assert_eq!(json!(changes), json!(expected));
    let held = node.read(&format!("/state/snapshots/{id}/keys?prefix=snap.")).await.ok(200);
    let held: Vec<&Value> =
        held["items"].as_array().expect("a list").iter().map(|one| &one["value"]).collect();
    assert_eq!(json!(held), json!(["old", "old"]));

    let restore = |body: Value| {
        let (node, path) = (node.clone(), format!("/state/snapshots/{id}/restore"));
        async move { node.post(&path, &body.to_string()).await.ok(200) }
    };
    let dry = restore(json!({"prefix": "snap.", "dryRun": true})).await;
    assert_eq!((&dry["keys"], dry["changes"].as_array().map(Vec::len)), (&json!(3), Some(3)), "{dry}");
    assert_eq!(value(&node, "snap.a").await, Some(json!("new")), "a dry run changes nothing");
    assert_eq!(restore(json!({"prefix": "snap.a"})).await["keys"], 1);
    assert_eq!((value(&node, "snap.a").await, value(&node, "snap.b").await), (Some(json!("old")), None));
    assert_eq!(restore(json!({"prefix": "snap.", "keepNew": true})).await["keys"], 1);
    assert_eq!(value(&node, "snap.c").await, Some(json!("made since")));
    let versions = node.read("/state/keys/snap.b/versions").await.ok(200);
    assert_eq!(versions["items"][0]["restoredFrom"], json!(id));

    let exported = node.read(&format!("/state/export?prefix=snap.&snapshot={id}")).await;
    let lines: Vec<Value> =
        exported.text.lines().map(|line| serde_json::from_str(line).expect("a line of JSON")).collect();
    let keys: Vec<(&Value, &Value)> = lines.iter().map(|line| (&line["key"], &line["value"])).collect();
    assert_eq!(json!(keys), json!([["snap.a", "old"], ["snap.b", "old"]]));
    node.call(Method::DELETE, "/state/snapshots/before-update", "").await;
    node.read(&format!("/state/snapshots/{id}")).await.problem(404, "NOT_FOUND");
}

#[tokio::test]
async fn a_diff_shows_a_change_in_a_number_beyond_64_bits() {
    let node = shared().await;
    for last in [1, 2] {
        let body = format!(r#"{{"value": {{"n": [12345678901234567890123{last}]}}}}"#);
        assert!(node.put("/state/keys/diff.large", &body).await.status < 300);
    }
    let versions = node.read("/state/keys/diff.large/versions").await.ok(200)["items"].take();
    let query = format!("from={}&to={}", versions[1]["version"], versions[0]["version"]);
    let diff = node.read(&format!("/state/keys/diff.large/diff?{query}")).await.ok(200);
    let changed = "-    123456789012345678901231\n+    123456789012345678901232\n";
    assert!(
        diff["same"] == false && diff["diff"].as_str().is_some_and(|text| text.contains(changed)),
        "{diff}"
    );
}
