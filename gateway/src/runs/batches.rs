//! `/batches`: applies one action to every run that matches a filter.

use std::{collections::BTreeSet, sync::Arc};

use orc_api::{BatchAction, BatchFilter, BatchReport, BatchStarted, Page, Reason, codes};
use orc_domain::{Listed, Run, RunId};
use orc_raft::store::{Order, Query};
use serde::Deserialize;
use warp::http::{StatusCode, header};

use crate::{
    Gateway,
    http::{
        call::Call,
        problem::Refusal,
        reply::{Answered, Reply},
        search::Parameters,
    },
    runs::{
        batch_work::{Batch, BatchRequest},
        checked_reason,
    },
};
use orc_workflow::definition::suggest::did_you_mean;

/// The maximum number of runs in one batch.
const MATCHED_MAX: usize = 100_000;
const PAGE: usize = 500;

/// Like [`orc_api::StartBatch`], whose filter lacks `startedBy`.
#[derive(Deserialize)]
#[serde(deny_unknown_fields, rename_all = "camelCase")]
struct StartBatch {
    action: BatchAction,
    filter: BatchFilter,
    #[serde(default)]
    dry_run: bool,
    reason: Option<String>,
}

/// `POST /batches`
pub async fn start(gateway: Arc<Gateway>, call: Call) -> Answered {
    let body: StartBatch = call.json()?;
    let query = query(&gateway, &body)?;
    let reason = checked_reason(body.reason.as_deref())?;
    let idempotency = call.idempotency()?;
    if let Some(known) =
        idempotency.and_then(|idempotency| gateway.batches.started_by(&call.caller, &idempotency))
    {
        let known = known?;
        return accepted(&known, known.more).map(|reply| reply.replayed(true));
    }
    gateway.await_consistency(&call).await?;
    let (runs, more) = gateway.matching(query).await?;
    let matched = u64::try_from(runs.len()).unwrap_or(u64::MAX);
    if body.dry_run {
        return Ok(Reply::json(&BatchStarted { id: None, matched, more }));
    }
    gateway.note(&call, "batch.start", &format!("{} {matched} runs", body.action)).await?;
    let wanted = BatchRequest {
        caller: call.caller,
        action: body.action,
        filter: body.filter,
        reason,
        idempotency,
        more,
    };
    let batch = gateway.clone().start_batch(wanted, runs)?;
    accepted(&batch, more)
}

fn accepted(batch: &Batch, more: bool) -> Answered {
    let view = batch.report().batch;
    let started = BatchStarted { id: Some(view.id.clone()), matched: view.matched, more };
    let location = orc_api::paths::fill(orc_api::paths::BATCH, &view.id);
    Ok(Reply::json(&started).status(StatusCode::ACCEPTED).header(header::LOCATION, &location))
}

/// `GET /batches`: the batches of this node, newest first.
pub async fn list(gateway: Arc<Gateway>, _: Call) -> Answered {
    let items: Vec<BatchReport> = gateway.batches.all().iter().map(|batch| batch.report()).collect();
    let total = Some(u64::try_from(items.len()).unwrap_or(u64::MAX));
    Ok(Reply::json(&Page { items, next_cursor: None, total, total_is_exact: Some(true) }))
}

/// `GET /batches/{id}`
pub async fn get(gateway: Arc<Gateway>, call: Call) -> Answered {
    Ok(Reply::json(&gateway.batch_of(&call.param("id")?)?.report()))
}

/// `POST /batches/{id}/cancel`: runs that were already changed stay changed.
pub async fn cancel(gateway: Arc<Gateway>, call: Call) -> Answered {
    let _: Reason = call.json_or_default()?;
    let batch = gateway.batch_of(&call.param("id")?)?;
    gateway.note(&call, "batch.cancel", &batch.report().batch.id).await?;
    batch.stop();
    Ok(Reply::json(&batch.report()))
}

/// The run statuses in which an action is possible.
fn statuses_of(action: &BatchAction) -> Result<BTreeSet<u8>, Refusal> {
    let all = || (0..=u8::MAX).take(Run::STATUSES.len());
    let named = |words: &'static [&'static str]| {
        all().filter(|status| words.contains(&Run::STATUSES[usize::from(*status)])).collect()
    };
    Ok(match action {
        BatchAction::Cancel | BatchAction::Terminate => {
            all().filter(|status| !Run::is_ended(*status)).collect()
        }
        BatchAction::Pause => named(&["running", "waiting"]),
        BatchAction::Resume => named(&["paused"]),
        BatchAction::Retry => named(&["failed", "cancelled", "timed_out"]),
        BatchAction::Delete => all().filter(|status| Run::is_ended(*status)).collect(),
        BatchAction::Unknown(other) => {
            let known = ["cancel", "terminate", "pause", "resume", "retry", "delete"];
            let meant = did_you_mean(other, known);
            return Err(Refusal::invalid("/action", format!("there is no action `{other}`{meant}"))
                .hint(format!("there are {}", known.join(", "))));
        }
    })
}

fn query(gateway: &Gateway, body: &StartBatch) -> Result<Query<RunId, Run>, Refusal> {
    let possible = statuses_of(&body.action)?;
    let parameters = Parameters::from(&body.filter);
    if parameters.is_everything() {
        return Err(Refusal::invalid("/filter", "an empty filter would mean every run")
            .hint("name at least one of status, workflow, label, since, until, q, startedBy, trigger"));
    }
    let mut query = parameters.runs(gateway.cluster.now())?;
    query.statuses = match query.statuses.is_empty() {
        true => possible,
        false => query.statuses.intersection(&possible).copied().collect(),
    };
    Ok(query)
}

impl Gateway {
    /// Returns the runs that match a query, oldest first. The flag is true if the list was cut off at the
    /// size limit of a batch.
    async fn matching(&self, query: Query<RunId, Run>) -> Result<(Vec<RunId>, bool), Refusal> {
        let mut runs = Vec::new();
        if query.statuses.is_empty() {
            return Ok((runs, false));
        }
        let mut page = Query { order: Order::Oldest, limit: PAGE, is_plain: false, ..query };
        loop {
            let (found, _) = self.cluster.list_runs(page.clone()).await?;
            runs.extend(found.rows.iter().map(|run| run.id));
            match found.next {
                None => return Ok((runs, false)),
                Some(_) if runs.len() >= MATCHED_MAX => return Ok((runs, true)),
                next => page.after = next,
            }
        }
    }

    fn batch_of(&self, id: &str) -> Result<Arc<Batch>, Refusal> {
        self.batches.get(id).ok_or_else(|| {
            let refusal = Refusal::new(codes::NOT_FOUND, format!("this node knows no batch {id}"));
            let own = self.cluster.node().0.to_string();
            match id.rsplit_once('-') {
                Some((_, node)) if node != own && node.parse::<u64>().is_ok() => {
                    refusal.hint(format!("it was given to node-{node}: ask that one"))
                }
                Some(_) | None => {
                    refusal.hint("a batch ends with its node: GET /api/v1/batches lists batches")
                }
            }
        })
    }
}
