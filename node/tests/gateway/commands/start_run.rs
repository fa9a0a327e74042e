//! Tests `orc run` with files, stored workflows and inputs, including the validation before a run starts.

use serde_json::json;
use tempfile::tempdir;

use super::{assert_contains, documents, ended, file, json, orc, refused, run_with_stdin, text};
use crate::{driver, node::shared, waiting_runs::waiting};

const COUNTED: &str = "name: CMD Counted
labels: { team: ml }
inputs:
  n: { type: integer, default: 1 }
  word: { type: string, default: none }
steps:
- { id: check, condition: n == 7 }
outputs: { got: inputs.word }
finally:
- { id: after, delay: 1ms }
";

#[tokio::test]
async fn a_file_is_run_with_inputs_labels_and_a_priority() {
    let (node, folder) = (shared().await, tempdir().expect("a folder"));
    let path = file(&folder, "counted.yaml", COUNTED);
    let inputs = file(&folder, "inputs.json", r#"{"n": 2, "word": "file"}"#);
    let of_file = ["run", &path, "--input-file", &inputs];
    let more = ["-i", "n=7", "--label", "cmd=counted", "--label", "team=x", "--priority", "high"];
    let started = json(&node, &[&of_file[..], &more].concat()).await;
    let run = started["runId"].as_str().expect("an id");
    let view = driver::ended(&node, run).await;
    assert_eq!((&view["conclusion"], &view["outputs"]), (&json!("success"), &json!({"got": "file"})));
    assert_eq!((&view["labels"], &view["priority"]), (&json!({"cmd": "counted", "team": "x"}), &json!(3)));
    assert_eq!(view["startedBy"], "cli");

    let output = orc(&node, &["run", &path, "--detach"]).await;
    assert_contains(&output, &["Run run_", "of CMD Counted is"]);
    let by_name = ended(&node, &["run", &path, "--input", r#"{"word": "all"}"#]).await;
    assert_contains(&text(&by_name.stderr), &["watch it: orc runs watch run_"]);
    let of_stdin = text(&run_with_stdin(&node, COUNTED, &["run", "-", "-q"]).await.stdout);
    assert_eq!(driver::ended(&node, &of_stdin).await["conclusion"], "gated");
    let of_stdin =
        text(&run_with_stdin(&node, r#"{"n": 7}"#, &["run", &path, "--input-file", "-", "-q"]).await.stdout);
    assert_eq!(driver::ended(&node, &of_stdin).await["conclusion"], "success");
}

#[tokio::test]
async fn a_webhook_workflow_can_be_tested_with_a_trigger_file() {
    let (node, folder) = (shared().await, tempdir().expect("a folder"));
    let hooked = "name: CMD Tried\nsteps: [{ id: check, condition: trigger.body.number == 7 }]\n";
    let (path, body) = (file(&folder, "hooked.yaml", hooked), file(&folder, "body.json", r#"{"number": 7}"#));
    let run = orc(&node, &["run", &path, "--trigger-file", &body, "-q"]).await;
    assert_eq!(driver::ended(&node, &run).await["conclusion"], "success");
    assert_contains(
        &refused(&node, 2, &["run", &path, "--trigger-file", &path]).await,
        &["hooked.yaml: expected"],
    );
}

#[tokio::test]
async fn a_trial_sets_the_event_and_a_dry_run_evaluates_the_filter() {
    let (node, folder) = (shared().await, tempdir().expect("a folder"));
    let hooked = "name: CMD Event\nlabels: { event: '${{ trigger.event }}' }\nsteps: [delay: 1ms]\n\
                  triggers: { webhook: { id: git, secret: HOOK, filter: trigger.event == 'push' } }";
    let path = file(&folder, "hooked.yaml", hooked);
    for (event, passes) in [("push", true), ("issues", false)] {
        let plan = orc(&node, &["run", &path, "--trigger-event", event, "--dry-run", "-o", "json"]).await;
        let plan: serde_json::Value = serde_json::from_str(&plan).expect("the plan is JSON");
        assert_eq!(plan["filters"][0]["passes"], passes, "{plan}");
    }
    let run = orc(&node, &["run", &path, "--trigger-event", "push", "-q"]).await;
    assert_eq!(driver::ended(&node, &run).await["labels"]["event"], "push");
}

#[tokio::test]
async fn a_string_input_keeps_the_typed_text() {
    let (node, folder) = (shared().await, tempdir().expect("a folder"));
    let text =
        "name: CMD Typed\ninputs: { version: string, n: number }\nsteps:\n- { id: wait, delay: 1ms }\n";
    let path = file(&folder, "typed.yaml", text);
    orc(&node, &["workflow", "apply", &path]).await;
    let given = ["-i", "version=3.10", "-i", "n=0.90"];
    for of in ["cmd-typed", "cmd-typed@1", &path] {
        let run = orc(&node, &[&["run", of, "-q"], &given[..]].concat()).await;
        assert_eq!(driver::ended(&node, &run).await["inputs"], json!({"version": "3.10", "n": 0.9}), "{of}");
        let again = orc(&node, &["runs", "rerun", &run, "-q", "-i", "version=1234567"]).await;
        assert_eq!(driver::ended(&node, &again).await["inputs"]["version"], "1234567", "{of}");
    }
    let schedule = ["schedule", "create", "cmd-typed", "--workflow", "cmd-typed", "--cron", "0 3 1 1 *"];
    assert_eq!(json(&node, &[&schedule[..], &given].concat()).await["inputs"]["version"], "3.10");
    orc(&node, &["state", "set", "cmd.typed", "3.10"]).await;
    assert_eq!(super::stored(&node, "cmd.typed").await, Some(json!("3.10")));
    assert_contains(&refused(&node, 5, &["run", "list"]).await, &["did you mean `orc runs list`?"]);
}

#[tokio::test]
async fn an_invalid_file_or_input_is_reported_before_the_start() {
    let (node, folder) = (shared().await, tempdir().expect("a folder"));
    let path = file(&folder, "counted.yaml", &COUNTED.replace("Counted", "Uncounted"));
    let bad = file(&folder, "bad.yaml", "name: Bad\nsteps:\n- { id: a, typ: task }\n");
    assert_contains(&refused(&node, 8, &["run", &bad]).await, &["bad.yaml:3:", "typ", "did you mean"]);
    assert_contains(&refused(&node, 8, &["run", &path, "-i", "n=x"]).await, &["error[INPUT]", "n"]);
    assert_contains(&refused(&node, 8, &["run", &path, "-i", "m=1", "--dry-run"]).await, &["m"]);
    let nowhere = format!("{path}.yaml");
    assert_contains(&refused(&node, 2, &["run", &nowhere]).await, &["error[USAGE]", &nowhere]);
    assert_contains(&refused(&node, 2, &["run", &path, "-i", "n"]).await, &["KEY=VALUE"]);
    assert_contains(
        &refused(&node, 2, &["run", &path, "--input", "[1]"]).await,
        &["--input: ", "JSON object"],
    );
    let broken = file(&folder, "inputs.yaml", "n: [");
    assert_contains(&refused(&node, 2, &["run", &path, "--input-file", &broken]).await, &["--input-file: "]);
    assert_contains(&refused(&node, 2, &["run", &path, "--priority", "hgih"]).await, &["--priority"]);
    refused(&node, 2, &["run", &path, "--watch", "--detach"]).await;

    let plan = ended(&node, &["run", &path, "--dry-run"]).await;
    assert_contains(
        &text(&plan.stdout),
        &["STEP", "check", "condition", "n == 7", "finally", "after", "delay"],
    );
    assert_contains(&text(&plan.stderr), &["CMD Uncounted: 1 step, sequence, finally"]);
    let plan = json(&node, &["run", &path, "--dry-run"]).await;
    assert_eq!((&plan["valid"], &plan["steps"][0]["id"]), (&json!(true), &json!("check")));
    assert_eq!(json(&node, &["runs", "ls", "--workflow", "cmd-uncounted"]).await["items"], json!([]));
}

#[tokio::test]
async fn a_stored_workflow_runs_by_name_and_version() {
    let node = shared().await;
    for n in [7, 8] {
        let document = json!({"name": "CMD Kept", "inputs": {"n": {"type": "integer", "default": n}},
                              "steps": [{"id": "check", "condition": "n == 7"}]});
        node.post("/workflows", &document.to_string()).await.ok(201);
    }
    let latest = orc(&node, &["run", "cmd-kept", "-q"]).await;
    let view = driver::ended(&node, &latest).await;
    assert_eq!(
        (&view["workflowVersion"], &view["conclusion"]),
        (&json!("cmd-kept@2"), &json!("gated")),
        "{view}"
    );
    let first = orc(&node, &["run", "cmd-kept@1", "-q"]).await;
    assert_eq!(driver::ended(&node, &first).await["workflowVersion"], "cmd-kept@1");
    assert_contains(&orc(&node, &["runs", "get", &latest]).await, &["✓ Completed (gated) in ", "CMD Kept"]);
    assert_contains(
        &refused(&node, 5, &["run", "nobody-kept-this"]).await,
        &["NOT_FOUND", "nobody-kept-this"],
    );
    refused(&node, 5, &["run", "cmd-kept@9"]).await;
    assert_contains(
        &refused(&node, 2, &["run", "cmd-kept@new"]).await,
        &["`new` is not a version", "NAME@3"],
    );
    assert_contains(&refused(&node, 2, &["run", "cmd-kept", "--dry-run"]).await, &["orc workflow graph"]);
    let wrong = refused(&node, 8, &["run", "cmd-kept", "-i", "n=x", "-o", "json"]).await;
    assert_eq!(documents(&wrong)[0]["errors"][0]["pointer"], "/inputs/n");
}

#[tokio::test]
async fn keys_and_dedupe_values_start_a_run_once() {
    let (node, folder) = (shared().await, tempdir().expect("a folder"));
    let text = "name: CMD Once\nconcurrency: { group: all }\nsteps:\n- { id: go, wait: { signal: go } }\n";
    let path = file(&folder, "once.yaml", text);
    let run = async |more: &[&str]| orc(&node, &[&["run", &path, "-q"], more].concat()).await;
    let first = run(&["--idempotency-key", "cmd-once", "--dedupe", "cmd-once"]).await;
    assert_eq!(run(&["--idempotency-key", "cmd-once", "--dedupe", "cmd-once"]).await, first);
    assert_eq!(run(&["--dedupe", "cmd-once"]).await, first);
    let output = orc(&node, &["run", &path, "--dedupe", "cmd-once"]).await;
    assert_contains(&output, &[&first, "which was active already is"]);
    let output = json(&node, &["run", &path, "--dedupe", "cmd-once"]).await;
    assert_eq!((&output["runId"], &output["deduplicated"]), (&json!(first), &json!(true)));
    let long = "w".repeat(300);
    assert_contains(
        &refused(&node, 2, &["run", &path, "--dedupe", &long]).await,
        &["VALIDATION_FAILED", "/dedupe"],
    );
    let reused = ["run", &path, "--idempotency-key", "cmd-once", "--label", "other=1"];
    assert_contains(&refused(&node, 6, &reused).await, &["IDEMPOTENCY_KEY_REUSED"]);
    let other = run(&["--concurrency-key", "mine"]).await;
    assert_eq!(waiting(&node, &other).await["group"], "mine");
    let second = run(&[]).await;
    assert_contains(
        &orc(&node, &["runs", "get", &second]).await,
        &["queued", "concurrency group all", "1 of 1 runs"],
    );
    for run in [&second, &first, &other] {
        orc(&node, &["runs", "terminate", run]).await;
    }
}
