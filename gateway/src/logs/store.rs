//! Stores log lines in this node's files. Components send the lines through a session or with `POST
//! /tasks/{id}/logs`. If the disk cannot keep up, the session pauses reading, which slows down the programs
//! that produce the lines. The pause is kept short, because it also delays the task results that arrive
//! through the session.

use std::{collections::BTreeMap, sync::Arc, time::Duration};

use orc_api::{
    LogEntry, LogStream, LogToken, codes, cut_log_line, dropped_log_lines, headers,
    session::{Log, Logged},
};
use orc_domain::{Job, Rejection, Role, StepIx, TaskId, Token, Unavailable};

use crate::{
    Gateway,
    access::Caller,
    http::{
        call::Call,
        json,
        problem::Refusal,
        reply::{Answered, Reply},
    },
    task_logs::{Batch, Owner, Record},
};

/// Once a session tracks this many attempts, it forgets the attempts of ended tasks.
const ATTEMPTS_MAX: usize = 1_024;
/// How long a session waits for space in the write queue.
const QUEUE_TIMEOUT: Duration = Duration::from_secs(1);

/// `POST /tasks/{id}/logs?token=…`: the body consists of JSON lines. The fencing token identifies the
/// attempt.
pub async fn post(gateway: Arc<Gateway>, call: Call) -> Answered {
    let task = call.task_id()?;
    let LogToken { token } = call.query()?;
    let now = gateway.cluster.now().0;
    let lines = entries(&call)?.into_iter().map(|entry| Logged {
        stream: entry.stream.unwrap_or(LogStream::Stdout),
        at: entry.at.map_or(now, |at| at.0),
        text: entry.text,
    });
    let lines = lines.collect();
    gateway.await_consistency(&call).await?;
    let attempt = gateway.attempt(&call.caller, task, Token(token))?;
    gateway.logs.append(gateway.batch(task, attempt, lines)).map_err(|_overloaded| {
        Refusal::from(Unavailable::Overloaded { retry_after: Duration::from_secs(1) })
    })?;
    Ok(Reply::nothing())
}

/// Parses the lines of a body. An error includes the line number.
fn entries(call: &Call) -> Result<Vec<LogEntry>, Refusal> {
    if let Some(given) = call.media_type()
        && given != headers::NDJSON
    {
        let detail = format!("the body is `{given}`, expected `{}`", headers::NDJSON);
        let refusal = Refusal::new(codes::UNSUPPORTED_MEDIA_TYPE, detail);
        return Err(refusal.hint(format!("send Content-Type: {}", headers::NDJSON)));
    }
    let lines = call.body.split(|byte| *byte == b'\n').enumerate();
    let lines = lines.filter(|(_, line)| !line.trim_ascii().is_empty());
    lines
        .map(|(number, line)| {
            let place = |refusal: Refusal| {
                Refusal::new(refusal.code(), format!("line {}: {}", number + 1, refusal.detail()))
                    .hint(r#"a line is {"text":"…"}, with "stream" and "at" if they are known"#)
            };
            json::read::<LogEntry>(line).map_err(place)
        })
        .collect()
}

/// The parent's step under which the lines of a child run are recorded.
pub(super) fn step_of(role: Role) -> Option<StepIx> {
    match role {
        Role::Item { step, .. }
        | Role::Round { step, .. }
        | Role::Step(step)
        | Role::Handler(Job::Compensate(step)) => Some(step),
        Role::Handler(Job::OnFailure | Job::OnCancel | Job::Finally) => None,
    }
}

impl Gateway {
    /// Adds lines of the node to the log of a running attempt.
    pub(crate) fn log_notices(&self, caller: &Caller, task: TaskId, token: Token, notices: Vec<String>) {
        if !notices.is_empty()
            && let Ok(attempt) = self.attempt(caller, task, token)
        {
            let at = self.cluster.now().0;
            let lines = notices.into_iter().map(|text| Logged { stream: LogStream::System, at, text });
            if self.logs.append(self.batch(task, attempt, lines.collect())).is_err() {
                tracing::warn!(%task, "a secret was hidden in a result, but the log is too busy for the notice");
            }
        }
    }

    /// The number of the attempt with this fencing token, if it is still running and is the caller's.
    fn attempt(&self, caller: &Caller, task: TaskId, token: Token) -> Result<u32, Refusal> {
        let row = self.cluster.task(&task).filter(|row| row.is_current(token));
        let row = row.ok_or(Rejection::StaleAttempt { task, token })?;
        self.check_assignee(caller, &row)?;
        Ok(row.attempts)
    }

    /// Determines where the log lines of a live task belong. Returns the log's owner (a run or task) and the
    /// step to record with each line.
    fn log_owner(&self, task: TaskId) -> (Owner, Option<StepIx>) {
        let Some((mut run, step)) = task.step() else { return (Owner::from(task), None) };
        let mut place = Some(step);
        while let Some(row) = self.cluster.run(&run).filter(|row| row.block > 0)
            && let Some(parent) = &row.parent
        {
            run = parent.run;
            place = step_of(parent.role);
        }
        (Owner::Run(run), place)
    }

    /// Prepares lines for storage. Secrets are redacted, long lines are cut, and future timestamps are set to
    /// now.
    fn batch(&self, task: TaskId, attempt: u32, lines: Vec<Logged>) -> Batch {
        let now = self.cluster.now().0;
        let (owner, step) = self.log_owner(task);
        let child = (owner != Owner::from(task)).then_some(task);
        let redaction = self.redaction(Some(task));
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

/// Receives the log lines of one session.
pub struct LogIntake {
    gateway: Arc<Gateway>,
    caller: Caller,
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
    pub fn new(gateway: Arc<Gateway>, caller: Caller) -> LogIntake {
        LogIntake { gateway, caller, known: BTreeMap::new(), overloaded: false }
    }

    /// Stores log lines. An attempt may keep logging when it is no longer current, for example while the
    /// worker is stopping the program. Lines of unknown attempts are dropped.
    pub async fn take(&mut self, log: Log) {
        let Ok(task) = log.task_id.parse::<TaskId>() else { return };
        if self.known.get(&task).is_none_or(|known| known.token != log.token) {
            let Ok(attempt) = self.gateway.attempt(&self.caller, task, Token(log.token)) else {
                return tracing::debug!(%task, token = log.token, lines = log.lines.len(), "dropping logs of a stale attempt");
            };
            if self.known.len() >= ATTEMPTS_MAX {
                self.known.retain(|task, _| self.gateway.cluster.task(task).is_some());
            }
            self.known.insert(task, LoggingAttempt { token: log.token, attempt, lost: 0 });
        }
        let Some(known) = self.known.get_mut(&task) else { return };
        let count = log.lines.len() as u64;
        let mut lines = log.lines;
        if known.lost > 0 {
            // The notice about dropped lines gets the timestamp of the first new line. If there is none, it
            // gets `u64::MAX`, which `batch` clamps to the current time.
            let at = lines.first().map_or(u64::MAX, |line| line.at);
            let text = dropped_log_lines(known.lost, "the node could not write as fast as they came");
            lines.insert(0, Logged { stream: LogStream::System, at, text });
        }
        let batch = self.gateway.batch(task, known.attempt, lines);
        let within = if self.overloaded { Duration::ZERO } else { QUEUE_TIMEOUT };
        let taken = self.gateway.logs.append_or_wait(batch, within).await;
        self.overloaded = taken.is_err();
        match taken {
            Ok(()) => known.lost = 0,
            Err(_overloaded) => known.lost += count,
        }
    }
}
