//! Simulates one seed from start to verdict.

use std::{
    cell::RefCell,
    fmt, fs,
    path::{Path, PathBuf},
    rc::Rc,
    sync::{
        Arc,
        atomic::{AtomicBool, Ordering},
        mpsc,
    },
    time::Duration,
};

use anyhow::{Context, Result, anyhow, bail, ensure};
use fastrand::Rng;
use orc_check::{linear::Limits, replay::Folder, verdict::Verdict};
use orc_node::server::Hosts;
use orc_runtime::{
    simulation,
    tls::{ClusterKey, KEY_FILE},
};

use crate::{
    Args,
    breaks::{self, Breaks, Target},
    faults::Faults,
    harness::{Harness, Interrupted},
    limits::Scenario,
    nodes::{self, Nodes},
    panics, power,
    repositories::{
        self, Host, cases,
        landings::{self, backlogs},
    },
    rules, script, system,
    trace::Trace,
    workflows,
};

/// A simulation counts as hung if it takes longer than this in simulated time, or if one step does in real time.
/// The real time of all steps has no limit, because it depends on the load of the machine.
const LONGEST: Duration = Duration::from_secs(600);

/// Set after each step of the simulation.
static HAS_ADVANCED: AtomicBool = AtomicBool::new(false);

/// The result of a successful seed.
pub struct Passed {
    seed: u64,
    trace: (u64, u64),
    simulated: Duration,
    faults: u64,
    operations: u64,
    cases: Vec<(usize, &'static str)>,
}

impl fmt::Display for Passed {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let Passed { seed, trace: (hash, lines), simulated, faults, operations, cases } = self;
        write!(
            f,
            "seed {seed}: trace {hash:016x} of {lines} lines, {:.1} s simulated, {faults} faults, {operations} operations",
            simulated.as_secs_f64()
        )?;
        cases
            .iter()
            .filter(|(count, _)| *count > 0)
            .try_for_each(|(count, what)| write!(f, ", {count} {what}"))
    }
}

/// Simulates a seed. The recorded files are kept if the seed fails or `--keep` is set.
pub fn run(args: &Args, seed: u64) -> Result<Passed> {
    panics::begin();
    let folder = args.out.join(format!("seed-{seed}"));
    if folder.exists() {
        fs::remove_dir_all(&folder)?;
    }
    fs::create_dir_all(&folder)?;
    let folder = folder.canonicalize()?;
    let disks = Disks::new()?;
    // Paths appear in logs and files, so they must be identical in all simulations of a seed.
    std::env::set_current_dir(&disks.0)?;
    ClusterKey::generate().write(&disks.0.join(KEY_FILE))?;
    power::begin(&disks.0)?;
    let trace = Trace::begin(&folder.join("trace.log"))?;
    if let Some(name) = &args.bug {
        crate::mutants::plant(name)?;
    }
    let (place, own) = (folder.clone(), args.clone());
    // The simulation needs a fresh thread. On the main thread, the standard library has already drawn random
    // numbers that do not come from the seed.
    let (done, simulated) = mpsc::sync_channel(1);
    std::thread::Builder::new()
        .stack_size(orc_runtime::STACK_BYTES)
        .spawn(move || done.send(simulate(&place, seed, &own)))?;
    let simulated = loop {
        match simulated.recv_timeout(LONGEST) {
            Ok(simulated) => break simulated,
            Err(mpsc::RecvTimeoutError::Disconnected) => bail!("the simulation panicked"),
            Err(mpsc::RecvTimeoutError::Timeout) => ensure!(
                HAS_ADVANCED.swap(false, Ordering::Relaxed),
                "the simulation hangs: one step took longer than {LONGEST:?}"
            ),
        }
    };
    let trace = trace.end()?;
    let Simulated { faults, lasted: simulated, member, interrupted, steps, mut cases } = simulated?;
    let (operations, histories) = match args {
        Args { cases: true, .. } => (steps as u64, cases::COUNT),
        Args { breaks: true, .. } => (steps as u64, 0),
        Args { land: true, .. } => (steps as u64, landings::COUNT),
        Args { backlog: true, .. } => (steps as u64, backlogs::COUNT),
        Args { git: true, .. } => (steps as u64, repositories::count(args.calm)),
        _ => (check(&folder, member, &interrupted)?, 0),
    };
    cases.insert(0, (histories, "histories"));
    if !args.keep {
        fs::remove_dir_all(&folder)?;
    }
    Ok(Passed { seed, trace, simulated, faults, operations, cases })
}

/// Checks the recorded files, and returns the number of operations.
fn check(folder: &Path, member: u64, interrupted: &[Interrupted]) -> Result<u64> {
    rules::check(folder, member, interrupted)?;
    let report = Folder::scan(folder)?.check(Limits::default())?;
    if report.verdict != Verdict::Valid {
        bail!("{:?}\n{}", report.verdict, serde_json::to_string_pretty(&report)?);
    }
    Ok(report.counts.operations)
}

/// The simulated disks of a process, stored in memory if possible. Dropping this value removes the disks.
pub struct Disks(PathBuf);

impl Disks {
    fn new() -> Result<Disks> {
        let disks = Disks::of(std::process::id());
        // A killed process with the same id may have left its disks.
        fs::remove_dir_all(&disks.0).ok();
        fs::create_dir_all(&disks.0).with_context(|| format!("cannot create {}", disks.0.display()))?;
        Ok(disks)
    }

    /// Takes ownership of the disks of the process with this id, so that they are removed even if that
    /// process was killed.
    pub fn of(process: u32) -> Disks {
        let memory = Path::new("/dev/shm");
        let parent = if memory.is_dir() { memory.to_owned() } else { std::env::temp_dir() };
        Disks(parent.join(format!("orc-simulation-{process}")))
    }
}

impl Drop for Disks {
    fn drop(&mut self) {
        // Ignore errors, because the operating system eventually cleans up temporary folders.
        let _ = fs::remove_dir_all(&self.0);
    }
}

struct Simulated {
    /// The number of faults.
    faults: u64,
    /// The duration in simulated time.
    lasted: Duration,
    /// A node that was a member at the end.
    member: u64,
    /// The acknowledged requests to cancel, pause or resume a run.
    interrupted: Vec<Interrupted>,
    /// The number of steps in all histories of repositories.
    steps: usize,
    cases: Vec<(usize, &'static str)>,
}

fn simulate(folder: &Path, seed: u64, args: &Args) -> Result<Simulated> {
    system::begin(seed);
    let mut rng = Rng::with_seed(seed);
    let (mut sim, count) = network(seed, args, &mut rng);
    let (harness, nodes) = (Harness::new(folder, count)?, Rc::new(Nodes::default()));
    nodes.begin(rng.fork());
    if args.breaks {
        return simulate_breaks(sim, &harness, &nodes, rng);
    }
    let git_host = args.git.then(Arc::<Host>::default);
    if let Some(host) = &git_host {
        nodes.hosts.replace(Hosts { git: Some(host.clone()), sign_in: Some(host.clone()) });
        harness.is_secured.set(true);
    } else if rng.bool() {
        nodes.begin_old(rng.fork());
    } else {
        harness.has_newest_rules.set(true);
        harness.is_secured.set(rng.bool());
        let scenario = if seed.is_multiple_of(2) { Scenario::FullNodes } else { Scenario::LongLogs };
        harness.limits.scenario.set(Some(scenario));
    }
    (1..=count as u64)
        .for_each(|node| nodes::add(&mut sim, &harness, &nodes, node, &[1][..usize::from(node > 1)]));
    let ended = Rc::new(RefCell::new(None));
    let (result, shared, own, forked) = (ended.clone(), harness.clone(), args.clone(), rng.fork());
    sim.client("load", async move {
        result.replace(Some(match git_host {
            Some(host) if own.cases => cases::run(shared, host, forked).await,
            Some(host) if own.land => landings::run(shared, host, forked).await,
            Some(host) if own.backlog => backlogs::run(shared, host, forked).await,
            Some(host) => repositories::run(shared, host, own.calm, forked).await,
            None => script::run(shared, forked).await.map(|()| 0),
        }));
        Ok(())
    });
    let only = if args.git && args.faults.is_empty() { &repositories::FAULTS[..] } else { &args.faults };
    let (mut faults, mut steps) =
        (Faults::new(harness.clone(), nodes, rng.fork(), Duration::from_secs(args.lasts), only), 0);
    let mut is_restored = false;
    loop {
        let over = sim.step();
        HAS_ADVANCED.store(true, Ordering::Relaxed);
        if let Some(panic) = panics::first() {
            bail!("a part of the simulation {panic}");
        }
        if let Some(ended) = ended.take() {
            steps = ended?;
        }
        // A restored cluster begins a new log.
        if let Some(broken) = simulation::broken().filter(|_| !is_restored) {
            bail!(broken);
        }
        if over.map_err(|error| anyhow!("{error}"))? {
            break;
        }
        faults.advance(&mut sim)?;
        if harness.is_restore_due.take() {
            repositories::restore_disk(&mut sim)?;
            is_restored = true;
        }
    }
    ensure!(faults.count > 0 || args.git, "no fault was injected");
    conclude(folder, &harness, &faults, sim.elapsed(), steps)
}

fn simulate_breaks(
    mut sim: turmoil::Sim<'_>,
    harness: &Rc<Harness>,
    nodes: &Rc<Nodes>,
    mut rng: Rng,
) -> Result<Simulated> {
    harness.keeps_runs.set(true);
    (1..=3).for_each(|node| nodes::add(&mut sim, harness, nodes, node, &[1][..usize::from(node > 1)]));
    let (target, ended) = (Target::new(harness), Rc::new(RefCell::new(None)));
    let mut faults = Breaks::new(&mut sim, harness, &target, rng.fork());
    let (result, load) = (ended.clone(), breaks::run(harness.clone(), target, rng));
    sim.client("load", async move {
        result.replace(Some(load.await));
        Ok(())
    });
    loop {
        sim.step().map_err(|error| anyhow!("{error}"))?;
        HAS_ADVANCED.store(true, Ordering::Relaxed);
        if let Some(broken) = panics::first().map(|panic| panic.to_string()).or_else(simulation::broken) {
            bail!(broken);
        }
        let violations = harness.violations.take();
        ensure!(violations.is_empty(), "{}", violations.join("\n"));
        if let Some(steps) = ended.take() {
            let (lasted, cases) = (sim.elapsed(), harness.cases.take());
            return Ok(Simulated {
                faults: faults.count,
                lasted,
                member: 1,
                interrupted: Vec::new(),
                steps: steps?,
                cases,
            });
        }
        faults.advance(&mut sim);
    }
}

/// Reports the observed violations, and completes the recorded files.
fn conclude(
    folder: &Path,
    harness: &Harness,
    faults: &Faults,
    lasted: Duration,
    steps: usize,
) -> Result<Simulated> {
    let violations = harness.violations.take();
    ensure!(violations.is_empty(), "{}", violations.join("\n"));
    serde_json::to_writer(harness.file("guards.json")?, &script::guards(faults.happened.clone()))?;
    serde_json::to_writer(harness.file("plans.json")?, &workflows::plans())?;
    let (member, interrupted) = (harness.members()[0], harness.interrupted.take());
    let mut cases = harness.cases.take();
    cases.push((harness.limits.check_evictions(folder, member)?, "evicted caches"));
    cases.push((harness.limits.logs.shortened_count.get(), "shortened logs"));
    Ok(Simulated { faults: faults.count, lasted, member, interrupted, steps, cases })
}

/// Also returns the number of nodes.
fn network(seed: u64, args: &Args, rng: &mut Rng) -> (turmoil::Sim<'static>, usize) {
    // Histories last for minutes and test the leader's jobs, so they get smaller clusters and longer ticks.
    let is_large =
        if args.land || args.backlog { seed.is_multiple_of(2) } else { rng.u32(..4) == 0 && !args.calm };
    let (count, tick, longest) = match (args.git, is_large) {
        _ if args.breaks => (3, 10, LONGEST * 6),
        (false, is_large) => (if is_large { 5 } else { 3 }, 1, LONGEST),
        (true, is_large) => (if is_large { 3 } else { 1 }, 10, LONGEST * 6),
    };
    let sim = turmoil::Builder::new()
        .rng_seed(seed)
        .enable_random_order()
        .simulation_duration(longest)
        .tick_duration(Duration::from_millis(tick))
        .min_message_latency(Duration::from_millis(0))
        .max_message_latency(Duration::from_millis(3))
        .tcp_capacity(if args.git || args.breaks { 1024 } else { 64 })
        .build();
    (sim, count)
}
