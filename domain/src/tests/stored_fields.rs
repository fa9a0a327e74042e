//! The bytes of numbered fields, and the facts that version 5 of the rules stores instead of inferring them.

use crate::tests::{
    keys::run_snapshot_step,
    recorded::{
        codec::{encode, try_decode},
        scenarios::{staffed, work, workflow},
    },
    schedules::spec,
    workflows::apply_workflow,
    *,
};

/// The bytes of a plain definition, with `tail` in place of its last `Option`.
fn with_tail(tail: &[u8]) -> Vec<u8> {
    let plain = encode(&workflow(vec![]));
    [&plain[..plain.len() - 1], tail].concat()
}

#[test]
fn numbered_fields_precede_the_frozen_tags_and_name_their_rules() {
    let mut definition = workflow(vec![]);
    let mut check = |change: fn(&mut Definition), tail: &[u8], rules| {
        change(&mut definition);
        assert_eq!((encode(&definition), definition.rules_min()), (with_tail(tail), rules));
        assert_eq!(try_decode(&with_tail(tail)).as_ref(), Some(&definition));
    };
    check(|it| it.options.has_title = Some(true), &[5, 1, 1, 0], Rules::V5);
    check(|it| it.options.has_default_timeout = Some(false), &[4, 1, 0, 5, 1, 1, 0], Rules::V5);
    check(|it| it.options = WorkflowOptions::default(), &[0], Rules::V0);
    check(|it| it.retention = Some(Duration::from_secs(9)), &[1, 9, 0], Rules::V0);
    check(|it| it.options.uses_pipeline_forms = true, &[2, 1, 9, 0, 0, 1], Rules::V3);
    check(|it| it.options.permissions = Some(Box::default()), &[3, 1, 9, 0, 0, 1, 0, 0, 0], Rules::V4);
    check(|it| it.options.has_title = Some(true), &[5, 1, 1, 3, 1, 9, 0, 0, 1, 0, 0, 0], Rules::V5);
}

#[test]
fn unknown_repeated_unordered_and_cut_fields_are_rejected() {
    for tail in [&[200, 1, 1, 0][..], &[4, 1, 1, 4, 1, 1, 0], &[5, 1, 1, 4, 1, 1, 0], &[4, 1, 1]] {
        assert_eq!(try_decode::<Definition>(&with_tail(tail)), None, "{tail:?}");
    }
    let mut step = encode(&Step::pending());
    step.pop();
    let is_read = |tag| try_decode::<Step>(&[&step[..], &[tag, 0, 1, 0, 0]].concat()).is_some();
    assert_eq!([2, 3].map(is_read), [true, false], "a step has no field of version 4");
}

#[test]
fn a_field_of_a_step_is_refused_until_the_rules_are_raised() {
    let (mut cluster, mut newer) = (staffed(Rules::V4), work());
    newer.options.runs_after_failure = Some(false);
    let create = create_run(1, &Arc::new(Definition { blocks: vec![vec![newer]], ..workflow(vec![work()]) }));
    assert!(matches!(cluster.refused(create.clone()), Rejection::Invalid(_)));
    cluster.ok(Command::RaiseRules { to: Rules::V5 });
    cluster.ok(create);
}

const FILE: ArtifactId = ArtifactId(Uuid::max());

fn upload(cluster: &mut Cluster, task: TaskId) {
    let (id, kind, token) = (FILE, ArtifactKind::Artifact, cluster.token(task));
    let upload = ArtifactUpload { id, kind, name: "dist".into(), task, token, step: "work".into() };
    cluster.ok(Command::Artifact(ArtifactCommand::Begin(upload.into())));
    let content = ArtifactContent { sha256: [1; 32], bytes: 1, place: ArtifactPlace::Nodes(vec![NodeId(1)]) };
    let limits = ArtifactLimits { file: 9, run: 9, caches: 9 };
    cluster.ok(Command::Artifact(ArtifactCommand::Finish { id, content: content.into(), limits }));
}

/// JSON objects, and whether each refers to [`FILE`].
fn references() -> [(Json, bool); 3] {
    [("art_dept".to_string(), false), (ArtifactId(Uuid::nil()).to_string(), false), (FILE.to_string(), true)]
        .map(|(text, is_reference)| (format!("{{\"team\":\"{text}\"}}").into(), is_reference))
}

#[test]
fn an_unused_variable_or_a_prefix_gives_a_failed_foreach_no_partial_field() {
    for has_vars in [false, true] {
        for (output, is_reference) in references() {
            let mut cluster = staffed(Rules::V5);
            let mut definition = workflow(vec![step("each", &[], each("x", 1, true))]);
            definition.blocks = vec![linked(vec![work(), step("check", &[0], does("a"))])];
            definition.options.vars.extend(has_vars.then(|| ("unused".into(), "1".into())));
            definition.options.uses_pipeline_forms = has_vars;
            cluster.start(1, definition);
            cluster.evaluated(1, 0, Evaluation::Items(vec![Item::new("0"), Item::new("1")]));
            let item = cluster.children(1)[0];
            upload(&mut cluster, TaskId::Step(item, 0));
            cluster.complete_child(item, output.as_str());
            cluster.fail(TaskId::Step(item, 1), "BROKEN");
            let left = cluster.output(1, 0).expect("the item has written an output");
            assert_eq!(left.contains("partial"), is_reference, "{has_vars} {output:?}");
        }
    }
}

fn repeated(cluster: &Cluster, how: Repeat) -> CreateRun {
    let earlier = Some(Earlier { run: run_id(1), how });
    CreateRun { earlier, ..CreateRun::new(run_id(2), cluster.run(1).definition) }
}

#[test]
fn a_prefix_in_the_inputs_of_a_rerun_holds_no_artifacts() {
    for rules in [Rules::V4, Rules::V5] {
        for (inputs, is_reference) in references() {
            let mut cluster = staffed(rules);
            cluster.start_run(1, vec![work()]);
            upload(&mut cluster, step_task(1, 0));
            cluster.ok(Command::CreateRun(CreateRun { inputs, ..repeated(&cluster, Repeat::Rerun) }.into()));
            assert_eq!(cluster.state.artifact_holds.contains(&run_id(2)), is_reference || rules == Rules::V4);
        }
    }
}

#[test]
fn the_carried_steps_do_not_decide_whether_a_retry_starts_over() {
    for (carried, is_all) in [(vec![], false), (vec![(0, Step::pending())], true)] {
        let (mut cluster, mut shared) = (staffed(Rules::V5), work());
        shared.options.workspace = Some(WorkspaceUse { owner: 0, name: "default".into(), keep: None });
        cluster.start_run(1, vec![shared]);
        cluster.fail(step_task(1, 0), "BROKEN");
        let retry = CreateRun { carried, starts_over: Some(is_all), ..repeated(&cluster, Repeat::Retry) };
        cluster.ok(Command::CreateRun(retry.into()));
        assert_eq!(cluster.state.workspaces_of(run_id(1)).len(), usize::from(is_all));
    }
}

#[test]
fn the_text_of_a_condition_does_not_decide_whether_it_follows_a_failure() {
    for (only_if, follows) in [("always( )", true), ("x == 'failure()'", false)] {
        let mut cluster = staffed(Rules::V5);
        let mut after = StepDef { only_if: Some(only_if.into()), ..step("after", &[0], does("a")) };
        after.options.runs_after_failure = Some(follows);
        cluster.start_run(1, vec![work(), after]);
        cluster.fail(step_task(1, 0), "BROKEN");
        assert_eq!(cluster.run(1).steps[1].status == StepStatus::Evaluating, follows, "{only_if}");
    }
}

#[test]
fn the_source_does_not_decide_whether_schedules_need_a_title() {
    for (source, has_title) in [("{}", true), (r#"{"env":{"title":"a"}}"#, false)] {
        let (mut cluster, spec) = (staffed(Rules::V5), spec("deploy.0", "deploy"));
        let outdated = Event::Schedule(ScheduleEvent::TitleOutdated { schedule: spec.id.clone() });
        let mut apply = ApplyWorkflow { schedules: vec![spec], ..apply_workflow("deploy", 2) };
        cluster.ok(Command::ApplyWorkflow(apply.clone().into()));
        let options = WorkflowOptions { has_title: Some(has_title), ..WorkflowOptions::default() };
        apply.definition = Definition { source: source.into(), options, ..workflow(vec![work()]) }.into();
        cluster.ok(Command::ApplyWorkflow(apply.into()));
        assert_eq!(cluster.state.journal.events.iter().any(|it| it.event == outdated), has_title);
    }
}

#[test]
fn a_nanosecond_does_not_make_a_time_limit_a_default() {
    for (timeout, is_default) in [(Duration::new(60, 0), true), (Duration::new(60, 1), false)] {
        let mut cluster = staffed(Rules::V5);
        let wait = step("wait", &[], StepKind::Signal { name: "go".into() });
        let options = WorkflowOptions { has_default_timeout: Some(is_default), ..WorkflowOptions::default() };
        cluster.start(1, Definition { timeout, options, ..workflow(vec![wait]) });
        cluster.clock = cluster.clock + 2 * timeout;
        cluster.ok(Command::AdvanceTime);
        assert_eq!(cluster.run(1).status == RunStatus::TimedOut, !is_default);
    }
}

#[test]
fn the_id_of_a_snapshot_does_not_make_it_a_snapshot_of_a_step() {
    for rules in [Rules::V4, Rules::V5] {
        let mut cluster = Cluster::under(rules);
        let id = SnapshotId(Uuid::from_u128(0x7000 << 64));
        let new = NewSnapshot { id, name: None, metadata: "{}".into(), automatic: false };
        cluster.ok(Command::CreateSnapshot(new.into()));
        assert_eq!(cluster.state.snapshot(id).unwrap().is_kept(), rules == Rules::V5);
    }
}

#[test]
fn a_step_loses_its_snapshots_from_before_the_upgrade_first() {
    let mut cluster = Cluster::under(Rules::V4);
    cluster.configure(|config| (config.snapshots_kept, config.snapshots_max) = (2, 5));
    for run in 1..=9 {
        if run == 6 {
            cluster.ok(Command::RaiseRules { to: Rules::V5 });
        }
        run_snapshot_step(&mut cluster, run, if run == 1 { "weekly" } else { "nightly" });
    }
    assert!(cluster.state.snapshots.iter().map(|(_, snapshot)| snapshot.number).eq([1, 6, 7, 8, 9]));
}
