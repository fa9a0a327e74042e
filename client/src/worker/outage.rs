//! Decides when a worker warns that it cannot connect. During an outage, the worker warns once per address. A
//! short failover causes no warning.

use std::collections::BTreeSet;
use std::time::Duration;

use tokio::time::Instant;

/// An outage that is shorter than this is not reported.
const QUIET_FOR: Duration = Duration::from_secs(3);

/// A period in which the worker has no session, including the time before it first connects.
pub(super) struct Outage {
    since: Instant,
    reported: BTreeSet<String>,
}

impl Outage {
    pub(super) fn begin() -> Self {
        Self { since: Instant::now(), reported: BTreeSet::new() }
    }

    /// Records a failure to connect to `address`. Returns whether the worker should warn about it.
    pub(super) fn record_failure(&mut self, address: &str) -> bool {
        self.since.elapsed() >= QUIET_FOR && self.reported.insert(address.to_owned())
    }

    pub(super) fn was_reported(&self) -> bool {
        !self.reported.is_empty()
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[tokio::test(start_paused = true)]
    async fn a_lasting_outage_is_reported_once_for_each_address() {
        let mut outage = Outage::begin();
        assert!(!outage.record_failure("a") && !outage.was_reported());
        tokio::time::advance(QUIET_FOR).await;
        assert_eq!(
            ["a", "b", "a", "b"].map(|address| outage.record_failure(address)),
            [true, true, false, false]
        );
        assert!(outage.was_reported());
    }
}
