//! Warnings about valid files, and the changes that remove them.

use super::*;

/// Checks for each list of steps whether it causes a warning with this text.
#[track_caller]
fn check(part: &str, cases: &[(&str, bool)]) {
    for (text, warns) in cases {
        let warnings = compiled(&workflow(text)).warnings.concat();
        assert_eq!(warnings.contains(part), *warns, "{text}: {warnings}");
    }
}

#[test]
fn a_payload_beside_an_action_is_data() {
    for timeout in [json!("never"), json!(0), json!(null), json!({"read": 3}), json!("${{ 30 }}")] {
        let payload = json!({"action": "run", "script": "a\r\n", "timeout": timeout});
        let step = &steps(&format!("- {{ action: f, with: {payload} }}"))[0];
        assert_eq!((task(step).0, task(step).1), ("f", payload));
        assert_eq!(step.timeout, ClusterConfig::default().step_timeout);
    }
}

#[test]
fn a_duration_in_a_payload_limits_the_step_with_a_warning() {
    let text = "- { action: f, with: { timeout: 30 } }";
    assert_eq!(steps(text)[0].timeout, Duration::from_millis(30));
    check(
        "`timeout`",
        &[
            (text, true),
            ("- { action: f, with: { timeout: 30 }, timeout: 1m }", false),
            ("- { id: a, config: { action: f, timeout: 30 } }", false),
        ],
    );
}

#[test]
fn a_script_in_a_workspace_is_asked_for_its_retry() {
    check(
        "a failed check can pass",
        &[
            ("- { run: x }\nworkspace: true", true),
            ("- { action: run, with: { script: x }, workspace: w }", true),
            ("- { steps: [{ run: x }], workspace: true, retry: 1 }", true),
            ("- { run: x }", false),
            ("- { run: x, retry: 3 }\nworkspace: true", false),
            (
                "- { uses: t }\ntemplates: { t: { workspace: true, steps: [run: x] } }\ndefaults: { retry: 1 }",
                false,
            ),
        ],
    );
}

#[test]
fn a_loop_that_waits_for_an_exit_code_points_to_retry() {
    check(
        "use `retry`",
        &[
            ("- { run: x, repeat: { until: output.exitCode == 0 }, continueOnError: true }", true),
            ("- { run: x, repeat: { until: output.ready } }", false),
            ("- { action: f, repeat: { until: output.exitCode == 0 } }", false),
        ],
    );
}

#[test]
fn a_shell_may_be_computed_only_from_fixed_choices() {
    for (expression, warns) in [
        ("trigger.body.t", true),
        ("inputs.free", true),
        ("state('shell')", true),
        ("inputs.free == '' ? 'sh' : inputs.free", true),
        ("[inputs.free][0]", true),
        ("inputs.chosen", false),
        ("inputs.free == '' ? 'sh' : 'bash'", false),
        ("{'a': 'sh'}[inputs.free]", false),
    ] {
        for step in ["run: x, SHELL", "run: x, with: { SHELL }", "action: run, config: { script: x, SHELL }"]
        {
            let step = step.replace("SHELL", &format!("shell: \"${{{{ {expression} }}}}\""));
            let text = format!("- {{ {step} }}\ninputs: {{ free: string, chosen: {{ enum: [sh, bash] }} }}");
            check("as a command", &[(&text, warns)]);
        }
    }
    let each =
        |items: &str| format!("- {{ run: x, shell: '${{{{ item }}}}', foreach: {{ items: {items} }} }}");
    check("as a command", &[(&each("[sh, bash]"), false), (&each("trigger.body"), true)]);
}

#[test]
fn a_version_in_items_keeps_its_spelling_or_causes_a_warning() {
    let (as_text, as_numbers) = (r#"[3.9,"3.10",{"v":["1.20"]}]"#, r#"[3.9,3.1,{"v":[1.2]}]"#);
    for (work, expected) in [
        ("run: x, env: { V: '${{ item }}' }", as_text),
        ("uses: t, with: { typed: '${{ item }}' }", as_text),
        ("uses: t, with: { untyped: '${{ item }}' }", as_numbers),
        ("uses: other, with: { v: '${{ item }}' }", as_numbers),
        ("workflow: other, inputs: { v: '${{ item }}' }", as_numbers),
        ("run: x, env: { V: '${{ item + item }}' }", as_numbers),
        ("steps: [{ run: x, outputs: { v: item } }]", as_numbers),
        ("action: f, with: { image: 'python:${{ item }}' }", as_text),
        ("steps: [{ action: train, with: { rate: '${{ item }}' } }]", as_numbers),
    ] {
        let templates = "templates: { t: { inputs: { typed: string, untyped: any }, steps: [{ run: x }] } }";
        let text = format!("- {{ foreach: {{ items: [3.9, 3.10, {{ v: [1.20] }}] }}, {work} }}\n{templates}");
        let definition = compiled(&workflow(&text)).definition;
        let kind = &definition.steps[0].kind;
        assert!(matches!(kind, StepKind::ForEach { items, .. } if &**items == expected), "{kind:?}");
        assert_eq!(compiled(definition.source.as_str()).definition, definition);
        check("`3.10` is the number 3.1", &[(&text, expected == as_numbers)]);
    }
    check(
        "for a version",
        &[
            ("- { run: x, foreach: { items: '[3.9, 3.10]' } }", true),
            ("- { run: x, foreach: { items: \"['3.10', 1.0].filter(x, x > 0.50)\" } }", false),
            ("- { run: x }\ninputs: { v: { type: array, default: [3.10] } }", true),
            ("- { run: x }\ninputs: { v: { type: number, default: 3.10 } }", false),
            ("- { run: x }\nvars: { v: 3.10 }", true),
            ("- { workflow: w, inputs: { v: 3.10 } }", true),
        ],
    );
}

#[test]
fn a_step_that_one_needs_takes_out_of_its_sequence_gets_a_warning() {
    let three = "{ id: build }, { id: test, needs: build }, { id: deploy }";
    check(
        "step `deploy` does not wait for `test`",
        &[
            (&format!("  [{three}]"), true),
            (&format!("  [{three}]\nmode: graph"), false),
            (&format!("- {{ steps: [{three}] }}"), true),
            (&format!("- {{ parallel: [{three}] }}"), false),
            (&format!("- {{ id: a }}\nfinally: [{three}]"), true),
            (&format!("- {{ uses: t }}\ntemplates: {{ t: {{ steps: [{three}] }} }}"), true),
            ("  [{ id: build }, { id: test, needs: build }, { id: deploy, needs: [] }]", false),
            ("  [{ id: test }, { id: deploy }, { id: tell, needs: deploy }]", true),
            ("  [{ id: test }, { id: deploy }, { id: tell, needs: [test, deploy] }]", false),
        ],
    );
}

#[test]
fn a_duration_without_a_unit_gets_a_warning_in_a_repository() {
    check(
        "`timeout` is 30 milliseconds",
        &[
            ("- { run: x, timeout: 30 }\ncheckout: true", true),
            ("- { run: x, timeout: '30' }\ncheckout: true", true),
            ("- { run: x, timeout: 30ms }\ncheckout: true", false),
            ("- { run: x, timeout: 30 }", false),
        ],
    );
}

#[test]
fn a_script_that_leaves_the_sandbox_of_an_agent_gets_a_warning() {
    let after =
        |step: &str| format!("- {{ agent: {{ provider: p, prompt: a }} }}\n- {{ {step} }}\ncheckout: true");
    check(
        "outside a sandbox",
        &[
            (&after("run: x"), true),
            (&after("steps: [{ run: x }]"), true),
            (&after("run: x, sandbox: true"), false),
            (&after("run: x, sandbox: false"), false),
            (&after("run: x, image: a"), false),
            (&after("run: x, workspace: true"), false),
        ],
    );
}
