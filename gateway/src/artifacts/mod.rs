//! The store for artifacts and caches. The replicated state lists the files. Their bytes are on the disks of
//! two nodes, or in an object store. See decision 029.

mod bucket;
pub(crate) mod census;
mod copies;
mod disk;
pub(crate) mod download;
mod error;
pub(crate) mod handover;
pub(crate) mod lists;
mod peer;
mod upkeep;
pub(crate) mod upload;
mod verify;
pub(crate) mod view;

use std::{io, path::Path, sync::Arc, time::Duration};

use orc_api::codes;
use orc_domain::{Artifact, ArtifactCommand, ArtifactId, ArtifactLimits, BadId, Command, State};
use orc_raft::error::ReadError;
use tokio::{
    sync::{Mutex, OwnedSemaphorePermit, Semaphore, watch},
    time::timeout,
};

use self::{bucket::Bucket, disk::Disk, handover::Handovers};
pub use self::{bucket::BucketAddress, upkeep::run};
use crate::{
    Gateway,
    health::DiskSpace,
    http::{call::Call, problem::Refusal},
    replica::Cluster,
};

/// The maximum number of concurrent uploads and downloads at one node. Each buffers about 2 MiB.
const TRANSFERS_MAX: usize = 64;
/// How long a transfer waits for its turn before the node refuses it.
const TURN_TIMEOUT: Duration = Duration::from_secs(5);
/// The maximum number of threads for disk access. Raft depends on the same thread pool.
const DISK_THREADS_MAX: usize = 8;

#[derive(Debug, Clone, PartialEq, Eq)]
pub struct ArtifactSettings {
    /// If set, new files go to this object store instead of the nodes' disks.
    pub bucket: Option<BucketAddress>,
    pub limits: ArtifactLimits,
    /// The maximum total size of the copies on this node.
    pub node_bytes: u64,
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
            node_bytes: 100 << 30,
            repair_after: Duration::from_secs(120),
            verify_interval: Duration::from_secs(24 * 3_600),
        }
    }
}

/// This node's part of the store.
pub struct ArtifactStore {
    settings: ArtifactSettings,
    disk: Arc<Disk>,
    bucket: Option<Bucket>,
    transfers: Arc<Semaphore>,
    disk_threads: Arc<Semaphore>,
    /// Held while this node gains or drops its copy of a finished file.
    repairing: Mutex<()>,
    handovers: Handovers,
}

impl ArtifactStore {
    /// Finds the copies in the data folder and removes partial files. The call blocks.
    pub fn open(
        data: &Path,
        settings: ArtifactSettings,
        room: watch::Receiver<DiskSpace>,
    ) -> io::Result<Self> {
        Ok(ArtifactStore {
            disk: Arc::new(Disk::open(data.join("artifacts"), settings.node_bytes, room)?),
            bucket: settings.bucket.as_ref().map(Bucket::open).transpose().map_err(io::Error::other)?,
            settings,
            transfers: Arc::new(Semaphore::new(TRANSFERS_MAX)),
            disk_threads: Arc::new(Semaphore::new(DISK_THREADS_MAX)),
            repairing: Mutex::new(()),
            handovers: Handovers::default(),
        })
    }

    /// The total size of the copies on this node, including the space reserved for uploads.
    pub(crate) fn disk_bytes(&self) -> u64 {
        self.disk.used()
    }

    /// Waits until a transfer may start. A transfer with large buffers counts as `weight` transfers.
    async fn turn(&self, weight: u32) -> Result<OwnedSemaphorePermit, Refusal> {
        let turn = timeout(TURN_TIMEOUT, self.transfers.clone().acquire_many_owned(weight)).await;
        turn.ok().and_then(Result::ok).ok_or_else(|| {
            Refusal::new(codes::OVERLOADED, "this node is transferring too many files")
                .hint("ask another node, or try again later")
                .retry_after(Duration::from_secs(1))
        })
    }
}

impl Cluster {
    /// Looks up a file whose upload has finished.
    pub(crate) async fn artifact(&self, id: ArtifactId) -> Result<Option<Arc<Artifact>>, ReadError> {
        let find = move |state: &State| {
            state.artifacts.share(&id).filter(|file| file.content.is_some() && state.wants_artifact(file))
        };
        self.replica().reader().inspect(find).await
    }
}

async fn inspect<T: Send + 'static>(
    gateway: &Gateway,
    read: impl FnOnce(&State) -> T + Send + 'static,
) -> Result<T, Refusal> {
    Ok(gateway.cluster.replica().reader().inspect(read).await?)
}

/// Proposes a command and waits until this node has applied it.
async fn propose(gateway: &Gateway, command: ArtifactCommand) -> Result<(), Refusal> {
    let outcome = gateway.propose(None, Command::Artifact(command)).await?;
    outcome.result?;
    gateway.cluster.wait_applied(outcome.rev).await.map_err(|late| Refusal::from(late).maybe_executed())
}

fn id_of(call: &Call) -> Result<ArtifactId, Refusal> {
    call.param("id")?
        .parse()
        .map_err(|error: BadId| Refusal::not_found(format!("there is no such file: {error}")))
}
