//! Keeps the services of a block between its steps, and stops them when the block has ended.

use std::collections::BTreeMap;
use std::sync::{Arc, Weak};
use std::time::Duration;

use orc_client::wire::WorkspacesQuery;
use orc_client::{Client, TaskError};
use tokio::sync::Mutex;
use tokio::time::{Instant, sleep, timeout};

use super::{Group, GroupSetup, Links};
use crate::place::Place;

const POLL_INTERVAL: Duration = Duration::from_millis(500);
const ANSWER_WITHIN: Duration = Duration::from_secs(10);
/// How long unused services stay while the cluster does not answer.
const OUTAGE_MAX: Duration = Duration::from_secs(600);
/// How long the services of an ended block stay after one of its scripts was repeated. The next one may follow.
const LINGER: Duration = Duration::from_secs(5);

#[derive(Debug, Default)]
pub(crate) struct Registry(Mutex<BTreeMap<Key, Weak<Mutex<Slot>>>>);

#[derive(Debug, PartialEq, Eq, PartialOrd, Ord)]
struct Key {
    workspace: String,
    block: u32,
    run: Option<String>,
}

struct Slot {
    group: Option<Arc<Group>>,
    needed_at: Instant,
}

impl Registry {
    /// Returns the running services of a group. If one has ended, this fails, and the next call starts all again.
    pub(super) async fn join(
        &self,
        place: Place<'_>,
        setup: &GroupSetup,
        outer: &Links,
    ) -> Result<Arc<Group>, TaskError> {
        let start = async { Box::pin(Group::start(place, setup, outer)).await.map(Arc::new) };
        let Some(slot) = self.slot(place, setup).await else { return start.await };
        let mut slot = slot.lock().await;
        let group = match slot.group.clone() {
            Some(group) => group,
            None => start.await?,
        };
        if let Some(error) = group.failure(place.ctx).await {
            slot.group = None;
            group.show_logs(place.ctx).await;
            return Err(error);
        }
        *slot = Slot { group: Some(Arc::clone(&group)), needed_at: Instant::now() };
        Ok(group)
    }

    /// Returns `None` for the services of a single step.
    async fn slot(&self, place: Place<'_>, setup: &GroupSetup) -> Option<Arc<Mutex<Slot>>> {
        let workspace = place.ctx.setup()?.workspace.as_ref()?.id.clone();
        let key = Key { workspace, block: setup.block?, run: setup.run_id.clone() };
        let mut slots = self.0.lock().await;
        slots.retain(|_, slot| slot.strong_count() > 0);
        if let Some(slot) = slots.get(&key).and_then(Weak::upgrade) {
            return Some(slot);
        }
        let slot = Arc::new(Mutex::new(Slot { group: None, needed_at: Instant::now() }));
        let mut query = WorkspacesQuery::default();
        query.disk = Some(place.workdir.workspaces.as_ref()?.disk_id().to_owned());
        (query.limit, query.check_run) = (Some(1), key.run.clone());
        tokio::spawn(keep(Arc::clone(&slot), place.ctx.client()?.clone(), query));
        slots.insert(key, Arc::downgrade(&slot));
        Some(slot)
    }
}

async fn keep(mut slot: Arc<Mutex<Slot>>, client: Client, query: WorkspacesQuery) {
    let group = loop {
        sleep(POLL_INTERVAL).await;
        if !is_needed(&slot, &client, &query).await {
            // This fails while a step is joining.
            match Arc::try_unwrap(slot) {
                Ok(slot) => break slot.into_inner().group,
                Err(shared) => slot = shared,
            }
        }
    };
    if let Some(group) = group.and_then(Arc::into_inner) {
        group.stop().await;
    }
}

async fn is_needed(slot: &Mutex<Slot>, client: &Client, query: &WorkspacesQuery) -> bool {
    let Some(holders) = slot.lock().await.group.as_ref().map(Arc::strong_count) else { return false };
    let known = if holders > 1 {
        Some(true)
    } else if query.check_run.is_some() {
        let answer = timeout(ANSWER_WITHIN, client.workspaces().list(query)).await;
        answer.ok().and_then(|page| page.ok()?.is_run_live)
    } else {
        None
    };
    let mut slot = slot.lock().await;
    if known == Some(true) {
        slot.needed_at = Instant::now();
    }
    known.unwrap_or(slot.needed_at.elapsed() < if query.check_run.is_some() { OUTAGE_MAX } else { LINGER })
}
