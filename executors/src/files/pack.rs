//! Finds the files that match a list of patterns and writes them as a tar stream.

use std::ffi::OsStr;
use std::fs::File;
use std::io::{self, Read, Write};
use std::os::unix::ffi::OsStrExt;
use std::path::{Path, PathBuf};

use rustix::fs::{AtFlags, Dir, FileType, Mode, OFlags, Stat, openat, readlinkat, statat};
use rustix::io::Errno;
use tar::{Builder, EntryType, Header};

use super::{about, check_limits, open_folder, patterns::Patterns};

/// The files in a folder that match a list of patterns. A matching folder is selected with its content.
pub(crate) struct Selection {
    folder: File,
    patterns: Patterns,
}

/// The content of a selection.
#[derive(Debug, Default)]
pub(crate) struct Survey {
    pub(crate) entries: u64,
    pub(crate) bytes: u64,
    /// Whether any entry is a file or a link.
    pub(crate) has_files: bool,
    /// The patterns that match nothing, each with the symbolic link that it would have to pass.
    pub(crate) unmatched: Vec<(String, Option<PathBuf>)>,
}

struct Found<'a> {
    parent: &'a File,
    name: &'a OsStr,
    path: &'a Path,
    kind: EntryType,
    stat: Stat,
}

struct Walk<'a> {
    patterns: &'a Patterns,
    is_cancelled: &'a dyn Fn() -> bool,
    visit: &'a mut dyn FnMut(&Found<'_>) -> io::Result<()>,
    entries: u64,
}

impl Selection {
    pub(crate) fn new(folder: File, patterns: &[String]) -> io::Result<Self> {
        Ok(Self { folder, patterns: Patterns::new(patterns)? })
    }

    pub(super) fn measure(&self, is_cancelled: &dyn Fn() -> bool) -> io::Result<Survey> {
        let (mut survey, mut unmatched) = (Survey::default(), Vec::from_iter(&self.patterns.included));
        self.walk(is_cancelled, &mut |found| {
            survey.entries += 1;
            survey.bytes += found.bytes();
            survey.has_files |= !found.kind.is_dir();
            unmatched.retain(|pattern| !pattern.matches(found.path));
            Ok(())
        })?;
        survey.unmatched = unmatched
            .iter()
            .map(|pattern| (pattern.text.clone(), self.first_link(&pattern.prefix)))
            .collect();
        Ok(survey)
    }

    fn first_link(&self, path: &Path) -> Option<PathBuf> {
        let mut prefix = PathBuf::new();
        path.iter().find_map(|name| {
            prefix.push(name);
            readlinkat(&self.folder, &prefix, Vec::new()).is_ok().then(|| prefix.clone())
        })
    }

    pub(super) fn pack(&self, output: impl Write, is_cancelled: &dyn Fn() -> bool) -> io::Result<()> {
        let mut archive = Builder::new(output);
        self.walk(is_cancelled, &mut |found| append(&mut archive, found))?;
        archive.into_inner()?.flush()
    }

    fn walk(
        &self,
        is_cancelled: &dyn Fn() -> bool,
        visit: &mut dyn FnMut(&Found<'_>) -> io::Result<()>,
    ) -> io::Result<()> {
        let mut walk = Walk { patterns: &self.patterns, is_cancelled, visit, entries: 0 };
        walk.folder(&self.folder, Path::new(""), false)
    }
}

impl Walk<'_> {
    fn folder(&mut self, parent: &File, parent_path: &Path, is_selected: bool) -> io::Result<()> {
        for entry in Dir::read_from(parent)? {
            if (self.is_cancelled)() {
                return Err(io::ErrorKind::BrokenPipe.into());
            }
            let entry = entry?;
            let name = OsStr::from_bytes(entry.file_name().to_bytes());
            let path = &parent_path.join(name);
            if name == "." || name == ".." || self.patterns.excludes(path) {
                continue;
            }
            let is_selected = is_selected || self.patterns.includes(path);
            if !is_selected && !self.patterns.may_match_inside(path) {
                continue;
            }
            let Some((kind, stat)) = inspect(parent, name).map_err(about(path))? else { continue };
            if is_selected {
                let found = Found { parent, name, path, kind, stat };
                self.entries += 1;
                (self.visit)(&found).map_err(about(path))?;
            }
            check_limits(self.entries, path.iter().count())?;
            if kind.is_dir() {
                self.folder(&open_folder(parent, name, false).map_err(about(path))?, path, is_selected)?;
            }
        }
        Ok(())
    }
}

/// Returns `None` for sockets, pipes and devices, and for a file that has just been removed.
fn inspect(parent: &File, name: &OsStr) -> io::Result<Option<(EntryType, Stat)>> {
    let stat = match statat(parent, name, AtFlags::SYMLINK_NOFOLLOW) {
        Err(Errno::NOENT) => return Ok(None),
        stat => stat?,
    };
    Ok(match FileType::from_raw_mode(stat.st_mode) {
        FileType::RegularFile => Some((EntryType::Regular, stat)),
        FileType::Directory => Some((EntryType::Directory, stat)),
        FileType::Symlink => Some((EntryType::Symlink, stat)),
        _ => None,
    })
}

impl Found<'_> {
    fn bytes(&self) -> u64 {
        if self.kind.is_file() { self.stat.st_size.unsigned_abs() } else { 0 }
    }
}

fn append(archive: &mut Builder<impl Write>, found: &Found<'_>) -> io::Result<()> {
    // A plain header has whole seconds, but build tools compare the times of files more finely.
    if found.kind.is_file() && found.stat.st_mtime_nsec != 0 {
        let time = format!("{}.{:09}", found.stat.st_mtime, found.stat.st_mtime_nsec);
        archive.append_pax_extensions([("mtime", time.as_bytes())])?;
    }
    let mut header = Header::new_gnu();
    header.set_entry_type(found.kind);
    header.set_mode(found.stat.st_mode & 0o777);
    header.set_mtime(found.stat.st_mtime.try_into().unwrap_or(0));
    header.set_uid(0);
    header.set_gid(0);
    header.set_size(found.bytes());
    if found.kind.is_symlink() {
        let target = readlinkat(found.parent, found.name, Vec::new())?;
        set_name(archive, EntryType::GNULongLink, &mut header.as_old_mut().linkname, target.as_bytes())?;
    }
    set_name(
        archive,
        EntryType::GNULongName,
        &mut header.as_old_mut().name,
        found.path.as_os_str().as_bytes(),
    )?;
    header.set_cksum();
    if !found.kind.is_file() {
        return archive.append(&header, io::empty());
    }
    let flags = OFlags::NOFOLLOW | OFlags::NONBLOCK | OFlags::CLOEXEC;
    let mut content = File::from(openat(found.parent, found.name, flags, Mode::empty())?).take(found.bytes());
    archive.append(&header, &mut content)?;
    if content.limit() > 0 {
        return Err(io::Error::other("the file became shorter while it was being read"));
    }
    Ok(())
}

/// Fills a name field of a header. A longer name goes into an extra entry before that header. The builder's
/// own methods normalize link targets, and refuse some names that are not UTF-8.
fn set_name(
    archive: &mut Builder<impl Write>,
    kind: EntryType,
    field: &mut [u8],
    name: &[u8],
) -> io::Result<()> {
    const LONG_NAME: &[u8] = b"././@LongLink";
    let length = name.len().min(field.len());
    field[..length].copy_from_slice(&name[..length]);
    if length == name.len() {
        return Ok(());
    }
    let mut header = Header::new_gnu();
    header.as_old_mut().name[..LONG_NAME.len()].copy_from_slice(LONG_NAME);
    header.set_entry_type(kind);
    header.set_size(name.len() as u64 + 1);
    header.set_cksum();
    archive.append(&header, name.chain(&[0][..]))
}
