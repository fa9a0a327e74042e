//! The `TMPDIR` of a job's unconfined steps. It is in the worker's temporary folder, because the path of a Unix
//! socket has at most 107 bytes. A link in the workspace's private folder names it.

use std::fs::{self, Permissions};
use std::io;
use std::os::unix::fs::{MetadataExt, PermissionsExt, symlink};
use std::path::{Path, PathBuf};
use std::sync::{Mutex, PoisonError};

const LINK: &str = "tmp";
const PREFIX: &str = "orc-job-";

/// Has one entry for each [`TempFolder`].
static IN_USE: Mutex<Vec<PathBuf>> = Mutex::new(Vec::new());

pub(crate) struct TempFolder(PathBuf);

impl TempFolder {
    pub(super) fn open(private: &Path) -> io::Result<Self> {
        let mut in_use = IN_USE.lock().unwrap_or_else(PoisonError::into_inner);
        let link = private.join(LINK);
        let path = match fs::read_link(&link) {
            Ok(path) if is_own(&path) || fs::create_dir(&path).is_ok() => path,
            _ => {
                let folder = tempfile::Builder::new().prefix(PREFIX).rand_bytes(8).tempdir()?;
                fs::remove_file(&link).ok();
                symlink(folder.path(), link)?;
                folder.keep()
            }
        };
        // As in `/tmp`, the programs that a script starts as another user can write here.
        fs::set_permissions(&path, Permissions::from_mode(0o1777))?;
        in_use.push(path.clone());
        Ok(Self(path))
    }

    pub(super) fn path(&self) -> &Path {
        &self.0
    }
}

impl Drop for TempFolder {
    /// Removes an empty folder early, because a worker that never returns does not remove its workspaces.
    fn drop(&mut self) {
        let mut in_use = IN_USE.lock().unwrap_or_else(PoisonError::into_inner);
        if let Some(index) = in_use.iter().position(|path| *path == self.0) {
            in_use.swap_remove(index);
        }
        if !in_use.contains(&self.0) {
            fs::remove_dir(&self.0).ok();
        }
    }
}

/// Call this before the workspace's private folder is removed.
pub(crate) fn remove_temp_folder(private: &Path) -> io::Result<()> {
    temp_folder_of(private).map_or(Ok(()), |path| crate::remove_tree(&path))
}

pub(crate) fn temp_folder_of(private: &Path) -> Option<PathBuf> {
    fs::read_link(private.join(LINK)).ok().filter(|path| is_own(path))
}

/// Another user may have taken the name while the folder was gone.
fn is_own(path: &Path) -> bool {
    let user = rustix::process::geteuid().as_raw();
    path.file_name().is_some_and(|name| name.to_string_lossy().starts_with(PREFIX))
        && path.symlink_metadata().is_ok_and(|found| found.is_dir() && found.uid() == user)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_job_keeps_its_temporary_files_and_adopts_no_link() {
        let private = tempfile::tempdir().unwrap();
        let open = || TempFolder::open(private.path()).unwrap();
        let (first, path) = (open(), open().path().to_owned());
        fs::write(path.join("note"), "").unwrap();
        drop(first);
        assert!(open().path().join("note").exists());
        remove_temp_folder(private.path()).unwrap();
        symlink(private.path(), &path).unwrap();
        assert_ne!(open().path(), path);
        fs::remove_file(path).unwrap();
    }
}
