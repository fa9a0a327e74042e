//! Decisions about spending: open an attempt's meter, record its reports, raise a budget, and answer the
//! questions that wait for it.

use alloc::{vec, vec::Vec};

use crate::{
    AskQuestion, Balance, BudgetCommand, BudgetEvent, BudgetTerms, CarriedBalance, Event, Meter, MicroUsd,
    OpenQuestion, QuestionChange, Rejection, Run, RunId, State, StateKey, StepIx, TaskId, Token,
    decide::{Decided, key::compared},
};

pub(super) fn decide(state: &State, command: &BudgetCommand) -> Decided {
    match *command {
        BudgetCommand::OpenMeter { task, token, ref budgets, spent } => {
            open(state, task, token, budgets, spent)
        }
        BudgetCommand::Spend { task, token, total, ref model }
        | BudgetCommand::SpendGuess { task, token, total, ref model } => {
            let meter = state.meter(task, token).ok_or(Rejection::StaleAttempt { task, token })?;
            if total <= meter.spent {
                return Ok(Vec::new());
            }
            let (amount, workflow, model) = (total - meter.spent, meter.workflow.clone(), model.clone());
            let event = match command {
                BudgetCommand::SpendGuess { .. } => {
                    BudgetEvent::SpentGuess { task, token, amount, workflow, model }
                }
                _ => BudgetEvent::Spent { task, token, amount, workflow, model },
            };
            Ok(vec![event.into()])
        }
        BudgetCommand::Raise { ref key, amount, carried } => {
            let mut events = Vec::from_iter(carry_over(state, key, carried)?);
            events.extend(raise(state, key, amount, None));
            Ok(events)
        }
    }
}

fn open(
    state: &State,
    task: TaskId,
    token: Token,
    budgets: &[(BudgetTerms, CarriedBalance)],
    spent: MicroUsd,
) -> Decided {
    if state.meter(task, token).is_some() {
        return Ok(Vec::new());
    }
    let running = state.tasks.get(&task).and_then(|task| task.assignment.as_ref());
    let running =
        running.filter(|running| running.token == token).ok_or(Rejection::StaleAttempt { task, token })?;
    let mut events = Vec::new();
    for (terms, carried) in budgets {
        events.extend(carry_over(state, &terms.key, *carried)?);
    }
    let runs = runs_around(state, task);
    let meter = Meter {
        token,
        component: running.component.clone(),
        spent,
        budgets: budgets.iter().map(|(terms, _)| terms.clone()).collect(),
        workflow: runs.last().and_then(|(run, _)| state.runs.get(run)).map(Run::workflow_name),
        runs,
    };
    events.push(BudgetEvent::MeterOpened { task, meter }.into());
    Ok(events)
}

fn carry_over(state: &State, key: &StateKey, carried: CarriedBalance) -> Result<Option<Event>, Rejection> {
    if state.accounts.contains(key) {
        return Ok(None);
    }
    let CarriedBalance { balance, expect } = carried;
    compared(state, key, expect)?;
    Ok((balance != Balance::default()).then(|| BudgetEvent::CarriedOver { key: key.clone(), balance }.into()))
}

fn runs_around(state: &State, task: TaskId) -> Vec<(RunId, Option<StepIx>)> {
    let outer = |(run, _): &(RunId, Option<StepIx>)| {
        let parent = state.runs.get(run)?.parent.as_ref()?;
        Some((parent.run, parent.role.step()))
    };
    core::iter::successors(task.step().map(|(run, step)| (run, Some(step))), outer).collect()
}

/// Raises a budget, and releases the tasks that now have money. `answered` has got its answer from a person.
fn raise(state: &State, key: &StateKey, amount: MicroUsd, answered: Option<TaskId>) -> Vec<Event> {
    let mut events = vec![Event::from(BudgetEvent::Raised { key: key.clone(), amount })];
    let mut balance = balance_of(state, key);
    balance.raised = balance.raised.saturating_add(amount);
    let tasks = state.accounts.get(key).into_iter().flat_map(|account| &account.tasks);
    for (run, place) in tasks.filter(|task| Some(**task) != answered).filter_map(|task| task.step()) {
        let limit = asking_limit(state, TaskId::Step(run, place), key);
        let has_money = limit.is_some_and(|limit| !balance.is_used_up(limit));
        let Some(row) = state.runs.get(&run).filter(|_| has_money) else { continue };
        let open = row.steps[usize::from(place)].open_questions();
        let waiting = open.filter(|(_, open)| open.budget.as_ref() == Some(key));
        events.extend(waiting.map(|(number, _)| released(number).of(run, place)));
    }
    events
}

/// An approval leaves as much in a used-up budget as its file allows.
pub(super) fn approved(state: &State, task: TaskId, question: &OpenQuestion) -> Vec<Event> {
    let Some(key) = &question.budget else { return Vec::new() };
    let balance = balance_of(state, key);
    if !asking_limit(state, task, key).is_some_and(|limit| balance.is_used_up(limit)) {
        return Vec::new();
    }
    raise(state, key, balance.spent.saturating_sub(balance.raised), Some(task))
}

/// A question needs no person if its budget was raised while the question was on its way.
pub(super) fn answer_at_once(
    state: &State,
    ask: &AskQuestion,
    number: u32,
) -> Result<Option<QuestionChange>, Rejection> {
    let Some(key) = &ask.budget else { return Ok(None) };
    let Some(limit) = asking_limit(state, ask.task, key) else {
        return Err(Rejection::Invalid("the task has no such budget with `onExceeded: ask`".into()));
    };
    Ok((!balance_of(state, key).is_used_up(limit)).then(|| released(number)))
}

fn released(number: u32) -> QuestionChange {
    let answer = r#"{"approved":true,"comment":"The budget was raised."}"#.into();
    QuestionChange::Answered { number, approved: true, by: "orc".into(), comment: None, answer }
}

/// The limit of a task's budget, if it has `onExceeded: ask`.
fn asking_limit(state: &State, task: TaskId, key: &StateKey) -> Option<MicroUsd> {
    let budgets = &state.costs.get(&task)?.meters.last()?.budgets;
    budgets.iter().find(|terms| terms.key == *key && terms.asks)?.limit
}

fn balance_of(state: &State, key: &StateKey) -> Balance {
    state.accounts.get(key).map(|account| account.balance.at(state.meta.now)).unwrap_or_default()
}
