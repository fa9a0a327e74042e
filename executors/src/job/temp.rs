//! The `TMPDIR` of a job's unconfined steps. It is in the worker's temporary folder, because the path of a Unix
//! socket has at most 107 bytes. A link in the workspace's private folder names it.

use std::fs::{self, Permissions};
use std::io;
use std::os::unix::fs::{MetadataExt, PermissionsExt, symlink};
use std::path::{Path, PathBuf};
use std::sync::{Mutex, PoisonError};

const LINK: &str = "tmp";
const PREFIX: &str = "orc-job-";
/// A link with this extension, beside the folder, names the private folder of the workspace that has taken it over.
const HEIR: &str = "heir";

/// Has one entry for each [`TempFolder`].
static IN_USE: Mutex<Vec<PathBuf>> = Mutex::new(Vec::new());

pub(crate) struct TempFolder(PathBuf);

impl TempFolder {
    pub(super) fn open(private: &Path) -> io::Result<Self> {
        let mut in_use = IN_USE.lock().unwrap_or_else(PoisonError::into_inner);
        let link = private.join(LINK);
        let path = match fs::read_link(&link) {
            Ok(path)
                if is_of(&path, private) || (!is_taken(&path, private) && fs::create_dir(&path).is_ok()) =>
            {
                path
            }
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
    temp_folder_of(private).map_or(Ok(()), |path| crate::remove_tree(&path))?;
    if let Some(path) = temp_path_of(private).filter(|path| !is_taken(path, private)) {
        fs::remove_file(path.with_extension(HEIR)).ok();
    }
    Ok(())
}

/// Gives a restored job its empty folder at the old `path`, which an earlier workspace of that job may still have.
pub(crate) fn restore_temp_folder(private: &Path, path: &Path) -> io::Result<()> {
    let is_usual = path.parent() == Some(&std::env::temp_dir()) && has_prefix(path);
    let heir = path.with_extension(HEIR);
    let take_over = || {
        fs::remove_file(&heir).ok();
        symlink(private, &heir)?;
        if is_own(path) { crate::remove_tree(path) } else { Ok(()) }.and_then(|()| fs::create_dir(path))
    };
    remove_temp_folder(private)?;
    fs::remove_file(private.join(LINK)).ok();
    if is_usual && take_over().is_ok() {
        return symlink(path, private.join(LINK));
    }
    let folder = tempfile::Builder::new().prefix(PREFIX).rand_bytes(8).tempdir()?.keep();
    symlink(folder, private.join(LINK))
}

/// The folder exists only while a step runs or while it has files.
pub(crate) fn temp_path_of(private: &Path) -> Option<PathBuf> {
    fs::read_link(private.join(LINK)).ok()
}

pub(crate) fn temp_folder_of(private: &Path) -> Option<PathBuf> {
    temp_path_of(private).filter(|path| is_of(path, private))
}

fn is_of(path: &Path, private: &Path) -> bool {
    is_own(path) && !is_taken(path, private)
}

/// Whether a later workspace of the same job has the folder.
fn is_taken(path: &Path, private: &Path) -> bool {
    let (link, user) = (path.with_extension(HEIR), rustix::process::geteuid().as_raw());
    link.symlink_metadata().is_ok_and(|found| found.uid() == user)
        && fs::read_link(link).is_ok_and(|heir| heir != private)
}

fn has_prefix(path: &Path) -> bool {
    path.file_name().is_some_and(|name| name.to_string_lossy().starts_with(PREFIX))
}

/// Another user may have taken the name while the folder was gone.
fn is_own(path: &Path) -> bool {
    let user = rustix::process::geteuid().as_raw();
    has_prefix(path) && path.symlink_metadata().is_ok_and(|found| found.is_dir() && found.uid() == user)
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
