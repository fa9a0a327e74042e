//! Replaces the pointers of Git LFS with their files. The worker needs no `git-lfs` for this.

use std::collections::BTreeSet;
use std::ffi::OsStr;
use std::fs::{self, File};
use std::io;
use std::os::unix::ffi::OsStrExt;
use std::path::Path;
use std::sync::atomic::Ordering;

use orc_api::{LfsObject, ReadRepository};
use sha2::{Digest, Sha256};

use super::store::{self, Store};
use super::{git, source::Source};
use crate::files::about;
use crate::workspaces::copies::HeldCopy;

const POINTER_BYTES_MAX: u64 = 1024;
const DOWNLOADS_MAX: usize = 4;
const LIST_FILES: [&str; 3] = ["ls-files", "-z", ":(attr:filter=lfs)"];

pub(super) async fn fetch(source: Source<'_>, store: &Store, folder: &Path) -> io::Result<()> {
    let listed = git::run(folder, &LIST_FILES).await?;
    let names: Vec<&Path> = git::entries(&listed).map(|name| Path::new(OsStr::from_bytes(name))).collect();
    let objects = Vec::from_iter(names.iter().filter_map(|name| pointer(&folder.join(name))));
    let bytes = objects.iter().map(|object| object.size).fold(0, u64::saturating_add);
    if bytes > ReadRepository::BYTES_MAX {
        let limit = ReadRepository::BYTES_MAX >> 30;
        return Err(io::Error::other(format!("the LFS files exceed {limit} GiB: fetch some in a script")));
    }
    let held = store.hold_lfs(bytes).await;
    if let Some(held) = &held {
        remove_others(held, &objects);
    }
    let kept = held.as_ref().map(HeldCopy::path);
    for names in names.chunks(DOWNLOADS_MAX) {
        let downloads: Vec<_> = names.iter().map(|name| replace(source, kept, folder, name)).collect();
        let sizes = futures::future::try_join_all(downloads).await?;
        store.fetched_bytes.fetch_add(sizes.iter().sum(), Ordering::Relaxed);
    }
    // Without the filter of `git-lfs`, `git status` would list these files as changed.
    let mark = git::command(folder, &["update-index", "--assume-unchanged", "-z", "--stdin"]);
    git::feed(mark, &listed).await.map(drop)
}

pub(super) async fn has_pointers(folder: &Path) -> bool {
    let listed = git::run(folder, &LIST_FILES).await.unwrap_or_default();
    git::entries(&listed).any(|name| pointer(&folder.join(OsStr::from_bytes(name))).is_some())
}

/// The worker keeps the files of the repository's latest checkout.
fn remove_others(held: &HeldCopy, objects: &[LfsObject]) {
    let used = BTreeSet::from_iter(objects.iter().map(|object| held.path().join(&object.oid)));
    for path in store::entries(held).iter().filter(|path| !used.contains(*path)) {
        fs::remove_file(path).ok();
    }
}

/// Returns the number of downloaded bytes.
async fn replace(source: Source<'_>, kept: Option<&Path>, folder: &Path, name: &Path) -> io::Result<u64> {
    let path = folder.join(name);
    let Some(object) = pointer(&path) else { return Ok(0) };
    let kept = kept.map(|kept| kept.join(&object.oid));
    if let Some(kept) = &kept
        && copy(kept, &path).await.is_ok()
        && verify(&path, &object).await.is_ok()
    {
        return Ok(0);
    }
    source.lfs(&object, File::create(&path)?).await.map_err(about(name))?;
    verify(&path, &object).await.map_err(about(name))?;
    if let Some(kept) = &kept
        && copy(&path, kept).await.is_err()
    {
        fs::remove_file(kept).ok();
    }
    Ok(object.size)
}

/// Unlike `fs::copy`, this keeps the mode of the target.
async fn copy(from: &Path, to: &Path) -> io::Result<u64> {
    let (mut from, mut to) = (File::open(from)?, File::create(to)?);
    tokio::task::spawn_blocking(move || io::copy(&mut from, &mut to)).await?
}

async fn verify(path: &Path, object: &LfsObject) -> io::Result<()> {
    let (path, oid) = (path.to_owned(), object.oid.clone());
    let verify = move || {
        let mut hash = Sha256::new();
        io::copy(&mut File::open(path)?, &mut hash)?;
        match format!("{:x}", hash.finalize()) == oid {
            true => Ok(()),
            false => Err(io::Error::other("the content does not match its LFS pointer: push the file again")),
        }
    };
    tokio::task::spawn_blocking(verify).await?
}

fn pointer(path: &Path) -> Option<LfsObject> {
    path.symlink_metadata().ok().filter(|file| file.is_file() && file.len() <= POINTER_BYTES_MAX)?;
    let text = fs::read_to_string(path).ok().filter(|text| text.starts_with("version https://"))?;
    let field = |name: &str| text.lines().find_map(|line| line.strip_prefix(name));
    let mut object = LfsObject::default();
    (object.oid, object.size) = (field("oid sha256:")?.to_owned(), field("size ")?.parse().ok()?);
    object.path().map(|_| object)
}
