//! Adds heartbeats, queue lengths and counts of attempts to the views of components.

use std::{collections::BTreeSet, sync::Arc};

use orc_api::{ComponentLoad, ComponentReport, Millis, Timestamp};
use orc_domain::Component;
use orc_services::peers::{
    PeerRequest,
    vitals::{self, Vitals},
};

use crate::{Gateway, components::view::view, http::problem::Refusal};

impl Gateway {
    pub(super) async fn component_reports(
        &self,
        rows: &[Arc<Component>],
    ) -> Result<Vec<ComponentReport>, Refusal> {
        let node_of = |row: &Arc<Component>| Some(row.live_session()?.node);
        let nodes: BTreeSet<_> = rows.iter().filter_map(node_of).collect();
        let census = self.cluster.census().await?;
        let now = self.cluster.now();
        let own = self.actors().ok().map(|actors| Vitals::of_sessions(&actors.coordinator));
        let heartbeats = vitals::ask(&self.cluster, nodes, &PeerRequest::Heartbeats, own).await;
        let queue_max = self.cluster.config().messages_waiting_max;
        let report = |row: &Arc<Component>| {
            let vitals = node_of(row).and_then(|node| heartbeats.get(&node));
            let silence = vitals.and_then(|vitals| vitals.silences.get(&row.id));
            let attempts = self.metrics.activity().attempts_of(&row.id);
            let mut load = ComponentLoad::default();
            load.last_heartbeat_at =
                silence.map(|silence| Timestamp(now.0.saturating_sub(Millis::from(*silence).0)));
            load.messages_queued = self.cluster.messages(&row.id, 0, usize::MAX).len() as u64;
            load.messages_queued_max = queue_max.into();
            (load.attempts_completed, load.attempts_failed) = (attempts.completed, attempts.failed);
            load.older_protocol = vitals.is_some_and(|vitals| vitals.unnamed_processes.contains(&row.id));
            load.blocked_runs =
                census.held_for.get(&row.id).into_iter().flatten().map(ToString::to_string).collect();
            ComponentReport::new(view(row, census.running_on(&row.id)), load)
        };
        Ok(rows.iter().map(report).collect())
    }
}
