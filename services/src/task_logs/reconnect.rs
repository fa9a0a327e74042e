//! Reports the lines that may have been on their way when a connection broke. No later session repeats them.

use std::{sync::Arc, time::Duration};

use orc_api::{LogStream, session::Logged};
use orc_domain::{ComponentId, HeldAttempt, NodeId, Rules, Session, SessionId};

use super::{Batch, TaskLogs, service::ASK_TIMEOUT};
use crate::{peers::PeerRequest, secrets::SecretStore};

/// A forgotten session only causes a needless notice.
const CLOSED_MAX: usize = 16_384;

impl TaskLogs {
    /// Records that all lines of a session have arrived.
    pub fn record_close(&self, session: SessionId) {
        let mut closed = self.closed.lock();
        closed.truncate(CLOSED_MAX - 1);
        closed.push_front(session);
    }

    pub(crate) fn has_read(&self, session: SessionId) -> bool {
        self.closed.lock().contains(&session)
    }

    /// Adds a notice to the log of each attempt that a component has kept, unless the node of its `previous`
    /// session confirms that it has read all lines.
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
        let session = previous.id;
        tokio::spawn(async move {
            if logs.is_read_by(node, session, age).await == Some(true) {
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

    async fn is_read_by(&self, node: NodeId, session: SessionId, age: Duration) -> Option<bool> {
        if node == self.cluster.node() {
            return Some(self.has_read(session));
        }
        let answer = self.cluster.ask(node, &PeerRequest::HasReadSession(session), ASK_TIMEOUT).await.ok()?;
        if let Ok(has_read) = serde_json::from_slice::<bool>(&answer) {
            return Some(has_read);
        }
        // An older node can only confirm that it has not restarted.
        let uptime = self.cluster.ask(node, &PeerRequest::LogUptime, ASK_TIMEOUT).await.ok()?;
        Some(serde_json::from_slice::<Duration>(&uptime).ok()? >= age)
    }
}
