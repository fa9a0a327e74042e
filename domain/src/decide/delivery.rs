//! Decisions about deliveries. A pending delivery starts each workflow file at most once, however often the
//! leader changes.

use alloc::{boxed::Box, string::ToString, sync::Arc, vec, vec::Vec};

use crate::{
    Conclusion, CreateRun, Delivery, DeliveryCommand, DeliveryEvent, DeliveryResult, DeliverySource, Event,
    Failure, FileSchedule, GitEvent, GitOrigin, HeadChange, HostKind, Intake, IntakeCommand, Json, Limited,
    Occurrence, PendingDelivery, RefChange, Rejection, Repository, RepositoryRejection, RuleChange, Run,
    RunNumbers, RunStatus, State, Step, StepStatus, Text, USER_LABEL,
    command::description::shortened,
    decide::{Decided, job, lineage, run, signal, work_item, workflow},
};

pub(super) fn decide(state: &State, command: &DeliveryCommand, user: Option<&Text>) -> Decided {
    let (repo, repo_id, command) = match command {
        DeliveryCommand::Record { source, delivery } => return record(state, source, delivery),
        DeliveryCommand::CloseStatus { key, seq } => {
            return Ok(Vec::from_iter(close_status(state, key, *seq)));
        }
        DeliveryCommand::Intake { repo, repo_id, command } => (repo.clone(), *repo_id, command),
    };
    if state.repositories.get(&repo).is_none_or(|row| row.id != repo_id) {
        return Err(Rejection::Repository(RepositoryRejection::Unknown(repo)));
    }
    let empty = Intake::default();
    let intake = state.intakes.get(&repo).unwrap_or(&empty);
    let find = |id: &Text| intake.pending.iter().find(|pending| pending.delivery.id == *id);
    match command {
        IntakeCommand::Receive(pending) => receive(state, repo, intake, pending, user),
        IntakeCommand::Start { delivery, create, failure } => match find(delivery) {
            Some(pending) => start(state, repo, pending, create, failure.as_ref()),
            None => Ok(Vec::new()),
        },
        IntakeCommand::Finish { delivery, is_failed, reason, head } => {
            let Some(pending) = find(delivery) else { return Ok(Vec::new()) };
            let result = match (*is_failed, pending.started.is_empty()) {
                (true, _) => DeliveryResult::Failed,
                (false, true) => DeliveryResult::Ignored,
                (false, false) => DeliveryResult::Started,
            };
            let reason = reason.as_deref().map(shortened);
            Ok(finish(
                state,
                repo,
                Delivery { result, reason, ..pending.delivery.clone() },
                &pending.change,
                head,
            ))
        }
        IntakeCommand::AddBaseline { .. } if intake.has_baseline => Ok(Vec::new()),
        IntakeCommand::AddBaseline { heads, is_complete } => Ok(vec![event(DeliveryEvent::BaselineAdded {
            repo,
            heads: heads.clone(),
            is_complete: *is_complete,
        })]),
        IntakeCommand::SetSchedules { sha, schedules } => {
            let schedules = schedules.iter().map(|new| continued(intake, new)).collect();
            Ok(vec![event(DeliveryEvent::SchedulesSet { repo, sha: sha.clone(), schedules })])
        }
        IntakeCommand::Mark { git, mark } => {
            Ok(vec![event(DeliveryEvent::StatusMarked { git: git.clone(), mark: *mark })])
        }
        IntakeCommand::ReportLineage { run, lineage } => Ok(lineage::answered(state, run, *lineage)),
        IntakeCommand::LeaveQueue { run } => {
            let blocker = state.runs.get(run).filter(|run| state.blocks_queue(run, state.meta.now));
            Ok(Vec::from_iter(blocker.map(|run| event(DeliveryEvent::QueueLeft { repo, run: run.id }))))
        }
        IntakeCommand::EndStatusCheck => Ok(vec![event(DeliveryEvent::StatusCheckEnded { repo })]),
        IntakeCommand::WakeMerges { tasks } => Ok(job::wake_merges(state, tasks)),
        IntakeCommand::Work(command) => work_item::decide(state, &repo, command),
    }
}

/// Follows a restore.
pub(super) fn begin_status_checks(state: &State) -> Vec<Event> {
    let is_due = |row: &&Repository| {
        let has_baseline = state.intakes.get(&row.name).is_some_and(|intake| intake.has_baseline);
        (row.settings.host != HostKind::Git || has_baseline) && state.has(RuleChange::RestoresEndLostStatuses)
    };
    let rows = state.repositories.iter().map(|(_, row)| row).filter(is_due);
    rows.map(|row| event(DeliveryEvent::StatusCheckBegan { repo: row.name.clone() })).collect()
}

fn record(state: &State, source: &DeliverySource, delivery: &Delivery) -> Decided {
    match source {
        DeliverySource::Hook(name, _) => {
            workflow::known(state, name)?;
        }
        DeliverySource::Repository(name) if !state.repositories.contains(name) => {
            return Err(Rejection::Repository(RepositoryRejection::Unknown(name.clone())));
        }
        DeliverySource::Repository(_) if is_known(state, source, delivery) => return Ok(Vec::new()),
        DeliverySource::Repository(_) => {}
    }
    let delivery = Delivery {
        id: shortened(&delivery.id),
        received_at: state.meta.now,
        event: delivery.event.as_deref().map(shortened),
        reason: delivery.reason.as_deref().map(shortened),
        ..delivery.clone()
    };
    Ok(vec![event(DeliveryEvent::Handled { source: source.clone(), delivery, head: HeadChange::Keep })])
}

fn close_status(state: &State, key: &Text, seq: u64) -> Option<Event> {
    let status = state.statuses.get(key).filter(|status| status.seq == seq)?;
    let (repo, sha, path) = (status.repo.clone(), status.sha.clone(), status.path.clone());
    Some(event(DeliveryEvent::StatusClosed { key: key.clone(), repo, sha, path }))
}

/// A delivery that has failed may be sent again.
fn is_known(state: &State, source: &DeliverySource, delivery: &Delivery) -> bool {
    state.deliveries_of(source).any(|known| known.id == delivery.id && known.result != DeliveryResult::Failed)
}

fn receive(
    state: &State,
    repo: Text,
    intake: &Intake,
    pending: &PendingDelivery,
    user: Option<&Text>,
) -> Decided {
    if is_known(state, &DeliverySource::Repository(repo.clone()), &pending.delivery) {
        return Ok(Vec::new());
    }
    if let RefChange::Due { schedule, occurrence, .. } = &pending.change
        && !intake.due_schedules(state.meta.now).any(|due| due.key == *schedule && due.next == *occurrence)
    {
        return Ok(Vec::new());
    }
    if intake.pending.len() >= Intake::PENDING_MAX as usize {
        return Err(Rejection::LimitExceeded { what: Limited::Deliveries, limit: Intake::PENDING_MAX });
    }
    let mut pending = Box::new(PendingDelivery { user: user.cloned(), ..pending.clone() });
    pending.delivery.received_at = state.meta.now;
    Ok(vec![event(DeliveryEvent::Received { repo, pending })])
}

fn start(
    state: &State,
    repo: Text,
    pending: &PendingDelivery,
    create: &CreateRun,
    failure: Option<&Failure>,
) -> Decided {
    let Some(git) = create.origin.git.as_ref().filter(|git| git.repo == repo) else {
        return Err(Rejection::Invalid("a delivery starts only files of its repository".into()));
    };
    if pending.started.contains(&git.path) {
        return Ok(Vec::new());
    }
    let (run, mut create) = (create.id, create.clone());
    let takes_number = state.has(RuleChange::RunsHaveNumbers) && create.earlier.is_none();
    if let Some(intake) = state.intakes.get(&repo).filter(|_| takes_number) {
        let number = intake.run_numbers.next(&git.path);
        create.origin.git = Some(Arc::new(GitOrigin { run_number: Some(number), ..(**git).clone() }));
        create.labels.entry(RunNumbers::LABEL.into()).or_insert_with(|| number.to_string().into());
    }
    if failure.is_some() {
        let (status, ended_at) = (StepStatus::Failed, Some(state.meta.now));
        create.carried = vec![(0, Step { status, ended_at, error: failure.cloned(), ..Step::pending() })];
    }
    let mut events = run::create(state, &create)?;
    for event in &mut events {
        if let (Event::RunCreated(created), Some(user)) = (event, &pending.user) {
            created.labels.insert(USER_LABEL.into(), user.clone());
        }
    }
    if failure.is_some() {
        let (status, conclusion, failure) = (RunStatus::Failed, Conclusion::Failure, failure.cloned());
        events.push(Event::RunEnded {
            run,
            status,
            conclusion,
            outputs: Json::null(),
            failure,
            parent: None,
        });
    }
    let (delivery, path, sha) = (pending.delivery.id.clone(), git.path.clone(), git.sha.clone());
    events.push(event(DeliveryEvent::RunStarted { repo, delivery, path, sha, run }));
    Ok(events)
}

fn finish(
    state: &State,
    repo: Text,
    mut delivery: Delivery,
    change: &RefChange,
    head: &HeadChange,
) -> Vec<Event> {
    let mut events = Vec::new();
    match (head, delivery.reference.as_deref()) {
        (HeadChange::Set { sha, .. }, _) => delivery.sha = Some(sha.clone()),
        (HeadChange::Remove, Some(reference)) if reference.starts_with("refs/pull/") => {
            let is_of_it = |run: &Run, git: &GitOrigin| {
                git.repo == repo && *git.reference() == *reference && !may_have_merged(state, run, git)
            };
            events = cancel_runs(state, is_of_it, "the pull request was closed");
        }
        (HeadChange::Remove, Some(reference)) if state.has(RuleChange::DeletedRefsCancelRuns) => {
            let sha = state.head(&repo, reference).map(|head| &head.sha);
            // The work on an issue outlasts a renamed default branch.
            let is_of_it = |_: &Run, git: &GitOrigin| {
                let is_of_ref =
                    *git.reference() == *reference || git.is_of_merge_queue && sha == Some(&git.sha);
                git.repo == repo && is_of_ref && !matches!(git.event, GitEvent::Issue(_))
            };
            events = cancel_runs(state, is_of_it, "its branch or tag was deleted");
        }
        (HeadChange::Keep | HeadChange::Remove, _) => {}
    }
    if let Some(reference) = delivery.reference.as_deref().filter(|_| *head != HeadChange::Keep) {
        events.extend(lineage::ask_again(state, &repo, reference));
    }
    if let (HeadChange::Remove, RefChange::Issue(number)) = (head, change) {
        let team = state.repositories.get(&repo).and_then(|row| row.settings.issue(*number).team);
        let is_of_it = |_: &Run, git: &GitOrigin| {
            git.repo == repo && git.event == GitEvent::Issue(*number) && git.team == team
        };
        events = cancel_runs(state, is_of_it, "the issue was closed");
    }
    if let RefChange::Approved { run, .. } = change {
        // The run stays pending until now, so the commit never shows only green statuses before its tests.
        let ended = match head {
            HeadChange::Set { .. } if delivery.result != DeliveryResult::Failed => {
                signal::signal(state, *run, &GitOrigin::FILES_STARTED.into(), &Json::null())
            }
            HeadChange::Set { .. } | HeadChange::Keep => {
                run::cancel(state, *run, &delivery.reason.clone().unwrap_or_default())
            }
            HeadChange::Remove => Ok(Vec::new()),
        };
        events.extend(ended.unwrap_or_default());
    }
    events.push(event(DeliveryEvent::Handled {
        source: DeliverySource::Repository(repo),
        delivery,
        head: head.clone(),
    }));
    events
}

/// The run of a command can close its own pull request, and must then finish.
fn may_have_merged(state: &State, run: &Run, git: &GitOrigin) -> bool {
    git.event == GitEvent::Comment
        && state
            .definitions
            .get(&run.definition)
            .is_some_and(|definition| definition.all_steps().any(|step| step.facts().merges))
}

pub(super) fn cancel_runs(
    state: &State,
    is_selected: impl Fn(&Run, &GitOrigin) -> bool,
    reason: &str,
) -> Vec<Event> {
    let is_obsolete = |run: &Run| {
        run.parent.is_none()
            && run.origin.repository_file().is_some_and(|git| is_selected(run, git))
            && run.is_replaceable()
            && !run.is_uninterruptible
    };
    let obsolete = state.runs_with_commit().filter(|run| is_obsolete(run));
    obsolete.flat_map(|old| run::cancel(state, old.id, &reason.into()).unwrap_or_default()).collect()
}

pub(super) fn pause_schedule(state: &State, name: &str) -> Decided {
    let (repo, intake, FileSchedule { key, .. }) = state.file_schedule(name)?;
    if intake.paused_schedules.contains(key) {
        return Ok(Vec::new());
    }
    let mut events = vec![event(DeliveryEvent::SchedulePaused { repo: repo.clone(), schedule: key.clone() })];
    let occurrence = intake.pending.iter().find(|pending| pending.change.schedule() == Some(key));
    if let Some(pending) = occurrence.filter(|pending| pending.started.is_empty()) {
        let (result, reason) = (DeliveryResult::Ignored, Some("the schedule was paused".into()));
        let delivery = Delivery { result, reason, ..pending.delivery.clone() };
        events.extend(finish(state, repo, delivery, &pending.change, &HeadChange::Keep));
    }
    Ok(events)
}

pub(super) fn resume_schedule(
    state: &State,
    name: &str,
    cron: &Text,
    timezone: &Text,
    next: Occurrence,
) -> Decided {
    let (repo, intake, schedule) = state.file_schedule(name)?;
    if !intake.paused_schedules.contains(&schedule.key) {
        return Ok(Vec::new());
    }
    if schedule.cron != *cron || schedule.timezone != *timezone {
        return Err(RepositoryRejection::Changed(repo).into());
    }
    Ok(vec![event(DeliveryEvent::ScheduleResumed { repo, schedule: schedule.key.clone(), next })])
}

/// A schedule keeps its next occurrence unless its times have changed.
fn continued(intake: &Intake, new: &FileSchedule) -> FileSchedule {
    let Some(old) = intake.schedule(&new.key) else { return new.clone() };
    let next = if old.cron == new.cron && old.timezone == new.timezone { old.next } else { new.next };
    FileSchedule { next, last_run: old.last_run, ..new.clone() }
}

fn event(event: DeliveryEvent) -> Event {
    Event::Delivery(Box::new(event))
}
