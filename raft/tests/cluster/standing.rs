//! Tests with nodes that were removed, copied, rolled back, moved or pointed at another cluster.

use std::{
    path::{Path, PathBuf},
    process::Command,
    time::Duration,
};

use orc_domain::NodeId;
use orc_raft::{
    error::StartError,
    replica::{Exclusion, Mode, Replica, StartFailure},
    store::{OpenOptions, open},
};
use tokio::time::timeout;

use super::harness::{Cluster, TestNode, done, eventually, set, value};

/// Starts a node at a new address, and returns why it is excluded.
async fn refusal(place: &TestNode, folder: &Path, mode: Mode) -> Exclusion {
    let mut options = place.options(mode);
    options.data_dir = folder.to_owned();
    options.peer_listen.set_port(0);
    eventually("the data folder is free", async || match Replica::start(options.clone()).await {
        Err(StartFailure::Excluded(exclusion)) => Some(exclusion),
        Err(StartFailure::Data(StartError::InUse { .. })) => None,
        Err(failure) => panic!("{failure}"),
        // On a busy machine, the answers to the first survey may come too late.
        Ok(replica) => Some(excluded(&replica).await),
    })
    .await
}

async fn excluded(replica: &Replica) -> Exclusion {
    timeout(Duration::from_secs(20), replica.excluded()).await.expect("the node is excluded")
}

/// Stops a node, copies its folder, and starts it again.
async fn copy_folder(cluster: &mut Cluster, place: usize) -> PathBuf {
    let (node, copy) = (&mut cluster.places[place], cluster.root.path().join("copy"));
    node.kill();
    drop(
        eventually("the folder is closed", async || open(&node.folder, OpenOptions::new(node.id)).ok()).await,
    );
    assert!(Command::new("cp").arg("-r").args([&node.folder, &copy]).status().expect("cp runs").success());
    cluster.restart(place).await;
    cluster.agree().await;
    copy
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_folder_that_was_set_back_is_refused() {
    for has_led in [false, true] {
        let mut cluster = Cluster::of(3).await;
        let place = cluster.follower().await;
        let copy = copy_folder(&mut cluster, place).await;
        let node = cluster.places[place].node();
        while has_led && cluster.leader().await != place {
            let _ = node.transfer_leadership(Some(node.node())).await;
        }
        for name in ["one", "two"] {
            done(node, set(name, "1")).await;
            cluster.agree().await;
        }
        cluster.places[place].kill();
        let expected = Exclusion::SetBack { path: copy.clone() };
        assert_eq!(refusal(&cluster.places[place], &copy, Mode::Restart).await, expected);
        done(cluster.places[cluster.leader().await].node(), set("three", "1")).await;
        cluster.places.iter_mut().for_each(TestNode::kill);
        assert_eq!(
            refusal(&cluster.places[place], &copy, Mode::Restart).await,
            expected,
            "without a witness"
        );
    }
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_copy_of_a_running_node_is_refused() {
    let mut cluster = Cluster::of(3).await;
    let place = cluster.follower().await;
    let copy = copy_folder(&mut cluster, place).await;
    let original = &cluster.places[place];
    let expected =
        Exclusion::Duplicate { node: original.id, address: original.node().advertised().to_owned() };
    assert_eq!(refusal(original, &copy, Mode::Restart).await, expected);
    done(original.node(), set("still.here", "1")).await;
    cluster.agree().await;
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_removed_node_learns_of_its_removal() {
    let mut cluster = Cluster::of(3).await;
    for is_leader in [false, true] {
        let leader = cluster.leader().await;
        let place = if is_leader { leader } else { cluster.follower().await };
        let node = cluster.places[place].id;
        eventually("the removal", async || cluster.places[leader].node().remove(NodeId(node)).await.ok())
            .await;
        let place = &mut cluster.places[place];
        assert_eq!(excluded(place.node()).await, Exclusion::Removed { node });
        place.kill();
        assert_eq!(refusal(place, &place.folder, Mode::Restart).await, Exclusion::Removed { node });
    }
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn joining_with_the_data_of_another_cluster_is_refused() {
    let (mut ours, theirs) = (Cluster::of(1).await, Cluster::of(1).await);
    let place = &mut ours.places[0];
    place.kill();
    let expected =
        Exclusion::OtherCluster { path: place.folder.clone(), address: theirs.addresses().remove(0) };
    assert_eq!(refusal(place, &place.folder, Mode::Join(theirs.addresses())).await, expected);
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn members_restart_although_their_join_address_founded_a_new_cluster() {
    let mut cluster = Cluster::of(3).await;
    cluster.agree().await;
    cluster.places.iter_mut().for_each(TestNode::kill);
    cluster.places[0].folder = cluster.root.path().join("an-empty-disk");
    let join = Mode::Join(vec![cluster.addresses().remove(0)]);
    for (place, mode) in cluster.places.iter_mut().zip([Mode::Bootstrap, join.clone(), join]) {
        place.start(place.options(mode)).await;
    }
    done(cluster.places[1].node(), set("again", "1")).await;
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn all_nodes_restart_at_new_addresses() {
    let mut cluster = Cluster::of(3).await;
    done(cluster.places[0].node(), set("before", "1")).await;
    cluster.places.iter_mut().for_each(TestNode::kill);
    let mut first: Option<String> = None;
    for place in &mut cluster.places {
        place.address = None;
        place
            .start(place.options(first.clone().map_or(Mode::Bootstrap, |first| Mode::Join(vec![first]))))
            .await;
        first.get_or_insert_with(|| place.node().advertised().to_owned());
    }
    for replica in cluster.running() {
        assert_eq!(value(replica, "before").await.as_deref(), Some("1"));
    }
    for replica in cluster.running() {
        done(replica, set("after", "1")).await;
    }
    cluster.agree().await;
}
