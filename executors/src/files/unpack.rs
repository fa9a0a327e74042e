//! Unpacks a tar stream into a folder. Each file appears under its name only when it is complete, so steps
//! that share a workspace never read a partial file.

use std::cell::Cell;
use std::collections::HashMap;
use std::ffi::{OsStr, OsString};
use std::fs::{File, Permissions};
use std::io::{self, ErrorKind, Read, Seek};
use std::os::fd::AsRawFd;
use std::os::unix::ffi::OsStrExt;
use std::os::unix::fs::{FileExt, MetadataExt, PermissionsExt};
use std::path::{Path, PathBuf};
use std::sync::LazyLock;
use std::sync::atomic::{AtomicBool, Ordering};
use std::time::{Duration, SystemTime};

use rustix::fs::{
    AtFlags, CWD, FileType, Mode, OFlags, Timespec, Timestamps, linkat, openat, readlinkat, renameat, statat,
    symlinkat, unlinkat, utimensat,
};
use rustix::io::Errno;
use tar::{Archive, Entry, EntryType};

use super::{
    ChangedByJob, FileTimes, OwnWork, PIECE_BYTES, PathSample, Sources, about, check_limits, invalid, names,
    not_a_folder, open_below, open_file, open_folder,
};

/// The maximum size of the headers of one entry. The tar reader keeps them in memory.
const HEADER_BYTES_MAX: u64 = 1024 * 1024;
/// A piece of a file that equals this one becomes a hole.
static ZEROS: [u8; 64 * 1024] = [0; 64 * 1024];
/// A file without a name may need `/proc` to get one.
static HAS_PROC: LazyLock<bool> = LazyLock::new(|| Path::new("/proc/self/fd").exists());

/// The result of unpacking an archive.
#[derive(Debug)]
pub(crate) struct Unpacked {
    pub(crate) entries: u64,
    /// The files that had other content before.
    pub(crate) replaced: PathSample,
}

/// The settings for unpacking a cache.
#[derive(Default)]
pub(crate) struct Restoring {
    /// All modification times end up earlier than this time.
    pub(crate) before: Option<SystemTime>,
    pub(crate) kept: Sources,
    /// Whether the target has none of the cache's paths, so that no search for conflicts is needed.
    pub(crate) is_absent: bool,
    /// The modification times, unless the archive has them.
    pub(crate) times: Option<FileTimes>,
    /// Absent if no earlier step has used the folder.
    pub(crate) own_work: Option<OwnWork>,
    /// This folder exists from the first write until the last one has succeeded.
    pub(crate) unfinished: Option<PathBuf>,
    /// Whether other jobs use the target too. It then gets a [`super::Journal`], and a cancel awaits the last file.
    pub(crate) is_shared: bool,
}

/// The target may have some files of a cache, but not all.
#[derive(Debug, thiserror::Error)]
#[error("{0}")]
pub(crate) struct PartlyUnpacked(pub(super) io::Error);

impl PartlyUnpacked {
    pub(super) fn caused(error: &io::Error) -> bool {
        matches!(error.get_ref(), Some(cause) if cause.is::<Self>())
    }
}

/// Through such a link, a build would change the checkout.
#[derive(Debug, thiserror::Error)]
#[error("it has a hard link to {}, which belongs to the checkout", .0.display())]
pub(crate) struct LinkToSource(PathBuf);

/// `bytes_max` is the stated length of the archive. An artifact may have no hard links.
pub(super) fn unpack(
    input: impl Read,
    bytes_max: u64,
    target: File,
    cache: Option<Restoring>,
) -> io::Result<Unpacked> {
    let Some(cache) = cache else { return write_entries(input, bytes_max, target, None, &|_| false) };
    let was_unfinished = cache.unfinished.as_deref().is_some_and(Path::exists);
    cache.unfinished.as_ref().map_or(Ok(()), std::fs::create_dir_all)?;
    let unpacked = write_entries(input, bytes_max, target, Some(&cache), &|path| cache.kept.contains(path));
    if !unpacked.as_ref().is_err_and(|error| was_unfinished || PartlyUnpacked::caused(error)) {
        cache.unfinished.as_ref().map_or(Ok(()), std::fs::remove_dir)?;
    }
    unpacked
}

pub(crate) fn unpack_without(
    input: impl Read,
    target: File,
    is_skipped: &dyn Fn(&Path) -> bool,
) -> io::Result<()> {
    write_entries(input, u64::MAX, target, None, is_skipped).map(drop)
}

/// Unpacks one layer of a stored folder, with its hard links and all its times.
pub(crate) fn unpack_exactly(
    input: impl Read,
    target: File,
    is_skipped: &dyn Fn(&Path) -> bool,
) -> io::Result<()> {
    let cursor = Cursor { is_exact: true, ..Cursor::new(target, None) };
    write_with(cursor, input, u64::MAX, None, is_skipped).map(drop)
}

/// Unpacks a cache as a layer of a stored folder.
pub(crate) fn unpack_cache_without(
    mut input: impl Read + Seek,
    target: File,
    cache: &Restoring,
    is_skipped: &dyn Fn(&Path) -> bool,
) -> io::Result<()> {
    let renamed = remaining_names(&mut input, is_skipped)?;
    input.rewind()?;
    let cursor = Cursor { is_exact: true, renamed, ..Cursor::new(target, cache.before) };
    write_with(cursor, input, u64::MAX, Some(cache), is_skipped).map(drop)
}

/// The content of a file is stored under its first name. If that is skipped, one of its hard links must get it.
fn remaining_names(
    input: impl Read,
    is_skipped: &dyn Fn(&Path) -> bool,
) -> io::Result<HashMap<PathBuf, PathBuf>> {
    let mut renamed = HashMap::new();
    for_each_entry(input, u64::MAX, |path, entry| {
        if entry.header().entry_type().is_hard_link() && !is_skipped(path) {
            let first = first_path(entry)?;
            if is_skipped(&first) {
                renamed.entry(first).or_insert_with(|| path.to_owned());
            }
        }
        io::copy(entry, &mut io::sink()).map(drop)
    })?;
    Ok(renamed)
}

/// Unpacks an artifact, and gives no file a time before `floor`.
pub(super) fn unpack_after(
    input: impl Read,
    bytes_max: u64,
    target: File,
    floor: SystemTime,
) -> io::Result<Unpacked> {
    write_with(Cursor { floor, ..Cursor::new(target, None) }, input, bytes_max, None, &|_| false)
}

pub(super) fn write_entries(
    input: impl Read,
    bytes_max: u64,
    target: File,
    cache: Option<&Restoring>,
    is_skipped: &dyn Fn(&Path) -> bool,
) -> io::Result<Unpacked> {
    write_with(Cursor::new(target, cache.and_then(|cache| cache.before)), input, bytes_max, cache, is_skipped)
}

fn write_with(
    mut cursor: Cursor,
    input: impl Read,
    bytes_max: u64,
    cache: Option<&Restoring>,
    is_skipped: &dyn Fn(&Path) -> bool,
) -> io::Result<Unpacked> {
    let (times, mut index) = (cache.and_then(|cache| cache.times.as_ref()), 0);
    let renamed = std::mem::take(&mut cursor.renamed);
    let entries = for_each_entry(input, bytes_max, |path, entry| {
        let path = renamed.get(path).map_or(path, PathBuf::as_path);
        let time = times.map(|times| times.get(index)).transpose()?;
        index += 1;
        if is_skipped(path) {
            return io::copy(entry, &mut io::sink()).map(drop);
        }
        if entry.header().entry_type().is_hard_link() && (cache.is_some() || cursor.is_exact) {
            let first = first_path(entry)?;
            if cache.is_some_and(|cache| cache.kept.contains(&first)) {
                return Err(io::Error::other(LinkToSource(first)));
            }
            cursor.hard_link(renamed.get(&first).unwrap_or(&first), path)?;
        } else {
            cursor.write(path, entry, time)?;
        }
        cursor.has_written |= !entry.header().entry_type().is_dir();
        Ok(())
    });
    let entries = entries.and_then(|count| cursor.enter(&[]).map(|_| count));
    match entries {
        Ok(entries) => Ok(Unpacked { entries, replaced: cursor.replaced }),
        Err(error) if cache.is_some() && cursor.has_written => {
            Err(io::Error::new(error.kind(), PartlyUnpacked(error)))
        }
        Err(error) => Err(error),
    }
}

/// Fails if a path is a folder in the archive but not in the target, or the reverse, or with a
/// [`LinkToSource`] or a [`ChangedByJob`]. Writes nothing.
pub(super) fn check_conflicts(
    input: impl Read,
    bytes_max: u64,
    target: &File,
    Restoring { kept, own_work, .. }: &Restoring,
) -> io::Result<()> {
    // Neighbouring entries share their folders, so these two answers save most system calls.
    let (mut last_folder, mut last_missing) = (PathBuf::new(), PathBuf::new());
    let (mut linked_source, mut changed) = (None, None);
    for_each_entry(input, bytes_max, |path, entry| {
        if linked_source.is_none() && entry.header().entry_type().is_hard_link() && !kept.contains(path) {
            linked_source = Some(first_path(entry)?).filter(|first| kept.contains(first));
        }
        let (names, mut prefix) = (names(path)?, PathBuf::new());
        for (depth, name) in (1..).zip(&names) {
            prefix.push(name);
            let needs_folder = depth < names.len() || entry.header().entry_type().is_dir();
            if prefix == last_missing {
                break;
            }
            if needs_folder && last_folder.starts_with(&prefix) {
                continue;
            }
            let Ok(found) = statat(target, &prefix, AtFlags::SYMLINK_NOFOLLOW) else {
                last_missing = prefix;
                break;
            };
            match (needs_folder, FileType::from_raw_mode(found.st_mode) == FileType::Directory) {
                (true, false) => return Err(not_a_folder(name)),
                (false, true) => return Err(folder_in_the_way()),
                (true, true) => last_folder.clone_from(&prefix),
                (false, false) => {}
            }
        }
        if let Some(work) = own_work.as_ref().filter(|_| changed.is_none() && !kept.contains(path))
            && work.is_undone_by(entry, path, target)?
        {
            changed = Some(ChangedByJob(path.to_owned()));
        }
        io::copy(entry, &mut io::sink()).map(drop)
    })?;
    if let Some(changed) = changed {
        return Err(io::Error::other(changed));
    }
    linked_source.map_or(Ok(()), |source| Err(io::Error::other(LinkToSource(source))))
}

/// The path of the file that a hard link names.
fn first_path(link: &Entry<'_, impl Read>) -> io::Result<PathBuf> {
    Ok(PathBuf::from_iter(names(&link.link_name()?.unwrap_or_default())?))
}

fn folder_in_the_way() -> io::Error {
    invalid("a file or a symbolic link cannot replace this folder: remove the folder first")
}

/// Returns the number of entries. `visit` must read the content of each file.
fn for_each_entry<R: Read>(
    input: R,
    bytes_max: u64,
    mut visit: impl FnMut(&Path, &mut Entry<'_, Limited<'_, R>>) -> io::Result<()>,
) -> io::Result<u64> {
    let (allowance, mut count, mut bytes) = (Cell::new(HEADER_BYTES_MAX), 0, 0);
    let mut archive = Archive::new(Limited { input, allowance: &allowance });
    for entry in archive.entries()? {
        let mut entry = entry?;
        let path = entry.path()?.into_owned();
        count += 1;
        check_limits(count, path.iter().count())?;
        bytes = entry.raw_file_position().max(bytes).saturating_add(entry.size());
        if bytes > bytes_max {
            return Err(invalid(format!("the archive unpacks to more than its stated {bytes_max} bytes")));
        }
        allowance.set(u64::MAX);
        visit(&path, &mut entry).map_err(about(&path))?;
        allowance.set(HEADER_BYTES_MAX);
    }
    Ok(count)
}

struct Limited<'a, R> {
    input: R,
    allowance: &'a Cell<u64>,
}

impl<R: Read> Read for Limited<'_, R> {
    fn read(&mut self, buffer: &mut [u8]) -> io::Result<usize> {
        let length = self.input.read(buffer)?;
        let rest = self.allowance.get().checked_sub(length as u64);
        self.allowance.set(rest.ok_or_else(|| invalid("the archive has a header of more than 1 MiB"))?);
        Ok(length)
    }
}

/// The chain of open folders from the target to the current entry.
struct Cursor {
    target: File,
    before: Option<SystemTime>,
    floor: SystemTime,
    open: Vec<OpenFolder>,
    replaced: PathSample,
    /// Whether the target has got a file, a link or a new folder.
    has_written: bool,
    /// Whether symbolic links get their times, and folders keep theirs when an entry is added.
    is_exact: bool,
    /// The files that are written under another path than the archive's.
    renamed: HashMap<PathBuf, PathBuf>,
}

struct OpenFolder {
    name: OsString,
    file: File,
    /// Applied after the folder's content, because writing needs permission and changes the time.
    attributes: Option<Attributes>,
}

#[derive(Clone, Copy)]
struct Attributes {
    mode: u32,
    modified: SystemTime,
}

impl Attributes {
    fn apply(self, file: &File) -> io::Result<()> {
        file.set_modified(self.modified)?;
        file.set_permissions(Permissions::from_mode(self.mode & 0o777))
    }
}

impl Cursor {
    fn new(target: File, before: Option<SystemTime>) -> Self {
        let (floor, replaced) = (SystemTime::UNIX_EPOCH, PathSample::default());
        Self {
            target,
            before,
            floor,
            open: Vec::new(),
            replaced,
            has_written: false,
            is_exact: false,
            renamed: HashMap::new(),
        }
    }

    fn write(
        &mut self,
        path: &Path,
        entry: &mut Entry<'_, impl Read>,
        time: Option<Duration>,
    ) -> io::Result<()> {
        let names = names(path)?;
        let Some((name, parents)) = names.split_last() else { return Ok(()) };
        let modified = Duration::new(entry.header().mtime()?, nanoseconds(entry).unwrap_or(0));
        let modified = SystemTime::UNIX_EPOCH.checked_add(time.unwrap_or(modified));
        let modified = modified.unwrap_or(SystemTime::UNIX_EPOCH);
        let modified = self.before.map_or(modified, |limit| moved_before(limit, modified)).max(self.floor);
        let attributes = Attributes { mode: entry.header().mode()?, modified };
        match entry.header().entry_type() {
            EntryType::Directory => {
                self.enter(&names)?;
                self.open[parents.len()].attributes = Some(attributes);
                Ok(())
            }
            EntryType::Regular => {
                if write_file(self.enter(parents)?, name, entry, attributes)? == Some(Present::OtherContent) {
                    self.replaced.add(path);
                }
                Ok(())
            }
            EntryType::Symlink => {
                let target = entry.link_name()?.ok_or_else(|| invalid("the link has no target"))?;
                let is_exact = self.is_exact;
                let parent = self.enter(parents)?;
                let present = readlinkat(parent, *name, Vec::new());
                if !present.is_ok_and(|present| present.as_bytes() == target.as_os_str().as_bytes()) {
                    link(parent, name, |name| Ok(symlinkat(&*target, parent, name)?))?;
                }
                if is_exact { set_time_of_link(parent, name, modified) } else { Ok(()) }
            }
            EntryType::XGlobalHeader => Ok(()),
            _ => Err(invalid("an archive may contain only files, folders and symbolic links")),
        }
    }

    fn hard_link(&mut self, first: &Path, path: &Path) -> io::Result<()> {
        let names = names(path)?;
        let Some((name, parents)) = names.split_last() else { return Ok(()) };
        let (folder, first) =
            first.parent().zip(first.file_name()).ok_or_else(|| invalid("the link has no target"))?;
        let folder = open_below(self.target.try_clone()?, folder, false)?;
        let parent = self.enter(parents)?;
        let inode = |folder: &File, name: &OsStr| {
            statat(folder, name, AtFlags::SYMLINK_NOFOLLOW).map(|found| (found.st_dev, found.st_ino))
        };
        // A rename between two names of one file would leave both.
        if inode(parent, name).is_ok_and(|present| inode(&folder, first) == Ok(present)) {
            return Ok(());
        }
        // The two names may be on different mounts, or on a file system without hard links.
        link(parent, name, |name| Ok(linkat(&folder, first, parent, name, AtFlags::empty())?))
            .or_else(|_| copy_file(open_file(&folder, first)?, parent, name))
    }

    /// Moves to a folder, and creates it if necessary.
    fn enter(&mut self, names: &[&OsStr]) -> io::Result<&File> {
        let shared = self.open.iter().zip(names).take_while(|(open, name)| open.name == **name).count();
        for OpenFolder { file, attributes, .. } in self.open.drain(shared..).rev() {
            if_owned(&file, attributes.map_or(Ok(()), |attributes| attributes.apply(&file)))?;
        }
        for name in &names[shared..] {
            let has_written =
                self.has_written || statat(self.current(), *name, AtFlags::SYMLINK_NOFOLLOW).is_err();
            let file = open_folder(self.current(), name, true)?;
            self.has_written = has_written;
            let found = file.metadata()?;
            let is_locked = found.mode() & 0o700 != 0o700;
            let present = Attributes { mode: found.mode(), modified: found.modified()? };
            let attributes = (is_locked || self.is_exact).then_some(present);
            if is_locked {
                if_owned(&file, file.set_permissions(Permissions::from_mode(found.mode() | 0o700)))?;
            }
            self.open.push(OpenFolder { name: name.into(), file, attributes });
        }
        Ok(self.current())
    }

    fn current(&self) -> &File {
        self.open.last().map_or(&self.target, |folder| &folder.file)
    }
}

/// A folder of another user, as a step in a pod leaves it, takes files but keeps its mode and its time.
fn if_owned(folder: &File, change: io::Result<()>) -> io::Result<()> {
    let is_denied = change.as_ref().is_err_and(|error| error.kind() == ErrorKind::PermissionDenied);
    if is_denied && folder.metadata()?.uid() != rustix::process::geteuid().as_raw() { Ok(()) } else { change }
}

/// Squeezes all later times into the minute before `limit`. Their order stays, also across archives, so a build
/// tool still sees which cached files are up to date with each other.
fn moved_before(limit: SystemTime, time: SystemTime) -> SystemTime {
    const WINDOW: Duration = Duration::from_secs(60);
    /// A time this far after the start of the window lands in its middle.
    const HALFWAY: Duration = Duration::from_hours(1);
    let start = limit - WINDOW;
    let Ok(excess) = time.duration_since(start) else { return time };
    start + WINDOW.mul_f64(excess.div_duration_f64(excess.saturating_add(HALFWAY)))
}

fn set_time_of_link(parent: &File, name: &OsStr, time: SystemTime) -> io::Result<()> {
    let since = time.duration_since(SystemTime::UNIX_EPOCH).unwrap_or_default();
    let time = Timespec::try_from(since).map_err(io::Error::other)?;
    let times = Timestamps { last_access: time, last_modification: time };
    Ok(utimensat(parent, name, &times, AtFlags::SYMLINK_NOFOLLOW)?)
}

/// The fraction of an entry's modification time, from its PAX header.
fn nanoseconds(entry: &mut Entry<'_, impl Read>) -> Option<u32> {
    if !matches!(entry.header().entry_type(), EntryType::Regular | EntryType::Directory | EntryType::Symlink)
    {
        return None;
    }
    let time = entry.pax_extensions().ok()??.flatten().find(|field| field.key_bytes() == b"mtime")?;
    format!("{:0<9.9}", time.value().ok()?.split_once('.')?.1).parse().ok()
}

fn write_file(
    parent: &File,
    name: &OsStr,
    entry: &mut Entry<'_, impl Read>,
    attributes: Attributes,
) -> io::Result<Option<Present>> {
    let (flags, mode) = (OFlags::RDWR | OFlags::CLOEXEC, Mode::RUSR | Mode::WUSR);
    let mut fill = |file: &File| write_content(entry, file).and_then(|()| attributes.apply(file));
    // A file without a name disappears if the process is killed. Some file systems lack this feature.
    if *HAS_PROC && let Ok(file) = openat(parent, ".", flags | OFlags::TMPFILE, mode).map(File::from) {
        fill(&file)?;
        let create = |name: &OsStr| give_name(&file, parent, name);
        match create(name) {
            Err(error) if error.kind() == ErrorKind::AlreadyExists => {}
            created => return created.map(|()| None),
        }
        let present = compare(parent, name, &file).ok();
        if present != Some(Present::Equal) {
            replace(parent, name, create)?;
        }
        return Ok(present);
    }
    let mut present = None;
    replace(parent, name, |temporary| {
        let file = File::from(openat(parent, temporary, flags | OFlags::CREATE | OFlags::EXCL, mode)?);
        fill(&file)?;
        present = compare(parent, name, &file).ok();
        Ok(())
    })?;
    Ok(present)
}

/// A link from the open file saves a lookup in `/proc`. Before Linux 6.10, only root may create one.
fn give_name(file: &File, parent: &File, name: &OsStr) -> io::Result<()> {
    static NEEDS_PROC: AtomicBool = AtomicBool::new(false);
    if !NEEDS_PROC.load(Ordering::Relaxed)
        && let linked @ (Ok(()) | Err(Errno::EXIST)) = linkat(file, "", parent, name, AtFlags::EMPTY_PATH)
    {
        return Ok(linked?);
    }
    linkat(CWD, format!("/proc/self/fd/{}", file.as_raw_fd()), parent, name, AtFlags::SYMLINK_FOLLOW)?;
    NEEDS_PROC.store(true, Ordering::Relaxed);
    Ok(())
}

fn copy_file(source: File, parent: &File, name: &OsStr) -> io::Result<()> {
    let (found, flags) =
        (source.metadata()?, OFlags::WRONLY | OFlags::CREATE | OFlags::EXCL | OFlags::CLOEXEC);
    replace(parent, name, |temporary| {
        let mut file = File::from(openat(parent, temporary, flags, Mode::RUSR | Mode::WUSR)?);
        io::copy(&mut source.take(found.len()), &mut file)?;
        Attributes { mode: found.mode(), modified: found.modified()? }.apply(&file)
    })
}

fn write_content(entry: &mut Entry<'_, impl Read>, file: &File) -> io::Result<()> {
    let (bytes, mut ends_with_hole) = (entry.size(), false);
    let length_at = |offset: u64| (bytes - offset).min(ZEROS.len() as u64) as usize;
    let mut piece = vec![0; length_at(0)];
    for offset in (0..bytes).step_by(ZEROS.len()) {
        piece.truncate(length_at(offset));
        entry.read_exact(&mut piece).map_err(|error| match error.kind() {
            ErrorKind::UnexpectedEof => io::Error::new(error.kind(), "the archive ends inside this file"),
            _ => error,
        })?;
        ends_with_hole = piece == ZEROS;
        if !ends_with_hole {
            file.write_all_at(&piece, offset)?;
        }
    }
    if ends_with_hole { file.set_len(bytes) } else { Ok(()) }
}

/// How an existing file differs from the one in the archive.
#[derive(Clone, Copy, PartialEq)]
enum Present {
    /// Replacing the file would only disturb steps that are reading the folder.
    Equal,
    OtherAttributes,
    OtherContent,
}

fn compare(parent: &File, name: &OsStr, new: &File) -> io::Result<Present> {
    let old = open_file(parent, name)?;
    let (before, after) = (old.metadata()?, new.metadata()?);
    let bytes = after.len();
    if before.len() != bytes {
        return Ok(Present::OtherContent);
    }
    for offset in (0..bytes).step_by(PIECE_BYTES) {
        let read = |file: &File| {
            let mut piece = vec![0; (bytes - offset).min(PIECE_BYTES as u64) as usize];
            file.read_exact_at(&mut piece, offset).map(|()| piece)
        };
        if read(&old)? != read(new)? {
            return Ok(Present::OtherContent);
        }
    }
    let is_equal = before.mode() == after.mode() && before.modified()? == after.modified()?;
    Ok(if is_equal { Present::Equal } else { Present::OtherAttributes })
}

/// Creates a name with `create`, and replaces an existing file or link.
fn link(parent: &File, name: &OsStr, create: impl Fn(&OsStr) -> io::Result<()>) -> io::Result<()> {
    match create(name) {
        Err(error) if error.kind() == ErrorKind::AlreadyExists => replace(parent, name, create),
        created => created,
    }
}

fn replace(parent: &File, name: &OsStr, create: impl FnOnce(&OsStr) -> io::Result<()>) -> io::Result<()> {
    let temporary = OsString::from(format!(".orc-{}", crate::random_name()));
    let replaced = create(&temporary).and_then(|()| Ok(renameat(parent, &temporary, parent, name)?));
    if replaced.is_err() {
        unlinkat(parent, &temporary, AtFlags::empty()).ok();
    }
    replaced
        .map_err(|error| if error.kind() == ErrorKind::IsADirectory { folder_in_the_way() } else { error })
}
