//! Uses long polling to wait for a run or a task to end. Only a few waits of a client hold a connection.
//! The others are [parked](crate::parked_waits), and read their result when it is ready.

use std::sync::Arc;
use std::time::Duration;

use parking_lot::Mutex;
use serde::de::DeserializeOwned;
use tokio::sync::{Semaphore, SemaphorePermit};
use tokio::time::Instant;

use crate::http::Call;
use crate::parked_waits::{ParkedWaits, park};
use crate::untrusted::is_untrusted;
use crate::wire::{Problem, RunView, StartQuery, WaitQuery};
use crate::{Client, Error, TransportError, backoff};

/// The maximum duration of one long-poll request.
pub(crate) const LONG_POLL_MAX: Duration = Duration::from_secs(20);
/// Half of the calls that a node accepts on one channel.
const LONG_POLLS_MAX: usize = 2_048;
/// How many of the long polls may be plain HTTP requests, which hold a connection each.
const CONNECTIONS_MAX: usize = 4;
const BRIEF_CALLS_MAX: usize = 6;

/// The state that all waits of a client share.
#[derive(Debug)]
pub(crate) struct Waits {
    long_polls: Semaphore,
    connections: Semaphore,
    brief_calls: Semaphore,
    /// The error of the last call, if that call found no working node.
    outage: Mutex<Option<Arc<Error>>>,
    pub(crate) parked: Mutex<ParkedWaits>,
}

impl Waits {
    pub(crate) fn new() -> Self {
        Self {
            long_polls: Semaphore::new(LONG_POLLS_MAX),
            connections: Semaphore::new(CONNECTIONS_MAX),
            brief_calls: Semaphore::new(BRIEF_CALLS_MAX),
            outage: Mutex::default(),
            parked: Mutex::default(),
        }
    }

    pub(crate) fn connection(&self) -> Option<SemaphorePermit<'_>> {
        self.connections.try_acquire().ok()
    }

    pub(crate) fn record<T>(&self, outcome: &Result<T, Error>) {
        *self.outage.lock() = outcome.as_ref().err().and_then(copy_of_outage).map(Arc::new);
    }

    fn outage(&self) -> Option<Arc<Error>> {
        self.outage.lock().clone()
    }
}

pub(crate) fn millis(duration: Duration) -> u64 {
    u64::try_from(duration.as_millis()).unwrap_or(u64::MAX)
}

/// Repeats the call `poll` until the answer satisfies `ended` or the timeout expires. The timeout is measured from
/// `begun`.
pub(crate) async fn wait_until<T: DeserializeOwned>(
    client: &Client,
    id: &str,
    poll: Call,
    begun: Instant,
    timeout: Option<Duration>,
    ended: impl Fn(&T) -> bool,
) -> Result<T, Error> {
    let mut attempts = 0;
    loop {
        let remaining = timeout
            .map_or(LONG_POLL_MAX, |timeout| timeout.saturating_sub(begun.elapsed()).min(LONG_POLL_MAX));
        let lasting = |wait| poll.clone().query(&WaitQuery { timeout: Some(millis(wait)) }).server_wait(wait);
        let sent_at = Instant::now();
        let view: T = match long_poll(client, lasting(remaining)).await? {
            Some(view) => view,
            None => {
                let known = client.waits().outage();
                park(client, id, timeout.map_or(Duration::MAX, |all| all.saturating_sub(begun.elapsed())))
                    .await;
                Box::pin(brief_call(client, lasting(Duration::ZERO), known)).await?
            }
        };
        attempts += 1;
        match timeout {
            _ if ended(&view) => return Ok(view),
            Some(timeout) if begun.elapsed() >= timeout => {
                return Err(Error::DeadlineExceeded { timeout, attempts, executed: None, last: None });
            }
            // A node may end a long poll early, for example while it shuts down. Sleep to avoid a busy loop.
            _ if sent_at.elapsed() < remaining => tokio::time::sleep(backoff::pause(0)).await,
            _ => {}
        }
    }
}

/// Starts a run. If a long poll is free, the same call waits for the run's end.
pub(crate) async fn start_and_wait(client: &Client, start: Call, wait: Duration) -> Result<RunView, Error> {
    let lasting = |wait| start.clone().query(&StartQuery { wait: Some(millis(wait)) }).server_wait(wait);
    if let Some(view) = long_poll(client, lasting(wait)).await? {
        return Ok(view);
    }
    let started = Box::pin(brief_call(client, lasting(Duration::ZERO), client.waits().outage())).await;
    // With retries, the long poll may have reached a node before its channel broke.
    started.map_err(|error| copy_of_outage(&error).filter(|_| client.retries()).unwrap_or(error))
}

/// Returns `None` if the client has too many long polls.
async fn long_poll<T: DeserializeOwned>(client: &Client, call: Call) -> Result<Option<T>, Error> {
    let Ok(_permit) = client.waits().long_polls.try_acquire() else { return Ok(None) };
    let body = client.try_send(&call.optional()).await?;
    body.map(|body| serde_json::from_slice(&body).map_err(Error::Decode)).transpose()
}

/// An outage after the `known` one fails the whole queue. Each call would otherwise use up its timeout in turn.
async fn brief_call<T: DeserializeOwned>(
    client: &Client,
    call: Call,
    known: Option<Arc<Error>>,
) -> Result<T, Error> {
    let waits = client.waits();
    let _permit = waits.brief_calls.acquire().await;
    let outage = waits.outage().filter(|last| known.is_none_or(|known| !Arc::ptr_eq(&known, last)));
    if client.retries()
        && let Some(error) = outage.as_deref().and_then(copy_of_outage)
    {
        return Err(error);
    }
    let outcome = client.call(call).await;
    waits.record(&outcome);
    outcome
}

/// Copies an error that any other call would have had too. The copy leaves `executed` unknown.
fn copy_of_outage(error: &Error) -> Option<Error> {
    let executed = None;
    match error {
        Error::Unreachable { attempts, last, .. } => {
            Some(Error::Unreachable { attempts: *attempts, executed, last: copy_of_cause(last) })
        }
        Error::DeadlineExceeded { timeout, attempts, last, .. } => {
            let last = last.as_deref().and_then(copy_of_outage).map(Box::new);
            Some(Error::DeadlineExceeded { timeout: *timeout, attempts: *attempts, executed, last })
        }
        Error::Problem(problem) if error.is_retryable() => {
            Some(Error::Problem(Box::new(Problem { executed, ..(**problem).clone() })))
        }
        _ => None,
    }
}

fn copy_of_cause(cause: &TransportError) -> TransportError {
    use TransportError::{Http, Lost, Silent, Unreachable, Untrusted};
    match cause {
        Unreachable { node, reason } => Unreachable { node: node.clone(), reason: reason.clone() },
        Untrusted { node, reason } => Untrusted { node: node.clone(), reason: reason.clone() },
        Silent { node, timeout } => Silent { node: node.clone(), timeout: *timeout },
        Lost { node } => Lost { node: node.clone() },
        Http(error) => {
            let node =
                error.url().map_or_else(|| "the node".to_owned(), |url| url.origin().ascii_serialization());
            let causes = std::iter::successors(std::error::Error::source(error), |cause| cause.source());
            let reason = causes.last().map_or_else(|| error.to_string(), |cause| cause.to_string());
            if is_untrusted(error) { Untrusted { node, reason } } else { Unreachable { node, reason } }
        }
    }
}
