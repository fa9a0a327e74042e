//! Records the attempts of a worker in its root, as files, for as long as the cluster may wait for them.
//!
//! The cluster takes a new worker on the same disk as proof that the attempts of the old one have ended. A root with such
//! a file therefore keeps its id, and its next worker first ends the processes that those attempts have left. The
//! file names their process groups.

use std::fs;
use std::path::{Path, PathBuf};
use std::sync::{Mutex, PoisonError};

use orc_client::TaskCtx;

const PREFIX: &str = "attempt.";

#[derive(Debug)]
pub(super) struct Records {
    root: PathBuf,
    /// The attempts of earlier workers. Their files stay until an assignment shows that this worker has connected.
    left: Mutex<Vec<String>>,
}

impl Records {
    pub(super) fn take_over(root: &Path) -> Self {
        Self { root: root.to_owned(), left: Mutex::new(left_in(root).collect()) }
    }

    /// Returns once the processes of earlier workers are gone. Their watchdogs may have been killed too.
    pub(super) async fn end_left(&self) {
        let left = self.left.lock().unwrap_or_else(PoisonError::into_inner).clone();
        for attempt in left {
            crate::process::end_left(&attempt, &self.root.join(format!("{PREFIX}{attempt}"))).await;
        }
    }

    /// Returns the path of the record. A full disk has none. After a crash, the cluster then waits for a person instead.
    pub(super) fn add(&self, ctx: &TaskCtx) -> PathBuf {
        let left = std::mem::take(&mut *self.left.lock().unwrap_or_else(PoisonError::into_inner));
        for attempt in left {
            fs::remove_file(self.root.join(format!("{PREFIX}{attempt}"))).ok();
        }
        let path = self.root.join(format!("{PREFIX}{}.{}", ctx.task_id(), ctx.token()));
        fs::write(&path, "").ok();
        let record = path.clone();
        ctx.on_acknowledged(move || {
            fs::remove_file(record).ok();
        });
        path
    }
}

/// The attempts that earlier workers have left in a root, each as `TASK.TOKEN`.
pub(super) fn left_in(root: &Path) -> impl Iterator<Item = String> {
    let entries = fs::read_dir(root).into_iter().flatten().flatten();
    entries.filter_map(|entry| Some(entry.file_name().to_str()?.strip_prefix(PREFIX)?.to_owned()))
}
