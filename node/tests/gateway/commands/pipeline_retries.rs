//! Tests retries and reruns of runs with blocks, joins, stops, variables, workspaces and artifacts.

use super::{assert_contains, blocks::Pipelines, refused, run_with_stdin, text};
use crate::node::until;

/// Runs a workflow that fails, and retries it until it completes. `marks` lists the marks that each run adds.
async fn check(workflow: &str, marks: &[&str]) -> (Pipelines, String) {
    let test = Pipelines::new().await;
    let mut run = test.start(workflow).await;
    for count in 1..marks.len() {
        test.ends(&run, "failed", &marks[..count].join(" ")).await;
        run = test.runs(&["retry", &run, "-q"]).await;
    }
    test.ends(&run, "completed", &marks.join(" ")).await;
    (test, run)
}

#[tokio::test]
async fn blocks_and_templates_continue_from_their_failed_steps() {
    let workflow = "
workspace: true
templates:
  part: { inputs: { word: string }, steps: [{ run: mark $W, env: { W: '${{ inputs.word }}' } }, { run: once c }] }
steps:
  - { id: outer, steps: [{ run: mark a > file }, { uses: part, with: { word: b } }, { run: cat file && once d }] }";
    check(workflow, &["a b c", "c d", "d"]).await;
}

#[tokio::test]
async fn a_retry_repeats_the_compensated_steps_of_a_block() {
    let workflow = "
steps:
  - { id: book, steps: [{ run: mark do, compensate: { run: mark undo } }] }
  - { run: once pay }";
    check(workflow, &["do pay undo", "do pay"]).await;
}

#[tokio::test]
async fn a_retry_keeps_a_completed_join_and_the_variables() {
    let workflow = "
vars: { word: unset }
steps:
  - { id: race, join: first, parallel: [{ run: mark won; echo word=set >> $ORC_VARS }, { wait: 1h }, { run: exit 1 }] }
  - { run: once $W, env: { W: '${{ vars.word }}' } }";
    check(workflow, &["won set", "set"]).await;
}

#[tokio::test]
async fn a_failed_loop_starts_over() {
    let workflow = "\nsteps: [{ run: once $N, env: { N: '${{ repeat.index }}' }, repeat: { max: 2 } }]";
    check(workflow, &["0", "0 1", "0 1"]).await;
}

#[tokio::test]
async fn a_retry_does_not_pass_a_stop() {
    let test = Pipelines::new().await;
    let workflow = "
steps:
  - { id: guard, steps: [{ run: mark check }, { stop: { as: failed, scope: run } }] }
  - { run: mark never }";
    let run = test.start(workflow).await;
    test.ends(&run, "failed", "check").await;
    test.ends(&test.runs(&["retry", &run, "-q"]).await, "failed", "check").await;
}

#[tokio::test]
async fn a_retry_gets_the_artifacts_of_reused_steps() {
    let workflow = "
steps:
  - { id: build, run: mark build > out, artifacts: { dist: out } }
  - { id: ship, run: cat out && once ship, files: [build.dist] }";
    let (test, run) = check(workflow, &["build ship", "ship"]).await;
    assert_contains(&test.runs(&["get", &run]).await, &["build: artifact dist (", "ship: files build.dist"]);
    let input = r#"{"script": "cat out && mark edited"}"#;
    let rerun = test.runs(&["rerun", &run, "--from-step", "ship", "--step-input", input, "-q"]).await;
    test.ends(&rerun, "completed", "build ship ship edited").await;
}

const BUILD: &str = "
workspace: true
steps:
  - { id: plan, run: mark plan, workspace: false }
  - { id: clone, run: mkdir source && mark clone }
  - { id: test, run: cd source && once test }";

#[tokio::test]
async fn a_workspace_is_taken_over_once() {
    let test = Pipelines::new().await;
    let run = test.start(BUILD).await;
    test.ends(&run, "failed", "plan clone test").await;
    assert_contains(&test.runs(&["get", &run]).await, &["workspace default is on ann until"]);
    test.ends(&test.runs(&["retry", &run, "-q"]).await, "completed", "plan clone test test").await;
    test.ends(&test.runs(&["retry", &run, "-q"]).await, "completed", "plan clone test test clone test").await;
}

#[tokio::test]
async fn a_run_that_repeats_all_users_of_a_workspace_gets_an_empty_one() {
    let test = Pipelines::new().await;
    let run = test.start(BUILD).await;
    test.ends(&run, "failed", "plan clone test").await;
    let run = test.runs(&["retry", &run, "--all", "-q"]).await;
    test.ends(&run, "completed", "plan clone test plan clone test").await;
    let run = test.runs(&["rerun", &run, "--from-step", "clone", "-q"]).await;
    test.ends(&run, "completed", "plan clone test plan clone test clone test").await;
}

#[tokio::test]
async fn a_manual_step_does_not_run_in_an_expired_workspace() {
    let test = Pipelines::new().await;
    let workflow = "
workspace: { name: default, keep: 1s }
steps:
  - { id: build, run: mark build > out }
  - { id: ship, manual: true, run: cat out && once ship }";
    let (node, run) = (&test.0.client, test.start(workflow).await);
    test.ends(&run, "completed", "build").await;
    let path = format!("/runs/{run}");
    until(|| async { node.read(&path).await.json()["pipeline"]["workspaces"].as_null() }).await;
    assert_contains(&refused(node, 6, &["runs", "play", &run, "ship"]).await, &["--from-step ship"]);
    let run = test.runs(&["rerun", &run, "--from-step", "ship", "-q"]).await;
    test.ends(&run, "failed", "build build ship").await;
    let path = format!("/runs/{run}");
    until(|| async { node.read(&path).await.json()["pipeline"]["workspaces"].as_null() }).await;
    test.ends(&test.runs(&["retry", &run, "-q"]).await, "completed", "build build ship build ship").await;
}

#[tokio::test]
async fn a_step_names_the_killed_worker_that_has_its_workspace() {
    let mut test = Pipelines::new().await;
    let workflow = "
workspace: true
steps: [{ run: mark clone }, { id: hold, wait: { signal: go } }, { id: test, run: mark test }]";
    let run = test.start(workflow).await;
    test.waits(&run, "hold", "signal").await;
    test.0.kill_worker("ann");
    test.runs(&["signal", &run, "go"]).await;
    assert_eq!(test.waits(&run, "test", "workspace").await["on"][0], "ann");
}

#[tokio::test]
async fn play_and_rerun_say_that_a_later_run_has_the_workspace() {
    let test = Pipelines::new().await;
    let workflow = "
workspace: true
steps:
  - { id: build, run: mark build }
  - { id: stage, manual: true, run: mark stage }
  - { id: prod, manual: true, run: mark prod }";
    let (node, run) = (&test.0.client, test.start(workflow).await);
    test.ends(&run, "completed", "build").await;
    let staged = test.runs(&["play", &run, "stage", "-q"]).await;
    test.ends(&staged, "completed", "build stage").await;
    assert!(!test.runs(&["get", &run]).await.contains("orc runs play"));
    let advice = format!("orc runs play {staged} prod");
    assert_contains(&refused(node, 6, &["runs", "play", &run, "prod"]).await, &[&advice]);
    assert_contains(&test.runs(&["get", &staged]).await, &[&advice]);
    let output = run_with_stdin(node, "", &["runs", "rerun", &run, "--from-step", "prod"]).await;
    assert_contains(&text(&output.stderr), &["run again too: build"]);
}

#[tokio::test]
async fn repeated_waits_receive_their_events_again() {
    let cases: [(&str, &[&str]); 4] = [
        ("repeat: { max: 2 }, retry: { limit: 2, delay: 1ms }, uses: take", &["1 1 2 2 3"]),
        ("repeat: { max: 2 }, uses: take", &["1", "1 2", "1 2 3"]),
        ("steps: [{ id: a, uses: take }, { id: b, uses: take }]", &["1", "1 2", "2 3"]),
        ("foreach: { items: [a, b], maxParallel: 1 }, uses: take", &["1", "1 2", "2 3"]),
    ];
    for (form, marks) in cases {
        let workflow = "
templates:
  take:
    steps:
      - { id: got, wait: { event: number.sent, since: run } }
      - { run: once $N, env: { N: '${{ steps.got.outputs.data.data.n }}' } }
steps:
  - { id: send, foreach: { items: [1, 2, 3], maxParallel: 1 }, emit: { type: number.sent, data: { n: '${{ item }}' } } }
  - { id: work, FORM }
  - { id: last, wait: { event: number.sent, since: run } }
  - { run: mark $N, env: { N: '${{ steps.last.outputs.data.data.n }}' } }";
        check(&workflow.replace("FORM", form), marks).await;
    }
}
