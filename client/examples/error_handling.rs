//! Shows how to handle failures: retried attempts, tasks that fail permanently, components that do not reply,
//! and runs that are retried from the failed step. Every failure is also published as an event that any
//! client can subscribe to.
//!
//! Run it with `cargo run -p orc-client --example error_handling`. Set `ORC_ADDR` to the addresses of the
//! nodes. The default is the node on this machine.

use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering};
use std::time::Duration;

use anyhow::{Context, Result, ensure};
use futures::StreamExt;
use orc_client::wire::{Event, Millis, Retry, RetryRun};
use orc_client::{Client, EventStream, RunStatus, TaskCtx, TaskError, TaskStatus, Worker, Workflow};
use serde_json::{Value, json};
use tokio::time::timeout;

const COMPONENT: &str = "example-troubled";
const TIMEOUT: Duration = Duration::from_secs(30);

#[tokio::main]
async fn main() -> Result<()> {
    let orc = Client::from_env()?;
    let mut error_events = orc.events().types(["error", "error.*"]).stream().await?;
    let repaired = Arc::new(AtomicBool::new(false));
    let worker = failing_worker(&orc, Arc::clone(&repaired)).start().connected().await?;
    let retry_policy = |limit| Retry { limit: Some(limit), delay: Some(Millis(20)), ..Retry::default() };

    // The first two attempts fail and the third one succeeds, without any action by the caller.
    let task =
        orc.tasks().schedule("Flaky call").action("example.flaky").retry(retry_policy(3)).send().await?;
    let result = task.wait().timeout(TIMEOUT).await?;
    println!("{} is {} after {} attempts", task.id(), result.status(), result.view().attempts);
    ensure!(result.view().attempts == 3, "two attempts fail, the third succeeds");
    let recovered = wait_for_event(&mut error_events, "error.recovered", task.id()).await?;
    println!("Recovered from: {}", recovered["message"]);

    // When all attempts fail, the task fails too. The cluster publishes an event and puts the task on the
    // dead-letter list.
    let task =
        orc.tasks().schedule("Hopeless").action("example.hopeless").retry(retry_policy(2)).send().await?;
    let result = task.wait().timeout(TIMEOUT).await?;
    ensure!(result.status() == &TaskStatus::Failed, "the task fails after its last attempt");
    let failed = wait_for_event(&mut error_events, "error.recoveryFailed", task.id()).await?;
    println!("Failed to recover from: {}", failed["originalError"]["message"]);

    // If a component does not reply in time, the sender receives a timeout error.
    let request = orc.components().send(COMPONENT, "ponder", "?").timeout(Duration::from_millis(200));
    let timeout_error = request.await.err().context("the component takes longer than the timeout")?;
    ensure!(timeout_error.code() == "COMPONENT_TIMEOUT", "the caller receives a timeout: {timeout_error}");
    let error = wait_for_event(&mut error_events, "error", COMPONENT).await?;
    ensure!(error["code"] == "COMPONENT_TIMEOUT", "the event reports the timeout: {error}");
    println!("Component {} timed out", error["componentId"]);

    // A workflow that fails undoes its completed steps.
    let definition = json!({
        "name": "Example: delivery",
        "steps": [
            { "id": "pack", "action": "example.pack", "compensate": { "action": "example.unpack" } },
            { "id": "ship", "action": "example.ship", "retry": { "limit": 1 } },
        ],
    });
    let run = orc.runs().start(Workflow::definition(definition)).send().await?;
    let result = run.wait().timeout(TIMEOUT).await?;
    ensure!(result.status() == &RunStatus::Failed, "the run fails");
    ensure!(result.view().handlers.len() == 1, "the completed step is undone");
    let error = wait_for_event(&mut error_events, "error", run.id()).await?;
    println!("Workflow {} failed: {}", error["workflowId"], error["message"]);

    // Fix the cause of the failure, then retry the run. The retry is a new run that reuses the results of
    // completed steps.
    repaired.store(true, Ordering::Relaxed);
    let retried = run.retry(&RetryRun::default()).await?;
    let result = orc.runs().handle(&retried.run_id).wait().timeout(TIMEOUT).await?;
    println!("Its retry {} is {}", retried.run_id, result.status());
    ensure!(result.status() == &RunStatus::Completed, "the retry completes");

    worker.stop().await?;
    orc.components().deregister(COMPONENT).await?;
    Ok(())
}

fn failing_worker(orc: &Client, repaired: Arc<AtomicBool>) -> Worker {
    Worker::new(orc.clone())
        .id(COMPONENT)
        .slots(4)
        .task_fn("example.flaky", |ctx: TaskCtx, _: Value| async move {
            if ctx.attempt() < ctx.attempts_max() {
                return Err(TaskError::new("CONNECTION_RESET", format!("attempt {} broke", ctx.attempt())));
            }
            Ok("through")
        })
        .task_fn("example.hopeless", |_: TaskCtx, _: Value| async {
            Err::<(), _>(TaskError::new("DISK_FULL", "there is no room"))
        })
        .task_fn("example.pack", |_: TaskCtx, _: Value| async { Ok("packed") })
        .task_fn("example.unpack", |_: TaskCtx, _: Value| async { Ok("unpacked") })
        .task_fn("example.ship", move |_: TaskCtx, _: Value| {
            let works = repaired.load(Ordering::Relaxed);
            async move {
                if works { Ok("shipped") } else { Err(TaskError::new("NO_TRUCK", "the truck is broken")) }
            }
        })
        .on_message("ponder", |_: Value| async {
            tokio::time::sleep(Duration::from_millis(1500)).await;
            Ok("42")
        })
}

/// Waits for an event of type `kind` about `subject` and returns its data.
async fn wait_for_event(error_events: &mut EventStream, kind: &str, subject: &str) -> Result<Value> {
    let awaited = async {
        loop {
            let event: Event = error_events.next().await.context("the stream continues")??;
            if event.kind == kind && event.subject == subject {
                return Ok(event.data()?);
            }
        }
    };
    timeout(TIMEOUT, awaited).await.with_context(|| format!("no event {kind} of {subject} arrived"))?
}
