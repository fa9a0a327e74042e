//! Runs git without the configuration of the worker's machine, so that a commit cannot select a hook or filter.

use std::fs::File;
use std::io::{self, Seek, Write};
use std::path::Path;
use std::process::Stdio;

use tokio::process::Command;

pub(crate) fn command(folder: &Path, arguments: &[&str]) -> Command {
    let mut command = crate::process::command_in(std::env::var_os("PATH"), "git");
    command.env_clear().envs(std::env::var_os("PATH").map(|path| ("PATH", path)));
    command.env("GIT_CONFIG_NOSYSTEM", "1").args(["-c", "core.fsync=none", "-C"]).arg(folder).args(arguments);
    command.stdin(Stdio::null()).stdout(Stdio::piped()).stderr(Stdio::piped()).kill_on_drop(true);
    command
}

pub(crate) async fn run(folder: &Path, arguments: &[&str]) -> io::Result<Vec<u8>> {
    output(command(folder, arguments)).await
}

/// Creates a repository with the hash function of the id `sha`.
pub(super) async fn init(folder: &Path, sha: &str) -> io::Result<()> {
    let mut arguments = vec!["init", "--quiet", "--template="];
    arguments.extend((sha.len() == 64).then_some("--object-format=sha256"));
    run(folder, &arguments).await.map(drop)
}

/// Moves `HEAD` to a commit, and writes its files. With `checkout.workers`, a busy worker would be slower.
pub(super) async fn write_files(folder: &Path, commit: &str) -> io::Result<()> {
    run(folder, &["reset", "--quiet", "--hard", commit, "--"]).await.map(drop)
}

pub(crate) async fn feed(mut command: Command, bytes: &[u8]) -> io::Result<Vec<u8>> {
    command.stdin(input(bytes)?);
    output(command).await
}

pub(crate) fn input(bytes: &[u8]) -> io::Result<File> {
    let mut file = tempfile::tempfile()?;
    file.write_all(bytes)?;
    file.rewind().map(|()| file)
}

pub(crate) async fn output(mut command: Command) -> io::Result<Vec<u8>> {
    let missing = |error: io::Error| {
        let fix = if error.kind() == io::ErrorKind::NotFound { ". Install it on the worker" } else { "" };
        io::Error::other(format!("git cannot be started: {error}{fix}"))
    };
    let output = command.spawn().map_err(missing)?.wait_with_output().await?;
    if output.status.success() {
        return Ok(output.stdout);
    }
    Err(io::Error::other(format!("git failed: {}", String::from_utf8_lossy(&output.stderr).trim())))
}

/// Splits the output of a command with `-z`.
pub(crate) fn entries(output: &[u8]) -> impl Iterator<Item = &[u8]> {
    output.split(|byte| *byte == 0).filter(|entry| !entry.is_empty())
}
