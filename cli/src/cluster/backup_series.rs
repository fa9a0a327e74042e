//! The folder of `orc cluster backup --files`, which has one subfolder for each backup. A subfolder gets its name,
//! `orc-CLUSTER-TIME`, only when all its content is durable. The name of an incomplete backup has a suffix.

use std::{
    fs::{self, File, TryLockError},
    io,
    os::unix::fs::DirBuilderExt,
    path::{Path, PathBuf},
};

use crate::{BackupSummary, Failure};

/// The parts of one backup.
pub(super) const STATE: &str = "state.backup";
pub(super) const COPIES: &str = "artifacts";
pub(super) const MANIFEST: &str = "manifest.json";

const LOCK: &str = ".orc-lock";
/// The backup that is being written. The next command reuses the files that an interrupted one has left in it.
const UNFINISHED: &str = "orc-unfinished";
const INCOMPLETE: &str = ".incomplete";
const CLUSTER_DIGITS: usize = 8;
/// The number of earlier backups in which the next one looks for a file.
const SEARCHED_MAX: usize = 16;

/// A folder of backups that no other command writes to.
pub(super) struct Series {
    folder: PathBuf,
    _lock: File,
}

/// The name of a finished backup. The order is that of time.
#[derive(Debug, Clone, PartialEq, Eq, PartialOrd, Ord)]
pub(super) struct Name {
    time: String,
    cluster: String,
    is_complete: bool,
}

impl Name {
    pub(super) fn new(summary: &BackupSummary, is_complete: bool) -> Name {
        let time = summary.made_at.to_string().chars().filter(char::is_ascii_alphanumeric).collect();
        Name { time, cluster: summary.cluster_id.chars().take(CLUSTER_DIGITS).collect(), is_complete }
    }

    fn parse(text: &str) -> Option<Name> {
        let stem = text.strip_suffix(INCOMPLETE).unwrap_or(text);
        let (cluster, time) = stem.strip_prefix("orc-")?.split_once('-')?;
        let (day, clock) = time.strip_suffix('Z')?.split_once('T')?;
        let is_time = day.len() == 8 && [day, clock].concat().bytes().all(|byte| byte.is_ascii_digit());
        let name = Name { time: time.to_owned(), cluster: cluster.to_owned(), is_complete: stem == text };
        (is_time && cluster.len() == CLUSTER_DIGITS).then_some(name)
    }

    fn within(&self, folder: &Path) -> PathBuf {
        let suffix = if self.is_complete { "" } else { INCOMPLETE };
        folder.join(format!("orc-{}-{}{suffix}", self.cluster, self.time))
    }
}

impl Series {
    /// Creates and locks the folder, and prepares the subfolder of the next backup.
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
        let series = Series { folder: folder.to_owned(), _lock: lock };
        let unfinished = series.unfinished();
        create_private(&unfinished.join(COPIES)).map_err(failure(&unfinished))?;
        remove_all_but(&unfinished, |name| name == COPIES)?;
        Ok(series)
    }

    pub(super) fn unfinished(&self) -> PathBuf {
        self.folder.join(UNFINISHED)
    }

    /// The folders with the copies of earlier backups, newest first.
    pub(super) fn earlier_copies(&self) -> Result<Vec<PathBuf>, Failure> {
        Ok(names(&self.folder)?
            .iter()
            .take(SEARCHED_MAX)
            .map(|name| name.within(&self.folder).join(COPIES))
            .collect())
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

    /// Deletes the backups that `newest` has made obsolete, and returns their paths.
    pub(super) fn prune(&self, newest: &Name, keep: usize) -> Result<Vec<PathBuf>, Failure> {
        let mut deleted = Vec::new();
        for name in obsolete(&names(&self.folder)?, newest, keep) {
            // A partly deleted backup must not look complete.
            let (path, doomed) = (name.within(&self.folder), self.unfinished());
            fs::rename(&path, &doomed).and_then(|()| fs::remove_dir_all(&doomed)).map_err(failure(&path))?;
            deleted.push(path);
        }
        Ok(deleted)
    }
}

/// Only a complete backup makes complete ones obsolete. The backups of another cluster stay, because a new, empty
/// cluster must not displace the backups of the lost one.
fn obsolete(newest_first: &[Name], newest: &Name, keep: usize) -> Vec<Name> {
    let earlier = newest_first.iter().filter(|name| name.cluster == newest.cluster && *name != newest);
    let (alike, others): (Vec<&Name>, Vec<&Name>) =
        earlier.partition(|name| name.is_complete == newest.is_complete);
    let superseded = others.into_iter().filter(|_| newest.is_complete);
    alike.into_iter().skip(keep.saturating_sub(1)).chain(superseded).cloned().collect()
}

/// Returns `folder` if it is one backup, and otherwise its newest complete backup.
pub(super) fn select(folder: &Path) -> Result<PathBuf, Failure> {
    if folder.join(STATE).exists() {
        return Ok(folder.to_owned());
    }
    let (names, shown) = (names(folder)?, folder.display());
    let newest = names.iter().find(|name| name.is_complete).ok_or_else(|| {
        Failure::Usage(format!("{shown} has no complete backup: name a backup's file or folder"))
    })?;
    match names.iter().find(|name| name.cluster != newest.cluster) {
        None => Ok(newest.within(folder)),
        Some(other) => Err(Failure::Usage(format!(
            "{shown} has backups of several clusters: name one, such as {} or {}",
            newest.within(folder).display(),
            other.within(folder).display()
        ))),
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
    move |error| Failure::file(path, &error)
}

#[cfg(test)]
mod tests {
    use super::*;

    /// A letter for the cluster, a digit for the day, and `?` if the backup is incomplete.
    fn name(text: &str) -> Name {
        let suffix = if text.ends_with('?') { INCOMPLETE } else { "" };
        Name::parse(&format!("orc-{}-2030010{}T000000000Z{suffix}", text[..1].repeat(8), &text[1..2]))
            .unwrap()
    }

    #[test]
    fn only_a_complete_backup_of_the_same_cluster_displaces_complete_ones() {
        for (all, newest, keep, expected) in [
            ("a4 a3 a2 a1", "a4", 2, "a2 a1"),
            ("a4 a3? a2 a1", "a4", 2, "a1 a3?"),
            ("a4? a3? a2? a1", "a4?", 2, "a2?"),
            ("a3? a2 a1", "a3?", 1, ""),
            ("b4 b3 a2 a1?", "b4", 1, "b3"),
            // The clock was wrong during an earlier backup.
            ("a9 a2", "a2", 1, "a9"),
        ] {
            let list = |text: &str| text.split_whitespace().map(name).collect::<Vec<_>>();
            assert_eq!(obsolete(&list(all), &name(newest), keep), list(expected), "{all}");
        }
    }

    #[test]
    fn other_names_are_not_backups() {
        for text in
            [UNFINISHED, "orc-12345678-old", "orc-12345678-20300101T000000000Z.copy", "orc-1-20300101T0Z"]
        {
            assert_eq!(Name::parse(text), None, "{text}");
        }
    }
}
