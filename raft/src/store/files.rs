//! File operations that survive a power cut: content is written to a temporary file, synced and renamed, and
//! the folder is synced as well.

use std::{
    fs::{self, DirBuilder, File},
    io::{self, Read, Write},
    os::unix::fs::{DirBuilderExt, MetadataExt, OpenOptionsExt},
    path::{Path, PathBuf},
};

use crate::error::{SnapshotError, StartError};

/// The data contains payloads, so only its owner has access.
pub const FILE_MODE: u32 = 0o600;
const FOLDER_MODE: u32 = 0o700;

/// Replaces a file atomically: after a crash it has either the old or the new content.
pub fn replace(path: &Path, content: &[u8]) -> io::Result<()> {
    let beside = path.with_extension("tmp");
    let mut file = File::options().write(true).create(true).truncate(true).mode(FILE_MODE).open(&beside)?;
    file.write_all(content)?;
    file.sync_all()?;
    fs::rename(&beside, path)?;
    sync_folder(parent(path))
}

/// Syncs a folder, which makes the creation, renaming and deletion of its files durable.
pub fn sync_folder(path: &Path) -> io::Result<()> {
    File::open(path)?.sync_all()
}

/// Creates a folder and its parents durably. Only the owner has access to them.
pub fn create_folder(path: &Path) -> io::Result<()> {
    if path.is_dir() {
        return Ok(());
    }
    create_folder(parent(path))?;
    match DirBuilder::new().mode(FOLDER_MODE).create(path) {
        Err(error) if error.kind() != io::ErrorKind::AlreadyExists => return Err(error),
        Ok(()) | Err(_) => {}
    }
    sync_folder(parent(path))
}

/// Deletes a folder with its content, if it exists.
pub fn remove_folder(path: &Path) -> io::Result<()> {
    match fs::remove_dir_all(path) {
        Err(error) if error.kind() != io::ErrorKind::NotFound => Err(error),
        Ok(()) | Err(_) => Ok(()),
    }
}

/// Deletes the copy of RocksDB's options from a new checkpoint, and returns the names of the other files. No node
/// reads the options, and they have no checksum that could reveal damage.
pub fn trim_checkpoint(folder: &Path) -> io::Result<Vec<String>> {
    let (options, others): (Vec<_>, _) =
        file_names(folder)?.into_iter().partition(|name| name.starts_with("OPTIONS-"));
    options.iter().try_for_each(|name| fs::remove_file(folder.join(name)))?;
    Ok(others)
}

/// The names of the regular files in a folder, sorted.
pub fn file_names(folder: &Path) -> io::Result<Vec<String>> {
    let mut names = Vec::new();
    for entry in fs::read_dir(folder)? {
        let entry = entry?;
        if entry.file_type()?.is_file() {
            let name = entry.file_name().into_string();
            names.push(
                name.map_err(|name| {
                    io::Error::new(io::ErrorKind::InvalidData, format!("file name {name:?}"))
                })?,
            );
        }
    }
    names.sort();
    Ok(names)
}

/// Copies the files of a folder into a new one and syncs them. Table files never change, so they are shared
/// by hard links if the file system supports that.
pub fn link_folder(from: &Path, to: &Path) -> io::Result<()> {
    create_folder(to)?;
    for name in file_names(from)? {
        let (source, target) = (from.join(&name), to.join(&name));
        if !is_table(&source) || fs::hard_link(&source, &target).is_err() {
            fs::copy(&source, &target)?;
        }
        File::open(&target)?.sync_all()?;
    }
    sync_folder(to)
}

/// Whether two paths are hard links to one table file.
pub fn is_same_table(one: &Path, other: &Path) -> bool {
    let id = |path: &Path| fs::metadata(path).ok().map(|file| (file.dev(), file.ino(), file.len()));
    is_table(one) && id(one).is_some_and(|one| Some(one) == id(other))
}

pub fn is_table(path: &Path) -> bool {
    path.extension().is_some_and(|extension| extension == "sst")
}

/// The size of the files in a folder that have no other hard link. Unreadable files count as empty.
pub fn unshared_bytes(folder: &Path) -> u64 {
    let files = fs::read_dir(folder).into_iter().flatten().filter_map(|entry| entry.ok()?.metadata().ok());
    files.filter(|file| file.nlink() == 1).map(|file| file.len()).sum()
}

/// Length and CRC32C of a file.
pub fn measure(path: &Path) -> io::Result<(u64, u32)> {
    let mut file = File::open(path)?;
    let (mut size, mut checksum) = (0, 0);
    let mut buffer = vec![0; 256 << 10];
    loop {
        let read = file.read(&mut buffer)?;
        if read == 0 {
            return Ok((size, checksum));
        }
        size += read as u64;
        checksum = crc32c::crc32c_append(checksum, &buffer[..read]);
    }
}

fn parent(path: &Path) -> &Path {
    path.parent().filter(|parent| !parent.as_os_str().is_empty()).unwrap_or(Path::new("."))
}

/// Adds the path to an IO error during startup.
pub fn start_error(path: impl Into<PathBuf>) -> impl FnOnce(io::Error) -> StartError {
    let path = path.into();
    move |source| StartError::File { path, source }
}

/// Adds the path to an IO error of a snapshot.
pub fn snapshot_error(path: impl Into<PathBuf>) -> impl FnOnce(io::Error) -> SnapshotError {
    let path = path.into();
    move |source| SnapshotError::File { path, source }
}
