//! Seeded histories of two repositories. The checks read the origins of runs, and neither shares nor reservations.

use super::*;
use crate::tests::{
    histories::{SeedReporter, seeds},
    random::Rng,
};

const LEVELS: [Trust; 3] = [Trust::Trusted, Trust::Branch, Trust::Fork];

#[test]
fn random_commits_stay_on_their_workers_and_within_their_limits() {
    for seed in seeds(32) {
        let _reporter = SeedReporter(seed);
        let (mut teams, mut rng) = (Teams::new(), Rng(seed));
        let [tasks, runs, slots] = [4, 4, 6].map(|most| 1 + rng.below(most) as u32);
        teams.cluster.configure(|config| (config.runs_active_max, config.runs_live_max) = (slots, 80));
        let limits = RepositoryLimits {
            running_tasks: Some(tasks),
            active_runs: Some(runs),
            ..RepositoryLimits::default()
        };
        teams.send(limit(SHOP, limits));
        for (name, repos) in [("ci", None), ("web", Some("web/*")), ("prod", None)] {
            teams.hire(name, 1 + rng.below(3) as u32, repos);
        }
        teams.send(reserve("prod"));
        for _ in 0..60 {
            act(&mut teams, &mut rng);
            check(&teams.cluster.state, tasks);
        }
        for _ in 0..1_000 {
            if running(&teams.cluster).is_empty() {
                break;
            }
            teams.free_slot();
            check(&teams.cluster.state, tasks);
        }
        let state = &teams.cluster.state;
        for (_, run) in state.runs.iter() {
            let first = &state.definitions.get(&run.definition).unwrap().steps[0];
            assert!(first.labels.values().any(|value| &**value == "prod"), "this run does not end: {run:?}");
        }
    }
}

#[test]
fn after_any_flood_another_repository_gets_the_next_free_slot() {
    for seed in seeds(48) {
        let _reporter = SeedReporter(seed);
        let (mut teams, mut rng) = (Teams::new(), Rng(seed));
        teams.cluster.configure(|config| (config.runs_active_max, config.runs_live_max) = (4, 100));
        let trust = rng.pick(&LEVELS).unwrap();
        // Only trusted commits may execute in all run slots.
        let slots = 1 + rng.below(if trust == Trust::Trusted { 3 } else { 8 }) as u32;
        teams.hire("ci", slots, None);
        for _ in 0..=rng.below(12) {
            let flood = match rng.below(5) {
                0 => items(150, pause()),
                1 | 2 => items(1 + rng.below(8) as u32, script(&[])),
                _ => job(&[]),
            };
            let priority = rng.pick(&Priority::ALL).unwrap().0;
            let create = teams.commit(SHOP, trust, Definition { priority, ..flood });
            _ = teams.propose(Command::CreateRun(create));
        }
        let main = teams.push(PAY, Trust::Trusted, job(&[]));
        if !teams.attempts().contains(&(main, "ci")) {
            assert_eq!(teams.attempts().len(), slots as usize, "the job waits beside a free slot");
            teams.free_slot();
        }
        teams.send(teams.completion(step_task(main, 0)));
        assert_eq!(teams.cluster.run(main).status, RunStatus::Completed);
    }
}

fn act(teams: &mut Teams, rng: &mut Rng) {
    let command = match (rng.below(20), rng.pick(&running(&teams.cluster))) {
        (0..9, Some(task)) => teams.completion(task),
        (9, _) => Command::CancelRun { run: run_id(rng.below(30).into()), reason: "no".into() },
        (10, _) => return teams.hire(rng.pick(&["ci", "prod"]).unwrap(), 1 + rng.below(3) as u32, None),
        (11, _) => Command::CreateTasks { tasks: vec![new_task(teams.cluster.rev.into(), "run", &[])] },
        (12, _) => Command::CreateRun(teams.commit(PAY, Trust::Trusted, release())),
        _ => {
            let mut keyed = script(&[]);
            let fairness = Some(Fairness { key: rng.below(2).to_string().into(), weight: 1 });
            keyed.options.scheduling = Some(Scheduling { fairness, ..Scheduling::default() }.into());
            let drawn = match rng.below(4) {
                0 => job(&[rng.pick(&LABELS_OF_PROD).unwrap()]),
                1 => release(),
                2 => items(4, keyed),
                _ => file(vec![script(&[]), StepDef { only_if: Some("true".into()), ..keyed }], None),
            };
            let drawn = Definition { priority: rng.pick(&Priority::ALL).unwrap().0, ..drawn };
            Command::CreateRun(teams.commit(
                rng.pick(&[SHOP, PAY]).unwrap(),
                rng.pick(&LEVELS).unwrap(),
                drawn,
            ))
        }
    };
    _ = teams.propose(command);
}

/// `tasks_max` is the limit of [`SHOP`].
fn check(state: &State, tasks_max: u32) {
    let mut counts = [0, 0];
    for (_, task) in state.tasks.iter() {
        let Some(worker) = task.assignment.as_ref().map(|running| running.component.as_str()) else {
            continue;
        };
        let run = state.runs_around(task).next();
        let git = run.and_then(|run| run.origin.git.as_deref());
        let may_deploy = git.is_some_and(|git| &*git.repo == PAY && git.trust == Trust::Trusted);
        assert_eq!(worker == "prod", may_deploy && run.and_then(Run::environment).is_some(), "{task:?}");
        match git.filter(|git| &*git.repo == SHOP) {
            Some(git) => counts[usize::from(git.is_fork())] += 1,
            None => assert_ne!(worker, "web", "{task:?}"),
        }
    }
    assert!(counts[0] <= tasks_max && counts[1] <= (tasks_max / 2).max(1), "{counts:?} of {tasks_max}");
}
