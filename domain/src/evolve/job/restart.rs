//! Takes a job with seals back to one of them: after the loss of its folder, or for a new run.

use alloc::{boxed::Box, vec::Vec};
use core::mem::take;

use super::{interrupt, move_deadlines_around};
use crate::{
    CreateRun, FilesAt, Restart, Reuse, RunId, Seals, State, Step, StepCache, StepIx, StepStatus, Text,
    WorkspaceKey,
    evolve::{checkpoint, idle::wake_with_ancestors, run::step_defs},
    model::{flow::join_of, seal::Fate},
};

pub(super) fn restarted(state: &mut State, key: &WorkspaceKey, restart: &Restart) {
    let items = state.workspaces.get(key).and_then(|row| row.seals()).map(|seals| seals.item_runs.clone());
    for steps in restart.steps.chunk_by(|left, right| left.0 == right.0) {
        let places = Vec::from_iter(steps.iter().map(|(_, place)| *place));
        take_back(state, steps[0].0, &places, items.as_deref().unwrap_or_default());
    }
    if restart.reopens_run {
        state.change_run(key.run, |run| {
            let handlers = run.handling.take().into_iter().flat_map(|handling| handling.started);
            run.steps[0].abandoned.extend(handlers.map(|(_, child)| child));
            (run.finishing, run.outputs) = (false, None);
        });
    }
    state.change_seals(key, |seals| {
        let sealed = seals.link_count.checked_sub(1).map_or(FilesAt::Folder, FilesAt::Link);
        seals.losses.extend(restart.losses.clone());
        for (path, _) in seals.work.iter().filter(|(_, work)| work.is_done && work.last == FilesAt::Folder) {
            seals.losses.entry(path.clone()).or_default().has_passed = true;
        }
        seals.work.retain(|_, work| work.first != FilesAt::Folder);
        seals
            .work
            .values_mut()
            .filter(|work| work.last == FilesAt::Folder)
            .for_each(|work| work.last = sealed);
        seals.item_runs.retain(|(run, place, _)| !restart.steps.contains(&(*run, *place)));
        seals.restart_count += u32::from(!restart.steps.is_empty());
    });
    leave_folder(state, key);
}

/// Sets ended steps back to `pending`. Their time does not count towards the time limits around them.
fn take_back(state: &mut State, id: RunId, places: &[StepIx], items: &[(RunId, StepIx, RunId)]) {
    let (Some(run), now) = (state.runs.share(&id), state.meta.now) else { return };
    let began = places.iter().filter_map(|place| run.steps[usize::from(*place)].started_at).min();
    let steps = step_defs(state, &run);
    let is_gated = (0..).zip(steps.iter().zip(&run.steps)).any(|(place, (def, step))| {
        !places.contains(&place) && def.has_gated(step) && join_of(steps, place).is_none()
    });
    state.change_run(id, |run| {
        for &place in places {
            let mut old = core::mem::replace(&mut run.steps[usize::from(place)], Step::pending());
            let step = &mut run.steps[usize::from(place)];
            (step.journal, step.continued) = (old.journal.take(), take(&mut old.continued));
            let rounds = old.block_progress().into_iter().flat_map(|block| block.children(place));
            let items = items.iter().filter(|item| (item.0, item.1) == (id, place)).map(|item| item.2);
            step.abandoned =
                old.abandoned.iter().copied().chain(rounds.map(|(child, _)| child)).chain(items).collect();
            if old.work.is_none() {
                (step.attempts, step.history) = (old.attempts, old.history);
            }
            step.cache = matches!(old.cache.as_deref(), Some(StepCache::Anew(_)))
                .then(|| Box::new(StepCache::Anew(None)));
            run.open_steps += u32::from(old.status != StepStatus::Pending && old.status.is_terminal());
            run.kept.retain(|kept| kept.step != place);
            run.flow.iter_mut().for_each(|flow| _ = flow.partial_items.remove(&place));
        }
        run.gated = is_gated;
    });
    move_deadlines_around(state, id, now.since(began.unwrap_or(now)), core::time::Duration::ZERO);
    wake_with_ancestors(state, id);
}

/// The job goes on without its unsealed work, but only with its handlers. Their own steps may still start again.
pub(super) fn lost(state: &mut State, key: &WorkspaceKey, loss: &Text) {
    let Some(seals) = state.workspaces.get(key).and_then(|row| row.seals()) else { return };
    let is_cleanup = |run: &RunId| state.runs.get(run).is_some_and(|run| state.is_in_handler(run));
    let kept = Vec::from_iter(seals.unsealed.iter().copied().filter(|(run, _)| is_cleanup(run)));
    let is_final = seals.loss.is_some() && kept.len() == seals.unsealed.len() && !seals.is_fixed;
    let link_count = state.workspaces.get(key).map_or(0, |row| state.link_count(row, seals));
    cut(state, key, link_count);
    state.change_seals(key, |seals| {
        forget_folder(seals);
        (seals.unsealed, seals.is_fixed, seals.is_mixed) = (kept.into_iter().collect(), false, false);
        seals.loss.get_or_insert_with(|| loss.clone());
    });
    if !state.runs.contains(&key.run) {
        leave_folder(state, key);
    } else if is_final {
        state.change_workspace(key, |row| row.is_lost = true);
        state.change_job(key, |job| job.is_interrupted = false);
    }
    state.indexes.scheduler.jobs.unsettled.insert(key.clone());
}

pub(super) fn seal_lost(state: &mut State, key: &WorkspaceKey, cause: &Text, is_final: bool) {
    if is_final {
        cut(state, key, 0);
    }
    state.change_seals(key, |seals| {
        seals.is_fixed |=
            !is_final || seals.work.values().any(|work| work.is_done && work.last == FilesAt::Gone);
        (seals.is_unusable, seals.failure) = (!is_final, Some(cause.clone()));
    });
}

pub(super) fn folder_expired(state: &mut State, key: &WorkspaceKey) {
    state.change_seals(key, forget_folder);
    leave_folder(state, key);
}

/// Chooses the state from which a new run continues a job. A block that continues may have to go back further.
pub(crate) fn resumed(state: &mut State, key: &WorkspaceKey, create: &CreateRun) {
    let (Some(row), Some(run)) = (state.workspaces.get(key), state.runs.get(&create.id)) else { return };
    let (Some(seals), is_block) = (row.seals(), key.run != create.id) else { return };
    let path = state.path_of_run(run);
    if is_block && !seals.work.iter().any(|(inner, work)| work.is_inherited && inner.starts_with(&path)) {
        return;
    }
    let reuse = Reuse::new(path, is_block, step_defs(state, run), &create.carried, &create.kept);
    let found = state.resumption(row, seals, &reuse);
    let keeps_folder = found.keeps_folder || (is_block && row.disk.is_none());
    cut(state, key, found.link_count);
    state.change_seals(key, |seals| {
        let mut is_incomplete = false;
        for (path, mut work) in take(&mut seals.work) {
            let fate = reuse.fate_of(&path, &work);
            if found.missing.contains(&path) {
                is_incomplete |= fate != Fate::Undecided;
                work.lose_after(found.link_count);
            } else if found.keeps_folder && work.last == FilesAt::Gone {
                (work.first, work.last) = (work.first.min(FilesAt::Folder), FilesAt::Folder);
            }
            work.is_inherited = fate == Fate::Undecided;
            seals.work.extend((fate != Fate::Dropped).then_some((path, work)));
        }
        if !is_block {
            let is_fixed = seals.work.values().any(|work| work.last == FilesAt::Folder);
            let Seals { link_count, work, carrier, paths, root, .. } = take(seals);
            *seals = Seals { link_count, work, carrier, paths, root, is_fixed, ..Seals::default() };
            (seals.is_due, seals.tries_left) = (is_fixed, u8::from(is_fixed));
        }
        if is_incomplete {
            seals.loss =
                Some(seals.describe_loss("no seal has them without those of the steps that run again"));
        }
    });
    match (keeps_folder, is_block) {
        (true, _) => {}
        (false, true) => interrupt(state, key, "the run was retried"),
        (false, false) => {
            state.change_workspace(key, |row| row.is_lost = false);
            let cause = (found.link_count > 0).then(|| "the run was retried".into());
            state.change_job(key, |job| job.cause = cause);
            leave_folder(state, key);
        }
    }
}

/// Keeps the first `link_count` links.
fn cut(state: &mut State, key: &WorkspaceKey, link_count: u8) {
    if state
        .workspaces
        .get(key)
        .and_then(|row| row.seals())
        .is_none_or(|seals| seals.link_count <= link_count)
    {
        return;
    }
    checkpoint::release_links(state, key, link_count);
    state.change_seals(key, |seals| {
        seals.link_count = link_count;
        let is_cut = |at: FilesAt| (FilesAt::Link(link_count)..FilesAt::Folder).contains(&at);
        seals.work.values_mut().filter(|work| is_cut(work.last)).for_each(|work| work.lose_after(link_count));
        seals
            .work
            .values_mut()
            .filter(|work| is_cut(work.first))
            .for_each(|work| work.first = FilesAt::Folder);
    });
}

fn forget_folder(seals: &mut Seals) {
    let link_count = seals.link_count;
    seals
        .work
        .values_mut()
        .filter(|work| work.last == FilesAt::Folder)
        .for_each(|work| work.lose_after(link_count));
}

/// Lets any worker take the job, in a new folder.
fn leave_folder(state: &mut State, key: &WorkspaceKey) {
    state.change_job(key, |job| (job.is_interrupted, job.reserved_on) = (false, None));
    state.change_seals(key, |seals| (seals.unsealed, seals.is_fixed, seals.is_due) = Default::default());
    super::move_to_new_folder(state, key);
    state.indexes.scheduler.jobs.unsettled.insert(key.clone());
}

impl crate::StepWork {
    /// Only the first `link_count` links are left of the job.
    pub(super) fn lose_after(&mut self, link_count: u8) {
        self.last = FilesAt::Gone;
        if self.first >= FilesAt::Link(link_count) {
            self.first = FilesAt::Gone;
        }
    }
}
