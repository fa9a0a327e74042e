//! Reads `artifacts`, `reports` and `files`, and tracks which steps make which artifacts.
//!
//! A reference to an artifact is part of its step's output. The function `findArtifacts` finds it there, also
//! in the nested outputs of blocks and items.

use std::collections::BTreeMap;

use orc_domain::Text;
use serde_json::{Map, Value as JsonValue, json};

use super::{
    error::code,
    read::Reader,
    step::Draft,
    template,
    tree::{Node, Value},
};
use crate::expression::EXPRESSION_BYTES_MAX;

/// The maximum number of artifacts that one step declares.
const ARTIFACTS_MAX: usize = 32;
/// The maximum length of `files`, and of a list of paths.
const LIST_MAX: usize = 100;

/// For each name of an artifact, the steps of one list whose outputs contain it.
pub(super) type Makers = BTreeMap<String, Vec<String>>;

/// An entry of `files` in the form `STEP.NAME`. It is resolved once the order of the steps is known.
#[derive(Clone)]
pub(super) struct Wanted {
    /// The position in `files`.
    pub(super) index: usize,
    pub(super) node: Node,
    pub(super) step: String,
    pub(super) name: String,
}

pub(super) fn read(reader: &mut Reader<'_>, node: &Node) -> JsonValue {
    let mut artifacts = Map::new();
    for entry in reader.named_entries(node, "`artifacts`", ARTIFACTS_MAX) {
        if entry.key == "retention-days" && matches!(entry.value.value, Value::Number(_)) {
            reader.unknown_field(entry, &[]);
            continue;
        }
        reader.check_short_name(&entry.place(), &entry.key, "an artifact");
        if super::template::has_any(&entry.key) {
            reader
                .report
                .hint("use one fixed name: `files: [STEP.NAME]` gets the files of all items of a matrix");
        }
        let given = reader.short_form(&entry.value, "an artifact", &["paths", "optional", "when"]);
        let when = reader.choice(&entry.value, "when", [("success", "success"), ("always", "always")]);
        let artifact = json!({
            "paths": given.map(|given| paths(reader, given)),
            "optional": reader.boolean(&entry.value, "optional").unwrap_or(false),
            "when": when.unwrap_or("success"),
        });
        artifacts.insert(entry.key.clone(), artifact);
    }
    JsonValue::Object(artifacts)
}

/// Warns about valid `artifacts` of a step that store something other than their author expects.
pub(super) fn check_habits(reader: &mut Reader<'_>, step: &Node) {
    let Some(node) = step.get("artifacts") else { return };
    if node.get("name").is_some() && node.get("path").or(node.get("paths")).is_some() {
        let warning =
            "each key here names an artifact, so `name` is one of its own: write `artifacts: { NAME: PATH }`";
        reader.report.advise(node, warning);
    }
    let settings = ["expire_in", "retention-days", "when", "paths"];
    if let Some((name, given)) =
        settings.iter().find_map(|name| Some((name, node.get(name)?))).filter(|_| node.get("name").is_none())
    {
        let warning = format!(
            "each key here names an artifact, so `{name}` is one of its own: write `artifacts: {{ NAME: PATH }}`"
        );
        reader.report.advise(given, &warning);
    }
    if let Some(given) = node.get("if-no-files-found") {
        let warning = "this declares an artifact named `if-no-files-found`: remove it, and write \
                       `NAME: { paths: PATH, optional: true }` if the files may be missing";
        reader.report.warn_since_0_4(given, warning);
    }
    let Some(report) = step.get("reports").and_then(|reports| reports.get("junit")?.text()) else { return };
    for entry in node.entries().unwrap_or_default() {
        let given = &entry.value;
        if given.get("paths").unwrap_or(given).text() == Some(report) && given.get("when").is_none() {
            let warning =
                "this report is not stored when a test fails: write `{ paths: PATH, when: always }`";
            reader.report.advise(given, warning);
        }
    }
}

pub(super) fn reports(reader: &mut Reader<'_>, node: &Node) -> Option<JsonValue> {
    if !reader.fields(node, "`reports`", &["junit"], &[]) {
        reader.report.hint("write `reports: { junit: junit.xml }`");
        return None;
    }
    let junit = reader.required(node, "junit", "`reports`")?;
    Some(json!({ "junit": paths(reader, junit) }))
}

pub(super) fn files(reader: &mut Reader<'_>, node: &Node, wanted: &mut Vec<Wanted>) -> JsonValue {
    let mut files = Vec::new();
    for item in items(reader, node, "`files`", LIST_MAX) {
        let Some(from) = reader.short_form(item, "an entry of `files`", &["from", "path"]) else { continue };
        let Some(text) = reader.templated_text(from, "`from`").map(str::trim) else { continue };
        let expression = template::unwrap_whole(text);
        match (expression, text.split('.').collect::<Vec<_>>().as_slice()) {
            (Some(_), _) => {}
            (None, [step, name]) if !template::has_any(text) => {
                let (step, name) = ((*step).to_owned(), (*name).to_owned());
                wanted.push(Wanted { index: files.len(), node: from.place(), step, name });
            }
            (None, _) => {
                reader.report.at(from, code::BAD_VALUE, format!("`{text}` names no artifact"));
                reader
                    .report
                    .hint("write STEP.NAME, such as build.dist, or one `${{ }}` that yields artifacts");
            }
        }
        let mut file = json!({ "from": text, "name": expression.unwrap_or(text) });
        if let Some(folder) = item.get("path") {
            file["path"] = json!(path(reader, folder));
        }
        files.push(file);
    }
    JsonValue::Array(files)
}

/// Returns the items of a list. Any other value counts as a list with one item.
pub(super) fn items<'n>(reader: &mut Reader<'_>, node: &'n Node, what: &str, count_max: usize) -> &'n [Node] {
    let Value::List(items) = &node.value else { return std::slice::from_ref(node) };
    if items.len() > count_max {
        reader.report.at(node, code::LIMIT, format!("{what} has more than {count_max} entries"));
    }
    &items[..items.len().min(count_max)]
}

fn paths<'n>(reader: &mut Reader<'_>, node: &'n Node) -> Vec<&'n str> {
    let mut paths = Vec::new();
    for item in path_items(reader, node) {
        for line in path(reader, item).map(|text| lines(reader, text)).unwrap_or_default() {
            warn_of_variable(reader, item, line);
            paths.push(line);
        }
    }
    paths
}

pub(super) fn path_items<'n>(reader: &mut Reader<'_>, node: &'n Node) -> &'n [Node] {
    let given = items(reader, node, "`paths`", LIST_MAX);
    if given.iter().all(|item| item.text().is_some_and(|text| text.starts_with('!'))) {
        reader.report.at(node, code::BAD_VALUE, "these paths select nothing: add one such as `dist/**`");
    }
    given
}

/// Splits the text of `paths: |` into its paths. A text stays whole if one of its expressions spans lines.
pub(super) fn lines<'t>(reader: &mut Reader<'_>, text: &'t str) -> Vec<&'t str> {
    let is_complete = |line: &str| crate::expression::check_templates(&line.into()).is_ok();
    if !text.contains('\n') || !text.lines().all(is_complete) {
        return vec![text];
    }
    reader.revisions.insert("each line is a path");
    text.lines().map(str::trim).filter(|line| !line.is_empty()).collect()
}

pub(super) fn warn_of_variable(reader: &mut Reader<'_>, node: &Node, path: &str) {
    let path = path.trim_start_matches('!');
    if path.starts_with('/') || (path.starts_with('$') && !path.starts_with("${{")) {
        let warning = "a path that begins with `/` or a shell variable selects nothing: write a relative path, \
                       or use `${{ }}`";
        reader.report.warn_once(node, warning);
    }
}

/// Reads a path. The worker checks it again after its expressions are evaluated.
fn path<'n>(reader: &mut Reader<'_>, node: &'n Node) -> Option<&'n str> {
    let text = reader.templated_text(node, "a path")?;
    let path = text.trim_start_matches('!');
    if path.starts_with('/') || path.starts_with("~/") || path.split('/').any(|part| part == "..") {
        reader.report.at(node, code::BAD_VALUE, format!("`{text}` is outside the step's folder"));
        reader.report.hint("write a relative path without `..`, and let the script keep its files there");
    }
    Some(text)
}

pub(super) fn makers(drafts: &[Draft<'_>]) -> Makers {
    let mut makers = Makers::new();
    for (name, steps) in drafts.iter().flat_map(Draft::artifacts) {
        makers.entry(name).or_default().extend(steps);
    }
    makers
}

/// Returns the expression for all artifacts of this name in the outputs of these steps.
pub(super) fn find(name: &str, steps: &[String]) -> String {
    let outputs: Vec<String> = steps.iter().map(|id| format!("steps.{id}.outputs")).collect();
    format!("findArtifacts([{}], '{name}')", outputs.join(", "))
}

/// Returns the expression for a map from each name to its artifacts.
pub(super) fn map_of(makers: &Makers, find: impl Fn(&str, &[String]) -> String) -> String {
    let entries: Vec<_> =
        makers.iter().map(|(name, steps)| format!("'{name}': {}", find(name, steps))).collect();
    format!("{{{}}}", entries.join(", "))
}

/// Adds `artifacts` to declared outputs, which would otherwise hide the references from later steps.
pub(super) fn keep(
    reader: &mut Reader<'_>,
    parent: &Node,
    outputs: &mut Vec<(Text, Text)>,
    expression: &str,
) {
    let Some(node) = parent.get("outputs").filter(|_| !outputs.is_empty()) else { return };
    if let Some(taken) = node.get("artifacts") {
        let message = "the output `artifacts` holds the artifacts that are made here: choose another name";
        reader.report.at(taken, code::CONFLICT, message);
    }
    check_length(reader, node, expression);
    outputs.push((Text::from("artifacts"), Text::from(expression)));
}

pub(super) fn check_length(reader: &mut Reader<'_>, node: &Node, expression: &str) {
    if expression.len() > EXPRESSION_BYTES_MAX {
        reader.report.at(node, code::LIMIT, "too many artifacts are collected here");
        reader.report.hint("use fewer names, or put the steps that make them into one block");
    }
}
