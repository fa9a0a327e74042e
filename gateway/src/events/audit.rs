//! `/access/log`: reads the audit as pages or as a stream. A record is an event and has the same sequence
//! number on every node, so a reader can resume anywhere.

use std::sync::Arc;

use orc_api::{AuditQuery, EventPage, codes};
use orc_domain::Recorded;
use orc_raft::{error::ReadError, store};
use orc_services::events::{EventNames, view::envelope};
use orc_workflow::pattern::Pattern;

use crate::{
    Gateway,
    access::Need,
    events::{feed::EventFilter, is_newest_first, resume, type_patterns},
    http::{
        call::Call,
        paging,
        problem::Refusal,
        reply::{Answered, Reply},
    },
    render::time,
};

/// The `what` of a read of the audit.
const READ: &str = "audit.read";

/// How a reader of events sees the records of the audit.
#[derive(Debug, Default)]
pub enum AuditView {
    #[default]
    Hidden,
    Included,
    /// The reader gets nothing else, and also gets the records that the event log no longer has.
    Only(Arc<AuditFilter>),
}

impl AuditView {
    pub(super) fn of(call: &Call) -> AuditView {
        if call.caller.has(Need::Admin) { AuditView::Included } else { AuditView::Hidden }
    }
}

#[derive(Debug)]
pub struct AuditFilter {
    query: AuditQuery,
    what: Vec<Pattern>,
}

impl AuditFilter {
    fn of(call: &Call) -> Result<AuditFilter, Refusal> {
        let query: AuditQuery = call.query()?;
        Ok(AuditFilter { what: type_patterns(query.what.as_deref())?, query })
    }

    pub(super) fn accepts(&self, recorded: &Recorded) -> bool {
        let Some(event) = recorded.event.access() else { return false };
        let query = &self.query;
        query.from.is_none_or(|from| time(recorded.at) >= from)
            && query.until.is_none_or(|until| time(recorded.at) < until)
            && query.before.is_none_or(|before| recorded.seq < before)
            && query.name.as_deref().is_none_or(|name| event.by.as_ref().is_some_and(|by| *by.name == *name))
            && (self.what.is_empty() || self.what.iter().any(|what| what.matches(event.fact.what())))
            && query.subject.as_ref().is_none_or(|subject| event.fact.subject() == *subject)
    }

    fn search(self: Arc<Self>, after: u64, limit: usize, newest_first: bool) -> store::AuditQuery {
        let seqs = after.saturating_add(1)..self.query.before.unwrap_or(u64::MAX);
        store::AuditQuery { seqs, newest_first, limit, filter: Box::new(move |record| self.accepts(record)) }
    }
}

/// `GET /access/log`
pub async fn list(gateway: Arc<Gateway>, call: Call) -> Answered {
    let filter = Arc::new(AuditFilter::of(&call)?);
    let query = &filter.query;
    let search = filter.clone().search(
        query.since.unwrap_or(0),
        paging::limit(query.limit)?,
        is_newest_first(query.sort.as_deref())?,
    );
    gateway.await_consistency(&call).await?;
    check_position(&gateway, query, query.since).await?;
    let page = gateway.cluster.audit(search).await?;
    // A read that reveals only earlier reads is not recorded. Otherwise, paging would never reach the end.
    if !page.records.iter().filter_map(|record| record.event.access()).all(|event| event.fact.what() == READ)
    {
        gateway.note(&call, READ, "audit").await?;
    }
    let items = page.records.iter().map(|record| envelope(record, &EventNames::default()));
    let items = paging::within_bytes(items, |event| event.data.get().len());
    Ok(Reply::json(&EventPage { items, first_seq: page.first_seq, last_seq: page.last_seq })
        .cluster(gateway.cluster.replica().cluster()))
}

/// `GET /access/log/stream`
pub async fn stream(gateway: Arc<Gateway>, call: Call) -> Answered {
    let filter = AuditFilter::of(&call)?;
    let since = resume(&call, filter.query.since)?.or(filter.query.from.map(|_| 0));
    gateway.note(&call, READ, "audit").await?;
    gateway.await_consistency(&call).await?;
    check_position(&gateway, &filter.query, since).await?;
    let after = since.unwrap_or_else(|| gateway.cluster.last_seq());
    let wanted = EventFilter { audit: AuditView::Only(Arc::new(filter)), ..EventFilter::default() };
    gateway.feed(&call, wanted, after).await
}

/// A restored cluster uses the numbers after its backup again. A reader that resumed at a number of the old
/// cluster would miss records.
async fn check_position(gateway: &Gateway, query: &AuditQuery, since: Option<u64>) -> Result<(), Refusal> {
    let own = gateway.cluster.replica().cluster().to_string();
    let is_ahead = since.is_some_and(|since| since > gateway.cluster.last_seq());
    if !query.cluster.as_ref().map_or(is_ahead, |named| *named != own) {
        return Ok(());
    }
    let shared = gateway.cluster.last_restore(0).await?.map(|restore| restore.seq - 1);
    if shared.is_none() && query.cluster.is_none() {
        return Ok(());
    }
    let detail = "this position in the audit log belongs to another cluster, or to the time before a restore";
    let resumed = shared.min(since).unwrap_or(0);
    Err(Refusal::new(codes::INVALID_TRANSITION, detail)
        .hint(format!("continue with `orc audit --cluster {own} --since {resumed}`")))
}

/// Reads the next stored records of a stream.
pub(super) async fn next_page(
    gateway: &Gateway,
    filter: Arc<AuditFilter>,
    after: u64,
    limit: usize,
) -> Result<store::EventPage, ReadError> {
    let page = gateway.cluster.audit(filter.search(after, limit, false)).await?;
    let more = page.records.len() == limit;
    let upto = page.records.last().filter(|_| more).map_or(page.last_seq, |last| last.seq);
    Ok(store::EventPage { events: page.records, upto, more })
}
