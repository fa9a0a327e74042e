//! Finds the work of an agent that its change leaves out, and on which its check could depend. See decision 098.

use std::collections::{BTreeMap, BTreeSet};
use std::ffi::OsStr;
use std::io::{self, Read};
use std::os::unix::ffi::OsStrExt;
use std::os::unix::fs::PermissionsExt;
use std::path::{Path, PathBuf};
use std::sync::Arc;
use std::time::SystemTime;

use serde::{Deserialize, Serialize};
use sha2::{Digest, Sha256};

use super::caches::{BYTECODE, Caches, is_intermediate, source_of};
use super::lost::{Lost, Needed};
use crate::files::Listing;

/// The endings of the names of folders that hold dependencies.
const INSTALLED: [&str; 4] = ["node_modules", "vendor", ".gradle", ".egg-info"];
/// The endings of the names that mark the folder around them as such a folder.
const MARKERS: [&str; 3] = ["pyvenv.cfg", "conda-meta", ".dist-info"];
/// The endings of the names of files that a package manager writes with each installation.
const RECEIPTS: [&str; 4] = [".package-lock.json", ".modules.yaml", ".yarn-integrity", "INSTALLER"];
/// The folders that tools write among the dependencies while they merely use them.
const CACHES: [&str; 6] = [BYTECODE, ".cache", ".tmp", ".vite", ".vite-temp", ".vitest"];
/// The limits for each kind of folder, and for all folders together. A folder beyond them counts as new.
const DIGESTS_MAX: usize = 2000;
const HASHED_BYTES_MAX: u64 = 8 << 30;

/// The files outside the base that the first agent found.
#[derive(Clone, Default, Serialize, Deserialize)]
#[serde(default)]
pub(super) struct Prepared {
    submodules: Digests,
    dependencies: Digests,
    others: Digests,
    needed: Needed,
    /// For the rest of the workspace, which moves with the repository.
    pub(super) needed_beside: Needed,
}

/// The size and the hash of each folder.
type Digests = BTreeMap<String, (u64, String)>;
/// The files of each folder.
type Folders<'a> = BTreeMap<&'a Path, Vec<&'a Path>>;

/// The files and links in the folder of a repository.
pub(crate) struct Inventory {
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
#[derive(Debug, Default)]
pub(crate) struct LeftOut {
    /// Ignored files, or whole folders of them. They cover `dependencies`.
    pub(crate) written: Vec<PathBuf>,
    /// Whether `written` has only caches.
    pub(crate) is_only_caches: bool,
    pub(crate) lost: Lost,
    /// The folders of dependencies that are new or changed.
    pub(crate) dependencies: Vec<PathBuf>,
    /// The `dependencies` that the first agent found, and that have changed without a package manager.
    pub(crate) edited: Vec<PathBuf>,
    /// The submodules whose files have changed.
    pub(crate) submodules: Vec<PathBuf>,
    /// The submodules for which the files of the commit are unknown.
    pub(crate) outdated: Vec<PathBuf>,
}

impl Prepared {
    /// Records that the commit names another version of a submodule. An empty one was never checked out.
    pub(super) fn outdate(&mut self, submodule: &Path) {
        self.submodules.retain(|folder, (bytes, _)| *bytes == 0 || Path::new(folder) != submodule);
    }
}

impl Inventory {
    pub(super) fn prepared(&self, is_cancelled: &dyn Fn() -> bool) -> Prepared {
        let (dependencies, mut bytes_left) = (self.dependency_files(), HASHED_BYTES_MAX);
        Prepared {
            submodules: self.digests(&self.submodule_files(), &mut bytes_left, is_cancelled),
            dependencies: self.digests(&dependencies, &mut bytes_left, is_cancelled),
            others: self.digests(&self.other_files(&dependencies), &mut bytes_left, is_cancelled),
            needed: Needed::of(&self.needed_among(self.ignored.iter().map(PathBuf::as_path), &dependencies)),
            needed_beside: Needed::default(),
        }
    }

    /// `prepared` describes the time `since`.
    pub(super) fn left_out(
        &self,
        prepared: &Prepared,
        since: SystemTime,
        is_cancelled: &dyn Fn() -> bool,
    ) -> LeftOut {
        let mut left_out = LeftOut::default();
        for (folder, files) in self.submodule_files() {
            match self.has_changed(folder, &files, &prepared.submodules, is_cancelled) {
                Some(true) => left_out.submodules.push(folder.to_owned()),
                Some(false) => {}
                None => left_out.outdated.push(folder.to_owned()),
            }
        }
        let is_recent = |path: &Path| self.listing.entries[path].changed_at >= since;
        let (dependencies, mut new) = (self.dependency_files(), BTreeSet::<&Path>::new());
        for (&folder, files) in &dependencies {
            let has_changed = self.has_changed(folder, files, &prepared.dependencies, is_cancelled);
            if has_changed == Some(false) {
                continue;
            }
            left_out.dependencies.push(folder.to_owned());
            new.insert(folder);
            let is_installed = files.iter().any(|&path| has_ending(path, &RECEIPTS) && is_recent(path));
            if has_changed.is_some() && !is_installed {
                left_out.edited.push(folder.to_owned());
            }
        }
        for (folder, files) in self.other_files(&dependencies) {
            let recent = Vec::from_iter(files.iter().copied().filter(|&path| is_recent(path)));
            // All files of a workspace that has moved are recent.
            if !recent.is_empty()
                && self.has_changed(folder, &files, &prepared.others, is_cancelled) != Some(false)
            {
                new.extend(recent);
            }
        }
        let ignored = self.ignored.iter().map(PathBuf::as_path);
        new.extend(ignored.filter(|path| is_recent(path) && is_intermediate(&self.listing, path)));
        let (new, old): (Vec<&Path>, Vec<&Path>) =
            self.ignored.iter().map(PathBuf::as_path).partition(|path| {
                path.ancestors().chain(source_of(path).as_deref()).any(|part| new.contains(part))
            });
        let (caches, intact) =
            (Caches::of(&self.listing), self.needed_among(old.iter().copied(), &dependencies));
        left_out.is_only_caches = new.iter().all(|path| caches.contains(path));
        left_out.lost = prepared.needed.lost(&intact, &self.used_folders(Vec::new()));
        let used = self.used_folders(old);
        let wholes: BTreeSet<&Path> = new.into_iter().filter_map(|path| outermost(path, &used)).collect();
        left_out.written = wholes.into_iter().map(Path::to_path_buf).collect();
        left_out
    }

    /// A folder of dependencies stands for its files, because a change may declare other ones.
    fn needed_among<'a>(
        &self,
        ignored: impl Iterator<Item = &'a Path>,
        dependencies: &Folders<'_>,
    ) -> Vec<&'a Path> {
        let caches = Caches::of(&self.listing);
        let needed: BTreeSet<&Path> = ignored
            .filter(|path| !caches.contains(path))
            .map(|path| path.ancestors().find(|part| dependencies.contains_key(part)).unwrap_or(path))
            .collect();
        needed.into_iter().collect()
    }

    /// The paths that are not ignored and the `staying` ones, with the folders around them.
    fn used_folders<'a>(&'a self, staying: Vec<&'a Path>) -> BTreeSet<&'a Path> {
        let others = self.kept.iter().chain(&self.submodules).chain(&self.in_submodules);
        let staying = others.map(PathBuf::as_path).chain(staying).chain([Path::new("")]);
        staying.flat_map(Path::ancestors).collect()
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

    /// The remaining ignored files by their outermost ignored path, without intermediate ones.
    fn other_files(&self, dependencies: &Folders<'_>) -> Folders<'_> {
        let used = self.used_folders(Vec::new());
        let mut folders = Folders::new();
        for path in &self.ignored {
            let is_covered = is_intermediate(&self.listing, path)
                || path.ancestors().any(|part| dependencies.contains_key(part) && !is_in_cache(path, part));
            if !is_covered && let Some(folder) = outermost(path, &used) {
                folders.entry(folder).or_default().push(path.as_path());
            }
        }
        folders
    }

    fn digests(
        &self,
        folders: &Folders<'_>,
        bytes_left: &mut u64,
        is_cancelled: &dyn Fn() -> bool,
    ) -> Digests {
        let mut digests = Digests::new();
        for (folder, files) in folders.iter().take(DIGESTS_MAX) {
            let bytes = self.bytes(files);
            if bytes <= *bytes_left {
                *bytes_left -= bytes;
                if let Some(hash) = self.hash(files, is_cancelled) {
                    digests.insert(folder.to_string_lossy().into_owned(), (bytes, hash));
                }
            }
        }
        digests
    }

    /// `None` if the folder has no digest. Reads no more bytes than that digest did.
    fn has_changed(
        &self,
        folder: &Path,
        files: &[&Path],
        digests: &Digests,
        is_cancelled: &dyn Fn() -> bool,
    ) -> Option<bool> {
        let (bytes, hash) = digests.get(&*folder.to_string_lossy())?;
        Some(self.bytes(files) != *bytes || self.hash(files, is_cancelled).as_ref() != Some(hash))
    }

    fn bytes(&self, files: &[&Path]) -> u64 {
        files.iter().map(|&path| self.listing.entries[path].bytes).fold(0, u64::saturating_add)
    }

    /// Leaves out the times of the files, which an undone edit and a moved workspace do not keep.
    fn hash(&self, files: &[&Path], is_cancelled: &dyn Fn() -> bool) -> Option<String> {
        let mut hash = digest_io::IoWrapper(Sha256::new());
        for &path in files {
            let entry = self.listing.entries.get(path).filter(|_| !is_cancelled())?;
            hash.0.update([0_u8]);
            hash.0.update(path.as_os_str().as_bytes());
            if entry.kind.is_symlink() {
                hash.0.update(b"\0link ");
                hash.0.update(self.listing.read_link(path).ok()?.as_bytes());
            } else {
                let file = self.listing.open(path).ok()?;
                let mode = file.metadata().ok()?.permissions().mode() & 0o100;
                hash.0.update(format!("\0{mode} {} ", entry.bytes));
                io::copy(&mut file.take(entry.bytes), &mut hash).ok()?;
            }
        }
        Some(hex::encode(hash.0.finalize()))
    }
}

pub(super) fn outermost<'p>(path: &'p Path, used: &BTreeSet<&Path>) -> Option<&'p Path> {
    path.ancestors().take_while(|part| !used.contains(*part)).last()
}

fn is_in_cache(path: &Path, folder: &Path) -> bool {
    path.iter().skip(folder.iter().count()).any(|name| CACHES.iter().any(|cache| name == *cache))
}

pub(super) fn has_ending(path: &Path, endings: &[&str]) -> bool {
    path.file_name()
        .and_then(OsStr::to_str)
        .is_some_and(|name| endings.iter().any(|end| name.ends_with(*end)))
}
