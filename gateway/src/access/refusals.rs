//! Explains why a call is refused, and counts such calls for the metrics, the audit and the mode `observe`.

use std::{cmp::Reverse, collections::BTreeMap, net::IpAddr, sync::Arc, time::Duration};

use orc_api::{ObservedCalls, codes};
use orc_domain::{AccessCommand, AccessMode, AccessRole, Refusals, RefusedCalls, Rules, Text, Timestamp};
use parking_lot::Mutex;
use tokio::{sync::Notify, time::sleep};
use tracing::warn;

use crate::{
    Gateway,
    access::{Caller, caller::covers, limits},
    http::problem::Refusal,
    render,
};

/// The minimum time between two `access.refused` events of a node.
const REPORT_INTERVAL: Duration = Duration::from_secs(10);
const EXAMPLES_MAX: usize = 10;
/// Beyond this number of groups, further calls are grouped by their reason alone.
const GROUPS_MAX: usize = 500;

#[derive(Debug)]
pub enum Reason {
    PlainText,
    Missing,
    Malformed,
    Unknown,
    /// The token with this name has expired.
    Expired(Text),
    Revoked(Text),
    AttemptEnded,
    Role,
    Limit,
    /// A handler or the rules refused the call, for example because a component has another owner.
    Forbidden,
}

impl Reason {
    fn label(&self) -> &'static str {
        match self {
            Reason::PlainText => "tls",
            Reason::Missing => "missing",
            Reason::Malformed => "malformed",
            Reason::Unknown => "unknown",
            Reason::Expired(_) | Reason::AttemptEnded => "expired",
            Reason::Revoked(_) => "revoked",
            Reason::Role => "role",
            Reason::Limit => "limit",
            Reason::Forbidden => "forbidden",
        }
    }

    pub fn refusal(&self, caller: &Caller) -> Refusal {
        const NEW_TOKEN: &str =
            "ask an admin for a new token (`orc token create`), then run `orc login` or set ORC_TOKEN";
        let unauthenticated = |detail: &str| Refusal::new(codes::UNAUTHENTICATED, detail);
        match self {
            Reason::PlainText => Refusal::new(
                codes::TLS_REQUIRED,
                "access is on, so calls from other machines need TLS",
            )
            .hint(
                "use https:// with the same port; if a proxy ends TLS, give the node the setting tls = off",
            ),
            Reason::Missing if caller.is_always_checked() => {
                unauthenticated("this call needs a credential in every access mode, and has none")
                    .hint("run `orc login` or set ORC_TOKEN; on a node's machine, use `orc --local DIR`")
            }
            Reason::Missing => unauthenticated("access is on, and this call has no credential")
                .hint("run `orc login`, set ORC_TOKEN, or send the header `Authorization: Bearer TOKEN`"),
            Reason::Malformed => {
                unauthenticated("the credential is mistyped, of the wrong kind, or sent twice")
                    .hint("send one header `Authorization: Bearer TOKEN`; a token has 53 characters")
            }
            Reason::Unknown => unauthenticated("this node does not know the credential").hint(
                "check the address: a token belongs to one cluster, and a local key to one start of one node",
            ),
            Reason::Expired(name) => {
                unauthenticated(&format!("the token of {name} has expired")).hint(NEW_TOKEN)
            }
            Reason::Revoked(name) => {
                unauthenticated(&format!("the token of {name} was revoked")).hint(NEW_TOKEN)
            }
            Reason::AttemptEnded => unauthenticated("the credential belongs to no running task")
                .hint("a task's credential ends with its attempt; a program that runs longer needs a token"),
            Reason::Role => missing_role(caller),
            Reason::Limit => {
                limits::beyond(caller, &format!("call {} {}", caller.endpoint.method, caller.endpoint.path))
            }
            Reason::Forbidden => {
                Refusal::new(codes::FORBIDDEN, "access was switched on, and does not allow this call")
                    .hint("repeat the call to see what it lacks")
            }
        }
    }
}

fn missing_role(caller: &Caller) -> Refusal {
    let is_enough = |role: &AccessRole| caller.endpoint.needs.iter().any(|need| covers(*role, *need));
    let roles: Vec<&str> = AccessRole::ALL.into_iter().filter(is_enough).map(AccessRole::name).collect();
    let (name, method) = (caller.name().unwrap_or_default(), caller.endpoint.method);
    let detail = format!(
        "the token of {name} may not call {method} {}: that needs the role {}",
        caller.endpoint.path,
        roles.join(" or ")
    );
    Refusal::new(codes::FORBIDDEN, detail)
        .hint("`orc whoami` shows your roles; an admin can create a token with others")
}

#[derive(Default)]
pub struct RefusalLog {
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
struct Group {
    reason: &'static str,
    name: Option<Text>,
    address: Option<IpAddr>,
    /// The method and the route's template. A path could contain a secret.
    route: Option<(&'static str, &'static str)>,
}

impl Group {
    fn of(caller: &Caller, reason: &Reason) -> Group {
        let name = match (reason, caller.task()) {
            (Reason::Expired(name) | Reason::Revoked(name), _) => Some(name.clone()),
            (_, Some(grant)) => Some(format!("task:{}", grant.task).into()),
            _ => caller.name().map(Text::from),
        };
        let route = Some((caller.endpoint.method, caller.endpoint.path));
        Group { reason: reason.label(), name, address: Some(caller.remote.address), route }
    }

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

/// Does the background work of access control until the node drains.
pub async fn supervise(gateway: Arc<Gateway>) {
    let catch_up = || async { gateway.cluster.read_barrier().await.is_ok() };
    tokio::select! {
        biased;
        () = gateway.draining() => {}
        () = gateway.report_refused() => {}
        () = gateway.reset_observed() => {}
        () = gateway.authorizer.isolation.follow(gateway.cluster.replica().leadership(), catch_up) => {}
    }
}

impl Gateway {
    pub(super) fn count_refused(&self, caller: &Caller, reason: &Reason) {
        self.metrics.access_refused(reason.label());
        self.authorizer.refusals.refused.lock().add(Group::of(caller, reason), self.cluster.now());
        self.authorizer.refusals.has_refused.notify_one();
    }

    /// Counts a command that the rules rejected, if they did so because of its caller.
    pub(crate) fn count_rejected(&self, caller: &Caller, refusal: &Refusal) {
        if [codes::UNAUTHENTICATED, codes::FORBIDDEN].contains(&refusal.code()) && self.is_checked(caller) {
            self.count_refused(
                caller,
                &self.revalidate(&caller.principal).err().unwrap_or(Reason::Forbidden),
            );
        }
    }

    pub(super) fn count_observed(&self, caller: &Caller, reason: &Reason) {
        self.authorizer.refusals.observed.lock().add(Group::of(caller, reason), self.cluster.now());
    }

    /// The calls to this node that the mode `on` would have refused, most frequent first.
    pub fn observed_calls(&self) -> Vec<ObservedCalls> {
        let groups = self.authorizer.refusals.observed.lock().largest_first();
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

    async fn reset_observed(&self) {
        let mut rows = self.cluster.watch_access();
        rows.mark_changed();
        while rows.changed().await.is_ok() {
            if self.cluster.access_mode() != AccessMode::Observe {
                self.authorizer.refusals.observed.lock().0.clear();
            }
        }
    }

    async fn report_refused(&self) {
        let log = &self.authorizer.refusals;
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
            let command = AccessCommand::Refused(report.clone()).into();
            if self.cluster.rules() < Rules::V4 || self.propose(None, command).await.is_err() {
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
