//! Tests the commands that create, show, change, trigger and delete schedules.

use serde_json::json;

use super::{assert_contains, documents, json, orc, orc_stderr, refused};
use crate::{
    driver::ended,
    node::shared,
    schedules::{apply, planned},
};

#[tokio::test]
async fn a_schedule_is_created_shown_triggered_and_deleted() {
    let node = shared().await;
    apply(&node, "CMD Scheduled", json!({})).await;
    let create = ["schedule", "create", "cmd-yearly", "--workflow", "cmd-scheduled", "--cron", "0 0 1 1 *"];
    let more = ["--timezone", "Europe/Berlin", "--catch-up", "1h", "--jitter", "5s", "-i", "n=7"];
    let output = orc(&node, &[&create[..], &more].concat()).await;
    assert_eq!(output, "Schedule cmd-yearly of cmd-scheduled is active");
    let next = planned(&node, "cmd-yearly").await["next"].as_str().expect("a time").to_owned();
    let get = ["schedule", "get", "cmd-yearly"];
    let table = orc(&node, &get).await;
    assert_contains(
        &table,
        &["SCHEDULE", "cmd-yearly", "cmd-scheduled", "active", "0 0 1 1 *", "Europe/Berlin", &next],
    );
    assert!(!table.contains("OVERLAP"), "{table}");
    assert_contains(
        &orc(&node, &["schedule", "get", "cmd-yearly", "-o", "wide"]).await,
        &["OVERLAP", "skip"],
    );
    let view = json(&node, &get).await;
    assert_eq!(
        (&view["catchUp"], &view["jitter"], &view["inputs"]),
        (&json!(3_600_000), &json!(5_000), &json!({"n": 7}))
    );
    let times = orc(&node, &["schedule", "next", "cmd-yearly", "-n", "3"]).await;
    assert!(times.lines().count() == 3 && times.starts_with(&next), "{times}");
    let times = json(&node, &["schedule", "next", "cmd-yearly"]).await;
    assert_eq!((&times["items"][0], times["items"].as_array().map(Vec::len)), (&json!(next), Some(5)));

    let output = orc(&node, &["schedule", "trigger", "cmd-yearly"]).await;
    assert_contains(&output, &["Run run_", "of schedule cmd-yearly is"]);
    let run = orc(&node, &["schedule", "trigger", "cmd-yearly", "-q"]).await;
    let view = ended(&node, &run).await;
    assert_eq!((&view["startedBy"], &view["conclusion"]), (&json!("cron"), &json!("success")), "{view}");
    assert_contains(&orc(&node, &get).await, &["ago"]);
    assert_eq!(json(&node, &["schedule", "pause", "cmd-yearly"]).await["paused"], true);
    assert_contains(&orc(&node, &get).await, &["paused"]);
    assert_contains(&orc(&node, &["schedule", "resume", "cmd-yearly"]).await, &["is active"]);
    let output = refused(&node, 2, &["schedule", "delete", "cmd-yearly"]).await;
    assert!(output.contains("Delete schedule cmd-yearly?") && output.contains("--yes"), "{output}");
    let gone = orc(&node, &["schedule", "delete", "cmd-yearly", "--yes"]).await;
    assert_eq!(gone, "Schedule cmd-yearly is deleted");
    assert_contains(&refused(&node, 5, &get).await, &["NOT_FOUND", "cmd-yearly"]);
}

#[tokio::test]
async fn schedules_are_listed_in_every_format_and_replaced() {
    let node = shared().await;
    apply(&node, "CMD Listed Schedules", json!({"cron": {"id": "weekly", "schedule": "0 12 * * 0"}})).await;
    let of = ["--workflow", "cmd-listed-schedules"];
    let create = [&["schedule", "create", "cmd-a", "--cron", "0 3 * * *"][..], &of].concat();
    assert_eq!(orc(&node, &[&create[..], &["-q"]].concat()).await, "cmd-a");
    let list = [&["schedule", "list"][..], &of].concat();
    assert_contains(
        &orc(&node, &list).await,
        &["SCHEDULE", "cmd-a", "cmd-listed-schedules.weekly", "0 12 * * 0"],
    );
    assert_eq!(
        orc(&node, &[&list[..], &["-o", "name"]].concat()).await,
        "cmd-a\ncmd-listed-schedules.weekly"
    );
    assert_eq!(json(&node, &list).await["items"][1]["ofFile"], true);
    assert_eq!(documents(&orc(&node, &[&list[..], &["-o", "jsonl"]].concat()).await).len(), 2);
    let hint = orc_stderr(&node, &[&list[..], &["--limit", "1"]].concat()).await;
    let (_, cursor) = hint.split_once("next: --cursor ").unwrap_or_else(|| panic!("{hint}"));
    let second = orc(&node, &[&list[..], &["-q", "--cursor", cursor]].concat()).await;
    assert_eq!(second, "cmd-listed-schedules.weekly");

    assert_contains(&refused(&node, 6, &create).await, &["VERSION_CONFLICT", "cmd-a"]);
    let changed = [&create[..], &["--overlap", "cancelRunning", "--replace"]].concat();
    assert_eq!(json(&node, &changed).await["overlap"], "cancelRunning");
    let of_file = refused(&node, 6, &["schedule", "delete", "cmd-listed-schedules.weekly", "--yes"]).await;
    assert_contains(&of_file, &["INVALID_TRANSITION"]);
    let gone = json(&node, &["schedule", "rm", "cmd-a", "--yes"]).await;
    assert_eq!(gone, json!({"id": "cmd-a", "deleted": true}));
    orc(&node, &["workflow", "delete", "cmd-listed-schedules", "--yes"]).await;
    assert_eq!(orc(&node, &list).await.lines().count(), 1);
}

#[tokio::test]
async fn the_command_line_reports_an_invalid_schedule() {
    let node = shared().await;
    apply(&node, "CMD Unscheduled", json!({})).await;
    let create = async |code: i32, workflow: &str, cron: &str, more: &[&str]| {
        let words = ["schedule", "create", "cmd-un", "--workflow", workflow, "--cron", cron];
        refused(&node, code, &[&words[..], more].concat()).await
    };
    assert_contains(&create(2, "cmd-unscheduled", "0 3 * *", &[]).await, &["VALIDATION_FAILED", "/cron"]);
    assert_contains(
        &create(2, "cmd-unscheduled", "0 3 * * *", &["--timezone", "Berlin"]).await,
        &["/timezone"],
    );
    assert_contains(&create(2, "cmd-unscheduled", "0 3 * * *", &["--overlap", "skp"]).await, &["/overlap"]);
    assert_contains(&create(2, "cmd-unscheduled", "0 3 * * *", &["-i", "n=x"]).await, &["/inputs/n"]);
    assert_contains(&create(2, "cmd-unscheduled", "0 3 * * *", &["--jitter", "soon"]).await, &["--jitter"]);
    assert_contains(&create(5, "nobody-kept-this", "0 3 * * *", &[]).await, &["nobody-kept-this"]);
    for verb in ["get", "pause", "resume", "trigger", "next", "delete --yes"] {
        let arguments: Vec<&str> =
            ["schedule"].into_iter().chain(verb.split(' ')).chain(["cmd-un"]).collect();
        assert_contains(&refused(&node, 5, &arguments).await, &["NOT_FOUND", "cmd-un"]);
    }
}
