//! Asks all members about their access mode, cluster key, links and observed calls.

use std::time::Duration;

use futures::future::join_all;
use orc_api::{NodeAccess, ObservedCalls};
use orc_domain::NodeId;
use serde::{Deserialize, Serialize};
use tokio::time::timeout;

use crate::Gateway;

/// How long to wait for a member's report.
const RESPONSE_TIMEOUT: Duration = Duration::from_secs(5);
/// How long a member that is behind waits before it reports its older mode.
const APPLY_TIMEOUT: Duration = Duration::from_secs(4);

/// A request to another node, encoded as JSON so that nodes of different versions understand it.
#[derive(Serialize, Deserialize)]
#[serde(rename_all = "camelCase")]
enum Question {
    /// Asks for a report once the node has applied this log index.
    AccessReport { rev: u64 },
}

#[derive(Default, Serialize, Deserialize)]
pub(super) struct Report {
    pub node: NodeAccess,
    pub observed: Vec<ObservedCalls>,
}

/// Answers a request from another node. Returns `None` if the request is not for an access report.
pub async fn answer(gateway: &Gateway, request: &[u8]) -> Option<Vec<u8>> {
    let Question::AccessReport { rev } = serde_json::from_slice(request).ok()?;
    serde_json::to_vec(&own_report(gateway, rev).await).ok()
}

/// Returns one report for each member, after giving it time to apply `rev`.
pub(super) async fn reports(gateway: &Gateway, rev: u64) -> Vec<Report> {
    let mut members = gateway.cluster.members();
    members.sort_unstable();
    join_all(members.into_iter().map(|node| report_of(gateway, node, rev))).await
}

/// Returns a member that answers and does not have this node's key.
pub(crate) async fn lacking_the_key(gateway: &Gateway) -> Option<String> {
    // While access is on, only nodes with the key are connected. During a rotation, keys differ on purpose.
    let key = gateway.cluster.replica().trust()?.key();
    if gateway.enforces() || !key.state().is_stable() {
        return None;
    }
    let mut nodes = reports(gateway, 0).await.into_iter().map(|report| report.node);
    nodes.find(|node| node.reachable && node.key != Some(key.fingerprint())).map(|node| node.id)
}

async fn report_of(gateway: &Gateway, node: NodeId, rev: u64) -> Report {
    if node == gateway.cluster.node() {
        return own_report(gateway, rev).await;
    }
    let question =
        serde_json::to_vec(&Question::AccessReport { rev }).expect("a question has only string keys");
    let answer = gateway.cluster.ask(node, question, RESPONSE_TIMEOUT).await.unwrap_or_default();
    // An older program answers with something else, and a stopping node with nothing.
    let mut report: Report = serde_json::from_slice(&answer).unwrap_or_default();
    (report.node.id, report.node.reachable) = (node.to_string(), !answer.is_empty());
    report
}

async fn own_report(gateway: &Gateway, rev: u64) -> Report {
    let cluster = &gateway.cluster;
    timeout(APPLY_TIMEOUT, cluster.wait_applied(rev)).await.ok();
    let mut node = NodeAccess::default();
    (node.id, node.reachable) = (cluster.node().to_string(), true);
    let mode = cluster.access_mode();
    // A node confirms a change only once it is on disk. Otherwise, a crash could bring back open access until
    // the node has caught up.
    let is_durable =
        rev == 0 || matches!(timeout(RESPONSE_TIMEOUT, cluster.replica().reader().sync()).await, Ok(Ok(_)));
    node.mode = is_durable.then(|| mode.name().into());
    node.key = cluster.replica().trust().map(|trust| trust.key().fingerprint());
    let links = cluster.replica().links();
    (node.tls_links, node.plain_links) = (links.tls as u64, links.plain as u64);
    Report { node, observed: gateway.observed_calls() }
}
