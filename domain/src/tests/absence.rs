//! Attempts whose worker is cut off, and time limits during an outage. `random_breaks.rs` combines these cases.

use crate::tests::{workspaces::leave, *};

const SECOND: Duration = Duration::from_secs(1);
const GRACE: Duration = Duration::from_secs(5);
const DAY: Duration = Duration::from_hours(24);

/// Opens a session for a process that works in a folder. Both have the same name, unless `process` says otherwise.
pub(super) fn open(cluster: &mut Cluster, name: &str, process: &str, disk: &str, held: Vec<HeldAttempt>) {
    open_with(cluster, name, Some(process), [("orc.disk".into(), disk.into())].into(), held);
}

fn open_with(
    cluster: &mut Cluster,
    name: &str,
    process: Option<&str>,
    labels: Labels,
    held: Vec<HeldAttempt>,
) {
    let Command::RegisterComponent(mut info) = registration(name, 1) else { unreachable!() };
    (info.labels, info.ttl) = (labels, Some(60 * SECOND));
    let (component, session) = (info.id.clone(), SessionId(Uuid::from_u128(cluster.rev.into())));
    cluster.ok(Command::RegisterComponent(info));
    let process = process.map(Text::from);
    cluster.ok(Command::OpenSession(Box::new(OpenSession {
        component,
        session,
        node: NodeId(1),
        held,
        process,
        resumes: None,
    })));
}

fn hire(cluster: &mut Cluster, name: &str) {
    open(cluster, name, name, name, Vec::new());
}

pub(super) fn lose_session(cluster: &mut Cluster, name: &str) {
    let component: ComponentId = name.parse().unwrap();
    if let Some(session) =
        cluster.state.components.get(&component).and_then(|row| Some(row.session.as_ref()?.id))
    {
        cluster.ok(Command::EndSession { component, session, end: SessionEnd::Lost });
    }
}

fn cut_off(cluster: &mut Cluster, name: &str) {
    lose_session(cluster, name);
    cluster.pass(GRACE);
}

/// Ann returns with the attempt of run 1.
fn come_back(cluster: &mut Cluster, token: Token) {
    open(cluster, ANN, ANN, ANN, vec![HeldAttempt { task: step_task(1, 0), token }]);
}

fn done() -> AttemptResult {
    AttemptResult::Completed { output: "1".into(), vars: Vec::new() }
}

fn work(has_effects: bool) -> StepDef {
    let mut work = StepDef { timeout: 20 * SECOND, ..step("work", &[], does("a")) };
    work.options.has_effects = has_effects;
    work
}

pub(super) fn start(cluster: &mut Cluster, id: u128, steps: Vec<StepDef>, on_conflict: Option<OnConflict>) {
    let definition = Arc::new(Definition { timeout: 30 * DAY, ..(*definition(id, steps)).clone() });
    let Command::CreateRun(mut create) = create_run(id, &definition) else { unreachable!() };
    create.group = on_conflict.map(|on_conflict| Group { name: "production".into(), limit: 1, on_conflict });
    cluster.ok(Command::CreateRun(create));
}

/// Ann executes the only step of run 1.
fn started(work: StepDef, on_conflict: Option<OnConflict>) -> (Cluster, Token) {
    let mut cluster = Cluster::new();
    hire(&mut cluster, ANN);
    start(&mut cluster, 1, vec![work], on_conflict);
    let token = cluster.token(step_task(1, 0));
    (cluster, token)
}

/// The error code of the run's step, or else its status.
fn verdict(cluster: &Cluster, run: u128) -> &str {
    let step = &cluster.run(run).steps[0];
    step.error.as_ref().map_or(step.status.name(), |error| &error.code)
}

/// Ann is cut off while run 1 deploys. Run 2 waits for the group, and Bob is free.
fn blocked(on_conflict: OnConflict, allows_repeat: bool) -> (Cluster, Token) {
    let mut deploy = work(true);
    deploy.options.allows_repeat = allows_repeat;
    let (mut cluster, token) = started(deploy, Some(on_conflict));
    hire(&mut cluster, BOB);
    cut_off(&mut cluster, ANN);
    start(&mut cluster, 2, vec![work(true)], Some(on_conflict));
    cluster.pass(DAY);
    assert_eq!((cluster.token(step_task(1, 0)), cluster.run(2).status), (token, RunStatus::Queued));
    (cluster, token)
}

#[test]
fn a_worker_is_not_removed_while_it_is_connected_and_deploys() {
    let (mut cluster, token) = started(work(true), Some(OnConflict::Queue));
    leave(&mut cluster, ANN);
    assert_eq!(cluster.token(step_task(1, 0)), token);
    cut_off(&mut cluster, ANN);
    leave(&mut cluster, ANN);
    assert_eq!(cluster.run(1).status, RunStatus::Failed);
}

#[test]
fn work_with_effects_holds_its_group_until_its_worker_reports() {
    for on_conflict in [OnConflict::Queue, OnConflict::CancelRunning] {
        for allows_repeat in [false, true] {
            let (mut cluster, token) = blocked(on_conflict, allows_repeat);
            come_back(&mut cluster, token);
            cluster.pass(SECOND);
            cluster.report(step_task(1, 0), done(), Some(true));
            assert_eq!((verdict(&cluster, 1), verdict(&cluster, 2)), ("completed", "running"));
        }
    }
}

#[test]
fn a_certain_end_or_a_person_frees_the_group() {
    let ends: [fn(&mut Cluster); 4] = [
        |cluster| open(cluster, ANN, "restarted", ANN, Vec::new()),
        |cluster| open(cluster, "cid", "cid", ANN, Vec::new()),
        |cluster| _ = cluster.ok(Command::ReleaseRun { run: run_id(1) }),
        |cluster| leave(cluster, ANN),
    ];
    for end in ends {
        let (mut cluster, _) = blocked(OnConflict::Queue, false);
        cluster.refused(Command::ReleaseRun { run: run_id(2) });
        hire(&mut cluster, "dan");
        assert_eq!(verdict(&cluster, 1), "running");
        end(&mut cluster);
        assert_eq!((verdict(&cluster, 1), verdict(&cluster, 2)), ("OUTCOME_UNKNOWN", "running"));
    }
}

#[test]
fn a_replacement_with_the_same_id_does_not_prove_the_end_of_a_deployment() {
    let connect = |cluster: &mut Cluster, process: &str, has_disk, held| match has_disk {
        true => open(cluster, ANN, process, process, held),
        false => open_with(cluster, ANN, Some(process), Labels::new(), held),
    };
    for (has_disk, is_noticed, returns) in
        [(true, true, true), (true, false, false), (false, true, true), (false, false, false)]
    {
        let mut cluster = Cluster::new();
        connect(&mut cluster, "old", has_disk, Vec::new());
        hire(&mut cluster, BOB);
        (1..=2).for_each(|run| start(&mut cluster, run, vec![work(true)], Some(OnConflict::Queue)));
        let attempt = HeldAttempt { task: step_task(1, 0), token: cluster.token(step_task(1, 0)) };
        if is_noticed {
            cut_off(&mut cluster, ANN);
        }
        // The replacement also reconnects, which must not send it the attempt.
        for _ in 0..2 {
            connect(&mut cluster, "new", has_disk, Vec::new());
            cluster.pass(30 * SECOND);
            assert_eq!((verdict(&cluster, 1), verdict(&cluster, 2)), ("running", "pending"));
            assert!(cluster.state.tasks.get(&attempt.task).unwrap().former_process().is_some());
        }
        if returns {
            connect(&mut cluster, "old", has_disk, vec![attempt]);
            cluster.report(step_task(1, 0), done(), Some(true));
        } else if has_disk {
            open(&mut cluster, "cid", "cid", "old", Vec::new());
        } else {
            cluster.ok(Command::ReleaseRun { run: run_id(1) });
        }
        let expected = if returns { "completed" } else { "OUTCOME_UNKNOWN" };
        assert_eq!((verdict(&cluster, 1), verdict(&cluster, 2)), (expected, "running"));
    }
}

#[test]
fn a_replacement_has_its_slot_while_the_deployment_of_its_predecessor_is_absent() {
    let (mut cluster, _) = started(work(true), Some(OnConflict::Queue));
    open(&mut cluster, ANN, "new", "new", Vec::new());
    start(&mut cluster, 2, vec![work(false)], None);
    cluster.report(step_task(2, 0), done(), Some(true));
    assert_eq!((verdict(&cluster, 1), verdict(&cluster, 2)), ("running", "completed"));
}

#[test]
fn a_restored_cluster_does_not_send_an_absent_deployment_again() {
    let (mut cluster, _) = started(work(true), Some(OnConflict::Queue));
    cut_off(&mut cluster, ANN);
    cluster.ok(Command::StartFromBackup { token_min: Token(0) });
    hire(&mut cluster, ANN);
    assert_eq!(verdict(&cluster, 1), "OUTCOME_UNKNOWN");
}

#[test]
fn the_timeout_of_a_run_waits_for_an_absent_deployment() {
    let mut cluster = Cluster::new();
    hire(&mut cluster, ANN);
    cluster.ok(create_run(
        1,
        &Arc::new(Definition { timeout: 12 * SECOND, ..(*definition(1, vec![work(true)])).clone() }),
    ));
    let token = cluster.token(step_task(1, 0));
    cut_off(&mut cluster, ANN);
    (0..100).for_each(|_| cluster.pass(SECOND));
    come_back(&mut cluster, token);
    cluster.report(step_task(1, 0), done(), Some(true));
    assert_eq!(cluster.run(1).status, RunStatus::Completed);
}

#[test]
fn a_worker_whose_clock_has_stopped_gets_the_time_to_finish_its_upload() {
    for (unnoticed, uploads_s, expected) in
        [(0, 15, "completed"), (25, 15, "completed"), (25, 22, "TASK_TIMEOUT")]
    {
        let (mut cluster, token) = started(work(true), None);
        cluster.pass(unnoticed * SECOND);
        cut_off(&mut cluster, ANN);
        cluster.pass(60 * SECOND);
        come_back(&mut cluster, token);
        cluster.ok(Command::ExtendAttempt { task: step_task(1, 0), token, time_left: 16 * SECOND });
        (0..uploads_s).for_each(|_| cluster.pass(SECOND));
        assert_eq!(cluster.state.tasks.get(&step_task(1, 0)).unwrap().is_stopping(), uploads_s > 16);
        cluster.report(step_task(1, 0), done(), Some(uploads_s <= 16));
        assert_eq!(verdict(&cluster, 1), expected);
    }
}

#[test]
fn a_restart_within_the_grace_ends_the_attempts_on_its_disk() {
    let (mut cluster, _) = started(work(true), Some(OnConflict::Queue));
    lose_session(&mut cluster, ANN);
    open(&mut cluster, "cid", "cid", ANN, Vec::new());
    cluster.pass(GRACE);
    assert_eq!(verdict(&cluster, 1), "OUTCOME_UNKNOWN");
}

#[test]
fn a_silent_connection_does_not_let_a_cancellation_free_the_group() {
    let (mut cluster, _) = started(work(true), Some(OnConflict::CancelRunning));
    hire(&mut cluster, BOB);
    start(&mut cluster, 2, vec![work(true)], Some(OnConflict::CancelRunning));
    cluster.pass(DAY);
    assert_eq!(cluster.run(2).status, RunStatus::Queued);
    cluster.fail(step_task(1, 0), "CANCELLED");
    assert_eq!(verdict(&cluster, 2), "running");
}

#[test]
fn effects_outside_a_group_wait_for_ten_minutes_or_their_deadline() {
    for (timeout, waits) in [(20, 600), (3_600, 3_605)] {
        let (mut cluster, _) = started(StepDef { timeout: timeout * SECOND, ..work(true) }, None);
        hire(&mut cluster, BOB);
        cut_off(&mut cluster, ANN);
        cluster.pass((waits - 1) * SECOND);
        assert_eq!(verdict(&cluster, 1), "running");
        cluster.pass(SECOND);
        assert_eq!(verdict(&cluster, 1), "OUTCOME_UNKNOWN");
    }
}

#[test]
fn a_returning_worker_keeps_an_attempt_that_no_other_worker_could_take() {
    let (mut cluster, token) = started(StepDef { timeout: 300 * SECOND, ..work(false) }, None);
    hire(&mut cluster, BOB);
    start(&mut cluster, 2, vec![StepDef { timeout: DAY, ..work(false) }], None);
    cut_off(&mut cluster, ANN);
    cluster.pass(120 * SECOND);
    let waiting = Vec::from_iter(cluster.state.demand().values().map(|demand| demand.jobs));
    assert_eq!(
        (waiting, cluster.state.counts().tasks_running),
        (vec![1], 1),
        "a pool sees that it lacks a worker"
    );
    come_back(&mut cluster, token);
    cluster.complete(step_task(2, 0), "1");
    assert_eq!((cluster.token(step_task(1, 0)), cluster.state.demand().len()), (token, 0));
}

#[test]
fn a_free_worker_takes_one_repeatable_task_as_soon_as_the_grace_ends() {
    let mut cluster = Cluster::new();
    cluster.connect(ANN, 3, vec![]);
    cluster.ok(Command::CreateTasks { tasks: (1..=3).map(|id| new_task(id, "a", &[])).collect() });
    hire(&mut cluster, BOB);
    cut_off(&mut cluster, ANN);
    let workers = |cluster: &Cluster| {
        [1, 2, 3].map(|id| cluster.task(id).assignment.as_ref().map(|own| own.component.to_string()))
    };
    assert_eq!(workers(&cluster), [BOB, ANN, ANN].map(|name| Some(name.to_string())));
    cluster.ok(Command::CreateTasks { tasks: vec![new_task(4, "a", &[])] });
    cluster.complete(TaskId::Single(Uuid::from_u128(1)), "1");
    assert_eq!(
        workers(&cluster),
        [None, Some(BOB.to_string()), Some(ANN.to_string())],
        "it keeps its position"
    );
}

#[test]
fn the_limits_of_a_waiting_task_apply_to_an_absent_one() {
    let (mut cluster, _) = started(StepDef { queue_timeout: Some(30 * SECOND), ..work(false) }, None);
    cut_off(&mut cluster, ANN);
    cluster.pass(30 * SECOND);
    assert_eq!(verdict(&cluster, 1), "QUEUE_TIMEOUT");
    let (mut cluster, _) = started(work(false), None);
    cut_off(&mut cluster, ANN);
    cluster.ok(Command::CancelRun { run: run_id(1), reason: "enough".into() });
    assert_eq!(cluster.run(1).status, RunStatus::Cancelled);
}

#[test]
fn the_worker_decides_whether_a_delayed_result_was_in_time() {
    // The break is noticed at once, or only after the deadline.
    for (unnoticed, was_in_time, expected) in [
        (0, Some(true), "completed"),
        (25, Some(true), "completed"),
        (49, Some(true), "completed"),
        (0, Some(false), "TASK_TIMEOUT"),
        (25, Some(false), "TASK_TIMEOUT"),
        (0, None, "completed"),
        (25, None, "TASK_TIMEOUT"),
    ] {
        for has_effects in [false, true] {
            // Only older workers omit `inTime`, and they name no process.
            let (mut cluster, process) = (Cluster::new(), was_in_time.and(Some(ANN)));
            open_with(&mut cluster, ANN, process, Labels::new(), Vec::new());
            start(&mut cluster, 1, vec![work(has_effects)], None);
            let held = vec![HeldAttempt { task: step_task(1, 0), token: cluster.token(step_task(1, 0)) }];
            (0..unnoticed).for_each(|_| cluster.pass(SECOND));
            lose_session(&mut cluster, ANN);
            (0..100).for_each(|_| cluster.pass(SECOND));
            open_with(&mut cluster, ANN, process, Labels::new(), held);
            cluster.pass(SECOND);
            cluster.report(step_task(1, 0), done(), was_in_time);
            assert_eq!(
                verdict(&cluster, 1),
                expected,
                "{unnoticed} s, {was_in_time:?}, effects: {has_effects}"
            );
        }
    }
}

/// Ann has a standalone task whose deadline has just passed.
fn overdue_task() -> (Cluster, HeldAttempt) {
    let mut cluster = Cluster::new();
    hire(&mut cluster, ANN);
    let new = NewTask { timeout: Some(20 * SECOND), ..new_task(1, "a", &[]) };
    let task = new.id;
    cluster.ok(Command::CreateTasks { tasks: vec![new] });
    let token = cluster.token(task);
    cluster.pass(20 * SECOND);
    (cluster, HeldAttempt { task, token })
}

#[test]
fn a_link_that_goes_silent_before_the_deadline_does_not_time_out_a_standalone_task() {
    let (mut cluster, attempt) = overdue_task();
    (0..30).for_each(|_| cluster.pass(SECOND));
    lose_session(&mut cluster, ANN);
    (0..100).for_each(|_| cluster.pass(SECOND));
    open(&mut cluster, ANN, ANN, ANN, vec![attempt.clone()]);
    cluster.report(attempt.task, done(), Some(true));
    assert_eq!((cluster.task(1).status, cluster.task(1).attempts), (TaskStatus::Completed, 1));
}

#[test]
fn a_standalone_task_times_out_on_its_workers_word_or_if_a_connected_worker_says_nothing() {
    let (mut cluster, HeldAttempt { task, token }) = overdue_task();
    assert_eq!(cluster.task(1).failures, 0);
    cluster.ok(Command::ExtendAttempt { task, token, time_left: Duration::ZERO });
    assert_eq!(cluster.task(1).failures, 1);
    let (mut cluster, _) = overdue_task();
    cluster.pass(35 * SECOND);
    assert_eq!(cluster.task(1).failures, 1);
}

#[test]
fn an_assignment_that_never_arrived_is_sent_again_with_its_whole_time() {
    let (mut cluster, token) = started(work(true), Some(OnConflict::Queue));
    cluster.pass(25 * SECOND);
    cut_off(&mut cluster, ANN);
    // The answer to the first request is lost, too.
    hire(&mut cluster, ANN);
    hire(&mut cluster, ANN);
    cluster.pass(19 * SECOND);
    let owed = Vec::from_iter(outstanding(&cluster.state));
    assert_eq!(owed, [Effect::DeliverTask { component: ANN.parse().unwrap(), task: step_task(1, 0), token }]);
}

#[test]
fn only_a_new_process_ends_a_drain() {
    for (process, is_draining) in [(ANN, true), ("restarted", false)] {
        let (mut cluster, _) = started(work(false), None);
        let component: ComponentId = ANN.parse().unwrap();
        cluster.ok(Command::DrainComponent { component: component.clone(), within: None });
        cut_off(&mut cluster, ANN);
        open(&mut cluster, ANN, process, ANN, Vec::new());
        assert_eq!(cluster.state.components.get(&component).unwrap().draining, is_draining);
    }
}

#[test]
fn an_outage_does_not_count_toward_the_timeout_of_a_run() {
    let mut cluster = Cluster::new();
    let steps = vec![StepDef { timeout: DAY, ..work(true) }];
    hire(&mut cluster, ANN);
    cluster
        .ok(create_run(1, &Arc::new(Definition { timeout: 20 * SECOND, ..(*definition(1, steps)).clone() })));
    cluster.clock = cluster.clock + 22 * SECOND;
    cluster.ok(Command::EndOutage { length: 21 * SECOND });
    for (seconds, expected) in [(18, false), (2, true)] {
        cluster.pass(seconds * SECOND);
        assert_eq!(cluster.state.tasks.get(&step_task(1, 0)).unwrap().is_stopping(), expected);
    }
}

#[test]
fn an_outage_expires_no_limit_before_workers_and_clients_could_report() {
    let mut cluster = Cluster::new();
    cluster.connect(ANN, 2, vec![]);
    let wait =
        StepDef { limit: Some(20 * SECOND), ..step("wait", &[], StepKind::Signal { name: "go".into() }) };
    let steps = vec![work(true), wait, step("delay", &[], StepKind::Delay { duration: 20 * SECOND })];
    cluster
        .ok(create_run(1, &Arc::new(Definition { timeout: 25 * SECOND, ..(*definition(1, steps)).clone() })));
    cluster.ok(Command::CreateTasks {
        tasks: vec![NewTask { timeout: Some(20 * SECOND), ..new_task(1, "a", &[]) }],
    });
    let lock: StateKey = "lock".parse().unwrap();
    let write =
        KeyWrite { ttl: Some(10 * SECOND), ..KeyWrite::new(lock.clone(), Some("1".into()), Expect::Any) };
    cluster.ok(Command::Transact(Box::new(write.into())));

    cluster.clock = cluster.clock + 30 * SECOND;
    cluster.ok(Command::RenewGrace);
    cluster.pass(4 * SECOND);
    assert_eq!(cluster.steps(1), ["running", "waiting", "completed"]);
    let held =
        |cluster: &Cluster| cluster.state.keys.get(&lock).map(|row| (row.version, row.value.is_some()));
    assert_eq!(held(&cluster), Some((1, true)));
    cluster.complete(step_task(1, 0), "1");
    cluster.complete(TaskId::Single(Uuid::from_u128(1)), "1");
    cluster.ok(Command::SignalRun { run: run_id(1), name: "go".into(), data: "1".into() });
    assert_eq!(
        (cluster.run(1).status, cluster.task(1).status),
        (RunStatus::Completed, TaskStatus::Completed)
    );
    cluster.pass(SECOND);
    assert_eq!(held(&cluster), Some((2, false)));
}
