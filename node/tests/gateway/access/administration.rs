//! Tests of the routes and commands that manage tokens, the mode and invitations, and of the upgrade of the
//! rules that they cause.

use std::{collections::BTreeSet, fs, os::unix::fs::PermissionsExt, path::Path, process::Stdio};

use reqwest::Method;
use serde_json::{Value, json};
use tokio::{
    io::{AsyncBufReadExt, BufReader},
    process::Command,
    time::timeout,
};

use super::support::{Secured, local_client};
use crate::node::{Answer, Node, NodeClient, WAIT_TIMEOUT, server, start, until};

/// A command that runs beside the data folder, with the node's local key.
fn command(data: &Path, line: &str) -> Command {
    let mut command = Command::new(env!("CARGO_BIN_EXE_orc"));
    command.current_dir(data.parent().expect("a parent")).arg("--local").arg(data).args(line.split(' '));
    command.stdin(Stdio::null()).kill_on_drop(true);
    command
}

/// Runs a command, checks its exit code and a part of its stdout or stderr, and returns its stdout.
async fn orc(data: &Path, line: &str, succeeds: bool, part: &str) -> String {
    let output = command(data, line).output().await.expect("the binary starts");
    let [stdout, stderr] =
        [output.stdout, output.stderr].map(|bytes| String::from_utf8(bytes).expect("UTF-8"));
    let all = format!("{stdout}{stderr}");
    assert!(output.status.success() == succeeds && all.contains(part), "orc {line}: {all}");
    stdout.trim().to_owned()
}

/// Starts a node without a key that supports the rules up to this version.
async fn plain_node(id: u64, data: &Path, rules: &str, flags: &[&str]) -> Node {
    let mut command = server(id, Some(data));
    command.args(flags).env("ORC_RULES", rules);
    start(command).await
}

async fn rules(node: &NodeClient) -> Value {
    node.read("/cluster").await.ok(200)["rules"].clone()
}

#[tokio::test]
async fn a_repeated_create_returns_a_token_that_works_and_keeps_the_first() {
    let cluster = Secured::start(1).await;
    let (body, key) = (r#"{"name": "ci", "roles": ["viewer"]}"#, [("idempotency-key", "same")]);
    let admin = cluster.admin(0);
    let create = || admin.call_with(Method::POST, "/access/tokens", body, &key);
    let (first, second) = tokio::join!(create(), create());
    for answer in [first, second, create().await] {
        let created = answer.ok(201);
        assert_eq!(answer.header("cache-control"), "no-store");
        let me =
            cluster.http(0, created["token"].as_str().expect("a token")).read("/access/me").await.ok(200);
        assert_eq!(
            (&me["id"], &me["kind"], &me["createdBy"]),
            (&created["id"], &json!("token"), &json!("admin"))
        );
    }

    let first = admin.read("/access/tokens?name=ci&limit=2").await.ok(200);
    let cursor = first["nextCursor"].as_str().expect("a cursor");
    let second = admin.read(&format!("/access/tokens?name=ci&limit=1&cursor={cursor}")).await.ok(200);
    let ids = BTreeSet::from(
        [&first["items"][0], &first["items"][1], &second["items"][0]]
            .map(|item| item["id"].as_str().expect("an id")),
    );
    assert_eq!((ids.len(), &second["nextCursor"]), (3, &Value::Null));
}

#[tokio::test]
async fn invalid_requests_create_nothing() {
    let cluster = Secured::start(1).await;
    let admin = cluster.admin(0);
    for body in [
        json!({"name": "a", "roles": []}),
        json!({"name": "a", "roles": ["root"]}),
        json!({"name": "local", "roles": ["viewer"]}),
        json!({"name": "a", "roles": ["viewer"], "ttl": 0}),
        json!({"name": "a", "roles": ["viewer"], "ttl": "4000d"}),
        json!({"name": "a", "roles": ["viewer"], "workflows": ["a..b"]}),
        json!({"name": "a", "roles": ["viewer"], "keys": [""]}),
        json!({"name": "a", "roles": ["viewer"], "actions": ["a"]}),
        json!({"name": "a", "roles": ["admin"], "workflows": ["a"]}),
    ] {
        admin.post("/access/tokens", &body.to_string()).await.problem(422, "VALIDATION_FAILED");
    }
    admin.put("/access", r#"{"mode": "off"}"#).await.problem(422, "VALIDATION_FAILED");
    admin.post("/access/invites", r#"{"ttl": "2d"}"#).await.problem(422, "VALIDATION_FAILED");
    admin.read(&format!("/access/tokens/{}", cluster.admin_token)).await.problem(404, "NOT_FOUND");
    assert_eq!(admin.read("/access").await.ok(200)["tokens"], 1);
}

#[tokio::test]
async fn commands_create_list_and_revoke_tokens() {
    let cluster = Secured::start(1).await;
    let data = &cluster.data(0);
    let token = orc(data, "token create ci --role developer --workflows deploy-*", true, "in 90d").await;
    orc(data, "token create ci --role viewer,approver --ttl never", true, "orc login https://").await;
    orc(data, "token create gpu --role worker --actions train_*", true, "expires never").await;
    assert_eq!(orc(data, "token list ci", true, "workflows=deploy-*").await.lines().count(), 3);
    orc(data, "token revoke ci", false, "--all").await;
    cluster.http(0, &token).read("/info").await.ok(200);
    orc(data, "token revoke ci --all", true, &token[5..15]).await;
    cluster.http(0, &token).read("/info").await.problem(401, "UNAUTHENTICATED");
    orc(data, "token revoke ci", false, "no valid token").await;

    orc(data, "token create ann --role viewer --export --out ann.env", true, "ann.env holds").await;
    orc(data, "token create ann --role viewer --export --out ann.env", true, "already holds").await;
    let mut shell = Command::new("sh");
    shell.current_dir(&cluster.folder).args([
        "-c",
        r#". ./ann.env && "$0" status"#,
        env!("CARGO_BIN_EXE_orc"),
    ]);
    let output = shell.output().await.expect("a shell");
    assert!(String::from_utf8_lossy(&output.stdout).contains("Access      on"), "{output:?}");
}

#[tokio::test]
async fn a_token_file_is_replaced_only_when_its_token_has_ended() {
    let cluster = Secured::start(1).await;
    let (data, file) = (&cluster.data(0), cluster.folder.path().join("gpu.token"));
    let (create, read) =
        ("token create gpu --role worker --out gpu.token", || fs::read_to_string(&file).expect("a file"));
    assert!(!orc(data, create, true, "gpu.token holds").await.contains("orct_"));
    assert_eq!(fs::metadata(&file).expect("a file").permissions().mode() & 0o777, 0o600);
    let first = read();
    fs::write(&file, format!("\u{feff}{}\r\n", first.trim())).expect("a file");
    orc(data, create, true, "already holds").await;
    fs::write(&file, &first).expect("a file");
    orc(data, &format!("{create} --export"), false, "was written without --export").await;
    orc(data, &format!("{create} --role viewer"), false, "other rights").await;
    assert!(read() == first);
    cluster.revoke(&first).await;
    orc(data, create, true, "gpu.token holds").await;
    cluster.http(0, read().trim()).read("/info").await.ok(200);

    fs::write(&file, "notes").expect("a file");
    orc(data, create, false, "not a token file").await;
    orc(data, "token create gpu --role worker --out missing/gpu.token", false, "--out").await;
    assert_eq!(orc(data, "token list gpu --quiet", true, "").await.lines().count(), 1);
}

#[tokio::test]
async fn a_token_file_of_another_cluster_is_not_sent() {
    let (cluster, other) = tokio::join!(Secured::start(1), Secured::start(1));
    fs::write(cluster.folder.path().join("ci.token"), &other.admin_token).expect("a file");
    orc(&cluster.data(0), "token create ci --role viewer --out ci.token", true, "another cluster").await;
    let metrics = Answer::of(cluster.admin(0).get("/metrics").await).await.text;
    assert!(!metrics.contains(r#"orc_access_refused_total{reason="unknown"} 1"#), "{metrics}");
}

#[tokio::test]
async fn the_first_write_raises_the_rules_once_every_member_supports_them() {
    let folder = tempfile::tempdir().expect("a folder");
    let (data, create) = (&folder.path().join("1"), "token create ann --role admin");
    let old = plain_node(1, data, "2", &["--bootstrap"]).await;
    orc(data, create, false, "node-1 cannot follow").await;
    drop(old);
    let _node = plain_node(1, data, "4", &[]).await;
    let local = local_client(data);
    // The membership may still show the port from before the restart. This hint has the current one.
    let advice = local.post("/cluster/nodes", r#"{"id": "2", "peerAddr": "", "httpAddr": ""}"#).await.ok(409);
    let peer = advice["hint"].as_str().and_then(|hint| hint.rsplit([' ', '`']).nth(1)).expect("an address");
    let _older = plain_node(2, &folder.path().join("2"), "3", &["--join", peer]).await;
    orc(data, create, false, "node-2 cannot follow").await;
    orc(data, "cluster remove node-2 --yes", true, "").await;
    for line in ["access status", "access open", "token list", "audit"] {
        orc(data, line, true, "").await;
    }
    for line in ["access on", "cluster invite", "token create local --role admin"] {
        orc(data, line, false, "").await;
    }
    local.call(Method::DELETE, "/access/tokens/0123456789", "").await.problem(404, "NOT_FOUND");
    assert_eq!(rules(&local).await, 2);
    orc(data, create, true, "now uses version 4 of the rules").await;
    assert_eq!(rules(&local).await, 4);
}

#[tokio::test]
async fn an_open_node_gets_a_key_observes_and_switches_access_on() {
    let folder = tempfile::tempdir().expect("a folder");
    let data = &folder.path().join("data");
    let node = plain_node(1, data, "4", &["--bootstrap"]).await;
    orc(data, "status", true, "Access      open: any program").await;
    orc(data, "access on", false, "orc cluster key new").await;
    node.client().read("/access/ca.pem").await.problem(404, "NOT_FOUND");
    orc(data, "cluster key new data/cluster.pem", true, "holds key").await;
    orc(data, "cluster key new data/cluster.pem", false, "exists").await;
    drop(node);

    let node = plain_node(1, data, "4", &[]).await;
    let anonymous = node.client().anonymous();
    let ca = anonymous.read("/access/ca.pem").await.text;
    assert!(ca.contains("BEGIN CERTIFICATE") && !ca.contains("PRIVATE"));
    orc(data, "access status", true, &orc_client::tls::fingerprint(&ca).expect("a certificate")).await;
    orc(data, "access observe", true, "").await;
    anonymous.read("/runs").await.ok(200);
    orc(data, "access status", true, "GET /api/v1/runs").await;
    orc(data, "access on --audit all", true, "there is no token yet").await;
    anonymous.read("/runs").await.problem(401, "UNAUTHENTICATED");
    orc(data, "cluster invite", true, "--invite orcj_").await;
    orc(data, "cluster key rotate", true, "1 node signs").await;
    orc(data, "access open", false, "--yes").await;
    orc(data, "access open --yes -o jsonl", true, r#""audit":"all""#).await;
    anonymous.read("/runs").await.ok(200);
}

#[tokio::test]
async fn switching_on_needs_every_member_and_changes_of_members_are_recorded() {
    let mut cluster = Secured::start(3).await;
    let data = &cluster.data(0);
    for (line, status) in [("access open --yes", 200), ("access on", 401)] {
        orc(data, line, true, "").await;
        for index in 0..3 {
            assert_eq!(cluster.anonymous(index).read("/info").await.status, status);
        }
    }
    // The record is written before the attempt, whatever its result.
    cluster.admin(0).post("/cluster/transfer-leadership", r#"{"to": "node-1"}"#).await;
    orc(data, "access observe --yes", true, "").await;
    cluster.nodes.pop();
    orc(data, "access on", false, "no answer came from node-3").await;
    orc(data, "cluster remove node-3 --yes", true, "").await;
    orc(data, "audit --name admin", true, "admin  cluster.transferLeadership  node-1").await;
    orc(data, "audit --what cluster.* --since 1h", true, "local  cluster.remove  node-3").await;
}

#[tokio::test]
async fn without_a_majority_only_the_local_key_makes_a_backup() {
    let mut cluster = Secured::start(3).await;
    cluster.nodes.truncate(1);
    let (admin, local, path) =
        (cluster.admin(0), cluster.local(0), "/api/v1/cluster/backup?consistency=stale");
    let (refused, allowed) = tokio::join!(admin.get(path), local.get(path));
    assert_eq!((refused.status().as_u16(), allowed.status().as_u16()), (503, 200));
    until(|| async {
        cluster
            .anonymous(0)
            .get("/readyz")
            .await
            .text()
            .await
            .ok()
            .filter(|text| text.contains("send a token"))
    })
    .await;
}

#[tokio::test]
async fn following_the_audit_prints_old_and_new_records_once() {
    let cluster = Secured::start(1).await;
    let mut follow = command(&cluster.data(0), "audit -f --what token.create -o jsonl");
    let mut child = follow.stdout(Stdio::piped()).spawn().expect("the binary starts");
    let mut lines = BufReader::new(child.stdout.take().expect("stdout is piped")).lines();
    for (expected, next) in [("admin", "ann"), ("ann", "bob"), ("bob", "cy")] {
        let line = timeout(WAIT_TIMEOUT, lines.next_line()).await.expect("a record in time");
        let record: Value = serde_json::from_str(&line.expect("UTF-8").expect("a line")).expect("JSON");
        assert_eq!(record["data"]["tokenName"], expected);
        cluster.token(next, &["viewer"]).await;
    }
}
