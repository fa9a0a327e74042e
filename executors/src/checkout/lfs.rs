//! Replaces the pointers of Git LFS with their files. The worker needs no `git-lfs` for this.

use std::ffi::OsStr;
use std::fs::{self, File};
use std::io;
use std::os::unix::ffi::OsStrExt;
use std::path::Path;
use std::sync::atomic::Ordering;
use std::time::SystemTime;

use orc_api::{LfsObject, ReadRepository};

use super::store::Store;
use super::{git, source::Source};
use crate::files::{about, sha256, until_dropped};

const POINTER_BYTES_MAX: u64 = 1024;
const DOWNLOADS_MAX: usize = 4;
const LIST_FILES: [&str; 3] = ["ls-files", "-z", ":(attr:filter=lfs)"];

/// The worker's copies of a repository's LFS files.
#[derive(Clone, Copy)]
struct Kept<'a> {
    store: &'a Store,
    folder: &'a Path,
    /// Whether the disk has room for all files of the checkout that the folder lacks.
    has_room: bool,
}

pub(super) async fn fetch(source: Source<'_>, store: &Store, folder: &Path) -> io::Result<()> {
    let listed = git::run(folder, &LIST_FILES).await?;
    let names: Vec<&Path> = git::entries(&listed).map(|name| Path::new(OsStr::from_bytes(name))).collect();
    let objects = Vec::from_iter(names.iter().filter_map(|name| pointer(&folder.join(name))));
    let bytes = objects.iter().map(|object| object.size).fold(0, u64::saturating_add);
    if bytes > ReadRepository::BYTES_MAX {
        let limit = ReadRepository::BYTES_MAX >> 30;
        return Err(io::Error::other(format!("the LFS files exceed {limit} GiB: fetch some in a script")));
    }
    let copies = store.lfs_folder(bytes).await;
    let kept = copies.as_deref().map(|folder| {
        let missing = objects.iter().filter(|object| !folder.join(&object.oid).exists());
        Kept { store, folder, has_room: missing.map(|object| object.size).sum::<u64>() <= store.room() }
    });
    for names in names.chunks(DOWNLOADS_MAX) {
        let downloads: Vec<_> = names.iter().map(|name| replace(source, kept, folder, name)).collect();
        let sizes = futures::future::try_join_all(downloads).await?;
        store.fetched_bytes.fetch_add(sizes.iter().sum(), Ordering::Relaxed);
    }
    if kept.is_some() {
        store.prune_lfs().await;
    }
    // Without the filter of `git-lfs`, `git status` would list these files as changed.
    let mark = git::command(folder, &["update-index", "--assume-unchanged", "-z", "--stdin"]);
    git::feed(mark, &listed).await.map(drop)
}

pub(super) async fn has_pointers(folder: &Path) -> bool {
    let listed = git::run(folder, &LIST_FILES).await.unwrap_or_default();
    git::entries(&listed).any(|name| pointer(&folder.join(OsStr::from_bytes(name))).is_some())
}

/// Returns the number of downloaded bytes.
async fn replace(source: Source<'_>, kept: Option<Kept<'_>>, folder: &Path, name: &Path) -> io::Result<u64> {
    let path = folder.join(name);
    let Some(object) = pointer(&path) else { return Ok(0) };
    let stored = kept.map(|kept| kept.folder.join(&object.oid));
    let writable = kept.filter(|kept| kept.has_room).zip(stored.as_deref());
    let _turn = match writable {
        Some((kept, stored)) => kept.store.turn(&object.oid).await.filter(|_| !stored.exists()),
        None => None,
    };
    if let Some(stored) = &stored
        && copy(stored, &path).await.is_ok()
        && verify(&path, &object).await.is_ok()
    {
        File::open(stored).and_then(|file| file.set_modified(SystemTime::now())).ok();
        return Ok(0);
    }
    source.lfs(&object, File::create(&path)?).await.map_err(about(name))?;
    verify(&path, &object).await.map_err(about(name))?;
    if let Some((kept, stored)) = writable.filter(|(kept, _)| object.size <= kept.store.room()) {
        fs::create_dir(kept.folder).ok();
        if copy(&path, stored).await.is_err() {
            fs::remove_file(stored).ok();
        }
    }
    Ok(object.size)
}

/// Unlike `fs::copy`, this keeps the mode of the target.
async fn copy(from: &Path, to: &Path) -> io::Result<u64> {
    let (mut from, mut to) = (File::open(from)?, File::create(to)?);
    tokio::task::spawn_blocking(move || io::copy(&mut from, &mut to)).await?
}

async fn verify(path: &Path, object: &LfsObject) -> io::Result<()> {
    let file = File::open(path)?;
    match until_dropped(move |is_cancelled| sha256(&file, is_cancelled)).await? == object.oid {
        true => Ok(()),
        false => Err(io::Error::other("the content does not match its LFS pointer: push the file again")),
    }
}

fn pointer(path: &Path) -> Option<LfsObject> {
    path.symlink_metadata().ok().filter(|file| file.is_file() && file.len() <= POINTER_BYTES_MAX)?;
    let text = fs::read_to_string(path).ok().filter(|text| text.starts_with("version https://"))?;
    let field = |name: &str| text.lines().find_map(|line| line.strip_prefix(name));
    let mut object = LfsObject::default();
    (object.oid, object.size) = (field("oid sha256:")?.to_owned(), field("size ")?.parse().ok()?);
    object.path().map(|_| object)
}
