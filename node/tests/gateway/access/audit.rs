//! The audit: its records and filters, its stream, and who may see its events.

use reqwest::{Method, Response};
use serde_json::{Value, json};

use super::{
    limits::store_and_start,
    support::Secured,
    workers::{id_of, register},
};
use crate::{
    driver::{ended, start_run},
    node::{NodeClient, WAIT_TIMEOUT, until},
};

async fn items(node: &NodeClient, path: &str) -> Vec<Value> {
    node.read(path).await.ok(200)["items"].as_array().expect("a list").clone()
}

async fn post(node: &NodeClient, kind: &str) {
    node.post("/events", &json!({ "type": kind }).to_string()).await.ok(202);
}

/// Reads a stream up to the event with this subject.
async fn read_until(stream: &mut Response, subject: &str) -> Vec<Value> {
    let mut text = String::new();
    while !(text.contains(&format!(r#""subject":"{subject}""#)) && text.ends_with("\n\n")) {
        let chunk = tokio::time::timeout(WAIT_TIMEOUT, stream.chunk()).await.expect("the event arrives");
        text.push_str(&String::from_utf8_lossy(&chunk.expect("a piece").expect("the stream is open")));
    }
    text.lines().filter_map(|line| serde_json::from_str(line.strip_prefix("data: ")?).ok()).collect()
}

#[tokio::test]
async fn the_audit_says_who_did_what_and_can_be_filtered() {
    let cluster = Secured::start(1).await;
    let token = cluster.token("ann", &["developer"]).await;
    let (ann, admin) = (cluster.http(0, &token), cluster.admin(0));
    let run = start_run(&ann, &json!({"name": "Nap", "steps": [{"id": "nap", "delay": "1h"}]})).await;
    ann.post(&format!("/runs/{run}/resume"), "").await.problem(409, "INVALID_TRANSITION");
    post(&ann, "built").await;
    cluster.revoke(&token).await;

    let start = items(&admin, "/access/log?name=ann").await.remove(0);
    let created = items(&admin, &format!("/runs/{run}/events")).await.remove(0);
    assert_eq!(
        (&start["type"], &start["subject"], &start["rev"]),
        (&json!("access.did"), &json!(run), &created["rev"])
    );
    assert!(start["data"]["token"] == token[5..15] && start["data"]["requestId"].is_string(), "{start}");
    let (seq, at) = (&start["seq"], start["at"].as_str().expect("a time"));
    for (query, expected) in [
        (format!("name=ann&from={at}"), json!(["run.start", "event.post"])),
        (format!("name=ann&until={at}"), json!([])),
        (format!("name=ann&since={seq}"), json!(["event.post"])),
        (format!("before={seq}&sort=-seq&limit=1"), json!(["token.create"])),
        (format!("subject={}", &token[5..15]), json!(["token.create", "token.revoke"])),
        ("what=run.*,*.revoke&sort=-seq".into(), json!(["token.revoke", "run.start"])),
        ("what=audit.read&name=admin&limit=1".into(), json!(["audit.read"])),
        (format!("since={}", u64::MAX), json!([])),
    ] {
        let found = items(&admin, &format!("/access/log?{query}")).await;
        assert_eq!(
            found.iter().map(|record| record["data"]["what"].clone()).collect::<Value>(),
            expected,
            "{query}"
        );
    }
    admin.read("/access/log?from=yesterday").await.problem(400, "BAD_REQUEST");
}

#[tokio::test]
async fn only_admins_see_audit_events_and_no_workflow_receives_them() {
    let cluster = Secured::start(1).await;
    let (olga, admin) = (cluster.http(0, &cluster.token("olga", &["operator"]).await), cluster.admin(0));
    let mut stream = olga.get("/api/v1/events/stream?types=access.*&since=0").await;
    let listener = json!({"name": "listener", "triggers": {"event": {"type": "access.*"}}, "steps": [{"id": "nap", "delay": "1h"}]});
    olga.post("/workflows", &listener.to_string()).await.ok(201);
    let wait = json!({"id": "wait", "wait": {"event": "access.*", "since": "run"}});
    let run = start_run(&olga, &json!({"name": "Waits", "steps": [wait]})).await;
    post(&olga, "built").await;
    post(&olga, "access.granted").await;

    assert_eq!(ended(&olga, &run).await["outputs"]["type"], "access.granted");
    let started = until(|| async {
        Some(items(&olga, "/runs?workflow=listener").await.len()).filter(|count| *count > 0)
    });
    assert_eq!(started.await, 1);
    assert_eq!(read_until(&mut stream, "access.granted").await.len(), 1);
    for list in ["/events?sort=seq", "/events?sort=-seq", &format!("/runs/{run}/events?sort=seq")] {
        assert_eq!(items(&olga, &format!("{list}&types=access.*")).await.len(), 1, "{list}");
    }
    let single = format!("/events/{}", items(&admin, "/events?types=access.did").await[0]["seq"]);
    admin.read(&single).await.ok(200);
    olga.read(&single).await.problem(404, "NOT_FOUND");
    assert!(items(&admin, "/access/log").await.iter().all(|record| record["type"] != "access.granted"));
}

#[tokio::test]
async fn a_stream_resumes_on_another_node_after_the_events_are_gone() {
    let cluster = Secured::start_with(2, |node| {
        node.args(["--set", "events.count=1000"]);
    })
    .await;
    let (first, second, path) =
        (cluster.admin(0), cluster.admin(1), "/api/v1/access/log/stream?what=event.post");
    let mut stream = first.get(path).await;
    post(&first, "start").await;
    let seen = read_until(&mut stream, "start").await[0]["seq"].to_string();
    let mut expected: Vec<_> = (0..140).map(|number| format!("missed.{number}")).collect();
    futures::future::join_all(expected.iter().map(|kind| post(&first, kind))).await;
    let steps: Vec<_> =
        (0..250).map(|number| json!({"id": format!("s{number}"), "emit": {"type": "noise"}})).collect();
    until(|| async {
        start_run(&first, &json!({"name": "Noise", "steps": steps})).await;
        (second.read(&format!("/events?since={seen}")).await.status == 410).then_some(())
    })
    .await;

    let mut stream =
        second.request(Method::GET, path).header("last-event-id", seen).send().await.expect("a stream");
    post(&first, "new").await;
    let records = read_until(&mut stream, "new").await;
    assert!(records.is_sorted_by_key(|record| record["seq"].as_u64()));
    let mut subjects: Vec<_> = records.iter().filter_map(|record| record["subject"].as_str()).collect();
    expected.push("new".into());
    subjects.sort_unstable();
    expected.sort_unstable();
    assert_eq!(subjects, expected);
}

#[tokio::test]
async fn an_edited_rerun_is_shown_as_edited_and_gets_no_limited_secret() {
    let cluster = Secured::start(1).await;
    let admin = cluster.admin(0);
    let stored = admin.put("/secrets/PROD", r#"{"value":"dummy-prod-value","workflows":["web"]}"#).await;
    assert!(stored.status < 300, "{}", stored.text);
    let steps = json!([{ "id": "ship", "action": "a", "retry": 1 }]);
    let mut run = store_and_start(&admin, json!({ "id": "web", "name": "Web", "steps": steps })).await;
    admin.post(&format!("/runs/{run}/terminate"), "").await.ok(200);
    register(&admin).await;
    for body in [r#"{"fromStep":"ship","stepInput":{"t":"${{ secrets.PROD }}"}}"#, "{}"] {
        run = id_of(&admin.post(&format!("/runs/{run}/rerun"), body).await.ok(201));
        let view = until(|| async {
            assert!(
                !admin
                    .post("/components/w/poll", r#"{"wait":10}"#)
                    .await
                    .ok(200)
                    .to_string()
                    .contains("dummy")
            );
            Some(admin.read(&format!("/runs/{run}")).await.ok(200)).filter(|view| view["status"] == "failed")
        })
        .await;
        assert_eq!([&view["error"]["code"], &view["labels"]["orc.edited"]], ["SECRET_MISSING", "ship"]);
        let record = items(&admin, &format!("/access/log?subject={run}")).await.remove(0);
        assert_eq!(record["data"]["changed"], json!(["ship"]));
    }
}

#[tokio::test]
async fn a_transaction_cannot_hide_the_change_of_a_budget() {
    let cluster = Secured::start(1).await;
    let admin = cluster.admin(0);
    let ops = ["a", "orc.budget.workflow.web"].map(|key| json!({ "op": "set", "key": key, "value": {} }));
    admin.post("/state/txn", &json!({ "ops": ops }).to_string()).await.ok(200);
    let record = items(&admin, "/access/log?what=state.*").await.remove(0);
    assert_eq!(record["data"]["changed"], json!(["orc.budget.workflow.web"]));
    assert!(record["data"]["requestId"].is_string(), "{record}");
}
