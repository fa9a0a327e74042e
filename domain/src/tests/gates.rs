//! False conditions: what they block, and where the run continues.

use crate::tests::{
    rounds::{rounds, sequence},
    *,
};

fn goto_target(id: &str, place: StepIx) -> StepDef {
    step(id, &[], StepKind::Condition { expression: "x".into(), on_false: OnFalse::Goto(place) })
}

#[test]
fn a_false_condition_blocks_the_steps_after_an_always_step() {
    for (names, old, new) in [
        (vec!["gate?", "tell!", "publish"], vec!["tell", "publish"], vec!["tell"]),
        (
            vec!["gate?", "tell!", "log!", "publish", "close"],
            vec!["tell", "log", "publish", "close"],
            vec!["tell", "log"],
        ),
        (vec!["gate?", "tell*", "publish"], vec!["publish"], vec![]),
        (vec!["gate?", "publish", "tell!", "close"], vec!["tell", "close"], vec!["tell"]),
    ] {
        for (rules, expected) in [(Rules::V0, old), (Rules::LATEST, new)] {
            let (cluster, found) = rounds(rules, sequence(&names), &["gate"]);
            assert_eq!(found, expected, "{names:?} under {rules:?}");
            assert_eq!(cluster.run(1).conclusion, Some(Conclusion::Gated));
        }
        let all = names.iter().filter(|name| !name.contains(['?', '*'])).count();
        assert_eq!(
            rounds(Rules::LATEST, sequence(&names), &[]).1.len(),
            all,
            "a true condition blocks no step"
        );
    }
}

#[test]
fn a_false_condition_does_not_block_independent_steps() {
    let mut steps = sequence(&["gate?", "tell!", "publish", "docs", "site"]);
    (steps[3].needs, steps[4].needs) = (vec![], vec![3, 1]);
    assert_eq!(rounds(Rules::LATEST, steps.clone(), &["gate"]).1, ["tell+docs"], "the site needs both");
    steps[4].needs = vec![3];
    assert_eq!(rounds(Rules::LATEST, steps, &["gate"]).1, ["tell+docs", "site"]);
}

#[test]
fn a_goto_leads_past_steps_that_always_run() {
    let mut steps = sequence(&["check", "deploy", "log!", "report", "close"]);
    steps[0] = goto_target("check", 3);
    for rules in [Rules::V0, Rules::LATEST] {
        let (cluster, found) = rounds(rules, steps.clone(), &["check"]);
        assert_eq!(
            (found, cluster.run(1).conclusion),
            (vec!["log".to_string(), "report".to_string(), "close".to_string()], Some(Conclusion::Success))
        );
    }
}

#[test]
fn a_goto_does_not_unblock_dependants_of_skipped_steps() {
    let mut steps = sequence(&["check", "deploy", "report", "sum"]);
    steps[0] = goto_target("check", 2);
    steps[3].needs = vec![1, 2];
    for rules in [Rules::V0, Rules::LATEST] {
        assert_eq!(rounds(rules, steps.clone(), &["check"]).1, ["report"]);
    }
}

#[test]
fn a_goto_to_a_group_runs_its_members() {
    let group = StepKind::Parallel { children: vec![2, 3] };
    let steps = vec![
        goto_target("check", 4),
        step("deploy", &[0], does("a")),
        step("mail", &[1], does("a")),
        step("chat", &[1], does("a")),
        step("tell", &[1, 2, 3], group),
        step("close", &[4], does("a")),
    ];
    assert_eq!(rounds(Rules::V0, steps.clone(), &["check"]).1, ["close"]);
    let (cluster, found) = rounds(Rules::LATEST, steps.clone(), &["check"]);
    assert_eq!(found, ["mail+chat", "close"]);
    assert_eq!(cluster.steps(1)[1..], ["skipped", "completed", "completed", "completed", "completed"]);
    assert_eq!(rounds(Rules::LATEST, steps, &[]).1, ["deploy", "mail+chat", "close"]);
}

/// Starts a run with two steps. The first is a `foreach` that checks a condition for each item. The second is
/// a task that depends on the `foreach`.
fn scores(rules: Rules, fail_fast: bool) -> Cluster {
    let mut cluster = Cluster::under(rules);
    cluster.connect(ANN, 10, vec![]);
    let steps = vec![step("good", &[], each("scores", 5, fail_fast)), step("publish", &[0], does("a"))];
    let good = StepKind::Condition { expression: "item > 1".into(), on_false: OnFalse::Skip };
    let blocks = vec![vec![step("good", &[], good)]];
    cluster.start(1, Definition { steps: linked(steps), blocks, ..(*definition(7, vec![])).clone() });
    cluster.evaluated(1, 0, Evaluation::Items(["2", "0", "3"].map(Item::new).into()));
    cluster
}

#[test]
fn one_gated_item_makes_its_step_a_false_condition() {
    for (rules, expected) in [(Rules::V0, "running"), (Rules::LATEST, "skipped")] {
        let mut cluster = scores(rules, true);
        for (child, value) in cluster.children(1).into_iter().zip([true, false, true]) {
            let evaluation = Evaluation::Condition(Decision { value, inputs: "{}".into() });
            cluster.evaluated(child.0.as_u128(), 0, evaluation);
        }
        assert_eq!(cluster.steps(1), ["completed", expected]);
        assert_eq!(cluster.output(1, 0), Some("[{\"result\":true},{\"result\":false},{\"result\":true}]"));
    }
    let mut cluster = scores(Rules::LATEST, true);
    for child in cluster.children(1) {
        let evaluation = Evaluation::Condition(Decision { value: false, inputs: "{}".into() });
        cluster.evaluated(child.0.as_u128(), 0, evaluation);
    }
    let run = cluster.run(1);
    let decision = run.steps[0].decision.clone().map(|decision| (decision.value, decision.inputs));
    assert_eq!(
        decision,
        Some((false, "{\"item\":2,\"index\":0}".into())),
        "the decision has the inputs of the first item"
    );
    assert_eq!((run.status, run.conclusion), (RunStatus::Completed, Some(Conclusion::Gated)));
}

#[test]
fn a_gated_workflow_makes_its_step_a_false_condition() {
    for (rules, expected) in [(Rules::V0, "running"), (Rules::LATEST, "skipped")] {
        let mut cluster = Cluster::under(rules);
        cluster.connect(ANN, 10, vec![]);
        let (whole, start) = crate::tests::calls::calls(false, None);
        let Evaluation::Child(mut start) = start else { panic!("{start:?}") };
        let other = definition(8, sequence(&["gate?", "work"]));
        (start.definition, start.body) = (other.id, Some(other));
        cluster.start(1, whole);
        cluster.evaluated(1, 0, Evaluation::Child(start));
        let child = cluster.children(1)[0].0.as_u128();
        let evaluation = Evaluation::Condition(Decision { value: false, inputs: "{}".into() });
        cluster.evaluated(child, 0, evaluation);
        assert_eq!(
            (cluster.steps(1), cluster.output(1, 0)),
            (vec!["completed", expected], Some("{\"result\":false}"))
        );
    }
}

#[test]
fn a_skipped_condition_does_not_gate_a_retry() {
    for (rules, expected) in [(Rules::V0, Conclusion::Gated), (Rules::LATEST, Conclusion::Success)] {
        let mut cluster = Cluster::under(rules);
        cluster.connect(ANN, 10, vec![]);
        let definition = definition(7, sequence(&["strict?", "work"]));
        let decision = Some(Decision { value: false, inputs: "{}".into() });
        let skipped =
            Step { status: StepStatus::Skipped, skip: Some(Skip::Chosen), decision, ..Step::pending() };
        let create = CreateRun {
            body: Some(definition.clone()),
            earlier: Some(Earlier { run: run_id(9), how: Repeat::Retry }),
            carried: vec![(0, skipped)],
            ..CreateRun::new(run_id(1), definition.id)
        };
        cluster.ok(Command::CreateRun(Box::new(create)));
        cluster.complete(step_task(1, 1), "1");
        assert_eq!(cluster.run(1).conclusion, Some(expected));
    }
}

#[test]
fn a_false_condition_still_blocks_steps_in_a_retry() {
    let mut cluster = Cluster::new();
    cluster.connect(ANN, 10, vec![]);
    let definition = definition(7, sequence(&["gate?", "tell!", "publish"]));
    let done = |value| Step {
        status: StepStatus::Completed,
        decision: Some(Decision { value, inputs: "{}".into() }),
        output: Some("1".into()),
        ..Step::pending()
    };
    let create = CreateRun {
        body: Some(definition.clone()),
        carried: vec![(0, done(false))],
        ..CreateRun::new(run_id(1), definition.id)
    };
    cluster.ok(Command::CreateRun(Box::new(create)));
    assert_eq!(cluster.carry_out(&[]), ["tell"]);
    assert_eq!(cluster.run(1).conclusion, Some(Conclusion::Gated));
}
