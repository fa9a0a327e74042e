//! Keeps the workspace folders of a worker, and removes those that the cluster no longer needs.
//!
//! The workers of a machine share a base folder, in which each locks one numbered root. The cluster knows a
//! root as a disk. A workspace is the folder `BASE/ROOT/ID/work`, and its attempts lock `BASE/ROOT/ID`.

use std::collections::BTreeSet;
use std::fs::{self, DirBuilder, File, TryLockError};
use std::io::{self, Write};
use std::os::unix::fs::DirBuilderExt;
use std::path::{Path, PathBuf};
use std::sync::{Arc, Weak};
use std::time::Duration;

use orc_client::wire::setup::WorkspaceOrder;
use orc_client::{Client, TaskError};
use serde::{Deserialize, Serialize};
use tokio::task::spawn_blocking;

use crate::files::{about, remove_tree};

/// The file that identifies a root.
const DISK_FILE: &str = "disk.json";
/// The file beside `work` that names the workspace's cluster. Another cluster may appear at the same address.
const OWNER_FILE: &str = "cluster";
/// How often [`OWNER_FILE`] is written again while the cluster needs the workspace.
const OWNER_REFRESH: Duration = Duration::from_hours(1);
/// How long the workspace of another cluster is kept. This exceeds the longest `keep`.
const FOREIGN_RETENTION: Duration = Duration::from_hours(31 * 24);
/// The maximum number of roots in one base folder.
const ROOTS_MAX: usize = 10_000;
const CLEANUP_INTERVAL: Duration = Duration::from_secs(2);

/// The workspace folders of one worker. Pass this value to [`crate::Workdir::with_workspaces`].
#[derive(Clone, Debug)]
pub struct Workspaces(Arc<Claim>);

#[derive(Debug)]
struct Claim {
    base: PathBuf,
    root: Root,
    _lock: File,
}

#[derive(Clone, Debug)]
struct Root {
    path: PathBuf,
    disk: Disk,
}

/// The content of [`DISK_FILE`].
#[derive(Clone, Debug, Serialize, Deserialize)]
struct Disk {
    id: String,
    /// The fixed name of the last worker.
    worker: Option<String>,
    /// The addresses that the last worker used. They keep the roots of different clusters apart.
    nodes: Vec<String>,
}

/// The folder of a workspace. It is not removed while this value exists.
#[derive(Debug)]
pub struct Workspace {
    path: PathBuf,
    _lock: File,
}

impl Workspace {
    /// The absolute path of the folder.
    #[must_use]
    pub fn path(&self) -> &Path {
        &self.path
    }
}

impl Workspaces {
    /// Locks a root inside `base`, and starts a Tokio task that removes expired workspaces. `worker` is the
    /// worker's fixed name, if it has one. A restarted worker gets its earlier root.
    ///
    /// # Errors
    /// Returns an error if the folder cannot be written or locked.
    pub async fn open(base: &Path, worker: Option<&str>, client: Client) -> io::Result<Self> {
        let (folder, worker, nodes) = (base.to_owned(), worker.map(str::to_owned), client.nodes().to_vec());
        let claim = spawn_blocking(move || Claim::new(&folder, worker, nodes)).await?;
        let claim = Arc::new(claim.map_err(about(base))?);
        tokio::spawn(clean_up(Arc::downgrade(&claim), client));
        Ok(Self(claim))
    }

    /// The labels that a worker needs to receive tasks with a workspace. [`crate::builtin_in`] adds them.
    #[must_use]
    pub fn labels(&self) -> [(&str, &str); 2] {
        [crate::SETUP_LABEL, ("orc.disk", &self.0.root.disk.id)]
    }

    /// Returns the folder of a task's workspace. The order is part of [`orc_client::TaskCtx::setup`].
    ///
    /// # Errors
    /// Returns `WORKSPACE_LOST` if the folder has disappeared, and `NO_FOLDER` if it cannot be created.
    pub fn enter(&self, order: &WorkspaceOrder) -> Result<Workspace, TaskError> {
        if order.id.is_empty() || order.id.starts_with('.') || order.id.contains('/') {
            return Err(TaskError::permanent("NO_FOLDER", format!("`{}` is not a workspace id", order.id)));
        }
        let folder = self.0.root.path.join(&order.id);
        let path = folder.join("work");
        if !order.create && !path.is_dir() {
            let message = format!(
                "the workspace folder {} no longer exists: `orc runs retry` repeats the steps that filled it",
                path.display()
            );
            return Err(TaskError::permanent("WORKSPACE_LOST", message));
        }
        let lock = || -> io::Result<File> {
            self.0.root.create_if_missing()?;
            fs::create_dir_all(&path)?;
            let lock = File::open(&folder)?;
            lock.try_lock_shared()?;
            fs::write(folder.join(OWNER_FILE), &order.cluster_id)?;
            Ok(lock)
        };
        let lock = lock().map_err(|error| {
            TaskError::new("NO_FOLDER", format!("the workspace {} cannot be opened: {error}", path.display()))
        })?;
        Ok(Workspace { path, _lock: lock })
    }
}

impl Claim {
    fn new(base: &Path, worker: Option<String>, nodes: Vec<String>) -> io::Result<Self> {
        DirBuilder::new().recursive(true).mode(0o700).create(base)?;
        let base = base.canonicalize()?;
        let (_turn, free) = free_roots(&base)?;
        let rank = |root: &Root| {
            let (same_cluster, is_empty) = (root.disk.serves(&nodes), root.is_empty());
            let is_own = root.disk.worker == worker && (same_cluster || worker.is_some());
            (is_own || is_empty).then_some((is_own, same_cluster, !is_empty))
        };
        let best =
            free.into_iter().filter_map(|root| Some((rank(&root)?, root))).max_by_key(|(rank, _)| *rank);
        let (path, id) = match best {
            Some(((true, ..), root)) => (root.path, root.disk.id),
            Some((_, root)) => (root.path, crate::random_name()),
            None => {
                let path =
                    (1..=ROOTS_MAX).map(|number| base.join(number.to_string())).find(|path| !path.exists());
                let full = || io::Error::other(format!("at most {ROOTS_MAX} workers can share the folder"));
                (path.ok_or_else(full)?, crate::random_name())
            }
        };
        let root = Root { path, disk: Disk { id, worker, nodes } };
        root.write()?;
        let lock = File::open(&root.path)?;
        lock.try_lock()?;
        Ok(Self { base, root, _lock: lock })
    }

    /// Lists the workspaces of this worker, and those of the cluster's stopped workers in the same base.
    fn stock(&self) -> Vec<(Root, BTreeSet<String>)> {
        let mut roots = free_roots(&self.base).map(|(_, free)| free).unwrap_or_default();
        roots.retain(|root| root.disk.serves(&self.root.disk.nodes));
        roots.push(self.root.clone());
        roots.iter().map(|root| (root.clone(), folder_names(&root.path).collect())).collect()
    }
}

/// Lists the roots that no worker has locked. No other worker can claim one while the returned file is open.
fn free_roots(base: &Path) -> io::Result<(File, Vec<Root>)> {
    let turn = File::open(base)?;
    turn.lock()?;
    let read = |name: String| {
        let path = base.join(name);
        let probe = File::open(&path).ok()?;
        probe.try_lock().ok()?;
        // Closing would not release the lock while a new child process still shares the file.
        probe.unlock().ok()?;
        let disk = serde_json::from_slice(&fs::read(path.join(DISK_FILE)).ok()?).ok()?;
        Some(Root { path, disk })
    };
    Ok((turn, folder_names(base).filter_map(read).collect()))
}

fn folder_names(parent: &Path) -> impl Iterator<Item = String> {
    let entries = fs::read_dir(parent).into_iter().flatten().flatten();
    let folders = entries.filter(|entry| entry.file_type().is_ok_and(|kind| kind.is_dir()));
    folders.filter_map(|entry| entry.file_name().into_string().ok())
}

impl Disk {
    fn serves(&self, nodes: &[String]) -> bool {
        self.nodes.iter().any(|node| nodes.contains(node))
    }
}

impl Root {
    fn is_empty(&self) -> bool {
        folder_names(&self.path).next().is_none()
    }

    /// An operator may delete the root while its worker runs.
    fn create_if_missing(&self) -> io::Result<()> {
        if self.path.join(DISK_FILE).exists() { Ok(()) } else { self.write() }
    }

    fn write(&self) -> io::Result<()> {
        DirBuilder::new().recursive(true).mode(0o700).create(&self.path)?;
        let mut file = tempfile::NamedTempFile::new_in(&self.path)?;
        file.write_all(&serde_json::to_vec(&self.disk)?)?;
        file.as_file().sync_data()?;
        file.persist(self.path.join(DISK_FILE))?;
        Ok(())
    }
}

/// Removes expired workspaces until the claim is dropped. The folders are listed before the cluster is asked.
/// The cluster records a workspace before its folder exists, so the answer includes every new folder.
async fn clean_up(claim: Weak<Claim>, client: Client) {
    let mut reported = BTreeSet::new();
    while let Some(claim) = claim.upgrade() {
        let (mut pause, mut stuck) = (CLEANUP_INTERVAL, BTreeSet::new());
        let stock = spawn_blocking(move || claim.stock()).await.unwrap_or_default();
        for (root, folders) in stock.into_iter().filter(|(_, folders)| !folders.is_empty()) {
            // A worker with many folders gets long answers, so it asks less often.
            pause += Duration::from_millis(folders.len() as u64);
            let Ok(wanted) = client.workspaces().on_disk(&root.disk.id).await else { continue };
            let tidy_all = move || {
                let ids: BTreeSet<&String> = wanted.items.iter().map(|workspace| &workspace.id).collect();
                let failure = |name| {
                    let folder = root.path.join(name);
                    tidy(&folder, &wanted.cluster_id, ids.contains(name)).err().map(|error| (folder, error))
                };
                folders.iter().filter_map(failure).collect::<Vec<_>>()
            };
            for (folder, error) in spawn_blocking(tidy_all).await.unwrap_or_default() {
                if !reported.contains(&folder) {
                    tracing::warn!(folder = %folder.display(), %error, "the cleanup of a workspace failed");
                }
                stuck.insert(folder);
            }
        }
        reported = stuck;
        tokio::time::sleep(pause).await;
    }
}

/// Applies a cluster's answer to one folder. A restored cluster has a new id, and adopts the folders it needs.
fn tidy(folder: &Path, cluster: &str, is_wanted: bool) -> io::Result<()> {
    let file = folder.join(OWNER_FILE);
    let (is_own, age) = match fs::read(&file) {
        Ok(owner) => {
            (owner == cluster.as_bytes(), file.metadata()?.modified()?.elapsed().unwrap_or_default())
        }
        // The creation or the removal of the folder was interrupted.
        Err(error) if error.kind() == io::ErrorKind::NotFound => (false, Duration::MAX),
        Err(error) => return Err(error),
    };
    match is_wanted {
        true if !is_own || age > OWNER_REFRESH => fs::write(file, cluster),
        false if is_own || age > FOREIGN_RETENTION => remove_unless_used(folder),
        true | false => Ok(()),
    }
}

fn remove_unless_used(folder: &Path) -> io::Result<()> {
    let lock = File::open(folder);
    match lock.as_ref().map(File::try_lock) {
        Ok(Err(TryLockError::WouldBlock)) => Ok(()),
        _ => remove_tree(folder),
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn open(base: &Path, worker: Option<&str>, node: &str) -> Workspaces {
        Workspaces(Arc::new(Claim::new(base, worker.map(str::to_owned), vec![node.to_owned()]).unwrap()))
    }

    /// Leaves a workspace behind, and returns the id of its disk.
    fn stop(workspaces: Workspaces) -> String {
        workspaces.enter(&WorkspaceOrder::new("w", true)).unwrap();
        workspaces.0._lock.unlock().unwrap();
        workspaces.0.root.disk.id.clone()
    }

    #[test]
    fn each_worker_has_its_own_root_and_finds_it_again() {
        let base = tempfile::tempdir().unwrap();
        let workers = [(None, "a"), (None, "b"), (Some("x"), "a"), (Some("y"), "a")];
        let start = |(worker, node)| open(base.path(), worker, node);
        let disks = workers.map(|worker| stop(start(worker)));
        assert_eq!(BTreeSet::from(disks.clone()).len(), 4);
        assert_eq!(workers.map(start).map(stop), disks);
        assert_eq!(stop(start((Some("x"), "moved"))), disks[2]);
        let [first, second] = [(None, "a"); 2].map(start).map(stop);
        assert!(first == disks[0] && !disks.contains(&second));
    }

    #[test]
    fn a_workspace_stays_while_it_is_used_and_is_then_lost() {
        let base = tempfile::tempdir().unwrap();
        let workspaces = open(base.path(), None, "a");
        let enter = |id, create| workspaces.enter(&WorkspaceOrder::new(id, create));
        let workspace = enter("w", true).unwrap();
        let folder = workspace.path().parent().unwrap();
        remove_unless_used(folder).unwrap();
        assert_eq!(fs::read_dir(workspace.path()).unwrap().count(), 0);
        workspace._lock.unlock().unwrap();
        remove_unless_used(folder).unwrap();
        assert_eq!(enter("w", false).unwrap_err().code, "WORKSPACE_LOST");
        assert_eq!(enter("../w", true).unwrap_err().code, "NO_FOLDER");
    }

    #[test]
    fn another_cluster_removes_only_adopted_or_very_old_workspaces() {
        let base = tempfile::tempdir().unwrap();
        let workspaces = open(base.path(), None, "a");
        let folders @ [_, _, adopted, old] = &["own", "foreign", "adopted", "old"].map(|id| {
            let mut order = WorkspaceOrder::new(id, true);
            order.cluster_id = if id == "own" { "second" } else { "first" }.to_owned();
            let workspace = workspaces.enter(&order).unwrap();
            workspace._lock.unlock().unwrap();
            workspace.path().parent().unwrap().to_owned()
        });
        tidy(adopted, "second", true).unwrap();
        File::open(old.join(OWNER_FILE)).unwrap().set_modified(std::time::UNIX_EPOCH).unwrap();
        for folder in folders {
            tidy(folder, "second", false).unwrap();
        }
        assert_eq!(folders.each_ref().map(|folder| folder.exists()), [false, true, false, false]);
    }
}
