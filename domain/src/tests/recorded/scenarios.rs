//! Commands, stored fields and rules that the recorded logs need and that no other test of this crate uses.

use crate::tests::{schedules::spec, workflows::apply_workflow, *};

/// A cluster with a worker that has a disk for workspaces.
pub(crate) fn staffed(rules: Rules) -> Cluster {
    let mut cluster = Cluster::under(rules);
    cluster.connect(ANN, 9, vec![]);
    let Command::RegisterComponent(mut worker) = registration(ANN, 9) else { unreachable!() };
    worker.labels.insert("orc.disk".into(), ANN.into());
    cluster.ok(Command::RegisterComponent(worker));
    cluster
}

pub(crate) fn workflow(steps: Vec<StepDef>) -> Definition {
    (*definition(1, steps)).clone()
}

pub(crate) fn work() -> StepDef {
    step("work", &[], does("a"))
}

#[test]
fn version_4_finds_the_artifacts_of_a_failed_foreach_by_their_prefix() {
    for (forms, value, is_kept) in [(true, "art_1", true), (true, "other", false), (false, "art_1", false)] {
        let mut cluster = staffed(Rules::V4);
        let mut definition = workflow(vec![step("each", &[], each("x", 1, true))]);
        definition.blocks = vec![linked(vec![work(), step("check", &[0], does("a"))])];
        definition.options.uses_pipeline_forms = forms;
        cluster.start(1, definition);
        cluster.evaluated(1, 0, Evaluation::Items(vec![Item::new("0"), Item::new("1")]));
        let item = cluster.children(1)[0];
        cluster.complete_child(item, &format!("{{\"team\":\"{value}\"}}"));
        cluster.fail(TaskId::Step(item, 1), "BROKEN");
        assert_eq!(cluster.output(1, 0).is_some(), is_kept, "{forms} {value}");
    }
}

#[test]
fn version_4_finds_status_functions_in_the_text_of_a_condition() {
    for (only_if, is_evaluated) in
        [("failure()", true), ("always()", true), ("x == 'failure()'", true), ("x == 'failure\\x28)'", false)]
    {
        let mut cluster = staffed(Rules::V4);
        let after = StepDef { only_if: Some(only_if.into()), ..step("after", &[0], does("a")) };
        cluster.start_run(1, vec![work(), after]);
        cluster.fail(step_task(1, 0), "BROKEN");
        assert_eq!(cluster.run(1).steps[1].status == StepStatus::Evaluating, is_evaluated, "{only_if}");
    }
}

#[test]
fn version_4_finds_a_title_in_the_text_of_the_source() {
    for (source, is_outdated) in
        [("{}", false), (r#"{"title":"a"}"#, true), (r#"{"env":{"title":"a"}}"#, true)]
    {
        let (mut cluster, spec) = (staffed(Rules::V4), spec("deploy.0", "deploy"));
        let schedule = spec.id.clone();
        let first = ApplyWorkflow { schedules: vec![spec], ..apply_workflow("deploy", 2) };
        cluster.ok(Command::ApplyWorkflow(first.clone().into()));
        let definition = Definition { source: source.into(), ..workflow(vec![work()]) }.into();
        cluster.ok(Command::ApplyWorkflow(ApplyWorkflow { definition, ..first }.into()));
        let outdated = Event::Schedule(ScheduleEvent::TitleOutdated { schedule: schedule.clone() });
        assert_eq!(cluster.state.journal.events.iter().any(|it| it.event == outdated), is_outdated);
        cluster.ok(Command::TriggerTitledSchedule { schedule, run: run_id(1), title: "a".into() });
        assert_eq!(&*cluster.run(1).labels[TITLE_LABEL], "a");
    }
}

#[test]
fn version_4_recognizes_a_retry_of_all_steps_by_the_carried_steps() {
    let mark = Step { cache: Some(StepCache::Anew(None).into()), ..Step::pending() };
    for (carried, starts_over) in
        [(vec![], true), (vec![(0, mark)], true), (vec![(0, Step::pending())], false)]
    {
        let (mut cluster, mut shared) = (staffed(Rules::V4), work());
        shared.options.workspace = Some(WorkspaceUse { owner: 0, name: "default".into(), keep: None });
        cluster.start_run(1, vec![shared]);
        cluster.fail(step_task(1, 0), "BROKEN");
        let earlier = Some(Earlier { run: run_id(1), how: Repeat::Retry });
        let retry = CreateRun { earlier, carried, ..CreateRun::new(run_id(2), cluster.run(1).definition) };
        cluster.ok(Command::CreateRun(retry.into()));
        assert_eq!(cluster.state.workspaces_of(run_id(1)).len(), usize::from(starts_over));
    }
}

#[test]
fn a_retry_keeps_the_variables_that_were_set() {
    for permissions in [None, Some(Permissions { state: vec!["a.*".into()], events: vec![], start: vec![] })]
    {
        let mut cluster = staffed(Rules::LATEST);
        let mut definition = Definition { retention: Some(Duration::from_secs(9)), ..workflow(vec![work()]) };
        definition.steps[0].options.has_setup = true;
        definition.options.vars = vec![("x".into(), "0".into())];
        definition.options.permissions = permissions.map(Box::new);
        cluster.start(1, definition.clone());
        cluster.ok(Command::SetVars { run: run_id(1), vars: vec![("x".into(), "1".into())] });
        let mut retry = CreateRun { dedupe: Some("one".into()), ..CreateRun::new(run_id(2), definition.id) };
        retry.flow = cluster.run(1).flow_for_retry();
        cluster.ok(Command::CreateRun(retry.into()));
        assert!(cluster.run(2).vars(&definition).map(|(_, value)| value.as_str()).eq(["1"]));
    }
}

#[test]
fn commands_of_operators_and_nodes_record_events() {
    let mut cluster = staffed(Rules::LATEST);
    let (node, name) = (NodeId(1), Text::from("KEY"));
    let report = HealthReport { node, unhealthy: vec!["disk".into()], measured: "{}".into() };
    let sealed = Sealed { key_id: "key".into(), bytes: vec![1] };
    for command in [
        Command::Report(HealthEvent::HealthChecked(report).into()),
        Command::StartFromBackup { token_min: Token(7) },
        AccessCommand::SetSecret { name: name.clone(), sealed, workflows: vec!["deploy".into()] }.into(),
        AccessCommand::DeleteSecret { name }.into(),
        AccessCommand::Note(Note { what: "node.remove".into(), subject: "2".into() }).into(),
        AccessCommand::Refused(Refusals { node, count: 3, examples: vec![] }).into(),
    ] {
        let seq = cluster.state.meta.seq;
        cluster.ok(command.clone());
        assert!(cluster.state.meta.seq > seq, "{command:?}");
    }
}

#[test]
fn a_cache_moves_between_nodes_until_it_is_deleted() {
    let mut cluster = staffed(Rules::LATEST);
    cluster.start_run(1, vec![work()]);
    let (id, task, kind) = (ArtifactId(Uuid::max()), step_task(1, 0), ArtifactKind::Cache);
    let (name, step, token) = ("deps".into(), "work".into(), cluster.token(task));
    let content = ArtifactContent { sha256: [1; 32], bytes: 1, place: ArtifactPlace::Nodes(vec![NodeId(1)]) };
    let limits = ArtifactLimits { file: 9, run: 9, caches: 9 };
    for command in [
        ArtifactCommand::Begin(ArtifactUpload { id, kind, name, task, token, step }.into()),
        ArtifactCommand::Finish { id, content: content.into(), limits },
        ArtifactCommand::Move { id, add: Some(NodeId(2)), remove: vec![NodeId(1)] },
        ArtifactCommand::MarkMissing(id),
    ] {
        cluster.ok(Command::Artifact(command));
    }
    assert_eq!(cluster.state.artifacts.get(&id).unwrap().nodes().unwrap(), [NodeId(2)]);
    cluster.ok(Command::Artifact(ArtifactCommand::DeleteCache(id)));
    assert!(cluster.state.artifacts.is_empty());
}

#[test]
fn a_client_deletes_its_schedule_and_posts_an_event() {
    let mut cluster = staffed(Rules::LATEST);
    let spec = ScheduleSpec { of_file: false, ..spec("hand", "deploy") };
    cluster.ok(workflows::applied("deploy", 2));
    cluster.ok(Command::SetSchedule { spec: Box::new(spec.clone()), expect: Expect::Any });
    cluster.ok(Command::DeleteSchedule { schedule: spec.id });
    assert!(cluster.state.schedules.is_empty());
    cluster.ok(Command::PostEvent { kind: "built".into(), data: "{}".into() });
    assert_eq!(cluster.event_names().last().unwrap(), "Posted");
}

#[test]
fn the_task_of_an_agent_waits_for_its_evaluated_scheduling() {
    let mut cluster = staffed(Rules::LATEST);
    cluster.start_run(1, vec![step("work", &[], does("agent"))]);
    assert!(cluster.state.tasks.is_empty());
    let found = Box::new(Evaluation::Proceed { config: None });
    let fairness = Some(Fairness { key: ANN.into(), weight: 2 });
    let scheduling = Box::new(Scheduling { fairness, ..Scheduling::default() });
    cluster.evaluated(1, 0, Evaluation::Scheduled { found, scheduling });
    assert!(cluster.state.tasks.contains(&step_task(1, 0)));
}

fn with_outputs(definition: Definition) -> Definition {
    Definition { outputs: vec![("x".into(), "1".into())], ..definition }
}

#[test]
fn only_version_0_skips_the_handler_after_outputs_that_fail() {
    for rules in [Rules::V0, Rules::V4] {
        let (mut cluster, mut definition) = (staffed(rules), with_outputs(workflow(vec![work()])));
        (definition.blocks, definition.handlers.on_failure) = (vec![vec![work()]], Some(1));
        cluster.start(1, definition);
        cluster.complete(step_task(1, 0), "1");
        let evaluation = Evaluation::Failed(Failure::new("EXPRESSION_FAILED", "unknown name"));
        cluster.ok(Command::RecordEvaluation { run: run_id(1), point: EvalPoint::Outputs, evaluation });
        assert_eq!(cluster.children(1).is_empty(), rules == Rules::V0);
    }
}

#[test]
fn only_version_0_ends_a_failed_run_without_its_outputs() {
    for rules in [Rules::V0, Rules::V4] {
        let mut cluster = staffed(rules);
        cluster.start(1, with_outputs(workflow(vec![work()])));
        cluster.fail(step_task(1, 0), "BROKEN");
        assert_eq!(cluster.run(1).status.is_terminal(), rules == Rules::V0);
    }
}

#[test]
fn only_version_0_fails_a_foreach_whose_items_print_much() {
    let output = format!("{{\"exitCode\":0,\"stdout\":\"{}\",\"stderr\":\"\"}}", "x".repeat(132_000));
    // Two items exceed the limit of the list, and a third is not stored.
    for (rules, count) in [(Rules::V0, 2), (Rules::V0, 3), (Rules::V1, 3)] {
        let (mut cluster, blocks) = (staffed(rules), vec![vec![work()]]);
        cluster.start(1, Definition { blocks, ..workflow(vec![step("each", &[], each("x", 3, true))]) });
        cluster.evaluated(1, 0, Evaluation::Items(vec![Item::new("0"); count]));
        for item in cluster.children(1) {
            cluster.complete_child(item, &output);
        }
        assert_eq!(cluster.steps(1), [if rules == Rules::V0 { "failed" } else { "completed" }]);
    }
}
