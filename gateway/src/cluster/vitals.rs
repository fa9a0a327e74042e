//! Asks nodes for the facts that are not replicated: their disk space and the heartbeats of their components.

use std::{collections::BTreeMap, time::Duration};

use futures::future::join_all;
use orc_domain::{ComponentId, NodeId};
use serde::{Deserialize, Serialize};
use tokio::time::Instant;

use crate::Gateway;

/// The facts are optional parts of an answer, so a slow node must not delay it for long.
const RESPONSE_TIMEOUT: Duration = Duration::from_secs(1);

/// A request to another node, encoded as JSON so that nodes of different versions understand it.
#[derive(Clone, Copy, Serialize, Deserialize)]
pub enum Question {
    DiskSpace,
    Heartbeats,
}

#[derive(Default, Serialize, Deserialize)]
pub struct Vitals {
    /// The free and the total bytes.
    pub disk: Option<(u64, u64)>,
    /// The time since the last heartbeat of each component with a session on the node.
    pub silences: BTreeMap<ComponentId, Duration>,
    /// `None` for this node.
    #[serde(skip)]
    pub round_trip: Option<Duration>,
}

/// Answers a request from another node. Returns `None` if the request is not for vitals.
pub fn answer(gateway: &Gateway, request: &[u8]) -> Option<Vec<u8>> {
    serde_json::to_vec(&own(gateway, serde_json::from_slice(request).ok()?)).ok()
}

/// Asks the nodes concurrently. The result lacks those that did not answer.
pub async fn ask(
    gateway: &Gateway,
    nodes: impl IntoIterator<Item = NodeId>,
    question: Question,
) -> BTreeMap<NodeId, Vitals> {
    let asked =
        nodes.into_iter().map(|node| async move { Some((node, ask_node(gateway, node, question).await?)) });
    join_all(asked).await.into_iter().flatten().collect()
}

async fn ask_node(gateway: &Gateway, node: NodeId, question: Question) -> Option<Vitals> {
    if node == gateway.cluster.node() {
        return Some(own(gateway, question));
    }
    let (request, sent) = (serde_json::to_vec(&question).ok()?, Instant::now());
    let answer = gateway.cluster.ask(node, request, RESPONSE_TIMEOUT).await.ok()?;
    Some(Vitals { round_trip: Some(sent.elapsed()), ..serde_json::from_slice(&answer).ok()? })
}

fn own(gateway: &Gateway, question: Question) -> Vitals {
    match question {
        Question::DiskSpace => {
            Vitals { disk: gateway.room().map(|room| (room.free, room.total)), ..Vitals::default() }
        }
        Question::Heartbeats => {
            let silences = gateway.actors().map(|actors| actors.coordinator.silences());
            Vitals { silences: silences.unwrap_or_default(), ..Vitals::default() }
        }
    }
}
