//! Compression, equal files, eviction and expiry.

use std::fs;

use bytes::Bytes;
use futures::{StreamExt, future::join_all, stream};
use orc_client::{
    Client, Upload,
    wire::{Artifact, Change},
};

use super::{Fixture, damage, node, random};
use crate::{driver::ended, leaks, node::until};

/// The header of a zstd frame with a window of 128 KiB, and a block of that many zeros.
const FRAME_HEADER: &[u8] = &[0x28, 0xb5, 0x2f, 0xfd, 0, 0x38];
const ZEROS: &[u8] = &[2, 0, 0x10, 0];
const LAST_BLOCK: &[u8] = &[1, 0, 0];

impl Fixture {
    async fn cache(&self, key: &str, content: &Bytes) -> Artifact {
        self.send(&self.upload(Upload::cache, key), content).await.expect("the upload succeeds")
    }

    async fn cache_keys(&self) -> Vec<String> {
        self.client
            .artifacts()
            .caches(None)
            .await
            .expect("a list")
            .into_iter()
            .map(|cache| cache.name)
            .collect()
    }

    /// Offers 128 KiB of zeros in both forms. Returns whether the compressed one was accepted.
    async fn offer_zeros(&self, name: &str) -> (Artifact, bool) {
        let (store, upload, mut last) = (self.client.artifacts(), self.upload(Upload::artifact, name), false);
        let open = |is_compressed| {
            last = is_compressed;
            let body = if last { [FRAME_HEADER, ZEROS, LAST_BLOCK].concat() } else { vec![0; 128 << 10] };
            stream::iter([Ok(Bytes::from(body))])
        };
        let file = store.upload_compressed(&upload, open).await.expect("the upload succeeds");
        assert!(self.get(&file).await.expect("the download succeeds") == vec![0; 128 << 10]);
        (file, last)
    }
}

#[tokio::test]
async fn compressed_files_keep_their_plain_bytes_and_ranges() {
    let (fixture, content) = (Fixture::new(1, &[]).await, Bytes::from(random(300_007).repeat(113)));
    let (store, file) = (fixture.client.artifacts(), fixture.put("dist", &content).await);
    let mut blob = Vec::new();
    store.download_compressed(&file).unwrap().write_to(&mut blob).await.unwrap();
    let open = |_| stream::iter([Ok(Bytes::from(blob.clone()))]);
    let encrypted = store.upload_compressed(&fixture.upload(Upload::checkpoint, "dev"), open).await.unwrap();
    let frame = Upload::FRAME_BYTES as usize;
    for file in [file, encrypted] {
        assert!(fs::metadata(fixture.copy(1, &file)).unwrap().len() < 1 << 20);
        assert!(fixture.get(&file).await.unwrap() == content);
        for (first, last) in [(frame - 3, frame - 1), (frame - 1, frame), (frame + 7, content.len() - 1)] {
            assert!(
                fixture.range(&file, &format!("bytes={first}-{last}")).await
                    == (206, content.slice(first..=last))
            );
        }
    }
}

#[tokio::test]
async fn old_rules_and_the_search_for_secrets_get_plain_content() {
    let mut fixture = Fixture::new(1, &["--set=rules=5"]).await;
    let (old, was_compressed) = fixture.offer_zeros("old").await;
    assert_eq!((old.stored_bytes, was_compressed), (None, false));
    fixture.nodes.clear();
    fixture.nodes.push(node(fixture.folder.path(), 1, &[]).await);
    fixture.client = Client::builder().nodes([&fixture.nodes[0].address]).build().unwrap();
    fixture.orc(&["cluster", "upgrade", "--yes"]).await;
    assert!(fixture.get(&old).await.unwrap() == vec![0; 128 << 10]);

    let fixture = Fixture::new(1, &[]).await;
    assert_eq!(fixture.offer_zeros("new").await.0.stored_bytes, Some(13));
    assert!(!fixture.offer_zeros(Change::ARTIFACT).await.1);
}

#[tokio::test]
async fn a_small_upload_that_unpacks_beyond_the_limit_is_refused_before_its_end() {
    let fixture = Fixture::new(1, &["--set=artifacts.bytes-per-file=1MiB"]).await;
    let start = Bytes::from([FRAME_HEADER, &ZEROS.repeat(70_000)].concat());
    let open = |_| stream::iter([Ok(start.clone())]).chain(stream::pending());
    let refused =
        fixture.client.artifacts().upload_compressed(&fixture.upload(Upload::cache, "deps"), open).await;
    assert_eq!(refused.unwrap_err().code(), "PAYLOAD_TOO_LARGE");
    fixture.until_files(1, 0).await;
}

#[tokio::test]
async fn equal_files_share_copies_that_outlive_the_first_file_and_a_node() {
    let (mut fixture, content) = (Fixture::new(3, &[]).await, random(300_000));
    let shards = join_all(["a", "b", "c", "d"].map(|key| fixture.cache(key, &content))).await;
    let file = fixture.put("dist", &content).await;
    until(|| async { ((1..=3).map(|node| fixture.files(node).len()).sum::<usize>() == 2).then_some(()) })
        .await;
    for cache in &shards {
        fixture.client.artifacts().delete_cache(&cache.id).await.unwrap();
    }
    fixture.orc(&["cluster", "remove", "node-3", "--yes", "--timeout=1m"]).await;
    fixture.nodes.pop();
    fixture.until_on(&file, &[1, 2]).await;
    assert!(fixture.get(&file).await.unwrap() == content);
    fixture.delete_run().await;
    fixture.until_files(1, 0).await;
    fixture.until_files(2, 0).await;
}

#[tokio::test]
async fn the_search_for_leaks_reads_compressed_copies() {
    let fixture = Fixture::new(1, &[]).await;
    let text = String::from_iter(random(450_000).iter().map(|byte| char::from(b'0' + byte % 75)));
    let copy = fixture.copy(1, &fixture.put("dist", &(text + leaks::SECRET).into()).await);
    assert!(leaks::in_bytes("the copy", &fs::read(&copy).unwrap()).is_empty());
    assert!(!leaks::in_path(&copy).is_empty());
    fs::remove_file(copy).unwrap();
}

#[tokio::test]
async fn an_upload_does_not_inherit_a_damaged_copy() {
    let (fixture, content) = (Fixture::new(1, &[]).await, random(1_000));
    damage(&fixture.copy(1, &fixture.put("first", &content).await), 100);
    assert!(fixture.get(&fixture.put("second", &content).await).await.unwrap() == content);
}

#[tokio::test]
async fn full_nodes_evict_unused_caches_before_they_refuse_an_artifact() {
    let fixture = Fixture::new(2, &["--set=artifacts.bytes-per-node=2MiB"]).await;
    for (key, length) in [("used", 600_000), ("older", 600_001), ("newer", 600_002)] {
        fixture.cache(key, &random(length)).await;
    }
    for _ in 0..3 {
        fixture.client.artifacts().find_cache(fixture.task_id(), "used", &[]).await.unwrap().unwrap();
    }
    let diagnosis = String::from_utf8(fixture.try_orc(&["doctor"]).await.stdout).unwrap();
    assert!(diagnosis.contains("node-2 has used at least 80 %"), "{diagnosis}");
    let events = fixture.api().read("/events?types=artifact.used").await.text;
    assert_eq!(events.matches("artifact.used").count(), 1, "{events}");
    for (length, kept) in [(800_000, &["used", "newer"][..]), (600_003, &["used"]), (600_004, &[])] {
        let file = fixture.put(&length.to_string(), &random(length)).await;
        assert!(fixture.get(&file).await.unwrap() == random(length));
        assert_eq!(fixture.cache_keys().await, kept);
    }
    let refused = fixture.send(&fixture.upload(Upload::artifact, "more"), &random(200_000)).await;
    assert_eq!(refused.unwrap_err().code(), "INSUFFICIENT_STORAGE");
}

#[tokio::test]
async fn an_upload_that_cannot_fit_leaves_most_caches() {
    let fixture = Fixture::new(1, &["--set=artifacts.bytes-per-node=4MiB"]).await;
    for length in 1_000_000..1_000_004 {
        fixture.cache(&length.to_string(), &random(length)).await;
    }
    let upload = fixture.upload(Upload::artifact, "image").at_least(16_000_000);
    let refused = fixture.send(&upload, &random(16_000_000)).await;
    assert_eq!(refused.unwrap_err().code(), "INSUFFICIENT_STORAGE");
    assert!(fixture.cache_keys().await.len() >= 2);
    fixture.send(&upload, &random(100_000).repeat(160).into()).await.unwrap();
}

#[tokio::test]
async fn an_expired_artifact_frees_its_space_and_is_not_reported_as_lost() {
    let fixture = Fixture::new(1, &["--set=artifacts.age=1s"]).await;
    let (file, api) = (fixture.put("dist", &random(10)).await, fixture.api());
    api.post(&format!("/runs/{}/terminate", fixture.run), "{}").await;
    ended(&api, &fixture.run).await;
    fixture.until_files(1, 0).await;
    assert!(fixture.get(&file).await.unwrap_err().to_string().contains("has expired"));
    assert!(fixture.orc(&["runs", "artifacts", &fixture.run]).await.contains("expired"));
    assert_eq!(api.read("/cluster/artifacts").await.ok(200)["lost"], 0);
}
