//! Runs the product as child processes, each killed when its handle is dropped. Also provides temporary
//! folders.

use std::{
    fs::{self, File},
    path::{Path, PathBuf},
    process::{Child, Command, ExitStatus, Stdio},
};

use anyhow::{Context, Result, bail, ensure};

use crate::leaks;

/// Release builds measure speed, so their nodes and clients get no [marks](leaks).
pub(crate) const CHECKS_LEAKS: bool = cfg!(debug_assertions);
/// The time limit for stopping a process with SIGSTOP.
const STOP_TIMEOUT: std::time::Duration = std::time::Duration::from_secs(30);

/// The path of the `orc` binary. It comes from `ORC_BIN` if that is set, and otherwise from the current
/// build.
pub fn binary() -> Result<PathBuf> {
    if let Some(path) = std::env::var_os("ORC_BIN") {
        return Ok(path.into());
    }
    let path = profile_folder()?.join("orc");
    anyhow::ensure!(path.is_file(), "no {}: run `cargo build --bin orc` first", path.display());
    Ok(path)
}

/// The folder of the running program's build, such as `target/debug`. Cargo puts tests some levels below it.
pub(crate) fn profile_folder() -> Result<PathBuf> {
    let own = std::env::current_exe().context("finding the running program")?;
    let is_it =
        |folder: &&std::path::Path| folder.join("orc").is_file() || folder.join(".cargo-lock").exists();
    let found = own.ancestors().skip(1).find(is_it).map(PathBuf::from);
    found.with_context(|| format!("no `orc` beside {}: run `cargo build --bin orc` first", own.display()))
}

/// Whether `/readyz` of a node returns 200.
pub(crate) async fn is_ready(url: &str) -> bool {
    let probe = async {
        use tokio::io::{AsyncReadExt, AsyncWriteExt};
        let address = url.strip_prefix("http://")?;
        let mut stream = tokio::net::TcpStream::connect(address).await.ok()?;
        let request = format!("GET /readyz HTTP/1.1\r\nHost: {address}\r\nConnection: close\r\n\r\n");
        stream.write_all(request.as_bytes()).await.ok()?;
        let mut answer = Vec::new();
        stream.read_to_end(&mut answer).await.ok()?;
        answer.starts_with(b"HTTP/1.1 200").then_some(())
    };
    tokio::time::timeout(std::time::Duration::from_secs(2), probe).await.ok().flatten().is_some()
}

/// A folder that is searched for leaks and removed on drop. If the test fails, the folder is kept.
pub struct TempDir(PathBuf);

impl TempDir {
    /// Creates a folder in the system's temporary folder.
    pub fn new(name: &str) -> Result<Self> {
        Ok(TempDir(tempfile::TempDir::with_prefix(format!("orc-test-{name}-"))?.keep()))
    }

    pub fn path(&self) -> &Path {
        &self.0
    }
}

impl Drop for TempDir {
    fn drop(&mut self) {
        if CHECKS_LEAKS {
            leaks::assert_none(&leaks::in_path(&self.0));
        }
        if std::thread::panicking() {
            eprintln!("kept for inspection: {}", self.0.display());
        } else if let Err(error) = fs::remove_dir_all(&self.0) {
            eprintln!("could not remove {}: {error}", self.0.display());
        }
    }
}

/// A process of the product. It is killed on drop.
pub struct Process {
    name: String,
    child: Child,
    log: PathBuf,
}

impl Process {
    /// Starts `orc` with arguments. Its output goes to `<folder>/<name>.log`.
    pub fn start(folder: &Path, name: &str, arguments: &[String]) -> Result<Self> {
        Process::run(folder, name, Command::new(binary()?).args(arguments))
    }

    /// Like [`Process::start`], but runs a prepared command.
    pub fn run(folder: &Path, name: &str, command: &mut Command) -> Result<Self> {
        let log = folder.join(format!("{name}.log"));
        let out = File::options().create(true).append(true).open(&log)?;
        command.current_dir(folder).stdin(Stdio::null()).stdout(out.try_clone()?).stderr(out);
        // Workers would otherwise keep their workspaces in the home folder.
        command.env("XDG_STATE_HOME", std::path::absolute(folder.join("state"))?);
        for (variable, _) in std::env::vars().filter(|(variable, _)| variable.starts_with("ORC_")) {
            command.env_remove(variable);
        }
        if CHECKS_LEAKS && command.get_args().any(|argument| argument == "server") {
            command.env(leaks::SECRET_VARIABLE, leaks::SECRET);
        }
        let child = command.spawn().with_context(|| format!("starting {name}"))?;
        Ok(Process { name: name.to_owned(), child, log })
    }

    pub fn name(&self) -> &str {
        &self.name
    }

    pub fn pid(&self) -> u32 {
        self.child.id()
    }

    /// Everything that the process has printed.
    pub fn output(&self) -> String {
        fs::read_to_string(&self.log).unwrap_or_default()
    }

    /// Sends SIGKILL and waits for the process to exit.
    pub fn kill(&mut self) -> Result<ExitStatus> {
        self.child.kill()?;
        Ok(self.child.wait()?)
    }

    /// Sends a signal by name, such as `TERM`, `STOP` or `CONT`.
    pub fn signal(&self, signal: &str) -> Result<()> {
        send(self.pid(), signal)
    }

    /// Suspends the process, and waits until all of its threads have left their system calls. The signal
    /// `CONT` resumes the process.
    pub async fn stand_still(&self) -> Result<()> {
        self.signal("STOP")?;
        let deadline = tokio::time::Instant::now() + STOP_TIMEOUT;
        while !self.is_stopped()? {
            ensure!(tokio::time::Instant::now() < deadline, "{} did not stop", self.name);
            tokio::time::sleep(std::time::Duration::from_millis(1)).await;
        }
        Ok(())
    }

    fn is_stopped(&self) -> Result<bool> {
        for thread in fs::read_dir(format!("/proc/{}/task", self.pid()))? {
            if !fs::read_to_string(thread?.path().join("status"))?.contains("State:\tT") {
                return Ok(false);
            }
        }
        Ok(true)
    }

    /// Whether the process has exited.
    pub fn has_ended(&mut self) -> Result<bool> {
        Ok(self.child.try_wait()?.is_some())
    }

    /// Waits until the process exits by itself.
    pub async fn ended(&mut self, within: std::time::Duration) -> Result<ExitStatus> {
        let deadline = tokio::time::Instant::now() + within;
        loop {
            if let Some(status) = self.child.try_wait()? {
                return Ok(status);
            }
            if tokio::time::Instant::now() > deadline {
                bail!("{} did not end within {within:?}\n{}", self.name, self.output());
            }
            tokio::time::sleep(std::time::Duration::from_millis(20)).await;
        }
    }
}

impl Drop for Process {
    fn drop(&mut self) {
        // The process may already have exited.
        let _ = self.child.kill();
        let _ = self.child.wait();
        if std::thread::panicking() {
            let output = self.output();
            let tail: Vec<&str> = output.lines().rev().take(15).collect();
            eprintln!("--- {} ---\n{}", self.name, tail.into_iter().rev().collect::<Vec<_>>().join("\n"));
        }
    }
}

/// Sends a signal to a process.
pub(crate) fn send(pid: u32, signal: &str) -> Result<()> {
    let status = Command::new("kill").arg(format!("-{signal}")).arg(pid.to_string()).status()?;
    if !status.success() {
        bail!("could not send {signal} to process {pid}");
    }
    Ok(())
}
