//! The results of a benchmark: the figures of each round, and the report with their medians.

use std::time::Duration;

use serde::Serialize;

use super::{Options, Workload, cluster::StartupTimes, fleet::FleetReport, waiting::Waiting};

/// The results of one round.
#[derive(Debug, Clone, PartialEq)]
pub struct RoundResult {
    /// The time over which the rate is calculated.
    pub seconds: f64,
    /// Operations per second.
    pub rate: f64,
    /// Median latency in milliseconds.
    pub p50_ms: f64,
    /// 90th percentile of the latency.
    pub p90_ms: f64,
    /// 99th percentile of the latency.
    pub p99_ms: f64,
    /// 99.9th percentile of the latency.
    pub p999_ms: f64,
    pub max_ms: f64,
    /// Failed operations, including those during the warm-up.
    pub errors: u64,
    pub first_error: Option<String>,
    /// The number of operations that were rejected and had no effect. Only fixed-rate benchmarks count them.
    pub refused: u64,
    /// The 99th-percentile latency of rejected operations.
    pub refused_p99_ms: f64,
    pub crash: Option<Crash>,
    pub fleet: Option<FleetReport>,
}

/// The effects of killing the leader.
#[derive(Debug, Clone, PartialEq, Serialize)]
#[serde(rename_all = "camelCase")]
pub struct Crash {
    /// The longest gap between acknowledged writes after the leader was killed.
    pub no_write_ms: f64,
    /// How long the write rate took to recover to 80 % after the leader was killed. Null if the rate never
    /// recovered.
    pub back_to_80_ms: Option<f64>,
    /// Acknowledged writes that were missing at the end.
    pub lost: u64,
    pub acknowledged: u64,
    /// The number of writes per second before the leader was killed.
    pub rate_before: f64,
}

/// Measurements of the temporary cluster.
#[derive(Debug, Clone, PartialEq, Serialize)]
#[serde(rename_all = "camelCase")]
pub struct ClusterStats {
    nodes: u16,
    #[serde(rename = "rssMiB")]
    rss_mib: Vec<f64>,
    #[serde(rename = "idleMiB")]
    idle_mib: Vec<f64>,
    start_ms: f64,
    formed_ms: f64,
    /// Each node's processor time for one operation, in microseconds. The first node is usually the leader.
    #[serde(skip_serializing_if = "Vec::is_empty")]
    cpu_us: Vec<f64>,
}

impl ClusterStats {
    /// `idle_mib` and `rss_mib` are the memory usage of the nodes before and after the load, respectively.
    pub(super) fn new(
        options: &Options,
        rss_mib: Vec<f64>,
        idle_mib: Vec<f64>,
        started: StartupTimes,
    ) -> ClusterStats {
        let millis = |time: Duration| rounded(time.as_secs_f64() * 1e3);
        let (start_ms, formed_ms) = (millis(started.first_write), millis(started.formed));
        ClusterStats { nodes: options.nodes, rss_mib, idle_mib, start_ms, formed_ms, cpu_us: Vec::new() }
    }

    /// Adds the median of each node's processor times in the rounds.
    pub(super) fn with_cpu(self, rounds: &[Vec<f64>]) -> ClusterStats {
        let nodes = rounds.iter().map(Vec::len).min().unwrap_or(0);
        let of_node =
            |node: usize| rounded(median(&rounds.iter().map(|round| round[node]).collect::<Vec<f64>>()));
        ClusterStats { cpu_us: (0..nodes).map(of_node).collect(), ..self }
    }
}

/// The report that `orc bench` prints, with medians over all rounds.
#[derive(Debug, Clone, PartialEq, Serialize)]
#[serde(rename_all = "camelCase")]
pub struct Report {
    /// `w1` to `w5`, or `fairness`.
    pub work: &'static str,
    /// The number of concurrent callers. It does not apply if there is a `targetRate`.
    pub in_flight: usize,
    /// Duration of each round.
    pub seconds: f64,
    /// Operations per second.
    pub rate: f64,
    /// Median latency in milliseconds.
    pub p50_ms: f64,
    /// 90th percentile of the latency.
    pub p90_ms: f64,
    /// 99th percentile of the latency.
    pub p99_ms: f64,
    /// 99.9th percentile of the latency.
    pub p999_ms: f64,
    /// The highest latency in any round.
    pub max_ms: f64,
    /// Failed operations in all rounds.
    pub errors: u64,
    #[serde(skip_serializing_if = "Option::is_none")]
    pub first_error: Option<String>,
    /// The operation on state keys.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub op: Option<&'static str>,
    /// The requested fixed rate.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub target_rate: Option<u32>,
    /// The number of operations that were rejected and had no effect, summed over all rounds. Present only in
    /// fixed-rate benchmarks.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub refused: Option<u64>,
    /// The 99th-percentile latency of rejected operations.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub refused_p99_ms: Option<f64>,
    /// The rate of each round.
    pub runs: Vec<f64>,
    #[serde(flatten)]
    pub crash: Option<Crash>,
    #[serde(flatten)]
    pub fleet: Option<FleetReport>,
    #[serde(flatten)]
    pub cluster: Option<ClusterStats>,
    #[serde(flatten)]
    pub waiting: Option<Waiting>,
}

impl Report {
    /// Formats results as notes if the report's table has no column for them.
    pub fn notes(&self) -> Vec<String> {
        let mut notes = Vec::new();
        if let (Some(refused @ 1..), Some(ms)) = (self.refused, self.refused_p99_ms) {
            notes.push(format!("{refused} refused without an effect; 99 % of them within {ms} ms"));
        }
        if let Some(crash) = &self.crash {
            let back =
                crash.back_to_80_ms.map_or("not before the end".to_owned(), |ms| format!("after {ms} ms"));
            notes.push(format!(
                "leader killed: no write for {} ms, back to 80 % of {} a second {back}, {} of {} writes lost",
                crash.no_write_ms, crash.rate_before, crash.lost, crash.acknowledged
            ));
        }
        notes.extend(self.fleet.iter().flat_map(FleetReport::notes));
        if let Some(cluster) = &self.cluster {
            notes.push(format!(
                "cluster of {}: first write after {:.0} ms, all nodes ready after {:.0} ms; memory in MiB {} idle, {} after the load",
                cluster.nodes,
                cluster.start_ms,
                cluster.formed_ms,
                list(&cluster.idle_mib),
                list(&cluster.rss_mib)
            ));
            if !cluster.cpu_us.is_empty() {
                notes.push(format!(
                    "processor time of each node in µs for one operation: {}",
                    list(&cluster.cpu_us)
                ));
            }
        }
        notes.extend(self.waiting.as_ref().map(Waiting::note));
        if self.runs.len() > 1 {
            notes.push(format!("medians of {} rounds, rates {}", self.runs.len(), list(&self.runs)));
        }
        notes
    }
}

/// Calculates the medians. There must be at least one round.
pub(super) fn report(options: &Options, rounds: &[RoundResult], cluster: Option<ClusterStats>) -> Report {
    let median_of = |figure: fn(&RoundResult) -> f64| {
        let figures: Vec<f64> = rounds.iter().map(figure).collect();
        rounded(median(&figures))
    };
    Report {
        work: options.work.name(),
        in_flight: options.in_flight,
        seconds: match options.work {
            Workload::Writes { .. } | Workload::Tasks { count: Some(_) } => median_of(|round| round.seconds),
            _ => options.length.as_secs_f64(),
        },
        rate: median_of(|round| round.rate),
        p50_ms: median_of(|round| round.p50_ms),
        p90_ms: median_of(|round| round.p90_ms),
        p99_ms: median_of(|round| round.p99_ms),
        p999_ms: median_of(|round| round.p999_ms),
        max_ms: rounded(rounds.iter().map(|round| round.max_ms).fold(0.0, f64::max)),
        errors: rounds.iter().map(|round| round.errors).sum(),
        first_error: rounds.iter().find_map(|round| round.first_error.clone()),
        op: options.work.state_op(),
        target_rate: options.rate,
        refused: options.rate.map(|_| rounds.iter().map(|round| round.refused).sum()),
        refused_p99_ms: options.rate.map(|_| median_of(|round| round.refused_p99_ms)),
        runs: rounds.iter().map(|round| rounded(round.rate)).collect(),
        crash: median_crash(rounds),
        fleet: FleetReport::of_rounds(rounds),
        cluster,
        waiting: None,
    }
}

/// Combines the crash results of all rounds. Write counts are summed, and the other figures are medians. A
/// recovery time is reported only if the rate recovered in every round.
fn median_crash(rounds: &[RoundResult]) -> Option<Crash> {
    let crashes: Vec<&Crash> = rounds.iter().filter_map(|round| round.crash.as_ref()).collect();
    if crashes.is_empty() {
        return None;
    }
    let figures =
        |figure: fn(&Crash) -> f64| -> Vec<f64> { crashes.iter().map(|crash| figure(crash)).collect() };
    let back: Option<Vec<f64>> = crashes.iter().map(|crash| crash.back_to_80_ms).collect();
    Some(Crash {
        no_write_ms: rounded(median(&figures(|crash| crash.no_write_ms))),
        back_to_80_ms: back.map(|back| rounded(median(&back))),
        lost: crashes.iter().map(|crash| crash.lost).sum(),
        acknowledged: crashes.iter().map(|crash| crash.acknowledged).sum(),
        rate_before: rounded(median(&figures(|crash| crash.rate_before))),
    })
}

/// Returns the median, or 0 if there are no values.
pub(super) fn median(values: &[f64]) -> f64 {
    let mut sorted = values.to_vec();
    sorted.sort_by(f64::total_cmp);
    match (sorted.len(), sorted.len() / 2) {
        (0, _) => 0.0,
        (length, middle) if length % 2 == 1 => sorted[middle],
        (_, middle) => f64::midpoint(sorted[middle - 1], sorted[middle]),
    }
}

/// Rounds to three decimals.
pub(super) fn rounded(value: f64) -> f64 {
    (value * 1e3).round() / 1e3
}

fn list(values: &[f64]) -> String {
    values.iter().map(|value| format!("{value:.0}")).collect::<Vec<_>>().join(", ")
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_median_is_the_middle() {
        for (values, expected) in
            [(&[][..], 0.0), (&[4.0], 4.0), (&[9.0, 1.0, 5.0], 5.0), (&[4.0, 1.0, 2.0, 9.0], 3.0)]
        {
            assert!((median(values) - expected).abs() < 1e-9, "{values:?}");
        }
    }

    #[test]
    fn lost_writes_are_summed_and_a_missing_recovery_has_no_median() {
        let round = |no_write_ms: f64, back_to_80_ms, lost| RoundResult {
            seconds: 1.0,
            rate: 1.0,
            p50_ms: 1.0,
            p90_ms: 1.0,
            p99_ms: 1.0,
            p999_ms: 1.0,
            max_ms: 1.0,
            errors: 0,
            first_error: None,
            refused: 0,
            refused_p99_ms: 0.0,
            fleet: None,
            crash: Some(Crash { no_write_ms, back_to_80_ms, lost, acknowledged: 10, rate_before: 1.0 }),
        };
        let crash = median_crash(&[round(1.0, Some(2.0), 0), round(3.0, Some(4.0), 2), round(2.0, None, 1)]);
        let crash = crash.expect("the rounds killed leaders");
        assert_eq!(
            (crash.no_write_ms, crash.back_to_80_ms, crash.lost, crash.acknowledged),
            (2.0, None, 3, 30)
        );
    }
}
