//! Runs the exporters, which copy the cluster's history to other systems. Only the leader exports.

use std::{sync::Arc, time::Duration};

use orc_api::{StateEntry, TaskView, Timestamp};
use orc_gateway::{Gateway, export, health::checks};
use orc_integrations::{
    otlp::{self, Progress},
    postgres::{Lag, Projection},
    source::{Events, Ids, Listing, Recorded, Run, Source, Stopped},
};
use orc_raft::store::EventsError;
use orc_runtime::jobs::Jobs;
use tokio::time::sleep;

use crate::{config::ServerConfig, health::Monitor};

/// How often the metrics and the health of an exporter are updated.
const MEASURE_INTERVAL: Duration = Duration::from_millis(500);

/// Starts the exporters that the settings ask for.
pub(super) fn start(jobs: &Jobs, config: &ServerConfig, gateway: &Arc<Gateway>, monitor: &Arc<Monitor>) {
    if let Some(database) = config.postgres.clone() {
        // The projection survives a restart of the job, because its counts must not fall below the metrics.
        let context = (Arc::new(Projection::new(database)), NodeSource(gateway.clone()), monitor.clone());
        jobs.spawn("postgres", context, |(projection, source, monitor)| async move {
            let project = while_leader(&source.0, |term| projection.run(&source, term));
            tokio::join!(project, measure_projection(&projection, &source, &monitor));
        });
    }
    if let Some(settings) = config.otlp.clone() {
        jobs.spawn("otlp", (NodeSource(gateway.clone()), settings), |(source, settings)| async move {
            let report = |progress| count_traces(&source.0, progress);
            while_leader(&source.0, |_| otlp::export(source.clone(), settings.clone(), report)).await;
        });
    }
}

/// Runs `export` for each term in which this node leads, and drops it when the leadership ends.
async fn while_leader<F: Future>(gateway: &Gateway, mut export: impl FnMut(u64) -> F) {
    let mut leadership = gateway.cluster.replica().leadership();
    loop {
        let Ok(term) = leadership.wait_for(|now| now.is_leader).await.map(|now| now.term) else { return };
        tokio::select! {
            _ = export(term) => return,
            _ = leadership.wait_for(|now| !now.is_leader || now.term != term) => {}
        }
    }
}

async fn measure_projection(projection: &Projection, source: &NodeSource, monitor: &Monitor) {
    let metrics = &source.0.metrics.postgres;
    loop {
        sleep(MEASURE_INTERVAL).await;
        let (is_leader, progress) = (source.0.cluster.leadership().is_leader, projection.progress());
        let Ok(lag) = (if is_leader { projection.lag(source).await } else { Ok(Lag::default()) }) else {
            return;
        };
        metrics.lag_events.set(lag.events.cast_signed());
        metrics.lag_seconds.set(lag.age.as_secs_f64());
        metrics.failing.set(i64::from(is_leader && progress.error.is_some()));
        metrics.events.inc_by(progress.events - metrics.events.get());
        metrics.gaps.inc_by(progress.gaps - metrics.gaps.get());
        monitor
            .postgres
            .send_replace(is_leader.then(|| checks::postgres(lag.age, progress.error.as_deref())));
    }
}

fn count_traces(gateway: &Gateway, progress: Progress) {
    let metrics = &gateway.metrics.otlp;
    match progress {
        Progress::Sent(spans) => metrics.sent.inc_by(spans),
        Progress::Dropped(spans) => metrics.dropped.inc_by(spans),
        Progress::Retry => metrics.retries.inc(),
        Progress::Gap => metrics.gaps.inc(),
    }
}

#[derive(Clone)]
struct NodeSource(Arc<Gateway>);

impl Source for NodeSource {
    fn cluster_id(&self) -> String {
        self.0.cluster.replica().cluster().to_string()
    }

    fn now(&self) -> Timestamp {
        Timestamp(self.0.cluster.now().0)
    }

    fn last_seq(&self) -> u64 {
        self.0.cluster.last_seq()
    }

    async fn await_event_after(&self, seq: u64) {
        // The events of a log entry are published before the entry counts as applied.
        let mut applied = self.0.cluster.replica().reader().applied();
        while self.last_seq() <= seq && applied.changed().await.is_ok() {}
    }

    async fn events(&self, seq: u64, limit: usize) -> Result<Events, Stopped> {
        match export::events(&self.0, seq, limit).await {
            Ok(export::Events { items, upto }) => {
                let items = items.into_iter().map(|(event, run_id)| Recorded { event, run_id }).collect();
                Ok(Events::Page { items, upto })
            }
            Err(EventsError::Compacted { first_seq }) => Ok(Events::Compacted { first_seq }),
            Err(EventsError::Read(_)) => Err(Stopped),
        }
    }

    async fn run_ends(&self, seq: u64, limit: usize) -> Result<Events<String>, Stopped> {
        match export::run_ends(&self.0, seq, limit).await {
            Ok((items, upto)) => Ok(Events::Page { items, upto }),
            Err(EventsError::Compacted { first_seq }) => Ok(Events::Compacted { first_seq }),
            Err(EventsError::Read(_)) => Err(Stopped),
        }
    }

    async fn run(&self, id: &str) -> Result<Option<Run>, Stopped> {
        let found = export::run(&self.0, id).await.map_err(|_| Stopped)?;
        Ok(found.map(|(report, actions)| Run { report, actions }))
    }

    async fn task(&self, id: &str) -> Result<Option<TaskView>, Stopped> {
        export::task(&self.0, id).await.map_err(|_| Stopped)
    }

    fn key(&self, key: &str) -> Option<StateEntry> {
        export::key(&self.0, key)
    }

    async fn set_key(&self, key: &str, json: String) -> bool {
        export::set_key(&self.0, key, json).await
    }

    async fn ids(&self, listing: Listing, cursor: Option<&str>, limit: usize) -> Result<Ids, Stopped> {
        let page = match listing {
            Listing::Runs => export::run_ids(&self.0, cursor, limit).await,
            Listing::Tasks => export::task_ids(&self.0, cursor, limit).await,
            Listing::Keys => Ok(export::key_names(&self.0, cursor, limit)),
        };
        page.map(|(items, next)| Ids { items, next }).map_err(|_| Stopped)
    }
}
