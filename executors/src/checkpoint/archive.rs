//! The format of a folder's checkpoint. A base has all entries, and a file of changes has those that differ
//! from the base. Both begin with sections, each with its length in front, and end with a tar archive.

use std::collections::{BTreeSet, HashSet};
use std::ffi::OsStr;
use std::fs::{self, File};
use std::io::{self, BufWriter, ErrorKind, Read, Write};
use std::os::unix::ffi::OsStrExt;
use std::path::{Path, PathBuf};

use tempfile::NamedTempFile;

use super::{IDENTITY, NOTES, StoredFolder, commit::STAMPS};
use crate::checkout::git::entries;
use crate::files::{Listing, empty_folder, folder_and_name, invalid, remove_tree, unpack_exactly};

const FORMAT: &[u8] = b"orc folder 1";
/// The private file with the stamp and the path of each entry of the stored base.
pub(super) const BASE_LIST: &str = "checkpoint-base";
/// The private files that move with a folder. The last one marks a complete folder.
const CARRIED: [&str; 4] = [crate::checkout::LIST, crate::exports::FILE, crate::change::STARTS, IDENTITY];
pub(super) const STAMP_DIGITS: usize = 16;
/// Each checkpoint reads all changes again. Beyond this size and a quarter of the folder, it makes a new base.
const CHANGES_BYTES_MIN: u64 = 8 << 20;
const SECTION_BYTES_MAX: u64 = 1 << 30;

pub(super) struct Packed {
    pub(super) file: NamedTempFile,
    /// The content of [`BASE_LIST`], if the file is a new base.
    pub(super) base_list: Option<Vec<u8>>,
}

/// Packs a folder for a cluster without chains.
pub(super) fn pack(
    folder: &StoredFolder,
    may_rebase: bool,
    is_cancelled: &dyn Fn() -> bool,
) -> io::Result<Packed> {
    let base = read_optional(&folder.private.join(BASE_LIST))?;
    let selected = Selected::new(folder, list(folder, is_cancelled)?, base.as_deref(), may_rebase)?;
    let file = NamedTempFile::new_in(&folder.private)?;
    selected.write(folder, BufWriter::new(file.as_file()), is_cancelled)?;
    Ok(Packed { file, base_list: selected.base_list })
}

pub(super) fn list(folder: &StoredFolder, is_cancelled: &dyn Fn() -> bool) -> io::Result<Listing> {
    Listing::of(open_root(folder)?, &["*"], is_cancelled)
}

/// The entries of a new base, or those that differ from the stored one.
pub(super) struct Selected {
    pub(super) listing: Listing,
    outdated: Vec<u8>,
    /// Set for a new base.
    pub(super) base_list: Option<Vec<u8>>,
}

impl Selected {
    pub(super) fn new(
        folder: &StoredFolder,
        mut listing: Listing,
        base: Option<&[u8]>,
        may_rebase: bool,
    ) -> io::Result<Self> {
        let bytes = listing.bytes();
        check_size("folder", bytes, folder.bytes_max)?;
        let list = Vec::from_iter(listing.entries.iter().map(|(path, entry)| record(entry.stamp, path)));
        let mut outdated: HashSet<&[u8]> = entries(base.unwrap_or_default()).collect();
        let changed =
            listing.entries.values().zip(&list).filter(|(_, record)| !outdated.contains(record.as_slice()));
        let changed_bytes: u64 = changed.map(|(entry, _)| entry.bytes).sum();
        if base.is_none() || (may_rebase && changed_bytes > CHANGES_BYTES_MIN.max(bytes / 4)) {
            return Ok(Self { listing, outdated: Vec::new(), base_list: Some(list.join(&0_u8)) });
        }
        listing.entries.retain(|path, entry| !outdated.remove(record(entry.stamp, path).as_slice()));
        // In a fixed order, a link repeats few of these paths.
        let outdated =
            BTreeSet::from_iter(outdated.into_iter().filter_map(|record| record.get(STAMP_DIGITS..)));
        Ok(Self { listing, outdated: Vec::from_iter(outdated).join(&0_u8), base_list: None })
    }

    pub(super) fn write(
        &self,
        folder: &StoredFolder,
        mut output: impl Write,
        is_cancelled: &dyn Fn() -> bool,
    ) -> io::Result<()> {
        for section in [FORMAT, folder.root.as_os_str().as_bytes(), self.outdated.as_slice()] {
            write_section(&mut output, section)?;
        }
        for name in CARRIED {
            // The first byte tells an empty file from a missing one.
            let content =
                read_optional(&folder.private.join(name))?.map(|content| [vec![1], content].concat());
            write_section(&mut output, &content.unwrap_or_default())?;
        }
        self.listing.pack(output, is_cancelled)
    }
}

pub(super) fn record(stamp: u64, path: &Path) -> Vec<u8> {
    [format!("{stamp:016x}").as_bytes(), path.as_os_str().as_bytes()].concat()
}

pub(super) fn as_path(bytes: &[u8]) -> &Path {
    Path::new(OsStr::from_bytes(bytes))
}

/// Replaces the content of the folder. `fill` puts the files that neither part has into the empty folder.
/// `finish` runs when all files are there. If it fails, the folder does not count as complete.
pub(super) fn unpack<R: Read>(
    folder: &StoredFolder,
    mut base: R,
    mut changes: Option<R>,
    fill: impl FnOnce() -> io::Result<()>,
    finish: impl FnOnce() -> io::Result<()>,
) -> io::Result<()> {
    let first = Head::read(&mut base)?;
    let head = changes.as_mut().map_or(Ok(first), Head::read)?;
    for name in CARRIED.into_iter().rev().chain([BASE_LIST, NOTES, STAMPS]) {
        remove(&folder.private.join(name))?;
    }
    empty_folder(&folder.root)?;
    fill()?;
    let outdated: HashSet<&[u8]> = entries(&head.outdated).collect();
    unpack_exactly(base, open_root(folder)?, &|path| outdated.contains(path.as_os_str().as_bytes()))?;
    if let Some(changes) = changes {
        unpack_exactly(changes, open_root(folder)?, &|_| false)?;
    }
    finish()?;
    for (name, section) in CARRIED.into_iter().zip(&head.carried) {
        let Some(content) = section.get(1..) else { continue };
        let content = match name {
            crate::exports::FILE => crate::exports::moved(content, &head.root, &folder.root)?,
            _ => content.to_vec(),
        };
        write_whole(&folder.private.join(name), &content)?;
    }
    Ok(())
}

struct Head {
    root: PathBuf,
    /// The paths of the base that have changed or are gone.
    outdated: Vec<u8>,
    carried: Vec<Vec<u8>>,
}

impl Head {
    fn read(input: &mut impl Read) -> io::Result<Self> {
        if read_section(input)? != FORMAT {
            return Err(unknown_format());
        }
        Ok(Self {
            root: OsStr::from_bytes(&read_section(input)?).into(),
            outdated: read_section(input)?,
            carried: CARRIED.iter().map(|_| read_section(input)).collect::<io::Result<_>>()?,
        })
    }
}

pub(super) fn unknown_format() -> io::Error {
    invalid("the checkpoint has an unknown format: upgrade the worker")
}

/// A step may have replaced its temporary folder with a link.
pub(super) fn open_root(folder: &StoredFolder) -> io::Result<File> {
    let (parent, name) = folder_and_name(&folder.root)?;
    crate::files::open_inside(parent, Path::new(name), false)
}

pub(crate) fn check_size(what: &str, bytes: u64, bytes_max: u64) -> io::Result<()> {
    if bytes <= bytes_max {
        return Ok(());
    }
    let (has, limit) = (bytes.div_ceil(1 << 20), bytes_max >> 20);
    Err(invalid(format!(
        "the {what} has {has} MiB, but the limit is {limit} MiB: raise `orc worker --checkpoint-mib`"
    )))
}

pub(crate) fn write_section(output: &mut impl Write, content: &[u8]) -> io::Result<()> {
    output.write_all(&(content.len() as u64).to_be_bytes())?;
    output.write_all(content)
}

pub(crate) fn read_section(input: &mut impl Read) -> io::Result<Vec<u8>> {
    let (length, mut content) = (read_number(input)?, Vec::new());
    input.take(length.min(SECTION_BYTES_MAX)).read_to_end(&mut content)?;
    if content.len() as u64 == length { Ok(content) } else { Err(ErrorKind::UnexpectedEof.into()) }
}

pub(super) fn read_number(input: &mut impl Read) -> io::Result<u64> {
    let mut number = [0; 8];
    input.read_exact(&mut number).map(|()| u64::from_be_bytes(number))
}

pub(crate) fn read_optional(path: &Path) -> io::Result<Option<Vec<u8>>> {
    match fs::read(path) {
        Err(error) if error.kind() == ErrorKind::NotFound => Ok(None),
        content => content.map(Some),
    }
}

/// Replaces a file in one step.
pub(crate) fn write_whole(path: &Path, content: &[u8]) -> io::Result<()> {
    let draft = path.with_extension(crate::random_name());
    fs::write(&draft, content).and_then(|()| fs::rename(draft, path))
}

pub(super) fn remove(path: &Path) -> io::Result<()> {
    fs::remove_file(path).or_else(|_| remove_tree(path))
}
