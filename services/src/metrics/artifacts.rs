//! The metrics of the store for artifacts and caches.

use orc_domain::State;
use prometheus::{IntCounter, IntGauge, IntGaugeVec};

use crate::{metrics::factory::MetricFactory, replica::Cluster};

pub(crate) struct ArtifactMetrics {
    files: IntGaugeVec,
    bytes: IntGaugeVec,
    disk: IntGauge,
    pub(crate) degraded: IntGauge,
    pub(crate) repairs: IntCounter,
}

impl ArtifactMetrics {
    pub(super) fn new(make: &MetricFactory) -> Self {
        ArtifactMetrics {
            files: make.gauges("orc_artifacts", "Stored artifacts and caches of the cluster.", &["kind"]),
            bytes: make.gauges(
                "orc_artifact_bytes",
                "Size of the cluster's artifacts and caches.",
                &["kind"],
            ),
            disk: make.gauge("orc_artifact_disk_bytes", "Size of the copies on this node."),
            degraded: make
                .gauge("orc_artifacts_degraded", "On the leader: files that are lost or still lack a copy."),
            repairs: make.counter(
                "orc_artifact_repairs_total",
                "Missing or damaged copies that this node has replaced.",
            ),
        }
    }

    pub(super) async fn measure(&self, cluster: &Cluster, disk_bytes: u64) {
        self.disk.set(disk_bytes.cast_signed());
        let Ok(totals) = cluster.replica().reader().inspect(State::artifact_totals).await else {
            return;
        };
        for (kind, (count, bytes)) in ["artifact", "cache"].into_iter().zip(totals) {
            self.files.with_label_values(&[kind]).set(count as i64);
            self.bytes.with_label_values(&[kind]).set(bytes.cast_signed());
        }
    }
}
