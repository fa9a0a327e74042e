//! Tests how `orc worker` connects, and how its child programs interact with the cluster.

use tokio::{
    net::{TcpSocket, TcpStream},
    process::Command,
};

use super::{RunningCommand, dedicated_node, documents, orc, piped, stored};
use crate::node::{NodeClient, shared};

#[tokio::test]
async fn a_result_over_several_lines_completes_its_task() {
    let node = shared().await;
    let program = r#"pretty=printf '{\n "rows": 1\n}\n'"#;
    let _worker = RunningCommand::new(&node, &["worker", "--allow", "", "--exec", program]);
    let task = orc(&node, &["task", "schedule", "t", "--action", "pretty", "--wait", "-o", "jsonl"]).await;
    assert_eq!(documents(&task)[0]["output"]["rows"], 1);
}

#[tokio::test]
async fn a_value_over_several_lines_is_printed_and_exported_as_one_line() {
    let node = shared().await;
    node.put("/state/keys/pretty.a", "{\"value\": {\n\"a\": 1\n}}").await.ok(200);
    for command in ["get", "export"] {
        let printed = orc(&node, &["state", command, "pretty.a", "-o", "jsonl"]).await;
        assert_eq!(documents(&printed)[0]["value"]["a"], 1, "{command}");
    }
}

#[tokio::test]
async fn a_script_can_call_orc() {
    let process = dedicated_node().await;
    let node = process.client();
    let _worker = RunningCommand::new(&node, &["worker", "--allow", "run"]);
    let script = format!("'{}' state set last 17 --addr {}", env!("CARGO_BIN_EXE_orc"), node.base);
    let payload = serde_json::json!({ "script": script }).to_string();
    orc(&node, &["task", "schedule", "t", "--action", "run", "--payload", &payload, "--wait"]).await;
    assert_eq!(stored(&node, "last").await, Some(17.into()));
}

#[tokio::test]
async fn a_worker_reports_a_missing_cluster_and_its_connection() {
    let node = dedicated_node().await;
    let relay = TcpSocket::new_v4().expect("a socket");
    relay.bind(([127, 0, 0, 1], 0).into()).expect("a free port");
    let address = relay.local_addr().expect("bound").to_string();
    let mut worker = RunningCommand::new(&NodeClient::at(&address), &["worker"]);
    worker.wait_for_stderr(&format!("{address}\" error=Connection refused")).await;
    let (relay, target) = (relay.listen(8).expect("the port is bound"), node.address.clone());
    tokio::spawn(async move {
        while let Ok((mut near, _)) = relay.accept().await {
            let mut far = TcpStream::connect(&target).await.expect("the node listens");
            tokio::io::copy_bidirectional(&mut near, &mut far).await.ok();
        }
    });
    worker.wait_for_stderr(&format!("Connected to http://{address}")).await;
}

#[tokio::test]
async fn a_worker_needs_no_certificates_without_https() {
    let node = dedicated_node().await;
    let mut command = Command::new(env!("CARGO_BIN_EXE_orc"));
    command.args(["worker", "--addr", &node.address]);
    command.envs(["SSL_CERT_FILE", "SSL_CERT_DIR", "ORC_CA"].map(|name| (name, "no-such-file")));
    RunningCommand::of(piped(command)).wait_for_stderr("Connected to").await;
}
