//! The HTTP gateway of a node: turns requests into commands and reads, and their outcomes into answers. It
//! owns routes, request limits, and streams.

pub mod access;
pub mod dashboard;
pub mod settings;

mod artifacts;
mod budgets;
mod cluster;
mod components;
mod events;
mod http;
mod issuer;
mod logs;
mod manual;
mod repos;
mod runs;
mod secrets;
mod state;
mod tasks;
mod workflows;

use std::{
    sync::{Arc, OnceLock},
    time::Instant,
};

use orc_actors::{CoordinatorHandle, HealthHandle, NodeStatus, StateManagerHandle};
use orc_domain::{Rules, Unavailable};
use orc_runtime::jobs::Jobs;
use orc_services::{
    Proposer, Services, access::AccessMonitor, artifacts::ArtifactStore, events::waiters::Waiters, health,
    manual::Manual, metrics, render, replica, repositories::Repositories, secrets::SecretStore,
    sign_in::SignIns, task_logs,
};
use tokio::sync::{Semaphore, watch as tokio_watch};

pub use crate::http::body::BodyLimits;
#[cfg(any(test, feature = "fuzzing"))]
pub use crate::http::json::read as read_body;
use crate::{
    health::{DiskSpace, Memory, Report},
    http::{budget::Budget, call::Consistency, guard::Guard, problem::Refusal, routes::Router},
    metrics::Metrics,
    replica::{Catalog, Cluster},
    runs::batch_work::Batches,
    settings::{Browsers, PublicUrl},
    task_logs::TaskLogs,
};

/// The parts of the gateway that a node uses directly, in addition to the handlers.
pub use http::{listen, starting};
pub use state::view::entry as state_entry;

/// The maximum memory for pending requests and large answers of all connections, in bytes.
const CALLS_BYTES_MAX: usize = 64 << 20;
/// The maximum memory for the stream buffers of all readers, in bytes.
const STREAMS_BYTES_MAX: usize = 32 << 20;
/// The maximum number of concurrent exports. Each export occupies a thread in the blocking pool, and Raft
/// depends on the same pool.
const EXPORTS_MAX: usize = 16;

/// The context of all handlers.
pub struct Gateway {
    /// The replicated state and the other nodes.
    pub cluster: Cluster,
    /// The stored workflows with their compiled definitions.
    pub catalog: Arc<Catalog>,
    pub metrics: Arc<Metrics>,
    pub logs: Arc<TaskLogs>,
    pub links: dashboard::Links,
    dashboard: dashboard::Files,
    manual: Manual,
    manual_search: orc_services::manual::Search,
    artifacts: Arc<ArtifactStore>,
    router: Router,
    guard: Guard,
    authorizer: access::authorize::Authorizer,
    limits: BodyLimits,
    /// Memory for requests and answers.
    calls: Arc<Budget>,
    /// Memory for stream buffers.
    streams: Arc<Budget>,
    event_texts: orc_services::events::SharedTexts,
    exports: Arc<Semaphore>,
    waiters: Waiters,
    task_signer: access::task::TaskSigner,
    pub secrets: Arc<SecretStore>,
    pub repositories: Arc<Repositories>,
    access: Arc<AccessMonitor>,
    sign_ins: Arc<SignIns>,
    batches: Batches,
    exports_traces: bool,
    holds_early_calls: bool,
    movable_clock: Option<cluster::time::MovableClock>,
    actors: OnceLock<Actors>,
    phase: tokio_watch::Sender<Phase>,
    started: Instant,
}

pub struct GatewaySettings {
    pub limits: BodyLimits,
    /// Origins and host names that the guard accepts.
    pub browsers: Browsers,
    pub public_url: PublicUrl,
    pub dashboard: dashboard::Files,
    pub manual: Manual,
    /// Whether the node sends spans to an OTLP receiver while it leads.
    pub exports_traces: bool,
    /// Whether calls wait until the node is ready, because its cluster may still be new.
    pub holds_early_calls: bool,
    /// Whether tests may move the time forward.
    pub has_movable_clock: bool,
}

/// The handles of the actors, which exist once the node has started.
pub struct Actors {
    pub proposer: Proposer,
    /// Manages sessions of components and delivers messages to them.
    pub coordinator: CoordinatorHandle,
    pub state_manager: StateManagerHandle,
    pub health: HealthHandle,
    /// The latest health checks of this node.
    pub reports: tokio_watch::Receiver<Arc<Report>>,
    /// Free space on this node's disk.
    pub room: tokio_watch::Receiver<DiskSpace>,
    pub memory: tokio_watch::Receiver<Memory>,
    /// The newest version of the rules that this node supports.
    pub rules: Rules,
    pub jobs: Jobs,
    /// The number of the last event for which this node, as the leader, has started runs and woken steps.
    pub followed_seq: Arc<std::sync::atomic::AtomicU64>,
}

/// The phases of a node's life, in order.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
pub enum Phase {
    /// The node is still catching up with the log.
    Starting,
    Ready,
    /// The node refuses new work, and ends streams and sessions.
    Draining,
    /// The node accepts no connections.
    Closed,
}

impl Gateway {
    /// A gateway that answers liveness checks and refuses all other calls until the node is ready.
    pub fn new(services: Services, settings: GatewaySettings) -> Arc<Gateway> {
        let Services { cluster, catalog, metrics, logs, artifacts, secrets, repositories, access, .. } =
            services;
        Arc::new(Gateway {
            links: dashboard::Links::new(settings.public_url, cluster.clone()),
            dashboard: settings.dashboard,
            manual: settings.manual,
            manual_search: Default::default(),
            cluster,
            metrics,
            logs,
            artifacts,
            router: Router::new(),
            authorizer: access::authorize::Authorizer::default(),
            guard: Guard::new(settings.browsers),
            limits: settings.limits,
            calls: Budget::new(CALLS_BYTES_MAX),
            streams: Budget::new(STREAMS_BYTES_MAX),
            event_texts: orc_services::events::SharedTexts::default(),
            exports: Arc::new(Semaphore::new(EXPORTS_MAX)),
            waiters: services.waiters,
            sign_ins: services.sign_ins,
            access,
            task_signer: access::task::TaskSigner::default(),
            catalog,
            secrets,
            repositories,
            batches: Batches::default(),
            exports_traces: settings.exports_traces,
            holds_early_calls: settings.holds_early_calls,
            movable_clock: settings.has_movable_clock.then(Default::default),
            actors: OnceLock::new(),
            phase: tokio_watch::Sender::new(Phase::Starting),
            started: Instant::now(),
        })
    }

    /// Makes the actors available to handlers, once they have started.
    pub fn set_actors(&self, actors: Actors) {
        if self.actors.set(actors).is_err() {
            tracing::warn!("the actors were started twice");
        }
    }

    /// Advances to a later phase. An attempt to enter an earlier phase has no effect.
    pub fn enter(&self, phase: Phase) {
        if phase == Phase::Ready {
            self.set_mode_known(true);
        }
        self.phase.send_if_modified(|now| {
            let later = phase > *now;
            *now = phase.max(*now);
            later
        });
    }

    pub fn phase(&self) -> Phase {
        *self.phase.borrow()
    }

    /// Completes when the node refuses new work.
    pub fn draining(&self) -> impl Future<Output = ()> + Send + 'static {
        self.reached(Phase::Draining)
    }

    /// Completes when the node accepts no more connections.
    pub fn closed(&self) -> impl Future<Output = ()> + Send + 'static {
        self.reached(Phase::Closed)
    }

    fn reached(&self, phase: Phase) -> impl Future<Output = ()> + Send + 'static {
        let mut phases = self.phase.subscribe();
        async move {
            // An error means that the gateway was dropped, which also ends the wait.
            let _ = phases.wait_for(|now| *now >= phase).await;
        }
    }

    /// Completes when this node has lost its contact with the leader for longer than an election takes. Every call that
    /// waits for a change must end then, because the change may happen without this node. A stale call goes on.
    fn isolated(&self, consistency: Consistency) -> impl Future<Output = ()> + Send + use<> {
        let mut isolation = self.cluster.replica().isolation();
        async move {
            if consistency == Consistency::Stale
                || isolation.wait_for(|is_isolated| *is_isolated).await.is_err()
            {
                std::future::pending().await
            }
        }
    }

    /// Status and pending work of the actors, once they have started.
    pub fn work(&self) -> Option<NodeStatus> {
        self.actors.get().map(|actors| actors.health.status())
    }

    /// The results of the latest health checks. The report is empty until the checks have run once.
    pub fn health(&self) -> Arc<Report> {
        self.actors.get().map(|actors| actors.reports.borrow().clone()).unwrap_or_default()
    }

    /// Free space on this node's disk, once the actors have started.
    pub fn room(&self) -> Option<DiskSpace> {
        self.actors.get().map(|actors| *actors.room.borrow())
    }

    /// Memory use of this node, once the actors have started.
    pub fn memory(&self) -> Option<Memory> {
        self.actors.get().map(|actors| *actors.memory.borrow())
    }

    fn actors(&self) -> Result<&Actors, Refusal> {
        if self.phase() >= Phase::Draining {
            return Err(Unavailable::ShuttingDown.into());
        }
        self.actors.get().ok_or_else(|| Unavailable::NoLeader.into())
    }
}
