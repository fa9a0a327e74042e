//! Indexes that decide which task starts next and where: lanes, action limits, disks and workspaces.
//! Each `set_*` function adds the entries of a row if `is_in` is true, and removes them otherwise.

use alloc::collections::{BTreeMap, BTreeSet};
use core::time::Duration;

use crate::{
    Table,
    model::{
        component::{Component, DISK_LABEL, TaskSource},
        group::Age,
        ids::{ActionName, ComponentId, Labels, Priority, TaskId, Text, Timestamp},
        scheduling::{RateLimit, Rotation, SchedulerRow},
        share::{LastTurns, Share, rotation_name},
        task::{Task, WakeUp},
        workspace::{Workspace, WorkspaceKey},
    },
    state::indexes::{
        Due, Indexes, Place, Queue,
        lanes::{Head, Lanes, Position, set_entry, set_member, set_value},
        place,
    },
};

#[derive(Debug, Clone, Default, PartialEq, Eq)]
pub(crate) struct Scheduler {
    pub lanes: Lanes,
    pub rotations: BTreeMap<(ActionName, Priority), Rotation>,
    pub action_limits: BTreeMap<ActionName, RateLimit>,
    /// The tasks that cannot be placed.
    pub refused: BTreeSet<TaskId>,
    pub jobs: Jobs,
    pub claims: Claims,
    pub workspace_tasks: BTreeMap<WorkspaceKey, BTreeSet<TaskId>>,
    /// The bound workspaces that are not lost, by disk and id.
    pub folders: BTreeMap<(Text, Text), WorkspaceKey>,
    pub expiries: BTreeSet<(Timestamp, WorkspaceKey)>,
    pub disks: Disks,
    /// The workers that are limited to workflows, by their limit.
    pub limited_workers: BTreeMap<Text, BTreeSet<ComponentId>>,
    /// The keys of the rows of newest holders: those of stored workflows, and those of files.
    pub newest: [BTreeSet<(Age, Text)>; 2],
    pub last_turns: BTreeMap<Share, LastTurns>,
    pub reserved_tokens: BTreeSet<Text>,
}

#[derive(Debug, Clone, Default, PartialEq, Eq)]
pub(crate) struct Disks {
    /// The workers that have a session.
    pub workers: BTreeMap<Text, BTreeSet<ComponentId>>,
    pub queued: BTreeMap<Text, BTreeSet<TaskId>>,
    pub absences: BTreeMap<Text, Timestamp>,
    /// The disks whose absence has just begun or ended. The set is empty between events.
    pub unsettled: BTreeSet<Text>,
}

#[derive(Debug, Clone, Default, PartialEq, Eq)]
pub(crate) struct Jobs {
    pub reservations: BTreeMap<ComponentId, BTreeSet<WorkspaceKey>>,
    /// The queued tasks of bound jobs, by disk.
    pub queued: BTreeMap<Text, BTreeSet<TaskId>>,
    /// The connected workers that only finish their jobs, because they are draining, offer no slots or have a claim.
    pub closed_workers: BTreeSet<ComponentId>,
    /// The interrupted jobs whose tasks have just changed. The set is empty between events.
    pub unsettled: BTreeSet<WorkspaceKey>,
    /// The jobs with seals that start again once their attempts have ended.
    pub interrupted: BTreeSet<WorkspaceKey>,
    /// The jobs that may need a seal as soon as they wait.
    pub seals_due: BTreeSet<WorkspaceKey>,
}

#[derive(Debug, Clone, Default, PartialEq, Eq)]
pub(crate) struct Claims {
    pub of_pool: BTreeMap<ComponentId, BTreeSet<ComponentId>>,
    pub unused: BTreeSet<ComponentId>,
    pub unused_by_share: BTreeMap<Share, BTreeSet<ComponentId>>,
}

/// A queue. Its head has only tasks that their own rate limits allow to start.
pub(crate) struct ReadyQueue<'a> {
    pub action: &'a ActionName,
    pub labels: &'a Labels,
    pub source: TaskSource<'a>,
    pub priority: Priority,
    pub head: Head,
}

impl<'a> ReadyQueue<'a> {
    fn new(
        (action, labels, priority, workflow, share, is_reserved, is_suspect, refusers, _): &'a Queue,
        head: Head,
    ) -> Self {
        ReadyQueue {
            action,
            labels,
            source: TaskSource {
                workflow: workflow.as_ref(),
                share: share.as_deref(),
                is_reserved: *is_reserved,
                is_suspect: *is_suspect,
                refusers,
            },
            priority: *priority,
            head,
        }
    }

    /// The demands of one task, without its position.
    pub(crate) fn of(task: &'a Task) -> Self {
        ReadyQueue {
            action: &task.action,
            labels: &task.labels,
            source: task.source(),
            priority: task.priority,
            head: Head::default(),
        }
    }

    /// The oldest task, with its place among the tasks of all priorities.
    pub(crate) fn oldest(&self, head_start: Duration) -> Option<(Place, TaskId)> {
        self.head.oldest.map(|oldest| self.place_of(oldest, head_start))
    }

    pub(crate) fn place_of(&self, (ready_at, task): Position, head_start: Duration) -> (Place, TaskId) {
        (place(ready_at, self.priority, head_start), task)
    }
}

impl Indexes {
    /// The queues that may have a free worker, sorted by their first task. A rate limit may hold that task back.
    pub(crate) fn open_queues(&self, priority: Priority) -> impl Iterator<Item = (Position, ReadyQueue<'_>)> {
        self.workers.open(priority).map(|(first, queue)| {
            let head = match queue {
                (.., true) => self.scheduler.lanes.head(queue),
                (.., false) => Head { oldest: Some(first), unkeyed: Some(first), keyed: None },
            };
            (first, ReadyQueue::new(queue, head))
        })
    }

    /// The absent attempts that wait for another worker. Only the `oldest` of each head is set.
    pub(crate) fn reassignable_queues(&self) -> impl Iterator<Item = ReadyQueue<'_>> {
        let head = |oldest| Head { oldest, ..Head::default() };
        self.reassignable
            .iter()
            .map(move |(queue, tasks)| ReadyQueue::new(queue, head(tasks.first().copied())))
    }

    #[cfg(test)]
    pub(crate) fn all_queues(&self) -> impl Iterator<Item = ReadyQueue<'_>> {
        let plain = self.queues.iter().filter(|((.., is_paced), _)| !is_paced).map(|(queue, tasks)| {
            let oldest = tasks.first().copied();
            (queue, Head { oldest, unkeyed: oldest, keyed: None })
        });
        plain.chain(self.scheduler.lanes.heads()).map(|(queue, head)| ReadyQueue::new(queue, head))
    }

    /// Replaces the entries of a row in one step, so that lanes do not open and close in between.
    pub(crate) fn replace_scheduler_row(
        &mut self,
        key: &Text,
        old: Option<&SchedulerRow>,
        new: Option<&SchedulerRow>,
    ) {
        let due = |row: &SchedulerRow| row.due_at().map(|at| (at, Due::Scheduler(key.clone())));
        set_member(&mut self.due, old.and_then(due), false);
        set_member(&mut self.due, new.and_then(due), true);
        if let Some(row @ SchedulerRow::Newest(_)) = old {
            self.scheduler.set_row(row, false);
        }
        if let Some(row) = new.or(old) {
            self.scheduler.set_row(row, new.is_some());
        }
    }

    /// Takes or frees a slot of the claim's pool. `pools` is `None` while the components are not indexed yet.
    pub(crate) fn set_claim(
        &mut self,
        worker: &Component,
        pools: Option<&Table<ComponentId, Component>>,
        is_in: bool,
    ) {
        let Some(claim) = &worker.claim else { return };
        self.relist(pools.and_then(|pools| pools.get(&claim.pool)), |indexes| {
            set_entry(&mut indexes.scheduler.claims.of_pool, &claim.pool, &worker.id, is_in);
        });
    }

    /// `workers` is `None` while the components are not indexed yet.
    pub(crate) fn set_workspace(
        &mut self,
        workspace: &Workspace,
        workers: Option<&Table<ComponentId, Component>>,
        is_in: bool,
    ) {
        let Workspace { key, id, expires_at, .. } = workspace;
        if let Some(worker) = workspace.job.as_ref().and_then(|job| job.reserved_on.as_ref()) {
            self.relist(workers.and_then(|workers| workers.get(worker)), |indexes| {
                set_entry(&mut indexes.scheduler.jobs.reservations, worker, key, is_in);
            });
        }
        if let Some((job, seals)) = workspace.job.as_ref().zip(workspace.seals()) {
            set_member(&mut self.scheduler.jobs.interrupted, job.is_interrupted.then(|| key.clone()), is_in);
            set_member(&mut self.scheduler.jobs.seals_due, seals.is_due.then(|| key.clone()), is_in);
        }
        let due = expires_at.map(|at| (at, Due::Workspace(key.clone().into())));
        set_member(&mut self.due, due, is_in);
        set_member(&mut self.scheduler.expiries, expires_at.map(|at| (at, key.clone())), is_in);
        if let Some(disk) = workspace.disk.clone().filter(|_| !workspace.is_lost) {
            set_value(&mut self.scheduler.folders, (disk, id.clone()), is_in.then(|| key.clone()));
        }
    }
}

impl Scheduler {
    pub(super) fn set_task(&mut self, task: &Task, is_in: bool) {
        let Some(placement) = &task.placement else { return };
        set_member(&mut self.refused, task.refusal().map(|_| task.id), is_in);
        if let Some(workspace) = &placement.workspace {
            set_entry(&mut self.workspace_tasks, &workspace.key, &task.id, is_in);
            if task.job.as_ref().is_some_and(|job| job.cause.is_some()) {
                self.jobs.unsettled.insert(workspace.key.clone());
            }
        }
        if task.wake_up() != Some(WakeUp::Queue) {
            return;
        }
        if task.is_paced() && task.claim.is_none() {
            self.lanes.set_task(task, is_in);
        }
        if let Some(disk) = task.disk() {
            set_entry(&mut self.disks.queued, disk, &task.id, is_in);
            if task.job.is_some() {
                set_entry(&mut self.jobs.queued, disk, &task.id, is_in);
            }
            self.disks.check(disk);
        }
    }

    pub(super) fn set_component(&mut self, component: &Component, is_in: bool) {
        if let Some(claim) = component.claim.as_ref().filter(|claim| claim.is_unused()) {
            set_member(&mut self.claims.unused, Some(component.id.clone()), is_in);
            if let Some(share) = claim.share.as_deref() {
                set_entry(&mut self.claims.unused_by_share, share, &component.id, is_in);
            }
        }
        if let Some(limit) = component.workflow_limit() {
            set_entry(&mut self.limited_workers, limit, &component.id, is_in);
        }
        if let Some(disk) = component.session.as_ref().and(component.labels.get(DISK_LABEL)) {
            set_entry(&mut self.disks.workers, disk, &component.id, is_in);
            let is_closed = component.draining || component.slots == 0 || component.claim.is_some();
            set_member(&mut self.jobs.closed_workers, is_closed.then(|| component.id.clone()), is_in);
            self.disks.check(disk);
        }
    }

    fn set_row(&mut self, row: &SchedulerRow, is_in: bool) {
        match row {
            SchedulerRow::Window(window) => {
                self.lanes.set_starts(&window.rate, is_in.then(|| window.starts()))
            }
            SchedulerRow::Turn(key, turn) => self.lanes.set_turn(key, is_in.then_some(*turn)),
            SchedulerRow::ActionLimit(action, limit) => {
                set_value(&mut self.action_limits, action.clone(), is_in.then(|| limit.clone()));
            }
            SchedulerRow::Rotation(action, priority, rotation) => {
                set_value(&mut self.rotations, (action.clone(), *priority), is_in.then_some(*rotation));
            }
            SchedulerRow::Newest(holder) => {
                set_member(&mut self.newest[holder.list()], Some((holder.age, row.key())), is_in);
            }
            SchedulerRow::LastTurns(share, turns) => {
                set_value(&mut self.last_turns, share.clone(), is_in.then_some(*turns));
            }
            SchedulerRow::ReservedToken(name) => {
                set_member(&mut self.reserved_tokens, Some(name.clone()), is_in)
            }
            SchedulerRow::VersionGaps(_) | SchedulerRow::Retries(..) => {}
            SchedulerRow::Absence(disk, until) => {
                set_value(&mut self.disks.absences, disk.clone(), is_in.then_some(*until));
                self.disks.check(disk);
            }
        }
    }

    pub(crate) fn rotation(&self, action: &ActionName, priority: Priority) -> Option<Rotation> {
        self.rotations.get(&(action.clone(), priority)).copied()
    }

    pub(crate) fn rotation_of(&self, queue: &ReadyQueue<'_>) -> Option<Rotation> {
        if self.rotations.is_empty() {
            return None;
        }
        self.rotation(&rotation_name(queue.action, queue.source.share), queue.priority)
    }

    /// Whether the action has reached the limit that an operator set.
    pub(crate) fn is_limited(&self, action: &ActionName) -> bool {
        self.action_limits.get(action).is_some_and(|limit| self.lanes.is_reached(limit))
    }
}

impl Disks {
    fn check(&mut self, disk: &Text) {
        let is_missed = self.queued.contains_key(disk) && !self.workers.contains_key(disk);
        set_member(&mut self.unsettled, Some(disk.clone()), is_missed != self.absences.contains_key(disk));
    }
}
