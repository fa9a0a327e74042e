//! Tests of the JavaScript orchestrator API's configuration. Every key that is set must either take effect or
//! be rejected with a reason.

use std::path::PathBuf;

use anyhow::{Context, Result, ensure};
use orc_client::TaskStatus;
use orc_client::wire::{AttemptView, RunStatus, StepStatus};
use serde_json::{Value, json};

use super::fixture::{Fixture, Gate, TIMEOUT, broken, call, until};

#[tokio::test(flavor = "multi_thread")]
async fn the_configuration_works_as_documented() -> Result<()> {
    let fixture = Fixture::start("configuration").await?;
    let _worker = broken(fixture.worker("worker")).start().connected().await?;
    // The documented configuration enables backups, so it follows the case that expects none.
    run_tests!(&fixture;
        unsupported_settings_are_rejected_with_a_reason,
        max_concurrent_workflows_holds_the_others_back,
        max_concurrent_tasks_holds_the_others_back,
        retry_attempts_and_retry_delay_apply_to_tasks,
        workflow_retry_settings_apply_to_steps,
        step_timeout_ends_a_step_and_workflow_timeout_a_workflow,
        task_timeout_ends_an_attempt,
        component_timeout_ends_the_session_of_a_silent_poller,
        message_timeout_is_how_long_a_response_is_awaited,
        max_queue_size_bounds_the_messages_that_wait,
        max_versions_limits_the_history_of_a_key,
        enable_backup_backs_up_every_node_each_backup_interval,
        the_documented_configuration_is_accepted_by_every_node,
    );
    Ok(())
}

/// The basic and advanced configurations from the API's documentation, merged into one.
fn documented_configuration() -> Value {
    json!({
        "maxConcurrentWorkflows": 10, "maxConcurrentTasks": 50,
        "healthCheckInterval": 30000, "enableMonitoring": true,
        "enableErrorRecovery": true, "retryAttempts": 3, "retryDelay": 1000,
        "componentTimeout": 60000,
        "workflow": { "stepTimeout": 300_000, "workflowTimeout": 3_600_000, "enableParallelExecution": true,
                      "enableRetry": true, "maxRetryAttempts": 3, "retryDelay": 5000 },
        "components": { "messageTimeout": 30000, "heartbeatInterval": 15000, "enableHeartbeat": true,
                        "enableMessageQueue": true, "maxQueueSize": 1000 },
        "tasks": { "taskTimeout": 300_000, "schedulingInterval": 1000, "enablePriorityScheduling": true,
                   "enableDependencyResolution": true, "deadlockDetectionInterval": 30000 },
        "state": { "enablePersistence": true, "enableVersioning": true, "enableBackup": true,
                   "persistenceInterval": 30000, "maxVersions": 10, "backupInterval": 300_000,
                   "storageType": "database" }
    })
}

/// These keys are accepted but have no effect. `orc` schedules and persists work without waiting for an
/// interval, and always stores data on each node's disk.
const WITHOUT_EFFECT: [&str; 3] = ["schedulingInterval", "persistenceInterval", "storageType"];

async fn the_documented_configuration_is_accepted_by_every_node(fixture: &Fixture) -> Result<()> {
    let asked = documented_configuration();
    let set = async {
        for id in 1..=3 {
            let (_, shown) = call(&fixture.cluster.url(id), "GET", "/cluster/config", None).await?;
            let groups = asked.as_object().context("an object")?.iter();
            for (name, value) in groups {
                for (key, value) in value.as_object().into_iter().flatten() {
                    let same = shown[name][key] == *value || WITHOUT_EFFECT.contains(&key.as_str());
                    ensure!(same, "{name}.{key} is {} on node {id}", shown[name][key]);
                }
                ensure!(value.is_object() || shown[name] == *value, "{name} is {} on node {id}", shown[name]);
            }
        }
        Ok(())
    };
    fixture.with_config(asked.clone(), set).await
}

async fn unsupported_settings_are_rejected_with_a_reason(fixture: &Fixture) -> Result<()> {
    for (changes, reason) in [
        (json!({ "state": { "enablePersistence": false } }), "every acknowledged write is on the disks"),
        (json!({ "state": { "storageType": "paper" } }), "must be one of rocksdb, database"),
        (json!({ "maxConcurrentTask": 5 }), "did you mean `maxConcurrentTasks`?"),
        (json!({ "maxConcurrentTasks": 0 }), "is not between"),
        (json!({ "tasks": { "taskTimeout": "soon" } }), "is not a duration"),
    ] {
        let (status, problem) = fixture.put("/cluster/config", changes).await?;
        ensure!(
            status == 422 && problem["detail"].as_str().is_some_and(|text| text.contains(reason)),
            "{problem}"
        );
    }
    Ok(())
}

/// Waits until two counters in the status have the expected values. The status may lag, because nodes update
/// it at most ten times a second.
async fn until_status(fixture: &Fixture, component: &str, one: (&str, u64), two: (&str, u64)) -> Result<()> {
    until(&format!("{one:?} and {two:?} in the status"), async || {
        let status = fixture.get("/status").await?["components"][component].clone();
        Ok((status[one.0] == one.1 && status[two.0] == two.1).then_some(()))
    })
    .await
}

async fn max_concurrent_workflows_holds_the_others_back(fixture: &Fixture) -> Result<()> {
    fixture
        .with_config(json!({ "maxConcurrentWorkflows": 2 }), async {
            let gate = Gate::closed();
            let worker = gate.on(fixture.worker("places")).start().connected().await?;
            let busy = json!({ "name": "Busy", "steps": [{ "name": "Work", "action": "gated" }] });
            let mut ids = Vec::new();
            for _ in 0..4 {
                ids.push(fixture.create_workflow(busy.clone()).await?);
            }
            until_status(fixture, "workflowManager", ("activeWorkflows", 2), ("queuedWorkflows", 2)).await?;
            gate.open(4);
            for id in ids {
                ensure!(
                    fixture.ended(&id).await?.status == RunStatus::Completed,
                    "every run and task completes"
                );
            }
            Ok(worker.stop().await?)
        })
        .await
}

async fn max_concurrent_tasks_holds_the_others_back(fixture: &Fixture) -> Result<()> {
    let gate = Gate::closed();
    let worker = gate.on(fixture.worker("many-slots")).start().connected().await?;
    fixture
        .with_config(json!({ "maxConcurrentTasks": 2 }), async {
            let mut ids = Vec::new();
            for _ in 0..4 {
                ids.push(fixture.schedule_task(json!({ "name": "Long", "type": "gated" })).await?);
            }
            until_status(fixture, "taskScheduler", ("runningTasks", 2), ("queuedTasks", 2)).await?;
            let waiting = fixture.orc.tasks().get(&ids[3]).await?.waiting_for.context("it waits")?;
            ensure!(waiting.reason == "limit", "{waiting:?}");
            gate.open(4);
            for id in ids {
                ensure!(
                    ended(fixture, &id).await?.0 == TaskStatus::Completed,
                    "every run and task completes"
                );
            }
            Ok(worker.stop().await?)
        })
        .await
}

/// The final status of a task, with its attempts.
async fn ended(fixture: &Fixture, id: &str) -> Result<(TaskStatus, Vec<AttemptView>)> {
    let task = fixture.orc.tasks().handle(id).wait().timeout(TIMEOUT).await?.view().clone();
    Ok((task.status, task.history))
}

fn two_attempts_apart(attempts: &[AttemptView], pause_ms: u64) -> Result<()> {
    let [first, second] = attempts else { anyhow::bail!("not two attempts: {attempts:?}") };
    ensure!(second.started_at.0 - first.ended_at.0 >= pause_ms, "{pause_ms} ms apart: {attempts:?}");
    Ok(())
}

async fn retry_attempts_and_retry_delay_apply_to_tasks(fixture: &Fixture) -> Result<()> {
    fixture
        .with_config(json!({ "retryAttempts": 2, "retryDelay": 60 }), async {
            let id = fixture.schedule_task(json!({ "name": "Doomed", "type": "broken" })).await?;
            two_attempts_apart(&ended(fixture, &id).await?.1, 60)
        })
        .await
}

async fn workflow_retry_settings_apply_to_steps(fixture: &Fixture) -> Result<()> {
    fixture
        .with_config(json!({ "workflow": { "maxRetryAttempts": 2, "retryDelay": 70 } }), async {
            let doomed = json!({ "name": "Doomed", "steps": [{ "name": "Break", "action": "broken" }] });
            let run = fixture.ended(&fixture.create_workflow(doomed).await?).await?;
            two_attempts_apart(&run.steps[0].history, 70)
        })
        .await
}

async fn step_timeout_ends_a_step_and_workflow_timeout_a_workflow(fixture: &Fixture) -> Result<()> {
    let gate = Gate::closed();
    let _worker = gate.on(fixture.worker("slow")).start().connected().await?;
    let short =
        json!({ "workflow": { "stepTimeout": 150, "maxRetryAttempts": 1 }, "tasks": { "cancelGrace": 100 } });
    fixture
        .with_config(short, async {
            let slow = json!({ "name": "Slow", "steps": [{ "name": "Never", "action": "gated" }] });
            let run = fixture.ended(&fixture.create_workflow(slow).await?).await?;
            ensure!(run.steps[0].status == StepStatus::TimedOut, "{run:?}");
            Ok(())
        })
        .await?;
    fixture
        .with_config(
            json!({ "workflow": { "workflowTimeout": 150 }, "tasks": { "cancelGrace": 100 } }),
            async {
                let long = json!({ "name": "Long", "steps": [{ "name": "Never", "action": "gated" }] });
                let run = fixture.ended(&fixture.create_workflow(long).await?).await?;
                ensure!(run.status == RunStatus::TimedOut, "{run:?}");
                Ok(())
            },
        )
        .await
}

async fn task_timeout_ends_an_attempt(fixture: &Fixture) -> Result<()> {
    let _worker = Gate::closed().on(fixture.worker("slow")).start().connected().await?;
    fixture
        .with_config(json!({ "retryAttempts": 1, "tasks": { "taskTimeout": 150 } }), async {
            let id = fixture.schedule_task(json!({ "name": "Never", "type": "gated" })).await?;
            let (status, attempts) = ended(fixture, &id).await?;
            ensure!(status == TaskStatus::TimedOut && attempts.len() == 1, "{status}: {attempts:?}");
            Ok(())
        })
        .await
}

async fn component_timeout_ends_the_session_of_a_silent_poller(fixture: &Fixture) -> Result<()> {
    fixture.put("/components/poller", json!({ "capabilities": ["polled"], "slots": 1 })).await?;
    let (status, answer) = fixture.post("/components/poller/poll", json!({ "wait": 0 })).await?;
    ensure!(status == 200, "{status} {answer}");
    let connected = async || anyhow::Ok(fixture.get("/components/poller").await?["status"] == "connected");
    ensure!(connected().await?, "a poll is its session");
    fixture
        .with_config(json!({ "componentTimeout": 1000 }), async {
            until("the poller to be gone", async || Ok((!connected().await?).then_some(()))).await
        })
        .await
}

async fn message_timeout_is_how_long_a_response_is_awaited(fixture: &Fixture) -> Result<()> {
    let mute = fixture.worker("mute").slots(0);
    let mute =
        mute.on_message("silence", |_: Value| std::future::pending::<Result<(), orc_client::TaskError>>());
    let _mute = mute.start().connected().await?;
    fixture
        .with_config(json!({ "components": { "messageTimeout": 100 } }), async {
            let (status, answer) =
                fixture.post("/components/mute/messages", json!({ "type": "silence" })).await?;
            ensure!(status == 504 && answer["code"] == "COMPONENT_TIMEOUT", "{status} {answer}");
            Ok(())
        })
        .await
}

async fn max_queue_size_bounds_the_messages_that_wait(fixture: &Fixture) -> Result<()> {
    fixture.put("/components/full", json!({})).await?;
    fixture
        .with_config(json!({ "components": { "maxQueueSize": 2 } }), async {
            for expected in [202, 202, 429] {
                let note = json!({ "type": "note", "durable": true });
                let (status, answer) = fixture.post("/components/full/messages", note).await?;
                ensure!(status == expected, "{status} instead of {expected}: {answer}");
                ensure!(status != 429 || answer["code"] == "QUEUE_FULL", "{answer}");
            }
            Ok(())
        })
        .await
}

async fn max_versions_limits_the_history_of_a_key(fixture: &Fixture) -> Result<()> {
    fixture
        .with_config(json!({ "state": { "maxVersions": 3 } }), async {
            for number in 1..=5 {
                fixture.orc.state().set("kept", number).await?;
            }
            let versions = fixture.orc.state().versions("kept").await?;
            let numbers: Vec<u64> = versions.iter().map(|version| version.version).collect();
            ensure!(numbers == [5, 4, 3], "{numbers:?}");
            Ok(())
        })
        .await
}

async fn enable_backup_backs_up_every_node_each_backup_interval(fixture: &Fixture) -> Result<()> {
    let backups = |id: u64| -> Vec<PathBuf> {
        let entries = std::fs::read_dir(fixture.cluster.data(id).join("backups"));
        let paths = entries.into_iter().flatten().flatten().map(|entry| entry.path());
        paths.filter(|path| path.extension().is_some_and(|ending| ending == "backup")).collect()
    };
    let none = (1..=3).all(|id| backups(id).is_empty());
    ensure!(
        none || fixture.get("/cluster/config").await?["state"]["enableBackup"] == true,
        "no backup exists while backups are disabled"
    );
    fixture
        .with_config(
            json!({ "state": { "enableBackup": true, "backupInterval": 1000, "backupsKept": 2 } }),
            async {
                let mut first = Vec::new();
                until("two backups on each node, later ones in their place", async || {
                    fixture.orc.state().set("moved", 1).await?;
                    let now: Vec<_> = (1..=3).map(backups).collect();
                    if first.is_empty() && now.iter().all(|kept| kept.len() >= 2) {
                        first = now.concat();
                    }
                    let is_new = |path: &PathBuf| !first.contains(path);
                    Ok((!first.is_empty() && now.iter().flatten().all(is_new)).then_some(()))
                })
                .await?;
                // There may briefly be an extra backup, because a new one is written before the oldest is
                // deleted.
                let most = (1..=3).map(|id| backups(id).len()).max();
                ensure!(most <= Some(3), "too many backups: {most:?}");
                Ok(())
            },
        )
        .await
}
