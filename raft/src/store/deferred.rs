//! Committed log entries that a busy follower has yet to apply. Applying them in groups saves wake-ups, and a
//! row that changes several times is published only once. See decision 043.

use std::{sync::Arc, time::Duration};

use parking_lot::Mutex;
use tokio::{sync::mpsc, time::Instant};

use super::apply::Job;
use crate::types::{LogEntry, LogId, Payload};

/// The size of the entries in one group, at which the group is applied early.
const GROUP_BYTES_MAX: usize = 512 << 10;

pub struct Deferred {
    node: u64,
    /// Weak, so that the apply thread ends with the store.
    jobs: mpsc::WeakSender<Job>,
    group: Mutex<Group>,
}

#[derive(Default)]
struct Group {
    entries: Vec<LogEntry>,
    bytes: usize,
    /// The index of the last entry that was ever kept.
    last: Option<u64>,
    /// The longest delay of an entry. Zero turns grouping off.
    delay: Duration,
    /// When the current group is applied. Until then, further entries join it.
    due: Option<Instant>,
    /// The number of [`PromptApply`] guards.
    prompts: usize,
}

/// While this guard exists, the node applies each log entry as soon as it is committed.
pub struct PromptApply(Arc<Deferred>);

impl Deferred {
    pub(super) fn new(node: u64, jobs: mpsc::WeakSender<Job>) -> Deferred {
        Deferred { node, jobs, group: Mutex::default() }
    }

    pub(super) fn set_delay(&self, delay: Duration) {
        self.group.lock().delay = delay;
    }

    /// Keeps committed entries for the next group, or returns them if they must be applied now. The first
    /// entry after a quiet time is never kept.
    pub(super) fn keep(&self, entries: Vec<LogEntry>) -> Result<(), Vec<LogEntry>> {
        // Callers wait for the outcomes of this node's own entries, and a membership must take effect at once.
        let deferrable_bytes = |entry: &LogEntry| match &entry.payload {
            Payload::Normal(batch) if entry.log_id.leader_id.node_id != self.node => Some(batch.0.len()),
            Payload::Normal(_) | Payload::Blank | Payload::Membership(_) => None,
        };
        let Some(bytes) = entries.iter().map(deferrable_bytes).sum::<Option<usize>>() else {
            return Err(entries);
        };
        let mut group = self.group.lock();
        let now = Instant::now();
        let Some(due) = group.due.filter(|due| *due > now) else {
            group.due = Some(now + group.delay);
            return Err(entries);
        };
        if group.prompts > 0 || group.bytes + bytes > GROUP_BYTES_MAX {
            return Err(entries);
        }
        if group.entries.is_empty() {
            tokio::spawn(apply_at(due, self.jobs.clone()));
        }
        group.last = entries.last().map(|entry| entry.log_id.index).or(group.last);
        group.entries.extend(entries);
        group.bytes += bytes;
        Ok(())
    }

    /// Takes the kept entries. The apply thread calls this before each job, so no job sees an older state than
    /// openraft believes to be applied.
    pub(super) fn take(&self) -> Vec<LogEntry> {
        let mut group = self.group.lock();
        group.bytes = 0;
        std::mem::take(&mut group.entries)
    }

    /// Whether an entry after `applied` is kept, or is being applied.
    pub(super) fn is_ahead_of(&self, applied: Option<LogId>) -> bool {
        self.group.lock().last > applied.map(|id| id.index)
    }

    pub(super) fn prompt(self: &Arc<Self>) -> PromptApply {
        let mut group = self.group.lock();
        group.prompts += 1;
        if group.prompts == 1 && !group.entries.is_empty() {
            wake(&self.jobs);
        }
        PromptApply(self.clone())
    }
}

impl Drop for PromptApply {
    fn drop(&mut self) {
        self.0.group.lock().prompts -= 1;
    }
}

async fn apply_at(due: Instant, jobs: mpsc::WeakSender<Job>) {
    tokio::time::sleep_until(due).await;
    wake(&jobs);
}

fn wake(jobs: &mpsc::WeakSender<Job>) {
    // If the queue is full, one of the jobs in it applies the group.
    if let Some(jobs) = jobs.upgrade() {
        let _ = jobs.try_send(Job::ApplyDeferred);
    }
}

#[cfg(test)]
mod tests {
    use openraft::storage::RaftStateMachine;
    use orc_domain::{Command, Expect, Json, Timestamp};
    use tempfile::TempDir;

    use super::*;
    use crate::{
        codec::encode_proposal,
        store::{OpenOptions, Opened, open},
        types::{Batch, LeaderId},
    };

    const HOUR: Duration = Duration::from_secs(3_600);
    const THIS_NODE: u64 = 1;
    const OTHER_NODE: u64 = 2;

    fn write(leader: u64, index: u64, bytes: usize) -> [LogEntry; 1] {
        let value = Some(Json::from(format!("\"{}\"", "v".repeat(bytes))));
        let set = Command::SetState { key: "k".parse().unwrap(), value, expect: Expect::Any };
        let batch = Batch::pack(Timestamp(index), &[encode_proposal(&set.into())]).unwrap();
        [LogEntry { log_id: LogId::new(LeaderId::new(1, leader), index), payload: Payload::Normal(batch) }]
    }

    /// A follower that has been given the entries 1 to 3.
    async fn follower(delay: Duration) -> (Opened, TempDir) {
        let folder = tempfile::tempdir().unwrap();
        let options = OpenOptions { flush_interval: HOUR, ..OpenOptions::new(THIS_NODE) };
        let mut node = open(folder.path(), options).unwrap();
        node.reader.apply_in_groups(delay);
        for index in 1..=3 {
            node.machine.apply(write(OTHER_NODE, index, 1)).await.unwrap();
        }
        (node, folder)
    }

    fn applied(node: &Opened) -> u64 {
        node.reader.applied().borrow().map_or(0, |id| id.index)
    }

    async fn wait_applied(node: &Opened, index: u64) {
        let mut applied = node.reader.applied();
        let reached = applied.wait_for(|id| id.is_some_and(|id| id.index == index));
        tokio::time::timeout(Duration::from_secs(30), reached).await.expect("the group is applied").unwrap();
    }

    #[tokio::test]
    async fn a_group_is_applied_after_the_delay() {
        let (node, _folder) = follower(Duration::from_millis(200)).await;
        wait_applied(&node, 3).await;
        assert_eq!(node.reader.key(&"k".parse().unwrap()).unwrap().version, 3);
    }

    #[tokio::test]
    async fn a_waiting_reader_does_not_wait_for_the_group() {
        let (mut node, _folder) = follower(HOUR).await;
        assert_eq!(applied(&node), 1, "only the first entry after a quiet time is applied at once");
        let mut events = node.reader.events();
        let prompt = node.reader.apply_promptly();
        wait_applied(&node, 3).await;
        assert_eq!(events.recv().await.unwrap().len(), 2, "the group is published once");
        node.machine.apply(write(OTHER_NODE, 4, 1)).await.unwrap();
        assert_eq!(applied(&node), 4);
        drop(prompt);
        node.machine.apply(write(OTHER_NODE, 5, 1)).await.unwrap();
        assert_eq!(applied(&node), 4);
    }

    #[tokio::test]
    async fn a_new_leader_gets_its_outcomes_after_the_group() {
        let (mut node, _folder) = follower(HOUR).await;
        let outcomes = node.machine.apply(write(THIS_NODE, 4, 1)).await.unwrap();
        assert_eq!(outcomes[0].0[0].result, Ok(orc_domain::Answer::Key { version: 4 }));
    }

    #[tokio::test]
    async fn a_flush_includes_the_group() {
        let (mut node, _folder) = follower(HOUR).await;
        assert_eq!(node.reader.flush().await.unwrap().index(), 3);
        node.machine.apply(write(OTHER_NODE, 4, 1)).await.unwrap();
        assert_eq!(node.reader.flush().await.unwrap().index(), 4);
    }

    #[tokio::test]
    async fn a_large_group_is_applied_early() {
        let (mut node, _folder) = follower(HOUR).await;
        node.machine.apply(write(OTHER_NODE, 4, GROUP_BYTES_MAX)).await.unwrap();
        assert_eq!(applied(&node), 4);
    }
}
