//! What coding agents spend, and the accounts of their budgets.

use alloc::{boxed::Box, collections::BTreeSet, vec::Vec};
use core::time::Duration;
use serde::{Deserialize, Serialize};

use crate::{
    Command, ComponentId, Event, Expect, RunId, State, StateKey, StepIx, TaskId, Text, Timestamp, Token,
    stored::layout,
};

/// An amount in millionths of a US dollar.
pub type MicroUsd = u64;

/// The spending that counts towards one budget. Retries of a run use the same accounts.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct Account {
    pub balance: Balance,
    /// The terms of the newest attempt. `None` if a raise has carried the account over from a state key.
    pub terms: Option<BudgetTerms>,
    /// The tasks that share the account. Ended tasks are removed when the next attempt begins.
    pub tasks: BTreeSet<TaskId>,
    pub expires_at: Timestamp,
}

impl Account {
    /// How long an account is kept after its last use.
    pub const RETENTION: Duration = Duration::from_hours(90 * 24);
}

#[derive(Debug, Clone, Copy, Default, PartialEq, Eq)]
pub struct Balance {
    pub spent: MicroUsd,
    /// The amount that people have added to the limit.
    pub raised: MicroUsd,
    /// The end of the period, which begins with the first spending.
    pub until: Option<Timestamp>,
    /// Whether `spent` includes a guess.
    pub has_guess: bool,
}

layout! {
    Balance;
    fixed: spent raised [until];
    4 since V6: has_guess;
}

impl Balance {
    /// The most that an attempt may spend without an answer from the cluster.
    pub const SLICE_MAX: MicroUsd = 500_000;
    /// A smaller remainder counts as nothing, because agents round the costs that they print.
    const LEFT_MIN: MicroUsd = 100;

    /// Returns an empty balance if the period has ended.
    pub fn at(self, now: Timestamp) -> Balance {
        if self.until.is_some_and(|until| until <= now) { Balance::default() } else { self }
    }

    fn left(self, limit: MicroUsd) -> MicroUsd {
        limit.saturating_add(self.raised).saturating_sub(self.spent)
    }

    pub fn is_used_up(self, limit: MicroUsd) -> bool {
        self.left(limit) < Self::LEFT_MIN
    }

    /// The slice of each of the running attempts. Together, the slices fit into the remainder.
    pub fn slice(self, limit: MicroUsd, attempts: usize) -> MicroUsd {
        (self.left(limit) / attempts.max(1) as u64).min(Self::SLICE_MAX)
    }
}

/// A budget as one attempt's workflow sets it. Two versions of a workflow can give one account different limits.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct BudgetTerms {
    /// The name of the account. Before version 5 of the rules, a state key of this name holds the balance.
    pub key: StateKey,
    pub scope: BudgetScope,
    /// The path of the step, or the name of the workflow.
    pub name: Text,
    /// `None` for a step without a budget, whose account only adds up its rounds and retries.
    pub limit: Option<MicroUsd>,
    pub period: Option<Duration>,
    /// Whether a person is asked when the budget is used up.
    pub asks: bool,
}

#[derive(Debug, Clone, Copy, PartialEq, Eq, Serialize, Deserialize)]
pub enum BudgetScope {
    Step,
    Run,
    Workflow,
}

impl BudgetScope {
    /// The name that users see.
    pub fn name(self) -> &'static str {
        match self {
            BudgetScope::Step => "step",
            BudgetScope::Run => "run",
            BudgetScope::Workflow => "workflow",
        }
    }
}

/// The cost of a task, or of a step with its child runs. The row outlives the task, because a stopped agent's
/// last report can arrive after the end of the run.
#[derive(Debug, Clone, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct Cost {
    pub spent: MicroUsd,
    /// The meters of the last [`Task::HISTORY_MAX`](crate::Task::HISTORY_MAX) attempts, oldest first.
    pub meters: Vec<Meter>,
}

impl Cost {
    pub fn meter(&self, token: Token) -> Option<&Meter> {
        self.meters.iter().find(|meter| meter.token == token)
    }
}

/// Marks the cost of a run, with its child runs, as a guess.
#[derive(Debug, Clone, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct Guess {
    /// The first [`Guess::MODELS_MAX`] models whose cost a worker could not measure.
    pub models: BTreeSet<Text>,
    /// The steps whose cost includes a guess.
    pub steps: BTreeSet<StepIx>,
}

impl Guess {
    pub const MODELS_MAX: usize = 8;
}

/// What one attempt has reported, and where that amount counts.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct Meter {
    pub token: Token,
    pub component: ComponentId,
    pub spent: MicroUsd,
    /// The step's own account comes first.
    pub budgets: Vec<BudgetTerms>,
    /// The runs around the task, from the inside out. Each has the step that contains the task, unless a
    /// handler does.
    pub runs: Vec<(RunId, Option<StepIx>)>,
    /// The workflow of the outermost run.
    pub workflow: Option<Text>,
}

/// The balance of a state key, with which a new account begins. A node reads it, because it is JSON.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Serialize, Deserialize)]
pub struct CarriedBalance {
    pub balance: Balance,
    /// Ensures that the key has not changed since it was read.
    pub expect: Expect,
}

#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub enum BudgetCommand {
    /// Gives the running attempt a meter. The carried balances already include the amount `spent`.
    OpenMeter {
        task: TaskId,
        token: Token,
        budgets: Vec<(BudgetTerms, CarriedBalance)>,
        spent: MicroUsd,
    },
    /// Reports the total of an attempt that has a meter, even if the attempt has ended. `model` has caused
    /// the increase.
    Spend {
        task: TaskId,
        token: Token,
        total: MicroUsd,
        model: Option<Text>,
    },
    Raise {
        key: StateKey,
        amount: MicroUsd,
        carried: CarriedBalance,
    },
    /// Like `Spend`, for a model without a price, or an answer that broke off.
    SpendGuess {
        task: TaskId,
        token: Token,
        total: MicroUsd,
        model: Option<Text>,
    },
}

#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub enum BudgetEvent {
    CarriedOver { key: StateKey, balance: Balance },
    MeterOpened { task: TaskId, meter: Meter },
    Spent { task: TaskId, token: Token, amount: MicroUsd, workflow: Option<Text>, model: Option<Text> },
    Raised { key: StateKey, amount: MicroUsd },
    Expired { key: StateKey },
    SpentGuess { task: TaskId, token: Token, amount: MicroUsd, workflow: Option<Text>, model: Option<Text> },
}

impl BudgetEvent {
    pub(crate) fn run(&self) -> Option<RunId> {
        match self {
            BudgetEvent::MeterOpened { task, .. }
            | BudgetEvent::Spent { task, .. }
            | BudgetEvent::SpentGuess { task, .. } => Some(task.step()?.0),
            BudgetEvent::CarriedOver { .. } | BudgetEvent::Raised { .. } | BudgetEvent::Expired { .. } => {
                None
            }
        }
    }
}

impl From<BudgetCommand> for Command {
    fn from(command: BudgetCommand) -> Command {
        Command::Budget(Box::new(command))
    }
}

impl From<BudgetEvent> for Event {
    fn from(event: BudgetEvent) -> Event {
        Event::Budget(Box::new(event))
    }
}

impl State {
    pub(crate) fn meter(&self, task: TaskId, token: Token) -> Option<&Meter> {
        self.costs.get(&task)?.meter(token)
    }
}
