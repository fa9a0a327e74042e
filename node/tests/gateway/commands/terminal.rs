//! Tests on a pseudo-terminal that foreign text cannot control the reader's terminal.

use serde_json::json;

use super::{RunningCommand, assert_contains, dedicated_node, orc};
use crate::{
    driver::{PollingWorker, ended, start_with},
    logs::post_lines,
    node::NodeClient,
    waiting_runs::waiting,
};

/// Sets the title, clears the screen in two ways, reverses, overwrites and hides text, and selects a color.
const FOREIGN: &str = "A\u{202e}\x1b]0;T\x07\x1b[2J\u{9b}2JB\rC\x1b[8m\x1b[35mD";
const COLOR: &str = "\x1b[35m";

fn on_terminal(node: &NodeClient, command: &str) -> RunningCommand {
    RunningCommand::on_terminal_sized(node, 40, 400, &[command])
}

#[track_caller]
fn assert_harmless(command: &str, screen: &str) {
    assert!(screen.contains(r"A\u202e"), "orc {command} does not show the text: {screen:?}");
    for control in ["\u{202e}", "\x1b]", "\x07", "\x1b[2J", "\u{9b}", "\rC", "\x1b[8m"] {
        assert!(!screen.contains(control), "orc {command} prints {control:?}: {screen:?}");
    }
    assert_eq!(
        screen.contains(COLOR),
        command.starts_with("logs") || command.contains("watch"),
        "orc {command}: {screen:?}"
    );
}

async fn check(node: &NodeClient, run: &str, commands: &[&str]) {
    for command in commands {
        let (_, screen, _) = on_terminal(node, &command.replace("RUN", run)).end().await;
        assert_harmless(command, &screen);
    }
}

#[tokio::test]
async fn titles_prompts_errors_and_logs_do_not_control_the_terminal() {
    let process = dedicated_node().await;
    let (node, text) = (process.client(), "${{ inputs.text }}");
    let steps = json!([{"id": "ask", "approval": {"prompt": text}}, {"id": "work", "action": "work"}]);
    let definition = json!({"name": "foreign", "title": text, "timeout": "1h", "steps": steps});
    let run = start_with(&node, &json!({"definition": definition, "inputs": {"text": FOREIGN}})).await;
    waiting(&node, &run).await;
    check(&node, &run, &["approval list", "approval list --color never", "runs list"]).await;
    assert_harmless("runs list -w", &on_terminal(&node, "runs list -w").wait_for_screen("CD").await);

    orc(&node, &["runs", "approve", &run]).await;
    let task = PollingWorker::new(&node, "worker", &["work"]).await.take().await;
    let (id, token) = (task["taskId"].as_str().expect("an id"), task["token"].as_u64().expect("a token"));
    assert_eq!(post_lines(&node, id, token, &json!({"text": FOREIGN}).to_string()).await.status, 204);
    let failure =
        json!({"token": token, "error": {"code": "BROKEN", "message": FOREIGN, "retryable": false}});
    node.post(&format!("/tasks/{id}/fail"), &failure.to_string()).await.ok(200);
    ended(&node, &run).await;
    check(&node, &run, &["runs get RUN", "runs get RUN -o json", "runs explain RUN", "runs watch RUN"]).await;
    check(&node, &run, &["logs RUN", "logs RUN -q", "logs RUN -f"]).await;
}

#[tokio::test]
async fn a_value_is_escaped_for_a_terminal_but_not_for_a_pipe() {
    let process = dedicated_node().await;
    let node = process.client();
    orc(&node, &["state", "set", "foreign", &json!(FOREIGN).to_string()]).await;
    check(&node, "", &["state get foreign", "state export"]).await;
    assert_contains(&orc(&node, &["state", "get", "foreign"]).await, &["A\u{202e}"]);
    assert_contains(&orc(&node, &["state", "export"]).await, &["A\u{202e}"]);
}
