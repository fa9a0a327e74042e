//! Simulates repositories whose issues block each other, and in which a requirement becomes a plan. Checks law 14.

mod agents;
mod laws;
mod people;

use std::{rc::Rc, sync::Arc, time::Duration};

use anyhow::{Result, ensure};
use fastrand::Rng;
use futures::future::{join_all, try_join_all};
use tokio::time::sleep;

use super::{disturb_nodes, kill_workers};
use crate::{
    harness::{Harness, Phase},
    repositories::{Host, ROUND, World, git::Id, laws::Laws},
    session::Scripts,
};
use people::People;

/// Two histories for each host.
pub const COUNT: usize = 4;
/// Writers label these issues for agents.
const LABELLED: [u64; 5] = [1, 2, 3, 4, 5];
/// People resolve or drop these issues themselves.
const MANUAL: [u64; 2] = [6, 7];
/// The issue with the plan. Its tasks get the next numbers.
const REQUIREMENT: u64 = 10;
const ROUNDS_MAX: u32 = 120;
/// Writers look after stuck issues at this interval.
const CARE_ROUNDS: u32 = 6;

/// The first round of a run has reached a worker.
pub struct Start {
    issue: u64,
    at: Duration,
    commit: Id,
    prompt: String,
}

/// Returns the number of steps.
pub async fn run(harness: Rc<Harness>, host: Arc<Host>, mut rng: Rng) -> Result<usize> {
    let world = World::new(harness.clone(), host);
    let mut teams: Vec<People> = (0..COUNT).map(|history| People::new(&world, history, rng.fork())).collect();
    let executed = world.clone();
    let scripts: Scripts = Rc::new(move |order, rng| Box::pin(agents::execute(executed.clone(), order, rng)));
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

/// The writers remove each obstacle, until all issues are closed.
async fn settle(world: &World, teams: &mut [People]) -> Result<()> {
    for round in 0..ROUNDS_MAX {
        world.check(|laws| laws.check_order())?;
        if world.check(|laws| laws.check_backlog_ends()).is_ok() {
            break;
        }
        for people in &mut *teams {
            people.review();
            if round.is_multiple_of(CARE_ROUNDS) {
                people.remove_obstacles();
            }
        }
        sleep(ROUND).await;
    }
    world.check(|laws| laws.check_order().and_then(|()| laws.check_backlog_ends()))
}

/// The law would also hold if nothing had happened.
fn check_coverage(world: &World) -> Result<()> {
    let (content, records) = (world.host.lock(), world.records.borrow());
    let all =
        || content.repositories.iter().zip(&*records).map(|(repository, record)| Laws { repository, record });
    let blocked: usize = all().map(|laws| laws.blocked_start_count()).sum();
    let done = content.repositories.iter().map(|repository| repository.forum.done.len()).sum();
    let edited = all().map(|laws| laws.edited_start_count()).sum();
    for (name, count, count_min) in [
        ("starts after blockers", blocked, 3 * COUNT),
        ("starts of edited tasks", edited, 1),
        ("reports of done work", done, COUNT),
    ] {
        world.harness.cases.borrow_mut().push((count, name));
        ensure!(count >= count_min, "the histories have only {count} {name}, and need {count_min}");
    }
    Ok(())
}
