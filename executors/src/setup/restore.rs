//! Replaces the files of a repeated step with the artifacts of its first attempt, which people may have approved.

use std::collections::BTreeMap;

use orc_client::TaskError;
use orc_client::wire::ArtifactRef;

use super::{Destination, Prepared, during, files_failed};
use crate::files::{Selection, until_dropped};
use crate::store_outage::{Work, wait_out};

impl Prepared<'_> {
    /// Artifacts may overlap, so all files are removed before the first download.
    pub(super) async fn restore_artifacts(
        &self,
        stored: &BTreeMap<String, Option<ArtifactRef>>,
    ) -> Result<(), TaskError> {
        for artifact in stored.keys().filter_map(|name| self.setup.artifacts.get(name)) {
            let selection = self.open("", true).and_then(|folder| Selection::new(folder, &artifact.paths));
            until_dropped(move |is_cancelled| selection?.remove_files(is_cancelled))
                .await
                .map_err(files_failed)?;
        }
        for (name, file) in stored.iter().filter_map(|(name, file)| Some((name, file.as_ref()?))) {
            let download = || self.download(name, file, Destination::Files(""));
            wait_out(self.ctx, Work::Pending, download)
                .await
                .map_err(during(format!("cannot restore the artifact {name}")))?;
        }
        Ok(())
    }
}
