//! Sets the initial configuration, rules version and access mode of a new cluster. The node that bootstraps
//! the cluster proposes them.

use std::{fs, io::ErrorKind, time::Duration};

use orc_actors::ProposerHandle;
use orc_domain::{
    AccessCommand, AccessMode, Command, Idempotency, IdempotencyKey, Proposal, Rules, Unavailable,
};
use orc_raft::store::{create_folder, replace_file, sync_folder};
use orc_services::replica::Cluster;
use tokio::time::sleep;

use super::{ServerError, with_file};
use crate::config::{ServerConfig, Start};

/// A fixed idempotency key ensures that the initial configuration is applied only once, even if the node
/// restarts.
const KEY: Idempotency = Idempotency { key: IdempotencyKey(*b"orc first config"), request: 0 };
const PAUSE: Duration = Duration::from_millis(100);
/// The number of events that the initial configuration emits.
const EVENTS_OF_CONFIG: u64 = 1;
/// This file holds the access mode of a new cluster until the log does.
const PENDING_MODE_FILE: &str = "FOUNDING";

/// Returns the access mode that this node must set before it serves calls. The mode reaches the disk before
/// the cluster exists, so a restart completes the founding whatever its flags are.
pub async fn pending_mode(
    config: &ServerConfig,
    is_first_start: bool,
) -> Result<Option<AccessMode>, ServerError> {
    let (path, mode) = (config.data_dir.join(PENDING_MODE_FILE), config.access.mode);
    if is_first_start && config.start == Start::Bootstrap && mode != AccessMode::Open {
        with_file(&config.data_dir, create_folder).await?;
        with_file(&path, move |path| replace_file(path, mode.name().as_bytes())).await?;
        return Ok(Some(mode));
    }
    let stored = with_file(&path, |path| match fs::read(path) {
        Ok(text) if text == AccessMode::Observe.name().as_bytes() => Ok(Some(AccessMode::Observe)),
        Ok(_) => Ok(Some(AccessMode::On)),
        Err(error) if matches!(error.kind(), ErrorKind::NotFound | ErrorKind::NotADirectory) => Ok(None),
        Err(error) => Err(error),
    })
    .await?;
    if is_first_start && stored.is_some() {
        // The earlier attempt created no cluster.
        clear_pending_mode(config).await?;
        return Ok(None);
    }
    Ok(stored)
}

/// Every mode other than `open` needs a cluster key.
pub fn check_key(pending_mode: Option<AccessMode>, has_key: bool) -> Result<(), ServerError> {
    if pending_mode.is_some() && !has_key { Err(ServerError::FoundingWithoutKey) } else { Ok(()) }
}

/// Sets the access mode of a new cluster, and returns when this node has applied it.
pub async fn set_mode(
    cluster: &Cluster,
    proposer: &ProposerHandle,
    config: &ServerConfig,
    mode: AccessMode,
) -> Result<(), ServerError> {
    if cluster.rules() < Rules::V4 {
        propose(proposer, Command::RaiseRules { to: config.rules }.into()).await?;
    }
    if cluster.access_mode() == AccessMode::Open {
        propose(proposer, Command::from(AccessCommand::SetMode { mode, audit_all: None }).into()).await?;
    }
    while cluster.access_mode() == AccessMode::Open {
        sleep(PAUSE).await;
    }
    clear_pending_mode(config).await
}

async fn clear_pending_mode(config: &ServerConfig) -> Result<(), ServerError> {
    with_file(&config.data_dir.join(PENDING_MODE_FILE), |path| fs::remove_file(path)).await?;
    with_file(&config.data_dir, sync_folder).await
}

/// Sets up a new cluster. After a restart, does nothing if the cluster is already set up or its configuration
/// has been changed.
pub async fn set_up(
    cluster: &Cluster,
    proposer: &ProposerHandle,
    config: &ServerConfig,
    is_first_start: bool,
) -> Result<(), ServerError> {
    // At the first start, a node that has just joined may have written already. After a restart, only a cluster
    // without events is new.
    if (is_first_start || cluster.last_seq() == 0) && *cluster.config() != config.cluster {
        let command = Command::Configure(Box::new(config.cluster.clone()));
        propose(proposer, Proposal { command, idempotency: Some(KEY) }).await?;
    }
    // Nodes that start together may have joined by now. After a restart, however, other members might run an
    // older release, so only a node that is still alone completes an interrupted setup.
    let is_unused = cluster.members() == [cluster.node()] && cluster.last_seq() <= EVENTS_OF_CONFIG;
    if is_first_start || (is_unused && cluster.rules() == Rules::V0) {
        propose(proposer, Command::RaiseRules { to: config.rules }.into()).await?;
    }
    Ok(())
}

async fn propose(proposer: &ProposerHandle, proposal: Proposal) -> Result<(), ServerError> {
    loop {
        match proposer.propose(proposal.clone()).await {
            Ok(outcome) => return outcome.result.map(|_| ()).map_err(ServerError::Settings),
            Err(Unavailable::ShuttingDown) => return Ok(()),
            Err(reason) => {
                tracing::debug!(%reason, "the first configuration of the cluster could not be proposed yet");
                sleep(PAUSE).await;
            }
        }
    }
}
