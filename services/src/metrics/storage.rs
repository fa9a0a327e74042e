//! The disk usage of a data folder.

use std::{
    collections::BTreeSet,
    fs,
    os::unix::fs::MetadataExt,
    path::{Path, PathBuf},
    time::{Duration, Instant},
};

use parking_lot::Mutex;

/// How long a result is reused, because each measurement visits every file.
const AGE_MAX: Duration = Duration::from_secs(10);
/// The unit of `st_blocks`, independent of the file system's block size.
const BLOCK: u64 = 512;

pub(super) struct Storage {
    folder: PathBuf,
    known: Mutex<Option<(Instant, u64)>>,
}

impl Storage {
    pub(super) fn new(folder: PathBuf) -> Self {
        Storage { folder, known: Mutex::default() }
    }

    /// Returns the size in bytes. The result is cached for [`AGE_MAX`].
    pub(super) async fn bytes(&self) -> u64 {
        let known = *self.known.lock();
        if let Some((_, bytes)) = known.filter(|(at, _)| at.elapsed() < AGE_MAX) {
            return bytes;
        }
        let folder = self.folder.clone();
        let measured = orc_runtime::blocking(move || disk_usage(&folder)).await;
        let bytes = measured.unwrap_or_else(|_| known.map_or(0, |(_, bytes)| bytes));
        *self.known.lock() = Some((Instant::now(), bytes));
        bytes
    }
}

/// Adds up the size of all files below a folder. Snapshots share files with the state through hard links, and
/// these files count once. Files that are deleted during the scan are ignored.
fn disk_usage(folder: &Path) -> u64 {
    let (mut open, mut seen, mut bytes) = (vec![folder.to_owned()], BTreeSet::new(), 0);
    while let Some(folder) = open.pop() {
        for entry in fs::read_dir(folder).into_iter().flatten().flatten() {
            let Ok(found) = entry.metadata() else { continue };
            if found.is_dir() {
                open.push(entry.path());
            } else if found.nlink() == 1 || seen.insert((found.dev(), found.ino())) {
                bytes += found.blocks() * BLOCK;
            }
        }
    }
    bytes
}

#[cfg(test)]
mod tests {
    use super::*;

    #[tokio::test]
    async fn shared_files_count_once() {
        let folder = tempfile::tempdir().expect("a folder");
        let below = folder.path().join("below");
        fs::create_dir(&below).expect("a folder");
        fs::write(below.join("one"), vec![1; 64 * 1024]).expect("the file can be written");
        fs::hard_link(below.join("one"), folder.path().join("two")).expect("links work");
        let file = fs::File::open(below.join("one")).expect("the file exists");
        file.sync_all().expect("the file can be written");
        let bytes = Storage::new(folder.path().to_owned()).bytes().await;
        assert!((64 * 1024..100 * 1024).contains(&bytes), "{bytes}");
        assert_eq!(Storage::new(folder.path().join("nowhere")).bytes().await, 0);
    }
}
