//! `--bootstrap-expect`: gives a node its id, and its part as the founder or a joiner. See decision 127.

use std::{fs, io, path::Path, time::Duration};

use orc_domain::NodeId;
use orc_raft::{
    identity::Identity,
    replica::{Decision, Founding},
    store::{create_folder, replace_file, sync_folder},
};
use orc_runtime::{jobs::Jobs, tls::Trust};
use orc_services::replica::Cluster;
use tokio::time::{Instant, sleep};

use super::{ServerError, with_file};
use crate::config::{ServerConfig, Start};

/// Marks the folder of the founder, from its decision until a majority of the expected nodes votes.
const FOUNDER_FILE: &str = "FOUNDER";
/// Marks the folder of any other node for that time.
const JOINER_FILE: &str = "JOINER";
const PAUSE: Duration = Duration::from_millis(50);
const LOG_EVERY: Duration = Duration::from_secs(15);

/// A folder with data keeps its id.
pub fn adopt_stored_id(config: &mut ServerConfig, identity: Option<Identity>) {
    if let Some(identity) = identity.filter(|_| config.founding.chooses_id) {
        config.node_id = NodeId(identity.node_id);
    }
}

/// Sets the way in which this node starts, and the id of a new node. A new node first asks its peers.
/// Returns whether the node must [await a majority](await_majority).
pub async fn decide(
    config: &mut ServerConfig,
    is_first_start: bool,
    trust: Option<Trust>,
    jobs: &Jobs,
) -> Result<bool, ServerError> {
    let (Some(expected_count), Start::Join(peers)) = (config.founding.expected_count, config.start.clone())
    else {
        return Ok(false);
    };
    if !is_first_start {
        if with_file(&config.data_dir.join(FOUNDER_FILE), Path::try_exists).await? {
            config.start = Start::Bootstrap;
            return Ok(true);
        }
        return with_file(&config.data_dir.join(JOINER_FILE), Path::try_exists).await;
    }
    let unused = with_file(&config.data_dir, |data| Ok(Identity::check_unused(data))).await?;
    unused.map_err(|error| ServerError::Replica(error.into()))?;
    // An earlier process may have decided, but it stored no identity.
    remove_markers(config).await?;
    let (peer_listen, peer_advertise) = (config.peer_listen, config.advertise_peer.clone());
    let founding = Founding {
        peer_listen,
        peer_advertise,
        peers: peers.clone(),
        expected_count,
        trust,
        jobs: jobs.clone(),
    };
    let (node, marker) = match founding.decide().await.map_err(ServerError::Replica)? {
        Decision::Found => {
            tracing::info!(expected_count, "all peers are empty, so this node founds the cluster");
            config.start = Start::Bootstrap;
            (NodeId(1), FOUNDER_FILE)
        }
        Decision::Join { member, node } => {
            tracing::info!(member, "a peer belongs to a cluster, so this node joins it");
            let others = peers.into_iter().filter(|peer| *peer != member);
            config.start = Start::Join([member.clone()].into_iter().chain(others).collect());
            (node, JOINER_FILE)
        }
    };
    with_file(&config.data_dir, create_folder).await?;
    let marker = config.data_dir.join(marker);
    with_file(&marker, |path| replace_file(path, b"This node waits for a majority of its cluster.\n"))
        .await?;
    if config.founding.chooses_id {
        config.node_id = node;
    }
    Ok(true)
}

/// Holds a new node back until a majority of the expected nodes votes. If a minority acknowledged a write and then
/// lost its disks, all nodes would be empty, and would found a cluster without that write.
pub async fn await_majority(config: &ServerConfig, cluster: &Cluster) -> Result<(), ServerError> {
    let Some(expected_count) = config.founding.expected_count else { return Ok(()) };
    let mut log_at = Instant::now() + LOG_EVERY;
    while cluster.replica().voters().len() * 2 <= expected_count {
        if Instant::now() >= log_at {
            log_at = Instant::now() + LOG_EVERY;
            tracing::warn!(
                expected_count,
                "this node waits until a majority of the nodes has joined its cluster"
            );
        }
        sleep(PAUSE).await;
    }
    remove_markers(config).await
}

async fn remove_markers(config: &ServerConfig) -> Result<(), ServerError> {
    with_file(&config.data_dir.join(FOUNDER_FILE), remove_marker).await?;
    with_file(&config.data_dir.join(JOINER_FILE), remove_marker).await
}

fn remove_marker(path: &Path) -> io::Result<()> {
    match fs::remove_file(path) {
        Ok(()) => path.parent().map_or(Ok(()), sync_folder),
        Err(error) if error.kind() == io::ErrorKind::NotFound => Ok(()),
        Err(error) => Err(error),
    }
}
