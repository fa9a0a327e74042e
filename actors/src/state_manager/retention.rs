//! Enforces retention. The leader proposes commands that delete expired runs and tasks in small batches,
//! earliest end time first.

use std::{
    mem::take,
    sync::Arc,
    time::{Duration, Instant},
};

use crate::{ProposerHandle, UpkeepSource};
use orc_domain::{
    Command, DeleteEnded, RetentionCursor, RetentionLimits, RunId, TaskId, Timestamp, Unreadable,
};
use tokio::time::sleep;
use tracing::{debug, warn};

/// How long to pause after a search that found nothing to delete.
const INTERVAL: Duration = Duration::from_secs(1);
/// How often the search for expired rows restarts from the beginning. Restarting finds rows that were written
/// behind the search cursor.
const RESTART_AFTER: Duration = Duration::from_secs(60);

/// How far the search for expired runs and tasks has advanced.
struct SearchProgress {
    runs: RetentionCursor<RunId>,
    tasks: RetentionCursor<TaskId>,
    since: Instant,
}

impl SearchProgress {
    fn new() -> SearchProgress {
        SearchProgress {
            runs: RetentionCursor::default(),
            tasks: RetentionCursor::default(),
            since: Instant::now(),
        }
    }
}

/// Deletes expired runs and tasks.
pub async fn enforce(state: Arc<dyn UpkeepSource>, proposer: ProposerHandle) {
    let mut progress = SearchProgress::new();
    loop {
        let found = match overdue(&*state, &mut progress).await {
            Ok(found) => found,
            Err(Unreadable::Stopped) => return,
            Err(error) => {
                warn!(%error, "cannot search for runs and tasks whose retention time is over");
                sleep(INTERVAL).await;
                continue;
            }
        };
        if found.is_empty() {
            sleep(INTERVAL).await;
        }
        for delete in found {
            if let Err(error) = proposer.propose(Command::DeleteEnded(delete)).await {
                debug!(%error, "runs and tasks whose retention time is over will be deleted later");
                progress = SearchProgress::new();
                sleep(INTERVAL).await;
                break;
            }
        }
    }
}

/// Returns the commands that delete the next batch of expired rows. The list is empty if no rows have
/// expired.
async fn overdue(
    state: &dyn UpkeepSource,
    progress: &mut SearchProgress,
) -> Result<Vec<DeleteEnded>, Unreadable> {
    // Flush earlier deletions to disk first, so that the row counts are correct.
    state.flush().await?;
    if progress.since.elapsed() > RESTART_AFTER {
        *progress = SearchProgress::new();
    }
    let (config, now) = (state.config(), state.now());
    let since = |kept_for: Duration| {
        Timestamp(now.0.saturating_sub(u64::try_from(kept_for.as_millis()).unwrap_or(u64::MAX)))
    };
    let kept = |time, max| RetentionLimits { ended_since: since(time), max, now };
    // Tasks on the dead-letter list may still be requeued, so they are kept and do not count towards
    // `tasks_kept_max`.
    let dead = state.archive().inspect(|state| state.counts().tasks_dead).await? as u64;
    let (kept_runs, kept_tasks) = (
        kept(config.runs_kept_for, u64::from(config.runs_kept_max)),
        kept(config.tasks_kept_for, u64::from(config.tasks_kept_max) + dead),
    );
    let (mut runs, mut tasks);
    let limit = DeleteEnded::MAX / 2;
    (runs, progress.runs) = state.overdue_runs(kept_runs, take(&mut progress.runs), limit).await?;
    // Leave out live runs, because a single live run would make the cluster reject the whole deletion.
    runs.retain(|run| state.run(run).is_none());
    loop {
        (tasks, progress.tasks) = state.overdue_tasks(kept_tasks, take(&mut progress.tasks), limit).await?;
        let found = tasks.len();
        tasks.retain(|task| state.task(task).is_none() && !state.is_dead_letter(task));
        if found == 0 || !tasks.is_empty() {
            break;
        }
    }
    let mut commands = state.deletion(&runs).await?;
    if !tasks.is_empty() {
        commands.push(DeleteEnded { tasks, ..DeleteEnded::default() });
    }
    Ok(commands)
}
