//! The metrics of the export of traces. The node counts them, because it runs the exporter.

use prometheus::IntCounter;

use crate::metrics::factory::MetricFactory;

pub struct OtlpMetrics {
    pub sent: IntCounter,
    pub dropped: IntCounter,
    pub retries: IntCounter,
    pub gaps: IntCounter,
}

impl OtlpMetrics {
    pub(super) fn new(make: &MetricFactory) -> Self {
        OtlpMetrics {
            sent: make.counter("orc_otlp_spans_sent_total", "Spans that the OTLP receiver has accepted."),
            dropped: make
                .counter("orc_otlp_spans_dropped_total", "Spans that the OTLP receiver has rejected."),
            retries: make
                .counter("orc_otlp_retries_total", "Requests to the OTLP receiver that are repeated."),
            gaps: make.counter(
                "orc_otlp_gaps_total",
                "Runs, or ranges of events, that were deleted before they were exported.",
            ),
        }
    }
}
