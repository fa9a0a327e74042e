//! Reads `tools`, the versions of toolchains that scripts and agents get without a container.

use std::collections::BTreeMap;

use orc_domain::{Rules, Text};
use orc_internal::toolchains::{self, Tool, VERSION_RULE};
use serde_json::Value as JsonValue;

use super::{
    error::code,
    file_cache::keeps_files,
    inherit::Defaults,
    read::{Reader, is_extension},
    size::stored_bytes,
    suggest::did_you_mean,
    template,
    tree::{Node, Value},
};

/// The version of each tool, which may be a template.
pub(super) type Tools = BTreeMap<&'static str, Text>;

/// Applies the `tools` of a workflow, template or step to the inherited ones.
pub(super) fn read(reader: &mut Reader<'_>, parent: &Node, tools: &mut Tools) {
    let Some(node) = parent.get("tools") else { return };
    reader.uses_pipeline_forms = true;
    reader.require_rules(node, "`tools`", Rules::V6);
    if node.value == Value::Bool(false) {
        tools.clear();
        return;
    }
    let Some(entries) = node.entries() else {
        reader.wrong_type(node, "`tools`", "false or a map such as `{ node: 22 }`");
        return;
    };
    for entry in entries.iter().filter(|entry| !is_extension(&entry.key)) {
        let Some(name) = Tool::of_name(&entry.key).map(Tool::name) else {
            let names = Tool::ALL.map(Tool::name);
            let suggestion = did_you_mean(entry.key.trim_end_matches("-version"), names);
            let message = format!("unknown tool `{}`{suggestion}", entry.key);
            reader.report.at_key(entry, code::UNKNOWN_FIELD, message);
            reader.report.hint(format!("the tools are {}; for others, use an `image`", names.join(", ")));
            continue;
        };
        if entry.value.value == Value::Bool(false) {
            tools.remove(name);
        } else if let Some(version) = version(reader, &entry.value, name) {
            tools.insert(name, Text::from(version));
        }
    }
}

/// Normalization has already turned a number such as `3.10` into text.
fn version(reader: &mut Reader<'_>, node: &Node, name: &str) -> Option<String> {
    let text = match &node.value {
        Value::Number(number) => number.to_string(),
        Value::Text(text) => text.clone(),
        Value::Null | Value::Bool(_) | Value::List(_) | Value::Map(_) => {
            reader.wrong_type(node, &format!("`tools.{name}`"), "one version or false");
            reader.report.hint("for several versions, use a `matrix`");
            return None;
        }
    };
    if template::has_any(&text) {
        reader.templates(node);
    } else if toolchains::version(&text).is_none() {
        reader.report.at(node, code::BAD_VALUE, format!("`{text}` is not a version of {name}"));
        reader.report.hint(VERSION_RULE);
    }
    Some(text)
}

/// Returns the `tools` field of the setup of a script or an agent.
pub(super) fn of_task(
    reader: &mut Reader<'_>,
    step: &Node,
    own: &Defaults<'_>,
    has_image: bool,
) -> Option<JsonValue> {
    if own.tools.is_empty() {
        return None;
    }
    if has_image {
        let message =
            "this step has both `tools` and an `image`, but a container has only its image's programs";
        reader.report.at(step.get("tools").or(step.get("image")).unwrap_or(step), code::CONFLICT, message);
        reader.report.hint("set `tools: false` or `image: false` on the step or its block");
    }
    let is_open = |version: &Text| !template::has_any(version) && !toolchains::is_exact(version);
    if let Some(cache) = step.get("cache").filter(|cache| !keeps_files(cache))
        && let Some((name, version)) = own.tools.iter().find(|(_, version)| is_open(version))
    {
        let warning = format!(
            "this output is not cached, because a new release can match {name} {version}: give `tools` a version with \
             three numbers"
        );
        reader.report.warn_since_0_4(cache, &warning);
    }
    let tools: JsonValue = own.tools.iter().map(|(name, version)| (*name, version.to_string())).collect();
    reader.growth.add("tools", stored_bytes(&tools));
    Some(tools)
}
