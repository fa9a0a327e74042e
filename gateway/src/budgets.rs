//! Receives the reports of coding agents about their spending.

use std::sync::Arc;

use orc_api::{ReportSpending, codes};
use orc_domain::{Rejection, Token};
use orc_services::budgets::{self, BudgetError};

use crate::{
    Gateway,
    http::{
        call::Call,
        problem::Refusal,
        reply::{Answered, Reply},
    },
};

/// The highest amount that one attempt can report.
const COST_USD_MAX: f64 = 1_000_000.0;

/// `POST /tasks/{id}/spending`
pub async fn report(gateway: Arc<Gateway>, call: Call) -> Answered {
    let (id, body): (_, ReportSpending) = (call.task_id()?, call.json()?);
    if !(0.0..=COST_USD_MAX).contains(&body.cost_usd) {
        return Err(Refusal::invalid("/costUsd", format!("a cost is from 0 to {COST_USD_MAX} US dollars")));
    }
    let token = Token(body.token);
    gateway.cluster.read_barrier().await?;
    gateway.confirm(&call.caller)?;
    let task = gateway.cluster.task(&id).filter(|task| task.is_current(token));
    let task = task.ok_or(Rejection::StaleAttempt { task: id, token })?;
    gateway.check_assignee(&call.caller, &task)?;
    Ok(Reply::json(&budgets::report(&gateway.cluster, &gateway.actors()?.proposer, &task, &body).await?))
}

impl From<BudgetError> for Refusal {
    fn from(error: BudgetError) -> Refusal {
        let code = match error {
            BudgetError::UnknownRun(_) => codes::NOT_READY,
            BudgetError::TooManyRetries(_) | BudgetError::NoBalance(_) => codes::INVALID_TRANSITION,
            BudgetError::Contended => codes::OVERLOADED,
            BudgetError::Read(error) => return error.into(),
            BudgetError::Command(error) => return error.into(),
        };
        Refusal::new(code, error.to_string())
    }
}
