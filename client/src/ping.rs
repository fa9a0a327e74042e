//! Decides when to ping a quiet node, and counts the pings that the node has not answered.

use std::time::Duration;

use tokio::time::{Interval, MissedTickBehavior, interval};

/// How often a connection is checked for silence. A ping must be answered by the next check.
pub(crate) const CHECK_EVERY: Duration = Duration::from_millis(500);
/// A node that has sent nothing for this long is pinged.
const PING_AFTER: Duration = Duration::from_secs(1);

/// The unanswered pings of one connection.
#[derive(Debug, Default)]
pub(crate) struct Pings {
    unanswered: u32,
}

impl Pings {
    /// If a ping is due after this silence, counts it and returns the number of unanswered pings before it.
    pub(crate) fn due(&mut self, silence: Duration) -> Option<u32> {
        let earlier = self.unanswered;
        self.unanswered = if silence > PING_AFTER { earlier.saturating_add(1) } else { 0 };
        (self.unanswered > 0).then_some(earlier)
    }
}

/// Ticks once per period. A process that was paused does not make up for the ticks that it missed.
pub(crate) fn every(period: Duration) -> Interval {
    let mut ticks = interval(period);
    ticks.set_missed_tick_behavior(MissedTickBehavior::Delay);
    ticks
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn any_data_from_the_node_answers_all_pings() {
        let mut pings = Pings::default();
        let due = [900, 1_400, 1_900, 100, 1_100].map(|silence| pings.due(Duration::from_millis(silence)));
        assert_eq!(due, [None, Some(0), Some(1), None, Some(0)]);
    }
}
