//! Reads the live rows of the state database into memory. All calls block.
//!
//! A node may not have enough memory for two copies of the state. Installing a snapshot therefore replaces
//! the rows in the readers' view one at a time. During the installation, readers may see a mix of old and new
//! rows.

use std::{collections::HashMap, sync::Arc};

use orc_domain::{State, Table};

use super::{
    disk::{StateDisk, key_of},
    encoder::Encoder,
    hash::row_hash,
    index,
    keys::{self, RowKey, Rows},
    view::{Shards, View},
};
use crate::{
    codec::{self, AnswerRow, Gone, Stored},
    error::ReadError,
};

pub struct Loaded {
    pub state: State,
    pub encoder: Encoder,
}

impl StateDisk {
    /// Checks that [`StateDisk::load`] can decode the rows, without keeping them in memory.
    pub(super) fn decode_live_rows(&self) -> Result<(), ReadError> {
        self.stored::<Gone>(&keys::GONE)?;
        Pass { disk: self, step: Step::Decode }.tables(&mut State::default(), None)?;
        self.each(keys::ANSWERS, |_, value| Ok(codec::decode::<AnswerRow>(value).map(drop)?))
    }

    /// Reads every live row into memory.
    pub fn load(&self) -> Result<Loaded, ReadError> {
        index::ensure(self)?;
        self.load_rows(None)
    }

    /// Like [`StateDisk::load`], but also replaces the rows of an older state in `view`. Rows that were
    /// deleted or have shrunk are handled first. As a result, the view never needs more memory than the
    /// larger of the two states.
    pub(super) fn load_over(&self, view: &View) -> Result<Loaded, ReadError> {
        Pass { disk: self, step: Step::Shrink }.tables(&mut State::default(), Some(view))?;
        self.load_rows(Some(view))
    }

    fn load_rows(&self, view: Option<&View>) -> Result<Loaded, ReadError> {
        let head = self.head()?;
        let gone = self.stored::<Gone>(&keys::GONE)?.unwrap_or_default();
        let (mut state, mut hashes) = (State::default(), HashMap::new());
        if let Some(bytes) = self.db.get_pinned(keys::META)? {
            state.meta = codec::decode(&bytes)?;
            hashes.insert(keys::META.to_vec(), row_hash(&keys::META, &bytes));
        }
        Pass { disk: self, step: Step::Restore(&mut hashes) }.tables(&mut state, view)?;
        self.each(keys::ANSWERS, |_, value| {
            let AnswerRow(records) = codec::decode(value)?;
            records.into_iter().for_each(|record| state.restore_answer(record));
            Ok(())
        })?;
        state.restore_indexes();
        Ok(Loaded { state, encoder: Encoder::new(head.position, gone, hashes, head.events_first) })
    }
}

/// One pass over the live rows of all tables.
struct Pass<'a> {
    disk: &'a StateDisk,
    step: Step<'a>,
}

enum Step<'a> {
    /// Decode every row, and drop it.
    Decode,
    /// Update only those rows of the view that are gone or have become smaller.
    Shrink,
    /// Put every row into the state and the view, and collect its hash.
    Restore(&'a mut HashMap<Vec<u8>, u64>),
}

impl Pass<'_> {
    /// Referenced tables are loaded first, so that readers can follow the references in newly loaded rows.
    fn tables(&mut self, state: &mut State, view: Option<&View>) -> Result<(), ReadError> {
        self.table(keys::DEFINITIONS, &mut state.definitions, view.map(|view| &view.definitions))?;
        self.table(keys::FOREACH_ITEMS, &mut state.foreach_items, view.map(|view| &view.foreach_items))?;
        state.runs.pack_with(super::packing::pack_run);
        state.tasks.pack_with(super::packing::pack_task);
        self.table(keys::RUNS, &mut state.runs, view.map(|view| &view.runs))?;
        self.table(keys::TASKS, &mut state.tasks, view.map(|view| &view.tasks))?;
        // Load the components after the tasks. If the coordinator compared a component's new session with
        // outdated tasks, it would cancel attempts that are still valid.
        if !matches!(self.step, Step::Shrink) {
            self.table(keys::COMPONENTS, &mut state.components, view.map(|view| &view.components))?;
        }
        self.table(keys::KEYS, &mut state.keys, view.map(|view| &view.keys))?;
        self.table(keys::DEAD, &mut state.dead, view.map(|view| &view.dead))?;
        self.table(keys::WORKFLOWS, &mut state.workflows, view.map(|view| &view.workflows))?;
        self.table(keys::SCHEDULES, &mut state.schedules, view.map(|view| &view.schedules))?;
        self.table(keys::OUTPUTS, &mut state.outputs, view.map(|view| &view.outputs))?;
        self.table(keys::SNAPSHOTS, &mut state.snapshots, view.map(|view| &view.snapshots))?;
        self.table(keys::WORKSPACES, &mut state.workspaces, None)?;
        self.table(keys::SCHEDULER, &mut state.scheduler, None)?;
        self.table(keys::SAVED, &mut state.saved, None)?;
        self.table(keys::MESSAGES, &mut state.messages, view.map(|view| &view.messages))?;
        self.table(keys::DEAD_MESSAGES, &mut state.dead_messages, view.map(|view| &view.dead_messages))?;
        self.table(keys::DEBOUNCED, &mut state.debounced, None)?;
        self.table(keys::DELIVERIES, &mut state.deliveries, None)?;
        self.table(keys::INTAKES, &mut state.intakes, None)?;
        self.table(keys::ACCOUNTS, &mut state.accounts, view.map(|view| &view.accounts))?;
        self.table(keys::COSTS, &mut state.costs, view.map(|view| &view.costs))?;
        self.table(keys::RUN_COSTS, &mut state.run_costs, view.map(|view| &view.run_costs))?;
        self.table(keys::GUESSES, &mut state.guesses, view.map(|view| &view.guesses))?;
        self.table(
            keys::JOURNAL_ENTRIES,
            &mut state.journal_entries,
            view.map(|view| &view.journal_entries),
        )?;
        self.table(keys::JOURNAL_USERS, &mut state.journal_users, None)?;
        self.table(keys::HEADS, &mut state.heads, None)?;
        self.table(keys::WORK_ITEMS, &mut state.work_items, None)?;
        self.table(keys::STATUSES, &mut state.statuses, None)?;
        self.table(keys::ARTIFACTS, &mut state.artifacts, None)?;
        self.table(keys::ARTIFACT_HOLDS, &mut state.artifact_holds, None)?;
        self.table(keys::ACCESS_SETTINGS, &mut state.access_settings, None)?;
        self.table(keys::TOKENS, &mut state.tokens, None)?;
        self.table(keys::SECRETS, &mut state.secrets, None)?;
        self.table(keys::SEALED_SETTINGS, &mut state.sealed_settings, None)?;
        self.table(keys::REPOSITORIES, &mut state.repositories, None)?;
        self.table(keys::ENVIRONMENTS, &mut state.environments, None)?;
        self.table(keys::GRANTEES, &mut state.grantees, None)?;
        self.table(keys::RUN_LABELS, &mut state.run_labels, None)
    }

    fn table<K: RowKey, V: Stored + Clone>(
        &mut self,
        rows: Rows,
        table: &mut Table<K, V>,
        shown: Option<&Shards<K, V>>,
    ) -> Result<(), ReadError> {
        let disk = self.disk;
        match &mut self.step {
            Step::Decode => disk.each(rows.live, |key, value| disk.row::<K, V>(key, value).map(drop)),
            Step::Shrink => shown.map_or(Ok(()), |shown| shrink(disk, rows, shown)),
            Step::Restore(hashes) => disk.each(rows.live, |key, value| {
                hashes.insert(key.to_vec(), row_hash(key, value));
                let (key, row) = disk.row::<K, V>(key, value)?;
                table.restore(key.clone(), row);
                if let Some(shown) = shown {
                    let row = table.held(&key).cloned();
                    shown.put_held(key, row);
                }
                Ok(())
            }),
        }
    }
}

fn shrink<K: RowKey, V: Stored + Clone>(
    disk: &StateDisk,
    rows: Rows,
    shown: &Shards<K, V>,
) -> Result<(), ReadError> {
    let (mut gone, mut encoded) = (shown.keys(), Vec::new());
    if gone.is_empty() {
        return Ok(());
    }
    disk.each(rows.live, |key, value| {
        let key: K = key_of(key, V::KIND)?;
        gone.remove(&key);
        if let Some(old) = shown.get(&key) {
            codec::encode_into(&*old, &mut encoded);
            if value.len() < encoded.len() {
                shown.put(key, Some(Arc::new(codec::decode(value)?)));
            }
        }
        Ok(())
    })?;
    for key in gone {
        shown.put(key, None);
    }
    Ok(())
}

#[cfg(test)]
mod tests {
    use std::{path::Path, time::Duration};

    use openraft::{RaftSnapshotBuilder, storage::RaftStateMachine};
    use orc_domain::{Command, Expect, Json, StateKey, Timestamp};

    use super::*;
    use crate::{
        store::{OpenOptions, Opened, open},
        types::{Batch, LeaderId, LogEntry, LogId, Payload},
    };

    fn key(name: &str) -> StateKey {
        name.parse().unwrap()
    }

    async fn node_with(data: &Path, index: u64, values: &[(&str, &str)]) -> Opened {
        let set = |(name, value): &(&str, &str)| {
            let set =
                Command::SetState { key: key(name), value: Some(Json::from(*value)), expect: Expect::Any };
            codec::encode_proposal(&set.into())
        };
        let batch = Batch::pack(Timestamp(1), &values.iter().map(set).collect::<Vec<_>>()).unwrap();
        let entry =
            LogEntry { log_id: LogId::new(LeaderId::new(1, 1), index), payload: Payload::Normal(batch) };
        let mut node = open(data, OpenOptions::new(1)).unwrap();
        node.machine.apply([entry]).await.unwrap();
        node
    }

    #[tokio::test]
    async fn installing_a_snapshot_does_not_keep_two_states_in_memory() {
        let folders = [(); 2].map(|()| tempfile::tempdir().unwrap());
        let old = [("changed", "1"), ("unchanged", "1"), ("shrunk", "1000000"), ("vanished", "1")];
        let new = [("changed", "2"), ("created", "1"), ("unchanged", "1"), ("shrunk", "1")];
        let Opened { mut machine, reader, .. } = node_with(folders[0].path(), 1, &old).await;
        let mut leader = node_with(folders[1].path(), 2, &new).await.machine;
        let snapshot = leader.get_snapshot_builder().await.build_snapshot().await.unwrap();
        let freed =
            ["changed", "shrunk", "vanished"].map(|name| Arc::downgrade(&reader.key(&key(name)).unwrap()));

        // Rows are loaded in key order, so the lock stops the installation halfway. The lock also keeps the
        // final replacement of the view from freeing the other rows, which are in later shards.
        let halfway = reader.core.published.view.keys.hold(&key("created"));
        let installed =
            tokio::spawn(async move { machine.install_snapshot(&snapshot.meta, snapshot.snapshot).await });
        let released = async {
            while freed.iter().any(|row| row.strong_count() > 0) {
                tokio::time::sleep(Duration::from_millis(5)).await;
            }
        };
        tokio::time::timeout(Duration::from_secs(30), released).await.expect("the old rows are freed");
        assert!(reader.key(&key("unchanged")).is_some(), "a row of both states is always readable");
        assert_eq!((reader.applied().borrow().unwrap().index, reader.newest()), (1, 2));
        drop(halfway);
        installed.await.unwrap().unwrap();
        assert_eq!(reader.keys("", None, 10, |_| true).len(), new.len());
    }
}
