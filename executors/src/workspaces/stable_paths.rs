//! Gives workspaces with caches a path that repeats from run to run. See decision 062.
//!
//! The link `ID/path` names the workspace's path, `BASE/paths/ROOT-NAME-NUMBER`, and never changes. The folder
//! with `work` is either there or at `ID/aside`. It contains the workspace's id, so one rename moves the files
//! and changes the occupant of the path.

use std::collections::BTreeSet;
use std::fs::{self, File};
use std::io::{self, ErrorKind};
use std::path::{Path, PathBuf};

use super::Lock;
use crate::stable_folder::PARALLEL_MAX;

const PATHS: &str = "paths";
const LINK: &str = "path";
const ASIDE: &str = "aside";
const ID_FILE: &str = "id";

/// The paths of one root. No other thread or worker moves a folder while this value exists.
pub(super) struct StablePaths<'a> {
    root: &'a Path,
    _turn: Lock,
}

impl<'a> StablePaths<'a> {
    pub(super) fn lock(root: &'a Path) -> io::Result<Self> {
        let folder = root.with_file_name(PATHS);
        fs::create_dir_all(&folder)?;
        let turn = File::open(folder)?;
        turn.lock()?;
        Ok(Self { root, _turn: Lock(turn) })
    }

    /// Gives a new workspace the first path that is free or holds one of the `ended` workspaces.
    pub(super) fn assign(&self, id: &str, name: &str, ended: &BTreeSet<String>) -> io::Result<()> {
        for path in candidates(self.root, name) {
            if occupant(&path).is_none_or(|other| ended.contains(&other)) && self.vacate(&path)? {
                return std::os::unix::fs::symlink(path, self.root.join(id).join(LINK));
            }
        }
        Ok(())
    }

    /// Moves a workspace to its path. Fails with `WouldBlock` while an attempt of another workspace is there.
    pub(super) fn occupy(&self, id: &str, path: &Path) -> io::Result<()> {
        if occupant(path).as_deref() == Some(id) {
            return Ok(());
        }
        if !self.vacate(path)? {
            return Err(io::Error::new(ErrorKind::WouldBlock, "a step of another run is using its path"));
        }
        let aside = self.root.join(id).join(ASIDE);
        fs::create_dir_all(&aside)?;
        fs::write(aside.join(ID_FILE), id)?;
        fs::rename(aside, path)
    }

    /// Moves a workspace away from its path. Returns false if an attempt is using it.
    pub(super) fn leave(&self, id: &str, path: &Path) -> io::Result<bool> {
        if occupant(path).as_deref() == Some(id) { self.vacate(path) } else { Ok(true) }
    }

    fn vacate(&self, path: &Path) -> io::Result<bool> {
        if !path.try_exists()? {
            return Ok(true);
        }
        let owner = occupant(path).map(|id| self.root.join(id)).filter(|owner| owner.join(LINK).is_symlink());
        let Some(owner) = owner else {
            // The cleanup removes each folder of a root that the cluster does not know.
            return fs::rename(path, self.root.join(crate::random_name())).map(|()| true);
        };
        let lock = Lock(File::open(&owner)?);
        if lock.0.try_lock().is_err() {
            return Ok(false);
        }
        fs::rename(path, owner.join(ASIDE)).map(|()| true)
    }
}

/// The path that was assigned to a workspace.
pub(super) fn path_of(root: &Path, id: &str) -> Option<PathBuf> {
    Some(root.with_file_name(PATHS).join(fs::read_link(root.join(id).join(LINK)).ok()?.file_name()?))
}

/// The folder that has the workspace's `work` at the moment.
pub(super) fn holder(root: &Path, id: &str) -> PathBuf {
    match path_of(root, id) {
        Some(path) if occupant(&path).as_deref() == Some(id) => path,
        Some(_) => root.join(id).join(ASIDE),
        None => root.join(id),
    }
}

/// The workspaces at the paths of this name, up to the first free path.
pub(super) fn occupants(root: &Path, name: &str) -> BTreeSet<String> {
    candidates(root, name).map_while(|path| occupant(&path)).collect()
}

fn candidates(root: &Path, name: &str) -> impl Iterator<Item = PathBuf> {
    let (folder, root) = (root.with_file_name(PATHS), root.file_name().unwrap_or_default());
    (1..=PARALLEL_MAX).map(move |number| folder.join(format!("{}-{name}-{number}", root.display())))
}

fn occupant(path: &Path) -> Option<String> {
    fs::read_to_string(path.join(ID_FILE)).ok()
}
