//! Blocks: outputs, loops, retries, handlers, time limits, concurrency and compensation.

use super::*;

fn repeated(until: Option<&str>) -> Block {
    let repeat = Some(Loop { until: until.map(Text::from), every: SECOND, rounds_max: 3 });
    Block { repeat, is_wrapper: true, ..body(1) }
}

fn undone_by(block: BlockIx, step: StepDef) -> StepDef {
    StepDef { compensate: Some(block), ..step }
}

#[test]
fn a_block_has_the_outputs_or_the_failure_of_its_steps() {
    let definition = workflow(vec![vec![block("x", &[], body(1))], vec![work("a", &[]), work("b", &[0])]]);
    check(
        &definition,
        &[("a b=2", r#"{"a":1,"b":2}"#), ("!a", "BROKEN"), ("a cancel", "CANCELLED"), ("pause a", "paused")],
    );
}

#[test]
fn older_rules_reject_a_block() {
    let definition = Arc::new(workflow(vec![vec![block("x", &[], body(1))], vec![work("a", &[])]]));
    assert!(
        Cluster::under(Rules::V2)
            .refused(create_run(1, &definition))
            .to_string()
            .contains("orc cluster upgrade")
    );
}

#[test]
fn a_loop_runs_until_its_condition_or_its_limit() {
    let looped = |until| workflow(vec![vec![block("x", &[], repeated(until))], vec![work("a", &[])]]);
    check(&looped(None), &[("a . a . a=3", "3")]);
    check(
        &looped(Some("output")),
        &[
            ("a=true", "true"),
            ("a", "waiting"),
            ("a . a . a=true", "true"),
            ("a . a . a", "REPEAT_EXHAUSTED"),
            ("a . !a", "BROKEN"),
            ("a cancel", "CANCELLED"),
            ("a pause . .", "paused"),
            ("a pause . resume a=true", "true"),
        ],
    );
}

#[test]
fn every_round_is_found_from_the_parent_and_sees_the_previous_output() {
    let mut flow = Flow::start(workflow(vec![vec![block("x", &[], repeated(None))], vec![work("a", &[])]]));
    flow.play("a=5 . a=6 . a");
    let progress = flow.cluster.run(1).steps[0].block_progress().expect("the block has started");
    let rounds = progress.children(0).filter_map(|(id, _)| flow.cluster.state.runs.latest(&id)?.round());
    let seen: Vec<_> = rounds.map(|round| (round.index, round.previous.as_ref().map(Json::as_str))).collect();
    assert_eq!(seen, [(0, None), (1, Some("5")), (2, Some("6"))]);
}

#[test]
fn a_retry_undoes_and_restarts_the_body_and_the_handler_runs_last() {
    let retry = Some(Retry { limit: 2, delay: SECOND, ..retry() });
    let outer = StepDef {
        limit: Some(3 * SECOND),
        ..block("x", &[], Block { retry, on_failure: Some(2), ..body(1) })
    };
    let steps = vec![undone_by(3, work("a", &[])), work("b", &[0])];
    check(
        &workflow(vec![vec![outer], steps, vec![work("report", &[])], vec![work("undo", &[])]]),
        &[
            ("a !b undo . a b", r#"{"a":1,"b":1}"#),
            ("!a . a !b undo report", "BROKEN"),
            ("!a . !a !report", "BROKEN"),
            ("a . . . undo report", "STEP_TIMEOUT"),
            ("a cancel undo", "CANCELLED"),
            ("a !b cancel undo", "CANCELLED"),
            (". . !a . report", "STEP_TIMEOUT"),
        ],
    );
}

#[test]
fn a_later_failure_undoes_completed_blocks_in_reverse_order() {
    let definition = workflow(vec![
        vec![undone_by(3, block("x", &[], body(1))), work("last", &[0])],
        vec![undone_by(4, work("a", &[])), block("y", &[0], body(2))],
        vec![undone_by(5, work("b", &[]))],
        vec![work("undo_x", &[])],
        vec![work("undo_a", &[])],
        vec![work("undo_b", &[])],
    ]);
    check(
        &definition,
        &[
            ("a b last", "1"),
            ("a !b undo_a", "BROKEN"),
            ("a b !last undo_x undo_b undo_a", "BROKEN"),
            ("a b cancel undo_x !undo_b undo_a", "CANCELLED"),
            ("a b !last undo_x pause undo_b cancel undo_a", "BROKEN"),
        ],
    );
}

#[test]
fn a_group_limits_blocks_across_runs_but_not_inside_its_holder() {
    let cases = [
        (OnConflict::Queue, ["running", "waiting"]),
        (OnConflict::Reject, ["running", "failed"]),
        (OnConflict::CancelRunning, ["failed", "running"]),
    ];
    for (on_conflict, statuses) in cases {
        let concurrency = Some(Concurrency::new(None, 1, on_conflict));
        let limited =
            |inner| vec![block("x", &[], Block { concurrency: concurrency.clone(), ..body(inner) })];
        let mut flow = Flow::start(workflow(vec![limited(1), limited(2), vec![work("a", &[])]]));
        flow.send(create_run(2, &flow.definition));
        assert_eq!(flow.running(), ["a"]);
        assert_eq!([1, 2].map(|run| flow.cluster.run(run).status.name()), statuses);
        flow.play(if on_conflict == OnConflict::Queue { "a a" } else { "a" });
        assert!(flow.cluster.state.runs.is_empty());
    }
}

#[test]
fn a_stop_ends_its_loop_or_the_run_and_finally_runs() {
    let cases = [
        (1, StopAs::Completed, "a next=2 tidy", "2"),
        (1, StopAs::Failed, "a tidy", "STOPPED"),
        (1, StopAs::Cancelled, "a tidy", "CHILD_CANCELLED"),
        (0, StopAs::Completed, "a tidy", "7"),
        (0, StopAs::Failed, "a tidy", "STOPPED"),
        (0, StopAs::Cancelled, "a tidy", "CANCELLED"),
    ];
    for (target, ends_as, script, result) in cases {
        let mut definition = workflow(vec![
            vec![block("x", &[], repeated(Some("output"))), work("next", &[0])],
            vec![work("a", &[]), work("slow", &[]), stop(&[0], target, ends_as), work("never", &[2])],
            vec![work("tidy", &[])],
        ]);
        definition.handlers.finally = Some(2);
        check(&definition, &[(script, result)]);
    }
}
