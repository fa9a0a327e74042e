//! Sends a secret and every kind of credential through a cluster that logs everything, and searches all that
//! the cluster writes. Also tests the search itself.

use std::{
    fs::{self, File},
    panic::{AssertUnwindSafe, catch_unwind},
    path::Path,
};

use orc_api::credential::{Kind, compose};
use reqwest::Method;
use rocksdb::{DB, IteratorMode, Options};
use serde_json::json;

use super::{
    secrets::{orc, unmarked},
    support::Secured,
};
use crate::{
    driver::{ended, start_run},
    leaks::{self, SECRET},
    node,
};

/// Prints the secret and the task's token everywhere, and saves the command lines of itself and its parent.
const SCRIPT: &str = r#"cat /proc/$$/cmdline /proc/$PPID/cmdline > "$FOLDER/command-lines"
echo "has $KEY and $ORC_TOKEN"; echo "$KEY $ORC_TOKEN" >&2; echo "v=$KEY $ORC_TOKEN" >> "$ORC_VARS"; exit $CODE"#;

#[tokio::test]
async fn no_log_event_row_backup_error_or_command_line_contains_a_secret_or_credential() {
    let mut cluster = Secured::start_with(1, |command| unmarked(command.env("ORC_LOG", "trace"))).await;
    let (admin, folder) = (cluster.admin(0), cluster.folder.path().to_owned());
    let invitation = admin.post("/access/invites", "{}").await.ok(201);
    let mut second = cluster.server(1);
    second.args(["--join", &cluster.peer_address(0).await]).env("ORC_LOG", "trace");
    unmarked(second.env("ORC_INVITE", invitation["invitation"].as_str().unwrap()));
    cluster.nodes.push(node::start(second).await);
    orc(&cluster, "secret set KEY -vvv", SECRET, 0);

    let mut worker = tokio::process::Command::from(cluster.orc(&cluster.token("w", &["worker"]).await));
    let log = File::create(folder.join("worker.log")).unwrap();
    worker.args(["worker", "--allow", "run", "-vvv"]).env("XDG_STATE_HOME", &folder).current_dir(&folder);
    let worker = worker.stdout(log.try_clone().unwrap()).stderr(log).kill_on_drop(true).spawn().unwrap();
    let step = |code| json!({"run": SCRIPT, "retry": 1, "env": {"KEY": "${{ secrets.KEY }}", "FOLDER": folder, "CODE": code}});
    let run =
        start_run(&admin, &json!({"name": "w", "secrets": ["KEY"], "steps": [step("0"), step("1")]})).await;
    assert_eq!(ended(&admin, &run).await["status"], "failed");
    let logs = admin.read(&format!("/runs/{run}/logs")).await.text;
    assert!(logs.contains("has *** and ***"), "{logs}");
    provoke_errors(&cluster).await;

    let mut found = Vec::new();
    let of_run = ["", "/steps", "/logs", "/events", "/explain"].map(|part| format!("/runs/{run}{part}"));
    let others = "/events?limit=500 /access/log /access/tokens /access /secrets /tasks /components /status";
    for path in of_run.iter().map(String::as_str).chain(others.split(' ')) {
        found.extend(leaks::in_bytes(path, admin.read(path).await.ok(200).to_string().as_bytes()));
    }
    found.extend(leaks::in_bytes("metrics", &admin.get("/metrics").await.bytes().await.unwrap()));
    for pid in cluster.nodes.iter().map(|node| node.child.id()).chain(worker.id()) {
        found.extend(leaks::in_bytes("a command line", &fs::read(format!("/proc/{pid}/cmdline")).unwrap()));
    }
    orc(&cluster, "cluster backup file", "", 0);
    orc(&cluster, "cluster restore file --data-dir restored", "", 0);
    // Dropping a node searches its log.
    cluster.nodes.clear();
    found.extend(leaks::in_path(&folder));
    for data in [cluster.data(0), cluster.data(1), folder.join("restored")] {
        let rows = rows_below(&data);
        assert!(memchr::memmem::find(&rows, b"has *** and ***").is_some(), "the result is in {data:?}");
        found.extend(leaks::in_bytes("a row", &rows));
    }
    leaks::assert_none(&found);
}

/// Makes the mistakes that users make with credentials. The test client searches each error.
async fn provoke_errors(cluster: &Secured) {
    let (token, admin, anonymous) =
        (cluster.token("ann", &["viewer"]).await, cluster.admin(0), cluster.anonymous(0));
    let viewer = cluster.http(0, &token);
    let session = viewer.post("/access/session", "").await;
    let cookie = [("cookie", session.header("set-cookie").split(';').next().expect("a cookie"))];
    anonymous.call_with(Method::GET, "/runs", "", &cookie).await.ok(200);
    assert_eq!(viewer.put("/secrets/KEY", &json!({"value": SECRET}).to_string()).await.status, 403);
    cluster.revoke(&token).await;
    let answers = [
        viewer.read("/runs").await,
        anonymous.call_with(Method::GET, "/runs", "", &cookie).await,
        anonymous.call_with(Method::GET, "/runs", "", &[("authorization", &token)]).await,
        anonymous.read(&format!("/runs?token={token}")).await,
        cluster.http(0, &leaks::token()).read("/runs").await,
        cluster.http(0, &format!("{token}x")).read("/runs").await,
        admin.read(&format!("/runs/{token}")).await,
        admin.read(&format!("/access/tokens/{}", leaks::token())).await,
        admin.post("/access/tokens", &json!({"name": "a", "roles": [token]}).to_string()).await,
    ];
    assert!(answers.iter().all(|answer| answer.status >= 400), "{answers:?}");
}

/// The decompressed keys and values of all databases below a folder.
fn rows_below(folder: &Path) -> Vec<u8> {
    let Ok(families) = DB::list_cf(&Options::default(), folder) else {
        return fs::read_dir(folder)
            .into_iter()
            .flatten()
            .flat_map(|entry| rows_below(&entry.expect("an entry").path()))
            .collect();
    };
    let db = DB::open_cf_for_read_only(&Options::default(), folder, &families, false).expect("it opens");
    let rows = families
        .iter()
        .flat_map(|name| db.iterator_cf(&db.cf_handle(name).expect("it is open"), IteratorMode::Start));
    rows.map(Result::unwrap).flat_map(|(key, value)| [key, value].concat()).collect()
}

#[tokio::test]
async fn a_planted_leak_is_found_in_a_backup_in_rows_and_when_its_node_stops() {
    let mut cluster = Secured::start(1).await;
    let value = json!({"value": ["compressible ".repeat(500), SECRET, cluster.admin_token]});
    cluster.admin(0).put("/state/keys/planted", &value.to_string()).await.ok(200);
    orc(&cluster, "cluster backup file", "", 0);
    let in_backup = leaks::in_path(&cluster.folder.path().join("file"));
    assert!(catch_unwind(AssertUnwindSafe(|| cluster.nodes.clear())).is_err());
    assert!(in_backup.concat().contains("a mark"));
    let in_rows = leaks::in_bytes("a row", &rows_below(&cluster.data(0))).concat();
    assert!(in_rows.contains("a mark") && in_rows.contains("a credential"));
}

#[tokio::test]
async fn a_planted_leak_is_found_in_a_log() {
    let log = tempfile::NamedTempFile::new().unwrap();
    fs::write(&log, format!("{:?}", SECRET.as_bytes())).unwrap();
    let mut command = node::server(1, None);
    command
        .args(["--bootstrap", "--preset", "testing"])
        .stderr(File::options().append(true).open(&log).unwrap());
    let node = node::start(command).await;
    assert!(catch_unwind(AssertUnwindSafe(|| drop(node))).is_err());
}

#[test]
fn the_search_finds_each_kind_of_credential_but_not_its_id() {
    for kind in [Kind::Token, Kind::Session, Kind::Task, Kind::Invitation, Kind::Local] {
        let credential = compose(kind, &"x".repeat(50));
        assert_eq!(leaks::in_bytes("", format!("before{credential}after").as_bytes()).len(), 1);
        leaks::assert_none(&leaks::in_bytes("", &credential.as_bytes()[..15]));
    }
}
