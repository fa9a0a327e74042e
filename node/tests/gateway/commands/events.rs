//! Tests the commands that follow, list, read and post events.

use std::time::{Duration, Instant};

use serde_json::{Value, json};

use super::{RunningCommand, UNREACHABLE, dedicated_node, json, orc, refused};
use crate::node::{NodeClient, shared, until};

async fn last(node: &NodeClient) -> String {
    node.read("/events?limit=1").await.ok(200)["lastSeq"].to_string()
}

#[tokio::test]
async fn a_custom_event_is_posted_from_the_command_line() {
    let node = shared().await;
    let since = last(&node).await;
    let output = orc(&node, &["event", "post", "cli.posted", r#"{"version": "2.0.0"}"#]).await;
    assert!(output.starts_with("cli.posted has happened (rev "), "{output}");
    let rev = orc(&node, &["event", "post", "cli.posted", "only text", "-q"]).await;
    orc(&node, &["event", "post", "cli.other"]).await;

    let list = ["event", "list", "--type", "cli.posted", "--since", &since];
    let lines = orc(&node, &list).await;
    let lines: Vec<&str> = lines.lines().collect();
    assert_eq!(lines.len(), 2, "{lines:?}");
    assert!(
        lines[1].contains("cli.posted") && lines[1].contains(r#"{"data":{"version":"2.0.0"}}"#),
        "events are listed newest first: {lines:?}"
    );
    assert_eq!(orc(&node, &[&list[..], &["--oldest"]].concat()).await.lines().next(), Some(lines[1]));
    let both =
        orc(&node, &["event", "list", "--type", "cli.posted,cli.other", "--since", &since, "-q"]).await;
    assert_eq!(both.lines().count(), 3, "{both}");
    assert!(both.lines().all(|seq| seq.parse::<u64>().is_ok()), "only numbers are printed: {both}");
    let page = json(&node, &[&list[..], &["--limit", "1"]].concat()).await;
    assert_eq!(page["items"].as_array().map(Vec::len), Some(1), "{page}");
    let jsonl = orc(&node, &[&list[..], &["-o", "jsonl"]].concat()).await;
    let events: Vec<Value> = jsonl.lines().map(|line| serde_json::from_str(line).expect("JSON")).collect();
    assert_eq!((events.len(), &events[1]["rev"]), (2, &json!(rev.parse::<u64>().expect("a number"))));

    let seq = events[1]["seq"].to_string();
    let line = orc(&node, &["event", "get", &seq]).await;
    assert!(line.starts_with(&seq) && line.contains("only text"), "{line}");
    assert_eq!(json(&node, &["event", "get", &seq]).await, events[1]);
    assert_eq!(
        orc(&node, &["event", "list", "--type", "cli.*", "--since", &seq, "-q"]).await.lines().count(),
        1
    );
    let recent = orc(&node, &["event", "list", "--type", "cli.posted", "--since", "10m"]).await;
    assert_eq!(recent.lines().count(), 2, "{recent}");
    assert_eq!(orc(&node, &["event", "list", "--type", "no.such", "--since", "10m"]).await, "");
}

#[tokio::test]
async fn a_list_of_events_begins_with_the_newest() {
    let process = dedicated_node().await;
    let node = process.client();
    for number in 0..30 {
        orc(
            &node,
            &["event", "post", if number % 10 == 0 { "rare.one" } else { "often.one" }, &number.to_string()],
        )
        .await;
    }
    let newest = async |more: &[&str]| -> Vec<Value> {
        let page = json(&node, &[&["event", "list"], more].concat()).await;
        page["items"].as_array().expect("a list").iter().map(|event| event["data"]["data"].clone()).collect()
    };
    assert_eq!(newest(&["--type", "*.one", "--limit", "3"]).await, [29, 28, 27]);
    assert_eq!(newest(&["--type", "rare.one", "--limit", "2"]).await, [20, 10], "old events are found, too");
    assert_eq!(newest(&["--type", "rare.one"]).await, [20, 10, 0]);
    assert_eq!(newest(&["--type", "rare.one", "--oldest"]).await, [0, 10, 20]);
    // With `--since`, the oldest events come first, so that a script can read the event log page by page.
    assert_eq!(newest(&["--type", "*.one", "--limit", "2", "--since", "0"]).await, [0, 1]);
}

#[tokio::test]
async fn events_are_listed_since_a_given_time() {
    let node = shared().await;
    orc(&node, &["event", "post", "timed.early"]).await;
    let early = Instant::now();
    tokio::time::sleep(Duration::from_secs(3)).await;
    orc(&node, &["event", "post", "timed.late"]).await;
    let since = format!("{}ms", (early.elapsed() - Duration::from_secs(1)).as_millis());
    let listed = orc(&node, &["event", "list", "--type", "timed.*", "--since", &since]).await;
    assert!(listed.contains("timed.late") && !listed.contains("timed.early"), "{listed}");
}

#[tokio::test]
async fn a_tail_starts_at_an_event_number_a_time_or_now() {
    let node = shared().await;
    orc(&node, &["event", "post", "tailed.one", "1"]).await;
    let of_type = ["event", "tail", "--type", "tailed.*"];
    let mut ago = RunningCommand::new(&node, &[&of_type[..], &["--since", "10m"]].concat());
    let line = ago.line().await;
    assert!(line.contains("tailed.one") && line.ends_with(r#"{"data":1}"#), "{line}");
    let mut document = RunningCommand::new(&node, &[&of_type[..], &["--since", "0", "-o", "jsonl"]].concat());
    let first = document.json().await;
    assert_eq!((&first["type"], &first["data"]), (&json!("tailed.one"), &json!({"data": 1})));
    let seq = first["seq"].to_string();
    let mut after = RunningCommand::new(&node, &[&of_type[..], &["--since", &seq]].concat());
    let mut now = RunningCommand::new(&node, &of_type);
    let ticking = until(|| async {
        node.post("/events", r#"{"type": "tailed.tick"}"#).await.ok(202);
        None::<()>
    });
    tokio::select! {
        (now, after) = async { (now.line().await, after.line().await) } => {
            assert!(now.contains("tailed.tick") && after.contains("tailed.tick"), "{now}; {after}");
        }
        () = ticking => {}
    }
    assert!(ago.line().await.contains("tailed.tick"));
    assert_eq!(document.json().await["type"], "tailed.tick");
    for following in [ago, document, after, now] {
        following.stop().await;
    }
}

#[tokio::test]
async fn a_tail_ends_at_its_timeout() {
    let node = shared().await;
    let output = refused(&node, 124, &["event", "tail", "--type", "no.such", "--timeout", "300ms"]).await;
    assert!(output.contains("error[TIMEOUT]"), "{output}");
}

#[tokio::test]
async fn an_unknown_or_invalid_event_is_reported() {
    let node = shared().await;
    let output = refused(&node, 5, &["event", "get", "999999999"]).await;
    assert!(output.contains("error[NOT_FOUND]") && output.contains("999999999"), "{output}");
    let output = refused(&node, 2, &["event", "list", "--since", "yesterday"]).await;
    assert!(output.contains("--since yesterday") && output.contains("10m"), "{output}");
    refused(&node, 2, &["event", "tail", "--since", "yesterday"]).await;
    refused(&node, 2, &["event", "get", "x"]).await;
    refused(&node, 2, &["event", "list", "--limit", "0"]).await;
    let output = refused(&node, 2, &["event", "post", "workflow.created"]).await;
    assert!(output.contains("error[VALIDATION_FAILED]") && output.contains("workflow"), "{output}");
    let unreachable = NodeClient::at(UNREACHABLE);
    for arguments in [&["event", "list"][..], &["event", "tail"], &["event", "post", "a.b"]] {
        refused(&unreachable, 7, &[arguments, &["--timeout", "1s"]].concat()).await;
    }
}
