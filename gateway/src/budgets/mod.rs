//! Records what coding agents spend, and tells their workers how much of each budget is left.

mod accounts;
mod ledger;

use std::sync::Arc;

use orc_api::{ReportSpending, Spending, codes};
use orc_domain::{Command, Expect, Failure, KeyWrite, Rejection, Task, TaskId, Token, Transaction};
use orc_workflow::definition::BUDGET_FIELD;

use crate::{
    Gateway,
    http::{
        call::Call,
        problem::Refusal,
        reply::{Answered, Reply},
    },
};
use accounts::Account;
use ledger::{Balance, Report};

/// The beginning of the state keys that record spending.
pub(crate) const KEY_PREFIX: &str = "orc.budget.";
/// The highest amount that one attempt can report.
const COST_USD_MAX: f64 = 1_000_000.0;
/// How often a report is tried while other attempts write to the same accounts.
const TRIES_MAX: usize = 32;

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

    let accounts = accounts::of(&gateway.cluster, &task).await?;
    let report = Report { task: id.to_string(), token: body.token, usd: body.cost_usd };
    let balances = record(&gateway, &accounts, &report).await?;
    let mut spending = Spending::default();
    spending.step_usd = balances[0].spent_usd;
    spending.budgets = accounts.iter().zip(&balances).filter_map(|(account, of)| account.view(of)).collect();
    spending.lost_attempts = task.history.iter().rev().take_while(|attempt| attempt.lost).count() as u32;
    Ok(Reply::json(&spending))
}

/// Adds a report to all accounts in one transaction, and returns their balances.
async fn record(gateway: &Gateway, accounts: &[Account], report: &Report) -> Result<Vec<Balance>, Refusal> {
    let is_running = |other: &Report| {
        let task = other.task.parse::<TaskId>().ok().and_then(|id| gateway.cluster.task(&id));
        task.is_some_and(|task| task.is_current(Token(other.token)))
    };
    for _ in 0..TRIES_MAX {
        let now = orc_api::Timestamp(gateway.cluster.now().0);
        let stored = accounts.iter().map(|account| read(gateway, account, now));
        let (mut balances, versions): (Vec<_>, Vec<_>) = stored.collect::<Result<_, _>>()?;
        let added = balances[0].note(report, is_running);
        if added <= 0.0 {
            return Ok(balances);
        }
        let mut transaction = Transaction::default();
        for ((account, balance), expect) in accounts.iter().zip(&mut balances).zip(versions) {
            let ttl = Some(balance.add(added, account.period, now));
            let value = serde_json::to_string(balance).expect("a balance is JSON");
            let write = KeyWrite::new(account.key.clone(), Some(value.into()), expect);
            transaction.writes.push(KeyWrite { ttl, ..write });
        }
        // The node proposes the write itself, because a worker's role may not write state keys.
        let outcome = gateway.propose(None, Command::Transact(Box::new(transaction))).await?;
        match outcome.result {
            Ok(_) => return Ok(balances),
            Err(Rejection::StateVersionConflict { .. }) => gateway.cluster.wait_applied(outcome.rev).await?,
            Err(rejection) => return Err(rejection.into()),
        }
    }
    Err(Refusal::new(codes::OVERLOADED, "too many agents report to the same budget at once"))
}

/// Returns the balance of an account, and the condition under which it may be replaced.
fn read(gateway: &Gateway, account: &Account, now: orc_api::Timestamp) -> Result<(Balance, Expect), Refusal> {
    let record = gateway.cluster.key(&account.key);
    let Some((value, version)) = record.and_then(|record| Some((record.value.clone()?, record.version)))
    else {
        return Ok((Balance::default(), Expect::Absent));
    };
    let balance: Balance = serde_json::from_str(value.as_str()).map_err(|_| {
        let key = &account.key;
        let detail = format!("the state key {key} holds no record of spending: run `orc state delete {key}`");
        Refusal::new(codes::INVALID_TRANSITION, detail)
    })?;
    Ok((balance.at(now), Expect::Version(version)))
}

impl Gateway {
    /// Keeps an agent with a budget from a worker that would ignore it. Labels do the same for most steps,
    /// but the steps of a called workflow were compiled without the caller's budget.
    pub(crate) async fn check_keeps_budgets(&self, task: &Task) -> Result<(), Failure> {
        let Some(assignment) = task.assignment.as_ref().filter(|_| &*task.action == "agent") else {
            return Ok(());
        };
        let worker = &assignment.component;
        if self.cluster.component(worker).is_some_and(|worker| worker.labels.contains_key(BUDGET_FIELD)) {
            return Ok(());
        }
        let limited = accounts::has_budget(&self.cluster, task).await;
        if !limited.map_err(|refusal| Failure::new(codes::NOT_READY, refusal.detail()))? {
            return Ok(());
        }
        let message = format!(
            "the step has a budget, which the worker {worker} would ignore: upgrade the worker, or give the \
             step's own workflow a `budget`, so that the step waits for a suitable worker"
        );
        Err(Failure::new("BUDGET_UNSUPPORTED", message))
    }
}
