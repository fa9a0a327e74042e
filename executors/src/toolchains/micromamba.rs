//! Installs a toolchain from conda-forge. Micromamba runs on the worker's machine, so it must run no code of a
//! package, and must get neither the variables nor the folders of the step.

use std::ffi::OsString;
use std::path::{Path, PathBuf};
use std::process::{Command, Stdio};
use std::sync::LazyLock;
use std::time::{Duration, Instant};
use std::{env, fs, io};

use orc_client::wire::LogStream;
use orc_client::{TaskCtx, TaskError};
use orc_internal::toolchains::Tool;
use tokio::task::spawn_blocking;
use tokio::time::{sleep, timeout};

use super::{MARK, TOOL_UNAVAILABLE, Toolchain};
use crate::checkpoint::write_whole;
use crate::files::remove_tree;
use crate::process::{self, Finished, Folder, Program, TAIL_BYTES};
use crate::sandbox::on_path;
use crate::setup::unless_cancelled;
use crate::workspaces::packages::{PackageCache, Turn};

/// Through a link, a job could change the cache. Compiling `.pyc` files would run the package's Python.
/// `--quiet` would also hide the errors.
const OPTIONS: &str = "create --yes --override-channels --channel conda-forge --repodata-ttl 3600 \
                       --always-copy --no-always-softlink --skip-run-link-scripts --no-pyc";
/// The worker's variables that lead to a mirror or a proxy, in any case.
const INHERITED: &str = "CONDARC MAMBARC HTTP_PROXY HTTPS_PROXY ALL_PROXY NO_PROXY SSL_CERT_FILE SSL_CERT_DIR \
                         CURL_CA_BUNDLE REQUESTS_CA_BUNDLE";
/// A stalled installation must not hold the package cache for the whole `timeout` of its step.
const INSTALL_WITHIN: Duration = Duration::from_secs(900);
const PROGRESS_INTERVAL: Duration = Duration::from_secs(10);
const TURN_POLL_INTERVAL: Duration = Duration::from_millis(100);

/// The worker's micromamba, unless it is too old to skip the scripts of packages.
pub(crate) static PROGRAM: LazyLock<Option<PathBuf>> = LazyLock::new(|| {
    let program = on_path("micromamba")?;
    let help = Command::new(&program).args(["create", "--help"]).stdin(Stdio::null()).output();
    let is_current =
        help.is_ok_and(|help| String::from_utf8_lossy(&help.stdout).contains("--skip-run-link-scripts"));
    if !is_current {
        tracing::warn!(
            "this worker gets no steps with `tools`: upgrade micromamba to 2.9, and start it again"
        );
    }
    is_current.then_some(program)
});

pub(super) struct Installer<'a> {
    pub(super) ctx: &'a TaskCtx,
    pub(super) program: &'a Path,
    pub(super) cache: PackageCache,
    /// The values to hide in the output of micromamba.
    pub(super) credentials: Vec<(String, String)>,
}

impl Installer<'_> {
    /// Installs a toolchain, unless an earlier step of the job has done so. Returns the exact version.
    pub(super) async fn ensure(&self, toolchain: &Toolchain) -> Result<String, TaskError> {
        // The mark is beside the copy, where a sandbox cannot reach it.
        let mark = toolchain.folder.with_added_extension(MARK);
        if let Ok(exact) = fs::read_to_string(&mark) {
            return Ok(exact);
        }
        let (title, began) = (toolchain.title(), Instant::now());
        let failed =
            |error: io::Error| TaskError::new(TOOL_UNAVAILABLE, format!("cannot install {title}: {error}"));
        let turn = unless_cancelled(self.ctx, self.await_turn(&title)).await?.map_err(failed)?;
        // A parallel step of the job may have had the turn.
        if let Ok(exact) = fs::read_to_string(&mark) {
            return Ok(exact);
        }
        self.log(format!("Installing {title}"));
        let partial = toolchain.folder.clone();
        let tidy = spawn_blocking(move || remove_tree(&partial).and_then(|()| turn.trim()).map(|()| turn));
        let turn =
            unless_cancelled(self.ctx, tidy).await?.map_err(io::Error::other).flatten().map_err(failed)?;
        self.create(toolchain, &turn).await?;
        if toolchain.tool == Tool::Ruby {
            link_compilers(&toolchain.folder);
        }
        let exact = exact_version(toolchain).unwrap_or_else(|| toolchain.version.clone());
        // The records name the operator's mirror, whose path may hold a token.
        remove_tree(&toolchain.folder.join("conda-meta")).map_err(failed)?;
        write_whole(&mark, exact.as_bytes()).map_err(failed)?;
        self.log(format!(
            "Installed {} {exact} in {:.1} s",
            toolchain.tool.name(),
            began.elapsed().as_secs_f64()
        ));
        Ok(exact)
    }

    async fn await_turn(&self, title: &str) -> io::Result<Turn> {
        let mut notice = Some(format!("Waiting to install {title}: another step is installing a tool"));
        loop {
            if let Some(turn) = self.cache.try_turn()? {
                return Ok(turn);
            }
            if let Some(notice) = notice.take() {
                self.log(notice);
            }
            sleep(TURN_POLL_INTERVAL).await;
        }
    }

    async fn create(&self, toolchain: &Toolchain, turn: &Turn) -> Result<(), TaskError> {
        let title = format!("{} {}", toolchain.tool.name(), toolchain.release());
        let (began, home) = (Instant::now(), Folder::new()?);
        let mut work = Box::pin(process::run(self.call(toolchain, turn, home.path()), self.ctx, &home));
        let ended = loop {
            match timeout(PROGRESS_INTERVAL, &mut work).await {
                Ok(ended) => break ended,
                Err(_) => self.log(format!("Installing {title}: {} s so far", began.elapsed().as_secs())),
            }
        };
        let described = |error: TaskError| TaskError {
            message: format!("cannot install {title}: {}", error.message),
            ..error
        };
        let finished = ended.map_err(|stopped| described(stopped.error))?;
        let Some(failure) = finished.failure() else { return Ok(()) };
        if failure.message.contains("Could not solve") && lacks_index(&finished) {
            let message =
                "the list of packages could not be downloaded: check the worker's way to conda-forge";
            return Err(described(TaskError::new(TOOL_UNAVAILABLE, message)));
        }
        if failure.message.contains("Could not solve") {
            let message = format!(
                "conda-forge has no {title} for this worker: `micromamba search -c conda-forge {}` lists the versions",
                package(toolchain.tool)
            );
            return Err(TaskError::permanent(TOOL_UNAVAILABLE, message));
        }
        Err(described(TaskError::new(TOOL_UNAVAILABLE, failure.message)))
    }

    /// The home is temporary, because micromamba adds each copy to a list there.
    fn call(&self, toolchain: &Toolchain, turn: &Turn, home: &Path) -> Program {
        let mut argv = vec![OsString::from(self.program)];
        argv.extend(OPTIONS.split(' ').map(OsString::from));
        for (option, path) in [("--prefix", &toolchain.folder), ("--relocate-prefix", &toolchain.seen)] {
            argv.extend([OsString::from(option), OsString::from(path)]);
        }
        // With one sign, 17.0.4 would also match 17.0.4.1.
        let is_exact = !toolchain.exact.is_empty() || orc_internal::toolchains::is_exact(&toolchain.version);
        let sign = if is_exact { "==" } else { "=" };
        argv.push(format!("{}{sign}{}", package(toolchain.tool), toolchain.release()).into());
        argv.extend((toolchain.tool == Tool::Python).then(|| OsString::from("pip")));
        let mut variables: Vec<(OsString, OsString)> = env::vars_os()
            .filter(|(name, _)| INHERITED.split(' ').any(|known| name.eq_ignore_ascii_case(known)))
            .collect();
        variables.push(("HOME".into(), home.into()));
        variables.push(("MAMBA_ROOT_PREFIX".into(), home.join("root").into()));
        variables.push(("CONDA_PKGS_DIRS".into(), turn.folder.join("pkgs").into()));
        variables.push(("XDG_CACHE_HOME".into(), turn.folder.clone().into()));
        Program {
            argv,
            dir: Some(home.to_owned()),
            scrubbed: true,
            env: variables,
            credentials: self.credentials.clone(),
            timeout: Some(INSTALL_WITHIN),
            output_bytes: TAIL_BYTES,
            ..Program::default()
        }
    }

    fn log(&self, line: String) {
        self.ctx.log_to(&LogStream::System, line);
    }
}

/// If the platform's list of packages fails to load, micromamba silently goes on with the list `noarch` alone.
fn lacks_index(finished: &Finished) -> bool {
    let printed = finished.stdout.last(TAIL_BYTES);
    printed.contains("/noarch") && !printed.contains("/linux-") && !printed.contains("/osx-")
}

fn package(tool: Tool) -> &'static str {
    match tool {
        Tool::Node => "nodejs",
        Tool::Java => "openjdk",
        Tool::Python | Tool::Go | Tool::Ruby | Tool::Rust => tool.name(),
    }
}

/// Ruby builds native gems with the compilers of conda-forge, and ignores `CC`. The machine's take their names.
fn link_compilers(folder: &Path) {
    for name in ["cc", "gcc", "c++", "ar"] {
        if let Some(program) = on_path(name) {
            let link = folder.join(format!("bin/{}-conda-linux-gnu-{name}", env::consts::ARCH));
            // A package may have brought the real one.
            std::os::unix::fs::symlink(program, link).ok();
        }
    }
}

/// Each package leaves a file `NAME-VERSION-BUILD.json`.
fn exact_version(toolchain: &Toolchain) -> Option<String> {
    fs::read_dir(toolchain.folder.join("conda-meta")).ok()?.flatten().find_map(|entry| {
        let file = entry.file_name().into_string().ok()?;
        let (name, version) = file.rsplit_once('-')?.0.rsplit_once('-')?;
        (name == package(toolchain.tool)).then(|| version.to_owned())
    })
}
