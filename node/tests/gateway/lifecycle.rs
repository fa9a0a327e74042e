//! Tests how a node starts, reports its health and metrics, and shuts down. Also tests that it rejects
//! another node's data folder.

use std::{
    ffi::OsStr,
    io::{BufRead, BufReader, Read, Write},
    net::{TcpListener, TcpStream},
    os::unix::{ffi::OsStrExt, process::ExitStatusExt},
    process::{Command, Stdio},
};

use serde_json::json;

use crate::node::{Answer, Node, NodeClient, WAIT_TIMEOUT, server, server_at, shared, start, until};

#[tokio::test]
async fn a_node_reports_health_status_and_metrics() {
    let node = shared().await;
    assert_eq!(node.get("/healthz").await.status(), 200);
    assert_eq!(node.get("/readyz").await.status(), 200);
    node.put("/state/keys/metrics.key", r#"{"value":1}"#).await.ok(200);
    let text = node.get("/metrics").await.text().await.expect("text");
    for name in [
        "orc_raft_is_leader 1",
        "orc_http_requests_total{method=\"PUT\",route=\"/api/v1/state/keys/{key}\",status=\"200\"}",
        "orc_state_keys ",
        "orc_raft_proposal_seconds_count ",
        "orc_build_info{version=",
        "process_resident_memory_bytes ",
        "orc_raft_leader_changes_total 1",
    ] {
        assert!(text.contains(name), "{name} is not in\n{text}");
    }
    assert!(!text.contains("metrics.key"), "ids are not used as labels");
    let status = node.read("/status").await.ok(200);
    assert_eq!((&status["initialized"], &status["healthy"]), (&json!(true), &json!(true)), "{status}");
    let cluster = node.read("/cluster").await.ok(200);
    assert_eq!((&cluster["leader"], &cluster["nodes"][0]["role"]), (&json!("node-1"), &json!("leader")));
    assert!(cluster["nodes"][0]["stateHash"].is_string());
}

#[tokio::test]
async fn a_node_answers_requests_while_it_waits_to_join() {
    let folder = tempfile::tempdir().expect("a folder");
    let free = free_address();
    let mut command = server_at(&free.to_string(), 2, Some(folder.path()));
    // Nothing listens on port 1, so the node never finishes joining.
    command.args(["--join", "127.0.0.1:1"]);
    let mut child = command.spawn().expect("the node starts");
    let node = Node { address: free.to_string(), _stdin: child.stdin.take(), child };
    let api = NodeClient::at(&node.address);
    let health = api.request(reqwest::Method::GET, "/healthz");
    let health = || health.try_clone().expect("no body").send();
    until(|| async { health().await.ok().filter(|answer| answer.status() == 200).map(|_| ()) }).await;
    let answer = Answer::of(api.get("/readyz").await).await;
    assert_eq!((answer.status, answer.json()["code"].as_str()), (503, Some("NO_LEADER")));
    assert_eq!(terminate(node).await, Some(0));
}

async fn terminate(node: Node) -> Option<i32> {
    signal(&node, "-TERM");
    exit_code(node).await
}

fn signal(node: &Node, name: &str) {
    let sent = Command::new("kill").args([name, &node.child.id().to_string()]).status();
    assert!(sent.expect("kill is installed").success());
}

async fn exit_code(mut node: Node) -> Option<i32> {
    for _ in 0..1_500 {
        if let Some(ended) = node.child.try_wait().expect("a child") {
            return ended.code();
        }
        tokio::time::sleep(std::time::Duration::from_millis(20)).await;
    }
    panic!("the node does not end");
}

#[tokio::test]
async fn a_data_folder_survives_a_restart_and_rejects_another_node() {
    let folder = tempfile::tempdir().expect("a folder");
    let mut command = server(1, Some(folder.path()));
    command.arg("--bootstrap");
    let node = start(command).await;
    node.client().put("/state/keys/kept", r#"{"value":"x"}"#).await.ok(200);
    assert_eq!(terminate(node).await, Some(0));

    let again = start(server(1, Some(folder.path()))).await;
    let entry = again.client().read("/state/keys/kept").await.ok(200);
    assert_eq!((&entry["value"], &entry["version"]), (&json!("x"), &json!(1)));
    assert_eq!(terminate(again).await, Some(0));

    let mut foreign = server(2, Some(folder.path()));
    let mut foreign = foreign.stderr(Stdio::piped()).spawn().expect("the node starts");
    let _open = foreign.stdin.take();
    let output = foreign.wait_with_output().expect("the node ends without a signal");
    let response = String::from_utf8_lossy(&output.stderr).into_owned();
    assert_eq!(output.status.code(), Some(74), "{response}");
    assert!(response.contains("belongs to node-1") && response.contains("--node-id 1"), "{response}");
}

#[tokio::test]
async fn a_stopping_node_ends_pending_requests() {
    let folder = tempfile::tempdir().expect("a folder");
    let mut command = server(1, Some(folder.path()));
    command.arg("--bootstrap");
    let node = start(command).await;
    let api = node.client();
    let body = r#"{"definition":{"name":"long","steps":[{"name":"Wait","type":"delay","delay":600000}]}}"#;
    let run = api.post("/runs", body).await.ok(201)["runId"].as_str().expect("an id").to_owned();
    let waiting = tokio::spawn({
        let (api, run) = (api.clone(), run.clone());
        async move { api.read(&format!("/runs/{run}/wait?timeout=250000")).await }
    });
    let route = "route=\"/api/v1/runs/{id}\",status=\"200\"";
    api.read(&format!("/runs/{run}")).await.ok(200);
    until(|| async { api.get("/metrics").await.text().await.ok()?.contains(route).then_some(()) }).await;
    assert_eq!(terminate(node).await, Some(0));
    // The request that waits for the run must not hang when the node stops. Either it gets an answer, or its
    // connection is refused.
    let answered = waiting.await;
    if let Ok(answer) = answered {
        assert!(answer.status == 200 || answer.status == 503, "{answer:?}");
    }
}

pub(crate) fn free_address() -> std::net::SocketAddr {
    TcpListener::bind("127.0.0.1:0").and_then(|socket| socket.local_addr()).expect("a free port")
}

/// Builds the command for a cluster of one node with a temporary folder.
fn single() -> Command {
    let mut command = server(1, None);
    command.args(["--bootstrap", "--preset", "testing"]);
    command
}

/// Runs a command through a program such as `nohup`.
fn wrapped(wrapper: &[&str], inner: &Command) -> Command {
    let mut command = Command::new(wrapper[0]);
    command.args(&wrapper[1..]).arg(inner.get_program()).args(inner.get_args());
    command.stdin(Stdio::piped()).stdout(Stdio::piped()).stderr(Stdio::null());
    command
}

/// Restores the default handling of SIGHUP and SIGQUIT. These signals may be ignored if the tests run under
/// `nohup` or in the background.
const DEFAULT_SIGNALS: [&str; 2] = ["env", "--default-signal=HUP,QUIT"];

/// Starts a process that is killed when the test ends.
fn spawn(command: &mut Command) -> Node {
    let mut child = command.spawn().expect("the binary starts");
    Node { address: String::new(), _stdin: child.stdin.take(), child }
}

#[tokio::test]
async fn sighup_and_sigquit_stop_workers_and_nodes_gracefully() {
    for name in ["-HUP", "-QUIT"] {
        let node = start(wrapped(&DEFAULT_SIGNALS, &single())).await;
        let mut worker = wrapped(&DEFAULT_SIGNALS, &Command::new(env!("CARGO_BIN_EXE_orc")));
        let worker = spawn(worker.args(["worker", "--name", "w", "--addr", &node.address]));
        let api = node.client();
        until(|| async { (api.read("/components/w").await.status == 200).then_some(()) }).await;
        for process in [worker, node] {
            signal(&process, name);
            assert_eq!(exit_code(process).await, Some(0), "{name}");
        }
    }
}

#[tokio::test]
async fn sighup_makes_orc_dev_remove_its_temporary_folder() {
    let folder = tempfile::tempdir().expect("a folder");
    let mut dev = wrapped(&DEFAULT_SIGNALS, &Command::new(env!("CARGO_BIN_EXE_orc")));
    dev.args(["dev", "--ephemeral", "--no-worker", "--port", &free_address().port().to_string()]);
    let mut dev =
        spawn(dev.arg("--set=disk.full-percent=0").env("TMPDIR", folder.path()).stderr(Stdio::piped()));
    let banner = BufReader::new(dev.child.stderr.take().expect("stderr is piped"));
    assert!(banner.lines().map_while(Result::ok).any(|line| line.contains("Ctrl-C")));
    signal(&dev, "-HUP");
    assert_eq!(exit_code(dev).await, Some(0));
    assert_eq!(folder.path().read_dir().expect("the folder exists").count(), 0);
}

#[tokio::test]
async fn sighup_kills_other_commands() {
    let node = shared().await;
    let mut watch = wrapped(&DEFAULT_SIGNALS, &Command::new(env!("CARGO_BIN_EXE_orc")));
    let mut watch = spawn(watch.args(["state", "watch", "hangup", "--addr", &node.base]));
    let mut output = watch.child.stdout.take().expect("stdout is piped");
    let reader = std::thread::spawn(move || output.read_exact(&mut [0]).map(|()| output));
    until(|| async {
        node.put("/state/keys/hangup", r#"{"value":1}"#).await.ok(200);
        reader.is_finished().then_some(())
    })
    .await;
    signal(&watch, "-HUP");
    assert_eq!(watch.child.wait().expect("the command ends").signal(), Some(1));
}

#[tokio::test]
async fn a_node_under_nohup_ignores_sighup() {
    let node = start(wrapped(&["nohup"], &single())).await;
    signal(&node, "-HUP");
    for _ in 0..5 {
        node.client().put("/state/keys/a", r#"{"value":1}"#).await.ok(200);
    }
    assert_eq!(terminate(node).await, Some(0));
}

#[tokio::test]
async fn a_node_runs_without_a_reader_of_its_log() {
    let unread = || std::io::pipe().expect("a pipe").1;
    for format in ["text", "json"] {
        let address = free_address().to_string();
        let mut command = server_at(&address, 1, None);
        command.args(["--bootstrap", "--preset", "testing", "--log-format", format]);
        let node = spawn(command.stdout(unread()).stderr(unread()));
        let api = NodeClient::at(&address);
        let ready = || api.request(reqwest::Method::GET, "/readyz").send();
        until(|| async { ready().await.ok().filter(|answer| answer.status() == 200) }).await;
        assert_eq!(terminate(node).await, Some(0), "{format}");
    }
}

#[tokio::test]
async fn only_the_nodes_own_variables_must_be_utf8() {
    let bytes = OsStr::from_bytes(b"caf\xe9");
    let mut command = single();
    command.env("OTHER", bytes).env(bytes, "1");
    start(command).await;
    let refused = single().env("ORC_SECRET_KEY", bytes).stderr(Stdio::piped()).output().expect("it ends");
    assert_eq!(refused.status.code(), Some(2));
    assert!(String::from_utf8_lossy(&refused.stderr).contains("ORC_SECRET_KEY: must be text in UTF-8"));
}

/// Sends a request on a new connection. Returns the connection and the status of the first response.
fn open(node: &Node, request: &str) -> (TcpStream, String) {
    let mut stream = TcpStream::connect(&node.address).expect("the node listens");
    stream.set_read_timeout(Some(WAIT_TIMEOUT)).expect("a valid timeout");
    stream.write_all(format!("{request}\r\nhost: localhost\r\n\r\n").as_bytes()).expect("it is sent");
    let mut start = [0; "HTTP/1.1 200".len()];
    stream.read_exact(&mut start).expect("the node answers");
    (stream, String::from_utf8_lossy(&start["HTTP/1.1 ".len()..]).into_owned())
}

#[tokio::test]
async fn a_node_with_few_open_files_answers_every_client() {
    let node = start(wrapped(&["prlimit", "--nofile=256"], &single())).await;
    let request = format!("GET {} HTTP/1.1\r\naccept: text/event-stream", orc_api::paths::EVENTS_STREAM);
    let streams: Vec<_> =
        (0..300).map(|_| open(&node, &request)).filter(|(_, status)| status != "503").collect();
    assert!((60..=64).contains(&streams.len()), "one address gets half of 128: {}", streams.len());
}

#[tokio::test]
async fn a_stopping_node_does_not_wait_for_a_stalled_upload() {
    let node = start(single()).await;
    let request = "PUT /api/v1/state/keys/a HTTP/1.1\r\ncontent-length: 1000\r\nexpect: 100-continue";
    let (mut upload, status) = open(&node, request);
    assert_eq!(status, "100");
    signal(&node, "-TERM");
    // Keep sending single bytes, so that the upload does not time out. The node must close the connection
    // itself.
    let mut sent = 0;
    while upload.write_all(b" ").is_ok() {
        sent += 1;
        assert!(sent < 150, "the node still waits after 15 s");
        tokio::time::sleep(std::time::Duration::from_millis(100)).await;
    }
    assert_eq!(exit_code(node).await, Some(0));
}

#[tokio::test]
async fn a_value_that_can_never_be_stored_is_refused_as_too_large() {
    let mut command = single();
    command.arg("--set=limits.body=16MiB");
    let node = start(command).await;
    let value = |bytes| format!(r#"{{"value":"{}"}}"#, "x".repeat(bytes));
    let refused = node.client().put("/state/keys/a", &value(3 << 20)).await;
    assert_eq!(refused.problem(422, "VALIDATION_FAILED")["retryable"], false);
    assert!(refused.text.contains("too large"), "{}", refused.text);
    assert_eq!(node.client().put("/state/keys/a", &value((3 << 20) - 1_024)).await.status, 200);
}
