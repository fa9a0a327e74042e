//! Counts the waiting and running tasks of each action. The counts are updated incrementally, so reading them
//! needs no scan.

use alloc::{
    borrow::Cow,
    collections::{BTreeMap, BTreeSet},
    vec::Vec,
};
use core::cmp::Reverse;

use crate::{
    Component,
    model::{
        ids::{ActionName, Labels, TaskId, Timestamp},
        task::{DeadTask, Task, TaskStatus, WakeUp},
    },
    state::{State, indexes::Indexes},
};

#[derive(Debug, Clone, Default, PartialEq, Eq)]
pub struct ActionBacklog {
    /// Tasks that are waiting for a component, including the tasks of paused runs and of absent workers.
    pub queued: u32,
    /// Queued tasks whose run is paused. These tasks are also counted in `queued`.
    pub held: u32,
    /// Tasks that wait for dependencies or for their start time.
    pub blocked: u32,
    /// Tasks between two attempts.
    pub retrying: u32,
    pub running: u32,
    /// When the oldest queued task became ready. Tasks of paused runs are ignored.
    pub oldest: Option<Timestamp>,
    /// Free slots of components that offer the action.
    pub slots_free: u32,
    pub paused: bool,
}

#[derive(Debug, Clone, Default, PartialEq, Eq)]
pub(crate) struct Backlog(BTreeMap<ActionName, ActionBacklog>);

impl Backlog {
    pub(crate) fn add(&mut self, task: &Task) {
        Self::change(self.0.entry(task.action.clone()).or_default(), task, |count| *count += 1);
    }

    pub(crate) fn remove(&mut self, task: &Task) {
        let Some(counts) = self.0.get_mut(&task.action) else { return };
        Self::change(counts, task, |count| *count -= 1);
        if *counts == ActionBacklog::default() {
            self.0.remove(&task.action);
        }
    }

    fn change(counts: &mut ActionBacklog, task: &Task, count: impl Fn(&mut u32)) {
        match task.status {
            TaskStatus::Blocked => count(&mut counts.blocked),
            TaskStatus::Retrying => count(&mut counts.retrying),
            TaskStatus::Running if task.is_reassignable() => count(&mut counts.queued),
            TaskStatus::Running => count(&mut counts.running),
            TaskStatus::Queued => {
                count(&mut counts.queued);
                if task.is_held() {
                    count(&mut counts.held);
                }
            }
            TaskStatus::Completed | TaskStatus::Failed | TaskStatus::Cancelled | TaskStatus::TimedOut => {}
        }
    }
}

impl Indexes {
    /// Returns the counts for each action. An action without tasks is included if it is paused or has free
    /// slots.
    pub(crate) fn backlog(&self, state: &State) -> BTreeMap<ActionName, ActionBacklog> {
        let mut actions = self.backlog.0.clone();
        let claimed = state.unused_claims().flat_map(|(worker, _)| state.claimed_tasks(worker));
        let claimed = claimed.filter(|task| !task.is_held()).map(|task| (&task.action, task.ready_at));
        for (action, since) in self.waiting_since().chain(claimed) {
            let oldest = &mut actions.entry(action.clone()).or_default().oldest;
            *oldest = Some(oldest.map_or(since, |oldest| oldest.min(since)));
        }
        for (action, free) in self.workers.free_slots() {
            actions.entry(action.clone()).or_default().slots_free = free;
        }
        state
            .meta
            .paused_actions
            .iter()
            .for_each(|action| actions.entry(action.clone()).or_default().paused = true);
        actions
    }

    pub(crate) fn add_dead(&mut self, dead: &DeadTask) {
        self.dead.entry(dead.action.clone()).or_default().insert((dead.at, dead.task));
    }

    pub(crate) fn remove_dead(&mut self, dead: &DeadTask) {
        if let Some(tasks) = self.dead.get_mut(&dead.action) {
            tasks.remove(&(dead.at, dead.task));
            if tasks.is_empty() {
                self.dead.remove(&dead.action);
            }
        }
    }

    /// Selects `count` dead letters to evict. The action with the most entries loses its oldest entry first,
    /// so a constantly failing action cannot push other actions off the list.
    pub(crate) fn excess_dead_tasks(&self, count: usize) -> Vec<TaskId> {
        let mut left: Vec<_> = self.dead.values().map(|tasks| (tasks.len(), tasks.iter())).collect();
        let mut surplus = Vec::new();
        while surplus.len() < count {
            let most = left.iter_mut().max_by_key(|(length, tasks)| (*length, Reverse(tasks.clone().next())));
            let Some((length, (_, task))) = most.and_then(|(length, tasks)| Some((length, tasks.next()?)))
            else {
                break;
            };
            *length -= 1;
            surplus.push(*task);
        }
        surplus
    }
}

/// The queued work that a further worker with one action and one set of labels could take.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Demand {
    /// The tasks of one workspace count as one.
    pub jobs: u32,
    pub oldest: Timestamp,
    pub slots_free: u32,
}

impl State {
    /// Scans the queued tasks. Those of a started job wait for its own worker, and are left out.
    pub fn demand(&self) -> BTreeMap<(ActionName, Labels), Demand> {
        let mut demand: BTreeMap<(&ActionName, Cow<'_, Labels>), Demand> = BTreeMap::new();
        let mut workspaces = BTreeSet::new();
        for task in self.tasks.all_whole() {
            let is_queued =
                task.wake_up() == Some(WakeUp::Queue) && task.disk().is_none() && task.claim.is_none();
            let is_open =
                (is_queued || task.is_reassignable()) && !self.meta.paused_actions.contains(&task.action);
            if is_open && task.workspace().is_none_or(|used| workspaces.insert(&used.key)) {
                let labels =
                    if is_queued { Cow::Borrowed(&task.labels) } else { Cow::Owned(task.labels_elsewhere()) };
                let entry = demand.entry((&task.action, labels)).or_insert_with_key(|(action, labels)| {
                    let fits =
                        |worker: &&Component| worker.fits(action, labels) && worker.serves(task.source());
                    let workers = self.workers_for(action, labels).filter(fits);
                    Demand {
                        jobs: 0,
                        oldest: task.ready_at,
                        slots_free: workers.map(|worker| self.indexes.free_slots(worker)).sum(),
                    }
                });
                (entry.jobs, entry.oldest) = (entry.jobs + 1, entry.oldest.min(task.ready_at));
            }
        }
        demand
            .into_iter()
            .map(|((action, labels), entry)| ((action.clone(), labels.into_owned()), entry))
            .collect()
    }
}
