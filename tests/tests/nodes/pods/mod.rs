//! Nodes that start as the pods of a StatefulSet do: with equal settings, one key, and no id.

mod backups;
mod founding;
mod key_holder;
mod replacement;

use std::{
    fs,
    path::PathBuf,
    process::{Command, Output},
};

use anyhow::{Context, Result, ensure};
use orc_tests::{Process, TempDir, binary, free_ports, until};
use serde_json::Value;

/// A step that prints a line, and stores an artifact of several blocks.
const WORKFLOW: &str = "
name: build
steps:
  - id: build
    run: head -c 700000 /dev/urandom > app && echo built the app
    artifacts: { dist: app }
";

/// Pods are numbered in the order of their peer addresses, so pod 0 founds the cluster.
struct Pods {
    processes: Vec<Option<Process>>,
    http: Vec<String>,
    peers: Vec<String>,
    folder: TempDir,
}

impl Pods {
    /// Reserves the addresses of `count` pods, and creates the key.
    async fn new(name: &str, count: usize) -> Result<Pods> {
        orc_tests::take_turn().await;
        let mut peers: Vec<String> =
            free_ports(2 * count)?.iter().map(|port| format!("127.0.0.1:{port}")).collect();
        peers.sort();
        let http = peers.split_off(count);
        let pods =
            Pods { processes: (0..count).map(|_| None).collect(), http, peers, folder: TempDir::new(name)? };
        succeed(pods.offline(&["cluster", "key", "new", "cluster.pem"])?)?;
        Ok(pods)
    }

    /// Starts the first `size` pods, and waits until they are ready.
    async fn start_all(&mut self, size: usize) -> Result<()> {
        (0..size).try_for_each(|pod| self.start(pod, size))?;
        self.ready(0..size).await
    }

    /// Starts a pod of a set of `size` pods.
    fn start(&mut self, pod: usize, size: usize) -> Result<()> {
        self.start_with(pod, size, &[])
    }

    fn start_with(&mut self, pod: usize, size: usize, flags: &[&str]) -> Result<()> {
        let (expected, peers) = (size.to_string(), self.peers[..size].join(","));
        self.launch(pod, &[("ORC_BOOTSTRAP_EXPECT", &expected), ("ORC_JOIN", &peers)], flags)
    }

    fn launch(&mut self, pod: usize, variables: &[(&str, &str)], flags: &[&str]) -> Result<()> {
        let mut command = Command::new(binary()?);
        command
            .args(["server", "--access=on", "--cluster-key=cluster.pem", "--data-dir"])
            .arg(self.data(pod));
        command.args(["--listen", &self.http[pod], "--peer-listen", &self.peers[pod]]);
        let settings = ["disk.low-percent=0", "disk.low-bytes=0", "disk.full-percent=0", "replace-after=2s"];
        command
            .args(settings.map(|text| format!("--set={text}")))
            .args(flags)
            .envs(variables.iter().copied());
        self.processes[pod] = None;
        fs::write(self.path(&format!("pod-{pod}.log")), "")?;
        self.processes[pod] = Some(Process::run(self.folder.path(), &format!("pod-{pod}"), &mut command)?);
        Ok(())
    }

    fn process(&mut self, pod: usize) -> Result<&mut Process> {
        self.processes[pod].as_mut().with_context(|| format!("pod {pod} does not run"))
    }

    fn kill(&mut self, pod: usize) {
        self.processes[pod] = None;
    }

    fn lose_volume(&mut self, pod: usize) -> Result<()> {
        self.kill(pod);
        Ok(fs::remove_dir_all(self.data(pod))?)
    }

    fn path(&self, name: &str) -> PathBuf {
        self.folder.path().join(name)
    }

    fn data(&self, pod: usize) -> PathBuf {
        self.path(&format!("data-{pod}"))
    }

    /// A field of the folder's identity, or `None` if the folder has none.
    fn identity(&self, pod: usize, field: &str) -> Option<String> {
        let text = fs::read_to_string(self.data(pod).join("identity.toml")).ok()?;
        let value = text.lines().find_map(|line| line.strip_prefix(field)?.strip_prefix(" = "))?;
        Some(value.trim_matches('"').to_owned())
    }

    fn cluster_of(&self, pod: usize) -> Option<String> {
        self.identity(pod, "cluster_id")
    }

    fn node_of(&self, pod: usize) -> Result<String> {
        Ok(format!("node-{}", self.identity(pod, "node_id").context("the folder has no identity")?))
    }

    async fn answers(&self, pod: usize, probe: &str) -> Result<bool> {
        let request =
            reqwest::Client::builder().no_proxy().build()?.get(format!("http://{}{probe}", self.http[pod]));
        Ok(request.send().await.is_ok_and(|answer| answer.status() == 200))
    }

    async fn ready(&self, pods: impl IntoIterator<Item = usize>) -> Result<()> {
        for pod in pods {
            let is_ready = until("readiness", async || self.answers(pod, "/readyz").await).await;
            is_ready.with_context(|| self.log(pod))?;
        }
        Ok(())
    }

    /// The output of the pod's current process.
    fn log(&self, pod: usize) -> String {
        self.processes[pod].as_ref().map(Process::output).unwrap_or_default()
    }

    async fn logs(&self, pod: usize, text: &str) -> Result<()> {
        until(text, async || Ok(self.log(pod).contains(text))).await.with_context(|| self.log(pod))
    }

    /// A command that has no credential.
    fn offline(&self, arguments: &[&str]) -> Result<Command> {
        let mut command = Command::new(binary()?);
        for (variable, _) in std::env::vars().filter(|(variable, _)| variable.starts_with("ORC_")) {
            command.env_remove(variable);
        }
        command.env("ORC_CONTEXT", "none").current_dir(self.folder.path()).args(arguments);
        Ok(command)
    }

    /// A command that has the key, and the addresses of the running pods.
    fn command(&self, arguments: &[&str]) -> Result<Command> {
        let running = self.http.iter().zip(&self.processes).filter(|(_, process)| process.is_some());
        let urls: Vec<String> = running.map(|(address, _)| format!("https://{address}")).collect();
        let mut command = self.offline(arguments)?;
        command.args(["--cluster-key", "cluster.pem", "--addr", &urls.join(",")]);
        Ok(command)
    }

    fn json(&self, arguments: &[&str]) -> Result<Value> {
        Ok(serde_json::from_str(&succeed(self.command(&[arguments, &["-o", "json"]].concat())?)?)?)
    }

    /// Checks that the members are exactly the nodes of these pods, and that all of them vote.
    fn check_voters(&self, pods: impl IntoIterator<Item = usize>) -> Result<()> {
        let mut expected = pods.into_iter().map(|pod| self.node_of(pod)).collect::<Result<Vec<_>>>()?;
        let status = self.json(&["cluster", "status"])?;
        let nodes = status["nodes"].as_array().context("a list of nodes")?;
        let mut found: Vec<&str> = nodes.iter().filter_map(|node| node["id"].as_str()).collect();
        expected.sort();
        found.sort_unstable();
        ensure!(
            found == expected && nodes.iter().all(|node| node["role"] != "learner"),
            "{expected:?}: {status:#}"
        );
        Ok(())
    }

    fn start_worker(&self, flags: &[&str]) -> Result<Process> {
        let mut command = self.command(&[&["worker", "--allow", "run"], flags].concat())?;
        Process::run(self.folder.path(), "worker", &mut command)
    }

    /// Runs [`WORKFLOW`], and returns the ids of the run and its artifact.
    fn build(&self) -> Result<(String, String)> {
        fs::write(self.path("build.yaml"), WORKFLOW)?;
        let run = succeed(self.command(&["run", "build.yaml", "--watch", "--quiet", "--timeout", "60s"])?)?;
        let run = run.lines().next().context("the id of the run")?.to_owned();
        let artifact = succeed(self.command(&["runs", "artifacts", &run, "--quiet"])?)?;
        Ok((run, artifact.trim().to_owned()))
    }
}

/// Runs a command that must succeed, and returns its output.
fn succeed(mut command: Command) -> Result<String> {
    let Output { status, stdout, stderr } = command.output()?;
    ensure!(status.success(), "{command:?} ended with {status}: {}", String::from_utf8_lossy(&stderr));
    Ok(String::from_utf8(stdout)?)
}

/// Runs a command that must end with `code`, and say `text`.
fn fail(mut command: Command, code: i32, text: &str) -> Result<()> {
    let Output { status, stderr, .. } = command.output()?;
    let stderr = String::from_utf8_lossy(&stderr);
    ensure!(
        status.code() == Some(code) && stderr.contains(text),
        "{command:?} ended with {status}: {stderr}"
    );
    Ok(())
}
