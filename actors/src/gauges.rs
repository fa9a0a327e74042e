//! Counters that the actors update for status reports and metrics. The counters outlive the actors.

use std::sync::atomic::{AtomicU64, Ordering};

/// Counters that start at zero when the node starts.
#[derive(Debug, Default)]
pub struct Gauges {
    pub(crate) evaluations: AtomicU64,
    pub(crate) alarms: AtomicU64,
    pub(crate) stuck: AtomicU64,
    pub(crate) deliveries: AtomicU64,
    pub(crate) sessions_cut: AtomicU64,
    pub(crate) subscriptions_cut: AtomicU64,
}

/// The values of the actors' counters, which start at zero when the node starts.
#[derive(Debug, Clone, Copy, Default, PartialEq, Eq)]
pub struct Totals {
    /// Evaluations of steps and outputs.
    pub evaluations: u64,
    /// Proposed `AdvanceTime` commands.
    pub alarms: u64,
    /// How many times a run or task was reported as stuck.
    pub stuck: u64,
    /// Tasks, cancellations and messages sent to components.
    pub deliveries: u64,
    /// Sessions that were ended because the component read too slowly.
    pub sessions_cut: u64,
    /// Subscriptions that were ended because the subscriber read too slowly.
    pub subscriptions_cut: u64,
}

pub(crate) fn count(gauge: &AtomicU64) {
    gauge.fetch_add(1, Ordering::Relaxed);
}

impl Gauges {
    pub(crate) fn totals(&self) -> Totals {
        let of = |gauge: &AtomicU64| gauge.load(Ordering::Relaxed);
        Totals {
            evaluations: of(&self.evaluations),
            alarms: of(&self.alarms),
            stuck: of(&self.stuck),
            deliveries: of(&self.deliveries),
            sessions_cut: of(&self.sessions_cut),
            subscriptions_cut: of(&self.subscriptions_cut),
        }
    }
}
