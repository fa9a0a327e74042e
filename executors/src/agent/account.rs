//! Reports an attempt's cost to the cluster, which answers with what is left of each budget.

use std::time::Duration;

use orc_client::wire::{Budget, LogStream, Spending, codes};
use orc_client::{TaskCtx, TaskError};
use tokio::time::{Instant, sleep};

pub(super) const BUDGET_UNSUPPORTED: &str = "BUDGET_UNSUPPORTED";
/// A budget with less than this amount left is used up. The margin absorbs rounding.
const LEFT_USD_MIN: f64 = 0.0001;
/// How often an agent that spends nothing checks whether other agents have used up a budget.
const CHECK_INTERVAL: Duration = Duration::from_secs(2);
const RETRY_PAUSE: Duration = Duration::from_secs(1);

/// The spending of one attempt, in US dollars.
pub(super) struct Account {
    ctx: TaskCtx,
    /// The cluster's last answer. `None` if the cluster does not record spending.
    spending: Option<Spending>,
    /// The amount that the last answer includes.
    reported_usd: f64,
    reported_at: Instant,
    /// `None` until the agent has told its cost.
    cost_usd: Option<f64>,
}

impl Account {
    /// Asks the cluster for the attempt's budgets. `expects_budget` says that the step's own file sets one.
    pub(super) async fn open(ctx: &TaskCtx, expects_budget: bool) -> Result<Self, TaskError> {
        let mut account = Self {
            ctx: ctx.clone(),
            spending: None,
            reported_usd: 0.0,
            reported_at: Instant::now(),
            cost_usd: None,
        };
        match ctx.alive_while(account.report()).await {
            Err(error) if error.code == BUDGET_UNSUPPORTED && !expects_budget => Ok(account),
            Err(error) => Err(error),
            Ok(()) => account.exceeded().map_or(Ok(account), Err),
        }
    }

    /// What is left of the tightest budget. `None` if the attempt has no budget.
    pub(super) fn left_usd(&self) -> Option<f64> {
        self.tightest().map(Budget::left_usd)
    }

    pub(super) fn lost_attempts(&self) -> u32 {
        self.spending.as_ref().map_or(0, |spending| spending.lost_attempts)
    }

    pub(super) fn cost_usd(&self) -> Option<f64> {
        self.cost_usd
    }

    /// The cost of all attempts of the step, as far as it is known.
    pub(super) fn total_usd(&self) -> Option<f64> {
        let unreported = (self.cost_usd? - self.reported_usd).max(0.0);
        Some(rounded(self.spending.as_ref()?.step_usd + unreported))
    }

    /// Notes what the attempt has spent since it began. An amount below an earlier one is out of date.
    pub(super) fn set_cost(&mut self, usd: f64) {
        self.cost_usd = Some(rounded(usd.max(self.cost_usd.unwrap_or_default())));
    }

    /// Reports the cost if it has grown or the last answer is old. Fails if the agent must stop.
    pub(super) async fn check(&mut self) -> Result<(), TaskError> {
        if self.has_unreported_cost() || self.reported_at.elapsed() >= CHECK_INTERVAL {
            self.report().await?;
        }
        self.exceeded().map_or(Ok(()), Err)
    }

    /// Reports the final cost. An error does not fail the attempt, because a retry would only spend more.
    pub(super) async fn close(&mut self) {
        let ctx = self.ctx.clone();
        if self.has_unreported_cost()
            && let Err(error) = ctx.alive_while(self.report()).await
        {
            ctx.log_to(&LogStream::Stderr, format!("the last cost was not recorded: {}", error.message));
        }
    }

    /// Returns an error if a budget is used up.
    pub(super) fn exceeded(&self) -> Option<TaskError> {
        let budget = self.tightest().filter(|budget| budget.left_usd() < LEFT_USD_MIN)?;
        let Budget { scope, name, key, limit_usd, spent_usd, until, .. } = budget;
        let owner = match scope.as_str() {
            "run" => format!("this run of `{name}`"),
            _ => format!("the {scope} `{name}`"),
        };
        let wait = until.map(|until| format!("wait until {until}, ")).unwrap_or_default();
        let message = format!(
            "the budget of {owner} is used up, with {spent_usd:.4} of {limit_usd} USD spent: {wait}raise the \
             budget for new runs, or reset it with `orc state delete {key}`"
        );
        Some(TaskError::permanent("BUDGET_EXCEEDED", message))
    }

    fn tightest(&self) -> Option<&Budget> {
        self.spending.as_ref()?.budgets.iter().min_by(|a, b| a.left_usd().total_cmp(&b.left_usd()))
    }

    fn has_unreported_cost(&self) -> bool {
        self.spending.is_some() && self.cost_usd.is_some_and(|cost| cost > self.reported_usd)
    }

    /// Sends the cost. While the cluster is unreachable, this keeps trying until the attempt must end.
    async fn report(&mut self) -> Result<(), TaskError> {
        let unsupported = || {
            let message =
                "the step has a budget, but the worker's node records no spending: upgrade all nodes";
            TaskError::new(BUDGET_UNSUPPORTED, message)
        };
        let (ctx, usd) = (&self.ctx, self.cost_usd.unwrap_or_default());
        let tasks = ctx.client().ok_or_else(unsupported)?.tasks();
        let spending = loop {
            match tasks.report_spending(ctx.task_id(), ctx.token(), usd).await {
                Ok(spending) => break spending,
                Err(error) if error.code() == codes::NOT_FOUND => return Err(unsupported()),
                Err(error) if error.is_retryable() && !ctx.is_cancelled() => sleep(RETRY_PAUSE).await,
                Err(error) => {
                    let message = format!("the cluster did not take the report of the agent's cost: {error}");
                    return Err(TaskError::new("BUDGET_UNAVAILABLE", message));
                }
            }
        };
        (self.spending, self.reported_usd, self.reported_at) = (Some(spending), usd, Instant::now());
        Ok(())
    }
}

/// Rounds to millionths of a dollar, as the cluster does.
fn rounded(usd: f64) -> f64 {
    (usd * 1e6).round() / 1e6
}
