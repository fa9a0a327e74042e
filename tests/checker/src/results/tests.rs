//! Tests that correct reports pass, and that each kind of error breaks the expected rule. Each line of a log
//! has the rev, type and data of an event.

use super::*;
use crate::{
    receipts,
    testing::{Folder, LogBuilder, REJECTED, done, history, op, report, write},
};

/// The log of a task whose first attempt times out and whose second attempt succeeds.
const GOOD: &str = r#"
3 task.created {"taskId":"task_9","name":"t"}
3 task.assigned {"taskId":"task_9","componentId":"c","token":1}
5 task.attemptFailed {"taskId":"task_9","token":1,"error":{"code":"TASK_TIMEOUT","message":"late"}}
5 task.assigned {"taskId":"task_9","componentId":"d","token":2}
7 task.completed {"taskId":"task_9","output":"good"}
"#;

fn accepted(rev: u64) -> Outcome {
    Outcome::Ok(crate::history::Answer { rev, ..Default::default() })
}

fn findings_of(log: &str, ops: Vec<Op>, got: &str) -> Findings {
    let (mut findings, folder) = (Findings::default(), Folder::new("results"));
    folder.write("receipts.jsonl", got);
    let receipts = receipts::read(&[folder.path().join("receipts.jsonl")]).expect("receipts");
    check(&history(ops), &receipts, &LogBuilder::events(log).log(), &mut findings).expect("events");
    findings
}

fn assert_violates(log: &str, ops: Vec<Op>, rule: Rule) {
    let findings = findings_of(log, ops, "");
    assert_eq!(findings.broken(), [(rule.promise, rule.name)], "{}", findings.report());
}

fn good() -> Op {
    op("d", (60, 70), report("task_9", 2, "good"), accepted(7))
}

/// A write that is acknowledged at rev 6. It proves that the first attempt in `GOOD` had ended by time 58.
fn known() -> Op {
    op("c1", (55, 57), write("k", "a"), done(6, 1))
}

#[test]
fn correct_results_pass_and_are_counted() {
    let ops = vec![
        known(),
        op("c", (58, 59), report("task_9", 1, "zombie"), REJECTED),
        good(),
        op("d", (72, 75), report("task_9", 2, "again"), REJECTED),
        op("d", (80, 85), report("task_9", 77, "wrong"), REJECTED),
        op("d", (90, 95), report("task_9", 2, "good"), accepted(7)),
    ];
    let got = r#"{"component":"c","at":20,"got":{"attempt":{"task":"task_9","token":1}}}"#;
    let findings = findings_of(GOOD, ops, &format!("{got}\n"));
    assert_eq!(findings.broken(), [], "{}", findings.report());
    let counts = findings.counts;
    assert_eq!((counts.results, counts.repeated), (1, 1));
    assert_eq!((counts.stale_offered, counts.stale_refused, counts.stale_accepted), (3, 3, 0));
}

#[test]
fn p1_a_result_that_is_acknowledged_and_gone() {
    assert_violates(&GOOD.replace("\"good\"", "\"another\""), vec![good()], LOST_RESULT);
    assert_violates(GOOD, vec![op("d", (60, 70), report("task_9", 2, "good"), accepted(6))], LOST_RESULT);
}

#[test]
fn the_result_of_a_cancelled_attempt_is_acknowledged_and_ignored() {
    let cancelled = GOOD.replace("7 task.completed", "7 task.cancelled").replace(r#","output":"good""#, "");
    let findings = findings_of(&cancelled, vec![good()], "");
    assert_eq!(findings.broken(), [], "{}", findings.report());
}

#[test]
fn a_late_result_only_ends_an_attempt_that_is_timing_out() {
    let log = GOOD
        .replace("5 task.attemptFailed", "4 task.timingOut {\"taskId\":\"task_9\"}\n5 task.attemptFailed");
    let late = |rev| vec![op("c", (40, 50), report("task_9", 1, "slow"), accepted(rev))];
    assert_eq!(findings_of(&log, late(5), "").broken(), []);
    assert_violates(&log, late(4), LOST_RESULT);
    assert_violates(GOOD, late(5), LOST_RESULT);
}

#[test]
fn p3_a_rejected_result_appears() {
    assert_violates(GOOD, vec![op("d", (60, 70), report("task_9", 2, "good"), REJECTED)], REJECTED_RESULT);
}

#[test]
fn p11_a_result_counts_twice() {
    let twice = GOOD.replace(
        "3 task.created",
        "2 task.completed {\"taskId\":\"task_8\",\"output\":\"good\"}\n3 task.created",
    );
    let findings = findings_of(&twice, vec![good()], "");
    let broken = findings.broken();
    assert!(broken.contains(&(11, DOUBLED_RESULT.name)), "{}", findings.report());
}

#[test]
fn p11_a_stale_result_is_accepted() {
    // The log shows that the second attempt was completed with the token of the first.
    assert_violates(GOOD, vec![op("c", (20, 70), report("task_9", 1, "good"), accepted(7))], STALE_ACCEPTED);
    assert_violates(
        GOOD,
        vec![op("c", (20, 70), report("task_9", 1, "good"), Outcome::Unknown)],
        STALE_ACCEPTED,
    );
    // The attempt ended at rev 5, and a client had seen a later rev before this call.
    let kept = r#"
3 task.assigned {"taskId":"task_9","componentId":"c","token":1}
5 task.attemptFailed {"taskId":"task_9","token":1,"error":{"code":"X","message":"good"}}"#;
    assert_violates(
        kept,
        vec![known(), op("c", (58, 59), report("task_9", 1, "good"), accepted(5))],
        STALE_ACCEPTED,
    );
    // The result carries token 3, which was never assigned.
    let findings = findings_of(GOOD, vec![op("c", (20, 70), report("task_9", 3, "good"), accepted(7))], "");
    assert_eq!(findings.broken(), [(11, STALE_ACCEPTED.name)], "{}", findings.report());
    assert_eq!((findings.counts.stale_offered, findings.counts.stale_accepted), (1, 1));
}

#[test]
fn a_newer_attempt_proves_that_the_previous_one_ended() {
    let got = r#"{"component":"d","at":20,"got":{"attempt":{"task":"task_9","token":2}}}"#;
    let late = || op("c", (30, 40), report("task_9", 1, "late"), accepted(5));
    let findings = findings_of(GOOD, vec![late()], &format!("{got}\n"));
    assert_eq!(findings.broken(), [(11, STALE_ACCEPTED.name)], "{}", findings.report());
    assert_eq!(findings_of(GOOD, vec![late()], "").broken(), [], "the result may have arrived in time");
}

#[test]
fn p11_an_attempt_that_was_never_assigned() {
    let got = |component: &str, token: u64| {
        format!(
            "{{\"component\":\"{component}\",\"at\":20,\"got\":{{\"attempt\":{{\"task\":\"task_9\",\"token\":{token}}}}}}}\n"
        )
    };
    let never = [(11, NEVER_ASSIGNED.name)];
    assert_eq!(findings_of(GOOD, Vec::new(), &got("c", 1)).broken(), []);
    assert_eq!(findings_of(GOOD, Vec::new(), &got("c", 3)).broken(), never, "the log has no such attempt");
    assert_eq!(
        findings_of(GOOD, Vec::new(), &got("c", 2)).broken(),
        never,
        "the attempt belongs to another component"
    );
}

#[test]
fn step_results_are_matched_by_run_and_index() {
    let log = r#"
3 task.assigned {"taskId":"task_1-0","runId":"run_1","componentId":"c","token":1}
5 step.completed {"runId":"run_1","step":0,"output":"good"}"#;
    let logged = |rev| vec![op("c", (20, 70), report("task_1-0", 1, "good"), accepted(rev))];
    assert_eq!(findings_of(log, logged(5), "").broken(), []);
    assert_violates(log, logged(4), LOST_RESULT);
}
