//! Runs the programs of an attempt where its step asks: on the machine, in a sandbox, in a container or in a pod.

use std::collections::BTreeMap;
use std::ffi::OsString;
use std::io::Read;
use std::os::unix::fs::PermissionsExt;
use std::path::{Path, PathBuf};
use std::{fs, io};

use futures::FutureExt;
use orc_client::wire::LogStream;
use orc_client::{TaskCtx, TaskError};
use tokio::process::ChildStdin;

use crate::exports::extend_path;
use crate::job::ConfinedFolders;
use crate::masks::Masks;
use crate::process::{self, Finished, Folder, Program, Stopped};
use crate::proxy::{self, Exits, Models};
use crate::run::MOUNT;
use crate::sandbox::{Exit, SandboxSetup};
use crate::services::{Links, Services};
use crate::setup::StepSetup;
use crate::workdir::AttemptDir;
use crate::{Workdir, container};

/// The surroundings of an attempt's programs, which run one after another.
#[derive(Clone, Copy)]
pub(crate) struct Place<'a> {
    pub(crate) ctx: &'a TaskCtx,
    pub(crate) workdir: &'a Workdir,
    pub(crate) setup: &'a StepSetup,
    pub(crate) dir: &'a AttemptDir,
    /// An isolated program can write to this folder too, and sees it at the same path.
    pub(crate) folder: &'a Folder,
    /// The text to put in front of `PATH`.
    pub(crate) path_front: &'a str,
}

impl Place<'_> {
    /// Like [`process::run_in_dialogue`]. A program in a sandbox can call `models` through the proxy.
    pub(crate) async fn run<D: Future<Output = Result<(), TaskError>>>(
        self,
        program: Program,
        models: Option<Models>,
        dialogue: impl FnOnce(ChildStdin) -> D,
    ) -> Result<Finished, Stopped> {
        Box::pin(self.run_reporting_stop(program, models, dialogue, &|_| ())).await
    }

    /// Like [`Place::run`], with the `on_stop` of a [`container::Job`].
    pub(crate) async fn run_reporting_stop<D: Future<Output = Result<(), TaskError>>>(
        self,
        program: Program,
        models: Option<Models>,
        dialogue: impl FnOnce(ChildStdin) -> D,
        on_stop: &(dyn Fn(Option<&Finished>) + Sync),
    ) -> Result<Finished, Stopped> {
        let services = Services::join(self).boxed().await?;
        let ended = Box::pin(self.execute(program, models, &services.links, dialogue, on_stop)).await;
        if let Some(stopped) = ended.as_ref().err().filter(|_| self.ctx.is_cancelled()) {
            on_stop(stopped.partial.as_ref());
        }
        let has_failed = !ended.as_ref().is_ok_and(|finished| finished.exit_code() == 0);
        self.ctx.alive_while(services.leave(self, has_failed).boxed()).await;
        ended
    }

    /// Runs a program beside services that have already started.
    pub(crate) async fn execute<D: Future<Output = Result<(), TaskError>>>(
        self,
        mut program: Program,
        models: Option<Models>,
        links: &Links,
        dialogue: impl FnOnce(ChildStdin) -> D,
        on_stop: &(dyn Fn(Option<&Finished>) + Sync),
    ) -> Result<Finished, Stopped> {
        let Self { ctx, workdir, setup, dir, folder, path_front } = self;
        let exit = match &setup.sandbox {
            Some(sandbox) => self.enclose(&mut program, sandbox, models)?,
            None => None,
        };
        self.add_variables(&mut program)?;
        program.env.extend(links.variables());
        let masks = program.masks.get_or_insert_with(|| Masks::of(ctx, dir)).clone();
        let ended = if let Some((pod, container)) = setup.pod.as_ref().zip(setup.container.as_ref()) {
            Box::pin(pod.run(self, container, program, on_stop)).await
        } else if let Some(container) = &setup.container {
            let job = container::Job {
                engine: workdir.isolation.engine()?,
                container,
                services: &setup.services,
                network: links.network.as_deref(),
                root: &dir.root,
                home: self.home(),
                shared: ConfinedFolders::of(dir),
                is_root_fixed: workdir.is_fixed(ctx, dir),
                is_confined: setup.confined || setup.sandbox.is_some(),
                sandbox: setup
                    .sandbox
                    .as_ref()
                    .map(|_| container::Enclosure { pinned: self.pinned(), exit: exit.as_ref() }),
                path_front,
                on_stop,
            };
            Box::pin(container::run(job, program, ctx, folder, dialogue)).await
        } else if setup.sandbox.is_some() {
            Box::pin(self.run_in_sandbox(program, exit.as_ref(), links, dialogue)).await
        } else {
            Box::pin(process::run_in_dialogue(program, ctx, folder, dialogue)).await
        };
        if let Some(exit) = exit {
            exit.close().await;
        }
        if setup.is_isolated() {
            if let Some(shared) = ConfinedFolders::of(dir) {
                shared.unlink(&folder.name());
            }
            remove_special_files(folder.path()).map_err(no_folder)?;
        }
        masks.check(ended.as_ref().err().map(|stopped| &stopped.error))?;
        ended
    }

    async fn run_in_sandbox<D: Future<Output = Result<(), TaskError>>>(
        self,
        program: Program,
        exit: Option<&Exit>,
        links: &Links,
        dialogue: impl FnOnce(ChildStdin) -> D,
    ) -> Result<Finished, Stopped> {
        let sandbox = self.workdir.isolation.sandbox()?;
        let (program, cgroup) = sandbox.wrap(program, self, exit, links)?;
        let finished = Box::pin(process::run_in_dialogue(program, self.ctx, self.folder, dialogue)).await?;
        let has_failed = finished.exit_code() != 0;
        if let Some(notice) = sandbox.notice(has_failed) {
            self.ctx.log_to(&LogStream::System, notice);
        }
        match cgroup.filter(|_| has_failed).and_then(|cgroup| cgroup.out_of_memory()) {
            Some(error) => Err(Stopped { error, partial: Some(finished) }),
            None => Ok(finished),
        }
    }

    /// Whether the program is known to be no script. The files of an isolated program are unknown.
    pub(crate) fn is_binary(self, program: &Program) -> bool {
        let Some(name) = program.argv.first().filter(|_| !self.setup.is_isolated()) else { return false };
        let mut path = OsString::from(self.front_with_tools());
        path.push(search_path(program).unwrap_or_default());
        let mut files = std::env::split_paths(&path).map(|folder| self.dir.path.join(folder).join(name));
        let Some(file) = files.find(|file| file.is_file()) else { return false };
        let mut start = [0; 16];
        // The header of an executable has a zero byte, and a text has none.
        fs::File::open(file).and_then(|mut file| file.read_exact(&mut start)).is_ok() && start.contains(&0)
    }

    /// The path at which programs see a file of the attempt.
    pub(crate) fn seen(self, path: &Path) -> PathBuf {
        let mounts = [(self.home(), container::HOME), (self.dir.root.clone(), MOUNT)];
        let inside = mounts.iter().find_map(|(source, target)| {
            Some(Path::new(target).join(path.strip_prefix(source).ok()?).components().collect::<PathBuf>())
        });
        inside.filter(|_| self.setup.is_isolated()).unwrap_or_else(|| path.to_owned())
    }

    /// The folder that isolated programs see as their home.
    pub(crate) fn home(self) -> PathBuf {
        self.setup.home_parent(self.dir, self.folder.path()).join("home")
    }

    /// An agent keeps its settings and conversations here, where the other steps of its job cannot reach them.
    fn home_of_attempt(self) -> PathBuf {
        self.folder.path().join("home")
    }

    /// The folders that are mounted on themselves. The worker uses their paths while a program runs, and a mount
    /// point cannot be replaced with a link.
    pub(crate) fn pinned(self) -> Vec<PathBuf> {
        let is_inside = |path: &PathBuf| path.parent() == Some(self.folder.path());
        [self.home_of_attempt(), self.dir.root.clone()].into_iter().filter(is_inside).collect()
    }

    /// Prepares the folders and variables of a sandbox, and opens its exit if it needs one.
    fn enclose(
        self,
        program: &mut Program,
        sandbox: &SandboxSetup,
        models: Option<Models>,
    ) -> Result<Option<Exit>, TaskError> {
        fs::set_permissions(self.folder.path(), fs::Permissions::from_mode(0o700))
            .and_then(|()| remove_special_files(self.folder.path()))
            .and_then(|()| fs::create_dir_all(self.home_of_attempt()))
            .map_err(no_folder)?;
        proxy::withhold_keys(&self.workdir.isolation.network, &mut program.env);
        program.env.retain(|variable| !self.workdir.is_credential(variable));
        let defaults = [("HOME", container::HOME), ("TMPDIR", "/tmp")];
        program.env.splice(..0, defaults.map(|(name, value)| (name.into(), value.into())));
        if let Some(path) = std::env::var("PATH").ok().filter(|_| self.setup.container.is_none()) {
            program.env.insert(0, ("PATH".into(), ConfinedFolders::search_path(&path).into()));
        }
        if sandbox.access && self.ctx.credential().is_none() {
            let warning = "Warning: this sandbox cannot call the cluster, because `permissions` limit nothing while \
                           access is open. Turn on access with `orc token create`";
            self.ctx.log_to(&LogStream::System, warning);
        }
        let exits = Exits { hosts: sandbox.hosts.clone(), models, cluster: self.has_access() };
        if exits.hosts.is_empty() && exits.models.is_none() && !exits.cluster {
            return Ok(None);
        }
        // The operator's private hosts are closed to the services of a fork too.
        let network = &self.workdir.isolation.network;
        let is_fork = self.setup.confined && !sandbox.is_of_agent;
        let network = if is_fork { &network.without_private_hosts() } else { network };
        Exit::open(self.ctx, network, exits, program).map(Some)
    }

    fn add_variables(self, program: &mut Program) -> Result<(), TaskError> {
        if let Some(workspace) = &self.dir.workspace {
            program.env.push(("ORC_WORKSPACE".into(), self.seen(workspace.path()).into()));
        }
        // A container's `PATH` comes from its image.
        if self.setup.container.is_none() {
            let (path, mut extended) = (search_path(program), BTreeMap::new());
            let front = self.front_with_tools();
            extend_path(&mut extended, &front, path.as_ref().and_then(|path| path.to_str()));
            program.env.extend(extended.into_iter().map(|(name, value)| (name.into(), value.into())));
        }
        if self.has_access() { program.add_access(self.ctx, self.folder) } else { Ok(()) }
    }

    fn front_with_tools(self) -> String {
        self.path_front.to_owned() + &crate::toolchains::path_front(&self.setup.toolchains)
    }

    /// An image may set its own `ORC_ADDR`, which stays in effect while access is open.
    fn has_access(self) -> bool {
        let is_permitted =
            !self.setup.confined && self.setup.sandbox.as_ref().is_none_or(|sandbox| sandbox.access);
        !self.setup.is_isolated() || (is_permitted && self.ctx.credential().is_some())
    }
}

pub(crate) fn search_path(program: &Program) -> Option<OsString> {
    let own = program.env.iter().rfind(|(name, _)| name == "PATH").map(|(_, path)| path.clone());
    own.or_else(|| std::env::var_os("PATH"))
}

/// Removes the links and pipes that are directly in the attempt's folder. The worker would resolve a link in
/// place of `$ORC_OUTPUT` on its own machine.
fn remove_special_files(folder: &Path) -> io::Result<()> {
    for entry in fs::read_dir(folder)? {
        let entry = entry?;
        if !entry.file_type().is_ok_and(|kind| kind.is_file() || kind.is_dir()) {
            fs::remove_file(entry.path())?;
        }
    }
    Ok(())
}

pub(crate) fn no_folder(error: io::Error) -> TaskError {
    TaskError::new("NO_FOLDER", format!("the step's temporary folder is unusable: {error}"))
}
