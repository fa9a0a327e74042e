//! Runs the workflow patterns in `examples/patterns`. Each test plays the worker, so it decides the order in
//! which tasks end and sees exactly which tasks start next.

use std::{cell::RefCell, fs};

use serde_json::{Value, json};

use crate::{
    driver::{PollingWorker, ended, start_with},
    examples::{Fixture, example},
    node::until,
};

struct Pattern {
    fixture: Fixture,
    worker: PollingWorker,
    workflow: String,
    run: String,
    /// Tasks that were delivered, but not taken by the test yet.
    tasks: RefCell<Vec<Value>>,
}

impl Pattern {
    async fn start(name: &str) -> Pattern {
        let file = format!("patterns/{name}.yaml");
        let lines = fs::read_to_string(example(&file)).expect("the example exists").lines().count();
        assert!(lines <= 10, "{file} has {lines} lines");
        let fixture = Fixture::new().await;
        let worker = PollingWorker::new(&fixture.client, "worker", &["work"]).await;
        let workflow = fixture.apply(&file, &[]).await;
        let run = start_with(&fixture.client, &json!({ "workflow": workflow })).await;
        Pattern { fixture, worker, workflow, run, tasks: RefCell::default() }
    }

    async fn start_another(&self) {
        start_with(&self.fixture.client, &json!({ "workflow": self.workflow })).await;
    }

    /// Takes the tasks of exactly these steps, which must be listed in alphabetical order.
    async fn starts<const N: usize>(&self, steps: [&str; N]) -> [Value; N] {
        until(|| async {
            let has_all = self.tasks.borrow().len() >= N;
            self.poll().await; // the last poll finds tasks that must not have started
            has_all.then_some(())
        })
        .await;
        let mut tasks = self.tasks.take();
        tasks.sort_by_key(|task| task["stepId"].to_string());
        assert_eq!(tasks.iter().map(|task| task["stepId"].clone()).collect::<Vec<_>>(), steps);
        tasks.try_into().expect("one task for each step")
    }

    async fn poll(&self) -> Value {
        let polled =
            self.fixture.client.post("/components/worker/poll", r#"{"max":8,"wait":100}"#).await.ok(200);
        self.tasks.borrow_mut().extend(polled["tasks"].as_array().into_iter().flatten().cloned());
        polled
    }

    async fn finish(&self, task: &Value) {
        self.worker.finish(task, json!({})).await;
    }

    /// Completes the only task that starts next, and returns its payload.
    async fn runs(&self, step: &str, output: Value) -> Value {
        let [task] = self.starts([step]).await;
        self.worker.finish(&task, output).await;
        task["payload"].clone()
    }

    async fn signal(&self, name: &str) {
        let answer = self.fixture.client.post(&format!("/runs/{}/signals/{name}", self.run), "{}").await;
        assert!(answer.status < 300, "{}", answer.text);
    }

    /// Waits for the request to cancel a task, and confirms it.
    async fn cancels(&self, task: &Value) {
        until(|| async { (self.poll().await["cancels"][0]["taskId"] == task["taskId"]).then_some(()) }).await;
        self.worker.fail_taken(task).await;
    }

    async fn completes(&self) {
        let run = ended(&self.fixture.client, &self.run).await;
        assert_eq!(run["conclusion"], "success", "{run}");
    }
}

#[tokio::test]
async fn a_multi_merge_continues_once_for_each_branch() {
    let pattern = Pattern::start("08-multi-merge").await;
    for task in pattern.starts(["code", "docs"]).await {
        pattern.finish(&task).await;
        assert_eq!(pattern.runs("publish", json!({})).await["what"], task["stepId"]);
    }
    pattern.completes().await;
}

#[tokio::test]
async fn a_discriminator_continues_once_after_the_first_branch() {
    let pattern = Pattern::start("09-structured-discriminator").await;
    let [eu, us] = pattern.starts(["eu", "us"]).await;
    pattern.finish(&us).await;
    pattern.runs("announce", json!({})).await;
    pattern.finish(&eu).await;
    pattern.completes().await;
}

#[tokio::test]
async fn a_cycle_is_entered_in_the_middle_and_left_by_either_exit() {
    for is_withdrawn in [false, true] {
        let pattern = Pattern::start("10-arbitrary-cycles").await;
        pattern.runs("review", json!({ "approved": false })).await;
        if is_withdrawn {
            pattern.runs("write", json!({ "withdrawn": true })).await;
        } else {
            pattern.runs("write", json!({})).await;
            pattern.runs("review", json!({ "approved": true })).await;
        }
        pattern.runs("close", json!({})).await;
        pattern.completes().await;
    }
}

#[tokio::test]
async fn unsynchronized_instances_do_not_delay_the_next_step() {
    let pattern = Pattern::start("12-instances-without-synchronization").await;
    pattern.runs("build", json!({})).await;
    for task in pattern.starts(["notify", "notify", "ship"]).await {
        pattern.finish(&task).await;
    }
    pattern.completes().await;
}

#[tokio::test]
async fn instances_add_instances_until_none_is_left() {
    let pattern = Pattern::start("15-instances-without-prior-knowledge").await;
    pattern.runs("crawl", json!({ "links": ["/a", "/b"] })).await;
    let [one, other] = pattern.starts(["crawl", "crawl"]).await;
    pattern.worker.finish(&one, json!({ "links": ["/c"] })).await;
    pattern.worker.finish(&other, json!({ "links": [] })).await;
    assert_eq!(pattern.runs("crawl", json!({ "links": [] })).await["page"], "/c");
    pattern.runs("report", json!({})).await;
    pattern.completes().await;
}

#[tokio::test]
async fn the_first_signal_makes_a_deferred_choice() {
    let pattern = Pattern::start("16-deferred-choice").await;
    pattern.signal("decline").await;
    pattern.signal("accept").await;
    pattern.runs("refund", json!({})).await;
    pattern.completes().await;
}

#[tokio::test]
async fn interleaved_steps_never_overlap() {
    let pattern = Pattern::start("17-interleaved-routing").await;
    let mut order = Vec::new();
    for _ in 0..3 {
        let task = pattern.worker.take().await;
        pattern.starts([]).await;
        pattern.finish(&task).await;
        order.push(task["stepId"].clone());
    }
    order.retain(|step| step != "vacuum");
    assert_eq!(order, ["migrate", "seed"]);
    pattern.completes().await;
}

#[tokio::test]
async fn a_signal_cancels_one_task() {
    let pattern = Pattern::start("19-cancel-task").await;
    let [soak] = pattern.starts(["soak"]).await;
    pattern.signal("skip").await;
    pattern.cancels(&soak).await;
    pattern.runs("ship", json!({})).await;
    pattern.completes().await;
}

#[tokio::test]
async fn a_loop_repeats_until_its_condition_holds() {
    let pattern = Pattern::start("21-structured-loop").await;
    for healthy in [false, false, true] {
        pattern.runs("probe", json!({ "healthy": healthy })).await;
    }
    pattern.runs("ship", json!({})).await;
    pattern.completes().await;
}

#[tokio::test]
async fn a_stop_cancels_only_its_region() {
    let pattern = Pattern::start("25-cancel-region").await;
    let [docs, fuzz, triage] = pattern.starts(["docs", "fuzz", "triage"]).await;
    pattern.worker.finish(&triage, json!({ "harmless": true })).await;
    pattern.cancels(&fuzz).await;
    pattern.starts([]).await;
    pattern.finish(&docs).await;
    pattern.runs("ship", json!({})).await;
    pattern.completes().await;
}

/// The join continues without its last branch, but a second run waits for that branch.
async fn check_blocking_join<const N: usize>(name: &str, branches: [&str; N]) {
    let pattern = Pattern::start(name).await;
    let tasks = pattern.starts(branches).await;
    pattern.start_another().await;
    for task in &tasks[1..] {
        pattern.starts([]).await;
        pattern.finish(task).await;
    }
    pattern.runs("announce", json!({})).await;
    pattern.starts([]).await;
    pattern.finish(&tasks[0]).await;
    pattern.completes().await;
    pattern.starts(branches).await;
}

#[tokio::test]
async fn a_blocking_discriminator_holds_the_next_run() {
    check_blocking_join("28-blocking-discriminator", ["eu", "us"]).await;
}

#[tokio::test]
async fn a_blocking_partial_join_holds_the_next_run() {
    check_blocking_join("31-blocking-partial-join", ["asia", "eu", "us"]).await;
}
