//! Tests which steps share a cached output.

use std::collections::BTreeSet;

use orc_domain::{CacheKey, Round, RunFlow, WorkflowRef};

use super::*;

fn child(role: Role, item: Option<&str>) -> Run {
    Run { parent: Some(Box::new(Parent { run: run().id, role, item: item.map(Json::from) })), ..run() }
}

fn item(index: u32, value: &str) -> Run {
    child(Role::Item { step: 0, index }, Some(value))
}

fn round(step: StepIx, index: u32, failures: u32) -> Run {
    let flow = RunFlow { round: Some(Round { index, failures, ..Round::default() }), ..RunFlow::default() };
    Run { flow: Some(Box::new(flow)), ..child(Role::Round { step, index: index + failures }, None) }
}

fn key(runs: &[Run], callers: &[Run]) -> CacheKey {
    let [runs, callers] = [runs, callers].map(|runs| runs.iter().cloned().map(Arc::new).collect::<Vec<_>>());
    output_key::of(&RunAncestry { runs, callers, ..family(&run(), &definition()) }, ["a", "run", "{}", "sha"])
}

#[test]
fn items_rounds_blocks_and_files_have_their_own_cached_outputs() {
    let mut stored = run();
    stored.origin.workflow = Some(WorkflowRef { name: "pipeline".parse().unwrap(), version: 1 });
    let mut keys = vec![key(&[run()], &[]), key(&[stored], &[]), key(&[round(1, 0, 0), run()], &[])];
    for around in [item(0, "1"), item(0, "2"), item(1, "1"), round(0, 0, 0), round(0, 1, 0)] {
        keys.push(key(&[around.clone(), run()], &[]));
        keys.push(key(&[round(1, 0, 0), around.clone(), run()], &[]));
        keys.push(key(&[child(Role::Step(0), None)], &[around, run()]));
    }
    assert_eq!(BTreeSet::from_iter(&keys).len(), keys.len());
}

#[test]
fn the_attempts_of_a_round_share_a_cached_output() {
    assert_eq!(key(&[round(0, 1, 0), run()], &[]), key(&[round(0, 1, 2), run()], &[]));
}

/// The key of a step that has this version of Node, and the input `v`.
fn key_with_node(node: &str, input: &str) -> Option<CacheKey> {
    let text = format!("name: W\nsteps: [{{ run: x, cache: {{ key: k }}, tools: {{ node: '{node}' }} }}]");
    let compiled = crate::definition::Compiler::new(&Default::default()).text(&text).expect(&text);
    let inputs = Json::from(json!({ "v": input }).to_string());
    let create = CreateRun { inputs, ..CreateRun::new(run().id, compiled.definition.id) };
    let run = Run::created(&create, &compiled.definition, Timestamp(1), 1);
    match at_step(&run, &compiled.definition, 0) {
        Evaluation::Cacheable { key, .. } => Some(key),
        Evaluation::Proceed { .. } => None,
        other => panic!("{other:?}"),
    }
}

#[test]
fn each_computed_version_of_a_tool_has_its_own_cached_output() {
    let key_of = |version| key_with_node("${{ inputs.v }}", version).unwrap();
    assert_eq!(key_of("22.1.0"), key_of("22.1.0"));
    assert_ne!(key_of("22.1.0"), key_of("22.2.0"));
}

#[test]
fn no_output_is_cached_if_a_new_release_can_match_a_tool() {
    assert!(key_with_node("22.1.0", "").is_some());
    for (node, input) in [("22", ""), ("22.1.x", ""), ("${{ inputs.v }}", "22.1")] {
        assert_eq!(key_with_node(node, input), None, "{node}");
    }
}
