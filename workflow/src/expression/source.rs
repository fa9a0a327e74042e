//! Finds the list of steps in a document that a block was compiled from. Ids and names cannot identify it,
//! because they are optional and may repeat. The search pairs written and compiled steps by their positions.

use std::collections::BTreeSet;

use orc_domain::{BlockIx, Definition, StepDef, StepKind};
use serde_json::Value;

/// `source` is the parsed source of `definition`. Returns `None` for a block that was written as one step.
pub(super) fn list_of<'s>(
    definition: &'s Definition,
    source: &'s Value,
    wanted: BlockIx,
) -> Option<&'s Value> {
    let (search, handlers) = (Search { definition, source, wanted }, &definition.handlers);
    let lists = [
        ("onFailure", handlers.on_failure),
        ("onCancel", handlers.on_cancel),
        ("finally", handlers.finally),
        ("steps", Some(0)),
    ];
    lists.into_iter().find_map(|(field, block)| search.in_list(&source[field], block?))
}

struct Search<'s> {
    definition: &'s Definition,
    source: &'s Value,
    wanted: BlockIx,
}

impl<'s> Search<'s> {
    fn in_list(&self, written: &'s Value, block: BlockIx) -> Option<&'s Value> {
        if block == self.wanted {
            return Some(written);
        }
        let steps = self.definition.block(block);
        let grouped: BTreeSet<usize> = steps.iter().flat_map(members).collect();
        self.in_steps(written, steps, (0..steps.len()).filter(|place| !grouped.contains(place)).collect())
    }

    fn in_steps(&self, written: &'s Value, steps: &[StepDef], places: Vec<usize>) -> Option<&'s Value> {
        let mut pairs = written.as_array()?.iter().zip(places);
        pairs.find_map(|(written, place)| self.in_step(written, steps, &steps[place]))
    }

    fn in_step(&self, written: &'s Value, steps: &[StepDef], step: &StepDef) -> Option<&'s Value> {
        let found = match &step.kind {
            StepKind::Parallel { .. } => {
                self.in_steps(written.get("parallel").unwrap_or(&written["steps"]), steps, members(step))
            }
            StepKind::ForEach { block, .. } => self.in_single(written, *block),
            StepKind::Block(block) => {
                let in_body = match &block.template {
                    Some(used) => self.in_list(&self.source["templates"][&*used.name]["steps"], block.body),
                    None if block.is_wrapper => self.in_single(written, block.body),
                    None => self.in_list(&written["steps"], block.body),
                };
                in_body.or_else(|| self.in_list(&written["onFailure"], block.on_failure?))
            }
            _ => None,
        };
        found.or_else(|| self.in_single(&written["compensate"], step.compensate?))
    }

    /// Searches a block that was compiled from one step. A group comes after its members.
    fn in_single(&self, written: &'s Value, block: BlockIx) -> Option<&'s Value> {
        let steps = self.definition.block(block);
        self.in_step(written, steps, steps.last()?)
    }
}

fn members(step: &StepDef) -> Vec<usize> {
    let StepKind::Parallel { children } = &step.kind else { return Vec::new() };
    children.iter().copied().map(usize::from).collect()
}
