//! Runs one process of an agent, from a message to its answer.

use std::ffi::OsString;
use std::sync::atomic::Ordering;
use std::sync::{Arc, PoisonError};
use std::time::Duration;

use futures::future::{TryFutureExt, try_join};
use orc_client::TaskError;
use orc_internal::{json_text, redaction::End, transcript::Event};
use serde_json::{Map, Value};
use tempfile::NamedTempFile;
use tokio::process::ChildStdin;
use tokio::sync::watch;
use tokio::time::sleep;

use super::answer::Answer;
use super::attempt::{Attempt, BUDGET_EXCEEDED};
use super::claude::{self, Control};
use super::mcp::{self, McpServers};
use super::providers::Protocol;
use super::stream::{self, ResultMessage};
use super::{acp, defaults, outage};
use crate::process::{Finished, OutputLog, Program, Stopped};
use crate::proxy::Models;

/// How many bytes of an agent's output are kept. The limit must be large enough for the final `result`
/// message, which contains the agent's JSON-encoded answer.
const OUTPUT_BYTES_MAX: usize = 1024 * 1024;

/// Lets the agent work on its next message. `answer` gets what it has said, also after a failure.
pub(super) async fn take(
    attempt: &Attempt<'_>,
    notice: Option<&str>,
    answer: &mut Answer,
) -> Result<(), TaskError> {
    let argv = attempt.provider.argv(attempt.request)?;
    let mut program = Program { argv, output_bytes: OUTPUT_BYTES_MAX, ..attempt.program() };
    let protocol = attempt.provider.protocol;
    let _config = offer_servers(attempt, &mut program)?;
    if protocol == Protocol::ClaudeCode {
        defaults::apply(&mut program);
    }
    attempt.checkpoints.start_process(&mut program).await?;
    let has_memory = match protocol {
        Protocol::ClaudeCode => program.argv.iter().any(|argument| argument == "--resume"),
        Protocol::Acp => attempt.checkpoints.acp_session().is_some(),
        Protocol::Plain => false,
    };
    let (prompt, earlier_usd) = (attempt.prompt(has_memory, notice), attempt.account.cost_usd());
    super::request::set_prompt(&mut program.env, &prompt);
    attempt.transcript.add(None, Event::Prompt { text: prompt.clone() });
    let (next, failure) = match protocol {
        Protocol::Acp => Box::pin(acp::take(attempt, program, &prompt)).await?,
        _ => Box::pin(with_stream(attempt, program, &prompt)).await?,
    };
    let cost_usd = attempt.account.cost_usd().map(|usd| usd - earlier_usd.unwrap_or_default());
    record_usage(attempt, cost_usd, &next.metadata);
    answer.follow_with(next);
    let setback = attempt.environment.models.as_ref().and_then(Models::take_setback);
    outage::verdict(protocol, failure, setback).map_or(Ok(()), Err)
}

/// Names the step's MCP servers in a file, because other users can read the arguments of a process.
fn offer_servers(attempt: &Attempt<'_>, program: &mut Program) -> Result<Option<NamedTempFile>, TaskError> {
    let (servers, protocol) = (&attempt.request.mcp_servers, attempt.provider.protocol);
    if servers.is_empty() || protocol == Protocol::Acp {
        return Ok(None);
    }
    let file = attempt.write_file(".json", &mcp::config(servers))?;
    let path = OsString::from(file.path());
    match protocol {
        Protocol::ClaudeCode => program.argv.extend(["--mcp-config".into(), path]),
        _ => program.env.push(("ORC_AGENT_MCP_CONFIG".into(), path)),
    }
    Ok(Some(file))
}

/// Runs an agent that prints `stream-json` or text.
async fn with_stream(
    attempt: &Attempt<'_>,
    mut program: Program,
    prompt: &str,
) -> Result<(Answer, Option<TaskError>), TaskError> {
    let (account, request) = (attempt.account, attempt.request);
    let (control, servers) = (&watch::Sender::new(Control::default()), &McpServers::of(request));
    let is_dialogue =
        attempt.provider.protocol == Protocol::ClaudeCode && claude::configure(&mut program, attempt, prompt);
    if !is_dialogue {
        program.input = prompt.into();
    }
    program.output_log = reader(attempt, control.clone(), servers.clone());
    let earlier_usd = account.cost_usd().unwrap_or_default();
    let (finished, stop) = run(attempt, program, |stdin| {
        let talk = async move {
            if is_dialogue { claude::converse(stdin, attempt, control, prompt).await } else { Ok(()) }
        };
        try_join(talk, servers.watch()).map_ok(drop)
    })
    .await?;
    let control = control.send_replace(Control::default());
    let result =
        ResultMessage::of(&finished.stdout.text()).map(|result| result.without_denials(&control.asked));
    let result = result.as_ref();
    if let Some(usd) = result.and_then(ResultMessage::cost_usd).filter(|_| !attempt.is_proxied()) {
        account.set_cost(earlier_usd + usd - control.start_usd);
    }
    let is_over_budget = account.left_usd().is_some() && result.is_some_and(ResultMessage::is_over_budget);
    // The agent's own report explains a failure better than its exit status does.
    let failure = (control.failure.or(stop))
        .or_else(|| account.refusal())
        .or_else(|| is_over_budget.then(|| TaskError::permanent(BUDGET_EXCEEDED, "the budget is used up")))
        .or_else(|| result?.outage().filter(|_| attempt.provider.protocol == Protocol::ClaudeCode))
        .or_else(|| result?.failure())
        .or_else(|| finished.failure())
        .or_else(|| servers.failure())
        .or_else(|| result?.idleness())
        .or_else(|| result?.denial().filter(|_| !request.allow_denials));
    let read = if failure.is_some() { Answer::of_failed } else { Answer::of };
    Ok((read(&finished, result), failure))
}

/// Passes each line of the output to its observers, and converts it for the log.
fn reader(attempt: &Attempt<'_>, control: watch::Sender<Control>, servers: McpServers) -> OutputLog {
    let (transcript, account) = (attempt.transcript.clone(), attempt.account.clone());
    let notes = (attempt.provider.protocol == Protocol::ClaudeCode).then(|| Arc::clone(&attempt.notes));
    OutputLog::Formatted(Arc::new(move |line| {
        let message = json_text::parse(line).unwrap_or_default();
        let Some(mut events) = stream::events(&message) else {
            control.send_modify(|control| control.observe_text(line));
            transcript.add(None, Event::Text { text: line.to_owned() });
            return Some(transcript.redaction.line(line, End::Complete).into_owned());
        };
        if let Some(model) = message["model"].as_str().filter(|_| message["subtype"] == "init") {
            account.set_model(model);
        }
        if let Some(notes) = notes.as_ref().filter(|_| stream::is_answer(&message)) {
            notes.lock().unwrap_or_else(PoisonError::into_inner).model_has_answered();
        }
        servers.observe(&message);
        control.send_modify(|control| control.observe(&message));
        if control.borrow().failure.is_some() {
            // Claude Code says that a user has rejected the calls which the worker interrupts.
            events.retain(|event| !matches!(event, Event::ToolResult { is_error: true, .. }));
        }
        let parent = message["parent_tool_use_id"].as_str();
        let texts = Vec::from_iter(events.into_iter().map(|event| transcript.add(parent, event)));
        (!texts.is_empty()).then(|| texts.join("\n"))
    }))
}

/// Returns the ended program, and the reason if the worker has stopped it.
pub(super) async fn run<D: Future<Output = Result<(), TaskError>>>(
    attempt: &Attempt<'_>,
    program: Program,
    dialogue: impl FnOnce(ChildStdin) -> D,
) -> Result<(Finished, Option<TaskError>), TaskError> {
    let watched = |stdin| try_join(Box::pin(dialogue(stdin)), watch_idleness(attempt)).map_ok(drop);
    match attempt.place.run(program, attempt.environment.models.clone(), watched).await {
        Ok(finished) => Ok((finished, None)),
        Err(Stopped { error, partial: Some(finished) }) => Ok((finished, Some(error))),
        Err(stopped) => Err(stopped.error),
    }
}

async fn watch_idleness(attempt: &Attempt<'_>) -> Result<(), TaskError> {
    let Some(limit) = attempt.request.idle_timeout.map(Duration::from) else { return Ok(()) };
    attempt.is_waiting.store(false, Ordering::Relaxed);
    attempt.transcript.touch();
    while let Some(left) = limit.checked_sub(attempt.transcript.active_at().elapsed()) {
        sleep(left).await;
        if attempt.is_waiting.load(Ordering::Relaxed) {
            attempt.transcript.touch();
        }
    }
    let message = format!(
        "the agent was silent for {limit:?} and was stopped: raise `idleTimeout` if its tools need longer"
    );
    Err(TaskError::new("AGENT_IDLE", message))
}

fn record_usage(attempt: &Attempt<'_>, cost_usd: Option<f64>, report: &Map<String, Value>) {
    let tokens = |name: &str| report.get("usage")?[name].as_u64();
    let inputs = ["input_tokens", "cache_creation_input_tokens", "cache_read_input_tokens"];
    let input_tokens = inputs.into_iter().filter_map(tokens).reduce(u64::saturating_add);
    let (turns, output_tokens) = (report.get("turns").and_then(Value::as_u64), tokens("output_tokens"));
    if cost_usd.is_some() || turns.or(output_tokens).is_some() {
        let cost_usd = cost_usd.map(|usd| (usd * 1e6).round() / 1e6);
        attempt.transcript.record(Event::Usage { cost_usd, turns, input_tokens, output_tokens });
    }
    let guessed = attempt.account.guessed_models();
    if !guessed.is_empty() {
        // The proxy has logged the cause already.
        attempt.transcript.add(None, Event::Notice { text: orc_api::guessed_cost_warning(&guessed) });
    }
}
