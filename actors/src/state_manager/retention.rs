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

/// The pause between two rounds, unless a round was full. Each round flushes the state, so rounds are rare.
const INTERVAL: Duration = Duration::from_secs(1);
/// The number of runs, and of tasks, that one round deletes at most.
const ROUND_MAX: usize = 10_000;
/// The number of runs or tasks in one command. It leaves room for the children and items of runs.
const BATCH_MAX: usize = DeleteEnded::MAX / 2;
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
        match round(&*state, &proposer, &mut progress).await {
            Ok(Round::Full) => continue,
            Ok(Round::Done) => {}
            Ok(Round::Interrupted) => progress = SearchProgress::new(),
            Err(Unreadable::Stopped) => return,
            Err(error) => {
                warn!(%error, "cannot search for runs and tasks whose retention time is over");
                progress = SearchProgress::new();
            }
        }
        sleep(INTERVAL).await;
    }
}

enum Round {
    Done,
    /// More rows may have expired.
    Full,
    /// The search has passed rows that were not deleted.
    Interrupted,
}

async fn round(
    state: &dyn UpkeepSource,
    proposer: &ProposerHandle,
    progress: &mut SearchProgress,
) -> Result<Round, Unreadable> {
    let (runs, tasks) = overdue(state, progress).await?;
    for runs in runs.chunks(BATCH_MAX) {
        for command in state.deletion(runs).await? {
            if !delete(proposer, command).await {
                return Ok(Round::Interrupted);
            }
        }
    }
    for tasks in tasks.chunks(BATCH_MAX) {
        if !delete(
            proposer,
            Command::DeleteEnded(DeleteEnded { tasks: tasks.to_vec(), ..DeleteEnded::default() }),
        )
        .await
        {
            return Ok(Round::Interrupted);
        }
    }
    Ok(if runs.len().max(tasks.len()) == ROUND_MAX { Round::Full } else { Round::Done })
}

/// Returns whether the proposal succeeded.
async fn delete(proposer: &ProposerHandle, command: Command) -> bool {
    let proposed = proposer.propose(command).await;
    if let Err(error) = &proposed {
        debug!(%error, "runs and tasks whose retention time is over will be deleted later");
    }
    proposed.is_ok()
}

/// Returns the next expired runs and tasks.
async fn overdue(
    state: &dyn UpkeepSource,
    progress: &mut SearchProgress,
) -> Result<(Vec<RunId>, Vec<TaskId>), Unreadable> {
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
    (runs, progress.runs) = state.overdue_runs(kept_runs, take(&mut progress.runs), ROUND_MAX).await?;
    // Leave out live runs, because a single live run would make the cluster reject the whole deletion.
    runs.retain(|run| state.run(run).is_none());
    loop {
        (tasks, progress.tasks) =
            state.overdue_tasks(kept_tasks, take(&mut progress.tasks), ROUND_MAX).await?;
        let found = tasks.len();
        tasks.retain(|task| state.task(task).is_none() && !state.is_dead_letter(task));
        if found == 0 || !tasks.is_empty() {
            break;
        }
    }
    Ok((runs, tasks))
}
