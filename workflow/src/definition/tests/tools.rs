//! Tests which steps get which `tools`.

use super::*;

fn file(top: &str, step: &str) -> String {
    format!("name: W\n{top}\nsteps: [{{ {step} }}]").replace("AGENT", "agent: { provider: p, prompt: p }")
}

#[test]
fn tools_are_inherited_by_name_and_keep_their_spelling() {
    let top = "tools: { node: 22, python: 3.10 }";
    let both = json!({ "node": "22", "python": "3.10" });
    for (top, step, expected) in [
        ("", "run: x", Value::Null),
        (top, "run: x", both.clone()),
        (top, "AGENT", both),
        (top, "action: echo", Value::Null),
        (top, "run: x, tools: false, image: a", Value::Null),
        (top, "run: x, tools: { node: false, python: 3.9 }", json!({ "python": "3.9" })),
        (
            top,
            "steps: [run: x], tools: { go: 1.20 }",
            json!({ "go": "1.20", "node": "22", "python": "3.10" }),
        ),
        ("templates: { t: { tools: { go: 1.20 }, steps: [run: x] } }", "uses: t", json!({ "go": "1.20" })),
        (
            "",
            "run: x, matrix: { v: [3.10] }, tools: { python: '${{ matrix.v }}' }",
            json!({ "python": "${{ matrix.v }}" }),
        ),
        (
            "inputs: { v: { type: string } }\ntemplates: { t: { steps: [run: x] } }",
            "uses: t, tools: { node: '${{ inputs.v }}' }",
            json!({ "node": "${{ ^inputs.v }}" }),
        ),
    ] {
        let text = file(top, step);
        let definition = compiled(&text).definition;
        let step = definition.blocks.first().map_or(&definition.steps[0], |block| &block[0]);
        assert_eq!(task(step).1["orc.setup"]["tools"], expected, "{text}");
        assert_eq!(step.labels.contains_key("orc.tools"), !expected.is_null(), "{text}");
        assert_eq!(schema::mistakes(&text), [""; 0], "{text}");
    }
}

#[test]
fn tools_that_cannot_be_installed_are_refused() {
    for (top, step, expected) in [
        ("", "run: x, tools: [node]", "must be false or a map"),
        ("", "run: x, tools: { pyton: 3 }", "did you mean `python`?"),
        ("", "run: x, tools: { node: [20, 22] }", "use a `matrix`"),
        ("", "run: x, tools: { node: '22 --channel other' }", "is not a version of node"),
        ("", "run: x, tools: { node: '${{ steps.nothing.outputs.v }}' }", "nothing"),
        ("tools: { node: 22 }", "run: x, image: a", "set `tools: false`"),
        ("", "action: echo, tools: { node: 22 }", "set it on a `run` or `agent` step"),
    ] {
        let errors = compile(&file(top, step)).err().map(|errors| errors.render("")).unwrap_or_default();
        assert!(errors.contains(expected), "{step}: {errors}");
    }
}

#[test]
fn a_cached_output_asks_for_exact_versions() {
    for (version, cache, is_warned) in
        [("22", "key: k", true), ("22.1.0", "key: k", false), ("22", "key: k, paths: [a]", false)]
    {
        let step = format!("run: x, tools: {{ node: {version} }}, cache: {{ {cache} }}");
        let warnings = compiled(&file("", &step)).warnings;
        assert_eq!(warnings.concat().contains("is not cached"), is_warned, "{step}");
    }
}

#[test]
fn tools_wait_until_every_node_can_read_them() {
    let text = file("tools: { node: 22 }", "run: x");
    let errors =
        Compiler::new(&ClusterConfig::default()).under(orc_domain::Rules::V5).text(&text).unwrap_err();
    assert!(errors.to_string().contains("orc cluster upgrade"), "{errors}");
}

#[test]
fn the_versions_in_a_list_reach_the_worker_as_written() {
    for (step, expected) in [
        (
            "run: x, matrix: { v: [3.9, '3.10'] }, tools: { python: '${{ matrix.v }}' }",
            r#"[{"v":"3.9"},{"v":"3.10"}]"#,
        ),
        ("run: x, matrix: { v: [1.24] }, tools: { go: '${{ matrix.v }}' }", r#"[{"v":"1.24"}]"#),
        (
            "foreach: { items: [22.1, 22.10] }, steps: [{ run: x, tools: { node: '${{ item }}' } }]",
            r#"["22.1","22.10"]"#,
        ),
        ("run: x, foreach: { items: [0.5] }, tools: { node: 22 }", "[0.5]"),
    ] {
        let definition = compiled(&file("", step)).definition;
        let StepKind::ForEach { items, .. } = &definition.steps[0].kind else { panic!("no loop: {step}") };
        assert_eq!(&**items, expected);
    }
}
