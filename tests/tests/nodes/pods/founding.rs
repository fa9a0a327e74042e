//! `--bootstrap-expect` founds one cluster, and never a second.

use std::{fs, time::Duration};

use anyhow::{Result, ensure};

use super::{Pods, fail};

const EXIT_WITHIN: Duration = Duration::from_secs(60);

#[tokio::test(flavor = "multi_thread")]
async fn equal_nodes_wait_for_each_other_found_one_cluster_and_grow_to_five() -> Result<()> {
    let mut pods = Pods::new("founding", 5).await?;
    pods.start(2, 3)?;
    pods.logs(2, "this node waits").await?;
    pods.process(2)?.stand_still().await?;
    pods.start(0, 3)?;
    pods.start(1, 3)?;
    pods.logs(0, &format!("{}: ", pods.peers[2])).await?;
    ensure!(pods.answers(0, "/healthz").await? && !pods.answers(0, "/readyz").await?);
    ensure!((0..3).all(|pod| pods.cluster_of(pod).is_none()), "no cluster exists while a peer is silent");

    // The slow peer now answers questions whose callers have given up.
    pods.process(2)?.signal("CONT")?;
    pods.ready(0..3).await?;
    ensure!([pods.node_of(0)?, pods.node_of(1)?, pods.node_of(2)?] == ["node-1", "node-2", "node-3"]);
    pods.check_voters(0..3)?;
    ensure!(pods.json(&["access", "status"])?["mode"] == "on");
    pods.json(&["state", "set", "kept", "1"])?;

    // One new pod has the old list, which lacks it.
    pods.start(3, 3)?;
    pods.start(4, 5)?;
    pods.ready(3..5).await?;
    pods.check_voters(0..5)?;
    pods.start(0, 3)?;
    pods.logs(0, "the cluster has 5 voters, and bootstrap-expect is 3").await?;

    let cluster = pods.cluster_of(0);
    (0..5).for_each(|pod| pods.kill(pod));
    pods.start_all(5).await?;
    pods.check_voters(0..5)?;
    ensure!(
        (0..5).all(|pod| pods.cluster_of(pod) == cluster)
            && pods.json(&["state", "get", "kept"])?["value"] == 1
    );
    Ok(())
}

/// Leaves pod 0 alone in its new cluster: the others ask for its id, and are refused before they store anything.
async fn found_alone(name: &str) -> Result<Pods> {
    let mut pods = Pods::new(name, 3).await?;
    pods.start(0, 3)?;
    (1..3).try_for_each(|pod| pods.start_with(pod, 3, &["--node-id=1"]))?;
    for pod in 1..3 {
        ensure!(pods.process(pod)?.ended(EXIT_WITHIN).await?.code() == Some(77), "{}", pods.log(pod));
        pods.kill(pod);
    }
    ensure!(pods.cluster_of(0).is_some() && pods.cluster_of(1).is_none() && pods.cluster_of(2).is_none());
    Ok(pods)
}

#[tokio::test(flavor = "multi_thread")]
async fn the_others_wait_for_a_founder_that_has_crashed() -> Result<()> {
    let mut pods = found_alone("crashed-founder").await?;
    let cluster = pods.cluster_of(0);
    pods.kill(0);
    (1..3).try_for_each(|pod| pods.start(pod, 3))?;
    pods.logs(1, &format!("may have data: {}: ", pods.peers[0])).await?;
    pods.start(0, 3)?;
    pods.ready(0..3).await?;
    pods.check_voters(0..3)?;
    ensure!((0..3).all(|pod| pods.cluster_of(pod) == cluster) && !pods.data(0).join("FOUNDER").exists());
    Ok(())
}

#[tokio::test(flavor = "multi_thread")]
async fn a_lone_founder_acknowledges_no_write_so_its_volume_may_be_lost() -> Result<()> {
    let mut pods = found_alone("lost-founder").await?;
    for _ in ["the first process", "a restarted one"] {
        pods.logs(0, "peers").await?;
        fail(pods.command(&["state", "set", "early", "1"])?, 7, "")?;
        ensure!(!pods.answers(0, "/readyz").await?);
        pods.start(0, 3)?;
    }
    pods.lose_volume(0)?;
    // A founder that crashes between its decision and its first write leaves only this file.
    fs::create_dir_all(pods.data(1))?;
    fs::write(pods.data(1).join("FOUNDER"), "")?;
    pods.start_all(3).await?;
    ensure!(!pods.data(1).join("FOUNDER").exists());
    pods.check_voters(0..3)
}

#[tokio::test(flavor = "multi_thread")]
async fn two_nodes_of_five_acknowledge_no_write() -> Result<()> {
    let mut pods = Pods::new("two-of-five", 5).await?;
    (0..2).try_for_each(|pod| pods.start(pod, 5))?;
    (2..5).try_for_each(|pod| pods.start_with(pod, 5, &["--node-id=1"]))?;
    for pod in 2..5 {
        ensure!(pods.process(pod)?.ended(EXIT_WITHIN).await?.code() == Some(77), "{}", pods.log(pod));
        pods.kill(pod);
    }
    for _ in ["the first process", "a restarted one"] {
        pods.logs(1, "waits until a majority").await?;
        let address = format!("--addr=https://{}", pods.http[1]);
        fail(pods.offline(&["state", "set", "early", "1", "--cluster-key=cluster.pem", &address])?, 7, "")?;
        ensure!(!pods.answers(1, "/readyz").await?);
        pods.start(1, 5)?;
    }
    pods.start(2, 5)?;
    pods.ready(0..3).await?;
    ensure!(!pods.data(1).join("JOINER").exists());
    Ok(())
}

#[tokio::test(flavor = "multi_thread")]
async fn two_lost_volumes_of_three_found_no_second_cluster() -> Result<()> {
    let mut pods = Pods::new("two-lost", 3).await?;
    pods.start_all(3).await?;
    let cluster = pods.cluster_of(2);
    pods.kill(2);
    (0..2).try_for_each(|pod| pods.lose_volume(pod))?;
    (0..2).try_for_each(|pod| pods.start(pod, 3))?;
    pods.logs(0, &format!("{}: ", pods.peers[2])).await?;
    pods.start(2, 3)?;
    for pod in 0..2 {
        pods.logs(pod, "this node cannot join yet").await?;
        ensure!(pods.cluster_of(pod) == cluster && !pods.answers(pod, "/readyz").await?);
        ensure!(pods.node_of(pod)?.len() == "node-123456".len(), "an id is never used twice");
    }
    Ok(())
}

#[tokio::test(flavor = "multi_thread")]
async fn a_member_that_the_list_omits_prevents_a_second_cluster() -> Result<()> {
    let mut pods = Pods::new("short-list", 3).await?;
    pods.start_all(3).await?;
    (0..2).try_for_each(|pod| pods.lose_volume(pod))?;
    pods.start(1, 2)?;
    pods.logs(1, "node-3 of an existing cluster has called").await?;
    pods.start(0, 2)?;
    pods.logs(0, "node-3 of an existing cluster has called").await?;
    ensure!(pods.cluster_of(0).is_none() && pods.cluster_of(1).is_none());
    Ok(())
}

#[tokio::test(flavor = "multi_thread")]
async fn one_node_under_two_names_counts_once() -> Result<()> {
    let mut pods = Pods::new("two-names", 1).await?;
    let peers = format!("{},{}", pods.peers[0], pods.peers[0].replace("127.0.0.1", "localhost"));
    pods.launch(0, &[], &["--bootstrap-expect=2", "--join", &peers])?;
    pods.logs(0, "the number of different nodes at the addresses of --join is 1").await?;
    ensure!(pods.cluster_of(0).is_none());
    pods.launch(0, &[], &["--bootstrap-expect=1", "--join", &peers])?;
    pods.ready([0]).await
}

#[tokio::test(flavor = "multi_thread")]
async fn a_cluster_that_was_founded_by_hand_is_joined_and_keeps_its_ids() -> Result<()> {
    let mut pods = Pods::new("by-hand", 3).await?;
    // Like a node of release 0.3.0, this one never answers that it is empty.
    let peers = pods.peers.join(",");
    pods.launch(1, &[], &["--node-id=8", "--join", &peers])?;
    pods.start(0, 3)?;
    pods.logs(0, &format!("{}: ", pods.peers[1])).await?;
    pods.launch(2, &[], &["--node-id=7", "--bootstrap"])?;
    pods.ready(0..3).await?;
    (1..3).try_for_each(|pod| pods.start(pod, 3))?;
    pods.ready(0..3).await?;
    ensure!([pods.node_of(1)?, pods.node_of(2)?] == ["node-8", "node-7"]);
    pods.check_voters(0..3)
}

#[tokio::test(flavor = "multi_thread")]
async fn a_folder_with_leftovers_or_a_node_without_the_key_does_not_count_as_empty() -> Result<()> {
    let mut pods = Pods::new("leftovers", 1).await?;
    for (leftover, text) in
        [("restoring", "a restore has not finished"), ("group-0", "missing beside existing data")]
    {
        fs::create_dir_all(pods.data(0).join(leftover))?;
        pods.start(0, 1)?;
        ensure!(pods.process(0)?.ended(EXIT_WITHIN).await?.code() == Some(74) && pods.log(0).contains(text));
        pods.lose_volume(0)?;
    }
    let (http, peer) = (&pods.http[0], &pods.peers[0]);
    let mut command = pods.offline(&["server", "--data-dir=other", "--access=on", "--bootstrap-expect=1"])?;
    command.args(["--listen", http, "--peer-listen", peer, "--join", peer, "--set=disk.full-percent=0"]);
    fail(command, 78, "need the same key")?;
    ensure!(!pods.path("other/identity.toml").exists());
    Ok(())
}
