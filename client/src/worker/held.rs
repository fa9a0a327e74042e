//! Tracks the attempts that a worker holds. An attempt is held from its start until a node accepts or rejects
//! its result.

use std::collections::BTreeMap;
use std::sync::Arc;
use std::time::Duration;

use tokio::task::AbortHandle;
use tokio::time::Instant;

use super::acknowledgement::Acknowledgement;
use super::handler::StopHandle;
use crate::wire::session::AttemptRef;

/// A result is sent again if the node has not accepted or rejected it within this time.
const ANSWER_TIMEOUT: Duration = Duration::from_secs(10);

/// The held attempts, keyed by task id. A task has at most one attempt at a time.
#[derive(Default)]
pub(super) struct HeldAttempts {
    attempts: BTreeMap<String, Attempt>,
}

struct Attempt {
    token: u64,
    stage: Stage,
    acknowledgement: Acknowledgement,
}

enum Stage {
    Running { stop: StopHandle, work: AbortHandle },
    Ended { result: Arc<str>, due: Instant },
}

impl HeldAttempts {
    pub(super) fn len(&self) -> usize {
        self.attempts.len()
    }

    pub(super) fn is_empty(&self) -> bool {
        self.attempts.is_empty()
    }

    pub(super) fn has_running(&self) -> bool {
        self.attempts.values().any(|attempt| matches!(attempt.stage, Stage::Running { .. }))
    }

    /// The attempts to list in the `hello` message. The cluster treats unlisted attempts as lost.
    pub(super) fn refs(&self) -> Vec<AttemptRef> {
        self.attempts
            .iter()
            .map(|(task, attempt)| AttemptRef { task_id: task.clone(), token: attempt.token })
            .collect()
    }

    /// Whether the attempt with this `token` is newer than the task's held attempt, if there is one.
    pub(super) fn is_newer(&self, task: &str, token: u64) -> bool {
        self.attempts.get(task).is_none_or(|attempt| attempt.token < token)
    }

    /// Adds an attempt that has started, and aborts any older attempt of the same task.
    pub(super) fn begin(
        &mut self,
        task: String,
        token: u64,
        stop: StopHandle,
        work: AbortHandle,
        acknowledgement: Acknowledgement,
    ) {
        let attempt = Attempt { token, stage: Stage::Running { stop, work }, acknowledgement };
        if let Some(older) = self.attempts.insert(task, attempt) {
            older.acknowledge();
        }
    }

    /// Stores the result of an attempt and schedules it to be sent immediately. The result of an unknown
    /// attempt is ignored.
    pub(super) fn end(&mut self, task: &str, token: u64, result: Arc<str>) {
        if let Some(attempt) = self.get(task, token) {
            attempt.stage = Stage::Ended { result, due: Instant::now() };
        }
    }

    pub(super) fn is_running(&mut self, task: &str, token: u64) -> bool {
        matches!(self.get(task, token), Some(Attempt { stage: Stage::Running { .. }, .. }))
    }

    /// Asks an attempt to stop. Returns `false` if the attempt is unknown.
    pub(super) fn cancel(&mut self, task: &str, token: u64, reason: &str) -> bool {
        match self.get(task, token) {
            Some(Attempt { stage: Stage::Running { stop, .. }, .. }) => stop.cancel(reason),
            Some(Attempt { stage: Stage::Ended { .. }, .. }) => {}
            None => return false,
        }
        true
    }

    /// Stores a result for an attempt that this worker is not running. This is needed when a node cancels an
    /// attempt that the worker does not know. The result is kept until a node accepts or rejects it.
    pub(super) fn add_result(&mut self, task: String, token: u64, result: Arc<str>) {
        let stage = Stage::Ended { result, due: Instant::now() };
        self.attempts.entry(task).or_insert_with(|| Attempt {
            token,
            stage,
            acknowledgement: Acknowledgement::default(),
        });
    }

    /// Removes an attempt whose result was accepted or rejected, and aborts it if it is still running.
    pub(super) fn forget(&mut self, task: &str, token: u64) {
        if self.get(task, token).is_some()
            && let Some(attempt) = self.attempts.remove(task)
        {
            attempt.acknowledge();
        }
    }

    /// Removes all attempts, because the cluster waits for none of them.
    pub(super) fn forget_all(&mut self) {
        std::mem::take(&mut self.attempts).into_values().for_each(Attempt::acknowledge);
    }

    /// Postpones the next transmission of a result.
    pub(super) fn postpone(&mut self, task: &str, token: u64, pause: Duration) {
        if let Some(Attempt { stage: Stage::Ended { due, .. }, .. }) = self.get(task, token) {
            *due = Instant::now() + pause;
        }
    }

    /// Schedules all results to be sent immediately. Called when a new session starts.
    pub(super) fn make_results_due(&mut self) {
        let now = Instant::now();
        for attempt in self.attempts.values_mut() {
            if let Stage::Ended { due, .. } = &mut attempt.stage {
                *due = now;
            }
        }
    }

    /// The time at which the next result must be sent.
    pub(super) fn next_due(&self) -> Option<Instant> {
        let dues = self.attempts.values().filter_map(|attempt| match &attempt.stage {
            Stage::Ended { due, .. } => Some(*due),
            Stage::Running { .. } => None,
        });
        dues.min()
    }

    /// Returns the results that must be sent now. Each result is scheduled to be sent again in case no node
    /// answers in time.
    pub(super) fn take_due_results(&mut self) -> Vec<Arc<str>> {
        let now = Instant::now();
        let mut results = Vec::new();
        for attempt in self.attempts.values_mut() {
            if let Stage::Ended { result, due } = &mut attempt.stage
                && *due <= now
            {
                *due = now + ANSWER_TIMEOUT;
                results.push(Arc::clone(result));
            }
        }
        results
    }

    fn get(&mut self, task: &str, token: u64) -> Option<&mut Attempt> {
        self.attempts.get_mut(task).filter(|attempt| attempt.token == token)
    }
}

impl Attempt {
    fn acknowledge(self) {
        self.abort();
        self.acknowledgement.arrive();
    }

    fn abort(&self) {
        match &self.stage {
            Stage::Running { work, .. } => work.abort(),
            Stage::Ended { .. } => {}
        }
    }
}

impl Drop for HeldAttempts {
    /// Aborts all running attempts.
    fn drop(&mut self) {
        for (_, attempt) in std::mem::take(&mut self.attempts) {
            attempt.abort();
        }
    }
}
