//! Checks the performance targets of the JavaScript API with short measurements on a three-node cluster that
//! runs a debug build. `docs/benchmarks.md` has the figures of a release build.

use std::time::Duration;

use anyhow::{Result, ensure};
use futures::{StreamExt, stream};
use orc_client::{TaskCtx, TaskError, Workflow};
use orc_tests::{Load, every_run_completed, three_echo_steps};
use serde_json::{Value, json};
use tokio::time::{Instant, sleep};

use super::fixture::{Fixture, TIMEOUT, echoing};

#[tokio::test(flavor = "multi_thread")]
async fn the_performance_targets_are_met() -> Result<()> {
    orc_tests::run_alone().await;
    let mut fixture = Fixture::with_failover("qualities").await?;
    fixture
        .orc
        .cluster()
        .set_config(&json!({ "maxConcurrentWorkflows": 2000, "maxConcurrentTasks": 4000 }))
        .await?;
    let worker = echoing(fixture.worker("measured").slots(64))
        .task_fn("unlucky", |ctx: TaskCtx, _: Value| async move {
            if ctx.attempt() == 1 { Err(TaskError::new("BAD_LUCK", "not this time")) } else { Ok(()) }
        })
        .on_message("ask", |question: u32| async move { Ok(question) });
    let _worker = worker.start().connected().await?;
    run_tests!(&fixture;
        workflow_creation_takes_less_than_5_seconds,
        component_communication_takes_less_than_100_ms,
        more_than_95_percent_of_errors_are_recovered_from,
    );
    run_tests!(&mut fixture; more_than_99_9_percent_of_calls_are_answered_though_the_leader_is_killed);
    Ok(())
}

async fn workflow_creation_takes_less_than_5_seconds(fixture: &Fixture) -> Result<()> {
    let mut slowest = Duration::ZERO;
    for _ in 0..50 {
        let begun = Instant::now();
        fixture.orc.runs().start(Workflow::definition(three_echo_steps())).send().await?;
        slowest = slowest.max(begun.elapsed());
    }
    ensure!(slowest < Duration::from_secs(5), "the slowest took {slowest:?}");
    Ok(())
}

/// Only nine in ten messages need to be fast, because the machine may briefly be busy with other work.
async fn component_communication_takes_less_than_100_ms(fixture: &Fixture) -> Result<()> {
    let mut took = Vec::new();
    for id in (1..=3).cycle().take(60) {
        let asking = fixture.cluster.client_of(id)?;
        let begun = Instant::now();
        asking.components().send("measured", "ask", id).timeout(TIMEOUT).await?;
        took.push(begun.elapsed());
    }
    took.sort_unstable();
    ensure!(took[54] < Duration::from_millis(100), "{took:?}");
    Ok(())
}

async fn more_than_95_percent_of_errors_are_recovered_from(fixture: &Fixture) -> Result<()> {
    let unlucky = |number: u32| async move {
        let task =
            json!({ "name": format!("Unlucky {number}"), "type": "unlucky", "retry": { "delay": 10 } });
        let id = fixture.schedule_task(task).await?;
        let task = fixture.orc.tasks().handle(id).wait().timeout(TIMEOUT).await?;
        anyhow::Ok(task.output::<Value>().is_ok() && task.view().attempts == 2)
    };
    let ended: Vec<Result<bool>> = stream::iter((0..100).map(unlucky)).buffer_unordered(16).collect().await;
    let recovered = ended.iter().filter(|task| matches!(task, Ok(true))).count();
    ensure!(recovered > 95, "{recovered} of 100: {ended:?}");
    Ok(())
}

async fn more_than_99_9_percent_of_calls_are_answered_though_the_leader_is_killed(
    fixture: &mut Fixture,
) -> Result<()> {
    let begun = Instant::now();
    let load = Load::start(fixture.orc.clone(), 100, three_echo_steps());
    let leader = fixture.cluster.leader().await?;
    fixture.cluster.kill_node(leader)?;
    fixture.cluster.leader().await?;
    fixture.cluster.start_node(leader)?;
    fixture.cluster.ready(leader).await?;
    // Keep the load running until there are enough calls to distinguish a success rate of 99.9 % from 100 %.
    sleep(Duration::from_secs(10).saturating_sub(begun.elapsed())).await;
    let report = load.finish().await?;
    let (answered, lost) = (report.accepted.len(), report.failed.len());
    ensure!(
        answered >= 900 && lost * 1000 <= answered,
        "{answered} answered, {lost} not: {:?}",
        report.failed
    );
    every_run_completed(&fixture.orc, &report.accepted, TIMEOUT).await
}
