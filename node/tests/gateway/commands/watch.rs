//! Tests the progress, result and exit code of a watched run. Also tests that a run continues when its
//! watcher stops.

use serde_json::json;
use tempfile::tempdir;

use super::{RunningCommand, assert_contains, documents, ended, file, orc, refused, text};
use crate::{
    driver::{self, PollingWorker, start_run},
    lists::run,
    node::{server_at, shared, start, until},
};

#[tokio::test]
async fn watching_a_run_prints_each_step_and_the_result() {
    let (node, folder) = (shared().await, tempdir().expect("a folder"));
    let worker = PollingWorker::new(&node, "cmd-watched", &["cmd-watch"]).await;
    let steps = json!([{"id": "train", "name": "Model Training", "action": "cmd-watch", "retry": {"limit": 2, "delay": 0}},
        {"id": "check", "condition": "accuracy > 0.85"}, {"id": "go", "wait": {"signal": "go"}}]);
    let document = json!({"name": "CMD Watched", "steps": steps, "outputs": {"accuracy": "steps.train.outputs.accuracy"}});
    let path = file(&folder, "watched.json", &document.to_string());
    let mut watching = RunningCommand::new(&node, &["run", &path, "--watch"]);
    watching.wait_for_stderr("of CMD Watched").await;
    let task = worker.take().await;
    watching.wait_for_stderr("worker cmd-watched").await;
    let fail =
        json!({"token": task["token"], "error": {"code": "BUSY", "message": "later", "retryable": true}});
    let path = format!("/tasks/{}/fail", task["taskId"].as_str().expect("an id"));
    node.post(&path, &fail.to_string()).await.ok(200);
    let second = worker.take().await;
    watching.wait_for_stderr("attempt 2").await;
    worker.finish(&second, json!({"accuracy": 0.91, "weights": [1, 2]})).await;
    for part in ["accuracy=0.91", "→ true", "run is waiting"] {
        watching.wait_for_stderr(part).await;
    }
    orc(&node, &["runs", "signal", task["runId"].as_str().expect("a run"), "go"]).await;
    let (code, result, _) = watching.end().await;
    assert_eq!(code, Some(0), "{result}");
    assert_contains(&result, &["✓ Completed in ", r#"outputs {"accuracy":0.91}"#]);
}

#[tokio::test]
async fn a_failed_run_exits_with_3_if_watched() {
    let (node, folder) = (shared().await, tempdir().expect("a folder"));
    let text_of_file = "name: CMD Fails\nsteps:\n- { id: gate, condition: 'false', onFalse: fail }\n";
    let path = file(&folder, "fails.yaml", text_of_file);
    let output = ended(&node, &["run", &path, "-w"]).await;
    assert_eq!(output.status.code(), Some(3));
    assert_contains(&text(&output.stdout), &["✕ Failed in ", "CONDITION_FALSE: "]);
    assert_contains(&text(&output.stderr), &["✕ gate", "CONDITION_FALSE"]);
    let run = orc(&node, &["run", &path, "-w", "--no-exit-status", "-q"]).await;
    assert_eq!(text(&ended(&node, &["runs", "watch", &run, "-q"]).await.stdout), run);
    refused(&node, 3, &["runs", "watch", &run]).await;
    assert_contains(&orc(&node, &["runs", "watch", &run, "--no-exit-status"]).await, &["Failed"]);
    let output = ended(&node, &["runs", "watch", &run, "-o", "json"]).await;
    assert_eq!((output.status.code(), text(&output.stderr).as_str()), (Some(3), ""));
    let view: serde_json::Value = serde_json::from_slice(&output.stdout).expect("one document");
    assert_eq!((&view["id"], &view["status"]), (&json!(run), &json!("failed")));
}

#[tokio::test]
async fn watching_a_cancelled_or_timed_out_run_fails() {
    let node = shared().await;
    let id = run(&node, "cmd-cancelled", json!({})).await;
    orc(&node, &["runs", "pause", &id]).await;
    let mut watching = RunningCommand::new(&node, &["runs", "watch", &id]);
    watching.wait_for_stderr("run is paused").await;
    orc(&node, &["runs", "cancel", &id, "--reason", "enough"]).await;
    let (code, result, _) = watching.end().await;
    assert_eq!(code, Some(3));
    assert_contains(&result, &["○ Cancelled", "enough"]);
    let late = json!({"name": "cmd-late", "timeout": "1ms", "steps": [{"id": "wait", "delay": "1h"}]});
    let late = start_run(&node, &late).await;
    let output = ended(&node, &["runs", "watch", &late]).await;
    assert_eq!(output.status.code(), Some(3));
    assert_contains(&text(&output.stdout), &["✕ Timed out in "]);
}

#[tokio::test]
async fn watching_a_run_shows_the_progress_of_its_items() {
    let node = shared().await;
    let worker = PollingWorker::new(&node, "cmd-fanned", &["cmd-fan"]).await;
    let steps = json!([{"id": "each", "foreach": {"items": "[1, 2, 3]"}, "action": "cmd-fan"},
                       {"id": "many", "delay": "1ms"}]);
    let run = start_run(&node, &json!({"name": "cmd-fanned", "steps": steps})).await;
    let first = worker.take().await;
    let mut watching = RunningCommand::new(&node, &["runs", "watch", &run]);
    watching.wait_for_stderr("0/3 items, ").await;
    assert_contains(&orc(&node, &["runs", "get", &run]).await, &["0/3 items, ", "at work"]);
    worker.finish(&first, json!({})).await;
    worker.complete(json!({})).await;
    worker.complete(json!({})).await;
    let (code, result, output) = watching.end().await;
    assert_eq!(code, Some(0), "{output}");
    assert_contains(&output, &["✓ each", "✓ many"]);
    assert_contains(&result, &["✓ Completed"]);
}

#[tokio::test]
async fn a_run_goes_on_without_its_watcher() {
    let node = shared().await;
    let id = run(&node, "cmd-left", json!({})).await;
    let output = refused(&node, 124, &["runs", "watch", &id, "--timeout", "1s"]).await;
    assert_contains(
        &output,
        &["the run goes on: orc runs watch", &format!("orc runs cancel {id}"), "error[TIMEOUT]", "1s"],
    );
    let mut watching = RunningCommand::new(&node, &["runs", "watch", &id]);
    watching.wait_for_stderr("run is waiting").await;
    watching.interrupt().await;
    let (code, result, output) = watching.end().await;
    assert_eq!((code, result.as_str()), (Some(130), ""), "{output}");
    assert_contains(&output, &["the run goes on", &id]);
    assert_eq!(node.read(&format!("/runs/{id}")).await.ok(200)["status"], "waiting");
    orc(&node, &["runs", "terminate", &id]).await;
}

#[tokio::test]
async fn a_watcher_outlives_the_loss_of_the_node() {
    let folder = tempdir().expect("a folder");
    let free = std::net::TcpListener::bind("127.0.0.1:0").and_then(|socket| socket.local_addr());
    let address = free.expect("a free port").to_string();
    let mut command = server_at(&address, 1, Some(folder.path()));
    command.arg("--bootstrap");
    let first = start(command).await;
    let node = first.client();
    let steps = json!([{"id": "go", "wait": {"signal": "go"}}]);
    let run = start_run(&node, &json!({"name": "cmd-outlived", "steps": steps})).await;
    let mut watching = RunningCommand::new(&node, &["runs", "watch", &run]);
    watching.wait_for_stderr("run is waiting").await;
    drop(first);
    let unreachable = refused(&node, 7, &["runs", "get", &run, "--timeout", "1s"]).await;
    assert_contains(&unreachable, &["error[UNREACHABLE]", "hint:", "orc dev"]);
    let _second = start(server_at(&address, 1, Some(folder.path()))).await;
    until(|| async { (node.read(&format!("/runs/{run}")).await.status == 200).then_some(()) }).await;
    orc(&node, &["runs", "signal", &run, "go"]).await;
    assert_eq!(driver::ended(&node, &run).await["status"], "completed");
    let (code, result, output) = watching.end().await;
    assert_eq!(code, Some(0), "{output}");
    assert_contains(&result, &["✓ Completed"]);
    assert_eq!(documents(&orc(&node, &["runs", "ls", "-o", "jsonl"]).await).len(), 1);
}

#[tokio::test]
async fn on_a_terminal_a_run_is_redrawn_in_place() {
    let node = shared().await;
    let steps = json!([{"id": "check", "condition": "true"}, {"id": "go", "wait": {"signal": "go"}},
                       {"id": "gate", "condition": "false", "onFalse": "fail"}]);
    let run = start_run(&node, &json!({"name": "cmd-drawn", "steps": steps})).await;
    let mut watching = RunningCommand::on_terminal(&node, &["runs", "watch", &run]);
    assert_contains(&watching.wait_for_screen("1/3").await, &["✓", "check", "→ true"]);
    assert_contains(&watching.wait_for_screen("waiting: ").await, &["go", "\u{1b}["]);
    orc(&node, &["runs", "signal", &run, "go"]).await;
    let (code, screen, _) = watching.end().await;
    assert_eq!(code, Some(3), "{screen}");
    assert_contains(&screen, &["gate", "\u{1b}[31mCONDITION_FALSE: ", "Failed in "]);

    let id = crate::lists::run(&node, "cmd-drawn", json!({})).await;
    let mut left = RunningCommand::on_terminal(&node, &["--color", "never", "runs", "watch", &id]);
    assert!(!left.wait_for_screen("0/1").await.contains("\u{1b}[3"));
    orc(&node, &["runs", "terminate", &id]).await;
    assert_eq!(left.end().await.0, Some(3));
}

#[tokio::test]
async fn a_watched_run_shows_the_log_while_its_script_runs() {
    let (process, folder) = (super::dedicated_node().await, tempdir().expect("a folder"));
    let (node, gate) = (process.client(), folder.path().join("gate"));
    let script = format!(
        "echo early; until [ -e {} ]; do sleep 0.05; done; seq 3000; echo v=1 >> $ORC_OUTPUT",
        gate.display()
    );
    let path =
        file(&folder, "a.json", &json!({"name": "A", "steps": [{"id": "test", "run": script}]}).to_string());
    let mut watching = RunningCommand::new(&node, &["run", &path, "--watch"]);
    watching.wait_for_stderr("no connected").await;
    let _worker = RunningCommand::new(&node, &["worker", "--allow", "run"]);
    watching.wait_for_stderr("test │ early").await;
    std::fs::write(gate, "").expect("a file");
    let (code, result, log) = watching.end().await;
    assert_eq!((code, log.matches("test │").count()), (Some(0), 3000), "{result}");
    assert!(result.trim_end().ends_with(r#"outputs {"v":1}"#), "{result}");

    let again =
        text(&ended(&node, &["runs", "watch", &orc(&node, &["runs", "list", "-q"]).await]).await.stderr);
    assert_eq!(again.matches("test │").count(), 20, "{again}");
    let silent = ended(&node, &["run", &path, "--watch", "--no-logs"]).await;
    assert!(!text(&silent.stderr).contains('│') && text(&silent.stdout).contains("exitCode"));
}
