//! Pauses all calls while the key's rate limit is reached. The limits come only from Linear's headers,
//! because Linear changes them and other programs share them.

use std::time::{Duration, UNIX_EPOCH};

use parking_lot::Mutex;
use reqwest::header::HeaderMap;
use tokio::time::Instant;

use crate::http;

/// Each budget, with the remainder at which it counts as spent. A refused request leaves some complexity
/// unused, so that budget is spent when it no longer covers the largest query of the bridge.
const BUDGETS: [(&str, i64); 3] = [("requests", 0), ("endpoint-requests", 0), ("complexity", 1_000)];
const PAUSE_MIN: Duration = Duration::from_secs(1);
/// The pause after a refusal that names no time.
const PAUSE_DEFAULT: Duration = Duration::from_secs(10);
/// Linear's budgets last an hour, so a later reset is an error.
const PAUSE_MAX: Duration = Duration::from_secs(3_600);
/// Polls leave this part of a budget unused.
const RESERVED_PERCENT: i64 = 10;
/// Linear refills a budget steadily, so a poll is tried again after this time.
const LOW_FOR: Duration = Duration::from_secs(30);

#[derive(Default)]
pub(super) struct Budget {
    paused_until: Mutex<Option<Instant>>,
    /// Until this time, the rest of a budget is kept for deliveries and writes.
    low_until: Mutex<Option<Instant>>,
}

impl Budget {
    /// The time until calls may continue, if they are paused.
    pub(super) fn pause_left(&self) -> Option<Duration> {
        let left = self.paused_until.lock().as_ref()?.saturating_duration_since(Instant::now());
        (!left.is_zero()).then_some(left)
    }

    pub(super) fn may_poll(&self) -> bool {
        self.pause_left().is_none() && self.low_until.lock().is_none_or(|until| until <= Instant::now())
    }

    /// Reads the headers of a response. `is_refused` says that Linear refused the request for its rate.
    pub(super) fn observe(&self, headers: &HeaderMap, is_refused: bool) {
        let number = |name: String| headers.get(name)?.to_str().ok()?.parse::<i64>().ok();
        let is_low = |(name, _): &(&str, i64)| {
            let [limit, remaining] =
                ["limit", "remaining"].map(|part| number(format!("x-ratelimit-{name}-{part}")));
            limit.zip(remaining).is_some_and(|(limit, remaining)| remaining < limit / 100 * RESERVED_PERCENT)
        };
        *self.low_until.lock() = BUDGETS.iter().any(is_low).then(|| Instant::now() + LOW_FOR);
        let Some(pause) = pause(headers, is_refused) else { return };
        tracing::warn!(?pause, "the rate limit of Linear is reached, and calls are paused");
        let mut paused_until = self.paused_until.lock();
        *paused_until = (*paused_until).max(Some(Instant::now() + pause));
    }
}

fn pause(headers: &HeaderMap, is_refused: bool) -> Option<Duration> {
    let reset = BUDGETS.iter().filter_map(|(name, spent_at)| time_to_reset(headers, name, *spent_at)).max();
    let pause =
        if is_refused { http::retry_after(headers).or(reset).unwrap_or(PAUSE_DEFAULT) } else { reset? };
    Some(pause.clamp(PAUSE_MIN, PAUSE_MAX))
}

/// Returns `None` unless the budget is spent.
fn time_to_reset(headers: &HeaderMap, budget: &str, spent_at: i64) -> Option<Duration> {
    let header = |part: &str| headers.get(format!("x-ratelimit-{budget}-{part}"))?.to_str().ok();
    header("remaining")?.parse::<i64>().ok().filter(|remaining| *remaining <= spent_at)?;
    let reset = UNIX_EPOCH.checked_add(Duration::from_millis(header("reset")?.parse().ok()?))?;
    Some(reset.duration_since(http::server_time(headers)).unwrap_or_default())
}

#[cfg(test)]
mod tests {
    use super::*;

    const NOW_MS: i64 = 784_111_777_000;

    /// Each budget is a name, a remainder, and the seconds until its reset.
    fn headers(budgets: &[(&str, i64, i64)]) -> HeaderMap {
        let mut headers = HeaderMap::new();
        headers.insert("date", "Sun, 06 Nov 1994 08:49:37 GMT".parse().unwrap());
        for (name, remaining, seconds) in budgets {
            for (part, value) in [("remaining", *remaining), ("reset", NOW_MS + seconds * 1_000)] {
                let header: reqwest::header::HeaderName =
                    format!("x-ratelimit-{name}-{part}").parse().unwrap();
                headers.insert(header, value.into());
            }
        }
        headers
    }

    #[test]
    fn calls_pause_until_every_spent_budget_is_reset() {
        let table: [(&[_], bool, Option<u64>); 9] = [
            (&[("requests", 1, 60), ("complexity", 5_000, 60)], false, None),
            (&[("requests", 0, 60), ("complexity", 5_000, 90)], false, Some(60)),
            (&[("requests", 0, 60), ("complexity", 12, 90)], false, Some(90)),
            (&[("requests", 9, 60), ("endpoint-requests", 0, 30)], true, Some(30)),
            (&[("requests", -1, 60)], true, Some(60)),
            (&[("requests", 9, 60)], true, Some(10)),
            (&[], true, Some(10)),
            (&[("requests", 0, -5)], true, Some(1)),
            (&[("requests", 0, 1_000_000)], true, Some(3_600)),
        ];
        for (budgets, is_refused, seconds) in table {
            assert_eq!(pause(&headers(budgets), is_refused), seconds.map(Duration::from_secs), "{budgets:?}");
        }
    }

    #[tokio::test(start_paused = true)]
    async fn a_late_response_does_not_shorten_a_pause() {
        let budget = Budget::default();
        budget.observe(&headers(&[("requests", 0, 60)]), true);
        budget.observe(&headers(&[("requests", 5, 60)]), false);
        budget.observe(&headers(&[]), true);
        assert_eq!(budget.pause_left(), Some(Duration::from_secs(60)));
        tokio::time::advance(Duration::from_secs(60)).await;
        assert_eq!(budget.pause_left(), None);
    }
}
