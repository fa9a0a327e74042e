//! Finds the ignored files that an agent has written, and takes them out of its folder for a run of the check.
//! See decision 098.

use std::collections::{BTreeMap, BTreeSet};
use std::ffi::OsStr;
use std::fs::{self, File};
use std::io;
use std::ops::Range;
use std::path::{Path, PathBuf};
use std::time::SystemTime;

use rustix::fs::renameat;

use crate::files::{Listing, about, open_below, remove_tree};

/// The endings of the names of folders that hold dependencies or caches.
const INSTALLED: [&str; 5] = ["node_modules", "vendor", "__pycache__", ".gradle", ".egg-info"];
/// The endings of the names that mark the folder around them as such a folder.
const MARKERS: [&str; 4] = ["pyvenv.cfg", "conda-meta", ".dist-info", "CACHEDIR.TAG"];

/// Returns the `ignored` files, or whole folders of them, whose oldest file was written during `work`. The result
/// covers no dependencies, and none of the paths in `kept`.
pub(super) fn written(
    listing: &Listing,
    ignored: &BTreeSet<PathBuf>,
    kept: &BTreeSet<PathBuf>,
    work: &Range<SystemTime>,
) -> Vec<PathBuf> {
    let markers = listing.entries.keys().filter(|path| has_ending(path, &MARKERS));
    let marked: BTreeSet<&Path> =
        markers.filter_map(|path| path.parent()).filter(|folder| folder.file_name().is_some()).collect();
    let (mut installed, mut others) = (BTreeSet::<&Path>::new(), Vec::<&PathBuf>::new());
    for path in ignored {
        match path.ancestors().filter(|part| marked.contains(*part) || has_ending(part, &INSTALLED)).last() {
            Some(folder) => {
                installed.insert(folder);
            }
            None => others.push(path),
        }
    }
    let staying = kept.iter().map(PathBuf::as_path).chain(installed).chain([Path::new("")]);
    let used: BTreeSet<&Path> = staying.flat_map(Path::ancestors).collect();
    let mut oldest: BTreeMap<&Path, SystemTime> = BTreeMap::new();
    for path in others {
        let Some(whole) = path.ancestors().take_while(|part| !used.contains(*part)).last() else { continue };
        let changed_at = listing.entries[path].changed_at;
        let at = oldest.entry(whole).or_insert(changed_at);
        *at = changed_at.min(*at);
    }
    oldest.into_iter().filter(|(_, at)| work.contains(at)).map(|(path, _)| path.to_owned()).collect()
}

fn has_ending(path: &Path, endings: &[&str]) -> bool {
    path.file_name()
        .and_then(OsStr::to_str)
        .is_some_and(|name| endings.iter().any(|end| name.ends_with(*end)))
}

/// Files that are absent from a repository until this value is dropped. They then replace what has taken their place.
pub(crate) struct Aside {
    repository: File,
    /// Holds each moved path under its index.
    store: PathBuf,
    moved: Vec<PathBuf>,
}

impl Aside {
    /// `private` must be on the file system of the repository.
    pub(super) fn take(repository: File, paths: &[PathBuf], private: &Path) -> io::Result<Self> {
        let store = private.join(format!("aside-{}", crate::random_name()));
        fs::create_dir(&store)?;
        let mut aside = Self { repository, store, moved: Vec::new() };
        let store = File::open(&aside.store)?;
        for (index, path) in paths.iter().enumerate() {
            let (folder, name) = aside.open_parent(path)?;
            renameat(&folder, name, &store, index.to_string())
                .map_err(io::Error::from)
                .map_err(about(path))?;
            aside.moved.push(path.clone());
        }
        Ok(aside)
    }

    fn put_back(&self, index: usize, path: &Path) -> io::Result<()> {
        let (store, (folder, name)) = (File::open(&self.store)?, self.open_parent(path)?);
        // This fails unless the check has made the path anew.
        renameat(&folder, name, &store, format!("{index}.new")).ok();
        Ok(renameat(&store, index.to_string(), &folder, name)?)
    }

    fn open_parent<'p>(&self, path: &'p Path) -> io::Result<(File, &'p OsStr)> {
        let (parent, name) = path.parent().zip(path.file_name()).ok_or(io::ErrorKind::InvalidInput)?;
        Ok((open_below(self.repository.try_clone()?, parent, true)?, name))
    }
}

impl Drop for Aside {
    fn drop(&mut self) {
        for (index, path) in self.moved.iter().enumerate() {
            if let Err(error) = self.put_back(index, path) {
                tracing::warn!(path = %path.display(), %error, "an ignored file is lost after a check");
            }
        }
        // A large tree takes seconds to remove.
        let store = std::mem::take(&mut self.store);
        if let Ok(runtime) = tokio::runtime::Handle::try_current() {
            runtime.spawn_blocking(move || remove_tree(&store).ok());
        }
    }
}
