//! Runs the shipped examples with real `orc worker` processes. External dependencies, such as a git
//! repository or an agent, are faked in a temporary folder.

use std::{
    fs,
    os::unix::fs::PermissionsExt,
    path::{Path, PathBuf},
    process::{Child, Command, Stdio},
};

use serde_json::{Value, json};
use tempfile::TempDir;

use crate::{
    driver::{ended, id_of, start_with},
    node::{Answer, Node, NodeClient, server, start, until},
    webhooks::signature,
};

/// A node, its workers and their temporary folder. All are cleaned up on drop.
pub struct Fixture {
    folder: TempDir,
    _node: Node,
    pub client: NodeClient,
    workers: Vec<(String, Child)>,
}

impl Drop for Fixture {
    fn drop(&mut self) {
        for (_, worker) in &mut self.workers {
            worker.kill().ok();
            worker.wait().ok();
        }
    }
}

impl Fixture {
    pub async fn new() -> Fixture {
        let folder = tempfile::tempdir().expect("a folder");
        for part in ["bin", "home", "work", "tmp"] {
            fs::create_dir(folder.path().join(part)).expect("a folder");
        }
        let mut command = server(1, None);
        command.args(["--bootstrap", "--preset", "testing"]);
        command.env("ORC_SECRET_GITHUB_HOOK", "hooked").env("ORC_SECRET_DEPLOY_TOKEN", "t0p-s3cret");
        command.env("ORC_SECRET_DB_PASSWORD", "pine\"apple7");
        command.env("ORC_SECRET_UNUSED", "swordfish");
        let node = start(command).await;
        Fixture { folder, client: node.client(), _node: node, workers: Vec::new() }
    }

    pub fn path(&self, name: &str) -> PathBuf {
        self.folder.path().join(name)
    }

    /// Writes an executable file, and returns its path.
    pub fn program(&self, name: &str, text: &str) -> String {
        let path = self.path(name);
        fs::create_dir_all(path.parent().expect("a folder")).expect("a folder");
        fs::write(&path, text).expect("the file can be written");
        fs::set_permissions(&path, fs::Permissions::from_mode(0o755))
            .expect("the file can be made executable");
        path.display().to_string()
    }

    /// Starts a worker process, and waits until it is connected.
    pub async fn worker(&mut self, name: &str, arguments: &[&str]) {
        let path = std::env::var("PATH").expect("PATH is set");
        let mut command = Command::new(env!("CARGO_BIN_EXE_orc"));
        command.args(["worker", "--name", name, "--addr", &self.client.base]).args(arguments);
        command.env("PATH", format!("{}:{path}", self.path("bin").display()));
        command.env_remove("XDG_STATE_HOME").env("ORC_TOKEN", crate::leaks::token());
        command.env("HOME", self.path("home")).env("TMPDIR", self.path("tmp")).current_dir(self.path("work"));
        command.stdin(Stdio::null()).stdout(Stdio::null()).stderr(Stdio::null());
        self.workers.push((name.to_owned(), command.spawn().expect("the binary starts")));
        until(|| async {
            let answer = self.client.read(&format!("/components/{name}")).await;
            (answer.status == 200 && answer.json()["status"] == "connected").then_some(())
        })
        .await;
    }

    pub fn kill_worker(&mut self, name: &str) {
        let (_, worker) = self.workers.iter_mut().find(|(known, _)| known == name).expect("a known worker");
        worker.kill().expect("the worker can be killed");
    }

    /// Applies text replacements to an example and stores it as a workflow. Returns the workflow's name.
    pub async fn apply(&self, file: &str, changes: &[(&str, &str)]) -> String {
        let mut text = fs::read_to_string(example(file)).expect("the example exists");
        for (here, there) in changes {
            assert!(text.contains(here), "{here} is in {file}");
            text = text.replace(here, there);
        }
        let request = self.client.request(reqwest::Method::POST, "/api/v1/workflows");
        let request = request.header("content-type", "application/yaml").body(text);
        let applied = Answer::of(request.send().await.expect("an answer")).await.ok(201);
        applied["name"].as_str().expect("a name").to_owned()
    }
}

pub fn example(file: &str) -> PathBuf {
    Path::new(env!("CARGO_MANIFEST_DIR")).join("../examples").join(file)
}

fn statuses(run: &Value) -> Vec<(&str, &str)> {
    let steps = run["steps"].as_array().expect("steps").iter();
    steps
        .map(|step| (step["id"].as_str().unwrap_or_default(), step["status"].as_str().unwrap_or_default()))
        .collect()
}

#[tokio::test]
async fn the_training_pipeline_trains_measures_and_deploys() {
    let mut fixture = Fixture::new().await;
    let action =
        |name: &str, file: &str| format!("{name}=python3 {}", example("ml-training").join(file).display());
    let actions = [
        action("prepare_data", "prepare.py"),
        action("train_model", "train.py"),
        action("deploy_model", "deploy.py"),
    ];
    let actions: Vec<&str> = actions.iter().flat_map(|action| ["--exec", action]).collect();
    fixture.worker("trainer", &[&actions[..], &["--allow", ""]].concat()).await;
    let name = fixture.apply("ml-training.yaml", &[]).await;
    let run = start_with(&fixture.client, &json!({ "workflow": name, "inputs": { "samples": 20000 } })).await;
    let view = ended(&fixture.client, &run).await;
    assert_eq!((&view["status"], &view["conclusion"]), (&json!("completed"), &json!("success")), "{view}");
    let accuracy = view["steps"][1]["output"]["accuracy"].as_f64().expect("a number");
    assert!(accuracy > 0.85 && view["steps"][2]["decision"] == json!(true), "{view}");
}

const REVIEW: &str = r#"#!/bin/sh
test -f README.md || exit 9
echo '{"type":"assistant","message":{"content":[{"type":"text","text":"I read the diff."}]}}'
echo '{"type":"result","is_error":false,"result":"{\"blocking\": 0, \"summary\": \"fine\"}","total_cost_usd":0.01}'
"#;

const DEPLOY: &str = "#!/bin/sh\necho \"deploying with $TOKEN\"\nprintf %s \"$TOKEN\" > ~/deployed\n";

/// Creates a repository at the address that the example uses; returns the id of its only commit.
fn repository(fixture: &Fixture) -> String {
    for (name, text) in [
        ("app/README.md", "an app\n"),
        ("app/ci/test.sh", "#!/bin/sh\ntest -f README.md\n"),
        ("app/ci/deploy.sh", DEPLOY),
        ("app/ci/rollback.sh", "#!/bin/sh\nrm ~/deployed\n"),
    ] {
        fixture.program(name, text);
    }
    let app = fixture.path("app");
    let git = |arguments: &[&str]| {
        let mut command = Command::new("git");
        command.args(["-c", "user.name=t", "-c", "user.email=t@example.test"]).args(arguments);
        let output =
            command.current_dir(&app).env("HOME", fixture.path("home")).output().expect("git is installed");
        assert!(output.status.success(), "{}", String::from_utf8_lossy(&output.stderr));
        String::from_utf8(output.stdout).expect("text").trim().to_owned()
    };
    git(&["init", "-q"]);
    git(&["add", "-A"]);
    git(&["commit", "-qm", "all files"]);
    let config =
        format!("[url \"file://{}\"]\n\tinsteadOf = https://git.example.test/acme/app.git\n", app.display());
    fs::write(fixture.path("home/.gitconfig"), config).expect("the file can be written");
    git(&["rev-parse", "HEAD"])
}

#[tokio::test]
async fn a_pull_request_is_checked_reviewed_approved_and_deployed() {
    let mut fixture = Fixture::new().await;
    let sha = repository(&fixture);
    fixture.program("bin/cargo", "#!/bin/sh\ntest \"$1\" = clippy\n");
    let agent = format!("claude-code={}", fixture.program("review.sh", REVIEW));
    fixture.worker("ci", &["--allow", "run,http", "--agent", &agent, "--slots", "4"]).await;
    let health = format!("{}/healthz", fixture.client.base);
    let name = fixture.apply("github-hook.yaml", &[("https://staging.example.test/health", &health)]).await;

    let opened =
        json!({"action": "opened", "number": 7, "pull_request": {"title": "A change", "head": {"sha": sha}}});
    let (opened, path) = (opened.to_string(), format!("/hooks/{name}/github"));
    let signed = signature("hooked", &opened);
    let headers = [("x-hub-signature-256", signed.as_str())];
    let hooked = fixture.client.call_with(reqwest::Method::POST, &path, &opened, &headers).await.ok(201);
    let run = hooked["runId"].as_str().expect("a run").to_owned();
    let approval = until(|| async {
        let view = fixture.client.read(&format!("/runs/{run}")).await.ok(200);
        assert_ne!(view["status"], "failed", "{view}");
        let waiting = fixture.client.read("/approvals").await.ok(200)["items"][0].clone();
        waiting.is_object().then_some(waiting)
    })
    .await;
    assert_eq!(approval["request"]["prompt"], "Deploy A change?");
    let approve = format!("/approvals/{}/approve", approval["id"].as_str().expect("an id"));
    fixture.client.post(&approve, r#"{"by":"release"}"#).await.ok(200);
    let view = ended(&fixture.client, &run).await;
    assert_eq!((&view["status"], &view["conclusion"]), (&json!("completed"), &json!("success")), "{view}");
    assert!(statuses(&view).iter().all(|(_, status)| *status == "completed"), "{view}");
    assert_eq!((&view["group"], &view["startedBy"]), (&json!("pr-7"), &json!("webhook")));

    // The deployment script received the secret, but the secret appears in no API response about the run.
    let deployed = fixture.path("home/deployed");
    assert_eq!(fs::read_to_string(deployed).expect("the model was deployed"), "t0p-s3cret");
    let logs = fixture.client.read(&format!("/runs/{run}/logs")).await.text;
    assert!(logs.contains("deploying with ***") && logs.contains("I read the diff."), "{logs}");
    for part in ["", "/steps", "/logs"] {
        let text = fixture.client.read(&format!("/runs/{run}{part}")).await.text;
        assert!(!text.contains("t0p-s3cret"), "{part}: {text}");
    }
}

const EVALUATE: &str = "#!/usr/bin/env python3\nimport json, sys\nshard = json.load(sys.stdin)['shard']\nprint(json.dumps({'shard': shard, 'right': 90 + len(shard)}))\n";
const AGGREGATE: &str = "#!/usr/bin/env python3\nimport json, sys\nresults = json.load(sys.stdin)['results']\nprint(json.dumps({'accuracy': round(sum(one['right'] for one in results) / 100 / len(results), 4), 'order': [one['shard'] for one in results]}))\n";

#[tokio::test]
async fn a_nightly_evaluation_fans_out_scores_and_publishes() {
    let mut fixture = Fixture::new().await;
    fixture.program("bin/python", "#!/bin/sh\nexec python3 \"$@\"\n");
    fixture.program(
        "project/list_shards.py",
        "import json\nprint('shards=' + json.dumps(['a', 'bb', 'ccc']))\n",
    );
    let evaluate = format!("evaluate_shard={}", fixture.program("evaluate.py", EVALUATE));
    let aggregate = format!("aggregate_scores={}", fixture.program("aggregate.py", AGGREGATE));
    let workdir = fixture.path("project").display().to_string();
    fixture.worker("scripts", &["--allow", "run,echo", "--workdir", &workdir, "--exec", &aggregate]).await;
    fixture.worker("gpu", &["--allow", "", "--exec", &evaluate, "--label", "gpu=true", "--slots", "2"]).await;
    fixture.apply("publish-model.yaml", &[]).await;
    let name = fixture.apply("nightly-eval.yaml", &[("wait: 10m", "wait: 300ms")]).await;

    let schedules = fixture.client.read(&format!("/schedules?workflow={name}")).await.ok(200);
    let schedule = schedules["items"][0]["id"].as_str().expect("an id").to_owned();
    let run = id_of(&fixture.client.post(&format!("/schedules/{schedule}/trigger"), "").await.ok(201));
    let view = ended(&fixture.client, &run).await;
    assert_eq!((&view["status"], &view["conclusion"]), (&json!("completed"), &json!("success")), "{view}");
    assert!(statuses(&view).iter().all(|(_, status)| *status == "completed"), "{view}");
    assert_eq!((&view["outputs"], &view["startedBy"]), (&json!({"accuracy": 0.92}), &json!("cron")));
    let score = view["steps"].as_array().expect("steps").iter().find(|step| step["id"] == "score");
    assert_eq!(score.expect("the run has this step")["output"]["order"], json!(["a", "bb", "ccc"]));
    assert_eq!(fixture.client.read("/state/keys/models.nightly.accuracy").await.ok(200)["value"], 0.92);
    let published =
        fixture.client.read("/state/keys/models.nightly.published").await.ok(200)["value"].clone();
    assert_eq!(published["accuracy"], 0.92);
    let children = fixture.client.read(&format!("/runs/{run}/children")).await.ok(200);
    let kinds: Vec<&Value> =
        children["items"].as_array().expect("a list").iter().map(|child| &child["startedBy"]).collect();
    assert!(kinds.contains(&&json!("workflow")), "{children}");
    let emitted = fixture.client.read("/events?types=eval.finished").await;
    assert!(emitted.text.contains(&run), "{}", emitted.text);
}
