//! Switches access on in a running cluster with the commands that an operator uses, and rotates its key.

use std::{collections::BTreeMap, fs};

use anyhow::{Context, Result, ensure};
use reqwest::Method;
use serde_json::json;
use tokio::{
    process::Command,
    sync::watch,
    time::{Duration, Instant, sleep},
};

use super::{
    http::HttpClient,
    injector::{ENDS_WITHIN, Injector},
    no_workers::{SLOTS, WORKERS},
};
use crate::{
    login::{self, Login},
    process::binary,
};

/// How long the load runs after each step.
const STEP_PAUSE: Duration = Duration::from_secs(3);

impl Injector<'_> {
    /// Gives every node a key and every caller a token, and then switches access on.
    pub(super) async fn secure(&mut self) -> Result<()> {
        self.distribute_key().await?;
        self.distribute_tokens().await?;
        sleep(STEP_PAUSE).await;
        self.operate(1, &["access", "observe"]).await?;
        sleep(STEP_PAUSE).await;
        self.operate(1, &["access", "on"]).await?;
        for url in self.cluster.urls() {
            let status = reqwest::get(format!("{url}/api/v1/runs")).await?.status();
            ensure!(matches!(status.as_u16(), 401 | 403), "{url} answered an anonymous call with {status}");
        }
        sleep(STEP_PAUSE).await;
        Ok(())
    }

    async fn distribute_key(&mut self) -> Result<()> {
        let key = self.cluster.folder().join("cluster.pem");
        output(Command::new(binary()?).args(["cluster", "key", "new"]).arg(&key)).await?;
        for node in self.cluster.ids() {
            let copy = self.cluster.data(node).join("cluster.pem");
            fs::copy(&key, &copy)?;
            fs::File::open(copy)?.sync_all()?;
            self.restart_each(&[node]).await?;
        }
        Ok(())
    }

    /// The clients of the load use their token from their next call on. The workers are restarted in turn.
    async fn distribute_tokens(&mut self) -> Result<()> {
        let ca = reqwest::get(format!("{}/api/v1/access/ca.pem", self.cluster.url(1))).await?;
        login::set(Some(Login {
            ca: ca.error_for_status()?.text().await?,
            admin_token: self.create_token(1, "admin").await?,
            worker_token: self.create_token(1, "worker").await?,
        }));
        for name in WORKERS {
            self.cluster.kill_worker(name)?;
            self.cluster.start_worker(name, SLOTS)?;
        }
        Ok(())
    }

    /// Creates a token that is named after its role.
    pub(super) async fn create_token(&self, node: u64, role: &str) -> Result<String> {
        let printed = self.operate(node, &["token", "create", role, "--role", role]).await?;
        let token = printed.split_whitespace().find(|word| word.starts_with("orct_"));
        Ok(token.context("`orc token create` printed no token")?.to_owned())
    }

    /// Runs a command on a node's machine with the node's local key.
    pub(super) async fn operate(&self, node: u64, arguments: &[&str]) -> Result<String> {
        let command = self.cluster.machines()?.network.on(self.cluster.machine(node), &binary()?)?;
        output(Command::from(command).arg("--local").arg(self.cluster.data(node)).args(arguments)).await
    }

    /// Rotates the key through `node`. The rotation must cause no election, and no call may fail even
    /// without retries. The callers keep trusting only the first authority.
    pub(super) async fn rotate_key(&mut self, node: u64) -> Result<()> {
        let (term, before) = (self.term().await?, self.authorities().await?);
        let (done, is_done) = watch::channel(false);
        let rotation = async {
            self.operate(node, &["cluster", "key", "rotate"]).await?;
            sleep(STEP_PAUSE).await;
            Ok(done.send(true)?)
        };
        let ((), calls) = tokio::try_join!(rotation, self.write_over_new_connections(is_done))?;
        for (url, authority) in self.authorities().await? {
            ensure!(before[&url] != authority, "{url} still has the old authority");
        }
        ensure!(self.term().await? == term, "the rotation caused an election");
        println!(
            "{:<24} {calls} writes without retries, each on a new connection: none failed",
            "rotate-key"
        );
        Ok(())
    }

    async fn authorities(&self) -> Result<BTreeMap<String, String>> {
        let (http, mut found) = (HttpClient::new()?, BTreeMap::new());
        for url in self.cluster.urls() {
            let answer = http.request(Method::GET, &url, "/access/ca.pem").send().await?;
            found.insert(url, answer.error_for_status()?.text().await?);
        }
        Ok(found)
    }

    async fn write_over_new_connections(&self, is_done: watch::Receiver<bool>) -> Result<usize> {
        let (http, urls, deadline) =
            (HttpClient::new()?, self.cluster.urls(), Instant::now() + 2 * ENDS_WITHIN);
        let mut calls = 0;
        while !*is_done.borrow() {
            ensure!(Instant::now() < deadline, "the rotation did not end");
            let request = http.request(Method::POST, &urls[calls % urls.len()], "/events");
            let request = request.header("connection", "close").json(&json!({"type": "chaos.rotation"}));
            request.send().await?.error_for_status().context("a call during the rotation")?;
            calls += 1;
        }
        Ok(calls)
    }
}

async fn output(command: &mut Command) -> Result<String> {
    let output = command.kill_on_drop(true).output().await?;
    ensure!(output.status.success(), "{:?}: {}", command.as_std(), String::from_utf8_lossy(&output.stderr));
    Ok(String::from_utf8(output.stdout)?)
}
