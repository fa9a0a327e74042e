//! Tests of workspaces and of placement by labels, as examples and as seeded histories.

use alloc::collections::BTreeMap;

use crate::{
    state::indexes::Indexes,
    tests::{random::Rng, rate_limits::running, *},
};

pub(super) const GRACE: Duration = Duration::from_secs(60);

fn labels(pairs: &[(&str, &str)]) -> Labels {
    pairs.iter().map(|(name, value)| ((*name).into(), (*value).into())).collect()
}

pub(super) fn join(cluster: &mut Cluster, name: &str, slots: u32, pairs: &[(&str, &str)]) {
    join_offering(cluster, name, slots, pairs, "b");
}

pub(super) fn join_offering(
    cluster: &mut Cluster,
    name: &str,
    slots: u32,
    pairs: &[(&str, &str)],
    action: &str,
) {
    let Command::RegisterComponent(mut info) = registration(name, slots) else { unreachable!() };
    info.labels = labels(pairs);
    info.capabilities = vec!["a".into(), action.into()];
    let (component, session) = (info.id.clone(), SessionId(Uuid::from_u128(cluster.rev.into())));
    cluster.ok(Command::RegisterComponent(info));
    cluster.ok(Command::ConnectComponent { component, session, node: NodeId(1), held: vec![] });
}

pub(super) fn leave(cluster: &mut Cluster, name: &str) {
    cluster.propose(Command::DeregisterComponent { component: name.parse().unwrap() });
}

pub(super) fn shared(needs: &[StepIx]) -> StepDef {
    let mut def = step("s", needs, does("a"));
    def.options.workspace = Some(WorkspaceUse { owner: 0, name: "default".into(), keep: None });
    def
}

/// Ann has completed the first of two steps and is executing the second. Bob is idle.
fn halfway() -> Cluster {
    let mut cluster = Cluster::new();
    join(&mut cluster, ANN, 1, &[("orc.disk", ANN)]);
    cluster.start_run(1, vec![shared(&[]), shared(&[0])]);
    join(&mut cluster, BOB, 9, &[("orc.disk", BOB)]);
    cluster.complete(step_task(1, 0), "null");
    cluster
}

/// The worker of a step's attempt, and whether the folder must exist.
pub(super) fn placed(cluster: &Cluster, run: u128, step: StepIx) -> Option<(&str, bool)> {
    let task = cluster.state.tasks.get(&step_task(run, step))?;
    Some((task.assignment.as_ref()?.component.as_str(), task.workspace()?.must_exist))
}

pub(super) fn repeat(cluster: &mut Cluster, earlier: u128, id: u128, how: Repeat, reuses: bool) {
    let old = cluster.run(earlier);
    let steps = (0..).zip(old.steps.clone());
    let carried = steps.filter(|(_, step)| reuses && step.status == StepStatus::Completed).collect();
    let earlier = Some(Earlier { run: old.id, how });
    let create = CreateRun { earlier, carried, ..CreateRun::new(run_id(id), old.definition) };
    cluster.ok(Command::CreateRun(create.into()));
}

pub(super) fn code(cluster: &Cluster, run: u128) -> &str {
    cluster.run(run).error.as_ref().map_or("", |error| &error.code)
}

#[test]
fn parallel_first_steps_go_to_one_worker_that_suits_all_steps() {
    let mut cluster = Cluster::new();
    join(&mut cluster, ANN, 9, &[("orc.disk", ANN)]);
    join(&mut cluster, "diskless", 9, &[("gpu", "1")]);
    join(&mut cluster, BOB, 2, &[("orc.disk", BOB), ("gpu", "1")]);
    let last = StepDef { labels: labels(&[("gpu", "1")]), ..shared(&[0]) };
    cluster.start_run(1, vec![shared(&[]), shared(&[]), shared(&[]), last]);
    assert_eq!(
        [0, 1, 2].map(|step| placed(&cluster, 1, step)),
        [Some((BOB, false)), Some((BOB, false)), None]
    );
    cluster.complete(step_task(1, 1), "null");
    assert_eq!(placed(&cluster, 1, 2), Some((BOB, true)));
}

#[test]
fn steps_wait_for_a_drained_worker_and_follow_its_disk_after_a_restart() {
    let mut cluster = halfway();
    cluster.ok(Command::DrainComponent { component: ANN.parse().unwrap(), within: Some(GRACE / 60) });
    cluster.pass(GRACE / 60);
    cluster.pass(2 * GRACE);
    let obstacle = cluster.state.obstacles().of(cluster.state.tasks.get(&step_task(1, 1)).unwrap());
    assert!(matches!(obstacle, Some(Obstacle::WorkspaceDraining { .. })));
    leave(&mut cluster, ANN);
    cluster.pass(GRACE - Duration::from_millis(1));
    join(&mut cluster, "renamed", 1, &[("orc.disk", ANN)]);
    assert_eq!(placed(&cluster, 1, 1), Some(("renamed", true)));
    assert!(cluster.state.scheduler.is_empty());
}

#[test]
fn a_workspace_is_lost_with_its_worker_and_a_retry_gets_a_new_one() {
    let mut cluster = halfway();
    leave(&mut cluster, ANN);
    cluster.pass(GRACE);
    assert_eq!(code(&cluster, 1), WORKSPACE_LOST);
    assert_eq!(cluster.state.workspace_folders(Some(ANN), None, 9), []);
    repeat(&mut cluster, 1, 2, Repeat::Retry, false);
    assert_eq!(placed(&cluster, 2, 0), Some((BOB, false)));
}

#[test]
fn a_missing_folder_is_not_retried() {
    let mut cluster = Cluster::new();
    join(&mut cluster, ANN, 1, &[("orc.disk", ANN)]);
    cluster.start_run(1, vec![StepDef { retry: Retry { limit: 5, ..retry() }, ..shared(&[]) }]);
    cluster.fail(step_task(1, 0), WORKSPACE_LOST);
    assert_eq!(code(&cluster, 1), WORKSPACE_LOST);
    assert_eq!(cluster.state.workspaces_of(run_id(1))[0].1, WorkspaceStatus::Lost);
}

#[test]
fn only_one_retry_takes_the_folder_over_and_a_rerun_leaves_it() {
    let mut cluster = halfway();
    cluster.fail(step_task(1, 1), "BROKEN");
    let folder = cluster.state.workspaces_of(run_id(1))[0].0.id.clone();
    cluster.pass(Duration::from_hours(23));
    repeat(&mut cluster, 1, 2, Repeat::Rerun, false);
    assert_eq!(placed(&cluster, 2, 0), Some((BOB, false)));
    repeat(&mut cluster, 1, 3, Repeat::Retry, true);
    assert_eq!(placed(&cluster, 3, 1), Some((ANN, true)));
    repeat(&mut cluster, 1, 4, Repeat::Retry, true);
    assert_eq!(code(&cluster, 4), WORKSPACE_LOST);
    cluster.complete(step_task(3, 1), "null");
    cluster.pass(Duration::from_mins(59));
    assert_eq!(cluster.state.workspace_folders(Some(ANN), None, 9)[0].0.id, folder);
    cluster.pass(Duration::from_mins(1));
    assert_eq!(cluster.state.workspace_folders(Some(ANN), None, 9), []);
}

#[test]
fn a_workspace_goes_to_a_worker_with_the_actions_of_all_its_steps() {
    for (action, expected) in [("build", ANN), ("deploy", BOB), ("unknown", ANN)] {
        let mut cluster = Cluster::new();
        join_offering(&mut cluster, ANN, 9, &[("orc.disk", ANN)], "build");
        join_offering(&mut cluster, BOB, 1, &[("orc.disk", BOB)], "deploy");
        cluster.start_run(1, vec![shared(&[]), StepDef { kind: does(action), ..shared(&[0]) }]);
        assert_eq!(placed(&cluster, 1, 0), Some((expected, false)), "{action}");
    }
}

#[test]
fn an_agent_worker_that_lists_no_provider_may_have_any() {
    let (wanted, other) = (("orc.provider.x", "true"), ("orc.provider.y", "true"));
    for (rules, label, action, count) in [
        (Rules::V3, wanted, "agent", 1),
        (Rules::V3, other, "agent", 0),
        (Rules::V3, ("orc.provider.x", "fallback"), "agent", 1),
        (Rules::V3, ("orc.provider.x", "false"), "agent", 0),
        (Rules::V3, ("orc.setup", "1"), "agent", 1),
        (Rules::V3, ("orc.setup", "1"), "run", 0),
        (Rules::V2, ("os", "x"), "agent", 0),
    ] {
        let mut cluster = Cluster::under(rules);
        join_offering(&mut cluster, ANN, 1, &[label], action);
        cluster.start_run(1, vec![StepDef { labels: labels(&[wanted]), ..step("s", &[], does("a")) }]);
        assert_eq!(running(&cluster).len(), count, "{rules:?} {label:?}");
    }
}

#[test]
fn a_step_waits_for_a_busy_worker_with_its_provider_instead_of_a_fallback() {
    let wanted = [("orc.provider.x", "true")];
    let mut cluster = Cluster::under(Rules::V3);
    join_offering(&mut cluster, ANN, 4, &[("orc.provider.x", "fallback")], "agent");
    join_offering(&mut cluster, BOB, 1, &wanted, "agent");
    for run in [1, 2] {
        cluster.start_run(run, vec![StepDef { labels: labels(&wanted), ..step("s", &[], does("a")) }]);
    }
    assert_eq!(running(&cluster).len(), 1);
}

fn act(cluster: &mut Cluster, rng: &mut Rng, runs: &mut Vec<u128>) {
    let (name, next) = (rng.pick(&[ANN, BOB, "cid"]).unwrap(), u128::from(cluster.rev) + 1);
    match (rng.below(14), rng.pick(&running(cluster)), rng.pick(runs)) {
        (0, ..) => {
            let mut steps = vec![shared(&[]), shared(&[]), shared(&[0]), shared(&[1, 2])];
            let fairness = Some(Fairness { key: name.into(), weight: 1 });
            steps[1].options.scheduling = Some(Scheduling { fairness, ..Scheduling::default() }.into());
            cluster.start_run(next, steps);
            runs.push(next);
        }
        (1 | 2, ..) => join(cluster, name, 2, &[("orc.disk", name)]),
        (3, ..) => leave(cluster, name),
        (4..=6, Some(task), _) => cluster.complete(task, "null"),
        (7, Some(task), _) => cluster.fail(task, rng.pick(&["BROKEN", WORKSPACE_LOST]).unwrap()),
        (8, _, Some(run)) if cluster.run(run).error.is_some() && cluster.run(run).status.is_terminal() => {
            repeat(cluster, run, next, Repeat::Retry, rng.chance(70));
            runs.push(next);
        }
        (9 | 10, _, Some(run)) => {
            let (run, reason) = (run_id(run), Text::from("no"));
            let commands = [
                Command::PauseRun { run },
                Command::ResumeRun { run },
                Command::CancelRun { run, reason: reason.clone() },
                Command::TerminateRun { run, reason },
            ];
            cluster.propose(rng.pick(&commands).unwrap());
        }
        _ => cluster.pass(Duration::from_secs(rng.below(40))),
    }
}

#[test]
fn a_folder_never_moves_and_nothing_is_left_behind() {
    for seed in 0..40 {
        let (mut cluster, mut rng) = (Cluster::new(), Rng(seed));
        let (mut runs, mut homes) = (Vec::new(), BTreeMap::new());
        for _ in 0..150 {
            act(&mut cluster, &mut rng, &mut runs);
            let state = &cluster.state;
            assert_eq!(state.indexes, Indexes::of(state), "seed {seed}");
            for (id, task) in state.tasks.iter() {
                let (Some(attempt), Some(folder)) = (&task.assignment, task.workspace()) else { continue };
                let home = homes.entry(folder.id.clone()).or_insert(attempt.component.clone());
                assert_eq!(*home, attempt.component, "seed {seed}");
                assert!(folder.must_exist || id.step().unwrap().1 < 2, "seed {seed}: {id} may find no files");
            }
        }
        for run in runs {
            cluster.propose(Command::TerminateRun { run: run_id(run), reason: "over".into() });
        }
        cluster.pass(Duration::from_hours(24));
        assert!(cluster.state.workspaces.is_empty() && cluster.state.scheduler.is_empty(), "seed {seed}");
    }
}
