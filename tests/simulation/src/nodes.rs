//! Simulated nodes: the real server on a simulated host, with a simulated disk that survives restarts.

use std::{
    cell::RefCell,
    collections::{BTreeMap, BTreeSet},
    rc::Rc,
    time::Duration,
};

use anyhow::{Result, anyhow};
use fastrand::Rng;
use orc_domain::Rules;
use orc_node::{
    config::{Layer, Layers, Secrets, ServerConfig},
    server,
};
use orc_runtime::{simulation, tls::KEY_FILE};
use serde_json::{Value, json};
use tokio::runtime::{Handle, Id};
use turmoil::Sim;

use crate::{harness::Harness, power, system};

/// The exit code of a node that the cluster has removed or rejected.
const EXIT_REFUSED: u8 = 77;

/// The clocks, disks and programs of the nodes.
#[derive(Default)]
pub struct Nodes {
    /// The current runtime of each node, which identifies the node's clocks.
    runtimes: RefCell<BTreeMap<u64, Id>>,
    /// The skew of each wall clock, in milliseconds.
    skews: RefCell<BTreeMap<u64, i64>>,
    /// The maximum write latency of each disk, in milliseconds.
    delays: RefCell<BTreeMap<u64, u64>>,
    /// Chooses the program version that each node runs. It is set only if the cluster starts on an old
    /// version.
    programs: RefCell<Option<Programs>>,
    /// Set if the nodes have connected repositories.
    pub hosts: RefCell<server::Hosts>,
}

/// Simulates upgrades and downgrades. Each node starts on an old version of the program. After a restart, the
/// node usually runs the new version, but sometimes the old one.
struct Programs {
    rng: Rng,
    started: BTreeSet<u64>,
}

impl Nodes {
    /// Offsets the wall clock of a node from the true time by `millis` milliseconds.
    pub fn skew(&self, node: u64, millis: i64) {
        self.skews.borrow_mut().insert(node, millis);
        if let Some(runtime) = self.runtimes.borrow().get(&node) {
            system::skew(*runtime, millis);
        }
    }

    /// Makes the monotonic clock of a node jump forward, if the node is running.
    pub fn leap(&self, node: u64, by: Duration) {
        if let Some(runtime) = self.runtimes.borrow().get(&node) {
            system::leap(*runtime, by);
        }
    }

    /// The number of nodes with a wrong wall clock.
    pub fn wrong_clocks(&self) -> usize {
        self.skews.borrow().values().filter(|millis| **millis != 0).count()
    }

    /// Slows down a node's disk, so that each write takes up to `millis` milliseconds.
    pub fn slow_disk(&self, node: u64, millis: u64) {
        self.delays.borrow_mut().insert(node, millis);
    }

    /// Connects the simulated disks to the nodes.
    pub fn begin(self: &Rc<Self>, rng: Rng) {
        let (nodes, rng) = (self.clone(), RefCell::new(rng));
        simulation::slow_disks(move |runtime| {
            let runtimes = nodes.runtimes.borrow();
            let node = runtimes.iter().find(|(_, known)| **known == runtime).map(|(node, _)| *node);
            let most = node.and_then(|node| nodes.delays.borrow().get(&node).copied()).unwrap_or(0);
            Duration::from_millis(rng.borrow_mut().u64(0..=most))
        });
    }

    /// Starts the cluster with the rules of the first release.
    pub fn begin_old(&self, rng: Rng) {
        *self.programs.borrow_mut() = Some(Programs { rng, started: BTreeSet::new() });
    }

    /// Chooses the newest rules version that this node supports after its next start.
    fn rules(&self, node: u64) -> Rules {
        let mut programs = self.programs.borrow_mut();
        let Some(programs) = &mut *programs else { return Rules::LATEST };
        let is_old = programs.started.insert(node) || programs.rng.u8(..4) == 0;
        if is_old { Rules::V0 } else { Rules::LATEST }
    }

    fn booted(&self, node: u64) {
        self.runtimes.borrow_mut().insert(node, Handle::current().id());
        system::skew(Handle::current().id(), self.skews.borrow().get(&node).copied().unwrap_or(0));
    }
}

/// The name of a node's host and disk.
pub fn host(node: u64) -> String {
    format!("n{node}")
}

/// Adds a node to the simulation. The new node joins the given nodes. If no nodes are given, it bootstraps
/// the cluster.
pub fn add(sim: &mut Sim<'_>, harness: &Rc<Harness>, nodes: &Rc<Nodes>, node: u64, joins: &[u64]) {
    let (harness, nodes) = (harness.clone(), nodes.clone());
    let joins: Vec<String> = joins.iter().map(|other| format!("{}:7520", host(*other))).collect();
    sim.host(host(node), move || {
        let (harness, nodes, joins) = (harness.clone(), nodes.clone(), joins.clone());
        async move {
            nodes.booted(node);
            let hosts = nodes.hosts.borrow().clone();
            let config = config(node, &joins, nodes.rules(node), &harness, hosts.git.is_some())?;
            let ended =
                server::run_with_hosts(config, Secrets::default(), hosts, std::future::pending()).await;
            // Only a removed node may exit. Its host stays idle until the simulation switches it off.
            let is_refused = ended.as_ref().is_err_and(|error| error.exit_code() == EXIT_REFUSED);
            if is_refused && harness.leaving.get() == Some(node) {
                tracing::info!(node, "a removed node has exited");
                std::future::pending::<()>().await;
            }
            // Put the whole chain of causes into one message, because the simulator prints only the outermost
            // error.
            Ok(ended.map_err(|error| anyhow!("node-{node}: {:#}", anyhow!(error)))?)
        }
    });
}

fn config(
    node: u64,
    joins: &[String],
    rules: Rules,
    harness: &Harness,
    has_repositories: bool,
) -> Result<ServerConfig> {
    let disk = power::disk(&host(node))?;
    let beginning = if joins.is_empty() { ("bootstrap", json!(true)) } else { ("join", json!(joins)) };
    let settings: [(&str, Value); _] = [
        ("node-id", json!(node)),
        ("data-dir", json!(disk)),
        ("listen", json!("0.0.0.0:7420")),
        ("peer-listen", json!("0.0.0.0:7520")),
        ("advertise", json!(host(node))),
        beginning,
        // Take snapshots and truncate the log often.
        ("snapshot.every-entries", json!(if has_repositories { 3_000 } else { 200 })),
        ("snapshot.keep-entries", json!(50)),
        ("cluster.maxConcurrentWorkflows", json!(2000)),
        ("cluster.maxConcurrentTasks", json!(4000)),
        (
            "cluster.workflow.retention",
            json!(if has_repositories || harness.keeps_runs.get() { "1h" } else { "20s" }),
        ),
        // The results of slow attempts arrive both during and after this time.
        ("cluster.tasks.cancelGrace", json!("300ms")),
        ("rules", json!(rules.number())),
        ("log.format", json!("text")),
        ("artifacts.cache-bytes", json!("2KiB")),
        ("events.count", json!(1_000_000)),
        // Ignore the free space of the machine that runs the simulation.
        ("disk.low-percent", json!(0)),
        ("disk.low-bytes", json!("0")),
        ("disk.full-percent", json!(0)),
    ];
    let mut layer = Layer::default();
    settings.into_iter().for_each(|(key, value)| layer.set(key, value, "the simulation"));
    for (key, bytes) in harness.limits.settings() {
        layer.set(key, json!(format!("{}KiB", bytes >> 10)), "the simulation");
    }
    if harness.is_secured.get() {
        for (key, value) in [("access", "on"), ("tls", "off"), ("cluster-key", KEY_FILE)] {
            layer.set(key, json!(value), "the simulation");
        }
    }
    ServerConfig::of_layers(&Layers(vec![layer])).map_err(|errors| anyhow!("{errors}"))
}
