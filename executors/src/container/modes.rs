//! Remembers the modes of the files that become accessible to the worker's group, and restores them.
//!
//! Parallel steps need that access until the last of them ends, and may run on different workers. The steps
//! therefore share a list in the temporary folder, and each holds a shared lock on the list's folder.

use std::collections::BTreeMap;
use std::fs::{self, File, Metadata, Permissions};
use std::io::{self, ErrorKind, Write};
use std::os::unix::fs::{DirBuilderExt, MetadataExt, PermissionsExt};
use std::path::{Path, PathBuf};

use rustix::fs::{Mode, OFlags};
use rustix::process::geteuid;
use tokio::task::spawn_blocking;

/// Each line of this file has a device, an inode, and the bits that `chmod g+rwX` adds.
const LIST: &str = "modes";
const LOCK_TRIES_MAX: usize = 100;

pub(super) struct SavedModes {
    pub(super) root: PathBuf,
    folder: PathBuf,
    lock: File,
}

impl SavedModes {
    /// Adds the current modes below `root` to its list.
    pub(super) async fn save(root: &Path) -> io::Result<Self> {
        let root = root.to_owned();
        spawn_blocking(move || -> io::Result<Self> {
            let (saved, mut lines) = (Self::lock(root)?, String::new());
            walk(&saved.root, |_, file| {
                let needed = if file.is_dir() || file.mode() & 0o111 != 0 { 0o070 } else { 0o060 };
                if let added @ 1.. = needed & !file.mode() {
                    lines += &format!("[{},{},{added}]\n", file.dev(), file.ino());
                }
            });
            File::options()
                .append(true)
                .create(true)
                .open(saved.folder.join(LIST))?
                .write_all(lines.as_bytes())?;
            Ok(saved)
        })
        .await?
    }

    fn lock(root: PathBuf) -> io::Result<Self> {
        let of_root = root.metadata()?;
        // Inodes are reused. With this prefix, a new worker removes the list of a killed one.
        let born = of_root.created().ok().and_then(|time| time.duration_since(std::time::UNIX_EPOCH).ok());
        let name = format!("orc-attempt-modes-{}-{}", of_root.ino(), born.unwrap_or_default().as_nanos());
        let folder = std::env::temp_dir().join(name);
        for _ in 0..LOCK_TRIES_MAX {
            fs::DirBuilder::new().recursive(true).mode(0o700).create(&folder)?;
            let lock = match open(&folder) {
                Err(error) if error.kind() == ErrorKind::NotFound => continue,
                lock => lock?,
            };
            let own = lock.metadata()?;
            if own.uid() != geteuid().as_raw() {
                break;
            }
            lock.lock_shared()?;
            // The last step may have removed the folder meanwhile.
            if folder.metadata().is_ok_and(|current| current.ino() == own.ino()) {
                return Ok(Self { root, folder, lock });
            }
        }
        Err(io::Error::other(format!("another program uses {}", folder.display())))
    }

    /// Returns whether no other step needs the access. If so, new steps wait until this value is dropped.
    /// Otherwise, this step's lock is lost.
    pub(super) fn is_last(&self) -> bool {
        self.lock.try_lock().is_ok()
    }

    /// Takes the added bits away again, unless another step still needs them.
    pub(super) async fn restore(self) {
        let restore = move || {
            if !self.is_last() {
                return;
            }
            let list = fs::read_to_string(self.folder.join(LIST)).unwrap_or_default();
            let rows = list.lines().filter_map(|line| serde_json::from_str::<(u64, u64, u32)>(line).ok());
            let added: BTreeMap<_, _> = rows.map(|(device, inode, bits)| ((device, inode), bits)).collect();
            walk(&self.root, |path, _| {
                // The open file is checked, because a running script can replace any part of the path.
                if let Ok(file) = open(path)
                    && let Ok(now) = file.metadata()
                    && let Some(&bits) = added.get(&(now.dev(), now.ino()))
                    && now.mode() & bits == bits
                {
                    file.set_permissions(Permissions::from_mode(now.mode() & !bits)).ok();
                }
            });
            fs::remove_dir_all(&self.folder).ok();
        };
        spawn_blocking(restore).await.ok();
    }
}

fn open(path: &Path) -> io::Result<File> {
    let flags = OFlags::RDONLY | OFlags::NOFOLLOW | OFlags::NONBLOCK | OFlags::CLOEXEC;
    Ok(rustix::fs::open(path, flags, Mode::empty())?.into())
}

/// Visits the folders and regular files that the worker can reach. Only `root` itself may be a link.
fn walk(root: &Path, mut visit: impl FnMut(&Path, &Metadata)) {
    let mut paths = Vec::from_iter(root.canonicalize());
    while let Some(path) = paths.pop() {
        let Ok(file) = path.symlink_metadata() else { continue };
        if file.is_dir() {
            paths.extend(fs::read_dir(&path).into_iter().flatten().flatten().map(|entry| entry.path()));
        }
        if file.is_dir() || file.is_file() {
            visit(&path, &file);
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[tokio::test]
    async fn the_last_of_two_parallel_steps_restores_the_modes() {
        let root = tempfile::tempdir().unwrap();
        let key = File::create(root.path().join("key")).unwrap();
        key.set_permissions(Permissions::from_mode(0o600)).unwrap();
        let first = SavedModes::save(root.path()).await.unwrap();
        key.set_permissions(Permissions::from_mode(0o660)).unwrap();
        let second = SavedModes::save(root.path()).await.unwrap();
        for (step, mode) in [(first, 0o660), (second, 0o600)] {
            step.restore().await;
            assert_eq!(key.metadata().unwrap().mode() & 0o777, mode);
        }
    }
}
