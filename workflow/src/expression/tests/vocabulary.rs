//! Compares the vocabulary with the evaluator and with the manual.

use orc_domain::{Failure, GitEvent, Priority};

use super::*;
use crate::{
    definition::repository::Git,
    expression::vocabulary::{FUNCTIONS, Form, NAMES, Shape, shape_of},
};

const REFERENCE: &str = include_str!("../../../../docs/reference/expressions.md");

/// The fields or values at a path, sorted.
fn described(path: &str) -> Vec<&'static str> {
    let path: Vec<String> = path.split('.').map(str::to_owned).collect();
    let mut words = match shape_of(&path) {
        Ok(Shape::Fields(fields)) => fields.iter().map(|field| field.0).collect(),
        Ok(Shape::OneOf(values)) => values.to_vec(),
        _ => Vec::new(),
    };
    words.sort_unstable();
    words
}

#[test]
fn the_evaluator_provides_exactly_the_described_fields() {
    let mut run = run();
    run.error = Some(Failure::new("CODE", "text"));
    run.steps[1].error = Some(Failure::new("CODE", "text"));
    run.origin.trigger = Some(Git::default().trigger());
    for path in ["run", "run.error", "steps.train", "steps.train.error", "git", "trigger.git"] {
        assert_eq!(
            value_in(&run, &format!("{path}.map(key, key)")),
            json!(described(path)).to_string(),
            "{path}"
        );
    }
    let event =
        json!({ "seq": 1, "rev": 1, "type": "a", "at": "2030-01-01T00:00:00.000Z", "data": {} }).to_string();
    let event: orc_api::Event = serde_json::from_str(&event).expect("an event");
    let sent = json!(event);
    assert_eq!(sent.as_object().expect("a map").len(), described("event").len());
    assert!(described("event").iter().all(|field| sent.get(*field).is_some()));
}

#[test]
fn the_closed_sets_are_those_of_the_rules() {
    use {Conclusion as C, GitEvent as G, RunStatus as R, StepStatus as S};
    let conclusions = [C::Success, C::Gated, C::Failure, C::Cancelled, C::TimedOut].map(C::name);
    let of_runs = [
        R::Queued,
        R::Running,
        R::Waiting,
        R::Paused,
        R::Cancelling,
        R::Completed,
        R::Failed,
        R::Cancelled,
        R::TimedOut,
    ];
    let of_steps = [
        S::Pending,
        S::Evaluating,
        S::Running,
        S::Waiting,
        S::Completed,
        S::Failed,
        S::Skipped,
        S::Cancelled,
        S::TimedOut,
    ];
    let events =
        [G::Push, G::PullRequest, G::Schedule, G::Manual, G::Issue(1), G::Failure, G::Review, G::Comment];
    for (path, mut values) in [
        ("run.status", of_runs.map(R::name).to_vec()),
        ("run.conclusion", conclusions.to_vec()),
        ("run.priority", Priority::ALL.map(|(_, name)| name).to_vec()),
        ("steps.a.status", of_steps.map(S::name).to_vec()),
        ("steps.a.conclusion", [&conclusions[..], &[S::Skipped.name()]].concat()),
        ("git.event", events.map(G::name).to_vec()),
    ] {
        values.sort_unstable();
        assert_eq!(described(path), values, "{path}");
    }
}

#[test]
fn each_function_works_in_its_forms_and_not_in_the_opposite_one() {
    const OPERANDS: [[&str; 2]; 7] = [
        ["'1'", "'1'"],
        ["timestamp(0)", "'UTC'"],
        ["optional.of(1)", "optional.of(1)"],
        ["optional", "1"],
        ["[1]", "'a'"],
        ["'1s'", "1"],
        ["'true'", "1"],
    ];
    let works = |name: &str, form: Form| {
        OPERANDS.iter().any(|operands| value_of(&format!("size([{}])", form.written(name, *operands))) == "1")
    };
    let mut wrong = Vec::new();
    for (names, forms) in FUNCTIONS {
        let opposites = forms.iter().map(|form| match *form {
            Form::Plain(count) => Form::Method(count - 1),
            Form::Method(count) => Form::Plain(count + 1),
        });
        for form in forms.iter().copied().chain(opposites) {
            let differing = names.iter().filter(|name| works(name, form) != forms.contains(&form));
            wrong.extend(differing.map(|name| form.written(name, ["a", "b"])));
        }
    }
    assert_eq!(wrong, [""; 0]);
}

/// Collects the words and table rows that the manual must have for a value.
fn expected_texts(path: &str, shape: Shape, texts: &mut Vec<String>) {
    match shape {
        Shape::OneOf(values) => texts.push(format!("| `{path}` | `{}` |", values.join("`, `"))),
        Shape::Each(inner) => expected_texts(&format!("{path}.ID"), *inner, texts),
        Shape::Fields(fields) if path != "trigger.git" => {
            for (name, inner) in fields {
                texts.push(format!("`{name}`"));
                expected_texts(&format!("{path}.{name}"), *inner, texts);
            }
        }
        _ => {}
    }
}

#[test]
fn the_reference_has_each_name_value_and_function() {
    let triggers = include_str!("../../../../docs/reference/triggers.md");
    let manual =
        [REFERENCE, triggers, include_str!("../../../../docs/reference/repository-file.md")].concat();
    let mut missing = Vec::new();
    for (name, shape) in NAMES {
        expected_texts(name, shape, &mut missing);
    }
    missing.retain(|text| !manual.contains(text.as_str()));
    let functions = FUNCTIONS.iter().flat_map(|(names, _)| names.iter()).map(|name| format!("{name}("));
    missing.extend(functions.filter(|call| !REFERENCE.contains(call.as_str())));
    assert_eq!(missing, [""; 0]);
}
