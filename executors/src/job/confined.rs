//! The home and the `/tmp` that the sandboxes and containers of a job share.

use std::fs::{self, Permissions};
use std::io::{self, ErrorKind};
use std::os::unix::fs::{PermissionsExt, symlink};
use std::path::{Path, PathBuf};

use crate::container::HOME;
use crate::workdir::AttemptDir;

/// Holds the mounts whose own path is in `/tmp`.
const MOVED: &str = "/run/orc/tmp";

/// No step sees the parent of the two folders, so none can replace them with links.
pub(crate) struct ConfinedFolders {
    pub(crate) parent: PathBuf,
}

impl ConfinedFolders {
    /// Returns `None` for a step without a workspace.
    pub(crate) fn of(dir: &AttemptDir) -> Option<Self> {
        Some(Self::beside(&dir.workspace.as_ref()?.private))
    }

    /// `private` is the private folder of a workspace.
    pub(crate) fn beside(private: &Path) -> Self {
        Self { parent: private.join("confined") }
    }

    /// Adds the folders into which `pip` and `cargo` install. At the end, they replace no program of the worker.
    pub(crate) fn search_path(inherited: &str) -> String {
        format!("{inherited}:{HOME}/.local/bin:{HOME}/.cargo/bin")
    }

    pub(crate) fn create(&self) -> io::Result<()> {
        fs::create_dir_all(self.parent.join("home"))?;
        fs::create_dir_all(self.tmp())?;
        fs::set_permissions(self.tmp(), Permissions::from_mode(0o1777))
    }

    pub(crate) fn tmp(&self) -> PathBuf {
        self.parent.join("tmp")
    }

    /// Removes the link that [`mount_point`] has made for the folder of an attempt.
    pub(crate) fn unlink(&self, attempt: &str) {
        fs::remove_file(self.tmp().join(attempt)).ok();
    }
}

/// Returns where to mount a folder that programs must find at `path`. A shared `/tmp` gets only a link to that
/// place, because the creation of a mount point would follow the links of other steps.
pub(crate) fn mount_point(shared: Option<&ConfinedFolders>, path: &Path) -> io::Result<PathBuf> {
    let Some((shared, inside)) = shared.zip(path.strip_prefix("/tmp").ok()) else {
        return Ok(path.to_owned());
    };
    let Some(first) = inside.iter().next() else { return Ok(path.to_owned()) };
    let (link, target) = (shared.tmp().join(first), Path::new(MOVED).join(first));
    match symlink(&target, &link) {
        Err(error) if error.kind() != ErrorKind::AlreadyExists => Err(error),
        Err(_) if fs::read_link(&link).ok() != Some(target) => {
            Err(io::Error::other(format!("an earlier step has replaced /tmp/{}", first.display())))
        }
        _ => Ok(Path::new(MOVED).join(inside)),
    }
}

/// Whether [`mount_point`] has made the entry `name` in `folder`.
pub(crate) fn is_mount_link(folder: &Path, name: &Path) -> bool {
    fs::read_link(folder.join(name)).is_ok_and(|target| target == Path::new(MOVED).join(name))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn nothing_is_mounted_where_a_step_can_plant_a_link() {
        let folder = tempfile::tempdir().unwrap();
        let shared = ConfinedFolders { parent: folder.path().to_owned() };
        shared.create().unwrap();
        symlink("elsewhere", shared.tmp().join("planted")).unwrap();
        for (path, expected) in [
            ("/opt/a", Some("/opt/a")),
            ("/tmp/a/b", Some("/run/orc/tmp/a/b")),
            ("/tmp/a/c", Some("/run/orc/tmp/a/c")),
            ("/tmp/planted/b", None),
        ] {
            assert_eq!(mount_point(Some(&shared), Path::new(path)).ok(), expected.map(PathBuf::from));
        }
    }
}
