//! The calls that upload, download and list artifacts and caches.

pub(crate) mod census;
pub(crate) mod checkpoints;
pub(crate) mod download;
pub(crate) mod error;
pub(crate) mod lists;
mod secrets;
pub(crate) mod upload;

use orc_domain::{ArtifactId, BadId};

use crate::http::{call::Call, problem::Refusal};

pub(crate) fn id_of(call: &Call) -> Result<ArtifactId, Refusal> {
    call.param("id")?
        .parse()
        .map_err(|error: BadId| Refusal::not_found(format!("there is no such file: {error}")))
}
