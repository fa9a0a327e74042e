//! Waits for the end of a run, and its result.

use std::future::{Future, IntoFuture};
use std::pin::Pin;
use std::time::Duration;

use serde::de::DeserializeOwned;
use tokio::time::Instant;

use crate::http::Call;
use crate::runs::Start;
use crate::wire::{RunStatus, RunView, StartQuery, StepView, WaitQuery, paths};
use crate::{Client, Error, backoff};

/// The maximum duration of one long-poll request.
const POLL: Duration = Duration::from_secs(20);

pub(crate) type BoxedCall<T> = Pin<Box<dyn Future<Output = Result<T, Error>> + Send>>;

/// Waits for a run to end. Await this value to get the [`RunResult`].
#[derive(Debug)]
#[must_use = "the wait only begins when it is awaited"]
pub struct RunWait {
    pub(crate) client: Client,
    pub(crate) of: WaitTarget,
    pub(crate) timeout: Option<Duration>,
}

#[derive(Debug)]
pub(crate) enum WaitTarget {
    /// The id of an existing run.
    Run(String),
    /// A run that must be started before the wait begins.
    Start(Box<Start>),
}

impl RunWait {
    /// Sets a timeout after which the wait fails with [`Error::DeadlineExceeded`]. By default, the wait
    /// continues for as long as nodes answer.
    pub fn timeout(mut self, timeout: Duration) -> Self {
        self.timeout = Some(timeout);
        self
    }
}

impl IntoFuture for RunWait {
    type Output = Result<RunResult, Error>;
    type IntoFuture = BoxedCall<RunResult>;

    fn into_future(self) -> Self::IntoFuture {
        Box::pin(async move {
            let begun = Instant::now();
            let id = match self.of {
                WaitTarget::Run(id) => id,
                WaitTarget::Start(start) => {
                    let wait = self.timeout.map_or(POLL, |timeout| timeout.min(POLL));
                    let query = StartQuery { wait: Some(millis(wait)) };
                    let view: RunView = self.client.call(start.call()?.query(&query).patience(wait)).await?;
                    if view.status.is_terminal() {
                        return Ok(RunResult { view });
                    }
                    view.id
                }
            };
            let path = paths::fill(paths::RUN_WAIT, &id);
            let ended = |view: &RunView| view.status.is_terminal();
            wait_until(&self.client, &path, (begun, self.timeout), ended).await.map(|view| RunResult { view })
        })
    }
}

fn millis(duration: Duration) -> u64 {
    u64::try_from(duration.as_millis()).unwrap_or(u64::MAX)
}

/// Repeats a request to `path` until `ended` accepts the answer, or until `timeout` has passed since `begun`.
pub(crate) async fn wait_until<T: DeserializeOwned>(
    client: &Client,
    path: &str,
    (begun, timeout): (Instant, Option<Duration>),
    ended: impl Fn(&T) -> bool,
) -> Result<T, Error> {
    let mut attempts = 0;
    loop {
        let remaining = timeout.map_or(POLL, |timeout| timeout.saturating_sub(begun.elapsed()).min(POLL));
        let query = WaitQuery { timeout: Some(millis(remaining)) };
        let asked = Instant::now();
        let view: T = client.call(Call::get(path).query(&query).patience(remaining)).await?;
        attempts += 1;
        match timeout {
            _ if ended(&view) => return Ok(view),
            Some(timeout) if begun.elapsed() >= timeout => {
                return Err(Error::DeadlineExceeded { timeout, attempts, executed: None, last: None });
            }
            // A node may answer early, for example while it shuts down. Sleep to avoid a busy loop.
            _ if asked.elapsed() < remaining => tokio::time::sleep(backoff::pause(0)).await,
            _ => {}
        }
    }
}

/// The result of a run that has ended.
#[derive(Clone, Debug)]
pub struct RunResult {
    view: RunView,
}

impl RunResult {
    /// The final status of the run.
    #[must_use]
    pub fn status(&self) -> &RunStatus {
        &self.view.status
    }

    /// The steps of the run, in the order of the definition.
    #[must_use]
    pub fn steps(&self) -> &[StepView] {
        &self.view.steps
    }

    /// The complete final state of the run.
    #[must_use]
    pub fn view(&self) -> &RunView {
        &self.view
    }

    /// Deserializes the outputs of the run. Missing outputs are treated as `null`.
    ///
    /// # Errors
    /// [`Error::NotCompleted`] if the run did not complete, [`Error::Decode`] if its outputs do not have the
    /// shape of `T`.
    pub fn output<T: DeserializeOwned>(&self) -> Result<T, Error> {
        let view = &self.view;
        if view.status != RunStatus::Completed {
            let (id, status, error) = (view.id.clone(), view.status.to_string(), view.error.clone());
            return Err(Error::NotCompleted { id, status, error });
        }
        serde_json::from_str(view.outputs.as_deref().map_or("null", |raw| raw.get())).map_err(Error::Decode)
    }
}
