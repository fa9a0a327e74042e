//! Carries out the setup of a script or an agent. Before the program starts, the worker checks out the commit,
//! restores the cache and downloads `files`. Afterwards, it uploads the artifacts and saves the cache.

mod cache;
mod cache_notes;
mod cache_paths;
mod restore;
mod test_reports;
mod transfers;

use std::collections::BTreeMap;
use std::fs::File;
use std::io::{self, ErrorKind, Read};
use std::path::{Path, PathBuf};
use std::sync::{Arc, Weak};
use std::time::SystemTime;

use orc_client::wire::container::{Container, Service};
use orc_client::wire::{ArtifactRef, LogStream, codes};
use orc_client::{Client, Problem, TaskCtx, TaskError, Upload};
use serde::Deserialize;
use serde_json::{Map, Value, json};
use tokio::sync::{Mutex, OwnedMutexGuard};

use self::cache::{CachePart, CacheSetup, Home};
pub(crate) use self::test_reports::ExpectedReports;
use self::transfers::Destination;
use crate::checkout::Checkout;
use crate::files::{self, Selection, Sources};
use crate::job::ConfinedFolders;
use crate::pod::Pod;
use crate::sandbox::SandboxSetup;
use crate::store_outage::{Work, wait_out};
use crate::toolchains::Toolchain;
use crate::workdir::AttemptDir;

pub(crate) const FILES_FAILED: &str = "FILES_FAILED";

#[derive(Debug, Default, Deserialize)]
#[serde(default, rename_all = "camelCase")]
pub(crate) struct StepSetup {
    artifacts: BTreeMap<String, ArtifactSetup>,
    /// The stored artifacts of a step that a job repeats.
    restored: Option<BTreeMap<String, Option<ArtifactRef>>>,
    files: Vec<FilesSetup>,
    #[serde(deserialize_with = "cache::list")]
    cache: Vec<CacheSetup>,
    pub(crate) container: Option<Container>,
    /// The pod that has this container.
    #[serde(skip)]
    pub(crate) pod: Option<Pod>,
    /// Identifies the content of the container's image, if a cache needs that.
    #[serde(skip)]
    image_hash: Option<String>,
    pub(crate) sandbox: Option<SandboxSetup>,
    pub(crate) tools: BTreeMap<String, Value>,
    /// The installed `tools`.
    #[serde(skip)]
    pub(crate) toolchains: Vec<Toolchain>,
    pub(crate) services: BTreeMap<String, Service>,
    pub(crate) service_groups: Vec<crate::services::GroupSetup>,
    pub(crate) merge_streams: bool,
    /// Whether the step is of a fork. It is then isolated, and gets nothing of the worker or the cluster.
    pub(crate) confined: bool,
    /// Whether the worker runs such steps only in containers or sandboxes.
    #[serde(skip)]
    pub(crate) must_be_isolated: bool,
    /// Whether checkpoints store the step's home, which it therefore does not share with its job.
    #[serde(skip)]
    pub(crate) has_own_home: bool,
    pub(crate) checkout: Option<Checkout>,
    reports: test_reports::ReportsSetup,
    /// Whether a failed test fails the step, whatever the exit code.
    strict_reports: bool,
}

#[derive(Debug, Default, Deserialize)]
#[serde(default)]
struct ArtifactSetup {
    #[serde(deserialize_with = "text_list")]
    paths: Vec<String>,
    optional: bool,
    when: When,
}

#[derive(Debug, Default, PartialEq, Deserialize)]
#[serde(rename_all = "camelCase")]
enum When {
    #[default]
    Success,
    Always,
}

#[derive(Debug, Default, Deserialize)]
#[serde(default)]
struct FilesSetup {
    from: Value,
    path: Value,
    name: String,
}

/// Deserializes a list of strings, in which expressions may have produced numbers or nested lists.
pub(crate) fn text_list<'de, D: serde::Deserializer<'de>>(list: D) -> Result<Vec<String>, D::Error> {
    Ok(leaves(&Value::deserialize(list)?)
        .into_iter()
        .filter(|value| !value.is_null())
        .cloned()
        .map(crate::text)
        .collect())
}

/// Flattens nested lists.
fn leaves(value: &Value) -> Vec<&Value> {
    match value {
        Value::Array(values) => values.iter().flat_map(leaves).collect(),
        other => vec![other],
    }
}

impl StepSetup {
    pub(crate) fn of(ctx: &TaskCtx) -> Result<Self, TaskError> {
        let Some(setup) = ctx.setup() else { return Ok(Self::default()) };
        let setup = Self::deserialize(&setup.step).map_err(|error| {
            TaskError::permanent(codes::INVALID_PAYLOAD, format!("the step's setup is not valid: {error}"))
        })?;
        let has_gpus = setup.container.as_ref().is_some_and(|container| container.gpus.is_some());
        if setup.confined && (has_gpus || !setup.is_isolated()) {
            let message = "the steps of a fork need a `sandbox`, or an `image` without `gpus`";
            return Err(TaskError::permanent("HOST_NOT_ALLOWED", message));
        }
        Ok(setup)
    }

    /// Whether the step runs in a container or a sandbox, where it sees only its own folders.
    pub(crate) fn is_isolated(&self) -> bool {
        self.container.is_some() || self.sandbox.is_some()
    }

    /// The setup of a service that runs as a process beside this step. It has a sandbox if the step is isolated,
    /// except in a pod, where it shares the step's container.
    pub(crate) fn of_service(&self, hosts: &[String]) -> Self {
        if self.pod.is_some() {
            let (pod, container) = (self.pod.clone(), self.container.clone());
            return Self { pod, container, confined: self.confined, ..Self::default() };
        }
        let is_of_agent = self.sandbox.as_ref().is_some_and(|sandbox| sandbox.is_of_agent);
        let sandbox =
            self.is_isolated().then(|| SandboxSetup { hosts: hosts.to_vec(), access: false, is_of_agent });
        Self { sandbox, confined: self.confined, toolchains: self.toolchains.clone(), ..Self::default() }
    }

    /// The folder whose `home` is the home of an isolated step.
    pub(crate) fn home_parent(&self, dir: &AttemptDir, attempt: &Path) -> PathBuf {
        if let Some(pod) = self.pod.as_ref().filter(|_| dir.workspace.is_none()) {
            return pod.volume().confined();
        }
        let shared = ConfinedFolders::of(dir).filter(|_| self.is_isolated() && !self.has_own_home);
        shared.map_or_else(|| attempt.to_owned(), |shared| shared.parent)
    }

    /// An attempt that continues earlier work must keep its edits to the step's `files`.
    pub(crate) fn skip_files(&mut self) {
        self.files.clear();
    }

    /// Restores the cache and downloads the step's files.
    pub(crate) async fn prepare<'a>(
        &'a self,
        ctx: &'a TaskCtx,
        dir: &'a AttemptDir,
        home: Option<Home>,
    ) -> Result<Prepared<'a>, TaskError> {
        if let Some(shared) = ConfinedFolders::of(dir).filter(|_| self.is_isolated()) {
            shared.create().map_err(crate::place::no_folder)?;
        }
        let mounted = self.is_isolated().then(|| files::open_inside(&dir.root, Path::new(""), false));
        let mounted = mounted.transpose().map_err(files_failed)?;
        let mut prepared = Prepared {
            setup: self,
            ctx,
            dir,
            mounted,
            home,
            began_at: SystemTime::now(),
            checked_out_at: None,
            cache_hit: true,
            unsaved: Vec::new(),
            sources: Sources::default(),
        };
        ctx.alive_while(Box::pin(prepared.fetch())).await?;
        Ok(prepared)
    }
}

/// An attempt whose files are in place.
pub(crate) struct Prepared<'a> {
    setup: &'a StepSetup,
    ctx: &'a TaskCtx,
    dir: &'a AttemptDir,
    /// The folder of a container. It is opened in advance, because the script could replace it with a link.
    mounted: Option<File>,
    home: Option<Home>,
    began_at: SystemTime,
    /// Artifacts get no earlier time, because `make` would build them again.
    checked_out_at: Option<SystemTime>,
    /// Whether each cache was restored with its exact key.
    cache_hit: bool,
    unsaved: Vec<CachePart>,
    sources: Sources,
}

impl Prepared<'_> {
    async fn fetch(&mut self) -> Result<(), TaskError> {
        let (setup, mut has_written) = (self.setup, false);
        if let Some(checkout) = &setup.checkout {
            self.sources = Box::pin(self.check_out(checkout)).await?;
            let list =
                self.dir.workspace.as_ref().map(|workspace| workspace.private.join(crate::checkout::LIST));
            let listed_at = list.and_then(|list| list.metadata().ok()?.modified().ok());
            self.checked_out_at = setup.restored.is_none().then(|| listed_at.unwrap_or_else(SystemTime::now));
        }
        let (early, late): (Vec<_>, Vec<_>) =
            setup.cache.iter().partition(|cache| cache.key_files.is_empty());
        for cache in early {
            self.restore(cache).await?;
        }
        self.fetch_all_files().await?;
        for cache in late {
            has_written |= self.restore(cache).await?;
        }
        // `keyFiles` may come from `files`, but the run's own files must win over those of a cache.
        if has_written {
            self.fetch_all_files().await?;
        }
        if self.ctx.is_cancelled() { Err(stopped()) } else { Ok(()) }
    }

    async fn check_out(&self, checkout: &Checkout) -> Result<Sources, TaskError> {
        let private = self.dir.workspace.as_ref().map(|workspace| workspace.private.as_path());
        let is_isolated = self.setup.confined || self.setup.must_be_isolated;
        let mut list = loop {
            let work = Box::pin(checkout.ensure(self.ctx, &self.dir.root, private, is_isolated));
            let work = async {
                self.unless_cancelled(work).await?.map_err(|error| crate::faults::of_checkout(&error))
            };
            match crate::cluster_outage::unless_broken(self.ctx, work).await {
                Some(list) => break list?,
                // Only a workspace has a draft, which lets its checkout begin again.
                None if private.is_some() => {}
                None => {
                    return Err(TaskError::new(
                        crate::faults::WORKER_UNFIT,
                        "the connection broke during the checkout",
                    ));
                }
            }
        };
        if self.setup.cache.is_empty() {
            return Ok(Sources::default());
        }
        let mut names = Vec::new();
        list.read_to_end(&mut names).map_err(files_failed)?;
        Ok(Sources::new(&names))
    }

    async fn fetch_all_files(&self) -> Result<(), TaskError> {
        let mut folder_has_artifact = false;
        for files in &self.setup.files {
            let fetched = self.fetch_files(files, &mut folder_has_artifact).await;
            fetched.map_err(during(format!("cannot get the files of {}", files.name)))?;
        }
        Ok(())
    }

    async fn fetch_files(&self, files: &FilesSetup, folder_has_artifact: &mut bool) -> Result<(), TaskError> {
        let references = leaves(&files.from);
        if references.iter().all(|reference| reference.is_null()) {
            self.log(format!("There are no files from {}", files.name));
        }
        for (index, reference) in references.into_iter().enumerate().filter(|(_, value)| !value.is_null()) {
            let reference = ArtifactRef::deserialize(reference).map_err(|_| {
                let message =
                    "`from` is not an artifact: use a value such as steps.build.outputs.artifacts.dist";
                TaskError::permanent(codes::INVALID_PAYLOAD, message)
            })?;
            let path = crate::text(files.path.clone()).replace("{index}", &index.to_string());
            let download = || self.download(&files.name, &reference, Destination::Files(&path));
            let replaced = wait_out(self.ctx, Work::Pending, download).await?.replaced;
            if let Some(paths) = replaced.text().filter(|_| *folder_has_artifact) {
                self.log(format!(
                    "Warning: {} replaced files that had other content: {paths}. To keep both, set a `path` \
                     such as in/{{index}}",
                    files.name
                ));
            }
            *folder_has_artifact = true;
        }
        Ok(())
    }

    /// Uploads the artifacts, saves the cache, and adds `artifacts` and `cacheHit` to the output. `failure` is
    /// the error of the program. The result is the first error of the attempt. `leave` receives the output
    /// before each upload, because the attempt may run out of time during it.
    pub(crate) async fn finish(
        &self,
        output: &mut Map<String, Value>,
        mut failure: Option<TaskError>,
        leave: &(dyn Fn(&Map<String, Value>) + Sync),
    ) -> Option<TaskError> {
        if let Some(stored) = &self.setup.restored {
            let restored = self.unless_cancelled(self.restore_artifacts(stored)).await.flatten();
            return failure.or(restored.err());
        }
        if !self.setup.artifacts.is_empty() {
            let missing = self.setup.artifacts.keys().map(|name| (name.clone(), Value::Null));
            output.insert("artifacts".to_owned(), Value::Object(missing.collect()));
        }
        // Further uploads would only use up the time that is left to report the failure.
        let is_store_down = |failure: &Option<TaskError>| {
            failure.as_ref().is_some_and(|error| error.code == codes::STORE_UNAVAILABLE)
        };
        for (name, artifact) in &self.setup.artifacts {
            leave(output);
            let work = if failure.is_none() { Work::Done } else { Work::Pending };
            let store = Box::pin(wait_out(self.ctx, work, || self.store(name, artifact)));
            let stored = if artifact.when == When::Always && !self.ctx.is_lost() && !is_store_down(&failure) {
                self.ctx.alive_while(store).await
            } else if failure.is_none() && !self.ctx.is_cancelled() {
                self.unless_cancelled(store).await.flatten()
            } else {
                failure.get_or_insert_with(stopped);
                continue;
            };
            match stored {
                Ok(reference) => output["artifacts"][name] = json!(reference),
                Err(error) if failure.is_some() => self.log(format!("Warning: {}", error.message)),
                Err(error) => failure = Some(error),
            }
        }
        if is_store_down(&failure) {
            return failure;
        }
        if !self.setup.cache.is_empty() {
            output.insert("cacheHit".to_owned(), self.cache_hit.into());
            Box::pin(self.save_caches(failure.is_some())).await;
        }
        crate::checkpoint::after_step(self.ctx, self.dir.workspace.as_ref()).await;
        failure
    }

    async fn store(&self, name: &str, artifact: &ArtifactSetup) -> Result<Option<ArtifactRef>, TaskError> {
        let upload = |_: bool| Upload::artifact(self.ctx.task_id(), self.ctx.token(), name);
        let selection = self.open("", false).and_then(|folder| Selection::new(folder, &artifact.paths));
        let selection = selection.map(|selection| selection.following_links(self.seen_at(&self.dir.path)));
        let stored = self.upload(&format!("artifact {name}"), false, upload, selection).await;
        let stored = stored.map_err(during(format!("cannot store the artifact {name}")))?;
        if stored.is_none() {
            let reason = no_match(&self.dir.path, &artifact.paths);
            if !artifact.optional {
                let message = format!(
                    "the artifact {name} is empty: {reason}. Correct its paths, or set `optional: true`"
                );
                return Err(TaskError::permanent("ARTIFACT_EMPTY", message));
            }
            self.log(format!("Skipped artifact {name}: {reason}"));
        }
        Ok(stored)
    }

    /// Opens a folder inside the working directory. An isolated step reaches only its mounted folder.
    fn open(&self, path: &str, create: bool) -> io::Result<File> {
        let AttemptDir { root, path: working, .. } = self.dir;
        if self.setup.is_isolated() {
            let inside = working.strip_prefix(root).or_else(|_| working.strip_prefix(crate::run::MOUNT));
            let inside: PathBuf = inside.unwrap_or(working).join(path);
            return self.open_in_root(&inside, create);
        }
        if create {
            std::fs::create_dir_all(working).map_err(files::about(working))?;
        }
        files::open_inside(working, Path::new(path), create)
    }

    fn open_in_root(&self, path: &Path, create: bool) -> io::Result<File> {
        match &self.mounted {
            Some(root) => files::open_below(root.try_clone()?, path, create),
            None => files::open_inside(&self.dir.root, path, create),
        }
    }

    /// The absolute path at which the program sees a folder of its attempt.
    fn seen_at(&self, folder: &Path) -> PathBuf {
        let inside = folder.strip_prefix(&self.dir.root).unwrap_or(folder);
        let root = match self.setup.is_isolated() {
            true => crate::run::MOUNT.into(),
            false => self.dir.root.canonicalize().unwrap_or_else(|_| self.dir.root.clone()),
        };
        root.join(inside).components().collect()
    }

    /// Sends heartbeats while `work` runs, and drops it if the attempt is cancelled.
    async fn unless_cancelled<T>(&self, work: impl Future<Output = T>) -> Result<T, TaskError> {
        unless_cancelled(self.ctx, work).await
    }

    fn client(&self) -> Result<&Client, TaskError> {
        self.ctx.client().ok_or_else(|| TaskError::permanent(FILES_FAILED, "the attempt has no cluster"))
    }

    fn log(&self, line: String) {
        self.ctx.log_to(&LogStream::System, line);
    }
}

pub(crate) fn unless_cancelled<T>(
    ctx: &TaskCtx,
    work: impl Future<Output = T>,
) -> impl Future<Output = Result<T, TaskError>> {
    let work = Box::pin(work);
    async move {
        tokio::select! {
            done = ctx.alive_while(work) => Ok(done),
            () = ctx.cancelled() => Err(stopped()),
        }
    }
}

/// Steps that share a folder unpack one at a time. Otherwise, one step could make a folder read-only while
/// another is still filling it.
pub(crate) async fn turn_to_unpack(folder: &Path) -> OwnedMutexGuard<()> {
    static TURNS: Mutex<BTreeMap<PathBuf, Weak<Mutex<()>>>> = Mutex::const_new(BTreeMap::new());
    let mut turns = TURNS.lock().await;
    turns.retain(|_, turn| turn.strong_count() > 0);
    let turn = turns.get(folder).and_then(Weak::upgrade).unwrap_or_default();
    turns.insert(folder.to_owned(), Arc::downgrade(&turn));
    drop(turns);
    turn.lock_owned().await
}

fn no_match(folder: &Path, paths: &[String]) -> String {
    format!("no file in {} matches `{}`", folder.display(), paths.join("`, `"))
}

fn stopped() -> TaskError {
    TaskError::cancelled("the attempt was stopped")
}

fn during(action: String) -> impl FnOnce(TaskError) -> TaskError {
    move |error| TaskError { message: format!("{action}: {}", error.message), ..error }
}

pub(crate) fn files_failed(error: io::Error) -> TaskError {
    let retryable = !matches!(error.kind(), ErrorKind::InvalidInput | ErrorKind::PermissionDenied);
    TaskError { retryable, ..TaskError::new(FILES_FAILED, error.to_string()) }
}

pub(crate) fn transfer_failed(error: orc_client::Error) -> TaskError {
    let message = match error.problem() {
        Some(Problem { detail, hint: Some(hint), .. }) => format!("{detail}; {hint}"),
        Some(problem) => problem.detail.clone(),
        None => error.to_string(),
    };
    match error {
        // The client reports an error of the packed stream in this way.
        orc_client::Error::Usage(_) => TaskError::new(FILES_FAILED, message),
        _ => TaskError { retryable: error.is_retryable(), ..TaskError::new(error.code(), message) },
    }
}

#[cfg(test)]
mod tests {
    use std::os::unix::fs::{MetadataExt, symlink};

    use super::*;

    #[test]
    fn each_field_of_the_setup_has_one_row_in_the_table_of_abilities() {
        let mut listed = Vec::from_iter(orc_api::abilities::ALL.iter().flat_map(|row| row.fields).copied());
        listed.sort_unstable();
        assert_eq!(orc_internal::actions::names_of::<StepSetup>(), listed);
    }

    #[tokio::test]
    async fn a_container_cannot_redirect_uploads_by_replacing_its_folders() {
        let ((ctx, _stop), attempt) = (crate::tests::context(), tempfile::tempdir().unwrap());
        let [work, moved, home] = ["work", "moved", "home"].map(|name| attempt.path().join(name));
        std::fs::create_dir(&work).unwrap();
        let setup = StepSetup::deserialize(json!({"container": {"image": "a"}})).unwrap();
        let dir = crate::Workdir::default().enter(&ctx, None, &work).await.unwrap();
        let prepared = setup.prepare(&ctx, &dir, Some(Home::Container(attempt.path().into()))).await.unwrap();
        std::fs::rename(&work, &moved).unwrap();
        for link in [work, home] {
            symlink(attempt.path(), link).unwrap();
        }
        assert_eq!(
            prepared.open("", false).unwrap().metadata().unwrap().ino(),
            moved.metadata().unwrap().ino()
        );
        assert!(prepared.open_base(cache_paths::Base::Home, false).is_err());
    }
}
