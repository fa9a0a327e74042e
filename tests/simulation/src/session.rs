//! Simulated workers with a WebSocket session. They ignore deadlines, and keep an attempt until a node cancels it
//! or answers its result. An attempt that remains at the end is therefore a script that would still be running.

use std::{
    cell::{Cell, RefCell},
    collections::{BTreeMap, BTreeSet},
    rc::Rc,
    time::Duration,
};

use anyhow::{Context, Result, bail, ensure};
use fastrand::Rng;
use futures::{SinkExt, StreamExt, future::LocalBoxFuture};
use orc_runtime::net::TcpStream;
use serde_json::{Value, json};
use tokio::{
    task::{JoinHandle, spawn_local},
    time::{Instant, sleep, timeout},
};
use tokio_tungstenite::{
    WebSocketStream, client_async,
    tungstenite::{Message, client::IntoClientRequest},
};

use crate::{artifacts, harness::Harness, limits::Work};

const TICK: Duration = Duration::from_millis(50);
/// The interval of heartbeats, and of repeating a result.
const REPEAT_INTERVAL: Duration = Duration::from_secs(1);
const SILENCE_MAX: Duration = Duration::from_secs(5);
const IDLE_WITHIN: Duration = Duration::from_secs(30);

type Socket = WebSocketStream<TcpStream>;

/// Executes an order, and returns its result.
pub type Scripts = Rc<dyn Fn(Value, Rng) -> LocalBoxFuture<'static, Value>>;

pub struct SessionWorker {
    harness: Rc<Harness>,
    name: &'static str,
    access_token: Option<String>,
    /// Replaces the usual work. Such a worker has every ability, and takes agents and landings.
    scripts: Option<Scripts>,
    /// The attempts by their fencing tokens.
    held: RefCell<BTreeMap<u64, Attempt>>,
    workspaces: RefCell<BTreeSet<String>>,
    /// Set by a kill, which takes effect with the next turn of the session.
    downtime: Cell<Option<Duration>>,
    /// Names the process of a worker with `scripts`.
    restart_count: Cell<u32>,
}

struct Attempt {
    task: String,
    result: Option<Value>,
    send_at: Instant,
    job: Option<JoinHandle<()>>,
}

impl SessionWorker {
    /// The worker runs until the simulation ends. It never leaves a working session, because a new `hello` would
    /// make up for a missed cancel.
    pub fn start(
        harness: &Rc<Harness>,
        name: &'static str,
        access_token: Option<String>,
        scripts: Option<Scripts>,
        mut rng: Rng,
    ) -> Rc<Self> {
        let (held, workspaces, downtime) = (RefCell::default(), RefCell::default(), Cell::default());
        let worker = Rc::new(Self {
            harness: harness.clone(),
            name,
            access_token,
            scripts,
            held,
            workspaces,
            downtime,
            restart_count: Cell::default(),
        });
        let running = worker.clone();
        spawn_local(async move {
            loop {
                if let Err(error) = running.serve(&mut rng).await {
                    tracing::info!(name, %error, "a worker has no session");
                }
                if let Some(downtime) = running.downtime.take() {
                    for job in running.held.take().into_values().filter_map(|attempt| attempt.job) {
                        job.abort();
                    }
                    running.restart_count.update(|count| count + 1);
                    sleep(downtime).await;
                }
                sleep(TICK * 4).await;
            }
        });
        worker
    }

    /// The worker loses its session and its attempts, and starts again with its disk after `downtime`.
    pub fn kill(&self, downtime: Duration) {
        self.downtime.set(Some(downtime));
    }

    /// Checks that the worker keeps no attempt, after all runs have ended.
    pub async fn check_idle(&self) -> Result<()> {
        let deadline = Instant::now() + IDLE_WITHIN;
        while !self.held().is_empty() {
            ensure!(
                Instant::now() < deadline,
                "P15: {} keeps ended attempts: {}",
                self.name,
                json!(self.held())
            );
            sleep(TICK).await;
        }
        Ok(())
    }

    fn held(&self) -> Vec<Value> {
        self.held
            .borrow()
            .iter()
            .map(|(token, attempt)| json!({"taskId": attempt.task, "token": token}))
            .collect()
    }

    async fn serve(self: &Rc<Self>, rng: &mut Rng) -> Result<()> {
        let node = Harness::http(self.harness.random_member(rng));
        let mut socket = timeout(REPEAT_INTERVAL, self.connect(&node)).await??;
        let (mut received_at, mut heartbeat_at, mut is_welcome) = (Instant::now(), Instant::now(), false);
        while received_at.elapsed() < SILENCE_MAX {
            ensure!(self.downtime.get().is_none(), "it is killed");
            if let Ok(frame) = timeout(TICK, socket.next()).await {
                received_at = Instant::now();
                let Message::Text(text) = frame.context("the connection is closed")?? else { continue };
                for line in text.lines() {
                    let message: Value = serde_json::from_str(line)?;
                    is_welcome |= message["type"] == "welcome";
                    self.receive(message, rng)?;
                }
            }
            if !is_welcome {
                continue;
            }
            let mut frames = self.due_results();
            if heartbeat_at <= Instant::now() {
                heartbeat_at = Instant::now() + REPEAT_INTERVAL;
                frames.extend([Message::text(r#"{"type":"heartbeat"}"#), Message::Ping(Default::default())]);
            }
            for frame in frames {
                timeout(SILENCE_MAX, socket.send(frame)).await??;
            }
        }
        bail!("{node} is silent")
    }

    async fn connect(&self, node: &str) -> Result<Socket> {
        let mut url = format!("ws://{node}/api/v1/components/{}/connect", self.name);
        if self.scripts.is_some() {
            url += &format!(
                "?process=process{}of{}",
                self.restart_count.get(),
                self.name.replace('-', "").repeat(4)
            );
        }
        let mut request = url.into_client_request()?;
        if let Some(token) = &self.access_token {
            request.headers_mut().insert("authorization", format!("Bearer {token}").parse()?);
        }
        let (mut socket, _) = client_async(request, TcpStream::connect(node).await?).await?;
        let mut actions = vec!["run", "echo", "hold", "break"];
        if self.scripts.is_some() {
            actions.extend(["agent", orc_api::repo_actions::LAND, orc_api::repo_actions::PLAN]);
        }
        let mut hello = json!({
            "type": "hello", "kind": "worker", "slots": 64, "held": self.held(),
            "capabilities": actions,
            "labels": {"orc.setup": "1", "orc.checkout": "1", "orc.job": "1", "orc.disk": self.name, "orc.seal": "1", "orc.checkpoint": "1"},
        });
        for ability in
            orc_api::abilities::ALL.iter().filter(|ability| self.scripts.is_some() && ability.value != "*")
        {
            hello["labels"][ability.label] = json!(ability.value);
        }
        socket.send(Message::text(hello.to_string())).await?;
        Ok(socket)
    }

    fn receive(self: &Rc<Self>, message: Value, rng: &mut Rng) -> Result<()> {
        let token = message["token"].as_u64().unwrap_or_default();
        let is_held = self.held.borrow().contains_key(&token);
        match message["type"].as_str().unwrap_or_default() {
            "task" if !is_held => {
                let task = message["taskId"].as_str().unwrap_or_default().to_owned();
                // A seal is no attempt of the step whose id it has.
                if message["setup"]["workspace"]["seal"] != true {
                    self.harness.record_attempt(self.name, task.clone(), token)?;
                }
                let mut attempt = Attempt { task, result: None, send_at: Instant::now(), job: None };
                if message["action"] != "hold" {
                    let (worker, rng) = (self.clone(), rng.fork());
                    let job = async move { worker.finish(token, worker.execute(&message, rng).await) };
                    attempt.job = Some(spawn_local(job));
                }
                self.held.borrow_mut().insert(token, attempt);
            }
            // Some cancels get no answer, so that their grace runs out.
            "cancel" if rng.u32(..5) > 0 => self.finish(token, failure("CANCELLED", false)),
            "cancel" | "accepted" | "refused" => drop(self.held.borrow_mut().remove(&token)),
            "bye" => bail!("{message}"),
            _ => {}
        }
        Ok(())
    }

    /// The output of a task is its payload, whose field `vars` also sets variables.
    async fn execute(&self, order: &Value, mut rng: Rng) -> Value {
        if order["setup"]["workspace"]["seal"] == true {
            let stored = artifacts::seal(&self.harness, order, self.access_token.as_deref(), &mut rng).await;
            return stored.map_or_else(|| failure("UPLOAD_FAILED", true), |()| json!({"type": "complete"}));
        }
        if let Some(scripts) = &self.scripts {
            return scripts(order.clone(), rng).await;
        }
        if let Ok(work) = serde_json::from_value::<Work>(order["payload"]["limits"].clone()) {
            match work.execute(&self.harness, order, self.access_token.as_deref(), rng).await {
                Ok(true) => {}
                Ok(false) => return failure("UPLOAD_FAILED", true),
                Err(error) => self.harness.violations.borrow_mut().push(format!("{error:#}")),
            }
            return json!({"type": "complete", "output": {}});
        }
        let (setup, mut output) = (&order["setup"], order["payload"].clone());
        if let Some(id) = setup["workspace"]["id"].as_str() {
            if setup["workspace"]["checkpoint"] == true {
                self.workspaces.borrow_mut().insert(id.to_owned());
            }
            if setup["workspace"]["create"] != true && !self.workspaces.borrow().contains(id) {
                return failure("WORKSPACE_LOST", false);
            }
            let is_empty = self.workspaces.borrow_mut().insert(id.to_owned());
            if is_empty && output["script"].as_str().is_some_and(|script| script.ends_with("read")) {
                return failure("NOTHING_TO_READ", false);
            }
            if setup["workspace"]["repeatable"] == true && rng.u32(..8) == 0 {
                return failure("WORKER_UNFIT", true);
            }
        }
        self.harness.artifacts.note_finished(order);
        sleep(Duration::from_millis(rng.u64(1..300))).await;
        if setup["artifacts"].is_object() {
            match artifacts::upload(&self.harness, order, self.access_token.as_deref(), &mut rng).await {
                Some(file) => output["artifacts"] = json!({"file": file}),
                None => return failure("UPLOAD_FAILED", true),
            }
        }
        if order["action"] == "break" || rng.u32(..20) == 0 {
            return failure("NO_LUCK", order["action"] != "break");
        }
        json!({"type": "complete", "output": output, "vars": output["vars"]})
    }

    /// Keeps the first result of an attempt.
    fn finish(&self, token: u64, mut result: Value) {
        if let Some(attempt) = self.held.borrow_mut().get_mut(&token) {
            result["taskId"] = json!(attempt.task);
            result["token"] = json!(token);
            attempt.result.get_or_insert(result);
        }
    }

    fn due_results(&self) -> Vec<Message> {
        let (mut frames, now) = (Vec::new(), Instant::now());
        for attempt in self.held.borrow_mut().values_mut().filter(|attempt| attempt.send_at <= now) {
            if let Some(result) = &attempt.result {
                frames.push(Message::text(result.to_string()));
                attempt.send_at = now + REPEAT_INTERVAL;
            }
        }
        frames
    }
}

pub fn failure(code: &str, retryable: bool) -> Value {
    json!({"type": "fail", "error": {"code": code, "message": "simulated", "retryable": retryable}})
}
