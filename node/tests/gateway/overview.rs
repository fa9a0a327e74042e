//! Tests the figures that describe a cluster at work: its activity, and the load of components and nodes.

use serde_json::{Value, json};

use crate::{
    access::support::Secured,
    lists::{dedicated_node, run},
    logs::polled,
    node::{NodeClient, until},
};

/// Runs a workflow with one task, which the component `counted` completes or fails.
async fn execute(node: &NodeClient, verb: &str, mut result: Value) {
    let body = json!({"definition": {"name": "counted", "steps": [{"id": "a", "action": "count"}]}});
    node.post("/runs", &body.to_string()).await.ok(201);
    let (task, token) = polled(node, "counted", "count").await;
    result["token"] = token.into();
    node.post(&format!("/tasks/{task}/{verb}"), &result.to_string()).await.ok(200);
}

#[tokio::test]
async fn ended_runs_and_attempts_are_counted() {
    let process = dedicated_node().await;
    let node = process.client();
    execute(&node, "complete", json!({})).await;
    execute(&node, "complete", json!({})).await;
    execute(&node, "fail", json!({"error": {"code": "X", "message": "x", "retryable": false}})).await;
    let idle = run(&node, "idle", json!({})).await;
    node.post(&format!("/runs/{idle}/cancel"), "").await.ok(200);

    for (window, bucket_ms) in [("1h", 60_000), ("24h", 900_000)] {
        let (activity, sums) = until(|| async {
            let activity = node.read(&format!("/activity?window={window}")).await.ok(200);
            let buckets = activity["buckets"].as_array()?;
            let sum = |name| buckets.iter().filter_map(|bucket| bucket[name].as_u64()).sum::<u64>();
            let sums = ["completed", "failed", "cancelled", "attempts"].map(sum);
            (sums[..3].iter().sum::<u64>() >= 4).then_some((activity, sums))
        })
        .await;
        assert_eq!((sums, &activity["bucketMs"]), ([2, 1, 1, 3], &json!(bucket_ms)));
        assert!(activity["buckets"][0]["at"].as_str() <= activity["since"].as_str(), "{activity}");
        let buckets = activity["buckets"].as_array().expect("a list");
        assert!(buckets.len() < 10, "there are no buckets before the node's start: {activity}");
        assert!(buckets.iter().all(|bucket| bucket["queueWaitMs"].is_null() == (bucket["attempts"] == 0)));
    }
    let worker = node.read("/components/counted").await.ok(200);
    assert_eq!((&worker["attemptsCompleted"], &worker["attemptsFailed"]), (&json!(2), &json!(1)));
    node.read("/activity?window=7d").await.problem(400, "BAD_REQUEST");
}

#[tokio::test]
async fn a_called_workflow_does_not_count_as_a_run() {
    let process = dedicated_node().await;
    let node = process.client();
    let called = json!({"name": "called", "steps": [{"id": "a", "type": "condition", "condition": "true"}]});
    node.post("/workflows", &called.to_string()).await.ok(201);
    let steps =
        json!([{"id": "call", "workflow": "called"}, {"id": "a", "action": "count", "needs": ["call"]}]);
    node.post("/runs", &json!({"definition": {"name": "caller", "steps": steps}}).to_string()).await.ok(201);
    let (task, token) = polled(&node, "counted", "count").await;
    let failure = json!({"token": token, "error": {"code": "X", "message": "x", "retryable": false}});
    node.post(&format!("/tasks/{task}/fail"), &failure.to_string()).await.ok(200);
    let sums = until(|| async {
        let activity = node.read("/activity?window=1h").await.ok(200);
        let buckets = activity["buckets"].as_array()?;
        let sum = |name| buckets.iter().filter_map(|bucket| bucket[name].as_u64()).sum::<u64>();
        (sum("failed") > 0).then(|| ["completed", "failed"].map(sum))
    });
    assert_eq!(sums.await, [0, 1]);
}

#[tokio::test]
async fn every_node_shows_the_load_of_components_and_nodes() {
    let cluster = Secured::start(2).await;
    let (host, other) = (cluster.admin(0), cluster.admin(1));
    for action in ["taken", "waiting"] {
        host.post("/tasks", &json!({"name": "t", "action": action}).to_string()).await.ok(201);
    }
    let (task, token) = polled(&host, "busy", "taken").await;
    host.put("/components/away", "{}").await.ok(200);
    host.post("/components/away/messages", r#"{"type":"note","durable":true}"#).await.ok(202);

    let both = until(|| async {
        let items = other.read("/components").await.ok(200)["items"].take();
        items[1]["lastHeartbeatAt"].is_string().then_some(items)
    })
    .await;
    assert_eq!((&both[0]["messagesQueued"], &both[1]["messagesQueued"]), (&json!(1), &json!(0)));
    assert!(
        both[0]["lastHeartbeatAt"].is_null() && both[0]["messagesQueuedMax"].as_u64() > Some(1),
        "{both}"
    );

    let tasks_of = async |component: &str| {
        other.read(&format!("/tasks?component={component}&fields=id")).await.ok(200)["items"].take()
    };
    assert_eq!((tasks_of("busy").await, tasks_of("away").await), (json!([{"id": task}]), json!([])));
    host.post(&format!("/tasks/{task}/complete"), &json!({"token": token}).to_string()).await.ok(200);
    assert_eq!(tasks_of("busy").await, json!([{"id": task}]), "an ended task keeps its last component");

    let nodes = until(|| async {
        let items = other.read("/cluster/nodes").await.ok(200)["items"].take();
        items
            .as_array()?
            .iter()
            .all(|node| node["diskFreeBytes"].is_u64() && node["term"].is_u64())
            .then_some(items)
    })
    .await;
    assert!(nodes[0]["roundTripMs"].is_number() && nodes[1]["roundTripMs"].is_null(), "{nodes}");
    assert!(nodes[0]["diskFreeBytes"].as_u64() <= nodes[0]["diskTotalBytes"].as_u64(), "{nodes}");
    assert_eq!(nodes[0]["voter"], true);
    assert_eq!(nodes[1]["leader"], "node-1");
}
