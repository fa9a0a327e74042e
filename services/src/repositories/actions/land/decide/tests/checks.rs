//! The results that a head needs before its merge.

use super::*;

#[test]
fn a_check_of_an_earlier_head_is_expected_unless_it_was_skipped_or_is_waived() {
    let usual = || {
        let mut case = approved();
        case.ledger.past_heads = vec!["rewritten".into()];
        case.set_statuses("rewritten", &[("ci/test", SentState::Red)]);
        case
    };
    let skip =
        |case: &mut Case| case.facts.known.checks.get_mut("rewritten").unwrap().statuses[0].is_skipped = true;
    let prune = |case: &mut Case| {
        _ = case.facts.known.ancestry.insert(("rewritten".into(), HEAD.into()), Err(String::new()))
    };
    check(
        usual,
        &[
            (|_| {}, "Queued: Wait(it has no result of `ci/test` yet…`checks.ignore`"),
            (
                |case| case.set_statuses(HEAD, &[(CI, SentState::Green), ("ci/test", SentState::Green)]),
                "Queued: Merge",
            ),
            (|case| case.facts.patterns.ignore = vec!["ci/*".into()], "Queued: Merge"),
            (|case| case.facts.known.waivers = Some(vec!["ci/test".into()]), "Queued: Merge"),
            (skip, "Queued: Merge"),
            (prune, "Queued: Merge"),
        ],
    );
    let person = || {
        let mut case = commanded();
        case.set_statuses("rewritten", &[("ci/test", SentState::Green)]);
        case.set_statuses("tip", &[("deploy", SentState::Green)]);
        case
    };
    check(
        person,
        &[
            (|_| {}, "Queued: Merge"),
            (|case| case.set_parents(HEAD, &["rewritten"]), "Queued: Wait(it has no result of `ci/test`"),
        ],
    );
}

#[test]
fn a_workflow_is_expected_if_each_head_starts_it_or_if_its_event_recurs() {
    check(
        approved,
        &[
            (
                |case| case.set_workflow("pull_request"),
                "Queued: Wait(it has no result of `ci.yml` yet…[skip ci]",
            ),
            (|case| case.set_workflow("{pull_request: {paths: [src]}}"), "Queued: Merge"),
        ],
    );
    let usual = || {
        let mut case = approved();
        case.set_past_run("pull_request");
        case
    };
    check(
        usual,
        &[
            (
                |case| case.set_workflow("{pull_request: {paths: [src]}}"),
                "Queued: Wait(it has no result of `ci.yml`",
            ),
            (|case| case.set_workflow("{pull_request: {types: [opened]}}"), "Queued: Merge"),
            (|case| case.set_workflow("push"), "Queued: Merge"),
        ],
    );
}

#[test]
fn a_workflow_whose_result_may_be_hidden_waits_for_a_person() {
    let unassigned = |case: &mut Case| {
        let runs = vec![run(1, "CI", "pull_request", SentState::Green)];
        let checks = Checks::of(vec![CommitStatus::new(CI, SentState::Green)], Some(runs), &[]);
        case.facts.known.checks.insert(HEAD.into(), checks);
        case.set_workflow("pull_request");
    };
    let waive = |case: &mut Case| {
        (case.facts.known.namesakes, case.facts.patterns.ignore) =
            (Some(vec!["b.yml".into()]), vec!["b.yml".into()]);
    };
    check(
        approved,
        &[
            (
                |case| case.facts.known.namesakes = Some(vec!["b.yml".into()]),
                "Queued: Wait(…whether `b.yml` has passed",
            ),
            (unassigned, "Queued: Wait(…whether `ci.yml` has passed"),
            (waive, "Queued: Merge"),
        ],
    );
}

#[test]
fn a_workflow_that_the_target_lacks_must_also_test_the_merge() {
    let mut case = approved();
    case.updated();
    let checks = |runs| Checks::of(vec![CommitStatus::new(CI, SentState::Green)], Some(runs), &[]);
    case.facts
        .known
        .checks
        .insert(HEAD.into(), checks(vec![run(1, "new.yml", "pull_request", SentState::Green)]));
    case.facts.known.checks.insert("merge".into(), checks(Vec::new()));
    assert!(case.decide().contains("no result of `new.yml`"));
}

#[test]
fn a_head_needs_each_required_check_and_one_real_pass() {
    let skip = |case: &mut Case| case.facts.known.checks.get_mut(HEAD).unwrap().statuses[0].is_skipped = true;
    let hide = |case: &mut Case| {
        (case.facts.known.required, case.facts.known.hides_checks) = (Some(vec!["build".into()]), Some(true));
    };
    let waive = |case: &mut Case| {
        (case.facts.patterns.ignore, case.proposal().obstacle) =
            (vec!["coverage/*".into()], Some("unstable".into()));
        case.set_statuses(HEAD, &[(CI, SentState::Green), ("coverage/patch", SentState::Red)]);
    };
    check(
        approved,
        &[
            (
                |case| case.facts.known.required = Some(vec!["build".into()]),
                "Queued: Wait(…`build` yet, which is required",
            ),
            (
                |case| case.facts.patterns.require = vec!["build *".into()],
                "Queued: Wait(…`build *` yet, which is required",
            ),
            (|case| case.facts.patterns.require = vec!["orc/*".into()], "Queued: Merge"),
            (hide, "Queued: Merge"),
            (skip, "Queued: Wait(all its checks were skipped"),
            (waive, "Queued: Merge { method: FastForward, is_waived: true }"),
        ],
    );
}
