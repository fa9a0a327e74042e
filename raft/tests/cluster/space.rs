//! Checks that a node frees disk space without further writes.

use std::sync::{
    Arc,
    atomic::{AtomicBool, Ordering},
};

use orc_runtime::jobs::Jobs;

use super::harness::{Cluster, done, eventually, set};

/// Rewrites a key with 500 kB that cannot be compressed.
async fn rewrite(cluster: &Cluster, count: usize) {
    let noise: String = std::iter::repeat_with(fastrand::alphanumeric).take(500_000).collect();
    for number in 0..count {
        done(cluster.places[0].node(), set("large", &format!("{number}{noise}"))).await;
        cluster.places[0].node().reader().flush().await.expect("the node runs");
    }
}

/// The size of the tables and write-ahead logs in a folder, or `None` if a file was just deleted.
fn megabytes(folder: &std::path::Path) -> Option<u64> {
    let lengths = folder.read_dir().ok()?.map(|file| Some(file.ok()?.metadata().ok()?.len()));
    Some(lengths.sum::<Option<u64>>()? / 1_000_000)
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_quiet_node_frees_the_space_of_deleted_versions() {
    let cluster = Cluster::tuned(1, |options| {
        (options.limits.event_retention.count, options.jobs) = (1, Jobs::with_panics(&options.data_dir));
    })
    .await;
    let place = &cluster.places[0];
    let request = place.folder.join("compaction");
    std::fs::write(&request, "").expect("written");
    eventually("the job panics, which must not end it", async || (!request.exists()).then_some(())).await;
    rewrite(&cluster, 10).await;
    place.node().trigger_snapshot().await;
    let snapshot = async || megabytes(&place.node().reader().snapshot_folder()?);
    eventually("a snapshot holds the versions", async || snapshot().await.filter(|size| *size >= 5)).await;
    for number in 0..12 {
        done(place.node(), set("large", &number.to_string())).await;
        place.node().reader().flush().await.expect("the node runs");
    }
    eventually("the state and its snapshot shrink", async || {
        (snapshot().await? + megabytes(&place.folder.join("group-0/state-0"))? == 0).then_some(())
    })
    .await;
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_low_disk_purges_the_log_and_a_new_node_still_joins() {
    static IS_LOW: AtomicBool = AtomicBool::new(false);
    let mut cluster =
        Cluster::tuned(1, |options| options.disk_is_low = Arc::new(|| IS_LOW.load(Ordering::Relaxed))).await;
    rewrite(&cluster, 20).await;
    let replica = cluster.places[0].node().clone();
    assert_eq!(replica.node_status().await.purged, None);
    IS_LOW.store(true, Ordering::Relaxed);
    eventually("the log is purged", async || replica.node_status().await.purged).await;
    cluster.grow().await;
    cluster.agree().await;
}
