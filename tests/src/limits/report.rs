//! The results of the overload test, including the broken promises.

use std::{collections::BTreeMap, time::Duration};

use super::{
    calls, flood, holders,
    probes::{self, Latencies},
    refused::OVER_LIMIT_CALLS,
};

/// The memory limit of a node, in bytes.
pub const MEMORY_MAX: u64 = 1 << 30;
/// The maximum factor by which the latency under overload may exceed the baseline.
const SLOWDOWN_MAX: f64 = 5.0;
/// The minimum number of calls of each kind for a meaningful comparison.
const CALLS_MIN: usize = 100;

pub struct Report {
    /// The highest memory use of each node, in bytes.
    pub peaks: Vec<u64>,
    /// The number of rejections, by limit and answer.
    pub answers: BTreeMap<(&'static str, String), u64>,
    /// The latencies of accepted calls before the overload.
    pub calm: Latencies,
    /// The latencies of accepted calls during the overload.
    pub overload: Latencies,
    /// The error of the final check, if accepted work was missing.
    pub lost: Option<anyhow::Error>,
}

/// Every limit with its expected answer.
pub fn expected() -> impl Iterator<Item = (&'static str, &'static str)> {
    let over_limit = OVER_LIMIT_CALLS.iter().map(|over_limit| (over_limit.limit, over_limit.expected));
    over_limit.chain(calls::EXPECTED).chain(holders::EXPECTED).chain(flood::EXPECTED)
}

impl Report {
    /// Prints the results and returns all problems that were found.
    pub fn print(&self) -> Vec<String> {
        let mut wrong: Vec<String> = self.lost.iter().map(|error| format!("{error:#}")).collect();
        for (node, peak) in (1..).zip(&self.peaks) {
            println!("node-{node:<26} at most {} MiB", peak >> 20);
            if *peak > MEMORY_MAX {
                wrong.push(format!("node-{node} had {} MiB", peak >> 20));
            }
        }
        for ((limit, answer), count) in &self.answers {
            println!("{limit:<31} {answer:<28} {count:>9}");
            // An ordinary call may be rejected only with a 4xx status or `503 OVERLOADED`. Exceeding a limit
            // must never cause an internal error.
            let is_refusal = answer.starts_with('4') || answer == "503 OVERLOADED";
            if answer.contains("INTERNAL") || (probes::kinds().any(|kind| kind == *limit) && !is_refusal) {
                wrong.push(format!("{limit}: {count} times {answer}"));
            }
        }
        for (limit, answer) in expected() {
            if !self.answers.contains_key(&(limit, answer.to_owned())) {
                wrong.push(format!("{limit}: no call was answered with {answer}"));
            }
        }
        println!(
            "{:<26} {:>8} {:>9} {:>9} | {:>8} {:>9} {:>9} | p99",
            "admitted calls, ms", "calm", "p50", "p99", "pressed", "p50", "p99"
        );
        wrong.extend(probes::kinds().filter_map(|kind| self.compare(kind)));
        wrong
    }

    fn compare(&self, kind: &'static str) -> Option<String> {
        let of = |latencies: &Latencies| {
            let times = probes::times(latencies, kind);
            let at = |percent| times.percentile(percent).map_or(f64::NAN, millis);
            (latencies.get(kind).map_or(0, Vec::len), at(50), at(99))
        };
        let (calm, overload) = (of(&self.calm), of(&self.overload));
        let ratio = overload.2 / calm.2;
        println!(
            "{kind:<26} {:>8} {:>9.2} {:>9.2} | {:>8} {:>9.2} {:>9.2} | x {ratio:.2}",
            calm.0, calm.1, calm.2, overload.0, overload.1, overload.2
        );
        if calm.0 < CALLS_MIN || overload.0 < CALLS_MIN {
            return Some(format!("{kind}: {} and {} calls are too few", calm.0, overload.0));
        }
        (ratio > SLOWDOWN_MAX).then(|| format!("{kind}: p99 is {ratio:.1} times that without pressure"))
    }
}

fn millis(time: Duration) -> f64 {
    time.as_secs_f64() * 1000.0
}
