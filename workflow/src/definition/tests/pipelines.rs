//! Tests of workspaces, files, containers, scheduling and control flow.

use std::time::Duration;

use orc_domain::{Block, Rules, StepDef, StepKind};
use serde_json::json;

use super::{compile, compiled, schema, steps, task, workflow};
use crate::definition::drawing::{Drawing, draw};

pub(super) fn block(step: &StepDef) -> &Block {
    step.as_block().expect("the step is a block")
}

/// Checks that a document has exactly one error, and that the error is at the position of `§`.
#[track_caller]
pub(super) fn refused(marked: &str, part: &str) {
    let before = marked.split('§').next().unwrap();
    let (line, column) = (before.split('\n').count(), before.rsplit('\n').next().unwrap().len() + 1);
    let shown = compile(&marked.replace('§', "")).expect_err(marked).render("f");
    let is_right = shown.starts_with(&format!("f:{line}:{column} ")) && shown.ends_with("\n1 error\n");
    assert!(is_right && shown.contains(part), "{marked}\n{shown}");
}

#[test]
fn every_new_form_fits_the_schema_and_needs_the_new_rules() {
    for text in [
        "- { id: a }\nworkspace: false",
        "- { id: a }\nvars: { n: 1 }",
        "- { id: a }\ndefaults: { image: rust }",
        "- { id: a }\ntemplates: { t: { steps: [{ id: a }] } }",
        "- { id: a }\ntriggers: { event: [{ type: a.b, debounce: { for: 1s } }] }",
        "- { id: a, manual: false }",
        "- { id: a, labels: { zone: '${{ run.id }}' } }",
        "- { id: a, fairness: team, rateLimit: { limit: 1, per: 1s } }",
        "- { run: x, cache: { key: k, paths: target, restoreKeys: [k] } }",
        "- { run: x, image: { name: a, memory: 1GiB, user: 0 }, services: { db: redis } }",
        "- { uses: other@2, with: { a: 1 } }",
        "- { wait: { event: a.b, since: step } }",
        "- { parallel: [{ id: a }], timeout: 1s }",
        "- { parallel: [{ id: a }], join: { count: first, cancel: false } }",
        "- { steps: [{ stop: {} }], retry: 2, onFailure: [{ run: x }], concurrency: { limit: 2 } }",
    ] {
        assert!(compiled(&workflow(text)).definition.options.uses_pipeline_forms, "{text}");
        assert_eq!(schema::mistakes(&workflow(text)), [""; 0], "{text}");
    }
}

#[test]
fn older_forms_need_no_new_rules() {
    for text in [
        "- { type: parallel, steps: [{ run: x, env: { A: b }, labels: { a: b }, retry: 2, timeout: 1s }] }",
        "- { parallel: [{ id: a }], foreach: { items: [1], as: vars, index: repeat }, continueOnError: true }",
        "- { id: a, with: { a: '${{ vars.x + repeat.y }}' }, cache: { key: k } }",
        "- { agent: { provider: p, prompt: p } }",
    ] {
        assert_eq!(compiled(&workflow(text)).rules_min(), Rules::V0, "{text}");
    }
}

#[test]
fn mistakes_have_a_position_and_advice() {
    for (text, part) in [
        ("- { steps: [{ id: a }, { parallel: [{ id: §a }] }] }", "two steps have the id"),
        ("- { steps: [{ id: a }], onFailure: [{ id: §a }] }", "two steps have the id"),
        ("- { id: a }\n- { steps: [{ id: b, if: §steps.a.outputs.x }, { id: a }] }", "not before"),
        ("- { id: a }\n- { env: { A: '${{ steps.a.status }}' }, steps: [{ id: §a }] }", "hides"),
        ("- { id: a }\n- { steps: [{ id: §a }] }\nenv: { A: '${{ steps.a.status }}' }", "hides"),
        ("- { id: a, concurrency: {} }\n- { steps: [{ id: a, concurrency: §{} }] }", "set `group`"),
        ("- { run: x, foreach: { items: [1] }, if: item > 0, join: §1 }", "filter"),
        ("- { run: x, foreach: { items: [1], failFast: §true }, join: 1 }", "remove `failFast`"),
        (
            "- { condition: x, onFalse: { goto: §g } }\n- { id: g, parallel: [id: a, { id: b, manual: true }] }",
            "skip the manual steps",
        ),
        ("- { run: x, workspace: §../a }", "cannot be the name of a workspace"),
        ("- { run: x, workspace: { keep: §90d } }", "`keep` must be from"),
        ("- { run: x, labels: { a: b } }\n- { run: x, labels: §{ a: c } }\nworkspace: true", "`a=b`"),
        ("- { http: u, §artifacts: { a: b } }", "set it on a `run` or `agent` step"),
        ("- { run: x, artifacts: { a: [§/etc] } }", "outside the step's folder"),
        ("- { run: x, artifacts: { a: §['!b'] } }", "select nothing"),
        ("- { run: x, artifacts: { a: b }, cache: §{ key: k } }", "add `paths`"),
        ("- { run: x, artifacts: { a: b }, outputs: { artifacts: §output } }", "another name"),
        ("- { id: a, run: x, artifacts: { dist: b } }\n- { run: x, files: [§a.dst] }", "`dist`?"),
        ("- { run: x, files: [§a.b] }\n- { id: a }", "not before this step"),
        ("- { id: b, steps: [{ id: a }] }\n- { run: x, files: [§a.x] }", "`a` is inside `b`"),
        ("- { id: a, manual: true }\n- { run: x, if: §steps.a.outputs.x }", "pass over a manual step"),
        ("- { id: a, repeat: { until: §steps.a.outputs.x } }", "`output` in `until`"),
        ("- { id: b, steps: [{ id: test }] }\n- { run: x, if: §steps.b.outputs.tst.x }", "`test`?"),
        ("- { run: x, files: [§dist] }", "STEP.NAME"),
        ("- { run: x, services: { db: §redis } }", "need an `image`"),
        ("- { run: x, image: { name: a, memory: §512 } }", "512MiB"),
        ("- { run: x, image: §--privileged }", "not the name of an image"),
        ("- { run: x, rateLimit: §{ limit: 1 } }", "needs `per`"),
        ("- { run: x, labels: { a: §'${{ inputs.b }}' } }\ninputs: {}", "unknown input `b`"),
        (
            "- foreach: { items: [a] }\n  image: ${{ item }}\n  steps: [{ run: x, foreach: §{ items: [] } }]",
            "hides the `item`",
        ),
        ("- { run: x, repeat: §3 }", "max: 3"),
        ("- { run: x, repeat: { until: §repeat.count > 1 } }", "`index` and `previous`"),
        ("- { steps: [{ id: a, compensate: §{} }], repeat: { max: 2 } }", "inside `repeat`"),
        ("- { parallel: [{ id: a }], join: §2 }", "from 1 to 1"),
        ("- { parallel: [{ id: a }], join: 1 }\n- { id: b, needs: [§a] }", "may never complete"),
        ("- { stop: §{ scope: block } }", "needs a block"),
        ("- { id: a }\nfinally: [{ stop: §{} }]", "cleanup"),
        ("- { steps: [{ id: a, manual: §true }] }", "own `steps`"),
        ("- { parallel: [{ id: a, manual: §true }], join: 1 }", "own `steps`"),
        ("- { parallel: [{ id: a, manual: §true }], timeout: 1s }", "own `steps`"),
        ("- { id: a }\nfinally: [{ manual: §true }]", "own `steps`"),
        ("- { id: a, if: §vars.cont > 1 }\nvars: { count: 0 }", "`count`?"),
        ("- { id: a }\nvars: { n: 0 }\ntitle: §${{ vars.n }}", "no `vars` yet"),
        ("- { wait: { signal: a, since: §run } }", "wait for an event"),
    ] {
        refused(&workflow(text), part);
    }
}

#[test]
fn wrappers_nest_as_items_then_group_then_rounds() {
    let text = "- { id: a, run: x, retry: 7, workspace: true, foreach: { items: [1] }, repeat: { max: 2 },
    concurrency: { group: '${{ item }}' } }";
    let definition = compiled(&workflow(text)).definition;
    let StepKind::ForEach { block: item, .. } = definition.steps[0].kind else { panic!("no foreach") };
    let group = block(&definition.block(item)[0]);
    let rounds = block(&definition.block(group.body)[0]);
    assert!(group.concurrency.is_some() && rounds.repeat.is_some() && rounds.retry.is_none());
    let script = &definition.block(rounds.body)[0];
    assert_eq!((script.retry.limit, script.options.workspace.as_ref().unwrap().owner), (7, item));
    assert!(draw(&definition, Drawing::Text).contains("a  (block, up to 2 rounds)\n"));
}

#[test]
fn a_stop_ends_the_nearest_written_block() {
    let text = "- steps: [{ parallel: [{ stop: {} }, { stop: { scope: run } }], timeout: 1s }]";
    let definition = compiled(&workflow(text)).definition;
    let written = block(&definition.steps[0]).body;
    let wrapper = &definition.block(written)[0];
    assert_eq!(wrapper.limit, Some(Duration::from_secs(1)));
    for (step, ends) in definition.block(block(wrapper).body).iter().zip([written, 0]) {
        assert!(matches!(&step.kind, StepKind::Stop(stop) if stop.block == ends), "{step:?}");
    }
}

#[test]
fn a_sequence_passes_over_manual_steps() {
    let steps = steps("- { id: a }\n- { id: b, manual: true, repeat: { max: 1 } }\n- { id: c }");
    assert!(steps[1].options.manual);
    assert_eq!((&steps[1].needs, &steps[2].needs), (&vec![0], &vec![0]));
}

#[test]
fn the_first_step_of_a_workspace_has_the_labels_of_all_its_steps() {
    let steps = steps(
        "- run: x\n- { run: x, image: a }\n- agent: { provider: p, prompt: p }\n- action: a\nworkspace: true",
    );
    let names: Vec<&str> = steps[0].labels.keys().map(|name| &**name).collect();
    assert_eq!(names, ["orc.container", "orc.provider.p", "orc.setup"]);
    assert!(steps[3].labels.is_empty() && steps[3].options.workspace.is_none());
}

#[test]
fn an_image_that_an_agent_ignores_causes_a_warning() {
    for (text, warns) in [
        ("- AGENT\ndefaults: { image: a }", true),
        ("- { id: b, steps: [AGENT] }\ndefaults: { image: a }", true),
        ("- { action: agent }\ndefaults: { image: a }", true),
        ("- { run: x, image: a }\n- AGENT", false),
    ] {
        let text = workflow(&text.replace("AGENT", "{ agent: { provider: p, prompt: p } }"));
        assert_eq!(
            compiled(&text).warnings.concat().contains("ignores the inherited `image`"),
            warns,
            "{text}"
        );
    }
}

#[test]
fn the_setup_is_part_of_the_config() {
    let steps = steps(
        "- { id: a, run: x, artifacts: { dist: out }, outputs: { n: output.n } }
- { run: x, files: [{ from: a.dist, path: in }], image: { name: i, memory: 1.5GiB },
    services: { db: { image: p, env: { V: 3.10 }, readyTimeout: 2s } } }",
    );
    assert_eq!(steps[0].outputs[1], ("artifacts".into(), "output.artifacts".into()));
    let (_, config, templated) = task(&steps[1]);
    let from = "${{ findArtifacts([steps.a.outputs], 'dist') }}";
    let setup = json!({
        "files": [{ "from": from, "name": "a.dist", "path": "in" }],
        "container": { "image": "i", "memory": 3 << 29 },
        "services": { "db": { "image": "p", "env": { "V": "3.10" }, "readyTimeout": 2_000 } },
    });
    assert_eq!((&config["orc.setup"], templated, steps[1].options.has_setup), (&setup, true, true));
}

#[test]
fn two_blocks_can_have_steps_with_the_same_id() {
    let job = "steps: [{ id: checkout }, { id: test, if: steps.checkout.outputs.ok }]";
    let text = format!(
        "- {{ id: lint, {job} }}\n- {{ id: test, {job} }}\noutputs: {{ a: steps.test.outputs.test }}"
    );
    let definition = compiled(&workflow(&text)).definition;
    assert_eq!([1, 2].map(|block| &*definition.block(block)[0].id), ["checkout"; 2]);
}

#[test]
fn a_group_does_not_wait_for_its_manual_members() {
    let needs = |other: &str| -> Vec<_> {
        let text = format!("- id: a\n- parallel: [{{ id: b, manual: true }}, {{ id: c, {other} }}]\n- id: d");
        steps(&text).into_iter().map(|step| step.needs).collect()
    };
    assert_eq!(needs("manual: false"), [vec![], vec![0], vec![0], vec![0, 2], vec![3]]);
    assert_eq!(needs("manual: true"), [vec![], vec![0], vec![0], vec![0, 1, 2], vec![0]]);
}

#[test]
fn a_join_counts_items_unless_the_step_is_a_group() {
    for (work, rules) in [("run: x", Rules::V5), ("parallel: [run: x]", Rules::V3)] {
        let text = workflow(&format!("- {{ {work}, foreach: {{ items: [1, 2] }}, join: first }}"));
        let compiled = compiled(&text);
        assert_eq!(compiled.definition.steps[0].options.join.is_some(), rules == Rules::V5);
        assert_eq!((compiled.rules_min(), super::schema::mistakes(&text)), (rules, vec![]));
    }
}

#[test]
fn a_field_that_older_workers_would_ignore_needs_a_label() {
    for (fields, is_newer) in [
        ("image: { name: a, pull: missing }, mergeStreams: false", false),
        ("mergeStreams: true", true),
        ("image: { name: a, pull: always }", true),
        ("image: { name: a, gpus: all }", true),
        ("image: { name: a, gpus: 2 }", true),
        ("image: a, services: { z: a, k: { image: a, needs: z } }", true),
        ("image: a, services: { k: { image: a, entrypoint: [sh] } }", true),
    ] {
        let text = format!("- {{ run: x, {fields} }}");
        let labels = steps(&text)[0].labels.clone();
        assert_eq!(labels.contains_key("orc.script"), is_newer, "{text}");
        assert_eq!(labels.contains_key("orc.gpu"), fields.contains("gpus"), "{text}");
        assert_eq!(schema::mistakes(&workflow(&text)), [""; 0], "{text}");
    }
    refused(
        &workflow("- { run: x, image: a, services: { k: { image: a, needs: §[k] } } }"),
        "`k` can never start",
    );
}
