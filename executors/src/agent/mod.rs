//! The `agent` action runs a coding agent on a prompt. The agent's final answer becomes the output, either as
//! text or as JSON that matches a schema.

mod answer;
mod providers;
mod request;
mod stream;
#[cfg(test)]
mod tests;

use std::sync::Arc;
use std::time::Duration;

use futures::FutureExt;
use futures::future::BoxFuture;
use orc_client::wire::{self, Raw, codes};
use orc_client::{TaskCtx, TaskError, TaskHandler};
use serde_json::{Map, Value};

use crate::cut::Cutter;
use crate::process::{self, Folder, OutputLog, Program};
use crate::setup::StepSetup;
use answer::{Answer, OutputSchema};
use request::Request;
use stream::ResultMessage;

pub use providers::Agents;

/// How many bytes of an agent's output are kept. The limit must be large enough for the final `result`
/// message, which contains the agent's JSON-encoded answer.
const OUTPUT_BYTES_MAX: usize = 1024 * 1024;

/// Returns a handler that runs one of `agents` for every attempt. The payload is
/// `{prompt, provider?, workdir?, allowedTools?, allowDenials?, projectSettings?, maxTurns?, model?,
/// outputSchema?, env?, timeout?}`.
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
/// The task's output is `{text, agent: {costUsd, turns, usage, sessionId}}`. Values that the agent does not
/// report are omitted. With an `outputSchema`, the output is instead a JSON object, parsed from the whole
/// answer or from its last fenced `json` block. An `agent` field is added unless the object already has one.
/// A value that is not an object is returned as `{value, agent}`.
///
/// An attempt fails with `UNKNOWN_PROVIDER` if the provider is not configured, and with `AGENT_FAILED` if the
/// agent reports a failure. A non-zero exit status gives `EXIT_<n>`. An answer that does not match the schema
/// gives `INVALID_OUTPUT`. A denied tool gives `AGENT_DENIED`, unless `allowDenials` is set.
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
    Arc::new(Handler { agents: Arc::new(agents) })
}

struct Handler {
    agents: Arc<Agents>,
}

impl TaskHandler for Handler {
    fn run(&self, ctx: TaskCtx, payload: Raw) -> BoxFuture<'static, Result<Raw, TaskError>> {
        run_agent(Arc::clone(&self.agents), ctx, payload).boxed()
    }

    fn worker_labels(&self) -> Vec<(String, String)> {
        let (name, value) = crate::SETUP_LABEL;
        self.agents.labels().chain([(name.to_owned(), value.to_owned())]).collect()
    }
}

async fn run_agent(agents: Arc<Agents>, ctx: TaskCtx, payload: Raw) -> Result<Raw, TaskError> {
    let request: Request = serde_json::from_str(payload.get()).map_err(|error| {
        TaskError::permanent(
            codes::INVALID_PAYLOAD,
            format!("the payload is not a valid agent request: {error}"),
        )
    })?;
    let provider = agents.find(request.provider())?;
    let schema = request.output_schema.as_ref().map(OutputSchema::new).transpose()?;
    let folder = Folder::new()?;
    let dir = agents.workdir.enter(&ctx, request.workdir.clone(), folder.path()).await?;
    let setup = StepSetup::of(&ctx)?;
    let prepared = setup.prepare(&ctx, &dir).await?;
    let mut env = request.environment(std::env::vars_os());
    env.extend(dir.workspace.iter().map(|workspace| ("ORC_WORKSPACE".into(), workspace.path().into())));
    let cutter = Cutter::from_json(payload.get());
    let mut program = Program {
        argv: provider.argv(&request)?,
        dir: Some(dir.path.clone()),
        scrubbed: true,
        env,
        input: request.full_prompt().into_bytes(),
        timeout: request.timeout.map(Duration::from),
        output_bytes: OUTPUT_BYTES_MAX,
        output_log: OutputLog::Formatted(stream::readable),
        cutter: cutter.clone(),
    };
    program.add_access(&ctx, &folder)?;
    let finished = process::run(program, &ctx, &folder).await?;
    let result = ResultMessage::of(&finished.stdout.text());
    // The agent's own report explains a failure better than its exit status does.
    let failure = result
        .as_ref()
        .and_then(|result| result.failure(&cutter))
        .or_else(|| finished.failure())
        .or_else(|| result.as_ref()?.denial().filter(|_| !request.allow_denials));
    let answer = Answer::of(&finished, result.as_ref(), cutter);
    let output = match (failure, schema) {
        (Some(failure), _) => Err(failure),
        (None, Some(schema)) => answer.to_json_output(&schema),
        (None, None) => answer.to_text_output(),
    };
    let mut files = Map::new();
    let failure = prepared.finish(&mut files, output.as_ref().err().cloned()).await;
    let output = failure.map_or(output, Err);
    let with_files = |mut output: Value| {
        if let Value::Object(fields) = &mut output {
            fields.extend(files.clone());
        }
        output
    };
    if output.is_err()
        && (result.is_some() || !files.is_empty())
        && let Ok(left) = answer.to_text_output()
    {
        ctx.leave(&with_files(left));
    }
    let output = output.map_err(|error| answer.with_cost(error))?;
    wire::raw(&with_files(output))
        .map_err(|error| TaskError::permanent(codes::INVALID_OUTPUT, error.to_string()))
}
