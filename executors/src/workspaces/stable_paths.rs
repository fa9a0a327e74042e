//! Gives a workspace a path that another one can have later: the next run, because of its caches, or the same job after a
//! restore. See decisions 062 and 115.
//!
//! The link `ID/path` names the workspace's path, `BASE/paths/ROOT-NAME-NUMBER` or `BASE/paths/FIRST-ID`, and never
//! changes. `ID/foreign-path` names one in the base of another worker. The folder with `work` is either there or at
//! `ID/aside`. It names the workspace and its root, so one rename moves the files and changes the occupant of the path.

use std::collections::BTreeSet;
use std::fs::{self, File};
use std::io::{self, ErrorKind};
use std::os::unix::fs::{MetadataExt, symlink};
use std::path::{Path, PathBuf};

use super::Lock;
use crate::stable_folder::PARALLEL_MAX;

const PATHS: &str = "paths";
const LINK: &str = "path";
const FOREIGN_LINK: &str = "foreign-path";
const ASIDE: &str = "aside";
const ID_FILE: &str = "id";
const ROOT_LINK: &str = "root";

/// The paths of one root. No other thread or worker moves a folder while this value exists.
pub(super) struct StablePaths<'a> {
    root: &'a Path,
    _turn: Lock,
}

impl<'a> StablePaths<'a> {
    /// Without a `path`, locks the paths in the root's own base.
    pub(super) fn lock(root: &'a Path, path: Option<&Path>) -> io::Result<Self> {
        let folder = path.and_then(Path::parent).map_or_else(|| root.with_file_name(PATHS), Path::to_owned);
        fs::create_dir_all(&folder)?;
        let turn = File::open(folder)?;
        turn.lock()?;
        Ok(Self { root, _turn: Lock(turn) })
    }

    /// Gives a new workspace the first path that is free or holds one of the `ended` workspaces.
    pub(super) fn assign(&self, id: &str, name: &str, ended: &BTreeSet<String>) -> io::Result<()> {
        for path in candidates(self.root, name) {
            if occupant(&path).is_none_or(|other| ended.contains(&other)) && self.vacate(&path)? {
                return symlink(path, self.root.join(id).join(LINK));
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
        fs::remove_file(aside.join(ROOT_LINK)).ok();
        symlink(self.root, aside.join(ROOT_LINK))?;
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
        let Some(owner) = self.owner_of(path) else {
            // The cleanup removes each folder of a root that the cluster does not know.
            return fs::rename(path, self.root.join(crate::random_name())).map(|()| true);
        };
        let lock = Lock(File::open(&owner)?);
        if lock.0.try_lock().is_err() {
            return Ok(false);
        }
        fs::rename(path, owner.join(ASIDE)).map(|()| true)
    }

    /// The private folder of the workspace at a path.
    fn owner_of(&self, path: &Path) -> Option<PathBuf> {
        let (id, named) = (occupant(path)?, fs::read_link(path.join(ROOT_LINK)).ok());
        // The base may have another path than it had.
        let sibling = named.as_deref().and_then(Path::file_name).map(|name| self.root.with_file_name(name));
        let mut roots = named.into_iter().chain(sibling).chain([self.root.to_owned()]);
        roots.find(|root| path_of(root, &id).as_deref() == Some(path)).map(|root| root.join(id))
    }
}

/// Assigns `wanted` to a workspace without a path, or else a path that has its id. The base of another worker is used
/// only if it belongs to the same user, and is on the same file system.
pub(super) fn claim(root: &Path, id: &str, wanted: Option<&Path>) -> io::Result<()> {
    let (own, own_root) = (root.with_file_name(PATHS), root.metadata()?);
    let is_shared = |paths: &Path| {
        let is_alike = |found: fs::Metadata| {
            found.is_dir() && (found.uid(), found.dev()) == (own_root.uid(), own_root.dev())
        };
        paths.ends_with(PATHS)
            && paths.canonicalize().is_ok_and(|real| real == paths)
            && paths.metadata().is_ok_and(is_alike)
    };
    match wanted.and_then(|path| Some((path, path.parent().filter(|_| path.file_name().is_some())?))) {
        Some((path, paths)) if paths == own => symlink(path, root.join(id).join(LINK)),
        Some((path, paths)) if is_shared(paths) && (!path.exists() || occupant(path).is_some()) => {
            symlink(path, root.join(id).join(FOREIGN_LINK))
        }
        _ => symlink(own.join(id), root.join(id).join(LINK)),
    }
}

/// Hands the folders whose workspace was deleted by hand to the cleanup of `root`.
pub(super) fn collect_orphans(root: &Path) {
    for path in
        fs::read_dir(root.with_file_name(PATHS)).into_iter().flatten().flatten().map(|entry| entry.path())
    {
        let Ok(paths) = StablePaths::lock(root, None) else { return };
        // Only the worker of an older release leaves no link.
        if path.join(ROOT_LINK).is_symlink() && paths.owner_of(&path).is_none() {
            paths.vacate(&path).ok();
        }
    }
}

/// The path that was assigned to a workspace.
pub(super) fn path_of(root: &Path, id: &str) -> Option<PathBuf> {
    match fs::read_link(root.join(id).join(LINK)) {
        Ok(path) => Some(root.with_file_name(PATHS).join(path.file_name()?)),
        Err(_) => fs::read_link(root.join(id).join(FOREIGN_LINK)).ok(),
    }
}

/// The folder that has the workspace's `work` at the moment.
pub(super) fn holder(root: &Path, id: &str) -> PathBuf {
    match path_of(root, id) {
        Some(path) if occupant(&path).as_deref() == Some(id) => path,
        Some(_) => root.join(id).join(ASIDE),
        None => root.join(id),
    }
}

/// The root's own workspaces at the paths of this name, up to the first free path. A restored job of another root may be there too.
pub(super) fn occupants(root: &Path, name: &str) -> BTreeSet<String> {
    let is_own = |path: &Path| fs::read_link(path.join(ROOT_LINK)).ok().is_none_or(|owner| owner == root);
    let taken = candidates(root, name).map_while(|path| Some((occupant(&path)?, path)));
    taken.filter(|(_, path)| is_own(path)).map(|(id, _)| id).collect()
}

fn candidates(root: &Path, name: &str) -> impl Iterator<Item = PathBuf> {
    let (folder, root) = (root.with_file_name(PATHS), root.file_name().unwrap_or_default());
    (1..=PARALLEL_MAX).map(move |number| folder.join(format!("{}-{name}-{number}", root.display())))
}

fn occupant(path: &Path) -> Option<String> {
    fs::read_to_string(path.join(ID_FILE)).ok()
}
