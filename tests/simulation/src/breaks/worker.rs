//! A worker that keeps the contract of decision 111. Its scripts run on their own, and it measures their time itself.

use std::{
    cell::{Cell, RefCell},
    collections::BTreeMap,
    rc::Rc,
    time::Duration,
};

use anyhow::{Context, Result, bail, ensure};
use fastrand::Rng;
use futures::{SinkExt, StreamExt};
use orc_runtime::net::TcpStream;
use serde_json::{Value, json};
use tokio::time::{Instant, sleep, timeout};
use tokio_tungstenite::{client_async, tungstenite::Message};

use super::{STEP_TIMEOUT, Target};
use crate::harness::Harness;

const TICK: Duration = Duration::from_millis(250);
const REPEAT_INTERVAL: Duration = Duration::from_secs(1);
const SILENCE_MAX: Duration = Duration::from_secs(6);

pub(super) struct Worker {
    pub(super) name: &'static str,
    /// The worker's connection is closed and it opens none, as behind a proxy that restarts.
    pub(super) is_refused: Cell<bool>,
    harness: Rc<Harness>,
    target: Rc<Target>,
    /// The cluster time of the current session's welcome, and the instant of its arrival.
    welcome: Cell<Option<(u64, Instant)>>,
    /// The task of each fencing token, and its result once the script has ended.
    held: RefCell<BTreeMap<u64, (String, Option<Value>)>>,
}

impl Worker {
    pub(super) fn new(name: &'static str, harness: &Rc<Harness>, target: &Rc<Target>) -> Rc<Worker> {
        let (harness, target) = (harness.clone(), target.clone());
        Rc::new(Worker {
            name,
            is_refused: Cell::new(false),
            harness,
            target,
            welcome: Cell::new(None),
            held: RefCell::default(),
        })
    }

    /// Runs until the simulation ends.
    pub(super) async fn run(self: Rc<Self>, mut rng: Rng) -> turmoil::Result {
        loop {
            if let Err(error) = self.serve(&mut rng).await {
                tracing::info!(name = self.name, %error, "a worker has no session");
            }
            self.welcome.set(None);
            sleep(TICK * 2).await;
        }
    }

    async fn serve(self: &Rc<Self>, rng: &mut Rng) -> Result<()> {
        ensure!(!self.is_refused.get(), "the connection is refused");
        let (node, name) = (Harness::http(self.harness.random_member(rng)), self.name);
        let url = format!("ws://{node}/api/v1/components/{name}/connect?process=theonlyprocessof{name}");
        let connect = async { anyhow::Ok(client_async(url, TcpStream::connect(&*node).await?).await?.0) };
        let mut socket = timeout(REPEAT_INTERVAL, connect).await??;
        let held = Vec::from_iter(
            self.held.borrow().iter().map(|(token, (task, _))| json!({"taskId": task, "token": token})),
        );
        let hello =
            json!({"type": "hello", "kind": "worker", "capabilities": ["deploy"], "slots": 2, "held": held});
        timeout(SILENCE_MAX, socket.send(Message::text(hello.to_string()))).await??;
        let (mut received_at, mut send_at) = (Instant::now(), Instant::now());
        while received_at.elapsed() < SILENCE_MAX && !self.is_refused.get() {
            if let Ok(frame) = timeout(TICK, socket.next()).await {
                received_at = Instant::now();
                let Message::Text(text) = frame.context("the connection is closed")?? else { continue };
                for line in text.lines() {
                    self.receive(&serde_json::from_str(line)?, rng)?;
                }
            }
            if self.welcome.get().is_some() && send_at <= Instant::now() {
                send_at = Instant::now() + REPEAT_INTERVAL;
                let results =
                    Vec::from_iter(self.held.borrow().values().filter_map(|(_, result)| result.clone()));
                let texts = results.into_iter().chain([json!({"type": "heartbeat"})]);
                for frame in texts
                    .map(|text| Message::text(text.to_string()))
                    .chain([Message::Ping(Default::default())])
                {
                    timeout(SILENCE_MAX, socket.send(frame)).await??;
                }
            }
        }
        bail!("{node} is silent, or the connection was reset")
    }

    fn receive(self: &Rc<Self>, message: &Value, rng: &mut Rng) -> Result<()> {
        let token = message["token"].as_u64().unwrap_or_default();
        let known = self.held.borrow().get(&token).cloned();
        match (message["type"].as_str().unwrap_or_default(), known) {
            ("welcome", _) => {
                self.welcome.set(Some((message["time"].as_u64().context("a time")?, Instant::now())))
            }
            ("task", None) => self.start(message, token, rng)?,
            ("cancel", Some((task, None))) => {
                self.target
                    .violate(format!("the healthy deployment {task} is stopped: {}", message["reason"]));
            }
            ("accepted" | "refused", _) => drop(self.held.borrow_mut().remove(&token)),
            ("bye", _) if message["reason"] == "superseded" => {
                self.target
                    .violate(format!("{} is told to exit, although no other process has its id", self.name));
            }
            ("bye", _) => bail!("{message}"),
            _ => {}
        }
        Ok(())
    }

    fn start(self: &Rc<Self>, order: &Value, token: u64, rng: &mut Rng) -> Result<()> {
        let (time, at) = self.welcome.get().context("an order precedes the welcome")?;
        let deadline = at
            + Duration::from_millis(order["deadline"].as_u64().context("a deadline")?.saturating_sub(time));
        let (environment, commit): (String, usize) =
            serde_json::from_value(json!([order["payload"]["environment"], order["payload"]["commit"]]))?;
        let task = order["taskId"].as_str().context("a task")?.to_owned();
        let (worker, lasts) = (self.clone(), Duration::from_secs(rng.u64(1..=STEP_TIMEOUT.as_secs() / 2)));
        self.held.borrow_mut().insert(token, (task.clone(), None));
        self.target.begin(&environment, commit, self.name);
        tokio::task::spawn_local(async move {
            sleep(lasts).await;
            worker.target.end(&environment, worker.welcome.get().is_some());
            let in_time = Instant::now() < deadline;
            let result =
                json!({"type": "complete", "taskId": task, "token": token, "output": {}, "inTime": in_time});
            worker.held.borrow_mut().entry(token).and_modify(|(_, own)| *own = Some(result));
        });
        Ok(())
    }
}
