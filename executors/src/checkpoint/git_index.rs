//! Updates the git indexes of a restored folder.
//!
//! An index has the inode and the times of each file, which no restore can keep. Until they are refreshed, commands such
//! as `git diff-index` and `git apply --index` take every file for modified.
//!
//! A step may have left a configuration with commands, so git gets a repository of the worker and a copy of the index.
//! No step may be using the folder.

use std::ffi::OsStr;
use std::fs::{self, File};
use std::io::{self, Read};
use std::os::unix::ffi::OsStrExt;
use std::path::{Component, Path, PathBuf, absolute};

use super::StoredFolder;
use super::archive::open_root;
use crate::checkout::git;
use crate::files::{Listing, invalid, until_dropped};

const PATTERNS: [&str; 3] = ["**/.git/index", "**/.git/config", "**/.git/info/sparse-checkout"];
const REPOSITORIES_MAX: usize = 100;
const CONFIG_BYTES_MAX: u64 = 1 << 20;
const LINK_MODE: &[u8] = b"120000 ";

/// Leaves an index as it is if git cannot read it alone.
pub(super) async fn refresh_all(folder: &StoredFolder) -> io::Result<()> {
    let root = open_root(folder)?;
    let listing = until_dropped(move |is_cancelled| Listing::of(root, &PATTERNS, is_cancelled)).await?;
    let indexes = listing.entries.keys().filter(|path| path.ends_with(".git/index"));
    let mut indexes: Vec<PathBuf> = indexes.cloned().collect();
    indexes.sort_by_key(|path| path.iter().count());
    indexes.truncate(REPOSITORIES_MAX);
    for index in indexes {
        if let Err(error) = refresh(folder, &listing, &index).await {
            tracing::debug!(%error, "a git index of a restored job was not refreshed");
        }
    }
    Ok(())
}

async fn refresh(folder: &StoredFolder, listing: &Listing, index: &Path) -> io::Result<()> {
    if listing.entries.contains_key(&index.with_file_name("info/sparse-checkout")) {
        return Err(invalid("without its trees, a sparse index would lose entries"));
    }
    let scratch = tempfile::tempdir_in(&folder.private)?;
    let git_dir = absolute(scratch.path())?.join(".git");
    let format = object_format(listing.open(&index.with_file_name("config"))?)?;
    git::run(scratch.path(), &["init", "--quiet", "--template=", format]).await?;
    io::copy(&mut listing.open(index)?, &mut File::create(git_dir.join("index"))?)?;

    let files = folder.root.join(index.ancestors().nth(2).ok_or(io::ErrorKind::InvalidInput)?);
    let command = |arguments: &[&str]| {
        let mut command = git::command(&files, arguments);
        command.env("GIT_DIR", &git_dir).env("GIT_WORK_TREE", ".");
        command
    };
    let links = links_in(&git::output(command(&["ls-files", "--stage", "-z"])).await?)?;
    if !links.is_empty() {
        // Git compares a link with its object, which this command stores.
        let mut store = command(&["update-index", "--add", "--remove", "-z", "--stdin"]);
        store.env("GIT_INDEX_FILE", git_dir.join("links"));
        git::feed(store, &links).await.ok();
    }
    git::output(command(&["update-index", "-q", "--unmerged", "--ignore-submodules", "--refresh"])).await?;
    fs::set_permissions(git_dir.join("index"), listing.open(index)?.metadata()?.permissions())?;
    fs::rename(git_dir.join("index"), folder.root.join(index))
}

/// The option of `git init` for the hash function that a configuration names.
fn object_format(config: File) -> io::Result<&'static str> {
    let mut text = Vec::new();
    config.take(CONFIG_BYTES_MAX).read_to_end(&mut text)?;
    let is_sha256 = String::from_utf8_lossy(&text).contains("objectformat = sha256");
    Ok(if is_sha256 { "--object-format=sha256" } else { "--object-format=sha1" })
}

/// The paths of the symbolic links in the output of `git ls-files --stage -z`, each followed by a zero byte.
fn links_in(staged: &[u8]) -> io::Result<Vec<u8>> {
    let mut links = Vec::new();
    for entry in git::entries(staged) {
        let path = entry.splitn(2, |byte| *byte == b'\t').nth(1).unwrap_or_default();
        if !Path::new(OsStr::from_bytes(path)).components().all(|part| matches!(part, Component::Normal(_))) {
            return Err(invalid("the index names a file outside its folder"));
        }
        if entry.starts_with(LINK_MODE) {
            links.extend_from_slice(path);
            links.push(0);
        }
    }
    Ok(links)
}
