//! Finds the work of an agent in the folders that the worker gives its step besides the repository's files.
//! See decision 098.

use std::collections::BTreeSet;
use std::fs::{self, File};
use std::io;
use std::os::unix::ffi::OsStrExt;
use std::os::unix::fs::MetadataExt;
use std::path::{Path, PathBuf};

use sha2::{Digest, Sha256};

use super::aside::{Aside, STORE_OUTSIDE};
use super::caches::Caches;
use super::inventory::outermost;
use super::lost::{Lost, Needed};
use crate::checkpoint::{read_optional, write_whole};
use crate::files::{Listing, Patterns, about, open_inside, until_dropped};
use crate::job::{self, ConfinedFolders};
use crate::place::Place;
use crate::process::Program;

/// The state of agents, and the downloads of package managers.
const CACHES_IN_HOME: &str = ".claude .claude.json* .codex .gemini .npm .yarn/berry .local/share/pnpm/store \
    .local/state .config/go/telemetry go/pkg .m2/repository .cargo/.*-cache* .cargo/registry .cargo/git";
/// The state of agents, and the leftovers of test runners.
const CACHES_IN_TEMP: &str =
    "claude-* cc-socks* node-compile-cache v8-compile-cache* jest_* pytest-of-* hsperfdata_*";
/// The parts of `.git` that staging, commits and merges write, and the files that wait there during a check.
const HISTORY: &str = "*HEAD *MSG *MERGE* index sharedindex.* objects logs packed-refs refs/heads refs/remotes \
    shallow lfs modules info branches description hooks/*.sample orc-*";
const STAMP_BYTES: usize = 16;

#[derive(Clone, Debug, Default)]
pub(super) struct OuterFolder {
    path: PathBuf,
    /// Stands for the folder in messages.
    name: PathBuf,
    /// The patterns of paths that are neither searched nor moved.
    staying: Vec<String>,
    /// The patterns of further [`Caches`].
    caches: &'static str,
    pub(super) kind: Kind,
    /// The worker does not know which programs use a folder of the operator.
    is_of_operator: bool,
    /// A folder above `path` that no step can replace with a link. By default, it is the parent.
    anchor: Option<PathBuf>,
    /// The private file with the stamps of the entries that the first agent found.
    record: PathBuf,
    pub(super) needed: Needed,
}

#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub(super) enum Kind {
    /// The steps of a job share it on one worker.
    #[default]
    OfJob,
    /// Contains the repository, and may arrive with an agent's files from a checkpoint.
    Root,
    /// The `.git` of the repository, which may arrive in the same way.
    Git,
    /// No other step prepares or uses it. With `is_restored`, it may arrive with an agent's files too.
    OfAttempt { is_restored: bool },
}

/// The paths in a folder that are new, changed or deleted since the first agent began.
#[derive(Clone, Debug)]
pub(crate) struct Written {
    folder: OuterFolder,
    /// Those that hold only caches come last.
    paths: Vec<PathBuf>,
    pub(crate) is_only_caches: bool,
    lost: Lost,
}

impl OuterFolder {
    /// The home and the temporary folder of the worker's own user are never among these.
    pub(super) fn all_of(place: Place<'_>) -> Vec<Self> {
        let Place { ctx, workdir, setup, dir, .. } = place;
        let mut folders = Vec::new();
        if setup.is_isolated() || !workdir.is_fixed(ctx, dir) {
            let root = Self::new(dir.root.clone(), place.seen(&dir.root), "");
            folders.push(Self { kind: Kind::Root, is_of_operator: dir.is_of_operator(), ..root });
        }
        let attempt = place.folder.path();
        let has_home = setup.is_isolated() || setup.has_own_home;
        if has_home {
            let is_own = place.home().starts_with(attempt);
            let kind = if is_own { Kind::OfAttempt { is_restored: setup.has_own_home } } else { Kind::OfJob };
            folders.push(Self { kind, ..Self::home(place.home()) });
        }
        let of_attempt = |path: PathBuf| Self {
            kind: Kind::OfAttempt { is_restored: true },
            ..Self::new(path.clone(), path, "")
        };
        let mut rest = of_attempt(attempt.to_owned());
        rest.staying.push(Program::CA_FILE.to_owned());
        // The worker needs these two folders themselves.
        for name in ["work"].into_iter().chain(has_home.then_some("home")) {
            let path = attempt.join(name);
            rest.staying.push(name.to_owned());
            if folders.iter().all(|folder| folder.path != path) {
                folders.push(of_attempt(path));
            }
        }
        folders.push(rest);
        let temp = if setup.is_isolated() {
            ConfinedFolders::of(dir).map(|shared| shared.tmp())
        } else {
            folders.extend(job::home_of(workdir, dir).map(Self::home));
            dir.workspace.as_ref().and_then(|workspace| job::temp_folder_of(&workspace.private))
        };
        folders.extend(temp.map(|temp| Self::new(temp, "$TMPDIR".into(), CACHES_IN_TEMP)));
        folders.extend(
            setup.toolchains.iter().map(|tool| Self::new(tool.folder.clone(), tool.seen.clone(), "")),
        );
        folders
    }

    pub(super) fn home(path: PathBuf) -> Self {
        Self::new(path, "~".into(), CACHES_IN_HOME)
    }

    /// A clone lacks the agent's settings, hooks and tags. No file there counts as prepared, because tools rewrite them.
    pub(super) fn git(root: &Path, repository: &Path) -> Self {
        let mut folder = Self {
            kind: Kind::Git,
            anchor: Some(root.to_owned()),
            ..Self::new(repository.join(".git"), ".git".into(), "*")
        };
        folder.staying.extend(HISTORY.split_whitespace().map(|part| format!("./{part}")));
        folder
    }

    fn new(path: PathBuf, name: PathBuf, caches: &'static str) -> Self {
        Self { path, name, caches, staying: vec![STORE_OUTSIDE.to_owned()], ..Self::default() }
    }

    /// Records the entries, unless an earlier agent of `repository` has. Returns `None` for a part of the repository.
    pub(super) async fn watch(
        mut self,
        repository: &Path,
        private: &Path,
        is_first: bool,
    ) -> io::Result<Option<Self>> {
        if self.kind != Kind::Git && self.path.starts_with(repository) {
            return Ok(None);
        }
        let inside = repository.strip_prefix(&self.path);
        self.staying.extend(inside.map(|path| format!("./{}", globset::escape(&path.to_string_lossy()))));
        let key = [repository, &self.path].map(|path| path.as_os_str().as_bytes()).join(&0_u8);
        let [record, needed] = ["found", "needed"]
            .map(|name| private.join(format!("{name}.{}", hex::encode(Sha256::digest(&key)))));
        self.record = record;
        Aside::recover(self.open(), STORE_OUTSIDE).await?;
        let recorded = until_dropped(move |is_cancelled| {
            if self.record.exists() {
                if let Some(needed) = read_optional(&needed)? {
                    self.needed = serde_json::from_slice(&needed)?;
                }
                return Ok(Some(self));
            }
            let is_restored =
                matches!(self.kind, Kind::Root | Kind::Git | Kind::OfAttempt { is_restored: true });
            // Without a listing, every entry counts as the agent's.
            let listing = self.list(is_cancelled).ok().filter(|_| is_first || !is_restored);
            let paths = Vec::from_iter(
                listing.iter().flat_map(|listing| listing.entries.keys()).map(PathBuf::as_path),
            );
            let stamps = Vec::from_iter(paths.iter().filter_map(|path| self.stamp(path)).flatten());
            if let Some(listing) = listing.as_ref().filter(|_| !self.is_of_attempt()) {
                self.needed = Needed::of(&self.needed_among(listing, &paths)?);
            }
            if !is_cancelled() {
                write_whole(&needed, &serde_json::to_vec(&self.needed)?)?;
                write_whole(&self.record, &stamps)?;
            }
            Ok(Some(self))
        });
        recorded.await
    }

    pub(super) fn written(self, is_cancelled: &dyn Fn() -> bool) -> io::Result<Option<Written>> {
        // An agent may remove its `.git`.
        if self.kind == Kind::Git && self.open().is_err() {
            return Ok(None);
        }
        let listing = self.list(is_cancelled).map_err(about(&self.name))?;
        let record = fs::read(&self.record)?;
        let found = BTreeSet::from_iter(record.as_chunks::<STAMP_BYTES>().0);
        let is_old = |path: &Path| self.stamp(path).is_some_and(|stamp| found.contains(&stamp));
        let staying = Patterns::new(&self.staying)?;
        let (old, new): (Vec<&Path>, Vec<&Path>) =
            listing.entries.keys().map(PathBuf::as_path).partition(|path| {
                is_old(path) || staying.selects(path) || job::is_mount_link(&self.path, path)
            });
        let lost = self.needed.lost(&self.needed_among(&listing, &old)?, &BTreeSet::new());
        let used = old.into_iter().chain([Path::new("")]).flat_map(Path::ancestors).collect();
        let of_caches = self.caches_among(&listing, &new)?;
        let [mut others, mut caches] = <[BTreeSet<&Path>; 2]>::default();
        // Claude Code leaves empty folders in each run, which are not worth a second check.
        let is_leftover = |path: &Path| {
            self.caches == CACHES_IN_TEMP && of_caches.contains(path) && listing.entries[path].kind.is_dir()
        };
        for path in new.into_iter().filter(|path| !is_leftover(path)) {
            let wholes = if of_caches.contains(path) { &mut caches } else { &mut others };
            wholes.extend(outermost(path, &used));
        }
        let paths =
            Vec::from_iter(others.iter().chain(caches.difference(&others)).copied().map(Path::to_path_buf));
        let (differs, is_only_caches) = (!paths.is_empty() || !lost.is_empty(), others.is_empty());
        Ok(differs.then_some(Written { folder: self, paths, is_only_caches, lost }))
    }

    fn is_of_attempt(&self) -> bool {
        matches!(self.kind, Kind::OfAttempt { .. })
    }

    fn needed_among<'a>(&self, listing: &Listing, paths: &[&'a Path]) -> io::Result<Vec<&'a Path>> {
        let caches = self.caches_among(listing, paths)?;
        let files = paths.iter().copied().filter(|&path| !listing.entries[path].kind.is_dir());
        Ok(files.filter(|path| !caches.contains(path) && !job::is_mount_link(&self.path, path)).collect())
    }

    /// Includes the folders around them.
    fn caches_among<'a>(&self, listing: &Listing, paths: &[&'a Path]) -> io::Result<BTreeSet<&'a Path>> {
        let patterns = Patterns::new(&Vec::from_iter(self.caches.split_whitespace().map(str::to_owned)))?;
        let caches = Caches::of(listing);
        let found = paths.iter().copied().filter(|path| patterns.selects(path) || caches.contains(path));
        Ok(found.flat_map(Path::ancestors).collect())
    }

    /// A link in the place of a folder could lead to the worker's own home.
    fn open(&self) -> io::Result<File> {
        match self.anchor.as_deref().or(self.path.parent()).filter(|_| !self.is_of_operator) {
            Some(anchor) => {
                open_inside(anchor, self.path.strip_prefix(anchor).map_err(io::Error::other)?, false)
            }
            None => File::open(&self.path),
        }
    }

    fn list(&self, is_cancelled: &dyn Fn() -> bool) -> io::Result<Listing> {
        let skipped = Vec::from_iter(self.staying.iter().map(|pattern| format!("!{pattern}/*")));
        let patterns = Vec::from_iter(skipped.iter().map(String::as_str).chain(["*"]));
        Listing::of(self.open()?, &patterns, is_cancelled)
    }

    /// Leaves out the time of the last change, which a new hard link and the user of a container also set.
    fn stamp(&self, path: &Path) -> Option<[u8; STAMP_BYTES]> {
        let file = self.path.join(path).symlink_metadata().ok()?;
        let mut hash = Sha256::new_with_prefix(path.as_os_str().as_bytes());
        if !file.is_dir() {
            hash.update(format!(
                "\0{} {} {} {}",
                file.mode() & 0o100,
                file.len(),
                file.mtime(),
                file.mtime_nsec()
            ));
        }
        hash.finalize().first_chunk().copied()
    }
}

impl Written {
    pub(crate) fn names(&self) -> impl Iterator<Item = PathBuf> {
        self.paths.iter().map(|path| self.folder.name.join(path))
    }

    pub(crate) fn has_paths(&self) -> bool {
        !self.paths.is_empty()
    }

    pub(crate) fn is_of_attempt(&self) -> bool {
        self.folder.is_of_attempt()
    }

    pub(super) fn missing(&self, is_cancelled: &dyn Fn() -> bool) -> Vec<PathBuf> {
        let missing = self.lost.missing(|| self.folder.list(is_cancelled));
        missing.iter().map(|path| self.folder.name.join(path)).collect()
    }

    pub(crate) fn set_aside(&self) -> io::Result<Aside> {
        if self.folder.is_of_operator {
            return Err(io::Error::other("other steps may use the worker's `--workdir`: set `workspace`"));
        }
        Aside::take(self.folder.open()?, STORE_OUTSIDE, &self.paths)
    }
}
