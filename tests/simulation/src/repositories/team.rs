//! The people of one repository. They connect it, and carry out the steps of its history.

use std::{collections::BTreeMap, rc::Rc, time::Duration};

use anyhow::{Result, bail};
use fastrand::Rng;
use hyper::Method;
use serde_json::{Value, json};
use tokio::time::sleep;

use super::{
    World, deployers,
    files::SECRETS,
    generator::{Generator, NewCommit, Step},
    host::URL,
    record::Approval,
    repository::{Pull, Repository},
    scripts::secret_value,
};
use crate::{
    http::{ApiRequest, Reply},
    system::elapsed,
};

/// All work of one step ends within this time, if nothing fails.
const CALM_PAUSE: Duration = Duration::from_secs(25);

pub struct Team {
    world: Rc<World>,
    history: usize,
    /// Draws only the steps, so that a calm history does not depend on timing.
    steps: Rng,
    rng: Rng,
    /// The steps so far. In a calm history, each has the results that it changed.
    pub log: Vec<Value>,
    results: BTreeMap<String, Value>,
}

impl Team {
    pub fn new(world: Rc<World>, history: usize, mut rng: Rng) -> Team {
        Team { world, history, steps: rng.fork(), rng, log: Vec::new(), results: BTreeMap::new() }
    }

    pub fn with<T>(&self, work: impl FnOnce(&mut Repository) -> T) -> T {
        work(&mut self.world.host.lock().repositories[self.history])
    }

    pub fn name(&self) -> String {
        format!("h{}", self.history)
    }

    /// Connects before the first workflow file exists, because the files need the environments.
    pub async fn connect(&mut self) -> Result<()> {
        let first = self.generate(|generator| generator.first());
        let Step::Push { mut commits, refs } = first else { bail!("a history begins with a push") };
        let later = commits[0].changes.extract_if(.., |path, _| path.starts_with(".orc/")).collect();
        self.perform(Step::Push { commits, refs: refs.clone() }).await?;
        let is_polled = self.steps.u32(..7) == 0 && !self.with(|repository| repository.is_calm);
        let mut settings = json!({"tags": ["v*"], "poll": if is_polled { "10s" } else { "0s" }});
        if self.with(|repository| repository.history % 5 == 4 && !repository.is_calm) {
            (settings["maxRunningTasks"], settings["maxActiveRuns"]) = (json!(2), json!(2));
        }
        self.add_repository(settings).await?;
        let mut environments = json!({"staging": {}, "production": {"tags": ["v*", "!v*-rc*"]}});
        for (name, settings) in environments.as_object_mut().into_iter().flatten() {
            settings["approvers"] = if self.steps.u32(..3) == 0 { json!(["admin"]) } else { json!([]) };
            if let Some(worker) = self.with(|repository| deployers::worker_of(repository)) {
                (settings["workers"], settings["audience"]) = (json!(worker), json!(deployers::AUDIENCE));
            }
            self.require(
                Method::PUT,
                &format!("/repos/{}/environments/{name}", self.name()),
                settings.clone(),
            )
            .await?;
        }
        for (name, environment) in SECRETS {
            let place = environment.map(|environment| format!("{environment}:")).unwrap_or_default();
            let value = json!({"value": secret_value(self.history, name)});
            self.require(Method::PUT, &format!("/secrets/{}:{place}{name}", self.name()), value).await?;
        }
        self.log.push(json!({"do": "connect", "environments": environments}));
        let commits =
            vec![NewCommit { parents: vec![0], changes: later, message: "Add workflows".to_owned() }];
        self.perform(Step::Push { commits, refs: refs.into_keys().map(|name| (name, Some(1))).collect() })
            .await
    }

    pub async fn add_repository(&mut self, settings: Value) -> Result<()> {
        let url = format!("{URL}{}", self.with(|repository| repository.path.clone()));
        let body = json!({"url": url, "name": self.name(), "token": "token", "hookBase": "http://n1:7420", "settings": settings});
        self.require(Method::POST, "/repos", body).await.map(drop)
    }

    pub async fn work(&mut self) -> Result<()> {
        for _ in 0..self.steps.u32(8..24) {
            let step = self.generate(|generator| generator.next());
            self.perform(step).await?;
        }
        Ok(())
    }

    fn generate(&mut self, draw: impl FnOnce(&mut Generator<'_>) -> Step) -> Step {
        draw(&mut Generator {
            repository: &self.world.host.lock().repositories[self.history],
            rng: &mut self.steps,
        })
    }

    /// Also waits until the next step is due.
    async fn perform(&mut self, step: Step) -> Result<()> {
        let mut entry = json!(step);
        tracing::info!(history = self.history, %entry, "a step");
        entry["answer"] = self.apply(step).await?;
        if self.with(|repository| repository.is_calm) {
            sleep(CALM_PAUSE).await;
            entry["results"] = self.changed_results();
        } else {
            entry["at"] = json!(elapsed().as_secs_f64());
            let longest = [300, 300, 3_000, 8_000, 30_000][self.rng.usize(..5)];
            sleep(Duration::from_millis(self.rng.u64(..longest))).await;
        }
        self.log.push(entry);
        Ok(())
    }

    /// Returns the answer to a merge, or the commit of a rollback.
    async fn apply(&mut self, step: Step) -> Result<Value> {
        let set_open = |repository: &mut Repository, number, is_open| {
            repository.change(|state| {
                state.pulls.get_mut(&number).expect("the step names a pull request").is_open = is_open
            });
        };
        match step {
            Step::Push { commits, refs } => self.with(|repository| {
                for NewCommit { parents, changes, message } in commits {
                    repository.commits.add(parents, &changes, &message);
                }
                repository.change(|state| {
                    state.refs.retain(|name, _| !refs.contains_key(name));
                    state.refs.extend(refs.into_iter().filter_map(|(name, id)| Some((name, id?))));
                });
            }),
            Step::Open { source } => self.with(|repository| {
                let pull = Pull { source, head: 0, is_open: true, is_merged: false };
                repository.change(|state| drop(state.pulls.insert(state.pulls.len() as u64 + 1, pull)));
            }),
            Step::Close { number } => self.with(|repository| set_open(repository, number, false)),
            Step::Reopen { number } => self.with(|repository| set_open(repository, number, true)),
            Step::Merge { number } => return Ok(json!(self.with(|repository| repository.merge(number)))),
            Step::Approve => self.approve().await?,
            Step::RollBack { environment } => return self.roll_back(environment).await,
            Step::RunAgain { reference } => {
                self.world.records.borrow_mut()[self.history].requests.push((elapsed(), reference.clone()));
                self.call(Method::POST, &format!("/repos/{}/runs", self.name()), json!({"ref": reference}))
                    .await?;
            }
            Step::Rename { stranger } => self.rename(stranger),
            Step::RestoreHost { state: earlier } => {
                let refs = self.with(|repository| repository.states[earlier].refs.clone());
                self.with(|repository| repository.change_silently(|state| state.refs.clear()));
                sleep(Duration::from_millis(self.rng.u64(..40_000))).await;
                self.with(|repository| repository.change_silently(|state| state.refs = refs));
            }
            Step::Outage { seconds } => {
                self.with(|repository| repository.down_until = elapsed() + Duration::from_secs(seconds))
            }
        }
        Ok(Value::Null)
    }

    pub async fn approve(&mut self) -> Result<()> {
        let (listed, prefix) = (
            self.require(Method::GET, "/approvals?limit=500", Value::Null).await?,
            format!("{}/", self.name()),
        );
        let all = listed["items"].as_array().into_iter().flatten();
        for item in all.filter(|item| item["workflow"].as_str().is_some_and(|name| name.starts_with(&prefix)))
        {
            let text = |field: &str| item[field].as_str().unwrap_or_default().to_owned();
            let approval =
                Approval { at: elapsed(), run: text("runId"), request: item["request"].to_string() };
            self.world.records.borrow_mut()[self.history].approvals.push(approval);
            self.call(Method::POST, &format!("/approvals/{}/approve", text("id")), json!({})).await?;
            if self.with(|repository| repository.is_calm) {
                sleep(CALM_PAUSE).await;
            }
        }
        Ok(())
    }

    pub async fn read_verdicts(&mut self) -> Result<()> {
        let path = format!("/repos/{}/verdicts?limit=500", self.name());
        let mut page = self.require(Method::GET, &path, Value::Null).await?;
        self.world.records.borrow_mut()[self.history].verdicts =
            serde_json::from_value(page["items"].take())?;
        Ok(())
    }

    pub async fn release(&mut self) -> Result<()> {
        for environment in ["staging", "production"] {
            let path = format!("/repos/{}/environments/{environment}", self.name());
            self.require(Method::PUT, &path, json!({"release": true})).await?;
        }
        Ok(())
    }

    /// Resumes the runs that a restore has paused.
    pub async fn resume(&mut self) -> Result<()> {
        let path = format!("/runs?status=paused&repo={}", self.name());
        let listed = self.require(Method::GET, &path, Value::Null).await?;
        for id in listed["items"].as_array().into_iter().flatten().filter_map(|run| run["id"].as_str()) {
            self.call(Method::POST, &format!("/runs/{id}/resume"), json!({})).await?;
        }
        Ok(())
    }

    async fn roll_back(&mut self, environment: &str) -> Result<Value> {
        let earlier = self.world.records.borrow()[self.history]
            .deployments(environment)
            .into_iter()
            .nth_back(1)
            .cloned();
        let Some(earlier) = earlier else { return Ok(Value::Null) };
        let reply =
            self.call(Method::POST, &format!("/runs/{}/rerun?force=true", earlier.run), json!({})).await?;
        self.world.records.borrow_mut()[self.history]
            .forced
            .extend(reply.body["runId"].as_str().map(str::to_owned));
        Ok(json!({"commit": earlier.commit, "ref": earlier.reference}))
    }

    fn rename(&self, stranger: Option<NewCommit>) {
        let content = &mut *self.world.host.lock();
        let repository = &mut content.repositories[self.history];
        let foreign = stranger.map(|NewCommit { parents, changes, message }| {
            let id = repository.commits.add(parents, &changes, &message);
            repository.commits.0[id].is_foreign = true;
            id
        });
        content.paths.insert(repository.path.clone(), (self.history, foreign));
        repository.path.push('x');
        content.paths.insert(repository.path.clone(), (self.history, None));
    }

    /// The newest status of each commit and context, and all deployments of each environment.
    fn changed_results(&mut self) -> Value {
        let mut results = BTreeMap::new();
        self.with(|repository| {
            for status in &repository.statuses {
                let event = if status.is_of_pull_request { "pull request" } else { "push" };
                let state = if status.description == "Skipped" { "skipped" } else { status.state };
                results.insert(format!("{} {} ({event})", status.commit, &status.path[1..]), json!(state));
            }
        });
        for environment in ["staging", "production"] {
            let records = self.world.records.borrow();
            let commits: Vec<_> =
                records[self.history].deployments(environment).iter().map(|one| one.commit).collect();
            results.insert(environment.to_owned(), json!(commits));
        }
        let changed: BTreeMap<_, _> =
            results.iter().filter(|(name, value)| self.results.get(*name) != Some(value)).collect();
        let changed = json!(changed);
        self.results = results;
        changed
    }

    pub async fn require(&mut self, method: Method, path: &str, body: Value) -> Result<Value> {
        let request = self.request(method, path, body);
        Ok(self.world.harness.require(request, &mut self.rng).await?.body)
    }

    async fn call(&mut self, method: Method, path: &str, body: Value) -> Result<Reply> {
        let request = self.request(method, path, body);
        self.world.harness.call(request, &mut self.rng).await
    }

    fn request<'a>(&mut self, method: Method, path: &'a str, body: Value) -> ApiRequest<'a> {
        let (request, key) = (ApiRequest::new(method, path), format!("{:x}", self.rng.u128(..)));
        if body.is_null() { request } else { request.json(body).header("idempotency-key", key) }
    }
}
