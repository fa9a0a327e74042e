//! Charges a run's budgets exactly once. The cluster counts by attempt, so a repeated report of an amount could count
//! twice. One step therefore records the new total of all attempts, and a second step reports what is missing from it.

use serde::{Deserialize, Serialize};

use super::engine::{Engine, Exit};
use super::flow::value_of;
use super::{Flow, misused};
use crate::TaskError;
use crate::wire::journal::JournalEntry;
use crate::wire::{Spending, to_micro_usd, to_usd};

const BUDGET_EXCEEDED: &str = "BUDGET_EXCEEDED";
const USD_MAX: f64 = 1_000_000.0;

#[derive(Serialize, Deserialize)]
#[serde(rename_all = "camelCase", deny_unknown_fields)]
struct Total {
    step_total_usd: f64,
}

impl Flow {
    /// Charges US dollars to the run and its budgets. A replay does not charge them again. Do not combine this with
    /// [`Tasks::report_spending`](crate::Tasks::report_spending).
    ///
    /// # Errors
    /// Returns `BUDGET_EXCEEDED` if a budget is now used up. The amount still counts.
    pub async fn spend(&mut self, usd: f64) -> Result<(), TaskError> {
        if !(0.0..=USD_MAX).contains(&usd) {
            return Err(misused(format!("spend needs an amount from 0 to {USD_MAX}, not {usd}")));
        }
        let engine = self.engine.clone();
        // The money is gone, so a cancellation waits for the next call.
        let total = self.step("spend", usd, |usd| add(&engine, usd)).ignoring_cancel().await?;
        self.step("budget", total.step_total_usd, |total| charge(&engine, total)).ignoring_cancel().await
    }
}

/// The total that an entry of `spend` has recorded, in millionths of a dollar. It is 0 for any other entry.
pub(super) fn total_in(entry: &JournalEntry) -> u64 {
    let is_spend = entry.key.rsplit('/').next().is_some_and(|call| call.starts_with("spend#"));
    let total = is_spend.then(|| value_of::<Total>(entry).ok()).flatten();
    total.map_or(0, |total| to_micro_usd(total.step_total_usd))
}

async fn add(engine: &Engine, usd: f64) -> Result<Total, TaskError> {
    let before = spent_before(engine).await?;
    let mut replay = engine.replay.lock();
    replay.spend_total = replay.spend_total.max(before) + to_micro_usd(usd);
    Ok(Total { step_total_usd: to_usd(replay.spend_total) })
}

async fn charge(engine: &Engine, total_usd: f64) -> Result<(), TaskError> {
    let missing = to_micro_usd(total_usd).saturating_sub(spent_before(engine).await?);
    let spending = report(engine, missing).await?;
    let Some(budget) = spending.budgets.iter().find(|budget| budget.left_usd() <= 0.0) else { return Ok(()) };
    let message = format!(
        "the budget of the {} {} is used up: ${:.2} of ${:.2}. Raise it, and retry the run",
        budget.scope, budget.name, budget.spent_usd, budget.limit_usd
    );
    Err(TaskError::permanent(BUDGET_EXCEEDED, message))
}

async fn spent_before(engine: &Engine) -> Result<u64, TaskError> {
    let read = async || Ok(to_micro_usd(report(engine, 0).await?.step_usd));
    engine.spent_before.get_or_try_init(read).await.copied()
}

/// A refusal is no failure of the step. The step returns `parked`, which is never recorded, and the refusal ends the
/// attempt.
async fn report(engine: &Engine, micro_usd: u64) -> Result<Spending, TaskError> {
    engine.host.report_spending(to_usd(micro_usd)).await.map_err(|refusal| {
        engine.replay.lock().halt = Some(Exit::Aborted(refusal));
        TaskError::parked()
    })
}
