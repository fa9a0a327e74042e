//! Prepares the log lines of components for this node's files. If the disk cannot keep up, a session pauses
//! reading, which slows down the programs that produce the lines. The pause is kept short, because it also
//! delays the task results that arrive through the session.

use std::{
    collections::BTreeMap,
    sync::{Arc, atomic::Ordering},
    time::Duration,
};

use orc_api::{
    LogStream, cut_log_line, log_line_end,
    session::{Log, Logged},
};
use orc_domain::{ComponentId, Job, Role, RuleChange, Run, RunId, StepIx, TaskId, Token};
use tokio::{sync::Notify, time::Instant};

use super::{Batch, Owner, Record, TaskLogs, limits::LogKind};
use crate::{replica::Cluster, secrets::SecretStore};

/// Once a session tracks this many attempts, it forgets the attempts of ended tasks.
const ATTEMPTS_MAX: usize = 1_024;
/// How long a session waits for space in the write queue.
const QUEUE_TIMEOUT: Duration = Duration::from_secs(1);
/// At least this much time and this size of lines lie between two signs of life.
const PROGRESS_INTERVAL: Duration = Duration::from_millis(250);
const PROGRESS_BYTES: usize = 128 * 1024;
/// What the protocol adds to the text of a line.
const LINE_BYTES: usize = 64;

/// Receives the log lines of one session.
pub struct LogIntake {
    component: ComponentId,
    secrets: Arc<SecretStore>,
    logs: Arc<TaskLogs>,
    known: BTreeMap<TaskId, LoggingAttempt>,
    /// Asks the session for a sign of life. During a flood, the worker's pings wait behind megabytes of lines,
    /// and the worker would drop those with a connection that seems dead.
    pub progress: Arc<Notify>,
    unreported_bytes: usize,
    reported_at: Instant,
}

/// An attempt that has already sent log lines through this session.
struct LoggingAttempt {
    token: u64,
    attempt: u32,
    /// It is kept, because the task's run may end before its last line arrives.
    place: Place,
}

/// Where the lines of a task belong.
#[derive(Clone, Copy)]
struct Place {
    owner: Owner,
    /// The step to record with each line.
    step: Option<StepIx>,
    is_fork: bool,
    may_have_identity: bool,
}

impl LogIntake {
    pub fn new(component: ComponentId, secrets: Arc<SecretStore>, logs: Arc<TaskLogs>) -> LogIntake {
        logs.sessions.fetch_add(1, Ordering::Relaxed);
        LogIntake {
            component,
            secrets,
            logs,
            known: BTreeMap::new(),
            progress: Arc::default(),
            unreported_bytes: 0,
            reported_at: Instant::now(),
        }
    }

    /// Stores log lines. An attempt may keep logging when it is no longer current, for example while the
    /// worker is stopping the program. `attempt_of` returns the number of a running attempt that the sender
    /// may log for. Lines of other components' attempts are dropped.
    pub async fn take(&mut self, log: Log, attempt_of: impl FnOnce(TaskId, Token) -> Option<u32>) {
        self.report_progress(&log).await;
        let Ok(task) = log.task_id.parse::<TaskId>() else { return };
        let (cluster, token, count) = (&self.logs.cluster, log.token, log.lines.len() as u64);
        if self.known.get(&task).is_none_or(|known| known.token != token) {
            let attempt = match attempt_of(task, Token(token)) {
                Some(attempt) => Some(attempt),
                None => self.ended_attempt(task, Token(token)).await,
            };
            let Some(attempt) = attempt else {
                return tracing::debug!(%task, token, lines = count, "dropping logs of an unknown attempt");
            };
            if self.known.len() >= ATTEMPTS_MAX {
                self.known.retain(|task, _| cluster.task(task).is_some());
            }
            let runs = enclosing_runs(cluster, task).await;
            let mut place = place_of(task, |run| runs.get(run).cloned());
            place.may_have_identity = self.secrets.may_have_identity(task).await;
            self.known.insert(task, LoggingAttempt { token, attempt, place });
        }
        let Some(known) = self.known.get(&task).filter(|_| count > 0) else { return };
        let batch = Batch::at(known.place, cluster, &self.secrets, task, known.attempt, log.lines);
        if self.logs.local.append_or_wait(batch, QUEUE_TIMEOUT).await.is_err() {
            self.logs.local.index.lock().count_unwritten(known.place.owner, count);
        }
        self.logs.announce().await;
    }

    async fn report_progress(&mut self, log: &Log) {
        self.unreported_bytes += log.lines.iter().map(|line| line.text.len() + LINE_BYTES).sum::<usize>();
        if self.unreported_bytes >= PROGRESS_BYTES && self.reported_at.elapsed() >= PROGRESS_INTERVAL {
            (self.unreported_bytes, self.reported_at) = (0, Instant::now());
            self.progress.notify_one();
            // The session's writer shares this task.
            tokio::task::yield_now().await;
        }
    }

    /// The number of an attempt that ran on this component.
    async fn ended_attempt(&self, task: TaskId, token: Token) -> Option<u32> {
        let cluster = &self.logs.cluster;
        let row = cluster.find_task(task).await.ok()?;
        let (ended, history) = match row {
            Some(row) => {
                let is_running = row.assignment.is_some() && !row.status.is_terminal();
                (row.logged_attempt().saturating_sub(u32::from(is_running)), row.history.clone())
            }
            None => {
                let (run, step) = task.step()?;
                let run = cluster.find_run(run).await.ok()??;
                run.steps.get(usize::from(step)).map(|step| (step.attempts, step.history.clone()))?
            }
        };
        let mut numbered = (1..=ended).rev().zip(history.iter().rev());
        let own = numbered.find(|(_, attempt)| attempt.token == token && attempt.component == self.component);
        own.map(|(number, _)| number)
    }
}

impl Drop for LogIntake {
    fn drop(&mut self) {
        self.logs.sessions.fetch_sub(1, Ordering::Relaxed);
    }
}

/// The runs around a task, up to that of its workflow, even if they have ended.
async fn enclosing_runs(cluster: &Cluster, task: TaskId) -> BTreeMap<RunId, Arc<Run>> {
    let (mut runs, mut next) = (BTreeMap::new(), task.step().map(|(run, _)| run));
    while let Some(id) = next {
        let run = cluster.find_run(id).await.ok().flatten();
        next = run
            .as_ref()
            .filter(|run| run.block > 0)
            .and_then(|run| run.parent.as_ref())
            .map(|parent| parent.run);
        runs.extend(run.map(|run| (id, run)));
    }
    runs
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
        Batch::at(place_of(task, |run| cluster.run(run)), cluster, secrets, task, attempt, lines)
    }

    fn at(
        Place { owner, step, is_fork, may_have_identity }: Place,
        cluster: &Cluster,
        secrets: &SecretStore,
        task: TaskId,
        attempt: u32,
        lines: Vec<Logged>,
    ) -> Batch {
        let now = cluster.now().0;
        let child = (owner != Owner::from(task)).then_some(task);
        let mut redaction = secrets.redaction(Some(task));
        redaction.may_have_identity = may_have_identity;
        let record = |line: Logged| {
            let Logged { stream, at, text } = line;
            let mut text = redaction.text(text);
            let end = log_line_end(&text);
            cut_log_line(&mut text);
            let stream = match stream {
                LogStream::Stdout | LogStream::Unknown(_) => LogStream::Stdout,
                known @ (LogStream::Stderr | LogStream::System) => known,
            };
            [text].into_iter().chain(end).map(move |text| Record {
                at: at.min(now),
                step,
                task: child,
                attempt,
                stream: stream.clone(),
                text,
            })
        };
        let kind = match (cluster.rules().has(RuleChange::LogsAreCompressed), is_fork) {
            (false, _) => LogKind::Plain,
            (true, false) => LogKind::Compressed,
            (true, true) => LogKind::Fork,
        };
        Batch { owner, records: lines.into_iter().flat_map(record).collect(), kind }
    }
}

fn place_of(task: TaskId, find: impl Fn(&RunId) -> Option<Arc<Run>>) -> Place {
    let Some((mut run, step)) = task.step() else {
        return Place { owner: Owner::from(task), step: None, is_fork: false, may_have_identity: false };
    };
    let mut place = Some(step);
    while let Some(row) = find(&run).filter(|row| row.block > 0)
        && let Some(parent) = &row.parent
    {
        run = parent.run;
        place = step_of(parent.role);
    }
    let is_fork = find(&run).is_some_and(|row| row.origin.git.as_ref().is_some_and(|git| git.is_fork()));
    Place { owner: Owner::Run(run), step: place, is_fork, may_have_identity: true }
}

/// The parent's step under which the lines of a child run are recorded.
pub fn step_of(role: Role) -> Option<StepIx> {
    match role {
        Role::Item { step, .. }
        | Role::Round { step, .. }
        | Role::Call { step, .. }
        | Role::Step(step)
        | Role::Handler(Job::Compensate(step)) => Some(step),
        Role::Handler(Job::OnFailure | Job::OnCancel | Job::Finally) => None,
    }
}
