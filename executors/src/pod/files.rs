//! Copies the files of an attempt to the folder that scripts share, and its results back.
//!
//! The other processes of the job can change that folder at any time. The worker therefore follows no link in it, and
//! reads results only from its own copies.

use std::fs::{self, File, Permissions};
use std::io::{self, Read};
use std::os::unix::fs::PermissionsExt;
use std::path::{Path, PathBuf};

use orc_internal::pod::ATTEMPTS;
use rustix::fs::{Mode, OFlags, openat};

use super::Volume;
use crate::files::{open_file, open_inside};
use crate::process::Folder;

/// More than any reader of a result accepts.
const RESULT_FILE_BYTES_MAX: u64 = 4 << 20;

/// Dropping this value removes the shared copy.
pub(super) struct SharedFiles<'a> {
    own: &'a Folder,
    path: PathBuf,
    folder: File,
    /// The path at which the script sees its files.
    pub(super) seen_at: String,
}

impl<'a> SharedFiles<'a> {
    pub(super) fn new(volume: &Volume, own: &'a Folder) -> io::Result<Self> {
        let (parent, name) = (volume.path(ATTEMPTS), own.name());
        let folder = open_inside(&parent, Path::new(&name), true)?;
        let shared =
            Self { own, path: parent.join(&name), folder, seen_at: format!("{}/{name}", ATTEMPTS.target) };
        // The script may have another user.
        shared.folder.set_permissions(Permissions::from_mode(0o777))?;
        for entry in fs::read_dir(own.path())? {
            let entry = entry?;
            if entry.file_type()?.is_file() {
                let flags = OFlags::WRONLY | OFlags::CREATE | OFlags::EXCL | OFlags::CLOEXEC;
                let mut copy = File::from(openat(&shared.folder, entry.file_name(), flags, Mode::empty())?);
                copy.set_permissions(Permissions::from_mode(0o666))?;
                io::copy(&mut File::open(entry.path())?, &mut copy)?;
            }
        }
        Ok(shared)
    }

    /// Replaces the path of the attempt's own folder in an argument or a variable.
    pub(super) fn translate(&self, text: &str) -> String {
        text.replace(&*self.own.path().to_string_lossy(), &self.seen_at)
    }

    /// A result that is no longer a regular file counts as missing.
    pub(super) fn collect(&self) -> io::Result<()> {
        for name in crate::run::RESULT_FILES.into_iter().chain(crate::exports::FILES) {
            let own = self.own.path().join(name);
            fs::remove_file(&own).ok();
            let found = open_file(&self.folder, name.as_ref()).ok();
            if let Some(file) = found.filter(|file| file.metadata().is_ok_and(|found| found.is_file())) {
                io::copy(&mut file.take(RESULT_FILE_BYTES_MAX), &mut File::create(own)?)?;
            }
        }
        Ok(())
    }
}

impl Drop for SharedFiles<'_> {
    fn drop(&mut self) {
        let path = std::mem::take(&mut self.path);
        // This function follows no link, even while the tree changes. What it cannot remove ends with the pod.
        let remove = move || drop(fs::remove_dir_all(path));
        match tokio::runtime::Handle::try_current() {
            Ok(runtime) => drop(runtime.spawn_blocking(remove)),
            Err(_) => remove(),
        }
    }
}
