//! The settings that the gateway serves or enforces: the cluster configuration, browser access, the public
//! URL, trusted proxies, and the node's secrets.

mod browsers;
mod cluster;
mod proxies;
mod public_url;
mod secrets;

pub use crate::settings::browsers::Browsers;
pub use crate::settings::browsers::canonical_origin;
pub use crate::settings::browsers::host_name;
pub use crate::settings::cluster::SETTINGS as CLUSTER_SETTINGS;
pub use crate::settings::cluster::SettingError;
pub use crate::settings::cluster::cluster_config_to_json;
pub use crate::settings::cluster::merge_cluster_config;
pub use crate::settings::cluster::switched_off;
pub use crate::settings::proxies::Network;
pub(crate) use crate::settings::proxies::forwarded_client;
pub use crate::settings::public_url::PublicUrl;
pub use crate::settings::secrets::Secrets;

/// All errors of a configuration, one line each.
#[derive(Debug, Clone, PartialEq, Eq, thiserror::Error)]
pub struct ConfigErrors(pub Vec<String>);

impl std::fmt::Display for ConfigErrors {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        f.write_str(&self.0.join("\n"))
    }
}
