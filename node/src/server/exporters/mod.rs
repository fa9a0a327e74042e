//! Runs the exporters, which copy the cluster's history to other systems. Only the leader exports.

mod source;

use std::{sync::Arc, time::Duration};

use orc_actors::while_leader;
use orc_gateway::Gateway;
use orc_integrations::{
    otlp::{self, Progress},
    postgres::{Lag, Projection},
};
use orc_runtime::jobs::Jobs;
use orc_services::health::checks;
use tokio::time::sleep;

use crate::{config::ServerConfig, health::Monitor};
use source::NodeSource;

/// How often the metrics and the health of an exporter are updated.
const MEASURE_INTERVAL: Duration = Duration::from_millis(500);

/// Starts the exporters that the settings ask for.
pub(super) fn start(jobs: &Jobs, config: &ServerConfig, gateway: &Arc<Gateway>, monitor: &Arc<Monitor>) {
    if let Some(database) = config.postgres.clone() {
        // The projection survives a restart of the job, because its counts must not fall below the metrics.
        let context = (Arc::new(Projection::new(database)), NodeSource(gateway.clone()), monitor.clone());
        jobs.spawn("postgres", context, |(projection, source, monitor)| async move {
            let project =
                while_leader(source.0.cluster.replica().leadership(), |term| projection.run(&source, term));
            tokio::join!(project, measure_projection(&projection, &source, &monitor));
        });
    }
    if let Some(settings) = config.otlp.clone() {
        jobs.spawn("otlp", (NodeSource(gateway.clone()), settings), |(source, settings)| async move {
            let report = |progress| count_traces(&source.0, progress);
            while_leader(source.0.cluster.replica().leadership(), |_| {
                let health = source.0.metrics.integrations.track("otlp");
                otlp::export(source.clone(), settings.clone(), health, report)
            })
            .await;
        });
    }
}

async fn measure_projection(projection: &Projection, source: &NodeSource, monitor: &Monitor) {
    let metrics = &source.0.metrics.postgres;
    let health = source.0.metrics.integrations.track("postgres");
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
        let check = is_leader.then(|| checks::postgres(lag.age, progress.error.as_deref()));
        match check.as_ref().filter(|check| !check.is_ok) {
            Some(failed) => health.failed(&failed.message),
            None => health.succeeded(),
        };
        monitor.postgres.send_replace(check);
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
