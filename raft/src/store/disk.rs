//! Opens and reads the state database. All calls block, so async code makes them on a blocking thread.

use std::path::{Path, PathBuf};

use orc_domain::{Meta, Rules, Timestamp};
use rocksdb::{DB, Direction, IteratorMode, Options, ReadOptions};

use super::{
    hash::row_hash,
    keys::{self, RowKey, Rows},
    rocks::{bytes_between, open_error, settle, state_options},
    view::Span,
};
use crate::{
    codec::{self, Corrupt, EventRow, Position, Stored},
    error::{ReadError, StartError},
};

/// The maximum number of rows to read in one search for expired events.
const EVENT_ROWS_MAX: usize = 256;
/// The size of RocksDB's own batches of reads.
const READ_ROWS_MAX: usize = 32;

pub struct StateDisk {
    pub db: DB,
    pub path: PathBuf,
    /// RocksDB reports its statistics through the options.
    pub options: Options,
}

/// The facts about a database that are known without loading its rows.
pub struct Head {
    pub position: Position,
    /// The sequence number of the first stored event.
    pub events_first: u64,
}

type RowBytes = Result<Option<Vec<u8>>, rocksdb::Error>;
type RowVisitor<'a> = dyn FnMut(&[u8], &[u8]) -> Result<(), ReadError> + 'a;

impl StateDisk {
    pub fn open(path: &Path) -> Result<StateDisk, rocksdb::Error> {
        let options = state_options();
        let db = DB::open(&options, path)?;
        // Flush the rows that RocksDB recovered from its write-ahead log. They must be durable before this
        // node relies on them.
        db.flush()?;
        settle(&db)?;
        Ok(StateDisk { db, path: path.to_owned(), options })
    }

    /// Converts a read error into a startup error that names the folder.
    pub fn start_error(path: &Path) -> impl Fn(ReadError) -> StartError + use<> {
        let path = path.to_owned();
        move |error| {
            let path = path.clone();
            match error {
                ReadError::Disk(source) => {
                    open_error(source, &path, |path, source| StartError::State { path, source })
                }
                ReadError::Corrupt(source) => StartError::StateRow { path, source },
                ReadError::Stopped => StartError::Pointer { path },
            }
        }
    }

    /// Reads the position of the database. Fails if the state needs rules that this program does not know.
    pub fn head(&self) -> Result<Head, ReadError> {
        let position = self.stored::<Position>(&keys::POSITION)?.unwrap_or_default();
        let meta = self.stored::<Meta>(&keys::META)?;
        if let Some(Meta { version, .. }) = meta {
            Rules::numbered(version)
                .ok_or(Corrupt { what: codec::Kind::Meta, why: codec::Why::Rules(version) })?;
        }
        let events_first = self.events_first(0)?.unwrap_or(meta.map_or(0, |meta| meta.seq) + 1);
        Ok(Head { position, events_first })
    }

    /// Recomputes the hash of the state from its rows.
    pub fn hash_rows(&self) -> Result<u64, ReadError> {
        let mut sum = 0u64;
        let mut count = |key: &[u8], value: &[u8]| {
            sum = sum.wrapping_add(row_hash(key, value));
            Ok(())
        };
        self.each(keys::META[0], &mut count)?;
        for rows in keys::TABLES {
            self.each(rows.live, &mut count)?;
            // Archived definitions are left out of the hash. They can differ between nodes, because nodes
            // flush their state at different times.
            if rows.archive != keys::DEFINITIONS.archive {
                self.each(rows.archive, &mut count)?;
            }
        }
        Ok(sum)
    }

    /// Calls `with` for each row whose key begins with `prefix`, in order.
    pub fn each(
        &self,
        prefix: u8,
        mut with: impl FnMut(&[u8], &[u8]) -> Result<(), ReadError>,
    ) -> Result<(), ReadError> {
        self.visit_rows(prefix, &mut with)
    }

    /// Not generic, so that it is compiled once for all tables.
    fn visit_rows(&self, prefix: u8, with: &mut RowVisitor<'_>) -> Result<(), ReadError> {
        let mut options = uncached();
        options.set_iterate_range(vec![prefix]..vec![prefix + 1]);
        for item in self.db.iterator_opt(IteratorMode::Start, options) {
            let (key, value) = item?;
            with(&key, &value)?;
        }
        Ok(())
    }

    /// Finds the first row that starts at or after `seq`, and returns the sequence number of its first event.
    pub fn events_first(&self, seq: u64) -> Result<Option<u64>, ReadError> {
        let start = keys::events_key(seq);
        let mut found = self.db.iterator_opt(IteratorMode::From(&start, Direction::Forward), uncached());
        Ok(found.next().transpose()?.and_then(|(key, _)| keys::events_seq(&key)))
    }

    /// The approximate bytes that these events take in table files, even if they are deleted.
    pub fn event_bytes(&self, seqs: std::ops::Range<u64>) -> u64 {
        bytes_between(&self.db, &keys::events_key(seqs.start), &keys::events_key(seqs.end))
    }

    /// Starting at event `first`, skips the rows whose events are all older than `oldest`. Returns the
    /// sequence number of the first remaining event. Each call reads a limited number of rows, so the result
    /// may be too low.
    pub fn events_younger(&self, first: u64, oldest: Timestamp) -> Result<u64, ReadError> {
        let start = keys::events_key(first);
        let mut options = uncached();
        options.set_iterate_range(start.to_vec()..vec![keys::EVENTS + 1]);
        let mut reached = first;
        for item in self.db.iterator_opt(IteratorMode::Start, options).take(EVENT_ROWS_MAX) {
            let EventRow(events) = codec::decode(&item?.1)?;
            let Some(last) = events.last().filter(|last| last.at < oldest) else { break };
            reached = last.seq + 1;
        }
        Ok(reached)
    }

    /// Reads a row from the archive.
    pub fn archived<K: RowKey, V: Stored>(&self, rows: Rows, key: &K) -> Result<Option<V>, ReadError> {
        self.stored(&keys::row_key(rows.archive, key))
    }

    /// Decodes a row and its key.
    pub fn row<K: RowKey, V: Stored>(&self, key: &[u8], value: &[u8]) -> Result<(K, V), ReadError> {
        Ok((key_of(key, V::KIND)?, codec::decode(value)?))
    }

    /// Yields the encoded row of each key from the archive. Reading several at a time is faster.
    pub fn archived_bytes<K: RowKey>(&self, rows: Rows, wanted: &[&K]) -> impl Iterator<Item = RowBytes> {
        let options = for_archive(ReadOptions::default());
        wanted.chunks(READ_ROWS_MAX).flat_map(move |part| {
            self.db.multi_get_opt(part.iter().map(|key| keys::row_key(rows.archive, *key)), &options)
        })
    }

    /// Like [`StateDisk::archived_bytes`], for rows that are about to be replaced or deleted. Each has its full key
    /// and a number of the caller. Their blocks are not cached, so the keys should be sorted.
    pub fn outgoing_bytes(&self, wanted: &[(Vec<u8>, usize)]) -> impl Iterator<Item = RowBytes> {
        let options = for_archive(uncached());
        wanted
            .chunks(READ_ROWS_MAX)
            .flat_map(move |part| self.db.multi_get_opt(part.iter().map(|(key, _)| key), &options))
    }

    /// Returns at most `count` archived rows of a span, in descending key order.
    pub fn archived_last<K: RowKey, V: Stored>(
        &self,
        rows: Rows,
        span: &Span<K>,
        count: usize,
    ) -> Result<Vec<(K, V)>, ReadError> {
        let prefix = rows.archive;
        let lower = span.lower.as_ref().map_or_else(|| vec![prefix], |key| keys::row_key(prefix, key));
        let upper = span.upper.as_ref().map_or_else(|| vec![prefix + 1], |key| keys::row_key(prefix, key));
        let mut found = Vec::new();
        if lower >= upper {
            return Ok(found);
        }
        let mut options = ReadOptions::default();
        options.set_iterate_range(lower..upper);
        for item in self.db.iterator_opt(IteratorMode::End, options).take(count) {
            let (key, value) = item?;
            found.push(self.row(&key, &value)?);
        }
        Ok(found)
    }

    pub(super) fn stored<T: Stored>(&self, key: &[u8]) -> Result<Option<T>, ReadError> {
        Ok(self.db.get_pinned(key)?.map(|bytes| codec::decode(&bytes)).transpose()?)
    }
}

/// The options for rows that are read only once. Their blocks would fill the cache, and displace those of callers.
fn uncached() -> ReadOptions {
    let mut options = ReadOptions::default();
    options.fill_cache(false);
    options
}

/// Archived rows must never be deleted by range, because a read with these options would still find them.
fn for_archive(mut options: ReadOptions) -> ReadOptions {
    #[expect(deprecated, reason = "a deleted range of events otherwise disables the memtable's filter")]
    options.set_ignore_range_deletions(true);
    options
}

pub(super) fn key_of<K: RowKey>(key: &[u8], what: codec::Kind) -> Result<K, Corrupt> {
    K::read(&key[1..]).ok_or(Corrupt { what, why: codec::Why::Parts })
}
