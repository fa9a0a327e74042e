//! Keeps the values that outputs mark as masked. The top-level run has them, because the output itself may be
//! replaced by the step's `outputs`, or end with its child run. See decision 096.

use alloc::{collections::BTreeSet, format, vec::Vec};
use core::iter::from_fn;

use orc_secret_forms::end_of_string;

use crate::{
    decide::{hiding::has_masked_value, step::steps_of},
    event::Event,
    model::{
        control::FlowEvent,
        ids::{Json, RunId, StepIx},
        run::{Failure, Run},
    },
    rules::RuleChange,
    state::State,
};

/// How a worker begins the list of masked values in an output.
const LIST_START: &str = "\"orc.masked\":[";
const COUNT_MAX: usize = 1024;
const BYTES_MAX: usize = 64 * 1024;

/// Stores the new masks in the output of a script. Other outputs may come from strangers. If the masks do not fit,
/// the caller must store neither the output nor the step's variables.
pub(super) fn keep(state: &State, id: RunId, step: StepIx, output: &Json) -> Result<Option<Event>, Failure> {
    if !state.has(RuleChange::RunsKeepMasks) || !output.as_str().contains(LIST_START) {
        return Ok(None);
    }
    let step = state.runs.get(&id).and_then(|run| steps_of(state, run).get(usize::from(step)));
    let is_script = step.is_some_and(|step| step.facts().is_script);
    let Some(top) = top_run(state, id).filter(|_| is_script) else { return Ok(None) };
    let masks = added(&top.masks, output.as_str().split(LIST_START).skip(1).flat_map(leading_strings))?;
    Ok((!masks.is_empty()).then(|| FlowEvent::MasksAdded { masks }.of(top.id)))
}

/// Those of `listed` that are not `kept` yet.
fn added<'a>(kept: &'a [Json], listed: impl Iterator<Item = &'a str>) -> Result<Vec<Json>, Failure> {
    let mut known: BTreeSet<&str> = kept.iter().map(Json::as_str).collect();
    let masks = listed.filter(|&mask| known.insert(mask)).map(Json::from).collect();
    if known.len() > COUNT_MAX || known.iter().map(|mask| mask.len()).sum::<usize>() > BYTES_MAX {
        let message = format!(
            "a run can hide {COUNT_MAX} values with {BYTES_MAX} bytes in its outputs and variables, and this step \
             adds more: pass masked values in `$ORC_ENV`"
        );
        return Err(Failure::new("RESULT_TOO_LARGE", message));
    }
    Ok(masks)
}

/// The masks for a run that `starter` detaches.
pub(super) fn inherited(state: &State, starter: RunId) -> Vec<Json> {
    top_run(state, starter).map(|top| top.masks.clone()).unwrap_or_default()
}

/// Whether an output has a value that its run hides already. Another run would show that value.
pub(super) fn are_in(state: &State, id: RunId, output: &Json) -> bool {
    top_run(state, id).is_some_and(|top| !top.masks.is_empty() && has_masked_value(&top.masks, output))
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
    fn a_value_is_kept_once_and_refused_if_it_does_not_fit() {
        let (kept, large) = ([Json::from(r#""old""#)], "x".repeat(BYTES_MAX));
        let listed = [r#""old""#, r#""new""#, r#""new""#];
        assert_eq!(added(&kept, listed.into_iter()), Ok(alloc::vec![Json::from(r#""new""#)]));
        assert!(added(&kept, [large.as_str()].into_iter()).is_err());
        let many: Vec<_> = (0..COUNT_MAX).map(|number| format!("\"{number}\"")).collect();
        assert!(added(&[], many.iter().map(|mask| mask.as_str())).is_ok());
        assert!(added(&kept, many.iter().map(|mask| mask.as_str())).is_err());
    }

    #[test]
    fn a_list_is_read_up_to_its_end_or_its_first_other_value() {
        assert!(leading_strings(r#""a\"],","ä"],"next":"b"}"#).eq([r#""a\"],""#, r#""ä""#]));
        assert!(leading_strings(r#""a",1,"b"]"#).eq([r#""a""#]));
        assert_eq!(leading_strings(r#""open"#).chain(leading_strings("]")).count(), 0);
    }
}
