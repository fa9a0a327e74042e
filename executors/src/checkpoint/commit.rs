//! Leaves the untouched files of a checkout out of a checkpoint, and gets them back from another checkout.
//!
//! These are the commit's regular files and git's packs. The rest of `.git` is small, and is stored like other files.
//! So are submodules, because another worker may lack the credentials for them.

use std::collections::{BTreeSet, HashSet};
use std::fs::{File, Permissions};
use std::hash::{BuildHasher, BuildHasherDefault, DefaultHasher};
use std::io::{self, BufRead, BufReader, BufWriter, ErrorKind, Seek, Write};
use std::os::unix::ffi::OsStrExt;
use std::os::unix::fs::PermissionsExt;
use std::path::{Path, PathBuf};
use std::time::{Duration, SystemTime};

use orc_client::{TaskCtx, TaskError};
use rustix::fs::{AtFlags, CWD, renameat, statat};
use serde::{Deserialize, Serialize};
use serde_json::Value;
use sha2::{Digest, Sha256};
use tempfile::{NamedTempFile, TempDir};

use super::archive::{STAMP_DIGITS, as_path, open_root, read_section, record, write_section};
use super::caches::CachedFiles;
use super::{Area, StoredFolder};
use crate::checkout::Checkout;
use crate::checkout::{commit::resolve, git::entries};
use crate::files::{Found, Listed, Listing, folder_and_name, invalid, open_below, until_dropped};
use crate::workspaces::copies::Copies;

/// The private file with the [`Origin`] of a folder and the time of its stamps, followed by their records.
pub(super) const STAMPS: &str = "checkpoint-commit";
/// Ends that file, which a crash may have cut short.
const END: &[u8] = b"\0end";
const PACKS: &str = ".git/objects/pack";
const CLOCK_WAIT_MILLISECONDS_MAX: usize = 20;

/// Says how to repeat a checkout, and what it must yield.
#[derive(Serialize, Deserialize)]
pub(crate) struct Origin {
    /// The field `checkout` of the setup.
    order: Value,
    head: String,
    /// A pack with the new objects of `head`, if that is a merge. Another version of git may merge differently.
    merge: Option<Vec<u8>>,
    /// The hash of the names and sizes of the commit's files.
    digest: String,
    /// The end of the checkout. Restored packs get this time, and so do the files of a checkpoint without `times`.
    time: SystemTime,
    /// Tools such as clang reject their own earlier output if a source has another time.
    #[serde(default)]
    times: FileTimeRuns,
    /// The bits for reading and writing that the first worker's umask gave to the files. An older checkpoint has none.
    access: Option<u32>,
}

/// The modification times of the commit's files, in the order of their names. Each is in nanoseconds since 1970, and
/// comes with the number of consecutive files that have it.
#[derive(Default, Serialize, Deserialize)]
struct FileTimeRuns(Vec<(u64, usize)>);

/// The files that a checkpoint leaves out: those of `origin`, except the `outdated` paths.
pub(super) struct Omitted {
    pub(super) origin: Origin,
    pub(super) outdated: Vec<u8>,
}

/// A checkout in a private folder.
pub(super) struct Repeated {
    pub(super) folder: TempDir,
    pub(super) names: File,
    pub(super) head: String,
}

/// The state of a checkout's files.
pub(super) struct Stamps {
    /// The stamp and the path of each file, and a zero byte. On disk, they cost no memory in a large repository.
    records: File,
    digest: String,
    last_change: SystemTime,
    times: FileTimeRuns,
    access: Option<u32>,
}

impl Origin {
    /// Describes the task's checkout in `draft`. Returns `None` for a clone, which other workers cannot reach.
    pub(crate) async fn of(ctx: &TaskCtx, draft: &Path, merge: Option<Vec<u8>>) -> Option<Self> {
        let order = ctx.setup()?.step.get("checkout").filter(|order| order["commit"].is_object())?;
        Some(Self { merge, ..Self::new(order.clone(), resolve(draft, "HEAD").await.ok()?) })
    }

    pub(super) fn new(order: Value, head: String) -> Self {
        let (time, times) = (SystemTime::UNIX_EPOCH, FileTimeRuns::default());
        Self { order, head, merge: None, digest: String::new(), time, times, access: None }
    }

    /// Stamps a checkout that no step has seen yet. `names` lists the commit's files.
    pub(crate) async fn stamp(mut self, root: &Path, private: &Path, names: &File) -> io::Result<()> {
        let (root, names, scratch) = (File::open(root)?, names.try_clone()?, private.to_owned());
        let listed = until_dropped(move |is_cancelled| {
            let mut stamps = self.stamps_of(&root, &names, &scratch, is_cancelled)?;
            self.times = std::mem::take(&mut stamps.times);
            (self.digest, self.time, self.access) =
                (stamps.digest.clone(), stamps.last_change, stamps.access);
            Ok((self, stamps))
        });
        let (origin, stamps) = listed.await?;
        Omitted { origin, outdated: Vec::new() }.stamp(private, stamps).await
    }

    /// Checks the commit out again. The checkpoint stays if that fails, so a retry can succeed.
    pub(super) async fn repeat(
        &self,
        ctx: &TaskCtx,
        private: &Path,
        copies: Option<Copies>,
    ) -> Result<Repeated, TaskError> {
        // Another worker wrote the order, so it must not choose among this worker's copies.
        let own = ctx.setup().and_then(|setup| setup.step.get("checkout"));
        let copies = copies.filter(|_| own.is_some_and(|own| own["commit"] == self.order["commit"]));
        let repeated = async {
            let (folder, mut checkout) =
                (tempfile::tempdir_in(private)?, Checkout::deserialize(&self.order)?);
            checkout.copies = copies;
            checkout.merged = self.merge.clone().map(|pack| (self.head.clone(), pack));
            let names = Box::pin(checkout.repeat(ctx, folder.path())).await?;
            io::Result::Ok(Repeated { head: resolve(folder.path(), "HEAD").await?, folder, names })
        };
        repeated.await.map_err(|error| {
            let mut error = crate::faults::of_checkout(&error);
            error.message += ". The job's checkpoint builds on it, and stays for `orc runs retry`";
            error
        })
    }

    fn stamps_of(
        &self,
        root: &File,
        names: &File,
        scratch: &Path,
        is_cancelled: &dyn Fn() -> bool,
    ) -> io::Result<Stamps> {
        let mut records = BufWriter::new(tempfile::tempfile_in(scratch)?);
        let (mut hash, mut last_change, mut access) = (Sha256::new(), SystemTime::UNIX_EPOCH, None);
        let mut times = FileTimeRuns::default();
        self.for_each_file(root, names, |path, entry| {
            if is_cancelled() {
                return Err(ErrorKind::BrokenPipe.into());
            }
            if !is_pack(path) {
                hash.update(record(entry.bytes, path));
                access = Some(entry.mode & 0o666);
                times.push(entry.modified_at);
            }
            last_change = last_change.max(entry.changed_at);
            write_record(&mut records, stamp(path, entry), path)
        })?;
        let mut records = records.into_inner()?;
        records.rewind()?;
        Ok(Stamps { records, digest: hex::encode(hash.finalize()), last_change, times, access })
    }

    /// Visits the files of a fresh checkout that any later checkout has too.
    fn for_each_file(
        &self,
        root: &File,
        mut names: &File,
        mut visit: impl FnMut(&Path, &Listed) -> io::Result<()>,
    ) -> io::Result<()> {
        let (mut folder, mut opened) = (PathBuf::new(), Some(root.try_clone()?));
        names.rewind()?;
        for path in BufReader::new(names).split(0) {
            let path = path?;
            let path = as_path(&path);
            let (parent, name) = folder_and_name(path)?;
            if parent != folder.as_path() {
                (folder, opened) = (parent.to_owned(), open_own_folder(root, parent)?);
            }
            if let Some(opened) = &opened
                && let Some(entry) = Listed::of_file(opened, name)?
            {
                visit(path, &entry)?;
            }
        }
        // Branches and tags can move, and take their objects with them.
        if self.order["depth"] == 0 || !self.order["commit"]["tag"].is_null() {
            return Ok(());
        }
        let packs = Listing::of(root.try_clone()?, &[PACKS], &|| false)?.entries;
        packs
            .iter()
            .filter(|(_, entry)| entry.kind.is_file())
            .try_for_each(|(path, entry)| visit(path, entry))
    }
}

impl FileTimeRuns {
    fn push(&mut self, time: SystemTime) {
        let since = time.duration_since(SystemTime::UNIX_EPOCH).unwrap_or_default();
        let nanoseconds = u64::try_from(since.as_nanos()).unwrap_or(u64::MAX);
        match self.0.last_mut() {
            Some((last, count)) if *last == nanoseconds => *count += 1,
            _ => self.0.push((nanoseconds, 1)),
        }
    }

    fn of_each_file(&self) -> impl Iterator<Item = SystemTime> {
        self.0.iter().flat_map(|&(nanoseconds, count)| {
            std::iter::repeat_n(SystemTime::UNIX_EPOCH + Duration::from_nanos(nanoseconds), count)
        })
    }
}

impl Omitted {
    /// Lists a folder without the untouched files of its checkout and its caches. Without readable stamps, it omits none.
    pub(super) fn list(
        folder: &StoredFolder,
        cached: &mut CachedFiles,
        observe: &mut dyn FnMut(&Found<'_>) -> io::Result<()>,
        is_cancelled: &dyn Fn() -> bool,
    ) -> io::Result<(Listing, Option<Self>)> {
        let content = std::fs::read(folder.private.join(STAMPS)).unwrap_or_default();
        let mut records = content.strip_suffix(END).unwrap_or_default();
        let head = read_section(&mut records).unwrap_or_default();
        let Ok((origin, stamped_at)) = serde_json::from_slice::<(Origin, SystemTime)>(&head) else {
            let is_own = |path: &Path, entry: &Listed| !cached.take(Area::Work, path, entry);
            return Ok((Listing::filtered(open_root(folder)?, &["*"], is_cancelled, observe, is_own)?, None));
        };
        let mut unseen: HashSet<&[u8]> = HashSet::with_capacity(entries(records).count());
        unseen.extend(entries(records));
        let mut untouched_packs: Vec<PathBuf> = Vec::new();
        let mut listing =
            Listing::filtered(open_root(folder)?, &["*"], is_cancelled, observe, |path, entry| {
                // A file that has changed in the tick of the stamps could have changed again unnoticed.
                let is_untouched = entry.kind.is_file()
                    && (entry.changed_at < stamped_at || is_pack(path))
                    && unseen.remove(record(stamp(path, entry), path).as_slice());
                if is_untouched && is_pack(path) {
                    untouched_packs.push(path.to_owned());
                }
                (!is_untouched || is_pack(path)) && !cached.take(Area::Work, path, entry)
            })?;
        let outdated = entries(records).filter(|known| unseen.contains(*known));
        let mut outdated: Vec<&Path> =
            outdated.filter_map(|known| known.get(STAMP_DIGITS..)).map(as_path).collect();
        // Another checkout has other packs with the same objects. It can replace only all of them, and only if no
        // file names them.
        let is_present = |name: &str| listing.entries.contains_key(&Path::new(PACKS).join(name));
        let needs_packs = outdated.iter().any(|path| is_pack(path))
            || ["multi-pack-index", "multi-pack-index.d"].into_iter().any(is_present);
        for path in untouched_packs.iter().map(PathBuf::as_path) {
            if needs_packs {
                outdated.push(path);
            } else {
                listing.entries.remove(path);
            }
        }
        let outdated = Vec::from_iter(outdated.iter().map(|path| path.as_os_str().as_bytes())).join(&0_u8);
        Ok((listing, Some(Self { origin, outdated })))
    }

    /// Moves the omitted files into the empty `folder`. Returns their stamps there.
    pub(super) fn put_back(&self, checkout: &Repeated, folder: &StoredFolder) -> io::Result<Stamps> {
        let stamps_of =
            |root: &File| self.origin.stamps_of(root, &checkout.names, &folder.private, &|| false);
        let repeated = File::open(&checkout.folder)?;
        if checkout.head != self.origin.head || stamps_of(&repeated)?.digest != self.origin.digest {
            return Err(invalid(
                "this worker's checkout differs from the checkpoint's: give all workers the same version of git",
            ));
        }
        let outdated: BTreeSet<&Path> = entries(&self.outdated).map(as_path).collect();
        let (has_own_packs, root) = (outdated.iter().any(|path| is_pack(path)), open_root(folder)?);
        let mut times = self.origin.times.of_each_file();
        self.origin.for_each_file(&repeated, &checkout.names, |path, entry| {
            // The packs come last.
            let time = times.next().unwrap_or(self.origin.time);
            if outdated.contains(path) || (has_own_packs && is_pack(path)) {
                return Ok(());
            }
            let (parent, name) = folder_and_name(path)?;
            let source = checkout.folder.path().join(path);
            let file = File::open(&source)?;
            file.set_modified(time)?;
            if let Some(access) = self.origin.access.filter(|_| !is_pack(path)) {
                let executable = if entry.mode & 0o100 == 0 { 0 } else { (access & 0o444) >> 2 };
                file.set_permissions(Permissions::from_mode((access & 0o666) | executable))?;
            }
            Ok(renameat(CWD, &source, open_below(root.try_clone()?, parent, true)?, name)?)
        })?;
        stamps_of(&root)
    }

    /// Lets the later checkpoints of a folder omit the files that have `stamps`.
    pub(super) async fn stamp(self, private: &Path, mut stamps: Stamps) -> io::Result<()> {
        let (mut now, path) = (clock_of(private)?, private.join(STAMPS));
        for _ in 0..CLOCK_WAIT_MILLISECONDS_MAX {
            if now <= stamps.last_change {
                tokio::time::sleep(Duration::from_millis(1)).await;
                now = clock_of(private)?;
            }
        }
        let mut output = BufWriter::new(NamedTempFile::new_in(private)?);
        let written = until_dropped(move |_| {
            write_section(&mut output, &serde_json::to_vec(&(&self.origin, now))?)?;
            io::copy(&mut stamps.records, &mut output)?;
            entries(&self.outdated).try_for_each(|path| write_record(&mut output, 0, as_path(path)))?;
            output.write_all(END)?;
            output.into_inner()?.persist(path)?;
            Ok(())
        });
        written.await
    }
}

/// Returns `None` if there is no such folder, or if it belongs to a submodule.
fn open_own_folder(root: &File, path: &Path) -> io::Result<Option<File>> {
    let is_submodule = |folder: &Path| {
        folder.file_name().is_some() && statat(root, folder.join(".git"), AtFlags::SYMLINK_NOFOLLOW).is_ok()
    };
    match open_below(root.try_clone()?, path, false) {
        Err(error) if matches!(error.kind(), ErrorKind::NotFound | ErrorKind::InvalidInput) => Ok(None),
        opened => Ok((!path.ancestors().any(is_submodule)).then_some(opened?)),
    }
}

fn write_record(output: &mut impl Write, stamp: u64, path: &Path) -> io::Result<()> {
    output.write_all(&record(stamp, path))?;
    output.write_all(&[0])
}

/// The name of a pack is the hash of its content. Git touches a pack instead of writing one of its objects again.
fn stamp(path: &Path, entry: &Listed) -> u64 {
    let identity = (!is_pack(path)).then_some((entry.inode, entry.changed_at));
    BuildHasherDefault::<DefaultHasher>::default().hash_one((entry.bytes, identity))
}

/// The time that the file system gives to a change now.
fn clock_of(folder: &Path) -> io::Result<SystemTime> {
    tempfile::tempfile_in(folder)?.metadata()?.modified()
}

pub(super) fn is_pack(path: &Path) -> bool {
    path.starts_with(PACKS)
}
