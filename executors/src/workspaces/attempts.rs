//! Records the running attempts of a worker in its root, as empty files.
//!
//! The cluster takes a new worker on the same disk as proof that the attempts of the old one have ended. A root with such
//! a file therefore keeps its id, and its next worker first kills the processes that those attempts have left.

use std::fs;
use std::path::{Path, PathBuf};

use orc_client::TaskCtx;

const PREFIX: &str = "attempt.";

/// Removes the record when it is dropped.
pub(crate) struct Record(PathBuf);

impl Record {
    /// On a full disk there is no record. After a crash, the cluster then waits for a person instead.
    pub(super) fn new(root: &Path, ctx: &TaskCtx) -> Self {
        let path = root.join(format!("{PREFIX}{}.{}", ctx.task_id(), ctx.token()));
        fs::write(&path, "").ok();
        Self(path)
    }
}

impl Drop for Record {
    fn drop(&mut self) {
        fs::remove_file(&self.0).ok();
    }
}

/// The attempts that a killed worker has left in a root, each as `TASK.TOKEN`.
pub(super) fn left_in(root: &Path) -> impl Iterator<Item = String> {
    let entries = fs::read_dir(root).into_iter().flatten().flatten();
    entries.filter_map(|entry| Some(entry.file_name().to_str()?.strip_prefix(PREFIX)?.to_owned()))
}

/// Kills their processes, in case the watchdogs were killed too. Blocks until the processes are gone.
pub(super) fn end_left(root: &Path) {
    for attempt in Vec::from_iter(left_in(root)) {
        crate::process::kill_left(&attempt);
        fs::remove_file(root.join(format!("{PREFIX}{attempt}"))).ok();
    }
}
