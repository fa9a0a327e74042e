//! Finds the files that match a list of patterns and writes them as a tar stream.

use std::collections::{BTreeMap, BTreeSet, HashMap};
use std::ffi::OsStr;
use std::fs::File;
use std::io::{self, BufReader, Read, Write};
use std::os::unix::ffi::OsStrExt;
use std::path::{Path, PathBuf};

use rustix::fs::{AtFlags, Dir, DirEntry, FileType, Stat, fstat, readlinkat, statat};
use rustix::io::Errno;
use sha2::{Digest, Sha256};
use tar::{Builder, EntryType, Header};

use super::{
    PIECE_BYTES, PathSample, Sources, about, check_limits, invalid, links, open_below, open_file,
    open_folder,
    patterns::Patterns,
    times::{FileTimes, move_time},
};

/// The number of names of one folder that are sorted together, and of files whose further hard links are recognized.
const NAMES_IN_MEMORY_MAX: usize = 100_000;

/// The files in a folder that match a list of patterns. A matching folder is selected with its content.
pub(crate) struct Selection {
    folder: File,
    patterns: Patterns,
    /// The path at which scripts see the folder. Links are followed only if it is set.
    seen_at: Option<PathBuf>,
    excluded: Sources,
    keeps_hard_links: bool,
    enters_matches: bool,
    has_special_files: bool,
    times: Option<FileTimes>,
}

/// The content of a selection.
#[derive(Debug, Default)]
pub(crate) struct Survey {
    pub(crate) entries: u64,
    pub(crate) bytes: u64,
    /// Whether any entry is a file or a link.
    pub(crate) has_files: bool,
    pub(crate) has_hard_links: bool,
    /// The patterns that match nothing, each with the symbolic link that it would have to pass.
    pub(crate) unmatched: Vec<(String, Option<PathBuf>)>,
    /// The links whose target is not selected.
    pub(crate) dangling: PathSample,
    /// The folders that could not be searched for matches.
    pub(crate) unreadable: PathSample,
}

impl Survey {
    /// `name` says what is stored, such as `artifact dist`.
    pub(crate) fn warnings(&self, name: &str) -> Vec<String> {
        let unmatched = self.unmatched.iter().filter_map(|(pattern, link)| {
            let warning = format!("nothing matches `{pattern}` for the {name}");
            let Some(link) = link else { return self.has_files.then_some(warning) };
            Some(format!(
                "{warning}: the link {} is not followed. Copy its files with `cp -RL`",
                link.display()
            ))
        });
        let dangling = self.dangling.text().map(|links| {
            format!(
                "the {name} has links without their targets: {links}. Add the targets to its paths, or copy \
                 the files with `cp -RL`"
            )
        });
        let unreadable =
            self.unreadable.text().map(|folders| format!("the {name} skips unreadable folders: {folders}"));
        unmatched.chain(dangling).chain(unreadable).collect()
    }
}

pub(crate) struct Found<'a> {
    pub(crate) parent: &'a File,
    pub(crate) name: &'a OsStr,
    pub(crate) path: &'a Path,
    pub(crate) kind: EntryType,
    pub(crate) stat: Stat,
}

/// The first path of each file that has several. Beside the inode, the key has the time of the last change,
/// because a new file may get the inode of a removed one.
#[derive(Default)]
pub(super) struct FirstPaths(HashMap<[i128; 5], PathBuf>);

impl FirstPaths {
    pub(super) fn before(&mut self, found: &Found<'_>) -> Option<PathBuf> {
        let stat = &found.stat;
        if !found.kind.is_file() || stat.st_nlink < 2 {
            return None;
        }
        let key: [i128; 5] = [
            stat.st_dev.into(),
            stat.st_ino.into(),
            stat.st_size.into(),
            stat.st_ctime.into(),
            stat.st_ctime_nsec.into(),
        ];
        let first = self.0.get(&key).cloned();
        if first.is_none() && self.0.len() < NAMES_IN_MEMORY_MAX {
            self.0.insert(key, found.path.to_owned());
        }
        first
    }
}

struct Walk<'a> {
    selection: &'a Selection,
    is_cancelled: &'a dyn Fn() -> bool,
    visit: &'a mut dyn FnMut(&Found<'_>) -> io::Result<()>,
    entries: u64,
    /// The folders that could not be searched.
    unreadable: PathSample,
}

impl Selection {
    pub(crate) fn new(folder: File, patterns: &[String]) -> io::Result<Self> {
        Ok(Self {
            folder,
            patterns: Patterns::new(patterns)?,
            seen_at: None,
            excluded: Sources::default(),
            keeps_hard_links: false,
            enters_matches: true,
            has_special_files: false,
            times: None,
        })
    }

    /// Follows each link that a pattern names as a folder, if its target is inside the selection's folder.
    pub(crate) fn following_links(self, seen_at: PathBuf) -> Self {
        Self { seen_at: Some(seen_at), ..self }
    }

    pub(crate) fn without(self, excluded: Sources) -> Self {
        Self { excluded, ..self }
    }

    /// By default, each hard link becomes a copy, because programs of release 0.2.0 cannot unpack one.
    pub(crate) fn keeping_hard_links(self, keeps_hard_links: bool) -> Self {
        Self { keeps_hard_links, ..self }
    }

    /// With `times`, packing puts the modification times there instead of into the archive.
    pub(crate) fn moving_times_to(self, times: Option<FileTimes>) -> Self {
        Self { times, ..self }
    }

    /// Also selects named pipes and devices, which cannot be packed.
    pub(super) fn with_special_files(self) -> Self {
        Self { has_special_files: true, ..self }
    }

    pub(super) fn measure(&self, is_cancelled: &dyn Fn() -> bool) -> io::Result<Survey> {
        let (mut survey, mut unmatched) = (Survey::default(), Vec::from_iter(&self.patterns.included));
        let (user, mut first_paths) = (rustix::process::geteuid().as_raw(), FirstPaths::default());
        let unreadable = self.walk(is_cancelled, &mut |found| {
            if found.kind.is_file() && (found.stat.st_uid != user || found.stat.st_mode & 0o400 == 0) {
                // During the upload, this error would look like a passing fault.
                open_file(found.parent, found.name)?;
            } else if found.kind.is_symlink() && self.seen_at.is_some() && !self.has_target_of(found) {
                survey.dangling.add(found.path);
            }
            survey.entries += 1;
            if self.keeps_hard_links && first_paths.before(found).is_some() {
                survey.has_hard_links = true;
            } else {
                survey.bytes = survey.bytes.saturating_add(found.bytes());
            }
            survey.has_files |= !found.kind.is_dir();
            unmatched.retain(|pattern| !pattern.matches(found.path));
            Ok(())
        })?;
        survey.unmatched = unmatched
            .iter()
            .map(|pattern| (pattern.text.clone(), self.first_link(&pattern.prefix)))
            .collect();
        Ok(Survey { unreadable, ..survey })
    }

    /// Fails if a pattern matches nothing, because a misspelled name would give a key that never changes.
    pub(super) fn hash(&self, is_cancelled: &dyn Fn() -> bool) -> io::Result<[u8; 32]> {
        if let Some((pattern, _)) = self.measure(is_cancelled)?.unmatched.first() {
            return Err(invalid(format!("no file matches `{pattern}` in `keyFiles`")));
        }
        let mut files = BTreeMap::new();
        self.walk(is_cancelled, &mut |found| {
            if !found.kind.is_dir() {
                let mut content = digest_io::IoWrapper(Sha256::new());
                io::copy(&mut self.open_target(found.path)?, &mut content)?;
                files.insert(found.path.to_owned(), content.0.finalize());
            }
            Ok(())
        })?;
        let mut hash = Sha256::new();
        for (path, content) in files {
            hash.update(Sha256::digest(path.as_os_str().as_bytes()));
            hash.update(content);
        }
        Ok(hash.finalize().into())
    }

    /// The links that the patterns name or pass, as opposed to those inside a selected folder. Each comes with its
    /// absolute target for a script that sees the folder at `seen_at`. No link is followed.
    pub(crate) fn named_links(
        self,
        seen_at: &Path,
        is_cancelled: &dyn Fn() -> bool,
    ) -> io::Result<Vec<(PathBuf, PathBuf)>> {
        let named = Self { patterns: self.patterns.without_contents()?, enters_matches: false, ..self };
        let passed = named.patterns.included.iter().filter_map(|pattern| named.first_link(&pattern.prefix));
        let mut paths = BTreeSet::from_iter(passed);
        named.walk(is_cancelled, &mut |found| {
            paths.extend(found.kind.is_symlink().then(|| found.path.to_owned()));
            Ok(())
        })?;
        let with_target = |link: PathBuf| {
            let (parent, name) = super::folder_and_name(&link).ok()?;
            let folder = open_below(named.folder.try_clone().ok()?, parent, false).ok()?;
            let target = seen_at.join(parent).join(links::target(&folder, Path::new(name))?);
            let normal = target.strip_prefix("/").ok().and_then(links::normalize);
            Some((link, normal.map_or(target, |normal| Path::new("/").join(normal))))
        };
        Ok(paths.into_iter().filter_map(with_target).collect())
    }

    /// Leaves the selected folders empty.
    pub(crate) fn remove_files(&self, is_cancelled: &dyn Fn() -> bool) -> io::Result<()> {
        let mut remove = |found: &Found<'_>| match found.kind.is_dir() {
            true => Ok(()),
            false => Ok(rustix::fs::unlinkat(found.parent, found.name, AtFlags::empty())?),
        };
        self.walk(is_cancelled, &mut remove).map(drop)
    }

    /// Opens each selected file in turn.
    pub(crate) fn for_each_file(
        &self,
        is_cancelled: &dyn Fn() -> bool,
        mut visit: impl FnMut(&Path, io::Result<File>),
    ) -> io::Result<()> {
        self.walk(is_cancelled, &mut |found| {
            if !found.kind.is_dir() {
                visit(found.path, self.open_target(found.path));
            }
            Ok(())
        })
        .map(drop)
    }

    /// Opens a regular file, or the one that a link points to.
    fn open_target(&self, path: &Path) -> io::Result<File> {
        let no_file = || invalid("the link does not point to a file inside the folder");
        let target = self.resolve(path).ok_or_else(no_file)?;
        let (parent, name) = target.parent().zip(target.file_name()).ok_or_else(no_file)?;
        let file = open_file(&open_below(self.folder.try_clone()?, parent, false)?, name)?;
        if file.metadata()?.is_file() { Ok(file) } else { Err(no_file()) }
    }

    fn has_target_of(&self, link: &Found<'_>) -> bool {
        let target = links::target(link.parent, Path::new(link.name));
        let target = target.and_then(|target| links::normalize(&link.path.parent()?.join(target)));
        target.is_some_and(|target| {
            self.patterns.reaches(&target) && statat(link.parent, link.name, AtFlags::empty()).is_ok()
        })
    }

    fn resolve(&self, link: &Path) -> Option<PathBuf> {
        links::resolve(&self.folder, self.seen_at.as_ref()?, link)
    }

    /// Opens the folder behind a link, if the link is to be followed.
    fn follow(&self, link: &Path) -> Option<File> {
        let target = self.patterns.names_folder(link).then(|| self.resolve(link))??;
        open_below(self.folder.try_clone().ok()?, &target, false).ok()
    }

    fn first_link(&self, path: &Path) -> Option<PathBuf> {
        let mut prefix = PathBuf::new();
        path.iter().find_map(|name| {
            prefix.push(name);
            (links::target(&self.folder, &prefix).is_some() && self.follow(&prefix).is_none())
                .then(|| prefix.clone())
        })
    }

    pub(super) fn pack(&self, output: impl Write, is_cancelled: &dyn Fn() -> bool) -> io::Result<()> {
        let (mut archive, mut first_paths) = (Builder::new(output), FirstPaths::default());
        let mut list = Vec::new();
        self.walk(is_cancelled, &mut |found| {
            let mut stat = found.stat;
            if self.times.is_some() {
                move_time(&mut stat, &mut list);
            }
            if self.keeps_hard_links
                && let Some(first) = first_paths.before(found)
            {
                return append_hard_link(&mut archive, &Found { stat, ..*found }, &first);
            }
            append(&mut archive, &Found { stat, ..*found })
        })?;
        archive.into_inner()?.flush()?;
        if let Some(times) = &self.times {
            *times.list() = list;
        }
        Ok(())
    }

    /// Returns the folders that could not be searched.
    pub(super) fn walk(
        &self,
        is_cancelled: &dyn Fn() -> bool,
        visit: &mut dyn FnMut(&Found<'_>) -> io::Result<()>,
    ) -> io::Result<PathSample> {
        let mut walk =
            Walk { selection: self, is_cancelled, visit, entries: 0, unreadable: PathSample::default() };
        walk.folder(&self.folder, Dir::read_from(&self.folder)?, Path::new(""), false)?;
        Ok(walk.unreadable)
    }
}

impl Walk<'_> {
    fn folder(&mut self, parent: &File, list: Dir, parent_path: &Path, is_whole: bool) -> io::Result<()> {
        let patterns = &self.selection.patterns;
        for entry in sorted(list) {
            if (self.is_cancelled)() {
                return Err(io::ErrorKind::BrokenPipe.into());
            }
            let entry = entry?;
            let name = OsStr::from_bytes(entry.file_name().to_bytes());
            let path = &parent_path.join(name);
            if name == "."
                || name == ".."
                || patterns.excludes(path)
                || self.selection.excluded.contains(path)
            {
                continue;
            }
            let is_selected = is_whole || patterns.includes(path);
            if !is_selected && !patterns.may_match_inside(path) {
                continue;
            }
            let Some((mut kind, mut stat)) = inspect(parent, name).map_err(about(path))? else { continue };
            if is_special(kind) && !self.selection.has_special_files {
                continue;
            }
            let followed = if kind.is_symlink() && !is_whole { self.selection.follow(path) } else { None };
            if let Some(folder) = &followed {
                (kind, stat) = (EntryType::Directory, fstat(folder)?);
            }
            if is_selected {
                let found = Found { parent, name, path, kind, stat };
                self.entries += 1;
                (self.visit)(&found).map_err(about(path))?;
            }
            check_limits(self.entries, path.iter().count())?;
            if kind.is_dir() && (!is_selected || self.selection.enters_matches) {
                let opened = followed.map_or_else(|| open_folder(parent, name, false), Ok);
                // Opening `.` also needs the permission to enter the folder.
                match opened.and_then(|folder| Ok((open_folder(&folder, OsStr::new("."), false)?, folder))) {
                    Err(error)
                        if error.kind() == io::ErrorKind::PermissionDenied
                            && !is_selected
                            && !patterns.names_folder(path) =>
                    {
                        self.unreadable.add(path);
                    }
                    // The folder has just been removed.
                    Err(error) if error.kind() == io::ErrorKind::NotFound && !is_selected => {}
                    opened => {
                        let (list, folder) = opened.map_err(about(path))?;
                        self.folder(&folder, Dir::new(list)?, path, is_selected)?;
                    }
                }
            }
        }
        Ok(())
    }
}

/// In the order of their names, equal files give equal archives on all file systems.
fn sorted(mut list: Dir) -> impl Iterator<Item = Result<DirEntry, Errno>> {
    let mut first = Vec::from_iter(list.by_ref().take(NAMES_IN_MEMORY_MAX));
    first.sort_unstable_by(|a, b| {
        a.as_ref().ok().map(DirEntry::file_name).cmp(&b.as_ref().ok().map(DirEntry::file_name))
    });
    let rest = (first.len() == NAMES_IN_MEMORY_MAX).then_some(list);
    first.into_iter().chain(rest.into_iter().flatten())
}

/// Returns `None` for a socket, which is useless without its process, and for a file that has just been removed.
pub(super) fn inspect(parent: &File, name: &OsStr) -> io::Result<Option<(EntryType, Stat)>> {
    let stat = match statat(parent, name, AtFlags::SYMLINK_NOFOLLOW) {
        Err(Errno::NOENT) => return Ok(None),
        stat => stat?,
    };
    Ok(match FileType::from_raw_mode(stat.st_mode) {
        FileType::RegularFile => Some((EntryType::Regular, stat)),
        FileType::Directory => Some((EntryType::Directory, stat)),
        FileType::Symlink => Some((EntryType::Symlink, stat)),
        FileType::Fifo => Some((EntryType::Fifo, stat)),
        FileType::CharacterDevice => Some((EntryType::Char, stat)),
        FileType::BlockDevice => Some((EntryType::Block, stat)),
        _ => None,
    })
}

pub(super) fn is_special(kind: EntryType) -> bool {
    matches!(kind, EntryType::Fifo | EntryType::Char | EntryType::Block)
}

impl Found<'_> {
    pub(super) fn bytes(&self) -> u64 {
        if self.kind.is_file() { self.stat.st_size.unsigned_abs() } else { 0 }
    }
}

pub(super) fn append(archive: &mut Builder<impl Write>, found: &Found<'_>) -> io::Result<()> {
    let target =
        found.kind.is_symlink().then(|| readlinkat(found.parent, found.name, Vec::new())).transpose()?;
    let header = header_of(archive, found, target.unwrap_or_default().as_bytes())?;
    if !found.kind.is_file() {
        return archive.append(&header, io::empty());
    }
    let mut content = open_file(found.parent, found.name)?.take(found.bytes());
    let capacity = found.bytes().min(PIECE_BYTES as u64) as usize;
    archive.append(&header, BufReader::with_capacity(capacity, &mut content))?;
    if content.limit() > 0 {
        return Err(io::Error::other("the file became shorter while it was being read"));
    }
    Ok(())
}

pub(super) fn append_hard_link(
    archive: &mut Builder<impl Write>,
    found: &Found<'_>,
    first: &Path,
) -> io::Result<()> {
    let link = Found { kind: EntryType::Link, ..*found };
    let header = header_of(archive, &link, first.as_os_str().as_bytes())?;
    archive.append(&header, io::empty())
}

/// Extends the next entry. A plain header has whole seconds, but build tools compare times more finely.
pub(super) fn append_exact_time(archive: &mut Builder<impl Write>, stat: &Stat) -> io::Result<()> {
    if stat.st_mtime_nsec == 0 {
        return Ok(());
    }
    let time = format!("{}.{:09}", stat.st_mtime, stat.st_mtime_nsec);
    archive.append_pax_extensions([("mtime", time.as_bytes())])
}

/// Also appends the entries that extend the header. `target` is empty unless the entry is a link.
fn header_of(archive: &mut Builder<impl Write>, found: &Found<'_>, target: &[u8]) -> io::Result<Header> {
    if found.kind.is_file() {
        append_exact_time(archive, &found.stat)?;
    }
    let mut header = Header::new_gnu();
    header.set_entry_type(found.kind);
    header.set_mode(found.stat.st_mode & 0o777);
    header.set_mtime(found.stat.st_mtime.try_into().unwrap_or(0));
    header.set_uid(0);
    header.set_gid(0);
    header.set_size(found.bytes());
    set_name(archive, EntryType::GNULongLink, &mut header.as_old_mut().linkname, target)?;
    set_name(
        archive,
        EntryType::GNULongName,
        &mut header.as_old_mut().name,
        found.path.as_os_str().as_bytes(),
    )?;
    header.set_cksum();
    Ok(header)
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
