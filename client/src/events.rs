//! API methods that read, stream and publish events. A stream reconnects automatically to any node and
//! delivers each event exactly once.

use std::collections::VecDeque;
use std::pin::Pin;
use std::task::{Context, Poll};

use futures::stream::{BoxStream, unfold};
use futures::{Stream, StreamExt};
use reqwest::Method;
use serde::Serialize;

use crate::feed::Feed;
use crate::http::Call;
use crate::sse::SseEvent;
use crate::wire::{
    self, Event, EventPage, EventPosted, EventsQuery, PostEvent, STREAM_EVENT_RESET, StreamReset, paths,
};
use crate::{Client, Error};

/// API methods that read, stream and publish events. See [`Client::events`].
///
/// ```no_run
/// # async fn example(orc: orc_client::Client) -> Result<(), orc_client::Error> {
/// use futures::StreamExt;
///
/// let mut events = orc.events().types(["workflow.*"]).since_now().stream().await?;
/// while let Some(event) = events.next().await {
///     let event = event?;
///     println!("{} {}", event.seq, event.kind);
/// }
/// # Ok(())
/// # }
/// ```
#[derive(Clone, Debug)]
pub struct Events {
    client: Client,
    filter: EventsQuery,
    types: Vec<String>,
}

impl Events {
    pub(crate) fn new(client: Client) -> Self {
        Self { client, filter: EventsQuery::default(), types: Vec::new() }
    }

    /// Selects events of these types. Globs such as `workflow.*` are allowed.
    #[must_use]
    pub fn types<T: Into<String>>(mut self, types: impl IntoIterator<Item = T>) -> Self {
        self.types.extend(types.into_iter().map(Into::into));
        self
    }

    /// Selects the events of a run.
    #[must_use]
    pub fn run(mut self, id: impl Into<String>) -> Self {
        self.filter.run = Some(id.into());
        self
    }

    /// Selects the events about a component's sessions, tasks and durable messages.
    #[must_use]
    pub fn component(mut self, id: impl Into<String>) -> Self {
        self.filter.component = Some(id.into());
        self
    }

    /// Selects events whose sequence number is greater than `seq`. Pass 0 to select all stored events.
    #[must_use]
    pub fn since(mut self, seq: u64) -> Self {
        self.filter.since = Some(seq);
        self
    }

    /// Selects only the events that occur from now on. This is the default for streams.
    #[must_use]
    pub fn since_now(mut self) -> Self {
        self.filter.since = None;
        self
    }

    /// Reads a page of at most `limit` events, oldest first.
    ///
    /// # Errors
    /// Returns an [`Error`] if the call fails.
    pub async fn list(&self, limit: u32) -> Result<EventPage, Error> {
        let query = EventsQuery { types: self.types_text(), limit: Some(limit), ..self.filter.clone() };
        self.client.call(Call::get(paths::EVENTS).query(&query)).await
    }

    /// Reads up to `limit` of the most recent events, newest first.
    ///
    /// # Errors
    /// Returns an [`Error`] if the call fails.
    pub async fn newest(&self, limit: u32) -> Result<EventPage, Error> {
        let (types, sort) = (self.types_text(), Some("-seq".to_owned()));
        let query = EventsQuery { types, limit: Some(limit), sort, ..self.filter.clone() };
        self.client.call(Call::get(paths::EVENTS).query(&query)).await
    }

    /// Publishes a custom event and returns its log index. The event can trigger workflows.
    ///
    /// # Errors
    /// Returns an [`Error`] if the call fails.
    pub async fn post<D: Serialize>(&self, kind: impl Into<String>, data: D) -> Result<u64, Error> {
        let data = crate::json::raw(&data).map_err(|error| Error::not_serializable("the data", &error))?;
        let body = PostEvent { kind: kind.into(), data: Some(data) };
        let posted: EventPosted =
            self.client.call(Call::mutation(Method::POST, paths::EVENTS).json(&body)?).await?;
        Ok(posted.rev)
    }

    /// Reads one event.
    ///
    /// # Errors
    /// Returns an [`Error`] if the call fails. The error code is `EVENTS_COMPACTED` if the event is no longer
    /// stored.
    pub async fn get(&self, seq: u64) -> Result<Event, Error> {
        self.client.call(Call::get(paths::fill(paths::EVENT, &seq.to_string()))).await
    }

    /// The sequence number (`seq`) of the newest event.
    ///
    /// # Errors
    /// Returns an [`Error`] if the call fails.
    pub async fn last_seq(&self) -> Result<u64, Error> {
        Ok(self.kept().await?.1)
    }

    /// The sequence numbers (`seq`) of the oldest stored event and of the newest event.
    ///
    /// # Errors
    /// Returns an [`Error`] if the call fails.
    pub async fn kept(&self) -> Result<(u64, u64), Error> {
        let query = EventsQuery { limit: Some(1), ..EventsQuery::default() };
        let page: EventPage = self.client.call(Call::get(paths::EVENTS).query(&query)).await?;
        Ok((page.first_seq, page.last_seq))
    }

    /// Opens a stream of the selected events.
    ///
    /// # Errors
    /// Returns an [`Error`] if the call fails.
    pub async fn stream(self) -> Result<EventStream, Error> {
        let query = EventsQuery { since: None, types: self.types_text(), ..self.filter.clone() };
        let target = format!("{}{}", paths::EVENTS_STREAM, wire::write_query(&query));
        let (since, feed) = match self.filter.since {
            Some(seq) => (seq, Feed::new(self.client.clone(), target)),
            None => (self.last_seq().await?, Feed::pinned(self.client.clone(), target)),
        };
        Ok(subscribe(feed, Some(since)))
    }

    fn types_text(&self) -> Option<String> {
        (!self.types.is_empty()).then(|| self.types.join(","))
    }
}

/// Reads the events of `feed` after the sequence number `since`. If `since` is `None`, the feed's query
/// determines the start.
pub(crate) fn subscribe(feed: Feed, since: Option<u64>) -> EventStream {
    let subscription = Subscription { feed, last: since, ready: VecDeque::new() };
    EventStream { inner: unfold(Some(subscription), Subscription::step).boxed() }
}

/// Returns the sequence number at which a new stream at `target` starts. A node sends it as the first id.
pub(crate) async fn start_of_stream(client: &Client, target: String) -> Result<u64, Error> {
    let (mut feed, timeout) = (Feed::new(client.clone(), target), client.timeout());
    let first_id = async {
        loop {
            if let Some(seq) = feed.read("").await?.iter().find_map(|event| event.id.parse().ok()) {
                return Ok(seq);
            }
        }
    };
    let late = Error::DeadlineExceeded { timeout, attempts: 1, executed: Some(false), last: None };
    tokio::time::timeout(timeout, first_id).await.unwrap_or(Err(late))
}

/// A stream of events in log order. The stream reconnects automatically and delivers each event exactly once.
///
/// If events were deleted before they could be read, the stream yields [`Error::EventsReset`] and continues
/// after the gap. Any other error ends the stream, such as `CLUSTER_REPLACED` after a restore from a backup.
pub struct EventStream {
    inner: BoxStream<'static, Result<Event, Error>>,
}

impl Stream for EventStream {
    type Item = Result<Event, Error>;

    fn poll_next(mut self: Pin<&mut Self>, context: &mut Context<'_>) -> Poll<Option<Self::Item>> {
        self.inner.poll_next_unpin(context)
    }
}

struct Subscription {
    feed: Feed,
    /// The sequence number after which the next connection resumes. All events up to this number were either
    /// delivered or excluded by the filter.
    last: Option<u64>,
    ready: VecDeque<Result<Event, Error>>,
}

impl Subscription {
    async fn step(subscription: Option<Self>) -> Option<(Result<Event, Error>, Option<Self>)> {
        let mut this = subscription?;
        loop {
            match this.ready.pop_front() {
                Some(item @ (Ok(_) | Err(Error::EventsReset { .. }))) => return Some((item, Some(this))),
                Some(item) => return Some((item, None)),
                None => {}
            }
            let last = this.last.map_or_else(String::new, |seq| seq.to_string());
            match this.feed.read(&last).await {
                Ok(events) => events.iter().for_each(|event| this.take(event)),
                Err(error) => return Some((Err(error), None)),
            }
        }
    }

    fn take(&mut self, event: &SseEvent) {
        if event.data.is_empty() {
            self.last = self.last.max(event.id.parse().ok());
            return;
        }
        if event.event == STREAM_EVENT_RESET {
            match serde_json::from_str::<StreamReset>(&event.data) {
                Ok(StreamReset { first_seq }) => {
                    self.last = Some(first_seq.saturating_sub(1));
                    self.ready.push_back(Err(Error::EventsReset { first_seq }));
                }
                Err(error) => self.ready.push_back(Err(Error::Decode(error))),
            }
            return;
        }
        match serde_json::from_str::<Event>(&event.data) {
            Ok(event) if self.last.is_none_or(|last| event.seq > last) => {
                self.last = Some(event.seq);
                self.ready.push_back(Ok(event));
            }
            Ok(_known) => {}
            Err(error) => self.ready.push_back(Err(Error::Decode(error))),
        }
    }
}
