//! Normalizes a document. This converts unquoted values to strings where needed, replaces Windows line
//! endings, and generates names for unnamed steps. Definitions are stored and compared in normalized form.

use std::collections::BTreeSet;

use super::{
    fields::has_step_content,
    matrix,
    step::slug,
    template,
    tree::{Entry, Node, Value},
};

/// The top-level fields that contain steps, each with its prefix for generated step ids. The `handlers`
/// module generates the ids of handler steps.
const LISTS: [(&str, &str); 4] =
    [("steps", "step"), ("onFailure", "on_failure"), ("onCancel", "on_cancel"), ("finally", "finally")];
/// Built-in actions whose config contains text fields.
const BUILT_IN: [&str; 2] = ["run", "http"];
/// The fields whose values reach other programs as JSON.
const PAYLOADS: [&str; 8] = ["inputs", "outputs", "with", "config", "body", "payload", "data", "set"];

pub(super) fn normalize(root: &mut Node) {
    super::repository::normalize(root);
    if let Some(release) = root.get_mut("strict").filter(|node| matches!(node.value, Value::Number(_))) {
        as_written(release);
    }
    let templates = root.get("templates").cloned();
    let is_of_repository = root.get("checkout").is_some();
    normalize_piece(root, templates.as_ref(), is_of_repository);
    for template in root.get_mut("templates").map(Node::entries_mut).unwrap_or_default() {
        normalize_piece(&mut template.value, templates.as_ref(), is_of_repository);
    }
}

/// Normalizes a workflow or a template.
fn normalize_piece(root: &mut Node, templates: Option<&Node>, is_of_repository: bool) {
    texts(root, &["env", "labels", "tools"]);
    if let Some(defaults) = root.get_mut("defaults") {
        texts(defaults, &["env", "labels"]);
    }
    if let Some(Value::Map(inputs)) = root.get_mut("inputs").map(|inputs| &mut inputs.value) {
        inputs.iter_mut().for_each(|input| normalize_string_input(&mut input.value));
    }
    let mut taken = BTreeSet::new();
    each_step(root, &mut |step, position| {
        normalize_step_texts(step);
        normalize_items(step, templates);
        if let Some(matrix) = step.get_mut(matrix::NAME) {
            matrix::normalize(matrix);
        }
        normalize_passed_texts(step, templates);
        taken.insert(chosen_id(step, position));
    });
    each_step(root, &mut |step, position| {
        if position.needs_name
            && step.get("id").is_none()
            && step.get("name").is_none()
            && has_step_content(step)
        {
            // The names in a stored workflow are part of its version, so they keep their numbers.
            let script = step.get("run").and_then(Node::text).filter(|_| is_of_repository);
            let title = script.and_then(super::script::title);
            name_step(step, position, title, &mut taken);
        }
    });
}

/// Preserves the original spelling of values such as `3.10`. `fields` lists the maps in `parent` to process.
fn texts(parent: &mut Node, fields: &[&str]) {
    for field in fields {
        if let Some(Value::Map(entries)) = parent.get_mut(field).map(|map| &mut map.value) {
            entries.iter_mut().for_each(|entry| as_written(&mut entry.value));
        }
    }
}

/// Converts an unquoted value to a string if parsing would change its spelling, as with `3.10`, `007` or
/// `1e3`.
fn as_written(node: &mut Node) {
    let Some(written) = &node.written else { return };
    let formatted = match &node.value {
        Value::Number(number) => number.to_string(),
        Value::Bool(on) => on.to_string(),
        Value::Null | Value::Text(_) | Value::List(_) | Value::Map(_) => return,
    };
    if **written != *formatted {
        node.value = Value::Text(written.to_string());
    }
}

/// If an input has type `string`, converts its default and its choices to strings.
fn normalize_string_input(input: &mut Node) {
    if input.get("type").and_then(Node::text) != Some("string") {
        return;
    }
    let text = |node: &mut Node| {
        if let (Value::Number(_) | Value::Bool(_), Some(written)) = (&node.value, &node.written) {
            node.value = Value::Text(written.to_string());
        }
    };
    if let Some(default) = input.get_mut("default") {
        text(default);
    }
    if let Some(Value::List(choices)) = input.get_mut("enum").map(|choices| &mut choices.value) {
        choices.iter_mut().for_each(text);
    }
}

/// Preserves the spelling of the values that a step passes to the `string` inputs of a template.
fn normalize_passed_texts(step: &mut Node, templates: Option<&Node>) {
    let Some(inputs) = step.get("uses").and_then(|name| templates?.get(name.text()?)?.get("inputs")) else {
        return;
    };
    for entry in step.get_mut("with").map(Node::entries_mut).unwrap_or_default() {
        if inputs.get(&entry.key).and_then(|input| input.get("type").unwrap_or(input).text())
            == Some("string")
        {
            as_written(&mut entry.value);
        }
    }
}

/// Preserves the spelling of literal items, unless the step needs them as numbers.
fn normalize_items(step: &mut Node, templates: Option<&Node>) {
    let Some(foreach) = step.get("foreach") else { return };
    let name = foreach.get("as").and_then(Node::text).unwrap_or("item");
    let needs_number = ItemUses { name, templates }.need_number(step, "");
    let are_versions = is_version_of_tool(step, name);
    let Some(items) = step.get_mut("foreach").and_then(|foreach| foreach.get_mut("items")) else { return };
    if are_versions {
        matrix::normalize(items);
    } else if !needs_number {
        all_as_written(items);
    }
}

/// Whether the step, or a step inside it, gives the item to `tools`.
fn is_version_of_tool(step: &Node, item: &str) -> bool {
    let versions = step.get("tools").and_then(Node::entries).unwrap_or_default();
    versions.iter().any(|version| version.value.text().and_then(template::unwrap_whole) == Some(item))
        || ["steps", "parallel"].into_iter().filter_map(|field| step.get(field)).any(|list| {
            matches!(&list.value, Value::List(steps) if steps.iter().any(|inner| is_version_of_tool(inner, item)))
        })
}

struct ItemUses<'n> {
    name: &'n str,
    templates: Option<&'n Node>,
}

impl ItemUses<'_> {
    /// Whether the item is added to something or passed on as JSON. `field` is the enclosing payload, or else the
    /// key of `node`.
    fn need_number(&self, node: &Node, field: &str) -> bool {
        let is_payload = PAYLOADS.contains(&field);
        match &node.value {
            Value::Text(text) => {
                let is_bare =
                    matches!(field, "if" | "condition" | "until" | "outputs") && !template::has_any(text);
                let is_passed = is_payload && (is_bare || template::unwrap_whole(text).is_some());
                template::expressions(text).flatten().chain(node.text().filter(|_| is_bare)).any(
                    |expression| {
                        let adds = expression.contains('+') && !expression.contains(['\'', '"']);
                        let mut words = expression.split(|c: char| !c.is_alphanumeric() && c != '_');
                        (is_passed || adds) && words.any(|word| word == self.name)
                    },
                )
            }
            Value::List(items) => items.iter().any(|inner| self.need_number(inner, field)),
            Value::Map(entries) => entries.iter().any(|entry| match entry.key.as_str() {
                _ if is_payload => self.need_number(&entry.value, field),
                "with" => entry.value.entries().unwrap_or_default().iter().any(|input| {
                    self.need_number(
                        &input.value,
                        if self.is_converted(node, &input.key) { "" } else { "with" },
                    )
                }),
                key => self.need_number(&entry.value, key),
            }),
            Value::Null | Value::Bool(_) | Value::Number(_) => false,
        }
    }

    /// Whether the step uses a template that converts this input to its declared type.
    fn is_converted(&self, step: &Node, input: &str) -> bool {
        let declared =
            step.get("uses").and_then(|name| self.templates?.get(name.text()?)?.get("inputs")?.get(input));
        let kind = declared.and_then(|input| input.get("type").unwrap_or(input).text());
        matches!(kind, Some("string" | "number" | "integer"))
    }
}

fn all_as_written(node: &mut Node) {
    match &mut node.value {
        Value::List(items) => items.iter_mut().for_each(all_as_written),
        Value::Map(entries) => entries.iter_mut().for_each(|entry| all_as_written(&mut entry.value)),
        Value::Number(_) => as_written(node),
        Value::Null | Value::Bool(_) | Value::Text(_) => {}
    }
}

fn normalize_step_texts(step: &mut Node) {
    for service in step.get_mut("services").map(Node::entries_mut).unwrap_or_default() {
        texts(&mut service.value, &["env"]);
        normalize_line_endings(&mut service.value, "run");
        for field in ["entrypoint", "command"] {
            if let Some(Value::List(words)) = service.value.get_mut(field).map(|command| &mut command.value) {
                words.iter_mut().for_each(as_written);
            }
        }
    }
    texts(step, &["env", "labels", "tools"]);
    normalize_line_endings(step, "run");
    if let Some(request) = step.get_mut("http") {
        texts(request, &["headers"]);
    }
    // Only the config of built-in actions is normalized. Any other config is passed on unchanged.
    let is_built_in = BUILT_IN.iter().any(|action| step.get(action).is_some() || uses_action(step, action));
    for field in ["config", "with"] {
        if let Some(config) = step.get_mut(field).filter(|_| is_built_in) {
            texts(config, &["env", "headers"]);
            normalize_line_endings(config, "script");
        }
    }
}

/// Whether the step's `type` or `action` field refers to this action.
fn uses_action(step: &Node, action: &str) -> bool {
    let config = step.get("config").or_else(|| step.get("with"));
    let words = [step.get("type"), step.get("action").or_else(|| config?.get("action"))];
    words.into_iter().flatten().any(|word| word.text() == Some(action))
}

/// Replaces Windows line endings in a script with Unix line endings.
fn normalize_line_endings(parent: &mut Node, field: &str) {
    if let Some(Value::Text(script)) = parent.get_mut(field).map(|script| &mut script.value)
        && script.contains("\r\n")
    {
        *script = script.replace("\r\n", "\n");
    }
}

/// The position of a step in the document.
pub(super) struct StepPosition<'p> {
    /// The position including the enclosing steps, such as `step_2_1` for the first child of the second step.
    path: &'p str,
    /// The step's position in its list, starting at 1.
    number: usize,
    /// Whether normalization must name the step if it is unnamed. False for handler and compensation steps,
    /// whose ids are generated later.
    needs_name: bool,
}

/// Visits all steps, parents before their children.
pub(super) fn each_step(root: &mut Node, visit: &mut dyn FnMut(&mut Node, &StepPosition<'_>)) {
    for (field, prefix) in LISTS {
        if let Some(list) = root.get_mut(field) {
            each_of_list(list, prefix, field == "steps", visit);
        }
    }
}

fn each_of_list(
    list: &mut Node,
    prefix: &str,
    needs_name: bool,
    visit: &mut dyn FnMut(&mut Node, &StepPosition<'_>),
) {
    let Value::List(steps) = &mut list.value else { return };
    for (number, step) in (1..).zip(steps) {
        let path = format!("{prefix}_{number}");
        each_inside(step, &StepPosition { path: &path, number, needs_name }, visit);
    }
}

fn each_inside(
    step: &mut Node,
    position: &StepPosition<'_>,
    visit: &mut dyn FnMut(&mut Node, &StepPosition<'_>),
) {
    visit(step, position);
    for field in ["parallel", "steps"] {
        if let Some(children) = step.get_mut(field) {
            each_of_list(children, position.path, true, visit);
        }
    }
    for (field, suffix) in [("onFailure", "on_failure"), ("finally", "finally")] {
        if let Some(handler) = step.get_mut(field) {
            each_of_list(handler, &format!("{}_{suffix}", position.path), false, visit);
        }
    }
    if let Some(Value::Map(calls)) = step.get_mut("calls").map(|calls| &mut calls.value) {
        for call in calls {
            let path = format!("{}_{}", position.path, call.key);
            each_inside(&mut call.value, &StepPosition { path: &path, number: 1, needs_name: false }, visit);
        }
    }
    if let Some(undo) = step.get_mut("compensate") {
        let path = format!("compensate_{}", position.path);
        each_inside(undo, &StepPosition { path: &path, number: 1, needs_name: false }, visit);
    }
}

/// The id given by the author, or the id derived from the step's name.
fn chosen_id(step: &Node, position: &StepPosition<'_>) -> String {
    let id = step.get("id").and_then(Node::text).map(str::to_owned);
    let named = || {
        let name = step.get("name")?.text()?;
        // If the name has no letters or digits, the id is derived from the step's position.
        Some(slug(name).unwrap_or_else(|| format!("step_{}", position.number)))
    };
    id.or_else(named).unwrap_or_default()
}

/// Gives a step a generated id and name. For example, the second step gets the id `step_2` and the name
/// `Step 2`. Its first child gets `step_2_1` and `Step 2.1`. A `title` replaces that name.
fn name_step(
    step: &mut Node,
    position: &StepPosition<'_>,
    title: Option<String>,
    taken: &mut BTreeSet<String>,
) {
    let mut id = position.path.to_owned();
    for further in 2..usize::MAX {
        if taken.insert(id.clone()) {
            break;
        }
        id = format!("{}_{further}", position.path);
    }
    let numbers = position.path.split('_').filter(|part| part.bytes().all(|byte| byte.is_ascii_digit()));
    let name = title.unwrap_or_else(|| format!("Step {}", numbers.collect::<Vec<_>>().join(".")));
    let (at, pointer) = (step.at, step.pointer.clone());
    let Value::Map(entries) = &mut step.value else { return };
    for (key, text) in [("id", id), ("name", name)] {
        let pointer = format!("{pointer}/{key}").into();
        let value = Node { pointer, ..Node::new(Value::Text(text), at) };
        entries.push(Entry { key: key.to_owned(), key_at: at, value });
    }
}
