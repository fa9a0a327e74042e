//! Tests of jobs with seals. `actors/tests/laws` combines these rules with the forms of steps and with retries.

use crate::{
    state::indexes::Indexes,
    tests::{
        absence::lose_session,
        checkpoints::put,
        workspaces::{code, join_offering, leave, placed, repeat, shared},
        *,
    },
};

const SECOND: Duration = Duration::from_secs(1);

fn hire(cluster: &mut Cluster, name: &str) {
    let abilities = ["orc.job", "orc.checkout", "orc.checkpoint", "orc.seal"].map(|label| (label, "1"));
    join_offering(cluster, name, 1, &[&abilities[..], &[("orc.disk", name)]].concat(), "run");
}

fn script(id: &str, needs: &[StepIx]) -> StepDef {
    let mut step =
        StepDef { id: id.into(), labels: [("orc.checkout".into(), "1".into())].into(), ..shared(needs) };
    (step.retry.limit, step.retry.lost_max) = (1, 3);
    step
}

/// Ann has completed `build`, and Bob is idle.
fn built(later: Vec<StepDef>) -> Cluster {
    let mut cluster = Cluster::new();
    hire(&mut cluster, ANN);
    cluster.start_run(1, [vec![script("build", &[])], later].concat());
    hire(&mut cluster, BOB);
    cluster.complete(step_task(1, 0), "1");
    cluster
}

/// Another job has begun after `build`, and `test` follows it.
fn waiting() -> Cluster {
    built(vec![step("other", &[0], StepKind::Signal { name: "go".into() }), script("test", &[1])])
}

fn go_on(cluster: &mut Cluster) {
    cluster.ok(Command::SignalRun { run: run_id(1), name: "go".into(), data: Json::null() });
}

fn seal(cluster: &Cluster) -> Option<TaskId> {
    assert_eq!(cluster.state.indexes, Indexes::of(&cluster.state));
    cluster.state.tasks.iter().find(|(_, task)| task.is_seal()).map(|(id, _)| *id)
}

fn store_seal(cluster: &mut Cluster) {
    let task = seal(cluster).expect("a seal has begun");
    let position = cluster.state.continuation(task, None).unwrap().folder_chain.len() as u8;
    let (subject, read_seq) = (CheckpointSubject::Folder, cluster.state.meta.seq);
    put(
        cluster,
        task,
        CheckpointPart::Link(CheckpointLink { subject, position, read_seq, is_final: false }),
        None,
    );
    cluster.complete(task, "null");
}

fn report_lost_folder(cluster: &mut Cluster, task: TaskId, is_retryable: bool) {
    let report = FailureReport::permanent(Failure::new(WORKSPACE_LOST, "it cannot be restored"));
    let no_verdict = Some(NoVerdict::Unfit(Unfit::FolderLost));
    cluster.report(task, AttemptResult::Failed(FailureReport { no_verdict, is_retryable, ..report }), None);
}

#[test]
fn a_series_of_scripts_needs_no_seal_and_starts_again_with_new_results() {
    let mut cluster = built(vec![script("test", &[0])]);
    assert_eq!(seal(&cluster), None);
    leave(&mut cluster, ANN);
    assert_eq!((placed(&cluster, 1, 0), cluster.run(1).steps[0].output.clone()), (Some((BOB, false)), None));
    cluster.complete(step_task(1, 0), "2");
    cluster.complete(step_task(1, 1), "3");
    let build = &cluster.run(1).steps[0];
    assert_eq!(
        (cluster.run(1).status, build.output.clone(), build.attempts),
        (RunStatus::Completed, Some("2".into()), 2)
    );
}

#[test]
fn a_step_that_ends_every_worker_fails_although_its_job_starts_again() {
    let mut cluster = built(vec![script("test", &[0])]);
    for name in [ANN, BOB, ANN, BOB] {
        leave(&mut cluster, name);
        hire(&mut cluster, name);
        if cluster.state.tasks.contains(&step_task(1, 0)) {
            cluster.complete(step_task(1, 0), "1");
        }
    }
    assert_eq!(code(&cluster, 1), "COMPONENT_LOST");
}

#[test]
fn a_step_that_fails_only_after_a_restart_gives_no_verdict() {
    let mut cluster = built(vec![script("test", &[0])]);
    leave(&mut cluster, ANN);
    cluster.fail(step_task(1, 0), "EXIT_1");
    assert_eq!(code(&cluster, 1), WORKSPACE_LOST);
}

#[test]
fn a_job_that_waits_is_sealed_and_continues_on_another_worker() {
    let mut cluster = waiting();
    assert_eq!(cluster.run(1).steps[1].status, StepStatus::Waiting, "the seal delays no other step");
    store_seal(&mut cluster);
    leave(&mut cluster, ANN);
    go_on(&mut cluster);
    assert_eq!((placed(&cluster, 1, 2), cluster.run(1).steps[0].attempts), (Some((BOB, true)), 1));
}

#[test]
fn a_job_that_is_lost_before_its_seal_has_no_verdict() {
    let mut cluster = waiting();
    leave(&mut cluster, ANN);
    go_on(&mut cluster);
    cluster.pass(60 * SECOND);
    assert_eq!(code(&cluster, 1), WORKSPACE_LOST);
    assert!(cluster.run(1).error.as_ref().unwrap().message.contains("`build`"));
}

#[test]
fn a_seal_is_tried_again_when_its_worker_returns() {
    let mut cluster = waiting();
    lose_session(&mut cluster, ANN);
    cluster.pass(10 * SECOND);
    assert_eq!(seal(&cluster), None);
    hire(&mut cluster, ANN);
    store_seal(&mut cluster);
}

#[test]
fn a_seal_that_keeps_failing_lets_its_job_go_on() {
    let mut cluster = waiting();
    go_on(&mut cluster);
    for _ in 0..2 {
        assert_eq!(placed(&cluster, 1, 2), None);
        cluster.fail(seal(&cluster).unwrap(), "FILES_FAILED");
    }
    assert_eq!(
        (placed(&cluster, 1, 2), cluster.run(1).steps[0].status),
        (Some((ANN, true)), StepStatus::Completed)
    );
}

#[test]
fn a_step_with_effects_lies_between_two_seals() {
    let mut deploy = script("deploy", &[0]);
    deploy.options.has_effects = true;
    let mut cluster = built(vec![deploy, script("verify", &[1])]);
    for step in [1, 2] {
        assert_eq!(placed(&cluster, 1, step), None);
        store_seal(&mut cluster);
        cluster.complete(step_task(1, step), "1");
    }
    assert_eq!(cluster.run(1).status, RunStatus::Completed);
}

#[test]
fn a_script_that_sets_a_variable_is_sealed_before_the_next_one() {
    let mut cluster = Cluster::new();
    hire(&mut cluster, ANN);
    let mut file = (*definition(1, vec![script("build", &[]), script("test", &[0])])).clone();
    file.options.vars.push(("count".into(), "0".into()));
    cluster.ok(create_run(1, &Arc::new(file)));
    let vars = vec![("count".into(), "1".into())];
    cluster.report(step_task(1, 0), AttemptResult::Completed { output: "1".into(), vars }, None);
    store_seal(&mut cluster);
    assert_eq!(placed(&cluster, 1, 1), Some((ANN, true)));
}

#[test]
fn a_retry_tries_a_seal_again_unless_it_is_gone_for_good() {
    for is_retryable in [true, false] {
        let mut cluster = waiting();
        store_seal(&mut cluster);
        leave(&mut cluster, ANN);
        go_on(&mut cluster);
        report_lost_folder(&mut cluster, step_task(1, 2), is_retryable);
        assert_eq!(code(&cluster, 1), WORKSPACE_LOST);
        repeat(&mut cluster, 1, 2, Repeat::Retry, true);
        assert_eq!(placed(&cluster, 2, 2).is_some(), is_retryable);
    }
}

#[test]
fn a_run_that_is_cancelled_or_terminated_leaves_no_seal_behind() {
    let (run, reason) = (run_id(1), Text::from("enough"));
    for command in [Command::CancelRun { run, reason: reason.clone() }, Command::TerminateRun { run, reason }]
    {
        let mut cluster = waiting();
        cluster.ok(command);
        assert_eq!((cluster.run(1).status, seal(&cluster)), (RunStatus::Cancelled, None));
    }
}

#[test]
fn a_paused_job_is_sealed() {
    let mut cluster = Cluster::new();
    hire(&mut cluster, ANN);
    cluster.start_run(1, vec![script("build", &[]), script("test", &[0])]);
    cluster.ok(Command::PauseRun { run: run_id(1) });
    cluster.complete(step_task(1, 0), "1");
    store_seal(&mut cluster);
    cluster.ok(Command::ResumeRun { run: run_id(1) });
    assert_eq!(placed(&cluster, 1, 1), Some((ANN, true)));
}

#[test]
fn a_job_does_not_start_again_once_a_function_in_it_has_recorded_a_step() {
    use super::journals::{command, done, writing};
    let mut cluster = built(vec![script("test", &[0])]);
    cluster.ok(command(writing(&cluster.state, step_task(1, 1), vec![done("1")], &[])));
    leave(&mut cluster, ANN);
    cluster.pass(60 * SECOND);
    assert_eq!((code(&cluster, 1), cluster.run(1).steps[0].attempts), (WORKSPACE_LOST, 1));
}

#[test]
fn a_job_that_starts_again_keeps_the_journals_of_items_that_have_not_begun() {
    let mut cluster = Cluster::new();
    hire(&mut cluster, ANN);
    let steps =
        vec![script("build", &[]), step("each", &[0], each("orders", 2, false)), script("test", &[0])];
    let mut orders = Definition::clone(&definition(1, steps));
    orders.blocks = vec![vec![step("pay", &[], does("a"))]];
    let carried = vec![(0, Step { journal: Some(Box::default()), ..Step::pending() })];
    let continued = vec![(0, ForEachItem { carried, ..ForEachItem::new(Item::new("1")) })];
    let Command::CreateRun(mut create) = create_run(1, &Arc::new(orders)) else { unreachable!() };
    create.carried = vec![(1, Step { continued: continued.clone(), ..Step::pending() })];
    cluster.ok(Command::CreateRun(create));
    hire(&mut cluster, BOB);
    cluster.complete(step_task(1, 0), "1");
    assert_eq!(cluster.run(1).steps[1].status, StepStatus::Evaluating);
    leave(&mut cluster, ANN);
    let each = &cluster.run(1).steps[1];
    assert_eq!((each.status, &each.continued), (StepStatus::Pending, &continued));
}
