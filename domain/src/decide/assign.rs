//! Starts queued runs up to the concurrency limit, and assigns ready tasks to free worker slots. Both happen
//! within the log entry that made the run, task or slot available.

use core::cell::LazyCell;

use crate::{
    JobEvent,
    decide::{
        claim, groups,
        job::{seal, slots},
        lineage, stalled, task, workspace,
    },
    event::Event,
    model::{
        component::{Component, ComponentStatus},
        ids::{Priority, TaskId, Timestamp, Token},
        run::RunStatus,
        share::Share,
        step::StepOutcome,
        task::Task,
    },
    rules::Rules,
    state::{
        State,
        indexes::{Place, scheduling::ReadyQueue},
    },
};

/// Suspends the next idle run, which frees its run slot.
pub(crate) fn suspend_idle(state: &State) -> Option<Event> {
    state.indexes.next_idle_run().map(|run| Event::RunWaits { run })
}

/// Starts or continues the next queued run, if the concurrency limit allows it.
pub(crate) fn admit(state: &State) -> Option<Event> {
    let run = state.indexes.admission.next(
        state.config().runs_active_max,
        |share| state.run_turn(share),
        |share| state.keeps_last_slot_from(share),
    )?;
    let next = state.runs.get(&run).expect("a run in the index is live");
    if next.status == RunStatus::Woken {
        return Some(Event::RunContinued { run });
    }
    Some(
        groups::drop_outdated(state, next)
            .or_else(|| lineage::ask(next))
            .unwrap_or(Event::RunStarted { run }),
    )
}

/// Assigns the first queued task that an available worker can run. The worker with the most free slots gets
/// the task, and a pool only if no other worker is free.
pub(crate) fn assign(state: &State) -> Option<Event> {
    if let Some(id) = state.indexes.scheduler.refused.first() {
        let (task, refusal) = state.tasks.get(id).and_then(|task| Some(task).zip(task.refusal()))?;
        let of_seal = seal::ended(task, Some(refusal)).and_then(|mut events| events.pop());
        return of_seal.or_else(|| Some(task::ended(*id, StepOutcome::Failed(refusal.clone()))));
    }
    if let Some(restart) = slots::relocate(state) {
        return Some(restart);
    }
    if state.indexes.tasks_running() >= state.config().tasks_running_max {
        return None;
    }
    if let Some((task, worker)) = slots::next_task(state) {
        return Some(start(state, task, worker));
    }
    if let Some(event) = seal::while_waiting(state).or_else(|| slots::release(state)) {
        return Some(event);
    }
    let claimed = state.indexes.scheduler.claims.unused.len();
    if state.indexes.tasks_running() as usize + claimed >= state.config().tasks_running_max as usize {
        return None;
    }
    #[cfg(test)]
    assert_eq!(
        next_task(state),
        crate::tests::assignment::scan(state),
        "the index differs from a plain scan"
    );
    let (id, worker) = next_task(state)?;
    let task = state.tasks.get(&id).expect("a queued task is live");
    if let Some(started) = slots::started_instead(state, task, worker) {
        return Some(start(state, started, worker));
    }
    let other = task
        .workspace()
        .filter(|used| used.worker.is_none())
        .and_then(|_| seal::worker_with_path(state, task, worker));
    Some(start(state, task, other.unwrap_or(worker)))
}

/// Returns the assignment, or an event that must precede it.
fn start(state: &State, task: &Task, worker: &Component) -> Event {
    let (token, component, deadline) =
        (Token(state.meta.token.0 + 1), worker.id.clone(), deadline(state, task));
    if let Some(used) = task.workspace().filter(|_| task.is_seal()) {
        return JobEvent::SealAssigned {
            workspace: used.key.clone(),
            task: task.id,
            component,
            token,
            deadline,
        }
        .into();
    }
    let first = stalled::wake(state, task.id)
        .or_else(|| claim::instead_of_assignment(state, task, worker))
        .or_else(|| workspace::bind(task, worker));
    first.or_else(|| seal::before_task(state, task)).unwrap_or(Event::TaskAssigned {
        task: task.id,
        component,
        token,
        deadline,
    })
}

/// The deadline of an attempt that begins now.
pub(super) fn deadline(state: &State, task: &Task) -> Timestamp {
    let is_own = task.repeated_step().is_none();
    let deadline = state.meta.now + task.time_left.filter(|_| is_own).unwrap_or(task.timeout);
    task.total_deadline().filter(|_| is_own).map_or(deadline, |total| total.min(deadline))
}

/// The share whose turn it is competes with the tasks that have none. The task at the front then selects an
/// action and a priority. Among their tasks, fairness keys take turns.
fn next_task(state: &State) -> Option<(TaskId, &Component)> {
    let mut foremost = front_queue(state, |_| true)?;
    if foremost.1.source.share.is_some() {
        let share = next_share(state);
        foremost = front_queue(state, |queue| queue.source.share.is_none() || queue.source.share == share)?;
    }
    let ((_, oldest), front, worker) = foremost;
    let Some(rotation) = state.indexes.scheduler.rotation_of(&front) else {
        return Some((oldest, worker));
    };
    let mut best = None;
    let queues = state.indexes.open_queues(front.priority);
    for (_, queue) in
        queues.filter(|(_, queue)| (queue.action, queue.source.share) == (front.action, front.source.share))
    {
        let unkeyed = queue.head.unkeyed.map(|position| (rotation.unkeyed, position));
        if let Some(turn) = unkeyed.into_iter().chain(queue.head.keyed).min()
            && best.is_none_or(|(best, _)| turn < best)
            && let Some(worker) = worker_for(state, &queue)
        {
            best = Some((turn, worker));
        }
    }
    best.map(|((_, (_, next)), worker)| (next, worker))
}

/// Finds the share with the lowest turn among those that can start a task.
fn next_share(state: &State) -> Option<&Share> {
    let mut best = None;
    for (_, queue) in Priority::ALL.into_iter().flat_map(|(priority, _)| state.indexes.open_queues(priority))
    {
        if let Some(share) = queue.source.share
            && let Some(turn) = state.task_turn(share).zip(queue.head.oldest)
            && best.is_none_or(|(best, _)| turn < best)
            && worker_for(state, &queue).is_some()
        {
            best = Some((turn, share));
        }
    }
    best.map(|(_, share)| share)
}

/// Finds the queue with the foremost task among the wanted ones that have an available worker.
fn front_queue(
    state: &State,
    is_wanted: impl Fn(&ReadyQueue<'_>) -> bool,
) -> Option<((Place, TaskId), ReadyQueue<'_>, &Component)> {
    let head_start = state.config().head_start;
    let mut best: Option<((Place, TaskId), ReadyQueue<'_>, &Component)> = None;
    for (priority, _) in Priority::ALL {
        for (first, queue) in state.indexes.open_queues(priority) {
            // Later queues are further back, unless the places have saturated.
            let bound = queue.place_of(first, head_start);
            if best.as_ref().is_some_and(|(best, ..)| *best < bound && best.0 < Place::MAX) {
                break;
            }
            if let Some(oldest) = queue.oldest(head_start)
                && is_wanted(&queue)
                && best.as_ref().is_none_or(|(best, ..)| oldest < *best)
                && let Some(worker) = worker_for(state, &queue)
            {
                best = Some((oldest, queue, worker));
            }
        }
    }
    best
}

pub(super) fn has_free_worker(state: &State, task: &Task) -> bool {
    worker_for(state, &ReadyQueue::of(task)).is_some()
}

pub(super) fn worker_for<'a>(state: &'a State, queue: &ReadyQueue<'_>) -> Option<&'a Component> {
    let ReadyQueue { action, labels, .. } = *queue;
    if state.meta.paused_actions.contains(action)
        || state.indexes.scheduler.is_limited(action)
        || queue.source.share.is_some_and(|share| state.task_turn(share).is_none())
    {
        return None;
    }
    let has_provider = LazyCell::new(|| has_worker_with_provider(state, queue));
    let fits = |worker: &&Component| match state.rules() >= Rules::V3 {
        true => worker.fits(action, labels) && !(worker.is_fallback(labels) && *has_provider),
        false => worker.has_labels(labels),
    };
    let free = state.indexes.workers.free_for(action, labels);
    let free = free.filter(|id| !(queue.source.is_suspect && state.indexes.runs_suspect(id)));
    let has_untried = LazyCell::new(|| untried_workers(state, queue).next().is_some());
    let fitting = free.filter_map(|id| state.components.get(id)).filter(fits);
    let mut willing = fitting
        .filter(|worker| serves(state, worker, queue) && !(worker.has_refused(queue.source) && *has_untried));
    // A running worker starts at once, and has its copies of repositories and caches.
    let first = willing.next()?;
    Some(if first.is_pool { willing.find(|worker| !worker.is_pool).unwrap_or(first) } else { first })
}

/// The workers that take tasks of the queue and have not refused them, even if they are busy.
pub(super) fn untried_workers<'a>(
    state: &'a State,
    queue: &'a ReadyQueue<'_>,
) -> impl Iterator<Item = &'a Component> {
    state.workers_for(queue.action, queue.labels).filter(|worker| {
        worker.status() == ComponentStatus::Connected
            && worker.slots > 0
            && worker.fits(queue.action, queue.labels)
            && worker.serves(queue.source)
            && !worker.has_refused(queue.source)
    })
}

fn serves(state: &State, worker: &Component, queue: &ReadyQueue<'_>) -> bool {
    state.rules() < Rules::V5 || worker.serves(queue.source)
}

/// Whether the queue can wait for a worker that is known to have its provider, even if that worker is busy.
fn has_worker_with_provider(state: &State, queue: &ReadyQueue<'_>) -> bool {
    state.workers_for(queue.action, queue.labels).any(|worker| {
        let takes_tasks = worker.session.is_some() && !worker.draining && worker.slots > 0;
        takes_tasks
            && worker.fits(queue.action, queue.labels)
            && serves(state, worker, queue)
            && !worker.is_fallback(queue.labels)
    })
}
