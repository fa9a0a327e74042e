//! Applies events about deliveries to the state.

use alloc::{string::ToString, vec::Vec};

use crate::{
    Delivery, DeliveryEvent, DeliveryLog, DeliverySource, DeliveryVia, Head, HeadChange, Intake,
    PendingDelivery, RefChange, RunId, State, Text, WorkflowName,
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
            change_intake(state, repo, |intake| {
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
        DeliveryEvent::Handled { source, delivery, head } => handled(state, source, delivery, head),
        DeliveryEvent::BaselineAdded { repo, heads, is_complete } => change_intake(state, repo, |intake| {
            heads.iter().for_each(|(reference, head)| set_head(intake, reference, head.clone()));
            intake.has_baseline = *is_complete;
        }),
        DeliveryEvent::SchedulesSet { repo, sha, schedules } => change_intake(state, repo, |intake| {
            intake.schedules.clone_from(schedules);
            intake.schedules_sha.clone_from(sha);
        }),
    }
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

fn change_intake(state: &mut State, repo: &Text, change: impl FnOnce(&mut Intake)) {
    if !state.intakes.contains(repo) {
        state.intakes.insert(repo.clone(), Intake::default());
    }
    state.intakes.update(repo, change);
}

fn handled(state: &mut State, source: &DeliverySource, delivery: &Delivery, head: &HeadChange) {
    if let (DeliverySource::Repository(repo), Some(reference)) = (source, &delivery.reference) {
        change_intake(state, repo, |intake| {
            intake.pending.retain(|pending| pending.delivery.id != delivery.id);
            intake.pending.shrink_to_fit();
            match head {
                HeadChange::Keep => {}
                HeadChange::Set { sha, base } => set_head(
                    intake,
                    reference,
                    Head { sha: sha.clone(), is_handled: true, base: base.clone() },
                ),
                HeadChange::Remove => drop(intake.heads.remove(reference)),
            }
        });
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

fn set_head(intake: &mut Intake, reference: &Text, head: Head) {
    if intake.heads.len() < Intake::HEADS_MAX || intake.heads.contains_key(reference) {
        intake.heads.insert(reference.clone(), head);
    }
}

pub(super) fn repository_removed(state: &mut State, name: &Text) {
    state.intakes.remove(name);
    state.deliveries.remove(&DeliverySource::Repository(name.clone()).key());
}

pub(super) fn workflow_deleted(state: &mut State, name: &WorkflowName) {
    let prefix = DeliverySource::Hook(name.clone(), Text::default()).key();
    let keys = state.deliveries.range(prefix.clone()..).map(|(key, _)| key.clone());
    let keys: Vec<Text> = keys.take_while(|key| key.starts_with(&*prefix)).collect();
    keys.iter().for_each(|key| state.deliveries.remove(key));
}
