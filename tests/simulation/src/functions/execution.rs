//! One assignment of a function. The worker follows `docs/reference/journal.md`, but it dies between a step and its entry,
//! repeats writes late, and sometimes has code that does not fit.

use std::{collections::BTreeMap, rc::Rc, time::Duration};

use fastrand::Rng;
use hyper::{Method, StatusCode};
use serde_json::{Value, json};
use tokio::time::sleep;

use super::{
    Journals, RETRY_DELAY,
    program::{self, Stage, mix},
};
use crate::{
    harness::{Harness, Phase},
    http::ApiRequest,
};

pub const PLANNED_FAILURE: &str = "PLANNED";

pub struct Execution {
    harness: Rc<Harness>,
    journals: Rc<Journals>,
    order: Value,
    task: String,
    token: u64,
    seed: u64,
    /// The entries that have been read, by key and oldest first.
    entries: BTreeMap<String, Vec<Value>>,
    seen: u64,
    rng: Rng,
}

/// Why a function does not return.
enum Stop {
    Waits,
    Failed,
    Diverged,
    /// The worker has died, or the attempt is over.
    Gone,
}

impl Execution {
    pub fn new(
        harness: &Rc<Harness>,
        journals: &Rc<Journals>,
        worker: &str,
        order: &Value,
        rng: Rng,
    ) -> Self {
        let task = order["taskId"].as_str().unwrap_or_default().to_owned();
        let token = number(&order["token"]);
        harness.record_attempt(worker, task.clone(), token).expect("the record can be written");
        let (harness, journals, seed) =
            (harness.clone(), journals.clone(), number(&order["payload"]["seed"]));
        Execution {
            harness,
            journals,
            order: order.clone(),
            task,
            token,
            seed,
            entries: BTreeMap::new(),
            seen: 0,
            rng,
        }
    }

    pub async fn run(mut self) {
        let result = match self.order["payload"]["to"].as_u64() {
            Some(value) => Ok(value + 1),
            None => self.function().await,
        };
        let error = |code| json!({"error": {"code": code, "message": "as planned", "retryable": false}});
        let (route, body) = match result {
            Ok(value) => ("complete".to_owned(), json!({"output": value})),
            Err(Stop::Waits) => (format!("fail?wait=journal&seen={}", self.seen), error("TASK_PARKED")),
            Err(Stop::Failed) => ("fail".to_owned(), error(PLANNED_FAILURE)),
            Err(Stop::Diverged) => ("fail?wait=resume".to_owned(), error("JOURNAL_DIVERGED")),
            Err(Stop::Gone) => return,
        };
        self.post(&route, body).await.ok();
    }

    async fn function(&mut self) -> Result<u64, Stop> {
        if self.order["journalLength"].is_u64() {
            self.sync(json!({})).await?;
        }
        self.check_nothing_is_lost();
        if self.seen > 0 && self.rng.u32(..8) == 0 {
            return Err(Stop::Diverged);
        }
        let mut value = 0;
        for (place, stage) in program::stages(self.seed).into_iter().enumerate() {
            let key = format!("stage#{place}");
            let signal = json!({"kind": "signal", "name": "next"});
            match stage {
                Stage::Steps(count) => value = self.steps(&key, count, value).await?,
                Stage::Sleep(millis) => {
                    _ = self.wait(&key, json!({"kind": "sleep", "duration": millis})).await?
                }
                Stage::Signal => value = mix(value, self.wait(&key, signal).await?),
                Stage::LostRace => self.lose_race(&key, signal).await?,
                Stage::Call => {
                    let call = json!({"kind": "call", "name": "add", "value": {"value": value}});
                    value = mix(value, self.wait(&key, call).await?);
                }
                Stage::Failure => self.fail_once(&key).await?,
            }
        }
        Ok(value)
    }

    async fn steps(&mut self, fork: &str, count: u64, value: u64) -> Result<u64, Stop> {
        let key = |branch| format!("{fork}/{branch}/step#0");
        let mut missing = Vec::from_iter((0..count).filter(|branch| self.last(&key(*branch)).is_none()));
        self.rng.shuffle(&mut missing);
        for together in missing.chunks(2) {
            sleep(Duration::from_millis(self.rng.u64(..100))).await;
            let done = together.iter().map(|branch| {
                json!({"key": key(*branch), "kind": "step", "state": "completed", "value": value + branch})
            });
            self.write(json!({"entries": Vec::from_iter(done)})).await?;
        }
        let result = |branch| self.last(&key(branch)).map_or(0, |entry| number(&entry["value"]));
        Ok((0..count).map(result).fold(value, mix))
    }

    async fn begin_wait(&mut self, key: &str, mut entry: Value) -> Result<(), Stop> {
        // A cancel has interrupted the wait of an earlier run.
        if self.last(key).is_some_and(|last| last["earlier"] != true || last["state"] == "completed") {
            return Ok(());
        }
        (entry["key"], entry["state"]) = (key.into(), "waiting".into());
        self.write(json!({"entries": [entry]})).await
    }

    async fn wait(&mut self, key: &str, entry: Value) -> Result<u64, Stop> {
        self.begin_wait(key, entry).await?;
        let ended = |own: &Self| own.last(key).filter(|entry| entry["state"] != "waiting").cloned();
        if ended(self).is_none() && self.rng.bool() {
            self.sync(json!({"wait": 300})).await?;
        }
        match ended(self) {
            Some(entry) if entry["state"] == "cancelled" => Err(Stop::Failed),
            entry => entry.map(|entry| number(&entry["value"])).ok_or(Stop::Waits),
        }
    }

    async fn lose_race(&mut self, race: &str, signal: Value) -> Result<(), Stop> {
        if self.last(race).is_some() {
            return Ok(());
        }
        let loser = format!("{race}/1/next#0");
        self.begin_wait(&loser, signal).await?;
        sleep(Duration::from_millis(self.rng.u64(..300))).await;
        let waits =
            self.entries.get(&loser).into_iter().flatten().filter(|entry| entry["state"] == "waiting");
        let dropped = Vec::from_iter(waits.map(|entry| entry["number"].clone()));
        let won = json!({"key": race, "kind": "race", "state": "completed", "value": 0});
        self.write(json!({"entries": [won], "drop": dropped})).await
    }

    async fn fail_once(&mut self, key: &str) -> Result<(), Stop> {
        let mut entry = json!({"key": key, "kind": "step", "state": "completed"});
        match self.last(key) {
            Some(last) if last["state"] == "completed" => Ok(()),
            Some(last) if last["earlier"] == true => self.write(json!({"entries": [entry]})).await,
            Some(_) => Err(Stop::Failed),
            None => {
                entry["state"] = "failed".into();
                entry["error"] = json!({"code": PLANNED_FAILURE, "message": "as planned"});
                self.write(json!({"entries": [entry]})).await.and(Err(Stop::Failed))
            }
        }
    }

    fn last(&self, key: &str) -> Option<&Value> {
        self.entries.get(key)?.last()
    }

    async fn write(&mut self, mut body: Value) -> Result<(), Stop> {
        if self.rng.u32(..40) == 0 {
            return Err(Stop::Gone);
        }
        (body["token"], body["after"]) = (self.token.into(), self.seen.into());
        if self.rng.u32(..8) == 0 {
            let (harness, mut rng, path) = (self.harness.clone(), self.rng.fork(), self.path("journal"));
            let copy = body.clone();
            tokio::task::spawn_local(async move {
                sleep(Duration::from_millis(rng.u64(..1_000))).await;
                harness.ask(ApiRequest::new(Method::POST, &path).json(copy), &mut rng).await;
            });
        }
        self.sync(body).await
    }

    /// Sends `body`, and reads to the end of the journal.
    async fn sync(&mut self, mut body: Value) -> Result<(), Stop> {
        loop {
            body["after"] = self.seen.into();
            let page = self.post("journal", body).await?;
            for entry in page["entries"].as_array().into_iter().flatten() {
                self.read(entry);
            }
            if self.seen >= number(&page["length"]) {
                return Ok(());
            }
            body = json!({});
        }
    }

    fn read(&mut self, entry: &Value) {
        let key = entry["key"].as_str().unwrap_or_default();
        self.seen += 1;
        if number(&entry["number"]) != self.seen
            || self.last(key).is_some_and(|last| last["state"] == "completed")
        {
            self.violated(&format!("entry {} is {entry}, after {:?}", self.seen, self.last(key)));
        }
        self.entries.entry(key.to_owned()).or_default().push(entry.clone());
        let mut content = entry.clone();
        content["earlier"] = Value::Null;
        let mut journals = self.journals.borrow_mut();
        let journal = journals.entry(self.seed).or_default();
        let (_, first) = journal.entry(self.seen).or_insert((self.token, content.clone()));
        if *first != content {
            self.violated(&format!("the entry {first} has become {content}"));
        }
    }

    /// A lost entry would make this attempt repeat a recorded step.
    fn check_nothing_is_lost(&self) {
        let journals = self.journals.borrow();
        let mut unread =
            journals.get(&self.seed).into_iter().flat_map(|journal| journal.range(self.seen + 1..));
        if let Some((_, (_, entry))) = unread.find(|(_, (reader, _))| *reader < self.token) {
            self.violated(&format!("an earlier attempt has read {entry}, which this one lacks"));
        }
    }

    /// Repeats a call until a node accepts or refuses it.
    async fn post(&mut self, route: &str, mut body: Value) -> Result<Value, Stop> {
        body["token"] = self.token.into();
        let path = self.path(route);
        while self.harness.phase() <= Phase::Ending {
            let request = ApiRequest::new(Method::POST, &path).json(body.clone());
            match self.harness.ask(request, &mut self.rng).await {
                Some(reply) if reply.status.is_success() => return Ok(reply.body),
                Some(reply) if [StatusCode::CONFLICT, StatusCode::NOT_FOUND].contains(&reply.status) => break,
                Some(reply) if reply.status.is_client_error() => {
                    self.violated(&format!("{route} has refused {body}: {}", reply.body));
                    break;
                }
                Some(_) | None => sleep(RETRY_DELAY).await,
            }
        }
        Err(Stop::Gone)
    }

    fn path(&self, route: &str) -> String {
        format!("/tasks/{}/{route}", self.task)
    }

    fn violated(&self, what: &str) {
        let Self { task, token, .. } = self;
        self.harness.violations.borrow_mut().push(format!("law 15: {task} with the token {token}: {what}"));
    }
}

fn number(value: &Value) -> u64 {
    value.as_u64().unwrap_or_default()
}
