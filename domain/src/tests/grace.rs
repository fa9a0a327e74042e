//! The time that the attempt of a step gets to stop after a timeout or a cancel, and a worker to reconnect.

use crate::tests::*;

const SECOND: Duration = Duration::from_secs(1);

/// Starts a run with one step of two seconds and a `finally`.
fn started(change: impl FnOnce(&mut StepDef)) -> Cluster {
    let mut work = StepDef { timeout: 2 * SECOND, ..step("work", &[], does("a")) };
    change(&mut work);
    let mut definition = (*definition(1, vec![work])).clone();
    (definition.blocks, definition.handlers.finally) = (vec![vec![step("tidy", &[], does("b"))]], Some(1));
    let mut cluster = Cluster::new();
    cluster.connect(ANN, 2, vec![]);
    cluster.ok(create_run(1, &Arc::new(definition)));
    cluster
}

fn code(cluster: &Cluster) -> Option<&str> {
    cluster.run(1).steps[0].error.as_ref().map(|error| &*error.code)
}

#[test]
fn cleanup_waits_for_a_timed_out_attempt_and_gets_its_late_output() {
    for limit in ["TASK_TIMEOUT", "TOTAL_TIMEOUT", "HEARTBEAT_TIMEOUT", "DRAIN_TIMEOUT"] {
        let mut cluster = started(|work| {
            (work.heartbeat_timeout, work.retry.lost_max) = (Some(SECOND), 0);
            work.total_timeout = (limit == "TOTAL_TIMEOUT").then_some(SECOND);
        });
        let (task, component) = (step_task(1, 0), ANN.parse().expect("a legal name"));
        match limit {
            "HEARTBEAT_TIMEOUT" => {
                _ = cluster.ok(Command::ExpireHeartbeat { task, token: cluster.token(task) })
            }
            "DRAIN_TIMEOUT" => _ = cluster.ok(Command::DrainComponent { component, within: Some(SECOND) }),
            _ => {}
        }
        cluster.pass(2 * SECOND);
        let owed: Vec<Effect> = outstanding(&cluster.state).collect();
        assert!(matches!(owed[..], [Effect::CancelAttempt { .. }]), "{limit}: {owed:?}");
        assert!(cluster.run(1).handling.is_none(), "{limit}");
        cluster.complete(task, "17");
        assert_eq!((code(&cluster), &cluster.run(1).steps[0].output), (Some(limit), &Some("17".into())));
        assert!(cluster.run(1).handling.is_some(), "{limit}");
    }
}

#[test]
fn the_grace_of_a_step_counts_from_the_first_reason_to_stop() {
    for (cancelled_at, end, expected) in
        [(99, 42, "TASK_TIMEOUT"), (0, 40, "CANCELLED"), (5, 42, "CANCELLED")]
    {
        let mut cluster = started(|work| work.options.cancel_grace = Some(30 * SECOND));
        for second in 0..end {
            if second == cancelled_at {
                cluster.ok(Command::CancelRun { run: run_id(1), reason: "enough".into() });
            }
            assert_eq!(cluster.steps(1), ["running"], "after {second} s");
            cluster.pass(SECOND);
        }
        assert_eq!(code(&cluster), Some(expected));
    }
}

#[test]
fn a_retry_waits_for_the_timed_out_attempt_and_keeps_its_output() {
    let mut cluster = started(|work| (work.retry.limit, work.retry.delay) = (2, Duration::ZERO));
    let task = step_task(1, 0);
    let token = cluster.token(task);
    cluster.pass(2 * SECOND);
    assert_eq!(cluster.token(task), token);
    cluster.fail_for_good(task, "CANCELLED", "17");
    assert!(cluster.token(task) > token);
    cluster.pass(2 * SECOND);
    cluster.connect(ANN, 2, vec![]); // loses the attempt
    assert_eq!((code(&cluster), &cluster.run(1).steps[0].output), (Some("TASK_TIMEOUT"), &Some("17".into())));
}

#[test]
fn time_without_a_leader_does_not_count_toward_the_grace_of_a_worker() {
    for (away, expected) in [(4, 0), (5, 1)] {
        let mut cluster = started(|work| (work.timeout, work.retry.lost_max) = (60 * SECOND, 0));
        cluster.ok(Command::EndNodeSessions { node: NodeId(1), except: vec![] });
        cluster.clock = cluster.clock + 7 * SECOND;
        cluster.ok(Command::RenewGrace);
        cluster.pass(away * SECOND);
        assert_eq!(cluster.state.absent_attempts().count(), expected);
    }
}

#[test]
fn time_without_a_leader_does_not_count_toward_the_time_to_stop() {
    for (cancels, worked) in [(true, 0), (false, 2), (true, 2)] {
        let mut cluster = started(|_| {});
        cluster.pass(worked * SECOND);
        if cancels {
            cluster.ok(Command::CancelRun { run: run_id(1), reason: "enough".into() });
        }
        cluster.clock = cluster.clock + 60 * SECOND;
        cluster.ok(Command::RenewGrace);
        cluster.pass(9 * SECOND);
        assert_eq!(cluster.steps(1), ["running"]);
        cluster.pass(SECOND);
        assert_eq!(code(&cluster), Some(if cancels { "CANCELLED" } else { "TASK_TIMEOUT" }));
    }
}
