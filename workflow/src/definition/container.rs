//! Reads `image` and `services` into the form in which a worker receives them.

use std::collections::BTreeSet;

use serde_json::{Map, Value as JsonValue, json};

use super::{
    error::code,
    read::Reader,
    template,
    tree::{Node, Value},
};

const SERVICES_MAX: usize = 16;
/// Docker refuses a smaller memory limit.
const MEMORY_MIN: f64 = 6.0 * 1024.0 * 1024.0;

/// Reads a name or `{ name, memory, cpus, user, pull, gpus }`. `false` turns off an inherited image.
pub(super) fn image(reader: &mut Reader<'_>, node: &Node) -> Option<JsonValue> {
    if node.value == Value::Bool(false) {
        return None;
    }
    let name = reader.short_form(node, "`image`", &["name", "memory", "cpus", "user", "pull", "gpus"]);
    let mut container = with_limits(reader, node, name);
    if let Some(user) = node.get("user") {
        container["user"] = match &user.value {
            Value::Number(_) => json!(reader.integer(node, "user", 0..=u32::MAX).map(|id| id.to_string())),
            _ => json!(reader.templated_text(user, "`user`")),
        };
    }
    if let Some(gpus) = node.get("gpus") {
        container["gpus"] = match &gpus.value {
            Value::Number(_) => json!(reader.integer(node, "gpus", 1..=64).map(|count| count.to_string())),
            _ => json!(reader.choice(node, "gpus", [("all", "all")])),
        };
    }
    Some(container)
}

/// Whether the containers of a setup have a field that a worker without `orc.script=2` would ignore.
pub(super) fn has_newer_fields(setup: &Map<String, JsonValue>) -> bool {
    let services = setup.get("services").and_then(JsonValue::as_object).into_iter().flat_map(Map::values);
    let mut containers = services.chain(setup.get("container"));
    containers.any(|container| {
        ["pull", "gpus", "entrypoint", "needs"].iter().any(|field| container.get(field).is_some())
    })
}

pub(super) fn services(reader: &mut Reader<'_>, node: &Node) -> JsonValue {
    let mut services = Map::new();
    for entry in reader.named_entries(node, "`services`", SERVICES_MAX) {
        reader.check_short_name(&entry.place(), &entry.key, "a service");
        let mut service = service(reader, &entry.value);
        let needs = reader.text_list(&entry.value, "needs");
        if !needs.is_empty() {
            service["needs"] = needs.iter().map(|(_, name)| *name).collect();
        }
        services.insert(entry.key.clone(), service);
    }
    check_needs(reader, node, &services);
    JsonValue::Object(services)
}

fn check_needs(reader: &mut Reader<'_>, node: &Node, services: &Map<String, JsonValue>) {
    let mut started = BTreeSet::<&str>::new();
    for (name, service) in services.iter().cycle().take(services.len().min(SERVICES_MAX) * services.len()) {
        let mut needs = service["needs"].as_array().into_iter().flatten().filter_map(JsonValue::as_str);
        if needs.all(|need| started.contains(need)) {
            started.insert(name.as_str());
        }
    }
    for name in services.keys().filter(|name| !started.contains(name.as_str())) {
        let message = format!(
            "the service `{name}` can never start: `needs` must name other services, without a cycle"
        );
        reader.report.at(
            node.get(name).and_then(|service| service.get("needs")).unwrap_or(node),
            code::BAD_VALUE,
            message,
        );
    }
}

fn service(reader: &mut Reader<'_>, node: &Node) -> JsonValue {
    let mut service = if let Some(run) = node.get("run") {
        let known = ["run", "env", "port", "ready", "readyTimeout", "needs"];
        reader.fields(node, "a service with `run`", &known, &[]);
        let shell = super::script::launcher(reader, None, run.text().unwrap_or_default());
        shell.map_or_else(|| json!({}), |shell| json!({ "shell": shell }))
    } else {
        let known = [
            "image",
            "env",
            "command",
            "port",
            "ready",
            "readyTimeout",
            "memory",
            "cpus",
            "pull",
            "entrypoint",
            "needs",
        ];
        let name = reader.short_form(node, "a service", &known);
        with_limits(reader, node, name)
    };
    if let Some(port) = reader.integer(node, "port", 1..=65_535) {
        service["port"] = port.into();
    } else if node.get("port").is_some() && node.get("run").is_none() {
        reader.report.hint(super::field_hints::PORT);
    }
    if let Some(env) = node.get("env") {
        reader.task_templates(env);
        if node.get("run").is_some() {
            super::env::advise_on_values(reader, node, &[]);
        }
        service["env"] = reader.text_map(node, "env").into_iter().collect();
    }
    for field in ["entrypoint", "command"] {
        let Some(command) = node.get(field) else { continue };
        let is_word = |word: &Node| matches!(word.value, Value::Text(_) | Value::Number(_) | Value::Bool(_));
        if !matches!(&command.value, Value::List(words) if words.iter().all(is_word)) {
            reader.wrong_type(
                command,
                &format!("`{field}`"),
                "a list of words such as [redis-server, --port, 7000]",
            );
        }
        reader.templates(command);
        service[field] = command.to_json();
    }
    for field in ["run", "ready"] {
        let Some(script) = node.get(field) else { continue };
        if reader.text(script, &format!("`{field}`")).is_some_and(template::has_any) {
            let message =
                format!("`${{{{ }}}}` is not allowed inside {field}: pass the value in the service's `env`");
            reader.report.at(script, code::RUN_INTERPOLATION, message);
        }
        service[field] = script.to_json();
    }
    if let Some(limit) = reader.time_limit(node, "readyTimeout") {
        service["readyTimeout"] = json!(u64::try_from(limit.as_millis()).unwrap_or(u64::MAX));
    }
    service
}

/// Reads the fields that every container has.
fn with_limits(reader: &mut Reader<'_>, node: &Node, name: Option<&Node>) -> JsonValue {
    let mut container = json!({ "image": name.and_then(|name| image_name(reader, name)) });
    if reader.choice(node, "pull", [("missing", false), ("always", true)]) == Some(true) {
        container["pull"] = true.into();
    }
    if let Some(memory) = node.get("memory") {
        match bytes_of(memory).filter(|bytes| (MEMORY_MIN..1e15).contains(bytes)) {
            Some(bytes) => container["memory"] = json!(bytes as u64),
            None => {
                let message = "`memory` must be a size of at least 6MiB, such as 512MiB or 2GiB";
                reader.report.at(memory, code::BAD_VALUE, message);
            }
        }
    }
    if let Some(cpus) = node.get("cpus") {
        container["cpus"] = cpus.to_json();
        if !container["cpus"].as_f64().is_some_and(|count| (0.01..=1_024.0).contains(&count)) {
            reader.report.at(cpus, code::BAD_VALUE, "`cpus` must be a number from 0.01 to 1024");
        }
    }
    container
}

fn image_name<'n>(reader: &mut Reader<'_>, node: &'n Node) -> Option<&'n str> {
    let name = reader.templated_text(node, "the name of an image")?;
    if !template::has_any(name) && (name.starts_with('-') || name.contains(char::is_whitespace)) {
        let message = format!("`{name}` is not the name of an image, such as rust:1.95");
        reader.report.at(node, code::BAD_VALUE, message);
    }
    Some(name)
}

/// Parses a number of bytes, or a size with a unit. As in Docker, `m` and `g` are binary units.
fn bytes_of(node: &Node) -> Option<f64> {
    let Some(text) = node.text() else { return node.to_json().as_f64() };
    let (number, unit) = text.split_at(text.find(char::is_alphabetic).unwrap_or(text.len()));
    let factor: u32 = match unit.to_ascii_lowercase().as_str() {
        "" | "b" => 1,
        "k" | "ki" | "kib" => 1 << 10,
        "m" | "mi" | "mib" => 1 << 20,
        "g" | "gi" | "gib" => 1 << 30,
        "kb" => 1_000,
        "mb" => 1_000_000,
        "gb" => 1_000_000_000,
        _ => return None,
    };
    Some(number.trim().parse::<f64>().ok()? * f64::from(factor))
}
