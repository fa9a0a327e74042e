//! Runs a program in a sandbox of bubblewrap. It sees the system's programs and its own folders, and its only
//! way to a network is the worker's proxy. See decision 074.

mod cgroup;
mod exit;
mod limits;
mod mounts;
mod seccomp;
mod tools;

use std::ffi::{OsStr, OsString};
use std::os::unix::fs::PermissionsExt;
use std::path::{Path, PathBuf};
use std::process::Stdio;
use std::time::Duration;
use std::{env, fs};

use orc_client::TaskError;
use serde::Deserialize;
use tokio::process::Command;

use cgroup::{Cgroup, Cgroups};
pub(crate) use exit::Exit;
use limits::Limits;
use mounts::Mounts;
use tools::{Hidden, Tools};

use crate::place::{Place, no_folder};
use crate::process::Program;
use crate::services::Links;

pub(crate) const NO_SANDBOX: &str = "NO_SANDBOX";
/// The script of the first process. Passing it in a variable keeps the output of `ps` readable.
pub(crate) const INIT: (&str, &str) = ("ORC_INIT", include_str!("init.pl"));
const LAUNCH: (&str, &str) = ("ORC_LAUNCH", include_str!("launch.pl"));

/// With `--as-pid-1`, bubblewrap exits only after the kernel has ended every process of the sandbox.
const OPTIONS: &str = "--unshare-all --unshare-user --cap-drop ALL --new-session \
                       --die-with-parent --as-pid-1 --hostname localhost --chdir /";
const PROBE_WITHIN: Duration = Duration::from_secs(30);

/// The `sandbox` field of a step's setup.
#[derive(Debug, Default, Deserialize)]
#[serde(default)]
pub(crate) struct SandboxSetup {
    pub(crate) hosts: Vec<String>,
    /// Whether the workflow has `permissions`, so that the step may call the cluster.
    pub(crate) access: bool,
    /// Whether the step tests an agent's commit. The target branch has then listed `hosts`, and not the commit.
    #[serde(rename = "ofAgent")]
    pub(crate) is_of_agent: bool,
}

/// An installation of bubblewrap that works on the worker's machine.
#[derive(Clone, Debug)]
pub struct Sandbox {
    program: PathBuf,
    readable: Vec<PathBuf>,
    private: Vec<PathBuf>,
    tools: Tools,
    hidden: Hidden,
    limits: Limits,
    /// Whether bubblewrap knows `--size`.
    has_sizes: bool,
    /// Replaces `--disable-userns`, which came with bubblewrap 0.8.
    filter: Option<String>,
}

/// The reason why a worker cannot start sandboxes.
#[derive(Debug, thiserror::Error)]
pub enum NoSandbox {
    #[error("bwrap is not on the PATH: install the package bubblewrap")]
    Missing,
    #[error(
        "bwrap failed ({0}). A sandbox needs bubblewrap 0.6, perl, and the right to create user namespaces: see \
         \"Sandbox\" in the manual"
    )]
    Failed(String),
    #[error("the folder {0} cannot be read: {1}")]
    Unreadable(PathBuf, std::io::Error),
    #[error("steps would see {private}, because it is in {shown}: move it, or choose a smaller folder")]
    Exposes { private: PathBuf, shown: PathBuf },
}

impl Sandbox {
    /// Starts one sandbox as a trial. Steps may read `readable`, and must never see `private`.
    ///
    /// # Errors
    /// [`NoSandbox`] if the trial fails, or if a readable folder contains a private path.
    pub async fn probe(readable: &[PathBuf], private: &[PathBuf]) -> Result<Self, NoSandbox> {
        let absolute = |path: &PathBuf| {
            let found = fs::metadata(path).and_then(|_| std::path::absolute(path));
            found.map_err(|error| NoSandbox::Unreadable(path.clone(), error))
        };
        let private = private.iter().cloned().chain([env::temp_dir()]);
        let program = on_path("bwrap").ok_or(NoSandbox::Missing)?;
        let help = output_of(&[program.clone().into(), "--help".into()]).await?;
        let mut sandbox = Self {
            program,
            readable: readable.iter().map(absolute).collect::<Result<_, _>>()?,
            private: private.filter_map(|path| path.canonicalize().ok()).collect(),
            tools: Tools::default(),
            hidden: Hidden::default(),
            limits: Limits::new(None, None),
            has_sizes: help.contains("--size"),
            filter: seccomp::filter().filter(|_| !help.contains("--disable-userns")),
        };
        let mut tools = Tools::of_worker();
        tools.shown.retain(|shown| sandbox.check_shown(shown).is_ok());
        tools.variables.retain(|(_, folder)| !Path::new(folder).starts_with(crate::container::HOME));
        sandbox.tools = tools;
        let mounts = sandbox.mounts();
        mounts.shown.iter().try_for_each(|shown| sandbox.check_shown(shown))?;
        sandbox.hidden = Hidden::among(&tools::search_path(), |path| mounts.shows(path));
        let mut trial = sandbox.call(mounts, None).map_err(|error| NoSandbox::Failed(error.to_string()))?;
        trial.extend(["perl", "-Mstrict", "-e1"].map(OsString::from));
        output_of(&trial).await.map(|_| sandbox)
    }

    /// Sets the limits of each sandbox, and logs those that the machine cannot enforce. `None` selects a default.
    /// If this process is alone in a delegated control group, it moves into a subgroup.
    #[must_use]
    pub fn with_limits(self, processes: Option<u64>, memory_bytes: Option<u64>) -> Self {
        let mut limits = Limits::new(processes, memory_bytes);
        match Cgroups::claim() {
            Ok(cgroups) => limits.cgroups = Some(cgroups),
            Err(reason) => {
                let missing = limits.of_cgroup();
                tracing::warn!(%reason, "sandboxes have no limit of {missing}: use a systemd unit with Delegate=yes");
            }
        }
        if !self.has_sizes {
            tracing::warn!("the memory folders of sandboxes have no size: install bubblewrap 0.8 or newer");
        }
        Self { limits, ..self }
    }

    /// Returns the call of bubblewrap that runs `program`, and the control group to keep until it has ended.
    pub(crate) fn wrap(
        &self,
        mut program: Program,
        place: Place<'_>,
        exit: Option<&Exit>,
        links: &Links,
    ) -> Result<(Program, Option<Cgroup>), TaskError> {
        let refused = |error: NoSandbox| TaskError::permanent(NO_SANDBOX, error.to_string());
        self.check_shown(&place.dir.root).map_err(refused)?;
        let mut mounts = self.mounts();
        mounts.add_attempt(place, exit, links);
        program.env.splice(..0, self.tools.variables.iter().cloned());
        let cgroup = self.limits.cgroups.as_ref().map(|cgroups| cgroups.create(&self.limits)).transpose();
        let cgroup = cgroup.map_err(|error| {
            let message = format!("the sandbox's control group cannot be made: {error}");
            crate::faults::of_machine(place.ctx, TaskError::new(NO_SANDBOX, message))
        })?;
        let mut argv = self.call(mounts, cgroup.as_ref()).map_err(no_folder)?;
        argv.extend(init(&place.seen(program.dir.as_ref().unwrap_or(&place.dir.root)), exit, links));
        argv.extend(program.argv);
        Ok((Program { argv, dir: None, scrubbed: true, is_sandbox: true, ..program }, cgroup))
    }

    /// The line for a step's log that names the worker's programs that the step did not get.
    pub(crate) fn notice(&self, has_failed: bool) -> Option<String> {
        self.hidden.notice(has_failed)
    }

    fn mounts(&self) -> Mounts {
        let mut mounts = Mounts::of_system(&self.readable);
        mounts.add_tools(&self.tools);
        if let Some(claude) = on_path("claude") {
            mounts.add_program(&claude);
        }
        mounts
    }

    /// The words that go before the first process of a sandbox.
    fn call(&self, mounts: Mounts, cgroup: Option<&Cgroup>) -> std::io::Result<Vec<OsString>> {
        let mut words = perl(LAUNCH.0);
        words.push(cgroup.map(|cgroup| cgroup.path.clone().into()).unwrap_or_default());
        words.extend([self.filter.clone().unwrap_or_default().into(), self.program.clone().into()]);
        words.extend(OPTIONS.split(' ').map(OsString::from));
        words.extend(self.filter.is_none().then(|| "--disable-userns".into()));
        words.extend(mounts.into_options(self.has_sizes.then(|| self.limits.folder_bytes()))?);
        words.extend(["--remount-ro", "/", "--"].map(OsString::from));
        words.extend(self.limits.prefix());
        Ok(words)
    }

    fn check_shown(&self, shown: &Path) -> Result<(), NoSandbox> {
        let shown = shown.canonicalize().map_err(|error| NoSandbox::Unreadable(shown.to_owned(), error))?;
        match self.private.iter().find(|private| private.starts_with(&shown)) {
            Some(private) => Err(NoSandbox::Exposes { private: private.clone(), shown }),
            None => Ok(()),
        }
    }
}

/// The words that go before a program, so that `init.pl` starts it.
pub(crate) fn init(dir: &Path, exit: Option<&Exit>, links: &Links) -> Vec<OsString> {
    perl(INIT.0)
        .into_iter()
        .chain([dir.into(), (exit.map_or("", Exit::ports).to_owned() + &links.relays()).into()])
        .collect()
}

/// Gives the variables of `command` a prefix, which `init.pl` removes. Until then, they have no effect.
pub(crate) fn pass_variables(command: &mut Command) {
    let prefixed = |name| OsString::from_iter([OsStr::new("ORC_INSIDE_"), name]);
    let variables =
        command.as_std().get_envs().filter_map(|(name, value)| Some((prefixed(name), value?.to_owned())));
    let variables: Vec<_> = variables.collect();
    command.env_clear().envs(variables).envs([INIT, LAUNCH]);
}

/// The words that run the script in a variable.
fn perl(variable: &str) -> Vec<OsString> {
    ["perl", "-e", &format!("eval delete $ENV{{{variable}}}; die $@"), "--"].map(OsString::from).into()
}

async fn output_of(argv: &[OsString]) -> Result<String, NoSandbox> {
    let mut command = Command::new(&argv[0]);
    command.args(&argv[1..]).env_clear().envs([LAUNCH]).stdin(Stdio::null()).kill_on_drop(true);
    let reason = match tokio::time::timeout(PROBE_WITHIN, command.output()).await {
        Ok(Ok(output)) if output.status.success() => {
            return Ok(String::from_utf8_lossy(&output.stdout).into());
        }
        Ok(Ok(output)) => String::from_utf8_lossy(&output.stderr).trim().to_owned(),
        Ok(Err(error)) => format!("{}: {error}", argv[0].display()),
        Err(_) => format!("no result within {PROBE_WITHIN:?}"),
    };
    Err(NoSandbox::Failed(reason))
}

pub(crate) fn on_path(name: &str) -> Option<PathBuf> {
    let is_program = |file: fs::Metadata| file.is_file() && file.permissions().mode() & 0o111 != 0;
    let mut paths = tools::search_path().into_iter().map(|folder| folder.join(name));
    paths.find(|path| path.metadata().is_ok_and(is_program))
}
