//! Writes files that hold tokens or keys.

use std::{
    fs::{self, DirBuilder, File},
    io::{self, Write},
    os::unix::fs::{DirBuilderExt, OpenOptionsExt},
    path::Path,
};

/// Replaces the file in one step. Only its owner can read it.
pub(crate) fn write(path: &Path, text: &str) -> io::Result<()> {
    create_parent(path)?;
    let part = path.with_extension(format!("{}.part", uuid::Uuid::now_v7()));
    let mut file = File::options().write(true).create_new(true).mode(0o600).open(&part)?;
    file.write_all(text.as_bytes())
        .and_then(|()| file.sync_all())
        .and_then(|()| fs::rename(&part, path))
        .inspect_err(|_| drop(fs::remove_file(&part)))
}

/// Waits for the exclusive right to change the file. Dropping the result ends it.
pub(crate) fn lock(path: &Path) -> io::Result<File> {
    create_parent(path)?;
    let lock = File::options().append(true).create(true).mode(0o600).open(path.with_extension("lock"))?;
    lock.lock()?;
    Ok(lock)
}

fn create_parent(path: &Path) -> io::Result<()> {
    path.parent().map_or(Ok(()), |folder| DirBuilder::new().recursive(true).mode(0o700).create(folder))
}
