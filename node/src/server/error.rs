//! The errors that stop a node or keep it from starting, and their exit codes.

use std::{net::SocketAddr, path::PathBuf};

use orc_domain::Rejection;
use orc_raft::replica::{Exclusion, StartFailure};

use orc_runtime::tls::{CertificateError, KeyError};
use orc_services::health::DiskSpace;

#[derive(Debug, thiserror::Error)]
pub enum ServerError {
    #[error("the store for artifacts cannot be opened")]
    Artifacts(#[source] std::io::Error),
    /// Raft or the storage failed to start. For example, the data folder may be damaged or belong to another
    /// node, which results in exit code 74.
    #[error("this node cannot start")]
    Replica(#[source] StartFailure),
    #[error("{address} cannot be listened on")]
    Listen {
        address: SocketAddr,
        #[source]
        source: std::io::Error,
    },
    #[error("the actors cannot start")]
    Actors(#[source] orc_actors::StartError),
    #[error("the logs of tasks in {folder} cannot be opened")]
    Logs {
        folder: PathBuf,
        #[source]
        source: std::io::Error,
    },
    /// The disk is full or nearly full.
    #[error(
        "the disk under {folder} has no room to go on ({room}; below {} MiB a node ends): make room and start the node \
         again, nothing has to be repaired",
        .room.out >> 20
    )]
    DiskFull { folder: PathBuf, room: DiskSpace },
    /// The first configuration of a new cluster is invalid.
    #[error("the cluster refuses its first configuration: {0}")]
    Settings(Rejection),
    #[error("this node cannot go on")]
    Excluded(#[source] Exclusion),
    #[error("{path} cannot be used: {error}")]
    File { path: PathBuf, error: std::io::Error },
    #[error(transparent)]
    Key(#[from] KeyError),
    #[error(
        "this node needs the cluster key to join: pass --invite with the result of `orc cluster invite`, or \
         copy cluster.pem from a member into the data folder"
    )]
    NoClusterKey,
    #[error(
        "with access on, the nodes of --bootstrap-expect need the same key: create it with `orc cluster key new \
         FILE`, and pass it to each node as --cluster-key"
    )]
    NoSharedKey,
    #[error("this cluster was founded with a key that is missing now: pass the same --cluster-key again")]
    FoundingWithoutKey,
    #[error("{0} is not the key of the cluster that made the invitation: delete the file, and start again")]
    KeyOfOtherCluster(PathBuf),
    #[error("an invitation is for joining a cluster: pass --join with the peer address of a member")]
    InviteWithoutJoin,
    #[error(transparent)]
    Certificate(#[from] CertificateError),
    #[error("the new certificate has expired or is not valid yet: check its dates and this machine's clock")]
    CertificateDates,
    #[error("{path} cannot be read: {error}; check tls.cert and tls.key")]
    CertificateFile { path: PathBuf, error: std::io::Error },
}

impl ServerError {
    pub fn exit_code(&self) -> u8 {
        match self {
            ServerError::Replica(failure) => u8::try_from(failure.exit_code()).unwrap_or(1),
            ServerError::Excluded(exclusion) => u8::try_from(exclusion.exit_code()).unwrap_or(1),
            ServerError::Listen { .. } => 69,
            ServerError::Artifacts(_)
            | ServerError::File { .. }
            | ServerError::Logs { .. }
            | ServerError::DiskFull { .. } => 74,
            ServerError::Actors(_) => 71,
            ServerError::Settings(_)
            | ServerError::Key(_)
            | ServerError::NoClusterKey
            | ServerError::NoSharedKey
            | ServerError::FoundingWithoutKey
            | ServerError::KeyOfOtherCluster(_)
            | ServerError::InviteWithoutJoin
            | ServerError::Certificate(_)
            | ServerError::CertificateDates
            | ServerError::CertificateFile { .. } => 78,
        }
    }
}
