//! Removes nodes that hold artifacts.

use futures::{StreamExt, stream};
use orc_client::{Client, Upload, wire::Artifact};
use reqwest::Method;

use super::{Fixture, damage, node, random};
use crate::node::until;

impl Fixture {
    /// Starts a node, and waits until it is a voter.
    async fn join(&mut self, id: u64, settings: &[&str]) {
        let newest = self.nodes.last().expect("a node").client();
        let peer = newest.read(&format!("/cluster/nodes/{}", id - 1)).await.ok(200)["peerAddr"].take();
        let arguments = [settings, &["--join", peer.as_str().expect("an address")]].concat();
        self.nodes.push(node(self.folder.path(), id, &arguments).await);
        let path = format!("/cluster/nodes/{id}");
        until(|| async { (newest.read(&path).await.json()["voter"] == true).then_some(()) }).await;
        let addresses = self.nodes.iter().rev().map(|node| &node.address);
        self.client = Client::builder().nodes(addresses).build().expect("a client");
    }

    /// Removes the oldest node, and kills it at once.
    pub(super) async fn remove_oldest(&mut self, id: u64, flags: &[&str]) {
        // A leader that removes itself may stop before it answers, so the command asks the other nodes.
        let _oldest = self.nodes.remove(0);
        self.orc(&[&["cluster", "remove", &id.to_string(), "--yes", "--timeout=3m"], flags].concat()).await;
    }

    async fn refusal_to_remove(&self, node: &str) -> String {
        let output = self.try_orc(&["cluster", "remove", node, "--yes", "--timeout=1m"]).await;
        assert!(!output.status.success(), "{node} was removed");
        String::from_utf8_lossy(&output.stderr).into_owned()
    }
}

#[tokio::test]
async fn replacing_all_nodes_without_a_pause_keeps_200_artifacts() {
    let mut fixture = Fixture::new(3, &[]).await;
    let content = |number: usize| random(number + if number % 50 == 1 { 600_000 } else { 0 });
    let uploads: Vec<_> = (0..200).map(|number| (format!("file-{number}"), content(number))).collect();
    let files: Vec<Artifact> =
        stream::iter(&uploads).map(|(name, content)| fixture.put(name, content)).buffered(8).collect().await;
    for old in 1..=3 {
        fixture.join(old + 3, &[]).await;
        fixture.remove_oldest(old, &[]).await;
    }
    for (number, file) in files.iter().enumerate() {
        assert!(fixture.get(file).await.unwrap() == content(number), "{} has changed", file.name);
    }
    let counts = fixture.client.cluster().artifact_counts().await.unwrap();
    assert_eq!((counts.files, counts.lost), (200, 0));
    let store = fixture.client.artifacts();
    for file in &files {
        until(|| async {
            store.get(&file.id).await.unwrap().nodes.filter(|nodes| nodes.iter().all(|node| *node > 3))
        })
        .await;
    }
}

#[tokio::test]
async fn shrinking_to_one_node_keeps_all_artifacts_although_its_copies_are_damaged() {
    let mut fixture = Fixture::new(3, &[]).await;
    let mut files = Vec::new();
    for number in 0..12 {
        files.push(fixture.put(&format!("file-{number}"), &random(1_000 + number)).await);
    }
    fixture.remove_oldest(1, &[]).await;
    files.iter().for_each(|file| damage(&fixture.copy(3, file), 10));
    fixture.remove_oldest(2, &[]).await;
    for file in &files {
        assert!(fixture.get(file).await.unwrap() == random(file.bytes as usize));
    }
    assert!(fixture.refusal_to_remove("node-3").await.contains("last voter"));
}

#[tokio::test]
async fn the_last_copy_of_an_artifact_is_removed_only_by_force() {
    let mut fixture = Fixture::new(1, &[]).await;
    let file = fixture.put("dist", &random(10)).await;
    fixture.send(&fixture.upload(Upload::cache, "deps"), &random(10)).await.unwrap();
    for id in [2, 3] {
        fixture.join(id, &["--set=artifacts.bytes-per-node=0"]).await;
    }
    assert!(fixture.orc(&["cluster", "status"]).await.contains("2 in all, 2 with a missing copy, 0 lost"));
    until(|| async {
        let mut metrics = String::new();
        for node in &fixture.nodes {
            metrics += &node.client().get("/metrics").await.text().await.unwrap();
        }
        metrics.contains("\norc_artifacts_degraded 2\n").then_some(())
    })
    .await;
    let refusal = fixture.refusal_to_remove("node-1").await;
    for part in ["would lose 1 artifact, `dist`", "bytes-per-node", "`--force`"] {
        assert!(refusal.contains(part), "{refusal}");
    }
    assert!(fixture.get(&file).await.is_ok());

    fixture.nodes[0].child.kill().unwrap();
    let refusal = fixture.refusal_to_remove("node-1").await;
    assert!(refusal.contains("no other member has a copy"), "{refusal}");
    fixture.remove_oldest(1, &["--force"]).await;
    assert_eq!(fixture.get(&file).await.unwrap_err().code(), "ARTIFACT_LOST");
}

#[tokio::test]
async fn simultaneous_removals_do_not_rely_on_each_others_copy() {
    let mut fixture = Fixture::new(2, &[]).await;
    let file = fixture.put("dist", &random(10)).await;
    fixture.join(3, &["--set=artifacts.bytes-per-node=0"]).await;
    let cluster = fixture.client.cluster();
    let (first, second) = tokio::join!(cluster.remove_node("node-1"), cluster.remove_node("node-2"));
    let refusals = format!("{first:?} {second:?}");
    assert!(refusals.contains("would lose 1 artifact"), "{refusals}");
    assert!(fixture.get(&file).await.unwrap() == random(10));
}

#[tokio::test]
async fn an_upload_does_not_count_a_copy_on_a_removed_node() {
    let fixture = Fixture::new(2, &[]).await;
    let client = Client::builder().nodes([&fixture.nodes[0].address]).build().unwrap();
    let (removed, is_removed) = tokio::sync::watch::channel(false);
    let body = || {
        let mut is_removed = is_removed.clone();
        stream::once(async move {
            is_removed.wait_for(|is_removed| *is_removed).await.unwrap();
            Ok(random(10))
        })
    };
    let remove = async {
        fixture.until_files(2, 1).await;
        client.cluster().remove_node("node-2").await.unwrap();
        removed.send_replace(true);
    };
    let (store, upload) = (client.artifacts(), fixture.upload(Upload::artifact, "dist"));
    let (file, ()) = tokio::join!(store.upload(&upload, body), remove);
    assert_eq!(file.unwrap().nodes, Some(vec![1]));
}

#[tokio::test]
async fn a_repeated_upload_is_refused_if_both_holders_were_removed() {
    let mut fixture = Fixture::new(1, &["--set=artifacts.bytes-per-node=0"]).await;
    let api = fixture.api();
    let path = format!("/tasks/{}/artifacts?name=dist&token={}", fixture.task_id(), fixture.task["token"]);
    let peer = api.read("/cluster/nodes/1").await.ok(200)["peerAddr"].take();
    for (holders, status) in [([2, 3], 201), ([4, 5], 503)] {
        for id in holders {
            fixture.nodes.push(node(fixture.folder.path(), id, &["--join", peer.as_str().unwrap()]).await);
            let member = format!("/cluster/nodes/{id}");
            until(|| async { (api.read(&member).await.json()["voter"] == true).then_some(()) }).await;
        }
        assert_eq!(api.post(&path, "content").await.status, status);
        let removed = fixture.nodes.split_off(1);
        for id in holders {
            fixture.orc(&["cluster", "remove", &id.to_string(), "--yes", "--force", "--timeout=1m"]).await;
        }
        drop(removed);
    }
}

#[tokio::test]
async fn a_dead_node_is_removed_if_its_artifacts_have_another_copy() {
    let mut fixture = Fixture::new(2, &[]).await;
    let file = fixture.put("dist", &random(10)).await;
    fixture.join(3, &[]).await;
    drop(fixture.nodes.remove(1));
    assert_eq!(fixture.api().read("/cluster/artifacts").await.ok(200)["degraded"], 1);
    fixture.orc(&["cluster", "remove", "node-2", "--yes", "--timeout=1m"]).await;
    fixture.until_on(&file, &[1, 3]).await;
}

#[tokio::test]
async fn a_slow_handover_reports_its_progress_and_outlasts_the_request() {
    let mut fixture = Fixture::new(2, &[]).await;
    let file = fixture.put("dist", &random(10)).await;
    // Opening a named pipe blocks like a stuck disk, until the pipe has a writer.
    let copy = fixture.copy(1, &file);
    std::fs::remove_file(&copy).unwrap();
    assert!(std::process::Command::new("mkfifo").arg(&copy).status().unwrap().success());
    fixture.api().call(Method::DELETE, "/cluster/nodes/node-2", "").await.problem(503, "STORE_UNAVAILABLE");

    let (client, mut writer) = (Client::builder().nodes([&fixture.nodes[0].address]).build().unwrap(), None);
    let release = |line: &str| {
        writer.get_or_insert_with(|| {
            assert!(line.ends_with("1 left"), "{line}");
            std::fs::File::options().read(true).write(true).open(&copy).unwrap()
        });
    };
    let members = client.cluster().remove_node_with("node-2", &Default::default(), release).await.unwrap();
    assert_eq!(members.voters, ["node-1"]);
    fixture.nodes.pop();
    assert!(fixture.get(&file).await.unwrap() == random(10));
}
