//! Makes each job of a node panic. The job must restart, show in health and metrics, and continue its work.
//! The tests of `raft` check the work of its jobs where the API cannot show it.

use std::{collections::BTreeSet, fs};

use futures::future::join_all;
use orc_runtime::tls::{ClusterKey, KEY_FILE};
use reqwest::Method;
use serde_json::{Value, json};
use tempfile::TempDir;
use tokio::{net::TcpListener, time::timeout};

use crate::{
    access::support::{Secured, http_client, local_key},
    driver::{ended, start_run},
    exposition::Exposition,
    logs::{polled, post_lines},
    node::{Answer, NodeClient, WAIT_TIMEOUT, start, until},
};

/// The jobs that always run on a node with a key. `taskLogs` is missing, because it panics only on a write.
const JOBS: &str = "access artifacts backups catchUp certificates compaction diskSpace eventMetrics health \
    http leaderMetrics localKey logBundles membership memory peerListener peerTls raftSnapshots retention \
    bridges commitStatuses mirrors keptCommits \
    notifications repositories secrets snapshotCleanup stateSnapshots triggers verification waits";
/// On a new node, these jobs finish at once, so they can panic only at their start.
const FINISHED: [&str; 2] = ["announce", "clockCorrection"];
/// Keeps a busy machine from causing elections.
const SLOW_ELECTIONS: [&str; 2] = ["--set=raft.election-min=4s", "--set=raft.election-max=5s"];

struct Fixture {
    cluster: Secured,
    api: NodeClient,
    panics: TempDir,
}

impl Fixture {
    async fn start(flags: &[&str]) -> Fixture {
        Fixture::start_with_panics(&[], flags).await
    }

    async fn start_with_panics(jobs: &[&str], flags: &[&str]) -> Fixture {
        let panics = tempfile::tempdir().expect("a folder");
        jobs.iter().for_each(|job| fs::write(panics.path().join(job), "").expect("written"));
        let cluster = Secured::start_with(1, |command| {
            command
                .env("JOB_PANICS", panics.path())
                .arg("--set=cluster.healthCheckInterval=200ms")
                .args(flags);
        })
        .await;
        Fixture { api: cluster.local(0), cluster, panics }
    }

    /// Adds a node whose jobs do not panic.
    async fn grow(&mut self) {
        let (key, address) = (self.cluster.data(0).join(KEY_FILE), self.cluster.peer_address(0).await);
        let mut command = self.cluster.server(self.cluster.nodes.len());
        command.args(SLOW_ELECTIONS).args(["--access", "on", "--join", &address, "--cluster-key"]).arg(key);
        self.cluster.nodes.push(start(command).await);
        self.await_text("/cluster/nodes", r#""role":"follower""#).await;
    }

    /// The transfer is refused until the node has caught up.
    async fn transfer_leadership(&self, to: &str) {
        let body = json!({"to": to}).to_string();
        until(|| async {
            self.api.post("/cluster/transfer-leadership", &body).await;
            (self.api.read("/cluster").await.json()["leader"] == to).then_some(())
        })
        .await;
    }

    async fn crash(&self, job: &str, restarts: u32) {
        self.request_panic(job);
        self.await_restarts(job, restarts).await;
    }

    fn request_panic(&self, job: &str) {
        fs::write(self.panics.path().join(job), "").expect("written");
    }

    async fn await_restarts(&self, job: &str, restarts: u32) {
        until(|| async { (!self.panics.path().join(job).exists()).then_some(()) }).await;
        self.await_text("/status", &format!(", {job} started again {restarts} times")).await;
        assert_eq!(self.check("jobs").await["status"], "unhealthy");
        let counted = self.metrics().await.get("orc_job_restarts_total", &[("name", job)]);
        assert_eq!(counted, Some(f64::from(restarts)), "{job}");
    }

    async fn await_text(&self, path: &str, text: &str) {
        until(|| async { self.api.read(path).await.text.contains(text).then_some(()) }).await;
    }

    async fn check(&self, name: &str) -> Value {
        let status = self.api.read("/status").await.ok(200);
        let checks = status["health"]["checks"].as_array().expect("a list");
        checks.iter().find(|check| check["name"] == name).expect("the check exists").clone()
    }

    async fn metrics(&self) -> Exposition {
        Exposition::read(&Answer::of(self.api.get("/metrics").await).await.text)
    }

    /// Runs a workflow that emits the event `ping`, and returns the run's id.
    async fn run(&self) -> String {
        let steps = json!([{"id": "pause", "delay": "200ms"}, {"id": "tell", "emit": {"type": "ping"}}]);
        let run = start_run(&self.api, &json!({"name": "teller", "steps": steps})).await;
        ended(&self.api, &run).await;
        run
    }
}

#[tokio::test]
async fn every_job_restarts_after_each_panic_and_is_reported() {
    let node = Fixture::start(&[]).await;
    let text = Answer::of(node.api.get("/metrics").await).await.text;
    let started: BTreeSet<&str> = text
        .lines()
        .filter_map(|line| line.strip_prefix("orc_job_restarts_total{name=\"")?.strip_suffix("\"} 0"))
        .collect();
    let listed: BTreeSet<&str> = JOBS.split(' ').chain(FINISHED).chain(["taskLogs"]).collect();
    assert_eq!(started, listed);
    let manual = Answer::of(node.api.get("/docs/internals/architecture").await).await.text;
    for job in listed.into_iter().chain(["keyFile", "otlp", "peerLinks", "postgres"]) {
        assert!(manual.contains(&format!("<code>{job}</code>")), "the manual lacks the job {job}");
    }
    // Only a job that is running again can panic a second time.
    for restarts in 1..=2 {
        JOBS.split(' ').for_each(|job| node.request_panic(job));
        for job in JOBS.split(' ') {
            node.await_restarts(job, restarts).await;
        }
    }
    let metrics = node.metrics().await;
    assert_eq!(metrics.get("orc_health_check_ok", &[("check", "jobs")]), Some(0.0));
    assert_eq!(metrics.get("orc_raft_leader_changes_total", &[]), Some(1.0));
    assert_eq!(node.cluster.admin(0).get("/readyz").await.status(), 200, "a new connection is accepted");
    node.run().await;
}

#[tokio::test]
async fn runs_are_triggered_awaited_counted_and_deleted_after_a_panic() {
    let node = Fixture::start(&[]).await;
    let steps = json!([{"id": "seen", "delay": "1ms"}]);
    let listener = json!({"name": "listener", "triggers": {"event": {"type": "ping"}}, "steps": steps});
    node.api.post("/workflows", &listener.to_string()).await.ok(201);
    join_all(["triggers", "waits", "eventMetrics", "retention"].map(|job| node.crash(job, 1))).await;
    // A wait that is not woken returns only after its 20 s.
    let run = timeout(WAIT_TIMEOUT / 2, node.run()).await.expect("the wait is woken");
    until(|| async { (node.metrics().await.sum("orc_workflow_runs_total") == 2.0).then_some(()) }).await;
    node.api.put("/cluster/config", r#"{"workflow": {"retention": "1s"}}"#).await.ok(200);
    let path = format!("/runs/{run}");
    until(|| async { (node.api.read(&path).await.status == 404).then_some(()) }).await;
}

#[tokio::test]
async fn backups_snapshots_and_measurements_continue_after_a_panic() {
    let node = Fixture::start(&["--set=cluster.state.enableBackup=false"]).await;
    join_all(["backups", "stateSnapshots", "diskSpace", "memory", "health"].map(|job| node.crash(job, 1)))
        .await;
    let free = node.metrics().await.sum("orc_storage_free_bytes");
    let used = node.check("memory").await["measured"].clone();
    let settings = r#"{"state": {"enableBackup": true, "snapshotInterval": "1s"}}"#;
    node.api.put("/cluster/config", settings).await.ok(200);
    node.await_text("/state/snapshots", "state.snapshotInterval").await;
    let backups = node.cluster.data(0).join("backups");
    until(|| async {
        fs::read_dir(&backups)
            .ok()?
            .flatten()
            .find(|file| file.file_name().to_string_lossy().ends_with(".backup"))
    })
    .await;
    until(|| async { (node.metrics().await.sum("orc_storage_free_bytes") != free).then_some(()) }).await;
    until(|| async { (node.check("memory").await["measured"] != used).then_some(()) }).await;
}

#[tokio::test]
async fn refusals_are_audited_and_a_new_key_is_used_after_a_panic() {
    let node = Fixture::start(&[]).await;
    join_all(["access", "certificates", "localKey"].map(|job| node.crash(job, 1))).await;
    assert_eq!(node.cluster.anonymous(0).read("/runs").await.status, 401);
    node.await_text("/access/log", "access.refused").await;
    node.api.post("/access/key/rotate", "").await.ok(200);
    let (data, old) = (node.cluster.data(0), node.cluster.ca.trim());
    let new = until(|| async { Some(local_key(&data, "ca")).filter(|ca| !ca.contains(old)) }).await;
    let client = http_client(node.cluster.url(0), Some(&new), None);
    until(|| async { client.request(Method::GET, "/healthz").send().await.ok() }).await;
}

#[tokio::test]
async fn the_key_file_is_reloaded_after_a_panic() {
    let folder = tempfile::tempdir().expect("a folder");
    let path = folder.path().join(KEY_FILE);
    ClusterKey::generate().create(&path).expect("a key");
    let node = Fixture::start(&["--cluster-key", path.to_str().expect("UTF-8")]).await;
    node.crash("keyFile", 1).await;
    let cluster = &node.cluster;
    // The node writes this file after each change of its key.
    let local = cluster.data(0).join("local.key");
    fs::remove_file(&local).expect("the file exists");
    let advanced = cluster.orc(&cluster.admin_token).args(["cluster", "key", "advance"]).arg(&path).output();
    assert!(advanced.expect("the command runs").status.success());
    until(|| async { local.exists().then_some(()) }).await;
}

#[tokio::test]
async fn jobs_that_finish_at_once_restart_and_are_reported() {
    let node = Fixture::start_with_panics(&FINISHED, &[]).await;
    join_all(FINISHED.map(|job| node.await_restarts(job, 1))).await;
}

#[tokio::test]
async fn a_node_joins_and_the_leadership_moves_after_a_panic() {
    let mut node = Fixture::start(&SLOW_ELECTIONS).await;
    join_all(["membership", "peerListener", "leaderMetrics"].map(|job| node.crash(job, 1))).await;
    node.grow().await;
    node.transfer_leadership("node-2").await;
    node.crash("peerLinks", 1).await;
    node.transfer_leadership("node-1").await;
    until(|| async { (node.metrics().await.sum("orc_raft_leader_changes_total") >= 3.0).then_some(()) })
        .await;
}

#[tokio::test]
async fn an_idle_node_decrypts_secrets_after_a_panic() {
    let mut node = Fixture::start(&SLOW_ELECTIONS).await;
    node.grow().await;
    node.crash("secrets", 1).await;
    let other = node.cluster.local(1);
    assert!(other.put("/secrets/KEY", r#"{"value": "short-lived"}"#).await.status < 300);
    // A call that showed the job's progress would decrypt the value itself. Between two panics, the job has run.
    node.crash("secrets", 2).await;
    node.crash("secrets", 3).await;
    assert_eq!(other.call(Method::DELETE, "/secrets/KEY", "").await.status, 204);
    node.api.post("/tasks", r#"{"name": "talks", "action": "talk"}"#).await.ok(201);
    let (task, token) = polled(&node.api, "talker", "talk").await;
    assert_eq!(post_lines(&node.api, &task, token, r#"{"text":"it was short-lived"}"#).await.status, 204);
    node.await_text(&format!("/tasks/{task}/logs"), "it was ***").await;
}

#[tokio::test]
async fn the_peer_port_follows_the_access_mode_after_a_panic() {
    let node = Fixture::start(&[]).await;
    let marker = node.cluster.data(0).join("tls-required");
    node.crash("peerTls", 1).await;
    for (mode, is_on) in [("open", false), ("on", true)] {
        node.cluster.admin(0).put("/access", &json!({"mode": mode}).to_string()).await.ok(200);
        until(|| async { (marker.exists() == is_on).then_some(()) }).await;
    }
}

#[tokio::test]
async fn the_artifacts_of_a_deleted_run_are_removed_after_a_panic() {
    let node = Fixture::start(&[]).await;
    node.crash("artifacts", 1).await;
    let run = start_run(&node.api, &json!({"name": "make", "steps": [{"action": "build"}]})).await;
    let (task, token) = polled(&node.api, "builder", "build").await;
    let file = node.api.post(&format!("/tasks/{task}/artifacts?token={token}&name=dist"), "{}").await.ok(201);
    let copy = node.cluster.data(0).join("artifacts").join(file["id"].as_str().expect("an id"));
    assert!(copy.exists());
    node.api.post(&format!("/tasks/{task}/complete"), &json!({"token": token}).to_string()).await.ok(200);
    ended(&node.api, &run).await;
    assert!(node.api.call(Method::DELETE, &format!("/runs/{run}"), "").await.status < 300);
    until(|| async { (!copy.exists()).then_some(()) }).await;
}

#[tokio::test]
async fn a_panic_of_the_log_writer_loses_only_one_batch() {
    let node = Fixture::start(&[]).await;
    node.api.post("/tasks", r#"{"name": "talks", "action": "talk"}"#).await.ok(201);
    let (task, token) = polled(&node.api, "talker", "talk").await;
    node.request_panic("taskLogs");
    for line in [r#"{"text":"first line"}"#, r#"{"text":"second line"}"#] {
        assert_eq!(post_lines(&node.api, &task, token, line).await.status, 204);
    }
    node.await_restarts("taskLogs", 1).await;
    node.await_text(&format!("/tasks/{task}/logs"), "second line").await;
    node.await_text(&format!("/tasks/{task}/logs"), "1 line was dropped").await;
}

#[tokio::test]
async fn the_exporters_connect_after_a_panic() {
    let database = TcpListener::bind("127.0.0.1:0").await.expect("a port");
    let receiver = TcpListener::bind("127.0.0.1:0").await.expect("a port");
    let postgres =
        format!("--set=postgres.url=postgres://orc@{}/orc", database.local_addr().expect("an address"));
    let otlp = format!("--set=otlp.endpoint=http://{}", receiver.local_addr().expect("an address"));
    let node = Fixture::start(&[postgres.as_str(), otlp.as_str()]).await;
    let _first = timeout(WAIT_TIMEOUT, database.accept()).await.expect("the projection connects");
    join_all(["postgres", "otlp"].map(|job| node.crash(job, 1))).await;
    node.run().await;
    for server in [database, receiver] {
        timeout(WAIT_TIMEOUT, server.accept()).await.expect("the exporter connects").expect("a connection");
    }
}
