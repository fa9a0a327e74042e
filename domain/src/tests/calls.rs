//! Workflows that call other workflows: outcomes, nesting depth and concurrency limits.

use crate::tests::*;

pub(super) fn calls(detach: bool, group: Option<Group>) -> (Definition, Evaluation) {
    let kind = StepKind::Workflow { name: "other".into(), version: None, inputs: "{}".into(), detach };
    let whole = (*definition(7, vec![step("call", &[], kind), step("after", &[0], does("b"))])).clone();
    let other = definition(8, vec![step("work", &[], does("a"))]);
    let start = ChildStart {
        workflow: WorkflowRef { name: "other".parse().expect("a legal name"), version: 1 },
        definition: other.id,
        body: Some(other),
        inputs: "{\"x\":1}".into(),
        labels: Labels::new(),
        group,
    };
    (whole, Evaluation::Child(Box::new(start)))
}

#[test]
fn a_child_workflow_returns_its_outputs_and_needs_no_run_slot() {
    let mut cluster = Cluster::new();
    cluster.configure(|config| config.runs_active_max = 1);
    cluster.connect(ANN, 10, vec![]);
    let (whole, start) = calls(false, None);
    cluster.start(1, whole);
    cluster.evaluated(1, 0, start);
    let child = cluster.children(1)[0];
    assert_eq!(cluster.state.runs.get(&child).map(|run| run.inputs.clone()), Some("{\"x\":1}".into()));
    cluster.complete_child(child, "{\"y\":2}");
    assert_eq!(cluster.output(1, 0), Some("{\"y\":2}"));
    assert_eq!(cluster.steps(1), ["completed", "running"]);
}

#[test]
fn a_retried_call_reuses_the_completed_steps() {
    let mut cluster = Cluster::new();
    cluster.connect(ANN, 10, vec![]);
    let (whole, start) = calls(false, None);
    let Evaluation::Child(mut start) = start else { unreachable!("the call starts a child") };
    let other = definition(8, vec![step("train", &[], does("a")), step("publish", &[0], does("a"))]);
    (start.definition, start.body) = (other.id, Some(other));
    let done = Step { status: StepStatus::Completed, output: Some("1".into()), ..Step::pending() };
    let (earlier, carried) = (run_id(9), vec![(0, done)]);
    cluster.start(1, whole);
    let continued = ContinuedChild { start: *start, earlier, carried, kept: vec![] };
    cluster.evaluated(1, 0, Evaluation::ContinuedChild(Box::new(continued)));
    let child = cluster.children(1)[0];
    let run = cluster.state.runs.get(&child).expect("the run is live");
    assert_eq!(run.earlier, Some(Earlier { run: earlier, how: Repeat::Retry }));
    assert_eq!(cluster.steps(child.0.as_u128()), ["completed", "running"]);
    cluster.complete(TaskId::Step(child, 1), "2");
    assert_eq!(cluster.steps(1), ["completed", "running"]);
}

#[test]
fn cancellation_reaches_the_child_and_failure_reaches_the_parent() {
    let mut cluster = Cluster::new();
    cluster.connect(ANN, 10, vec![]);
    for id in [1, 2, 3] {
        let (whole, start) = calls(false, None);
        cluster.start(id, whole);
        cluster.evaluated(id, 0, start);
    }
    cluster.ok(Command::CancelRun { run: run_id(1), reason: "enough".into() });
    cluster.fail(TaskId::Step(cluster.children(1)[0], 0), "CANCELLED");
    assert_eq!((cluster.run(1).status, cluster.steps(1)), (RunStatus::Cancelled, vec!["cancelled"; 2]));
    cluster.fail(TaskId::Step(cluster.children(2)[0], 0), "BROKEN");
    assert_eq!(cluster.run(2).error.as_ref().map(|error| &*error.code), Some("BROKEN"));
    let child = cluster.children(3)[0];
    cluster.ok(Command::TerminateRun { run: child, reason: "by itself".into() });
    assert_eq!(cluster.run(3).error.as_ref().map(|error| &*error.code), Some("CHILD_CANCELLED"));
}

#[test]
fn a_detached_workflow_outlives_its_caller() {
    let mut cluster = Cluster::new();
    cluster.connect(ANN, 10, vec![]);
    let (whole, start) = calls(true, None);
    cluster.start(1, whole);
    cluster.evaluated(1, 0, start);
    assert_eq!(cluster.steps(1), ["completed", "running"]);
    let detached = cluster.state.runs.iter().find(|(id, _)| **id != run_id(1)).map(|(_, run)| run);
    let detached = detached.expect("the child was started");
    assert_eq!(detached.earlier, Some(Earlier { run: run_id(1), how: Repeat::Detached }));
    assert_eq!(cluster.output(1, 0), Some(&*alloc::format!("{{\"runId\":\"{}\"}}", detached.id)));
    let child = detached.id;
    cluster.ok(Command::TerminateRun { run: run_id(1), reason: "now".into() });
    assert!(cluster.state.runs.contains(&child));
}

/// A workflow that calls itself in its first step.
fn calls_itself() -> (Definition, Evaluation) {
    let (whole, start) = calls(false, None);
    let Evaluation::Child(start) = start else { unreachable!("the call starts a child") };
    let again = ChildStart { definition: whole.id, body: None, ..*start };
    (whole, Evaluation::Child(Box::new(again)))
}

#[test]
fn recursive_calls_of_workflows_are_limited() {
    let mut cluster = Cluster::new();
    let (whole, again) = calls_itself();
    cluster.start(1, whole);
    let mut deepest = 1;
    for _ in 0..16 {
        cluster.evaluated(deepest, 0, again.clone());
        deepest = cluster.children(deepest)[0].0.as_u128();
    }
    cluster.evaluated(deepest, 0, again);
    assert_eq!(cluster.run(1).error.as_ref().map(|error| &*error.code), Some("CALLS_TOO_DEEP"));
    assert!(cluster.state.runs.is_empty());
}

#[test]
fn child_runs_may_exceed_the_run_limit_up_to_a_bound() {
    let mut cluster = Cluster::new();
    cluster.configure(|config| config.runs_live_max = 1);
    let (whole, again) = calls_itself();
    cluster.start(1, whole);
    cluster.evaluated(1, 0, again.clone());
    let child = cluster.children(1)[0].0.as_u128();
    cluster.evaluated(child, 0, again);
    assert_eq!(cluster.run(1).error.as_ref().map(|error| &*error.code), Some("LIMIT_EXCEEDED"));
}

#[test]
fn a_detached_workflow_respects_the_limit_of_live_runs() {
    let mut cluster = Cluster::new();
    cluster.configure(|config| config.runs_live_max = 1);
    let (whole, start) = calls(true, None);
    cluster.start(1, whole);
    cluster.evaluated(1, 0, start);
    assert_eq!(cluster.run(1).error.as_ref().map(|error| &*error.code), Some("LIMIT_EXCEEDED"));
}

#[test]
fn a_called_workflow_inherits_a_higher_priority_unless_it_is_low() {
    use Priority::{High, Low, Normal, Urgent};
    let called = |rules, caller, own, detach| {
        let mut cluster = Cluster::under(rules);
        let (whole, start) = calls(detach, None);
        let Evaluation::Child(mut start) = start else { unreachable!("the call starts a child") };
        let other = start.body.as_deref().expect("the child has a definition").clone();
        start.body = Some(Arc::new(Definition { priority: own, ..other }));
        let Command::CreateRun(create) = create_run(1, &Arc::new(whole)) else { unreachable!() };
        cluster.ok(Command::CreateRun(Box::new(CreateRun { priority: caller, ..*create })));
        cluster.evaluated(1, 0, Evaluation::Child(start));
        let child = cluster.state.runs.iter().find(|(id, _)| **id != run_id(1));
        child.map(|(_, run)| run.priority).expect("the child was started")
    };
    for detach in [false, true] {
        for (caller, own, found) in
            [(Normal, Urgent, Urgent), (High, Normal, High), (Urgent, High, Urgent), (High, Low, Low)]
        {
            assert_eq!(called(Rules::V1, caller, own, detach), found, "{own:?} called by {caller:?}");
        }
        assert_eq!(called(Rules::V0, Normal, Urgent, detach), Normal);
    }
}
