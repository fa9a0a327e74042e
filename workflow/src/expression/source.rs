//! Finds the `needs` that the document gives to a compiled step. Ids and names cannot identify the step,
//! because they are optional and may repeat. The search pairs written and compiled steps by their positions.

use orc_domain::{BlockIx, Definition, StepDef, StepIx, StepKind};
use serde_json::Value;

use super::scope::parsed;

/// The dependencies of a step, without those that only come from the order of a sequence.
pub(super) fn explicit_needs(definition: &Definition, block: BlockIx, place: StepIx) -> Vec<StepIx> {
    let (source, steps) = (parsed(&definition.source), definition.block(block));
    let mut needs = steps[usize::from(place)].needs.clone();
    let is_sequence = |list: &&Value| items(list).iter().all(|step| step.get("needs").is_none());
    if let Some(list) = list_of(definition, &source, block).filter(is_sequence) {
        let named = named_needs(list, steps, usize::from(place)).unwrap_or_default();
        needs.retain(|need| named.contains(&&*steps[usize::from(*need)].id));
    }
    needs
}

/// The ids in the `needs` of the step at `wanted` and of the groups around it.
fn named_needs<'s>(list: &'s Value, steps: &[StepDef], wanted: usize) -> Option<Vec<&'s str>> {
    paired(list, steps).0.into_iter().find_map(|(written, place)| {
        let mut named = match place == wanted {
            true => Vec::new(),
            false => named_needs(written_members(written, &steps[place]), &steps[..place], wanted)?,
        };
        named.extend(items(&written["needs"]).iter().filter_map(Value::as_str));
        Some(named)
    })
}

/// `source` is the parsed source of `definition`. Returns `None` for a block that was written as one step.
fn list_of<'s>(definition: &'s Definition, source: &'s Value, wanted: BlockIx) -> Option<&'s Value> {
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
        self.in_steps(written, self.definition.block(block))
    }

    fn in_steps(&self, written: &'s Value, steps: &[StepDef]) -> Option<&'s Value> {
        paired(written, steps)
            .0
            .into_iter()
            .find_map(|(written, place)| self.in_step(written, &steps[..=place]))
    }

    /// Searches the last one of `steps`.
    fn in_step(&self, written: &'s Value, steps: &[StepDef]) -> Option<&'s Value> {
        let (step, before) = steps.split_last()?;
        let found = match &step.kind {
            StepKind::Parallel { .. } => self.in_steps(written_members(written, step), before),
            StepKind::ForEach { block, .. } => self.in_single(written, *block),
            StepKind::Block(block) => {
                let owner =
                    block.template.as_ref().map_or(written, |used| &self.source["templates"][&*used.name]);
                let in_body = match block.is_wrapper {
                    true => self.in_single(written, block.body),
                    false => self.in_list(&owner["steps"], block.body),
                };
                in_body
                    .or_else(|| self.in_list(&written["onFailure"], block.on_failure?))
                    .or_else(|| self.in_list(&owner["finally"], block.finally?))
            }
            _ => (step.options.calls.iter())
                .find_map(|(name, block)| self.in_single(&written["calls"][&**name], *block)),
        };
        found.or_else(|| self.in_single(&written["compensate"], step.compensate?))
    }

    /// Searches a block that was compiled from one step. A group comes after its members.
    fn in_single(&self, written: &'s Value, block: BlockIx) -> Option<&'s Value> {
        self.in_step(written, self.definition.block(block))
    }
}

/// A single value counts as a list of one.
fn items(value: &Value) -> &[Value] {
    value.as_array().map_or(std::slice::from_ref(value), Vec::as_slice)
}

fn written_members<'s>(written: &'s Value, step: &StepDef) -> &'s Value {
    match step.kind {
        StepKind::Parallel { .. } => written.get("parallel").unwrap_or(&written["steps"]),
        _ => &Value::Null,
    }
}

/// Pairs written steps with the places of their compiled steps, which are the last ones of `steps`. Also returns
/// the first place that they occupy. A group comes directly after its members.
fn paired<'s>(list: &'s Value, steps: &[StepDef]) -> (Vec<(&'s Value, usize)>, usize) {
    let (mut pairs, mut start) = (Vec::new(), steps.len());
    for written in list.as_array().into_iter().flatten().rev() {
        let Some(place) = start.checked_sub(1) else { break };
        pairs.push((written, place));
        start = paired(written_members(written, &steps[place]), &steps[..place]).1;
    }
    (pairs, start)
}
