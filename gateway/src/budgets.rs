//! Receives the reports of coding agents about their spending, and lists and raises budgets.

use std::sync::Arc;

use orc_api::{PageQuery, RaiseBudget, ReportSpending, TaskCost, codes, to_micro_usd};
use orc_domain::{Rejection, StateKey, Token};
use orc_services::budgets::{self, BudgetError};

use crate::{
    Gateway,
    http::{
        call::Call,
        paging,
        problem::Refusal,
        reply::{Answered, Reply},
    },
};

/// The highest amount that one attempt can report.
const COST_USD_MAX: f64 = 1_000_000.0;

/// `POST /tasks/{id}/spending`
pub async fn report(gateway: Arc<Gateway>, call: Call) -> Answered {
    let (id, mut body): (_, ReportSpending) = (call.task_id()?, call.json()?);
    if !(0.0..=COST_USD_MAX).contains(&body.cost_usd) {
        return Err(Refusal::invalid("/costUsd", format!("a cost is from 0 to {COST_USD_MAX} US dollars")));
    }
    let token = Token(body.token);
    gateway.cluster.read_barrier().await?;
    gateway.confirm(&call.caller)?;
    let worker = budgets::reporter(&gateway.cluster, id, token);
    gateway.check_owner(&call.caller, &worker.ok_or(Rejection::StaleAttempt { task: id, token })?)?;
    body.model = body.model.map(|name| gateway.secrets.redaction(Some(id)).text(name));
    Ok(Reply::json(&budgets::report(&gateway.cluster, &gateway.actors()?.proposer, id, &body).await?))
}

/// `GET /tasks/{id}/spending`
pub async fn cost(gateway: Arc<Gateway>, call: Call) -> Answered {
    let id = call.task_id()?;
    gateway.await_consistency(&call).await?;
    match budgets::task_cost(&gateway.cluster, id) {
        Some(cost) => Ok(Reply::json(&cost)),
        // Only a task that exists has the cost 0.
        None => gateway.task(id).await.map(|_| Reply::json(&TaskCost::default())),
    }
}

/// `GET /budgets`
pub async fn list(gateway: Arc<Gateway>, call: Call) -> Answered {
    let query: PageQuery = call.query()?;
    let limit = paging::limit(query.limit)?;
    let before = paging::cursor::<StateKey>(query.cursor.as_deref())?;
    gateway.await_consistency(&call).await?;
    let mut rows = budgets::list(&gateway.cluster, before.as_ref(), limit + 1);
    let next = (rows.len() > limit).then(|| rows[limit - 1].key.clone());
    rows.truncate(limit);
    Ok(Reply::json(&paging::page(&rows, next, Clone::clone)))
}

/// `POST /budgets/raise`
pub async fn raise(gateway: Arc<Gateway>, call: Call) -> Answered {
    let body: RaiseBudget = call.json()?;
    if !(0.01..=COST_USD_MAX).contains(&body.by_usd) {
        return Err(Refusal::invalid("/byUsd", format!("a raise is from 0.01 to {COST_USD_MAX} US dollars")));
    }
    let unknown = || Refusal::not_found("there is no budget with this key: see `orc budget list`");
    let key: StateKey = body.key.parse().map_err(|_| unknown())?;
    gateway.cluster.read_barrier().await?;
    budgets::find(&gateway.cluster, &key).ok_or_else(unknown)?;
    let command = budgets::raise(&gateway.cluster, &key, to_micro_usd(body.by_usd))?;
    let accepted = gateway.command(&call, command).await?;
    gateway.cluster.wait_applied(accepted.rev).await?;
    let account = budgets::find(&gateway.cluster, &key).ok_or_else(unknown)?;
    Ok(Reply::json(&account).rev(accepted.rev).replayed(accepted.replayed))
}

impl From<BudgetError> for Refusal {
    fn from(error: BudgetError) -> Refusal {
        let code = match error {
            BudgetError::UnknownRun(_) => codes::NOT_READY,
            BudgetError::TooManyRetries(_) | BudgetError::NoBalance(_) | BudgetError::Amount(_) => {
                codes::INVALID_TRANSITION
            }
            BudgetError::Contended => codes::OVERLOADED,
            BudgetError::Read(error) => return error.into(),
            BudgetError::Command(error) => return error.into(),
        };
        Refusal::new(code, error.to_string())
    }
}
