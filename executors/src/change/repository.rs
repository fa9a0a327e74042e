//! A Git repository of the worker's own. Git never runs in a step's folder, where the step could have left a
//! hook, a configuration or a link. It works on copies, which the worker makes without following links.

use std::collections::{BTreeMap, BTreeSet};
use std::ffi::OsStr;
use std::fs::{self, File};
use std::io;
use std::os::unix::ffi::OsStrExt;
use std::path::{Path, PathBuf};
use std::sync::Arc;
use std::time::SystemTime;

use sha2::{Digest, Sha256};
use tokio::io::AsyncReadExt;
use tokio::process::Command;

use super::inventory::Inventory;
use crate::checkout::git;
use crate::files::{Listing, invalid, until_dropped};

/// The limit for the files that are not ignored, and for the objects of a repository.
const COPY_BYTES_MAX: u64 = 8 << 30;
const INDEX_BYTES_MAX: u64 = 64 << 20;
const IGNORED_MAX: usize = 100;
const LFS_POINTER_BYTES_MAX: u64 = 1024;
const INIT: &[&str] = &["init", "-q", "--template="];

/// The result of [`stage`].
pub(super) struct Staged {
    pub(super) tree: String,
    /// The names of the paths that have changed since the work began, but are left out.
    pub(super) ignored: Vec<String>,
    pub(super) inventory: Inventory,
    /// The files that should be pointers of Git LFS, but have their content.
    pub(super) plain_lfs: BTreeSet<PathBuf>,
}

/// Writes the objects of a commit to the pack `PREFIX.COMMIT`, and returns the commit's id.
pub(super) async fn extract(
    source: File,
    scratch: &Path,
    revision: &str,
    prefix: &Path,
) -> io::Result<String> {
    const PARTS: &[&str] =
        &[".git/HEAD", ".git/packed-refs", ".git/refs", ".git/objects", "!.git/objects/info"];
    git::run(scratch, INIT).await?;
    fs::remove_file(scratch.join(".git/HEAD"))?;
    copy_parts(source, PARTS, COPY_BYTES_MAX, scratch).await?;

    // With an explicit Git directory, a damaged copy cannot make Git search the folders above it.
    let command = |arguments: &[&str]| {
        git::command(scratch, &[&["--git-dir=.git", "--no-replace-objects"][..], arguments].concat())
    };
    let commit = git::output(command(&["rev-parse", "--verify", &format!("{revision}^{{commit}}")])).await;
    let commit =
        commit.map_err(|_| invalid(format!("the folder's .git does not have the commit {revision}")))?;
    let commit = String::from_utf8_lossy(&commit).trim().to_owned();
    fs::write(scratch.join(".git/shallow"), format!("{commit}\n"))?;
    let objects = git::output(command(&["rev-list", "--objects", "--no-object-names", &commit])).await?;
    let draft = prefix.with_extension(crate::random_name());
    let mut pack = command(&["pack-objects", "-q", "--window=0", "--stdout"]);
    pack.stdout(File::create(&draft)?);
    git::feed(pack, &objects).await?;
    fs::rename(draft, prefix.with_extension(&commit))?;
    Ok(commit)
}

/// Creates the repository `own` with `base` in its index. Git computes the id of each object in the pack anew.
pub(super) async fn create(own: &Path, pack: &Path, base: &str) -> io::Result<()> {
    fs::create_dir_all(own.join(".git/info"))?;
    git::run(own, INIT).await?;
    // An attribute of the agent must not hide a text from the approver.
    fs::write(own.join(".git/info/attributes"), "* !diff\n")?;
    let mut index = git::command(own, &["index-pack", "--stdin"]);
    index.stdin(File::open(pack)?);
    git::output(index).await?;
    git::run(own, &["read-tree", base]).await.map(drop)
}

/// Puts the files of `source` into the index. `since` is the start of the first agent.
pub(super) async fn stage(own: &Path, source: File, since: SystemTime) -> io::Result<Staged> {
    let inventory = Box::pin(take_inventory(own, source)).await?;
    let Inventory { listing, kept, ignored, submodules, in_submodules } = &inventory;
    copy_all(listing, kept.clone(), own).await?;
    for folder in submodules {
        if listing.entries.get(folder).is_some_and(|entry| entry.kind.is_dir()) {
            fs::create_dir_all(own.join(folder))?;
        }
    }
    let plain_lfs = restore_lfs_pointers(own, listing).await?;
    git::run(own, &["add", "--all", "--force"]).await?;
    let mut left_out = ignored | in_submodules;
    left_out.retain(|path| listing.entries.get(path).is_some_and(|entry| entry.changed_at >= since));
    let tree = git::run(own, &["write-tree"]).await?;
    let tree = String::from_utf8_lossy(&tree).trim().to_owned();
    let ignored = summarize(&left_out, kept);
    Ok(Staged { tree, ignored, inventory, plain_lfs })
}

/// Sorts the files of `source` by whether a change includes them. The index of `own` must have the base.
pub(super) async fn take_inventory(own: &Path, source: File) -> io::Result<Inventory> {
    // The agent may have removed or damaged its `.git`, which a change does not need.
    let staged = find_staged(own, source.try_clone()?).await.unwrap_or_default();
    let listing = until_dropped(move |is_cancelled| Listing::of(source, &["*", "!**/.git"], is_cancelled));
    let listing = Arc::new(listing.await?);
    let index = git::run(own, &["ls-files", "-z", "--stage"]).await?;
    let [mut tracked, mut submodules] = <[BTreeSet<PathBuf>; 2]>::default();
    for entry in git::entries(&index) {
        let paths = if entry.starts_with(b"160000") { &mut submodules } else { &mut tracked };
        paths.extend(entry.splitn(2, |byte| *byte == b'\t').nth(1).map(path_of));
    }
    let (inner, files): (BTreeSet<PathBuf>, BTreeSet<PathBuf>) = listing
        .entries
        .iter()
        .filter(|(_, entry)| !entry.kind.is_dir())
        .map(|(path, _)| path.clone())
        .partition(|path| path.ancestors().skip(1).any(|folder| submodules.contains(folder)));
    let mut ignored = find_ignored(&own.with_file_name("rules"), &listing, &files).await?;
    ignored.retain(|path| !tracked.contains(path) && !staged.contains(path));
    if !inner.is_empty() {
        // The rules of a repository do not apply to its submodules.
        ignored.extend(find_ignored(&own.with_file_name("inner-rules"), &listing, &inner).await?);
    }
    let (kept, in_submodules) = (&files - &ignored, &inner - &ignored);
    Ok(Inventory { listing, kept, ignored, submodules, in_submodules })
}

/// Reads the paths in a copy of the agent's index.
async fn find_staged(own: &Path, source: File) -> io::Result<BTreeSet<PathBuf>> {
    const PARTS: &[&str] = &[".git/index", ".git/sharedindex.*"];
    let copy = own.with_file_name("staged");
    fs::create_dir_all(&copy)?;
    git::run(&copy, INIT).await?;
    copy_parts(source, PARTS, INDEX_BYTES_MAX, &copy).await?;
    let command = git::command(&copy, &["--git-dir=.git", "ls-files", "-z"]);
    let paths = output_head(command, INDEX_BYTES_MAX).await?;
    Ok(git::entries(&paths).map(path_of).collect())
}

/// Asks Git in the new folder `rules`, which gets only the `.gitignore` files, so that ignored files need no copy.
async fn find_ignored(
    rules: &Path,
    listing: &Arc<Listing>,
    files: &BTreeSet<PathBuf>,
) -> io::Result<BTreeSet<PathBuf>> {
    fs::create_dir_all(rules.join(".git/info"))?;
    git::run(rules, INIT).await?;
    let is_rule = |path: &&PathBuf| path.ends_with(".gitignore") && listing.entries[*path].kind.is_file();
    let lists = files.iter().filter(is_rule).cloned().collect();
    copy_all(listing, lists, rules).await?;
    // Git fails unless a path matches. `./` keeps a leading colon from being read as a keyword.
    fs::write(rules.join(".git/info/exclude"), "/.git\n")?;
    let mut input = b".git\0".to_vec();
    for path in files {
        input.extend([&b"./"[..], path.as_os_str().as_bytes(), b"\0"].concat());
    }
    // Each match has a file, a line, a pattern and a path. A negated pattern counts as a match too.
    let command = git::command(rules, &["check-ignore", "--no-index", "--verbose", "--stdin", "-z"]);
    let output = git::feed(command, &input).await?;
    let fields = Vec::from_iter(output.split(|byte| *byte == 0));
    let ignored = fields.as_chunks::<4>().0.iter().filter(|found| !found[2].starts_with(b"!"));
    Ok(ignored.filter_map(|found| found[3].strip_prefix(b"./")).map(path_of).collect())
}

/// Replaces each file of Git LFS with the pointer in the base that has its hash. Returns the files without one.
async fn restore_lfs_pointers(own: &Path, listing: &Listing) -> io::Result<BTreeSet<PathBuf>> {
    const FILES: &str = ":(attr:filter=lfs)";
    let in_base = git::run(own, &["ls-files", "-z", "--stage", FILES]).await?;
    let in_base = String::from_utf8_lossy(&in_base).into_owned();
    let is_file = |entry: &&str| entry.starts_with("100");
    let ids = Vec::from_iter(in_base.split('\0').filter(is_file).filter_map(|entry| entry.split(' ').nth(1)));
    let mut pointers: BTreeMap<String, Vec<u8>> = BTreeMap::new();
    for id in ids {
        let command = git::command(own, &["cat-file", "blob", id]);
        let blob = output_head(command, LFS_POINTER_BYTES_MAX).await?;
        if let Some(hash) = hash_in_pointer(&blob) {
            pointers.insert(hash, blob);
        }
    }
    let paths = git::run(own, &["ls-files", "-z", "--cached", "--others", FILES]).await?;
    let mut paths = Vec::from_iter(git::entries(&paths).map(path_of));
    paths.retain(|path| listing.entries.get(path).is_some_and(|entry| entry.kind.is_file()));
    let own = own.to_owned();
    let restored = until_dropped(move |is_cancelled| {
        let mut plain = BTreeSet::new();
        for path in paths.into_iter().take_while(|_| !is_cancelled()) {
            let (copy, mut hash) = (own.join(&path), digest_io::IoWrapper(Sha256::new()));
            let bytes = io::copy(&mut File::open(&copy)?, &mut hash)?;
            if let Some(pointer) = pointers.get(&hex::encode(hash.0.finalize())) {
                fs::write(&copy, pointer)?;
            } else if bytes > LFS_POINTER_BYTES_MAX
                || (bytes > 0 && hash_in_pointer(&fs::read(&copy)?).is_none())
            {
                plain.insert(path);
            }
        }
        Ok(plain)
    });
    restored.await
}

fn hash_in_pointer(blob: &[u8]) -> Option<String> {
    let text = std::str::from_utf8(blob).ok().filter(|text| text.len() as u64 <= LFS_POINTER_BYTES_MAX)?;
    text.lines().skip(1).find_map(|line| line.strip_prefix("oid sha256:")).map(str::to_owned)
}

/// Copies the regular files that `parts` select in the folder's `.git`.
async fn copy_parts(
    source: File,
    parts: &'static [&'static str],
    bytes_max: u64,
    into: &Path,
) -> io::Result<()> {
    let listing = until_dropped(move |is_cancelled| Listing::of(source, parts, is_cancelled)).await?;
    if listing.bytes() > bytes_max {
        let limit = bytes_max >> 20;
        return Err(invalid(format!("the folder's .git has more than {limit} MiB: use a shallow clone")));
    }
    let files = listing.entries.iter().filter(|(_, entry)| entry.kind.is_file());
    let files: BTreeSet<PathBuf> = files.map(|(path, _)| path.clone()).collect();
    copy_all(&Arc::new(listing), files, into).await
}

async fn copy_all(listing: &Arc<Listing>, paths: BTreeSet<PathBuf>, into: &Path) -> io::Result<()> {
    let (listing, into) = (listing.clone(), into.to_owned());
    if paths.iter().map(|path| listing.entries[path].bytes).fold(0, u64::saturating_add) > COPY_BYTES_MAX {
        let limit = COPY_BYTES_MAX >> 30;
        return Err(invalid(format!(
            "the repository has more than {limit} GiB: add large files to .gitignore"
        )));
    }
    let copied = until_dropped(move |is_cancelled| {
        paths.iter().take_while(|_| !is_cancelled()).try_for_each(|path| listing.copy(path, &into))
    });
    copied.await
}

/// Names a whole folder if it has no file that is kept.
fn summarize(left_out: &BTreeSet<PathBuf>, kept: &BTreeSet<PathBuf>) -> Vec<String> {
    let used: BTreeSet<&Path> =
        kept.iter().flat_map(|path| path.ancestors()).chain([Path::new("")]).collect();
    let name = |path: &PathBuf| match path.ancestors().skip(1).filter(|folder| !used.contains(*folder)).last()
    {
        Some(folder) => format!("{:.200}/", folder.to_string_lossy()),
        None => format!("{:.200}", path.to_string_lossy()),
    };
    let names: BTreeSet<String> = left_out.iter().map(name).collect();
    let more = names.len().saturating_sub(IGNORED_MAX);
    names.into_iter().take(IGNORED_MAX).chain((more > 0).then(|| format!("and {more} more"))).collect()
}

/// Reads at most one byte more than `bytes_max` from the output of git.
pub(super) async fn output_head(mut command: Command, bytes_max: u64) -> io::Result<Vec<u8>> {
    let (mut child, mut output) = (command.stderr(std::process::Stdio::null()).spawn()?, Vec::new());
    child.stdout.take().expect("the output is piped").take(bytes_max + 1).read_to_end(&mut output).await?;
    if output.len() as u64 <= bytes_max && !child.wait().await?.success() {
        return Err(io::Error::other("git could not read the change"));
    }
    Ok(output)
}

pub(super) fn path_of(bytes: &[u8]) -> PathBuf {
    OsStr::from_bytes(bytes).into()
}
