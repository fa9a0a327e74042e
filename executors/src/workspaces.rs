//! Keeps the workspace folders of a worker, and removes those that the cluster no longer needs.
//!
//! The workers of a machine share a base folder, in which each locks one numbered root. The cluster knows a
//! root as a disk. A workspace is the folder `BASE/ROOT/ID/work`, and its attempts lock `BASE/ROOT/ID`.
//! If it has caches or seals, `stable_paths` keeps its folder `work` in another place. In a pod, that folder is the one
//! that its containers mount.

mod attempts;
pub(crate) mod copies;
pub(crate) mod packages;
pub(crate) mod space;
mod stable_paths;
pub(crate) mod usage;

use std::collections::BTreeSet;
use std::fs::{self, DirBuilder, File, TryLockError};
use std::io::{self, Write};
use std::os::unix::fs::{DirBuilderExt, MetadataExt};
use std::path::{Path, PathBuf};
use std::sync::{Arc, Mutex, PoisonError, Weak};
use std::time::{Duration, Instant, UNIX_EPOCH};

use orc_api::abilities::{self, Ability};
use orc_client::wire::LogStream;
use orc_client::wire::setup::WorkspaceOrder;
use orc_client::{Client, TaskCtx, TaskError};
use serde::{Deserialize, Serialize};
use sha2::{Digest, Sha256};
use tokio::task::spawn_blocking;

use self::copies::Copies;
use self::stable_paths::StablePaths;
use crate::checkpoint::effects::Overlap;
use crate::files::{about, remove_tree};
use crate::pod::Volume;

/// What a worker with workspaces offers, besides [`Workspaces::labels`].
pub(crate) const ABILITIES: [Ability; 3] = [abilities::CHECKPOINT, abilities::JOB, abilities::SEAL];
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
const SWEEP_INTERVAL: Duration = Duration::from_mins(10);
const PATH_POLL_INTERVAL: Duration = Duration::from_millis(100);

/// The workspace folders of one worker. Pass this value to [`crate::Workdir::with_workspaces`].
#[derive(Clone, Debug)]
pub struct Workspaces(Arc<Claim>);

#[derive(Debug)]
struct Claim {
    base: PathBuf,
    root: Root,
    space: space::Space,
    copies: Copies,
    attempts: attempts::Records,
    lock: Mutex<File>,
}

#[derive(Clone, Debug)]
struct Root {
    path: PathBuf,
    disk: Disk,
    pod: Option<Arc<Volume>>,
}

/// The content of [`DISK_FILE`].
#[derive(Clone, Debug, Serialize, Deserialize)]
struct Disk {
    id: String,
    /// The fixed name of the last worker.
    worker: Option<String>,
    /// The addresses that the last worker used. They keep the roots of different clusters apart.
    nodes: Vec<String>,
    /// The [`birthmark`] of the root when the file was written. Releases up to 0.3.0 wrote none.
    birthmark: Option<String>,
}

/// The folder of a workspace. It is not removed while this value exists.
#[derive(Debug)]
pub struct Workspace {
    path: PathBuf,
    /// A folder for the worker's own files about this workspace. Containers cannot reach it.
    pub(crate) private: PathBuf,
    pub(crate) checkpoint_bytes_max: u64,
    pub(crate) overlap: Overlap,
    _lock: Lock,
}

/// Unlocks a file when it is dropped. Closing is not enough while a new child process shares the file.
#[derive(Debug)]
struct Lock(File);

impl Drop for Lock {
    fn drop(&mut self) {
        self.0.unlock().ok();
    }
}

impl Workspace {
    /// The absolute path of the folder.
    #[must_use]
    pub fn path(&self) -> &Path {
        &self.path
    }
}

impl Workspaces {
    /// Searches the roots in `base` for the files of a workspace.
    #[must_use]
    pub fn find(base: &Path, id: &str) -> Option<PathBuf> {
        let roots = fs::read_dir(base).ok()?.flatten().take(ROOTS_MAX);
        roots.map(|root| stable_paths::holder(&root.path(), id).join("work")).find(|work| work.is_dir())
    }

    pub(crate) fn base(&self) -> &Path {
        &self.0.base
    }

    /// The value of [`abilities::PATHS_LABEL`].
    pub(crate) fn paths_id(&self) -> String {
        format!("{:.12}", hex::encode(Sha256::digest(self.0.base.as_os_str().as_encoded_bytes())))
    }

    /// Gives an empty workspace the path `wanted` if this worker can offer it, and otherwise a path of its own.
    pub(crate) fn claim_path(&self, id: &str, wanted: Option<&Path>) -> io::Result<()> {
        let root = &self.0.root.path;
        if self.0.root.pod.is_some() || stable_paths::path_of(root, id).is_some() {
            return Ok(());
        }
        remove_tree(&root.join(id).join("work"))?;
        stable_paths::claim(root, id, wanted.filter(|work| work.ends_with("work")).and_then(Path::parent))
    }

    pub(crate) fn space(&self) -> &space::Space {
        &self.0.space
    }

    /// Returns `None` if the worker keeps no copies.
    pub(crate) fn copies(&self) -> Option<Copies> {
        (self.0.copies.bytes_max() > 0).then(|| self.0.copies.clone())
    }

    pub(crate) fn limit_copies(&self, bytes: u64) {
        self.0.copies.set_limit(bytes);
    }

    pub(crate) fn room(&self) -> usage::Room {
        usage::Room::measure(&self.0.root.path)
    }

    /// Whether the new files of a workspace take a large part of `room`.
    pub(crate) async fn has_filled(&self, id: &str, room: usage::Room) -> bool {
        let (root, id) = (self.0.root.path.clone(), id.to_owned());
        let of_pod = self.0.root.pod.as_deref().map(Volume::folders).into_iter().flatten();
        let measure = move || {
            let private = root.join(&id);
            let others = [stable_paths::path_of(&root, &id), crate::job::temp_folder_of(&private)];
            room.is_taken_by(others.into_iter().flatten().chain([private]).chain(of_pod).collect())
        };
        spawn_blocking(measure).await.unwrap_or(true)
    }

    /// Returns the path of the record. Fails if the root was deleted, and another worker has claimed its place.
    pub(crate) fn record_attempt(&self, ctx: &TaskCtx) -> Result<PathBuf, TaskError> {
        if self.0.lock_again().is_err_and(|error| error.kind() == io::ErrorKind::WouldBlock) {
            let root = self.0.root.path.display();
            let message = format!("{root} was deleted, and another worker uses it now: restart this worker");
            return Err(TaskError::new(crate::faults::WORKER_UNFIT, message));
        }
        Ok(self.0.attempts.add(ctx))
    }

    pub(crate) fn disk_id(&self) -> &str {
        &self.0.root.disk.id
    }

    /// Locks a root inside `base`, and starts a Tokio task that removes expired workspaces. `worker` is the
    /// worker's fixed name, if it has one. A restarted worker gets its earlier root, and waits here until
    /// the processes of its earlier steps have ended.
    ///
    /// # Errors
    /// Returns an error if the folder cannot be written or locked.
    pub async fn open(base: &Path, worker: Option<&str>, client: Client) -> io::Result<Self> {
        let (folder, worker, nodes) = (base.to_owned(), worker.map(str::to_owned), client.nodes().to_vec());
        let claim = spawn_blocking(move || Claim::new(&folder, worker, nodes)).await?;
        let claim = Arc::new(claim.map_err(about(base))?);
        claim.attempts.end_left().await;
        claim.space.measure();
        tokio::spawn(space::watch(Arc::downgrade(&claim), client.clone()));
        tokio::spawn(clean_up(Arc::downgrade(&claim), client));
        Ok(Self(claim))
    }

    /// Offers the volume of a pod as the disk `id`. It ends with the pod, so nothing is cleaned up.
    pub(crate) async fn in_pod(volume: Arc<Volume>, id: &str, client: Client) -> io::Result<Self> {
        let (base, nodes) = (volume.workspaces(), client.nodes().to_vec());
        let mut claim =
            spawn_blocking(move || Claim::new(&base, None, nodes).map_err(about(&base))).await??;
        (claim.root.disk.id, claim.root.pod) = (id.to_owned(), Some(volume));
        claim.space.measure();
        let claim = Arc::new(claim);
        tokio::spawn(space::watch(Arc::downgrade(&claim), client));
        Ok(Self(claim))
    }

    /// The labels that a worker needs to receive tasks with a workspace. [`crate::builtin_in`] adds them.
    #[must_use]
    pub fn labels(&self) -> [(&str, &str); 2] {
        [abilities::SETUP.pair(), (abilities::DISK.label, &self.0.root.disk.id)]
    }

    /// Returns the folder of a task's workspace. The order is part of [`orc_client::TaskCtx::setup`].
    ///
    /// # Errors
    /// Returns `WORKSPACE_LOST` if the folder has disappeared, and `NO_FOLDER` if it cannot be created.
    pub fn enter(&self, order: &WorkspaceOrder) -> Result<Workspace, TaskError> {
        self.0.root.enter(order, None, &BTreeSet::new()).map_err(|error| self.failure(order, &error))
    }

    /// With a `path_name`, a new workspace takes over the path of one whose run has ended. A retry of that run
    /// needs its path back, so two workspaces may have to take turns.
    pub(crate) async fn enter_when_free(
        &self,
        ctx: &TaskCtx,
        order: &WorkspaceOrder,
        path_name: Option<&str>,
    ) -> Result<Workspace, TaskError> {
        let ended = self.ended_occupants(ctx, path_name).await.unwrap_or_default();
        let mut notice = Some("Waiting for a step of another run, which uses the path of this workspace");
        loop {
            match self.0.root.enter(order, path_name, &ended) {
                Err(error) if error.kind() == io::ErrorKind::WouldBlock => {}
                entered => return entered.map_err(|error| self.failure(order, &error)),
            }
            if let Some(notice) = notice.take() {
                ctx.log_to(&LogStream::System, notice);
            }
            tokio::time::sleep(PATH_POLL_INTERVAL).await;
        }
    }

    /// The folders are read before the cluster is asked, so a workspace that the answer lacks has expired.
    async fn ended_occupants(&self, ctx: &TaskCtx, path_name: Option<&str>) -> Option<BTreeSet<String>> {
        let mut occupants = stable_paths::occupants(&self.0.root.path, path_name?);
        if !occupants.is_empty() {
            let known = ctx.client()?.workspaces().on_disk(&self.0.root.disk.id).await.ok()?;
            for live in known.items.iter().filter(|workspace| workspace.expires_at.is_none()) {
                occupants.remove(&live.id);
            }
        }
        Some(occupants)
    }

    fn failure(&self, order: &WorkspaceOrder, error: &io::Error) -> TaskError {
        let folder = self.0.root.path.join(&order.id);
        if error.kind() == io::ErrorKind::NotFound && !order.create {
            let message = format!(
                "the workspace folder {} no longer exists: `orc runs retry` repeats the steps that filled it",
                folder.display()
            );
            return TaskError::permanent("WORKSPACE_LOST", message);
        }
        let message = format!("the workspace {} cannot be opened: {error}", folder.display());
        TaskError {
            retryable: error.kind() != io::ErrorKind::InvalidInput,
            ..TaskError::new("NO_FOLDER", message)
        }
    }
}

impl Claim {
    fn new(base: &Path, worker: Option<String>, nodes: Vec<String>) -> io::Result<Self> {
        create_private(base)?;
        let base = base.canonicalize()?;
        let turn = Turn::take(&base)?;
        let free = turn.free_roots();
        let rank = |root: &Root| {
            let (same_cluster, is_empty) = (root.disk.serves(&nodes), root.is_empty());
            let is_own = root.disk.worker == worker && (same_cluster || worker.is_some()) && !root.is_copy();
            // Workers of one name have several roots if they have overlapped. The latest one has the live work.
            let claimed_at = fs::metadata(root.path.join(DISK_FILE)).and_then(|file| file.modified()).ok();
            (is_own || is_empty).then_some((is_own, same_cluster, !is_empty, claimed_at))
        };
        let best =
            free.into_iter().filter_map(|root| Some((rank(&root)?, root))).max_by_key(|(rank, _)| *rank);
        let (path, id) = match best {
            // An empty root may be a copy from a machine image, so it gets a new id.
            Some(((true, _, true, _), root)) => (root.path, root.disk.id),
            Some((_, root)) => (root.path, crate::random_name()),
            None => {
                let path =
                    (1..=ROOTS_MAX).map(|number| base.join(number.to_string())).find(|path| !path.exists());
                let full = || io::Error::other(format!("at most {ROOTS_MAX} workers can share the folder"));
                (path.ok_or_else(full)?, crate::random_name())
            }
        };
        let root = Root { path, disk: Disk { id, worker, nodes, birthmark: None }, pod: None };
        let lock = turn.claim(&root)?;
        Ok(Self {
            attempts: attempts::Records::take_over(&root.path),
            copies: Copies::in_base(&base),
            base,
            space: space::Space::new(&root.path),
            root,
            lock: Mutex::new(lock),
        })
    }

    /// The lock ends with its folder if an operator deletes that. Without a new one, the next worker would claim
    /// the root, and kill the scripts of this one.
    fn lock_again(&self) -> io::Result<()> {
        let mut lock = self.lock.lock().unwrap_or_else(PoisonError::into_inner);
        let (path, held) = (&self.root.path, lock.metadata()?);
        if fs::metadata(path).is_ok_and(|found| (found.dev(), found.ino()) == (held.dev(), held.ino())) {
            return Ok(());
        }
        create_private(&self.base)?;
        *lock = Turn::take(&self.base)?.claim(&self.root)?;
        Ok(())
    }

    /// Lists the workspaces of this worker, and those of the cluster's stopped workers in the same base.
    fn stock(&self) -> Vec<(Root, BTreeSet<String>)> {
        let mut roots = Turn::take(&self.base).map(|turn| turn.free_roots()).unwrap_or_default();
        roots.retain(|root| root.disk.serves(&self.root.disk.nodes));
        roots.push(self.root.clone());
        roots.iter().map(|root| (root.clone(), folder_names(&root.path).collect())).collect()
    }
}

/// The lock of a base folder. No other worker can claim a root while this value exists.
struct Turn {
    base: PathBuf,
    _lock: Lock,
}

impl Turn {
    fn take(base: &Path) -> io::Result<Self> {
        let folder = File::open(base)?;
        folder.lock()?;
        Ok(Self { base: base.to_owned(), _lock: Lock(folder) })
    }

    /// Lists the roots that no worker has locked.
    fn free_roots(&self) -> Vec<Root> {
        let read = |name: String| {
            let path = self.base.join(name);
            Lock(File::open(&path).ok()?).0.try_lock().ok()?;
            let disk = serde_json::from_slice(&fs::read(path.join(DISK_FILE)).ok()?).ok()?;
            Some(Root { path, disk, pod: None })
        };
        folder_names(&self.base).filter_map(read).collect()
    }

    /// Creates and locks a root. Returns its lock, or `WouldBlock` if another worker has it.
    fn claim(self, root: &Root) -> io::Result<File> {
        create_private(&root.path)?;
        let lock = File::open(&root.path)?;
        lock.try_lock()?;
        match root.write() {
            // The worker must start on a full disk, because it frees that disk.
            Err(error) if error.kind() != io::ErrorKind::StorageFull => Err(error),
            _ => Ok(lock),
        }
    }
}

fn create_private(folder: &Path) -> io::Result<()> {
    DirBuilder::new().recursive(true).mode(0o700).create(folder)
}

fn folder_names(parent: &Path) -> impl Iterator<Item = String> {
    let entries = fs::read_dir(parent).into_iter().flatten().flatten();
    let folders = entries.filter(|entry| entry.file_type().is_ok_and(|kind| kind.is_dir()));
    folders.filter_map(|entry| entry.file_name().into_string().ok())
}

/// A value that survives a restart and a rename, and that no program can give to a copy of the folder.
fn birthmark(folder: &Path) -> Option<String> {
    let found = fs::metadata(folder).ok()?;
    let age = found.created().ok().and_then(|time| time.duration_since(UNIX_EPOCH).ok());
    Some(age.map_or_else(|| format!("inode {}", found.ino()), |age| format!("created {}", age.as_nanos())))
}

impl Disk {
    fn serves(&self, nodes: &[String]) -> bool {
        self.nodes.iter().any(|node| nodes.contains(node))
    }
}

impl Root {
    fn enter(
        &self,
        order: &WorkspaceOrder,
        path_name: Option<&str>,
        ended: &BTreeSet<String>,
    ) -> io::Result<Workspace> {
        let (id, folder) = (&order.id, self.path.join(&order.id));
        if id.is_empty() || id.starts_with('.') || id.contains('/') {
            return Err(io::Error::new(io::ErrorKind::InvalidInput, format!("`{id}` is not a workspace id")));
        }
        self.create_if_missing()?;
        if order.create {
            fs::create_dir_all(&folder)?;
        }
        let stable = || stable_paths::path_of(&self.path, id);
        // The seal of a job says which path it needs.
        let is_new_job = order.sealed && order.create && !order.checkpoint;
        let has_path = self.pod.is_none() && (path_name.is_some() || is_new_job || stable().is_some());
        let paths = has_path.then(|| StablePaths::lock(&self.path, stable().as_deref())).transpose()?;
        let lock = Lock(File::open(&folder)?);
        lock.0.try_lock_shared()?;
        fs::write(folder.join(OWNER_FILE), &order.cluster_id)?;
        if order.sealed {
            fs::write(folder.join(crate::checkpoint::SEALED_MARK), "")?;
        }
        let mut path =
            self.pod.as_ref().map_or_else(|| Ok(folder.join("work")), |pod| pod.enter(id, &folder))?;
        if let Some(paths) = &paths {
            if let Some(name) = path_name.filter(|_| stable().is_none() && !path.exists()) {
                paths.assign(id, name, ended)?;
            }
            if is_new_job && stable().is_none() && !path.exists() {
                stable_paths::claim(&self.path, id, None)?;
            }
            if let Some(stable) = stable() {
                paths.occupy(id, &stable)?;
                path = stable.join("work");
            }
        }
        if order.create {
            fs::create_dir_all(&path)?;
        }
        if path.is_dir() {
            let checkpoint_bytes_max = crate::checkpoint::Settings::default().bytes_max;
            Ok(Workspace {
                path,
                overlap: Overlap::enter(&folder),
                private: folder,
                checkpoint_bytes_max,
                _lock: lock,
            })
        } else {
            Err(io::ErrorKind::NotFound.into())
        }
    }

    /// The cluster takes the return of a disk id as proof that the scripts on that disk have ended. A copy proves
    /// nothing, because its original may still be in use.
    fn is_copy(&self) -> bool {
        self.disk.birthmark.is_some() && self.disk.birthmark != birthmark(&self.path)
    }

    fn is_empty(&self) -> bool {
        folder_names(&self.path).chain(attempts::left_in(&self.path)).next().is_none()
    }

    /// An operator may delete the root while its worker runs.
    fn create_if_missing(&self) -> io::Result<()> {
        if self.path.join(DISK_FILE).exists() { Ok(()) } else { self.write() }
    }

    fn write(&self) -> io::Result<()> {
        create_private(&self.path)?;
        let mut file = tempfile::NamedTempFile::new_in(&self.path)?;
        // An overlay file system replaces a folder of its image at the first write, so the mark is read afterwards.
        let disk = Disk { birthmark: birthmark(&self.path), ..self.disk.clone() };
        file.write_all(&serde_json::to_vec(&disk)?)?;
        file.as_file().sync_data()?;
        file.persist(self.path.join(DISK_FILE))?;
        Ok(())
    }
}

/// Removes expired workspaces until the claim is dropped. The folders are listed before the cluster is asked.
/// The cluster records a workspace before its folder exists, so the answer includes every new folder.
async fn clean_up(claim: Weak<Claim>, client: Client) {
    let (mut reported, mut swept_at) = (BTreeSet::new(), None::<Instant>);
    while let Some(claim) = claim.upgrade() {
        if swept_at.is_none_or(|at| at.elapsed() > SWEEP_INTERVAL) {
            let root = claim.root.path.clone();
            spawn_blocking(move || stable_paths::collect_orphans(&root)).await.ok();
            swept_at = Some(Instant::now());
        }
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
    if let Some((root, id)) = folder.parent().zip(folder.file_name().and_then(|id| id.to_str()))
        && let Some(path) = stable_paths::path_of(root, id)
        && !StablePaths::lock(root, Some(&path))?.leave(id, &path)?
    {
        return Ok(());
    }
    let lock = File::open(folder);
    match lock.as_ref().map(File::try_lock) {
        Ok(Err(TryLockError::WouldBlock)) => Ok(()),
        _ => crate::job::remove_temp_folder(folder).and(remove_tree(folder)),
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
        workspaces.0.lock.lock().unwrap().unlock().unwrap();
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
    fn a_copy_of_a_root_is_another_disk_and_a_renamed_root_is_not() {
        let folder = tempfile::tempdir().unwrap();
        let [base, copy, renamed] = ["base", "copy", "renamed"].map(|name| folder.path().join(name));
        let disk = stop(open(&base, Some("x"), "a"));
        // The clock of a file system has ticks of up to 10 ms.
        let mut shell = std::process::Command::new("sh");
        shell.args(["-c", "sleep 0.02 && cp -a base copy"]).current_dir(&folder);
        assert!(shell.status().unwrap().success());
        fs::rename(&base, &renamed).unwrap();
        assert_ne!(stop(open(&copy, Some("x"), "a")), disk);
        assert_eq!(stop(open(&renamed, Some("x"), "a")), disk);
    }

    #[test]
    fn a_workspace_stays_while_it_is_used_and_is_then_lost() {
        let base = tempfile::tempdir().unwrap();
        let workspaces = open(base.path(), None, "a");
        let enter = |id, create| workspaces.enter(&WorkspaceOrder::new(id, create));
        let workspace = enter("w", true).unwrap();
        assert_eq!(Workspaces::find(workspaces.base(), "w").as_deref(), Some(workspace.path()));
        let folder = workspace.path().parent().unwrap();
        remove_unless_used(folder).unwrap();
        assert_eq!(fs::read_dir(workspace.path()).unwrap().count(), 0);
        workspace._lock.0.unlock().unwrap();
        remove_unless_used(folder).unwrap();
        assert_eq!(enter("w", false).unwrap_err().code, "WORKSPACE_LOST");
        assert_eq!(enter("../w", true).unwrap_err().code, "NO_FOLDER");
    }

    #[test]
    fn a_path_passes_to_the_next_run_and_returns_with_its_files_for_a_retry() {
        let base = tempfile::tempdir().unwrap();
        let workspaces = open(base.path(), None, "a");
        let (root, ended) = (&workspaces.0.root, BTreeSet::from(["old".to_owned()]));
        let enter = |id: &str, create| root.enter(&WorkspaceOrder::new(id, create), Some("ci"), &ended);
        let old = enter("old", true).unwrap();
        let file = old.path().join("f");
        fs::write(&file, "old").unwrap();
        assert_ne!(enter("early", true).unwrap().path(), old.path(), "an attempt is still stopping");
        drop(old);
        let new = enter("new", true).unwrap();
        assert!(file.starts_with(new.path()) && !file.exists());
        assert_eq!(Workspaces::find(workspaces.base(), "new").as_deref(), Some(new.path()));
        assert!(Workspaces::find(workspaces.base(), "old").unwrap().join("f").exists());
        fs::write(&file, "new").unwrap();
        assert_eq!(enter("old", false).unwrap_err().kind(), io::ErrorKind::WouldBlock);
        drop(new);
        assert!(!file.starts_with(enter("parallel", true).unwrap().path()), "a live run keeps its path");
        for id in ["old", "new"] {
            let _workspace = enter(id, false).unwrap();
            remove_unless_used(&root.path.join(id)).unwrap();
            assert_eq!(fs::read_to_string(&file).unwrap(), id);
        }
        for (id, stays) in [("old", true), ("new", false)] {
            remove_unless_used(&root.path.join(id)).unwrap();
            assert_eq!(file.exists(), stays);
            assert_eq!(enter(id, false).unwrap_err().kind(), io::ErrorKind::NotFound);
        }
    }

    #[test]
    fn another_cluster_removes_only_adopted_or_very_old_workspaces() {
        let base = tempfile::tempdir().unwrap();
        let workspaces = open(base.path(), None, "a");
        let folders @ [_, _, adopted, old] = &["own", "foreign", "adopted", "old"].map(|id| {
            let mut order = WorkspaceOrder::new(id, true);
            order.cluster_id = if id == "own" { "second" } else { "first" }.to_owned();
            let workspace = workspaces.enter(&order).unwrap();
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
