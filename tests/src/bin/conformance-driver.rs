//! `conformance-driver`: lets the conformance suite call the Rust library. `tests/conformance/README.md`
//! describes the protocol.

use std::{collections::BTreeSet, path::PathBuf, process::ExitCode, time::Duration};

use anyhow::{Context, Result, bail};
use futures::{Stream, StreamExt};
use orc_client::{Client, Error, Problem, TaskCtx, TaskError, Worker, WorkerError, Workflow};
use serde::Deserialize;
use serde_json::{Map, Value, json};
use tokio::task::JoinSet;

const HOLD_TICK: Duration = Duration::from_millis(20);

#[derive(Deserialize)]
#[serde(tag = "op", rename_all = "camelCase", rename_all_fields = "camelCase")]
enum Request {
    Connect(Settings),
    Set { key: String, value: Value, if_version: Option<u64>, idempotency_key: Option<String> },
    Get { key: String },
    Start { workflow: Value, inputs: Map<String, Value>, idempotency_key: Option<String> },
    Schedule { name: String, action: String, payload: Value, idempotency_key: Option<String> },
    WaitRun { id: String },
    WaitTask { id: String },
    BeginWaits { ids: Vec<String> },
    NextEnd,
    CancelRun { id: String },
    CancelTask { id: String },
    Send { component: String, r#type: String, payload: Value },
    Events { types: Vec<String>, since: u64, count: usize },
    Watch { pattern: String, since: u64, count: usize },
}

#[derive(Deserialize)]
#[serde(rename_all = "camelCase")]
struct Settings {
    nodes: Vec<String>,
    token: Option<String>,
    token_file: Option<PathBuf>,
    ca: Option<PathBuf>,
    timeout: Option<u64>,
}

#[derive(Deserialize)]
struct Failure {
    code: String,
    message: String,
    retryable: bool,
}

#[derive(Deserialize)]
struct Hold {
    until: PathBuf,
    #[serde(default)]
    silent: bool,
}

#[tokio::main(worker_threads = 1)]
async fn main() -> Result<ExitCode> {
    let arguments: Vec<String> = std::env::args().skip(1).collect();
    match arguments.as_slice() {
        [mode] if mode == "client" => answer_requests().await.map(|()| ExitCode::SUCCESS),
        [mode, id, slots] if mode == "worker" => work(id, slots.parse()?).await,
        _ => bail!("usage: conformance-driver client | worker ID SLOTS"),
    }
}

async fn answer_requests() -> Result<()> {
    let (mut client, mut waits) = (None, JoinSet::new());
    // Reading blocks only the main thread. The library's tasks run on the other one.
    for line in std::io::stdin().lines() {
        let answer = match serde_json::from_str(&line?)? {
            Request::Connect(settings) => connect(settings).map(|new| {
                client = Some(new);
                Value::Null
            }),
            Request::BeginWaits { ids } => {
                for id in ids {
                    waits.spawn(end_of(client.clone().context("the first request is `connect`")?, id));
                }
                Ok(Value::Null)
            }
            Request::NextEnd => Ok(waits.join_next().await.context("no wait is left")??),
            request => call(client.as_ref().context("the first request is `connect`")?, request).await,
        };
        match answer {
            Ok(value) => println!("{}", json!({ "ok": value })),
            Err(error) => println!("{}", describe(error)),
        }
    }
    Ok(())
}

fn connect(settings: Settings) -> Result<Client, Error> {
    let mut builder = Client::builder().nodes(settings.nodes);
    builder = settings.token.into_iter().fold(builder, |builder, token| builder.token(token));
    builder = settings.token_file.into_iter().fold(builder, |builder, path| builder.token_file(path));
    builder = settings.ca.into_iter().fold(builder, |builder, path| builder.ca(path));
    if let Some(timeout) = settings.timeout {
        builder = builder.timeout(Duration::from_millis(timeout));
    }
    builder.build()
}

async fn end_of(orc: Client, id: String) -> Value {
    match orc.tasks().handle(id.clone()).wait().await {
        Ok(task) => json!([id, task.status()]),
        Err(error) => json!([id, error.code()]),
    }
}

async fn call(orc: &Client, request: Request) -> Result<Value, Error> {
    Ok(match request {
        Request::Connect(_) | Request::BeginWaits { .. } | Request::NextEnd => {
            unreachable!("the caller handles these requests")
        }
        Request::Set { key, value, if_version, idempotency_key } => {
            let mut set = orc.state().set(key, value);
            if let Some(version) = if_version {
                set = set.if_version(version);
            }
            if let Some(key) = idempotency_key {
                set = set.idempotency_key(key);
            }
            json!({ "version": set.await?.version })
        }
        Request::Get { key } => match orc.state().get(&key).await? {
            Some(entry) => json!({ "value": entry.value, "version": entry.version }),
            None => Value::Null,
        },
        Request::Start { workflow, inputs, idempotency_key } => {
            let workflow = workflow.as_str().map_or_else(|| Workflow::definition(&workflow), Workflow::named);
            let mut start = orc.runs().start(workflow);
            for (name, value) in inputs {
                start = start.input(name, value);
            }
            if let Some(key) = idempotency_key {
                start = start.idempotency_key(key);
            }
            json!(start.send().await?.id())
        }
        Request::Schedule { name, action, payload, idempotency_key } => {
            let mut schedule = orc.tasks().schedule(name).action(action).payload(payload);
            if let Some(key) = idempotency_key {
                schedule = schedule.idempotency_key(key);
            }
            json!(schedule.send().await?.id())
        }
        Request::WaitRun { id } => json!(orc.runs().handle(id).wait().await?.status()),
        Request::WaitTask { id } => json!(orc.tasks().handle(id).wait().await?.status()),
        Request::CancelRun { id } => orc.runs().handle(id).cancel(None).await.map(|_| Value::Null)?,
        Request::CancelTask { id } => orc.tasks().handle(id).cancel(None).await.map(|_| Value::Null)?,
        Request::Send { component, r#type, payload } => {
            orc.components().send(&component, r#type, payload).await?
        }
        Request::Events { types, since, count } => {
            let events = orc.events().types(types).since(since).stream().await?.take(count);
            print_items(events, |event| json!({ "seq": event.seq, "type": event.kind, "data": event.data }))
                .await?
        }
        Request::Watch { pattern, since, count } => {
            let changes = orc.state().watch_since(&pattern, since).take(count);
            print_items(changes, |orc_client::Change { change, .. }| {
                json!({ "key": change.key, "version": change.version, "value": change.new_value })
            })
            .await?
        }
    })
}

async fn print_items<T>(
    mut items: impl Stream<Item = Result<T, Error>> + Unpin,
    to_json: impl Fn(T) -> Value,
) -> Result<Value, Error> {
    while let Some(item) = items.next().await {
        println!("{}", json!({ "item": to_json(item?) }));
    }
    Ok(Value::Null)
}

fn describe(error: Error) -> Value {
    let (code, retryable) = (error.code().to_owned(), error.is_retryable());
    match error.problem() {
        Some(problem) => describe_problem(problem, retryable),
        None => {
            let detail = format!("{:#}", anyhow::Error::new(error));
            json!({ "error": {
                "code": code, "status": null, "detail": detail, "hint": null, "requestId": null,
                "retryable": retryable,
            } })
        }
    }
}

fn describe_problem(problem: &Problem, retryable: bool) -> Value {
    json!({ "error": {
        "code": problem.code, "status": problem.status, "detail": problem.detail, "hint": problem.hint,
        "requestId": problem.request_id, "retryable": retryable,
    } })
}

async fn work(id: &str, slots: u32) -> Result<ExitCode> {
    let worker = Worker::new(Client::from_env()?)
        .id(id)
        .slots(slots)
        .label("worker", id)
        .task_fn("echo", async |_, payload: Value| Ok(payload))
        .task_fn("fail", fail)
        .task_fn("crash", crash)
        .task_fn("nan", async |_, _: Value| Ok([f64::NAN]))
        .task_fn("unique", async |_, texts: BTreeSet<String>| Ok(texts))
        .task_fn("hang", |_, _: Value| std::future::pending::<Result<(), TaskError>>())
        .task_fn("block", block)
        .task_fn("hold", hold)
        .on_message("echo", async |payload: Value| Ok(payload));
    match worker.run_until_signal().await {
        Ok(()) => return Ok(ExitCode::SUCCESS),
        Err(WorkerError::Refused(problem)) => println!("{}", describe_problem(&problem, problem.retryable)),
        Err(error) => println!("{}", json!({ "error": { "code": null, "detail": error.to_string() } })),
    }
    Ok(ExitCode::FAILURE)
}

async fn fail(_: TaskCtx, failure: Failure) -> Result<(), TaskError> {
    let error = if failure.retryable { TaskError::new } else { TaskError::permanent };
    Err(error(failure.code, failure.message))
}

async fn crash(_: TaskCtx, _: Value) -> Result<(), TaskError> {
    panic!("the action `crash` always panics")
}

#[expect(clippy::disallowed_methods, reason = "the scenario is about handlers that block")]
async fn block(_: TaskCtx, millis: u64) -> Result<u64, TaskError> {
    std::thread::sleep(Duration::from_millis(millis));
    Ok(millis)
}

async fn hold(ctx: TaskCtx, hold: Hold) -> Result<&'static str, TaskError> {
    println!("{}", json!({ "started": ctx.task_id() }));
    let released = async {
        while !hold.until.exists() {
            tokio::time::sleep(HOLD_TICK).await;
        }
    };
    let held = async { if hold.silent { released.await } else { ctx.alive_while(released).await } };
    tokio::select! {
        () = held => {
            println!("{}", json!({ "released": ctx.task_id() }));
            Ok("released")
        }
        () = ctx.cancelled() => {
            println!("{}", json!({ "cancelled": ctx.task_id() }));
            Err(TaskError::cancelled("the hold was cancelled"))
        }
    }
}
