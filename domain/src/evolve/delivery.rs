//! Applies events about deliveries to the state.

use alloc::{string::ToString, vec::Vec};

use crate::{
    Checks, Delivery, DeliveryEvent, DeliveryLog, DeliverySource, DeliveryVia, Head, HeadChange, Intake,
    PendingDelivery, RefChange, RuleChange, Run, RunId, State, Text, WorkflowName,
};

pub(super) fn changed(state: &mut State, event: &DeliveryEvent) {
    match event {
        DeliveryEvent::Received { repo, pending } => change_intake(state, repo, |intake| {
            if let RefChange::Due { schedule, next, .. } = &pending.change
                && let Some(due) = intake.schedules.iter_mut().find(|known| known.key == *schedule)
            {
                due.next = *next;
            }
            intake.pending.push((**pending).clone());
        }),
        DeliveryEvent::RunStarted { repo, delivery, path, sha, run } => {
            let has_number = state.has(RuleChange::RunsHaveNumbers)
                && state.runs.get(run).is_none_or(|run| run.earlier.is_none());
            change_intake(state, repo, |intake| {
                if has_number {
                    intake.run_numbers.take(path);
                }
                let Some(pending) = intake.pending.iter_mut().find(|known| known.delivery.id == *delivery)
                else {
                    return;
                };
                pending.started.push(path.clone());
                pending.delivery.runs.push(*run);
                pending.delivery.sha = Some(sha.clone());
                let key = pending.change.schedule();
                if let Some(schedule) = intake.schedules.iter_mut().find(|known| Some(&known.key) == key) {
                    schedule.last_run = Some(*run);
                }
            })
        }
        DeliveryEvent::StatusClosed { key, .. } => super::commit_status::reported(state, key),
        DeliveryEvent::StatusMarked { git, mark } => {
            super::commit_status::marked(state, git, *mark);
            super::check::marked(state, git, *mark);
        }
        DeliveryEvent::LineageAwaited { run, .. } => state.change_run(*run, |run| run.awaits_lineage = true),
        DeliveryEvent::LineageRenewed { run, withdrawal, .. } => renewed(state, *run, withdrawal.as_ref()),
        DeliveryEvent::WorkChanged { key, change } => super::work_item::changed(state, key, change),
        DeliveryEvent::QueueLeft { run, .. } => state.change_run(*run, Run::leave_group),
        DeliveryEvent::StatusCheckBegan { repo } => restored(state, repo),
        DeliveryEvent::StatusCheckEnded { repo } => {
            change_intake(state, repo, |intake| intake.may_have_lost_runs = false)
        }
        DeliveryEvent::Handled { source, delivery, head } => handled(state, source, delivery, head),
        DeliveryEvent::BaselineAdded { repo, heads, is_complete } => {
            change_intake(state, repo, |intake| intake.has_baseline = *is_complete);
            heads.iter().for_each(|(reference, head)| set_head(state, repo, reference, Some(head.clone())));
        }
        DeliveryEvent::SchedulesSet { repo, sha, schedules } => change_intake(state, repo, |intake| {
            // A renamed default branch has no commit for a moment.
            if sha.is_some() {
                let paused = intake.paused_schedules.iter();
                let kept = paused.filter_map(|key| key.successor(&intake.schedules, schedules)).collect();
                intake.paused_schedules = kept;
            }
            intake.schedules.clone_from(schedules);
            intake.schedules_sha.clone_from(sha);
        }),
        DeliveryEvent::SchedulePaused { repo, schedule } => change_intake(state, repo, |intake| {
            intake.paused_schedules.insert(schedule.clone());
        }),
        DeliveryEvent::ScheduleResumed { repo, schedule, next } => change_intake(state, repo, |intake| {
            intake.paused_schedules.remove(schedule);
            if let Some(resumed) = intake.schedules.iter_mut().find(|known| known.key == *schedule) {
                resumed.next = *next;
            }
        }),
    }
}

fn renewed(state: &mut State, run: crate::RunId, withdrawal: Option<&crate::Failure>) {
    state.change_run(run, |run| run.awaits_lineage = false);
    if withdrawal.is_some() {
        state.change_run(run, |run| run.error = withdrawal.cloned());
        super::environment::withdrawn(state, run);
    }
}

fn restored(state: &mut State, repo: &Text) {
    let (has_numbers, now) = (state.has(RuleChange::RunsHaveNumbers), state.meta.now);
    change_intake(state, repo, |intake| {
        intake.may_have_lost_runs = true;
        if has_numbers {
            intake.run_numbers.skip_lost(now);
        }
    });
}

/// An approval run starts once it is approved, and then asks the leader for the runs of its commit.
pub(super) fn run_started(state: &mut State, run: RunId) {
    let git = state.runs.get(&run).and_then(|row| row.origin.git.clone()).filter(|git| git.is_approval_run);
    let Some(git) = git.filter(|git| state.repositories.get(&git.repo).is_some_and(|row| git.is_of(row)))
    else {
        return;
    };
    let delivery = Delivery {
        id: run.to_string().into(),
        received_at: state.meta.now,
        via: DeliveryVia::Manual,
        event: Some(git.event.name().into()),
        reference: Some(git.reference()),
        sha: Some(git.sha.clone()),
        ..Delivery::default()
    };
    let pending = PendingDelivery::new(delivery, RefChange::Approved { run, base: git.base.clone() });
    change_intake(state, &git.repo, |intake| intake.pending.push(pending));
}

pub(super) fn change_intake(state: &mut State, repo: &Text, change: impl FnOnce(&mut Intake)) {
    if !state.intakes.contains(repo) {
        state.intakes.insert(repo.clone(), Intake::default());
    }
    state.intakes.update(repo, change);
}

fn handled(state: &mut State, source: &DeliverySource, delivery: &Delivery, head: &HeadChange) {
    if let (DeliverySource::Repository(repo), Some(reference)) = (source, &delivery.reference) {
        let checks = match head {
            HeadChange::Set { sha, .. } => super::check::of_new_head(state, repo, delivery, sha),
            HeadChange::Keep | HeadChange::Remove => Checks::default(),
        };
        change_intake(state, repo, |intake| {
            intake.pending.retain(|pending| pending.delivery.id != delivery.id);
            intake.pending.shrink_to_fit();
        });
        match head {
            HeadChange::Keep => {}
            HeadChange::Set { sha, base } => {
                if reference.starts_with("refs/tags/")
                    && state.head(repo, reference).is_some_and(|old| old.sha != *sha)
                {
                    super::commit_status::ref_removed(state, repo, reference);
                }
                let head = Head { sha: sha.clone(), is_handled: true, base: base.clone(), checks };
                set_head(state, repo, reference, Some(head));
            }
            HeadChange::Remove => {
                super::commit_status::ref_removed(state, repo, reference);
                set_head(state, repo, reference, None);
            }
        }
    }
    let key = source.key();
    if !state.deliveries.contains(&key) {
        state.deliveries.insert(key.clone(), DeliveryLog::default());
    }
    state.deliveries.update(&key, |log| {
        if log.0.len() >= DeliveryLog::LENGTH_MAX {
            log.0.remove(0);
        }
        log.0.push(delivery.clone());
    });
}

/// `None` removes the head.
fn set_head(state: &mut State, repo: &Text, reference: &Text, head: Option<Head>) {
    let (is_known, has_rows) = (state.head(repo, reference).is_some(), state.has(RuleChange::HeadsHaveRows));
    let rows = state.intakes.update(repo, |intake| {
        let count = intake.heads.len() + intake.head_count;
        if !is_known && count >= Intake::HEADS_MAX {
            return Vec::new();
        }
        if !has_rows {
            intake.heads.remove(reference);
            intake.heads.extend(head.map(|head| (reference.clone(), head)));
            return Vec::new();
        }
        intake.head_count = count + usize::from(head.is_some()) - usize::from(is_known);
        let unmoved = core::mem::take(&mut intake.heads).into_iter().map(|(name, head)| (name, Some(head)));
        unmoved.chain([(reference.clone(), head)]).collect()
    });
    for (name, head) in rows.unwrap_or_default() {
        match head {
            Some(head) => state.heads.insert(Head::key(repo, &name), head),
            None => state.heads.remove(&Head::key(repo, &name)),
        }
    }
}

pub(super) fn repository_removed(state: &mut State, name: &Text) {
    state.intakes.remove(name);
    let keys: Vec<Text> = state.heads_of(name, "").map(|(reference, _)| Head::key(name, reference)).collect();
    keys.iter().for_each(|key| state.heads.remove(key));
    state.deliveries.remove(&DeliverySource::Repository(name.clone()).key());
}

pub(super) fn workflow_deleted(state: &mut State, name: &WorkflowName) {
    let prefix = DeliverySource::Hook(name.clone(), Text::default()).key();
    let keys = state.deliveries.range(prefix.clone()..).map(|(key, _)| key.clone());
    let keys: Vec<Text> = keys.take_while(|key| key.starts_with(&*prefix)).collect();
    keys.iter().for_each(|key| state.deliveries.remove(key));
}
