//! Tests of templates in one file. The tests of the command line cover `uses` with other files.

use serde_json::json;

use super::{
    compile, compiled,
    pipelines::{block, refused},
    task, workflow,
};
use crate::definition::template_inputs;

const CHECK: &str = "
templates:
  check:
    inputs: { suite: { type: string, required: true }, jobs: { type: integer, default: 2 } }
    env: { SUITE: '${{ inputs.suite }}' }
    steps: [{ id: a, run: x }]
    outputs: { passed: steps.a.outputs.passed }";

#[test]
fn inherited_expressions_keep_the_names_of_the_caller() {
    let text = "- { id: a, uses: check, with: { suite: s }, fairness: '${{ inputs.team }}' }
secrets: [KEY]
env: { A: '$${{ x }} ${{ inputs.a }}-${{run.id}}', KEY: '${{ secrets.KEY }}' }";
    let definition = compiled(&(workflow(text) + CHECK)).definition;
    let script = &definition.block(block(&definition.steps[0]).body)[0];
    let env = &task(script).1["env"];
    assert_eq!(env["A"], "$${{ x }} ${{ ^inputs.a }}-${{^run.id}}");
    assert_eq!([&env["KEY"], &env["SUITE"]], ["${{ secrets.KEY }}", "${{ inputs.suite }}"]);
    let fairness = script.options.scheduling.as_ref().unwrap().fairness.as_ref().unwrap();
    assert_eq!(&*fairness.key, "${{ ^inputs.team }}");
}

#[test]
fn inputs_are_converted_and_get_their_defaults() {
    let definition = compiled(&(workflow("- { uses: check, with: { suite: 3.10 } }") + CHECK)).definition;
    let used = block(&definition.steps[0]).template.as_ref().unwrap();
    assert_eq!(used.inputs.as_str(), r#"{"suite":"3.10"}"#);
    assert_eq!(template_inputs(used, &json!({ "suite": 1 })).unwrap().as_str(), r#"{"jobs":2,"suite":"1"}"#);
    assert!(template_inputs(used, &json!({ "suite": "a", "jobs": "many" })).is_err());
}

#[test]
fn mistakes_of_the_caller_are_reported() {
    for (text, part) in [
        ("- { uses: §check }", "needs the input `suite`"),
        ("- { uses: check, with: { suite: a, §job: 1 } }", "`jobs`?"),
        ("- { uses: check, with: { suite: a, jobs: §many } }", "type integer"),
        ("- { uses: §Check }", "`check`?"),
        ("- { uses: §./Cargo.toml }", "not part of this document"),
        ("- { uses: other, image: §a }", "does not inherit"),
        ("- { id: c, uses: check, with: { suite: a } }\n- condition: §steps.c.outputs.pased", "`passed`?"),
    ] {
        refused(&(workflow(text) + CHECK), part);
    }
    assert!(compiled(&(workflow("- { uses: chek }") + CHECK)).warnings[0].contains("`check`?"));
}

#[test]
fn a_mistake_in_a_template_is_reported_once_for_any_number_of_uses() {
    for (template, part) in [
        ("{ steps: [{ condition: §inputs.outer }] }", "unknown input"),
        ("{ steps: [{ condition: §steps.first.outputs.a }] }", "only its own steps"),
        ("{ steps: [{ id: a }, { id: §a }] }", "two steps"),
        ("{ steps: [{ id: a }], outputs: { a: §steps.b.outputs } }", "unknown step `b`"),
        ("{ steps: [{ uses: u }] }, u: { steps: [{ uses: §t }] }", "t → u → t"),
        ("§{}", "needs `steps`"),
    ] {
        for count in 0..3 {
            let steps = workflow("- { id: first }\n") + &"- uses: t\n".repeat(count);
            refused(&format!("{steps}inputs: {{ outer: any }}\ntemplates: {{ t: {template} }}"), part);
        }
    }
}

#[test]
fn templates_that_multiply_are_refused() {
    for (levels, uses, script_bytes) in [(9, 10, 1), (100, 1, 1), (1, 100, 100_000)] {
        let mut templates =
            format!("\ntemplates:\n  t{levels}: {{ steps: [run: {}] }}\n", "x".repeat(script_bytes));
        for level in 0..levels {
            let steps = format!("uses: t{},", level + 1).repeat(uses);
            templates += &format!("  t{level}: {{ steps: [{steps}] }}\n");
        }
        for step in ["- uses: t0", "- id: a"] {
            let errors = compile(&(workflow(step) + &templates)).expect_err("the document is too large");
            assert!(errors.0.iter().all(|error| error.code == "limit"), "{errors}");
        }
    }
}
