//! Misspells each name, function and closed value in the expressions of the manual's examples.

use orc_domain::ClusterConfig;
use serde_json::Value;

use super::{compile, compiled, manual};
use crate::{
    definition::{Compiler, DEPTH_MAX, error::Report, parse, template},
    expression::{self, template::outside_literals},
};

/// Has the closed sets that the manual's examples do not compare.
const CLOSED_SETS: &str = "name: W
checkout: true
triggers: {}
inputs: { stage: { enum: [test, live] } }
steps:
  - { id: a, run: x, if: git.event == 'push' && trigger.type == 'git' && inputs.stage == 'live' }
  - { id: b, run: x, if: steps.a.status == 'failed' || steps.a.conclusion == 'skipped' }
  - { id: c, run: x, matrix: { os: [linux] }, workspace: true, if: matrix.os == 'linux' }
finally: [{ run: x, if: run.conclusion == 'failure' && run.status != 'paused' && run.priority == 'LOW' }]
";
const CLOSED_ENDINGS: [&str; 7] =
    ["git.event", "trigger.type", ".status", ".conclusion", "run.priority", "inputs.stage", "matrix.os"];
const ROOTS: [&str; 13] = [
    "inputs", "steps", "run", "trigger", "env", "secrets", "git", "vars", "repeat", "matrix", "event",
    "item", "output",
];
/// The keys inside these values are free.
const FREE: [&str; 8] = ["outputs", "output", "item", "body", "data", "previous", "labels", "headers"];

/// Collects each expression with the pointer to its text.
fn expressions(value: &Value, pointer: &str, found: &mut Vec<(String, String)>) {
    let inside = |key: &str| format!("{pointer}/{}", key.replace('~', "~0").replace('/', "~1"));
    match value {
        Value::Object(fields) => {
            fields.iter().for_each(|(key, inner)| expressions(inner, &inside(key), found))
        }
        Value::Array(items) => items
            .iter()
            .enumerate()
            .for_each(|(at, inner)| expressions(inner, &inside(&at.to_string()), found)),
        Value::String(text) if template::has_any(text) => {
            found.extend(
                template::expressions(text).flatten().map(|one| (pointer.to_owned(), one.to_owned())),
            );
        }
        Value::String(text) => {
            let fields = ["/if", "/condition", "/until", "/filter", "/foreach/items", "/foreach/key"];
            let is_output = pointer.rsplit('/').nth(1) == Some("outputs") && !pointer.contains("/stop/");
            let is_bare = is_output || fields.iter().any(|field| pointer.ends_with(field));
            if is_bare && expression::check(text).is_ok() {
                found.push((pointer.to_owned(), text.clone()));
            }
        }
        Value::Null | Value::Bool(_) | Value::Number(_) => {}
    }
}

/// Returns the offset of each word that is not a free key. `source` is the whole document.
fn checked_words(expression: &str, source: &str) -> Vec<usize> {
    let mut code = vec![b' '; expression.len()];
    for (at, letter) in outside_literals(expression).filter(|(_, letter)| letter.is_ascii()) {
        code[at] = letter as u8;
    }
    let code = String::from_utf8(code).expect("only ASCII is kept");
    let (mut words, mut start) = (Vec::new(), 0);
    for chain in code.split(|letter: char| !letter.is_ascii_alphanumeric() && !"._".contains(letter)) {
        let (path, rest) =
            (chain.split('.').collect::<Vec<_>>(), expression.get(start + chain.len()..).unwrap_or_default());
        let is_variable =
            ["as", "index"].iter().any(|field| source.contains(&format!("\"{field}\":\"{}\"", path[0])));
        // The file of a repository declares each secret that it names.
        let has_free_keys = is_variable || (path[0] == "secrets" && source.contains("\"checkout\":"));
        let (mut at, mut is_free) = (start, !is_variable && !ROOTS.contains(&path[0]));
        for (index, word) in path.iter().enumerate() {
            let is_function = index + 1 == path.len() && rest.starts_with('(');
            if word.starts_with(char::is_alphabetic) && *word != "in" && (is_function || !is_free) {
                words.push(at);
            }
            is_free |= has_free_keys || FREE.contains(word);
            at += word.len() + 1;
        }
        let is_compared = rest.starts_with(" == '") || rest.starts_with(" != '");
        if is_compared && !is_free && CLOSED_ENDINGS.iter().any(|ending| chain.ends_with(ending)) {
            words.push(start + chain.len() + " == '".len());
        }
        start += chain.len() + 1;
    }
    words
}

/// Returns each misspelled expression of a stored document, and whether the compiler reports it at its position.
fn misspellings(source: &str) -> Vec<(String, bool)> {
    let document: Value = serde_json::from_str(source).expect("a source is JSON");
    assert_eq!(compiled(source).warnings, [""; 0], "{source}");
    let (mut found, mut results) = (Vec::new(), Vec::new());
    expressions(&document, "", &mut found);
    for (pointer, expression) in found {
        for at in checked_words(&expression, source) {
            let wrong = format!("{}Q{}", &expression[..=at], &expression[at + 1..]);
            let mut changed = document.clone();
            let text = changed.pointer_mut(&pointer).expect("the text is there");
            *text = text.as_str().expect("a text").replace(&expression, &wrong).into();
            let changed = changed.to_string();
            let reported = compile(&changed).map_or_else(|errors| errors.0, |valid| valid.located_warnings);
            let position = position_of(&changed, &pointer);
            let is_reported = reported
                .iter()
                .any(|one| one.pointer == pointer && one.line.zip(one.column) == Some(position));
            results.push((format!("{pointer}: {wrong}"), is_reported));
        }
    }
    results
}

/// The line and column of a text in a document.
fn position_of(document: &str, pointer: &str) -> (u32, u32) {
    let root = parse(document, DEPTH_MAX, &mut Report::default()).expect("the document is JSON");
    let mut position = None;
    root.texts(&mut |node, _| {
        if &*node.pointer == pointer {
            position = node.at;
        }
    });
    position.map(|at| (at.line, at.column)).expect("the text has a position")
}

#[test]
fn each_misspelled_word_in_an_expression_of_the_manual_is_reported_at_its_position() {
    let config = ClusterConfig::default();
    let mut workflows = vec![("closed sets".to_owned(), compiled(CLOSED_SETS))];
    for example in manual::examples() {
        let workflow = example.compile(&Compiler::new(&config), &example.text).expect(&example.page);
        workflows.push((example.page, workflow));
    }
    let (mut count, mut misses) = (0, Vec::new());
    for (page, workflow) in workflows {
        for (change, is_reported) in misspellings(workflow.definition.source.as_str()) {
            count += 1;
            misses.extend((!is_reported).then(|| format!("{page} {change}")));
        }
    }
    assert!(misses.is_empty(), "{} of {count} are not reported:\n{}", misses.len(), misses.join("\n"));
    assert!(count >= 200, "only {count} changes");
}
