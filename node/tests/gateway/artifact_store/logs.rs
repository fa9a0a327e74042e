//! Task logs in the artifact store: they outlive their node, and each loss is reported.

use std::fs;

use orc_client::{TaskCtx, TaskError, Worker};
use serde_json::{Value, json};

use super::{Fixture, node};
use crate::{
    driver::start_run,
    logs::{polled, post_lines},
    node::until,
};

impl Fixture {
    async fn log(&self, text: &str) {
        let (token, line) = (self.task["token"].as_u64().expect("a token"), json!({ "text": text }));
        assert_eq!(post_lines(&self.api(), self.task_id(), token, &line.to_string()).await.status, 204);
    }

    /// Logs numbered lines of 1,000 bytes, and returns them.
    async fn flood(&self, numbers: std::ops::Range<usize>) -> String {
        let (api, token) = (self.api(), self.task["token"].as_u64().expect("a token"));
        let lines: Vec<String> = numbers.map(|number| format!("{number:01000}")).collect();
        for batch in lines.chunks(500) {
            let body: Vec<String> = batch.iter().map(|text| json!({ "text": text }).to_string()).collect();
            assert_eq!(post_lines(&api, self.task_id(), token, &body.join("\n")).await.status, 204);
        }
        lines.join("\n") + "\n"
    }

    async fn until_stored(&self) {
        until(|| async { (self.client.cluster().artifact_counts().await.ok()?.files > 0).then_some(()) })
            .await;
    }

    async fn lines(&self) -> String {
        self.orc(&["logs", &self.run, "-q"]).await
    }

    /// Kills the only node, and starts it again without these folders.
    async fn restart_without(&mut self, folders: &[&str]) {
        self.nodes.clear();
        for name in folders {
            fs::remove_dir_all(self.folder.path().join("1").join(name)).expect("the folder exists");
        }
        self.nodes.push(node(self.folder.path(), 1, &[]).await);
    }
}

#[tokio::test]
async fn logs_outlive_a_dead_node_and_its_removal() {
    let mut fixture = Fixture::new(3, &[]).await;
    fixture.log("the-line").await;
    fixture.until_stored().await;
    fixture.nodes.remove(0);
    assert_eq!(fixture.lines().await, "the-line\n");
    fixture.orc(&["cluster", "remove", "1", "--yes", "--timeout=3m"]).await;
    assert!(fixture.lines().await.contains("the-line\n"));
}

#[tokio::test]
async fn a_restore_asks_for_the_files_of_logs() {
    let fixture = Fixture::new(1, &[]).await;
    fixture.log("the-line").await;
    fixture.until_stored().await;
    fixture.orc(&["cluster", "backup", "file"]).await;
    let restored = fixture.try_orc(&["cluster", "restore", "file", "--data-dir=new/1"]).await;
    let hints = String::from_utf8(restored.stderr).unwrap();
    assert!(hints.contains("first copy the old nodes' files"), "{hints}");
}

#[tokio::test]
async fn a_removed_node_hands_over_its_newest_lines() {
    let mut fixture = Fixture::new(3, &[]).await;
    fixture.log("the-line").await;
    fixture.remove_oldest(1, &[]).await;
    assert_eq!(fixture.lines().await, "the-line\n");
}

#[tokio::test]
async fn a_long_log_is_stored_compressed_and_outlives_its_node() {
    let mut fixture = Fixture::new(3, &[]).await;
    let lines = fixture.flood(0..11_000).await;
    fixture.remove_oldest(1, &[]).await;
    assert!(fixture.lines().await == lines);
    let bytes: u64 = fixture.files(2).iter().flat_map(fs::metadata).map(|file| file.len()).sum();
    assert!((1..4 << 20).contains(&bytes), "{bytes}");
}

#[tokio::test]
async fn the_store_drops_the_middle_of_a_long_step_too() {
    let mut fixture = Fixture::new(3, &["--set=task-logs.bytes-per-step=256KiB"]).await;
    let first = fixture.flood(0..1_000).await;
    fixture.until_stored().await;
    let last = fixture.flood(1_000..4_000).await;
    fixture.remove_oldest(1, &[]).await;
    let lines = fixture.lines().await;
    let notice = format!("\n{} lines were dropped here", 4_001 - lines.lines().count());
    assert!(
        lines.starts_with(&first[..100_000])
            && lines.ends_with(&last[2_900_000..])
            && lines.contains(&notice)
    );
}

#[tokio::test]
async fn logs_stay_plain_under_the_rules_of_an_older_release() {
    let fixture = Fixture::new(1, &["--set=rules=5"]).await;
    let lines = fixture.flood(0..1_000).await;
    let files = || fs::read_dir(fixture.folder.path().join("1/logs")).expect("the folder").flatten();
    let plain_bytes =
        || files().flat_map(|file| fs::read_to_string(file.path())).map(|text| text.len()).sum::<usize>();
    until(|| async { (plain_bytes() > lines.len()).then_some(()) }).await;
}

#[tokio::test]
async fn a_wiped_folder_is_read_from_the_store_and_a_restore_reports_the_loss() {
    let mut fixture = Fixture::new(1, &[]).await;
    fixture.log("the-line").await;
    fixture.until_stored().await;
    fixture.restart_without(&["logs"]).await;
    assert_eq!(fixture.lines().await.matches("the-line").count(), 1);
    fixture.orc(&["cluster", "backup", "file"]).await;
    fixture.orc(&["cluster", "restore", "file", "--data-dir=new/1"]).await;
    fixture.nodes = vec![node(&fixture.folder.path().join("new"), 1, &[]).await];
    let lines = fixture.lines().await;
    assert!(lines.contains("lines were lost here") && !lines.contains("the-line"), "{lines}");
}

#[tokio::test]
async fn lines_that_were_never_stored_are_reported_once() {
    let mut fixture = Fixture::new(1, &["--set=artifacts.bytes-per-node=0"]).await;
    fixture.log("the-line").await;
    assert_eq!(fixture.lines().await, "the-line\n");
    fixture.restart_without(&["logs"]).await;
    assert!(fixture.lines().await.starts_with("lines may be lost here: node-1"));
    let (api, path) = (fixture.api(), format!("/runs/{}/logs", fixture.run));
    let next = api.read(&path).await.ok(200)["next"].take();
    let rest = api.read(&format!("{path}?from={}", next.as_str().expect("a cursor"))).await.ok(200);
    assert_eq!(rest["items"], json!([]));
}

#[tokio::test]
async fn a_worker_that_leaves_a_dead_node_gets_a_notice_without_an_open_bundle() {
    let mut fixture = Fixture::new(3, &[]).await;
    let nodes = orc_client::Client::builder().nodes(fixture.nodes.iter().map(|node| &node.address));
    let (begun, mut has_begun) = tokio::sync::watch::channel(false);
    let worker =
        Worker::new(nodes.build().expect("a client")).id("mover").task_fn("hang", move |_, _: Value| {
            begun.send_replace(true);
            std::future::pending::<Result<Value, TaskError>>()
        });
    tokio::spawn(worker.run(std::future::pending()));
    let api = fixture.api();
    let run = start_run(&api, &json!({ "name": "hangs", "steps": [{ "action": "hang" }] })).await;
    has_begun.changed().await.expect("the worker runs");
    let component = api.read("/components/mover").await.text;
    let home = (1..=3).position(|id| component.contains(&format!("node-{id}"))).expect("a session");
    fixture.nodes.remove(home);
    let (api, path) = (fixture.api(), format!("/runs/{run}/logs"));
    until(|| async { api.read(&path).await.text.contains("the worker lost its connection").then_some(()) })
        .await;
}

#[tokio::test]
async fn many_logs_share_their_files_and_silent_tasks_need_none() {
    let fixture = Fixture::new(1, &[]).await;
    let (api, mut attempts) = (fixture.api(), Vec::new());
    for number in 0..20 {
        api.post("/tasks", r#"{"name":"t","action":"talk"}"#).await.ok(201);
        attempts.push(polled(&api, &format!("talker-{number}"), "talk").await);
    }
    let events = async || api.read("/events?types=artifact.*").await.text.matches("artifact.logs").count();
    assert_eq!(events().await, 0);
    for (task, token) in &attempts {
        assert_eq!(post_lines(&api, task, *token, r#"{"text":"a"}"#).await.status, 204);
    }
    fixture.until_stored().await;
    assert!(events().await < 10 && fixture.files(1).len() < 5);
}

#[tokio::test]
async fn small_bundles_are_merged_without_changing_the_log() {
    let (mut fixture, mut expected) = (Fixture::new(1, &[]).await, String::new());
    let api = fixture.api();
    for number in 1..=8 {
        fixture.log(&format!("line {number}")).await;
        expected += &format!("line {number}\n");
        let files = if number < 8 { number } else { 1 };
        until(|| async { (api.read("/cluster/artifacts").await.ok(200)["files"] == files).then_some(()) })
            .await;
    }
    fixture.restart_without(&["logs"]).await;
    assert!(fixture.lines().await.contains(&expected));
}

#[tokio::test]
async fn the_first_line_of_an_item_may_arrive_after_the_end_of_its_run() {
    let fixture = Fixture::new(1, &[]).await;
    let (begun, mut has_begun) = tokio::sync::watch::channel(false);
    let worker = Worker::new(fixture.client.clone()).task_fn("hang", move |ctx: TaskCtx, _: Value| {
        begun.send_replace(true);
        async move {
            ctx.cancelled().await;
            ctx.log("the dump");
            Ok::<_, TaskError>(json!({}))
        }
    });
    tokio::spawn(worker.run(std::future::pending()));
    let (api, step) = (fixture.api(), json!({ "id": "test", "foreach": { "items": [1] }, "action": "hang" }));
    let run = start_run(&api, &json!({ "name": "hangs", "steps": [step] })).await;
    has_begun.changed().await.expect("the worker runs");
    api.post(&format!("/runs/{run}/terminate"), "{}").await;
    let path = format!("/runs/{run}/logs");
    let line = until(|| async { api.read(&path).await.ok(200)["items"].get(0).cloned() }).await;
    assert_eq!(json!([line["text"], line["part"], line["attempt"]]), json!(["the dump", "test[0]", 1]));
}

#[tokio::test]
async fn expired_lines_leave_a_notice_and_no_bundle() {
    let mut fixture = Fixture::new(1, &["--set=task-logs.age=1s"]).await;
    fixture.log("the-line").await;
    let (api, path) = (fixture.api(), format!("/runs/{}/logs", fixture.run));
    until(|| async { api.read(&path).await.text.contains("may have expired").then_some(()) }).await;
    fixture.until_files(1, 0).await;
    fixture.restart_without(&["logs"]).await;
    let lines = fixture.lines().await;
    assert!(lines.contains("may have expired") && !lines.contains("the-line"), "{lines}");
}

/// Checks that a node with an object store needs no file of its own to read a log.
pub(super) async fn check_object_store(settings: &[&str]) {
    let fixture = Fixture::new(1, settings).await;
    fixture.log("the-line").await;
    fixture.until_stored().await;
    fs::remove_dir_all(fixture.folder.path().join("1/logs")).expect("the folder exists");
    assert_eq!(fixture.lines().await, "the-line\n");
    assert!(fixture.files(1).is_empty());
}
