//! Replaces the pointers of Git LFS with their files. The worker needs no `git-lfs` for this.

use std::ffi::OsStr;
use std::fs::{self, File};
use std::io;
use std::os::unix::ffi::OsStrExt;
use std::path::Path;

use orc_api::{LfsObject, ReadRepository};
use sha2::{Digest, Sha256};

use super::{git, source::Source};
use crate::files::about;

const POINTER_BYTES_MAX: u64 = 1024;
const DOWNLOADS_MAX: usize = 4;
const LIST_FILES: [&str; 3] = ["ls-files", "-z", ":(attr:filter=lfs)"];

pub(super) async fn fetch(source: Source<'_>, folder: &Path) -> io::Result<()> {
    let listed = git::run(folder, &LIST_FILES).await?;
    let names: Vec<&Path> = git::entries(&listed).map(|name| Path::new(OsStr::from_bytes(name))).collect();
    let bytes =
        names.iter().filter_map(|name| Some(pointer(&folder.join(name))?.size)).fold(0, u64::saturating_add);
    if bytes > ReadRepository::BYTES_MAX {
        let limit = ReadRepository::BYTES_MAX >> 30;
        return Err(io::Error::other(format!("the LFS files exceed {limit} GiB: fetch some in a script")));
    }
    for names in names.chunks(DOWNLOADS_MAX) {
        let downloads: Vec<_> = names.iter().map(|name| replace(source, folder, name)).collect();
        futures::future::try_join_all(downloads).await?;
    }
    // Without the filter of `git-lfs`, `git status` would list these files as changed.
    let mark = git::command(folder, &["update-index", "--assume-unchanged", "-z", "--stdin"]);
    git::feed(mark, &listed).await.map(drop)
}

pub(super) async fn has_pointers(folder: &Path) -> bool {
    let listed = git::run(folder, &LIST_FILES).await.unwrap_or_default();
    git::entries(&listed).any(|name| pointer(&folder.join(OsStr::from_bytes(name))).is_some())
}

async fn replace(source: Source<'_>, folder: &Path, name: &Path) -> io::Result<()> {
    let path = folder.join(name);
    let Some(object) = pointer(&path) else { return Ok(()) };
    source.lfs(&object, File::create(&path)?).await.map_err(about(name))?;
    let verify = move || {
        let mut hash = Sha256::new();
        io::copy(&mut File::open(path)?, &mut hash)?;
        match format!("{:x}", hash.finalize()) == object.oid {
            true => Ok(()),
            false => Err(io::Error::other("the content does not match its LFS pointer: push the file again")),
        }
    };
    tokio::task::spawn_blocking(verify).await?.map_err(about(name))
}

fn pointer(path: &Path) -> Option<LfsObject> {
    path.symlink_metadata().ok().filter(|file| file.is_file() && file.len() <= POINTER_BYTES_MAX)?;
    let text = fs::read_to_string(path).ok().filter(|text| text.starts_with("version https://"))?;
    let field = |name: &str| text.lines().find_map(|line| line.strip_prefix(name));
    let mut object = LfsObject::default();
    (object.oid, object.size) = (field("oid sha256:")?.to_owned(), field("size ")?.parse().ok()?);
    object.path().map(|_| object)
}
