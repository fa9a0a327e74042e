//! Lists the integrations of the cluster with their errors. They never affect the readiness of a node, because
//! an outage of another system would then take all nodes out of a load balancer.

use std::collections::BTreeMap;

use orc_actors::CoordinatorHandle;
use orc_api::IntegrationStatus;
use orc_domain::{Component, ComponentId, NodeId, Timestamp};
use orc_internal::outside::{BRIDGE_LABEL, ERROR_LABEL, Health, Registry, times};
use tokio::time::sleep;

use crate::{
    peers::{
        PeerRequest,
        vitals::{self, Vitals},
    },
    render,
    replica::Cluster,
};

type Errors = BTreeMap<String, Option<String>>;

/// The integrations of this node and of `nodes`, and the bridges, ordered by name.
pub async fn of_cluster(cluster: &Cluster, own: &Registry, nodes: Vec<NodeId>) -> Vec<IntegrationStatus> {
    let own = Some(Vitals::of_integrations(own));
    let answers = vitals::ask(cluster, nodes, &PeerRequest::Integrations, own).await;
    merge(bridges(cluster), answers)
}

/// An integration fails if it fails on any node. The error is that of the first such node.
fn merge(mut errors: Errors, answers: BTreeMap<NodeId, Vitals>) -> Vec<IntegrationStatus> {
    for (node, vitals) in answers {
        for (name, error) in vitals.integrations {
            let first = errors.entry(name).or_default();
            *first = first.take().or(error.map(|error| format!("{error} (on {node})")));
        }
    }
    errors.into_iter().map(|(name, error)| IntegrationStatus::new(name, error)).collect()
}

pub(crate) fn bridges(cluster: &Cluster) -> Errors {
    let (components, now) = (cluster.components(), cluster.now());
    let bridges = components.iter().filter(|row| row.labels.contains_key(BRIDGE_LABEL));
    bridges.map(|row| (row.id.to_string(), error_of(row, now))).collect()
}

fn error_of(bridge: &Component, now: Timestamp) -> Option<String> {
    let reported = bridge.labels.get(ERROR_LABEL).map(|error| Health::one_line(error));
    let absent_since = bridge.idle_since.filter(|since| *since + times().absent <= now).map(render::time);
    match (reported, absent_since) {
        (reported, None) => reported,
        // The bridge of a broker disconnects on purpose while the broker fails.
        (Some(error), Some(since)) => Some(format!("{error} (disconnected since {since})")),
        (None, Some(since)) => Some(format!(
            "the bridge has been disconnected since {since}: start it, or remove it with `orc component deregister {}`",
            bridge.id
        )),
    }
}

/// Reports the frozen bridges that are connected to this node, whose sessions would expire too late.
pub async fn watch_bridges(cluster: Cluster, coordinator: CoordinatorHandle, registry: Registry) {
    let mut frozen: BTreeMap<ComponentId, Health> = BTreeMap::new();
    loop {
        sleep(times().lasting / 2).await;
        let (silences, limit) =
            (coordinator.silences(), cluster.config().heartbeat_interval + times().lasting);
        frozen.retain(|id, _| match (cluster.component(id), silences.get(id)) {
            (None, _) => false,
            (Some(_), Some(silence)) => *silence > limit,
            // The session has expired. The report stays until the bridge counts as absent, or connects elsewhere.
            (Some(row), None) => {
                error_of(&row, cluster.now()).is_none()
                    && row.live_session().is_none_or(|session| session.node == cluster.node())
            }
        });
        for (id, _) in silences.into_iter().filter(|(_, silence)| *silence > limit) {
            if cluster.component(&id).is_some_and(|row| row.labels.contains_key(BRIDGE_LABEL)) {
                let health = registry.track(id.as_str());
                health.failed("the bridge sends no heartbeats: check its process and its network");
                frozen.insert(id, health);
            }
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn an_integration_fails_if_it_fails_on_one_node() {
        let answers = [(1, None), (2, Some("denied")), (3, None)].map(|(node, error)| {
            let integrations = [("s3".to_owned(), error.map(str::to_owned))].into();
            (NodeId(node), Vitals { integrations, ..Vitals::default() })
        });
        let expected = IntegrationStatus::new("s3".to_owned(), Some("denied (on node-2)".to_owned()));
        assert_eq!(merge(Errors::new(), answers.into()), [expected]);
    }
}
