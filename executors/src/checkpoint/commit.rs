//! Leaves the untouched files of a checkout out of a checkpoint, and gets them back from another checkout.
//!
//! These are the commit's regular files and git's packs. The rest of `.git` is small, and is stored like other files.
//! So are submodules, because another worker may lack the credentials for them.

use std::collections::{BTreeSet, HashSet};
use std::ffi::OsStr;
use std::fs::File;
use std::hash::{BuildHasher, BuildHasherDefault, DefaultHasher};
use std::io;
use std::os::unix::ffi::OsStrExt;
use std::path::Path;
use std::time::{Duration, SystemTime};

use orc_client::{TaskCtx, TaskError};
use serde::{Deserialize, Serialize};
use serde_json::Value;
use sha2::{Digest, Sha256};
use tempfile::TempDir;

use super::StoredFolder;
use super::archive::{
    STAMP_DIGITS, open_root, read_optional, read_section, record, write_section, write_whole,
};
use crate::checkout::Checkout;
use crate::checkout::{commit::resolve, git::entries};
use crate::files::{Listed, Listing, invalid, open_below, until_dropped};
use crate::workspaces::copies::Copies;

/// The private file with the [`Origin`] of a folder, and with the stamp and the path of each of its files.
pub(super) const STAMPS: &str = "checkpoint-commit";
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
    /// Restored files get this time, so that build tools see them as older than all later work.
    time: SystemTime,
}

/// The files that a checkpoint leaves out: those of `origin`, except the `outdated` paths.
pub(super) struct Omitted {
    pub(super) origin: Origin,
    pub(super) outdated: Vec<u8>,
}

/// A checkout in a private folder.
pub(super) struct Repeated {
    pub(super) folder: TempDir,
    pub(super) names: Vec<u8>,
    pub(super) head: String,
}

impl Origin {
    /// Describes the task's checkout in `draft`. Returns `None` for a clone, which other workers cannot reach.
    pub(crate) async fn of(ctx: &TaskCtx, draft: &Path, merge: Option<Vec<u8>>) -> Option<Self> {
        let order = ctx.setup()?.step.get("checkout").filter(|order| order["commit"].is_object())?;
        Some(Self { merge, ..Self::new(order.clone(), resolve(draft, "HEAD").await.ok()?) })
    }

    pub(super) fn new(order: Value, head: String) -> Self {
        Self { order, head, merge: None, digest: String::new(), time: SystemTime::UNIX_EPOCH }
    }

    /// Stamps a checkout that no step has seen yet. `names` lists the commit's files.
    pub(crate) async fn stamp(mut self, root: &Path, private: &Path, names: &[u8]) -> io::Result<()> {
        let (root, names) = (File::open(root)?, names.to_vec());
        let listed = until_dropped(move |is_cancelled| {
            let files = self.files_in(root, &names, is_cancelled)?;
            (self.digest, self.time) = (digest(&files), last_change(&files));
            Ok((self, files))
        });
        let (origin, files) = listed.await?;
        Omitted { origin, outdated: Vec::new() }.stamp(private, files).await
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

    /// Lists the files of a fresh checkout that any later checkout has too.
    fn files_in(&self, root: File, names: &[u8], is_cancelled: &dyn Fn() -> bool) -> io::Result<Listing> {
        // Branches and tags can move, and take their objects with them.
        let has_fixed_objects = self.order["depth"] != 0 && self.order["commit"]["tag"].is_null();
        let mut listing = Listing::of(root, &["*"], is_cancelled)?;
        let names: HashSet<&[u8]> = entries(names).collect();
        let inner =
            listing.entries.keys().filter(|path| path.ends_with(".git") && path.as_os_str() != ".git");
        let submodules = Vec::from_iter(inner.filter_map(|path| Some(path.parent()?.to_owned())));
        listing.entries.retain(|path, entry| {
            let is_own = names.contains(path.as_os_str().as_bytes())
                && !submodules.iter().any(|folder| path.starts_with(folder));
            entry.kind.is_file() && (is_own || (has_fixed_objects && is_pack(path)))
        });
        Ok(listing)
    }

    /// A file that has changed in the tick `now` could change again unnoticed, so it counts as outdated.
    fn write_stamps(&self, path: &Path, files: &Listing, now: SystemTime, outdated: &[u8]) -> io::Result<()> {
        let present = files.entries.iter().map(|(path, entry)| {
            record(if entry.changed_at < now || is_pack(path) { stamp(path, entry) } else { 0 }, path)
        });
        let records = Vec::from_iter(present.chain(entries(outdated).map(|path| record(0, as_path(path)))));
        let mut content = Vec::new();
        write_section(&mut content, &serde_json::to_vec(self)?)?;
        write_section(&mut content, &records.join(&0_u8))?;
        write_whole(path, &content)
    }
}

impl Omitted {
    /// Removes the untouched files of the checkout from `listing`. Without readable stamps, it removes none.
    pub(super) fn take(private: &Path, listing: &mut Listing) -> Option<Self> {
        let content = read_optional(&private.join(STAMPS)).ok()??;
        let rest = &mut content.as_slice();
        let origin = serde_json::from_slice(&read_section(rest).ok()?).ok()?;
        let records = read_section(rest).ok()?;
        let (mut untouched, mut outdated) = (Vec::new(), Vec::new());
        for known in entries(&records) {
            let path = as_path(known.get(STAMP_DIGITS..)?);
            let is_same = |entry: &Listed| entry.kind.is_file() && record(stamp(path, entry), path) == known;
            if listing.entries.get(path).is_some_and(is_same) {
                untouched.push(path)
            } else {
                outdated.push(path)
            }
        }
        // Another checkout has other packs with the same objects. It can replace only all of them, and only if no
        // file names them.
        let is_present = |name: &str| listing.entries.contains_key(&Path::new(PACKS).join(name));
        let needs_packs = outdated.iter().any(|path| is_pack(path))
            || ["multi-pack-index", "multi-pack-index.d"].into_iter().any(is_present);
        for path in untouched {
            if needs_packs && is_pack(path) {
                outdated.push(path);
            } else {
                listing.entries.remove(path);
            }
        }
        let outdated = Vec::from_iter(outdated.iter().map(|path| path.as_os_str().as_bytes())).join(&0_u8);
        Some(Self { origin, outdated })
    }

    /// Moves the omitted files into the empty `folder`. Returns their listing there.
    pub(super) fn put_back(&self, checkout: &Repeated, folder: &StoredFolder) -> io::Result<Listing> {
        let files = self.origin.files_in(File::open(&checkout.folder)?, &checkout.names, &|| false)?;
        if checkout.head != self.origin.head || digest(&files) != self.origin.digest {
            return Err(invalid(
                "this worker's checkout differs from the checkpoint's: give all workers the same version of git",
            ));
        }
        let outdated: BTreeSet<&Path> = entries(&self.outdated).map(as_path).collect();
        let (has_own_packs, root) = (outdated.iter().any(|path| is_pack(path)), open_root(folder)?);
        for path in files.entries.keys() {
            if outdated.contains(path.as_path()) || (has_own_packs && is_pack(path)) {
                continue;
            }
            let (parent, name) = path.parent().zip(path.file_name()).ok_or(io::ErrorKind::InvalidInput)?;
            let source = checkout.folder.path().join(path);
            File::open(&source)?.set_modified(self.origin.time)?;
            rustix::fs::renameat(
                rustix::fs::CWD,
                &source,
                open_below(root.try_clone()?, parent, true)?,
                name,
            )?;
        }
        self.origin.files_in(root, &checkout.names, &|| false)
    }

    /// Lets the later checkpoints of a folder omit its `files`.
    pub(super) async fn stamp(self, private: &Path, files: Listing) -> io::Result<()> {
        let (mut now, last, path) = (clock_of(private)?, last_change(&files), private.join(STAMPS));
        for _ in 0..CLOCK_WAIT_MILLISECONDS_MAX {
            if now <= last {
                tokio::time::sleep(Duration::from_millis(1)).await;
                now = clock_of(private)?;
            }
        }
        until_dropped(move |_| self.origin.write_stamps(&path, &files, now, &self.outdated)).await
    }
}

/// The name of a pack is the hash of its content. Git touches a pack instead of writing one of its objects again.
fn stamp(path: &Path, entry: &Listed) -> u64 {
    let identity = (!is_pack(path)).then_some((entry.inode, entry.changed_at));
    BuildHasherDefault::<DefaultHasher>::default().hash_one((entry.bytes, identity))
}

fn digest(files: &Listing) -> String {
    let mut hash = Sha256::new();
    for (path, entry) in files.entries.iter().filter(|(path, _)| !is_pack(path)) {
        hash.update(record(entry.bytes, path));
    }
    format!("{:x}", hash.finalize())
}

fn last_change(files: &Listing) -> SystemTime {
    files.entries.values().map(|entry| entry.changed_at).max().unwrap_or(SystemTime::UNIX_EPOCH)
}

/// The time that the file system gives to a change now.
fn clock_of(folder: &Path) -> io::Result<SystemTime> {
    tempfile::tempfile_in(folder)?.metadata()?.modified()
}

fn is_pack(path: &Path) -> bool {
    path.starts_with(PACKS)
}

fn as_path(bytes: &[u8]) -> &Path {
    Path::new(OsStr::from_bytes(bytes))
}
