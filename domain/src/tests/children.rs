//! Child runs: items of a `foreach` and called workflows.

use crate::tests::*;

/// A `foreach` with these steps as its body, followed by another step.
fn foreach(parallel_max: u32, fail_fast: bool, body: Vec<StepDef>) -> Definition {
    let each = each("inputs.list", parallel_max, fail_fast);
    let steps = linked(vec![step("each", &[], each), step("after", &[0], does("b"))]);
    Definition { steps, blocks: vec![linked(body)], ..(*definition(7, vec![])).clone() }
}

fn work() -> Vec<StepDef> {
    vec![step("work", &[], does("a"))]
}

impl Cluster {
    pub(super) fn start(&mut self, id: u128, definition: Definition) {
        self.ok(create_run(id, &Arc::new(definition)));
    }

    fn give(&mut self, run: u128, count: usize) {
        let items = (0..count).map(|number| Item::new(alloc::format!("{number}"))).collect();
        self.evaluated(run, 0, Evaluation::Items(items));
    }

    pub(super) fn evaluated(&mut self, run: u128, step: StepIx, evaluation: Evaluation) {
        let point = EvalPoint::Step(step);
        self.ok(Command::RecordEvaluation { run: run_id(run), point, evaluation });
    }

    /// The live children of a run, oldest first.
    pub(super) fn children(&self, run: u128) -> Vec<RunId> {
        let of = |child: &&Run| child.parent.as_ref().is_some_and(|parent| parent.run == run_id(run));
        let mut children: Vec<&Run> = self.state.runs.iter().map(|(_, run)| run).filter(of).collect();
        children.sort_by_key(|child| child.parent.as_ref().map(|parent| parent.role));
        children.into_iter().map(|child| child.id).collect()
    }

    pub(super) fn complete_child(&mut self, child: RunId, output: &str) {
        self.complete_child_step(child, 0, output);
    }

    pub(super) fn complete_child_step(&mut self, child: RunId, step: StepIx, output: &str) {
        self.complete(TaskId::Step(child, step), output);
    }

    pub(super) fn output(&self, run: u128, step: usize) -> Option<&str> {
        self.run(run).steps[step].output.as_ref().map(Json::as_str)
    }
}

#[test]
fn items_run_in_parallel_up_to_the_limit_and_keep_their_order() {
    let mut cluster = Cluster::new();
    cluster.connect(ANN, 10, vec![]);
    cluster.start(1, foreach(2, true, work()));
    cluster.give(1, 3);
    let first = cluster.children(1);
    assert_eq!(first.len(), 2, "no more than maxParallel at once");
    let values = |id: &RunId| cluster.state.runs.get(id).and_then(|run| run.parent.clone()).unwrap().item;
    assert_eq!(first.iter().map(values).collect::<Vec<_>>(), [Some("0".into()), Some("1".into())]);
    cluster.complete_child(first[1], "\"b\"");
    let next = cluster.children(1);
    assert_eq!(next.len(), 2, "the next item starts as soon as an item ends");
    cluster.complete_child(next[1], "\"c\"");
    cluster.complete_child(first[0], "\"a\"");
    assert_eq!(cluster.output(1, 0), Some("[\"a\",\"b\",\"c\"]"));
    assert!(cluster.state.foreach_items.is_empty(), "items of an ended foreach leave memory");
    cluster.complete(step_task(1, 1), "1");
    assert_eq!(cluster.run(1).status, RunStatus::Completed);
}

#[test]
fn child_runs_do_not_copy_inputs() {
    let mut cluster = Cluster::new();
    cluster.connect(ANN, 10, vec![]);
    let definition = Arc::new(foreach(2, true, work()));
    let origin = Origin { trigger: Some("{\"large\":1}".into()), ..Origin::default() };
    let given =
        CreateRun { inputs: "{\"large\":2}".into(), origin, ..CreateRun::new(run_id(1), definition.id) };
    cluster.ok(Command::CreateRun(Box::new(CreateRun { body: Some(definition), ..given })));
    cluster.give(1, 2);
    for child in cluster.children(1) {
        let child = cluster.state.runs.get(&child).expect("the run is live");
        assert_eq!((child.inputs.as_str(), &child.origin.trigger), ("{}", &None));
    }
}

#[test]
fn an_empty_foreach_returns_an_empty_list() {
    let mut cluster = Cluster::new();
    cluster.connect(ANN, 1, vec![]);
    cluster.start(1, foreach(2, true, work()));
    cluster.give(1, 0);
    assert_eq!((cluster.output(1, 0), cluster.steps(1)), (Some("[]"), vec!["completed", "running"]));
}

#[test]
fn fail_fast_cancels_the_other_items() {
    let mut cluster = Cluster::new();
    cluster.connect(ANN, 10, vec![]);
    cluster.start(1, foreach(2, true, work()));
    cluster.give(1, 5);
    let items = cluster.children(1);
    cluster.fail(TaskId::Step(items[0], 0), "BROKEN");
    assert_eq!(cluster.steps(1), ["running", "pending"], "the other item is cancelled first");
    assert!(matches!(cluster.effects[..], [Effect::CancelAttempt { .. }]));
    cluster.fail(TaskId::Step(items[1], 0), "CANCELLED");
    assert_eq!(cluster.steps(1), ["failed", "skipped"]);
    assert_eq!(cluster.run(1).error.as_ref().map(|error| &*error.code), Some("ITEM_FAILED"));
}

#[test]
fn without_fail_fast_all_items_finish() {
    let mut cluster = Cluster::new();
    cluster.connect(ANN, 10, vec![]);
    cluster.start(1, foreach(5, false, work()));
    cluster.give(1, 3);
    let items = cluster.children(1);
    cluster.fail(TaskId::Step(items[1], 0), "BROKEN");
    cluster.complete_child(items[0], "0");
    cluster.complete_child(items[2], "2");
    assert_eq!(cluster.steps(1), ["failed", "skipped"]);
    assert_eq!(cluster.output(1, 0), Some("[0,null,2]"));
    let message = cluster.run(1).error.as_ref().map(|error| error.message.to_string());
    assert_eq!(
        message.as_deref(),
        Some("1 of 3 items failed, the first is item 1 (`each[1].work`): it broke")
    );
}

#[test]
fn a_failure_names_the_item_and_its_innermost_step() {
    for (value, inner, path) in [
        ("\"3.11\"", "pytest", "each[3.11].pytest"),
        ("20", "each", "each[20]"),
        ("{\"os\":1}", "each_os", "each[1].each_os"),
    ] {
        let mut cluster = Cluster::new();
        cluster.connect(ANN, 10, vec![]);
        let definition = foreach(5, true, vec![step(inner, &[], does("a"))]);
        cluster.start(1, definition.clone());
        cluster.evaluated(1, 0, Evaluation::Items(vec![Item::new("0"), Item::new(value)]));
        let items = cluster.children(1);
        cluster.fail(TaskId::Step(items[1], 0), "BROKEN");
        cluster.fail(TaskId::Step(items[0], 0), "BROKEN");
        let failed = cluster.run(1).highlights(&definition.steps).failed.unwrap();
        assert_eq!((&*failed.path, failed.run, &*failed.step), (path, items[1], inner));
        assert!(cluster.run(1).error.as_ref().unwrap().message.contains(path));
    }
}

#[test]
fn a_run_knows_which_item_passed_only_on_a_later_attempt() {
    let mut cluster = Cluster::new();
    cluster.connect(ANN, 10, vec![]);
    let definition = foreach(5, true, vec![StepDef { retry: retry(), ..step("work", &[], does("a")) }]);
    cluster.start(1, definition.clone());
    cluster.give(1, 3);
    let items = cluster.children(1);
    cluster.complete_child(items[0], "0");
    cluster.fail(TaskId::Step(items[1], 0), "BROKEN");
    // The last item loses its worker, which says nothing about its work.
    cluster.connect(ANN, 10, vec![]);
    cluster.pass(Duration::from_secs(5));
    assert_eq!(cluster.state.tasks.get(&TaskId::Step(items[2], 0)).unwrap().attempts, 2);
    cluster.complete_child(items[1], "1");
    cluster.complete_child(items[2], "2");
    assert_eq!(cluster.run(1).highlights(&definition.steps).retried, [("each[1].work".into(), 2)]);
}

#[test]
fn outputs_too_large_together_fail_the_step() {
    let mut cluster = Cluster::new();
    cluster.connect(ANN, 10, vec![]);
    cluster.start(1, foreach(5, false, work()));
    cluster.give(1, 3);
    let large = alloc::format!("\"{}\"", "x".repeat(100 * 1024));
    for item in cluster.children(1) {
        cluster.complete_child(item, &large);
    }
    assert_eq!(cluster.run(1).error.as_ref().map(|error| &*error.code), Some("RESULT_TOO_LARGE"));
}

/// A step that reads a value of 1 MiB from the state.
fn reads_much(cluster: &mut Cluster) -> StepKind {
    let key: StateKey = "large".parse().expect("a legal key");
    let value = Some(Json::from(alloc::format!("\"{}\"", "x".repeat((1 << 20) - 2))));
    cluster.ok(Command::SetState { key: key.clone(), value, expect: Expect::Any });
    StepKind::State {
        writes: vec![],
        templated: false,
        reads: vec![key],
        if_version: None,
        deletes: vec![],
        snapshot: None,
    }
}

#[test]
fn large_reads_of_items_use_separate_entries_and_bounded_storage() {
    let mut cluster = Cluster::new();
    let read = reads_much(&mut cluster);
    cluster.start(1, foreach(10, false, vec![step("read", &[], read)]));
    cluster.give(1, 40);
    assert_eq!(cluster.children(1).len(), 10, "no item ends in the log entry that started it");
    while let Some(item) = cluster.children(1).first() {
        let kept = cluster.state.foreach_items.iter().flat_map(|(_, chunk)| &chunk.items);
        let kept = kept.filter(|item| matches!(item.outcome, Some(StepOutcome::Completed(_))));
        assert!(kept.count() <= 1, "only the first output is stored");
        cluster.evaluated(item.0.as_u128(), 0, Evaluation::Proceed { config: None });
    }
    assert_eq!(cluster.run(1).error.as_ref().map(|error| &*error.code), Some("RESULT_TOO_LARGE"));
}

#[test]
fn the_total_output_size_of_a_run_is_limited() {
    let mut cluster = Cluster::new();
    let read = reads_much(&mut cluster);
    let steps = (0..70).map(|number| step(&alloc::format!("read-{number}"), &[], read.clone()));
    cluster.start_run(1, steps.collect());
    while let Some(next) = cluster.steps(1).iter().position(|status| *status == "evaluating") {
        let next = next.try_into().expect("few steps");
        cluster.evaluated(1, next, Evaluation::Proceed { config: None });
    }
    let completed = cluster.steps(1).iter().filter(|status| **status == "completed").count();
    assert_eq!(completed, 63, "the limit of 64 MiB includes the key names");
    assert_eq!(cluster.run(1).error.as_ref().map(|error| &*error.code), Some("RESULT_TOO_LARGE"));
}

#[test]
fn a_pause_holds_items_and_a_cancel_ends_them() {
    let mut cluster = Cluster::new();
    cluster.connect(ANN, 1, vec![]);
    cluster.start(1, foreach(2, true, work()));
    cluster.give(1, 4);
    let items = cluster.children(1);
    cluster.ok(Command::PauseRun { run: run_id(1) });
    cluster.complete_child(items[0], "0");
    assert!(cluster.effects.is_empty(), "the task of the other item keeps its slot");
    assert_eq!(cluster.children(1), items[1..], "no further item starts");
    cluster.ok(Command::ResumeRun { run: run_id(1) });
    assert_eq!(cluster.children(1).len(), 2);
    cluster.ok(Command::CancelRun { run: run_id(1), reason: "enough".into() });
    assert_eq!(cluster.run(1).status, RunStatus::Cancelling);
    cluster.pass(Duration::from_secs(10));
    assert_eq!(cluster.run(1).status, RunStatus::Cancelled);
    assert!(
        cluster.state.runs.is_empty()
            && cluster.state.tasks.is_empty()
            && cluster.state.foreach_items.is_empty()
    );
}

#[test]
fn a_step_that_takes_longer_than_its_limit_ends_its_children() {
    let mut cluster = Cluster::new();
    cluster.connect(ANN, 10, vec![]);
    let mut definition = foreach(2, true, work());
    definition.steps[0].limit = Some(Duration::from_secs(5));
    cluster.start(1, definition);
    cluster.give(1, 4);
    cluster.pass(Duration::from_secs(5));
    assert_eq!(cluster.steps(1), ["running", "pending"]);
    cluster.pass(Duration::from_secs(10));
    assert_eq!(cluster.steps(1), ["timed_out", "skipped"]);
    assert_eq!(cluster.run(1).status, RunStatus::Failed);
}

#[test]
fn a_retry_does_not_repeat_completed_items() {
    let mut cluster = Cluster::new();
    cluster.connect(ANN, 10, vec![]);
    let definition = Arc::new(foreach(5, true, work()));
    let kept = |index, value: &str| (index, Item::new(value), Json::from("\"kept\""));
    let create = CreateRun {
        body: Some(definition.clone()),
        earlier: Some(Earlier { run: run_id(9), how: Repeat::Retry }),
        kept: vec![ReusedItems { step: 0, items: vec![kept(0, "0"), kept(1, "another"), kept(2, "2")] }],
        ..CreateRun::new(run_id(1), definition.id)
    };
    cluster.ok(Command::CreateRun(Box::new(create)));
    cluster.give(1, 3);
    let items = cluster.children(1);
    assert_eq!(items.len(), 1, "only the item with a new value runs");
    cluster.complete_child(items[0], "\"new\"");
    assert_eq!(cluster.output(1, 0), Some("[\"kept\",\"new\",\"kept\"]"));
}

#[test]
fn items_with_a_key_are_reused_in_any_position() {
    let mut cluster = Cluster::new();
    cluster.connect(ANN, 10, vec![]);
    let definition = Arc::new(foreach(5, true, work()));
    let item = |value: &str, key: &str| Item { key: Some(key.into()), ..Item::new(value) };
    let kept = |index, key: &str| (index, item("0", key), Json::from(alloc::format!("\"old {key}\"")));
    let create = CreateRun {
        body: Some(definition.clone()),
        kept: vec![ReusedItems { step: 0, items: vec![kept(0, "a"), kept(1, "b"), kept(2, "gone")] }],
        ..CreateRun::new(run_id(1), definition.id)
    };
    cluster.ok(Command::CreateRun(Box::new(create)));
    cluster.evaluated(1, 0, Evaluation::Items(vec![item("5", "b"), item("6", "new"), item("7", "a")]));
    let items = cluster.children(1);
    assert_eq!(items.len(), 1, "only the item with a new key runs");
    cluster.complete_child(items[0], "6");
    assert_eq!(cluster.output(1, 0), Some("[\"old b\",6,\"old a\"]"));
}

#[test]
fn the_session_of_an_item_follows_its_key() {
    let sessions = |keys: [&str; 2]| {
        let mut cluster = Cluster::new();
        cluster.connect(ANN, 10, vec![]);
        cluster.start(1, foreach(5, true, work()));
        let items = keys.map(|key| Item { key: Some(key.into()), ..Item::new("0") });
        cluster.evaluated(1, 0, Evaluation::Items(items.to_vec()));
        let owner = |child| {
            let task = cluster.state.tasks.get(&TaskId::Step(child, 0)).unwrap();
            cluster.state.conversation_owner(task, Some("dev")).unwrap()
        };
        Vec::from_iter(cluster.children(1).into_iter().map(owner))
    };
    let (first, swapped) = (sessions(["a", "b"]), sessions(["b", "a"]));
    assert_ne!(first[0], first[1]);
    assert_eq!([&first[0], &first[1]], [&swapped[1], &swapped[0]]);
}

#[test]
fn an_item_that_ends_with_a_group_returns_the_members_outputs() {
    let mut cluster = Cluster::new();
    cluster.connect(ANN, 10, vec![]);
    let group = StepKind::Parallel { children: vec![0, 1] };
    let body = vec![step("one", &[], does("a")), step("two", &[], does("a")), step("both", &[0, 1], group)];
    cluster.start(1, foreach(1, true, body));
    cluster.give(1, 1);
    let item = cluster.children(1)[0];
    cluster.complete_child_step(item, 0, "1");
    cluster.complete_child_step(item, 1, "[2]");
    assert_eq!(cluster.output(1, 0), Some("[{\"one\":1,\"two\":[2]}]"));
}

#[test]
fn steps_carried_over_from_an_earlier_run_stay_as_they_ended() {
    let mut cluster = Cluster::new();
    cluster.connect(ANN, 10, vec![]);
    let definition = definition(7, vec![step("one", &[], does("a")), step("two", &[0], does("a"))]);
    let done = Step { status: StepStatus::Completed, output: Some("1".into()), ..Step::pending() };
    let create = CreateRun {
        body: Some(definition.clone()),
        carried: vec![(0, done)],
        ..CreateRun::new(run_id(1), definition.id)
    };
    cluster.ok(Command::CreateRun(Box::new(create)));
    assert_eq!(cluster.steps(1), ["completed", "running"]);
    cluster.complete(step_task(1, 1), "2");
    assert_eq!(cluster.run(1).status, RunStatus::Completed);
}

#[test]
fn a_termination_ends_a_run_and_its_children_in_one_entry() {
    let mut cluster = Cluster::new();
    cluster.connect(ANN, 10, vec![]);
    cluster.start(1, foreach(2, true, work()));
    cluster.give(1, 4);
    cluster.ok(Command::TerminateRun { run: run_id(1), reason: "now".into() });
    assert!(
        cluster.state.runs.is_empty()
            && cluster.state.tasks.is_empty()
            && cluster.state.foreach_items.is_empty()
    );
    assert_eq!(cluster.effects.len(), 2, "both attempts are cancelled");
    assert_eq!(cluster.run(1).error.as_ref().map(|error| &*error.code), Some("TERMINATED"));
}
#[test]
fn items_run_one_at_a_time_at_the_run_limit() {
    let mut cluster = Cluster::new();
    cluster.configure(|config| config.runs_live_max = 1);
    cluster.connect(ANN, 10, vec![]);
    cluster.start(1, foreach(3, true, work()));
    cluster.give(1, 4);
    for left in [2, 1, 1, 0] {
        cluster.complete_child(cluster.children(1)[0], "1");
        assert_eq!(cluster.children(1).len(), left);
    }
    assert_eq!(cluster.output(1, 0), Some("[1,1,1,1]"));
}

#[test]
fn termination_during_output_evaluation_leaks_no_items() {
    let mut cluster = Cluster::new();
    cluster.connect(ANN, 10, vec![]);
    let mut whole = foreach(1, true, work());
    whole.steps[0].outputs = vec![("y".into(), "output".into())];
    cluster.start(1, whole);
    cluster.give(1, 1);
    cluster.complete_child(cluster.children(1)[0], "1");
    assert_eq!(cluster.steps(1)[0], "evaluating");
    cluster.ok(Command::TerminateRun { run: run_id(1), reason: "now".into() });
    assert!(cluster.state.foreach_items.is_empty());
}
