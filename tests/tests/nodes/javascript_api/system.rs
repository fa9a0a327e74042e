//! Tests of the JavaScript orchestrator API as a whole: the quick start, `initialize`, `getStatus`,
//! `shutdown`, and metrics.

use std::time::Duration;

use anyhow::{Context, Result, ensure};
use serde_json::{Value, json};
use tokio::time::Instant;

use super::fixture::{Fixture, Gate, TIMEOUT, call, echoing, http, until};
use super::workflows::data_processing;

#[tokio::test(flavor = "multi_thread")]
async fn the_system_works_as_documented() -> Result<()> {
    let fixture = Fixture::start("system").await?;
    run_tests!(&fixture;
        initialize_ends_with_every_node_ready_and_healthy,
        the_quick_start_runs_as_written,
        get_status_has_the_documented_fields_and_counts,
        monitoring_systems_read_the_metrics_of_every_node,
    );
    Ok(())
}

async fn initialize_ends_with_every_node_ready_and_healthy(fixture: &Fixture) -> Result<()> {
    for id in 1..=3 {
        let url = fixture.cluster.url(id);
        ensure!(http(&url, "GET", "/readyz", None).await?.0 == 200, "node {id} is ready");
        let status = call(&url, "GET", "/status", None).await?.1;
        ensure!(status["initialized"] == true && status["healthy"] == true, "node {id}: {status}");
    }
    Ok(())
}

async fn the_quick_start_runs_as_written(fixture: &Fixture) -> Result<()> {
    let limits = json!({ "maxConcurrentWorkflows": 10, "maxConcurrentTasks": 50,
                         "enableMonitoring": true, "enableErrorRecovery": true });
    fixture.orc.cluster().set_config(&limits).await?;
    let worker = echoing(fixture.worker("quick")).start();
    let workflow = fixture.create_workflow(data_processing()).await?;
    let task =
        json!({ "name": "High Priority Analysis", "priority": 5, "payload": { "dataset": "customer_data" } });
    let task = fixture.schedule_task(task).await?;
    let status = fixture.get("/status").await?;
    ensure!(status["healthy"] == true, "{status}");
    ensure!(status["components"]["workflowManager"]["activeWorkflows"].is_u64(), "{status}");
    fixture.orc.runs().handle(workflow).wait().timeout(TIMEOUT).await?.output::<Value>()?;
    fixture.orc.tasks().handle(task).wait().timeout(TIMEOUT).await?.output::<Value>()?;
    Ok(worker.stop().await?)
}

async fn get_status_has_the_documented_fields_and_counts(fixture: &Fixture) -> Result<()> {
    let gate = Gate::closed();
    let worker = gate.on(fixture.worker("counted")).start().connected().await?;
    let run = json!({ "name": "Counted", "steps": [{ "name": "Long", "action": "gated" }] });
    let run = fixture.create_workflow(run).await?;
    let status = until("one running task and one connected worker", async || {
        let status = fixture.get("/status").await?;
        let running = &status["components"]["taskScheduler"]["runningTasks"];
        // The end of an earlier worker's session may not be recorded yet.
        let connected = &status["components"]["componentCoordinator"]["connectedComponents"];
        Ok((running == 1 && connected == 1).then_some(status))
    })
    .await?;
    let components = &status["components"];
    ensure!(components["workflowManager"]["activeWorkflows"] == 1, "{status}");
    ensure!(components["stateManager"].is_object(), "{status}");
    ensure!(status["uptime"].as_u64().is_some_and(|ms| ms > 0), "{status}");
    gate.open(1);
    fixture.ended(&run).await?;
    Ok(worker.stop().await?)
}

async fn monitoring_systems_read_the_metrics_of_every_node(fixture: &Fixture) -> Result<()> {
    for id in 1..=3 {
        let (status, text) = http(&fixture.cluster.url(id), "GET", "/metrics", None).await?;
        ensure!(status == 200, "{status}");
        for name in
            ["orc_workflow_runs_active", "orc_tasks_running", "orc_components_connected", "orc_raft_term"]
        {
            let described = text.contains(&format!("# TYPE {name} gauge"));
            ensure!(described, "{name} is among the metrics of node {id}");
        }
    }
    Ok(())
}

/// After a shutdown, acknowledged data is still there, another node is the leader, and the stopped node can
/// be restarted.
#[tokio::test(flavor = "multi_thread")]
async fn shutdown_hands_over_and_ends_with_0() -> Result<()> {
    let mut fixture = Fixture::with_failover("shutdown").await?;
    fixture.orc.state().set("before", 1).await?;
    let leader = fixture.cluster.leader().await?;
    fixture.cluster.process(leader)?.signal("TERM")?;
    let status = fixture.cluster.process(leader)?.ended(TIMEOUT).await?;
    ensure!(status.code() == Some(0), "the node ended with {status}");
    let begun = Instant::now();
    fixture.orc.state().set("after", 2).await?;
    ensure!(begun.elapsed() < Duration::from_secs(10), "another node takes over quickly");
    ensure!(fixture.cluster.leader().await? != leader, "the stopped node is no longer the leader");
    fixture.cluster.start_node(leader)?;
    fixture.cluster.ready(leader).await?;
    for (key, value) in [("before", "1"), ("after", "2")] {
        let entry = fixture
            .cluster
            .client_of(leader)?
            .state()
            .get(key)
            .await?
            .context("the write was acknowledged")?;
        ensure!(entry.value.get() == value, "{entry:?}");
    }
    Ok(())
}
