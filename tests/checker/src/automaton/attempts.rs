//! Checks tasks and their attempts. A task runs one attempt at a time and accepts no result from a lost
//! attempt (P11). It stays within its attempt limit (P12). An attempt starts only when a slot is free (P10),
//! the task's dependencies have completed (P9), and the retry delay has passed (P14). The task of a step
//! begins with its first attempt and ends when the step ends.

use std::collections::HashMap;

use super::{
    Cursor,
    fields::{Ending, EventData, ending},
    runs::{
        AFTER_ITS_END, COMPLETED_TWICE, ENDED_TWICE, NEVER_CREATED, NEVER_ENDED, Runs, STARTED_AFTER_STOP,
        STARTED_TWICE,
    },
};
use crate::{
    log::Log,
    verdict::{Findings, Harm, Rule},
};

/// A step or task started before its dependencies had completed.
pub const BEFORE_ITS_NEEDS: Rule = Rule::new(9, "start before its dependencies completed");
/// A concurrency limit was exceeded: either a component's slot count, or the cluster's limit on attempts or
/// runs.
pub const TOO_MANY_RUNNING: Rule = Rule::new(10, "more at once than the limit allows");
/// An attempt started while another attempt of the same task was running.
pub const TWO_AT_ONCE: Rule = Rule::new(11, "two attempts at once").harms(Harm::Duplicated);
/// A fencing token must be greater than all earlier ones.
pub const TOKEN_DOES_NOT_RISE: Rule = Rule::new(11, "token does not rise");
/// The cluster accepted a result that did not belong to the running attempt.
pub const STALE_RESULT: Rule = Rule::new(11, "result of a lost attempt");
/// An attempt started although the task had reached its attempt limit.
pub const TOO_MANY_ATTEMPTS: Rule = Rule::new(12, "more attempts than the limit allows");
/// An event reports a wrong number of attempts.
pub const MISCOUNTED: Rule = Rule::new(12, "wrong number of attempts");
/// An attempt started before the retry delay had passed.
pub const STARTED_EARLY: Rule = Rule::new(14, "attempt before the end of its delay");
pub const TIMED_OUT_EARLY: Rule = Rule::new(14, "attempt timed out early");

#[derive(Default)]
struct Task {
    /// The event that created the task. For the task of a step, this is its first attempt.
    begun: usize,
    dependencies: Vec<String>,
    running: Option<Attempt>,
    /// The event that stopped the most recent attempt.
    stopped: Option<usize>,
    gave_up: Option<usize>,
    not_before: Option<String>,
    cancelled: Option<(u64, usize)>,
    started: u64,
    /// The next assignment continues the attempt.
    is_parked: bool,
    failed: u64,
    lost: u64,
    /// Whether the task's work is done. If the task belongs to a step, the step's outputs may still need to
    /// be evaluated.
    done: bool,
    ended: Option<(usize, Ending)>,
}

struct Attempt {
    token: u64,
    component: String,
    deadline: Option<String>,
    index: usize,
}

#[derive(Default)]
pub(super) struct Attempts {
    tasks: HashMap<String, Task>,
    slots: HashMap<String, u64>,
    running_on: HashMap<String, u64>,
    running: u64,
    running_max: Option<u64>,
    token: u64,
}

impl Attempts {
    pub(super) fn observe(&mut self, fields: &EventData, runs: &Runs, cursor: &mut Cursor<'_>) {
        let kind = cursor.kind();
        if let (Some(component), Some(slots)) = (&fields.component_id, fields.slots) {
            self.slots.insert(component.clone(), slots);
        }
        if let Some(settings) = fields.settings(kind) {
            self.running_max = settings.max_concurrent_tasks;
        }
        for id in fields.restarted(kind).iter().filter_map(EventData::task) {
            if let Some(task) = self.tasks.get_mut(&id).filter(|task| task.running.is_none()) {
                *task = Task { begun: task.begun, started: task.started, lost: task.lost, ..Task::default() };
            }
        }
        let Some(id) = fields.task() else { return };
        match kind {
            "task.created" => self.created(&id, fields, cursor),
            "task.assigned" => self.assigned(&id, fields, runs, cursor),
            "task.attemptFailed" => self.attempt_failed(&id, fields, cursor),
            // After each of these, the next assignment continues the same attempt.
            "task.parked" | "task.stepRepeated" | "task.attemptWithdrawn" => self.parked(&id, cursor),
            "task.dependencyCompleted" => self.dependency_completed(fields, cursor),
            "task.cancelling" => {
                if let Some(task) = self.tasks.get_mut(&id) {
                    task.cancelled = Some((cursor.rev(), cursor.index));
                }
            }
            "error.recovered" | "error.recoveryFailed" => self.check_count(&id, fields, cursor),
            "step.ending" => {
                let attempt = self.tasks.get_mut(&id).and_then(|task| task.running.take());
                self.release_slot(attempt);
            }
            "step.returned" => self.returned(&id, None, cursor),
            _ => {
                if let Some(how) = ending(kind).filter(|_| !kind.starts_with("workflow.")) {
                    self.returned(&id, Some(how), cursor);
                }
            }
        }
    }

    fn created(&mut self, id: &str, fields: &EventData, cursor: &mut Cursor<'_>) {
        if let Some(known) = self.tasks.get(id) {
            return cursor.violated(STARTED_TWICE, id, [known.begun]);
        }
        let task = Task { begun: cursor.index, dependencies: fields.dependencies.clone(), ..Task::default() };
        self.tasks.insert(id.to_owned(), task);
    }

    fn assigned(&mut self, id: &str, fields: &EventData, runs: &Runs, cursor: &mut Cursor<'_>) {
        let (run, component) = (fields.run_id.as_deref(), fields.component_id.as_deref().unwrap_or_default());
        if run.is_none() && !self.tasks.contains_key(id) {
            cursor.violated(NEVER_CREATED, id, []);
        }
        self.check_dependencies(id, cursor);
        let token = fields.token.unwrap_or_default();
        if token <= self.token {
            cursor.violated(TOKEN_DOES_NOT_RISE, format!("{token} after {}", self.token), []);
        }
        self.token = self.token.max(token);
        if let Some(stop) = run.and_then(|run| runs.blocked_by(run, cursor.rev())) {
            cursor.violated(STARTED_AFTER_STOP, id, [stop]);
        }
        let new = Task { begun: cursor.index, ..Task::default() };
        let task = self.tasks.entry(id.to_owned()).or_insert(new);
        task.check_start(id, cursor);
        let plan = run.and_then(|run| cursor.plan(runs.workflow(run), fields.step_id.as_deref()));
        if let Some(plan) = plan {
            let over = |count: u64, max: Option<u64>| max.is_some_and(|max| count > max);
            if over(task.failed + 1, plan.attempts_max) || over(task.lost, plan.lost_max) {
                let what = format!("{id} after {} failed and {} lost ones", task.failed, task.lost);
                cursor.violated(TOO_MANY_ATTEMPTS, what, task.stopped);
            }
        }
        task.started += u64::from(!std::mem::take(&mut task.is_parked));
        task.not_before = None;
        let (component, deadline) = (component.to_owned(), fields.deadline.clone());
        let before = task.running.replace(Attempt {
            token,
            component: component.clone(),
            deadline,
            index: cursor.index,
        });
        self.release_slot(before);
        self.running += 1;
        let on = self.running_on.entry(component.clone()).or_default();
        *on += 1;
        let slots = self.slots.get(&component);
        if slots.is_some_and(|slots| *on > *slots) || self.running_max.is_some_and(|max| self.running > max) {
            let what = format!("{on} on {component}, {} in all", self.running);
            cursor.violated(TOO_MANY_RUNNING, what, []);
        }
    }

    fn check_dependencies(&self, id: &str, cursor: &mut Cursor<'_>) {
        let dependencies = self.tasks.get(id).map_or(&[][..], |task| &task.dependencies);
        if let Some(open) = dependencies.iter().find(|needed| !self.is_done(needed)) {
            cursor.violated(BEFORE_ITS_NEEDS, format!("{id} started before {open} had completed"), []);
        }
    }

    fn is_done(&self, id: &str) -> bool {
        self.tasks.get(id).is_some_and(|task| task.done)
    }

    fn dependency_completed(&self, fields: &EventData, cursor: &mut Cursor<'_>) {
        if let Some(needed) = fields.dependency.as_deref().filter(|needed| !self.is_done(needed)) {
            cursor.violated(BEFORE_ITS_NEEDS, format!("{needed} had not completed"), []);
        }
    }

    fn attempt_failed(&mut self, id: &str, fields: &EventData, cursor: &mut Cursor<'_>) {
        let Some(task) = self.tasks.get_mut(id) else { return cursor.violated(NEVER_CREATED, id, []) };
        if let Some((ended, _)) = task.ended {
            return cursor.violated(AFTER_ITS_END, id, [ended]);
        }
        let current = task.running.as_ref().is_some_and(|attempt| Some(attempt.token) == fields.token);
        if !current {
            return cursor.violated(STALE_RESULT, format!("{id} failed by an old token"), task.stopped);
        }
        let ended = task.running.take();
        let timed_out = fields.error.as_ref().is_some_and(|error| error.code == "TASK_TIMEOUT");
        let deadline = ended.as_ref().and_then(|attempt| attempt.deadline.as_deref());
        if timed_out && deadline.is_some_and(|deadline| cursor.at() < deadline) {
            cursor.violated(TIMED_OUT_EARLY, id, ended.as_ref().map(|attempt| attempt.index));
        }
        task.stopped = Some(cursor.index);
        task.gave_up = fields.retry_at.is_none().then_some(cursor.index);
        task.not_before.clone_from(&fields.retry_at);
        if fields.lost {
            task.lost += 1;
        } else {
            task.failed += 1;
        }
        self.release_slot(ended);
    }

    fn parked(&mut self, id: &str, cursor: &mut Cursor<'_>) {
        let Some(task) = self.tasks.get_mut(id) else { return cursor.violated(NEVER_CREATED, id, []) };
        let attempt = task.running.take();
        if attempt.is_none() {
            cursor.violated(STALE_RESULT, format!("{id} parked while no attempt ran"), task.stopped);
        }
        (task.is_parked, task.stopped) = (true, Some(cursor.index));
        self.release_slot(attempt);
    }

    /// Records that the work of a task is done. If `how` is set, the task itself has ended too.
    fn returned(&mut self, id: &str, how: Option<Ending>, cursor: &mut Cursor<'_>) {
        let of_step = cursor.kind().starts_with("step.");
        if !self.tasks.contains_key(id) {
            if !of_step {
                return cursor.violated(NEVER_CREATED, id, []);
            }
            // This step never had an attempt. Record it as a task anyway, because other tasks may depend on
            // it.
            let begun = Task { begun: cursor.index, ..Task::default() };
            self.tasks.insert(id.to_owned(), begun);
        }
        let Some(task) = self.tasks.get_mut(id) else { return };
        if let (Some((ended, before)), Some(how)) = (task.ended, how) {
            let twice = before == Ending::Completed && how == Ending::Completed;
            // If a step ends twice, the `runs` module has already reported the violation.
            if !of_step {
                cursor.violated(if twice { COMPLETED_TWICE } else { ENDED_TWICE }, id, [ended]);
            }
            return;
        }
        let completes = matches!(how, None | Some(Ending::Completed));
        let attempt = task.running.take();
        if completes && task.started > 0 && attempt.is_none() && !task.done {
            cursor.violated(STALE_RESULT, format!("{id} completed while no attempt ran"), task.stopped);
        }
        task.done |= completes;
        task.stopped = Some(cursor.index);
        task.ended = how.map(|how| (cursor.index, how));
        self.release_slot(attempt);
    }

    fn check_count(&self, id: &str, fields: &EventData, cursor: &mut Cursor<'_>) {
        let Some(task) = self.tasks.get(id) else { return };
        if fields.attempts.is_some_and(|reported| reported != task.started) {
            cursor.violated(MISCOUNTED, format!("{id} had {} attempts", task.started), [task.begun]);
        }
    }

    fn release_slot(&mut self, attempt: Option<Attempt>) {
        let Some(attempt) = attempt else { return };
        self.running -= 1;
        if let Some(on) = self.running_on.get_mut(&attempt.component) {
            *on -= 1;
        }
    }

    /// Reports the tasks that have not ended.
    pub(super) fn end(&self, log: &Log, findings: &mut Findings) {
        let mut open: Vec<(&String, &Task)> =
            self.tasks.iter().filter(|(_, task)| task.ended.is_none()).collect();
        open.sort_by_key(|(_, task)| task.begun);
        for (id, task) in open {
            findings.violated(NEVER_ENDED, id.clone(), vec![log.quote(task.begun)]);
        }
    }
}

impl Task {
    fn check_start(&self, id: &str, cursor: &mut Cursor<'_>) {
        if let Some((ended, _)) = self.ended {
            cursor.violated(AFTER_ITS_END, id, [ended]);
        }
        if let Some(attempt) = &self.running {
            cursor.violated(TWO_AT_ONCE, id, [attempt.index]);
        }
        if let Some(gave_up) = self.gave_up {
            cursor.violated(TOO_MANY_ATTEMPTS, format!("{id} had no attempts left"), [gave_up]);
        }
        if self.not_before.as_deref().is_some_and(|time| cursor.at() < time) {
            cursor.violated(STARTED_EARLY, id, self.stopped);
        }
        if let Some((_, index)) = self.cancelled.filter(|(rev, _)| *rev < cursor.rev()) {
            cursor.violated(STARTED_AFTER_STOP, id, [index]);
        }
    }
}
