//! Runs one node: starts the replica, HTTP and the actors, waits until they are ready, and stops them in
//! reverse order.

mod backups;
mod banner;
mod bootstrap;
mod certificates;
#[cfg(feature = "integrations")]
mod commit_holders;
mod error;
#[cfg(feature = "integrations")]
mod exporters;
mod file_limit;
mod founding;
#[cfg(feature = "integrations")]
mod git_hosts;
mod jobs;
#[cfg(feature = "integrations")]
mod kept_commits;
mod keys;
#[cfg(feature = "integrations")]
mod notifications;
mod replica_adapter;
#[cfg(feature = "integrations")]
mod repository_copies;
mod service_manager;
mod statuses;

use std::{
    future::Future,
    net::SocketAddr,
    path::{Path, PathBuf},
    sync::Arc,
    time::Duration,
};

use orc_actors::{Handles, Options, Orchestrator, ReplyListener};
use orc_domain::{AccessMode, ClusterConfig};
use orc_gateway::{
    Actors, BodyLimits, Gateway, GatewaySettings, Phase,
    dashboard::Files,
    listen::{self, Encryption},
    settings::PublicUrl,
    starting,
};
use orc_internal::{git_host::GitHosts, sign_in::Providers};
use orc_raft::identity::Identity;
use orc_raft::phases::Phases;
use orc_raft::replica::{Limits, Mode, Replica, ReplicaOptions, StartFailure, Timings};
use orc_runtime::{DedicatedRuntime, jobs::Jobs, net::TcpListener};
use orc_services::{
    Proposer, Services,
    access::AccessMonitor,
    artifacts::ArtifactStore,
    health::{DiskSpace, Stage, follow_memory, watch_disk_space},
    manual::Manual,
    metrics::Metrics,
    peers::Responder,
    replica::{Catalog, Cluster},
    repositories::Repositories,
    secrets::SecretStore,
    settings::Secrets,
    sign_in::SignIns,
    task_logs::{self, LogStore, TaskLogs},
};
use tokio::{
    sync::watch,
    task::JoinHandle,
    time::{sleep, timeout},
};
use tracing::{info, warn};

pub(crate) use certificates::Certificates;
pub use error::ServerError;

use crate::config::{ServerConfig, Start};
use crate::health::Monitor;
use keys::LocalKey;
use replica_adapter::ReplicaAdapter;

/// How long a stopping node waits for open connections after its pending writes are answered. A stalled
/// client must not use up the 10 s that `docker stop` allows.
const DRAIN_WITHIN: Duration = Duration::from_secs(5);
/// How often to check whether the node is ready.
const READY_POLL_INTERVAL: Duration = Duration::from_millis(20);
/// How long a new node may delay its first line to learn the cluster's access mode.
const ANNOUNCE_WITHIN: Duration = Duration::from_secs(5);

/// Runs a node until `shutdown` completes, then stops it gracefully.
pub async fn run(
    config: ServerConfig,
    secrets: Secrets,
    shutdown: impl Future<Output = ()> + Send,
) -> Result<(), ServerError> {
    run_with_hosts(config, secrets, Hosts::default(), shutdown).await
}

/// Replacements for the clients of other systems.
#[doc(hidden)]
#[derive(Clone, Default)]
pub struct Hosts {
    pub git: Option<Arc<dyn GitHosts>>,
    pub sign_in: Option<Arc<dyn Providers>>,
}

/// Like [`run`], for the simulation.
#[doc(hidden)]
pub async fn run_with_hosts(
    config: ServerConfig,
    secrets: Secrets,
    hosts: Hosts,
    shutdown: impl Future<Output = ()> + Send,
) -> Result<(), ServerError> {
    // On its own thread, consensus needs few wake-ups, and a busy gateway cannot delay its heartbeats.
    let consensus = DedicatedRuntime::start("orc-raft").map_err(consensus_failed)?;
    let ended = Box::pin(run_with(&consensus, config, secrets, hosts, shutdown)).await;
    consensus.stop().await;
    ended
}

fn consensus_failed(error: impl std::error::Error) -> ServerError {
    ServerError::Replica(StartFailure::Raft(error.to_string()))
}

async fn run_with(
    consensus: &DedicatedRuntime,
    mut config: ServerConfig,
    secrets: Secrets,
    hosts: Hosts,
    shutdown: impl Future<Output = ()> + Send,
) -> Result<(), ServerError> {
    let mut shutdown = std::pin::pin!(shutdown);
    let phases = Phases::begin();
    config.limits = file_limit::fit(config.limits, orc_runtime::raise_file_limit());
    // Bind the socket first. If the address is in use, the node then fails before it writes to disk.
    let (socket, bound) = bind(config.listen).await?;
    let http_addr = orc_runtime::net::with_bound_port(&config.advertise_http, bound);
    let identity = Identity::read(&config.data_dir);
    let is_first_start = matches!(identity, Ok(None));
    founding::adopt_stored_id(&mut config, identity.ok().flatten());
    backups::remove_unfinished(&config.data_dir, config.node_id).await;
    let jobs = Jobs::default();
    let room = watch_disk_space(&jobs, config.data_dir.clone(), config.disk).await;
    check_disk_space(&config.data_dir, *room.borrow())?;
    let mut disk_full = std::pin::pin!(disk_full(config.data_dir.clone(), room.clone()));
    let (header_timeout, browsers) = (config.limits.header_timeout, config.browsers.clone());
    let answer_probes = |encryption| starting::run(&socket, header_timeout, browsers.clone(), encryption);
    let trust = tokio::select! {
        opened = keys::open_cluster_key(&config, is_first_start) => opened?,
        // Only an invitation can take long. Other nodes let HTTPS clients wait for the certificate.
        never = answer_probes(&Encryption::Unavailable), if is_first_start && config.access.invite.is_some() => {
            match never {}
        }
        () = &mut shutdown => return Ok(()),
    };
    let certificates = Certificates::open(&config, trust.as_ref()).await?;
    let encryption = certificates::encryption(&config, certificates.as_deref());
    let asks_peers = is_first_start && config.founding.expected_count.is_some();
    let awaits_majority = tokio::select! {
        decided = founding::decide(&mut config, is_first_start, trust.clone(), &jobs) => decided?,
        // Other nodes decide at once, and must not drop a connection here.
        never = answer_probes(&encryption), if asks_peers => match never {},
        () = &mut shutdown => return Ok(()),
    };
    let pending_mode = bootstrap::pending_mode(&config, is_first_start).await?;
    bootstrap::check_key(pending_mode, trust.is_some())?;
    let mut options = replica_options(&config, http_addr.clone(), room.clone());
    (options.jobs, options.phases) = (jobs.clone(), phases.clone());
    (options.trust, options.founds_with_access) = (trust, pending_mode == Some(AccessMode::On));
    let replica = tokio::select! {
        started = consensus.run(Replica::start(options)) => started.map_err(consensus_failed)?.map_err(ServerError::Replica)?,
        never = answer_probes(&encryption) => match never {},
        full = &mut disk_full => return Err(full),
        () = &mut shutdown => return Ok(()),
    };
    let services =
        open_services(&config, secrets, hosts, replica.clone(), room.clone(), jobs.clone()).await?;
    let excluded = replica.excluded();
    let public_url =
        config.public_url.clone().unwrap_or_else(|| PublicUrl::of_node(&http_addr, encryption.is_offered()));
    let is_founder = pending_mode.is_some() || (is_first_start && config.start == Start::Bootstrap);
    let holds_early_calls = is_founder || awaits_majority;
    let parts = Parts { services, socket, room, certificates, public_url, jobs, holds_early_calls };
    let node = Node::start(&config, parts)?;
    phases.end("services");
    let url = format!("{}://{http_addr}", if encryption.is_offered() { "https" } else { "http" });
    let ready = async {
        node.announce(&config, is_first_start, bound, &url).await?;
        node.become_ready(&config, is_first_start, pending_mode, awaits_majority, &phases).await?;
        banner::show_dashboard(&config, &node.gateway.links.dashboard());
        banner::describe_access(&config, &node.gateway.cluster, &url);
        Ok(())
    };
    let ended = tokio::select! {
        Err(error) = service_manager::report_start(ready) => Err(error),
        never = service_manager::answer_watchdog(consensus) => match never {},
        full = disk_full => Err(full),
        why = excluded => Err(ServerError::Excluded(why)),
        () = &mut shutdown => Ok(()),
    };
    node.stop().await;
    ended
}

/// Also returns the address with the port that the system has chosen.
async fn bind(address: SocketAddr) -> Result<(TcpListener, SocketAddr), ServerError> {
    let socket = listen::bind(address).await.map_err(|source| ServerError::Listen { address, source })?;
    let bound = socket.local_addr().unwrap_or(address);
    Ok((socket, bound))
}

/// Works with a file on a blocking thread. An error names the file.
async fn with_file<T: Send + 'static>(
    path: &Path,
    work: impl FnOnce(&Path) -> std::io::Result<T> + Send + 'static,
) -> Result<T, ServerError> {
    let owned = path.to_owned();
    blocking_io(move || work(&owned))
        .await
        .map_err(|error| ServerError::File { path: path.to_owned(), error })
}

async fn blocking_io<T: Send + 'static>(
    work: impl FnOnce() -> std::io::Result<T> + Send + 'static,
) -> std::io::Result<T> {
    orc_runtime::blocking(work).await.map_err(std::io::Error::other)?
}

/// Fails if the disk is full, because the next write would terminate the process.
fn check_disk_space(folder: &Path, room: DiskSpace) -> Result<(), ServerError> {
    match room.stage() {
        Stage::Plenty | Stage::Low => Ok(()),
        Stage::Out => Err(ServerError::DiskFull { folder: folder.to_owned(), room }),
    }
}

/// Completes when the disk is full.
async fn disk_full(folder: PathBuf, mut room: watch::Receiver<DiskSpace>) -> ServerError {
    while room.changed().await.is_ok() {
        if let Err(full) = check_disk_space(&folder, *room.borrow_and_update()) {
            return full;
        }
    }
    std::future::pending().await
}

async fn open_services(
    config: &ServerConfig,
    secrets: Secrets,
    hosts: Hosts,
    replica: Replica,
    room: watch::Receiver<DiskSpace>,
    jobs: Jobs,
) -> Result<Services, ServerError> {
    let (cluster, catalog) = (Cluster::new(replica.clone()), Catalog::new(replica));
    let metrics = Arc::new(Metrics::new(config.data_dir.clone()));
    // The stores open on blocking threads, since an old folder may have many files.
    let (folder, limits) = (task_logs::folder(&config.data_dir), config.task_logs);
    let failed = |source| ServerError::Logs { folder: task_logs::folder(&config.data_dir), source };
    #[cfg(feature = "integrations")]
    let hosts = Hosts {
        git: hosts.git,
        sign_in: hosts.sign_in.or_else(|| Some(Arc::new(orc_integrations::sign_in::OAuth::default()))),
    };
    let repositories = match hosts.git {
        #[cfg(feature = "integrations")]
        None => git_hosts::open(config, &cluster, &jobs),
        git => Repositories::new(cluster.clone(), git),
    };
    let logs = blocking_io(move || LogStore::open(folder, limits, &jobs)).await.map_err(failed)?;
    let open_artifacts = {
        let (folder, settings) = (config.data_dir.clone(), config.artifacts.clone());
        let (cluster, metrics) = (cluster.clone(), metrics.clone());
        move || ArtifactStore::open(&folder, settings, room, cluster, metrics)
    };
    let artifacts = blocking_io(open_artifacts).await.map_err(ServerError::Artifacts)?;
    let logs = TaskLogs::new(logs, cluster.clone(), artifacts.clone());
    let secrets = Arc::new(SecretStore::new(secrets, cluster.clone(), catalog.clone()));
    let (access, waiters) = (Arc::new(AccessMonitor::new(cluster.clone())), Default::default());
    let sign_ins = SignIns::new(cluster.clone(), hosts.sign_in);
    Ok(Services {
        cluster,
        catalog,
        metrics,
        logs,
        artifacts,
        secrets,
        repositories,
        access,
        sign_ins,
        waiters,
    })
}

fn replica_options(
    config: &ServerConfig,
    http_addr: String,
    room: watch::Receiver<DiskSpace>,
) -> ReplicaOptions {
    let mode = match &config.start {
        Start::Bootstrap => Mode::Bootstrap,
        Start::Join(addresses) => Mode::Join(addresses.clone()),
        Start::Existing => Mode::Restart,
    };
    let mut options = ReplicaOptions::new(config.node_id, config.data_dir.clone(), mode);
    options.peer_listen = config.peer_listen;
    options.peer_advertise = Some(config.advertise_peer.clone());
    options.http_addr = http_addr;
    let space = room.clone();
    options.disk_is_low = Arc::new(move || space.borrow().stage() == Stage::Low);
    options.disk_room = Arc::new(move || {
        let room = *room.borrow();
        room.is_known().then(|| room.free.saturating_sub(room.out))
    });
    options.timings = Timings {
        heartbeat: config.raft.heartbeat,
        election_min: config.raft.election_min,
        election_max: config.raft.election_max,
        verify_interval: config.verify_interval,
        ..Timings::default()
    };
    options.limits = Limits {
        snapshot_every: config.snapshot.every_entries,
        snapshot_every_bytes: config.snapshot.every_bytes,
        entries_retained: config.snapshot.keep_entries,
        bytes_retained: config.snapshot.keep_bytes,
        event_retention: config.events,
        ..Limits::default()
    };
    options
}

fn gateway_settings(
    config: &ServerConfig,
    public_url: PublicUrl,
    holds_early_calls: bool,
) -> GatewaySettings {
    let limits = BodyLimits {
        length_max: config.limits.body,
        total_max: config.limits.body_timeout,
        ..BodyLimits::default()
    };
    let dashboard = config.ui_dir.clone().map_or_else(|| Files::embedded(orc_ui::FILES), Files::in_folder);
    #[cfg(feature = "integrations")]
    let exports_traces = config.otlp.is_some();
    #[cfg(not(feature = "integrations"))]
    let exports_traces = false;
    let (browsers, manual) = (config.browsers.clone(), Manual(orc_ui::MANUAL));
    let has_movable_clock = config.has_movable_clock;
    GatewaySettings {
        limits,
        browsers,
        public_url,
        dashboard,
        manual,
        exports_traces,
        holds_early_calls,
        has_movable_clock,
    }
}

/// The parts of a node that are prepared before its gateway exists.
struct Parts {
    services: Services,
    socket: TcpListener,
    room: watch::Receiver<DiskSpace>,
    certificates: Option<Arc<Certificates>>,
    public_url: PublicUrl,
    jobs: Jobs,
    holds_early_calls: bool,
}

struct Node {
    gateway: Arc<Gateway>,
    responder: Arc<Responder>,
    handles: Handles,
    monitor: Arc<Monitor>,
    http: JoinHandle<()>,
    jobs: Jobs,
}

impl Node {
    fn start(config: &ServerConfig, parts: Parts) -> Result<Node, ServerError> {
        let Parts { services, socket, room, certificates, public_url, jobs, holds_early_calls } = parts;
        let gateway = Gateway::new(services.clone(), gateway_settings(config, public_url, holds_early_calls));
        // Access may have been switched on while this node was away. That is impossible without a key.
        gateway.set_mode_known(services.cluster.replica().trust().is_none());
        let connections = listen::ConnectionSettings {
            total_max: config.limits.connections,
            per_peer_max: config.limits.connections_per_peer,
            header_timeout: config.limits.header_timeout,
            write_timeout: config.limits.write_timeout,
            idle_timeout: config.limits.idle_timeout,
            trusted_proxies: config.trusted_proxies.clone(),
            encryption: certificates::encryption(config, certificates.as_deref()),
        };
        jobs::start_before_http(&jobs, &services, certificates.clone());
        let http = tokio::spawn(listen::run(socket, gateway.clone(), connections, jobs.clone()));
        let replica_adapter = ReplicaAdapter::new(&services, gateway.links.clone());
        let metrics = services.metrics.clone();
        let replied = ReplyListener::new(move |component, took| metrics.replied(component, took));
        let options = Options { replied, ..Options::new(tokio::runtime::Handle::current()) };
        let handles = Orchestrator::start(replica_adapter.clone(), replica_adapter.clone(), options)
            .map_err(ServerError::Actors)?;
        let proposer = Proposer { handle: handles.proposer.clone(), metrics: services.metrics.clone() };
        let responder = Arc::new(Responder {
            services: services.clone(),
            proposer: proposer.clone(),
            coordinator: handles.coordinator.clone(),
            room: room.clone(),
            rules: config.rules,
        });
        responder.serve();
        services.artifacts.start(proposer.clone());
        let memory = follow_memory(&jobs, config.memory_max);
        let monitor = Monitor::new(
            config,
            gateway.cluster.clone(),
            handles.health.clone(),
            memory.clone(),
            certificates,
            jobs.clone(),
        );
        gateway.set_actors(Actors {
            proposer: proposer.clone(),
            coordinator: handles.coordinator.clone(),
            state_manager: handles.state_manager.clone(),
            health: handles.health.clone(),
            reports: monitor.reports(),
            room: room.clone(),
            memory,
            rules: config.rules,
            jobs: jobs.clone(),
            followed_seq: handles.followed_seq.clone(),
        });
        handles.start_jobs(&jobs, replica_adapter.clone(), replica_adapter);
        jobs::start_after_actors(&jobs, &services, &proposer, &handles.coordinator, &config.data_dir, room);
        jobs::start_replacement(&jobs, &services, &proposer, config.founding.replace_after);
        statuses::start(&jobs, &gateway, &proposer);
        #[cfg(feature = "integrations")]
        notifications::start(&jobs, &gateway, &proposer);
        jobs.spawn("health", monitor.clone(), move |monitor| monitor.run(proposer.handle.clone()));
        #[cfg(feature = "integrations")]
        exporters::start(&jobs, config, &gateway, &monitor);
        Ok(Node { gateway, responder, handles, monitor, http, jobs })
    }

    /// Writes the local key, and then prints the node's addresses.
    async fn announce(
        &self,
        config: &ServerConfig,
        is_first_start: bool,
        bound: SocketAddr,
        url: &str,
    ) -> Result<(), ServerError> {
        let cluster = &self.gateway.cluster;
        let local_key = LocalKey::new(config, bound, url.to_owned(), self.gateway.create_local_key());
        local_key.publish(cluster.replica().trust(), &self.jobs).await?;
        let offers_https = url.starts_with("https:");
        let expects_access = config.access.mode == AccessMode::On || config.access.invite.is_some();
        if offers_https && is_first_start && !expects_access {
            timeout(ANNOUNCE_WITHIN, self.catch_up()).await.ok();
        }
        // Scripts read this line, so a key alone does not change the scheme of an open cluster.
        let is_secured = expects_access || cluster.access_mode() == AccessMode::On;
        let scheme = if is_secured && offers_https { "https" } else { "http" };
        banner::announce(config, cluster.replica(), &format!("{scheme}://{bound}"));
        Ok(())
    }

    async fn catch_up(&self) {
        while let Err(reason) = self.gateway.cluster.replica().ready() {
            tracing::trace!(%reason, "not ready yet");
            sleep(READY_POLL_INTERVAL).await;
        }
    }

    /// Waits until the node has caught up, and then starts accepting requests. A new cluster is set up before
    /// the first request.
    async fn become_ready(
        &self,
        config: &ServerConfig,
        is_first_start: bool,
        pending_mode: Option<AccessMode>,
        awaits_majority: bool,
        phases: &Phases,
    ) -> Result<(), ServerError> {
        self.catch_up().await;
        phases.end("catch_up");
        if config.start == Start::Bootstrap {
            bootstrap::set_up(&self.gateway.cluster, &self.handles.proposer, config, is_first_start).await?;
        }
        if let Some(mode) = pending_mode {
            bootstrap::set_mode(&self.gateway.cluster, &self.handles.proposer, config, mode).await?;
        }
        if awaits_majority {
            founding::await_majority(config, &self.gateway.cluster).await?;
        }
        if ![ClusterConfig::default(), (*self.gateway.cluster.config()).clone()].contains(&config.cluster) {
            warn!(
                "the cluster keeps its own settings: --preset and --set cluster.* apply only to a new cluster; \
                 `orc cluster config --set` changes them"
            );
        }
        self.monitor.check().await;
        phases.end("checks");
        self.responder.services.metrics.record_start(phases);
        self.gateway.enter(Phase::Ready);
        info!(node = %config.node_id, %phases, "ready");
        Ok(())
    }

    /// Refuses new work, ends sessions, transfers leadership, completes pending requests, then stops.
    async fn stop(self) {
        let Node { gateway, responder, handles, http, jobs, .. } = self;
        info!("shutting down");
        let phases = Phases::begin();
        service_manager::report_stop();
        gateway.enter(Phase::Draining);
        gateway.logs.hand_over().await;
        phases.end("task_logs");
        responder.services.artifacts.drain();
        handles.shutdown().await;
        phases.end("sessions");
        gateway.enter(Phase::Closed);
        gateway.cluster.replica().shutdown_timed(&phases).await;
        if timeout(DRAIN_WITHIN, http).await.is_err() {
            warn!("requests were still in progress: closing their connections");
        }
        jobs.stop();
        gateway.logs.local.flush().await;
        phases.end("requests");
        info!(%phases, "stopped");
    }
}
