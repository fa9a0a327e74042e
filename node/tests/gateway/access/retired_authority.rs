//! Tests that clients stop trusting the authority of a rotated cluster key, and name rejected certificates.

use std::fs;

use orc_client::{Client, tls::fingerprint, wire::ArtifactRef};
use orc_runtime::tls::ClusterKey;

use super::{
    command_line::{login, orc},
    support::Secured,
};

/// Returns the new authority.
async fn rotate(cluster: &Secured) -> String {
    cluster.local(0).post("/access/key/rotate", "").await.ok(200);
    cluster.local(0).read("/access/ca.pem").await.text
}

/// Whether the text contains the certificate, with any kind of line breaks.
fn has(text: &str, pem: &str) -> bool {
    pem.lines().all(|line| text.contains(line))
}

#[tokio::test]
async fn login_export_and_doctor_follow_a_rotation() {
    let cluster = &Secured::start(1).await;
    let (folder, token, old) = (cluster.folder.path(), &cluster.admin_token, &cluster.ca);
    let saved = || fs::read_to_string(folder.join(".config/orc/contexts.toml")).unwrap();
    orc(cluster, &login(cluster), token, 0).await;
    let new = rotate(cluster).await;

    let exports = orc(cluster, "token create w --role worker --export", "", 0).await;
    assert!(has(&exports, &new) && !has(&exports, old));
    let shown = orc(cluster, "login", token, 0).await;
    assert!([old, &new].iter().all(|pem| shown.contains(&fingerprint(pem).unwrap())), "{shown}");
    assert!(has(&saved(), &new) && !has(&saved(), old));

    let unrelated = ClusterKey::generate().authority_pem().to_owned();
    for (ca, is_retired) in [(old.clone(), true), (new.clone() + old, true), (unrelated + &new, false)] {
        let output = cluster.orc(token).env("ORC_CA", ca).arg("doctor").output().unwrap();
        let text = String::from_utf8_lossy(&output.stdout);
        assert!(text.contains("connection") && text.contains("retired authority") == is_retired, "{text}");
    }

    for _ in 0..5 {
        fs::write(folder.join("ca.pem"), rotate(cluster).await).unwrap();
    }
    orc(cluster, "login", token, 4).await;
    orc(cluster, "ORC_CA=ca.pem login", token, 0).await;
    assert_eq!(orc(cluster, "whoami -q", "", 0).await, "admin");
}

#[tokio::test]
async fn a_running_client_trusts_only_the_authorities_that_its_file_holds_now() {
    let cluster = Secured::start(1).await;
    let (file, unrelated) = (cluster.folder.path().join("ca.pem"), ClusterKey::generate());
    fs::write(&file, unrelated.authority_pem()).unwrap();
    let client = || {
        Client::builder()
            .nodes([cluster.url(0)])
            .ca(&file)
            .token(&cluster.admin_token)
            .without_retries()
            .build()
            .unwrap()
    };
    let clients = [client(), client()];
    for client in &clients {
        assert!(client.access().me().await.unwrap_err().to_string().contains("certificate"));
    }
    fs::write(&file, &cluster.ca).unwrap();
    for client in &clients {
        client.probe("/healthz").await.expect("the new authority applies");
    }
    // A call does not use the connection of a probe, so it needs another handshake.
    fs::write(&file, "").unwrap();
    clients[0].access().me().await.expect("an incomplete file is ignored");
    fs::write(&file, unrelated.authority_pem()).unwrap();
    assert!(clients[1].access().me().await.unwrap_err().to_string().contains("certificate"));
}

#[tokio::test]
async fn a_rejected_certificate_is_named_although_later_nodes_are_down() {
    let cluster = &Secured::start(1).await;
    // A socket that does not listen refuses connections.
    let down = tokio::net::TcpSocket::new_v4().unwrap();
    down.bind(([127, 0, 0, 1], 0).into()).unwrap();
    let nodes = [cluster.url(0), format!("https://{}", down.local_addr().unwrap())];
    for command in ["runs list", "cluster backup file"] {
        let shown = orc(cluster, &format!("{command} --addr {}", nodes.join(",")), "", 7).await;
        assert!(shown.contains("certificate") && shown.contains(&nodes[0]), "{command}: {shown}");
    }
    let client = Client::builder().nodes(&nodes).give_up_when_refused().build().unwrap();
    let mut download = client.artifacts().download(&ArtifactRef::new("art_1", "", 1));
    let error = download.next_piece().await.expect_err("no node is trusted").to_string();
    assert!(error.contains("certificate") && error.contains(&nodes[0]), "{error}");
}
