//! The actions `repo.*`. A node calls the repository's host, so the worker has no token. The worker builds the
//! commit of a pull request, and waits through outages. See decision 079.

use std::time::{Duration, Instant};

use base64::{Engine, engine::general_purpose::STANDARD};
use orc_api::repo_actions::{
    COMMENT, GET_ISSUE, HOST_UNAVAILABLE, MERGE, MERGE_REFUSED, PULL_REQUEST, RepoAction,
};
use orc_api::{Change, ErrorBody, LogStream, codes};
use orc_client::{Client, TaskCtx, TaskError, Worker};
use serde::Deserialize;
use serde_json::{Value, json};

use crate::checkout::commit;
use crate::setup::transfer_failed;
use crate::store_outage::{Work, wait_out};

const OUTAGE_MAX: Duration = Duration::from_secs(300);
/// A host refuses a merge while it examines a new commit.
const EXAMINATION_MAX: Duration = Duration::from_secs(60);
const PAUSE_MIN: Duration = Duration::from_secs(1);
const AUTHOR_DEFAULT: &str = "orc <orc@noreply.invalid>";

pub(crate) fn register(worker: Worker) -> Worker {
    [PULL_REQUEST, MERGE, COMMENT, GET_ISSUE]
        .into_iter()
        .fold(worker, |worker, name| worker.task_fn(name, handle))
}

async fn handle(ctx: TaskCtx, payload: Value) -> Result<Value, TaskError> {
    let client = ctx.client().ok_or_else(|| invalid("the attempt has no cluster"))?;
    if ctx.secrets().is_some() {
        return Err(invalid("this action would publish the secret in its `with`: remove it"));
    }
    let mut request = RepoAction::default();
    request.token = ctx.token();
    if ctx.action() == PULL_REQUEST {
        let author = ctx.alive_while(Box::pin(author(&ctx, client, &request))).await?;
        let (sha, pack) = tokio::select! {
            built = ctx.alive_while(Box::pin(build(&ctx, client, &payload, &author))) => built?,
            () = ctx.cancelled() => return Err(TaskError::cancelled("the attempt was stopped")),
        };
        (request.commit, request.pack) = (Some(sha), Some(STANDARD.encode(pack)));
    }
    let output = ctx.alive_while(Box::pin(perform(&ctx, client, &request))).await?;
    // A cancelled attempt reports the output that it has left, and not its result.
    ctx.leave(&output);
    match (ctx.action(), output["commit"].as_str(), output["url"].as_str()) {
        (MERGE, Some(sha), _) => ctx.log(format!("Merged #{} as {sha:.12}", output["number"])),
        (PULL_REQUEST, Some(sha), Some(url)) => ctx.log(format!("Pushed {sha:.12} to {url}")),
        _ => {}
    }
    Ok(output)
}

async fn author(ctx: &TaskCtx, client: &Client, request: &RepoAction) -> Result<String, TaskError> {
    let output = match perform(ctx, client, request).await {
        // An older node refuses a call without a commit. Any other mistake appears again in the next call.
        Err(error) if error.code == codes::INVALID_PAYLOAD => Value::Null,
        answer => answer?,
    };
    Ok(output["author"].as_str().unwrap_or(AUTHOR_DEFAULT).to_owned())
}

async fn build(
    ctx: &TaskCtx,
    client: &Client,
    payload: &Value,
    author: &str,
) -> Result<(String, Vec<u8>), TaskError> {
    let change = Change::deserialize(&payload["change"]).map_err(|error| {
        invalid(&format!("`change` must be the output `change` of an agent step: {error}"))
    })?;
    let too_large = || {
        let limit = RepoAction::PACK_BYTES_MAX >> 20;
        TaskError::permanent(
            "CHANGE_TOO_LARGE",
            format!("the commit has more than {limit} MiB: leave out large files"),
        )
    };
    if change.patch.bytes > 2 * Change::PATCH_BYTES_MAX {
        return Err(too_large());
    }
    let download = || async {
        let mut archive = Vec::new();
        let written = client.artifacts().download(&change.patch).write_to(&mut archive).await;
        written.map(|_| archive).map_err(transfer_failed)
    };
    let archive = wait_out(ctx, Work::Pending, download).await?;
    let patch = Change::patch_in(&archive).ok_or_else(|| commit::mismatch("the artifact holds no patch"))?;
    if patch.is_empty() {
        let message =
            "the agent has changed no file: read its answer, or skip this step if `change.files` is empty";
        return Err(TaskError::permanent("EMPTY_CHANGE", message));
    }
    let (sha, pack) =
        commit::build(ctx, &change, patch, author, payload["title"].as_str().unwrap_or_default()).await?;
    if pack.len() > RepoAction::PACK_BYTES_MAX { Err(too_large()) } else { Ok((sha, pack)) }
}

/// A stopped attempt finishes its call, so that its output has the result on the host.
async fn perform(ctx: &TaskCtx, client: &Client, request: &RepoAction) -> Result<Value, TaskError> {
    let (began, mut is_in_doubt) = (Instant::now(), false);
    if ctx.action() == MERGE {
        ctx.leave(&json!({"merged": null}));
    }
    loop {
        let is_last = ctx.is_cancelled();
        let (output, error) = match client.artifacts().act_on_repository(ctx.task_id(), request).await {
            Ok(result) => (result.output, result.error),
            Err(error) if error.is_retryable() => {
                (Value::Null, Some(ErrorBody::new(HOST_UNAVAILABLE, error.to_string())))
            }
            Err(error) => return Err(transfer_failed(error)),
        };
        let Some(ErrorBody { code, message, retryable }) = error else { return Ok(output) };
        let patience = match code.as_str() {
            HOST_UNAVAILABLE => OUTAGE_MAX,
            MERGE_REFUSED => EXAMINATION_MAX,
            _ => Duration::ZERO,
        };
        let is_pending = code == MERGE_REFUSED && retryable == Some(true);
        // The host may still be working on a call whose answer was lost.
        is_in_doubt |= output.is_null();
        if is_last || (is_pending && !is_in_doubt) || began.elapsed() >= patience {
            if !is_in_doubt || output["merged"] == true {
                ctx.leave(&output);
            }
            if is_pending {
                // The rules free the slot, and assign the task again without counting this attempt.
                ctx.log_to(&LogStream::System, format!("Waiting for the host: {message}"));
                return Err(TaskError::new(code, message).retry_after(PAUSE_MIN));
            }
            return Err(TaskError { retryable: !patience.is_zero(), ..TaskError::new(code, message) });
        }
        ctx.log_to(&LogStream::System, format!("Waiting for the host: {message}"));
        tokio::select! {
            () = tokio::time::sleep(PAUSE_MIN.max(began.elapsed() / 5)) => {}
            () = ctx.cancelled() => {}
        }
    }
}

fn invalid(message: &str) -> TaskError {
    TaskError::permanent(codes::INVALID_PAYLOAD, message)
}
