//! Steps: code that runs in this process, with retries, and whose result is recorded.

use std::marker::PhantomData;
use std::panic::AssertUnwindSafe;
use std::time::Duration;

use futures::FutureExt;
use futures::future::BoxFuture;
use serde::Serialize;
use serde::de::DeserializeOwned;

use super::engine::Exit;
use super::flow::{Care, Encoded, OnDrop, arguments, too_large};
use super::{Flow, RESULT_TOO_LARGE};
use crate::wire::journal::{EntryKind, EntryState, JournalEntry, NewEntry};
use crate::wire::{Ending, Raw, codes};
use crate::worker::panicked;
use crate::{TaskError, json};

const ATTEMPTS: u32 = 3;
const PAUSE_FIRST: Duration = Duration::from_millis(200);
const PAUSE_MAX: Duration = Duration::from_secs(30);

/// A step that runs when it is awaited. See [`Flow::step`].
#[must_use = "a step only runs when it is awaited"]
pub struct Step<'a, T> {
    flow: &'a mut Flow,
    plan: Plan<'a>,
    result: PhantomData<fn() -> T>,
}

/// A step without its types, so that a program has one copy of the code that executes it.
struct Plan<'a> {
    name: &'a str,
    key: Option<String>,
    has_effects: bool,
    ignores_cancel: bool,
    attempts: Option<u32>,
    pause_first: Duration,
    arguments: Encoded,
    work: Work<'a>,
}

type Work<'a> = Box<dyn FnMut() -> BoxFuture<'a, Result<Encoded, TaskError>> + Send + 'a>;

impl Flow {
    /// Calls `work(arguments)`, and records its result or its last error. A replay returns that without calling
    /// `work`, and pauses the run if the arguments have changed. Pass a reference, a tuple for several arguments, or
    /// `()`.
    ///
    /// A step that is interrupted runs again, unless it has [`effects`](Step::effects). A panic counts as an error.
    pub fn step<'a, A, T, F, W>(&'a mut self, name: &'a str, arguments: A, work: F) -> Step<'a, T>
    where
        A: Serialize + Clone + Send + 'a,
        T: Serialize + DeserializeOwned,
        F: FnOnce(A) -> W + Clone + Send + 'a,
        W: Future<Output = Result<T, TaskError>> + Send + 'a,
    {
        let encoded = json::raw(&arguments);
        let work: Work<'a> = Box::new(move || {
            let work = work.clone()(arguments.clone());
            Box::pin(async move { Ok(json::raw(&work.await?)) })
        });
        Step { flow: self, plan: Plan::new(name, encoded, work), result: PhantomData }
    }
}

impl<T> Step<'_, T> {
    /// Says that the step must not run twice, like a payment. Its start is recorded first. After an interruption, it
    /// returns `OUTCOME_UNKNOWN` instead of running again.
    pub fn effects(mut self) -> Self {
        self.plan.has_effects = true;
        self
    }

    /// Sets how often the step is tried while its error is retryable. The default is 3, or 1 with `effects`.
    pub fn attempts(mut self, attempts: u32) -> Self {
        self.plan.attempts = Some(attempts);
        self
    }

    /// Sets the pause after the first failure (default 200 ms), which doubles up to 30 s.
    /// [`TaskError::retry_after`] takes precedence.
    pub fn backoff(mut self, first: Duration) -> Self {
        self.plan.pause_first = first;
        self
    }

    /// Identifies the step by this key instead of a count, so that the order of such steps may change. A branch can
    /// use each key once for each name.
    pub fn key(mut self, key: impl Into<String>) -> Self {
        self.plan.key = Some(key.into());
        self
    }

    pub(super) fn ignoring_cancel(mut self) -> Self {
        self.plan.ignores_cancel = true;
        self
    }
}

impl<'a, T: DeserializeOwned + 'a> IntoFuture for Step<'a, T> {
    type Output = Result<T, TaskError>;
    type IntoFuture = BoxFuture<'a, Self::Output>;

    fn into_future(self) -> Self::IntoFuture {
        let Self { flow, plan, .. } = self;
        Box::pin(async move {
            let entry = plan.run(flow).await?;
            flow.result(entry).await
        })
    }
}

impl<'a> Plan<'a> {
    fn new(name: &'a str, arguments: Encoded, work: Work<'a>) -> Self {
        Self {
            name,
            key: None,
            has_effects: false,
            ignores_cancel: false,
            attempts: None,
            pause_first: PAUSE_FIRST,
            arguments,
            work,
        }
    }

    async fn run(mut self, flow: &mut Flow) -> Result<JournalEntry, TaskError> {
        let encoded = std::mem::replace(&mut self.arguments, Ok(Raw::default()));
        let (key, digest) =
            flow.begin_with(self.name, self.key.as_deref(), &arguments(self.name, encoded)?)?;
        let mut entry = NewEntry::new(key, EntryKind::Step, EntryState::Started);
        entry.digest = digest;
        let care = match (self.has_effects, self.ignores_cancel) {
            (true, _) => Care::Guarded,
            (false, true) => Care::IgnoresCancel,
            (false, false) => Care::Plain,
        };
        let last = match flow.recorded_or_cancelled(&entry, care).await {
            Some(last) if last.state == EntryState::Started => {
                flow.await_turn(false).await;
                let message = format!("the step {} was interrupted, and may have taken effect", entry.key);
                entry.begun_after = last.begun_after;
                flow.write_begun(ended(entry, Err(TaskError::permanent(codes::OUTCOME_UNKNOWN, message))))
                    .await
            }
            Some(last) => last,
            None => self.execute(flow, entry).await,
        };
        flow.end(last).await
    }

    async fn execute(&mut self, flow: &Flow, mut entry: NewEntry) -> JournalEntry {
        entry.begun_after = flow.engine.replay.lock().begun_after(&entry.key);
        if let Some(exit) = flow.engine.handover(self.has_effects) {
            return flow.halt(exit).await;
        }
        if self.has_effects {
            let started = flow.write_begun(entry.clone()).await;
            if started.state != EntryState::Started {
                return started;
            }
        }
        let result = self.try_work(flow).await.and_then(|encoded| storable(&entry.key, encoded));
        flow.write_begun(ended(entry, result)).await
    }

    async fn try_work(&mut self, flow: &Flow) -> Result<Encoded, TaskError> {
        let mut attempts_left = self.attempts.unwrap_or(if self.has_effects { 1 } else { ATTEMPTS });
        let mut pause = self.pause_first;
        flow.engine.replay.lock().step_count += 1;
        let running = OnDrop(|| flow.engine.replay.lock().step_count -= 1);
        let exit = loop {
            let work = &mut self.work;
            let tried = AssertUnwindSafe(async move { work().await }).catch_unwind().await;
            let error = match tried.unwrap_or_else(|panic| Err(panicked(panic.as_ref()))) {
                Ok(encoded) => return Ok(encoded),
                Err(error) => error,
            };
            // These errors are no verdict on the step, so they are not recorded.
            if flow.ctx().is_cancelled() {
                break Exit::Stopped;
            } else if error.is_parked() || (!self.has_effects && flow.ctx().ending() != Ending::default()) {
                break Exit::Aborted(error);
            }
            attempts_left = attempts_left.saturating_sub(1);
            if !error.retryable || attempts_left == 0 {
                return Err(error);
            }
            tokio::select! {
                biased;
                () = flow.ctx().cancelled() => break Exit::Stopped,
                () = flow.engine.host.pause(error.retry_after.unwrap_or(pause)) => {}
            }
            pause = pause.saturating_mul(2).min(PAUSE_MAX.max(self.pause_first));
        };
        drop(running);
        flow.halt(exit).await
    }
}

fn storable(key: &str, encoded: Encoded) -> Result<Raw, TaskError> {
    let value = encoded.map_err(|error| {
        TaskError::permanent(codes::INVALID_OUTPUT, format!("the result of {key} has no JSON form: {error}"))
    })?;
    too_large(RESULT_TOO_LARGE, "result", key, &value).map_or(Ok(value), Err)
}

fn ended(mut entry: NewEntry, result: Result<Raw, TaskError>) -> NewEntry {
    match result {
        Ok(value) => (entry.state, entry.value) = (EntryState::Completed, Some(value)),
        Err(error) => (entry.state, entry.error) = (EntryState::Failed, Some(error.into_body())),
    }
    entry
}
