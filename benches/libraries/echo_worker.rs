//! The Rust worker of `benches/bench_libraries.py`, which describes the arguments and the output.

use std::error::Error;
use std::time::Instant;

use orc_client::{Client, Worker};
use serde_json::{Value, json};

#[tokio::main]
async fn main() -> Result<(), Box<dyn Error>> {
    let started = Instant::now();
    let arguments: Vec<String> = std::env::args().skip(1).collect();
    let [mode, action, slots] = arguments.as_slice() else {
        return Err("usage: echo-worker serve|once ACTION SLOTS".into());
    };
    let orc = Client::from_env()?;
    let worker =
        Worker::new(orc.clone()).slots(slots.parse()?).task_fn(action, async |_, payload: Value| Ok(payload));
    if mode == "serve" {
        return Ok(worker.run_until_signal().await?);
    }

    let worker = worker.start().connected().await?;
    let task = orc.tasks().schedule("First").action(action).payload(json!({ "n": 1 })).send().await?;
    let output: Value = task.wait().await?.output()?;
    println!("{}", json!({ "output": output, "ms": started.elapsed().as_secs_f64() * 1000.0 }));
    Ok(worker.stop().await?)
}
