//! Reports an attempt's cost to the cluster, which answers with what is left of each budget.

use std::collections::{BTreeSet, VecDeque};
use std::sync::{Arc, Mutex, MutexGuard, PoisonError};
use std::time::Duration;

use futures::FutureExt;
use futures::future::BoxFuture;
use orc_client::wire::questions::Question;
use orc_client::wire::{Budget, LogStream, ReportSpending, Spending, codes, to_micro_usd, to_usd};
use orc_client::{Budgets, Client, Error, TaskCtx, TaskError};
use tokio::time::{Instant, sleep};

pub(super) const BUDGET_UNSUPPORTED: &str = "BUDGET_UNSUPPORTED";
const BUDGET_UNAVAILABLE: &str = "BUDGET_UNAVAILABLE";
/// A budget with fewer millionths of a dollar left is used up, as in the cluster's rules.
const LEFT_MIN: u64 = 100;
/// How often an agent that spends nothing checks whether other agents have used up a budget.
const CHECK_INTERVAL: Duration = Duration::from_secs(2);
const WATCH_INTERVAL: Duration = Duration::from_millis(50);
/// A shorter silence of the cluster, such as an election, stops no agent.
const OUTAGE_MIN: Duration = Duration::from_secs(10);
const RETRY_PAUSE: Duration = Duration::from_millis(500);
const RETRY_TIME_MAX: Duration = Duration::from_hours(1);
/// How long a cancelled attempt waits for its last report, which then goes on in the background.
const CANCEL_WAIT: Duration = Duration::from_secs(2);
/// Further amounts are added to the last waiting report, whatever its model.
const WAITING_MAX: usize = 256;
const GUESSED_MODELS_MAX: usize = 8;

/// The spending of one attempt. Clones share it.
#[derive(Clone)]
pub(super) struct Account {
    ctx: TaskCtx,
    reporter: Arc<Reporter>,
}

impl Account {
    /// Asks the cluster for the attempt's budgets. `expects_budget` says that the step's own file sets one.
    pub(super) async fn open(ctx: &TaskCtx, expects_budget: bool) -> Result<Self, TaskError> {
        let account = Self { ctx: ctx.clone(), reporter: Arc::new(Reporter::of(ctx)) };
        match account.report().await {
            Err(error) if error.code == BUDGET_UNSUPPORTED && !expects_budget => Ok(account),
            Err(error) => Err(error),
            Ok(()) => account.exceeded().filter(|_| account.question().is_none()).map_or(Ok(account), Err),
        }
    }

    /// What is left of the tightest budget. `None` if the attempt has no budget.
    pub(super) fn left_usd(&self) -> Option<f64> {
        self.tally().budgets().map(Budget::left_usd).min_by(f64::total_cmp)
    }

    /// Whether one of the budgets has `onExceeded: ask`.
    pub(super) fn asks(&self) -> bool {
        self.tally().budgets().any(|budget| budget.ask_usd.is_some())
    }

    pub(super) fn lost_attempts(&self) -> u32 {
        self.tally().answer.as_ref().map_or(0, |answer| answer.lost_attempts)
    }

    /// Whether the cluster's rules know `MODEL_BUSY`.
    pub(super) fn awaits_models(&self) -> bool {
        self.tally().answer.as_ref().is_some_and(|answer| answer.awaits_models)
    }

    pub(super) fn cost_usd(&self) -> Option<f64> {
        self.tally().cost.map(to_usd)
    }

    /// The cost of all attempts of the step, as far as it is known.
    pub(super) fn total_usd(&self) -> Option<f64> {
        let tally = self.tally();
        let unreported = tally.cost? - tally.reported;
        Some(to_usd(to_micro_usd(tally.answer.as_ref()?.step_usd).saturating_add(unreported)))
    }

    /// The models whose cost includes a guess.
    pub(super) fn guessed_models(&self) -> Vec<String> {
        self.tally().guessed_models.iter().cloned().collect()
    }

    /// Names the model for the amounts of [`Account::set_cost`].
    pub(super) fn set_model(&self, model: &str) {
        self.tally().model = Some(model.to_owned());
    }

    /// Notes what the attempt has spent since it began. An amount below an earlier one is out of date.
    pub(super) fn set_cost(&self, usd: f64) {
        let mut tally = self.tally();
        let (model, amount) =
            (tally.model.clone(), to_micro_usd(usd).saturating_sub(tally.cost.unwrap_or(0)));
        self.add(&mut tally, Cause { model, is_guess: false }, amount);
    }

    fn add(&self, tally: &mut Tally, cause: Cause, amount: u64) {
        let was_idle = tally.waiting.is_empty();
        tally.add(cause, amount);
        if was_idle && !tally.waiting.is_empty() {
            let reporter = Arc::clone(&self.reporter);
            // A failed report stays in the queue, so the next caller gets its error.
            tokio::spawn(async move { reporter.flush().await.ok() });
        }
    }

    /// Returns when an agent must be stopped whose requests do not pass the proxy.
    pub(super) async fn watch(&self) -> TaskError {
        if self.left_usd().is_none() {
            return std::future::pending().await;
        }
        let used_up = async {
            loop {
                if let Err(error) = self.check().await {
                    break error;
                }
                sleep(WATCH_INTERVAL).await;
            }
        };
        let cut_off = async {
            while !self.has_used_slice() {
                sleep(WATCH_INTERVAL).await;
            }
            let message =
                "the worker cannot reach the cluster, and the agent has spent its slice of the budget";
            TaskError::new(BUDGET_UNAVAILABLE, message)
        };
        tokio::select! {
            error = used_up => error,
            error = cut_off => error,
        }
    }

    /// Fails if a budget is used up. An old answer of the cluster is renewed first.
    async fn check(&self) -> Result<(), TaskError> {
        let is_old = self.tally().answered_at.is_none_or(|at| at.elapsed() >= CHECK_INTERVAL);
        if is_old {
            self.reporter.flush().await?;
        }
        self.obstacle().map_or(Ok(()), Err)
    }

    /// Why the agent may spend no more.
    fn obstacle(&self) -> Option<TaskError> {
        if self.tally().answer.as_ref().is_some_and(|answer| answer.has_ended) {
            return Some(TaskError::new(BUDGET_UNAVAILABLE, "the cluster has ended this attempt"));
        }
        self.exceeded()
    }

    fn has_used_slice(&self) -> bool {
        let tally = self.tally();
        let slice = tally.answer.as_ref().and_then(|answer| answer.slice_usd);
        tally.answered_at.is_some_and(|at| at.elapsed() >= OUTAGE_MIN)
            && slice.is_some_and(|slice| tally.cost.unwrap_or(0) - tally.reported > to_micro_usd(slice))
    }

    /// Reads the budgets again, and forgets an earlier refusal.
    pub(super) async fn refresh(&self) -> Result<(), TaskError> {
        self.tally().refusal = None;
        if self.left_usd().is_some() { self.report().await } else { Ok(()) }
    }

    /// Waits until the budgets include all that the attempt has spent.
    pub(super) async fn settle(&self) -> Result<(), TaskError> {
        let is_recorded = self.tally().waiting.is_empty();
        if is_recorded || self.left_usd().is_none() { Ok(()) } else { self.report().await }
    }

    /// Why the proxy has refused a request of the agent.
    pub(super) fn refusal(&self) -> Option<TaskError> {
        self.tally().refusal.clone()
    }

    /// Waits until the cost is recorded. An error does not fail the attempt, because a retry would only spend more.
    pub(super) async fn close(&self) {
        let is_recorded = self.tally().waiting.is_empty();
        if !is_recorded && let Err(error) = self.report().await {
            self.ctx
                .log_to(&LogStream::Stderr, format!("the last cost is not recorded yet: {}", error.message));
        }
    }

    /// Returns an error if a budget is used up.
    pub(super) fn exceeded(&self) -> Option<TaskError> {
        let tally = self.tally();
        let budget = tally.used_up()?;
        let Budget { key, limit_usd, spent_usd, until, .. } = budget;
        let wait = until.map(|until| format!("wait until {until}, or ")).unwrap_or_default();
        let remedy = match tally.has_meter() {
            true => format!("raise it with `orc budget raise {key} USD`"),
            false => format!("reset it with `orc state delete {key}`"),
        };
        let message = format!(
            "the budget of {} is used up, with {spent_usd:.4} of {limit_usd} USD spent: {wait}{remedy}, and \
             retry the run{}",
            owner(budget),
            guess_note(budget)
        );
        Some(TaskError::permanent("BUDGET_EXCEEDED", message))
    }

    /// The question whose approval raises a used-up budget. Only a new limit, period or first guess changes it.
    pub(super) fn question(&self) -> Option<Question> {
        let tally = self.tally();
        let budget = tally.used_up()?;
        let (owner, limit, further) = (owner(budget), budget.limit_usd, budget.ask_usd?);
        let prompt = format!(
            "The budget of {owner}, {limit} USD, is used up{}. May its agents spend another {further} USD?",
            guess_note(budget)
        );
        let mut question =
            Question::new(budget.until.map(|until| until.to_string()).unwrap_or_default(), prompt);
        (question.kind, question.budget) = ("budget".to_owned(), Some(budget.key.clone()));
        Some(question)
    }

    async fn report(&self) -> Result<(), TaskError> {
        let cancelled = self.ctx.cancelled().then(|()| sleep(CANCEL_WAIT));
        tokio::select! {
            reported = self.ctx.alive_while(self.reporter.flush()) => reported,
            () = cancelled => Err(TaskError::new(BUDGET_UNAVAILABLE, "the cluster did not answer before the attempt had to stop")),
        }
    }

    fn tally(&self) -> MutexGuard<'_, Tally> {
        self.reporter.tally()
    }
}

impl crate::proxy::Meter for Account {
    /// Each request needs a new answer of the cluster, so only requests in flight can exceed a budget.
    fn admit(&self) -> BoxFuture<'_, Result<(), TaskError>> {
        async move {
            if self.left_usd().is_none() {
                return Ok(());
            }
            let Some(error) = self.report().await.err().or_else(|| self.obstacle()) else { return Ok(()) };
            self.tally().refusal = Some(error.clone());
            Err(error)
        }
        .boxed()
    }

    fn charge(&self, model: &str, micros: u64, is_guess: bool) {
        let mut tally = self.tally();
        if is_guess && tally.guessed_models.len() < GUESSED_MODELS_MAX {
            tally.guessed_models.insert(model.to_owned());
        }
        self.add(&mut tally, Cause { model: Some(model.to_owned()), is_guess }, micros);
    }
}

fn owner(budget: &Budget) -> String {
    match budget.scope.as_str() {
        "run" => format!("this run of `{}`", budget.name),
        scope => format!("the {scope} `{}`", budget.name),
    }
}

fn guess_note(budget: &Budget) -> &'static str {
    if budget.is_cost_guessed {
        " (its cost includes a guess: an answer broke off, or `orc worker --model-prices` lacks a price)"
    } else {
        ""
    }
}

/// Sends the reports of one attempt. It outlives the attempt until they have arrived.
struct Reporter {
    budgets: Option<Budgets>,
    task: String,
    token: u64,
    tally: Mutex<Tally>,
    /// Keeps the reports, and so their answers, in order.
    sending: tokio::sync::Mutex<()>,
}

impl Reporter {
    fn of(ctx: &TaskCtx) -> Self {
        Self {
            budgets: ctx.client().map(Client::budgets),
            task: ctx.task_id().to_owned(),
            token: ctx.token(),
            tally: Mutex::default(),
            sending: tokio::sync::Mutex::default(),
        }
    }

    /// Sends all waiting reports. If there is none, it repeats the last one for a new answer.
    async fn flush(&self) -> Result<(), TaskError> {
        let _turn = self.sending.lock().await;
        loop {
            let (total, Cause { model, is_guess }) = self.tally().next_report();
            let mut report = ReportSpending::default();
            (report.token, report.cost_usd, report.model) = (self.token, to_usd(total), model);
            report.is_guess = is_guess;
            let answer = Box::pin(self.send(&report)).await?;
            let mut tally = self.tally();
            (tally.answer, tally.answered_at, tally.reported) = (Some(answer), Some(Instant::now()), total);
            tally.waiting.retain(|(waiting, _)| *waiting > total);
            if tally.waiting.is_empty() {
                return Ok(());
            }
        }
    }

    async fn send(&self, report: &ReportSpending) -> Result<Spending, TaskError> {
        let (budgets, started) = (self.budgets.as_ref().ok_or_else(unsupported)?, Instant::now());
        loop {
            match budgets.report(&self.task, report).await {
                Err(error) if error.is_retryable() && started.elapsed() < RETRY_TIME_MAX => {
                    sleep(RETRY_PAUSE).await
                }
                answer => return answer.map_err(|error| refused(&error)),
            }
        }
    }

    fn tally(&self) -> MutexGuard<'_, Tally> {
        self.tally.lock().unwrap_or_else(PoisonError::into_inner)
    }
}

fn unsupported() -> TaskError {
    let message = "the step has a budget, but the worker's node records no spending: upgrade all nodes";
    TaskError::new(BUDGET_UNSUPPORTED, message)
}

fn refused(error: &Error) -> TaskError {
    let message = format!("the cluster did not take the report of the agent's cost: {error}");
    match error.code() {
        codes::NOT_FOUND => unsupported(),
        codes::INVALID_TRANSITION => {
            TaskError::permanent(BUDGET_UNAVAILABLE, format!("the step's budgets cannot be read: {error}"))
        }
        _ => TaskError::new(BUDGET_UNAVAILABLE, message),
    }
}

/// The amounts of one attempt, in millionths of a dollar.
#[derive(Default)]
struct Tally {
    /// `None` until the agent or the proxy has told a cost.
    cost: Option<u64>,
    /// The part of the cost that `answer` includes.
    reported: u64,
    /// The totals to report, each with the cause of its increase.
    waiting: VecDeque<(u64, Cause)>,
    model: Option<String>,
    /// `None` if the cluster does not record spending.
    answer: Option<Spending>,
    answered_at: Option<Instant>,
    refusal: Option<TaskError>,
    guessed_models: BTreeSet<String>,
}

#[derive(Clone, Debug, Default, PartialEq)]
struct Cause {
    model: Option<String>,
    is_guess: bool,
}

impl Tally {
    fn add(&mut self, cause: Cause, amount: u64) {
        let total = self.cost.unwrap_or(0).saturating_add(amount);
        self.cost = Some(total);
        if amount == 0 || self.answer.is_none() {
            return;
        }
        let is_full = self.waiting.len() == WAITING_MAX;
        match self.waiting.back_mut().filter(|last| is_full || last.1 == cause) {
            // A sum with a guess is a guess.
            Some(last) if cause.is_guess => *last = (total, cause),
            Some(last) => last.0 = total,
            None => self.waiting.push_back((total, cause)),
        }
    }

    fn next_report(&self) -> (u64, Cause) {
        let (total, mut cause) = self.waiting.front().cloned().unwrap_or((self.reported, Cause::default()));
        // An older node refuses a report with these fields.
        cause.model = cause.model.filter(|_| self.has_meter());
        cause.is_guess &= self.answer.as_ref().is_some_and(|answer| answer.marks_guesses);
        (total, cause)
    }

    /// Whether the cluster records spending in its rules, and not in state keys.
    fn has_meter(&self) -> bool {
        self.answer.as_ref().is_some_and(|answer| answer.run_usd.is_some())
    }

    fn budgets(&self) -> impl Iterator<Item = &Budget> {
        self.answer.iter().flat_map(|answer| &answer.budgets)
    }

    /// Prefers a budget that does not ask, because no approval could let the agent continue.
    fn used_up(&self) -> Option<&Budget> {
        let used_up = self.budgets().filter(|budget| to_micro_usd(budget.left_usd()) < LEFT_MIN);
        used_up.min_by_key(|budget| budget.ask_usd.is_some())
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_guess_is_reported_by_itself_and_only_to_a_cluster_that_marks_it() {
        for marks_guesses in [false, true] {
            let mut answer = Spending::default();
            (answer.run_usd, answer.marks_guesses) = (Some(0.0), marks_guesses);
            let mut tally = Tally { answer: Some(answer), ..Tally::default() };
            let cause = |is_guess| Cause { model: Some("model".to_owned()), is_guess };
            for is_guess in [true, true, false] {
                tally.add(cause(is_guess), 10);
            }
            assert_eq!(tally.next_report(), (20, cause(marks_guesses)));
        }
    }
}
