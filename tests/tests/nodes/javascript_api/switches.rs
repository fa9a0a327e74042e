//! Tests of all `enable…` switches in the JavaScript orchestrator API: each can be turned off and on again.

use std::sync::atomic::{AtomicUsize, Ordering};
use std::sync::{Arc, Mutex, PoisonError};
use std::time::Duration;

use anyhow::{Result, ensure};
use orc_client::wire::{ComponentStatus, RunStatus};
use orc_client::{TaskCtx, TaskError, Worker};
use serde_json::{Value, json};

use super::fixture::{Fixture, TIMEOUT, broken, echoing, until};

#[tokio::test(flavor = "multi_thread")]
async fn disabled_features_are_off() -> Result<()> {
    let mut fixture = Fixture::start("switches").await?;
    fixture.cluster.start_worker("stopped", 1)?;
    let _worker = broken(echoing(fixture.worker("worker"))).start().connected().await?;
    run_tests!(&fixture;
        enable_error_recovery_off_tries_nothing_again,
        enable_retry_off_tries_no_step_again,
        enable_parallel_execution_off_runs_one_step_at_a_time,
        enable_message_queue_off_takes_no_durable_messages,
        enable_priority_scheduling_off_is_first_come_first_served,
        enable_dependency_resolution_off_refuses_dependencies,
        enable_versioning_off_keeps_the_newest_only,
        enable_heartbeat_off_keeps_a_silent_component,
        get_status_names_what_is_off,
    );
    Ok(())
}

/// Runs a task and a step that always fail, and returns the number of attempts for each.
async fn attempts(fixture: &Fixture) -> Result<(u32, u32)> {
    let retry = json!({ "limit": 2, "delay": 10 });
    let id = fixture.schedule_task(json!({ "name": "Doomed", "type": "broken", "retry": retry })).await?;
    let task = fixture.orc.tasks().handle(id).wait().timeout(TIMEOUT).await?;
    let step = json!({ "name": "Break", "action": "broken", "retry": retry });
    let run = fixture.create_workflow(json!({ "name": "Doomed", "steps": [step] })).await?;
    Ok((task.view().attempts, fixture.ended(&run).await?.steps[0].attempts))
}

async fn enable_error_recovery_off_tries_nothing_again(fixture: &Fixture) -> Result<()> {
    let off = async {
        ensure!(attempts(fixture).await? == (1, 1), "neither the task nor the step is repeated");
        Ok(())
    };
    fixture.with_config(json!({ "enableErrorRecovery": false }), off).await?;
    ensure!(attempts(fixture).await? == (2, 2), "both are repeated");
    Ok(())
}

async fn enable_retry_off_tries_no_step_again(fixture: &Fixture) -> Result<()> {
    fixture
        .with_config(json!({ "workflow": { "enableRetry": false } }), async {
            ensure!(attempts(fixture).await? == (2, 1), "only the task is repeated");
            Ok(())
        })
        .await
}

/// Returns the peak number of steps that executed concurrently within one run.
async fn at_once(fixture: &Fixture, wait_max: Duration) -> Result<usize> {
    let (now, most) = (Arc::new(AtomicUsize::new(0)), Arc::new(AtomicUsize::new(0)));
    let seen = Arc::clone(&most);
    let both = Arc::new(tokio::sync::Semaphore::new(0));
    let worker = fixture.worker("wide").task_fn("counted", move |_: TaskCtx, _: Value| {
        let (now, most, both) = (Arc::clone(&now), Arc::clone(&most), Arc::clone(&both));
        async move {
            let count = now.fetch_add(1, Ordering::SeqCst) + 1;
            most.fetch_max(count, Ordering::SeqCst);
            if count == 2 {
                both.add_permits(2);
            }
            // Wait for the other step to start, so that the two overlap. The wait times out if the
            // steps execute sequentially.
            let company = tokio::time::timeout(wait_max, both.acquire()).await;
            drop(company);
            now.fetch_sub(1, Ordering::SeqCst);
            Ok::<_, TaskError>(())
        }
    });
    let worker = worker.start().connected().await?;
    let steps = json!([{ "id": "a", "action": "counted" }, { "id": "b", "action": "counted" }]);
    let run = fixture
        .create_workflow(json!({ "name": "Wide", "steps": [{ "id": "both", "parallel": steps }] }))
        .await?;
    ensure!(fixture.ended(&run).await?.status == RunStatus::Completed, "the run completes");
    worker.stop().await?;
    Ok(seen.load(Ordering::SeqCst))
}

async fn enable_parallel_execution_off_runs_one_step_at_a_time(fixture: &Fixture) -> Result<()> {
    fixture
        .with_config(json!({ "workflow": { "enableParallelExecution": false } }), async {
            ensure!(
                at_once(fixture, Duration::from_millis(300)).await? == 1,
                "the steps run one after another"
            );
            Ok(())
        })
        .await?;
    ensure!(at_once(fixture, TIMEOUT).await? == 2, "both steps run at once");
    Ok(())
}

async fn enable_message_queue_off_takes_no_durable_messages(fixture: &Fixture) -> Result<()> {
    fixture
        .with_config(json!({ "components": { "enableMessageQueue": false } }), async {
            let note = json!({ "type": "note", "durable": true });
            let (status, answer) = fixture.post("/components/worker/messages", note).await?;
            ensure!(
                status == 409
                    && answer["hint"].as_str().is_some_and(|hint| hint.contains("enableMessageQueue")),
                "{answer}"
            );
            let (status, answer) =
                fixture.post("/components/worker/messages", json!({ "type": "ping", "payload": 1 })).await?;
            ensure!(status == 200 && answer["payload"] == 1, "requests still get replies: {answer}");
            Ok(())
        })
        .await
}

/// Schedules tasks with increasing priority for a worker with one slot, and returns the order of their
/// execution.
async fn order_of(fixture: &Fixture, action: &str) -> Result<Vec<u64>> {
    let mut ids = Vec::new();
    for priority in 1..=3 {
        let task = json!({ "name": "Ranked", "type": action, "priority": priority, "payload": priority });
        ids.push(fixture.schedule_task(task).await?);
    }
    let order = Arc::new(Mutex::new(Vec::new()));
    let noted = Arc::clone(&order);
    let note = move |_: TaskCtx, rank: u64| {
        noted.lock().unwrap_or_else(PoisonError::into_inner).push(rank);
        async { Ok::<_, TaskError>(()) }
    };
    let _worker = Worker::new(fixture.orc.clone()).slots(1).task_fn(action, note).start();
    for id in ids {
        fixture.orc.tasks().handle(id).wait().timeout(TIMEOUT).await?;
    }
    let order = order.lock().unwrap_or_else(PoisonError::into_inner).clone();
    Ok(order)
}

async fn enable_priority_scheduling_off_is_first_come_first_served(fixture: &Fixture) -> Result<()> {
    fixture
        .with_config(json!({ "tasks": { "enablePriorityScheduling": false } }), async {
            let order = order_of(fixture, "ranked-off").await?;
            ensure!(order == [1, 2, 3], "{order:?}");
            Ok(())
        })
        .await?;
    let order = order_of(fixture, "ranked-on").await?;
    ensure!(order == [3, 2, 1], "switched on, the most urgent first: {order:?}");
    Ok(())
}

async fn enable_dependency_resolution_off_refuses_dependencies(fixture: &Fixture) -> Result<()> {
    let first = fixture.schedule_task(json!({ "name": "First", "type": "echo" })).await?;
    let second = json!({ "name": "Second", "type": "echo", "dependencies": [first] });
    fixture
        .with_config(json!({ "tasks": { "enableDependencyResolution": false } }), async {
            let (status, answer) = fixture.post("/tasks", second.clone()).await?;
            let names_it = |text: &str| text.contains("enableDependencyResolution");
            ensure!(status == 409 && answer["hint"].as_str().is_some_and(names_it), "{status} {answer}");
            Ok(())
        })
        .await?;
    fixture.schedule_task(second).await?;
    Ok(())
}

async fn enable_versioning_off_keeps_the_newest_only(fixture: &Fixture) -> Result<()> {
    let written = async || {
        for number in 1..=3 {
            fixture.orc.state().set("versioned", number).await?;
        }
        anyhow::Ok(fixture.orc.state().versions("versioned").await?.len())
    };
    fixture
        .with_config(json!({ "state": { "enableVersioning": false } }), async {
            ensure!(written().await? == 1, "one version, the newest");
            Ok(())
        })
        .await?;
    ensure!(written().await? > 1, "with versioning on, older versions are kept");
    Ok(())
}

async fn enable_heartbeat_off_keeps_a_silent_component(fixture: &Fixture) -> Result<()> {
    let stopped = fixture.cluster.worker("stopped")?;
    let is_connected = async || {
        anyhow::Ok(fixture.orc.components().get("stopped").await?.status == ComponentStatus::Connected)
    };
    // A new heartbeat interval applies only to sessions that start after the setting has changed.
    let often = json!({ "components": { "heartbeatInterval": 100, "enableHeartbeat": false } });
    fixture
        .with_config(often, async {
            until("the worker", async || Ok(is_connected().await?.then_some(()))).await?;
            stopped.signal("STOP")?;
            // Let ten heartbeat intervals pass. A delay step measures this time on the cluster's own clock.
            let second = json!({ "name": "A second", "steps": [{ "name": "Wait", "delay": 1000 }] });
            fixture.ended(&fixture.create_workflow(second).await?).await?;
            ensure!(is_connected().await?, "silence ends no session");
            fixture.orc.cluster().set_config(&json!({ "components": { "enableHeartbeat": true } })).await?;
            until("a silent session to end", async || Ok((!is_connected().await?).then_some(()))).await
        })
        .await?;
    stopped.signal("CONT")
}

async fn get_status_names_what_is_off(fixture: &Fixture) -> Result<()> {
    let off = json!({
        "enableErrorRecovery": false, "enableMonitoring": false,
        "workflow": { "enableParallelExecution": false, "enableRetry": false },
        "components": { "enableHeartbeat": false, "enableMessageQueue": false },
        "tasks": { "enablePriorityScheduling": false, "enableDependencyResolution": false },
        "state": { "enableVersioning": false, "enableBackup": false }
    });
    fixture
        .with_config(off, async {
            let mut named = fixture.orc.status().await?.disabled;
            named.sort();
            let expected = [
                "components.enableHeartbeat",
                "components.enableMessageQueue",
                "enableErrorRecovery",
                "enableMonitoring",
                "state.enableBackup",
                "state.enableVersioning",
                "tasks.enableDependencyResolution",
                "tasks.enablePriorityScheduling",
                "workflow.enableParallelExecution",
                "workflow.enableRetry",
            ];
            ensure!(named == expected, "{named:?}");
            Ok(())
        })
        .await
}
