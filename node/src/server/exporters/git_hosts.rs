//! Starts the jobs of the client for Git hosts, and gives them what they need from the node's state.

use std::{any::Any, sync::Arc};

use orc_actors::while_leader;
use orc_api::Timestamp;
use orc_domain::{CommitStatus, DeliveryCommand, State, StatusRun};
use orc_integrations::git_hosts::{Hosts, OpenRun, OpenStatus, StatusSource, report_statuses};
use orc_internal::git_host::Remote;
use orc_runtime::jobs::Jobs;
use orc_services::repositories::{client_mark, place_of_mark, place_of_run};

use super::source::NodeSource;

pub(super) fn start(jobs: &Jobs, source: NodeSource) {
    // The job shares the service's client, and with it the rate limits and the locks of statuses.
    let Ok(hosts) = source.0.repositories.hosts().cloned() else { return };
    let hosts: Arc<dyn Any + Send + Sync> = hosts;
    let hosts = hosts.downcast::<Hosts>().expect("the node has created this client");
    jobs.spawn("mirrors", (hosts.clone(), source.0.cluster.clone()), |(hosts, cluster)| async move {
        let mut access = cluster.watch_access();
        loop {
            let urls: Vec<_> = cluster
                .access()
                .repositories
                .values()
                .map(|row| row.settings.clone_url.to_string())
                .collect();
            hosts.keep_mirrors(&urls).await;
            if access.changed().await.is_err() {
                return;
            }
        }
    });
    jobs.spawn("commitStatuses", (hosts, source), |(hosts, source)| async move {
        while_leader(source.0.cluster.replica().leadership(), |_| {
            report_statuses(hosts.clone(), source.clone(), source.0.metrics.integrations.clone())
        })
        .await;
    });
}

impl StatusSource for NodeSource {
    async fn open_statuses(&self) -> Option<Vec<OpenStatus>> {
        if self.0.cluster.access().repositories.is_empty() {
            return Some(Vec::new());
        }
        let mut open = self.0.cluster.reader().inspect(State::open_statuses).await.ok()?;
        open.sort_by_key(|(_, status)| status.seq);
        let open = open.iter().map(|(key, status)| OpenStatus {
            key: key.to_string(),
            seq: status.seq,
            repository: status.repo.to_string(),
            changed_at: Timestamp(status.changed_at.0),
            runs: status.runs.iter().map(|run| self.open_run(status, run)).collect(),
            mark: place_of_mark(status).zip(status.mark.as_ref().map(|marked| client_mark(marked.mark))),
            id_on_host: self.0.cluster.repository(&status.repo).and_then(|row| row.settings.id_on_host),
        });
        Some(open.collect())
    }

    async fn remote(&self, repository: &str) -> Option<Remote> {
        self.0.cluster.read_barrier().await.ok()?;
        let row = self.0.cluster.repository(repository)?;
        self.0
            .repositories
            .remote(&row)
            .inspect_err(|error| tracing::warn!(repository, %error, "cannot send a status"))
            .ok()
    }

    async fn close(&self, status: &OpenStatus) -> bool {
        let command = DeliveryCommand::CloseStatus { key: status.key.as_str().into(), seq: status.seq };
        self.0.propose(None, command.into()).await.is_ok_and(|outcome| outcome.result.is_ok())
    }
}

impl NodeSource {
    fn open_run(&self, status: &CommitStatus, run: &StatusRun) -> OpenRun {
        let stage = self.0.cluster.reader().run(&run.run).map(|live| live.shown_status());
        OpenRun {
            id: run.run.to_string(),
            place: place_of_run(status, run),
            trust: run.trust as u8,
            is_reported: run.is_reported,
            stage,
        }
    }
}
