//! Tests how blocks, loops, joins, stops and variables combine with expressions, cleanup and retries. Each
//! test plays the worker.

use serde_json::{Value, json};

use crate::{
    driver::{PollingWorker, ended, id_of, start_run},
    examples::Fixture,
};

struct Flow {
    fixture: Fixture,
    worker: PollingWorker,
    run: String,
}

impl Flow {
    async fn start(mut definition: Value) -> Flow {
        definition["name"] = json!("flow");
        let fixture = Fixture::new().await;
        let worker = PollingWorker::new(&fixture.client, "worker", &["work"]).await;
        let run = start_run(&fixture.client, &definition).await;
        Flow { fixture, worker, run }
    }

    /// Takes the next task, which must have been given this value.
    async fn take(&self, value: &str) -> Value {
        let task = self.worker.take().await;
        assert_eq!(task["payload"]["value"], value);
        task
    }

    async fn complete(&self, value: &str) {
        self.worker.finish(&self.take(value).await, json!({ "made": value })).await;
    }

    async fn fail(&self, value: &str) {
        self.worker.fail_taken(&self.take(value).await).await;
    }

    async fn ends(&self, status: &str) -> Value {
        let run = ended(&self.fixture.client, &self.run).await;
        assert_eq!(run["status"], status, "{run}");
        run
    }

    async fn retry(&mut self) {
        self.ends("failed").await;
        self.run = id_of(&self.fixture.client.post(&format!("/runs/{}/retry", self.run), "{}").await.json());
    }
}

fn work(id: &str, value: &str) -> Value {
    json!({ "id": id, "action": "work", "retry": 1, "with": { "value": value } })
}

#[tokio::test]
async fn a_compensation_in_a_completed_template_sees_its_inputs_and_steps() {
    let mut rent = work("rent", "server");
    rent["compensate"] = work("give_back", "${{ steps.rent.outputs.made }} in ${{ inputs.zone }}");
    let mut flow = Flow::start(json!({
        "templates": { "host": { "inputs": { "zone": "string" }, "steps": [rent] } },
        "steps": [{ "steps": [{ "uses": "host", "with": { "zone": "eu" } }] }, work("test", "test")],
    }))
    .await;
    flow.complete("server").await;
    flow.fail("test").await;
    flow.complete("server in eu").await;
    flow.retry().await;
    flow.complete("server").await;
    flow.complete("test").await;
    flow.ends("completed").await;
}

#[tokio::test]
async fn a_block_restarts_by_itself_and_continues_when_the_run_is_retried() {
    let mut flow = Flow::start(json!({ "steps": [{
        "steps": [work("a", "a"), work("b", "after ${{ steps.a.outputs.made }}")],
        "retry": { "limit": 2, "delay": 0 },
        "onFailure": [work("report", "b ${{ steps.b.status }}")],
    }]}))
    .await;
    for _ in 0..2 {
        flow.complete("a").await;
        flow.fail("after a").await;
    }
    flow.complete("b failed").await;
    flow.retry().await;
    flow.complete("after a").await;
    flow.ends("completed").await;
}

#[tokio::test]
async fn a_retry_does_not_repeat_a_decided_join() {
    let mut next = work("next", "${{ steps.race.outputs.winner }}");
    next["if"] = json!("success()");
    let members = json!([work("a", "a"), { "id": "slow", "wait": "1h" }, { "id": "bad", "steps": [{ "stop": { "as": "failed" } }] }]);
    let mut flow =
        Flow::start(json!({ "steps": [{ "id": "race", "parallel": members, "join": "first" }, next] })).await;
    flow.complete("a").await;
    flow.fail("a").await;
    flow.retry().await;
    flow.complete("a").await;
    flow.ends("completed").await;
}

#[tokio::test]
async fn a_retry_of_a_stopped_run_stops_again() {
    let stop =
        json!({ "as": "completed", "scope": "run", "outputs": { "found": "${{ steps.a.outputs.made }}" } });
    let mut flow = Flow::start(json!({
        "steps": [{ "steps": [work("a", "a"), { "stop": stop }] }, work("never", "never")],
        "finally": [work("tidy", "tidy")],
    }))
    .await;
    flow.complete("a").await;
    flow.fail("tidy").await;
    flow.retry().await;
    flow.complete("tidy").await;
    assert_eq!(flow.ends("completed").await["outputs"], json!({ "found": "a" }));
}

#[tokio::test]
async fn a_loop_sees_the_variables_that_its_scripts_set() {
    let mut flow = Flow::start(json!({
        "vars": { "trail": "x" },
        "steps": [
            {
                "run": "echo \"trail=$TRAIL\" >> \"$ORC_VARS\"",
                "env": { "TRAIL": "${{ vars.trail }}${{ repeat.index }}" },
                "repeat": { "until": "size(vars.trail) == 4", "max": 5 },
                "concurrency": { "limit": 1 },
            },
            work("last", "${{ vars.trail }}"),
        ],
    }))
    .await;
    flow.fixture.worker("scripts", &["--allow", "run"]).await;
    flow.fail("x012").await;
    flow.retry().await;
    flow.complete("x012").await;
    flow.ends("completed").await;
}
