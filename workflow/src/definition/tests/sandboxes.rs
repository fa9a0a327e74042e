//! Tests which steps get a sandbox, and which workers they then demand.

use super::*;

fn file(top: &str, step: &str) -> String {
    format!("name: W\n{top}\nsteps: [{{ {step} }}]").replace("AGENT", "agent: { provider: p, prompt: p }")
}

#[test]
fn the_nearest_sandbox_counts_and_the_agents_of_a_repository_have_one() {
    for (top, step, hosts, label) in [
        ("", "AGENT", Value::Null, ""),
        ("sandbox: true", "run: x", json!([]), "orc.sandbox"),
        ("sandbox: true", "action: agent", json!([]), "orc.sandbox"),
        ("sandbox: true", "action: echo", Value::Null, ""),
        ("sandbox: true", "run: x, sandbox: false", Value::Null, ""),
        ("sandbox: { hosts: [a] }", "steps: [run: x], sandbox: { hosts: b }", json!(["b"]), "orc.sandbox"),
        ("templates: { t: { sandbox: true, steps: [run: x] } }", "uses: t", json!([]), "orc.sandbox"),
        ("checkout: true", "run: x", Value::Null, ""),
        ("checkout: true\ndefaults: { image: a }", "AGENT", json!([]), "orc.sandbox"),
        ("checkout: true", "AGENT, sandbox: false", Value::Null, ""),
        ("", "AGENT, image: a", json!([]), "orc.container.sandbox"),
        ("sandbox: true", "run: x, image: a", json!([]), "orc.container.sandbox"),
    ] {
        let text = file(top, step);
        let definition = compiled(&text).definition;
        let step = definition.blocks.first().map_or(&definition.steps[0], |block| &block[0]);
        assert_eq!(task(step).1["orc.setup"]["sandbox"]["hosts"], hosts, "{text}");
        let demanded = step.labels.keys().find(|name| name.ends_with("sandbox"));
        assert_eq!(demanded.map_or("", |name| &**name), label, "{text}");
        assert_eq!(schema::mistakes(&text), [""; 0], "{text}");
    }
}

#[test]
fn a_source_gets_a_sandbox_unless_it_has_chosen_one() {
    let config = orc_domain::ClusterConfig::default();
    for (top, hosts) in
        [("", json!([])), ("sandbox: { hosts: [a] }", json!(["a"])), ("sandbox: false", Value::Null)]
    {
        let written = compiled(&file(&format!("checkout: true\n{top}"), "run: x")).definition;
        let again = crate::definition::Compiler::new(&config).sandboxed(written.source.as_str());
        let definition = again.unwrap().definition;
        assert_eq!(task(&definition.steps[0]).1["orc.setup"]["sandbox"]["hosts"], hosts, "{top}");
    }
}

#[test]
fn a_sandbox_that_cannot_work_as_written_is_refused() {
    for (step, expected) in [
        ("run: x, sandbox: [a]", "must be true, false or"),
        ("run: x, sandbox: { host: a }", "unknown field `host`"),
        ("run: x, sandbox: { hosts: ['${{ 1 }}'] }", "takes no expression"),
        ("run: x, sandbox: true, image: a, services: { db: b }", "no network for `services`"),
        ("AGENT, image: a, sandbox: false", "always has a sandbox"),
        ("action: echo, sandbox: true", "set it on a `run` or `agent` step"),
    ] {
        let errors = compile(&file("", step)).err().map(|errors| errors.render("")).unwrap_or_default();
        assert!(errors.contains(expected), "{step}: {errors}");
    }
}
