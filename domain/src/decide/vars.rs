//! Decisions about the variables of a run. Blocks, items and handlers share those of the workflow's run.

use alloc::{collections::BTreeMap, format, vec, vec::Vec};

use crate::{
    Event, FailureReport, Task,
    command::rejection::Rejection,
    decide::{Decided, approval, run::live, step, task},
    model::{
        control::FlowEvent,
        ids::{Json, RunId, StepIx, Text},
        run::Failure,
    },
    state::State,
};

/// The maximum total size of the values of a run's variables, in bytes of JSON.
const BYTES_MAX: usize = 64 * 1024;

pub(super) fn set_by_caller(
    state: &State,
    id: RunId,
    vars: &[(Text, Json)],
    readers: Option<&[StepIx]>,
) -> Decided {
    approval::check_unbound(state, id, readers)?;
    set(state, id, vars)
}

fn set(state: &State, id: RunId, vars: &[(Text, Json)]) -> Decided {
    let mut run = live(state, id)?;
    while let Some(parent) = run.parent.as_ref().filter(|_| run.block != 0) {
        run = live(state, parent.run)?;
    }
    let changed: BTreeMap<Text, Json> = vars.iter().cloned().collect();
    if changed.is_empty() {
        return Ok(Vec::new());
    }
    let mut values: BTreeMap<&Text, &Json> = run.vars(step::definition(state, run)).collect();
    for (name, value) in &changed {
        if values.insert(name, value).is_none() {
            let message = format!("the workflow has no variable `{name:.80}`: declare it under `vars`");
            return Err(Rejection::Invalid(message));
        }
    }
    let bytes: usize = values.values().map(|value| value.as_str().len()).sum();
    if bytes > BYTES_MAX {
        return Err(Rejection::Invalid(format!(
            "the variables would have {bytes} bytes, and the limit is {BYTES_MAX}: pass large values as outputs"
        )));
    }
    Ok(vec![FlowEvent::VarsSet(changed.into_iter().collect()).of(run.id)])
}

/// Sets the variables and completes the task. Invalid variables fail the task, and none of them is set.
pub(super) fn complete_task(state: &State, task: &Task, output: &Json, vars: &[(Text, Json)]) -> Vec<Event> {
    let (id, completed) = (task.id, task::complete(state, task, output));
    if task.overdue.is_some() || task.repeated_step().is_some() || task.is_seal() {
        return completed; // the attempt has failed, or its step has set the variables before
    }
    if id.step().is_some_and(|(run, step)| super::masks::keep(state, run, step, output).is_err()) {
        return completed; // the step has failed, and the variables may hold a value that is not hidden
    }
    let no_run = || Err(Rejection::Invalid("only the steps of a run can set variables".into()));
    match id.step().map_or_else(no_run, |(run, _)| set(state, run, vars)) {
        Ok(set) => {
            let sealed = state.workspace_of(task).filter(|row| row.seals().is_some());
            let shared = sealed.map(|row| crate::JobEvent::ResultsShared(row.key.clone()).into());
            set.into_iter().chain(shared).chain(completed).collect()
        }
        Err(rejection) => {
            let report = FailureReport::permanent(Failure::new("INVALID_OUTPUT", format!("{rejection}")));
            task::fail(state, task, FailureReport { output: Some(output.clone()), ..report })
        }
    }
}
