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

/// The content of a note.
struct Note {
    origin: CacheOrigin,
    times: Vec<u8>,
    /// The stamp of each entry of the archive.
    stamps: Vec<(u64, PathBuf)>,
}

impl CacheOrigin {
    /// Notes the entries of `selection`, which are those of the archive. `is_exact` tells whether one still equals it.
    pub(crate) fn note(
        self,
        private: &Path,
        times: Vec<u8>,
        selection: &Selection,
        is_exact: &dyn Fn(&Listed) -> bool,
    ) -> io::Result<()> {
        Note { origin: self, times, stamps: stamps_in(selection, is_exact)? }.write(private)
    }
}

impl Note {
    fn write(&self, private: &Path) -> io::Result<()> {
        let (origin, mut content) = (&self.origin, Vec::new());
        write_section(&mut content, &serde_json::to_vec(origin)?)?;
        write_section(&mut content, &self.times)?;
        for (stamp, path) in &self.stamps {
            content.extend(record(*stamp, path).into_iter().chain([0]));
        }
        let name = Sha256::digest(serde_json::to_vec(&(origin.area, &origin.base, &origin.patterns))?);
        fs::create_dir_all(private.join(NOTES))?;
        write_whole(&private.join(NOTES).join(hex::encode(name)), &content)
    }

    /// Skips an unreadable note. Its cache is then stored like other files.
    fn read_all(private: &Path) -> impl Iterator<Item = Self> {
        let files =
            fs::read_dir(private.join(NOTES)).into_iter().flatten().flatten().map(|entry| entry.path());
        let files = BTreeSet::from_iter(files.filter(|path| path.extension().is_none()));
        files.into_iter().filter_map(|file| Self::read(&file).ok())
    }

    fn read(file: &Path) -> io::Result<Self> {
        let content = fs::read(file)?;
        let mut records = content.as_slice();
        let origin = serde_json::from_slice(&read_section(&mut records)?)?;
        let (times, mut stamps) = (read_section(&mut records)?, Vec::new());
        for record in entries(records) {
            let (digits, path) = record.split_at_checked(STAMP_DIGITS).ok_or(io::ErrorKind::InvalidData)?;
            let stamp =
                u64::from_str_radix(&String::from_utf8_lossy(digits), 16).map_err(io::Error::other)?;
            stamps.push((stamp, as_path(path).to_owned()));
        }
        Ok(Self { origin, times, stamps })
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
        let mut all = Self::default();
        for Note { origin, times, stamps } in Note::read_all(private) {
            let mut own = HashMap::new();
            for (stamp, path) in stamps {
                own.insert((origin.area, origin.base.join(path)), (all.caches.len(), stamp));
            }
            if own.keys().all(|key| !all.unseen.contains_key(key)) {
                all.unseen.extend(own);
                all.caches.push((origin, times));
            }
        }
        all
    }

    /// Whether a cache supplies this entry of an area. It supplies no folder or symbolic link, because unpacking it
    /// again would give them other times.
    pub(super) fn take(&mut self, area: Area, path: &Path, entry: &Listed) -> bool {
        if self.unseen.is_empty() || !entry.kind.is_file() || git_index::is_index_of_repository(path) {
            return false;
        }
        let key = (area, path.to_owned());
        let Some(&(cache, _)) = self.unseen.get(&key).filter(|(_, known)| *known == stamp(entry)) else {
            return false;
        };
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

    /// Unpacks the untouched entries into the area, and lets later seals omit them too.
    pub(super) fn put_back(&self, archive: File, area: File, folder: &StoredFolder) -> io::Result<()> {
        let (origin, outdated) = (&self.origin, HashSet::<&[u8]>::from_iter(entries(&self.outdated)));
        let times = (!self.times.is_empty()).then(|| FileTimes::new(self.times.clone()));
        let (target, cache) = (
            open_below(area, &origin.base, true)?,
            Restoring { before: origin.before, times, ..Restoring::default() },
        );
        let selection = Selection::new(target.try_clone()?, &origin.patterns)?;
        // A cache inside this one may have been put back already. This archive cannot supply its files.
        let mut foreign = HashSet::new();
        Listing::visit(&selection, &mut |path, _| _ = foreign.insert(path.to_owned()))?;
        let is_outdated = |path: &Path| outdated.contains(path.as_os_str().as_bytes());
        unpack_cache_without(BufReader::new(archive), target, &cache, &is_outdated)?;
        let mut stamps = stamps_in(&selection, &|_| true)?;
        stamps.retain(|(_, path)| !foreign.contains(path));
        stamps.extend(entries(&self.outdated).map(|path| (0, as_path(path).to_owned())));
        Note { origin: origin.clone(), times: self.times.clone(), stamps }.write(&folder.private)
    }
}

/// Keeps the files of caches untouched for later seals, although new hard links have changed their status as in `changes`.
pub(super) fn follow_links(private: &Path, changes: &[(Stat, Stat)]) -> io::Result<()> {
    if changes.is_empty() {
        return Ok(());
    }
    let stamp_of = |stat: &Stat| stamp(&Listed::of(EntryType::Regular, stat, UNIX_EPOCH));
    let moves =
        HashMap::<u64, u64>::from_iter(changes.iter().map(|(old, new)| (stamp_of(old), stamp_of(new))));
    for mut note in Note::read_all(private) {
        for (stamp, _) in &mut note.stamps {
            *stamp = moves.get(&*stamp).copied().unwrap_or(*stamp);
        }
        note.write(private)?;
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

fn stamps_in(selection: &Selection, is_exact: &dyn Fn(&Listed) -> bool) -> io::Result<Vec<(u64, PathBuf)>> {
    let mut stamps = Vec::new();
    Listing::visit(selection, &mut |path, entry| {
        stamps.push((if is_exact(entry) { stamp(entry) } else { 0 }, path.to_owned()));
    })?;
    Ok(stamps)
}

/// Never 0, which marks an entry that differs from the archive.
fn stamp(entry: &Listed) -> u64 {
    let state = (entry.inode, entry.changed_at, entry.modified_at, entry.bytes);
    BuildHasherDefault::<DefaultHasher>::default().hash_one(state).max(1)
}
