//! Keeps callers from changing what an approver is asked about.

use alloc::{boxed::Box, collections::BTreeSet, vec::Vec};

use crate::{
    AccessRejection, ApprovalBinding, BlockIx, CreateRun, Definition, Rejection, Rules, Run, RunId, State,
    StepDef, StepIx, StepKind, StepStatus, Work, WorkflowName, decide::step,
};

/// Rejects a change of variables that an approval covers. `readers` are the top-level steps that may read them.
/// Without that list, every approval covers all variables.
pub(super) fn check_unbound(state: &State, id: RunId, readers: Option<&[StepIx]>) -> Result<(), Rejection> {
    let runs = || state.enclosing_workflow_runs(id);
    let Some(run) = runs().next().filter(|_| state.rules() >= Rules::V5) else { return Ok(()) };
    // The list does not cover the steps of handlers.
    let strict_only = readers.is_some() && run.handling.is_none();
    if runs().filter_map(|run| run.binding.as_ref()).any(|binding| binding.is_strict || !strict_only)
        || is_asking(state, run, strict_only)
        || readers.is_some_and(|readers| feeds_question(state, run, readers))
    {
        return Err(AccessRejection::BoundByApproval(id).into());
    }
    Ok(())
}

/// Whether one of the readers has started, and an approval can show what it has read.
fn feeds_question(state: &State, run: &Run, readers: &[StepIx]) -> bool {
    let own = step::definition(state, run);
    let has_started = |place: &StepIx| {
        run.steps.get(usize::from(*place)).is_some_and(|step| step.status != StepStatus::Pending)
    };
    let mut open: Vec<StepIx> = readers.iter().copied().filter(has_started).collect();
    let (mut reached, mut steps, mut lists) = (BTreeSet::new(), Vec::new(), Vec::new());
    while let Some(place) = open.pop() {
        if reached.insert(place) {
            let def = &own.steps[usize::from(place)];
            open.extend(&def.followers);
            steps.push((own, def));
            let handlers =
                [def.compensate, own.handlers.on_failure, own.handlers.on_cancel, own.handlers.finally];
            lists.extend(handlers.into_iter().flatten().map(|block| (own, block)));
            if let Some(Work::Child(child)) = run.steps[usize::from(place)].work.as_deref() {
                lists.extend(state.runs.get(child).map(|child| (step::definition(state, child), 0)));
            }
        }
    }
    run.binding.as_ref().is_some_and(|binding| !binding.approved.is_disjoint(&reached))
        || finds_approval(state, steps, lists, false)
}

/// Whether a started step or handler leads to an approval. It may have copied variables for the prompt
/// already: into an evaluation that is not recorded yet, into items, or into the inputs of a template or call.
fn is_asking(state: &State, run: &Run, strict_only: bool) -> bool {
    let own = step::definition(state, run);
    let started = (0..).zip(&run.steps).filter(|(_, progress)| progress.is_executing());
    let steps =
        started.flat_map(|(place, _)| with_jumped(&own.steps, place)).map(|step| (own, step)).collect();
    let children = state.indexes.children(&run.id).filter_map(|child| state.runs.get(&child));
    let lists = children.map(|child| (step::definition(state, child), child.block)).collect();
    finds_approval(state, steps, lists, strict_only)
}

/// Whether a step of a run is an approval, contains one, calls one, or can jump over one.
pub(crate) fn leads_to_approval(state: &State, run: &Run, place: StepIx, strict_only: bool) -> bool {
    let own = step::definition(state, run);
    let steps = with_jumped(own.block(run.block), place).iter().map(|step| (own, step));
    finds_approval(state, steps.collect(), Vec::new(), strict_only)
}

/// A step, and the steps up to the target of its `goto`.
fn with_jumped(steps: &[StepDef], place: StepIx) -> &[StepDef] {
    let first = usize::from(place);
    let target = steps[first].goto_target().map_or(0, usize::from);
    &steps[first..target.clamp(first + 1, steps.len())]
}

fn finds_approval<'a>(
    state: &'a State,
    mut steps: Vec<(&'a Definition, &'a StepDef)>,
    mut lists: Vec<(&'a Definition, BlockIx)>,
    strict_only: bool,
) -> bool {
    let mut seen = BTreeSet::new();
    loop {
        if let Some((definition, step)) = steps.pop() {
            let deploys = step.as_block().is_some_and(|block| block.is_deployment);
            if (deploys || matches!(step.kind, StepKind::Approval { .. }))
                && (!strict_only || step.options.self_approval == Some(false))
            {
                return true;
            }
            lists.extend(inner_list(state, definition, step));
            lists.extend(step.called_blocks().map(|block| (definition, block)));
        } else if let Some((definition, block)) = lists.pop() {
            if seen.insert((definition.id, block)) {
                steps.extend(definition.block(block).iter().map(|step| (definition, step)));
            }
        } else {
            return false;
        }
    }
}

/// The list of steps that a step executes. For a call, the rules know only the latest version.
fn inner_list<'a>(
    state: &'a State,
    definition: &'a Definition,
    step: &StepDef,
) -> Option<(&'a Definition, BlockIx)> {
    match &step.kind {
        StepKind::ForEach { block, .. } => Some((definition, *block)),
        StepKind::Block(block) => Some((definition, block.body)),
        StepKind::Workflow { name, detach: false, .. } => {
            let called = state.workflows.get(&name.parse::<WorkflowName>().ok()?)?;
            Some((state.definitions.get(&called.definition)?, 0))
        }
        _ => None,
    }
}

/// The binding that a detached run inherits. A workflow that starts itself passes none on, because an endless
/// chain of runs would otherwise never get a new version.
pub(super) fn inherited(state: &State, starter: RunId, create: &CreateRun) -> Option<Box<ApprovalBinding>> {
    let top = state.enclosing_workflow_runs(starter).last()?;
    let [own, started] =
        [&top.origin, &create.origin].map(|of| of.workflow.as_ref().map(|stored| &stored.name));
    top.binding
        .as_ref()
        .filter(|_| own != started)
        .map(|binding| ApprovalBinding::since(binding.rev, binding.is_strict))
}
