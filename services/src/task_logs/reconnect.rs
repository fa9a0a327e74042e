//! Reports the lines that a worker may have sent to a node that was dead or cut off. Such a node cannot report
//! the loss itself.

use std::{sync::Arc, time::Duration};

use orc_api::{LogStream, session::Logged};
use orc_domain::{ComponentId, HeldAttempt, NodeId, Rules, Session};

use super::{Batch, TaskLogs, service::ASK_TIMEOUT};
use crate::{peers::PeerRequest, secrets::SecretStore};

impl TaskLogs {
    /// Adds a notice to the log of each attempt that a component has kept, unless the node of its `previous`
    /// session still runs and answers.
    pub fn check_reconnect(
        self: &Arc<Self>,
        secrets: &SecretStore,
        component: &ComponentId,
        previous: &Session,
        held: &[HeldAttempt],
    ) {
        let (cluster, node, now) = (&self.cluster, previous.node, self.cluster.now().0);
        // The notices are prepared now, because the tasks may end before the node answers.
        let notice = |held: &HeldAttempt| {
            let task = cluster.task(&held.task).filter(|task| task.is_current(held.token))?;
            let text = format!("lines may be lost here: the worker lost its connection to {node}");
            let lines = vec![Logged { stream: LogStream::System, at: now, text }];
            (task.assignment.as_ref()?.component == *component)
                .then(|| Batch::of_attempt(cluster, secrets, held.task, task.logged_attempt(), lines))
        };
        let notices: Vec<Batch> = held.iter().filter_map(notice).collect();
        if notices.is_empty() || cluster.rules() < Rules::V5 {
            return;
        }
        let (logs, age) = (self.clone(), Duration::from_millis(now.saturating_sub(previous.connected_at.0)));
        tokio::spawn(async move {
            if logs.uptime_of(node).await.is_some_and(|uptime| uptime >= age) {
                return;
            }
            for batch in notices {
                let owner = batch.owner;
                if logs.local.append_or_wait(batch, ASK_TIMEOUT).await.is_err() {
                    logs.local.index.lock().count_unwritten(owner, 1);
                }
            }
        });
    }

    async fn uptime_of(&self, node: NodeId) -> Option<Duration> {
        if node == self.cluster.node() {
            return Some(self.started.elapsed());
        }
        serde_json::from_slice(&self.cluster.ask(node, &PeerRequest::LogUptime, ASK_TIMEOUT).await.ok()?).ok()
    }
}
