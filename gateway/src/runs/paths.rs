//! Resolves the path of a step, such as `tests.unit` or `evaluate[7].score`, to the run that contains it.

use std::sync::Arc;

use orc_actors::plan::reuse::last_round;
use orc_domain::{CHUNK_ITEMS, Definition, Role, Run, RunId, StepDef, StepIx};
use orc_workflow::definition::suggest::did_you_mean;

use crate::{Gateway, http::problem::Refusal, render::implied_block};

impl Gateway {
    /// Follows a path from `run`. The step is `None` if the path ends with an item or a round, such as
    /// `evaluate[7]`. A block without a number stands for its latest round. `refuse` builds the error.
    pub async fn resolve_path(
        &self,
        mut run: Arc<Run>,
        definition: Option<&Definition>,
        path: &str,
        refuse: fn(String) -> Refusal,
    ) -> Result<(Arc<Run>, Option<StepIx>), Refusal> {
        let mut parts: Vec<&str> = parts_backwards(path);
        while let Some(part) = parts.pop() {
            let steps = definition.map_or(&[][..], |definition| definition.block(run.block));
            let part = self.with_index(&run, steps, part).await?;
            let (id, index) =
                split_index(&part).map_or((part.as_str(), None), |(id, index)| (id, Some(index)));
            let place = step_named(id, steps, refuse)?;
            let child = match (index, run.steps[usize::from(place)].block_progress()) {
                (None, _) if parts.is_empty() => return Ok((run, Some(place))),
                (None, _) => last_round(&run, place)
                    .ok_or_else(|| refuse(format!("`{id}` is not a block, or has not begun"))),
                (Some(index), Some(block)) if index < block.started => Ok(block.child(place, index)),
                (Some(index), Some(_)) => {
                    Err(refuse(format!("`{id}` has not begun round {index}, counted from 0")))
                }
                (Some(index), None) if let Some(journal) = &run.steps[usize::from(place)].journal => {
                    let is_named = |(_, role): &(RunId, Role)| *role == Role::Call { step: place, index };
                    let call = journal.children(place).find(is_named).map(|(child, _)| child);
                    call.ok_or_else(|| refuse(format!("`{id}` has not made call {index} in this run")))
                }
                (Some(index), None) => self.item_run(&run, place, index).await?.ok_or_else(|| {
                    refuse(format!("`{id}` has no item {index}, or that has not begun"))
                        .hint(format!("GET /api/v1/runs/{} shows its items", run.id))
                }),
            };
            run = self.run(child?).await?;
            let is_implied = definition
                .and_then(|definition| implied_block(definition, &steps[usize::from(place)]))
                .is_some();
            if is_implied
                && parts.last().is_some_and(|next| split_index(next).is_none_or(|(next, _)| next != id))
            {
                parts.push(&steps[usize::from(place)].id);
            }
        }
        Ok((run, None))
    }

    /// Turns the name of an item, such as `test[3.10]`, into `test[0]`. Any other text stays as it is.
    pub async fn with_index(&self, run: &Run, steps: &[StepDef], part: &str) -> Result<String, Refusal> {
        if let Some((id, label)) = part.strip_suffix(']').and_then(|part| part.split_once('['))
            && let Ok(place) = step_named(id, steps, Refusal::not_found)
            && let Some((owner, total)) = self.cluster.run_with_items(run, place).await?
            && !label.parse().is_ok_and(|index: u32| index < total)
        {
            for number in 0..total.div_ceil(CHUNK_ITEMS) {
                let Some(chunk) = self.cluster.chunk(owner, place, number).await? else { break };
                for (index, item) in (number * CHUNK_ITEMS..).zip(&chunk.items) {
                    if *item.given.label(index, total) == *label {
                        return Ok(format!("{id}[{index}]"));
                    }
                }
            }
        }
        Ok(part.to_owned())
    }

    /// Finds the step with this path, and the run that contains it.
    pub async fn find_step(
        &self,
        run: Arc<Run>,
        path: &str,
    ) -> Result<(Arc<Run>, Arc<Definition>, StepIx), Refusal> {
        let definition = self.run_definition(&run).await?;
        let (run, place) = self.resolve_path(run, Some(&definition), path, Refusal::not_found).await?;
        let place =
            place.ok_or_else(|| Refusal::not_found(format!("`{path}` is an item or a round, not a step")))?;
        Ok((run, definition, place))
    }

    /// Finds the run of the whole workflow that a block, an item or a handler belongs to.
    pub async fn workflow_run(&self, run: &Arc<Run>) -> Result<RunId, Refusal> {
        let mut at = run.clone();
        while let Some(parent) = at.parent.as_ref().filter(|_| at.block > 0).map(|parent| parent.run) {
            let Some(row) = self.cluster.find_run(parent).await? else { return Ok(parent) };
            at = row;
        }
        Ok(at.id)
    }
}

/// Splits a path at the dots outside brackets.
fn parts_backwards(path: &str) -> Vec<&str> {
    let mut is_inside = false;
    let is_separator = |letter: char| {
        is_inside = letter == ']' || (is_inside && letter != '[');
        letter == '.' && !is_inside
    };
    path.rsplit(is_separator).collect()
}

/// Splits `evaluate[7]` into its parts.
fn split_index(part: &str) -> Option<(&str, u32)> {
    let (id, index) = part.strip_suffix(']')?.split_once('[')?;
    Some((id, index.parse().ok()?))
}

fn step_named(name: &str, steps: &[StepDef], refuse: fn(String) -> Refusal) -> Result<StepIx, Refusal> {
    (0..).zip(steps).find(|(_, step)| *step.id == *name).map(|(place, _)| place).ok_or_else(|| {
        let known: Vec<&str> = steps.iter().map(|step| &*step.id).collect();
        let meant = did_you_mean(name, known.iter().copied());
        refuse(format!("the run has no step `{name}`{meant}"))
            .hint(format!("its steps are {}", known.join(", ")))
    })
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn an_item_path_contains_the_item_index() {
        assert_eq!(split_index("evaluate[7]"), Some(("evaluate", 7)));
        for step in ["evaluate", "a[x]", "a[1", "a[1]b"] {
            assert_eq!(split_index(step), None, "{step}");
        }
    }
}
