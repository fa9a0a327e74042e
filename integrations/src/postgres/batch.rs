//! The work of one transaction: the next events, and the ids of the rows that must be written again.

use std::{collections::BTreeSet, ops::RangeInclusive};

use orc_client::wire::Timestamp;
use serde::Deserialize;

use super::checkpoint::{Checkpoint, Reload};
use crate::source::{Events, Listing, Recorded, Source, Stopped};

const EVENTS_MAX: usize = 2_000;
const RELOADED_MAX: usize = 500;

pub(super) struct Batch {
    pub events: Vec<Recorded>,
    /// The events between the previous batch and this one, which the node no longer has.
    pub gap: Option<RangeInclusive<u64>>,
    pub changes: Changes,
    /// Whether this batch has the last page of a reload.
    pub ends_reload: bool,
    /// The checkpoint after this batch.
    pub checkpoint: Checkpoint,
    /// With this batch, the tables reflect everything that happened before this time.
    pub complete_until: Option<Timestamp>,
    /// Whether no further work was waiting when the batch was read.
    pub is_last: bool,
}

/// Each id is listed once, however many events it has.
#[derive(Debug, Default)]
pub(super) struct Changes {
    pub runs: BTreeSet<String>,
    pub tasks: BTreeSet<String>,
    pub keys: BTreeSet<String>,
    pub deleted_runs: Vec<(String, Timestamp)>,
    pub deleted_tasks: Vec<(String, Timestamp)>,
}

impl Batch {
    /// A reload advances by one page with each batch. If it ran alone, more events could expire meanwhile.
    pub async fn read(source: &impl Source, from: &Checkpoint) -> Result<Batch, Stopped> {
        let (now, last_seq, mut after) = (source.now(), source.last_seq(), from.seq);
        let (events, seq) = loop {
            match source.events(after, EVENTS_MAX).await? {
                Events::Page { items, upto } => break (items, upto),
                Events::Compacted { first_seq } => after = first_seq - 1,
            }
        };
        let mut changes = Changes::default();
        events.iter().for_each(|recorded| changes.add(recorded));

        let gap = (after > from.seq).then(|| from.seq + 1..=after);
        let page = if gap.is_some() { Some(Reload::START) } else { from.reload.clone() };
        let reload = match &page {
            Some(page) => changes.add_page(source, page).await?,
            None => None,
        };
        let is_last = seq >= last_seq && reload.is_none();
        let newest = if is_last { Some(now) } else { events.last().map(|last| last.event.at) };
        Ok(Batch {
            events,
            gap,
            changes,
            ends_reload: page.is_some() && reload.is_none(),
            complete_until: newest.filter(|_| reload.is_none()),
            checkpoint: Checkpoint { term: from.term, seq, reload },
            is_last,
        })
    }
}

/// The data of an event about many runs or tasks.
#[derive(Default, Deserialize)]
struct Many {
    #[serde(alias = "runIds", alias = "taskIds")]
    ids: Vec<String>,
}

impl Changes {
    fn add(&mut self, Recorded { event, run_id }: &Recorded) {
        let ids = || event.data::<Many>().unwrap_or_default().ids.into_iter();
        match (event.kind.as_str(), run_id) {
            (_, Some(run)) => self.runs.extend([run.clone()]),
            ("workflow.deleted", _) => self.deleted_runs.extend(ids().map(|id| (id, event.at))),
            ("task.deleted", _) => self.deleted_tasks.extend(ids().map(|id| (id, event.at))),
            ("task.deadDropped", _) => self.tasks.extend(ids()),
            ("state.changed", _) => self.keys.extend([event.subject.clone()]),
            (kind, _) if kind.starts_with("task.") => self.tasks.extend([event.subject.clone()]),
            _ => {}
        }
    }

    /// Adds one page of a reload, and returns the next page.
    async fn add_page(&mut self, source: &impl Source, page: &Reload) -> Result<Option<Reload>, Stopped> {
        let ids = source.ids(page.listing, page.cursor.as_deref(), RELOADED_MAX).await?;
        match page.listing {
            Listing::Runs => self.runs.extend(ids.items),
            Listing::Tasks => self.tasks.extend(ids.items),
            Listing::Keys => self.keys.extend(ids.items),
        }
        Ok(page.next(ids.next))
    }
}
