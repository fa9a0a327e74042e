//! Runs that only wait leave their run slots to other runs.

use orc_domain::{ClusterConfig, Command};

use super::{cleanup::Cluster, groups::pipeline, *};

fn with_one_slot() -> Cluster {
    let mut cluster = Cluster::new("");
    cluster.send(Command::Configure(ClusterConfig { runs_active_max: 1, ..ClusterConfig::default() }.into()));
    cluster
}

#[test]
fn runs_whose_tasks_cannot_start_block_no_other_run() {
    for (step, script) in [
        ("{ @a, rateLimit: { limit: 1, per: 10m } }", "a1"),
        ("{ @a, labels: { gpu: large } }", ""),
        ("{ foreach: { items: [a, b] }, steps: [{ @a, labels: { gpu: large } }] }", ""),
        ("{ @a, retry: { limit: 2, delay: 10m } }", "!a1 !a2 !a3"),
        ("{ action: unknown }", ""),
    ] {
        let mut cluster = with_one_slot();
        for number in 1..=3 {
            cluster.run_file(number, &format!("steps: [{step}]"));
            cluster.now = cluster.now + Duration::from_millis(1);
        }
        cluster.run_file(4, "steps: [{ @other }]");
        cluster.play(script, "other4");
    }
}

#[test]
fn a_task_starts_only_after_its_run_has_a_slot_again() {
    let mut cluster = with_one_slot();
    (1..=2).for_each(|number| {
        cluster.run_file(number, "steps: [{ steps: [{ @a, rateLimit: { limit: 1, per: 10m } }] }]")
    });
    cluster.now = cluster.now + Duration::from_millis(1);
    cluster.run_file(4, "steps: [{ @other, timeout: 1h }]");
    cluster.play("a1", "other4");
    cluster.now = cluster.now + Duration::from_secs(601);
    cluster.settle(Command::AdvanceTime);
    cluster.play("", "other4");
    cluster.play("other4 a2", "");
    assert!(cluster.state.runs.is_empty());
}

#[test]
fn a_rollback_that_waits_for_its_group_leaves_the_slot_to_the_holder() {
    let mut cluster = with_one_slot();
    cluster.run_file(
        1,
        "steps: [{ wait: 1s }, { concurrency: { group: prod }, steps: [{ wait: 1s }, { @late }] }]",
    );
    cluster.run_file(2, &pipeline("queue", ", compensate: { @undo }").replace("@smoke", "wait: 1h"));
    cluster.play("build2 deploy2", "");
    for command in [
        Command::AdvanceTime,
        Command::CancelRun { run: cluster.run(2).id, reason: "enough".into() },
        Command::AdvanceTime,
    ] {
        cluster.now = cluster.now + Duration::from_secs(1);
        cluster.settle(command);
    }
    cluster.play("late1 undo2", "");
    assert!(cluster.state.runs.is_empty());
}

#[test]
fn a_run_that_gave_up_its_slot_still_times_out() {
    for step in ["{ action: unknown }", "{ steps: [{ action: unknown }] }"] {
        let mut cluster = with_one_slot();
        (1..=2).for_each(|number| cluster.run_file(number, &format!("steps: [{step}]")));
        assert_eq!(cluster.run(1).status, RunStatus::Waiting);
        cluster.now = cluster.now + Duration::from_secs(3_600);
        cluster.settle(Command::AdvanceTime);
        assert_eq!(cluster.run(1).status, RunStatus::TimedOut);
    }
}

#[test]
fn a_backlog_behind_a_rate_limit_does_not_time_out() {
    let mut cluster = with_one_slot();
    for number in 1..=4 {
        cluster
            .run_file(number, "steps: [{ action: hang, with: { v: a }, rateLimit: { limit: 1, per: 40m } }]");
    }
    for _ in 1..=4 {
        cluster.play("a", "");
        cluster.now = cluster.now + Duration::from_secs(2_401);
        cluster.settle(Command::AdvanceTime);
    }
    assert!((1..=4).all(|number| cluster.run(number).status == RunStatus::Completed));
}
