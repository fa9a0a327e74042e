//! Runs an agent that speaks version 1 of the Agent Client Protocol. The worker offers it neither files nor
//! terminals, so all its work happens in its own processes. See decision 075.

mod calls;
mod connection;
mod defaults;
#[cfg(any(test, feature = "fuzzing"))]
pub(super) mod fuzzing;
mod progress;

use std::collections::BTreeMap;
use std::time::Duration;

use orc_client::TaskError;
use orc_client::wire::codes;
use orc_internal::transcript::Event;
use serde_json::{Value, json};
use tokio::io::AsyncWrite;
use tokio::sync::{mpsc, oneshot};
use tokio::time::{sleep, timeout};

use super::answer::Answer;
use super::attempt::Attempt;
use super::request::{Request, Setting};
use super::turn;
use crate::place::no_folder;
use crate::process::{OutputLog, Program};
use connection::{Connection, Failure};
use progress::Progress;

const PROTOCOL_VERSION: u64 = 1;
/// How long an agent may take to exit after the end of its input.
const EXIT_GRACE: Duration = Duration::from_secs(2);
const QUEUED_LINES_MAX: usize = 16;
const SESSION_ID_BYTES_MAX: usize = 256;
const MESSAGE_BYTES_MAX: usize = 2048;
const AGENT_FAILED: &str = "AGENT_FAILED";

/// Runs one process for one prompt. Returns its answer, and the reason if it has not finished its work.
pub(super) async fn take(
    attempt: &Attempt<'_>,
    mut program: Program,
    prompt: &str,
) -> Result<(Answer, Option<TaskError>), TaskError> {
    refuse_unenforceable(attempt.request)?;
    std::fs::create_dir_all(attempt.place.home()).map_err(no_folder)?;
    if attempt.is_proxied() {
        defaults::apply(&mut program.env, &Setting::AllowedTools.of(attempt.request).unwrap_or_default());
    }
    let mut progress = Progress::new(attempt)?;
    let (sender, lines) = mpsc::channel(QUEUED_LINES_MAX);
    program.output_log = OutputLog::Sent(sender);
    let ((started, start), (ended, end)) = (oneshot::channel(), oneshot::channel::<()>());
    let mut process = Box::pin(turn::run(attempt, program, |stdin| async move {
        started.send(stdin).ok();
        end.await.ok();
        sleep(EXIT_GRACE).await;
        Err(failed("the agent has closed its output without an answer"))
    }));
    // The conversation runs beside the process, because an agent may exit before its last lines are read.
    let mut conversation = Box::pin(async {
        let _ended = ended;
        let stdin = start.await.map_err(|_| Failure::Closed)?;
        converse(Connection::new(stdin, lines, &mut progress), attempt, prompt).await
    });
    let (exit, outcome) = tokio::select! {
        outcome = &mut conversation => (process.await, outcome),
        exit = &mut process => (exit, timeout(EXIT_GRACE, &mut conversation).await.unwrap_or(Err(Failure::Closed))),
    };
    drop(conversation);
    let (finished, stop) = exit?;
    let failure = match outcome {
        Err(Failure::Worker(error)) => Some(error),
        Err(Failure::Login(message)) => Some(TaskError {
            retryable: false,
            ..failed(&format!("{message}: give the worker the agent's API key"))
        }),
        Err(Failure::Closed) => (stop.or_else(|| attempt.account.refusal()).or_else(|| finished.failure()))
            .or_else(|| Some(failed("the program has ended without an answer: check that it speaks ACP"))),
        Err(Failure::Agent(message)) => (stop.filter(|stop| stop.code != AGENT_FAILED))
            .or_else(|| attempt.account.refusal())
            .or_else(|| Some(failed(&message))),
        Ok(()) => attempt.account.refusal().or_else(|| progress.failure()),
    };
    Ok((progress.into_answer(), failure))
}

/// The protocol cannot express these limits, and a step must not run without them.
fn refuse_unenforceable(request: &Request) -> Result<(), TaskError> {
    let limits = [
        ("maxTurns", Setting::MaxTurns.of(request).is_some()),
        ("projectSettings: false", request.project_settings == Some(false)),
        ("allowedTools: []", request.allows_no_tools()),
    ];
    let Some((field, _)) = limits.into_iter().find(|(_, is_set)| *is_set) else { return Ok(()) };
    let message =
        format!("an ACP agent cannot be held to `{field}`: remove it, and use `sandbox` and `budget`");
    Err(TaskError::permanent(codes::INVALID_PAYLOAD, message))
}

async fn converse<W: AsyncWrite + Unpin>(
    mut agent: Connection<'_, '_, W>,
    attempt: &Attempt<'_>,
    prompt: &str,
) -> Result<(), Failure> {
    let client = json!({ "name": "orc", "version": env!("CARGO_PKG_VERSION") });
    let hello =
        json!({ "protocolVersion": PROTOCOL_VERSION, "clientCapabilities": {}, "clientInfo": client });
    let offer = agent.call("initialize", hello).await?;
    if offer["protocolVersion"] != PROTOCOL_VERSION {
        return Err(Failure::Agent(format!("the agent does not speak version {PROTOCOL_VERSION} of ACP")));
    }
    let session = open(&mut agent, attempt, &offer).await?;
    if let Some(model) = Setting::Model.of(attempt.request) {
        let (method, parameters) = session.selection_of(&model);
        agent.call(method, parameters).await?;
    }
    let mut text = if session.replaces_earlier { attempt.prompt(false, None) } else { prompt.to_owned() };
    // Agents read a leading sign such as `/` as a command, and the prompt may come from an issue.
    if !text.starts_with(char::is_alphanumeric) {
        text.insert_str(0, "Task:\n");
    }
    agent.progress.begin(&session.id);
    let parameters = json!({ "sessionId": session.id, "prompt": [{ "type": "text", "text": text }] });
    let end = agent.call("session/prompt", parameters).await?;
    agent.progress.set_usage(&end["usage"]);
    match end["stopReason"].as_str().unwrap_or("no reason") {
        "end_turn" => Ok(()),
        reason => Err(Failure::Agent(format!("the agent stopped before the end of its work: {reason}"))),
    }
}

struct Session {
    id: String,
    /// The agent's answer to `session/new` or `session/load`.
    settings: Value,
    /// Whether an earlier session could not be loaded.
    replaces_earlier: bool,
}

impl Session {
    /// The request that selects a model. Agents without options have a method for it.
    fn selection_of(&self, model: &str) -> (&'static str, Value) {
        let mut options = self.settings["configOptions"].as_array().into_iter().flatten();
        match options.find(|option| option["category"] == "model") {
            Some(option) => (
                "session/set_config_option",
                json!({ "sessionId": self.id, "configId": option["id"], "value": model }),
            ),
            None => ("session/set_model", json!({ "sessionId": self.id, "modelId": model })),
        }
    }
}

/// Loads the session of the checkpoint, or else starts one.
async fn open<W: AsyncWrite + Unpin>(
    agent: &mut Connection<'_, '_, W>,
    attempt: &Attempt<'_>,
    offer: &Value,
) -> Result<Session, Failure> {
    let (abilities, login) = (&offer["agentCapabilities"], login_with_key(offer));
    let cwd = agent.progress.folder.to_string_lossy().into_owned();
    let servers = mcp_servers(attempt.request, abilities)?;
    let earlier = attempt.checkpoints.acp_session();
    let replaces_earlier = earlier.is_some();
    if let Some(id) = earlier {
        let mut why = "the agent cannot load sessions".to_owned();
        if abilities["loadSession"] == true {
            let parameters = json!({ "sessionId": id, "cwd": cwd, "mcpServers": servers });
            match agent.call_with_login("session/load", parameters, login).await {
                Ok(settings) => return Ok(Session { id, settings, replaces_earlier: false }),
                Err(Failure::Agent(message) | Failure::Login(message)) => why = message,
                Err(failure) => return Err(failure),
            }
        }
        attempt
            .transcript
            .record(Event::Notice { text: format!("starting a new conversation, because {why}") });
    }
    let settings =
        agent.call_with_login("session/new", json!({ "cwd": cwd, "mcpServers": servers }), login).await?;
    let id = settings["sessionId"].as_str().filter(|id| id.len() <= SESSION_ID_BYTES_MAX).map(str::to_owned);
    let id = id.ok_or_else(|| Failure::Agent("the agent's session has no valid id".to_owned()))?;
    Ok(Session { id, settings, replaces_earlier })
}

/// The agent's method that takes a key from its environment. Other methods need a person.
fn login_with_key(offer: &Value) -> Option<&str> {
    let mut methods = offer["authMethods"].as_array()?.iter().filter_map(|method| method["id"].as_str());
    methods.find(|id| id.to_ascii_lowercase().contains("key"))
}

fn mcp_servers(request: &Request, abilities: &Value) -> Result<Vec<Value>, TaskError> {
    let pairs = |map: &BTreeMap<String, String>| {
        Value::from_iter(map.iter().map(|(name, value)| json!({ "name": name, "value": value })))
    };
    let servers = request.mcp_servers.iter().map(|(name, server)| match &server.url {
        None => Ok(json!({ "name": name, "command": server.command, "args": server.args, "env": pairs(&server.env) })),
        Some(url) if abilities["mcpCapabilities"]["http"] == true => {
            Ok(json!({ "type": "http", "name": name, "url": url, "headers": pairs(&server.headers) }))
        }
        Some(_) => Err(TaskError::permanent(
            codes::INVALID_PAYLOAD,
            format!("the agent cannot call the MCP server `{name}` at a URL: give the server a `command`"),
        )),
    });
    servers.collect()
}

fn failed(message: &str) -> TaskError {
    TaskError::new(AGENT_FAILED, crate::cut::head(message, MESSAGE_BYTES_MAX))
}
