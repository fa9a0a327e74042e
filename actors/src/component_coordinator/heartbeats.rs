//! Measures how long this node's components have been silent. Health checks use the result. The `check`
//! module ends the sessions of silent components.

use std::{sync::Arc, time::Duration};

use orc_domain::{ClusterConfig, ComponentId};

use super::{
    registry::SessionRegistry,
    session::{Kind, Session},
};

/// The heartbeat status of the components connected to one node. Polling components are left out, because
/// they may stop polling at any time.
#[derive(Debug, Clone, Default, PartialEq, Eq)]
pub struct Heartbeats {
    /// The number of sessions that must send heartbeats.
    pub expected: usize,
    /// Components whose heartbeat is overdue.
    pub overdue: Vec<ComponentId>,
    /// The longest time since the last heartbeat, across all sessions.
    pub silent_longest: Duration,
}

/// A streaming session counts as lost if it sends no heartbeat for this long.
pub(super) fn lost_after(config: &ClusterConfig) -> Duration {
    config.heartbeat_interval * 2
}

/// A heartbeat is overdue after 1.5 heartbeat intervals. After two intervals, the session counts as lost.
fn overdue_after(config: &ClusterConfig) -> Duration {
    config.heartbeat_interval * 3 / 2
}

impl SessionRegistry {
    pub(super) fn heartbeats(&self) -> Heartbeats {
        let (config, sessions) = (self.state.config(), self.sessions.lock().all());
        let streams = sessions.iter().filter(|session| session.kind == Kind::Stream);
        let awake_for = self.state.awake_for();
        let silent = |session: &Arc<Session>| (session.component.clone(), session.silent_for(awake_for));
        let mut heartbeats = Heartbeats::default();
        for (component, silent_for) in streams.map(silent) {
            heartbeats.expected += 1;
            heartbeats.silent_longest = heartbeats.silent_longest.max(silent_for);
            if silent_for > overdue_after(&config) {
                heartbeats.overdue.push(component);
            }
        }
        heartbeats
    }
}
