//! Keeps the values that outputs mark as masked. The top-level run has them, because the output itself may be
//! replaced by the step's `outputs`, or end with its child run. See decision 096.

use alloc::{collections::BTreeSet, vec::Vec};
use core::iter::from_fn;

use crate::{
    decide::{step::steps_of, truncate::end_of_string},
    event::Event,
    model::{
        control::FlowEvent,
        definition::StepKind,
        ids::{Json, RunId, StepIx},
        run::Run,
    },
    rules::RuleChange,
    state::State,
};

/// How a worker begins the list of masked values in an output.
const LIST_START: &str = "\"orc.masked\":[";
const COUNT_MAX: usize = 1024;
const BYTES_MAX: usize = 64 * 1024;

/// Stores the new masks in the output of a script, as far as they fit. Other outputs may come from strangers.
pub(super) fn keep(state: &State, id: RunId, step: StepIx, output: &Json) -> Option<Event> {
    if !state.has(RuleChange::RunsKeepMasks) || !output.as_str().contains(LIST_START) {
        return None;
    }
    let kind = &steps_of(state, state.runs.get(&id)?).get(usize::from(step))?.kind;
    if !matches!(kind, StepKind::Task { action, .. } if &**action == "run") {
        return None;
    }
    let top = top_run(state, id)?;
    let listed = output.as_str().split(LIST_START).skip(1).flat_map(leading_strings);
    added(&top.masks, listed).map(|event| event.of(top.id))
}

/// The event for those of `listed` that are not `kept` yet, if there are any.
fn added<'a>(kept: &'a [Json], listed: impl Iterator<Item = &'a str>) -> Option<FlowEvent> {
    let mut known: BTreeSet<&str> = kept.iter().map(Json::as_str).collect();
    let mut bytes: usize = known.iter().map(|mask| mask.len()).sum();
    let (mut masks, mut dropped_count) = (Vec::new(), 0);
    for mask in listed.filter(|&mask| known.insert(mask)) {
        if kept.len() + masks.len() < COUNT_MAX && bytes + mask.len() <= BYTES_MAX {
            bytes += mask.len();
            masks.push(Json::from(mask));
        } else {
            dropped_count += 1;
        }
    }
    (!masks.is_empty() || dropped_count > 0).then_some(FlowEvent::MasksAdded { masks, dropped_count })
}

/// The masks for a run that `starter` detaches.
pub(super) fn inherited(state: &State, starter: RunId) -> Vec<Json> {
    top_run(state, starter).map(|top| top.masks.clone()).unwrap_or_default()
}

fn top_run(state: &State, id: RunId) -> Option<&Run> {
    state.with_ancestors(state.runs.get(&id)?).last()
}

/// The JSON strings, with their quotes, with which the inside of a list begins.
fn leading_strings(mut rest: &str) -> impl Iterator<Item = &str> {
    from_fn(move || {
        if !rest.starts_with('"') {
            return None;
        }
        let (string, after) = rest.split_at(end_of_string(rest.as_bytes(), 0)? + 1);
        rest = after.strip_prefix(',').unwrap_or_default();
        Some(string)
    })
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_value_is_kept_once_and_counted_if_it_does_not_fit() {
        let (kept, large) = ([Json::from(r#""old""#)], "x".repeat(BYTES_MAX));
        assert_eq!(added(&kept, [r#""old""#].into_iter()), None);
        let listed = [r#""old""#, large.as_str(), r#""new""#, r#""new""#];
        let masks = alloc::vec![Json::from(r#""new""#)];
        assert_eq!(added(&kept, listed.into_iter()), Some(FlowEvent::MasksAdded { masks, dropped_count: 1 }));
    }

    #[test]
    fn a_list_is_read_up_to_its_end_or_its_first_other_value() {
        assert!(leading_strings(r#""a\"],","ä"],"next":"b"}"#).eq([r#""a\"],""#, r#""ä""#]));
        assert!(leading_strings(r#""a",1,"b"]"#).eq([r#""a""#]));
        assert_eq!(leading_strings(r#""open"#).chain(leading_strings("]")).count(), 0);
    }
}
