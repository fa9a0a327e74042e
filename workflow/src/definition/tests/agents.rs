//! Tests of the fields of `agent` that need a current worker.

use orc_domain::StepKind;
use serde_json::{Value, json};

use super::{compile, compiled, schema, workflow};

fn with(fields: &str) -> String {
    workflow(&format!(
        "- {{ id: a, sandbox: true, agent: {{ provider: p, prompt: Go, {fields} }} }}\nsecrets: [KEY]"
    ))
}

#[test]
fn new_fields_of_an_agent_reach_only_workers_that_know_them() {
    for (field, written, expected) in [
        ("model", "m", json!("m")),
        ("session", "dev", json!("dev")),
        ("check", "make test", json!({ "run": "make test" })),
        (
            "check",
            "{ run: make, max: 2, timeout: 1m }",
            json!({ "run": "make", "max": 2, "timeout": 60_000 }),
        ),
        ("ask", "false", Value::Null),
        ("ask", "{ approvers: ann, timeout: 1m1s }", json!({ "approvers": ["ann"], "timeout": 61_000 })),
        ("change", "true", json!({ "protect": [] })),
        ("change", "{ onto: '${{ null }}' }", json!({ "protect": [], "onto": "${{ null }}" })),
        ("idleTimeout", "2s", json!(2000)),
        ("mcpServers", "{ db: { command: db, x-note: a } }", json!({ "db": { "command": "db" } })),
    ] {
        let text = with(&format!("{field}: {written}"));
        let definition = compiled(&text).definition;
        let StepKind::Task { config, .. } = &definition.steps[0].kind else { panic!("no task") };
        assert_eq!(serde_json::from_str::<Value>(config.as_str()).unwrap()[field], expected, "{text}");
        assert_eq!(definition.steps[0].labels.contains_key("orc.agent"), field != "model", "{text}");
        assert_eq!(definition.steps[0].labels.contains_key("orc.agent.onto"), written.contains("onto"));
        assert_eq!(schema::mistakes(&text), [""; 0]);
    }
}

#[test]
fn mistakes_in_the_fields_of_an_agent_are_explained() {
    for (fields, expected) in [
        ("session: a/b", "cannot be the name of a session"),
        ("check: { max: 2 }", "`check` needs `run`"),
        ("check: 'make ${{ run.id }}'", "takes no expressions"),
        ("change: { onto: main }", "a list of full ids"),
        ("change: { onto: [main] }", "a list of full ids"),
        ("ask: 1d", "true, false or a map"),
        ("ask: true, allowedTools: []", "`ask` needs tools"),
        ("mcpServers: { db: {} }", "needs `command`"),
        ("mcpServers: { db: { command: db, env: { A: '${{ secrets.KEY }}' } } }", "a sandbox cannot protect"),
    ] {
        let errors = format!("{:?}", compile(&with(fields)).err());
        assert!(errors.contains(expected), "{fields}: {errors}");
    }
}
