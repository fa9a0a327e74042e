//! Tests blocks, loops, joins, stops, manual steps and variables through `orc runs`, with a real worker.

use serde_json::{Value, json};

use super::{assert_contains, json, orc, orc_with_stdin, refused, run_with_stdin, text};
use crate::{
    driver::{ended, id_of},
    examples::Fixture,
    node::until,
};

/// A node and a worker. Scripts can call `mark WORD`, which records the word, and `once WORD`, which also
/// fails the first time.
pub(super) struct Pipelines(pub(super) Fixture);

impl Pipelines {
    pub(super) async fn new() -> Pipelines {
        let mut fixture = Fixture::new().await;
        let marks = fixture.path("marks").display().to_string();
        fixture.program("bin/mark", &format!("#!/bin/sh\necho $1 | tee -a {marks}\n"));
        fixture.program("bin/once", &format!("#!/bin/sh\nmark $1\n[ $(grep -cx $1 {marks}) -gt 1 ]\n"));
        fixture.worker("ann", &["--allow", "run", "--slots", "4"]).await;
        Pipelines(fixture)
    }

    pub(super) async fn start(&self, workflow: &str) -> String {
        let document = format!("name: test\ndefaults: {{ retry: 1 }}{workflow}");
        orc_with_stdin(&self.0.client, &document, &["run", "-", "-q"]).await
    }

    pub(super) async fn runs(&self, arguments: &[&str]) -> String {
        orc(&self.0.client, &[&["runs"], arguments].concat()).await
    }

    /// Waits for the end of a run. Checks its status and all marks so far.
    pub(super) async fn ends(&self, run: &str, status: &str, marks: &str) -> Value {
        let view = ended(&self.0.client, run).await;
        let found = std::fs::read_to_string(self.0.path("marks")).unwrap_or_default().replace('\n', " ");
        assert_eq!((view["status"].as_str(), found.trim()), (Some(status), marks), "{view}");
        view
    }

    /// Waits until a step waits for this reason, and returns the description of the wait.
    pub(super) async fn waits(&self, run: &str, step: &str, reason: &str) -> Value {
        until(|| async {
            let view = self.0.client.read(&format!("/runs/{run}/steps/{step}")).await.json();
            (view["waitingFor"]["reason"] == reason).then(|| view["waitingFor"].clone())
        })
        .await
    }
}

#[tokio::test]
async fn the_id_of_a_run_reaches_the_steps_in_its_blocks() {
    let test = Pipelines::new().await;
    let workflow = "
templates:
  gate:
    steps:
      - { id: go, wait: { signal: go } }
      - { id: ask, approval: { prompt: Ship? }, concurrency: { group: desk, limit: 1 } }
      - { id: each, foreach: { items: '[7]' }, run: mark inner }
steps:
  - { id: outer, steps: [{ id: first, run: mark first }, { id: gate, uses: gate }] }";
    let run = test.start(workflow).await;
    test.waits(&run, "outer", "signal").await;
    assert_contains(&test.runs(&["get", &run]).await, &[": it awaits the signal"]);
    assert_contains(&test.runs(&["explain", &run]).await, &["\n      outer.gate.go", "template `gate`"]);
    test.runs(&["signal", &run, "go"]).await;
    test.waits(&run, "outer.gate.ask", "approval").await;
    test.runs(&["approve", &run]).await;
    let view = test.ends(&run, "completed", "first inner").await;
    assert_contains(
        &test.runs(&["get", &run]).await,
        &["outer.gate: uses gate", "outer.gate.each[0]", "concurrency group desk"],
    );
    assert_contains(&test.runs(&["logs", &run]).await, &["[outer.first ", "[outer.gate.each[0] "]);
    assert_eq!(test.runs(&["logs", &run, "--step", "outer.gate", "-q"]).await, "inner");
    assert_eq!(test.runs(&["ls", "-q"]).await, run);
    test.runs(&["delete", &run, "--yes"]).await;
    let inner = view["pipeline"]["details"]["outer.gate.go"]["runId"].as_str().expect("a child run");
    assert_eq!(test.0.client.read(&format!("/runs/{inner}")).await.status, 404);
}

#[tokio::test]
async fn a_loop_shows_its_rounds_and_all_of_them_are_deleted() {
    let test = Pipelines::new().await;
    let workflow = "
steps:
  - { id: poll, run: mark $N, env: { N: '${{ repeat.index }}' }, repeat: { until: repeat.index == 2, max: 5 } }
  - { id: slow, run: mark slow, repeat: { every: 1h, max: 2 } }";
    let run = test.start(workflow).await;
    assert_eq!(test.waits(&run, "slow", "timer").await["detail"], "round 2 starts after a pause");
    test.runs(&["cancel", &run]).await;
    test.ends(&run, "cancelled", "0 1 2 slow").await;
    assert_contains(&test.runs(&["get", &run]).await, &["poll: round 3 of 5", "slow: round 1 of 2"]);
    assert_eq!(test.runs(&["logs", &run, "--step", "poll[1]", "-q"]).await, "1");
    let children = test.0.client.read(&format!("/runs/{run}/children")).await.ok(200);
    test.runs(&["delete", &run, "--yes"]).await;
    for index in 0..4 {
        let child = children["items"][index]["id"].as_str().expect("a child for each round");
        assert_eq!(test.0.client.read(&format!("/runs/{child}")).await.status, 404);
    }
}

#[tokio::test]
async fn progress_and_events_show_attempts_winners_and_stops() {
    let test = Pipelines::new().await;
    let workflow = "
name: shown
steps:
  - { id: flaky, retry: { limit: 3, delay: 1ms }, steps: [{ id: try, run: once try, retry: 1 }] }
  - { id: race, join: first, parallel: [{ id: fast, wait: 1ms }, { id: slow, wait: 1h }] }
  - { id: enough, stop: { as: completed, outputs: { early: true } } }
  - { id: never, run: mark never }
finally: [{ run: mark finally }]";
    let output = run_with_stdin(&test.0.client, workflow, &["run", "-", "--watch"]).await;
    assert_contains(&text(&output.stderr), &["flaky.try", "attempt 2 of 3", "won by fast"]);
    let run = test.runs(&["ls", "-q"]).await;
    assert_eq!(test.ends(&run, "completed", "try try finally").await["outputs"], json!({"early": true}));
    assert_contains(&test.runs(&["explain", &run]).await, &["stopped by `enough`", "won by fast"]);
    let events = test.0.client.read("/events?limit=500").await.text;
    assert_contains(
        &events,
        &["step.blockStarted", "step.roundScheduled", "step.joined", "workflow.stopped"],
    );
}

#[tokio::test]
async fn a_step_names_the_run_that_holds_its_concurrency_group() {
    let test = Pipelines::new().await;
    let workflow = "\nsteps: [{ id: deploy, wait: { signal: go }, concurrency: { group: prod, limit: 1 } }]";
    let first = test.start(workflow).await;
    test.waits(&first, "deploy", "signal").await;
    let second = test.start(workflow).await;
    assert_eq!(test.waits(&second, "deploy", "concurrency").await["on"], json!([first]));
    for run in [&second, &first] {
        test.runs(&["signal", run, "go"]).await;
    }
    test.ends(&second, "completed", "").await;
}

#[tokio::test]
async fn an_outdated_step_names_the_newer_run_and_runs_again_by_force() {
    let test = Pipelines::new().await;
    let workflow = "
steps:
  - { id: build, wait: { signal: go } }
  - { id: deploy, run: 'true', concurrency: { onConflict: skipOutdated } }";
    let (older, newer) = (test.start(workflow).await, test.start(workflow).await);
    for run in [&newer, &older] {
        test.runs(&["signal", run, "go"]).await;
        test.ends(run, "completed", "").await;
    }
    assert_contains(&test.runs(&["explain", &older]).await, &["`deploy` was outdated", &newer]);
    let forced = test.runs(&["rerun", &older, "--from-step", "deploy", "--force", "-q"]).await;
    assert_eq!(test.ends(&forced, "completed", "").await["conclusion"], "success");
}

#[tokio::test]
async fn a_wait_for_a_provider_a_container_or_a_rate_is_explained() {
    let mut test = Pipelines::new().await;
    test.0.worker("bob", &["--agent", "local=cat"]).await;
    let workflow = "
steps:
  - { id: first, run: mark first, rateLimit: { key: api, limit: 1, per: 1h } }
  - id: rest
    parallel:
      - { id: second, run: mark second, rateLimit: { key: api, limit: 1, per: 1h }, fairness: { key: red } }
      - { id: boxed, run: mark boxed, image: app, services: { db: { image: store } } }
      - { id: review, agent: { provider: other, prompt: Look } }";
    let run = test.start(workflow).await;
    for (step, reason) in [("second", "rateLimit"), ("boxed", "labels"), ("review", "labels")] {
        test.waits(&run, step, reason).await;
    }
    assert_contains(
        &test.runs(&["explain", &run]).await,
        &["rate limit `api`", "can start containers", "has the provider `other`"],
    );
    assert_contains(
        &test.runs(&["get", &run]).await,
        &["image app", "service db (store)", "rate limit api", "fairness key red"],
    );
}

const MANUAL: &str = "
vars: { target: staging }
steps:
  - { id: build, run: mark build }
  - { id: deploy, needs: [build], manual: true, run: mark $TO, env: { TO: '${{ vars.target }}' } }
  - { id: verify, needs: [deploy], run: mark verify }
  - { id: hold, needs: [build], wait: { signal: go } }";

#[tokio::test]
async fn a_manual_step_of_a_live_run_sees_variables_that_were_set() {
    let test = Pipelines::new().await;
    let (node, run) = (&test.0.client, test.start(MANUAL).await);
    test.waits(&run, "deploy", "manual").await;
    assert_contains(&refused(node, 8, &["runs", "set", &run, "targt=x"]).await, &["did you mean `target`"]);
    assert_contains(&refused(node, 6, &["runs", "play", &run, "build"]).await, &["manual: true"]);
    test.runs(&["set", &run, "target=prod"]).await;
    assert_contains(
        &test.runs(&["get", &run]).await,
        &[&format!("orc runs play {run} deploy"), "vars.target = \"prod\""],
    );
    let path = format!("/runs/{run}/steps/deploy/play");
    let play = || node.call_with(reqwest::Method::POST, &path, "", &[("idempotency-key", "play")]);
    assert_eq!(id_of(&play().await.ok(200)), run);
    assert_contains(&refused(node, 6, &["runs", "play", &run, "deploy"]).await, &["started before"]);
    test.runs(&["signal", &run, "go"]).await;
    test.ends(&run, "completed", "build prod verify").await;
    assert_eq!(id_of(&play().await.ok(200)), run, "a repeated call starts no new run");
    refused(node, 6, &["runs", "set", &run, "target=late"]).await;
}

#[tokio::test]
async fn a_manual_step_of_an_ended_run_starts_a_new_run() {
    let test = Pipelines::new().await;
    let run = test.start(MANUAL).await;
    test.runs(&["set", &run, "target=prod"]).await;
    test.runs(&["signal", &run, "go"]).await;
    test.ends(&run, "completed", "build").await;
    assert_contains(&test.runs(&["explain", &run]).await, &[&format!("orc runs play {run} deploy")]);
    let started = json(&test.0.client, &["runs", "play", &run, "deploy"]).await;
    assert_eq!(started["origin"]["runId"], run);
    test.ends(&id_of(&started), "completed", "build prod verify").await;
}

#[tokio::test]
async fn a_manual_step_does_not_turn_a_failed_run_into_a_success() {
    let test = Pipelines::new().await;
    let workflow = "
steps: [{ id: undo, manual: true, run: mark undo, compensate: { run: mark never } }, { id: ship, run: once ship }]
onFailure: [{ run: mark page }]
finally: [{ run: mark $AS, env: { AS: '${{ run.conclusion }}' } }]";
    let run = test.start(workflow).await;
    test.ends(&run, "failed", "ship page failure").await;
    let played = test.runs(&["play", &run, "undo", "-q"]).await;
    let view = test.ends(&played, "failed", "ship page failure undo failure").await;
    assert_contains(&view["error"].to_string(), &[&run]);
    let retry = test.runs(&["retry", &played, "-q"]).await;
    test.ends(&retry, "completed", "ship page failure undo failure ship success").await;
}

#[tokio::test]
async fn manual_steps_do_not_compensate_a_step_twice() {
    let test = Pipelines::new().await;
    let workflow = "
steps:
  - { id: ship, run: mark ship, compensate: { run: mark undo } }
  - { id: note, manual: true, run: mark note }
  - { id: check, manual: true, approval: { prompt: Good? } }";
    let (node, run) = (&test.0.client, test.start(workflow).await);
    test.ends(&run, "completed", "ship").await;
    let noted = test.runs(&["play", &run, "note", "-q"]).await;
    test.ends(&noted, "completed", "ship note").await;
    let checked = test.runs(&["play", &run, "check", "-q"]).await;
    test.waits(&checked, "check", "approval").await;
    assert_contains(&refused(node, 6, &["runs", "play", &run, "check"]).await, &["may still undo"]);
    test.runs(&["reject", &checked]).await;
    test.ends(&checked, "failed", "ship note undo").await;
    for run in [&run, &noted] {
        assert_contains(&refused(node, 6, &["runs", "play", run, "check"]).await, &[&checked, "has undone"]);
    }
}

#[tokio::test]
async fn refusals_after_a_stop_say_what_happened() {
    let test = Pipelines::new().await;
    let run = test
        .start("\nsteps: [{ stop: { as: completed } }, { id: late, manual: true, run: mark late }]")
        .await;
    test.ends(&run, "completed", "").await;
    assert_contains(&refused(&test.0.client, 6, &["runs", "play", &run, "late"]).await, &["a `stop` step"]);
    assert_contains(&refused(&test.0.client, 6, &["runs", "cancel", &run]).await, &["orc runs get"]);
}

#[tokio::test]
async fn approvals_in_items_are_explained_and_decided_through_the_run() {
    let test = Pipelines::new().await;
    let workflow = "
steps:
  - { id: one, foreach: { items: [a] }, approval: { prompt: Go? } }
  - { id: two, foreach: { items: [a, b] }, steps: [{ id: ask, approval: { prompt: Go? } }] }";
    let run = test.start(workflow).await;
    test.waits(&run, "one[0].one", "approval").await;
    assert_contains(&test.runs(&["approve", &run, "one"]).await, &[&run]);
    test.waits(&run, "two[0].ask", "approval").await;
    test.waits(&run, "two[1].ask", "approval").await;
    assert_contains(&test.runs(&["explain", &run]).await, &["waits: a person has to", "orc approval list"]);
    assert_contains(
        &refused(&test.0.client, 2, &["runs", "approve", &run]).await,
        &["two[0].ask, two[1].ask"],
    );
    test.runs(&["approve", &run, "two[1].ask"]).await;
    test.runs(&["approve", &run]).await;
    test.ends(&run, "completed", "").await;
}

#[tokio::test]
async fn later_steps_get_the_artifacts_of_failed_items_and_blocks() {
    let test = Pipelines::new().await;
    let workflow = "
templates:
  test:
    inputs: { code: number }
    steps:
      - { run: touch r$N; exit $N, env: { N: '${{ inputs.code }}' }, artifacts: { report: { paths: 'r*', when: always } } }
steps:
  - { id: fast, foreach: { items: [0, 1, 9], maxParallel: 1 }, uses: test, with: { code: '${{ item }}' } }
  - { id: all, if: always(), foreach: { items: [2, 3], failFast: false }, uses: test, with: { code: '${{ item }}' } }
  - { id: block, if: always(), steps: [{ run: touch r4, artifacts: { report: r4 } }, { run: exit 1 }] }
  - { if: always(), files: [fast.report, all.report, block.report], run: 'for f in r?; do mark $f; done' }";
    test.ends(&test.start(workflow).await, "failed", "r0 r1 r2 r3 r4").await;
}

#[tokio::test]
async fn a_retry_starts_a_block_over_after_its_finally() {
    let test = Pipelines::new().await;
    let workflow = "
steps:
  - steps: [{ id: make, run: 'mark make; echo vm=17 >> $ORC_OUTPUT' }, { run: once test }]
    finally: [{ run: mark $VM, env: { VM: '${{ steps.make.outputs.vm }}' } }]";
    let run = test.start(workflow).await;
    test.ends(&run, "failed", "make test 17").await;
    let retry = test.runs(&["retry", &run, "-q"]).await;
    test.ends(&retry, "completed", "make test 17 make test 17").await;
}

#[tokio::test]
async fn the_path_into_a_repeated_template_names_its_step_once() {
    let test = Pipelines::new().await;
    let workflow = "
templates:
  say: { inputs: { n: number }, steps: [{ id: it, run: mark $N, env: { N: '${{ inputs.n }}' } }] }
steps:
  - { id: each, foreach: { items: '[7]' }, uses: say, with: { n: '${{ item }}' } }
  - { id: again, repeat: { max: 2 }, uses: say, with: { n: '${{ repeat.index }}' } }";
    let run = test.start(workflow).await;
    assert_eq!(test.ends(&run, "completed", "7 0 1").await["pipeline"]["innerSteps"][0]["id"], "again.it");
    assert_contains(&test.runs(&["logs", &run]).await, &["[each[0].it ", "[again[1].it "]);
    for (path, line) in [("each[0]", "7"), ("each[0].it", "7"), ("again[0].it", "0"), ("again.it", "1")] {
        assert_eq!(test.runs(&["logs", &run, "--step", path, "-q"]).await, line, "{path}");
    }
}
