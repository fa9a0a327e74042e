//! Deletion of runs and tasks, which is allowed only after they have ended.

use crate::tests::*;

fn delete(runs: &[u128], tasks: &[u128]) -> Command {
    Command::DeleteEnded(DeleteEnded {
        runs: runs.iter().map(|run| run_id(*run)).collect(),
        foreach_items: runs.iter().map(|run| (run_id(*run), 0, 0)).collect(),
        tasks: tasks.iter().map(|task| TaskId::Single(Uuid::from_u128(*task))).collect(),
    })
}

fn ended() -> Cluster {
    let mut cluster = Cluster::new();
    for run in [1, 2] {
        cluster.start_run(run, vec![step("one", &[], does("a"))]);
    }
    cluster.ok(Command::CreateTasks { tasks: vec![new_task(8, "a", &[]), new_task(9, "a", &[])] });
    cluster.ok(Command::CancelRun { run: run_id(1), reason: "enough".into() });
    let task = TaskId::Single(Uuid::from_u128(8));
    cluster.ok(Command::CancelTask { task, reason: "enough".into() });
    cluster
}

#[test]
fn ended_rows_are_deleted_from_the_archive() {
    let mut cluster = ended();
    store::Store::default().drain(&mut cluster.state);
    cluster.ok(delete(&[1], &[8]));
    assert_eq!(cluster.event_names(), ["RunsDeleted", "TasksDeleted"]);
    let runs = cluster.state.runs.drain();
    assert!(matches!(runs.as_slice(), [Change::Forget(run)] if *run == run_id(1)), "{runs:?}");
    assert!(matches!(cluster.state.foreach_items.drain().as_slice(), [Change::Forget(_)]));
    assert!(matches!(cluster.state.tasks.drain().as_slice(), [Change::Forget(_)]));
}

#[test]
fn a_retry_is_rejected_unless_its_caller_has_checked_the_other_retries() {
    let mut cluster = ended();
    let retry_of = |earlier: u128, id: u128, checked: &[u128]| {
        let definition = definition(1, vec![step("one", &[], does("a"))]);
        Command::CreateRun(Box::new(CreateRun {
            body: Some(definition.clone()),
            earlier: Some(Earlier { run: run_id(earlier), how: Repeat::Retry }),
            checked_runs: Some(checked.iter().map(|run| run_id(*run)).collect()),
            ..CreateRun::new(run_id(id), definition.id)
        }))
    };
    cluster.ok(retry_of(1, 3, &[1]));
    cluster.ok(Command::CancelRun { run: run_id(3), reason: "enough".into() });
    assert_eq!(cluster.refused(retry_of(1, 4, &[1])), Rejection::OtherRetry { run: run_id(3) });
    cluster.ok(retry_of(3, 4, &[1, 3]));
    assert_eq!(cluster.refused(retry_of(1, 5, &[1, 3])), Rejection::OtherRetry { run: run_id(4) });
    cluster.ok(retry_of(1, 5, &[1, 3, 4]));
    assert_eq!(cluster.state.retries_of(run_id(1)), [run_id(3), run_id(5)]);

    store::Store::default().drain(&mut cluster.state);
    cluster.ok(delete(&[1, 3], &[]));
    assert!([1, 3].iter().all(|run| cluster.state.retries_of(run_id(*run)).is_empty()));
}

#[test]
fn live_rows_cannot_be_deleted() {
    let mut cluster = ended();
    store::Store::default().drain(&mut cluster.state);
    let refused = cluster.refused(delete(&[1, 2], &[8]));
    assert_eq!(refused, Rejection::RunNotEnded { run: run_id(2), status: RunStatus::Running });
    let refused = cluster.refused(delete(&[1], &[8, 9]));
    assert!(matches!(refused, Rejection::TaskNotEnded { status: TaskStatus::Queued, .. }));
    assert_eq!((cluster.event_names().len(), cluster.state.waiting()), (0, 0));
}

#[test]
fn one_command_deletes_a_bounded_number_of_rows() {
    let mut cluster = Cluster::new();
    let many: Vec<u128> = (0..=DeleteEnded::MAX as u128 / 2).collect();
    assert!(matches!(cluster.refused(delete(&many, &[])), Rejection::Invalid(_)));
    cluster.ok(delete(&many[1..], &[]));
}
