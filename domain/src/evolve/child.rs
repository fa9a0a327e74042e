//! Applies events about children, items and handlers to the state.

use alloc::{boxed::Box, collections::BTreeMap, format, sync::Arc, vec::Vec};

use crate::{
    evolve::flow::{change_block, finally_failed},
    model::{
        child::{
            CHUNK_ITEMS, ForEachItem, ForEachItems, ForEachProgress, Handling, Item, Job, Parent,
            ReusedItems, Role, chunk_of, place_in_chunk,
        },
        ids::{RunId, StepIx, Text},
        run::Conclusion,
        step::{StepOutcome, Work},
    },
    rules::Rules,
    state::State,
};

/// Registers a new child with its parent.
pub(super) fn created(state: &mut State, child: RunId, parent: &Parent) {
    match parent.role {
        Role::Item { step, index } => {
            change_item(state, parent.run, step, index, |item| item.run = Some(child));
            change_progress(state, parent.run, step, |progress| {
                progress.next = index + 1;
                progress.running += 1;
            });
        }
        Role::Step(step) => state.set_work(parent.run, step, Work::Child(child)),
        Role::Call { .. } => {} // the journal lists it
        Role::Handler(job) => handler_started(state, parent.run, job, child),
        Role::Round { step, .. } if state.runs.get(&child).is_some_and(|child| child.undoes()) => {
            change_block(state, parent.run, step, |block| block.to_undo = Vec::new());
            handler_started(state, parent.run, Job::Compensate(step), child);
        }
        Role::Round { step, index } => change_block(state, parent.run, step, |block| {
            (block.current, block.started, block.next_at) = (Some(child), index + 1, None);
        }),
    }
}

fn handler_started(state: &mut State, id: RunId, job: Job, child: RunId) {
    state.change_run(id, |run| {
        let Some(handling) = &mut run.handling else { return };
        if let Some(place) = handling.waiting.iter().position(|waiting| *waiting == job) {
            handling.waiting.remove(place);
        }
        handling.current = Some(job);
        handling.started.push((job, child));
    });
}

/// Stores the items of a `foreach` and reuses matching results from an earlier run. Items are matched by key.
/// Items without a key are matched by value and position.
pub(super) fn foreach_started(state: &mut State, id: RunId, place: StepIx, items: &Arc<[Item]>) {
    let Some(run) = state.runs.get(&id) else { return };
    let kept = run.kept.iter().find(|kept| kept.step == place).map_or(&[][..], |kept| &kept.items);
    let mut all: Vec<ForEachItem> = items.iter().cloned().map(ForEachItem::new).collect();
    let by_key: BTreeMap<&Text, usize> =
        items.iter().enumerate().filter_map(|(place, item)| Some((item.key.as_ref()?, place))).collect();
    let position_of = |index: u32, was: &Item| match &was.key {
        Some(key) => by_key.get(key).copied(),
        None => Some(index as usize).filter(|place| items.get(*place) == Some(was)),
    };
    let (mut ended, mut bytes) = (0, 0);
    for (index, was, output) in kept {
        if let Some(item) = position_of(*index, was).and_then(|place| all.get_mut(place)) {
            ended += u32::from(item.outcome.is_none());
            bytes += output.as_str().len() as u64;
            item.outcome = Some(StepOutcome::Completed(output.clone()));
        }
    }
    let (mut moves, mut unused) = (BTreeMap::new(), Vec::new());
    for (index, was) in &run.steps[usize::from(place)].continued {
        let position = position_of(*index, &was.given);
        match position {
            Some(position) => all[position].carried.clone_from(&was.carried),
            None => unused.extend(was.journals().into_iter().flat_map(|journal| journal.spans.clone())),
        }
        moves.insert(*index, position.and_then(|position| u32::try_from(position).ok()));
    }
    if !moves.is_empty() {
        state.change_step(id, place, |step| step.continued = Vec::new());
        unused.iter().for_each(|span| super::journal::release(state, id, span));
        super::mailbox::move_items(state, id, place, &moves);
    }
    let total = u32::try_from(all.len()).expect("a foreach has at most 10,000 items");
    for (number, chunk) in (0..).zip(all.chunks(CHUNK_ITEMS as usize)) {
        let key = chunk_of(id, place, number * CHUNK_ITEMS);
        state.foreach_items.insert(key, ForEachItems { items: chunk.to_vec() });
    }
    let progress = ForEachProgress { total, next: 0, running: 0, ended, failed: 0, bytes };
    state.set_work(id, place, Work::ForEach(progress));
    state.change_run(id, |run| run.kept.retain(|kept: &ReusedItems| kept.step != place));
}

pub(super) fn item_ended(state: &mut State, run: RunId, step: StepIx, index: u32, outcome: &StepOutcome) {
    change_item(state, run, step, index, |item| item.outcome = Some(outcome.clone()));
    change_progress(state, run, step, |progress| {
        progress.running -= 1;
        progress.ended += 1;
        match outcome {
            StepOutcome::Completed(output) => progress.bytes += output.as_str().len() as u64,
            _ => progress.failed += 1,
        }
    });
}

/// Moves the items of an ended step to the archive.
pub(super) fn foreach_ended(state: &mut State, run: RunId, step: StepIx, progress: ForEachProgress) {
    for number in 0..progress.total.div_ceil(CHUNK_ITEMS) {
        state.foreach_items.archive(&chunk_of(run, step, number * CHUNK_ITEMS));
    }
}

fn change_item(
    state: &mut State,
    run: RunId,
    step: StepIx,
    index: u32,
    change: impl FnOnce(&mut ForEachItem),
) {
    state.foreach_items.update(&chunk_of(run, step, index), |chunk| {
        if let Some(item) = chunk.items.get_mut(place_in_chunk(index)) {
            change(item);
        }
    });
}

fn change_progress(state: &mut State, run: RunId, step: StepIx, change: impl FnOnce(&mut ForEachProgress)) {
    state.change_step(run, step, |step| {
        if let Some(Work::ForEach(progress)) = step.work.as_deref_mut() {
            change(progress);
        }
    });
}

pub(super) fn concluding(state: &mut State, id: RunId, conclusion: Conclusion, jobs: &[Job]) {
    let reports_errors = state.rules() >= Rules::V1;
    state.change_run(id, |run| {
        let started = run.handling.take().map_or_else(Vec::new, |earlier| earlier.started);
        run.handling =
            Some(Box::new(Handling { conclusion, waiting: jobs.to_vec(), current: None, started }));
        if reports_errors {
            run.error = run.failure_as(conclusion);
        }
    });
}

/// Records the end of a handler. If the handler failed, an otherwise successful run fails too. If the run
/// already has an error, the handler's error is appended to the existing message.
pub(super) fn handler_ended(state: &mut State, id: RunId, job: Job, outcome: &StepOutcome) {
    let reports_errors = state.rules() >= Rules::V1;
    state.change_run(id, |run| {
        let Some(handling) = run.handling.as_mut().filter(|handling| handling.current == Some(job)) else {
            return;
        };
        handling.current = None;
        let good = matches!(handling.conclusion, Conclusion::Success | Conclusion::Gated);
        match outcome.failure() {
            Some(failure) if good => {
                handling.conclusion = Conclusion::Failure;
                run.error = Some(failure.clone());
            }
            Some(failure) if reports_errors => {
                let what = format!("`{}`", job.name());
                run.error = run.error.take().map(|error| error.then(&what, failure));
            }
            Some(_) | None => {}
        }
    });
    if let (Job::Finally, Some(failure)) = (job, outcome.failure()) {
        finally_failed(state, id, failure);
    }
}
