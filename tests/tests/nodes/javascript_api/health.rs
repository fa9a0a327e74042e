//! Tests of health checks in the JavaScript orchestrator API: `healthCheckInterval`, `healthCheckPassed`,
//! `healthCheckFailed` and `enableMonitoring`.

use std::cell::Cell;

use anyhow::{Result, ensure};
use serde_json::{Value, json};

use super::fixture::{Fixture, call, http, until, wait_for_event};

#[tokio::test(flavor = "multi_thread")]
async fn health_is_checked_as_documented() -> Result<()> {
    let mut fixture = Fixture::with_failover("health").await?;
    fixture.orc.cluster().set_config(&json!({ "healthCheckInterval": 200 })).await?;
    run_tests!(&mut fixture;
        on_health_check_passed_is_emitted_by_every_node_each_interval,
        on_health_check_failed_names_unhealthy_parts_until_they_recover,
        enable_monitoring_off_disables_checks_and_metrics,
    );
    Ok(())
}

async fn on_health_check_passed_is_emitted_by_every_node_each_interval(fixture: &mut Fixture) -> Result<()> {
    for node in ["node-1", "node-2", "node-3"] {
        let times = Cell::new(0);
        // Wait for the third event from this node, which comes two intervals after the first.
        let is_third = |data: &Value| {
            times.set(times.get() + u32::from(data["node"] == node));
            times.get() == 3
        };
        let passed = wait_for_event(fixture.orc.events().types(["health.checkPassed"]), is_third).await?;
        ensure!(passed["unhealthyComponents"] == json!([]), "{passed}");
    }
    Ok(())
}

async fn on_health_check_failed_names_unhealthy_parts_until_they_recover(
    fixture: &mut Fixture,
) -> Result<()> {
    let leader = fixture.cluster.leader().await?;
    let killed = leader % 3 + 1;
    fixture.cluster.kill_node(killed)?;
    // On a busy machine, other checks may have failed before. Only a leader checks the nodes.
    let names_nodes = |data: &Value| {
        data["unhealthyComponents"].as_array().is_some_and(|parts| parts.contains(&json!("nodes")))
    };
    wait_for_event(fixture.orc.events().types(["health.checkFailed"]), names_nodes).await?;
    fixture.cluster.start_node(killed)?;
    fixture.cluster.ready(killed).await?;
    until("the leader to be well again", async || {
        let (_, status) = call(&fixture.cluster.url(leader), "GET", "/status", None).await?;
        Ok((status["healthy"] == true).then_some(()))
    })
    .await
}

async fn enable_monitoring_off_disables_checks_and_metrics(fixture: &mut Fixture) -> Result<()> {
    let fixture = &*fixture;
    fixture
        .with_config(json!({ "enableMonitoring": false }), async {
            let since = fixture.orc.events().last_seq().await?;
            // Let five health check intervals pass. A delay step measures this time on the cluster's own
            // clock.
            let second = json!({ "name": "A second", "steps": [{ "name": "Wait", "delay": 1000 }] });
            fixture.ended(&fixture.create_workflow(second).await?).await?;
            let recorded = fixture.orc.events().types(["health.*"]).since(since).list(10).await?.items;
            ensure!(recorded.is_empty(), "no event is recorded: {recorded:?}");
            let (status, _) = http(&fixture.cluster.url(1), "GET", "/metrics", None).await?;
            ensure!(status == 404, "the metrics are switched off: {status}");
            Ok(())
        })
        .await?;
    let (status, _) = http(&fixture.cluster.url(1), "GET", "/metrics", None).await?;
    ensure!(status == 200, "the metrics are switched on: {status}");
    Ok(())
}
