//! Stops a script or agent whose files keep the disk below its reserve, because the worker then takes no other job.

use std::path::{Path, PathBuf};
use std::pin::pin;
use std::sync::{Arc, OnceLock};
use std::time::Instant;

use orc_client::{TaskCtx, TaskError};
use tokio::sync::Notify;
use tokio::task::spawn_blocking;

use crate::Workspaces;
use crate::faults::{DISK_FULL, is_of_fork, repeatable_job};
use crate::workdir::AttemptDir;
use crate::workspaces::space::Level;
use crate::workspaces::usage::Room;

tokio::task_local! {
    static WATCHED: Arc<Watched>;
}

/// The state that an attempt shares with its guard.
#[derive(Default)]
struct Watched {
    /// The folders that are removed with the attempt.
    folders: OnceLock<Vec<PathBuf>>,
    stop: Notify,
}

/// An attempt, and the state of the disk at its start.
pub(crate) struct ReserveGuard<'a> {
    pub ctx: &'a TaskCtx,
    pub workspaces: &'a Workspaces,
    pub began: Instant,
    pub level: Level,
    pub room: Room,
}

impl ReserveGuard<'_> {
    /// Returns `None` if a script was stopped. An agent ends through [`unless_stopped`].
    pub(crate) async fn watch<T>(&self, work: impl Future<Output = T>) -> Option<T> {
        let watched = async {
            let mut work = pin!(work);
            tokio::select! {
                biased;
                result = &mut work => return Some(result),
                () = self.await_excess() => {}
            }
            WATCHED.with(|shared| shared.stop.notify_one());
            if self.ctx.action() == "agent" { Some(work.await) } else { None }
        };
        let result = WATCHED.scope(Arc::default(), watched).await;
        // The files stay while the job waits, or executes its next step.
        if let Some(id) = self.workspace().filter(|_| self.is_of_branch() && self.level > Level::Low)
            && self.workspaces.space().measure() <= Level::Low
            && self.workspaces.has_filled(id, self.room).await
        {
            self.workspaces.space().add_cause(id, repeatable_job(self.ctx).is_some());
        }
        result
    }

    async fn await_excess(&self) {
        loop {
            self.workspaces.space().await_shortage().await;
            if self.must_stop().await {
                return;
            }
        }
    }

    async fn must_stop(&self) -> bool {
        let space = self.workspaces.space();
        if is_of_fork(self.ctx) {
            return self.workspace().is_none() || self.has_filled().await;
        }
        let is_late = self.is_of_branch() && space.is_branch_grace_over(repeatable_job(self.ctx).is_some());
        if is_late && self.workspace().is_some_and(|id| space.must_yield(id)) {
            return true;
        }
        let may_stop = match repeatable_job(self.ctx) {
            // After a full disk, the job starts again whatever its result is.
            Some(_) => is_late || space.lowest_since(self.began) == Level::Full,
            // If the disk was low already, a few files would count as a large part of its room.
            None => is_late && self.level > Level::Low,
        };
        may_stop && self.has_filled().await
    }

    async fn has_filled(&self) -> bool {
        if let Some(id) = self.workspace()
            && self.workspaces.has_filled(id, self.room).await
        {
            return true;
        }
        let (folders, room) =
            (WATCHED.with(|shared| shared.folders.get().cloned().unwrap_or_default()), self.room);
        spawn_blocking(move || room.is_taken_by(folders)).await.unwrap_or(false)
    }

    fn is_of_branch(&self) -> bool {
        self.ctx.setup().is_some_and(|setup| setup.step.contains_key("yieldsDisk"))
    }

    fn workspace(&self) -> Option<&str> {
        Some(&self.ctx.setup()?.workspace.as_ref()?.id)
    }
}

/// Counts the temporary folders of the current attempt among its files.
pub(crate) fn add_folders(own: &Path, dir: &AttemptDir) {
    let work = (dir.is_temporary && !dir.root.starts_with(own)).then(|| dir.root.clone());
    let all = work.into_iter().chain([own.to_owned()]).collect();
    WATCHED.try_with(|shared| shared.folders.set(all)).ok();
}

/// Lets the guard end only an agent's work, so that the attempt still stores its cost and its transcript.
pub(crate) async fn unless_stopped(
    work: impl Future<Output = Result<(), TaskError>>,
) -> Result<(), TaskError> {
    let shared = WATCHED.try_with(Arc::clone).unwrap_or_default();
    tokio::select! {
        biased;
        () = shared.stop.notified() => Err(TaskError::new(DISK_FULL, "this job took the reserve of the disk")),
        ended = work => ended,
    }
}
