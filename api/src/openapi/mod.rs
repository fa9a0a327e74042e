//! Writes the OpenAPI document and the pages of the API reference from the types of this crate.
//!
//! All of this is test code, so that no program compiles the schemas. `openapi.json` is committed, and the
//! gateway embeds it. `ORC_WRITE_DOCS=1 cargo test -p orc-api` rewrites the document and the pages.

mod document;
mod manual;
mod operation;
mod operations;
mod pages;
mod parameters;
mod scalars;
mod schemas;

use std::{
    collections::BTreeSet,
    path::{Path, PathBuf},
};

pub use scalars::*;
use serde_json::Value;

fn repository() -> PathBuf {
    Path::new(env!("CARGO_MANIFEST_DIR")).join("..")
}

#[test]
fn the_document_and_its_pages_are_current() {
    let document = document::build();
    let mut files = vec![("api/openapi.json".to_owned(), pretty(&document, "") + "\n")];
    files.extend(pages::all(&document).into_iter().map(|(name, text)| (format!("docs/api/{name}.md"), text)));
    for (path, text) in files {
        let file = repository().join(&path);
        let is_current = std::fs::read_to_string(&file).is_ok_and(|stored| stored == text);
        if !is_current && std::env::var_os("ORC_WRITE_DOCS").is_some() {
            std::fs::write(file, text).expect("the file can be written");
        } else {
            assert!(is_current, "{path} is out of date: run ORC_WRITE_DOCS=1 cargo test -p orc-api");
        }
    }
}

/// Indents JSON, but keeps each short object or list on one line.
fn pretty(value: &Value, indent: &str) -> String {
    let (compact, inner) = (value.to_string(), format!("{indent}  "));
    let field =
        |(name, field): (&String, &Value)| format!("{}: {}", Value::from(&**name), pretty(field, &inner));
    let (open, lines, close): (_, Vec<_>, _) = match value {
        Value::Object(fields) if compact.len() > 100 => ('{', fields.iter().map(field).collect(), '}'),
        Value::Array(items) if compact.len() > 100 => {
            ('[', items.iter().map(|item| pretty(item, &inner)).collect(), ']')
        }
        _ => return compact,
    };
    format!("{open}\n{inner}{}\n{indent}{close}", lines.join(&format!(",\n{inner}")))
}

#[test]
fn the_document_has_every_route() {
    let document = document::build();
    for endpoint in crate::paths::ENDPOINTS {
        let operation = &document["paths"][endpoint.path.replace("{*", "{")][endpoint.method.to_lowercase()];
        assert!(operation.is_object(), "describe this route in api/src/openapi/operations: {endpoint:?}");
    }
}

#[test]
fn the_document_has_every_error_code() {
    let document = document::build();
    let responses = &document["components"]["responses"];
    for code in crate::codes::ALL {
        let status = crate::codes::status(code).expect("the code is in the list");
        let content = &responses[document::error_name(status)]["content"][crate::headers::PROBLEM_JSON];
        let codes = content["schema"]["x-codes"].as_array();
        assert!(codes.is_some_and(|codes| codes.contains(&(*code).into())), "{status} lacks {code}");
    }
}

/// A type that no operation uses has no schema, so this test reads the fields from the source code.
#[test]
fn the_document_has_every_field() {
    // These files describe messages on WebSockets, parts of workflow files, and the outputs and files of steps.
    let not_http = ["calls.rs", "change.rs", "container.rs", "session.rs"];
    let mut documented = Vec::new();
    collect_field_sets(&document::build(), &mut documented);
    let (mut checked, mut missing) = (0, Vec::new());
    for entry in std::fs::read_dir(repository().join("api/src")).expect("the source is there") {
        let path = entry.expect("the folder can be read").path();
        if path.is_dir() || not_http.iter().any(|name| path.ends_with(name)) {
            continue;
        }
        for (name, fields) in serialized_structs(&std::fs::read_to_string(path).expect("the file is text")) {
            checked += 1;
            if !documented.iter().any(|known| known.is_superset(&fields)) {
                missing.push(name);
            }
        }
    }
    assert!(checked > 150, "only {checked} types were found");
    assert_eq!(missing, [""; 0], "no body or query of the document has all fields of these types");
}

/// Collects the names of the properties of each object, and of the parameters of each operation.
fn collect_field_sets(value: &Value, sets: &mut Vec<BTreeSet<String>>) {
    if let Some(properties) = value["properties"].as_object() {
        sets.push(properties.keys().cloned().collect());
    }
    if let Some(parameters) = value["parameters"].as_array() {
        sets.push(parameters.iter().filter_map(|one| one["name"].as_str()).map(str::to_owned).collect());
    }
    value.as_object().into_iter().flatten().for_each(|(_, inner)| collect_field_sets(inner, sets));
}

/// The public structs of a source file that serde reads or writes, each with the JSON names of its fields.
fn serialized_structs(source: &str) -> Vec<(String, BTreeSet<String>)> {
    let parse = |item: &str| {
        let (attributes, rest) = item.split_once("\npub struct ")?;
        let (name, body) = rest.split_once(" {\n")?;
        attributes.contains("erialize").then(|| (name.to_owned(), json_names(body)))
    };
    source.split("\n\n").filter_map(parse).collect()
}

fn json_names(struct_body: &str) -> BTreeSet<String> {
    let name = |field: &str| {
        let (attributes, rest) = field.split_once("    pub ")?;
        match attributes.split_once("rename = \"") {
            _ if attributes.contains("#[serde(flatten)]") || attributes.contains("schemars(skip)") => None,
            Some((_, renamed)) => renamed.split('"').next().map(str::to_owned),
            None => rest.split(':').next().map(camel_case),
        }
    };
    struct_body.split(",\n    ///").filter_map(name).collect()
}

fn camel_case(snake_case: &str) -> String {
    let mut words = snake_case.split('_');
    let first = words.next().unwrap_or_default().to_owned();
    words.fold(first, |name, word| name + &word[..1].to_uppercase() + &word[1..])
}
