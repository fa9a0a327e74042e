//! Finds the work of an agent that its change leaves out, and on which its check could depend. See decision 098.

use std::collections::{BTreeMap, BTreeSet};
use std::ffi::OsStr;
use std::io::{self, Read};
use std::os::unix::ffi::OsStrExt;
use std::os::unix::fs::PermissionsExt;
use std::path::{Path, PathBuf};
use std::sync::Arc;
use std::time::SystemTime;

use sha2::{Digest, Sha256};

use crate::files::Listing;

/// The endings of the names of folders that hold dependencies.
const INSTALLED: [&str; 4] = ["node_modules", "vendor", ".gradle", ".egg-info"];
/// The endings of the names that mark the folder around them as such a folder.
const MARKERS: [&str; 3] = ["pyvenv.cfg", "conda-meta", ".dist-info"];
/// Python uses these files only with their source, so they can stay.
const BYTECODE: &str = "__pycache__";
/// The folders that tools write among the dependencies while they merely use them.
const CACHES: [&str; 6] = [BYTECODE, ".cache", ".tmp", ".vite", ".vite-temp", ".vitest"];
/// A folder beyond one of these limits has no digest, and counts as changed.
const DIGESTS_MAX: usize = 2000;
const FOLDER_BYTES_MAX: u64 = 8 << 30;

/// One hash of the paths and contents for each submodule and each folder of dependencies.
pub(super) type Digests = BTreeSet<String>;
/// The files of each folder.
type Folders<'a> = BTreeMap<&'a Path, Vec<&'a Path>>;

/// The files and links in the folder of a repository.
pub(super) struct Inventory {
    pub(super) listing: Arc<Listing>,
    /// The files that a change includes.
    pub(super) kept: BTreeSet<PathBuf>,
    /// Includes the files that a submodule ignores.
    pub(super) ignored: BTreeSet<PathBuf>,
    pub(super) submodules: BTreeSet<PathBuf>,
    /// The files of submodules that are not ignored.
    pub(super) in_submodules: BTreeSet<PathBuf>,
}

/// The differences from the folder that the first agent found, apart from those in the change.
#[derive(Debug)]
pub(crate) struct LeftOut {
    /// Ignored files, or whole folders of them. They cover `dependencies`.
    pub(crate) written: Vec<PathBuf>,
    /// The folders of dependencies that are new or changed.
    pub(crate) dependencies: Vec<PathBuf>,
    pub(crate) submodules: Vec<PathBuf>,
}

impl Inventory {
    pub(super) fn digests(&self, is_cancelled: &dyn Fn() -> bool) -> Digests {
        let folders = self.submodule_files().into_iter().chain(self.dependency_files());
        folders
            .take(DIGESTS_MAX)
            .filter_map(|(folder, files)| self.digest(folder, &files, is_cancelled))
            .collect()
    }

    /// `prepared` has the digests at the time `since`.
    pub(super) fn left_out(
        &self,
        prepared: &Digests,
        since: SystemTime,
        is_cancelled: &dyn Fn() -> bool,
    ) -> LeftOut {
        let dependency_files = self.dependency_files();
        let dependencies = self.changed(&dependency_files, prepared, is_cancelled);
        let submodules = self.changed(&self.submodule_files(), prepared, is_cancelled);
        let is_written = |path: &Path| match path
            .ancestors()
            .find(|part| dependency_files.contains_key(*part))
        {
            Some(folder) if dependencies.contains(folder) => true,
            Some(folder) if !is_in_cache(path, folder) => false,
            _ => !path.iter().any(|name| name == BYTECODE) && self.listing.entries[path].changed_at >= since,
        };
        let (new, old): (Vec<&Path>, Vec<&Path>) =
            self.ignored.iter().map(PathBuf::as_path).partition(|path| is_written(path));
        let others = self.kept.iter().chain(&self.submodules).chain(&self.in_submodules);
        let staying = others.map(PathBuf::as_path).chain(old).chain([Path::new("")]);
        let used: BTreeSet<&Path> = staying.flat_map(Path::ancestors).collect();
        let wholes: BTreeSet<&Path> = new
            .into_iter()
            .filter_map(|path| path.ancestors().take_while(|part| !used.contains(*part)).last())
            .collect();
        LeftOut {
            written: wholes.into_iter().map(Path::to_path_buf).collect(),
            dependencies: Vec::from_iter(dependencies),
            submodules: Vec::from_iter(submodules),
        }
    }

    /// Leaves out a removed submodule, because a change includes that removal.
    fn submodule_files(&self) -> Folders<'_> {
        let present = self.submodules.iter().filter(|folder| self.listing.entries.contains_key(*folder));
        let mut folders: Folders<'_> = present.map(|folder| (folder.as_path(), Vec::new())).collect();
        for path in &self.in_submodules {
            if let Some(folder) = path.ancestors().find(|part| self.submodules.contains(*part))
                && !path.iter().any(|name| name == BYTECODE)
            {
                folders.entry(folder).or_default().push(path.as_path());
            }
        }
        folders
    }

    /// The ignored files of each outermost folder of dependencies, without its caches.
    fn dependency_files(&self) -> Folders<'_> {
        let markers = self.listing.entries.keys().filter(|path| has_ending(path, &MARKERS));
        let marked: BTreeSet<&Path> =
            markers.filter_map(|path| path.parent()).filter(|folder| folder.file_name().is_some()).collect();
        let mut folders = Folders::new();
        for path in &self.ignored {
            let installed =
                path.ancestors().filter(|part| marked.contains(*part) || has_ending(part, &INSTALLED));
            if let Some(folder) = installed.last()
                && !is_in_cache(path, folder)
            {
                folders.entry(folder).or_default().push(path.as_path());
            }
        }
        folders
    }

    fn changed(
        &self,
        folders: &Folders<'_>,
        prepared: &Digests,
        is_cancelled: &dyn Fn() -> bool,
    ) -> BTreeSet<PathBuf> {
        let mut changed = BTreeSet::new();
        for (folder, files) in folders {
            if self.digest(folder, files, is_cancelled).is_none_or(|digest| !prepared.contains(&digest)) {
                changed.insert(folder.to_path_buf());
            }
        }
        changed
    }

    /// Leaves out the times of the files, which an undone edit and a moved workspace do not keep.
    fn digest(&self, folder: &Path, files: &[&Path], is_cancelled: &dyn Fn() -> bool) -> Option<String> {
        let (mut hash, mut bytes_left) =
            (Sha256::new_with_prefix(folder.as_os_str().as_bytes()), FOLDER_BYTES_MAX);
        for &path in files {
            let entry = self.listing.entries.get(path).filter(|_| !is_cancelled())?;
            bytes_left = bytes_left.checked_sub(entry.bytes)?;
            hash.update([0_u8]);
            hash.update(path.as_os_str().as_bytes());
            if entry.kind.is_symlink() {
                hash.update(b"\0link ");
                hash.update(self.listing.read_link(path).ok()?.as_bytes());
            } else {
                let file = self.listing.open(path).ok()?;
                let mode = file.metadata().ok()?.permissions().mode() & 0o100;
                hash.update(format!("\0{mode} {} ", entry.bytes));
                io::copy(&mut file.take(entry.bytes), &mut hash).ok()?;
            }
        }
        Some(format!("{:x}", hash.finalize()))
    }
}

fn is_in_cache(path: &Path, folder: &Path) -> bool {
    path.iter().skip(folder.iter().count()).any(|name| CACHES.iter().any(|cache| name == *cache))
}

fn has_ending(path: &Path, endings: &[&str]) -> bool {
    path.file_name()
        .and_then(OsStr::to_str)
        .is_some_and(|name| endings.iter().any(|end| name.ends_with(*end)))
}
