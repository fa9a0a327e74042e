//! Adds spending to accounts, steps and runs, and removes these rows when they are no longer needed.

use alloc::{collections::BTreeSet, vec::Vec};

use crate::{
    Account, Balance, BudgetEvent, Cost, Guess, Meter, MicroUsd, RunId, State, StateKey, StepIx, Task,
    TaskId, Text, Token,
};

pub(super) fn changed(state: &mut State, event: &BudgetEvent) {
    match event {
        BudgetEvent::CarriedOver { key, balance } => {
            change_account(state, key, |account| account.balance = *balance)
        }
        BudgetEvent::MeterOpened { task, meter } => opened(state, *task, meter),
        BudgetEvent::Spent { task, token, amount, model, .. } => {
            spent(state, *task, *token, *amount);
            add_to_work(state, (*task, *token), *amount, model.as_ref(), false);
        }
        BudgetEvent::SpentGuess { task, token, amount, model, .. } => {
            spent(state, *task, *token, *amount);
            mark_guess(state, *task, *token, model.as_ref());
            add_to_work(state, (*task, *token), *amount, model.as_ref(), true);
        }
        BudgetEvent::Raised { key, amount } => {
            change_account(state, key, |account| add(&mut account.balance.raised, *amount));
        }
        BudgetEvent::Expired { key } => drop_account(state, key),
    }
}

fn opened(state: &mut State, task: TaskId, meter: &Meter) {
    for terms in &meter.budgets {
        let known = state.accounts.get(&terms.key).into_iter().flat_map(|account| &account.tasks);
        let tasks: BTreeSet<TaskId> =
            known.copied().filter(|other| state.tasks.contains(other)).chain([task]).collect();
        change_account(state, &terms.key, |account| {
            (account.terms, account.tasks) = (Some(terms.clone()), tasks)
        });
    }
    change_cost(state, task, |cost| {
        if cost.meters.len() == Task::HISTORY_MAX {
            cost.meters.remove(0);
        }
        cost.meters.push(meter.clone());
    });
    if meter.spent > 0 {
        add_to_totals(state, task, meter, meter.spent);
        add_to_work(state, (task, meter.token), meter.spent, None, false);
    }
}

fn spent(state: &mut State, task: TaskId, token: Token, amount: MicroUsd) {
    let Some(meter) = state.meter(task, token).cloned() else { return };
    let now = state.meta.now;
    for terms in &meter.budgets {
        change_account(state, &terms.key, |account| {
            add(&mut account.balance.spent, amount);
            account.balance.until = account.balance.until.or(terms.period.map(|period| now + period));
        });
    }
    change_cost(state, task, |cost| {
        cost.meters.iter_mut().filter(|own| own.token == token).for_each(|own| add(&mut own.spent, amount));
    });
    add_to_totals(state, task, &meter, amount);
}

fn add_to_work(
    state: &mut State,
    (task, token): (TaskId, Token),
    amount: MicroUsd,
    model: Option<&Text>,
    is_guess: bool,
) {
    if let Some(&(top, _)) = state.meter(task, token).and_then(|meter| meter.runs.last()) {
        super::work_item::spent(state, top, amount, model, is_guess);
    }
}

fn mark_guess(state: &mut State, task: TaskId, token: Token, model: Option<&Text>) {
    let Some(meter) = state.meter(task, token).cloned() else { return };
    for terms in &meter.budgets {
        change_account(state, &terms.key, |account| account.balance.has_guess = true);
    }
    for (run, step) in meter.runs {
        let mut guess = state.guesses.get(&run).cloned().unwrap_or_default();
        guess.steps.extend(step);
        if guess.models.len() < Guess::MODELS_MAX {
            guess.models.extend(model.cloned());
        }
        if state.guesses.get(&run) != Some(&guess) {
            state.guesses.insert(run, guess);
        }
    }
}

fn add_to_totals(state: &mut State, task: TaskId, meter: &Meter, amount: MicroUsd) {
    let outer_steps = meter.runs.iter().skip(1).filter_map(|&(run, step)| Some(TaskId::Step(run, step?)));
    for step in outer_steps.chain([task]) {
        change_cost(state, step, |cost| add(&mut cost.spent, amount));
    }
    for (run, _) in &meter.runs {
        let before = state.run_costs.get(run).copied().unwrap_or_default();
        state.run_costs.insert(*run, before.saturating_add(amount));
    }
}

pub(super) fn run_deleted(state: &mut State, run: RunId) {
    state.run_costs.remove(&run);
    state.guesses.remove(&run);
    let steps = state.costs.range(TaskId::Step(run, 0)..=TaskId::Step(run, StepIx::MAX));
    for task in Vec::from_iter(steps.map(|(task, _)| *task)) {
        task_deleted(state, task);
    }
}

/// An account with a limit stays, so that a deletion resets no budget.
pub(super) fn task_deleted(state: &mut State, task: TaskId) {
    let Some(cost) = state.costs.share(&task) else { return };
    state.costs.remove(&task);
    for terms in cost.meters.iter().flat_map(|meter| &meter.budgets).filter(|terms| terms.limit.is_none()) {
        if state.accounts.get(&terms.key).is_some_and(|account| account.tasks.last() == Some(&task)) {
            drop_account(state, &terms.key);
        }
    }
}

fn change_cost(state: &mut State, task: TaskId, change: impl FnOnce(&mut Cost)) {
    if !state.costs.contains(&task) {
        state.costs.insert(task, Cost::default());
    }
    state.costs.update(&task, change);
}

/// Creates the account if necessary, and clears a period that has ended.
fn change_account(state: &mut State, key: &StateKey, change: impl FnOnce(&mut Account)) {
    let now = state.meta.now;
    let empty = Account { balance: Balance::default(), terms: None, tasks: BTreeSet::new(), expires_at: now };
    let mut account = state.accounts.get(key).cloned().unwrap_or(empty);
    state.indexes.remove_account(key, &account);
    account.balance = account.balance.at(now);
    change(&mut account);
    account.expires_at = (now + Account::RETENTION).max(account.balance.until.unwrap_or_default());
    state.indexes.add_account(key, &account);
    state.accounts.insert(key.clone(), account);
}

fn drop_account(state: &mut State, key: &StateKey) {
    if let Some(account) = state.accounts.get(key) {
        state.indexes.remove_account(key, account);
        state.accounts.remove(key);
    }
}

fn add(sum: &mut MicroUsd, amount: MicroUsd) {
    *sum = sum.saturating_add(amount);
}
