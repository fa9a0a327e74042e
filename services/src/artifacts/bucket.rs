//! Files in an S3 object store. Each cluster writes to, and deletes from, only its own folder. A cluster that
//! was restored from a backup therefore cannot harm the original cluster.

use std::{
    collections::BTreeSet,
    ops::Range,
    path::PathBuf,
    sync::{
        Arc,
        atomic::{AtomicUsize, Ordering},
    },
    time::Duration,
};

use bytes::Bytes;
use futures::{
    StreamExt, TryStreamExt,
    stream::{self, BoxStream},
};
use object_store::{
    ClientConfigKey, GetOptions, ObjectStore, ObjectStoreExt, PutPayload, RetryConfig,
    aws::{AmazonS3, AmazonS3Builder, AmazonS3ConfigKey},
    path::Path,
};
use orc_domain::{ArtifactId, NodeId};
use orc_internal::outside::{Health, times};
use parking_lot::Mutex;
use tokio::time::{sleep, timeout};
use uuid::Uuid;

use super::{
    ArtifactError,
    copies::Blocks,
    disk,
    error::{lost, s3_code},
    keys::KeyFile,
};

/// The number of blocks in one part of a multipart upload. S3 accepts up to 10,000 parts of 5 MiB or more.
const PART_BLOCKS: usize = 32;
const PARTS_IN_FLIGHT: usize = 2;
/// The time limit of a whole request.
const REQUEST_TIMEOUT: &str = "24h";
/// If the store is frozen, the worker must receive the error before it gives up on this node.
const ABORT_TIMEOUT: Duration = Duration::from_secs(10);
/// An upload buffers as much memory as this many transfers between nodes.
pub(super) const UPLOAD_WEIGHT: u32 = 12;

#[derive(Debug, Clone, PartialEq, Eq)]
pub struct BucketAddress {
    pub bucket: String,
    pub prefix: String,
    /// The URL of the server, if it is not AWS.
    pub endpoint: Option<String>,
    /// If set, no other source of credentials is used.
    pub credentials_file: Option<PathBuf>,
}

impl BucketAddress {
    /// Parses `s3://BUCKET` or `s3://BUCKET/PREFIX`.
    pub fn parse(
        url: &str,
        endpoint: Option<String>,
        credentials_file: Option<PathBuf>,
    ) -> Option<BucketAddress> {
        let rest = url.strip_prefix("s3://")?;
        let (bucket, prefix) = rest.split_once('/').unwrap_or((rest, ""));
        let is_name = bucket.bytes().all(|byte| byte.is_ascii_alphanumeric() || b"-._".contains(&byte));
        let prefix = Path::parse(prefix).ok()?.to_string();
        (is_name && !bucket.is_empty()).then(|| BucketAddress {
            bucket: bucket.to_owned(),
            prefix,
            endpoint,
            credentials_file,
        })
    }
}

pub(super) struct Bucket {
    store: AmazonS3,
    prefix: Path,
    /// The objects that this node has written or listed. The node deletes them once their rows are gone.
    pub(super) known: Mutex<BTreeSet<ArtifactId>>,
    /// The size of the largest failed write since the last check, up to one part. A deletion counts as 1.
    suspect_bytes: AtomicUsize,
}

impl Bucket {
    /// The `AWS_` variables supply what the address leaves open. Sends no request.
    pub(super) fn open(address: &BucketAddress) -> object_store::Result<Bucket> {
        let retry = RetryConfig { max_retries: 3, retry_timeout: times().pause_max, ..Default::default() };
        let mut builder = AmazonS3Builder::from_env().with_bucket_name(&address.bucket).with_retry(retry);
        // Some stores lack the call that deletes many objects.
        builder = builder.with_disable_bulk_delete(true);
        // A download lasts as long as its reader needs, so the usual time limit applies only to silence.
        let [total, silence] =
            [ClientConfigKey::Timeout, ClientConfigKey::ReadTimeout].map(AmazonS3ConfigKey::Client);
        let limit = builder.get_config_value(&silence).or_else(|| std::env::var("AWS_TIMEOUT").ok());
        let limit = limit.unwrap_or_else(|| format!("{}ms", times().answer.as_millis()));
        builder = builder.with_config(silence, limit).with_config(total, REQUEST_TIMEOUT);
        if let Some(endpoint) = &address.endpoint {
            // `AWS_ENDPOINT_URL_S3` would override `with_endpoint`.
            builder = builder
                .with_config(AmazonS3ConfigKey::S3Endpoint, endpoint)
                .with_allow_http(endpoint.starts_with("http://"));
        }
        if let Some(path) = &address.credentials_file {
            builder = builder.with_credentials(Arc::new(KeyFile::open(path)?));
        }
        Ok(Bucket {
            store: builder.build()?,
            prefix: Path::parse(&address.prefix)?,
            known: Mutex::default(),
            suspect_bytes: AtomicUsize::new(0),
        })
    }

    pub(super) async fn write(
        &self,
        cluster: Uuid,
        id: ArtifactId,
        blocks: Blocks<'_>,
    ) -> Result<(), ArtifactError> {
        let mut bytes = 0_usize;
        let content =
            blocks.map_ok(|block| disk::content(&block)).inspect_ok(|block| bytes += block.len()).boxed();
        let written = self.put(&self.path(cluster, id), content).await;
        // The object may exist even after an error.
        self.known.lock().insert(id);
        written.inspect_err(|error| self.suspect(error, bytes))
    }

    async fn put(&self, path: &Path, content: Blocks<'_>) -> Result<(), ArtifactError> {
        let parts = content.try_chunks(PART_BLOCKS);
        let mut parts = parts.map_ok(PutPayload::from_iter).map_err(|error| error.1).boxed();
        let first = parts.try_next().await?.unwrap_or_default();
        if first.content_length() < PART_BLOCKS * disk::BLOCK {
            self.store.put(path, first).await?;
            return Ok(());
        }
        let mut upload = self.store.put_multipart(path).await?;
        let parts = stream::iter([Ok(first)]).chain(parts).boxed();
        let sending = parts.try_for_each_concurrent(PARTS_IN_FLIGHT, |part| {
            let sent = upload.put_part(part);
            async { Ok(sent.await?) }
        });
        let result = match sending.await {
            Ok(()) => upload.complete().await.map(drop).map_err(ArtifactError::from),
            Err(error) => Err(error),
        };
        if result.is_err() && !matches!(timeout(ABORT_TIMEOUT, upload.abort()).await, Ok(Ok(()))) {
            tracing::warn!(%path, "the parts of a failed upload stay in the object store");
        }
        result
    }

    pub(super) async fn read(
        &self,
        cluster: Uuid,
        id: ArtifactId,
        range: Range<u64>,
    ) -> Result<BoxStream<'static, Result<Bytes, ArtifactError>>, ArtifactError> {
        match self.store.get_opts(&self.path(cluster, id), GetOptions::new().with_range(Some(range))).await {
            Ok(object) => Ok(object.into_stream().map_err(ArtifactError::from).boxed()),
            // A wrong bucket or a proxy answers 404 too.
            Err(error) if s3_code(&error.to_string()) == Some("NoSuchKey") => {
                Err(lost(id, "the object store does not have it"))
            }
            Err(error) => Err(error.into()),
        }
    }

    /// Adds all objects of the cluster to `known`.
    pub(super) async fn list(&self, cluster: Uuid) -> Result<(), ArtifactError> {
        let mut objects = self.store.list(Some(&self.folder(cluster)));
        while let Some(object) = objects.try_next().await? {
            let id = object.location.filename().and_then(|name| name.parse::<ArtifactId>().ok());
            self.known.lock().extend(id);
        }
        Ok(())
    }

    pub(super) async fn remove(&self, cluster: Uuid, id: ArtifactId) -> Result<(), ArtifactError> {
        // After a failure, the leader's next listing finds the object again.
        self.known.lock().remove(&id);
        self.delete(&self.path(cluster, id)).await.inspect_err(|error| self.suspect(error, 1))
    }

    async fn delete(&self, path: &Path) -> Result<(), ArtifactError> {
        match self.store.delete(path).await {
            Ok(()) | Err(object_store::Error::NotFound { .. }) => Ok(()),
            Err(error) => Err(error.into()),
        }
    }

    fn suspect(&self, error: &ArtifactError, bytes: usize) {
        let bytes = bytes.clamp(1, PART_BLOCKS * disk::BLOCK);
        if matches!(error, ArtifactError::Bucket(_))
            && self.suspect_bytes.fetch_max(bytes, Ordering::Relaxed) == 0
        {
            tracing::warn!(%error, "an object cannot be written or deleted");
        }
    }

    /// Only these checks decide the health, so that other requests cannot hide a store that refuses uploads.
    pub(super) async fn check_forever(&self, cluster: Uuid, node: NodeId, health: Health) {
        let (path, mut bytes) = (self.folder(cluster).join(format!("check-{}", node.0)), 1_usize);
        loop {
            bytes = bytes.max(self.suspect_bytes.swap(0, Ordering::Relaxed));
            let checked = timeout(times().answer, self.check(&path, bytes)).await;
            bytes = if matches!(checked, Ok(Ok(()))) { 0 } else { bytes.max(1) };
            match checked.unwrap_or_else(|_| Err(ArtifactError::Bucket("operation timed out".to_owned()))) {
                Ok(()) if health.succeeded() => tracing::info!("the object store works again"),
                Err(error) if health.failed(&error) => {
                    tracing::warn!(%error, "the object store does not work")
                }
                Ok(()) | Err(_) => {}
            }
            sleep(if health.is_failing() { times().pause_max / 2 } else { times().pause_max }).await;
        }
    }

    /// Writes cost more than reads, and a bucket may keep every version, so a healthy store is only read.
    /// After a failure, the store must first accept an object of `bytes`.
    async fn check(&self, path: &Path, bytes: usize) -> Result<(), ArtifactError> {
        if bytes > 0 {
            self.delete(path).await?;
            let zeros = Bytes::from(vec![0_u8; disk::BLOCK]);
            let blocks =
                (0..bytes).step_by(disk::BLOCK).map(move |at| Ok(zeros.slice(..disk::BLOCK.min(bytes - at))));
            self.put(path, stream::iter(blocks).boxed()).await?;
            self.store.put(path, PutPayload::from_static(b"ok\n")).await?;
        }
        self.store.get(path).await?.bytes().await?;
        Ok(())
    }

    fn folder(&self, cluster: Uuid) -> Path {
        self.prefix.clone().join(cluster.to_string())
    }

    fn path(&self, cluster: Uuid, id: ArtifactId) -> Path {
        self.folder(cluster).join(id.to_string())
    }
}
