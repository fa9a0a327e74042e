//! Shows the folders of parallel jobs at one path, so that they can share caches. See decision 062.
//!
//! Each program gets a mount namespace in which its job's numbered folder covers the parent of all such folders.
//! A numbered path that ends up in a cache therefore leads nowhere, and never into another run.

use std::ffi::OsString;
use std::path::{Path, PathBuf};
use std::process::Stdio;
use std::{fs, io};

use orc_client::wire::LogStream;
use orc_client::{TaskCtx, TaskError};
use tokio::process::ChildStdin;

use crate::Workspace;
use crate::faults::of_machine;
use crate::process::{self, Finished, Folder, Program, Stopped};
use crate::services::Port;

/// The folders of a job that its programs use.
const FOLDERS: [&str; 4] = ["work", "home", "tools", "run"];
/// The launcher's exit code if it cannot make the namespace.
const NO_NAMESPACE: i32 = 125;
/// Keeps perl from warning about a step's `LANG`.
const QUIET: (&str, &str) = ("PERL_BADLANG", "0");
const SCRIPT: &str = concat!(include_str!("sockets.pl"), include_str!("same_path.pl"));
const CALLS_X86_64: &str =
    "unshare=272 mount=165 seccomp=317 listen=50 connect=42 ppoll=271 process_vm_readv=310";
const CALLS_GENERIC: &str =
    "unshare=97 mount=40 seccomp=277 listen=201 connect=203 ppoll=73 process_vm_readv=270";

/// The start of a call that is known to make mount namespaces on this machine.
#[derive(Clone, Debug)]
pub(crate) struct Launcher(Vec<OsString>);

impl Launcher {
    /// `paths` is the parent of the numbered folders.
    pub(crate) async fn probe(paths: &Path) -> io::Result<Self> {
        let calls = match std::env::consts::ARCH {
            "x86_64" => format!("arch={} {CALLS_X86_64}", 0xc000_003e_u32),
            "aarch64" => format!("arch={} {CALLS_GENERIC}", 0xc000_00b7_u32),
            "riscv64" => format!("arch={} {CALLS_GENERIC}", 0xc000_00f3_u32),
            other => return Err(io::Error::other(format!("{other} processors are not supported"))),
        };
        let perl =
            crate::sandbox::on_path("perl").ok_or_else(|| io::Error::other("perl is not on the PATH"))?;
        // With `-t`, perl ignores a step's `PERL5OPT`. `-X` turns off the warnings that come with it.
        let options = ["-t", "-X", "-e", SCRIPT, calls.as_str()];
        fs::create_dir_all(paths)?;
        let mut trial = tokio::process::Command::new(&perl);
        trial.args(options).arg("/dev/null").args([paths; 3]).arg(&perl).arg("-e1");
        let output = trial.env_clear().stdin(Stdio::null()).kill_on_drop(true).output().await?;
        if !output.status.success() {
            return Err(io::Error::other(String::from_utf8_lossy(&output.stderr).trim().to_owned()));
        }
        // Without these files, `docker run -v "$PWD:/src"` would silently work in a new folder that all jobs share.
        for name in FOLDERS {
            fs::File::create(paths.join(name))?;
        }
        Ok(Self([perl.into_os_string()].into_iter().chain(options.map(OsString::from)).collect()))
    }

    /// Returns `None` unless the workspace has a numbered path, which only its caches give it.
    pub(crate) fn for_job(&self, workspace: &Workspace) -> Option<SamePath> {
        let real = workspace.path().parent().filter(|real| *real != workspace.private)?;
        Some(SamePath {
            launcher: self.clone(),
            real: real.to_str()?.to_owned(),
            seen: real.parent()?.to_str()?.to_owned(),
        })
    }
}

/// Translates between the paths of the worker and those of a job's programs.
#[derive(Clone, Debug)]
pub(crate) struct SamePath {
    launcher: Launcher,
    real: String,
    seen: String,
}

impl SamePath {
    /// Like [`process::run_in_dialogue`]. Expects the worker's paths in the program's folder and variables.
    pub(crate) async fn run<D: Future<Output = Result<(), TaskError>>>(
        &self,
        mut program: Program,
        ctx: &TaskCtx,
        folder: &Folder,
        dialogue: impl FnOnce(ChildStdin) -> D,
    ) -> Result<Finished, Stopped> {
        let unfit = |reason: &str| of_machine(ctx, TaskError::new("SPAWN_FAILED", reason));
        // At a fixed port, sccache would reach the server of another job.
        let port = Port::any().ok_or_else(|| unfit("the worker has no free port"))?;
        program.env.push(("SCCACHE_SERVER_PORT".into(), port.number.to_string().into()));
        let report = folder.path().join(crate::random_name());
        self.wrap(&mut program, &report);
        let ended = Box::pin(process::run_in_dialogue(program, ctx, folder, dialogue)).await;
        if let Ok(address) = fs::read_to_string(report.with_extension("refused")) {
            // The name of a socket could contain a masked value.
            let address = if address.starts_with("port ") { address.as_str() } else { "a Unix socket" };
            let warning = format!(
                "Warning: a connection to {address} was refused, because another job listens there. With \
                 --same-path, its server would use that job's files. Use a free port or a socket in $TMPDIR, \
                 or start the server in `services`"
            );
            ctx.log_to(&LogStream::System, warning);
        }
        let finished = ended?;
        match fs::read_to_string(report) {
            Ok(reason) if finished.exit_code() == NO_NAMESPACE => Err(unfit(&reason).into()),
            // The output hides the secrets that a path may contain.
            Ok(_) => Err(TaskError::permanent("SPAWN_FAILED", finished.quote(2048).trim()).into()),
            Err(_) => Ok(finished),
        }
    }

    fn wrap(&self, program: &mut Program, report: &Path) {
        let dir = self.seen(program.dir.as_deref().unwrap_or(Path::new(".")));
        for (_, value) in &mut program.env {
            if let Some(text) = value.to_str() {
                *value = moved(text, &self.real, &self.seen).into();
            }
        }
        program.env.push((QUIET.0.into(), QUIET.1.into()));
        let places: [OsString; 4] =
            [report.into(), self.real.clone().into(), self.seen.clone().into(), dir.into()];
        program.argv.splice(..0, self.launcher.0.iter().cloned().chain(places));
    }

    /// The job's numbered folder.
    pub(super) fn folder(&self) -> &Path {
        Path::new(&self.real)
    }

    pub(crate) fn seen(&self, path: &Path) -> PathBuf {
        path.strip_prefix(&self.real)
            .map_or_else(|_| path.to_owned(), |inside| Path::new(&self.seen).join(inside))
    }

    /// Puts the worker's paths into a text that a program has written.
    pub(crate) fn real(&self, text: &str) -> String {
        moved(text, &self.seen, &self.real)
    }
}

fn moved(text: &str, from: &str, to: &str) -> String {
    FOLDERS
        .iter()
        .fold(text.to_owned(), |text, name| text.replace(&format!("{from}/{name}"), &format!("{to}/{name}")))
}
