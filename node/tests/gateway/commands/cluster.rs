//! Tests the commands for the cluster's nodes, settings and health.

use std::process::{Command, Stdio};

use serde_json::json;

use super::{
    RunningCommand, UNREACHABLE, assert_contains, dedicated_node, json, orc, orc_with_stdin, refused,
};
use crate::node::{Node, NodeClient, shared, until};

#[tokio::test]
async fn cluster_status_shows_nodes_and_fault_tolerance() {
    let node = shared().await;
    let output = orc(&node, &["cluster", "status"]).await;
    for part in
        ["1/1 voters up", "leader node-1", "seen by node-1", "STATE HASH", "Cannot lose another node."]
    {
        assert!(output.contains(part), "{part:?} is not in {output}");
    }
    assert!(!output.contains("PEER"), "{output}");
    let wide = orc(&node, &["cluster", "status", "-o", "wide"]).await;
    assert!(wide.contains("PEER") && wide.contains(node.base.trim_start_matches("http://")), "{wide}");
    let document = json(&node, &["cluster", "status"]).await;
    assert_eq!((&document["leader"], &document["nodes"][0]["role"]), (&json!("node-1"), &json!("leader")));
    assert_eq!(orc(&node, &["cluster", "status", "-q"]).await, "node-1");
    let made = json(&node, &["cluster", "snapshot"]).await;
    assert!(made["snapshot"].as_u64().is_some_and(|index| index > 0), "{made}");
    assert!(orc(&node, &["cluster", "snapshot"]).await.starts_with("A snapshot at log index "));
}

#[tokio::test]
async fn a_learner_that_is_down_does_not_count_as_a_voter() {
    let process = dedicated_node().await;
    let node = process.client();
    let peer = node.read("/cluster/nodes/node-1").await.ok(200)["peerAddr"].take();
    // The second node listens on another address than it advertises.
    let mut command = Command::new(env!("CARGO_BIN_EXE_orc"));
    command.args(["server", "--node-id", "2", "--exit-with-stdin", "--listen", "127.0.0.1:0"]);
    command.args(["--set=disk.low-percent=0", "--set=disk.low-bytes=0", "--set=disk.full-percent=0"]);
    command.arg("--peer-listen=127.0.0.3:0").stdin(Stdio::piped()).stderr(crate::leak_check::log());
    command.args(["--preset", "testing", "--advertise", "127.0.0.2", "--join", peer.as_str().unwrap()]);
    let child = command.stdout(Stdio::null()).spawn().unwrap();
    let _learner = Node { address: String::new(), child, _stdin: None };
    until(|| async { (node.read("/cluster").await.ok(200)["nodes"][1]["role"] == "down").then_some(()) })
        .await;

    let headline = "1/1 voters up, 1 needed · without a vote: node-2";
    assert_contains(&orc(&node, &["cluster", "status"]).await, &[headline, "Cannot lose another node."]);
    assert_contains(&orc(&node, &["status"]).await, &[headline]);
    assert_eq!(json(&node, &["cluster", "status"]).await["learners"], json!(["node-2"]));
    let metrics = node.get("/metrics").await.text().await.unwrap();
    assert_contains(&metrics, &["\norc_raft_voters 1\n", "\norc_raft_is_voter 1\n"]);

    let folder = tempfile::tempdir().unwrap();
    let worker = RunningCommand::new(
        &node,
        &["worker", "--allow", "run", "--workspaces", folder.path().to_str().unwrap()],
    );
    let upload = "name: upload\nsteps:\n- {id: build, run: touch out, artifacts: {out: [out]}}\n";
    orc_with_stdin(&node, upload, &["run", "-", "--watch"]).await;
    worker.interrupt().await;
    worker.end().await;
}

#[tokio::test]
async fn an_unknown_node_cannot_be_promoted_or_removed() {
    let node = shared().await;
    let output = refused(&node, 5, &["cluster", "promote", "node-9"]).await;
    assert!(output.contains("node-9"), "{output}");
    let output = refused(&node, 2, &["cluster", "remove", "node-9"]).await;
    assert!(output.contains("Remove node-9 for good?") && output.contains("--yes"), "{output}");
    refused(&node, 5, &["cluster", "remove", "node-9", "--yes"]).await;
}

#[tokio::test]
async fn adding_a_node_prints_the_command_that_starts_it() {
    let node = shared().await;
    let output = orc(&node, &["cluster", "add"]).await;
    assert!(
        output.starts_with("orc server --node-id 2 ") && output.contains(" --join 127.0.0.1:"),
        "{output}"
    );
    let known = ["cluster", "add", "node-9", "--peer", "10.0.0.9:7520", "--http", "10.0.0.9:7420"];
    let output = json(&node, &known).await;
    let command = output["command"].as_str().expect("a command");
    assert!(command.contains("--node-id 9 ") && command.contains("--listen 10.0.0.9:7420"), "{command}");
    let member = json(&node, &["cluster", "add", "node-1"]).await;
    assert_eq!(member, json!({"voters": ["node-1"], "learners": []}));
    refused(&node, 2, &["cluster", "add", "me"]).await;
}

#[tokio::test]
async fn leadership_stays_if_there_is_no_other_voter() {
    let node = shared().await;
    for (to, code, part) in [
        (None, 6, "there is no other voter"),
        (Some("node-1"), 6, "node-1 leads already"),
        (Some("node-9"), 5, "node-9 is not a member"),
        (Some("me"), 2, "`me` is not a node such as node-3"),
    ] {
        let to = to.map(|to| ["--to", to]);
        let arguments = ["cluster", "transfer-leader"].into_iter().chain(to.into_iter().flatten());
        let output = refused(&node, code, &arguments.collect::<Vec<_>>()).await;
        assert!(output.contains(part), "{output}");
    }
    assert_eq!(orc(&node, &["cluster", "status", "-q"]).await, "node-1");
}

#[tokio::test]
async fn settings_are_shown_and_changed_and_a_wrong_one_changes_nothing() {
    let process = dedicated_node().await;
    let node = process.client();
    let shown = json(&node, &["cluster", "config"]).await;
    assert_eq!(
        (&shown["maxConcurrentTasks"], &shown["state"]["enableVersioning"]),
        (&json!(10), &json!(true))
    );
    let yaml = orc(&node, &["cluster", "config", "-o", "yaml"]).await;
    assert!(yaml.contains("maxConcurrentTasks: 10"), "{yaml}");

    let set = ["cluster", "config", "--set", "maxConcurrentTasks=200", "--set", "state.maxVersions=20"];
    let set = [&set[..], &["--set", "state.maxSnapshots=70", "--set", "retryDelay=2s"]].concat();
    let answered = json(&node, &set).await;
    let shown = json(&node, &["cluster", "config"]).await;
    assert_eq!(shown["maxConcurrentTasks"], 200, "{answered}");
    assert_eq!((&shown["state"]["maxVersions"], &shown["state"]["maxSnapshots"]), (&json!(20), &json!(70)));
    assert_eq!(shown["retryDelay"], 2_000);
    let file = r#"{"maxConcurrentTasks": 5, "state": {"maxVersions": 3}}"#;
    orc_with_stdin(&node, file, &["cluster", "config", "-", "--set", "state.maxVersions=4"]).await;
    let shown = json(&node, &["cluster", "config"]).await;
    assert_eq!((&shown["maxConcurrentTasks"], &shown["state"]["maxVersions"]), (&json!(5), &json!(4)));

    let output = refused(&node, 2, &["cluster", "config", "--set", "maxConcurentTasks=1"]).await;
    assert!(output.contains("did you mean `maxConcurrentTasks`?"), "{output}");
    let wrong = ["cluster", "config", "--set", "maxConcurrentTasks=9", "--set", "state.maxVersions=many"];
    let output = refused(&node, 2, &wrong).await;
    assert!(output.contains("/state/maxVersions") && output.contains("whole number"), "{output}");
    refused(&node, 2, &["cluster", "config", "--set", "maxConcurrentTasks"]).await;
    refused(&node, 2, &["cluster", "config", "/no/such/settings.json"]).await;
    let folder = tempfile::tempdir().expect("a folder");
    let file = folder.path().join("settings.json");
    for (text, part) in [("[1]", "must be a JSON object"), ("{", "settings.json: ")] {
        std::fs::write(&file, text).expect("the file can be written");
        let output = refused(&node, 2, &["cluster", "config", file.to_str().expect("UTF-8")]).await;
        assert!(output.contains(part), "{output}");
    }
    assert_eq!(json(&node, &["cluster", "config"]).await, shown, "no part of the request is applied");
}

#[tokio::test]
async fn system_status_shows_the_active_work() {
    let node = shared().await;
    orc(&node, &["task", "backlog", "pause", "status/paused"]).await;
    let output = orc(&node, &["status"]).await;
    for part in [
        "System      ",
        "ok, up ",
        "Runs        ",
        "Tasks       ",
        "Components  ",
        "State       ",
        "Paused      ",
    ] {
        assert!(output.contains(part), "{part:?} is not in {output}");
    }
    assert!(output.contains("status/paused") && output.contains("leader node-1"), "{output}");
    orc(&node, &["task", "backlog", "resume", "status/paused"]).await;
    let document = json(&node, &["status"]).await;
    assert_eq!((&document["healthy"], &document["initialized"]), (&json!(true), &json!(true)));
    assert!(document["components"]["stateManager"]["rev"].is_u64(), "{document}");
    assert_eq!(orc(&node, &["status", "-o", "name"]).await, "healthy");
    assert_eq!(orc(&node, &["healthcheck"]).await, "", "a healthy node prints nothing");
}

#[tokio::test]
async fn a_watched_status_has_a_line_for_each_change() {
    let process = dedicated_node().await;
    let node = process.client();
    let mut cluster = RunningCommand::new(&node, &["cluster", "status", "-w"]);
    let line = cluster.line().await;
    assert!(line.starts_with("term ") && line.contains("node-1 leader"), "{line}");
    let mut people = RunningCommand::new(&node, &["status", "--watch"]);
    let mut programs = RunningCommand::new(&node, &["status", "--watch", "-o", "jsonl"]);
    let line = people.line().await;
    assert!(line.starts_with("healthy · runs 0 active 0 queued · tasks 0 running 0 queued"), "{line}");
    assert_eq!(programs.json().await["components"]["taskScheduler"]["queuedTasks"], 0);
    node.post("/tasks", r#"{"name": "waits", "action": "nobody"}"#).await.ok(201);
    let line = people.line().await;
    assert!(line.contains("tasks 0 running 1 queued"), "{line}");
    assert_eq!(programs.json().await["components"]["taskScheduler"]["queuedTasks"], 1);
    for following in [cluster, people, programs] {
        following.stop().await;
    }
}

#[tokio::test]
async fn an_unreachable_cluster_is_reported() {
    let unreachable = NodeClient::at(UNREACHABLE);
    for arguments in [
        &["cluster", "status"][..],
        &["cluster", "status", "--watch"],
        &["cluster", "config"],
        &["cluster", "snapshot"],
        &["status", "--watch"],
    ] {
        let output = refused(&unreachable, 7, &[arguments, &["--timeout", "1s"]].concat()).await;
        assert!(output.contains("error[UNREACHABLE]"), "orc {arguments:?}: {output}");
    }
    let output = refused(&unreachable, 1, &["healthcheck"]).await;
    assert!(output.contains("error[NOT_READY]: 127.0.0.1:1"), "{output}");
}
