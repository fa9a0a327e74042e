//! Names what an execution has exercised. A step counts only if it started.

use std::collections::BTreeSet;

use orc_domain::{Definition, Run, Skip, State, StepCache, StepStatus};
use orc_workflow::definition::Compiled;

use crate::generator::{
    case::{Case, Field, Form},
    oracles::Claim,
};

const CONCLUSIONS: [&str; 5] = ["success", "gated", "failure", "cancelled", "timed_out"];
const CACHE_HIT: &str = "ending: cache hit";

/// Everything that a search must exercise.
pub fn required() -> Vec<String> {
    let mut names = vec![CACHE_HIT.to_owned()];
    names.extend(Claim::ALL.iter().map(|claim| claim.name()));
    names.extend(Form::ALL.iter().map(|form| format!("form: {form:?}")));
    names.extend(Field::ALL.iter().map(|field| format!("field: {field:?}")));
    names.extend(CONCLUSIONS.map(|conclusion| format!("ending: run {conclusion}")));
    for form in Form::ALL.iter().filter(|form| form.has_steps() || **form == Form::Passes) {
        names.extend(["completed", "failed", "cancelled", "timed_out"].map(|status| ending(*form, status)));
    }
    names
}

pub fn record(case: &Case, workflows: &[Compiled], mut state: State, exercised: &mut BTreeSet<String>) {
    for run in state.runs.take_fresh().into_iter().filter_map(|(_, run)| run) {
        if let Some(workflow) = workflows.iter().find(|workflow| workflow.definition.id == run.definition) {
            record_run(case, &workflow.definition, &run, exercised);
        }
    }
}

fn record_run(case: &Case, definition: &Definition, run: &Run, exercised: &mut BTreeSet<String>) {
    if let (None, Some(conclusion)) = (&run.parent, run.conclusion) {
        exercised.insert(format!("ending: run {}", conclusion.name()));
    }
    for (step, written) in run.steps.iter().zip(definition.block(run.block)) {
        let Some(number) = written.id.strip_prefix('s').and_then(|number| number.parse().ok()) else {
            continue;
        };
        let node = case.path(number).pop().expect("a path is not empty");
        match step.skip {
            Some(Skip::Chosen) => exercised.extend(["field: Never".into()]),
            Some(Skip::Manual) => exercised.extend(["field: Manual".into()]),
            _ => {}
        }
        if step.status == StepStatus::Skipped
            || (step.status == StepStatus::Cancelled && step.started_at.is_none())
        {
            continue;
        }
        exercised.extend([format!("form: {:?}", node.form), ending(node.form, step.status.name())]);
        exercised.extend(node.fields.iter().map(|field| format!("field: {field:?}")));
        if let Some(StepCache::Hit(_)) = step.cache.as_deref() {
            exercised.insert(CACHE_HIT.into());
        }
    }
}

fn ending(form: Form, status: &str) -> String {
    if form.is_script() { format!("ending: script {status}") } else { format!("ending: {form:?} {status}") }
}
