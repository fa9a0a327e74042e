//! Misspells each name, function and closed value in the expressions of the manual's examples.

use serde_json::Value;

use super::{compile, compiled, manual};
use crate::{
    definition::template,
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

/// Returns each misspelled expression of a stored document, and whether the compiler reports it.
fn misspellings(source: &str) -> Vec<(String, bool)> {
    let document: Value = serde_json::from_str(source).expect("a source is JSON");
    let (usual, mut found, mut results) = (compiled(source).warnings, Vec::new(), Vec::new());
    expressions(&document, "", &mut found);
    for (pointer, expression) in found {
        for at in checked_words(&expression, source) {
            let wrong = format!("{}Q{}", &expression[..=at], &expression[at + 1..]);
            let word = wrong[at..].split(|letter: char| !letter.is_alphanumeric()).next().unwrap_or_default();
            let mut changed = document.clone();
            let text = changed.pointer_mut(&pointer).expect("the text is there");
            *text = text.as_str().expect("a text").replace(&expression, &wrong).into();
            let is_reported = match compile(&changed.to_string()) {
                Ok(compiled) => {
                    compiled.warnings.len() > usual.len() || compiled.warnings.concat().contains(word)
                }
                Err(errors) => errors.0.iter().all(|error| error.line.is_some()),
            };
            results.push((format!("{pointer}: {wrong}"), is_reported));
        }
    }
    results
}

#[test]
fn each_misspelled_word_in_an_expression_of_the_manual_is_reported() {
    let mut examples = manual::examples();
    examples.push(("closed sets".to_owned(), CLOSED_SETS.to_owned()));
    let (mut count, mut misses) = (0, Vec::new());
    for (page, text) in examples {
        for (change, is_reported) in misspellings(compiled(&text).definition.source.as_str()) {
            count += 1;
            misses.extend((!is_reported).then(|| format!("{page} {change}")));
        }
    }
    assert!(misses.is_empty(), "{} of {count} are not reported:\n{}", misses.len(), misses.join("\n"));
    assert!(count >= 200, "only {count} changes");
}
