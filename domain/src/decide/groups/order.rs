//! Makes the items of a `foreach` enter a concurrency group in the order of their list. The leader evaluates
//! group names in any order, so an item starts only after the previous item has reached its group.

use crate::{
    decide::step,
    model::{
        child::Role,
        definition::{Definition, StepKind},
        ids::{BlockIx, RunId, StepIx},
        names::WorkflowName,
        step::StepStatus,
    },
    rules::Rules,
    state::State,
};

/// Whether the first thing that a list of steps does is to enter a group.
pub(crate) fn begins_with_group(state: &State, definition: &Definition, block: BlockIx) -> bool {
    let first = definition.block(block).first().filter(|first| first.needs.is_empty());
    match first.filter(|_| state.rules() >= Rules::V5).map(|first| &first.kind) {
        Some(StepKind::Block(inner)) => {
            inner.concurrency.is_some() || begins_with_group(state, definition, inner.body)
        }
        Some(StepKind::Workflow { name, .. }) => {
            let called = name.parse::<WorkflowName>().ok().and_then(|name| state.workflows.get(&name));
            let called = called.and_then(|called| state.definitions.get(&called.definition));
            called.is_some_and(|called| called.concurrency.is_some())
        }
        _ => false,
    }
}

/// Whether an item that begins with a group has yet to reach it.
pub(crate) fn is_arriving(state: &State, id: RunId) -> bool {
    let Some(run) = state.runs.get(&id) else { return false };
    let (Some(def), Some(first)) = (step::steps_of(state, run).first(), run.steps.first()) else {
        return false;
    };
    match first.block_progress() {
        Some(progress) => {
            def.as_block().is_some_and(|block| block.concurrency.is_none())
                && progress.current.is_some_and(|child| is_arriving(state, child))
        }
        None => {
            matches!(first.status, StepStatus::Pending | StepStatus::Evaluating) && first.output.is_none()
        }
    }
}

/// The `foreach` whose next item may have waited for the first step of this run.
pub(crate) fn waiting_foreach(state: &State, id: &RunId) -> Option<(RunId, StepIx)> {
    let item = state.with_ancestors(state.runs.get(id)?).find(|run| run.block_step().is_none())?;
    let parent = item.parent.as_ref()?;
    let Role::Item { step: place, .. } = parent.role else { return None };
    begins_with_group(state, step::definition(state, item), item.block).then_some((parent.run, place))
}
