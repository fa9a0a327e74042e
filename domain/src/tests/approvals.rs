//! An approval fixes the variables of its run, and passes this on to the runs that rely on it.

use crate::tests::{
    access::{approve, reviewed},
    calls::calls,
    workflows::apply_workflow,
    *,
};

pub(super) fn with_target(steps: Vec<StepDef>) -> Definition {
    let mut whole = (*definition(1, steps)).clone();
    whole.options.vars = vec![("target".into(), "\"staging\"".into())];
    whole
}

pub(super) fn ask(needs: &[StepIx]) -> StepDef {
    StepDef { needs: needs.to_vec(), ..reviewed().steps[0].clone() }
}

pub(super) fn set_target(run: RunId) -> Command {
    Command::SetVars { run, vars: vec![("target".into(), "\"production\"".into())] }
}

fn assert_bound(cluster: &mut Cluster, run: RunId) {
    assert_eq!(cluster.refused(set_target(run)), AccessRejection::BoundByApproval(run).into());
}

#[test]
fn only_steps_set_variables_from_the_request_of_an_approval_on() {
    let mut cluster = Cluster::new();
    cluster.connect(ANN, 1, vec![]);
    cluster.start(1, with_target(vec![ask(&[]), step("deploy", &[0], does("a"))]));
    assert_bound(&mut cluster, run_id(1));
    cluster.ok(approve(run_id(1), BOB));
    assert_bound(&mut cluster, run_id(1));
    let (task, vars) = (step_task(1, 1), vec![("target".into(), "1".into())]);
    cluster.ok(Command::CompleteTaskWithVars {
        task,
        token: cluster.token(task),
        output: Json::null(),
        vars,
    });
    assert_eq!(cluster.run(1).status, RunStatus::Completed);
}

#[test]
fn an_approval_that_waits_during_the_upgrade_binds_its_run() {
    let mut cluster = Cluster::under(Rules::V4);
    cluster.start(1, with_target(vec![ask(&[]), step("deploy", &[0], does("a"))]));
    cluster.ok(set_target(run_id(1)));
    cluster.ok(Command::RaiseRules { to: Rules::V5 });
    assert_bound(&mut cluster, run_id(1));
    cluster.ok(approve(run_id(1), BOB));
    assert_bound(&mut cluster, run_id(1));
}

#[test]
fn a_variable_cannot_change_during_or_after_the_condition_of_an_approval() {
    let mut cluster = Cluster::new();
    let optional = StepDef { only_if: Some("false".into()), ..ask(&[]) };
    cluster.start(1, with_target(vec![optional, step("other", &[], does("a"))]));
    assert_bound(&mut cluster, run_id(1));
    cluster.evaluated(1, 0, Evaluation::Skip(Decision { value: false, inputs: "{}".into() }));
    assert_bound(&mut cluster, run_id(1));
}

#[test]
fn a_jump_over_an_approval_binds_the_run() {
    let mut cluster = Cluster::new();
    let jump = StepKind::Condition { expression: "false".into(), on_false: OnFalse::Goto(2) };
    cluster.start(1, with_target(vec![step("jump", &[], jump), ask(&[0]), step("deploy", &[1], does("a"))]));
    assert_bound(&mut cluster, run_id(1));
    cluster.evaluated(1, 0, Evaluation::Condition(Decision { value: false, inputs: "{}".into() }));
    assert_bound(&mut cluster, run_id(1));
}

#[test]
fn an_approval_in_a_called_workflow_binds_the_caller_and_the_runs_that_reuse_it() {
    let mut cluster = Cluster::new();
    let (mut whole, Evaluation::Child(mut start)) = calls(false, None) else { unreachable!() };
    whole.options.vars = with_target(vec![]).options.vars;
    start.body = None;
    let gate = ApplyWorkflow { definition: reviewed(), ..apply_workflow("other", 8) };
    cluster.ok(Command::ApplyWorkflow(Box::new(gate)));
    cluster.start(1, whole);
    assert_bound(&mut cluster, run_id(1));
    cluster.evaluated(1, 0, Evaluation::Child(start));
    cluster.ok(approve(cluster.children(1)[0], BOB));
    assert_bound(&mut cluster, run_id(1));

    let earlier = cluster.run(1).clone();
    for (id, gate, is_bound) in [(2, earlier.steps[0].clone(), true), (3, Step::pending(), false)] {
        let mut create =
            CreateRun { carried: vec![(0, gate)], ..CreateRun::new(run_id(id), earlier.definition) };
        create.keep_binding(&earlier);
        cluster.ok(Command::CreateRun(Box::new(create)));
        assert_eq!(cluster.run(id).binding, earlier.binding.clone().filter(|_| is_bound));
    }
}

#[test]
fn a_workflow_that_is_called_after_an_approval_is_bound_too() {
    for detach in [false, true] {
        let mut cluster = Cluster::new();
        let (whole, start) = calls(detach, None);
        cluster.start(1, with_target(vec![ask(&[]), step("call", &[0], whole.steps[0].kind.clone())]));
        cluster.ok(approve(run_id(1), BOB));
        cluster.evaluated(1, 1, start);
        let called = cluster.state.runs.iter().map(|(id, _)| *id).find(|id| *id != run_id(1)).unwrap();
        assert_bound(&mut cluster, called);
    }
}

#[test]
fn an_ordinary_approval_fixes_only_variables_that_were_read_before_it() {
    for is_strict in [false, true] {
        let mut cluster = Cluster::new();
        cluster.connect(ANN, 1, vec![]);
        let mut steps = vec![ask(&[1]), step("plan", &[], does("a")), step("deploy", &[0], does("a"))];
        steps[0].options.self_approval = Some(!is_strict);
        cluster.start(1, with_target(steps));
        let may_set = |cluster: &mut Cluster| {
            [0, 1, 2].map(|reader| {
                let (vars, readers) = (vec![("target".into(), "1".into())], vec![reader]);
                cluster.propose(Command::SetVarsWithReaders { run: run_id(1), vars, readers }).result.is_ok()
            })
        };
        assert_eq!(may_set(&mut cluster), [true, false, true], "the prompt can show the plan");
        cluster.complete(step_task(1, 1), "1");
        assert_eq!(may_set(&mut cluster), [false, false, !is_strict]);
        cluster.ok(approve(run_id(1), BOB));
        assert_eq!(may_set(&mut cluster), [false, false, !is_strict]);
    }
}
