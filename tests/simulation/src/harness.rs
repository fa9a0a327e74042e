//! The shared state of a simulation: the members, the recorded files, and the current phase.

use std::{
    cell::{Cell, RefCell},
    collections::BTreeMap,
    fs::File,
    io::Write as _,
    path::{Path, PathBuf},
    rc::Rc,
    time::Duration,
};

use anyhow::{Result, bail, ensure};
use fastrand::Rng;
use orc_check::{
    guards::Injection,
    history::{Answer, Call, Outcome, Recorder},
    receipts::{self, Delivery},
};

use crate::{
    artifacts::Artifacts,
    http::{ApiRequest, Http, Reply},
    limits::Limits,
    streams::Streams,
};

/// How long the host of a virtual machine sleeps.
pub const SLEEP: Duration = Duration::from_secs(2 * 3_600);
const TRIES_MAX: u32 = 200;
const RETRY_PAUSE: Duration = Duration::from_millis(500);

/// The phases of a simulation.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
pub enum Phase {
    /// The cluster is being bootstrapped.
    Bootstrap,
    /// Clients generate load while faults are injected.
    Faults,
    /// The load continues. A majority of the nodes has no faults.
    Recovery,
    /// The load has stopped, and all remaining work must end.
    Ending,
    /// All nodes are running again, and their states must converge.
    Convergence,
    /// The simulation has ended.
    Over,
}

/// A membership change that the simulated operator must carry out.
#[derive(Debug, Clone, Copy)]
pub struct Replacement {
    /// The joining node. Once it is a voter, another node is removed.
    pub new: u64,
    /// Whether the node to remove is the leader.
    pub removes_leader: bool,
}

/// An acknowledged request to cancel, pause or resume a run.
#[derive(Debug)]
pub struct Interrupted {
    pub run: String,
    /// `cancel`, `pause` or `resume`.
    pub what: &'static str,
    /// The rev of the answer.
    pub rev: u64,
}

/// The shared state of a simulation.
pub struct Harness {
    folder: PathBuf,
    history: Recorder<File>,
    receipts: receipts::Recorder<File>,
    injections: RefCell<File>,
    phase: Cell<Phase>,
    /// The size of the cluster when no membership change is in progress.
    pub nodes: usize,
    /// The nodes that are running or may be restarted, including nodes that are joining or leaving.
    members: RefCell<Vec<u64>>,
    /// The highest node number so far.
    newest: Cell<u64>,
    /// The membership change that the operator must start.
    pub replacement: Cell<Option<Replacement>>,
    /// The last node whose removal the operator has requested.
    pub leaving: Cell<Option<u64>>,
    /// The node that the operator has just removed.
    pub removed: Cell<Option<u64>>,
    /// The last known leader.
    pub leader: Cell<Option<u64>>,
    /// The runs that have been started.
    pub started: RefCell<Vec<String>>,
    /// The acknowledged requests to cancel, pause or resume a run.
    pub interrupted: RefCell<Vec<Interrupted>>,
    /// The first value is the time of the last acknowledged write. The second is the longest write outage
    /// since the latest fault began.
    pub written: Cell<(Duration, Duration)>,
    /// When each node last rejected a write because there was no leader.
    pub refused: RefCell<BTreeMap<String, Duration>>,
    /// The start time of each run's wait step. A wait starts when a worker first reports that the preceding
    /// step has completed.
    pub paused: RefCell<BTreeMap<String, Duration>>,
    /// Whether all nodes restarted while most wall clocks were wrong. In that case, the cluster cannot know
    /// how long it was down.
    pub time_lost: Cell<bool>,
    /// Descriptions of violations that were observed.
    pub violations: RefCell<Vec<String>>,
    /// The nodes that are kept down while the majority shows that it can work alone.
    pub down: RefCell<Vec<u64>>,
    pub has_newest_rules: Cell<bool>,
    /// Whether ended runs must stay for an hour.
    pub keeps_runs: Cell<bool>,
    /// Whether the cluster requires tokens, and TLS between its nodes.
    pub is_secured: Cell<bool>,
    /// Whether the only node must be replaced from its backup before the next step.
    pub is_restore_due: Cell<bool>,
    /// When the wall clock of the only node jumped ahead by [`SLEEP`], while its monotonic clock did not.
    pub slept_at: Cell<Option<Duration>>,
    /// How often the seed has reached the cases that its result names.
    pub cases: RefCell<Vec<(usize, &'static str)>>,
    pub artifacts: Artifacts,
    pub limits: Limits,
    pub streams: Streams,
}

impl Harness {
    /// The recorded files are written to `folder`.
    pub fn new(folder: &Path, nodes: usize) -> Result<Rc<Harness>> {
        Ok(Rc::new(Harness {
            folder: folder.to_owned(),
            history: Recorder::new(File::create(folder.join("history.jsonl"))?),
            receipts: receipts::Recorder::new(File::create(folder.join("receipts.jsonl"))?),
            injections: RefCell::new(File::create(folder.join("injections.jsonl"))?),
            phase: Cell::new(Phase::Bootstrap),
            nodes,
            members: RefCell::new((1..=nodes as u64).collect()),
            newest: Cell::new(nodes as u64),
            replacement: Cell::default(),
            leaving: Cell::default(),
            removed: Cell::default(),
            leader: Cell::new(None),
            cases: RefCell::default(),
            started: RefCell::default(),
            interrupted: RefCell::default(),
            written: Cell::default(),
            refused: RefCell::default(),
            paused: RefCell::default(),
            time_lost: Cell::default(),
            violations: RefCell::default(),
            down: RefCell::default(),
            has_newest_rules: Cell::default(),
            keeps_runs: Cell::default(),
            is_secured: Cell::default(),
            is_restore_due: Cell::default(),
            slept_at: Cell::default(),
            artifacts: Artifacts::default(),
            limits: Limits::default(),
            streams: Streams::default(),
        }))
    }

    /// Nanoseconds since the start of the simulation.
    pub fn now(&self) -> u64 {
        let elapsed = turmoil::sim_elapsed().unwrap_or_default();
        u64::try_from(elapsed.as_nanos()).unwrap_or(u64::MAX)
    }

    pub fn phase(&self) -> Phase {
        self.phase.get()
    }

    /// Moves to the next phase.
    pub fn enter(&self, phase: Phase) {
        tracing::info!(?phase, "entered");
        self.phase.set(phase);
    }

    /// Waits for a phase.
    pub async fn reached(&self, phase: Phase) {
        while self.phase() < phase {
            tokio::time::sleep(Duration::from_millis(20)).await;
        }
    }

    pub fn members(&self) -> Vec<u64> {
        self.members.borrow().clone()
    }

    /// A random member.
    pub fn random_member(&self, rng: &mut Rng) -> u64 {
        let members = self.members.borrow();
        members[rng.usize(..members.len())]
    }

    /// Sends a request to a random member, on a new connection. Returns `None` if there is no answer.
    pub async fn ask(&self, request: ApiRequest<'_>, rng: &mut Rng) -> Option<Reply> {
        Http::default().call(&Harness::http(self.random_member(rng)), request).await.ok()
    }

    /// Repeats a request until a node accepts or refuses it. An earlier try may still take effect afterwards.
    pub async fn call(&self, request: ApiRequest<'_>, rng: &mut Rng) -> Result<Reply> {
        for _ in 0..TRIES_MAX {
            match self.ask(request.clone(), rng).await {
                Some(reply) if !reply.status.is_server_error() => return Ok(reply),
                Some(_) | None => tokio::time::sleep(RETRY_PAUSE).await,
            }
        }
        bail!("no node answers {} {}", request.method, request.path)
    }

    /// Like [`Harness::call`], but a refusal is an error.
    pub async fn require(&self, request: ApiRequest<'_>, rng: &mut Rng) -> Result<Reply> {
        let (path, reply) = (request.path, self.call(request, rng).await?);
        ensure!(reply.status.is_success(), "{path}: {}", reply.body);
        Ok(reply)
    }

    /// Adds a node and returns its number.
    pub fn add_member(&self) -> u64 {
        self.newest.set(self.newest.get() + 1);
        self.members.borrow_mut().push(self.newest.get());
        self.newest.get()
    }

    /// Whether a node is joining or leaving.
    pub fn is_changing(&self) -> bool {
        self.members.borrow().len() > self.nodes
    }

    /// Removes a node permanently.
    pub fn remove_member(&self, node: u64) {
        self.members.borrow_mut().retain(|member| *member != node);
    }

    /// The address of a node's HTTP API.
    pub fn http(node: u64) -> String {
        format!("n{node}:7420")
    }

    /// The node's name in the recorded files.
    pub fn node(node: u64) -> String {
        format!("node-{node}")
    }

    /// The number of the node with this name.
    pub fn number(name: &str) -> Option<u64> {
        name.strip_prefix("node-")?.parse().ok()
    }

    /// Creates a file in the recorded folder.
    pub fn file(&self, name: &str) -> Result<File> {
        Ok(File::create(self.folder.join(name))?)
    }

    /// Records a fault.
    pub fn injected(&self, injection: &Injection) -> Result<()> {
        let mut line = serde_json::to_vec(injection)?;
        line.push(b'\n');
        Ok(self.injections.borrow_mut().write_all(&line)?)
    }

    /// Records that a component received an attempt.
    pub fn record_attempt(&self, component: &str, task: String, token: u64) -> Result<()> {
        orc_runtime::simulation::attempt_received(token);
        Ok(self.receipts.record(component, self.now(), Delivery::Attempt { task, token })?)
    }

    /// Makes a call and records it in the history.
    pub async fn recorded(
        &self,
        process: &str,
        op: u64,
        node: &str,
        call: Call,
        asked: impl Future<Output = Outcome>,
    ) -> Result<Outcome> {
        self.history.called(process, op, self.now(), node, &call)?;
        let writes = !call.is_read();
        let outcome = asked.await;
        if writes && outcome == (Outcome::Rejected { conflict: false }) {
            let now = turmoil::sim_elapsed().unwrap_or_default();
            self.refused.borrow_mut().insert(node.to_owned(), now);
        }
        if writes && matches!(outcome, Outcome::Ok(_)) {
            let (now, (last, longest)) = (turmoil::sim_elapsed().unwrap_or_default(), self.written.get());
            self.written.set((now, longest.max(now.saturating_sub(last))));
        }
        if let Outcome::Ok(Answer { id: Some(run), .. }) = &outcome {
            self.started.borrow_mut().push(run.clone());
        }
        self.history.returned(process, op, self.now(), &outcome)?;
        Ok(outcome)
    }
}
