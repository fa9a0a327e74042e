//! Indexes over the tables: queues, free slots and deadlines. All entries are derived from rows, so the
//! indexes can be rebuilt at startup. When a row changes, its old entries are replaced.

mod admission;
mod artifact;
mod debounce;
mod entries;
mod idle;
mod lanes;
mod messages;
mod outputs;
pub(crate) mod scheduling;
mod shares;
mod stuck;
mod subsets;
mod workers;

use alloc::{
    boxed::Box,
    collections::{BTreeMap, BTreeSet, btree_map::Entry},
    sync::Arc,
    vec::Vec,
};
use core::{ops::Bound, time::Duration};

use crate::state::indexes::admission::Admission;
pub(crate) use crate::state::indexes::entries::IndexSettings;
pub(crate) use crate::state::indexes::entries::RunEntries;
pub use crate::state::indexes::stuck::StuckSearch;
pub(crate) use crate::state::indexes::subsets::InSubsets;
use crate::state::indexes::{idle::IdleRuns, messages::Messages, outputs::Outputs};

use crate::{
    model::{
        component::Component,
        debounce::DebounceId,
        ids::{
            ActionName, ComponentId, DefinitionId, Labels, Priority, RunId, StateKey, StepIx, TaskId, Text,
            Timestamp,
        },
        key::KeyRecord,
        message::{MessagePlace, QueuedMessage},
        names::ScheduleId,
        run::Run,
        schedule::Schedule,
        task::{Task, TaskStatus},
        workspace::WorkspaceKey,
    },
    state::{State, backlog::Backlog},
};

/// The owner of a deadline.
#[derive(Debug, Clone, PartialEq, Eq, PartialOrd, Ord)]
pub(crate) enum Due {
    Run(RunId),
    Step(RunId, StepIx),
    Task(TaskId),
    Component(ComponentId),
    Schedule(ScheduleId),
    Key(StateKey),
    Message(MessagePlace),
    Debounce(DebounceId),
    Scheduler(Text),
    Workspace(Box<WorkspaceKey>),
    Account(StateKey),
}

/// A position in a queue. Lower values come first. Each priority level adds a head start.
pub(crate) type Place = u64;

/// Tasks with the same demands, priority and source are in the same queue. The last flag separates the tasks with
/// rate limits or a fairness key, whose order is kept in [`lanes`].
type Queue = (
    ActionName,
    Labels,
    Priority,
    Option<crate::WorkflowName>,
    Option<Arc<crate::Share>>,
    bool,
    bool,
    Box<[crate::SessionId]>,
    bool,
);

fn queue_of(task: &Task) -> Queue {
    (
        task.action.clone(),
        task.labels.clone(),
        task.priority,
        task.workflow.clone(),
        task.share.clone(),
        task.is_reserved,
        task.is_suspect(),
        task.source().refusers.into(),
        task.is_paced(),
    )
}

#[derive(Debug, Clone, Default, PartialEq, Eq)]
pub(crate) struct Indexes {
    due: BTreeSet<(Timestamp, Due)>,
    queues: BTreeMap<Queue, BTreeSet<(Timestamp, TaskId)>>,
    pub(crate) workers: workers::Workers,
    running_on: BTreeMap<ComponentId, BTreeSet<TaskId>>,
    /// Counts the attempts in `running_on` that are not absent.
    running: u32,
    pub(crate) absent_on: BTreeMap<ComponentId, BTreeSet<TaskId>>,
    /// The absent attempts that wait for another worker, in the queues that their tasks would enter.
    reassignable: BTreeMap<Queue, BTreeSet<(Timestamp, TaskId)>>,
    suspects_on: BTreeMap<ComponentId, BTreeSet<TaskId>>,
    /// The attempts of replaced processes. They take no slot of the component's current process.
    replaced_on: BTreeMap<ComponentId, BTreeSet<TaskId>>,
    dependants: BTreeMap<TaskId, BTreeSet<TaskId>>,
    pub(crate) admission: Admission,
    idle: IdleRuns,
    /// Number of live runs and stored workflows that use a definition.
    definition_users: BTreeMap<DefinitionId, u32>,
    children: BTreeMap<RunId, BTreeSet<RunId>>,
    /// Live runs by workflow name and `dedupe` value.
    by_dedupe: BTreeMap<(Text, Text), RunId>,
    approvals: BTreeSet<(RunId, StepIx)>,
    event_waits: BTreeMap<(RunId, StepIx), crate::EventWait>,
    pub(crate) subsets: subsets::Subsets,
    pub(crate) backlog: Backlog,
    pub(crate) dead: BTreeMap<ActionName, BTreeSet<(Timestamp, TaskId)>>,
    schedules_ready: BTreeSet<ScheduleId>,
    pub(crate) outputs: Outputs,
    pub(crate) artifacts: artifact::Artifacts,
    pub(crate) messages: Messages,
    keys_present: usize,
    /// The deleted state keys, sorted by the log index of their deletion.
    keys_deleted: BTreeSet<(u64, StateKey)>,
    pub(crate) scheduler: scheduling::Scheduler,
    pub(crate) shares: shares::Shares,
}

#[derive(Debug, Clone, Copy, Default, PartialEq, Eq)]
pub struct Counts {
    /// Runs that are queued because of `maxConcurrentWorkflows` or their concurrency group.
    pub runs_queued: usize,
    /// Runs that have started and not ended.
    pub runs_active: usize,
    /// Active runs that hold no run slot, because they are paused or are waiting for an approval, event,
    /// signal or timer.
    pub runs_waiting: usize,
    pub tasks_live: usize,
    /// Tasks waiting for a component.
    pub tasks_queued: usize,
    /// Running attempts.
    pub tasks_running: usize,
    /// Registered components.
    pub components: usize,
    pub components_connected: usize,
    /// State keys that have a value.
    pub keys: usize,
    /// Tasks on the dead-letter list.
    pub tasks_dead: usize,
    /// Durable messages that are not acknowledged.
    pub messages: usize,
    /// Durable messages on the dead-letter list.
    pub messages_dead: usize,
    /// Named snapshots of the state keys.
    pub snapshots: usize,
}

fn place(ready_at: Timestamp, priority: Priority, head_start: Duration) -> Place {
    let start = u64::try_from(head_start.as_millis()).unwrap_or(u64::MAX);
    // Implement the head start by moving lower priorities back in the queue. Moving higher priorities forward
    // could make a position negative.
    ready_at.0.saturating_add(start.saturating_mul(u64::from(5 - priority.level())))
}

impl Task {
    /// The task's position among the tasks of all priorities.
    pub(crate) fn queue_place(&self, head_start: Duration) -> (Place, TaskId) {
        (place(self.ready_at, self.priority, head_start), self.id)
    }
}

impl Indexes {
    pub(crate) fn of(state: &State) -> Indexes {
        let mut indexes = Indexes::default();
        let settings = IndexSettings::of(&state.meta);
        state.scheduler.iter().for_each(|(key, row)| indexes.replace_scheduler_row(key, None, Some(row)));
        state.workspaces.iter().for_each(|(_, workspace)| indexes.set_workspace(workspace, None, true));
        for run in state.runs.share_from(Bound::Unbounded) {
            indexes.add_run(&run, settings);
            indexes.shares.set_run(&run, &state.definitions, true);
        }
        for task in state.tasks.share_from(Bound::Unbounded) {
            indexes.add_task(&task, None);
        }
        state.components.iter().for_each(|(_, component)| indexes.set_claim(component, None, true));
        for (_, component) in state.components.iter() {
            indexes.add_component(component);
        }
        indexes.scheduler.jobs.unsettled.clear();
        state.dead.iter().for_each(|(_, dead)| indexes.add_dead(dead));
        indexes.artifacts.add_all(state);
        state.outputs.iter().for_each(|(key, cached)| indexes.outputs.add(*key, cached));
        for (_, workflow) in state.workflows.iter() {
            indexes.use_definition(workflow.definition);
        }
        for (_, schedule) in state.schedules.iter() {
            indexes.add_schedule(schedule);
        }
        state.debounced.iter().for_each(|(_, held)| indexes.add_debounced(held));
        state.keys.iter().for_each(|(_, record)| indexes.add_key(record));
        state.accounts.iter().for_each(|(key, account)| indexes.add_account(key, account));
        for (_, message) in state.messages.iter() {
            indexes.add_message(message, state.components.get(&message.component));
        }
        indexes
    }

    pub(crate) fn add_run(&mut self, run: &Run, settings: IndexSettings) {
        self.use_definition(run.definition);
        if let Some(parent) = &run.parent {
            self.children.entry(parent.run).or_default().insert(run.id);
        }
        self.subsets.move_run(run.id, InSubsets::default(), InSubsets::of(run));
        self.enter_run(RunEntries::of(run, settings));
    }

    pub(crate) fn remove_run(&mut self, run: &Run, settings: IndexSettings) {
        self.leave_definition(&run.definition);
        if let Some(parent) = &run.parent {
            remove_from(&mut self.children, &parent.run, &run.id);
        }
        self.subsets.move_run(run.id, InSubsets::of(run), InSubsets::default());
        self.leave_run(&RunEntries::of(run, settings));
    }

    pub(crate) fn use_definition(&mut self, id: DefinitionId) {
        *self.definition_users.entry(id).or_default() += 1;
    }

    pub(crate) fn leave_definition(&mut self, id: &DefinitionId) {
        let users = self.definition_users.get_mut(id).expect("a live run or workflow uses its definition");
        *users -= 1;
        if *users == 0 {
            self.definition_users.remove(id);
        }
    }

    pub(crate) fn definitions_used(&self) -> usize {
        self.definition_users.len()
    }

    /// Replaces the index entries of a run if they differ. Most changes to a run do not affect its entries.
    pub(crate) fn move_run(&mut self, before: &RunEntries, after: RunEntries) {
        if *before != after {
            self.leave_run(before);
            self.enter_run(after);
        }
    }

    fn enter_run(&mut self, entries: RunEntries) {
        self.by_dedupe.extend(entries.dedupe.map(|dedupe| (dedupe, entries.candidate.run())));
        self.admission.enter(entries.candidate);
        self.idle.enter(entries.idle);
        self.due.extend(entries.due);
        self.approvals.extend(entries.approvals);
        self.event_waits.extend(entries.event_waits);
    }

    fn leave_run(&mut self, entries: &RunEntries) {
        if let Some(dedupe) = &entries.dedupe {
            self.by_dedupe.remove(dedupe);
        }
        self.admission.leave(&entries.candidate);
        self.idle.leave(&entries.idle);
        for due in &entries.due {
            self.due.remove(due);
        }
        for approval in &entries.approvals {
            self.approvals.remove(approval);
        }
        for (step, _) in &entries.event_waits {
            self.event_waits.remove(step);
        }
    }

    /// Indexes a task. `component` is the worker that runs the task, if that worker is already indexed.
    pub(crate) fn add_task(&mut self, task: &Task, component: Option<&Component>) {
        if let Some(at) = task.due_at() {
            self.due.insert((at, Due::Task(task.id)));
        }
        self.backlog.add(task);
        self.shares.set_task(task, true);
        self.scheduler.set_task(task, true);
        if task.status == TaskStatus::Queued && !task.is_held() && task.claim.is_none() {
            self.set_queued(task, true);
        }
        for dependency in &task.waits_for {
            self.dependants.entry(*dependency).or_default().insert(task.id);
        }
        self.set_attempt(task, component, true);
    }

    pub(crate) fn remove_task(&mut self, task: &Task, component: Option<&Component>) {
        if let Some(at) = task.due_at() {
            self.due.remove(&(at, Due::Task(task.id)));
        }
        self.backlog.remove(task);
        self.shares.set_task(task, false);
        self.scheduler.set_task(task, false);
        if task.status == TaskStatus::Queued && !task.is_held() && task.claim.is_none() {
            self.set_queued(task, false);
        }
        for dependency in &task.waits_for {
            remove_from(&mut self.dependants, dependency, &task.id);
        }
        self.set_attempt(task, component, false);
    }

    fn set_attempt(&mut self, task: &Task, component: Option<&Component>, is_in: bool) {
        let Some(worker) = task.assignment.as_ref().map(|assignment| &assignment.component) else { return };
        self.relist(component, |indexes| {
            lanes::set_entry(&mut indexes.running_on, worker, &task.id, is_in);
            if task.former_process().is_some() {
                lanes::set_entry(&mut indexes.replaced_on, worker, &task.id, is_in);
            }
        });
        match task.absence {
            Some(_) => lanes::set_entry(&mut self.absent_on, worker, &task.id, is_in),
            None if is_in => self.running += 1,
            None => self.running -= 1,
        }
        if task.is_reassignable() {
            let mut queue = queue_of(task);
            queue.1 = task.labels_elsewhere();
            lanes::set_entry(&mut self.reassignable, &queue, &(task.ready_at, task.id), is_in);
        }
        if task.is_suspect() {
            lanes::set_entry(&mut self.suspects_on, worker, &task.id, is_in);
        }
    }

    pub(crate) fn runs_suspect(&self, worker: &ComponentId) -> bool {
        self.suspects_on.contains_key(worker)
    }

    fn set_queued(&mut self, task: &Task, is_in: bool) {
        let mut entry = match self.queues.entry(queue_of(task)) {
            Entry::Occupied(entry) => entry,
            Entry::Vacant(entry) => entry.insert_entry(BTreeSet::new()),
        };
        let tasks = entry.get_mut();
        let before = tasks.first().copied();
        lanes::set_member(tasks, Some((task.ready_at, task.id)), is_in);
        let after = tasks.first().copied();
        let queue = if after.is_none() { entry.remove_entry().0 } else { entry.key().clone() };
        self.workers.move_queue(queue, before, after);
    }

    fn relist(&mut self, component: Option<&Component>, change: impl FnOnce(&mut Self)) {
        let Some(component) = component else { return change(self) };
        let before = self.free_slots(component);
        change(self);
        self.workers.move_worker(component, before, self.free_slots(component));
    }

    pub(crate) fn free_slots(&self, component: &Component) -> u32 {
        if component.live_session().is_none() || component.draining || component.claim.is_some() {
            return 0;
        }
        component.slots.saturating_sub(self.used_slots(&component.id))
    }

    /// Counts the running attempts, the slots that jobs keep for their next step, and the claims of a pool.
    pub(crate) fn used_slots(&self, id: &ComponentId) -> u32 {
        let running = self.running_on.get(id).map_or(0, BTreeSet::len);
        let reserved = self.scheduler.jobs.reservations.get(id).map_or(0, BTreeSet::len);
        let replaced = self.replaced_on.get(id).map_or(0, BTreeSet::len);
        let claimed = self.scheduler.claims.of_pool.get(id).map_or(0, BTreeSet::len);
        u32::try_from(running - replaced + reserved + claimed).unwrap_or(u32::MAX)
    }

    pub(crate) fn add_schedule(&mut self, schedule: &Schedule) {
        let id = &schedule.spec.id;
        self.due.extend(schedule.due_at().map(|at| (at, Due::Schedule(id.clone()))));
        if schedule.is_ready() {
            self.schedules_ready.insert(id.clone());
        }
    }

    pub(crate) fn remove_schedule(&mut self, schedule: &Schedule) {
        let id = &schedule.spec.id;
        if let Some(at) = schedule.due_at() {
            self.due.remove(&(at, Due::Schedule(id.clone())));
        }
        self.schedules_ready.remove(id);
    }

    pub(crate) fn first_ready_schedule(&self) -> Option<&ScheduleId> {
        self.schedules_ready.first()
    }

    pub(crate) fn add_component(&mut self, component: &Component) {
        if let Some(until) = component.due_at() {
            self.due.insert((until, Due::Component(component.id.clone())));
        }
        self.messages.check(&component.id, Some(component));
        self.scheduler.set_component(component, true);
        self.workers.set_registered(component, true);
        self.workers.move_worker(component, 0, self.free_slots(component));
    }

    pub(crate) fn remove_component(&mut self, component: &Component) {
        if let Some(until) = component.due_at() {
            self.due.remove(&(until, Due::Component(component.id.clone())));
        }
        self.messages.check(&component.id, None);
        self.scheduler.set_component(component, false);
        self.workers.set_registered(component, false);
        self.workers.move_worker(component, self.free_slots(component), 0);
    }

    pub(crate) fn add_key(&mut self, record: &KeyRecord) {
        match record.value {
            Some(_) => self.keys_present += 1,
            None => _ = self.keys_deleted.insert((record.rev, record.key.clone())),
        }
        if let Some(at) = record.expires_at {
            self.due.insert((at, Due::Key(record.key.clone())));
        }
    }

    pub(crate) fn remove_key(&mut self, record: &KeyRecord) {
        match record.value {
            Some(_) => self.keys_present -= 1,
            None => _ = self.keys_deleted.remove(&(record.rev, record.key.clone())),
        }
        if let Some(at) = record.expires_at {
            self.due.remove(&(at, Due::Key(record.key.clone())));
        }
    }

    pub(crate) fn add_account(&mut self, key: &StateKey, account: &crate::Account) {
        self.due.insert((account.expires_at, Due::Account(key.clone())));
    }

    pub(crate) fn remove_account(&mut self, key: &StateKey, account: &crate::Account) {
        self.due.remove(&(account.expires_at, Due::Account(key.clone())));
    }

    pub(crate) fn keys_present(&self) -> usize {
        self.keys_present
    }

    /// Returns the oldest deleted key if the number of deleted keys exceeds `max`. Keys that were deleted at
    /// log index `rev` are exempt.
    pub(crate) fn key_to_evict(&self, max: u32, rev: u64) -> Option<&StateKey> {
        let too_many = self.keys_deleted.len() > max as usize;
        self.keys_deleted.first().filter(|(ended, _)| too_many && *ended < rev).map(|(_, key)| key)
    }

    pub(crate) fn add_message(&mut self, message: &QueuedMessage, component: Option<&Component>) {
        if let Some(at) = message.due_at() {
            self.due.insert((at, Due::Message(message.place())));
        }
        self.messages.add(message, component);
    }

    pub(crate) fn remove_message(&mut self, message: &QueuedMessage, component: Option<&Component>) {
        if let Some(at) = message.due_at() {
            self.due.remove(&(at, Due::Message(message.place())));
        }
        self.messages.remove(message, component);
    }

    #[cfg(test)]
    pub(crate) fn has_wake_up(&self, state: &State, task: &Task) -> bool {
        use crate::model::task::WakeUp;

        let queued = || self.queues.values().flatten().filter(|(_, id)| *id == task.id).count();
        let due = || self.due.iter().filter(|(_, due)| *due == Due::Task(task.id)).count();
        let blocked = || self.dependants.values().flatten().filter(|id| **id == task.id).count();
        let running = || self.running_on.values().flatten().filter(|id| **id == task.id).count();
        let entries = [queued().min(1), running().min(1), blocked().min(1)].iter().sum::<usize>();
        match task.wake_up() {
            Some(WakeUp::Timer(_)) => entries == 0 && due() == 1,
            Some(WakeUp::Answer) => {
                let has_waits =
                    state.journal_of(task.id).is_some_and(|all| all.open_waits().next().is_some());
                entries == 0
                    && (has_waits || task.id.step().is_some_and(|step| self.approvals.contains(&step)))
            }
            Some(WakeUp::Resume) => entries == 0,
            Some(WakeUp::Queue) if let Some(claim) = &task.claim => {
                entries == 0 && self.scheduler.claims.unused.contains(claim)
            }
            Some(WakeUp::Dependencies) => blocked() == task.waits_for.len() && queued() + running() == 0,
            Some(WakeUp::Queue) => entries == 1 && queued() == 1,
            Some(WakeUp::Attempt) => entries == 1 && running() == 1 && (due() == 1 || task.absence.is_some()),
            None => false,
        }
    }

    /// Returns, for each queue, the action and the time at which the first task became ready.
    pub(crate) fn waiting_since(&self) -> impl Iterator<Item = (&ActionName, Timestamp)> {
        self.queues.iter().filter_map(|((action, ..), queue)| Some((action, queue.first()?.0)))
    }

    /// Returns an idle run that has not been suspended yet.
    pub(crate) fn next_idle_run(&self) -> Option<RunId> {
        self.idle.first()
    }

    /// The top-level runs that count towards `maxConcurrentWorkflows`.
    pub(crate) fn executing_runs(&self) -> impl Iterator<Item = RunId> + '_ {
        self.admission.executing().iter().copied()
    }

    /// The live run of a workflow with this `dedupe` value.
    pub(crate) fn duplicate(&self, workflow: &Text, value: &Text) -> Option<RunId> {
        self.by_dedupe.get(&(workflow.clone(), value.clone())).copied()
    }

    /// The live children of a run.
    pub(crate) fn children(&self, run: &RunId) -> impl Iterator<Item = RunId> + use<'_> {
        self.children.get(run).into_iter().flatten().copied()
    }

    /// Iterates over the steps that are waiting for an approval. Iteration begins at `from`.
    pub(crate) fn approvals(&self, from: (RunId, StepIx)) -> impl Iterator<Item = (RunId, StepIx)> + '_ {
        self.approvals.range(from..).copied()
    }

    /// Steps that wait for an event.
    pub(crate) fn event_waits(&self) -> impl Iterator<Item = crate::AwaitedEvent> + '_ {
        self.event_waits.iter().map(|(&(run, step), wait)| crate::AwaitedEvent {
            run,
            step,
            wait: wait.clone(),
        })
    }

    pub(crate) fn tasks_running(&self) -> u32 {
        self.running
    }

    pub(crate) fn is_used(&self, definition: &DefinitionId) -> bool {
        self.definition_users.contains_key(definition)
    }

    pub(crate) fn dependants(&self, task: &TaskId) -> Vec<TaskId> {
        self.dependants.get(task).into_iter().flatten().copied().collect()
    }

    #[cfg(test)]
    pub(crate) fn running_on(&self, component: &ComponentId) -> Vec<TaskId> {
        self.running_on.get(component).into_iter().flatten().copied().collect()
    }

    pub(crate) fn running(&self) -> &BTreeMap<ComponentId, BTreeSet<TaskId>> {
        &self.running_on
    }

    pub(crate) fn first_due(&self, now: Timestamp) -> Option<Due> {
        self.due.first().filter(|(at, _)| *at <= now).map(|(_, due)| due.clone())
    }

    pub(crate) fn due_before(&self, end: Timestamp) -> impl Iterator<Item = &Due> {
        self.due.iter().take_while(move |(at, _)| *at < end).map(|(_, due)| due)
    }

    pub(crate) fn deadlines(&self) -> impl Iterator<Item = &(Timestamp, Due)> {
        self.due.iter()
    }

    pub(crate) fn next_due(&self) -> Option<Timestamp> {
        self.due.first().map(|(at, _)| *at)
    }

    pub(crate) fn counts(&self, state: &State) -> Counts {
        let claimed = state.unused_claims().flat_map(|(worker, _)| state.claimed_tasks(worker));
        Counts {
            runs_queued: self.admission.queued() as usize,
            runs_active: self.admission.executing().len() + self.admission.suspended() as usize,
            runs_waiting: self.admission.suspended() as usize,
            tasks_live: state.tasks.len(),
            tasks_queued: self.queues.values().map(BTreeSet::len).sum::<usize>()
                + claimed.filter(|task| !task.is_held()).count(),
            tasks_running: self.running as usize,
            components: state.components.len(),
            components_connected: state.components.iter().filter(|(_, c)| c.live_session().is_some()).count(),
            keys: self.keys_present,
            tasks_dead: state.dead.len(),
            messages: state.messages.len(),
            messages_dead: state.dead_messages.len(),
            snapshots: state.snapshots.len(),
        }
    }
}

fn remove_from<K: Ord, V: Ord>(index: &mut BTreeMap<K, BTreeSet<V>>, key: &K, value: &V) {
    if let Some(values) = index.get_mut(key) {
        values.remove(value);
        if values.is_empty() {
            index.remove(key);
        }
    }
}
