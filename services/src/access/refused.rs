//! Counts refused calls for the audit and for the mode `observe`.

use std::{cmp::Reverse, collections::BTreeMap, net::IpAddr, time::Duration};

use orc_api::ObservedCalls;
use orc_domain::{AccessCommand, AccessMode, Command, Refusals, RefusedCalls, Rules, Text, Timestamp};
use parking_lot::Mutex;
use tokio::{sync::Notify, time::sleep};
use tracing::warn;

use crate::{Proposer, access::AccessMonitor, render};

/// The minimum time between two `access.refused` events of a node.
const REPORT_INTERVAL: Duration = Duration::from_secs(10);
const EXAMPLES_MAX: usize = 10;
/// Beyond this number of groups, further calls are grouped by their reason alone.
const GROUPS_MAX: usize = 500;

#[derive(Default)]
pub(super) struct RefusalLog {
    /// The refused calls since the last report.
    refused: Mutex<Groups>,
    has_refused: Notify,
    /// The calls that the mode `on` would have refused, since the mode `observe` began.
    observed: Mutex<Groups>,
}

/// The number of calls in each group, and the time of the latest one.
#[derive(Default)]
struct Groups(BTreeMap<Group, (u64, Timestamp)>);

#[derive(Clone, Default, PartialEq, Eq, PartialOrd, Ord)]
pub struct Group {
    pub reason: &'static str,
    pub name: Option<Text>,
    pub address: Option<IpAddr>,
    /// The method and the route's template. A path could contain a secret.
    pub route: Option<(&'static str, &'static str)>,
}

impl Group {
    fn address(&self) -> String {
        self.address.map_or_else(|| "others".to_owned(), |address| address.to_string())
    }

    fn route(&self) -> String {
        self.route.map_or_else(|| "others".to_owned(), |(method, route)| format!("{method} {route}"))
    }
}

impl Groups {
    fn add(&mut self, group: Group, now: Timestamp) {
        let fits = self.0.len() < GROUPS_MAX || self.0.contains_key(&group);
        let group = if fits { group } else { Group { reason: group.reason, ..Group::default() } };
        let counted = self.0.entry(group).or_insert((0, now));
        *counted = (counted.0 + 1, now);
    }

    fn largest_first(&self) -> Vec<(Group, u64, Timestamp)> {
        let mut groups: Vec<_> =
            self.0.iter().map(|(group, (count, at))| (group.clone(), *count, *at)).collect();
        groups.sort_by_key(|(_, count, _)| Reverse(*count));
        groups
    }
}

impl AccessMonitor {
    pub fn count_refused(&self, group: Group) {
        self.refusals.refused.lock().add(group, self.cluster.now());
        self.refusals.has_refused.notify_one();
    }

    pub fn count_observed(&self, group: Group) {
        self.refusals.observed.lock().add(group, self.cluster.now());
    }

    /// The calls to this node that the mode `on` would have refused, most frequent first.
    pub fn observed_calls(&self) -> Vec<ObservedCalls> {
        let groups = self.refusals.observed.lock().largest_first();
        let show = |(group, count, at): (Group, u64, Timestamp)| {
            let mut calls = ObservedCalls::default();
            (calls.node, calls.reason) = (self.cluster.node().to_string(), group.reason.to_owned());
            (calls.address, calls.route) = (group.address(), group.route());
            (calls.count, calls.last_at) = (count, Some(render::time(at)));
            calls.name = group.name.as_deref().map(str::to_owned);
            calls
        };
        groups.into_iter().map(show).collect()
    }

    pub(super) async fn reset_observed(&self) {
        let mut rows = self.cluster.watch_access();
        rows.mark_changed();
        while rows.changed().await.is_ok() {
            if self.cluster.access_mode() != AccessMode::Observe {
                self.refusals.observed.lock().0.clear();
            }
        }
    }

    pub(super) async fn report_refused(&self, proposer: &Proposer) {
        let log = &self.refusals;
        loop {
            log.has_refused.notified().await;
            let mut groups = std::mem::take(&mut *log.refused.lock()).largest_first();
            if groups.is_empty() {
                continue;
            }
            // A flood of anonymous calls must not hide the use of a revoked token.
            groups.sort_by_key(|(group, ..)| group.name.is_none());
            let count = groups.iter().map(|(_, count, _)| count).sum();
            let examples = groups.into_iter().take(EXAMPLES_MAX).map(|(group, count, _)| RefusedCalls {
                reason: group.reason.into(),
                address: group.address().into(),
                route: group.route().into(),
                name: group.name,
                count,
            });
            let report = Refusals { node: self.cluster.node(), count, examples: examples.collect() };
            let command: Command = AccessCommand::Refused(report.clone()).into();
            if self.cluster.rules() < Rules::V4 || proposer.propose(command).await.is_err() {
                warn!(count, examples = ?report.examples, "refused calls could not be recorded in the audit");
            }
            sleep(REPORT_INTERVAL).await;
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn calls_from_many_addresses_are_all_counted_in_bounded_memory() {
        let mut groups = Groups::default();
        for number in 0..2_000_u32 {
            groups
                .add(Group { address: Some(number.to_be_bytes().into()), ..Group::default() }, Timestamp(0));
        }
        let groups = groups.largest_first();
        assert_eq!(
            (groups.len(), groups[0].0.address().as_str(), groups[0].1),
            (GROUPS_MAX + 1, "others", 1_500)
        );
    }
}
