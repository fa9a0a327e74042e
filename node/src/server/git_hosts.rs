//! Creates the node's client for Git hosts.

use std::sync::Arc;

use orc_integrations::git_hosts::Hosts;
use orc_internal::git_host::GitHosts;
use orc_runtime::jobs::Jobs;
use orc_services::{
    health::{DiskSpace, Stage},
    replica::Cluster,
};

use crate::config::ServerConfig;

/// Also starts the jobs that maintain its copies of repositories.
pub(super) fn open(config: &ServerConfig, cluster: &Cluster, jobs: &Jobs) -> Arc<dyn GitHosts> {
    let (folder, limits) = (config.data_dir.clone(), config.disk);
    let has_room =
        move || !DiskSpace::measure(&folder, limits).is_ok_and(|room| room.stage() > Stage::Plenty);
    let hosts = Arc::new(Hosts::new(config.data_dir.join("mirrors"), has_room));
    jobs.spawn("mirrors", (hosts.clone(), cluster.clone()), |(hosts, cluster)| async move {
        let mut access = cluster.watch_access();
        loop {
            let rows = cluster.access();
            let urls: Vec<_> =
                rows.repositories.values().map(|row| row.settings.clone_url.to_string()).collect();
            hosts.keep_mirrors(&urls).await;
            if access.changed().await.is_err() {
                return;
            }
        }
    });
    jobs.spawn("keptCommits", (hosts.clone(), cluster.clone()), |(hosts, cluster)| {
        super::kept_commits::run(hosts, cluster)
    });
    hosts
}
