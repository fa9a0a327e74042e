//! Simulated disks that lose unsynced data in a power cut. A file keeps everything up to its last sync, and
//! possibly a part of later writes. Creations, renames and deletions survive only if the folder was synced
//! afterwards. This model works only for append-only files, such as those of RocksDB and the server.

use std::{
    collections::{BTreeMap, HashMap},
    fs, io,
    os::unix::fs::MetadataExt as _,
    path::{Path, PathBuf},
    sync::{Mutex, MutexGuard, PoisonError},
};

use fastrand::Rng;

const DISKS_FOLDER: &str = "disks";

static DISKS: Mutex<Option<Disks>> = Mutex::new(None);

/// The synced state of everything below a folder.
struct Disks {
    root: PathBuf,
    /// A folder of extra hard links, used to restore deleted files after a power cut. A file is linked here
    /// when its own folder is synced.
    pinned: PathBuf,
    /// The length of each file at its last sync, by inode.
    lengths: HashMap<u64, u64>,
    /// The entries of each folder at its last sync, by inode.
    folders: HashMap<u64, BTreeMap<String, Entry>>,
}

#[derive(Clone, Copy, PartialEq, Eq)]
enum Entry {
    File(u64),
    Folder(u64),
}

fn disks() -> MutexGuard<'static, Option<Disks>> {
    DISKS.lock().unwrap_or_else(PoisonError::into_inner)
}

/// Treats every folder directly below `root` as a disk from now on.
pub fn begin(root: &Path) -> io::Result<()> {
    let (root, pinned) = (root.join(DISKS_FOLDER), root.join("kept"));
    fs::create_dir_all(&root)?;
    fs::create_dir_all(&pinned)?;
    *disks() = Some(Disks { root, pinned, lengths: HashMap::new(), folders: HashMap::new() });
    Ok(())
}

/// The path of a disk, relative to the current folder. The disk's root folder survives every power cut.
pub fn disk(name: &str) -> io::Result<PathBuf> {
    fs::create_dir_all(disks().as_ref().expect("begun").root.join(name))?;
    Ok(Path::new(DISKS_FOLDER).join(name))
}

/// Records the sync of a file or folder. Files outside of the disks are ignored.
pub fn synced(file: i32) {
    let mut disks = disks();
    let Some(disks) = disks.as_mut() else { return };
    let Ok(path) = fs::read_link(format!("/proc/self/fd/{file}")) else { return };
    if !path.starts_with(&disks.root) {
        return;
    }
    // A deleted file has no path, but its metadata is still accessible.
    let Ok(found) = fs::metadata(format!("/proc/self/fd/{file}")) else { return };
    if found.is_dir() {
        disks.sync_folder(&path, found.ino()).expect("a folder of a simulated disk can be read");
    } else {
        disks.lengths.insert(found.ino(), found.len());
    }
}

/// Removes all unsynced data from a disk whose node is down.
pub fn cut(name: &str, seed: u64) -> io::Result<()> {
    let mut disks = disks();
    let disks = disks.as_mut().expect("begun");
    let (disk, after) = (disks.root.join(name), disks.root.join(format!("{name}.after")));
    fs::create_dir_all(&after)?;
    disks.rebuild(fs::metadata(&disk)?.ino(), &after, seed)?;
    fs::remove_dir_all(&disk)?;
    fs::rename(&after, &disk)?;
    disks.settle(&disk)
}

impl Disks {
    fn sync_folder(&mut self, path: &Path, number: u64) -> io::Result<()> {
        let mut entries = BTreeMap::new();
        for entry in fs::read_dir(path)? {
            let entry = entry?;
            match self.pin(&entry) {
                Ok(pinned) => drop(entries.insert(entry.file_name().to_string_lossy().into_owned(), pinned)),
                // RocksDB may delete obsolete files during a sync.
                Err(error) if error.kind() == io::ErrorKind::NotFound => {}
                Err(error) => return Err(error),
            }
        }
        let before = self.folders.insert(number, entries);
        for entry in before.into_iter().flat_map(BTreeMap::into_values) {
            let named = self.folders.values().any(|names| names.values().any(|other| *other == entry));
            if let Entry::File(number) = entry
                && !named
            {
                fs::remove_file(self.pinned.join(number.to_string()))?;
                self.lengths.remove(&number);
            }
        }
        Ok(())
    }

    /// Hard-links a file into `pinned`, so that a power cut can undo the file's deletion.
    fn pin(&self, entry: &fs::DirEntry) -> io::Result<Entry> {
        let found = entry.metadata()?;
        if found.is_dir() {
            return Ok(Entry::Folder(found.ino()));
        }
        let pinned = self.pinned.join(found.ino().to_string());
        if !pinned.exists() {
            fs::hard_link(entry.path(), pinned)?;
        }
        Ok(Entry::File(found.ino()))
    }

    /// Recreates a folder with the content that survives the power cut.
    fn rebuild(&self, from: u64, to: &Path, seed: u64) -> io::Result<()> {
        for (name, entry) in self.folders.get(&from).into_iter().flatten() {
            let path = to.join(name);
            match *entry {
                Entry::Folder(number) => {
                    fs::create_dir(&path)?;
                    self.rebuild(number, &path, seed)?;
                }
                Entry::File(number) => {
                    fs::hard_link(self.pinned.join(number.to_string()), &path)?;
                    let file = fs::OpenOptions::new().write(true).open(&path)?;
                    let (length, synced) =
                        (file.metadata()?.len(), self.lengths.get(&number).copied().unwrap_or(0));
                    // A random part of the last write may survive. Derive the seed from the file name. The
                    // order of files is not reproducible, because RocksDB deletes old files at unpredictable
                    // times. RocksDB's `LOG` files differ between simulations of the same seed, so always
                    // discard their unsynced data.
                    let mut random = Rng::with_seed(
                        name.bytes()
                            .fold(seed, |sum, byte| sum.wrapping_mul(31).wrapping_add(u64::from(byte))),
                    );
                    let tears = !name.starts_with("LOG") && random.bool();
                    let left = if tears { random.u64(synced..=length.max(synced)) } else { synced };
                    if left < length {
                        file.set_len(left)?;
                    }
                }
            }
        }
        Ok(())
    }

    /// Marks everything in `folder` as synced, because data that has survived a power cut is on the disk.
    fn settle(&mut self, folder: &Path) -> io::Result<()> {
        self.sync_folder(folder, fs::metadata(folder)?.ino())?;
        for entry in fs::read_dir(folder)? {
            let entry = entry?;
            let found = entry.metadata()?;
            if found.is_dir() {
                self.settle(&entry.path())?;
            } else {
                self.lengths.insert(found.ino(), found.len());
            }
        }
        Ok(())
    }
}
