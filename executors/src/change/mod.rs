//! Turns the files that an agent has left into the value `change`: a base commit, a tree and a patch.

mod aside;
mod caches;
mod diff;
mod inventory;
mod journal;
mod lost;
mod onto;
mod outside;
mod repository;
#[cfg(test)]
mod tests;

use std::collections::{BTreeMap, BTreeSet};
use std::fs::{self, File};
use std::io;
use std::os::unix::fs::PermissionsExt;
use std::path::{Path, PathBuf};
use std::time::SystemTime;

use orc_client::wire::{ArtifactRef, Change, ChangedFile, LogStream, codes};
use orc_client::{TaskCtx, TaskError, Upload};
use orc_internal::redaction::secret_in_patch;
use serde::{Deserialize, Serialize};

use crate::checkout::{Checkout, source::Source};
use crate::checkpoint::{read_optional, store, write_whole};
use crate::files::{Listing, Patterns, invalid, open_below, until_dropped};
use crate::place::Place;
use crate::process::Folder;
use crate::setup::{StepSetup, files_failed, transfer_failed, turn_to_unpack, unless_cancelled};
use crate::store_outage::{Work, wait_out};
pub(crate) use aside::Aside;
use diff::{Diff, Entry};
use inventory::Prepared;
pub(crate) use inventory::{Inventory, LeftOut};
use lost::Lost;
use onto::Lineage;
pub(crate) use outside::Written;
use outside::{Kind, OuterFolder};
use repository::Staged;

/// The private file with the [`Start`] of each repository in a folder.
pub(crate) const STARTS: &str = "change.json";
const DEFAULT_PATCH_BYTES: u64 = 4 << 20;
/// The list of files is part of step outputs and of an approval's request, which have limits. A rename counts once.
const FILES_MAX: usize = 1000;
/// The limit for the lists of a change as JSON. The rest of an output is left for the agent's answer.
const LISTS_BYTES_MAX: usize = crate::RESULT_BYTES_MAX - (32 << 10);
/// The limit for a new or binary file. Git needs at least 40 bytes of memory for each line that it compares.
const LINES_MAX: u64 = 4_000_000;
/// The limit for a patch whose binary files are not compressed.
const TEXT_BYTES_MAX: u64 = 128 << 20;
const PROTECTED: &str = "CHANGE_PROTECTED";
const CONFLICTED: &str = "CHANGE_CONFLICTED";
const TOO_LARGE: &str = "CHANGE_TOO_LARGE";

#[derive(Clone, Debug, Default, Deserialize)]
#[serde(default, rename_all = "camelCase")]
pub(crate) struct ChangeOptions {
    protect: Vec<String>,
    max_bytes: Option<u64>,
    onto: Option<Vec<String>>,
}

/// The state of a repository before the first agent. Later attempts and rounds keep it, unless `onto` moves it.
#[derive(Clone, Serialize, Deserialize)]
struct Start {
    base: String,
    /// When the first agent began. `None` until then.
    at: Option<SystemTime>,
    #[serde(default)]
    lineage: Lineage,
    #[serde(default)]
    prepared: Prepared,
}

impl Start {
    fn new(base: &str) -> Self {
        Self { base: base.to_owned(), at: None, lineage: Lineage::default(), prepared: Prepared::default() }
    }

    fn read_all(private: &Path) -> io::Result<BTreeMap<PathBuf, Self>> {
        let starts = read_optional(&private.join(STARTS))?.unwrap_or_else(|| b"{}".to_vec());
        Ok(serde_json::from_slice(&starts)?)
    }

    fn write(&self, private: &Path, inside: &Path) -> io::Result<()> {
        let mut starts = Self::read_all(private)?;
        starts.insert(inside.to_owned(), self.clone());
        write_whole(&private.join(STARTS), &serde_json::to_vec(&starts)?)
    }
}

pub(crate) struct Baseline {
    /// The folder of the attempt. It is opened in advance, because the agent could replace it with a link.
    root: File,
    /// The root of the repository within that folder.
    inside: PathBuf,
    private: PathBuf,
    base: String,
    lineage: Lineage,
    /// The step's `onto`.
    parents: Vec<String>,
    began_at: SystemTime,
    /// Whether no agent has worked in the repository yet.
    is_first: bool,
    prepared: Prepared,
    outer_folders: Vec<OuterFolder>,
    /// The objects of the base commit.
    pack: PathBuf,
    protected: Patterns,
    patch_bytes_max: u64,
}

struct Difference {
    tree: String,
    files: Vec<ChangedFile>,
    ignored: Vec<String>,
    inventory: Inventory,
    patch: Vec<u8>,
    /// The patch with binary files as text, in which a secret can be found.
    text: Vec<u8>,
}

/// Makes the merge commit of a new checkout the base of its workspace. No order names that commit, and a step may
/// move `HEAD` before the first agent begins.
pub(crate) fn record_merge(private: &Path, commit: &str) -> io::Result<()> {
    let starts = BTreeMap::from([(PathBuf::new(), Start::new(commit))]);
    write_whole(&private.join(STARTS), &serde_json::to_vec(&starts)?)
}

impl Baseline {
    /// Records or moves the base commit before the agent starts. `private` is a folder that lasts as long as the step's.
    pub(crate) async fn take(
        place: Place<'_>,
        private: &Path,
        options: &ChangeOptions,
    ) -> Result<Self, TaskError> {
        let Place { ctx, dir, .. } = place;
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
        let mut baseline =
            unless_cancelled(ctx, Self::read(root, working, commit, private, options)).await??;
        let repository = root.join(&baseline.inside);
        for folder in OuterFolder::all_of(place).into_iter().chain([OuterFolder::git(root, &repository)]) {
            let watched =
                unless_cancelled(ctx, folder.watch(&repository, private, baseline.is_first)).await?;
            baseline.outer_folders.extend(watched.map_err(failed)?);
        }
        baseline.carry_needed().await.map_err(failed)?;
        if baseline.parents.is_empty() {
            return Ok(baseline);
        }
        if dir.is_of_operator() {
            return Err(failed(invalid(
                "`change.onto` needs a workspace: remove `workdir`, or set `workspace`",
            )));
        }
        if !unless_cancelled(ctx, baseline.plan_move(Source::Node(ctx), &baseline.parents)).await?? {
            return Ok(baseline);
        }
        let moved = unless_cancelled(ctx, Self::read(root, working, commit, private, options)).await??;
        ctx.log_to(&LogStream::System, format!("Merged {} into the folder", moved.parents.join(" and ")));
        Ok(Self { outer_folders: baseline.outer_folders, ..moved })
    }

    /// The record of the folder around the repository stays on its worker, but a deletion there moves to the next one.
    async fn carry_needed(&mut self) -> io::Result<()> {
        let Some(root) = self.outer_folders.iter_mut().find(|folder| folder.kind == Kind::Root) else {
            return Ok(());
        };
        if !self.is_first {
            root.needed.clone_from(&self.prepared.needed_beside);
            return Ok(());
        }
        self.prepared.needed_beside.clone_from(&root.needed);
        self.update_start(|start| start.prepared.clone_from(&self.prepared)).await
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
            let starts = Start::read_all(private)?;
            let inside = find_repository(&root, working, &starts)?;
            Aside::recover(open_below(root.try_clone()?, &inside, false), aside::STORE).await?;
            let first = checked_out.filter(|_| inside.as_os_str().is_empty()).unwrap_or("HEAD");
            let mut start = starts.get(&inside).cloned().unwrap_or_else(|| Start::new(first));
            if std::mem::take(&mut start.lineage.is_unwritten) {
                let repository = open_below(root.try_clone()?, &inside, false)?;
                journal::apply(repository.try_clone()?).await?;
                start.write(private, &inside)?;
                journal::discard(repository)?;
            }
            let prefix = private.join("base");
            if !prefix.with_extension(&start.base).exists() {
                let source = open_below(root.try_clone()?, &inside, false)?;
                start.base = repository::extract(source, scratch.path(), &start.base, &prefix).await?;
            }
            let (pack, protected) = (prefix.with_extension(&start.base), Patterns::new(&options.protect)?);
            let is_first = start.at.is_none();
            if is_first {
                let (own, source) =
                    (scratch.path().join("own"), open_below(root.try_clone()?, &inside, false)?);
                repository::create(&own, &pack, &start.base).await?;
                let inventory = Box::pin(repository::take_inventory(&own, source)).await?;
                start.prepared =
                    until_dropped(move |is_cancelled| Ok(inventory.prepared(is_cancelled))).await?;
            }
            let began_at = *start.at.get_or_insert(now);
            start.write(private, &inside)?;
            let patch_bytes_max =
                options.max_bytes.unwrap_or(DEFAULT_PATCH_BYTES).min(Change::PATCH_BYTES_MAX);
            Ok::<_, io::Error>(Self {
                root,
                inside,
                private: private.to_owned(),
                base: start.base,
                lineage: start.lineage,
                parents: options.onto.clone().unwrap_or_default(),
                began_at,
                is_first,
                prepared: start.prepared,
                outer_folders: Vec::new(),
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
    ) -> Result<(Change, Inventory), TaskError> {
        let Difference { tree, files, ignored, inventory, patch, text } =
            unless_cancelled(ctx, self.compare()).await??;
        check_secrets(ctx, credentials, &text)?;
        if files.iter().any(|file| file.binary) {
            // The node searches each upload for the secrets of other steps, but a patch has binary files only as
            // compressed deltas. The patch then replaces this upload.
            let added = Vec::from_iter(added_lines(&text).flatten().copied());
            upload_patch(ctx, &added).await?;
        }
        let mut change = Change::new(&self.base, tree, upload_patch(ctx, &patch).await?);
        ctx.log_to(
            &LogStream::System,
            format!("Files changed since {:.12}: {}", change.base, file_count(&files)),
        );
        self.remember((!files.is_empty()).then_some(change.tree.as_str())).await.map_err(failed)?;
        (change.files, change.ignored, change.parents) = (files, ignored, self.parents.clone());
        Ok((change, inventory))
    }

    pub(crate) async fn written_outside(&self) -> io::Result<Vec<Written>> {
        let folders = self.outer_folders.clone().into_iter();
        let written = until_dropped(move |is_cancelled| {
            folders.filter_map(|folder| folder.written(is_cancelled).transpose()).collect()
        });
        written.await
    }

    pub(crate) async fn left_out(&self, inventory: Inventory) -> Result<LeftOut, TaskError> {
        let (prepared, since) = (self.prepared.clone(), self.began_at);
        let left_out =
            until_dropped(move |is_cancelled| Ok(inventory.left_out(&prepared, since, is_cancelled)));
        left_out.await.map_err(failed)
    }

    /// The prepared files that the repository and the folders `outside` lack now.
    pub(crate) async fn missing(&self, lost: &Lost, outside: &[Written]) -> io::Result<Vec<PathBuf>> {
        let (root, lost, outside) = (self.open()?, lost.clone(), outside.to_vec());
        let missing = until_dropped(move |is_cancelled| {
            let mut missing = lost.missing(|| Listing::of(root, &["*", "!**/.git"], is_cancelled));
            missing.extend(outside.iter().flat_map(|written| written.missing(is_cancelled)));
            Ok(missing)
        });
        missing.await
    }

    async fn remember(&self, tree: Option<&str>) -> io::Result<()> {
        self.update_start(|start| start.lineage.accept(tree)).await
    }

    async fn update_start(&self, update: impl FnOnce(&mut Start)) -> io::Result<()> {
        let _turn = turn_to_unpack(&self.private).await;
        let Some(mut start) = Start::read_all(&self.private)?.remove(&self.inside) else { return Ok(()) };
        update(&mut start);
        start.write(&self.private, &self.inside)
    }

    /// Moves `paths` out of the repository's working tree.
    pub(crate) fn set_aside(&self, paths: &[PathBuf]) -> io::Result<Aside> {
        Aside::take(self.open()?, aside::STORE, paths)
    }

    fn open(&self) -> io::Result<File> {
        open_below(self.root.try_clone()?, &self.inside, false)
    }

    /// Each limit is tested before the work that it bounds.
    async fn compare(&self) -> Result<Difference, TaskError> {
        let scratch = private_folder()?;
        let own = scratch.path().join("own");
        repository::create(&own, &self.pack, &self.base).await.map_err(failed)?;
        let source = self.open().map_err(failed)?;
        let Staged { tree, ignored, inventory, plain_lfs } =
            repository::stage(&own, source, self.began_at).await.map_err(failed)?;
        let diff = Diff { own: &own, base: &self.base, tree: &tree };
        let paths = diff.paths().await.map_err(failed)?;
        self.check_paths(&paths, &plain_lfs)?;
        check_count(paths.len().div_ceil(2))?;
        let growth = diff.growth(&paths).await.map_err(failed)?;
        self.check_sizes(growth.text_bytes, growth.bytes)?;
        if let Some(path) = diff.find_long(&paths, LINES_MAX).await.map_err(failed)? {
            return Err(too_large(format!("{} has more than {LINES_MAX} lines: divide it", path.display())));
        }
        let marked = names(self.lineage.find_markers(&own).await.map_err(failed)?.iter());
        if !marked.is_empty() {
            let message = format!(
                "these files still have conflict markers in their text or name: {marked}. Resolve the conflicts"
            );
            return Err(TaskError::permanent(CONFLICTED, message));
        }
        let files = diff.files().await.map_err(failed)?;
        check_count(file_count(&files))?;
        check_lists(&files, &ignored)?;
        let patch = diff.patch("--binary", self.patch_bytes_max).await.map_err(failed)?;
        self.check_sizes(patch.len() as u64, 0)?;
        let text = diff.patch("--text", TEXT_BYTES_MAX).await.map_err(failed)?;
        if text.len() as u64 > TEXT_BYTES_MAX {
            let limit = TEXT_BYTES_MAX >> 20;
            return Err(too_large(format!("the changed files have more than {limit} MiB: divide the task")));
        }
        self.check_sizes(0, added_lines(&text).map(|line| line.len() as u64).sum())?;
        Ok(Difference { tree, files, ignored, inventory, patch, text })
    }

    fn check_paths(&self, paths: &[Entry], plain_lfs: &BTreeSet<PathBuf>) -> Result<(), TaskError> {
        let protected = names(self.lineage.own_paths(paths).iter().filter(|path| self.is_protected(path)));
        let of_lfs = names(paths.iter().map(|entry| &entry.path).filter(|path| plain_lfs.contains(*path)));
        let state = if self.lineage.has_brought_files() { "after the merge of" } else { "in" };
        let base = &self.base;
        let message = if !protected.is_empty() {
            format!(
                "the agent changed protected paths: {protected}. They must stay as {state} the commit \
                 {base:.12}, unless the workflow's author corrects `change.protect`"
            )
        } else if !of_lfs.is_empty() {
            format!(
                "the agent changed files of Git LFS, which a change cannot upload: {of_lfs}. Undo that, and let a \
                 person push them"
            )
        } else {
            return Ok(());
        };
        Err(TaskError::permanent(PROTECTED, message))
    }

    /// A link in the place of a protected folder would supply its content.
    fn is_protected(&self, path: &Path) -> bool {
        self.protected.selects(path) || self.protected.names_folder(path)
    }

    fn check_sizes(&self, patch_bytes: u64, added_bytes: u64) -> Result<(), TaskError> {
        let excess = if patch_bytes > self.patch_bytes_max {
            format!("the patch is larger than {} bytes: raise `change.maxBytes`", self.patch_bytes_max)
        } else if added_bytes > Change::PATCH_BYTES_MAX {
            format!("the change adds more than {} MiB: divide the task", Change::PATCH_BYTES_MAX >> 20)
        } else {
            return Ok(());
        };
        Err(too_large(excess))
    }
}

/// Whether the agent can correct the change that has this error.
pub(crate) fn is_correctable(error: &TaskError) -> bool {
    [PROTECTED, CONFLICTED, TOO_LARGE].contains(&error.code.as_str())
}

/// The first of the paths.
fn names<'p>(paths: impl Iterator<Item = &'p PathBuf>) -> String {
    Vec::from_iter(paths.take(10).map(|path| path.to_string_lossy().into_owned())).join(", ")
}

/// A renamed file has two entries, and counts once.
fn file_count(files: &[ChangedFile]) -> usize {
    files.iter().filter(|file| file.from.is_none()).count()
}

fn check_count(count: usize) -> Result<(), TaskError> {
    if count > FILES_MAX {
        return Err(too_large(format!("the change has more than {FILES_MAX} files: divide the task")));
    }
    Ok(())
}

fn check_lists(files: &[ChangedFile], ignored: &[String]) -> Result<(), TaskError> {
    if serde_json::to_vec(&(files, ignored)).expect("lists serialize").len() > LISTS_BYTES_MAX {
        let limit = LISTS_BYTES_MAX >> 10;
        return Err(too_large(format!(
            "the list of changed paths has more than {limit} KiB: divide the task"
        )));
    }
    Ok(())
}

fn too_large(excess: String) -> TaskError {
    TaskError::permanent(TOO_LARGE, excess + ", or remove generated files or add them to .gitignore")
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

/// Viewers can read a patch, and hiding a secret in it would change the tree.
fn check_secrets(ctx: &TaskCtx, credentials: &[(String, String)], patch: &[u8]) -> Result<(), TaskError> {
    let credentials = credentials.iter().map(|(name, value)| (name.as_str(), value.as_str()));
    let secrets = ctx.secrets().into_iter().flat_map(|secrets| secrets.iter()).chain(credentials);
    let secrets = secrets.filter(|(name, _)| !orc_api::setup::TaskSecrets::is_mask(name));
    match secret_in_patch(patch, secrets) {
        Some(name) => Err(failed(invalid(format!("it adds the secret {name}: keep that from the agent")))),
        None => Ok(()),
    }
}

fn added_lines(patch: &[u8]) -> impl Iterator<Item = &[u8]> {
    patch.split_inclusive(|byte| *byte == b'\n').filter(|line| line.starts_with(b"+"))
}

async fn upload_patch(ctx: &TaskCtx, patch: &[u8]) -> Result<ArtifactRef, TaskError> {
    upload(ctx, Change::ARTIFACT, &[(Change::PATCH_FILE, patch)]).await
}

/// Stores an artifact of the task. Each file has a path and its content.
pub(crate) async fn upload(
    ctx: &TaskCtx,
    name: &str,
    files: &[(&str, &[u8])],
) -> Result<ArtifactRef, TaskError> {
    let (archive, store) = (archive(files).map_err(failed)?, store(ctx)?);
    let upload = Upload::artifact(ctx.task_id(), ctx.token(), name);
    let send = || async { store.upload_file(&upload, archive.path()).await.map_err(upload_failed) };
    Ok(unless_cancelled(ctx, wait_out(ctx, Work::Done, send)).await??.reference())
}

fn archive(files: &[(&str, &[u8])]) -> io::Result<tempfile::NamedTempFile> {
    let mut archive = tar::Builder::new(tempfile::NamedTempFile::new()?);
    for (path, content) in files {
        let mut header = tar::Header::new_gnu();
        header.set_entry_type(tar::EntryType::Regular);
        header.set_size(content.len() as u64);
        header.set_mode(0o644);
        header.set_uid(0);
        header.set_gid(0);
        archive.append_data(&mut header, path, *content)?;
    }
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

pub(crate) fn failed(error: io::Error) -> TaskError {
    let TaskError { message, retryable, .. } = files_failed(error);
    TaskError {
        retryable,
        ..TaskError::new("CHANGE_FAILED", format!("the change cannot be recorded: {message}"))
    }
}
