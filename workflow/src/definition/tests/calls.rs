//! Tests of `calls`, and of one expression as the whole `with`.

use orc_domain::{ClusterConfig, Rules};
use serde_json::json;

use super::{Compiler, check_expression, compile, compiled, schema, steps, task, workflow};

const FUNCTION: &str = r#"
- id: main
  action: triage
  with: ${{ inputs }}
  labels: { gpu: "yes" }
  calls:
    fix: { action: fix, with: { issue: "${{ call.issue }}" } }
    test: { run: make test }
"#;

#[test]
fn each_call_is_a_block_that_has_no_settings_of_the_calling_step() {
    let text = workflow(FUNCTION);
    let definition = compiled(&text).definition;
    let calls = definition.steps[0].options.calls.iter().map(|(name, block)| {
        let [step] = definition.block(*block) else { panic!("a call has one step") };
        (&**name, task(step).0, step.labels.contains_key("gpu"))
    });
    assert_eq!(Vec::from_iter(calls), [("fix", "fix", false), ("test", "run", false)]);
    assert_eq!(schema::mistakes(&text), [""; 0]);
}

#[test]
fn one_expression_may_be_the_whole_payload_of_a_users_action() {
    assert_eq!(task(&steps(FUNCTION)[0]), ("triage", json!("${{ inputs }}"), true));
}

#[test]
fn mistakes_in_calls_and_computed_payloads_are_named() {
    for (text, part) in [
        ("- { id: a, action: f, calls: [x] }", "a map from names to steps"),
        ("- { id: a, action: f, calls: { 'a/b': { run: x } } }", "cannot name a call"),
        ("- { id: a, run: x, calls: { b: { run: x } } }", "`calls`"),
        ("- { id: a, action: f, calls: { b: { run: x, workspace: shared } } }", "workspace by its name"),
        ("- { id: a, action: f, with: '${{ 1 }} ${{ 2 }}' }", "`with`"),
        ("- { id: a, action: run, with: '${{ inputs }}' }", "`with`"),
    ] {
        let errors = compile(&workflow(text)).expect_err(text).render("file");
        assert!(errors.contains(part), "{text}: {errors}");
    }
}

#[test]
fn older_rules_refuse_both() {
    let compiler =
        Compiler { config: &ClusterConfig::default(), check_expression: &check_expression, rules: Rules::V6 };
    let errors = compiler.text(&workflow(FUNCTION)).expect_err("the rules are too old").render("file");
    assert!(errors.contains("`calls`") && errors.contains("the whole `with`"), "{errors}");
}
