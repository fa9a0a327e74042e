//! Streams of events: first the stored events, then live ones, without gaps or duplicates. The stream is the
//! same on every node. A stalled reader is disconnected, and can resume on any node after the last id that it
//! received.

use std::{sync::Arc, time::Duration};

use orc_actors::{Filter, SubscribeError, Subscription};
use orc_api::{codes, headers};
use orc_domain::{ComponentId, Event, Recorded, RunId, Unavailable};
use orc_raft::store::{EventPage, EventsError};
use orc_services::events::{
    EventNames,
    view::{component_of, envelope, kind},
};
use orc_workflow::pattern::Pattern;
use tokio::time::{Instant, timeout};

use crate::{
    Gateway,
    events::audit::{self, AuditView},
    http::{
        call::{Call, Consistency},
        problem::Refusal,
        reply::Answered,
        sse,
        stream_buffer::{self, Reservation, StreamWriter},
    },
};

const HEARTBEAT: Duration = Duration::from_secs(15);
/// How long a stream waits for the leader to confirm the end of the log. The wait is limited because stale
/// reads must work without a leader.
const CONFIRM_TIMEOUT: Duration = Duration::from_secs(2);
/// The maximum number of events that are rendered in one batch.
const BATCH_MAX: usize = 128;
/// The approximate size limit for one piece of the stream, in bytes. A piece holds at most one batch of
/// events.
const PIECE_BYTES: usize = 256 * 1024;

/// The filters of an event stream. If `run` or `key` is set, events about other runs or keys are rejected. In
/// that case, an event that has neither a run nor a key passes only if its type is listed in `types`.
#[derive(Debug, Default)]
pub struct EventFilter {
    /// Patterns of event types. An empty list accepts all types.
    pub types: Vec<Pattern>,
    pub run: Option<RunId>,
    pub key: Option<Pattern>,
    pub component: Option<ComponentId>,
    /// An event is sent only if its log entry comes after this index.
    pub above_rev: u64,
    pub audit: AuditView,
}

impl EventFilter {
    pub fn accepts(&self, event: &Event) -> bool {
        match self.audit {
            AuditView::Hidden if event.access().is_some() => return false,
            AuditView::Only(_) => return event.access().is_some(),
            AuditView::Hidden | AuditView::Included => {}
        }
        if !self.types.is_empty() && !self.types.iter().any(|pattern| pattern.matches(kind(event))) {
            return false;
        }
        if let Some(component) = &self.component {
            return component_of(event) == Some(component);
        }
        match (self.run, event.run(), &self.key, event) {
            (Some(run), Some(of), _, _) => run == of,
            (_, _, Some(pattern), Event::StateChanged(change)) => pattern.matches(change.key.as_str()),
            (run, _, key, _) => !self.types.is_empty() || (run.is_none() && key.is_none()),
        }
    }

    /// Applies the filters that need the position or time of an event.
    fn sends(&self, recorded: &Recorded) -> bool {
        match &self.audit {
            AuditView::Only(filter) => filter.accepts(recorded),
            AuditView::Hidden | AuditView::Included => recorded.rev > self.above_rev,
        }
    }
}

impl Gateway {
    /// Answers with a stream of the events whose sequence number is greater than `after`.
    pub async fn feed(self: Arc<Self>, call: &Call, mut wanted: EventFilter, mut after: u64) -> Answered {
        let mut opening = sse::RETRY.to_owned();
        let resumes = call.text_header(headers::LAST_EVENT_ID)?.is_some_and(|id| !id.is_empty());
        // Reset the position only for an `EventSource`. Other clients may deliberately wait for a future
        // event.
        if resumes && sse::is_event_source(&call.headers) && self.is_ahead_of_log(call, after).await? {
            // The client's last event id predates a restore from backup, or comes from another cluster at
            // this address. Send only new events, because the client may have seen the stored ones. The
            // heartbeat gives the client a valid event id.
            (after, wanted.above_rev) = (self.cluster.last_seq(), 0);
            opening.extend([sse::reset(after + 1), sse::heartbeat(after)]);
        }
        // A token that is limited to keys cannot ask `/events` for the position at which its watch starts.
        if !resumes && wanted.key.is_some() && call.headers.contains_key("authorization") {
            opening.push_str(&sse::heartbeat(after));
        }
        let (wanted, consistency) = (Arc::new(wanted), call.consistency()?);
        // Make a trial subscription. If the node has too many subscribers, the call is refused before the
        // response begins.
        drop(self.subscribe(&wanted).await?);
        let (pieces, mut body) = stream_buffer::stream(self.streams.clone());
        let guard = self.metrics.sse_client();
        let cluster = self.cluster.replica().cluster();
        let feed = Feed { gateway: self, wanted, after, names: EventNames::default(), pieces };
        tokio::spawn(async move {
            let _guard = guard;
            feed.run(opening, consistency).await;
        });
        Ok(sse::response(move |context| body.poll_next(context)).cluster(cluster))
    }

    /// Whether `seq` is beyond the cluster's latest event. Checking the local state is not enough, because
    /// this node may lag behind the leader.
    async fn is_ahead_of_log(&self, call: &Call, seq: u64) -> Result<bool, Refusal> {
        if seq <= self.cluster.last_seq() {
            return Ok(false);
        }
        // For a linearizable call, the handler has already waited for a read barrier.
        let is_current = call.consistency()? == Consistency::Linearizable
            || matches!(timeout(CONFIRM_TIMEOUT, self.cluster.read_barrier()).await, Ok(Ok(())));
        Ok(is_current && seq > self.cluster.last_seq())
    }

    async fn subscribe(&self, wanted: &Arc<EventFilter>) -> Result<Subscription, Refusal> {
        let wanted = wanted.clone();
        let filter = Filter::new(move |event| wanted.accepts(event));
        self.actors()?.state_manager.subscribe(filter).await.map_err(|error| match error {
            SubscribeError::TooMany { .. } => {
                Refusal::new(codes::LIMIT_EXCEEDED, error.to_string()).retry_after(Duration::from_secs(5))
            }
            SubscribeError::NoAnswer(_) => {
                Unavailable::Overloaded { retry_after: Duration::from_secs(1) }.into()
            }
        })
    }
}

struct Feed {
    gateway: Arc<Gateway>,
    wanted: Arc<EventFilter>,
    /// The sequence number of the last event that was sent or filtered out.
    after: u64,
    names: EventNames,
    pieces: StreamWriter,
}

/// The stream has ended, because the reader is disconnected, the events cannot be read, or the node is
/// stopping.
struct StreamEnd;

#[derive(Debug, Clone, Copy, PartialEq, Eq)]
enum CatchUp {
    /// All stored events were sent.
    Live,
    /// The reader's buffer is full, so not all stored events were sent.
    Behind,
}

impl Feed {
    async fn run(mut self, opening: String, consistency: Consistency) {
        let _prompt = self.gateway.cluster.apply_promptly();
        let (draining, isolated) = (self.gateway.draining(), self.gateway.isolated(consistency));
        tokio::select! {
            StreamEnd = self.follow(opening) => {}
            () = draining => {}
            () = isolated => {}
        }
    }

    /// Sends events until the stream ends, alternating between two phases. Stored events are sent at the
    /// reader's pace until it has caught up. Live events follow until the reader falls behind again. While
    /// waiting for a slow reader, the stream holds no subscription and no events.
    async fn follow(&mut self, opening: String) -> StreamEnd {
        if let Err(over) = self.send_text(opening).await {
            return over;
        }
        loop {
            if let Err(over) = self.catch_up(true).await {
                return over;
            }
            let Ok(mut live) = self.gateway.subscribe(&self.wanted).await else { return StreamEnd };
            match self.catch_up(false).await {
                Ok(CatchUp::Live) => {}
                Ok(CatchUp::Behind) => continue,
                Err(over) => return over,
            }
            if let Err(over) = self.listen(&mut live).await {
                return over;
            }
        }
    }

    /// Sends stored events. If the reader's buffer fills up, the function either waits for space (if
    /// `patient` is set) or returns early.
    async fn catch_up(&mut self, patient: bool) -> Result<CatchUp, StreamEnd> {
        let bytes_max = if patient { PIECE_BYTES } else { PIECE_BYTES / 16 };
        let mut bytes = bytes_max;
        loop {
            let room = match patient {
                true => Some(self.room(bytes, BATCH_MAX).await?),
                false => self.pieces.try_reserve(bytes, BATCH_MAX),
            };
            let Some(room) = room else { return Ok(CatchUp::Behind) };
            match self.stored(bytes_max).await {
                Ok(page) => {
                    let found = weight(&page.events);
                    if found > bytes {
                        // A single event is larger than the space reserved in the buffer. Reserve enough
                        // space, then read the event again.
                        bytes = found;
                        continue;
                    }
                    self.send_events(room, &page.events).await?;
                    self.after = self.after.max(page.upto);
                    if !page.more {
                        return Ok(CatchUp::Live);
                    }
                    bytes = bytes_max;
                }
                Err(EventsError::Compacted { first_seq }) => {
                    drop(room);
                    self.send_text(sse::reset(first_seq)).await?;
                    self.after = first_seq.saturating_sub(1);
                }
                Err(EventsError::Read(error)) => {
                    tracing::error!(%error, "an event stream ended, because the events cannot be read");
                    return Err(StreamEnd);
                }
            }
        }
    }

    async fn stored(&self, bytes_max: usize) -> Result<EventPage, EventsError> {
        if let AuditView::Only(filter) = &self.wanted.audit {
            return Ok(audit::next_page(&self.gateway, filter.clone(), self.after, BATCH_MAX).await?);
        }
        let wanted = self.wanted.clone();
        let filter = move |recorded: &Recorded| wanted.accepts(&recorded.event);
        self.gateway.cluster.events_within(self.after, BATCH_MAX, bytes_max, filter).await
    }

    /// Sends live events. Returns when the reader falls behind, or when the subscription is closed because it
    /// missed events.
    async fn listen(&mut self, live: &mut Subscription) -> Result<(), StreamEnd> {
        let mut beat = Instant::now() + HEARTBEAT;
        loop {
            let first = tokio::select! {
                next = live.next() => match next {
                    Ok(event) => event,
                    Err(_cut) => return Ok(()),
                },
                () = tokio::time::sleep_until(beat) => {
                    let examined = live.examined();
                    match futures::FutureExt::now_or_never(live.next()) {
                        Some(Ok(event)) => event,
                        Some(Err(_cut)) => return Ok(()),
                        None => {
                            // Advance the stream's position past the events that the filter rejected.
                            self.after = self.after.max(examined);
                            // If there is no room for a heartbeat, the reader still has data to read and
                            // needs no heartbeat.
                            let text = sse::heartbeat(self.after);
                            if let Some(room) = self.pieces.try_reserve(text.len(), 1) {
                                self.send_short(room, text)?;
                            }
                            beat = Instant::now() + HEARTBEAT;
                            continue;
                        }
                    }
                }
                () = self.pieces.closed() => return Err(StreamEnd),
            };
            let mut bytes = first.weight();
            let mut batch = vec![first];
            let mut cut = false;
            while batch.len() < BATCH_MAX && bytes < PIECE_BYTES && !cut {
                match futures::FutureExt::now_or_never(live.next()) {
                    Some(Ok(event)) => {
                        bytes += event.weight();
                        batch.push(event);
                    }
                    Some(Err(_cut)) => cut = true,
                    None => break,
                }
            }
            batch.retain(|event| event.seq > self.after);
            let Some(room) = self.pieces.try_reserve(bytes, batch.len().max(1)) else { return Ok(()) };
            let is_silent = !batch.iter().any(|event| self.wanted.sends(event));
            self.send_events(room, &batch).await?;
            self.after = batch.last().map_or(self.after, |event| event.seq);
            if cut {
                return Ok(());
            }
            if !is_silent {
                beat = Instant::now() + HEARTBEAT;
            }
        }
    }

    async fn send_events(
        &mut self,
        mut room: Reservation,
        events: &[Arc<Recorded>],
    ) -> Result<(), StreamEnd> {
        self.names.load(&self.gateway.cluster, events).await;
        let events = Vec::from_iter(events.iter().filter(|recorded| self.wanted.sends(recorded)));
        if events.is_empty() {
            return Ok(());
        }
        let text = self.gateway.event_texts.of(&events, || {
            let mut text = String::new();
            events.iter().for_each(|recorded| sse::event(&mut text, &envelope(recorded, &self.names)));
            text
        });
        room.fit(text.len(), events.len());
        self.pieces.send(room, text).map_err(|_| StreamEnd)
    }

    /// Sends a short text, such as a heartbeat.
    async fn send_text(&self, text: String) -> Result<(), StreamEnd> {
        let room = self.room(text.len(), 1).await?;
        self.send_short(room, text)
    }

    fn send_short(&self, mut room: Reservation, text: String) -> Result<(), StreamEnd> {
        room.fit(text.len(), 1);
        self.pieces.send(room, text).map_err(|_| StreamEnd)
    }

    /// Waits until the reader's buffer has space for the next piece of the stream.
    async fn room(&self, bytes: usize, events: usize) -> Result<Reservation, StreamEnd> {
        let after = self.after;
        self.pieces.reserve(bytes, events, HEARTBEAT, move || sse::heartbeat(after)).await.map_err(|end| {
            if end == stream_buffer::StreamEnd::Slow {
                tracing::warn!(
                    resume_after = after,
                    "the reader of an event stream is too slow: closing the stream"
                );
            }
            StreamEnd
        })
    }
}

/// The estimated size of the rendered events, in bytes.
fn weight(events: &[Arc<Recorded>]) -> usize {
    events.iter().map(|event| event.weight()).sum()
}

#[cfg(test)]
mod tests {
    use super::*;
    use orc_domain::{ChangeOrigin, KeyChange};
    use uuid::Uuid;

    #[test]
    fn a_filter_constrains_only_the_events_it_applies_to() {
        let run = |number| RunId(Uuid::from_u128(number));
        let pattern = |text: &str| text.parse::<Pattern>().expect("a pattern");
        let started = |number| Event::RunStarted { run: run(number) };
        let changed = |key: &str| {
            Event::StateChanged(KeyChange {
                key: key.parse().expect("a key"),
                old: None,
                value: None,
                version: 1,
                version_min: 1,
                expires_at: None,
                origin: ChangeOrigin::Write,
            })
        };
        let all = EventFilter::default();
        assert!(all.accepts(&started(1)) && all.accepts(&changed("a")));
        let one = EventFilter { run: Some(run(1)), ..EventFilter::default() };
        assert_eq!(
            [one.accepts(&started(1)), one.accepts(&started(2)), one.accepts(&changed("a"))],
            [true, false, false]
        );
        let both = EventFilter {
            types: vec![pattern("workflow.*"), pattern("state.*")],
            run: Some(run(1)),
            key: Some(pattern("app.*")),
            ..EventFilter::default()
        };
        assert_eq!([both.accepts(&started(1)), both.accepts(&started(2))], [true, false]);
        assert_eq!([both.accepts(&changed("app.x")), both.accepts(&changed("b"))], [true, false]);
    }
}
