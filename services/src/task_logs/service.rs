//! The handle that joins this node's log files with the bundles in the artifact store.

use std::{
    collections::VecDeque,
    sync::{Arc, atomic::AtomicUsize},
    time::Duration,
};

use orc_domain::{LogBundle, NodeId, Rules, SessionId};
use parking_lot::Mutex;
use tokio::{
    sync::{Notify, watch},
    time::{Instant, timeout},
};

use super::{Answer, LogStore, Request, read, spans::Places};
use crate::{
    artifacts::{ArtifactError, ArtifactStore},
    peers::PeerRequest,
    replica::Cluster,
};

/// How long a caller waits for the job that stores logs.
const JOB_TIMEOUT: Duration = Duration::from_secs(1);
pub(super) const ASK_TIMEOUT: Duration = Duration::from_millis(1_500);
/// After this time, a removal continues although lines remain.
const HANDOVER_MAX: Duration = Duration::from_secs(10);

pub struct TaskLogs {
    pub local: Arc<LogStore>,
    pub(super) cluster: Cluster,
    pub(super) artifacts: Arc<ArtifactStore>,
    /// Whether this node has no open bundle, and has not failed to open one.
    pub(super) is_idle: watch::Sender<bool>,
    /// The lines from before this time are stored, or storing them has failed.
    pub(super) settled: watch::Sender<Instant>,
    pub(super) hurry: Notify,
    /// The number of open sessions.
    pub(super) sessions: AtomicUsize,
    /// The latest sessions that were read up to their close.
    pub(super) closed: Mutex<VecDeque<SessionId>>,
    pub(crate) started: Instant,
    leaving_since: Mutex<Option<Instant>>,
}

impl TaskLogs {
    pub fn new(local: Arc<LogStore>, cluster: Cluster, artifacts: Arc<ArtifactStore>) -> Arc<TaskLogs> {
        Arc::new(TaskLogs {
            local,
            cluster,
            artifacts,
            is_idle: watch::Sender::new(true),
            settled: watch::Sender::new(Instant::now()),
            hurry: Notify::new(),
            sessions: AtomicUsize::new(0),
            closed: Mutex::default(),
            started: Instant::now(),
            leaving_since: Mutex::new(None),
        })
    }

    /// Reads the lines that `node` has received. Of another node, only the stored lines are found.
    pub async fn read(&self, node: NodeId, request: &Request) -> Answer {
        let local = (node == self.cluster.node()).then_some(&*self.local);
        read::answer(Places { local, stored: Some((self, node)) }, request).await
    }

    /// Waits until the cluster knows that this node has new lines, so that their loss would be reported. Only
    /// the first lines after a pause wait.
    pub async fn announce(&self) {
        let mut is_idle = self.is_idle.subscribe();
        if self.cluster.rules() >= Rules::V5
            && timeout(JOB_TIMEOUT, is_idle.wait_for(|is_idle| !is_idle)).await.is_err()
        {
            self.is_idle.send_replace(false);
        }
    }

    /// Makes a node store its lines before it is removed. A node that does not answer has nothing to give.
    pub async fn prepare_removal(&self, leaving: NodeId) -> Result<(), ArtifactError> {
        let is_done = if leaving == self.cluster.node() {
            self.hand_over().await
        } else if self.cluster.rules() >= Rules::V5 && self.cluster.replica().is_member(leaving) {
            let answer = self.cluster.ask(leaving, &PeerRequest::StoreLogs, ASK_TIMEOUT).await;
            answer.ok().and_then(|bytes| serde_json::from_slice(&bytes).ok()).unwrap_or(true)
        } else {
            true
        };
        if is_done { Ok(()) } else { Err(ArtifactError::StillMoving(leaving, 1)) }
    }

    /// Stores this node's lines at once, before a removal or a shutdown. Returns false if that needs more time.
    pub async fn hand_over(&self) -> bool {
        if self.cluster.rules() < Rules::V5 {
            return true;
        }
        let since = {
            let mut leaving = self.leaving_since.lock();
            leaving.take_if(|since| since.elapsed() >= LogBundle::OPEN_FOR);
            *leaving.get_or_insert_with(Instant::now)
        };
        let (mut settled, asked) = (self.settled.subscribe(), Instant::now());
        self.hurry.notify_one();
        let is_current = timeout(JOB_TIMEOUT, settled.wait_for(|settled| *settled >= asked)).await.is_ok();
        is_current || *self.settled.borrow() >= since || since.elapsed() >= HANDOVER_MAX
    }

    pub(super) fn is_leaving(&self) -> bool {
        self.leaving_since.lock().is_some_and(|since| since.elapsed() < LogBundle::OPEN_FOR)
    }
}
