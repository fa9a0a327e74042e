//! Runs the example programs of the client library against a cluster.

use std::path::PathBuf;
use std::process::{Command, Output, Stdio};

use anyhow::{Context, Result, ensure};

/// The path to an example program in the current build. If the program is missing, all examples are built
/// first.
pub fn example(name: &str) -> Result<PathBuf> {
    let folder = crate::process::profile_folder()?;
    let path = folder.join("examples").join(name);
    if !path.is_file() {
        build(folder.ends_with("release"))?;
    }
    ensure!(path.is_file(), "no example {name} at {}", path.display());
    Ok(path)
}

/// Builds the examples with all default packages, because building their package alone would recompile
/// shared dependencies.
fn build(release: bool) -> Result<()> {
    let cargo = std::env::var_os("CARGO").unwrap_or_else(|| "cargo".into());
    let mut command = Command::new(cargo);
    command.args(["build", "--examples"]).args(release.then_some("--release"));
    let status =
        command.current_dir(concat!(env!("CARGO_MANIFEST_DIR"), "/..")).status().context("starting cargo")?;
    ensure!(status.success(), "the examples cannot be built: {status}");
    Ok(())
}

/// Runs an example against a cluster and returns its output. The example must exit with code 0.
pub async fn run_example(name: &str, urls: &[String]) -> Result<String> {
    let (path, urls) = (example(name)?, urls.join(","));
    let run = move || {
        let mut command = Command::new(path);
        command.env("ORC_ADDR", urls).stdin(Stdio::null()).output()
    };
    let Output { status, stdout, stderr } = tokio::task::spawn_blocking(run).await??;
    let (printed, errors) = (String::from_utf8_lossy(&stdout), String::from_utf8_lossy(&stderr));
    ensure!(status.success(), "{name} ended with {status}\n{printed}\n{errors}");
    Ok(printed.into_owned())
}
