//! Carries what the archives of a seal lack: owners, special bits, extended attributes, times before 1970, named pipes,
//! and the attributes of each root folder. The list also covers the files that a seal leaves to the commit or to a cache.
//!
//! A worker stores no seal that it could not restore itself, so such a job keeps its worker. A restore fails unless each
//! listed entry has its attributes afterwards. No step may be using the folder then.

use std::collections::{BTreeMap, BTreeSet};
use std::ffi::OsStr;
use std::fs::{File, Permissions};
use std::io;
use std::os::fd::AsRawFd;
use std::os::unix::ffi::OsStrExt;
use std::os::unix::fs::{MetadataExt, PermissionsExt};
use std::path::{Path, PathBuf};

use rustix::fs::{
    AtFlags, FileType, Mode, Stat, Timespec, Timestamps, XattrFlags, chmodat, chownat, fstat, lgetxattr,
    lgetxattr_query, llistxattr, llistxattr_query, lsetxattr, mkfifoat, statat, utimensat,
};
use rustix::io::Errno;
use rustix::process::{Gid, Uid, getegid, geteuid, getgroups};
use serde::{Deserialize, Serialize};
use tar::EntryType;

use super::StoredFolder;
use super::archive::{as_path, read_section, write_section};
use super::hard_links::LinkedName;
use crate::checkout::git::entries;
use crate::files::{Found, folder_and_name, invalid, open_below};
use crate::job::temp_path_of;

/// The list of one folder is kept in memory.
pub(super) const LIST_BYTES_MAX: usize = 128 << 20;
const SETUID: u32 = 0o4000;
const SETGID: u32 = 0o2000;
const SPECIAL_BITS: u32 = 0o7000;
const WRITABLE: u32 = 0o200;
/// The prefixes of the extended attributes that a file's owner may set.
const OF_OWNER: [&str; 2] = ["user.", "system.posix_acl_"];
/// Those that only root may set. All others belong to the machine, such as the labels of SELinux.
const OF_ROOT: [&str; 2] = ["security.capability", "trusted."];

/// Names with their values.
type Extended = BTreeSet<(Vec<u8>, Vec<u8>)>;

#[derive(PartialEq, Eq, PartialOrd, Ord, Serialize, Deserialize)]
struct Attributes {
    /// Includes the type. Pipes sort first, and so inherit no restored attribute of their folder.
    mode: u32,
    /// `None` stands for the user of any worker.
    user: Option<u32>,
    group: Option<u32>,
    /// Seconds and nanoseconds, unless an archive has the time.
    modified: Option<(i64, i64)>,
    extended: Extended,
}

/// Lists the entries of one folder that its archive does not describe completely.
pub(super) struct Collector {
    /// The worker's own ids, and those that its disk gives to new files.
    usual_users: [u32; 2],
    usual_groups: [u32; 2],
    counts_owners: bool,
    /// Each path is followed by a zero byte.
    paths: BTreeMap<Attributes, Vec<u8>>,
    bytes: usize,
    collected: Collected,
}

#[derive(Default)]
pub(super) struct Collected {
    /// The list for [`restore`].
    pub(super) attributes: Vec<u8>,
    pub(super) linked: Vec<LinkedName>,
}

impl Collector {
    pub(super) fn new(folder: &StoredFolder) -> io::Result<Self> {
        let private = folder.private.metadata()?;
        Ok(Self {
            usual_users: [geteuid().as_raw(), private.uid()],
            usual_groups: [getegid().as_raw(), private.gid()],
            // The files of a container return to the worker's user after each step.
            counts_owners: geteuid().is_root() || temp_path_of(&folder.private).is_some(),
            paths: BTreeMap::new(),
            bytes: 0,
            collected: Collected::default(),
        })
    }

    pub(super) fn add(&mut self, found: &Found<'_>) -> io::Result<()> {
        let (stat, mode) = (&found.stat, found.stat.st_mode);
        // A program that runs as its owner must never get another one.
        let listed = |id: u32, usual: [u32; 2], bit: u32| {
            let runs_as_owner = found.kind.is_file() && mode & bit != 0;
            (runs_as_owner || (self.counts_owners && !usual.contains(&id))).then_some(id)
        };
        let is_archived = found.name != "."
            && matches!(found.kind, EntryType::Regular | EntryType::Directory | EntryType::Symlink);
        let attributes = Attributes {
            mode,
            user: listed(stat.st_uid, self.usual_users, SETUID),
            group: listed(stat.st_gid, self.usual_groups, SETGID),
            modified: (!is_archived || stat.st_mtime < 0)
                .then(|| (stat.st_mtime, i64::try_from(stat.st_mtime_nsec).unwrap_or(0))),
            extended: extended_of(&path_through(found.parent, found.name))?,
        };
        let path = found.path.as_os_str().as_bytes();
        if let Some(name) = LinkedName::of(found) {
            self.bytes += path.len() + size_of::<LinkedName>();
            self.collected.linked.push(name);
        }
        if !attributes.is_plain() {
            if !self.paths.contains_key(&attributes) {
                attributes.check_restorable()?;
                self.bytes += serde_json::to_vec(&attributes)?.len();
            }
            self.bytes += path.len() + 1;
            self.paths.entry(attributes).or_default().extend(path.iter().chain(&[0]));
        }
        if self.bytes > LIST_BYTES_MAX {
            let limit = LIST_BYTES_MAX >> 20;
            return Err(invalid(format!(
                "the attributes and hard links of the files take more than {limit} MiB"
            )));
        }
        Ok(())
    }

    /// Adds the folder itself.
    pub(super) fn finish(mut self, root: &File) -> io::Result<Collected> {
        let (name, stat) = (OsStr::new("."), fstat(root)?);
        self.add(&Found { parent: root, name, path: Path::new(name), kind: EntryType::Directory, stat })?;
        let mut list = Vec::new();
        for (attributes, paths) in &self.paths {
            write_section(&mut list, &serde_json::to_vec(attributes)?)?;
            write_section(&mut list, paths)?;
        }
        Ok(Collected { attributes: list, ..self.collected })
    }
}

pub(super) fn restore(mut list: &[u8], root: &File) -> io::Result<()> {
    while !list.is_empty() {
        let attributes: Attributes = serde_json::from_slice(&read_section(&mut list)?)?;
        let paths = read_section(&mut list)?;
        for path in entries(&paths).map(as_path) {
            attributes.apply(root, path).map_err(|error| {
                let message = format!(
                    "{} cannot get its owner and attributes back: {error}. Give all workers the same user and the same \
                     kind of file system",
                    path.display()
                );
                io::Error::new(error.kind(), message)
            })?;
        }
    }
    Ok(())
}

impl Attributes {
    fn is_plain(&self) -> bool {
        self.mode & SPECIAL_BITS == 0
            && self.user.or(self.group).is_none()
            && self.modified.is_none()
            && self.extended.is_empty()
    }

    fn check_restorable(&self) -> io::Result<()> {
        if matches!(FileType::from_raw_mode(self.mode), FileType::CharacterDevice | FileType::BlockDevice) {
            return Err(invalid("a seal holds no devices: remove it at the end of its step"));
        }
        if geteuid().is_root() {
            return Ok(());
        }
        let groups = Vec::from_iter(getgroups()?.into_iter().chain([getegid()]).map(Gid::as_raw));
        if self.user.is_some_and(|user| user != geteuid().as_raw())
            || self.group.is_some_and(|group| !groups.contains(&group))
        {
            return Err(invalid(
                "only root could restore its owner: give it to the worker's user and group at the end of its step",
            ));
        }
        if self.extended.iter().any(|(name, _)| has_prefix(name, OF_ROOT)) {
            return Err(invalid(
                "only root could restore its capabilities: set them in the step that needs them",
            ));
        }
        Ok(())
    }

    /// Changes only what differs, because later seals would store a changed file of the commit or of a cache.
    fn apply(&self, root: &File, path: &Path) -> io::Result<()> {
        let (folder, name) = folder_and_name(path).unwrap_or((Path::new(""), OsStr::new(".")));
        let (parent, kind) =
            (&open_below(root.try_clone()?, folder, false)?, FileType::from_raw_mode(self.mode));
        if kind == FileType::Fifo {
            keeping_mode_and_time(parent, || Ok(mkfifoat(parent, name, Mode::RUSR)?))?;
        }
        let inspect = || statat(parent, name, AtFlags::SYMLINK_NOFOLLOW);
        if FileType::from_raw_mode(inspect()?.st_mode) != kind {
            return Err(invalid("it has another type"));
        }
        let set_mode = |mode: u32| -> io::Result<()> {
            if kind != FileType::Symlink && inspect()?.st_mode != mode {
                chmodat(parent, name, Mode::from_raw_mode(mode), AtFlags::empty())?;
            }
            Ok(())
        };
        // A new owner clears special bits and capabilities, so it comes first.
        if !self.has_owner_of(&inspect()?) {
            let (user, group) = (self.user.map(Uid::from_raw), self.group.map(Gid::from_raw));
            chownat(parent, name, user, group, AtFlags::SYMLINK_NOFOLLOW)?;
        }
        let entry = path_through(parent, name);
        let present = extended_of(&entry)?;
        for (key, value) in self.extended.difference(&present).filter(|(key, _)| is_of_job(key)) {
            set_mode(self.mode | WRITABLE)?;
            lsetxattr(entry.as_path(), key.as_slice(), value, XattrFlags::empty())?;
        }
        set_mode(self.mode)?;
        if let Some((tv_sec, tv_nsec)) = self.modified {
            let time = Timespec { tv_sec, tv_nsec };
            let times = Timestamps { last_access: time, last_modification: time };
            utimensat(parent, name, &times, AtFlags::SYMLINK_NOFOLLOW)?;
        }
        // Without an error, the kernel may drop a setgid bit, and a file system may clamp a time.
        let found = inspect()?;
        let has_time = self.modified.is_none_or(|(seconds, _)| seconds == found.st_mtime);
        if found.st_mode == self.mode && has_time && self.has_owner_of(&found) {
            Ok(())
        } else {
            Err(invalid("the file system has not kept them"))
        }
    }

    fn has_owner_of(&self, stat: &Stat) -> bool {
        self.user.is_none_or(|user| user == stat.st_uid)
            && self.group.is_none_or(|group| group == stat.st_gid)
    }
}

/// Lets `change` write to a file or a folder, even if that is read-only.
pub(super) fn keeping_mode_and_time(file: &File, change: impl FnOnce() -> io::Result<()>) -> io::Result<()> {
    let before = file.metadata()?;
    let is_locked = before.mode() & WRITABLE == 0;
    if is_locked {
        file.set_permissions(Permissions::from_mode(before.mode() | WRITABLE))?;
    }
    change()?;
    if is_locked {
        file.set_permissions(before.permissions())?;
    }
    file.set_modified(before.modified()?)
}

/// The calls for extended attributes take no open folder. This path passes no link that a step could have made.
fn path_through(parent: &File, name: &OsStr) -> PathBuf {
    Path::new("/proc/self/fd").join(parent.as_raw_fd().to_string()).join(name)
}

fn extended_of(path: &Path) -> io::Result<Extended> {
    let mut names = match llistxattr_query(path) {
        Ok(0) | Err(Errno::NOTSUP) => return Ok(Extended::new()),
        length => vec![0_u8; length?],
    };
    let (length, mut extended) = (llistxattr(path, names.as_mut_slice())?, Extended::new());
    for name in entries(&names[..length]).filter(|name| is_of_job(name)) {
        let mut value = vec![0_u8; lgetxattr_query(path, name)?];
        let length = lgetxattr(path, name, value.as_mut_slice())?;
        value.truncate(length);
        extended.insert((name.to_vec(), value));
    }
    Ok(extended)
}

fn is_of_job(name: &[u8]) -> bool {
    has_prefix(name, OF_OWNER) || has_prefix(name, OF_ROOT)
}

fn has_prefix(name: &[u8], prefixes: [&str; 2]) -> bool {
    prefixes.iter().any(|prefix| name.starts_with(prefix.as_bytes()))
}
