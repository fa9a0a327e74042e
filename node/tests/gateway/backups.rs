//! Uses the command line to back up a running node and to restore the backup as a new cluster.

use std::{
    path::Path,
    process::{Command, Output},
};

use serde_json::{Value, json};

use crate::node::{Answer, Node, coverage, server, start, until};

fn orc(arguments: &[&str]) -> Output {
    let mut command = Command::new(env!("CARGO_BIN_EXE_orc"));
    command.args(arguments).env_clear().envs(coverage()).output().expect("the binary starts")
}

#[track_caller]
fn check(arguments: &[&str], code: i32, on_stderr: &str) -> Output {
    let output = orc(arguments);
    let stderr = String::from_utf8_lossy(&output.stderr);
    assert_eq!(output.status.code(), Some(code), "orc {arguments:?}: {stderr}");
    assert!(stderr.contains(on_stderr), "orc {arguments:?}: {on_stderr:?} is not in {stderr}");
    output
}

fn document(output: &Output) -> Value {
    serde_json::from_slice(&output.stdout).expect("one JSON document")
}

fn names(folder: &Path) -> Vec<String> {
    let entries = std::fs::read_dir(folder).expect("a folder");
    let mut names: Vec<_> =
        entries.map(|entry| entry.expect("an entry").file_name().to_string_lossy().into_owned()).collect();
    names.sort();
    names
}

/// Starts a dedicated node and writes some state keys.
async fn node_with_keys(data: &Path) -> Node {
    let mut command = server(1, Some(data));
    command.arg("--bootstrap");
    let node = start(command).await;
    let api = node.client();
    for number in 0..50 {
        let body = json!({ "value": "x".repeat(10_000), "number": number }).to_string();
        api.put(&format!("/state/keys/backed.{number}"), &body).await;
    }
    api.put("/state/keys/backed.last", r#"{"value": "kept"}"#).await.ok(200);
    node
}

/// Generates text that compresses poorly.
fn noise(seed: u64, length: usize) -> String {
    let mut state = seed + 1;
    let mut letter = || {
        state = state.wrapping_mul(6_364_136_223_846_793_005).wrapping_add(1_442_695_040_888_963_407);
        char::from(b'!' + u8::try_from((state >> 33) % 58).expect("less than 58"))
    };
    (0..length).map(|_| letter()).collect()
}

#[tokio::test]
async fn a_backup_can_be_restored_as_a_new_cluster() {
    let folder = tempfile::tempdir().expect("a folder");
    let path = |name: &str| folder.path().join(name).to_string_lossy().into_owned();
    let node = node_with_keys(&folder.path().join("old")).await;
    let address = format!("http://{}", node.address);
    let file = path("orc.backup");
    let backup = ["--addr", &address, "cluster", "backup", &file, "-o", "json"];
    let written = document(&check(&backup, 0, ""));
    let old = node.client().read("/cluster").await.ok(200);
    assert_eq!(written["clusterId"], old["clusterId"]);
    assert_eq!(
        (&written["rev"], &written["stateHash"]),
        (&old["nodes"][0]["applied"], &old["nodes"][0]["stateHash"])
    );
    assert_eq!(written["bytes"], std::fs::metadata(&file).expect("a file").len());
    assert_eq!(names(folder.path()), ["old", "orc.backup"], "no temporary file is left");

    check(&backup, 2, "--yes");
    node.client().put("/state/keys/backed.later", r#"{"value": 1}"#).await.ok(200);
    let again = document(&check(&[&backup[..], &["--yes", "--stale"]].concat(), 0, ""));
    assert!(again["rev"].as_u64() > written["rev"].as_u64(), "{again}");
    check(&["--addr", &address, "cluster", "backup", &path("")], 2, "is a folder");
    check(&["--addr", &address, "cluster", "backup", &path("none/x")], 2, "none/x");

    check(&["cluster", "restore", &file, "--data-dir", &path("old")], 2, "is not empty");
    check(&["cluster", "restore", &path("nothing"), "--data-dir", &path("new")], 2, "nothing");
    let mut bytes = std::fs::read(&file).expect("a file");
    let middle = bytes.len() / 2;
    bytes[middle] ^= 1;
    std::fs::write(path("flipped"), &bytes).expect("written");
    check(&["cluster", "restore", &path("flipped"), "--data-dir", &path("new")], 74, "is damaged at");
    std::fs::write(path("short"), &bytes[..middle]).expect("written");
    check(&["cluster", "restore", &path("short"), "--data-dir", &path("new")], 74, "is cut off");
    assert!(!folder.path().join("new").exists(), "a failed restore leaves no folder");

    let restore = ["cluster", "restore", &file, "--data-dir", &path("new"), "--node-id", "4", "-o", "json"];
    let made = document(&check(&restore, 0, ""));
    assert_eq!((&made["rev"], &made["stateHash"]), (&again["rev"], &again["stateHash"]));
    drop(node);
    let new = start(server(4, Some(&folder.path().join("new")))).await;
    let cluster = new.client().read("/cluster").await.ok(200);
    assert_eq!((&cluster["clusterId"], &cluster["leader"]), (&made["newClusterId"], &json!("node-4")));
    assert_ne!(cluster["clusterId"], again["clusterId"]);
    let kept = new.client().read("/state/keys/backed.last").await.ok(200);
    assert_eq!((&kept["value"], &kept["version"]), (&json!("kept"), &json!(1)));
    let events = new.client().read("/events?since=0&limit=1").await.ok(200);
    assert_eq!(events["firstSeq"], 1, "the backup contains the history");
    assert_audit_shows_restore(&folder.path().join("new"), &old, &cluster).await;
    // The backup contains the addresses of the original node. The restored node must replace them with its
    // own.
    until(|| async {
        let cluster = new.client().read("/cluster").await.ok(200);
        cluster["nodes"][0]["httpAddr"].as_str().filter(|at| at.ends_with(&new.address)).map(drop)
    })
    .await;
    new.client().put("/state/keys/backed.last", r#"{"value": "goes on"}"#).await.ok(200);
}

async fn assert_audit_shows_restore(data: &Path, old: &Value, new: &Value) {
    let admin = crate::access::support::local_client(data);
    let [old, new] = [old, new].map(|cluster| cluster["clusterId"].as_str().expect("an id"));
    let page = admin.read(&format!("/access/log?what=cluster.restore&cluster={new}")).await.ok(200);
    let seq = page["items"][0]["seq"].as_u64().expect("the restore has a record");
    for query in [format!("?since={seq}&cluster={old}"), "?since=99999".into(), "/stream?since=99999".into()]
    {
        let answer = admin.read(&format!("/access/log{query}")).await;
        let hint = format!("--cluster {new} --since {}", seq - 1);
        assert!(answer.status == 409 && answer.text.contains(&hint), "{}", answer.text);
    }
}

#[tokio::test]
async fn a_backup_is_streamed_with_its_length_and_revision() {
    let folder = tempfile::tempdir().expect("a folder");
    let node = node_with_keys(&folder.path().join("data")).await;
    // Make the backup too large for the network buffers, so that a download stays in progress until the
    // client reads it.
    for number in 0..80 {
        let body = json!({ "value": noise(number, 240_000) }).to_string();
        node.client().put(&format!("/state/keys/noise.{number}"), &body).await.ok(200);
    }
    let answer = node.client().get("/api/v1/cluster/backup").await;
    assert_eq!(answer.status(), 200);
    let header = |name: &str| answer.headers()[name].to_str().expect("ASCII").to_owned();
    let (rev, length) = (header("orc-index"), header("content-length"));
    assert_eq!(header("content-type"), "application/octet-stream");
    assert_eq!(header("content-disposition"), format!("attachment; filename=\"orc-{rev}.backup\""));
    // While two downloads are in progress, a third is refused.
    let second = node.client().get("/api/v1/cluster/backup").await;
    let third = Answer::of(node.client().get("/api/v1/cluster/backup").await).await;
    third.problem(429, "LIMIT_EXCEEDED");
    assert_eq!(third.header("retry-after"), "5");
    let bytes = answer.bytes().await.expect("the whole backup arrives");
    assert_eq!(bytes.len().to_string(), length);
    drop(second);
    until(|| async {
        names(&folder.path().join("data/group-0"))
            .iter()
            .all(|name| !name.starts_with("backup-"))
            .then_some(())
    })
    .await;
    let wrong = node.client().read("/cluster/backup?consistency=maybe").await;
    wrong.problem(400, "BAD_REQUEST");
    let client = orc_client::Client::builder().nodes([&node.address]).build().expect("a node");
    let mut backup = client.cluster().backup().await.expect("the backup starts with a request of its own");
    let mut file = Vec::new();
    assert_eq!(backup.write_to(&mut file).await.expect("the whole backup arrives"), backup.size());
    assert_eq!(file.len() as u64, backup.size());
    assert!(backup.rev() >= rev.parse::<u64>().expect("a log index"));
}
