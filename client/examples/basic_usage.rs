//! Quick start: checks the health of the cluster, runs a three-step workflow and a high-priority task, and
//! reads their results.
//!
//! Run it with `cargo run -p orc-client --example basic_usage`. Set `ORC_ADDR` to the addresses of the nodes.
//! The default is the node on this machine.

use std::time::Duration;

use anyhow::{Result, ensure};
use orc_client::wire::StepStatus;
use orc_client::{Client, Priority, RunStatus, TaskCtx, TaskError, Worker, Workflow};
use serde_json::{Value, json};

const TIMEOUT: Duration = Duration::from_secs(30);

#[tokio::main]
async fn main() -> Result<()> {
    let orc = Client::from_env()?;
    let status = orc.status().await?;
    println!("System healthy: {}", status.healthy);
    ensure!(status.initialized, "the node that answered has started");

    // Workers execute the tasks. Here the worker runs inside the example. In production, any number of
    // workers run as separate programs and connect to any node. The default action of a step or task is
    // `echo`.
    let worker = Worker::new(orc.clone()).name("Quick start").slots(2).task_fn("echo", echo);
    let worker = worker.start().connected().await?;

    // The workflow starts immediately, and the call returns the id of the new run.
    let pipeline = json!({
        "name": "Data Processing Pipeline",
        "steps": [
            { "name": "Validate Data", "type": "task" },
            { "name": "Transform Data", "type": "task", "config": { "unit": "EUR" } },
            { "name": "Store Results", "type": "task" },
        ],
    });
    let run = orc.runs().start(Workflow::definition(pipeline)).send().await?;
    println!("Workflow {} runs", run.id());

    // A task does not need a workflow. Among waiting tasks, those with a higher priority are executed first.
    let analysis = orc.tasks().schedule("High Priority Analysis").priority(Priority::Urgent);
    let task = analysis.payload(json!({ "dataset": "customer_data" })).send().await?;
    println!("Task {} is scheduled", task.id());

    let status = orc.status().await?.components;
    println!("Active workflows: {}", status.workflow_manager.active_workflows);
    println!("Running tasks: {}", status.task_scheduler.running_tasks);
    println!("Connected components: {}", status.component_coordinator.connected_components);

    // The run and the task complete even if the leader changes. It does not matter which node the worker is
    // connected to.
    let result = run.wait().timeout(TIMEOUT).await?;
    for step in result.steps() {
        println!("  {}: {} after {} ms", step.name, step.status, step.duration_ms.unwrap_or(0));
        ensure!(step.status == StepStatus::Completed, "the step completes: {step:?}");
    }
    println!("Workflow {} is {}", run.id(), result.status());
    ensure!(result.status() == &RunStatus::Completed, "the workflow completes");

    let answer: Value = task.wait().timeout(TIMEOUT).await?.output()?;
    println!("Task {} gave {answer}", task.id());
    ensure!(answer["dataset"] == "customer_data", "`echo` returns its input");

    // The worker finishes its running attempts, then disconnects.
    worker.stop().await?;
    Ok(())
}

/// Returns its input.
async fn echo(ctx: TaskCtx, given: Value) -> Result<Value, TaskError> {
    ctx.log(format!("{}: {given}", ctx.name()));
    Ok(given)
}
