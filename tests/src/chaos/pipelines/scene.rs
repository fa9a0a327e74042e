//! The cluster, the workers and the gate of one pipeline scenario, and the calls that the scenario makes.

use std::{
    collections::{BTreeMap, BTreeSet},
    fs::{self, File},
    ops::RangeInclusive,
    os::unix::fs::PermissionsExt,
    path::PathBuf,
    time::Duration,
};

use anyhow::{Context, Result, ensure};
use orc_client::wire::Timestamp;
use reqwest::{Method, RequestBuilder};
use serde_json::{Value, json};

use super::{forms::Form, proxy::Proxy};
use crate::{Cluster, Options, ScriptWorker, test_engine, test_image};

pub(super) struct Scene {
    pub(super) workers: Vec<ScriptWorker>,
    pub(super) cluster: Cluster,
    pub(super) proxy: Proxy,
    pub(super) forms: Vec<Form>,
    /// The run of each form that the fault hits.
    pub(super) runs: BTreeMap<&'static str, String>,
    pub(super) records: PathBuf,
    pub(super) has_containers: bool,
    /// Held work waits for the lock on this file.
    gate: File,
    http: reqwest::Client,
}

impl Scene {
    pub(super) async fn start() -> Result<Self> {
        crate::machines::run("ip", &["link", "set", "lo", "up"])?;
        let cluster = Cluster::start("pipelines", 3, Options::default()).await?;
        cluster.client()?.cluster().set_config(&json!({ "maxConcurrentWorkflows": 100 })).await?;
        let proxy = Proxy::start(&cluster.urls()).await?;
        let tools = cluster.folder().join("tools");
        fs::create_dir(&tools)?;
        fs::write(tools.join("work"), include_str!("work.sh"))?;
        fs::set_permissions(tools.join("work"), fs::Permissions::from_mode(0o755))?;
        let (records, gate) = (tools.join("records"), File::create(tools.join("gate"))?);
        fs::write(&records, "")?;
        gate.lock()?;

        let (image, mut workers) = (test_image(), Vec::new());
        for (name, pool, slots) in
            [("worker-1", "wide", "32"), ("worker-2", "wide", "32"), ("worker-3", "narrow", "1")]
        {
            let mut worker = ScriptWorker::new(cluster.folder(), name, &proxy.urls)?;
            worker.command.args(["--allow", "run", "--slots", slots, "--label", &format!("pool={pool}")]);
            // The faults interrupt downloads, which a copy on the worker would replace.
            worker.command.arg("--copies-mib=0");
            worker.command.env("PATH", format!("{}:{}", tools.display(), std::env::var("PATH")?));
            if image.is_some() {
                worker.command.args(["--allow", "container", "--container-engine", &test_engine()]);
            }
            worker.start()?;
            workers.push(worker);
        }
        let has_containers = image.is_some();
        let forms = Form::all().filter(|form| has_containers || form.name() != "containers").collect();
        let http = reqwest::Client::builder().timeout(Duration::from_secs(30)).build()?;
        let scene = Self {
            workers,
            cluster,
            proxy,
            forms,
            runs: BTreeMap::new(),
            records,
            has_containers,
            gate,
            http,
        };
        for form in &scene.forms {
            let request =
                scene.request(Method::POST, "/workflows").header("content-type", "application/yaml");
            send(request.body(form.workflow(image.as_deref().unwrap_or_default())))
                .await
                .context(form.name())?;
        }
        Ok(scene)
    }

    pub(super) async fn start_runs(&mut self, chosen: impl Fn(&Form) -> bool) -> Result<()> {
        for form in self.forms.clone().into_iter().filter(chosen) {
            let run = self.post("/runs", json!({ "workflow": form.name() })).await?;
            self.runs.insert(form.name(), run["runId"].as_str().context("a run has an id")?.to_owned());
        }
        Ok(())
    }

    /// Posts a burst of events for the form `debounce`.
    pub(super) async fn push(&self, numbers: RangeInclusive<u32>) -> Result<()> {
        for number in numbers {
            self.post("/events", json!({ "type": "code.pushed", "data": number })).await?;
        }
        Ok(())
    }

    /// Starts a step of the form `manual`.
    pub(super) async fn play(&self, step: &str) -> Result<()> {
        self.post(&format!("/runs/{}/steps/{step}/play", self.runs["manual"]), json!({})).await.map(drop)
    }

    pub(super) fn open_gate(&self) -> Result<()> {
        self.proxy.open();
        Ok(self.gate.unlock()?)
    }

    /// The tokens of the attempts that the cluster has reported as lost.
    pub(super) async fn lost_attempts(&self) -> Result<BTreeSet<u64>> {
        let failures = self.events("task.attemptFailed").await?;
        let lost = failures.iter().filter(|event| event["data"]["lost"] == true);
        lost.map(|event| event["data"]["token"].as_u64().context("an attempt has a token")).collect()
    }

    /// The times of the events of these types in the run of a form.
    pub(super) async fn times(&self, form: &str, kinds: &str) -> Result<Vec<Timestamp>> {
        let own =
            self.events(kinds).await?.into_iter().filter(|event| event["data"]["runId"] == self.runs[form]);
        own.map(|mut event| Ok(serde_json::from_value(event["at"].take())?)).collect()
    }

    /// All events of a type. A scenario has less than a page of each.
    pub(super) async fn events(&self, kind: &str) -> Result<Vec<Value>> {
        let mut page = self.get(&format!("/events?since=0&limit=500&types={kind}")).await?;
        Ok(serde_json::from_value(page["items"].take())?)
    }

    pub(super) async fn get(&self, path: &str) -> Result<Value> {
        send(self.request(Method::GET, path)).await
    }

    pub(super) async fn post(&self, path: &str, body: Value) -> Result<Value> {
        send(self.request(Method::POST, path).json(&body)).await
    }

    pub(super) async fn delete(&self, path: &str) -> Result<Value> {
        send(self.request(Method::DELETE, path)).await
    }

    fn request(&self, method: Method, path: &str) -> RequestBuilder {
        self.http.request(method, format!("{}/api/v1{path}", self.cluster.url(1)))
    }
}

async fn send(request: RequestBuilder) -> Result<Value> {
    let response = request.send().await?;
    let (status, url) = (response.status(), response.url().clone());
    let text = response.text().await?;
    ensure!(status.is_success(), "{url}: {status} {text}");
    Ok(serde_json::from_str(&text).unwrap_or_default())
}
