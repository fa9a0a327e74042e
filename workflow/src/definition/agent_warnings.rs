//! Warns about settings of an agent or an approval that would fail only after a paid attempt or a decision.

use super::{
    error::Report,
    read::is_extension,
    suggest::{did_you_mean, nearest},
    template,
    tree::{Node, Value},
};
use crate::{form_data::FormSchema, text::shortened};

const CLAUDE_CODE: &str = "claude-code";
const TOOLS: [&str; 11] = [
    "Read",
    "Edit",
    "Write",
    "Bash",
    "Grep",
    "Glob",
    "WebFetch",
    "WebSearch",
    "NotebookEdit",
    "Task",
    "TodoWrite",
];
/// Other agents' names for Claude Code's tools.
const FOREIGN_TOOLS: [(&str, &str); 5] =
    [("execute", "Bash"), ("shell", "Bash"), ("terminal", "Bash"), ("search", "Grep"), ("fetch", "WebFetch")];
/// The keywords of JSON Schema, from draft 4 to 2020-12, except those that begin with `$`.
const KEYWORDS: &str = "additionalItems additionalProperties allOf anyOf const contains contentEncoding contentMediaType \
    contentSchema default definitions dependencies dependentRequired dependentSchemas deprecated description else enum \
    examples exclusiveMaximum exclusiveMinimum format id if items maxContains maxItems maxLength maxProperties maximum \
    minContains minItems minLength minProperties minimum multipleOf not oneOf pattern patternProperties prefixItems \
    properties propertyNames readOnly required then title type unevaluatedItems unevaluatedProperties uniqueItems writeOnly";
/// In characters.
const REASON_LENGTH_MAX: usize = 200;

pub(super) fn check(report: &mut Report, agent: &Node) {
    if let Some(schema) = agent.get("outputSchema") {
        check_schema(report, schema, "outputSchema");
    }
    let Some((node, provider)) = agent.get("provider").and_then(|node| Some((node, node.text()?))) else {
        return;
    };
    if provider == CLAUDE_CODE {
        agent
            .get("allowedTools")
            .into_iter()
            .for_each(|tools| tools.texts(&mut |node, rule| check_tool(report, node, rule)));
    } else if ["claude", "anthropic", "claudecode"]
        .contains(&&*provider.to_lowercase().replace(['-', '_', ' '], ""))
    {
        // A worker may define this provider.
        report.advise(node, &format!("`{provider}` is no built-in provider, did you mean `{CLAUDE_CODE}`?"));
    }
}

/// `rule` is a name, or a rule such as `Bash(npm test)`.
fn check_tool(report: &mut Report, node: &Node, rule: &str) {
    let name = rule.split('(').next().unwrap_or_default().trim();
    if TOOLS.contains(&name) {
        return;
    }
    let warning =
        |tool: &str| format!("Claude Code has no tool `{name}`, so this allows nothing: write `{tool}`");
    let foreign = FOREIGN_TOOLS.into_iter().find(|(other, _)| other.eq_ignore_ascii_case(name));
    if let Some(tool) = TOOLS.into_iter().find(|tool| tool.eq_ignore_ascii_case(name)) {
        report.warn_since_0_4(node, &warning(tool));
    } else if let Some(tool) = foreign
        .map(|(_, tool)| tool)
        .or(nearest(name, TOOLS).filter(|tool| strsim::damerau_levenshtein(tool, name) == 1))
    {
        // A later Claude Code may have this tool.
        report.advise(node, &warning(tool));
    }
}

/// Checks the JSON Schema in the field with this name.
pub(super) fn check_schema(report: &mut Report, schema: &Node, field: &str) {
    if schema.entries().is_none() {
        return;
    }
    let mut is_computed = false;
    schema.texts(&mut |_, text| is_computed |= template::has_any(text));
    match FormSchema::mistake(&schema.to_json()).filter(|_| !is_computed) {
        Some(reason) => {
            let reason = shortened(&reason, REASON_LENGTH_MAX);
            report.warn_since_0_4(schema, &format!("`{field}` is no valid JSON Schema: {reason}"));
        }
        None => check_keywords(report, schema),
    }
}

/// A validator ignores unknown keywords, so a schema such as `{ verdict: string }` accepts everything.
fn check_keywords(report: &mut Report, schema: &Node) {
    let entries = schema.entries().unwrap_or_default();
    let is_known = |key: &str| {
        key.starts_with('$') || is_extension(key) || KEYWORDS.split_whitespace().any(|known| known == key)
    };
    if let Some(entry) = entries.iter().find(|entry| !is_known(&entry.key)) {
        let key = &entry.key;
        let advice = match did_you_mean(key, KEYWORDS.split_whitespace()) {
            _ if key == "nullable" => ": write `type: [string, \"null\"]`".to_owned(),
            suggestion if suggestion.is_empty() => {
                format!(
                    ": for a field, write `type: object` and `properties: {{ {key}: {{ type: string }} }}`"
                )
            }
            suggestion => suggestion,
        };
        report.warn_since_0_4(&entry.place(), &format!("JSON Schema ignores `{key}`{advice}"));
    }
    let properties = schema.get("properties").and_then(Node::entries).unwrap_or_default();
    if let Some(Value::List(required)) = schema.get("required").map(|node| &node.value) {
        for (node, name) in required.iter().filter_map(|node| Some((node, node.text()?))) {
            if let Some(near) = nearest(name, properties.iter().map(|entry| &*entry.key))
                && properties.iter().all(|entry| entry.key != name)
            {
                report.advise(node, &format!("`{name}` is none of the `properties`, did you mean `{near}`?"));
            }
        }
    }
    properties
        .iter()
        .map(|entry| &entry.value)
        .chain(schema.get("items"))
        .for_each(|inner| check_keywords(report, inner));
}
