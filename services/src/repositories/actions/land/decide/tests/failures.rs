//! Red heads: which ones go back to the agent.

use super::*;

#[test]
fn a_round_is_paid_only_if_the_failure_has_no_other_cause() {
    use SentState::{Green, Pending, Red};
    const ON_PUSH: &str = "orc/ci.yaml (push)";
    fn retested(case: &mut Case, base: SentState) {
        (case.facts.tip, case.ledger.has_retested) = ("moved".into(), true);
        case.set_statuses("tip", &[(ON_PUSH, base)]);
        case.set_statuses("moved", &[(ON_PUSH, Green)]);
    }
    fn on_merge(case: &mut Case, reviewed: SentState) {
        case.updated();
        case.set_statuses(HEAD, &[(CI, reviewed)]);
        case.set_statuses("merge", &[(CI, Red)]);
    }
    let usual = || {
        let mut case = published();
        case.set_statuses(HEAD, &[(CI, Red)]);
        case
    };
    let impatient = |case: &mut Case| {
        case.set_statuses(HEAD, &[(CI, Red), ("slow", Pending)]);
        (case.ledger.red_since, case.facts.now) = (Some((HEAD.into(), 0)), 600_000);
    };
    let repair = |case: &mut Case| {
        case.set_statuses("tip", &[(ON_PUSH, Red)]);
        case.round().is_repair = true;
    };
    let further_failure = |case: &mut Case| {
        case.set_statuses("tip", &[(ON_PUSH, Red)]);
        case.set_statuses(HEAD, &[(CI, Red), ("lint", Red)]);
    };
    let twice = |case: &mut Case| {
        on_merge(case, Green);
        case.ledger.rerun_at = Some("moved".into());
    };
    let stalled = |case: &mut Case| {
        (case.ledger.failed, case.ledger.rerun_at) =
            (Some(("earlier".into(), "tree".into())), Some("tip".into()));
    };
    check(
        usual,
        &[
            (|_| {}, "Reviewing: GiveBack"),
            (
                |case| case.set_statuses(HEAD, &[(CI, Red), ("slow", Pending)]),
                "Reviewing: Wait(…the result of `slow`",
            ),
            (impatient, "Reviewing: GiveBack"),
            (|case| case.set_statuses("tip", &[(ON_PUSH, Red)]), "Reviewing: Wait(…and so does main"),
            (
                |case| case.set_statuses("tip", &[(ON_PUSH, Pending)]),
                "Reviewing: Wait(…main has no result of that yet",
            ),
            (repair, "Reviewing: GiveBack"),
            (|case| case.set_statuses(HEAD, &[(CI, Green), ("DCO", Red)]), "Reviewing: Wait(…a sign-off"),
            (|case| case.set_statuses(HEAD, &[(CI, Red), ("DCO", Red)]), "Reviewing: GiveBack"),
            (further_failure, "Reviewing: GiveBack"),
            (
                |case| case.facts.tip = "moved".into(),
                "Reviewing: Order…[moved, 0123456789abcdef], is_merge: true",
            ),
            (|case| retested(case, Green), "Reviewing: GiveBack"),
            (|case| retested(case, Red), "Reviewing: Order"),
            (|case| on_merge(case, Green), "Reviewing: Order…[moved, merge]"),
            (|case| on_merge(case, Red), "Reviewing: GiveBack…Merged with the newest commit"),
            (twice, "Reviewing: GiveBack"),
            (|case| case.facts.known.failures.as_mut().unwrap().has_lost_runner = true, "Reviewing: Order"),
            (|case| case.ledger.failed = Some(("earlier".into(), "tree".into())), "Reviewing: Order"),
            (stalled, "Reviewing: Wait(the agent has changed nothing"),
        ],
    );
}

#[test]
fn a_fault_of_the_host_or_of_an_earlier_target_costs_no_round() {
    use SentState::{Green, Pending, Red};
    fn excused(case: &mut Case, target: SentState) {
        case.set_statuses("tip", &[(CI, target)]);
        (case.ledger.excused, case.ledger.red_since) = (Some(HEAD.into()), Some((HEAD.into(), 0)));
        case.facts.now = 3_600_000;
    }
    let usual = || {
        let mut case = published();
        case.set_statuses(HEAD, &[(CI, Red)]);
        case
    };
    let untested_tip = |case: &mut Case| {
        case.set_statuses("tip", &[(CI, Red)]);
        case.facts.tip = "moved".into();
    };
    let lost_twice = |case: &mut Case| {
        case.facts.known.failures.as_mut().unwrap().has_lost_runner = true;
        case.ledger.rerun_at = Some("tip".into());
    };
    check(
        usual,
        &[
            (|case| excused(case, Pending), "Reviewing: Wait(…main has no result of that yet"),
            (|case| excused(case, Green), "Reviewing: Order"),
            (untested_tip, "Reviewing: Wait(…and so does main"),
            (|case| case.ledger.heads.push("merge".into()), "Reviewing: Order"),
            (lost_twice, "Reviewing: Wait(the host has ended"),
        ],
    );
}

#[test]
fn a_failure_outlasts_a_commit_that_does_not_start_its_check() {
    use SentState::{Green, Red};
    fn set_job(case: &mut Case, sha: &str, name: &str, state: SentState, is_skipped: bool) {
        let job = CommitStatus { suite: Some(1), is_skipped, ..CommitStatus::new(name, state) };
        let statuses = vec![job, CommitStatus::new(CI, Green)];
        let checks = Checks::of(statuses, Some(vec![run(1, "ci.yml", "push", state)]), &[]);
        case.facts.known.checks.insert(sha.into(), checks);
    }
    let red = || {
        let mut case = approved();
        set_job(&mut case, HEAD, "test", Red, false);
        case.facts.tip = "moved".into();
        case
    };
    check(
        red,
        &[
            (|case| case.set_workflow("push"), "Queued: …Order"),
            (|case| case.set_workflow("{push: {paths: [src]}}"), "Queued: …GiveBack"),
        ],
    );
    let merged = || {
        let mut case = approved();
        set_job(&mut case, HEAD, "test", Red, false);
        case.updated();
        case.set_statuses("merge", &[(CI, Green)]);
        case
    };
    let next_round = |case: &mut Case| {
        (case.ledger.heads, case.ledger.past_heads) = (vec!["merge".into()], vec![HEAD.into()])
    };
    let waits = "Queued: Wait(it has no result of `ci.yml` yet, which an earlier commit has failed";
    check(
        merged,
        &[
            (|_| {}, waits),
            (next_round, waits),
            (|case| set_job(case, "merge", "test", Green, true), waits),
            (|case| set_job(case, "merge", "test", Green, false), "Queued: Merge"),
            (|case| set_job(case, "merge", "renamed", Green, false), "Queued: Merge"),
            (|case| case.facts.known.waivers = Some(vec!["ci.yml".into()]), "Queued: Merge"),
        ],
    );
}
