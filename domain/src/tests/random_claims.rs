//! Random histories in which a pool's workers start, fail and vanish among all other commands. Besides the usual
//! invariants, a claim keeps to its job, and its pool to its limit.

use alloc::collections::BTreeMap;

use crate::tests::{
    claims::{opening, pool, pool_registration, reporting, worker_registration},
    histories::{Replicas, SeedReporter, finish, must_cover, seeds},
    random::{Rng, random_command, random_effect_result},
    workspaces::shared,
    *,
};

const SLOTS: u32 = 3;

#[test]
fn random_claims_preserve_all_invariants() {
    let mut used_count = 0;
    for seed in seeds(128) {
        let _reporter = SeedReporter(seed);
        used_count += history(&mut Rng(seed));
    }
    assert!(used_count > 0 || !must_cover(), "some claims are used");
}

/// Returns the number of claims whose worker got a task.
fn history(rng: &mut Rng) -> usize {
    let (mut replicas, mut jobs) = (Replicas::new(), BTreeMap::new());
    let limits = ClusterConfig { runs_active_max: 3, tasks_running_max: 5, ..ClusterConfig::default() };
    for command in [
        Command::RaiseRules { to: Rules::LATEST },
        Command::Configure(limits.into()),
        pool_registration(SLOTS),
    ] {
        replicas.apply(command.into());
    }
    for next in (1_000..4_000).step_by(10) {
        replicas.clock = Timestamp(replicas.clock.0 + rng.below(100));
        let state = &replicas.stable;
        let chosen = match rng.below(20) {
            0 => Some(create_run(next, &job(next))),
            1 => Some(opening(&pool(), "bridge", next)),
            2..10 => of_claim(rng, state, next),
            10..14 => random_effect_result(rng, state),
            _ => None,
        };
        replicas.apply(chosen.unwrap_or_else(|| random_command(rng, state, next)).into());
        check(&replicas.stable, &mut jobs);
        if rng.chance(10) {
            replicas.restart_other();
        }
    }
    let claims = Vec::from_iter(replicas.stable.claims_of(&pool()).map(|(worker, _)| worker.id.clone()));
    for component in [pool()].into_iter().chain(claims) {
        replicas.apply(Command::DeregisterComponent { component }.into());
    }
    for run in Vec::from_iter(replicas.stable.runs.iter().map(|(id, _)| *id)) {
        // No other worker has a disk.
        if replicas.stable.workspace_rows(run).next().is_some() {
            replicas.apply(Command::TerminateRun { run, reason: "no pool".into() }.into());
        }
    }
    finish(rng, &mut replicas);
    replicas.agree();
    jobs.len()
}

fn job(id: u128) -> Arc<Definition> {
    let named = |(id, step): (&str, StepDef)| StepDef { id: id.into(), ..step };
    definition(id, [("one", shared(&[])), ("two", shared(&[])), ("last", shared(&[0, 1]))].map(named).into())
}

fn of_claim(rng: &mut Rng, state: &State, next: u128) -> Option<Command> {
    let worker = rng.pick(&Vec::from_iter(state.claims_of(&pool()).map(|(worker, _)| worker)))?;
    let (id, session) = (&worker.id, worker.session.as_ref().map(|session| session.id));
    Some(match (rng.below(10), session) {
        (0, _) => reporting(id, ClaimState::Live, "pulling"),
        (1 | 2, _) => {
            reporting(id, if rng.chance(80) { ClaimState::Ended } else { ClaimState::Refused }, "gone")
        }
        (3, None) => reporting(id, ClaimState::Vanished, "not listed"),
        (_, None) if worker.capabilities.is_empty() => worker_registration(id),
        (3..8, Some(session)) => {
            let end = if rng.chance(50) { SessionEnd::Lost } else { SessionEnd::Closed };
            Command::EndSession { component: id.clone(), session, end }
        }
        _ => opening(id, if rng.chance(90) { "first" } else { "second" }, next),
    })
}

/// `jobs` has the workspace or the task that each claim has worked on.
fn check(state: &State, jobs: &mut BTreeMap<ComponentId, Result<WorkspaceKey, TaskId>>) {
    assert!(state.claims_of(&pool()).count() <= SLOTS as usize);
    assert!(!state.running().contains_key(&pool()), "a pool executes nothing");
    for (id, task) in state.tasks.iter() {
        if let Some(claim) = &task.claim {
            let worker = state.components.get(claim).expect("the claim of a task exists");
            assert_eq!(
                (task.status, state.claimed_tasks(worker).filter(|own| own.id == *id).count()),
                (TaskStatus::Queued, 1)
            );
        }
        let worker = task.assignment.as_ref().and_then(|running| state.components.get(&running.component));
        if let Some(worker) = worker.filter(|worker| worker.claim.is_some()) {
            let job = task.workspace().map(|used| used.key.clone()).ok_or(*id);
            assert_eq!(*jobs.entry(worker.id.clone()).or_insert_with(|| job.clone()), job);
        }
    }
}
