//! Finds the work of an agent in the folders that the worker gives its step besides the repository. See decision 098.

use std::collections::BTreeSet;
use std::fs::{self, File};
use std::io;
use std::os::unix::ffi::OsStrExt;
use std::os::unix::fs::MetadataExt;
use std::path::{Path, PathBuf};

use sha2::{Digest, Sha256};

use super::aside::{Aside, STORE_OUTSIDE};
use super::caches::{Caches, is_of_crates, source_of};
use super::inventory::outermost;
use crate::checkpoint::write_whole;
use crate::files::{Listing, Patterns, about, open_inside, until_dropped};
use crate::job::{self, ConfinedFolders};
use crate::place::Place;

/// The state of agents, and the downloads from which package managers install only what a project declares.
const STAYING_IN_HOME: &str = ".claude .claude.json* .cache/claude* .codex .gemini .npm/_cacache .npm/_logs \
    .npm/_update-notifier* .cache/pip .cache/uv .cache/yarn .yarn/berry/cache .local/share/pnpm/store .cache/pnpm \
    .cache/go-build .config/go/telemetry go/pkg .gradle/caches .gradle/wrapper .cargo/.*-cache* \
    .cargo/registry/cache .cargo/registry/index .cargo/git/db";
/// The state of agents, and the leftovers of test runners.
const STAYING_IN_TEMP: &str = "claude-* cc-socks* node-compile-cache jest_* pytest-of-* hsperfdata_*";
const STAMP_BYTES: usize = 16;

#[derive(Clone, Debug, Default)]
pub(super) struct OuterFolder {
    path: PathBuf,
    /// Stands for the folder in messages.
    name: PathBuf,
    /// The patterns of paths that are neither searched nor moved.
    staying: Vec<String>,
    /// Whether the folder may arrive with an agent's files, as from a checkpoint.
    is_restored: bool,
    /// The worker does not know which programs use a folder of the operator.
    is_of_operator: bool,
    /// The private file with the stamps of the entries that the first agent found.
    record: PathBuf,
}

/// The paths in a folder that are new or changed since the first agent began.
#[derive(Debug)]
pub(crate) struct Written {
    folder: OuterFolder,
    paths: Vec<PathBuf>,
}

impl OuterFolder {
    /// The home and the temporary folder of the worker's own user are never among these.
    pub(super) fn all_of(place: Place<'_>) -> Vec<Self> {
        let Place { ctx, workdir, setup, dir, .. } = place;
        let mut folders = Vec::new();
        if setup.is_isolated() || !workdir.is_fixed(ctx, dir) {
            let is_of_operator = dir.workspace.is_none() && !dir.is_temporary;
            let root = Self::new(dir.root.clone(), place.seen(&dir.root), "");
            folders.push(Self { is_restored: true, is_of_operator, ..root });
        }
        if setup.is_isolated() || setup.has_own_home {
            folders.push(Self { is_restored: setup.has_own_home, ..Self::home(place.home()) });
        }
        let temp = if setup.is_isolated() {
            ConfinedFolders::of(dir).map(|shared| shared.tmp())
        } else {
            folders.extend(job::home_of(workdir, dir).map(Self::home));
            dir.workspace.as_ref().and_then(|workspace| job::temp_folder_of(&workspace.private))
        };
        folders.extend(temp.map(|temp| Self::new(temp, "$TMPDIR".into(), STAYING_IN_TEMP)));
        folders.extend(
            setup.toolchains.iter().map(|tool| Self::new(tool.folder.clone(), tool.seen.clone(), "")),
        );
        folders
    }

    pub(super) fn home(path: PathBuf) -> Self {
        Self::new(path, "~".into(), STAYING_IN_HOME)
    }

    fn new(path: PathBuf, name: PathBuf, staying: &str) -> Self {
        let staying = staying.split_whitespace().chain([STORE_OUTSIDE]).map(str::to_owned).collect();
        Self { path, name, staying, ..Self::default() }
    }

    /// Records the entries, unless an earlier agent of `repository` has. Returns `None` for a part of the repository.
    pub(super) async fn watch(
        mut self,
        repository: &Path,
        private: &Path,
        is_first: bool,
    ) -> io::Result<Option<Self>> {
        if self.path.starts_with(repository) {
            return Ok(None);
        }
        let inside = repository.strip_prefix(&self.path);
        self.staying.extend(inside.map(|path| format!("./{}", globset::escape(&path.to_string_lossy()))));
        let key = [repository, &self.path].map(|path| path.as_os_str().as_bytes()).join(&0_u8);
        self.record = private.join(format!("found.{:x}", Sha256::digest(key)));
        Aside::recover(self.open(), STORE_OUTSIDE).await?;
        let recorded = until_dropped(move |is_cancelled| {
            if !self.record.exists() {
                // Without a listing, every entry counts as the agent's.
                let listing = self.list(is_cancelled).ok().filter(|_| is_first || !self.is_restored);
                let paths = listing.iter().flat_map(|listing| listing.entries.keys());
                let stamps = Vec::from_iter(paths.filter_map(|path| self.stamp(path)).flatten());
                if !is_cancelled() {
                    write_whole(&self.record, &stamps)?;
                }
            }
            Ok(Some(self))
        });
        recorded.await
    }

    pub(super) fn written(self, is_cancelled: &dyn Fn() -> bool) -> io::Result<Option<Written>> {
        let listing = self.list(is_cancelled).map_err(about(&self.name))?;
        let record = fs::read(&self.record)?;
        let found = BTreeSet::from_iter(record.as_chunks::<STAMP_BYTES>().0);
        let is_old = |path: &Path| self.stamp(path).is_some_and(|stamp| found.contains(&stamp));
        let (staying, caches) = (Patterns::new(&self.staying)?, Caches::of(&listing, true));
        let (old, new): (Vec<&Path>, Vec<&Path>) =
            listing.entries.keys().map(PathBuf::as_path).partition(|path| {
                is_old(path)
                    || staying.selects(path)
                    || (caches.contains(path) && source_of(path).is_none_or(|source| is_old(&source)))
                    || job::is_mount_link(&self.path, path)
            });
        let used = old.into_iter().chain([Path::new("")]).flat_map(Path::ancestors).collect();
        let wholes: BTreeSet<&Path> = new.into_iter().filter_map(|path| outermost(path, &used)).collect();
        let paths = Vec::from_iter(wholes.into_iter().map(Path::to_path_buf));
        Ok((!paths.is_empty()).then_some(Written { folder: self, paths }))
    }

    /// A link in the place of a folder could lead to the worker's own home.
    fn open(&self) -> io::Result<File> {
        match self.path.parent().zip(self.path.file_name()).filter(|_| !self.is_of_operator) {
            Some((parent, name)) => open_inside(parent, Path::new(name), false),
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

    /// Cargo would keep using its build of an edited crate.
    pub(super) fn has_crates(&self) -> bool {
        self.paths.iter().any(|path| is_of_crates(path))
    }

    pub(crate) fn set_aside(&self) -> io::Result<Aside> {
        if self.folder.is_of_operator {
            return Err(io::Error::other("other steps may use the worker's `--workdir`: set `workspace`"));
        }
        Aside::take(self.folder.open()?, STORE_OUTSIDE, &self.paths)
    }
}
