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

/// Fails if RocksDB would hang at a damaged record of the Raft log, or ignore valid records.
pub fn check_log(folder: &Path, may_create: bool) -> Result<(), StartError> {
    // A crash during the first start can leave a database that has no manifest yet.
    if may_create && !folder.join("CURRENT").exists() {
        return Ok(());
    }
    for path in files_with_records(folder)? {
        let bytes = fs::read(&path).map_err(start_error(&path))?;
        if let Some(at) = damaged_header(&bytes) {
            return Err(StartError::LogLength { path, at });
        }
    }
    Ok(())
}

/// Fails if RocksDB would hang, or if the state would lack some writes, but have later ones. The Raft log replaces
/// only the newest writes.
pub fn check_state(folder: &Path) -> Result<(), StartError> {
    let mut first_gap = None;
    let mut files = files_with_records(folder)?.into_iter().peekable();
    while let Some(path) = files.next() {
        let bytes = fs::read(&path).map_err(start_error(&path))?;
        let (damage, gap) = if is_manifest(&path) {
            (damaged_header(&bytes), unreadable(&bytes))
        } else if files.peek().is_some() {
            // An older log remains only during a flush, and can have lost whole records at its end.
            (damaged_kind(&bytes), unreadable(&bytes).or(Some(bytes.len())))
        } else {
            (damaged_kind(&bytes), damaged_length(&bytes))
        };
        if let Some(at) = damage {
            return Err(StartError::LogLength { path, at });
        }
        first_gap = first_gap.or(gap.map(|at| StartError::LogLength { path, at }));
    }
    // A crash can leave the same bytes, so only the rows can tell.
    match first_gap {
        Some(error) if !has_all_rows(folder).map_err(StateDisk::start_error(folder))? => Err(error),
        _ => Ok(()),
    }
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

fn damaged_header(bytes: &[u8]) -> Option<usize> {
    damaged_kind(bytes).or_else(|| damaged_length(bytes))
}

fn is_manifest(path: &Path) -> bool {
    path.extension().is_none()
}

fn has_all_rows(folder: &Path) -> Result<bool, ReadError> {
    tracing::info!("a file of the state may be incomplete: verifying all rows");
    let disk = open_read_only(folder)?;
    Ok(disk.hash_rows()? == disk.head()?.position.hash)
}
