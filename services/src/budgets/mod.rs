//! Records what coding agents spend, and tells their workers how much of each budget is left.

mod accounts;
mod ledger;

use orc_api::{ReportSpending, Spending};
use orc_domain::{
    Command, Expect, Failure, KeyWrite, NodeId, Rejection, StateKey, Task, TaskId, Token, Transaction,
};
use orc_raft::error::ReadError;
use orc_workflow::definition::BUDGET_FIELD;

use crate::{CommandError, Proposer, replica::Cluster};
use accounts::Account;
use ledger::{Balance, Report};

/// The beginning of the state keys that record spending.
pub const KEY_PREFIX: &str = "orc.budget.";
/// How often a report is tried while other attempts write to the same accounts.
const TRIES_MAX: usize = 32;

#[derive(Debug, thiserror::Error)]
pub enum BudgetError {
    #[error("{0} does not know the task's run")]
    UnknownRun(NodeId),
    #[error("the run was retried more than {0} times: use `orc runs rerun`")]
    TooManyRetries(usize),
    #[error("the state key {0} holds no record of spending: run `orc state delete {0}`")]
    NoBalance(StateKey),
    #[error("too many agents report to the same budget at once")]
    Contended,
    #[error(transparent)]
    Read(#[from] ReadError),
    #[error(transparent)]
    Command(#[from] CommandError),
}

/// Records what the current attempt of a task has spent so far.
pub async fn report(
    cluster: &Cluster,
    proposer: &Proposer,
    task: &Task,
    body: &ReportSpending,
) -> Result<Spending, BudgetError> {
    let accounts = accounts::of(cluster, task).await?;
    let report = Report { task: task.id.to_string(), token: body.token, usd: body.cost_usd };
    let balances = record(cluster, proposer, &accounts, &report).await?;
    let mut spending = Spending::default();
    spending.step_usd = balances[0].spent_usd;
    spending.budgets = accounts.iter().zip(&balances).filter_map(|(account, of)| account.view(of)).collect();
    spending.lost_attempts = task.history.iter().rev().take_while(|attempt| attempt.lost).count() as u32;
    Ok(spending)
}

/// Adds a report to all accounts in one transaction, and returns their balances.
async fn record(
    cluster: &Cluster,
    proposer: &Proposer,
    accounts: &[Account],
    report: &Report,
) -> Result<Vec<Balance>, BudgetError> {
    let is_running = |other: &Report| {
        let task = other.task.parse::<TaskId>().ok().and_then(|id| cluster.task(&id));
        task.is_some_and(|task| task.is_current(Token(other.token)))
    };
    for _ in 0..TRIES_MAX {
        let now = orc_api::Timestamp(cluster.now().0);
        let stored = accounts.iter().map(|account| read(cluster, account, now));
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
        let outcome =
            proposer.propose(Command::Transact(Box::new(transaction))).await.map_err(CommandError::from)?;
        match outcome.result {
            Ok(_) => return Ok(balances),
            Err(Rejection::StateVersionConflict { .. }) => {
                cluster.wait_applied(outcome.rev).await.map_err(CommandError::from)?
            }
            Err(rejection) => return Err(CommandError::from(rejection).into()),
        }
    }
    Err(BudgetError::Contended)
}

/// Returns the balance of an account, and the condition under which it may be replaced.
fn read(
    cluster: &Cluster,
    account: &Account,
    now: orc_api::Timestamp,
) -> Result<(Balance, Expect), BudgetError> {
    let record = cluster.key(&account.key);
    let Some((value, version)) = record.and_then(|record| Some((record.value.clone()?, record.version)))
    else {
        return Ok((Balance::default(), Expect::Absent));
    };
    let balance: Balance =
        serde_json::from_str(value.as_str()).map_err(|_| BudgetError::NoBalance(account.key.clone()))?;
    Ok((balance.at(now), Expect::Version(version)))
}

/// Keeps an agent with a budget from a worker that would ignore it. Labels do the same for most steps,
/// but the steps of a called workflow were compiled without the caller's budget.
pub async fn check_worker(cluster: &Cluster, task: &Task) -> Result<Option<Failure>, BudgetError> {
    let Some(assignment) = task.assignment.as_ref().filter(|_| &*task.action == "agent") else {
        return Ok(None);
    };
    let worker = &assignment.component;
    if cluster.component(worker).is_some_and(|worker| worker.labels.contains_key(BUDGET_FIELD)) {
        return Ok(None);
    }
    if !accounts::has_budget(cluster, task).await? {
        return Ok(None);
    }
    let message = format!(
        "the step has a budget, which the worker {worker} would ignore: upgrade the worker, or give the \
         step's own workflow a `budget`, so that the step waits for a suitable worker"
    );
    Ok(Some(Failure::new("BUDGET_UNSUPPORTED", message)))
}
