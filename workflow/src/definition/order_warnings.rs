//! Warns about `needs` that let a step run earlier or more often than its author probably expects.

use std::collections::{BTreeMap, BTreeSet};

use super::{error::Report, step::Draft};

/// One `needs` turns a whole sequence into a graph. Call this for a list without a `mode`.
pub(super) fn check_inferred_graph(report: &mut Report, steps: &[Draft<'_>]) {
    let Some(first) = steps.iter().position(|step| step.has_needs) else { return };
    let needed: BTreeSet<&str> = steps.iter().flat_map(|step| &step.needs).map(|(_, name)| *name).collect();
    for (position, (previous, step)) in (1..).zip(steps.iter().zip(&steps[1..])) {
        // The first steps of a graph often have no `needs`, but then later steps need each of them.
        if !step.has_needs && (position > first || !needed.contains(previous.id.as_str())) {
            let (id, previous, cause) = (&step.id, &previous.id, &steps[first].id);
            let warning = format!(
                "step `{id}` does not wait for `{previous}`, because the `needs` of `{cause}` makes this list a \
                 graph: write `needs: [{previous}]`, or `needs: []` to start at once"
            );
            report.warn_once(step.node, &warning);
        }
    }
}

/// GitHub Actions skips a job if a job that it needs was skipped. Here, that job runs.
pub(super) fn check_skipped_needs(report: &mut Report, steps: &[Draft<'_>]) {
    if !report.is_of_repository {
        return;
    }
    let conditions: BTreeMap<&str, &str> =
        steps.iter().filter_map(|step| Some((step.id.as_str(), step.only_if.as_deref()?))).collect();
    for step in steps.iter().filter(|step| step.node.get("if").is_none()) {
        for (node, name) in &step.needs {
            if conditions.get(name).is_some_and(|condition| *condition != "always()") {
                let warning = format!(
                    "step `{}` also runs if the `if` of `{name}` skips that step: write \
                     `if: steps.{name}.status == 'completed'`, or `if: success()` to run in both cases",
                    step.id
                );
                report.warn_once(node, &warning);
            }
        }
    }
}
