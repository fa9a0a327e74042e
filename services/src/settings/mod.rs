//! The cluster's configuration as JSON, and the node's own secrets.

mod cluster;
mod secrets;

pub use cluster::{
    SETTINGS as CLUSTER_SETTINGS, SettingError, cluster_config_to_json, merge_cluster_config, switched_off,
};
pub use secrets::Secrets;

/// All errors of a configuration, one line each.
#[derive(Debug, Clone, PartialEq, Eq, thiserror::Error)]
pub struct ConfigErrors(pub Vec<String>);

impl std::fmt::Display for ConfigErrors {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        f.write_str(&self.0.join("\n"))
    }
}
