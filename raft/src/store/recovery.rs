//! Checks a database before RocksDB recovers it. Recovery takes some damage for a crash, and then deletes the files
//! that would show the loss.

use std::{
    fs,
    path::{Path, PathBuf},
};

use super::{
    disk::StateDisk,
    files::{file_names, start_error},
    records::{damaged_kind, damaged_length, unreadable},
    verify::open_read_only,
};
use crate::error::{ReadError, StartError};

/// Fails if RocksDB would hang at a damaged record, or ignore valid records of the manifest.
pub fn check_database(folder: &Path) -> Result<(), StartError> {
    for path in files_with_records(folder)? {
        let mut damage = damaged_kind(&fs::read(&path).map_err(start_error(&path))?);
        if damage.is_none() && is_manifest(&path) {
            damage = damaged_length(&path).map_err(start_error(&path))?;
        }
        if let Some(at) = damage {
            return Err(StartError::LogLength { path, at });
        }
    }
    Ok(())
}

/// Also fails if the state would lack some writes, but have later ones. The Raft log replaces only the newest writes.
pub fn check_state(folder: &Path) -> Result<(), StartError> {
    check_database(folder)?;
    let mut files = files_with_records(folder)?.into_iter().peekable();
    while let Some(path) = files.next() {
        let gap = if is_manifest(&path) {
            fs::read(&path).map(|bytes| unreadable(&bytes))
        } else if files.peek().is_some() {
            // An older log remains only during a flush, and can have lost whole records at its end.
            fs::read(&path).map(|bytes| unreadable(&bytes).or(Some(bytes.len())))
        } else {
            damaged_length(&path)
        };
        // A crash can leave the same bytes, so only the rows can tell.
        if let Some(at) = gap.map_err(start_error(&path))? {
            let is_whole = has_all_rows(folder).map_err(StateDisk::start_error(folder))?;
            return if is_whole { Ok(()) } else { Err(StartError::LogLength { path, at }) };
        }
    }
    Ok(())
}

/// The current manifest, and then the write-ahead logs from the oldest. Fails if the database has lost its file
/// `CURRENT`, because RocksDB would start a new one and delete the tables.
fn files_with_records(folder: &Path) -> Result<Vec<PathBuf>, StartError> {
    let mut names = file_names(folder).map_err(start_error(folder))?;
    if !names.is_empty() {
        let path = folder.join("CURRENT");
        let current = fs::read(&path).map_err(start_error(path))?;
        names.retain(|name| name.ends_with(".log") || name.as_bytes() == current.trim_ascii_end());
        names.sort_by_key(|name| name.trim_end_matches(".log").parse::<u64>().ok());
    }
    Ok(names.iter().map(|name| folder.join(name)).collect())
}

fn is_manifest(path: &Path) -> bool {
    path.extension().is_none()
}

fn has_all_rows(folder: &Path) -> Result<bool, ReadError> {
    tracing::info!("a file of the state may be incomplete: verifying all rows");
    let disk = open_read_only(folder)?;
    Ok(disk.hash_rows()? == disk.head()?.position.hash)
}
