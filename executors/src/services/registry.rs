//! Keeps the services of a block between its steps, and stops them when the block has ended.

use std::collections::BTreeMap;
use std::sync::{Arc, Weak};
use std::time::Duration;

use orc_client::wire::WorkspacesQuery;
use orc_client::{Client, TaskCtx, TaskError};
use tokio::sync::Mutex;
use tokio::time::{Instant, sleep, timeout};

use super::{Group, GroupSetup, Links};
use crate::place::Place;

const POLL_INTERVAL: Duration = Duration::from_millis(500);
/// The list of all workspaces of a disk may be long, so it is read less often.
const POLLS_PER_LISTING: u32 = 10;
const ANSWER_WITHIN: Duration = Duration::from_secs(10);
/// How long unused services stay while the cluster does not answer.
const OUTAGE_MAX: Duration = Duration::from_secs(600);
/// How long the services of an ended block wait for the next attempt of the job that repeats its scripts.
const LINGER: Duration = Duration::from_secs(60);

#[derive(Debug, Default)]
pub(crate) struct Registry(Mutex<BTreeMap<Key, Weak<Mutex<Slot>>>>);

#[derive(Debug, PartialEq, Eq, PartialOrd, Ord)]
struct Key {
    workspace: String,
    block: u32,
    run: Option<String>,
    ended_run: Option<String>,
}

impl Key {
    /// Returns `None` for the services of a single step.
    fn of(ctx: &TaskCtx, setup: &GroupSetup) -> Option<Key> {
        let (run, ended_run) = (setup.run_id.clone(), setup.ended_run_id.clone());
        Some(Key { workspace: workspace_id(ctx)?.to_owned(), block: setup.block?, run, ended_run })
    }
}

fn workspace_id(ctx: &TaskCtx) -> Option<&str> {
    Some(&ctx.setup()?.workspace.as_ref()?.id)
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

    /// Keeps the services of the job's ended blocks while the result exists. Another step may lie between theirs.
    pub(crate) async fn hold(&self, ctx: &TaskCtx) -> impl Send + use<> {
        let slots = self.0.lock().await;
        let own =
            slots.iter().filter(|(key, _)| key.run.is_none() && Some(&*key.workspace) == workspace_id(ctx));
        own.filter_map(|(_, slot)| slot.upgrade()).collect::<Vec<_>>()
    }

    /// Stops keeping the services of an ended block once its last step has been repeated.
    pub(super) async fn release(&self, ctx: &TaskCtx, setup: &GroupSetup) {
        let Some(key) = Key::of(ctx, setup).filter(|_| setup.is_last) else { return };
        let slot = self.0.lock().await.get(&key).and_then(Weak::upgrade);
        if let Some(slot) = slot {
            slot.lock().await.group = None;
        }
    }

    async fn slot(&self, place: Place<'_>, setup: &GroupSetup) -> Option<Arc<Mutex<Slot>>> {
        let key = Key::of(place.ctx, setup)?;
        let mut slots = self.0.lock().await;
        slots.retain(|_, slot| slot.strong_count() > 0);
        if let Some(slot) = slots.get(&key).and_then(Weak::upgrade) {
            return Some(slot);
        }
        let slot = Arc::new(Mutex::new(Slot { group: None, needed_at: Instant::now() }));
        let mut query = WorkspacesQuery::default();
        query.disk = Some(place.workdir.workspaces.as_ref()?.disk_id().to_owned());
        (query.limit, query.check_run) = (Some(1), key.run.clone());
        tokio::spawn(keep(Arc::clone(&slot), place.ctx.client()?.clone(), query, key.workspace.clone()));
        slots.insert(key, Arc::downgrade(&slot));
        Some(slot)
    }
}

async fn keep(mut slot: Arc<Mutex<Slot>>, client: Client, query: WorkspacesQuery, workspace: String) {
    let mut poll_count = 0_u32;
    let group = loop {
        sleep(POLL_INTERVAL).await;
        poll_count = poll_count.wrapping_add(1);
        let is_abandoned =
            poll_count.is_multiple_of(POLLS_PER_LISTING) && is_gone(&client, &query, &workspace).await;
        if is_abandoned || !is_needed(&slot, &client, &query).await {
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

/// A job that starts again gets a new workspace, whose services may need the same ports.
async fn is_gone(client: &Client, query: &WorkspacesQuery, workspace: &str) -> bool {
    let listed =
        timeout(ANSWER_WITHIN, client.workspaces().on_disk(query.disk.as_deref().unwrap_or_default())).await;
    listed.is_ok_and(|page| page.is_ok_and(|page| page.items.iter().all(|known| known.id != workspace)))
}

async fn is_needed(slot: &Arc<Mutex<Slot>>, client: &Client, query: &WorkspacesQuery) -> bool {
    let Some(holders) = slot.lock().await.group.as_ref().map(Arc::strong_count) else { return false };
    let known = if holders > 1 || Arc::strong_count(slot) > 1 {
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
