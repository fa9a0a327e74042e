//! Tests which steps still run after a failure, and in which order.

use crate::tests::{
    rounds::{rounds, sequence},
    *,
};

#[test]
fn clean_ups_after_a_failure_run_in_the_order_of_the_file() {
    let check = |names: &[&str], old: &[&str], new: &[&str]| {
        for (rules, expected) in [(Rules::V0, old), (Rules::LATEST, new)] {
            let (cluster, found) = rounds(rules, sequence(names), &["work"]);
            assert_eq!(found, expected, "{names:?} under {rules:?}");
            assert_eq!(cluster.run(1).status, RunStatus::Failed);
        }
    };
    check(&["work", "save!", "plain", "remove!"], &["work", "save+remove"], &["work", "save", "remove"]);
    check(
        &["work", "save*", "plain", "gate?", "remove*", "tell!"],
        &["work", "save+remove", "tell"],
        &["work", "save", "remove", "tell"],
    );
    check(&["work", "save!", "remove!"], &["work", "save", "remove"], &["work", "save", "remove"]);
    check(&["work", "save!", "publish"], &["work", "save"], &["work", "save"]);
}

#[test]
fn a_cleanup_step_waits_for_earlier_running_steps() {
    let mut steps = sequence(&["work", "slow", "join", "remove!"]);
    (steps[1].needs, steps[2].needs) = (vec![], vec![0, 1]);
    for (rules, expected) in [
        (Rules::V0, ["failed", "running", "skipped", "evaluating"]),
        (Rules::LATEST, ["failed", "running", "pending", "pending"]),
    ] {
        let mut cluster = Cluster::under(rules);
        cluster.connect(ANN, 10, vec![]);
        cluster.start_run(1, steps.clone());
        cluster.fail(step_task(1, 0), "BROKEN");
        assert_eq!(cluster.steps(1), expected);
        assert!(cluster.carry_out(&[]).last().is_some_and(|last| last.ends_with("remove")));
        assert_eq!(cluster.steps(1), ["failed", "completed", "skipped", "completed"]);
    }
}

/// Builds a task step, followed by a parallel group of two steps, followed by a step with `if: always()`.
fn with_group(members: Option<&str>) -> Vec<StepDef> {
    let mut steps = vec![
        step("work", &[], does("a")),
        step("left", &[0], does("a")),
        step("right", &[0], does("a")),
        step("both", &[0, 1, 2], StepKind::Parallel { children: vec![1, 2] }),
        step("last", &[3], does("a")),
    ];
    steps[1].only_if = members.map(Text::from);
    steps[2].only_if = members.map(Text::from);
    steps[4].only_if = Some("always()".into());
    steps
}

#[test]
fn the_status_of_a_group_follows_from_its_members() {
    for (rules, of_members, expected) in [
        (Rules::V0, "always()", "failed"),
        (Rules::LATEST, "always()", "completed"),
        (Rules::V0, "", "failed"),
        (Rules::LATEST, "", "skipped"),
    ] {
        let steps = with_group(Some(of_members).filter(|text| !text.is_empty()));
        let (cluster, _) = rounds(rules, steps, &["work"]);
        assert_eq!(cluster.steps(1)[3..], [expected, "completed"], "{of_members:?} under {rules:?}");
    }
    let (cluster, found) = rounds(Rules::LATEST, with_group(Some("always()")), &["work", "left"]);
    assert_eq!(found, ["work", "left+right", "last"]);
    assert_eq!(cluster.steps(1)[1..], ["failed", "completed", "failed", "completed"]);
}

#[test]
fn a_false_condition_blocks_the_steps_after_an_always_group() {
    let mut steps = with_group(Some("always()"));
    steps[0] = sequence(&["work?"]).remove(0);
    steps[4].only_if = None;
    let (cluster, found) = rounds(Rules::LATEST, steps, &["work"]);
    assert_eq!(found, ["left+right"]);
    assert_eq!(cluster.steps(1), ["completed", "completed", "completed", "completed", "skipped"]);
}
