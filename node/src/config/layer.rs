//! Layers of raw settings from a file, the environment and flags. Later layers override earlier ones, and
//! each value keeps its origin for error messages. Values are validated in [`super::server`].

use std::{collections::BTreeMap, fmt};

use orc_services::settings::CLUSTER_SETTINGS;
use serde_json::Value;

use super::ConfigErrors;
use orc_cli::logging::LogFormat;
use orc_workflow::definition::suggest::did_you_mean;

/// Names of the server settings, as in the configuration file. Command-line flags have the same names with
/// `--` in front.
pub(super) const KEYS: [&str; 78] = [
    "node-id",
    "data-dir",
    "listen",
    "peer-listen",
    "advertise",
    "hosts",
    "browser-origins",
    "public-url",
    "ui-dir",
    "trusted-proxies",
    "bootstrap",
    "bootstrap-expect",
    "join",
    "replace-after",
    "access",
    "cluster-key",
    "invite",
    "tls",
    "tls.cert",
    "tls.key",
    "tls.names",
    "preset",
    "log.format",
    "limits.connections",
    "limits.body",
    "limits.header-timeout",
    "limits.idle-timeout",
    "limits.body-timeout",
    "limits.write-timeout",
    "limits.connections-per-peer",
    "raft.heartbeat",
    "raft.election-min",
    "raft.election-max",
    "snapshot.every-entries",
    "snapshot.keep-entries",
    "snapshot.every-bytes",
    "snapshot.keep-bytes",
    "log",
    "limits",
    "raft",
    "snapshot",
    "task-logs.bytes-per-step",
    "task-logs.bytes-per-run",
    "task-logs.bytes",
    "task-logs.age",
    "task-logs",
    "events.count",
    "events.age",
    "events.bytes",
    "events",
    "rules",
    "secrets-file",
    "disk.low-percent",
    "disk.low-bytes",
    "disk.full-percent",
    "disk.verify-interval",
    "disk",
    "memory.max",
    "memory",
    "artifacts.store",
    "artifacts.endpoint",
    "artifacts.credentials-file",
    "artifacts.bytes-per-file",
    "artifacts.bytes-per-run",
    "artifacts.bytes-per-node",
    "artifacts.cache-bytes",
    "artifacts.age",
    "artifacts.repair-after",
    "artifacts.verify-interval",
    "artifacts",
    "postgres.url",
    "postgres.password-file",
    "postgres",
    "otlp.endpoint",
    "otlp.headers",
    "otlp.headers-file",
    "otlp.service-name",
    "otlp",
];
/// The name of the TOML table for cluster settings. These settings are not listed in [`KEYS`].
pub(super) const CLUSTER: &str = "cluster";

/// Settings from one source, by dotted name.
#[derive(Clone, Default, PartialEq)]
pub struct Layer {
    /// Each value is stored with its origin, for use in error messages.
    values: BTreeMap<String, (Value, String)>,
}

/// Shows only the names, because a value can be an invitation.
impl fmt::Debug for Layer {
    fn fmt(&self, formatter: &mut fmt::Formatter<'_>) -> fmt::Result {
        formatter.debug_set().entries(self.values.keys()).finish()
    }
}

impl Layer {
    /// Reads the settings of a TOML file. Unknown names are rejected with a suggestion.
    pub fn of_toml(text: &str, file: &str) -> Result<Layer, ConfigErrors> {
        let table: toml::Table = toml::from_str(text)
            .map_err(|error| ConfigErrors(vec![format!("{file}: {}", error.to_string().trim_end())]))?;
        let root =
            serde_json::to_value(table).map_err(|error| ConfigErrors(vec![format!("{file}: {error}")]))?;
        let mut layer = Layer::default();
        layer.add_tree("", &root, file);
        let unknown: Vec<String> = layer
            .values
            .keys()
            .filter(|key| !is_known(key))
            .map(|key| {
                format!(
                    "{file}: unknown setting `{key}`{}",
                    did_you_mean(key, KEYS.into_iter().chain([CLUSTER]))
                )
            })
            .collect();
        if unknown.is_empty() { Ok(layer) } else { Err(ConfigErrors(unknown)) }
    }

    /// Reads the settings in environment variables, such as `ORC_NODE_ID`, `ORC_RAFT_HEARTBEAT` or
    /// `ORC_CLUSTER_MAX_CONCURRENT_TASKS`.
    pub fn of_environment(variables: impl Iterator<Item = (String, String)>) -> Layer {
        let names: BTreeMap<String, String> = KEYS
            .iter()
            .map(|key| (*key).to_owned())
            .chain(CLUSTER_SETTINGS.iter().map(|setting| format!("{CLUSTER}.{}", setting.path())))
            .map(|key| (variable_of(&key), key))
            .collect();
        let mut layer = Layer::default();
        // An empty variable counts as unset. Compose files and CI systems pass an empty string for a variable
        // that has no value.
        for (name, value) in variables.filter(|(_, value)| !value.is_empty()) {
            if let Some(key) = names.get(&name) {
                layer.set(key, scalar(&value), &name);
            }
        }
        layer
    }

    pub fn set(&mut self, key: &str, value: Value, origin: &str) {
        self.values.insert(key.to_owned(), (value, origin.to_owned()));
    }

    /// Applies one `--set KEY=VALUE` argument.
    pub fn set_pair(&mut self, pair: &str) -> Result<(), String> {
        let (key, value) = pair.split_once('=').ok_or_else(|| format!("--set {pair}: write KEY=VALUE"))?;
        if !is_known(key) {
            let names = CLUSTER_SETTINGS.iter().map(|setting| format!("{CLUSTER}.{}", setting.path()));
            let names: Vec<String> = names.chain(KEYS.iter().map(|key| (*key).to_owned())).collect();
            return Err(format!(
                "--set: unknown setting `{key}`{}",
                did_you_mean(key, names.iter().map(String::as_str))
            ));
        }
        self.set(key, scalar(value), &format!("--set {key}"));
        Ok(())
    }

    fn add_tree(&mut self, prefix: &str, value: &Value, file: &str) {
        match value {
            Value::Object(map) => {
                for (name, inner) in map {
                    let key = if prefix.is_empty() { name.clone() } else { format!("{prefix}.{name}") };
                    self.add_tree(&key, inner, file);
                }
            }
            Value::Null | Value::Bool(_) | Value::Number(_) | Value::String(_) | Value::Array(_) => {
                self.set(prefix, value.clone(), &format!("{file}: {prefix}"));
            }
        }
    }
}

/// The layers of settings. A later layer overrides an earlier one.
#[derive(Debug, Clone, Default)]
pub struct Layers(pub Vec<Layer>);

impl Layers {
    /// Returns the value of a setting and its origin.
    pub(super) fn get(&self, key: &str) -> Option<&(Value, String)> {
        self.0.iter().rev().find_map(|layer| layer.values.get(key))
    }

    /// Returns the effective value of each setting that any layer has.
    pub(super) fn merged(&self) -> BTreeMap<&str, &Value> {
        self.0.iter().flat_map(|layer| &layer.values).map(|(key, (value, _))| (key.as_str(), value)).collect()
    }

    /// Returns the log format, even if other settings are invalid.
    pub fn log_format(&self) -> LogFormat {
        match self.get("log.format") {
            Some((value, _)) if value == "json" => LogFormat::Json,
            Some(_) | None => LogFormat::Text,
        }
    }

    /// The cluster settings of all layers as one JSON object.
    pub(super) fn cluster(&self) -> Value {
        let mut root = serde_json::Map::new();
        for (key, (value, _)) in self.0.iter().flat_map(|layer| &layer.values) {
            let Some(path) = key.strip_prefix(CLUSTER).and_then(|rest| rest.strip_prefix('.')) else {
                continue;
            };
            match path.split_once('.') {
                None => {
                    root.insert(path.to_owned(), value.clone());
                }
                Some((group, name)) => {
                    let group = root.entry(group).or_insert_with(|| Value::Object(serde_json::Map::new()));
                    if let Value::Object(group) = group {
                        group.insert(name.to_owned(), value.clone());
                    }
                }
            }
        }
        Value::Object(root)
    }
}

/// Whether a setting of this name exists. All names under `cluster` are accepted here and validated later.
fn is_known(key: &str) -> bool {
    KEYS.contains(&key) || key.strip_prefix(CLUSTER).is_some_and(|rest| rest.starts_with('.'))
}

/// Returns the environment variable for a setting. For example, `raft.election-min` becomes
/// `ORC_RAFT_ELECTION_MIN`, and `cluster.maxConcurrentTasks` becomes `ORC_CLUSTER_MAX_CONCURRENT_TASKS`.
fn variable_of(key: &str) -> String {
    let mut name = String::from("ORC_");
    for c in key.chars() {
        match c {
            '.' | '-' => name.push('_'),
            c if c.is_ascii_uppercase() => name.extend(['_', c]),
            c => name.push(c.to_ascii_uppercase()),
        }
    }
    name
}

/// Parses a number or a boolean; anything else stays text.
fn scalar(text: &str) -> Value {
    match serde_json::from_str(text) {
        Ok(value @ (Value::Number(_) | Value::Bool(_))) => value,
        Ok(_) | Err(_) => Value::String(text.to_owned()),
    }
}
