//! Joins, manual steps and variables.

use super::*;

fn three(count: u32, cancel: bool) -> Vec<StepDef> {
    vec![work("a", &[]), work("b", &[]), work("c", &[]), join(&[0, 1, 2], count, cancel)]
}

#[test]
fn a_join_ends_as_soon_as_its_outcome_is_certain() {
    let b = r#"{"winner":"b","winners":["b"],"outputs":{"b":1}}"#;
    let c_and_a = r#"{"winner":"c","winners":["c","a"],"outputs":{"c":1,"a":1}}"#;
    check(
        &workflow(vec![three(1, true)]),
        &[("b", b), ("!a !c b", b), ("pause b a resume", b), ("!a !b !c", "JOIN_FAILED")],
    );
    check(
        &workflow(vec![three(2, true)]),
        &[("c a", c_and_a), ("!a !c", "JOIN_FAILED"), ("a cancel", "CANCELLED")],
    );
}

#[test]
fn members_that_are_not_cancelled_delay_only_the_end_of_the_run() {
    let steps = [three(1, false), vec![work("next", &[3])]].concat();
    check(&workflow(vec![steps]), &[("a next=2 !b c", "2"), ("a !b c next=2", "2")]);
}

#[test]
fn a_false_member_gates_the_run_only_if_the_join_needs_it() {
    for (count, script, conclusion) in [(1, "a next", Conclusion::Success), (2, "a", Conclusion::Gated)] {
        let gate = step("gate", &[], StepKind::Condition { expression: "x".into(), on_false: OnFalse::Skip });
        let steps =
            vec![work("a", &[]), block("x", &[], body(1)), join(&[0, 1], count, true), work("next", &[2])];
        let mut flow = Flow::start(workflow(vec![steps, vec![gate]]));
        flow.play(script);
        assert_eq!(flow.cluster.run(1).conclusion, Some(conclusion));
    }
}

fn three_items(count: u32, cancel: bool, parallel_max: u32) -> Definition {
    let (items, item, index) = ("three".into(), "item".into(), "index".into());
    let kind = StepKind::ForEach { items, block: 1, item, index, key: None, parallel_max, fail_fast: true };
    let mut each = step("each", &[], kind);
    each.options.join = Some(Join { count, cancel });
    workflow(vec![vec![each], vec![work("a", &[])]])
}

#[test]
fn a_foreach_with_a_join_needs_only_some_of_its_items() {
    let second = r#"{"winner":1,"winners":[1],"outputs":[null,7,null]}"#;
    check(&three_items(1, true, 1), &[("!a a=7", second), ("!a !a !a", "JOIN_FAILED")]);
    check(&three_items(1, false, 1), &[("!a a=7 !a", second)]);
    check(&three_items(2, true, 3), &[("!a !a", "JOIN_FAILED"), ("a cancel", "CANCELLED")]);
    check(&three_items(4, true, 3), &[("", "JOIN_FAILED")]);
    let mut flow = Flow::start(three_items(2, true, 3));
    flow.play("a a");
    assert_eq!((flow.cluster.run(1).conclusion, flow.running()), (Some(Conclusion::Success), vec![]));
}

fn with_manual_step(only_if: Option<Text>) -> Flow {
    let mut deploy = StepDef { only_if, ..work("deploy", &[0]) };
    deploy.options.manual = true;
    Flow::start(workflow(vec![vec![work("build", &[]), deploy, work("verify", &[1]), work("test", &[0])]]))
}

#[test]
fn a_manual_step_can_be_started_once_while_it_is_offered() {
    let play = || Command::PlayStep { run: run_id(1), step: 1 };
    let mut flow = with_manual_step(None);
    flow.cluster.refused(play());
    flow.play("build");
    assert_eq!(flow.running(), ["test"]);
    flow.send(play());
    flow.cluster.refused(play());
    flow.play("test deploy verify");
    assert_eq!(flow.cluster.steps(1), ["completed"; 4]);
}

#[test]
fn a_run_does_not_wait_for_a_manual_step() {
    for only_if in [None, Some("false".into())] {
        let is_offered = only_if.is_none();
        let mut flow = with_manual_step(only_if);
        flow.play("build");
        assert_eq!(flow.cluster.run(1).steps[1].is_offered(), is_offered);
        flow.play("test");
        assert_eq!(flow.cluster.steps(1), ["completed", "skipped", "skipped", "completed"]);
        assert_eq!(flow.cluster.run(1).conclusion, Some(Conclusion::Success));
    }
}

#[test]
fn a_task_in_a_block_sets_all_of_its_variables_or_none() {
    let large = "1".repeat(64 * 1024);
    let cases = [
        ("y", "2", r#"{"a":1}"#, ["1", "2"]),
        ("z", "2", "INVALID_OUTPUT", ["0", "0"]),
        ("y", &large, "INVALID_OUTPUT", ["0", "0"]),
    ];
    for (name, value, result, values) in cases {
        let mut definition = workflow(vec![vec![block("x", &[], body(1))], vec![work("a", &[])]]);
        definition.options.vars = vec![("x".into(), "0".into()), ("y".into(), "0".into())];
        let mut flow = Flow::start(definition);
        let (task, vars) = (flow.task("a"), vec![("x".into(), "1".into()), (name.into(), value.into())]);
        let complete =
            |token| Command::CompleteTaskWithVars { task, token, output: "1".into(), vars: vars.clone() };
        flow.cluster.refused(complete(Token(0)));
        flow.send(complete(flow.cluster.token(task)));
        assert_eq!(flow.result(), result);
        assert!(flow.cluster.run(1).vars(&flow.definition).map(|(_, value)| value.as_str()).eq(values));
    }
}
