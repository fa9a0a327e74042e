//! Lists all entries of a folder, so that a later list shows what changed.

use std::collections::BTreeMap;
use std::ffi::{CString, OsStr};
use std::fs::File;
use std::hash::{DefaultHasher, Hash, Hasher};
use std::io::{self, Read, Write};
use std::path::{Path, PathBuf};
use std::time::{Duration, SystemTime};

use rustix::fs::{Mode, Stat, fchmod, fstat, readlinkat, symlinkat};
use tar::{Builder, EntryType};

use super::pack::{FirstPaths, Found, append, append_exact_time, append_hard_link, inspect, is_special};
use super::{Selection, about, folder_and_name, invalid, open_below, open_file, open_inside};

/// A listing is kept in memory.
const LISTED_MAX: usize = 1_000_000;
/// Within one tick of the file system's clock, a file can change and keep its times.
const CLOCK_TICK_MAX: Duration = Duration::from_millis(50);
/// How much a file may grow between listing and packing. Callers check their limits with the listed sizes.
const GROWTH_BYTES_MAX: u64 = 1 << 20;

pub(crate) struct Listing {
    root: File,
    selection: Selection,
    pub(crate) entries: BTreeMap<PathBuf, Listed>,
    /// The further names of files with hard links, each with the first name.
    further_names: Vec<(PathBuf, PathBuf)>,
    /// Set by [`Self::make_exact`]. Holds the names that are packed as hard links, each with its target.
    exact: Option<BTreeMap<PathBuf, PathBuf>>,
}

pub(crate) struct Listed {
    pub(crate) kind: EntryType,
    pub(crate) bytes: u64,
    pub(crate) inode: u64,
    pub(crate) mode: u32,
    /// The time of the last change to content or attributes. A program cannot set it.
    pub(crate) changed_at: SystemTime,
    pub(crate) modified_at: SystemTime,
    /// If two listings have the same stamp for a path, the entry has not changed in between.
    pub(crate) stamp: u64,
}

impl Listing {
    pub(crate) fn of(root: File, patterns: &[&str], is_cancelled: &dyn Fn() -> bool) -> io::Result<Self> {
        Self::filtered(root, patterns, is_cancelled, &mut |_| Ok(()), |_, _| true)
    }

    /// An entry that is not wanted takes no memory. `observe` sees it too, as well as named pipes and devices.
    pub(crate) fn filtered(
        root: File,
        patterns: &[&str],
        is_cancelled: &dyn Fn() -> bool,
        observe: &mut dyn FnMut(&Found<'_>) -> io::Result<()>,
        mut is_wanted: impl FnMut(&Path, &Listed) -> bool,
    ) -> io::Result<Self> {
        let patterns = Vec::from_iter(patterns.iter().map(|pattern| (*pattern).to_owned()));
        let selection = Selection::new(root.try_clone()?, &patterns)?.with_special_files();
        let mut entries = BTreeMap::new();
        let (now, mut first_paths, mut further_names) =
            (SystemTime::now(), FirstPaths::default(), Vec::new());
        selection.walk(is_cancelled, &mut |found| {
            observe(found)?;
            if is_special(found.kind) {
                return Ok(());
            }
            if entries.len() == LISTED_MAX {
                return Err(invalid(format!("the folder has more than {LISTED_MAX} entries")));
            }
            let entry = Listed::of(found.kind, &found.stat, now);
            if is_wanted(found.path, &entry) {
                entries.insert(found.path.to_owned(), entry);
                further_names.extend(first_paths.before(found).map(|first| (found.path.to_owned(), first)));
            }
            Ok(())
        })?;
        Ok(Self { root, selection, entries, further_names, exact: None })
    }

    /// Makes [`Self::pack`] keep hard links, and the exact times of folders and symbolic links. Workers of release
    /// 0.3.0 cannot unpack that. An entry that is removed afterwards must be in the target before the archive is unpacked.
    pub(crate) fn make_exact(&mut self) {
        let mut links = BTreeMap::new();
        for (path, first) in std::mem::take(&mut self.further_names) {
            if self.entries.contains_key(&first)
                && let Some(entry) = self.entries.get_mut(&path)
            {
                // The link is outdated when the folder of its target is renamed, although its file has not changed.
                let mut hasher = DefaultHasher::new();
                (entry.stamp, &first).hash(&mut hasher);
                (entry.stamp, entry.bytes) = (hasher.finish(), 0);
                links.insert(path, first);
            }
        }
        self.exact = Some(links);
    }

    /// Visits the entries of a selection without keeping them.
    pub(crate) fn visit(selection: &Selection, visit: &mut dyn FnMut(&Path, &Listed)) -> io::Result<()> {
        let now = SystemTime::now();
        let mut each = |found: &Found<'_>| {
            visit(found.path, &Listed::of(found.kind, &found.stat, now));
            Ok(())
        };
        selection.walk(&|| false, &mut each).map(drop)
    }

    /// Visits the present entries of the folder, including those that were not wanted.
    pub(crate) fn walk_again(
        &self,
        is_cancelled: &dyn Fn() -> bool,
        visit: &mut dyn FnMut(&Found<'_>) -> io::Result<()>,
    ) -> io::Result<()> {
        self.selection.walk(is_cancelled, visit).map(drop)
    }

    pub(crate) fn bytes(&self) -> u64 {
        self.entries.values().map(|entry| entry.bytes).fold(0, u64::saturating_add)
    }

    /// Writes the entries as a tar stream. Fails if one of them is gone, because it may have been renamed.
    pub(crate) fn pack(&self, output: impl Write, is_cancelled: &dyn Fn() -> bool) -> io::Result<()> {
        let (mut archive, mut count) = (Builder::new(output), 0);
        self.selection.walk(is_cancelled, &mut |found| {
            let first = self.exact.as_ref().and_then(|links| links.get(found.path));
            let fits = |listed: &Listed| {
                listed.kind == found.kind
                    && (first.is_some() || found.bytes() <= listed.bytes + GROWTH_BYTES_MAX)
            };
            if !self.entries.get(found.path).is_some_and(fits) {
                return Ok(());
            }
            count += 1;
            if let Some(first) = first {
                return append_hard_link(&mut archive, found, first);
            }
            if self.exact.is_some() && !found.kind.is_file() {
                append_exact_time(&mut archive, &found.stat)?;
            }
            append(&mut archive, found)
        })?;
        if count != self.entries.len() {
            return Err(io::Error::other("the folder changed while it was being read"));
        }
        archive.into_inner()?.flush()
    }

    /// Copies a listed file or link to the same path in `into`, a folder that only the worker writes.
    pub(crate) fn copy(&self, path: &Path, into: &Path) -> io::Result<()> {
        let copy = || -> io::Result<()> {
            let (folder, name) = folder_and_name(path)?;
            let listed = self.entries.get(path).ok_or(io::ErrorKind::NotFound)?;
            let target = open_inside(into, folder, true)?;
            if listed.kind.is_symlink() {
                return Ok(symlinkat(self.read_link(path)?, &target, name)?);
            }
            let (source, mut copy) = (self.open(path)?, File::create_new(into.join(path))?);
            fchmod(&copy, Mode::from_raw_mode((fstat(&source)?.st_mode & 0o100) | 0o600))?;
            io::copy(&mut source.take(listed.bytes), &mut copy).map(drop)
        };
        copy().map_err(about(path))
    }

    pub(crate) fn read_link(&self, path: &Path) -> io::Result<CString> {
        let (folder, name) = folder_and_name(path)?;
        Ok(readlinkat(open_below(self.root.try_clone()?, folder, false)?, name, Vec::new())?)
    }

    /// Opens a regular file without following a link.
    pub(crate) fn open(&self, path: &Path) -> io::Result<File> {
        let (folder, name) = folder_and_name(path)?;
        let file = open_file(&open_below(self.root.try_clone()?, folder, false)?, name)?;
        if file.metadata()?.is_file() { Ok(file) } else { Err(invalid("it is not a regular file")) }
    }
}

impl Listed {
    /// Returns `None` unless `parent` has a regular file of this name.
    pub(crate) fn of_file(parent: &File, name: &OsStr) -> io::Result<Option<Self>> {
        let file = inspect(parent, name)?.filter(|(kind, _)| kind.is_file());
        Ok(file.map(|(kind, stat)| Self::of(kind, &stat, SystemTime::now())))
    }

    pub(crate) fn of(kind: EntryType, stat: &Stat, now: SystemTime) -> Self {
        let (changed_at, mut hasher) = (super::own_work::changed_at(stat), DefaultHasher::new());
        let uncertain = (changed_at + CLOCK_TICK_MAX > now).then_some(now);
        (stat.st_ino, stat.st_mode, stat.st_size, changed_at, uncertain).hash(&mut hasher);
        Self {
            kind,
            bytes: if kind.is_file() { stat.st_size.unsigned_abs() } else { 0 },
            inode: stat.st_ino,
            mode: stat.st_mode,
            changed_at,
            modified_at: SystemTime::UNIX_EPOCH
                + Duration::new(
                    stat.st_mtime.try_into().unwrap_or(0),
                    stat.st_mtime_nsec.try_into().unwrap_or(0),
                ),
            stamp: hasher.finish(),
        }
    }
}
