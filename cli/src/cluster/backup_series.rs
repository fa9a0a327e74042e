//! The folder of `orc cluster backup --files`, which has one subfolder for each backup. A subfolder gets its name,
//! `orc-CLUSTER-TIME-revREV`, only when all its content is durable. The name of an incomplete backup has a suffix.

use std::{
    fs::{self, File, TryLockError},
    io,
    os::unix::fs::DirBuilderExt,
    path::{Path, PathBuf},
};

use super::backup::folder_failure;
use crate::{BackupSummary, Failure};

/// The parts of one backup.
pub(super) const STATE: &str = "state.backup";
pub(super) const COPIES: &str = "artifacts";
pub(super) const MANIFEST: &str = "manifest.json";

const LOCK: &str = ".orc-lock";
/// The backup that is being written. The next command reuses the files that an interrupted one has left in it.
const UNFINISHED: &str = "orc-unfinished";
/// The backup that is being deleted, which must not look complete.
const DELETED: &str = "orc-deleted";
const INCOMPLETE: &str = ".incomplete";
const CLUSTER_DIGITS: usize = 8;
/// The number of earlier backups in which the next one looks for a file.
const SEARCHED_MAX: usize = 16;

/// A folder of backups that no other command writes to.
pub(super) struct Series {
    folder: PathBuf,
    _lock: File,
}

/// The name of a finished backup. The order is that of the states, because a later backup of a lagging node has
/// an older state.
#[derive(Debug, Clone, PartialEq, Eq, PartialOrd, Ord)]
pub(super) struct Name {
    rev: u64,
    time: String,
    cluster: String,
    is_complete: bool,
}

impl Name {
    pub(super) fn new(summary: &BackupSummary, is_complete: bool) -> Name {
        let time = summary.made_at.to_string().chars().filter(char::is_ascii_alphanumeric).collect();
        Name { rev: summary.rev, time, cluster: short(&summary.cluster_id), is_complete }
    }

    fn parse(text: &str) -> Option<Name> {
        let stem = text.strip_suffix(INCOMPLETE).unwrap_or(text);
        let (start, rev) = stem.rsplit_once("-rev")?;
        let rev = rev.parse().ok().filter(|number: &u64| number.to_string() == rev)?;
        let (cluster, time) = start.strip_prefix("orc-")?.split_once('-')?;
        let (day, clock) = time.strip_suffix('Z')?.split_once('T')?;
        let is_time = day.len() == 8 && [day, clock].concat().bytes().all(|byte| byte.is_ascii_digit());
        let name =
            Name { rev, time: time.to_owned(), cluster: cluster.to_owned(), is_complete: stem == text };
        (is_time && cluster.len() == CLUSTER_DIGITS).then_some(name)
    }

    fn within(&self, folder: &Path) -> PathBuf {
        let suffix = if self.is_complete { "" } else { INCOMPLETE };
        folder.join(format!("orc-{}-{}-rev{}{suffix}", self.cluster, self.time, self.rev))
    }
}

impl Series {
    /// Creates and locks the folder.
    pub(super) fn open(folder: &Path) -> Result<Series, Failure> {
        create_private(folder).map_err(failure(folder))?;
        let path = folder.join(LOCK);
        let lock = File::create(&path).map_err(failure(&path))?;
        lock.try_lock().map_err(|error| match error {
            TryLockError::WouldBlock => Failure::Conflict(format!(
                "another backup is writing to {}: wait for its end",
                folder.display()
            )),
            TryLockError::Error(error) => Failure::file(&path, &error),
        })?;
        remove_folder(&folder.join(DELETED))?;
        Ok(Series { folder: folder.to_owned(), _lock: lock })
    }

    /// Prepares the subfolder of the next backup, and returns its path.
    pub(super) fn begin(&self) -> Result<PathBuf, Failure> {
        let unfinished = self.unfinished();
        create_private(&unfinished.join(COPIES)).map_err(failure(&unfinished))?;
        remove_all_but(&unfinished, |name| name == COPIES)?;
        Ok(unfinished)
    }

    pub(super) fn discard_unfinished(&self) -> Result<(), Failure> {
        remove_folder(&self.unfinished())
    }

    fn unfinished(&self) -> PathBuf {
        self.folder.join(UNFINISHED)
    }

    /// The folders with the copies of earlier backups, the latest first.
    pub(super) fn earlier_copies(&self) -> Result<Vec<PathBuf>, Failure> {
        let mut names = names(&self.folder)?;
        // The revs of different clusters cannot be compared.
        names.sort_by(|left, right| right.time.cmp(&left.time));
        Ok(names.iter().take(SEARCHED_MAX).map(|name| name.within(&self.folder).join(COPIES)).collect())
    }

    /// Gives the unfinished backup its name, and returns its path.
    pub(super) fn finish(&self, name: &Name, manifest: &[u8]) -> Result<PathBuf, Failure> {
        let (unfinished, path) = (self.unfinished(), name.within(&self.folder));
        let finish = || {
            fs::write(unfinished.join(MANIFEST), manifest)?;
            [MANIFEST, COPIES, "."]
                .iter()
                .try_for_each(|part| File::open(unfinished.join(part))?.sync_all())?;
            fs::rename(&unfinished, &path)?;
            File::open(&self.folder)?.sync_all()
        };
        finish().map_err(failure(&path))?;
        Ok(path)
    }

    /// Deletes the backups of a cluster that are obsolete even without a new one, and returns their paths.
    pub(super) fn prune_surplus(&self, cluster_id: &str, keep: usize) -> Result<Vec<PathBuf>, Failure> {
        let (names, cluster, mut deleted) = (names(&self.folder)?, short(cluster_id), Vec::new());
        for is_complete in [false, true] {
            let is_alike = |name: &&Name| name.cluster == cluster && name.is_complete == is_complete;
            if let Some(newest) = names.iter().find(is_alike) {
                deleted.extend(self.prune(newest, keep)?);
            }
        }
        Ok(deleted)
    }

    /// Deletes the backups that `new` has made obsolete, and returns their paths.
    pub(super) fn prune(&self, new: &Name, keep: usize) -> Result<Vec<PathBuf>, Failure> {
        let mut deleted = Vec::new();
        for name in obsolete(&names(&self.folder)?, new, keep) {
            let (path, doomed) = (name.within(&self.folder), self.folder.join(DELETED));
            fs::rename(&path, &doomed).and_then(|()| fs::remove_dir_all(&doomed)).map_err(failure(&path))?;
            deleted.push(path);
        }
        Ok(deleted)
    }
}

/// Only a complete backup makes complete ones obsolete, and none displaces a newer state. The backups of another
/// cluster stay, because a new, empty cluster must not displace the backups of the lost one.
fn obsolete(newest_first: &[Name], new: &Name, keep: usize) -> Vec<Name> {
    let earlier = newest_first.iter().filter(|name| name.cluster == new.cluster && *name != new);
    let (alike, others): (Vec<&Name>, Vec<&Name>) =
        earlier.partition(|name| name.is_complete == new.is_complete);
    let superseded = others.into_iter().filter(|_| new.is_complete);
    let surplus = alike.into_iter().skip(keep.saturating_sub(1)).chain(superseded);
    surplus.filter(|name| name.rev <= new.rev).cloned().collect()
}

/// Returns `folder` if it is one backup, and otherwise its backup with the newest state.
pub(super) fn select(folder: &Path) -> Result<PathBuf, Failure> {
    if folder.join(STATE).exists() {
        return Ok(folder.to_owned());
    }
    let (names, shown) = (names(folder)?, folder.display());
    let path = |name: &Name| name.within(folder).display().to_string();
    let newest = names.iter().find(|name| name.is_complete).ok_or_else(|| {
        Failure::Usage(format!("{shown} has no complete backup: name a backup's file or folder"))
    })?;
    if let Some(other) = names.iter().find(|name| name.cluster != newest.cluster) {
        return Err(Failure::Usage(format!(
            "{shown} has backups of several clusters: name one, such as {} or {}",
            path(newest),
            path(other)
        )));
    }
    match names.first().filter(|name| name.rev > newest.rev) {
        None => Ok(newest.within(folder)),
        Some(incomplete) => Err(Failure::Usage(format!(
            "the backup with the newest state lacks files: name {} with --allow-missing, or the older, complete {}",
            path(incomplete),
            path(newest)
        ))),
    }
}

fn short(cluster_id: &str) -> String {
    cluster_id.chars().take(CLUSTER_DIGITS).collect()
}

fn remove_folder(path: &Path) -> Result<(), Failure> {
    match fs::remove_dir_all(path) {
        Err(error) if error.kind() != io::ErrorKind::NotFound => Err(Failure::file(path, &error)),
        Ok(()) | Err(_) => Ok(()),
    }
}

/// The backups in a folder, newest first.
fn names(folder: &Path) -> Result<Vec<Name>, Failure> {
    let mut names = Vec::new();
    for entry in fs::read_dir(folder).map_err(failure(folder))? {
        let entry = entry.map_err(failure(folder))?;
        names.extend(entry.file_name().to_str().and_then(Name::parse).filter(|_| entry.path().is_dir()));
    }
    names.sort_by(|left, right| right.cmp(left));
    Ok(names)
}

pub(super) fn remove_all_but(folder: &Path, stays: impl Fn(&str) -> bool) -> Result<(), Failure> {
    for entry in fs::read_dir(folder).map_err(failure(folder))? {
        let path = entry.map_err(failure(folder))?.path();
        if !path.file_name().and_then(|name| name.to_str()).is_some_and(&stays) {
            let removed = if path.is_dir() { fs::remove_dir_all(&path) } else { fs::remove_file(&path) };
            removed.map_err(failure(&path))?;
        }
    }
    Ok(())
}

/// A backup contains payloads, so only its owner may read it.
fn create_private(folder: &Path) -> io::Result<()> {
    fs::DirBuilder::new().recursive(true).mode(0o700).create(folder)
}

fn failure(path: &Path) -> impl Fn(io::Error) -> Failure {
    move |error| folder_failure(path, &error)
}

#[cfg(test)]
mod tests {
    use super::*;

    /// A letter for the cluster, a digit for the rev, and `?` if the backup is incomplete. A higher rev has an
    /// earlier time.
    fn name(text: &str) -> Name {
        let suffix = if text.ends_with('?') { INCOMPLETE } else { "" };
        let (cluster, rev) = (text[..1].repeat(8), text[1..2].parse::<u8>().unwrap());
        Name::parse(&format!("orc-{cluster}-203001{}T000000000Z-rev{rev}{suffix}", 20 - rev)).unwrap()
    }

    fn list(text: &str) -> Vec<Name> {
        text.split_whitespace().map(name).collect()
    }

    fn folder_with(text: &str) -> tempfile::TempDir {
        let folder = tempfile::tempdir().unwrap();
        list(text).iter().for_each(|name| fs::create_dir(name.within(folder.path())).unwrap());
        folder
    }

    #[test]
    fn a_lower_keep_makes_room_before_the_next_backup() {
        let folder = folder_with("a7? a6? a5 a4? a3 b2 b1");
        Series::open(folder.path()).unwrap().prune_surplus("aaaaaaaa-0000", 1).unwrap();
        assert_eq!(names(folder.path()).unwrap(), list("a7? a5 b2 b1"));
    }

    #[test]
    fn a_restore_takes_the_newest_state_and_does_not_skip_an_incomplete_one() {
        let folder = folder_with("a3 a3? a2");
        assert_eq!(select(folder.path()).unwrap(), name("a3").within(folder.path()));
        let message = select(folder_with("a4? a3").path()).unwrap_err().to_string();
        assert!(message.contains("-rev4.incomplete") && message.ends_with("-rev3"), "{message}");
    }

    #[test]
    fn only_a_complete_backup_of_the_same_cluster_displaces_complete_ones() {
        for (all, newest, keep, expected) in [
            ("a4 a3 a2 a1", "a4", 2, "a2 a1"),
            ("a4 a3? a2 a1", "a4", 2, "a1 a3?"),
            ("a4? a3? a2? a1", "a4?", 2, "a2?"),
            ("a3? a2 a1", "a3?", 1, ""),
            ("b4 b3 a2 a1?", "b4", 1, "b3"),
            // The new backup comes from a node that lags behind.
            ("a9 a8? a2 a1", "a2", 1, "a1"),
        ] {
            assert_eq!(obsolete(&list(all), &name(newest), keep), list(expected), "{all}");
        }
    }

    #[test]
    fn other_names_are_not_backups() {
        for text in [
            UNFINISHED,
            "orc-12345678-old",
            "orc-12345678-20300101T000000000Z-rev1.copy",
            "orc-1-20300101T0Z-rev1",
        ] {
            assert_eq!(Name::parse(text), None, "{text}");
        }
    }
}
