//! Records what coding agents spend, and tells their workers how much of each budget is left.

mod accounts;
mod ledger;
mod view;

use orc_api::{ReportSpending, Spending, to_micro_usd};
use orc_domain::{
    BudgetCommand, BudgetTerms, Command, ComponentId, Failure, MicroUsd, NodeId, Rejection, RuleChange,
    Rules, StateKey, Task, TaskId, Token,
};
use orc_raft::error::ReadError;
use orc_workflow::definition::{BUDGET_FIELD, BadAmount};

use crate::{CommandError, Proposer, replica::Cluster};
pub(crate) use accounts::of_run as account_of_run;
use ledger::Report;
pub use view::{cost_warning, find, list, task_cost};

/// The beginning of the keys of accounts.
pub const KEY_PREFIX: &str = "orc.budget.";
/// How many commands one report may need while other attempts write to the same state keys.
const TRIES_MAX: usize = 32;
const MODEL_BYTES_MAX: usize = 128;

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
    Amount(#[from] BadAmount),
    #[error(transparent)]
    Read(#[from] ReadError),
    #[error(transparent)]
    Command(#[from] CommandError),
}

/// The worker that may report for an attempt. An attempt that has ended needs a meter, and its worker must
/// still be registered.
pub fn reporter(cluster: &Cluster, id: TaskId, token: Token) -> Option<ComponentId> {
    if let Some(task) = cluster.task(&id).filter(|task| task.is_current(token)) {
        return task.assignment.as_ref().map(|assignment| assignment.component.clone());
    }
    let worker = cluster.cost(&id)?.meter(token)?.component.clone();
    cluster.component(&worker).map(|_| worker)
}

/// Records what an attempt has spent so far.
pub async fn report(
    cluster: &Cluster,
    proposer: &Proposer,
    id: TaskId,
    body: &ReportSpending,
) -> Result<Spending, BudgetError> {
    for _ in 0..TRIES_MAX {
        let command = match progress(cluster, id, body).await? {
            Progress::Recorded(spending) => return Ok(spending),
            Progress::Needs(command) => *command,
        };
        let writes_keys = matches!(command, Command::Transact(_));
        // The node proposes the command itself, because a worker's role may not write state keys.
        let outcome = proposer.propose(command).await.map_err(CommandError::from)?;
        cluster.wait_applied(outcome.rev).await.map_err(CommandError::from)?;
        match outcome.result {
            Ok(_) | Err(Rejection::StateVersionConflict { .. }) => {}
            // The rules were raised in between, and one of the keys has become an account.
            Err(_) if writes_keys && cluster.reader().rules() >= Rules::V5 => {}
            Err(rejection) => return Err(CommandError::from(rejection).into()),
        }
    }
    Err(BudgetError::Contended)
}

enum Progress {
    Recorded(Spending),
    Needs(Box<Command>),
}

/// Compares a report with the state.
async fn progress(cluster: &Cluster, task: TaskId, body: &ReportSpending) -> Result<Progress, BudgetError> {
    let (token, total) = (Token(body.token), to_micro_usd(body.cost_usd));
    let cost = cluster.cost(&task);
    if let Some(meter) = cost.as_ref().and_then(|cost| cost.meter(token)) {
        if meter.spent >= total {
            return view::of_meter(cluster, task, meter).map(Progress::Recorded);
        }
        let model = body.model.as_ref().map(|name| name[..name.floor_char_boundary(MODEL_BYTES_MAX)].into());
        let command = match body.is_guess && cluster.rules().has(RuleChange::GuessesAreMarked) {
            true => BudgetCommand::SpendGuess { task, token, total, model },
            false => BudgetCommand::Spend { task, token, total, model },
        };
        return Ok(Progress::Needs(Box::new(command.into())));
    }
    let running = cluster.task(&task).filter(|task| task.is_current(token));
    let running = running.ok_or(CommandError::Rejected(Rejection::StaleAttempt { task, token }))?;
    let accounts = accounts::of(cluster, &running).await?;
    if cluster.reader().rules() >= Rules::V5 {
        return Ok(Progress::Needs(Box::new(open_meter(cluster, task, token, &accounts)?)));
    }
    let report = Report { task: task.to_string(), token: body.token, usd: body.cost_usd };
    Ok(match ledger::record(cluster, &accounts, &report)? {
        Some(transaction) => Progress::Needs(Box::new(Command::Transact(Box::new(transaction)))),
        None => Progress::Recorded(view::spending(cluster, task, &accounts)?),
    })
}

fn open_meter(
    cluster: &Cluster,
    task: TaskId,
    token: Token,
    accounts: &[BudgetTerms],
) -> Result<Command, BudgetError> {
    let mut budgets = Vec::new();
    for terms in accounts {
        budgets.push((terms.clone(), ledger::carried(cluster, &terms.key)?));
    }
    let spent = ledger::reported(cluster, &accounts[0].key, token);
    Ok(BudgetCommand::OpenMeter { task, token, budgets, spent }.into())
}

/// Builds the command that raises a budget.
pub fn raise(cluster: &Cluster, key: &StateKey, amount: MicroUsd) -> Result<Command, BudgetError> {
    Ok(BudgetCommand::Raise { key: key.clone(), amount, carried: ledger::carried(cluster, key)? }.into())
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
    if accounts::of(cluster, task).await?.iter().all(|terms| terms.limit.is_none()) {
        return Ok(None);
    }
    let message = format!(
        "the step has a budget, which the worker {worker} would ignore: upgrade the worker, or give the \
         step's own workflow a `budget`, so that the step waits for a suitable worker"
    );
    Ok(Some(Failure::new("BUDGET_UNSUPPORTED", message)))
}
