//! `/events`: reads events from any position, as pages or as a stream, and records events posted by clients.

pub mod audit;
pub mod feed;

use std::sync::Arc;

use orc_api::{EventPage, EventPosted, EventsQuery, PostEvent, codes, headers};
use orc_domain::{BadId, Command, Json, Recorded};
use orc_raft::store::EventsError;
use orc_services::events::{EventNames, view::envelope};
use orc_workflow::pattern::{BadPattern, Pattern};
use warp::http::StatusCode;

use crate::{
    Gateway,
    access::Need,
    events::{audit::AuditView, feed::EventFilter},
    http::{
        call::Call,
        paging,
        problem::Refusal,
        reply::{Answered, Reply},
    },
    tasks::create::PAYLOAD_MAX,
};
use orc_workflow::definition::custom_event_type;

/// The maximum number of reads from the event log for one page.
const READ_ATTEMPTS_MAX: usize = 32;

/// `GET /events`
pub async fn list(gateway: Arc<Gateway>, call: Call) -> Answered {
    page(&gateway, &call, call.query()?).await
}

/// `GET /runs/{id}/events`: the events of a run, without those of its child runs.
pub async fn of_run(gateway: Arc<Gateway>, call: Call) -> Answered {
    let run = Some(call.run_id()?.to_string());
    page(&gateway, &call, EventsQuery { run, ..call.query()? }).await
}

/// `GET /events/{seq}`
pub async fn get(gateway: Arc<Gateway>, call: Call) -> Answered {
    let text = call.param("seq")?;
    let seq: u64 = text.parse().map_err(|_| Refusal::bad_request(format!("`{text}` is not a number")))?;
    gateway.await_consistency(&call).await?;
    let found = match gateway.cluster.events_since(seq.saturating_sub(1), 1, |_| true).await {
        Ok(found) => found.events,
        Err(EventsError::Compacted { first_seq }) => return Err(compacted(first_seq)),
        Err(EventsError::Read(error)) => return Err(error.into()),
    };
    let event = found.first().filter(|event| event.seq == seq);
    let event = event.ok_or_else(|| Refusal::not_found(format!("there is no event {seq} yet")))?;
    if event.event.access().is_some() && !call.caller.has(Need::Admin) {
        let detail = format!("event {seq} belongs to the audit, which only admins can read");
        return Err(Refusal::not_found(detail).hint("use a token with the role `admin`"));
    }
    let mut names = EventNames::default();
    names.load(&gateway.cluster, std::slice::from_ref(event)).await;
    Ok(Reply::json(&envelope(event, &names)))
}

/// `POST /events`: records a custom event, which may start runs.
pub async fn post(gateway: Arc<Gateway>, call: Call) -> Answered {
    let body: PostEvent = call.json()?;
    let kind = custom_event_type(&body.kind).map_err(|message| Refusal::invalid("/type", message))?;
    let data = body.data.as_ref().map_or("null", |data| data.get());
    if data.len() > PAYLOAD_MAX {
        let detail = format!("the data of an event has at most {PAYLOAD_MAX} bytes");
        return Err(Refusal::new(codes::PAYLOAD_TOO_LARGE, detail));
    }
    let command = Command::PostEvent { kind, data: Json::from(data) };
    let accepted = gateway.command(&call, command).await?;
    let reply = Reply::json(&EventPosted { rev: accepted.rev }).status(StatusCode::ACCEPTED);
    Ok(reply.rev(accepted.rev).replayed(accepted.replayed))
}

async fn page(gateway: &Gateway, call: &Call, query: EventsQuery) -> Answered {
    let limit = paging::limit(query.limit)?;
    let wanted = Arc::new(wanted(call, &query)?);
    gateway.await_consistency(call).await?;
    let last_seq = gateway.cluster.last_seq();
    let found = match is_newest_first(query.sort.as_deref())? {
        false => gateway.oldest_events(query.since, limit, &wanted).await?,
        true => gateway.newest_events(query.since, limit, &wanted).await?,
    };
    let mut names = EventNames::default();
    names.load(&gateway.cluster, &found).await;
    let items = paging::within_bytes(found.iter().map(|recorded| envelope(recorded, &names)), |event| {
        event.data.get().len()
    });
    let first_seq = if last_seq == 0 { 0 } else { gateway.cluster.first_seq() };
    Ok(Reply::json(&EventPage { items, first_seq, last_seq }).cluster(gateway.cluster.replica().cluster()))
}

impl Gateway {
    /// Returns the first events after the sequence number `since`, or the oldest stored events if `since` is
    /// absent.
    async fn oldest_events(
        &self,
        since: Option<u64>,
        limit: usize,
        wanted: &Arc<EventFilter>,
    ) -> Result<Vec<Arc<Recorded>>, Refusal> {
        let mut after = since.unwrap_or_else(|| self.cluster.first_seq().saturating_sub(1));
        let (mut found, mut bytes) = (Vec::new(), 0);
        for _ in 0..READ_ATTEMPTS_MAX {
            let wanted = wanted.clone();
            let filter = move |recorded: &Recorded| wanted.accepts(&recorded.event);
            let bytes_left = paging::PAGE_BYTES.saturating_sub(bytes);
            match self.cluster.events_within(after, limit - found.len(), bytes_left, filter).await {
                Ok(page) => {
                    bytes += page.events.iter().map(|event| event.memory_bytes()).sum::<usize>();
                    found.extend(page.events);
                    after = page.upto;
                    if !page.more || found.len() >= limit || bytes >= paging::PAGE_BYTES {
                        break;
                    }
                }
                // Older events have been deleted. The caller gave no `since`, so continue with the oldest
                // stored event.
                Err(EventsError::Compacted { first_seq }) if since.is_none() => after = first_seq - 1,
                Err(EventsError::Compacted { first_seq }) => return Err(compacted(first_seq)),
                Err(EventsError::Read(error)) => return Err(error.into()),
            }
        }
        Ok(found)
    }

    /// Returns the latest events, newest first. Searches backwards through the event log in ranges, each four
    /// times as long as the previous range.
    async fn newest_events(
        &self,
        since: Option<u64>,
        limit: usize,
        wanted: &Arc<EventFilter>,
    ) -> Result<Vec<Arc<Recorded>>, Refusal> {
        let oldest = since.unwrap_or_default().max(self.cluster.first_seq().saturating_sub(1));
        let mut found = NewestPage { events: Vec::new(), limit, is_full: false };
        let (mut upto, mut part) = (self.cluster.last_seq(), limit as u64);
        for _ in 0..READ_ATTEMPTS_MAX {
            if upto <= oldest || found.is_full {
                break;
            }
            let begin = upto.saturating_sub(part).max(oldest);
            let (mut after, newer_count) = (begin, found.events.len());
            while after < upto {
                let (wanted, last) = (wanted.clone(), upto);
                let filter = move |one: &Recorded| one.seq <= last && wanted.accepts(&one.event);
                match self.cluster.events_within(after, limit, paging::PAGE_BYTES, filter).await {
                    Ok(page) => {
                        // A range is read from old to new, and a read may hit its limit early. Keep reading
                        // to the end of the range, where the newest events are.
                        after = if page.more { page.upto } else { upto };
                        found.insert(newer_count, page.events);
                    }
                    Err(EventsError::Compacted { first_seq }) => after = after.max(first_seq - 1),
                    Err(EventsError::Read(error)) => return Err(error.into()),
                }
            }
            (upto, part) = (begin, part.saturating_mul(4));
        }
        Ok(found.events)
    }
}

/// The newest events that fit into a page, newest first.
struct NewestPage {
    events: Vec<Arc<Recorded>>,
    limit: usize,
    /// A full page takes no older range. A small event might still fit, but would follow a gap.
    is_full: bool,
}

impl NewestPage {
    /// Inserts events after the `newer_count` newest ones, and drops the oldest events beyond the limits.
    fn insert(&mut self, newer_count: usize, oldest_first: Vec<Arc<Recorded>>) {
        self.events.splice(newer_count..newer_count, oldest_first.into_iter().rev());
        let count = self.events.len();
        let newest = std::mem::take(&mut self.events).into_iter().take(self.limit);
        self.events = paging::within_bytes(newest, |event| event.memory_bytes());
        self.is_full |= count >= self.limit || self.events.len() < count;
    }
}

/// `GET /events/stream`
pub async fn stream(gateway: Arc<Gateway>, call: Call) -> Answered {
    let query: EventsQuery = call.query()?;
    let wanted = wanted(&call, &query)?;
    let since = resume(&call, query.since)?;
    gateway.await_consistency(&call).await?;
    let after = since.unwrap_or_else(|| gateway.cluster.last_seq());
    gateway.feed(&call, wanted, after).await
}

/// Returns the sequence number after which an event stream resumes. The `Last-Event-ID` header overrides
/// `since`, because a reconnecting client sends its latest position in that header.
pub fn resume(call: &Call, since: Option<u64>) -> Result<Option<u64>, Refusal> {
    match call.text_header(headers::LAST_EVENT_ID)? {
        None | Some("") => Ok(since),
        Some(text) => {
            let wrong = |_| {
                Refusal::bad_request(format!("Last-Event-ID must be the number of an event, not `{text}`"))
            };
            text.trim().parse().map(Some).map_err(wrong)
        }
    }
}

fn is_newest_first(sort: Option<&str>) -> Result<bool, Refusal> {
    match sort {
        None | Some("seq") => Ok(false),
        Some("-seq") => Ok(true),
        Some(other) => {
            Err(Refusal::bad_request(format!("in the query: `sort` must be seq or -seq, not `{other}`")))
        }
    }
}

fn type_patterns(list: Option<&str>) -> Result<Vec<Pattern>, Refusal> {
    paging::words(list).iter().map(|word| pattern(if word == "*" { "**" } else { word })).collect()
}

fn wanted(call: &Call, query: &EventsQuery) -> Result<EventFilter, Refusal> {
    let wrong = |error: BadId| Refusal::bad_request(format!("in the query: {error}"));
    Ok(EventFilter {
        types: type_patterns(query.types.as_deref())?,
        audit: AuditView::of(call),
        run: query.run.as_deref().map(str::parse).transpose().map_err(wrong)?,
        key: query.key.as_deref().map(pattern).transpose()?,
        component: query.component.as_deref().map(str::parse).transpose().map_err(wrong)?,
        above_rev: 0,
    })
}

pub fn pattern(text: &str) -> Result<Pattern, Refusal> {
    text.parse().map_err(|error: BadPattern| Refusal::bad_request(format!("in the query: {error}")))
}

fn compacted(first_seq: u64) -> Refusal {
    Refusal::new(codes::EVENTS_COMPACTED, format!("events before {first_seq} are no longer kept"))
        .hint(format!("go on with ?since={}", first_seq.saturating_sub(1)))
}

#[cfg(test)]
mod tests {
    use orc_domain::{Event, Timestamp};

    use super::*;

    #[test]
    fn a_search_for_the_newest_events_holds_at_most_one_page() {
        let (small, large) = (1, paging::PAGE_BYTES / 4);
        for (limit, bytes, kept, is_full) in [
            (500, small, vec![6, 5, 4, 3, 2, 1], false),
            (4, small, vec![6, 5, 4, 3], true),
            (500, large, vec![6, 5, 4], true),
            (500, paging::PAGE_BYTES, vec![6], true),
        ] {
            let event = Event::Posted("a".into(), Json::from("1".repeat(bytes)));
            let record = |seq| Arc::new(Recorded { seq, rev: seq, at: Timestamp(0), event: event.clone() });
            let mut page = NewestPage { events: Vec::new(), limit, is_full: false };
            for (newer_count, seqs) in [(0, 6..=6), (1, 1..=3), (1, 4..=5)] {
                page.insert(newer_count, seqs.map(record).collect());
            }
            let seqs: Vec<u64> = page.events.iter().map(|event| event.seq).collect();
            assert_eq!((seqs, page.is_full), (kept, is_full));
        }
    }
}
