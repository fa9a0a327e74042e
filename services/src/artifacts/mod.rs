//! The store for artifacts and caches. The replicated state lists the files. Their bytes are on the disks of
//! two nodes, or in an object store. See decisions 029 and 108.

pub mod backup;
mod bucket;
mod census;
pub mod checkpoints;
mod codec;
mod copies;
mod disk;
mod download;
mod error;
mod eviction;
pub mod handover;
mod hash;
mod incoming;
mod keys;
mod peer;
mod upkeep;
mod upload;
mod verify;
pub mod view;

use std::{io, path::Path, sync::Arc, time::Duration};

use orc_domain::{
    Artifact, ArtifactCommand, ArtifactId, ArtifactLimits, Command, RuleChange, State, Unavailable,
};
use orc_raft::error::ReadError;
use tokio::{
    sync::{Mutex, OwnedSemaphorePermit, Semaphore, watch},
    time::timeout,
};

use self::{bucket::Bucket, disk::Disk, handover::Handovers};
pub use self::{bucket::BucketAddress, error::ArtifactError, incoming::Content, upkeep::run};
use crate::{Proposer, health::DiskSpace, metrics::Metrics, replica::Cluster};

/// The maximum number of concurrent uploads and downloads at one node. Each takes up to 7 MiB, half of it for zstd.
const TRANSFERS_MAX: usize = 64;
/// How long a transfer waits for its turn before the node refuses it.
const TURN_TIMEOUT: Duration = Duration::from_secs(5);
/// The maximum number of threads for disk access and zstd. Raft depends on the same thread pool.
const DISK_THREADS_MAX: usize = 8;

#[derive(Debug, Clone, PartialEq, Eq)]
pub struct ArtifactSettings {
    /// If set, new files go to this object store instead of the nodes' disks.
    pub bucket: Option<BucketAddress>,
    pub limits: ArtifactLimits,
    /// The maximum total size of the copies on this node. `None` selects a default that fits the size of the disk.
    pub node_bytes: Option<u64>,
    /// If set, the artifacts of ended runs expire at this age.
    pub age_max: Option<Duration>,
    /// The copies on a node are replaced after the node has been silent for this long.
    pub repair_after: Duration,
    /// The pause between two background checks of all copies on this node.
    pub verify_interval: Duration,
}

impl Default for ArtifactSettings {
    fn default() -> Self {
        let limits = ArtifactLimits { file: 5 << 30, run: 20 << 30, caches: 10 << 30 };
        ArtifactSettings {
            bucket: None,
            limits,
            node_bytes: None,
            age_max: None,
            repair_after: Duration::from_secs(120),
            verify_interval: Duration::from_secs(24 * 3_600),
        }
    }
}

/// This node's part of the store.
pub struct ArtifactStore {
    settings: ArtifactSettings,
    cluster: Cluster,
    metrics: Arc<Metrics>,
    /// An error before the actors have started, and once the node is shutting down.
    proposer: watch::Sender<Result<Proposer, Unavailable>>,
    disk: Arc<Disk>,
    bucket: Option<Bucket>,
    transfers: Arc<Semaphore>,
    disk_threads: Arc<Semaphore>,
    /// Held while this node gains or drops its copy of a finished file.
    repairing: Mutex<()>,
    /// Held while this node evicts caches.
    evicting: Mutex<()>,
    handovers: Handovers,
}

impl ArtifactStore {
    /// Finds the copies in the data folder and removes partial files. The call blocks.
    pub fn open(
        data: &Path,
        settings: ArtifactSettings,
        room: watch::Receiver<DiskSpace>,
        cluster: Cluster,
        metrics: Arc<Metrics>,
    ) -> io::Result<Arc<Self>> {
        Ok(Arc::new(ArtifactStore {
            disk: Arc::new(Disk::open(data.join("artifacts"), settings.node_bytes, room)?),
            bucket: settings.bucket.as_ref().map(Bucket::open).transpose().map_err(io::Error::other)?,
            settings,
            cluster,
            metrics,
            proposer: watch::Sender::new(Err(Unavailable::NoLeader)),
            transfers: Arc::new(Semaphore::new(TRANSFERS_MAX)),
            disk_threads: Arc::new(Semaphore::new(DISK_THREADS_MAX)),
            repairing: Mutex::new(()),
            evicting: Mutex::new(()),
            handovers: Handovers::default(),
        }))
    }

    /// Lets the store record uploads and repairs.
    pub fn start(&self, proposer: Proposer) {
        self.proposer.send_modify(|slot| *slot = Ok(proposer));
    }

    /// Ends all uploads, downloads and handovers.
    pub fn drain(&self) {
        self.proposer.send_modify(|slot| *slot = Err(Unavailable::ShuttingDown));
    }

    /// The total size of the copies on this node, including the space reserved for uploads.
    pub fn disk_bytes(&self) -> u64 {
        self.disk.used()
    }

    /// Whether the rules have compressed blobs, and the commands for eviction and expiry.
    pub fn compresses(&self) -> bool {
        self.cluster.rules().has(RuleChange::FilesAreCompressed)
    }

    /// Waits until a transfer may start. A transfer with large buffers counts as `weight` transfers.
    async fn turn(&self, weight: u32) -> Result<OwnedSemaphorePermit, ArtifactError> {
        let turn = timeout(TURN_TIMEOUT, self.transfers.clone().acquire_many_owned(weight)).await;
        turn.ok().and_then(Result::ok).ok_or(ArtifactError::Busy)
    }

    /// Proposes a command and waits until this node has applied it.
    pub(crate) async fn propose(&self, command: ArtifactCommand) -> Result<(), ArtifactError> {
        let proposer = self.proposer.borrow().clone()?;
        let outcome = proposer.propose(Command::Artifact(command)).await?;
        outcome.result?;
        let applied = self.cluster.wait_applied(outcome.rev).await;
        applied.map_err(|late| ArtifactError::from(late).maybe_executed())
    }

    fn draining(&self) -> impl Future<Output = ()> + Send + use<> {
        let mut proposer = self.proposer.subscribe();
        async move { drop(proposer.wait_for(|slot| matches!(slot, Err(Unavailable::ShuttingDown))).await) }
    }
}

impl Cluster {
    /// Looks up a file whose upload has finished.
    pub async fn artifact(&self, id: ArtifactId) -> Result<Option<Arc<Artifact>>, ReadError> {
        let find = move |state: &State| {
            state.artifacts.share(&id).filter(|file| file.content.is_some() && state.wants_artifact(file))
        };
        self.inspect(find).await
    }

    /// Looks up any finished file that keeps a blob in use.
    async fn file_of_blob(&self, blob: ArtifactId) -> Result<Option<Arc<Artifact>>, ReadError> {
        let find = move |state: &State| {
            let file = state
                .files_of_blob(blob)
                .find(|file| file.content.is_some() && state.wants_artifact(file))?;
            state.artifacts.share(&file.id())
        };
        self.inspect(find).await
    }
}
