//! Blocks that follow the last step of a run: `compensate`, `onFailure`, `onCancel`, `finally`.

use crate::tests::*;

/// A workflow that has two steps with compensations, followed by `last`. Every handler consists of one task
/// with the action `b`.
fn guarded(last: StepKind) -> Arc<Definition> {
    let mut steps = vec![step("one", &[], does("a")), step("two", &[0], does("a")), step("last", &[1], last)];
    (steps[0].compensate, steps[1].compensate) = (Some(1), Some(2));
    let block = |name: &str| vec![step(name, &[], does("b"))];
    Arc::new(Definition {
        steps: linked(steps),
        blocks: ["undo_one", "undo_two", "failed", "cancelled", "at_last"].map(block).into(),
        handlers: Handlers { on_failure: Some(3), on_cancel: Some(4), finally: Some(5) },
        ..(*definition(7, vec![])).clone()
    })
}

impl Cluster {
    /// Completes the handlers of a run one after another, and returns their names.
    fn handle(&mut self, run: u128) -> Vec<&'static str> {
        let mut names = Vec::new();
        while let Some(child) = self.children(run).first().copied() {
            let parent =
                self.state.runs.get(&child).and_then(|run| run.parent.clone()).expect("the run is a child");
            let Role::Handler(job) = parent.role else { panic!("{parent:?}") };
            names.push(job.name());
            self.complete(TaskId::Step(child, 0), "1");
        }
        names
    }
}

#[test]
fn a_failure_compensates_in_reverse_and_then_runs_handlers() {
    let mut cluster = Cluster::new();
    cluster.connect(ANN, 4, vec![]);
    cluster.ok(create_run(1, &guarded(does("a"))));
    cluster.complete(step_task(1, 0), "1");
    cluster.pass(Duration::from_millis(1));
    cluster.complete(step_task(1, 1), "1");
    cluster.fail(step_task(1, 2), "BROKEN");
    assert_eq!(cluster.run(1).status, RunStatus::Running, "handlers are part of the run");
    assert_eq!(cluster.handle(1), ["compensate", "compensate", "onFailure", "finally"]);
    let run = cluster.run(1);
    assert_eq!(
        (run.status, run.error.as_ref().map(|error| &*error.code)),
        (RunStatus::Failed, Some("BROKEN"))
    );
    let started: Vec<Job> = run.handling.as_ref().unwrap().started.iter().map(|(job, _)| *job).collect();
    assert_eq!(started, [Job::Compensate(1), Job::Compensate(0), Job::OnFailure, Job::Finally]);
}

#[test]
fn finally_runs_after_a_success_and_can_fail_the_run() {
    let mut cluster = Cluster::new();
    cluster.connect(ANN, 4, vec![]);
    for id in [1, 2] {
        cluster.ok(create_run(id, &guarded(does("a"))));
        for place in 0..3 {
            cluster.complete(step_task(id, place), "1");
        }
    }
    assert_eq!(cluster.handle(1), ["finally"]);
    assert_eq!(cluster.run(1).conclusion, Some(Conclusion::Success));
    assert_eq!(cluster.run(1).outputs, Some("1".into()));
    let child = cluster.children(2)[0];
    cluster.fail(TaskId::Step(child, 0), "LOST");
    let run = cluster.run(2);
    assert_eq!((run.status, run.error.as_ref().map(|error| &*error.code)), (RunStatus::Failed, Some("LOST")));
}

#[test]
fn a_cancel_compensates_once() {
    let mut cluster = Cluster::new();
    cluster.connect(ANN, 4, vec![]);
    cluster.ok(create_run(1, &guarded(does("a"))));
    cluster.complete(step_task(1, 0), "1");
    let cancel = Command::CancelRun { run: run_id(1), reason: "enough".into() };
    cluster.ok(cancel.clone());
    cluster.fail(step_task(1, 1), "CANCELLED");
    assert_eq!(cluster.run(1).status, RunStatus::Cancelling);
    cluster.ok(cancel);
    assert_eq!(cluster.handle(1), ["compensate", "onCancel", "finally"]);
    assert_eq!(cluster.run(1).status, RunStatus::Cancelled);
}

#[test]
fn a_newer_run_of_the_group_lets_handlers_end() {
    let mut cluster = Cluster::new();
    cluster.connect(ANN, 4, vec![]);
    let definition = guarded(does("a"));
    let group = Group { name: "g".into(), limit: 1, on_conflict: OnConflict::CancelRunning };
    let create = |id| {
        let (body, group) = (Some(definition.clone()), Some(group.clone()));
        Command::CreateRun(Box::new(CreateRun { body, group, ..CreateRun::new(run_id(id), definition.id) }))
    };
    cluster.ok(create(1));
    cluster.complete(step_task(1, 0), "1");
    cluster.fail(step_task(1, 1), "BROKEN");
    cluster.ok(create(2));
    assert_eq!(cluster.run(2).status, RunStatus::Queued);
    assert_eq!(cluster.handle(1), ["compensate", "onFailure", "finally"]);
    assert_eq!((cluster.run(1).status, cluster.run(2).status), (RunStatus::Failed, RunStatus::Running));
}

#[test]
fn under_v0_a_cancel_skips_pending_handlers() {
    let mut cluster = Cluster::under(Rules::V0);
    cluster.connect(ANN, 4, vec![]);
    cluster.ok(create_run(1, &guarded(does("a"))));
    cluster.complete(step_task(1, 0), "1");
    cluster.fail(step_task(1, 1), "BROKEN");
    cluster.ok(Command::CancelRun { run: run_id(1), reason: "enough".into() });
    let undo = cluster.children(1)[0];
    cluster.fail(TaskId::Step(undo, 0), "CANCELLED");
    assert_eq!(cluster.handle(1), ["finally"]);
    assert_eq!(cluster.run(1).status, RunStatus::Cancelled);
}

#[test]
fn a_pause_holds_handlers_back() {
    let mut cluster = Cluster::new();
    cluster.connect(ANN, 4, vec![]);
    cluster.ok(create_run(1, &guarded(does("a"))));
    cluster.ok(Command::PauseRun { run: run_id(1) });
    cluster.fail(step_task(1, 0), "BROKEN");
    assert!(cluster.children(1).is_empty());
    cluster.ok(Command::ResumeRun { run: run_id(1) });
    assert_eq!(cluster.handle(1), ["onFailure", "finally"]);
    assert_eq!(cluster.run(1).status, RunStatus::Failed);
}

#[test]
fn a_run_whose_time_is_up_is_handled_like_a_failure() {
    let mut cluster = Cluster::new();
    cluster.ok(create_run(1, &guarded(does("a"))));
    cluster.pass(Duration::from_secs(3600));
    cluster.connect(ANN, 4, vec![]);
    assert_eq!(cluster.handle(1), ["onFailure", "finally"]);
    assert_eq!(cluster.run(1).status, RunStatus::TimedOut);
}

#[test]
fn a_paused_run_whose_time_is_up_is_handled_and_ends() {
    let mut cluster = Cluster::under(Rules::V0); // newer rules stop the clock during a pause
    cluster.connect(ANN, 4, vec![]);
    cluster.ok(create_run(1, &guarded(does("a"))));
    cluster.complete(step_task(1, 0), "1");
    cluster.ok(Command::PauseRun { run: run_id(1) });
    cluster.pass(Duration::from_secs(3600));
    cluster.pass(Duration::from_secs(10));
    assert_eq!(cluster.handle(1), ["compensate", "onFailure", "finally"]);
    assert_eq!(cluster.run(1).status, RunStatus::TimedOut);
}

/// A workflow with two steps and with handlers. Each handler executes its own steps in sequence.
fn cleaned(handler: &[&str]) -> Definition {
    let block = || crate::tests::rounds::sequence(handler);
    Definition {
        steps: linked(vec![step("one", &[], does("a")), step("two", &[0], does("a"))]),
        blocks: vec![linked(block()), linked(block())],
        handlers: Handlers { on_failure: Some(1), on_cancel: None, finally: Some(2) },
        ..(*definition(7, vec![])).clone()
    }
}

#[test]
fn one_clean_up_that_fails_does_not_end_the_others() {
    for (rules, expected) in [(Rules::V0, vec!["stop"]), (Rules::LATEST, vec!["stop", "unlock", "tell"])] {
        let mut cluster = Cluster::under(rules);
        cluster.connect(ANN, 4, vec![]);
        cluster.start(1, cleaned(&["stop", "unlock", "tell"]));
        let rounds = cluster.carry_out(&["stop"]);
        assert_eq!(rounds[..2], ["one", "two"]);
        assert_eq!(rounds[2..], expected);
        let run = cluster.run(1);
        assert_eq!(
            (run.status, run.conclusion),
            (RunStatus::Failed, Some(Conclusion::Failure)),
            "the failed handler fails the run"
        );
    }
}

#[test]
fn a_failed_handler_is_added_to_the_failure_of_the_run() {
    let mut cluster = Cluster::new();
    cluster.connect(ANN, 4, vec![]);
    cluster.start(1, cleaned(&["stop", "unlock"]));
    assert_eq!(cluster.carry_out(&["two", "stop"]), ["one", "two", "stop", "unlock", "stop", "unlock"]);
    let error = cluster.run(1).error.clone().expect("the run has failed");
    let message = "it broke; `onFailure` failed, too: it broke; `finally` failed, too: it broke";
    assert_eq!((&*error.code, &*error.message), ("BROKEN", message));
}

#[test]
fn a_false_condition_in_a_handler_blocks_later_steps() {
    let mut cluster = Cluster::new();
    cluster.connect(ANN, 4, vec![]);
    cluster.start(1, cleaned(&["stop", "gate?", "unlock", "tell!"]));
    assert_eq!(cluster.carry_out(&["stop", "gate"]), ["one", "two", "stop", "tell"]);
}

#[test]
fn a_step_of_a_handler_that_needs_a_failed_one_is_skipped() {
    let mut cluster = Cluster::new();
    cluster.connect(ANN, 4, vec![]);
    cluster.start(1, cleaned(&["dump", "drop", "tell"]));
    cluster.complete(step_task(1, 0), "1");
    cluster.complete(step_task(1, 1), "1");
    let finally = cluster.children(1)[0];
    cluster.fail(TaskId::Step(finally, 0), "BROKEN");
    assert_eq!(cluster.effects, [Effect::Evaluate { run: finally, point: EvalPoint::Step(1) }]);
    cluster.evaluated(finally.0.as_u128(), 1, Evaluation::NeedFailed);
    let steps = &cluster.state.runs.get(&finally).expect("the handler is live").steps;
    assert_eq!((steps[1].status, steps[1].skip), (StepStatus::Skipped, Some(Skip::Failure)));
    let reason = steps[1].error.as_ref().map(|error| error.message.to_string());
    assert_eq!(reason.as_deref(), Some("step `dump` failed"));
    assert_eq!(steps[2].status, StepStatus::Evaluating, "the leader evaluates whether the step runs");
}

#[test]
fn every_item_of_a_handler_is_cleaned_up() {
    for (rules, expected) in [(Rules::V0, "remove+remove+remove"), (Rules::LATEST, "remove+remove+remove")] {
        let mut cluster = Cluster::under(rules);
        cluster.connect(ANN, 10, vec![]);
        let mut whole = cleaned(&["each"]);
        whole.blocks =
            vec![vec![step("each", &[], each("servers", 1, true))], vec![step("remove", &[], does("a"))]];
        if let StepKind::ForEach { block, parallel_max, .. } = &mut whole.blocks[0][0].kind {
            (*block, *parallel_max) = (2, 3);
        }
        whole.handlers = Handlers { finally: Some(1), ..Handlers::default() };
        cluster.start(1, whole);
        cluster.complete(step_task(1, 0), "1");
        cluster.complete(step_task(1, 1), "1");
        let finally = cluster.children(1)[0].0.as_u128();
        cluster.evaluated(finally, 0, Evaluation::Items(["1", "2", "3"].map(Item::new).into()));
        let items = cluster.children(finally);
        assert_eq!(items.len(), expected.split('+').count());
        cluster.fail(TaskId::Step(items[0], 0), "BROKEN");
        let cancelled =
            cluster.effects.iter().filter(|effect| matches!(effect, Effect::CancelAttempt { .. }));
        assert_eq!(cancelled.count(), if rules == Rules::V0 { 2 } else { 0 }, "under {rules:?}");
    }
}

#[test]
fn a_cancel_changes_nothing_once_the_steps_have_ended() {
    let cancel = || Command::CancelRun { run: run_id(1), reason: "enough".into() };
    for (last, expected) in [
        ("BROKEN", (vec!["compensate", "compensate", "onFailure", "finally"], RunStatus::Failed)),
        ("", (vec!["finally"], RunStatus::Completed)),
    ] {
        let mut cluster = Cluster::new();
        cluster.connect(ANN, 4, vec![]);
        cluster.ok(create_run(1, &guarded(does("a"))));
        cluster.complete(step_task(1, 0), "1");
        cluster.complete(step_task(1, 1), "1");
        match last {
            "" => cluster.complete(step_task(1, 2), "1"),
            code => cluster.fail(step_task(1, 2), code),
        }
        cluster.ok(cancel());
        cluster.ok(Command::CancelRun { run: cluster.children(1)[0], reason: "enough".into() });
        assert!(cluster.effects.is_empty(), "handlers for cleaning up are not stopped");
        assert_eq!((cluster.handle(1), cluster.run(1).status), expected);
    }
}

#[test]
fn a_cancel_lets_a_paused_clean_up_go_on() {
    let mut cluster = Cluster::new();
    cluster.connect(ANN, 4, vec![]);
    cluster.ok(create_run(1, &guarded(does("a"))));
    cluster.fail(step_task(1, 0), "BROKEN");
    cluster.ok(Command::PauseRun { run: run_id(1) });
    cluster.ok(Command::CancelRun { run: run_id(1), reason: "enough".into() });
    assert_eq!(cluster.handle(1), ["onFailure", "finally"]);
    assert_eq!(cluster.run(1).status, RunStatus::Failed);
}

#[test]
fn a_failed_item_does_not_stop_the_clean_up_of_another() {
    let called = Arc::new(Definition {
        id: DefinitionId([8; 16]),
        blocks: vec![vec![step("unlock", &[], does("b"))]],
        handlers: Handlers { finally: Some(1), ..Handlers::default() },
        ..(*definition(8, vec![step("deploy", &[], does("a"))])).clone()
    });
    let kind = StepKind::Workflow {
        name: "deploy-region".into(),
        version: None,
        inputs: "{}".into(),
        detach: false,
    };
    let mut cluster = Cluster::new();
    cluster.connect(ANN, 10, vec![]);
    let steps = vec![step("each", &[], each("regions", 5, true))];
    let blocks = vec![vec![step("deploy", &[], kind)]];
    cluster.start(1, Definition { steps, blocks, ..(*definition(7, vec![])).clone() });
    cluster.evaluated(1, 0, Evaluation::Items(["\"eu\"", "\"us\""].map(Item::new).into()));
    let items = cluster.children(1);
    for item in &items {
        let start = ChildStart {
            workflow: WorkflowRef { name: "deploy-region".parse().expect("a legal name"), version: 1 },
            definition: called.id,
            body: Some(called.clone()),
            inputs: "{}".into(),
            labels: Labels::new(),
            group: None,
        };
        cluster.evaluated(item.0.as_u128(), 0, Evaluation::Child(Box::new(start)));
    }
    let [eu, us] = [0, 1].map(|item| cluster.children(items[item].0.as_u128())[0]);
    cluster.complete_child(eu, "1");
    let unlock = cluster.children(eu.0.as_u128())[0];
    cluster.fail(TaskId::Step(us, 0), "BROKEN");
    assert!(cluster.state.tasks.get(&TaskId::Step(unlock, 0)).is_some_and(|task| task.cancel.is_none()));
    cluster.complete_child(unlock, "1");
    assert_eq!(cluster.handle(us.0.as_u128()), ["finally"]);
    assert_eq!(cluster.run(1).error.as_ref().map(|error| &*error.code), Some("ITEM_FAILED"));
}

#[test]
fn a_handler_timeout_is_reported() {
    let mut cluster = Cluster::new();
    cluster.connect(ANN, 4, vec![]);
    let limit = Duration::from_secs(2);
    cluster.start(1, Definition { timeout: limit, ..cleaned(&["slow"]) });
    cluster.pass(limit);
    cluster.fail(step_task(1, 0), "CANCELLED");
    cluster.carry_out(&[]);
    assert_eq!(cluster.run(1).error.as_ref().map(|error| &*error.message), Some("the run's time was up"));

    cluster.start(1, Definition { timeout: limit, ..cleaned(&["slow"]) });
    cluster.fail(step_task(1, 0), "BROKEN");
    for _ in 0..2 {
        cluster.pass(limit);
        cluster.fail(TaskId::Step(cluster.children(1)[0], 0), "CANCELLED");
    }
    let error = cluster.run(1).error.clone().expect("the run has failed");
    let why = "it took longer than the workflow's `timeout`, 2000 ms, and was stopped";
    let message = format!("it broke; `onFailure` failed, too: {why}; `finally` failed, too: {why}");
    assert_eq!((&*error.code, &*error.message), ("BROKEN", &*message));
}

#[test]
fn steps_completed_within_the_grace_time_are_compensated() {
    for (rules, status, jobs) in [
        (Rules::V0, "cancelled", vec!["onCancel", "finally"]),
        (Rules::LATEST, "completed", vec!["compensate", "onCancel", "finally"]),
    ] {
        let mut cluster = Cluster::under(rules);
        cluster.connect(ANN, 4, vec![]);
        cluster.ok(create_run(1, &guarded(does("a"))));
        cluster.ok(Command::CancelRun { run: run_id(1), reason: "enough".into() });
        cluster.complete(step_task(1, 0), "\"server-7\"");
        assert_eq!(cluster.steps(1), [status, "cancelled", "cancelled"], "no further step starts");
        assert_eq!(
            cluster.output(1, 0),
            (rules > Rules::V0).then_some("\"server-7\""),
            "`onCancel` can read the output"
        );
        assert_eq!((cluster.handle(1), cluster.run(1).status), (jobs, RunStatus::Cancelled));
    }
}

#[test]
fn a_step_that_completes_just_after_a_run_timeout_is_compensated() {
    let mut cluster = Cluster::new();
    cluster.connect(ANN, 4, vec![]);
    let mut whole = (*guarded(does("a"))).clone();
    whole.steps[0].timeout = Duration::from_secs(7200);
    whole.steps[0].outputs = vec![("id".into(), "output".into())];
    cluster.start(1, whole);
    cluster.pass(Duration::from_secs(3600));
    cluster.complete(step_task(1, 0), "7");
    assert_eq!(cluster.steps(1), ["evaluating", "cancelled", "cancelled"]);
    let (point, evaluation) = (EvalPoint::StepOutputs(0), Evaluation::Outputs("{\"id\":7}".into()));
    cluster.ok(Command::RecordEvaluation { run: run_id(1), point, evaluation });
    assert_eq!(cluster.handle(1), ["compensate", "onFailure", "finally"]);
    assert_eq!(cluster.run(1).status, RunStatus::TimedOut);
}

#[test]
fn items_that_all_complete_within_the_grace_time_complete_their_step() {
    for (bad, jobs) in [(false, vec!["compensate"]), (true, vec![])] {
        let mut cluster = Cluster::new();
        cluster.connect(ANN, 10, vec![]);
        let mut servers = step("servers", &[], each("list", 5, true));
        servers.compensate = Some(2);
        let blocks = ["create", "remove"].map(|name| vec![step(name, &[], does("a"))]).into();
        cluster.start(1, Definition { steps: vec![servers], blocks, ..(*definition(7, vec![])).clone() });
        cluster.evaluated(1, 0, Evaluation::Items(["1", "2"].map(Item::new).into()));
        let items = cluster.children(1);
        cluster.complete_child(items[0], "1");
        cluster.ok(Command::CancelRun { run: run_id(1), reason: "enough".into() });
        match bad {
            false => cluster.complete_child(items[1], "2"),
            true => cluster.fail(TaskId::Step(items[1], 0), "CANCELLED"),
        }
        assert_eq!(cluster.output(1, 0), Some(if bad { "[1,null]" } else { "[1,2]" }));
        assert_eq!((cluster.handle(1), cluster.run(1).status), (jobs, RunStatus::Cancelled));
    }
}

/// A workflow with handlers and a declared output.
fn returning() -> Definition {
    Definition { outputs: vec![("x".into(), "steps.one.outputs.x".into())], ..cleaned(&["tell"]) }
}

#[test]
fn a_run_whose_outputs_cannot_be_evaluated_is_handled_like_a_failure() {
    for (rules, expected) in [(Rules::V0, vec!["finally"]), (Rules::LATEST, vec!["onFailure", "finally"])] {
        let mut cluster = Cluster::under(rules);
        cluster.connect(ANN, 4, vec![]);
        cluster.start(1, returning());
        cluster.complete(step_task(1, 0), "1");
        cluster.complete(step_task(1, 1), "1");
        let mut handled = cluster.handle(1);
        let failure = Failure::new("EXPRESSION_FAILED", "unknown name");
        let (point, evaluation) = (EvalPoint::Outputs, Evaluation::Failed(failure.clone()));
        cluster.ok(Command::RecordEvaluation { run: run_id(1), point, evaluation });
        handled.extend(cluster.handle(1));
        assert_eq!(handled, expected, "under {rules:?}");
        assert_eq!((cluster.run(1).status, cluster.run(1).error.clone()), (RunStatus::Failed, Some(failure)));
    }
}

#[test]
fn gated_and_failed_runs_return_their_declared_outputs() {
    let outputs = || Some("{\"x\":1}".into());
    let gated = |rules| {
        let mut cluster = Cluster::under(rules);
        cluster.connect(ANN, 4, vec![]);
        let steps = linked(crate::tests::rounds::sequence(&["one", "gate?", "two"]));
        cluster.start(1, Definition { steps, ..returning() });
        cluster.carry_out(&["gate"]);
        (cluster.run(1).conclusion, cluster.run(1).outputs.clone())
    };
    assert_eq!(gated(Rules::V0), (Some(Conclusion::Gated), Some("{\"result\":false}".into())));
    assert_eq!(gated(Rules::LATEST), (Some(Conclusion::Gated), outputs()));
    let failed = |rules, evaluation: Option<Evaluation>| {
        let mut cluster = Cluster::under(rules);
        cluster.connect(ANN, 4, vec![]);
        cluster.start(1, returning());
        cluster.complete(step_task(1, 0), "1");
        cluster.fail(step_task(1, 1), "BROKEN");
        if let Some(evaluation) = evaluation {
            cluster.ok(Command::RecordEvaluation { run: run_id(1), point: EvalPoint::Outputs, evaluation });
        }
        assert_eq!(cluster.handle(1), ["onFailure", "finally"]);
        let run = cluster.run(1);
        (run.error.as_ref().map(|error| error.code.to_string()), run.outputs.clone())
    };
    let broken = || Some("BROKEN".to_string());
    assert_eq!(failed(Rules::V0, None), (broken(), Some(Json::null())));
    assert_eq!(failed(Rules::LATEST, Some(Evaluation::Outputs("{\"x\":1}".into()))), (broken(), outputs()));
    let unknown = Evaluation::Failed(Failure::new("EXPRESSION_FAILED", "unknown name"));
    assert_eq!(
        failed(Rules::LATEST, Some(unknown)),
        (broken(), Some(Json::null())),
        "the first failure counts"
    );
}

#[test]
fn a_cancel_or_time_limit_while_outputs_are_evaluated_changes_nothing() {
    let mut cluster = Cluster::new();
    cluster.connect(ANN, 4, vec![]);
    cluster.start(1, returning());
    cluster.complete(step_task(1, 0), "1");
    cluster.complete(step_task(1, 1), "1");
    cluster.ok(Command::CancelRun { run: run_id(1), reason: "enough".into() });
    cluster.pass(Duration::from_secs(3600));
    assert_eq!(cluster.carry_out(&[]), ["tell"]);
    assert_eq!(cluster.run(1).conclusion, Some(Conclusion::Success));
}
