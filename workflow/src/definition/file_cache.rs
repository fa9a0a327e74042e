//! Reads the caches of a step that keep files.

use orc_api::abilities;
use orc_domain::{Labels, Text};
use serde_json::{Value as JsonValue, json};

use super::{
    artifacts::{items, lines, path_items, warn_of_variable},
    error::code,
    read::Reader,
    template,
    tree::{Node, Value},
};

const CACHES_MAX: usize = 8;
const RESTORE_KEYS_MAX: usize = 10;
/// The folders whose content a project's lock file determines, each with the usual name of that file.
const INSTALLED: [(&str, &str); 2] = [("node_modules", "package-lock.json"), (".venv", "requirements.txt")];
/// The fields of `cache` that need `paths`.
pub(super) const FILE_FIELDS: [&str; 4] = ["keyFiles", "relocatable", "restoreKeys", "when"];

/// Whether a step's `cache` keeps files instead of the output.
pub(super) fn keeps_files(cache: &Node) -> bool {
    cache.get("paths").is_some() || matches!(cache.value, Value::List(_))
}

pub(super) fn check_fields(reader: &mut Reader<'_>, cache: &Node) -> bool {
    reader.fields(cache, "`cache`", &[&["key", "maxAge", "paths"][..], &FILE_FIELDS].concat(), &[])
}

/// Adds a label to `labels` if a worker of release 0.1.0 would misread the result.
pub(super) fn read(
    reader: &mut Reader<'_>,
    node: &Node,
    matrices: &[Text],
    labels: &mut Labels,
) -> JsonValue {
    let given = items(reader, node, "`cache`", CACHES_MAX);
    let mut caches: Vec<JsonValue> = given.iter().filter_map(|cache| read_one(reader, cache)).collect();
    for cache in caches.iter_mut().filter(|_| !matrices.is_empty()) {
        cache["matrix"] = json!(matrices);
    }
    if caches.len() != 1 || !matrices.is_empty() || needs_current_worker(&caches[0]) {
        labels.extend([abilities::CACHE.pair()]);
    }
    if caches.len() == 1 { caches.remove(0) } else { caches.into() }
}

fn needs_current_worker(cache: &JsonValue) -> bool {
    let mut paths = cache["paths"].as_array().into_iter().flatten().filter_map(JsonValue::as_str);
    let is_outside =
        |path: &str| ["~/", "../"].iter().any(|base| path.trim_start_matches('!').starts_with(base));
    cache.get("keyFiles").is_some() || cache["when"] == "always" || paths.any(is_outside)
}

fn read_one(reader: &mut Reader<'_>, node: &Node) -> Option<JsonValue> {
    if !check_fields(reader, node) {
        return None;
    }
    if let Some(age) = node.get("maxAge") {
        reader.report.at(age, code::CONFLICT, "`maxAge` applies to a cached output, not to `paths`");
        reader.report.hint("change the `key` to begin a new cache");
    }
    let key_files = node.get("keyFiles");
    let key = if key_files.is_some() { node.get("key") } else { reader.required(node, "key", "`cache`") };
    let key = key.and_then(|key| reader.templated_text(key, "`key`"));
    let others = node.get("restoreKeys").map(|keys| items(reader, keys, "`restoreKeys`", RESTORE_KEYS_MAX));
    let others: Vec<_> =
        others.into_iter().flatten().map(|key| reader.templated_text(key, "a key")).collect();
    let kept = reader.required(node, "paths", "a cache in a list")?;
    let mut cache = json!({ "key": key, "restoreKeys": others, "paths": paths(reader, kept) });
    if let Some(key_files) = key_files {
        cache["keyFiles"] = paths(reader, key_files).into();
    } else if key.is_some_and(|key| !template::has_any(key)) {
        warn_of_fixed_key(reader, node, &cache["paths"]);
    }
    if let Some(relocatable) = reader.boolean(node, "relocatable") {
        cache["relocatable"] = relocatable.into();
    }
    if let Some(when) = reader.choice(node, "when", [("success", "success"), ("always", "always")]) {
        cache["when"] = when.into();
    }
    Some(cache)
}

fn warn_of_fixed_key(reader: &mut Reader<'_>, cache: &Node, paths: &JsonValue) {
    let names = || paths.as_array().into_iter().flatten().filter_map(JsonValue::as_str);
    let is_kept = |folder: &str| names().any(|path| path.trim_end_matches('/').ends_with(folder));
    if let Some((folder, lock)) = INSTALLED.into_iter().find(|(folder, _)| is_kept(folder)) {
        let warning = format!(
            "a fixed `key` restores the old `{folder}` after its dependencies change: add `keyFiles: [{lock}]`"
        );
        reader.report.advise(cache, &warning);
    }
}

fn paths(reader: &mut Reader<'_>, node: &Node) -> Vec<String> {
    let mut paths = Vec::new();
    for item in path_items(reader, node) {
        let Some(text) = reader.templated_text(item, "a path") else { continue };
        let inside = text.trim_start_matches('!').trim_start_matches("../");
        if inside.starts_with('/') || (!text.contains('\n') && inside.split('/').any(|part| part == "..")) {
            reader.report.at(item, code::BAD_VALUE, format!("`{text}` is outside the step's folder"));
            reader.report.hint("write a relative path, which may begin with `~/` or `../`");
        }
        for line in lines(reader, text) {
            let path = with_tilde(line);
            if path != line {
                reader.revisions.insert("caches expand $HOME");
            }
            warn_of_variable(reader, item, &path);
            paths.push(path);
        }
    }
    paths
}

fn with_tilde(pattern: &str) -> String {
    let (sign, path) = pattern.split_at(usize::from(pattern.starts_with('!')));
    let in_home = ["$HOME/", "${HOME}/"].iter().find_map(|home| path.strip_prefix(home));
    in_home.map_or_else(|| pattern.to_owned(), |rest| format!("{sign}~/{rest}"))
}
