//! Simulates a cluster with many connected repositories. Each has a generated history on a simulated host, and laws 9
//! to 11 are checked for each.

pub mod cases;
mod courier;
mod deployers;
mod files;
mod forum;
mod generator;
mod git;
mod host;
mod issues;
mod lagging;
pub mod landings;
mod laws;
mod record;
mod repository;
mod restore;
mod scripts;
mod sign_ins;
mod team;
mod verdicts;

use std::{cell::RefCell, io::Write as _, rc::Rc, sync::Arc, time::Duration};

use anyhow::{Context, Result, ensure};
use fastrand::Rng;
use futures::future::try_join_all;
use serde_json::json;
use tokio::{task::spawn_local, time::sleep};

use crate::{
    access,
    harness::{Harness, Phase},
    http::Http,
    kinds::Kind,
    script,
    session::{Scripts, SessionWorker},
};
pub use host::Host;
use laws::Laws;
use record::Record;
use repository::Repository;
pub use restore::restore_disk;
use team::Team;

/// The faults of the cluster. The others would test only the replica again.
pub const FAULTS: [Kind; 5] = [Kind::Kill, Kind::Power, Kind::Isolate, Kind::Stall, Kind::SlowDisk];
const COUNT: usize = 50;
const CALM_COUNT: usize = 20;
/// The end is checked at this interval, and must hold in [`QUIET_ROUNDS`] checks in a row.
const ROUND: Duration = Duration::from_secs(20);
const QUIET_ROUNDS: u32 = 3;
const ROUNDS_MAX: u32 = 45;

struct World {
    harness: Rc<Harness>,
    host: Arc<Host>,
    /// By the number of the history.
    records: RefCell<Vec<Record>>,
    worker_token: RefCell<Option<String>>,
}

/// Returns the number of steps.
pub async fn run(harness: Rc<Harness>, host: Arc<Host>, is_calm: bool, mut rng: Rng) -> Result<usize> {
    let world = World::new(harness.clone(), host);
    let mut teams: Vec<Team> =
        (0..count(is_calm)).map(|history| world.add(history, is_calm, rng.fork())).collect();
    world.start(scripts::of_worker(&world, None), &mut rng).await?;
    let tokens = if is_calm { Vec::new() } else { deployers::prepare(&harness, &mut rng).await? };
    try_join_all(teams.iter_mut().map(Team::connect)).await?;
    deployers::start(&world, tokens, &mut rng);
    let (work, mut keys) = (try_join_all(teams.iter_mut().map(Team::work)), Vec::new());
    if is_calm {
        work.await?;
    } else {
        sign_ins::set_provider(&harness, &mut rng).await?;
        let (faults, people) = (disturb(&world, rng.fork()), sign_ins::run(&world, rng.fork()));
        (.., keys) = tokio::try_join!(work, faults, people, deployers::rotate_keys(&harness, rng.fork()))?;
    }
    harness.enter(Phase::Convergence);
    if !is_calm {
        deployers::enable_identity(&harness, &mut rng).await?;
    }
    restore::release(&world, &mut teams).await?;
    let ended = settle(&world, &mut teams).await;
    let step_count = world.write_steps(teams.iter())?;
    world.check(|laws| laws.check_safety()).and(ended)?;
    world.check_coverage()?;
    restore::count_cases(&world);
    if !is_calm {
        deployers::check(&world, &keys, &mut rng).await?;
    }
    Ok(step_count)
}

pub fn count(is_calm: bool) -> usize {
    if is_calm { CALM_COUNT } else { COUNT }
}

/// Starts the faults of the cluster, or restores a single node from a backup, or lets that node's machine sleep.
async fn disturb(world: &World, mut rng: Rng) -> Result<()> {
    let harness = &world.harness;
    sleep(Duration::from_secs(rng.u64(5..40))).await;
    match rng.u32(..3) {
        0 if harness.nodes == 1 => return restore::restore(world, &mut rng).await,
        1 if harness.nodes == 1 => {
            harness.slept_at.set(turmoil::sim_elapsed());
            return Ok(());
        }
        _ => {}
    }
    world.records.borrow_mut().iter_mut().for_each(|record| record.had_faults = true);
    spawn_local(script::track_leader(harness.clone()));
    harness.enter(Phase::Faults);
    harness.reached(Phase::Recovery).await;
    Ok(())
}

/// Approves what still waits, until every head has its statuses and its verdict.
async fn settle(world: &World, teams: &mut [Team]) -> Result<()> {
    let mut quiet = 0;
    for _ in 0..ROUNDS_MAX {
        try_join_all(teams.iter_mut().map(Team::approve)).await?;
        if world.is_restored() {
            try_join_all(teams.iter_mut().map(Team::resume)).await?;
        }
        sleep(ROUND).await;
        try_join_all(teams.iter_mut().map(Team::read_verdicts)).await?;
        quiet = if world.check(|laws| laws.check_end()).is_ok() { quiet + 1 } else { 0 };
        if quiet == QUIET_ROUNDS {
            break;
        }
    }
    world.check(|laws| laws.check_end())
}

impl World {
    fn new(harness: Rc<Harness>, host: Arc<Host>) -> Rc<World> {
        Rc::new(World { harness, host, records: RefCell::default(), worker_token: RefCell::default() })
    }

    /// Waits for the cluster, and starts the workers and the deliveries.
    async fn start(self: &Rc<Self>, scripts: Scripts, rng: &mut Rng) -> Result<[Rc<SessionWorker>; 2]> {
        let token = access::log_in(&self.harness).await?;
        script::wait_for_bootstrap(&self.harness, &mut Http::default()).await?;
        let workers = ["w-1", "w-2"].map(|name| {
            SessionWorker::start(&self.harness, name, token.clone(), Some(scripts.clone()), rng.fork())
        });
        self.worker_token.replace(token);
        spawn_local(courier::deliver(self.clone(), rng.fork()));
        Ok(workers)
    }

    fn add(self: &Rc<Self>, history: usize, is_calm: bool, mut rng: Rng) -> Team {
        let (repository, mut content) = (Repository::new(history, is_calm, rng.fork()), self.host.lock());
        content.paths.insert(repository.path.clone(), (history, None));
        content.repositories.push(repository);
        self.records.borrow_mut().push(Record::default());
        Team::new(self.clone(), history, rng)
    }

    fn is_restored(&self) -> bool {
        self.records.borrow()[0].restored.is_some()
    }

    /// Returns the number of steps.
    fn write_steps<'a>(&self, teams: impl Iterator<Item = &'a Team>) -> Result<usize> {
        let (mut file, mut count) = (self.harness.file("histories.jsonl")?, 0);
        for (history, team) in teams.enumerate() {
            for step in &team.log {
                writeln!(file, "{}", json!([history, step]))?;
                count += 1;
            }
        }
        Ok(count)
    }

    /// Reports the first broken law of each history.
    fn check(&self, check: impl Fn(Laws<'_>) -> Result<()>) -> Result<()> {
        let (content, records) = (self.host.lock(), self.records.borrow());
        let broken = content.repositories.iter().zip(&*records).filter_map(|(repository, record)| {
            Some(format!("{} (history {})", check(Laws { repository, record }).err()?, repository.history))
        });
        let broken: Vec<_> = broken.collect();
        ensure!(broken.is_empty(), "{}", broken.join("\n"));
        Ok(())
    }

    /// The laws would also hold if nothing had happened.
    fn check_coverage(&self) -> Result<()> {
        let (content, records) = (self.host.lock(), self.records.borrow());
        let statuses = || content.repositories.iter().flat_map(|repository| &repository.statuses);
        statuses().find(|status| status.description == "Skipped").context("no file was skipped")?;
        statuses().find(|status| status.state == "failure").context("no commit was red")?;
        let mut deployments = records.iter().flat_map(|record| record.deployments("production"));
        deployments.find(|one| !one.secrets.is_empty()).context("no secret reached production").map(drop)
    }
}
