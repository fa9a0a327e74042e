//! Starts a node by setting up its identity, storage, consensus, peer port, membership and background tasks.

use std::{
    collections::BTreeMap,
    sync::{
        Arc,
        atomic::{AtomicBool, AtomicUsize, Ordering},
    },
    time::Duration,
};

use openraft::error::Fatal as RaftFatal;
use orc_runtime::{
    SIMULATED,
    net::{TcpListener, with_bound_port},
    tls::KeySource,
};
use parking_lot::Mutex;
use tokio::{
    sync::watch,
    task::JoinSet,
    time::{Instant, sleep},
};
use uuid::Uuid;

use super::{
    BackgroundTasks, Inner, Leadership, Mode, Replica, ReplicaOptions, StartFailure,
    core::{Core, LeaderRoute},
    dispatch::Dispatcher,
    exclusion::{Checks, check_marker},
    forwarding, isolation, join, keys,
    leadership::{Observer, TIME_REQUEST_TIMEOUT},
    options::raft_config,
    reclaim::Reclaimer,
    service::{NodeService, PeerService},
    snapshots::make_snapshots,
    tls_policy,
};
use crate::{
    batcher::Batcher,
    clock::Clock,
    election::Elections,
    error::{Fatal, FatalHandler},
    gate::Gate,
    identity::Identity,
    membership::Members,
    network::Network,
    promises::Promises,
    reads::{SharedRead, prove_leadership},
    store::{self, OpenOptions, Opened, guard::essential},
    ticker::CLOCK_READ_INTERVAL,
    transport::{
        Local, Peers, Security, Server,
        message::{Request, Response},
    },
    types::{Member, Raft},
};

/// How long a busy follower may wait for further entries to apply together with a committed one.
const APPLY_DELAY_MAX: Duration = Duration::from_millis(20);
const CATCH_UP_PAUSE: Duration = Duration::from_millis(100);

pub(super) async fn start(options: ReplicaOptions) -> Result<Replica, StartFailure> {
    check_marker(&options.data_dir)?;
    let is_new = Identity::read(&options.data_dir)?.is_none();
    let replica = assemble(&options, tls_policy::initial(&options, is_new)).await?;
    options.phases.end("replay");
    if let Err(failure) = take_part(&replica.inner, &options, is_new).await {
        replica.shutdown().await;
        return Err(failure);
    }
    options.phases.end("membership");
    Ok(replica)
}

/// Returns a node that answers its peers' survey requests, but does not vote or accept log entries yet.
async fn assemble(options: &ReplicaOptions, security: Security) -> Result<Replica, StartFailure> {
    let config = raft_config(&options.timings, &options.limits)?;
    let listen = |source| StartFailure::Listen { address: options.peer_listen, source };
    let listener = TcpListener::bind(options.peer_listen).await.map_err(listen)?;
    let address = listener.local_addr().map_err(listen)?;
    let opened = open(options, &security).await?;
    tls_policy::load(&security, &opened.reader, &options.data_dir)?;
    let Identity { cluster_id, node_id, incarnation, .. } = opened.identity;
    let local = Local { node: node_id, incarnation, cluster: Some(cluster_id) };
    let peer_addr = with_bound_port(options.peer_advertise.as_ref().unwrap_or(&address.to_string()), address);
    let me = Member { peer_addr, http_addr: options.http_addr.clone(), incarnation };

    let peers = Peers::with_jobs(local, security.clone(), options.jobs.clone());
    let (gate, promises, log) = (Gate::new(), Promises::default(), opened.log.clone());
    let batcher = Arc::new(Batcher::new(options.limits.batch.clone()));
    let network = Network {
        peers: peers.clone(),
        gate: gate.clone(),
        log: log.clone(),
        batcher: batcher.clone(),
        fatal: options.fatal.clone(),
        promises: promises.clone(),
        heartbeat: options.timings.heartbeat,
    };
    let raft = Raft::new(node_id, config, network, opened.log, opened.machine).await;
    let raft = raft.map_err(|error| StartFailure::Raft(error.to_string()))?;
    let (mut tasks, jobs) = (JoinSet::new(), &options.jobs);
    let (observed, leadership) = watch::channel(Leadership::default());
    let clock = Arc::new(Clock::new(opened.reader.clone()));
    let core = Arc::new(Core {
        node: options.node,
        me,
        members: Members::new(raft.clone(), peers.clone(), opened.reader.clone(), gate.clone()),
        elections: Elections::new(raft.clone(), log.clone(), peers.clone(), gate.clone(), options.timings),
        raft,
        peers,
        gate,
        batcher,
        entries_in_flight: AtomicUsize::new(0),
        clock,
        leadership,
        isolated: watch::Sender::new(false),
        blocked: watch::Sender::new(false),
        leading_since: Mutex::default(),
        log,
        reader: opened.reader,
        timings: options.timings,
        started: Instant::now(),
        stopping: AtomicBool::new(false),
        handing_off: AtomicBool::new(false),
        handing_over: Default::default(),
        caught_up: AtomicBool::new(false),
        founds_with_access: options.founds_with_access,
        process: Uuid::new_v4(),
        promises,
        advertised: Mutex::default(),
        lacked_entry: AtomicBool::new(false),
        checked: AtomicBool::new(false),
        exclusion: watch::Sender::new(None),
        disk_room: options.disk_room.clone(),
        disk_is_low: options.disk_is_low.clone(),
    });
    tasks.spawn(essential(&options.fatal, observer(&core, observed).run(jobs.clone())));
    tasks.spawn(essential(&options.fatal, Dispatcher::new(core.clone()).run()));
    let (service, barrier) = spawn_shared_reads(&core, &options.fatal, &mut tasks);
    let server = Server::start(listener, local, security, Arc::new(PeerService(service.clone())), jobs);
    tasks.spawn(jobs.supervise("snapshotCleanup", service.clone(), NodeService::discard_abandoned));
    let alive = Mutex::new(Some(BackgroundTasks { _server: server, tasks }));
    Ok(Replica { inner: Arc::new(Inner { core, barrier, service, address, alive }) })
}

async fn take_part(inner: &Inner, options: &ReplicaOptions, is_new: bool) -> Result<(), StartFailure> {
    let core = &inner.core;
    // The checks below need the stored membership. Once this call returns, openraft has published that
    // membership.
    let is_member =
        core.raft.is_initialized().await.map_err(|error| StartFailure::Raft(error.to_string()))?;
    let mut checks = Checks::new(core.clone(), options);
    if !is_new {
        checks.at_start().await?;
    }
    core.checked.store(true, Ordering::Relaxed);
    if let Some(BackgroundTasks { tasks, .. }) = &mut *inner.alive.lock() {
        tasks.spawn(essential(&options.fatal, run_elections(core.clone(), checks)));
        spawn_background_tasks(core, options, tasks);
    }
    if is_member { Ok(()) } else { bootstrap_or_join(core, options).await }
}

/// Runs this node's elections until the node is excluded.
async fn run_elections(core: Arc<Core>, checks: Checks) {
    tokio::select! {
        () = core.elections.clone().run() => {}
        exclusion = checks.repeat() => drop(core.exclusion.send_replace(Some(exclusion))),
    }
}

async fn open(options: &ReplicaOptions, security: &Security) -> Result<Opened, StartFailure> {
    let data = options.data_dir.clone();
    let cluster_id: Option<Uuid> = match (Identity::read(&data)?, &options.mode) {
        (Some(_), _) | (None, Mode::Bootstrap) => None,
        (None, Mode::Join(addresses)) => {
            Some(join::discover(addresses, options.node.0, security, options.timings.join_timeout).await?)
        }
        (None, Mode::Restart) => return Err(StartFailure::NoData(data)),
    };
    options.phases.end("setup");
    let store = OpenOptions {
        cluster_id,
        fatal: options.fatal.clone(),
        event_retention: options.limits.event_retention,
        phases: options.phases.clone(),
        ..OpenOptions::new(options.node.0)
    };
    let opened = orc_runtime::blocking(move || store::open(&data, store)).await;
    Ok(opened.map_err(|error| StartFailure::Raft(error.to_string()))??)
}

fn observer(core: &Core, leadership: watch::Sender<Leadership>) -> Observer {
    Observer {
        raft: core.raft.clone(),
        log: core.log.clone(),
        gate: core.gate.clone(),
        peers: core.peers.clone(),
        clock: core.clock.clone(),
        applied: core.reader.applied(),
        leader_silent: core.elections.leader_silent(),
        leadership,
    }
}

/// Starts the two tasks that batch read requests. One confirms leadership for other nodes, and the other
/// serves this node's read barriers.
fn spawn_shared_reads(
    core: &Arc<Core>,
    fatal: &FatalHandler,
    tasks: &mut JoinSet<()>,
) -> (Arc<NodeService>, SharedRead) {
    let (raft, gate) = (core.raft.clone(), core.gate.clone());
    let (proofs, proving) = SharedRead::new(move || {
        let (raft, gate) = (raft.clone(), gate.clone());
        async move { prove_leadership(&raft, &gate).await }
    });
    let asking = core.clone();
    let (barrier, reading) = SharedRead::new(move || asking.clone().barrier());
    tasks.spawn(essential(fatal, proving));
    tasks.spawn(essential(fatal, reading));
    (NodeService::new(core.clone(), proofs), barrier)
}

fn spawn_background_tasks(core: &Arc<Core>, options: &ReplicaOptions, tasks: &mut JoinSet<()>) {
    let gate_limit = 2 * options.timings.election_max;
    let gate = core.gate.clone().run(core.raft.clone(), core.peers.clone(), gate_limit);
    tasks.spawn(essential(&options.fatal, gate));
    tasks.spawn(essential(&options.fatal, isolation::track(core.clone())));
    tasks.spawn(essential(&options.fatal, forwarding::Watcher::new(core.clone()).run()));
    tasks.spawn(watch_consensus(core.clone(), options.fatal.clone()));
    let jobs = &options.jobs;
    tasks.spawn(jobs.supervise("membership", core.clone(), |core| {
        core.members.clone().maintain(core.leadership.clone())
    }));
    let limited = (core.clone(), options.limits.clone());
    tasks.spawn(
        jobs.supervise("raftSnapshots", limited.clone(), |(core, limits)| make_snapshots(core, limits)),
    );
    // The timing of RocksDB's threads decides which files exist, and must not affect a simulation.
    if !SIMULATED {
        tasks.spawn(jobs.supervise("verification", core.clone(), verify_files));
        tasks.spawn(
            jobs.supervise("compaction", limited, |(core, limits)| Reclaimer::new(core, limits).run()),
        );
    }
    tasks.spawn(jobs.supervise("catchUp", core.clone(), catch_up));
    let (data, joins) = (options.data_dir.clone(), options.mode.joins().to_vec());
    tasks.spawn(jobs.supervise("peerTls", core.clone(), move |core| tls_policy::follow(core, data.clone())));
    if let Some(trust) = options.trust.clone().filter(|trust| trust.source() == KeySource::External) {
        tasks.spawn(jobs.supervise("keyFile", core.clone(), move |core| keys::reload(core, trust.clone())));
    }
    tasks.spawn(jobs.supervise("announce", core.clone(), move |core| join::announce(core, joins.clone())));
}

async fn bootstrap_or_join(core: &Core, options: &ReplicaOptions) -> Result<(), StartFailure> {
    let failed = |error: String| StartFailure::Raft(error);
    match &options.mode {
        Mode::Bootstrap => {
            let members = BTreeMap::from([(core.node.0, core.me.clone())]);
            core.raft.initialize(members).await.map_err(|error| failed(error.to_string()))
        }
        Mode::Join(addresses) => join::join(core, addresses, options.timings.join_timeout).await,
        Mode::Restart => Err(StartFailure::NoData(options.data_dir.clone())),
    }
}

async fn verify_files(core: Arc<Core>) {
    loop {
        sleep(core.timings.verify_interval).await;
        core.reader.verify_files().await;
    }
}

/// Stops the node if Raft stops unexpectedly.
async fn watch_consensus(core: Arc<Core>, fatal: FatalHandler) {
    let mut server = core.raft.server_metrics();
    while server.changed().await.is_ok() {}
    if core.is_stopping() {
        return;
    }
    let ended = core.raft.metrics().borrow().running_state.clone();
    match ended {
        Err(RaftFatal::Stopped) => {}
        ended => {
            tracing::error!(?ended, "consensus has ended");
            fatal(&Fatal::Panic("consensus"));
        }
    }
}

/// Waits until this node has applied all entries that were committed before it started. Then asks the leader
/// for the time, because the timestamps of replayed entries are old. Asks for the time again after every
/// clock leap.
async fn catch_up(core: Arc<Core>) {
    core.apply_committed().await;
    while core.leader_route() != LeaderRoute::Here && !ask_leader_for_time(&core).await {
        sleep(CATCH_UP_PAUSE).await;
    }
    core.caught_up.store(true, Ordering::Relaxed);
    core.reader.apply_in_groups(APPLY_DELAY_MAX.min(core.timings.heartbeat / 2));
    loop {
        sleep(CLOCK_READ_INTERVAL).await;
        if core.clock.known().is_none() {
            ask_leader_for_time(&core).await;
        }
    }
}

/// Returns whether the leader answered with the time.
async fn ask_leader_for_time(core: &Core) -> bool {
    let (LeaderRoute::To(leader), asked) = (core.leader_route(), core.clock.ticks()) else { return false };
    let answer = core.peers.call(leader, &Request::Time, TIME_REQUEST_TIMEOUT).await;
    let Ok(Response::Time(now)) = answer else { return false };
    core.clock.adopt(now, asked);
    true
}
