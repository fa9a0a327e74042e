//! Counts the cluster's runs, tasks and worker slots. Such a census blocks the node from applying log
//! entries, so its result is cached.

use std::{
    collections::{BTreeMap, BTreeSet},
    sync::Arc,
    time::{Duration, Instant},
};

use futures::{
    FutureExt,
    future::{BoxFuture, Shared},
};
use orc_api::{LabelBacklog, abilities::Ability};
use orc_domain::{
    ActionName, ComponentId, Counts, Obstacles, Priority, RunId, State, Task, TaskId, TaskStatus, Text,
};
use orc_raft::error::ReadError;
use parking_lot::Mutex;

use crate::replica::Cluster;

/// How long the counts are cached.
const CENSUS_AGE_MAX: Duration = Duration::from_millis(100);
/// The maximum number of runs or tasks to list when explaining why a concurrency limit has been reached.
const HOLDERS_MAX: usize = 5;

/// A census that several callers can await. It yields `None` if the node is stopping.
type PendingCensus = Shared<BoxFuture<'static, Option<Arc<Census>>>>;

/// The latest census and the time at which it began.
#[derive(Default)]
pub(super) struct CensusCache(Mutex<Option<(Instant, PendingCensus)>>);

impl CensusCache {
    /// Returns the cached census, or takes a new one if the cache has expired. Concurrent callers share one
    /// census, which completes even if some callers stall.
    async fn get(
        &self,
        count: impl Future<Output = Result<Census, ReadError>> + Send + 'static,
    ) -> Result<Arc<Census>, ReadError> {
        let counting = {
            let mut census_cache = self.0.lock();
            let usable = |(at, counting): &&(Instant, PendingCensus)| {
                counting.peek().is_none_or(|census| census.is_some() && at.elapsed() < CENSUS_AGE_MAX)
            };
            match census_cache.as_ref().filter(usable) {
                Some((_, counting)) => counting.clone(),
                None => {
                    let counting = async { count.await.ok().map(Arc::new) }.boxed().shared();
                    census_cache.insert((Instant::now(), counting)).1.clone()
                }
            }
        };
        counting.await.ok_or(ReadError::Stopped)
    }
}

/// The number of queued tasks by action and priority. Tasks of paused runs are not counted.
pub type Queued = BTreeMap<(ActionName, Priority), u64>;

/// Cluster-wide totals at one log index.
#[derive(Debug, Default)]
pub struct Census {
    pub counts: Counts,
    /// A sample of the running tasks, used to explain why other tasks must wait.
    pub tasks_running: Vec<TaskId>,
    /// Some of the runs that count against `maxConcurrentWorkflows`.
    pub executing_runs: Vec<RunId>,
    /// The actions for which task assignment is paused.
    pub paused_actions: Arc<BTreeSet<ActionName>>,
    /// The rate limits and workspaces that hold tasks back.
    pub obstacles: Obstacles,
    /// The runs and tasks that were reported as deadlocked.
    pub stuck: Arc<BTreeSet<Text>>,
    /// The number of tasks dropped from the dead-letter list because it was full.
    pub dead_overflowed: u64,
    /// The number of occupied slots on connected components.
    pub slots_used: u64,
    /// The number of free slots on connected components that are not draining.
    pub slots_free: u64,
    /// The runs that keep a group or an environment for an absent worker, without a time limit.
    pub held_for: BTreeMap<ComponentId, BTreeSet<RunId>>,
    running_on: BTreeMap<ComponentId, u32>,
}

impl Census {
    fn of(state: &State) -> Census {
        let running = state.running();
        let running_on = running.iter().map(|(id, tasks)| (id.clone(), count(tasks.len()))).collect();
        let (slots_used, slots_free) = slots(state, &running_on);
        Census {
            counts: state.counts(),
            tasks_running: running.values().flatten().take(HOLDERS_MAX).copied().collect(),
            executing_runs: state.executing_runs().take(HOLDERS_MAX).collect(),
            paused_actions: state.meta.paused_actions.clone(),
            obstacles: state.obstacles(),
            stuck: state.meta.stuck.clone(),
            dead_overflowed: state.meta.dead_overflowed,
            slots_used,
            slots_free,
            held_for: held_for(state),
            running_on,
        }
    }

    /// The number of tasks currently running on a component.
    pub fn running_on(&self, component: &ComponentId) -> u32 {
        self.running_on.get(component).copied().unwrap_or(0)
    }
}

fn held_for(state: &State) -> BTreeMap<ComponentId, BTreeSet<RunId>> {
    let mut runs = BTreeMap::<_, BTreeSet<_>>::new();
    for task in state.absent_attempts() {
        if let (Some(absence), Some(assignment), Some((run, _))) =
            (&task.absence, &task.assignment, task.id.step())
            && absence.until.is_none()
        {
            runs.entry(assignment.component.clone()).or_default().insert(run);
        }
    }
    runs
}

/// Counts the used and the free slots of connected components.
fn slots(state: &State, running_on: &BTreeMap<ComponentId, u32>) -> (u64, u64) {
    let connected = state.components.iter().filter(|(_, row)| row.live_session().is_some());
    connected.fold((0, 0), |(used, free), (id, row)| {
        let running = running_on.get(id).copied().unwrap_or(0);
        let open = if row.draining { 0 } else { row.slots.saturating_sub(running) };
        (used + u64::from(running), free + u64::from(open))
    })
}

fn count(length: usize) -> u32 {
    u32::try_from(length).unwrap_or(u32::MAX)
}

fn queued(state: &State) -> Queued {
    let mut queued = Queued::new();
    let waits = |task: &Task| task.status == TaskStatus::Queued && !task.is_held();
    for task in state.tasks.all_whole().filter(|task| waits(task)) {
        *queued.entry((task.action.clone(), task.priority)).or_default() += 1;
    }
    queued
}

impl Cluster {
    /// Returns the number of runs, tasks and slots. The result is refreshed at most ten times a second.
    pub async fn census(&self) -> Result<Arc<Census>, ReadError> {
        let reader = self.reader().clone();
        self.census_cache.get(async move { reader.inspect(Census::of).await }).await
    }

    /// Counts the jobs that have no worker. The longest queues come first.
    pub async fn backlog_by_labels(&self) -> Result<Vec<LabelBacklog>, ReadError> {
        const ROWS_MAX: usize = 1_000;
        let mut pools = BTreeMap::new();
        for ((action, mut labels), demand) in self.reader().inspect(State::demand).await? {
            labels.retain(|name, _| Ability::selects_pool(name));
            let row: &mut LabelBacklog = pools.entry((action.clone(), labels.clone())).or_default();
            (row.action, row.labels) = (action.to_string(), crate::render::labels(&labels));
            row.queued += demand.jobs;
            row.oldest_age_ms = row.oldest_age_ms.max(self.now().0.saturating_sub(demand.oldest.0));
            row.free_slots = row.free_slots.max(demand.slots_free);
        }
        let mut rows = Vec::from_iter(pools.into_values());
        rows.sort_by_key(|row| std::cmp::Reverse(row.queued));
        rows.truncate(ROWS_MAX);
        Ok(rows)
    }

    /// Counts the queued tasks that are waiting for a component.
    pub async fn queued(&self) -> Result<Queued, ReadError> {
        self.reader().inspect(queued).await
    }
}

#[cfg(test)]
mod tests {
    use std::sync::atomic::{AtomicU32, Ordering};

    use futures::future::join_all;
    use tokio::time::timeout;

    use super::*;

    #[tokio::test]
    async fn concurrent_callers_share_one_count() {
        let (census_cache, counts) = (CensusCache::default(), Arc::new(AtomicU32::new(0)));
        let count = || {
            let counts = counts.clone();
            async move {
                counts.fetch_add(1, Ordering::Relaxed);
                tokio::task::yield_now().await;
                Ok(Census::default())
            }
        };
        // Simulate a stalled caller, which starts the census and then never polls its future again.
        let mut idle = Box::pin(census_cache.get(count()));
        assert!((&mut idle).now_or_never().is_none());
        let results =
            timeout(Duration::from_secs(10), join_all((0..1_000).map(|_| census_cache.get(count())))).await;
        let results = results.expect("the other callers receive the count");
        let first = results[0].as_ref().expect("a count");
        let same = results.iter().flatten().filter(|census| Arc::ptr_eq(census, first)).count();
        // The cache expires after 100 ms, so on a slow machine some callers may get a newer census.
        assert!(
            same > 1 && counts.load(Ordering::Relaxed) < 100,
            "{same} callers received the first of {counts:?}"
        );
    }
}
