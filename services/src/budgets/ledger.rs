//! The value of a state key that records spending, and how a report changes it.

use std::time::Duration;

use orc_api::Timestamp;
use serde::{Deserialize, Serialize};

/// How long the balance of a step or run is kept after its last change.
const RETENTION: Duration = Duration::from_hours(90 * 24);

#[derive(Clone, Debug, Default, PartialEq, Serialize, Deserialize)]
#[serde(rename_all = "camelCase")]
pub(super) struct Balance {
    pub(super) spent_usd: f64,
    /// The end of the period, if the account has one.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub(super) until: Option<Timestamp>,
    /// The last reports of a step's running attempts. Two retries of one run can have an attempt each.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    reports: Vec<Report>,
}

/// What an attempt has spent since it began.
#[derive(Clone, Debug, PartialEq, Serialize, Deserialize)]
pub(super) struct Report {
    pub(super) task: String,
    pub(super) token: u64,
    pub(super) usd: f64,
}

impl Balance {
    /// Returns an empty balance if the period has ended. The key itself expires a moment later.
    pub(super) fn at(self, now: Timestamp) -> Balance {
        if self.until.is_some_and(|until| until <= now) { Balance::default() } else { self }
    }

    /// Remembers a report, and returns by how much it exceeds the attempt's earlier reports.
    pub(super) fn note(&mut self, report: &Report, is_running: impl Fn(&Report) -> bool) -> f64 {
        let is_own = |other: &Report| other.task == report.task && other.token == report.token;
        let known = self.reports.iter().find(|other| is_own(other)).map_or(0.0, |own| own.usd);
        let added = rounded(report.usd - known);
        if added > 0.0 {
            self.reports.retain(|other| !is_own(other) && is_running(other));
            self.reports.push(report.clone());
        }
        added.max(0.0)
    }

    /// Adds an amount, and returns how long the balance must be kept. The first amount begins the period.
    pub(super) fn add(&mut self, usd: f64, period: Option<Duration>, now: Timestamp) -> Duration {
        self.spent_usd = rounded(self.spent_usd + usd);
        let Some(period) = period else { return RETENTION };
        let until = self.until.get_or_insert(Timestamp(now.0 + period.as_millis() as u64));
        Duration::from_millis(until.0 - now.0)
    }
}

/// Rounds to millionths of a dollar, so that sums reach a limit exactly.
fn rounded(usd: f64) -> f64 {
    (usd * 1e6).round() / 1e6
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn each_dollar_of_an_attempt_counts_once() {
        let mut balance = Balance::default();
        for (task, token, usd, added) in [
            ("a", 1, 0.0, 0.0),
            ("a", 1, 0.1, 0.1),
            ("a", 1, 0.1, 0.0),
            ("b", 2, 0.5, 0.5),
            ("a", 1, 0.3, 0.2),
            ("a", 1, 0.2, 0.0),
            ("a", 1, 0.3, 0.0),
            ("b", 2, 0.6, 0.1),
            ("a", 3, 0.1, 0.1),
        ] {
            let report = Report { task: task.to_owned(), token, usd };
            assert_eq!(balance.note(&report, |other| other.task != task), added, "{report:?}");
        }
        assert_eq!(balance.reports.len(), 2, "the report of an ended attempt is dropped");
    }

    #[test]
    fn a_period_begins_with_its_first_spending() {
        let (mut balance, period) = (Balance::default(), Some(Duration::from_millis(100)));
        for (now, spent, kept_ms) in [(1_000, 0.1, 100), (1_060, 0.2, 40), (1_099, 0.3, 1), (1_100, 0.1, 100)]
        {
            balance = balance.at(Timestamp(now));
            let kept = balance.add(0.1, period, Timestamp(now));
            assert_eq!((balance.spent_usd, kept.as_millis()), (spent, kept_ms), "{now}");
        }
    }
}
