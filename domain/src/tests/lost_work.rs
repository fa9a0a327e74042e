//! A restored cluster repeats no effects without a person's answer.

use crate::tests::*;

fn publish(needs: &[StepIx]) -> StepDef {
    let mut publish = step("publish", needs, does("a"));
    publish.options.has_effects = true;
    publish
}

fn restore(cluster: &mut Cluster) {
    cluster.ok(Command::StartFromBackup { token_min: Token(0) });
    cluster.connect("one", 9, vec![]);
}

fn attempts(cluster: &Cluster, task: TaskId) -> u32 {
    cluster.state.tasks.get(&task).expect("the task is live").attempts
}

#[test]
fn only_runs_of_the_backup_pause_and_only_at_effects() {
    let mut cluster = Cluster::new();
    cluster.start_run(1, vec![publish(&[])]);
    cluster.start_run(2, vec![step("build", &[], does("a")), publish(&[0])]);
    restore(&mut cluster);
    cluster.start_run(3, vec![publish(&[])]);
    cluster.complete(step_task(3, 0), "1");
    cluster.complete(step_task(2, 0), "1");
    for (id, task) in [(1, step_task(1, 0)), (2, step_task(2, 1))] {
        assert_eq!((cluster.run(id).status, attempts(&cluster, task)), (RunStatus::Paused, 0));
        cluster.ok(Command::ResumeRun { run: run_id(id) });
        cluster.complete(task, "1");
        assert_eq!(cluster.run(id).status, RunStatus::Completed);
    }
}

#[test]
fn a_cancel_does_not_release_the_effects_of_a_cleanup() {
    for is_built in [false, true] {
        let mut cluster = Cluster::new();
        let build = step("build", &[], StepKind::Delay { duration: Duration::from_secs(1) });
        let mut workflow = (*definition(1, vec![build])).clone();
        (workflow.blocks, workflow.handlers.finally) = (vec![vec![publish(&[])]], Some(1));
        cluster.ok(create_run(1, &Arc::new(workflow)));
        restore(&mut cluster);
        if is_built {
            cluster.pass(Duration::from_secs(2));
        }
        cluster.ok(Command::CancelRun { run: run_id(1), reason: "done before".into() });
        let cleanup = cluster.state.indexes.children(&run_id(1)).next().expect("the cleanup has begun");
        assert_eq!(attempts(&cluster, TaskId::Step(cleanup, 0)), 0);
        cluster.ok(Command::ResumeRun { run: if is_built { run_id(1) } else { cleanup } });
        assert_eq!(attempts(&cluster, TaskId::Step(cleanup, 0)), 1);
    }
}

#[test]
fn the_runs_and_events_that_a_restored_task_causes_count_as_its_own() {
    let mut cluster = Cluster::new();
    cluster.start_run(1, vec![step("build", &[], does("a")), publish(&[0])]);
    restore(&mut cluster);
    let task = Caller::Attempt(step_task(1, 0), cluster.token(step_task(1, 0)));
    let first = cluster.state.journal.events.len();
    cluster.ok(Command::PostEvent { kind: "built".into(), data: Json::null() }.by(task, None));
    assert_eq!(cluster.state.journal.events[first].event.acting_run(), Some((run_id(1), 1)));
    cluster.ok(create_run(2, &definition(2, vec![publish(&[])])).by(task, None));
    assert_eq!((cluster.run(2).status, attempts(&cluster, step_task(2, 0))), (RunStatus::Paused, 0));
}
