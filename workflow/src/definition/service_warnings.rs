//! Warns about a service's container that cannot start, or that a step looks for on `localhost`, where GitHub Actions
//! publishes it.

use std::collections::BTreeMap;

use serde_json::Value as JsonValue;

use super::{env::export_advice, inherit::Defaults, read::Reader, tree::Node};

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

/// Images that exit at their start without a password, and the variable for it.
const PASSWORDS: [(&str, &str); 3] = [
    ("postgres", "POSTGRES_PASSWORD"),
    ("mysql", "MYSQL_ROOT_PASSWORD"),
    ("mariadb", "MARIADB_ROOT_PASSWORD"),
];

pub(super) fn check_password(reader: &mut Reader<'_>, service: &Node) {
    let image = service.get("image").unwrap_or(service);
    let name = image.get("name").unwrap_or(image).text().and_then(|name| name.split([':', '@']).next());
    let Some((image, variable)) = PASSWORDS.into_iter().find(|(known, _)| name == Some(*known)) else {
        return;
    };
    let env = service.get("env").and_then(Node::entries).unwrap_or_default();
    if !env.iter().any(|entry| entry.key.contains("PASSWORD") || entry.key.contains("AUTH_METHOD")) {
        let warning = format!(
            "the image `{image}` exits at once without a password: give this service `env: {{ {variable}: test }}`"
        );
        reader.report.advise(service, &warning);
    }
}

/// `group` is the setup of services that the step gets.
pub(super) fn check(
    reader: &mut Reader<'_>,
    step: &Node,
    own: &Defaults<'_>,
    group: &JsonValue,
    has_image: bool,
) {
    let lists = own.written_env.iter().map(|env| &**env).chain(step.get("env"));
    let entries = lists.flat_map(|env| env.entries().unwrap_or_default());
    let env: BTreeMap<&str, &Node> = entries.map(|entry| (entry.key.as_str(), &entry.value)).collect();
    let script = step.get("run").and_then(Node::text).unwrap_or_default();
    for (name, service) in group["containers"].as_object().into_iter().flatten() {
        let Some(port) = service["port"].as_u64().or_else(|| usual_port(service)) else { continue };
        let variable = variable_of(name);
        if script.contains(&variable) {
            continue;
        }
        let missing = format!("has port {port} of `localhost`, but the service `{name}` is not there");
        let advice = |on_machine: String| {
            if has_image {
                format!("write `{name}:{port}`")
            } else {
                format!("it gets a free port, so {on_machine}")
            }
        };
        for (key, node) in &env {
            let Some(text) = node.text().filter(|text| has_local_address(text, port)) else { continue };
            let right = text.replace(&format!(":{port}"), &format!(":${variable}"));
            let advice = advice(export_advice(key, &right, &variable));
            reader.report.advise(node, &format!("`{key}` {missing}: {advice}"));
        }
        if has_local_address(script, port) {
            let advice = advice(format!("write `localhost:${variable}`"));
            reader.report.advise(step, &format!("the script {missing}: {advice}"));
        }
    }
}

/// Warns about a database whose free port no script reads, so that its clients use the usual port. `owner` is the
/// block or step that has the services of `group`.
pub(super) fn check_unread(reader: &mut Reader<'_>, owner: &Node, own: &Defaults<'_>, group: &JsonValue) {
    if !reader.report.is_of_repository || reader.expansion.is_trial || own.container.is_some() {
        return;
    }
    for (name, service) in group["containers"].as_object().into_iter().flatten() {
        let Some(port) = usual_port(service).and(service["port"].as_u64()) else { continue };
        let (variable, mut is_named) = (variable_of(name), false);
        // An address gets the more exact warning of `check`.
        for node in own.written_env.iter().map(|env| &**env).chain([owner]) {
            node.texts(&mut |node, text| {
                let is_for_clients = !node.pointer.contains("/services/");
                is_named |= text.contains(&variable) || (is_for_clients && has_local_address(text, port));
            });
        }
        if let Some(node) = owner.get("services").and_then(|all| all.get(name)).filter(|_| !is_named) {
            let warning = format!(
                "the service `{name}` gets a free port of `localhost` instead of {port}, and no script here reads \
                 it: pass it to the client in the script, as in `export DB_PORT=\"${variable}\"`"
            );
            reader.report.advise(node, &warning);
        }
    }
}

fn variable_of(service: &str) -> String {
    format!("ORC_SERVICE_{}_PORT", service.to_ascii_uppercase().replace('-', "_"))
}

fn usual_port(service: &JsonValue) -> Option<u64> {
    let image = service["image"].as_str().unwrap_or_default();
    USUAL_PORTS.iter().find(|(part, _)| image.contains(part)).map(|(_, port)| *port)
}

fn has_local_address(text: &str, port: u64) -> bool {
    LOCAL_HOSTS.iter().any(|host| {
        let address = format!("{host}:{port}");
        text.split(address.as_str()).skip(1).any(|rest| !rest.starts_with(|next: char| next.is_ascii_digit()))
    })
}
