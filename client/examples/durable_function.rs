//! A workflow as a function: an order is reserved, paid and packed. Its worker is replaced while it waits for the
//! payment, and the new worker repeats no step.
//!
//! Run it with `cargo run -p orc-client --example durable_function`. Set `ORC_ADDR` to the addresses of the nodes.
//! The default is the node on this machine.

use std::sync::atomic::{AtomicU32, Ordering};
use std::time::Duration;

use anyhow::{Result, ensure};
use orc_client::{Client, Flow, Function, TaskError, Worker};
use serde::{Deserialize, Serialize};
use tokio::sync::Notify;

const TIMEOUT: Duration = Duration::from_secs(30);

static STEP_COUNT: AtomicU32 = AtomicU32::new(0);
static RESERVED: Notify = Notify::const_new();

#[derive(Serialize, Deserialize)]
struct Order {
    items: Vec<String>,
}

/// This code starts again after each wait. Its recorded steps then return their results without running.
async fn fulfil(flow: &mut Flow, order: Order) -> Result<Vec<String>, TaskError> {
    flow.step("reserve", &order, reserve).await?;
    let Some(payment) = flow.signal_within::<String>("paid", Duration::from_hours(72)).await? else {
        return Err(TaskError::permanent("UNPAID", "no payment came within three days"));
    };
    let parcels = flow.map("parcels", &order.items, async |flow, item| {
        flow.sleep("label", Duration::from_millis(100)).await?;
        flow.step("pack", (item, &payment), pack).await
    });
    parcels.limit(2).await
}

async fn reserve(order: &Order) -> Result<(), TaskError> {
    println!("Reserved {} items", order.items.len());
    STEP_COUNT.fetch_add(1, Ordering::Relaxed);
    RESERVED.notify_one();
    Ok(())
}

async fn pack((item, payment): (&String, &String)) -> Result<String, TaskError> {
    println!("Packed {item}, paid by {payment}");
    STEP_COUNT.fetch_add(1, Ordering::Relaxed);
    Ok(format!("a parcel with {item}"))
}

#[tokio::main]
async fn main() -> Result<()> {
    let orc = Client::from_env()?;
    let function = Function::new("fulfil-order", fulfil);

    // The test kit needs no cluster, and skips the three days.
    let order = Order { items: ["tea", "cups", "honey"].map(str::to_owned).into() };
    let unpaid = function.test(&order).result().await;
    println!("In a test without a payment: {unpaid:?}");
    ensure!(unpaid.is_err_and(|error| error.code == "UNPAID"), "an unpaid order fails");
    RESERVED.notified().await;
    STEP_COUNT.store(0, Ordering::Relaxed);

    let first = Worker::new(orc.clone()).function(&function).start();
    let run = function.start(&orc, &order).send().await?;
    tokio::time::timeout(TIMEOUT, RESERVED.notified()).await?;
    first.stop().await?;
    println!("Run {} waits without a worker", run.id());

    // Before a deployment, replay the new code against the journals of the live runs.
    let divergences = function.check(&orc).await?;
    ensure!(divergences.is_empty(), "the code fits all live runs: {divergences:?}");
    let second = Worker::new(orc.clone()).function(&function).start();
    run.signal("paid", &"card").await?;
    let parcels: Vec<String> = run.wait().timeout(TIMEOUT).await?.output()?;
    println!("Sent {}", parcels.join(", "));
    ensure!(STEP_COUNT.load(Ordering::Relaxed) == 4, "each step runs once");
    Ok(second.stop().await?)
}
