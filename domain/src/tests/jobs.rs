//! Tests of jobs. `actors/tests/laws` combines these rules with all forms of steps.

use alloc::string::String;

use crate::{
    state::indexes::Indexes,
    tests::{
        workspaces::{code, join, leave, placed, repeat, shared},
        *,
    },
};

fn hire(cluster: &mut Cluster, name: &str, slots: u32, more: &[(&str, &str)]) {
    join(
        cluster,
        name,
        slots,
        &[&[("orc.disk", name), ("orc.job", "1"), ("orc.checkout", "1")], more].concat(),
    );
}

/// Two steps in a workspace with a checkout.
fn job(change: impl Fn(&mut StepDef, &mut StepDef)) -> Vec<StepDef> {
    let [mut build, mut test] = [("build", &[][..]), ("test", &[0])].map(|(id, needs)| {
        let mut step =
            StepDef { id: id.into(), labels: [("orc.checkout".into(), "1".into())].into(), ..shared(needs) };
        (step.retry.limit, step.retry.lost_max) = (1, 10);
        step
    });
    change(&mut build, &mut test);
    vec![build, test]
}

/// Ann has completed the first step and is executing the second. Bob is idle.
fn halfway(change: impl Fn(&mut StepDef, &mut StepDef)) -> Cluster {
    let mut cluster = Cluster::new();
    hire(&mut cluster, ANN, 1, &[]);
    cluster.start_run(1, job(change));
    hire(&mut cluster, BOB, 2, &[]);
    cluster.complete(step_task(1, 0), "1");
    cluster
}

/// Completes the attempts of a run's second step, and returns the steps that they have executed.
fn finish(cluster: &mut Cluster, run: u128) -> Vec<String> {
    let next = |_| {
        assert_eq!(cluster.state.indexes, Indexes::of(&cluster.state));
        let task = cluster.state.tasks.get(&step_task(run, 1))?;
        let path = task.repeated_step().map_or("test", |step| &step.path).to_string();
        cluster.complete(step_task(run, 1), "2");
        Some(path)
    };
    (0..9).map_while(next).collect()
}

#[test]
fn a_lost_job_repeats_its_steps_elsewhere_and_keeps_their_results() {
    let mut cluster = halfway(|_, _| ());
    leave(&mut cluster, ANN);
    assert_eq!(placed(&cluster, 1, 1), Some((BOB, false)));
    assert_eq!(finish(&mut cluster, 1), ["build", "test"]);
    assert_eq!(
        (cluster.run(1).steps[0].output.clone(), cluster.run(1).steps[1].attempts),
        (Some("1".into()), 2)
    );
}

#[test]
fn a_step_that_fails_when_it_is_repeated_fails_its_job() {
    let mut cluster = halfway(|_, _| ());
    leave(&mut cluster, ANN);
    cluster.fail(step_task(1, 1), "BROKEN");
    assert_eq!(code(&cluster, 1), WORKSPACE_LOST);
}

#[test]
fn completed_effects_are_not_repeated_and_interrupted_ones_only_if_the_file_allows_it() {
    for (allows_repeat, executed, error) in [(false, &[][..], "OUTCOME_UNKNOWN"), (true, &["test"], "")] {
        let mut cluster = halfway(|build, test| {
            (build.options.has_effects, test.options.has_effects, test.options.allows_repeat) =
                (true, true, allows_repeat);
        });
        super::absence::lose_session(&mut cluster, ANN);
        leave(&mut cluster, ANN);
        assert_eq!(finish(&mut cluster, 1), executed);
        assert_eq!(code(&cluster, 1), error);
    }
}

#[test]
fn a_retry_gets_a_new_folder_even_after_the_old_one_has_expired() {
    for hours in [0, 48] {
        let mut cluster = halfway(|_, test| test.options.has_effects = true);
        let definition = cluster.state.definitions.share(&cluster.run(1).definition);
        cluster.fail(step_task(1, 1), "BROKEN");
        cluster.pass(Duration::from_hours(hours));
        // This run brings the definition back into memory.
        cluster.ok(Command::CreateRun(
            CreateRun { body: definition, ..CreateRun::new(run_id(9), cluster.run(1).definition) }.into(),
        ));
        repeat(&mut cluster, 1, 2, Repeat::Retry, true);
        assert_eq!(finish(&mut cluster, 2), ["build", "test"]);
    }
}

#[test]
fn an_unfit_worker_costs_no_attempt_even_of_a_step_with_effects() {
    let mut cluster = halfway(|_, test| test.options.has_effects = true);
    cluster.fail(step_task(1, 1), "WORKER_UNFIT");
    cluster.pass(Duration::from_secs(1));
    assert_eq!(finish(&mut cluster, 1), ["build", "test"]);
    assert_eq!(cluster.run(1).steps[1].attempts, 1);
}

#[test]
fn a_busy_model_costs_no_slot_and_no_attempt_until_the_pauses_are_used_up() {
    let (mut cluster, id) = (Cluster::new(), step_task(1, 0));
    hire(&mut cluster, ANN, 1, &[]);
    let mut patient = definition(1, job(|_, _| ()));
    alloc::sync::Arc::get_mut(&mut patient).expect("it has one owner").timeout = Duration::from_hours(24);
    cluster.ok(create_run(1, &patient));
    let mut pauses = Vec::new();
    for asked in [None, None, Some(120), Some(99_999)].into_iter().chain([None; 16]) {
        let (token, failure) = (cluster.token(id), Failure::new("MODEL_BUSY", "it is overloaded"));
        let retry_after = asked.map(Duration::from_secs);
        cluster.ok(Command::FailTask { task: id, token, failure, retryable: true, retry_after });
        let task = cluster.state.tasks.get(&id).expect("the task waits");
        assert_eq!((task.attempts, task.failures, task.assignment.is_some()), (0, 0, false));
        assert_eq!(cluster.state.job_of(task).and_then(|job| job.reserved_on.clone()), None);
        let pause = task.retry_at.expect("the task has a pause").since(cluster.clock);
        pauses.push(pause.as_secs());
        cluster.pass(pause);
    }
    assert_eq!(pauses[..8], [5, 10, 120, 3_600, 80, 160, 300, 300]);
    cluster.fail(id, "MODEL_BUSY");
    assert_eq!(code(&cluster, 1), "MODEL_BUSY");
}

#[test]
fn a_step_that_fills_every_disk_fails_in_the_end() {
    let mut cluster = Cluster::new();
    hire(&mut cluster, ANN, 1, &[]);
    cluster.start_run(1, job(|_, _| ()));
    for _ in 0..5 {
        cluster.fail(step_task(1, 0), "DISK_FULL");
        cluster.pass(Duration::from_secs(1));
    }
    assert_eq!(code(&cluster, 1), "DISK_FULL");
}

#[test]
fn lost_and_repeated_attempts_do_not_count_towards_the_timeout_of_their_run() {
    let mut cluster = halfway(|_, _| ());
    let (before, lost) = (cluster.run(1).deadline.unwrap(), Duration::from_secs(3));
    cluster.pass(lost);
    leave(&mut cluster, ANN);
    assert!(cluster.run(1).deadline > Some(before + lost * 2));
    cluster.pass(lost);
    cluster.complete(step_task(1, 1), "1");
    assert_eq!(cluster.run(1).deadline, Some(before + lost * 2));
}

#[test]
fn a_job_keeps_its_slot_while_its_next_step_is_evaluated_but_not_during_a_delay() {
    for is_delay in [false, true] {
        let mut cluster = Cluster::new();
        hire(&mut cluster, ANN, 1, &[]);
        cluster.start_run(
            1,
            job(|_, test| match is_delay {
                true => test.kind = StepKind::Delay { duration: Duration::from_secs(9) },
                false => test.only_if = Some("true".into()),
            }),
        );
        cluster.start_run(2, job(|_, _| ()));
        cluster.complete(step_task(1, 0), "1");
        assert_eq!(placed(&cluster, 2, 0).is_some(), is_delay);
        assert_eq!(cluster.state.indexes, Indexes::of(&cluster.state));
    }
}

#[test]
fn a_worker_for_one_job_finishes_it_and_gets_no_other() {
    let mut cluster = Cluster::new();
    for run in [1, 2] {
        cluster.start_run(run, job(|_, _| ()));
    }
    hire(&mut cluster, ANN, 9, &[("orc.exit", "job")]);
    cluster.complete(step_task(1, 0), "1");
    assert_eq!(finish(&mut cluster, 1), ["test"]);
    assert_eq!(placed(&cluster, 2, 0), None);
}

#[test]
fn a_job_leaves_its_worker_at_the_deadline_of_a_drain() {
    let mut cluster = halfway(|_, _| ());
    cluster.ok(Command::DrainComponent { component: ANN.parse().unwrap(), within: Some(Duration::ZERO) });
    cluster.pass(Duration::from_secs(1));
    cluster.fail(step_task(1, 1), "CANCELLED");
    assert_eq!(placed(&cluster, 1, 1), Some((BOB, false)));
}

#[test]
fn the_clock_of_a_block_starts_with_its_first_script() {
    for (work_s, is_in_time) in [(20, true), (30, false)] {
        let mut cluster = Cluster::new();
        let kind = StepKind::Block(Box::new(Block { body: 1, ..Block::default() }));
        let block = StepDef { limit: Some(Duration::from_secs(25)), ..step("job", &[], kind) };
        let file =
            Definition { blocks: vec![linked(job(|_, _| ()))], ..(*definition(1, vec![block])).clone() };
        cluster.ok(create_run(1, &Arc::new(file)));
        let evaluation = Evaluation::Block(Box::default());
        cluster.ok(Command::RecordEvaluation { run: run_id(1), point: EvalPoint::Step(0), evaluation });
        cluster.pass(Duration::from_secs(100));
        let inner = cluster.state.indexes.children(&run_id(1)).next().expect("the block still waits");
        hire(&mut cluster, BOB, 1, &[]);
        leave(&mut cluster, BOB);
        cluster.pass(Duration::from_secs(100));
        hire(&mut cluster, ANN, 1, &[]);
        cluster.complete(TaskId::Step(inner, 0), "1");
        cluster.pass(Duration::from_secs(work_s));
        if is_in_time {
            cluster.complete(TaskId::Step(inner, 1), "2");
        }
        cluster.pass(Duration::from_secs(60));
        assert_eq!(cluster.run(1).status == RunStatus::Completed, is_in_time);
        assert!(cluster.run(1).status.is_terminal());
    }
}
