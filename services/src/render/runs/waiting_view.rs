//! Explains why a run, step or task is waiting. Every kind of wait must have an explanation in this file.

use std::sync::Arc;

use orc_api::{
    WaitingFor,
    repo_actions::{LAND, PLAN},
};
use orc_domain::{
    BlockProgress, ClusterConfig, Component, Definition, ForEachProgress, Group, Interruption, NoVerdict,
    Reassign, Resource, Run, RunId, RunStatus, Share, StepIx, StepStatus, Task, TaskStatus, Work,
};
use orc_internal::shown_status;

use super::{approval_view::approvers, family_view::step_id, placement_view};
use crate::{render::time, replica::Census};

/// The cluster state that is needed to explain a wait.
pub struct WaitContext {
    /// All registered components.
    pub components: Vec<Arc<Component>>,
    /// The number of runs and tasks.
    pub census: Arc<Census>,
    /// The cluster's limits.
    pub config: Arc<ClusterConfig>,
    /// The active runs that share a concurrency group with the run being explained.
    pub holders: Vec<RunId>,
    /// A restore can pause the cleanup of the run being explained, although that run is stopping.
    pub paused_handler: Option<RunId>,
}

/// The maximum number of components that an explanation names.
const COMPONENTS_NAMED_MAX: usize = 100;
const UNANSWERED: &str = "a person has to answer its question";

pub fn reason(reason: &str, detail: impl Into<String>) -> WaitingFor {
    WaitingFor { reason: reason.to_owned(), detail: Some(detail.into()), on: Vec::new(), until: None }
}

/// Returns the name of a limit, followed by some of the runs or tasks that count against it.
fn held_by<T: ToString>(limit: &str, holders: &[T]) -> Vec<String> {
    [limit.to_owned()].into_iter().chain(holders.iter().map(ToString::to_string)).collect()
}

fn ids<'a>(components: impl Iterator<Item = &'a Arc<Component>>) -> Vec<String> {
    components.take(COMPONENTS_NAMED_MAX).map(|component| component.id.to_string()).collect()
}

impl WaitContext {
    /// Explains why a task is not running.
    pub fn of_task(&self, task: &Task) -> Option<WaitingFor> {
        match task.status {
            TaskStatus::Blocked if task.awaits_entry() => {
                Some(reason("journal", "its function waits for a timer, a signal, a call or an answer"))
            }
            TaskStatus::Blocked if task.is_parked() => Some(reason("approval", UNANSWERED)),
            TaskStatus::Blocked if task.waits_for.is_empty() => {
                let until = task.run_at.map(time);
                Some(WaitingFor { until, ..reason("timer", "it is to start at a later time") })
            }
            TaskStatus::Blocked => {
                let on: Vec<String> = task.waits_for.iter().map(ToString::to_string).collect();
                let tasks = if on.len() == 1 { "a task" } else { "tasks" };
                Some(WaitingFor {
                    on,
                    ..reason("dependencies", format!("it depends on {tasks} that must complete first"))
                })
            }
            TaskStatus::Queued if task.held => {
                let on = task.id.step().map(|(run, _)| run.to_string()).into_iter().collect();
                Some(WaitingFor { on, ..reason("pause", "its run is paused") })
            }
            TaskStatus::Queued if task.awaits_rebuild() => Some(reason(
                "workspace",
                match task.job.as_ref().is_some_and(|job| job.has_seals) {
                    true => "its job stores a seal, or starts again once its other attempts have ended",
                    false => "its job starts again, and first repeats its earlier steps",
                },
            )),
            TaskStatus::Queued => Some(self.of_queued(task)),
            TaskStatus::Retrying if task.awaits_wake() => Some(of_wake(task)),
            TaskStatus::Retrying => {
                let until = task.retry_at.map(time);
                let detail = match task.interruptions.as_ref().and_then(|all| all.latest) {
                    Some(Interruption::Reported(NoVerdict::Wait(_))) => {
                        "it has asked for a pause, for example because its model is busy".to_owned()
                    }
                    Some(_) => "its worker was unfit or went away".to_owned(),
                    None if task.error.is_none() && task.withdrawn_count > 0 => {
                        "its model is busy, or its worker was unfit or could not start".to_owned()
                    }
                    None => {
                        format!("attempt {} failed; the next one starts after a pause", task.attempts.max(1))
                    }
                };
                Some(WaitingFor { until, ..reason("timer", detail) })
            }
            TaskStatus::Running => of_absence(task, &self.components),
            TaskStatus::Completed | TaskStatus::Failed | TaskStatus::Cancelled | TaskStatus::TimedOut => None,
        }
    }

    fn of_queued(&self, task: &Task) -> WaitingFor {
        let action = &task.action;
        let offers = |component: &&Arc<Component>| component.capabilities.contains(action);
        let able = |component: &&Arc<Component>| component.live_session().is_some() && !component.draining;
        let known = self.components.iter().filter(offers);
        let connected = known.clone().filter(able).filter(|one| one.slots > 0);
        let fitting = ids(connected.clone().filter(|one| one.accepts(task)));
        let limit = self.config.tasks_running_max;
        if self.census.paused_actions.contains(action) {
            let detail = format!("the action `{action}` is paused until a user resumes it");
            return WaitingFor { on: vec![action.to_string()], ..reason("pause", detail) };
        }
        if let Some(obstacle) = self.census.obstacles.of(task) {
            return placement_view::of_obstacle(&obstacle);
        }
        // A worker that has just lost its session does not count as away yet.
        if fitting.is_empty()
            && let Some(waiting) = placement_view::of_absent_worker(task, &self.components)
        {
            return waiting;
        }
        if connected.clone().next().is_none() {
            let on = ids(known);
            return WaitingFor {
                on,
                ..reason("component", format!("no connected component offers `{action}`"))
            };
        }
        if fitting.is_empty() {
            let workers: Vec<&Component> = connected.clone().map(|worker| worker.as_ref()).collect();
            let detail = placement_view::missing(task, &workers);
            let on = ids(connected);
            return WaitingFor { on, ..reason("labels", detail) };
        }
        if self.census.counts.tasks_running >= limit as usize {
            let on = held_by("maxConcurrentTasks", &self.census.tasks_running);
            return WaitingFor {
                on,
                ..reason("limit", format!("{limit} tasks run, which is maxConcurrentTasks"))
            };
        }
        if let Some(waiting) = self.of_share(task.share.as_deref(), Resource::RunningTasks) {
            return waiting;
        }
        let mut detail = match task.workspace().filter(|workspace| workspace.worker.is_some()) {
            Some(workspace) => format!("the worker with its workspace `{}` is busy", workspace.key.name),
            None => format!("every component that offers `{action}` is busy"),
        };
        if !task.source().refusers.is_empty() {
            detail += ", or has code that does not fit the task";
        }
        if task.is_suspect() {
            detail += "; it has lost two workers, so it runs beside no other task that has";
        }
        detail.extend(
            task.fairness()
                .map(|fairness| format!("; its fairness key `{}` takes turns with others", fairness.key)),
        );
        WaitingFor { on: fitting, ..reason("slot", detail) }
    }

    /// Explains that a repository, or its forks, have reached a limit.
    fn of_share(&self, share: Option<&Share>, resource: Resource) -> Option<WaitingFor> {
        let detail = resource.shortage(share?, self.census.obstacles.reached_by(share?, resource)?);
        Some(WaitingFor { on: vec![resource.setting().to_owned()], ..reason("limit", &*detail) })
    }

    /// Explains that a `foreach` starts fewer items than its file allows.
    fn of_items(&self, run: &Run, step_index: StepIx) -> Option<WaitingFor> {
        let Work::ForEach(progress) = run.steps.get(usize::from(step_index))?.work.as_deref()? else {
            return None;
        };
        let share = run.origin.share().filter(|_| progress.running + progress.ended < progress.total);
        let mut waiting = self.of_share(share.as_ref(), Resource::LiveRuns)?;
        waiting.detail = waiting.detail.map(|limit| format!("{}; {limit}", foreach_progress(progress)));
        Some(waiting)
    }

    /// Whether a task is waiting because no connected worker can take it.
    pub fn lacks_worker(&self, task: &Task) -> bool {
        self.of_task(task)
            .is_some_and(|waiting| ["component", "labels", "workspace"].contains(&waiting.reason.as_str()))
    }

    /// Explains why a step is not running. `task` is the step's live task, if it has one.
    pub fn of_step(
        &self,
        run: &Run,
        definition: &Definition,
        step_index: StepIx,
        task: Option<&Task>,
    ) -> Option<WaitingFor> {
        let step = run.steps.get(usize::from(step_index))?;
        match step.status {
            StepStatus::Pending if run.status.is_terminal() => None,
            StepStatus::Pending if step.is_offered() => {
                Some(reason("manual", "a person may start it; the run does not wait for that"))
            }
            StepStatus::Pending => self.of_pending(run, definition, step_index),
            StepStatus::Evaluating => Some(reason("evaluation", "the leader evaluates its expressions")),
            StepStatus::Waiting | StepStatus::Running if step.work.is_some() => {
                self.of_items(run, step_index).or_else(|| of_work(run, definition, step_index))
            }
            StepStatus::Waiting => {
                let until = step.wakes_at.map(time);
                Some(WaitingFor { until, ..reason("timer", "its delay is not over") })
            }
            StepStatus::Running => match step.open_questions().next() {
                Some((_, open)) => Some(WaitingFor {
                    on: open.approvers.iter().map(ToString::to_string).collect(),
                    until: Some(time(open.until)),
                    ..reason("approval", UNANSWERED)
                }),
                // The run holds its tasks back until it has a slot again.
                None if run.status == RunStatus::Woken
                    && task.is_some_and(|task| task.status == TaskStatus::Queued && task.held) =>
                {
                    self.of_whole(run)
                }
                None => (step.journal.as_ref())
                    .and_then(|journal| {
                        crate::render::journal::waiting_for(journal, run.status == RunStatus::Paused)
                    })
                    .or_else(|| task.and_then(|task| self.of_task(task))),
            },
            StepStatus::Completed
            | StepStatus::Failed
            | StepStatus::Skipped
            | StepStatus::Cancelled
            | StepStatus::TimedOut => None,
        }
    }

    fn of_pending(&self, run: &Run, definition: &Definition, step_index: StepIx) -> Option<WaitingFor> {
        let steps = definition.block(run.block);
        let needs = &steps.get(usize::from(step_index))?.needs;
        let open = needs.iter().filter(|need| !run.steps[usize::from(**need)].status.is_terminal());
        let on: Vec<String> = open.map(|need| steps[usize::from(*need)].id.to_string()).collect();
        if !on.is_empty() {
            return Some(WaitingFor { on, ..reason("dependencies", "steps before it have not ended") });
        }
        self.of_whole(run)
    }

    /// Explains why a run is waiting. Waiting steps are reported only if no step is running.
    pub fn of_run(&self, run: &Run, steps: &[Option<WaitingFor>], working: bool) -> Option<WaitingFor> {
        if run.status.is_terminal() {
            return None;
        }
        self.of_whole(run).or_else(|| match working {
            true => None,
            false => steps
                .iter()
                .flatten()
                .find(|waiting| !matches!(&*waiting.reason, "dependencies" | "manual"))
                .cloned(),
        })
    }

    /// Explains a wait that affects the whole run rather than a single step.
    fn of_whole(&self, run: &Run) -> Option<WaitingFor> {
        match run.status {
            RunStatus::Queued if run.held_step().is_some() => None, // that step explains the wait
            RunStatus::Queued if run.awaits_lineage => Some(reason(
                "history",
                "the leader asks the host whether this commit may still be deployed, and waits for any workflow in the environment's `after`",
            )),
            RunStatus::Queued | RunStatus::Woken => {
                let grouped = run.group.as_ref().and_then(|group| of_group(group, &self.holders));
                if grouped.is_some() {
                    return grouped;
                }
                let limit = self.config.runs_active_max;
                let counts = &self.census.counts;
                if counts.runs_active - counts.runs_waiting < limit as usize
                    && let Some(waiting) = self.of_share(run.origin.share().as_ref(), Resource::ActiveRuns)
                {
                    return Some(waiting);
                }
                let on = held_by("maxConcurrentWorkflows", &self.census.executing_runs);
                Some(WaitingFor {
                    on,
                    ..reason("limit", format!("{limit} runs are at work, which is maxConcurrentWorkflows"))
                })
            }
            RunStatus::Paused => {
                let detail = match run.lost_work {
                    Some(_) => {
                        "the run is paused, and may repeat work from before a restore: resume or terminate it"
                    }
                    None if run.steps.iter().any(crate::render::journal::has_diverged) => {
                        "the code of a function does not fit its journal: deploy code that fits, and then resume the run"
                    }
                    None => "the run is paused until a user resumes it",
                };
                Some(WaitingFor { on: vec![run.id.to_string()], ..reason("pause", detail) })
            }
            RunStatus::Running if run.finishing => {
                Some(reason("evaluation", "the leader evaluates the run's outputs"))
            }
            RunStatus::Running
            | RunStatus::Waiting
            | RunStatus::Cancelling
            | RunStatus::Completed
            | RunStatus::Failed
            | RunStatus::Cancelled
            | RunStatus::TimedOut => None,
        }
    }
}

/// The wait has no `until`: the next attempt only looks again, and may find that a person still has to act.
fn of_wake(task: &Task) -> WaitingFor {
    let detail = match &*task.action {
        LAND => "its change has not landed yet; its log says why",
        PLAN => "the tasks of its plan have not all landed yet; its log says why",
        _ => return reason(shown_status::MERGE, "its merge is not allowed yet; its log says why"),
    };
    let on = task.share.iter().map(|share| share.repo.to_string()).collect();
    WaitingFor { on, ..reason(shown_status::LANDING, detail) }
}

/// Explains that the cluster does not know whether an attempt has ended.
fn of_absence(task: &Task, components: &[Arc<Component>]) -> Option<WaitingFor> {
    let (absence, worker) = (task.absence.as_ref()?, &task.assignment.as_ref()?.component);
    let release =
        task.id.step().map(|(run, _)| format!("; once it has ended, `orc runs release {run}` gives it up"));
    let detail = match (absence.reassign, absence.until) {
        (Reassign::Now, _) => "the next free worker takes it, unless that one returns first".to_owned(),
        (Reassign::From(_), _) => "another worker takes it soon, unless that one returns first".to_owned(),
        (Reassign::Never, Some(_)) => format!("it cannot be repeated{}", release.unwrap_or_default()),
        (Reassign::Never, None) => {
            format!("it keeps its group or environment{}", release.unwrap_or_default())
        }
    };
    let fault = if absence.former.is_some() { "was replaced by another process" } else { "does not report" };
    let claim = components.iter().find(|one| one.id == *worker).and_then(|one| one.claim.as_deref());
    let report = claim.and_then(|claim| claim.report.as_ref()).filter(|report| !report.message.is_empty());
    let aside =
        report.map(|report| format!(" (the pool's last report: {})", report.message)).unwrap_or_default();
    let detail = format!("its worker {worker} {fault}{aside}, and may still be executing it: {detail}");
    Some(WaitingFor {
        on: vec![worker.to_string()],
        until: absence.until.map(time),
        ..reason("worker", detail)
    })
}

/// Explains why a step is waiting, for steps that have started but have no task.
fn of_work(run: &Run, definition: &Definition, step_index: StepIx) -> Option<WaitingFor> {
    let step = run.steps.get(usize::from(step_index))?;
    let found = match step.work.as_deref()? {
        Work::Signal(name) => WaitingFor {
            on: vec![name.to_string()],
            ..reason("signal", format!("it awaits the signal `{name}`"))
        },
        Work::Block(progress) => return Some(of_block(progress)),
        Work::Event(wait) if definition.block(run.block).get(usize::from(step_index))?.options.since_run => {
            WaitingFor {
                on: vec![wait.kind.to_string()],
                ..reason(
                    "event",
                    format!("it awaits an event `{}` from any time since the run began", wait.kind),
                )
            }
        }
        Work::Event(wait) => WaitingFor {
            on: vec![wait.kind.to_string()],
            ..reason("event", format!("it awaits an event `{}`", wait.kind))
        },
        Work::Approval(_) => of_approval(run, definition, step_index),
        Work::Message(_) => reason("message", "it awaits the reply to its message"),
        Work::Child(child) => WaitingFor {
            on: vec![child.to_string()],
            ..reason("children", "the run that it started has not ended")
        },
        Work::ForEach(progress) => reason("children", foreach_progress(progress)),
    };
    Some(WaitingFor { until: step.wakes_at.map(time), ..found })
}

fn of_block(progress: &BlockProgress) -> WaitingFor {
    let (Some(until), round) = (progress.next_at, &progress.round) else {
        let on = progress.current.iter().map(ToString::to_string).collect();
        return WaitingFor { on, ..reason("children", "its steps have not ended") };
    };
    let detail = match &round.failure {
        Some(failure) => format!(
            "attempt {} failed with {}; the next one starts after a pause",
            round.failures, failure.code
        ),
        None => format!("round {} starts after a pause", round.index + 1),
    };
    WaitingFor { until: Some(time(until)), ..reason("timer", detail) }
}

fn of_approval(run: &Run, definition: &Definition, step_index: StepIx) -> WaitingFor {
    let on = approvers(run, definition, step_index);
    let approver = if on.is_empty() { "a person".to_owned() } else { format!("one of {}", on.join(", ")) };
    WaitingFor { on, ..reason("approval", format!("{approver} has to approve or reject it")) }
}

fn foreach_progress(progress: &ForEachProgress) -> String {
    let failed = if progress.failed > 0 {
        format!(", {} of them unsuccessfully", progress.failed)
    } else {
        String::new()
    };
    format!(
        "{} of {} items are at work, {} have ended{failed}",
        progress.running, progress.total, progress.ended
    )
}

/// Explains that a queued run is waiting for its concurrency group. Returns `None` if the group is not full.
fn of_group(group: &Group, holders: &[RunId]) -> Option<WaitingFor> {
    if holders.len() < group.limit as usize {
        return None;
    }
    let (runs, name) = (holders.len(), &group.name);
    let detail = format!("{runs} of {} runs of the concurrency group `{name}` are active", group.limit);
    Some(WaitingFor {
        on: holders.iter().map(ToString::to_string).collect(),
        ..reason("concurrency", detail)
    })
}

/// Explains which handler a run is waiting for after its last step has ended.
pub fn of_handlers(run: &Run, definition: &Definition, paused: Option<RunId>) -> Option<WaitingFor> {
    let handling = run.handling.as_ref().filter(|_| run.status != RunStatus::Paused)?;
    let current = handling.current?;
    if let Some(child) = paused {
        let detail = format!("its `{}` is paused: resume or terminate {child}", current.name());
        return Some(WaitingFor { on: vec![child.to_string()], ..reason("pause", detail) });
    }
    let at_work = handling.started.iter().filter(|(job, _)| *job == current);
    let word = match current {
        orc_domain::Job::Compensate(step) => format!("it undoes `{}`", step_id(run, Some(definition), step)),
        job => format!("its `{}` is at work", job.name()),
    };
    Some(WaitingFor { on: at_work.map(|(_, child)| child.to_string()).collect(), ..reason("handlers", word) })
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::render::runs::view::tests::{definition, run};
    use orc_domain::{OnConflict, OnTimeout, StepKind};
    use uuid::Uuid;

    fn check(kind: StepKind, work: Work, status: StepStatus, expected: (&str, &[&str], &str)) {
        let definition = definition(vec![kind]);
        let mut run = run(&definition);
        (run.steps[0].work, run.steps[0].status) = (Some(Box::new(work)), status);
        let waiting = of_work(&run, &definition, 0).expect("the step is waiting");
        let (reason, on, words) = expected;
        assert_eq!((waiting.reason.as_str(), waiting.on.join(" ")), (reason, on.join(" ")));
        assert!(waiting.detail.as_ref().is_some_and(|detail| detail.contains(words)), "{waiting:?}");
    }

    #[test]
    fn a_waiting_step_has_a_reason() {
        let waiting = StepStatus::Waiting;
        let signal = StepKind::Signal { name: "go".into() };
        check(signal, Work::Signal("go".into()), waiting, ("signal", &["go"], "signal `go`"));
        let approval = |approvers: &[&str]| StepKind::Approval {
            request: "{}".into(),
            templated: false,
            approvers: approvers.iter().map(|one| (*one).into()).collect(),
            on_timeout: OnTimeout::Reject,
        };
        let work = || Work::Approval("{}".into());
        check(approval(&[]), work(), waiting, ("approval", &[], "a person"));
        check(approval(&["ann", "bob"]), work(), waiting, ("approval", &["ann", "bob"], "one of ann, bob"));
        let progress = ForEachProgress { total: 10, next: 5, running: 3, ended: 2, failed: 1, bytes: 0 };
        let each = StepKind::ForEach {
            items: "[]".into(),
            block: 1,
            item: "item".into(),
            index: "index".into(),
            key: None,
            parallel_max: 3,
            fail_fast: false,
        };
        let words = "3 of 10 items are at work, 2 have ended, 1 of them unsuccessfully";
        check(each, Work::ForEach(progress), StepStatus::Running, ("children", &[], words));
    }

    #[test]
    fn a_queued_run_lists_the_active_runs_of_a_full_group() {
        let group = Group { name: "prod".into(), limit: 2, on_conflict: OnConflict::Queue };
        let runs = [RunId(Uuid::from_u128(1)), RunId(Uuid::from_u128(2))];
        assert_eq!(of_group(&group, &runs[..1]), None);
        let waiting = of_group(&group, &runs).expect("the group is full");
        assert_eq!(waiting.on, runs.map(|run| run.to_string()));
    }
}
