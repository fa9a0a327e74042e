//! Executes a function as the handler of a worker, against the journal in the cluster.

use std::time::Duration;

use futures::future::BoxFuture;
use serde::de::DeserializeOwned;
use tokio::sync::watch;

use super::engine::{Exit, Host, execute};
use super::{Body, Untyped};
use crate::http::Call;
use crate::wire::journal::{JOURNAL_DIVERGED, JournalPage, SyncJournal};
use crate::wire::{Ending, Raw, ReportSpending, Spending, WaitFor, codes, paths};
use crate::{Error, TaskCtx, TaskError, TaskHandler, backoff};

pub(crate) struct FunctionHandler {
    body: Body,
    is_draining: watch::Receiver<bool>,
    is_leaving: watch::Receiver<bool>,
}

impl FunctionHandler {
    pub(crate) fn new(
        function: &Untyped,
        is_draining: watch::Receiver<bool>,
        is_leaving: watch::Receiver<bool>,
    ) -> Self {
        Self { body: function.body.clone(), is_draining, is_leaving }
    }
}

impl TaskHandler for FunctionHandler {
    fn run(&self, ctx: TaskCtx, payload: Raw) -> BoxFuture<'static, Result<Raw, TaskError>> {
        let body = self.body.clone();
        let host = Box::new(Cluster {
            ctx: ctx.clone(),
            is_draining: self.is_draining.clone(),
            is_leaving: self.is_leaving.clone(),
        });
        Box::pin(async move {
            match execute(&body, host, ctx.clone(), payload, ctx.journal_length()).await {
                Exit::Returned(result) => result,
                Exit::Aborted(error) => Err(error),
                Exit::Stopped => Err(TaskError::cancelled("the attempt was asked to stop")),
                Exit::Parked { seen } => {
                    let mut ending = Ending::wait(WaitFor::Journal);
                    ending.seen = Some(seen);
                    ctx.end_without_verdict(ending);
                    Err(TaskError::permanent(codes::TASK_PARKED, "the function waits without a slot"))
                }
                Exit::Diverged { message, .. } => {
                    ctx.end_without_verdict(Ending::wait(WaitFor::Resume));
                    Err(TaskError::permanent(JOURNAL_DIVERGED, message))
                }
            }
        })
    }
}

struct Cluster {
    ctx: TaskCtx,
    is_draining: watch::Receiver<bool>,
    is_leaving: watch::Receiver<bool>,
}

impl Host for Cluster {
    fn sync(&self, mut request: SyncJournal) -> BoxFuture<'_, Result<JournalPage, TaskError>> {
        request.token = self.ctx.token();
        let call = Call::post_repeatable(paths::fill(paths::TASK_JOURNAL, self.ctx.task_id()), &request);
        let (wait, is_write) = (request.wait.map(Duration::from), !request.entries.is_empty());
        let call = call.map(|call| call.server_wait(wait.unwrap_or_default()));
        Box::pin(self.repeat(call, is_write))
    }

    fn report_spending(&self, usd: f64) -> BoxFuture<'_, Result<Spending, TaskError>> {
        let mut report = ReportSpending::default();
        (report.token, report.cost_usd) = (self.ctx.token(), usd);
        let call = Call::post_repeatable(paths::fill(paths::TASK_SPENDING, self.ctx.task_id()), &report);
        Box::pin(self.repeat(call, false))
    }

    fn pause(&self, length: Duration) -> BoxFuture<'_, ()> {
        Box::pin(self.ctx.alive_while(tokio::time::sleep(length)))
    }

    fn slot_needed(&self) -> BoxFuture<'_, ()> {
        let mut is_draining = self.is_draining.clone();
        Box::pin(self.ctx.alive_while(async move {
            tokio::select! {
                _ = is_draining.wait_for(|is_draining| *is_draining) => {}
                () = self.ctx.cancelled() => {}
            }
        }))
    }

    /// A task without a run cannot park.
    fn is_leaving(&self) -> bool {
        *self.is_leaving.borrow() && self.ctx.run_id().is_some()
    }
}

impl Cluster {
    /// Repeats a call until the cluster answers it.
    async fn repeat<T: DeserializeOwned>(
        &self,
        call: Result<Call, Error>,
        is_write: bool,
    ) -> Result<T, TaskError> {
        let client = self.ctx.client().expect("a worker gives each attempt its client");
        let (call, mut failures) = (call.map_err(refusal)?, 0);
        loop {
            if is_write {
                self.ctx.restart_clock();
                self.ctx.heartbeat_if_required();
            }
            match client.call(call.clone()).await {
                Ok(answer) => return Ok(answer),
                Err(error) if error.is_retryable() && error.code() != codes::STALE_ATTEMPT => {
                    tracing::debug!(task = self.ctx.task_id(), %error, "repeating a call of a function");
                }
                Err(error) => return Err(refusal(error)),
            }
            tokio::time::sleep(backoff::pause(failures)).await;
            failures = failures.saturating_add(1);
        }
    }
}

/// Another attempt can only help if the token or the node was at fault.
fn refusal(error: Error) -> TaskError {
    let retryable = error.problem().is_some_and(|problem| matches!(problem.status, 401 | 403 | 500..));
    TaskError { retryable, ..TaskError::new(error.code(), format!("the function cannot continue: {error}")) }
}
