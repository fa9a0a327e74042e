//! Takes an agent's files out of a folder for a run of the check. See decision 098.

use std::ffi::OsStr;
use std::fs::{File, TryLockError};
use std::io::{self, Read, Write};
use std::os::unix::ffi::OsStrExt;
use std::path::{Path, PathBuf};

use rustix::fs::{AtFlags, Dir, Mode, OFlags, fchmod, fstat, openat, renameat, statat, unlinkat};
use tokio::sync::OwnedMutexGuard;

use super::repository::path_of;
use crate::checkout::git;
use crate::files::{DEPTH_MAX, about, folder_and_name, invalid, open_below, open_file, until_dropped};
use crate::setup::turn_to_unpack;

/// Holds each moved path under its index in [`LIST`]. It shares the disk and the checkpoints of the repository. A step
/// can write there, so all access goes through open folders.
pub(super) const STORE: &str = ".git/orc-aside";
/// The same for a folder outside the repository.
pub(super) const STORE_OUTSIDE: &str = ".orc-aside";
const LIST: &str = "paths";
const LIST_BYTES_MAX: u64 = 64 << 20;

/// Files that are absent from a folder until this value ends. They then replace any file at their paths.
pub(crate) struct Aside {
    root: File,
    store_path: &'static str,
    /// Is locked, so that a parallel agent does not put the files back.
    store: File,
}

impl Aside {
    /// Hold this while files are absent from the workspace with the folder `private`. New steps wait for it.
    pub(crate) async fn turn(private: &Path) -> OwnedMutexGuard<()> {
        turn_to_unpack(&private.join(STORE_OUTSIDE)).await
    }

    pub(super) fn take(root: File, store_path: &'static str, paths: &[PathBuf]) -> io::Result<Self> {
        let list = Vec::from_iter(paths.iter().map(|path| path.as_os_str().as_bytes())).join(&0_u8);
        if list.len() as u64 > LIST_BYTES_MAX {
            return Err(invalid("they are too many"));
        }
        let aside = Self::open(root, store_path, true)?;
        let flags = OFlags::WRONLY | OFlags::CREATE | OFlags::EXCL | OFlags::CLOEXEC;
        File::from(openat(&aside.store, LIST, flags, Mode::RUSR | Mode::WUSR)?).write_all(&list)?;
        for (index, path) in paths.iter().enumerate() {
            let (folder, name) = aside.open_parent(path)?;
            rename(&folder, name, &aside.store, index.to_string().as_ref()).map_err(about(path))?;
        }
        Ok(aside)
    }

    /// Puts back the files that a killed worker has left in the store.
    pub(super) async fn recover(root: io::Result<File>, store_path: &'static str) -> io::Result<()> {
        match root.and_then(|root| Self::open(root, store_path, false)) {
            Ok(aside) => aside.end().await,
            Err(_) => Ok(()),
        }
    }

    /// Puts the files back, and removes those that the check has made in their places.
    pub(crate) async fn end(self) -> io::Result<()> {
        until_dropped(move |_| self.put_back().map(|()| clear(&self.store, 0))).await
    }

    fn open(root: File, store_path: &'static str, create: bool) -> io::Result<Self> {
        let store = open_below(root.try_clone()?, Path::new(store_path), create)?;
        // Some file systems have no locks.
        if matches!(store.try_lock(), Err(TryLockError::WouldBlock)) {
            return Err(io::Error::other("a parallel step is using the folder"));
        }
        Ok(Self { root, store_path, store })
    }

    /// Can be interrupted and repeated. The list stays until all of its paths are back.
    fn put_back(&self) -> io::Result<()> {
        let Ok(file) = open_file(&self.store, OsStr::new(LIST)) else { return Ok(()) };
        let (mut list, mut failure) = (Vec::new(), None);
        file.take(LIST_BYTES_MAX).read_to_end(&mut list)?;
        for (index, path) in git::entries(&list).map(path_of).enumerate() {
            if let Err(error) = self.put_one_back(&index.to_string(), &path) {
                failure = Some(invalid(format!(
                    "{} cannot be put back: {error}. Move or remove {}/{index}",
                    path.display(),
                    self.store_path
                )));
            }
        }
        match failure {
            Some(error) => Err(error),
            None => unlinkat(&self.store, LIST, AtFlags::empty()).map_err(io::Error::from),
        }
    }

    fn put_one_back(&self, stored: &str, path: &Path) -> io::Result<()> {
        if statat(&self.store, stored, AtFlags::SYMLINK_NOFOLLOW).is_ok() {
            let (folder, name) = self.open_parent(path)?;
            // This fails unless the check has made the path anew.
            rename(&folder, name, &self.store, format!("new-{}", crate::random_name()).as_ref()).ok();
            rename(&self.store, stored.as_ref(), &folder, name)?;
        }
        Ok(())
    }

    fn open_parent<'p>(&self, path: &'p Path) -> io::Result<(File, &'p OsStr)> {
        let (parent, name) = folder_and_name(path)?;
        Ok((open_below(self.root.try_clone()?, parent, true)?, name))
    }
}

impl Drop for Aside {
    fn drop(&mut self) {
        // After a failure, the next attempt tries again and reports it.
        self.put_back().ok();
        if self.store_path == STORE_OUTSIDE {
            unlinkat(&self.root, STORE_OUTSIDE, AtFlags::REMOVEDIR).ok();
        }
        // Closing is not enough while a new child process shares the file.
        self.store.unlock().ok();
    }
}

/// A folder must be writable to get another parent, and those of Go's modules are not.
fn rename(from: &File, name: &OsStr, to: &File, new_name: &OsStr) -> io::Result<()> {
    let refusal = match renameat(from, name, to, new_name) {
        Err(error) if error == rustix::io::Errno::ACCESS => error,
        renamed => return renamed.map_err(io::Error::from),
    };
    let Ok(folder) = open_below(from.try_clone()?, Path::new(name), false) else {
        return Err(refusal.into());
    };
    let mode = Mode::from_raw_mode(fstat(&folder)?.st_mode);
    fchmod(&folder, mode | Mode::WUSR)?;
    let renamed = renameat(from, name, to, new_name);
    renamed.and(fchmod(&folder, mode)).map_err(io::Error::from)
}

/// Removes as much of a folder's content as it can, and follows no link.
pub(super) fn clear(folder: &File, depth: usize) {
    let Ok(entries) = Dir::read_from(folder) else { return };
    for entry in entries.map_while(Result::ok) {
        let name = OsStr::from_bytes(entry.file_name().to_bytes());
        if name == "."
            || name == ".."
            || unlinkat(folder, name, AtFlags::empty()).is_ok()
            || depth == DEPTH_MAX
        {
            continue;
        }
        if let Ok(inner) = folder.try_clone().and_then(|folder| open_below(folder, Path::new(name), false)) {
            fchmod(&inner, Mode::RWXU).ok();
            clear(&inner, depth + 1);
            unlinkat(folder, name, AtFlags::REMOVEDIR).ok();
        }
    }
}
