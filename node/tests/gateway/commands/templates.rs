//! Tests workflows that use templates and other files.

use serde_json::json;
use tempfile::tempdir;

use super::{RunningCommand, assert_contains, dedicated_node, file, json, orc, refused};
use crate::node::{server, shared, start};

#[tokio::test]
async fn a_folder_with_pieces_is_applied_and_runs_without_its_files() {
    let (node, folder) = (shared().await, tempdir().expect("a folder"));
    std::fs::create_dir(folder.path().join("lib")).expect("a folder");
    let main = "name: With pieces\nsteps: [{ id: a, uses: './lib/all.yaml#outer' }]
outputs: { word: steps.a.outputs.b.c.word }";
    file(&folder, "main.yaml", main);
    let library = "templates:
  outer: { steps: [{ id: b, uses: inner }] }
  inner: { steps: [{ id: c, uses: ../piece.yaml, with: { word: é } }] }";
    file(&folder, "lib/all.yaml", library);
    let piece = "\u{feff}inputs: { word: string }\nsteps: [wait: 1ms]\noutputs: { word: inputs.word }";
    let utf16: Vec<u8> = piece.encode_utf16().flat_map(u16::to_le_bytes).collect();
    std::fs::write(folder.path().join("piece.yaml"), utf16).expect("a file");
    let applied = orc(&node, &["workflow", "apply", folder.path().to_str().expect("UTF-8")]).await;
    assert_eq!(applied, "Workflow with-pieces@1 is applied");
    drop(folder);

    assert_eq!(json(&node, &["run", "with-pieces", "--watch"]).await["outputs"]["word"], "é");
    assert_contains(&orc(&node, &["workflow", "graph", "with-pieces"]).await, &["uses ./piece.yaml"]);
    let other = tempdir().expect("a folder");
    let saved = file(&other, "saved.yaml", &orc(&node, &["workflow", "get", "with-pieces"]).await);
    assert_eq!(orc(&node, &["workflow", "apply", &saved]).await, "Workflow with-pieces@1 is unchanged");
}

#[tokio::test]
async fn a_mistake_is_reported_in_the_file_that_has_it() {
    let (node, folder) = (shared().await, tempdir().expect("a folder"));
    let main = file(&folder, "main.yaml", "name: W\nsteps: [uses: ./piece.yaml]");
    for (piece, parts) in [
        ("steps:\n- { id: a, rnu: x }", ["piece.yaml:2:12 ", "`rnu`"]),
        ("steps: ]", ["piece.yaml:1:8 ", "not valid YAML"]),
        ("steps: [uses: gone.yaml]", ["piece.yaml:1:15 ", "gone.yaml cannot be used"]),
        ("steps: [uses: ./piece.yaml]", ["piece.yaml:1:15 ", "cannot use itself"]),
        ("steps: [id: a]\nonCancel: [id: b]", ["piece.yaml:2:1 ", "cannot have `onCancel`"]),
        ("templates: { t: {} }", ["main.yaml:2:15 ", "`#t`"]),
    ] {
        file(&folder, "piece.yaml", piece);
        assert_contains(&refused(&node, 8, &["run", &main]).await, &parts);
    }
}

#[tokio::test]
async fn templates_inherit_the_environment_and_pass_artifacts_on() {
    let (process, folder) = (dedicated_node().await, tempdir().expect("a folder"));
    let node = process.client();
    let _worker = RunningCommand::new(&node, &["worker", "--allow", "run"]);
    let text = "name: W
inputs: { word: { default: outer } }
env: { OUTER: '${{ inputs.word }}' }
defaults: { retry: 1 }
templates:
  make:
    inputs: { word: string }
    env: { INNER: '${{ inputs.word }}' }
    steps:
      - { run: touch $OUTER-$INNER.txt, artifacts: { dist: '*.txt' }, outputs: { code: output.exitCode } }
      - { run: exit 1, if: false, artifacts: { dist: '*.txt' } }
    outputs: { word: env.INNER }
steps:
  - { id: all, foreach: { items: [a, b] }, uses: make, with: { word: '${{ item }}' }, outputs: { n: size(output) } }
  - { id: last, repeat: { until: \"output.word == '1'\" }, uses: make, with: { word: '${{ repeat.index }}' } }
  - { run: echo *.txt, files: [all.dist, last.dist] }";
    let run = json(&node, &["run", &file(&folder, "w.yaml", text), "--watch", "--no-exit-status"]).await;
    let listed = run["outputs"]["stdout"].as_str().map(str::trim);
    assert_eq!(listed, Some("outer-1.txt outer-a.txt outer-b.txt"), "{run}");
}

#[tokio::test]
async fn a_stop_ends_the_loop_of_a_template_with_its_outputs() {
    let (node, folder) = (shared().await, tempdir().expect("a folder"));
    let text = "name: W
templates:
  t: { inputs: { n: integer }, steps: [{ stop: {}, if: inputs.n == 1 }], outputs: { n: inputs.n } }
steps: [{ uses: t, with: { n: '${{ repeat.index }}' }, repeat: { until: false, max: 4 } }]";
    assert_eq!(json(&node, &["run", &file(&folder, "w.yaml", text), "--watch"]).await["outputs"]["n"], 1);
}

#[tokio::test]
async fn new_forms_are_refused_until_the_cluster_is_upgraded() {
    let mut command = server(1, None);
    command.args(["--bootstrap", "--preset", "testing"]).env("ORC_RULES", "2");
    let process = start(command).await;
    let node = process.client();
    let definition = json!({ "name": "W", "steps": [{ "steps": [{ "wait": 1 }] }] });
    let (document, run) = (definition.to_string(), json!({ "definition": definition }).to_string());
    let (workflow, limit) = ("this workflow needs version 3", "a rate limit or fairness key needs version 3");
    for (answer, reason) in [
        (node.post("/workflows", &document).await, workflow),
        (node.put("/workflows/w", &document).await, workflow),
        (node.post("/runs", &run).await, workflow),
        (node.post("/tasks", r#"{"name": "a", "fairness": {"key": "red"}}"#).await, limit),
        (node.put("/actions/a/limit", r#"{"limit": 1, "per": "1s"}"#).await, limit),
        (node.call(reqwest::Method::DELETE, "/actions/a/limit", "").await, limit),
        (node.put("/secrets/KEY", r#"{"value": "long enough"}"#).await, "storing a secret needs version 4"),
        (node.call(reqwest::Method::DELETE, "/secrets/KEY", "").await, "deleting a secret needs version 4"),
    ] {
        assert_contains(&answer.ok(409).to_string(), &[reason, "orc cluster upgrade"]);
    }
    let checked = node.post("/workflows/validate", &document).await.ok(200);
    assert_contains(&checked["warnings"].to_string(), &["orc cluster upgrade"]);
    let folder = tempdir().expect("a folder");
    let path = file(&folder, "w.yaml", &document);
    for command in [&["run"][..], &["workflow", "apply"]] {
        let message = refused(&node, 6, &[command, &[&path, "--dry-run"]].concat()).await;
        assert_contains(&message, &["orc cluster upgrade"]);
    }
}
