//! Tests of alternative syntax, such as unquoted strings, merge keys, Windows line endings and unnamed steps.

use orc_domain::StepDef;
use serde_json::{Value, json};

use super::{
    compile, compiled,
    mistakes::{check, check_steps},
    steps, task, workflow,
};

/// Returns a step's script without the leading `set` command.
fn script(step: &StepDef) -> String {
    task(step).1["script"].as_str().expect("a script").trim_start_matches("set -e; ").to_owned()
}

#[test]
fn an_unquoted_number_keeps_its_spelling_in_string_fields() {
    for written in [
        "3.10",
        "007",
        "1e3",
        "0x1F",
        "0o17",
        "+1",
        ".5",
        "1_000",
        "yes",
        "2026-01-02",
        "True",
        "-0",
        "1234e56",
        "123456789012345678901234",
    ] {
        let text = format!(
            "name: W\nenv: {{ A: {written} }}\nlabels: {{ release: {written} }}\n\
             defaults: {{ env: {{ B: {written} }}, labels: {{ os: {written} }} }}\nsteps:\n\
             - {{ id: a, run: x, env: {{ C: {written} }}, labels: {{ gpu: {written} }} }}\n\
             - {{ id: b, http: {{ url: 'http://x/', headers: {{ x-api-version: {written} }}, body: {{ n: 3.10 }} }} }}\n\
             - {{ id: c, type: run, config: {{ script: x, env: {{ D: {written} }} }} }}\n"
        );
        // The values must keep their spelling when the stored document is compiled again.
        for compiled in [compiled(&text), compiled(compiled(&text).definition.source.as_str())] {
            let steps = &compiled.definition.steps;
            assert_eq!(&*compiled.labels["release"], written);
            assert_eq!((&*steps[0].labels["gpu"], &*steps[0].labels["os"]), (written, written));
            assert_eq!(task(&steps[0]).1["env"], json!({"A": written, "B": written, "C": written}));
            let request = task(&steps[1]).1;
            assert_eq!(request["headers"], json!({ "x-api-version": written }));
            assert_eq!(request["body"], json!({"n": 3.1}), "numbers in a body stay numbers");
            assert_eq!(task(&steps[2]).1["env"]["D"], written);
        }
    }
}

#[test]
fn numbers_of_json_definitions_keep_their_digits() {
    let text = r#"{"name": "W", "labels": {"release": 3.10}, "steps": [{"id": "a", "run": "x", "env": {"V": 1.00, "N": 1e3}}]}"#;
    for text in [text.to_owned(), text.replace(", ", ",\t")] {
        let compiled = compiled(&text);
        assert_eq!(&*compiled.labels["release"], "3.10", "{text}");
        assert_eq!(task(&compiled.definition.steps[0]).1["env"], json!({"V": "1.00", "N": "1e3"}));
    }
}

#[test]
fn unambiguous_values_do_not_change_the_definition() {
    let source = |text: &str| compiled(text).definition.source.as_str().to_owned();
    let kept = r#"{"env":{"A":1,"B":true,"C":"x"},"name":"W","steps":[{"id":"a"}]}"#;
    assert_eq!(source("name: W\nenv: { A: 1, B: true, C: x }\nsteps: [{ id: a }]"), kept);
    assert_eq!(source(kept), kept);
}

#[test]
fn a_string_input_may_have_numbers_as_default_and_choices() {
    let text = "name: W\ninputs: { python: { type: string, default: 3.10, enum: [3.9, 3.10] }, n: { type: number, default: 3.10 } }\nsteps: [{ id: a }]";
    let resolved = compiled(text).inputs.resolve(&Value::Null).expect("both have defaults");
    assert_eq!(resolved.as_str(), r#"{"n":3.1,"python":"3.10"}"#);
}

#[test]
fn scripts_get_unix_line_endings() {
    let document = json!({"name": "W", "steps": [
        {"id": "a", "run": "set -e\r\necho yes\r\n"},
        {"id": "b", "type": "run", "config": {"script": "one\r\ntwo"}},
        {"id": "c", "action": "print", "config": {"script": "one\r\ntwo"}},
    ], "finally": [{"parallel": [{"id": "d", "run": "x\r\n"}]}]});
    let made = compiled(&document.to_string()).definition;
    assert_eq!(script(&made.steps[0]), "set -e\necho yes\n");
    assert_eq!(script(&made.steps[1]), "one\ntwo");
    assert_eq!(task(&made.steps[2]).1["script"], "one\r\ntwo", "a component receives the written value");
    assert_eq!(script(&made.block(1)[0]), "x\n");
    assert_eq!(script(&steps("- { id: a, run: \"set -e\\r\\necho yes\" }")[0]), "set -e\necho yes");
}

#[test]
fn merge_keys_bring_the_fields_of_other_maps() {
    let text = "name: W\n\
                x-common: &common { timeout: 5s, env: { A: 1 }, labels: { os: linux } }\n\
                x-other: &other { timeout: 7s, queueTimeout: 9s }\n\
                steps:\n\
                - { <<: *common, id: a, run: x, env: { B: 2 } }\n\
                - { id: b, <<: [*other, *common], run: x }\n\
                - { id: c, <<: { run: y } }\n";
    let made = compiled(text).definition;
    let seconds = |place: usize| made.steps[place].timeout.as_secs();
    assert_eq!((seconds(0), task(&made.steps[0]).1["env"].clone()), (5, json!({"B": "2"})), "own keys win");
    assert_eq!(
        (seconds(1), task(&made.steps[1]).1["env"].clone()),
        (7, json!({"A": "1"})),
        "the first map wins"
    );
    assert_eq!(made.steps[1].queue_timeout.map(|time| time.as_secs()), Some(9));
    assert_eq!(script(&made.steps[2]), "y");
    check_steps(
        "- { id: a, <<: 5 }",
        &["3:16 wrong-type `<<` takes the fields of a map, or of a list of maps"],
    );
    check_steps(
        "- { <<: { run: x }, id: a, <<: { env: {} } }",
        &["3:28 duplicate-field field `<<` is there twice"],
    );
    check_steps("- { id: a, run: x, '<<': 5 }", &["3:20 unknown-field unknown field `<<`"]);
    let many = (0..12).fold("x-0: &a0 { k: 1 }\n".to_owned(), |text, n| {
        let next = n + 1;
        format!("{text}x-{next}: &a{next} {{ a: {{ <<: *a{n} }}, b: {{ <<: *a{n} }}, c: {{ <<: *a{n} }}, d: {{ <<: *a{n} }} }}\n")
    });
    assert_eq!(
        compile(&format!("name: W\n{many}")).expect_err("the aliases exceed the limit").0[0].code,
        "limit"
    );
}

#[test]
fn extension_fields_are_ignored() {
    let text = "name: W\nx-note: [1, 2]\ndefaults: { x-a: 1 }\n\
                triggers: { x-b: 1, cron: { schedule: '@daily', x-c: { d: 1 } } }\n\
                steps:\n- { id: a, x-note: hi, run: x, retry: { limit: 2, x-why: flaky }, env: { x-d: e } }\n\
                - { id: b, http: { url: 'http://x/', x-note: 1, headers: { x-request: r } } }\n";
    let steps = compiled(text).definition.steps.clone();
    assert_eq!(task(&steps[0]).1["env"], json!({"x-d": "e"}));
    assert_eq!(task(&steps[1]).1, json!({"url": "http://x/", "headers": {"x-request": "r"}}));
    check("name: W\ny-note: 1\nsteps: [{ id: a }]", &["2:1 unknown-field unknown field `y-note`"]);
}

#[test]
fn an_unnamed_step_is_named_after_its_position() {
    let named = |text: &str| -> Vec<(String, String)> {
        let steps = compiled(text).definition.steps.clone();
        steps.iter().map(|step| (step.id.to_string(), step.name.to_string())).collect()
    };
    let pairs = |pairs: &[(&str, &str)]| -> Vec<(String, String)> {
        pairs.iter().map(|(id, name)| ((*id).to_owned(), (*name).to_owned())).collect()
    };
    assert_eq!(
        named(&workflow(
            "- run: make\n- { id: test, run: make test }\n- { if: steps.step_1.status == 'completed', wait: 1s }\n"
        )),
        pairs(&[("step_1", "Step 1"), ("test", "test"), ("step_3", "Step 3")])
    );
    assert_eq!(
        named(&workflow("- parallel: [{ run: a }, { run: b }]\n- { name: Step 3, run: c }\n- run: d\n")),
        pairs(&[
            ("step_1_1", "Step 1.1"),
            ("step_1_2", "Step 1.2"),
            ("step_1", "Step 1"),
            ("step_3", "Step 3"),
            ("step_3_2", "Step 3")
        ]),
        "generated ids avoid explicit ids"
    );
    let text = format!(
        "{}finally: [{{ run: x }}, {{ parallel: [{{ run: y }}, {{ run: z }}] }}]",
        workflow("- run: a\n")
    );
    let last = compiled(&text).definition.block(1).iter().map(|step| step.id.to_string()).collect::<Vec<_>>();
    assert_eq!(last, ["finally_1", "finally_2_1", "finally_2_2", "finally_2"]);
    let made = compiled(&workflow("- run: a\n- { run: b, compensate: { run: undo } }\n"));
    assert_eq!(&*made.definition.block(1)[0].id, "compensate_step_2");
    assert_eq!(
        compiled(made.definition.source.as_str()).definition,
        made.definition,
        "the stored form compiles to the same definition"
    );
    check_steps("- { config: { a: 1 } }", &["3:3 missing-field a step needs a `name` or an `id`"]);
}

#[test]
fn the_error_for_an_accidental_tag_suggests_quotes() {
    for value in ["!success()", "! success()", "!inputs.ready"] {
        let errors = compile(&workflow(&format!("- {{ id: a, if: {value} }}"))).expect_err(value).0;
        let message = format!("YAML takes `{value}` for a tag: put the value in quotes, such as \"{value}\"");
        assert_eq!((errors.len(), &errors[0].message), (1, &message));
    }
    assert_eq!(script(&steps("- { id: a, run: !!str 5 }")[0]), "5");
}

#[test]
fn invalid_variable_names_cause_warnings() {
    let text = "name: W\nenv: { MY-VAR: a, GOOD: b }\nsteps:\n- { id: a, run: x, env: { 1X: a, A B: b, _ok1: c } }\n";
    let warnings = compiled(text).warnings;
    let about = |name: &str, place: &str| {
        warnings.iter().any(|warning| warning.contains(&format!("`{name}`")) && warning.starts_with(place))
    };
    assert!(
        about("MY-VAR", "/env") && about("1X", "/steps/0/env") && about("A B", "/steps/0/env"),
        "{warnings:?}"
    );
    assert_eq!(warnings.len(), 3, "{warnings:?}");
}

#[test]
fn a_title_can_use_inputs_but_not_steps() {
    let with =
        |title: &str| format!("name: W\ntitle: \"{title}\"\ninputs: {{ sha: string }}\nsteps: [{{ id: a }}]");
    assert_eq!(
        compiled(&with("CI ${{ inputs.sha }}"))
            .label_templates
            .get(orc_domain::TITLE_LABEL)
            .map(|title| &**title),
        Some("CI ${{ inputs.sha }}")
    );
    check(
        &with("${{ inputs.sah }}"),
        &["2:8 unknown-input the expression names unknown input `sah`, did you mean `sha`?"],
    );
    check(
        &with("${{ steps.a.status }}"),
        &[
            "2:8 not-before the title of a run is found before it starts: there is no `steps` yet, name `inputs` or `trigger`",
        ],
    );
}

#[test]
fn files_are_read_as_unicode_or_rejected_with_a_position() {
    let config = orc_domain::ClusterConfig::default();
    let read = |bytes: &[u8]| super::super::Compiler::new(&config).bytes(bytes);
    let text = "\u{feff}name: Größe\nsteps: [{ id: a }]\n";
    let wide: Vec<u8> = text.encode_utf16().flat_map(u16::to_le_bytes).collect();
    for bytes in [text.as_bytes(), &wide, &wide[2..]] {
        assert_eq!(&*read(bytes).expect("the input can be read").definition.name, "Größe");
    }
    let errors =
        read(b"name: W\nsteps: [{ id: a, run: echo Z\xfcrich }]").expect_err("Windows-1252 is rejected");
    assert_eq!(
        errors.render("a.yaml"),
        "a.yaml:2:29 error: the byte 0xFC is not UTF-8: save the text as UTF-8\n1 error\n"
    );
}

#[test]
fn an_empty_last_document_is_ignored() {
    let text = workflow("- { id: a }\n");
    for end in ["---", "---\n# the end\n", "...\n---\n---\n"] {
        assert_eq!(compiled(&format!("{text}{end}")).definition.id, compiled(&text).definition.id);
    }
    assert!(compile(&format!("{text}--- more")).is_err());
}

#[test]
fn an_integer_input_accepts_whole_numbers_in_any_spelling() {
    let inputs = compiled("name: W\ninputs: { n: { type: integer, default: 5.0, enum: [5, 1e3] }, x: number }\nsteps: [{ id: a }]").inputs;
    let resolve = |text: &str| {
        let resolved = inputs.resolve(&crate::json::parse(text).expect("valid JSON"));
        resolved.ok().map(|json| json.as_str().to_owned())
    };
    assert_eq!(resolve("{}").as_deref(), Some(r#"{"n":5}"#));
    assert_eq!(resolve(r#"{"n":1e3}"#).as_deref(), Some(r#"{"n":1000}"#));
    assert_eq!([r#"{"n":5.5}"#, r#"{"n":"5"}"#, r#"{"x":"5"}"#].map(resolve), [None, None, None]);
    assert!(resolve(r#"{"x":12345678901234567890123}"#).is_some());
}

#[test]
fn only_a_real_status_call_lets_a_step_run_after_a_failure() {
    for (condition, expected) in [
        ("always()", true),
        ("always( )", true),
        ("failure () // why", true),
        ("inputs.text == 'failure()'", false),
        ("true // always()", false),
    ] {
        let steps = steps(&format!("- {{ id: a }}\n- {{ id: b, if: \"{condition}\" }}"));
        assert_eq!(steps[1].runs_after_failure(), expected, "{condition}");
        crate::expression::check(steps[1].only_if.as_deref().expect("an `if`")).expect(condition);
    }
}

#[test]
fn null_omits_an_optional_input() {
    let text = "name: W\nsteps: [id: a]\n\
                inputs: { a: string, b: { type: int, default: 1 }, c: any, d: { type: int, required: true } }";
    let resolve = |d: Value| compiled(text).inputs.resolve(&json!({"a": null, "b": null, "c": null, "d": d}));
    assert_eq!(resolve(json!(2)).expect("`d` is given").as_str(), r#"{"b":1,"c":null,"d":2}"#);
    assert!(resolve(Value::Null).is_err());
}
