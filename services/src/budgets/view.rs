//! Accounts and costs as the API shows them to workers and to people.

use std::collections::BTreeSet;

use orc_api::{Budget, BudgetAccount, Spending, TaskCost, to_usd};
use orc_domain::{
    Account, Balance, BudgetTerms, KeyRecord, Meter, MicroUsd, RuleChange, RunId, StateKey, TaskId,
};

use super::{BudgetError, KEY_PREFIX, ledger};
use crate::{render::time, replica::Cluster};

/// Like `spending`, with the fields that need version 5 of the rules.
pub(super) fn of_meter(cluster: &Cluster, task: TaskId, meter: &Meter) -> Result<Spending, BudgetError> {
    let mut view = spending(cluster, task, &meter.budgets)?;
    let total = match meter.runs.last() {
        Some((run, _)) => cluster.run_cost(run),
        None => cluster.cost(&task).map(|cost| cost.spent),
    };
    view.run_usd = Some(to_usd(total.unwrap_or_default()));
    view.has_ended = !cluster.task(&task).is_some_and(|task| task.is_current(meter.token));
    view.slice_usd = meter.budgets.iter().filter_map(|terms| slice(cluster, terms)).min().map(to_usd);
    Ok(view)
}

fn slice(cluster: &Cluster, terms: &BudgetTerms) -> Option<MicroUsd> {
    let (limit, account) = (terms.limit?, cluster.account(&terms.key)?);
    let tasks = account.tasks.iter().filter_map(|task| cluster.task(task));
    let running = tasks.filter(|task| task.assignment.is_some()).count();
    Some(account.balance.at(cluster.now()).slice(limit, running))
}

/// The answer to a report.
pub(super) fn spending(
    cluster: &Cluster,
    task: TaskId,
    accounts: &[BudgetTerms],
) -> Result<Spending, BudgetError> {
    let mut view = Spending::default();
    view.marks_guesses = cluster.rules().has(RuleChange::GuessesAreMarked);
    view.awaits_models = cluster.rules().has(RuleChange::BusyModelsAreAwaited);
    view.step_usd = to_usd(balance(cluster, &accounts[0].key)?.spent);
    for terms in accounts {
        view.budgets.extend(budget(terms, balance(cluster, &terms.key)?));
    }
    if let Some(task) = cluster.task(&task) {
        view.lost_attempts = task.history.iter().rev().take_while(|attempt| attempt.lost).count() as u32;
    }
    Ok(view)
}

fn budget(terms: &BudgetTerms, balance: Balance) -> Option<Budget> {
    let (limit, mut view) = (terms.limit?, Budget::default());
    (view.scope, view.name, view.key) =
        (terms.scope.name().to_owned(), terms.name.to_string(), terms.key.to_string());
    view.limit_usd = to_usd(limit.saturating_add(balance.raised));
    (view.spent_usd, view.until) = (to_usd(balance.spent), balance.until.map(time));
    view.ask_usd = terms.asks.then_some(to_usd(limit));
    view.is_cost_guessed = balance.has_guess;
    Some(view)
}

fn balance(cluster: &Cluster, key: &StateKey) -> Result<Balance, BudgetError> {
    // The key is read first, because its account may be created between the two reads.
    let carried = ledger::carried(cluster, key)?.balance;
    Ok(cluster.account(key).map_or(carried, |account| account.balance.at(cluster.now())))
}

/// Lists the budgets below `before`, highest key first. State keys that have no account yet are included.
pub fn list(cluster: &Cluster, before: Option<&StateKey>, limit: usize) -> Vec<BudgetAccount> {
    let accounts = cluster.accounts(before.cloned(), limit, is_budget);
    let mut keys: BTreeSet<StateKey> = accounts.into_iter().map(|(key, _)| key).collect();
    let is_below = |record: &KeyRecord| before.is_none_or(|before| record.key < *before);
    keys.extend(cluster.keys(KEY_PREFIX, None, usize::MAX, is_below).iter().map(|record| record.key.clone()));
    keys.iter().rev().filter_map(|key| find(cluster, key)).take(limit).collect()
}

pub fn find(cluster: &Cluster, key: &StateKey) -> Option<BudgetAccount> {
    let limit = match cluster.account(key) {
        Some(account) if is_budget(&account) => account.terms.as_ref().and_then(|terms| terms.limit),
        None if key.as_str().starts_with(KEY_PREFIX) && cluster.key(key)?.value.is_some() => None,
        Some(_) | None => return None,
    };
    let (balance, mut view) = (balance(cluster, key).ok()?, BudgetAccount::default());
    view.key = key.to_string();
    view.limit_usd = limit.map(|limit| to_usd(limit.saturating_add(balance.raised)));
    (view.raised_usd, view.spent_usd) = (to_usd(balance.raised), to_usd(balance.spent));
    (view.until, view.is_cost_guessed) = (balance.until.map(time), balance.has_guess);
    Some(view)
}

fn is_budget(account: &Account) -> bool {
    account.terms.as_ref().is_none_or(|terms| terms.limit.is_some())
}

/// `None` if no attempt of the task has reported.
pub fn task_cost(cluster: &Cluster, task: TaskId) -> Option<TaskCost> {
    let mut view = TaskCost::default();
    (view.cost_usd, view.is_cost_guessed) = (to_usd(cluster.cost(&task)?.spent), is_guessed(cluster, task));
    Some(view)
}

fn is_guessed(cluster: &Cluster, task: TaskId) -> bool {
    if let Some((run, step)) = task.step() {
        return cluster.guess(&run).is_some_and(|guess| guess.steps.contains(&step));
    }
    // A task without a run has only its own account.
    let account =
        cluster.cost(&task).and_then(|cost| cluster.account(&cost.meters.last()?.budgets.first()?.key));
    account.is_some_and(|account| account.balance.has_guess)
}

/// Names the models whose cost in the run or its child runs includes a guess.
pub fn cost_warning(cluster: &Cluster, run: RunId) -> Option<String> {
    let mut models: Vec<String> = cluster.guess(&run)?.models.iter().map(ToString::to_string).collect();
    // An agent chooses these names.
    models.retain(|name| name.bytes().all(|byte| byte.is_ascii_graphic()));
    if models.is_empty() {
        models.push("a model".to_owned());
    }
    Some(orc_api::guessed_cost_warning(&models))
}
