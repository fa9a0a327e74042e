//! Tests the commands that show and follow the logs of runs and tasks.

use serde_json::{Value, json};
use tokio::sync::oneshot;

use super::{RunningCommand, assert_contains, documents, json, orc, refused};
use crate::{
    driver::{PollingWorker, ended, start_run},
    logs::{post_lines, worker},
    node::{NodeClient, shared},
};

async fn say(node: &NodeClient, task: &Value, lines: &str) {
    let (id, token) = (task["taskId"].as_str().expect("an id"), task["token"].as_u64().expect("a token"));
    assert_eq!(post_lines(node, id, token, lines).await.status, 204);
}

async fn fail(node: &NodeClient, task: &Value) {
    let error = json!({"code": "BROKEN", "message": "it broke", "retryable": false});
    let path = format!("/tasks/{}/fail", task["taskId"].as_str().expect("an id"));
    node.post(&path, &json!({"token": task["token"], "error": error}).to_string()).await.ok(200);
}

#[tokio::test]
async fn the_log_of_a_failed_matrix_leaves_out_the_items_that_passed() {
    let node = shared().await;
    let worker = PollingWorker::new(&node, "cmd-log-red", &["cmd-log-red"]).await;
    let cell = json!({"matrix": {"v": [1, 2], "maxParallel": 1}, "steps": [{"action": "cmd-log-red"}]});
    let run = start_run(&node, &json!({"name": "cmd-red-matrix", "steps": [{"steps": [cell]}]})).await;
    let green = worker.take().await;
    say(&node, &green, "{\"text\":\"green\"}\n").await;
    worker.finish(&green, json!({})).await;
    let red = worker.take().await;
    say(&node, &red, "{\"text\":\"red\"}\n").await;
    fail(&node, &red).await;
    ended(&node, &run).await;
    assert_eq!(orc(&node, &["runs", "logs", &run, "-q"]).await, "green\nred");
    assert_eq!(orc(&node, &["runs", "logs", &run, "-q", "--failed"]).await, "red");
}

#[tokio::test]
async fn log_lines_are_filtered_and_shown_in_every_format() {
    let node = shared().await;
    let worker = PollingWorker::new(&node, "cmd-logger", &["cmd-log"]).await;
    let steps = json!([{"id": "load", "action": "cmd-log"}, {"id": "train", "action": "cmd-log"}]);
    let run = start_run(&node, &json!({"name": "cmd-logged", "steps": steps})).await;
    let load = worker.take().await;
    say(
        &node,
        &load,
        "{\"text\":\"one\",\"at\":\"2026-01-01T00:00:00.250Z\"}\n{\"text\":\"\"}\n{\"text\":\"two\"}\n",
    )
    .await;
    worker.finish(&load, json!({})).await;
    let train = worker.take().await;
    say(&node, &train, "{\"text\":\"three\",\"stream\":\"stderr\"}\n").await;
    fail(&node, &train).await;
    ended(&node, &run).await;

    let of = ["runs", "logs", &run];
    let with = |more: &'static [&'static str]| [&of[..], more].concat();
    let text = orc(&node, &of).await;
    assert_contains(
        &text,
        &["[load attempt 1] 2026-01-01T00:00:00Z  one\n", "[train attempt 1] ", "  three"],
    );
    assert_eq!(orc(&node, &with(&["-q"])).await, "one\n\ntwo\nthree");
    assert_eq!(orc(&node, &with(&["-q", "--tail", "2"])).await, "two\nthree");
    assert_eq!(orc(&node, &with(&["-q", "--grep", "t"])).await, "two\nthree");
    assert_eq!(orc(&node, &with(&["-q", "--step", "load", "--grep", "o"])).await, "one\ntwo");
    assert_eq!(orc(&node, &with(&["-q", "--failed"])).await, "three");
    let page = json(&node, &of).await;
    assert_eq!((&page["items"][3]["stream"], &page["ended"]), (&json!("stderr"), &json!(true)));
    assert_contains(&orc(&node, &with(&["-o", "yaml"])).await, &["items:", "text: three"]);
    let lines = documents(&orc(&node, &with(&["-o", "jsonl"])).await);
    assert_eq!((lines.len(), &lines[0]["stepId"]), (4, &json!("load")));
    let id = train["taskId"].as_str().expect("an id");
    assert_eq!(orc(&node, &["task", "logs", id, "-q"]).await, "three");
    assert_eq!(
        documents(&orc(&node, &with(&["-f", "-o", "jsonl"])).await).len(),
        4,
        "the command ends with the run"
    );

    assert_contains(
        &refused(&node, 2, &with(&["--step", "lode"])).await,
        &["`lode`", "hint: its steps are load, train"],
    );
    refused(&node, 2, &with(&["--failed", "-f"])).await;
    refused(&node, 2, &with(&["--tail", "5001"])).await;
    let unreachable = "task_00000000000000000000000000-0";
    for verb in [&["task", "logs", unreachable][..], &["task", "logs", unreachable, "-f"]] {
        assert_contains(&refused(&node, 5, verb).await, &["NOT_FOUND"]);
    }
}

#[tokio::test]
async fn an_item_of_a_matrix_is_found_by_the_name_that_is_shown() {
    let node = shared().await;
    let worker = PollingWorker::new(&node, "cmd-log-matrix", &["cmd-log-cell"]).await;
    let matrix = json!({"v": ["3.10", 20, 1], "maxParallel": 1});
    let steps = json!([{"id": "a", "matrix": matrix, "steps": [{"id": "b", "action": "cmd-log-cell"}]}]);
    let run = start_run(&node, &json!({"name": "cmd-matrix", "steps": steps})).await;
    let paths = ["a[3.10].b", "a[20].b", "a[=1].b"];
    for path in paths {
        let task = worker.take().await;
        say(&node, &task, &format!("{}\n", json!({"text": path}))).await;
        worker.finish(&task, json!({})).await;
    }
    ended(&node, &run).await;
    for (asked, path) in paths.into_iter().zip(paths).chain([("a[1].b", paths[1])]) {
        let lines = documents(&orc(&node, &["logs", &run, "--step", asked, "-o", "jsonl"]).await);
        assert_eq!([&lines[0]["text"], &lines[0]["part"]], [path; 2]);
    }
}

#[tokio::test]
async fn lines_of_a_foreach_name_their_item() {
    let node = shared().await;
    let worker = PollingWorker::new(&node, "cmd-log-items", &["cmd-log-item"]).await;
    let steps =
        json!([{"id": "a", "foreach": {"items": "['x', 'y']", "maxParallel": 1}, "action": "cmd-log-item"}]);
    let run = start_run(&node, &json!({"name": "cmd-items", "steps": steps})).await;
    for word in ["first", "second"] {
        let task = worker.take().await;
        say(&node, &task, &format!("{{\"text\":\"{word}\"}}\n")).await;
        match word {
            "first" => worker.finish(&task, json!({})).await,
            _ => worker.fail_taken(&task).await,
        }
    }
    ended(&node, &run).await;
    let of = ["runs", "logs", &run];
    assert_contains(&orc(&node, &of).await, &["[a[0] attempt 1] ", "[a[1] attempt 1] "]);
    assert_eq!(orc(&node, &[&of[..], &["-q", "--step", "a[1]"]].concat()).await, "second");
    assert_eq!(orc(&node, &[&of[..], &["-q", "--step", "a[0]", "-f"]].concat()).await, "first");
    assert_eq!(orc(&node, &["logs", &run, "-q", "--step", "a"]).await, "first\nsecond");
    let lines = documents(&orc(&node, &[&of[..], &["-o", "jsonl"]].concat()).await);
    assert_eq!((&lines[1]["stepId"], &lines[1]["part"]), (&json!("a"), &json!("a[1]")));
    assert_contains(
        &refused(&node, 2, &[&of[..], &["--step", "a[7]"]].concat()).await,
        &["`a` has no item 7"],
    );

    assert_contains(
        &orc(&node, &["runs", "get", &run]).await,
        &["ITEM", "a[0]", "\"x\"", "✕ failed", "a[1]", "BROKEN"],
    );
    let output = orc(&node, &["runs", "explain", &run]).await;
    assert_contains(&output, &["a[1]", "BROKEN: it broke"]);
    assert!(!output.contains("a[0]"), "completed items are not a reason: {output}");
}

#[tokio::test]
async fn items_that_were_only_cancelled_are_counted_as_cancelled() {
    let node = shared().await;
    let worker = PollingWorker::new(&node, "cmd-cut-short", &["cmd-cut"]).await;
    let steps = json!([{"id": "each", "foreach": {"items": "[1, 2, 3]"}, "action": "cmd-cut"}]);
    let run = start_run(&node, &json!({"name": "cmd-cut-short", "steps": steps})).await;
    let (first, _others) = (worker.take().await, [worker.take().await, worker.take().await]);
    worker.fail_taken(&first).await;
    let view = ended(&node, &run).await;
    let counts = json!({"total": 3, "running": 0, "ended": 3, "failed": 1, "cancelled": 2});
    assert_eq!(view["steps"][0]["items"], counts, "{view}");
}

#[tokio::test]
async fn all_pages_of_a_long_log_are_shown() {
    let node = shared().await;
    let _worker = worker(&node, "cmd-log-much", None);
    let steps = json!([{"id": "talk", "action": "cmd-log-much", "config": {"lines": 6000}}]);
    let run = start_run(&node, &json!({"name": "cmd-long", "steps": steps})).await;
    ended(&node, &run).await;
    let lines = orc(&node, &["runs", "logs", &run, "-q"]).await;
    assert_eq!((lines.lines().count(), lines.lines().nth(5999)), (6001, Some("line 5999")));
    let page = json(&node, &["runs", "logs", &run]).await;
    assert_eq!((page["items"].as_array().map(Vec::len), &page["more"]), (Some(6001), &json!(false)));
}

#[tokio::test]
async fn logs_are_followed_until_the_run_ends_or_the_command_is_stopped() {
    let node = shared().await;
    let (open, gate) = oneshot::channel();
    let _worker = worker(&node, "cmd-log-follow", Some(gate));
    let steps = json!([{"id": "talk", "action": "cmd-log-follow", "config": {"lines": 3}}]);
    let run = start_run(&node, &json!({"name": "cmd-followed", "steps": steps})).await;
    let follow = ["runs", "logs", &run, "-f", "-q"];
    let lines = tokio::spawn({
        let (node, run) = (node.clone(), run.clone());
        async move { orc(&node, &["runs", "logs", &run, "--follow"]).await }
    });
    let mut stopped = RunningCommand::new(&node, &follow);
    stopped.wait_for_stdout("line 2").await;
    stopped.interrupt().await;
    assert_eq!(stopped.end().await.0, Some(130));
    assert_contains(
        &refused(&node, 124, &[&follow[..], &["--timeout", "1s"]].concat()).await,
        &["error[TIMEOUT]"],
    );
    drop(open);
    assert_contains(&lines.await.expect("no panic"), &["[talk attempt 1] ", "line 0", "line 2", "the last"]);
    assert_eq!(ended(&node, &run).await["status"], "completed");
    assert_eq!(orc(&node, &[&follow[..], &["--tail", "1"]].concat()).await, "the last");
}

#[tokio::test]
async fn summaries_name_the_failed_test_and_a_late_pass() {
    let node = shared().await;
    let worker = PollingWorker::new(&node, "cmd-tester", &["cmd-test"]).await;
    let steps = json!([{"id": "lint", "action": "cmd-test"}, {"id": "pytest", "action": "cmd-test"}]);
    let tests = json!({"id": "tests", "foreach": {"items": ["3.11"]}, "steps": steps});
    let run = start_run(&node, &json!({"name": "cmd-tested", "steps": [tests]})).await;
    let lint = worker.take().await;
    let failure = json!({"token": lint["token"], "error": {"code": "X", "message": "x", "retryable": true}});
    let path = format!("/tasks/{}/fail", lint["taskId"].as_str().expect("an id"));
    node.post(&path, &failure.to_string()).await.ok(200);
    worker.complete(json!({})).await;
    let test = worker.take().await;
    say(&node, &test, "{\"text\":\"FAILED test_a\"}\n{\"text\":\"warning\",\"stream\":\"stderr\"}").await;
    worker.fail_taken(&test).await;
    ended(&node, &run).await;

    let late = "tests[3.11].lint passed only on attempt 2";
    assert_contains(&orc(&node, &["runs", "get", &run]).await, &["`tests[3.11].pytest`", late]);
    let lines = "Last lines of tests[3.11].pytest:\n  FAILED test_a\n  warning";
    assert_contains(&orc(&node, &["runs", "explain", &run]).await, &[lines, late]);
}
