//! Decides how the run of a repository's file starts: which runs it cancels or waits for, and whether it needs an
//! approval.

use alloc::{format, sync::Arc, vec::Vec};
use core::time::Duration;

use crate::{
    Age, CreateRun, DeploymentOrder, Event, GitEvent, GitOrigin, Group, Labels, Limited, OnConflict,
    Rejection, RuleChange, Run, State, StepIx, TaskId, TaskStatus, Text, Timestamp, Trust,
    decide::{Decided, delivery, hold, run},
};

/// How many runs of a repository's forks may wait for an approval. Any reader can open pull requests.
const HELD_MAX: u32 = 500;

/// A worker that restarts is back within this time.
const WORKER_GRACE: Duration = Duration::from_secs(10);

/// Gives a new top-level run its default group. The caller records the returned events after creating the run.
pub(super) fn prepare(state: &State, create: &mut CreateRun) -> Decided {
    note_submodule_grant(state, create);
    let Some(git) = create.origin.repository_file() else { return Ok(Vec::new()) };
    let Some(definition) = state.definitions.get(&create.definition).or(create.body.as_deref()) else {
        return Ok(Vec::new());
    };
    let is_reused =
        |place: StepIx| create.carried.iter().any(|(at, step)| *at == place && step.status.is_terminal());
    let first = (0..).take(definition.steps.len()).find(|place| !is_reused(*place));
    let mut events = replace_held(state, create, git);
    match first {
        Some(step) if git.needs_approval => {
            if held_forks(state, git).count() - events.len() >= HELD_MAX as usize {
                return Err(Rejection::LimitExceeded { what: Limited::UnapprovedRuns, limit: HELD_MAX });
            }
            events.push(Event::ApprovalAwaited {
                run: create.id,
                step,
                request: hold::request_of_commit(git),
            });
        }
        None if git.needs_approval && !definition.blocks.is_empty() => {
            return Err(Rejection::Invalid("the cleanup of an unapproved commit cannot run".into()));
        }
        Some(_) | None => {}
    }
    if git.is_approval_run {
        events.extend(replace_approved(state, create, git));
    }
    if definition.concurrency.is_none() {
        // A run without work, such as that of an invalid file, replaces older runs but never queues.
        let group = group_of(state, git);
        // A forced run does not queue either, because the run before it may be waiting for the host.
        let joins = first.is_some() && git.order != DeploymentOrder::Forced
            || group.on_conflict == OnConflict::CancelRunning;
        create.group = (joins && git.event != GitEvent::Schedule).then_some(group);
    }
    Ok(events)
}

/// The run keeps the mark after the grant is withdrawn, because its folders and artifacts keep the files.
fn note_submodule_grant(state: &State, create: &mut CreateRun) {
    if let Some(git) = create.origin.git.as_mut().filter(|git| git.has_submodules && !git.is_fork())
        && state.repositories.get(&git.repo).is_some_and(|row| !row.settings.grants.submodules.is_empty())
    {
        Arc::make_mut(git).has_granted_submodules = true;
    }
}

fn group_of(state: &State, git: &GitOrigin) -> Group {
    let queues = git.trust == Trust::Trusted || git.tag.is_some();
    let (name, queues) = match git.event {
        GitEvent::Issue(number) => (format!("issue-{number}").into(), true),
        // The repair of an older commit can no longer be merged.
        GitEvent::Failure => ("failure".into(), false),
        GitEvent::Review => ("review".into(), false),
        // No command replaces another, and one for an older commit delays none for a newer one.
        GitEvent::Comment => (format!("comment {}", git.sha).into(), true),
        // These runs must not cancel the one whose status the head of the ref needs.
        GitEvent::Manual if state.has(RuleChange::StatusesStandForPushes) => {
            (format!("manual {}", git.reference()).into(), queues)
        }
        GitEvent::PullRequest if git.is_of_merge_queue => {
            (format!("queue {}", git.reference()).into(), false)
        }
        GitEvent::Push | GitEvent::PullRequest | GitEvent::Schedule | GitEvent::Manual => {
            (git.reference(), queues)
        }
    };
    let on_conflict = if queues { OnConflict::Queue } else { OnConflict::CancelRunning };
    Group { name, limit: 1, on_conflict }
}

impl State {
    /// Whether the next commit of a ref waits for the end of this top-level run, although its file sets no group.
    pub(crate) fn holds_default_queue(&self, run: &Run) -> bool {
        run.group
            .as_ref()
            .is_some_and(|group| group.on_conflict == OnConflict::Queue || run.is_uninterruptible)
            && self.definitions.get(&run.definition).is_some_and(|own| own.concurrency.is_none())
    }

    /// Whether a later commit waits behind a run with a task that no connected worker can take.
    pub fn blocks_queue(&self, run: &Run, now: Timestamp) -> bool {
        self.has(RuleChange::BlockedRunsLeaveQueues)
            && run.parent.is_none()
            && run.status.is_under_way()
            && run.origin.repository_file().is_some_and(|git| git.event.judges_commit())
            && self.holds_default_queue(run)
            && run.group_key(self.rules()).is_some_and(|key| !self.indexes.admission.group(&key).1.is_empty())
            && lacks_worker(self, run, now)
    }
}

/// Without any worker for the action, the next commit could not run either.
fn lacks_worker(state: &State, run: &Run, now: Timestamp) -> bool {
    let mut tasks =
        (0..).take(run.steps.len()).filter_map(|place| state.tasks.get(&TaskId::Step(run.id, place)));
    let mut children = state.indexes.children(&run.id).filter_map(|child| state.runs.get(&child));
    tasks.any(|task| {
        task.status == TaskStatus::Queued
            && task.queued_at + WORKER_GRACE <= now
            && !state.workers_for(&task.action, &task.labels).any(|worker| worker.accepts(task))
            && state.workers_for(&task.action, &Labels::new()).next().is_some()
    }) || children.any(|child| lacks_worker(state, child, now))
}

/// Cancels the unapproved runs of a pull request's earlier commits, whatever their files and groups are.
fn replace_held(state: &State, create: &CreateRun, git: &GitOrigin) -> Vec<Event> {
    if !git.is_fork() {
        return Vec::new();
    }
    let (age, reason) = (age_of(state, create), newer_commit(create));
    held_forks(state, git)
        .filter(|(held, of)| of.pr == git.pr && of.sha != git.sha && held.age() < age)
        .flat_map(|(held, _)| run::cancel(state, held.id, &reason).unwrap_or_default())
        .collect()
}

/// Cancels the runs of a pull request that the files of its new commit would replace if they were read already.
fn replace_approved(state: &State, create: &CreateRun, git: &GitOrigin) -> Vec<Event> {
    let is_replaced = |run: &Run, of: &GitOrigin| {
        (of.repo_id, of.pr) == (git.repo_id, git.pr)
            && !of.needs_approval
            && !of.is_approval_run
            && run.age() < age_of(state, create)
            && run.group.as_ref().is_some_and(|group| group.on_conflict == OnConflict::CancelRunning)
    };
    delivery::cancel_runs(state, is_replaced, &newer_commit(create))
}

fn age_of(state: &State, create: &CreateRun) -> Age {
    create.age.unwrap_or_else(|| state.new_age())
}

fn newer_commit(create: &CreateRun) -> Text {
    format!("its pull request has a newer commit, with the run {}", create.id).into()
}

fn held_forks<'a>(state: &'a State, git: &GitOrigin) -> impl Iterator<Item = (&'a Run, &'a GitOrigin)> {
    state.held_runs(git.repo_id).filter(|(held, _)| held.parent.is_none())
}
