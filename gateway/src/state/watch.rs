//! `GET /state/watch`: streams changes to the state keys that match a pattern. The client chooses where the
//! stream starts.

use std::{sync::Arc, time::Duration};

use orc_api::{WatchQuery, codes};
use orc_domain::Unavailable;
use orc_raft::store::EventsError;

use crate::{
    Gateway,
    events::{feed::EventFilter, pattern, resume},
    http::{call::Call, problem::Refusal, reply::Answered},
};

/// The maximum number of attempts to find the event at which a watch starts. An attempt can fail if old
/// events are deleted concurrently.
const READ_ATTEMPTS_MAX: usize = 8;

/// Watches keys by exact name or glob.
pub async fn watch(gateway: Arc<Gateway>, call: Call) -> Answered {
    let query: WatchQuery = call.query()?;
    if query.since.is_some() && query.rev.is_some() {
        return Err(Refusal::bad_request("`since` and `rev` both say where to begin: give one of them"));
    }
    let above_rev = query.rev.unwrap_or(0);
    let wanted = EventFilter { key: Some(pattern(&query.pattern)?), above_rev, ..EventFilter::default() };
    let since = resume(&call, query.since)?;
    gateway.await_consistency(&call).await?;
    let after = match (since, query.rev) {
        (Some(seq), _) => seq,
        (None, Some(rev)) => last_seq_of(&gateway, rev).await?,
        (None, None) => gateway.cluster.last_seq(),
    };
    gateway.feed(&call, wanted, after).await
}

/// Returns the sequence number of the last event at or before `rev`. Fails if later events have been deleted.
async fn last_seq_of(gateway: &Gateway, rev: u64) -> Result<u64, Refusal> {
    for _ in 0..READ_ATTEMPTS_MAX {
        match search(gateway, rev).await {
            Ok(Some(seq)) => return Ok(seq),
            Ok(None) => {
                let detail = format!("changes after rev {rev} are no longer all kept");
                return Err(Refusal::new(codes::EVENTS_COMPACTED, detail)
                    .hint("take the Orc-Index of any answer, then read the keys, then watch from that rev"));
            }
            // Events were deleted during the search, so the search starts again.
            Err(EventsError::Compacted { .. }) => {}
            Err(EventsError::Read(error)) => return Err(error.into()),
        }
    }
    Err(Unavailable::Overloaded { retry_after: Duration::from_secs(1) }.into())
}

/// Finds the last event at or before `rev` by binary search. Returns `None` if even the oldest stored event
/// is newer than `rev`, because some events after `rev` may have been deleted.
async fn search(gateway: &Gateway, rev: u64) -> Result<Option<u64>, EventsError> {
    let rev_of = async |seq: u64| {
        let page = gateway.cluster.events_since(seq - 1, 1, |_| true).await?;
        Ok::<_, EventsError>(page.events.first().map(|event| event.rev))
    };
    let (first, end) = (gateway.cluster.first_seq(), gateway.cluster.last_seq() + 1);
    if first > 1 && rev_of(first).await?.unwrap_or_else(|| gateway.cluster.applied()) > rev {
        return Ok(None);
    }
    let (mut low, mut high) = (first, end);
    while low < high {
        let middle = low + (high - low) / 2;
        match rev_of(middle).await? {
            Some(found) if found <= rev => low = middle + 1,
            _ => high = middle,
        }
    }
    Ok(Some(low - 1))
}
