//! Provides a three-node cluster that is shared by all tests of a topic, and a macro to run those tests.

use std::sync::Arc;
use std::time::Duration;

use anyhow::{Context, Result, bail, ensure};
use futures::StreamExt;
use orc_client::wire::{Event, RunView};
use orc_client::{Client, Events, TaskCtx, TaskError, Worker};
use orc_tests::{Cluster, Options};
use serde_json::{Value, json};
use tokio::io::{AsyncReadExt, AsyncWriteExt};
use tokio::net::TcpStream;
use tokio::sync::{Semaphore, watch};
use tokio::time::{Instant, sleep, timeout};

/// A generous time limit for any condition that these tests wait for.
pub const TIMEOUT: Duration = Duration::from_secs(20);

/// Runs all tests of a topic one after another, and reports those that failed.
macro_rules! run_tests {
    ($fixture:expr; $($test:ident),+ $(,)?) => {{
        let mut broken: Vec<String> = Vec::new();
        $(
            let begun = tokio::time::Instant::now();
            match tokio::time::timeout($crate::javascript_api::fixture::TIMEOUT * 2, $test($fixture)).await {
                Ok(Ok(())) => println!("passed in {:>7.1?}: {}", begun.elapsed(), stringify!($test)),
                Ok(Err(error)) => broken.push(format!("{}: {error:?}", stringify!($test))),
                Err(_) => broken.push(format!("{}: timed out", stringify!($test))),
            }
        )+
        anyhow::ensure!(broken.is_empty(), "{} tests failed:\n{}", broken.len(), broken.join("\n"));
    }};
}

pub struct Fixture {
    pub cluster: Cluster,
    pub orc: Client,
}

impl Fixture {
    pub async fn start(name: &str) -> Result<Fixture> {
        Fixture::with_options(name, Options::steady_leader()).await
    }

    /// For tests that stop nodes: the default timers detect this quickly.
    pub async fn with_failover(name: &str) -> Result<Fixture> {
        Fixture::with_options(name, Options::default()).await
    }

    async fn with_options(name: &str, options: Options) -> Result<Fixture> {
        let cluster = Cluster::start(&format!("js-api-{name}"), 3, options).await?;
        let orc = cluster.client()?;
        Ok(Fixture { cluster, orc })
    }

    /// A worker that runs in this process.
    pub fn worker(&self, id: &str) -> Worker {
        Worker::new(self.orc.clone()).id(id).slots(8)
    }

    pub async fn post(&self, path: &str, body: Value) -> Result<(u16, Value)> {
        call(&self.cluster.url(1), "POST", path, Some(body)).await
    }

    pub async fn put(&self, path: &str, body: Value) -> Result<(u16, Value)> {
        call(&self.cluster.url(2), "PUT", path, Some(body)).await
    }

    pub async fn get(&self, path: &str) -> Result<Value> {
        let (status, answer) = call(&self.cluster.url(3), "GET", path, None).await?;
        ensure!(status == 200, "{path}: {status} {answer}");
        Ok(answer)
    }

    /// Starts a run and returns its id.
    pub async fn create_workflow(&self, definition: Value) -> Result<String> {
        let (status, answer) = self.post("/runs", json!({ "definition": definition })).await?;
        ensure!(status == 201, "{status} {answer}");
        Ok(answer["workflowId"].as_str().context("an id")?.to_owned())
    }

    /// Schedules a task and returns its id.
    pub async fn schedule_task(&self, task: Value) -> Result<String> {
        let (status, answer) = self.post("/tasks", task).await?;
        ensure!(status == 201, "{status} {answer}");
        Ok(answer["taskId"].as_str().context("an id")?.to_owned())
    }

    /// Waits until a run has ended.
    pub async fn ended(&self, run: &str) -> Result<RunView> {
        Ok(self.orc.runs().handle(run).wait().timeout(TIMEOUT).await?.view().clone())
    }

    pub async fn events_of(&self, run: &str) -> Result<Vec<Event>> {
        Ok(self.orc.events().run(run).since(0).list(500).await?.items)
    }

    /// Changes settings while `work` runs, and then restores them.
    pub async fn with_config(&self, changes: Value, work: impl Future<Output = Result<()>>) -> Result<()> {
        let before = self.orc.cluster().config().await?;
        self.configure(&changes).await?;
        let done = work.await;
        self.configure(&before).await?;
        done
    }

    /// Changes settings and waits until every node has them. Some routes use a node's own copy.
    async fn configure(&self, changes: &Value) -> Result<()> {
        self.orc.cluster().set_config(changes).await?;
        for id in self.cluster.ids() {
            // A node answers a linearizable read only after it has applied all earlier writes.
            self.cluster.client_of(id)?.state().get("never.set").await?;
        }
        Ok(())
    }
}

/// Makes a plain HTTP call to a path below `/api/v1`.
pub async fn call(node: &str, method: &str, path: &str, body: Option<Value>) -> Result<(u16, Value)> {
    let (status, text) = http(node, method, &format!("/api/v1{path}"), body).await?;
    let answer = if text.is_empty() { Value::Null } else { serde_json::from_str(&text)? };
    Ok((status, answer))
}

pub async fn http(node: &str, method: &str, path: &str, body: Option<Value>) -> Result<(u16, String)> {
    let address = node.strip_prefix("http://").context("an address")?;
    let body = body.map_or_else(String::new, |body| body.to_string());
    let head = format!("{method} {path} HTTP/1.1\r\nHost: {address}\r\nConnection: close\r\n");
    let kind = format!("Content-Type: application/json\r\nContent-Length: {}\r\n\r\n", body.len());
    let exchange = async {
        let mut stream = TcpStream::connect(address).await?;
        stream.write_all(format!("{head}{kind}{body}").as_bytes()).await?;
        let mut answer = String::new();
        stream.read_to_string(&mut answer).await?;
        anyhow::Ok(answer)
    };
    let answer = timeout(TIMEOUT * 2, exchange).await??;
    let (head, body) = answer.split_once("\r\n\r\n").context("an answer has a head")?;
    let status = head.split(' ').nth(1).context("a status")?.parse()?;
    Ok((status, body.to_owned()))
}

/// Waits for the first matching event. Past events can match too.
pub async fn wait_for_event(events: Events, fits: impl Fn(&Value) -> bool) -> Result<Value> {
    let mut events = events.since(0).stream().await?;
    let awaited = async {
        loop {
            let event = events.next().await.context("the stream continues")??;
            let data: Value = event.data()?;
            if fits(&data) {
                return anyhow::Ok(data);
            }
        }
    };
    timeout(TIMEOUT, awaited).await.context("no such event arrived")?
}

/// Waits until `look` returns a value.
pub async fn until<T>(what: &str, mut look: impl AsyncFnMut() -> Result<Option<T>>) -> Result<T> {
    let deadline = Instant::now() + TIMEOUT;
    loop {
        if let Some(seen) = look().await? {
            return Ok(seen);
        }
        if Instant::now() > deadline {
            bail!("timed out waiting for {what}");
        }
        sleep(Duration::from_millis(20)).await;
    }
}

/// An action whose attempts block until the test releases them.
#[derive(Clone)]
pub struct Gate {
    open: Arc<Semaphore>,
    begun: watch::Sender<usize>,
}

impl Gate {
    pub fn closed() -> Gate {
        Gate { open: Arc::new(Semaphore::new(0)), begun: watch::Sender::new(0) }
    }

    /// Releases one attempt for each permit.
    pub fn open(&self, permits: usize) {
        self.open.add_permits(permits);
    }

    /// Waits until this many attempts have reached their components.
    pub async fn begun(&self, attempts: usize) -> Result<()> {
        let mut begun = self.begun.subscribe();
        timeout(TIMEOUT, begun.wait_for(|begun| *begun >= attempts))
            .await
            .context("an attempt to begin")??;
        Ok(())
    }

    /// Adds the action `gated` to a worker.
    pub fn on(&self, worker: Worker) -> Worker {
        let gate = self.clone();
        worker.task_fn("gated", move |ctx: TaskCtx, _: Value| {
            let gate = gate.clone();
            async move {
                gate.begun.send_modify(|begun| *begun += 1);
                tokio::select! {
                    permit = gate.open.acquire() => permit.expect("never closed").forget(),
                    () = ctx.cancelled() => return Err(TaskError::cancelled("the task was cancelled")),
                }
                Ok(json!({ "token": ctx.token() }))
            }
        })
    }
}

/// Adds the action `echo` to a worker.
pub fn echoing(worker: Worker) -> Worker {
    worker.task_fn("echo", |_: TaskCtx, given: Value| async move { Ok::<_, TaskError>(given) })
}

/// Adds the action `broken` to a worker. Every attempt of this action fails.
pub fn broken(worker: Worker) -> Worker {
    worker.task_fn("broken", |_: TaskCtx, _: Value| async {
        Err::<(), _>(TaskError::new("BROKEN", "it broke"))
    })
}
