//! The `agent` action runs a coding agent on a prompt. The agent's final answer becomes the output, either as
//! text or as JSON that matches a schema.

mod account;
mod acp;
mod agentapi;
mod answer;
mod ask;
mod attempt;
mod change;
mod check;
mod checkpoints;
mod claude;
mod conversation;
mod defaults;
#[cfg(any(test, feature = "fuzzing"))]
pub(crate) mod fuzzing;
mod mcp;
mod outage;
mod providers;
mod request;
mod saving;
mod session;
mod stream;
#[cfg(test)]
mod tests;
mod tools;
mod transcript;
mod turn;

use std::sync::{Arc, Mutex};

use futures::FutureExt;
use futures::future::BoxFuture;
use orc_api::abilities::{self, Ability};
use orc_client::wire::{self, Raw, codes};
use orc_client::{TaskCtx, TaskError, TaskHandler};
use orc_internal::transcript::Event;
use serde_json::{Map, Value};
use tokio::time::Instant;

use crate::exports::Exports;
use crate::masks::{self, Masks};
use crate::place::{Place, no_folder};
use crate::process::Folder;
use crate::proxy::Models;
use crate::setup::{Prepared, StepSetup};
use crate::workdir::AttemptDir;
use account::{Account, BUDGET_UNSUPPORTED};
use answer::{Answer, OutputSchema};
use attempt::{Attempt, Environment, Notes, Outcome};
use checkpoints::{Checkpoints, Memory, Wanted};
use providers::Protocol;
use request::Request;
use transcript::Transcript;

pub use agentapi::InvalidAgentApiUrl;
pub use providers::Agents;

/// Returns a handler that runs one of `agents` for every attempt. The payload is
/// `{prompt, provider?, workdir?, allowedTools?, allowDenials?, projectSettings?, maxTurns?, model?,
/// outputSchema?, env?, timeout?, session?, check?, ask?, change?, idleTimeout?, mcpServers?}`.
///
/// The agent reads the prompt from its standard input. Its working directory is a temporary folder unless
/// `workdir` is set. The agent gets the same environment as a `run` script. It also inherits the worker's
/// proxy settings and all variables that begin with `ANTHROPIC_`, `CLAUDE_` or `OPENAI_`. If the worker
/// selects a cloud provider for Claude Code, that provider's variables are inherited too. The payload's
/// fields are also passed in the environment variables `ORC_AGENT_PROMPT`, `ORC_AGENT_MODEL`,
/// `ORC_AGENT_MAX_TURNS`, `ORC_AGENT_ALLOWED_TOOLS` (separated by commas) and `ORC_AGENT_OUTPUT_SCHEMA`. A
/// variable is omitted if its value is missing or longer than 64 KiB.
///
/// Standard output and standard error both go to the attempt's log. If the agent prints `stream-json`, the
/// log shows the agent's messages and tool calls. The answer is then the `result` field of the last `result`
/// message. For any other format, the answer is the whole standard output.
///
/// The task's output is `{text, agent: {costUsd, totalCostUsd, turns, usage, sessionId}}`. Values that the
/// agent does not report are omitted. With an `outputSchema`, the output is instead a JSON object, parsed from
/// the whole answer or from its last fenced `json` block. An `agent` field is added unless the object already
/// has one. A value that is not an object is returned as `{value, agent}`.
///
/// An attempt fails with `UNKNOWN_PROVIDER` if the provider is not configured, and with `AGENT_FAILED` if the
/// agent reports a failure. A non-zero exit status gives `EXIT_<n>`. An answer that does not match the schema
/// gives `INVALID_OUTPUT`. A denied tool gives `AGENT_DENIED`, unless `allowDenials` is set.
///
/// The built-in provider `claude-code` keeps to the budgets of a workflow, and fails with `BUDGET_EXCEEDED`
/// when one is used up. It also continues the session of a lost attempt. With any other provider, a step that
/// has a budget but no sandbox fails with `BUDGET_UNSUPPORTED`.
///
/// ```no_run
/// # fn example(orc: orc_client::Client) {
/// let codex = ["sh", "-c", "codex exec --model \"$ORC_AGENT_MODEL\" -"].map(str::to_owned);
/// let agents = orc_executors::Agents::default().with("codex", codex.to_vec());
/// let worker = orc_client::Worker::new(orc).handler("agent", orc_executors::agent_handler(agents));
/// # }
/// ```
#[must_use]
pub fn agent_handler(agents: Agents) -> Arc<dyn TaskHandler> {
    agents.workdir.has_agents.store(true, std::sync::atomic::Ordering::Relaxed);
    crate::faults::guarded(&agents.workdir.clone(), Handler { agents: Arc::new(agents) })
}

struct Handler {
    agents: Arc<Agents>,
}

impl TaskHandler for Handler {
    fn run(&self, ctx: TaskCtx, payload: Raw) -> BoxFuture<'static, Result<Raw, TaskError>> {
        run_agent(Arc::clone(&self.agents), ctx, payload).boxed()
    }

    fn worker_labels(&self) -> Vec<(String, String)> {
        let fixed = [
            abilities::SETUP,
            abilities::MASKS,
            abilities::CACHE,
            abilities::CHECKOUT,
            abilities::MERGE,
            abilities::REVIEW,
            abilities::BUDGET,
            abilities::AGENT,
            abilities::ONTO,
            abilities::SERVICES,
        ]
        .map(Ability::pair);
        self.agents.labels().chain(fixed).collect()
    }
}

async fn run_agent(agents: Arc<Agents>, ctx: TaskCtx, payload: Raw) -> Result<Raw, TaskError> {
    let request = read_request(&payload)?;
    mcp::refuse_variables(&request.mcp_servers)?;
    let setup = agents.workdir.setup_of(&ctx)?;
    let account = Account::open(&ctx, request.budget.is_some()).await?;
    check_support(&agents, &request, &setup, &account)?;
    if let Some(server) = agents.servers.get(request.provider()) {
        return agentapi::run(Arc::clone(server), ctx, payload).await;
    }
    let output = ctx.alive_while(Box::pin(run_program(&agents, &ctx, request, setup, &account))).await?;
    wire::raw(&output).map_err(|error| TaskError::permanent(codes::INVALID_OUTPUT, error.to_string()))
}

/// Refuses a step whose provider would ignore a part of it.
fn check_support(
    agents: &Agents,
    request: &Request,
    setup: &StepSetup,
    account: &Account,
) -> Result<(), TaskError> {
    let (name, is_sandboxed) = (request.provider(), setup.sandbox.is_some());
    let is_server = agents.servers.contains_key(name);
    let protocol = if is_server { Protocol::Plain } else { agents.find(name)?.protocol };
    let (code, why) = if is_server && is_sandboxed {
        (codes::INVALID_PAYLOAD, "is a server, which no sandbox can confine: set `sandbox: false`")
    } else if protocol == Protocol::Acp && setup.confined {
        (codes::INVALID_PAYLOAD, "would load the settings of the pull request: review with a plain command")
    } else if is_server && !setup.tools.is_empty() {
        (codes::INVALID_PAYLOAD, "is a server, which has its own programs: set `tools: false`")
    } else if is_server && account.left_usd().is_some() {
        (BUDGET_UNSUPPORTED, "does not tell its cost, but the step has a budget: remove the budget")
    } else if account.left_usd().is_some() && protocol != Protocol::ClaudeCode && !is_sandboxed {
        (
            BUDGET_UNSUPPORTED,
            "does not tell its cost while it works: remove the step's budget, give it a `sandbox`",
        )
    } else if protocol == Protocol::Plain && (request.ask.is_some() || request.session.is_some()) {
        (codes::INVALID_PAYLOAD, "cannot continue a conversation: remove `ask` and `session`")
    } else {
        return Ok(());
    };
    Err(TaskError::permanent(
        code,
        format!("the provider {name} {why}, or use the built-in provider claude-code"),
    ))
}

/// Prepares the folder and the conversation of an agent that is a program, and runs it.
async fn run_program(
    agents: &Agents,
    ctx: &TaskCtx,
    mut request: Request,
    mut setup: StepSetup,
    account: &Account,
) -> Result<Value, TaskError> {
    let (provider, workdir) = (agents.find(request.provider())?, &agents.workdir);
    let schema = request.output_schema.as_ref().map(OutputSchema::new).transpose()?;
    let folder = Folder::new()?;
    let work = folder.path().join("work");
    std::fs::create_dir(&work).map_err(no_folder)?;
    let dir = Box::pin(workdir.enter(ctx, request.workdir.clone(), &work)).await?;
    crate::reserve::add_folders(folder.path(), &dir);
    let path_front = apply_exports(ctx, &dir, &setup, &mut request)?;
    let _tools = Box::pin(crate::toolchains::install(ctx, workdir, &mut setup, &dir)).await?;
    crate::toolchains::add_variables(&setup.toolchains, &mut request.env);
    let credentials = request.apply_worker(workdir, setup.confined);
    let _temp = crate::job::add_variables(workdir, &setup, &dir, &mut request.env)?;
    setup.has_own_home = provider.protocol == Protocol::Acp;
    request.is_sandboxed = setup.sandbox.is_some();

    let (session, prompt) = (request.session.clone().map(crate::text), request.full_prompt());
    let is_confined = request.is_sandboxed;
    let is_stored = request.needs_checkpoints()
        || is_confined
        || provider.protocol == Protocol::Acp
        || account.asks()
        || crate::checkpoint::is_recorded(ctx);
    let wanted =
        Wanted { session: session.as_deref(), provider: request.provider(), prompt: &prompt, is_stored };
    let mut checkpoints = Box::pin(Checkpoints::open(ctx, workdir, &dir, &mut setup, wanted)).await?;
    setup.pin_image(ctx, workdir, &folder).await?;
    let prepared = setup.prepare(ctx, &dir, setup.home(&dir, folder.path(), &mut request.env)).await?;
    let place = Place { ctx, workdir, setup: &setup, dir: &dir, folder: &folder, path_front: &path_front };
    let environment = environment(place, &request, provider.protocol, credentials, account)?;
    let memory = match provider.protocol {
        Protocol::ClaudeCode => {
            Memory::Claude { env: &environment.variables, is_confined, lost: account.lost_attempts() }
        }
        Protocol::Acp => Memory::Home,
        Protocol::Plain => Memory::None,
    };
    Box::pin(checkpoints.begin(&folder, memory)).await?;
    let attempt = Attempt {
        ctx,
        request: &request,
        provider,
        place,
        account,
        checkpoints: &checkpoints,
        transcript: Transcript::new(ctx, &environment.credentials),
        environment,
        notes: Arc::new(Mutex::new(Notes::of(&checkpoints))),
        is_waiting: false.into(),
        saving: ().into(),
        begun_at: Instant::now(),
    };
    let mut outcome = Outcome::default();
    let ended = Box::pin(work_masked(&attempt, schema.as_ref(), &mut outcome)).await;
    let ended = Box::pin(save_progress(attempt, ended, &mut outcome)).await;
    checkpoints.end().await;
    conclude(ctx, ended, outcome, schema, &prepared).await
}

/// Adds the variables that earlier steps have exported, and returns the text to put in front of `PATH`.
fn apply_exports(
    ctx: &TaskCtx,
    dir: &AttemptDir,
    setup: &StepSetup,
    request: &mut Request,
) -> Result<String, TaskError> {
    let Some(exports) = Exports::of(ctx, dir, setup) else { return Ok(String::new()) };
    let mut env = request.env.clone();
    let path_front = exports.apply(ctx, &mut env)?;
    // With a key that a script has exported, the conversation would leave the sandbox for another account.
    env.retain(|name, _| setup.sandbox.is_none() || !request::is_of_model(name));
    request.env.extend(env);
    Ok(path_front)
}

fn environment(
    place: Place<'_>,
    request: &Request,
    protocol: Protocol,
    mut credentials: Vec<(String, String)>,
    account: &Account,
) -> Result<Environment, TaskError> {
    let mut variables = request.environment(std::env::vars_os());
    if protocol == Protocol::Acp {
        variables.splice(..0, std::env::vars_os().filter(|(name, _)| request::is_of_gemini(name)));
        variables.push(("HOME".into(), place.seen(&place.home()).into()));
    }
    credentials.extend(crate::credentials::among(std::env::vars_os().filter(|own| variables.contains(own))));
    let take = |_| Models::take(&place.workdir.isolation.network, &mut variables, Arc::new(account.clone()));
    let models = place.setup.sandbox.as_ref().map(take).transpose()?;
    Ok(Environment { variables, credentials, models })
}

/// Lets the agent work, and hides masked values in its answer and its error.
async fn work_masked(
    attempt: &Attempt<'_>,
    schema: Option<&OutputSchema>,
    outcome: &mut Outcome,
) -> Result<(), TaskError> {
    let redaction = &attempt.transcript.redaction;
    // This also reads the masks of the workspace, before the transcript gets the prompt.
    Masks::of(attempt.ctx, attempt.place.dir).check(None)?;
    outcome.answer = Answer::default().hiding(redaction);
    let mut ended = crate::reserve::unless_stopped(Box::pin(attempt.work(schema, outcome))).await;
    if let Some(error) = ended.as_mut().err().filter(|error| error.code != masks::REFUSED) {
        error.message = redaction.without_masks(std::mem::take(&mut error.message));
    }
    ended
}

/// Stores the cost, the transcript and the last checkpoint, however the work has ended.
async fn save_progress(
    attempt: Attempt<'_>,
    ended: Result<(), TaskError>,
    outcome: &mut Outcome,
) -> Result<(), TaskError> {
    // A stopped attempt may be dropped during the uploads.
    outcome.answer.set_costs(attempt.account);
    leave(attempt.ctx, &outcome.answer, &outcome.fields);
    let is_parked = ended.as_ref().is_err_and(TaskError::is_parked);
    if let Err(error) = &ended {
        let line = attempt.transcript.add(None, Event::Notice { text: error.message.clone() });
        if is_parked {
            attempt.ctx.log(line);
        }
    }
    let ((), saved) = tokio::join!(attempt.account.close(), attempt.save_last(&ended));
    outcome.answer.set_costs(attempt.account);
    if is_parked { saved.and(ended) } else { ended }
}

/// Builds the output, and stores the agent's files. A failed attempt leaves its text and its cost.
async fn conclude(
    ctx: &TaskCtx,
    ended: Result<(), TaskError>,
    outcome: Outcome,
    schema: Option<OutputSchema>,
    prepared: &Prepared<'_>,
) -> Result<Value, TaskError> {
    let Outcome { answer, mut fields } = outcome;
    let output = match (ended, schema) {
        (Err(error), _) if error.is_parked() || error.code == outage::MODEL_BUSY => return Err(error),
        (Err(error), _) => Err(error),
        (Ok(()), Some(schema)) => answer.to_json_output(&schema),
        (Ok(()), None) => answer.to_text_output(),
    };
    let keep = |fields: &Map<String, Value>| leave(ctx, &answer, fields);
    let failure = prepared.finish(&mut fields, output.as_ref().err().cloned(), &keep).await;
    let output = failure.map_or(output, Err).inspect_err(|_| keep(&fields));
    Ok(with_files(output.map_err(|error| answer.with_cost(error))?, &fields))
}

fn leave(ctx: &TaskCtx, answer: &Answer, fields: &Map<String, Value>) {
    if let Ok(left) = answer.to_text_output() {
        ctx.leave(&with_files(left, fields));
    }
}

fn with_files(mut output: Value, files: &Map<String, Value>) -> Value {
    if let Value::Object(fields) = &mut output {
        fields.extend(files.clone());
    }
    output
}

fn read_request(payload: &Raw) -> Result<Request, TaskError> {
    serde_json::from_str(payload.get()).map_err(|error| {
        TaskError::permanent(
            codes::INVALID_PAYLOAD,
            format!("the payload is not a valid agent request: {error}"),
        )
    })
}
