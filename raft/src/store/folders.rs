//! The folders of a Raft group: the current state, the snapshots, and leftovers of interrupted work.

use std::{
    fs, io,
    path::{Path, PathBuf},
};

use uuid::Uuid;

use super::files::{create_folder, remove_folder, replace, start_error};
use crate::error::StartError;

const POINTER: &str = "CURRENT-STATE";
const STATE: &str = "state-";
const UNFINISHED: &str = "tmp-";
const INCOMING: &str = "incoming-";
const BACKUP: &str = "backup-";

#[derive(Debug, Clone)]
pub struct Folders {
    group: PathBuf,
}

impl Folders {
    /// Creates the folders that are missing.
    pub fn new(group: PathBuf) -> Result<Folders, StartError> {
        let folders = Folders { group };
        let snapshots = folders.snapshots();
        create_folder(&snapshots).map_err(start_error(snapshots))?;
        orc_runtime::exclude_other_users(&folders.group);
        Ok(folders)
    }

    pub fn log(&self) -> PathBuf {
        self.group.join("log")
    }

    pub fn snapshots(&self) -> PathBuf {
        self.group.join("snapshots")
    }

    /// Returns a new path for building a snapshot.
    pub fn unfinished(&self) -> PathBuf {
        self.snapshots().join(format!("{UNFINISHED}{}", Uuid::new_v4().simple()))
    }

    /// Returns a new path for receiving a snapshot.
    pub fn incoming(&self) -> PathBuf {
        self.snapshots().join(format!("{INCOMING}{}", Uuid::new_v4().simple()))
    }

    /// Returns a new path for the copy of the state that a backup reads.
    pub fn backup(&self) -> PathBuf {
        self.group.join(format!("{BACKUP}{}", Uuid::new_v4().simple()))
    }

    /// Whether `folder` is from [`Folders::incoming`].
    pub fn is_incoming(&self, folder: &Path) -> bool {
        let named = folder.file_name().is_some_and(|name| name.to_string_lossy().starts_with(INCOMING));
        named && folder.parent() == Some(&self.snapshots())
    }

    /// The file that names the folder of the current state.
    pub fn pointer(&self) -> PathBuf {
        self.group.join(POINTER)
    }

    /// The folder of the current state, or `None` if the pointer file does not exist.
    pub fn current(&self) -> Result<Option<PathBuf>, StartError> {
        let path = self.pointer();
        let name = match fs::read_to_string(&path) {
            Ok(name) => name,
            Err(error) if error.kind() == io::ErrorKind::NotFound => return Ok(None),
            Err(error) if error.kind() == io::ErrorKind::InvalidData => {
                return Err(StartError::Pointer { path });
            }
            Err(source) => return Err(StartError::File { path, source }),
        };
        let folder = self.group.join(name.trim_end());
        if number_of(name.trim_end()).is_some() && folder.is_dir() {
            return Ok(Some(folder));
        }
        Err(StartError::Pointer { path })
    }

    /// Returns an unused path for the next state database.
    pub fn next(&self) -> io::Result<PathBuf> {
        Ok(self.group.join(format!("{STATE}{}", self.last_number()?.map_or(0, |number| number + 1))))
    }

    /// The highest number among the state folders. The initial folder has number 0, and later folders come
    /// from installed snapshots.
    pub fn last_number(&self) -> io::Result<Option<u64>> {
        Ok(names(&self.group)?.iter().filter_map(|name| number_of(name)).max())
    }

    /// Makes `folder` the current state. After a crash, either the old or the new one is current.
    pub fn switch(&self, folder: &Path) -> io::Result<()> {
        let name = folder.file_name().expect("a state's folder has a name").to_string_lossy().into_owned();
        replace(&self.pointer(), format!("{name}\n").as_bytes())
    }

    /// Deletes the leftovers of interrupted work.
    pub fn clean(&self, current: Option<&Path>) -> io::Result<()> {
        for name in names(&self.group)? {
            let folder = self.group.join(&name);
            let is_old = number_of(&name).is_some() && Some(folder.as_path()) != current;
            if is_old || name.starts_with(BACKUP) {
                remove_folder(&folder)?;
            }
        }
        for name in names(&self.snapshots())? {
            if name.starts_with(UNFINISHED) || name.starts_with(INCOMING) {
                remove_folder(&self.snapshots().join(name))?;
            }
        }
        Ok(())
    }

    /// The folders of finished snapshots.
    pub fn finished(&self) -> io::Result<Vec<PathBuf>> {
        let names = names(&self.snapshots())?;
        let finished =
            names.iter().filter(|name| !name.starts_with(UNFINISHED) && !name.starts_with(INCOMING));
        Ok(finished.map(|name| self.snapshots().join(name)).collect())
    }
}

fn number_of(name: &str) -> Option<u64> {
    name.strip_prefix(STATE)?.parse().ok()
}

fn names(folder: &Path) -> io::Result<Vec<String>> {
    fs::read_dir(folder)?
        .map(|entry| entry.map(|entry| entry.file_name().to_string_lossy().into_owned()))
        .collect()
}
