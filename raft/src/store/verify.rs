//! Verifies a checkpoint of the state before it becomes a snapshot, a backup or the state of another node.
//! All calls block, and none changes a file.

use std::path::Path;

use rocksdb::{DB, ReadOptions};

use super::{
    checksums::{self, Checksums},
    disk::StateDisk,
    files::is_table,
    rocks::verifying_options,
    snapshot::{MANIFEST, verify_snapshot},
};
use crate::{codec::Manifest, error::SnapshotError};

/// Returns the checksums that the files of a checkpoint must have. If a table among `names` has none, the
/// checksums of all blocks are verified instead.
pub fn expected_checksums<'a>(
    checkpoint: &Path,
    mut names: impl Iterator<Item = &'a String>,
) -> Result<Checksums, SnapshotError> {
    let checksums = checksums::of_checkpoint(checkpoint)?;
    if names.any(|name| is_table(Path::new(name)) && !checksums.contains_key(name)) {
        open_verified(checkpoint)?;
    }
    Ok(checksums)
}

/// Like [`verify_snapshot`], but also reads every block and decodes the live rows. The manifest alone proves
/// too little, because its maker may have computed it from damaged files.
pub fn verify_snapshot_content(folder: &Path) -> Result<Manifest, SnapshotError> {
    let manifest = verify_snapshot(folder)?;
    let checksums = checksums::of_checkpoint(folder)?;
    manifest.files.iter().try_for_each(|file| compare(&checksums, folder, &file.name, file.checksum))?;
    let disk = open_verified(folder)?;
    if disk.head()?.position.applied() != manifest.meta().last_log_id {
        return Err(SnapshotError::Mismatch { name: MANIFEST.to_owned() });
    }
    disk.decode_live_rows()?;
    Ok(manifest)
}

/// Fails if a file was written with another checksum than it has now.
pub fn compare(checksums: &Checksums, folder: &Path, name: &str, found: u32) -> Result<(), SnapshotError> {
    match checksums.get(name) {
        Some(written) if *written != found => Err(SnapshotError::Damaged { path: folder.join(name) }),
        Some(_) | None => Ok(()),
    }
}

fn open_verified(folder: &Path) -> Result<StateDisk, SnapshotError> {
    let disk = open_read_only(folder).map_err(SnapshotError::Database)?;
    read_blocks(&disk.db, &[], usize::MAX)?;
    Ok(disk)
}

pub fn open_read_only(folder: &Path) -> Result<StateDisk, rocksdb::Error> {
    let options = verifying_options();
    let db = DB::open_for_read_only(&options, folder, false)?;
    Ok(StateDisk { db, path: folder.to_owned(), options })
}

/// Makes RocksDB verify the blocks of about `bytes_max` bytes of rows. Returns the key at which to continue.
pub fn read_blocks(db: &DB, from: &[u8], bytes_max: usize) -> Result<Option<Vec<u8>>, SnapshotError> {
    let mut options = ReadOptions::default();
    options.fill_cache(false);
    #[expect(
        deprecated,
        reason = "an iterator otherwise skips deleted blocks, which a compaction still reads"
    )]
    options.set_ignore_range_deletions(true);
    let (mut rows, mut bytes) = (db.raw_iterator_opt(options), 0);
    rows.seek(from);
    while let Some((key, value)) = rows.item() {
        if bytes >= bytes_max {
            return Ok(Some(key.to_vec()));
        }
        bytes += key.len() + value.len();
        rows.next();
    }
    rows.status().map(|()| None).map_err(SnapshotError::Database)
}
