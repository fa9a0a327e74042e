//! Tests logins, contexts and token files, and the command line with limited tokens.

use std::{fs, os::unix::fs::PermissionsExt, process::Stdio};

use futures::StreamExt;
use orc_client::{Client, tls::fingerprint};
use serde_json::json;
use tokio::{io::AsyncWriteExt, process::Command, time::timeout};

use super::support::Secured;
use crate::node::WAIT_TIMEOUT;

/// Runs `[NAME=VALUE…] ARGUMENTS…` in a home folder of the test. Checks the exit code, and that no token is printed.
pub async fn orc(cluster: &Secured, line: &str, input: &str, code: i32) -> String {
    let mut command = Command::new(env!("CARGO_BIN_EXE_orc"));
    command.env_clear().env("HOME", cluster.folder.path()).current_dir(&cluster.folder).kill_on_drop(true);
    command.envs(line.split(' ').map_while(|word| word.split_once('=')));
    command.args(line.split(' ').skip_while(|word| word.contains('=')));
    let mut child = command
        .stdin(Stdio::piped())
        .stdout(Stdio::piped())
        .stderr(Stdio::piped())
        .spawn()
        .expect("the binary starts");
    child.stdin.take().expect("stdin is piped").write_all(input.as_bytes()).await.ok();
    let output =
        timeout(WAIT_TIMEOUT, child.wait_with_output()).await.expect(line).expect("the command ends");
    let text = String::from_utf8([output.stdout, output.stderr].concat()).expect("UTF-8");
    assert_eq!(output.status.code(), Some(code), "{line}: {text}");
    assert!(!text.contains(&cluster.admin_token[15..]), "{line} prints the token");
    text.trim().to_owned()
}

pub fn login(cluster: &Secured) -> String {
    format!("login {} --fingerprint {}", cluster.url(0), fingerprint(&cluster.ca).expect("a certificate"))
}

#[tokio::test]
async fn login_saves_nothing_until_the_authority_and_the_token_are_confirmed() {
    let cluster = &Secured::start(1).await;
    let (url, token) = (cluster.url(0), &cluster.admin_token);
    let file = cluster.folder.path().join(".config/orc/contexts.toml");
    let asked = orc(cluster, &format!("login {url} --yes"), token, 4).await;
    assert!(asked.contains(&fingerprint(&cluster.ca).unwrap()), "{asked}");
    orc(cluster, &format!("login {url} --fingerprint {}", "0".repeat(64)), token, 4).await;
    orc(cluster, &login(cluster), "wrong", 4).await;
    orc(cluster, &login(cluster), "", 2).await;
    orc(cluster, &format!("{} --no-token", login(cluster)), "", 4).await;
    assert!(!file.exists());

    fs::write(cluster.folder.path().join("ca.pem"), format!("\u{feff}{}", cluster.ca.replace('\n', "\r\n")))
        .unwrap();
    orc(cluster, &format!("login {url} --ca ca.pem -vvv"), &format!("\u{feff}{token}\r\n"), 0).await;
    assert_eq!(fs::metadata(&file).unwrap().permissions().mode() & 0o777, 0o600);
    orc(cluster, "logout", "", 0).await;
    assert!(!fs::read_to_string(&file).unwrap().contains(token));
    assert!(orc(cluster, "runs list", "", 4).await.contains("orc login"));
    orc(cluster, "login", token, 0).await;
    assert_eq!(orc(cluster, "whoami -q", "", 0).await, "admin");

    fs::write(&file, format!("\ntoken = {token}")).unwrap();
    assert!(orc(cluster, "context list", "", 2).await.contains("damaged in line 2"));
    orc(cluster, &format!("ORC_CONTEXT=none ORC_CA=ca.pem ORC_TOKEN={token} whoami --addr {url}"), "", 0)
        .await;
}

#[tokio::test]
async fn flags_come_before_variables_and_variables_before_the_current_context() {
    let cluster = &Secured::start(1).await;
    let (url, plain, ann) =
        (cluster.url(0), &cluster.nodes[0].address, cluster.token("ann", &["viewer"]).await);
    orc(cluster, &format!("ORC_CONTEXT=a {}", login(cluster)), &ann, 0).await;
    orc(cluster, &format!("{} --context b", login(cluster)), &cluster.admin_token, 0).await;
    for (line, name) in [
        ("whoami", "admin"),
        ("ORC_CONTEXT=a whoami", "ann"),
        (&format!("ORC_TOKEN={ann} whoami"), "ann"),
        (&format!("ORC_TOKEN={ann} ORC_ADDR={plain} ORC_LOCAL=node-1 whoami --context b"), "admin"),
        (&format!("ORC_LOCAL=node-1 whoami --addr {url}/"), "admin"),
    ] {
        assert_eq!(orc(cluster, &format!("{line} -q"), "", 0).await, name, "{line}");
    }
    orc(cluster, &format!("ORC_TOKEN={ann} --local node-1 token list"), "", 0).await;
    orc(cluster, "--local missing whoami", "", 2).await;
    // The node would accept the token at its plain address, but no context has that address.
    orc(cluster, &format!("whoami --addr {plain}"), "", 4).await;
    orc(cluster, &format!("whoami --addr {plain} --context b"), "", 2).await;

    orc(cluster, "context list -o json", "", 0).await;
    orc(cluster, "context use a", "", 0).await;
    orc(cluster, "context use missing", "", 5).await;
    assert_eq!(orc(cluster, "whoami -q", "", 0).await, "ann");
    orc(cluster, "context delete a", "", 0).await;
    assert_eq!(orc(cluster, "context list -q", "", 0).await, "b");
}

#[tokio::test]
async fn a_limited_token_starts_follows_and_reads_its_workflow() {
    let cluster = &Secured::start(1).await;
    let workflow = json!({ "name": "deploy", "inputs": { "v": { "type": "string" } }, "steps": [{ "id": "a", "wait": "200ms" }] });
    cluster.admin(0).post("/workflows", &workflow.to_string()).await.ok(201);
    let token =
        cluster.token_with(json!({ "name": "ci", "roles": ["developer"], "workflows": ["deploy"] })).await;
    orc(cluster, &login(cluster), &token, 0).await;
    for line in [
        "run deploy -i v=1 --watch",
        "logs @last -f",
        "runs get @last",
        "runs explain @last",
        "runs artifacts @last",
        "runs rerun @last",
        "runs list --workflow deploy",
        "workflow get deploy",
    ] {
        orc(cluster, line, "", 0).await;
    }
    for (line, hint) in
        [("runs list", "--workflow"), ("runs get run_0", "full id"), ("run other", ""), ("worker", "")]
    {
        let refusal = orc(cluster, line, "", 4).await;
        assert!(refusal.contains(hint), "{line}: {refusal}");
    }
}

#[tokio::test]
async fn replacing_the_token_file_fails_no_call_and_loses_no_change() {
    let cluster = Secured::start(1).await;
    let file = cluster.folder.path().join("token");
    let replace = async || {
        let token =
            cluster.token_with(json!({ "name": "app", "roles": ["developer"], "keys": ["app.*"] })).await;
        fs::write(file.with_extension("new"), &token).unwrap();
        fs::rename(file.with_extension("new"), &file).unwrap();
        token
    };
    let mut token = replace().await;
    let state =
        Client::builder().nodes([cluster.url(0)]).ca(&cluster.ca).token_file(&file).build().unwrap().state();
    let mut changes = state.watch("app.*").await.unwrap();
    for round in 0..5 {
        let old = std::mem::replace(&mut token, replace().await);
        let writes = async {
            for version in round * 4 + 1..=round * 4 + 4 {
                assert_eq!(state.set("app.n", version).await.unwrap().version, version);
                let change = timeout(WAIT_TIMEOUT, changes.next()).await.unwrap().unwrap().unwrap();
                assert_eq!(change.change.version, version);
            }
        };
        tokio::join!(cluster.revoke(&old), writes);
    }
    cluster.revoke(&token).await;
    assert_eq!(state.get("app.n").await.unwrap_err().problem().unwrap().status, 401);
}
