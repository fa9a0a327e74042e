//! Resolves symbolic links without leaving a folder.

use std::ffi::OsStr;
use std::fs::File;
use std::os::unix::ffi::OsStrExt;
use std::path::{Component, Path, PathBuf};

use rustix::fs::readlinkat;

/// The maximum number of links in one path, as in Linux.
const LINKS_MAX: usize = 40;

pub(super) fn target(folder: &File, link: &Path) -> Option<PathBuf> {
    readlinkat(folder, link, Vec::new()).ok().map(|target| OsStr::from_bytes(target.as_bytes()).into())
}

/// Returns `path` without links, or `None` if it leaves the folder. Scripts see the folder at `seen_at`.
/// A script may change the tree meanwhile, so the result must be opened without following links.
pub(super) fn resolve(folder: &File, seen_at: &Path, path: &Path) -> Option<PathBuf> {
    let (mut resolved, mut rest, mut links) = (PathBuf::new(), path.to_owned(), 0);
    while links <= LINKS_MAX {
        let mut parts = rest.components();
        let Some(part) = parts.next() else { return Some(resolved) };
        resolved = step(resolved, part)?;
        rest = parts.as_path().to_owned();
        if let Some(target) = target(folder, &resolved) {
            links += 1;
            resolved.pop();
            if target.is_absolute() {
                resolved.clear();
            }
            rest = target.strip_prefix(seen_at).unwrap_or(&target).join(rest);
        }
    }
    None
}

/// Removes `.` and `..` from a relative path. Returns `None` if the path leaves its folder.
pub(super) fn normalize(path: &Path) -> Option<PathBuf> {
    path.components().try_fold(PathBuf::new(), step)
}

fn step(mut path: PathBuf, part: Component<'_>) -> Option<PathBuf> {
    match part {
        Component::Normal(name) => Some(path.join(name)),
        Component::CurDir => Some(path),
        Component::ParentDir => path.pop().then_some(path),
        Component::RootDir | Component::Prefix(_) => None,
    }
}
