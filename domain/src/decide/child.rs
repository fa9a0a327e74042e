//! Decisions about child runs: when they start, and how their results affect the parent.

use alloc::{boxed::Box, format, string::String, vec, vec::Vec};

use crate::{
    command::request::CreateRun,
    decide::{
        begin::StepContext,
        block::StartedBlock,
        groups::order,
        join,
        join_items::JoinedItems,
        legacy, run, share,
        step::{self, steps_of, too_large},
        truncate::{shorten_printed, shorten_summaries, within},
    },
    event::Event,
    model::{
        child::{
            CHUNK_ITEMS, Earlier, ForEachItem, ForEachProgress, Job, Parent, Repeat, Role, child_id,
            chunk_of, place_in_chunk,
        },
        definition::{Definition, StepKind},
        ids::{Json, RunId, StepIx, Text},
        run::{Failure, Run, RunStatus},
        step::{Decision, StepOutcome, StepStatus},
        workflow::Origin,
    },
    rules::{RuleChange, Rules},
    state::State,
};

/// Maximum size of the combined outputs of a `foreach` or a group, in bytes of JSON text.
pub(super) const OUTPUT_BYTES_MAX: usize = 256 * 1024;

/// When a condition is false for a `foreach` item, the item's value is recorded with the result. Values
/// larger than this are left out.
const DECIDED_BYTES_MAX: usize = 4 * 1024;

/// Prepares a child run that uses its parent's definition by default. The inputs and the trigger are not
/// copied, because a `foreach` would store them once per item. Expressions read them from the parent instead.
pub(super) fn blank(state: &State, parent: &Run, role: Role) -> CreateRun {
    let id = child_id(state.meta.now, parent.id, role);
    CreateRun {
        priority: parent.priority,
        parent: Some(Box::new(Parent { run: parent.id, role, item: None })),
        origin: Origin { trigger: None, ..parent.origin.clone() },
        lost_work: super::lost_work::of(state, parent),
        ..CreateRun::new(id, parent.definition)
    }
}

/// Detaches a new run from its parent. Limits then apply to it as if a client had started it.
pub(super) fn detached(state: &State, mut create: CreateRun, starter: RunId) -> CreateRun {
    state.pass_on_starters(starter, &mut create.labels);
    create.binding = super::approval::inherited(state, starter, &create);
    state.pass_on_cache_scope(starter, &mut create.labels);
    create.masks = super::masks::inherited(state, starter);
    CreateRun { parent: None, earlier: Some(Earlier { run: starter, how: Repeat::Detached }), ..create }
}

/// Whether there are too many live runs to create a child run. A detached child has the normal limit. Other
/// children have twice that limit, so that their parents can finish even when the run queue is full.
fn is_full(state: &State, detach: bool) -> bool {
    let times = if detach { 1 } else { 2 };
    state.runs.len() >= times * state.config().runs_live_max as usize
}

pub(super) fn check_room(state: &State, parent: &Run, detach: bool) -> Result<(), Failure> {
    if is_full(state, detach) {
        let message = "there are too many live runs: start fewer at once, or raise `maxLiveRuns`";
        return Err(Failure::new("LIMIT_EXCEEDED", message));
    }
    share::check_children(state, parent)
}

/// Creates a child run. Unless the child has a concurrency group, it starts immediately and shares its
/// parent's run slot.
pub(super) fn launch(create: CreateRun) -> Vec<Event> {
    let (run, grouped) = (create.id, create.group.is_some());
    let mut events = vec![Event::RunCreated(Box::new(create))];
    if !grouped {
        events.push(Event::RunStarted { run });
    }
    events
}

/// Pauses or resumes the children of a run.
pub(super) fn pause_all(state: &State, id: RunId, pause: bool) -> Vec<Event> {
    let children = state.indexes.children(&id).filter_map(|child| state.runs.get(&child));
    let changed = children.filter_map(|child| match (child.status, pause) {
        (_, true) if child.may_pause() => Some(Event::RunPaused { run: child.id }),
        (RunStatus::Paused, false) => Some(Event::RunResumed { run: child.id }),
        _ => None,
    });
    changed.collect()
}

/// Cancels the child runs of a step, with the usual grace period.
pub(super) fn cancel_all(state: &State, id: RunId, step: StepIx, reason: &Text) -> Vec<Event> {
    let children = state.indexes.children(&id).filter_map(|child| state.runs.get(&child));
    let own =
        children.filter(|child| child.parent.as_ref().is_some_and(|parent| parent.role.step() == Some(step)));
    own.flat_map(|child| run::cancel(state, child.id, reason).unwrap_or_default()).collect()
}

fn item(state: &State, run: RunId, step: StepIx, index: u32) -> Option<&ForEachItem> {
    state.foreach_items.get(&chunk_of(run, step, index))?.items.get(place_in_chunk(index))
}

/// Starts more items of a `foreach`, up to its concurrency limit. Ends the step if no item is left.
/// For a block, starts the next round instead.
pub(super) fn feed(state: &State, id: RunId, place: StepIx) -> Vec<Event> {
    feed_after(state, id, place, 0)
}

/// `planned` counts the child runs of the same decision, which the state does not have yet.
fn feed_after(state: &State, id: RunId, place: StepIx, planned: u32) -> Vec<Event> {
    let Some(run) = state.runs.get(&id) else { return Vec::new() };
    let step = &run.steps[usize::from(place)];
    if step.block_progress().is_some() {
        return StartedBlock::at(StepContext::new(state, run, place))
            .map_or_else(Vec::new, StartedBlock::feed);
    }
    let (StepStatus::Running, Some(progress)) = (step.status, step.foreach_progress()) else {
        return Vec::new();
    };
    let is_decided =
        JoinedItems::at(StepContext::new(state, run, place)).is_some_and(JoinedItems::is_decided);
    let is_stopping = step.stopping.is_some() || is_decided;
    if progress.running == 0 && (is_stopping || progress.ended == progress.total) {
        return collect(state, run, place, progress);
    }
    let kind = &steps_of(state, run)[usize::from(place)].kind;
    let StepKind::ForEach { block, parallel_max, .. } = kind else { return Vec::new() };
    let at_once = state.config().switches.parallel_steps && !is_full(state, false);
    let parallel_max = if at_once { *parallel_max } else { 1 };
    let starts = run.status == RunStatus::Running && !run.is_winding_down() && !is_stopping;
    let mut free = if starts { parallel_max.saturating_sub(progress.running) } else { 0 };
    // One item always runs, because its end starts the next ones.
    free = free
        .min(share::room_for_items(state, run).saturating_sub(planned).max(u32::from(progress.running == 0)));
    if order::begins_with_group(state, step::definition(state, run), *block) {
        let previous = progress.next.checked_sub(1).and_then(|index| item(state, id, place, index)?.run);
        free = free.min(u32::from(previous.is_none_or(|previous| !order::is_arriving(state, previous))));
    }
    let waiting = (progress.next..progress.total)
        .filter_map(|index| Some((index, item(state, id, place, index)?)))
        .filter(|(_, item)| item.outcome.is_none());
    let start = |(index, item): (u32, &ForEachItem)| {
        let role = Role::Item { step: place, index };
        let parent = Parent { run: id, role, item: Some(item.given.value.clone()) };
        let (parent, carried) = (Some(Box::new(parent)), item.carried.clone());
        launch(CreateRun { block: *block, parent, carried, ..blank(state, run, role) })
    };
    waiting.take(free as usize).flat_map(start).collect()
}

/// Calls [`feed`] for every `foreach` and block of a run.
pub(super) fn feed_all(state: &State, id: RunId) -> Vec<Event> {
    let steps = state.runs.get(&id).map_or(0, |run| run.steps.len());
    let (mut events, mut planned) = (Vec::new(), 0);
    for place in (0..).take(steps) {
        for event in feed_after(state, id, place, planned) {
            planned += u32::from(matches!(event, Event::RunCreated(_)));
            events.push(event);
        }
    }
    events
}

/// Ends a `foreach` step, either with the ordered outputs of its items or with a failure.
fn collect(state: &State, run: &Run, place: StepIx, progress: &ForEachProgress) -> Vec<Event> {
    let step = &run.steps[usize::from(place)];
    let ended = |outcome| Event::StepEnded { run: run.id, step: place, outcome };
    let collected = |output| Event::ItemsCollected { run: run.id, step: place, output };
    let items = || {
        (0..progress.total.div_ceil(CHUNK_ITEMS))
            .filter_map(|number| state.foreach_items.get(&chunk_of(run.id, place, number * CHUNK_ITEMS)))
            .flat_map(|chunk| &chunk.items)
    };
    let joined = JoinedItems::at(StepContext::new(state, run, place));
    let list_with = |left_bytes_max: usize| {
        let left = |index: u32| Some(within(run.partial_items(place)?.get(&index)?, left_bytes_max));
        let output_of = |(index, item): (u32, &ForEachItem)| match &item.outcome {
            Some(StepOutcome::Completed(output)) => output.clone(),
            _ => left(index).unwrap_or_else(Json::null),
        };
        let list = as_list(state, (0..).zip(items()).map(output_of).collect())?;
        Some(joined.map(|joined| joined.output(items(), &list)).unwrap_or(list))
    };
    // The outputs of unsuccessful items must not displace those of the completed ones.
    let keeps_all = state.rules() >= Rules::V5;
    let list =
        || [usize::MAX, 16_384, 1_024, 0].into_iter().take(if keeps_all { 4 } else { 1 }).find_map(list_with);
    if let Some(outcome) = step.stopping.as_deref().filter(|outcome| !is_complete(state, progress, outcome)) {
        let definition = step::definition(state, run);
        let kept =
            list().filter(|output| keeps_all || has_artifacts(state, definition, output)).map(collected);
        return kept.into_iter().chain([ended(outcome.clone())]).collect();
    }
    let Some(output) = list() else { return vec![ended(too_large("items", OUTPUT_BYTES_MAX))] };
    if let Some(joined) = joined {
        return joined.end(items(), output);
    }
    let failed =
        items().enumerate().find(|(_, item)| !matches!(item.outcome, Some(StepOutcome::Completed(_))));
    let Some((index, item)) = failed else { return step::complete(state, run, place, output) };
    let failure = item.outcome.as_ref().and_then(StepOutcome::failure);
    let why = failure.map_or_else(String::new, |failure| format!(": {}", failure.message));
    let first = step.item_name(index);
    let message =
        format!("{} of {} items failed, the first is {first}{why}", progress.failed, progress.total);
    vec![collected(output), ended(StepOutcome::Failed(Failure::new("ITEM_FAILED", message)))]
}

/// Joins the outputs of items into a JSON list. Returns `None` if the list is too large.
fn as_list(state: &State, mut outputs: Vec<Json>) -> Option<Json> {
    if state.rules() >= Rules::V1 {
        let room = OUTPUT_BYTES_MAX.saturating_sub(outputs.len() + 1);
        shorten_printed(&mut outputs.iter_mut().collect::<Vec<_>>(), room);
        if state.rules().has(RuleChange::SummariesOfItemsAreCut) {
            shorten_summaries(&mut outputs.iter_mut().collect::<Vec<_>>(), room);
        }
    }
    let mut list = String::from("[");
    for (index, output) in outputs.iter().enumerate() {
        if index > 0 {
            list.push(',');
        }
        list.push_str(output.as_str());
        if list.len() > OUTPUT_BYTES_MAX {
            return None;
        }
    }
    Some(Json::from(list + "]"))
}

/// Whether an output contains a reference to an artifact.
pub(super) fn has_artifacts(state: &State, definition: &Definition, output: &Json) -> bool {
    (state.rules() >= Rules::V5 || definition.options.uses_pipeline_forms) && state.refers_to_artifact(output)
}

/// Whether all items of a `foreach` completed even though the step was being cancelled.
fn is_complete(state: &State, progress: &ForEachProgress, stopping: &StepOutcome) -> bool {
    let cancelled = matches!(stopping, StepOutcome::Cancelled(_));
    state.rules() >= Rules::V1 && cancelled && progress.ended == progress.total && progress.failed == 0
}

/// Passes the outcome of a child run to its parent. `gated` means that a condition in the child was false.
/// The parent's step is then treated as a false condition too.
pub(super) fn after(state: &State, parent: &Parent, child: &StepOutcome, gated: bool) -> Vec<Event> {
    let Some(run) = state.runs.get(&parent.run) else { return Vec::new() };
    let gated = gated && state.rules() >= Rules::V1;
    match parent.role {
        // A job that starts again has abandoned the child.
        Role::Item { step, .. } if run.steps[usize::from(step)].status == StepStatus::Pending => Vec::new(),
        Role::Handler(_) if run.handling.is_none() && state.has(crate::RuleChange::JobsAreSealed) => {
            Vec::new()
        }
        Role::Item { step, index } => {
            if let Some(joined) = JoinedItems::at(StepContext::new(state, run, step)) {
                return joined.after_item(index, of_item(state, run, step, child.clone()), gated);
            }
            let outcome = of_item(state, run, step, outcome_for_parent(run, child));
            let fails = !matches!(outcome, StepOutcome::Completed(_));
            let mut events = vec![Event::ItemEnded { run: run.id, step, index, outcome: outcome.clone() }];
            if gated && run.steps[usize::from(step)].decision.is_none() {
                events.push(was_false(run, step, decided_on(state, run, parent)));
            }
            let kind = &steps_of(state, run)[usize::from(step)].kind;
            let fast = matches!(kind, StepKind::ForEach { fail_fast: true, .. });
            // Ignore `fail_fast` in a handler. Handlers perform cleanup, so every item must run even if
            // another item fails.
            let fast = fast && !(run.is_handler() && state.rules() >= Rules::V1);
            if fails && fast && run.steps[usize::from(step)].stopping.is_none() {
                events.extend(cancel_other_items(state, run, step, index, &outcome));
            }
            events
        }
        Role::Step(step) if run.steps[usize::from(step)].status != StepStatus::Running => Vec::new(),
        Role::Step(step) => match (run.steps[usize::from(step)].stopping.as_deref(), child) {
            (Some(outcome), _) => vec![Event::StepEnded { run: run.id, step, outcome: outcome.clone() }],
            (None, StepOutcome::Completed(output)) => {
                let decided = gated.then(|| was_false(run, step, Json::from("{}")));
                decided.into_iter().chain(step::complete(state, run, step, output.clone())).collect()
            }
            (None, _) if join::is_surplus(StepContext::new(state, run, step)) => {
                vec![Event::StepEnded { run: run.id, step, outcome: child.clone() }]
            }
            (None, _) => {
                vec![Event::StepEnded { run: run.id, step, outcome: outcome_for_parent(run, child) }]
            }
        },
        // After the parent's last step, such a child executes the compensations inside the block.
        Role::Round { step, .. } if run.handling.is_some() => {
            vec![Event::HandlerEnded { run: run.id, job: Job::Compensate(step), outcome: child.clone() }]
        }
        Role::Round { step, .. } => StartedBlock::at(StepContext::new(state, run, step))
            .map_or_else(Vec::new, |block| block.after_child(child, gated)),
        Role::Call { step, index } => {
            Vec::from_iter(super::journal::after_call(run, step, index, child, gated))
        }
        Role::Handler(job) => vec![Event::HandlerEnded { run: run.id, job, outcome: child.clone() }],
    }
}

pub(super) fn was_false(run: &Run, step: StepIx, inputs: Json) -> Event {
    Event::StepDecided { run: run.id, step, decision: Decision { value: false, inputs } }
}

/// Builds a JSON object with the value and index of a `foreach` item. The keys are their variable names.
fn decided_on(state: &State, run: &Run, of: &Parent) -> Json {
    let Role::Item { step, index: place } = of.role else { return Json::from("{}") };
    let StepKind::ForEach { item, index, .. } = &steps_of(state, run)[usize::from(step)].kind else {
        return Json::from("{}");
    };
    let value = of.item.as_ref().filter(|value| value.as_str().len() <= DECIDED_BYTES_MAX);
    // Variable names need no JSON escaping.
    let value = value.map_or_else(String::new, |value| format!("\"{item}\":{},", value.as_str()));
    Json::from(format!("{{{value}\"{index}\":{place}}}"))
}

/// Applies the size limit to the output of an item, and returns the outcome to store.
fn of_item(state: &State, run: &Run, step: StepIx, outcome: StepOutcome) -> StepOutcome {
    let (Some(progress), StepOutcome::Completed(mut output)) =
        (run.steps[usize::from(step)].foreach_progress(), outcome.clone())
    else {
        return outcome;
    };
    if state.rules() == Rules::V0 {
        return legacy::item_outcome(progress, outcome);
    }
    let most = OUTPUT_BYTES_MAX as u64;
    // Outputs can be truncated. Allow up to three times the limit here, because the total may still fit in
    // the end. Three parts of the stored outputs can each reach the limit. These are the first items' full
    // stdout and stderr, the later items' truncated text, and all other data.
    if progress.bytes > 3 * most {
        // The `foreach` step fails. The item's output is not stored, so a retry executes the item again.
        return too_large("items", OUTPUT_BYTES_MAX);
    }
    if progress.bytes + output.as_str().len() as u64 > most {
        let share = OUTPUT_BYTES_MAX / (progress.total as usize).max(1);
        shorten_printed(&mut [&mut output], share);
        let is_near_failure = progress.bytes + output.as_str().len() as u64 > 2 * most;
        if is_near_failure && state.rules().has(RuleChange::SummariesOfItemsAreCut) {
            shorten_summaries(&mut [&mut output], share);
        }
    }
    StepOutcome::Completed(output)
}

/// If a child was cancelled but its parent was not, the child counts as failed.
pub(super) fn outcome_for_parent(run: &Run, child: &StepOutcome) -> StepOutcome {
    match child {
        StepOutcome::Cancelled(reason) if !run.is_winding_down() => {
            StepOutcome::Failed(Failure::new("CHILD_CANCELLED", reason.clone()))
        }
        outcome => outcome.clone(),
    }
}

fn cancel_other_items(
    state: &State,
    run: &Run,
    step: StepIx,
    index: u32,
    outcome: &StepOutcome,
) -> Vec<Event> {
    let why = outcome.failure().map_or("it was cancelled", |failure| &failure.message);
    let message = format!("{} failed: {why}", run.steps[usize::from(step)].item_name(index as usize));
    let outcome = StepOutcome::Failed(Failure::new("ITEM_FAILED", message));
    let mut events = vec![Event::StepStopping { run: run.id, step, outcome }];
    events.extend(cancel_all(state, run.id, step, &Text::from("another item failed")));
    events
}

/// Stops a step that has exceeded its time limit, and cancels its child runs.
pub(super) fn stop_at_time_limit(context: StepContext<'_>) -> Vec<Event> {
    let (run, step) = (context.run.id, context.place);
    let mut events = vec![timing_out(context)];
    events.extend(cancel_all(context.state, run, step, &Text::from("the step's time was up")));
    events
}

pub(super) fn timing_out(context: StepContext<'_>) -> Event {
    let message = format!("step `{}` took longer than its time limit", context.step().id);
    let outcome = StepOutcome::TimedOut(Failure::new("STEP_TIMEOUT", message));
    Event::StepStopping { run: context.run.id, step: context.place, outcome }
}
