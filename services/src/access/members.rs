//! Asks all members about their access mode, cluster key, links and observed calls.

use std::time::Duration;

use futures::future::join_all;
use orc_api::{NodeAccess, ObservedCalls};
use orc_domain::{AccessMode, NodeId};
use serde::{Deserialize, Serialize};
use tokio::time::timeout;

use crate::{access::AccessMonitor, peers::PeerRequest};

/// How long to wait for a member's report.
const RESPONSE_TIMEOUT: Duration = Duration::from_secs(5);
/// How long a member that is behind waits before it reports its older mode.
const APPLY_TIMEOUT: Duration = Duration::from_secs(4);

#[derive(Default, Serialize, Deserialize)]
pub struct Report {
    pub node: NodeAccess,
    pub observed: Vec<ObservedCalls>,
}

/// Returns one report for each member, after giving it time to apply `rev`.
pub async fn reports(access: &AccessMonitor, rev: u64) -> Vec<Report> {
    let mut members = access.cluster.members();
    members.sort_unstable();
    join_all(members.into_iter().map(|node| report_of(access, node, rev))).await
}

/// Returns a member that answers and does not have this node's key.
pub async fn lacking_the_key(access: &AccessMonitor) -> Option<String> {
    // While access is on, only nodes with the key are connected. During a rotation, keys differ on purpose.
    let key = access.cluster.replica().trust()?.key();
    if access.cluster.access_mode() == AccessMode::On || !key.state().is_stable() {
        return None;
    }
    let mut nodes = reports(access, 0).await.into_iter().map(|report| report.node);
    nodes.find(|node| node.reachable && node.key != Some(key.fingerprint())).map(|node| node.id)
}

async fn report_of(access: &AccessMonitor, node: NodeId, rev: u64) -> Report {
    if node == access.cluster.node() {
        return own_report(access, rev).await;
    }
    let answer = access
        .cluster
        .ask(node, &PeerRequest::AccessReport { rev }, RESPONSE_TIMEOUT)
        .await
        .unwrap_or_default();
    // An older program answers with something else, and a stopping node with nothing.
    let mut report: Report = serde_json::from_slice(&answer).unwrap_or_default();
    (report.node.id, report.node.reachable) = (node.to_string(), !answer.is_empty());
    report
}

pub(crate) async fn own_report(access: &AccessMonitor, rev: u64) -> Report {
    let cluster = &access.cluster;
    timeout(APPLY_TIMEOUT, cluster.wait_applied(rev)).await.ok();
    let mut node = NodeAccess::default();
    (node.id, node.reachable) = (cluster.node().to_string(), true);
    let mode = cluster.access_mode();
    // A node confirms a change only once it is on disk. Otherwise, a crash could bring back open access until
    // the node has caught up.
    let is_durable = rev == 0 || matches!(timeout(RESPONSE_TIMEOUT, cluster.sync()).await, Ok(Ok(_)));
    node.mode = is_durable.then(|| mode.name().into());
    node.key = cluster.replica().trust().map(|trust| trust.key().fingerprint());
    let links = cluster.replica().links();
    (node.tls_links, node.plain_links) = (links.tls as u64, links.plain as u64);
    Report { node, observed: access.observed_calls() }
}
