//! Keeps a retry from silently repeating a completed deployment. A failed item, a loop, and a block with `finally`
//! are repeated as a whole, except for the functions that continue in an item. That includes the workflows that they call.

use std::{
    collections::{BTreeMap, BTreeSet, btree_map::Entry},
    sync::Arc,
};

use orc_actors::plan::{PlanError, journals::Journals, manual::was_undone, reuse::Start};
use orc_api::codes;
use orc_domain::{
    Definition, Job, Role, RuleChange, Run, RunStatus, Step, StepDef, StepKind, StepStatus, TaskId,
    TaskJournal,
};
use orc_workflow::definition::is_handler;

use crate::{Gateway, http::problem::Refusal};

/// A run that the retry executes again.
struct Repeated {
    run: Arc<Run>,
    /// Whether its completed steps run again too.
    is_whole: bool,
    /// Whether it follows a step that runs again, so that none of its functions continues.
    follows_repeat: bool,
    /// The top-level step or item around it.
    top: Option<String>,
}

impl Gateway {
    pub(super) async fn refuse_repeated_effects(
        &self,
        run: &Arc<Run>,
        definition: &Definition,
    ) -> Result<(), Refusal> {
        if !self.cluster.rules().has(RuleChange::EffectsAreNotRepeated) || !may_repeat_effects(definition) {
            return Ok(());
        }
        let mut open = vec![Repeated { run: run.clone(), is_whole: false, follows_repeat: false, top: None }];
        let mut continued = BTreeSet::new();
        while let Some(Repeated { run, is_whole, follows_repeat, top }) = open.pop() {
            let definition = self.cluster.find_definition(run.definition).await?;
            let Some(definition) = definition.filter(|_| !was_undone(&run)) else { continue };
            let journals = Journals { archive: &self.cluster, definition: &definition };
            let steps = definition.block(run.block);
            let continues = |step: &Step| {
                step.journal.as_deref().and_then(last_writer).is_some_and(|task| continued.contains(&task))
            };
            let anew = Vec::from_iter(run.steps.iter().map(|step| is_whole && !continues(step)));
            let is_completed = |place: usize| run.steps[place].status == StepStatus::Completed;
            if let Some(place) =
                (0..steps.len()).find(|at| anew[*at] && has_acted(&steps[*at], &run.steps[*at]))
            {
                return Err(refusal(&steps[place], &top.unwrap_or_default()));
            }
            let (start, mut repeated_calls) = (Start::retry(&run, steps), BTreeMap::new());
            for (child, role) in self.cluster.children_of(&run).await? {
                let Some(step) = role.step() else { continue };
                let (follows_repeat, step) =
                    (follows_repeat || start.anew.contains(&step), usize::from(step));
                let is_whole = anew[step];
                if is_completed(step) && !is_whole {
                    continue;
                }
                let Some(child) = self.cluster.find_run(child).await? else { continue };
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
                    if index.is_some() && !is_whole && !follows_repeat {
                        let carried =
                            journals.of_item(&steps[step], &child).await.map_err(PlanError::from)?;
                        continued.extend(
                            carried.iter().flat_map(|(_, step)| step.journals()).filter_map(last_writer),
                        );
                    }
                    let is_whole = is_whole || is_loop || starts_over(role, &child);
                    let top = top.clone().or_else(|| Some(path_of(&steps[step], index)));
                    open.push(Repeated { run: child, is_whole, follows_repeat, top });
                }
            }
        }
        Ok(())
    }
}

pub(super) fn has_acted(def: &StepDef, step: &Step) -> bool {
    (def.has_effects() && step.status == StepStatus::Completed)
        || step.journal.as_ref().is_some_and(|journal| journal.has_effects)
}

/// Identifies a journal, also after a retry has taken it over.
fn last_writer(journal: &TaskJournal) -> Option<TaskId> {
    journal.spans.last().map(|span| span.task)
}

/// Only the journal of a function shows its effects, and only the run of a called workflow shows its steps.
fn may_repeat_effects(definition: &Definition) -> bool {
    definition.blocks.iter().flatten().any(|step| step.has_effects() || is_handler(step))
        || definition.all_steps().any(|step| matches!(step.kind, StepKind::Workflow { .. }))
}

fn starts_over(role: Role, child: &Run) -> bool {
    match role {
        Role::Step(_) => child.flow_for_retry().is_some(),
        Role::Round { .. } => {
            child.handling.iter().flat_map(|handling| &handling.started).any(|(job, _)| *job == Job::Finally)
        }
        Role::Item { .. } | Role::Call { .. } | Role::Handler(_) => true,
    }
}

fn path_of(step: &StepDef, index: Option<u32>) -> String {
    index.map_or(step.id.to_string(), |index| format!("{}[{index}]", step.id))
}

fn refusal(step: &StepDef, top: &str) -> Refusal {
    let detail =
        format!("a retry would repeat step `{}` in `{top}`, whose work has had effects outside", step.id);
    Refusal::new(codes::INVALID_TRANSITION, detail)
        .hint(format!("to repeat it: `orc runs rerun RUN --from-step '{top}'`"))
}
