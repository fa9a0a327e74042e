//! Tests the secrets that a cluster stores: their commands, scope, delivery, redaction and keys.

use std::{
    fs,
    io::{Seek, Write},
    process::Command,
};

use orc_runtime::tls::ClusterKey;
use reqwest::Method;
use serde_json::{Value, json};

use super::support::{Secured, local_client};
use crate::{
    driver::{PollingWorker, ended, start_run, start_with},
    leaks::{self, SECRET},
    node::{self, NodeClient, shared, until},
    webhooks::signature,
};

/// Takes the marked secret from a node's environment, where it would be hidden without being stored.
pub fn unmarked(command: &mut Command) {
    command.env_remove(leaks::SECRET_VARIABLE);
}

/// Runs a command as the administrator, checks its exit code, and returns all its output.
pub fn orc(cluster: &Secured, arguments: &str, input: &str, code: i32) -> String {
    let mut stdin = tempfile::tempfile().expect("a file");
    stdin.write_all(input.as_bytes()).and_then(|()| stdin.rewind()).expect("the file is written");
    let mut command = cluster.orc(&cluster.admin_token);
    let output = command
        .args(arguments.split(' '))
        .current_dir(&cluster.folder)
        .stdin(stdin)
        .output()
        .expect("orc runs");
    let text = String::from_utf8([output.stdout, output.stderr].concat()).expect("UTF-8");
    assert_eq!(output.status.code(), Some(code), "orc {arguments}: {text}");
    leaks::assert_none(&leaks::in_bytes("the output", text.as_bytes()));
    text
}

async fn set(node: &NodeClient, body: Value) {
    let answer = node.put("/secrets/KEY", &body.to_string()).await;
    assert!(answer.status < 300, "{}", answer.text);
}

async fn apply(node: &NodeClient, definition: &Value) {
    node.post("/workflows", &definition.to_string()).await.ok(201);
}

fn step() -> Value {
    json!({"action": "use", "with": {"key": "${{ secrets.KEY }}"}})
}

fn workflow(id: &str) -> Value {
    json!({"id": id, "name": id, "secrets": ["KEY"], "steps": [step()]})
}

/// The value that a task of a new run receives.
async fn delivered(node: &NodeClient) -> Value {
    start_run(node, &workflow("any")).await;
    PollingWorker::new(node, "user", &["use"]).await.complete(json!({})).await["payload"]["key"].clone()
}

#[tokio::test]
async fn the_command_line_sets_lists_and_deletes_secrets() {
    let cluster = Secured::start(1).await;
    let says = |arguments: &str, input: &str, code, part: &str| {
        let output = orc(&cluster, arguments, input, code);
        assert!(output.contains(part), "orc {arguments}: {output}");
    };
    fs::write(cluster.folder.path().join("w.json"), workflow("deploy.web").to_string()).unwrap();
    says("run w.json --dry-run", "", 6, "SECRET_MISSING");
    says(&format!("secret set KEY {SECRET}"), "", 2, "cannot be an argument");
    says("secret set key", SECRET, 2, "capital letters");
    says("secret set KEY", "\n", 2, "empty");
    says("secret set KEY --for deploy.*", "first", 0, "is set for deploy.*");
    says("secret set KEY", "second", 0, "is set for deploy.*");
    says("run w.json --dry-run", "", 6, "--for");
    says("secret set KEY --for-all", &format!("\u{feff}{SECRET}\r\n"), 0, "all workflows");
    says("run w.json --dry-run", "", 0, "");
    assert_eq!(delivered(&cluster.admin(0)).await, SECRET);
    says("secret set MARKED", "other", 0, "from its environment");
    says("secret list", "", 0, "overridden");
    says("secret delete KEY --yes", "", 0, "deleted");
    says("secret delete KEY --yes", "", 5, "no secret KEY");
}

#[tokio::test]
async fn invalid_requests_are_refused_without_quoting_the_value() {
    let cluster = Secured::start_with(1, unmarked).await;
    let node = cluster.admin(0);
    let bodies = [
        json!(SECRET),
        json!({SECRET: 1}),
        json!({"value": ""}),
        json!({"value": "a\0b"}),
        json!({"value": SECRET.repeat(2049)}),
        json!({"value": "a", "workflows": SECRET}),
        json!({"value": SECRET, "workflows": ["a..b"]}),
    ];
    for body in bodies {
        assert!(matches!(node.put("/secrets/KEY", &body.to_string()).await.status, 400 | 422), "{body}");
    }
    let once = async |value: String| {
        let body = json!({"value": value}).to_string();
        node.call_with(Method::PUT, "/secrets/KEY", &body, &[("idempotency-key", "k")]).await
    };
    assert_eq!(once(SECRET.repeat(2048)).await.ok(201), once(SECRET.repeat(2048)).await.ok(201));
    once("other".to_owned()).await.problem(422, "IDEMPOTENCY_KEY_REUSED");
    set(&node, json!({"value": "ab".repeat(32 << 10)})).await;

    let keyless = shared().await.put("/secrets/KEY", r#"{"value":"abcd"}"#).await;
    assert!(keyless.status == 409 && keyless.text.contains("orc cluster key new"), "{}", keyless.text);
}

#[tokio::test]
async fn a_limited_secret_reaches_only_its_stored_workflows_and_their_hooks() {
    let cluster = Secured::start_with(1, unmarked).await;
    let node = cluster.admin(0);
    set(&node, json!({"value": SECRET, "workflows": ["deploy.*"]})).await;
    for id in ["deploy.web", "other"] {
        let mut definition = workflow(id);
        definition["triggers"] = json!({"webhook": {"id": "git", "secret": "KEY"}});
        definition["steps"] =
            json!([step(), {"steps": [step()]}, {"foreach": {"items": [1]}, "steps": [step()]}]);
        apply(&node, &definition).await;
    }
    for body in [json!({"workflow": "other"}), json!({"definition": workflow("deploy.web")})] {
        node.post("/runs", &body.to_string()).await.problem(409, "SECRET_MISSING");
    }
    let hook = async |id: &str| {
        let headers = [("x-hub-signature-256", &*signature(SECRET, "{}"))];
        cluster.anonymous(0).call_with(Method::POST, &format!("/hooks/{id}/git"), "{}", &headers).await
    };
    hook("other").await.problem(503, "SECRET_MISSING");
    hook("deploy.web").await.ok(201);
    let worker = PollingWorker::new(&node, "user", &["use"]).await;
    for _ in 0..3 {
        assert_eq!(worker.complete(json!({})).await["payload"]["key"], SECRET);
    }
    set(&node, json!({"value": "replaced"})).await;
    hook("deploy.web").await.problem(401, "UNAUTHENTICATED");
}

#[tokio::test]
async fn every_node_hides_a_value_that_was_deleted_while_a_task_used_it() {
    let cluster = Secured::start_with(3, unmarked).await;
    let nodes = [0, 1, 2].map(|index| cluster.admin(index));
    set(&nodes[0], json!({"value": SECRET})).await;
    let run = start_run(&nodes[1], &workflow("any")).await;
    let task = PollingWorker::new(&nodes[1], "user", &["use"]).await.take().await;
    assert_eq!(task["payload"]["key"], SECRET);
    set(&nodes[0], json!({"value": "replaced"})).await;
    assert_eq!(nodes[2].call(Method::DELETE, "/secrets/KEY", "").await.status, 204);
    complete_with_secret(&nodes[2], &task).await;
    ended(&nodes[0], &run).await;
    nodes[0].post(&format!("/runs/{run}/rerun"), "{}").await.problem(409, "SECRET_MISSING");
}

#[tokio::test]
async fn a_restarted_node_hides_the_previous_value() {
    let mut cluster = Secured::start_with(1, unmarked).await;
    let node = cluster.admin(0);
    set(&node, json!({"value": SECRET})).await;
    start_run(&node, &workflow("any")).await;
    let task = PollingWorker::new(&node, "user", &["use"]).await.take().await;
    set(&node, json!({"value": "replaced"})).await;
    cluster.nodes.clear();
    let mut command = cluster.server(0);
    unmarked(&mut command);
    cluster.nodes.push(node::start(command).await);
    complete_with_secret(&cluster.admin(0), &task).await;
}

async fn complete_with_secret(node: &NodeClient, task: &Value) {
    let path = format!("/tasks/{}", task["taskId"].as_str().expect("an id"));
    let body = json!({"token": task["token"], "output": [SECRET, leaks::token()]});
    node.post(&format!("{path}/complete"), &body.to_string()).await.ok(200);
    let step = node.read(&format!("/runs/{}/steps/step_1", task["runId"].as_str().expect("an id"))).await;
    assert_eq!(step.ok(200)["output"], json!(["***", "***"]));
}

#[tokio::test]
async fn a_run_that_the_rules_start_without_its_secret_executes_only_its_handlers() {
    let node = shared().await;
    let called = json!({"name": "lacks-key", "secrets": ["KEY"], "steps": [{"action": "lacks_first"}, step()],
        "onFailure": [{"action": "lacks_report"}]});
    apply(&node, &called).await;
    let run =
        start_run(&node, &json!({"name": "caller", "steps": [{"if": "2 > 1", "workflow": "lacks-key"}]}))
            .await;
    let worker = PollingWorker::new(&node, "lacks", &["lacks_first", "lacks_report"]).await;
    assert_eq!(worker.complete(json!({})).await["action"], "lacks_report");
    let run = ended(&node, &run).await;
    assert!(run["error"].to_string().contains("no node has the secret KEY"), "{run}");
}

#[tokio::test]
async fn a_batch_retries_no_run_whose_secret_is_missing() {
    let cluster = Secured::start(1).await;
    let node = cluster.admin(0);
    set(&node, json!({"value": SECRET})).await;
    apply(&node, &workflow("any")).await;
    let run = start_with(&node, &json!({"workflow": "any"})).await;
    PollingWorker::new(&node, "user", &["use"]).await.fail().await;
    ended(&node, &run).await;
    node.call(Method::DELETE, "/secrets/KEY", "").await;
    node.post("/batches", r#"{"action":"retry","filter":{"status":"failed"}}"#).await.ok(202);
    until(|| async { node.read("/batches").await.text.contains("no node has the secret KEY").then_some(()) })
        .await;
}

#[tokio::test]
async fn secrets_survive_a_rotation_and_a_restore_with_the_key_but_not_without() {
    let cluster = Secured::start_with(1, unmarked).await;
    set(&cluster.admin(0), json!({"value": SECRET})).await;
    fs::copy(cluster.data(0).join("cluster.pem"), cluster.folder.path().join("old.pem")).unwrap();
    orc(&cluster, "cluster backup earlier", "", 0);
    orc(&cluster, "cluster key rotate --yes", "", 0);
    assert!(orc(&cluster, "cluster backup file", "", 0).contains("cluster.pem"));
    assert!(cluster.admin(0).read("/access/log").await.text.contains("cluster.backup"));

    for (arguments, code, expected) in [
        ("file --data-dir new --cluster-key old.pem", 2, "does not fit"),
        ("file --data-dir new --cluster-key node-1/identity.toml", 2, "is not a cluster key"),
        ("file --data-dir new --cluster-key node-1/cluster.pem", 0, "the key fits"),
        ("earlier --data-dir retired --cluster-key node-1/cluster.pem", 0, "the key fits"),
        ("file --data-dir none", 0, "1 secret cannot be decrypted"),
    ] {
        let text = orc(&cluster, &format!("cluster restore {arguments}"), "", code);
        assert!(text.contains(expected), "{arguments}: {text}");
    }
    for name in ["new", "retired", "none"] {
        let data = cluster.folder.path().join(name);
        let _process = node::start(node::server(1, Some(&data))).await;
        let node = local_client(&data);
        assert_eq!(node.read("/secrets").await.ok(200)["items"][0]["readable"], name != "none");
        if name == "none" {
            let diagnosis = orc(&cluster, "--local none doctor", "", 1);
            assert!(diagnosis.contains("does not decrypt 1 secret: KEY"), "{diagnosis}");
            let refused = node.post("/runs", &json!({"definition": workflow("any")}).to_string()).await;
            assert!(
                refused.problem(409, "SECRET_MISSING")["hint"].to_string().contains("another cluster.pem")
            );
            set(&node, json!({"value": SECRET})).await;
        }
        assert_eq!(delivered(&node).await, SECRET);
    }
}

#[tokio::test]
async fn no_secret_is_stored_while_the_nodes_of_an_open_cluster_have_different_keys() {
    let mut cluster = Secured::start(2).await;
    cluster.admin(0).put("/access", r#"{"mode":"open"}"#).await.ok(200);
    until(|| async { (!cluster.data(1).join("tls-required").exists()).then_some(()) }).await;
    cluster.nodes.pop();
    ClusterKey::generate().write(&cluster.data(1).join("cluster.pem")).expect("a file");
    cluster.nodes.push(node::start(cluster.server(1)).await);
    // The node replays the time with access on. It may require TLS meanwhile, and then has to reconnect to the leader.
    until(|| async { (cluster.local(1).read("/secrets").await.status == 200).then_some(()) }).await;
    let refused = cluster.local(1).put("/secrets/KEY", r#"{"value":"a value"}"#).await;
    assert!(refused.status == 409 && refused.text.contains("node-1 does not have"), "{}", refused.text);
}

#[cfg(feature = "integrations")]
#[tokio::test]
async fn the_doctor_names_a_repository_that_was_restored_without_its_key() {
    let cluster = Secured::start(1).await;
    let commit = "-C shop -c user.name=Ann -c user.email=ann@example.test commit -q --allow-empty -m Start";
    for arguments in ["init -q --initial-branch=main shop", commit] {
        let mut git = Command::new("git");
        git.args(arguments.split(' ')).env("GIT_CONFIG_GLOBAL", "/dev/null").current_dir(&cluster.folder);
        assert!(git.status().expect("git runs").success());
    }
    let body = json!({"url": cluster.folder.path().join("shop"), "name": "shop", "settings": {"poll": "1d"}});
    cluster.admin(0).post("/repos", &body.to_string()).await.ok(201);
    assert_eq!(cluster.admin(0).read("/repos/shop").await.ok(200)["unreadable"], Value::Null);

    orc(&cluster, "cluster backup file", "", 0);
    assert!(orc(&cluster, "cluster restore file --data-dir new", "", 0).contains("cannot be decrypted"));
    let _process = node::start(node::server(1, Some(&cluster.folder.path().join("new")))).await;
    let diagnosis = orc(&cluster, "--local new doctor", "", 1);
    assert!(diagnosis.contains("1 repository's credentials: shop"), "{diagnosis}");
}
