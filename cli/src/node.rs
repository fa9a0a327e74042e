//! The command line delegates two operations to the `node` package: running a node, and reading backups
//! offline. The binary supplies the implementation, so this crate does not depend on consensus or storage.

use std::{error::Error, io, path::Path};

use futures::future::BoxFuture;
use orc_client::wire::Timestamp;
use orc_domain::Artifact;
use orc_runtime::tls::ClusterKey;
use serde::Serialize;

use crate::{Failure, cluster::backup::RestoreArgs, server::ServerArgs};

pub trait NodeProcess: Sync {
    /// Runs a node until it is stopped.
    fn serve<'a>(&'a self, verbose: u8, args: &'a ServerArgs) -> BoxFuture<'a, Result<(), Failure>>;
    /// Verifies a whole backup file. This call blocks.
    fn verify_backup(&self, file: &Path) -> Result<BackupSummary, Failure>;
    /// Lists the files whose content a backup refers to. It needs the new folder `scratch` meanwhile. This call blocks.
    fn list_backup_files(&self, file: &Path, scratch: &Path) -> Result<Vec<Artifact>, Failure>;
    /// Verifies the copy of such a file, and makes it durable. This call blocks.
    fn verify_copy(&self, path: &Path, file: &Artifact) -> io::Result<()>;
    /// Creates the data folder of a new cluster from a backup, and from the folder with the `copies` of its files.
    /// This call blocks.
    fn restore_backup(
        &self,
        args: &RestoreArgs,
        copies: Option<&Path>,
        key: Option<&ClusterKey>,
    ) -> Result<RestoredFolder, Failure>;
}

/// A node error and its exit code.
#[derive(Debug, thiserror::Error)]
#[error("{error}")]
pub struct NodeError {
    /// The label that is printed inside `error[…]`.
    pub subject: &'static str,
    pub exit_code: u8,
    #[source]
    pub error: Box<dyn Error + Send + Sync>,
}

/// The manifest of a backup, as JSON.
#[derive(Debug, Serialize)]
#[serde(rename_all = "camelCase")]
pub struct BackupSummary {
    pub rev: u64,
    pub state_hash: String,
    pub cluster_id: String,
    pub made_by: String,
    pub made_at: Timestamp,
    pub version: String,
}

#[derive(Debug)]
pub struct RestoredFolder {
    pub node: String,
    /// The id of the new cluster.
    pub cluster_id: String,
    pub backup: BackupSummary,
    /// The number of artifacts and caches that the backup lists without their content.
    pub artifact_count: u64,
    /// The number of those whose content was restored.
    pub restored_count: u64,
    /// Includes the credentials of repositories.
    pub secret_count: usize,
    pub unreadable_count: usize,
}
