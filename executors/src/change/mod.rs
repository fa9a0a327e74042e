//! Turns the files that an agent has left into the value `change`: a base commit, a tree and a patch.

mod repository;
#[cfg(test)]
mod tests;

use std::collections::BTreeMap;
use std::fs::{self, File};
use std::io;
use std::os::unix::fs::PermissionsExt;
use std::path::{Path, PathBuf};
use std::time::SystemTime;

use orc_client::wire::{ArtifactRef, Change, ChangedFile, LogStream, codes};
use orc_client::{TaskCtx, TaskError, Upload};
use serde::{Deserialize, Serialize};
use tokio::io::AsyncReadExt;

use crate::checkout::{Checkout, git};
use crate::checkpoint::{read_optional, store, write_whole};
use crate::files::{Patterns, invalid, open_below};
use crate::process::Folder;
use crate::setup::{StepSetup, files_failed, transfer_failed, turn_to_unpack, unless_cancelled};
use crate::store_outage::{Work, wait_out};
use crate::workdir::AttemptDir;

/// The private file with the [`Start`] of each repository in a folder.
pub(crate) const STARTS: &str = "change.json";
const DEFAULT_PATCH_BYTES: u64 = 4 << 20;
/// The list of files is part of step outputs and of an approval's request, which have limits.
const FILES_MAX: usize = 1000;
const DIFF: &[&str] = &["diff-tree", "-r", "--no-renames"];
/// The limit for a patch whose binary files are not compressed.
const TEXT_BYTES_MAX: u64 = 128 << 20;

#[derive(Clone, Debug, Default, Deserialize)]
#[serde(default, rename_all = "camelCase")]
pub(crate) struct ChangeOptions {
    protect: Vec<String>,
    max_bytes: Option<u64>,
}

/// The state of a repository before the first agent. Later attempts and rounds keep it.
#[derive(Clone, Serialize, Deserialize)]
struct Start {
    base: String,
    /// When the first agent began. `None` until then.
    at: Option<SystemTime>,
}

pub(crate) struct Baseline {
    /// The folder of the attempt. It is opened in advance, because the agent could replace it with a link.
    root: File,
    /// The root of the repository within that folder.
    inside: PathBuf,
    base: String,
    began_at: SystemTime,
    /// The objects of the base commit.
    pack: PathBuf,
    protected: Patterns,
    patch_bytes_max: u64,
}

struct Difference {
    tree: String,
    files: Vec<ChangedFile>,
    ignored: Vec<String>,
    patch: Vec<u8>,
    /// The patch with binary files as text, in which a secret can be found.
    text: Vec<u8>,
}

/// Makes the merge commit of a new checkout the base of its workspace. No order names that commit, and a step may
/// move `HEAD` before the first agent begins.
pub(crate) fn record_merge(private: &Path, commit: &str) -> io::Result<()> {
    let starts = BTreeMap::from([(PathBuf::new(), Start { base: commit.to_owned(), at: None })]);
    write_whole(&private.join(STARTS), &serde_json::to_vec(&starts)?)
}

impl Baseline {
    /// Records the base commit before the agent starts. `private` is a folder that lasts as long as `dir`.
    pub(crate) async fn take(
        ctx: &TaskCtx,
        dir: &AttemptDir,
        private: &Path,
        options: &ChangeOptions,
    ) -> Result<Self, TaskError> {
        let working = dir.path.strip_prefix(&dir.root).or_else(|_| dir.path.strip_prefix(crate::run::MOUNT));
        let setup = StepSetup::of(ctx)?;
        let (root, working) = match working {
            Ok(working) => (&dir.root, working),
            Err(_) if setup.is_isolated() => {
                return Err(failed(invalid("the `workdir` is outside the step's folder")));
            }
            Err(_) => (&dir.path, Path::new("")),
        };
        // Without a workspace, this attempt has just made the merge, so it is still `HEAD`.
        let commit = setup.checkout.as_ref().and_then(Checkout::unmerged_commit);
        unless_cancelled(ctx, Self::read(root, working, commit, private, options)).await?
    }

    async fn read(
        root: &Path,
        working: &Path,
        checked_out: Option<&str>,
        private: &Path,
        options: &ChangeOptions,
    ) -> Result<Self, TaskError> {
        let (scratch, _turn) = (private_folder()?, turn_to_unpack(private).await);
        let read = async {
            let (root, now) = (File::open(root)?, SystemTime::now());
            let starts = read_optional(&private.join(STARTS))?.unwrap_or_else(|| b"{}".to_vec());
            let mut starts: BTreeMap<PathBuf, Start> = serde_json::from_slice(&starts)?;
            let inside = find_repository(&root, working, &starts)?;
            let first = checked_out.filter(|_| inside.as_os_str().is_empty()).unwrap_or("HEAD");
            let mut start =
                starts.get(&inside).cloned().unwrap_or_else(|| Start { base: first.to_owned(), at: None });
            let began_at = *start.at.get_or_insert(now);
            let prefix = private.join("base");
            if !prefix.with_extension(&start.base).exists() {
                let source = open_below(root.try_clone()?, &inside, false)?;
                start.base = repository::extract(source, scratch.path(), &start.base, &prefix).await?;
            }
            starts.insert(inside.clone(), start.clone());
            write_whole(&private.join(STARTS), &serde_json::to_vec(&starts)?)?;
            let (pack, protected) = (prefix.with_extension(&start.base), Patterns::new(&options.protect)?);
            let patch_bytes_max =
                options.max_bytes.unwrap_or(DEFAULT_PATCH_BYTES).min(Change::PATCH_BYTES_MAX);
            Ok::<_, io::Error>(Self {
                root,
                inside,
                base: start.base,
                began_at,
                pack,
                protected,
                patch_bytes_max,
            })
        };
        read.await.map_err(failed)
    }

    /// Compares the folder with the base, and stores the patch. `credentials` are those of the worker.
    pub(crate) async fn change(
        &self,
        ctx: &TaskCtx,
        credentials: &[(String, String)],
    ) -> Result<Change, TaskError> {
        let Difference { tree, files, ignored, patch, text } =
            unless_cancelled(ctx, self.compare()).await??;
        check_secrets(ctx, credentials, &text)?;
        if files.iter().any(|file| file.binary) {
            // The node searches each upload for the secrets of other steps, but a patch has binary files only as
            // compressed deltas. The patch then replaces this upload.
            let added = Vec::from_iter(added_lines(&text).flatten().copied());
            upload(ctx, &added).await?;
        }
        let mut change = Change::new(&self.base, tree, upload(ctx, &patch).await?);
        ctx.log_to(&LogStream::System, format!("Files changed since {:.12}: {}", change.base, files.len()));
        (change.files, change.ignored) = (files, ignored);
        Ok(change)
    }

    async fn compare(&self) -> Result<Difference, TaskError> {
        let (scratch, base) = (private_folder()?, self.base.as_str());
        let own = scratch.path().join("own");
        let compared = async {
            repository::create(&own, &self.pack, base).await?;
            let source = open_below(self.root.try_clone()?, &self.inside, false)?;
            let ignored = repository::stage(&own, source, self.began_at).await?;
            let tree = git::run(&own, &["write-tree"]).await?;
            let tree = String::from_utf8_lossy(&tree).trim().to_owned();
            let files = changed_files(&own, base, &tree).await?;
            let text = patch(&own, "--text", base, &tree, TEXT_BYTES_MAX).await?;
            let patch = patch(&own, "--binary", base, &tree, self.patch_bytes_max).await?;
            Ok::<_, io::Error>(Difference { tree, files, ignored, patch, text })
        };
        let difference = compared.await.map_err(failed)?;
        self.check(&difference).map(|()| difference)
    }

    fn check(&self, Difference { files, patch, text, .. }: &Difference) -> Result<(), TaskError> {
        // A link in the place of a protected folder would supply its content.
        let is_protected = |path: &Path| self.protected.selects(path) || self.protected.names_folder(path);
        let protected =
            files.iter().map(|file| file.path.as_str()).filter(|path| is_protected(Path::new(path)));
        let protected = Vec::from_iter(protected.take(10)).join(", ");
        if !protected.is_empty() {
            let message = format!(
                "the agent changed protected paths: {protected}. Correct the prompt or `change.protect`"
            );
            return Err(TaskError::permanent("CHANGE_PROTECTED", message));
        }
        let excess = if files.len() > FILES_MAX {
            format!("the change has {} files, but the limit is {FILES_MAX}: divide the task", files.len())
        } else if patch.len() as u64 > self.patch_bytes_max {
            format!("the patch is larger than {} bytes: raise `change.maxBytes`", self.patch_bytes_max)
        } else if text.len() as u64 > TEXT_BYTES_MAX {
            format!("the changed files have more than {} MiB: divide the task", TEXT_BYTES_MAX >> 20)
        } else if added_lines(text).map(|line| line.len() as u64).sum::<u64>() > Change::PATCH_BYTES_MAX {
            format!("the change adds more than {} MiB: divide the task", Change::PATCH_BYTES_MAX >> 20)
        } else {
            return Ok(());
        };
        Err(TaskError::permanent("CHANGE_TOO_LARGE", excess + ", or add generated files to .gitignore"))
    }
}

/// A known repository comes first, so that an agent cannot choose another base with `git init`.
fn find_repository(root: &File, working: &Path, known: &BTreeMap<PathBuf, Start>) -> io::Result<PathBuf> {
    let working: PathBuf = working.iter().filter(|name| *name != ".").collect();
    let has_git = |folder: &&Path| {
        root.try_clone().and_then(|root| open_below(root, &folder.join(".git"), false)).is_ok()
    };
    let found = working.ancestors().find(|folder| known.contains_key(*folder));
    let found = found.or_else(|| working.ancestors().find(has_git)).map(Path::to_owned);
    found.ok_or_else(|| {
        invalid("the step's folder is not a Git clone: use `checkout`, or clone into its workspace")
    })
}

async fn changed_files(own: &Path, base: &str, tree: &str) -> io::Result<Vec<ChangedFile>> {
    let statuses = git::run(own, &[DIFF, &["-z", "--name-status", base, tree]].concat()).await?;
    let counts = git::run(own, &[DIFF, &["-z", "--numstat", base, tree]].concat()).await?;
    let mut files = Vec::new();
    for (status, counts) in git::entries(&statuses).step_by(2).zip(git::entries(&counts)) {
        let (counts, mut file) = (String::from_utf8_lossy(counts), ChangedFile::default());
        let mut fields = counts.splitn(3, '\t');
        let [added, removed, path] = [(); 3].map(|()| fields.next().unwrap_or_default());
        (file.additions, file.deletions) = (added.parse().unwrap_or(0), removed.parse().unwrap_or(0));
        (file.path, file.binary) = (path.to_owned(), added == "-");
        file.status = String::from(match status {
            b"A" => "added",
            b"D" => "deleted",
            _ => "modified",
        });
        files.push(file);
    }
    Ok(files)
}

/// Reads at most one byte more than `bytes_max`.
async fn patch(own: &Path, form: &str, base: &str, tree: &str, bytes_max: u64) -> io::Result<Vec<u8>> {
    let mut command = git::command(own, &[DIFF, &["--patch", form, "--full-index", base, tree]].concat());
    let (mut child, mut patch) = (command.stderr(std::process::Stdio::null()).spawn()?, Vec::new());
    child.stdout.take().expect("the output is piped").take(bytes_max + 1).read_to_end(&mut patch).await?;
    if patch.len() as u64 <= bytes_max && !child.wait().await?.success() {
        return Err(io::Error::other("git could not write the patch"));
    }
    Ok(patch)
}

/// Viewers can read a patch, and hiding a secret in it would change the tree.
fn check_secrets(ctx: &TaskCtx, credentials: &[(String, String)], patch: &[u8]) -> Result<(), TaskError> {
    let credentials = credentials.iter().map(|(name, value)| (name.as_str(), value.as_str()));
    let secrets = ctx.secrets().into_iter().flat_map(|secrets| secrets.iter()).chain(credentials);
    let secrets = secrets.filter(|(name, _)| !orc_api::setup::TaskSecrets::is_mask(name));
    match Change::added_secret(patch, secrets) {
        Some(name) => Err(failed(invalid(format!("it adds the secret {name}: keep that from the agent")))),
        None => Ok(()),
    }
}

fn added_lines(patch: &[u8]) -> impl Iterator<Item = &[u8]> {
    patch.split_inclusive(|byte| *byte == b'\n').filter(|line| line.starts_with(b"+"))
}

async fn upload(ctx: &TaskCtx, patch: &[u8]) -> Result<ArtifactRef, TaskError> {
    let (archive, store) = (archive(patch).map_err(failed)?, store(ctx)?);
    let upload = Upload::artifact(ctx.task_id(), ctx.token(), Change::ARTIFACT);
    let send = || async { store.upload_file(&upload, archive.path()).await.map_err(upload_failed) };
    Ok(unless_cancelled(ctx, wait_out(ctx, Work::Done, send)).await??.reference())
}

fn archive(patch: &[u8]) -> io::Result<tempfile::NamedTempFile> {
    let (mut archive, mut header) =
        (tar::Builder::new(tempfile::NamedTempFile::new()?), tar::Header::new_gnu());
    header.set_entry_type(tar::EntryType::Regular);
    header.set_size(patch.len() as u64);
    header.set_mode(0o644);
    header.set_uid(0);
    header.set_gid(0);
    archive.append_data(&mut header, Change::PATCH_FILE, patch)?;
    archive.into_inner()
}

/// A temporary folder that other users cannot read.
pub(crate) fn private_folder() -> Result<Folder, TaskError> {
    let folder = Folder::new()?;
    fs::set_permissions(folder.path(), fs::Permissions::from_mode(0o700)).map_err(files_failed)?;
    Ok(folder)
}

/// The node refuses a patch with the secret of another step.
fn upload_failed(error: orc_client::Error) -> TaskError {
    let error = transfer_failed(error);
    if error.code == codes::VALIDATION_FAILED { failed(invalid(error.message)) } else { error }
}

fn failed(error: io::Error) -> TaskError {
    let TaskError { message, retryable, .. } = files_failed(error);
    TaskError {
        retryable,
        ..TaskError::new("CHANGE_FAILED", format!("the change cannot be recorded: {message}"))
    }
}
