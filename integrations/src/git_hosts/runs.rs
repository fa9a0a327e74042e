//! Reads runs from the cluster, but only those that may have a commit.

use std::{collections::BTreeMap, sync::Arc};

use orc_client::{
    Client,
    wire::{Event, RunReport, codes},
};
use serde::Deserialize;

use super::{commit::Service, journal::Record, selection::Selection};

pub(super) type ClusterResult<T> = Result<T, orc_client::Error>;

pub(super) const CREATED: &str = "workflow.created";

#[derive(Clone)]
pub(super) struct Runs {
    pub(super) client: Client,
    pub(super) service: Service,
    pub(super) selection: Arc<Selection>,
}

impl Runs {
    /// Adds a new record to the event that creates a run with a commit.
    pub(super) async fn with_record(
        &self,
        event: ClusterResult<Event>,
    ) -> ClusterResult<(Event, Option<Record>)> {
        #[derive(Deserialize)]
        #[serde(rename_all = "camelCase")]
        struct Created {
            started_by: String,
            labels: BTreeMap<String, String>,
        }
        let event = event?;
        if event.kind != CREATED {
            return Ok((event, None));
        }
        let Created { started_by, labels } = event.data().map_err(orc_client::Error::Decode)?;
        let record = self.record(&event.subject, &started_by, &labels).await?;
        Ok((event, record))
    }

    pub(super) async fn record(
        &self,
        id: &str,
        started_by: &str,
        labels: &BTreeMap<String, String>,
    ) -> ClusterResult<Option<Record>> {
        if !self.selection.is_candidate(self.service, started_by, labels) {
            return Ok(None);
        }
        let Some(RunReport { run, .. }) = self.report(id).await? else { return Ok(None) };
        let target = self.selection.target(self.service, &run);
        let (run_id, created_at) = (run.id, run.created_at);
        Ok(target.map(|target| Record { target, run_id, created_at, shown: None, is_closed: false }))
    }

    /// Returns `None` for a run that was deleted.
    pub(super) async fn report(&self, id: &str) -> ClusterResult<Option<RunReport>> {
        match self.client.runs().report(id).await {
            Err(error) if error.code() == codes::NOT_FOUND => Ok(None),
            report => report.map(Some),
        }
    }
}
