//! Keeps a retry from silently repeating a completed deployment. A failed item, a loop, and a block with `finally`
//! are repeated as a whole.

use std::{
    collections::{BTreeMap, btree_map::Entry},
    sync::Arc,
};

use orc_actors::plan::manual::was_undone;
use orc_api::codes;
use orc_domain::{Definition, Job, Role, RuleChange, Run, RunStatus, StepDef, StepStatus};
use orc_workflow::definition::is_handler;

use crate::{Gateway, http::problem::Refusal};

impl Gateway {
    pub(super) async fn refuse_repeated_effects(
        &self,
        run: &Arc<Run>,
        definition: &Definition,
    ) -> Result<(), Refusal> {
        // Only the journal of a function shows its effects.
        let may_have_effects = |step: &StepDef| step.has_effects() || is_handler(step);
        if !self.cluster.rules().has(RuleChange::EffectsAreNotRepeated)
            || !definition.blocks.iter().flatten().any(may_have_effects)
        {
            return Ok(());
        }
        // Each entry has a run, whether it is repeated as a whole, and the top-level step or item around it.
        let mut open = vec![(run.clone(), false, None::<String>)];
        while let Some((run, is_whole, top)) = open.pop() {
            if was_undone(&run) {
                continue;
            }
            let steps = definition.block(run.block);
            let is_completed = |place: usize| run.steps[place].status == StepStatus::Completed;
            let has_acted = |place: &usize| {
                (steps[*place].has_effects() && is_completed(*place))
                    || run.steps[*place].journal.as_ref().is_some_and(|journal| journal.has_effects)
            };
            if let Some(place) = (0..steps.len()).find(|place| is_whole && has_acted(place)) {
                return Err(refusal(&steps[place], &top.unwrap_or_default()));
            }
            let mut repeated_calls = BTreeMap::new();
            for (child, role) in self.cluster.children_of(&run).await? {
                let (Role::Item { step, .. } | Role::Round { step, .. } | Role::Call { step, .. }) = role
                else {
                    continue;
                };
                let step = usize::from(step);
                if is_completed(step) && !is_whole {
                    continue;
                }
                let Some(child) = self.cluster.find_run(child).await?.filter(|child| child.block > 0) else {
                    continue;
                };
                if matches!(role, Role::Call { .. }) && !is_whole && child.status != RunStatus::Completed {
                    let repeated = match repeated_calls.entry(step) {
                        Entry::Occupied(known) => known.into_mut(),
                        Entry::Vacant(new) => new.insert(self.repeated_calls(&run.steps[step]).await?),
                    };
                    if !repeated.contains(&child.id) {
                        continue;
                    }
                }
                let is_loop = steps[step].as_block().is_some_and(|block| block.repeat.is_some());
                let index = if let Role::Item { index, .. } = role { Some(index) } else { None };
                if is_whole || is_loop || child.status != RunStatus::Completed {
                    let own = || {
                        index.map_or(steps[step].id.to_string(), |index| {
                            format!("{}[{index}]", steps[step].id)
                        })
                    };
                    let is_whole = is_whole || is_loop || role.is_item_or_call() || has_cleaned_up(&child);
                    open.push((child, is_whole, top.clone().or_else(|| Some(own()))));
                }
            }
        }
        Ok(())
    }
}

fn has_cleaned_up(run: &Run) -> bool {
    run.handling.iter().flat_map(|handling| &handling.started).any(|(job, _)| *job == Job::Finally)
}

fn refusal(step: &StepDef, top: &str) -> Refusal {
    let detail =
        format!("a retry would repeat step `{}` in `{top}`, whose work has had effects outside", step.id);
    Refusal::new(codes::INVALID_TRANSITION, detail)
        .hint(format!("to repeat it: `orc runs rerun RUN --from-step '{top}'`"))
}
