//! Runs Claude Code under a budget. Its output names a cost only at the very end, so the worker keeps its
//! standard input open and asks for the cost while it works.

use std::collections::BTreeSet;
use std::sync::{Arc, Mutex, PoisonError};
use std::time::Duration;

use futures::future::{TryFutureExt, try_join};
use orc_client::{TaskCtx, TaskError};
use serde_json::{Value, json};
use tokio::io::AsyncWriteExt;
use tokio::process::ChildStdin;
use tokio::sync::watch;
use tokio::time::sleep;

use super::account::{Account, BUDGET_UNSUPPORTED};
use super::mcp::McpServers;
use super::stream::{self, ResultMessage};
use crate::process::{self, Finished, Folder, OutputLog, Program, Stopped};

const ASK_INTERVAL: Duration = Duration::from_millis(250);
/// The maximum number of subagents that are tracked at once.
const SUBAGENTS_MAX: usize = 1024;

/// What Claude Code has printed last, of the lines that concern the meter.
#[derive(Clone, Copy, Debug, PartialEq)]
enum Reading {
    /// The cost of the session in US dollars.
    Cost(f64),
    /// An answer without a cost.
    Unreadable,
    /// The `result` message, after which Claude Code waits for the end of its input.
    Done,
}

/// Runs `program` until it ends or a budget is used up. Afterwards, `account` has the attempt's cost.
pub(super) async fn run(
    mut program: Program,
    ctx: &TaskCtx,
    folder: &Folder,
    account: &mut Account,
    servers: &McpServers,
) -> Result<Finished, Stopped> {
    let left = format!("{:.6}", account.left_usd().expect("only attempts with a budget are metered"));
    program.argv.extend(["--input-format", "stream-json", "--max-budget-usd", &left].map(Into::into));
    let prompt = String::from_utf8_lossy(&std::mem::take(&mut program.input)).into_owned();
    let observer = servers.clone();
    let (sender, readings) = watch::channel(Reading::Cost(0.0));
    let subagents = Mutex::new(Subagents::default());
    program.output_log = OutputLog::Formatted(Arc::new(move |line| {
        observer.observe(line);
        let mut subagents = subagents.lock().unwrap_or_else(PoisonError::into_inner);
        subagents.observe(line);
        // Another result follows when the subagents have ended.
        let reading = Reading::of(line).filter(|reading| *reading != Reading::Done || subagents.0.is_empty());
        if let Some(reading) = reading.filter(|_| *sender.borrow() != Reading::Done) {
            sender.send_replace(reading);
        }
        reading.is_none_or(|reading| reading == Reading::Done).then(|| stream::readable(line))
    }));
    let mut meter = Meter { readings, account, start_usd: 0.0 };
    let ended = process::run_in_dialogue(program, ctx, folder, |stdin| {
        try_join(meter.follow(stdin, &prompt), servers.watch()).map_ok(drop)
    })
    .await;
    let finished = ended.as_ref().map_or_else(|stopped| stopped.partial.as_ref(), Some);
    if let Some(usd) = finished.and_then(|finished| ResultMessage::of(&finished.stdout.text())?.cost_usd()) {
        meter.account.set_cost(usd - meter.start_usd);
    }
    ended
}

struct Meter<'a> {
    readings: watch::Receiver<Reading>,
    account: &'a mut Account,
    /// Newer versions begin a continued session with the cost of the earlier one.
    start_usd: f64,
}

impl Meter<'_> {
    /// Sends the prompt, and reports the cost until the agent is done. An error stops the agent.
    async fn follow(&mut self, mut stdin: ChildStdin, prompt: &str) -> Result<(), TaskError> {
        // Asking first ensures that a program which cannot tell its cost spends nothing.
        let Some(start_usd) = self.ask(&mut stdin).await? else { return Ok(()) };
        self.start_usd = start_usd;
        send(&mut stdin, json!({ "type": "user", "message": { "role": "user", "content": prompt } })).await;
        while let Some(usd) = self.ask(&mut stdin).await? {
            self.account.set_cost(usd - start_usd);
            self.account.check().await?;
            sleep(ASK_INTERVAL).await;
        }
        Ok(())
    }

    /// Returns the cost of the session, or `None` if the agent is done.
    async fn ask(&mut self, stdin: &mut ChildStdin) -> Result<Option<f64>, TaskError> {
        if *self.readings.borrow_and_update() == Reading::Done {
            return Ok(None);
        }
        let request = json!({ "subtype": "get_session_cost" });
        send(stdin, json!({ "type": "control_request", "request_id": "cost", "request": request })).await;
        let is_running = self.readings.changed().await.is_ok();
        match *self.readings.borrow() {
            Reading::Cost(usd) if is_running => Ok(Some(usd)),
            Reading::Unreadable => Err(TaskError::permanent(
                BUDGET_UNSUPPORTED,
                "the step has a budget, but this version of Claude Code does not tell its cost: install a \
                 version that the guide to Claude Code names",
            )),
            Reading::Cost(_) | Reading::Done => Ok(None),
        }
    }
}

async fn send(stdin: &mut ChildStdin, message: Value) {
    // Writing fails only if the program has ended, and its exit status explains that better.
    stdin.write_all(format!("{message}\n").as_bytes()).await.ok();
}

/// The ids of the subagents that are working.
#[derive(Default)]
struct Subagents(BTreeSet<String>);

impl Subagents {
    fn observe(&mut self, line: &str) {
        // No further result is certain after a failure.
        if stream::message(line, "result").is_some_and(|result| result.get("is_error") == Some(&true.into()))
        {
            self.0.clear();
        }
        let Some(message) = stream::message(line, "system").map(Value::Object) else { return };
        let Some(id) = message["task_id"].as_str() else { return };
        let spends = matches!(message["task_type"].as_str(), Some("local_agent" | "local_workflow"));
        let has_ended =
            matches!(message["patch"]["status"].as_str(), Some("completed" | "failed" | "killed"));
        if message["subtype"] == "task_started" && spends && self.0.len() < SUBAGENTS_MAX {
            self.0.insert(id.to_owned());
        } else if message["subtype"] == "task_notification" || has_ended {
            self.0.remove(id);
        }
    }
}

impl Reading {
    fn of(line: &str) -> Option<Self> {
        let Some(answer) = stream::message(line, "control_response") else {
            return stream::message(line, "result").map(|_| Self::Done);
        };
        let text = answer.get("response").and_then(|response| response["response"]["text"].as_str());
        // The first line has the cost. Its label differs between versions.
        let words = text.and_then(|text| text.lines().next()).unwrap_or_default().split_whitespace();
        let usd = words.filter_map(|word| word.strip_prefix('$')).find_map(|amount| amount.parse().ok());
        Some(usd.map_or(Self::Unreadable, Self::Cost))
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_cost_is_read_from_the_summary_of_the_session() {
        let answer =
            |text: &str| json!({ "type": "control_response", "response": { "response": { "text": text } } });
        for (line, expected) in [
            (answer("Total cost:     $0.0600\nTotal duration (API):  0s"), Some(Reading::Cost(0.06))),
            (answer("Estimated cost: $12.50 (inexact)"), Some(Reading::Cost(12.5))),
            (answer("Total cost: unknown\nOne model: $1"), Some(Reading::Unreadable)),
            (
                json!({ "type": "control_response", "response": { "subtype": "error" } }),
                Some(Reading::Unreadable),
            ),
            (json!({ "type": "result" }), Some(Reading::Done)),
            (json!({ "type": "assistant", "message": { "content": "Total cost: $0" } }), None),
        ] {
            assert_eq!(Reading::of(&line.to_string()), expected, "{line}");
        }
    }
}
