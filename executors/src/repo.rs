//! The actions `repo.*`. A node calls the repository's host, so the worker has no token. The worker builds the
//! commits of a pull request, and waits through outages. See decisions 079 and 101.

use std::collections::BTreeMap;
use std::time::{Duration, Instant};

use base64::{Engine, engine::general_purpose::STANDARD};
use orc_api::repo_actions::{
    COMMENT, GET_ISSUE, HOST_UNAVAILABLE, LAND, MERGE, MERGE_REFUSED, PLAN, PULL_REQUEST, REVIEW, RepoAction,
};
use orc_api::{Change, ErrorBody, LogStream, abilities::REPO_ONTO, codes};
use orc_client::{Client, TaskCtx, TaskError, Worker};
use orc_internal::{commit_order::CommitOrder, skip_marks::disarm};
use serde::Deserialize;
use serde_json::{Value, json};

use crate::change::upload;
use crate::checkout::commit::{self, Built};
use crate::setup::transfer_failed;
use crate::store_outage::{Work, wait_out};

/// The name of a landing's output and artifact.
const LOGS: &str = "logs";
const PICTURES: &str = "pictures";
const OUTAGE_MAX: Duration = Duration::from_secs(300);
/// A host refuses a merge while it examines a new commit.
const EXAMINATION_MAX: Duration = Duration::from_secs(60);
const PAUSE_MIN: Duration = Duration::from_secs(1);
/// How many commits one attempt of a landing builds.
const ORDERS_MAX: usize = 4;

pub(crate) fn register(worker: Worker) -> Worker {
    let worker = worker.label(REPO_ONTO.label, REPO_ONTO.value);
    [PULL_REQUEST, LAND, PLAN, MERGE, COMMENT, REVIEW, GET_ISSUE]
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
        let order = CommitOrder {
            parents: Vec::from_iter(payload["change"]["base"].as_str().map(str::to_owned)),
            is_merge: false,
            author: ctx.alive_while(Box::pin(author(&ctx, client, &request))).await?,
            seconds: ctx.setup().and_then(|setup| setup.requested_at).unwrap_or_default().0 / 1000,
            message: disarm(payload["title"].as_str().unwrap_or_default()),
            ..CommitOrder::default()
        };
        request = ctx.alive_while(Box::pin(fulfil(&ctx, client, &payload, &order))).await?;
    }
    let output = if [LAND, PLAN].contains(&ctx.action()) {
        ctx.alive_while(Box::pin(land(&ctx, client, &payload, request))).await?
    } else {
        ctx.alive_while(Box::pin(perform(&ctx, client, &request))).await?
    };
    debug_assert!(orc_internal::actions::lists_output(ctx.action(), &output), "{output}");
    // A cancelled attempt reports the output that it has left, and not its result.
    ctx.leave(&output);
    match (ctx.action(), output["commit"].as_str(), output["url"].as_str()) {
        (MERGE | LAND, Some(sha), _) => ctx.log(format!("Merged #{} as {sha:.12}", output["number"])),
        (PULL_REQUEST, Some(sha), Some(url)) => ctx.log(format!("Pushed {sha:.12} to {url}")),
        _ => {}
    }
    Ok(output)
}

async fn author(ctx: &TaskCtx, client: &Client, request: &RepoAction) -> Result<Option<String>, TaskError> {
    let output = match perform(ctx, client, request).await {
        // An older node refuses a call without a commit. Any other mistake appears again in the next call.
        Err(error) if error.code == codes::INVALID_PAYLOAD => Value::Null,
        answer => answer?,
    };
    Ok(output["author"].as_str().map(str::to_owned))
}

/// The node answers with the output of the step, or with the order of a commit.
async fn land(
    ctx: &TaskCtx,
    client: &Client,
    payload: &Value,
    mut request: RepoAction,
) -> Result<Value, TaskError> {
    for _ in 0..ORDERS_MAX {
        let output = match perform(ctx, client, &request).await {
            // A landing or a plan may last for days, so an outage must not end it.
            Err(error) if error.code == HOST_UNAVAILABLE => return Err(paused(ctx, error.message)),
            answer => answer?,
        };
        let Some(order) = output.get(CommitOrder::OUTPUT) else { return Ok(output) };
        let order = CommitOrder::deserialize(order).map_err(|error| {
            invalid(&format!("the node's order is not valid ({error}): upgrade the worker"))
        })?;
        request = Box::pin(fulfil(ctx, client, payload, &order)).await?;
    }
    let message = "the branches have moved while the commit was built";
    log_wait(ctx, message);
    Err(paused(ctx, message.to_owned()))
}

/// Builds a commit, and returns the request that delivers it.
async fn fulfil(
    ctx: &TaskCtx,
    client: &Client,
    payload: &Value,
    order: &CommitOrder,
) -> Result<RepoAction, TaskError> {
    let built = tokio::select! {
        built = Box::pin(build(ctx, client, payload, order)) => built?,
        () = ctx.cancelled() => return Err(TaskError::cancelled("the attempt was stopped")),
    };
    let mut request = RepoAction::default();
    request.token = ctx.token();
    // An older node refuses this field.
    if ctx.action() == LAND {
        request.parents = order.inputs();
    }
    match built {
        Built::Commit { pack, .. } if pack.len() > RepoAction::PACK_BYTES_MAX => return Err(too_large()),
        Built::Commit { sha, pack } => {
            (request.commit, request.pack) = (Some(sha), Some(STANDARD.encode(pack)))
        }
        Built::Conflicts(paths) => request.conflicts = paths,
    }
    Ok(request)
}

async fn build(
    ctx: &TaskCtx,
    client: &Client,
    payload: &Value,
    order: &CommitOrder,
) -> Result<Built, TaskError> {
    if order.is_merge {
        return commit::merge(ctx, order).await;
    }
    let change = Change::deserialize(&payload["change"]).map_err(|error| {
        invalid(&format!("`change` must be the output `change` of an agent step: {error}"))
    })?;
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
    // A later round of a landing may take all edits back.
    if patch.is_empty() && ctx.action() == PULL_REQUEST {
        let message =
            "the agent has changed no file: read its answer, or skip this step if `change.files` is empty";
        return Err(TaskError::permanent("EMPTY_CHANGE", message));
    }
    commit::build(ctx, &change, patch, order).await
}

/// A stopped attempt finishes its call, so that its output has the result on the host.
async fn perform(ctx: &TaskCtx, client: &Client, request: &RepoAction) -> Result<Value, TaskError> {
    let (began, mut is_in_doubt, mut last_message) = (Instant::now(), false, None);
    if ctx.action() == MERGE {
        ctx.leave(&json!({"merged": null}));
    }
    loop {
        let is_last = ctx.is_cancelled();
        let answer = client.artifacts().act_on_repository(ctx.task_id(), request).await;
        let is_repeated = answer.as_ref().is_ok_and(|result| result.is_repeated);
        let (output, error) = match answer {
            Ok(mut result) if !result.pictures.is_empty() => {
                result.output[PICTURES] = Box::pin(store_pictures(ctx, &result.pictures)).await?;
                (result.output, result.error)
            }
            Ok(result) if result.logs.is_empty() => (result.output, result.error),
            Ok(mut result) => {
                result.output[LOGS] = Box::pin(store_logs(ctx, &result.logs)).await;
                (result.output, result.error)
            }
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
        let is_logged = last_message.replace(message.clone()).map_or(is_repeated, |last| last == message);
        if !is_logged && !is_last && !patience.is_zero() {
            log_wait(ctx, &message);
        }
        let is_pending = code == MERGE_REFUSED && retryable == Some(true);
        // The host may still be working on a call whose answer was lost.
        is_in_doubt |= output.is_null();
        if is_last || (is_pending && !is_in_doubt) || began.elapsed() >= patience {
            if !is_in_doubt || output["merged"] == true {
                ctx.leave(&output);
            }
            if is_pending {
                return Err(paused(ctx, message));
            }
            return Err(TaskError { retryable: !patience.is_zero(), ..TaskError::new(code, message) });
        }
        tokio::select! {
            () = tokio::time::sleep(PAUSE_MIN.max(began.elapsed() / 5)) => {}
            () = ctx.cancelled() => {}
        }
    }
}

/// Returns the reference of the artifact. The feedback has excerpts, so a round is worth its price without the files.
async fn store_logs(ctx: &TaskCtx, logs: &BTreeMap<String, String>) -> Value {
    let files: Vec<(&str, &[u8])> =
        logs.iter().map(|(path, text)| (path.as_str(), text.as_bytes())).collect();
    match upload(ctx, LOGS, &files).await {
        Ok(reference) => json!(reference),
        Err(error) => {
            ctx.log_to(
                &LogStream::System,
                format!("Warning: the logs of the checks are not stored: {}", error.message),
            );
            Value::Null
        }
    }
}

/// Returns the reference of the artifact.
async fn store_pictures(ctx: &TaskCtx, encoded: &BTreeMap<String, String>) -> Result<Value, TaskError> {
    let decoded: Result<Vec<Vec<u8>>, _> = encoded.values().map(|text| STANDARD.decode(text)).collect();
    let decoded =
        decoded.map_err(|error| invalid(&format!("the node has sent a damaged picture: {error}")))?;
    let files: Vec<(&str, &[u8])> =
        encoded.keys().map(String::as_str).zip(decoded.iter().map(Vec::as_slice)).collect();
    Ok(json!(upload(ctx, PICTURES, &files).await?))
}

fn log_wait(ctx: &TaskCtx, message: &str) {
    ctx.log_to(&LogStream::System, format!("Waiting for the host: {message}"));
}

/// The rules free the slot, and assign the task again without counting this attempt.
fn paused(ctx: &TaskCtx, message: String) -> TaskError {
    ctx.end_without_verdict(orc_api::Ending::wait(orc_api::WaitFor::Wake));
    TaskError::new(MERGE_REFUSED, message).retry_after(PAUSE_MIN)
}

fn too_large() -> TaskError {
    let limit = RepoAction::PACK_BYTES_MAX >> 20;
    TaskError::permanent(
        "CHANGE_TOO_LARGE",
        format!("the commit has more than {limit} MiB: leave out large files"),
    )
}

fn invalid(message: &str) -> TaskError {
    TaskError::permanent(codes::INVALID_PAYLOAD, message)
}
