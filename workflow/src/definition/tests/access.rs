//! Tests of `permissions` and `selfApproval`.

use orc_domain::{Rules, StepKind};

use super::{compile, compiled, schema, workflow};

const ASK: &str = "id: ask, approval: { prompt: Go, selfApproval: false }";

#[test]
fn self_approval_stays_on_the_approval_inside_blocks_and_templates() {
    for text in [
        "- { ASK }",
        "- { ASK, foreach: { items: '[1]' } }",
        "- { ASK, repeat: { max: 2 } }",
        "- { ASK, concurrency: { group: g } }",
        "- { ASK, manual: true }",
        "- { id: b, parallel: [{ ASK }] }",
        "- { id: b, steps: [{ ASK }] }",
        "- { id: b }\nfinally: [{ ASK }]",
        "- { id: b, uses: t }\ntemplates: { t: { steps: [{ ASK }] } }",
    ] {
        let text = workflow(&text.replace("ASK", ASK));
        let definition = compiled(&text).definition;
        let mut steps = definition.steps.iter().chain(definition.blocks.iter().flatten());
        let ask = steps.find(|step| matches!(step.kind, StepKind::Approval { .. })).expect("an approval");
        assert_eq!(
            (ask.options.self_approval, compiled(&text).rules_min()),
            (Some(false), Rules::V4),
            "{text}"
        );
        assert!(definition.options.uses_pipeline_forms, "{text}");
        assert_eq!(schema::mistakes(&text), [""; 0]);
    }
}

#[test]
fn each_form_that_older_releases_cannot_read_needs_the_new_rules() {
    for text in [
        "- { id: a }\npermissions: {}",
        "- { id: a }\npermissions: { state: a.**, events: [b.*, c], start: [] }",
        "- { id: a, approval: { prompt: Go, selfApproval: true } }",
    ] {
        assert_eq!(compiled(&workflow(text)).rules_min(), Rules::V4, "{text}");
        assert_eq!(schema::mistakes(&workflow(text)), [""; 0]);
    }
}

#[test]
fn invalid_permissions_are_explained() {
    let many = format!("permissions: {{ start: [{}] }}", ["a"; 33].join(","));
    for (text, part) in [
        ("permissions: all", "must be a map"),
        ("permissions: { event: a }", "`events`"),
        ("permissions: { state: a..b }", "a part is empty"),
        ("permissions: { state: '${{inputs.key}}' }", "without expressions"),
        (&many, "more than 32 patterns"),
        ("- { id: b, uses: t }\ntemplates: { t: { permissions: {}, steps: [{ id: c }] } }", "`permissions`"),
    ] {
        let errors = compile(&workflow(&format!("- {{ id: a }}\n{text}"))).expect_err(text).render("file");
        assert!(errors.contains(part), "{errors}");
    }
}

#[test]
fn the_readers_of_a_variable_are_found_at_any_depth() {
    let text = r#"
name: w
vars: { a: 1, ab: 2, done: false }
steps:
  - { run: cat x.tfvars, env: { V: "${{ vars.ab }}" } }
  - { steps: [{ approval: { prompt: "${{ vars.a }}?" } }], repeat: { until: vars.done, max: 3 } }
  - { action: echo, with: { all: "${{ vars }}" } }
"#;
    let definition = super::compiled(text).definition;
    let readers =
        ["a", "ab", "done"].map(|name| crate::definition::readers::of(&definition, "vars", &[name]));
    assert_eq!(readers, [vec![1, 2], vec![0, 2], vec![2]]);
}

#[test]
fn an_input_that_is_read_by_its_name_alone_has_readers() {
    let text = r#"
name: w
inputs: { target: string }
steps:
  - { action: echo, with: { target: "${{ trigger.body.target }}" } }
  - { approval: { prompt: "Deploy to ${{ target }}?" } }
  - { approval: { prompt: "Sure?" }, if: target == 'production' }
"#;
    let definition = super::compiled(text).definition;
    assert_eq!(crate::definition::readers::of(&definition, "inputs", &["target"]), [1, 2]);
}
