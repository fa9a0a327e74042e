//! The Prometheus metrics of this node. `docs/reference/metrics.md` describes each one. Labels contain no
//! ids, and the number of values per label is limited.

pub mod activity;
mod agent_work;
mod artifacts;
mod collect;
mod counters;
mod databases;
mod ended_runs;
mod factory;
mod feed;
mod label_values;
mod otlp;
mod postgres;
mod storage;
#[cfg(test)]
mod tests;
mod tokens;
mod tracker;

use std::{
    path::PathBuf,
    sync::{
        Arc,
        atomic::{AtomicI64, Ordering},
    },
    time::Duration,
};

use orc_domain::{ComponentId, NodeId};
use orc_raft::{phases::Phases, replica::Leadership};
use prometheus::{GaugeVec, Histogram, HistogramVec, IntCounter, IntCounterVec, IntGaugeVec, Registry};
use tokio::sync::{Mutex, watch};

pub use crate::metrics::collect::Readings;
use crate::metrics::{
    activity::ActivityCounts, agent_work::AgentWorkMetrics, collect::Gauges, counters::EventCounters,
    factory::MetricFactory, label_values::LabelValues, storage::Storage,
};

pub struct Metrics {
    pub(crate) artifacts: artifacts::ArtifactMetrics,
    /// The health of the outside systems that this node calls.
    pub integrations: orc_internal::outside::Registry,
    pub otlp: otlp::OtlpMetrics,
    pub postgres: postgres::PostgresMetrics,
    registry: Registry,
    http_requests: IntCounterVec,
    http_duration: HistogramVec,
    proposals: Histogram,
    proposals_unanswered: IntCounter,
    sse_clients: Arc<AtomicI64>,
    replies: HistogramVec,
    leader_changes: IntCounter,
    /// The leader and term that were counted last.
    counted_leader: parking_lot::Mutex<Option<(NodeId, u64)>>,
    access_refused: IntCounterVec,
    tls_ends: IntGaugeVec,
    integrations_failing: IntGaugeVec,
    integration_names: LabelValues,
    tokens: tokens::TokenMetrics,
    agent_work: AgentWorkMetrics,
    job_restarts: IntCounterVec,
    start_phases: GaugeVec,
    event_counters: EventCounters,
    gauges: Gauges,
    /// Prevents concurrent scrapes, because each scrape clears and refills the labelled gauges.
    scrape: Mutex<()>,
    storage: Storage,
    databases: databases::DatabaseMetrics,
    actions: LabelValues,
    components: LabelValues,
    #[cfg(test)]
    known: Vec<factory::MetricInfo>,
}

/// A guard that counts an event stream as open until the guard is dropped.
pub struct SseClient(Arc<AtomicI64>);

impl Drop for SseClient {
    fn drop(&mut self) {
        self.0.fetch_sub(1, Ordering::Relaxed);
    }
}

impl Metrics {
    /// `data_dir` is the folder whose size is reported.
    pub fn new(data_dir: PathBuf) -> Metrics {
        let make = MetricFactory::default();
        make.version();
        make.process();
        let actions = LabelValues::default();
        let http_requests =
            make.counters("orc_http_requests_total", "Answered requests.", &["route", "method", "status"]);
        let http_duration =
            make.answers_by("orc_http_request_duration_seconds", "Time to answer, by route.", "route");
        let proposals = make.answers("orc_raft_proposal_seconds", "Time until a proposal was decided.");
        let proposals_unanswered =
            make.counter("orc_raft_proposals_unanswered_total", "Proposals with an unknown outcome.");
        let replies = make.answers_by(
            "orc_component_response_seconds",
            "Time until a component connected here replied to a message.",
            "component",
        );
        let leader_changes =
            make.counter("orc_raft_leader_changes_total", "Leaders seen since this node started.");
        let access_refused =
            make.counters("orc_access_refused_total", "Calls that access control refused.", &["reason"]);
        let tls_ends = make.gauges(
            "orc_tls_ends_seconds",
            "Unix time at which the HTTPS certificate expires.",
            &["source"],
        );
        let integrations_failing =
            make.gauges("orc_integration_failing", "1 while an integration fails.", &["integration"]);
        let (tokens, agent_work) = (tokens::TokenMetrics::new(&make), AgentWorkMetrics::new(&make));
        let job_restarts =
            make.counters("orc_job_restarts_total", "Restarts of a job after a panic.", &["name"]);
        let start_phases =
            make.fractional_gauges("orc_start_seconds", "Time to start, by phase.", &["phase"]);
        let (event_counters, gauges) = (EventCounters::new(&make, actions.clone()), Gauges::new(&make));
        let artifacts = artifacts::ArtifactMetrics::new(&make);
        let databases = databases::DatabaseMetrics::new(&make);
        let postgres = postgres::PostgresMetrics::new(&make);
        let otlp = otlp::OtlpMetrics::new(&make);
        let (registry, _known) = make.finish();
        Metrics {
            artifacts,
            integrations: Default::default(),
            otlp,
            postgres,
            registry,
            http_requests,
            http_duration,
            proposals,
            proposals_unanswered,
            sse_clients: Arc::default(),
            replies,
            leader_changes,
            counted_leader: parking_lot::Mutex::default(),
            access_refused,
            tls_ends,
            integrations_failing,
            integration_names: LabelValues::default(),
            tokens,
            agent_work,
            job_restarts,
            start_phases,
            event_counters,
            gauges,
            scrape: Mutex::new(()),
            storage: Storage::new(data_dir),
            databases,
            actions,
            components: LabelValues::default(),
            #[cfg(test)]
            known: _known,
        }
    }

    pub fn record_start(&self, phases: &Phases) {
        for (phase, took) in phases.ended() {
            self.start_phases.with_label_values(&[phase]).set(took.as_secs_f64());
        }
    }

    /// Counts a response. `route` is the template of the path, without ids.
    pub fn http(&self, route: &str, method: &str, status: u16, took: Duration) {
        let method = match method {
            "GET" | "HEAD" | "POST" | "PUT" | "DELETE" | "PATCH" | "OPTIONS" => method,
            _ => "OTHER",
        };
        let status = status.to_string();
        self.http_requests.with_label_values(&[route, method, status.as_str()]).inc();
        self.http_duration.with_label_values(&[route]).observe(took.as_secs_f64());
    }

    /// Counts a refused call. `reason` must come from a fixed list.
    pub fn access_refused(&self, reason: &str) {
        self.access_refused.with_label_values(&[reason]).inc();
    }

    /// Records the Unix time at which the HTTPS certificate expires.
    pub fn certificate_ends(&self, source: &str, seconds: i64) {
        self.tls_ends.with_label_values(&[source]).set(seconds);
    }

    /// Counts a proposal. `decided` is false if its outcome is unknown.
    pub fn proposal(&self, took: Duration, decided: bool) {
        match decided {
            true => self.proposals.observe(took.as_secs_f64()),
            false => self.proposals_unanswered.inc(),
        }
    }

    /// Counts an event stream until the returned guard is dropped.
    pub fn sse_client(&self) -> SseClient {
        self.sse_clients.fetch_add(1, Ordering::Relaxed);
        SseClient(self.sse_clients.clone())
    }

    /// Records the response time of a component that is connected to this node.
    pub fn replied(&self, component: &ComponentId, took: Duration) {
        let component = self.components.label(component.as_str());
        self.replies.with_label_values(&[component]).observe(took.as_secs_f64());
    }

    pub fn activity(&self) -> parking_lot::MutexGuard<'_, ActivityCounts> {
        self.event_counters.activity.lock()
    }

    /// Counts the leader changes that this node observes.
    pub async fn follow_leadership(self: Arc<Self>, mut leadership: watch::Receiver<Leadership>) {
        loop {
            let seen = *leadership.borrow_and_update();
            if let Some(leader) = seen.leader.map(|node| (node, seen.term))
                && self.counted_leader.lock().replace(leader) != Some(leader)
            {
                self.leader_changes.inc();
            }
            if leadership.changed().await.is_err() {
                return;
            }
        }
    }
}
