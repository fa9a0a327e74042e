//! Tests of steps and runs: templates, conditions with their recorded values, `if`, and outputs.

use super::*;

#[test]
fn templates_keep_types_and_fill_text() {
    let config = json!({
        "whole": "${{ rows }}",
        "list": "${{files}}",
        "object": "${{ {'a': {'b': 1}} }}",
        "text": "n=${{ rows }}, who=${{ who }}, files=${{ files }}",
        "quoted": "${{ '}}' + \"{\" }}!",
        "escaped": "$${{ rows }} and ${{ rows }}",
        "plain": "no $ {{ here }}",
        "deep": [{ "x": ["${{ epochs * 2 }}"] }],
        "${{ rows }}": 1,
        "number": 5
    });
    let mut definition = definition();
    definition.steps[usize::from(GATE)].kind = task(&config);
    let Evaluation::Proceed { config: Some(filled) } = at_step(&run(), &definition, GATE) else {
        panic!("the step should proceed")
    };
    let filled: Value = serde_json::from_str(filled.as_str()).expect("a config is JSON");
    let expected = json!({
        "whole": 5,
        "list": ["a", "b"],
        "object": { "a": { "b": 1 } },
        "text": "n=5, who=Ann \"A\", files=[\"a\",\"b\"]",
        "quoted": "}}{!",
        "escaped": "${{ rows }} and 5",
        "plain": "no $ {{ here }}",
        "deep": [{ "x": [6] }],
        "${{ rows }}": 1,
        "number": 5
    });
    assert_eq!(filled, expected);
    assert_eq!(check_templates(&config), Ok(true));
    assert_eq!(check_templates(&json!({ "a": ["$${{ b }}", "x"] })), Ok(false));
    let (pointer, error) =
        check_templates(&json!({ "a/b": ["", "${{ 1 + }}"] })).expect_err("the expression is invalid");
    assert_eq!(pointer, "/a~1b/1");
    assert!(matches!(error, ExpressionError::Syntax { .. }));
    let (_, error) = check_templates(&json!("x ${{ 1")).expect_err("the expression is not closed");
    assert_eq!(error, ExpressionError::Unclosed { offset: 2 });
}

#[test]
fn a_condition_records_the_values_it_used() {
    let table: &[(&str, bool, Value)] = &[
        ("accuracy > 0.85", true, json!({ "accuracy": 0.9 })),
        ("accuracy > 0.95", false, json!({ "accuracy": 0.9 })),
        (
            "steps.train.outputs.loss < inputs.threshold && success()",
            true,
            json!({ "steps.train.outputs.loss": 0.25, "inputs.threshold": 0.85, "success()": true }),
        ),
        ("has(steps.train.outputs.gone)", false, json!({})),
    ];
    for (expression, value, inputs) in table {
        let mut definition = definition();
        let kind = StepKind::Condition { expression: (*expression).into(), on_false: OnFalse::Skip };
        definition.steps[usize::from(GATE)].kind = kind;
        let Evaluation::Condition(decision) = at_step(&run(), &definition, GATE) else {
            panic!("{expression}")
        };
        let found: Value = serde_json::from_str(decision.inputs.as_str()).expect("inputs are JSON");
        assert_eq!((decision.value, &found), (*value, inputs), "{expression}");
    }
    let mut definition = definition();
    definition.steps[usize::from(GATE)].kind =
        StepKind::Condition { expression: "rows".into(), on_false: OnFalse::Skip };
    let Evaluation::Failed(failure) = at_step(&run(), &definition, GATE) else {
        panic!("5 is not a boolean")
    };
    assert_eq!(&*failure.message, "`rows` is a number, a boolean is needed");
}

#[test]
fn status_functions_reflect_the_status_of_dependencies() {
    // Each row gives the status, skip reason and `continue_on_error` of the step `gate`. The last column
    // holds the expected values of `success()` and `failure()` in the next step.
    let table = [
        (StepStatus::Completed, None, false, (true, false)),
        (StepStatus::Skipped, Some(Skip::Chosen), false, (true, false)),
        (StepStatus::Skipped, Some(Skip::Failure), false, (false, true)),
        (StepStatus::Failed, None, false, (false, true)),
        (StepStatus::TimedOut, None, false, (false, true)),
        (StepStatus::Failed, None, true, (true, false)),
        (StepStatus::Cancelled, None, false, (false, false)),
    ];
    for (status, skip, continue_on_error, expected) in table {
        let (mut run, mut definition) = (run(), definition());
        run.steps[usize::from(GATE)].status = status;
        run.steps[usize::from(GATE)].skip = skip;
        definition.steps[usize::from(GATE)].continue_on_error = continue_on_error;
        let mut holds = |only_if: &str| {
            definition.steps[usize::from(REPORT)].only_if = Some(only_if.into());
            match at_step(&run, &definition, REPORT) {
                Evaluation::Proceed { .. } => true,
                Evaluation::Skip(decision) => decision.value,
                other => panic!("{other:?}"),
            }
        };
        assert!(holds("always()"));
        assert_eq!(
            (holds("success()"), holds("failure()")),
            expected,
            "{status:?} {skip:?} {continue_on_error}"
        );
    }
}

#[test]
fn after_a_false_condition_success_and_failure_are_false() {
    let (mut run, mut definition) = (run(), definition());
    definition.steps[usize::from(GATE)].kind =
        StepKind::Condition { expression: "rows > 9".into(), on_false: OnFalse::Skip };
    run.steps[usize::from(GATE)].status = StepStatus::Completed;
    run.steps[usize::from(GATE)].decision =
        Some(orc_domain::Decision { value: false, inputs: Json::from("{}") });
    for (only_if, expected) in [("success()", false), ("failure()", false), ("always()", true)] {
        definition.steps[usize::from(REPORT)].only_if = Some(only_if.into());
        let proceeds = matches!(at_step(&run, &definition, REPORT), Evaluation::Proceed { .. });
        assert_eq!(proceeds, expected, "{only_if}");
    }
}

#[test]
fn a_failure_is_known_to_all_steps_after_it_and_to_handlers() {
    let (mut parent, mut definition) = (run(), definition());
    parent.steps[0].status = StepStatus::Failed;
    parent.steps[usize::from(GATE)].status = StepStatus::Completed;
    definition.steps[usize::from(REPORT)].only_if = Some("failure() && !success()".into());
    definition.blocks = vec![vec![definition.steps[usize::from(REPORT)].clone()]];
    definition.blocks[0][0].needs.clear();
    assert!(matches!(at_step(&parent, &definition, REPORT), Evaluation::Proceed { .. }));
    parent.handling = handling(Conclusion::Failure);
    let of = Parent { run: parent.id, role: Role::Handler(Job::Finally), item: None };
    let create = CreateRun {
        block: 1,
        parent: Some(Box::new(of)),
        ..CreateRun::new(RunId(Uuid::from_u128(2)), definition.id)
    };
    let mut family = family(&Run::created(&create, &definition, Timestamp(7), 2), &definition);
    family.runs.push(Arc::new(parent));
    let found = evaluate(&family, EvalPoint::Step(0));
    assert!(matches!(found, Evaluated::Known(Evaluation::Proceed { .. })), "{found:?}");
}

fn handling(conclusion: Conclusion) -> Option<Box<Handling>> {
    Some(Box::new(Handling { conclusion, waiting: Vec::new(), current: None, started: Vec::new() }))
}

#[test]
fn a_handler_knows_how_the_run_ended() {
    // Each row gives the conclusion of the run, and the status and skip reason of one step. The last column
    // holds the expected values of `success()` and `failure()`.
    let table = [
        (Conclusion::Success, StepStatus::Skipped, Some(Skip::Gated), (true, false)),
        (Conclusion::TimedOut, StepStatus::Cancelled, None, (false, true)),
        (Conclusion::Failure, StepStatus::Failed, None, (false, true)),
        (Conclusion::Cancelled, StepStatus::Cancelled, None, (false, false)),
        (Conclusion::Gated, StepStatus::Skipped, Some(Skip::Gated), (false, false)),
    ];
    for (conclusion, status, skip, expected) in table {
        let (mut parent, mut definition) = (run(), definition());
        parent.steps[usize::from(REPORT)] = Step { status, skip, ..Step::pending() };
        parent.handling = handling(conclusion);
        let of = Parent { run: parent.id, role: Role::Handler(Job::Finally), item: None };
        let create = CreateRun {
            block: 1,
            parent: Some(Box::new(of)),
            ..CreateRun::new(RunId(Uuid::from_u128(2)), definition.id)
        };
        let parent = Arc::new(parent);
        let mut holds = |only_if: &str| {
            let tell = StepDef { only_if: Some(only_if.into()), ..step("tell", &[], task(&json!({}))) };
            definition.blocks = vec![vec![tell]];
            let mut family = family(&Run::created(&create, &definition, Timestamp(7), 2), &definition);
            family.runs.push(parent.clone());
            matches!(evaluate(&family, EvalPoint::Step(0)), Evaluated::Known(Evaluation::Proceed { .. }))
        };
        assert_eq!((holds("success()"), holds("failure()")), expected, "{conclusion:?}");
    }
}

#[test]
fn a_bare_name_means_the_nearest_step_also_after_a_group() {
    // The graph is train → (holdout | docs) → checks → gate. As in a compiled workflow, the parallel group
    // `checks` depends on its members and on their dependencies.
    let group = StepKind::Parallel { children: vec![1, 2] };
    let gate = StepKind::Condition { expression: "accuracy > 0.85".into(), on_false: OnFalse::Skip };
    let steps = vec![
        step("train", &[], task(&json!({}))),
        step("holdout", &[0], task(&json!({}))),
        step("docs", &[0], task(&json!({}))),
        step("checks", &[0, 1, 2], group),
        step("gate", &[3], gate),
    ];
    let definition = Definition::new(DefinitionId([0; 16]), "gate", steps);
    let decide = |docs: Value| {
        let mut run = run();
        let outputs = [json!({ "accuracy": 0.91 }), json!({ "accuracy": 0.62 }), docs, Value::Null];
        for (step, output) in run.steps.iter_mut().zip(outputs) {
            *step = Step {
                status: StepStatus::Completed,
                output: Some(output.to_string().into()),
                ..Step::pending()
            };
        }
        match at_step(&run, &definition, 4) {
            Evaluation::Condition(decision) => decision.inputs.as_str().to_owned(),
            Evaluation::Failed(failure) => failure.message.to_string(),
            other => panic!("{other:?}"),
        }
    };
    assert_eq!(
        decide(json!({ "pages": 3 })),
        r#"{"accuracy":0.62}"#,
        "a group member shadows the step before the group"
    );
    assert_eq!(decide(json!({ "accuracy": 0.62 })), r#"{"accuracy":0.62}"#, "equal values are not ambiguous");
    let message = "`accuracy` is an output of `holdout` and of `docs`, which stand side by side: write `steps.holdout.outputs.accuracy`";
    assert_eq!(decide(json!({ "accuracy": 0.99 })), message);
}

#[test]
fn outputs_that_no_step_wrote_are_null() {
    let (mut run, mut definition) = (run(), definition());
    run.steps[usize::from(REPORT)].status = StepStatus::Skipped;
    definition.outputs = [
        ("docs", "steps.report.outputs.url"),
        ("below", "steps.report.outputs.url.path"),
        ("unwritten", "steps.train.outputs.nothing"),
        ("bare", "nothing"),
        ("made", "steps.report.outputs.passed / steps.report.outputs.all"),
        ("chosen", "steps.report.outputs.url == null ? 'none' : 'some'"),
        ("there", "accuracy"),
    ]
    .map(|(name, expression)| (name.into(), expression.into()))
    .to_vec();
    let found = at(&run, &definition, EvalPoint::Outputs);
    let expected =
        r#"{"bare":null,"below":null,"chosen":"none","docs":null,"made":null,"there":0.9,"unwritten":null}"#;
    assert_eq!(found, Evaluation::Outputs(expected.into()));

    definition.steps[usize::from(GATE)].outputs = vec![("y".into(), "output.x".into())];
    run.steps[usize::from(GATE)].output = Some("{}".into());
    let found = at(&run, &definition, EvalPoint::StepOutputs(GATE));
    assert_eq!(found, Evaluation::Outputs("{\"y\":null}".into()));
}

#[test]
fn an_output_that_a_skipped_step_declares_is_null_for_the_steps_after_it() {
    let (mut run, mut definition) = (run(), definition());
    run.steps[usize::from(GATE)].status = StepStatus::Skipped;
    definition.steps[usize::from(GATE)].outputs = vec![("url".into(), "output.url".into())];
    let mut value = |expression: &str| {
        definition.steps[usize::from(REPORT)].kind = task(&json!(format!("${{{{ {expression} }}}}")));
        match at_step(&run, &definition, REPORT) {
            Evaluation::Proceed { config: Some(config) } => config.as_str().to_owned(),
            Evaluation::Failed(failure) => failure.message.to_string(),
            other => panic!("{other:?}"),
        }
    };
    assert_eq!(value("steps.gate.outputs.url"), "null");
    assert_eq!(value("steps.gate.conclusion + '/' + steps.train.conclusion"), r#""skipped/success""#);
    assert_eq!(value("steps.report.conclusion"), "null");
    assert!(value("steps.gate.outputs.other").starts_with("unknown name `steps.gate.outputs.other`"));
}

#[test]
fn entries_of_env_use_each_other_in_any_order() {
    assert_eq!(value_of("env.TARGET"), r#""h-1/7""#);
    assert_eq!(
        value_of("env.LOOP"),
        "EXPRESSION_FAILED: the entry `LOOP` of `env` uses itself, or is the end of a chain of more than 16"
    );
    assert!(
        value_of("env.NONE").starts_with("UNKNOWN_NAME: unknown name `env.NONE`"),
        "{}",
        value_of("env.NONE")
    );
}

#[test]
fn run_outputs_default_to_the_output_of_the_last_step() {
    let mut definition = definition();
    assert_eq!(
        at(&run(), &definition, EvalPoint::Outputs),
        Evaluation::Outputs(Json::from(r#"{"elsewhere":true}"#))
    );
    definition.outputs =
        vec![("best".into(), "accuracy".into()), ("n".into(), "steps.prepare.outputs.rows + 1".into())];
    let evaluation = at(&run(), &definition, EvalPoint::Outputs);
    assert_eq!(evaluation, Evaluation::Outputs(Json::from(r#"{"best":0.9,"n":1001}"#)));
}

/// Returns the run of one `foreach` item, its parent run, and their shared definition.
fn nested() -> (Run, Run, Definition) {
    let for_each = StepKind::ForEach {
        items: "steps.prepare.outputs.files".into(),
        block: 1,
        item: "file".into(),
        index: "index".into(),
        key: None,
        parallel_max: 2,
        fail_fast: true,
    };
    let mut definition = definition();
    definition.steps[usize::from(GATE)].kind = for_each;
    let config =
        json!({ "v": "${{ file }}-${{ index }}-${{ accuracy }}", "w": "${{ steps.prepare.outputs.rows }}" });
    definition.blocks = vec![vec![step("body", &[], task(&config))]];
    let parent = run();
    let role = Role::Item { step: GATE, index: 4 };
    let of = Parent { run: parent.id, role, item: Some("\"a.txt\"".into()) };
    let create = CreateRun {
        block: 1,
        parent: Some(Box::new(of)),
        inputs: parent.inputs.clone(),
        ..CreateRun::new(RunId(Uuid::from_u128(2)), definition.id)
    };
    let child = Run::created(&create, &definition, Timestamp(7), 2);
    (child, parent, definition)
}

#[test]
fn a_foreach_item_can_use_the_outputs_of_its_parent_run() {
    let (child, parent, definition) = nested();
    let items = at_step(&parent, &definition, GATE);
    assert_eq!(items, Evaluation::Items(vec![Item::new("\"a\""), Item::new("\"b\"")]));
    let mut around = family(&child, &definition);
    around.runs.push(Arc::new(parent));
    let filled = json!({ "v": "a.txt-4-0.9", "w": 1000 }).to_string();
    let known = Evaluated::Known(Evaluation::Proceed { config: Some(Json::from(filled)) });
    assert_eq!(evaluate(&around, EvalPoint::Step(0)), known);
}

#[test]
fn item_keys_must_be_unique() {
    let (_, parent, mut definition) = nested();
    let mut with_key = |expression: &str| {
        if let StepKind::ForEach { key, .. } = &mut definition.steps[usize::from(GATE)].kind {
            *key = Some(expression.into());
        }
        at_step(&parent, &definition, GATE)
    };
    let item = |value: &str, key: &str| Item { key: Some(key.into()), ..Item::new(value) };
    let keyed = Evaluation::Items(vec![item("\"a\"", "a-0"), item("\"b\"", "b-1")]);
    assert_eq!(with_key("file + '-' + string(index)"), keyed);
    let numbered = Evaluation::Items(vec![item("\"a\"", "0"), item("\"b\"", "10")]);
    assert_eq!(with_key("index * 10"), numbered);
    for (expression, expected) in [
        ("'x'", "the items 0 and 1 have the same key `x`"),
        ("[file]", "`[file]` is a list, a key (a text of 1 to 256 bytes, or a number) is needed"),
        ("shard", "unknown name `shard`, have: "),
    ] {
        let Evaluation::Failed(failure) = with_key(expression) else { panic!("{expression}") };
        assert!(failure.message.starts_with(expected), "{}", failure.message);
    }
}

#[test]
fn items_must_be_a_list_and_null_is_an_empty_one() {
    let (_, parent, mut definition) = nested();
    if let StepKind::ForEach { items, .. } = &mut definition.steps[usize::from(GATE)].kind {
        *items = "inputs.region".into();
    }
    assert_eq!(
        at_step(&parent, &definition, GATE),
        Evaluation::Items(Vec::new()),
        "an input without a value"
    );
    for (items, expected) in [
        ("accuracy", "EXPRESSION_FAILED: `accuracy` is a number, a list is needed"),
        ("'x'", "EXPRESSION_FAILED: `'x'` is a string, a list is needed"),
    ] {
        if let StepKind::ForEach { items: of, .. } = &mut definition.steps[usize::from(GATE)].kind {
            *of = items.into();
        }
        let Evaluation::Failed(failure) = at_step(&parent, &definition, GATE) else { panic!("{items}") };
        assert_eq!(format!("{}: {}", failure.code, failure.message), expected);
    }
}

#[test]
fn a_wait_ends_at_a_time_written_in_any_form() {
    let (_, parent, mut definition) = nested();
    for expression in [
        "'1970-01-01T00:00:05Z'",
        "5000",
        "'5000'",
        "10001 / 2",
        "timestamp('1970-01-01T00:00:04Z') + duration('1s')",
    ] {
        definition.steps[usize::from(GATE)].kind = StepKind::Until { expression: expression.into() };
        assert_eq!(at_step(&parent, &definition, GATE), Evaluation::Until(Timestamp(5000)), "{expression}");
    }
    for expression in ["'tomorrow'", "duration('1s')"] {
        definition.steps[usize::from(GATE)].kind = StepKind::Until { expression: expression.into() };
        assert!(matches!(at_step(&parent, &definition, GATE), Evaluation::Failed(_)), "{expression}");
    }
}

#[test]
fn a_workflow_step_evaluates_to_a_call_with_its_inputs() {
    let (_, parent, mut definition) = nested();
    let inputs = Json::from("{\"accuracy\":\"${{ accuracy }}\"}");
    let (name, version) = (Text::from("publish"), Some(2));
    definition.steps[usize::from(GATE)].kind =
        StepKind::Workflow { name: name.clone(), version, inputs, detach: false };
    let (run, inputs) = (parent.id, "{\"accuracy\":0.9}".into());
    let expected = Evaluated::Workflow(WorkflowCall { run, step: GATE, name, version, inputs });
    assert_eq!(evaluate(&family(&parent, &definition), EvalPoint::Step(GATE)), expected);
}

#[test]
fn declared_outputs_are_computed_from_the_raw_output() {
    let (_, mut parent, mut definition) = nested();
    definition.steps[usize::from(GATE)].outputs = vec![("y".into(), "output.x + epochs".into())];
    parent.steps[usize::from(GATE)].output = Some("{\"x\":1}".into());
    let evaluation = at(&parent, &definition, EvalPoint::StepOutputs(GATE));
    assert_eq!(evaluation, Evaluation::Outputs("{\"y\":4}".into()));
}

#[test]
fn the_paths_in_an_expression_are_collected() {
    let table: &[(&str, &[&str])] = &[
        ("steps.a.outputs.x + steps['b'].status", &["steps.a.outputs.x", "steps.b.status"]),
        ("has(inputs.x) && rows.exists(row, row.id == n)", &["inputs", "n", "rows"]),
        ("type(x) == int && success()", &["x"]),
        ("steps[name].outputs", &["name", "steps"]),
    ];
    for (expression, expected) in table {
        let named: Vec<String> =
            names(expression).expect("the expression parses").iter().map(|path| path.join(".")).collect();
        assert_eq!(named, *expected, "of {expression}");
    }
}

#[test]
fn an_event_filter_can_use_the_event_inputs_and_steps() {
    let (run, definition) = (run(), definition());
    let event = json!({ "seq": 7, "type": "eval.done", "data": { "seed": 7, "who": "bob" } });
    let check = |source: &str| {
        awaits(&family(&run, &definition), REPORT, source, &event).map_err(|error| error.to_string())
    };
    assert_eq!(check("event.type == 'eval.done' && event.seq > 6"), Ok(true));
    assert_eq!(check("event.data.seed == steps.prepare.outputs.seed"), Ok(true), "earlier steps are visible");
    assert_eq!(check("event.data.who == inputs.who"), Ok(false));
    assert_eq!(check("has(event.data.none) && event.data.none == 1"), Ok(false));
    assert!(check("event.data.none == 1").is_err_and(|error| error.contains("event.data.none")));
    assert!(check("event.seq").is_err(), "the filter is not a boolean");
}

#[test]
fn the_word_null_of_a_script_reaches_a_required_string_input() {
    let passed = |output: &str, declared: &str| {
        let (mut run, mut definition) = (run(), definition());
        run.steps[1].output = Some(output.into());
        let inputs = r#"{"a":"${{ steps.train.outputs.answer }}"}"#.into();
        definition.steps[usize::from(GATE)].kind =
            StepKind::Workflow { name: "w".into(), version: None, inputs, detach: false };
        let Evaluated::Workflow(call) = evaluate(&family(&run, &definition), EvalPoint::Step(GATE)) else {
            panic!("the step calls a workflow")
        };
        let text = format!("name: W\nsteps: [id: a]\n{declared}");
        let called = crate::definition::Compiler::new(&Default::default()).text(&text).expect(&text);
        let given = serde_json::from_str(call.inputs.as_str()).expect("inputs are JSON");
        called.inputs.resolve_passed(&given).ok()
    };
    let (of_script, required) =
        (r#"{"answer":null,"exitCode":0}"#, "inputs: { a: { type: string, required: true } }");
    assert_eq!(passed(of_script, required), Some(r#"{"a":"null"}"#.into()));
    assert_eq!(passed(of_script, "inputs: { a: string }"), Some("{}".into()));
    assert_eq!(passed(of_script, ""), Some(r#"{"a":null}"#.into()));
    assert_eq!(passed(r#"{"answer":null}"#, required), None);
}
