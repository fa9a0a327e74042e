//! Creates the working directories of scripts and agents, and removes unused directories.

use std::collections::BTreeMap;
use std::ffi::{OsStr, OsString};
use std::fs::{self, File};
use std::path::{Path, PathBuf};
use std::sync::atomic::{AtomicBool, Ordering};
use std::sync::{Arc, Mutex, PoisonError};
use std::time::{Duration, Instant, SystemTime};

use orc_client::{TaskCtx, TaskError};

use crate::setup::StepSetup;
use crate::stable_folder::StableFolder;
use crate::workspaces::copies::Copies;
use crate::{Isolation, Pod, Workspace, Workspaces, machine_network, process};

/// The placeholder for the run's id in a folder name.
const RUN: &str = "{run}";
/// How long the folder of a run is kept after its last use, by default.
const DEFAULT_RETENTION: Duration = Duration::from_secs(7 * 86_400);
/// The maximum number of earlier runs in which a retry looks for its folder.
const EARLIER_RUNS_MAX: usize = 100;
/// The shortest interval between two searches for unused folders.
const CLEANUP_INTERVAL: Duration = Duration::from_secs(600);

/// The working directory of scripts and agents. By default, each attempt gets a temporary folder.
/// [`Workdir::at`] sets a persistent folder instead. The placeholder `{run}` in the folder's path is replaced
/// by the run's id, so the steps of a run share a folder on each worker. If a step has a relative `workdir`,
/// it is resolved against that folder.
///
/// A run's folder is removed after it has been unused for a week. [`Workdir::keep`] changes this period.
#[derive(Clone, Debug, Default)]
pub struct Workdir {
    shared: Option<Arc<Shared>>,
    pub(crate) checkpoints: crate::checkpoint::Settings,
    /// Whether agents work in this directory or in one of its clones.
    pub(crate) has_agents: Arc<AtomicBool>,
    pub(crate) workspaces: Option<Workspaces>,
    env: Vec<(String, String)>,
    machine_env: Vec<(String, String)>,
    pub(crate) isolation: Arc<Isolation>,
    /// The pod whose containers run all scripts. It replaces `isolation`.
    pub(crate) pod: Option<Pod>,
    pub(crate) has_job_homes: bool,
    pub(crate) services: Arc<crate::services::Registry>,
}

#[derive(Debug)]
struct Shared {
    template: String,
    retention: Duration,
    last_cleanup: Mutex<Option<Instant>>,
}

/// The working directory of one attempt.
#[derive(Debug)]
pub(crate) struct AttemptDir {
    pub(crate) path: PathBuf,
    /// The working directory without the step's `workdir`.
    pub(crate) root: PathBuf,
    pub(crate) workspace: Option<Workspace>,
    /// Whether the folder ends with the attempt.
    pub(crate) is_temporary: bool,
    pub(crate) copies: Option<Copies>,
    _run: Option<FolderLock>,
    _stable: Option<StableFolder>,
}

impl AttemptDir {
    pub(crate) fn inside(root: PathBuf, step_dir: Option<PathBuf>) -> Self {
        let path = step_dir.map_or_else(|| root.clone(), |step_dir| root.join(step_dir));
        Self { path, root, workspace: None, is_temporary: false, copies: None, _run: None, _stable: None }
    }

    /// Whether the folder comes from `--workdir`, and so outlives the job.
    pub(crate) fn is_of_operator(&self) -> bool {
        self.workspace.is_none() && !self.is_temporary
    }

    /// The worker's own folder around the working directory, if there is one. Its path repeats for caches.
    pub(crate) fn parent_of_work(&self) -> Option<PathBuf> {
        let has_parent = self.workspace.is_some() || self._stable.is_some();
        self.root.parent().filter(|_| has_parent).map(Path::to_owned)
    }
}

/// A lock that is held on a run's folder while an attempt uses the folder.
#[derive(Debug)]
struct FolderLock(File);

impl FolderLock {
    /// Creates the folder if it is missing, and locks it.
    fn acquire(folder: &Path) -> std::io::Result<Self> {
        loop {
            remove_if_dangling(folder);
            fs::create_dir_all(folder)?;
            let lock = File::open(folder)?;
            // Ignore the error if the file system does not support locks. In that case, only a recent
            // modification time protects the folder from the cleanup of unused folders.
            lock.lock_shared().ok();
            // The cleanup may have removed the folder before the lock was acquired. If so, try again.
            if folder.is_dir() {
                lock.set_modified(SystemTime::now()).ok();
                return Ok(Self(lock));
            }
        }
    }
}

impl Drop for FolderLock {
    fn drop(&mut self) {
        // Update the modification time, so that the folder's retention period starts when the attempt ends.
        self.0.set_modified(SystemTime::now()).ok();
    }
}

impl Workdir {
    /// Uses the given folder on the worker's machine. The folder is created if it does not exist.
    #[must_use]
    pub fn at(folder: impl Into<String>) -> Self {
        Self { shared: Some(Shared::new(folder.into(), DEFAULT_RETENTION)), ..Self::default() }
    }

    /// Sets how long the folder of a run is kept after its last use (default one week).
    #[must_use]
    pub fn keep(self, kept: Duration) -> Self {
        Self { shared: self.shared.map(|shared| Shared::new(shared.template.clone(), kept)), ..self }
    }

    /// Lets steps that have a `workspace` run in these folders. Other steps are not affected.
    #[must_use]
    pub fn with_workspaces(self, workspaces: Workspaces) -> Self {
        Self { workspaces: Some(workspaces), ..self }
    }

    /// Sets the free space below which the worker takes no new task. Call [`Workdir::with_workspaces`] first.
    #[must_use]
    pub fn with_min_free(self, bytes: u64) -> Self {
        self.workspaces.iter().for_each(|workspaces| workspaces.space().set_reserve(bytes));
        self
    }

    /// Limits the space for copies of caches, artifacts and repositories. Call [`Workdir::with_workspaces`] first.
    #[must_use]
    pub fn with_copies(self, bytes_max: u64) -> Self {
        self.workspaces.iter().for_each(|workspaces| workspaces.limit_copies(bytes_max));
        self
    }

    /// Sets the shortest time between two checkpoints of an agent, and the size of the largest folder that they store.
    #[must_use]
    pub fn with_checkpoints(self, interval: Duration, bytes_max: u64) -> Self {
        Self { checkpoints: crate::checkpoint::Settings { interval, bytes_max }, ..self }
    }

    /// Gives these variables to the scripts and agents that work here. A step's `env` takes precedence.
    #[must_use]
    pub fn with_env(self, env: Vec<(String, String)>) -> Self {
        Self { env, ..self }
    }

    /// Sets whether the unconfined steps of each workspace get a home of their own. By default, they have the worker's.
    #[must_use]
    pub fn with_job_homes(self, has_job_homes: bool) -> Self {
        Self { has_job_homes, ..self }
    }

    /// Lets steps run in containers or sandboxes.
    #[must_use]
    pub fn with_isolation(self, isolation: Isolation) -> Self {
        Self { isolation: Arc::new(isolation), ..self }
    }

    pub(crate) fn in_pod(self, pod: Pod) -> Self {
        Self { pod: Some(pod), ..self }
    }

    /// The folders that contain the files of several runs.
    #[must_use]
    pub fn folders_of_runs(&self) -> Vec<PathBuf> {
        let of_runs = self.shared.as_deref().and_then(Shared::run_folders).map(|(parent, _)| parent);
        self.workspaces.iter().map(Workspaces::base).chain(of_runs).map(Path::to_owned).collect()
    }

    /// Returns the setup of an attempt, unless this worker may not run it in the place that it asks for.
    pub(crate) fn setup_of(&self, ctx: &TaskCtx) -> Result<StepSetup, TaskError> {
        let (mut setup, isolation) = (StepSetup::of(ctx)?, &self.isolation);
        setup.must_be_isolated =
            isolation.is_required_of_all || (isolation.is_required_of_scripts && ctx.action() == "run");
        if let Some(checkout) = &mut setup.checkout {
            checkout.copies = self.workspaces.as_ref().and_then(Workspaces::copies);
            checkout.is_stamped =
                self.has_agents.load(Ordering::Relaxed) || crate::checkpoint::is_sealed(ctx);
        }
        match &self.pod {
            Some(pod) => pod.admit(&mut setup)?,
            None => isolation.check(&setup)?,
        }
        Ok(setup)
    }

    /// Whether a variable is one of the worker's, and holds a credential.
    pub(crate) fn is_credential(&self, variable: &(OsString, OsString)) -> bool {
        self.env.iter().any(|(name, value)| variable.0 == name.as_str() && variable.1 == value.as_str())
            && !crate::credentials::among(std::iter::once(variable.clone())).is_empty()
    }

    /// Adds the worker's variables to those of a step, and returns the credentials among them.
    pub(crate) fn pass_env(&self, env: &mut BTreeMap<String, String>) -> Vec<(String, String)> {
        for (name, value) in self.env.iter().rev() {
            env.entry(name.clone()).or_insert_with(|| value.clone());
        }
        crate::credentials::among(self.env.iter().map(|(name, value)| (name.into(), value.into())))
    }

    /// Passes the variables of [`crate::machine_network`] to scripts, as far as they apply where a script runs.
    #[must_use]
    pub fn with_machine_env(self, machine_env: Vec<(String, String)>) -> Self {
        Self { machine_env, ..self }
    }

    /// Like [`Workdir::pass_env`], for a script. A container has neither the machine's files nor its `localhost`. A
    /// sandbox has its own proxy, and must not see the password of the machine's.
    pub(crate) fn pass_script_env(
        &self,
        setup: &StepSetup,
        env: &mut BTreeMap<String, String>,
    ) -> Vec<(String, String)> {
        if setup.confined {
            return Vec::new();
        }
        let mut credentials = self.pass_env(env);
        let applies = |name: &str| {
            setup.container.is_none() && (setup.sandbox.is_none() || machine_network::names_file(name))
        };
        for (name, value) in self.machine_env.iter().filter(|(name, _)| applies(name)) {
            env.entry(name.clone()).or_insert_with(|| value.clone());
            credentials.extend(crate::credentials::among(std::iter::once((name.into(), value.into()))));
        }
        credentials
    }

    /// A fork must not see the operator's folder, and a checkout needs an empty one.
    fn shared_for(&self, ctx: &TaskCtx) -> Option<&Shared> {
        let has = |field: &str| ctx.setup().is_some_and(|setup| setup.step.contains_key(field));
        self.shared.as_deref().filter(|_| !has("confined") && !has("checkout"))
    }

    /// Whether an attempt works in a folder of the operator, and not in one that the worker has made.
    pub(crate) fn is_fixed(&self, ctx: &TaskCtx, dir: &AttemptDir) -> bool {
        dir.workspace.is_none() && self.shared_for(ctx).is_some_and(|shared| shared.run_folders().is_none())
    }

    /// Returns the workspace of an attempt, or `None` if its step has no workspace.
    ///
    /// # Errors
    /// Returns `WORKSPACE_LOST` if the folder has disappeared, and `NO_FOLDER` if it cannot be created.
    pub fn workspace(&self, ctx: &TaskCtx) -> Result<Option<Workspace>, TaskError> {
        let Some(order) = ctx.setup().and_then(|setup| setup.workspace.as_ref()) else { return Ok(None) };
        let missing = || TaskError::permanent("NO_FOLDER", "this worker has no folder for workspaces");
        self.workspaces.as_ref().ok_or_else(missing)?.enter(order).map(Some)
    }

    /// Like [`Workdir::workspace`], but uses a path that repeats if the workspace has caches, and rebuilds
    /// a missing folder that has a checkpoint.
    pub(crate) async fn await_workspace(&self, ctx: &TaskCtx) -> Result<Option<Workspace>, TaskError> {
        let order = ctx.setup().and_then(|setup| setup.workspace.as_ref());
        let Some((workspaces, order)) = self.workspaces.as_ref().zip(order) else {
            return self.workspace(ctx);
        };
        let entered = async {
            match order.checkpoint {
                true => crate::checkpoint::enter(ctx, workspaces, order).await,
                false => workspaces.enter_when_free(ctx, order, path_name(ctx)).await,
            }
        };
        let mut workspace =
            crate::setup::unless_cancelled(ctx, entered).await?.map_err(crate::faults::before_start)?;
        if crate::faults::is_of_fork(ctx) {
            File::create(workspace.private.join(crate::workspaces::space::FORK_FILE)).ok();
        }
        drop(crate::setup::unless_cancelled(ctx, crate::change::Aside::turn(&workspace.private)).await?);
        workspace.checkpoint_bytes_max = self.checkpoints.bytes_max;
        Ok(Some(workspace))
    }

    /// Returns the working directory of an attempt. `temp_dir` is the attempt's temporary folder. `step_dir`
    /// is the `workdir` setting of the step.
    pub(crate) async fn enter(
        &self,
        ctx: &TaskCtx,
        step_dir: Option<PathBuf>,
        temp_dir: &Path,
    ) -> Result<AttemptDir, TaskError> {
        let dir = self.choose(ctx, step_dir, temp_dir).await?;
        Ok(AttemptDir { copies: self.workspaces.as_ref().and_then(Workspaces::copies), ..dir })
    }

    async fn choose(
        &self,
        ctx: &TaskCtx,
        step_dir: Option<PathBuf>,
        temp_dir: &Path,
    ) -> Result<AttemptDir, TaskError> {
        if let Some(workspace) = self.await_workspace(ctx).await? {
            let dir = AttemptDir::inside(workspace.path().to_owned(), step_dir);
            return Ok(AttemptDir { workspace: Some(workspace), ..dir });
        }
        if let Some(pod) = &self.pod {
            let work = pod.volume().enter_empty(ctx.task_id());
            let work = work.map_err(|error| crate::faults::before_start(crate::place::no_folder(error)))?;
            return self.resolve(ctx, step_dir, &work);
        }
        if let Some(shared) = self.shared_for(ctx) {
            ctx.alive_while(shared.link_earlier_folder(ctx)).await;
        } else if let Some(name) = path_name(ctx) {
            let stable = StableFolder::new(name, temp_dir).map_err(|error| {
                TaskError::new("NO_FOLDER", format!("no temporary folder could be made: {error}"))
            })?;
            let dir = self.resolve(ctx, step_dir, &stable.work())?;
            return Ok(AttemptDir { _stable: Some(stable), ..dir });
        }
        self.resolve(ctx, step_dir, temp_dir)
    }

    fn resolve(
        &self,
        ctx: &TaskCtx,
        step_dir: Option<PathBuf>,
        temp_dir: &Path,
    ) -> Result<AttemptDir, TaskError> {
        let Some(shared) = self.shared_for(ctx) else {
            // A relative `workdir` starts at the worker's current directory only if the step has no setup.
            let is_contained = self.pod.is_some()
                || ctx.setup().is_some_and(|setup| setup.step.keys().any(|field| field != "mergeStreams"));
            if let Some(step_dir) = step_dir.as_ref().filter(|path| is_contained && path.is_relative()) {
                crate::files::open_inside(temp_dir, step_dir, true).map_err(|error| {
                    TaskError::permanent("NO_FOLDER", format!("the `workdir` cannot be made: {error}"))
                })?;
            }
            return Ok(match step_dir {
                Some(step_dir) if !is_contained => AttemptDir::inside(step_dir, None),
                step_dir => {
                    AttemptDir { is_temporary: true, ..AttemptDir::inside(temp_dir.to_owned(), step_dir) }
                }
            });
        };
        self.remove_unused();
        let run = folder_owner(ctx);
        let folder = PathBuf::from(shared.template.replace(RUN, run));
        let run_folder = shared.run_folders().map(|(parent, name)| parent.join(name.replace(RUN, run)));
        let lock = run_folder.map(|run_folder| FolderLock::acquire(&run_folder)).transpose();
        let made = lock.and_then(|lock| fs::create_dir_all(&folder).map(|()| lock));
        let lock = made.map_err(|error| {
            TaskError::new("NO_FOLDER", format!("the folder {} cannot be made: {error}", folder.display()))
        })?;
        Ok(AttemptDir { _run: lock, ..AttemptDir::inside(folder, step_dir) })
    }

    /// Removes unused per-run folders in the background.
    pub(crate) fn remove_unused(&self) {
        let Some(shared) = self.shared.clone() else { return };
        {
            let mut last_cleanup = shared.last_cleanup.lock().unwrap_or_else(PoisonError::into_inner);
            if last_cleanup.is_some_and(|last_cleanup| last_cleanup.elapsed() < CLEANUP_INTERVAL) {
                return;
            }
            *last_cleanup = Some(Instant::now());
        }
        std::thread::spawn(move || shared.remove_unused());
    }
}

fn path_name(ctx: &TaskCtx) -> Option<&str> {
    ctx.setup()?.path_name.as_deref().filter(|name| name.bytes().all(|byte| byte.is_ascii_alphanumeric()))
}

/// The id that replaces `{run}`. The steps in a block use the folder of the run around the block.
fn folder_owner(ctx: &TaskCtx) -> &str {
    ctx.setup().and_then(|setup| setup.outer_run_id.as_deref()).or(ctx.run_id()).unwrap_or(ctx.task_id())
}

/// Removes the link of a retry if the earlier run's folder has expired.
fn remove_if_dangling(path: &Path) {
    if path.is_symlink() && path.try_exists().is_ok_and(|exists| !exists) {
        fs::remove_file(path).ok();
    }
}

impl Shared {
    fn new(template: String, retention: Duration) -> Arc<Self> {
        Arc::new(Self { template, retention, last_cleanup: Mutex::new(None) })
    }

    /// Makes the folder of a retry a link to the folder of the latest earlier run that used this worker. The
    /// files keep their paths, which reused outputs may contain. Returns `None` if no link was made.
    async fn link_earlier_folder(&self, ctx: &TaskCtx) -> Option<()> {
        let mut earlier = ctx.setup()?.retry_of.clone()?;
        let (parent, name) = self.run_folders()?;
        let folder_of = |run: &str| parent.join(name.replace(RUN, run));
        let own = Some(folder_of(folder_owner(ctx))).filter(|own| !own.exists())?;
        for _ in 0..EARLIER_RUNS_MAX {
            if let Ok(folder) = folder_of(&earlier).canonicalize() {
                return std::os::unix::fs::symlink(folder, own).ok();
            }
            let run = ctx.task_client()?.runs().get(&earlier).await.ok()?;
            earlier = run.origin.filter(|origin| origin.how == "retry")?.run_id;
        }
        None
    }

    /// Returns the directory that contains the per-run folders, and the template for their names.
    fn run_folders(&self) -> Option<(&Path, &str)> {
        let has_run =
            |path: &&Path| path.file_name().and_then(OsStr::to_str).is_some_and(|name| name.contains(RUN));
        let path = Path::new(&self.template).ancestors().filter(has_run).last()?;
        Some((path.parent()?, path.file_name()?.to_str()?))
    }

    fn remove_unused(&self) {
        let Some((parent, name)) = self.run_folders() else { return };
        let (before, after) = name.split_once(RUN).unwrap_or((name, ""));
        let is_run_folder = |name: &str| {
            let id = name.strip_prefix(before).and_then(|rest| rest.strip_suffix(after)).unwrap_or_default();
            let number = id.strip_prefix("run_").or_else(|| id.strip_prefix("task_")).unwrap_or_default();
            !number.is_empty() && number.bytes().all(|byte| byte.is_ascii_alphanumeric() || byte == b'-')
        };
        for entry in fs::read_dir(parent).into_iter().flatten().flatten() {
            if entry.file_name().to_str().is_some_and(is_run_folder) {
                process::remove_unused(&entry.path(), self.retention);
                remove_if_dangling(&entry.path());
            }
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::tests::context;

    #[test]
    fn steps_of_a_run_share_the_workers_folder() {
        let (ctx, _stop) = context();
        let parent = tempfile::tempdir().expect("a folder");
        let workdir = Workdir::at(parent.path().join("{run}").display().to_string());
        let resolve = |step_dir: Option<&str>| {
            workdir
                .resolve(&ctx, step_dir.map(PathBuf::from), Path::new("/fresh"))
                .expect("the folder can be created")
                .path
        };
        let own = parent.path().join("run_1");
        assert_eq!(
            (resolve(None), resolve(Some("src")), resolve(Some("/tmp"))),
            (own.clone(), own.join("src"), "/tmp".into())
        );
        assert!(own.is_dir());
        let plain = Workdir::default().resolve(&ctx, None, Path::new("/fresh")).expect("the folder exists");
        assert_eq!(plain.path, Path::new("/fresh"));
    }

    #[test]
    fn run_folders_are_removed_after_the_retention_period() {
        let (ctx, _stop) = context();
        let parent = tempfile::tempdir().expect("a folder");
        let template = parent.path().join("ci-{run}/src").display().to_string();
        let workdir = Workdir::at(template).keep(Duration::ZERO);
        for name in ["ci-run_06ex", "ci-mine", "run_06ex"] {
            fs::create_dir_all(parent.path().join(name).join("src")).expect("a folder");
        }
        let names = || {
            let mut names: Vec<String> = fs::read_dir(parent.path())
                .expect("a folder")
                .map(|entry| entry.expect("an entry").file_name().into_string().expect("UTF-8"))
                .collect();
            names.sort();
            names
        };
        let shared = workdir.shared.clone().expect("a shared folder is configured");
        *shared.last_cleanup.lock().expect("no thread panicked") = Some(Instant::now());
        let dir = workdir.resolve(&ctx, None, Path::new("/fresh")).expect("the folder can be created");
        shared.remove_unused();
        assert_eq!(
            names(),
            ["ci-mine", "ci-run_1", "run_06ex"],
            "one folder is in use, two do not belong to runs"
        );
        assert_eq!(dir.path, parent.path().join("ci-run_1/src"));
        drop(dir);
        shared.remove_unused();
        assert_eq!(names(), ["ci-mine", "run_06ex"]);
    }
}
