//! Attempts that end without a verdict, and tasks that end their workers.

use crate::tests::*;

const TASK: TaskId = TaskId::Single(Uuid::from_u128(1));
const BEFORE_START: NoVerdict = NoVerdict::Unfit(Unfit::BeforeStart);

fn with_one_attempt() -> Cluster {
    let mut cluster = Cluster::new();
    cluster.connect(ANN, 1, vec![]);
    let retry = Some(Retry { limit: 1, ..retry() });
    cluster.ok(Command::CreateTasks { tasks: vec![NewTask { retry, ..new_task(1, "a", &[]) }] });
    cluster
}

/// Ends up to `times` attempts of the task in the same way, and returns how many there were.
fn repeat(cluster: &mut Cluster, report: &FailureReport, times: usize) -> usize {
    let once = |_: &usize| {
        let runs = cluster.task(1).status == TaskStatus::Running;
        if runs {
            cluster.report(TASK, AttemptResult::Failed(report.clone()), None);
            cluster.pass(cluster.task(1).retry_at.map_or(Duration::ZERO, |at| at.since(cluster.clock)));
        }
        runs
    };
    (0..times).take_while(once).count()
}

fn typed(cause: NoVerdict) -> FailureReport {
    FailureReport { no_verdict: Some(cause), ..FailureReport::permanent(Failure::new("OWN", "not now")) }
}

#[test]
fn no_error_code_overrides_a_permanent_error() {
    for (code, if_retryable) in [
        ("DISK_FULL", 5),
        ("WORKER_UNFIT", 21),
        ("MODEL_BUSY", 21),
        ("MERGE_REFUSED", 1),
        ("WORKSPACE_LOST", 1),
        ("TASK_PARKED", 1),
    ] {
        for (is_retryable, expected) in [(false, 1), (true, if_retryable)] {
            let report =
                FailureReport { is_retryable, ..FailureReport::permanent(Failure::new(code, "own")) };
            let mut cluster = with_one_attempt();
            assert_eq!(repeat(&mut cluster, &report, 99), expected, "{code}, retryable: {is_retryable}");
            assert_eq!(cluster.task(1).error.as_ref().map(|error| &*error.code), Some(code));
        }
    }
}

#[test]
fn each_cause_has_its_own_limit() {
    let mut cluster = with_one_attempt();
    assert_eq!(repeat(&mut cluster, &typed(NoVerdict::Wait(Wait::Wake)), 22), 22);
    assert_eq!(repeat(&mut cluster, &typed(BEFORE_START), 20), 20);
    assert_eq!(repeat(&mut cluster, &typed(NoVerdict::Unfit(Unfit::Halfway)), 4), 4);
    assert_eq!(repeat(&mut cluster, &typed(NoVerdict::Wait(Wait::Time)), 99), 21);
    assert_eq!(cluster.task(1).status, TaskStatus::Failed);
}

#[test]
fn only_a_wait_for_a_wake_can_be_ended_early() {
    for (cause, expected) in
        [(NoVerdict::Wait(Wait::Wake), true), (NoVerdict::Wait(Wait::Time), false), (BEFORE_START, false)]
    {
        let mut cluster = with_one_attempt();
        cluster.report(TASK, AttemptResult::Failed(typed(cause)), None);
        assert_eq!((cluster.task(1).status, cluster.task(1).awaits_wake()), (TaskStatus::Retrying, expected));
    }
}

#[test]
fn a_task_that_ends_its_worker_fails_alone() {
    for guilty in [1, 4, 8] {
        let mut cluster = Cluster::new();
        cluster.ok(Command::CreateTasks { tasks: (1..=8).map(|id| new_task(id, "a", &[])).collect() });
        cluster.connect(ANN, 8, vec![]);
        for _ in 0..99 {
            let running =
                Vec::from_iter((1..=8).filter(|id| cluster.task(*id).status == TaskStatus::Running));
            match running.first() {
                _ if running.contains(&guilty) => drop(cluster.connect(ANN, 8, vec![])),
                Some(id) => cluster.complete(TaskId::Single(Uuid::from_u128(*id)), "1"),
                None => break,
            }
        }
        for id in 1..=8 {
            let expected = if id == guilty { (TaskStatus::Failed, 11) } else { (TaskStatus::Completed, 3) };
            assert_eq!((cluster.task(id).status, cluster.task(id).attempts), expected, "task {id}");
        }
        assert!(cluster.task(guilty).error.as_ref().unwrap().message.contains("ends its worker"));
    }
}

#[test]
fn workers_that_leave_in_order_make_no_task_a_suspect() {
    let mut cluster = with_one_attempt();
    for _ in 0..3 {
        workspaces::leave(&mut cluster, ANN);
        cluster.connect(ANN, 1, vec![]);
    }
    assert_eq!((cluster.task(1).lost, cluster.task(1).is_suspect()), (3, false));
}

#[test]
fn a_payload_that_one_worker_cannot_read_waits_for_each_other_worker_once() {
    let mut cluster = with_one_attempt();
    cluster.connect(BOB, 1, vec![]);
    cluster.ok(Command::CreateTasks { tasks: vec![new_task(2, "a", &[])] });
    let refusal = typed(NoVerdict::Unfit(Unfit::Code));
    assert_eq!(repeat(&mut cluster, &refusal, 9), 1);
    assert_eq!(cluster.task(1).status, TaskStatus::Queued, "the first worker is free, but has refused it");
    cluster.complete(TaskId::Single(Uuid::from_u128(2)), "1");
    assert_eq!((repeat(&mut cluster, &refusal, 9), cluster.task(1).status), (1, TaskStatus::Failed));
    assert_eq!(cluster.task(1).error.as_ref().map(|error| &*error.code), Some("OWN"));
}

#[test]
fn a_worker_that_connects_again_gets_the_task_that_it_has_refused() {
    let mut cluster = with_one_attempt();
    cluster.connect(BOB, 1, vec![]);
    cluster.ok(Command::CreateTasks { tasks: vec![new_task(2, "a", &[])] });
    repeat(&mut cluster, &typed(NoVerdict::Unfit(Unfit::Code)), 1);
    cluster.connect(ANN, 1, vec![]);
    assert_eq!((cluster.task(1).status, cluster.task(1).attempts), (TaskStatus::Running, 1));
}

#[test]
fn a_refused_task_fails_once_the_other_worker_has_left() {
    let mut cluster = with_one_attempt();
    cluster.connect(BOB, 1, vec![]);
    cluster.ok(Command::CreateTasks { tasks: vec![new_task(2, "b", &[])] });
    let refusal = typed(NoVerdict::Unfit(Unfit::Code));
    repeat(&mut cluster, &refusal, 1);
    super::workspaces::leave(&mut cluster, BOB);
    if cluster.task(2).status == TaskStatus::Running {
        cluster.complete(TaskId::Single(Uuid::from_u128(2)), "1");
    }
    assert_eq!((repeat(&mut cluster, &refusal, 9), cluster.task(1).status), (1, TaskStatus::Failed));
}
