//! Keeps the hard links of a sealed job. An archive cannot link a name to a file in another folder of the job, or to one
//! that a cache supplies.

use std::collections::HashMap;
use std::collections::hash_map::Entry;
use std::ffi::OsStr;
use std::fs::File;
use std::io;
use std::os::unix::ffi::OsStrExt;
use std::path::PathBuf;

use rustix::fs::{AtFlags, Stat, linkat, statat, unlinkat};

use super::archive::{as_path, read_section, write_section};
use super::attributes::{LIST_BYTES_MAX, keeping_mode_and_time};
use super::commit::is_pack;
use crate::files::{Found, folder_and_name, invalid, open_below};

/// One name of a file that has several.
pub(super) struct LinkedName {
    /// Includes the time of the last change, because a new file may get the inode of a removed one.
    file: [i128; 4],
    path: PathBuf,
}

impl LinkedName {
    /// Leaves out git's packs. They never change, and have other names after a restore.
    pub(super) fn of(found: &Found<'_>) -> Option<Self> {
        let stat = &found.stat;
        (found.kind.is_file() && stat.st_nlink > 1 && !is_pack(found.path)).then(|| Self {
            file: [stat.st_dev.into(), stat.st_ino.into(), stat.st_ctime.into(), stat.st_ctime_nsec.into()],
            path: found.path.to_owned(),
        })
    }
}

/// A stored name is the position of its folder in one byte, followed by its path.
#[derive(Default)]
pub(super) struct HardLinks {
    first_names: HashMap<[i128; 4], Vec<u8>>,
    folder_count: u8,
    /// Two sections for each further name of a file: the first name, and this one.
    pub(super) list: Vec<u8>,
}

impl HardLinks {
    /// Adds the names in the next folder. Returns those whose file is in an earlier folder, which no archive needs.
    pub(super) fn add(&mut self, names: Vec<LinkedName>) -> io::Result<Vec<PathBuf>> {
        let (folder, mut repeated) = (self.folder_count, Vec::new());
        self.folder_count += 1;
        for LinkedName { file, path } in names {
            let name = [&[folder][..], path.as_os_str().as_bytes()].concat();
            match self.first_names.entry(file) {
                Entry::Vacant(first) => _ = first.insert(name),
                Entry::Occupied(first) => {
                    write_section(&mut self.list, first.get())?;
                    write_section(&mut self.list, &name)?;
                    repeated.extend((first.get()[0] != folder).then_some(path));
                }
            }
            if self.list.len() > LIST_BYTES_MAX {
                let limit = LIST_BYTES_MAX >> 20;
                return Err(invalid(format!("the names of the job's hard links take more than {limit} MiB")));
            }
        }
        Ok(repeated)
    }
}

/// A stored name, with its status before the first link is made.
struct RestoredName {
    stored: Vec<u8>,
    before: Option<Stat>,
}

/// `roots` has the restored folders, in the order in which they were added. No step may be using them.
/// Returns the status before and after for each name that existed.
pub(super) fn restore(mut list: &[u8], roots: &[File]) -> io::Result<Vec<(Stat, Stat)>> {
    let inspect = |stored: &[u8]| {
        let (parent, name) = open_parent(roots, stored).ok()?;
        statat(&parent, name, AtFlags::SYMLINK_NOFOLLOW).ok()
    };
    let mut pairs = Vec::new();
    while !list.is_empty() {
        let pair = [read_section(&mut list)?, read_section(&mut list)?];
        pairs.push(pair.map(|stored| RestoredName { before: inspect(&stored), stored }));
    }
    for [first, further] in &pairs {
        link(roots, first, further).map_err(|error| {
            let message = format!(
                "{} cannot become a hard link again: {error}. On each worker, put `--workspaces` and `TMPDIR` on one \
                 file system that has hard links",
                as_path(further.stored.get(1..).unwrap_or_default()).display()
            );
            io::Error::new(error.kind(), message)
        })?;
    }
    let mut changes = Vec::new();
    for pair in &pairs {
        let after = inspect(&pair[0].stored);
        changes.extend(pair.iter().filter_map(|name| name.before.zip(after)));
    }
    Ok(changes)
}

fn link(roots: &[File], first: &RestoredName, further: &RestoredName) -> io::Result<()> {
    let file = first.before.ok_or(io::ErrorKind::NotFound)?;
    if further.before.is_some_and(|found| (found.st_dev, found.st_ino) == (file.st_dev, file.st_ino)) {
        return Ok(());
    }
    let (source, first_name) = open_parent(roots, &first.stored)?;
    let (parent, name) = open_parent(roots, &further.stored)?;
    keeping_mode_and_time(&parent, || {
        if further.before.is_some() {
            unlinkat(&parent, name, AtFlags::empty())?;
        }
        Ok(linkat(&source, first_name, &parent, name, AtFlags::empty())?)
    })
}

fn open_parent<'a>(roots: &[File], stored: &'a [u8]) -> io::Result<(File, &'a OsStr)> {
    let (position, path) = stored.split_first().ok_or(io::ErrorKind::InvalidData)?;
    let root = roots.get(usize::from(*position)).ok_or(io::ErrorKind::InvalidData)?;
    let (folder, name) = folder_and_name(as_path(path))?;
    Ok((open_below(root.try_clone()?, folder, false)?, name))
}
