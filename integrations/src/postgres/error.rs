//! The reasons why the projection starts again from its checkpoint. Logs and health checks show their messages.

use std::{error::Error, io, iter::successors, time::Duration};

use orc_internal::outside::CredentialError;

use crate::{source::Stopped, tls};

const MOVE_ASIDE: &str =
    "use another database, or keep the old tables with `ALTER SCHEMA orc RENAME TO orc_old`";

#[derive(Debug, thiserror::Error)]
pub(super) enum ProjectionError {
    #[error("{}", describe(.0))]
    Database(#[from] tokio_postgres::Error),
    #[error(transparent)]
    Password(#[from] CredentialError),
    #[error(transparent)]
    Lookup(#[from] io::Error),
    /// Has the server and the error of each attempt to connect.
    #[error("{}", .0.join("; "))]
    NoServer(Vec<String>),
    #[error("the database closed the connection")]
    Closed,
    #[error("the database did not answer within {0:?}")]
    Silent(Duration),
    #[error("the database has the encoding {0}: create one with `ENCODING 'UTF8'`")]
    Encoding(String),
    #[error(
        "the schema `orc` has version {found}, and this node knows only version {known}: upgrade the node"
    )]
    NewerSchema { found: i32, known: i32 },
    #[error(
        "the schema `orc` belongs to cluster {0}, and a new or restored cluster has another id: {MOVE_ASIDE}"
    )]
    OtherCluster(String),
    #[error(
        "the database has events that this cluster lacks, as after a return to old data folders: {MOVE_ASIDE}"
    )]
    OtherHistory,
    #[error(
        "a leader of the later term {0} has written to the database. If this node still leads: {MOVE_ASIDE}"
    )]
    LaterTerm(u64),
    #[error("the checkpoint in the database was changed by another writer")]
    CheckpointMoved,
    #[error("a row cannot be written as JSON: {0}")]
    Json(#[from] serde_json::Error),
    #[error(transparent)]
    Stopped(#[from] Stopped),
}

/// Leaves out the `DETAIL` of the server, which can quote a whole row.
fn describe(error: &tokio_postgres::Error) -> String {
    match error.as_db_error() {
        Some(error) => format!("{} (SQLSTATE {})", error.message(), error.code().code()),
        None => {
            let text = with_causes(error);
            tls::rejection(&text).unwrap_or(&text).to_owned()
        }
    }
}

/// The driver's own message names only the kind of error.
pub(super) fn with_causes(error: &tokio_postgres::Error) -> String {
    let causes = successors(Some(error as &dyn Error), |&error| error.source());
    causes.map(ToString::to_string).collect::<Vec<_>>().join(": ")
}
