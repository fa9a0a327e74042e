//! The log database. One column family holds the entries by index. Another holds the vote and the ids of the
//! last committed and purged entries. Every read checks the checksum, index and term of each entry.

use std::{ops::Range, path::Path};

use rocksdb::{
    ColumnFamily, ColumnFamilyDescriptor, DB, Direction, IteratorMode, ReadOptions, WriteBatch, WriteOptions,
};
use uuid::Uuid;

use crate::{
    codec::{self, Corrupt, Kind, LogRecord, Owner, Place, Stored, VoteRow, Why},
    error::{ReadError, StartError},
    store::{
        recovery::check_log,
        rocks::{bytes_between, first_within, log_options, open_error, settle},
    },
    types::{LogEntry, LogId, Vote},
};

const FACTS: &str = "facts";
const OWNER: &[u8] = b"owner";
const VOTE: &[u8] = b"vote";
const COMMITTED: &[u8] = b"committed";
const PURGED: &[u8] = b"purged";
/// A key that sorts after every log index.
const END: [u8; 9] = [0xff; 9];
/// A start reads this much of the committed entries, which covers both memtables of the last process. Older
/// entries are checked when they are read, and by the background check of the tables.
const SCANNED_BYTES_MAX: u64 = 16 << 20;

pub struct LogDisk {
    db: DB,
}

/// The state of the log as read from the disk at startup.
#[derive(Debug, Default)]
pub struct Recovered {
    pub vote: Option<Vote>,
    /// The last entry known to be committed. The stored value may be out of date.
    pub committed: Option<LogId>,
    /// The last entry that has been purged.
    pub purged: Option<LogId>,
    /// Index of the first entry.
    pub first: Option<u64>,
    pub last: Option<LogId>,
}

impl Recovered {
    /// The last index of the log, even if that entry has been purged.
    pub fn reached(&self) -> Option<u64> {
        self.last.or(self.purged).map(|id| id.index)
    }
}

/// A batch of writes that reaches the disk atomically.
pub struct Writes<'a> {
    disk: &'a LogDisk,
    batch: WriteBatch,
    buffer: Vec<u8>,
}

impl LogDisk {
    /// Opens the database and checks that it belongs to the data folder with this `incarnation`. A missing
    /// database is an error unless `may_create` is set.
    pub fn open(path: &Path, incarnation: Uuid, may_create: bool) -> Result<LogDisk, StartError> {
        check_log(path, may_create)?;
        let families = ["default", FACTS].map(|name| ColumnFamilyDescriptor::new(name, log_options()));
        let db = DB::open_cf_descriptors(&log_options(), path, families)
            .and_then(|db| settle(&db).map(|()| db))
            .map_err(|source| open_error(source, path, |path, source| StartError::Log { path, source }))?;
        let disk = LogDisk { db };
        match disk.fact::<Owner>(OWNER)? {
            Some(Owner(owner)) if owner == incarnation => Ok(disk),
            None if may_create => {
                let mut writes = disk.writes();
                writes.fact(OWNER, &Owner(incarnation));
                writes.sync().map_err(|source| disk.damaged(source))?;
                Ok(disk)
            }
            Some(_) | None => Err(StartError::LogMissing { path: path.to_owned() }),
        }
    }

    pub fn bytes(&self, indexes: Range<u64>) -> u64 {
        bytes_between(&self.db, &indexes.start.to_be_bytes(), &indexes.end.to_be_bytes())
    }

    /// Frees the space of the purged entries before `end`.
    pub fn compact(&self, end: u64) {
        self.db.compact_range(None::<&[u8]>, Some(end.to_be_bytes()));
    }

    /// Creates a log that is purged up to `after` and contains only the entry `first`. Also stores a vote for
    /// the leader of `first`. That entry must have a higher term than `after`.
    pub fn create_after(
        path: &Path,
        incarnation: Uuid,
        after: LogId,
        first: &LogEntry,
    ) -> Result<(), StartError> {
        let disk = LogDisk::open(path, incarnation, true)?;
        let mut writes = disk.writes();
        writes.purge(after);
        writes.append(first);
        let leader = &first.log_id.leader_id;
        writes.vote(&Vote::new(leader.term, leader.node_id));
        writes.sync().map_err(|source| disk.damaged(source))
    }

    fn damaged(&self, source: rocksdb::Error) -> StartError {
        open_error(source, self.db.path(), |path, source| StartError::Log { path, source })
    }

    fn damaged_at(&self, at: &[u8], source: Corrupt) -> StartError {
        let at = <[u8; 8]>::try_from(at).map_or_else(
            |_| format!("its {}", String::from_utf8_lossy(at)),
            |index| format!("record {}", u64::from_be_bytes(index)),
        );
        StartError::LogRecord { path: self.db.path().to_owned(), at, source }
    }

    fn fact<T: Stored>(&self, name: &[u8]) -> Result<Option<T>, StartError> {
        let bytes = self.db.get_cf(self.facts(), name).map_err(|source| self.damaged(source))?;
        bytes.map(|bytes| codec::decode(&bytes)).transpose().map_err(|source| self.damaged_at(name, source))
    }

    /// Finds the bounds of the log, and checks its first entry and its newest entries for damage and gaps.
    pub fn scan(&self) -> Result<Recovered, StartError> {
        let mut found = Recovered {
            vote: self.fact::<VoteRow>(VOTE)?.map(Vote::from),
            committed: self.fact::<Place>(COMMITTED)?.map(LogId::from),
            purged: self.fact::<Place>(PURGED)?.map(LogId::from),
            first: None,
            last: None,
        };
        found.first = self.check_from(0, 1, found.purged)?.map(|id| id.index);
        if let Some(first) = found.first {
            let committed = first..found.committed.map_or(first, |id| id.index);
            let start = first_within(committed, SCANNED_BYTES_MAX, |indexes| self.bytes(indexes));
            found.last = self.check_from(start, usize::MAX, None)?;
        }
        Ok(found)
    }

    /// Checks up to `count` entries from the index `start`, and returns the last one. They must follow `after`.
    fn check_from(
        &self,
        start: u64,
        count: usize,
        after: Option<LogId>,
    ) -> Result<Option<LogId>, StartError> {
        let (start, mut last) = (start.to_be_bytes(), None);
        for item in self.db.iterator(IteratorMode::From(&start, Direction::Forward)).take(count) {
            let (key, value) = item.map_err(|source| self.damaged(source))?;
            let record = checked(&key, &value, last).map_err(|source| self.damaged_at(&key, source))?;
            let id = LogId::from(record.place);
            let before = last.or(after);
            if let Some(expected) = before.map(|id| id.index + 1).filter(|expected| *expected != id.index) {
                return Err(StartError::LogGap { expected, found: id.index });
            }
            last = Some(id);
        }
        Ok(last)
    }

    /// Reads consecutive entries from the start of `range`, and stops early after `bytes_max` bytes.
    pub fn read(&self, range: Range<u64>, bytes_max: usize) -> Result<Vec<LogEntry>, ReadError> {
        let mut options = ReadOptions::default();
        options.set_iterate_upper_bound(range.end.to_be_bytes());
        options.fill_cache(false);
        let start = range.start.to_be_bytes();
        let mut entries: Vec<LogEntry> = Vec::new();
        let mut bytes = 0;
        for item in self.db.iterator_opt(IteratorMode::From(&start, Direction::Forward), options) {
            let (key, value) = item?;
            let last = entries.last().map(|entry| entry.log_id);
            let record = checked(&key, &value, last)?;
            if record.place.index != last.map_or(range.start, |id| id.index + 1) {
                break;
            }
            bytes += value.len();
            entries.push(record.into());
            if bytes >= bytes_max {
                break;
            }
        }
        Ok(entries)
    }

    pub fn id_at(&self, index: u64) -> Result<Option<LogId>, ReadError> {
        Ok(self.read(index..index + 1, usize::MAX)?.first().map(|entry| entry.log_id))
    }

    pub fn writes(&self) -> Writes<'_> {
        Writes { disk: self, batch: WriteBatch::default(), buffer: Vec::new() }
    }

    fn facts(&self) -> &ColumnFamily {
        self.db.cf_handle(FACTS).expect("the database is opened with this column family")
    }
}

impl Writes<'_> {
    pub fn append(&mut self, entry: &LogEntry) {
        codec::encode_into(&LogRecord::from(entry), &mut self.buffer);
        self.batch.put(entry.log_id.index.to_be_bytes(), &self.buffer);
    }

    /// Deletes the entry at `since` and all entries after it.
    pub fn truncate(&mut self, since: u64) {
        self.batch.delete_range(&since.to_be_bytes()[..], &END[..]);
    }

    /// Deletes the entry `upto` and all entries before it.
    pub fn purge(&mut self, upto: LogId) {
        self.batch.delete_range([0; 8], (upto.index + 1).to_be_bytes());
        self.fact(PURGED, &Place::from(upto));
    }

    pub fn vote(&mut self, vote: &Vote) {
        self.fact(VOTE, &VoteRow::from(vote));
    }

    pub fn committed(&mut self, id: LogId) {
        self.fact(COMMITTED, &Place::from(id));
    }

    fn fact<T: Stored>(&mut self, name: &[u8], value: &T) {
        codec::encode_into(value, &mut self.buffer);
        self.batch.put_cf(self.disk.facts(), name, &self.buffer);
    }

    /// Writes the batch atomically, and returns once it is synced.
    pub fn sync(self) -> Result<(), rocksdb::Error> {
        let mut options = WriteOptions::default();
        options.set_sync(true);
        self.disk.db.write_opt(self.batch, &options)
    }
}

fn checked(key: &[u8], value: &[u8], before: Option<LogId>) -> Result<LogRecord, Corrupt> {
    let record: LogRecord = codec::decode(value)?;
    let in_place = key == record.place.index.to_be_bytes();
    if in_place && before.is_none_or(|before| before.leader_id.term <= record.place.term) {
        return Ok(record);
    }
    let expected = <[u8; 8]>::try_from(key).map_or(0, u64::from_be_bytes);
    Err(Corrupt { what: Kind::LogRecord, why: Why::Misplaced { expected, found: record.place.index } })
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::types::{Batch, LeaderId, Payload};

    #[test]
    fn a_start_skips_only_old_committed_entries() {
        let folder = tempfile::tempdir().unwrap();
        let disk = LogDisk::open(folder.path(), Uuid::nil(), true).unwrap();
        let id = |index: u64| LogId::new(LeaderId::new(1, 1), index);
        let mut noise = vec![0; 1 << 20];
        fastrand::Rng::with_seed(1).fill(&mut noise);
        let (batch, mut writes) = (Batch(noise.into()), disk.writes());
        for index in (1..=24).filter(|index| *index != 3) {
            writes.append(&LogEntry { log_id: id(index), payload: Payload::Normal(batch.clone()) });
        }
        writes.sync().unwrap();
        disk.db.flush().unwrap();
        let scan = |committed: u64| {
            let mut writes = disk.writes();
            writes.committed(id(committed));
            writes.sync().unwrap();
            disk.scan()
        };
        for committed in [1, 10] {
            assert!(matches!(scan(committed), Err(StartError::LogGap { expected: 3, found: 4 })));
        }
        let found = scan(23).unwrap();
        assert_eq!((found.first, found.last), (Some(1), Some(id(24))));
        assert_eq!(disk.read(1..10, usize::MAX).unwrap().len(), 2, "a read stops at the gap");
    }
}
