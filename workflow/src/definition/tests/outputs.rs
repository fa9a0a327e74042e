//! Warnings about paths into the outputs of built-in steps, and about the settings that shape those outputs.

use super::*;

const AGENT: &str = "provider: claude-code, prompt: Fix it";
const VERDICT: &str = "outputSchema: { type: object, required: [verdict, n], properties: { verdict: { enum: [approve, reject] } } }";

/// Each case has the steps of a repository's file, and a part of its only warning. An empty part means no warning.
#[track_caller]
pub(super) fn check(cases: &[(&str, &str)]) {
    for (steps, part) in cases {
        let text = format!("{}\ncheckout: true\nsandbox: false", workflow(steps))
            .replace("AGENT", AGENT)
            .replace("VERDICT", VERDICT);
        let warnings = compiled(&text).warnings;
        let is_right = warnings.len() == usize::from(!part.is_empty()) && warnings.concat().contains(part);
        assert!(is_right, "{steps}\nexpected {part:?}, got {warnings:#?}");
    }
}

#[test]
fn a_path_into_the_output_of_a_built_in_step_is_checked() {
    for (step, path, part) in [
        ("agent: { AGENT }", "text", ""),
        ("agent: { AGENT }", "agent.costUsd", ""),
        ("agent: { AGENT }", "result", "`steps.a.outputs` has no `result`: it has text, truncated, agent"),
        ("agent: { AGENT }", "agent.cost", "it has costUsd, totalCostUsd"),
        ("agent: { AGENT }", "change", "add `change: true`"),
        ("agent: { AGENT, change: false }", "change.patch", "add `change: true`"),
        ("agent: { AGENT, change: true }", "change.patch.id", ""),
        ("agent: { AGENT, change: true }", "change.diff", "it has base, parents"),
        ("agent: { AGENT, check: make }", "check.pased", "did you mean `passed`?"),
        ("agent: { AGENT }, artifacts: { log: a }", "artifacts.log", ""),
        ("agent: { AGENT, VERDICT }", "verdict", ""),
        ("agent: { AGENT, VERDICT }", "n", ""),
        ("agent: { AGENT, VERDICT }", "verdikt", "did you mean `verdict`?"),
        ("agent: { AGENT, VERDICT }", "text", "only a failed agent has `text`"),
        ("agent: { AGENT, VERDICT }", "?text.orValue('')", ""),
        ("agent: { AGENT, outputSchema: { type: object } }", "anything", ""),
        ("agent: { AGENT, outputSchema: { properties: {}, anyOf: [{}] } }", "anything", ""),
        ("agent: { AGENT, outputSchema: { type: array } }", "value", ""),
        ("agent: { AGENT, outputSchema: plan }", "task", "did you mean `tasks`?"),
        ("http: u", "body.any.thing", ""),
        ("http: u", "statusCode", "it has status, headers, body"),
        ("http: u, repeat: { max: 2 }, environment: x", "json", "it has status, headers, body"),
        ("action: repo.get_issue", "titel", "did you mean `title`?"),
        ("action: of_my_worker", "anything", ""),
        ("approval: { prompt: Go }", "approver", "did you mean `approved`?"),
        (
            "approval: { prompt: Go, form: { properties: { ticket: {} } } }",
            "data.tiket",
            "did you mean `ticket`?",
        ),
        ("wait: { signal: go }", "anything", ""),
        ("wait: { event: a.b }", "payload", "it has seq, rev"),
        ("wait: 1s", "x", "has no output"),
        ("run: make, matrix: { v: [1, 2] }", "version", "a list with one output for each item"),
        ("run: make, matrix: { v: [1, 2] }, join: first", "winner", ""),
        ("steps: [{ id: b, http: u }]", "b.code", "`steps.a.outputs.b` has no `code`"),
        ("steps: [{ id: g, parallel: [{ id: b, http: u }] }]", "b.status", ""),
        ("steps: [{ id: b, http: u }, { stop: { outputs: { c: 1 } } }]", "c", ""),
    ] {
        let reader = format!("- {{ action: f, with: {{ v: \"${{{{ steps.a.outputs.{path} }}}}\" }} }}");
        check(&[(&format!("- {{ id: a, {step} }}\n{reader}"), part)]);
    }
}

#[test]
fn the_outputs_of_a_script_are_guessed_from_its_text() {
    for (script, name, part) in [
        ("echo version=1 >> $ORC_OUTPUT", "version", ""),
        ("echo version=1 >> $ORC_OUTPUT", "verison", "did you mean `version`?"),
        ("echo version=1 >> $ORC_OUTPUT", "sha", "let the script run"),
        ("./build.sh --version=1", "version", ""),
        ("./build.sh", "exit_code", "did you mean `exitCode`?"),
        ("VERSION=$(cat v); make", "version", "let the script run `echo \"version=…\""),
        ("jq .info a.json > $ORC_OUTPUT", "version", ""),
    ] {
        check(&[(
            &format!("- {{ id: a, run: '{script}' }}\n- {{ run: x, if: steps.a.outputs.{name} == 1 }}"),
            part,
        )]);
    }
}

#[test]
fn a_loop_and_declared_outputs_are_checked_against_their_own_step() {
    let round = |until: &str, prompt: &str| {
        format!(
            "- id: work\n  repeat: {{ until: {until} }}\n  steps:\n  \
             - {{ id: code, agent: {{ provider: p, change: true, prompt: '${{{{ {prompt} }}}}' }} }}\n  \
             - {{ id: land, action: repo.land, with: {{ change: '${{{{ steps.code.outputs.change }}}}' }} }}"
        )
    };
    check(&[
        (&round("output.land.done", "repeat.previous.land.feedback"), ""),
        (&round("output.land.don", "repeat.index"), "`output.land` has no `don`, did you mean `done`?"),
        (&round("output.done", "repeat.index"), "`output` has no `done`"),
        (&round("output.land.done", "repeat.previous.land.feedbak"), "did you mean `feedback`?"),
        ("- { http: u, outputs: { code: output.status } }", ""),
        ("- { http: u, outputs: { code: output.code } }", "`output` has no `code`"),
        ("- { http: u, repeat: { until: output.status == 200 }, outputs: { code: output.status } }", ""),
        (
            "- { http: u, foreach: { items: [1] }, repeat: { until: output.status == 200 }, outputs: { n: size(output) } }",
            "",
        ),
        // The inner step's `if` and `concurrency` see the outer loop, and its request sees the inner one.
        (
            "- repeat: { max: 2 }\n  steps:\n  - { id: b, repeat: { max: 2 }, if: repeat.previous.b == null, \
             concurrency: { group: '${{ repeat.previous.b.status }}' }, http: '${{ repeat.previous.body }}' }",
            "",
        ),
    ]);
}

#[test]
fn a_comparison_with_a_text_outside_the_schema_never_holds() {
    let steps = |condition: &str| {
        format!("- {{ id: a, agent: {{ AGENT, VERDICT }} }}\n- {{ run: x, if: \"{condition}\" }}")
    };
    check(&[
        (&steps("steps.a.outputs.verdict == 'approve'"), ""),
        (
            &steps("steps.a.outputs.verdict == 'approved'"),
            "is never `approved`: its values are approve, reject",
        ),
        (&steps("steps.a.outputs.verdict in ['reject', 'fail']"), "is never `fail`"),
    ]);
}

#[test]
fn a_tool_or_schema_that_cannot_work_is_found_before_the_agent_is_paid() {
    check(&[
        (
            "- agent: { AGENT, allowedTools: [Read, 'Bash(npm test)', mcp__docs__search, Skill, NotebookRead] }",
            "",
        ),
        (
            "- agent: { AGENT, allowedTools: [read] }",
            "has no tool `read`, so this allows nothing: write `Read`",
        ),
        ("- agent: { AGENT, allowedTools: 'bash(make)' }", "write `Bash`"),
        ("- agent: { AGENT, allowedTools: [execute] }", "write `Bash`"),
        ("- agent: { provider: gemini, prompt: p, allowedTools: [read, execute] }", ""),
        ("- agent: { provider: claude, prompt: p }", "did you mean `claude-code`?"),
        (
            "- agent: { AGENT, outputSchema: { verdict: string } }",
            "JSON Schema ignores `verdict`: for a field",
        ),
        ("- agent: { AGENT, outputSchema: { properties: { a: { typ: string } } } }", "did you mean `type`?"),
        ("- agent: { AGENT, outputSchema: { properties: { a: string } } }", "is no valid JSON Schema"),
        ("- agent: { AGENT, outputSchema: { type: '${{ git.event }}', $id: a, x-note: 1 } }", ""),
        (
            "- agent: { AGENT, outputSchema: { properties: { name: {} }, required: [nmae] } }",
            "did you mean `name`?",
        ),
        ("- agent: { AGENT, outputSchema: { type: string, nullable: true } }", "write `type: [string,"),
        ("- approval: { prompt: Go, form: { ticket: string } }", "JSON Schema ignores `ticket`"),
    ]);
}
