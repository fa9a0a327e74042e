//! The workflows that simulated clients start. They contain every kind of step that a fault could affect.

use std::{collections::BTreeMap, sync::LazyLock};

use fastrand::Rng;
use orc_check::automaton::{Plans, StepPlan};
use serde_json::{Value, json};

const DEFAULTS: &str =
    "defaults: { timeout: 20s, retry: { limit: 200, delay: 200ms, backoff: 1, maxLost: 50 } }";

/// The files that need the newest rules. The workers in [`crate::session`] execute their tasks.
pub static FORMS: LazyLock<Vec<Value>> = LazyLock::new(|| {
    let texts = include_str!("forms.yaml").split("---\n").map(|text| format!("{text}{DEFAULTS}"));
    texts.map(|text| serde_saphyr::from_str::<Value>(&text).expect("the file is YAML")).collect()
});

/// The stored workflow that one of the [`FORMS`] calls.
pub fn called() -> Value {
    json!({"name": "called", "steps": [{"id": "pause", "wait": "100ms"}]})
}

/// A random workflow.
pub fn any(rng: &mut Rng, has_newest_rules: bool) -> Value {
    if has_newest_rules && rng.u32(..4) == 0 {
        return FORMS[rng.usize(..FORMS.len())].clone();
    }
    match rng.u32(..6) {
        0 => json!({"name": "chain", "steps": [task("one"), task("two"), task("three")]}),
        1 => json!({"name": "graph", "steps": [
            task("root"),
            needs(task("left"), &["root"]),
            needs(task("right"), &["root"]),
            needs(task("join"), &["left", "right"]),
        ]}),
        2 => {
            let wait = rng.u64(50..3000);
            let timed = |id: &str| {
                let mut step = task(id);
                step["config"]["wait"] = json!(wait);
                step
            };
            let pause = json!({"id": "pause", "wait": format!("{wait}ms")});
            json!({"name": "timers", "steps": [timed("before"), pause, timed("after")]})
        }
        3 => {
            json!({"name": "decision", "inputs": {"score": {"type": "number", "default": rng.f64()}}, "steps": [
                {"id": "check", "condition": "inputs.score > 0.5", "onFalse": {"goto": "report"}},
                task("deploy"),
                {"id": "report", "state": {"set": {"models.last": "${{ inputs.score }}"}}},
            ]})
        }
        4 => {
            json!({"name": "group", "concurrency": {"group": "one", "limit": 1, "onConflict": "queue"}, "steps": [
                task("alone"),
            ]})
        }
        _ => json!({"name": "each", "steps": [
            {"id": "all", "foreach": {"items": "[1, 2, 3, 4, 5]", "as": "item", "maxParallel": 2}, "action": "work",
             "with": {"item": "${{ item }}"}, "timeout": "5s", "retry": {"limit": 50, "delay": "200ms", "maxLost": 50}},
        ]}),
    }
}

/// The dependencies of the steps, which the checker cannot learn from events.
pub fn plans() -> Plans {
    [
        plan("chain", &[("two", &["one"]), ("three", &["two"])]),
        plan("graph", &[("left", &["root"]), ("right", &["root"]), ("join", &["left", "right"])]),
        plan("timers", &[("pause", &["before"]), ("after", &["pause"])]),
        plan("decision", &[("deploy", &["check"]), ("report", &["check"])]),
    ]
    .into()
}

fn plan(workflow: &str, steps: &[(&str, &[&str])]) -> (String, BTreeMap<String, StepPlan>) {
    let step = |(id, needs): &(&str, &[&str])| {
        let needs = needs.iter().map(|need| (*need).to_owned()).collect();
        ((*id).to_owned(), StepPlan { needs, ..StepPlan::default() })
    };
    (workflow.to_owned(), steps.iter().map(step).collect())
}

fn task(id: &str) -> Value {
    json!({"id": id, "action": "work", "config": {"say": id}, "timeout": "5s",
           "retry": {"limit": 50, "delay": "200ms", "backoff": 1, "maxLost": 50}})
}

fn needs(mut step: Value, others: &[&str]) -> Value {
    step["needs"] = json!(others);
    step
}
