//! Reads `sandbox`, and decides which scripts and agents get one.

use orc_internal::hosts::HostPattern;
use serde_json::{Value as JsonValue, json};

use super::{
    error::code,
    inherit::Defaults,
    read::Reader,
    size::stored_bytes,
    template,
    tree::{Node, Value},
};

const HOSTS_MAX: usize = 100;

/// The nearest `sandbox` around a step.
#[derive(Clone)]
pub(super) enum Sandbox {
    Unset,
    Off,
    Hosts(Vec<String>),
}

/// Reads `true`, `false` or `{ hosts }`.
pub(super) fn read(reader: &mut Reader<'_>, node: &Node) -> Sandbox {
    reader.uses_pipeline_forms = true;
    match node.value {
        Value::Bool(false) if reader.forces_sandbox => {
            let message = "a file with `review` or `comment` always has a sandbox: list the servers that it needs in `hosts`";
            reader.report.at(node, code::CONFLICT, message);
        }
        Value::Bool(false) => return Sandbox::Off,
        Value::Bool(true) => {}
        Value::Map(_) => {
            reader.fields(node, "`sandbox`", &["hosts"], &[]);
        }
        Value::Null | Value::Number(_) | Value::Text(_) | Value::List(_) => {
            reader.wrong_type(node, "`sandbox`", "true, false or `{ hosts: [ … ] }`");
        }
    }
    let hosts = reader.text_list(node, "hosts");
    if let Some((extra, _)) = hosts.get(HOSTS_MAX) {
        reader.report.at(extra, code::LIMIT, format!("`hosts` has more than {HOSTS_MAX} entries"));
    }
    for (node, host) in &hosts {
        if template::has_any(host) {
            let message = "`hosts` takes no expression, because a run's data must not widen its sandbox";
            reader.report.at(node, code::BAD_VALUE, message);
        } else if let Err(error) = host.parse::<HostPattern>() {
            reader.report.at(node, code::BAD_VALUE, error.to_string());
        }
    }
    Sandbox::Hosts(hosts.into_iter().take(HOSTS_MAX).map(|(_, host)| host.to_owned()).collect())
}

/// Returns the `sandbox` field of a task's setup.
pub(super) fn of_task(
    reader: &mut Reader<'_>,
    step: &Node,
    action: &str,
    own: &Defaults<'_>,
) -> Option<JsonValue> {
    let image = step.get("image").filter(|_| own.container.is_some());
    let hosts: &[String] = match (action, &own.sandbox) {
        ("run" | "agent", Sandbox::Hosts(hosts)) => hosts,
        ("agent", _) if image.is_some() => &[],
        ("agent", Sandbox::Unset) if reader.report.is_of_repository => &[],
        ("agent", Sandbox::Unset) if own.container.is_some() => {
            let warning = "an agent ignores the inherited `image` and runs on the worker's machine: give the step \
                           `sandbox: true` or an `image` of its own";
            reader.report.warn_of_risk(step, warning);
            return None;
        }
        _ => return None,
    };
    if let Some(off) = step.get("sandbox").filter(|node| node.value == Value::Bool(false)) {
        let message =
            "an agent with an `image` always has a sandbox: list the servers that it needs in `hosts`";
        reader.report.at(off, code::CONFLICT, message);
    }
    let sandbox = json!({ "hosts": hosts, "access": own.has_permissions });
    reader.growth.add("sandbox", stored_bytes(&sandbox));
    Some(sandbox)
}
