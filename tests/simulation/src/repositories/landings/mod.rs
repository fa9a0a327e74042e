//! Simulates repositories in which `repo.land` merges the pull requests of agents and of people, and checks law 12.

pub mod backlogs;
mod laws;
mod lint;
mod people;
mod project;
mod worker;

use std::{
    collections::{BTreeMap, BTreeSet},
    rc::Rc,
    sync::Arc,
    time::Duration,
};

use anyhow::{Result, ensure};
use fastrand::Rng;
use futures::future::{join_all, try_join_all};
use orc_internal::git_host::ReviewVerdict;
use tokio::{task::spawn_local, time::sleep};

use super::{Host, ROUND, World, forum::STRANGER, git::Id, repository::Repository};
use crate::{
    harness::{Harness, Phase},
    script,
    session::{Scripts, SessionWorker},
};
pub use lint::WORKFLOW;
use people::People;
use project::Task;

/// One history for each host and each set of merge methods.
pub const COUNT: usize = 8;
/// A waiting landing may read the host only once a minute, and the landings of a repository take turns.
const ROUNDS_MAX: u32 = 120;
/// Vetoes stay for this many rounds, in which another writer has approved.
const VETO_ROUNDS: u32 = 4;
/// An obstacle ends the landing of a person's pull request, so writers repeat their command after this many rounds.
const COMMAND_ROUNDS: u32 = 6;
const KILLS: usize = 4;

/// What the workers and the people of one history have done. The maps with a `u64` are by issue.
#[derive(Default)]
pub struct Work {
    tasks: BTreeMap<u64, Task>,
    /// When a person closed the issue or its pull request.
    closed_at: BTreeMap<u64, Duration>,
    /// When a person pushed each commit to `main`.
    pushed_at: BTreeMap<Id, Duration>,
    /// The agent's folder after each issue's round, as a commit that no ref has.
    folders: BTreeMap<(u64, usize), Id>,
    prompts: Vec<(u64, String)>,
    starts: Vec<backlogs::Start>,
    /// The text of each round that has only answered a question.
    replies: Vec<(u64, String)>,
    forced_pushes: Vec<ForcedPush>,
    /// The commit of each order and tree.
    built: BTreeMap<(String, Option<Id>), Id>,
    /// Each commit that has passed its tests, and when.
    passed: Vec<(Id, Duration)>,
    /// The node's last answer to `repo.land`, which explains a landing that does not end.
    answers: BTreeMap<u64, String>,
    endings: BTreeMap<u64, Ending>,
    text_conflict_count: usize,
    /// Counts the red merges of two green commits.
    semantic_conflict_count: usize,
    /// Counts the rounds whose `change.onto` has replaced the agent's files.
    reset_count: usize,
    /// The folders that needed no new commit.
    kept: BTreeSet<Id>,
}

struct ForcedPush {
    number: u64,
    /// The index of the repository's state that this push has made.
    state: usize,
    dropped: Vec<String>,
}

#[derive(Debug, Clone, Copy, PartialEq, Eq)]
enum Ending {
    Merged,
    Unmerged,
    /// The step has failed with `MERGED_UNAPPROVED`, and names a push.
    Overtaken,
    /// The same, but it names a veto or a request for a round.
    Vetoed,
}

/// Returns the number of steps.
pub async fn run(harness: Rc<Harness>, host: Arc<Host>, mut rng: Rng) -> Result<usize> {
    let world = World::new(harness.clone(), host);
    let mut teams: Vec<People> = (0..COUNT).map(|history| People::new(&world, history, rng.fork())).collect();
    let executed = world.clone();
    let scripts: Scripts = Rc::new(move |order, rng| Box::pin(worker::execute(executed.clone(), order, rng)));
    let workers = world.start(scripts, &mut rng).await?;
    try_join_all(teams.iter_mut().map(People::connect)).await?;
    tokio::join!(
        join_all(teams.iter_mut().map(People::work)),
        disturb_nodes(&harness, rng.fork()),
        kill_workers(&workers, rng.fork())
    );
    harness.enter(Phase::Convergence);
    world.host.lock().repositories.iter_mut().for_each(|repository| repository.is_calm = true);
    let ended = settle(&world, &mut teams).await;
    let step_count = world.write_steps(teams.iter().map(|people| &people.team))?;
    ended?;
    check_coverage(&world)?;
    Ok(step_count)
}

async fn disturb_nodes(harness: &Rc<Harness>, mut rng: Rng) {
    sleep(Duration::from_secs(rng.u64(5..150))).await;
    spawn_local(script::track_leader(harness.clone()));
    harness.enter(Phase::Faults);
    harness.reached(Phase::Recovery).await;
}

/// A worker returns before the cluster moves its workspaces, because the simulated agent stores no checkpoint.
async fn kill_workers(workers: &[Rc<SessionWorker>], mut rng: Rng) {
    for _ in 0..KILLS {
        sleep(Duration::from_millis(rng.u64(10_000..60_000))).await;
        workers[rng.usize(..workers.len())].kill(Duration::from_millis(rng.u64(..8_000)));
    }
}

/// Approves each pull request that lacks an approval, until all landings have ended.
async fn settle(world: &World, teams: &mut [People]) -> Result<()> {
    for round in 0..ROUNDS_MAX {
        for people in &mut *teams {
            people.approve(round >= VETO_ROUNDS);
            if round.is_multiple_of(COMMAND_ROUNDS) {
                people.command_merges();
            }
        }
        sleep(ROUND).await;
        world.check(|laws| laws.check_landings())?;
        if world.check(|laws| laws.check_endings()).is_ok() {
            break;
        }
    }
    world.check(|laws| laws.check_endings())
}

/// The law would also hold if nothing had happened.
fn check_coverage(world: &World) -> Result<()> {
    let (content, records) = (world.host.lock(), world.records.borrow());
    let of_host = |count: fn(&Repository) -> usize| content.repositories.iter().map(count).sum::<usize>();
    let of_work = |count: fn(&Work) -> usize| records.iter().map(|record| count(&record.work)).sum::<usize>();
    for (name, count, count_min) in [
        ("landings", of_host(|repository| repository.forum.landings.len()), 3 * COUNT),
        ("landings of the queue's merges", of_host(queued_count), COUNT),
        ("landings of people's pull requests", of_host(commanded_count), COUNT),
        ("vetoes", of_host(veto_count), 1),
        ("conflicts in text", of_work(|work| work.text_conflict_count), 1),
        ("conflicts in meaning", of_work(|work| work.semantic_conflict_count), 1),
        ("forced pushes", of_work(|work| work.forced_pushes.len()), 1),
        ("replaced folders", of_work(|work| work.reset_count), 1),
        ("mere answers", of_work(|work| work.replies.len()), 1),
        ("rounds without a commit", of_work(|work| work.kept.len()), 1),
    ] {
        world.harness.cases.borrow_mut().push((count, name));
        ensure!(count >= count_min, "the histories have only {count} {name}, and need {count_min}");
    }
    Ok(())
}

fn queued_count(repository: &Repository) -> usize {
    let landings = repository.forum.landings.iter();
    landings.filter(|landing| repository.before_merge(landing.head).is_some()).count()
}

fn commanded_count(repository: &Repository) -> usize {
    let landings = repository.forum.landings.iter();
    landings.filter(|landing| repository.named_issue(landing.number).is_none()).count()
}

fn veto_count(repository: &Repository) -> usize {
    let reviews = repository.forum.reviews.iter().map(|posted| &posted.item);
    reviews
        .filter(|review| review.verdict == ReviewVerdict::ChangesRequested && review.author != STRANGER)
        .count()
}

impl World {
    fn with_work<T>(&self, history: usize, work: impl FnOnce(&mut Repository, &mut Work) -> T) -> T {
        work(&mut self.host.lock().repositories[history], &mut self.records.borrow_mut()[history].work)
    }
}
