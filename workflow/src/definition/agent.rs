//! Reads the fields of `agent` that only current workers know, and converts their short forms for the task.

use std::time::Duration;

use orc_api::abilities;
use orc_domain::{Json, StepKind};
use serde_json::{Value as JsonValue, json};

use super::{
    error::code,
    form::fields_of,
    read::Reader,
    step::Options,
    template,
    tree::{Node, Value},
    wait::read_approvers,
};

pub(super) const FIELDS: [&str; 6] = ["session", "check", "ask", "change", "idleTimeout", "mcpServers"];

const CHECKS_MAX: u32 = 100;
const SERVERS_MAX: usize = 32;
const PATCH_BYTES_MAX: u32 = 32 << 20;
const WAIT_MAX: Duration = Duration::from_hours(30 * 24);

/// Checks the fields, and replaces them in the task's config.
pub(super) fn apply(reader: &mut Reader<'_>, step: &Node, kind: &mut StepKind, options: &mut Options) {
    let (Some(agent), StepKind::Task { config, .. }) = (step.get("agent"), kind) else { return };
    if FIELDS.iter().all(|field| agent.get(field).is_none()) {
        return;
    }
    let is_sandboxed = options.setup.has("sandbox");
    let mut fields: JsonValue =
        serde_json::from_str(config.as_str()).expect("the compiler wrote this object");
    fields["session"] = json!(agent.get("session").and_then(|node| session(reader, node)));
    fields["check"] = json!(agent.get("check").and_then(|node| check(reader, node)));
    fields["ask"] = json!(agent.get("ask").and_then(|node| ask(reader, node)));
    fields["change"] = json!(agent.get("change").and_then(|node| change(reader, node)));
    fields["idleTimeout"] = milliseconds(reader, agent, "idleTimeout");
    fields["mcpServers"] = json!(agent.get("mcpServers").map(|node| servers(reader, node, is_sandboxed)));
    if !fields["change"]["onto"].is_null() {
        options.labels.extend([abilities::ONTO.pair()]);
    }
    *config = Json::from(without_nulls(fields).to_string());
    options.labels.extend([abilities::AGENT.pair()]);

    let has_no_tools = agent.get("allowedTools").is_some_and(|tools| tools.to_json() == json!([]));
    let users = ["ask", "mcpServers"].into_iter().filter_map(|field| Some((field, agent.get(field)?)));
    for (field, node) in users.filter(|(_, node)| has_no_tools && node.value != Value::Bool(false)) {
        let message =
            format!("`{field}` needs tools, but `allowedTools: []` turns them all off: remove that list");
        reader.report.at(node, code::CONFLICT, message);
    }
}

fn session<'n>(reader: &mut Reader<'_>, node: &'n Node) -> Option<&'n str> {
    let name = reader.text(node, "`session`")?;
    refuse_secrets(reader, node, "the name of a session is visible, so it cannot contain a secret");
    if !template::has_any(name) {
        reader.check_short_name(node, name, "a session");
    }
    Some(name)
}

fn check(reader: &mut Reader<'_>, node: &Node) -> Option<JsonValue> {
    let script = reader.short_form(node, "`check`", &["run", "max", "shell", "timeout"])?;
    let run = reader.text(script, "the script of `check`")?;
    if template::has_any(run) {
        let message =
            "the script of `check` takes no expressions, because the shell would execute their values";
        reader.report.at(script, code::BAD_VALUE, message);
        reader.report.hint("put the value into the step's `env`, and write \"$NAME\" in the script");
    }
    let shell = node.get("shell").and_then(|shell| reader.text(shell, "`shell`"));
    let shell = super::script::launcher(reader, shell, run).or_else(|| shell.map(str::to_owned));
    let (max, timeout) = (reader.integer(node, "max", 1..=CHECKS_MAX), milliseconds(reader, node, "timeout"));
    Some(without_nulls(json!({ "run": run, "max": max, "shell": shell, "timeout": timeout })))
}

fn ask(reader: &mut Reader<'_>, node: &Node) -> Option<JsonValue> {
    is_on(reader, node, "`ask`", &["timeout", "approvers", "selfApproval"]).then(|| {
        let approvers = Vec::from_iter(read_approvers(reader, node).iter().map(ToString::to_string));
        let (timeout, own) = (milliseconds(reader, node, "timeout"), reader.boolean(node, "selfApproval"));
        without_nulls(json!({ "timeout": timeout, "approvers": approvers, "selfApproval": own }))
    })
}

fn change(reader: &mut Reader<'_>, node: &Node) -> Option<JsonValue> {
    is_on(reader, node, "`change`", &["protect", "maxBytes", "onto"]).then(|| {
        let protect = Vec::from_iter(reader.text_list(node, "protect").into_iter().map(|(_, path)| path));
        let bytes_max = reader.integer(node, "maxBytes", 1..=PATCH_BYTES_MAX);
        let onto = node.get("onto").map(|commits| onto(reader, commits));
        without_nulls(json!({ "protect": protect, "maxBytes": bytes_max, "onto": onto }))
    })
}

fn onto(reader: &mut Reader<'_>, node: &Node) -> JsonValue {
    let is_commit = |text: &str| {
        template::has_any(text)
            || (text.len() == 40 && text.bytes().all(|digit| matches!(digit, b'0'..=b'9' | b'a'..=b'f')))
    };
    let is_valid = match &node.value {
        Value::Null => true,
        Value::Text(text) => template::unwrap_whole(text).is_some(),
        Value::List(items) => items.iter().all(|item| item.text().is_some_and(is_commit)),
        Value::Bool(_) | Value::Number(_) | Value::Map(_) => false,
    };
    if !is_valid {
        let message =
            "`onto` must be a list of full ids of commits, or one expression that gives such a list or null";
        reader.report.at(node, code::BAD_VALUE, message);
    }
    node.to_json()
}

fn servers(reader: &mut Reader<'_>, node: &Node, is_sandboxed: bool) -> JsonValue {
    if is_sandboxed {
        let message = "an agent can read the settings of its MCP servers, so a sandbox cannot protect this \
                       secret: let another step use it, or run the server outside and give its `url`";
        refuse_secrets(reader, node, message);
    }
    let mut servers = json!({});
    for entry in reader.named_entries(node, "`mcpServers`", SERVERS_MAX) {
        let server = &entry.value;
        reader.check_short_name(server, &entry.key, "an MCP server");
        let known: &[&str] =
            if server.get("url").is_some() { &["url", "headers"] } else { &["command", "args", "env"] };
        if !reader.fields(server, "an MCP server", known, &[]) {
            continue;
        }
        if let Some(target) = reader.required(server, known[0], "an MCP server without `url`") {
            reader.text(target, &format!("`{}`", known[0]));
        }
        reader.text_list(server, "args");
        reader.text_map(server, "env");
        reader.text_map(server, "headers");
        servers[&entry.key] = fields_of(server).into();
    }
    servers
}

fn refuse_secrets(reader: &mut Reader<'_>, node: &Node, message: &str) {
    node.texts(&mut |node, text| {
        if template::expressions(text).flatten().any(|expression| expression.starts_with("secrets.")) {
            reader.report.at(node, code::CONFLICT, message);
        }
    });
}

/// Reads a field that is `true`, `false`, or a map of settings.
fn is_on(reader: &mut Reader<'_>, node: &Node, what: &str, known: &[&str]) -> bool {
    match node.value {
        Value::Bool(is_on) => is_on,
        Value::Map(_) => reader.fields(node, what, known, &[]),
        _ => {
            reader.wrong_type(node, what, "true, false or a map");
            false
        }
    }
}

fn milliseconds(reader: &mut Reader<'_>, parent: &Node, key: &str) -> JsonValue {
    let duration = reader.duration_within(parent, key, Duration::from_secs(1)..=WAIT_MAX);
    json!(duration.map(orc_api::Millis::from))
}

fn without_nulls(mut map: JsonValue) -> JsonValue {
    if let Some(fields) = map.as_object_mut() {
        fields.retain(|_, value| !value.is_null());
    }
    map
}
