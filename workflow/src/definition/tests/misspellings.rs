//! Misspells each key and each closed value in the examples of the manual. Every change must be reported at its
//! position.

use std::{cell::RefCell, collections::BTreeMap};

use orc_domain::ClusterConfig;

use super::manual::examples;
use crate::definition::{
    Compiler, DEPTH_MAX, check_expression,
    error::Report,
    parse,
    tree::{Node, Position, Value},
};

/// The author chooses all keys inside these fields.
const DATA: [&str; 17] = [
    "env",
    "labels",
    "vars",
    "outputs",
    "headers",
    "matrix",
    "body",
    "payload",
    "data",
    "form",
    "subject",
    "outputSchema",
    "set",
    "snapshot",
    "items",
    "default",
    "tools",
];
/// The author names the entries of these fields, but each entry has fixed fields.
const NAMED: [&str; 5] = ["templates", "artifacts", "services", "mcpServers", "calls"];
/// The values of these fields come from a closed set, or name a part of the file.
const CLOSED: [&str; 15] = [
    "mode",
    "onFalse",
    "onTimeout",
    "onConflict",
    "onExceeded",
    "overlap",
    "join",
    "since",
    "when",
    "method",
    "priority",
    "timezone",
    "needs",
    "goto",
    "files",
];

/// The words to misspell, by line and column.
type Words = BTreeMap<(u32, u32), String>;

fn add(words: &mut Words, at: Option<Position>, word: &str) {
    words.extend(at.map(|at| ((at.line, at.column), word.to_owned())));
}

/// Collects the words of a value. `field` is the name of the value, or of its list.
fn collect(node: &Node, field: &str, words: &mut Words) {
    if let Value::List(items) = &node.value {
        items.iter().for_each(|item| collect(item, field, words));
    }
    let text_of = |key: &str| node.get(key).and_then(Node::text).unwrap_or_default();
    let is_built_in = text_of("action").starts_with("repo.");
    for entry in node.entries().unwrap_or_default().iter().filter(|entry| !entry.key.starts_with("x-")) {
        let (key, value) = (entry.key.as_str(), &entry.value);
        add(words, entry.key_at, key);
        let is_closed = match key {
            "type" => !["emit", "message", "event"].contains(&field),
            "as" => field == "stop",
            "on" => field == "workflow",
            "action" => is_built_in,
            _ => CLOSED.contains(&key),
        };
        if is_closed && value.entries().is_none() {
            value.texts(&mut |node, text| add(words, node.at, text));
        }
        let inner = value.entries().unwrap_or_default();
        match key {
            "with" | "config" if is_built_in || node.get("uses").is_some() => {
                inner.iter().for_each(|argument| add(words, argument.key_at, &argument.key));
            }
            "inputs" if node.get("steps").is_some() => {
                for input in inner {
                    add(words, input.value.at, input.value.text().unwrap_or_default());
                    collect(&input.value, key, words);
                }
            }
            "with" | "config" | "inputs" => {}
            _ if DATA.contains(&key) => {}
            _ if NAMED.contains(&key) => inner.iter().for_each(|named| collect(&named.value, key, words)),
            _ => collect(value, key, words),
        }
    }
}

/// Inserts a `q` after the first letter. Returns `None` for a word that is quoted or computed.
fn misspell(text: &str, (line, column): (u32, u32), word: &str) -> Option<String> {
    let start: usize = text.split_inclusive('\n').take(line as usize - 1).map(str::len).sum();
    let at = start + text[start..].char_indices().nth(column as usize - 1)?.0;
    let is_plain =
        word.starts_with(|first: char| first.is_ascii_alphabetic()) && text[at..].starts_with(word);
    is_plain.then(|| format!("{}q{}", &text[..=at], &text[at + 1..]))
}

#[test]
fn the_examples_of_the_manual_have_no_warning() {
    let config = ClusterConfig::default();
    let mut found = Vec::new();
    for example in examples() {
        let (page, text) = (&example.page, &example.text);
        let name = format!("{page} ({})", text.lines().next().unwrap_or_default());
        match example.compile(&Compiler::new(&config), text) {
            Ok(compiled) => {
                found.extend(compiled.located_warnings.iter().map(|one| one.render_as_warning(&name)))
            }
            Err(errors) => found.push(errors.render(&name)),
        }
    }
    assert!(found.is_empty(), "{}", found.join("\n"));
}

#[test]
fn each_misspelled_key_and_closed_value_is_reported_at_its_position() {
    // Parsing the same expressions again would take most of the time.
    let parsed = RefCell::new(BTreeMap::new());
    let check = |text: &str| {
        parsed.borrow_mut().entry(text.to_owned()).or_insert_with(|| check_expression(text)).clone()
    };
    let config = ClusterConfig::default();
    let compiler = Compiler { check_expression: &check, ..Compiler::new(&config) };
    let (mut count, mut missed) = (0, Vec::new());
    for example in examples() {
        let (page, text) = (&example.page, example.text.clone());
        let root = parse(&text, DEPTH_MAX, &mut Report::default()).expect(page);
        let mut words = Words::new();
        collect(&root, "", &mut words);
        // A strict file reports its warnings beside its other errors.
        let text = if root.get("strict").is_some() { text } else { format!("{text}strict: true\n") };
        for (at, word) in words {
            let Some(changed) = misspell(&text, at, &word) else { continue };
            count += 1;
            let found = example
                .compile(&compiler, &changed)
                .map_or_else(|errors| errors.0, |valid| valid.located_warnings);
            if !found.iter().any(|one| one.file.is_none() && one.line.zip(one.column) == Some(at)) {
                let (name, first) =
                    (text.lines().next().unwrap_or_default(), found.first().map(ToString::to_string));
                missed.push(format!("{page} ({name}) {}:{} `{word}`: {first:?}", at.0, at.1));
            }
        }
    }
    assert!(missed.is_empty(), "{} of {count} changes were missed:\n{}", missed.len(), missed.join("\n"));
    assert!(count >= 1_000, "only {count} changes");
}
