//! The cluster's side of the contract with its workers: what happens to an attempt while the cluster cannot tell whether
//! it has ended. Decision 111 has the reasons.
//!
//! # What the cluster assumes of a worker
//!
//! - A worker never stops an attempt because its connection broke. It stops one at its deadline, or on request.
//! - It keeps each result until a node has answered, and names its attempts whenever it connects.
//! - It answers a request to stop, so an attempt times out on its word. Without one, only a working connection proves that.
//! - Its attempts end with its process. One process at a time has a disk. An id proves nothing: a replacement may take
//!   it while the first machine is only cut off.
//!
//! # States of a running attempt
//!
//! | state | entered when | time limits |
//! |---|---|---|
//! | at work | it is assigned, or its worker returns | run |
//! | in grace | the session is lost | wait for the end of `disconnectGrace` |
//! | absent | the grace ends. Also if it is exclusive, and ignores a request to stop or its worker is replaced | do not run |
//!
//! An absent attempt keeps its token, so its worker can still return and report. It is lost in these cases:
//!
//! - **Its end is certain.** A new process has its disk.
//! - **A person releases it**, or removes its worker.
//! - **It is not exclusive, and a new process has its worker's id.**
//! - **It is repeatable, and another worker is free.** Until then, losing it would gain nothing.
//! - **Its time is up.** An attempt with effects inside a group or an environment has no such time.
//!
//! An attempt is *exclusive* if it has effects, and either holds a group or may not be repeated. Cleanup, retries and the
//! next holder of its group must not overlap with it, so neither a timeout nor a cancellation ends it by itself.
//!
//! # Example
//!
//! Commit 1 deploys on worker A, which is cut off. After 5 s the attempt is absent. Commit 2 waits for the environment.
//! A's script ends at 25 s. A connects at 60 s and names the attempt, which is at work again. A reports, the step
//! completes, and commit 2 deploys.

use alloc::{format, string::String, vec, vec::Vec};
use core::time::Duration;

use crate::{
    Absence, AttemptEvent, Component, ComponentId, Event, Failure, FormerProcess, HeldAttempt, Interruption,
    Parent, Reassign, Rejection, RuleChange, Run, RunId, SchedulingEvent, State, StepIx, Task, Timestamp,
    Work, Workspace,
    decide::{Decided, assign, claim, job, no_verdict, run::live, task},
    model::component::DISK_LABEL,
    state::indexes::Due,
};

/// An absent attempt waits at least this many times as long as a lost session does.
const PATIENCE_FACTOR: u32 = 120;

/// Marks the attempts of a worker whose grace has ended. The others are lost with the session.
pub(super) fn after_grace(state: &State, worker: &Component) -> Vec<Event> {
    if !state.has(RuleChange::AbsentWorkersAreAwaited) || has_successor(state, worker) {
        return Vec::new();
    }
    let is_awaited = |task: &&Task| {
        task.absence.is_none() && !task.is_seal() && (task.cancel.is_none() || state.is_exclusive(task))
    };
    state.attempts_on(&worker.id).filter(is_awaited).map(|task| mark(state, task)).collect()
}

/// Whether a worker that connected later has the same disk. Only one process can use a disk at a time.
fn has_successor(state: &State, worker: &Component) -> bool {
    let on_disk =
        worker.labels.get(DISK_LABEL).and_then(|disk| state.indexes.scheduler.disks.workers.get(disk));
    let since = worker.session.as_ref().map(|session| session.connected_at);
    let mut others = on_disk.into_iter().flatten().filter_map(|id| state.components.get(id));
    others.any(|other| other.id != worker.id && other.session.as_ref().map(|own| own.connected_at) >= since)
}

fn mark(state: &State, task: &Task) -> Event {
    AttemptEvent::Absent { task: task.id, absence: absence_of(state, task) }.into()
}

fn absence_of(state: &State, task: &Task) -> Absence {
    let (since, is_exclusive) = (state.meta.now, state.is_exclusive(task));
    let patience = since + state.config().disconnect_grace.saturating_mul(PATIENCE_FACTOR);
    // By then, a living worker has stopped the attempt itself.
    let stopped = task.assignment.as_ref().map(|own| own.deadline + task::stop_grace(state, task));
    let latest = patience.max(stopped.unwrap_or(patience));
    let reassign = if is_exclusive { Reassign::Never } else { reassignment(state, task) };
    let until = match reassign {
        _ if is_exclusive => (!state.is_in_group(task)).then_some(latest),
        Reassign::Never => task.total_deadline().into_iter().chain([patience]).min(),
        Reassign::From(_) | Reassign::Now => limits_around(state, task).chain([latest]).min(),
    };
    Absence { since, until, reassign, is_exclusive, former: None }
}

/// Another process takes the id of `worker` without proof that the current one has ended. The exclusive attempts that are
/// not in `held` stay with the current one.
pub(super) fn before_replacement(state: &State, worker: &Component, held: &[HeldAttempt]) -> Vec<Event> {
    let former = FormerProcess { name: worker.process.clone(), disk: worker.labels.get(DISK_LABEL).cloned() };
    let stays =
        |task: &&Task| task.former_process().is_none() && !task.is_among(held) && state.is_exclusive(task);
    let staying = state
        .attempts_on(&worker.id)
        .filter(|_| state.has(RuleChange::AbsentWorkersAreAwaited))
        .filter(stays);
    let marks = staying.map(|task| {
        let absence = task.absence.as_deref().cloned().unwrap_or_else(|| absence_of(state, task));
        AttemptEvent::Absent { task: task.id, absence: Absence { former: Some(former.clone()), ..absence } }
            .into()
    });
    marks.collect()
}

fn reassignment(state: &State, task: &Task) -> Reassign {
    if task.repeated_step().is_none() && task.lost >= task.retry.lost_max {
        return Reassign::Never;
    }
    let Some(row) = state.workspace_of(task) else { return Reassign::Now };
    if state.can_rebuild(row) && !state.is_agent(task) {
        return Reassign::Now;
    }
    // The folder on the worker is newer than any copy, so the task waits as long as the queued steps of that folder.
    let is_retried =
        |run: &Run| super::block::StartedBlock::around(state, run).is_some_and(|of| of.block.retry.is_some());
    match state.can_rebuild(row) || state.can_move(row) || state.runs_around(task).any(is_retried) {
        true => Reassign::From(state.meta.now + Workspace::absence_max(state.config())),
        false => Reassign::Never,
    }
}

/// The limits that apply to a task without a worker. The attempt is lost just before those of its runs, because a job
/// gets the time of a lost attempt back.
fn limits_around<'a>(state: &'a State, task: &'a Task) -> impl Iterator<Item = Timestamp> + 'a {
    let of_runs = state.runs_around(task).flat_map(move |run| {
        let of_block = run
            .block_step()
            .and_then(|(outer, place)| state.runs.get(&outer)?.steps[usize::from(place)].wakes_at);
        run.running_deadline().into_iter().chain(of_block)
    });
    let of_queue = task.queue_timeout.map(|timeout| state.meta.now + timeout);
    of_runs.map(|at| Timestamp(at.0.saturating_sub(1))).chain(of_queue).chain(task.total_deadline())
}

/// Handles an expired deadline of a running attempt. Returns `None` if the usual rules apply.
pub(super) fn due(state: &State, task: &Task) -> Option<Vec<Event>> {
    let assignment = task.assignment.as_ref().filter(|_| state.has(RuleChange::AbsentWorkersAreAwaited))?;
    let now = state.meta.now;
    if let Some(absence) = &task.absence {
        if absence.until.is_some_and(|until| until <= now) {
            return Some(lose(state, task, Interruption::WorkerLost));
        }
        let absence = Absence { reassign: Reassign::Now, ..(**absence).clone() };
        return Some(vec![AttemptEvent::Absent { task: task.id, absence }.into()]);
    }
    if let Some(end) = state.components.get(&assignment.component)?.session.as_ref()?.lost_until {
        return Some(vec![
            AttemptEvent::Postponed { task: task.id, until: end + Duration::from_millis(1) }.into(),
        ]);
    }
    let is_unreported =
        task.overdue.is_some() || task.cancel.as_ref().is_some_and(|cancel| cancel.deadline <= now);
    (is_unreported && state.is_exclusive(task)).then(|| vec![mark(state, task)])
}

/// Postpones the time limit of a run or of a step while the end of an exclusive attempt inside is not known. The limit
/// could not end that attempt, and would only turn its result into a timeout.
pub(super) fn postpone_run(state: &State, id: RunId, step: Option<StepIx>) -> Option<Event> {
    let run = state.runs.get(&id).filter(|_| state.has(RuleChange::AbsentWorkersAreAwaited))?;
    if step.is_some_and(|step| !has_runs_inside(run, step)) {
        return None;
    }
    let is_inside = |inner: &Run| match (step, inner.parent.as_deref()) {
        (None, _) => inner.id == id,
        (Some(_), Some(Parent { run, role, .. })) => (*run, role.step()) == (id, step),
        (Some(_), None) => false,
    };
    let is_cut_off =
        |worker: &&ComponentId| state.components.get(worker).is_some_and(|row| row.live_session().is_none());
    let in_grace = state.running().keys().filter(is_cut_off).flat_map(|worker| state.attempts_on(worker));
    let mut unknown = state.absent_attempts().chain(in_grace);
    let task = unknown.find(|task| {
        task.cancel.is_none() && state.runs_around(task).any(is_inside) && state.is_exclusive(task)
    })?;
    // The pause doubles, so that a wait of days causes few events.
    let waited = task.absence.as_ref().map_or(Duration::ZERO, |absence| state.meta.now.since(absence.since));
    let until = state.meta.now + waited.max(state.config().disconnect_grace * 2).max(Duration::from_secs(1));
    Some(AttemptEvent::RunPostponed { run: id, step, until }.into())
}

fn has_runs_inside(run: &Run, step: StepIx) -> bool {
    matches!(
        run.steps[usize::from(step)].work.as_deref(),
        Some(Work::Block(_) | Work::Child(_) | Work::ForEach(_))
    )
}

/// Until when the cluster waits for the report of an attempt that has passed its deadline, if its worker's clock decides.
/// The connection may have gone silent just before the deadline, and its node needs two heartbeats to notice that.
pub(super) fn report_deadline(state: &State, task: &Task, failure: &Failure) -> Option<Timestamp> {
    let worker = state.components.get(&task.assignment.as_ref()?.component)?;
    let config = state.config();
    let is_awaited =
        worker.process.is_some() && task.cancel.is_none() && &*failure.code == task::TASK_TIMEOUT;
    is_awaited.then(|| state.meta.now + config.heartbeat_interval * 2 + config.disconnect_grace)
}

/// The worker has `time_left` on the attempt's clock, which stops while the worker cannot reach the cluster.
pub(super) fn extend(state: &State, task: &Task, time_left: Duration) -> Vec<Event> {
    // Only a step waits for its handler to stop.
    if let Some(overdue) = task.overdue.as_ref().filter(|_| time_left.is_zero() && task.id.step().is_none()) {
        return task::timed_out(state, task, &overdue.failure);
    }
    let until = state.meta.now + time_left.min(task.timeout) + state.config().disconnect_grace;
    let until = task.total_deadline().map_or(until, |total| total.min(until));
    let is_later = task.due_at().is_some_and(|due| due < until) && !task.is_stopping();
    Vec::from_iter(is_later.then(|| AttemptEvent::Postponed { task: task.id, until }.into()))
}

/// Follows a new session. Its worker keeps the attempts in `held`, and gets time to report them.
pub(super) fn after_connect(state: &State, id: &ComponentId, held: &[HeldAttempt]) -> Vec<Event> {
    let Some(worker) = state.components.get(id).filter(|_| state.has(RuleChange::AbsentWorkersAreAwaited))
    else {
        return Vec::new();
    };
    let kept = state.attempts_on(id).filter(|task| task.is_among(held)).filter_map(|task| {
        let is_past = task.assignment.as_ref().is_some_and(|own| own.deadline <= state.meta.now);
        // A worker that names its process has stopped an attempt itself if that was necessary.
        if worker.process.is_some() && is_past && task.overdue.is_some() && task.cancel.is_none() {
            let until = state.meta.now + state.config().disconnect_grace;
            return Some(AttemptEvent::Extended { task: task.id, until }.into());
        }
        let to_stop = if task.is_stopping() { task::stop_grace(state, task) } else { Duration::ZERO };
        let until = state.meta.now + state.config().disconnect_grace.max(to_stop);
        match task.absence {
            Some(_) => Some(AttemptEvent::Returned { task: task.id, until }.into()),
            None => (task.due_at()? < until).then(|| AttemptEvent::Postponed { task: task.id, until }.into()),
        }
    });
    let disk = worker.labels.get(DISK_LABEL);
    let is_gone = |other: &Component| other.session.is_none() && other.labels.get(DISK_LABEL) == disk;
    let had_this_disk = |task: &&Task| match task.former_process() {
        Some(former) => former.disk.as_ref() == disk && !task.is_among(held),
        None => task.assignment.iter().any(|own| state.components.get(&own.component).is_some_and(is_gone)),
    };
    let ended = state.absent_attempts().take_while(|_| disk.is_some()).filter(had_this_disk);
    kept.chain(ended.flat_map(|task| lose(state, task, Interruption::WorkerLost))).collect()
}

/// Loses the foremost absent attempt that a free worker can take, unless `next` starts a task that is further ahead.
pub(crate) fn reassign(state: &State, next: Option<&Event>) -> Vec<Event> {
    if state.indexes.absent_on.is_empty() || state.indexes.tasks_running() >= state.config().tasks_running_max
    {
        return Vec::new();
    }
    let place = |task: &Task| task.queue_place(state.config().head_start);
    let rival = match next {
        None => None,
        Some(Event::TaskAssigned { task, .. }) => state.tasks.get(task).map(place),
        Some(Event::Scheduling(SchedulingEvent::WorkspaceBound { workspace, .. })) => {
            state.tasks_in(workspace).map(place).min()
        }
        Some(Event::Scheduling(SchedulingEvent::Claim(event))) => {
            event.task().and_then(|task| state.tasks.get(&task)).map(place)
        }
        Some(_) => return Vec::new(),
    };
    let open = state.indexes.reassignable_queues().filter(|queue| assign::worker_for(state, queue).is_some());
    let tasks = open.filter_map(|queue| state.tasks.get(&queue.head.oldest?.1));
    let lanes = &state.indexes.scheduler.lanes;
    let first = tasks
        .filter(|task| !task.rate_limits().iter().any(|limit| lanes.is_reached(limit)))
        .min_by_key(|task| place(task));
    let first = first.filter(|task| rival.is_none_or(|rival| place(task) < rival));
    first.map_or_else(Vec::new, |task| lose(state, task, Interruption::WorkerLost))
}

/// A person has made sure that the absent attempts in a run have ended.
pub(super) fn release(state: &State, id: RunId) -> Decided {
    live(state, id)?;
    let inside = state.absent_attempts().filter(|task| state.runs_around(task).any(|run| run.id == id));
    let events = Vec::from_iter(inside.flat_map(|task| lose(state, task, Interruption::WorkerLeft)));
    match events.is_empty() {
        true => Err(Rejection::Invalid(format!(
            "no step of {id} waits for an absent worker, so there is nothing to release: see `orc runs explain {id}`"
        ))),
        false => Ok(events),
    }
}

/// After a restore, a returning worker must not continue an attempt of the old cluster, or be sent it again.
pub(super) fn lose_absent(state: &State) -> Vec<Event> {
    state.absent_attempts().flat_map(|task| lose(state, task, Interruption::WorkerLeft)).collect()
}

/// Marks the attempts of a component as lost, except for those in `held`. The attempts of a former process are lost only
/// with the component itself.
pub(super) fn lose_all(
    state: &State,
    id: &ComponentId,
    held: &[HeldAttempt],
    cause: Interruption,
) -> Vec<Event> {
    state
        .attempts_on(id)
        .filter(|task| {
            !task.is_among(held) && (task.former_process().is_none() || !state.components.contains(id))
        })
        .flat_map(|task| lose(state, task, cause))
        .collect()
}

/// Marks the attempts of a component as lost, and passes on why it has ended.
pub(super) fn lose_with_reason(state: &State, id: &ComponentId, reason: &str) -> Vec<Event> {
    let aside = if reason.is_empty() { String::new() } else { format!(" ({reason})") };
    state
        .attempts_on(id)
        .flat_map(|task| lose_saying(state, task, Interruption::WorkerLeft, &aside))
        .collect()
}

fn lose(state: &State, task: &Task, cause: Interruption) -> Vec<Event> {
    lose_saying(state, task, cause, &claim::aside(state, task))
}

fn lose_saying(state: &State, task: &Task, cause: Interruption, aside: &str) -> Vec<Event> {
    // An absent attempt may have ended in time. Only its second disappearance after a deadline counts as a timeout.
    if let Some(overdue) = task.overdue.as_ref().filter(|_| task.absence.is_none() || task.lost > 0) {
        return task::timed_out(state, task, &overdue.failure);
    }
    let message = match task.is_suspect() && cause == Interruption::WorkerLost {
        true => format!(
            "the component that ran it went away{aside}, like {} before it: the task probably ends its worker, for \
             example by a crash or by using too much memory",
            task.interruption_count(cause)
        ),
        false => format!("the component that ran it went away{aside}"),
    };
    no_verdict::broken_off(state, task, &Failure::new("COMPONENT_LOST", message), cause, aside)
}

impl State {
    /// Whether other work must not begin before the end of the task's attempt is certain.
    pub fn is_exclusive(&self, task: &Task) -> bool {
        task.repeated_step().is_none()
            && !task.is_seal()
            && self.has_effects(task)
            && (self.is_in_group(task) || !job::allows_repeat(self, task))
    }

    /// The time limits that stop the work inside a run or a step when they expire.
    pub(crate) fn limits_of_runs(&self) -> impl Iterator<Item = (Timestamp, Due)> {
        self.indexes.deadlines().filter_map(|(at, due)| match due {
            Due::Run(_) => Some((*at, due.clone())),
            Due::Step(run, step) => {
                let run = self.runs.get(run).filter(|run| has_runs_inside(run, *step))?;
                match run.steps[usize::from(*step)].work.as_deref() {
                    // A block also wakes for its next round.
                    Some(Work::Block(block)) => Some((block.running_deadline()?, due.clone())),
                    _ => Some((*at, due.clone())),
                }
            }
            _ => None,
        })
    }

    fn is_in_group(&self, task: &Task) -> bool {
        self.runs_around(task).any(|run| run.group.is_some())
    }

    pub fn attempts_on<'a>(&'a self, id: &ComponentId) -> impl Iterator<Item = &'a Task> + use<'a> {
        self.running().get(id).into_iter().flatten().filter_map(|task| self.tasks.get(task))
    }

    /// The attempts of a component, without those of the processes that it has replaced.
    pub fn own_attempts<'a>(&'a self, id: &ComponentId) -> impl Iterator<Item = &'a Task> + use<'a> {
        self.attempts_on(id).filter(|task| task.former_process().is_none())
    }

    pub fn absent_attempts(&self) -> impl Iterator<Item = &Task> {
        self.indexes.absent_on.values().flatten().filter_map(|task| self.tasks.get(task))
    }
}

impl Task {
    pub(super) fn is_among(&self, held: &[HeldAttempt]) -> bool {
        held.iter().any(|kept| kept.task == self.id && self.is_current(kept.token))
    }

    /// The running attempt, as a worker names it.
    pub fn held_attempt(&self) -> Option<HeldAttempt> {
        Some(HeldAttempt { task: self.id, token: self.assignment.as_ref()?.token })
    }
}
