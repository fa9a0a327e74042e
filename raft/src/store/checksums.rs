//! Reads the checksums of a database's tables from RocksDB's manifest, because the bindings do not expose
//! them. RocksDB computes each CRC32C while it writes the table, so the checksum predates any damage on disk.

use std::{collections::BTreeMap, fs, path::Path};

use super::{files::snapshot_error, records};
use crate::error::SnapshotError;

// The tags of RocksDB's `db/version_edit.h`.
const COMPARATOR: u64 = 1;
const COMPACT_CURSOR: u64 = 5;
const DELETED_TABLE: u64 = 6;
const NEW_TABLE: u64 = 103;
/// The tags that one number follows.
const COUNTERS: [u64; 6] = [2, 3, 4, 9, 10, 203];
/// A length follows each tag with this bit.
const SKIPPABLE: u64 = 1 << 13;
const TABLE_END: u64 = 1;
const TABLE_CHECKSUM: u64 = 7;

/// CRC32C by file name. It includes deleted tables, and lacks those that were written without a checksum.
pub type Checksums = BTreeMap<String, u32>;

/// The checksums of a checkpoint's tables, and of its verified manifest.
pub fn of_checkpoint(folder: &Path) -> Result<Checksums, SnapshotError> {
    let (name, bytes) = read_manifest(folder)?;
    let contents = records::read(&bytes).filter(|contents| contents.end == bytes.len());
    let mut checksums =
        of_tables(&contents.ok_or_else(|| SnapshotError::Damaged { path: folder.join(&name) })?);
    checksums.insert(name, crc32c::crc32c(&bytes));
    Ok(checksums)
}

/// The checksums of the tables of an open database, which may be appending to its manifest.
pub fn of_database(folder: &Path) -> Result<Checksums, SnapshotError> {
    let (name, bytes) = read_manifest(folder)?;
    Ok(of_tables(&records::read(&bytes).ok_or_else(|| SnapshotError::Damaged { path: folder.join(name) })?))
}

fn read_manifest(folder: &Path) -> Result<(String, Vec<u8>), SnapshotError> {
    let pointer = folder.join("CURRENT");
    let line = fs::read(&pointer).map_err(snapshot_error(&pointer))?;
    let name = String::from_utf8_lossy(&line).trim_end().to_owned();
    if name.strip_prefix("MANIFEST-").is_none_or(|number| number.parse::<u64>().is_err()) {
        return Err(SnapshotError::Damaged { path: pointer });
    }
    let path = folder.join(&name);
    Ok((name, fs::read(&path).map_err(snapshot_error(path))?))
}

fn of_tables(manifest: &records::Contents) -> Checksums {
    let mut checksums = Checksums::new();
    for write in &manifest.writes {
        let mut edit = Edit(write);
        while edit.field(&mut checksums).is_some() {}
    }
    checksums
}

/// The unread part of one change to the set of tables.
struct Edit<'a>(&'a [u8]);

impl<'a> Edit<'a> {
    /// Returns `None` at the end, and at an unknown tag. RocksDB writes all such tags after the new tables.
    fn field(&mut self, checksums: &mut Checksums) -> Option<()> {
        match self.number()? {
            NEW_TABLE => self.table(checksums),
            DELETED_TABLE => self.number().and_then(|_level| self.number()).map(drop),
            COMPACT_CURSOR => self.number().and_then(|_level| self.bytes()).map(drop),
            tag if COUNTERS.contains(&tag) => self.number().map(drop),
            tag if tag == COMPARATOR || tag & SKIPPABLE != 0 => self.bytes().map(drop),
            _ => None,
        }
    }

    fn table(&mut self, checksums: &mut Checksums) -> Option<()> {
        let (_level, number, _size) = (self.number()?, self.number()?, self.number()?);
        let _keys = (self.bytes()?, self.bytes()?);
        let _sequence_numbers = (self.number()?, self.number()?);
        loop {
            let tag = self.number()?;
            if tag == TABLE_END {
                return Some(());
            }
            if let (TABLE_CHECKSUM, Ok(checksum)) = (tag, self.bytes()?.try_into()) {
                checksums.insert(format!("{number:06}.sst"), u32::from_be_bytes(checksum));
            }
        }
    }

    fn number(&mut self) -> Option<u64> {
        let last = self.0.iter().position(|byte| *byte < 0x80)?;
        let digits = self.0.split_off(..=last)?;
        Some(digits.iter().rev().fold(0, |number, digit| (number << 7) | u64::from(digit & 0x7f)))
    }

    fn bytes(&mut self) -> Option<&'a [u8]> {
        let length = usize::try_from(self.number()?).ok()?;
        self.0.split_off(..length)
    }
}

#[cfg(test)]
mod tests {
    use rocksdb::DB;

    use super::*;
    use crate::store::{files::measure, rocks};

    #[test]
    fn flushed_and_compacted_tables_have_their_checksum_in_the_manifest() {
        for options in [rocks::state_options(), rocks::log_options()] {
            let folder = tempfile::tempdir().unwrap();
            for _restart in 0..2 {
                let db = DB::open(&options, folder.path()).unwrap();
                for round in 0..3 {
                    // Long keys make the manifest's writes span several blocks.
                    db.put([7; 40_000], [round]).unwrap();
                    db.flush().unwrap();
                    if round == 1 {
                        db.compact_range(None::<&[u8]>, None::<&[u8]>);
                    }
                    let checksums = of_database(folder.path()).unwrap();
                    for table in db.live_files().unwrap() {
                        let name = table.name.trim_start_matches('/');
                        assert_eq!(checksums[name], measure(&folder.path().join(name)).unwrap().1);
                    }
                }
            }
        }
    }
}
