//! Helps a component to keep its session at the leader. See decision 042.

use orc_api::session::{NOT_LEADER, NodeMessage};
use orc_domain::{SessionId, Text};
use tokio::sync::mpsc;

use crate::Gateway;

/// A follower with more sessions keeps them. After a failover, thousands of workers would otherwise reconnect twice.
const MOVING_SESSIONS_MAX: usize = 256;

/// The parameters of `GET /components/{id}/connect`.
#[derive(Debug, Default, PartialEq, Eq)]
pub struct Following {
    /// Whether the component wants to know when this node is not the leader.
    pub follows_leader: bool,
    /// The previous session of the same process.
    pub resumes: Option<SessionId>,
    /// The random name that the process keeps for its life.
    pub process: Option<Text>,
}

impl Following {
    /// Unknown parameters are ignored, like all unknown fields of the worker protocol.
    pub fn of(query: &str) -> Following {
        let value = |name| query.split('&').find_map(|pair| pair.strip_prefix(name));
        Following {
            follows_leader: value("follow=") == Some("leader"),
            resumes: value("resume=").and_then(|id| id.parse().ok()).map(SessionId),
            process: value("process=").filter(|name| (16..=64).contains(&name.len())).map(Text::from),
        }
    }
}

/// Sends `not_leader` now and after each change of the leadership, unless this node leads or keeps its
/// sessions. An isolated node keeps none. Never returns.
pub async fn report_leadership(gateway: &Gateway, messages: mpsc::Sender<NodeMessage>) {
    let mut leadership = gateway.cluster.replica().leadership();
    let mut isolation = gateway.cluster.replica().isolation();
    loop {
        let is_isolated = *isolation.borrow_and_update();
        let leader = leadership.borrow_and_update().leader.filter(|_| !is_isolated);
        let keeps = gateway.actors().is_ok_and(|actors| actors.coordinator.sessions() > MOVING_SESSIONS_MAX);
        if leader.is_none_or(|leader| leader != gateway.cluster.node() && !keeps) {
            // Sending fails only if the session has ended.
            let _ = messages.send(NodeMessage::Unknown(NOT_LEADER.to_owned())).await;
        }
        let changed = tokio::select! {
            changed = leadership.changed() => changed,
            changed = isolation.changed() => changed,
        };
        if changed.is_err() {
            return std::future::pending().await;
        }
    }
}

#[cfg(test)]
mod tests {
    use uuid::Uuid;

    use super::*;

    #[test]
    fn unknown_and_malformed_parameters_are_ignored() {
        let session = Uuid::from_u128(7);
        let both = Following { follows_leader: true, resumes: Some(SessionId(session)), process: None };
        assert_eq!(Following::of(&format!("x=1&follow=leader&resume={session}")), both);
        for query in ["", "follow=other&resume=7", "unfollow=leader", "process=1"] {
            assert_eq!(Following::of(query), Following::default(), "{query}");
        }
    }
}
