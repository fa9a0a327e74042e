//! An `orc worker` process with folders of its own, so that a test can see what the worker leaves behind.
//! Containers run in the engine of `tools/with_docker.sh`.

use std::{
    fs,
    path::{Path, PathBuf},
    process::Command,
};

use anyhow::{Context, Result, ensure};

use crate::{Process, binary, needs};

/// The image for tests. Without one, no engine was set up for tests, and this is reported.
pub fn test_image() -> Option<String> {
    let image = std::env::var("ORC_TEST_IMAGE").ok();
    needs::met(image.is_some(), "the engine of tools/with_docker.sh (root, docker.io, debootstrap, iproute2)")
        .then_some(image?)
}

/// The client of the engine for tests.
pub fn test_engine() -> String {
    std::env::var("ORC_TEST_ENGINE").unwrap_or_else(|_| "docker".to_owned())
}

/// The containers and networks that a task has in the engine, or that all tasks have.
pub fn containers(task: Option<&str>) -> Result<Vec<String>> {
    let filter =
        format!("--filter=label=orc.task{}", task.map(|task| format!("={task}")).unwrap_or_default());
    let mut names = Vec::new();
    for list in [["ps", "--all", "--format={{.Names}}"], ["network", "ls", "--format={{.Name}}"]] {
        let output = Command::new(test_engine()).args(list).arg(&filter).output()?;
        ensure!(output.status.success(), "{}", String::from_utf8_lossy(&output.stderr));
        names.extend(String::from_utf8(output.stdout)?.lines().map(str::to_owned));
    }
    Ok(names)
}

pub struct ScriptWorker {
    /// The command line, which a test may extend before the start.
    pub command: Command,
    /// The worker's temporary folder.
    pub temp: PathBuf,
    pub workspaces: PathBuf,
    folder: PathBuf,
    name: String,
    process: Option<Process>,
}

impl ScriptWorker {
    /// Prepares a worker whose folders and log are in `folder`.
    pub fn new(folder: &Path, name: &str, urls: &[String]) -> Result<Self> {
        let [temp, workspaces] = ["temp", "workspaces"].map(|part| folder.join(name).join(part));
        fs::create_dir_all(&temp)?;
        let mut command = Command::new(binary()?);
        command.args(["worker", "--name", name, "--addr", &urls.join(",")]).env("TMPDIR", &temp);
        command.arg("--workspaces").arg(&workspaces);
        Ok(Self {
            command,
            temp,
            workspaces,
            folder: folder.to_owned(),
            name: name.to_owned(),
            process: None,
        })
    }

    pub fn start(&mut self) -> Result<()> {
        self.process = Some(Process::run(&self.folder, &self.name, &mut self.command)?);
        Ok(())
    }

    pub fn process(&mut self) -> Result<&mut Process> {
        self.process.as_mut().context("the worker was not started")
    }

    /// Fails if the worker's temporary folder holds more than the folders of jobs, which outlive attempts.
    pub fn no_attempt_folders(&self) -> Result<()> {
        let left: Vec<_> = fs::read_dir(&self.temp)?.flatten().filter(|entry| !is_of_job(entry)).collect();
        ensure!(left.is_empty(), "temporary files remain: {left:?}");
        Ok(())
    }

    /// Fails if the worker has a workspace, or the temporary folder of one.
    pub fn no_workspaces(&self) -> Result<()> {
        let roots = fs::read_dir(&self.workspaces)?.flatten().filter(|root| root.file_name() != "copies");
        let entries = roots.filter_map(|root| fs::read_dir(root.path()).ok()).flatten().flatten();
        let of_jobs = fs::read_dir(&self.temp)?.flatten().filter(is_of_job);
        let left: Vec<_> = entries.filter(|entry| entry.path().is_dir()).chain(of_jobs).collect();
        ensure!(left.is_empty(), "workspaces remain: {left:?}");
        Ok(())
    }
}

fn is_of_job(entry: &fs::DirEntry) -> bool {
    entry.file_name().to_string_lossy().starts_with("orc-job-")
}
