//! Prepares the log lines of components for this node's files. If the disk cannot keep up, a session pauses
//! reading, which slows down the programs that produce the lines. The pause is kept short, because it also
//! delays the task results that arrive through the session.

use std::{collections::BTreeMap, sync::Arc, time::Duration};

use orc_api::{
    LogStream, cut_log_line, dropped_log_lines,
    session::{Log, Logged},
};
use orc_domain::{Job, Role, StepIx, TaskId, Token};

use super::{Batch, LogStore, Owner, Record};
use crate::{replica::Cluster, secrets::SecretStore};

/// Once a session tracks this many attempts, it forgets the attempts of ended tasks.
const ATTEMPTS_MAX: usize = 1_024;
/// How long a session waits for space in the write queue.
const QUEUE_TIMEOUT: Duration = Duration::from_secs(1);

/// Receives the log lines of one session.
pub struct LogIntake {
    cluster: Cluster,
    secrets: Arc<SecretStore>,
    logs: Arc<LogStore>,
    known: BTreeMap<TaskId, LoggingAttempt>,
    /// Whether the last batch timed out waiting for queue space. If so, the next batch does not wait.
    overloaded: bool,
}

/// An attempt that has already sent log lines through this session.
struct LoggingAttempt {
    token: u64,
    attempt: u32,
    /// The number of lines dropped since the last stored batch.
    lost: u64,
}

impl LogIntake {
    pub fn new(cluster: Cluster, secrets: Arc<SecretStore>, logs: Arc<LogStore>) -> LogIntake {
        LogIntake { cluster, secrets, logs, known: BTreeMap::new(), overloaded: false }
    }

    /// Stores log lines. An attempt may keep logging when it is no longer current, for example while the
    /// worker is stopping the program. `attempt_of` returns the number of an attempt that the sender may
    /// log for. Lines of other attempts are dropped.
    pub async fn take(&mut self, log: Log, attempt_of: impl FnOnce(TaskId, Token) -> Option<u32>) {
        let Ok(task) = log.task_id.parse::<TaskId>() else { return };
        if self.known.get(&task).is_none_or(|known| known.token != log.token) {
            let Some(attempt) = attempt_of(task, Token(log.token)) else {
                return tracing::debug!(%task, token = log.token, lines = log.lines.len(), "dropping logs of a stale attempt");
            };
            if self.known.len() >= ATTEMPTS_MAX {
                self.known.retain(|task, _| self.cluster.task(task).is_some());
            }
            self.known.insert(task, LoggingAttempt { token: log.token, attempt, lost: 0 });
        }
        let Some(known) = self.known.get_mut(&task) else { return };
        let count = log.lines.len() as u64;
        let mut lines = log.lines;
        if known.lost > 0 {
            // The notice about dropped lines gets the timestamp of the first new line. If there is none, it
            // gets `u64::MAX`, which `of_attempt` clamps to the current time.
            let at = lines.first().map_or(u64::MAX, |line| line.at);
            let text = dropped_log_lines(known.lost, "the node could not write as fast as they came");
            lines.insert(0, Logged { stream: LogStream::System, at, text });
        }
        let batch = Batch::of_attempt(&self.cluster, &self.secrets, task, known.attempt, lines);
        let within = if self.overloaded { Duration::ZERO } else { QUEUE_TIMEOUT };
        let taken = self.logs.append_or_wait(batch, within).await;
        self.overloaded = taken.is_err();
        match taken {
            Ok(()) => known.lost = 0,
            Err(_overloaded) => known.lost += count,
        }
    }
}

impl Batch {
    /// Prepares lines for storage. Secrets are redacted, long lines are cut, and future timestamps are set to
    /// now.
    pub fn of_attempt(
        cluster: &Cluster,
        secrets: &SecretStore,
        task: TaskId,
        attempt: u32,
        lines: Vec<Logged>,
    ) -> Batch {
        let now = cluster.now().0;
        let (owner, step) = log_owner(cluster, task);
        let child = (owner != Owner::from(task)).then_some(task);
        let redaction = secrets.redaction(Some(task));
        let record = |line: Logged| {
            let Logged { stream, at, text } = line;
            let mut text = redaction.text(text);
            cut_log_line(&mut text);
            let stream = match stream {
                LogStream::Stdout | LogStream::Unknown(_) => LogStream::Stdout,
                known @ (LogStream::Stderr | LogStream::System) => known,
            };
            Record { at: at.min(now), step, task: child, attempt, stream, text }
        };
        Batch { owner, records: lines.into_iter().map(record).collect() }
    }
}

/// Determines where the log lines of a live task belong. Returns the log's owner (a run or task) and the
/// step to record with each line.
fn log_owner(cluster: &Cluster, task: TaskId) -> (Owner, Option<StepIx>) {
    let Some((mut run, step)) = task.step() else { return (Owner::from(task), None) };
    let mut place = Some(step);
    while let Some(row) = cluster.run(&run).filter(|row| row.block > 0)
        && let Some(parent) = &row.parent
    {
        run = parent.run;
        place = step_of(parent.role);
    }
    (Owner::Run(run), place)
}

/// The parent's step under which the lines of a child run are recorded.
pub fn step_of(role: Role) -> Option<StepIx> {
    match role {
        Role::Item { step, .. }
        | Role::Round { step, .. }
        | Role::Step(step)
        | Role::Handler(Job::Compensate(step)) => Some(step),
        Role::Handler(Job::OnFailure | Job::OnCancel | Job::Finally) => None,
    }
}
