//! What coding agents spend, and the budgets that limit it. All amounts are in US dollars.

use serde::{Deserialize, Serialize};

use super::Timestamp;

/// The body of `POST /tasks/{id}/spending`.
#[derive(Clone, Debug, Default, PartialEq, Serialize, Deserialize)]
#[cfg_attr(test, derive(schemars::JsonSchema))]
#[serde(rename_all = "camelCase", deny_unknown_fields)]
#[non_exhaustive]
pub struct ReportSpending {
    /// The fencing token of the attempt.
    pub token: u64,
    /// What the attempt has spent since it began. A repeated or lower amount changes nothing.
    #[cfg_attr(test, schemars(range(min = 0, max = 1_000_000)))]
    pub cost_usd: f64,
    /// The model that has caused the increase. Send it only after an answer with `runUsd`.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub model: Option<String>,
    /// Whether the increase is a guess, because `model` has no price or its answer broke off. Send it only after an
    /// answer with `marksGuesses`.
    #[serde(default, skip_serializing_if = "std::ops::Not::not")]
    pub is_guess: bool,
}

/// The answer to `POST /tasks/{id}/spending`. It includes the reported amount.
#[derive(Clone, Debug, Default, PartialEq, Serialize, Deserialize)]
#[cfg_attr(test, derive(schemars::JsonSchema))]
#[serde(rename_all = "camelCase")]
#[non_exhaustive]
pub struct Spending {
    /// What all attempts of the step have reported, including those of retried blocks and runs.
    pub step_usd: f64,
    /// The budgets that apply to the attempt. It must stop when one of them is used up.
    pub budgets: Vec<Budget>,
    /// How many attempts directly before this one were lost. An agent can continue their work.
    pub lost_attempts: u32,
    /// The cost of the outermost run, or of a task without a run. Absent before version 5 of the rules.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub run_usd: Option<f64>,
    /// How much more the attempt may spend while it cannot reach the cluster. Absent without a budget, and
    /// before version 5 of the rules.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub slice_usd: Option<f64>,
    /// Whether the attempt has ended. Its report still counts, but it must spend no more.
    #[serde(default, skip_serializing_if = "std::ops::Not::not")]
    pub has_ended: bool,
    /// Whether a report may have `isGuess`. Absent before version 6 of the rules.
    #[serde(default, skip_serializing_if = "std::ops::Not::not")]
    pub marks_guesses: bool,
    /// Whether the failure `MODEL_BUSY` pauses the task without using an attempt. Absent before version 6 of
    /// the rules.
    #[serde(default, skip_serializing_if = "std::ops::Not::not")]
    pub awaits_models: bool,
}

/// A limit on what agents may spend.
#[derive(Clone, Debug, Default, PartialEq, Serialize, Deserialize)]
#[cfg_attr(test, derive(schemars::JsonSchema))]
#[serde(rename_all = "camelCase")]
#[non_exhaustive]
pub struct Budget {
    /// `step`, `run` or `workflow`.
    pub scope: String,
    /// The path of the step, or the name of the workflow that sets the budget.
    pub name: String,
    /// The name of the account. Before version 5 of the rules, it is a state key, whose deletion resets it.
    pub key: String,
    /// The amount in the workflow file, plus all raises.
    pub limit_usd: f64,
    /// The amount that counts towards the limit so far.
    pub spent_usd: f64,
    /// Whether `spentUsd` includes a guess, for a model without a price or an answer that broke off.
    #[serde(default, skip_serializing_if = "std::ops::Not::not")]
    pub is_cost_guessed: bool,
    /// When the period of a workflow's budget ends. Absent if no period has begun.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub until: Option<Timestamp>,
    /// With `onExceeded: ask`, the further amount that an approval allows.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub ask_usd: Option<f64>,
}

impl Budget {
    /// The amount that is left. It is zero or negative if the budget is used up.
    #[must_use]
    pub fn left_usd(&self) -> f64 {
        self.limit_usd - self.spent_usd
    }
}

/// The account of a budget.
#[derive(Clone, Debug, Default, PartialEq, Serialize, Deserialize)]
#[cfg_attr(test, derive(schemars::JsonSchema))]
#[serde(rename_all = "camelCase")]
#[non_exhaustive]
pub struct BudgetAccount {
    /// The name of the account. It contains the id of the first run, or the name of the workflow.
    pub key: String,
    /// The amount in the file of the newest attempt, plus all raises. Absent until an agent uses the account
    /// under version 5 of the rules.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub limit_usd: Option<f64>,
    /// The sum of the raises. It ends with the period.
    pub raised_usd: f64,
    /// The amount that counts towards the limit so far.
    pub spent_usd: f64,
    /// Whether `spentUsd` includes a guess, for a model without a price or an answer that broke off.
    #[serde(default, skip_serializing_if = "std::ops::Not::not")]
    pub is_cost_guessed: bool,
    /// When the period of a workflow's budget ends. Absent if no period has begun.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub until: Option<Timestamp>,
}

/// The body of `POST /budgets/raise`.
#[derive(Clone, Debug, Default, PartialEq, Serialize, Deserialize)]
#[cfg_attr(test, derive(schemars::JsonSchema))]
#[serde(rename_all = "camelCase", deny_unknown_fields)]
#[non_exhaustive]
pub struct RaiseBudget {
    /// The name of the account.
    pub key: String,
    /// The amount to add to the limit.
    #[cfg_attr(test, schemars(range(min = 0.01, max = 1_000_000)))]
    pub by_usd: f64,
}

/// The answer to `GET /tasks/{id}/spending`.
#[derive(Clone, Debug, Default, PartialEq, Serialize, Deserialize)]
#[cfg_attr(test, derive(schemars::JsonSchema))]
#[serde(rename_all = "camelCase")]
#[non_exhaustive]
pub struct TaskCost {
    /// What all attempts of the task have reported.
    pub cost_usd: f64,
    /// Whether `costUsd` includes a guess, for a model without a price or an answer that broke off.
    #[serde(default, skip_serializing_if = "std::ops::Not::not")]
    pub is_cost_guessed: bool,
}

/// Explains why the cost of `models` may be a guess, and how to add prices.
#[must_use]
pub fn guessed_cost_warning(models: &[String]) -> String {
    format!(
        "the cost is a guess, because the worker has no price for {}, or because an answer broke off: the step's log says \
         which, and `orc worker --model-prices FILE` adds a price",
        models.join(", ")
    )
}

/// Converts millionths of a dollar, in which the cluster counts, to dollars.
#[must_use]
pub fn to_usd(micro_usd: u64) -> f64 {
    micro_usd as f64 / 1e6
}

/// Rounds to millionths of a dollar. A negative amount becomes 0.
#[must_use]
pub fn to_micro_usd(usd: f64) -> u64 {
    (usd * 1e6).round() as u64
}
