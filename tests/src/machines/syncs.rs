//! Uses strace to make one sync of a thread fail.

use std::{
    fs,
    io::{BufRead as _, BufReader},
    path::PathBuf,
    process::{Child, Command, Stdio},
};

use anyhow::{Context, Result, bail, ensure};

use crate::process::send;

/// Makes the next sync of a thread fail. Dropping this value detaches strace from the thread.
#[must_use = "dropping this value ends the fault"]
pub struct FailingSync {
    strace: Child,
    trace: PathBuf,
}

impl FailingSync {
    /// Attaches strace to the thread with this name, and writes the trace to the file `trace`.
    pub fn of(pid: u32, thread: &str, trace: PathBuf) -> Result<Self> {
        let mut command = Command::new("strace");
        command.args(["-p", &thread_of(pid, thread)?, "-e", "trace=fdatasync,fsync"]);
        command.args(["-e", "inject=fdatasync,fsync:error=EIO:when=1", "-o"]).arg(&trace);
        let mut strace = command.stderr(Stdio::piped()).spawn().context("starting strace")?;
        let errors = strace.stderr.take().context("stderr is piped")?;
        let failing = FailingSync { strace, trace };
        let mut line = String::new();
        BufReader::new(errors).read_line(&mut line)?;
        ensure!(line.contains("attached"), "strace cannot attach to the thread {thread}: {line}");
        Ok(failing)
    }

    /// The number of failed syncs.
    pub fn count(&self) -> Result<usize> {
        let trace = fs::read_to_string(&self.trace)?;
        Ok(trace.lines().filter(|line| line.contains("(INJECTED)")).count())
    }
}

impl Drop for FailingSync {
    fn drop(&mut self) {
        // strace may have exited already, because it ends together with the traced thread.
        if matches!(self.strace.try_wait(), Ok(None)) {
            let _ = send(self.strace.id(), "TERM");
            let _ = self.strace.wait();
        }
    }
}

fn thread_of(pid: u32, name: &str) -> Result<String> {
    for entry in fs::read_dir(format!("/proc/{pid}/task"))? {
        let folder = entry?.path();
        if fs::read_to_string(folder.join("comm")).is_ok_and(|found| found.trim_end() == name) {
            return Ok(folder.file_name().unwrap_or_default().to_string_lossy().into_owned());
        }
    }
    bail!("process {pid} has no thread {name}")
}
