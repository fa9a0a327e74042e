//! Runs the example pipelines against a real git repository, with real `orc worker` processes.

use std::{collections::BTreeSet, process::Command};

use serde_json::{Value, json};

use crate::{
    driver::{ended, id_of, start_with},
    examples::{Fixture, example},
    node::until,
};

async fn with_workers(count: usize) -> Fixture {
    let mut fixture = Fixture::new().await;
    shell(&fixture, &format!("'{}' repo", example("make-repo.sh").display()));
    for number in 1..=count {
        fixture.worker(&format!("ci-{number}"), &["--allow", "run", "--slots", "4"]).await;
    }
    fixture
}

fn shell(fixture: &Fixture, script: &str) -> String {
    let mut command = Command::new("sh");
    command.args(["-ec", script]).current_dir(fixture.path("")).env("HOME", fixture.path("home"));
    let output = command.output().expect("the shell starts");
    assert!(output.status.success(), "{}", String::from_utf8_lossy(&output.stderr));
    String::from_utf8(output.stdout).expect("text")
}

async fn start(fixture: &Fixture, workflow: &str, mut inputs: Value) -> String {
    inputs["repo"] = json!(fixture.path("repo"));
    start_with(&fixture.client, &json!({ "workflow": workflow, "inputs": inputs })).await
}

async fn succeeded(fixture: &Fixture, run: &str) -> Value {
    let view = ended(&fixture.client, run).await;
    assert_eq!(view["conclusion"], "success", "{view}");
    view
}

/// Approves the next run that asks for an approval.
async fn approve(fixture: &Fixture) {
    let id = until(|| async {
        fixture.client.read("/approvals").await.ok(200)["items"][0]["id"].as_str().map(str::to_owned)
    })
    .await;
    fixture.client.post(&format!("/approvals/{id}/approve"), "{}").await.ok(200);
}

async fn worker_of_checkout(fixture: &Fixture, run: &str) -> String {
    let step = fixture.client.read(&format!("/runs/{run}/steps/checkout")).await.ok(200);
    step["history"][0]["component"].as_str().unwrap_or_else(|| panic!("no worker in {step}")).to_owned()
}

#[tokio::test]
async fn one_worker_builds_and_deploys_a_working_program() {
    let fixture = with_workers(1).await;
    let name = fixture.apply("pr-pipeline.yaml", &[]).await;
    let run = start(&fixture, &name, json!({ "target": fixture.path("staging") })).await;
    approve(&fixture).await;
    succeeded(&fixture, &run).await;
    assert_eq!(shell(&fixture, "echo b a b | staging/wordcount.pyz"), "2 b\n1 a\n");
    assert!(fixture.client.read("/events?types=pipeline.deployed").await.text.contains(&run));
}

#[tokio::test]
async fn forty_pipelines_complete_on_three_workers_although_one_loses_its_workspace() {
    let mut fixture = with_workers(3).await;
    let name = fixture.apply("pr-pipeline.yaml", &[]).await;
    // The first build of the branch pr-0 hangs, so that its worker is killed in the middle of a step.
    shell(
        &fixture,
        r#"cd repo; for number in $(seq 39); do git branch pr-$number; done; git switch -qc pr-0
        echo '$(shell mkdir "$$HOME/hangs" 2>/dev/null && sleep 280)' >> Makefile
        git -c user.name=t -c user.email=t@example.test commit -qam hang"#,
    );
    let mut runs = Vec::new();
    for number in 0..40 {
        let inputs = json!({ "ref": format!("pr-{number}"), "target": fixture.path("staging") });
        runs.push(start(&fixture, &name, inputs).await);
    }
    for _ in &runs[1..] {
        approve(&fixture).await;
    }
    let mut workers = BTreeSet::new();
    for run in &runs[1..] {
        succeeded(&fixture, run).await;
        workers.insert(worker_of_checkout(&fixture, run).await);
    }
    assert_eq!(workers.len(), 3);

    let victim = worker_of_checkout(&fixture, &runs[0]).await;
    fixture.client.put("/cluster/config", r#"{"components":{"disconnectGrace":200}}"#).await.ok(200);
    fixture.kill_worker(&victim);
    // The folder cannot be rebuilt, so the run would wait long for its worker.
    let release = format!("/runs/{}/release", runs[0]);
    until(|| async { (fixture.client.post(&release, "{}").await.status == 200).then_some(()) }).await;
    let lost = ended(&fixture.client, &runs[0]).await;
    assert_eq!(lost["error"]["code"], "WORKSPACE_LOST", "{lost}");
    let retry = id_of(&fixture.client.post(&format!("/runs/{}/retry", runs[0]), "{}").await.ok(201));
    approve(&fixture).await;
    succeeded(&fixture, &retry).await;
    assert_ne!(worker_of_checkout(&fixture, &retry).await, victim);
}

#[tokio::test]
async fn a_matrix_build_collects_every_combination() {
    let fixture = with_workers(3).await;
    let name = fixture.apply("matrix-build.yaml", &[]).await;
    let run = succeeded(&fixture, &start(&fixture, &name, json!({})).await).await;
    let packages = ["change-plain.pyz", "change-small.pyz", "main-plain.pyz", "main-small.pyz"];
    assert_eq!(run["outputs"]["packages"], json!(packages));
}

#[tokio::test]
async fn a_nightly_job_finds_the_cache_of_its_previous_run() {
    let fixture = with_workers(2).await;
    let name = fixture.apply("nightly-cache.yaml", &[]).await;
    for is_hit in [false, true] {
        let run = succeeded(&fixture, &start(&fixture, &name, json!({})).await).await;
        assert_eq!(run["outputs"]["cacheHit"], is_hit);
        let fetched = run["steps"][1]["output"]["stderr"].as_str().expect("the output of git");
        assert_eq!(fetched.is_empty(), is_hit, "{fetched}");
    }
}

#[tokio::test]
async fn a_review_is_checked_out_on_the_worker_that_has_the_agent() {
    let mut fixture = with_workers(2).await;
    let script = r#"#!/bin/sh
grep -q '^+.*20' .git/change.diff || exit 9
echo '{"type":"result","is_error":false,"result":"{\"blocking\": 0, \"summary\": \"fine\"}"}'
"#;
    let agent = format!("claude-code={}", fixture.program("review.sh", script));
    fixture.worker("reviewer", &["--allow", "run", "--agent", &agent, "--slots", "1"]).await;
    let name = fixture.apply("agent-review.yaml", &[]).await;
    let run = succeeded(&fixture, &start(&fixture, &name, json!({ "ref": "change" })).await).await;
    assert_eq!(run["outputs"]["summary"], "fine");
}
