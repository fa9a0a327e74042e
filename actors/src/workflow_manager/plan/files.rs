//! Finds the completed steps that a new run must repeat, because their workspace or their artifacts are gone.

use std::collections::{BTreeMap, BTreeSet};

use orc_domain::{
    BlockIx, CHUNK_ITEMS, Definition, Json, Manual, Reuse, Run, RunId, Step, StepDef, StepIx, StepKind,
    StepStatus, Text, Unreadable,
};
use orc_workflow::definition::is_handler;

use super::progress::{Progress, earlier_call};
use super::reuse::{Start, last_round, reached};
use crate::Archive;

/// Workspaces, each identified by its owner and its name.
type Workspaces = BTreeSet<(BlockIx, Text)>;

pub fn has_workspaces(definition: &Definition) -> bool {
    definition
        .steps
        .iter()
        .chain(definition.blocks.iter().flatten())
        .any(|step| step.options.workspace.is_some())
}

/// For each step of a workflow's run, the workspaces that it filled and that a new run cannot take over.
#[derive(Default)]
pub struct Gone(BTreeMap<StepIx, Workspaces>);

impl Gone {
    /// The result is empty for the run of a block, because the enclosing run has checked its workspaces.
    ///
    /// # Errors
    /// Fails if the state cannot be read.
    pub async fn of(archive: &dyn Archive, run: &Run, definition: &Definition) -> Result<Gone, Unreadable> {
        let mut gone = Gone::default();
        if run.block > 0 || !has_workspaces(definition) {
            return Ok(gone);
        }
        let id = run.id;
        let ready = archive.inspect(move |state| {
            // Deployments on their own workers give one name several workspaces.
            let (mut ready, mut missing) = (Workspaces::new(), Workspaces::new());
            for (row, status) in state.workspaces_of(id) {
                let name = (row.key.owner, row.name_in_definition().clone());
                if state.can_take_over(&row, status) {
                    ready.insert(name);
                } else if row.has_files || row.is_lost {
                    missing.insert(name);
                }
            }
            &ready - &missing
        });
        let ready = ready.await?;
        for (place, _) in (0..).zip(&run.steps) {
            gone.0.insert(place, &filled(archive, run, definition, place).await? - &ready);
        }
        Ok(gone)
    }

    /// The steps that filled a missing workspace, if a run that reuses `carried` still needs it.
    pub fn steps_to_repeat(&self, definition: &Definition, carried: &[(StepIx, Step)]) -> Vec<StepIx> {
        if self.0.is_empty() {
            return Vec::new();
        }
        let needed = needed(definition, carried);
        self.0.iter().filter(|(_, gone)| !gone.is_disjoint(&needed)).map(|(place, _)| *place).collect()
    }
}

/// The live run that has taken over the workspaces of a block that continues, and the path of that block.
pub type BlockPlace = (RunId, String);

/// The reused steps of `run` whose files are in no state from which their job can continue.
pub async fn steps_without_files(
    archive: &dyn Archive,
    run: &Run,
    definition: &Definition,
    block: Option<BlockPlace>,
    progress: &Progress,
) -> Result<Vec<StepIx>, Unreadable> {
    let steps = definition.block(run.block);
    if !has_workspaces(definition) {
        return Ok(Vec::new());
    }
    let (id, is_block) = (run.id, block.is_some());
    let (holder, path) = match block {
        Some(place) => place,
        None => (id, archive.inspect(move |state| state.path_of_holder(id)).await?),
    };
    let reuse = Reuse::new(path, is_block, steps, &progress.carried, &progress.kept);
    let mut found = archive.inspect(move |state| state.steps_without_files(holder, &reuse)).await?;
    if !is_block {
        let needed = needed(definition, &progress.carried);
        found.retain(|(_, workspace)| needed.contains(workspace));
    }
    let is_found = |step: &StepDef| found.iter().any(|(id, _)| *id == *step.id);
    Ok((0..).zip(steps).filter(|(_, step)| is_found(step)).map(|(place, _)| place).collect())
}

/// The workspaces of the steps that a run executes if it reuses `carried`.
fn needed(definition: &Definition, carried: &[(StepIx, Step)]) -> Workspaces {
    let runs = |(place, def): &(StepIx, &StepDef)| match carried.iter().find(|(at, _)| at == place) {
        Some((_, step)) => !step.status.is_terminal() && step.manual == Some(Manual::Played),
        None => !def.options.manual,
    };
    let open = (0..).zip(&definition.steps).filter(runs).map(|(_, def)| def);
    let finally = definition.handlers.finally.into_iter().flat_map(|block| definition.block(block));
    open.chain(finally).flat_map(|def| used(definition, def)).collect()
}

/// Whether work with effects has completed in a step. `is_inside` says that a step around it has effects.
pub async fn has_completed_effects(
    archive: &dyn Archive,
    run: &Run,
    definition: &Definition,
    place: StepIx,
    is_inside: bool,
) -> Result<bool, Unreadable> {
    let def = &definition.block(run.block)[usize::from(place)];
    let is_unreached = def.as_block().is_some() && run.steps[usize::from(place)].work.is_none();
    if has_recorded_effects(archive, run, definition, place).await? {
        return Ok(true);
    }
    if has_results(run, place) && !is_unreached {
        return Ok(is_inside || has_effects(definition, def));
    }
    let child = if is_unreached { earlier_call(archive, run, place).await? } else { last_round(run, place) };
    let Some(child) = child else { return Ok(false) };
    let Some(child) = archive.find_run(child).await? else { return Ok(false) };
    for (place, _) in (0..).zip(&child.steps) {
        if Box::pin(has_completed_effects(archive, &child, definition, place, is_inside || def.has_effects()))
            .await?
        {
            return Ok(true);
        }
    }
    Ok(false)
}

/// Whether a function in the step has begun work with effects, or has made calls that may have some.
async fn has_recorded_effects(
    archive: &dyn Archive,
    run: &Run,
    definition: &Definition,
    place: StepIx,
) -> Result<bool, Unreadable> {
    let def = &definition.block(run.block)[usize::from(place)];
    if let Some(journal) = &run.steps[usize::from(place)].journal {
        return Ok(journal.has_effects || (journal.calls.is_some() && has_effects(definition, def)));
    }
    if !contains(definition, def, is_handler) {
        return Ok(false);
    }
    let mut children = Vec::from_iter(last_round(run, place));
    if let Some((owner, total)) = archive.run_with_items(run, place).await? {
        for number in 0..total.div_ceil(CHUNK_ITEMS) {
            let chunk = archive.chunk(owner, place, number).await?;
            children.extend(chunk.iter().flat_map(|chunk| &chunk.items).filter_map(|item| item.run));
        }
    }
    for child in children {
        let Some(child) = archive.find_run(child).await? else { continue };
        for (place, _) in (0..).zip(&child.steps) {
            if Box::pin(has_recorded_effects(archive, &child, definition, place)).await? {
                return Ok(true);
            }
        }
    }
    Ok(false)
}

/// Whether the step or one of its items has completed, in this run or in an earlier one.
fn has_results(run: &Run, place: StepIx) -> bool {
    let step = &run.steps[usize::from(place)];
    let has_items = step.foreach_progress().is_some_and(|items| items.ended > items.failed);
    let has_inherited = step.work.is_none() && run.kept.iter().any(|kept| kept.step == place);
    step.status == StepStatus::Completed || has_items || has_inherited
}

/// Whether the step is, or contains, a deployment or a step with `effects`.
fn has_effects(definition: &Definition, step: &StepDef) -> bool {
    contains(definition, step, StepDef::has_effects)
}

/// A retry executes a step with `continueOnError` again, but a job's later steps have seen its files. They are
/// therefore repeated too. If that would repeat effects, the failure stays instead.
pub fn order_tolerated_failures(run: &Run, definition: &Definition, start: &mut Start) {
    let steps = definition.block(run.block);
    let is_in_job = |step: &StepDef| step.options.workspace.is_some() && step.has_checkout();
    for ((place, def), step) in (0..).zip(steps).zip(&run.steps) {
        if step.status != StepStatus::Failed
            || !def.continue_on_error
            || !contains(definition, def, is_in_job)
        {
            continue;
        }
        let later = reached(def.followers.clone(), steps, |step, open| open.extend(&step.followers));
        let has_begun = |at: StepIx| {
            run.steps[usize::from(at)].started_at.is_some() || run.kept.iter().any(|kept| kept.step == at)
        };
        if later.iter().any(|at| has_begun(*at) && has_effects(definition, &steps[usize::from(*at)])) {
            start.kept_failures.push(place);
        } else {
            start.repeat(def.followers.clone(), steps);
        }
    }
}

pub(super) fn contains(definition: &Definition, step: &StepDef, matches: fn(&StepDef) -> bool) -> bool {
    let inner = match &step.kind {
        StepKind::Block(block) => definition.block(block.body),
        StepKind::ForEach { block, .. } => definition.block(*block),
        _ => &[],
    };
    let called = step.called_blocks().flat_map(|block| definition.block(block));
    matches(step) || inner.iter().chain(called).any(|inner| contains(definition, inner, matches))
}

/// The workspaces of the completed tasks in a step.
async fn filled(
    archive: &dyn Archive,
    run: &Run,
    definition: &Definition,
    place: StepIx,
) -> Result<Workspaces, Unreadable> {
    let used = used(definition, &definition.block(run.block)[usize::from(place)]);
    if used.is_empty() || has_results(run, place) {
        return Ok(used);
    }
    let mut found = Workspaces::new();
    if let Some(child) = last_round(run, place)
        && let Some(child) = archive.find_run(child).await?
    {
        for (place, _) in (0..).zip(&child.steps) {
            found.extend(Box::pin(filled(archive, &child, definition, place)).await?);
        }
    }
    Ok(found)
}

/// The workspaces of a step, its inner steps and its `finally`. The private workspaces of items are left out, because an
/// item is either reused or repeated as a whole.
fn used(definition: &Definition, step: &StepDef) -> Workspaces {
    let (mut found, mut in_items, mut open) = (Workspaces::new(), BTreeSet::new(), vec![(step, false)]);
    while let Some((step, is_in_item)) = open.pop() {
        found
            .extend(step.options.workspace.iter().map(|workspace| (workspace.owner, workspace.name.clone())));
        let (body, finally, is_in_item) = match &step.kind {
            StepKind::Block(block) => (block.body, block.finally, is_in_item),
            StepKind::ForEach { block, .. } => (*block, None, true),
            _ => continue,
        };
        for block in std::iter::once(body).chain(finally) {
            in_items.extend(is_in_item.then_some(block));
            open.extend(definition.block(block).iter().map(|inner| (inner, is_in_item)));
        }
    }
    found.retain(|(owner, _)| !in_items.contains(owner));
    found
}

/// The ids of a run's artifacts that have no copy left.
pub struct LostArtifacts(Vec<String>);

impl LostArtifacts {
    /// # Errors
    /// Fails if the state cannot be read.
    pub async fn of(archive: &dyn Archive, run: &Run) -> Result<LostArtifacts, Unreadable> {
        let mut top = run.id;
        while let Some(parent) = archive.find_run(top).await?.and_then(|run| Some(run.parent.as_ref()?.run)) {
            top = parent;
        }
        let files = archive.inspect(move |state| state.artifacts_of(&top)).await?;
        Ok(LostArtifacts(
            files.iter().filter(|file| file.is_lost()).map(|file| file.id().to_string()).collect(),
        ))
    }

    /// Whether an output refers to one of these artifacts.
    pub fn are_in(&self, output: &Json) -> bool {
        self.0.iter().any(|id| output.as_str().contains(id))
    }
}
