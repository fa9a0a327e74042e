//! `POST /tasks/{id}/logs`, and the check that a caller may write to the log of an attempt.

use std::{sync::Arc, time::Duration};

use orc_api::{LogEntry, LogStream, LogToken, codes, headers, session::Logged};
use orc_domain::{Rejection, TaskId, Token, Unavailable};

use crate::{
    Gateway,
    access::Caller,
    http::{
        call::Call,
        json,
        problem::Refusal,
        reply::{Answered, Reply},
    },
    task_logs::Batch,
};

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
    let batch = Batch::of_attempt(&gateway.cluster, &gateway.secrets, task, attempt, lines);
    if batch.records.is_empty() {
        return Ok(Reply::nothing());
    }
    gateway.logs.local.append(batch).map_err(|_overloaded| {
        Refusal::from(Unavailable::Overloaded { retry_after: Duration::from_secs(1) })
    })?;
    gateway.logs.announce().await;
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

impl Gateway {
    /// Adds lines of the node to the log of a running attempt.
    pub(crate) fn log_notices(&self, caller: &Caller, task: TaskId, token: Token, notices: Vec<String>) {
        if !notices.is_empty()
            && let Ok(attempt) = self.attempt(caller, task, token)
        {
            let at = self.cluster.now().0;
            let lines = notices.into_iter().map(|text| Logged { stream: LogStream::System, at, text });
            let batch = Batch::of_attempt(&self.cluster, &self.secrets, task, attempt, lines.collect());
            if self.logs.local.append(batch).is_err() {
                tracing::warn!(%task, "a secret was hidden in a result, but the log is too busy for the notice");
            }
        }
    }

    /// The number of the attempt with this fencing token, if it is still running and is the caller's.
    pub(crate) fn attempt(&self, caller: &Caller, task: TaskId, token: Token) -> Result<u32, Refusal> {
        let row = self.cluster.task(&task).filter(|row| row.is_current(token));
        let row = row.ok_or(Rejection::StaleAttempt { task, token })?;
        self.check_assignee(caller, &row)?;
        Ok(row.logged_attempt())
    }
}
