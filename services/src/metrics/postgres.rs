//! The metrics of the projection into PostgreSQL. The node sets them, because it runs the projection.

use prometheus::{Gauge, IntCounter, IntGauge};

use crate::metrics::factory::MetricFactory;

pub struct PostgresMetrics {
    pub lag_events: IntGauge,
    pub lag_seconds: Gauge,
    pub failing: IntGauge,
    pub events: IntCounter,
    pub gaps: IntCounter,
}

impl PostgresMetrics {
    pub(super) fn new(make: &MetricFactory) -> Self {
        PostgresMetrics {
            lag_events: make.gauge("orc_postgres_lag_events", "On the leader: events that PostgreSQL lacks."),
            lag_seconds: make.fractional_gauge(
                "orc_postgres_lag_seconds",
                "On the leader: age of the oldest event that PostgreSQL lacks.",
            ),
            failing: make.gauge(
                "orc_postgres_failing",
                "On the leader: 1 if the last attempt to write to PostgreSQL failed.",
            ),
            events: make
                .counter("orc_postgres_events_total", "Events that this node has written to PostgreSQL."),
            gaps: make.counter(
                "orc_postgres_gaps_total",
                "Ranges of events that expired before this node could write them to PostgreSQL.",
            ),
        }
    }
}
