//! Tests the commands that list, approve and reject approvals.

use serde_json::{Value, json};

use super::{assert_contains, documents, json, orc, orc_stderr, refused};
use crate::{
    driver::{ended, start_run},
    node::{NodeClient, shared},
    waiting_runs::{gate, waiting},
};

/// Starts a run that waits for an approval. Returns the ids of the run and the approval.
async fn gated(node: &NodeClient, name: &str) -> (String, String) {
    let run = start_run(node, &gate(name)).await;
    let view = waiting(node, &run).await;
    let id = view["steps"][0]["approvalId"].as_str().expect("the step waits for an approval").to_owned();
    (run, id)
}

#[tokio::test]
async fn an_approval_is_listed_and_only_approvers_can_grant_it() {
    let node = shared().await;
    let (run, id) = gated(&node, "cmd-gated").await;
    let (other, _) = gated(&node, "cmd-gated").await;
    let list = ["approval", "list", "--limit", "500"];
    assert_contains(
        &orc(&node, &list).await,
        &["APPROVAL", "REQUEST", &id, "cmd-gated", "gate", "ann,bob", "Deploy?"],
    );
    assert_contains(&orc(&node, &["approval", "ls", "--limit", "500", "-o", "wide"]).await, &["RUN", &run]);
    assert!(orc(&node, &[&list[..], &["-q"]].concat()).await.lines().any(|line| line == id));
    let lines = documents(&orc(&node, &[&list[..], &["-o", "jsonl"]].concat()).await);
    assert!(lines.iter().any(|one| one["id"] == *id && one["runId"] == *run));
    let hint = orc_stderr(&node, &["approval", "list", "--limit", "1"]).await;
    let (_, cursor) = hint.split_once("next: --cursor ").unwrap_or_else(|| panic!("{hint}"));
    assert!(!orc(&node, &["approval", "list", "--cursor", cursor, "-q"]).await.is_empty());

    let approve = ["approval", "approve", &id, "--comment", "go"];
    let with = |more: &'static [&'static str]| [&approve[..], more].concat();
    let unreachable = with(&["--data", r#"{"version": "1.2"}"#]);
    assert_contains(&refused(&node, 4, &unreachable).await, &["error[FORBIDDEN]"]);
    let wrong = refused(&node, 2, &with(&["--by", "ann", "--data", r#"{"version": 7}"#])).await;
    assert_contains(&wrong, &["VALIDATION_FAILED", "/data/version"]);
    let printed = orc(&node, &with(&["--by", "ann", "--data", r#"{"version": "1.2"}"#])).await;
    assert_contains(&printed, &["approved by ann", &run]);
    let output = ended(&node, &run).await["steps"][0]["output"].clone();
    assert_eq!((&output["comment"], &output["data"]), (&json!("go"), &json!({"version": "1.2"})));
    assert_contains(&refused(&node, 6, &with(&["--by", "bob"])).await, &["INVALID_TRANSITION"]);
    assert_contains(
        &refused(&node, 5, &["approval", "reject", "appr_00000000000000000000000000-0"]).await,
        &["NOT_FOUND"],
    );
    orc(&node, &["runs", "terminate", &other]).await;
}

#[tokio::test]
async fn a_rejected_approval_fails_the_step_with_the_reason() {
    let node = shared().await;
    let (run, id) = gated(&node, "cmd-rejected").await;
    let no = ["--by", "bob", "--comment", "not on a Friday"];
    let decided = json(&node, &[&["approval", "reject", &id][..], &no].concat()).await;
    assert_eq!((&decided["approved"], &decided["by"]), (&json!(false), &json!("bob")), "{decided}");
    refused(&node, 3, &["runs", "watch", &run]).await;
    assert_contains(&orc(&node, &["runs", "get", &run]).await, &["APPROVAL_REJECTED", "not on a Friday"]);
    let (run, _) = gated(&node, "cmd-rejected").await;
    let output = orc(&node, &[&["runs", "reject", &run, "gate"][..], &no].concat()).await;
    assert_contains(&output, &["rejected by bob", &run]);
    assert_eq!(ended(&node, &run).await["error"]["code"], "APPROVAL_REJECTED");
}

#[tokio::test]
async fn approving_by_run_needs_a_step_if_several_are_waiting() {
    let node = shared().await;
    let ask = |id: &str| json!({"id": id, "approval": {"prompt": format!("{id}?")}});
    let both = json!([{"id": "both", "parallel": [ask("left"), ask("right")]}]);
    let run = start_run(&node, &json!({"name": "cmd-both", "steps": both})).await;
    let view = waiting(&node, &run).await;
    let open = |view: &Value| {
        let steps = view["steps"].as_array().expect("steps").clone();
        steps.into_iter().filter(|step| step["approvalId"].is_string()).count()
    };
    assert_eq!(open(&view), 2, "{view}");
    assert_contains(
        &refused(&node, 2, &["runs", "approve", &run]).await,
        &["several steps wait", "left", "right"],
    );
    let none = refused(&node, 6, &["runs", "approve", &run, "middle"]).await;
    assert_contains(&none, &["awaits", "orc approval list"]);
    assert_eq!(
        orc(&node, &["runs", "approve", &run, "left", "-q"]).await.split_once('_').map(|id| id.0),
        Some("appr")
    );
    assert_contains(&orc(&node, &["runs", "approve", &run]).await, &["approved by", &run]);
    assert_eq!(ended(&node, &run).await["status"], "completed");
    assert_contains(&refused(&node, 6, &["runs", "approve", &run]).await, &[&run, "awaits"]);
}
