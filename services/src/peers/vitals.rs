//! Asks nodes for the facts that are not replicated: disk space, heartbeats and the health of integrations.

use std::{
    collections::{BTreeMap, BTreeSet},
    time::Duration,
};

use futures::future::join_all;
use orc_actors::CoordinatorHandle;
use orc_domain::{ComponentId, NodeId};
use orc_internal::outside::Registry;
use serde::{Deserialize, Serialize};
use tokio::time::Instant;

use crate::{health::DiskSpace, peers::PeerRequest, replica::Cluster};

/// The facts are optional parts of an answer, so a slow node must not delay it for long.
const RESPONSE_TIMEOUT: Duration = Duration::from_secs(1);

#[derive(Default, Serialize, Deserialize)]
pub struct Vitals {
    /// The free and the total bytes.
    pub disk: Option<(u64, u64)>,
    /// The time since the last heartbeat of each component with a session on the node.
    pub silences: BTreeMap<ComponentId, Duration>,
    /// The components among those whose WebSocket session lacks the name of a process.
    #[serde(default)]
    pub unnamed_processes: BTreeSet<ComponentId>,
    /// The name of each integration that runs on the node, with its lasting error.
    #[serde(default)]
    pub integrations: BTreeMap<String, Option<String>>,
    /// `None` for this node.
    #[serde(skip)]
    pub round_trip: Option<Duration>,
}

impl Vitals {
    pub fn of_disk(room: DiskSpace) -> Vitals {
        Vitals { disk: Some((room.free, room.total)), ..Vitals::default() }
    }

    pub fn of_integrations(registry: &Registry) -> Vitals {
        Vitals { integrations: registry.errors(), ..Vitals::default() }
    }

    pub fn of_sessions(coordinator: &CoordinatorHandle) -> Vitals {
        Vitals {
            silences: coordinator.silences(),
            unnamed_processes: coordinator.unnamed_processes(),
            ..Vitals::default()
        }
    }
}

/// Asks the nodes concurrently. `own` is this node's answer. The result lacks the nodes that did not answer.
pub async fn ask(
    cluster: &Cluster,
    nodes: impl IntoIterator<Item = NodeId>,
    request: &PeerRequest,
    own: Option<Vitals>,
) -> BTreeMap<NodeId, Vitals> {
    let mut others = Vec::from_iter(nodes);
    others.retain(|node| *node != cluster.node());
    let asked = others.into_iter().map(|node| async move {
        let sent = Instant::now();
        let answer = cluster.ask(node, request, RESPONSE_TIMEOUT).await.ok()?;
        Some((node, Vitals { round_trip: Some(sent.elapsed()), ..serde_json::from_slice(&answer).ok()? }))
    });
    join_all(asked).await.into_iter().flatten().chain(own.map(|own| (cluster.node(), own))).collect()
}
