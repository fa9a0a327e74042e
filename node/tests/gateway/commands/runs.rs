//! Tests the commands that list, show, pause, resume, cancel and signal runs.

use serde_json::{Value, json};

use super::{RunningCommand, assert_contains, documents, ended, json, orc, orc_stderr, refused, text};
use crate::{
    driver::{PollingWorker, start_run, start_with},
    lists::{dedicated_node, run},
    node::{NodeClient, shared},
    waiting_runs::waiting,
};

/// A valid id of a run that does not exist.
const UNKNOWN_RUN: &str = "run_00000000000000000000000000";

async fn status(node: &NodeClient, run: &str) -> Value {
    node.read(&format!("/runs/{run}")).await.ok(200)["status"].clone()
}

#[tokio::test]
async fn runs_are_listed_in_each_output_format() {
    let node = shared().await;
    let older = run(&node, "cmd-listed", json!({"team": "ml"})).await;
    let newer = run(&node, "cmd-listed", json!({})).await;
    let list = ["runs", "list", "--workflow", "cmd-listed"];
    let with = |more: &'static [&'static str]| [&list[..], more].concat();
    let table = orc(&node, &list).await;
    assert_contains(&table, &["STATUS", "TRIGGER", &older, &newer, "cmd-listed", "waiting", "0/1", "ago"]);
    assert!(table.find(&newer) < table.find(&older) && !table.contains("LABELS"), "{table}");
    assert_contains(&orc(&node, &with(&["-o", "wide"])).await, &["PRIORITY", "LABELS", "team=ml"]);
    let bare = orc(&node, &with(&["--no-headers", "--utc"])).await;
    assert!(bare.lines().count() == 2 && !bare.contains("STATUS") && !bare.contains("ago"), "{bare}");

    let page = json(&node, &list).await;
    assert_eq!((&page["total"], &page["items"][1]["id"]), (&json!(2), &json!(older)));
    assert_contains(&bare, &[page["items"][0]["startedAt"].as_str().expect("a time")]);
    let lines = documents(&orc(&node, &with(&["-o", "jsonl"])).await);
    assert_eq!((lines.len(), &lines[0]["id"]), (2, &json!(newer)));
    assert_contains(&orc(&node, &with(&["-o", "yaml"])).await, &["items:", &format!("id: {newer}")]);
    for form in [&["-q"][..], &["-o", "name"]] {
        assert_eq!(orc(&node, &[&list, form].concat()).await, format!("{newer}\n{older}"));
    }
    for run in [&older, &newer] {
        orc(&node, &["runs", "terminate", run]).await;
    }
}

#[tokio::test]
async fn the_status_shows_if_a_run_is_gated_or_has_no_worker() {
    let node = shared().await;
    let steps = json!([{"id": "good_enough", "condition": "0.2 > 0.85"}, {"id": "publish", "delay": "1ms"}]);
    let gated = start_run(&node, &json!({"name": "cmd-says-why", "steps": steps})).await;
    crate::driver::ended(&node, &gated).await;
    let each = json!([{"id": "train", "foreach": {"items": "[1, 2]"}, "action": "cmd-without-worker"}]);
    let idle = start_run(&node, &json!({"name": "cmd-says-why", "steps": each})).await;
    let listed = async || orc(&node, &["runs", "ls", "--workflow", "cmd-says-why"]).await;
    crate::node::until(|| async { listed().await.contains("▲ no worker").then_some(()) }).await;
    assert_contains(&listed().await, &["◇ gated", &gated, &idle]);
    assert_contains(
        &orc(&node, &["runs", "explain", &gated]).await,
        &["the condition `good_enough` was false (0.2 > 0.85)"],
    );
    let page = json(&node, &["runs", "ls", "--workflow", "cmd-says-why"]).await;
    assert_eq!(page["items"][0]["awaitsWorker"], true);
    orc(&node, &["runs", "terminate", &idle]).await;
}

#[tokio::test]
async fn a_run_that_has_given_up_its_slot_still_shows_that_it_has_no_worker() {
    let process = super::dedicated_node().await;
    let node = process.client();
    orc(&node, &["cluster", "config", "--set", "maxConcurrentWorkflows=1"]).await;
    let step = json!({"id": "train", "action": "cmd-without-worker"});
    let file = json!({"name": "cmd-stalled", "steps": [step]});
    for _ in 0..2 {
        start_run(&node, &file).await;
    }
    // The run releases its slot only if a worker could serve another run.
    let _worker = RunningCommand::new(&node, &["worker"]);
    let is_waiting = |run: &Value| run["status"] == "waiting";
    let oldest = || async { Some(json(&node, &["runs", "ls"]).await["items"][1].take()).filter(is_waiting) };
    assert_eq!(crate::node::until(oldest).await["awaitsWorker"], true);
}

#[tokio::test]
async fn last_is_the_newest_run_that_was_started_from_here() {
    let process = super::dedicated_node().await;
    let node = process.client();
    let folder = tempfile::tempdir().expect("a folder");
    let path = super::file(&folder, "mine.yaml", "name: CMD Mine\nsteps:\n- { id: wait, delay: 1h }\n");
    let mine = orc(&node, &["run", &path, "-q"]).await;
    let other = run(&node, "cmd-cron", json!({})).await;
    assert_eq!(orc(&node, &["runs", "get", "@last", "-q"]).await, mine);
    assert_eq!(orc(&node, &["runs", "cancel", "@last", "-q"]).await, mine);
    crate::driver::ended(&node, &mine).await;
    let noted = super::orc_stderr(&node, &["runs", "delete", "@last", "--yes", "--reason", "old"]).await;
    assert_contains(&noted, &["records --reason only with --all-matching"]);
    // The run that `@last` referred to has been deleted, so the CLI falls back to another run and prints a
    // note. Commands that would change the fallback run require confirmation.
    let shown = ended(&node, &["runs", "get", "@last", "-q"]).await;
    assert_eq!(text(&shown.stdout), other);
    assert_contains(&text(&shown.stderr), &[&mine, "is gone", "@last is", &other, "cmd-cron"]);
    assert_contains(
        &refused(&node, 2, &["runs", "cancel", "@last"]).await,
        &[&other, "started by api", "--yes"],
    );
    assert_eq!(status(&node, &other).await, "waiting");
    assert_eq!(orc(&node, &["runs", "cancel", "@last", "--yes", "-q"]).await, other);
}

#[tokio::test]
async fn a_watched_list_prints_what_changes() {
    let node = shared().await;
    let first = run(&node, "cmd-list-watched", json!({})).await;
    let list = ["runs", "ls", "-w", "--workflow", "cmd-list-watched"];
    let (mut table, mut names) =
        (RunningCommand::new(&node, &list), RunningCommand::new(&node, &[&list[..], &["-q"]].concat()));
    assert_contains(&table.line().await, &["STATUS", "RUN"]);
    assert_contains(&table.line().await, &["waiting", &first]);
    assert_eq!(names.line().await, first);
    let second = run(&node, "cmd-list-watched", json!({})).await;
    assert_contains(&table.line().await, &["waiting", &second]);
    assert_eq!(names.line().await, second);
    orc(&node, &["runs", "terminate", &first]).await;
    assert_contains(&table.line().await, &["cancelled", &first]);
    table.stop().await;
    names.stop().await;
    orc(&node, &["runs", "terminate", &second]).await;
}

#[tokio::test]
async fn on_a_terminal_a_list_fits_and_its_short_ids_are_understood() {
    let node = shared().await;
    let id = run(&node, "cmd-with-a-name-that-is-longer-than-any-other-in-this-list", json!({})).await;
    let mut listed = RunningCommand::on_terminal_sized(&node, 40, 70, &["runs", "ls", "--search", &id]);
    let screen = listed.wait_for_screen("waiting").await;
    let (_, rest, _) = listed.end().await;
    let screen = format!("{screen}{rest}");
    assert!(screen.lines().all(|line| line.trim_end().chars().count() <= 70 + 20), "{screen}");
    let short = screen.split_whitespace().find(|word| word.starts_with("run_")).expect("an id");
    assert!(short.len() < id.len() && id.starts_with(short), "{screen}");
    assert_eq!(orc(&node, &["runs", "get", short, "-q"]).await, id);
    orc(&node, &["runs", "terminate", &id]).await;
}

#[tokio::test]
async fn a_list_of_runs_is_filtered_sorted_and_paged() {
    let node = shared().await;
    let mut runs = Vec::new();
    for team in ["a", "b", "c"] {
        runs.push(run(&node, "cmd-paged", json!({ "team": team })).await);
    }
    orc(&node, &["runs", "cancel", &runs[2]]).await;
    let list = async |more: &[&str]| {
        orc(&node, &[&["runs", "ls", "--workflow", "cmd-paged", "-q"], more].concat()).await
    };
    assert_eq!(list(&["--status", "cancelled"]).await, runs[2]);
    assert_eq!(list(&["--label", "team:a,team:b", "--sort=createdAt"]).await, runs[..2].join("\n"));
    assert_eq!(list(&["-l", "team=a,team=b", "--sort=createdAt"]).await, runs[..2].join("\n"));
    assert_eq!(list(&["--search", &runs[1]]).await, runs[1]);
    assert_eq!(list(&["--since", "1h", "--until", "1h"]).await, "");
    assert_eq!(list(&["--all", "--limit", "1", "--sort", "createdAt"]).await, runs.join("\n"));

    let first = ["runs", "ls", "--workflow", "cmd-paged", "--limit", "2"];
    let hint = orc_stderr(&node, &first).await;
    let cursor = hint.strip_prefix("2 of 3 · next: --cursor ").unwrap_or_else(|| panic!("{hint}"));
    assert_eq!(list(&["--limit", "2", "--cursor", cursor]).await, runs[0]);
    let quiet = orc_stderr(&node, &[&first[..], &["-q"]].concat()).await;
    assert_eq!(quiet, hint, "a program that reads ids must learn that there are more");
    assert_contains(&refused(&node, 2, &["runs", "ls", "--status", "runing"]).await, &["error[", "runing"]);
    assert_contains(&refused(&node, 2, &["runs", "ls", "--cursor", "x"]).await, &["cursor", "request id"]);
    let problem = refused(&node, 2, &["runs", "ls", "--status", "runing", "-o", "json"]).await;
    assert_eq!(documents(&problem)[0]["status"], 400, "{problem}");
    orc(&node, &["runs", "terminate", &runs[0]]).await;
    orc(&node, &["runs", "terminate", &runs[1]]).await;
}

#[tokio::test]
async fn a_run_is_found_by_id_prefix_and_by_last() {
    let process = dedicated_node().await;
    let node = process.client();
    assert_contains(&refused(&node, 5, &["runs", "get", "@last"]).await, &["there is no run yet"]);
    let older = run(&node, "older", json!({})).await;
    let newer = run(&node, "newer", json!({})).await;
    assert_eq!(orc(&node, &["runs", "get", "@last", "-q"]).await, newer);
    let differ = older.chars().zip(newer.chars()).position(|(a, b)| a != b).expect("two ids") + 1;
    let beginning = older[4..differ].to_ascii_lowercase();
    assert_eq!(orc(&node, &["runs", "get", &beginning, "-q"]).await, older);
    let ending = &older[older.len() - 8..];
    for shown in [ending.to_owned(), format!("…{ending}")] {
        assert_eq!(orc(&node, &["runs", "get", &shown, "-q"]).await, older);
    }
    let many = refused(&node, 2, &["runs", "get", &older[..differ - 1]]).await;
    assert_contains(&many, &["2 runs begin with", &older, &newer]);
    assert_contains(
        &refused(&node, 5, &["runs", "get", UNKNOWN_RUN]).await,
        &["error[NOT_FOUND]", UNKNOWN_RUN],
    );
    refused(&node, 5, &["runs", "get", "run_zzz"]).await;
    for verb in ["watch", "explain", "cancel", "logs", "retry", "rerun", "approve"] {
        assert_contains(&refused(&node, 5, &["runs", verb, UNKNOWN_RUN]).await, &[UNKNOWN_RUN]);
    }
    let problem = refused(&node, 5, &["runs", "get", UNKNOWN_RUN, "-o", "json"]).await;
    assert_eq!(documents(&problem)[0]["code"], "NOT_FOUND");
}

#[tokio::test]
async fn a_run_is_shown_with_its_steps_and_related_runs() {
    let node = shared().await;
    let worker = PollingWorker::new(&node, "cmd-shower", &["cmd-show"]).await;
    let child = json!({"id": "cmd-child", "name": "Child", "steps": [{"id": "work", "action": "cmd-show"}]});
    node.put("/workflows/cmd-child", &child.to_string()).await.ok(201);
    let definition = json!({"name": "cmd-shown", "concurrency": {"group": "cmd-shown"},
        "onFailure": [{"id": "undo", "delay": "1ms"}],
        "steps": [{"id": "check", "condition": "true"}, {"id": "call", "workflow": "cmd-child"}]});
    let run = start_run(&node, &definition).await;
    orc(&node, &["runs", "signal", &run, "later"]).await;
    let task = worker.take().await;
    let under_way = orc(&node, &["runs", "get", &run]).await;
    assert_contains(
        &under_way,
        &[&run, "cmd-shown", "concurrency group cmd-shown", "1 signals not taken yet"],
    );
    assert_contains(&under_way, &["STEP", "RESULT", "check", "condition", "true", "call", "workflow"]);
    let part = task["runId"].as_str().expect("a run");
    assert_contains(
        &orc(&node, &["runs", "get", part]).await,
        &[&format!("part of {run} (call)"), "cmd-shower"],
    );
    let error = json!({"code": "BROKEN", "message": "it broke\nbadly", "retryable": false});
    let path = format!("/tasks/{}/fail", task["taskId"].as_str().expect("an id"));
    node.post(&path, &json!({"token": task["token"], "error": error}).to_string()).await.ok(200);
    crate::driver::ended(&node, &run).await;

    let ended = orc(&node, &["runs", "get", &run]).await;
    assert_contains(&ended, &["✕ Failed in ", "BROKEN: it broke", "onFailure: run_"]);
    assert_eq!(json(&node, &["runs", "get", &run]).await["steps"][1]["childRunId"], part);
    assert_contains(&orc(&node, &["runs", "get", &run, "-o", "yaml"]).await, &["status: failed", "code: "]);
    let one = orc(&node, &["runs", "get", &run, "-o", "jsonl"]).await;
    assert_eq!(documents(&one)[0]["id"], run);
    let output = orc(&node, &["runs", "explain", &run]).await;
    assert_contains(&output, &[&run, "failed", "BROKEN"]);
    assert_eq!(json(&node, &["runs", "explain", &run]).await["status"], "failed");
}

#[tokio::test]
async fn a_run_is_paused_resumed_and_ended() {
    let node = shared().await;
    let id = run(&node, "cmd-steered", json!({})).await;
    assert_eq!(orc(&node, &["runs", "pause", &id]).await, format!("Run {id} is ‖ paused"));
    assert_eq!(status(&node, &id).await, "paused");
    assert_contains(&orc(&node, &["runs", "get", &id]).await, &["paused"]);
    assert_eq!(orc(&node, &["runs", "resume", &id, "-q"]).await, id);
    waiting(&node, &id).await;
    assert_contains(
        &orc(&node, &["runs", "explain", &id]).await,
        &["waiting", "its delay is not over", "it goes on by itself at"],
    );
    let output = refused(&node, 2, &["runs", "delete", &id]).await;
    assert_contains(&output, &["error[USAGE]", &id, "--yes"]);
    assert_contains(&refused(&node, 6, &["runs", "delete", &id, "--yes"]).await, &["INVALID_TRANSITION"]);
    let long = "w".repeat(5_000);
    assert_contains(&refused(&node, 2, &["runs", "cancel", &id, "--reason", &long]).await, &["/reason"]);
    assert_eq!(json(&node, &["runs", "cancel", &id, "--reason", "wrong inputs"]).await["id"], id);
    assert_contains(&orc(&node, &["runs", "get", &id]).await, &["○ Cancelled", "wrong inputs"]);
    for verb in ["cancel", "pause", "resume", "terminate", "signal"] {
        let name: &[&str] = if verb == "signal" { &["go"] } else { &[] };
        assert_contains(
            &refused(&node, 6, &[&["runs", verb, &id], name].concat()).await,
            &["INVALID_TRANSITION"],
        );
    }
    assert_eq!(orc(&node, &["runs", "rm", &id, "--yes"]).await, format!("Run {id} is deleted"));
    refused(&node, 5, &["runs", "get", &id]).await;

    let id = run(&node, "cmd-steered", json!({})).await;
    assert_contains(&orc(&node, &["runs", "terminate", &id, "--reason", "stuck"]).await, &["is ○ cancelled"]);
    assert_contains(&orc(&node, &["runs", "get", &id]).await, &["TERMINATED: stuck"]);
    assert_eq!(json(&node, &["runs", "delete", &id, "--yes"]).await, json!({"id": id, "deleted": true}));
}

#[tokio::test]
async fn a_signal_carries_json_text_or_nothing() {
    let node = shared().await;
    let wait = |name: &str| json!({"id": name, "wait": {"signal": name}});
    let steps = json!([wait("one"), wait("two"), wait("three")]);
    let run = start_with(&node, &json!({"definition": {"name": "cmd-signalled", "steps": steps}})).await;
    assert_contains(&orc(&node, &["runs", "signal", &run, "one", r#"{"version": "1.2"}"#]).await, &[&run]);
    orc(&node, &["runs", "signal", &run, "two", "go ahead"]).await;
    let last = ended(&node, &["runs", "signal", &run, "three", "-o", "json"]).await;
    assert_eq!(documents(&text(&last.stdout).replace('\n', ""))[0]["id"], run);
    let view = crate::driver::ended(&node, &run).await;
    let outputs: Vec<&Value> = (0..3).map(|place| &view["steps"][place]["output"]).collect();
    assert_eq!(outputs[..2], [&json!({"version": "1.2"}), &json!("go ahead")], "{view}");
    assert!(outputs[2].is_null(), "{view}");
}
