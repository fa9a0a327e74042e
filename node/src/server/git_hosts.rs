//! Creates the node's client for Git hosts.

use std::sync::Arc;

use orc_integrations::git_hosts::Hosts;
use orc_runtime::jobs::Jobs;
use orc_services::{
    health::{DiskSpace, Stage},
    replica::Cluster,
    repositories::Repositories,
};

use super::repository_copies::NodeCopies;
use crate::config::ServerConfig;

/// Also starts the jobs that maintain its copies of repositories.
pub(super) fn open(config: &ServerConfig, cluster: &Cluster, jobs: &Jobs) -> Arc<Repositories> {
    let (folder, limits) = (config.data_dir.clone(), config.disk);
    let has_room =
        move || !DiskSpace::measure(&folder, limits).is_ok_and(|room| room.stage() > Stage::Plenty);
    let hosts = Arc::new(Hosts::new(config.data_dir.join("mirrors"), has_room));
    jobs.spawn("mirrors", (hosts.clone(), cluster.clone()), |(hosts, cluster)| async move {
        let mut access = cluster.watch_access();
        loop {
            let rows = cluster.access();
            let connected: Vec<_> =
                rows.repositories.values().map(|row| (row.id, row.settings.clone_url.to_string())).collect();
            hosts.keep_mirrors(&connected).await;
            if access.changed().await.is_err() {
                return;
            }
        }
    });
    let copies = NodeCopies::new(hosts.clone(), cluster.clone());
    jobs.spawn("keptCommits", copies.clone(), super::kept_commits::run);
    let repositories = Repositories::new(cluster.clone(), Some(hosts));
    repositories.use_copies(copies);
    repositories
}
