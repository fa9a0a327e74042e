//! Tests that data written by released versions (`tests/stored`) can still be opened. Reads must return the
//! originally recorded answers, both before and after the rules version is raised. Unfinished work must
//! complete.

use std::{
    collections::BTreeMap,
    fs,
    path::{Path, PathBuf},
    process::Command,
    time::{Duration, SystemTime},
};

use anyhow::{Context, Result, bail, ensure};
use orc_tests::{
    Process, TempDir, binary, free_ports,
    machines::clock::{self, Clocks},
};
use reqwest::{Method, RequestBuilder};
use serde::Deserialize;
use serde_json::{Value, json};
use tokio::time::{Instant, sleep};

/// Fields whose values depend on the time of the request. A backup has no files, so a restored node may
/// remove itself from the `nodes` of an artifact.
const TIME_DEPENDENT_FIELDS: [&str; 11] = [
    "lastUsedAt",
    "next",
    "missed",
    "waitingFor",
    "age",
    "lastSeen",
    "plannedAt",
    "nextAt",
    "durationMs",
    "nodes",
    "lastSeq",
];
/// The node's wall clock is set to the time of the recording plus this many seconds. If the node used the
/// real time, timeouts and retention periods would expire.
const CLOCK_OFFSET_SECONDS: i64 = 60;
const RESTORE_WARNING: &str = " The cluster was restored, so the target may have a newer commit.";
const TIMEOUT: Duration = Duration::from_secs(30);

/// The answers of the old version, recorded when its data was stored.
#[derive(Deserialize)]
#[serde(rename_all = "camelCase")]
struct Stored {
    made_at: String,
    answers: BTreeMap<String, (u16, Value)>,
    alive: BTreeMap<String, String>,
    tasks: BTreeMap<String, String>,
    /// A run whose step with effects waits for an absent worker.
    absent: Option<String>,
}

/// A node that runs on stored data. The node's wall clock is set back to when the data was stored.
struct Node {
    folder: PathBuf,
    url: String,
    clock: PathBuf,
    process: Process,
    token: Option<String>,
}

impl Node {
    async fn start(folder: &Path, data: &Path, made_at: &str, token: Option<String>) -> Result<Node> {
        let clock = folder.join("clock");
        clock::set(&clock, seconds(made_at)? + CLOCK_OFFSET_SECONDS - now()?)?;
        let ports = free_ports(2)?;
        let url = format!("http://127.0.0.1:{}", ports[0]);
        let arguments = [
            "server",
            "--node-id=1",
            &format!("--listen=127.0.0.1:{}", ports[0]),
            &format!("--peer-listen=127.0.0.1:{}", ports[1]),
            "--set=disk.low-percent=0",
            "--set=disk.low-bytes=0",
            "--set=disk.full-percent=0",
            &format!("--data-dir={}", data.display()),
        ];
        let process = Process::run(folder, "node", command(&clock)?.args(arguments))?;
        let node = Node { folder: folder.to_owned(), url, clock, process, token };
        let deadline = Instant::now() + TIMEOUT;
        while !matches!(node.call(Method::GET, "/status").await, Ok((200, status)) if status["initialized"] == true)
        {
            ensure!(Instant::now() < deadline, "the node does not start: {}", node.process.output());
            sleep(Duration::from_millis(50)).await;
        }
        Ok(node)
    }

    async fn call(&self, method: Method, path: &str) -> Result<(u16, Value)> {
        self.send(method, path, &json!({})).await
    }

    async fn send(&self, method: Method, path: &str, body: &Value) -> Result<(u16, Value)> {
        let request = reqwest::Client::new().request(method.clone(), format!("{}/api/v1{path}", self.url));
        let request = if method == Method::POST { request.json(body) } else { request };
        let request = self.token.iter().fold(request, RequestBuilder::bearer_auth);
        let answer = request.timeout(Duration::from_secs(10)).send().await?;
        Ok((answer.status().as_u16(), serde_json::from_slice(&answer.bytes().await?).unwrap_or_default()))
    }

    async fn answers_as(&self, stored: &Stored, is_restored: bool) -> Result<()> {
        for (path, (status, old)) in &stored.answers {
            let (now, mut new) = self.call(Method::GET, path).await?;
            // A restored cluster with a repository stores the time of its restore.
            if let Some(items) = new.get_mut("items").and_then(Value::as_array_mut) {
                items.retain(|item| item["key"] != "orc.restored");
            }
            ensure!(now == *status, "GET {path} answers {now} instead of {status}: {new}");
            if is_restored {
                undo_renewal(old, &mut new);
            }
            if is_restored && stored.alive.get("function").is_some_and(|run| *path == format!("/runs/{run}"))
            {
                ensure!(
                    new["status"] == "paused",
                    "a restored function may repeat steps, but goes on: {new}"
                );
                new["status"] = old["status"].clone();
            }
            let lost = missing(old, &new, "");
            ensure!(lost.is_empty(), "GET {path}: {}", lost.join("; "));
        }
        Ok(())
    }

    /// Unblocks the unfinished work, and waits for that work to complete.
    async fn completes(&self, stored: &Stored, has_files: bool) -> Result<()> {
        let actions = [
            "--allow=echo,run",
            "--exec=train_on_gpu=cat",
            "--exec=ask=cat",
            "--exec=function=cat",
            "--agent=editor=cat",
            "--exec=nobody_offers_this=cat",
            "--addr",
            &self.url,
        ];
        let mut worker = command(&self.clock)?;
        worker.arg("worker").args(actions).envs(self.token.iter().map(|token| ("ORC_TOKEN", token)));
        worker.arg("--workspaces").arg(self.folder.join("workspaces"));
        let _worker = Process::run(&self.folder, "worker", &mut worker)?;
        let (_, approvals) = self.call(Method::GET, "/approvals").await?;
        // Data before format 6 has only the first of these runs.
        let asking = ["approval", "deployment", "question", "subject", "job", "sealed job"];
        for run in asking.into_iter().filter_map(|name| stored.alive.get(name)) {
            let mut waiting = approvals["items"].as_array().into_iter().flatten();
            let approval =
                waiting.find(|item| item["runId"] == run.as_str()).context("the approval is gone")?;
            let path = format!("/approvals/{}/approve", approval["id"].as_str().unwrap_or_default());
            let (status, answer) =
                self.send(Method::POST, &path, &json!({ "digest": approval["digest"] })).await?;
            ensure!(status == 200, "POST {path}: {answer}");
            if let Some(key) = approval["request"].get("budget") {
                let (_, budgets) = self.call(Method::GET, "/budgets").await?;
                let mut accounts = budgets["items"].as_array().into_iter().flatten();
                ensure!(
                    accounts.any(|one| one["key"] == *key && one["limitUsd"] == 2.25),
                    "no raise: {budgets}"
                );
            }
        }
        for run in ["signal", "batch", "function"].into_iter().filter_map(|name| stored.alive.get(name)) {
            self.call(Method::POST, &format!("/runs/{run}/signals/go")).await?;
        }
        if let Some(run) = &stored.absent {
            // A restore has already ended the attempt.
            let (status, answer) = self.call(Method::POST, &format!("/runs/{run}/release")).await?;
            ensure!((status == 200) == has_files, "the release answers {status}: {answer}");
            let (_, ended) = self.call(Method::GET, &format!("/runs/{run}/wait?timeout=5000")).await?;
            ensure!(ended["error"]["code"] == "OUTCOME_UNKNOWN", "{ended}");
        }
        let runs = ["approval", "signal", "no worker"].map(|name| &stored.alive[name]);
        // The last steps of two runs need the files of a checkpoint and of a seal.
        let newer = ["commit", "repair", "question", "subject", "job", "batch", "function"]
            .into_iter()
            .chain(["change", "sealed job"].into_iter().filter(|_| has_files));
        let runs = runs
            .into_iter()
            .chain(newer.filter_map(|name| stored.alive.get(name)))
            .map(|run| format!("/runs/{run}"));
        let tasks = stored.tasks.values().map(|task| format!("/tasks/{task}"));
        let deadline = Instant::now() + TIMEOUT;
        for path in runs.chain(tasks) {
            while self.call(Method::GET, &path).await?.1["status"] != "completed" {
                // A restored run pauses at a step with effects.
                if !has_files && self.call(Method::GET, &path).await?.1["status"] == "paused" {
                    self.call(Method::POST, &format!("{path}/resume")).await?;
                }
                ensure!(
                    Instant::now() < deadline,
                    "{path} does not complete: {}",
                    self.call(Method::GET, &path).await?.1
                );
                sleep(Duration::from_millis(50)).await;
            }
        }
        Ok(())
    }
}

/// The program with its own wall clock.
fn command(clock: &Path) -> Result<Command> {
    let mut command = Command::new(binary()?);
    clock::use_clock(&mut command, clock, Clocks::Wall)?;
    Ok(command)
}

/// A restore renews the open request of a deployment. Resets the fields that this changes in an approval or a run.
fn undo_renewal(old: &Value, new: &mut Value) {
    for (list, fields) in [("items", &["digest", "since", "until"][..]), ("steps", &["startedAt"])] {
        for index in 0..new[list].as_array().map_or(0, Vec::len) {
            let text = new[list][index].to_string();
            if text.contains(RESTORE_WARNING) {
                let item = &mut new[list][index];
                *item = text.replace(RESTORE_WARNING, "").parse().expect("the warning is inside a string");
                fields.iter().for_each(|field| item[field] = old[list][index][field].clone());
                new["rev"] = old["rev"].clone();
            }
        }
    }
}

/// Lists the parts of the old answer that are missing or different in the new answer.
fn missing(old: &Value, new: &Value, place: &str) -> Vec<String> {
    match (old, new) {
        (Value::Object(old), Value::Object(new)) => {
            let stable = old.iter().filter(|(name, _)| !TIME_DEPENDENT_FIELDS.contains(&name.as_str()));
            let lost = stable.flat_map(|(name, value)| match new.get(name) {
                Some(now) => missing(value, now, &format!("{place}.{name}")),
                None => vec![format!("{place}.{name} is gone")],
            });
            lost.collect()
        }
        (Value::Array(old), Value::Array(new)) if old.len() == new.len() => {
            let pairs = old.iter().zip(new).enumerate();
            pairs.flat_map(|(at, (old, new))| missing(old, new, &format!("{place}[{at}]"))).collect()
        }
        (Value::String(old), Value::String(new)) if without_port(old) == without_port(new) => Vec::new(),
        _ if old == new => Vec::new(),
        _ => vec![format!("{place}: {old} is now {new}")],
    }
}

/// Links to the dashboard have the node's port, which differs with each start.
fn without_port(text: &str) -> &str {
    text.strip_prefix("http://127.0.0.1:").map_or(text, |rest| rest.trim_start_matches(char::is_numeric))
}

fn now() -> Result<i64> {
    Ok(i64::try_from(SystemTime::now().duration_since(SystemTime::UNIX_EPOCH)?.as_secs())?)
}

/// Converts a UTC time such as `2026-12-22 14:37:53` to seconds since 1970.
fn seconds(time: &str) -> Result<i64> {
    let output = Command::new("date").args(["--utc", "+%s", "--date", time]).output()?;
    Ok(String::from_utf8(output.stdout)?.trim().parse()?)
}

/// Creates a data folder for a release, either from the release's stored data or by restoring its backup.
fn data_of(release: &Path, folder: &Path, kind: &str) -> Result<PathBuf> {
    let data = folder.join("data");
    let mut command = match kind {
        "data" => Command::new("tar"),
        _ => Command::new(binary()?),
    };
    match kind {
        "data" => command.arg("-xzf").arg(release.join("data.tar.gz")).arg("-C").arg(folder).arg("data"),
        _ => command
            .args(["cluster", "restore", "--node-id=1"])
            .arg(release.join("backup"))
            .arg("--data-dir")
            .arg(&data),
    };
    let output = command.output()?;
    if !output.status.success() {
        bail!("{command:?}: {}", String::from_utf8_lossy(&output.stderr));
    }
    // A backup has no key, but its secrets need the key of their time.
    if let Some(key) = archived(release, "data/cluster.pem")? {
        fs::write(data.join("cluster.pem"), key)?;
    }
    Ok(data)
}

/// Reads a file from the release's archive. Older formats have neither a key nor a token.
fn archived(release: &Path, file: &str) -> Result<Option<String>> {
    let output = Command::new("tar").arg("-xzOf").arg(release.join("data.tar.gz")).arg(file).output()?;
    Ok(output.status.success().then_some(String::from_utf8(output.stdout)?))
}

async fn opens_whole(kind: &str) -> Result<()> {
    if !orc_tests::needs::met(clock::available(), "libfaketime") {
        return Ok(());
    }
    let releases = Path::new(env!("CARGO_MANIFEST_DIR")).join("stored");
    let releases = fs::read_dir(releases)?.filter_map(|entry| Some(entry.ok()?.path()));
    for release in releases.filter(|path| path.join("answers.json").exists()) {
        let stored: Stored = serde_json::from_slice(&fs::read(release.join("answers.json"))?)?;
        let folder = TempDir::new("stored")?;
        let data = data_of(&release, folder.path(), kind)?;
        let node = Node::start(folder.path(), &data, &stored.made_at, archived(&release, "token")?).await?;
        node.answers_as(&stored, kind == "backup").await.context("with the old version of the rules")?;
        let (status, raised) = node.call(Method::POST, "/cluster/upgrade").await?;
        ensure!(status == 200, "the rules stay as they are: {raised}");
        node.answers_as(&stored, kind == "backup").await.context("with the latest version of the rules")?;
        node.completes(&stored, kind == "data").await?;
    }
    Ok(())
}

#[tokio::test(flavor = "multi_thread")]
async fn a_data_folder_of_a_release_opens_and_its_work_completes() -> Result<()> {
    opens_whole("data").await
}

#[tokio::test(flavor = "multi_thread")]
async fn a_backup_of_a_release_is_restored_and_its_work_completes() -> Result<()> {
    opens_whole("backup").await
}
