//! The report of handlers that hold all slots while they wait for other tasks.

use crate::tests::*;

fn single(number: u128) -> TaskId {
    TaskId::Single(Uuid::from_u128(number))
}

/// Tasks 1 and 2 run on Ann, who has no further slot. Task 3 has `action`.
fn with_third_task(limit: u32, action: &str) -> Cluster {
    let mut cluster = Cluster::new();
    cluster.configure(|config| config.tasks_running_max = limit);
    cluster.connect(ANN, 2, vec![]);
    for (number, action) in [(1, "a"), (2, "a"), (3, action)] {
        cluster.ok(Command::CreateTasks { tasks: vec![new_task(number, action, &[])] });
    }
    cluster
}

/// The findings if each of these tasks waits for task 3.
fn findings(cluster: &Cluster, waiting: &[u128]) -> alloc::string::String {
    findings_of(
        cluster,
        &Vec::from_iter(waiting.iter().map(|number| (single(*number), AwaitedWork::Task(single(3))))),
    )
}

#[test]
fn a_full_limit_is_reported_only_if_each_handler_waits() {
    let mut cluster = with_third_task(2, "b");
    cluster.connect(BOB, 2, vec![]);
    assert!(findings(&cluster, &[1, 2]).contains("fill `maxConcurrentTasks`"));
    assert_eq!([findings(&cluster, &[1]), findings(&cluster, &[])], ["", ""]);
    cluster.configure(|config| config.tasks_running_max = 3);
    assert_eq!(findings(&cluster, &[1, 2]), "", "the awaited task runs");
}

#[test]
fn full_workers_are_reported_only_if_no_other_can_run_the_awaited_task() {
    let mut cluster = with_third_task(9, "b");
    assert!(findings(&cluster, &[1, 2]).contains("wait for tasks of `b` fill all workers"));
    assert_eq!(findings(&cluster, &[2]), "", "the first handler will free its slot");
    cluster.ok(Command::CreateTasks {
        tasks: vec![NewTask { priority: Priority::Critical, ..new_task(4, "b", &[]) }],
    });
    cluster.connect(BOB, 1, vec![]);
    assert_eq!((cluster.task(3).status, findings(&cluster, &[1, 2])), (TaskStatus::Queued, "".into()));
}

fn findings_of(cluster: &Cluster, waits: &[(TaskId, AwaitedWork)]) -> alloc::string::String {
    let wait =
        |&(task, awaited): &(TaskId, AwaitedWork)| HandlerWait { task, token: cluster.token(task), awaited };
    cluster.state.held_by_waiting_handlers(&Vec::from_iter(waits.iter().map(wait))).join("; ")
}

#[test]
fn a_handler_that_waits_for_a_waiting_handler_is_part_of_the_deadlock() {
    let chain = [(single(1), AwaitedWork::Task(single(2))), (single(2), AwaitedWork::Task(single(3)))];
    assert!(findings_of(&with_third_task(9, "b"), &chain).contains("tasks of `b`"));
}

#[test]
fn handlers_whose_runs_only_sleep_are_not_reported() {
    let mut cluster = with_third_task(2, "b");
    cluster.start_run(1, vec![step("sleep", &[], StepKind::Delay { duration: Duration::from_secs(60) })]);
    assert_eq!(
        findings_of(&cluster, &[1, 2].map(|number| (single(number), AwaitedWork::Run(run_id(1))))),
        ""
    );
}

#[test]
fn handlers_that_fill_the_limit_of_runs_are_reported() {
    let mut cluster = Cluster::new();
    cluster.configure(|config| config.runs_active_max = 1);
    cluster.connect(ANN, 9, vec![]);
    [1, 2].into_iter().for_each(|run| cluster.start_run(run, vec![step("work", &[], does("a"))]));
    let found = findings_of(&cluster, &[(step_task(1, 0), AwaitedWork::Run(run_id(2)))]);
    assert!(found.contains("fill `maxConcurrentWorkflows`"), "{found}");
}
