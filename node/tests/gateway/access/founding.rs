//! Founding, joining and restoring a cluster with access on, and the key files of a data folder.

use std::{fs, os::unix::fs::PermissionsExt, path::Path, process::Command};

use orc_domain::Rules;
use orc_internal::derived_credential::DerivedCredential;
use orc_runtime::tls::ClusterKey;

use super::support::{Secured, http_client, local_client, local_key, refused_start};
use crate::node::{self, Answer, Node, until};

fn server(data: &Path, flags: &[&str]) -> Command {
    let mut command = node::server(1, Some(data));
    command.args(flags);
    command
}

#[tokio::test]
async fn a_new_cluster_is_never_open_even_if_its_founder_crashes() {
    for crash_after in [None, Some("identity.toml"), Some("local.key")] {
        let data = tempfile::tempdir().expect("a folder");
        let address = format!("127.0.0.1:{}", crate::ports::free_ports(1).expect("a free port")[0]);
        let spawn = |access| {
            let mut command = node::server_at(&address, 1, Some(data.path()));
            let child =
                command.arg("--bootstrap").env("ORC_ACCESS", access).spawn().expect("the binary starts");
            Node { address: address.clone(), child, _stdin: None }
        };
        let mut node = spawn("on");
        if let Some(file) = crash_after {
            while !data.path().join(file).exists() && matches!(node.child.try_wait(), Ok(None)) {
                std::thread::yield_now();
            }
            drop(node);
            node = spawn("open");
        }
        let api = node.client().anonymous();
        until(|| async {
            let status = api.request(reqwest::Method::GET, "/api/v1/info").send().await.ok()?.status();
            assert!(status == 503 || status == 401, "{status} after {crash_after:?}");
            (status == 401 && !data.path().join("FOUNDING").exists()).then_some(())
        })
        .await;
    }
}

#[tokio::test]
async fn the_earliest_writes_leave_a_new_cluster_its_settings_and_rules() {
    for access in ["--access=on", "--access=open"] {
        let data = tempfile::tempdir().expect("a folder");
        let flags = ["--bootstrap", access, "--set=cluster.workflow.maxEndedRuns=77"];
        let child = server(data.path(), &flags).spawn().expect("the binary starts");
        let mut node = Node { address: String::new(), child, _stdin: None };
        while !data.path().join("local.key").exists() && matches!(node.child.try_wait(), Ok(None)) {
            std::thread::yield_now();
        }
        let api = local_client(data.path());
        let (token, key) = tokio::join!(
            api.post("/access/tokens", r#"{"name": "early", "roles": ["viewer"]}"#),
            api.put("/state/keys/early", r#"{"value": 1}"#),
        );
        assert!(token.ok(201)["rulesRaised"].is_null());
        key.ok(200);
        assert_eq!(api.read("/cluster").await.ok(200)["rules"], Rules::LATEST.number());
        assert_eq!(api.read("/cluster/config").await.ok(200)["workflow"]["maxEndedRuns"], 77);
    }
}

#[tokio::test]
async fn a_restart_keeps_the_mode_and_replaces_the_local_key() {
    let mut cluster = Secured::start(1).await;
    let (data, earlier) = (cluster.data(0), local_key(&cluster.data(0), "token"));
    for name in ["local.key", "cluster.pem"] {
        assert_eq!(fs::metadata(data.join(name)).expect("a file").permissions().mode() & 0o777, 0o600);
    }
    refused_start(cluster.server(0)).await;
    assert_eq!(
        cluster.local(0).read("/access").await.ok(200)["mode"],
        "on",
        "a second process leaves the file alone"
    );
    cluster.nodes.clear();
    cluster.nodes.push(node::start(server(&data, &["--access=open"])).await);
    assert_eq!(cluster.http(0, &earlier).read("/runs").await.status, 401);
    cluster.local(0).read("/runs").await.ok(200);
    assert!(cluster.orc("").arg("healthcheck").status().expect("the binary starts").success());
}

#[tokio::test]
async fn a_credential_from_the_cluster_key_ends_at_the_time_that_it_was_derived_for() {
    let cluster = Secured::start(1).await;
    let key = ClusterKey::read(&cluster.data(0).join("cluster.pem")).expect("a key");
    let (past, future) = (1_000_000_000, 100_000_000_000);
    for (claimed, derived, status) in [(future, future, 200), (past, past, 401), (future, past, 401)] {
        let secret = key.derive(&DerivedCredential::of_administrator(derived).purpose()).bytes;
        let text = DerivedCredential::of_administrator(claimed).text(&secret);
        assert_eq!(cluster.http(0, &text).read("/access/tokens").await.status, status, "{claimed} {derived}");
    }
}

#[tokio::test]
async fn an_existing_open_cluster_stays_open_and_warns() {
    let folder = tempfile::tempdir().expect("a folder");
    let (data, log) = (folder.path().join("data"), folder.path().join("log"));
    drop(node::start(server(&data, &["--bootstrap"])).await);
    let mut command = server(&data, &["--bootstrap", "--access=on"]);
    command.stderr(fs::File::create(&log).expect("a file"));
    let node = node::start(command).await;
    node.client().anonymous().read("/runs").await.ok(200);
    assert!(!data.join("cluster.pem").exists());
    until(|| async { fs::read_to_string(&log).ok()?.find("--access applies only to a new cluster") }).await;
}

#[tokio::test]
async fn a_founder_uses_the_operators_key_without_copying_it() {
    let (folder, key) = (tempfile::tempdir().expect("a folder"), ClusterKey::generate());
    let (data, file) = (folder.path().join("data"), folder.path().join("key.pem"));
    let flags = ["--bootstrap", "--access=observe", "--cluster-key", file.to_str().expect("UTF-8")];
    assert_eq!(refused_start(server(&data, &flags)).await.0, Some(78));
    key.create(&file).expect("a file");
    let _node = node::start(server(&data, &flags)).await;
    assert_eq!(local_client(&data).read("/access").await.ok(200)["mode"], "observe");
    assert!(local_key(&data, "ca") == key.authority_pem() && !data.join("cluster.pem").exists());
}

#[tokio::test]
async fn a_node_that_joins_with_only_the_key_announces_the_clusters_scheme() {
    for (access, beginning) in [("--access=on", "node-2: https://"), ("--access=observe", "node-2: http://")]
    {
        let folder = tempfile::tempdir().expect("a folder");
        let (data, key, output) = ["data", "key.pem", "output"].map(|name| folder.path().join(name)).into();
        ClusterKey::generate().create(&key).expect("a file");
        let key_flag = format!("--cluster-key={}", key.display());
        let _founder = node::start(server(&data, &["--bootstrap", access, &key_flag])).await;
        let cluster = local_client(&data).read("/cluster").await.ok(200);
        let mut joiner = node::server(2, Some(&folder.path().join("joiner")));
        joiner.args([&key_flag, "--join", cluster["nodes"][0]["peerAddr"].as_str().expect("an address")]);
        let child = joiner.stdout(fs::File::create(&output).expect("a file")).spawn().expect("a process");
        let _joiner = Node { address: String::new(), child, _stdin: None };
        let first_line = || Some(fs::read_to_string(&output).ok()?.split_once('\n')?.0.to_owned());
        let line = until(|| async { first_line() }).await;
        assert!(line.starts_with(beginning), "{access}: {line}");
    }
}

#[tokio::test]
async fn an_invited_node_restarts_with_its_used_invitation() {
    let cluster = Secured::start(1).await;
    let invitation =
        cluster.client(&cluster.admin_token).access().invite().await.expect("an invitation").invitation;
    let member = cluster.peer_address(0).await;
    let joiner = |invitation: &str| {
        let mut command = cluster.server(1);
        command.args(["--access=on", "--join", &member]).env("ORC_INVITE", invitation);
        command
    };
    assert!(refused_start(joiner("")).await.1.contains("needs the cluster key"));
    let mut mistyped = joiner("");
    mistyped.args(["--set", &invitation]);
    assert!(!refused_start(mistyped).await.1.contains(&invitation));
    let leftover = cluster.data(1).join("cluster.pem");
    fs::create_dir_all(cluster.data(1)).expect("a folder");
    ClusterKey::generate().create(&leftover).expect("a file");
    assert!(refused_start(joiner(&invitation)).await.1.contains("cluster.pem is not the key"));
    fs::remove_file(leftover).expect("a file");
    for _ in 0..2 {
        let node = node::start(joiner(&invitation)).await;
        assert_eq!(
            http_client(format!("https://{}", node.address), Some(&cluster.ca), None)
                .read("/runs")
                .await
                .status,
            401
        );
    }
}

#[tokio::test]
async fn a_node_that_founded_its_own_cluster_by_mistake_exits_when_it_joins() {
    let (mut mistake, cluster) = tokio::join!(Secured::start(1), Secured::start(1));
    mistake.nodes.clear();
    let mut command = mistake.server(0);
    command.args(["--join", &cluster.peer_address(0).await]);
    let (code, error) = refused_start(command).await;
    assert!(code == Some(74) && error.contains("another cluster"), "{code:?} {error}");
}

#[tokio::test]
async fn a_restored_cluster_keeps_its_mode_and_tokens() {
    let cluster = Secured::start(1).await;
    let orc = |arguments: &[&str]| {
        let output = cluster
            .orc(&cluster.admin_token)
            .current_dir(&cluster.folder)
            .args(arguments)
            .output()
            .expect("the binary starts");
        assert!(output.status.success(), "{output:?}");
    };
    orc(&["cluster", "backup", "backup"]);
    for (name, has_old_key) in [("new-key", false), ("old-key", true)] {
        orc(&["cluster", "restore", "backup", "--data-dir", name]);
        let data = cluster.folder.path().join(name);
        if has_old_key {
            fs::copy(cluster.data(0).join("cluster.pem"), data.join("cluster.pem"))
                .expect("the key is copied");
        }
        let _node = node::start(server(&data, &[])).await;
        let ca = local_key(&data, "ca");
        assert_eq!(ca == cluster.ca, has_old_key);
        for (token, status) in [(None, 401), (Some(cluster.admin_token.as_str()), 200)] {
            assert_eq!(
                http_client(local_key(&data, "url"), Some(&ca), token).read("/runs").await.status,
                status
            );
        }
    }
}

#[tokio::test]
async fn a_survivor_tells_only_its_operator_why_it_is_not_ready() {
    let mut cluster = Secured::start(3).await;
    cluster.nodes.clear();
    let earlier = local_key(&cluster.data(0), "token");
    let child = cluster.server(0).spawn().expect("the binary starts");
    let _node = Node { address: String::new(), child, _stdin: None };
    until(|| async { (local_key(&cluster.data(0), "token") != earlier).then_some(()) }).await;
    let anonymous = http_client(local_key(&cluster.data(0), "address"), None, None);
    for (client, is_operator) in [(anonymous, false), (cluster.local(0), true)] {
        let probe = Answer::of(client.get("/readyz").await).await;
        assert_eq!((probe.status, probe.text.contains("starting")), (503, is_operator), "{}", probe.text);
        let backup = client.get("/api/v1/cluster/backup?consistency=stale").await;
        assert_eq!(backup.status().is_success(), is_operator, "{backup:?}");
    }
}

#[tokio::test]
async fn the_banner_shows_the_fingerprint_of_a_login_and_no_credential() {
    let folder = tempfile::tempdir().expect("a folder");
    let (data, output) = (folder.path().join("data"), folder.path().join("output"));
    let mut command = server(&data, &["--bootstrap", "--access=on"]);
    let child =
        command.stdout(fs::File::create(&output).expect("a file")).spawn().expect("the binary starts");
    let _node = Node { address: String::new(), child, _stdin: None };
    let is_complete = |text: &String| text.contains("authority:") && text.ends_with('\n');
    let banner = until(|| async { fs::read_to_string(&output).ok().filter(is_complete) }).await;
    let fingerprint = orc_client::tls::fingerprint(&local_key(&data, "ca")).expect("a certificate");
    assert!(banner.starts_with("node-1: https://") && banner.contains(&fingerprint), "{banner}");
    assert_eq!(orc_api::credential::find(&banner).count(), 0);
}
