//! API methods that read, write and watch state keys.

use std::future::IntoFuture;
use std::time::Duration;

use futures::stream::BoxStream;
use futures::{Stream, StreamExt};
use reqwest::Method;
use serde::Serialize;
use std::pin::Pin;
use std::task::{Context, Poll};

use crate::events::{start_of_stream, subscribe};
use crate::feed::Feed;
use crate::http::{BoxedCall, Call};
use crate::snapshots::Snapshots;
use crate::wire::{
    self, Event, ExportQuery, KeysQuery, Page, SetState, StateChanged, StateDeleted, StateDiff, StateEntry,
    StateTransaction, StateVersion, StateVersions, StateWritten, VersionsDiffQuery, WatchQuery, codes,
    headers, paths,
};
use crate::{Client, Download, Error};

/// API methods that read, write and watch state keys. See [`Client::state`].
#[derive(Clone, Debug)]
pub struct State {
    client: Client,
}

impl State {
    pub(crate) fn new(client: Client) -> Self {
        Self { client }
    }

    /// Prepares a write to a key. Await the returned value to send the write:
    /// `state.set("config.workers", 20).if_version(2).await?`.
    pub fn set<V: Serialize>(&self, key: impl Into<String>, value: V) -> Set {
        let (client, value) = (self.client.clone(), crate::json::raw(&value));
        Set { client, key: key.into(), value, ttl: None, condition: None, idempotency_key: None }
    }

    /// Writes several keys in one transaction: either all of them are written or none.
    ///
    /// # Errors
    /// Returns an [`Error`] if the call fails. The error code is `STATE_VERSION_CONFLICT` if a condition does
    /// not hold.
    pub async fn transact(&self, transaction: &StateTransaction) -> Result<StateWritten, Error> {
        self.client.call(Call::mutation(Method::POST, paths::STATE_TXN).json(transaction)?).await
    }

    /// Restores the value of an earlier version. This creates a new version.
    ///
    /// # Errors
    /// Returns an [`Error`] if the call fails. The error code is `NOT_FOUND` if the version is no longer
    /// stored.
    pub async fn restore(&self, key: &str, version: u64) -> Result<StateEntry, Error> {
        let path = paths::fill(&paths::fill(paths::STATE_RESTORE, key), &version.to_string());
        self.client.call(Call::mutation(Method::POST, path)).await
    }

    /// Compares the values of two versions of a key.
    ///
    /// # Errors
    /// Returns an [`Error`] if the call fails. The error code is `NOT_FOUND` if a version is no longer
    /// stored.
    pub async fn diff(&self, key: &str, from: u64, to: u64) -> Result<StateDiff, Error> {
        let query = VersionsDiffQuery { from, to };
        self.client.call(Call::get(paths::fill(paths::STATE_DIFF, key)).query(&query)).await
    }

    /// Exports all keys that have a value, as one JSON document per line. The query selects the current state
    /// or a snapshot. All values are from the same log index.
    ///
    /// # Errors
    /// Returns an [`Error`] if the call fails.
    pub async fn export(&self, query: &ExportQuery) -> Result<Download, Error> {
        Download::begin(&self.client, &format!("{}{}", paths::STATE_EXPORT, wire::write_query(query))).await
    }

    /// Returns the API methods that manage named snapshots of all keys.
    #[must_use]
    pub fn snapshots(&self) -> Snapshots {
        Snapshots::new(self.client.clone())
    }

    /// Reads the latest version of a key. Returns `None` if the key does not exist.
    ///
    /// # Errors
    /// Returns an [`Error`] if the call fails.
    pub async fn get(&self, key: &str) -> Result<Option<StateEntry>, Error> {
        match self.client.call(Call::get(paths::fill(paths::STATE_KEY, key))).await {
            Ok(entry) => Ok(Some(entry)),
            Err(Error::Problem(problem)) if problem.code == codes::NOT_FOUND => Ok(None),
            Err(error) => Err(error),
        }
    }

    /// Lists keys in the order of their names.
    ///
    /// # Errors
    /// Returns an [`Error`] if the call fails.
    pub async fn list(&self, query: &KeysQuery) -> Result<Page<StateEntry>, Error> {
        self.client.call(Call::get(paths::STATE_KEYS).query(query)).await
    }

    /// Lists the stored versions of a key, newest first.
    ///
    /// # Errors
    /// Returns an [`Error`] if the call fails.
    pub async fn versions(&self, key: &str) -> Result<Vec<StateVersion>, Error> {
        let versions: StateVersions =
            self.client.call(Call::get(paths::fill(paths::STATE_VERSIONS, key))).await?;
        Ok(versions.items)
    }

    /// Deletes a key. If `version` is given, the call succeeds only if the key is at that version.
    ///
    /// # Errors
    /// Returns an [`Error`] if the call fails.
    pub async fn delete(&self, key: &str, version: Option<u64>) -> Result<StateDeleted, Error> {
        let mut call = Call::mutation(Method::DELETE, paths::fill(paths::STATE_KEY, key));
        if let Some(version) = version {
            call = call.header(headers::IF_MATCH, headers::entity_tag(version));
        }
        self.client.call(call).await
    }

    /// Streams all future changes to the keys that match `pattern`. The pattern is an exact name or a glob
    /// (`app.*`, `**`).
    ///
    /// # Errors
    /// Returns an [`Error`] if the call fails.
    pub async fn watch(&self, pattern: &str) -> Result<Changes, Error> {
        let since = match self.client.has_limited_token().await {
            true => start_of_stream(&self.client, watch_target(pattern, None)).await?,
            false => self.client.events().last_seq().await?,
        };
        Ok(changes(Feed::pinned(self.client.clone(), watch_target(pattern, None)), Some(since)))
    }

    /// Streams the changes whose event sequence number is greater than `since`.
    #[must_use]
    pub fn watch_since(&self, pattern: &str, since: u64) -> Changes {
        changes(Feed::new(self.client.clone(), watch_target(pattern, None)), Some(since))
    }

    /// Streams the changes made after a log index, such as the `rev` that a read or a write returned. The
    /// cluster need not have reached that index yet. The stream ends with the error `EVENTS_COMPACTED` if
    /// some of the changes are no longer stored. To recover from that error, first get the newest sequence
    /// number from [`crate::Events::last_seq`]. Then read the current values of the keys, and pass the
    /// sequence number to [`State::watch_since`].
    #[must_use]
    pub fn watch_from_rev(&self, pattern: &str, rev: u64) -> Changes {
        changes(Feed::new(self.client.clone(), watch_target(pattern, Some(rev))), None)
    }
}

fn changes(feed: Feed, since: Option<u64>) -> Changes {
    Changes { inner: subscribe(feed, since).map(|event| Change::from_event(event?)).boxed() }
}

fn watch_target(pattern: &str, rev: Option<u64>) -> String {
    let query = WatchQuery { pattern: pattern.to_owned(), since: None, rev };
    format!("{}{}", paths::STATE_WATCH, wire::write_query(&query))
}

/// A write that has not been sent yet.
#[derive(Debug)]
#[must_use = "the request is only sent when it is awaited"]
pub struct Set {
    client: Client,
    key: String,
    value: Result<wire::Raw, serde_json::Error>,
    ttl: Option<Duration>,
    condition: Option<(&'static str, String)>,
    idempotency_key: Option<String>,
}

impl Set {
    /// Writes only if the key is at this version.
    pub fn if_version(mut self, version: u64) -> Self {
        self.condition = Some((headers::IF_MATCH, headers::entity_tag(version)));
        self
    }

    /// Sets the time after which the key is deleted automatically.
    pub fn ttl(mut self, ttl: Duration) -> Self {
        self.ttl = Some(ttl);
        self
    }

    /// Writes only if the key does not exist.
    pub fn if_absent(mut self) -> Self {
        self.condition = Some((headers::IF_NONE_MATCH, "*".to_owned()));
        self
    }

    /// Sets an idempotency key. Repeating a request with the same idempotency key and content does not write
    /// the value a second time.
    pub fn idempotency_key(mut self, key: impl Into<String>) -> Self {
        self.idempotency_key = Some(key.into());
        self
    }
}

impl IntoFuture for Set {
    type Output = Result<StateEntry, Error>;
    type IntoFuture = BoxedCall<StateEntry>;

    fn into_future(self) -> Self::IntoFuture {
        Box::pin(async move {
            let value = self.value.map_err(|error| Error::not_serializable("the value", &error))?;
            let path = paths::fill(paths::STATE_KEY, &self.key);
            let body = SetState { value, ttl: self.ttl.map(Into::into) };
            let mut call = Call::mutation(Method::PUT, path).key(self.idempotency_key).json(&body)?;
            if let Some((name, condition)) = self.condition {
                call = call.header(name, condition);
            }
            self.client.call(call).await
        })
    }
}

/// A change of a state key.
#[derive(Clone, Debug)]
pub struct Change {
    /// The event that reports the change.
    pub event: Event,
    /// The key with its old and new value.
    pub change: StateChanged,
}

impl Change {
    fn from_event(event: Event) -> Result<Self, Error> {
        let change = event.data().map_err(Error::Decode)?;
        Ok(Self { event, change })
    }
}

/// A stream of changes in log order. The stream reconnects automatically and delivers each change exactly
/// once.
pub struct Changes {
    inner: BoxStream<'static, Result<Change, Error>>,
}

impl Stream for Changes {
    type Item = Result<Change, Error>;

    fn poll_next(mut self: Pin<&mut Self>, context: &mut Context<'_>) -> Poll<Option<Self::Item>> {
        self.inner.poll_next_unpin(context)
    }
}
