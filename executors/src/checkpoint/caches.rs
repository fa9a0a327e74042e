//! Leaves the untouched files of caches out of a seal, and gets them back from the cluster's store.
//!
//! Whenever a step has restored or saved a whole cache, a note in the workspace's private folder lists the entries of
//! that archive with their stamps. A seal names the archive, and those of its entries that have changed or are gone.

use std::collections::{BTreeSet, HashMap, HashSet};
use std::fs::{self, File};
use std::hash::{BuildHasher, BuildHasherDefault, DefaultHasher};
use std::io::{self, BufReader, Read, Write};
use std::os::unix::ffi::OsStrExt;
use std::path::{Path, PathBuf};
use std::time::{SystemTime, UNIX_EPOCH};

use orc_client::wire::ArtifactRef;
use orc_client::{TaskCtx, TaskError};
use rustix::fs::Stat;
use serde::{Deserialize, Serialize};
use sha2::{Digest, Sha256};
use tar::EntryType;

use super::archive::{STAMP_DIGITS, as_path, read_section, record, write_section, write_whole};
use super::{Area, StoredFolder, git_index};
use crate::checkout::git::entries;
use crate::files::{FileTimes, Listed, Listing, Restoring, Selection, open_below, unpack_cache_without};
use crate::setup::{files_failed, transfer_failed};

/// The private folder with the notes.
pub(super) const NOTES: &str = "cache-notes";

/// Says how to unpack a cache again.
#[derive(Clone, Serialize, Deserialize)]
pub(crate) struct CacheOrigin {
    pub(crate) file: ArtifactRef,
    pub(crate) area: Area,
    /// The folder of the cache inside the area.
    pub(crate) base: PathBuf,
    pub(crate) patterns: Vec<String>,
    /// See [`Restoring::before`].
    pub(crate) before: Option<SystemTime>,
}

/// A cache whose files a seal leaves out, except the `outdated` paths.
pub(super) struct OmittedCache {
    pub(super) origin: CacheOrigin,
    /// Empty if the archive has its own times.
    times: Vec<u8>,
    outdated: Vec<u8>,
}

impl CacheOrigin {
    /// Notes the entries of `selection`, which are those of the archive. `is_exact` tells whether one still equals it.
    pub(crate) fn note(
        &self,
        private: &Path,
        times: &[u8],
        selection: &Selection,
        is_exact: &dyn Fn(&Listed) -> bool,
    ) -> io::Result<()> {
        self.note_with(private, times, selection, is_exact, &[])
    }

    fn note_with(
        &self,
        private: &Path,
        times: &[u8],
        selection: &Selection,
        is_exact: &dyn Fn(&Listed) -> bool,
        outdated: &[u8],
    ) -> io::Result<()> {
        let mut note = Vec::new();
        write_section(&mut note, &serde_json::to_vec(self)?)?;
        write_section(&mut note, times)?;
        let mut add = |stamp: u64, path: &Path| note.extend(record(stamp, path).into_iter().chain([0]));
        Listing::visit(selection, &mut |path, entry| {
            add(if is_exact(entry) { stamp(entry) } else { 0 }, path)
        })?;
        entries(outdated).for_each(|path| add(0, as_path(path)));
        let name = Sha256::digest(serde_json::to_vec(&(self.area, &self.base, &self.patterns))?);
        fs::create_dir_all(private.join(NOTES))?;
        write_whole(&private.join(NOTES).join(hex::encode(name)), &note)
    }
}

/// The entries of a job's caches, while a seal lists its files.
#[derive(Default)]
pub(super) struct CachedFiles {
    caches: Vec<(CacheOrigin, Vec<u8>)>,
    /// The cache and the stamp of each entry that the listing has not found untouched.
    unseen: HashMap<(Area, PathBuf), (usize, u64)>,
    /// The caches that supply an entry.
    needed: BTreeSet<usize>,
}

impl CachedFiles {
    /// Of caches with common entries, only the first counts.
    pub(super) fn read(private: &Path) -> Self {
        let notes =
            fs::read_dir(private.join(NOTES)).into_iter().flatten().flatten().map(|entry| entry.path());
        let mut all = Self::default();
        for note in BTreeSet::from_iter(notes.filter(|path| path.extension().is_none())) {
            // Without its note, a cache is stored like other files.
            all.add(&note).ok();
        }
        all
    }

    fn add(&mut self, note: &Path) -> io::Result<()> {
        let content = fs::read(note)?;
        let mut records = content.as_slice();
        let origin: CacheOrigin = serde_json::from_slice(&read_section(&mut records)?)?;
        let (times, mut own) = (read_section(&mut records)?, HashMap::new());
        for record in entries(records) {
            let (digits, path) = record.split_at_checked(STAMP_DIGITS).ok_or(io::ErrorKind::InvalidData)?;
            let stamp =
                u64::from_str_radix(&String::from_utf8_lossy(digits), 16).map_err(io::Error::other)?;
            own.insert((origin.area, origin.base.join(as_path(path))), (self.caches.len(), stamp));
        }
        if own.keys().all(|key| !self.unseen.contains_key(key)) {
            self.unseen.extend(own);
            self.caches.push((origin, times));
        }
        Ok(())
    }

    /// Whether a cache supplies this entry of an area.
    pub(super) fn take(&mut self, area: Area, path: &Path, entry: &Listed) -> bool {
        if self.unseen.is_empty() || git_index::is_index_of_repository(path) {
            return false;
        }
        let key = (area, path.to_owned());
        let Some(&(cache, _)) = self.unseen.get(&key).filter(|(_, known)| *known == stamp(entry)) else {
            return false;
        };
        // The archive has only whole seconds for the folders and links of a cache that this job has saved.
        let (origin, times) = &self.caches[cache];
        if !entry.kind.is_file() && origin.before.is_none() && times.is_empty() {
            return false;
        }
        self.unseen.remove(&key);
        self.needed.insert(cache);
        true
    }

    /// Leaves out a cache that supplies nothing, because even its folder may be gone.
    pub(super) fn omitted(self) -> Vec<OmittedCache> {
        let omitted = |(index, (origin, times)): (usize, (CacheOrigin, Vec<u8>))| {
            let own = self.unseen.iter().filter(|(_, (cache, _))| *cache == index);
            let paths = own.filter_map(|((_, path), _)| path.strip_prefix(&origin.base).ok());
            let outdated = Vec::from_iter(BTreeSet::from_iter(paths.map(|path| path.as_os_str().as_bytes())));
            OmittedCache { outdated: outdated.join(&0_u8), origin, times }
        };
        self.needed.iter().map(|&index| (index, self.caches[index].clone())).map(omitted).collect()
    }
}

impl OmittedCache {
    pub(super) fn write(&self, output: &mut impl Write) -> io::Result<()> {
        [&serde_json::to_vec(&self.origin)?, &self.times, &self.outdated]
            .into_iter()
            .try_for_each(|section| write_section(output, section))
    }

    pub(super) fn read(input: &mut impl Read) -> io::Result<Self> {
        let origin = serde_json::from_slice(&read_section(input)?)?;
        Ok(Self { origin, times: read_section(input)?, outdated: read_section(input)? })
    }

    /// Unpacks the untouched entries into the empty area, and lets later seals omit them too.
    pub(super) fn put_back(&self, archive: File, area: File, folder: &StoredFolder) -> io::Result<()> {
        let (origin, outdated) = (&self.origin, HashSet::<&[u8]>::from_iter(entries(&self.outdated)));
        let times = (!self.times.is_empty()).then(|| FileTimes::new(self.times.clone()));
        let (target, cache) = (
            open_below(area, &origin.base, true)?,
            Restoring { before: origin.before, times, ..Restoring::default() },
        );
        let is_outdated = |path: &Path| outdated.contains(path.as_os_str().as_bytes());
        unpack_cache_without(BufReader::new(archive), target.try_clone()?, &cache, &is_outdated)?;
        let selection = Selection::new(target, &origin.patterns)?;
        origin.note_with(&folder.private, &self.times, &selection, &|_| true, &self.outdated)
    }
}

/// Keeps the files of caches untouched for later seals, although new hard links have changed their status as in `changes`.
pub(super) fn follow_links(private: &Path, changes: &[(Stat, Stat)]) -> io::Result<()> {
    if changes.is_empty() {
        return Ok(());
    }
    let digits = |stat| record(stamp(&Listed::of(EntryType::Regular, stat, UNIX_EPOCH)), Path::new(""));
    let stamps = HashMap::<_, _>::from_iter(changes.iter().map(|(old, new)| (digits(old), digits(new))));
    for note in Vec::from_iter(fs::read_dir(private.join(NOTES)).into_iter().flatten().flatten()) {
        let mut content = fs::read(note.path())?;
        let mut records = content.as_slice();
        (0..2).try_for_each(|_| read_section(&mut records).map(drop))?;
        let start = content.len() - records.len();
        for old in
            content[start..].split_mut(|byte| *byte == 0).filter_map(|record| record.get_mut(..STAMP_DIGITS))
        {
            if let Some(new) = stamps.get(&*old) {
                old.copy_from_slice(new);
            }
        }
        write_whole(&note.path(), &content)?;
    }
    Ok(())
}

/// Removes the notes of caches that were evicted or replaced, so that a seal stores their files itself.
pub(super) async fn forget_missing(ctx: &TaskCtx, private: &Path) -> Result<(), TaskError> {
    for note in Vec::from_iter(fs::read_dir(private.join(NOTES)).into_iter().flatten().flatten()) {
        let origin = File::open(note.path()).and_then(|mut file| read_section(&mut file));
        let Some(origin) = origin.ok().and_then(|text| serde_json::from_slice::<CacheOrigin>(&text).ok())
        else {
            continue;
        };
        match Box::pin(super::store(ctx)?.get(&origin.file.id)).await {
            Ok(file) if !file.nodes.as_ref().is_some_and(Vec::is_empty) => {}
            Err(error) if error.is_retryable() => return Err(transfer_failed(error)),
            _ => fs::remove_file(note.path()).map_err(files_failed)?,
        }
    }
    Ok(())
}

/// Never 0, which marks an entry that differs from the archive.
fn stamp(entry: &Listed) -> u64 {
    let state = (entry.inode, entry.changed_at, entry.modified_at, entry.bytes);
    BuildHasherDefault::<DefaultHasher>::default().hash_one(state).max(1)
}
