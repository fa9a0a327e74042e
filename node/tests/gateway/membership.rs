//! What a node says about the members of its cluster.

use crate::node::{server, start, until};

#[tokio::test]
async fn a_node_without_a_majority_does_not_call_another_node_absent() {
    let folder = tempfile::tempdir().unwrap();
    let node = |id: u64, arguments: &[&str]| {
        let mut command = server(id, Some(&folder.path().join(id.to_string())));
        command.args(arguments);
        start(command)
    };
    let first = node(1, &["--bootstrap"]).await;
    let peer = first.client().read("/cluster/nodes/node-1").await.ok(200)["peerAddr"].take();
    let second = node(2, &["--join", peer.as_str().unwrap()]).await;
    let api = second.client();
    until(|| async { (api.read("/cluster/nodes/node-3").await.status == 404).then_some(()) }).await;

    drop(first);
    let body = r#"{"id": "node-3", "peerAddr": "", "httpAddr": ""}"#;
    let (read, added) = tokio::join!(api.read("/cluster/nodes/node-3"), api.post("/cluster/nodes", body));
    assert_eq!((read.status, added.status), (503, 503), "{}\n{}", read.text, added.text);
    assert_eq!(api.read("/cluster/nodes/node-1").await.ok(200)["role"], "down");
}
