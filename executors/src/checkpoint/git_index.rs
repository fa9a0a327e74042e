//! Lets the git indexes of a restored job say the same about its files as before.
//!
//! An entry of an index begins with the status of its file. No restore can keep the inode and the change time in it, so
//! commands such as `git diff-index` and `git apply --index` would take every file for modified.
//!
//! A seal therefore notes each file whose status is in an index. A restore replaces the fields that matched with their
//! new values, and leaves the others. The status has the same bytes in all versions and kinds of indexes, and identifies
//! its file in any work tree. Git could not do this without the job's filters, which are commands that a step has left.

use std::collections::{HashMap, HashSet};
use std::fs::File;
use std::io::{self, Read, Write};
use std::os::unix::ffi::OsStrExt;
use std::path::Path;
use std::time::{SystemTime, UNIX_EPOCH};

use aws_lc_rs::digest::{SHA1_FOR_LEGACY_USE_ONLY, SHA256, digest};
use rustix::fs::{AtFlags, Mode, OFlags, Stat, openat, renameat, statat};

use super::archive::{as_path, read_section, write_section};
use super::attributes::keeping_mode_and_time;
use crate::checkout::git::entries;
use crate::files::{Listing, about, folder_and_name, invalid, open_below, open_file};

const SIGNATURE: &[u8] = b"DIRC";
/// A split index keeps entries in a file whose name is this prefix and its checksum.
const SHARED_PREFIX: &str = "sharedindex.";
/// The extension that names that file. The checksum follows after four bytes of length.
const LINK: &[u8] = b"link";
/// Those of SHA-1 and SHA-256. No index is shorter than the second.
const CHECKSUM_LENGTHS: [usize; 2] = [20, 32];
const INDEX_BYTES_MAX: u64 = 256 << 20;
const TRACKED_MAX: usize = 4_000_000;

/// The big-endian fields: two for each of the change and modification times, device, inode, mode, user, group and size.
type Status = [[u8; 4]; 10];
const MODIFIED: usize = 2;
const INODE: usize = 5;
const MODE: usize = 6;
const SIZE: usize = 9;
/// Those of a file, a program and a symbolic link.
const MODES: [u32; 3] = [0o100_644, 0o100_755, 0o120_000];

/// The fields by which an entry and its file are matched.
type Key = [[u8; 4]; 3];
/// The status of each file before and after the restore.
type Moves = HashMap<Key, (Status, Status)>;

/// What a seal says about one folder of its job.
#[derive(Default)]
pub(super) struct Notes {
    /// The paths of its indexes, each followed by a zero byte.
    pub(super) indexes: Vec<u8>,
    /// A section for each file that an index of any folder knows: whether the seal packs it, its status, and its path.
    pub(super) tracked: Vec<u8>,
}

/// Whether a seal must store this file itself, although a cache has it.
pub(super) fn is_index_of_repository(path: &Path) -> bool {
    has_name_of_index(path) && path.iter().any(|name| name == ".git")
}

fn has_name_of_index(path: &Path) -> bool {
    path.ends_with("index") || shared_checksum(path).is_some()
}

/// Returns the notes of each listing. A file that has changed since they `began` stays modified for git.
pub(super) fn note(
    listings: &[&Listing],
    began: SystemTime,
    is_cancelled: &dyn Fn() -> bool,
) -> io::Result<Vec<Notes>> {
    let (mut all, mut keys) = (Vec::new(), HashSet::<Key>::new());
    for listing in listings {
        let mut notes = Notes::default();
        for (path, entry) in &listing.entries {
            if entry.kind.is_file()
                && has_name_of_index(path)
                && let Some(index) = read(&listing.open(path)?).map_err(about(path))?
            {
                keys.extend(statuses(&index).map(|(_, status)| key(&status)).take(TRACKED_MAX + 1));
                notes.indexes.extend(path.as_os_str().as_bytes().iter().chain(&[0]));
            }
            if keys.len() > TRACKED_MAX {
                return Err(invalid(format!("the job's git indexes have more than {TRACKED_MAX} entries")));
            }
        }
        all.push(notes);
    }
    let began = began.duration_since(UNIX_EPOCH).unwrap_or_default().as_nanos();
    for (listing, notes) in listings.iter().zip(&mut all) {
        if keys.is_empty() {
            break;
        }
        listing.walk_again(is_cancelled, &mut |found| {
            let (stat, status) = (&found.stat, status_of(&found.stat));
            let changed = i128::from(stat.st_ctime) * 1_000_000_000 + i128::from(stat.st_ctime_nsec);
            if changed.unsigned_abs() > began || !keys.remove(&key(&status)) {
                return Ok(());
            }
            let is_packed = [u8::from(listing.entries.contains_key(found.path))];
            let record = [&is_packed[..], status.as_flattened(), found.path.as_os_str().as_bytes()];
            write_section(&mut notes.tracked, &record.concat())
        })?;
    }
    Ok(all)
}

/// Updates the indexes in the restored root folders of a job. No step may be using them.
pub(super) fn update(folders: &[(File, &Notes)]) -> io::Result<()> {
    let (mut moves, mut indexes) = (Moves::new(), Vec::<(&File, &Path)>::new());
    for (root, notes) in folders {
        let mut tracked = notes.tracked.as_slice();
        while !tracked.is_empty() {
            let found = find_again(root, &read_section(&mut tracked)?);
            moves.extend(found.map(|(old, new)| (key(&old), (old, new))));
        }
        indexes.extend(entries(&notes.indexes).map(|path| (root, as_path(path))));
    }
    // The other indexes need the new names of the shared ones.
    indexes.sort_by_key(|(_, path)| shared_checksum(path).is_none());
    let mut renamed = HashMap::new();
    for (root, path) in indexes {
        rewrite(root, path, &moves, &mut renamed).map_err(about(path))?;
    }
    Ok(())
}

/// Updates the index of a fresh checkout. `moves` has the status of files before and after they were renamed, which
/// gives them a new change time.
pub(crate) fn follow_moves(root: &Path, moves: &[(Stat, Stat)]) -> io::Result<()> {
    let statuses = moves.iter().map(|(old, new)| (status_of(old), status_of(new)));
    let moves = Moves::from_iter(statuses.map(|(old, new)| (key(&old), (old, new))));
    match rewrite(&File::open(root)?, Path::new(".git/index"), &moves, &mut HashMap::new()) {
        Err(error) if error.kind() == io::ErrorKind::NotFound => Ok(()),
        result => result,
    }
}

/// Returns the old and the new status of a noted file, unless an agent has changed it before it was packed.
fn find_again(root: &File, record: &[u8]) -> Option<(Status, Status)> {
    let (is_packed, rest) = record.split_first()?;
    let (old, path) = (status_in(rest)?, as_path(rest.get(size_of::<Status>()..)?));
    let (folder, name) = folder_and_name(path).ok()?;
    let parent = open_below(root.try_clone().ok()?, folder, false).ok()?;
    let new = status_of(&statat(&parent, name, AtFlags::SYMLINK_NOFOLLOW).ok()?);
    (*is_packed == 0 || new[MODIFIED..MODIFIED + 2] == old[MODIFIED..MODIFIED + 2]).then_some((old, new))
}

/// The index keeps its time, by which git decides whether to compare a file's content too. `renamed` has the old and
/// the new checksum of each shared index.
fn rewrite(
    root: &File,
    path: &Path,
    moves: &Moves,
    renamed: &mut HashMap<Vec<u8>, Vec<u8>>,
) -> io::Result<()> {
    let (folder, name) = folder_and_name(path)?;
    let parent = open_below(root.try_clone()?, folder, false)?;
    let file = open_file(&parent, name)?;
    let Some(old) = read(&file)? else { return Ok(()) };
    let new = updated(&old, moves, renamed);
    if new != old {
        keeping_mode_and_time(&file, || {
            let flags = OFlags::WRONLY | OFlags::NOFOLLOW | OFlags::CLOEXEC;
            File::from(openat(&parent, name, flags, Mode::empty())?).write_all(&new)
        })?;
    }
    if let Some(named) = shared_checksum(path).filter(|named| !new.ends_with(named)) {
        let checksum = new[new.len() - named.len()..].to_vec();
        let new_name = format!("{SHARED_PREFIX}{}", hex::encode(&checksum));
        keeping_mode_and_time(&parent, || Ok(renameat(&parent, name, &parent, new_name.as_str())?))?;
        renamed.insert(named, checksum);
    }
    Ok(())
}

fn updated(old: &[u8], moves: &Moves, renamed: &HashMap<Vec<u8>, Vec<u8>>) -> Vec<u8> {
    let mut new = old.to_vec();
    for (offset, status) in statuses(old) {
        let Some((before, now)) = moves.get(&key(&status)) else { continue };
        for field in (0..SIZE).filter(|&field| field != MODE && status[field] == before[field]) {
            new[offset + 4 * field..][..4].copy_from_slice(&now[field]);
        }
    }
    for (offset, _) in old.windows(LINK.len()).enumerate().filter(|(_, bytes)| *bytes == LINK) {
        let start = offset + LINK.len() + 4;
        let named =
            CHECKSUM_LENGTHS.into_iter().find_map(|length| renamed.get(old.get(start..start + length)?));
        if let Some(checksum) = named {
            new[start..][..checksum.len()].copy_from_slice(checksum);
        }
    }
    // With `index.skipHash`, neither checksum matches, and the index keeps its zeros.
    for algorithm in [&SHA1_FOR_LEGACY_USE_ONLY, &SHA256] {
        let end = old.len() - algorithm.output_len();
        if old.ends_with(digest(algorithm, &old[..end]).as_ref()) {
            let checksum = digest(algorithm, &new[..end]);
            new[end..].copy_from_slice(checksum.as_ref());
        }
    }
    new
}

/// Returns `None` for a file that is no index.
fn read(file: &File) -> io::Result<Option<Vec<u8>>> {
    let mut index = Vec::new();
    file.take(SIGNATURE.len() as u64).read_to_end(&mut index)?;
    if index != SIGNATURE {
        return Ok(None);
    }
    file.take(INDEX_BYTES_MAX).read_to_end(&mut index)?;
    if index.len() as u64 > INDEX_BYTES_MAX {
        return Err(invalid(format!("the git index has more than {} MiB", INDEX_BYTES_MAX >> 20)));
    }
    Ok((index.len() >= CHECKSUM_LENGTHS[1]).then_some(index))
}

fn shared_checksum(path: &Path) -> Option<Vec<u8>> {
    let checksum = hex::decode(path.file_name()?.to_str()?.strip_prefix(SHARED_PREFIX)?).ok()?;
    CHECKSUM_LENGTHS.contains(&checksum.len()).then_some(checksum)
}

/// The places that may begin an entry, with their offsets. Other bytes match no file.
fn statuses(index: &[u8]) -> impl Iterator<Item = (usize, Status)> {
    let all = (0..index.len()).map_while(move |offset| Some((offset, status_in(&index[offset..])?)));
    all.filter(|(_, status)| MODES.contains(&u32::from_be_bytes(status[MODE])))
}

fn status_in(bytes: &[u8]) -> Option<Status> {
    bytes.as_chunks::<4>().0.first_chunk().copied()
}

/// Git stores the lower half of a larger number.
fn status_of(stat: &Stat) -> Status {
    let fields: [i128; 10] = [
        stat.st_ctime.into(),
        stat.st_ctime_nsec.into(),
        stat.st_mtime.into(),
        stat.st_mtime_nsec.into(),
        stat.st_dev.into(),
        stat.st_ino.into(),
        stat.st_mode.into(),
        stat.st_uid.into(),
        stat.st_gid.into(),
        stat.st_size.into(),
    ];
    fields.map(|field| (field as u32).to_be_bytes())
}

fn key(status: &Status) -> Key {
    [status[MODIFIED], status[INODE], status[SIZE]]
}

/// Rewrites the bytes as an index whose files have all moved, and as one whose files have stayed.
#[cfg(any(test, feature = "fuzzing"))]
pub(crate) fn fuzz_index(index: &[u8]) {
    if index.len() < CHECKSUM_LENGTHS[1] {
        return;
    }
    let moves = |now: fn(Status) -> Status| {
        Moves::from_iter(statuses(index).map(|(_, status)| (key(&status), (status, now(status)))))
    };
    let renamed = HashMap::from(CHECKSUM_LENGTHS.map(|length| (vec![0; length], vec![1; length])));
    assert_eq!(updated(index, &moves(|_| [[7; 4]; 10]), &renamed).len(), index.len());
    assert_eq!(updated(index, &moves(|status| status), &HashMap::new()), index);
}
