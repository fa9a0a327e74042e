//! Stores the files and exports of a script with effects. A rebuilt job needs them, but must not run it again.
//!
//! The stored file has four sections: the folder's path, the removed paths, `$ORC_ENV` and `$ORC_PATH`. A tar
//! archive of the changed entries follows. A file with only one section says why the rest could not be stored.
//!
//! The masks of the workspace and their length come last, where older workers do not read. Their files end with the
//! zeros of the archive, which mean no masks.

use std::collections::BTreeMap;
use std::ffi::OsStr;
use std::fs::File;
use std::io::{self, BufRead, BufReader, BufWriter, Write};
use std::os::unix::ffi::OsStrExt;
use std::os::unix::fs::FileExt;
use std::path::{Path, PathBuf};
use std::sync::atomic::{AtomicBool, Ordering};
use std::sync::{Arc, Mutex, PoisonError, Weak};
use std::time::SystemTime;

use orc_client::wire::{LogStream, codes};
use orc_client::{TaskCtx, TaskError};
use rustix::fs::{AtFlags, CWD, renameat, unlinkat};
use tempfile::NamedTempFile;

use super::archive::{list, open_root};
use super::{StoredFolder, check_size, read_section, write_section};
use crate::Workspace;
use crate::exports::{FILE, FILES, add_masks, masks};
use crate::files::{Listed, Listing, invalid, open_inside, remove_tree, unpack_without, until_dropped};
use crate::output::read_plain;
use crate::setup::files_failed;
use crate::store_outage::{out_of_time, time_for_uploads};
use crate::toolchains::check_unchanged;

/// The cluster keeps a checkpoint of this name as long as the workspace.
const SESSION: &str = "orc.effects";

/// Notices whether other attempts use a folder at the same time.
#[derive(Debug)]
pub(crate) struct Overlap {
    users: Arc<Users>,
    service: Option<Arc<()>>,
}

#[derive(Debug, Default)]
struct Users {
    have_overlapped: AtomicBool,
    /// Each service holds a clone.
    services: Arc<()>,
}

impl Overlap {
    pub(crate) fn enter(folder: &Path) -> Self {
        static USERS: Mutex<BTreeMap<PathBuf, Weak<Users>>> = Mutex::new(BTreeMap::new());
        let mut users = USERS.lock().unwrap_or_else(PoisonError::into_inner);
        users.retain(|_, shared| shared.strong_count() > 0);
        let shared = users
            .get(folder)
            .and_then(Weak::upgrade)
            .inspect(|shared| shared.have_overlapped.store(true, Ordering::Relaxed));
        let shared = shared.unwrap_or_default();
        users.insert(folder.to_owned(), Arc::downgrade(&shared));
        Self { users: shared, service: None }
    }

    pub(crate) fn mark_as_service(&mut self) {
        self.service = Some(Arc::clone(&self.users.services));
    }

    /// Whether another attempt is using the folder now.
    pub(crate) fn is_ongoing(&self) -> bool {
        Arc::strong_count(&self.users) > 1
    }

    /// The same without services.
    pub(crate) fn has_parallel_step(&self) -> bool {
        Arc::strong_count(&self.users) > Arc::strong_count(&self.users.services)
    }
}

/// The content of a workspace before a script with effects.
pub(crate) struct Baseline<'a> {
    workspace: &'a Workspace,
    listing: io::Result<Listing>,
    taken_at: SystemTime,
}

/// Restores what the step once left, or prepares to store it. `attempt` is the folder with the files of exports.
pub(crate) async fn before_script<'a>(
    ctx: &TaskCtx,
    workspace: Option<&'a Workspace>,
    attempt: &Path,
) -> Result<Option<Baseline<'a>>, TaskError> {
    let wanted = ctx.setup().and_then(|setup| setup.workspace.as_ref()?.effects.as_deref());
    let Some((wanted, workspace)) = wanted.zip(workspace) else { return Ok(None) };
    let (folder, attempt) = (StoredFolder::of(workspace), attempt.to_owned());
    if wanted == "store" {
        let listing = until_dropped(move |is_cancelled| list(&folder, is_cancelled)).await;
        return Ok(Some(Baseline { workspace, listing, taken_at: SystemTime::now() }));
    }
    let lost = || TaskError::permanent(codes::ARTIFACT_LOST, "the step's stored files are lost");
    let stored = super::find(ctx, Some(SESSION)).await?.conversation.ok_or_else(lost)?;
    let file = super::download(ctx, &stored, &folder.private).await?;
    until_dropped(move |_| unpack(&folder, &attempt, file)).await.map(|()| None).map_err(files_failed)
}

impl Baseline<'_> {
    /// The effects have happened, so an error here does not fail the step.
    pub(crate) async fn store_changes(self, ctx: &TaskCtx, attempt: &Path) {
        let warn = |why: &str| {
            ctx.log_to(
                &LogStream::System,
                format!("Warning: the step's files cannot move with its job, because {why}"),
            )
        };
        // The files of a parallel step must not survive a rebuild, and cannot be told from this step's.
        let is_alone = !self.workspace.overlap.users.have_overlapped.load(Ordering::Relaxed);
        if !is_alone {
            warn("another step ran beside it: declare them as artifacts");
        }
        let (folder, before, since) = (StoredFolder::of(self.workspace), self.listing, self.taken_at);
        let exports = FILES.map(|name| read_plain(&attempt.join(name)).unwrap_or_default());
        let storing = async {
            let packed = until_dropped(move |is_cancelled| {
                if is_alone {
                    check_unchanged(&folder, since, is_cancelled)?;
                }
                pack(&folder, is_alone.then_some(before?), &exports, is_cancelled)
            });
            let packed = packed.await.or_else(|error| {
                warn(&error.to_string());
                let mut note = NamedTempFile::new()?;
                write_section(&mut note, error.to_string().as_bytes()).map(|()| Some(note))
            });
            let Some(file) = packed.map_err(files_failed)? else { return Ok(()) };
            super::upload(ctx, SESSION, file.path()).await
        };
        let stored = ctx.alive_while(tokio::time::timeout(time_for_uploads(ctx), storing)).await;
        if let Err(error) = stored.unwrap_or_else(|_| Err(out_of_time())) {
            warn(&error.message);
        }
    }
}

/// Returns `None` if the step has left nothing. Without `before`, only the exports are stored.
fn pack(
    folder: &StoredFolder,
    before: Option<Listing>,
    exports: &[String],
    is_cancelled: &dyn Fn() -> bool,
) -> io::Result<Option<NamedTempFile>> {
    let mut changed = list(folder, is_cancelled)?;
    if before.is_none() {
        changed.entries.clear();
    }
    let mut gone = before.map(|listing| listing.entries).unwrap_or_default();
    keep_differences(&mut gone, &mut changed.entries);
    if changed.entries.is_empty() && gone.is_empty() && exports.iter().all(String::is_empty) {
        return Ok(None);
    }
    check_size("change", changed.bytes(), folder.bytes_max)?;
    let gone = Vec::from_iter(gone.keys().rev().map(|path| path.as_os_str().as_bytes())).join(&0_u8);
    let file = NamedTempFile::new_in(&folder.private)?;
    let mut output = BufWriter::new(file.as_file().try_clone()?);
    for section in
        [folder.root.as_os_str().as_bytes(), &gone].into_iter().chain(exports.iter().map(String::as_bytes))
    {
        write_section(&mut output, section)?;
    }
    changed.pack(&mut output, is_cancelled)?;
    let masks = serde_json::to_vec(&masks(&folder.private.join(FILE)))?;
    output.write_all(&masks)?;
    output.write_all(&(masks.len() as u64).to_be_bytes())?;
    output.flush().map(|()| Some(file))
}

/// Leaves the entries to remove in `before`, and those to write in `after`.
fn keep_differences(before: &mut BTreeMap<PathBuf, Listed>, after: &mut BTreeMap<PathBuf, Listed>) {
    let state = |entry: &Listed| (entry.inode, entry.changed_at, entry.bytes);
    // A repeated `git commit` gives another id, but the step has tagged, pushed or extended the first one.
    let has_moved_refs = after
        .iter()
        .any(|(path, entry)| is_local_history(path) && before.get(path).map(state) != Some(state(entry)));
    after.retain(|path, entry| {
        let Some(old) = before.get(path).filter(|old| old.kind == entry.kind).map(state) else { return true };
        before.remove(path);
        old != state(entry) || (has_moved_refs && is_local_history(path) && !is_fetched_ref(path))
    });
}

/// A checkout's own objects are all in packs.
fn is_local_history(path: &Path) -> bool {
    [".git/HEAD", ".git/refs", ".git/objects"].iter().any(|part| path.starts_with(part))
        && !path.starts_with(".git/objects/pack")
}

/// A later checkout may lack the objects of such a ref.
fn is_fetched_ref(path: &Path) -> bool {
    path.starts_with(".git/refs/remotes") || path.starts_with(".git/refs/tags")
}

fn unpack(folder: &StoredFolder, attempt: &Path, file: File) -> io::Result<()> {
    let mut input = BufReader::new(file);
    let first = String::from_utf8_lossy(&read_section(&mut input)?).into_owned();
    if input.fill_buf()?.is_empty() {
        return Err(invalid(format!("its files were not stored, because {first}")));
    }
    add_masks(&folder.private.join(FILE), &read_masks(input.get_ref())?)?;
    for path in crate::checkout::git::entries(&read_section(&mut input)?)
        .map(|path| Path::new(OsStr::from_bytes(path)))
    {
        // The repeated steps may have made other files.
        if let Some((parent, name)) = path.parent().zip(path.file_name())
            && let Ok(parent) = open_inside(&folder.root, parent, false)
            && unlinkat(&parent, name, AtFlags::empty()).is_err()
            && unlinkat(&parent, name, AtFlags::REMOVEDIR).is_err()
        {
            // In the private folder, no script can redirect the removal with a link.
            let aside = folder.private.join(crate::random_name());
            if renameat(&parent, name, CWD, &aside).is_ok() {
                remove_tree(&aside).ok();
            }
        }
    }
    for name in FILES {
        let text = String::from_utf8_lossy(&read_section(&mut input)?)
            .replace(&first, &folder.root.to_string_lossy());
        std::fs::write(attempt.join(name), text)?;
    }
    unpack_without(input, open_root(folder)?, &|_| false).map(drop)
}

fn read_masks(file: &File) -> io::Result<Vec<String>> {
    let (mut length, cut) = ([0; 8], || io::Error::from(io::ErrorKind::UnexpectedEof));
    let end = file.metadata()?.len().checked_sub(length.len() as u64).ok_or_else(cut)?;
    file.read_exact_at(&mut length, end)?;
    let length = u64::from_be_bytes(length);
    let start = end.checked_sub(length).ok_or_else(cut)?;
    let mut masks = vec![0; length as usize];
    file.read_exact_at(&mut masks, start)?;
    if masks.is_empty() { Ok(Vec::new()) } else { Ok(serde_json::from_slice(&masks)?) }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_masks_of_a_step_move_with_its_exports() {
        let parent = tempfile::tempdir().unwrap();
        let [old, new] = ["old", "new"].map(|name| {
            let private = parent.path().join(name);
            std::fs::create_dir_all(private.join("work")).unwrap();
            StoredFolder { root: private.join("work"), private, bytes_max: 1 << 20 }
        });
        add_masks(&old.private.join(FILE), &["t0ken".to_owned()]).unwrap();
        let file = pack(&old, None, &["T=t0ken\n".to_owned(), String::new()], &|| false).unwrap().unwrap();
        unpack(&new, parent.path(), file.reopen().unwrap()).unwrap();
        assert_eq!(masks(&new.private.join(FILE)), ["t0ken"]);
        assert_eq!(std::fs::read_to_string(parent.path().join("ORC_ENV")).unwrap(), "T=t0ken\n");

        let of_older_worker = file.as_file().metadata().unwrap().len() - r#"["t0ken"]"#.len() as u64 - 8;
        file.as_file().set_len(of_older_worker).unwrap();
        unpack(&new, parent.path(), file.reopen().unwrap()).unwrap();
    }
}
