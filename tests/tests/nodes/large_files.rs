//! Sends a node many different workflow files that grow when they are compiled, and measures its memory.
//! `ORC_LARGE_FILES` sets the number of files of each kind. Each answer must then take less than a second, which
//! needs a release build in `ORC_BIN`.

use std::time::{Duration, Instant};

use anyhow::{Result, ensure};
use orc_tests::{Cluster, Options, limits::memory};
use serde_json::{Value, json};

const MEMORY_MAX: u64 = 500 << 20;

struct Sender {
    http: reqwest::Client,
    url: String,
    pid: u32,
    slowest: Duration,
}

#[tokio::test]
async fn refused_workflows_do_not_use_up_the_memory() -> Result<()> {
    let count: Option<u32> = std::env::var("ORC_LARGE_FILES").ok().map(|count| count.parse()).transpose()?;
    let mut cluster = Cluster::start("large-files", 1, Options::default()).await?;
    let mut sender = Sender {
        http: reqwest::Client::builder().timeout(Duration::from_secs(60)).build()?,
        url: cluster.url(1),
        pid: cluster.process(1)?.pid(),
        slowest: Duration::ZERO,
    };
    for number in 0..count.unwrap_or(3) {
        let (too_large, words) = (file(number, 999), "copy of the `env`");
        sender.post("runs", &json!({"definition": too_large}), 422, words).await?;
        sender.post("workflows", &too_large, 422, words).await?;
        sender.post("workflows/validate", &too_large, 200, words).await?;
        // This file just fits, so the node caches it before it refuses the inputs.
        let start = json!({"definition": file(number, 14), "inputs": {"undeclared": 1}});
        sender.post("runs", &start, 422, "undeclared").await?;
    }
    println!("peak memory {} MiB, slowest answer {:?}", memory::of(sender.pid)?.peak >> 20, sender.slowest);
    ensure!(count.is_none() || sender.slowest < Duration::from_secs(1), "an answer was too slow");
    Ok(())
}

/// Each step adds 200 kB to the compiled workflow.
fn file(number: u32, steps: usize) -> Value {
    let env = json!({"A": "x".repeat(100_000), "B": "y".repeat(100_000)});
    json!({"name": format!("x{number}"), "inputs": {}, "env": env, "steps": vec![json!({"run": "true"}); steps]})
}

impl Sender {
    async fn post(&mut self, path: &str, body: &Value, status: u16, words: &str) -> Result<()> {
        let request = self.http.post(format!("{}/api/v1/{path}", self.url)).json(body);
        let began = Instant::now();
        let answer = request.send().await?;
        let (found, text) = (answer.status(), answer.text().await?);
        self.slowest = self.slowest.max(began.elapsed());
        let peak = memory::of(self.pid)?.peak;
        ensure!(peak < MEMORY_MAX, "the node has used {} MiB", peak >> 20);
        ensure!(found == status && text.contains(words), "{path}: {found} {text:.500}");
        Ok(())
    }
}
