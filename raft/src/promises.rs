//! Records the votes and log entries that other nodes have confirmed as synced. If a node later lacks this
//! data, it must be running on an older copy of its data folder (`docs/internals/decisions/025`).

use std::{collections::BTreeMap, sync::Arc};

use parking_lot::Mutex;
use serde::{Deserialize, Serialize};
use uuid::Uuid;

use crate::{
    log::LogStore,
    types::{LeaderId, LogId, Vote},
};

/// A vote and a log entry that a node has synced. Promises are ordered by vote and then by entry. In this
/// order, a node with intact data never moves backwards. Only a newer leader can remove the entry, and the
/// node stores that leader's vote first.
#[derive(Debug, Clone, Copy, Default, PartialEq, Eq, PartialOrd, Ord, Serialize, Deserialize)]
pub struct Promise {
    pub leader: LeaderId,
    pub entry: Option<LogId>,
}

impl Promise {
    /// Ignores an entry from an earlier leader, because a node may remove such entries just before installing
    /// a snapshot.
    pub fn new(vote: Vote, entry: Option<LogId>) -> Promise {
        Promise { leader: vote.leader_id, entry: entry.filter(|id| id.leader_id == vote.leader_id) }
    }

    pub fn is_kept_by(self, log: &LogStore) -> bool {
        // Read the vote last. If a new leader has truncated the log, this order ensures that the new vote is
        // seen too.
        let entry = log.last();
        self <= Promise { leader: log.vote().unwrap_or_default().leader_id, entry }
    }
}

/// The highest [`Promise`] of each data folder, keyed by the folder's random id. Clones share the same map.
#[derive(Clone, Default)]
pub struct Promises {
    folders: Arc<Mutex<BTreeMap<Uuid, Known>>>,
}

#[derive(Default)]
struct Known {
    promise: Promise,
    is_broken: bool,
}

impl Promises {
    pub fn record(&self, incarnation: Uuid, promise: Promise) {
        let mut folders = self.folders.lock();
        let known = folders.entry(incarnation).or_default();
        known.promise = known.promise.max(promise);
    }

    pub fn of(&self, incarnation: Uuid) -> Promise {
        self.folders.lock().get(&incarnation).map(|known| known.promise).unwrap_or_default()
    }

    /// Records that a data folder has lost synced data. Returns `true` if the loss was not known before.
    pub fn mark_broken(&self, incarnation: Uuid) -> bool {
        !std::mem::replace(&mut self.folders.lock().entry(incarnation).or_default().is_broken, true)
    }
}

#[cfg(test)]
mod tests {
    use openraft::storage::{RaftLogStorage, RaftLogStorageExt};

    use super::*;
    use crate::{
        store::{OpenOptions, open},
        types::{LogEntry, Payload},
    };

    #[tokio::test]
    async fn entries_that_a_later_leader_removed_break_no_promise() {
        let folder = tempfile::tempdir().unwrap();
        let mut opened = open(folder.path(), OpenOptions::new(3)).unwrap();
        let log = &mut opened.log;
        let (first, second) = (Vote::new_committed(1, 1), Vote::new_committed(1, 2));
        let id = |index| LogId::new(first.leader_id, index);
        let promise = |vote, index| Promise::new(vote, Some(id(index)));
        assert!(Promise::default().is_kept_by(log));
        log.save_vote(&first).await.unwrap();
        let entries = [0, 1, 2].map(|index| LogEntry { log_id: id(index), payload: Payload::Blank });
        log.blocking_append(entries).await.unwrap();
        assert!(promise(first, 2).is_kept_by(log));
        assert!(!promise(first, 3).is_kept_by(log), "an entry is missing");
        assert!(!promise(second, 0).is_kept_by(log), "a vote is missing");
        log.save_vote(&second).await.unwrap();
        log.truncate(id(1)).await.unwrap();
        assert!(promise(first, 2).is_kept_by(log) && promise(second, 2).is_kept_by(log));
    }
}
