//! Runs one fault repeatedly: starts a cluster on simulated machines, creates load, injects the fault, and
//! checks everything that was recorded.

use std::{fs, ops::Range, path::Path, sync::Arc};

use anyhow::{Result, anyhow, ensure};
use fastrand::Rng;
use orc_check::{
    guards::{Guards, OperationsMin, WorkMin, read_injections},
    history::{Call, History, Op, Started},
    linear::Limits,
    replay::Folder,
    verdict::{Report, Verdict},
};
use orc_client::{Client, wire};
use serde_json::{Value, json};
use tokio::time::{Duration, Instant, sleep, timeout};

use super::{
    bit_flips::BitFlips,
    export,
    faults::Fault,
    harness::Harness,
    inbox,
    injector::Injector,
    load::Load,
    no_workers::{SLOTS, WORKERS},
    outages::Outages,
    registers,
    retrying::Calls,
    starts,
    statistics::Times,
    timers::Timers,
};
use crate::{
    check::{every_run_completed, keep_logs, no_process_panicked},
    cluster::{Cluster, Options},
    login,
    machines::FileSystem,
};

const DISK_MIB: u64 = 2048;
/// The base time limit for testing a fault, and the extra time per round. A test that hangs must not block
/// later tests.
const FAULT_MAX: Duration = Duration::from_secs(300);
const ROUND_MAX: Duration = Duration::from_secs(90);
const RUNS_END_WITHIN: Duration = Duration::from_secs(60);
/// The time that a component has to process a message.
const MESSAGE_TIMEOUT_MS: u64 = 3_000;

/// How many times a fault is injected, and under which conditions.
#[derive(Clone, Debug)]
pub struct Plan {
    /// How many times the fault is injected.
    pub rounds: u32,
    /// The seed for all random choices.
    pub seed: u64,
    /// How long the load runs undisturbed between two faults, in milliseconds.
    pub calm: Range<u64>,
    /// Whether to pause the load after each fault and compare the state hashes of all nodes.
    pub alike: bool,
}

impl Plan {
    /// The two file systems to use. The disks alternate between them.
    fn file_systems(&self) -> [FileSystem; 2] {
        match self.seed.is_multiple_of(2) {
            true => [FileSystem::Ext4, FileSystem::Xfs],
            false => [FileSystem::Xfs, FileSystem::Ext4],
        }
    }
}

/// The results of a fault.
pub struct Outcomes {
    /// The file systems of the machines' disks.
    pub disks: Vec<String>,
    /// The report of the checker.
    pub report: Report,
    /// The periods in which no write was acknowledged.
    pub outages: Outages,
    /// The longest write outage for each injected fault.
    pub without_writes: Times,
    /// Call statistics from the retrying clients.
    pub retrying: Calls,
    /// The measurements of the runs' delay steps.
    pub timers: Timers,
    /// How long the checker took.
    pub check_duration: Duration,
}

/// Injects a fault repeatedly, and records everything in `folder`.
pub async fn run(fault: &Fault, plan: &Plan, folder: &Path) -> Result<Outcomes> {
    if folder.exists() {
        fs::remove_dir_all(folder)?;
    }
    fs::create_dir_all(folder)?;
    let settings = ["snapshot.every-entries=500", "snapshot.keep-entries=100"].iter().chain(fault.settings());
    let arguments = settings.map(|pair| format!("--set={pair}")).collect();
    let machines = Some((plan.file_systems(), DISK_MIB));
    let (clocks, spares, program) = (fault.clocks(), fault.spares, fault.program()?);
    let options = Options { arguments, machines, clocks, spares, program };
    let mut cluster = Cluster::start(fault.name, fault.nodes, options).await?;
    let disks = disks(&cluster)?;
    fs::write(folder.join("disks.json"), serde_json::to_string(&disks)?)?;
    let within = FAULT_MAX + ROUND_MAX * plan.rounds;
    let result = timeout(within, run_rounds(fault, plan, folder, &mut cluster)).await;
    login::set(None);
    let result = result.unwrap_or_else(|_| Err(anyhow!("the test timed out")));
    let outcomes = result.and_then(|(retrying, timers)| {
        no_process_panicked(cluster.folder())?;
        check_recording(folder, disks, retrying, timers)
    });
    if !matches!(&outcomes, Ok(outcomes) if outcomes.report.verdict == Verdict::Valid) {
        keep_logs(cluster.folder(), folder)?;
    }
    outcomes
}

fn disks(cluster: &Cluster) -> Result<Vec<String>> {
    let machines = cluster.machines()?;
    (1..=machines.count()).map(|id| Ok(machines.disk(id)?.file_system.to_string())).collect()
}

async fn run_rounds(
    fault: &Fault,
    plan: &Plan,
    folder: &Path,
    cluster: &mut Cluster,
) -> Result<(Calls, Timers)> {
    let client = cluster.client()?;
    client.cluster().set_config(&settings()).await?;
    inbox::register(&client).await?;
    WORKERS.iter().try_for_each(|name| cluster.start_worker(name, SLOTS))?;
    let harness = Harness::new(folder, cluster.places())?;
    serde_json::to_writer(harness.file("guards.json")?, &guards(fault))?;
    serde_json::to_writer(harness.file("plans.json")?, &starts::plans())?;
    let mut rng = Rng::with_seed(plan.seed);
    let mut load = Load::start(&harness, &mut rng)?;
    sleep(Duration::from_secs(2)).await;
    let injections = harness.file("injections.jsonl")?;
    let mut injector =
        Injector { cluster, harness: &harness, rng, injections, round: 0, bit_flips: BitFlips::default() };
    if fault.is_secured {
        injector.secure().await?;
    }
    let client = injector.cluster.client()?;
    for round in 1..=plan.rounds {
        fault.inject(&mut injector).await?;
        let calm = injector.rng.u64(plan.calm.clone());
        all_nodes_ready(injector.cluster, fault.nodes).await?;
        if plan.alike {
            harness.pause_load(true);
            export::hashes(&harness, &client, fault.nodes as usize, &format!("hashes-{round}.json")).await?;
            harness.pause_load(false);
        }
        sleep(Duration::from_millis(calm)).await;
    }
    fault.conclude(&mut injector).await?;
    // A run that starts after the components have stopped could never end.
    cluster.machines()?.network.drop_abandoned_requests()?;
    harness.finish();
    let seen = load.finish().await?;
    let (client, urls) = (cluster.client()?, cluster.urls());
    let settled = settle(&harness, &mut load, &client, &urls, folder).await;
    export::logs(&harness, &urls).await?;
    settled?;
    WORKERS.iter().try_for_each(|name| cluster.kill_worker(name))?;
    Ok(seen)
}

fn settings() -> Value {
    let components = json!({"messageTimeout": MESSAGE_TIMEOUT_MS});
    // Late results arrive both within and after this grace, and a silent attempt soon frees its slot.
    let tasks = json!({"cancelGrace": 700});
    json!({"maxConcurrentWorkflows": 2000, "maxConcurrentTasks": 4000, "components": components, "tasks": tasks})
}

/// The requirements for a meaningful recording. They are saved before the test starts, so that the recording
/// of an aborted test can be checked too.
fn guards(fault: &Fault) -> Guards {
    let operations_min = OperationsMin { before: 100, during: 0, after: 50 };
    let faults = [fault.name.to_owned()].into();
    let work = WorkMin { results: 20, messages: 20 };
    Guards {
        operations_min,
        faults,
        everything_ended: true,
        // Each watcher must reach `LAST_KEY` without a gap. A write that timed out may still follow that key.
        watched_to_the_end: false,
        work_min: work,
        ..Guards::default()
    }
}

/// Waits until all work has ended, all clients have seen the result, and all nodes have the same state.
async fn settle(
    harness: &Arc<Harness>,
    load: &mut Load,
    client: &Client,
    urls: &[String],
    folder: &Path,
) -> Result<()> {
    every_run_completed(client, &accepted(folder)?, RUNS_END_WITHIN).await?;
    all_work_ended(client).await?;
    inbox::all_delivered(client).await?;
    harness.close(urls)?;
    load.components_end().await?;
    let visitor = registers::Client::new(harness.clone(), "visitor".to_owned(), None, Rng::with_seed(0))?;
    visitor.visit_all(urls).await?;
    load.watchers_end().await?;
    export::hashes(harness, client, urls.len(), "hashes.json").await
}

/// Waits until every node responds and is a voter.
async fn all_nodes_ready(cluster: &mut Cluster, nodes: u64) -> Result<()> {
    for node in cluster.ids() {
        cluster.ready(node).await?;
    }
    cluster.voters(nodes as usize).await
}

/// The runs whose start was acknowledged.
fn accepted(folder: &Path) -> Result<Vec<String>> {
    let history = History::read(&[folder.join("history.jsonl")])?;
    let is_run = |op: &&Op| matches!(op.call, Call::Start { what: Started::Run, .. });
    let started = history.ops.iter().filter(is_run);
    let mut ids: Vec<String> = started.filter_map(|op| op.ok()?.id.clone()).collect();
    ids.sort();
    ids.dedup();
    Ok(ids)
}

/// Waits until all runs and tasks have ended, even if their start requests were never acknowledged.
async fn all_work_ended(client: &Client) -> Result<()> {
    let deadline = Instant::now() + RUNS_END_WITHIN;
    loop {
        let status = Some("queued,running,waiting,paused,cancelling".to_owned());
        let runs = wire::RunsQuery { status, limit: Some(1), ..wire::RunsQuery::default() };
        let run = client.runs().list(&runs).await?.items.pop();
        let status = Some("blocked,queued,running,retrying".to_owned());
        let tasks = wire::TasksQuery { status, limit: Some(1), ..wire::TasksQuery::default() };
        let task = client.tasks().list(&tasks).await?.items.pop();
        if run.is_none() && task.is_none() {
            return Ok(());
        }
        let is_late = Instant::now() > deadline;
        ensure!(!is_late, "not ended after {RUNS_END_WITHIN:?}: {run:#?} {task:#?}");
        sleep(Duration::from_millis(200)).await;
    }
}

fn check_recording(folder: &Path, disks: Vec<String>, retrying: Calls, timers: Timers) -> Result<Outcomes> {
    let began = Instant::now();
    let report = Folder::scan(folder)?.check(Limits::default())?;
    let check_duration = began.elapsed();
    let outages = Outages::of(&History::read(&[folder.join("history.jsonl")])?);
    let without_writes = Times::new(outages.around(&read_injections(&folder.join("injections.jsonl"))?));
    Ok(Outcomes { disks, report, outages, without_writes, retrying, timers, check_duration })
}
