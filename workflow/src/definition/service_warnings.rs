//! Warns about a step that looks for a service's container on `localhost`, where GitHub Actions publishes it.

use std::collections::BTreeMap;

use serde_json::Value as JsonValue;

use super::{inherit::Defaults, read::Reader, tree::Node};

const LOCAL_HOSTS: [&str; 2] = ["localhost", "127.0.0.1"];
/// A part of an image's name, and the port of a service that declares none.
const USUAL_PORTS: [(&str, u64); 8] = [
    ("postgres", 5432),
    ("postgis", 5432),
    ("mysql", 3306),
    ("mariadb", 3306),
    ("redis", 6379),
    ("valkey", 6379),
    ("mongo", 27017),
    ("rabbitmq", 5672),
];

/// `group` is the setup of services that the step gets.
pub(super) fn check(
    reader: &mut Reader<'_>,
    step: &Node,
    own: &Defaults<'_>,
    group: &JsonValue,
    has_image: bool,
) {
    let inherited = own.env.iter().flat_map(|env| env.iter());
    let mut env: BTreeMap<&str, &str> =
        inherited.map(|(name, text)| (name.as_str(), text.as_str())).collect();
    for entry in step.get("env").and_then(Node::entries).unwrap_or_default() {
        env.insert(entry.key.as_str(), entry.value.text().unwrap_or_default());
    }
    let script = step.get("run").and_then(Node::text).unwrap_or_default();
    for (name, service) in group["containers"].as_object().into_iter().flatten() {
        let Some(port) = port_of(service) else { continue };
        let variable = format!("ORC_SERVICE_{}_PORT", name.to_ascii_uppercase().replace('-', "_"));
        let in_env = env.iter().find(|(_, text)| has_local_address(text, port));
        let place = match in_env {
            _ if script.contains(&variable) => continue,
            Some((key, _)) => format!("`{key}`"),
            None if has_local_address(script, port) => "the script".to_owned(),
            None => continue,
        };
        let advice = if has_image {
            format!("write `{name}:{port}`")
        } else {
            format!("it gets a free port, so write `localhost:${variable}` in the script")
        };
        let warning = format!(
            "{place} has port {port} of `localhost`, but the service `{name}` is not there: {advice}"
        );
        reader.report.advise(step, &warning);
    }
}

fn port_of(service: &JsonValue) -> Option<u64> {
    let image = service["image"].as_str().unwrap_or_default();
    let usual = USUAL_PORTS.iter().find(|(part, _)| image.contains(part)).map(|(_, port)| *port);
    service["port"].as_u64().or(usual)
}

fn has_local_address(text: &str, port: u64) -> bool {
    LOCAL_HOSTS.iter().any(|host| {
        let address = format!("{host}:{port}");
        text.split(address.as_str()).skip(1).any(|rest| !rest.starts_with(|next: char| next.is_ascii_digit()))
    })
}
