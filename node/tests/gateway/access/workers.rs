//! Tests that a worker's token allows its own work and nothing else.

use std::{
    fs,
    process::{Command, Stdio},
};

use futures::{SinkExt, StreamExt};
use reqwest::Method;
use serde_json::{Value, json};
use tokio::{net::TcpStream, process::Child, time::timeout};
use tokio_tungstenite::{
    WebSocketStream, client_async,
    tungstenite::{Message, client::IntoClientRequest},
};

use super::support::Secured;
use crate::node::{NodeClient, WAIT_TIMEOUT, until};

/// Starts `orc worker` from a command that has its credentials.
pub fn spawn_worker(cluster: &Secured, mut command: Command, args: &[&str]) -> Child {
    let folder = cluster.folder.path();
    command.args(["worker", "--quiet", "--workspaces"]).arg(folder.join("workspaces")).args(args);
    command.current_dir(folder).stderr(Stdio::piped());
    tokio::process::Command::from(command).kill_on_drop(true).spawn().expect("the binary starts")
}

async fn assert_refused(worker: Child, part: &str) {
    let output = timeout(WAIT_TIMEOUT, worker.wait_with_output())
        .await
        .expect("the worker exits")
        .expect("its output");
    let text = String::from_utf8_lossy(&output.stderr);
    assert!(output.status.code() == Some(4) && text.contains(part), "{}: {text}", output.status);
}

pub async fn start_run(user: &NodeClient, definition: Value) -> String {
    id_of(&user.post("/runs", &json!({ "definition": definition }).to_string()).await.ok(201))
}

pub fn id_of(view: &Value) -> String {
    view["id"].as_str().or(view["runId"].as_str()).unwrap_or_else(|| panic!("{view}")).to_owned()
}

pub async fn ended(user: &NodeClient, run: &str, status: &str) -> Value {
    let view = user.read(&format!("/runs/{run}/wait")).await.ok(200);
    assert_eq!(view["status"], status, "{view}");
    view
}

/// Registers the component `w` for the action `a`.
pub async fn register(worker: &NodeClient) {
    worker.call(Method::PUT, "/components/w", r#"{"capabilities":["a"],"slots":4}"#).await.ok(200);
}

/// Polls as `w` until a list of the answer has an item.
pub async fn poll(worker: &NodeClient, list: &str) -> Value {
    until(|| async { worker.post("/components/w/poll", r#"{"max":1}"#).await.ok(200)[list].get(0).cloned() })
        .await
}

struct Session(WebSocketStream<TcpStream>);

impl Session {
    async fn open(cluster: &Secured, id: &str, token: Option<&str>) -> Session {
        let address = &cluster.nodes[0].address;
        let mut request = format!("ws://{address}/api/v1/components/{id}/connect")
            .into_client_request()
            .expect("a request");
        if let Some(token) = token {
            request
                .headers_mut()
                .insert("authorization", format!("Bearer {token}").parse().expect("a header"));
        }
        let stream = TcpStream::connect(address).await.expect("a connection");
        let mut session = Session(client_async(request, stream).await.expect("an upgrade").0);
        session.send(json!({ "type": "hello", "capabilities": ["b"] })).await;
        assert_eq!(session.next().await["type"], "welcome");
        session
    }

    async fn send(&mut self, message: Value) {
        self.0.send(Message::text(message.to_string())).await.expect("the frame is sent");
    }

    async fn next(&mut self) -> Value {
        let frame = timeout(WAIT_TIMEOUT, self.0.next())
            .await
            .expect("a frame")
            .expect("an open session")
            .expect("no error");
        serde_json::from_str(frame.to_text().expect("text")).expect("JSON")
    }
}

#[tokio::test]
async fn only_the_owner_of_a_component_acts_for_it() {
    let cluster = Secured::start(1).await;
    let (admin, owner) = (cluster.admin(0), cluster.http(0, &cluster.token("gpu", &["worker"]).await));
    let other = cluster.http(0, &cluster.token("cpu", &["worker"]).await);
    register(&owner).await;
    start_run(&admin, json!({ "name": "W", "steps": [{ "action": "a" }] })).await;
    let order = poll(&owner, "tasks").await;
    let (task, token) = (order["taskId"].as_str().unwrap(), &order["token"]);
    let file = id_of(&owner.post(&format!("/tasks/{task}/caches?token={token}&name=c"), "1").await.ok(201));
    admin.post("/components/w/messages", r#"{"type":"m","durable":true}"#).await.ok(202);
    let durable = poll(&owner, "durable").await;
    let (message, error) = (durable["messageId"].as_str().unwrap(), json!({ "code": "E", "message": "" }));
    for (call, body, status) in [
        ("PUT /components/w".to_owned(), json!({ "labels": { "orc.user": "gpu" } }), 200),
        ("POST /components/w/poll".to_owned(), json!({ "wait": 1 }), 200),
        ("POST /components/w/heartbeat".to_owned(), json!({}), 204),
        (format!("POST /tasks/{task}/heartbeat"), json!({ "token": token }), 200),
        (format!("POST /tasks/{task}/logs?token={token}"), json!({ "text": "x" }), 204),
        (format!("POST /tasks/{task}/artifacts?token={token}&name=n"), json!(1), 201),
        (format!("POST /tasks/{task}/caches?token={token}&name=n"), json!(1), 201),
        (format!("POST /tasks/{task}/caches/find"), json!({ "key": "c" }), 200),
        (format!("GET /artifacts/{file}/content"), json!({}), 200),
        (format!("POST /messages/{message}/nack"), json!({ "token": durable["token"], "error": error }), 204),
        (format!("POST /tasks/{task}/complete"), json!({ "token": token }), 200),
        ("POST /components/w/drain".to_owned(), json!({}), 200),
        ("DELETE /components/w".to_owned(), json!({}), 204),
    ] {
        let (method, path) = call.split_once(' ').unwrap();
        for (caller, status) in [(&other, 403), (&owner, status)] {
            let request = caller.request(method.parse().unwrap(), &format!("/api/v1{path}"));
            assert_eq!(request.body(body.to_string()).send().await.unwrap().status(), status, "{call}");
        }
    }
    owner.read(&format!("/artifacts/{file}")).await.problem(403, "FORBIDDEN");
    owner.read("/workspaces").await.problem(403, "FORBIDDEN");
    owner.read("/workspaces?disk=d").await.ok(200);
    register(&other).await;
}

#[tokio::test]
async fn a_session_cannot_report_for_another_worker() {
    let cluster = Secured::start(1).await;
    let (admin, owner) = (cluster.admin(0), cluster.http(0, &cluster.token("gpu", &["worker"]).await));
    register(&owner).await;
    let run = start_run(&admin, json!({ "name": "W", "steps": [{ "action": "a" }] })).await;
    let order = poll(&owner, "tasks").await;
    admin.post("/components/w/messages", r#"{"type":"m","durable":true}"#).await.ok(202);
    let durable = poll(&owner, "durable").await;
    let mut other = Session::open(&cluster, "other", Some(&cluster.token("cpu", &["worker"]).await)).await;
    let mut report = json!({ "type": "log", "taskId": order["taskId"], "token": order["token"] });
    report["lines"] = json!([{ "stream": "stdout", "at": 1, "text": "foreign" }]);
    report["error"] = json!({ "code": "E", "message": "" });
    other.send(report.clone()).await;
    for kind in ["complete", "fail"] {
        report["type"] = kind.into();
        other.send(report.clone()).await;
        assert_eq!(other.next().await["code"], "FORBIDDEN");
    }
    other.send(json!({ "type": "ack", "messageId": durable["messageId"], "token": durable["token"] })).await;
    assert_eq!(other.next().await["stale"], true);
    assert!(!admin.read(&format!("/runs/{run}/logs")).await.text.contains("foreign"));
}

#[tokio::test]
async fn an_upload_that_outlasts_its_token_stores_nothing() {
    let cluster = Secured::start(1).await;
    let token = cluster.token("gpu", &["worker"]).await;
    let (admin, worker) = (cluster.admin(0), cluster.http(0, &token));
    register(&worker).await;
    let run = start_run(&admin, json!({ "name": "W", "steps": [{ "action": "a" }] })).await;
    let order = poll(&worker, "tasks").await;
    let task = order["taskId"].as_str().expect("an id");
    let path = format!("/api/v1/tasks/{task}/artifacts?name=a&token={}", order["token"]);
    let (sender, body) = futures::channel::mpsc::unbounded::<std::io::Result<&str>>();
    let upload = worker.request(Method::POST, &path).body(reqwest::Body::wrap_stream(body)).send();
    let revocation = async {
        sender.unbounded_send(Ok("first half")).expect("the upload runs");
        let has_begun =
            || async { admin.read("/events?types=artifact.*").await.json()["items"].get(0).cloned() };
        until(has_begun).await;
        cluster.revoke(&token).await;
        drop(sender);
    };
    let (answer, ()) = tokio::join!(upload, revocation);
    assert_eq!(answer.expect("an answer").status(), 401);
    assert_eq!(admin.read(&format!("/runs/{run}/artifacts")).await.ok(200)["items"], json!([]));
}

#[tokio::test]
async fn a_refused_worker_exits_and_says_why() {
    let cluster = Secured::start(1).await;
    let token = cluster.token_with(json!({ "name": "gpu", "roles": ["worker"], "actions": ["ec*"] })).await;
    let limited = cluster.http(0, &token);
    assert_refused(spawn_worker(&cluster, cluster.orc(&token), &[]), "the action `sleep`").await;
    limited.call(Method::PUT, "/components/w", r#"{"capabilities":["a"]}"#).await.problem(403, "FORBIDDEN");
    register(&cluster.http(0, &cluster.token("gpu", &["worker"]).await)).await;
    limited.post("/components/w/poll", "{}").await.problem(403, "FORBIDDEN");
    let other = cluster.orc(&cluster.token("cpu", &["worker"]).await);
    assert_refused(spawn_worker(&cluster, other, &["--name", "w"]), "belongs to gpu").await;
}

#[tokio::test]
async fn a_worker_keeps_its_task_while_its_token_is_replaced() {
    let cluster = Secured::start(1).await;
    let (old, new) = (cluster.token("gpu", &["worker"]).await, cluster.token("gpu", &["worker"]).await);
    let (admin, file) = (cluster.admin(0), |name: &str| cluster.folder.path().join(name));
    fs::write(file("token"), &old).unwrap();
    let mut command = cluster.orc("");
    command.env("ORC_TOKEN_FILE", file("token"));
    let program = "a=touch began; until [ -e go ]; do sleep 0.05; done; echo $ORC_ATTEMPT$ORC_TOKEN_FILE";
    let worker = spawn_worker(&cluster, command, &["--exec", program]);
    let run = start_run(&admin, json!({ "name": "W", "steps": [{ "action": "a" }] })).await;
    until(|| async { file("began").exists().then_some(()) }).await;
    fs::write(file("token"), &new).unwrap();
    cluster.revoke(&old).await;
    fs::write(file("go"), "").unwrap();
    assert_eq!(ended(&admin, &run, "completed").await["outputs"], 1);
    cluster.revoke(&new).await;
    assert_refused(worker, "revoked").await;
}

#[tokio::test]
async fn switching_access_on_ends_the_sessions_that_it_would_refuse() {
    let cluster = Secured::start(1).await;
    let (admin, token) = (
        cluster.admin(0),
        cluster.token_with(json!({ "name": "gpu", "roles": ["worker"], "actions": ["a"] })).await,
    );
    admin.call(Method::PUT, "/access", r#"{"mode":"open"}"#).await.ok(200);
    let sessions =
        [Session::open(&cluster, "one", None).await, Session::open(&cluster, "two", Some(&token)).await];
    register(&cluster.anonymous(0)).await;
    start_run(&admin, json!({ "name": "W", "steps": [{ "action": "a" }] })).await;
    assert!(poll(&cluster.anonymous(0), "tasks").await.get("credential").is_none());
    admin.call(Method::PUT, "/access", r#"{"mode":"on"}"#).await.ok(200);
    for mut session in sessions {
        assert_eq!(session.next().await, json!({ "type": "bye", "reason": "unauthorized" }));
    }
    cluster.http(0, &token).post("/components/w/poll", r#"{"wait":1}"#).await.ok(200);
    assert_eq!(admin.read("/components/w").await.ok(200)["labels"]["orc.user"], "gpu");
}

#[tokio::test]
async fn a_workflow_and_its_workers_can_be_reserved_for_each_other() {
    let cluster = Secured::start(1).await;
    let admin = cluster.admin(0);
    let stranger = cluster.http(0, &cluster.token("other", &["worker"]).await);
    let claim = r#"{"capabilities":["a"],"slots":4,"labels":{"orc.user":"prod"}}"#;
    stranger.put("/components/other", claim).await.ok(200);
    let defaults = json!({ "labels": { "orc.user": "prod" } });
    let web = json!({ "id": "web", "name": "web", "defaults": defaults, "steps": [{ "action": "a" }] });
    let file = start_run(&admin, web.clone()).await;
    let stored = super::limits::store_and_start(&admin, web).await;
    stranger.post("/components/other/poll", r#"{"wait":10}"#).await.ok(200);

    // The component is older than the limited token.
    register(&cluster.http(0, &cluster.token("prod", &["worker"]).await)).await;
    let limited = json!({ "name": "prod", "roles": ["worker"], "workflows": ["web"] });
    let worker = cluster.http(0, &cluster.token_with(limited).await);
    assert_eq!(poll(&worker, "tasks").await["runId"], stored);
    worker.read(&format!("/runs/{stored}")).await.problem(403, "FORBIDDEN");
    until(|| async {
        worker.post("/components/w/heartbeat", "{}").await;
        admin
            .read(&format!("/runs/{file}/explain"))
            .await
            .text
            .contains("takes only unedited runs")
            .then_some(())
    })
    .await;
}
