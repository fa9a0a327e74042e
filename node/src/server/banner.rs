//! The lines that a node prints at its start. They contain no secret, because logs are kept and shipped.

use std::{
    io::Write,
    time::{SystemTime, UNIX_EPOCH},
};

use orc_api::Timestamp;
use orc_cli::logging::LogFormat;
use orc_domain::AccessMode;
use orc_raft::replica::Replica;
use orc_services::replica::Cluster;
use serde_json::json;
use tracing::{info, warn};

use crate::config::ServerConfig;

/// Prints the addresses of the node as the first line on stdout, using the configured log format.
pub fn announce(config: &ServerConfig, replica: &Replica, http: &str) {
    let (id, peers) = (config.node_id, replica.peer_address());
    let line = match config.log_format {
        LogFormat::Text => format!("{id}: {http}, peers {peers}, cluster {}", replica.cluster()),
        LogFormat::Json => {
            let now = SystemTime::now().duration_since(UNIX_EPOCH).unwrap_or_default().as_millis();
            let line = json!({
                "timestamp": Timestamp(u64::try_from(now).unwrap_or_default()),
                "level": "INFO",
                "message": "listening",
                "node": id.to_string(),
                "http": http,
                "peers": peers.to_string(),
                "cluster": replica.cluster().to_string(),
            });
            line.to_string()
        }
    };
    // Ignore write errors, so that the node keeps running if stdout is closed.
    writeln!(std::io::stdout().lock(), "{line}").ok();
}

pub fn show_dashboard(config: &ServerConfig, url: &str) {
    match config.log_format {
        LogFormat::Text => drop(writeln!(std::io::stdout().lock(), "  dashboard:       {url}")),
        LogFormat::Json => info!(url, "serving the dashboard"),
    }
}

/// Prints the next steps if access is on. Otherwise, warns if other machines can reach the node.
pub fn describe_access(config: &ServerConfig, cluster: &Cluster, url: &str) {
    let (mode, folder) = (cluster.access_mode(), config.data_dir.display());
    let Some(trust) = cluster.replica().trust().filter(|_| mode == AccessMode::On) else {
        return warn_of_open_access(config, mode, url);
    };
    let authority = trust.key().fingerprint();
    if config.log_format == LogFormat::Json {
        return info!(authority, "access is on");
    }
    let lines = [
        "Access is on. Every user who can read the data folder is an administrator.".to_owned(),
        format!("create a token:  orc --local {folder} token create NAME --role admin"),
        format!("use it:          orc login {url}"),
        format!("add a node:      orc --local {folder} cluster invite"),
        format!("authority:       {authority}"),
    ];
    writeln!(std::io::stdout().lock(), "  {}", lines.join("\n  ")).ok();
}

fn warn_of_open_access(config: &ServerConfig, mode: AccessMode, url: &str) {
    let (mode, guide) = (mode.name(), format!("{url}/docs/operations/secure-a-cluster"));
    if config.access.mode == AccessMode::On {
        warn!(mode, guide, "access is not on: --access applies only to a new cluster; use `orc access on`");
    }
    let exposed = [config.listen, config.peer_listen]
        .into_iter()
        .find(|address| !address.ip().to_canonical().is_loopback());
    if let Some(address) = exposed {
        warn!(mode, guide, "access is open: every program that reaches {address} can run commands");
    }
}
