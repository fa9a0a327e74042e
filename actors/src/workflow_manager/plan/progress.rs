//! Collects the results that a retry reuses from an earlier run.

use std::sync::Arc;

use orc_domain::{
    CHUNK_ITEMS, ChildStart, Conclusion, ContinuedBlock, ContinuedChild, CreateRun, Definition, Failure,
    ForEachItem, Item, Job, Json, Mailbox, ReusedItems, RuleChange, Rules, Run, RunExtension, RunId, Step,
    StepDef, StepIx, StepKind, Unreadable, Work, shorten_printed,
};
use orc_workflow::definition::{is_function, is_handler};

use super::{
    PlanError,
    files::{
        BlockPlace, Gone, LostArtifacts, contains, has_completed_effects, has_workspaces,
        order_tolerated_failures, steps_without_files,
    },
    journals::Journals,
    manual::was_undone,
    reuse::{Start, carried, keeps_items, last_round, reusable_items, size_of, uncached_steps},
};
use crate::Archive;

/// The maximum total size of the reused results, which must fit into one log entry.
pub(super) const REUSED_BYTES_MAX: usize = 2 * 1024 * 1024;

pub(super) const SIGNAL_BYTES_MAX: usize = 1024 * 1024;

/// How many earlier runs to search when a retried `workflow` step looks for its previous child run.
const EARLIER_MAX: usize = 100;

/// Completes `create`, which retries `run`. With `failed_only`, the new run reuses the completed steps.
pub async fn retry(
    archive: &dyn Archive,
    rules: Rules,
    run: &Run,
    definition: &Definition,
    failed_only: bool,
    create: &mut CreateRun,
) -> Result<(), PlanError> {
    if failed_only {
        let start = Start::retry(run, &definition.steps);
        continue_at(archive, run, definition, start, create).await?;
        create.inbox = run.inbox.clone();
    }
    create.mailbox = signals_to_keep(run).filter(|_| rules >= Rules::V7).transpose()?;
    if rules >= Rules::V1 {
        let open = uncached_steps(run, &definition.steps, &create.carried);
        create.carried.extend(open);
    }
    if rules >= Rules::V5 {
        create.starts_over = Some(!failed_only);
    } else if failed_only && create.carried.is_empty() && has_workspaces(definition) {
        // Older rules give empty workspaces to a retry that carries no step.
        create.carried.push((0, Step::pending()));
    }
    Ok(())
}

/// The signals that a new run takes over from `run`, if it has any.
pub(super) fn signals_to_keep(run: &Run) -> Option<Result<Box<Mailbox>, PlanError>> {
    let mailbox = run.mailbox_for_retry()?;
    Some(if mailbox.bytes() <= SIGNAL_BYTES_MAX { Ok(mailbox) } else { Err(PlanError::SignalsTooLarge) })
}

/// Gives `create` the variables of `run`, and its results before `start`.
pub async fn continue_at(
    archive: &dyn Archive,
    run: &Run,
    definition: &Definition,
    start: Start,
    create: &mut CreateRun,
) -> Result<(), PlanError> {
    if let (Some(step_index), Some(index)) = (start.step, start.item) {
        let total = archive.run_with_items(run, step_index).await?.map_or(0, |(_, total)| total);
        if index >= total {
            let detail = format!("the step had {total} items: there is no item {index}");
            return Err(PlanError::invalid("/fromStep", detail));
        }
    }
    let progress = Progress::of(archive, run, definition, start).await?;
    (create.carried, create.kept) = (progress.carried, progress.kept);
    create.keep_binding(run);
    create.flow = run.flow_for_retry();
    create.masks.clone_from(&run.masks);
    Ok(())
}

/// The results that a new run reuses from an earlier run.
pub struct Progress {
    /// The steps that do not run again.
    pub carried: Vec<(StepIx, Step)>,
    /// The completed items of the steps that run again. An entry without items marks a block or a
    /// `workflow` step that continues its earlier child run.
    pub kept: Vec<ReusedItems>,
}

impl Progress {
    /// Collects the reusable results of `run` for a new run that begins at `start`.
    ///
    /// # Errors
    /// Fails if the results cannot be read or do not fit into a log entry.
    pub async fn of(
        archive: &dyn Archive,
        run: &Run,
        definition: &Definition,
        start: Start,
    ) -> Result<Progress, PlanError> {
        Progress::inside(archive, run, definition, start, None).await
    }

    async fn inside(
        archive: &dyn Archive,
        run: &Run,
        definition: &Definition,
        mut start: Start,
        block: Option<BlockPlace>,
    ) -> Result<Progress, PlanError> {
        let steps = definition.block(run.block);
        let (gone, lost) =
            (Gone::of(archive, run, definition).await?, LostArtifacts::of(archive, run).await?);
        let has_jobs = archive.inspect(|state| state.has(RuleChange::JobsStartAgain)).await?;
        if has_jobs {
            order_tolerated_failures(run, definition, &mut start);
        }
        let wanted = start.anew.clone();
        let spoiled =
            (0..).zip(&run.steps).filter(|(_, step)| step.output.iter().any(|output| lost.are_in(output)));
        start.repeat(spoiled.map(|(step_index, _)| step_index).collect(), steps);
        let mut is_checked = has_jobs && run.parent.is_none();
        // A repeated step may need another workspace that is gone, or an earlier seal.
        let mut progress = loop {
            while start.repeat(gone.steps_to_repeat(definition, &carried(run, steps, &start)), steps) {}
            let progress = Progress::before(archive, run, steps, &start, &lost).await?;
            if !start
                .repeat(steps_without_files(archive, run, definition, block.clone(), &progress).await?, steps)
            {
                break progress;
            }
            is_checked = true;
        };
        for place in start.anew.difference(&wanted).filter(|_| is_checked) {
            if has_completed_effects(archive, run, definition, *place, false).await? {
                return Err(PlanError::RepeatsEffects(steps[usize::from(*place)].id.clone()));
            }
        }
        Journals { archive, definition }.carry(run, &start, &mut progress.carried).await?;
        progress.fit()?;
        Ok(progress)
    }

    /// The results of `run` that `start` does not repeat.
    async fn before(
        archive: &dyn Archive,
        run: &Run,
        steps: &[StepDef],
        start: &Start,
        lost: &LostArtifacts,
    ) -> Result<Progress, PlanError> {
        let mut progress = Progress { carried: carried(run, steps, start), kept: Vec::new() };
        for (step_index, step) in (0..).zip(steps) {
            let is_open =
                progress.carried.iter().all(|(at, step)| *at != step_index || !step.status.is_terminal());
            if !is_open || !keeps_items(start, step_index) {
                continue;
            }
            let has_begun =
                last_round(run, step_index).is_some() || run.kept.iter().any(|kept| kept.step == step_index);
            let continues = has_begun && step.as_block().is_some_and(|block| block.repeat.is_none());
            if continues || matches!(step.kind, StepKind::Workflow { detach: false, .. }) {
                progress.kept.push(ReusedItems { step: step_index, items: Vec::new() });
            } else if matches!(step.kind, StepKind::ForEach { .. }) {
                let mut items = completed_items(archive, run, step_index, start).await?;
                items.retain(|(.., output)| !lost.are_in(output));
                progress.kept.extend((!items.is_empty()).then_some(ReusedItems { step: step_index, items }));
                progress.fit()?;
            }
        }
        progress.fit()?;
        Ok(progress)
    }

    /// Collects the results of a child run whose step is retried.
    async fn of_child(
        archive: &dyn Archive,
        run: &Run,
        definition: &Definition,
        block: Option<BlockPlace>,
    ) -> Result<Progress, PlanError> {
        let steps = definition.block(run.block);
        let mut progress =
            Progress::inside(archive, run, definition, Start::retry(run, steps), block).await?;
        let open = uncached_steps(run, steps, &progress.carried);
        progress.carried.extend(open);
        Ok(progress)
    }

    fn bytes(&self) -> usize {
        let items = self.kept.iter().flat_map(|kept| &kept.items);
        self.carried.iter().map(|(_, step)| size_of(step)).sum::<usize>()
            + items.map(|(_, item, output)| size_of_item(item, output)).sum::<usize>()
    }

    /// If the reused results are too large for a log entry, shortens the captured program output in them.
    /// Fails if they are still too large.
    pub(super) fn fit(&mut self) -> Result<(), PlanError> {
        let bytes = self.bytes();
        if bytes <= REUSED_BYTES_MAX {
            return Ok(());
        }
        let of_steps = self.carried.iter_mut().filter_map(|(_, step)| step.output.as_mut());
        let of_items = self.kept.iter_mut().flat_map(|kept| &mut kept.items).map(|(_, _, output)| output);
        let mut outputs: Vec<&mut Json> = of_steps.chain(of_items).collect();
        let others = bytes - outputs.iter().map(|output| output.as_str().len()).sum::<usize>();
        shorten_printed(&mut outputs, REUSED_BYTES_MAX.saturating_sub(others));
        if self.bytes() > REUSED_BYTES_MAX {
            return Err(PlanError::ResultsTooLarge);
        }
        Ok(())
    }
}

fn size_of_item(item: &Item, output: &Json) -> usize {
    16 + item.value.as_str().len() + output.as_str().len()
}

/// Reads the completed items of a step. If `run` never started the step, returns the items that `run` itself
/// inherited from an earlier run.
async fn completed_items(
    archive: &dyn Archive,
    run: &Run,
    step_index: StepIx,
    start: &Start,
) -> Result<Vec<(u32, Item, Json)>, PlanError> {
    let Some((owner, total)) = archive.run_with_items(run, step_index).await? else {
        let earlier = run.kept.iter().find(|kept| kept.step == step_index);
        return Ok(earlier.map_or_else(Vec::new, |kept| kept.items.clone()));
    };
    let is_gate = run.steps[usize::from(step_index)].is_false();
    let mut items = Vec::new();
    for number in 0..total.div_ceil(CHUNK_ITEMS) {
        let Some(chunk) = archive.chunk(owner, step_index, number).await? else { break };
        let mut chunk = chunk.items.clone();
        if is_gate {
            reopen_gated_items(archive, &mut chunk).await?;
        }
        items.extend(reusable_items(start, step_index, number * CHUNK_ITEMS, &chunk));
    }
    Ok(items)
}

/// Finds the `foreach` items that a false condition ended early, and marks them as unfinished. The new run
/// must execute these items again, because reusing them would bypass the condition.
async fn reopen_gated_items(archive: &dyn Archive, items: &mut [ForEachItem]) -> Result<(), PlanError> {
    for item in items {
        let Some(run) = item.run.filter(|_| item.outcome.is_some()) else { continue };
        let run = archive.find_run(run).await?;
        if run.is_none_or(|run| run.conclusion == Some(Conclusion::Gated)) {
            item.outcome = None;
        }
    }
    Ok(())
}

/// Finds the earlier child run that a retried `workflow` step can continue. The child must have ended, and
/// must have the same definition and inputs. Returns `None` if the step has to start over.
///
/// # Errors
/// Fails if the child's results cannot be read or do not fit into a log entry.
pub async fn continued_call(
    archive: &dyn Archive,
    run: RunId,
    step_index: StepIx,
    start: &ChildStart,
) -> Result<Option<ContinuedChild>, PlanError> {
    let Some(earlier) = earlier_child(archive, run, step_index).await? else { return Ok(None) };
    let is_same = earlier.definition == start.definition && earlier.inputs == start.inputs;
    // The new child begins with the initial variables, so the steps that changed them must run again.
    let is_same = is_same && earlier.flow_for_retry().is_none();
    let Some(definition) = start.body.as_ref().filter(|_| is_same) else { return Ok(None) };
    let Progress { carried, kept } = Progress::of_child(archive, &earlier, definition, None).await?;
    Ok(Some(ContinuedChild { start: start.clone(), earlier: earlier.id, carried, kept }))
}

/// Finds the earlier child run that a retried block can continue. A template must have the same `inputs`.
/// Returns `None` if the block has to start over.
///
/// # Errors
/// Fails if the child's results cannot be read or do not fit into a log entry.
pub async fn continued_block(
    archive: &dyn Archive,
    run: RunId,
    step_index: StepIx,
    inputs: Option<&Json>,
) -> Result<Option<ContinuedBlock>, PlanError> {
    let earlier = earlier_child(archive, run, step_index).await?;
    let Some(earlier) = earlier.filter(|earlier| inputs.is_none_or(|inputs| earlier.inputs == *inputs))
    else {
        return Ok(None);
    };
    // The block's `finally` has removed what its completed steps had set up.
    if earlier.handling.iter().flat_map(|handling| &handling.started).any(|(job, _)| *job == Job::Finally) {
        return Ok(None);
    }
    let Some(definition) = archive.find_definition(earlier.definition).await? else { return Ok(None) };
    let block = archive.inspect(move |state| state.place_of_block(run, step_index)).await?;
    let Progress { carried, kept } = Progress::of_child(archive, &earlier, &definition, block).await?;
    Ok(Some(ContinuedBlock { earlier: earlier.id, carried, kept, extension: RunExtension::default() }))
}

/// Reads the ended child run that this step started in an earlier run.
async fn earlier_child(
    archive: &dyn Archive,
    run: RunId,
    step_index: StepIx,
) -> Result<Option<Arc<Run>>, PlanError> {
    let Some(run) = archive.find_run(run).await? else { return Ok(None) };
    let Some(earlier) = earlier_call(archive, &run, step_index).await? else { return Ok(None) };
    Ok(archive.find_run(earlier).await?.filter(|run| run.status.is_terminal()))
}

/// Searches the earlier runs, newest first, for a child run that this step started.
pub(super) async fn earlier_call(
    archive: &dyn Archive,
    run: &Run,
    step_index: StepIx,
) -> Result<Option<RunId>, Unreadable> {
    let found = search_earlier_runs(archive, run, step_index).await?;
    Ok(if let EarlierChild::Found(child) = found { Some(child) } else { None })
}

enum EarlierChild {
    Found(RunId),
    NeverStarted,
    /// The run that would know it has been deleted.
    Unknown(RunId),
}

async fn search_earlier_runs(
    archive: &dyn Archive,
    run: &Run,
    step_index: StepIx,
) -> Result<EarlierChild, Unreadable> {
    let (mut kept, mut earlier) = (run.kept.iter().any(|kept| kept.step == step_index), run.earlier);
    for _ in 0..EARLIER_MAX {
        let Some(id) = earlier.filter(|_| kept) else { return Ok(EarlierChild::NeverStarted) };
        let Some(run) = archive.find_run(id.run).await? else { return Ok(EarlierChild::Unknown(id.run)) };
        if let Some(child) = last_round(&run, step_index) {
            return Ok(EarlierChild::Found(child));
        }
        if let Some(Work::Child(child)) =
            run.steps.get(usize::from(step_index)).and_then(|step| step.work.as_deref())
        {
            return Ok(EarlierChild::Found(*child));
        }
        (kept, earlier) = (run.kept.iter().any(|kept| kept.step == step_index), run.earlier);
    }
    Ok(EarlierChild::NeverStarted)
}

/// Fails a retried call that has to start over, if its earlier run has effects that were not rolled back.
pub async fn repeated_effects(
    archive: &dyn Archive,
    run: RunId,
    step_index: StepIx,
) -> Result<Option<Failure>, PlanError> {
    let mut open = Vec::from_iter(earlier_child(archive, run, step_index).await?);
    while let Some(run) = open.pop() {
        let definition = archive.find_definition(run.definition).await?;
        let Some(definition) = definition.filter(|_| !was_undone(&run)) else { continue };
        for ((place, def), step) in (0..).zip(definition.block(run.block)).zip(&run.steps) {
            if has_completed_effects(archive, &run, &definition, place, false).await? {
                let message = format!(
                    "the called workflow cannot continue the run {}, because it, its inputs or its files have changed. A \
                     new start would repeat the effects of its step `{}`: do that on purpose with `orc runs rerun`",
                    run.id, def.id
                );
                return Ok(Some(Failure::new("REPEATS_EFFECTS", message)));
            }
            let child = match step.work.as_deref() {
                Some(Work::Child(child)) => Some(*child),
                _ => last_round(&run, place),
            };
            if let Some(child) = child {
                open.extend(archive.find_run(child).await?);
            }
        }
    }
    Ok(None)
}

/// Fails a retried block or call that cannot continue its functions, because their journals were deleted with the
/// earlier run. `called` is the definition of a `workflow` step.
pub async fn lost_journals(
    archive: &dyn Archive,
    run: RunId,
    step_index: StepIx,
    called: Option<&Definition>,
) -> Result<Option<Failure>, Unreadable> {
    let Some(run) = archive.find_run(run).await? else { return Ok(None) };
    let EarlierChild::Unknown(deleted) = search_earlier_runs(archive, &run, step_index).await? else {
        return Ok(None);
    };
    let Some(own) = archive.find_definition(run.definition).await? else { return Ok(None) };
    // Only a block is known to have begun. A call of ordinary handlers starts over.
    let may_have_journals = match called {
        Some(called) => called.steps.iter().any(|step| contains(called, step, is_function)),
        None => contains(&own, &own.block(run.block)[usize::from(step_index)], is_handler),
    };
    let message = format!(
        "the run {deleted} has been deleted, so the steps that its handlers have recorded are unknown: begin again with \
         `orc runs rerun`"
    );
    Ok(may_have_journals.then(|| Failure::new("JOURNAL_LOST", message)))
}
