//! Replays a function against the journals of its live runs, before it is deployed.

use std::panic::AssertUnwindSafe;
use std::time::Duration;

use futures::FutureExt;
use futures::future::{BoxFuture, pending, ready};

use super::engine::{Exit, Host, Place, execute};
use super::{Body, Function, Untyped};
use crate::wire::journal::{JournalPage, SyncJournal};
use crate::wire::session::TaskOrder;
use crate::wire::{Raw, Spending, TasksQuery, codes};
use crate::worker::panicked;
use crate::{Client, Error, TaskCtx, TaskError};

const LIVE: &str = "blocked,queued,running,retrying";
/// A replay takes longer only if the function awaits something outside its steps.
const REPLAY_TIMEOUT: Duration = Duration::from_secs(60);

/// A live task whose journal does not fit a function. See [`Function::check`].
#[derive(Clone, Debug, PartialEq, Eq)]
#[non_exhaustive]
pub struct Divergence {
    /// The run that would pause. `None` for a standalone task.
    pub run_id: Option<String>,
    /// The task that has the journal.
    pub task_id: String,
    /// The key of the call, or `input`. It is empty if the function panics or hangs.
    pub key: String,
    /// What differs.
    pub message: String,
}

impl<In, Out> Function<In, Out> {
    /// Replays the function against the journal of each live task with its action, and returns those that it does not
    /// fit. No step runs, so a branch is checked only up to its first unrecorded call.
    ///
    /// # Errors
    /// Returns an [`Error`] if a task or journal cannot be read.
    pub async fn check(&self, client: &Client) -> Result<Vec<Divergence>, Error> {
        check(&self.untyped, client).await
    }
}

async fn check(function: &Untyped, client: &Client) -> Result<Vec<Divergence>, Error> {
    let (status, action) = (Some(LIVE.to_owned()), Some(function.name.clone()));
    let mut query = TasksQuery { status, action, limit: Some(500), ..TasksQuery::default() };
    let mut found = Vec::new();
    loop {
        let page = client.tasks().list(&query).await?;
        for task in page.items {
            match check_task(function, client, &task.id).await {
                Ok(divergence) => found.extend(divergence),
                // The task was deleted after it was listed.
                Err(error) if error.code() == codes::NOT_FOUND => {}
                Err(error) => return Err(error),
            }
        }
        query.cursor = page.next_cursor;
        if query.cursor.is_none() {
            return Ok(found);
        }
    }
}

async fn check_task(function: &Untyped, client: &Client, id: &str) -> Result<Option<Divergence>, Error> {
    let mut journal = client.journal(id).await?;
    if journal.entries.is_empty() {
        return Ok(None);
    }
    let task = client.tasks().get(id).await?;
    let mut order = order(&function.name, journal.input.take().or(task.payload).unwrap_or_default());
    (order.task_id, order.run_id, order.step_id) = (task.id.clone(), task.run_id.clone(), task.step_id);
    let replayed = AssertUnwindSafe(replay(&function.body, order, journal, |_, _| {})).catch_unwind();
    let (key, message) = match tokio::time::timeout(REPLAY_TIMEOUT, replayed).await {
        Ok(Ok(Exit::Diverged { key, message })) => (key, message),
        Ok(Ok(_)) => return Ok(None),
        Ok(Err(panic)) => (String::new(), panicked(panic.as_ref()).message),
        Err(_) => (String::new(), format!("the replay did not end within {REPLAY_TIMEOUT:?}")),
    };
    Ok(Some(Divergence { run_id: task.run_id, task_id: task.id, key, message }))
}

/// The order of a task that no cluster has sent.
pub(super) fn order(action: &str, payload: Raw) -> TaskOrder {
    TaskOrder {
        task_id: "task".to_owned(),
        token: 0,
        attempt: 1,
        attempts_max: 1,
        action: action.to_owned(),
        name: action.to_owned(),
        payload,
        deadline: None,
        heartbeat_timeout: None,
        run_id: None,
        step_id: None,
    }
}

/// Executes a function as far as `journal` reaches. `trace` is [`Host::trace`].
pub(super) async fn replay(
    body: &Body,
    order: TaskOrder,
    journal: JournalPage,
    trace: impl Fn(Place<'_>, Option<(&str, &str)>) + Send + Sync + 'static,
) -> Exit {
    let (input, length) = (order.payload.clone(), journal.length);
    let (ctx, _stop) = TaskCtx::detached(order);
    let host = Recording { journal, trace: Box::new(trace) };
    execute(body, Box::new(host), ctx, input, length).await
}

type Trace = Box<dyn Fn(Place<'_>, Option<(&str, &str)>) + Send + Sync>;

/// Answers a read from the beginning with the whole journal.
struct Recording {
    journal: JournalPage,
    trace: Trace,
}

impl Host for Recording {
    fn is_read_only(&self) -> bool {
        true
    }

    fn sync(&self, request: SyncJournal) -> BoxFuture<'_, Result<JournalPage, TaskError>> {
        if request.after < self.journal.length {
            ready(Ok(self.journal.clone())).boxed()
        } else {
            pending().boxed()
        }
    }

    fn report_spending(&self, _: f64) -> BoxFuture<'_, Result<Spending, TaskError>> {
        unreachable!("only a step reports spending, and a replay runs none")
    }

    fn pause(&self, _: Duration) -> BoxFuture<'_, ()> {
        ready(()).boxed()
    }

    fn slot_needed(&self) -> BoxFuture<'_, ()> {
        ready(()).boxed()
    }

    fn trace(&self, place: Place<'_>, call: Option<(&str, &str)>) {
        (self.trace)(place, call);
    }
}
